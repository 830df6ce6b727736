//! Runs the contenders of the lock handover benchmark (`just handover`) with the lock of the `zookeeper-client` crate.
//! `harness lock-contenders` does the same with Menagerie's lock.
//!
//! Usage: `menagerie-rival HOSTS CONTENDERS`

use menagerie_integration::TestResult;
use menagerie_integration::bench::handover::contenders::{self, LockBenchClient, SESSION_TIMEOUT};
use zookeeper_client::{Acls, Client, CreateMode, LockOptions, LockPrefix, OwnedLockClient};

/// A client of the lock benchmark that uses the `zookeeper-client` crate.
struct ThirdPartyLockClient(Client);

impl LockBenchClient for ThirdPartyLockClient {
    type Held = OwnedLockClient;

    async fn acquire(&self, path: &str) -> TestResult<OwnedLockClient> {
        let directory = CreateMode::Container.with_acls(Acls::anyone_all());
        let options = LockOptions::new(Acls::anyone_all()).with_ancestor_options(directory)?;
        Ok(self.0.lock(LockPrefix::new_curator(path, "lock-")?, b"", options).await?.into_owned())
    }

    /// Drops the lock. The crate then releases it in the background, so there is nothing to await.
    async fn release(&self, held: OwnedLockClient) -> TestResult {
        drop(held);
        Ok(())
    }

    async fn count(&self, path: &str) -> TestResult<usize> {
        Ok(self.0.list_children(path).await?.len())
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() -> TestResult {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [hosts, contenders] = arguments.as_slice() else {
        return Err("usage: menagerie-rival HOSTS CONTENDERS".into());
    };
    let mut crowd = Vec::new();
    for _ in 0..contenders.parse::<usize>()? {
        crowd.push(ThirdPartyLockClient(
            Client::connector().with_session_timeout(SESSION_TIMEOUT).connect(hosts).await?,
        ));
    }
    contenders::serve(crowd).await
}
