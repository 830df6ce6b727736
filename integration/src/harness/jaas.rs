//! A JAAS file for tests, with SASL credentials for clients and for members. Menagerie and ZooKeeper read the same
//! file. Also has the credentials of the super user.

use std::fmt::Write as _;
use std::fs;
use std::io;

use menagerie_core::wire::Id;
use tempfile::TempDir;

/// The setting that names the JAAS file: a `zoo.cfg` key for Menagerie, and a JVM system property for ZooKeeper.
pub const JAAS_CONFIG_KEY: &str = "java.security.auth.login.config";
/// The setting that enables the `sasl` ACL scheme.
pub const SASL_PROVIDER: (&str, &str) =
    ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
/// The setting that requires clients to log in with SASL.
pub const REQUIRE_SASL: (&str, &str) = ("sessionRequireClientSASLAuth", "true");

/// The settings that require SASL between members.
pub const QUORUM_SASL: &[(&str, &str)] = &[
    ("quorum.auth.enableSasl", "true"),
    ("quorum.auth.learnerRequireSasl", "true"),
    ("quorum.auth.serverRequireSasl", "true"),
];

/// The user names and passwords that the server accepts from clients.
pub const USERS: [(&str, &str); 3] = [("bob", "bob-secret"), ("ann", "ann-secret"), ("super", "root-secret")];

/// The `user:password` of the super user of the `digest` scheme.
pub const SUPER_USER: &str = "super:open sesame";

/// Returns the `zoo.cfg` setting that makes [`SUPER_USER`] the super user.
pub fn super_user_setting() -> (&'static str, String) {
    ("DigestAuthenticationProvider.superDigest", Id::digest(SUPER_USER).id)
}

/// A temporary JAAS file, which is deleted on drop.
#[derive(Debug)]
pub struct TempJaasFile {
    path: String,
    _folder: TempDir,
}

impl TempJaasFile {
    /// Writes a file in which clients authenticate as `user` with `password`, and members as `member`.
    pub fn new(user: &str, password: &str) -> io::Result<Self> {
        let section = |name: &str, options: &[(String, &str)]| {
            let mut text = format!("{name} {{\n    org.apache.zookeeper.server.auth.DigestLoginModule required");
            for (key, value) in options {
                // Writing into a `String` cannot fail.
                let _ = write!(text, "\n    {key}=\"{value}\"");
            }
            text + ";\n};\n"
        };
        let login = |user, password| [("username".to_owned(), user), ("password".to_owned(), password)];
        let text = section("Server", &USERS.map(|(user, password)| (format!("user_{user}"), password)))
            + &section("Client", &login(user, password))
            + &section("QuorumServer", &[("user_member".to_owned(), "member-secret")])
            + &section("QuorumLearner", &login("member", "member-secret"));
        let folder = tempfile::Builder::new().prefix("menagerie-jaas-").tempdir()?;
        let path = folder.path().join("jaas.conf").display().to_string();
        fs::write(&path, text)?;
        Ok(TempJaasFile { path, _folder: folder })
    }

    /// Returns the settings that let clients log in as the users in this file, followed by `extra`.
    pub fn settings<'a>(&'a self, extra: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        [&[(JAAS_CONFIG_KEY, self.path()), SASL_PROVIDER], extra].concat()
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &str {
        &self.path
    }
}
