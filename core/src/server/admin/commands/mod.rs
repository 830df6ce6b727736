//! `/commands/…`: ZooKeeper's `AdminServer` commands, with the same names and JSON output.

mod access;
mod actions;
mod clients;
mod ensemble;
mod output;
mod restore;
mod server;
mod snapshot;
mod table;
mod transfers;

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use output::{AdminError, blocking};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::request::HttpRequest;
use super::response::{HttpResponse, method_not_allowed, response};
use crate::server::ServerContext;
use table::{AdminCommand, AdminCommandHandler, AdminCommandPrecondition, COMMANDS};
use transfers::BackupTransferLock;

/// The size up to which a listing is sent without a permit. A connection's write buffer may use as much memory anyway.
const MAX_SMALL_LISTING_BYTES: usize = 64 << 10;
/// How long a listing waits for its permit before it fails with status 503.
const LISTING_PERMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// State shared by all admin commands of one server.
pub(super) struct AdminCommandRunner {
    context: Arc<ServerContext>,
    /// Single permit for all callers but the super user. Bounds the memory of the responses whose size grows with the
    /// number of clients.
    listing: Arc<Semaphore>,
    /// The super user's own permit, so that other callers cannot block its listings.
    super_user_listing: Arc<Semaphore>,
    transfers: BackupTransferLock,
}

/// The response body of a large listing. Holds the listing's permit until the body has been sent.
struct ResponseBodyWithPermit {
    json: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for ResponseBodyWithPermit {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl AdminCommandRunner {
    pub(super) fn new(context: &Arc<ServerContext>) -> Self {
        AdminCommandRunner {
            context: Arc::clone(context),
            listing: Arc::new(Semaphore::new(1)),
            super_user_listing: Arc::new(Semaphore::new(1)),
            transfers: BackupTransferLock::default(),
        }
    }

    /// Returns the command name in `path` (empty for the index page), or `None` if `path` is not under
    /// `admin.commandURL`.
    pub(super) fn command_name(&self, path: &str) -> Option<String> {
        let rest = path.strip_prefix(&self.context.config.admin.command_url)?;
        rest.strip_prefix('/').or(rest.is_empty().then_some(rest)).map(str::to_owned)
    }

    pub(super) async fn handle(&self, name: &str, request: HttpRequest) -> HttpResponse {
        if name.is_empty() {
            return self.index();
        }
        let Some(command) = COMMANDS.iter().find(|command| command.name == name || command.aliases.contains(&name))
        else {
            return AdminError::new(StatusCode::OK, format!("Unknown command: {name}")).response(name);
        };
        match matches!(command.run, AdminCommandHandler::Restore | AdminCommandHandler::Action(..)) {
            true if request.head.method != Method::POST => method_not_allowed("POST"),
            false if !request.is_get() => method_not_allowed("GET, HEAD"),
            _ => self.run(command, request).await.unwrap_or_else(|error| error.response(command.name)),
        }
    }

    async fn run(&self, command: &'static AdminCommand, mut request: HttpRequest) -> Result<HttpResponse, AdminError> {
        let context = &self.context;
        access::throttle_login(context, &request).await;
        match command.precondition {
            AdminCommandPrecondition::SuperUser => drop(access::require_super_user(context, &request, command.name)?),
            AdminCommandPrecondition::WhitelistedWord(word) => {
                access::require_whitelisted_or_super_user(context, &request, command.name, word)?;
            }
            AdminCommandPrecondition::Nothing | AdminCommandPrecondition::Serving => {}
        }
        let needs_serving = matches!(
            command.precondition,
            AdminCommandPrecondition::Serving | AdminCommandPrecondition::WhitelistedWord(_)
        );
        if needs_serving && context.mode().is_none() {
            return Err(AdminError::not_serving(StatusCode::OK));
        }
        let fields = match command.run {
            AdminCommandHandler::Fields(run) => blocking(context, run).await?,
            AdminCommandHandler::List(run) => {
                let permit = self.acquire_listing_permit(&request).await?;
                let list = move |context: &ServerContext| {
                    let json = output::json(command.name, &run(context)?, None);
                    Ok(if json.len() <= MAX_SMALL_LISTING_BYTES {
                        Bytes::from(json)
                    } else {
                        Bytes::from_owner(ResponseBodyWithPermit { json, _permit: permit })
                    })
                };
                return Ok(response(StatusCode::OK, output::JSON, blocking(context, list).await?));
            }
            AdminCommandHandler::SetTraceMask => server::set_trace_mask(context, request.query("traceMask"))?,
            AdminCommandHandler::Action(parameters, parse) => {
                actions::check_input(&mut request, parameters).await?;
                actions::handle(context, &request, parse).await?
            }
            AdminCommandHandler::RateLimits => {
                actions::check_input(&mut request, &[]).await?;
                actions::list_limits(context, &request).await?
            }
            AdminCommandHandler::Snapshot => return snapshot::handle(context, &self.transfers, &request).await,
            AdminCommandHandler::Restore => return restore::handle(context, &self.transfers, request).await,
        };
        Ok(output::success(command.name, &fields))
    }

    async fn acquire_listing_permit(&self, request: &HttpRequest) -> Result<OwnedSemaphorePermit, AdminError> {
        let ids = access::identities(&self.context, request).unwrap_or_default();
        let permits = if ids.iter().any(|id| id.scheme == "super") { &self.super_user_listing } else { &self.listing };
        let Ok(permit) = tokio::time::timeout(LISTING_PERMIT_TIMEOUT, Arc::clone(permits).acquire_owned()).await else {
            let message = "another listing of connections or watches is still in progress; try again";
            return Err(AdminError::new(StatusCode::SERVICE_UNAVAILABLE, message));
        };
        permit.map_err(AdminError::failed)
    }

    fn index(&self) -> HttpResponse {
        let (mut html, url) = (String::new(), &self.context.config.admin.command_url);
        for AdminCommand { name, .. } in COMMANDS {
            // Writing to a `String` cannot fail.
            let _ = writeln!(html, "<a href=\"{url}/{name}\">{name}</a>\n<br/>");
        }
        response(StatusCode::OK, "text/html; charset=utf-8", html)
    }
}
