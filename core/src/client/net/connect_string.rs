//! Parser for connect strings (`host:port,host:port/chroot`). Suggests corrections for common mistakes.

use std::net::Ipv6Addr;

use crate::client::Error;
use crate::client::chroot::Chroot;
use crate::wire::HostPort;

/// Port used for a host that does not specify one.
const DEFAULT_PORT: u16 = 2181;

/// Parses a connect string into at least one host and a chroot.
///
/// # Errors
/// Fails if the string is invalid. The message suggests a correction where possible.
pub(crate) fn parse(text: &str) -> Result<(Vec<HostPort>, Chroot), Error> {
    parse_strict(text).map_err(|reason| {
        let hint = suggestion(text).map_or_default(|suggestion| format!("; did you mean {suggestion}"));
        Error::invalid(format_args!("cannot connect to {text:?}: {reason}{hint}"))
    })
}

fn parse_strict(text: &str) -> Result<(Vec<HostPort>, Chroot), String> {
    if let Some((scheme, _)) = text.split_once("://") {
        return Err(format!("the {}:// prefix is not allowed", scheme.trim()));
    }
    let (hosts, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
    let chroot = chroot.trim_end();
    if chroot.contains(',') {
        // A comma is legal in a chroot, and `Client::chroot` accepts it. In a connect string it almost always starts
        // another host.
        return Err("the chroot must appear once, after the last host".to_owned());
    }
    let hosts = hosts.split(',').map(str::trim).filter(|host| !host.is_empty());
    let hosts: Vec<HostPort> = hosts.map(parse_host).collect::<Result<_, _>>()?;
    if hosts.is_empty() {
        return Err("no host given".to_owned());
    }
    let root = Chroot::root();
    let chroot = if chroot.is_empty() { root } else { root.nested(chroot).map_err(|error| error.to_string())? };
    Ok((hosts, chroot))
}

fn parse_host(text: &str) -> Result<HostPort, String> {
    if text.contains(|letter: char| letter.is_whitespace() || letter == ';') {
        return Err("hosts must be separated by commas".to_owned());
    }
    let bad = || format!("{text:?} is not host, host:port or [address]:port");
    let (host, port) = if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']').ok_or_else(bad)?;
        (host, if after.is_empty() { None } else { Some(after.strip_prefix(':').ok_or_else(bad)?) })
    } else if text.matches(':').count() > 1 {
        if split_ipv6_port(text).is_some() {
            return Err(format!("{text:?} is ambiguous: an IPv6 address with a port needs brackets"));
        }
        if !is_ipv6_address(text) {
            return Err(format!("{text:?} has more than one port"));
        }
        (text, None)
    } else {
        text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port)))
    };
    if host.is_empty() {
        return Err(format!("{text:?} has no host before its port"));
    }
    if host.contains(['"', '\'', '=', '@', '?', '\\', '[', ']']) {
        return Err(bad());
    }
    let port =
        port.map_or(Ok(DEFAULT_PORT), |port| parse_port(port).ok_or_else(|| format!("{port:?} is not a port")))?;
    Ok(HostPort { host: host.to_owned(), port })
}

fn parse_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port != 0)
}

/// Splits an unbracketed IPv6 address from a suffix that looks like a port. `::1:2181` is itself a valid address, but
/// the user almost certainly meant `[::1]:2181`.
fn split_ipv6_port(text: &str) -> Option<(&str, &str)> {
    let (address, port) = text.rsplit_once(':')?;
    let is_port = port.len() >= 4 && port.bytes().all(|digit| digit.is_ascii_digit()) && parse_port(port).is_some();
    (is_port && is_ipv6_address(address)).then_some((address, port))
}

/// Returns `true` for an IPv6 address without brackets, which may have a zone suffix such as `%eth0`.
fn is_ipv6_address(text: &str) -> bool {
    text.split_once('%').map_or(text, |(address, _zone)| address).parse::<Ipv6Addr>().is_ok()
}

