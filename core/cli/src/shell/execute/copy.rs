//! The `cp` and `mv` commands.
//!
//! Both read the whole subtree first, so that a subtree that cannot be copied is rejected before the first write. The
//! steps are then sent in one transaction, or in several: first all creates, parents first, and then a check (`cp`) or
//! a delete (`mv`) of each source at the version that was read, children first. A source is therefore never deleted
//! before the copy is complete, nor after its data has changed or it has got a new child.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;

use menagerie_core::client::{Client, CreateOptions, Error, MultiBuilder, Version};
use menagerie_core::wire::quota::LIMITS_NODE;
use menagerie_core::wire::{ErrorCode, Stat, path};

use super::super::contents::{
    ZnodeContents, ZnodeContentsWalk, ZnodeWalkItem, has_masked_digest, is_denied, is_system,
};
use super::super::quota::quota_path;
use super::super::record::counter;
use super::counter::{SequenceCollisionFinder, advance, warn_not_restored};
use super::{ShellExecutionError, ShellExecutionResult};
use crate::shell::error::{PERMISSION_HINT, ShellError, describe, is_session_gone};

/// Maximum request size of one transaction, in bytes. Well below the default `jute.maxbuffer`. A larger znode is
/// created in a transaction of its own.
const MAX_BATCH_BYTES: usize = 512 << 10;
/// Maximum request size of a transaction that checks or deletes sources, unless it is the only transaction. A busy
/// server delays repeated multis of 64 KiB or more, which would widen the gap after the checks in `commit`.
const MAX_FINISH_BATCH_BYTES: usize = 48 << 10;
/// Upper bound on the encoded size of an operation or an ACL entry, besides its strings and data.
const OVERHEAD_BYTES: usize = 32;
/// Maximum size of a subtree that can be copied or moved, in bytes. The whole subtree is held in memory.
const MAX_SUBTREE_BYTES: usize = 256 << 20;
/// How long a failed command waits for a server to restore the copy's counters. This delays its error message.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Copies the subtree at `from` to `to`, and deletes the source if `is_move` is set.
pub(super) async fn run(client: &Client, from: &str, to: &str, is_move: bool) -> ShellExecutionResult {
    let job = SubtreeCopyOrMove { client, from, to, is_move };
    // A lagging server would omit recent znodes, and the version checks of `cp` do not detect a new child.
    client.sync(from).await?;
    job.check_paths().await?;
    let quotas = if is_move { paths_with_quotas(client, from).await } else { Vec::new() };
    let znodes = job.read().await?;
    job.write(&znodes).await?;
    for path in quotas {
        note!("warning: the quota of {path} was not moved; use `setquota` on the new path, and `delquota {path}`");
    }
    Ok(())
}

/// Returns the paths at or below `root` that have a quota. Stops at the first error other than a lost connection,
/// because a session that may not read the quotas can still move znodes.
async fn paths_with_quotas(client: &Client, root: &str) -> Vec<String> {
    let quota_root = quota_path(&client.complete_path(root));
    let (mut walk, mut paths) = (client.whole_tree().walk(&quota_root), Vec::new());
    while let Some(node) = walk.next().await {
        let node = match node {
            Ok(node) => node,
            Err(error) if error.is_connection_loss() => continue,
            Err(_) => break,
        };
        if path::name(&node.path) == LIMITS_NODE
            && let Some(below) = path::parent(&node.path).strip_prefix(quota_root.as_str())
        {
            paths.push(format!("{root}{below}"));
        }
    }
    paths
}

/// One run of the shell's `cp` or `mv` command, which copies or moves the subtree at `from` to the new path `to`.
struct SubtreeCopyOrMove<'a> {
    client: &'a Client,
    from: &'a str,
    to: &'a str,
    is_move: bool,
}

