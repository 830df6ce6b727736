//! A private Kerberos realm for a test: an MIT KDC on 127.0.0.1, keytabs, and JAAS sections that refer to them.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, fs, io, thread};

use tempfile::TempDir;

use super::binary::MenagerieBinary;
use super::requirement;
use crate::{port, workspace};

/// The name of this requirement in `MENAGERIE_REQUIRE`.
const REQUIREMENT: &str = "kerberos";
/// The environment variable that names a `menagerie` binary built with the `kerberos` feature. The tests are built
/// without that feature, because it has non-Rust dependencies.
const BINARY_ENV_VAR: &str = "MENAGERIE_WITH_KERBEROS";

/// The principals to create, each as `KEYTAB=PRINCIPAL`.
const PRINCIPALS: [&str; 6] = [
    "server=zookeeper/localhost",
    "server=zkquorum/localhost",
    "server=member/127.0.0.1",
    "server=member/elsewhere",
    "alice=alice",
    "kafka=kafka/broker1",
];

/// The KDC of the realm `TEST.ORG`. It is killed on drop.
#[derive(Debug)]
pub struct Kdc {
    /// A Menagerie binary with Kerberos support.
    pub binary: MenagerieBinary,
    folder: TempDir,
    port: u16,
    child: Option<Child>,
}

impl Kdc {
    /// Creates the realm and starts its KDC. Prints a skip notice and returns `None` if a prerequisite is missing (see
    /// [`requirement`]).
    pub fn find() -> io::Result<Option<Self>> {
        let is_installed = ["/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local"].iter().all(|file| Path::new(file).exists());
        let Some(binary) = env::var_os(BINARY_ENV_VAR).filter(|_| is_installed).map(MenagerieBinary::at) else {
            let reason = format!(
                "no KDC is installed (Debian: krb5-kdc, krb5-admin-server), \
                 or {BINARY_ENV_VAR} is unset (`just kerberos`)"
            );
            return requirement::skip_or_fail(REQUIREMENT, &reason).map(|()| None);
        };
        let mut kdc = Kdc { binary, folder: tempfile::tempdir()?, port: port::free()?, child: None };
        kdc.start()?;
        Ok(Some(kdc))
    }

    /// Starts the KDC and waits until it serves.
    pub fn start(&mut self) -> io::Result<()> {
        let mut command = Command::new(workspace::root().join("integration/kerberos/kdc"));
        command
            .arg(self.folder.path())
            .args(["TEST.ORG", &self.port.to_string()])
            .args(PRINCIPALS)
            .stdin(Stdio::null());
        let child = self.child.insert(command.spawn()?);
        while !self.folder.path().join("kdc.pid").exists() {
            if let Some(status) = child.try_wait()? {
                return Err(io::Error::other(format!("the KDC exited during startup: {status}")));
            }
            thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Kills the KDC with `SIGKILL`.
    pub fn kill(&mut self) -> io::Result<()> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        child.kill()?;
        child.wait()?;
        fs::remove_file(self.file("kdc.pid"))
    }

    /// Returns the path of one of the realm's files, such as `krb5.conf` or `alice.keytab`.
    pub fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Writes a file in the realm's directory, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> io::Result<String> {
        fs::write(self.file(name), text).map(|()| self.file(name))
    }

    /// Returns a JAAS section `name` that authenticates as `principal` with `keytab`.
    pub fn jaas_section(&self, name: &str, keytab: &str, principal: &str) -> String {
        let keytab = self.file(&format!("{keytab}.keytab"));
        format!(
            "{name} {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
             keyTab=\"{keytab}\" principal=\"{principal}@TEST.ORG\"; }};\n"
        )
    }
}

impl Drop for Kdc {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.kill();
    }
}
