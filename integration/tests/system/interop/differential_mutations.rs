//! Mutation tests for the differential suite. A proxy in front of a Menagerie server alters one field of a reply, or
//! alters, drops or delays a watch event. The scripted or random steps must detect the change.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use menagerie_core::wire::ErrorCode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::interop::differential::compare::{self, DifferentialTranscript};
use menagerie_integration::interop::differential::step::DifferentialScript;
use menagerie_integration::interop::differential::{fuzz, parse};
use menagerie_integration::interop::mutating_proxy::{self, FrameMutation};

/// Offset of a reply's xid in a frame without its length prefix. `ZXID`, `ERR` and `BODY` are the offsets of the
/// following fields.
const XID: usize = 0;
const ZXID: usize = 4;
const ERR: usize = 12;
const BODY: usize = 16;

const SCRIPT: &str = "
a connect
b connect
a create /x \"data\" open persistent
b getData /x watch
a create /x \"data\" open persistent
a setData /x \"more\" any
a getData /x -
a create /x/c null open ephemeral
b exists /x/c -
b getChildren2 /x watch
a delete /x/c any
a delete /x any
b getACL /x
a closeSession
";

/// A mutation of server frames, and the script step at which it must be detected.
struct DifferentialSuiteMutant {
    name: &'static str,
    step: &'static str,
    /// Mutates the frame in place. Returns `false` to drop the frame.
    mutate: fn(&mut Vec<u8>) -> bool,
}

const MUTATIONS: &[DifferentialSuiteMutant] = &[
    DifferentialSuiteMutant {
        name: "another error code",
        step: "a create /x \"data\" open persistent",
        mutate: |frame| replace_int(frame, ERR, ErrorCode::NodeExists.code(), ErrorCode::NoNode.code()),
    },
    DifferentialSuiteMutant {
        name: "no error",
        step: "b getACL /x",
        mutate: |frame| replace_int(frame, ERR, ErrorCode::NoNode.code(), 0),
    },
    DifferentialSuiteMutant {
        name: "a zxid that is one too high",
        step: "a setData /x \"more\" any",
        mutate: |frame| replace_int(frame, ZXID + 4, 5, 6),
    },
    DifferentialSuiteMutant {
        name: "one bit of the data",
        step: "a getData /x -",
        mutate: |frame| flip_bit_if(frame.get(BODY + 4..BODY + 8) == Some(b"more") && is_reply(frame), frame, BODY + 4),
    },
    DifferentialSuiteMutant {
        name: "a version in a Stat",
        step: "a setData /x \"more\" any",
        // In a `Stat`, `version` follows two zxids and two timestamps.
        mutate: |frame| frame.len() != BODY + 68 || replace_int(frame, BODY + 32, 1, 2),
    },
    DifferentialSuiteMutant {
        name: "an owner in a Stat",
        step: "b exists /x/c -",
        // `ephemeralOwner` follows `version`, `cversion` and `aversion`.
        mutate: |frame| flip_bit_if(frame.len() == BODY + 68 && frame[BODY + 44] != 0, frame, BODY + 51),
    },
    DifferentialSuiteMutant {
        name: "a time in a Stat",
        step: "b getData /x watch",
        // `ctime` follows the length-prefixed four bytes of data and two zxids.
        mutate: |frame| flip_bit_if(frame.len() == BODY + 8 + 68, frame, BODY + 8 + 16 + 7),
    },
    DifferentialSuiteMutant {
        name: "a child",
        step: "b getChildren2 /x watch",
        mutate: |frame| {
            let has_one_child = frame.get(BODY..BODY + 8) == Some(&[0, 0, 0, 1, 0, 0, 0, 1]);
            flip_bit_if(has_one_child && is_reply(frame), frame, BODY + 8)
        },
    },
    DifferentialSuiteMutant {
        name: "the kind of an event",
        step: "a setData /x \"more\" any",
        mutate: |frame| is_reply(frame) || replace_int(frame, BODY, 3, 2),
    },
    DifferentialSuiteMutant {
        name: "no event",
        step: "a delete /x/c any",
        mutate: |frame| is_reply(frame) || frame[BODY + 3] != 4,
    },
];

#[test]
fn each_mutation_is_detected_at_its_step() -> TestResult {
    let script = parse::script(SCRIPT)?;
    let server = ServerProcess::menagerie(compare::SETTINGS)?;
    let baseline = compare::play_on(&script, &[server.port()])?.swap_remove(0);
    for planted in MUTATIONS {
        let mutated = play_through_proxy(&script, in_place(planted.mutate))?;
        let mismatches = compare::mismatches(&script, &baseline, &mutated);
        let steps = mismatches.iter().filter_map(|mismatch| script.steps.get(mismatch.index));
        let steps: Vec<String> = steps.map(ToString::to_string).collect();
        assert_eq!(steps.first().map(String::as_str), Some(planted.step), "{}: detected at {steps:?}", planted.name);
    }
    Ok(())
}

#[test]
fn unmodified_replies_show_no_difference() -> TestResult {
    let script = parse::script(SCRIPT)?;
    let baseline = play_through_proxy(&script, in_place(|_| true))?;
    let again = play_through_proxy(&script, in_place(|_| true))?;
    assert_eq!(compare::mismatches(&script, &baseline, &again), []);
    Ok(())
}

