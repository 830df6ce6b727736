//! Parses `server.N`, `group.N` and `weight.N`, from `zoo.cfg` or from the dynamic configuration file.

use std::path::Path;

use super::values::InvalidConfigValue;
use super::{dynamic_file_version, parse_properties, reject_trailing_comment};
use crate::server::config::ConfigError;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::properties::PropertyEntry;

/// Returns true if `key` belongs to the server list instead of this server's own settings.
pub(super) fn is_member_key(key: &str) -> bool {
    ["server.", "group", "weight"].iter().any(|prefix| key.starts_with(prefix))
}

/// Returns true if the key ends in a number and the value is valid for `server.N`.
pub(super) fn resembles_server_line(property: &PropertyEntry) -> bool {
    property.key.ends_with(|c: char| c.is_ascii_digit())
        && EnsembleConfig::default().set("server.1", &property.value).is_ok()
}

/// Parses a dynamic configuration file.
pub(super) fn read_dynamic(file: &Path, bytes: &[u8]) -> Result<EnsembleConfig, ConfigError> {
    let name = file.display().to_string();
    let properties = parse_properties(&name, bytes)?;
    if let Some(unexpected) = properties.iter().find(|property| !is_member_key(&property.key)) {
        return Err(ConfigError::Syntax {
            origin: format!("{name}:{}", unexpected.line),
            message: format!(
                "`{}` does not belong in a dynamic configuration: only server.N, group.N, weight.N",
                unexpected.key
            ),
        });
    }
    properties
        .iter()
        .try_for_each(|property| reject_trailing_comment(&format!("{name}:{}", property.line), property))?;
    build(&name, &properties, dynamic_file_version(file))
}

/// Builds an `EnsembleConfig` from the keys. `ServerConfigDraft::finish` validates it as a whole.
pub(super) fn build(file: &str, properties: &[PropertyEntry], version: i64) -> Result<EnsembleConfig, ConfigError> {
    let mut ensemble = EnsembleConfig { version, ..EnsembleConfig::default() };
    let mut seen: Vec<(String, i64, usize)> = Vec::new();
    for (index, property) in properties.iter().enumerate() {
        if properties[..index].iter().any(|earlier| earlier.key == property.key && earlier.value == property.value) {
            continue;
        }
        // Reject other duplicates, including `server.1` with `server.01`. ZooKeeper silently keeps the last one.
        if let Some((prefix, id)) = property.key.split_once('.')
            && let Ok(id) = id.parse::<i64>()
        {
            if let Some((.., line)) = seen.iter().find(|(other, number, _)| other == prefix && *number == id) {
                return Err(ConfigError::Contradiction {
                    origin: format!("{file}:{}", property.line),
                    message: format!("{prefix}.{id} is already defined in line {line}: each id must be unique"),
                });
            }
            seen.push((prefix.to_owned(), id, property.line));
        }
        let set = ensemble.set(&property.key, &property.value).map_err(InvalidConfigValue::new);
        set.map_err(|bad| bad.at(&format!("{file}:{}", property.line), &property.key, &property.value))?;
    }
    Ok(ensemble)
}
