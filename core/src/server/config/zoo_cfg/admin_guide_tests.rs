//! Walks every key of ZooKeeper 3.9.5's administrator's guide, by the name that it has in `zoo.cfg`. Each key is
//! implemented, only tunes ZooKeeper, has no meaning here, or is refused.
//!
//! Each setting below has a value that turns its feature on. An `ssl.` key also stands for its `ssl.quorum.` variant.

use super::{ConfigError, ServerConfigDraft};

/// Settings that the server acts on.
const IMPLEMENTED: &str = "
    clientPort=2181 secureClientPort=2281 dataDir=/d tickTime=9 dataLogDir=/l globalOutstandingLimit=9
    preAllocSize=9 snapCount=9 commitLogCount=900 snapSizeLimitInKb=9 txnLogSizeLimitInKb=9 maxCnxns=9
    maxClientCnxns=9 clientPortAddress=127.0.0.1 minSessionTimeout=9 maxSessionTimeout=9 fsync.warningthresholdms=9
    autopurge.snapRetainCount=9 autopurge.purgeInterval=9 extendedTypesEnabled=true
    fastleader.minNotificationInterval=9 fastleader.maxNotificationInterval=9 connection_throttle_tokens=9
    connection_throttle_fill_time=9 connection_throttle_fill_count=9 connection_throttle_freeze_time=9
    connection_throttle_drop_increase=0.5 connection_throttle_drop_decrease=0.5
    connection_throttle_decrease_ratio=0.5 connection_throttle_weight_enabled=true
    connection_throttle_global_session_weight=9 connection_throttle_renew_session_weight=9 clientPortListenBacklog=9
    enforceQuota=true request_throttle_max_requests=9 request_throttle_drop_stale=false
    request_stale_latency_check=true enableEagerACLCheck=true leader.maxConcurrentSnapSyncs=9
    leader.maxConcurrentDiffSyncs=9 digest.enabled=false snapshot.compression.method=gz snapshot.trust.empty=true
    audit.enable=true largeRequestMaxBytes=9 largeRequestThreshold=9 netty.server.outstandingHandshake.limit=9
    throttled_op_wait_time=9 serializeLastProcessedZxid.enabled=true electionAlg=3 initLimit=9
    connectToLearnerMasterLimit=9 leaderServes=no server.1=a:1:2 syncLimit=9 group.1=1 weight.1=9 cnxTimeout=9
    standaloneEnabled=false reconfigEnabled=true 4lw.commands.whitelist=* tcpKeepAlive=true clientTcpKeepAlive=true
    electionPortBindRetry=9 localSessionsEnabled=true localSessionsUpgradingEnabled=true
    connection_throttle_local_session_weight=9
    DigestAuthenticationProvider.enabled=false DigestAuthenticationProvider.superDigest=a:b
    DigestAuthenticationProvider.digestAlg=SHA-256 X509AuthenticationProvider.superUser=CN=a superUser=a
    ensembleAuthName=a sessionRequireClientSASLAuth=true enforce.auth.enabled=true enforce.auth.schemes=digest
    sslQuorum=true sslQuorumReloadCertFiles=true client.certReload=true client.portUnification=true
    portUnification=true authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
    kerberos.removeHostFromPrincipal=true kerberos.removeRealmFromPrincipal=true multiAddress.enabled=true
    readonlymode.enabled=true forceSync=no jute.maxbuffer=9000 jute.maxbuffer.extrasize=9000 skipACL=yes
    quorumListenOnAllIPs=true datadir.autocreate=false db.autocreate=false znode.container.checkIntervalMs=9
    znode.container.maxPerMinute=9 znode.container.maxNeverUsedIntervalMs=9 admin.rateLimiterIntervalInMS=9
    admin.snapshot.enabled=false admin.restore.enabled=false admin.needClientAuth=true admin.forceHttps=true
    admin.portUnification=true admin.enableServer=true admin.serverAddress=127.0.0.1 admin.serverPort=9
    admin.idleTimeout=9 admin.commandURL=/a
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
    metricsProvider.httpHost=127.0.0.1 metricsProvider.httpPort=9 ssl.keyStore.location=/k ssl.keyStore.password=a
    ssl.keyStore.passwordPath=/p ssl.keyStore.type=JKS ssl.trustStore.location=/t ssl.trustStore.password=a
    ssl.trustStore.passwordPath=/p ssl.trustStore.type=JKS ssl.protocol=TLSv1.2 ssl.enabledProtocols=TLSv1.2
    ssl.ciphersuites=TLS_AES_128_GCM_SHA256 ssl.hostnameVerification=false ssl.clientHostnameVerification=true
    ssl.clientAuth=want";

