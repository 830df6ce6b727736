//! Pipelined depth-first traversal of a subtree.

use std::pin::Pin;
use std::task::{Context, Poll};

use crate::client::{Call, Client, Error};
use crate::wire::{Stat, path};

/// Number of znodes to prefetch. Enough to hide network latency without delaying the session's other calls.
const PREFETCH_COUNT: usize = 64;

/// A znode visited by a [`TreeWalk`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VisitedNode {
    /// The znode's path.
    pub path: String,
    /// Depth below the root of the walk, which has depth 0.
    pub depth: usize,
    /// Whether this is the last of its siblings. A later sibling that was deleted during the walk still counts.
    pub is_last: bool,
    /// The znode's `Stat` when its children were listed.
    pub stat: Stat,
}

/// A depth-first traversal of a subtree: parents before their children, and children in name order.
///
/// It implements `Stream`, and [`TreeWalk::next`] works without importing a trait. It prefetches the children of the
/// next 64 known znodes, and stores only the fetched lists and the unvisited siblings along the current path.
///
/// A walk is not a snapshot. A znode that is deleted before its children have been fetched is skipped. A znode created
/// during the walk is visited if its parent has not been listed yet.
///
/// Errors are yielded as items and do not end the walk. After a [retryable](Error::is_retryable) error, such as
/// connection loss, the walk retries the same znode. After any other error, such as NOAUTH, it skips that znode and its
/// descendants. A walk can be dropped at any time.
#[derive(Debug)]
#[must_use = "nothing is sent before the first `next`"]
pub struct TreeWalk {
    client: Client,
    /// Znodes left to visit, with the next one on top.
    stack: Vec<UnvisitedNode>,
    max_depth: usize,
}

#[derive(Debug)]
struct UnvisitedNode {
    path: String,
    depth: usize,
    children: Option<Call<(Vec<String>, Stat)>>,
}

impl Client {
    /// Returns a traversal of the znode at `path`, which must exist, and all its descendants.
    pub fn walk(&self, path: &str) -> TreeWalk {
        let root = UnvisitedNode { path: path.to_owned(), depth: 0, children: None };
        TreeWalk { client: self.clone(), stack: vec![root], max_depth: usize::MAX }
    }
}

impl TreeWalk {
    /// Limits the walk to `max_depth` levels below the root. With 0, only the root is visited.
    pub fn max_depth(mut self, max_depth: usize) -> Self {
        self.max_depth = max_depth;
        self
    }

    /// Returns the next znode, or `None` at the end.
    ///
    /// # Errors
    /// Yields any error from listing children, except that NONODE is reported only for the root.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<VisitedNode, Error>> {
        std::future::poll_fn(|context| self.poll(context)).await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<VisitedNode, Error>>> {
        loop {
            self.prefetch();
            let Some(UnvisitedNode { children: Some(call), .. }) = self.stack.last_mut() else {
                return Poll::Ready(None);
            };
            let result = std::task::ready!(Pin::new(call).poll(context));
            let Some(UnvisitedNode { path, depth, .. }) = self.stack.pop() else { return Poll::Ready(None) };
            return Poll::Ready(Some(match result {
                Ok((children, stat)) => {
                    let is_last = self.stack.last().is_none_or(|next| next.depth < depth);
                    if depth < self.max_depth {
                        self.push(&path, depth + 1, children);
                    }
                    Ok(VisitedNode { path, depth, is_last, stat })
                }
                Err(error) if error.is_no_node() && depth > 0 => continue,
                Err(error) => {
                    if error.is_retryable() {
                        if error.is_connection_loss() || error.is_session_expired() {
                            // The prefetched listings have failed too. Send them again together, and report one error.
                            self.stack.iter_mut().for_each(|pending| pending.children = None);
                        }
                        self.stack.push(UnvisitedNode { path, depth, children: None });
                    }
                    Err(error)
                }
            }));
        }
    }

    fn prefetch(&mut self) {
        let client = &self.client;
        for pending in self.stack.iter_mut().rev().take(PREFETCH_COUNT).filter(|pending| pending.children.is_none()) {
            pending.children = Some(client.get_children_with_stat(&pending.path));
        }
    }

    fn push(&mut self, parent: &str, depth: usize, mut children: Vec<String>) {
        children.sort_unstable_by(|a, b| b.cmp(a));
        let pending = |name: String| UnvisitedNode { path: path::join(parent, &name), depth, children: None };
        self.stack.extend(children.into_iter().map(pending));
    }
}

impl futures_core::Stream for TreeWalk {
    type Item = Result<VisitedNode, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll(context)
    }
}
