//! Parses scripts, which have one step per line:
//!
//! ```text
//! # A comment. Settings of both servers come first.
//! server extendedTypesEnabled=true
//! a connect timeout=30000
//! a create /x "data" [world:anyone:cdrwa] persistent
//! b getData /x watch
//! a multi (setData /x "two" 0) (check /x 1)
//! a setData /x null any &
//! a exists /x -
//! ```
//!
//! A step consists of the client's name, the operation, and every field of the request record in order.
//!
//! - `open` is the ACL that grants all permissions to all clients.
//! - A trailing `&` sends this client's next step without waiting for the reply.
//! - `xid=N` before the operation overrides the xid, and `cut=N` drops the last N bytes of the request.
//! - A leading `!name` marks the step as showing that intentional difference.

use std::iter::Peekable;
use std::vec::IntoIter;

use menagerie_core::wire::Acl;

use super::schema::{self, DifferentialRequestFieldType};
use super::step::{
    DifferentialConnectParams, DifferentialConnectPassword, DifferentialRequestArg, DifferentialScript,
    DifferentialScriptOp, DifferentialScriptRequest, DifferentialScriptStep, DifferentialScriptZxid,
    DifferentialStepAction,
};
use super::text::DifferentialScriptToken::{Bracket, Quoted, Word};
use super::text::{self, DifferentialScriptToken};

type DifferentialTokenStream = Peekable<IntoIter<DifferentialScriptToken>>;

/// Parses a script.
///
/// # Errors
/// Returns the first syntax error, in the form `line N: description`.
pub fn script(text: &str) -> Result<DifferentialScript, String> {
    let mut script = DifferentialScript::default();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let located = |reason: &str| format!("line {}: {reason}: {line}", index + 1);
        if let Some(setting) = line.strip_prefix("server ") {
            let (key, value) = setting.split_once('=').ok_or_else(|| located("expected a setting as key=value"))?;
            script.settings.push((key.to_owned(), value.to_owned()));
        } else {
            script.steps.push(step(line, index + 1).map_err(|reason| located(&reason))?);
        }
    }
    Ok(script)
}

/// Parses one step.
///
/// # Errors
/// Returns a description of the syntax error.
pub fn step(line: &str, number: usize) -> Result<DifferentialScriptStep, String> {
    let mut tokens = text::tokens(line)?;
    let pipelined = tokens.pop_if(|last| *last == Word("&".to_owned())).is_some();
    let mut tokens = tokens.into_iter().peekable();
    let mut client = word(&mut tokens)?;
    let intentional_difference = client.strip_prefix('!').map(str::to_owned);
    if intentional_difference.is_some() {
        client = word(&mut tokens)?;
    }
    let action = action(&mut tokens)?;
    match tokens.next() {
        None => Ok(DifferentialScriptStep { line: number, intentional_difference, client, action, pipelined }),
        Some(token) => Err(format!("unexpected trailing {token:?}")),
    }
}

fn action(tokens: &mut DifferentialTokenStream) -> Result<DifferentialStepAction, String> {
    let (mut xid, mut cut) = (None, 0);
    loop {
        let name = word(tokens)?;
        if let Some(value) = name.strip_prefix("xid=") {
            xid = Some(number(value)?);
        } else if let Some(value) = name.strip_prefix("cut=") {
            cut = number(value)?;
        } else {
            return match name.as_str() {
                "connect" => connect(tokens, false).map(DifferentialStepAction::Connect),
                "resume" => connect(tokens, true).map(DifferentialStepAction::Connect),
                "drop" => Ok(DifferentialStepAction::Drop),
                "await" => number(&word(tokens)?).map(DifferentialStepAction::Await),
                schema::CHECK => Err("check is only valid in a multi".to_owned()),
                name => {
                    Ok(DifferentialStepAction::Request(DifferentialScriptRequest { op: op(name, tokens)?, xid, cut }))
                }
            };
        }
    }
}

