//! Receives the signals that are forwarded to the command.

use std::future::poll_fn;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::task::Poll;

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::error::MenagerieRunCliError;

const FORWARDED: [Signal; 6] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];
/// Signals that are discarded, because a suspended runner could not stop its command. The terminal sends TTIN and TTOU
/// to a whole background pipeline if one of its programs uses the terminal.
const SUSPENDING: [Signal; 3] = [Signal::TSTP, Signal::TTIN, Signal::TTOU];

/// Returns `true` if `signal` asks a process to exit. Many daemons reload on SIGHUP, so it is not included.
pub(crate) fn is_shutdown(signal: Signal) -> bool {
    [Signal::INT, Signal::QUIT, Signal::TERM].contains(&signal)
}

/// Receives the Unix signals in [`FORWARDED`], which this process passes on to the user's command.
pub(crate) struct ForwardedSignals {
    receivers: Vec<(Signal, unix::Signal)>,
    has_received_sigint: bool,
}

impl ForwardedSignals {
    /// Installs the handlers, for the rest of the process's life.
    ///
    /// On Linux, a signal that this process inherited as ignored, as under `nohup`, gets no handler, so it stays
    /// ignored for the command too. SIGCHLD is the exception.
    pub(crate) fn install() -> Result<Self, MenagerieRunCliError> {
        // If SIGCHLD was inherited as ignored, the kernel would discard the command's exit status.
        drop(catch(Signal::CHILD)?);
        let ignored = ignored_mask();
        let is_handled = |signal: &Signal| ignored & (1 << (signal.as_raw() - 1)) == 0;
        for signal in SUSPENDING.into_iter().filter(is_handled) {
            drop(catch(signal)?);
        }
        let receivers = FORWARDED.into_iter().filter(is_handled).map(|signal| Ok((signal, catch(signal)?)));
        Ok(ForwardedSignals {
            receivers: receivers.collect::<Result<_, MenagerieRunCliError>>()?,
            has_received_sigint: false,
        })
    }

    /// Waits for the next signal. Cancel safe.
    pub(crate) async fn recv(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, receiver) in &mut self.receivers {
                if receiver.poll_recv(context).is_ready() {
                    self.has_received_sigint |= *signal == Signal::INT;
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Waits for SIGINT, SIGQUIT, SIGTERM or SIGHUP, and discards other signals. Cancel safe.
    pub(crate) async fn interrupt(&mut self) -> Signal {
        loop {
            let signal = self.recv().await;
            if is_shutdown(signal) || signal == Signal::HUP {
                return signal;
            }
        }
    }

    /// Ends this process by SIGINT if it has received one and the exit `code` is 130 (128 + SIGINT). A shell aborts its
    /// script after Ctrl-C only if the current program dies of the signal.
    pub(crate) fn reraise_sigint(&self, code: u8) {
        if self.has_received_sigint && code == 130 {
            crate::stderr::flush();
            // Safe code can restore a signal's default action only with `exec`. If `/bin/sh` cannot be run, this
            // function returns and the process exits normally.
            let _ = Command::new("/bin/sh").args(["-c", "kill -INT $$; exit 130"]).exec();
        }
    }

    /// Runs `work`, and cancels it if an [interrupt](ForwardedSignals::interrupt) arrives first.
    pub(crate) async fn unless_interrupted<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, MenagerieRunCliError> {
        tokio::select! {
            biased;
            signal = self.interrupt() => Err(MenagerieRunCliError::Interrupted(signal)),
            output = work => Ok(output),
        }
    }
}

/// Replaces the default action of `signal` permanently. The signal is discarded if the receiver is dropped.
fn catch(signal: Signal) -> Result<unix::Signal, MenagerieRunCliError> {
    unix::signal(SignalKind::from_raw(signal.as_raw())).map_err(MenagerieRunCliError::io("install a signal handler"))
}

/// Returns the ignored signals, with bit `n - 1` for signal `n`. It is empty on systems without Linux's `/proc`.
#[expect(clippy::disallowed_methods, reason = "reads from procfs")]
fn ignored_mask() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}
