//! Configuration for `menagerie server --from-env`, the container image's entry point. Generates `zoo.cfg`, `myid` and
//! a JAAS file from the variables of the official ZooKeeper image, of Bitnami's and of Confluent's.
#![allow(clippy::disallowed_methods, reason = "the configuration is written before the server's `Disk` exists")]

mod confluent;
mod logins;
mod settings;
mod variables;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::{ConfigError, ConfigWarning};
use menagerie_core::wire::properties::{self, PropertyEntry};

use settings::ContainerZooCfgBuilder;
use variables::{ContainerEnvVars, contradiction, flag_value, warning};

const CONF_DIR: &str = "ZOO_CONF_DIR";
const CONFIG_FILE: &str = "zoo.cfg";
/// The variables with JVM flags, in the order in which ZooKeeper's scripts pass them to the JVM.
const FLAG_VARIABLES: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];
/// The variables with JVM flags in Kafka's scripts, which Confluent's image runs. Outside the image they may be meant
/// for a broker.
const KAFKA_FLAG_VARIABLES: [&str; 2] = ["KAFKA_OPTS", "EXTRA_ARGS"];

/// Generates the configuration files from the environment and loads them. An existing `zoo.cfg` or `myid` is kept.
/// Blocks the calling thread.
///
/// # Errors
/// Fails if a variable has an invalid value, if a file cannot be read or written, or if [`ServerConfig::from_args`]
/// rejects the configuration.
pub fn configure() -> Result<ServerConfig, ConfigError> {
    configure_with(ContainerEnvVars::from_env())
}

/// Returns the JVM flags from the environment: `SERVER_JVMFLAGS` followed by `JVMFLAGS`. If `ZOO_CONF_DIR` is set, as
/// in the container image, `KAFKA_OPTS` and `EXTRA_ARGS` precede them, and `NAME_FILE` overrides `NAME`.
pub fn jvm_flags() -> String {
    let is_image = std::env::var_os(CONF_DIR).is_some();
    let names = KAFKA_FLAG_VARIABLES.into_iter().filter(|_| is_image).chain(FLAG_VARIABLES);
    let mut variables = ContainerEnvVars::from_env();
    let flags = names.filter_map(|name| {
        // An unreadable file is reported by `configure`.
        let in_image = if is_image { variables.take(&[name]).ok().flatten() } else { None };
        in_image.or_else(|| std::env::var(name).ok())
    });
    flags.collect::<Vec<_>>().join(" ")
}

/// Returns the log filter that corresponds to `ZOO_LOG_LEVEL` or `ZOOKEEPER_LOG4J_ROOT_LOGLEVEL`. The default is
/// `info`.
pub fn log_level() -> &'static str {
    // An invalid value is reported by `configure`.
    ContainerEnvVars::from_env().log_level().unwrap_or("info")
}

/// Returns the path of `zoo.cfg` in `ZOO_CONF_DIR`, if that file exists.
pub(crate) fn existing_config_file() -> Option<PathBuf> {
    let directory = ContainerEnvVars::from_env().take(&[CONF_DIR]).ok()??;
    Some(Path::new(&directory).join(CONFIG_FILE)).filter(|file| file.exists())
}

fn configure_with(mut variables: ContainerEnvVars) -> Result<ServerConfig, ConfigError> {
    let directory = PathBuf::from(variables.take(&[CONF_DIR])?.as_deref().unwrap_or("/conf"));
    let mut flags = Vec::new();
    for name in KAFKA_FLAG_VARIABLES.into_iter().chain(FLAG_VARIABLES) {
        flags.extend(variables.take(&[name])?);
    }
    let flags = flags.join(" ");
    let has_jaas_flag = flags.contains("-Djava.security.auth.login.config=");
    if has_jaas_flag {
        // In Confluent's image, `ZOOKEEPER_SASL_ENABLED` only makes the image's own scripts use the JAAS file. Consume
        // the variable, so that it is not rejected as an ignored security setting.
        variables.take(&["ZOOKEEPER_SASL_ENABLED"])?;
    }
    let id = variables.server_id()?;
    if id.is_none() && variables.contains("ZOOKEEPER_SERVERS") {
        let message = "ZOOKEEPER_SERVERS needs ZOOKEEPER_SERVER_ID: set it to this member's position in the list";
        return Err(contradiction(message.to_owned()));
    }
    variables.log_level()?;

    let mut settings = ContainerZooCfgBuilder::read(&mut variables)?;
    let volume_warnings = confluent::read(&mut variables, &mut settings)?;
    let mut login_warnings = Vec::from_iter(confluent::require_login(&mut variables, &mut settings, &flags)?);
    if let Some(jaas) = logins::jaas(&mut variables, &mut settings, &flags)? {
        let file = directory.join("jaas.conf");
        write(&file, &jaas)?;
        settings.set_default("java.security.auth.login.config", &file.display().to_string());
        let message = "the JAAS file in the JVM flags is ignored, because these variables generate one; remove the \
                       flag or the variables";
        login_warnings.extend(has_jaas_flag.then(|| warning("ZOO_ENABLE_AUTH and ZOO_ENABLE_QUORUM_AUTH", message)));
    }
    settings.finish(&mut variables, &flags)?;
    let mut warnings = variables.check_unused()?;
    warnings.extend(login_warnings);
    let mut created = Vec::new();
    let mut config = load(&directory.join(CONFIG_FILE), &settings, id, &flags, &mut created).inspect_err(|_| {
        // Remove the generated files: on a persistent volume they would override the corrected variables at the next
        // start. Ignore removal errors in favour of the original one.
        for file in &created {
            let _ = fs::remove_file(file);
        }
    })?;
    // An explicit directory overrides the choice that these warnings describe.
    warnings.extend(volume_warnings.into_iter().filter(|warning| match warning.key.as_str() {
        "dataDir" => config.data_dir == Path::new("/data"),
        _ => config.data_log_dir == Path::new("/datalog"),
    }));
    warnings.extend(unused_volume_warning(Path::new("/bitnami"), &config.data_dir));
    config.warnings.splice(..0, warnings);
    Ok(config)
}

