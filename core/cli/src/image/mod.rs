//! Configuration for `menagerie server --from-env`, the container image's entry point. Generates `zoo.cfg`, `myid` and
//! a JAAS file from the `ZOO_*` variables of the official ZooKeeper image and of Bitnami's image.
#![allow(clippy::disallowed_methods, reason = "the configuration is written before the server's `Disk` exists")]

mod logins;
mod settings;
mod variables;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use menagerie_core::properties;
use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::ConfigError;

use settings::ZooCfgBuilder;
use variables::{EnvVariables, contradiction, warning};

const CONF_DIR: &str = "ZOO_CONF_DIR";
const CONFIG_FILE: &str = "zoo.cfg";

/// Generates the configuration files from the environment and loads them. An existing `zoo.cfg` or `myid` is kept.
/// Blocks the calling thread.
///
/// # Errors
/// Fails if a variable has an invalid value, if a file cannot be read or written, or if [`ServerConfig::from_args`]
/// rejects the configuration.
pub fn configure() -> Result<ServerConfig, ConfigError> {
    configure_with(EnvVariables::from_env())
}

/// Returns `SERVER_JVMFLAGS` followed by `JVMFLAGS`, the order in which ZooKeeper's scripts pass them to the JVM.
pub fn jvm_flags() -> String {
    ["SERVER_JVMFLAGS", "JVMFLAGS"].map(|name| std::env::var(name).unwrap_or_default()).join(" ")
}

/// Returns the log filter that corresponds to `ZOO_LOG_LEVEL`.
pub fn log_level() -> &'static str {
    // An invalid value is reported by `configure`.
    EnvVariables::from_env().log_level().unwrap_or("info")
}

/// Returns the path of `zoo.cfg` in `ZOO_CONF_DIR`, if that file exists.
pub(crate) fn existing_config_file() -> Option<PathBuf> {
    let directory = EnvVariables::from_env().take(&[CONF_DIR]).ok()??;
    Some(Path::new(&directory).join(CONFIG_FILE)).filter(|file| file.exists())
}

fn configure_with(mut variables: EnvVariables) -> Result<ServerConfig, ConfigError> {
    let directory = PathBuf::from(variables.take(&[CONF_DIR])?.as_deref().unwrap_or("/conf"));
    let flags = [variables.take(&["SERVER_JVMFLAGS"])?, variables.take(&["JVMFLAGS"])?];
    let flags = flags.map(Option::unwrap_or_default).join(" ");
    let id = variables.server_id()?;
    variables.log_level()?;

    let mut settings = ZooCfgBuilder::read(&mut variables, &flags)?;
    if let Some(jaas) = logins::jaas(&mut variables, &mut settings)? {
        let file = directory.join("jaas.conf");
        write(&file, &jaas)?;
        settings.set_default("java.security.auth.login.config", &file.display().to_string());
    }
    let mut created = Vec::new();
    let mut config = load(&directory.join(CONFIG_FILE), &settings, id, &flags, &mut created).inspect_err(|_| {
        // Remove the generated files: on a persistent volume they would override the corrected variables at the next
        // start. Ignore removal errors in favour of the original one.
        for file in &created {
            let _ = fs::remove_file(file);
        }
    })?;
    config.warnings.splice(..0, variables.unused_warnings());
    Ok(config)
}

/// Writes `zoo.cfg` and `myid` if they are missing, then loads the configuration. Appends each file that it wrote to
/// `created`.
fn load(
    file: &Path,
    settings: &ZooCfgBuilder,
    id: Option<u8>,
    flags: &str,
    created: &mut Vec<PathBuf>,
) -> Result<ServerConfig, ConfigError> {
    let mut create = |file: &Path, text: &str| {
        if file.exists() { Ok(()) } else { write(file, text).map(|()| created.push(file.to_owned())) }
    };
    let text = settings.to_string();
    create(file, &text)?;
    let contents = fs::read(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
    // Parse errors are reported below, when the configuration is loaded.
    if let Some(data_dir) = properties::parse(&contents).unwrap_or_default().iter().rfind(|it| it.key == "dataDir") {
        create(&Path::new(&data_dir.value).join("myid"), &format!("{}\n", id.unwrap_or(1)))?;
    }
    let mut config = ServerConfig::from_args_and_flags(&[file.display().to_string()], flags)?;
    if let Some((id, found)) = id.map(i64::from).zip(config.server_id).filter(|(id, found)| id != found) {
        return Err(contradiction(format!(
            "this server's id is {id}, but {}/myid says {found}: mount this member's own volume, or correct the id",
            config.data_dir.display()
        )));
    }
    if settings.is_customised() && contents != text.as_bytes() {
        let message = format!("{} exists, so the settings in these variables are not applied", file.display());
        config.warnings.push(warning("ZOO_*", &message));
    }
    Ok(config)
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
