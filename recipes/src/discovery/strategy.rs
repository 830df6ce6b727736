//! Load-balancing strategies for picking an instance.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use menagerie_core::nonpoison::Mutex;

use super::ServiceInstance;
use crate::common::random;

/// A policy for choosing one of the available instances.
///
/// Implement this trait to choose by load, by rack, or by a property of the current request.
///
/// ```
/// use std::sync::Arc;
/// use menagerie_recipes::discovery::{ServiceInstance, InstancePicker};
///
/// /// Picks the most recently registered instance.
/// struct Newest;
///
/// impl<T> InstancePicker<T> for Newest {
///     fn pick(&self, candidates: &[Arc<ServiceInstance<T>>]) -> Option<usize> {
///         (0..candidates.len()).max_by_key(|index| candidates[*index].registration_time_utc)
///     }
/// }
///
/// let (mut old, new) = (ServiceInstance::<()>::new("web"), ServiceInstance::new("web"));
/// old.registration_time_utc -= 1000;
/// assert_eq!(Newest.pick(&[new.into(), old.into()]), Some(0));
/// ```
pub trait InstancePicker<T>: Send + Sync {
    /// Returns the index of the chosen instance in `candidates`, or `None` to choose none.
    ///
    /// `candidates` is never empty and is sorted by instance ID.
    ///
    /// This method runs under the resolver's lock, so it must not block or call the same resolver.
    fn pick(&self, candidates: &[Arc<ServiceInstance<T>>]) -> Option<usize>;
}

/// A strategy that picks each instance in turn. This is the default.
///
/// ```
/// use menagerie_recipes::discovery::{RoundRobinPicker, ServiceInstance, InstancePicker};
/// let (first, second) = (ServiceInstance::<()>::new("web"), ServiceInstance::new("web"));
/// let strategy = RoundRobinPicker::default();
/// let picks = [(); 3].map(|()| strategy.pick(&[first.clone().into(), second.clone().into()]));
/// assert_eq!(picks, [Some(0), Some(1), Some(0)]);
/// ```
#[derive(Debug, Default)]
pub struct RoundRobinPicker {
    next: AtomicUsize,
}

/// A strategy that picks an instance uniformly at random.
///
/// ```
/// use menagerie_recipes::discovery::{RandomPicker, ServiceInstance, InstancePicker};
/// let (first, second) = (ServiceInstance::<()>::new("web"), ServiceInstance::new("web"));
/// assert!(RandomPicker.pick(&[first.clone().into(), second.clone().into()]).is_some_and(|index| index < 2));
/// ```
#[derive(Debug, Clone, Copy, Default)]
pub struct RandomPicker;

/// A strategy that picks an instance at random, in proportion to its weight.
///
/// An instance with weight 0 is never picked. Each pick computes the weights of all candidates.
///
/// ```
/// use menagerie_recipes::discovery::{ServiceInstance, InstancePicker, WeightedPicker};
/// let strategy = WeightedPicker::new(|instance: &ServiceInstance<u32>| instance.payload.unwrap_or(0));
/// let (drained, active) = (ServiceInstance::new("web").payload(0), ServiceInstance::new("web").payload(7));
/// assert_eq!(strategy.pick(&[drained.clone().into(), active.into()]), Some(1));
/// assert_eq!(strategy.pick(&[drained.into()]), None);
/// ```
pub struct WeightedPicker<W> {
    weight: W,
}

/// A strategy that keeps picking the same instance while it is available.
///
/// When the instance becomes unavailable, an inner strategy picks its replacement.
///
/// ```
/// use menagerie_recipes::discovery::{RoundRobinPicker, ServiceInstance, StickyPicker, InstancePicker};
/// let (first, second) = (ServiceInstance::<()>::new("web"), ServiceInstance::new("web"));
/// let strategy = StickyPicker::new(RoundRobinPicker::default());
/// let picks = [(); 3].map(|()| strategy.pick(&[first.clone().into(), second.clone().into()]));
/// assert_eq!(picks, [Some(0); 3]);
/// ```
#[derive(Debug, Default)]
pub struct StickyPicker<S> {
    next: S,
    /// The index and ID of the last pick.
    last: Mutex<Option<(usize, String)>>,
}

impl<W> WeightedPicker<W> {
    /// Creates a strategy that calls `weight` to get the weight of each instance.
    ///
    /// `weight` runs under the resolver's lock, so it must not block or call the same resolver.
    pub fn new(weight: W) -> Self {
        WeightedPicker { weight }
    }
}

