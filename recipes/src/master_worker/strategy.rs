//! Strategies for choosing the worker that gets a task.

use std::fmt;

/// A worker that can take a task: it is registered, handles the task's kind and has a free slot.
///
/// ```
/// # use bytes::Bytes;
/// # use menagerie_recipes::master_worker::{Handler, Master, AssignedTask, TaskClient, TaskFailure, Worker};
/// # struct ImportJob;
/// # #[async_trait::async_trait]
/// # impl Handler for ImportJob {
/// #     async fn handle(&self, _task: &AssignedTask) -> Result<Bytes, TaskFailure> { Ok(Bytes::new()) }
/// # }
/// use menagerie_recipes::master_worker::{CandidateWorker, AssignmentStrategy};
/// struct DiskWorkerOnly;
/// impl AssignmentStrategy for DiskWorkerOnly {
///     fn choose(&mut self, _task: &str, candidates: &[CandidateWorker<'_>]) -> usize {
///         // An out-of-bounds index leaves the task waiting.
///         candidates.iter().position(|worker| worker.name == "disk" && worker.load < 2).unwrap_or(usize::MAX)
///     }
/// }
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let master = tokio::spawn(Master::new().on(&client).strategy(DiskWorkerOnly).run());
/// # let workers = ["cpu", "disk"]
/// #     .map(|name| tokio::spawn(Worker::new().on(&client).name(name).slots(4).handler("job", ImportJob).run()));
/// # let tasks = TaskClient::new().on(&client);
/// assert_eq!(tasks.submit("job", "").await?.await?.worker, "disk");
/// # master.abort();
/// # workers.iter().for_each(|worker| worker.abort());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CandidateWorker<'a> {
    /// The worker's name.
    pub name: &'a str,
    /// The number of tasks currently assigned to the worker.
    pub load: usize,
    /// The maximum number of tasks that the worker runs concurrently.
    pub slots: usize,
}

