//! Tests `export`, `import` and other multi-step commands when the connection is lost or the session lacks permissions.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::path::Path;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::{CreateMode, OpCode, Perms};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::program::{menagerie, run_ok, stderr};

/// More znodes than `export` prefetches before it opens the file.
const ZNODES: usize = 40;

/// Proxies connections to `server`, and drops the connection instead of forwarding `op` request number `nth`. With a
/// `replacement`, forwards that request under the other opcode instead, so that the client cannot decode the reply.
pub(crate) async fn proxy(listener: TcpListener, server: String, op: OpCode, nth: usize, replacement: Option<OpCode>) {
    let requests = Arc::new(AtomicUsize::new(0));
    while let Ok((client, _)) = listener.accept().await {
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(&server).await.unwrap().into_split();
        let replies = tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
        let requests = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok(length) = from_client.read_u32().await {
                let mut frame = vec![0; length as usize];
                from_client.read_exact(&mut frame).await.unwrap();
                if frame[4..8] == op.code().to_be_bytes() && requests.fetch_add(1, Ordering::Relaxed) + 1 == nth {
                    let Some(replacement) = replacement else { break };
                    frame[4..8].copy_from_slice(&replacement.code().to_be_bytes());
                }
                to_server.write_all(&[&length.to_be_bytes()[..], &frame].concat()).await.unwrap();
            }
            replies.abort();
        });
    }
}

/// Runs `menagerie cli` with `args` in `directory`, and drops its connection at `op` request number `nth`.
async fn interrupted_output(server: &Server, directory: &Path, args: &str, op: OpCode, nth: usize) -> Output {
    proxied_output(directory, args, |listener| proxy(listener, server.connect_string(), op, nth, None)).await
}

/// Runs `menagerie cli` with `args` in `directory`. Runs `change` just before the first `op` request for `path`.
async fn raced_output(
    server: &Server,
    directory: &Path,
    args: &str,
    (op, path): (OpCode, &'static str),
    change: impl Future<Output = ()> + Send + 'static,
) -> Output {
    let proxy = |listener| crate::delete_all::proxy(listener, server.connect_string(), op, path, change);
    proxied_output(directory, args, proxy).await
}

/// Runs `menagerie cli` with `args` in `directory`, and lets `proxy` serve the port that it connects to.
async fn proxied_output<F>(directory: &Path, args: &str, proxy: impl FnOnce(TcpListener) -> F) -> Output
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(proxy(listener));
    let mut command = menagerie();
    command.current_dir(directory).args(["cli", "--server", &address]).args(args.split(' '));
    tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
}

/// Runs `menagerie cli` with `args` in `directory`, and checks its exit code.
fn assert_exit_code(server: &Server, directory: &Path, args: &str, code: i32) {
    checked_output(server, directory, args, code);
}

/// Like `assert_exit_code`, but also returns the output.
fn checked_output(server: &Server, directory: &Path, args: &str, code: i32) -> Output {
    let mut command = menagerie();
    command.current_dir(directory).args(["cli", "--server", &server.connect_string()]).args(args.split(' '));
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{args}: {output:?}");
    output
}

/// Regression test: `export PATH -` wrote a file named `-`, and `import -` read that file.
#[tokio::test(flavor = "multi_thread")]
async fn dash_is_not_a_file_name() {
    let (server, directory) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    assert!(checked_output(&server, directory.path(), "export / -", 0).stdout.starts_with(b"{\"export\":1"));
    assert!(!directory.path().join("-").exists());
    assert!(stderr(&checked_output(&server, directory.path(), "import -", 2)).contains("save it to a file first"));
}

/// Starts a server with a znode `/a` that anyone may read and only `bob` may change. The returned directory holds his
/// credentials in the file `bob`.
async fn start_with_protected_znode() -> (Server, tempfile::TempDir) {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    std::fs::write(home.path().join("bob"), "bob:secret\n").unwrap();
    assert_exit_code(&server, home.path(), "--auth-file bob create /a old auth::cdrwa,world:anyone:r", 0);
    (server, home)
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
    let output = interrupted_output(&server, home.path(), "export -f / all.jsonl", OpCode::GetAcl, ZNODES).await;
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "previous");
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 1, "the temporary file must be removed");
}

