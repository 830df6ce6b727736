//! Maps Kerberos principals to ACL IDs, following ZooKeeper's rules.

use std::str::FromStr;

use regex_lite::Regex;

/// Settings for mapping a principal such as `kafka/host1@EXAMPLE.ORG` to a `sasl` ID. By default it is unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrincipalMapping {
    /// `security.auth_to_local`: the rules that produce the short name.
    pub rules: AuthToLocal,
    /// `kerberos.removeHostFromPrincipal`: omit the host from the ID.
    pub remove_host: bool,
    /// `kerberos.removeRealmFromPrincipal`: omit the realm from the ID.
    pub remove_realm: bool,
}

/// A list of `auth_to_local` rules, such as `RULE:[2:$1@$0](.*@OTHER.ORG)s/@.*// DEFAULT`. The first matching rule
/// wins. The default list is `DEFAULT`, which matches the default realm of `krb5.conf`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthToLocal(Vec<AuthToLocalRule>);

/// An error from parsing `auth_to_local` rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("rules of the forms DEFAULT and RULE:[parts:format](pattern)s/pattern/replacement/g")]
pub struct ParseAuthToLocalError;

#[derive(Clone, Debug, PartialEq, Eq)]
enum AuthToLocalRule {
    Default,
    Custom { parts: usize, format: String, filter: Option<ComparableRegex>, substitution: Option<RegexSubstitution> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct RegexSubstitution {
    from: ComparableRegex,
    to: String,
    is_global: bool,
}

#[derive(Clone, Debug)]
struct ComparableRegex(Regex);

impl PrincipalMapping {
    /// Returns the ID of `principal`. If no rule matches, the full principal is kept, so that a user from another realm
    /// cannot impersonate a local user of the same name.
    #[doc(hidden)]
    pub fn id(&self, principal: &str, default_realm: Option<&str>) -> String {
        let shortened = || {
            let parts = parts(principal)?;
            let short = self.rules.0.iter().find_map(|rule| rule.apply(&parts, default_realm))?;
            let host = parts.get(2).filter(|_| !self.remove_host).map_or_default(|host| format!("/{host}"));
            let realm = if self.remove_realm { String::new() } else { format!("@{}", parts[0]) };
            (!short.is_empty() && !short.contains(['/', '@'])).then(|| format!("{short}{host}{realm}"))
        };
        shortened().unwrap_or_else(|| principal.to_owned())
    }
}

/// Returns the host part of `service/host@REALM`.
pub(crate) fn host_of(principal: &str) -> Option<&str> {
    parts(principal)?.get(2).copied()
}

/// Splits a principal into realm, name and optional host. Returns `None` if it has no realm, more parts, or escaped
/// characters.
fn parts(principal: &str) -> Option<Vec<&str>> {
    let (name, realm) = principal.split_once('@')?;
    let parts: Vec<&str> = std::iter::once(realm).chain(name.split('/')).collect();
    (parts.len() <= 3 && !principal.contains('\\')).then_some(parts)
}

impl Default for AuthToLocal {
    fn default() -> Self {
        AuthToLocal(vec![AuthToLocalRule::Default])
    }
}

impl FromStr for AuthToLocal {
    type Err = ParseAuthToLocalError;

    fn from_str(text: &str) -> Result<Self, ParseAuthToLocalError> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            rules.push(AuthToLocalRule::take(&mut rest).ok_or(ParseAuthToLocalError)?);
            rest = rest.trim_start();
        }
        Ok(AuthToLocal(rules))
    }
}

impl AuthToLocalRule {
    fn take(rest: &mut &str) -> Option<Self> {
        if consume(rest, "DEFAULT") {
            return Some(AuthToLocalRule::Default);
        }
        *rest = rest.strip_prefix("RULE:[")?;
        let (parts, format) = (take_until(rest, ':')?.parse().ok()?, take_until(rest, ']')?.to_owned());
        let pattern = |text: &str| Regex::new(&escape_quoted(text)).ok().map(ComparableRegex);
        let filter =
            if consume(rest, "(") { Some(pattern(&format!("^(?:{})$", take_until(rest, ')')?))?) } else { None };
        let substitution = if consume(rest, "s/") {
            let (from, to) = (pattern(take_until(rest, '/')?)?, take_until(rest, '/')?.to_owned());
            Some(RegexSubstitution { from, to, is_global: consume(rest, "g") })
        } else {
            None
        };
        Some(AuthToLocalRule::Custom { parts, format, filter, substitution })
    }

