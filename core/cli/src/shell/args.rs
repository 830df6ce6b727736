//! Splits the words of one command into flags and positional arguments, given the flags that the command accepts.
//!
//! As in `zkCli.sh`, flags may appear before, between or after the arguments, long flags need only one dash, and a
//! value may be attached with `=`.

use std::collections::{BTreeMap, VecDeque};
use std::slice::Iter;
use std::str::FromStr;

/// Description of a flag that a command accepts.
#[derive(Debug)]
pub(super) struct FlagSpec {
    /// The flag's name without the dash: a letter or a word.
    pub(super) name: &'static str,
    /// Placeholder for the flag's value, if it takes one. `a|b` lists all allowed values.
    pub(super) value: Option<&'static str>,
    /// Description shown by `help` and by tab completion.
    pub(super) note: &'static str,
}

impl FlagSpec {
    /// Creates a flag that takes no value.
    pub(super) const fn switch(name: &'static str, note: &'static str) -> Self {
        Self { name, value: None, note }
    }

    /// Creates a flag that takes a value.
    pub(super) const fn with_value(name: &'static str, value: &'static str, note: &'static str) -> Self {
        Self { name, value: Some(value), note }
    }

    /// Returns the flag's name with its leading dashes, as `help` and tab completion show it.
    pub(super) fn with_dashes(&self) -> String {
        format!("{}{}", if self.name == "json" { "--" } else { "-" }, self.name)
    }
}

/// The flags and positional arguments that follow a command's name.
#[derive(Debug, Default)]
pub(super) struct ParsedShellArgs {
    flags: BTreeMap<&'static str, String>,
    positional: VecDeque<String>,
    warnings: Vec<String>,
    /// The znode against which relative paths are resolved. Empty after a `cd` has failed in a script.
    directory: String,
    /// The last path argument that was given with a trailing slash, without that slash.
    pub(super) trimmed_path: Option<String>,
}