/// Regression test: if the root was deleted after it had been listed, `export -f` replaced the previous export with one
/// that had no znodes, and reported success.
#[tokio::test(flavor = "multi_thread")]
async fn export_of_a_deleted_root_keeps_the_previous_file() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    let client = Client::connect(server.connect_string()).await.unwrap();
    client.create("/a", "", CreateMode::Persistent).await.unwrap();
    let file = home.path().join("a.jsonl");
    std::fs::write(&file, "previous").unwrap();
    let delete = async move { client.delete("/a", -1).await.unwrap() };
    let output = raced_output(&server, home.path(), "export -f /a a.jsonl", (OpCode::GetAcl, "/a"), delete).await;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "previous");
}

/// Regression test: if the subtree was deleted during the walk, `export -f` replaced the previous export with the
/// znodes that it had read so far, and reported success.
#[tokio::test(flavor = "multi_thread")]
async fn export_of_a_subtree_deleted_midway_keeps_the_previous_file() {
    for is_recreated in [false, true] {
        let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
        let client = Client::connect(server.connect_string()).await.unwrap();
        for path in ["/a", "/a/x"] {
            client.create(path, "", CreateMode::Persistent).await.unwrap();
        }
        std::fs::write(home.path().join("a.jsonl"), "previous").unwrap();
        let delete = async move {
            // Let the server answer the reads of the root, which were forwarded earlier.
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            client.multi().delete("/a/x", -1).delete("/a", -1).commit().await.unwrap();
            if is_recreated {
                client.create("/a", "", CreateMode::Persistent).await.unwrap();
            }
        };
        let output =
            raced_output(&server, home.path(), "export -f /a a.jsonl", (OpCode::GetData, "/a/x"), delete).await;
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_eq!(std::fs::read_to_string(home.path().join("a.jsonl")).unwrap(), "previous");
    }
}

