//! The identity of a test member (id, address, ports, role and network namespace), and its `server.N` configuration
//! value.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crate::port;

/// Whether a member votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberVotingRole {
    /// A voting member.
    Participant,
    /// A non-voting member.
    Observer,
}

/// The id, addresses and role of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestMemberSpec {
    /// The server id: the `N` in `server.N`.
    pub id: i64,
    /// The IP address: loopback, or an address in a test network namespace.
    pub host: IpAddr,
    /// The quorum port, to which learners connect.
    pub quorum: u16,
    /// The leader election port.
    pub election: u16,
    /// The client port.
    pub client: u16,
    /// Whether the member votes.
    pub role: MemberVotingRole,
    /// The network namespace to start the member in, or `None` for the test's own.
    pub namespace: Option<String>,
}

impl TestMemberSpec {
    /// Creates a voting member on 127.0.0.1 with three currently free ports.
    pub fn on_loopback(id: i64) -> io::Result<Self> {
        let (quorum, election, client) = (port::free()?, port::free()?, port::free()?);
        let (host, role) = (Ipv4Addr::LOCALHOST.into(), MemberVotingRole::Participant);
        Ok(TestMemberSpec { id, host, quorum, election, client, role, namespace: None })
    }

    /// Returns the address to which clients connect.
    pub fn client_address(&self) -> SocketAddr {
        (self.host, self.client).into()
    }

    /// Returns `host:quorum:election:role`, the value of `server.N` in `zoo.cfg`.
    pub fn server_value(&self) -> String {
        let role = match self.role {
            MemberVotingRole::Participant => "participant",
            MemberVotingRole::Observer => "observer",
        };
        format!("{}:{}:{role}", SocketAddr::from((self.host, self.quorum)), self.election)
    }

    /// Returns [`TestMemberSpec::server_value`] followed by the client address, as in a dynamic configuration file.
    pub fn dynamic_value(&self) -> String {
        format!("{};{}", self.server_value(), self.client_address())
    }
}