impl ParsedShellArgs {
    /// Parses `words` against the `accepted` flags.
    ///
    /// Single-letter flags can be combined (`-sw`). `--` ends the flags, so that data can begin with a dash.
    pub(super) fn parse(accepted: &'static [FlagSpec], words: &[String], directory: &str) -> Result<Self, String> {
        let mut args = Self { directory: directory.to_owned(), ..Self::default() };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                args.positional.extend(words.by_ref().cloned());
                break;
            }
            match word.strip_prefix('-').filter(|rest| !rest.is_empty()) {
                Some(rest) => args.parse_flag(accepted, rest, &mut words)?,
                None => args.positional.push_back(word.clone()),
            }
        }
        Ok(args)
    }

    fn parse_flag(
        &mut self,
        accepted: &'static [FlagSpec],
        text: &str,
        words: &mut Iter<'_, String>,
    ) -> Result<(), String> {
        let (name, attached) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value)));
        match find(accepted, name.trim_prefix('-')) {
            Some(flag) => self.set(flag, attached, words),
            None => self.parse_short_flags(accepted, text, words),
        }
    }

    fn parse_short_flags(
        &mut self,
        accepted: &'static [FlagSpec],
        letters: &str,
        words: &mut Iter<'_, String>,
    ) -> Result<(), String> {
        for (at, letter) in letters.char_indices() {
            let Some(flag) = find(accepted, &letters[at..at + letter.len_utf8()]) else {
                return Err(unknown_flag(accepted, letters));
            };
            if flag.value.is_some() {
                let rest = &letters[at + 1..];
                let attached = Some(rest.trim_prefix('=')).filter(|rest| !rest.is_empty());
                return self.set(flag, attached, words);
            }
            self.flags.insert(flag.name, String::new());
        }
        Ok(())
    }

    fn set(
        &mut self,
        flag: &'static FlagSpec,
        attached: Option<&str>,
        words: &mut Iter<'_, String>,
    ) -> Result<(), String> {
        let value = match (flag.value, attached) {
            (None, None) => String::new(),
            (None, Some(_)) => return Err(format!("{} takes no value", flag.with_dashes())),
            (Some(_), Some(value)) => value.to_owned(),
            (Some(description), None) => words
                .next()
                .cloned()
                .ok_or_else(|| format!("{} requires a value: {description}", flag.with_dashes()))?,
        };
        if self.text(flag.name).is_some_and(|earlier| earlier != value) {
            let expected = flag.value.unwrap_or_default();
            return Err(format!("{} is given more than once, but takes one value: {expected}", flag.with_dashes()));
        }
        self.flags.insert(flag.name, value);
        Ok(())
    }

    /// Returns whether the flag was given.
    pub(super) fn has(&self, name: &str) -> bool {
        self.flags.contains_key(name)
    }

    /// Returns the flag's unparsed value, if the flag was given.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.flags.get(name).map(String::as_str)
    }

    /// Parses the flag's value, if the flag was given. `description` names the expected value in the error message.
    pub(super) fn value<T: FromStr>(&self, name: &str, description: &str) -> Result<Option<T>, String> {
        let Some(text) = self.text(name) else { return Ok(None) };
        text.parse().map(Some).map_err(|_| format!("-{name} {text}: {description} is expected"))
    }

    /// Records a non-fatal warning for the user, such as a deprecation notice.
    pub(super) fn add_warning(&mut self, note: String) {
        self.warnings.push(note);
    }

    /// Removes and returns the next positional argument.
    pub(super) fn next(&mut self) -> Option<String> {
        self.positional.pop_front()
    }

    /// Removes and returns the next positional argument if it satisfies `predicate`.
    pub(super) fn next_if(&mut self, predicate: impl Fn(&str) -> bool) -> Option<String> {
        if predicate(self.positional.front()?) { self.positional.pop_front() } else { None }
    }

    /// Returns whether all positional arguments have been consumed.
    pub(super) fn is_empty(&self) -> bool {
        self.positional.is_empty()
    }

    /// Takes the next argument as a path, or returns the current znode if no argument is left.
    pub(super) fn path_or_current(&mut self) -> Result<String, String> {
        if self.is_empty() { self.current().map(str::to_owned) } else { self.path(false) }
    }

    /// Takes the next argument as a path, if one is left.
    pub(super) fn optional_path(&mut self) -> Result<Option<String>, String> {
        if self.is_empty() { Ok(None) } else { self.path(false).map(Some) }
    }

    /// Takes the next argument, or fails with a message that names it by `description`.
    pub(super) fn require(&mut self, description: &str) -> Result<String, String> {
        self.next().ok_or_else(|| format!("{description} is missing"))
    }

    /// Takes the next argument as a path, and makes it absolute.
    ///
    /// A trailing slash, which tab completion leaves behind, is removed unless `sequential` is set. In a sequential
    /// create, a trailing slash requests a name that consists of the sequence number only.
    pub(super) fn path(&mut self, sequential: bool) -> Result<String, String> {
        let path = self.require("a path")?;
        // Reject an empty path: it may come from an unset variable in a script, and would resolve to the current znode.
        if path.is_empty() {
            return Err("the path is empty".to_owned());
        }
        let path = resolve(if path.starts_with('/') { "/" } else { self.current()? }, &path);
        match path.strip_suffix('/') {
            Some(bare) if !bare.is_empty() && !sequential => {
                self.trimmed_path = Some(bare.to_owned());
                Ok(bare.to_owned())
            }
            _ => Ok(path),
        }
    }

    /// Returns the current znode, at which relative paths start. Fails after a `cd` has failed in a script.
    fn current(&self) -> Result<&str, String> {
        if self.directory.is_empty() {
            return Err("the last `cd` failed, so the path must be absolute".to_owned());
        }
        Ok(&self.directory)
    }

    /// Fails if any argument is left; otherwise returns the recorded warnings.
    pub(super) fn finish(mut self) -> Result<Vec<String>, String> {
        match self.next() {
            None => Ok(self.warnings),
            Some(extra) => Err(format!("unexpected argument `{extra}`; quote data that contains spaces")),
        }
    }
}

