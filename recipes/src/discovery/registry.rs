//! Registration of service instances.

use std::sync::MutexGuard;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{CreateMode, path};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tracing::{Instrument, debug_span};

use super::{ServiceInstance, ServiceType};
use crate::common::codec::{Codec, JsonCodec};
use crate::common::error::Error;
use crate::common::paths::check_name;
use crate::node_keeper::keeper::NodeKeeper;
use crate::node_keeper::spec::{MaintainedZnodeSpec, NodeConflictPolicy, PersistentNodeStatus};
use crate::reliable_write::parents::MissingParentPolicy;
use crate::session::ambient::{self, on_client};

/// A handle for registering service instances whose payload has type `T`.
///
/// See the [module documentation](super) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](ServiceRegistry::on) sets another one.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::discovery::{ServiceRegistry, ServiceInstance};
/// let registry = ServiceRegistry::<()>::at("/services").on(&client);
/// let web = registry.register(ServiceInstance::new("web").id("host-7").port(80)).await?;
/// let mail = registry.register(ServiceInstance::new("mail").id("host-7").port(25)).await?;
/// assert_eq!((web.path(), mail.path()), ("/services/web/host-7", "/services/mail/host-7"));
/// assert!(client.exists(mail.path()).await?.is_some());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct ServiceRegistry<T> {
    client: Option<Client>,
    base: String,
    on_conflict: NodeConflictPolicy,
    _instances: std::marker::PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> ServiceRegistry<T> {
    /// Creates a handle for the registry under the znode `base`.
    pub fn at(base: impl Into<String>) -> Self {
        ServiceRegistry {
            client: None,
            base: base.into(),
            on_conflict: NodeConflictPolicy::Replace,
            _instances: std::marker::PhantomData,
        }
    }

    on_client!(client);

    /// Sets the behavior when another session has registered the same service name and instance ID.
    ///
    /// The default is [`NodeConflictPolicy::Replace`], so a process that restarts with the same ID does not have to
    /// wait for its old session to expire. A `Permanent` instance always adopts an existing persistent znode,
    /// regardless of this option.
    #[must_use]
    pub fn on_conflict(mut self, on_conflict: NodeConflictPolicy) -> Self {
        self.on_conflict = on_conflict;
        self
    }

    /// Registers an instance and waits until its znode exists.
    ///
    /// The instance stays registered until the [`ServiceRegistrationGuard`] is dropped. Reconnects do not affect it,
    /// and its znode is recreated after a session expiry or if another client deletes it.
    ///
    /// A `Permanent` instance adopts an existing persistent znode, which has no owner. Two running registrations of
    /// that type must not share an ID, or they keep overwriting each other's record.
    ///
    /// # Cancel safety
    /// Dropping the future unregisters the instance.
    ///
    /// # Examples
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::discovery::{ServiceRegistry, ServiceInstance};
    /// let registry = ServiceRegistry::<String>::at("/services").on(&client);
    /// let registration = registry.register(ServiceInstance::new("web").id("web-1")).await?;
    /// registration.update(|instance| instance.payload = Some("warm".to_owned())).await?;
    /// let (bytes, _) = client.get_data("/services/web/web-1").await?;
    /// assert!(std::str::from_utf8(&bytes)?.contains(r#""payload":"warm""#));
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the service name or instance ID is not a valid znode name, or if the service type is
    ///   neither `Dynamic` nor `Permanent`.
    /// - [`Error::Path`] if the base path is invalid.
    /// - [`Error::Payload`] if the instance cannot be serialized.
    /// - [`Error::NoClient`] if no client was set and the ambient client cannot connect.
    /// - [`Error::Client`] if the server rejects the request, for example with `NOAUTH`.
    /// - [`Error::Client`] or [`Error::Indeterminate`] if the record is [too large](Error#oversized-writes).
    pub async fn register(&self, instance: ServiceInstance<T>) -> Result<ServiceRegistrationGuard<T>, Error> {
        check_name(&instance.name)?;
        check_name(&instance.id)?;
        let mode = match instance.service_type {
            ServiceType::Dynamic => CreateMode::Ephemeral,
            ServiceType::Permanent => CreateMode::Persistent,
            other => return Err(Error::Invalid(format!("cannot register an instance of type {other:?}"))),
        };
        let path = path::join(&path::join(&self.base, &instance.name), &instance.id);
        let client = ambient::select(self.client.clone(), &self.base).await?;
        let data = encode(&path, &instance)?;
        let (parents, on_conflict) = (MissingParentPolicy::default(), self.on_conflict);
        let spec = MaintainedZnodeSpec { client, path, mode, ttl: None, data, parents, on_conflict };
        let span = debug_span!("discovery.register", path = spec.path);
        let node = NodeKeeper::create(spec).instrument(span).await?;
        Ok(ServiceRegistrationGuard { node, instance: Mutex::new(instance), update_lock: Mutex::new(()) })
    }
}

