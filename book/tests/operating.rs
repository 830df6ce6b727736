//! Checks the operator pages against the code. The server must parse their configurations, and their tool output must
//! match the real output.

use std::fs;

use crate::blocks::{blocks, page};
use crate::sources::read;
use menagerie_book::Result;
use menagerie_core::server::ServerConfig;

#[test]
fn documented_three_member_config_is_valid() -> Result {
    let page = page("deploying.md")?;
    let text = blocks(&page, "ini").into_iter().find(|block| block.contains("server.1=")).ok_or("no configuration")?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("zoo.cfg");
    fs::write(&file, text.replace("/var/lib/menagerie", &directory.path().display().to_string()))?;
    for id in 1..=3 {
        fs::write(directory.path().join("myid"), id.to_string())?;
        let config = ServerConfig::from_args(&[file.display().to_string()])?;
        assert_eq!((config.server_id, config.warnings.as_slice()), (Some(id), [].as_slice()));
        assert_eq!(config.ensemble.map(|ensemble| ensemble.participant_count()), Some(3));
    }
    fs::write(directory.path().join("myid"), "4")?;
    assert!(ServerConfig::from_args(&[file.display().to_string()]).is_err(), "an unlisted myid must be rejected");
    Ok(())
}

#[test]
fn documented_tls_settings_parse_without_warnings() -> Result {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("zoo.cfg");
    let settings = blocks(&page("encryption.md")?, "ini");
    assert!(settings.len() > 4, "{settings:?}");
    for block in settings {
        fs::write(&file, format!("dataDir={}\nclientPort=2181\n{block}", directory.path().display()))?;
        let config = ServerConfig::from_args(&[file.display().to_string()])?;
        assert_eq!(config.warnings, [], "{block}");
    }
    Ok(())
}

/// The `migrate` output shown in the book must appear in the golden file, which the tool's own tests keep up to date.
#[test]
fn documented_migration_plan_matches_the_golden_file() -> Result {
    let plan = read("core/cli/src/migrate/golden/plan.txt")?;
    let blocks = blocks(&page("replacing.md")?, "text");
    assert_ne!(blocks, Vec::<String>::new());
    for block in blocks {
        assert!(plan.contains(&block), "the tool does not print\n{block}");
    }
    Ok(())
}

/// Every `menagerie migrate` option on these pages appears in the command's help.
#[test]
fn documented_migrate_options_exist() -> Result {
    let help = read("core/cli/tests/cmd/migrate.txt")?;
    let mut seen = 0;
    for name in ["deploying.md", "replacing.md", "failures.md"] {
        let page = page(name)?;
        let lines = page.lines().filter(|line| line.contains("menagerie migrate"));
        for word in lines.flat_map(str::split_whitespace).filter(|word| word.starts_with("--")) {
            let option = word.trim_matches(|letter: char| !letter.is_ascii_alphabetic() && letter != '-');
            assert!(help.contains(option), "{name}: {option}");
            seen += 1;
        }
    }
    assert!(seen >= 3, "{seen}");
    Ok(())
}
