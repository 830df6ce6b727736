//! Paged listing and recursive delete. Both use Menagerie's extensions if the server offers them, and standard
//! operations otherwise.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use super::writes::decode_empty;
use crate::client::call::missing_is_none;
use crate::client::error::ClientErrorCause;
use crate::client::{Call, Client, Error, Version};
use crate::nonpoison::Mutex;
use crate::wire::proto::{
    ChildrenPageRequest, ChildrenPageResponse, EXTENSIONS_PATH, RemoveRecursiveRequest, WatchableReadRequest,
};
use crate::wire::{ErrorCode, OpCode};

/// Number of names to request per page.
const PAGE_NAMES: i32 = 1_000;
/// Number of attempts to delete a subtree with standard operations while other clients change it.
const MAX_DELETE_ATTEMPTS: usize = 5;
/// Bytes that a delete adds to a multi request besides its path: a header, a length prefix and a version.
const DELETE_OVERHEAD_BYTES: usize = 17;
/// Bytes of a multi request besides its operations: the request header and the terminating header.
const MULTI_OVERHEAD_BYTES: usize = 17;

/// Cache for `Client::is_announced`. Maps each probed path to the session's connection count at the last probe, and to
/// whether that server had the path.
#[derive(Default)]
struct ExtensionSupportCache(Mutex<BTreeMap<&'static str, (u64, bool)>>);

type ChildrenPageFuture = Pin<Box<dyn Future<Output = Result<ChildrenPageResponse, Error>> + Send>>;

/// The names of a znode's children, in no particular order. See [`Client::children`].
///
/// It implements `Stream`, and [`PagedChildNameStream::next`] works without importing a trait.
///
/// The listing is not a snapshot. A child that exists from start to end is yielded at least once. A name can be
/// repeated if a child that was not yet listed is deleted, or if the client reconnects, which restarts the listing. A
/// child that is created or deleted meanwhile may or may not be yielded.
#[must_use = "nothing is sent before the first `next`"]
pub struct PagedChildNameStream {
    client: Client,
    path: String,
    names: std::vec::IntoIter<String>,
    /// The cursor of the next page, or `None` after the last page.
    cursor: Option<i64>,
    page: Option<ChildrenPageFuture>,
}

impl Client {
    /// Returns the names of the znode's children as a stream, which holds one page of up to 1,000 names at a time.
    ///
    /// If the server does not offer paging, as on ZooKeeper, the stream fetches all names with one
    /// [`Client::get_children`].
    pub fn children(&self, path: &str) -> PagedChildNameStream {
        let names = Vec::new().into_iter();
        PagedChildNameStream { client: self.clone(), path: path.to_owned(), names, cursor: Some(0), page: None }
    }

    /// Deletes a znode and all its descendants in one transaction. Succeeds if the znode does not exist.
    ///
    /// If the server does not offer recursive delete, as on ZooKeeper, this syncs, walks the subtree and sends one
    /// multi, which also needs read permission. It makes up to five attempts if the subtree changes in between.
    ///
    /// Nothing is sent until the future is polled, and later calls can overtake it. Await it before you write to the
    /// subtree again.
    ///
    /// # Errors
    /// Fails with NOTEMPTY if the subtree is too large for one transaction, and with NOAUTH if one of the deletes is
    /// not permitted. On ZooKeeper, fails with NOTEMPTY or NONODE if the subtree keeps changing. Nothing is deleted in
    /// these cases.
    ///
    /// # Cancel safety
    /// If the future is dropped, either the whole subtree is deleted or none of it.
    pub async fn delete_recursive(&self, path: &str) -> Result<(), Error> {
        let server_path = self.server_path(OpCode::RemoveRecursive, path)?;
        if self.has_extensions().await? {
            let record = RemoveRecursiveRequest { path: server_path, limit: i32::MAX };
            let result = self.write(OpCode::RemoveRecursive, path, record, decode_empty).await;
            if !result.as_ref().is_err_and(is_unimplemented) {
                return result;
            }
        }
        // Sync before listing the subtree. A lagging server may not have `path` yet. The client would then send no
        // delete, so the leader would have no chance to detect the stale read.
        self.sync(path).await?;
        for _ in 1..MAX_DELETE_ATTEMPTS {
            match self.delete_with_multi(path).await {
                Err(error) if matches!(error.multi_failure(), Some((_, ErrorCode::NoNode | ErrorCode::NotEmpty))) => {}
                result => return result,
            }
        }
        self.delete_with_multi(path).await
    }

    async fn delete_with_multi(&self, path: &str) -> Result<(), Error> {
        let (mut walk, mut paths, mut bytes) = (self.walk(path), Vec::new(), MULTI_OVERHEAD_BYTES);
        while let Some(node) = walk.next().await {
            let node = match node {
                Ok(node) => node,
                Err(error) if error.is_no_node() => return Ok(()),
                Err(error) => return Err(error),
            };
            bytes += DELETE_OVERHEAD_BYTES + self.chroot.to_server_path(&node.path).len();
            if bytes > self.inner.defaults.max_request_bytes {
                let cause = ClientErrorCause::Code { code: ErrorCode::NotEmpty, write: true };
                return Err(Error::for_call(cause, OpCode::RemoveRecursive, path));
            }
            paths.push(node.path);
        }
        let multi = paths.iter().rev().fold(self.multi(), |multi, path| multi.delete(path, Version::Any));
        multi.commit().await.map(drop)
    }

    /// Returns whether the server offers Menagerie's extension opcodes, such as paged listing and recursive delete.
    async fn has_extensions(&self) -> Result<bool, Error> {
        self.is_announced(EXTENSIONS_PATH).await
    }

    /// Returns whether a `getData` of `path` succeeds, which is how a server announces a set of extension opcodes. The
    /// client must check before it sends one, because ZooKeeper closes the connection on an unknown opcode. The answer
    /// is cached until the connection is lost.
    ///
    /// If the connection is lost between this check and the send, the request goes to the next server unchecked. On
    /// ZooKeeper, that costs one more reconnect. It does not repeat, because the session never resends the request.
    pub(super) async fn is_announced(&self, path: &'static str) -> Result<bool, Error> {
        let (support, status) = (self.extension(ExtensionSupportCache::default), self.status());
        let known = support.0.lock().get(path).copied();
        // Use the cached answer only while the connection that gave it is up. `status.connections` does not change
        // until the reconnect, but a request made during an outage goes to the next server.
        if let Some((probed, is_offered)) = known
            && probed == status.connections
            && status.state.is_connected()
        {
            return Ok(is_offered);
        }
        let record = WatchableReadRequest { path: path.to_owned(), watch: false };
        let probe: Call<bool> = self.read(OpCode::GetData, "", record, |meta, result| {
            missing_is_none(result).map(|record| record.is_some()).map_err(|cause| meta.error(cause))
        });
        let is_offered = probe.await?;
        support.0.lock().insert(path, (status.connections, is_offered));
        Ok(is_offered)
    }
}

/// Returns whether the server refused an extension opcode. This can happen if the client has moved to another server
/// since it checked for support.
fn is_unimplemented(error: &Error) -> bool {
    error.code() == Some(ErrorCode::Unimplemented)
}

async fn fetch_page(client: Client, path: String, cursor: i64) -> Result<ChildrenPageResponse, Error> {
    let server_path = client.server_path(OpCode::GetChildrenPage, &path)?;
    if client.has_extensions().await? {
        let record = ChildrenPageRequest { path: server_path, cursor, limit: PAGE_NAMES };
        let call: Call<ChildrenPageResponse> =
            client.read(OpCode::GetChildrenPage, &path, record, |meta, result| meta.decode(result));
        let result = call.await;
        if !result.as_ref().is_err_and(is_unimplemented) {
            return result;
        }
    }
    Ok(ChildrenPageResponse { children: client.get_children(&path).await?, cursor: 0 })
}

impl PagedChildNameStream {
    /// Returns the next name, or `None` at the end.
    ///
    /// # Errors
    /// Yields NONODE, NOAUTH and session errors. The stream continues after a [retryable](Error::is_retryable) error,
    /// and ends after any other.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<String, Error>> {
        std::future::poll_fn(|context| self.poll(context)).await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<String, Error>>> {
        loop {
            if let Some(name) = self.names.next() {
                return Poll::Ready(Some(Ok(name)));
            }
            let Some(cursor) = self.cursor else { return Poll::Ready(None) };
            let (client, path) = (&self.client, &self.path);
            let start = || -> ChildrenPageFuture { Box::pin(fetch_page(client.clone(), path.clone(), cursor)) };
            let result = std::task::ready!(self.page.get_or_insert_with(start).as_mut().poll(context));
            self.page = None;
            match result {
                Ok(page) => {
                    self.cursor = (page.cursor != 0).then_some(page.cursor);
                    self.names = page.children.into_iter();
                }
                Err(error) => {
                    self.cursor = error.is_retryable().then_some(cursor);
                    return Poll::Ready(Some(Err(error)));
                }
            }
        }
    }
}

impl futures_core::Stream for PagedChildNameStream {
    type Item = Result<String, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll(context)
    }
}

impl fmt::Debug for PagedChildNameStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PagedChildNameStream").field("path", &self.path).finish_non_exhaustive()
    }
}
