//! Restores the sequence counters of copied znodes.
//!
//! A copy's counter starts at the number of its children. If a copied child has a higher sequence number, a sequential
//! create can choose that child's name. It then fails without advancing the counter, so every retry fails too.

use std::ops::Range;

use indicatif::ProgressBar;
use menagerie_core::client::{Client, CreateOptions, Error, Version};
use menagerie_core::wire::path;

use crate::shell::progress::show;

/// Number of children created and deleted per transaction to advance a sequence counter.
const BATCH: u32 = 100;
/// Maximum amount by which a sequence counter is advanced.
const MAX_ADVANCE: u32 = 1_000_000;
const SEQUENCE_DIGITS: usize = 10;

/// Advances the sequence counter of `path` by `amount`, by creating and deleting children. Changes nothing in a dry
/// run. Prints a warning instead if `amount` exceeds `MAX_ADVANCE`.
pub(super) async fn advance(
    client: &Client,
    path: &str,
    mut amount: u32,
    is_dry_run: bool,
    progress: &ProgressBar,
) -> Result<(), Error> {
    if amount > MAX_ADVANCE {
        progress.suspend(|| note!(
            "warning: not restoring the sequence counter of {path}: it is {amount} behind, which exceeds the limit; \
             sequential creates there can repeat numbers or fail"
        ));
        return Ok(());
    }
    let name = scratch_child(path);
    while amount > 0 && !is_dry_run {
        let batch = amount.min(BATCH);
        let mut multi = client.multi();
        for _ in 0..batch {
            multi = multi.create(&name, "", CreateOptions::default()).delete(&name, Version::Any);
        }
        multi.commit().await?;
        amount -= batch;
        show(progress, || format!("restoring the sequence counter of {path}: {amount} left"));
    }
    Ok(())
}

/// Prints the warning for a counter that [`advance`] failed to restore.
pub(super) fn warn_not_restored(path: &str, cause: &str, progress: &ProgressBar) {
    progress.suspend(|| {
        note!("warning: sequential creates in {path} can fail, because its counter was not restored: {cause}");
    });
}

/// Returns the path of the child that is created and deleted to advance the sequence counter of `parent`.
pub(super) fn scratch_child(parent: &str) -> String {
    path::join(parent, ".menagerie-import")
}

/// Finds the copied znodes whose sequence counter would repeat the number of a copied child.
#[derive(Debug, Default)]
pub(super) struct SequenceCollisionFinder {
    /// The ancestors of the last visited znode, and that znode, each with the numbers that its copy would repeat.
    ancestors: Vec<(String, Range<u32>)>,
}

impl SequenceCollisionFinder {
    /// Visits the next copied znode, in depth-first order. `repeated` holds the sequence numbers that the source znode
    /// has already assigned and that the copy would assign again.
    ///
    /// If the number at the end of `path` is in the parent's range, returns the length of that range, which is how far
    /// the parent's counter must advance. Reports each parent only once.
    pub(super) fn visit(&mut self, path: &str, repeated: Range<u32>) -> Option<u32> {
        // The caller skips unreadable znodes, so the parent may be missing.
        while self.ancestors.pop_if(|(last, _)| path::ancestors(path).all(|ancestor| ancestor != last)).is_some() {}
        let digits = path.len().checked_sub(SEQUENCE_DIGITS).and_then(|start| path.get(start..));
        let number = digits.and_then(|digits| digits.parse::<u32>().ok());
        let parent = self.ancestors.last_mut().filter(|(last, _)| last == path::parent(path));
        let collision = parent.filter(|(_, repeated)| number.is_some_and(|n| repeated.contains(&n)));
        let behind = collision.map(|(_, repeated)| std::mem::take(repeated).len() as u32);
        self.ancestors.push((path.to_owned(), repeated));
        behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_that_the_counter_would_repeat_collide() {
        let mut finder = SequenceCollisionFinder::default();
        for (path, repeated, behind) in [
            ("/q", 4..9, None),
            ("/q/2027010412", 0..0, None),
            ("/q/item-0000000003", 1..3, None),
            ("/q/item-0000000003/0000000002", 0..0, Some(2)),
            ("/q/skipped/item-0000000005", 0..0, None),
            ("/q/item-0000000004", 0..0, Some(5)),
            ("/q/item-0000000008", 0..0, None),
        ] {
            assert_eq!(finder.visit(path, repeated), behind, "{path}");
        }
    }
}
