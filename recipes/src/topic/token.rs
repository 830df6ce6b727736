//! Positions in a topic, for starting and resuming subscriptions.

use std::fmt;
use std::str::FromStr;

use crate::common::error::Error;
use crate::common::number::{self, SequenceNumber};

/// The position at which a subscription starts.
///
/// ```
/// use menagerie_recipes::topic::{TopicStartPosition, TopicResumeToken};
/// // Resume after the last processed message, or start from the beginning if no token was stored.
/// let stored: Option<TopicResumeToken> = None;
/// let start = stored.map_or(TopicStartPosition::Beginning, TopicStartPosition::Token);
/// assert_eq!(start, TopicStartPosition::Beginning);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TopicStartPosition {
    /// Starts with the first message that is published after subscribing.
    Now,
    /// Starts with the oldest retained message.
    Beginning,
    /// Starts after the message that the token came from.
    Token(
        /// The [`TopicMessage::token`](super::TopicMessage::token) of the last processed message.
        TopicResumeToken,
    ),
}

/// A position in a topic, immediately after one message.
///
/// Store the token together with the effects of processing the message, and use it to resume after a restart. It
/// converts to and from a string. With the `json` feature, serde also represents it as that string.
///
/// ```
/// use menagerie_recipes::topic::TopicResumeToken;
/// let token: TopicResumeToken = "1f:42".parse()?;
/// assert_eq!(token.to_string(), "1f:42");
/// # Ok::<(), menagerie_recipes::Error>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TopicResumeToken {
    /// The czxid of the messages directory. Sequence numbers restart when the directory is recreated.
    pub(super) epoch: i64,
    /// The message's sequence number.
    pub(super) sequence: SequenceNumber,
}

impl fmt::Display for TopicResumeToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}:{}", self.epoch, self.sequence)
    }
}

impl FromStr for TopicResumeToken {
    type Err = Error;

    /// Parses a token from its `Display` form.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if `text` is not a valid token.
    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = || {
            let (epoch, sequence) = text.split_once(':')?;
            let epoch = u64::from_str_radix(epoch, 16).ok()? as i64;
            Some(TopicResumeToken { epoch, sequence: number::parse(sequence)? })
        };
        parse().ok_or_else(|| Error::Invalid(format!("invalid topic token {text:?}")))
    }
}

// A derived implementation would contain a `u128`, which serde cannot read inside a tagged enum or a flattened struct.
#[cfg(feature = "json")]
impl serde::Serialize for TopicResumeToken {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(feature = "json")]
impl<'de> serde::Deserialize<'de> for TopicResumeToken {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use menagerie_core::wire::Zxid;

    use super::*;

    #[test]
    fn tokens_round_trip_through_strings() {
        for token in [
            TopicResumeToken { epoch: 0x1_0000_0002, sequence: 7 },
            TopicResumeToken { epoch: -1, sequence: number::synthetic_number(Zxid(5), 0) },
        ] {
            assert_eq!(token.to_string().parse::<TopicResumeToken>().unwrap(), token);
        }
        for text in ["", "1", "x:1", "1:", "1:2147483648"] {
            assert_matches!(text.parse::<TopicResumeToken>(), Err(Error::Invalid(_)), "{text}");
        }
    }
}
