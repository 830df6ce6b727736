//! Table-driven tests of `zoo.cfg`: accepted values, error messages and warnings.

use std::assert_matches;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::security::sasl::SaslUsers;
use crate::security::tls::{CertificateStoreConfig, ClientAuth};
use crate::server::config::sasl::ServerSaslConfig;
use crate::server::config::{CertificateIdField, FourLetterWhitelist, PurgeInterval};
use crate::state::auth::DigestAlgorithm;
use crate::storage::snapshot::SnapshotCompression;

fn read_text(text: &str) -> Result<ServerConfig, ConfigError> {
    ServerConfigDraft::parse("zoo.cfg", text.as_bytes(), "")?.finish(None, None)
}

pub(crate) fn read_as(server_id: i64, text: &str) -> Result<ServerConfig, ConfigError> {
    ServerConfigDraft::parse("zoo.cfg", text.as_bytes(), "")?.finish(None, Some(server_id))
}

/// Reads `lines` after a first line that sets `dataDir`.
pub(super) fn read_lines(lines: &str) -> Result<ServerConfig, ConfigError> {
    read_text(&format!("dataDir=/d\n{lines}"))
}

/// Returns the warnings for a configuration, as they are logged.
fn logged_warnings(config: &ServerConfig) -> Vec<String> {
    config.warnings.iter().map(ConfigWarning::to_string).collect()
}

#[test]
fn debug_output_contains_no_password() {
    let stores = ["ssl.keyStore", "ssl.trustStore", "ssl.quorum.keyStore", "ssl.quorum.trustStore"];
    let keys = stores.map(|store| format!("{store}.location=/stores/it\n{store}.password=open-sesame\n"));
    let config = read_lines(&format!("clientPort=2181\n{}", keys.concat())).unwrap();
    let printed = format!("{config:?}");
    let as_numbers = format!("{:?}", b"open-sesame");
    assert!(printed.contains("/stores/it"), "{printed}");
    assert!(!printed.contains("sesame") && !printed.contains(&as_numbers), "{printed}");
}

/// Regression test: a malformed address counted as a temporary DNS failure, so systemd restarted the server forever.
#[test]
fn malformed_listen_address_is_a_bad_value() {
    for key in ["clientPortAddress", "secureClientPortAddress", "admin.serverAddress"] {
        let error = |host: &str| read_lines(&format!("clientPort=1\nsecureClientPort=2\n{key}={host}")).unwrap_err();
        for host in ["127.0.0.1:2181", "[::", "[::1]:2181", "10.0.0.0/8", "zk1,zk2", "${HOST}"] {
            assert_matches!(error(host), ConfigError::BadValue { .. }, "{key}={host}");
        }
        // A DNS label has at most 63 bytes, so the lookup fails without a query.
        let name = format!("zk_1-{}.invalid", "a".repeat(64));
        assert_matches!(error(&name), ConfigError::UnresolvedHost { .. }, "{key}");
    }
}

/// Regression test: the message read "expected  or gz or snappy".
#[test]
fn bad_compression_method_error_names_the_empty_value() {
    let message = read_lines("snapshot.compression.method=gzip").unwrap_err().to_string();
    assert!(message.ends_with("expected an empty value or gz or snappy"), "{message}");
}

/// Regression test: an empty listen address stopped the server, although ZooKeeper takes it for the loopback address.
#[test]
fn empty_listen_address_means_loopback() {
    let config = read_text(
        "dataDir=/d\nclientPort=2181\nclientPortAddress=\nsecureClientPort=2281\nsecureClientPortAddress=\n\
         admin.serverAddress=\nmetricsProvider.httpHost=\n\
         metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    )
    .unwrap();
    assert_eq!(
        [config.client_address, config.tls.client_address, config.admin.address, config.admin.metrics_address],
        [2181, 2281, 8080, 7000].map(|port| Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port))))
    );
}

/// The settings in ZooKeeper's `zoo_sample.cfg` are read, and all other settings keep their defaults.
#[test]
fn reads_zookeeper_sample_config() {
    let config =
        read_text("tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/tmp/zookeeper\nclientPort=2181\n").unwrap();
    let expected = ServerConfig {
        data_dir: "/tmp/zookeeper".into(),
        data_log_dir: "/tmp/zookeeper".into(),
        client_address: Some("0.0.0.0:2181".parse().unwrap()),
        init_limit_ticks: Some(10),
        sync_limit_ticks: Some(5),
        ..ServerConfig::default().with_tick_time_ms(2000)
    };
    assert_eq!(config, expected);
}

type ExpectedConfigEditFn = fn(&mut ServerConfig);

fn assert_each_sets_only_its_field(table: &[(&str, ExpectedConfigEditFn)]) {
    let blank = read_text("dataDir=/d").unwrap();
    for (text, change) in table {
        let mut expected = blank.clone();
        change(&mut expected);
        assert_eq!(read_lines(text).unwrap(), expected, "{text}");
    }
}

