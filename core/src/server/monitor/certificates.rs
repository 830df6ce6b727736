//! Reloads the server's certificates on a timer, exports their earliest expiry date, and warns when it is near.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jiff::Timestamp;

use crate::nonpoison::Mutex;
use crate::security::tls::{
    CertificateExpiry, CertificateExpiryTracker, ClientAuth, OwnCertificateChecker, ReloadingTlsAcceptor,
    ReloadingTlsConnector, TlsConfig, read_files_detached,
};
use crate::server::quorum::QuorumTransport;
use crate::server::{ServerConfig, ServerContext, ServerError};

/// Interval between checks for changed files.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const DAY_S: i64 = 24 * 60 * 60;
/// How long before a certificate's expiry the warnings start, in seconds.
const WARNING_PERIOD_S: i64 = 30 * DAY_S;

/// Checks the certificates until the server stops. Returns at once if no port uses TLS.
pub(crate) async fn watch(context: Arc<ServerContext>, quorum: Option<Arc<QuorumTransport>>) {
    // Cancel a running check too, because its file system may hang.
    context.stop.run_until_cancelled(check_periodically(&context, quorum.as_deref())).await;
}

async fn check_periodically(context: &ServerContext, quorum: Option<&QuorumTransport>) {
    let trackers: Vec<CertificateExpiryTracker> =
        configs_in_use(&context.config).iter().map(|(_, config)| CertificateExpiryTracker::new(config)).collect();
    if trackers.is_empty() {
        return;
    }
    let own = has_quorum_tls(&context.config).then(|| OwnCertificateChecker::new(&context.config.tls.members));
    let checkers = Arc::new(Mutex::new((trackers, own)));
    // The certificates that were logged, each with the days that it had left, so that each is logged once a day.
    let mut logged = Vec::new();
    loop {
        if let Some(clients) = &context.tls {
            clients.acceptor.refresh().await;
        }
        if let Some(quorum) = quorum {
            quorum.refresh_certificates().await;
        }
        let checkers = Arc::clone(&checkers);
        let read = read_files_detached(move || {
            let (trackers, own) = &mut *checkers.lock();
            if let Some(own) = own {
                own.check();
            }
            trackers.iter_mut().flat_map(CertificateExpiryTracker::expiries).collect::<Vec<_>>()
        });
        let expiries = read.await.unwrap_or_default();
        if let Some(earliest) = expiries.iter().min() {
            context.metrics.certificate_expiry_s.store(earliest.not_after_s.max(1) as u64, Ordering::Relaxed);
        }
        let now_s = context.clock.now().wall_ms / 1000;
        let previous = std::mem::take(&mut logged);
        for expiry in expiries.into_iter().filter(|expiry| expiry.not_after_s - now_s <= WARNING_PERIOD_S) {
            let entry = ((expiry.not_after_s - now_s).div_euclid(DAY_S), expiry);
            if !previous.contains(&entry) && !logged.contains(&entry) {
                log(&entry.1, entry.0);
            }
            logged.push(entry);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

impl ServerConfig {
    /// Loads the TLS key and trust stores that the server would load at startup. Blocks on file I/O.
    ///
    /// # Errors
    /// [`ServerError::Tls`] for the first store or TLS setting that is unusable.
    #[doc(hidden)]
    pub fn check_tls_stores(&self) -> Result<(), ServerError> {
        for (prefix, config) in configs_in_use(self) {
            ReloadingTlsAcceptor::new(&config).map_err(|error| ServerError::Tls { prefix, error })?;
        }
        if has_quorum_tls(self) {
            ReloadingTlsConnector::new(&self.tls.members)
                .map_err(|error| ServerError::Tls { prefix: "ssl.quorum", error })?;
        }
        Ok(())
    }

    /// Returns the reasons why members with the same settings would reject this member's certificate, each with
    /// advice. Empty without `sslQuorum`. Blocks on file I/O, and resolves host names.
    #[doc(hidden)]
    pub async fn member_certificate_problems(&self) -> Vec<String> {
        let member = self.ensemble.as_ref().zip(self.server_id).and_then(|(list, id)| list.members.get(&id));
        let Some(member) = member.filter(|_| self.tls.quorum) else { return Vec::new() };
        let hosts: Vec<String> = member.addresses.iter().map(|address| address.host.clone()).collect();
        OwnCertificateChecker::new(&self.tls.members).problems(&hosts).await
    }
}

/// Returns the TLS settings with which the server accepts connections, each with a label for error messages.
fn configs_in_use(config: &ServerConfig) -> Vec<(&'static str, TlsConfig)> {
    let (tls, admin) = (&config.tls, &config.admin);
    let mut configs = Vec::new();
    if tls.accepts_client_tls() {
        configs.push(("ssl", tls.clients.clone()));
    }
    if has_quorum_tls(config) {
        configs.push(("ssl.quorum", tls.members.clone()));
    } else if admin.address.is_some() && (admin.force_https || admin.port_unification) {
        let client_auth = if admin.need_client_auth { ClientAuth::Need } else { ClientAuth::None };
        configs.push(("HTTPS by ssl.quorum", TlsConfig { client_auth, ..tls.members.clone() }));
    }
    configs
}

fn has_quorum_tls(config: &ServerConfig) -> bool {
    config.is_distributed() && config.tls.accepts_quorum_tls()
}

fn log(expiry: &CertificateExpiry, days_left: i64) {
    let CertificateExpiry { not_after_s, subject, store } = expiry;
    let expires = Timestamp::from_second(*not_after_s).unwrap_or(Timestamp::MIN);
    if days_left < 0 {
        tracing::error!(?store, ?subject, %expires, "a TLS certificate has expired; replace it");
    } else {
        tracing::warn!(?store, ?subject, %expires, days_left, "a TLS certificate expires soon; replace it");
    }
}
