//! The `recipes` command, which identifies the recipe at a znode and lists its holders and waiters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Error};
use menagerie_core::inspect::connections::addresses;
use menagerie_core::inspect::recipes::{
    DetectedRecipe, DetectedRecipeZnode, RecipeKind, RecipeScanZnodeSource, RecipeScanner,
};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{Stat, path};
use serde::Serialize;
use serde_json::json;

use super::super::contents::is_denied;
use super::super::format;
use super::super::json::ZnodeDataJson;
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult};
use crate::shell::output::{ShellOutputWriter, write_json};
use crate::text::{hex, java_time};

/// Maximum number of children that are read and shown. By default, each child can hold up to 1 MiB of data.
const MAX_ENTRIES: usize = 200;
/// Maximum number of characters shown of a znode's data.
const MAX_PAYLOAD_CHARS: usize = 60;
/// Timeout for the `cons` query, which only supplies the optional client addresses.
const CONS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct RecipeZnodeJson<'a> {
    recipe: String,
    part: &'static str,
    path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<&'a str>,
    /// Creation time of the znode, in milliseconds since the Unix epoch.
    since: i64,
    #[serde(skip_serializing_if = "str::is_empty")]
    details: &'a str,
    #[serde(flatten)]
    data: ZnodeDataJson,
}

impl ShellCommandRunner<'_> {
    pub(super) async fn recipes(&self, root: &str, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let znodes = RecipeScanZnodeFetcher { client: self.client, denied: Mutex::default() };
        let scanner = RecipeScanner { znodes: &znodes, max_entries: MAX_ENTRIES, now_ms };
        let findings = match scanner.scan(root).await? {
            Some(finding) => vec![finding],
            None => services(&scanner, root).await?,
        };
        let denied = znodes.denied.into_inner();
        if findings.is_empty() && denied.is_empty() {
            return Err(ShellExecutionError::Refused(format!(
                "no recipe recognised at {root}; `tree {root}` shows its contents"
            )));
        }
        let addresses = addresses(&self.connections().await);
        for finding in &findings {
            self.print_finding(finding, &addresses, out)?;
        }
        match denied.first() {
            None => Ok(()),
            Some(first) => Err(ShellExecutionError::Refused(format!(
                "{} znode(s) could not be read, so the roles may be wrong: permission denied for {first}",
                denied.len()
            ))),
        }
    }

    /// Returns the `cons` output of this session's server, or an empty string if it is unavailable.
    async fn connections(&self) -> String {
        tokio::time::timeout(CONS_TIMEOUT, self.client.query_cons()).await.ok().flatten().unwrap_or_default()
    }

    fn print_finding(
        &self,
        finding: &DetectedRecipe,
        addresses: &BTreeMap<i64, String>,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        let DetectedRecipe { path, recipe, entries, more, .. } = finding;
        if let (RecipeKind::Counter(value), true) = (recipe, self.format.json) {
            return Ok(write_json(out, &json!({ "recipe": recipe.name(), "path": path, "value": value }))?);
        }
        if !self.format.json {
            let count = match recipe {
                RecipeKind::Counter(value) => format!(", at {value}"),
                _ => summary(finding),
            };
            writeln!(out, "{path}: {}{count}", recipe.name())?;
        }
        let now = jiff::Timestamp::now().as_millisecond();
        for entry in entries {
            let session = (entry.stat.ephemeral_owner != 0).then_some(entry.stat.ephemeral_owner);
            let address = session.and_then(|session| addresses.get(&session)).map(String::as_str);
            if self.format.json {
                let znode = RecipeZnodeJson {
                    recipe: recipe.name(),
                    part: entry.role.name(),
                    path: &entry.path,
                    session: session.map(hex),
                    address,
                    since: entry.stat.ctime,
                    details: &entry.details,
                    data: ZnodeDataJson::of(&entry.data),
                };
                write_json(out, &znode)?;
            } else {
                writeln!(out, "  {}", entry_line(entry, path, session, address, now))?;
            }
        }
        match (*more, self.format.json) {
            (0, _) => {}
            (_, false) => writeln!(out, "  and {more} more")?,
            (_, true) => write_json(out, &json!({ "recipe": recipe.name(), "path": path, "more": more }))?,
        }
        Ok(())
    }
}

