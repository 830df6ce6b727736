//! A subscriber's position in a topic, and the detection of gaps. This module does no I/O.

use std::collections::BTreeMap;

use menagerie_core::wire::{Stat, Zxid};

use super::{TopicResumeToken, TopicStartPosition};
use crate::common::number::{self, SequenceNumber, is_from_counter, synthetic_number};

/// The messages that a subscriber has skipped and not yet reported.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct UnreportedSkippedMessageCount {
    /// The number of messages that are known to have been skipped.
    pub(super) counted: u32,
    /// Whether an unknown number of further messages may have been skipped.
    pub(super) is_open_ended: bool,
}

/// A subscriber's position in a topic's sequence of messages. It determines the next message to deliver, and detects
/// the messages that were skipped.
#[derive(Debug, Default)]
pub(super) struct TopicReaderPosition {
    /// The czxid of the messages directory.
    epoch: i64,
    /// The lowest sequence number that may be delivered next.
    pub(super) next: SequenceNumber,
    /// The highest synthetic number that the next message can have if none was skipped. After the server's counter has
    /// overflowed, each message gets a synthetic number, derived from the zxid of the message before it.
    successor: SequenceNumber,
    pub(super) gap: UnreportedSkippedMessageCount,
}

impl TopicReaderPosition {
    /// Returns the position for `from` in a directory with the given `Stat` and messages.
    pub(super) fn start(from: TopicStartPosition, directory: &Stat, listed: &BTreeMap<SequenceNumber, String>) -> Self {
        let after = |sequence: SequenceNumber| listed.range(sequence..).next().map(|(sequence, _)| *sequence);
        let end = end_of(directory, listed);
        let (epoch, next) = match from {
            TopicStartPosition::Now => (directory.czxid.0, end),
            TopicStartPosition::Beginning => (directory.czxid.0, after(0).unwrap_or(end)),
            TopicStartPosition::Token(token) => (token.epoch, token.sequence + 1),
        };
        let successor = match from {
            // After a counter overflow, a message's number is derived from the previous message's zxid. The token's
            // message is deleted, so that zxid is unknown. Expect the lowest number that can be derived in this
            // directory, so that any higher one is reported as a possible gap.
            TopicStartPosition::Token(token) if !listed.contains_key(&token.sequence) => {
                synthetic_number(Zxid(epoch), 0)
            }
            _ => after(next).unwrap_or_else(|| synthetic_number(directory.mzxid, 0)),
        };
        // After a counter overflow, messages are numbered from the directory's `mzxid`, which starts at its czxid,
        // `epoch`. The lowest such number must not be reported as a gap.
        let successor = successor.max(synthetic_number(Zxid(epoch), 0));
        let mut position =
            TopicReaderPosition { epoch, next, successor, gap: UnreportedSkippedMessageCount::default() };
        position.enter(directory, listed);
        position
    }

    /// Moves to the start of `directory` if its sequence numbers went back, because it was recreated or restored from a
    /// backup. `listed` holds its messages.
    pub(super) fn enter(&mut self, directory: &Stat, listed: &BTreeMap<SequenceNumber, String>) {
        let end = end_of(directory, listed);
        // Once the sequence counter has overflowed, each append writes the directory. All messages so far are therefore
        // numbered below the synthetic number for its `mzxid`.
        let limit = if is_from_counter(end) { end } else { end.max(synthetic_number(directory.mzxid, 0)) };
        if self.epoch != directory.czxid.0 {
            self.next = 0;
        } else if self.next > limit {
            // The numbers went back in the same directory, so it was restored from a backup. Start at the oldest
            // message, because any of them may have been published after the restore.
            self.next = listed.first_key_value().map_or(end, |(sequence, _)| *sequence);
        } else {
            return;
        }
        (self.epoch, self.successor) = (directory.czxid.0, synthetic_number(directory.czxid, 0));
        self.gap.is_open_ended = true;
    }

    /// Moves past the message with the given number and czxid, and returns its token.
    pub(super) fn advance(&mut self, sequence: SequenceNumber, czxid: Zxid) -> TopicResumeToken {
        self.gap.counted = self.gap.counted.saturating_add(number::count_between(self.next, sequence));
        self.gap.is_open_ended |= !is_from_counter(sequence) && sequence > self.successor;
        (self.next, self.successor) = (sequence + 1, synthetic_number(czxid, 0));
        TopicResumeToken { epoch: self.epoch, sequence }
    }
}

/// Returns the lowest number that the next message in `directory` can have.
pub(super) fn end_of(directory: &Stat, listed: &BTreeMap<SequenceNumber, String>) -> SequenceNumber {
    listed.last_key_value().map_or(0, |(sequence, _)| sequence + 1).max(number::children_created(directory))
}
