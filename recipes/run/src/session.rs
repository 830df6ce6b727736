//! Connects to the servers, and decides when the session is in doubt.
//!
//! The client's pings do not prove that the session is alive: a follower that is partitioned from the leader still
//! answers them while the leader expires the session. A `sync` is answered only through the leader, so the runner sends
//! one every tenth of the session timeout T, and counts from the send time of the last one that was answered.
//!
//! A follower reports its active sessions to the leader every half tick, which is at most T/4 with the default
//! `minSessionTimeout`. The leader has therefore seen activity that is at most T/4 + T/10 older than that `sync`, and
//! cannot expire the session until 65% of T after it.

use std::path::PathBuf;
use std::time::Duration;

use menagerie_core::client::credentials::SaslCredentials;
use menagerie_core::client::{CONNECT_VARIABLE, Client, DEFAULT_HOSTS, WeakClient};
use menagerie_core::security::kerberos::KerberosEnvVars;
use menagerie_core::wire::{Acl, acl};
use menagerie_recipes::{ErrorCode, GuardLossSignal};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::error::MenagerieRunCliError;
use crate::values;

const ACL_VARIABLE: &str = "MENAGERIE_ACL";
/// The path in the request that validates `--acl`. No znode is created there.
const ACL_CHECK_PATH: &str = "/.menagerie-run-acl-check";
const ACL_CHECK_RETRY_DELAY: Duration = Duration::from_millis(100);

const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an exiting runner waits for the server to confirm the end of the session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between syncs, in percent of the session timeout.
const SYNC_PERCENT: u32 = 10;
/// A command starts only if the last answered sync is younger than this, in percent of the session timeout.
const START_PERCENT: u32 = 25;
/// The age of the last answered sync at which the command gets SIGTERM, in percent of the session timeout.
const TERM_PERCENT: u32 = 50;
/// The age of the last answered sync at which the command gets SIGKILL, in percent of the session timeout.
const KILL_PERCENT: u32 = 65;

/// The alias makes clap parse the whole list from one value. It would treat a `Vec` field as a repeatable option.
type AclListCliArg = Vec<Acl>;

/// The command-line options for connecting and authenticating to the ensemble, and the ACL for new znodes. All
/// subcommands accept them.
#[derive(Debug, clap::Args)]
pub(crate) struct ConnectCliOptions {
    /// Connect string: host:port, separated by commas, and an optional /chroot
    #[arg(long, global = true, value_name = "HOSTS", default_value = DEFAULT_HOSTS, help_heading = "Connection")]
    #[arg(alias = "connect", env = CONNECT_VARIABLE, hide_env_values = true)]
    server: String,

    /// Session timeout to request; a dead holder blocks the others for this long
    #[arg(long, global = true, value_name = "DURATION", default_value = "30s", help_heading = "Connection")]
    #[arg(value_parser = values::positive_duration)]
    session_timeout: Duration,

    /// Keep trying to connect for this long. By default, fail at once if all servers refuse, and otherwise after ten
    /// seconds
    #[arg(long, global = true, value_name = "DURATION", help_heading = "Connection")]
    #[arg(value_parser = values::positive_duration)]
    connect_timeout: Option<Duration>,

    /// Authenticate with SASL, using the `Client` section of this JAAS file
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection")]
    jaas: Option<PathBuf>,

    /// Read TLS, SASL and jute.maxbuffer settings from this Java client properties file
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection")]
    client_configuration: Option<PathBuf>,

    /// Create znodes with this ACL, such as `auth::cdrwa,world:anyone:r`. By default, they are open to everyone
    #[arg(long, global = true, value_name = "ACL", help_heading = "Connection")]
    #[arg(value_parser = acl::parse, env = ACL_VARIABLE, hide_env_values = true)]
    acl: Option<AclListCliArg>,
}

impl ConnectCliOptions {
    pub(crate) fn kerberos_environment(&self) -> KerberosEnvVars {
        SaslCredentials::kerberos_environment(self.jaas.as_deref(), self.client_configuration.as_deref())
    }

    pub(crate) async fn connect(&self) -> Result<SyncHeartbeatSession, MenagerieRunCliError> {
        let properties = self.client_configuration.as_deref();
        let builder = Client::builder().hosts(&self.server).session_timeout(self.session_timeout);
        let builder = match self.connect_timeout {
            Some(limit) => builder.connect_timeout(limit).wait_for_servers(),
            None => builder.connect_timeout(DEFAULT_CONNECT_TIMEOUT),
        };
        let builder = builder.acl(self.acl.clone().unwrap_or_else(Acl::open));
        let credentials =
            SaslCredentials::read(self.jaas.as_deref(), properties).map_err(MenagerieRunCliError::usage)?;
        let builder = credentials.apply_to(builder).map_err(MenagerieRunCliError::usage)?;
        let builder = builder.properties_from(properties).map_err(MenagerieRunCliError::usage)?;
        // `confirmed` holds the send time of the last request that the ensemble's leader answered, normally a `sync`.
        // Creating the session is the first such request.
        let (sender, confirmed) = watch::channel(Instant::now());
        let client = builder.connect().await.map_err(|error| {
            if error.is_refused() || error.is_timeout() {
                MenagerieRunCliError::NoServer { hosts: self.server.clone(), reason: error.reason().to_string() }
            } else if error.code() == Some(ErrorCode::BadArguments) {
                // The message already names the connect string, or the other invalid setting.
                MenagerieRunCliError::usage(error.reason())
            } else {
                MenagerieRunCliError::usage(format_args!("cannot connect to {}: {}", self.server, error.reason()))
            }
        })?;
        client.spawn(keep_syncing(client.downgrade(), sender));
        let session = SyncHeartbeatSession { client, confirmed };
        if let Err(error) = self.check_acl(&session.client).await {
            session.close().await;
            return Err(error);
        }
        Ok(session)
    }