/// Reads the znodes of a recipe through a client.
struct RecipeScanZnodeFetcher<'a> {
    client: &'a Client,
    /// The znodes that the session may not read. The scanner sees them as missing.
    denied: Mutex<BTreeSet<String>>,
}

impl RecipeScanZnodeSource for RecipeScanZnodeFetcher<'_> {
    type Error = Error;

    async fn children(&self, path: &str) -> Result<Vec<String>, Error> {
        Ok(self.skip_unreadable(path, self.client.get_children(path).await)?.unwrap_or_default())
    }

    async fn read(&self, paths: &[String]) -> Result<Vec<Option<(Bytes, Stat)>>, Error> {
        let calls: Vec<_> = paths.iter().map(|path| self.client.get_data(path)).collect();
        let mut read = Vec::with_capacity(calls.len());
        for (path, call) in paths.iter().zip(calls) {
            read.push(self.skip_unreadable(path, call.await)?);
        }
        Ok(read)
    }
}

impl RecipeScanZnodeFetcher<'_> {
    /// Converts the result of a read to `None` if `path` is missing or its ACL denies the read, and records a denial.
    fn skip_unreadable<T>(&self, path: &str, read: Result<T, Error>) -> Result<Option<T>, Error> {
        match read {
            Err(error) if error.is_no_node() => Ok(None),
            Err(error) if is_denied(&error) => {
                self.denied.lock().insert(path.to_owned());
                Ok(None)
            }
            read => read.map(Some),
        }
    }
}

/// Treats `root` as a service registry, and returns the services among its first `MAX_ENTRIES` children by name. If
/// there are more children, a last element for `root` counts them.
async fn services(
    scanner: &RecipeScanner<'_, RecipeScanZnodeFetcher<'_>>,
    root: &str,
) -> Result<Vec<DetectedRecipe>, Error> {
    let mut names = scanner.znodes.client.get_children(root).await?;
    names.sort_unstable();
    let mut services = Vec::new();
    for name in names.iter().take(MAX_ENTRIES) {
        services
            .extend(scanner.scan(&path::join(root, name)).await?.filter(|found| found.recipe == RecipeKind::Service));
    }
    let more = names.len().saturating_sub(MAX_ENTRIES);
    if more > 0 && !services.is_empty() {
        let (path, recipe) = (root.to_owned(), RecipeKind::Service);
        services.push(DetectedRecipe { path, recipe, entries: Vec::new(), more, more_roles: Vec::new() });
    }
    Ok(services)
}

/// Counts the listed and the omitted entries by role, for example `, holds: 1, waits: 2`.
fn summary(finding: &DetectedRecipe) -> String {
    let mut counts: Vec<(&str, usize)> = Vec::new();
    let listed = finding.entries.iter().map(|entry| (entry.role.name(), entry.count));
    for (name, more) in listed.chain(finding.more_roles.iter().map(|role| (role.name(), 1))) {
        match counts.iter_mut().find(|(counted, _)| *counted == name) {
            Some((_, count)) => *count = count.saturating_add(more),
            None => counts.push((name, more)),
        }
    }
    let counts: Vec<String> = counts.into_iter().map(|(name, count)| format!(", {name}: {count}")).collect();
    counts.concat()
}

fn entry_line(
    entry: &DetectedRecipeZnode,
    root: &str,
    session: Option<i64>,
    address: Option<&str>,
    now: i64,
) -> String {
    // Some queue layouts keep their locks beside the queue, not below it.
    let below = entry.path.strip_prefix(root).filter(|rest| root == "/" || rest.starts_with('/'));
    let name = below.map_or(entry.path.as_str(), |rest| rest.trim_start_matches('/'));
    let session = session.map_or_default(|session| format!("  session {}", hex(session)));
    let address = address.map_or_default(|address| format!(" at {address}"));
    let since = format!("  since {}{}", java_time(entry.stat.ctime), format::ago(now - entry.stat.ctime));
    let text = String::from_utf8_lossy(&entry.data);
    let mut payload: String = text.chars().take(MAX_PAYLOAD_CHARS).collect();
    if payload.len() < text.len() {
        payload.push('…');
    }
    // Debug formatting escapes control characters, so that a payload cannot affect the terminal.
    let payload = if payload.is_empty() { payload } else { format!("  {payload:?}") };
    let details =
        if entry.details.is_empty() { String::new() } else { format!("  ({})", entry.details.escape_debug()) };
    format!("{:<6} {name}{session}{address}{since}{payload}{details}", entry.role.name())
}
