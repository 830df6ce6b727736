//! `/commands/…`: the commands of the reference's admin server, with its names and its JSON.

mod access;
mod answer;
mod clients;
mod ensemble;
mod restore;
mod server;
mod snapshot;
mod table;
mod transfers;

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::request::Request;
use super::response::{Response, method_not_allowed, response};
use crate::server::Context;
use answer::{Refusal, blocking};
use table::{COMMANDS, Command, Needs, Run};
use transfers::Transfers;

/// What the commands of one server share.
pub(super) struct Commands {
    context: Arc<Context>,
    /// An answer that grows with the clients is in memory once at a time.
    listing: Arc<Semaphore>,
    transfers: Transfers,
}

/// A list that keeps the next one waiting until it is sent.
struct Listed {
    json: Vec<u8>,
    _turn: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Listed {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl Commands {
    pub(super) fn new(context: &Arc<Context>) -> Self {
        Commands { context: Arc::clone(context), listing: Arc::new(Semaphore::new(1)), transfers: Transfers::default() }
    }

    /// The name of the command at this path, which is empty for the list of all; `None` when the path is somebody else's.
    pub(super) fn name_in(&self, path: &str) -> Option<String> {
        let rest = path.strip_prefix(&self.context.config.admin.command_url)?;
        rest.strip_prefix('/').or(rest.is_empty().then_some(rest)).map(str::to_owned)
    }

    pub(super) async fn answer(&self, name: &str, request: Request) -> Response {
        if name.is_empty() {
            return self.index();
        }
        let Some(command) = COMMANDS.iter().find(|command| command.name == name || command.aliases.contains(&name))
        else {
            return Refusal::new(StatusCode::OK, format!("Unknown command: {name}")).response(name);
        };
        match command.run {
            Run::Restore if request.head.method != Method::POST => method_not_allowed("POST"),
            _ if !request.is_get() && !matches!(command.run, Run::Restore) => method_not_allowed("GET, HEAD"),
            _ => self.run(command, request).await.unwrap_or_else(|refusal| refusal.response(command.name)),
        }
    }

    async fn run(&self, command: &'static Command, request: Request) -> Result<Response, Refusal> {
        let context = &self.context;
        match command.needs {
            Needs::SuperUser => drop(access::super_user(context, &request, command.name)?),
            Needs::Word(word) => access::word(context, &request, command.name, word)?,
            Needs::Nothing | Needs::Serving => {}
        }
        if matches!(command.needs, Needs::Serving | Needs::Word(_)) && context.mode().is_none() {
            return Err(Refusal::not_serving(StatusCode::OK));
        }
        let fields = match command.run {
            Run::Fields(run) => blocking(context, run).await?,
            Run::List(run) => {
                let turn = Arc::clone(&self.listing).acquire_owned().await.map_err(Refusal::failed)?;
                let list = move |context: &Context| {
                    Ok(Listed { json: answer::json(command.name, &run(context)?, None), _turn: turn })
                };
                return Ok(response(StatusCode::OK, answer::JSON, Bytes::from_owner(blocking(context, list).await?)));
            }
            Run::SetTraceMask => server::set_trace_mask(context, request.query("traceMask"))?,
            Run::Snapshot => return snapshot::answer(context, &self.transfers, &request).await,
            Run::Restore => return restore::answer(context, &self.transfers, request).await,
        };
        Ok(answer::success(command.name, &fields))
    }

    fn index(&self) -> Response {
        let (mut html, url) = (String::new(), &self.context.config.admin.command_url);
        for Command { name, .. } in COMMANDS {
            // A string takes whatever is written.
            let _ = writeln!(html, "<a href=\"{url}/{name}\">{name}</a>\n<br/>");
        }
        response(StatusCode::OK, "text/html; charset=utf-8", html)
    }
}
