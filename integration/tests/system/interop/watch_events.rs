//! Compares watch behaviour with ZooKeeper: the events that each operation triggers, the events that `setWatches`
//! replays, and the replies to removing watches.
//!
//! Menagerie follows later versions where they differ from 3.8.0, as the book's compatibility page describes. So these
//! tests do not cover several watch modes on one path, or `checkWatches` for them.

use menagerie_core::wire::proto::{
    AddWatchRequest, CheckOrRemoveWatchesRequest, MultiOp, SetAclRequest, SetWatches, SetWatches2,
};
use menagerie_core::wire::{Acl, OpCode, Zxid};
use menagerie_integration::TestResult;
use menagerie_integration::harness::probe::{RequestReplyRecorder, compare};
use menagerie_integration::harness::raw::{check_op, create_op, delete_op, set_data_request, watch_request};

fn read(steps: &mut RequestReplyRecorder, op: OpCode, path: &str) -> TestResult {
    steps.send(&format!("{op:?} {path}"), op, &watch_request(path))
}

fn add_watch(steps: &mut RequestReplyRecorder, path: &str, mode: i32) -> TestResult {
    steps.send(&format!("addWatch {mode} {path}"), OpCode::AddWatch, &AddWatchRequest { path: path.into(), mode })
}

/// Sets the data and ACL of `path`, creates, sets and deletes a child and a grandchild, and recreates `path`. Records
/// the watch events after each write.
fn write_everything(steps: &mut RequestReplyRecorder, path: &str) -> TestResult {
    let (child, grandchild) = (format!("{path}/child"), format!("{path}/child/grandchild"));
    steps.set(path, "1")?;
    steps.record_events()?;
    steps.set(path, "2")?;
    steps.record_events()?;
    let list = SetAclRequest { path: path.into(), acl: Acl::open(), version: -1 };
    steps.send("setACL", OpCode::SetAcl, &list)?;
    steps.record_events()?;
    for made in [&child, &grandchild] {
        steps.create(made, "")?;
        steps.record_events()?;
        steps.set(made, "3")?;
        steps.record_events()?;
    }
    for gone in [grandchild.as_str(), &child, path] {
        steps.delete(gone)?;
        steps.record_events()?;
    }
    steps.create(path, "again")?;
    steps.record_events()
}

