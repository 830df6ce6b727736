//! Tests for reconfig requests in an ensemble of three.

use std::io::Seek;

use super::ensemble::ReplicaTestEnsemble;
use super::*;
use crate::state::tree::CONFIG_PATH;
use crate::wire::proto::GetDataResponse;

/// Enables reconfig, and lets every client use it.
fn allow_reconfig(config: &mut ReplicaConfig) {
    config.reconfig_enabled = true;
    config.auth.skip_acl = true;
}

fn reconfigurable_ensemble() -> ReplicaTestEnsemble {
    ReplicaTestEnsemble::with(allow_reconfig)
}

fn joining(servers: &str) -> ReconfigRequest {
    ReconfigRequest { joining: Some(servers.into()), config_version: -1, ..ReconfigRequest::default() }
}

fn replacing(all: &str) -> ReconfigRequest {
    ReconfigRequest { new_members: Some(all.into()), config_version: -1, ..ReconfigRequest::default() }
}

fn leaving(ids: &str) -> ReconfigRequest {
    ReconfigRequest { leaving: Some(ids.into()), config_version: -1, ..ReconfigRequest::default() }
}

/// Sends `request` to member `id` in a new session and returns the reply.
fn reconfig(ensemble: &mut ReplicaTestEnsemble, id: i64, request: &ReconfigRequest) -> (ReplyHeader, Bytes) {
    let session = ensemble.open_session(id, CONN);
    ensemble.call(id, CONN, session, OpCode::Reconfig, request);
    split(&ensemble.members[&id].replies().first().unwrap().frame)
}

/// Sends `request` to the leader in a new session and returns the reply's error code.
fn reconfig_on_leader(ensemble: &mut ReplicaTestEnsemble, request: &ReconfigRequest) -> ErrorCode {
    err(&reconfig(ensemble, ensemble.leader(), request))
}

/// Asserts that the leader's validation rejects `request` with a text that contains `reason`.
fn assert_rejected_because(ensemble: &ReplicaTestEnsemble, request: &ReconfigRequest, reason: &str) {
    let actual = ensemble.members[&ensemble.leader()].replica.validate_reconfig(request).unwrap_err().reason;
    assert!(actual.contains(reason), "{request:?}: {actual}");
}

fn config_znode(ensemble: &ReplicaTestEnsemble, id: i64) -> (String, Zxid) {
    let tree = ensemble.members[&id].shared.tree();
    let node = tree.node(CONFIG_PATH).unwrap();
    (String::from_utf8(node.data().unwrap().to_vec()).unwrap(), node.persisted().mzxid)
}

#[test]
fn config_znode_has_the_active_config_on_every_member() {
    let ensemble = ReplicaTestEnsemble::new();
    let first = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant\nversion=0";
    for id in [1, 2, 3] {
        assert_eq!(config_znode(&ensemble, id), (first.to_owned(), Zxid::ZERO));
    }
    let ensemble = reconfigurable_ensemble();
    for id in [1, 2, 3] {
        assert_eq!(config_znode(&ensemble, id), (first.replace("version=0", "version=100000000"), Zxid::new(1, 0)));
    }
}

#[test]
fn a_member_joins_by_a_request_to_a_follower() {
    let mut ensemble = reconfigurable_ensemble();
    let follower = ensemble.follower();
    let watcher = WatchableReadRequest { path: CONFIG_PATH.into(), watch: true };
    ensemble.member(follower).read(0, OpCode::GetData, &watcher);
    let (header, body) = reconfig(&mut ensemble, follower, &joining("server.4=d:1:2:observer;d:2181"));
    assert_eq!(header.err, 0);
    let GetDataResponse { data, stat } = GetDataResponse::from_bytes(&body).unwrap();
    let text = String::from_utf8(data.unwrap().to_vec()).unwrap();
    assert!(text.contains("server.4=d:1:2:observer;d:2181\n"), "{text}");
    assert!(text.ends_with(&format!("version={:x}", header.zxid.0)), "{text}");
    assert_eq!((stat.mzxid, stat.version), (header.zxid, -1));
    for id in [1, 2, 3] {
        assert_eq!(config_znode(&ensemble, id), (text.clone(), header.zxid));
        assert_eq!(ensemble.members[&id].replica.peer.members().members.len(), 4);
    }
    let events = std::mem::take(&mut *ensemble.members[&follower].recorded.0.lock().unwrap());
    assert_eq!(events.len(), 1, "the watch fires once");
    ensemble.assert_same_digest();
}

