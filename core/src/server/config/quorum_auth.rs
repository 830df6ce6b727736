//! Settings for SASL authentication between the members of an ensemble.

use crate::security::sasl::{DigestMd5Credentials, KerberosConfig, SaslUsers};

/// Settings for authentication between members (`quorum.auth.*`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumAuthConfig {
    /// The SASL mechanism and credentials, from the JAAS file.
    pub mechanism: QuorumAuthMechanism,
    /// `quorum.auth.learnerRequireSasl`: authenticate on outgoing connections. All other members must already have SASL
    /// enabled.
    pub authenticate_outgoing: bool,
    /// `quorum.auth.serverRequireSasl`: close incoming connections that do not authenticate. All other members must
    /// already authenticate.
    pub is_required: bool,
}

/// The SASL mechanism and credentials used between members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumAuthMechanism {
    /// DIGEST-MD5, with the user names and passwords in the JAAS file.
    Passwords {
        /// The users accepted as members, from the JAAS section `QuorumServer`.
        users: SaslUsers,
        /// The credentials for outgoing connections, from the JAAS section `QuorumLearner`.
        login: DigestMd5Credentials,
    },
    /// Kerberos. Accepts any principal `service/host@REALM` whose host is in the member list or in
    /// `quorum.allowedObservers`.
    Kerberos {
        /// The identity for incoming connections, from the JAAS section `QuorumServer`.
        server: KerberosConfig,
        /// The identity for outgoing connections, from the JAAS section `QuorumLearner`, and the target principal, from
        /// `quorum.auth.kerberos.servicePrincipal`.
        learner: KerberosConfig,
    },
}
