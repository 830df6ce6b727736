//! Who is logged in. It keeps identities, never passwords. Time comes in as an argument.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use subtle::ConstantTimeEq;

use super::problem::Problem;
use crate::server::sasl::nonce;
use crate::wire::Id;

const LIFETIME_MS: u64 = 8 * 3_600_000;
/// Logins that are kept, in all and of one address. One more ends the oldest.
const MOST: usize = 1024;
const MOST_OF_ONE: usize = 64;

pub(super) struct Login {
    pub(super) ids: Vec<Id>,
    pub(super) cookie: String,
    /// What its forms carry: no other site can know it.
    pub(super) token: String,
    from: IpAddr,
    until_ms: u64,
}

impl Login {
    pub(super) fn has_token(&self, token: &str) -> bool {
        is_same(&self.token, token)
    }
}

/// Oldest first.
#[derive(Default)]
pub(super) struct Logins(Mutex<Vec<Arc<Login>>>);

impl Logins {
    pub(super) fn open(&self, ids: Vec<Id>, from: IpAddr, now_ms: u64) -> Result<Arc<Login>, Problem> {
        let secret = || nonce().map_err(|_| Problem::NoRandomness);
        let login = Arc::new(Login { ids, cookie: secret()?, token: secret()?, from, until_ms: now_ms + LIFETIME_MS });
        let mut all = self.lock();
        let of_one: Vec<usize> = (0..all.len()).filter(|at| all[*at].from == from).collect();
        if of_one.len() >= MOST_OF_ONE {
            all.remove(of_one[0]);
        } else if all.len() >= MOST {
            all.remove(0);
        }
        all.push(Arc::clone(&login));
        Ok(login)
    }

    pub(super) fn find(&self, cookie: &str, now_ms: u64) -> Option<Arc<Login>> {
        self.lock().iter().find(|login| now_ms < login.until_ms && is_same(&login.cookie, cookie)).cloned()
    }

    pub(super) fn close(&self, login: &Arc<Login>) {
        self.lock().retain(|other| !Arc::ptr_eq(other, login));
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Login>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_same(secret: &str, given: &str) -> bool {
    secret.as_bytes().ct_eq(given.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn logins_end_in_time_are_bounded_and_one_address_cannot_push_out_another() {
        let logins = Logins::default();
        let open = |host: usize| logins.open(Vec::new(), IpAddr::from((host as u32).to_be_bytes()), 0).unwrap();
        let first = open(0);
        for _ in 0..MOST {
            open(1);
        }
        assert!(logins.find(&first.cookie, LIFETIME_MS - 1).is_some());
        assert!(logins.find(&first.cookie, LIFETIME_MS).is_none() && logins.find(&first.token, 0).is_none());
        for host in 0..2 * MOST {
            open(host);
        }
        assert_eq!(logins.lock().len(), MOST);
    }
}
