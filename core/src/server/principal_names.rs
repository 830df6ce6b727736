//! From a Kerberos principal to the name that access lists have for it, by ZooKeeper's rules.

use std::str::FromStr;

use regex_lite::Regex;

/// How a principal such as `kafka/host1@EXAMPLE.ORG` becomes an id of the scheme `sasl`. By default it stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrincipalNames {
    /// `security.auth_to_local`: what becomes of the first part.
    pub rules: AuthToLocal,
    /// `kerberos.removeHostFromPrincipal`.
    pub remove_host: bool,
    /// `kerberos.removeRealmFromPrincipal`.
    pub remove_realm: bool,
}

/// Rules such as `RULE:[2:$1@$0](.*@OTHER.ORG)s/@.*// DEFAULT`, of which the first that applies counts. `DEFAULT`, which is also the default,
/// applies to the default realm of `krb5.conf`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthToLocal(Vec<Rule>);

/// A text that is no list of rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("rules of the forms DEFAULT and RULE:[parts:format](pattern)s/pattern/replacement/g")]
pub struct BadRule;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Rule {
    Default,
    Custom { parts: usize, format: String, only: Option<Pattern>, substitution: Option<Substitution> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Substitution {
    from: Pattern,
    to: String,
    is_global: bool,
}

#[derive(Clone, Debug)]
struct Pattern(Regex);

impl PrincipalNames {
    /// The id of a principal. One to which no rule applies keeps its whole name: `ann` of another realm never becomes the `ann` of this one.
    pub fn id(&self, principal: &str, default_realm: Option<&str>) -> String {
        let shortened = || {
            let parts = parts(principal)?;
            let short = self.rules.0.iter().find_map(|rule| rule.apply(&parts, default_realm))?;
            let host = parts.get(2).filter(|_| !self.remove_host).map(|host| format!("/{host}")).unwrap_or_default();
            let realm = if self.remove_realm { String::new() } else { format!("@{}", parts[0]) };
            (!short.is_empty() && !short.contains(['/', '@'])).then(|| format!("{short}{host}{realm}"))
        };
        shortened().unwrap_or_else(|| principal.to_owned())
    }
}

/// The host in `service/host@REALM`.
pub(super) fn host_of(principal: &str) -> Option<&str> {
    parts(principal)?.get(2).copied()
}

/// The realm, the name, and the host if there is one. `None` for more parts, and for escaped characters.
fn parts(principal: &str) -> Option<Vec<&str>> {
    let (name, realm) = principal.split_once('@')?;
    let parts: Vec<&str> = std::iter::once(realm).chain(name.split('/')).collect();
    (parts.len() <= 3 && !principal.contains('\\')).then_some(parts)
}

impl Default for AuthToLocal {
    fn default() -> Self {
        AuthToLocal(vec![Rule::Default])
    }
}

impl FromStr for AuthToLocal {
    type Err = BadRule;

    fn from_str(text: &str) -> Result<Self, BadRule> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            rules.push(Rule::take(&mut rest).ok_or(BadRule)?);
            rest = rest.trim_start();
        }
        Ok(AuthToLocal(rules))
    }
}

impl Rule {
    fn take(rest: &mut &str) -> Option<Self> {
        if skip(rest, "DEFAULT") {
            return Some(Rule::Default);
        }
        *rest = rest.strip_prefix("RULE:[")?;
        let (parts, format) = (until(rest, ':')?.parse().ok()?, until(rest, ']')?.to_owned());
        let pattern = |text: &str| Regex::new(text).ok().map(Pattern);
        let only = if skip(rest, "(") { Some(pattern(&format!("^(?:{})$", until(rest, ')')?))?) } else { None };
        let substitution = if skip(rest, "s/") {
            let (from, to) = (pattern(until(rest, '/')?)?, until(rest, '/')?.to_owned());
            Some(Substitution { from, to, is_global: skip(rest, "g") })
        } else {
            None
        };
        Some(Rule::Custom { parts, format, only, substitution })
    }

    fn apply(&self, principal: &[&str], default_realm: Option<&str>) -> Option<String> {
        let Rule::Custom { parts, format, only, substitution } = self else {
            return (Some(principal[0]) == default_realm).then(|| principal[1].to_owned());
        };
        let name = fill(format, |number| principal.get(number).copied());
        if *parts != principal.len() - 1 || only.as_ref().is_some_and(|only| !only.0.is_match(&name)) {
            return None;
        }
        let Some(Substitution { from, to, is_global }) = substitution else { return Some(name) };
        let to = |groups: &regex_lite::Captures<'_>| fill(to, |number| groups.get(number).map(|group| group.as_str()));
        // A limit of 0 is none.
        Some(from.0.replacen(&name, usize::from(!is_global), to).into_owned())
    }
}

/// Puts values in the places of `$0` to `$9`.
fn fill<'a>(format: &str, value: impl Fn(usize) -> Option<&'a str>) -> String {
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

fn skip(rest: &mut &str, word: &str) -> bool {
    rest.strip_prefix(word).inspect(|behind| *rest = behind).is_some()
}

fn until<'a>(rest: &mut &'a str, end: char) -> Option<&'a str> {
    let (before, behind) = rest.split_once(end)?;
    *rest = behind;
    Some(before)
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Pattern {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_principals_that_a_rule_applies_to_are_shortened() -> Result<(), BadRule> {
        let rules = "RULE:[1:$1@$0](.*@FRIEND)s/@.*// RULE:[2:$1;$2](.*;admin)s/(.*);.*/$1_root/\nRULE:[1:$1](a-.*)s/-/_/g DEFAULT";
        let names = PrincipalNames { rules: rules.parse()?, remove_host: true, remove_realm: true };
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
            assert_eq!(PrincipalNames::default().id(principal, Some("HERE")), principal);
        }
        for bad in ["RULE", "RULE:[x:$1]", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/b", "DEFAULTS"] {
            assert_eq!(bad.parse::<AuthToLocal>(), Err(BadRule), "{bad}");
        }
        Ok(())
    }
}
