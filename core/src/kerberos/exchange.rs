//! The two ends of a login, token by token. What blocks runs beside the runtime, on few threads.

use tokio::sync::Semaphore;

use super::environment::Environment;
use super::error::KerberosError;
use super::{Context, Target};
use crate::sasl::{Kerberos, Service};
use crate::wire::Secret;

/// A bit for each security layer, then the longest message in three bytes. ZooKeeper knows only the first layer, which is none.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];
/// The longest token, in bytes. Active Directory's tickets have up to 48,000.
const TOKEN_AT_MOST: usize = 64 * 1024;
/// What a KDC calls those who get tickets without saying who they are (RFC 8062).
const ANONYMOUS: &str = "WELLKNOWN/ANONYMOUS@";

/// One thread asks the KDC: the next finds its ticket in the cache, and a KDC that hangs costs no more threads.
static INITIATING: Semaphore = Semaphore::const_new(1);
/// Threads that check tickets.
static ACCEPTING: Semaphore = Semaphore::const_new(4);

/// The end that logs in.
pub(crate) struct Initiator {
    context: Context,
    is_done: bool,
}

impl Initiator {
    /// Gets a ticket for the server at `host`; returns the first token too.
    pub(crate) async fn begin(
        settings: &Kerberos,
        service: Service,
        host: &str,
    ) -> Result<(Self, Secret), KerberosError> {
        Environment::default().initiating(settings).check()?;
        let (own, name, host) = (settings.principal.clone(), &settings.server_principal, host.to_lowercase());
        // As in ZooKeeper, clients look up the host's full name, and members take it as their list has it.
        let target = match (service, name.strip_suffix("/_HOST")) {
            (Service::Clients, Some(name)) => Target::Service(format!("{name}@{host}")),
            _ => Target::Principal(name.replace("/_HOST", &format!("/{host}"))),
        };
        let (context, token) = blocking(&INITIATING, move || Context::initiate(own.as_deref(), &target)).await?;
        Ok((Initiator { context, is_done: false }, token))
    }

    /// Answers a token of the server. It does not block.
    pub(crate) fn answer(&mut self, token: &[u8]) -> Result<Secret, KerberosError> {
        require(!self.is_done, "it comes after the last one")?;
        if !self.context.is_complete() {
            return self.context.step(token);
        }
        let offer = self.context.verify(token)?;
        require(matches!(offer[..], [layers, _, _, _] if layers & NO_LAYER[0] != 0), "it demands a security layer")?;
        self.is_done = true;
        self.context.sign(&NO_LAYER)
    }

    /// Whether the server has proved who it is, and has been sent the last token.
    pub(crate) fn is_done(&self) -> bool {
        self.is_done
    }
}

/// The end that lets others log in.
#[derive(Debug)]
pub(crate) struct Acceptor {
    context: Context,
    has_offered: bool,
}

/// What came of a token.
pub(crate) enum Accepted {
    /// Send this token, and give the answer to this acceptor.
    GoesOn(Acceptor, Secret),
    /// The other end is the owner of the ticket, whatever other name it has asked for.
    Proved { principal: String, default_realm: Option<String> },
}

impl Acceptor {
    /// Looks into the keytab, which may have changed since the last login.
    pub(crate) async fn begin(settings: &Kerberos) -> Result<Self, KerberosError> {
        Environment::default().accepting(settings).check()?;
        let own = settings.principal.clone();
        let context = blocking(&ACCEPTING, move || Context::accept(own.as_deref())).await?;
        Ok(Acceptor { context, has_offered: false })
    }

    /// Takes a token. There are three at most.
    pub(crate) async fn take(self, token: Secret) -> Result<Accepted, KerberosError> {
        require(token.len() <= TOKEN_AT_MOST, "it is too long")?;
        blocking(&ACCEPTING, move || self.step(&token)).await
    }

    fn step(mut self, token: &[u8]) -> Result<Accepted, KerberosError> {
        if !self.context.is_complete() {
            require(!token.is_empty(), "it begins a login with a password")?;
            let proof = self.context.step(token)?;
            require(self.context.is_complete(), "it is no ticket")?;
            if !proof.is_empty() {
                return Ok(Accepted::GoesOn(self, proof));
            }
        }
        if !self.has_offered {
            self.has_offered = true;
            let offer = self.context.sign(&NO_LAYER)?;
            return Ok(Accepted::GoesOn(self, offer));
        }
        let choice = self.context.verify(token)?;
        require(matches!(choice[..], [layer, _, _, _, ..] if layer == NO_LAYER[0]), "it demands a security layer")?;
        let (principal, default_realm) = self.context.names()?;
        require(!principal.starts_with(ANONYMOUS), "its ticket is anonymous")?;
        Ok(Accepted::Proved { principal, default_realm })
    }
}

fn require(holds: bool, or_else: &str) -> Result<(), KerberosError> {
    if holds { Ok(()) } else { Err(KerberosError::Token(or_else.to_owned())) }
}

/// The permit stays with the thread, also when nobody waits for it any more.
async fn blocking<T: Send + 'static>(
    threads: &'static Semaphore,
    work: impl FnOnce() -> Result<T, KerberosError> + Send + 'static,
) -> Result<T, KerberosError> {
    let permit = threads.acquire().await;
    let done = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.unwrap_or_else(|error| Err(KerberosError::Credentials(error.to_string())))
}
