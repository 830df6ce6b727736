//! Waits for a session, detects outages, and explains connection failures with a hint.

use std::time::Duration;

use menagerie_core::client::{Client, ClientUnavailableReason, ConnectFailure, SessionState};
use tokio::time::{Instant, sleep, timeout_at};

use super::error::ShellError;
use super::options::ShellOptions;

/// Maximum time that a non-interactive shell waits for a session, unless `--waitforconnection` is set. A shorter
/// session timeout lowers it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that an interactive command waits for a server before the first notice is printed.
const FIRST_NOTICE_DELAY: Duration = Duration::from_secs(2);

/// The option that sets the address of the shell's own session.
pub(super) const SERVER_OPTION: &str = "--server";

/// Opens a second session to `hosts`, with the shell's other options. Hints name `address_option`.
pub(super) async fn connect_to(
    options: &ShellOptions,
    hosts: &str,
    address_option: &str,
) -> Result<Client, ShellError> {
    let options = ShellOptions { server: hosts.to_owned(), ..options.clone() };
    let client = options.connect_lazily()?;
    wait_for_session(&client, &options, address_option).await?;
    Ok(client)
}

/// Waits until the session is established, and fails if it ends first. Without `--waitforconnection`, also fails if
/// every host refuses the connection or cannot be resolved, or after `CONNECT_TIMEOUT` or a shorter session timeout.
///
/// `address_option` is the option that a hint suggests for another address.
pub(super) async fn wait_for_session(
    client: &Client,
    options: &ShellOptions,
    address_option: &str,
) -> Result<(), ShellError> {
    let mut states = client.states();
    let session = states.wait_for(SessionState::is_connected);
    let state = if options.waitforconnection {
        tokio::select! {
            state = session => state,
            failure = wait_for_outage(client, options, address_option) => return Err(failure),
        }
    } else {
        let wait = CONNECT_TIMEOUT.min(Duration::from_millis(options.timeout));
        let failure = |waited| connect_error(options, address_option, waited, client.status().connect_failure);
        tokio::select! {
            biased;
            state = session => state,
            _ = client.all_hosts_refused() => return Err(failure(None)),
            () = sleep(wait) => return Err(failure(Some(wait))),
        }
    };
    if state.is_connected() {
        return Ok(());
    }
    Err(ShellError::no_connection(format_args!("cannot connect to {}: the session ended as {state:?}", options.server)))
}

/// Resolves with an error once the client has been disconnected for one session timeout. Used in non-interactive mode,
/// where no user can cancel a waiting command.
///
/// With `--waitforconnection` it never resolves, and prints the reason at doubling intervals instead.
pub(super) async fn wait_for_outage(client: &Client, options: &ShellOptions, address_option: &str) -> ShellError {
    let mut states = client.states();
    let mut reminders = 0;
    loop {
        states.wait_for(|state| !state.is_connected()).await;
        let Some(ClientUnavailableReason::NoServer { since: Some(since), .. }) = client.unavailable_reason() else {
            // The session is closed or expired. Commands report that themselves, and `connect` may open a new session.
            if states.next().await.is_none_or(SessionState::is_session_over) {
                return std::future::pending().await;
            }
            continue;
        };
        let due = Instant::from_std(since) + client.negotiated_timeout() * 2_u32.saturating_pow(reminders);
        if timeout_at(due, states.wait_for(SessionState::is_connected)).await.is_ok() {
            reminders = 0;
            continue;
        }
        let failure = outage_error(client, options, address_option, due.duration_since(Instant::from_std(since)));
        if !options.waitforconnection {
            return failure;
        }
        reminders += 1;
        note!("still waiting: {failure}");
    }
}

/// Resolves with an error once the session has expired. Never resolves if it ends in another way.
pub(super) async fn wait_for_expiry(client: &Client) -> ShellError {
    if client.states().ended().await != SessionState::Expired {
        return std::future::pending().await;
    }
    ShellError::no_connection(format_args!("the session has expired, so its watches report no further events"))
}

/// Reports through `report` why the client is disconnected, at doubling intervals while the outage lasts. Never
/// resolves.
pub(super) async fn report_outages(client: &Client, report: impl Fn(&str)) -> ShellError {
    let (mut states, mut wait) = (client.states(), FIRST_NOTICE_DELAY);
    loop {
        states.wait_for(|state| !state.is_connected()).await;
        sleep(wait).await;
        match client.unavailable_reason() {
            Some(ClientUnavailableReason::NoServer { .. }) => wait *= 2,
            // The session has ended, so the running command is about to fail on its own.
            _ if client.has_ended() => return std::future::pending().await,
            _ => {
                wait = FIRST_NOTICE_DELAY;
                continue;
            }
        }
        let reason = client.unavailable_reason().map_or_default(|reason| reason.to_string());
        report(&format!("{reason}\n  waiting for a server; press Ctrl-C to cancel the command"));
    }
}

fn outage_error(client: &Client, options: &ShellOptions, address_option: &str, waited: Duration) -> ShellError {
    let reason = client.unavailable_reason().map_or_default(|reason| reason.to_string());
    let hint = hint(client.status().connect_failure, options.readonly, address_option);
    ShellError::no_connection(format_args!("no connection for {:.1} s: {reason}\n  hint: {hint}", waited.as_secs_f64()))
}

