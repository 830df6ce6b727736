//! The constructors and the builder for [`SharedValue`].

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use menagerie_core::client::Client;

use super::value::SharedValue;
use crate::common::codec::{Codec, DynCodec};
use crate::common::error::Error;
use crate::reliable_write::combined::{BatchingCasRegister, CasVersionCheckMode};
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::register::ZnodeCasRegister;
use crate::session::ambient::{self, on_client};

impl<T: Send + Sync + 'static> SharedValue<T> {
    /// Opens the JSON value at `path`, creating it with the value `initial` if it does not exist.
    ///
    /// Await the returned builder, optionally after setting options.
    #[cfg(feature = "json")]
    pub fn open(path: impl Into<String>, initial: T) -> SharedValueBuilder<T>
    where
        T: serde::Serialize + serde::de::DeserializeOwned,
    {
        SharedValue::open_as(crate::common::codec::JsonCodec, path, initial)
    }

    /// Like [`SharedValue::open`], but encodes the value with `codec`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |_| {
    /// use menagerie_recipes::{SharedValue, codec::TextCodec};
    /// let motto = SharedValue::open_as(TextCodec, "/motto", "be brief".to_owned()).await?;
    /// assert_eq!(motto.get().await?.value, "be brief");
    /// # Ok(()) });
    /// ```
    pub fn open_as(
        codec: impl Codec<T> + Send + Sync + 'static,
        path: impl Into<String>,
        initial: T,
    ) -> SharedValueBuilder<T> {
        let (path, codec, parents) = (path.into(), Arc::new(codec), MissingParentPolicy::default());
        SharedValueBuilder { client: None, path, initial, codec, parents, without_receipts: false }
    }
}

/// A builder for a shared value. Await it to open the value.
///
/// If the znode does not exist, it is created with the initial value. Opening an existing value needs only the
/// permission to read it, and also works on a read-only server.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{MissingParentPolicy, SharedValue};
/// let result = SharedValue::open("/deep/down/limit", 1).on(&client).parents(MissingParentPolicy::Require).await;
/// assert!(result.is_err());
/// assert_eq!(SharedValue::open("/deep/down/limit", 1).on(&client).await?.get().await?.value, 1);
/// # Ok(()) });
/// ```
#[must_use = "the value is not opened until this is awaited"]
pub struct SharedValueBuilder<T> {
    client: Option<Client>,
    path: String,
    initial: T,
    codec: DynCodec<T>,
    parents: MissingParentPolicy,
    without_receipts: bool,
}

impl<T> SharedValueBuilder<T> {
    on_client!(client);

    /// Sets how missing parent znodes are handled. The default is [`MissingParentPolicy::Container`].
    pub fn parents(mut self, parents: MissingParentPolicy) -> Self {
        self.parents = parents;
        self
    }

    /// Writes only the value's znode, as Apache Curator does, and no receipt znodes.
    ///
    /// This saves one write per update and does not need permission to create children. However, an update whose reply
    /// is lost may fail with [`Error::Indeterminate`].
    pub fn without_receipts(mut self) -> Self {
        self.without_receipts = true;
        self
    }
}

impl<T: Send + Sync + 'static> IntoFuture for SharedValueBuilder<T> {
    type Output = Result<SharedValue<T>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Opens the value. If the future is dropped, the znode may or may not be created.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let SharedValueBuilder { client, path, initial, codec, parents, without_receipts } = self;
            let client = ambient::select(client, &path).await?;
            let initial = codec.encode(&initial).map_err(|source| Error::payload(&path, source))?;
            // Creating the znode is idempotent, so pass `true` to turn off the register's exactly-once writes.
            ZnodeCasRegister::new(&client, &path, true, parents).create_if_missing(&initial).await?;
            let mode = CasVersionCheckMode::Overwrite;
            Ok(SharedValue { register: BatchingCasRegister { client, path, without_receipts, parents, mode }, codec })
        })
    }
}

impl<T> fmt::Debug for SharedValueBuilder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedValueBuilder").field("path", &self.path).finish_non_exhaustive()
    }
}
