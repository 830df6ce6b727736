//! Tests of outages: time to reconnect, connection rate and warnings.

use std::io::ErrorKind;
use std::time::Duration;

use self::FakeServerBehavior::{Closes, Hangs, Refuses, Serves, Unreachable};
use super::harness::{ClientSessionHarness, TIMEOUT};
use crate::client::net::probe::SrvrServingState;
use crate::client::{ConnectFailure, SessionState};
use crate::wire::Zxid;

const SECOND: Duration = Duration::from_secs(1);

/// How a simulated host responds to a connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FakeServerBehavior {
    Refuses,
    /// Accepts and then closes the connection, like a server without a quorum.
    Closes,
    /// Never responds to the attempt, like a machine that is powered off.
    Unreachable,
    /// Accepts the connection but never responds, like a paused process.
    Hangs,
    Serves,
}

/// Returns a session that has just lost its first connection.
fn disconnected(hosts: u16, seed: u64) -> ClientSessionHarness {
    let mut harness = ClientSessionHarness::with(hosts, |config| config.seed = seed);
    harness.accept();
    harness.fail_connection();
    harness
}

/// Simulates `hosts` for `time`, or until the session connects. Returns the number of connection attempts.
fn simulate(harness: &mut ClientSessionHarness, hosts: &[FakeServerBehavior], time: Duration) -> usize {
    let (end, mut connects) = (harness.now + time, 0);
    loop {
        let log = harness.log();
        let ports: Vec<usize> =
            log.iter().filter_map(|line| line.strip_prefix("connect ")).map(|port| port.parse().unwrap()).collect();
        connects += ports.len();
        match ports.last().map(|port| hosts[port - 1]) {
            Some(Refuses) => harness.fail_connection_with(ErrorKind::ConnectionRefused),
            Some(Closes) => {
                harness.open();
                harness.fail_connection_with(ErrorKind::UnexpectedEof);
            }
            Some(Hangs) => drop(harness.open()),
            Some(Serves) => {
                harness.accept();
                return connects;
            }
            Some(Unreachable) | None => {
                let due = harness.session.poll_timeout().unwrap();
                harness.advance(due.min(end).saturating_sub(harness.now));
                if due > end {
                    return connects;
                }
            }
        }
    }
}

/// Regression test: reconnecting after a leader change took 4.2 s, mostly in backoff, which could reach 5 s plus
/// jitter.
#[test]
fn restarted_host_is_found_within_a_second() {
    for (kind, others) in [
        (Refuses, vec![]),
        (Unreachable, vec![]),
        (Closes, vec![Closes, Closes]),
        (Refuses, vec![Refuses, Unreachable]),
        (Unreachable, vec![Unreachable, Unreachable]),
        (Closes, vec![Refuses, Unreachable, Closes, Unreachable]),
    ] {
        for (seed, outage_ms) in (0..40).zip([0, 150, 900, 4000, 61_000].into_iter().cycle()) {
            let mut hosts = vec![kind; 1];
            hosts.extend(&others);
            let mut harness = disconnected(hosts.len() as u16, seed);
            simulate(&mut harness, &hosts, Duration::from_millis(outage_ms));
            hosts[0] = Serves;
            let back = harness.now;
            simulate(&mut harness, &hosts, SECOND * 10);
            assert_eq!(harness.state(), SessionState::Connected);
            let took = harness.now - back;
            assert!(took <= SECOND, "{hosts:?}, {kind:?} for {outage_ms} ms, seed {seed}: {took:?}");
        }
    }
}

/// Regression test: a hung server delayed every client that tried it by three seconds.
#[test]
fn a_minority_that_hangs_costs_less_than_a_second() {
    for seed in 0..20 {
        for hosts in [
            vec![Hangs, Serves, Serves],
            vec![Unreachable, Serves],
            vec![Unreachable, Hangs, Serves, Serves, Serves],
            vec![Hangs, Hangs, Hangs, Serves, Serves, Serves, Serves],
        ] {
            let mut harness = disconnected(hosts.len() as u16, seed);
            simulate(&mut harness, &hosts, SECOND * 10);
            assert_eq!(harness.state(), SessionState::Connected);
            assert!(harness.now <= SECOND, "{hosts:?}, seed {seed}: {:?}", harness.now);
        }
    }
}