/// Builds the error for a session that could not be established. `waited` is `None` if the shell gave up before the
/// timeout, because every host refused the connection or could not be resolved.
fn connect_error(
    options: &ShellOptions,
    address_option: &str,
    waited: Option<Duration>,
    failure: Option<ConnectFailure>,
) -> ShellError {
    let within = waited.map_or_default(|waited| format!(" within {:.1} s", waited.as_secs_f64()));
    let summary = format!("cannot connect to {}{within}", options.server);
    let reason = failure.map_or_else(|| "no server has answered yet".to_owned(), |failure| failure.to_string());
    let hint = hint(failure, options.readonly, address_option);
    ShellError::no_connection(format_args!("{summary}: {reason}\n  hint: {hint}"))
}

/// Returns advice for the user about a connection failure.
fn hint(failure: Option<ConnectFailure>, is_readonly: bool, address_option: &str) -> String {
    let template = match failure {
        Some(ConnectFailure::Closed) if is_readonly => {
            "the server may have no quorum and no read-only mode (readonlymode.enabled), or too many connections from \
             this host (maxClientCnxns); check with `srvr`"
        }
        Some(ConnectFailure::Closed) => {
            "the server may have no quorum (check with `srvr`, or read with --readonly), or too many connections \
             from this host (maxClientCnxns)"
        }
        Some(ConnectFailure::NoQuorum) => {
            "run `menagerie status` to see why, or read with --readonly where the servers allow it"
        }
        Some(ConnectFailure::Behind(_)) => {
            "a server rejects a session that has seen newer data than it has: open a new session, and check that the \
             data is as expected"
        }
        Some(ConnectFailure::UnknownHost) => "check the host name, or give another one with <option>",
        Some(ConnectFailure::HandshakeTimedOut) => {
            "the server is hung or overloaded: check its log, or wait longer with --waitforconnection"
        }
        Some(ConnectFailure::TlsRequired) => "give a properties file with the TLS settings with --client-configuration",
        Some(ConnectFailure::Tls(_)) => "check the zookeeper.ssl.* settings in the --client-configuration file",
        #[cfg(feature = "kerberos")]
        Some(ConnectFailure::NoTicket) => "set KRB5_TRACE=/dev/stderr to trace the requests to the KDC",
        Some(ConnectFailure::InvalidResponse) => "check that this is the client port (`clientPort` in zoo.cfg)",
        Some(ConnectFailure::Refused) => {
            "is a server running there? `menagerie server` starts one on 127.0.0.1:2181; use <option> for another \
             address, or --waitforconnection to wait"
        }
        _ => {
            "check the address and any firewall; use <option> for another address, or --waitforconnection to wait \
             longer"
        }
    };
    template.replace("<option>", address_option)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;
    use crate::text::parse_args;

    /// Returns the shell's error once `failed_hosts` hosts have failed, or once the handshake has begun if that is 0.
    async fn failure(server: &str, failed_hosts: usize) -> String {
        let options: ShellOptions = parse_args(&["--server", server, "--timeout", "1"]);
        let client = options.connect_lazily().unwrap();
        let began = std::time::Instant::now();
        while let Some(ClientUnavailableReason::NoServer { hosts, .. }) = client.unavailable_reason()
            && (hosts.len() < failed_hosts || client.status().connect_failure.is_none())
        {
            assert!(began.elapsed() < Duration::from_mins(1), "{server}: {hosts:?}");
            // Unlike sleeping, yielding does not advance the paused clock, so no attempt can time out.
            tokio::task::yield_now().await;
        }
        wait_for_session(&client, &options, SERVER_OPTION).await.unwrap_err().to_string()
    }

    /// Regression test: the hint said to start the other members, although they may be running. A member also has no
    /// quorum if it refuses its leader or has lost data.
    #[test]
    fn no_quorum_hint_points_to_status() {
        assert!(hint(Some(ConnectFailure::NoQuorum), false, SERVER_OPTION).contains("`menagerie status`"));
    }

    /// Regression test: a server without a quorum closes the connection, and the hint used to ask whether a server was
    /// running.
    #[tokio::test(start_paused = true)]
    async fn each_connect_failure_has_its_own_hint() {
        let closing = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = closing.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for stream in closing.incoming() {
                // Read the request first: closing with unread data would reset the connection.
                let _ = stream.unwrap().read(&mut [0; 64]);
            }
        });
        // A DNS label has at most 63 characters, so this name fails without a query to a resolver.
        let (invalid_name, two_hosts) = ("x".repeat(64), format!("127.0.0.1:1,{address}"));
        let listening = TcpListener::bind("127.0.0.1:0").unwrap();
        let hanging = listening.local_addr().unwrap().to_string();
        for (server, failed_hosts, expected) in [
            (address.as_str(), 1, &["the server closed the connection", "--readonly"][..]),
            // A closed connection is more informative than a refused one.
            (&two_hosts, 2, &["--readonly"]),
            ("127.0.0.1:1", 1, &["connection refused", "`menagerie server` starts one"]),
            (&invalid_name, 1, &["cannot resolve the host name", "check the host name"]),
            (&hanging, 0, &["did not respond"]),
        ] {
            let message = failure(server, failed_hosts).await;
            assert!(expected.iter().all(|part| message.contains(part)), "{server}: {message}");
        }
    }
}
