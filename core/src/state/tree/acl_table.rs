//! Interned ACLs. Each distinct ACL is stored once and reference-counted by the znodes that use it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use slab::Slab;

use crate::wire::jute::JuteBufMutExt;
use crate::wire::{Acl, Perms};

/// The index of an ACL in the [`AclTable`]. A znode stores this index instead of its own copy of the ACL.
///
/// An index can be reused for another ACL once no znode refers to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AclTableIndex(u32);

impl AclTableIndex {
    /// The index of the open ACL, `world:anyone:cdrwa`, which is always available and is not stored in the table.
    pub(super) const OPEN: AclTableIndex = AclTableIndex(u32::MAX);
}

/// The serial number of an ACL within one tree. Numbers increase and are never reused, so a snapshot in progress can
/// recognise an ACL that was added after it wrote its ACL table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AclSerialNumber(u64);

impl AclSerialNumber {
    /// The number of the open ACL.
    const OPEN: AclSerialNumber = AclSerialNumber(0);

    /// Returns the key that identifies this ACL in a snapshot.
    pub(super) const fn on_disk(self) -> i64 {
        if self.0 == 0 { -1 } else { self.0 as i64 }
    }
}

/// Returns the ACL of a znode whose real ACL is missing from a fuzzy snapshot, until replay sets the real one.
///
/// It grants nothing, whereas an empty ACL would grant everything. No client can set it, because the id is invalid.
pub fn placeholder_acl() -> [Acl; 1] {
    [Acl::new(Perms::default(), "world", "nobody")]
}

/// The ACLs that a tree's znodes use.
#[derive(Debug)]
pub(super) struct AclTable {
    open: Arc<[Acl]>,
    deny_all: Arc<[Acl]>,
    lists: Slab<InternedAcl>,
    /// The index of each ACL, keyed by its jute encoding. Two ACLs are equal exactly when their encodings are.
    by_encoding: BTreeMap<Box<[u8]>, AclTableIndex>,
    /// The total length of the keys of `by_encoding`.
    encoded_bytes: u64,
    next: AclSerialNumber,
    scratch: BytesMut,
}

#[derive(Debug)]
struct InternedAcl {
    acl: Arc<[Acl]>,
    number: AclSerialNumber,
    ref_count: u32,
}

impl AclTable {
    pub(super) fn new() -> Self {
        AclTable {
            open: Acl::open().into(),
            deny_all: Arc::new(placeholder_acl()),
            lists: Slab::new(),
            by_encoding: BTreeMap::new(),
            encoded_bytes: 0,
            next: AclSerialNumber(1),
            scratch: BytesMut::new(),
        }
    }

    /// Returns the ACL at a znode's index. An unused index would be a bug, and yields an ACL that denies everything.
    pub(super) fn get(&self, key: AclTableIndex) -> &Arc<[Acl]> {
        if key == AclTableIndex::OPEN {
            return &self.open;
        }
        self.lists.get(key.0 as usize).map_or(&self.deny_all, |entry| &entry.acl)
    }

    /// Returns the serial number of the ACL at this index.
    pub(super) fn number(&self, key: AclTableIndex) -> AclSerialNumber {
        self.lists.get(key.0 as usize).map_or(AclSerialNumber::OPEN, |entry| entry.number)
    }

    /// Interns `acl`, increments its reference count and returns its index.
    pub(super) fn acquire(&mut self, acl: &[Acl]) -> AclTableIndex {
        // The snapshot loader passes this table's own copy of the open ACL, which saves comparing its strings.
        if std::ptr::eq(acl, self.open.as_ref()) || acl == self.open.as_ref() {
            return AclTableIndex::OPEN;
        }
        self.scratch.clear();
        self.scratch.put_vector(acl);
        if let Some(key) = self.by_encoding.get(self.scratch.as_ref()).copied() {
            if let Some(entry) = self.lists.get_mut(key.0 as usize) {
                entry.ref_count += 1;
            }
            return key;
        }
        let number = self.next;
        self.next = AclSerialNumber(number.0 + 1);
        let key = AclTableIndex(self.lists.insert(InternedAcl { acl: acl.into(), number, ref_count: 1 }) as u32);
        self.by_encoding.insert(self.scratch.as_ref().into(), key);
        self.encoded_bytes += self.scratch.len() as u64;
        key
    }

    /// Decrements an ACL's reference count, and removes the ACL when the count reaches zero.
    pub(super) fn release(&mut self, key: AclTableIndex) {
        let Some(entry) = self.lists.get_mut(key.0 as usize) else {
            return;
        };
        entry.ref_count -= 1;
        if entry.ref_count == 0 {
            self.scratch.clear();
            self.scratch.put_vector(&entry.acl);
            self.by_encoding.remove(self.scratch.as_ref());
            self.encoded_bytes -= self.scratch.len() as u64;
            self.lists.remove(key.0 as usize);
        }
    }

    pub(super) fn encoded_bytes(&self) -> u64 {
        self.encoded_bytes
    }

    /// Returns the number of znodes that have [`placeholder_acl`].
    pub(super) fn placeholder_count(&self) -> usize {
        let mut encoding = BytesMut::new();
        encoding.put_vector(&placeholder_acl());
        let entry = self.by_encoding.get(&encoding[..]).and_then(|key| self.lists.get(key.0 as usize));
        entry.map_or(0, |entry| entry.ref_count as usize)
    }

    /// Returns all ACLs in use except the open ACL, sorted by number.
    pub(super) fn by_number(&self) -> Vec<(AclSerialNumber, Arc<[Acl]>)> {
        let mut lists: Vec<_> = self.lists.iter().map(|(_, entry)| (entry.number, Arc::clone(&entry.acl))).collect();
        lists.sort_unstable_by_key(|(number, _)| *number);
        lists
    }

    /// Returns the number that the next new ACL will get.
    pub(super) fn next_number(&self) -> AclSerialNumber {
        self.next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_is_stored_once_and_freed_with_its_last_reference() {
        let mut table = AclTable::new();
        let mine = [Acl::new(Perms::ALL, "digest", "me:x")];
        assert_eq!(table.acquire(&Acl::open()), AclTableIndex::OPEN);
        let (first, second) = (table.acquire(&mine), table.acquire(&mine));
        assert_eq!((first, table.number(first)), (second, AclSerialNumber(1)));
        assert_eq!(table.get(first).as_ref(), mine);
        table.release(first);
        assert_eq!((table.by_number().len(), table.encoded_bytes()), (1, 26));
        table.release(first);
        assert_eq!((table.by_number().len(), table.encoded_bytes()), (0, 0));
        let again = table.acquire(&mine);
        assert_eq!(table.number(again), AclSerialNumber(2), "ACL numbers must not be reused");
    }
}