#[test]
fn non_incremental_reconfig_replaces_all_members() {
    let mut ensemble = reconfigurable_ensemble();
    let leader = ensemble.leader();
    let all = "server.1=a:1:2,server.2=b:1:2,server.3=c:1:2:participant,server.4=d:1:2:observer";
    assert_eq!(reconfig_on_leader(&mut ensemble, &replacing(all)), ErrorCode::Ok);
    assert_eq!(ensemble.members[&leader].replica.peer.members().members.len(), 4);
}

/// Regression test: members on different hosts were rejected as having the same client address.
#[test]
fn loopback_and_wildcard_addresses_conflict_only_on_the_same_host() {
    let mut ensemble = reconfigurable_ensemble();
    for client in ["[::]:2181", "127.0.0.1:2181", "[::1]:2181", "localhost:2181", "0.0.0.0:2181"] {
        let both = format!("server.8=d:1:2:observer;{client},server.9=e:1:2:observer;{client}");
        assert_eq!(reconfig_on_leader(&mut ensemble, &joining(&both)), ErrorCode::Ok, "{client}");
        let same = format!("server.7=d:3:4:observer;{client}");
        assert_eq!(reconfig_on_leader(&mut ensemble, &joining(&same)), ErrorCode::BadArguments, "{client}");
    }
}

/// Regression test: client port 0, which gives a TLS-only member no plaintext port, counted as a shared address.
#[test]
fn members_on_one_host_may_both_have_client_port_zero() {
    let mut ensemble = reconfigurable_ensemble();
    let both = joining("server.8=d:1:2:observer;0,server.9=d:3:4:observer;0");
    assert_eq!(reconfig_on_leader(&mut ensemble, &both), ErrorCode::Ok);
}

/// Regression test: the short form `N=…`, which ZooKeeper's manual uses for `reconfig -add`, was rejected.
#[test]
fn joining_server_needs_no_key_prefix() {
    let mut ensemble = reconfigurable_ensemble();
    let leader = ensemble.leader();
    let both = joining("server.4=d:1:2:observer;2181,5=e:1:2:observer;2181");
    assert_eq!(reconfig_on_leader(&mut ensemble, &both), ErrorCode::Ok);
    assert!(config_znode(&ensemble, leader).0.contains("server.5=e:1:2:observer"));
}

#[test]
fn the_leader_itself_leaves_and_another_takes_over() {
    let mut ensemble = reconfigurable_ensemble();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let (header, _) = reconfig(&mut ensemble, follower, &leaving(&leader.to_string()));
    assert_eq!(header.err, 0);
    ensemble.advance_in_steps(30, 100);
    let next = ensemble.leader();
    assert!(next != leader && ensemble.members[&next].replica.peer.members().members.len() == 2);
    let (header, _) = reconfig(&mut ensemble, next, &joining("server.9=x:1:2:observer;2181"));
    assert_eq!(header.err, 0, "the new leader should accept a reconfig");
}

/// Regression test: after older data was restored under a newer dynamic configuration file, a reconfig succeeded and
/// changed the config znode, but the members kept their old quorums.
#[test]
fn reconfig_is_rejected_if_the_config_version_is_ahead_of_the_data() {
    let mut ensemble = ReplicaTestEnsemble::with_config_version(Zxid::new(7, 3), allow_reconfig);
    let request = joining("server.4=d:1:2:observer;2181");
    assert_eq!(reconfig_on_leader(&mut ensemble, &request), ErrorCode::BadArguments);
}

#[test]
fn reconfig_is_rejected_if_only_the_stored_version_is_ahead_of_the_data() {
    let mut ensemble = reconfigurable_ensemble();
    let leader = ensemble.leader();
    ensemble.members[&leader].shared.tree_mut().set_config(b"", Zxid::new(7, 3), 0);
    let request = joining("server.4=d:1:2:observer;2181");
    assert_eq!(reconfig_on_leader(&mut ensemble, &request), ErrorCode::BadArguments);
}

