//! The znode naming schemes that a queue can use.

use bytes::Bytes;

use super::framing::{frame, unframe};
use super::item_name::{QueueItemAttributes, QueueItemName};
use crate::common::codec::{DynCodec, decode_catching_panic};
use crate::common::error::Error;
use crate::common::number;

/// The naming scheme of a queue's znodes, which determines its features and the libraries that can share it.
///
/// All users of a queue must use the same layout.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::queue::{QueueLayout, Queue};
/// let queue = Queue::<String>::at("/jobs").on(&client).layout(QueueLayout::Kazoo);
/// queue.put(&"sweep".to_owned()).priority(5).await?;
/// assert_eq!(client.get_children("/jobs/entries").await?, ["entry-005-0000000000"]);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum QueueLayout {
    /// Apache Curator's `DistributedQueue`: `<queue>/queue-<sequence>`.
    ///
    /// Locks are in `<queue>-locks` unless [`Queue::locks`](super::Queue::locks) sets another path. In all Curator
    /// layouts and in the `Kazoo` layout, the items and locks directories are persistent by default, because these
    /// libraries create them once and then assume that they exist.
    #[default]
    Curator,
    /// Apache Curator's `DistributedPriorityQueue`: `queue-<sign><8 hex digits><sequence>`.
    ///
    /// Supports any `i32` priority. The default is 0.
    ///
    /// If a Curator 5.4.0 consumer with a lock path throws an exception, its default error mode requeues the item as
    /// `queue-<sequence>`, without the priority. Such an item gets the default priority here.
    CuratorPriority,
    /// Apache Curator's `DistributedDelayQueue`: `queue-|<hex of Unix time in ms>|<sequence>`.
    ///
    /// Supports delays. Items are delivered in order of their due times. An item that a Curator consumer has requeued
    /// as `queue-<sequence>` is due immediately.
    CuratorDelay,
    /// Apache Curator's `DistributedIdQueue`: `queue-|<id>|<sequence>`.
    ///
    /// Supports IDs. Any `/` or `|` in an ID is replaced by `_`, as in Curator. The original ID is not stored, so
    /// [`Queue::remove`](super::Queue::remove) treats `us/1`, `us|1` and `us_1` as the same ID.
    CuratorId,
    /// Kazoo's `LockingQueue`: `<queue>/entries/entry-<3 digits of priority>-<sequence>`.
    ///
    /// Supports priorities from 0 to 999. The default is 100. Locks are in `<queue>/taken`.
    Kazoo,
    /// Kazoo's `Queue`: `<queue>/entry-<3 digits of priority>-<sequence>`.
    ///
    /// Supports priorities from 0 to 999. The default is 100. Kazoo's consumers of this queue do not use locks, so they
    /// can take an item that a consumer of this crate is processing, whose acknowledgement then fails.
    KazooPlain,
    /// ZooKeeper's own queue recipe and Curator's `SimpleDistributedQueue`: `<queue>/qn-<sequence>`.
    ///
    /// Payloads are not framed. These libraries do not use locks and take an item by deleting it. They can therefore
    /// take an item that a consumer of this crate is processing, whose acknowledgement then fails.
    ZooKeeper,
    /// This crate's own layout, which supports priorities, delays and IDs together.
    ///
    /// Items are named `<queue>/items/item-<sign><8 hex digits>-<12 hex digits of time>|<id>|<sequence>`.
    Native,
}

