//! Waits for a server as long as somebody would, and says what to do where there is none.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::failure::Failure;
use super::options::Options;
use crate::client::{Client, ConnectFailure, Obstacle, State};

/// How long a command that nobody watches waits for a session at most, unless it is told to wait.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a person at a terminal waits without a word.
const GLANCE: Duration = Duration::from_secs(2);

/// A second session, with other servers than the shell's.
pub(super) async fn connect_elsewhere(options: &Options, hosts: &str) -> Result<Client, Failure> {
    let options = Options { server: hosts.to_owned(), ..options.clone() };
    let client = options.connect_lazily()?;
    wait_for_session(&client, &options).await?;
    Ok(client)
}

/// Waits until a server has granted the session.
pub(super) async fn wait_for_session(client: &Client, options: &Options) -> Result<(), Failure> {
    let mut states = client.states();
    let session = states.wait_for(State::is_connected);
    let state = if options.waitforconnection {
        tokio::select! {
            state = session => state,
            failure = outage(client, options) => return Err(failure),
        }
    } else {
        let patience = PATIENCE.min(Duration::from_millis(options.timeout));
        tokio::select! {
            biased;
            state = session => state,
            _ = client.refused() => return Err(no_session(options, None, client.status().connect_failure)),
            () = sleep(patience) => return Err(no_session(options, Some(patience), client.status().connect_failure)),
        }
    };
    if state.is_connected() {
        return Ok(());
    }
    Err(Failure::no_connection(format_args!("cannot connect to {}: the session ended as {state:?}", options.server)))
}

/// Waits until no server has served the session for a session timeout, for whoever works without somebody who looks on. One who is to wait
/// however long it takes is told what for, and the wait does not end.
pub(super) async fn outage(client: &Client, options: &Options) -> Failure {
    let mut states = client.states();
    let mut reminders = 0;
    loop {
        states.wait_for(|state| !state.is_connected()).await;
        let Some(Obstacle::NoServer { since: Some(since), .. }) = client.obstacle() else {
            // It is closed, or over, which commands say themselves; and `connect` may open another session.
            if states.changed().await.is_final() {
                return std::future::pending().await;
            }
            continue;
        };
        let due = Instant::from_std(since) + client.negotiated_timeout() * 2_u32.saturating_pow(reminders);
        if timeout_at(due, states.wait_for(State::is_connected)).await.is_ok() {
            reminders = 0;
            continue;
        }
        let failure = no_server(client, options, due.duration_since(Instant::from_std(since)));
        if !options.waitforconnection {
            return failure;
        }
        reminders += 1;
        note!("still waiting: {failure}");
    }
}

/// Tells a person what a command waits for, again and again while it does.
pub(super) async fn tell_what_is_waited_for(client: &Client, tell: impl Fn(&str)) -> Failure {
    let (mut states, mut patience) = (client.states(), GLANCE);
    loop {
        states.wait_for(|state| !state.is_connected()).await;
        sleep(patience).await;
        match client.obstacle() {
            Some(Obstacle::NoServer { .. }) => patience *= 2,
            // The session has ended, and the command with it.
            _ if client.state().is_final() => return std::future::pending().await,
            _ => {
                patience = GLANCE;
                continue;
            }
        }
        let obstacle = client.obstacle().map(|obstacle| obstacle.to_string()).unwrap_or_default();
        tell(&format!("{obstacle}\n  the command waits for a server, and Ctrl-C gives it up"));
    }
}

fn no_server(client: &Client, options: &Options, waited: Duration) -> Failure {
    let why = client.obstacle().map(|obstacle| obstacle.to_string()).unwrap_or_default();
    let hint = hint(client.status().connect_failure, options.readonly);
    Failure::no_connection(format_args!("no connection for {:.1} s: {why}\n  hint: {hint}", waited.as_secs_f64()))
}

