//! Lookup and selection of a service's instances.

use std::fmt;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::wire::path;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::candidates::EligibleServiceInstances;
use super::down::DownInstanceTracker;
use super::{DownInstancePolicy, InstancePicker, RoundRobinPicker, ServiceInstance};
use crate::common::codec::{Codec, JsonCodec};
use crate::common::error::Error;
use crate::common::paths::{check_name, is_receipt};
use crate::session::ambient::{self, on_client};
use crate::watch::mirror::{CacheEventStream, CacheMirrorScope, SubtreeCacheMirror};

/// A live view of one service's instances, from which clients pick an instance to call.
///
/// `T` is the type of the payloads. Use `()` to see all instances, with any payload.
///
/// Dropping the resolver removes its watch. See the [module documentation](super) for its guarantees.
///
/// [`pick`](Self::pick) and [`instances`](Self::instances) hold a lock while they run the filters and the strategy, and
/// while they drop outdated payloads. Calling either method on the same resolver from that code deadlocks.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](ServiceResolverBuilder::on) sets another one.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # use menagerie_recipes::discovery::{ServiceRegistry, ServiceInstance};
/// # let registry = ServiceRegistry::<()>::at("/services").on(&client);
/// # let one = registry.register(ServiceInstance::new("web").id("host-1")).await?;
/// # let two = registry.register(ServiceInstance::new("web").id("host-2")).await?;
/// use menagerie_recipes::discovery::ServiceResolver;
/// let web = ServiceResolver::<()>::at("/services", "web").on(&client).await?;
/// assert_eq!(web.instances().len(), 2);
/// let (first, second) = (web.pick().ok_or("no instance")?, web.pick().ok_or("no instance")?);
/// assert_ne!(first.id, second.id); // round robin by default
/// # Ok(()) });
/// ```
pub struct ServiceResolver<T> {
    pub(super) mirror: SubtreeCacheMirror<Arc<ServiceInstance<T>>>,
    candidates: Mutex<EligibleServiceInstances<T>>,
    strategy: Box<dyn InstancePicker<T>>,
    pub(super) filters: Vec<InstanceFilter<T>>,
    down: Arc<DownInstanceTracker>,
}

type InstanceFilter<T> = Box<dyn Fn(&ServiceInstance<T>) -> bool + Send + Sync>;

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> ServiceResolver<T> {
    /// Creates a builder for a resolver of `service` in the registry under the znode `base`.
    pub fn at(base: impl Into<String>, service: impl Into<String>) -> ServiceResolverBuilder<T> {
        ServiceResolverBuilder {
            client: None,
            base: base.into(),
            service: service.into(),
            strategy: Box::new(RoundRobinPicker::default()),
            filters: Vec::new(),
            policy: DownInstancePolicy::default(),
        }
    }

    /// Picks an instance using the configured strategy, without contacting the server.
    ///
    /// The candidates are the instances that are enabled, pass all filters and are not marked down. Returns `None` if
    /// there is no candidate or the strategy chooses none.
    pub fn pick(&self) -> Option<PickedServiceInstance<T>> {
        let candidates = self.candidates();
        if candidates.instances.is_empty() {
            return None;
        }
        self.picked(&candidates, self.strategy.pick(&candidates.instances)?)
    }

    /// Returns all instances that can currently be picked, sorted by ID.
    pub fn instances(&self) -> Vec<PickedServiceInstance<T>> {
        let candidates = self.candidates();
        (0..candidates.paths.len()).filter_map(|index| self.picked(&candidates, index)).collect()
    }

    /// Returns `true` if the instance list is up to date: it is loaded and the connection is not known to be lost.
    pub fn is_current(&self) -> bool {
        self.mirror.is_current()
    }

    /// Returns a stream that yields the registered instances and then all later changes.
    ///
    /// The stream includes instances that cannot be picked. An instance whose JSON cannot be decoded yields an error.
    pub fn events(&self) -> CacheEventStream<Arc<ServiceInstance<T>>> {
        self.mirror.events()
    }

    fn candidates(&self) -> MutexGuard<'_, EligibleServiceInstances<T>> {
        let mut candidates = self.candidates.lock().unwrap_or_else(|poisoned| {
            // A filter may have panicked in the middle of an update, so start over.
            self.candidates.clear_poison();
            let mut candidates = PoisonError::into_inner(poisoned);
            *candidates = EligibleServiceInstances::new();
            candidates
        });
        candidates.update(&self.mirror, &self.down, |instance| self.filters.iter().all(|filter| filter(instance)));
        candidates
    }

    fn picked(&self, candidates: &EligibleServiceInstances<T>, index: usize) -> Option<PickedServiceInstance<T>> {
        let (path, instance) = (candidates.paths.get(index)?, candidates.instances.get(index)?);
        Some(PickedServiceInstance {
            path: Arc::clone(path),
            instance: Arc::clone(instance),
            down: Arc::clone(&self.down),
        })
    }
}

impl<T> fmt::Debug for ServiceResolver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceResolver").field("instances", &self.mirror).finish_non_exhaustive()
    }
}