#[test]
fn every_tls_key_sets_its_own_field() {
    assert_each_sets_only_its_field(&[
        ("secureClientPort=2281", |c| {
            (c.tls.client_address, c.auth.x509) = (Some(([0, 0, 0, 0], 2281).into()), true);
        }),
        ("secureClientPort=2281\nsecureClientPortAddress=127.0.0.1", |c| {
            (c.tls.client_address, c.auth.x509) = (Some(([127, 0, 0, 1], 2281).into()), true);
        }),
        ("client.portUnification=true", |c| (c.tls.client_port_unification, c.auth.x509) = (true, true)),
        ("client.certReload=true\nsslQuorumReloadCertFiles=true", |_| ()),
        ("netty.server.outstandingHandshake.limit=-1", |_| ()),
        ("netty.server.outstandingHandshake.limit=9", |c| c.tls.max_concurrent_handshakes = 9),
        ("X509AuthenticationProvider.superUser=CN=root", |c| c.tls.super_user = Some("CN=root".into())),
        ("X509AuthenticationProvider.identity=uri", |c| c.tls.certificate_id = CertificateIdField::Uri),
        ("sslQuorum=true", |c| c.tls.quorum = true),
        ("portUnification=true", |c| c.tls.quorum_port_unification = true),
        ("ssl.clientAuth=none", |c| c.tls.clients.client_auth = ClientAuth::None),
        ("ssl.quorum.clientAuth=want", |c| c.tls.members.client_auth = ClientAuth::Want),
        ("ssl.keyStore.password=open #1", |c| {
            c.tls.clients.key_store =
                Some(CertificateStoreConfig { password: "open #1".into(), ..CertificateStoreConfig::default() });
        }),
    ]);
}

/// Each row sets one supported key and expects only the corresponding field to change.
#[test]
fn every_key_sets_its_own_field() {
    let table: &[(&str, ExpectedConfigEditFn)] = &[
        ("dataLogDir=/logs", |c| c.data_log_dir = "/logs".into()),
        ("clientPort=2182", |c| c.client_address = Some(([0, 0, 0, 0], 2182).into())),
        ("clientPort=2182\nclientPortAddress=127.0.0.1", |c| c.client_address = Some(([127, 0, 0, 1], 2182).into())),
        ("clientPort=2182\nclientPortAddress=[::1]", |c| c.client_address = Some("[::1]:2182".parse().unwrap())),
        ("clientPort=0", |_| ()),
        ("sessionRequireClientSASLAuth=false\nemulate353TTLNodes=false", |_| ()),
        ("clientPortListenBacklog=-1", |_| ()),
        ("clientPortListenBacklog=100", |c| c.client_port_listen_backlog = Some(100)),
        ("tickTime=1000", |c| *c = c.clone().with_tick_time_ms(1000)),
        ("minSessionTimeout=-1", |_| ()),
        ("minSessionTimeout=5", |c| c.min_session_timeout_ms = 5),
        ("maxSessionTimeout=7000", |c| c.max_session_timeout_ms = 7000),
        ("maxClientCnxns=0", |c| c.max_client_cnxns = 0),
        ("maxCnxns=9", |c| c.max_cnxns = 9),
        ("initLimit=1", |c| c.init_limit_ticks = Some(1)),
        ("syncLimit=2", |c| c.sync_limit_ticks = Some(2)),
        ("electionAlg=3", |_| ()),
        ("autopurge.snapRetainCount=4", |c| c.autopurge_snap_retain_count = 4),
        ("autopurge.purgeInterval=1", |c| c.autopurge_purge_interval = PurgeInterval::Every(Duration::from_hours(1))),
        ("autopurge.purgeInterval=0", |c| c.autopurge_purge_interval = PurgeInterval::Never),
        ("reconfigEnabled=TRUE", |c| c.reconfig_enabled = true),
        ("globalOutstandingLimit=7", |c| c.global_outstanding_limit = 7),
        ("preAllocSize=64", |c| c.pre_alloc_kb = 64),
        ("snapCount=3", |c| c.snap_count = 3),
        ("snapSizeLimitInKb=0", |c| c.snap_size_limit_kb = None),
        ("snapSizeLimitInKb=12", |c| c.snap_size_limit_kb = Some(12)),
        ("fsync.warningthresholdms=20", |c| c.fsync_warning_threshold_ms = 20),
        ("forceSync=no", |c| c.force_sync = false),
        ("adaptiveCommitDelay=false", |c| c.adaptive_commit_delay = false),
        ("4lw.commands.whitelist=stat, ruok", |c| c.four_letter_words = FourLetterWhitelist::parse("stat,ruok")),
        ("skipACL=yes", |c| c.auth.skip_acl = true),
        ("extendedTypesEnabled=true", |c| c.extended_types_enabled = true),
        ("keeperFeatureFlags=true", |c| c.keeper_feature_flags = true),
        ("enforceQuota=true", |c| c.enforce_quota = true),
        ("closeSessionTxn.enabled=false", |c| c.close_session_txn_enabled = false),
        ("serializeLastProcessedZxid.enabled=true", |c| c.serialize_last_zxid = true),
        ("digest.enabled=false", |c| c.digest_enabled = false),
        ("snapshot.trust.empty=true", |c| c.snapshot_trust_empty = true),
        ("txnLogSizeLimitInKb=-1", |_| ()),
        ("txnLogSizeLimitInKb=5", |c| c.txn_log_size_limit_kb = Some(5)),
        ("snapshot.compression.method=", |_| ()),
        ("snapshot.compression.method=gz", |c| c.snapshot_compression = Some(SnapshotCompression::Gzip)),
        ("snapshot.compression.method=snappy", |c| c.snapshot_compression = Some(SnapshotCompression::Snappy)),
        ("datadir.autocreate=false", |c| c.datadir_autocreate = false),
        ("db.autocreate=false", |c| c.db_autocreate = false),
        ("DigestAuthenticationProvider.digestAlg=SHA-256", |c| c.auth.digest = Some(DigestAlgorithm::Sha256)),
        ("DigestAuthenticationProvider.enabled=false", |c| c.auth.digest = None),
        ("enforce.auth.schemes=digest", |_| ()),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=digest, ip", |c| {
            c.auth.enforced_schemes = vec!["digest".to_owned(), "ip".to_owned()];
        }),
        ("nio.sessionlessCnxnTimeout=5", |c| c.sessionless_cnxn_timeout_ms = 5),
        ("DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU\\=", |c| {
            c.auth.super_digest = Some("super:D/InIHSb7yEEbrWz8b9l71RjZJU=".into());
        }),
        ("jute.maxbuffer=0x400000", |c| c.jute_maxbuffer = 4 << 20),
        ("readonlymode.enabled=true", |c| c.read_only_mode_enabled = true),
        ("znode.container.maxPerMinute=7", |c| c.container_max_per_minute = 7),
        ("znode.container.maxNeverUsedIntervalMs=2592000000", |c| c.container_max_never_used_ms = 2_592_000_000),
        ("znode.container.checkIntervalMs=10", |c| c.container_check_interval_ms = 10),
    ];
    assert_each_sets_only_its_field(table);
}

