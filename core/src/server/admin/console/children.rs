//! The children of a znode, however many it has: read in portions, and kept one page at a time.

use std::cell::Cell;

use bytes::Bytes;

use super::problem::Problem;
use super::visit::Visit;
use crate::inspect::recipes::Znodes;
use crate::wire::Stat;

/// Rows of a list.
pub(super) const PAGE: usize = 50;
/// Names that are read while writers wait.
const PORTION: usize = 1024;
/// How much of a znode's data a recipe is judged by, in bytes.
const PAYLOAD: usize = 16 << 10;

/// Which page of the sorted names is wanted.
#[derive(Clone, Copy)]
pub(super) enum Anchor<'a> {
    After(&'a str),
    Before(&'a str),
    End,
}

#[derive(Default)]
pub(super) struct Listing {
    /// Sorted.
    pub(super) names: Vec<String>,
    /// How many names match the filter, and how many of those come before this page.
    pub(super) matching: usize,
    pub(super) skipped: usize,
}

/// One page of the children whose names contain `filter`.
pub(super) fn page(visit: &Visit, path: &str, filter: &str, anchor: Anchor<'_>) -> Result<Listing, Problem> {
    let is_forward = matches!(anchor, Anchor::After(_));
    let nearest = |a: &str, b: &str| if is_forward { a.cmp(b) } else { b.cmp(a) };
    let (mut listing, mut beyond) = (Listing::default(), 0);
    portions(visit, path, |mut names| {
        names.retain(|name| name.contains(filter));
        listing.matching += names.len();
        if let Anchor::After(from) | Anchor::Before(from) = anchor {
            names.retain(|name| nearest(name, from).is_gt());
        }
        beyond += names.len();
        if names.len() > PAGE {
            names.select_nth_unstable_by(PAGE, |a, b| nearest(a, b));
        }
        listing.names.extend(names.into_iter().take(PAGE).map(str::to_owned));
        listing.names.sort_unstable_by(|a, b| nearest(a, b));
        listing.names.dedup();
        listing.names.truncate(PAGE);
        Ok(())
    })?;
    listing.names.sort_unstable();
    listing.skipped = if is_forward { listing.matching - beyond } else { beyond - listing.names.len() };
    Ok(listing)
}

/// Goes from the last child to the first. A deletion moves the last one forward, so a child that is there all the while is never missed; it
/// may come twice.
fn portions(visit: &Visit, path: &str, mut take: impl FnMut(Vec<&str>) -> Result<(), Problem>) -> Result<(), Problem> {
    let mut end = usize::MAX;
    while end > 0 {
        end = visit.read(path, |node| {
            let end = end.min(node.child_count());
            let start = end.saturating_sub(PORTION);
            take(node.children_from(start).take(end - start).collect()).map(|()| start)
        })??;
    }
    Ok(())
}

/// The tree as the visitor may read it, for looking at one recipe.
pub(super) struct Readable<'a> {
    pub(super) visit: &'a Visit,
    /// How much memory names and paths may still take, in bytes.
    pub(super) room: Cell<usize>,
}

impl Readable<'_> {
    fn spend(&self, bytes: usize) -> Result<(), Problem> {
        self.room.set(self.room.get().checked_sub(bytes).ok_or(Problem::TooMany)?);
        Ok(())
    }
}

impl Znodes for Readable<'_> {
    type Error = Problem;

    async fn children(&self, path: &str) -> Result<Vec<String>, Problem> {
        let mut all = Vec::new();
        unless_gone(portions(self.visit, path, |names| {
            self.spend(names.iter().map(|name| 2 * (size_of::<String>() + name.len()) + path.len()).sum())?;
            all.extend(names.into_iter().map(str::to_owned));
            Ok(())
        }))?;
        all.sort_unstable();
        all.dedup();
        Ok(all)
    }

    async fn read(&self, paths: &[String]) -> Result<Vec<Option<(Bytes, Stat)>>, Problem> {
        let one = |path: &String| {
            let read = unless_gone(self.visit.read(path, |node| {
                let data = node.data().unwrap_or_default();
                (Bytes::copy_from_slice(&data[..data.len().min(PAYLOAD)]), node.stat())
            }))?;
            self.spend(read.as_ref().map_or(0, |(data, _)| data.len())).map(|()| read)
        };
        paths.iter().map(one).collect()
    }
}

fn unless_gone<T>(read: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match read {
        Err(Problem::Missing(_)) => Ok(None),
        read => read.map(Some),
    }
}