fn connect(tokens: &mut DifferentialTokenStream, resume: bool) -> Result<DifferentialConnectParams, String> {
    let mut connect = DifferentialConnectParams { resume, ..DifferentialConnectParams::default() };
    while tokens.peek().is_some() {
        let option = word(tokens)?;
        match option.split_once('=') {
            Some(("timeout", ms)) => connect.timeout_ms = number(ms)?,
            Some(("seen", seen)) => connect.seen = zxid(seen)?,
            Some(("password", "wrong")) => connect.password = DifferentialConnectPassword::Wrong,
            Some(("password", "null")) => connect.password = DifferentialConnectPassword::Null,
            Some(("password", "empty")) => connect.password = DifferentialConnectPassword::Empty,
            Some(("readonly", "absent")) => connect.read_only = None,
            Some(("readonly", byte)) => connect.read_only = Some(number(byte)?),
            _ => return Err(format!("unknown connect option {option}")),
        }
    }
    Ok(connect)
}

fn op(name: &str, tokens: &mut DifferentialTokenStream) -> Result<DifferentialScriptOp, String> {
    let spec = schema::by_name(name).ok_or_else(|| format!("unknown operation {name}"))?;
    let args = spec.request.iter().map(|field| argument(*field, tokens)).collect::<Result<_, _>>()?;
    Ok(DifferentialScriptOp { spec, args })
}

fn argument(
    field: DifferentialRequestFieldType,
    tokens: &mut DifferentialTokenStream,
) -> Result<DifferentialRequestArg, String> {
    Ok(match field {
        DifferentialRequestFieldType::Path | DifferentialRequestFieldType::Text => {
            DifferentialRequestArg::Str(string(tokens)?)
        }
        DifferentialRequestFieldType::Data => DifferentialRequestArg::Data(data(tokens)?),
        DifferentialRequestFieldType::Raw => DifferentialRequestArg::Raw(data(tokens)?.unwrap_or_default()),
        DifferentialRequestFieldType::Acl => DifferentialRequestArg::Acl(acl(tokens)?),
        DifferentialRequestFieldType::Watch => DifferentialRequestArg::Byte(match word(tokens)?.as_str() {
            "-" => 0,
            "watch" => 1,
            other => number(other)?,
        }),
        DifferentialRequestFieldType::Named(names) => {
            let word = word(tokens)?;
            let named = names.iter().find(|(name, _)| *name == word).map(|(_, value)| *value);
            DifferentialRequestArg::Int(named.map_or_else(|| number(&word), Ok)?)
        }
        DifferentialRequestFieldType::Int => DifferentialRequestArg::Int(number(&word(tokens)?)?),
        DifferentialRequestFieldType::Long => DifferentialRequestArg::Long(number(&word(tokens)?)?),
        DifferentialRequestFieldType::Zxid => DifferentialRequestArg::Zxid(zxid(&word(tokens)?)?),
        DifferentialRequestFieldType::Paths => DifferentialRequestArg::Paths(list(tokens, |token| match token {
            Word(word) if word == "null" => Ok(None),
            Word(string) | Quoted(string) => Ok(Some(string)),
            Bracket(_) => Err("expected a string in the list".to_owned()),
        })?),
        DifferentialRequestFieldType::Ops => {
            let mut ops = Vec::new();
            while tokens.next_if_eq(&Bracket('(')).is_some() {
                ops.push(op(&word(tokens)?, tokens)?);
                expect(tokens, ')')?;
            }
            DifferentialRequestArg::Ops(ops)
        }
    })
}

fn string(tokens: &mut DifferentialTokenStream) -> Result<Option<String>, String> {
    match tokens.next() {
        Some(Word(word)) if word == "null" => Ok(None),
        Some(Word(string) | Quoted(string)) => Ok(Some(string)),
        other => Err(format!("expected a string, found {other:?}")),
    }
}

fn data(tokens: &mut DifferentialTokenStream) -> Result<Option<Vec<u8>>, String> {
    match tokens.next() {
        Some(Word(word)) if word == "null" => Ok(None),
        Some(Word(word)) => text::parse_data(&word).map(Some).ok_or(format!("invalid data {word}")),
        Some(Quoted(string)) => Ok(Some(string.into_bytes())),
        other => Err(format!("expected data, found {other:?}")),
    }
}

