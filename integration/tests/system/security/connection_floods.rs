//! Tests that an anonymous peer cannot lock members, probes or clients out by holding connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use menagerie_core::client::{Client, ClientBuilder};
use menagerie_core::security::tls::TlsConfig;
use menagerie_core::wire::{CreateMode, OpCode, frame};
use menagerie_integration::harness::binary::{self, CargoProfile};
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::http::AdminHttpClient;
use menagerie_integration::harness::jaas::{QUORUM_SASL, REQUIRE_SASL, TempJaasFile};
use menagerie_integration::harness::raw::{RawConnection, connect_request, set_data_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::{four_letter, process, wait};
use menagerie_integration::{TestResult, port};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

/// The servers' limit on open files. It is low so that the tests need few connections to exceed it.
const OPEN_FILES: u64 = 512;
/// Connections per flood. The client port gets two floods, so that every port is over its limit.
const FLOOD_CONNECTIONS: usize = 200;
/// A generous bound for slow machines. The tests print the measured time.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
const SETUP_TIMEOUT: Duration = Duration::from_mins(1);

/// Regression test: idle connections to the quorum ports kept an ensemble from establishing a leader, and idle
/// connections to the HTTP port blocked HTTP requests.
#[tokio::test(flavor = "multi_thread")]
async fn tls_ensemble_fails_over_while_every_port_is_flooded() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let secure_ports = [port::free()?, port::free()?, port::free()?];
    let builder = ProcessEnsembleBuilder::three(&limited_server(OPEN_FILES, OPEN_FILES)?)?.quorum_tls(&authority)?;
    let builder = builder.tls_stores("ssl", &authority, "member")?.secure_client_ports(&secure_ports);
    let tls = TlsConfig::trusting(authority.trust_store()?).identity(authority.key_store("alice")?);
    let mut flooded = ConnectionFloodFixture::start(builder)?;
    for id in flooded.survivors.clone() {
        // The first byte of a TLS handshake.
        flooded.flood(secure_ports[id as usize - 1], &Bytes::from_static(&[0x16]));
    }
    let hosts = format!("localhost:{}", secure_ports[flooded.survivors[0] as usize - 1]);
    flooded.fail_over("TLS", &Bytes::new(), Client::builder().hosts(hosts).tls(tls)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn sasl_ensemble_fails_over_while_every_port_is_flooded() -> TestResult {
    let jaas = TempJaasFile::new("bob", "bob-secret")?;
    let builder = ProcessEnsembleBuilder::three(&limited_server(OPEN_FILES, OPEN_FILES)?)?.set_all(QUORUM_SASL);
    let flooded = ConnectionFloodFixture::start(builder.set_all(&jaas.settings(&[REQUIRE_SASL])))?;
    let client = Client::builder().hosts(flooded.ensemble.connect_string_of(&flooded.survivors));
    // Half of the connections to the client port open a session, and never log in.
    flooded.fail_over("SASL", &frame::encode(&connect_request(60_000)), client.sasl("bob", "bob-secret")).await
}

/// Regression test: clients took all file descriptors, and the server exited when it next opened a file.
#[test]
fn clients_cannot_take_the_descriptors_of_files_and_probes() -> TestResult {
    let settings = [("snapCount", "10"), ("preAllocSize", "64"), ("maxSessionTimeout", "600000")];
    let server = ServerProcess::start_with(limited_server(256, 256)?, &settings)?;
    let mut sessions: Vec<RawConnection> =
        (0..256).map_while(|_| RawConnection::with_session(server.port(), 600_000).ok()).collect();
    assert!((100..256).contains(&sessions.len()), "{} sessions", sessions.len());
    // These writes start several new logs and snapshots.
    for xid in 1..=50 {
        let (reply, _) = sessions[0].request(xid, OpCode::SetData, &set_data_request("/", "x"))?;
        assert_eq!(reply.err, 0);
    }
    assert_eq!(server.four_letter_word("ruok")?, "imok");
    server.wait_for_log("the limit on open files allows no more clients")?;
    Ok(())
}

#[test]
fn server_raises_its_soft_limit_on_open_files() -> TestResult {
    let server = ServerProcess::start(limited_server(256, 1000)?)?;
    assert_eq!(process::max_open_files(server.running_pid()?)?, 1000);
    Ok(())
}

/// At the connection limit, connections without a session are evicted for a new client. This must hold even if they
/// share the new client's address, as they do behind a proxy.
#[test]
fn idle_connections_give_way_at_the_configured_limits() -> TestResult {
    for key in ["maxCnxns", "maxClientCnxns"] {
        let settings = [(key, "5"), ("nio.sessionlessCnxnTimeout", "600000"), ("maxSessionTimeout", "600000")];
        let server = ServerProcess::menagerie(&settings)?;
        let mut first = RawConnection::with_session(server.port(), 600_000)?;
        let _idle = (0..20).map(|_| RawConnection::open(server.port())).collect::<io::Result<Vec<_>>>()?;
        RawConnection::with_session(server.port(), 600_000)?;
        let (reply, _) = first.request(1, OpCode::SetData, &set_data_request("/", "x"))?;
        assert_eq!(reply.err, 0, "{key}");
    }
    Ok(())
}

#[test]
fn large_frame_is_refused_before_a_required_login() -> TestResult {
    let jaas = TempJaasFile::new("bob", "bob-secret")?;
    let settings = [REQUIRE_SASL, ("nio.sessionlessCnxnTimeout", "600000"), ("maxSessionTimeout", "600000")];
    let server = ServerProcess::menagerie(&jaas.settings(&settings))?;
    for mut connection in [RawConnection::open(server.port())?, RawConnection::with_session(server.port(), 600_000)?] {
        connection.send_bytes(&500_000_u32.to_be_bytes())?;
        connection.wait_for_hang_up()?;
    }
    Ok(())
}

fn limited_server(soft: u64, hard: u64) -> io::Result<ServerSoftware> {
    Ok(ServerSoftware::Menagerie(binary::binary(CargoProfile::Dev)?.with_open_file_limits(soft, hard)))
}

/// Three members, and an anonymous peer that holds connections to the two followers.
struct ConnectionFloodFixture {
    ensemble: ProcessEnsemble,
    leader: i64,
    survivors: Vec<i64>,
    /// The admin port and the metrics port of each member, in the order of the ids.
    http_ports: Vec<[u16; 2]>,
    /// One task per connection. Dropping the set ends the flood.
    flood: JoinSet<()>,
    /// The number of tasks that have connected at least once.
    connected: Arc<AtomicUsize>,
}

impl ConnectionFloodFixture {
    fn start(builder: ProcessEnsembleBuilder) -> TestResult<Self> {
        let mut limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
        limit.current = limit.maximum;
        rustix::process::setrlimit(rustix::process::Resource::Nofile, limit)?;
        // With these limits, no timeout frees a connection during the test.
        let mut builder = builder.set_all(&[
            ("initLimit", "600"),
            ("syncLimit", "600"),
            ("nio.sessionlessCnxnTimeout", "300000"),
            ("admin.idleTimeout", "300000"),
            ("admin.enableServer", "true"),
            ("metricsProvider.className", "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"),
            ("metricsProvider.httpHost", "127.0.0.1"),
        ]);
        let mut http_ports = Vec::new();
        for id in 1..=3 {
            let (admin, metrics) = (port::free()?, port::free()?);
            builder = builder.set_for(id, "admin.serverPort", &admin.to_string());
            builder = builder.set_for(id, "metricsProvider.httpPort", &metrics.to_string());
            http_ports.push([admin, metrics]);
        }
        let mut ensemble = builder.start()?;
        let leader = ensemble.wait_for_leader()?;
        let survivors = ensemble.ids_except(leader);
        let (flood, connected) = (JoinSet::new(), Arc::default());
        Ok(ConnectionFloodFixture { ensemble, leader, survivors, http_ports, flood, connected })
    }

    /// Opens `FLOOD_CONNECTIONS` connections to `port`. Every second one sends `first_bytes`, and then all are silent.
    /// A connection that the server closes is opened again after a second.
    fn flood(&mut self, port: u16, first_bytes: &Bytes) {
        for index in 0..FLOOD_CONNECTIONS {
            let first_bytes = if index % 2 == 0 { first_bytes.clone() } else { Bytes::new() };
            let mut connected = Some(Arc::clone(&self.connected));
            self.flood.spawn(async move {
                loop {
                    if let Ok(mut stream) = connect_anonymously(port).await {
                        if let Some(connected) = connected.take() {
                            connected.fetch_add(1, Ordering::Relaxed);
                        }
                        let _ = stream.write_all(&first_bytes).await;
                        let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
                    }
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });
        }
    }

    /// Floods the survivors' ports and kills the leader. `client` must then be able to write, and the old leader must
    /// be able to rejoin.
    async fn fail_over(mut self, label: &str, to_client_port: &Bytes, client: ClientBuilder) -> TestResult {
        for id in self.survivors.clone() {
            let spec = self.ensemble.member(id).spec().clone();
            let [admin, metrics] = self.http_ports[id as usize - 1];
            for port in [spec.quorum, spec.election] {
                self.flood(port, &Bytes::new());
            }
            for port in [admin, metrics] {
                self.flood(port, &Bytes::from_static(b"GET /livez"));
            }
            self.flood(spec.client, to_client_port);
            self.flood(spec.client, to_client_port);
        }
        let is_flooded = || self.connected.load(Ordering::Relaxed) == self.flood.len();
        assert!(wait::until(SETUP_TIMEOUT, is_flooded), "{}", self.ensemble.log_tails());
        self.probe()?;
        let killed = Instant::now();
        self.ensemble.member_mut(self.leader).kill9()?;
        let has_failed_over =
            || self.ensemble.leader().is_some() && self.ensemble.running().all(|member| member.health().is_some());
        assert!(wait::until(FAILOVER_TIMEOUT, has_failed_over), "{}", self.ensemble.log_tails());
        let serving_after = killed.elapsed();
        let client = client.connect_timeout(FAILOVER_TIMEOUT).connect().await?;
        client.create("/after", "", CreateMode::Persistent).await?;
        println!(
            "{label}, {} anonymous connections: a new leader served {serving_after:?} after the kill, and a new client \
             had written after {:?}",
            self.flood.len(),
            killed.elapsed()
        );
        self.probe()?;
        self.ensemble.rejoin(self.leader)?;
        self.probe()
    }

    /// Sends `ruok` and the HTTP health and metrics requests to both surviving members, without retries.
    fn probe(&self) -> TestResult {
        for &id in &self.survivors {
            assert_eq!(four_letter::send(self.ensemble.member(id).spec().client, "ruok")?, "imok");
            for port in self.http_ports[id as usize - 1] {
                for path in ["/livez", "/readyz", "/metrics"] {
                    assert_eq!(AdminHttpClient(port).get(path)?.status, 200, "{path} of member {id}");
                }
            }
        }
        Ok(())
    }
}

/// Connects to `port` from 127.0.0.9, an address that no member, probe or client uses.
async fn connect_anonymously(port: u16) -> io::Result<tokio::net::TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from(([127, 0, 0, 9], 0)))?;
    socket.connect(SocketAddr::from(([127, 0, 0, 1], port))).await
}
