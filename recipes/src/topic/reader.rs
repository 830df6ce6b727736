//! How a subscriber reads a topic: in order, over reconnects and removed directories.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use menagerie_core::client::{self, Call, Client, OneshotWatch};
use menagerie_core::wire::{Stat, Zxid, path};
use tracing::debug;

use crate::base::codec::AnyCodec;
use crate::base::error::Error;
use crate::base::number::{self, Number};
use crate::base::retry::{reread, until_answered};
use crate::write::parents::{self, Parents};

use super::message_name::in_order;
use super::{Start, Token};

/// So many messages are read ahead of the subscriber, so that they share round trips.
const READ_AHEAD: usize = 32;

/// A message of a topic.
///
/// ```
/// # use menagerie_core::{client::Client, embedded::Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = Server::start().await?;
/// # let client = Client::connect(server.connect_string()).await?;
/// use futures_util::TryStreamExt;
/// use menagerie_recipes::topic::{Retention, Start, Topic};
/// let topic = Topic::<u32>::at("/news").on(&client).retention(Retention::Last(1));
/// let mut all = topic.subscribe(Start::Now).await?;
/// topic.publish(&1).await?;
/// let first = all.try_next().await?.ok_or("no message")?;
/// topic.publish(&2).await?;
/// topic.publish(&3).await?;
/// let message = topic.subscribe(Start::Token(first.token)).await?.try_next().await?.ok_or("no message")?;
/// assert_eq!((message.payload, message.missed), (3, 1));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message<T> {
    /// What was published.
    pub payload: T,
    /// To resume after this message: store it once you have processed the message.
    pub token: Token,
    /// When it was published, by the server's clock.
    pub published: SystemTime,
    /// How many messages between the one before and this one were removed before they could be read.
    pub missed: u32,
}

/// The messages of a topic ([`Topic::subscribe`](super::Topic::subscribe)). [`Error::Payload`] stands for a message that cannot be read, and the
/// stream goes on; after any other error it ends. Dropping it removes its watch.
///
/// ```
/// # use menagerie_core::{client::Client, embedded::Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = Server::start().await?;
/// # let client = Client::connect(server.connect_string()).await?;
/// use futures_util::{StreamExt, TryStreamExt};
/// use menagerie_recipes::topic::{Start, Topic};
/// let topic = Topic::<u32>::at("/news").on(&client);
/// let news = topic.subscribe(Start::Now).await?;
/// topic.publish(&1).await?;
/// topic.publish(&2).await?;
/// let two: Vec<_> = news.map_ok(|message| message.payload).take(2).try_collect().await?;
/// assert_eq!(two, [1, 2]);
/// # Ok(())
/// # }
/// ```
pub struct Subscription<T> {
    stream: Pin<Box<dyn Stream<Item = Result<Message<T>, Error>> + Send>>,
}

impl<T> Stream for Subscription<T> {
    type Item = Result<Message<T>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.stream.as_mut().poll_next(context)
    }
}

impl<T> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").finish_non_exhaustive()
    }
}

/// A message that is being read.
struct Reading {
    sequence: Number,
    path: String,
    call: Call<(Bytes, Stat)>,
}

/// Where a subscriber stands, and what it has seen coming.
pub(super) struct Reader<T> {
    client: Client,
    messages: String,
    codec: AnyCodec<T>,
    parents: Parents,
    /// The directory's czxid; `None` before it was seen.
    epoch: Option<i64>,
    /// The sequence number of the next message; `None` when it may be any.
    next: Option<Number>,
    /// Messages that went unread and of which no message has told yet.
    missed: u32,
    listed: VecDeque<(Number, String)>,
    /// When the directory had last changed as it was listed: what was created later is not what was listed. In a directory that has counted to
    /// its end, creates do not move it any more.
    listed_at: Zxid,
    reading: VecDeque<Reading>,
    /// Set when the messages were listed last.
    watch: Option<OneshotWatch>,
    is_over: bool,
}