impl<S> StickyPicker<S> {
    /// Creates a strategy that sticks to the instance picked by `next`.
    pub fn new(next: S) -> Self {
        StickyPicker { next, last: Mutex::default() }
    }
}

impl<T> InstancePicker<T> for RoundRobinPicker {
    fn pick(&self, candidates: &[Arc<ServiceInstance<T>>]) -> Option<usize> {
        self.next.fetch_add(1, Ordering::Relaxed).checked_rem(candidates.len())
    }
}

impl<T> InstancePicker<T> for RandomPicker {
    fn pick(&self, candidates: &[Arc<ServiceInstance<T>>]) -> Option<usize> {
        Some(random::below(candidates.len() as u64) as usize)
    }
}

impl<T, W: Fn(&ServiceInstance<T>) -> u32 + Send + Sync> InstancePicker<T> for WeightedPicker<W> {
    fn pick(&self, candidates: &[Arc<ServiceInstance<T>>]) -> Option<usize> {
        let weights: Vec<u64> = candidates.iter().map(|candidate| (self.weight)(candidate).into()).collect();
        let mut at = random::below(weights.iter().sum());
        weights.iter().position(|weight| {
            let is_chosen = at < *weight;
            at = at.saturating_sub(*weight);
            is_chosen
        })
    }
}

impl<T, S: InstancePicker<T>> InstancePicker<T> for StickyPicker<S> {
    fn pick(&self, candidates: &[Arc<ServiceInstance<T>>]) -> Option<usize> {
        let mut last = self.last.lock();
        let same = last.as_ref().and_then(|(index, id)| {
            let has_id = |candidate: &Arc<ServiceInstance<T>>| candidate.id == *id;
            if candidates.get(*index).is_some_and(has_id) { Some(*index) } else { candidates.iter().position(has_id) }
        });
        let picked = same.or_else(|| self.next.pick(candidates))?;
        *last = candidates.get(picked).map(|candidate| (picked, candidate.id.clone()));
        Some(picked)
    }
}

impl<W> fmt::Debug for WeightedPicker<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WeightedPicker").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instances(weights: &[u32]) -> Vec<ServiceInstance<u32>> {
        let instance = |(id, weight): (usize, &u32)| ServiceInstance::new("s").id(id.to_string()).payload(*weight);
        weights.iter().enumerate().map(instance).collect()
    }

    fn picks(
        strategy: &impl InstancePicker<u32>,
        candidates: &[ServiceInstance<u32>],
        times: usize,
    ) -> Vec<Option<usize>> {
        let candidates: Vec<_> = candidates.iter().cloned().map(Arc::new).collect();
        (0..times).map(|_| strategy.pick(&candidates)).collect()
    }

    #[test]
    fn round_robin_cycles_and_random_reaches_every_instance() {
        let three = instances(&[1, 1, 1]);
        assert_eq!(picks(&RoundRobinPicker::default(), &three, 4), [Some(0), Some(1), Some(2), Some(0)]);
        let drawn = picks(&RandomPicker, &three, 300);
        assert!((0..3).all(|number| drawn.contains(&Some(number))) && drawn.iter().all(Option::is_some));
    }

    #[test]
    fn weighted_picks_in_proportion_to_weight() {
        let strategy = WeightedPicker::new(|instance: &ServiceInstance<u32>| instance.payload.unwrap_or(0));
        let drawn = picks(&strategy, &instances(&[0, 1, 9]), 2000);
        let count = |number| drawn.iter().filter(|pick| **pick == Some(number)).count();
        // The bounds are ten standard deviations from the expected count.
        assert!(count(0) == 0 && (65..335).contains(&count(1)) && count(1) + count(2) == 2000, "{}", count(1));
        assert_eq!(picks(&strategy, &instances(&[0]), 1), [None]);
    }

    #[test]
    fn sticky_keeps_its_instance_until_it_is_removed() {
        let sticky = StickyPicker::new(RoundRobinPicker::default());
        let mut three = instances(&[1, 1, 1]);
        assert_eq!(picks(&sticky, &three, 3), [Some(0); 3]);
        three.remove(0);
        let next = picks(&sticky, &three, 3);
        assert!(next[0].is_some() && next.iter().all(|pick| *pick == next[0]), "{next:?}");
    }
}
