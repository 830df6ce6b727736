//! Unique, increasing numbers and names, generated from sequential znodes.
//!
//! ```
//! use menagerie_recipes::Sequence;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let first = Sequence::next("/orders").prefix("order-").await?;
//! let second = Sequence::next("/orders").prefix("order-").await?;
//! assert_eq!((first.text.as_str(), second.number), ("order-0000000000", 1));
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** No two calls get the same number, and a call that starts after another has finished gets a higher
//!   one. Numbers increase by one from 0 to 2147483646, where the server's counter ends. Later numbers have 19 digits
//!   and keep increasing, but with large gaps.
//! * **Failures.** A lost reply neither skips nor repeats a number, because the znode is found again by its GUID. Only
//!   a call that fails, is cancelled or loses its session can skip a number. The sequence continues across sessions,
//!   as long as `<path>` is not deleted. Do not put another recipe at or below `<path>`: that recipe may create
//!   `<path>` as a container znode, which the server deletes once it is empty.
//! * **Fencing.** None: a name is not held. To register a running process under a name, use a [`Group`](crate::Group).
//! * **Layout.** Each call creates the ephemeral sequential znode `<path>/_c_<uuid>-name-<sequence>`, and deletes it as
//!   soon as the number is known. `<path>` is persistent, because recreating it would restart the sequence. Curator and
//!   Kazoo have no equivalent recipe.
//! * **Cost.** Each name takes two writes. To generate thousands of ids, reserve them in blocks with
//!   `counter::IdAllocator`.
//! * **Testing.** Tested with lost replies and cancellation, and against a simulated ensemble with seeded fault
//!   injection.

use std::fmt;
use std::pin::Pin;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::wire::path;
use tracing::{Instrument, debug_span};

use crate::common::error::Error;
use crate::common::number::{is_overflowed, short_synthetic_number};
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::protected::{ContenderNamingScheme as _, LockNaming, WaitQueueChildKind};
use crate::session::ambient::{self, on_client};
use crate::session::binding::across_sessions;
use crate::wait_queue::queue::WaitQueue;

/// A generator of unique, increasing numbers and names. See [the module](self) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) by default. To use another client, add `.on(&client)`, as in
/// `Sequence::next("/orders").on(&client)`. `Sequence::at("/orders").on(&client)` returns a reusable handle.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::Sequence;
/// let (first, second) = tokio::try_join!(Sequence::next("/orders"), Sequence::next("/orders"))?;
/// assert_ne!(first.number, second.number);
/// let later = Sequence::next("/orders").await?;
/// assert!(later.number > first.number.max(second.number));
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct Sequence(());

impl Sequence {
    /// Generates the next name in the sequence at `path`. Returns a builder: set any options, then await it.
    pub fn next(path: impl Into<String>) -> SequenceNameBuilder {
        Sequence::at(path).next()
    }

    /// Returns a reusable handle for the sequence at `path`.
    pub fn at(path: impl Into<String>) -> SequenceHandle {
        SequenceHandle { client: None, path: path.into() }
    }
}

/// A reusable handle for the [`Sequence`] at one path. Created by `Sequence::at`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Sequence;
/// let ids = Sequence::at("/ids").on(&client);
/// assert!(ids.next().await?.number < ids.next().await?.number);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct SequenceHandle {
    client: Option<Client>,
    path: String,
}

impl SequenceHandle {
    on_client!(client);

    /// Generates the next name. Returns a builder: set any options, then await it.
    pub fn next(&self) -> SequenceNameBuilder {
        SequenceNameBuilder { client: self.client.clone(), path: self.path.clone(), prefix: String::new() }
    }
}

/// A unique number from a `Sequence`, and the name formed from it.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Sequence;
/// let name = Sequence::next("/invoices").on(&client).prefix("invoice-").await?;
/// assert_eq!(format!("{name}.pdf"), "invoice-0000000000.pdf");
/// assert_eq!(name.number, 0);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct GeneratedSequenceName {
    /// The unique number.
    pub number: u64,
    /// The prefix followed by the number, zero-padded to 10 digits (19 digits after the server's counter ends). Names
    /// with the same prefix sort in numeric order.
    pub text: String,
}

impl fmt::Display for GeneratedSequenceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A builder for generating a name. Await it to get the name.
///
/// Dropping the future may skip a number, but leaves no znode behind.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Sequence;
/// let documents = Sequence::at("/documents").on(&client);
/// let order = documents.next().prefix("order-").await?;
/// let invoice = documents.next().prefix("invoice-").await?;
/// assert_eq!([order.text, invoice.text], ["order-0000000000", "invoice-0000000001"]);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "no name is generated until this is awaited"]
pub struct SequenceNameBuilder {
    client: Option<Client>,
    path: String,
    prefix: String,
}

impl SequenceNameBuilder {
    on_client!(client);

    /// Sets the text that precedes the number. Empty by default.
    ///
    /// All prefixes at one path share the same sequence of numbers.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    async fn get(self) -> Result<GeneratedSequenceName, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        across_sessions(&client, |session| self.get_in(session)).await
    }

    async fn get_in(&self, client: Client) -> Result<GeneratedSequenceName, Error> {
        let naming = LockNaming::Custom { before: "_c_".to_owned(), marker: "-name-".to_owned() };
        let queue = WaitQueue {
            client,
            directory: self.path.clone(),
            naming: naming.clone(),
            payload: Bytes::new(),
            parents: MissingParentPolicy::Persistent,
            recipe: "sequence",
        };
        // Only the entry's sequence number is needed. The entry is dropped without waiting in the queue.
        let entry = queue.enqueue().await?;
        match naming.classify(path::name(entry.path())) {
            WaitQueueChildKind::Contender(sequence) => {
                let number =
                    if is_overflowed(sequence) { short_synthetic_number(entry.czxid()) } else { sequence as u64 };
                Ok(GeneratedSequenceName { number, text: format!("{}{number:010}", self.prefix) })
            }
            _ => Err(Error::malformed(entry.path(), "expected a sequence number")),
        }
    }
}

impl IntoFuture for SequenceNameBuilder {
    type Output = Result<GeneratedSequenceName, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Generates the next name.
    ///
    /// # Errors
    /// - [`Error::Path`] if the path is invalid.
    /// - [`Error::NoClient`] if the ambient client cannot connect.
    /// - [`Error::Client`] if the server rejects a request, for example with `NOAUTH`.
    fn into_future(self) -> Self::IntoFuture {
        let span = debug_span!("sequence.next", path = self.path);
        Box::pin(self.get().instrument(span))
    }
}
