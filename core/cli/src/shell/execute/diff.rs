//! The `diff` command, which compares two subtrees in the same ensemble or in different ones.

use menagerie_core::client::Client;
use menagerie_core::wire::Acl;
use serde_json::json;

use super::super::command::ShellDiffArgs;
use super::super::connect::{connect_to, report_outages, wait_for_outage};
use super::super::contents::{ZnodeContents, ZnodeContentsWalk, ZnodeWalkItem, has_masked_digest};
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult, sync_unless_read_only};
use crate::shell::error::ShellError;
use crate::shell::output::{ShellOutputWriter, write_json};

/// The option that sets the address of the second session.
const TO_OPTION: &str = "-to";

impl ShellCommandRunner<'_> {
    pub(super) async fn diff(&self, diff: &ShellDiffArgs, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let other = match &diff.to {
            None => None,
            Some(hosts) => Some(connect_to(self.options, hosts, TO_OPTION).await?),
        };
        let found = match &other {
            None => self.compare(diff, self.client, out).await,
            Some(other) => tokio::select! {
                found = self.compare(diff, other, out) => found,
                failure = self.monitor_second_session(other) => Err(ShellExecutionError::Other(failure)),
            },
        };
        if let Some(other) = other {
            // The second session owns no ephemeral znodes, so a failed close is harmless.
            let _ = other.close().await;
        }
        match found? {
            0 => Ok(()),
            1 => Err(ShellExecutionError::Refused("1 znode differs".to_owned())),
            many => Err(ShellExecutionError::Refused(format!("{many} znodes differ"))),
        }
    }

    /// Handles an outage of the `-to` ensemble in the way that the shell handles one of its own ensemble.
    async fn monitor_second_session(&self, client: &Client) -> ShellError {
        if self.is_interactive {
            report_outages(client, |message| note!("{message}")).await
        } else {
            wait_for_outage(client, self.options, TO_OPTION).await
        }
    }

    async fn compare(
        &self,
        diff: &ShellDiffArgs,
        right: &Client,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult<u64> {
        tokio::try_join!(sync_unless_read_only(self.client, &diff.left), sync_unless_read_only(right, &diff.right))?;
        let mut left = SubtreeDiffCursor::new(self.client, &diff.left);
        let mut right = SubtreeDiffCursor::new(right, &diff.right);
        let mut found = 0;
        loop {
            let (a, b) = (left.peek().await?, right.peek().await?);
            let order = match (a, b) {
                (None, None) => return Ok(found),
                (Some(_), None) => std::cmp::Ordering::Less,
                (None, Some(_)) => std::cmp::Ordering::Greater,
                (Some(a), Some(b)) => components(a).cmp(components(b)),
            };
            let (a, b) = match order {
                std::cmp::Ordering::Less => (left.next.take(), None),
                std::cmp::Ordering::Greater => (None, right.next.take()),
                std::cmp::Ordering::Equal => (left.next.take(), right.next.take()),
            };
            if let Some(difference) = difference(a.as_ref(), b.as_ref()) {
                found += 1;
                self.print_difference(&difference, out)?;
            }
        }
    }

    fn print_difference(&self, difference: &ZnodeDifference, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let ZnodeDifference { sign, path, details } = difference;
        if self.format.json {
            let sides = match sign {
                '-' => "first",
                '+' => "second",
                _ => "both",
            };
            return Ok(write_json(out, &json!({ "path": path, "in": sides, "differs": details }))?);
        }
        let details = if details.is_empty() { String::new() } else { format!("  ({})", details.join(", ")) };
        Ok(writeln!(out, "{}{}", self.format.style.difference(*sign, path), self.format.style.dim(&details))?)
    }
}

struct ZnodeDifference {
    sign: char,
    path: String,
    details: Vec<String>,
}

/// A peekable walk over one of the two subtrees.
struct SubtreeDiffCursor {
    contents: ZnodeContentsWalk,
    root: String,
    next: Option<SubtreeDiffZnode>,
}

/// A znode's path relative to the subtree root, and its contents (`None` if the session may not read it).
struct SubtreeDiffZnode {
    path: String,
    znode: Option<ZnodeContents>,
}

impl SubtreeDiffCursor {
    fn new(client: &Client, root: &str) -> Self {
        Self { contents: ZnodeContentsWalk::new(client, root), root: root.to_owned(), next: None }
    }

    /// Returns the relative path of the next znode without consuming it.
    async fn peek(&mut self) -> ShellExecutionResult<Option<&str>> {
        if self.next.is_none() {
            self.next = self.contents.next().await?.map(|content| match content {
                ZnodeWalkItem::Znode(znode) => {
                    SubtreeDiffZnode { path: relative_to(&self.root, &znode.path), znode: Some(znode) }
                }
                ZnodeWalkItem::Denied(path) => SubtreeDiffZnode { path: relative_to(&self.root, &path), znode: None },
            });
        }
        Ok(self.next.as_ref().map(|found| found.path.as_str()))
    }
}

/// Returns `path` relative to `root`, with a leading slash.
fn relative_to(root: &str, path: &str) -> String {
    let rest = if root == "/" { path } else { path.trim_prefix(root) };
    if rest.is_empty() { "/".to_owned() } else { rest.to_owned() }
}

/// Returns the components of `path`. Comparing paths by component gives the order of a walk.
fn components(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|part| !part.is_empty())
}

