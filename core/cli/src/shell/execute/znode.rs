//! The basic znode commands, such as `ls`, `get`, `set` and `setAcl`, and simple queries such as `whoami`.

use menagerie_core::client::{CreateOptions, Error, Version};
use menagerie_core::inspect::text::hex_dump;
use menagerie_core::wire::path::join;
use menagerie_core::wire::{Acl, ErrorCode, Stat};
use serde_json::json;

use super::super::command::{ShellCommand, ZnodeDataFormat};
use super::super::format;
use super::super::json::{self, StatJson, ZnodeDataJson, ZnodeJson};
use super::super::watches::ShellWatchScope;
use super::{ShellCommandRunner, ShellExecutionError};
use crate::shell::output::{ShellOutputSettings, ShellOutputWriter};

impl ShellCommandRunner<'_> {
    pub(super) async fn read(
        &self,
        command: &ShellCommand,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
        match command {
            ShellCommand::Ls { path, recursive: true, watch, .. } => {
                if *watch {
                    self.watch_subtree(path).await?;
                }
                self.list_all(path, out).await
            }
            ShellCommand::Ls { path, stat, watch, .. } => {
                let (mut names, node) = self.children(path, *watch).await?;
                if self.format.json {
                    names.sort_unstable();
                    let children = Some(names);
                    return print_json(ZnodeJson { path, children, ..ZnodeJson::default() }, *stat, &node, out);
                }
                out.write_all(format::names(names).as_bytes())?;
                self.print_stat(*stat, &node, out)
            }
            ShellCommand::Get { path, stat, watch, data_format } => {
                let (data, node) = self.data(path, *watch).await?;
                if self.format.json {
                    let data = if *data_format == ZnodeDataFormat::Text {
                        ZnodeDataJson::of(&data)
                    } else {
                        ZnodeDataJson::base64(&data)
                    };
                    let data = Some(data);
                    return print_json(ZnodeJson { path, data, ..ZnodeJson::default() }, *stat, &node, out);
                }
                out.write_all(&self.format_data(&data, *data_format))?;
                self.print_stat(*stat, &node, out)
            }
            ShellCommand::Stat { path, watch } => self.stat(path, *watch, out).await,
            ShellCommand::GetAcl { path, stat } => {
                let (acl, node) = self.client.get_acl(path).await?;
                if self.format.json {
                    let acl = Some(json::acl(&acl));
                    return print_json(ZnodeJson { path, acl, ..ZnodeJson::default() }, *stat, &node, out);
                }
                out.write_all(format::acl(&acl).as_bytes())?;
                self.print_stat(*stat, &node, out)
            }
            _ => Ok(()),
        }
    }

    /// Runs `getEphemerals`, `getAllChildrenNumber` or `whoami`.
    pub(super) async fn query(
        &self,
        command: &ShellCommand,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
        match command {
            ShellCommand::GetEphemerals { prefix } => {
                let mut paths = self.client.get_ephemerals(prefix).await?;
                if self.format.json {
                    paths.sort_unstable();
                    ShellOutputSettings::json(out, &json!({ "ephemerals": paths }))?;
                } else {
                    out.write_all(format::names(paths).as_bytes())?;
                }
            }
            ShellCommand::GetAllChildrenNumber { path } => {
                let number = self.client.get_all_children_number(path).await?;
                if self.format.json {
                    ShellOutputSettings::json(out, &json!({ "path": path, "number": number }))?;
                } else {
                    writeln!(out, "{number}")?;
                }
            }
            ShellCommand::WhoAmI => {
                let identities = self.client.who_am_i().await?;
                if self.format.json {
                    let identity = |id: &menagerie_core::wire::proto::ClientInfo| json!({ "scheme": id.auth_scheme, "user": id.user });
                    let identities: Vec<_> = identities.iter().map(identity).collect();
                    ShellOutputSettings::json(out, &json!({ "identities": identities }))?;
                    return Ok(());
                }
                writeln!(out, "Auth scheme: User")?;
                for identity in identities {
                    writeln!(out, "{}: {}", identity.auth_scheme, identity.user)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    async fn children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), Error> {
        if !watch {
            return self.client.get_children_with_stat(path).await;
        }
        let (names, stat, watch) = self.client.get_children_and_watch(path).await?;
        self.watches.add(path, ShellWatchScope::Children, watch);
        Ok((names, stat))
    }

    async fn data(&self, path: &str, watch: bool) -> Result<(bytes::Bytes, Stat), Error> {
        if !watch {
            return self.client.get_data(path).await;
        }
        let (data, stat, watch) = self.client.get_data_and_watch(path).await?;
        self.watches.add(path, ShellWatchScope::Data, watch);
        Ok((data, stat))
    }

    /// Runs `stat`. As in `zkCli.sh`, a missing znode is an error, but `-w` still sets a watch for its creation.
    async fn stat(&self, path: &str, watch: bool, out: ShellOutputWriter<'_>) -> Result<(), ShellExecutionError> {
        let stat = if watch {
            let (stat, watch) = self.client.exists_and_watch(path).await?;
            self.watches.add(path, ShellWatchScope::Data, watch);
            stat
        } else {
            self.client.exists(path).await?
        };
        match stat {
            Some(stat) if self.format.json => print_json(ZnodeJson { path, ..ZnodeJson::default() }, true, &stat, out),
            Some(stat) => self.print_stat(true, &stat, out),
            None => Err(ShellExecutionError::Missing),
        }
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
        self.data(root, true).await?;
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

    async fn list_all(&self, path: &str, out: ShellOutputWriter<'_>) -> Result<(), ShellExecutionError> {
        let mut walk = self.client.walk(path);
        while let Some(node) = walk.next().await.transpose()? {
            if self.format.json {
                ShellOutputSettings::json(out, &ZnodeJson { path: &node.path, ..ZnodeJson::default() })?;
            } else {
                writeln!(out, "{}", node.path)?;
            }
        }
        Ok(())
    }

    /// Prints `stat` if `requested` is set.
    pub(super) fn print_stat(
        &self,
        requested: bool,
        stat: &Stat,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
        if requested && self.format.for_terminal {
            let now = jiff::Timestamp::now().as_millisecond();
            let table = format::stat_table(stat, self.format.style, now, self.client.session_id());
            out.write_all(table.as_bytes())?;
        } else if requested {
            out.write_all(format::stat(stat).as_bytes())?;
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
) -> Result<(), ShellExecutionError> {
    znode.stat = with_stat.then(|| StatJson::from(stat));
    Ok(ShellOutputSettings::json(out, &znode)?)
}

impl ShellCommandRunner<'_> {
    pub(super) async fn write(
        &self,
        command: &ShellCommand,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
        match command {
            ShellCommand::Set { path, data, stat, version } => {
                let node = self.client.set_data(path, data.clone(), *version).await?;
                self.print_written(path, *stat, &node, out)
            }
            ShellCommand::Create { path, data, mode, ttl, acl } => {
                let mut options = CreateOptions::new(*mode);
                if let Some(ttl) = ttl {
                    options = options.ttl(*ttl);
                }
                if let Some(acl) = acl {
                    options = options.acl(acl.clone());
                }
                let created = self.client.create(path, data.clone(), options).await?;
                if self.format.json {
                    let stat = Some(StatJson::from(&created.stat));
                    return Ok(ShellOutputSettings::json(
                        out,
                        &ZnodeJson { path: &created.path, stat, ..ZnodeJson::default() },
                    )?);
                }
                Ok(writeln!(out, "Created {}", created.path)?)
            }
            ShellCommand::SetAcl { path, recursive: true, acl, version, .. } => {
                self.set_acls(path, acl, *version).await
            }
            ShellCommand::SetAcl { path, acl, stat, version, .. } => {
                let node = self.client.set_acl(path, acl.clone(), *version).await?;
                self.print_written(path, *stat, &node, out)
            }
            _ => Ok(()),
        }
    }

    /// Prints the Stat after a write: always with `--json`, otherwise only if `requested` is set.
    fn print_written(
        &self,
        path: &str,
        requested: bool,
        stat: &Stat,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
        if self.format.json {
            return print_json(ZnodeJson { path, ..ZnodeJson::default() }, true, stat, out);
        }
        self.print_stat(requested, stat, out)
    }

    async fn set_acls(&self, path: &str, acl: &[Acl], version: Version) -> Result<(), ShellExecutionError> {
        // A lagging server would omit recent znodes, which would keep their ACLs.
        self.client.sync(path).await?;
        let mut walk = self.client.walk(path);
        while let Some(node) = walk.next().await.transpose()? {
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
