//! The operations of a migration step, and their checksum.

use bytes::Bytes;
use menagerie_core::client::{MultiBuilder, Version};
use menagerie_core::wire::CreateMode;

use crate::common::fnv::FnvHasher;

/// A list of operations that are applied atomically and in order.
///
/// Each operation sees the effects of the earlier ones.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # client.create("/till", "7", CreateMode::Persistent).await?;
/// use menagerie_recipes::Migration;
/// let migration = Migration::at("/migrations", "shop").on(&client);
/// // The step is atomic: it fails as a whole if `/till` is no longer at version 0.
/// let migration = migration
///     .step("1-tills", |step| step.delete("/till", 0).create("/tills", "").create("/tills/one", "7"));
/// migration.apply().await?;
/// assert!(client.exists("/till").await?.is_none());
/// assert_eq!(client.get_data("/tills/one").await?.0, "7");
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "return the step from the closure, or its operations are lost"]
pub struct ZnodeMigrationStep {
    pub(super) name: String,
    operations: Vec<ZnodeMigrationOp>,
}

#[derive(Debug, Clone)]
struct ZnodeMigrationOp {
    kind: ZnodeMigrationOpKind,
    path: String,
    data: Bytes,
    version: Version,
}

/// The type of an operation. The discriminants are part of the stored checksum and must not change.
#[derive(Debug, Clone, Copy)]
enum ZnodeMigrationOpKind {
    Create = 1,
    SetData = 2,
    Delete = 3,
    Check = 4,
}

impl ZnodeMigrationStep {
    pub(super) fn new(name: String) -> Self {
        ZnodeMigrationStep { name, operations: Vec::new() }
    }

    /// Adds an operation that creates a persistent znode with the client's default ACL.
    ///
    /// The parent must already exist or be created by an earlier operation.
    pub fn create(self, path: impl Into<String>, data: impl Into<Bytes>) -> Self {
        self.with(ZnodeMigrationOpKind::Create, path.into(), data.into(), Version::Any)
    }

    /// Adds an operation that sets a znode's data, provided that the znode is at `version`.
    pub fn set_data(self, path: impl Into<String>, data: impl Into<Bytes>, version: impl Into<Version>) -> Self {
        self.with(ZnodeMigrationOpKind::SetData, path.into(), data.into(), version.into())
    }

    /// Adds an operation that deletes a znode, provided that the znode is at `version` and has no children.
    pub fn delete(self, path: impl Into<String>, version: impl Into<Version>) -> Self {
        self.with(ZnodeMigrationOpKind::Delete, path.into(), Bytes::new(), version.into())
    }

    /// Adds a check that a znode exists and is at `version`.
    pub fn check(self, path: impl Into<String>, version: impl Into<Version>) -> Self {
        self.with(ZnodeMigrationOpKind::Check, path.into(), Bytes::new(), version.into())
    }

    fn with(mut self, kind: ZnodeMigrationOpKind, path: String, data: Bytes, version: Version) -> Self {
        self.operations.push(ZnodeMigrationOp { kind, path, data, version });
        self
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.operations.iter().map(|operation| operation.path.as_str())
    }

    pub(super) fn append_to(&self, multi: MultiBuilder) -> MultiBuilder {
        self.operations.iter().fold(multi, |multi, ZnodeMigrationOp { kind, path, data, version }| match kind {
            ZnodeMigrationOpKind::Create => multi.create(path, data.clone(), CreateMode::Persistent),
            ZnodeMigrationOpKind::SetData => multi.set_data(path, data.clone(), *version),
            ZnodeMigrationOpKind::Delete => multi.delete(path, *version),
            ZnodeMigrationOpKind::Check => multi.check(path, *version),
        })
    }

    /// Returns a hash of the step's operations. The step's name is not included.
    pub(super) fn checksum(&self) -> u64 {
        let mut sum = FnvHasher::new();
        for ZnodeMigrationOp { kind, path, data, version } in &self.operations {
            sum.add(&[*kind as u8]);
            for field in [path.as_bytes(), data] {
                // The length prefix keeps field boundaries unambiguous.
                sum.add(&(field.len() as u64).to_be_bytes());
                sum.add(field);
            }
            let version = match version {
                Version::Any => -1,
                Version::Is(version) => i64::from(*version),
            };
            sum.add(&version.to_be_bytes());
        }
        sum.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step() -> ZnodeMigrationStep {
        ZnodeMigrationStep::new("s".to_owned())
    }

    #[test]
    fn different_steps_have_different_checksums() {
        let steps = [
            step(),
            step().create("/a", "b"),
            step().create("/ab", ""),
            step().create("/a", "c"),
            step().create("/a", "b").create("/b", ""),
            step().create("/b", "").create("/a", "b"),
            step().set_data("/a", "b", Version::Any),
            step().set_data("/a", "b", 0),
            step().delete("/a", Version::Any),
            step().check("/a", Version::Any),
        ];
        let mut sums: Vec<u64> = steps.iter().map(ZnodeMigrationStep::checksum).collect();
        sums.sort_unstable();
        sums.dedup();
        assert_eq!(sums.len(), steps.len());
    }

    /// Checks that step checksums, which are stored in znodes, never change. The expected values were computed by an
    /// independent implementation.
    #[test]
    fn checksum_is_stable_across_releases() {
        assert_eq!(step().create("/a", "b").checksum(), 0xc032_238b_85f2_50fd);
        assert_eq!(step().set_data("/a", "b", 0).delete("/b", Version::Any).checksum(), 0x648e_84b3_bf93_3e7c);
    }
}
