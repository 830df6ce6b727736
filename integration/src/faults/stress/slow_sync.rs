//! Stress scenario: all disks hang for seven seconds while 300 clients have writes in flight and keep pinging. No
//! session may expire.

use std::time::Duration;

use menagerie_core::wire::OpCode;
use menagerie_core::wire::proto::{SetDataRequest, xid};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::disk::FreezableFilesystem;
use super::{StressReport, StressedServerSoftware};
use crate::TestResult;
use crate::harness::raw::{AsyncRawSession, EmptyRequestBody};

const SESSIONS: usize = 300;
/// The session timeout that the clients request. It is shorter than the disk hang.
const SESSION_TIMEOUT_MS: i32 = 6_000;
const PING_INTERVAL: Duration = Duration::from_secs(1);
const HANG_DURATION: Duration = Duration::from_secs(7);
/// Number of writes that each session sends when the disks hang. The total exceeds `globalOutstandingLimit`.
const WRITES_PER_SESSION: i32 = 5;
/// Time to wait after the hang, so that any session expiry takes effect.
const SETTLE_TIME: Duration = Duration::from_secs(12);

/// Freezes the disk that holds all members' transaction logs. Reports how many clients lost their session or
/// connection, and the longest gap between replies.
pub async fn run(target: &StressedServerSoftware) -> TestResult<StressReport> {
    let disk = FreezableFilesystem::new()?;
    let mut builder = target.builder()?;
    for id in 1..=3 {
        let log_dir = disk.mount_point().join(id.to_string());
        std::fs::create_dir(&log_dir)?;
        builder = builder.set_for(id, "dataLogDir", &log_dir.display().to_string());
    }
    let ensemble = tokio::task::block_in_place(|| builder.start())?;
    let servers = ensemble.members().iter().map(|member| member.spec().client_address());
    let (hang_sender, hang) = watch::channel(false);
    let (end_sender, end) = watch::channel(false);
    let mut sessions = JoinSet::new();
    for server in servers.cycle().take(SESSIONS) {
        let session = AsyncRawSession::open(server, SESSION_TIMEOUT_MS).await?;
        sessions.spawn(run_session(session, hang.clone(), end.clone()));
    }
    let began = Instant::now();
    let frozen = disk.freeze(2 * HANG_DURATION)?;
    hang_sender.send_replace(true);
    sleep(HANG_DURATION).await;
    drop(frozen);
    let hung = began.elapsed();
    sleep(SETTLE_TIME).await;
    end_sender.send_replace(true);
    let (mut lost, mut slowest) = (0, Duration::ZERO);
    while let Some(ended) = sessions.join_next().await {
        match ended? {
            Ok(longest) => slowest = slowest.max(longest),
            Err(_) => lost += 1,
        }
    }
    let mut report =
        StressReport::new(format!("{SESSIONS} clients ping while all disks hang for {:.1} s", hung.as_secs_f64()));
    report.check("sessions or connections lost", lost, 0, lost == 0);
    report.record("longest gap between replies", format_args!("{:.2} s", slowest.as_secs_f64()));
    Ok(report)
}

/// Pings regularly and sends writes when the disks hang. Returns the longest gap between replies, or an error if the
/// connection closes before `end` changes.
async fn run_session(
    mut session: AsyncRawSession,
    mut hang: watch::Receiver<bool>,
    mut end: watch::Receiver<bool>,
) -> TestResult<Duration> {
    let (mut last_reply, mut longest, mut ping_at) = (Instant::now(), Duration::ZERO, Instant::now());
    loop {
        tokio::select! {
            reply = session.receive_header() => {
                reply?;
                longest = longest.max(last_reply.elapsed());
                last_reply = Instant::now();
            }
            changed = hang.changed() => {
                changed?;
                for number in 0..WRITES_PER_SESSION {
                    let write = SetDataRequest { path: "/zookeeper".into(), data: None, version: -1 };
                    session.send(number, OpCode::SetData, &write).await?;
                }
            }
            () = tokio::time::sleep_until(ping_at) => {
                session.send(xid::PING, OpCode::Ping, &EmptyRequestBody).await?;
                ping_at += PING_INTERVAL;
            }
            changed = end.changed() => {
                changed?;
                // The server may have stopped replying without closing the connection.
                return Ok(longest.max(last_reply.elapsed()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use menagerie_core::wire::frame;
    use menagerie_core::wire::proto::ConnectResponse;
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn silence_until_the_end_counts_as_a_gap_between_replies() -> TestResult {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let open = AsyncRawSession::open(listener.local_addr()?, SESSION_TIMEOUT_MS);
        let accept = async {
            let (mut stream, _) = listener.accept().await?;
            let response = ConnectResponse { timeout_ms: SESSION_TIMEOUT_MS, session_id: 1, ..Default::default() };
            stream.write_all(&frame::encode(&response)).await?;
            std::io::Result::Ok(stream)
        };
        let (session, _silent_server) = tokio::try_join!(open, accept)?;
        let (_hang_sender, hang) = watch::channel(false);
        let (end_sender, end) = watch::channel(false);
        let end_later = async {
            sleep(Duration::from_millis(10)).await;
            end_sender.send_replace(true);
        };
        let (longest, ()) = tokio::join!(run_session(session, hang, end), end_later);
        assert!(!longest?.is_zero());
        Ok(())
    }
}