#[test]
fn every_ensemble_key_sets_its_own_field() {
    assert_each_sets_only_its_field(&[
        ("multiAddress.enabled=true", |c| c.quorum.multi_address = true),
        ("quorumListenOnAllIPs=true", |c| c.quorum.listen_on_all_ips = true),
        ("localSessionsEnabled=true", |c| c.quorum.local_sessions_enabled = true),
        ("localSessionsUpgradingEnabled=true", |c| c.quorum.local_sessions_upgrading_enabled = true),
        ("electionPortBindRetry=0", |c| c.quorum.bind_attempts = 0),
        ("quorum.allowedObservers=4:zk4, 5:[::1]", |c| {
            c.quorum.allowed_observers = [(4, "zk4".to_owned()), (5, "::1".to_owned())].into();
        }),
        ("cnxTimeout=7", |c| c.quorum.connect_timeout_ms = 7),
        ("connectToLearnerMasterLimit=0", |_| ()),
        ("connectToLearnerMasterLimit=8", |c| c.quorum.leader_connect_limit_ticks = Some(8)),
        ("fastleader.minNotificationInterval=9", |c| c.quorum.min_notification_ms = 9),
        ("fastleader.maxNotificationInterval=1000", |c| c.quorum.max_notification_ms = 1000),
        ("commitLogCount=600", |c| c.quorum.commit_log_count = 600),
        ("snapshotSizeFactor=0.5", |c| c.quorum.snapshot_size_factor = 0.5),
        ("snapshotSizeFactor=-1", |c| c.quorum.snapshot_size_factor = -1.0),
        ("forceSnapshotSync=true", |c| c.quorum.force_snapshot_sync = true),
        ("leader.maxConcurrentSnapSyncs=3", |c| c.quorum.max_concurrent_snap_syncs = 3),
        ("leader.maxConcurrentDiffSyncs=4", |c| c.quorum.max_concurrent_diff_syncs = 4),
        ("peerType=observer", |_| ()),
    ]);
}

/// Each row is one bad line in an otherwise valid file, and text that the error must contain.
#[test]
fn bad_value_error_names_file_line_key_and_allowed_values() {
    let table = [
        ("tickTime=0", "zoo.cfg:2: tickTime=0 is not allowed: expected a number from 1 to"),
        ("tickTime=fast", "zoo.cfg:2: tickTime=fast is not allowed: expected a number from 1 to"),
        ("clientPort=70000", "zoo.cfg:2: clientPort=70000 is not allowed: expected a number from 0 to 65535"),
        ("electionAlg=0", "expected 3"),
        ("standaloneEnabled=yes", "expected true or false"),
        ("forceSync=false", "expected yes or no"),
        ("forceSync=No", "expected yes or no, in lower case"),
        ("skipACL=YES", "expected yes or no, in lower case"),
        ("minSessionTimeout=-2", "or -1 for the default"),
        ("autopurge.purgeInterval=soon", "a number of hours, or one with a unit"),
        ("DigestAuthenticationProvider.superDigest=super", "user:base64(sha1(user:password))"),
        ("dataLogDir=", "zoo.cfg:2: dataLogDir= is not allowed: expected a value after the key"),
        ("DigestAuthenticationProvider.digestAlg=MD5", "expected SHA1, SHA-224, SHA-256"),
        ("znode.container.maxPerMinute=0", "a number from 1"),
        ("localSessionsEnabled=1", "expected true or false"),
        ("authProvider.1=org.example.Auth", "custom classes cannot be loaded"),
        ("SASLAuthenticationProvider.superPassword=", "superPassword=(not shown) is not allowed"),
        ("SASLAuthenticationProvider.superPassword=a #b", "expected `SASLAuthenticationProvider.superPassword=…`, and"),
        ("emulate353TTLNodes=true", "expected false, because TTL znodes"),
        ("ssl.protocol=SSLv3", "expected TLSv1.3, TLSv1.2"),
        ("ssl.quorum.keyStore.type=BCFKS", "expected PEM, PKCS12 or JKS"),
        ("ssl.context.supplier.class=org.example.Own", "cannot load a Java class"),
        ("ssl.keyStore.location=/k.pem # server key", "the comment on a line of its own"),
        ("X509AuthenticationProvider.identity=san", "expected subject or uri"),
        ("dataLogDir=/logs  # fast", "expected `dataLogDir=/logs`, and the comment on a line of its own"),
        ("clientPort=2181 # clients", "expected `clientPort=2181`, and the comment"),
        ("server.1=a:1:2 # here", "expected `server.1=a:1:2`, and the comment"),
        ("snapshotSizeFactor=big", "a decimal number"),
        ("peerType=leader", "participant or observer"),
        ("server.one=a:1:2", "a number after `server.`"),
        ("server.1=a:1", "zoo.cfg:2: server.1=a:1 is not allowed: expected host:quorumPort:electionPort"),
        ("group.1=a", "ids of servers between colons"),
        ("weight.1=-1", "a number from 0"),
        ("groups.1=1", "group.N or weight.N"),
        // Regression cases: the next two used to start a standalone server with only a warning.
        ("server1=a:1:2", "zoo.cfg:2: server1=a:1:2 is not allowed: expected `server.1` as the key, with a dot"),
        ("Server.12=a:1:2", "`server.12` as the key"),
        ("a=\\u12", "zoo.cfg:2: \\u must be followed by four"),
    ];
    for (line, expected) in table {
        let message = read_lines(line).unwrap_err().to_string();
        assert!(message.contains(expected), "{line}: {message}");
    }
}

