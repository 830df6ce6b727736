//! Decisions, votes, and their encoding in a transaction's znodes.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use crate::common::error::Error;

/// The final outcome of a two-phase transaction.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::two_phase::{TwoPhaseDecision, TwoPhaseCommit};
/// let tx = TwoPhaseCommit::coordinate("/tx", ["bank", "shop"]).on(&client).begin().await?;
/// let decision = tx.abort("out of stock").await?;
/// assert_eq!(decision, TwoPhaseDecision::Aborted { reason: "out of stock".to_owned() });
/// assert_eq!((decision.is_committed(), decision.to_string().as_str()), (false, "aborted: out of stock"));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TwoPhaseDecision {
    /// All participants voted yes, and each must apply the change.
    Committed,
    /// No participant may apply the change.
    Aborted {
        /// The reason for the abort.
        reason: String,
    },
}

impl TwoPhaseDecision {
    /// Returns `true` if the participants must apply the change.
    pub fn is_committed(&self) -> bool {
        *self == TwoPhaseDecision::Committed
    }
}

impl fmt::Display for TwoPhaseDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TwoPhaseDecision::Committed => f.write_str(COMMITTED),
            TwoPhaseDecision::Aborted { reason } => write!(f, "{ABORTED}: {reason}"),
        }
    }
}

/// A participant's statement of whether it can apply the change.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let transactions = menagerie_recipes::TwoPhaseCommit::at("/tx").on(&client);
/// # let tx = transactions.coordinate(["shop"]).payload("3").begin().await?;
/// # let stock = 5;
/// use menagerie_recipes::two_phase::TwoPhaseVote;
/// let shop = transactions.participant(tx.id(), "shop").await?;
/// let wanted: u32 = std::str::from_utf8(shop.payload())?.parse()?;
/// let vote = if wanted <= stock { TwoPhaseVote::Yes } else { TwoPhaseVote::No };
/// shop.vote(vote, "").await?;
/// assert!(tx.decision().await?.is_committed());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TwoPhaseVote {
    /// The participant can apply the change, and guarantees to do so on commit, even after a crash.
    Yes,
    /// The participant cannot apply the change, so the transaction must abort.
    No,
}

const OPEN: &str = "open";
const COMMITTED: &str = "committed";
const ABORTED: &str = "aborted";
const YES: &str = "yes";
const NO: &str = "no";
const NO_TIMEOUT: &str = "-";

/// The data of a transaction's znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TwoPhaseRecord {
    /// The decision to commit or abort, or `None` while the transaction is open.
    pub(super) decision: Option<TwoPhaseDecision>,
    pub(super) timeout: Option<Duration>,
    /// The participants' names, sorted and without duplicates.
    pub(super) participants: Vec<String>,
    pub(super) payload: Bytes,
}

impl TwoPhaseRecord {
    pub(super) fn encode(&self) -> Bytes {
        let state = match &self.decision {
            None => OPEN.to_owned(),
            Some(TwoPhaseDecision::Committed) => COMMITTED.to_owned(),
            Some(TwoPhaseDecision::Aborted { reason }) => line(ABORTED, reason),
        };
        let limit = self.timeout.map_or_else(|| NO_TIMEOUT.to_owned(), |limit| milliseconds(limit).to_string());
        let header = format!("{state}\n{limit}\n{}\n", self.participants.join("/"));
        [header.as_bytes(), &self.payload].concat().into()
    }

    /// Decodes the data of the znode at `path`, or returns [`Error::Malformed`].
    pub(super) fn decode(path: &str, data: &Bytes) -> Result<Self, Error> {
        TwoPhaseRecord::parse(data).ok_or_else(|| Error::malformed(path, "expected a transaction"))
    }

    fn parse(data: &Bytes) -> Option<Self> {
        let mut rest = data.clone();
        let (state, limit, participants) = (take_line(&mut rest)?, take_line(&mut rest)?, take_line(&mut rest)?);
        let decision = match split(&state) {
            (OPEN, "") => None,
            (COMMITTED, "") => Some(TwoPhaseDecision::Committed),
            (ABORTED, reason) => Some(TwoPhaseDecision::Aborted { reason: reason.to_owned() }),
            _ => return None,
        };
        let timeout = if limit == NO_TIMEOUT { None } else { Some(Duration::from_millis(limit.parse().ok()?)) };
        Some(TwoPhaseRecord {
            decision,
            timeout,
            participants: participants.split('/').map(str::to_owned).collect(),
            payload: rest,
        })
    }
}