fn acl(tokens: &mut DifferentialTokenStream) -> Result<Option<Vec<Acl>>, String> {
    if tokens.next_if_eq(&Word("open".to_owned())).is_some() {
        return Ok(Some(Acl::open()));
    }
    list(tokens, |token| match token {
        Word(entry) | Quoted(entry) => {
            text::parse_acl_entry(&entry).ok_or(format!("expected scheme:id:perms, found {entry}"))
        }
        Bracket(_) => Err("expected an ACL entry".to_owned()),
    })
}

fn list<T>(
    tokens: &mut DifferentialTokenStream,
    element: impl Fn(DifferentialScriptToken) -> Result<T, String>,
) -> Result<Option<Vec<T>>, String> {
    if tokens.next_if_eq(&Word("null".to_owned())).is_some() {
        return Ok(None);
    }
    expect(tokens, '[')?;
    let mut elements = Vec::new();
    loop {
        match tokens.next() {
            Some(Bracket(']')) => return Ok(Some(elements)),
            Some(token) => elements.push(element(token)?),
            None => return Err("a list is not closed".to_owned()),
        }
    }
}

fn zxid(word: &str) -> Result<DifferentialScriptZxid, String> {
    match word.strip_prefix('+') {
        _ if word == "seen" => Ok(DifferentialScriptZxid::Seen),
        Some(count) => number(count).map(DifferentialScriptZxid::After),
        None => number(word).map(DifferentialScriptZxid::Exactly),
    }
}

fn word(tokens: &mut DifferentialTokenStream) -> Result<String, String> {
    match tokens.next() {
        Some(Word(word)) => Ok(word),
        other => Err(format!("expected a word, found {other:?}")),
    }
}

fn expect(tokens: &mut DifferentialTokenStream, bracket: char) -> Result<(), String> {
    match tokens.next() {
        Some(Bracket(found)) if found == bracket => Ok(()),
        other => Err(format!("expected {bracket}, found {other:?}")),
    }
}

fn number<T: std::str::FromStr<Err: std::fmt::Display>>(word: &str) -> Result<T, String> {
    word.parse().map_err(|error| format!("{word}: {error}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    const LINES: &[&str] = &[
        "a connect",
        "a connect timeout=1 seen=+5 password=null readonly=absent",
        "b resume seen=seen password=wrong readonly=7",
        "a create /x \"da ta\" [world:anyone:cdrwa digest:bob:x:r ip:127.0.0.1/32:0] ephemeral_sequential",
        "a createTTL \"/\\u{1}\\\"\\\\\" 100*x null 77 -5",
        "a xid=-7 cut=3 setData null null -2 &",
        "a multi (create / 0x00ff [] persistent) (create / \"\" open ttl) (check \"\" any)",
        "a multi",
        "a setWatches2 +3 [/a null \"null\"] [] null [\"&\"] []",
        "a op 77 0x01",
        "!null-lists a setWatches +0 null null null",
        "a exists \"watch\" watch",
        "a await 2",
        "a drop",
    ];

    #[test]
    fn step_round_trips_through_text() {
        for line in LINES {
            assert_eq!(step(line, 1).unwrap().to_string(), *line);
        }
    }

    #[test]
    fn invalid_steps_are_rejected() {
        for (line, reason) in [
            ("a", "expected a word"),
            ("a fly /x", "unknown operation fly"),
            ("a check /x 1", "in a multi"),
            ("a delete /x", "expected a word"),
            ("a delete /x 1 2", "unexpected trailing"),
            ("a delete \"/x 1", "not closed"),
            ("a create /x 5 open 0", "invalid data"),
            ("a connect speed=1", "unknown connect option speed"),
        ] {
            let error = step(line, 1).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
        assert!(script("a ping\n\n# fine\na fly").unwrap_err().starts_with("line 4: "));
    }

    #[test]
    fn settings_come_from_the_script() {
        let read = script("server tickTime=5\na ping\n").unwrap();
        assert_eq!(read.settings, [("tickTime".to_owned(), "5".to_owned())]);
        assert_eq!((read.steps.len(), read.steps[0].line), (1, 2));
        assert_eq!(script(&read.to_string()).unwrap().settings, read.settings);
    }
}
