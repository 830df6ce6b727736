//! Tests of host selection, handshakes, pings, timeouts and session expiry.

use std::assert_matches;
use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;

use super::harness::{ClientSessionHarness, ID, RESUMED, TIMEOUT};
use crate::client::error::ClientErrorCause;
use crate::client::session::request::WatchKind;
use crate::client::{ConnectFailure, SessionCredentials, SessionState};
use crate::wire::proto::xid;
use crate::wire::{ErrorCode, OpCode, Zxid};

const MILLISECOND: Duration = Duration::from_millis(1);

#[test]
fn new_session_sends_zero_id_zxid_and_password() {
    let mut harness = ClientSessionHarness::new(1);
    assert_eq!(harness.log(), ["connect 1"]);
    let request = harness.accept();
    assert_eq!((request.session_id, request.last_zxid_seen, request.timeout_ms), (0, Zxid::ZERO, 9000));
    assert_eq!((request.password, request.read_only), (Some(Bytes::from_static(&[0; 16])), Some(false)));
    assert_eq!(harness.log(), ["Connected"]);
    assert_eq!(harness.credentials().unwrap().id, ID);
}

#[test]
fn a_ping_goes_out_after_a_third_of_the_timeout_without_requests() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.advance(TIMEOUT / 3 - MILLISECOND);
    assert_eq!(harness.ops(), []);
    harness.advance(MILLISECOND);
    let sent = harness.sent();
    assert_eq!((sent.len(), sent[0].xid, sent[0].op), (1, xid::PING, OpCode::Ping));
    harness.reply(xid::PING, 5, 0);
    harness.advance(TIMEOUT / 3 - MILLISECOND);
    harness.read();
    assert_eq!(harness.ops(), [OpCode::GetData], "a request resets the ping timer");
    harness.advance(TIMEOUT / 3 - MILLISECOND);
    assert_eq!(harness.ops(), []);
}

/// Regression test: while a server kept sending but did not read, unsent pings accumulated without limit.
#[test]
fn blocked_socket_holds_one_ping_with_the_latest_time() {
    let mut harness = ClientSessionHarness::connected(1);
    for _ in 0..10 {
        harness.notify(3, "/a", 1);
        harness.advance(TIMEOUT / 3);
    }
    assert_eq!(harness.ops(), [OpCode::Ping]);
    harness.reply(xid::PING, 1, 0);
    assert_eq!(harness.valid_until(), Some(harness.now + TIMEOUT));
}

/// Regression test: a client that kept sending never pinged. If a rate limit delayed its requests by a session timeout,
/// no reply proved that the session was alive, so its locks were reported as lost.
#[test]
fn busy_client_pings_only_while_its_requests_are_delayed() {
    for is_delayed in [false, true] {
        let (mut harness, mut pings) = (ClientSessionHarness::connected(1), 0);
        for xid in 1..=5 {
            harness.read();
            pings += harness.ops().iter().filter(|op| **op == OpCode::Ping).count();
            harness.advance(TIMEOUT / 8);
            if !is_delayed {
                harness.reply(xid, 1, ErrorCode::NoNode.code());
            }
        }
        assert_eq!(pings, usize::from(is_delayed));
    }
}

#[test]
fn reconnects_after_two_thirds_of_the_timeout_without_data() {
    let mut harness = ClientSessionHarness::connected(2);
    harness.advance(TIMEOUT * 2 / 3 - MILLISECOND);
    assert_eq!(harness.log(), Vec::<String>::new());
    harness.advance(MILLISECOND);
    assert_eq!(harness.state(), SessionState::Suspended);
    let log = harness.log();
    assert_eq!((log.len(), log[0].as_str(), log[1].as_str()), (3, "disconnect", "Suspended"));
    assert!(log[2].starts_with("connect"));
}

#[test]
fn pings_use_the_negotiated_timeout() {
    let mut harness = ClientSessionHarness::new(1);
    harness.accept_with(Duration::from_secs(30));
    harness.advance(Duration::from_secs(10) - MILLISECOND);
    assert_eq!(harness.ops(), []);
    harness.advance(MILLISECOND);
    assert_eq!(harness.ops(), [OpCode::Ping]);
}

