//! Tests TLS on the client port: Menagerie's client against both servers, and Kazoo against Menagerie. Covers client
//! identities, certificate reloading, error messages and abusive handshakes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{Client, Connect, CreateOptions, Duplex, Error, OpenStreamFuture};
use menagerie_core::security::tls::TlsConfig;
use menagerie_core::wire::{Acl, CreateMode, HostPort, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::faults::hostile::HostileInputOptions;
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::jaas::{REQUIRE_SASL, TempJaasFile};
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::harness::{four_letter, wait};
use menagerie_integration::interop::frameworks::KazooInstall;
use menagerie_recipes::Lock;
use rcgen::{DnType, SanType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

async fn names(client: &Client) -> Result<Vec<String>, Error> {
    let mut names: Vec<_> =
        client.who_am_i().await?.into_iter().map(|it| format!("{}:{}", it.auth_scheme, it.user)).collect();
    names.sort();
    Ok(names)
}

#[tokio::test(flavor = "multi_thread")]
async fn client_identity_is_the_certificate_subject_on_menagerie() -> TestResult {
    check_identities(ServerSoftware::menagerie()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn client_identity_is_the_certificate_subject_on_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    check_identities(zookeeper).await
}

async fn check_identities(software: ServerSoftware) -> TestResult {
    let secured = TlsTestServer::start(software, &[("X509AuthenticationProvider.superUser", "CN=root,O=Menagerie")])?;
    let alice = secured.connect_as("alice").await?;
    assert_eq!(names(&alice).await?, ["ip:127.0.0.1", "x509:CN=alice,O=Menagerie"]);
    // Regression test: an `auth` request for `x509` failed and closed the connection. Its credentials are ignored.
    alice.add_auth("x509", "CN=bob,O=Menagerie").await?;
    assert_eq!(names(&alice).await?, ["ip:127.0.0.1", "x509:CN=alice,O=Menagerie"]);
    let own = CreateOptions::default().acl(Acl::creator_all());
    alice.create("/hers", "x", own).await?;
    let (acl, _) = alice.get_acl("/hers").await?;
    assert_eq!(acl, [Acl::new(Perms::ALL, "x509", "CN=alice,O=Menagerie")]);
    let bob = secured.connect_as("bob").await?;
    assert!(bob.get_data("/hers").await.is_err_and(|error| error.to_string().contains("NOAUTH")));
    let root = secured.connect_as("root").await?;
    assert_eq!(root.get_data("/hers").await?.0, "x");
    // Special characters in a subject are escaped as Java escapes them.
    let odd = secured.authority.sign("odd", |params| {
        params.distinguished_name.push(DnType::OrganizationalUnitName, " Ops, \"one\" + é#1 ");
    })?;
    let odd = secured.connect(secured.client_config("other")?.identity_pem(odd.pem())).await?;
    assert_eq!(names(&odd).await?[1], "x509:OU=\\ Ops\\, \\\"one\\\" \\+ é\\#1\\ ,CN=odd,O=Menagerie");
    // A client without a certificate is rejected, and its error names the setting to fix.
    secured.expect_connect_error(TlsConfig::trusting(secured.authority.trust_store()?), "keyStore").await?;
    Ok(())
}

#[test]
fn runtime_shutdown_closes_tls_sessions_on_both_servers() -> TestResult {
    for software in [Some(ServerSoftware::menagerie()?), ServerSoftware::zookeeper()?].into_iter().flatten() {
        let secured = TlsTestServer::start(software, &[("maxSessionTimeout", "3600000")])?;
        let builder = Client::builder().hosts(secured.hosts()).tls(secured.client_config("alice")?);
        let runtime = tokio::runtime::Runtime::new()?;
        let observer = runtime.block_on(builder.clone().connect())?;
        runtime.block_on(observer.create("/members", "", CreateMode::Persistent))?;
        let short_lived = tokio::runtime::Runtime::new()?;
        let mut members = Vec::new();
        for index in 0..8 {
            // These sessions cannot expire during the test.
            let builder = builder.clone().session_timeout(Duration::from_hours(1)).dedicated_thread(index % 2 == 0);
            let member = short_lived.block_on(builder.connect())?;
            short_lived.block_on(member.create(&format!("/members/{index}"), "", CreateMode::Ephemeral))?;
            members.push(member);
        }
        drop(short_lived);
        let is_empty = async || Ok(observer.get_children("/members").await?.is_empty());
        assert!(runtime.block_on(wait::until_async(Duration::from_secs(30), is_empty))?, "a session is still open");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn client_identity_can_be_the_certificate_uri() -> TestResult {
    let secured = TlsTestServer::menagerie(&[("X509AuthenticationProvider.identity", "uri")])?;
    let id = "spiffe://example.org/app";
    let own = secured.authority.sign("app", |params| {
        params.subject_alt_names.extend(id.try_into().map(SanType::URI));
    })?;
    let trust = secured.client_config("other")?;
    let app = secured.connect(trust.clone().identity_pem(own.pem())).await?;
    assert_eq!(names(&app).await?, ["ip:127.0.0.1".to_owned(), format!("x509:{id}")]);
    app.create("/app", "", CreateOptions::default().acl(Acl::creator_all())).await?;
    let other = secured.connect(trust).await?;
    assert_eq!(names(&other).await?, ["ip:127.0.0.1"]);
    assert!(other.get_data("/app").await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn client_certificate_is_optional_unless_required() -> TestResult {
    for client_auth in ["none", "want"] {
        let secured = TlsTestServer::menagerie(&[("ssl.clientAuth", client_auth)])?;
        let anonymous = secured.connect(TlsConfig::trusting(secured.authority.trust_store()?)).await?;
        assert_eq!(names(&anonymous).await?, ["ip:127.0.0.1"]);
        assert!(anonymous.add_auth("x509", "CN=alice,O=Menagerie").await.is_err());
        let alice = secured.connect_as("alice").await?;
        assert_eq!(names(&alice).await?.len(), if client_auth == "want" { 2 } else { 1 });
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_works_with_tls_and_sasl() -> TestResult {
    let jaas = TempJaasFile::new("bob", "")?;
    let secured = TlsTestServer::menagerie(&jaas.settings(&[REQUIRE_SASL]))?;
    let builder = Client::builder().hosts(secured.hosts()).tls(secured.client_config("alice")?);
    let ann = builder.clone().sasl("ann", "ann-secret").connect().await?;
    let guard = Lock::acquire("/lock").on(&ann).await?;
    assert!(ann.exists(guard.path()).await?.is_some());
    guard.release().await?;
    let anonymous = builder.connect().await?;
    assert!(Lock::acquire("/lock").on(&anonymous).await.is_err(), "a client without a SASL login must be rejected");
    Ok(())
}

/// Sends and receives data that is much larger than one TLS record.
#[tokio::test(flavor = "multi_thread")]
async fn large_values_survive_tls() -> TestResult {
    let secured = TlsTestServer::menagerie(&[])?;
    let client = secured.connect_as("alice").await?;
    let data: Vec<u8> = (0..1_000_000_u32).map(|n| (n % 251) as u8).collect();
    client.create("/long", data.clone(), CreateMode::Persistent).await?;
    let reads: Vec<_> = (0..20).map(|_| client.get_data("/long")).collect();
    for read in reads {
        assert!(read.await?.0 == data);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn port_unification_accepts_tls_and_plaintext() -> TestResult {
    let secured = TlsTestServer::menagerie(&[("client.portUnification", "true")])?;
    let (plain, hosts) = (secured.server.port(), secured.server.connect_string());
    assert!(four_letter::send(plain, "srvr")?.contains("Mode: standalone"));
    let plaintext_client = Client::connect(&hosts).await?;
    plaintext_client.create("/a", "x", CreateMode::Persistent).await?;
    let builder = Client::builder().hosts(&hosts).tls(secured.client_config("alice")?);
    let alice = builder.connect().await?;
    assert_eq!((alice.get_data("/a").await?.0, names(&alice).await?.len()), ("x".into(), 2));
    let conf = four_letter::send(plain, "conf")?;
    assert!(conf.contains(&format!("secureClientPort={}\n", secured.port)), "{conf}");
    Ok(())
}

/// Regression test: a server kept presenting its old certificate until it was restarted.
#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_reloaded_without_a_restart() -> TestResult {
    let secured = TlsTestServer::menagerie(&[])?;
    let client = secured.connect_as("alice").await?;
    client.create("/a", "", CreateMode::Persistent).await?;
    // Switch to a different CA one file at a time. While the files are invalid, the server keeps its previous
    // certificates.
    let next = CertificateAuthority::new()?;
    secured.authority.write("server.pem", "half written")?;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    secured.connect_as("alice").await?;
    secured.server.wait_for_log("cannot reload changed TLS certificates")?;
    secured.authority.write("trust.pem", &next.pem())?;
    secured.authority.write("server.pem", &next.sign("server", |_| {})?.pem())?;
    let tls = TlsConfig::trusting(next.trust_store()?).identity(next.key_store("alice")?);
    let late = secured.connect(tls).await?;
    assert!(late.exists("/a").await?.is_some() && client.exists("/a").await?.is_some());
    secured.server.wait_for_log("reloaded TLS certificates")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn kazoo_recipes_work_over_tls() -> TestResult {
    let Some(kazoo) = KazooInstall::find()? else { return Ok(()) };
    let secured = TlsTestServer::menagerie(&[])?;
    let (trust, own) = (secured.authority.trust_store()?, secured.authority.key_store("alice")?);
    let lines = kazoo.run_recipes_over_tls(&secured.hosts(), &[&trust, &own])?;
    assert_eq!(lines.last().map(String::as_str), Some("closed"), "{lines:#?}");
    Ok(())
}

/// A connector that binds its sockets to the given local address.
#[derive(Debug)]
struct SourceAddressConnector(SocketAddr);

impl Connect for SourceAddressConnector {
    fn connect(&self, host: HostPort) -> OpenStreamFuture {
        let from = self.0;
        Box::pin(async move {
            let socket = TcpSocket::new_v4()?;
            socket.bind(from)?;
            let stream = socket.connect(SocketAddr::from(([127, 0, 0, 1], host.port))).await?;
            Ok(Box::new(stream) as Box<dyn Duplex>)
        })
    }
}

/// Starts a server that allows four concurrent handshakes, and opens `count` connections that never finish theirs.
async fn start_with_stalled_handshakes(count: usize, timeout_ms: &str) -> TestResult<(TlsTestServer, Vec<TcpStream>)> {
    let settings = [("netty.server.outstandingHandshake.limit", "4"), ("nio.sessionlessCnxnTimeout", timeout_ms)];
    let secured = TlsTestServer::menagerie(&settings)?;
    let address = secured.address();
    let mut stalled_connections = Vec::new();
    for number in 0..count {
        let mut stranger = TcpStream::connect(address).await?;
        if number % 2 == 0 {
            // Send only the first bytes of a `ClientHello`.
            stranger.write_all(&[0x16, 3, 1, 2, 0, 1, 0]).await?;
        }
        stalled_connections.push(stranger);
    }
    Ok((secured, stalled_connections))
}

/// Regression test: the server did the expensive part of a handshake for a client that had given up while it waited.
/// Retries could then keep the queue full of such handshakes.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn handshake_is_skipped_if_its_client_has_given_up() -> TestResult {
    use menagerie_integration::harness::process;

    let secured = TlsTestServer::menagerie(&[])?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(rustls::RootCertStore::empty());
    let mut hello = Vec::new();
    rustls::ClientConnection::new(Arc::new(config.with_no_client_auth()), "localhost".try_into()?)?
        .write_tls(&mut hello)?;
    // The server must not see the `ClientHello` before the EOF, so pause it. `TCP_CORK` sends both in one segment.
    let pid = secured.server.running_pid()?;
    process::pause(pid)?;
    let mut stream = TcpStream::connect(secured.address()).await?;
    socket2::SockRef::from(&stream).set_tcp_cork(true)?;
    stream.write_all(&hello).await?;
    stream.shutdown().await?;
    process::signal(pid, "CONT")?;
    let mut answer = Vec::new();
    // The server resets the connection if it has not read the `ClientHello`.
    let _reset = stream.read_to_end(&mut answer).await;
    assert_eq!(answer.len(), 0);
    Ok(())
}

/// Hundreds of stalled TLS handshakes from one IP address must not block a client at another address.
#[tokio::test(flavor = "multi_thread")]
async fn stalled_handshakes_do_not_block_other_addresses() -> TestResult {
    // The server preempts a handshake after two seconds. A client that queued behind all 250 partial handshakes would
    // wait two minutes, which exceeds its connect timeout.
    let (secured, _stalled_connections) = start_with_stalled_handshakes(500, "600000").await?;
    secured.server.wait_for_log("too many TLS handshakes are in progress")?;
    let from = Arc::new(SourceAddressConnector(SocketAddr::from(([127, 0, 0, 2], 0))));
    let builder = Client::builder().hosts(secured.hosts()).tls(secured.client_config("alice")?).connector(from);
    let client = builder.connect_timeout(Duration::from_mins(1)).connect().await?;
    assert!(client.exists("/").await?.is_some());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_handshakes_time_out_and_release_their_permits() -> TestResult {
    let (secured, stalled_connections) = start_with_stalled_handshakes(20, "2000").await?;
    for mut stranger in stalled_connections {
        let _ = stranger.read_to_end(&mut Vec::new()).await;
    }
    secured.connect_as("bob").await?;
    // The server closes a handshake's socket before it releases the permit, so the count can lag behind.
    let is_released = async || Ok(secured.server.counter("outstanding_tls_handshake")? == 0);
    assert!(wait::until_async(Duration::from_mins(1), is_released).await?, "a handshake permit has leaked");
    Ok(())
}

/// Regression test: neither the client's error nor the server's log said which setting was wrong.
#[tokio::test(flavor = "multi_thread")]
async fn rejection_names_the_setting_on_both_ends() -> TestResult {
    let secured = TlsTestServer::menagerie(&[("ssl.enabledProtocols", "TLSv1.3")])?;
    let stranger = CertificateAuthority::new()?;
    let trust_store = secured.authority.trust_store()?;
    let old =
        TlsConfig { versions: vec![menagerie_core::security::tls::TlsVersion::V1_2], ..secured.client_config("old")? };
    let distrusts_server = TlsConfig::trusting(stranger.trust_store()?).identity(secured.authority.key_store("a")?);
    let untrusted = TlsConfig::trusting(&trust_store).identity(stranger.key_store("b")?);
    for (tls, client_message, server_message) in [
        (distrusts_server, "trustStore", "rejected the local certificate"),
        (untrusted, "local keyStore", "not signed by a trusted CA"),
        (TlsConfig::trusting(&trust_store), "keyStore", "presented no certificate"),
        (old, "enabledProtocols", "enabledProtocols"),
    ] {
        secured.expect_connect_error(tls, client_message).await?;
        secured.server.wait_for_log(server_message)?;
    }
    let plain = Client::builder().hosts(secured.hosts());
    let encrypted = Client::builder().hosts(secured.server.connect_string()).tls(secured.client_config("c")?);
    for (builder, setting) in [(plain, "zookeeper.client.secure"), (encrypted, "secureClientPort")] {
        let client = builder.connect_lazily()?;
        let both_report = || {
            client.status().connect_failure.is_some_and(|failure| failure.to_string().contains(setting))
                && secured.server.log().lines().any(|line| line.contains("remote") && line.contains(setting))
        };
        assert!(wait::until(Duration::from_mins(1), both_report), "{setting}: {}", secured.server.log_tail());
    }
    Ok(())
}

/// Regression test: a cipher suite list written for ZooKeeper 3.8, without any TLS 1.3 suite, prevented the server from
/// starting.
#[tokio::test(flavor = "multi_thread")]
async fn tls_version_without_cipher_suites_is_disabled() -> TestResult {
    let suites = [("ssl.ciphersuites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")];
    let secured = TlsTestServer::menagerie(&suites)?;
    secured.connect_as("alice").await?;
    assert!(secured.ruok(&secured.rustls_config(&rustls::version::TLS13)?).is_err());
    Ok(())
}

/// Regression test: `ssl.clientHostnameVerification` was accepted but had no effect.
#[tokio::test(flavor = "multi_thread")]
async fn client_hostname_verification_checks_the_certificate() -> TestResult {
    for settings in [&[][..], &[("ssl.clientHostnameVerification", "true")]] {
        let secured = TlsTestServer::menagerie(settings)?;
        let tls = secured.client_config("here")?;
        secured.connect(tls.clone()).await?;
        let far = secured.authority.sign_for_address("far", [192, 0, 2, 1])?;
        let far = Client::builder().hosts(secured.hosts()).tls(tls.identity_pem(far.pem())).connect_lazily()?;
        while !far.state().is_connected() && !secured.server.log().contains("ssl.clientHostnameVerification=false") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(far.state().is_connected(), settings.is_empty());
    }
    Ok(())
}

/// Sends hostile TLS handshakes to a server for a few seconds. `just hostile --handshakes` runs the same test for
/// minutes.
#[test]
fn hostile_handshakes_do_not_disturb_clients() -> TestResult {
    let outcome = HostileInputOptions { duration: Duration::from_secs(4), seed: 1 }
        .run_handshakes(ServerSoftware::menagerie()?)?;
    assert!(outcome.sent > 0, "{outcome}");
    Ok(())
}

/// The server must handle TLS records that arrive in small pieces, and a TLS 1.3 key update in the middle of a request.
/// It buffers partial records itself until rustls can process them.
#[test]
fn fragmented_records_and_key_updates_are_handled() -> TestResult {
    use std::io::{Read, Write};
    let secured = TlsTestServer::menagerie(&[("nio.sessionlessCnxnTimeout", "120000")])?;
    for version in rustls::ALL_VERSIONS {
        let mut config = secured.rustls_config(version)?;
        Arc::make_mut(&mut config).max_fragment_size = Some(64);
        let mut tls = rustls::ClientConnection::new(config, secured.address().ip().into())?;
        let mut tcp = std::net::TcpStream::connect(secured.address())?;
        tcp.set_nodelay(true)?;
        while tls.is_handshaking() || tls.wants_write() {
            let mut piece = [0; 41];
            if let length @ 1.. = tls.write_tls(&mut piece.as_mut_slice())? {
                tcp.write_all(&piece[..length])?;
                std::thread::sleep(Duration::from_millis(2));
            } else {
                assert!(tls.read_tls(&mut tcp)? > 0, "{}", secured.server.log_tail());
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
