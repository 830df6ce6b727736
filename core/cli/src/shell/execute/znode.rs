//! The basic znode commands, such as `ls`, `get`, `set` and `setAcl`, and simple queries such as `whoami`.

use bytes::Bytes;
use menagerie_core::client::{Client, CreateOptions, Error, Version};
use menagerie_core::inspect::text::hex_dump;
use menagerie_core::wire::path::join;
use menagerie_core::wire::{Acl, ErrorCode, Stat};
use serde_json::json;

use super::super::command::ZnodeDataFormat;
use super::super::contents::is_rate_limit;
use super::super::format;
use super::super::json::{self, StatJson, ZnodeDataJson, ZnodeJson};
use super::super::watches::ShellWatchTrigger;
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult};
use crate::shell::output::{ShellOutputWriter, write_json};

impl ShellCommandRunner<'_> {
    pub(super) async fn list(
        &self,
        path: &str,
        stat: bool,
        watch: bool,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        let (mut names, node) = self.children(path, watch).await?;
        if self.format.json {
            names.sort_unstable();
            return print_json(ZnodeJson { path, children: Some(names), ..ZnodeJson::default() }, stat, &node, out);
        }
        out.write_all(format::names(names).as_bytes())?;
        self.print_stat(stat, &node, out)
    }

    pub(super) async fn get(
        &self,
        path: &str,
        stat: bool,
        watch: bool,
        data_format: ZnodeDataFormat,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        let (data, node) = self.data(self.client, path, watch).await?;
        if self.format.json {
            let encode = if data_format == ZnodeDataFormat::Text { ZnodeDataJson::of } else { ZnodeDataJson::base64 };
            return print_json(ZnodeJson { path, data: Some(encode(&data)), ..ZnodeJson::default() }, stat, &node, out);
        }
        out.write_all(&self.format_data(&data, data_format))?;
        self.print_stat(stat, &node, out)
    }

    pub(super) async fn get_acl(&self, path: &str, stat: bool, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let (acl, node) = self.client.get_acl(path).await?;
        if self.format.json {
            return print_json(
                ZnodeJson { path, acl: Some(json::acl(&acl)), ..ZnodeJson::default() },
                stat,
                &node,
                out,
            );
        }
        out.write_all(format::acl(&acl).as_bytes())?;
        self.print_stat(stat, &node, out)
    }

    pub(super) async fn get_ephemerals(&self, prefix: &str, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let mut paths = self.client.get_ephemerals(prefix).await?;
        if self.format.json {
            paths.sort_unstable();
            return Ok(write_json(out, &json!({ "ephemerals": paths }))?);
        }
        Ok(out.write_all(format::names(paths).as_bytes())?)
    }

    pub(super) async fn count_descendants(&self, path: &str, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let number = self.client.get_all_children_number(path).await?;
        if self.format.json {
            return Ok(write_json(out, &json!({ "path": path, "number": number }))?);
        }
        Ok(writeln!(out, "{number}")?)
    }

    pub(super) async fn who_am_i(&self, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let identities = self.client.who_am_i().await?;
        if self.format.json {
            let identities = identities.iter().map(|id| json!({ "scheme": id.auth_scheme, "user": id.user }));
            return Ok(write_json(out, &json!({ "identities": identities.collect::<Vec<_>>() }))?);
        }
        writeln!(out, "Auth scheme: User")?;
        Ok(identities.iter().try_for_each(|id| writeln!(out, "{}: {}", id.auth_scheme, id.user))?)
    }

    async fn children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), Error> {
        if !watch {
            return self.client.get_children_with_stat(path).await;
        }
        let (names, stat, watch) = self.client.get_children_and_watch(path).await?;
        self.watches.add(path, ShellWatchTrigger::Children, watch);
        Ok((names, stat))
    }

    /// Reads a znode through `client`, and sets a watch if `watch` is set.
    pub(super) async fn data(&self, client: &Client, path: &str, watch: bool) -> Result<(Bytes, Stat), Error> {
        if !watch {
            return client.get_data(path).await;
        }
        let (data, stat, watch) = client.get_data_and_watch(path).await?;
        self.watches.add(path, ShellWatchTrigger::Data, watch);
        Ok((data, stat))
    }

    /// Runs `stat`. As in `zkCli.sh`, a missing znode is an error, but `-w` still sets a watch for its creation.
    pub(super) async fn stat(&self, path: &str, watch: bool, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        let stat = if watch {
            let (stat, watch) = self.client.exists_and_watch(path).await?;
            self.watches.add(path, ShellWatchTrigger::Data, watch);
            stat
        } else {
            self.client.exists(path).await?
        };
        self.print_stat_or_json(path, true, &stat.ok_or(ShellExecutionError::Missing)?, out)
    }

    fn format_data(&self, data: &[u8], data_format: ZnodeDataFormat) -> Vec<u8> {
        use base64::Engine;
        match data_format {
            ZnodeDataFormat::Text => format::text(data, self.format.for_terminal),
            ZnodeDataFormat::Base64 => (base64::engine::general_purpose::STANDARD.encode(data) + "\n").into_bytes(),
            ZnodeDataFormat::HexDump => hex_dump(data).into_bytes(),
        }
    }

    /// Watches the data of `root` and the children of every znode in its subtree, like `ZKUtil.visitSubTreeDFS`.
    async fn watch_subtree(&self, root: &str) -> Result<(), Error> {
        self.data(self.client, root, true).await?;
        let mut pending = vec![root.to_owned()];
        while let Some(parent) = pending.pop() {
            match self.children(&parent, true).await {
                Ok((names, _)) => pending.extend(names.iter().map(|name| join(&parent, name))),
                // The listing that follows reports an unreadable znode.
                Err(error) if matches!(error.code(), Some(ErrorCode::NoNode | ErrorCode::NoAuth)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(super) async fn list_all(&self, path: &str, watch: bool, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        if watch {
            self.watch_subtree(path).await?;
        }
        let mut walk = self.client.walk(path);
        while let Some(node) = walk.next().await.transpose()? {
            if self.format.json {
                write_json(out, &ZnodeJson { path: &node.path, ..ZnodeJson::default() })?;
            } else {
                writeln!(out, "{}", node.path)?;
            }
        }
        Ok(())
    }

    /// Prints `stat` if `requested` is set.
    pub(super) fn print_stat(&self, requested: bool, stat: &Stat, out: ShellOutputWriter<'_>) -> ShellExecutionResult {
        if requested && self.format.for_terminal {
            let now = jiff::Timestamp::now().as_millisecond();
            let table = format::stat_table(stat, self.format.style, now, self.client.session_id());
            out.write_all(table.as_bytes())?;
        } else if requested {
            out.write_all(format::stat(stat).as_bytes())?;
        }
        Ok(())
    }

    pub(super) async fn create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        options: CreateOptions,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        let created = self.client.create_nullable(path, data.map(Bytes::copy_from_slice), options).await?;
        if self.format.json {
            return print_json(ZnodeJson { path: &created.path, ..ZnodeJson::default() }, true, &created.stat, out);
        }
        Ok(writeln!(out, "Created {}", created.path)?)
    }

    /// Prints the Stat of `path`: always with `--json`, otherwise only if `requested` is set.
    pub(super) fn print_stat_or_json(
        &self,
        path: &str,
        requested: bool,
        stat: &Stat,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        if self.format.json {
            return print_json(ZnodeJson { path, ..ZnodeJson::default() }, true, stat, out);
        }
        self.print_stat(requested, stat, out)
    }

    pub(super) async fn set_acls(&self, path: &str, acl: &[Acl], version: Version) -> ShellExecutionResult {
        // A lagging server would omit recent znodes, which would keep their ACLs.
        self.client.sync(path).await?;
        let mut walk = self.client.walk(path);
        while let Some(node) = walk.next().await.transpose()? {
            // A new ACL would disable the rate limits, so change theirs only if the user has named them.
            if is_rate_limit(self.client, &node.path) && !is_rate_limit(self.client, path) {
                continue;
            }
            // Like the walk, skip a descendant that another client has deleted meanwhile.
            if let Err(error) = self.client.set_acl(&node.path, acl.to_vec(), version).await
                && !(error.is_no_node() && node.depth > 0)
            {
                return Err(error.into());
            }
        }
        Ok(())
    }
}

/// Prints a znode as JSON, including its Stat if `with_stat` is set.
pub(super) fn print_json(
    mut znode: ZnodeJson<'_>,
    with_stat: bool,
    stat: &Stat,
    out: ShellOutputWriter<'_>,
) -> ShellExecutionResult {
    znode.stat = with_stat.then(|| StatJson::from(stat));
    Ok(write_json(out, &znode)?)
}
