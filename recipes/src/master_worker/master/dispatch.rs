//! Chooses a worker for each ready task. This module does no I/O.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::cluster::{MasterSchedulingState, PerWorkerSchedulingState};
use super::ready::{PoisonTaskSuspicion, TaskName, WorkerName};
use crate::master_worker::record::WorkerRegistrationData;

/// At most one in this many workers (rounded up) is reserved for isolated tasks.
///
/// An isolated task is suspected of crashing workers and should run alone. A reserved worker gets no other new tasks,
/// so that it becomes idle. It does not count towards this limit if it has no free slot after `RESERVATION_TIMEOUT`.
const WORKERS_PER_RESERVATION: usize = 3;

/// How long an isolated task (one that should run alone) waits for its reserved worker to become idle.
///
/// The worker's other tasks may never finish, so after this time the task starts as soon as the worker has a free slot.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The assignments for the master's next multi.
pub(super) struct TaskAssignmentBatch<'a> {
    cluster: &'a mut MasterSchedulingState,
    /// The master's assignment counter, which is used to rotate among equally loaded workers.
    turn: &'a mut u64,
    now: Instant,
    limit: usize,
    /// The planned `(worker, task)` pairs. They are already recorded in `cluster`, but not yet written to the server.
    planned: Vec<(WorkerName, TaskName)>,
}

impl<'a> TaskAssignmentBatch<'a> {
    /// Makes at most `limit` assignments in `cluster`, and returns them as `(worker, task)` pairs.
    pub(super) fn plan(
        cluster: &'a mut MasterSchedulingState,
        turn: &'a mut u64,
        now: Instant,
        limit: usize,
    ) -> Vec<(WorkerName, TaskName)> {
        if cluster.ready.is_idle() {
            return Vec::new();
        }
        let mut dispatch = TaskAssignmentBatch { cluster, turn, now, limit, planned: Vec::new() };
        let unreserved = dispatch.reserve_workers();
        dispatch.fill_workers(unreserved);
        dispatch.planned
    }

    /// Reserves workers for the isolated tasks and assigns the ones that can start. Returns the other available
    /// workers, which may be full.
    fn reserve_workers(&mut self) -> Vec<WorkerName> {
        let cluster = &*self.cluster;
        let available = cluster.workers.iter().filter(|(name, worker)| self.available(name, worker).is_some());
        let (busy, mut workers): (Vec<_>, Vec<_>) =
            available.partition(|(_, worker)| self.count(worker, PoisonTaskSuspicion::Isolated) > 0);
        let max_reserved = (busy.len() + workers.len()).div_ceil(WORKERS_PER_RESERVATION);
        let mut wanted =
            max_reserved.saturating_sub(busy.len()).min(cluster.ready.count(PoisonTaskSuspicion::Isolated));
        let is_reserving = wanted > 0;
        if is_reserving {
            workers.sort_by_key(|(_, worker)| {
                let (since, load) = (worker.reserved_since, worker.assigned.len());
                (load > 0, is_stuck(worker, self.now), since.is_none(), since, load)
            });
        }
        let workers: Vec<_> = workers.into_iter().map(|(name, _)| Arc::clone(name)).collect();
        let mut unreserved = Vec::new();
        for name in workers {
            let task = if is_reserving { self.first_task(&name, &[PoisonTaskSuspicion::Isolated]) } else { None };
            let Some(worker) = self.cluster.workers.get_mut(&name) else { continue };
            // This worker has no free slot although its reservation has timed out. It may be hung, so leave `wanted`
            // unchanged, which lets another worker be reserved. It may also just be slow, so keep it reserved: if it
            // received more tasks to prefetch, it would never have a free slot.
            if task.is_some() && is_stuck(worker, self.now) {
                continue;
            }
            let Some(task) = task.filter(|_| wanted > 0) else {
                worker.reserved_since = None;
                unreserved.push(name);
                continue;
            };
            wanted -= 1;
            worker.reserved_since.get_or_insert(self.now);
            // Even after the timeout, require a free slot. A task that is assigned to a full worker would keep waiting
            // there when another worker becomes idle.
            let can_start =
                worker.assigned.is_empty() || (has_reservation_timed_out(worker, self.now) && has_free_slot(worker));
            if can_start && self.planned.len() < self.limit {
                self.assign(&name, task);
            }
        }
        unreserved
    }

    /// Repeatedly gives the worker with the lowest relative load the first task that it can take.
    fn fill_workers(&mut self, workers: Vec<WorkerName>) {
        let mut heap: BinaryHeap<_> = workers.into_iter().filter_map(|name| self.order(name)).collect();
        while self.planned.len() < self.limit
            && let Some(Reverse((_, _, name))) = heap.pop()
        {
            let risks: &[PoisonTaskSuspicion] = if self.takes_suspects(&name) {
                &[PoisonTaskSuspicion::Normal, PoisonTaskSuspicion::Suspect]
            } else {
                &[PoisonTaskSuspicion::Normal]
            };
            if let Some(task) = self.first_task(&name, risks) {
                self.assign(&name, task);
                heap.extend(self.order(name));
            }
        }
    }

