//! Compares a standalone server's replies with ZooKeeper's: rejected requests, znode kinds, ACLs and authentication.
//! Intentional differences are not tested here; the book's compatibility page lists them.

use menagerie_core::wire::proto::{
    CreateRequest, CreateTtlRequest, GetEphemeralsRequest, MultiOp, MultiRequest, PathOnlyMessage, ReconfigRequest,
    SaslToken, SetAclRequest, SetDataRequest,
};
use menagerie_core::wire::{Acl, OpCode, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::harness::offline;
use menagerie_integration::harness::probe::{RequestReplyRecorder, compare};
use menagerie_integration::harness::raw::{
    EmptyRequestBody, RawRequestBody, check_op, create_op, create_request, delete_op, ephemeral_request, read_request,
    set_data_request,
};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;

/// The server setting that makes the credentials `super:secret` the super user.
const SUPER: (&str, &str) = ("DigestAuthenticationProvider.superDigest", "super:lK75jTNcA+U9vtVEw5vB51mj/w4=");
const EXTENDED: (&str, &str) = ("extendedTypesEnabled", "true");

fn acl(perms: i32, scheme: &str, id: &str) -> Vec<Acl> {
    vec![Acl::new(Perms(perms), scheme, id)]
}

#[test]
fn unsupported_requests_are_rejected_like_zookeeper() -> TestResult {
    for reconfig_enabled in ["false", "true"] {
        let lines = compare(&[("reconfigEnabled", reconfig_enabled)], |steps| {
            let request = ReconfigRequest { joining: Some("server.2=a:1:2;3".into()), ..Default::default() };
            steps.send("reconfig", OpCode::Reconfig, &request)?;
            steps.send("reconfig cut short", OpCode::Reconfig, &RawRequestBody(&[0, 0]))?;
            for (label, token) in [("no", None), ("an empty", Some("")), ("some", Some("token"))] {
                let token = SaslToken { token: token.map(Into::into) };
                steps.send(&format!("sasl with {label} token"), OpCode::Sasl, &token)?;
            }
            steps.create("/alive", "")?;
            for code in [0, 10, 23, 50, 99, 108, 1000, -1, -2, -12] {
                steps.send_expecting_close(&format!("op {code}"), code, &EmptyRequestBody)?;
            }
            let auth = OpCode::Auth.code();
            steps.send_expecting_close("auth cut short", auth, &RawRequestBody(&[0, 0]))?;
            let without_data = RawRequestBody(b"\0\0\0\0\0\0\0\x06digest\xff\xff\xff\xff");
            steps.send_expecting_close("auth without data", auth, &without_data)
        })?;
        let refusal = if reconfig_enabled == "true" { "Unimplemented" } else { "ReconfigDisabled" };
        assert_eq!(lines[0], format!("reconfig: 2 {refusal}"));
    }
    Ok(())
}

/// Sends each create opcode with valid and invalid flags and TTLs, once with TTL znodes disabled and once with them
/// enabled.
#[test]
fn every_kind_of_create_matches_zookeeper() -> TestResult {
    for settings in [&[][..], &[EXTENDED]] {
        compare(settings, |steps| {
            for op in [OpCode::Create, OpCode::Create2, OpCode::CreateContainer] {
                for flags in -1..8 {
                    let request = CreateRequest { flags, ..create_request(&format!("/{}.{flags}", op.code()), "x") };
                    steps.send(&format!("{op:?} {flags}"), op, &request)?;
                }
            }
            for flags in 0..8 {
                for ttl_ms in [0, 1, 60_000, (1 << 40) - 1] {
                    ttl(steps, &format!("/t{flags}.{ttl_ms}"), flags, ttl_ms)?;
                }
            }
            for flags in 5..8 {
                for ttl_ms in [i64::MIN, -1, 1 << 40, i64::MAX] {
                    ttl(steps, &format!("/t{flags}.{ttl_ms}"), flags, ttl_ms)?;
                }
            }
            steps.send("ephemerals", OpCode::GetEphemerals, &GetEphemeralsRequest { prefix: None })?;
            for parent in ["/1.0", "/1.1", "/19.1", "/19.4", "/t5.60000"] {
                steps.create(&format!("{parent}/child"), "")?;
                steps.get(parent)?;
            }
            send_create_multis(steps)
        })?;
    }
    Ok(())
}

fn ttl(steps: &mut RequestReplyRecorder, path: &str, flags: i32, ttl_ms: i64) -> TestResult {
    steps.send(&format!("ttl {flags} {ttl_ms}"), OpCode::CreateTtl, &ttl_request(path, flags, ttl_ms))
}

fn ttl_request(path: &str, flags: i32, ttl_ms: i64) -> CreateTtlRequest {
    CreateTtlRequest { path: path.into(), data: None, acl: Acl::open(), flags, ttl_ms }
}

fn send_create_multis(steps: &mut RequestReplyRecorder) -> TestResult {
    let create = |op, path: &str, flags| MultiOp::Create(op, CreateRequest { flags, ..create_request(path, "x") });
    let ttl = |path: &str, flags, ttl_ms| MultiOp::CreateTtl(ttl_request(path, flags, ttl_ms));
    let multis = [
        vec![create(OpCode::CreateContainer, "/mc", 4), create(OpCode::Create, "/mp", 4)],
        vec![create(OpCode::CreateContainer, "/ms", 2), create(OpCode::Create2, "/me", 1)],
        vec![ttl("/mt", 5, 60_000), ttl("/mu", 6, 60_000)],
        vec![ttl("/mv", 0, 60_000), ttl("/mw", 1, -1)],
        vec![ttl("/mx", 5, 0)],
        vec![create(OpCode::Create, "/my", 5)],
        vec![create(OpCode::Create, "/mz", 7)],
    ];
    for (number, ops) in multis.into_iter().enumerate() {
        steps.multi(&format!("multi {number}"), ops)?;
    }
    Ok(())
}

#[test]
fn acl_validation_matches_zookeeper() -> TestResult {
    let mut acls: Vec<Vec<Acl>> = vec![vec![]];
    for perms in [0, 1, 31, 32, i32::MAX, -1] {
        acls.push(acl(perms, "world", "anyone"));
    }
    for (scheme, ids) in [
        ("world", &["", "foo"][..]),
        ("digest", &["", "u", "u:p", "u:p:q", "u:", ":p", "u::", "::p"]),
        ("ip", &["", "127.0.0.1", "127.0.0.0/8", "127.0.0.1/32", "0.0.0.0/0", "126.0.0.0/7", "10.0.0.0/8", "127.0.0"]),
        ("ip", &["127.0.0.1/33", "127.0.0.1/-1", "127.0.0.1/", "127.0.0.1/x", "127.0.0.1/8/8", "/8", "256.0.0.1"]),
        ("ip", &["localhost", "127.0.0.1/08", "127.000.0.001", "127.0.0.+1", "127.0.0.1/+8"]),
        ("auth", &["", "x"]),
        ("super", &["", "u:p"]),
        ("sasl", &["u"]),
        ("x509", &["CN=u"]),
        ("", &[""]),
        ("none", &["x"]),
    ] {
        acls.extend(ids.iter().map(|id| acl(31, scheme, id)));
    }
    acls.push([Acl::open(), Acl::open(), acl(1, "world", "anyone")].concat());
    acls.push([Acl::open(), acl(31, "none", "x")].concat());
    let lines = compare(&[], |steps| {
        for (number, list) in acls.iter().enumerate() {
            let path = format!("/{number}");
            let request = CreateRequest { acl: list.clone(), ..create_request(&path, "x") };
            steps.send(&format!("create with {list:?}"), OpCode::Create, &request)?;
            steps.get_acl(&path)?;
            steps.get(&path)?;
            let request = SetAclRequest { path: "/zookeeper/quota".into(), acl: list.clone(), version: 99 };
            steps.send("setACL", OpCode::SetAcl, &request)?;
        }
        Ok(())
    })?;
    assert!(lines.iter().any(|line| line.contains("NoAuth")) && lines.iter().any(|line| line.contains("InvalidAcl")));
    Ok(())
}

#[test]
fn authentication_schemes_match_zookeeper() -> TestResult {
    let lines = compare(&[SUPER], |steps| {
        steps.set("/zookeeper/config", "not mine")?;
        for (scheme, credentials) in [
            ("digest", "user:pass"),
            ("ip", "whatever"),
            ("world", "anyone"),
            ("digest", "user"),
            ("sasl", "x"),
            ("digest", ""),
            ("auth", ""),
            ("digest", ":"),
            ("super", ""),
            ("digest", "a:b:c"),
            ("x509", "CN=u"),
            ("none", "x"),
            ("", ""),
            ("digest", "super:secret"),
        ] {
            steps.authenticate(scheme, credentials)?;
            steps.who_am_i()?;
            let path = format!("/{scheme}.{}", steps.lines().len());
            let request = CreateRequest { acl: acl(3, "auth", ""), ..create_request(&path, "") };
            steps.send("create", OpCode::Create, &request)?;
            steps.get_acl(&path)?;
        }
        steps.set("/zookeeper/config", "mine")?;
        steps.get("/zookeeper/config")?;
        steps.delete("/zookeeper/config")
    })?;
    assert!(lines.iter().any(|line| line.starts_with("set /zookeeper/config: 24 Ok")), "{lines:#?}");
    Ok(())
}

#[test]
fn enforced_auth_rejects_unauthenticated_clients() -> TestResult {
    // Turn `session.bindIdentity` off: it adds a transaction, so the zxids would differ from ZooKeeper's.
    let settings =
        [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest"), ("session.bindIdentity", "false")];
    let lines = compare(&settings, |steps| {
        let get = read_request("/");
        for (label, op) in [("get", OpCode::GetData), ("create", OpCode::Create), ("whoAmI", OpCode::WhoAmI)] {
            steps.send_expecting_close(label, op.code(), &get)?;
        }
        steps.authenticate("ip", "not enough")?;
        steps.send_expecting_close("get", OpCode::GetData.code(), &get)?;
        steps.authenticate("digest", "user:pass")?;
        steps.create("/a", "")?;
        steps.get("/a")
    })?;
    assert!(lines[0].contains("SessionClosedRequireSaslAuth"), "{lines:#?}");
    Ok(())
}

#[test]
fn digest_provider_settings_match_zookeeper() -> TestResult {
    for setting in [
        ("DigestAuthenticationProvider.digestAlg", "SHA-256"),
        ("DigestAuthenticationProvider.digestAlg", "SHA-512"),
        ("DigestAuthenticationProvider.enabled", "false"),
    ] {
        compare(&[setting], |steps| {
            steps.authenticate("digest", "user:pass")?;
            steps.who_am_i()?;
            for (number, list) in [acl(31, "auth", ""), acl(31, "digest", "u:p")].into_iter().enumerate() {
                let path = format!("/{number}");
                let request = CreateRequest { acl: list, ..create_request(&path, "") };
                steps.send("create", OpCode::Create, &request)?;
                steps.get_acl(&path)?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Runs reads, writes and multis on znodes whose ACLs grant no permission, exactly one, all but one, or all. The
/// replies must match ZooKeeper's.
#[test]
fn every_op_requires_the_same_permission_as_on_zookeeper() -> TestResult {
    let permission_sets = [0, 1, 2, 4, 8, 16, 30, 29, 27, 23, 15, 31];
    let script = |steps: &mut RequestReplyRecorder| {
        steps.authenticate("digest", "owner:secret")?;
        for perms in permission_sets {
            let list = [acl(perms, "world", "anyone"), acl(31, "auth", "")].concat();
            let request = CreateRequest { acl: list, ..create_request(&format!("/{perms}"), "x") };
            steps.send("create", OpCode::Create, &request)?;
            steps.create(&format!("/{perms}/child"), "")?;
        }
        // An unknown scheme makes the server close the connection, so the following requests use a new, unauthenticated
        // session.
        steps.authenticate("none", "x")?;
        for perms in permission_sets {
            run_every_op(steps, &format!("/{perms}"))?;
        }
        Ok(())
    };
    let lines = compare(&[], script)?;
    assert!(lines.iter().filter(|line| line.contains("NoAuth")).count() > 60, "{lines:#?}");
    let lines = compare(&[("skipACL", "yes")], script)?;
    assert!(!lines.iter().any(|line| line.contains("NoAuth")), "{lines:#?}");
    Ok(())
}

fn run_every_op(steps: &mut RequestReplyRecorder, path: &str) -> TestResult {
    let read = read_request(path);
    let only = PathOnlyMessage { path: path.into() };
    let (child, none, created) = (format!("{path}/child"), format!("{path}/none"), format!("{path}/made"));
    steps.get(path)?;
    steps.get_acl(path)?;
    steps.send(&format!("children {path}"), OpCode::GetChildren, &read)?;
    steps.send(&format!("children2 {path}"), OpCode::GetChildren2, &read)?;
    steps.send(&format!("number {path}"), OpCode::GetAllChildrenNumber, &only)?;
    steps.send(&format!("sync {path}"), OpCode::Sync, &only)?;
    steps.set(path, "new")?;
    let stale = SetDataRequest { version: 77, ..set_data_request(path, "") };
    steps.send(&format!("stale set {path}"), OpCode::SetData, &stale)?;
    steps.create(&child, "")?;
    steps.create(&created, "")?;
    steps.delete(&created)?;
    steps.delete(&none)?;
    let set_acl = SetAclRequest { path: path.into(), acl: Acl::open(), version: 99 };
    steps.send(&format!("stale setACL {path}"), OpCode::SetAcl, &set_acl)?;
    for ops in [
        vec![check_op(path, -1), MultiOp::SetData(set_data_request(path, "newer"))],
        vec![create_op(&created, ""), delete_op(&created)],
        vec![check_op(path, 99)],
    ] {
        steps.multi(&format!("multi {path}"), ops)?;
    }
    let ops = vec![MultiOp::GetData(read.clone()), MultiOp::GetChildren(read)];
    steps.send(&format!("multiRead {path}"), OpCode::MultiRead, &MultiRequest { ops })
}

/// The same requests must produce transaction logs of the same length on both servers, with digests and
/// `closeSessionTxn` on or off. The test sets `session.zookeeperPasswords`, because Menagerie would otherwise add a
/// password to each `createSession` transaction.
#[test]
fn transaction_logs_have_the_same_size_as_zookeepers() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let settings = [("digest.enabled", "false"), ("closeSessionTxn.enabled", "false"), ("digest.enabled", "true")];
    let mut lengths = Vec::new();
    for setting in settings {
        let length = |software: ServerSoftware| -> TestResult<usize> {
            let mut server = ServerProcess::start_with(software, &[setting, ("session.zookeeperPasswords", "true")])?;
            let mut steps = RequestReplyRecorder::new(&server)?;
            steps.create("/a", "some data")?;
            steps.send("ephemeral", OpCode::Create, &ephemeral_request("/a/ephemeral"))?;
            steps.set("/none", "")?;
            steps.set("/a", "other data")?;
            steps.send_expecting_close("close", OpCode::CloseSession.code(), &EmptyRequestBody)?;
            steps.delete("/a")?;
            server.kill()?;
            log_bytes(&server)
        };
        let (menagerie_bytes, zookeeper_bytes) = (length(ServerSoftware::menagerie()?)?, length(zookeeper.clone())?);
        assert_eq!(menagerie_bytes, zookeeper_bytes, "{setting:?}");
        lengths.push(menagerie_bytes);
    }
    // Disabling digests must shrink the log more than disabling `closeSessionTxn`. A digest adds twelve bytes to nearly
    // every transaction, whereas `closeSessionTxn` adds only one session's ephemeral paths.
    assert!(lengths[0] < lengths[1] && lengths[1] < lengths[2], "{lengths:?}");
    Ok(())
}

/// Returns the total length of the server's transaction logs, without their trailing zero padding.
fn log_bytes(server: &ServerProcess) -> TestResult<usize> {
    let mut bytes = 0;
    for file in offline::files(&server.data_dir(), "log.")? {
        bytes += std::fs::read(file)?.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    }
    Ok(bytes)
}
