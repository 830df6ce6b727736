//! `recipes`: what a znode is for, who holds, who waits, and since when.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use super::super::format;
use super::super::json::{DataJson, hex};
use super::super::view::Output;
use super::super::view::View;
use super::{Session, Stop};
use crate::client::{Client, Error};
use crate::inspect::connections::addresses;
use crate::inspect::recipes::{Entry, Finding, Look, Recipe, Znodes};
use crate::wire::{Stat, path};

/// How many children are looked at and shown: nobody reads more, and each may have a mebibyte of data.
const MOST: usize = 200;
/// So many characters of a payload are shown.
const PAYLOAD: usize = 60;
/// How long a server may take to tell of its connections, which are an extra.
const ASKED: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct EntryJson<'a> {
    recipe: String,
    part: &'static str,
    path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<&'a str>,
    /// Milliseconds since 1970.
    since: i64,
    #[serde(flatten)]
    data: DataJson,
}

impl Session<'_> {
    pub(super) async fn recipes(&self, root: &str, out: Output<'_>) -> Result<(), Stop> {
        let looked = Look { znodes: self.client, most: MOST };
        let findings = match looked.at(root).await? {
            Some(finding) => vec![finding],
            None => services(&looked, root).await?,
        };
        if findings.is_empty() {
            return Err(Stop::Refused(format!("no recipe is recognised by what is in {root}; `tree {root}` shows it")));
        }
        let addresses = addresses(&self.connections().await);
        for finding in &findings {
            self.print_finding(finding, &addresses, out)?;
        }
        Ok(())
    }

    /// What the server that serves this session tells of its connections; nothing when it does not.
    async fn connections(&self) -> String {
        tokio::time::timeout(ASKED, self.client.ask_connections()).await.ok().flatten().unwrap_or_default()
    }

    fn print_finding(&self, finding: &Finding, addresses: &BTreeMap<i64, String>, out: Output<'_>) -> Result<(), Stop> {
        let Finding { path, recipe, entries, more } = finding;
        if let (Recipe::Counter(value), true) = (recipe, self.view.json) {
            return Ok(View::json(out, &serde_json::json!({ "recipe": recipe.name(), "path": path, "value": value }))?);
        }
        if !self.view.json {
            let count = match recipe {
                Recipe::Counter(value) => format!(", at {value}"),
                _ => summary(entries),
            };
            writeln!(out, "{path}: {}{count}", recipe.name())?;
        }
        let now = jiff::Timestamp::now().as_millisecond();
        for entry in entries {
            let session = (entry.stat.ephemeral_owner != 0).then_some(entry.stat.ephemeral_owner);
            let address = session.and_then(|session| addresses.get(&session)).map(String::as_str);
            if self.view.json {
                View::json(out, &entry.json(*recipe, session, address))?;
            } else {
                writeln!(out, "  {}", entry.line(path, session, address, now))?;
            }
        }
        match (*more, self.view.json) {
            (0, _) => {}
            (_, false) => writeln!(out, "  and {more} more")?,
            (_, true) => {
                View::json(out, &serde_json::json!({ "recipe": recipe.name(), "path": path, "more": more }))?;
            }
        }
        Ok(())
    }
}

impl Znodes for Client {
    type Error = Error;

    async fn children(&self, path: &str) -> Result<Vec<String>, Error> {
        Ok(unless_gone(self.get_children(path).await)?.unwrap_or_default())
    }

    async fn read(&self, paths: &[String]) -> Result<Vec<Option<(Bytes, Stat)>>, Error> {
        let asked: Vec<_> = paths.iter().map(|path| self.get_data(path)).collect();
        let mut read = Vec::with_capacity(asked.len());
        for call in asked {
            read.push(unless_gone(call.await)?);
        }
        Ok(read)
    }
}

fn unless_gone<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if error.is_no_node() => Ok(None),
        read => read.map(Some),
    }
}

/// The children of `root` that are services of a registry.
async fn services(look: &Look<'_, Client>, root: &str) -> Result<Vec<Finding>, Error> {
    let mut names = look.znodes.get_children(root).await?;
    names.sort_unstable();
    let mut services = Vec::new();
    for name in names.iter().take(MOST) {
        services.extend(look.at(&path::join(root, name)).await?.filter(|found| found.recipe == Recipe::Service));
    }
    Ok(services)
}

/// `, holds: 1, waits: 2`.
fn summary(entries: &[Entry]) -> String {
    let mut counts: Vec<(&str, usize)> = Vec::new();
    for name in entries.iter().map(|entry| entry.part.name()) {
        match counts.iter_mut().find(|(counted, _)| *counted == name) {
            Some((_, count)) => *count += 1,
            None => counts.push((name, 1)),
        }
    }
    let counts: Vec<String> = counts.into_iter().map(|(name, count)| format!(", {name}: {count}")).collect();
    counts.concat()
}

impl Entry {
    fn json<'a>(&'a self, recipe: Recipe, session: Option<i64>, address: Option<&'a str>) -> EntryJson<'a> {
        EntryJson {
            recipe: recipe.name(),
            part: self.part.name(),
            path: &self.path,
            session: session.map(hex),
            address,
            since: self.stat.ctime,
            data: DataJson::of(&self.data),
        }
    }

    fn line(&self, root: &str, session: Option<i64>, address: Option<&str>, now: i64) -> String {
        // The locks of some queues are beside them.
        let below = self.path.strip_prefix(root).filter(|rest| root == "/" || rest.starts_with('/'));
        let name = below.map_or(self.path.as_str(), |rest| rest.trim_start_matches('/'));
        let session = session.map(|session| format!("  session {}", hex(session))).unwrap_or_default();
        let address = address.map(|address| format!(" at {address}")).unwrap_or_default();
        let since = format!("  since {}{}", format::time(self.stat.ctime), format::ago(now - self.stat.ctime));
        let text = String::from_utf8_lossy(&self.data);
        let mut payload: String = text.chars().take(PAYLOAD).collect();
        if payload.len() < text.len() {
            payload.push('…');
        }
        // Written as a string of Rust, so that no payload can play tricks with a terminal.
        let payload = if payload.is_empty() { payload } else { format!("  {payload:?}") };
        format!("{:<6} {name}{session}{address}{since}{payload}", self.part.name())
    }
}
