//! Holds thousands of idle sessions, each with a few ephemeral znodes. The sessions live in child processes, because
//! the file descriptor limit caps the sockets per process, and because killing a process drops all its connections at
//! once.

use std::io::{self, BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::wire::proto::xid;
use menagerie_core::wire::{CreateMode, OpCode};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::TestResult;
use crate::harness::ensemble::{MemberProcess, ProcessEnsemble, WAIT_TIMEOUT};
use crate::harness::process::KillOnDrop;
use crate::harness::raw::{AsyncRawSession, EmptyRequestBody, RawConnection, create_request};

/// Maximum number of sessions per process. Each needs a socket, and many systems limit a process to about 20,000.
const SESSIONS_PER_PROCESS: usize = 5_000;
/// Number of sessions that a process opens concurrently.
const CONCURRENT_OPENS: usize = 100;

/// The parent of the ephemeral znodes.
const PARENT: &str = "/stress";

/// The sessions to open.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct IdleSessionSpec {
    /// The number of sessions
    pub count: usize,
    /// The number of ephemeral znodes per session
    pub each: usize,
    /// The requested session timeout
    pub timeout_ms: i32,
}

/// The arguments of `harness hold-sessions`.
#[derive(Debug, clap::Args)]
pub struct HoldIdleSessionsArgs {
    #[command(flatten)]
    sessions: IdleSessionSpec,
    servers: Vec<SocketAddr>,
}

/// Child processes that hold idle sessions. They are killed on drop.
#[derive(Debug)]
pub struct IdleSessionProcesses(Vec<IdleSessionProcess>);

#[derive(Debug)]
struct IdleSessionProcess {
    child: KillOnDrop,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl IdleSessionProcesses {
    /// Opens the sessions, spread evenly over the members. Blocks until every session has created its znodes.
    pub fn open(sessions: IdleSessionSpec, ensemble: &ProcessEnsemble) -> io::Result<Self> {
        let servers: Vec<String> = ensemble.members().iter().map(MemberProcess::connect_string).collect();
        let mut connection = RawConnection::connect(ensemble.members()[0].spec().client_address(), WAIT_TIMEOUT)?;
        connection.open_session(sessions.timeout_ms)?;
        connection.request(1, OpCode::Create, &create_request(PARENT, ""))?;
        connection.request(2, OpCode::CloseSession, &EmptyRequestBody)?;
        let (mut processes, mut remaining) = (Vec::new(), sessions.count);
        while remaining > 0 {
            let count = remaining.min(SESSIONS_PER_PROCESS);
            remaining -= count;
            let mut command = Command::new(std::env::current_exe()?);
            command.arg("hold-sessions").args([count, sessions.each].map(|number| number.to_string()));
            command.arg(sessions.timeout_ms.to_string());
            command.args(&servers).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.spawn()?;
            let piped = child.stdin.take().zip(child.stdout.take());
            let (stdin, stdout) =
                piped.ok_or_else(|| io::Error::other("the child process has no stdin or stdout pipe"))?;
            processes.push(IdleSessionProcess { child: KillOnDrop(child), stdin, stdout: BufReader::new(stdout) });
        }
        let mut processes = IdleSessionProcesses(processes);
        processes.expect_from_all("open")?;
        Ok(processes)
    }

    /// Kills the processes, which drops all connections without closing the sessions.
    pub fn kill(mut self) -> io::Result<()> {
        // Signal all processes before `Drop` waits for any, so that they die almost simultaneously.
        self.0.iter_mut().try_for_each(|process| process.child.kill())
    }

    /// Closes every session, and blocks until the servers have replied.
    pub fn close(mut self) -> io::Result<()> {
        self.0.iter_mut().try_for_each(|process| process.stdin.write_all(b"close\n"))?;
        self.expect_from_all("closed")
    }

    /// Returns the number of sessions that are still connected. Blocks.
    pub fn count(&mut self) -> io::Result<usize> {
        self.0.iter_mut().try_for_each(|process| process.stdin.write_all(b"count\n"))?;
        self.0.iter_mut().map(|process| process.read_line()?.parse::<usize>().map_err(io::Error::other)).sum()
    }

    fn expect_from_all(&mut self, expected: &str) -> io::Result<()> {
        for process in &mut self.0 {
            let line = process.read_line()?;
            if line != expected {
                return Err(io::Error::other(format!(
                    "expected {expected:?} from `harness hold-sessions`, received {line:?}"
                )));
            }
        }
        Ok(())
    }
}

impl IdleSessionProcess {
    fn read_line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.stdout.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }
}

/// The body of a session-holding process: opens the sessions, then executes the commands on standard input.
///
/// # Panics
/// Panics if the runtime cannot be created.
#[tokio::main]
pub async fn hold(args: HoldIdleSessionsArgs) -> TestResult {
    let HoldIdleSessionsArgs { sessions: IdleSessionSpec { count, each, timeout_ms }, servers } = args;
    let permits = Arc::new(Semaphore::new(CONCURRENT_OPENS));
    let (close, closed) = watch::channel(false);
    let mut opening = JoinSet::new();
    for server in servers.iter().copied().cycle().take(count) {
        let permits = Arc::clone(&permits);
        opening.spawn(async move {
            let _permit = permits.acquire_owned().await?;
            open_session(server, timeout_ms, each).await
        });
    }
    let mut holding = JoinSet::new();
    while let Some(opened) = opening.join_next().await {
        holding.spawn(keep_alive(opened??, closed.clone(), Duration::from_millis(timeout_ms as u64 / 3)));
    }
    println!("open");
    loop {
        let command = tokio::task::spawn_blocking(|| io::stdin().lock().lines().next()).await?.transpose()?;
        match command.as_deref() {
            // The task of a session ends when it loses its connection.
            Some("count") => {
                while holding.try_join_next().is_some() {}
                println!("{}", holding.len());
            }
            Some("close") => break,
            _ => return Ok(()),
        }
    }
    close.send_replace(true);
    while let Some(ended) = holding.join_next().await {
        ended??;
    }
    println!("closed");
    Ok(())
}

/// Opens a session and creates `znodes` ephemeral znodes under [`PARENT`].
async fn open_session(server: SocketAddr, timeout_ms: i32, znodes: usize) -> TestResult<AsyncRawSession> {
    let mut session = AsyncRawSession::open(server, timeout_ms).await?;
    for number in 0..znodes {
        let mut request = create_request(&format!("{PARENT}/{:x}-{number}", session.id), "");
        request.flags = CreateMode::Ephemeral.flags();
        session.send(1 + number as i32, OpCode::Create, &request).await?;
    }
    for _ in 0..znodes {
        expect_success(&mut session).await?;
    }
    Ok(session)
}

/// Pings until `close` changes, then closes the session.
async fn keep_alive(mut session: AsyncRawSession, mut close: watch::Receiver<bool>, interval: Duration) -> TestResult {
    while tokio::time::timeout(interval, close.changed()).await.ok().transpose()?.is_none() {
        session.send(xid::PING, OpCode::Ping, &EmptyRequestBody).await?;
        expect_success(&mut session).await?;
    }
    session.send(0, OpCode::CloseSession, &EmptyRequestBody).await?;
    expect_success(&mut session).await
}

async fn expect_success(session: &mut AsyncRawSession) -> TestResult {
    let header = session.receive_header().await?;
    if header.err == 0 { Ok(()) } else { Err(format!("request failed: {header:?}").into()) }
}
