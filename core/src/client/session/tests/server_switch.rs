//! Tests of server switches: the search for a read-write server, and host list updates.

use std::time::Duration;

use super::harness::{ClientSessionHarness, TIMEOUT};
use crate::client::SessionState;
use crate::client::event::WatchedEventKind;
use crate::client::session::request::{SessionCommand, WatchKind};
use crate::wire::{HostPort, OpCode};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);

/// Returns a session connected to a read-only server.
fn read_only(hosts: u16) -> ClientSessionHarness {
    let mut harness = ClientSessionHarness::with(hosts, |config| config.read_only = true);
    harness.open();
    harness.grant(TIMEOUT, true);
    harness.log();
    harness
}

/// Advances the clock while answering pings. Returns each log line with the second in which it appeared.
fn advance(
    harness: &mut ClientSessionHarness,
    time: Duration,
    mut on_each: impl FnMut(&mut ClientSessionHarness),
) -> Vec<(u64, String)> {
    let (began, mut lines) = (harness.now, Vec::new());
    while harness.now < began + time {
        harness.advance(SECOND);
        harness.reply_to_all(1);
        let second = (harness.now - began).as_secs();
        for line in harness.log() {
            on_each(harness);
            lines.push((second, line));
        }
    }
    lines
}

fn hosts(ports: &[u16]) -> Vec<HostPort> {
    ports.iter().map(|port| HostPort { host: "h".into(), port: *port }).collect()
}

#[test]
fn read_write_probes_back_off() {
    let mut harness = read_only(2);
    let probes = advance(&mut harness, Duration::from_secs(400), |harness| {
        harness.session.on_writable_probe(harness.now, false);
    });
    let times: Vec<u64> = probes.iter().map(|(at, _)| *at).collect();
    assert_eq!(times, [1, 2, 4, 6, 10, 14, 22, 30, 46, 62, 94, 126, 186, 246, 306, 366]);
    let ports = |port| probes.iter().filter(|(_, line)| line == port).count();
    assert_eq!((ports("ask 1"), ports("ask 2")), (8, 8), "hosts are probed in turn");
    assert_eq!(harness.state(), SessionState::ConnectedReadOnly);
}

#[test]
fn unanswered_probe_times_out() {
    let mut harness = read_only(1);
    let lines = advance(&mut harness, Duration::from_secs(20), |_| {});
    // A probe uses the handshake timeout, which for a single host is the session timeout of 9 s.
    assert_eq!(lines, [(1, "ask 1".to_owned()), (12, "ask 1".to_owned())]);
}

/// Regression test: the result of a probe was ignored after the handshake timeout, so a client with slow name
/// resolution or a distant quorum stayed on its read-only server forever.
#[test]
fn slow_probe_finds_the_read_write_server() {
    let mut harness = read_only(3);
    let probes = advance(&mut harness, SECOND * 29, |_| {});
    assert_eq!(probes.last().unwrap().0, 24, "the latest probe has run for five seconds");
    harness.session.on_writable_probe(harness.now, true);
    assert_eq!(harness.state(), SessionState::Suspended);
}

/// Regression test: when switching to a distant read-write server, the client tried the next host after only 250 ms.
/// The nearby read-only server connected first, so the client repeated the switch every few seconds.
#[test]
fn read_write_server_gets_as_long_to_connect_as_its_probe_took() {
    let mut harness = read_only(3);
    advance(&mut harness, SECOND * 3, |_| {});
    harness.session.on_writable_probe(harness.now, true);
    harness.read();
    assert_eq!(harness.connects(), 1);
    assert_eq!(harness.advance_until_connecting(), SECOND * 2 + MILLISECOND * 250);
}

#[test]
fn switches_to_read_write_server_after_outstanding_replies() {
    let mut harness = read_only(3);
    let (watched, _) = harness.set_watch(WatchKind::Persistent, 1);
    let outstanding = harness.read();
    harness.sent();
    harness.advance(SECOND);
    let host = harness.log()[0].strip_prefix("ask ").unwrap().to_owned();
    harness.session.on_writable_probe(harness.now, true);
    let later = harness.write();
    assert_eq!(harness.ops(), [], "new requests are held for the next server");
    assert_eq!(harness.state(), SessionState::ConnectedReadOnly);
    harness.reply(2, 1, 0);
    assert!(outstanding.is_ok() && later.is_waiting());
    assert_eq!(harness.log(), ["disconnect".to_owned(), "Suspended".to_owned(), format!("connect {host}")]);
    let request = harness.accept();
    assert_eq!((request.session_id, request.read_only), (0, Some(true)), "the client requests a new session");
    assert_eq!(harness.state(), SessionState::Connected);
    assert_eq!(watched.take(), [WatchedEventKind::Resynced]);
    assert_eq!(harness.ops(), [OpCode::SetWatches2, OpCode::SetData]);
    harness.log();
    harness.advance(TIMEOUT / 3);
    assert_eq!(harness.log(), Vec::<String>::new(), "probing has stopped");
}

