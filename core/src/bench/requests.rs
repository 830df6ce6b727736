//! The requests of one connection: what its workload makes, and what has to follow an answer. It never looks at a clock.

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;

use super::options::{Options, Workload};
use crate::client::{Call, Client, Created, Error};
use crate::wire::{CreateMode, Stat};

/// Makes the requests of one connection. The same options make the same requests.
pub(super) struct Requests {
    workload: Workload,
    /// Of how many requests how many are reads.
    reads: (u32, u32),
    keys: Arc<[String]>,
    /// The path of the last create.
    path: String,
    data: Bytes,
    /// Where it creates, `""` where its workload does not.
    pub(super) directory: String,
    /// How many znodes it has asked for that stay.
    pub(super) created: u64,
    random: fastrand::Rng,
}

impl Requests {
    pub(super) fn new(
        options: &Options,
        workload: Workload,
        keys: Arc<[String]>,
        data: &Bytes,
        directory: String,
        seed: u64,
    ) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        Self {
            workload,
            reads: options.reads(),
            keys,
            path: String::new(),
            data: data.clone(),
            directory,
            created: 0,
            random,
        }
    }

    /// Makes the next request through a client.
    pub(super) fn next(&mut self, client: &Client) -> Request {
        match self.choose() {
            Choice::Get(path) => Request::Get(client.get_data(path)),
            Choice::Set(path, data) => Request::Set(client.set_data(path, data.clone(), -1)),
            Choice::Create(path, data, mode) => {
                let call = client.create(path, data.clone(), mode);
                if mode.is_ephemeral() { Request::Ephemeral(call) } else { Request::Create(call) }
            }
        }
    }

    /// What is asked next.
    pub(super) fn choose(&mut self) -> Choice<'_> {
        let read = match self.workload {
            Workload::Get => true,
            Workload::Mixed => self.random.u32(0..self.reads.1) < self.reads.0,
            Workload::Create => {
                self.path.clone_from(&self.directory);
                let _ = write!(self.path, "/n{}", self.created);
                self.created += 1;
                return Choice::Create(&self.path, &self.data, CreateMode::Persistent);
            }
            Workload::Ephemeral => {
                self.path = format!("{}/e-", self.directory);
                return Choice::Create(&self.path, &self.data, CreateMode::EphemeralSequential);
            }
            Workload::Set | Workload::Watch => false,
        };
        let key = &self.keys[self.random.usize(0..self.keys.len())];
        if read { Choice::Get(key) } else { Choice::Set(key, &self.data) }
    }
}

/// A request that is to be made, with its path and data.
#[derive(Clone, Copy)]
pub(super) enum Choice<'a> {
    Get(&'a str),
    Set(&'a str, &'a Bytes),
    Create(&'a str, &'a Bytes, CreateMode),
}

/// A request under way.
pub(super) enum Request {
    Get(Call<(Bytes, Stat)>),
    Set(Call<Stat>),
    Create(Call<Created>),
    /// The first half of a pair: what it has created is deleted.
    Ephemeral(Call<Created>),
    Delete(Call<()>),
}

impl Request {
    /// Waits for the reply, and returns the request that completes the operation where this one does not. Dropping the future loses nothing.
    pub(super) async fn answer(&mut self, client: &Client) -> Result<Option<Request>, Error> {
        match self {
            Self::Get(call) => call.await.map(drop)?,
            Self::Set(call) => call.await.map(drop)?,
            Self::Create(call) => call.await.map(drop)?,
            Self::Delete(call) => call.await?,
            Self::Ephemeral(call) => return Ok(Some(Self::Delete(client.delete(&call.await?.path, -1)))),
        }
        Ok(None)
    }
}
