//! `menagerie status` and `menagerie health`: ask servers `srvr`, which every ZooKeeper answers without a session, and tell by the exit code.

mod options;

use std::io::{self, Write};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::server::DISK_FULL_NOTICE;
use crate::wire::HostPort;
pub use options::Options;

/// Between two attempts of `--wait`.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What each server answered, or why it does not serve.
type Answers = Vec<(HostPort, Result<String, String>)>;

/// Prints each server's mode and counters. Returns the exit code: 0 when all serve, 1 otherwise, as `zkServer.sh status` does.
pub async fn status(options: &Options) -> u8 {
    report(options, serving, |server, answer| format!("Server: {server}\n{answer}")).await
}

/// Prints a line for each server. Returns the exit code: 0 when all take reads and writes, 1 otherwise, as Docker's health checks need.
pub async fn health(options: &Options) -> u8 {
    report(options, writable, |server, answer| format!("{server}: healthy, {}", mode(answer).unwrap_or_default())).await
}

async fn report(options: &Options, check: fn(&str) -> Result<(), String>, show: fn(&HostPort, &str) -> String) -> u8 {
    let deadline = Instant::now() + Duration::from_secs(options.wait.into());
    let (answers, passed) = loop {
        let answers = ask(options, check).await;
        let passed = answers.as_ref().is_ok_and(|answers| answers.iter().all(|(_, answer)| answer.is_ok()));
        if passed || Instant::now() >= deadline {
            break (answers, passed);
        }
        sleep(RETRY_PAUSE).await;
    };
    for (server, answer) in answers.inspect_err(|why| note!("error: {why}")).unwrap_or_default() {
        match answer {
            // `grep -q` closes the pipe at its first match.
            Ok(answer) => drop(writeln!(io::stdout(), "{}", show(&server, &answer))),
            Err(why) => note!("{server}: {why}"),
        }
    }
    u8::from(!passed)
}

async fn ask(options: &Options, check: fn(&str) -> Result<(), String>) -> Result<Answers, Box<dyn std::error::Error>> {
    let answers = options.client()?.ask_srvr(Duration::from_millis(options.timeout)).await?;
    let checked = answers.into_iter().map(|(server, answer)| {
        let answer = answer.map_err(|error| format!("no answer: {error}; is it running?"));
        (server, answer.and_then(|answer| check(&answer).map(|()| answer)))
    });
    Ok(checked.collect())
}

fn serving(answer: &str) -> Result<(), String> {
    match mode(answer) {
        Some(_) => Ok(()),
        None if answer.contains("not currently serving") => {
            Err("running, but without a leader; are most members up, and do they reach each other?".to_owned())
        }
        None => {
            Err("it does not answer `srvr`; is this the client port? For TLS, give --client-configuration".to_owned())
        }
    }
}

fn writable(answer: &str) -> Result<(), String> {
    serving(answer)?;
    if mode(answer) == Some("read-only") {
        return Err("it has no leader, and serves only reads".to_owned());
    }
    if answer.contains(DISK_FULL_NOTICE) {
        return Err("its disk is almost full, and writes wait until you make room".to_owned());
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
    fn a_server_that_only_reads_has_a_status_and_is_not_healthy() {
        for (answer, expected) in [
            ("Zxid: 0x1\nMode: follower\n", (true, true)),
            ("Mode: read-only\n", (true, false)),
            (&format!("Mode: standalone\n{DISK_FULL_NOTICE}"), (true, false)),
            ("This ZooKeeper instance is not currently serving requests\n", (false, false)),
            ("", (false, false)),
        ] {
            assert_eq!((serving(answer).is_ok(), writable(answer).is_ok()), expected, "{answer}");
        }
    }
}
