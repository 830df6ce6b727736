//! Tests the operations that ZooKeeper does not have: ClickHouse Keeper's, paged listing and recursive delete.

use std::assert_matches;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{
    AuthPacket, ChildrenPageRequest, ChildrenPageResponse, GetChildren2Response, KEEPER_FEATURE_FLAGS_PATH,
    MultiHeader, MultiOp, MultiRequest, MultiResponse, MultiResult, PathOnlyMessage, PathVersionRequest,
    RemoveRecursiveRequest, xid,
};
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, OpCode, Perms, Stat};
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::error_code;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::raw::{
    RawConnection, RawRequestBody, create_op, create_request, delete_op, ephemeral_request, read_request,
};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::{process, requirement, wait};

const FLAGS: &[(&str, &str)] = &[("keeperFeatureFlags", "true")];

#[test]
fn clickhouse_scans_2000_rows_in_fewer_than_50_requests() -> TestResult {
    let python = std::env::var("MENAGERIE_CHDB_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = Command::new(&python).args(["-c", "import chdb.session"]).stderr(Stdio::null()).status();
    if !import.is_ok_and(|status| status.success()) {
        let reason = format!("{python} cannot import chdb (install chdb-core, and set MENAGERIE_CHDB_PYTHON)");
        return Ok(requirement::skip_or_fail("chdb", &reason)?);
    }
    let (server, directory) = (ServerProcess::menagerie(FLAGS)?, tempfile::tempdir()?);
    let mut command = Command::new(&python);
    command.args(["-c", include_str!("keeper_map.py")]).arg(server.port().to_string()).current_dir(directory.path());
    let output = process::combined_output(&mut command)?;
    for line in ["scan 2000 2000", "lookup 7", "changed 1300 1700", "recreated 0"] {
        assert!(output.lines().any(|printed| printed == line), "no line {line:?} in:\n{output}");
    }
    let requests: u32 = output.lines().find_map(|line| line.strip_prefix("requests ")).ok_or("no count")?.parse()?;
    assert!(requests < 50, "{requests} requests");
    Ok(())
}

#[test]
fn keeper_flags_need_the_key() -> TestResult {
    let server = ServerProcess::menagerie(&[])?;
    assert!(!has_flags(&mut RawConnection::with_session(server.port(), 40_000)?)?);
    Ok(())
}

#[test]
fn keeper_reads_filter_children_and_fail_independently() -> TestResult {
    let (_server, mut connection) = start(FLAGS)?;
    let ephemeral = MultiOp::Create(OpCode::Create, ephemeral_request("/d/e"));
    multi(&mut connection, vec![create("/d"), create("/d/p"), ephemeral])?;
    for (filter, expected) in [(0, &["p", "e"][..]), (1, &["p"][..]), (2, &["e"][..])] {
        assert_eq!(filtered_list(&mut connection, "/d", filter)?, expected);
    }

    let mut record = BytesMut::new();
    for path in ["/missing", "/d"] {
        MultiHeader { op: OpCode::Exists.code(), done: false, err: -1 }.encode(&mut record);
        read_request(path).encode(&mut record);
    }
    MultiRequest::default().encode(&mut record);
    let record = RawRequestBody(&record);
    let (header, _) = connection.request(1, OpCode::MultiRead, &record)?;
    assert_eq!(header.err, ErrorCode::MarshallingError.code(), "ZooKeeper's form applies until the flags are read");
    assert!(has_flags(&mut connection)?);
    let (_, body) = connection.request(1, OpCode::MultiRead, &record)?;
    let mut reader = JuteReader::new(&body);
    for err in [ErrorCode::NoNode.code(), 0] {
        assert_eq!(MultiHeader::decode(&mut reader)?, MultiHeader { op: OpCode::Exists.code(), done: false, err });
    }
    assert_eq!(Stat::decode(&mut reader)?.num_children, 2);
    assert!(MultiHeader::decode(&mut reader)?.done);
    Ok(())
}

#[test]
fn keeper_writes_work_through_every_member() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set_all(FLAGS).start()?;
    for id in ensemble.ids() {
        let mut connection = connect(&ensemble, id)?;
        assert!(has_flags(&mut connection)?, "member {id}");
        keeper_writes(&mut connection)?;
    }
    ensemble.wait_until_consistent()?;
    Ok(())
}