/// Returns `path` as an absolute path without `.` and `..`. Keeps a trailing slash, and leaves other mistakes, such as
/// a double slash, for the client to report.
pub(super) fn resolve(directory: &str, path: &str) -> String {
    let (base, rest) = path.strip_prefix('/').map_or((directory, path), |rest| ("", rest));
    let mut names: Vec<&str> = base.split('/').filter(|name| !name.is_empty()).collect();
    for name in rest.split('/') {
        match name {
            "." => {}
            ".." => names.truncate(names.len().saturating_sub(1)),
            _ => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}

fn find(accepted: &'static [FlagSpec], name: &str) -> Option<&'static FlagSpec> {
    accepted.iter().find(|flag| flag.name == name)
}

fn unknown_flag(accepted: &[FlagSpec], text: &str) -> String {
    let known: Vec<_> = accepted.iter().map(FlagSpec::with_dashes).collect();
    let known = if known.is_empty() {
        "this command takes none".to_owned()
    } else {
        format!("the options are {}", known.join(" "))
    };
    format!("unknown option -{text}: {known} (put -- before data that begins with a dash)")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    const FLAGS: &[FlagSpec] = &[
        FlagSpec::switch("s", ""),
        FlagSpec::with_value("v", "version", ""),
        FlagSpec::with_value("add", "servers", ""),
    ];

    fn parse(line: &str) -> Result<ParsedShellArgs, String> {
        ParsedShellArgs::parse(FLAGS, &line.split_whitespace().map(str::to_owned).collect::<Vec<_>>(), "/app/locks")
    }

    #[test]
    fn flags_can_be_combined_and_appear_anywhere() {
        for line in ["-s -v 3 /a x", "/a -v3 -s x", "-sv 3 /a x", "/a x -sv3", "/a -s x -v=3", "--v 3 --s /a x"] {
            let mut args = parse(line).unwrap();
            assert!(args.has("s"), "{line}");
            assert_eq!(args.value("v", "a version"), Ok(Some(3)), "{line}");
            assert_eq!((args.path(false).unwrap(), args.next().unwrap()), ("/a".to_owned(), "x".to_owned()));
            args.finish().unwrap();
        }
    }

    #[test]
    fn long_flags_take_one_or_two_dashes() {
        for line in ["-add server.1=a:1:2;3", "-add=server.1=a:1:2;3", "--add server.1=a:1:2;3"] {
            assert_eq!(parse(line).unwrap().text("add"), Some("server.1=a:1:2;3"), "{line}");
        }
    }

    #[test]
    fn two_dashes_end_the_flags() {
        let mut args = parse("/a -- -s").unwrap();
        assert!(!args.has("s"));
        assert_eq!((args.next().unwrap(), args.next().unwrap()), ("/a".to_owned(), "-s".to_owned()));
    }

    #[test]
    fn trailing_slash_is_kept_only_for_sequential_paths() {
        let path = |sequential| parse("/a/").unwrap().path(sequential).unwrap();
        assert_eq!((path(false), path(true)), ("/a".to_owned(), "/a/".to_owned()));
        assert_eq!(parse("/").unwrap().path(false).unwrap(), "/");
    }

    #[test]
    fn relative_paths_are_resolved_against_the_current_znode() {
        for (typed, absolute) in [
            ("a", "/app/locks/a"),
            ("./a/", "/app/locks/a"),
            (".", "/app/locks"),
            ("../b", "/app/b"),
            ("../../..", "/"),
            ("../../", "/"),
            ("/x/../y", "/y"),
            ("/x//y", "/x//y"),
            ("..a", "/app/locks/..a"),
        ] {
            assert_eq!(parse(typed).unwrap().path(false).unwrap(), absolute, "{typed}");
        }
        assert_eq!(parse("./").unwrap().path(true).unwrap(), "/app/locks/");
    }

    #[test]
    fn errors_state_the_expected_input() {
        for (line, words) in [
            ("-w /a", "unknown option -w: the options are -s -v -add"),
            ("/a -v", "-v requires a value: version"),
            ("-s=1 /a", "-s takes no value"),
            ("-x1 /a", "unknown option -x1"),
        ] {
            assert!(parse(line).unwrap_err().contains(words), "{line}: {}", parse(line).unwrap_err());
        }
        assert!(
            parse("/a -v x").unwrap().value::<i32>("v", "a version").unwrap_err().contains("a version is expected")
        );
        assert!(
            ParsedShellArgs::parse(&[], &[String::new()], "/a").unwrap().path(false).unwrap_err().contains("empty")
        );
        assert!(parse("").unwrap().path(false).unwrap_err().contains("a path is missing"));
        assert!(parse("a").unwrap().finish().unwrap_err().contains("unexpected argument"));
        assert!(ParsedShellArgs::parse(&[], &["-x".to_owned()], "/").unwrap_err().contains("takes none"));
    }
}