pub(crate) const LIMITS: &str = "initLimit=10\nsyncLimit=5\n";

#[test]
fn contradictions_are_refused() {
    let three = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
    assert!(read_text("clientPort=1").unwrap_err().to_string().contains("dataDir is missing"));
    let table: &[(&str, &str)] = &[
        ("minSessionTimeout=9\nmaxSessionTimeout=8", "must not exceed the maximum"),
        ("minSessionTimeout=90000", "must not exceed the maximum"),
        ("clientPortAddress=127.0.0.1", "clientPort is not"),
        ("server.1=a:1:2\nserver.2=b:1:2:observer", "one participant and 1 observer"),
        ("server.2=b:1:2:observer", "at least one server must vote"),
        ("server.1=a:1:2|b:1:2", "multiAddress.enabled=true"),
        ("enforce.auth.enabled=true", "enforce.auth.schemes names no scheme"),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl", "there are no users: name"),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=badge", "names `badge`, which"),
        ("quorum.auth.learnerRequireSasl=true", "needs quorum.auth.enableSasl=true"),
        (
            "quorum.auth.enableSasl=true\nquorum.auth.serverRequireSasl=true",
            "needs quorum.auth.learnerRequireSasl=true",
        ),
        ("quorum.auth.enableSasl=true", "there are no passwords: name the JAAS file"),
        ("sessionRequireClientSASLAuth=true", "there are no users: name the JAAS file"),
        ("secureClientPortAddress=127.0.0.1", "secureClientPort is not"),
        ("clientPort=2181\nsecureClientPort=2181", "are both 2181"),
        (three, "initLimit is missing"),
        (&format!("{three}initLimit=1"), "syncLimit is missing"),
        (&format!("{LIMITS}{three}"), "/d/myid is missing"),
        (&format!("{LIMITS}{three}group.1=1:2"), "server.3 is in 0 groups"),
        (&format!("{LIMITS}{three}group.1=1:2:3\ngroup.2=3"), "server.3 is in 2 groups"),
        (&format!("{LIMITS}{three}group.1=1:2:3:4"), "no server.4"),
        (&format!("{LIMITS}{three}group.1=1:2:3\nweight.9=1"), "no server.9"),
        (&format!("{LIMITS}{three}group.1=1:2:3\nweight.1=0\nweight.2=0\nweight.3=0"), "has weight 0"),
        (&format!("{LIMITS}{three}server.02=d:1:2"), "zoo.cfg:7: server.2 is already defined in line 5"),
        (&format!("{LIMITS}{three}server.2=d:1:2"), "zoo.cfg:7: server.2 is already defined in line 5"),
        (&format!("{LIMITS}{three}server.4=b:3:1"), "server.2 and server.4 both have b:1"),
        (&format!("{LIMITS}fastleader.maxNotificationInterval=1"), "fastleader.minNotificationInterval is 200"),
    ];
    for (text, expected) in table {
        let message = read_lines(text).unwrap_err().to_string();
        assert!(message.contains(expected), "{text}: {message}");
    }
    for taken in ["clientPort=1", "clientPort=2\nclientPortAddress=127.0.0.1"] {
        let text = format!("dataDir=/d\n{LIMITS}server.1=127.0.0.1:1:2\nserver.2=127.0.0.2:1:2\n{taken}");
        let clash = read_as(1, &text).unwrap_err().to_string();
        assert!(clash.contains("is also the quorum or election port of server.1"), "{clash}");
    }
    let elsewhere = "server.1=127.0.0.1:1:2\nserver.2=b:1:2\nclientPort=1\nclientPortAddress=127.0.0.3";
    assert!(read_as(1, &format!("dataDir=/d\n{LIMITS}{elsewhere}")).is_ok());
    let unlisted = read_as(9, &format!("dataDir=/d\n{LIMITS}{three}")).unwrap_err().to_string();
    assert!(unlisted.contains("says 9, and there is no server.9 in zoo.cfg: "), "{unlisted}");
}

/// Regression test: the error gave the range as 1 to 254, although 0 is accepted, as in ZooKeeper.
#[test]
fn member_id_error_gives_the_accepted_range() {
    let list = |id: i64| format!("dataDir=/d\n{LIMITS}server.{id}=a:1:2\nserver.2=b:1:2");
    for id in [0, 254] {
        assert!(read_as(id, &list(id)).is_ok(), "{id}");
    }
    for id in [-1, 255, 256] {
        let error = read_as(id, &list(id)).unwrap_err().to_string();
        assert!(error.contains(&format!("says {id}, which is not a valid member id")), "{error}");
        assert!(error.contains("a number from 0 to 254"), "{error}");
    }
    assert!(read_as(2, &list(255)).is_ok(), "only this server's own id is checked");
}

