//! `menagerie` under a service manager: it reports that it is ready, answers `status` and `health`, and waits on a full disk.
#![cfg(all(feature = "server", feature = "cli"))]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Stdio};
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::embedded::port;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::program::menagerie;

/// A server that has said that it is ready.
struct Service {
    process: Child,
    manager: UnixDatagram,
    home: TempDir,
}

impl Service {
    fn start(settings: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("zoo.cfg"), format!("dataDir={}\n{settings}", home.path().display())).unwrap();
        let socket = home.path().join("notify");
        let manager = UnixDatagram::bind(&socket).unwrap();
        manager.set_read_timeout(Some(Duration::from_mins(2))).unwrap();
        let mut command = menagerie();
        command.args(["server", "--from-env"]).env("ZOO_CONF_DIR", home.path()).env("NOTIFY_SOCKET", socket);
        let service = Service { process: command.stderr(Stdio::piped()).spawn().unwrap(), manager, home };
        assert_eq!(service.notification(), "READY=1");
        service
    }

    fn notification(&self) -> String {
        let mut bytes = [0; 64];
        let length = self.manager.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..length]).trim().to_owned()
    }

    fn assert_says(&self, command: &str, code: i32, words: &str) {
        let file = self.home.path().join("zoo.cfg");
        let output = menagerie().args([command, "--timeout", "60000"]).arg(file).output().unwrap();
        let text = String::from_utf8_lossy(if code == 0 { &output.stdout } else { &output.stderr });
        assert!(output.status.code() == Some(code) && text.contains(words), "{output:?}");
    }

    fn stop(&mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        assert_eq!(self.notification(), "STOPPING=1");
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn client_port(port: u16) -> String {
    format!("clientPortAddress=127.0.0.1\nclientPort={port}\n")
}

#[test]
fn a_server_is_healthy_from_ready_until_it_stops() {
    let mut service = Service::start(&client_port(port::free().unwrap()));
    service.assert_says("status", 0, "\nMode: standalone\n");
    service.assert_says("health", 0, "healthy, standalone");
    assert!(service.home.path().join("autopurge").exists());
    service.stop();
    service.assert_says("status", 1, "is it running?");
}

/// Otherwise `systemctl start` of the first member would wait for the second.
#[test]
fn a_member_without_a_quorum_is_ready_and_not_healthy() {
    let [quorum, election, clients] = [(); 3].map(|()| port::free().unwrap());
    let service = Service::start(&format!(
        "initLimit=10\nsyncLimit=5\nserver.1=127.0.0.1:{quorum}:{election};127.0.0.1:{clients}\n\
         server.2=127.0.0.1:1:2\nserver.3=127.0.0.1:3:4\n"
    ));
    service.assert_says("health", 1, "without a leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_waits_for_room_is_not_healthy_and_can_be_stopped() {
    let port = port::free().unwrap();
    let mut service = Service::start(&format!("{}minFreeDiskInKb={}", client_port(port), i64::MAX));
    // A new session is a write.
    let client = Client::builder().hosts(format!("127.0.0.1:{port}")).connect_lazily().unwrap();
    let mut log = BufReader::new(service.process.stderr.take().unwrap()).lines();
    assert!(log.any(|line| line.unwrap().contains("the disk is almost full")));
    service.assert_says("health", 1, "almost full");
    assert!(!client.state().is_connected());
    service.stop();
}

#[cfg(feature = "tls")]
#[test]
fn a_server_with_only_a_secure_port_is_asked_with_its_own_certificate() {
    let own = self_signed(Vec::new());
    with_only_a_secure_port(&own, &own, "need").assert_says("health", 0, "healthy, standalone");
}

/// The check looked for the server in the trust store that is meant for clients, and showed a certificate that nobody needed.
#[cfg(feature = "tls")]
#[test]
fn a_server_whose_certificate_is_not_for_clients_is_healthy_too() {
    let (own, of_clients) = (self_signed(vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth]), self_signed(Vec::new()));
    for client_auth in ["none", "want"] {
        with_only_a_secure_port(&own, &of_clients, client_auth).assert_says("health", 0, "healthy, standalone");
    }
}

/// A file with a certificate and its key.
#[cfg(feature = "tls")]
fn self_signed(purposes: Vec<rcgen::ExtendedKeyUsagePurpose>) -> tempfile::NamedTempFile {
    let mut params = rcgen::CertificateParams::new(["zk1".to_owned()]).unwrap();
    params.extended_key_usages = purposes;
    let (key, store) = (rcgen::KeyPair::generate().unwrap(), tempfile::NamedTempFile::new().unwrap());
    fs::write(&store, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
    store
}

#[cfg(feature = "tls")]
fn with_only_a_secure_port(own: &tempfile::NamedTempFile, trusted: &tempfile::NamedTempFile, auth: &str) -> Service {
    let (port, own, trusted) = (port::free().unwrap(), own.path().display(), trusted.path().display());
    Service::start(&format!(
        "secureClientPortAddress=127.0.0.1\nsecureClientPort={port}\nssl.keyStore.location={own}\nssl.trustStore.location={trusted}\nssl.clientAuth={auth}"
    ))
}