#[test]
fn reconnect_sends_session_id_password_and_last_zxid() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.complete_read(0x77);
    harness.fail_connection();
    let connect_request = harness.accept();
    assert_eq!((connect_request.session_id, connect_request.last_zxid_seen), (ID, Zxid(0x77)));
    assert_eq!(connect_request.password, Some(Bytes::from_static(&[7; 16])));
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn resume_sends_the_given_credentials() {
    let mut harness = ClientSessionHarness::resuming(1, SessionCredentials { id: 0x99, ..RESUMED });
    let connect_request = harness.open();
    assert_eq!((connect_request.session_id, connect_request.last_zxid_seen), (0x99, Zxid(4)));
    harness.grant(Duration::ZERO, false);
    assert_eq!(harness.state(), SessionState::Expired);
}

/// Regression test: a ping preceded the `add_auth` after a resume, so a server that requires a login closed the
/// connection.
#[test]
fn resume_without_credentials_leaves_the_first_request_to_the_application() {
    let mut harness = ClientSessionHarness::resuming(1, RESUMED);
    harness.accept();
    assert_eq!((harness.ops(), harness.valid_until()), (vec![], None));
    let _auth = harness.auth();
    assert_eq!(harness.ops(), [OpCode::Auth]);
}

/// Regression test: the handshake of a resume started `valid_until`, although a server that requires authentication
/// renews the session only once it has the credentials.
#[test]
fn resume_with_credentials_is_valid_only_after_a_ping_reply() {
    let mut harness = ClientSessionHarness::with(1, |config| {
        config.resume = Some(RESUMED);
        config.auths = vec![("digest".into(), "bob:secret".into())];
    });
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::Ping]);
    harness.reply(xid::AUTH, 0, 0);
    assert_eq!(harness.valid_until(), None);
    harness.reply(xid::PING, 0, 0);
    assert_eq!(harness.valid_until(), Some(TIMEOUT));
}

/// Regression test: a server that requires a login answers the handshake of a resume, and the auth requests, without
/// renewing the session. A client that lacked the right credentials kept extending `valid_until` until it had expired.
#[test]
fn refused_resume_does_not_extend_validity() {
    for auths in [vec![], vec![("digest".into(), "bob:wrong".into())]] {
        let mut harness = ClientSessionHarness::with(2, |config| config.auths.clone_from(&auths));
        harness.accept();
        harness.advance(TIMEOUT / 10);
        harness.fail_connection();
        harness.accept();
        harness.advance(TIMEOUT / 3);
        assert!(harness.ops().contains(&OpCode::Ping));
        if !auths.is_empty() {
            harness.reply(xid::AUTH, 0, 0);
        }
        harness.reply(xid::PING, 0, ErrorCode::SessionClosedRequireSaslAuth.code());
        assert_eq!(harness.valid_until(), Some(TIMEOUT), "{} credentials", auths.len());
    }
}

/// Regression test: a reply that reported the session's expiry extended `valid_until`.
#[test]
fn expiry_reply_does_not_extend_validity() {
    let mut harness = ClientSessionHarness::connected(1);
    let valid_until = harness.valid_until();
    // Events keep the connection open until `valid_until` has passed.
    for _ in 0..4 {
        harness.advance(TIMEOUT / 3);
        harness.notify(3, "/a", 1);
    }
    harness.reply(xid::PING, 1, ErrorCode::SessionExpired.code());
    assert_eq!(harness.valid_until(), valid_until);
    let call = harness.write();
    let xid = harness.sent().last().unwrap().xid;
    harness.reply(xid, 2, ErrorCode::SessionExpired.code());
    assert_matches!(call.cause(), ClientErrorCause::SessionExpired);
    assert!(!harness.session.snapshot().expired_early);
}

#[test]
fn reconnect_with_a_queued_auth_request_confirms_the_session_behind_it() {
    let mut harness = ClientSessionHarness::connected(2);
    harness.advance(TIMEOUT / 10);
    harness.fail_connection();
    let _auth = harness.auth();
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::Ping]);
    harness.reply(xid::AUTH, 0, 0);
    harness.reply(xid::PING, 0, 0);
    assert_eq!(harness.valid_until(), Some(harness.now + TIMEOUT));
}