    /// Fails if the server rejects `--acl`. Only the server knows its schemes and the identities of this connection.
    ///
    /// The first create would report this too late: `register`, for example, has started its command by then.
    async fn check_acl(&self, client: &Client) -> Result<(), MenagerieRunCliError> {
        let Some(acl) = &self.acl else { return Ok(()) };
        let limit = self.connect_timeout.unwrap_or(DEFAULT_CONNECT_TIMEOUT);
        let Ok(is_rejected) = timeout(limit, is_acl_rejected(client, acl)).await else {
            let reason = "the request that checks the ACL timed out".to_owned();
            return Err(MenagerieRunCliError::NoServer { hosts: self.server.clone(), reason });
        };
        if !is_rejected {
            return Ok(());
        }
        let auth_hint = if acl.iter().any(|entry| entry.id.scheme == "auth") {
            "an `auth` entry needs credentials from --jaas or --client-configuration, and "
        } else {
            ""
        };
        Err(MenagerieRunCliError::Usage(format!(
            "the server rejects the ACL in --acl or {ACL_VARIABLE}: {auth_hint}each entry needs a valid id and a \
             scheme that is enabled on the server"
        )))
    }
}

/// Returns whether the server answers `acl` with INVALIDACL. Repeats the request only after a transient error.
///
/// A server validates the ACL before it looks up the znode, so a `setACL` that cannot succeed needs no permission and
/// changes nothing.
async fn is_acl_rejected(client: &Client, acl: &[Acl]) -> bool {
    loop {
        match client.set_acl(ACL_CHECK_PATH, acl.to_vec(), i32::MAX).await {
            Err(error) if error.is_retryable() => sleep(ACL_CHECK_RETRY_DELAY).await,
            reply => return reply.is_err_and(|error| error.code() == Some(ErrorCode::InvalidAcl)),
        }
    }
}

/// The reason why a command must stop, and the time by which it must be dead.
pub(crate) struct CommandStopDeadline {
    pub(crate) reason: String,
    pub(crate) kill_at: Instant,
}

/// A client whose session is confirmed to be alive by periodic `sync` requests.
///
/// The age of the last answered `sync` determines whether a command may start, and when a running command must be
/// stopped because the session could expire. The module documentation derives the time limits.
#[derive(Clone)]
pub(crate) struct SyncHeartbeatSession {
    pub(crate) client: Client,
    /// The send time of the last answered sync.
    confirmed: watch::Receiver<Instant>,
}

impl SyncHeartbeatSession {
    /// Returns the time at which the last answered sync is `percent` of the session timeout old.
    fn deadline(&self, percent: u32) -> Instant {
        *self.confirmed.borrow() + self.client.negotiated_timeout() * percent / 100
    }

    /// Waits until the session is certain to last long enough to start and stop a command. Also returns if the client
    /// has ended.
    pub(crate) async fn confirm(&self) {
        let mut changes = self.confirmed.clone();
        loop {
            // A confirmation comes from another thread, so it can wake this task before the runtime has dispatched an
            // earlier signal. Yield, so that the caller sees that signal before it starts a command.
            tokio::task::yield_now().await;
            if self.deadline(START_PERCENT) > Instant::now() || changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Resolves when the session may be about to expire.
    pub(crate) async fn doubt(&self) -> CommandStopDeadline {
        while Instant::now() < self.deadline(TERM_PERCENT) {
            sleep_until(self.deadline(TERM_PERCENT)).await;
        }
        let reason = "the session was not confirmed for half of its timeout".to_owned();
        CommandStopDeadline { reason, kill_at: self.deadline(KILL_PERCENT) }
    }

    /// Resolves when the session may be about to expire, or a guard is `lost`.
    pub(crate) async fn doubt_or(&self, lost: GuardLossSignal) -> CommandStopDeadline {
        tokio::select! {
            biased;
            // Another process may already hold the resource, so there is no time for a graceful shutdown.
            loss = lost => CommandStopDeadline { reason: loss.to_string(), kill_at: Instant::now() },
            doubt = self.doubt() => doubt,
        }
    }

    /// Ends the session, which releases everything that it holds. If no server responds, the session expires instead.
    pub(crate) async fn close(&self) {
        if !self.client.has_ended() {
            let _ = timeout(CLOSE_TIMEOUT, self.client.close()).await;
        }
    }
}

async fn keep_syncing(client: WeakClient, confirmed: watch::Sender<Instant>) {
    while let Some(strong) = client.upgrade().filter(|client| !client.has_ended()) {
        let (sent, interval) = (Instant::now(), strong.negotiated_timeout() * SYNC_PERCENT / 100);
        if strong.sync("/").await.is_ok() {
            confirmed.send_replace(sent);
            sleep_until(sent + interval).await;
        } else {
            // Retry soon, so that a short outage uses little of the time until SIGTERM.
            sleep(interval / 10).await;
        }
    }
}