/// Regression test: ignored `admin.*` keys caused a warning although the HTTP port is off by default.
#[test]
fn ignored_admin_key_warns_only_if_the_http_port_is_on() {
    for (lines, warnings) in [
        ("", 0),
        ("admin.enableServer=true", 1),
        ("admin.serverPort=9", 1),
        ("admin.serverAddress=127.0.0.1", 1),
        ("admin.serverPort=9\nadmin.enableServer=false", 0),
    ] {
        let config = read_lines(&format!("admin.unsupported=1\n{lines}")).unwrap();
        assert_eq!(config.warnings.len(), warnings, "{lines}");
    }
}

#[test]
fn warnings_name_the_key_and_its_effect() {
    let table = [
        (
            "metricsProvider.ssl.keyStore.type=PEM",
            "zoo.cfg:2: metricsProvider.ssl.keyStore.type: accepted, but this version does not act on it yet",
        ),
        ("observer.reconnectDelayMs=5", "only tunes"),
        ("jvm.pause.monitor=true", "tunes the Java implementation"),
        ("ssl.sslProvider=OPENSSL", "selects a Java TLS library"),
        ("ssl.quorum.keystore.location=/k", "unknown key, ignored"),
        ("preAllocSize=67108864", "each log file is preallocated to 64 GiB"),
        ("audit.enable=true\naudit.impl.class=org.example.Audit", "use audit.file and audit.format"),
        ("autopurge.snapRetainCount=1", "1 is below the minimum: 3 is used"),
        ("snapCount=1", "1 is below the minimum: 2 is used"),
        ("ticktime=1", "did you mean `tickTime`?"),
        ("zookeeper.snapCount=1", "the key is written `snapCount`"),
        ("nonsense=1", "unknown key, ignored"),
        ("authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider", "no client can authenticate"),
        ("requireClientAuthScheme=sasl", "no version of Apache ZooKeeper reads it"),
        ("dataDir=/e", "zoo.cfg:1: dataDir: set again in line 2"),
    ];
    for (line, expected) in table {
        let warnings = logged_warnings(&read_lines(line).unwrap());
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{line}: {warnings:?}");
    }
}

#[test]
fn value_matching_existing_behaviour_causes_no_warning() {
    for lines in [
        "admin.enableServer=false\nadmin.serverPort=8080\nadmin.idleTimeout=30000",
        "audit.enable=false",
        "audit.impl.class=org.example.Audit",
        "sslQuorum=false\nportUnification=false\nsecureClientPort=0\nlocalSessionsEnabled=false",
        "quorum.auth.enableSasl=false\nquorum.auth.server.saslLoginContext=QuorumServer",
        "syncEnabled=true\nobserverMasterPort=0\nquorumCnxnTimeoutMs=-1\nflushDelay=0",
        "jvm.pause.monitor=false\nrequest_stale_connection_check=true",
    ] {
        let config = read_lines(lines).unwrap();
        assert_eq!(config.warnings, [], "{lines}");
    }
}

/// Regression test: `largeRequestThreshold=0` made every request large, and -2 stopped the server. In ZooKeeper, both
/// turn the limit off.
#[test]
fn large_request_threshold_of_zero_or_less_is_off() {
    for (value, expected) in [(1, Some(1)), (0, None), (-1, None), (-2, None)] {
        let config = read_lines(&format!("largeRequestThreshold={value}")).unwrap();
        assert_eq!(config.throttle.large_threshold, expected, "{value}");
    }
}

const JAAS: &str =
    "Server { org.apache.zookeeper.server.auth.DigestLoginModule required\n user_super=\"s\"\n user_bob=\"b\"; };";
const SASL: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

/// Loads a minimal valid configuration plus `lines`, with `jaas` as its JAAS file.
fn read_with_jaas(jaas: &str, lines: &str) -> Result<ServerConfig, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jaas.conf");
    fs::write(&file, jaas).unwrap();
    let (file, cfg) = (file.display(), dir.path().join("zoo.cfg"));
    fs::write(&cfg, format!("dataDir={}\njava.security.auth.login.config={file}\n{lines}", dir.path().display()))
        .unwrap();
    load(&cfg, "")
}

/// Regression test: a JAAS file that was named by a `file:` URL, or after a second `=`, was not found. Java accepts
/// both forms.
#[test]
fn jaas_file_can_be_named_as_in_java() {
    let dir = tempfile::tempdir().unwrap();
    let (home, cfg) = (dir.path().display(), dir.path().join("zoo.cfg"));
    fs::write(dir.path().join("my+jaas.conf"), JAAS).unwrap();
    fs::write(&cfg, format!("dataDir={home}")).unwrap();
    for location in [
        format!("file:{home}/my+jaas.conf"),
        format!("FILE://{home}/my%2Bjaas.conf"),
        format!("file://localhost{home}/my+jaas.conf"),
        format!("={home}/my+jaas.conf"),
        format!("=file:{home}/my+jaas.conf"),
    ] {
        let config = load(&cfg, &format!("-Djava.security.auth.login.config={location}")).unwrap();
        assert!(config.sasl.is_some(), "{location}");
    }
}

