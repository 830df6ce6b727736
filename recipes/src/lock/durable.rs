//! Durable locks, which outlive their holder's session.

use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, Zxid, path};
use tracing::debug;

use super::{LockBuilder, LockGuard};
use crate::common::error::{Error, GuardLossReason};
use crate::common::retry::{Backoff, until_answered};
use crate::common::{number, random};
use crate::guard::owner::DurableLockOwnerHeader;
use crate::guard::revocation_request::{RevocationPayloadMode, check_payload};
use crate::reliable_write::protected::ContenderNamingScheme;
use crate::session::ambient;
use crate::wait_queue::builder::AcquireOptions;
use crate::wait_queue::contenders::{ContenderInfo, list_until};
use crate::wait_queue::queue::WaitQueueEntry;
use crate::wait_queue::replacement::WaitQueueReplacementZnode;

impl LockBuilder {
    /// Makes the lock durable: `owner` keeps the lock, or its position in the queue, even after the session ends.
    ///
    /// If the process dies, it can get the lock back with [`LockBuilder::reclaim`] after a restart. Until it releases
    /// the lock, no other process can acquire it, however long that takes.
    ///
    /// When the session ends, the guard reports a loss but its znode remains. Dropping the guard while the session is
    /// alive releases the lock. A wait that a session expiry interrupts fails with [`Error::SessionExpired`]; continue
    /// it with `reclaim`. A wait whose znode is reclaimed or deleted fails with [`Error::Lost`].
    ///
    /// Closing the client, or shutting down its runtime, waits up to five seconds for the release of a dropped guard. A
    /// guard that a spawned task still owns when the runtime shuts down may stay held, as after a crash.
    ///
    /// ```
    /// # use menagerie_core::{client::Client, embedded::Server};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = Server::start().await?;
    /// # let client = Client::connect(server.connect_string()).await?;
    /// use menagerie_recipes::Lock;
    /// let guard = Lock::acquire("/migration").on(&client).durable("host-7").await?;
    /// client.close().await?; // or the process crashes
    /// # drop(guard);
    /// # let client = Client::connect(server.connect_string()).await?;
    /// let lock = Lock::at("/migration").on(&client);
    /// assert!(lock.try_acquire().await?.is_none());
    /// let guard = lock.reclaim("host-7").await?.ok_or("host-7 does not own the lock")?;
    /// # guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn durable(mut self, owner: impl Into<String>) -> Self {
        self.owner = Some(owner.into());
        self
    }

    /// Recovers the owner's [durable](LockBuilder::durable) lock, or its position in the queue, and waits for the lock.
    ///
    /// Returns `None` if the owner is neither holding nor waiting for the lock. The timeout applies to the whole call.
    ///
    /// The owner's znode is replaced by a new one at the same queue position. If the owner's previous process is still
    /// alive, its guard reports a loss and its [fenced](LockGuard::fenced) writes fail. The
    /// [token](crate::HeldResource::token) does not change, because the waiters already have higher tokens. External
    /// resources therefore cannot distinguish the two processes. The new znode has this builder's
    /// [payload](LockBuilder::payload), which is empty by default; the old payload is not kept. If the previous
    /// process is releasing the lock and loses its connection meanwhile, its `release` may return `Ok` although this
    /// call has reclaimed the lock.
    ///
    /// The new guard receives a [revocation request](crate::HeldResource::revocation) that was sent to the old znode.
    /// With [`LockBuilder::revoke_after`], that request releases the new guard automatically.
    ///
    /// # Errors
    /// [`Error::Invalid`] if no owner was set with `durable`, or any error from waiting for the lock.
    ///
    /// # Cancel safety
    /// After an error, a timeout or cancellation, the owner still has the lock or its position in the queue, and can
    /// call `reclaim` again.
    pub async fn reclaim(self) -> Result<Option<LockGuard>, Error> {
        let wait_timeout = self.options.wait_timeout();
        wait_timeout.apply(self.reclaim_and_wait()).await
    }

    async fn reclaim_and_wait(self) -> Result<Option<LockGuard>, Error> {
        let Some(owner) = self.owner.as_deref() else {
            return Err(Error::Invalid("`reclaim` needs an owner: call `durable(owner)` first".to_owned()));
        };
        let AcquireOptions { client, path: directory, payload, hold_options, .. } = self.options.clone();
        check_payload(&directory, &payload)?;
        let client = ambient::resolve(client, &directory).await?;
        // Sync first: the new session's server may not have seen the old session's writes yet.
        until_answered(|| client.sync(&directory)).await?;
        let mut backoff = Backoff::new();
        loop {
            let is_own = |contender: &ContenderInfo| contender.owner.as_deref() == Some(owner);
            let queue = list_until(&client, &directory, &self.naming, &|contender, _| is_own(contender)).await?;
            let Some(old) = queue.into_iter().find(is_own) else { return Ok(None) };
            let Some(digits) = self.naming.digits(path::name(&old.path)) else {
                return Err(Error::malformed(old.path, "a name with a sequence number"));
            };
            let name =
                self.naming.prefix(random::guid()) + &number::replacement_digits(digits, Zxid(old.token.number()));
            let replacement = WaitQueueReplacementZnode::new(&client, &directory, &name, CreateMode::Persistent);
            let header = DurableLockOwnerHeader { owner: owner.to_owned(), token: Some(old.token) };
            let body = match &old.revocation {
                Some(request) => RevocationPayloadMode::Append.encode(&payload, &request.reason),
                None => payload.to_vec(),
            };
            let data = DurableLockOwnerHeader::encode(Some(&header), &body);
            let swap = || replacement.create(client.multi().delete(&old.path, Version::Is(old.version)), &data);
            match replacement.apply(swap).await {
                // Another process with the same owner reclaimed or released the lock first.
                Err(Error::Lost { loss: GuardLossReason::NodeDeleted, .. }) => continue,
                // A revocation request was written after the listing, and must be copied to the replacement.
                Err(Error::Client(error)) if error.is_bad_version() => {
                    backoff.pause().await;
                    continue;
                }
                outcome => outcome?,
            }
            debug!(path = replacement.path(), owner, "reclaimed");
            let (node, node_loss) = replacement.watch().await?;
            let mut entry =
                WaitQueueEntry::new(client, self.naming.clone(), (node, node_loss, None), hold_options.recipe);
            entry.wait_turn().await?;
            return Ok(Some(LockGuard::new(entry.into_held(hold_options).with_token(old.token))));
        }
    }

    /// Returns the options for creating the contender's znode. For a durable lock, the znode is persistent and its data
    /// starts with a `DurableLockOwnerHeader`.
    pub(super) fn effective_options(&self) -> Result<AcquireOptions, Error> {
        let Some(owner) = self.owner.clone() else { return Ok(self.options.clone()) };
        if owner.is_empty() || owner.contains('\n') {
            return Err(Error::Invalid(format!("invalid owner {owner:?}: must be one non-empty line")));
        }
        check_payload(&self.options.path, &self.options.payload)?;
        let payload =
            DurableLockOwnerHeader::encode(Some(&DurableLockOwnerHeader { owner, token: None }), &self.options.payload);
        Ok(AcquireOptions { payload, mode: CreateMode::PersistentSequential, ..self.options.clone() })
    }
}