    /// Returns the heap key that orders a worker by its share of occupied slots, and then by the time of its last
    /// assignment. Returns `None` if the worker is full or unavailable.
    fn order(&self, name: WorkerName) -> Option<Reverse<(u64, u64, WorkerName)>> {
        let worker = self.cluster.workers.get(&name)?;
        let (load, slots) = (worker.assigned.len() as u64, self.available(&name, worker)?.slots as u64);
        (load < slots).then(|| Reverse(((load << 20) / slots, worker.last_turn, name)))
    }

    /// Returns `true` if a suspect (a task whose earlier worker died) is ready and this worker has room for it.
    /// Suspects fill at most half of the slots, rounded up, so that a second death leaves fewer tasks to isolate.
    fn takes_suspects(&self, name: &WorkerName) -> bool {
        let has_room = |worker: &PerWorkerSchedulingState| {
            self.available(name, worker)
                .is_some_and(|record| self.count(worker, PoisonTaskSuspicion::Suspect) < record.slots.div_ceil(2))
        };
        self.cluster.ready.count(PoisonTaskSuspicion::Suspect) > 0
            && self.cluster.workers.get(name).is_some_and(has_room)
    }

    fn first_task(&self, name: &WorkerName, risks: &[PoisonTaskSuspicion]) -> Option<TaskName> {
        let (record, _) = self.cluster.workers.get(name)?.registration.as_ref()?;
        self.cluster.ready.first(record, risks)
    }

    /// Returns the worker's record if it can be given tasks.
    fn available<'w>(
        &self,
        name: &WorkerName,
        worker: &'w PerWorkerSchedulingState,
    ) -> Option<&'w WorkerRegistrationData> {
        let (record, _) = worker.registration.as_ref()?;
        let is_writable = worker.has_inbox && worker.backoff_until.is_none_or(|until| until <= self.now);
        (is_writable && record.slots > 0 && !self.cluster.stale_workers.contains(name)).then_some(record)
    }

    fn count(&self, worker: &PerWorkerSchedulingState, risk: PoisonTaskSuspicion) -> usize {
        if self.cluster.risks.is_empty() {
            return 0;
        }
        worker.assigned.keys().filter(|task| self.cluster.risks.get(*task) == Some(&risk)).count()
    }

    fn assign(&mut self, name: &WorkerName, task: TaskName) {
        self.cluster.add_assignment(name, &task);
        *self.turn += 1;
        if let Some(worker) = self.cluster.workers.get_mut(name) {
            worker.last_turn = *self.turn;
        }
        self.planned.push((Arc::clone(name), task));
    }
}

/// Returns `true` if a reserved worker still has no free slot after `RESERVATION_TIMEOUT`.
fn is_stuck(worker: &PerWorkerSchedulingState, now: Instant) -> bool {
    has_reservation_timed_out(worker, now) && !has_free_slot(worker)
}

fn has_reservation_timed_out(worker: &PerWorkerSchedulingState, now: Instant) -> bool {
    worker.reserved_since.is_some_and(|since| now.duration_since(since) >= RESERVATION_TIMEOUT)
}

