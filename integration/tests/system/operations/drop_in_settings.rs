//! Regression tests for setups that work with ZooKeeper: each of these settings was once ignored or refused.

use std::fs;
use std::time::Duration;

use menagerie_core::wire::{Acl, ErrorCode, Id, OpCode, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
use menagerie_integration::harness::raw::{RawConnection, create_request, set_data_request, watch_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::{binary, process, wait};
use rcgen::ExtendedKeyUsagePurpose;

const SESSION_TIMEOUT_MS: i32 = 10_000;

#[test]
fn values_that_zookeeper_accepts_start_the_server() -> TestResult {
    let server = ServerProcess::menagerie(&[
        ("maxClientCnxns", "-1"),
        ("maxCnxns", "-1"),
        ("clientPortListenBacklog", "0"),
        ("DigestAuthenticationProvider.superDigest", ""),
        ("DigestAuthenticationProvider.digestAlg", "SHA256"),
        ("superUser", ""),
        ("X509AuthenticationProvider.superUser", ""),
        ("initLimit", "0"),
        ("minSessionTimeout", "0"),
        ("snapCount", "0"),
        ("autopurge.snapRetainCount", "-1"),
        ("cnxTimeout", "0"),
        ("electionPortBindRetry", "-1"),
        ("netty.server.outstandingHandshake.limit", "0"),
        ("flushDelay", "-1"),
        ("forceSync", "true"),
        ("skipACL", "false"),
    ])?;
    RawConnection::with_session(server.port(), SESSION_TIMEOUT_MS)?;
    Ok(())
}

#[test]
fn observer_master_and_oracle_stop_the_server_and_block_a_migration() -> TestResult {
    for (key, value) in [("observerMasterPort", "2191"), ("oraclePath", "/oracle")] {
        let refusal = format!("{key}={value} is not allowed");
        let error = ServerProcess::menagerie(&[(key, value)]).err().ok_or("the server started")?.to_string();
        assert!(error.contains(&refusal), "{error}");

        let home = tempfile::tempdir()?;
        let file = home.path().join("zoo.cfg");
        fs::write(&file, format!("dataDir={}\n{key}={value}\n", home.path().display()))?;
        let report = process::combined_output(binary::command()?.arg("migrate").arg(&file))?;
        assert!(report.contains("would not start") && report.contains(&refusal), "{report}");
    }
    Ok(())
}

#[test]
fn client_tcp_keep_alive_starts_the_keepalive_timer() -> TestResult {
    let server = ServerProcess::menagerie(&[("clientTcpKeepAlive", "true")])?;
    let client = RawConnection::with_session(server.port(), SESSION_TIMEOUT_MS)?;
    let ends = format!(":{:04X} 0100007F:{:04X} ", server.port(), client.stream().local_addr()?.port());
    // The sixth column starts with the kind of the socket's pending timer, and 2 is the keepalive timer.
    let has_timer =
        |line: &str| line.contains(&ends) && line.split_whitespace().nth(5).is_some_and(|it| it.starts_with("02:"));
    let is_on = || fs::read_to_string("/proc/net/tcp").is_ok_and(|table| table.lines().any(has_timer));
    assert!(wait::until(Duration::from_secs(8), is_on), "the server's socket has no keepalive timer");
    Ok(())
}

#[test]
fn eager_acl_check_rejects_a_write_without_a_transaction() -> TestResult {
    let server = ServerProcess::menagerie(&[("enableEagerACLCheck", "true")])?;
    let mut client = RawConnection::with_session(server.port(), SESSION_TIMEOUT_MS)?;
    let mut read_only = create_request("/locked", "");
    read_only.acl = vec![Acl { perms: Perms::READ, id: Id::new("world", "anyone") }];
    let (created, _) = client.request(1, OpCode::Create, &read_only)?;
    assert_eq!(created.err, 0);
    let (set, _) = client.request(2, OpCode::SetData, &set_data_request("/locked", "x"))?;
    let (child, _) = client.request(3, OpCode::Create, &create_request("/locked/child", ""))?;
    assert_eq!([set.err, child.err], [ErrorCode::NoAuth.code(); 2]);
    let (allowed, _) = client.request(4, OpCode::Create, &create_request("/open", ""))?;
    assert_eq!((allowed.err, allowed.zxid.0), (0, created.zxid.0 + 1));
    Ok(())
}

/// The watch limit applies per connection if the client's address is in `proxyAddresses`, and otherwise per address.
/// The limit of 1 KiB fits three watches. The test connects from loopback, as a sidecar proxy does.
#[test]
fn clients_behind_a_proxy_have_their_own_watch_budgets() -> TestResult {
    for (proxies, expected) in [(None, [3, 3]), (Some("127.0.0.1"), [3, 3]), (Some("none"), [3, 0])] {
        let mut settings = vec![("clientWatchLimitInKb", "1")];
        settings.extend(proxies.map(|proxies| ("proxyAddresses", proxies)));
        let server = ServerProcess::menagerie(&settings)?;
        let connect = || RawConnection::with_session(server.port(), SESSION_TIMEOUT_MS);
        let mut clients = [connect()?, connect()?];
        for (client, expected) in clients.iter_mut().zip(expected) {
            let mut watches = 0;
            for xid in 1..=5 {
                let (reply, _) = client.request(xid, OpCode::Exists, &watch_request(&format!("/{xid}")))?;
                watches += usize::from(reply.err == ErrorCode::NoNode.code());
            }
            assert_eq!(watches, expected, "proxyAddresses={proxies:?}");
        }
    }
    Ok(())
}

/// The TLS server role and the TLS client role each have their own CA, and a certificate valid only for that role.
#[test]
fn members_connect_with_a_separate_client_certificate() -> TestResult {
    let mut builder = ProcessEnsembleBuilder::menagerie(3)?.set("sslQuorum", "true");
    let authorities = [CertificateAuthority::new()?, CertificateAuthority::new()?];
    let roles = [
        (ExtendedKeyUsagePurpose::ServerAuth, "keyStore", "trustStore"),
        (ExtendedKeyUsagePurpose::ClientAuth, "client.keyStore", "server.trustStore"),
    ];
    for (authority, (purpose, key_store, trust_store)) in authorities.iter().zip(roles) {
        let signed = authority.sign("member", |params| params.extended_key_usages = vec![purpose])?;
        let files =
            [(key_store, authority.write("member.pem", &signed.pem())?), (trust_store, authority.trust_store()?)];
        for (store, file) in files {
            builder = builder.set(&format!("ssl.quorum.{store}.location"), &file.display().to_string());
        }
    }
    builder.start()?;
    Ok(())
}

#[test]
fn hostname_verification_off_also_accepts_connecting_members() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let nameless = authority.sign("member", |params| params.subject_alt_names.clear())?;
    let builder = ProcessEnsembleBuilder::menagerie(3)?
        .set("sslQuorum", "true")
        .set("ssl.quorum.hostnameVerification", "false")
        .set("ssl.quorum.keyStore.location", &authority.write("member.pem", &nameless.pem())?.display().to_string())
        .set("ssl.quorum.trustStore.location", &authority.trust_store()?.display().to_string());
    builder.start()?;
    Ok(())
}
