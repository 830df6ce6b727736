//! The `find` command, which lists the znodes of a subtree that match a filter.

use menagerie_core::wire::Stat;

use super::super::contents::{ZnodeContentsWalk, ZnodeWalkItem, denied_path};
use super::super::find::FindFilter;
use super::super::json::ZnodeJson;
use super::znode::print_json;
use super::{ShellCommandRunner, ShellExecutionError, tree};
use crate::shell::output::ShellOutputWriter;
use crate::text::java_time;

impl ShellCommandRunner<'_> {
    pub(super) async fn find(
        &self,
        root: &str,
        filter: &FindFilter,
        with_stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
        let denied = if filter.contains.is_some() {
            self.find_in_data(root, filter, with_stat, out).await?
        } else {
            self.find_by_stat(root, filter, with_stat, out).await?
        };
        match denied {
            0 => Ok(()),
            _ => Err(ShellExecutionError::Refused(format!("{denied} znode(s) were not searched: permission denied"))),
        }
    }

    async fn find_by_stat(
        &self,
        root: &str,
        filter: &FindFilter,
        with_stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> Result<u64, ShellExecutionError> {
        let mut walk = self.client.walk(root);
        let mut denied = 0;
        while let Some(node) = walk.next().await {
            match node {
                Ok(node) if self.matches_filter(&node.path, &node.stat, filter) => {
                    self.print_found(&node.path, &node.stat, with_stat, out)?;
                }
                Ok(_) => {}
                Err(error) => {
                    denied_path(error)?;
                    denied += 1;
                }
            }
        }
        Ok(denied)
    }

    async fn find_in_data(
        &self,
        root: &str,
        filter: &FindFilter,
        with_stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> Result<u64, ShellExecutionError> {
        let mut contents = ZnodeContentsWalk::new(self.client, root);
        let mut denied = 0;
        while let Some(content) = contents.next().await? {
            match content {
                ZnodeWalkItem::Znode(znode) => {
                    if self.matches_filter(&znode.path, &znode.stat, filter) && filter.matches_data(&znode.data) {
                        self.print_found(&znode.path, &znode.stat, with_stat, out)?;
                    }
                }
                ZnodeWalkItem::Denied(_) => denied += 1,
            }
        }
        Ok(denied)
    }

    fn matches_filter(&self, path: &str, stat: &Stat, filter: &FindFilter) -> bool {
        filter.matches(path, stat, self.client.session_id(), jiff::Timestamp::now().as_millisecond())
    }

    fn print_found(
        &self,
        path: &str,
        stat: &Stat,
        with_stat: bool,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellExecutionError> {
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
