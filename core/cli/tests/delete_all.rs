//! Tests `deleteall` and `setAcl -R` while another client modifies the same subtree.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use menagerie_core::wire::{Acl, CreateMode, OpCode, Perms};

use crate::cli_fixture::CliFixture;

/// `deleteall` batches deletes in a `multi`, which fails as a whole if one znode is already gone.
#[tokio::test(flavor = "multi_thread")]
async fn deleteall_tolerates_concurrent_deletes() {
    let shell = CliFixture::start().await;
    let client = shell.client().await;
    for path in ["/t", "/t/a", "/t/b", "/t/b/c", "/t/d"] {
        client.create(path, "", CreateMode::Persistent).await.unwrap();
    }
    let other = client.clone();
    let before_op = async move {
        for path in ["/t/b/c", "/t/b"] {
            other.delete(path, -1).await.unwrap();
        }
    };
    let output = shell.run_raced("deleteall /t", (OpCode::Multi, "/t"), before_op).await;
    assert!(output.status.success(), "{output:?}");
    assert_eq!(client.get_children("/").await.unwrap(), ["zookeeper"]);
}

/// Regression test: `setAcl -R` stopped at a znode that another client had deleted, and the rest kept their old ACLs.
#[tokio::test(flavor = "multi_thread")]
async fn recursive_set_acl_tolerates_concurrent_deletes() {
    let shell = CliFixture::start().await;
    let client = shell.client().await;
    for path in ["/t", "/t/a", "/t/b"] {
        client.create(path, "", CreateMode::Persistent).await.unwrap();
    }
    let other = client.clone();
    let before_op = async move { other.delete("/t/a", -1).await.unwrap() };
    let set_acl = "setAcl -R /t world:anyone:cdrwa,ip:10.0.0.7:r";
    let output = shell.run_raced(set_acl, (OpCode::SetAcl, "/t/a"), before_op).await;
    assert!(output.status.success(), "{output:?}");
    assert!(client.exists("/t/a").await.unwrap().is_none(), "the concurrent delete did not run");
    let (acl, _) = client.get_acl("/t/b").await.unwrap();
    assert!(acl.contains(&Acl::ip(Perms::READ, "10.0.0.7")), "{acl:?}");
}

/// Regression test: in a script, `deleteall /t/$ID` with an unset variable deleted `/t`. `zkCli.sh` refuses that path.
#[tokio::test(flavor = "multi_thread")]
async fn scripts_cannot_write_to_a_path_with_a_trailing_slash() {
    let shell = CliFixture::start().await;
    shell.run("create /t", 0);
    for args in ["deleteall /t/", "delete /t/", "set /t/ data", "setAcl -R /t/ world:anyone:r", "mv /t/ /u"] {
        shell.run(args, 2);
    }
    shell.run_all(&["ls /t/", "create -s /t/", "deleteall /t"]);
}
