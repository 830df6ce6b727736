//! Lists the children of a znode of any size. Names are read in batches, and only one page is kept in memory.

use std::cell::{Cell, OnceCell};

use bytes::Bytes;

use super::context::ConsoleRequest;
use super::error::ConsoleError;
use crate::inspect::recipes::{RecipeScanZnodeSource, is_schedule_status};
use crate::wire::Stat;

/// Rows per page of a list.
pub(super) const PAGE_SIZE: usize = 50;
/// Names read per acquisition of the tree lock, which blocks writers.
const BATCH_SIZE: usize = 1024;
/// Maximum bytes of a znode's data that are read to inspect a recipe. A schedule's status is read completely, because
/// truncated JSON cannot be parsed.
const MAX_DATA_BYTES: usize = 16 << 10;

/// Selects a page of the sorted child names.
#[derive(Clone, Copy)]
pub(super) enum ConsoleChildrenPageCursor<'a> {
    After(&'a str),
    Before(&'a str),
    End,
}

#[derive(Default)]
pub(super) struct ConsoleChildrenPage {
    /// The names on this page, sorted.
    pub(super) names: Vec<String>,
    /// Number of names that match the filter, on all pages. `skipped` of them come before this page.
    pub(super) matching: usize,
    pub(super) skipped: usize,
}

/// Returns one page of the children whose names contain `filter`.
pub(super) fn page(
    request: &ConsoleRequest,
    path: &str,
    filter: &str,
    anchor: ConsoleChildrenPageCursor<'_>,
) -> Result<ConsoleChildrenPage, ConsoleError> {
    let is_forward = matches!(anchor, ConsoleChildrenPageCursor::After(_));
    let nearest = |a: &str, b: &str| if is_forward { a.cmp(b) } else { b.cmp(a) };
    let (mut listing, mut beyond) = (ConsoleChildrenPage::default(), 0);
    for_each_batch(request, path, |mut names| {
        names.retain(|name| name.contains(filter));
        listing.matching += names.len();
        if let ConsoleChildrenPageCursor::After(from) | ConsoleChildrenPageCursor::Before(from) = anchor {
            names.retain(|name| nearest(name, from).is_gt());
        }
        beyond += names.len();
        if names.len() > PAGE_SIZE {
            names.select_nth_unstable_by(PAGE_SIZE, |a, b| nearest(a, b));
        }
        listing.names.extend(names.into_iter().take(PAGE_SIZE).map(str::to_owned));
        listing.names.sort_unstable_by(|a, b| nearest(a, b));
        listing.names.dedup();
        listing.names.truncate(PAGE_SIZE);
        Ok(())
    })?;
    listing.names.sort_unstable();
    listing.skipped = if is_forward { listing.matching - beyond } else { beyond - listing.names.len() };
    Ok(listing)
}

/// Passes the child names of `path` to `on_batch` in batches, starting at the end of the unsorted child list. Holds the
/// tree lock during each call.
///
/// A deletion moves the last child into the freed slot, so a child that exists throughout is never missed, but may be
/// reported twice.
fn for_each_batch(
    request: &ConsoleRequest,
    path: &str,
    mut on_batch: impl FnMut(Vec<&str>) -> Result<(), ConsoleError>,
) -> Result<(), ConsoleError> {
    let mut end = usize::MAX;
    while end > 0 {
        end = request.read(path, |node| {
            let end = end.min(node.child_count());
            let start = end.saturating_sub(BATCH_SIZE);
            on_batch(node.children_from(start).take(end - start).collect()).map(|()| start)
        })??;
    }
    Ok(())
}

/// A view of the tree restricted to znodes that the user may read, for inspecting one recipe.
///
/// An unreadable entry is treated as missing. An unreadable list of children is an error, because the roles of other
/// entries depend on it.
pub(super) struct AclFilteredTree<'a> {
    pub(super) request: &'a ConsoleRequest,
    /// Remaining memory budget for names, paths and data, in bytes.
    pub(super) budget: Cell<usize>,
    /// The error for the first znode that was treated as missing because of its ACL.
    pub(super) denied: OnceCell<ConsoleError>,
}

impl AclFilteredTree<'_> {
    fn spend(&self, bytes: usize) -> Result<(), ConsoleError> {
        self.budget.set(self.budget.get().checked_sub(bytes).ok_or(ConsoleError::TooManyZnodes)?);
        Ok(())
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "the trait is async because the shell reads over the network")]
impl RecipeScanZnodeSource for AclFilteredTree<'_> {
    type Error = ConsoleError;

    async fn children(&self, path: &str) -> Result<Vec<String>, ConsoleError> {
        let mut all = Vec::new();
        ignore_missing(for_each_batch(self.request, path, |names| {
            self.spend(names.iter().map(|name| 2 * (size_of::<String>() + name.len()) + path.len()).sum())?;
            all.extend(names.into_iter().map(str::to_owned));
            Ok(())
        }))?;
        all.sort_unstable();
        all.dedup();
        Ok(all)
    }

    async fn read(&self, paths: &[String]) -> Result<Vec<Option<(Bytes, Stat)>>, ConsoleError> {
        let one = |path: &String| {
            let read = self.request.read(path, |node| {
                let data = node.data().unwrap_or_default();
                let length = if is_schedule_status(data) { data.len() } else { data.len().min(MAX_DATA_BYTES) };
                (Bytes::copy_from_slice(&data[..length]), node.stat())
            });
            let read = match read {
                Err(error @ ConsoleError::Unreadable(_)) => {
                    self.denied.get_or_init(|| error);
                    None
                }
                read => ignore_missing(read)?,
            };
            self.spend(read.as_ref().map_or(0, |(data, _)| data.len())).map(|()| read)
        };
        paths.iter().map(one).collect()
    }
}

fn ignore_missing<T>(read: Result<T, ConsoleError>) -> Result<Option<T>, ConsoleError> {
    match read {
        Err(ConsoleError::NotFound(_)) => Ok(None),
        read => read.map(Some),
    }
}
