//! The `listquota`, `setquota` and `delquota` commands. Quotas are stored below `/zookeeper/quota`, which these
//! commands access without the session's chroot.

use menagerie_core::client::{Client, CreateOptions, Error, Version};
use menagerie_core::wire::quota::{LIMITS_NODE as LIMITS, QUOTA_ROOT as ROOT, Quota, STATS_NODE as STATS};
use menagerie_core::wire::{ErrorCode, path};

use super::super::json::{QuotaJson, QuotaValuesJson};
use super::super::quota::{self, QuotaLimitField, QuotaLimitUpdates, limited_path, quota_path};
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult, create_if_missing};
use crate::shell::output::{ShellOutputWriter, write_json};

impl ShellCommandRunner<'_> {
    pub(super) async fn list_quota(&self, path: &str, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let (tree, quota_path) = self.locate_quota(path);
        let (limits, stats) =
            (tree.get_data(&path::join(&quota_path, LIMITS)), tree.get_data(&path::join(&quota_path, STATS)));
        let missing = |error| refuse_if_no_node(error, format!("quota for {path} does not exist."));
        let (limits, _) = limits.await.map_err(missing)?;
        let (stats, _) = stats.await.map_err(missing)?;
        let (limits, used) = (parse(path, &limits)?, parse(path, &stats)?);
        if self.format.json {
            let quota = QuotaJson { path, limits: QuotaValuesJson(&limits), used: QuotaValuesJson(&used) };
            return Ok(write_json(out, &quota)?);
        }
        if self.format.for_terminal {
            return Ok(out.write_all(table(path, &limits, &used).as_bytes())?);
        }
        writeln!(out, "Output quota for {path} {limits}")?;
        Ok(writeln!(out, "Output stat for {path} {used}")?)
    }

    pub(super) async fn set_quota(&self, path: &str, requested: &QuotaLimitUpdates) -> ShellExecutionResult {
        let (tree, quota_path) = self.locate_quota(path);
        if limited_path(&quota_path).starts_with(ROOT) {
            return Err(ShellExecutionError::Refused(format!("cannot set a quota under the path: {ROOT}")));
        }
        if quota_path == ROOT {
            return Err(ShellExecutionError::Refused("cannot set a quota on /: it would have no effect".to_owned()));
        }
        // A lagging server may not show a recent quota of an ancestor or a descendant.
        self.client.sync(path).await?;
        if self.client.exists(path).await?.is_none() {
            return Err(ShellExecutionError::Refused(format!("{path} does not exist.")));
        }
        check_not_nested(&tree, &quota_path).await?;
        for ancestor in ancestors_and_self(&quota_path) {
            create_if_missing(&tree, &ancestor).await?;
        }
        let limits_path = path::join(&quota_path, LIMITS);
        let mut limits = quota::with_limits(requested);
        if !was_created(tree.create(&limits_path, limits.to_string(), CreateOptions::default()).await)? {
            limits = update_limits(&tree, &limits_path, requested).await?;
        }
        let stats_path = path::join(&quota_path, STATS);
        was_created(tree.create(&stats_path, Quota::used(0, 0).to_string(), CreateOptions::default()).await)?;
        let (stats, _) = tree.get_data(&stats_path).await?;
        warn_if_exceeded(&limits, &parse(path, &stats)?);
        Ok(())
    }

    pub(super) async fn delete_quota(&self, path: &str, only: &[QuotaLimitField]) -> ShellExecutionResult {
        let (tree, quota_path) = self.locate_quota(path);
        let limits_path = path::join(&quota_path, LIMITS);
        let missing = |error| refuse_if_no_node(error, format!("Quota does not exist for {path}"));
        if !only.is_empty() {
            // A lagging server may show the limits of a deleted quota, with the same version as the current ones.
            self.client.sync(path).await?;
            let cleared: QuotaLimitUpdates = only.iter().map(|limit| (*limit, -1)).collect();
            return match update_limits(&tree, &limits_path, &cleared).await {
                Err(ShellExecutionError::Client(error)) => Err(missing(error)),
                changed => changed.map(|_| ()),
            };
        }
        // Delete the usage first. Without the limits, the server stops updating it, and a later quota would reuse it.
        let stats = tree.delete(&path::join(&quota_path, STATS), Version::Any).await;
        stats.or_else(|error| if error.is_no_node() { Ok(()) } else { Err(error) })?;
        tree.delete(&limits_path, Version::Any).await.map_err(missing)?;
        // Delete the empty quota znode and its ancestors, stopping at the first one that another quota still uses.
        let mut above = quota_path;
        while above != ROOT && tree.delete(&above, Version::Any).await.is_ok() {
            path::parent(&above).to_owned().clone_into(&mut above);
        }
        Ok(())
    }

    /// Returns a client without the chroot, and the path of the quota znode for `path`.
    fn locate_quota(&self, path: &str) -> (Client, String) {
        (self.client.whole_tree(), quota_path(&self.client.complete_path(path)))
    }
}

/// Replaces a `NONODE` error with `message`.
fn refuse_if_no_node(error: Error, message: String) -> ShellExecutionError {
    if error.is_no_node() { ShellExecutionError::Refused(message) } else { error.into() }
}