#[test]
fn jaas_file_defines_sasl_users() {
    let users = |list: &[(&'static str, &'static str)]| list.iter().copied().collect::<SaslUsers>();
    let config = read_with_jaas(JAAS, SASL).unwrap();
    let expected = ServerSaslConfig { users: users(&[("super", "s"), ("bob", "b")]), ..ServerSaslConfig::default() };
    assert_eq!(config.sasl, Some(expected));
    assert!(config.auth.sasl && config.auth.enforced_schemes.is_empty() && config.warnings.is_empty());
    let lines = "superUser=bob\nsuperUser.2=ann\nSASLAuthenticationProvider.superPassword=t\n\
        allowSaslFailedClients=true\nsessionRequireClientSASLAuth=true\nenforce.auth.schemes=digest\n\
        letAnySaslUserDoX=x";
    let config = read_with_jaas(JAAS, &format!("{SASL}\n{lines}")).unwrap();
    let sasl = config.sasl.unwrap();
    assert_eq!((sasl.users, sasl.allow_failed), (users(&[("super", "t"), ("bob", "b")]), true));
    assert!(sasl.super_users.iter().eq(["ann", "bob"]));
    assert_eq!(config.auth.enforced_schemes, ["sasl"]);
    assert_eq!(config.auth.any_sasl_user.as_deref(), Some("x"));
}

#[test]
fn unusable_jaas_file_is_reported() {
    let error = |jaas: &str, lines: &str| read_with_jaas(jaas, lines).unwrap_err().to_string();
    assert!(error("Server {", SASL).contains("jaas.conf: line 1: expected"));
    assert!(error(JAAS, "sasl.serverconfig=Other").contains("there is no section `Other`; the file has Server"));
    assert!(error(&JAAS.replace("user_", ""), SASL).contains("line 1: section `Server` has no user_NAME"));
    // As in ZooKeeper, the `sasl` scheme exists only if its provider is configured.
    assert!(error(JAAS, "sessionRequireClientSASLAuth=true").contains("enforce.auth.schemes names `sasl`"));
    let unnamed = read_with_jaas(JAAS, "").unwrap();
    assert!(unnamed.warnings[0].to_string().contains("ACLs cannot use the sasl scheme"), "{:?}", unnamed.warnings);
    let for_members = read_with_jaas("QuorumServer { };", "").unwrap();
    assert!(for_members.sasl.is_none() && for_members.warnings.is_empty());
}

/// Regression test: a UTF-8 byte order mark became part of the first key or section name, which was then ignored.
#[test]
fn byte_order_mark_is_skipped() {
    assert_eq!(read_text("\u{feff}tickTime=500\ndataDir=/d").unwrap().tick_time_ms, 500);
    assert!(read_with_jaas(&format!("\u{feff}{JAAS}"), SASL).unwrap().sasl.is_some());
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("myid"), "\u{feff}2\r\n").unwrap();
    assert_eq!(read_my_id(dir.path()).unwrap(), Some(2));
    assert!(parse_properties("zoo.cfg", b"\xff\xfea\0").unwrap_err().to_string().contains("UTF-16"));
}

/// Regression test: a JAAS file without the expected section caused no warning, or an error about something else.
#[test]
fn missing_jaas_section_is_named() {
    let (misspelled, expected) =
        (JAAS.replace("Server", "server"), "there is no section `Server`; the file has server");
    for lines in ["", SASL] {
        let warnings = read_with_jaas(&misspelled, lines).unwrap().warnings;
        assert!(warnings.len() == 1 && warnings[0].message.contains(expected), "{lines}: {warnings:?}");
    }
    let error = |jaas: &str, lines: &str| read_with_jaas(jaas, lines).unwrap_err().to_string();
    assert!(error(&misspelled, "sessionRequireClientSASLAuth=true").contains(expected));
    let message = error("QuorumServer { Krb5LoginModule required; };", "quorum.auth.enableSasl=true");
    assert!(message.contains("there is no section `QuorumLearner`"), "{message}");
}

/// Regression test: if a key in the wrong case made the file invalid, the error only said that the key was missing.
#[test]
fn error_names_a_key_in_the_wrong_case() {
    for (text, key) in [("datadir=/d", "dataDir"), ("dataDir=/d\nclientport=1\nclientPortAddress=::1", "clientPort")] {
        let message = read_as(1, text).unwrap_err().to_string();
        assert!(message.contains(&format!("did you mean `{key}`?")), "{message}");
    }
}

/// Regression test: with most misspellings of `server.N`, a member started standalone with only a warning.
#[test]
fn misspelled_server_lines_do_not_start_a_standalone_server() {
    for key in ["sever.", "servers.", "zookeeper.server."] {
        let result = read_as(1, &format!("dataDir=/d\n{LIMITS}{key}1=a:1:2\n{key}2=b:1:2;2181"));
        assert!(result.unwrap_err().to_string().contains("would start standalone"), "{key}");
    }
    assert!(read_as(1, &format!("dataDir=/d\n{LIMITS}server.1=a:1:2\nserver.2=b:1:2\nold.3=c:1:2")).is_ok());
}

/// Regression test: with `reconfigEnabled`, the other members adopt the first leader's list. If that leader listed its
/// own host as a wildcard address, they lost its address, and nothing warned of that.
#[test]
fn wildcard_host_causes_a_warning_only_with_reconfig() {
    for (host, reconfig, warnings) in [("0.0.0.0", true, 1), ("[::]", true, 1), ("0.0.0.0", false, 0), ("a", true, 0)] {
        let list = format!("server.1={host}:1:2\nserver.2=b:1:2\nserver.3=c:1:2");
        let config = read_as(1, &format!("dataDir=/d\n{LIMITS}reconfigEnabled={reconfig}\n{list}")).unwrap();
        let found = config.warnings.iter().filter(|warning| warning.message.contains("quorumListenOnAllIPs=true"));
        assert_eq!(found.count(), warnings, "{host} {reconfig}");
    }
}