fn keeper_writes(connection: &mut RawConnection) -> TestResult {
    let created = |path: &str| MultiResult::Created { path: path.into(), stat: None };
    let errors = |codes: [ErrorCode; 2]| codes.map(|code| MultiResult::Error { err: code.code() });
    let ensure = |path: &str| MultiOp::Create(OpCode::CreateIfNotExists, create_request(path, ""));
    let absent = |path: &str| MultiOp::CheckNotExists(PathVersionRequest { path: path.into(), version: -1 });
    let subtree = |limit| RemoveRecursiveRequest { path: "/t".into(), limit };
    for _ in 0..2 {
        let (_, body) = connection.request(1, OpCode::CreateIfNotExists, &create_request("/t", ""))?;
        assert_eq!(PathOnlyMessage::from_bytes(&body)?.path, "/t");
    }
    let results = multi(connection, vec![ensure("/t"), absent("/t/a"), ensure("/t/a")])?;
    assert_eq!(results, [created("/t"), MultiResult::Checked, created("/t/a")]);
    let (header, _) = connection.request(1, OpCode::RemoveRecursive, &subtree(1))?;
    assert_eq!(header.err, ErrorCode::NotEmpty.code());
    let results = multi(connection, vec![MultiOp::RemoveRecursive(subtree(2)), absent("/zookeeper")])?;
    assert_eq!(results, errors([ErrorCode::Ok, ErrorCode::NodeExists]));

    // The subtree includes a znode that the same multi creates.
    let create2 = MultiOp::Create(OpCode::Create2, create_request("/t", ""));
    let results = multi(connection, vec![create("/t/a/b"), MultiOp::RemoveRecursive(subtree(3)), create2])?;
    assert_matches!(results[..], [_, MultiResult::Deleted, MultiResult::Created { stat: Some(_), .. }], "{results:?}");
    for _ in 0..2 {
        assert_eq!(connection.request(1, OpCode::RemoveRecursive, &subtree(1))?.0.err, 0);
    }
    assert_eq!(multi(connection, vec![absent("/t")])?, [MultiResult::Checked]);
    Ok(())
}

/// Regression test: `FilteredList` and `GetChildrenPage` returned the hidden znode `sessions` as a child of
/// `/zookeeper`. A client could also count that znode's children by varying the limit of a `RemoveRecursive` request.
#[test]
fn extensions_do_not_reveal_identity_records() -> TestResult {
    let settings = [FLAGS[0], ("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest")];
    let (_server, mut connection) = start(&settings)?;
    let auth = AuthPacket { kind: 0, scheme: "digest".to_owned(), auth: Some("alice:secret".into()) };
    connection.request(xid::AUTH, OpCode::Auth, &auth)?;
    // The server records the session's identity below `/zookeeper/sessions` before the session's first write.
    multi(&mut connection, vec![create("/d")])?;

    let filtered = filtered_list(&mut connection, "/zookeeper", 0)?;
    let request = ChildrenPageRequest { path: "/zookeeper".into(), cursor: 0, limit: 10 };
    let (_, body) = connection.request(1, OpCode::GetChildrenPage, &request)?;
    let paged = ChildrenPageResponse::from_bytes(&body)?.children;
    for mut names in [filtered, paged] {
        names.sort();
        assert_eq!(names, ["config", "quota"]);
    }
    for limit in [1, 2] {
        let request = RemoveRecursiveRequest { path: "/zookeeper/sessions".into(), limit };
        assert_eq!(connection.request(1, OpCode::RemoveRecursive, &request)?.0.err, ErrorCode::NoAuth.code());
    }
    Ok(())
}

