//! Runs Apache ZooKeeper 3.8.0 from Debian's `zookeeper` and `zookeeper-bin` packages: the server, the Java client and
//! the C client. Tests use it as an independent oracle.

mod program;
mod shells;

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{process, requirement};

pub(crate) use program::output_lines;

/// The name of this requirement in `MENAGERIE_REQUIRE`.
pub const REQUIREMENT: &str = "apache";

/// Debian's jar directory. The manifest of `zookeeper.jar` lists its dependencies.
pub(crate) const JAR_DIR: &str = "/usr/share/java";
/// The Netty jars that the manifest of `zookeeper.jar` omits. ZooKeeper supports TLS only through Netty.
const NETTY_JARS: &[&str] = &[
    "netty-transport.jar",
    "netty-resolver.jar",
    "netty-codec.jar",
    "netty-transport-native-unix-common.jar",
    "netty-transport-native-epoll.jar",
];
const C_SHELL: &str = "/usr/lib/zookeeper/bin/cli_mt";

/// An installation of Apache ZooKeeper and a JDK.
#[derive(Clone, Debug)]
pub struct ZooKeeperInstall {
    java: PathBuf,
    javac: PathBuf,
    /// The options passed to every JVM.
    jvm_options: &'static [&'static str],
    /// A directory of jars to use instead of Debian's.
    other_jars: Option<String>,
    /// The class data archive for Debian's jars.
    class_archive: Option<PathBuf>,
}

/// JVM options for fast startup. Most test JVMs run for only seconds, so they disable the C2 compiler and use the
/// serial garbage collector.
const FAST_STARTUP_OPTIONS: &[&str] = &["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

impl ZooKeeperInstall {
    /// Locates a JDK, the jars and `cli_mt`, ZooKeeper's C command-line client. If one is missing, prints a skip notice
    /// and returns `None`, or fails if `MENAGERIE_REQUIRE` lists `apache`.
    pub fn find() -> io::Result<Option<Self>> {
        match locate() {
            Ok(found) => Ok(Some(ZooKeeperInstall { class_archive: found.create_class_archive()?, ..found })),
            Err(reason) => requirement::skip_or_fail(REQUIREMENT, &reason).map(|()| None),
        }
    }

    /// Switches to the JVM's default options, as in production. Startup is slower, but peak performance is higher.
    pub fn for_benchmarks(self) -> Self {
        ZooKeeperInstall { jvm_options: &[], class_archive: None, ..self }
    }

    /// Returns a copy that uses the jars of ZooKeeper 3.9.5 from the directory in `MENAGERIE_ZOOKEEPER_39`, to test its
    /// client. If that variable is unset, prints a skip notice and returns `None`, or fails if `MENAGERIE_REQUIRE`
    /// lists `apache-3.9`.
    pub fn version_3_9(&self) -> io::Result<Option<Self>> {
        let Ok(folder) = std::env::var("MENAGERIE_ZOOKEEPER_39") else {
            let reason = "MENAGERIE_ZOOKEEPER_39 is not set to a jar directory (see integration/fetch-zookeeper-3.9)";
            return requirement::skip_or_fail("apache-3.9", reason).map(|()| None);
        };
        Ok(Some(ZooKeeperInstall { other_jars: Some(folder), class_archive: None, ..self.clone() }))
    }

    /// Returns the command that starts a server with `zoo_cfg`. It uses the heap limit of ZooKeeper's start script and
    /// logs warnings to standard error. The first call compiles the main class, `ServerMain.java`.
    ///
    /// The `znode.container`, `java.security` and `readonlymode` settings are also passed as JVM system properties,
    /// because ZooKeeper does not read them from `zoo.cfg`.
    pub fn server(&self, zoo_cfg: &Path) -> io::Result<Command> {
        let classes = self.compile("ServerMain", include_str!("ServerMain.java"), &[])?;
        let mut command = self.java_with(&[classes.display().to_string()]);
        let settings = std::fs::read_to_string(zoo_cfg).unwrap_or_default();
        let properties = ["znode.container.", "java.security.", "readonlymode."];
        let properties = settings.lines().filter(|line| properties.iter().any(|prefix| line.starts_with(prefix)));
        command.args(properties.map(|line| format!("-D{line}")));
        if settings.contains("audit.enable=true") {
            command.arg("-Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.audit=info");
        }
        command.args(["-Xmx1000m", "ServerMain"]).arg(zoo_cfg);
        Ok(command)
    }

    /// Returns the output of ZooKeeper's `SnapshotFormatter` for a snapshot, with the data in base64.
    pub fn format_snapshot(&self, file: &Path) -> io::Result<String> {
        process::run(self.java().args(["org.apache.zookeeper.server.SnapshotFormatter", "-d"]).arg(file))
    }

    /// Returns a `java` command with ZooKeeper's class path. The caller adds options, the main class and its arguments.
    fn java(&self) -> Command {
        self.java_with(&[])
    }

    /// Like [`ZooKeeperInstall::java`], with additional class path entries.
    fn java_with(&self, jars: &[String]) -> Command {
        let mut command = Command::new(&self.java);
        command.stdin(Stdio::null()).args(self.jvm_options);
        if let Some(archive) = &self.class_archive {
            // The warning about an unusable archive would go to standard output.
            command.arg(format!("-XX:SharedArchiveFile={}", archive.display())).arg("-Xlog:cds*=off");
        }
        let zookeeper_jars = ["zookeeper.jar", "slf4j-simple.jar"]
            .iter()
            .chain(NETTY_JARS)
            .map(|jar| format!("{JAR_DIR}/{jar}"))
            .collect();
        let zookeeper_jars = self.other_jars.as_ref().map_or(zookeeper_jars, |folder| vec![format!("{folder}/*")]);
        // The archive applies only if the class path starts with the one that it was created with.
        command.arg("-cp").arg([zookeeper_jars, jars.to_vec()].concat().join(":"));
        command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
        command
    }
}

fn locate() -> Result<ZooKeeperInstall, String> {
    let jars = ["zookeeper.jar", "slf4j-simple.jar"].map(|name| Path::new(JAR_DIR).join(name));
    for file in jars.iter().map(PathBuf::as_path).chain([Path::new(C_SHELL)]) {
        if !file.exists() {
            return Err(format!("{} not found (Debian packages zookeeper, zookeeper-bin)", file.display()));
        }
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let find = |name: &str| std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.exists());
    // The single-file Java test programs need a compiler.
    let javac = find("javac").ok_or("javac not found (Debian package default-jdk-headless)")?;
    let java = find("java").ok_or("java not found")?;
    Ok(ZooKeeperInstall { java, javac, jvm_options: FAST_STARTUP_OPTIONS, other_jars: None, class_archive: None })
}