/// After so long a wait, or at once where nobody listens.
fn no_session(options: &Options, waited: Option<Duration>, failure: Option<ConnectFailure>) -> Failure {
    let within = waited.map(|waited| format!(" within {:.1} s", waited.as_secs_f64())).unwrap_or_default();
    let what = format!("cannot connect to {}{within}", options.server);
    let why = failure.map_or_else(|| "no server has answered yet".to_owned(), |failure| failure.to_string());
    Failure::no_connection(format_args!("{what}: {why}\n  hint: {}", hint(failure, options.readonly)))
}

/// What to do about it.
fn hint(failure: Option<ConnectFailure>, is_readonly: bool) -> &'static str {
    match failure {
        Some(ConnectFailure::Closed) if is_readonly => {
            "it may have no quorum and not serve readers either (readonlymode.enabled), or too many connections from here \
             (maxClientCnxns): ask `srvr`"
        }
        Some(ConnectFailure::Closed) => {
            "it may have no quorum: ask `srvr`, or read with --readonly; or it has too many connections from here (maxClientCnxns)"
        }
        Some(ConnectFailure::NoQuorum) => "start the other members, or read with --readonly where the servers allow it",
        Some(ConnectFailure::Behind(_)) => {
            "a session that has seen newer data is refused for ever: open another one, and look whether these are the data that you expect"
        }
        Some(ConnectFailure::UnknownHost) => "is the name right? --server names another host",
        Some(ConnectFailure::Silent) => {
            "it hangs, or has too much to do: its log may say why; --waitforconnection waits longer"
        }
        Some(ConnectFailure::TlsRequired) => "--client-configuration names the file with the settings for TLS",
        #[cfg(feature = "tls")]
        Some(ConnectFailure::Tls(_)) => {
            "the settings of this end are zookeeper.ssl.* in the file of --client-configuration"
        }
        #[cfg(feature = "kerberos")]
        Some(ConnectFailure::NoTicket) => "KRB5_TRACE=/dev/stderr shows what the KDC is asked",
        Some(ConnectFailure::Unreadable) => "is that the port for clients? It is `clientPort` in the zoo.cfg",
        Some(ConnectFailure::Refused) => {
            "is a server running there? `menagerie server` starts one on 127.0.0.1:2181; --server names another, --waitforconnection waits for one"
        }
        _ => "is the address right, and the way there open? --waitforconnection waits longer, --server names another",
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]
    use std::io::Read;
    use std::net::TcpListener;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    async fn failure(server: &str) -> String {
        let line = Line::parse_from(["cli", "--server", server, "--timeout", "2000"]);
        let client = line.options.connect_lazily().unwrap();
        wait_for_session(&client, &line.options).await.unwrap_err().to_string()
    }

    /// A server without a quorum closes the connection. Its operator was asked whether one was running there.
    #[tokio::test]
    async fn each_failure_has_a_hint_of_its_own() {
        let closing = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = closing.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for stream in closing.incoming() {
                // Closed before the request is read, the connection would be reset.
                let _ = stream.unwrap().read(&mut [0; 64]);
            }
        });
        // A label is no longer than 63 letters: no resolver is asked.
        let (no_name, behind) = ("x".repeat(64), format!("127.0.0.1:1,{address}"));
        let listening = TcpListener::bind("127.0.0.1:0").unwrap();
        let hanging = listening.local_addr().unwrap().to_string();
        let (closed, second, refused, unknown, silent) = tokio::join!(
            failure(&address),
            failure(&behind),
            failure("127.0.0.1:1"),
            failure(&no_name),
            failure(&hanging)
        );
        assert!(closed.contains("a server closed the connection") && closed.contains("--readonly"), "{closed}");
        assert!(second.contains("--readonly"), "one that is off tells less than one that closes: {second}");
        assert!(
            refused.contains("connection refused") && refused.contains("`menagerie server` starts one"),
            "{refused}"
        );
        assert!(unknown.contains("leads to no address") && unknown.contains("is the name right"), "{unknown}");
        assert!(silent.contains("does not answer"), "{silent}");
    }
}
