//! `menagerie server --from-env`, the entry point of the container image: writes `zoo.cfg`, `myid` and a JAAS file from the `ZOO_*` variables of
//! ZooKeeper's official image and of Bitnami's. It starts nothing.
#![allow(clippy::disallowed_methods, reason = "configuration is written before the server, and its disk, exist")]

mod logins;
mod settings;
mod variables;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::properties;
use crate::server::config::{ConfigError, ServerConfig};
use settings::Settings;
use variables::{Variables, contradiction, warning};

const CONF_DIR: &str = "ZOO_CONF_DIR";
const CONFIG_FILE: &str = "zoo.cfg";

/// Writes the files that the environment describes, and reads them. A `zoo.cfg` or `myid` that exists is kept. Blocks.
///
/// # Errors
/// A variable with a bad value, a file that cannot be read or written, and all that [`ServerConfig::from_args`] refuses.
pub fn configure() -> Result<ServerConfig, ConfigError> {
    configure_with(Variables::of_process())
}

/// The flags that the reference's scripts give to its JVM, in their order.
pub fn jvm_flags() -> String {
    ["SERVER_JVMFLAGS", "JVMFLAGS"].map(|name| std::env::var(name).unwrap_or_default()).join(" ")
}

/// The filter for the log that `ZOO_LOG_LEVEL` asks for.
pub fn log_level() -> &'static str {
    // `configure` reports what is wrong with it.
    Variables::of_process().log_level().unwrap_or("info")
}

/// The `zoo.cfg` of the server in this container, if there is one.
pub(crate) fn existing_config_file() -> Option<PathBuf> {
    let directory = Variables::of_process().take(&[CONF_DIR]).ok()??;
    Some(Path::new(&directory).join(CONFIG_FILE)).filter(|file| file.exists())
}

fn configure_with(mut variables: Variables) -> Result<ServerConfig, ConfigError> {
    let directory = PathBuf::from(variables.take(&[CONF_DIR])?.as_deref().unwrap_or("/conf"));
    let flags = [variables.take(&["SERVER_JVMFLAGS"])?, variables.take(&["JVMFLAGS"])?];
    let flags = flags.map(Option::unwrap_or_default).join(" ");
    let id = variables.server_id()?;
    variables.log_level()?;

    let mut settings = Settings::read(&mut variables, &flags)?;
    if let Some(jaas) = logins::jaas(&mut variables, &mut settings)? {
        let file = directory.join("jaas.conf");
        write(&file, &jaas)?;
        settings.set_default("java.security.auth.login.config", &file.display().to_string());
    }
    let mut created = Vec::new();
    let mut config = load(&directory.join(CONFIG_FILE), &settings, id, &flags, &mut created).inspect_err(|_| {
        // On a volume they would outlast the correction of the variables. The error to report is the first.
        for file in &created {
            let _ = fs::remove_file(file);
        }
    })?;
    config.warnings.splice(..0, variables.unknown());
    Ok(config)
}

/// Writes `zoo.cfg` and `myid` where they are missing, adds those to `created`, and reads both.
fn load(
    file: &Path,
    settings: &Settings,
    id: Option<u8>,
    flags: &str,
    created: &mut Vec<PathBuf>,
) -> Result<ServerConfig, ConfigError> {
    let mut create = |file: &Path, text: &str| {
        if file.exists() { Ok(()) } else { write(file, text).map(|()| created.push(file.to_owned())) }
    };
    let text = settings.to_string();
    create(file, &text)?;
    let in_force = fs::read(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
    // What is wrong with the file is reported below.
    if let Some(data_dir) = properties::parse(&in_force).unwrap_or_default().iter().rfind(|it| it.key == "dataDir") {
        create(&Path::new(&data_dir.value).join("myid"), &format!("{}\n", id.unwrap_or(1)))?;
    }
    let mut config = ServerConfig::from_args_and_flags(&[file.display().to_string()], flags)?;
    if let Some((id, found)) = id.map(i64::from).zip(config.server_id).filter(|(id, found)| id != found) {
        return Err(contradiction(format!(
            "this server's id is {id}, but {}/myid says {found}: mount this member's own volume, or correct the id",
            config.data_dir.display()
        )));
    }
    if settings.is_customised() && in_force != text.as_bytes() {
        let message = format!("{} exists, so the settings in these variables are not applied", file.display());
        config.warnings.push(warning("ZOO_*", &message));
    }
    Ok(config)
}

/// All or nothing, and for this user alone: it may hold passwords.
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