/// Returns `true` if the worker would start another task at once. Room for a prefetched task does not count.
fn has_free_slot(worker: &PerWorkerSchedulingState) -> bool {
    let concurrency =
        worker.registration.as_ref().map_or(0, |(record, _)| record.slots.saturating_sub(record.prefetch));
    worker.assigned.len() < concurrency
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use menagerie_core::wire::{Stat, Zxid};

    use super::super::cluster::FetchedTaskZnode;
    use super::*;
    use crate::master_worker::paths::MasterWorkerPaths;

    struct TaskDispatchFixture {
        cluster: MasterSchedulingState,
        turn: u64,
        now: Instant,
    }

    impl TaskDispatchFixture {
        /// Creates the workers `a`, `b` and so on with the given records.
        fn new(workers: &[&'static str]) -> Self {
            let mut cluster = MasterSchedulingState::new(MasterWorkerPaths::new("/"), Duration::ZERO);
            for (name, record) in ('a'..).zip(workers) {
                let registration = (WorkerRegistrationData::decode(&(*record).into()), Stat::default());
                cluster.on_worker_read(&name.to_string().into(), Some(registration), Some(BTreeMap::new()));
            }
            TaskDispatchFixture { cluster, turn: 0, now: Instant::now() }
        }

        /// Adds tasks that are numbered from 0, and returns the assignments in the form `a0 b1`.
        fn submit(&mut self, tasks: &[&'static str]) -> String {
            for data in tasks {
                let number = self.cluster.tasks.len();
                let stat = Stat { czxid: Zxid(number as i64), ..Stat::default() };
                let read = FetchedTaskZnode { data: (*data).into(), stat, status: None };
                self.cluster.on_task_read(&number.to_string().into(), Some(read), self.now, None);
            }
            let planned = TaskAssignmentBatch::plan(&mut self.cluster, &mut self.turn, self.now, usize::MAX);
            planned.iter().map(|(worker, task)| [&**worker, &**task].concat()).collect::<Vec<_>>().join(" ")
        }

        fn finish(&mut self, worker: &str, task: &str) -> String {
            self.cluster.remove_assignment(&worker.into(), &task.into());
            self.submit(&[])
        }
    }

    #[test]
    fn tasks_go_by_priority_to_the_least_loaded_worker_of_their_kind() {
        let mut fixture = TaskDispatchFixture::new(&["slots=1 kinds=k", "slots=3 kinds=k"]);
        assert_eq!(fixture.submit(&["other", "k", "priority=-1 k", "priority=5 k", "k", "k"]), "a3 b1 b4 b5");
        assert_eq!(fixture.finish("a", "3"), "a2");
    }

    #[test]
    fn suspects_fill_only_half_of_a_worker() {
        let mut fixture = TaskDispatchFixture::new(&["slots=4"]);
        assert_eq!(fixture.submit(&["deaths=1 k", "deaths=1 k", "deaths=1 k", "k"]), "a0 a1 a3");
    }

    #[test]
    fn isolated_tasks_drain_one_worker_while_the_others_continue() {
        let mut fixture = TaskDispatchFixture::new(&["slots=2", "slots=2"]);
        assert_eq!(fixture.submit(&["k", "k"]), "a0 b1");
        assert_eq!(fixture.submit(&["isolate=true k", "isolate=true k", "k", "k"]), "b4");
        assert_eq!(fixture.finish("a", "0"), "a2");
        assert_eq!(fixture.finish("b", "1"), "b5");
        assert_eq!(fixture.finish("a", "2"), "a3");
    }

    #[test]
    fn hung_task_does_not_block_an_isolated_one_forever() {
        let mut fixture = TaskDispatchFixture::new(&["slots=2"]);
        assert_eq!(fixture.submit(&["k"]), "a0");
        assert_eq!(fixture.submit(&["isolate=true k", "k"]), "");
        fixture.now += RESERVATION_TIMEOUT;
        assert_eq!(fixture.submit(&[]), "a1");
        assert_eq!(fixture.finish("a", "1"), "a2");
    }

    /// Regression test: after the reservation timeout, an isolated task was assigned to a worker without a free slot.
    /// It waited there behind a hung task, even when another worker became idle.
    #[test]
    fn isolated_task_is_not_assigned_to_a_full_worker() {
        assert_isolated_task_waits_for_an_idle_worker("slots=1");
    }

    /// Regression test: room for a prefetched task counted as a free slot. After the reservation timeout, an isolated
    /// task was prefetched behind a hung handler, and waited there even when another worker became idle.
    #[test]
    fn isolated_task_is_not_prefetched_behind_a_hung_handler() {
        assert_isolated_task_waits_for_an_idle_worker("slots=2 prefetch=1");
    }

    /// Checks that an isolated task waits, even after the reservation timeout, while two workers run one task each.
    fn assert_isolated_task_waits_for_an_idle_worker(registration: &'static str) {
        let mut fixture = TaskDispatchFixture::new(&[registration, registration]);
        assert_eq!(fixture.submit(&["k", "k"]), "a0 b1");
        assert_eq!(fixture.submit(&["isolate=true k"]), "");
        fixture.now += RESERVATION_TIMEOUT;
        assert_eq!(fixture.submit(&[]), "");
        assert_eq!(fixture.finish("b", "1"), "b2");
    }

    #[test]
    fn another_worker_is_reserved_if_the_first_stays_full() {
        let mut fixture = TaskDispatchFixture::new(&["slots=1", "slots=2"]);
        assert_eq!(fixture.submit(&["k", "k", "k"]), "a0 b1 b2");
        assert_eq!(fixture.submit(&["isolate=true k"]), "");
        fixture.now += RESERVATION_TIMEOUT;
        assert_eq!(fixture.submit(&["k"]), "");
        assert_eq!(fixture.finish("b", "1"), "", "a reserved worker must not be refilled");
        assert_eq!(fixture.finish("b", "2"), "b3");
    }

    /// Regression test: a worker was refilled when its reservation timed out. If every worker needed longer than that
    /// to finish its prefetched tasks, an isolated task did not run until the backlog was empty.
    #[test]
    fn slow_reserved_worker_is_not_refilled_with_prefetched_tasks() {
        let mut fixture = TaskDispatchFixture::new(&["slots=2 prefetch=1", "slots=2 prefetch=1"]);
        assert_eq!(fixture.submit(&["k", "k", "k", "k"]), "a0 b1 a2 b3");
        assert_eq!(fixture.submit(&["isolate=true k", "k", "k"]), "");
        fixture.now += RESERVATION_TIMEOUT;
        assert_eq!(fixture.submit(&[]), "");
        assert_eq!(fixture.finish("a", "0"), "");
        assert_eq!(fixture.finish("a", "2"), "a4");
        assert_eq!(fixture.finish("b", "1"), "b5");
    }
}