#[test]
fn invalid_reconfig_is_rejected() {
    let table = [
        (ReconfigRequest { config_version: 7, ..joining("server.4=d:1:2:observer;2181") }, ErrorCode::BadVersion),
        (joining("server.4=d:1:2:observer;;2281"), ErrorCode::BadArguments),
        (joining("server.4=a:1:3:observer;2181"), ErrorCode::BadArguments),
        (joining("peter.4=d:1:2:observer;2181"), ErrorCode::BadArguments),
        // Regression cases: every member saved the next three configurations and then failed to restart.
        (joining("server.4=d:1:2:observer|e:1:2:observer;2181"), ErrorCode::BadArguments),
        (joining("server.4=d\\u:1:2:observer;2181"), ErrorCode::BadArguments),
        (replacing("server.1=a:1:2;3,server.2=b:1:2;3,server.3=c:1:2;3,group.1=1:2"), ErrorCode::BadArguments),
        (joining("nonsense"), ErrorCode::BadArguments),
        (leaving("one"), ErrorCode::BadArguments),
        (leaving("1,2"), ErrorCode::BadArguments),
        (joining("server.4=d:1:2;3,server.5=e:1:2;3,server.6=f:1:2;3,server.7=g:1:2;3"), ErrorCode::NewConfigNoQuorum),
    ];
    let mut ensemble = reconfigurable_ensemble();
    let leader = ensemble.leader();
    for (request, expected) in table {
        assert_eq!(reconfig_on_leader(&mut ensemble, &request), expected, "{request:?}");
    }
    let version = ensemble.members[&leader].replica.peer.members().version;
    assert_eq!(version, 0x1_0000_0000, "the config version should still be that of epoch 1");
}

/// A client sees only `BADARGUMENTS` for an invalid reconfig request, so the rejection must carry a reason for the log.
#[test]
fn rejected_reconfig_has_a_reason_for_the_log() {
    let ensemble = reconfigurable_ensemble();
    for (request, reason) in [
        (joining("server.4=d:1:2:observer;;2281"), "set secureClientPort in that server's zoo.cfg"),
        (joining("server.4=a:1:3:observer;2181"), "server.4 and server.1 would both use a:1"),
        (joining("foo"), "cannot add `foo`: expected server.N="),
        (joining("server.x=d:1:2;2181"), "a number after `server.`"),
        (replacing("server.1=a:1:2;1,foo"), "instead of `foo`"),
        (leaving("x"), "cannot remove `x`: not a numeric server id"),
        (joining("server.4=d:1:2;2181"), "server.4 would vote, but has not synced"),
        (leaving("1,2"), "voters would be 1, but must be at least 2"),
    ] {
        assert_rejected_because(&ensemble, &request, reason);
    }
}

#[test]
fn single_voter_is_allowed_only_with_standalone_disabled() {
    for (standalone_enabled, expected) in [(true, ErrorCode::BadArguments), (false, ErrorCode::Ok)] {
        let mut ensemble = ReplicaTestEnsemble::with(|config| {
            allow_reconfig(config);
            config.standalone_enabled = standalone_enabled;
        });
        let leader = ensemble.leader();
        let others: Vec<String> = [1, 2, 3].iter().filter(|id| **id != leader).map(i64::to_string).collect();
        assert_eq!(reconfig_on_leader(&mut ensemble, &leaving(&others.join(","))), expected);
    }
}

/// Regression test: a sole voter serves without a deadline. After it had added voters, it kept doing so until its next
/// probe was answered, so a stall of its event loop allowed reads of any age.
#[test]
fn sole_voter_gets_a_staleness_deadline_when_it_adds_voters() {
    let mut ensemble = ReplicaTestEnsemble::with(|config| {
        allow_reconfig(config);
        config.standalone_enabled = false;
    });
    let leader = ensemble.leader();
    let others: Vec<i64> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    let request = leaving(&format!("{},{}", others[0], others[1]));
    assert_eq!(reconfig_on_leader(&mut ensemble, &request), ErrorCode::Ok);
    ensemble.advance(2000);
    let later_ms = ensemble.now.monotonic_ms + 2 * ensemble.members[&leader].replica.peer.sync_limit_ms();
    assert!(ensemble.members[&leader].shared.is_fresh(later_ms));

    let session = ensemble.open_session(leader, CONN + 1);
    let request = joining(&format!("server.{}=d:1:2,server.{}=e:1:2", others[0], others[1]));
    ensemble.call(leader, CONN + 1, session, OpCode::Reconfig, &request);
    assert!(config_znode(&ensemble, leader).0.contains("=d:1:2"));
    let shared = &ensemble.members[&leader].shared;
    assert!(shared.is_fresh(ensemble.now.monotonic_ms) && !shared.is_fresh(later_ms));
}