/// Regression test: an auth request counted as a heartbeat, although ZooKeeper does not renew the session for it.
#[test]
fn auth_request_is_not_a_heartbeat() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.advance(TIMEOUT / 4);
    let auth = harness.auth();
    assert_eq!(harness.ops(), [OpCode::Auth]);
    harness.reply(xid::AUTH, 0, 0);
    assert!(auth.is_ok());
    assert_eq!(harness.valid_until(), Some(TIMEOUT));
    harness.advance(TIMEOUT / 10);
    assert_eq!(harness.ops(), [OpCode::Ping]);
}

/// Regression test: a client with credentials kept its old `valid_until` when a new server granted a shorter timeout.
/// ZooKeeper applies the shorter timeout at once, so a lock holder could outlast its session.
#[test]
fn shorter_timeout_on_a_reconnect_shortens_validity() {
    let mut harness = ClientSessionHarness::with_credentials(2);
    harness.accept();
    assert_eq!(harness.valid_until(), Some(TIMEOUT));
    harness.fail_connection();
    harness.accept_with(TIMEOUT / 3);
    assert_eq!(harness.valid_until(), Some(TIMEOUT / 3));
    assert_eq!(harness.ops(), [OpCode::Auth, OpCode::Ping]);
    harness.reply(xid::AUTH, 0, 0);
    harness.reply(xid::PING, 0, 0);
    assert_eq!(harness.valid_until(), Some(TIMEOUT / 3));
}

/// Regression test: a response with a different session ID was accepted as the old session, so a lock holder stayed
/// `Connected` after losing its ephemeral znode.
#[test]
fn different_session_id_in_response_means_expiry() {
    let mut harness = ClientSessionHarness::resuming(1, SessionCredentials { id: ID + 1, ..RESUMED });
    let call = harness.read();
    harness.accept();
    assert_eq!(harness.log()[1..], ["Expired", "disconnect"]);
    assert_matches!(call.cause(), ClientErrorCause::SessionExpired);
    assert_eq!((harness.credentials().unwrap().id, harness.valid_until()), (ID + 1, None));
}

#[test]
fn only_a_server_expires_a_session() {
    let mut harness = ClientSessionHarness::connected(1);
    let call = harness.read();
    for _ in 0..100 {
        harness.fail_connection();
        harness.advance(TIMEOUT * 100);
        assert_eq!(harness.state(), SessionState::Suspended);
    }
    assert!(call.is_waiting(), "an unsent call stays queued");
    harness.accept_with(Duration::ZERO);
    assert_eq!(harness.state(), SessionState::Expired);
    assert_matches!(call.cause(), ClientErrorCause::SessionExpired);
    assert_matches!(harness.read().cause(), ClientErrorCause::SessionExpired);
    assert_eq!(harness.valid_until(), None);
    assert!(harness.session.poll_timeout().is_none() && harness.session.is_ended());
}

#[test]
fn a_round_goes_through_all_hosts_before_any_delay() {
    let mut harness = ClientSessionHarness::new(3);
    let mut ports = harness.log();
    for _ in 0..2 {
        harness.fail_connection();
        ports.extend(harness.log());
    }
    ports.sort();
    assert_eq!(ports, ["connect 1", "connect 2", "connect 3"]);
    harness.fail_connection();
    assert_eq!(harness.connects(), 0, "the round has failed");
    let mut delays = Vec::new();
    for _ in 0..12 {
        delays.push(harness.advance_until_connecting());
        for _ in 0..3 {
            harness.fail_connection();
        }
        assert_eq!(harness.connects(), 2, "the first attempt of the round was already counted");
    }
    assert!(delays[0] >= Duration::from_millis(20) && delays[0] < Duration::from_millis(100));
    assert!(delays.iter().all(|delay| *delay <= Duration::from_millis(900)));
    assert!(delays[11] >= Duration::from_millis(450));
}

/// Regression test: a short session expired during a server restart because the backoff was longer than its timeout.
#[test]
fn a_delay_is_no_longer_than_a_third_of_the_session_timeout() {
    let granted = Duration::from_secs(2);
    for seed in 0..20 {
        let mut harness = ClientSessionHarness::with(1, |config| config.seed = seed);
        harness.accept_with(granted);
        let mut longest = Duration::ZERO;
        for _ in 0..20 {
            harness.fail_connection();
            harness.log();
            longest = longest.max(harness.advance_until_connecting());
        }
        assert!(longest <= granted / 3 && longest >= granted / 6, "{longest:?}");
    }
}

