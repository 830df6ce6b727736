//! Tab completion of command names, flags and the paths of existing znodes.

use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::wire::path;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use tokio::runtime::Handle;

use super::args::{FlagSpec, resolve};
use super::catalogue::{ShellCommandSpec, commands as all_commands, find};
use super::words::{self, ShellWord};

/// Time that path completion waits for the server before it returns no candidates.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(1);

/// The `rustyline` helper that completes commands from the command table and paths by querying the server.
pub(super) struct ShellCompleter {
    pub(super) client: Client,
    /// The current znode, for relative paths.
    pub(super) directory: String,
    pub(super) runtime: Handle,
}

impl Completer for ShellCompleter {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let words = words::split_partial(&line[..pos]);
        let Some((last, before)) = words.split_last() else { return Ok((pos, Vec::new())) };
        let candidates = match before {
            [] => commands(&last.text),
            [first] if first.text == "help" => commands(&last.text),
            [first, ..] => match (find(&first.text), before.last()) {
                (Some(spec), Some(before)) => self.argument(spec, before, last),
                _ => Vec::new(),
            },
        };
        Ok((last.start, candidates))
    }
}

impl ShellCompleter {
    /// Returns the completions of the argument `last`, which follows the word `before`.
    fn argument(&self, spec: &ShellCommandSpec, before: &ShellWord, last: &ShellWord) -> Vec<Pair> {
        let value = spec.flags.iter().find(|flag| flag.with_dashes() == before.text).and_then(|flag| flag.value);
        match value {
            Some(value) => alternatives(value, &last.text),
            None if last.text.starts_with('-') => flags(spec.flags, &last.text),
            None if last.text.starts_with('/') || spec.args.contains("path") => self.paths(last),
            None => alternatives(spec.args, &last.text),
        }
    }

    fn paths(&self, word: &ShellWord) -> Vec<Pair> {
        let cut = word.text.rfind('/').map_or(0, |at| at + 1);
        let (directory, prefix) = word.text.split_at(cut);
        let call = self.client.get_children(path::parent(&resolve(&self.directory, &format!("{directory}x"))));
        let children = self.runtime.block_on(async { tokio::time::timeout(COMPLETION_TIMEOUT, call).await });
        let Ok(Ok(mut names)) = children else { return Vec::new() };
        names.sort_unstable();
        names.retain(|name| name.starts_with(prefix));
        if names == [prefix] {
            // The name is already complete, so complete its children instead.
            return self.paths(&ShellWord { start: word.start, text: format!("{}/", word.text) });
        }
        names
            .into_iter()
            .map(|name| Pair { replacement: words::quote(&format!("{directory}{name}")), display: name })
            .collect()
    }
}

/// Returns the flags that start with `prefix`, each displayed with its description.
fn flags(flags: &[FlagSpec], prefix: &str) -> Vec<Pair> {
    let names = flags.iter().map(|flag| (flag.with_dashes(), flag.note));
    let matching = names.filter(|(name, _)| name.starts_with(prefix));
    matching.map(|(name, note)| Pair { display: format!("{name}  {note}"), replacement: format!("{name} ") }).collect()
}

/// Returns the alternatives in a usage string such as `on|off` that start with `prefix`. A plain placeholder such as
/// `path` yields none.
fn alternatives(description: &str, prefix: &str) -> Vec<Pair> {
    let inner = description.trim_start_matches('[').trim_end_matches(']');
    let words = inner.split('|').filter(|_| inner.contains('|')).filter(|word| word.starts_with(prefix));
    words.map(|word| Pair { display: word.to_owned(), replacement: format!("{word} ") }).collect()
}

fn commands(prefix: &str) -> Vec<Pair> {
    let prefix = prefix.to_ascii_lowercase();
    let names = all_commands().map(|spec| spec.name).filter(|name| name.to_ascii_lowercase().starts_with(&prefix));
    names.map(|name| Pair { display: name.to_owned(), replacement: format!("{name} ") }).collect()
}

impl Hinter for ShellCompleter {
    type Hint = String;
}

impl Highlighter for ShellCompleter {}
impl Validator for ShellCompleter {}
impl Helper for ShellCompleter {}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn replacements(pairs: Vec<Pair>) -> Vec<String> {
        pairs.into_iter().map(|pair| pair.replacement).collect()
    }

    #[test]
    fn command_completion_ignores_case() {
        assert_eq!(replacements(commands("geta")), ["getAcl ", "getAllChildrenNumber "]);
        assert_eq!(replacements(commands("SETQ")), ["setquota "]);
    }

    #[test]
    fn flags_are_completed_with_descriptions() {
        let spec = find("reconfig").unwrap();
        assert_eq!(replacements(flags(spec.flags, "-m")), ["-members "]);
        assert!(flags(find("ls").unwrap().flags, "-").iter().any(|pair| pair.display == "-R  list all descendants"));
        assert_eq!(replacements(flags(find("ls").unwrap().flags, "--")), ["--json "]);
    }

    #[test]
    fn only_enumerated_values_are_completed() {
        assert_eq!(
            replacements(alternatives("PERSISTENT|PERSISTENT_RECURSIVE", "PERSISTENT_")),
            ["PERSISTENT_RECURSIVE "]
        );
        assert_eq!(replacements(alternatives("[on|off]", "o")), ["on ", "off "]);
        assert_eq!(replacements(alternatives("path [data]", "p")), [""; 0]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn relative_paths_are_completed() {
        let server = menagerie_core::embedded::Server::start().await.unwrap();
        let client = Client::builder().hosts(server.connect_string()).connect().await.unwrap();
        for path in ["/app", "/app/locks", "/app/queue", "/other"] {
            client.create(path, "", menagerie_core::wire::CreateMode::Persistent).await.unwrap();
        }
        tokio::task::block_in_place(|| {
            // `Handle::block_on` does not drive the timers of this kind of runtime, so a stall cannot cause a timeout.
            let idle = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let completion = ShellCompleter { client, directory: "/app".to_owned(), runtime: idle.handle().clone() };
            let word = |text: &str| ShellWord { start: 0, text: text.to_owned() };
            let complete = |typed| replacements(completion.argument(find("cd").unwrap(), &word("cd"), &word(typed)));
            assert_eq!(complete(""), ["locks", "queue"]);
            assert_eq!(complete("../o"), ["../other"]);
            assert_eq!(complete("/app/l"), ["/app/locks"]);
        });
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn completion_depends_on_the_previous_word() {
        let client = Client::builder().hosts("127.0.0.1:1").connect_lazily().unwrap();
        let completion = ShellCompleter { client, directory: "/".to_owned(), runtime: Handle::current() };
        let word = |text: &str| ShellWord { start: 0, text: text.to_owned() };
        let spec = find("addWatch").unwrap();
        let after = |before: &str, last: &str| replacements(completion.argument(spec, &word(before), &word(last)));
        assert_eq!(after("addWatch", "-"), ["-m "]);
        assert_eq!(after("-m", "PERSISTENT_"), ["PERSISTENT_RECURSIVE "]);
    }
}