/// Returns a warning if `volume` exists although `data_dir` is the default, which is an anonymous volume unless the
/// user mounts one. Switching to `volume` instead could hide existing data.
fn unused_volume_warning(volume: &Path, data_dir: &Path) -> Option<ConfigWarning> {
    (data_dir == Path::new("/data") && volume.is_dir()).then(|| {
        let message = format!(
            "the data is stored in /data, not on the volume at {0}: mount volumes at /data and /datalog, or the data \
             is lost with the container. If both are mounted already, unmount {0}",
            volume.display()
        );
        warning("ZOO_DATA_DIR", &message)
    })
}

/// Writes `zoo.cfg` and `myid` if they are missing, then loads the configuration. Appends each file that it wrote to
/// `created`.
fn load(
    file: &Path,
    settings: &ContainerZooCfgBuilder,
    id: Option<u8>,
    flags: &str,
    created: &mut Vec<PathBuf>,
) -> Result<ServerConfig, ConfigError> {
    let mut create = |file: &Path, text: &str| {
        let exists = file.try_exists().map_err(|source| ConfigError::Write { file: file.to_owned(), source })?;
        if exists { Ok(()) } else { write(file, text).map(|()| created.push(file.to_owned())) }
    };
    let text = settings.to_string();
    create(file, &text)?;
    let contents = fs::read(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
    // Parse errors are reported below, when the configuration is loaded.
    let entries = properties::parse(&contents).unwrap_or_default();
    let value = |key: &str| entries.iter().rfind(|it| it.key == key).map(|it| it.value.as_str());
    let autocreate = value("datadir.autocreate").or_else(|| flag_value(flags, "datadir.autocreate"));
    let may_create = autocreate.is_none_or(|value| !value.trim().eq_ignore_ascii_case("false"));
    if let Some(data_dir) = value("dataDir").map(Path::new).filter(|dir| may_create || dir.exists()) {
        create(&data_dir.join("myid"), &format!("{}\n", id.unwrap_or(1)))?;
    }
    let mut config = ServerConfig::from_args_and_flags(&[file.display().to_string()], flags)?;
    if let Some((id, found)) = id.map(i64::from).zip(config.server_id).filter(|(id, found)| id != found) {
        return Err(contradiction(format!(
            "this server's id is {id}, but {}/myid says {found}: mount this member's own volume, or correct the id",
            config.data_dir.display()
        )));
    }
    if contents == text.as_bytes()
        && value("clientPort") == Some("0")
        && let Some(address) = config.client_address
    {
        return Err(contradiction(format!(
            "the client port is set to 0, but this member's entry in ZOO_SERVERS opens the plaintext port {}: remove \
             the semicolon and the port from each entry",
            address.port()
        )));
    }
    if settings.is_customised() && contents != text.as_bytes() {
        check_existing_file(file, &entries, settings, &config)?;
        let message = format!(
            "{} exists, so the settings in these variables are not applied: edit the file, or delete it to have it \
             written again",
            file.display()
        );
        config.warnings.push(warning("ZOO_* and ZOOKEEPER_*", &message));
    }
    Ok(config)
}

/// Fails if an existing `zoo.cfg`, which overrides the environment variables, does not apply one of their security
/// settings, or configures a standalone server although they list several members.
///
/// The file may list other members than the variables do, and its dynamic configuration may set another secure client
/// port, because `reconfig` changes both.
fn check_existing_file(
    file: &Path,
    entries: &[PropertyEntry],
    settings: &ContainerZooCfgBuilder,
    config: &ServerConfig,
) -> Result<(), ConfigError> {
    let ignored = if settings.member_count() > 1 && !config.is_distributed() {
        Some("the member list")
    } else {
        let own = config.ensemble.as_ref().zip(config.server_id).and_then(|(list, id)| list.members.get(&id));
        let has_dynamic_secure_port = own.is_some_and(|own| own.secure_client.is_some())
            && entries.iter().any(|entry| entry.key == "dynamicConfigFile");
        settings
            .unapplied_security_keys(entries)
            .find(|key| !(has_dynamic_secure_port && key.starts_with("secureClientPort")))
    };
    let Some(ignored) = ignored else { return Ok(()) };
    Err(contradiction(format!(
        "{} exists and does not have {ignored} as the variables set it: edit the file, delete it to have it written \
         again, or remove the variables",
        file.display()
    )))
}

/// Writes `file` atomically and makes it readable by its owner only, because it may contain passwords.
fn write(file: &Path, text: &str) -> Result<(), ConfigError> {
    let attempt = || -> io::Result<()> {
        let directory = file.parent().unwrap_or(file);
        fs::create_dir_all(directory)?;
        let mut temporary = tempfile::NamedTempFile::new_in(directory)?;
        temporary.write_all(text.as_bytes())?;
        temporary.as_file().sync_all()?;
        temporary.persist(file)?;
        Ok(())
    };
    attempt().map_err(|source| ConfigError::Write { file: file.to_owned(), source: source.kind().into() })
}

#[cfg(test)]
mod tests;
