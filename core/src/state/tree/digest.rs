//! Znode digests, compatible with version 2 of ZooKeeper's `DigestCalculator`. The tree's digest is the sum of the
//! digests of its znodes.

use std::sync::LazyLock;

use crc32fast::Hasher;

use crate::wire::StatPersisted;

/// A hasher without input. Cloning it skips the CPU feature detection of `Hasher::new`, and a write needs six hashers.
static EMPTY_HASHER: LazyLock<Hasher> = LazyLock::new(Hasher::new);

/// Returns the digest of one znode, or 0 for a znode under `/zookeeper/`. The root's path is hashed as the empty
/// string.
pub fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> u64 {
    let path = if path == "/" { "" } else { path };
    with_stat(path, body_crc(path, data), stat)
}

/// Returns the CRC-32 of path and data, the part of the digest that does not depend on the stat.
pub(super) fn body_crc(path: &str, data: Option<&[u8]>) -> u32 {
    let mut crc = EMPTY_HASHER.clone();
    crc.update(path.as_bytes());
    crc.update(data.unwrap_or_default());
    crc.finalize()
}

/// Returns the digest of a znode whose path and data have the CRC `body_crc`, or 0 for a znode under `/zookeeper/`.
pub(super) fn with_stat(path: &str, body_crc: u32, stat: &StatPersisted) -> u64 {
    if is_system(path) { 0 } else { of_stat(body_crc, stat) }
}

/// Returns whether `path` is under `/zookeeper/` and therefore excluded from the digest.
pub(super) fn is_system(path: &str) -> bool {
    path.starts_with("/zookeeper/")
}

/// Returns the digest of a znode from the CRC of its path and data, and its stat. Unlike [`with_stat`], it does not
/// check whether the znode is excluded from the digest.
pub(super) fn of_stat(body_crc: u32, stat: &StatPersisted) -> u64 {
    // Continuing from a CRC is the same as using a new hasher with that CRC XORed into the first four bytes.
    let mut bytes = stat_bytes(stat);
    for (byte, mask) in bytes.iter_mut().zip(body_crc.to_le_bytes()) {
        *byte ^= mask;
    }
    let mut crc = EMPTY_HASHER.clone();
    crc.update(&bytes);
    u64::from(crc.finalize())
}

/// Serialises `stat` for hashing. The field order differs from the jute record: `pzxid` comes third.
fn stat_bytes(stat: &StatPersisted) -> [u8; 60] {
    let mut bytes = [0; 60];
    let longs = [stat.czxid.0, stat.mzxid.0, stat.pzxid.0, stat.ctime, stat.mtime];
    for (chunk, value) in bytes.as_chunks_mut().0.iter_mut().zip(longs) {
        *chunk = value.to_be_bytes();
    }
    let ints = [stat.version, stat.cversion, stat.aversion];
    for (chunk, value) in bytes[40..].as_chunks_mut().0.iter_mut().zip(ints) {
        *chunk = value.to_be_bytes();
    }
    bytes[52..].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are ZooKeeper's digests for the two znodes of an empty tree that are included in its digest.
    #[test]
    fn initial_znode_digests_match_zookeeper() {
        let stat = StatPersisted::default();
        assert_eq!(node_digest("/", Some(b""), &stat), 0x0412_8908);
        assert_eq!(node_digest("/zookeeper", Some(b""), &stat), 0x4db4_4d58);
        assert_eq!(node_digest("/zookeeper/quota", Some(b"x"), &stat), 0);
    }

    proptest::proptest! {
        #[test]
        fn digest_is_the_crc_of_path_data_and_stat(data: Vec<u8>, czxid: i64) {
            let stat = StatPersisted { czxid: crate::wire::Zxid(czxid), ..StatPersisted::default() };
            let input = [b"/a", &data[..], &stat_bytes(&stat)].concat();
            assert_eq!(node_digest("/a", Some(&data), &stat), u64::from(crc32fast::hash(&input)));
        }
    }
}
