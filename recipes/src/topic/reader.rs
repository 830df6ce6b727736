//! The subscriber side of a topic, which reads messages in order across reconnects and deleted directories.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use menagerie_core::client::{self, Call, Client, OneshotWatch};
use menagerie_core::wire::{Stat, Zxid, path};
use tracing::debug;

use super::message_name::sorted_messages;
use super::{ResumeToken, StartPosition};
use crate::common::codec::DynCodec;
use crate::common::error::Error;
use crate::common::number::{self, SequenceNumber};
use crate::common::retry::{await_or_retry, until_answered};
use crate::common::server_clock::created_at;
use crate::reliable_write::parents::{self, ParentPolicy};

/// The maximum number of message reads that are pipelined ahead of the subscriber.
const READ_AHEAD: usize = 32;

/// A message received from a topic.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use futures_util::TryStreamExt;
/// use menagerie_recipes::topic::{RetentionPolicy, StartPosition, Topic};
/// let topic = Topic::<u32>::at("/news").on(&client).retention(RetentionPolicy::Last(1));
/// let mut all = topic.subscribe(StartPosition::Now).await?;
/// topic.publish(&1).await?;
/// let first = all.try_next().await?.ok_or("no message")?;
/// topic.publish(&2).await?;
/// topic.publish(&3).await?;
/// let message = topic.subscribe(StartPosition::Token(first.token)).await?.try_next().await?.ok_or("no message")?;
/// assert_eq!((message.payload, message.missed), (3, 1));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicMessage<T> {
    /// The decoded payload.
    pub payload: T,
    /// The token for resuming after this message. Store it once the message has been processed.
    pub token: ResumeToken,
    /// The time at which the message was published, by the server's clock.
    pub published: SystemTime,
    /// The number of messages between the previous one and this one that were deleted before they could be read.
    pub missed: u32,
}

/// A stream of a topic's messages, created by [`Topic::subscribe`](super::Topic::subscribe).
///
/// A message that cannot be decoded yields [`Error::Payload`], and the stream continues. It also continues
/// after a session expiry. Any other error ends the stream. Dropping the stream removes its watch.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use futures_util::{StreamExt, TryStreamExt};
/// use menagerie_recipes::topic::{StartPosition, Topic};
/// let topic = Topic::<u32>::at("/news").on(&client);
/// let news = topic.subscribe(StartPosition::Now).await?;
/// topic.publish(&1).await?;
/// topic.publish(&2).await?;
/// let two: Vec<_> = news.map_ok(|message| message.payload).take(2).try_collect().await?;
/// assert_eq!(two, [1, 2]);
/// # Ok(()) });
/// ```
pub struct TopicSubscription<T> {
    stream: Pin<Box<dyn Stream<Item = Result<TopicMessage<T>, Error>> + Send>>,
}

impl<T> Stream for TopicSubscription<T> {
    type Item = Result<TopicMessage<T>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.stream.as_mut().poll_next(context)
    }
}

impl<T> fmt::Debug for TopicSubscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicSubscription").finish_non_exhaustive()
    }
}

/// An in-flight read of one message.
struct PendingMessageRead {
    sequence: SequenceNumber,
    path: String,
    call: Call<(Bytes, Stat)>,
}

/// The state of a subscription: its position and the messages that are listed but not yet delivered.
pub(super) struct TopicReader<T> {
    client: Client,
    messages: String,
    codec: DynCodec<T>,
    parents: ParentPolicy,
    /// The czxid of the messages directory, or `None` before the first listing.
    epoch: Option<i64>,
    /// The lowest sequence number that may be delivered next, or `None` to start at the oldest message.
    next: Option<SequenceNumber>,
    /// The number of missed messages that have not been reported yet.
    missed: u32,
    listed: VecDeque<(SequenceNumber, String)>,
    /// The directory's pzxid at the last listing. A znode with a higher czxid is not the one that was listed. The pzxid
    /// stops advancing on creates once the sequence counter has overflowed.
    listed_at: Zxid,
    pending_reads: VecDeque<PendingMessageRead>,
    /// The child watch set by the last listing.
    watch: Option<OneshotWatch>,
    is_finished: bool,
}