impl QueueLayout {
    /// All layouts.
    pub const ALL: &'static [QueueLayout] = &[
        QueueLayout::Curator,
        QueueLayout::CuratorPriority,
        QueueLayout::CuratorDelay,
        QueueLayout::CuratorId,
        QueueLayout::Kazoo,
        QueueLayout::KazooPlain,
        QueueLayout::ZooKeeper,
        QueueLayout::Native,
    ];

    /// Returns the name of the items directory, or `None` if items are direct children of the queue's znode.
    pub(super) fn directory(self) -> Option<&'static str> {
        match self {
            QueueLayout::Kazoo => Some("entries"),
            QueueLayout::Native => Some("items"),
            _ => None,
        }
    }

    /// Returns `true` if `name`, a child of the queue's znode, belongs to a different layout.
    pub(super) fn is_foreign(self, name: &str) -> bool {
        !self.owns_child(name) && QueueLayout::ALL.iter().any(|other| other.owns_child(name))
    }

    fn owns_child(self, name: &str) -> bool {
        self.directory().map_or_else(|| self.parse(name).is_some(), |directory| directory == name)
    }

    /// Returns the name of a new item, without its sequence number.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if this layout cannot represent the attributes.
    pub(super) fn prefix(self, attributes: &QueueItemAttributes) -> Result<String, Error> {
        let (has_priority, has_due, has_id) = match self {
            QueueLayout::Curator | QueueLayout::ZooKeeper => (false, false, false),
            QueueLayout::CuratorPriority | QueueLayout::Kazoo | QueueLayout::KazooPlain => (true, false, false),
            QueueLayout::CuratorDelay => (false, true, false),
            QueueLayout::CuratorId => (false, false, true),
            QueueLayout::Native => (true, true, true),
        };
        let unsupported = [
            ("priorities", !has_priority && attributes.priority.is_some()),
            ("delays", !has_due && attributes.due_ms != 0),
            ("ids", !has_id && attributes.id.is_some()),
        ];
        if let Some((feature, _)) = unsupported.iter().find(|(_, is_unsupported)| *is_unsupported) {
            return Err(Error::Invalid(format!("queue layout {self:?} does not support {feature}")));
        }
        let (priority, due) = (attributes.priority.unwrap_or(0), attributes.due_ms);
        let id = attributes.id.as_deref().map(|id| self.escape_id(id)).transpose()?.unwrap_or_default();
        match self {
            QueueLayout::Curator => Ok("queue-".to_owned()),
            QueueLayout::CuratorPriority => Ok(format!("queue-{}", ordered_hex(priority))),
            // Curator's `DistributedDelayQueue` treats an item as due if its time does not fit a Java `long`.
            QueueLayout::CuratorDelay => Ok(format!("queue-|{:08X}|", due.min(i64::MAX.cast_unsigned()))),
            QueueLayout::CuratorId => Ok(format!("queue-|{id}|")),
            QueueLayout::Kazoo | QueueLayout::KazooPlain => match attributes.priority.unwrap_or(KAZOO_DEFAULT_PRIORITY)
            {
                priority @ 0..=999 => Ok(format!("entry-{priority:03}-")),
                priority => Err(Error::Invalid(format!("Kazoo priority {priority} is outside 0..=999"))),
            },
            QueueLayout::ZooKeeper => Ok("qn-".to_owned()),
            QueueLayout::Native if id.contains(['/', '|']) => {
                Err(Error::Invalid(format!("item id {id:?} contains / or |")))
            }
            QueueLayout::Native => Ok(format!("item-{}-{due:012X}|{id}|", ordered_hex(priority))),
        }
    }

    /// Returns `id` in the form in which it appears in item names. Rejects the empty ID, which encodes "no ID".
    pub(super) fn escape_id(self, id: &str) -> Result<String, Error> {
        if id.is_empty() {
            return Err(Error::Invalid("a queue item's id must not be empty".to_owned()));
        }
        Ok(if self == QueueLayout::CuratorId { id.replace(['/', '|'], "_") } else { id.to_owned() })
    }

    /// Parses an item name. Returns `None` if `name` is not an item of this layout.
    pub(super) fn parse(self, name: &str) -> Option<QueueItemName> {
        let requeues_under_plain_name = matches!(self, QueueLayout::CuratorPriority | QueueLayout::CuratorDelay);
        if requeues_under_plain_name && let Some(item) = QueueLayout::Curator.parse(name) {
            return Some(item);
        }
        let rest = name.strip_prefix(match self {
            QueueLayout::Kazoo | QueueLayout::KazooPlain => "entry-",
            QueueLayout::ZooKeeper => "qn-",
            QueueLayout::Native => "item-",
            _ => "queue-",
        })?;
        let mut attributes = QueueItemAttributes { priority: Some(0), ..QueueItemAttributes::default() };
        let sequence = match self {
            QueueLayout::Curator | QueueLayout::ZooKeeper => rest,
            QueueLayout::CuratorPriority => {
                let (hex, sequence) = rest.split_at_checked(9)?;
                attributes.priority = Some(parse_ordered_hex(hex)?);
                sequence
            }
            QueueLayout::CuratorDelay => {
                let (due, sequence) = rest.strip_prefix('|')?.split_once('|')?;
                attributes.due_ms = u64::from_str_radix(due, 16).ok()?;
                sequence
            }
            QueueLayout::CuratorId => {
                let (id, sequence) = rest.strip_prefix('|')?.split_once('|')?;
                attributes.id = Some(id.to_owned());
                sequence
            }
            QueueLayout::Kazoo | QueueLayout::KazooPlain => {
                let (priority, sequence) = rest.split_once('-')?;
                attributes.priority = Some(priority.parse().ok()?);
                sequence
            }
            QueueLayout::Native => {
                let (hex, rest) = rest.split_at_checked(9)?;
                attributes.priority = Some(parse_ordered_hex(hex)?);
                let (due, rest) = rest.strip_prefix('-')?.split_once('|')?;
                attributes.due_ms = u64::from_str_radix(due, 16).ok()?;
                let (id, sequence) = rest.split_once('|')?;
                attributes.id = (!id.is_empty()).then(|| id.to_owned());
                sequence
            }
        };
        // Servers append at least ten digits. Accepting fewer would let a name without a priority parse as a name with
        // one.
        let stem_len = name.len() - sequence.len();
        let sequence = number::parse(sequence).filter(|_| sequence.len() >= 10)?;
        Some(QueueItemName { name: name.to_owned(), attributes, sequence, stem_len })
    }

    /// Returns the item name `name` with its due time replaced by `due_ms`.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if this layout does not support delays, or if `name` is not an item.
    pub(super) fn postpone(self, name: &str, due_ms: u64) -> Result<String, Error> {
        let item = self.parse(name).ok_or_else(|| Error::Invalid(format!("{name} is not a queue item")))?;
        let priority = item.attributes.priority.filter(|_| self == QueueLayout::Native);
        let stem = self.prefix(&QueueItemAttributes { priority, due_ms, id: item.attributes.id })?;
        Ok(stem + name.get(item.stem_len..).unwrap_or_default())
    }

    /// Returns the part of an item name before the sequence number. The name may have a suffix after the number, as
    /// some dead letters do.
    pub(super) fn stem(self, name: &str) -> Option<&str> {
        let ends = std::iter::once(name.len()).chain(name.rmatch_indices('-').map(|(at, _)| at));
        ends.filter_map(|end| name.get(..end)).find_map(|name| name.get(..self.parse(name)?.stem_len))
    }

    /// Returns `true` if due times determine the delivery order, instead of only delaying items.
    pub(super) fn sorts_by_due_time(self) -> bool {
        self == QueueLayout::CuratorDelay
    }

    pub(super) fn wrap(self, payload: Bytes) -> Bytes {
        if self.is_framed() { frame(&payload) } else { payload }
    }

    /// Decodes an item's payloads, or returns a description of the error.
    ///
    /// The result has at least one payload, and more if Apache Curator put a batch.
    pub(super) fn read<T>(self, codec: &DynCodec<T>, data: &Bytes) -> Result<Vec<T>, String> {
        let data = data.clone();
        let all = if self.is_framed() { unframe(data)? } else { vec![data] };
        let read = all.iter().map(|bytes| decode_catching_panic(codec, bytes).map_err(|error| error.to_string()));
        let payloads = read.collect::<Result<Vec<_>, _>>()?;
        if payloads.is_empty() { Err("the item has no payload".to_owned()) } else { Ok(payloads) }
    }

    fn is_framed(self) -> bool {
        !matches!(self, QueueLayout::Kazoo | QueueLayout::KazooPlain | QueueLayout::ZooKeeper | QueueLayout::Native)
    }

    /// Returns `true` if consumers that use other libraries also use the locks directory.
    pub(super) fn shares_locks(self) -> bool {
        !matches!(self, QueueLayout::KazooPlain | QueueLayout::ZooKeeper | QueueLayout::Native)
    }
}

