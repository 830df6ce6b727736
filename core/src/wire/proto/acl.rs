//! Request and response records for ACLs and authentication.

use crate::wire::{Acl, Secret, Stat};

records! {
    /// The request record of `setACL`.
    pub struct SetAclRequest {
        /// Path of the znode.
        pub path: String,
        /// The new ACL.
        pub acl: Vec<Acl>,
        /// The expected ACL version, or -1 to match any version.
        pub version: i32,
    }

    /// The response record of `getACL`.
    pub struct GetAclResponse {
        /// The znode's ACL.
        pub acl: Vec<Acl>,
        /// The znode's stat.
        pub stat: Stat,
    }

    /// The request record of `auth`, which adds credentials to the connection.
    pub struct AuthPacket {
        /// Unused; always 0.
        pub kind: i32,
        /// The authentication scheme.
        pub scheme: String,
        /// The credentials, in the scheme's own syntax.
        pub auth: Option<Secret>,
    }

    /// The request and response record of `sasl`.
    pub struct SaslToken {
        /// The token of the SASL mechanism.
        pub token: Option<Secret>,
    }

    /// One authenticated identity of a connection.
    pub struct ClientInfo {
        /// The authentication scheme.
        pub auth_scheme: String,
        /// The user name.
        pub user: String,
    }

    /// The response record of `whoAmI`.
    pub struct WhoAmIResponse {
        /// The connection's identities.
        pub client_info: Vec<ClientInfo>,
    }
}
