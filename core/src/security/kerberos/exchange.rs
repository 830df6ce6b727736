//! The initiator and acceptor state machines of the SASL GSSAPI exchange. Blocking library calls run on a bounded
//! number of blocking threads.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Weak};

use tokio::sync::Semaphore;

use super::environment::KerberosEnvVars;
use super::error::KerberosError;
use super::{GssContext, GssTargetName};
use crate::nonpoison::Mutex;
use crate::security::sasl::{KerberosConfig, SaslServiceKind};
use crate::wire::Secret;

/// Security layer message (RFC 4752) that selects no security layer, the only option that ZooKeeper supports. The first
/// byte is a bit mask of layers, and the other three are the maximum message size.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];
/// Maximum token size in bytes. Active Directory tickets can reach 48,000 bytes.
const MAX_TOKEN_BYTES: usize = 64 * 1024;
/// Prefix of the anonymous Kerberos principal (RFC 8062).
const ANONYMOUS: &str = "WELLKNOWN/ANONYMOUS@";

/// The semaphores of the servers for which initiators are getting a ticket. See `initiator_permits`.
static INITIATOR_PERMITS: Mutex<BTreeMap<GssTargetName, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());
/// Limits the number of threads that verify tickets.
static ACCEPTOR_PERMITS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(4)));

/// The client side of a GSSAPI exchange.
pub(crate) struct GssInitiator {
    context: GssContext,
    is_done: bool,
}

impl GssInitiator {
    /// Gets a ticket for the server at `host`, and returns the initiator with its first token.
    pub(crate) async fn begin(
        settings: &KerberosConfig,
        service: SaslServiceKind,
        host: &str,
    ) -> Result<(Self, Secret), KerberosError> {
        KerberosEnvVars::default().with_initiator(settings).check()?;
        let (principal, name, host) = (settings.principal.clone(), &settings.server_principal, host.to_lowercase());
        // As in ZooKeeper, clients canonicalise the host name, and ensemble members use it as configured.
        let target = match (service, name.strip_suffix("/_HOST")) {
            (SaslServiceKind::Clients, Some(name)) => GssTargetName::Service(format!("{name}@{host}")),
            _ => GssTargetName::Principal(name.replace("/_HOST", &format!("/{host}"))),
        };
        let (context, token) =
            run_blocking(&initiator_permits(&target), move || GssContext::initiate(principal.as_deref(), &target))
                .await?;
        Ok((GssInitiator { context, is_done: false }, token))
    }

    /// Processes a token from the server and returns the response. Does not block.
    pub(crate) fn respond(&mut self, token: &[u8]) -> Result<Secret, KerberosError> {
        require(!self.is_done, "the exchange is already complete")?;
        if !self.context.is_complete() {
            return self.context.step(token);
        }
        let offer = self.context.verify(token)?;
        require(
            matches!(offer[..], [layers, _, _, _] if layers & NO_SECURITY_LAYER[0] != 0),
            "it requires a security layer, which is not supported",
        )?;
        self.is_done = true;
        self.context.sign(&NO_SECURITY_LAYER)
    }

    /// Returns whether the server is authenticated and the final token has been produced.
    pub(crate) fn is_done(&self) -> bool {
        self.is_done
    }
}

/// The server side of a GSSAPI exchange.
#[derive(Debug)]
pub(crate) struct GssAcceptor {
    context: GssContext,
    has_offered: bool,
}

/// The result of processing one token in a `GssAcceptor`.
pub(crate) enum GssAcceptStep {
    /// The exchange continues: send this token, and pass the reply to this acceptor.
    Continue(GssAcceptor, Secret),
    /// The peer is authenticated as the ticket's principal. Any authorization identity that it requested is ignored.
    Authenticated { principal: String, default_realm: Option<String> },
}

impl GssAcceptor {
    /// Creates an acceptor. Reads the keytab each time, because it may have changed since the last authentication.
    pub(crate) async fn begin(settings: &KerberosConfig) -> Result<Self, KerberosError> {
        KerberosEnvVars::default().with_acceptor(settings).check()?;
        let principal = settings.principal.clone();
        let context = run_blocking(&ACCEPTOR_PERMITS, move || GssContext::accept(principal.as_deref())).await?;
        Ok(GssAcceptor { context, has_offered: false })
    }

    /// Processes one token from the peer. The peer sends at most three tokens in an exchange.
    pub(crate) async fn process(self, token: Secret) -> Result<GssAcceptStep, KerberosError> {
        require(token.len() <= MAX_TOKEN_BYTES, "it is too long")?;
        run_blocking(&ACCEPTOR_PERMITS, move || self.step(&token)).await
    }

    fn step(mut self, token: &[u8]) -> Result<GssAcceptStep, KerberosError> {
        if !self.context.is_complete() {
            require(!token.is_empty(), "it is empty, so the peer is probably using a password (DIGEST-MD5)")?;
            let proof = self.context.step(token)?;
            require(self.context.is_complete(), "it is not a ticket")?;
            if !proof.is_empty() {
                return Ok(GssAcceptStep::Continue(self, proof));
            }
        }
        if !self.has_offered {
            self.has_offered = true;
            let offer = self.context.sign(&NO_SECURITY_LAYER)?;
            return Ok(GssAcceptStep::Continue(self, offer));
        }
        let choice = self.context.verify(token)?;
        require(
            matches!(choice[..], [layer, _, _, _, ..] if layer == NO_SECURITY_LAYER[0]),
            "it requires a security layer, which is not supported",
        )?;
        let (principal, default_realm) = self.context.names()?;
        require(!principal.starts_with(ANONYMOUS), "its ticket is anonymous")?;
        Ok(GssAcceptStep::Authenticated { principal, default_realm })
    }
}

fn require(condition: bool, reason: &str) -> Result<(), KerberosError> {
    if condition { Ok(()) } else { Err(KerberosError::Token(reason.to_owned())) }
}

/// Returns the semaphore that allows one KDC request at a time for `target`. Later initiators find the ticket in the
/// cache. A hung KDC blocks one thread per target, and does not delay logins to servers whose tickets are cached.
fn initiator_permits(target: &GssTargetName) -> Arc<Semaphore> {
    let mut in_use = INITIATOR_PERMITS.lock();
    in_use.retain(|_, permits| permits.strong_count() > 0);
    let permits = in_use.get(target).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
    in_use.insert(target.clone(), Arc::downgrade(&permits));
    permits
}

/// Runs `work` on a blocking thread under a permit from `threads`. The permit is held until `work` returns, even if the
/// caller is cancelled.
async fn run_blocking<T: Send + 'static>(
    threads: &Arc<Semaphore>,
    work: impl FnOnce() -> Result<T, KerberosError> + Send + 'static,
) -> Result<T, KerberosError> {
    let permit = Arc::clone(threads).acquire_owned().await;
    let done = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.unwrap_or_else(|error| Err(KerberosError::Credentials(error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a request to a hung KDC delayed all logins, so a session expired although the client had a
    /// ticket for another server.
    #[test]
    fn pending_ticket_request_delays_only_logins_to_the_same_server() {
        let permit = |host: &str| initiator_permits(&GssTargetName::Service(host.to_owned())).try_acquire_owned().ok();
        let pending = permit("zookeeper@zk1");
        assert!(pending.is_some() && permit("zookeeper@zk1").is_none());
        assert!(permit("zookeeper@zk2").is_some());
    }
}