const KAZOO_DEFAULT_PRIORITY: i32 = 100;

/// Formats `number` as nine characters that sort lexicographically in numeric order.
fn ordered_hex(number: i32) -> String {
    format!("{}{number:08X}", u8::from(number >= 0))
}

fn parse_ordered_hex(hex: &str) -> Option<i32> {
    u32::from_str_radix(hex.get(1..)?, 16).ok().map(|number| number as i32)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use super::*;

    fn attributes(priority: Option<i32>, due_ms: u64, id: Option<&str>) -> QueueItemAttributes {
        QueueItemAttributes { priority, due_ms, id: id.map(str::to_owned) }
    }

    #[test]
    fn item_names_match_other_libraries() {
        let name = |layout: QueueLayout, attributes| layout.prefix(&attributes).unwrap();
        assert_eq!(name(QueueLayout::Curator, attributes(None, 0, None)), "queue-");
        assert_eq!(name(QueueLayout::CuratorPriority, attributes(Some(5), 0, None)), "queue-100000005");
        assert_eq!(name(QueueLayout::CuratorPriority, attributes(Some(-1), 0, None)), "queue-0FFFFFFFF");
        assert_eq!(name(QueueLayout::CuratorDelay, attributes(None, 0x18F_0000_0000, None)), "queue-|18F00000000|");
        assert_eq!(name(QueueLayout::CuratorId, attributes(None, 0, Some("a/b|c"))), "queue-|a_b_c|");
        assert_eq!(name(QueueLayout::Kazoo, attributes(None, 0, None)), "entry-100-");
        assert_eq!(name(QueueLayout::ZooKeeper, attributes(None, 0, None)), "qn-");
    }

    /// Regression test: Curator could not parse the due time for `Duration::MAX`, and delivered the item at once.
    #[test]
    fn curator_due_time_fits_a_java_long() {
        let name = QueueLayout::CuratorDelay.prefix(&attributes(None, u64::MAX, None)).unwrap();
        assert_eq!(name, "queue-|7FFFFFFFFFFFFFFF|");
    }

    #[test]
    fn item_names_round_trip_with_any_sequence_number() {
        let cases = [
            (QueueLayout::Curator, attributes(None, 0, None)),
            (QueueLayout::CuratorPriority, attributes(Some(-7), 0, None)),
            (QueueLayout::CuratorDelay, attributes(None, 77, None)),
            (QueueLayout::CuratorId, attributes(None, 0, Some("x-1"))),
            (QueueLayout::Kazoo, attributes(Some(7), 0, None)),
            (QueueLayout::KazooPlain, attributes(Some(999), 0, None)),
            (QueueLayout::ZooKeeper, attributes(None, 0, None)),
            (QueueLayout::Native, attributes(Some(i32::MIN), 1 << 42, Some("x-1"))),
            (QueueLayout::Native, attributes(Some(3), 0, None)),
        ];
        for (layout, attributes) in cases {
            for (sequence, number) in [("0000000042", 42), ("-2147483648", 1 << 31)] {
                let name = format!("{}{sequence}", layout.prefix(&attributes).unwrap());
                let item = layout.parse(&name).unwrap();
                let stem = name.strip_suffix(sequence);
                assert_eq!((layout.stem(&name), layout.stem(&format!("{name}-0a1b-2c"))), (stem, stem));
                assert_eq!(item.sequence, number);
                let read = QueueItemAttributes { priority: attributes.priority.or(Some(0)), ..attributes.clone() };
                assert_eq!((item.attributes, item.name), (read, name));
            }
        }
        for foreign in ["_r_0", "queue-", "entry-5", "item-", "queue-x", "\u{fc}"] {
            for &layout in QueueLayout::ALL {
                assert_eq!(layout.parse(foreign), None, "{layout:?} {foreign}");
            }
        }
    }

    #[test]
    fn unsupported_attributes_are_rejected() {
        for (layout, attributes) in [
            (QueueLayout::Curator, attributes(Some(1), 0, None)),
            (QueueLayout::CuratorPriority, attributes(None, 1, None)),
            (QueueLayout::CuratorDelay, attributes(None, 0, Some("x"))),
            (QueueLayout::Kazoo, attributes(Some(1000), 0, None)),
            (QueueLayout::Native, attributes(None, 0, Some("a/b"))),
        ] {
            assert_matches!(layout.prefix(&attributes), Err(Error::Invalid(_)), "{layout:?}");
        }
    }
}