/// Regression test: with one of three hosts hung, a third of one-shot shell commands failed, because that host used up
/// the shell's whole 10 s timeout.
#[test]
fn hung_host_leaves_time_for_the_others() {
    let long = |hosts| ClientSessionHarness::with(hosts, |config| config.session_timeout = Duration::from_secs(90));
    let mut harness = long(3);
    let due = harness.session.poll_timeout().unwrap() - harness.now;
    assert_eq!(due, Duration::from_millis(250), "the first connection attempt is slow");
    harness.advance(due);
    harness.open();
    harness.connects();
    harness.advance(Duration::from_secs(3) - MILLISECOND);
    assert_eq!(harness.connects(), 0, "a new session gets a longer handshake timeout");
    harness.advance(MILLISECOND);
    assert_eq!(harness.connects(), 1);
    let mut single = long(1);
    single.open();
    single.connects();
    single.advance(Duration::from_secs(10) - MILLISECOND);
    assert_eq!(single.log(), Vec::<String>::new(), "a single host gets the maximum timeout");
    single.advance(MILLISECOND);
    assert_eq!(single.log()[0], "disconnect");
}

/// Regression test: the client did not record why hosts failed, so every error suggested that no server was running.
#[test]
fn most_informative_host_failure_is_reported() {
    let mut harness = ClientSessionHarness::new(3);
    let failure = |harness: &ClientSessionHarness| harness.session.snapshot().connect_failure;
    assert_eq!(failure(&harness), None);
    harness.fail_connection_with(ErrorKind::NotFound);
    assert_eq!(failure(&harness), Some(ConnectFailure::UnknownHost));
    harness.open();
    harness.fail_connection_with(ErrorKind::UnexpectedEof);
    assert_eq!(failure(&harness), Some(ConnectFailure::Closed));
    harness.fail_connection_with(ErrorKind::ConnectionRefused);
    let closed = Some(ConnectFailure::Closed);
    assert_eq!(failure(&harness), closed, "Closed is more informative than Refused");
    harness.advance(Duration::from_millis(100));
    harness.fail_connection_with(ErrorKind::ConnectionRefused);
    assert_eq!(failure(&harness), closed, "the refusal came from another host");
    harness.fail_connection_with(ErrorKind::ConnectionRefused);
    assert_eq!(failure(&harness), Some(ConnectFailure::Refused), "only each host's latest failure counts");
    harness.open();
    harness.advance(TIMEOUT / 3);
    assert_eq!(failure(&harness), Some(ConnectFailure::HandshakeTimedOut));
    harness.accept();
    assert_eq!(failure(&harness), None);
    harness.fail_connection();
    assert_eq!(failure(&harness), None, "losing an established connection is not a connect failure");
}

#[test]
fn handshake_alone_does_not_reset_the_backoff() {
    let mut harness = ClientSessionHarness::new(1);
    harness.accept();
    harness.log();
    harness.fail_connection();
    assert_eq!(harness.connects(), 0);
    harness.advance(Duration::from_secs(1));
    harness.accept();
    harness.complete_read(1);
    harness.log();
    harness.fail_connection();
    assert_eq!(harness.connects(), 1, "a reply resets the backoff");
}

/// Regression test: if a server accepted the credentials or restored the watches, and then closed every connection, the
/// client reconnected without backoff.
#[test]
fn auth_and_set_watches_replies_do_not_reset_the_backoff() {
    for (op, reply_xid) in [(OpCode::Auth, xid::AUTH), (OpCode::SetWatches, xid::SET_WATCHES)] {
        let mut harness = ClientSessionHarness::connected(1);
        let call = if op == OpCode::Auth { harness.auth() } else { harness.watch(WatchKind::Data).0 };
        let sent = harness.sent();
        harness.reply(sent[0].xid, 1, 0);
        assert!(call.is_ok());
        for _ in 0..7 {
            harness.fail_connection();
            harness.advance_until_connecting();
            harness.accept();
            // Without watches, the client sends a ping to confirm the session.
            let expected = if op == OpCode::Auth { vec![op, OpCode::Ping] } else { vec![op] };
            assert_eq!(harness.ops(), expected);
            harness.reply(reply_xid, 1, 0);
            if op == OpCode::Auth {
                harness.reply(xid::PING, 1, 0);
            }
        }
        assert!(harness.now >= Duration::from_secs(1), "{op:?}: {:?}", harness.now);
        harness.advance(TIMEOUT / 3);
        assert_eq!(harness.ops(), [OpCode::Ping]);
        harness.reply(xid::PING, 1, 0);
        harness.fail_connection();
        assert_eq!(harness.connects(), 1, "a ping reply resets the backoff");
    }
}

