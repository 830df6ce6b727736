//! Clients that speak TLS: ours and Kazoo's with our server, and ours with the reference's. Who they are, and what strangers may cost.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{Client, Connect, Connecting, CreateOptions, Duplex, Error};
use menagerie_core::tls::TlsConfig;
use menagerie_core::wire::{Acl, CreateMode, HostPort, Perms};
use menagerie_integration::certificates::Authority;
use menagerie_integration::frameworks::Kazoo;
use menagerie_integration::hostile::Soak;
use menagerie_integration::jaas::{JaasFile, KEY, PROVIDER};
use menagerie_integration::secured::Secured;
use menagerie_integration::software::Software;
use menagerie_integration::{TestResult, four_letter};
use menagerie_recipes::Lock;
use rcgen::{DnType, SanType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::block_in_place;

async fn names(client: &Client) -> Result<Vec<String>, Error> {
    let mut names: Vec<_> =
        client.who_am_i().await?.into_iter().map(|it| format!("{}:{}", it.auth_scheme, it.user)).collect();
    names.sort();
    Ok(names)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_the_subject_of_its_certificate_with_menagerie() -> TestResult {
    identities(Software::menagerie()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_the_subject_of_its_certificate_with_the_reference() -> TestResult {
    let Some(reference) = Software::reference()? else { return Ok(()) };
    identities(reference).await
}

async fn identities(software: Software) -> TestResult {
    let secured = Secured::start(software, &[("X509AuthenticationProvider.superUser", "CN=root,O=Menagerie")])?;
    let alice = secured.connect(secured.client("alice")?).await?;
    assert_eq!(names(&alice).await?, ["ip:127.0.0.1", "x509:CN=alice,O=Menagerie"]);
    let own = CreateOptions::default().acl(Acl::creator_all());
    alice.create("/hers", "x", own).await?;
    let (acl, _) = alice.get_acl("/hers").await?;
    assert_eq!(acl, [Acl::new(Perms::ALL, "x509", "CN=alice,O=Menagerie")]);
    let bob = secured.connect(secured.client("bob")?).await?;
    assert!(bob.get_data("/hers").await.is_err_and(|error| error.to_string().contains("NOAUTH")));
    let root = secured.connect(secured.client("root")?).await?;
    assert_eq!(root.get_data("/hers").await?.0, "x");
    // What has a meaning in a subject is written as Java writes it.
    let odd = secured.authority.sign("odd", |params| {
        params.distinguished_name.push(DnType::OrganizationalUnitName, " Ops, \"one\" + é#1 ");
    })?;
    let odd = secured.connect(secured.client("other")?.identity_pem(odd.pem())).await?;
    assert_eq!(names(&odd).await?[1], "x509:OU=\\ Ops\\, \\\"one\\\" \\+ é\\#1\\ ,CN=odd,O=Menagerie");
    // Who has no certificate is refused, and hears why.
    let nobody = secured.connect(TlsConfig::trusting(secured.authority.trust()?)).await.err().ok_or("served")?;
    assert!(nobody.to_string().contains("keyStore"), "{nobody}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_may_be_the_uri_of_a_certificate() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[("X509AuthenticationProvider.identity", "uri")])?;
    let id = "spiffe://example.org/app";
    let own = secured.authority.sign("app", |params| {
        params.subject_alt_names.extend(id.try_into().map(SanType::URI));
    })?;
    let trust = secured.client("other")?;
    let app = secured.connect(trust.clone().identity_pem(own.pem())).await?;
    assert_eq!(names(&app).await?, ["ip:127.0.0.1".to_owned(), format!("x509:{id}")]);
    app.create("/app", "", CreateOptions::default().acl(Acl::creator_all())).await?;
    let other = secured.connect(trust).await?;
    assert_eq!(names(&other).await?, ["ip:127.0.0.1"]);
    assert!(other.get_data("/app").await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_may_do_without_certificates_where_none_are_wanted() -> TestResult {
    for client_auth in ["none", "want"] {
        let secured = Secured::start(Software::menagerie()?, &[("ssl.clientAuth", client_auth)])?;
        let nobody = secured.connect(TlsConfig::trusting(secured.authority.trust()?)).await?;
        assert_eq!(names(&nobody).await?, ["ip:127.0.0.1"]);
        let alice = secured.connect(secured.client("alice")?).await?;
        assert_eq!(names(&alice).await?.len(), if client_auth == "want" { 2 } else { 1 });
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_taken_with_tls_and_a_login() -> TestResult {
    let jaas = JaasFile::of("bob", "")?;
    let users = jaas.path().display().to_string();
    let settings = [(KEY, users.as_str()), PROVIDER, ("sessionRequireClientSASLAuth", "true")];
    let secured = Secured::start(Software::menagerie()?, &settings)?;
    let builder = Client::builder().hosts(secured.hosts()).tls(secured.client("alice")?);
    let ann = builder.clone().sasl("ann", "ann-secret").connect().await?;
    let guard = Lock::acquire("/lock").on(&ann).await?;
    assert!(ann.exists(guard.path()).await?.is_some());
    guard.release().await?;
    assert!(Lock::acquire("/lock").on(&builder.connect().await?).await.is_err(), "it has not logged in");
    Ok(())
}

/// Also one that is longer than a record of TLS, both ways.
#[tokio::test(flavor = "multi_thread")]
async fn long_data_arrives_whole() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[])?;
    let client = secured.connect(secured.client("alice")?).await?;
    let data: Vec<u8> = (0..1_000_000_u32).map(|n| (n % 251) as u8).collect();
    client.create("/long", data.clone(), CreateMode::Persistent).await?;
    let reads: Vec<_> = (0..20).map(|_| client.get_data("/long")).collect();
    for read in reads {
        assert!(read.await?.0 == data);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_port_may_be_for_both() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[("client.portUnification", "true")])?;
    let (plain, hosts) = (secured.server.port(), secured.server.connect_string());
    assert!(block_in_place(|| four_letter::ask(plain, "srvr"))?.contains("Mode: standalone"));
    let plainly = Client::connect(&hosts).await?;
    plainly.create("/a", "x", CreateMode::Persistent).await?;
    let builder = Client::builder().hosts(&hosts).tls(secured.client("alice")?);
    let alice = builder.connect().await?;
    assert_eq!((alice.get_data("/a").await?.0, names(&alice).await?.len()), ("x".into(), 2));
    let conf = block_in_place(|| four_letter::ask(plain, "conf"))?;
    assert!(conf.contains(&format!("secureClientPort={}\n", secured.port)), "{conf}");
    Ok(())
}

/// A server that was given new certificates showed the old ones until it was started again.
#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_replaced_while_the_server_runs() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[])?;
    let client = secured.connect(secured.client("alice")?).await?;
    client.create("/a", "", CreateMode::Persistent).await?;
    // Of another authority altogether, one file after the other: in between nothing fits, and what was before stays in use.
    let folder = tempfile::tempdir()?;
    let next = Authority::new(folder.path())?;
    secured.authority.write("server.pem", "half written")?;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    secured.connect(secured.client("alice")?).await?;
    secured.authority.write("trust.pem", &next.pem())?;
    secured.authority.write("server.pem", &next.sign("server", |_| {})?.pem())?;
    let tls = TlsConfig::trusting(next.trust()?).identity(next.store("alice")?);
    let late = secured.connect(tls).await?;
    assert!(late.exists("/a").await?.is_some() && client.exists("/a").await?.is_some());
    assert!(secured.server.log().contains("certificates have been replaced"));
    drop(folder);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn kazoo_goes_through_its_recipes_with_tls() -> TestResult {
    let Some(kazoo) = Kazoo::find()? else { return Ok(()) };
    let secured = Secured::start(Software::menagerie()?, &[])?;
    let (trust, own) = (secured.authority.trust()?, secured.authority.store("alice")?);
    let said = block_in_place(|| kazoo.secure_session(&secured.hosts(), &[&trust, &own]))?;
    assert_eq!(said.last().map(String::as_str), Some("closed"), "{said:#?}");
    Ok(())
}

/// Comes from another address of this machine.
#[derive(Debug)]
struct From(SocketAddr);

impl Connect for From {
    fn connect(&self, host: HostPort) -> Connecting {
        let from = self.0;
        Box::pin(async move {
            let socket = TcpSocket::new_v4()?;
            socket.bind(from)?;
            let stream = socket.connect(SocketAddr::from(([127, 0, 0, 1], host.port))).await?;
            Ok(Box::new(stream) as Box<dyn Duplex>)
        })
    }
}

/// A handshake costs more than anything else that a stranger can ask for.
#[tokio::test(flavor = "multi_thread")]
async fn handshakes_that_do_not_end_keep_nobody_else_out() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[("nio.sessionlessCnxnTimeout", "2000")])?;
    let address = secured.address();
    let mut strangers = Vec::new();
    for number in 0..500 {
        let mut stranger = TcpStream::connect(address).await?;
        if number % 2 == 0 {
            // The beginning of a hello.
            stranger.write_all(&[0x16, 3, 1, 2, 0, 1, 0]).await?;
        }
        strangers.push(stranger);
    }
    let from = Arc::new(From(SocketAddr::from(([127, 0, 0, 2], 0))));
    let builder = Client::builder().hosts(secured.hosts()).tls(secured.client("alice")?).connector(from);
    let client = builder.connect().await?;
    assert!(client.exists("/").await?.is_some());
    // Each is given up in its time, and then their address has its turn.
    for mut stranger in strangers {
        let _ = stranger.read_to_end(&mut Vec::new()).await;
    }
    secured.connect(secured.client("bob")?).await?;
    let mntr = block_in_place(|| four_letter::ask(secured.server.port(), "mntr"))?;
    assert!(mntr.contains("zk_outstanding_tls_handshake\t0\n"), "{mntr}");
    Ok(())
}

/// Each end said nothing that helped.
#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_the_setting_on_both_ends() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[("ssl.enabledProtocols", "TLSv1.3")])?;
    let folder = tempfile::tempdir()?;
    let stranger = Authority::new(folder.path())?;
    let ours = secured.authority.trust()?;
    let old = TlsConfig { versions: vec![menagerie_core::tls::TlsVersion::V1_2], ..secured.client("old")? };
    for (tls, here, there) in [
        (
            TlsConfig::trusting(stranger.trust()?).identity(secured.authority.store("a")?),
            "trustStore",
            "refuses the own certificate",
        ),
        (TlsConfig::trusting(&ours).identity(stranger.store("b")?), "keyStore here", "in the trustStore has signed"),
        (TlsConfig::trusting(&ours), "keyStore", "shows no certificate"),
        (old, "enabledProtocols", "enabledProtocols"),
    ] {
        let builder = Client::builder().hosts(secured.hosts()).tls(tls).connect_timeout(Duration::from_secs(3));
        let error = builder.connect().await.err().ok_or("served")?.to_string();
        assert!(error.contains(here), "{error}");
        let log = secured.server.log();
        assert!(log.contains(there), "{there}: {log}");
    }
    let plain = Client::builder().hosts(secured.hosts());
    let encrypted = Client::builder().hosts(secured.server.connect_string()).tls(secured.client("c")?);
    for (builder, setting) in [(plain, "zookeeper.client.secure"), (encrypted, "secureClientPort")] {
        let client = builder.connect_lazily()?;
        let told = async {
            while !client.status().connect_failure.is_some_and(|failure| failure.to_string().contains(setting))
                || !secured.server.log().lines().any(|line| line.contains("remote") && line.contains(setting))
            {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        assert!(
            tokio::time::timeout(Duration::from_mins(1), told).await.is_ok(),
            "{setting}: {}",
            secured.server.log_end()
        );
    }
    Ok(())
}

/// A list from the time of 3.8, which has no suite of TLS 1.3, kept the server from starting.
#[tokio::test(flavor = "multi_thread")]
async fn a_version_without_cipher_suites_is_not_spoken() -> TestResult {
    let suites = [("ssl.ciphersuites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")];
    let secured = Secured::start(Software::menagerie()?, &suites)?;
    secured.connect(secured.client("alice")?).await?;
    assert!(secured.ruok(&secured.bare_client(&rustls::version::TLS13)?).is_err());
    Ok(())
}

/// The setting was taken, and did nothing.
#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_of_a_client_must_name_its_machine_where_that_is_asked_for() -> TestResult {
    for settings in [&[][..], &[("ssl.clientHostnameVerification", "true")]] {
        let secured = Secured::start(Software::menagerie()?, settings)?;
        let tls = secured.client("here")?;
        secured.connect(tls.clone()).await?;
        let far = secured
            .authority
            .sign("far", |params| params.subject_alt_names = vec![SanType::IpAddress([192, 0, 2, 1].into())])?;
        let far = Client::builder().hosts(secured.hosts()).tls(tls.identity_pem(far.pem())).connect_lazily()?;
        while !far.state().is_connected() && !secured.server.log().contains("ssl.clientHostnameVerification be false") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(far.state().is_connected(), settings.is_empty());
    }
    Ok(())
}

/// Some seconds of what `just hostile --handshakes` does for minutes.
#[test]
fn hostile_handshakes_harm_no_client() -> TestResult {
    let outcome = Soak { duration: Duration::from_secs(4), seed: 1 }.run_handshakes(Software::menagerie()?)?;
    assert!(outcome.sent > 0, "{outcome}");
    Ok(())
}

/// The server keeps the pieces itself, until rustls can use them.
#[test]
fn records_may_come_in_pieces_and_keys_may_change() -> TestResult {
    use std::io::{Read, Write};
    let secured = Secured::start(Software::menagerie()?, &[("nio.sessionlessCnxnTimeout", "120000")])?;
    for version in rustls::ALL_VERSIONS {
        let mut config = secured.bare_client(version)?;
        Arc::make_mut(&mut config).max_fragment_size = Some(64);
        let mut tls = rustls::ClientConnection::new(config, secured.address().ip().into())?;
        let mut tcp = std::net::TcpStream::connect(secured.address())?;
        tcp.set_nodelay(true)?;
        while tls.is_handshaking() || tls.wants_write() {
            let mut piece = [0; 41];
            if let length @ 1.. = tls.write_tls(&mut &mut piece[..])? {
                tcp.write_all(&piece[..length])?;
                std::thread::sleep(Duration::from_millis(2));
            } else {
                assert!(tls.read_tls(&mut tcp)? > 0, "{}", secured.server.log_end());
                tls.process_new_packets()?;
            }
        }
        tls.writer().write_all(b"ru")?;
        if **version == rustls::version::TLS13 {
            tls.refresh_traffic_keys()?;
        }
        let (mut stream, mut answer) = (rustls::StreamOwned::new(tls, tcp), String::new());
        stream.write_all(b"ok")?;
        stream.read_to_string(&mut answer)?;
        assert_eq!(answer, "imok");
    }
    Ok(())
}
