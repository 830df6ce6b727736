//! Tests the translation of `ZOO_*` variables into a `ServerConfig`.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::os::unix::fs::PermissionsExt;

use tempfile::{TempDir, tempdir};

use super::*;

/// Builds a configuration in `home` from `variables`, which are `NAME=value` pairs separated by `|`. A `~` stands for
/// `home`.
fn configured(home: &TempDir, variables: &str) -> Result<ServerConfig, ConfigError> {
    let all = format!("ZOO_CONF_DIR=~/conf|ZOO_DATA_DIR=~/data|{variables}");
    let all = all.replace('~', home.path().to_str().unwrap());
    let pairs = all.split('|').filter_map(|pair| pair.split_once('='));
    configure_with(ContainerEnvVars::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))))
}

fn fresh(variables: &str) -> ServerConfig {
    let config = configured(&tempdir().unwrap(), variables).unwrap();
    assert_eq!(config.warnings, [], "{variables}");
    config
}

/// Asserts that the configuration is rejected with a message that contains `expected`.
#[track_caller]
fn assert_rejected(home: &TempDir, variables: &str, expected: &str) {
    let error = configured(home, variables).unwrap_err().to_string();
    assert!(error.contains(expected), "{variables}: {error}");
}

/// Returns the `zoo.cfg` that is generated if only `dataDir` is set.
fn generated_for(data_dir: &str) -> String {
    let mut settings = ContainerZooCfgBuilder::default();
    settings.set("dataDir", Some(data_dir));
    settings.finish(&mut ContainerEnvVars::new([]), "").unwrap();
    settings.to_string()
}

#[test]
fn defaults_match_the_official_image() {
    let config = fresh("ZOO_HEAP_SIZE=1024|ZOO_SERVERS=");
    assert_eq!((config.tick_time_ms, config.init_limit_ticks, config.sync_limit_ticks), (2000, Some(5), Some(2)));
    assert_eq!(config.client_address, "0.0.0.0:2181".parse().ok());
    assert_eq!(config.admin.address, "0.0.0.0:8080".parse().ok());
    assert!(!config.is_distributed() && fresh("ZOO_STANDALONE_ENABLED=false").is_distributed());
    assert_eq!(fresh("ZOO_ENABLE_ADMIN_SERVER=no").admin.address, None);
    assert_eq!(
        fresh("JVMFLAGS=-Dzookeeper.admin.serverAddress=127.0.0.1").admin.address,
        "127.0.0.1:8080".parse().ok()
    );
}

/// Regression test: a JVM flag for a key that is read only from `zoo.cfg` removed the image's default for that key. A
/// member then did not start for lack of `initLimit`, and a server did not read the transaction logs in `/datalog`.
#[test]
fn flags_without_effect_keep_the_defaults() {
    let config = fresh(
        "ZOO_SERVERS=a:1:2,b:1:2,c:1:2|JVMFLAGS=-Dzookeeper.dataLogDir=/datalog -Dzookeeper.tickTime=2000 \
         -Dzookeeper.initLimit=5 -Dzookeeper.syncLimit=2",
    );
    assert_eq!((config.tick_time_ms, config.init_limit_ticks, config.sync_limit_ticks), (2000, Some(5), Some(2)));
    assert_eq!(config.data_log_dir, Path::new("/datalog"));
}

/// Regression test: the logs went to `/datalog`, which Bitnami's users do not mount, and were lost with the container.
#[test]
fn logs_stay_on_bitnamis_volume_if_the_data_directory_is_named() {
    let settings = generated_for("/bitnami/zookeeper/data");
    assert!(settings.contains("dataLogDir=/bitnami/zookeeper/data\n"), "{settings}");
}