/// Regression test: `import` wrote the masked digest `bob:x` into ACLs and reported success, which locked out `bob`.
#[tokio::test(flavor = "multi_thread")]
async fn import_never_writes_a_masked_digest() {
    let (server, home) = start_with_protected_znode().await;
    for (args, code) in [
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

/// Regression test: `import` accepted an ephemeral znode in place of a persistent one, which then disappeared.
#[tokio::test(flavor = "multi_thread")]
async fn import_fails_an_existing_ephemeral_znode() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in ["create /a data", "export /a a.jsonl", "delete /a"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let client = Client::builder().hosts(server.connect_string()).connect().await.unwrap();
    client.create("/a", "data", CreateMode::Ephemeral).await.unwrap();
    for args in ["import a.jsonl", "import -n a.jsonl", "import -o a.jsonl"] {
        let output = checked_output(&server, home.path(), args, 1);
        assert!(stderr(&output).contains("/a already exists and is ephemeral"), "{args}: {output:?}");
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

/// Regression test: without admin permission, `export -f` replaced a restorable export with one with masked digests.
#[tokio::test(flavor = "multi_thread")]
async fn masked_export_keeps_the_previous_file() {
    let (server, home) = start_with_protected_znode().await;
    assert_exit_code(&server, home.path(), "--auth-file bob export /a a.jsonl", 0);
    let file = home.path().join("a.jsonl");
    let previous = std::fs::read_to_string(&file).unwrap();
    let message = stderr(&checked_output(&server, home.path(), "export -f /a a.jsonl", 1));
    assert!(message.contains("a.jsonl was not replaced: the server masked the digests in 1 ACL(s)"), "{message}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), previous);
    assert_exit_code(&server, home.path(), "export -f /a new.jsonl", 0);
}

/// Regression test: `import -o` overwrote the data of a znode with a masked digest, but reported it only as failed.
#[tokio::test(flavor = "multi_thread")]
async fn import_reports_overwritten_data_when_the_acl_fails() {
    let (server, home) = start_with_protected_znode().await;
    for args in ["export /a a.jsonl", "--auth-file bob set /a new"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let output = checked_output(&server, home.path(), "--auth-file bob import -o a.jsonl", 1);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "created 0 znodes, 0 bytes\n1 overwritten\n1 failed\n");
    assert!(stderr(&output).contains("its data was overwritten"), "{output:?}");
    let output = checked_output(&server, home.path(), "--auth-file bob import -o a.jsonl", 1);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "created 0 znodes, 0 bytes\n1 failed\n");
    assert!(!stderr(&output).contains("overwritten"), "{output:?}");
}

/// Regression test: an export that had skipped unreadable znodes looked complete, and `import` gave no warning.
#[tokio::test(flavor = "multi_thread")]
async fn import_warns_about_a_partial_export() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for (args, code) in [("create /a", 0), ("create /a/closed data world:anyone:a", 0), ("export /a a.jsonl", 1)] {
        assert_exit_code(&server, home.path(), args, code);
    }
    let text = std::fs::read_to_string(home.path().join("a.jsonl")).unwrap();
    assert_eq!(text.lines().last(), Some(r#"{"end":true,"znodes":1,"skipped":1}"#));
    let message = stderr(&checked_output(&server, home.path(), "import a.jsonl /b", 0));
    assert!(message.contains("warning: a.jsonl is a partial export: it lacks 1 unreadable znode(s)"), "{message}");
}

/// Regression test: a repeated import reported a conflict, because the server masked the digest of the existing ACL.
#[tokio::test(flavor = "multi_thread")]
async fn import_resumes_without_admin_permission() {
    let (server, home) = start_with_protected_znode().await;
    for args in ["--auth-file bob export /a a.jsonl", "import a.jsonl /b"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    for args in ["import a.jsonl /b", "import -o a.jsonl /b"] {
        let output = checked_output(&server, home.path(), args, 0);
        assert_eq!(String::from_utf8_lossy(&output.stdout), "created 0 znodes, 0 bytes\n1 unchanged\n", "{args}");
        assert!(stderr(&output).contains("cannot compare the digests in 1 ACL(s)"), "{args}: {output:?}");
    }
    // A visible difference is still a conflict.
    assert_exit_code(&server, home.path(), "--auth-file bob setAcl /b auth::cdrwa,world:anyone:rw", 0);
    let message = stderr(&checked_output(&server, home.path(), "import a.jsonl /b", 1));
    assert!(message.contains("its ACL differs"), "{message}");
}

/// Regression test: `import -n -o` predicted that it would overwrite ACLs whose masked digests show that the session
/// lacks admin permission. It also reported the temporary ACL of an interrupted import as a conflict.
#[tokio::test(flavor = "multi_thread")]
async fn dry_run_treats_existing_acls_like_a_real_import() {
    let (server, home) = start_with_protected_znode().await;
    for args in [
        "--auth-file bob export /a a.jsonl",
        "--auth-file bob create /other old auth::cdrwa,world:anyone:rw",
        "create /interrupted old ip:127.0.0.1:cdrwa",
    ] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    for (args, code, expected) in [
        ("-o a.jsonl", 0, "bytes\n1 unchanged\n"),
        ("-o a.jsonl /other", 1, "bytes\n1 failed\n"),
        ("a.jsonl /interrupted", 0, "bytes\n1 overwritten\n"),
    ] {
        for command in ["import -n", "import"] {
            let output = checked_output(&server, home.path(), &format!("{command} {args}"), code);
            assert!(output.stdout.ends_with(expected.as_bytes()), "{command} {args}: {output:?}");
        }
    }
}

/// Regression test: `diff -to` reported equal ACLs as different if the server masked the digests on only one side.
#[tokio::test(flavor = "multi_thread")]
async fn diff_cannot_compare_a_digest_that_is_masked_on_one_side() {
    let (server, home) = start_with_protected_znode().await;
    assert_exit_code(&server, home.path(), "--auth-file bob create /b old auth::cdrwa,world:anyone:rw", 0);
    let (hosts, script) = (server.connect_string(), home.path().join("script"));
    let commands = format!("addauth digest bob:secret\ndiff -to {hosts} /a\ndiff -to {hosts} /a /b\n");
    std::fs::write(&script, commands).unwrap();
    let input = std::fs::File::open(&script).unwrap();
    let output = menagerie().args(["cli", "--server", &hosts]).stdin(input).output().unwrap();
    let expected = "~ /  (acl: cannot compare digests without admin permission)\n~ /  (acl)\n";
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
}

/// Regression test: if the second ensemble refused the connection, the hint named `--server` instead of `-to`.
#[tokio::test(flavor = "multi_thread")]
async fn diff_hint_names_the_option_of_the_second_address() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    let message = stderr(&checked_output(&server, home.path(), "diff -to 127.0.0.1:1 /", 3));
    assert!(message.contains("use -to for another address") && !message.contains("--server"), "{message}");
}

/// Regression test: `import` printed protocol error names, and neither `import` nor `cp` suggested `addauth`.
#[tokio::test(flavor = "multi_thread")]
async fn import_and_copy_explain_a_missing_permission() {
    let (server, home) = start_with_protected_znode().await;
    for args in ["create /open", "export /open open.jsonl"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    for (args, expected) in [
        ("import open.jsonl /a/b", "failed: Insufficient permission : /a/b"),
        ("import -p open.jsonl /a/b/c", "Insufficient permission : /a/b"),
        ("cp /open /a/b", "the ACL of /a forbids creating children"),
    ] {
        let message = stderr(&checked_output(&server, home.path(), args, 1));
        assert!(
            message.contains(expected) && message.contains("`help addauth` lists the ways to log in"),
            "{args}: {message}"
        );
    }
}

/// Regression test: `import` mistook an existing ACL for its own temporary one, and replaced it without `-o`.
#[tokio::test(flavor = "multi_thread")]
async fn import_keeps_an_existing_acl_for_its_own_address() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in [
        "create /a",
        "create /a/open",
        "create /a/changed old world:anyone:rwa",
        "export /a a.jsonl",
        "set /a/changed new",
        "setAcl /a/open ip:127.0.0.1:cdrwa",
        "setAcl /a/changed ip:127.0.0.1:cdrwa",
    ] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    assert_exit_code(&server, home.path(), "import a.jsonl", 1);
    for args in ["getAcl /a/open", "getAcl /a/changed"] {
        let output = checked_output(&server, home.path(), args, 0);
        assert!(String::from_utf8_lossy(&output.stdout).contains("127.0.0.1"), "{args}: {output:?}");
    }
}

/// Regression test: `import -o` wrote protected data while the znode still had its old, wider ACL. The data stayed
/// readable if the import was interrupted, or if it could not set the exported ACL.
#[tokio::test(flavor = "multi_thread")]
async fn import_does_not_write_data_under_a_wider_acl() {
    let (server, home) = start_with_protected_znode().await;
    for args in [
        "--auth-file bob create /source private auth::cdrwa,ip:127.0.0.1:r",
        "--auth-file bob export /source full.jsonl",
        "export /source masked.jsonl",
        "create /open old",
        "create /no-admin old world:anyone:rw",
    ] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let client = Client::connect(server.connect_string()).await.unwrap();
    let output = interrupted_output(&server, home.path(), "import -o full.jsonl /open", OpCode::SetAcl, 1).await;
    assert!(!output.status.success(), "{output:?}");
    assert_eq!(client.get_data("/open").await.unwrap().0, "old");
    for (file, path) in [("masked.jsonl", "/open"), ("full.jsonl", "/no-admin")] {
        let output = checked_output(&server, home.path(), &format!("import -o {file} {path}"), 1);
        assert_eq!(String::from_utf8_lossy(&output.stdout), "created 0 znodes, 0 bytes\n1 failed\n", "{file}");
        assert_eq!(client.get_data(path).await.unwrap().0, "old", "{file}");
    }
    // The exported ACL does not let this session write.
    assert_exit_code(&server, home.path(), "import -o full.jsonl /open", 0);
    assert_exit_code(&server, home.path(), "--auth-file bob diff /source /open", 0);
}

/// While `import -o` replaces a znode's data, readers that both ACLs allow must keep their access, or they miss their
/// watch events. The old ACL's writers keep their access until the final ACL is set, so that an interrupted import can
/// resume.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_overwrite_keeps_the_exported_readers_and_resumes() {
    let (server, home) = start_with_protected_znode().await;
    for args in ["--auth-file bob create /source private auth::cdrwa", "--auth-file bob export /source a.jsonl"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let client = Client::connect(server.connect_string()).await.unwrap();
    for (path, op, nth) in [("/before-data", OpCode::SetData, 1), ("/after-data", OpCode::SetAcl, 2)] {
        client.create(path, "old", CreateMode::Persistent).await.unwrap();
        let import = format!("import -o a.jsonl {path}");
        let output = interrupted_output(&server, home.path(), &import, op, nth).await;
        assert!(!output.status.success(), "{output:?}");
        let (acl, _) = client.get_acl(path).await.unwrap();
        let grants = |scheme: &str, perms| acl.iter().any(|e| e.id.scheme == scheme && e.perms.intersects(perms));
        assert!(grants("digest", Perms::READ) && !grants("world", Perms::READ), "{path}: {acl:?}");
        assert!(grants("world", Perms::WRITE), "{path}: {acl:?}");
        assert_exit_code(&server, home.path(), &import, 0);
        assert_exit_code(&server, home.path(), &format!("--auth-file bob diff /source {path}"), 0);
    }
}

/// A reader that only the exported ACL has must not get access before the old data is replaced.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_overwrite_hides_the_old_data_from_new_readers() {
    let (server, home) = start_with_protected_znode().await;
    std::fs::write(home.path().join("alice"), "alice:secret\n").unwrap();
    for args in [
        "--auth-file bob create /source new auth::cdrwa",
        "--auth-file bob export /source a.jsonl",
        "--auth-file alice create /target private auth::cdrwa",
    ] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let import = "--auth-file alice import -o a.jsonl /target";
    let output = interrupted_output(&server, home.path(), import, OpCode::SetData, 1).await;
    assert!(!output.status.success(), "{output:?}");
    let output = checked_output(&server, home.path(), "--auth-file alice getAcl /target", 0);
    let acl = String::from_utf8_lossy(&output.stdout);
    assert!(acl.contains("alice") && !acl.contains("bob"), "{acl}");
    assert_exit_code(&server, home.path(), import, 0);
    assert_exit_code(&server, home.path(), "--auth-file bob diff /source /target", 0);
}

/// Regression test: if the reply to its write was malformed, `import -o` restored the old ACL, although the write may
/// have been applied. The old ACL's readers could then see the imported data.
#[tokio::test(flavor = "multi_thread")]
async fn overwrite_with_an_unknown_outcome_keeps_the_old_readers_out() {
    let (server, home) = start_with_protected_znode().await;
    for args in ["create /source private auth::cdrwa", "export /source a.jsonl", "create /open old"] {
        assert_exit_code(&server, home.path(), &format!("--auth-file bob {args}"), 0);
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(proxy(listener, server.connect_string(), OpCode::SetData, 1, Some(OpCode::Sync)));
    let import = ["cli", "--server", &address, "import", "-o", "a.jsonl", "/open"];
    let output = menagerie().current_dir(home.path()).args(import).output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    let (acl, _) = Client::connect(server.connect_string()).await.unwrap().get_acl("/open").await.unwrap();
    assert!(!acl.iter().any(|entry| entry.id.scheme == "world" && entry.perms.intersects(Perms::READ)), "{output:?}");
}

/// Regression test: if `import -o` could not read or write a znode's data, it still set the exported ACL, which exposed
/// the old data to the exported readers.
#[tokio::test(flavor = "multi_thread")]
async fn failed_overwrite_keeps_the_existing_acl() {
    let (server, home) = start_with_protected_znode().await;
    for args in [
        "--auth-file bob export /a public.jsonl",
        "--auth-file bob create /source private auth::cdrwa",
        "--auth-file bob export /source private.jsonl",
    ] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let client = Client::connect(server.connect_string()).await.unwrap();
    for (file, path, acl) in [
        ("public.jsonl", "/unreadable", "ip:127.0.0.1:wa"),
        ("public.jsonl", "/unwritable", "ip:127.0.0.1:ra"),
        ("private.jsonl", "/more-readers", "world:anyone:ra"),
    ] {
        assert_exit_code(&server, home.path(), &format!("create {path} kept {acl}"), 0);
        let (before, _) = client.get_acl(path).await.unwrap();
        let output = checked_output(&server, home.path(), &format!("import -o {file} {path}"), 1);
        assert_eq!(String::from_utf8_lossy(&output.stdout), "created 0 znodes, 0 bytes\n1 failed\n", "{path}");
        assert_eq!(client.get_acl(path).await.unwrap().0, before, "{path}");
    }
}

/// Regression test: an unreadable `/zookeeper` made commands fail although they skip that subtree.
#[tokio::test(flavor = "multi_thread")]
async fn unreadable_system_znodes_are_skipped() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for (args, code) in [
        ("setAcl /zookeeper world:anyone:a", 0),
        ("export / all.jsonl", 0),
        ("export -f / all.jsonl", 0),
        ("diff / /", 0),
        ("find -contains text /", 0),
        ("export /zookeeper", 1),
    ] {
        assert_exit_code(&server, home.path(), args, code);
    }
}

/// Regression test: `cp` and `mv` exited with 1 if the connection was lost while they checked the source again.
#[tokio::test(flavor = "multi_thread")]
async fn move_reports_a_connection_loss_in_its_exit_code() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    assert_exit_code(&server, home.path(), "create /a", 0);
    // The first two requests check the new path and its parent.
    let output = interrupted_output(&server, home.path(), "mv /a /b", OpCode::Exists, 3).await;
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(stderr(&output).contains("nothing was changed"), "{output:?}");
}

/// Regression test: an interrupted `delquota` could not be repeated, and a later quota started with the stale usage.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_delquota_can_be_repeated() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in ["create /a", "setquota -n 5 /a"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let output = interrupted_output(&server, home.path(), "delquota /a", OpCode::Delete, 2).await;
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    for (args, code) in [("create /a/b", 0), ("delquota /a", 0), ("stat /zookeeper/quota/a", 1)] {
        assert_exit_code(&server, home.path(), args, code);
    }
}

/// Regression test: after `delquota -n` had removed the last limit, `setquota` still said only that a quota exists.
#[tokio::test(flavor = "multi_thread")]
async fn setquota_explains_a_quota_without_limits() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in ["create /a", "create /a/b", "create /a/b/c", "setquota -n 5 /a/b", "delquota -n /a/b"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    for args in ["setquota -n 5 /a", "setquota -n 5 /a/b/c"] {
        let output = checked_output(&server, home.path(), args, 1);
        assert!(stderr(&output).contains("no limits left; `delquota /a/b` removes it"), "{output:?}");
    }
    for args in ["delquota /a/b", "setquota -n 5 /a"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
}

/// Regression test: ZooKeeper 3.8 rejects an IPv6 address in an ACL, so over IPv6 it refused the temporary ACL of
/// `import`, and no protected znode was created.
#[tokio::test(flavor = "multi_thread")]
async fn import_works_if_the_server_rejects_the_temporary_acl() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in ["create /a x world:anyone:ra", "export /a a.jsonl"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, upstream) = (listener.local_addr().unwrap().to_string(), server.connect_string());
    tokio::spawn(async move {
        let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(upstream).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
        while let Ok(length) = from_server.read_u32().await {
            let mut frame = vec![0; length as usize];
            from_server.read_exact(&mut frame).await.unwrap();
            // `import` builds its temporary ACL from the reply to `whoAmI`. Menagerie accepts an IPv6 address in an
            // ACL unless it has a zone, so put one with a zone into that reply.
            if let Some(at) = frame.windows(9).position(|bytes| bytes == b"127.0.0.1") {
                frame[at..at + 9].copy_from_slice(b"fe80::1%2");
            }
            to_client.write_all(&[&length.to_be_bytes()[..], &frame].concat()).await.unwrap();
        }
    });
    run_ok(menagerie().current_dir(home.path()).args(["cli", "--server", &address, "import", "a.jsonl", "/b"]));
    assert_exit_code(&server, home.path(), "diff /a /b", 0);
}

/// Regression test: `mv` left the quotas of a subtree at the old paths without a warning.
#[tokio::test(flavor = "multi_thread")]
async fn move_warns_about_quotas_that_stay_behind() {
    let server = Server::start().await.unwrap();
    let run = |args: &str| {
        stderr(&checked_output(&server, Path::new("."), args, 0)).contains("the quota of /a/x was not moved")
    };
    for args in ["create /a", "create /a/x", "setquota -n 5 /a/x", "cp /a /copy", "mv /copy /moved"] {
        assert!(!run(args), "{args}");
    }
    assert!(run("mv /a /b"));
}

/// Regression test: after a lost connection, `mv` skipped the rest of the quotas and their warnings.
#[tokio::test(flavor = "multi_thread")]
async fn move_warns_about_quotas_after_a_lost_connection() {
    let server = Server::start().await.unwrap();
    for args in ["create /a", "create /a/x", "setquota -n 5 /a/x"] {
        checked_output(&server, Path::new("."), args, 0);
    }
    let output = interrupted_output(&server, Path::new("."), "mv /a /b", OpCode::GetChildren2, 1).await;
    assert!(stderr(&output).contains("the quota of /a/x was not moved"), "{output:?}");
}

/// Regression test: the shell could export a znode above 1 MiB, but had no way to write it back.
#[tokio::test(flavor = "multi_thread")]
async fn large_znode_can_be_imported_and_copied() {
    let server = Server::builder().max_request_bytes(4 << 20).start().await.unwrap();
    let client = Client::builder().hosts(server.connect_string()).max_request_bytes(4 << 20).connect().await.unwrap();
    // JSON escapes each of these bytes as six, so the exported line has 18 MiB.
    client.create("/a", vec![0_u8; 3 << 20], CreateMode::Persistent).await.unwrap();
    let home = tempfile::tempdir().unwrap();
    for (limit, command, code) in
        [("4194304", "export /a f", 0), ("4194304", "import f /b", 0), ("0x400000", "cp /a /c", 0), ("4M", "ls /", 2)]
    {
        std::fs::write(home.path().join("p"), format!("jute.maxbuffer={limit}\n")).unwrap();
        assert_exit_code(&server, home.path(), &format!("--client-configuration p {command}"), code);
    }
}

/// Creates `/q`, whose only child has the sequence number 1.
fn create_queue_without_its_head(server: &Server, directory: &Path) {
    for args in ["create /q", "create -s /q/item-", "create -s /q/item-", "delete /q/item-0000000000"] {
        assert_exit_code(server, directory, args, 0);
    }
}

/// Regression test: the sequence counter of a copy pointed at a copied child, so every sequential create failed.
#[tokio::test(flavor = "multi_thread")]
async fn sequential_create_works_after_a_copy_or_a_move() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    create_queue_without_its_head(&server, home.path());
    for (copy, create) in [("cp /q /copy", "create -s /copy/item-"), ("mv /q /moved", "create -s /moved/item-")] {
        assert_exit_code(&server, home.path(), copy, 0);
        let output = checked_output(&server, home.path(), create, 0);
        assert!(format!("{output:?}").contains("item-0000000002"), "{output:?}");
    }
}

/// Regression test: the sequence counter of a copy was not restored if a child had been deleted during the walk, or if
/// the command had failed after the copy was complete.
#[tokio::test(flavor = "multi_thread")]
async fn sequential_create_works_after_a_copy_of_a_busy_directory() {
    const HEAD: &str = "/q/item-0000000000";
    // The walk reads a znode with `getData`, and the final check reads it again with `exists`.
    for (op, code) in [(OpCode::GetData, 0), (OpCode::Exists, 1)] {
        let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
        let client = Client::connect(server.connect_string()).await.unwrap();
        client.create("/q", "", CreateMode::Persistent).await.unwrap();
        // The last item is so large that the creates take transactions of their own.
        for bytes in [0, 0, 900_000] {
            client.create("/q/item-", vec![0; bytes], CreateMode::PersistentSequential).await.unwrap();
        }
        if op == OpCode::Exists {
            client.delete("/q/item-0000000001", -1).await.unwrap();
        }
        let consume = async move {
            // Let the server answer the reads of the parent, which were forwarded earlier.
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            client.delete(HEAD, -1).await.unwrap();
        };
        let output = raced_output(&server, home.path(), "cp /q /copy", (op, HEAD), consume).await;
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert_exit_code(&server, home.path(), "create -s /copy/item-", 0);
    }
}

/// Regression test: if the outcome of a copy was unknown, nothing said that its sequence counter was not restored.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_copy_warns_about_its_sequence_counter() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    create_queue_without_its_head(&server, home.path());
    let output = interrupted_output(&server, home.path(), "cp /q /copy", OpCode::Multi, 1).await;
    let messages = ["sequential creates in /copy can fail", "may or may not have been applied"];
    assert!(messages.iter().all(|message| stderr(&output).contains(message)), "{output:?}");
}