/// One operation of a multi that `cp` or `mv` sends. Each source znode needs one `Create` and one `Finish`.
#[derive(Clone, Copy)]
enum ZnodeCopyOp<'a> {
    /// Creates the copy of this source znode under the destination path.
    Create(&'a ZnodeContents),
    /// Checks the source znode's version (`cp`), or deletes the source znode at that version (`mv`).
    Finish(&'a ZnodeContents),
}

impl SubtreeCopyOrMove<'_> {
    async fn check_paths(&self) -> ShellExecutionResult {
        let Self { client, from, to, .. } = *self;
        let refusal = if path::ancestors(to).any(|ancestor| ancestor == from) {
            format!("{to} is {from} or lies below it")
        } else if is_system(client, from) || is_system(client, to) {
            "/zookeeper belongs to the servers".to_owned()
        } else if client.exists(to).await?.is_some() {
            format!("{to} already exists\n  hint: give the full new path, such as {}", path::join(to, path::name(from)))
        } else if client.exists(path::parent(to)).await?.is_none() {
            format!("the parent {} does not exist", path::parent(to))
        } else {
            return Ok(());
        };
        Err(self.refused(&refusal))
    }

    async fn read(&self) -> ShellExecutionResult<Vec<ZnodeContents>> {
        let (mut walk, mut znodes, mut bytes) = (ZnodeContentsWalk::new(self.client, self.from), Vec::new(), 0);
        while let Some(item) = walk.next().await? {
            let znode = match item {
                ZnodeWalkItem::Znode(znode) => znode,
                ZnodeWalkItem::Denied(path) => {
                    return Err(self.refused(&format!("this session may not read {path}\n  hint: {PERMISSION_HINT}")));
                }
            };
            let ZnodeContents { path, stat, acl, .. } = &znode;
            bytes += self.size(ZnodeCopyOp::Create(&znode)) + size_of::<ZnodeContents>();
            let refusal = if stat.ephemeral_owner != 0 {
                format!("{path} is ephemeral, and belongs to session 0x{:x}", stat.ephemeral_owner)
            } else if has_masked_digest(acl) {
                format!("the server hides the digests in the ACL of {path} from a session without admin permission")
            } else if bytes > MAX_SUBTREE_BYTES {
                "the subtree exceeds 256 MiB\n  hint: use `export` and `import`".to_owned()
            } else {
                znodes.push(znode);
                continue;
            };
            return Err(self.refused(&refusal));
        }
        Ok(znodes)
    }

    async fn write(&self, znodes: &[ZnodeContents]) -> ShellExecutionResult {
        let steps: Vec<ZnodeCopyOp<'_>> =
            znodes.iter().map(ZnodeCopyOp::Create).chain(znodes.iter().rev().map(ZnodeCopyOp::Finish)).collect();
        let mut done = 0;
        for batch in self.batches(&steps) {
            let progress = self.progress(done, znodes.len());
            let (failure, may_have_applied) = match self.commit(batch).await {
                Ok(None) => {
                    done += batch.len();
                    continue;
                }
                Ok(Some(path)) => (self.refused(&format!("another client changed {path}\n  {progress}")), false),
                Err(error) => (self.failed(&error, batch, &progress), error.may_have_applied()),
            };
            // All znodes were created and remain despite the failure, so restore their sequence counters.
            if done >= znodes.len() {
                let is_connected = matches!(failure, ShellExecutionError::Refused(_))
                    || matches!(tokio::time::timeout(RECONNECT_TIMEOUT, self.client.sync(self.to)).await, Ok(Ok(())));
                self.restore_counters(znodes, is_connected).await;
            } else if may_have_applied && done + batch.len() >= znodes.len() {
                self.restore_counters(znodes, false).await;
            }
            return Err(failure);
        }
        self.restore_counters(znodes, true).await;
        Ok(())
    }

    /// Splits `steps` into transactions. If there are several, none has both creates and deletes, so that the source is
    /// known to be intact even if the reply to a create is lost.
    fn batches<'s, 'z>(&self, mut steps: &'s [ZnodeCopyOp<'z>]) -> Vec<&'s [ZnodeCopyOp<'z>]> {
        if steps.iter().map(|step| self.size(*step)).sum::<usize>() <= MAX_BATCH_BYTES {
            return vec![steps];
        }
        let mut batches = Vec::new();
        while !steps.is_empty() {
            let mut bytes = 0;
            let same_kind = steps.iter().take_while(|step| discriminant(*step) == discriminant(&steps[0]));
            let fitting = same_kind.take_while(|step| {
                bytes += self.size(**step);
                bytes <= if matches!(step, ZnodeCopyOp::Finish(_)) { MAX_FINISH_BATCH_BYTES } else { MAX_BATCH_BYTES }
            });
            let (batch, rest) = steps.split_at(fitting.count().max(1));
            batches.push(batch);
            steps = rest;
        }
        batches
    }

    /// Restores the sequence counters that would otherwise repeat the number of a copied child. A failure is only a
    /// warning, because the znodes have been copied. Unless `is_connected` is set, only warns.
    async fn restore_counters(&self, znodes: &[ZnodeContents], is_connected: bool) {
        // The source's Stat also counts children that were deleted during the walk, or created after the listing.
        let mut copied_children: BTreeMap<&str, u32> = BTreeMap::new();
        for znode in znodes {
            *copied_children.entry(path::parent(&znode.path)).or_default() += 1;
        }
        let (mut collisions, progress) = (SequenceCollisionFinder::default(), crate::progress::line());
        for znode in znodes {
            let Stat { cversion, num_children, .. } = znode.stat;
            let target = self.target(znode);
            let parent = path::parent(&target);
            let copied = copied_children.get(znode.path.as_str()).copied().unwrap_or(0);
            let Some(behind) = collisions.visit(&target, copied..counter(cversion, num_children)) else { continue };
            let cause = if is_connected {
                let Err(error) = advance(self.client, parent, behind, false, &progress).await else { continue };
                describe(&error, parent)
            } else {
                "the connection was lost".to_owned()
            };
            warn_not_restored(parent, &cause, &progress);
        }
    }

    /// Commits `batch`. Returns the path of a source that has changed since it was read, if that prevented the commit.
    async fn commit(&self, batch: &[ZnodeCopyOp<'_>]) -> Result<Option<String>, Error> {
        // A transaction can check only the data version. That misses a new ACL, and a znode that was recreated with
        // the same version, so read each source's Stat again. Sync first, because the server may be lagging.
        self.client.sync(self.from).await?;
        let mut rereads = Vec::new();
        for step in batch {
            if let ZnodeCopyOp::Finish(znode) = *step {
                rereads.push((znode, self.client.exists(&znode.path)));
            }
        }
        let state = |stat: &Stat| (stat.mzxid, stat.aversion);
        for (znode, reread) in rereads {
            if reread.await?.is_none_or(|stat| state(&stat) != state(&znode.stat)) {
                return Ok(Some(znode.path.clone()));
            }
        }
        let multi = batch.iter().fold(self.client.multi(), |multi, step| self.add(multi, *step));
        let Err(error) = multi.commit().await else { return Ok(None) };
        match error.multi_failure().and_then(|(index, code)| Some((batch.get(index)?, code))) {
            Some((ZnodeCopyOp::Finish(znode), ErrorCode::BadVersion | ErrorCode::NotEmpty | ErrorCode::NoNode)) => {
                Ok(Some(znode.path.clone()))
            }
            _ => Err(error),
        }
    }

    fn add(&self, multi: MultiBuilder, step: ZnodeCopyOp<'_>) -> MultiBuilder {
        match step {
            ZnodeCopyOp::Create(znode) => {
                let options = CreateOptions::default().acl(znode.acl.clone());
                multi.create_nullable(&self.target(znode), znode.data.clone(), options)
            }
            ZnodeCopyOp::Finish(znode) if self.is_move => multi.delete(&znode.path, Version::Is(znode.stat.version)),
            ZnodeCopyOp::Finish(znode) => multi.check(&znode.path, znode.stat.version),
        }
    }

    fn target(&self, znode: &ZnodeContents) -> String {
        format!("{}{}", self.to, znode.path.strip_prefix(self.from).unwrap_or_default())
    }

    /// Returns an upper bound on the encoded size of `step`, in bytes. Paths on the wire include the chroot.
    fn size(&self, step: ZnodeCopyOp<'_>) -> usize {
        match step {
            ZnodeCopyOp::Create(znode) => {
                let acl = znode.acl.iter().map(|entry| OVERHEAD_BYTES + entry.id.scheme.len() + entry.id.id.len());
                let path = self.client.complete_path(&self.target(znode));
                OVERHEAD_BYTES + path.len() + znode.data_len() + acl.sum::<usize>()
            }
            ZnodeCopyOp::Finish(znode) => OVERHEAD_BYTES + self.client.complete_path(&znode.path).len(),
        }
    }

    /// Describes the state of the tree after `done` steps, for a subtree of `znodes` znodes.
    fn progress(&self, done: usize, znodes: usize) -> String {
        let Self { from, to, .. } = *self;
        if done == 0 {
            "nothing was changed".to_owned()
        } else if done < znodes {
            format!("{from} is intact, and {to} is incomplete: `deleteall {to}` removes it")
        } else if self.is_move && done > znodes {
            format!("{to} has every znode as it was read, and {from} has the znodes that were not deleted yet")
        } else {
            format!("{from} is intact, and {to} has every znode as it was read")
        }
    }

    fn failed(&self, error: &Error, batch: &[ZnodeCopyOp<'_>], progress: &str) -> ShellExecutionError {
        if error.may_have_applied() {
            return ShellExecutionError::Other(ShellError::no_connection(format_args!(
                "{}\n  the last transaction may or may not have been applied; before it, {progress}",
                error.reason()
            )));
        }
        if is_session_gone(error) {
            let cause = describe(error, self.from);
            return ShellExecutionError::Other(ShellError::no_connection(format_args!("{cause}\n  {progress}")));
        }
        let cause = match error.multi_failure().and_then(|(index, code)| Some((batch.get(index)?, code))) {
            Some((ZnodeCopyOp::Create(znode), ErrorCode::NoAuth)) => {
                format!("the ACL of {} forbids creating children", path::parent(&self.target(znode)))
            }
            Some((ZnodeCopyOp::Finish(znode), ErrorCode::NoAuth)) if self.is_move => {
                format!("the ACL of {} forbids deleting children", path::parent(&znode.path))
            }
            Some((ZnodeCopyOp::Create(znode), _)) => describe(error, &self.target(znode)),
            Some((ZnodeCopyOp::Finish(znode), _)) => describe(error, &znode.path),
            None => describe(error, error.path().unwrap_or(self.from)),
        };
        let hint = if is_denied(error) { format!("\n  hint: {PERMISSION_HINT}") } else { String::new() };
        self.refused(&format!("{cause}\n  {progress}{hint}"))
    }

    fn refused(&self, reason: &str) -> ShellExecutionError {
        let verb = if self.is_move { "move" } else { "copy" };
        ShellExecutionError::Refused(format!("cannot {verb} {}: {reason}", self.from))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use menagerie_core::embedded::Server;
    use menagerie_core::wire::{Acl, CreateMode, Perms};

    use super::*;

    async fn client_with(server: &Server, znodes: &[(&str, usize)]) -> Client {
        let client = Client::builder().hosts(server.connect_string()).connect().await.unwrap();
        for (path, bytes) in znodes {
            client.create(path, vec![7; *bytes], CreateMode::Persistent).await.unwrap();
        }
        client
    }

    /// Moves `/a` to `/b`, and runs `change` after the subtree has been read. Returns the error message.
    async fn move_during(client: &Client, change: impl AsyncFnOnce()) -> String {
        let job = SubtreeCopyOrMove { client, from: "/a", to: "/b", is_move: true };
        let znodes = job.read().await.unwrap();
        change().await;
        match job.write(&znodes).await {
            Err(ShellExecutionError::Refused(message)) => message,
            _ => String::new(),
        }
    }

    #[tokio::test]
    async fn move_loses_no_concurrent_change() {
        let server = Server::start().await.unwrap();
        let client = client_with(&server, &[("/a", 1), ("/a/x", 1)]).await;
        let create = async |path: &str| drop(client.create(path, "new", CreateMode::Persistent).await.unwrap());
        let recreated = move_during(&client, async || {
            client.delete("/a/x", -1).await.unwrap();
            create("/a/x").await;
        });
        let acl = vec![Acl::world(Perms::ALL), Acl::ip(Perms::READ, "10.0.0.7")];
        let messages = [
            recreated.await,
            move_during(&client, async || assert!(client.set_data("/a/x", "newer", -1).await.is_ok())).await,
            move_during(&client, async || assert!(client.set_acl("/a/x", acl, -1).await.is_ok())).await,
            move_during(&client, async || create("/a/x/child").await).await,
        ];
        assert_eq!(messages, ["cannot move /a: another client changed /a/x\n  nothing was changed"; 4]);
        assert!(client.exists("/b").await.unwrap().is_none());
    }

    #[tokio::test]
    async fn large_move_deletes_only_after_the_copy_is_complete() {
        let server = Server::start().await.unwrap();
        let client = client_with(&server, &[("/a", 900_000), ("/a/x", 900_000), ("/a/y", 900_000)]).await;
        let message = move_during(&client, async || assert!(client.set_data("/a/x", "new", -1).await.is_ok())).await;
        assert!(message.ends_with("/a is intact, and /b has every znode as it was read"), "{message}");
        assert!(run(&client, "/b", "/c", true).await.is_ok());
        assert_eq!(client.get_data("/c/y").await.unwrap().0.len(), 900_000);
        assert!(client.exists("/b").await.unwrap().is_none() && client.exists("/a/y").await.unwrap().is_some());
    }

    /// Regression test: a busy server delayed each delete transaction of a large move by up to 2 s, after the shell had
    /// checked its sources. A znode that was recreated meanwhile was deleted.
    #[tokio::test]
    async fn deletes_of_a_large_move_are_too_small_to_be_delayed() {
        let server = Server::start().await.unwrap();
        let client = client_with(&server, &[("/a", 1)]).await;
        let job = SubtreeCopyOrMove { client: &client, from: "/a", to: "/b", is_move: true };
        let znode = &job.read().await.unwrap()[0];
        let steps = [[ZnodeCopyOp::Create(znode)].repeat(20_000), [ZnodeCopyOp::Finish(znode)].repeat(20_000)].concat();
        let batches = job.batches(&steps);
        assert_eq!(batches.iter().map(|batch| batch.len()).sum::<usize>(), steps.len());
        for batch in batches.into_iter().filter(|batch| matches!(batch.last(), Some(ZnodeCopyOp::Finish(_)))) {
            assert!(batch.iter().map(|step| job.size(*step)).sum::<usize>() < 60 << 10);
        }
    }

    /// Regression test: the last creates of a large move shared a transaction with the first deletes. If its reply was
    /// lost, the error advised deleting the destination, which could hold the only copy.
    #[tokio::test]
    async fn large_move_does_not_create_and_delete_in_one_transaction() {
        let server = Server::start().await.unwrap();
        let client = client_with(&server, &[("/a", 600_000), ("/a/x", 1)]).await;
        let job = SubtreeCopyOrMove { client: &client, from: "/a", to: "/b", is_move: true };
        let znodes = job.read().await.unwrap();
        let steps: Vec<_> =
            znodes.iter().map(ZnodeCopyOp::Create).chain(znodes.iter().map(ZnodeCopyOp::Finish)).collect();
        assert_eq!(job.batches(&steps).iter().map(|batch| batch.len()).collect::<Vec<_>>(), [1, 1, 2]);
    }
}