/// Regression test: with one host name for several servers, a handshake with a hung server could take the whole session
/// timeout, so the session expired before another server was tried.
#[test]
fn single_host_is_retried_before_the_session_expires() {
    let mut harness = ClientSessionHarness::connected(1);
    // The read timeout leaves a third of the session timeout.
    let connects = simulate(&mut harness, &[Hangs], TIMEOUT);
    assert_eq!(connects, 3);
    // A server that is only slow still gets the whole session timeout in the end.
    simulate(&mut harness, &[Hangs], TIMEOUT * 2);
    harness.advance_until_connecting();
    harness.open();
    harness.advance(TIMEOUT - SECOND);
    assert_eq!(harness.log(), Vec::<String>::new());
}

/// Ten thousand reconnecting clients must not overload servers that are restarting.
#[test]
fn long_outage_makes_one_or_two_attempts_per_host_per_second() {
    for kind in [Refuses, Closes, Unreachable] {
        for hosts in [1, 3, 7] {
            let mut harness = disconnected(hosts, 3);
            simulate(&mut harness, &vec![kind; hosts.into()], SECOND * 10);
            let connects = simulate(&mut harness, &vec![kind; hosts.into()], SECOND * 100);
            let each = connects / usize::from(hosts);
            assert!((100..=200).contains(&each), "{kind:?}, {hosts} hosts: {each} in 100 s");
        }
    }
}

/// The handshake timeout grows when all hosts time out. With a fixed timeout, a client could never connect to an
/// ensemble whose servers are all overloaded.
#[test]
fn handshake_timeout_grows_when_all_hosts_are_slow() {
    let mut harness = disconnected(3, 1);
    simulate(&mut harness, &[Hangs; 3], SECOND * 8);
    harness.advance_until_connecting();
    harness.open();
    // The first round allowed each host 800 ms.
    harness.advance(SECOND * 2);
    assert_eq!(harness.log(), Vec::<String>::new());
    harness.grant(TIMEOUT, false);
    assert_eq!(harness.state(), SessionState::Connected, "the last handshake did not time out");
}

#[test]
fn slow_connection_attempt_can_still_win() {
    let mut harness = ClientSessionHarness::new(3);
    let first = harness.session.host.clone().unwrap();
    harness.advance(Duration::from_millis(600));
    assert_eq!(harness.connects(), 3, "the other hosts are tried in parallel");
    harness.session.on_connected(harness.now, first.clone(), None);
    harness.take_connect_request();
    harness.grant(TIMEOUT, false);
    assert_eq!((harness.state(), harness.session.host.clone()), (SessionState::Connected, Some(first)));
}

/// Regression test: if connections took 600 ms to open, the first host's connection cancelled the attempts to the other
/// two. If that host had no quorum, the next round started with it again, so the client never reached the others.
#[test]
fn hosts_whose_attempts_were_cancelled_are_tried_next() {
    let mut harness = ClientSessionHarness::new(3);
    let mut ports = Vec::new();
    for _ in 0..3 {
        let first = harness.session.host.clone().unwrap();
        ports.push(first.port);
        harness.advance(Duration::from_millis(600));
        harness.session.on_connected(harness.now, first, None);
        harness.take_connect_request();
        harness.log();
        harness.fail_connection();
        harness.advance_until_connecting();
    }
    ports.sort_unstable();
    assert_eq!(ports, [1, 2, 3]);
}