/// Regression test: `import` waited for each `setACL` before it sent the next one.
#[tokio::test(flavor = "multi_thread")]
async fn import_pipelines_its_acl_changes() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    for args in ["create /a data world:anyone:cr", "create /a/x data world:anyone:r", "export /a a.jsonl"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let upstream = server.connect_string();
    let hold_first_until_second = async move |listener: TcpListener| {
        let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(upstream).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
        let (mut held, mut changes) = (Vec::new(), 0);
        while let Ok(length) = from_client.read_u32().await {
            let mut frame = vec![0; length as usize];
            from_client.read_exact(&mut frame).await.unwrap();
            changes += usize::from(frame[4..8] == OpCode::SetAcl.code().to_be_bytes());
            held.extend([&length.to_be_bytes()[..], &frame].concat());
            if changes != 1 {
                to_server.write_all(&std::mem::take(&mut held)).await.unwrap();
            }
        }
    };
    let output = proxied_output(home.path(), "import a.jsonl /b", hold_first_until_second).await;
    assert!(output.status.success(), "{output:?}");
    assert_exit_code(&server, home.path(), "set /b/x denied", 1);
}

/// Regression test: `import` gave no warning although sequential creates failed afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn import_warns_if_it_cannot_restore_a_sequence_counter() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    create_queue_without_its_head(&server, home.path());
    // The counter of `/r` is behind, and its ACL allows no further children.
    for args in ["setAcl /q world:anyone:ra", "export /q q.jsonl"] {
        assert_exit_code(&server, home.path(), args, 0);
    }
    let client = Client::connect(server.connect_string()).await.unwrap();
    let child = client.get_children("/q").await.unwrap().remove(0);
    let (data, _) = client.get_data(&format!("/q/{child}")).await.unwrap();
    client.create("/r", "", CreateMode::Persistent).await.unwrap();
    client.create(&format!("/r/{child}"), data, CreateMode::Persistent).await.unwrap();
    assert_exit_code(&server, home.path(), "setAcl /r world:anyone:ra", 0);
    let warns = |args| stderr(&checked_output(&server, home.path(), args, 0)).contains("sequential creates in /");
    assert!(warns("import q.jsonl /r"));
    assert!(!warns("import q.jsonl /new"), "the counter is restored before the final ACL is set");
}

/// Regression test: after an import, new sequential znodes sorted before the imported ones. A new contender could then
/// acquire a durable lock beside its holder.
#[tokio::test(flavor = "multi_thread")]
async fn import_restores_the_counter_of_numbered_children() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    create_queue_without_its_head(&server, home.path());
    for args in ["export /q q.jsonl", "import q.jsonl /r"] {
        assert!(!stderr(&checked_output(&server, home.path(), args, 0)).contains("warning"));
    }
    let client = Client::connect(server.connect_string()).await.unwrap();
    assert_eq!(client.create("/r/", "", CreateMode::PersistentSequential).await.unwrap().path, "/r/0000000002");
}
