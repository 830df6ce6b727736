//! Tests for JAAS parsing and its error messages.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;

use super::*;

const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

fn is_login(jaas: &JaasConfig, section: &str, user: &str, password: &str) -> bool {
    jaas.login(section).unwrap() == DigestMd5Credentials::new(user.to_owned(), password.to_owned())
}

#[test]
fn parses_users_and_credentials() {
    let text = format!(
        r#"// for ZooKeeper
        Server {{ /* two
            lines */ {MODULE}
            user_super="admin//secret" / a comment, too
            user_bob="bob\"s\\ \163ecret";
        }};
        "Other Client" {{ {MODULE} username=bob1 password="x"; }};
        Client {{ {MODULE} password="" username="ann" ; }};"#
    );
    let jaas = JaasConfig::parse(&text).unwrap();
    let expected: SaslUsers = [("super", "admin//secret"), ("bob", "bob\"s\\ secret")].into_iter().collect();
    assert_eq!(jaas.users("Server").unwrap(), expected);
    assert!(is_login(&jaas, "Other Client", "bob1", "x") && is_login(&jaas, "Client", "ann", ""));
    assert_eq!(format!("{jaas:?}"), r#"{"Client", "Other Client", "Server"}"#);
}

#[test]
fn errors_name_the_missing_section_or_option() {
    let kerberos = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"/zk.keytab\"";
    let text =
        format!("Server {{ {MODULE} user=\"bob\"; }};\nClient {{ {MODULE} username=\"bob\"; }};\nK {{ {kerberos}; }};");
    let jaas = JaasConfig::parse(&text).unwrap();
    let message = |error: JaasError| error.to_string();
    assert_eq!(message(jaas.users("Server").unwrap_err()), "line 1: section `Server` has no user_NAME=\"PASSWORD\"");
    assert_eq!(message(jaas.login("Client").unwrap_err()), "line 2: section `Client` has no password");
    assert!(message(jaas.users("K").unwrap_err()).starts_with("line 3: section `K` has the module com.sun"));
    assert_eq!(message(jaas.users("X").unwrap_err()), "there is no section `X`; the file has Client, K, Server");
    assert_eq!(
        message(JaasConfig::default().users("X").unwrap_err()),
        "there is no section `X`; the file has no sections"
    );
}

#[test]
fn syntax_errors_give_the_line_and_hide_values() {
    let table = [
        ("Server {\n M required\n user_a=\"secret\"\n}", 4, "an option, or `;`"),
        ("Server {\n M required\n user_a=\"secret\";\n}", 4, "`;` after the `}`"),
        ("Server {\n M user_a=\"secret\";\n};", 2, "required, requisite"),
        ("Server\n M required;", 2, "`{` after"),
        ("Server { M required user_a=\"secret\n\"; };", 1, "a closing double quote"),
        ("Server { M required user_a \"secret\"; };", 1, "`=` after"),
        ("Server { M required user_a=; };", 1, "the value of an option"),
        ("Server { M required user_a=\"${secret}\"; };", 1, "a value without"),
        ("Server { };\nServer { };", 2, "a unique section name"),
        ("# secret", 1, "the name of a section"),
        ("/* secret", 1, "`*/`"),
    ];
    for (text, line, words) in table {
        let error = JaasConfig::parse(text).unwrap_err().to_string();
        assert!(error.starts_with(&format!("line {line}: expected {words}")), "{text:?}: {error}");
        assert!(!error.contains("secret"), "{error}");
    }
}

/// Regression test: a password with `${` was refused, although Java expands nothing without a closing brace.
#[test]
fn unclosed_property_reference_is_literal() {
    let jaas = JaasConfig::parse(r#"C { DigestLoginModule required username="u" password="a}b${c"; };"#).unwrap();
    assert!(is_login(&jaas, "C", "u", "a}b${c"));
}

/// Regression test: a `file:` prefix, which Java removes, reached the Kerberos library as an unknown type.
#[test]
fn file_prefix_of_a_keytab_is_removed() {
    let text = r#"K { Krb5LoginModule required useKeyTab=true keyTab="file:///k"
        useTicketCache=true ticketCache="file:/c"; };"#;
    let kerberos = JaasConfig::parse(text).unwrap().kerberos("K").unwrap();
    assert_eq!(kerberos.keytab, Some(PathBuf::from("/k")));
    assert_eq!(kerberos.ticket_cache, Some(PathBuf::from("/c")));
}

/// Regression test: a section with Kafka's `ScramLoginModule` was refused as not using passwords.
#[test]
fn scram_login_module_supplies_passwords() {
    let jaas = JaasConfig::parse(r#"S { ScramLoginModule required username="u" password="p" user_a="b"; };"#).unwrap();
    let expected: SaslUsers = [("a", "b")].into_iter().collect();
    assert_eq!(jaas.users("S").unwrap(), expected);
    assert!(is_login(&jaas, "S", "u", "p"));
}

proptest! {
    #[test]
    fn parse_never_panics(text in "([A-Za-z]{1,3}|[{};=\"/* \n\\\\]){0,60}") {
        let _ = JaasConfig::parse(&text);
    }

    #[test]
    fn quoted_passwords_round_trip(password in "[^\n\r$]{0,30}") {
        let quoted = password.replace('\\', "\\\\").replace('"', "\\\"");
        let jaas = JaasConfig::parse(&format!("C {{ {MODULE} username=\"u\" password=\"{quoted}\"; }};")).unwrap();
        prop_assert!(is_login(&jaas, "C", "u", &password));
    }
}

#[test]
fn login_module_selects_the_mechanism() {
    let text = r#"
        Keys { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/k" principal="zk/a@R"; };
        Cache { com.sun.security.auth.module.Krb5LoginModule required keyTab="/k" useTicketCache=true ticketCache="/c"; };
        Kafka { org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="b"; };"#;
    let jaas = JaasConfig::parse(text).unwrap();
    let keys = KerberosConfig { keytab: Some("/k".into()), ..KerberosConfig::default() };
    assert_eq!(jaas.kerberos("Keys"), Some(keys.principal("zk/a@R")));
    assert_eq!(
        jaas.kerberos("Cache"),
        Some(KerberosConfig { ticket_cache: Some("/c".into()), ..KerberosConfig::default() })
    );
    assert_eq!((jaas.kerberos("Kafka"), jaas.login("Kafka")), (None, Ok(DigestMd5Credentials::new("bob", "b"))));
}