fn difference(left: Option<&SubtreeDiffZnode>, right: Option<&SubtreeDiffZnode>) -> Option<ZnodeDifference> {
    let of =
        |sign, found: &SubtreeDiffZnode, details| Some(ZnodeDifference { sign, path: found.path.clone(), details });
    match (left, right) {
        (None, None) => None,
        (Some(found), None) => of('-', found, Vec::new()),
        (None, Some(found)) => of('+', found, Vec::new()),
        (Some(left), Some(right)) => match (&left.znode, &right.znode) {
            (Some(a), Some(b)) => {
                let details = changes(a, b);
                if details.is_empty() { None } else { of('~', left, details) }
            }
            _ => of('~', left, vec!["permission denied".to_owned()]),
        },
    }
}

fn changes(left: &ZnodeContents, right: &ZnodeContents) -> Vec<String> {
    let mut details = Vec::new();
    if left.data != right.data {
        details.push(match (left.data_len(), right.data_len()) {
            (0, 0) if left.data.is_none() => "data: null and empty".to_owned(),
            (0, 0) => "data: empty and null".to_owned(),
            (left, right) => format!("data: {left} and {right} bytes"),
        });
    }
    if may_differ_only_in_masked_digests(&left.acl, &right.acl) {
        details.push("acl: cannot compare digests without admin permission".to_owned());
    } else if !is_same_acl(&left.acl, &right.acl) {
        details.push("acl".to_owned());
    }
    if (left.stat.ephemeral_owner == 0) != (right.stat.ephemeral_owner == 0) {
        details.push("kind: ephemeral and persistent".to_owned());
    }
    details
}

/// Returns whether two ACLs have the same entries, in any order.
pub(super) fn is_same_acl(left: &[Acl], right: &[Acl]) -> bool {
    let sorted = |acl: &[Acl]| {
        let mut entries: Vec<_> = acl.iter().map(ToString::to_string).collect();
        entries.sort();
        entries
    };
    left == right || sorted(left) == sorted(right)
}

/// Returns whether at least one of two ACLs has a masked digest, and they are the same apart from their digests.
pub(super) fn may_differ_only_in_masked_digests(left: &[Acl], right: &[Acl]) -> bool {
    (has_masked_digest(left) || has_masked_digest(right)) && is_same_acl(&mask_digests(left), &mask_digests(right))
}

/// Returns `acl` as the server shows it to a session without admin permission.
fn mask_digests(acl: &[Acl]) -> Vec<Acl> {
    let mask = |entry: &Acl| match entry.id.id.split_once(':') {
        Some((user, _)) if entry.id.scheme == "digest" => Acl::new(entry.perms, "digest", format!("{user}:x")),
        _ => entry.clone(),
    };
    acl.iter().map(mask).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use menagerie_core::wire::{Perms, Stat};

    fn found(path: &str, data: &'static str, owner: i64) -> SubtreeDiffZnode {
        let stat = Stat { ephemeral_owner: owner, ..Stat::default() };
        let znode = ZnodeContents { path: path.to_owned(), stat, data: Some(data.into()), acl: Acl::open() };
        SubtreeDiffZnode { path: path.to_owned(), znode: Some(znode) }
    }

    #[test]
    fn data_acl_and_kind_are_compared() {
        let of = |left: &SubtreeDiffZnode, right: &SubtreeDiffZnode| {
            difference(Some(left), Some(right)).map(|found| found.details.join(", "))
        };
        let plain = found("/a", "x", 0);
        assert_eq!(of(&plain, &found("/a", "x", 0)), None);
        assert_eq!(of(&plain, &found("/a", "xyz", 0)).as_deref(), Some("data: 1 and 3 bytes"));
        assert_eq!(of(&plain, &found("/a", "x", 7)).as_deref(), Some("kind: ephemeral and persistent"));
        assert_eq!(of(&found("/a", "x", 1), &found("/a", "x", 2)), None, "sessions differ between ensembles");
        let mut closed = found("/a", "x", 0);
        closed.znode.as_mut().into_iter().for_each(|znode| znode.acl = Acl::read_only());
        assert_eq!(of(&plain, &closed).as_deref(), Some("acl"));
        assert_eq!(difference(Some(&plain), None).map(|found| found.sign), Some('-'));
        assert_eq!(difference(None, Some(&plain)).map(|found| found.sign), Some('+'));
    }

    #[test]
    fn acl_comparison_ignores_order() {
        let (a, b) = (Acl::new(Perms::READ, "world", "anyone"), Acl::new(Perms::ALL, "ip", "10.0.0.1"));
        assert!(is_same_acl(&[a.clone(), b.clone()], &[b.clone(), a.clone()]));
        assert!(!is_same_acl(std::slice::from_ref(&a), &[a.clone(), b]));
    }

    #[test]
    fn paths_are_compared_in_walk_order() {
        let mut paths = ["/a-b", "/a/z", "/a", "/", "/b"];
        paths.sort_by(|a, b| components(a).cmp(components(b)));
        assert_eq!(paths, ["/", "/a", "/a/z", "/a-b", "/b"]);
        assert_eq!(
            (relative_to("/", "/a"), relative_to("/a", "/a"), relative_to("/a", "/a/b")),
            ("/a".into(), "/".into(), "/b".into())
        );
    }
}
