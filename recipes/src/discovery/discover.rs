//! Adapts a resolver to `tower::discover::Discover`.

use std::collections::BTreeSet;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use tower::BoxError;
use tower::discover::Change;
use tracing::warn;

use super::ServiceInstance;
use super::resolver::ServiceResolver;
use crate::common::error::Error;
use crate::watch::mirror::CacheEvent;

/// The changes to a service's instances, as a [`tower::discover::Discover`] for a load balancer.
///
/// Created by [`ServiceResolver::into_discover`]. Each key is the path of an instance's znode.
///
/// - An instance is inserted if it is enabled and passes the resolver's filters. It is removed when it is disabled,
///   fails a filter or unregisters. Any other update of its record removes it and inserts a new service.
/// - While the client is disconnected, there are no changes, so the balancer keeps its services.
/// - An instance that cannot be read or decoded is logged and left out, because a balancer treats any error as fatal.
/// - The stream yields an error only when no more changes can follow, for example because the client was closed.
///
/// Changes are coalesced until the stream is polled, so an idle balancer needs no growing buffer. Dropping the stream
/// removes its watch.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use futures_util::StreamExt;
/// use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry, ServiceResolver};
/// use tower::discover::Change;
/// let resolver = ServiceResolver::<()>::at("/services", "web").await?;
/// // A real program returns a `tower::Service` here, such as a gRPC channel.
/// let mut discover = resolver.into_discover(|instance| Ok(instance.port.ok_or("no port")?));
///
/// let registration = ServiceRegistry::<()>::at("/services").register(ServiceInstance::new("web").port(80)).await?;
/// assert!(matches!(discover.next().await, Some(Ok(Change::Insert(_, 80)))));
/// registration.unregister().await?;
/// assert!(matches!(discover.next().await, Some(Ok(Change::Remove(_)))));
/// # Ok(()) });
/// ```
#[must_use = "streams do nothing unless polled"]
pub struct ServiceDiscover<S> {
    changes: BoxStream<'static, TowerDiscoverChangeResult<S>>,
}

type TowerDiscoverChangeResult<S> = Result<Change<Arc<str>, S>, Error>;

impl<T: Send + Sync + 'static> ServiceResolver<T> {
    /// Converts the resolver into a [`tower::discover::Discover`], which starts with the current instances.
    ///
    /// `make_service` creates the service for one instance. It runs when the balancer is polled, so it must not block:
    /// connect lazily. If it fails, the error is logged and the instance is left out until its record changes.
    ///
    /// The resolver's filters apply. Its strategy and its down policy do not, because the balancer picks the instances.
    pub fn into_discover<S: Send + 'static>(
        self,
        mut make_service: impl FnMut(&ServiceInstance<T>) -> Result<S, BoxError> + Send + 'static,
    ) -> ServiceDiscover<S> {
        let ServiceResolver { mirror, filters, .. } = self;
        let events = mirror.events();
        let mut inserted = BTreeSet::<Arc<str>>::new();
        let changes = events.flat_map(move |event| {
            let mut changes: Vec<TowerDiscoverChangeResult<S>> = Vec::new();
            let (old, new) = match event {
                Ok(CacheEvent::Added(new)) => (None, Some(new)),
                Ok(CacheEvent::Updated { old, new }) => (Some(old), Some(new)),
                Ok(CacheEvent::Removed(old)) => (Some(old), None),
                Ok(CacheEvent::Suspended | CacheEvent::Resynced) => (None, None),
                Err(error) => {
                    if let Some(fatal) = mirror.fatal_error() {
                        changes.push(Err(fatal));
                    } else {
                        warn!(%error, "cannot read a service instance; leaving it out");
                    }
                    (None, None)
                }
            };
            // Given only an `Insert`, tower's balancer would use the old address until the new service is ready.
            if let Some(path) = old.and_then(|old| inserted.take(&old.path)) {
                changes.push(Ok(Change::Remove(path)));
            }
            if let Some(new) = new.filter(|new| new.value.enabled && filters.iter().all(|filter| filter(&new.value))) {
                match make_service(&new.value) {
                    Ok(service) => {
                        inserted.insert(Arc::clone(&new.path));
                        changes.push(Ok(Change::Insert(Arc::clone(&new.path), service)));
                    }
                    Err(error) => {
                        warn!(path = &*new.path, %error, "cannot build a tower service for an instance; skipping it");
                    }
                }
            }
            stream::iter(changes)
        });
        ServiceDiscover { changes: changes.boxed() }
    }
}

impl<S> Stream for ServiceDiscover<S> {
    type Item = Result<Change<Arc<str>, S>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.changes.poll_next_unpin(context)
    }
}

impl<S> fmt::Debug for ServiceDiscover<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceDiscover").finish_non_exhaustive()
    }
}