    fn apply(&self, principal: &[&str], default_realm: Option<&str>) -> Option<String> {
        let AuthToLocalRule::Custom { parts, format, filter, substitution } = self else {
            return (Some(principal[0]) == default_realm).then(|| principal[1].to_owned());
        };
        let name = expand_placeholders(format, |number| principal.get(number).copied());
        if *parts != principal.len() - 1 || filter.as_ref().is_some_and(|filter| !filter.0.is_match(&name)) {
            return None;
        }
        let Some(RegexSubstitution { from, to, is_global }) = substitution else { return Some(name) };
        let to = |groups: &regex_lite::Captures<'_>| {
            expand_placeholders(to, |number| groups.get(number).map(|group| group.as_str()))
        };
        // For `replacen`, a limit of 0 replaces all matches.
        Some(from.0.replacen(&name, usize::from(!is_global), to).into_owned())
    }
}

/// Replaces each `\Q…\E` of a Java pattern, which `regex_lite` does not support, with the escaped text.
fn escape_quoted(mut pattern: &str) -> String {
    let mut escaped = String::new();
    while let Some(before) = take_until(&mut pattern, '\\') {
        escaped.push_str(before);
        if consume(&mut pattern, "Q") {
            let (literal, rest) = pattern.split_once(r"\E").unwrap_or((pattern, ""));
            escaped.push_str(&regex_lite::escape(literal));
            pattern = rest;
        } else {
            escaped.push_str(if consume(&mut pattern, r"\") { r"\\" } else { r"\" });
        }
    }
    escaped + pattern
}

/// Substitutes the placeholders `$0` to `$9` in `format`.
fn expand_placeholders<'a>(format: &str, value: impl Fn(usize) -> Option<&'a str>) -> String {
    let mut pieces = format.split('$');
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_at_checked(1).and_then(|(digit, rest)| Some((digit.parse().ok()?, rest))) {
            Some((number, rest)) => filled.extend([value(number).unwrap_or_default(), rest]),
            None => filled.extend(["$", piece]),
        }
    }
    filled
}

fn consume(rest: &mut &str, word: &str) -> bool {
    rest.strip_prefix(word).inspect(|after| *rest = after).is_some()
}

fn take_until<'a>(rest: &mut &'a str, end: char) -> Option<&'a str> {
    let (before, after) = rest.split_once(end)?;
    *rest = after;
    Some(before)
}

impl PartialEq for ComparableRegex {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for ComparableRegex {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_shortened_only_by_a_matching_rule() -> Result<(), ParseAuthToLocalError> {
        let rules = "RULE:[1:$1@$0](.*@FRIEND)s/@.*// RULE:[2:$1;$2](.*;admin)s/(.*);.*/$1_root/\n\
            RULE:[1:$1](a-.*)s/-/_/g DEFAULT";
        let names = PrincipalMapping { rules: rules.parse()?, remove_host: true, remove_realm: true };
        for (principal, id) in [
            ("kafka/host@HERE", "kafka"),
            ("ann@FRIEND", "ann"),
            ("ann/admin@HERE", "ann_root"),
            ("a-b-c@HERE", "a_b_c"),
            ("ann@FRIENDLY", "ann@FRIENDLY"),
            ("ann/a/b@HERE", "ann/a/b@HERE"),
            (r"ann\/b@HERE", r"ann\/b@HERE"),
        ] {
            assert_eq!(names.id(principal, Some("HERE")), id);
            assert_eq!(PrincipalMapping::default().id(principal, Some("HERE")), principal);
        }
        for bad in ["RULE", "RULE:[x:$1]", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/b", "DEFAULTS"] {
            assert_eq!(bad.parse::<AuthToLocal>(), Err(ParseAuthToLocalError), "{bad}");
        }
        Ok(())
    }

    /// Regression test: a rule with Java's `\Q…\E` stopped the server.
    #[test]
    fn patterns_can_quote_literal_text() -> Result<(), ParseAuthToLocalError> {
        let rules = r"RULE:[1:$1@$0](.*@\QA.ORG\E$)s/@\QA.ORG// RULE:[1:$1](\\Q.)";
        let names = PrincipalMapping { rules: rules.parse()?, remove_host: true, remove_realm: true };
        assert_eq!(names.id("ann@A.ORG", None), "ann");
        assert_eq!(names.id("ann@AXORG", None), "ann@AXORG");
        Ok(())
    }
}
