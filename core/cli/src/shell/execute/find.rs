//! The `find` command, which lists the znodes of a subtree that match a filter.

use menagerie_core::wire::Stat;

use super::super::contents::{ZnodeContentsWalk, ZnodeWalkItem, next_readable};
use super::super::find::FindFilter;
use super::super::json::ZnodeJson;
use super::znode::print_json;
use super::{ShellCommandRunner, ShellExecutionError, ShellExecutionResult, tree};
use crate::shell::output::ShellOutputWriter;
use crate::text::java_time;

impl ShellCommandRunner<'_> {
    pub(super) async fn find(
        &self,
        root: &str,
        filter: &FindFilter,
        with_stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        let matches = |path: &str, stat: &Stat| {
            filter.matches(path, stat, self.client.session_id(), jiff::Timestamp::now().as_millisecond())
        };
        let mut denied: u64 = 0;
        if filter.contains.is_some() {
            let mut contents = ZnodeContentsWalk::new(self.client, root);
            while let Some(content) = contents.next().await? {
                match content {
                    ZnodeWalkItem::Znode(znode) => {
                        if matches(&znode.path, &znode.stat) && filter.matches_data(&znode.data.unwrap_or_default()) {
                            self.print_found(&znode.path, &znode.stat, with_stat, out)?;
                        }
                    }
                    ZnodeWalkItem::Denied(_) => denied += 1,
                }
            }
        } else {
            let mut walk = self.client.walk(root);
            while let Some(node) = next_readable(&mut walk, &mut denied).await? {
                if matches(&node.path, &node.stat) {
                    self.print_found(&node.path, &node.stat, with_stat, out)?;
                }
            }
        }
        match denied {
            0 => Ok(()),
            _ => Err(ShellExecutionError::Refused(format!("{denied} znode(s) were not searched: permission denied"))),
        }
    }

    fn print_found(
        &self,
        path: &str,
        stat: &Stat,
        with_stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> ShellExecutionResult {
        if self.format.json {
            return print_json(ZnodeJson { path, ..ZnodeJson::default() }, with_stat, stat, out);
        }
        if with_stat {
            let details = format!("{}, {}", tree::stat_summary(stat), java_time(stat.mtime));
            return Ok(writeln!(out, "{path}\t{}", self.format.style.dim(&details))?);
        }
        Ok(writeln!(out, "{path}")?)
    }
}