/// Regression test: an idle client kept the backoff of an outage until its first ping, so it reconnected late after a
/// second failover, as in a rolling restart.
#[test]
fn stable_connection_resets_the_backoff_before_the_first_ping() {
    let mut harness = ClientSessionHarness::connected(1);
    for _ in 0..7 {
        harness.fail_connection();
        harness.advance_until_connecting();
    }
    harness.accept();
    assert_eq!(harness.ops(), [OpCode::Ping], "this ping only confirms the session, and stays unanswered");
    harness.advance(Duration::from_secs(1));
    assert_eq!(harness.ops(), []);
    for _ in 0..2 {
        harness.fail_connection();
        let delay = harness.advance_until_connecting();
        assert!(delay < Duration::from_millis(100), "{delay:?}");
    }
}

#[test]
fn read_only_session_is_replaced_on_reconnect() {
    let mut harness = ClientSessionHarness::with(1, |config| config.read_only = true);
    assert_eq!(harness.open().read_only, Some(true));
    harness.grant(TIMEOUT, true);
    assert_eq!(harness.state(), SessionState::ConnectedReadOnly);
    harness.fail_connection();
    harness.advance(Duration::from_secs(1));
    assert_eq!(harness.accept().session_id, 0, "the ensemble does not know the read-only session");
    assert_eq!(harness.state(), SessionState::Connected);
}

/// Regression test: a client partitioned with a read-only server kept acting as a lock holder after the quorum had
/// expired its session.
#[test]
fn read_only_server_does_not_extend_validity() {
    let mut harness = ClientSessionHarness::with(1, |config| config.read_only = true);
    harness.accept();
    harness.advance(Duration::from_secs(1));
    harness.fail_connection();
    harness.advance(Duration::from_secs(1));
    assert_eq!(harness.open().session_id, ID);
    harness.grant(TIMEOUT * 2, true);
    harness.complete_read(1);
    assert_eq!((harness.state(), harness.valid_until()), (SessionState::ConnectedReadOnly, Some(TIMEOUT)));
    harness.reconnect();
    assert_eq!(harness.ops(), [OpCode::Ping]);
    harness.reply(xid::PING, 1, 0);
    assert_eq!(harness.valid_until(), Some(harness.now + TIMEOUT));
}

#[test]
fn session_is_valid_for_one_timeout_after_the_last_acknowledged_request() {
    let mut harness = ClientSessionHarness::new(1);
    assert_eq!(harness.valid_until(), None);
    harness.accept();
    assert_eq!(harness.valid_until(), Some(TIMEOUT));
    harness.advance(Duration::from_secs(1));
    harness.read();
    harness.sent();
    harness.advance(Duration::from_secs(1));
    harness.notify(1, "/x", 5);
    assert_eq!(harness.valid_until(), Some(TIMEOUT), "a notification does not extend validity");
    harness.reply(1, 5, -101);
    let extended = Some(TIMEOUT + Duration::from_secs(1));
    assert_eq!(harness.valid_until(), extended, "validity is measured from the send time");
    harness.fail_connection();
    assert_eq!(harness.valid_until(), extended);
}

/// Regression test: if an attempt succeeded after its round had ended, the timeouts of the outage stayed in force. At
/// the next failover, one hung host could then use up the session timeout.
#[test]
fn handshake_timeout_is_reset_after_a_connection_between_two_rounds() {
    let mut harness = ClientSessionHarness::connected(3);
    harness.complete_read(1);
    let initial = harness.session.handshake_timeout();
    harness.fail_connection();
    for _ in 0..9 {
        harness.advance_until_connecting();
        harness.open();
        let timeout = harness.session.handshake_timeout();
        harness.advance(timeout);
    }
    assert!(harness.session.attempts == 0 && harness.session.handshake_timeout() > initial);
    harness.accept();
    harness.complete_read(2);
    assert_eq!(harness.session.handshake_timeout(), initial);
}
