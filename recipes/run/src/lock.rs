//! The subcommands `lock` and `leader`, which run a command while they hold a resource.

use std::num::NonZeroU32;
use std::ops::Deref;
use std::time::Duration;

use menagerie_recipes::election::LeadershipGuard;
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::{
    Client, Election, Error, GuardLossPolicy, GuardLossReason, HeldResource, Lock, RwLock, Semaphore,
};

use crate::error::{EXIT_NOT_ACQUIRED, MenagerieRunCliError, SubcommandResult, exit_code};
use crate::job::{ChildCommandLine, ChildCommandOutcome, PATH_VARIABLE, PreparedChildCommand, TOKEN_VARIABLE};
use crate::session::SyncHeartbeatSession;
use crate::signals::ForwardedSignals;
use crate::values;

/// The guard of any kind of lock.
type BoxedLockGuard = Box<dyn Deref<Target = HeldResource>>;

/// The options of `lock`.
#[derive(Debug, clap::Args)]
pub(crate) struct LockCliOptions {
    /// The znode of the lock
    #[arg(value_parser = values::znode_path)]
    path: String,

    /// Give up if the lock is not acquired within this time
    #[arg(short = 'w', long, alias = "wait", value_name = "DURATION", value_parser = values::duration)]
    timeout: Option<Duration>,

    /// Give up if the lock is not free
    #[arg(short = 'n', long, alias = "nonblock", conflicts_with = "timeout")]
    no_wait: bool,

    /// The exit code after giving up; 0 also suppresses the message
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = EXIT_NOT_ACQUIRED)]
    conflict_exit_code: u8,

    /// Run beside other holders that use --shared, but not beside an exclusive holder
    #[arg(short, long)]
    shared: bool,

    /// Allow up to N holders; all contenders must give the same N
    #[arg(long, value_name = "N", conflicts_with = "shared", value_parser = values::positive::<NonZeroU32>)]
    limit: Option<NonZeroU32>,

    /// Use the znodes of a plain lock, to share it with programs that use the Lock recipe or Curator's mutex
    #[arg(long, conflicts_with_all = ["shared", "limit"])]
    mutex: bool,

    #[command(flatten)]
    pub(crate) command: ChildCommandLine,
}

/// The options of `leader`.
#[derive(Debug, clap::Args)]
pub(crate) struct RunAsLeaderCliOptions {
    /// The znode of the election
    #[arg(value_parser = values::znode_path)]
    path: String,

    /// The candidate id that observers see; the default is the host name and the process id
    #[arg(long)]
    id: Option<String>,

    #[command(flatten)]
    pub(crate) command: ChildCommandLine,
}

impl LockCliOptions {
    /// Acquires the lock. Returns `None` if it is not free and `--no-wait` or a zero `--timeout` was given.
    async fn acquire(&self, client: &Client) -> Result<Option<BoxedLockGuard>, Error> {
        // The builders have the same methods, but no common trait.
        macro_rules! acquire {
            ($builder:expr) => {{
                let builder = $builder.on(client).payload(values::process_name()).loss_policy(GuardLossPolicy::Expired);
                let guard = match self.timeout {
                    _ if self.no_wait => builder.try_acquire().await?,
                    Some(limit) if limit.is_zero() => builder.try_acquire().await?,
                    Some(limit) => Some(builder.timeout(limit).await?),
                    None => Some(builder.await?),
                };
                Ok(guard.map(|guard| Box::new(guard) as BoxedLockGuard))
            }};
        }
        match self.limit {
            Some(limit) => acquire!(Semaphore::at(&self.path, SemaphoreLimit::Fixed(limit.get())).acquire()),
            None if self.mutex => acquire!(Lock::acquire(&self.path)),
            None if self.shared => acquire!(RwLock::read(&self.path)),
            None => acquire!(RwLock::write(&self.path)),
        }
    }

    fn give_up(&self, reason: &str) -> u8 {
        if self.conflict_exit_code != 0 {
            note!("not acquired: {reason}");
        }
        self.conflict_exit_code
    }
}

