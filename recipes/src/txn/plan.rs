//! Translates a transaction's reads and writes into the operations of one multi, and classifies their failures. This
//! module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use menagerie_core::client::{MultiBuilder, Version};
use menagerie_core::wire::{CreateMode, ErrorCode};

use super::transaction::{BufferedWrite, ReadSetEntry, ReadWriteSet};

/// One operation of a commit's multi.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CommitOp {
    /// Checks that the znode still has the version that was read.
    Check(i32),
    Set(Bytes, Version),
    Delete(Version),
    Create(Bytes),
    /// Checks that the znode is still absent by creating it. Always followed by [`CommitOp::ProbeDelete`].
    ProbeCreate,
    ProbeDelete,
}

/// The operations of a commit with their paths, in order.
pub(super) type CommitPlan = Vec<(String, CommitOp)>;

/// Returns the paths that were written but not read. Their existence determines which operation is needed.
pub(super) fn blind_writes(rw_set: &ReadWriteSet) -> impl Iterator<Item = &String> {
    rw_set.writes.keys().filter(|path| !rw_set.reads.contains_key(*path))
}

/// Builds the operations of a commit. `present` says whether each path from `blind_writes` exists.
pub(super) fn plan(rw_set: &ReadWriteSet, present: &BTreeMap<String, bool>) -> CommitPlan {
    let (mut checks, mut sets, mut deletes, mut creates) =
        (CommitPlan::new(), CommitPlan::new(), CommitPlan::new(), CommitPlan::new());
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
            (Some(BufferedWrite::Put(data)), Some(version)) => (&mut sets, CommitOp::Set(data.clone(), version)),
            (Some(BufferedWrite::Put(data)), None) => (&mut creates, CommitOp::Create(data.clone())),
            (Some(BufferedWrite::Delete), Some(version)) => (&mut deletes, CommitOp::Delete(version)),
            // A check treats version -1 as "any version". Rewrite the data instead, which advances the version and
            // makes concurrent readers retry.
            (None, Some(version @ Version::Is(-1))) => match rw_set.reads.get(path) {
                Some(ReadSetEntry::Present { data, .. }) => (&mut sets, CommitOp::Set(data.clone(), version)),
                _ => continue,
            },
            (None, Some(Version::Is(version))) => (&mut checks, CommitOp::Check(version)),
            // The znode is absent, so there is nothing to delete and no version to check.
            _ => continue,
        };
        list.push((path.clone(), op));
    }
    // Delete children before their parents.
    deletes.reverse();
    let probes = absent.into_iter().filter(|path| !creates.iter().any(|(created, _)| created == *path));
    let probes: CommitPlan =
        probes.flat_map(|path| [CommitOp::ProbeCreate, CommitOp::ProbeDelete].map(|op| (path.clone(), op))).collect();
    [checks, sets, probes, deletes, creates].concat()
}

/// Appends the plan's operations to `multi`.
pub(super) fn append_to(plan: &CommitPlan, multi: MultiBuilder) -> MultiBuilder {
    plan.iter().fold(multi, |multi, (path, op)| match op {
        CommitOp::Check(version) => multi.check(path, Version::Is(*version)),
        CommitOp::Set(data, version) => multi.set_data(path, data.clone(), *version),
        CommitOp::Delete(version) => multi.delete(path, *version),
        CommitOp::Create(data) => multi.create(path, data.clone(), CreateMode::Persistent),
        CommitOp::ProbeCreate => multi.create(path, "", CreateMode::Persistent),
        CommitOp::ProbeDelete => multi.delete(path, Version::Any),
    })
}