impl<T: Send + 'static> Reader<T> {
    pub(super) async fn start(
        client: Client,
        messages: String,
        codec: AnyCodec<T>,
        parents: Parents,
        from: Start,
    ) -> Result<Self, Error> {
        let mut reader = Reader {
            client,
            messages,
            codec,
            parents,
            epoch: None,
            next: None,
            missed: 0,
            listed: VecDeque::new(),
            listed_at: Zxid(0),
            reading: VecDeque::new(),
            watch: None,
            is_over: false,
        };
        if let Start::Token(token) = from {
            reader.epoch = Some(token.epoch);
            reader.next = Some(token.sequence + 1);
        }
        // Nothing may seem new that was published before, on a server that lags behind.
        until_answered(|| reader.client.sync(&reader.messages)).await?;
        reader.list().await?;
        if from == Start::Now
            && let Some((last, _)) = reader.listed.drain(..).next_back()
        {
            reader.next = Some(last + 1);
        }
        Ok(reader)
    }

    pub(super) fn into_subscription(self) -> Subscription<T> {
        let stream = stream::unfold(self, |mut reader| async move {
            let message = reader.next().await;
            message.map(|message| (message, reader))
        });
        Subscription { stream: Box::pin(stream.fuse()) }
    }

    async fn next(&mut self) -> Option<Result<Message<T>, Error>> {
        while !self.is_over {
            match self.step().await {
                Ok(None) => {}
                Ok(Some(message)) => return Some(message),
                Err(error) => {
                    self.is_over = true;
                    return Some(Err(error.into()));
                }
            }
        }
        None
    }

    /// Reads the next message, or finds out what is next.
    async fn step(&mut self) -> Result<Option<Result<Message<T>, Error>>, client::Error> {
        while self.reading.len() < READ_AHEAD
            && let Some((sequence, name)) = self.listed.pop_front()
        {
            let path = path::join(&self.messages, &name);
            self.reading.push_back(Reading { sequence, call: self.client.get_data(&path), path });
        }
        if let Some(Reading { sequence, path, call }) = self.reading.pop_front() {
            return match reread(call, || self.client.get_data(&path)).await {
                // Of the same name in a directory that was made again. It is found by its own listing.
                Ok((_, stat)) if number::is_counted(sequence) && stat.czxid > self.listed_at => Ok(None),
                Ok((data, stat)) => Ok(Some(self.deliver(sequence, &path, &data, &stat))),
                // It was removed before it could be read; the next one counts it.
                Err(error) if error.is_no_node() => Ok(None),
                Err(error) => Err(error),
            };
        }
        if let Some(watch) = &mut self.watch {
            let event = poll_fn(|context| watch.poll_changed(context)).await;
            debug!(path = self.messages, kind = ?event.kind, "the messages changed");
        }
        self.list().await?;
        Ok(None)
    }

    fn deliver(&mut self, sequence: Number, path: &str, data: &Bytes, stat: &Stat) -> Result<Message<T>, Error> {
        let gap = self.next.map_or(0, |next| number::between(next, sequence));
        self.missed = self.missed.saturating_add(gap);
        self.next = Some(sequence + 1);
        // One that cannot be read tells nothing: the next that can does.
        let payload = self.codec.decode(data).map_err(|source| Error::payload(path, source))?;
        Ok(Message {
            payload,
            token: Token { epoch: self.epoch.unwrap_or_default(), sequence },
            published: SystemTime::UNIX_EPOCH + Duration::from_millis(stat.ctime.unsigned_abs()),
            missed: std::mem::take(&mut self.missed),
        })
    }

    /// Finds the messages that are new, under a watch for those to come.
    async fn list(&mut self) -> Result<(), client::Error> {
        self.watch = None;
        let (names, stat, watch) = loop {
            match until_answered(|| self.client.get_children_and_watch(&self.messages)).await {
                // Never made, or reaped when it was empty: made again, so that there is something to watch.
                Err(error) if error.is_no_node() => {
                    parents::provide(&self.client, &self.messages, self.parents, error).await?;
                }
                listed => break listed?,
            }
        };
        self.watch = Some(watch);
        self.listed_at = stat.pzxid;
        let epoch = stat.czxid.0;
        if self.epoch.replace(epoch).is_some_and(|known| known != epoch) {
            debug!(path = self.messages, "the messages' numbers begin again");
            self.next = None;
        }
        let is_new = |sequence: Number| self.next.is_none_or(|next| sequence >= next);
        self.listed = in_order(names).into_iter().filter(|(sequence, _)| is_new(*sequence)).collect();
        Ok(())
    }
}