pub(crate) async fn lock(
    options: &LockCliOptions,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    let guard = match signals.unless_interrupted(Box::pin(options.acquire(&session.client))).await? {
        Ok(Some(guard)) => guard,
        Ok(None) => return Ok(options.give_up(&format!("{} is held by another process", options.path))),
        // Without a server, the lock may well be free, so this is not a conflict.
        Err(error @ Error::Timeout { unavailable_reason: Some(_), .. }) => return Err(error.into()),
        Err(error) if error.is_timeout() => return Ok(options.give_up(&error.to_string())),
        Err(error) => return Err(error.into()),
    };
    match run_holding(&guard, &options.path, &options.command, session, signals).await? {
        ChildCommandOutcome::Exited(status) => {
            // Closing the session before the guard is dropped releases the lock without a separate write.
            session.close().await;
            Ok(exit_code(status))
        }
        ChildCommandOutcome::Stopped { reason, .. } => {
            Err(MenagerieRunCliError::Lost { path: options.path.clone(), reason })
        }
    }
}

pub(crate) async fn leader(
    options: &RunAsLeaderCliOptions,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    let id = options.id.clone().unwrap_or_else(values::process_name);
    loop {
        let campaign = Election::campaign(&options.path, &id).on(&session.client).loss_policy(GuardLossPolicy::Expired);
        let guard = signals.unless_interrupted(campaign.into_future()).await??;
        match run_holding(&guard, &options.path, &options.command, session, signals).await? {
            ChildCommandOutcome::Exited(status) => return Ok(exit_code(status)),
            ChildCommandOutcome::Stopped { reason, was_shutting_down }
                if was_shutting_down || guard.lost().loss() == Some(GuardLossReason::WatchRefused) =>
            {
                return Err(MenagerieRunCliError::Lost { path: options.path.clone(), reason });
            }
            ChildCommandOutcome::Stopped { reason, .. } => {
                note!("lost {}: {reason}; stopped the command, and campaigning again", options.path);
                signals.unless_interrupted(resign(guard, session)).await??;
            }
        }
    }
}

/// Resigns a lost leadership. Fails if its znode remains, because all candidates would wait behind that znode until the
/// session ends.
async fn resign(guard: LeadershipGuard, session: &SyncHeartbeatSession) -> Result<(), Error> {
    // The server checks the ACL first, so it can refuse to delete a znode that no longer exists.
    let may_exist = guard.lost().loss() != Some(GuardLossReason::NodeDeleted);
    let resigned = guard.resign();
    // Wait until a recent `sync` has confirmed the session. During an outage longer than the session timeout,
    // `resigned` would stop waiting for the reply to its delete, and a later refusal would go unnoticed.
    session.confirm().await;
    match resigned.await {
        Err(error @ Error::Client(_)) if may_exist => Err(error),
        _ => Ok(()),
    }
}

/// Runs `command` while `held` is valid.
async fn run_holding(
    held: &HeldResource,
    path: &str,
    command: &ChildCommandLine,
    session: &SyncHeartbeatSession,
    signals: &mut ForwardedSignals,
) -> Result<ChildCommandOutcome, MenagerieRunCliError> {
    let mut command = command.build();
    command.env(TOKEN_VARIABLE, held.token().number().to_string()).env(PATH_VARIABLE, path);
    let prepared = PreparedChildCommand::new(command).await?;
    let confirmed = async {
        tokio::select! {
            biased;
            loss = held.lost() => Some(loss),
            () = session.confirm() => None,
        }
    };
    if let Some(loss) = signals.unless_interrupted(confirmed).await? {
        return Ok(ChildCommandOutcome::Stopped { reason: loss.to_string(), was_shutting_down: false });
    }
    let mut job = prepared.spawn()?;
    Ok(match job.supervise(signals, session.doubt_or(held.lost())).await? {
        // After a pause of this process, the command's exit can be noticed before the loss.
        ChildCommandOutcome::Exited(_) if !held.is_valid() => {
            let reason = held.lost().loss().unwrap_or(GuardLossReason::DeadlinePassed).to_string();
            ChildCommandOutcome::Stopped { reason, was_shutting_down: job.is_shutting_down() }
        }
        end => end,
    })
}