/// An instance returned by a resolver. Dereferences to `ServiceInstance`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # use menagerie_recipes::discovery::{DownInstancePolicy, ServiceRegistry, ServiceResolver, ServiceInstance};
/// # let registry = ServiceRegistry::<()>::at("/services").on(&client);
/// # let one = registry.register(ServiceInstance::new("web").address("10.0.0.1")).await?;
/// # let two = registry.register(ServiceInstance::new("web").address("10.0.0.2")).await?;
/// # let policy = DownInstancePolicy::new(1, std::time::Duration::from_secs(3600));
/// # let web = ServiceResolver::<()>::at("/services", "web").on(&client).down_policy(policy).await?;
/// # let call = |_address: &str| Err::<(), _>("timed out");
/// let picked = web.pick().ok_or("no instance available")?;
/// if call(picked.address.as_deref().ok_or("no address")?).is_err() {
///     picked.report_error(); // the resolver avoids this instance for a while
/// }
/// assert!(web.instances().iter().all(|other| other.id != picked.id));
/// # Ok(()) });
/// ```
pub struct PickedServiceInstance<T> {
    path: Arc<str>,
    instance: Arc<ServiceInstance<T>>,
    down: Arc<DownInstanceTracker>,
}

impl<T> PickedServiceInstance<T> {
    /// Reports that a call to this instance failed.
    ///
    /// After enough errors, the resolver temporarily stops picking the instance. See [`DownInstancePolicy`].
    pub fn report_error(&self) {
        self.down.report(&self.path, Instant::now());
    }
}

impl<T> Deref for PickedServiceInstance<T> {
    type Target = ServiceInstance<T>;

    fn deref(&self) -> &ServiceInstance<T> {
        &self.instance
    }
}

impl<T: fmt::Debug> fmt::Debug for PickedServiceInstance<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PickedServiceInstance").field(&self.instance).finish()
    }
}

/// A builder for a [`ServiceResolver`]. Await it to open the resolver.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::discovery::{RandomPicker, ServiceRegistry, ServiceResolver, ServiceInstance, StickyPicker};
/// let registry = ServiceRegistry::<String>::at("/services").on(&client);
/// let near = registry.register(ServiceInstance::new("web").payload("rack 1".to_owned())).await?;
/// let far = registry.register(ServiceInstance::new("web").payload("rack 9".to_owned())).await?;
/// let web = ServiceResolver::<String>::at("/services", "web").on(&client)
///     .filter(|instance| instance.payload.as_deref() == Some("rack 1"))
///     .strategy(StickyPicker::new(RandomPicker))
///     .await?;
/// assert_eq!(web.pick().ok_or("no instance available")?.id, near.instance().id);
/// # drop(far);
/// # Ok(()) });
/// ```
#[must_use = "the resolver does nothing until it is awaited"]
pub struct ServiceResolverBuilder<T> {
    client: Option<Client>,
    base: String,
    service: String,
    strategy: Box<dyn InstancePicker<T>>,
    filters: Vec<InstanceFilter<T>>,
    policy: DownInstancePolicy,
}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> ServiceResolverBuilder<T> {
    on_client!(client);

    /// Sets the strategy for picking an instance. The default is [`RoundRobinPicker`].
    pub fn strategy(mut self, strategy: impl InstancePicker<T> + 'static) -> Self {
        self.strategy = Box::new(strategy);
        self
    }

    /// Adds a filter. An instance can be picked only if every filter returns `true` for it.
    ///
    /// The result is kept until the instance changes, so it must depend only on the instance. To choose by anything
    /// else, use a [strategy](Self::strategy).
    ///
    /// The filter runs under the resolver's lock, so it must not block or call the same resolver.
    pub fn filter(mut self, filter: impl Fn(&ServiceInstance<T>) -> bool + Send + Sync + 'static) -> Self {
        self.filters.push(Box::new(filter));
        self
    }

    /// Sets when an instance is marked down. The default is after two errors within 30 seconds.
    pub fn down_policy(mut self, policy: DownInstancePolicy) -> Self {
        self.policy = policy;
        self
    }

    async fn open(self) -> Result<ServiceResolver<T>, Error> {
        check_name(&self.service)?;
        let root = path::join(&self.base, &self.service);
        let client = ambient::select(self.client, &self.base).await?;
        let scope = CacheMirrorScope::new(&root, 1, Some(Arc::new(|path| !is_receipt(path))));
        let decode = Arc::new(|bytes: &Bytes| Codec::<ServiceInstance<T>>::decode(&JsonCodec, bytes).map(Arc::new));
        let mirror = SubtreeCacheMirror::start(&client, scope.without_root().retrying_refused_root(), decode);
        mirror.ready().await?;
        // `ready` succeeds even if the server refused a read: the cache only lists that znode as unreadable. Fail if it
        // is the service's own znode, because the resolver would silently find no instances.
        let snapshot = mirror.snapshot();
        if let Some((_, error)) = snapshot.unreadable().find(|(path, _)| *path == root) {
            return Err(error.clone());
        }
        let down = Arc::new(DownInstanceTracker::new(self.policy));
        let candidates = Mutex::new(EligibleServiceInstances::new());
        Ok(ServiceResolver { mirror, candidates, strategy: self.strategy, filters: self.filters, down })
    }
}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> IntoFuture for ServiceResolverBuilder<T> {
    type Output = Result<ServiceResolver<T>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Opens the resolver and waits until it has loaded all instances.
    ///
    /// This succeeds even if the service has no instances yet. The resolver sees them as they register.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the service name is not a valid znode name.
    /// - [`Error::Path`] if the base path is invalid.
    /// - [`Error::NoClient`] if no client was set and the ambient client cannot connect.
    /// - [`Error::Client`] if the instances cannot be loaded, or `Error::Unsupported` if the server is older than
    ///   ZooKeeper 3.6.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.open())
    }
}

impl<T> fmt::Debug for ServiceResolverBuilder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ServiceResolverBuilder { base, service, policy, .. } = self;
        let mut out = f.debug_struct("ServiceResolverBuilder");
        out.field("base", base).field("service", service).field("policy", policy).finish_non_exhaustive()
    }
}
