//! Places for handshakes: each costs more than anything else that a stranger can ask for, so that few are done at once, and of one address
//! only some of them. Who finds no place waits for one, and who is slow while others wait loses his.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Of one address, as a share of all.
const SHARE_OF_ONE: usize = 4;
/// So long a place is kept whoever waits: a client that has just started, on the other side of the world, needs less.
const KEPT: Duration = Duration::from_secs(2);
/// Between two looks whether somebody waits, after that.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Handshakes {
    most: usize,
    all: Arc<Semaphore>,
    most_of_one: usize,
    by_address: Mutex<BTreeMap<IpAddr, Arc<Semaphore>>>,
}

/// A place, given back when it is dropped.
pub(super) struct Place<'a> {
    handshakes: &'a Handshakes,
    address: IpAddr,
    permits: Option<(OwnedSemaphorePermit, OwnedSemaphorePermit)>,
}

impl Handshakes {
    pub(super) fn new(most: usize) -> Self {
        let most_of_one = (most / SHARE_OF_ONE).max(1);
        Handshakes { most, all: Arc::new(Semaphore::new(most)), most_of_one, by_address: Mutex::default() }
    }

    /// How many are under way.
    pub(super) fn in_progress(&self) -> usize {
        self.most - self.all.available_permits()
    }

    /// Waits for a place. Cancel safe.
    pub(super) async fn enter(&self, address: IpAddr) -> Place<'_> {
        let of_one =
            Arc::clone(self.lock().entry(address).or_insert_with(|| Arc::new(Semaphore::new(self.most_of_one))));
        // From here on, whoever leaves forgets the address when nobody of it is left.
        let mut place = Place { handshakes: self, address, permits: None };
        // Those of one address wait for each other before they wait for all.
        let own = of_one.acquire_owned().await;
        let all = Arc::clone(&self.all).acquire_owned().await;
        // They are never closed.
        place.permits = own.ok().zip(all.ok());
        place
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<IpAddr, Arc<Semaphore>>> {
        self.by_address.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Place<'_> {
    /// Completes when the place has been had for long, and another waits for it.
    pub(super) async fn is_wanted_back(&self) {
        tokio::time::sleep(KEPT).await;
        // A semaphore is held by its owner, by each permit, and by each who waits.
        let has_queue =
            |permit: &OwnedSemaphorePermit, places: usize| Arc::strong_count(permit.semaphore()) > 1 + places;
        let Handshakes { most, most_of_one, .. } = *self.handshakes;
        while !self.permits.as_ref().is_some_and(|(own, all)| has_queue(own, most_of_one) || has_queue(all, most)) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.permits = None;
        let mut by_address = self.handshakes.lock();
        // Who waits holds the semaphore, too.
        if by_address.get(&self.address).is_some_and(|of_one| Arc::strong_count(of_one) == 1) {
            by_address.remove(&self.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_millis(20);

    async fn may_enter(handshakes: &Handshakes, last: u8) -> bool {
        tokio::time::timeout(SOON, handshakes.enter(IpAddr::from([10, 0, 0, last]))).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn one_address_has_a_share_and_nobody_is_remembered() {
        let handshakes = Handshakes::new(8);
        let (one, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let held = [handshakes.enter(one).await, handshakes.enter(one).await];
        assert!(!may_enter(&handshakes, 1).await && may_enter(&handshakes, 2).await);
        let others = [handshakes.enter(other).await, handshakes.enter(other).await];
        drop(held);
        assert!(may_enter(&handshakes, 1).await);
        drop(others);
        assert!(handshakes.lock().is_empty());
    }

    /// Handshakes that never ended, from four addresses, kept all others out until their own time was over too.
    #[tokio::test(start_paused = true)]
    async fn who_is_slow_loses_his_place_only_to_one_who_waits() {
        for (places, other) in [(1, [10, 0, 0, 2]), (4, [10, 0, 0, 1])] {
            let handshakes = Handshakes::new(places);
            let held = handshakes.enter(IpAddr::from([10, 0, 0, 1])).await;
            assert!(tokio::time::timeout(10 * KEPT, held.is_wanted_back()).await.is_err());
            let began = tokio::time::Instant::now();
            let slow = tokio::time::timeout(10 * KEPT, async move { held.is_wanted_back().await });
            let _entered = tokio::join!(slow, handshakes.enter(IpAddr::from(other)));
            assert_eq!(began.elapsed(), KEPT);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn all_together_have_so_many() {
        let handshakes = Handshakes::new(2);
        let held =
            [handshakes.enter(IpAddr::from([10, 0, 0, 1])).await, handshakes.enter(IpAddr::from([10, 0, 0, 2])).await];
        assert!(!may_enter(&handshakes, 3).await);
        drop(held);
        assert!(may_enter(&handshakes, 3).await);
        assert!(handshakes.lock().is_empty());
    }
}
