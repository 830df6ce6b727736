//! A Kerberos realm of a test's own: MIT's KDC on 127.0.0.1, keytabs, and the JAAS files that name them.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, fs, io, thread};

use tempfile::TempDir;

use crate::ours::Binary;
use crate::{port, requirement, workspace};

/// The name of this need in `MENAGERIE_REQUIRE`.
const NEED: &str = "kerberos";
/// Names a `menagerie` with the feature `kerberos`, which the tests are not built with: it needs more than Rust.
const VARIABLE: &str = "MENAGERIE_WITH_KERBEROS";

/// Keytabs, and the principals in them.
const KEYS: [&str; 6] = [
    "server=zookeeper/localhost",
    "server=zkquorum/localhost",
    "server=member/127.0.0.1",
    "server=member/elsewhere",
    "alice=alice",
    "kafka=kafka/broker1",
];

/// The realm `TEST.ORG`. Its KDC is killed with the value.
#[derive(Debug)]
pub struct Kdc {
    /// Ours, with Kerberos.
    pub binary: Binary,
    folder: TempDir,
    port: u16,
    child: Option<Child>,
}

impl Kdc {
    /// Makes the realm and starts its KDC; `None` after saying that the test is skipped (see [`requirement`]).
    pub fn find() -> io::Result<Option<Self>> {
        let is_installed = ["/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local"].iter().all(|file| Path::new(file).exists());
        let Some(binary) = env::var_os(VARIABLE).filter(|_| is_installed).map(Binary::at) else {
            let why = format!(
                "there is no KDC (Debian packages krb5-kdc, krb5-admin-server), or no {VARIABLE} (`just kerberos`)"
            );
            return requirement::absent(NEED, &why).map(|()| None);
        };
        let mut kdc = Kdc { binary, folder: tempfile::tempdir()?, port: port::free()?, child: None };
        kdc.start()?;
        Ok(Some(kdc))
    }

    /// Starts the KDC, and returns when it serves.
    pub fn start(&mut self) -> io::Result<()> {
        let mut command = Command::new(workspace::root().join("integration/kerberos/kdc"));
        command.arg(self.folder.path()).args(["TEST.ORG", &self.port.to_string()]).args(KEYS).stdin(Stdio::null());
        let child = self.child.insert(command.spawn()?);
        while !self.folder.path().join("kdc.pid").exists() {
            if let Some(status) = child.try_wait()? {
                return Err(io::Error::other(format!("the KDC has ended: {status}")));
            }
            thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// `kill -9`.
    pub fn kill(&mut self) -> io::Result<()> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        child.kill()?;
        child.wait()?;
        fs::remove_file(self.file("kdc.pid"))
    }

    /// The path of a file of the realm, such as `krb5.conf` or `alice.keytab`.
    pub fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Writes a file beside them, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> io::Result<String> {
        fs::write(self.file(name), text).map(|()| self.file(name))
    }

    /// A section of a JAAS file.
    pub fn section(&self, name: &str, keytab: &str, principal: &str) -> String {
        let keytab = self.file(&format!("{keytab}.keytab"));
        format!(
            "{name} {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
             keyTab=\"{keytab}\" principal=\"{principal}@TEST.ORG\"; }};\n"
        )
    }
}

impl Drop for Kdc {
    fn drop(&mut self) {
        // Nothing to do about a process that is gone already.
        let _ = self.kill();
    }
}