#[test]
fn reconfig_requires_write_permission_and_reconfig_enabled() {
    let request = joining("server.4=d:1:2:observer;2181");
    let mut ensemble = ReplicaTestEnsemble::with(|config| config.reconfig_enabled = true);
    assert_eq!(reconfig_on_leader(&mut ensemble, &request), ErrorCode::NoAuth);
    let mut ensemble = ReplicaTestEnsemble::new();
    let follower = ensemble.follower();
    assert_eq!(err(&reconfig(&mut ensemble, follower, &request)), ErrorCode::ReconfigDisabled);
}

/// Regression test: checks that ZooKeeper lacks ran before the ACL check, so a client without permission did not get
/// ZooKeeper's `NOAUTH`. Kazoo's test suite sends the first request.
#[test]
fn permission_is_checked_after_zookeepers_checks_and_before_the_stricter_ones() {
    let mut ensemble = ReplicaTestEnsemble::with(|config| config.reconfig_enabled = true);
    for (request, expected) in [
        (joining("server.999=d:1:2:observer;2181"), ErrorCode::NoAuth),
        (joining("server.4=d:1:2:observer;2181,server.4=e:1:2:observer;2181"), ErrorCode::NoAuth),
        (joining("server.4=d:1:2;2181"), ErrorCode::NoAuth),
        (joining("nonsense"), ErrorCode::BadArguments),
        (ReconfigRequest { config_version: 7, ..joining("server.4=d:1:2:observer;2181") }, ErrorCode::BadVersion),
    ] {
        assert_eq!(reconfig_on_leader(&mut ensemble, &request), expected, "{request:?}");
    }
}

#[test]
fn second_reconfig_is_rejected_while_the_first_is_pending() {
    let mut ensemble = reconfigurable_ensemble();
    let leader = ensemble.leader();
    let session = ensemble.open_session(leader, CONN);
    let member = ensemble.member(leader);
    member.send(CONN, session, OpCode::Reconfig, &joining("server.4=d:1:2:observer;2181"));
    member.send(CONN, session, OpCode::Reconfig, &joining("server.5=e:1:2:observer;2181"));
    ensemble.run_until_idle();
    assert_eq!(ensemble.reply_codes(leader), [0, ErrorCode::ReconfigInProgress.code()]);
}

/// Regression test: the leader committed a reconfig that members without `reconfigEnabled` ignored. The old and the new
/// voters then each formed a quorum.
#[test]
fn reconfig_is_rejected_while_a_connected_member_would_ignore_it() {
    let mut ensemble = ReplicaTestEnsemble::with(|config| {
        config.reconfig_enabled = config.server_id != 1;
        config.auth.skip_acl = true;
    });
    let request = joining("server.4=d:1:2:observer;2181");
    assert_ne!(ensemble.leader(), 1);
    assert_eq!(reconfig_on_leader(&mut ensemble, &request), ErrorCode::ReconfigDisabled);
    ensemble.kill(1);
    ensemble.advance_in_steps(300, 100);
    assert_eq!(reconfig_on_leader(&mut ensemble, &request), ErrorCode::Ok);
}

/// Regression test: `reconfig` accepted members that could not bind their ports, or whose id `zoo.cfg` rejects.
#[test]
fn reconfig_rejects_members_that_could_not_start() {
    let mut ensemble = reconfigurable_ensemble();
    for (servers, reason) in [
        ("server.4=d:1:2:observer;1", "server.4 would use port 1 twice"),
        ("server.4=d:1:2:observer;D:2", "server.4 would use port 2 twice"),
        ("server.4=d:1:2:observer;;2", "server.4 would use port 2 twice"),
        ("server.4=A:1:3:observer", "would both use a:1"),
        ("server.4=localhost:1:2:observer,server.5=127.0.0.1:2:3:observer", "would both use 127.0.0.1:2"),
        ("server.4=[::1]:1:2:observer,server.5=[0::1]:2:3:observer", "would both use [::1]:2"),
        ("server.255=d:1:2:observer", "from 0 to 254"),
        ("server.-1=d:1:2:observer", "from 0 to 254"),
        ("server.4=d:1:2:observer,server.04=e:1:2:observer", "each id must be unique"),
    ] {
        let all = format!("server.1=a:1:2,server.2=b:1:2,server.3=c:1:2,{servers}");
        for request in [joining(servers), replacing(&all)] {
            assert_rejected_because(&ensemble, &request, reason);
        }
    }
    let valid = joining("server.0=d:1:2:observer;other:1,server.254=d:3:4:observer;5");
    assert_eq!(reconfig_on_leader(&mut ensemble, &valid), ErrorCode::Ok);
}