/// A policy that a [`Master`](super::Master) uses to choose a worker for each task.
///
/// A strategy's state is local to its process and is not passed on when another master takes over.
///
/// ```
/// use menagerie_recipes::master_worker::{CandidateWorker, Master, AssignmentStrategy};
///
/// /// Chooses the worker with the most free slots.
/// struct MostFreeSlots;
///
/// impl AssignmentStrategy for MostFreeSlots {
///     fn choose(&mut self, _task: &str, candidates: &[CandidateWorker<'_>]) -> usize {
///         (0..candidates.len()).max_by_key(|index| candidates[*index].slots - candidates[*index].load).unwrap_or(0)
///     }
/// }
///
/// let master = Master::new().strategy(MostFreeSlots);
/// # drop(master);
/// ```
pub trait AssignmentStrategy: Send + 'static {
    /// Returns the index in `candidates` of the worker that gets `task`.
    ///
    /// `candidates` is never empty and is sorted by name. An out-of-bounds index leaves the task waiting until the
    /// cluster's state changes.
    fn choose(&mut self, task: &str, candidates: &[CandidateWorker<'_>]) -> usize;
}

/// A strategy that cycles through the workers in name order.
///
/// It keeps its position when workers join or leave. Pass it to [`Master::strategy`](super::Master::strategy).
///
/// ```
/// # use bytes::Bytes;
/// # use menagerie_recipes::master_worker::{Handler, AssignedTask, TaskFailure, Worker};
/// # struct ImportJob;
/// # #[async_trait::async_trait]
/// # impl Handler for ImportJob {
/// #     async fn handle(&self, _task: &AssignedTask) -> Result<Bytes, TaskFailure> { Ok(Bytes::new()) }
/// # }
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// # for name in ["a", "b"] {
/// #     let sender = sender.clone();
/// #     let worker =
/// #         Worker::new().on(&client).name(name).slots(4).handler("job", ImportJob);
/// #     tokio::spawn(worker.on_event(move |event| drop(sender.send(event))).run());
/// #     events.recv().await; // wait until the worker is registered
/// # }
/// use menagerie_recipes::master_worker::{Master, RoundRobinStrategy, TaskClient};
/// let master = tokio::spawn(Master::new().on(&client).strategy(RoundRobinStrategy::default()).run());
/// let tasks = TaskClient::new().on(&client);
/// for worker in ["a", "b", "a"] {
///     assert_eq!(tasks.submit("job", "").await?.await?.worker, worker);
/// }
/// # master.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Default)]
pub struct RoundRobinStrategy {
    last: String,
}

impl AssignmentStrategy for RoundRobinStrategy {
    fn choose(&mut self, _task: &str, candidates: &[CandidateWorker<'_>]) -> usize {
        let next = candidates.iter().position(|candidate| candidate.name > self.last.as_str()).unwrap_or(0);
        if let Some(chosen) = candidates.get(next) {
            chosen.name.clone_into(&mut self.last);
        }
        next
    }
}

/// A strategy that chooses the worker with the lowest ratio of assigned tasks to slots.
///
/// Ties go to the first worker in name order. Pass it to [`Master::strategy`](super::Master::strategy).
///
/// ```
/// # use bytes::Bytes;
/// # use menagerie_recipes::master_worker::{Handler, AssignedTask, TaskFailure, Worker};
/// # struct ImportJob;
/// # #[async_trait::async_trait]
/// # impl Handler for ImportJob {
/// #     async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
/// #         if task.kind() == "endless" { std::future::pending().await } else { Ok(Bytes::new()) }
/// #     }
/// # }
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// # for name in ["a", "b"] {
/// #     let sender = sender.clone();
/// #     let worker =
/// #         Worker::new().on(&client).name(name).slots(4).handler("endless", ImportJob).handler("quick", ImportJob);
/// #     tokio::spawn(worker.on_event(move |event| drop(sender.send(event))).run());
/// #     events.recv().await; // wait until the worker is registered
/// # }
/// use menagerie_recipes::master_worker::{LeastLoadedStrategy, Master, TaskClient};
/// let master = tokio::spawn(Master::new().on(&client).strategy(LeastLoadedStrategy).run());
/// let tasks = TaskClient::new().on(&client);
/// let endless = tasks.submit("endless", "").await?; // keeps worker "a" busy
/// assert_eq!(tasks.submit("quick", "").await?.await?.worker, "b");
/// # master.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct LeastLoadedStrategy;

impl AssignmentStrategy for LeastLoadedStrategy {
    fn choose(&mut self, _task: &str, candidates: &[CandidateWorker<'_>]) -> usize {
        // Compare `load / slots` by cross-multiplying, to avoid integer division.
        let least = candidates.iter().enumerate().min_by(|(_, a), (_, b)| (a.load * b.slots).cmp(&(b.load * a.slots)));
        least.map_or(0, |(index, _)| index)
    }
}

impl fmt::Debug for dyn AssignmentStrategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AssignmentStrategy")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates<'a>(of: &[(&'a str, usize, usize)]) -> Vec<CandidateWorker<'a>> {
        of.iter().map(|&(name, load, slots)| CandidateWorker { name, load, slots }).collect()
    }

    #[test]
    fn round_robin_keeps_its_position_when_workers_change() {
        let mut strategy = RoundRobinStrategy::default();
        let all = candidates(&[("a", 0, 1), ("b", 0, 1), ("c", 0, 1)]);
        let chosen: Vec<_> = (0..4).map(|_| strategy.choose("t", &all)).collect();
        assert_eq!(chosen, [0, 1, 2, 0]);
        assert_eq!(strategy.choose("t", &candidates(&[("a", 0, 1), ("c", 0, 1)])), 1);
    }

    #[test]
    fn least_loaded_compares_load_relative_to_slots() {
        assert_eq!(LeastLoadedStrategy.choose("t", &candidates(&[("a", 1, 2), ("b", 1, 4), ("c", 2, 8)])), 1);
    }
}
