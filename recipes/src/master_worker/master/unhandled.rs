//! Detects tasks that wait because no worker handles their kind. This module does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::cluster::MasterSchedulingState;
use super::ready::TaskKindName;

/// How long a kind may lack a worker before the first warning. Workers often start a little later than the master.
const FIRST_WARNING_DELAY: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_mins(5);

/// The kinds that have ready tasks and no worker, each with the time of its next warning.
#[derive(Debug, Default)]
pub(super) struct TaskKindsWithoutWorker(BTreeMap<TaskKindName, Instant>);

impl TaskKindsWithoutWorker {
    /// Returns the kinds for which a warning is due.
    pub(super) fn due(&mut self, cluster: &MasterSchedulingState, now: Instant) -> Vec<TaskKindName> {
        let (earlier, mut due) = (std::mem::take(&mut self.0), Vec::new());
        for kind in cluster.ready.kinds() {
            let mut registrations = cluster.workers.values().filter_map(|worker| worker.registration.as_ref());
            if registrations.any(|(record, _)| record.supports(kind)) {
                continue;
            }
            let mut next = earlier.get(kind).copied().unwrap_or(now + FIRST_WARNING_DELAY);
            if next <= now {
                due.push(Arc::clone(kind));
                next = now + WARNING_INTERVAL;
            }
            self.0.insert(Arc::clone(kind), next);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use menagerie_core::wire::Stat;

    use super::super::cluster::FetchedTaskZnode;
    use super::*;
    use crate::master_worker::paths::MasterWorkerPaths;
    use crate::master_worker::record::WorkerRegistrationData;

    /// Regression test: a task with a misspelled kind waited forever without a warning.
    #[test]
    fn kind_without_a_worker_is_reported_at_intervals() {
        let (mut cluster, start) =
            (MasterSchedulingState::new(MasterWorkerPaths::new("/"), Duration::ZERO), Instant::now());
        let registration = (WorkerRegistrationData::decode(&"kinds=resize".into()), Stat::default());
        cluster.on_worker_read(&"w1".into(), Some(registration), Some(BTreeMap::new()));
        for kind in ["resize", "rezise"] {
            let read = FetchedTaskZnode { data: kind.into(), stat: Stat::default(), status: None };
            cluster.on_task_read(&kind.into(), Some(read), start, None);
        }
        let mut unhandled = TaskKindsWithoutWorker::default();
        for (seconds, is_due) in [(0, false), (9, false), (10, true), (11, false), (310, true)] {
            let due = unhandled.due(&cluster, start + Duration::from_secs(seconds));
            assert_eq!(due, Vec::from_iter(is_due.then(|| TaskKindName::from("rezise"))), "{seconds}");
        }
    }
}
