//! Hosts that refuse, hang up, hang or come back: how soon one that serves is found, what the search costs, and what is said meanwhile.

use std::io::ErrorKind;
use std::time::Duration;

use super::harness::{Harness, TIMEOUT};
use crate::client::question::ServerState;
use crate::client::{ConnectFailure, State};
use crate::wire::Zxid;

const SECOND: Duration = Duration::from_secs(1);

/// What becomes of a connection to a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Host {
    Refuses,
    /// As without a quorum.
    HangsUp,
    /// Nobody answers the attempt to open a connection: the machine is off.
    IsOff,
    /// The connection opens, and nothing is said: the process stands still.
    IsMute,
    Serves,
}

/// Lets time pass beside such hosts, with what they do. Returns how many connections were asked for; ends early when one serves.
fn pass(harness: &mut Harness, hosts: &[Host], time: Duration) -> usize {
    let (end, mut connects) = (harness.now + time, 0);
    loop {
        let log = harness.log();
        let asked: Vec<usize> =
            log.iter().filter_map(|line| line.strip_prefix("connect ")).map(|port| port.parse().unwrap()).collect();
        connects += asked.len();
        match asked.last().map(|port| hosts[port - 1]) {
            Some(Host::Refuses) => harness.lost_by(ErrorKind::ConnectionRefused),
            Some(Host::HangsUp) => {
                harness.open();
                harness.lost_by(ErrorKind::UnexpectedEof);
            }
            Some(Host::IsMute) => drop(harness.open()),
            Some(Host::Serves) => {
                harness.accept();
                return connects;
            }
            Some(Host::IsOff) | None => {
                let due = harness.session.poll_timeout().unwrap();
                harness.pass(due.min(end).saturating_sub(harness.now));
                if due > end {
                    return connects;
                }
            }
        }
    }
}

/// After a change of leader a client was connected again after 4.2 s, most of it pauses of its own, which went up to five seconds and as much
/// again at random.
#[test]
fn a_host_that_is_back_is_found_within_a_second() {
    use Host::{HangsUp, IsOff, Refuses, Serves};
    for (kind, others) in [
        (Refuses, vec![]),
        (IsOff, vec![]),
        (HangsUp, vec![HangsUp, HangsUp]),
        (Refuses, vec![Refuses, IsOff]),
        (IsOff, vec![IsOff, IsOff]),
        (HangsUp, vec![Refuses, IsOff, HangsUp, IsOff]),
    ] {
        for (seed, outage_ms) in (0..40).zip([0, 150, 900, 4000, 61_000].into_iter().cycle()) {
            let mut hosts = vec![kind; 1];
            hosts.extend(&others);
            let mut harness = Harness::with(hosts.len() as u16, |config| config.seed = seed);
            harness.accept();
            harness.lost();
            pass(&mut harness, &hosts, Duration::from_millis(outage_ms));
            hosts[0] = Serves;
            let back = harness.now;
            pass(&mut harness, &hosts, SECOND * 10);
            assert_eq!(harness.state(), State::Connected);
            let took = harness.now - back;
            assert!(took <= SECOND, "{hosts:?}, {kind:?} for {outage_ms} ms, seed {seed}: {took:?}");
        }
    }
}

/// A server that stood still cost every client that came to it three seconds.
#[test]
fn a_minority_that_hangs_costs_less_than_a_second() {
    use Host::{IsMute, IsOff, Serves};
    for seed in 0..20 {
        for hosts in [
            vec![IsMute, Serves, Serves],
            vec![IsOff, Serves],
            vec![IsOff, IsMute, Serves, Serves, Serves],
            vec![IsMute, IsMute, IsMute, Serves, Serves, Serves, Serves],
        ] {
            let mut harness = Harness::with(hosts.len() as u16, |config| config.seed = seed);
            harness.accept();
            harness.lost();
            pass(&mut harness, &hosts, SECOND * 10);
            assert_eq!(harness.state(), State::Connected);
            assert!(harness.now <= SECOND, "{hosts:?}, seed {seed}: {:?}", harness.now);
        }
    }
}

/// Ten thousand clients without a server must not keep the servers from coming back.
#[test]
fn a_long_search_costs_each_host_a_connection_or_two_in_a_second() {
    for kind in [Host::Refuses, Host::HangsUp, Host::IsOff] {
        for hosts in [1, 3, 7] {
            let mut harness = Harness::with(hosts, |config| config.seed = 3);
            harness.accept();
            harness.lost();
            pass(&mut harness, &vec![kind; hosts.into()], SECOND * 10);
            let connects = pass(&mut harness, &vec![kind; hosts.into()], SECOND * 100);
            let each = connects / usize::from(hosts);
            assert!((100..=200).contains(&each), "{kind:?}, {hosts} hosts: {each} in 100 s");
        }
    }
}

