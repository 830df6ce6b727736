//! Translates a transaction's reads and writes into the operations of one multi, and classifies their failures. This
//! module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use menagerie_core::client::{MultiBuilder, Version};
use menagerie_core::wire::{CreateMode, ErrorCode};

use super::transaction::{OptimisticTxnBufferedWrite, ReadSetEntry, ReadWriteSet};

/// One operation of a commit's multi.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OptimisticCommitOp {
    /// Checks that the znode still has the version that was read.
    Check(i32),
    /// Writes the data, which is null if it is `None`.
    Set(Option<Bytes>, Version),
    Delete(Version),
    Create(Bytes),
    /// Checks that the znode is still absent by creating it. Always followed by [`OptimisticCommitOp::ProbeDelete`].
    ProbeCreate,
    ProbeDelete,
}

/// The operations of a commit with their paths, in order.
pub(super) type OptimisticCommitOps = Vec<(String, OptimisticCommitOp)>;

/// Returns the paths that were written but not read. Their existence determines which operation is needed.
pub(super) fn blind_writes(rw_set: &ReadWriteSet) -> impl Iterator<Item = &String> {
    rw_set.writes.keys().filter(|path| !rw_set.reads.contains_key(*path))
}

/// Builds the operations of a commit. `present` says whether each path from `blind_writes` exists.
pub(super) fn plan(rw_set: &ReadWriteSet, present: &BTreeMap<String, bool>) -> OptimisticCommitOps {
    use OptimisticCommitOp::{Check, Create, Delete, ProbeCreate, ProbeDelete, Set};
    let [mut checks, mut sets, mut deletes, mut creates]: [OptimisticCommitOps; 4] = Default::default();
    let mut absent = BTreeSet::new();
    let paths: BTreeSet<_> = rw_set.reads.keys().chain(rw_set.writes.keys()).collect();
    for path in paths {
        let version = match rw_set.reads.get(path) {
            Some(ReadSetEntry::Present { version, .. }) => Some(Version::Is(*version)),
            Some(ReadSetEntry::Absent { highest }) => {
                absent.insert(highest);
                None
            }
            None => present.get(path).copied().unwrap_or(false).then_some(Version::Any),
        };
        let (list, op) = match (rw_set.writes.get(path), version) {
            (Some(OptimisticTxnBufferedWrite::Put(data)), Some(version)) => {
                (&mut sets, Set(Some(data.clone()), version))
            }
            (Some(OptimisticTxnBufferedWrite::Put(data)), None) => (&mut creates, Create(data.clone())),
            (Some(OptimisticTxnBufferedWrite::Delete), Some(version)) => (&mut deletes, Delete(version)),
            // A check treats version -1 as "any version". Rewrite the data instead, which advances the version and
            // makes concurrent readers retry.
            (None, Some(version @ Version::Is(-1))) => match rw_set.reads.get(path) {
                Some(ReadSetEntry::Present { data, .. }) => (&mut sets, Set(data.clone(), version)),
                _ => continue,
            },
            (None, Some(Version::Is(version))) => (&mut checks, Check(version)),
            // The znode is absent, so there is nothing to delete and no version to check.
            _ => continue,
        };
        list.push((path.clone(), op));
    }
    // Delete children before their parents.
    deletes.reverse();
    let probes = absent.into_iter().filter(|path| !creates.iter().any(|(created, _)| created == *path));
    let probes: OptimisticCommitOps =
        probes.flat_map(|path| [ProbeCreate, ProbeDelete].map(|op| (path.clone(), op))).collect();
    [checks, sets, probes, deletes, creates].concat()
}

/// Appends the plan's operations to `multi`.
pub(super) fn append_to(plan: &OptimisticCommitOps, multi: MultiBuilder) -> MultiBuilder {
    plan.iter().fold(multi, |multi, (path, op)| match op {
        OptimisticCommitOp::Check(version) => multi.check(path, Version::Is(*version)),
        OptimisticCommitOp::Set(data, version) => multi.set_nullable_data(path, data.clone(), *version),
        OptimisticCommitOp::Delete(version) => multi.delete(path, *version),
        OptimisticCommitOp::Create(data) => multi.create(path, data.clone(), CreateMode::Persistent),
        OptimisticCommitOp::ProbeCreate => multi.create(path, "", CreateMode::Persistent),
        OptimisticCommitOp::ProbeDelete => multi.delete(path, Version::Any),
    })
}