/// Fails if an ancestor or a descendant already has a quota. Quotas must not nest, because the server enforces only the
/// nearest one.
async fn check_not_nested(tree: &Client, quota_path: &str) -> ShellExecutionResult {
    let path = limited_path(quota_path);
    let mut above = quota_path;
    while above != ROOT {
        above = path::parent(above);
        if tree.exists(&path::join(above, LIMITS)).await?.is_some() {
            let hint = unused_quota_hint(tree, above).await;
            return Err(ShellExecutionError::Refused(format!(
                "{path} has a parent {} which has a quota{hint}",
                limited_path(above)
            )));
        }
    }
    let mut walk = tree.walk(quota_path);
    while let Some(node) = walk.next().await {
        let node = match node {
            Err(error) if error.is_no_node() => break,
            node => node?,
        };
        if path::name(&node.path) == LIMITS && path::parent(&node.path) != quota_path {
            let child = limited_path(path::parent(&node.path));
            let hint = unused_quota_hint(tree, path::parent(&node.path)).await;
            return Err(ShellExecutionError::Refused(format!("{path} has a child {child} which has a quota{hint}")));
        }
    }
    Ok(())
}

/// Returns a hint if the quota at `quota_path` has no limits, and otherwise an empty string. As in ZooKeeper,
/// `delquota` with a flag keeps the quota even if it removes the last limit.
async fn unused_quota_hint(tree: &Client, quota_path: &str) -> String {
    let Ok((data, _)) = tree.get_data(&path::join(quota_path, LIMITS)).await else { return String::new() };
    if parse(quota_path, &data).is_ok_and(|limits| quota::values(&limits).all(|(_, value)| value == -1)) {
        format!("\n  hint: that quota has no limits left; `delquota {}` removes it", limited_path(quota_path))
    } else {
        String::new()
    }
}

/// Returns the ancestors of `quota_path` from the top down (excluding `/`), followed by `quota_path` itself.
fn ancestors_and_self(quota_path: &str) -> Vec<String> {
    let slashes = quota_path.match_indices('/').map(|(at, _)| at).skip(1).chain([quota_path.len()]);
    slashes.map(|end| quota_path[..end].to_owned()).collect()
}

/// Maps the result of a create to `true` if the znode was created, and to `false` if it already existed.
fn was_created<T>(created: Result<T, Error>) -> Result<bool, Error> {
    match created {
        Ok(_) => Ok(true),
        Err(error) if error.is_node_exists() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Updates existing limits with a versioned write, and retries if another client changes them concurrently.
async fn update_limits(tree: &Client, limits_path: &str, changes: &QuotaLimitUpdates) -> ShellExecutionResult<Quota> {
    loop {
        let (data, stat) = tree.get_data(limits_path).await?;
        let mut limits = parse(limits_path, &data)?;
        quota::set(&mut limits, changes);
        match tree.set_data(limits_path, limits.to_string(), Version::Is(stat.version)).await {
            Err(error) if error.code() == Some(ErrorCode::BadVersion) => {}
            outcome => return Ok(outcome.map(|_| limits)?),
        }
    }
}

fn parse(path: &str, data: &[u8]) -> ShellExecutionResult<Quota> {
    Quota::from_data(Some(data))
        .map_err(|error| ShellExecutionError::Refused(format!("cannot parse the quota of {path}: {error}")))
}

fn warn_if_exceeded(limits: &Quota, used: &Quota) {
    let (count, bytes) = (used.count(), used.bytes());
    if quota::is_exceeded(limits, QuotaLimitField::Count, QuotaLimitField::CountHard, count) {
        note!("[Warning]: the count quota you create is less than the existing count:{count}");
    }
    if quota::is_exceeded(limits, QuotaLimitField::Bytes, QuotaLimitField::BytesHard, bytes) {
        note!("[Warning]: the bytes quota you create is less than the existing bytes:{bytes}");
    }
}

/// Formats the limits and the usage as a table for a terminal.
fn table(path: &str, limits: &Quota, used: &Quota) -> String {
    let limit = |limit| match quota::value(limits, limit) {
        -1 => "-".to_owned(),
        number => number.to_string(),
    };
    let row = |name: &str, used: i64, soft: String, hard: String| format!("{name:<8}{used:>12}{soft:>12}{hard:>12}\n");
    let head = format!("{path}\n{:<8}{:>12}{:>12}{:>12}\n", "", "used", "soft limit", "hard limit");
    head + &row("znodes", used.count(), limit(QuotaLimitField::Count), limit(QuotaLimitField::CountHard))
        + &row("bytes", used.bytes(), limit(QuotaLimitField::Bytes), limit(QuotaLimitField::BytesHard))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ancestors_are_listed_top_down() {
        let expected = ["/zookeeper", "/zookeeper/quota", "/zookeeper/quota/a", "/zookeeper/quota/a/b"];
        assert_eq!(ancestors_and_self("/zookeeper/quota/a/b"), expected);
    }

    #[test]
    fn terminal_output_is_a_table() {
        let limits = quota::with_limits(&QuotaLimitUpdates::from([
            (QuotaLimitField::Count, 5),
            (QuotaLimitField::BytesHard, 100),
        ]));
        let expected = "/a\n                used  soft limit  hard limit\n\
                        znodes             2           5           -\nbytes              6           -         100\n";
        assert_eq!(table("/a", &limits, &Quota::used(2, 6)), expected);
    }
}