/// All hosts are late, since they have too much to do: whoever gave them all up after the same time would never be served.
#[test]
fn hosts_that_are_all_slow_get_more_and_more_time() {
    let mut harness = Harness::new(3);
    harness.accept();
    harness.lost();
    pass(&mut harness, &[Host::IsMute; 3], SECOND * 8);
    let log = harness.log();
    assert!(log.is_empty(), "{log:?}");
    assert_eq!(harness.session.poll_timeout().map(|due| due > harness.now), Some(true));
    harness.grant(TIMEOUT, false);
    assert_eq!(harness.state(), State::Connected, "the last one was waited for");
}

#[test]
fn a_connection_that_opens_late_is_used_all_the_same() {
    let mut harness = Harness::new(3);
    let first = harness.session.host.clone().unwrap();
    harness.pass(Duration::from_millis(600));
    assert_eq!(harness.connects(), 3, "the others are tried beside it");
    harness.session.opened(harness.now, first.clone(), None);
    harness.sent_greeting();
    harness.grant(TIMEOUT, false);
    assert_eq!((harness.state(), harness.session.host.clone()), (State::Connected, Some(first)));
}

#[test]
fn nobody_waits_in_silence() {
    let mut harness = Harness::connected(2);
    harness.pass(SECOND);
    harness.lost();
    let hosts = [Host::Refuses, Host::IsOff];
    pass(&mut harness, &hosts, TIMEOUT - SECOND * 2);
    assert!(harness.said.is_empty());
    pass(&mut harness, &hosts, SECOND);
    assert_eq!(harness.said, ["unserved 9.0"], "a session timeout after a server was heard");
    let failures: Vec<String> = harness.failures.iter().map(ToString::to_string).collect();
    assert_eq!(failures.len(), 2);
    assert!(failures.contains(&"h:1: connection refused".to_owned()), "{failures:?}");
    assert!(failures.contains(&"h:2: nobody answers there".to_owned()), "{failures:?}");
    pass(&mut harness, &hosts, TIMEOUT * 4);
    assert_eq!(harness.said, ["unserved 9.0", "unserved 18.0", "unserved 36.0"]);
    pass(&mut harness, &[Host::Serves; 2], SECOND);
    assert_eq!(harness.said.len(), 4);
    assert!(harness.said[3].starts_with("served 45") && harness.failures.is_empty(), "{:?}", harness.said);
}

#[test]
fn a_short_outage_is_worth_no_word() {
    let mut harness = Harness::connected(1);
    harness.lost();
    pass(&mut harness, &[Host::Refuses], TIMEOUT / 2);
    pass(&mut harness, &[Host::Serves], SECOND);
    harness.pass(TIMEOUT / 2);
    assert!(harness.said.is_empty(), "{:?}", harness.said);
}

/// A client was refused for ever by an ensemble that was restored from a backup, and nothing said why.
#[test]
fn a_host_that_hangs_up_is_asked_why() {
    let mut harness = Harness::connected(1);
    harness.read();
    harness.sent();
    harness.reply(1, 0x57, 0);
    harness.lost();
    harness.log();
    // One connection at once, since the last one was good.
    harness.open();
    harness.lost_by(ErrorKind::UnexpectedEof);
    pass(&mut harness, &[Host::HangsUp], SECOND * 3);
    assert_eq!(harness.said, ["how is 1?"]);
    let failure = |harness: &Harness| harness.failures[0].failure;
    assert_eq!(failure(&harness), ConnectFailure::Closed);
    harness.explain(Some(ServerState::At(Zxid(0x5))));
    assert_eq!(failure(&harness), ConnectFailure::Behind(Zxid(0x5)));
    pass(&mut harness, &[Host::HangsUp], TIMEOUT);
    assert_eq!(harness.said[..2], ["how is 1?", "unserved 9.0"]);
    assert_eq!(failure(&harness), ConnectFailure::Behind(Zxid(0x5)), "it still hangs up, and for that reason");
    pass(&mut harness, &[Host::HangsUp], TIMEOUT);
    harness.explain(Some(ServerState::NotServing));
    assert_eq!(failure(&harness), ConnectFailure::NoQuorum);
    pass(&mut harness, &[Host::Refuses], SECOND);
    assert_eq!(failure(&harness), ConnectFailure::Refused);
}

/// Its servers had lost their data: to the client that looked like a timeout of its own.
#[test]
fn a_session_that_ends_before_its_time_is_told_from_one_that_timed_out() {
    for (away, is_early) in [(TIMEOUT / 3, true), (TIMEOUT * 2, false)] {
        let mut harness = Harness::connected(1);
        harness.lost();
        pass(&mut harness, &[Host::Refuses], away);
        pass(&mut harness, &[Host::IsMute], SECOND);
        harness.grant(Duration::ZERO, false);
        assert_eq!((harness.state(), harness.session.snapshot().is_forgotten), (State::Expired, is_early));
    }
}
