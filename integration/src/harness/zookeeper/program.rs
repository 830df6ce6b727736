//! Compiles and runs single-file Java programs against ZooKeeper's jars, for operations that its shells do not support.
//! The classes are cached next to the test executable and shared by all tests and runs.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use menagerie_core::nonpoison::Mutex;

use super::{JAR_DIR, ZooKeeperInstall};
use crate::harness::process;

/// A program that runs `multi` and `multiRead` through ZooKeeper's Java client, and prints one line per result.
const MULTI_SESSION: &str = include_str!("MultiSession.java");
const LATENCY: &str = include_str!("Latency.java");
const LOAD_CLASSES: &str = include_str!("LoadClasses.java");
const TLS_VERDICTS: &str = include_str!("TlsVerdicts.java");

impl ZooKeeperInstall {
    /// Runs `MultiSession.java` against `hosts` and returns its output lines.
    pub fn multi_session(&self, hosts: &str) -> io::Result<Vec<String>> {
        output_lines(self.program("MultiSession", MULTI_SESSION, &[])?.arg(hosts))
    }

    /// Runs `Latency.java` against `hosts`, over TLS if a client `properties` file is given. Returns one line per
    /// workload: its name, and its slowest call in milliseconds.
    pub fn latencies(&self, hosts: &str, properties: Option<&Path>) -> io::Result<Vec<String>> {
        output_lines(self.program("Latency", LATENCY, &[])?.arg(hosts).args(properties))
    }

    /// Connects ZooKeeper's Java client to each TLS port on 127.0.0.1. Returns its verdict on each server certificate:
    /// `accepted`, or `refused` with the reason.
    pub fn tls_verdicts(&self, trust: &Path, ports: &[u16]) -> io::Result<Vec<String>> {
        let mut command = self.program("TlsVerdicts", TLS_VERDICTS, &[])?;
        let trust = trust.display().to_string();
        // JVM options must precede the class name, which is already on the command line, so pass this one in the
        // environment.
        command.env("JDK_JAVA_OPTIONS", format!("-Dzookeeper.ssl.trustStore.location={trust}"));
        output_lines(command.args(ports.iter().map(u16::to_string)))
    }

    /// Compiles `source` and returns the command that runs its class `main`. `jars` names additional Debian jars. The
    /// caller adds the arguments.
    pub(crate) fn program(&self, main: &str, source: &str, jars: &[&str]) -> io::Result<Command> {
        let classes = self.compile(main, source, jars)?;
        let mut command = self.java_with(&[vec![classes.display().to_string()], jar_paths(jars)].concat());
        command.arg(main);
        Ok(command)
    }

    /// Compiles `source` unless it is cached, and returns the directory that contains its classes.
    pub(super) fn compile(&self, main: &str, source: &str, jars: &[&str]) -> io::Result<PathBuf> {
        // The compiler's canonical path contains its version.
        cached_directory(main, (source, jars, fs::canonicalize(&self.javac)?), |folder| {
            let file = folder.join(format!("{main}.java"));
            fs::write(&file, source)?;
            let path = [jar_paths(jars), jar_paths(&["zookeeper.jar"])].concat().join(":");
            let mut command = Command::new(&self.javac);
            command.args(["-proc:none", "-cp", &path, "-d"]).arg(folder).arg(&file).stdin(Stdio::null());
            process::run(&mut command).map(drop)
        })
    }

    /// Returns the path of a class data archive (JEP 350) with ZooKeeper's classes, and creates it unless it is cached.
    /// A JVM starts faster with the archive, because it does not have to parse and verify these classes.
    ///
    /// Returns `None` if this JVM does not support such archives.
    pub(super) fn create_class_archive(&self) -> io::Result<Option<PathBuf>> {
        const FILE_NAME: &str = "classes.jsa";
        // A JVM ignores the archive once the JVM or a jar has been replaced.
        let versions = [fs::metadata(&self.java)?.modified()?, fs::metadata(JAR_DIR)?.modified()?];
        let folder = cached_directory("archive", (LOAD_CLASSES, versions), |folder| {
            let (source, data_dir) = (folder.join("LoadClasses.java"), tempfile::tempdir()?);
            fs::write(&source, LOAD_CLASSES)?;
            let option = format!("-XX:ArchiveClassesAtExit={}", folder.join(FILE_NAME).display());
            if let Err(error) = process::run(self.java().arg(option).arg(source).arg(data_dir.path())) {
                eprintln!("cannot create a class data archive, so JVMs will start more slowly: {error}");
            }
            Ok(())
        })?;
        Ok(Some(folder.join(FILE_NAME)).filter(|archive| archive.exists()))
    }
}

/// Returns the cached directory for `name` and `key`. If there is none, calls `fill` to write its contents.
fn cached_directory(name: &str, key: impl Hash, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<PathBuf> {
    /// Keeps concurrent tests from filling the same directory twice.
    static FILL_LOCK: Mutex<()> = Mutex::new(());
    let cache_dir = std::env::current_exe()?.with_file_name("java");
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    let folder = cache_dir.join(format!("{name}-{:016x}", hasher.finish()));
    let _guard = FILL_LOCK.lock();
    if folder.exists() {
        return Ok(folder);
    }
    fs::create_dir_all(&cache_dir)?;
    let temp_dir = tempfile::tempdir_in(&cache_dir)?;
    fill(temp_dir.path())?;
    match fs::rename(temp_dir.path(), &folder) {
        // Another process filled the same directory first.
        Err(_) if folder.exists() => {}
        renamed => renamed?,
    }
    Ok(folder)
}

fn jar_paths(jars: &[&str]) -> Vec<String> {
    jars.iter().map(|jar| format!("{JAR_DIR}/{jar}")).collect()
}

/// Runs a program and returns the lines of its standard output. If it fails, the error contains all its output.
pub(crate) fn output_lines(program: &mut Command) -> io::Result<Vec<String>> {
    Ok(process::run(program)?.lines().map(str::to_owned).collect())
}