/// ZooKeeper accepts these server lists, with the same warnings.
#[test]
fn inadvisable_server_lists_cause_warnings() {
    let table = [
        ("server.1=a:1:2", Some("runs standalone")),
        ("server.1=a:1:2\nstandaloneEnabled=false", None),
        ("server.1=a:1:2\nserver.2=b:1:2", Some("two participants tolerate no failure")),
        ("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2", None),
        ("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2", Some("an odd number is better")),
        ("server.1=a:1:2\nserver.2=b:1:2\ngroup.1=1:2", None),
        ("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\npeerType=observer", Some("takes precedence")),
    ];
    for (text, expected) in table {
        let warnings = logged_warnings(&read_as(1, &format!("dataDir=/d\n{LIMITS}{text}")).unwrap());
        match expected {
            None => assert!(warnings.is_empty(), "{text}: {warnings:?}"),
            Some(expected) => assert!(warnings.len() == 1 && warnings[0].contains(expected), "{text}: {warnings:?}"),
        }
    }
}

#[test]
fn last_duplicate_wins_even_if_earlier_value_is_invalid() {
    assert_eq!(read_lines("tickTime=x\ntickTime=7").unwrap().tick_time_ms, 7);
}

#[test]
fn distributed_mode_depends_on_participants_and_standalone_enabled() {
    let table = [
        ("", false),
        ("server.1=a:1:2", false),
        ("server.1=a:1:2\nstandaloneEnabled=False", true),
        ("server.1=a:1:2\nserver.2=b:1:2", true),
        ("server.1=a:1:2\nserver.2=b:1:2:observer\nstandaloneEnabled=false", true),
    ];
    for (text, distributed) in table {
        let config = read_as(1, &format!("dataDir=/d\n{LIMITS}{text}")).unwrap();
        assert_eq!(config.is_distributed(), distributed, "{text}");
    }
}

#[test]
fn client_address_can_come_from_server_list() {
    let list = "dataDir=/d\nserver.1=a:1:2;127.0.0.1:2185\n";
    let address = |text: &str| read_as(1, &format!("{list}{text}")).map(|config| config.client_address);
    assert_eq!(address("").unwrap(), Some(([127, 0, 0, 1], 2185).into()));
    assert_eq!(address("clientPort=2185\nclientPortAddress=127.0.0.1").unwrap(), Some(([127, 0, 0, 1], 2185).into()));
    assert!(address("clientPort=2181").unwrap_err().to_string().contains("they must agree"));
    assert_eq!(read_as(2, list).unwrap().client_address, None);
}

/// Regression test: `clientPort=2185` was refused if `server.N` had the same port with a host. ZooKeeper listens on the
/// listed address.
#[test]
fn listed_host_narrows_a_wildcard_client_address() {
    let address = |listed: &str, keys: &str| {
        read_as(1, &format!("dataDir=/d\nserver.1=a:1:2;{listed}\n{keys}")).ok().and_then(|it| it.client_address)
    };
    for keys in ["clientPort=2185", "clientPort=2185\nclientPortAddress=0.0.0.0"] {
        assert_eq!(address("127.0.0.1:2185", keys), Some(([127, 0, 0, 1], 2185).into()), "{keys}");
    }
    assert_eq!(address("2185", "clientPort=2185\nclientPortAddress=127.0.0.1"), None);
}

#[test]
fn load_reads_the_dynamic_file_and_myid() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    fs::write(path("myid"), "2\n").unwrap();
    fs::write(path("zoo.cfg.dynamic.100000000"), "server.1=a:1:2\nserver.2=b:1:2;127.0.0.1:2182\ngroup.1=1:2\n")
        .unwrap();
    let dynamic = format!("dynamicConfigFile={}", path("zoo.cfg.dynamic.100000000").display());
    let text = format!("dataDir={}\n{LIMITS}{dynamic}\n", dir.path().display());
    fs::write(path("zoo.cfg"), &text).unwrap();

    let config = load(&path("zoo.cfg"), "").unwrap();
    assert_eq!(config.server_id, Some(2));
    assert_eq!(config.client_address, Some(([127, 0, 0, 1], 2182).into()));
    let ensemble = config.ensemble.unwrap();
    assert_eq!((ensemble.version, ensemble.participant_count()), (0x1_0000_0000, 2));
    assert_eq!(ensemble.hierarchy.unwrap().groups[&1], [1, 2]);

    fs::write(path("zoo.cfg"), format!("{text}server.3=c:1:2\n")).unwrap();
    assert!(load(&path("zoo.cfg"), "").unwrap_err().to_string().contains("must be listed in the dynamic file"));

    fs::write(path("zoo.cfg"), &text).unwrap();
    fs::write(path("zoo.cfg.dynamic.100000000"), "server.1=a:1:2\nversion=1\n").unwrap();
    assert!(load(&path("zoo.cfg"), "").unwrap_err().to_string().contains(":2: `version` does not belong"));

    fs::write(path("myid"), "two").unwrap();
    fs::write(path("zoo.cfg"), format!("dataDir={}", dir.path().display())).unwrap();
    assert!(load(&path("zoo.cfg"), "").unwrap_err().to_string().contains("myid:1: myid=two is not allowed"));
    assert!(load(&path("none.cfg"), "").unwrap_err().to_string().starts_with("cannot read"));
}