#[test]
fn long_outage_emits_warnings_and_a_recovery() {
    let mut harness = ClientSessionHarness::connected(2);
    harness.advance(SECOND);
    harness.fail_connection();
    let hosts = [Refuses, Unreachable];
    simulate(&mut harness, &hosts, TIMEOUT - SECOND * 2);
    assert_eq!(harness.outage_log, Vec::<String>::new());
    simulate(&mut harness, &hosts, SECOND);
    assert_eq!(harness.outage_log, ["outage 9.0"], "one session timeout after the last reply");
    let failures: Vec<String> = harness.failures.iter().map(ToString::to_string).collect();
    assert_eq!(failures.len(), 2);
    assert!(failures.contains(&"h:1: connection refused".to_owned()), "{failures:?}");
    assert!(failures.contains(&"h:2: connection timed out".to_owned()), "{failures:?}");
    simulate(&mut harness, &hosts, TIMEOUT * 4);
    assert_eq!(harness.outage_log, ["outage 9.0", "outage 18.0", "outage 36.0"]);
    simulate(&mut harness, &[Serves; 2], SECOND);
    let log = &harness.outage_log;
    assert!(log.len() == 4 && log[3].starts_with("recovered 45") && harness.failures.is_empty(), "{log:?}");
}

#[test]
fn short_outage_emits_no_warning() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.fail_connection();
    simulate(&mut harness, &[Refuses], TIMEOUT / 2);
    simulate(&mut harness, &[Serves], SECOND);
    harness.advance(TIMEOUT / 2);
    assert!(harness.outage_log.is_empty(), "{:?}", harness.outage_log);
}

/// Regression test: an ensemble restored from a backup refused a client forever, and the client reported no reason.
#[test]
fn host_that_closes_connections_is_probed() {
    let mut harness = ClientSessionHarness::connected(1);
    harness.complete_read(0x57);
    harness.fail_connection();
    harness.log();
    // The first attempt is immediate, because the previous connection was healthy.
    harness.open();
    harness.fail_connection_with(ErrorKind::UnexpectedEof);
    simulate(&mut harness, &[Closes], SECOND * 3);
    assert_eq!(harness.outage_log, ["probe 1"]);
    let failure = |harness: &ClientSessionHarness| harness.failures[0].failure;
    assert_eq!(failure(&harness), ConnectFailure::Closed);
    harness.complete_state_probe(Some(SrvrServingState::Serving(Zxid(0x5))));
    assert_eq!(failure(&harness), ConnectFailure::Behind(Zxid(0x5)));
    simulate(&mut harness, &[Closes], TIMEOUT);
    assert_eq!(harness.outage_log[..2], ["probe 1", "outage 9.0"]);
    assert_eq!(failure(&harness), ConnectFailure::Behind(Zxid(0x5)), "later closes keep the specific reason");
    simulate(&mut harness, &[Closes], TIMEOUT);
    harness.complete_state_probe(Some(SrvrServingState::NotServing));
    assert_eq!(failure(&harness), ConnectFailure::NoQuorum);
    simulate(&mut harness, &[Refuses], SECOND);
    assert_eq!(failure(&harness), ConnectFailure::Refused);
}

/// Regression test: if no host had closed a connection when the first probe was due, the first warning lacked the
/// cause. That happened if the client had been idle for two seconds, or if the server took that long to restart.
#[test]
fn host_is_probed_before_the_first_warning() {
    for (idle, down) in [(SECOND * 5 / 2, Duration::ZERO), (Duration::ZERO, SECOND * 3)] {
        let mut harness = ClientSessionHarness::connected(1);
        harness.advance(idle);
        harness.fail_connection();
        harness.advance(Duration::ZERO);
        simulate(&mut harness, &[Refuses], down);
        simulate(&mut harness, &[Closes], TIMEOUT);
        assert_eq!(harness.outage_log, ["probe 1", "outage 9.0"], "idle for {idle:?}, down for {down:?}");
    }
}

/// Regression test: data loss on the servers looked to the client like an ordinary session timeout.
#[test]
fn early_expiry_is_distinguished_from_a_timeout() {
    for (away, is_early) in [(TIMEOUT / 3, true), (TIMEOUT * 2, false)] {
        let mut harness = ClientSessionHarness::connected(1);
        harness.fail_connection();
        simulate(&mut harness, &[Refuses], away);
        harness.advance_until_connecting();
        harness.accept_with(Duration::ZERO);
        assert_eq!((harness.state(), harness.session.snapshot().expired_early), (SessionState::Expired, is_early));
    }
}