/// Settings that affect only the performance of ZooKeeper.
const TUNING: &str = "
    maxResponseCacheSize=9 maxGetChildrenResponseCacheSize=9 syncEnabled=false observer.syncEnabled=false
    watchManagerName=a.B watcherCleanThreadsNum=9 watcherCleanThreshold=9 watcherCleanIntervalInSeconds=9
    maxInProcessingDeadWatchers=9 bitHashCacheSize=9 flushDelay=9
    maxWriteQueuePollTime=9 maxBatchSize=9 request_throttle_stall_time=9 request_stale_connection_check=false
    request_throttler.shutdownTimeout=9 netty.advancedFlowControl.enabled=true
    netty.server.earlyDropSecureConnectionHandshakes=true learner.closeSocketAsync=true leader.closeSocketAsync=true
    learner.asyncSending=true forward_learner_requests_to_commit_processor_disabled=true
    leader.maxTimeToWaitForEpoch=9 quorumCnxnTimeoutMs=9 observer.reconnectDelayMs=9 observer.election.DelayMs=9
    ssl.handshakeDetectionTimeoutMillis=9 multiAddress.reachabilityCheckTimeoutMs=9
    multiAddress.reachabilityCheckEnabled=true follower.skipLearnerRequestToNextProcessor=true
    nio.numSelectorThreads=9 nio.numWorkerThreads=9 commitProcessor.numWorkerThreads=9
    commitProcessor.maxReadBatchSize=9 commitProcessor.maxCommitBatchSize=9 metricsProvider.numWorkerThreads=9
    metricsProvider.maxQueueSize=9 metricsProvider.workerShutdownTimeoutMs=9";

/// Settings for parts of ZooKeeper and the JVM that have no counterpart here.
const MEANINGLESS: &str = "
    serverCnxnFactory=a.B audit.impl.class=a.B IPAuthenticationProvider.usexforwardedfor=true
    ssl.allowReverseDnsLookup=true ssl.sslProvider=OPENSSL fips-mode=true messageTracker.BufferSize=9
    messageTracker.Enabled=true metricsProvider.exportJvmInfo=true";

/// Settings that the server lacks, and that would be harmful to ignore.
const REFUSED: &str = "
    observerMasterPort=2191 oraclePath=/oracle emulate353TTLNodes=true kerberos.canonicalizeHostNames=true
    authProvider.1=a.B ssl.authProvider=own ssl.context.supplier.class=a.B ssl.crl=true ssl.ocsp=true";

#[test]
fn implemented_keys_cause_no_warning() {
    for setting in settings(IMPLEMENTED) {
        assert_eq!(warnings(&setting).unwrap(), Vec::<String>::new(), "{setting}");
    }
}

#[test]
fn tuning_and_meaningless_keys_are_known_and_accepted() {
    for setting in settings(TUNING).chain(settings(MEANINGLESS)) {
        let messages = warnings(&setting).unwrap();
        assert!(messages.iter().all(|message| !message.contains("unknown key")), "{setting}: {messages:?}");
    }
}

#[test]
fn refused_keys_stop_the_server() {
    for setting in settings(REFUSED) {
        let error = warnings(&setting).unwrap_err().to_string();
        assert!(error.contains(&format!("{setting} is not allowed")), "{error}");
    }
}

fn settings(list: &str) -> impl Iterator<Item = String> {
    let for_members = list.split_whitespace().filter_map(|setting| setting.strip_prefix("ssl."));
    list.split_whitespace().map(str::to_owned).chain(for_members.map(|setting| format!("ssl.quorum.{setting}")))
}

/// Applies one setting and returns its warnings.
fn warnings(setting: &str) -> Result<Vec<String>, ConfigError> {
    let draft = ServerConfigDraft::parse("zoo.cfg", setting.as_bytes(), "")?;
    Ok(draft.config.warnings.into_iter().map(|warning| warning.message).collect())
}
