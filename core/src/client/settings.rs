//! The settings from which a client starts each of its sessions.

use std::time::Duration;

use super::net::hosts::HostList;
use super::session::SessionConfig;
use crate::wire::{HostPort, Secret, Zxid};

/// The settings from which a client builds the [`SessionConfig`] of each new session, such as after an expiry.
///
/// They start as the builder's settings. `Client::set_hosts` and `Client::add_auth` update them, so that the changes
/// also apply to later sessions.
#[derive(Debug)]
pub(super) struct SessionConfigTemplate {
    pub(super) hosts: Vec<HostPort>,
    pub(super) auths: Vec<(String, Secret)>,
    pub(super) session_timeout: Duration,
    pub(super) read_only: bool,
    pub(super) max_request_bytes: usize,
    /// The RNG seed of the next session.
    pub(super) seed: u64,
}

impl SessionConfigTemplate {
    /// Returns the parameters for the next session.
    pub(super) fn next_config(&mut self) -> SessionConfig {
        let seed = self.seed;
        self.seed = seed.wrapping_add(1);
        SessionConfig {
            hosts: HostList::new(self.hosts.clone(), seed),
            session_timeout: self.session_timeout,
            read_only: self.read_only,
            max_request_bytes: self.max_request_bytes,
            resume: None,
            auths: self.auths.clone(),
            seed,
            last_zxid: Zxid::ZERO,
            delay: Duration::ZERO,
        }
    }
}