/// Returns `true` if `code` means that another client caused a conflict, rather than a permanent failure.
pub(super) fn is_conflict(op: &OptimisticCommitOp, code: ErrorCode) -> bool {
    use OptimisticCommitOp::{Check, Create, Delete, ProbeCreate, ProbeDelete, Set};
    match op {
        Create(_) => code == ErrorCode::NodeExists,
        ProbeCreate => matches!(code, ErrorCode::NodeExists | ErrorCode::NoNode),
        Check(_) | Set(..) | Delete(_) | ProbeDelete => {
            matches!(code, ErrorCode::BadVersion | ErrorCode::NoNode)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::OptimisticCommitOp::{Check, Create, Delete, ProbeCreate, ProbeDelete, Set};
    use super::*;

    const DELETE: OptimisticTxnBufferedWrite = OptimisticTxnBufferedWrite::Delete;

    fn present(version: i32) -> ReadSetEntry {
        ReadSetEntry::Present { data: None, version }
    }

    fn absent(highest: &str) -> ReadSetEntry {
        ReadSetEntry::Absent { highest: highest.to_owned() }
    }

    fn put(data: &'static str) -> OptimisticTxnBufferedWrite {
        OptimisticTxnBufferedWrite::Put(data.into())
    }

    fn rw_set(reads: &[(&str, ReadSetEntry)], writes: &[(&str, OptimisticTxnBufferedWrite)]) -> ReadWriteSet {
        let own = |path: &&str| (*path).to_owned();
        ReadWriteSet {
            reads: reads.iter().map(|(path, seen)| (own(path), seen.clone())).collect(),
            writes: writes.iter().map(|(path, write)| (own(path), write.clone())).collect(),
        }
    }

    fn planned(rw_set: &ReadWriteSet, existing: &[&str]) -> Vec<(String, OptimisticCommitOp)> {
        let existing = existing.iter().map(|path| ((*path).to_owned(), true)).collect();
        plan(rw_set, &existing)
    }

    fn op(path: &str, op: OptimisticCommitOp) -> (String, OptimisticCommitOp) {
        (path.to_owned(), op)
    }

    #[test]
    fn each_read_is_validated_by_the_operation_on_its_path() {
        let rw_set = rw_set(
            &[("/read", present(3)), ("/set", present(4)), ("/gone", present(5)), ("/new", absent("/new"))],
            &[("/set", put("s")), ("/gone", DELETE), ("/new", put("n"))],
        );
        let expected = [
            op("/read", Check(3)),
            op("/set", Set(Some("s".into()), Version::Is(4))),
            op("/gone", Delete(Version::Is(5))),
            op("/new", Create("n".into())),
        ];
        assert_eq!(planned(&rw_set, &[]), expected);
    }

    #[test]
    fn parents_are_created_first_and_deleted_last() {
        let made = rw_set(&[], &[("/a", put("")), ("/a/b", put("")), ("/x", DELETE), ("/x/y", DELETE)]);
        let paths = |existing: &[&str]| planned(&made, existing).into_iter().map(|(path, _)| path).collect::<Vec<_>>();
        assert_eq!(paths(&["/x", "/x/y"]), ["/x/y", "/x", "/a", "/a/b"]);
        // A blind write to an existing znode is a set. A missing znode gets no delete; the committer adds a probe.
        assert_eq!(planned(&made, &["/a"])[0], op("/a", Set(Some(Bytes::new()), Version::Any)));
        assert_eq!(paths(&["/a"]), ["/a", "/a/b"]);
    }

    #[test]
    fn absence_is_probed_at_highest_missing_ancestor_unless_created() {
        let read = rw_set(&[("/a/b/c", absent("/a/b")), ("/a/b/d", absent("/a/b"))], &[("/x", put(""))]);
        let expected =
            [op("/a/b", ProbeCreate), op("/a/b", ProbeDelete), op("/x", Set(Some(Bytes::new()), Version::Any))];
        let mut steps = planned(&read, &["/x"]);
        steps.sort_by_key(|(path, _)| path.clone());
        assert_eq!(steps, expected);
        let filled = rw_set(&[("/a/b/c", absent("/a/b"))], &[("/a/b", put("")), ("/a/b/c", put(""))]);
        assert_eq!(planned(&filled, &[]), [op("/a/b", Create(Bytes::new())), op("/a/b/c", Create(Bytes::new()))]);
    }

    #[test]
    fn missing_parent_and_non_empty_znode_are_not_conflicts() {
        let create = Create(Bytes::new());
        assert!(is_conflict(&create, ErrorCode::NodeExists) && !is_conflict(&create, ErrorCode::NoNode));
        assert!(is_conflict(&Delete(Version::Any), ErrorCode::NoNode));
        assert!(!is_conflict(&Delete(Version::Any), ErrorCode::NotEmpty));
        assert!(is_conflict(&Check(1), ErrorCode::BadVersion) && !is_conflict(&Check(1), ErrorCode::NoAuth));
    }
}
