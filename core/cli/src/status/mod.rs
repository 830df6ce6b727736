//! `menagerie status` and `menagerie health`. Both query servers with `srvr`, which every ZooKeeper server answers
//! without a session, and report the result in the exit code.

mod options;

use std::io::{self, Write};
use std::time::Duration;

use menagerie_core::server::{DAMAGE_NOTICE_PREFIX, DISK_FULL_NOTICE};
use menagerie_core::wire::HostPort;
use tokio::time::{Instant, sleep};

pub use options::StatusOptions;

/// Delay between attempts with `--wait`.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Each server's `srvr` response, or the reason why it failed the check.
type SrvrResults = Vec<(HostPort, Result<String, String>)>;

/// Prints each server's mode and counters. Returns the exit code: like `zkServer.sh status`, 0 if all servers are
/// serving and 1 otherwise.
pub async fn status(options: &StatusOptions) -> u8 {
    report(options, check_serving, |server, answer| format!("Server: {server}\n{answer}")).await
}

/// Prints one line per server. Returns the exit code that Docker health checks expect: 0 if all servers accept reads
/// and writes, and 1 otherwise.
pub async fn health(options: &StatusOptions) -> u8 {
    report(options, check_writable, |server, answer| format!("{server}: healthy, {}", mode(answer).unwrap_or_default()))
        .await
}

async fn report(
    options: &StatusOptions,
    check: fn(&str) -> Result<(), String>,
    show: fn(&HostPort, &str) -> String,
) -> u8 {
    let deadline = Instant::now() + Duration::from_secs(options.wait.into());
    let (answers, passed) = loop {
        let answers = query_servers(options, check).await;
        let passed = answers.as_ref().is_ok_and(|answers| answers.iter().all(|(_, answer)| answer.is_ok()));
        if passed || Instant::now() >= deadline {
            break (answers, passed);
        }
        sleep(RETRY_INTERVAL).await;
    };
    for (server, answer) in answers.inspect_err(|reason| note!("error: {reason}")).unwrap_or_default() {
        match answer {
            // Ignore write errors: `grep -q` closes the pipe at its first match.
            Ok(answer) => drop(writeln!(io::stdout(), "{}", show(&server, &answer))),
            Err(reason) => note!("{server}: {reason}"),
        }
    }
    u8::from(!passed)
}

async fn query_servers(
    options: &StatusOptions,
    check: fn(&str) -> Result<(), String>,
) -> Result<SrvrResults, Box<dyn std::error::Error>> {
    let answers = options.client()?.query_srvr(Duration::from_millis(options.timeout)).await?;
    let checked = answers.into_iter().map(|(server, answer)| {
        let answer = answer.map_err(|error| format!("no answer: {error}; is it running?"));
        (server, answer.and_then(|answer| check(&answer).map(|()| answer)))
    });
    Ok(checked.collect())
}

fn check_serving(answer: &str) -> Result<(), String> {
    if let Some(reason) = answer.lines().find_map(|line| line.strip_prefix(DAMAGE_NOTICE_PREFIX)) {
        return Err(format!("running, but not serving: {reason}"));
    }
    match mode(answer) {
        Some(_) => Ok(()),
        None if answer.contains("not currently serving") => {
            Err("running, but without a leader; is a majority of the members up and reachable? If so, see its log"
                .to_owned())
        }
        None => {
            Err("no valid response to `srvr`; is this the client port? For TLS, pass --client-configuration".to_owned())
        }
    }
}

fn check_writable(answer: &str) -> Result<(), String> {
    check_serving(answer)?;
    if mode(answer) == Some("read-only") {
        return Err("in read-only mode, because it has no leader".to_owned());
    }
    if answer.contains(DISK_FULL_NOTICE) {
        return Err("the disk is almost full; writes are paused until you free some space".to_owned());
    }
    Ok(())
}

fn mode(answer: &str) -> Option<&str> {
    answer.lines().find_map(|line| line.strip_prefix("Mode: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_only_server_passes_status_but_fails_health() {
        for (answer, expected) in [
            ("Zxid: 0x1\nMode: follower\n", (true, true)),
            ("Mode: read-only\n", (true, false)),
            (&format!("Mode: standalone\n{DISK_FULL_NOTICE}"), (true, false)),
            ("This ZooKeeper instance is not currently serving requests\n", (false, false)),
            ("", (false, false)),
        ] {
            assert_eq!((check_serving(answer).is_ok(), check_writable(answer).is_ok()), expected, "{answer}");
        }
    }
}
