//! A cached list of a znode's children, reread only after its watch fires.

use std::task::{Context, Poll};

use menagerie_core::client::{Client, Error, OneshotWatch};

use crate::common::retry::until_answered;

/// The names of a znode's children as last read, with a child watch.
#[derive(Debug)]
pub(crate) struct CachedChildList {
    path: String,
    names: Vec<String>,
    /// The child watch set by the last read, or `None` if the list is stale and must be reread.
    watch: Option<OneshotWatch>,
}

impl CachedChildList {
    pub(crate) fn new(path: String) -> Self {
        CachedChildList { path, names: Vec::new(), watch: None }
    }

    /// Returns the children's names, sorted.
    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.names.binary_search_by(|known| known.as_str().cmp(name)).is_ok()
    }

    /// Rereads the children if they may have changed. Returns `true` if it did.
    ///
    /// # Errors
    /// `NONODE` if the znode does not exist. No watch is set in that case.
    pub(crate) async fn refresh(&mut self, client: &Client) -> Result<bool, Error> {
        if self.watch.is_some() {
            return Ok(false);
        }
        let (mut names, _, watch) = until_answered(|| client.get_children_and_watch(&self.path)).await?;
        names.sort_unstable();
        self.names = names;
        self.watch = Some(watch);
        Ok(true)
    }

    /// Adds a child that this client has just created, without waiting for the watch to fire.
    pub(crate) fn insert(&mut self, name: &str) {
        if let Err(index) = self.names.binary_search_by(|known| known.as_str().cmp(name)) {
            self.names.insert(index, name.to_owned());
        }
    }

    /// Forces the next [`CachedChildList::refresh`] to reread the children.
    pub(crate) fn invalidate(&mut self) {
        self.watch = None;
    }

    /// Returns `Poll::Ready` if the children may have changed since the last read.
    pub(crate) fn poll_changed(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.watch {
            None => Poll::Ready(()),
            Some(watch) => {
                std::task::ready!(watch.poll_changed(context));
                self.watch = None;
                Poll::Ready(())
            }
        }
    }
}