/// Returns `true` if `code` means that another client caused a conflict, rather than a permanent failure.
pub(super) fn is_conflict(op: &CommitOp, code: ErrorCode) -> bool {
    match op {
        CommitOp::Create(_) => code == ErrorCode::NodeExists,
        CommitOp::ProbeCreate => matches!(code, ErrorCode::NodeExists | ErrorCode::NoNode),
        CommitOp::Check(_) | CommitOp::Set(..) | CommitOp::Delete(_) | CommitOp::ProbeDelete => {
            matches!(code, ErrorCode::BadVersion | ErrorCode::NoNode)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn present(version: i32) -> ReadSetEntry {
        ReadSetEntry::Present { data: Bytes::new(), version }
    }

    fn absent(highest: &str) -> ReadSetEntry {
        ReadSetEntry::Absent { highest: highest.to_owned() }
    }

    fn put(data: &'static str) -> BufferedWrite {
        BufferedWrite::Put(data.into())
    }

    fn rw_set(reads: &[(&str, ReadSetEntry)], writes: &[(&str, BufferedWrite)]) -> ReadWriteSet {
        let own = |path: &&str| (*path).to_owned();
        ReadWriteSet {
            reads: reads.iter().map(|(path, seen)| (own(path), seen.clone())).collect(),
            writes: writes.iter().map(|(path, write)| (own(path), write.clone())).collect(),
        }
    }

    fn planned(rw_set: &ReadWriteSet, existing: &[&str]) -> Vec<(String, CommitOp)> {
        let existing = existing.iter().map(|path| ((*path).to_owned(), true)).collect();
        plan(rw_set, &existing)
    }

    fn op(path: &str, op: CommitOp) -> (String, CommitOp) {
        (path.to_owned(), op)
    }

    #[test]
    fn each_read_is_validated_by_the_operation_on_its_path() {
        let rw_set = rw_set(
            &[("/read", present(3)), ("/set", present(4)), ("/gone", present(5)), ("/new", absent("/new"))],
            &[("/set", put("s")), ("/gone", BufferedWrite::Delete), ("/new", put("n"))],
        );
        let expected = [
            op("/read", CommitOp::Check(3)),
            op("/set", CommitOp::Set("s".into(), Version::Is(4))),
            op("/gone", CommitOp::Delete(Version::Is(5))),
            op("/new", CommitOp::Create("n".into())),
        ];
        assert_eq!(planned(&rw_set, &[]), expected);
    }

    #[test]
    fn parents_are_created_first_and_deleted_last() {
        let made = rw_set(
            &[],
            &[("/a", put("")), ("/a/b", put("")), ("/x", BufferedWrite::Delete), ("/x/y", BufferedWrite::Delete)],
        );
        let paths = |existing: &[&str]| planned(&made, existing).into_iter().map(|(path, _)| path).collect::<Vec<_>>();
        assert_eq!(paths(&["/x", "/x/y"]), ["/x/y", "/x", "/a", "/a/b"]);
        // A blind write to an existing znode is a set. A missing znode gets no delete; the committer adds a probe.
        assert_eq!(planned(&made, &["/a"])[0], op("/a", CommitOp::Set(Bytes::new(), Version::Any)));
        assert_eq!(paths(&["/a"]), ["/a", "/a/b"]);
    }

    #[test]
    fn absence_is_probed_at_highest_missing_ancestor_unless_created() {
        let read = rw_set(&[("/a/b/c", absent("/a/b")), ("/a/b/d", absent("/a/b"))], &[("/x", put(""))]);
        let expected = [
            op("/a/b", CommitOp::ProbeCreate),
            op("/a/b", CommitOp::ProbeDelete),
            op("/x", CommitOp::Set(Bytes::new(), Version::Any)),
        ];
        let mut steps = planned(&read, &["/x"]);
        steps.sort_by_key(|(path, _)| path.clone());
        assert_eq!(steps, expected);
        let filled = rw_set(&[("/a/b/c", absent("/a/b"))], &[("/a/b", put("")), ("/a/b/c", put(""))]);
        assert_eq!(
            planned(&filled, &[]),
            [op("/a/b", CommitOp::Create(Bytes::new())), op("/a/b/c", CommitOp::Create(Bytes::new()))]
        );
    }

    #[test]
    fn missing_parent_and_non_empty_znode_are_not_conflicts() {
        let create = CommitOp::Create(Bytes::new());
        assert!(is_conflict(&create, ErrorCode::NodeExists) && !is_conflict(&create, ErrorCode::NoNode));
        assert!(is_conflict(&CommitOp::Delete(Version::Any), ErrorCode::NoNode));
        assert!(!is_conflict(&CommitOp::Delete(Version::Any), ErrorCode::NotEmpty));
        assert!(
            is_conflict(&CommitOp::Check(1), ErrorCode::BadVersion)
                && !is_conflict(&CommitOp::Check(1), ErrorCode::NoAuth)
        );
    }
}