#[test]
fn positional_arguments_match_zookeeper() {
    let args = |text: &str| ServerConfig::from_args(&text.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
    assert_eq!(args("").unwrap(), ServerConfig::default());
    let config = args("2182 /no/such/dir 1000 5").unwrap();
    assert_eq!(config.client_address, Some(([0, 0, 0, 0], 2182).into()));
    assert_eq!((config.data_dir, config.max_client_cnxns), ("/no/such/dir".into(), 5));
    assert_eq!((config.tick_time_ms, config.max_session_timeout_ms), (1000, 20_000));
    assert!(args("x /d").unwrap_err().to_string().contains("argument 1: clientPort=x is not allowed"));
    assert!(args("2181 /d 0").unwrap_err().to_string().contains("argument 3: tickTime=0"));
    assert!(args("1 2 3 4 5").unwrap_err().to_string().contains("got 5 arguments"));
    for (argument, has_hint) in [("start", true), ("2181", true), ("/", true), ("/no/such/zoo.cfg", false)] {
        assert_eq!(args(argument).unwrap_err().to_string().contains("such as zoo.cfg"), has_hint, "{argument}");
    }
}

/// Regression test: without a configuration file, JVM flags were dropped silently, even access restrictions.
#[test]
fn jvm_flags_apply_to_positional_arguments() {
    let read = |args: &[&str], flags| {
        ServerConfig::from_args_and_flags(&args.iter().map(ToString::to_string).collect::<Vec<_>>(), flags)
    };
    let (client_address, data_dir) = (Some(([0, 0, 0, 0], 0).into()), PathBuf::from("/no/such/dir"));
    let plain = ServerConfig { client_address, data_log_dir: data_dir.clone(), data_dir, ..ServerConfig::default() };
    assert_eq!(read(&["0", "/no/such/dir"], "-Xmx1g").unwrap(), plain);
    let flags = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest";
    assert_ne!(read(&["2181", "/d"], flags).unwrap().auth.enforced_schemes, Vec::<String>::new());
    assert!(read(&["2181", "/d"], "-Dzookeeper.emulate353TTLNodes=true").is_err());
    assert_eq!(read(&[], flags).unwrap().warnings.len(), 2, "the development server only warns");
}

/// Regression test: a JVM flag took precedence over the file if they used different names for one setting.
#[test]
fn file_overrides_a_jvm_flag_with_another_name() {
    let flags = "-Dzookeeper.admin.rateLimiterIntervalInMS=300000";
    let draft = ServerConfigDraft::parse("zoo.cfg", b"dataDir=/d\nadmin.snapshot.minIntervalSeconds=10", flags);
    assert_eq!(draft.unwrap().finish(None, None).unwrap().admin.snapshot_interval_s, 10);
}

/// Regression test: a line that ZooKeeper ignores silently replaced the JVM flag that ZooKeeper had been using.
#[test]
fn overriding_a_flag_that_zookeeper_prefers_causes_a_warning() {
    let warnings = |line: &str, flags| {
        let draft = ServerConfigDraft::parse("zoo.cfg", format!("dataDir=/d\n{line}").as_bytes(), flags);
        logged_warnings(&draft.unwrap().finish(None, None).unwrap())
    };
    let different = warnings("jute.maxbuffer=2097152", "-Djute.maxbuffer=4194304");
    assert!(different.len() == 1 && different[0].contains("-Djute.maxbuffer=4194304"), "{different:?}");
    assert_eq!(warnings("jute.maxbuffer=2097152", "-Djute.maxbuffer=2097152"), Vec::<String>::new());
    assert_eq!(warnings("snapCount=7", "-Dzookeeper.snapCount=8"), Vec::<String>::new());
}

/// Regression test: ZooKeeper reads `True` as false for these keys, so a migration changed the clients' identities.
#[test]
fn principal_mapping_is_enabled_only_by_lower_case_true() {
    for key in ["kerberos.removeHostFromPrincipal", "kerberos.removeRealmFromPrincipal"] {
        let error = read_lines(&format!("{key}=True")).unwrap_err().to_string();
        assert!(error.contains("in lower case"), "{error}");
        for value in ["true", "False"] {
            read_lines(&format!("{key}={value}")).unwrap();
        }
    }
}

/// Regression test: if a template rendered no `server.N` lines, each member started as a separate standalone server.
#[test]
fn standalone_disabled_without_servers_is_refused() {
    let error = read_as(1, &format!("dataDir=/d\n{LIMITS}standaloneEnabled=false")).unwrap_err();
    assert!(error.to_string().contains("no server is listed"), "{error}");
}

/// Regression test: a `server.N` line that a script had appended twice stopped the server.
#[test]
fn identical_server_lines_may_be_repeated() {
    let list = "server.1=a:1:2\nserver.2=b:1:2\ngroup.1=1:2\n";
    let ensemble = |times| read_as(1, &format!("dataDir=/d\n{LIMITS}{}", list.repeat(times))).unwrap().ensemble;
    assert_eq!(ensemble(2), ensemble(1));
}

proptest! {
    #[test]
    fn never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = ServerConfigDraft::parse("zoo.cfg", &bytes, "").and_then(|draft| draft.finish(None, None));
    }

    /// Known keys with arbitrary values are either accepted or rejected, without a panic.
    #[test]
    fn never_panics_on_known_keys(
        key in prop::sample::select(vec!["tickTime", "minSessionTimeout", "autopurge.purgeInterval", "server.1", "group.1",
            "weight.1", "jute.maxbuffer", "clientPort", "snapSizeLimitInKb", "znode.container.maxNeverUsedIntervalMs"]),
        value in "[-0-9xhms:;|\\[\\]. é]{0,24}",
    ) {
        let _ = read_lines(&format!("{key}={value}"));
    }
}
