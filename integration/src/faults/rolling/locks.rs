//! Lock clients for the rolling migration test. Several contend for one lock and check mutual exclusion; one more holds
//! a second lock for the whole test.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::nonpoison::Mutex;
use menagerie_recipes::{GuardLossPolicy, Lock};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::TestResult;
use crate::harness::ensemble::ProcessEnsemble;

const CONTENDERS: usize = 3;

/// State shared by the lock clients.
#[derive(Debug, Default)]
struct RollingMigrationLockClientState {
    stop: AtomicBool,
    holders: AtomicUsize,
    acquisitions: AtomicUsize,
    violations: Mutex<Vec<String>>,
}

/// The running lock clients.
#[derive(Debug)]
pub struct RollingMigrationLockClients {
    state: Arc<RollingMigrationLockClientState>,
    tasks: JoinSet<()>,
}

impl RollingMigrationLockClients {
    /// Connects the clients and starts their tasks.
    pub async fn start(ensemble: &ProcessEnsemble) -> TestResult<Self> {
        let state = Arc::new(RollingMigrationLockClientState::default());
        let mut tasks = JoinSet::new();
        for number in 0..CONTENDERS {
            let client = ensemble.connect().await?;
            let state = Arc::clone(&state);
            tasks.spawn(async move {
                if let Err(error) = contend(&client, &state).await {
                    state.report_violation(format!("contender {number}: {error}"));
                }
            });
        }
        let long_holder = ensemble.connect().await?;
        let guard = Lock::acquire("/kept").on(&long_holder).loss_policy(GuardLossPolicy::Expired).await?;
        let session = long_holder.session_id();
        let shared = Arc::clone(&state);
        tasks.spawn(async move {
            while !shared.stop.load(Ordering::Relaxed) {
                tokio::select! {
                    loss = guard.lost() => {
                        return shared.report_violation(format!("the long-term holder lost its lock: {loss}"));
                    }
                    () = sleep(Duration::from_millis(20)) => {}
                }
            }
            if long_holder.session_id() != session {
                shared.report_violation("the long-term holder's session id changed".to_owned());
            }
            if let Err(error) = guard.release().await {
                shared.report_violation(format!("the long-term holder failed to release its lock: {error}"));
            }
        });
        Ok(RollingMigrationLockClients { state, tasks })
    }

    /// Returns how often the contended lock has been acquired.
    pub fn acquisitions(&self) -> usize {
        self.state.acquisitions.load(Ordering::Relaxed)
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<String> {
        self.state.violations.lock().clone()
    }

    /// Stops the clients and waits for their tasks.
    pub async fn stop(&mut self) -> TestResult {
        self.state.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        Ok(())
    }
}

impl RollingMigrationLockClientState {
    fn report_violation(&self, message: String) {
        self.violations.lock().push(message);
    }
}

async fn contend(client: &Client, state: &RollingMigrationLockClientState) -> TestResult {
    let session = client.session_id();
    while !state.stop.load(Ordering::Relaxed) {
        let guard = Lock::acquire("/lock").on(client).loss_policy(GuardLossPolicy::Expired).await?;
        if state.holders.fetch_add(1, Ordering::SeqCst) > 0 {
            state.report_violation("the lock was held twice".to_owned());
        }
        // Stay in the critical section briefly, so that a second holder would be detected.
        sleep(Duration::from_millis(2)).await;
        state.acquisitions.fetch_add(1, Ordering::Relaxed);
        state.holders.fetch_sub(1, Ordering::SeqCst);
        guard.release().await?;
    }
    if client.session_id() != session {
        return Err("the session id changed".into());
    }
    client.clone().close().await?;
    Ok(())
}
