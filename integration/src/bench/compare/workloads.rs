//! Parses the arguments of `harness compare` after `--` into a list of workloads.

use clap::{Parser, ValueEnum};
use menagerie::bench::{BenchError, BenchOptions, BenchWorkload};

/// One workload that `harness compare` runs against each server, such as `set --depth 1`.
pub(super) struct NamedBenchWorkload {
    /// The workload's own command-line arguments, which label it in the results.
    pub(super) name: String,
    pub(super) options: BenchOptions,
    pub(super) kill_leader: bool,
}

/// Parser for a single workload, which has the syntax of `menagerie bench`.
#[derive(Parser)]
#[command(name = "menagerie bench", no_binary_name = true, args_override_self = true)]
struct BenchWorkloadArgs {
    #[command(flatten)]
    options: BenchOptions,

    /// Kill the leader halfway through and report the longest time without a successful reply
    #[arg(long, conflicts_with_all = ["raw", "znodes", "sessions"])]
    kill_leader: bool,
}

/// Parses the workloads. Arguments are split at whitespace, so shell quoting makes no difference.
pub(super) fn parse(arguments: &[String]) -> Result<Vec<NamedBenchWorkload>, BenchError> {
    let mut common: Vec<Vec<&str>> = Vec::new();
    let mut workloads: Vec<Vec<&str>> = Vec::new();
    for word in arguments.iter().flat_map(|argument| argument.split_whitespace()) {
        reject_reserved_option(word)?;
        match (workloads.last_mut(), common.last_mut()) {
            _ if starts_workload(word) => workloads.push(vec![word]),
            (Some(workload), _) => workload.push(word),
            (None, Some(option)) if !word.starts_with('-') => option.push(word),
            _ => common.push(vec![word]),
        }
    }
    if workloads.is_empty() {
        return Err(BenchError::Usage("expected a workload after `--`, such as `get` or `set --depth 1`".to_owned()));
    }
    for option in &common {
        // A common option that no workload accepts is an error. Report it against the first workload.
        if !workloads.iter().any(|workload| accepts_option(workload, option)) {
            parse_workload(&workloads[0], option)?;
        }
    }
    let workload = |words: &Vec<&str>| {
        let common: Vec<&str> =
            common.iter().filter(|option| accepts_option(words, option)).flatten().copied().collect();
        parse_workload(words, &common)
    };
    workloads.iter().map(workload).collect()
}

fn starts_workload(word: &str) -> bool {
    BenchWorkload::from_str(word, false).is_ok() || matches!(option(word), "--znodes" | "--sessions")
}

/// Strips the `=value` suffix from an option.
fn option(word: &str) -> &str {
    word.split_once('=').map_or(word, |(name, _)| name)
}

/// Rejects the options that `compare` itself sets for each workload.
fn reject_reserved_option(word: &str) -> Result<(), BenchError> {
    match option(word) {
        "--connect" | "--server-pid" | "--json" => {
            Err(BenchError::Usage(format!("`{word}` is not allowed in a workload: `compare` sets this option itself")))
        }
        _ => Ok(()),
    }
}

/// Returns whether `workload` accepts `option`, which was given before the first workload. Also true if the workload is
/// invalid by itself, so that its own error is reported.
fn accepts_option(workload: &[&str], option: &[&str]) -> bool {
    parse_workload(workload, option).is_ok() || parse_workload(workload, &[]).is_err()
}

fn parse_workload(workload: &[&str], common: &[&str]) -> Result<NamedBenchWorkload, BenchError> {
    let parsed_workload = BenchWorkloadArgs::try_parse_from([common, workload].concat());
    let usage_error =
        |error| BenchError::Usage(format!("in the workload `{}`: {}", workload.join(" "), error_text(&error)));
    let BenchWorkloadArgs { options, kill_leader } = parsed_workload.map_err(usage_error)?;
    options.check()?;
    if kill_leader && options.workload == Some(BenchWorkload::Watch) {
        return Err(BenchError::Usage("--kill-leader applies to the other workloads, not to `watch`".to_owned()));
    }
    Ok(NamedBenchWorkload { name: workload.join(" "), options, kill_leader })
}

/// Returns clap's error message without the `error: ` prefix.
fn error_text(error: &clap::Error) -> String {
    let text = error.to_string();
    text.trim_prefix("error: ").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn names_and_depths(arguments: &[&str]) -> Vec<(String, u32, u64)> {
        let arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        let workloads = parse(&arguments).unwrap();
        workloads
            .into_iter()
            .map(|workload| (workload.name, workload.options.depth(), workload.options.seconds))
            .collect()
    }

    #[test]
    fn workloads_are_split_by_name_and_inherit_common_options() {
        let expected =
            [("get".to_owned(), 2, 3), ("set --depth 1".to_owned(), 1, 3), ("mixed --ratio 5:5".to_owned(), 2, 3)];
        let words = ["--seconds", "3", "--depth", "2", "get", "set", "--depth", "1", "mixed", "--ratio", "5:5"];
        assert_eq!(names_and_depths(&words), expected);
        assert_eq!(names_and_depths(&["--seconds 3 --depth 2", "get", "set --depth 1", "mixed --ratio 5:5"]), expected);
        assert_eq!(names_and_depths(&["--znodes=10 --depth 4 --sessions 7"]).len(), 2);
    }

    #[test]
    fn common_option_applies_only_to_workloads_that_accept_it() {
        let arguments = ["--seconds 5 --ratio 9:1 --depth 3 get mixed watch --znodes 10".to_owned()];
        let workloads = parse(&arguments).unwrap();
        let parsed = workloads
            .iter()
            .map(|workload| (workload.options.read_fraction(), workload.options.depth, workload.options.seconds));
        let expected = [((80, 100), Some(3), 5), ((9, 10), Some(3), 5), ((80, 100), None, 5), ((80, 100), Some(3), 10)];
        assert_eq!(parsed.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn invalid_workloads_are_reported() {
        let cases = [
            ("", "expected a workload"),
            ("--depth 3", "expected a workload"),
            ("get --connect h:1", "not allowed in a workload"),
            ("get --depth many", "in the workload `get --depth many`"),
            ("get --ratio 1:1", "--ratio applies to mixed"),
            ("--ratio 1:1 get set", "--ratio applies to mixed"),
            ("watch --kill-leader", "--kill-leader applies to the other workloads"),
            ("set --raw --kill-leader", "cannot be used with"),
            ("--deep 3 get set", "'--deep'"),
        ];
        for (words, expected_message) in cases {
            let error = parse(&[words.to_owned()]).err().unwrap().to_string();
            assert!(error.contains(expected_message), "{words}: {error}");
        }
    }
}
