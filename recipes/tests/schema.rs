//! Tests that `Schema` rejects a write that violates a rule without sending it.

use std::assert_matches;

use crate::support::{TestResult, create_znode, start_with_client, start_with_proxy};
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::schema::Schema;
use menagerie_recipes::schema::SchemaCreateModeConstraint::{Must, MustNot};
use menagerie_recipes::{Error, Schema as ReexportedSchema};

fn schema_error<T: std::fmt::Debug>(outcome: Result<T, Error>) -> String {
    match outcome {
        Err(error @ Error::Schema { .. }) => error.to_string(),
        other => format!("{other:?}"),
    }
}

#[tokio::test]
async fn violations_are_rejected_before_any_request() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let root = create_znode(&service, "app").await?;
    let (lock, fixed, text) = (format!("{root}/lock-*"), format!("{root}/fixed"), format!("{root}/texts/**"));
    let schema = Schema::strict()
        .rule(&lock, |rule| rule.ephemeral(Must).sequential(Must))?
        .rule(&fixed, |rule| rule.ephemeral(MustNot).sequential(MustNot).deletable(false))?
        .rule(&format!("{root}/texts"), |rule| rule)?
        .rule(&text, |rule| rule.decodes::<String>(TextCodec))?;
    let checked = schema.on(&client);

    let at = |name: &str| format!("{root}/{name}");
    let violation = |name: &str, problem: &str, rule: &str| format!("{}: {problem}, by the rule for {rule}", at(name));
    let create = async |name: &str, mode| schema_error(checked.create(&at(name), "", mode).await);
    assert_eq!(create("lock-", CreateMode::Persistent).await, violation("lock-", "it must be ephemeral", &lock));
    assert_eq!(create("lock-", CreateMode::Ephemeral).await, violation("lock-", "it must be sequential", &lock));
    assert_eq!(create("fixed", CreateMode::Ephemeral).await, violation("fixed", "it must not be ephemeral", &fixed));
    let sequential = CreateMode::PersistentSequential;
    assert_eq!(create("fixed", sequential).await, violation("fixed", "it must not be sequential", &fixed));
    let other = create("other", CreateMode::Persistent).await;
    assert_eq!(other, violation("other", "writes are not allowed", "all other paths"));
    let bytes = &[0xff_u8][..];
    let garbled = checked.create(&at("texts/a"), bytes, CreateMode::Persistent).await;
    assert!(schema_error(garbled).starts_with(&format!("{}: payload: invalid utf-8", at("texts/a"))));
    assert!(schema_error(checked.set_data(&at("texts/a/b"), bytes, Version::Any).await).contains("invalid utf-8"));
    let deleted = checked.delete(&fixed, Version::Any).await;
    assert_eq!(schema_error(deleted), violation("fixed", "it must not be deleted", &fixed));
    // A transaction reports its first violation, and none of its operations is sent.
    let multi = checked.multi().check(&root, Version::Any).create(&at("texts"), "", CreateMode::Persistent);
    let multi = multi.delete(&fixed, Version::Any).set_data(&at("other"), "", Version::Any);
    assert_eq!(schema_error(multi.commit().await), violation("fixed", "it must not be deleted", &fixed));
    let writes = [OpCode::Create2, OpCode::SetData, OpCode::Delete, OpCode::Multi];
    assert_eq!(writes.map(|op| proxy.request_count(op)), [0; 4]);
    Ok(())
}

#[tokio::test]
async fn conforming_writes_are_applied() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "app").await?;
    let at = |name: &str| format!("{root}/{name}");
    // The first matching rule applies. Paths that match no rule are unrestricted.
    let schema = ReexportedSchema::new()
        .rule(&at("lock-*"), |rule| rule.ephemeral(Must).sequential(Must))?
        .rule(&at("*"), |rule| rule.ephemeral(MustNot).decodes::<String>(TextCodec))?;
    let checked = schema.on(&client);
    let lock = checked.create(&at("lock-"), &[0xff_u8][..], CreateMode::EphemeralSequential).await?;
    assert_eq!(lock.path, at("lock-0000000000"));
    checked.create(&at("text"), "a", CreateMode::Persistent).await?;
    assert_eq!(checked.set_data(&at("text"), "b", 0).await?.version, 1);
    checked.create(&at("text/below"), &[0xff_u8][..], CreateMode::Ephemeral).await?;
    let multi = checked.multi().check(&at("text"), 1).delete(&at("text/below"), Version::Any);
    let multi = multi.set_data(&at("text"), "c", 1).create(&at("more"), "", CreateMode::Persistent);
    assert_eq!(multi.commit().await?.len(), 4);
    assert_eq!(checked.client().get_data(&at("text")).await?.0, "c");
    checked.delete(&at("more"), Version::Any).await?;
    assert_eq!(service.children(&root).await?, ["lock-0000000000", "text"]);
    // Server errors are passed through unchanged.
    let refused = checked.delete(&at("more"), Version::Any).await;
    assert_matches!(refused, Err(Error::Client(error)) if error.is_no_node());
    assert_matches!(Schema::new().rule("no/pattern", |rule| rule), Err(Error::Invalid(_)));
    Ok(())
}

/// Regression test: the pattern `/*` also matched the root znode.
#[test]
fn star_does_not_match_the_root() -> TestResult {
    let data = menagerie_recipes::Bytes::new();
    let schema = Schema::strict().rule("/*", |rule| rule)?;
    assert!(schema.check_set_data("/", &data).is_err());
    assert!(schema.check_delete("/").is_err());
    assert!(schema.check_create("/", &data, CreateMode::Persistent).is_err());
    // A sequential create with the path `/` creates a child of the root.
    schema.check_create("/", &data, CreateMode::PersistentSequential)?;
    let root_only = Schema::strict().rule("/", |rule| rule)?;
    assert!(root_only.check_create("/", &data, CreateMode::PersistentSequential).is_err());
    for pattern in ["/", "/**"] {
        Schema::strict().rule(pattern, |rule| rule)?.check_set_data("/", &data)?;
    }
    Ok(())
}
