//! Active console logins. Stores identities, never passwords. Callers pass in the current time.

use std::net::IpAddr;
use std::sync::Arc;

use subtle::ConstantTimeEq;

use super::error::ConsoleError;
use crate::nonpoison::Mutex;
use crate::server::config::sasl::nonce;
use crate::wire::Id;

const LIFETIME_MS: u64 = 8 * 3_600_000;
/// Maximum number of logins, in total and per IP address. A login over the limit evicts the oldest.
const MAX_LOGINS: usize = 1024;
const MAX_LOGINS_PER_IP: usize = 64;

pub(super) struct ConsoleLoginSession {
    pub(super) ids: Vec<Id>,
    pub(super) cookie: String,
    /// CSRF token, included in every form rendered for this login.
    pub(super) token: String,
    remote_ip: IpAddr,
    expires_ms: u64,
}

impl ConsoleLoginSession {
    pub(super) fn has_token(&self, token: &str) -> bool {
        constant_time_eq(&self.token, token)
    }
}

/// The stored console logins, oldest first. An expired login stays until it is evicted, but `find` ignores it.
#[derive(Default)]
pub(super) struct ConsoleLogins(Mutex<Vec<Arc<ConsoleLoginSession>>>);

impl ConsoleLogins {
    pub(super) fn open(
        &self,
        ids: Vec<Id>,
        remote_ip: IpAddr,
        now_ms: u64,
    ) -> Result<Arc<ConsoleLoginSession>, ConsoleError> {
        let secret = || nonce().map_err(|_| ConsoleError::RngFailed);
        let login = Arc::new(ConsoleLoginSession {
            ids,
            cookie: secret()?,
            token: secret()?,
            remote_ip,
            expires_ms: now_ms + LIFETIME_MS,
        });
        let mut all = self.0.lock();
        let same_ip: Vec<usize> = (0..all.len()).filter(|at| all[*at].remote_ip == remote_ip).collect();
        if same_ip.len() >= MAX_LOGINS_PER_IP {
            all.remove(same_ip[0]);
        } else if all.len() >= MAX_LOGINS {
            all.remove(0);
        }
        all.push(Arc::clone(&login));
        Ok(login)
    }

    pub(super) fn find(&self, cookie: &str, now_ms: u64) -> Option<Arc<ConsoleLoginSession>> {
        self.0.lock().iter().find(|login| now_ms < login.expires_ms && constant_time_eq(&login.cookie, cookie)).cloned()
    }

    pub(super) fn close(&self, login: &Arc<ConsoleLoginSession>) {
        self.0.lock().retain(|other| !Arc::ptr_eq(other, login));
    }
}

fn constant_time_eq(secret: &str, given: &str) -> bool {
    secret.as_bytes().ct_eq(given.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_expire_are_bounded_and_one_ip_cannot_evict_another() {
        let logins = ConsoleLogins::default();
        let open = |host: usize| logins.open(Vec::new(), IpAddr::from((host as u32).to_be_bytes()), 0).unwrap();
        let first = open(0);
        for _ in 0..MAX_LOGINS {
            open(1);
        }
        assert!(logins.find(&first.cookie, LIFETIME_MS - 1).is_some());
        assert!(logins.find(&first.cookie, LIFETIME_MS).is_none() && logins.find(&first.token, 0).is_none());
        for host in 0..2 * MAX_LOGINS {
            open(host);
        }
        assert_eq!(logins.0.lock().len(), MAX_LOGINS);
    }
}