impl TwoPhaseVote {
    pub(super) fn encode(self, reason: &str) -> String {
        line(self.word(), reason)
    }

    /// Decodes the vote and reason in a participant's znode. Returns `None` if the participant has not voted.
    ///
    /// # Errors
    /// Returns [`Error::Malformed`] for `path` if the data is not a vote.
    pub(super) fn decode(path: &str, data: &Bytes) -> Result<Option<(Self, String)>, Error> {
        let text = str::from_utf8(data).map_err(|_| Error::malformed(path, "expected a vote"))?;
        match split(text) {
            ("", "") => Ok(None),
            (YES, reason) => Ok(Some((TwoPhaseVote::Yes, reason.to_owned()))),
            (NO, reason) => Ok(Some((TwoPhaseVote::No, reason.to_owned()))),
            _ => Err(Error::malformed(path, "expected a vote")),
        }
    }

    fn word(self) -> &'static str {
        match self {
            TwoPhaseVote::Yes => YES,
            TwoPhaseVote::No => NO,
        }
    }
}

impl fmt::Display for TwoPhaseVote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// Converts a timeout to milliseconds, saturating at `u64::MAX`.
fn milliseconds(limit: Duration) -> u64 {
    u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a keyword and its detail as one line, replacing newlines with spaces.
fn line(word: &str, detail: &str) -> String {
    format!("{word} {detail}").replace('\n', " ").trim_end().to_owned()
}

fn split(line: &str) -> (&str, &str) {
    line.split_once(' ').unwrap_or((line, ""))
}

fn take_line(rest: &mut Bytes) -> Option<String> {
    let end = rest.iter().position(|byte| *byte == b'\n')?;
    let line = rest.split_to(end + 1);
    str::from_utf8(&line[..end]).ok().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use super::*;

    fn record(decision: Option<TwoPhaseDecision>) -> TwoPhaseRecord {
        TwoPhaseRecord { decision, timeout: None, participants: vec!["a".to_owned()], payload: "p".into() }
    }

    #[test]
    fn records_and_votes_round_trip() {
        let aborted = |reason: &str| Some(TwoPhaseDecision::Aborted { reason: reason.to_owned() });
        for decision in [None, Some(TwoPhaseDecision::Committed), aborted(""), aborted("a: no money")] {
            for timeout in [None, Some(Duration::from_millis(1500))] {
                for payload in ["", "x", "two\nlines\n"] {
                    let participants = vec!["a".to_owned(), "b c".to_owned()];
                    let record =
                        TwoPhaseRecord { decision: decision.clone(), timeout, participants, payload: payload.into() };
                    assert_eq!(TwoPhaseRecord::decode("/t", &record.encode()).unwrap(), record);
                }
            }
        }
        let endless = TwoPhaseRecord { timeout: Some(Duration::MAX), ..record(None) };
        assert_eq!(
            TwoPhaseRecord::decode("/t", &endless.encode()).unwrap().timeout,
            Some(Duration::from_millis(u64::MAX))
        );
        for vote in [TwoPhaseVote::Yes, TwoPhaseVote::No] {
            for reason in ["", "so it is"] {
                let data = Bytes::from(vote.encode(reason));
                assert_eq!(TwoPhaseVote::decode("/t/a", &data).unwrap(), Some((vote, reason.to_owned())));
            }
        }
        assert_eq!(TwoPhaseVote::decode("/t/a", &Bytes::new()).unwrap(), None);
    }

    #[test]
    fn newlines_in_a_reason_are_replaced() {
        let record = record(Some(TwoPhaseDecision::Aborted { reason: "one\ntwo\n".to_owned() }));
        let read = TwoPhaseRecord::decode("/t", &record.encode()).unwrap();
        assert_eq!(read.decision, Some(TwoPhaseDecision::Aborted { reason: "one two".to_owned() }));
        assert_eq!((read.participants, read.payload), (record.participants, record.payload));
    }

    #[test]
    fn malformed_records_and_votes_are_rejected() {
        for data in ["", "open", "open\n-\n", "closed\n-\na\n", "open early\n-\na\n", "open\nsoon\na\n"] {
            assert_matches!(TwoPhaseRecord::decode("/t", &data.into()), Err(Error::Malformed { .. }), "{data:?}");
        }
        for data in [&b"maybe"[..], b" yes", b"\xff"] {
            let data = Bytes::from_static(data);
            assert_matches!(TwoPhaseVote::decode("/t/a", &data), Err(Error::Malformed { .. }), "{data:?}");
        }
    }
}