/// Returns a corrected version of an invalid connect string, if the correction parses.
fn suggestion(text: &str) -> Option<String> {
    let text = text.trim().trim_matches(['"', '\'']);
    let text = text.split_once("://").map_or(text, |(_scheme, rest)| rest);
    let (mut hosts, mut chroot) = (Vec::new(), "");
    let is_separator = |letter: char| matches!(letter, ',' | ';') || letter.is_whitespace();
    for part in text.split(is_separator) {
        let (host, path) = part.split_at(part.find('/').unwrap_or(part.len()));
        let path = path.trim_end_matches('/');
        if !path.is_empty() {
            if !chroot.is_empty() && chroot != path {
                return None;
            }
            chroot = path;
        }
        match split_ipv6_port(host) {
            _ if host.is_empty() => {}
            Some((address, port)) => hosts.push(format!("[{address}]:{port}")),
            None => hosts.push(host.to_owned()),
        }
    }
    let suggestion = hosts.join(",") + chroot;
    parse_strict(&suggestion).is_ok().then_some(suggestion)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn hosts(text: &str) -> Vec<String> {
        parse(text).unwrap().0.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn parses_valid_and_rejects_invalid_connect_strings() {
        assert_eq!(hosts("a"), ["a:2181"]);
        assert_eq!(hosts(" a:1, b:2,"), ["a:1", "b:2"]);
        assert_eq!(hosts("[::1]:7,[fe80::2],::3"), ["[::1]:7", "[fe80::2]:2181", "[::3]:2181"]);
        assert_eq!(hosts("fe80::2%eth0"), ["[fe80::2%eth0]:2181"]);
        assert_eq!(hosts("2001:db8:0:0:0:0:0:2181"), ["[2001:db8:0:0:0:0:0:2181]:2181"]);
        assert_eq!(parse("a/x/y").unwrap().1, Chroot::root().nested("/x/y").unwrap());
        assert_eq!(parse("localhost:2181/").unwrap().1, Chroot::root());
        let bad = ["", ",", "/x", "a:b", "a:0", "a:70000", ":1", "[::1", "[::1]1", "a/x//y", "a/x/"];
        let no_address = ["a:b:c", "h:1:2", "zk:2181:app", "::1:x"];
        for text in bad.into_iter().chain(no_address) {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    /// Regression test: a chroot after each host was parsed as one chroot containing a comma, so every operation failed
    /// with NONODE. `::1:2181` was parsed as an address without a port.
    #[test]
    fn common_mistakes_are_rejected_with_a_suggestion() {
        for (input, reason, corrected) in [
            ("h1/app,h2/app", "the chroot must appear once", "h1,h2/app"),
            ("h1:2181/app,h2:2181", "the chroot must appear once", "h1:2181,h2:2181/app"),
            ("zk://h1:2181,h2:2181/app", "zk:// prefix is not allowed", "h1:2181,h2:2181/app"),
            ("http://localhost:2181/", "http:// prefix is not allowed", "localhost:2181"),
            ("::1:2181", "needs brackets", "[::1]:2181"),
            ("fe80::2%eth0:2182", "needs brackets", "[fe80::2%eth0]:2182"),
            ("2001:db8::7:12181,h2", "needs brackets", "[2001:db8::7]:12181,h2"),
            ("h1:2181 h2:2181", "separated by commas", "h1:2181,h2:2181"),
            ("h1:2181; h2:2181/app", "separated by commas", "h1:2181,h2:2181/app"),
            ("\"h1:2181,h2:2181\"", "is not host, host:port or [address]:port", "h1:2181,h2:2181"),
            ("h1:2181/app/", "the chroot \"/app/\"", "h1:2181/app"),
        ] {
            let message = parse(input).unwrap_err().to_string();
            assert!(
                message.contains(reason) && message.ends_with(&format!("; did you mean {corrected}")),
                "{input}: {message}"
            );
        }
        for (input, reason) in [
            ("h1:2888:3888", "\"h1:2888:3888\" has more than one port"),
            ("h1:65536", "\"65536\" is not a port"),
            ("h1:,h2", "\"\" is not a port"),
            (":2181", "\":2181\" has no host before its port"),
            ("h1/a,h2/b", "the chroot must appear once, after the last host"),
            ("", "no host given"),
        ] {
            let message = parse(input).unwrap_err().to_string();
            assert_eq!(message, format!("cannot connect to {input:?}: {reason}"));
        }
    }
}
