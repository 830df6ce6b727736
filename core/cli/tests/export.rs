//! Tests `export`, `import` and `diff` when the connection is lost or the session lacks permissions.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::path::Path;

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::{CreateMode, OpCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::program::menagerie;

/// More znodes than `export` prefetches before it opens the file.
const ZNODES: usize = 40;

/// Proxies connections to `server`, and drops the connection instead of forwarding `getACL` request number `ZNODES`.
async fn proxy(listener: TcpListener, server: String) {
    let mut acl_reads = 0;
    while let Ok((client, _)) = listener.accept().await {
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(&server).await.unwrap().into_split();
        let replies = tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
        while let Ok(length) = from_client.read_u32().await {
            let mut frame = vec![0; length as usize];
            from_client.read_exact(&mut frame).await.unwrap();
            if frame[4..8] == OpCode::GetAcl.code().to_be_bytes() {
                acl_reads += 1;
                if acl_reads == ZNODES {
                    break;
                }
            }
            to_server.write_all(&[&length.to_be_bytes()[..], &frame].concat()).await.unwrap();
        }
        replies.abort();
    }
}

/// Runs `menagerie cli` with `args` in `directory`, and checks its exit code.
fn assert_exit_code(server: &Server, directory: &Path, args: &str, code: i32) {
    let mut command = menagerie();
    command.current_dir(directory).args(["cli", "--server", &server.connect_string()]).args(args.split(' '));
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{args}: {output:?}");
}

/// Regression test: `export -f` emptied the file before the walk, so a connection loss destroyed the previous export.
#[tokio::test(flavor = "multi_thread")]
async fn failed_export_keeps_the_previous_file() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    let client = Client::connect(server.connect_string()).await.unwrap();
    for number in 0..ZNODES {
        client.create(&format!("/n{number}"), "", CreateMode::Persistent).await.unwrap();
    }
    let file = home.path().join("all.jsonl");
    std::fs::write(&file, "previous").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(proxy(listener, server.connect_string()));
    let mut command = menagerie();
    command.current_dir(home.path()).args(["cli", "--server", &address, "export", "-f", "/", "all.jsonl"]);
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "previous");
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 1, "the temporary file must be removed");
}

/// Regression test: `import` wrote the masked digest `bob:x` into ACLs and reported success, which locked out `bob`.
#[tokio::test(flavor = "multi_thread")]
async fn import_never_writes_a_masked_digest() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    std::fs::write(home.path().join("bob"), "bob:secret\n").unwrap();
    for (args, code) in [
        ("--auth-file bob create /a old auth::cdrwa,world:anyone:r", 0),
        // This session has no admin permission, so the server masks the digest.
        ("export /a a.jsonl", 0),
        ("import a.jsonl", 0),
        ("--auth-file bob import -o a.jsonl", 1),
        ("--auth-file bob set /a new", 0),
        ("import a.jsonl /b", 1),
        ("stat /b", 1),
    ] {
        assert_exit_code(&server, home.path(), args, code);
    }
}

/// Regression test: without read permission, `export -f` replaced the previous export with one that had no znodes.
#[tokio::test(flavor = "multi_thread")]
async fn denied_export_keeps_the_previous_file() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in ["create /a data", "export /a a.jsonl", "setAcl /a world:anyone:a"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let file = home.path().join("a.jsonl");
    let previous = std::fs::read_to_string(&file).unwrap();
    assert_exit_code(&server, home.path(), "export -f /a a.jsonl", 1);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), previous);
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 1, "the temporary file must be removed");
}

/// Regression test: `diff` exited with 0 for ACLs with different passwords, because the server masks both as `bob:x`.
#[tokio::test(flavor = "multi_thread")]
async fn diff_does_not_treat_masked_digests_as_equal() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    std::fs::write(home.path().join("one"), "bob:one\n").unwrap();
    std::fs::write(home.path().join("two"), "bob:two\n").unwrap();
    for (args, code) in [
        ("--auth-file one create /a data auth::cdrwa,world:anyone:r", 0),
        ("--auth-file one create /same data auth::cdrwa,world:anyone:r", 0),
        ("--auth-file two create /other data auth::cdrwa,world:anyone:r", 0),
        ("--auth-file one diff /a /same", 0),
        ("diff /a /other", 1),
    ] {
        assert_exit_code(&server, home.path(), args, code);
    }
}

/// Regression test: `import` counted a znode as unchanged if only its ACL differed, and twice if its data differed too.
#[tokio::test(flavor = "multi_thread")]
async fn import_counts_each_existing_znode_once() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in [
        "create /a",
        "create /a/acl",
        "create /a/both",
        "export /a a.jsonl",
        "setAcl /a/acl world:anyone:rwa",
        "setAcl /a/both world:anyone:rwa",
        "set /a/both new",
    ] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    for (flags, expected) in [
        (&[][..], "created 0 znodes, 0 bytes\n1 unchanged\n2 conflicting with existing znodes (-o overwrites them)\n"),
        (&["-n", "-o"][..], "would have created 0 znodes, 0 bytes\n2 overwritten\n1 unchanged\n"),
        (&["-o"][..], "created 0 znodes, 0 bytes\n2 overwritten\n1 unchanged\n"),
        (&[][..], "created 0 znodes, 0 bytes\n3 unchanged\n"),
    ] {
        let mut command = menagerie();
        command.current_dir(home.path()).args(["cli", "--server", &server.connect_string(), "import"]);
        let output = command.args(flags).arg("a.jsonl").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{flags:?}: {output:?}");
    }
}

/// Regression test: `import -n` counted znodes as created although their parent has a masked digest and is not created.
#[tokio::test(flavor = "multi_thread")]
async fn dry_run_fails_the_descendants_of_a_missing_masked_znode() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    std::fs::write(home.path().join("bob"), "bob:secret\n").unwrap();
    for args in [
        "create /a",
        "--auth-file bob create /a/masked old auth::cdrwa,world:anyone:r",
        "--auth-file bob create /a/masked/child",
        "create /a/masked/child/grandchild",
        "create /a/sibling",
        "export /a a.jsonl",
    ] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    for (flags, expected) in [
        (&["-n"][..], "would have created 2 znodes, 0 bytes\n3 failed\n"),
        (&[][..], "created 2 znodes, 0 bytes\n3 failed\n"),
    ] {
        let mut command = menagerie();
        command.current_dir(home.path()).args(["cli", "--server", &server.connect_string(), "import"]);
        let output = command.args(flags).args(["a.jsonl", "/b"]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{flags:?}: {output:?}");
    }
}