/// Regression test: a recursive delete scanned all uncommitted changes once for each parent of an uncommitted znode.
/// That used up its work budget, so deleting a small subtree failed with `NOTEMPTY`.
#[test]
fn recursive_delete_finds_uncommitted_children_of_many_parents() -> TestResult {
    let (_server, mut connection) = start(&[])?;
    multi(&mut connection, vec![create("/t"), create("/t/old")])?;
    let mut ops: Vec<MultiOp> =
        (0..1_000).flat_map(|index| [create(&format!("/t/{index}")), create(&format!("/t/{index}/a"))]).collect();
    ops.push(MultiOp::RemoveRecursive(RemoveRecursiveRequest { path: "/t".into(), limit: i32::MAX }));
    assert_eq!(multi(&mut connection, ops)?.last(), Some(&MultiResult::Deleted));
    assert_eq!(connection.request(1, OpCode::Exists, &read_request("/t"))?.0.err, ErrorCode::NoNode.code());
    Ok(())
}

#[test]
fn extensions_are_not_announced_in_a_mixed_ensemble() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let ensemble = pair.builder("zoo")?.set_all(FLAGS).start()?;
    for id in [2, 3] {
        let is_withdrawn =
            || connect(&ensemble, id).and_then(|mut connection| has_flags(&mut connection)).is_ok_and(|has| !has);
        assert!(wait::until(Duration::from_mins(1), is_withdrawn), "member {id}");
    }
    Ok(())
}

