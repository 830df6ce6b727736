//! Publish-subscribe: every subscriber receives every message, in the same order.
//!
//! Each message is a znode, so topics suit small messages at low volume.
//!
//! ```
//! # menagerie_recipes::testing::doc_example(async |_| {
//! use futures_util::TryStreamExt;
//! use menagerie_recipes::topic::{TopicStartPosition, Topic};
//! let prices = Topic::<f64>::at("/prices");
//! let mut updates = prices.subscribe(TopicStartPosition::Now).await?;
//! prices.publish(&9.5).await?;
//! let message = updates.try_next().await?.ok_or("stream ended")?;
//! assert_eq!(message.payload, 9.5);
//! # Ok(()) });
//! ```
//!
//! # Guarantees
//!
//! Each publish is applied exactly once. A subscriber receives the messages in publication order, and each retained
//! message at least once. One subscription repeats messages only after a restore from a backup, or in the case below. A
//! subscriber that resumes from an older [`TopicResumeToken`] after a crash receives the later messages again.
//!
//! If a publish's reply is lost and another client deletes its receipt before the retry, as a recursive delete of the
//! topic does, the first attempt counts as not applied. The message is then published again, and a subscription can
//! receive both copies.
//!
//! # Failure handling
//!
//! - Subscriptions survive reconnects and the deletion of the topic's directories. They do not recreate them, but wait
//!   for the next publish.
//! - Messages that were deleted before they could be read are counted in the next message's [`TopicMessage::missed`].
//! - A restore from a backup sets the sequence numbers back. A subscriber that is ahead of them starts again at the
//!   oldest retained message, so it can receive messages twice, and [`TopicMessage::is_missed_exact`] is `false`. It
//!   cannot detect the restore once new messages have reached its position, so start subscribers before publishers.
//! - A payload that cannot be decoded yields an error in its position, and the stream continues.
//! - A message that the subscriber may not read ends the stream with `NOAUTH`. Servers send no event for such a
//!   message, so the subscriber may find it only at the next readable message, or after a reconnect.
//! - A publisher that may not delete old messages logs a warning, and the topic exceeds its retention limit.
//! - Each delete of an old message checks that the publish's receipt still exists, so a delayed delete cannot remove a
//!   message of a recreated topic. It can if only `messages` was deleted, or if the publisher may not read its receipt.
//!
//! # Fencing
//!
//! None: a topic has no owner.
//!
//! # Znode layout
//!
//! Messages are persistent or TTL znodes `<topic>/messages/message-<sequence>` that hold the unframed payload. Each
//! publish also creates a receipt, an ephemeral znode `<topic>/receipts/_r_<uuid>` that makes retries safe and is
//! deleted when the publish ends. Without the `DELETE` permission on `receipts`, it stays until the session ends. The
//! `messages` directory is persistent, because its sequence counter reveals missed messages.
//!
//! # Test coverage
//!
//! Tested with lost replies, network partitions and deleted directories.

mod handle;
mod message_name;
mod position;
mod reader;
mod token;

pub use handle::{Topic, TopicRetentionPolicy};
pub use reader::{TopicMessage, TopicSubscription};
pub use token::{TopicResumeToken, TopicStartPosition};
