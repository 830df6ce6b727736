//! Test fixture: a server with the console enabled, and helpers to create znodes.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use menagerie_core::client::{Client, CreateOptions};
use menagerie_core::embedded::port;
use menagerie_core::server::config::sasl::ServerSaslConfig;
use menagerie_core::server::{Server, ServerConfig};
use menagerie_core::wire::{Acl, CreateMode, Perms, digest_id};

use super::TEST_TIMEOUT;

/// The prefix of a Curator contender's znode name.
pub(super) const CONTENDER_PREFIX: &str = "_c_01234567-89ab-cdef-0123-456789abcdef";

pub(super) struct ConsoleTestServer {
    pub(super) server: Server,
    pub(super) http: SocketAddr,
    _directory: tempfile::TempDir,
}

impl ConsoleTestServer {
    /// Starts a standalone server with `settings` added to its `zoo.cfg`. It has the SASL super user `ops`, with
    /// password `right`.
    pub(super) async fn start(settings: &str) -> Self {
        Self::start_member(1, &format!("clientPortAddress=127.0.0.1\nclientPort={}\n{settings}", port::free().unwrap()))
            .await
    }

    /// Like [`Self::start`], but also connects a client that is logged in as `ann`.
    pub(super) async fn with_client(settings: &str) -> (Self, Client) {
        let console = Self::start(settings).await;
        let client = console.client().await;
        (console, client)
    }

    pub(super) async fn start_member(id: usize, settings: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (data, file) = (directory.path(), directory.path().join("zoo.cfg"));
        let common = "forceSync=no\nmaxSessionTimeout=300000\nadmin.serverPort=0\nadmin.idleTimeout=300000";
        std::fs::write(&file, format!("dataDir={}\n{common}\n{settings}", data.display())).unwrap();
        std::fs::write(data.join("myid"), id.to_string()).unwrap();
        let mut config = ServerConfig::from_args(&[file.display().to_string()]).unwrap();
        let (users, super_users) = ([("ops", "right")].into_iter().collect(), ["ops".to_owned()].into());
        config.sasl = Some(ServerSaslConfig { users, super_users, ..ServerSaslConfig::default() });
        let server = Server::start(config).await.unwrap();
        ConsoleTestServer { http: server.admin_address().unwrap(), server, _directory: directory }
    }

    pub(super) async fn client(&self) -> Client {
        let builder = Client::builder().hosts(self.server.address().to_string()).session_timeout(TEST_TIMEOUT);
        builder.connect_timeout(TEST_TIMEOUT).wait_for_servers().auth("digest", "ann:secret").connect().await.unwrap()
    }

    pub(super) fn url(&self, page: &str) -> String {
        format!("http://{}/console/{page}", self.http)
    }

    /// Fetches `page` without a login.
    pub(super) fn page(&self, page: &str) -> String {
        self.get(page, "Host: localhost\r\n")
    }

    /// Sends a GET request. See [`Self::send`].
    pub(super) fn get(&self, page: &str, headers: &str) -> String {
        self.send("GET", page, headers, "")
    }

    /// Sends a POST request with `form` as its body. See [`Self::send`].
    pub(super) fn post(&self, page: &str, headers: &str, form: &str) -> String {
        self.send("POST", page, headers, form)
    }

    /// Sends an HTTP request and returns the response, starting at the status code. Each line in `headers` must end
    /// with CRLF.
    fn send(&self, method: &str, page: &str, headers: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(self.http).unwrap();
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        let length = body.len();
        let request = format!(
            "{method} /console/{page} HTTP/1.1\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response.split_off("HTTP/1.1 ".len())
    }
}

/// Returns free quorum, election and client ports for each of three members.
pub(super) fn member_ports() -> [[u16; 3]; 3] {
    [(); 3].map(|()| [(); 3].map(|()| port::free().unwrap()))
}

/// Returns the settings of an ensemble on `ports` that has a writable console.
pub(super) fn ensemble_settings(ports: [[u16; 3]; 3]) -> String {
    let members = [1, 2, 3].map(|id: usize| {
        let [quorum, election, client] = ports[id - 1];
        format!("server.{id}=127.0.0.1:{quorum}:{election};127.0.0.1:{client}\n")
    });
    members.concat() + "tickTime=2000\ninitLimit=60\nsyncLimit=60\nconsole.writable=true\n"
}

/// Creates a znode and any missing parents, and returns its path.
pub(super) async fn create_with_parents(
    client: &Client,
    path: &str,
    data: impl AsRef<[u8]>,
    options: impl Into<CreateOptions>,
) -> String {
    for (end, _) in path.match_indices('/').skip(1) {
        if client.exists(&path[..end]).await.unwrap().is_none() {
            client.create(&path[..end], "", CreateMode::Persistent).await.unwrap();
        }
    }
    client.create(path, data.as_ref().to_vec(), options).await.unwrap().path
}

/// Returns options for a persistent znode that grants all permissions to `ann:secret`, and `for_others` to
/// `world:anyone`.
pub(super) fn owned_by_ann(for_others: Option<Perms>) -> CreateOptions {
    let own = Acl::new(Perms::ALL, "digest", digest_id("ann:secret"));
    CreateOptions::new(CreateMode::Persistent).acl([own].into_iter().chain(for_others.map(Acl::world)).collect())
}