#[test]
fn reply_reordered_before_its_event_is_detected() -> TestResult {
    let script =
        parse::script("a connect\na create /x null open persistent\na getData /x watch\na setData /x null any\n")?;
    let baseline = play_through_proxy(&script, in_place(|_| true))?;
    let delayed_events: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());
    let delay_events = move |frame: Vec<u8>| match delayed_events.lock() {
        Ok(mut delayed_events) if is_reply(&frame) => [vec![frame], std::mem::take(&mut *delayed_events)].concat(),
        Ok(mut delayed_events) => {
            delayed_events.push(frame);
            Vec::new()
        }
        Err(_) => vec![frame],
    };
    let mutated = play_through_proxy(&script, Arc::new(delay_events))?;
    let steps: Vec<usize> =
        compare::mismatches(&script, &baseline, &mutated).iter().map(|mismatch| mismatch.index).collect();
    assert_eq!(steps, [3]);
    Ok(())
}

/// Random steps must detect a rarely wrong error code, and shrinking must reduce the failure to a few steps.
#[test]
fn random_steps_detect_a_mutation_and_shrink_the_script() -> TestResult {
    let software = ServerSoftware::menagerie()?;
    let servers = fuzz::servers(&[software.clone(), software.clone()])?;
    let mutation_count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&mutation_count);
    let proxy_port = mutating_proxy::start(
        servers[1].port(),
        in_place(move |frame| {
            let before = frame.clone();
            let passes = replace_int(frame, ERR, ErrorCode::NotEmpty.code(), ErrorCode::BadVersion.code());
            counter.fetch_add(usize::from(before != *frame), Ordering::Relaxed);
            passes
        }),
    )?;
    let no_fresh_servers = || Err(std::io::Error::other("reproducing this mutation must not need fresh servers"));
    let outcome = fuzz::find_mismatch([servers[0].port(), proxy_port], 5_000, 1, no_fresh_servers)?;
    let found = outcome.counterexample.ok_or("the mutation was not detected")?;
    assert!(mutation_count.load(Ordering::Relaxed) > 0);
    let text = found.script.to_string();
    let last = found.script.steps.last().map_or_default(ToString::to_string);
    assert!(last.contains("delete"), "{text}");
    // The minimal script has at most one client per znode, a parent, a child, and the rejected delete.
    assert!(found.script.steps.len() <= 8, "{text}");
    assert_eq!(found.mismatch.index, found.script.steps.len() - 1, "{text}");
    // The printed script must parse again, so that a developer can replay it.
    assert_eq!(parse::script(&text)?.to_string(), text);
    Ok(())
}

#[test]
fn two_menagerie_servers_never_differ() -> TestResult {
    let software = ServerSoftware::menagerie()?;
    let servers = fuzz::servers(&[software.clone(), software.clone()])?;
    let softwares = [software.clone(), software];
    let outcome =
        fuzz::find_mismatch(servers.each_ref().map(ServerProcess::port), 2_000, 7, || fuzz::servers(&softwares))?;
    if let Some(found) = outcome.counterexample {
        let names = ["menagerie", "menagerie"];
        let text = compare::describe("found", &found.script, &found.mismatch, names);
        return Err(format!("{text}\n{}", found.script).into());
    }
    assert_eq!(outcome.steps, 2_000);
    Ok(())
}

/// Converts an in-place mutation into the proxy's callback type.
fn in_place(mutate: impl Fn(&mut Vec<u8>) -> bool + Send + Sync + 'static) -> Arc<FrameMutation> {
    Arc::new(move |mut frame| if mutate(&mut frame) { vec![frame] } else { Vec::new() })
}

/// Runs `script` against a fresh Menagerie server through a mutating proxy, and returns the transcript.
fn play_through_proxy(
    script: &DifferentialScript,
    mutate: Arc<FrameMutation>,
) -> std::io::Result<DifferentialTranscript> {
    let server = ServerProcess::menagerie(compare::SETTINGS)?;
    let port = mutating_proxy::start(server.port(), mutate)?;
    Ok(compare::play_on(script, &[port])?.swap_remove(0))
}

/// Returns whether the frame is a reply rather than a watch event, whose xid is -1. The connect response has no header,
/// but starts with zero and so counts as a reply.
fn is_reply(frame: &[u8]) -> bool {
    frame.get(XID..XID + 4) != Some(&(-1_i32).to_be_bytes()[..])
}

/// Flips the lowest bit of the byte at offset `at` if `condition` holds. Always returns `true`, which keeps the frame.
fn flip_bit_if(condition: bool, frame: &mut [u8], at: usize) -> bool {
    if condition {
        frame[at] ^= 1;
    }
    true
}

/// Replaces the big-endian integer at offset `at` with `to` if it equals `from`. Always returns `true`, which keeps the
/// frame.
fn replace_int(frame: &mut [u8], at: usize, from: i32, to: i32) -> bool {
    if let Some(field) = frame.get_mut(at..at + 4)
        && *field == from.to_be_bytes()
    {
        field.copy_from_slice(&to.to_be_bytes());
    }
    true
}