#[test]
fn existing_files_are_not_replaced_if_stat_fails() {
    for name in ["conf/zoo.cfg", "data/myid"] {
        let home = tempdir().unwrap();
        let file = home.path().join(name);
        fs::create_dir(file.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(&file, &file).unwrap();
        assert!(matches!(configured(&home, ""), Err(ConfigError::Write { .. })) && file.is_symlink(), "{name}");
    }
}

#[test]
fn unused_volume_is_reported_only_with_the_default_data_directory() {
    let volume = tempdir().unwrap();
    assert!(unused_volume_warning(volume.path(), Path::new("/data")).is_some());
    assert_eq!(unused_volume_warning(volume.path(), &volume.path().join("zookeeper/data")), None);
    assert_eq!(unused_volume_warning(&volume.path().join("missing"), Path::new("/data")), None);
}

#[test]
fn sibling_of_bitnamis_volume_keeps_the_default_log_directory() {
    let settings = generated_for("/bitnami/zookeeper-snapshots");
    assert!(settings.contains("dataLogDir=/datalog\n"), "{settings}");
}

#[test]
fn existing_logs_in_datalog_take_priority_over_bitnamis_volume() {
    let disk = menagerie_core::storage::MemDisk::new();
    assert!(settings::uses_bitnami_log_dir(&disk, "/bitnami/zookeeper/data"));
    disk.insert_file(Path::new("/datalog/version-2/log.1"), b"");
    assert!(!settings::uses_bitnami_log_dir(&disk, "/bitnami/zookeeper/data"));
}

#[test]
fn both_forms_of_the_server_list_give_the_same_ensemble() {
    let official = fresh("ZOO_MY_ID=2|ZOO_SERVERS=server.1=a:1:2;2181 server.2=b:1:2;2181\nserver.3=[::1]:1:2;2181");
    assert!(official.is_distributed());
    for servers in ["a:1:2,b:1:2,[::1]:1:2", "[::1]:1:2::3 a:1:2::1;b:1:2::2"] {
        let bitnami = fresh(&format!("ZOO_SERVER_ID=2|ZOO_SERVERS={servers}"));
        assert_eq!((bitnami.server_id, &bitnami.ensemble), (Some(2), &official.ensemble));
    }
}

#[test]
fn any_key_can_be_set_and_overrides_its_variable() {
    let config = fresh("ZOO_TICK_TIME=5|ZOO_CFG_EXTRA=tickTime=7 snapCount=9|ZOO_CFG_jute_maxbuffer=4096");
    assert_eq!((config.tick_time_ms, config.snap_count, config.jute_maxbuffer), (7, 9, 4096));
}

#[test]
fn an_ensemble_with_only_a_secure_port_gets_no_plain_one() {
    let servers = "ZOO_SERVERS=server.1=a:1:2 server.2=b:1:2 server.3=c:1:2";
    assert!(fresh(servers).client_address.is_some());
    assert_eq!(fresh(&format!("{servers}|ZOO_CFG_EXTRA=secureClientPort=2281")).client_address, None);
    assert_eq!(fresh("ZOO_SERVERS=a:1:2,b:1:2,c:1:2|ZOO_TLS_CLIENT_ENABLE=yes|ZOO_PORT_NUMBER=0").client_address, None);
}

#[test]
fn passwords_come_from_files_unchanged_and_stay_private() {
    let (home, password) = (tempdir().unwrap(), "#ä\\\"🦊");
    fs::write(home.path().join("secret"), format!("{password}\n")).unwrap();
    let variables = "ZOO_TLS_CLIENT_ENABLE=true|ZOO_TLS_CLIENT_KEYSTORE_FILE=/k.p12|\
                     ZOO_TLS_CLIENT_KEYSTORE_PASSWORD_FILE=~/secret|ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=ann@app|\
                     ZOO_SERVER_PASSWORDS_FILE=~/secret|ZOO_ENABLE_QUORUM_AUTH=yes|ZOO_QUORUM_SERVER_USERS=zk|\
                     ZOO_QUORUM_SERVER_PASSWORDS=p|ZOO_QUORUM_LEARNER_USER=zk|ZOO_QUORUM_LEARNER_PASSWORD=p";
    let config = configured(&home, variables).unwrap();
    assert_eq!(config.tls.client_address.unwrap().port(), 3181);
    assert_eq!(config.tls.clients.key_store.unwrap().password, password.into());
    assert_eq!(config.auth.enforced_schemes, ["sasl"]);
    assert!(config.quorum.auth.unwrap().is_required);
    let users = config.sasl.unwrap().users;
    let mut expected = users.clone();
    expected.set("ann@app", password);
    assert_eq!(users, expected);
    for file in ["conf/zoo.cfg", "conf/jaas.conf"] {
        assert_eq!(fs::metadata(home.path().join(file)).unwrap().permissions().mode() & 0o077, 0);
    }
}

#[test]
fn existing_files_are_kept_and_ignored_variables_are_reported() {
    let home = tempdir().unwrap();
    for _ in 0..2 {
        assert_eq!(configured(&home, "ZOO_MY_ID=3|ZOO_TICK_TIME=5").unwrap().warnings, []);
    }
    let config = configured(&home, "ZOO_TICK_TIME=6|ZOO_TIKC_TIME=7").unwrap();
    assert_eq!((config.server_id, config.tick_time_ms), (Some(3), 5));
    assert_eq!(
        config.warnings.iter().map(|it| &it.key).collect::<Vec<_>>(),
        ["ZOO_TIKC_TIME", "ZOO_* and ZOOKEEPER_*"]
    );
    assert_rejected(&home, "ZOO_MY_ID=2", "myid says 3");
}

/// Regression test: the server did not start once a reconfig had moved its secure port from `zoo.cfg` to the dynamic
/// member list, because the file no longer matched the variables.
#[test]
fn secure_port_in_the_dynamic_member_list_replaces_the_variable() {
    let home = tempdir().unwrap();
    let variables =
        "ZOO_SERVERS=server.1=a:1:2;;2281 server.2=b:1:2 server.3=c:1:2|ZOO_CFG_EXTRA=secureClientPort=2281";
    configured(&home, variables).unwrap();
    let (file, dynamic) = (home.path().join("conf/zoo.cfg"), home.path().join("conf/zoo.cfg.dynamic.1"));
    let text = fs::read_to_string(&file).unwrap();
    let kept: Vec<&str> =
        text.lines().filter(|line| !line.starts_with("server.") && !line.starts_with("secureClientPort")).collect();
    fs::write(&file, format!("{}\ndynamicConfigFile={}\n", kept.join("\n"), dynamic.display())).unwrap();

    fs::write(&dynamic, "server.1=a:1:2;;2282\nserver.2=b:1:2\nserver.3=c:1:2\n").unwrap();
    assert_eq!(configured(&home, variables).unwrap().tls.client_address, "0.0.0.0:2282".parse().ok());

    fs::write(&dynamic, "server.1=a:1:2;2181\nserver.2=b:1:2\nserver.3=c:1:2\n").unwrap();
    assert_rejected(&home, variables, "does not have secureClientPort");
}

#[test]
fn invalid_value_is_rejected_and_leaves_no_generated_files() {
    let home = tempdir().unwrap();
    assert!(configured(&home, "ZOO_MY_ID=4|ZOO_SERVERS=a:1:2,b:1:2,c:1:2").is_err());
    assert_eq!(configured(&home, "ZOO_MY_ID=3").unwrap().warnings, []);
}

#[test]
fn errors_name_the_variable() {
    for (variables, words) in [
        ("ZOO_MY_ID=zk-1", "ZOO_SERVER_ID=zk-1 is not allowed"),
        ("ZOO_MY_ID=1|ZOO_SERVER_ID=2", "ZOO_MY_ID and ZOO_SERVER_ID are aliases"),
        ("ZOO_ENABLE_AUTH=on", "ZOO_ENABLE_AUTH=on is not allowed"),
        ("ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=a,b|ZOO_SERVER_PASSWORDS=c", "ZOO_SERVER_USERS lists 2"),
        ("ZOO_SERVERS=server.1=a:1:2 server.1=b:1:2", "ZOO_SERVERS has a duplicate id"),
        ("ZOO_CFG_EXTRA=a=b c", "word 2 of ZOO_CFG_EXTRA"),
        ("ZOO_LOG_LEVEL=loud", "ZOO_LOG_LEVEL=loud"),
    ] {
        assert_rejected(&tempdir().unwrap(), variables, words);
    }
}

/// Regression test: Confluent's variables were ignored, which gave standalone servers without a login.
#[test]
fn confluent_variables_give_an_ensemble_that_requires_a_login() {
    let home = tempdir().unwrap();
    fs::write(home.path().join("users"), "Server { x.DigestLoginModule required user_a=\"b\"; };").unwrap();
    let variables = "ZOOKEEPER_SERVER_ID=2|ZOOKEEPER_SERVERS=a:1:2;b:1:2;c:1:2|ZOOKEEPER_CLIENT_PORT=22181|\
                     ZOOKEEPER_AUTH_PROVIDER_SASL=org.apache.zookeeper.server.auth.SASLAuthenticationProvider|\
                     KAFKA_OPTS=-Djava.security.auth.login.config=~/users \
                     -Dzookeeper.sessionRequireClientSASLAuth=true";
    let config = configured(&home, variables).unwrap();
    assert_eq!(config.warnings, []);
    assert_eq!((config.server_id, config.init_limit_ticks), (Some(2), Some(10)));
    assert_eq!(config.client_address, "0.0.0.0:22181".parse().ok());
    assert_eq!(config.auth.enforced_schemes, ["sasl"]);
    assert_eq!(config.ensemble.unwrap().participant_count(), 3);

    let secure = fresh("ZOOKEEPER_SECURE_CLIENT_PORT=2182|ZOOKEEPER_SSL_QUORUM_KEYSTORE_LOCATION=/k.jks");
    assert!(secure.client_address.is_none() && secure.tls.members.key_store.is_some());
}

/// Regression test: `ZOOKEEPER_4LW_COMMANDS_WHITELIST` was ignored, so a health check that sends `ruok` never passed.
#[test]
fn confluent_variable_sets_the_four_letter_whitelist() {
    let words = |variables| fresh(variables).four_letter_words;
    assert_eq!(words("ZOOKEEPER_4LW_COMMANDS_WHITELIST=ruok"), words("ZOO_4LW_COMMANDS_WHITELIST=ruok"));
}

/// Regression test: `requireClientAuthScheme` only caused a warning as a JVM flag, and stopped the server from starting
/// as an environment variable.
#[test]
fn require_client_auth_scheme_enforces_a_login() {
    for demand in [" -Dzookeeper.requireClientAuthScheme=sasl", "|ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=sasl"] {
        let home = tempdir().unwrap();
        fs::write(home.path().join("users"), "Server { x.DigestLoginModule required user_a=\"b\"; };").unwrap();
        let variables = format!(
            "ZOOKEEPER_AUTH_PROVIDER_1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider|\
             KAFKA_OPTS=-Djava.security.auth.login.config=~/users{demand}"
        );
        assert_eq!(configured(&home, &variables).unwrap().auth.enforced_schemes, ["sasl"], "{demand}");
    }
}

#[test]
fn variables_that_kubernetes_injects_have_no_effect() {
    let config = fresh(
        "ZOOKEEPER_PORT=tcp://10.0.0.1:2181|ZOOKEEPER_CLIENT_PORT=tcp://10.0.0.2:2181|\
         ZOOKEEPER_SERVICE_HOST=10.0.0.1|ZOOKEEPER_SERVICE_PORT_TLS=2281|ZOOKEEPER_TLS_PORT_2281_TCP_ADDR=10.0.0.3",
    );
    assert_eq!((config.client_address, config.tick_time_ms), ("0.0.0.0:2181".parse().ok(), 2000));
}

#[test]
fn member_list_or_security_setting_is_never_ignored() {
    let home = tempdir().unwrap();
    configured(&home, "ZOOKEEPER_SASL_ENABLED=false|ZOO_TLS_PORT_NUMBER=3181").unwrap();
    for (variables, words) in [
        ("ZOOKEEPER_PEERS=a:1:2", "ZOOKEEPER_PEERS looks like"),
        ("ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=digest", "would have no effect"),
        ("KAFKA_OPTS=-Dzookeeper.requireClientAuthScheme=digest", "would have no effect"),
        ("KAFKA_OPTS=-Dzookeeper.requireClientAuthScheme=sasl", "does not have sessionRequireClientSASLAuth"),
        ("ZOO_TLS_CLIENT_ENABLED=yes", "would have no effect"),
        ("ZOOKEEPER_SERVERS=a:1:2;b:1:2", "needs ZOOKEEPER_SERVER_ID"),
        ("ZOOKEEPER_SERVERS_FILE=~/servers", "needs ZOOKEEPER_SERVER_ID"),
        ("ZOO_SERVERS=a:1:2,b:1:2,c:1:2", "does not have the member list"),
        ("ZOOKEEPER_SSL_QUORUM=true", "does not have sslQuorum"),
    ] {
        assert_rejected(&home, variables, words);
    }
}

#[test]
fn the_book_lists_each_variable_with_its_key() {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/linked/image.md")).unwrap();
    for (key, names) in settings::VALUES.iter().chain(settings::BOOLEANS) {
        let row = format!("| `{}` | `{key}` |", names.join("`, `"));
        assert!(page.contains(&row), "{row}");
    }
}

#[test]
fn existing_file_does_not_override_stricter_security_variables() {
    let digest = |user| format!("ZOO_CFG_EXTRA=DigestAuthenticationProvider.superDigest={user}:{}=", "A".repeat(27));
    for (before, after) in [
        ("ZOO_TLS_CLIENT_ENABLE=yes", "ZOO_TLS_CLIENT_ENABLE=yes|ZOO_PORT_NUMBER=0"),
        ("ZOO_CFG_skipACL=yes", "ZOO_CFG_skipACL=no"),
        ("ZOO_CFG_console_anonymous=true", "ZOO_CFG_console_anonymous=false"),
        ("ZOO_CFG_console_writable=true", "ZOO_CFG_console_writable=false"),
        (digest("old").as_str(), digest("new").as_str()),
    ] {
        let (changed, unchanged) = (tempdir().unwrap(), tempdir().unwrap());
        configured(&changed, before).unwrap();
        assert!(configured(&changed, after).is_err(), "{after}");
        for _ in 0..2 {
            configured(&unchanged, after).unwrap();
        }
    }
    let home = tempdir().unwrap();
    for variables in ["ZOO_TICK_TIME=2000", "ZOO_CFG_skipACL=no", "ZOO_CFG_session_bindIdentity=true"] {
        configured(&home, variables).unwrap();
    }
}

/// Regression test: the plaintext port stayed open although `ZOO_CFG_clientPort=0` closed it.
#[test]
fn overridden_client_port_applies_to_bitnamis_server_list() {
    let address = |more: &str| fresh(&format!("ZOO_SERVERS=a:1:2,b:1:2,c:1:2|{more}")).client_address;
    assert_eq!(address("ZOO_CFG_clientPort=2182"), "0.0.0.0:2182".parse().ok());
    assert_eq!(address("ZOO_TLS_CLIENT_ENABLE=yes|ZOO_CFG_clientPort=0"), None);
}

/// Regression test: writing `myid` created the data directory, so a server whose volume was not mounted started empty.
#[test]
fn missing_data_directory_is_not_created_if_autocreate_is_off() {
    for variables in ["ZOO_CFG_datadir_autocreate=false", "JVMFLAGS=-Dzookeeper.datadir.autocreate=false"] {
        let home = tempdir().unwrap();
        let _ = configured(&home, variables);
        assert!(!home.path().join("data").exists(), "{variables}");
        fs::create_dir(home.path().join("data")).unwrap();
        configured(&home, variables).unwrap();
        assert!(home.path().join("data/myid").exists(), "{variables}");
    }
}

/// Regression test: the defaults for Bitnami's login variables silently replaced JVM flags.
#[test]
fn login_variables_do_not_silently_replace_flags() {
    let auth = "ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=a|ZOO_SERVER_PASSWORDS=b";
    let optional = fresh(&format!("{auth}|JVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=false"));
    assert_eq!(optional.auth.enforced_schemes, Vec::<String>::new());
    let config = configured(&tempdir().unwrap(), &format!("{auth}|JVMFLAGS=-Djava.security.auth.login.config=/a"));
    assert!(format!("{:?}", config.unwrap().warnings).contains("JAAS file in the JVM flags is ignored"));
}

/// Regression test: `ZOO_PORT_NUMBER=0` left the plaintext port open if the member list named one.
#[test]
fn closed_plaintext_port_must_not_be_in_the_member_list() {
    let variables = |port: &str| {
        let servers = format!("server.1=a:1:2{port} server.2=b:1:2{port} server.3=c:1:2{port}");
        format!("ZOO_SERVERS={servers}|ZOO_TLS_CLIENT_ENABLE=yes|ZOO_PORT_NUMBER=0")
    };
    let home = tempdir().unwrap();
    assert_rejected(&home, &variables(";2181"), "plaintext port 2181");
    assert_eq!(configured(&home, &variables("")).unwrap().client_address, None);
}