#[test]
fn unanswered_call_delays_the_switch_only_until_the_deadline() {
    let mut harness = read_only(2);
    let call = harness.read();
    harness.sent();
    harness.advance(SECOND);
    harness.session.on_writable_probe(harness.now, true);
    harness.log();
    harness.advance(TIMEOUT / 3 - MILLISECOND);
    assert!(call.is_waiting());
    harness.advance(MILLISECOND);
    assert!(call.is_connection_loss());
    assert_eq!(harness.log()[..2], ["disconnect", "Suspended"]);
}

#[test]
fn stale_probe_result_is_ignored() {
    let mut harness = read_only(2);
    harness.advance(SECOND);
    harness.fail_connection();
    harness.session.on_writable_probe(harness.now, true);
    assert!(harness.session.preferred.is_none() && harness.session.switch_deadline.is_none());
    harness.accept();
    harness.session.on_writable_probe(harness.now, true);
    assert_eq!(harness.state(), SessionState::Connected);
}

#[test]
fn a_client_whose_server_was_removed_moves_and_no_call_fails() {
    let mut harness = ClientSessionHarness::connected(1);
    let call = harness.read();
    harness.sent();
    harness.command(SessionCommand::SetHosts(hosts(&[2, 3])));
    let later = harness.read();
    assert_eq!(harness.log(), Vec::<String>::new());
    harness.reply(1, 7, 0);
    assert!(call.is_ok());
    let log = harness.log();
    assert!(log[2] == "connect 2" || log[2] == "connect 3", "{log:?}");
    assert_eq!(harness.accept().last_zxid_seen.0, 7);
    harness.sent();
    harness.reply(2, 7, 0);
    assert!(later.is_ok());
}

#[test]
fn client_stays_when_other_servers_are_removed() {
    let mut harness = ClientSessionHarness::new(3);
    let port: u16 = harness.log()[0].strip_prefix("connect ").unwrap().parse().unwrap();
    harness.accept();
    harness.log();
    harness.command(SessionCommand::SetHosts(hosts(&[port])));
    assert_eq!(harness.log(), Vec::<String>::new());
    harness.complete_read(1);
    harness.fail_connection();
    assert_eq!(harness.log(), ["Suspended".to_owned(), format!("connect {port}")]);
}

#[test]
fn only_a_newer_connection_is_replaced_on_request() {
    let mut harness = ClientSessionHarness::connected(1);
    let request = |harness: &mut ClientSessionHarness| {
        harness.log();
        harness.command(SessionCommand::ReconnectIfNewer { connections: 1 });
        harness.log()
    };
    assert_eq!(request(&mut harness), Vec::<String>::new(), "a partitioned client must not notice anything");
    harness.fail_connection();
    assert_eq!(request(&mut harness), Vec::<String>::new(), "no server has seen this attempt yet");
    harness.open();
    assert_eq!(request(&mut harness), ["disconnect", "connect 1"], "during the handshake");
    harness.accept();
    assert_eq!(request(&mut harness), ["disconnect", "Suspended", "connect 1"]);
}

#[test]
fn attempt_to_a_removed_host_is_cancelled() {
    let mut harness = ClientSessionHarness::new(1);
    harness.log();
    harness.command(SessionCommand::SetHosts(hosts(&[9])));
    assert_eq!(harness.log(), ["disconnect", "connect 9"]);
    harness.fail_connection();
    harness.log();
    harness.command(SessionCommand::SetHosts(hosts(&[4])));
    harness.advance(SECOND);
    assert_eq!(harness.log()[..2], ["disconnect", "connect 4"], "connects after the pending backoff");
}

/// Regression test: `set_hosts` cancelled the connection attempts even if the list was unchanged, so a client whose
/// list was refreshed often could not connect to distant servers.
#[test]
fn unchanged_host_list_cancels_no_attempt() {
    let mut harness = ClientSessionHarness::new(2);
    harness.log();
    for ports in [[1, 2], [2, 1]] {
        harness.command(SessionCommand::SetHosts(hosts(&ports)));
        assert_eq!(harness.log(), Vec::<String>::new());
    }
}

/// Regression test: after `set_hosts`, the unavailable reason kept listing the failures of the old hosts.
#[test]
fn new_host_list_clears_the_published_failures() {
    let mut harness = ClientSessionHarness::new(1);
    harness.fail_connection();
    assert_eq!(harness.failures.len(), 1);
    harness.command(SessionCommand::SetHosts(hosts(&[9])));
    assert!(harness.failures.is_empty(), "{:?}", harness.failures);
}

/// Regression test: a client on a read-only server switched to a host that `set_hosts` had removed during the probe or
/// the switch.
#[test]
fn switch_from_a_read_only_server_skips_a_removed_host() {
    for is_probe_answered in [true, false] {
        let mut harness = read_only(2);
        harness.read();
        harness.sent();
        harness.advance(SECOND);
        if is_probe_answered {
            harness.session.on_writable_probe(harness.now, true);
        }
        harness.command(SessionCommand::SetHosts(hosts(&[9])));
        if !is_probe_answered {
            harness.session.on_writable_probe(harness.now, true);
        }
        harness.log();
        harness.reply(1, 1, 0);
        assert_eq!(harness.log(), ["disconnect", "Suspended", "connect 9"], "answered: {is_probe_answered}");
    }
}