impl<T: Send + 'static> TopicReader<T> {
    pub(super) async fn start(
        client: Client,
        messages: String,
        codec: DynCodec<T>,
        parents: ParentPolicy,
        from: StartPosition,
    ) -> Result<Self, Error> {
        let mut reader = TopicReader {
            client,
            messages,
            codec,
            parents,
            epoch: None,
            next: None,
            missed: 0,
            listed: VecDeque::new(),
            listed_at: Zxid(0),
            pending_reads: VecDeque::new(),
            watch: None,
            is_finished: false,
        };
        if let StartPosition::Token(token) = from {
            reader.epoch = Some(token.epoch);
            reader.next = Some(token.sequence + 1);
        }
        // Sync first, so that a lagging server cannot make an older message appear new.
        until_answered(|| reader.client.sync(&reader.messages)).await?;
        reader.list().await?;
        if from == StartPosition::Now
            && let Some((last, _)) = reader.listed.drain(..).next_back()
        {
            reader.next = Some(last + 1);
        }
        Ok(reader)
    }

    pub(super) fn into_subscription(self) -> TopicSubscription<T> {
        let stream = stream::unfold(self, |mut reader| async move {
            let message = reader.next().await;
            message.map(|message| (message, reader))
        });
        TopicSubscription { stream: Box::pin(stream.fuse()) }
    }

    async fn next(&mut self) -> Option<Result<TopicMessage<T>, Error>> {
        while !self.is_finished {
            match self.step().await {
                Ok(None) => {}
                Ok(Some(message)) => return Some(message),
                Err(error) => {
                    self.is_finished = true;
                    return Some(Err(error.into()));
                }
            }
        }
        None
    }

    /// Delivers the next listed message. If there is none, waits for a change, lists again and returns `None`.
    async fn step(&mut self) -> Result<Option<Result<TopicMessage<T>, Error>>, client::Error> {
        while self.pending_reads.len() < READ_AHEAD
            && let Some((sequence, name)) = self.listed.pop_front()
        {
            let path = path::join(&self.messages, &name);
            self.pending_reads.push_back(PendingMessageRead { sequence, call: self.client.get_data(&path), path });
        }
        if let Some(PendingMessageRead { sequence, path, call }) = self.pending_reads.pop_front() {
            return match await_or_retry(call, || self.client.get_data(&path)).await {
                // A different message with the same name, in a recreated directory. The next listing finds it.
                Ok((_, stat)) if number::is_from_counter(sequence) && stat.czxid > self.listed_at => Ok(None),
                Ok((data, stat)) => Ok(Some(self.deliver(sequence, &path, &data, &stat))),
                // The message was deleted before it was read. The next message reports it as missed.
                Err(error) if error.is_no_node() => Ok(None),
                Err(error) => Err(error),
            };
        }
        if let Some(watch) = &mut self.watch {
            let event = poll_fn(|context| watch.poll_changed(context)).await;
            debug!(path = self.messages, kind = ?event.kind, "topic messages changed");
        }
        self.list().await?;
        Ok(None)
    }

    fn deliver(
        &mut self,
        sequence: SequenceNumber,
        path: &str,
        data: &Bytes,
        stat: &Stat,
    ) -> Result<TopicMessage<T>, Error> {
        let gap = self.next.map_or(0, |next| number::count_between(next, sequence));
        self.missed = self.missed.saturating_add(gap);
        self.next = Some(sequence + 1);
        // If decoding fails, `missed` is kept for the next message that decodes.
        let payload = self.codec.decode(data).map_err(|source| Error::payload(path, source))?;
        Ok(TopicMessage {
            payload,
            token: ResumeToken { epoch: self.epoch.unwrap_or_default(), sequence },
            published: created_at(stat),
            missed: std::mem::take(&mut self.missed),
        })
    }

    /// Lists the new messages and sets a watch for later ones.
    async fn list(&mut self) -> Result<(), client::Error> {
        self.watch = None;
        let (names, stat, watch) = loop {
            match until_answered(|| self.client.get_children_and_watch(&self.messages)).await {
                // The directory never existed or was deleted while empty. Create it so that it can be watched.
                Err(error) if error.is_no_node() => {
                    parents::create_missing_parents(&self.client, &self.messages, self.parents, error).await?;
                }
                listed => break listed?,
            }
        };
        self.watch = Some(watch);
        self.listed_at = stat.pzxid;
        let epoch = stat.czxid.0;
        if self.epoch.replace(epoch).is_some_and(|known| known != epoch) {
            debug!(path = self.messages, "topic directory was recreated; sequence numbers restart");
            self.next = None;
        }
        let is_new = |sequence: SequenceNumber| self.next.is_none_or(|next| sequence >= next);
        self.listed = sorted_messages(names).into_iter().filter(|(sequence, _)| is_new(*sequence)).collect();
        Ok(())
    }
}