#[test]
fn every_write_triggers_the_same_events_as_on_zookeeper() -> TestResult {
    let lines = compare(&[], |steps| {
        for path in ["/data", "/exists", "/children", "/children2", "/persistent", "/recursive", "/both"] {
            steps.create(path, "")?;
        }
        read(steps, OpCode::GetData, "/data")?;
        read(steps, OpCode::Exists, "/exists")?;
        read(steps, OpCode::Exists, "/missing")?;
        read(steps, OpCode::GetChildren, "/children")?;
        read(steps, OpCode::GetChildren2, "/children2")?;
        read(steps, OpCode::GetData, "/both")?;
        read(steps, OpCode::GetChildren, "/both")?;
        add_watch(steps, "/persistent", 0)?;
        add_watch(steps, "/recursive", 1)?;
        add_watch(steps, "/to/come", 1)?;
        // A failed read sets no watch, and neither does `addWatch` with an invalid mode.
        read(steps, OpCode::GetData, "/nothing")?;
        read(steps, OpCode::GetChildren, "/nothing")?;
        add_watch(steps, "/data", 2)?;
        add_watch(steps, "/data", -1)?;
        for path in ["/missing", "/nothing", "/to", "/to/come"] {
            steps.create(path, "")?;
            steps.record_events()?;
        }
        for path in ["/data", "/exists", "/missing", "/children", "/children2", "/persistent", "/recursive"] {
            write_everything(steps, path)?;
        }
        steps.delete("/both")?;
        steps.record_events()
    })?;
    let count = |event: &str| lines.iter().filter(|line| line.starts_with("events: ") && line.contains(event)).count();
    assert!(count("NodeDataChanged") > 3 && count("NodeChildrenChanged") > 3 && count("NodeDeleted") > 3, "{lines:#?}");
    // A znode with both a data watch and a child watch produces one `NodeDeleted` event.
    assert_eq!(lines.last().map(String::as_str), Some(r#"events: ["NodeDeleted /both"]"#));
    Ok(())
}

#[test]
fn multi_triggers_events_in_order_and_failed_multi_triggers_none() -> TestResult {
    let lines = compare(&[], |steps| {
        add_watch(steps, "/", 1)?;
        let made = |path: &str| create_op(path, "");
        let set = |path: &str| MultiOp::SetData(set_data_request(path, "x"));
        for ops in [
            vec![made("/m"), set("/m"), made("/m/x"), delete_op("/m/x"), delete_op("/m")],
            vec![made("/m"), set("/m"), check_op("/m", 9)],
            vec![made("/m"), delete_op("/m"), made("/m")],
        ] {
            steps.multi("multi", ops)?;
            steps.record_events()?;
        }
        Ok(())
    })?;
    assert!(lines[2].contains(r#""NodeCreated /m", "NodeDataChanged /m", "NodeCreated /m/x""#), "{lines:#?}");
    assert_eq!(lines[4], "events: []");
    Ok(())
}

/// Simulates a client that reconnects and restores its watches, with various last-seen zxids.
#[test]
fn set_watches_replays_missed_events() -> TestResult {
    let paths = |list: &[&str]| list.iter().map(|path| (*path).to_owned()).collect::<Vec<_>>();
    compare(&[], |steps| {
        for path in ["/d", "/e", "/c"] {
            steps.create(path, "")?;
        }
        steps.set("/d", "changed")?;
        for zxid in [0, 3, 1 << 40] {
            let watches = SetWatches {
                relative_zxid: Zxid(zxid),
                data: paths(&["/d", "/e", "/gone"]),
                exist: paths(&["/e", "/gone"]),
                child: paths(&["/c", "/d", "/gone"]),
            };
            steps.send("setWatches", OpCode::SetWatches, &watches)?;
            steps.record_events()?;
            steps.set("/d", "again")?;
            steps.create(&format!("/c/{zxid}"), "")?;
            steps.create("/gone", "")?;
            steps.delete("/gone")?;
            steps.record_events()?;
        }
        let watches = SetWatches2 {
            persistent: paths(&["/d", "/p"]),
            persistent_recursive: paths(&["/c", "/r"]),
            ..SetWatches2::default()
        };
        steps.send("setWatches2", OpCode::SetWatches2, &watches)?;
        steps.record_events()?;
        for path in ["/p", "/p/x", "/r", "/r/x", "/c/x"] {
            steps.create(path, "")?;
            steps.record_events()?;
        }
        steps.set("/d", "and again")?;
        steps.record_events()?;
        steps.send("setWatches2 in the old form", OpCode::SetWatches2, &SetWatches::default())
    })?;
    Ok(())
}

#[test]
fn watches_are_checked_and_removed_by_type() -> TestResult {
    compare(&[], |steps| {
        for path in ["/d", "/c", "/p"] {
            steps.create(path, "")?;
        }
        read(steps, OpCode::GetData, "/d")?;
        read(steps, OpCode::GetChildren, "/c")?;
        add_watch(steps, "/p", 0)?;
        let kinds = |path: &str| if path == "/p" { &[3, 0, 6, -1][..] } else { &[1, 2, 3, 0, 6, -1] };
        for op in [OpCode::CheckWatches, OpCode::RemoveWatches, OpCode::CheckWatches] {
            for path in ["/d", "/c", "/p", "/none", ""] {
                for kind in kinds(path) {
                    let request = CheckOrRemoveWatchesRequest { path: path.into(), kind: *kind };
                    steps.send(&format!("{op:?} {kind} {path}"), op, &request)?;
                }
            }
        }
        for path in ["/d", "/c", "/p"] {
            steps.set(path, "nobody hears")?;
            steps.create(&format!("{path}/x"), "")?;
        }
        steps.record_events()
    })?;
    Ok(())
}