/// A guard that keeps a service instance registered.
///
/// Dropping it, from any thread, unregisters the instance in the background.
///
/// The payload is cloned, serialized, deserialized and dropped under a lock, so the trait implementations of `T` must
/// not use this guard.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::discovery::{ServiceRegistry, ServiceResolver, ServiceInstance};
/// let registration = ServiceRegistry::<()>::at("/services").on(&client).register(ServiceInstance::new("web")).await?;
/// registration.set_enabled(false).await?; // drain: no new clients, but existing ones can finish
/// let web = ServiceResolver::<()>::at("/services", "web").on(&client).await?;
/// assert!(web.pick().is_none());
/// registration.unregister().await?;
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the registration unregisters the instance"]
pub struct ServiceRegistrationGuard<T> {
    node: NodeKeeper,
    instance: Mutex<ServiceInstance<T>>,
    /// Serializes updates, so that none is lost and they are written in order. It is locked before `instance`.
    update_lock: Mutex<()>,
}

impl<T: Serialize + DeserializeOwned + Clone> ServiceRegistrationGuard<T> {
    /// Returns a copy of the instance record, including updates that are still being written.
    pub fn instance(&self) -> ServiceInstance<T> {
        self.lock_instance().clone()
    }

    /// Returns the path of the instance's znode.
    pub fn path(&self) -> &str {
        self.node.path()
    }

    /// Returns a receiver that tracks whether the instance is currently registered.
    ///
    /// The status is `Absent` after a session expiry until the instance is registered again, after another client has
    /// deleted its znode, and while another session's registration has the same ID.
    pub fn status(&self) -> watch::Receiver<PersistentNodeStatus> {
        self.node.status()
    }

    /// Applies `change` to the instance record and waits until the znode has been updated in place.
    ///
    /// If another registration has taken over the ID, this waits until the ID is free again.
    ///
    /// `change` may call [`instance`](Self::instance), which returns the record without this change. Other updates of
    /// this registration block while `change` runs, so polling or waiting for one inside `change` deadlocks.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if `change` modifies the name, ID or service type.
    /// - [`Error::Payload`] if the instance cannot be serialized.
    /// - [`Error::Client`] if the record is too large or the server rejects it. The previous record is kept.
    /// - [`Error::Timeout`] if no server has responded for a session timeout. The update stays queued.
    /// - The error that ended the registration, such as [`Error::Client`] if the client was closed.
    /// - [`Error::Indeterminate`] if the record seems [too large](Error#oversized-writes) for the server.
    ///
    /// # Cancel safety
    /// The update starts when the future is first polled. Dropping the future after that does not cancel it.
    pub async fn update(&self, change: impl FnOnce(&mut ServiceInstance<T>)) -> Result<(), Error> {
        let registered = {
            let _updating = self.update_lock.lock();
            let mut new = self.instance();
            change(&mut new);
            let mut instance = self.lock_instance();
            if (&new.name, &new.id, new.service_type) != (&instance.name, &instance.id, instance.service_type) {
                return Err(Error::Invalid("cannot change the name, id or type of a registered instance".to_owned()));
            }
            let data = encode(self.path(), &new)?;
            // Keep `instance` locked until `new` is stored. If the server rejects the write, `lock_instance` restores
            // the previous record, and storing `new` after that would overwrite the restored record.
            let written = self.node.set(data)?;
            *instance = new;
            written
        };
        registered.await
    }

    /// Sets whether resolvers may pick this instance.
    ///
    /// Disable an instance before shutdown to drain its work. If another registration has taken over the ID, this
    /// instance is not listed, so disabling it returns without a write. It stays disabled if it gets the ID back.
    ///
    /// # Errors
    /// Same as [`ServiceRegistrationGuard::update`].
    pub async fn set_enabled(&self, enabled: bool) -> Result<(), Error> {
        tokio::select! {
            // The update must be polled first, which queues it.
            biased;
            updated = self.update(|instance| instance.enabled = enabled) => updated,
            () = self.node.displaced(), if !enabled => Ok(()),
        }
    }

    /// Unregisters the instance and waits until its znode is deleted.
    ///
    /// # Errors
    /// - [`Error::Client`] if the server rejects the deletion.
    /// - [`Error::Timeout`] if the instance is permanent and no server has responded for a session timeout.
    pub async fn unregister(self) -> Result<(), Error> {
        self.node.remove().await
    }

    /// Locks the instance record, and first undoes any update that the server has rejected.
    fn lock_instance(&self) -> MutexGuard<'_, ServiceInstance<T>> {
        let mut instance = self.instance.lock();
        if let Some(data) = self.node.take_reverted()
            && let Ok(previous) = Codec::<ServiceInstance<T>>::decode(&JsonCodec, &data)
        {
            *instance = previous;
        }
        instance
    }
}

fn encode<T: Serialize + DeserializeOwned>(path: &str, instance: &ServiceInstance<T>) -> Result<Bytes, Error> {
    JsonCodec.encode(instance).map_err(|source| Error::payload(path, source))
}
