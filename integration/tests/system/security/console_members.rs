//! Tests that one member's console shows the activity of all members, as far as the user's ACLs allow.

use std::time::Duration;

use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::security::tls::TlsConfig;
use menagerie_core::wire::{Acl, CreateMode, Id, Perms};
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::{ProcessEnsembleBuilder, WAIT_TIMEOUT};
use menagerie_integration::harness::http::{AdminHttpClient, SUPER_USER};
use menagerie_integration::harness::jaas::{SASL_PROVIDER, TempJaasFile};
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::wait;
use menagerie_integration::{TestResult, port};
use regex_lite::Regex;

/// A browser that has logged in to a console.
struct LoggedInTestBrowser {
    http: AdminHttpClient,
    cookie: String,
}

impl LoggedInTestBrowser {
    fn log_in(http: AdminHttpClient, form: &str) -> TestResult<Self> {
        let response = http.console_login(form)?;
        let cookie = response.split_once("set-cookie: ").and_then(|(_, rest)| rest.split(';').next());
        Ok(Self { http, cookie: cookie.ok_or_else(|| format!("the login failed: {response}"))?.to_owned() })
    }

    /// Returns the whole response to a request for `page`.
    fn get(&self, page: &str) -> TestResult<String> {
        let head = format!("Host: localhost\r\nOrigin: http://localhost\r\nCookie: {}", self.cookie);
        Ok(self.http.exchange(&format!("GET /console/{page} HTTP/1.0\r\n{head}\r\n\r\n"))?)
    }

    /// Reloads `page` until its text matches all `patterns`, and returns its HTML.
    fn wait_for(&self, page: &str, patterns: &[&str]) -> TestResult<String> {
        let patterns = patterns.iter().map(|pattern| Regex::new(pattern)).collect::<Result<Vec<_>, _>>()?;
        let matches_all = |html: &String| {
            let texts = html.split('<').filter_map(|tag| Some(tag.split_once('>')?.1));
            let text = texts.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
            patterns.iter().all(|pattern| pattern.is_match(&text))
        };
        let html = wait::for_match(WAIT_TIMEOUT, || self.get(page), matches_all);
        Ok(html.map_err(|error| format!("{patterns:?}: {error}"))?)
    }
}

/// Opens the HTTP port of member 1 only.
fn with_console(builder: ProcessEnsembleBuilder, http: AdminHttpClient) -> ProcessEnsembleBuilder {
    let builder = builder.set_for(1, "admin.enableServer", "true").set_for(1, "admin.serverPort", &http.0.to_string());
    builder.set_for(1, "DigestAuthenticationProvider.superDigest", &Id::digest(SUPER_USER).id)
}

/// Regression test: members without a plaintext client port had no role and no lag in the console.
#[tokio::test(flavor = "multi_thread")]
async fn console_shows_members_that_accept_only_tls_and_hides_unreadable_paths() -> TestResult {
    let (authority, jaas) = (CertificateAuthority::new()?, TempJaasFile::new("bob", "bob-secret")?);
    let (http, secure) = (AdminHttpClient(port::free()?), [port::free()?, port::free()?, port::free()?]);
    let builder = ProcessEnsembleBuilder::menagerie(3)?.quorum_sasl(&jaas).quorum_tls(&authority)?;
    let builder = builder.tls_stores("ssl", &authority, "member")?.secure_client_ports(&secure);
    let builder = builder.set_all(&[SASL_PROVIDER, ("4lw.commands.whitelist", "srvr")]);
    let mut ensemble = with_console(builder, http).prepare()?;
    for member in ensemble.members() {
        let config = std::fs::read_to_string(member.config_path())?;
        let kept: Vec<&str> = config.lines().filter(|line| !line.starts_with("clientPort")).collect();
        std::fs::write(member.config_path(), kept.join("\n"))?;
    }
    let tls = TlsConfig::trusting(authority.trust_store()?).identity(authority.key_store("app")?);
    ensemble.start_all()?;

    let builder = Client::builder().hosts(format!("localhost:{}", secure[1])).tls(tls).auth("digest", "app:secret");
    let client = builder.connect_timeout(WAIT_TIMEOUT).wait_for_servers().connect().await?;
    client.create("/tenants", "", CreateMode::Persistent).await?;
    let private = CreateOptions::new(CreateMode::Persistent).acl(vec![Acl::digest(Perms::ALL, "app:secret")]);
    client.create("/tenants/merger", "", private).await?;
    // An open ACL on the root would make every user an administrator, who may see session ids.
    client.set_acl("/", vec![Acl::world(Perms::READ)], Version::Any).await?;
    let session = format!("{:#x}", client.session_id());
    let polling = tokio::spawn(async move {
        loop {
            drop(client.get_data("/tenants/merger").await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });

    http.wait_until_ok("/readyz")?;
    assert_eq!(http.get("/console/activity")?.status, 403, "clients need a certificate");
    let operator = LoggedInTestBrowser::log_in(http, "scheme=digest&user=super&password=open+sesame")?;
    let roles = [1, 2, 3].map(|id| format!(r"server\.{id} (this one )?(leader|follower) \S+ 0x\w+ \d+ \d+ Menagerie"));
    operator.wait_for("", &roles.each_ref().map(String::as_str))?;
    operator.wait_for("activity", &[r"CN=app\S* server\.2 .*getData /tenants/merger", "Paths .* /tenants/merger"])?;
    operator.wait_for("sessions", &[&format!(r"{session} \S+ at member 2 [1-9]")])?;

    let bob = LoggedInTestBrowser::log_in(http, "scheme=sasl&user=bob&password=bob-secret")?;
    for page in ["activity", "activity?window=long"] {
        let html = bob.wait_for(page, &["Paths .* /tenants and below"])?;
        for secret in ["merger", "digest:app", "CN=app", session.as_str()] {
            assert!(!html.contains(secret), "{page} shows {secret}");
        }
    }
    ensemble.member_mut(3).kill9()?;
    operator.wait_for("", &["Member 3 does not answer", r"server\.3 no answer"])?;
    polling.abort();
    Ok(())
}

#[test]
fn console_asks_zookeeper_members_only_with_four_letter_words() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let (menagerie, http) = (ServerSoftware::menagerie()?, AdminHttpClient(port::free()?));
    let builder = ProcessEnsembleBuilder::new(&[menagerie.clone(), zookeeper, menagerie])?.dynamic();
    let ensemble = with_console(builder, http).start()?;
    let visitor = LoggedInTestBrowser { http, cookie: String::new() };
    let row = |id: u8, version: &str| format!(r"server\.{id} (leader|follower) \S+ 0x\w+ \d+ \d+ {version}");
    visitor.wait_for("", &["No problems found", &row(2, r"3\.\d+\."), &row(3, "Menagerie")])?;
    visitor.wait_for("activity", &["A member that runs ZooKeeper"])?;
    let log = ensemble.member(2).log();
    assert!(!log.contains("unrecognized protocol version") && !log.contains("Initial message parsing"), "{log}");
    Ok(())
}