#[test]
fn pages_skip_no_child_while_others_are_deleted() -> TestResult {
    let (server, mut connection) = start(&[])?;
    multi(&mut connection, vec![create("/d")])?;
    multi(&mut connection, (0..100).map(|index| create(&format!("/d/{index}"))).collect())?;
    let page = |connection: &mut RawConnection, cursor: i64| -> TestResult<ChildrenPageResponse> {
        let request = ChildrenPageRequest { path: "/d".into(), cursor, limit: 10 };
        Ok(ChildrenPageResponse::from_bytes(&connection.request(1, OpCode::GetChildrenPage, &request)?.1)?)
    };
    let first = page(&mut connection, 0)?;
    let mut other = RawConnection::with_session(server.port(), 40_000)?;
    assert_eq!(page(&mut other, first.cursor)?.children, first.children, "a foreign cursor restarts the listing");

    let (mut seen, mut cursor, mut deleted) = (first.children, first.cursor, 0);
    while cursor != 0 {
        multi(&mut other, vec![delete_op(&format!("/d/{deleted}"))])?;
        deleted += 1;
        let next = page(&mut connection, cursor)?;
        assert!(next.children.len() <= 10);
        seen.extend(next.children);
        cursor = next.cursor;
    }
    assert!((deleted..100).map(|index: i32| index.to_string()).all(|name| seen.contains(&name)), "{seen:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn client_lists_and_deletes_a_subtree_on_menagerie() -> TestResult {
    list_and_delete(ServerSoftware::menagerie()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn client_lists_and_deletes_a_subtree_on_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    list_and_delete(zookeeper).await
}

async fn list_and_delete(software: ServerSoftware) -> TestResult {
    let server = ServerProcess::start(software)?;
    let root = Client::connect(server.connect_string()).await?;
    root.create("/app", "", CreateMode::Persistent).await?;
    let client = root.chroot("/app")?;
    fill(&client, 2_500).await?;
    let (mut children, mut names) = (client.children("/d"), Vec::new());
    while let Some(name) = children.next().await {
        names.push(name?);
    }
    assert_eq!((names.len(), names.iter().collect::<BTreeSet<_>>().len()), (2_500, 2_500));

    client.create("/d/7/kept", "", CreateMode::Persistent).await?;
    client.set_acl("/d/7", vec![Acl::world(Perms::READ.union(Perms::ADMIN))], Version::Any).await?;
    assert_eq!(error_code(client.delete_recursive("/d").await), Some(ErrorCode::NoAuth));
    assert_eq!(client.get_all_children_number("/d").await?, 2_501, "a failed delete removes nothing");
    client.set_acl("/d/7", Acl::open(), Version::Any).await?;
    for _ in 0..2 {
        client.delete_recursive("/d").await?;
    }
    let mut missing = client.children("/d");
    assert!(missing.next().await.is_some_and(|name| name.is_err_and(|error| error.is_no_node())));
    assert!(missing.next().await.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "creates a million znodes, and must run alone because it measures the memory of the test process"]
async fn a_million_children_are_listed_with_flat_client_memory() -> TestResult {
    let server = ServerProcess::menagerie(&[])?;
    let client = Client::connect(server.connect_string()).await?;
    fill(&client, 1_000_000).await?;
    process::reset_peak(std::process::id())?;
    let before_kib = process::rss_kib(std::process::id())?;
    let (mut children, mut count) = (client.children("/d"), 0);
    while children.next().await.transpose()?.is_some() {
        count += 1;
    }
    let growth_kib = process::peak_kib(std::process::id())?.saturating_sub(before_kib);
    println!("listing grew the peak memory by {growth_kib} KiB");
    assert_eq!(count, 1_000_000);
    assert!(growth_kib < 4_096, "{growth_kib} KiB");
    Ok(())
}

/// Creates `/d` with `count` children, which must be a multiple of 500.
async fn fill(client: &Client, count: usize) -> TestResult {
    client.create("/d", "", CreateMode::Persistent).await?;
    for first in (0..count).step_by(500) {
        let mut batch = client.multi();
        for index in first..first + 500 {
            batch = batch.create(&format!("/d/{index}"), "", CreateMode::Persistent);
        }
        batch.commit().await?;
    }
    Ok(())
}

/// Starts a server with the extra `settings`, and opens a session on it.
pub(super) fn start(settings: &[(&str, &str)]) -> TestResult<(ServerProcess, RawConnection)> {
    let server = ServerProcess::menagerie(settings)?;
    let connection = RawConnection::with_session(server.port(), 40_000)?;
    Ok((server, connection))
}

fn connect(ensemble: &ProcessEnsemble, id: i64) -> TestResult<RawConnection> {
    let mut connection = RawConnection::connect(ensemble.member(id).connect_string().parse()?, Duration::from_mins(1))?;
    connection.open_session(40_000)?;
    Ok(connection)
}

/// Lists all (`filter` 0), the persistent (1) or the ephemeral (2) children of `path` with `FilteredList`.
fn filtered_list(connection: &mut RawConnection, path: &str, filter: u8) -> TestResult<Vec<String>> {
    let record = [&read_request(path).to_bytes()[..], &[filter]].concat();
    let (_, body) = connection.request(1, OpCode::FilteredList, &RawRequestBody(&record))?;
    Ok(GetChildren2Response::from_bytes(&body)?.children)
}

fn has_flags(connection: &mut RawConnection) -> TestResult<bool> {
    let (header, body) = connection.request(1, OpCode::GetData, &read_request(KEEPER_FEATURE_FLAGS_PATH))?;
    Ok(header.err == 0 && Option::<Bytes>::from_bytes(&body)?.is_some_and(|flags| flags.starts_with(&[0b1111_1000])))
}

fn create(path: &str) -> MultiOp {
    create_op(path, "")
}

/// Sends a multi and returns its results.
pub(super) fn multi(connection: &mut RawConnection, ops: Vec<MultiOp>) -> TestResult<Vec<MultiResult>> {
    let (_, body) = connection.request(1, OpCode::Multi, &MultiRequest { ops })?;
    Ok(MultiResponse::from_bytes(&body)?.results)
}