/// Regression test: the leader logged nothing if reconfig was disabled, the permission was missing, the request was
/// malformed, or it had rejected another request in the last second.
#[test]
fn every_rejected_reconfig_is_logged_with_its_reason() {
    // With a single dispatcher, `tracing` disables a call site that another test's thread reaches first.
    let _dispatchers = [(); 2].map(|()| tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new()));
    let file = Arc::new(tempfile::tempfile().unwrap());
    let subscriber = tracing_subscriber::fmt().with_writer(Arc::clone(&file)).finish();
    tracing::subscriber::with_default(subscriber, || {
        let mut ensemble = ReplicaTestEnsemble::with(|config| config.reconfig_enabled = true);
        let follower = ensemble.follower();
        for request in [leaving("x"), leaving("1,2"), joining("server.4=d:1:2:observer;2181")] {
            reconfig(&mut ensemble, follower, &request);
        }
        let (mut standalone, session) = TestReplica::connected();
        standalone.call(session, OpCode::Reconfig, &leaving("1"));
        standalone.call(session, OpCode::Reconfig, &0);
    });
    let mut file = &*file;
    file.rewind().unwrap();
    let log = std::io::read_to_string(file).unwrap();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("reconfig request rejected")).collect();
    let reasons = ["cannot remove `x`", "number of voters", "write permission", "reconfigEnabled", "malformed"];
    assert_eq!(lines.len(), reasons.len(), "{log}");
    assert!(lines.iter().zip(reasons).all(|(line, reason)| line.contains(reason)), "{log}");
}

/// Regression test: the leader validated member lists of any size before it checked the client's permission.
#[test]
fn oversized_member_list_is_rejected() {
    let mut ensemble = reconfigurable_ensemble();
    for (bytes, expected) in [(64 << 10, ErrorCode::Ok), ((64 << 10) + 1, ErrorCode::BadArguments)] {
        let padded = |list: &str| format!("{list}{}", " ".repeat(bytes - list.len()));
        let all = replacing(&padded("server.1=a:1:2,server.2=b:1:2,server.3=c:1:2"));
        for request in [joining(&padded("server.4=d:1:2:observer")), leaving(&padded("4")), all] {
            assert_eq!(reconfig_on_leader(&mut ensemble, &request), expected);
        }
    }
}

/// Regression test: when a lagging follower applied one reconfig, it wrote Zab's newest configuration to the config
/// znode. Clients could read that configuration before its watch event, and before the writes that preceded it.
#[test]
fn config_znode_is_never_ahead_of_the_applied_transactions() {
    let mut ensemble = reconfigurable_ensemble();
    let (leader, follower, now) = (ensemble.leader(), ensemble.follower(), ensemble.now);
    let session = ensemble.open_session(leader, CONN);
    ensemble.lagging = Some((follower, Vec::new()));
    for request in [joining("server.4=d:1:2:observer;2181"), leaving("4")] {
        ensemble.call(leader, CONN, session, OpCode::Reconfig, &request);
    }
    assert_eq!(ensemble.reply_codes(leader), [0, 0]);
    let (_, withheld) = ensemble.lagging.take().unwrap();
    let replica = &mut ensemble.member(follower).replica;
    replica.config.work_per_iteration = 1;
    replica.enqueue(now, withheld.into_iter().map(ReplicaInput::Zab));
    while ensemble.member(follower).replica.has_runnable_backlog() {
        ensemble.member(follower).replica.run_pending();
        assert!(config_znode(&ensemble, follower).1 <= ensemble.members[&follower].replica.applied);
    }
    assert_eq!(config_znode(&ensemble, follower), config_znode(&ensemble, leader));
}
