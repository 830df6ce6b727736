//! Generates random steps from a seed, with several clients, few paths, and both valid and invalid arguments. The steps
//! do not depend on replies, so any subsequence of them is a valid script.
//!
//! Paths, data, ACLs and credentials are occasionally null. The generator avoids these intentional differences between
//! ZooKeeper and Menagerie:
//!
//! - two kinds of watch by one client on one path;
//! - `exists` when some znodes are not world-readable;
//! - nulls inside a multi that are not equivalent to empty strings.

use fastrand::Rng;
use menagerie_core::wire::{Acl, Perms};

use self::DifferentialWatchMode::{OneShot, Persistent, Recursive};
use self::ScriptClientConnectionState::{Connected, Disconnected, New};
use super::step::DifferentialConnectPassword::{Empty, Null, Own, Wrong};
use super::step::DifferentialRequestArg::{Byte, Data, Int, Long, Ops, Paths, Raw, Str, Zxid};
use super::step::DifferentialScriptZxid::{After, Exactly, Seen};
use super::step::DifferentialStepAction::{Connect, Request};
use super::step::{
    DifferentialConnectParams, DifferentialRequestArg, DifferentialScriptOp, DifferentialScriptRequest,
    DifferentialScriptStep, DifferentialStepAction,
};

const CLIENTS: [&str; 4] = ["a", "b", "c", "d"];
/// The paths in use, relative to the root of an episode.
const PATHS: [&str; 14] = [
    "",
    "",
    "/a",
    "/a",
    "/b",
    "/c",
    "/e",
    "/a/a",
    "/a/b",
    "/b/a",
    "/a/a/a",
    "/a/s-0000000000",
    "/s-0000000001",
    "/a/s-0000000002",
];
/// The session timeout, long enough that no session expires even on a slow machine.
const TIMEOUT_MS: i32 = 600_000;
/// The digest identity for the credentials `u:p`.
const DIGEST: &str = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";

/// The state of the random generation of one episode.
#[derive(Debug)]
pub struct DifferentialStepGenerator {
    rng: Rng,
    root: String,
    /// Whether this episode may create znodes that are not world-readable.
    restricts_reads: bool,
    clients: [ScriptClientConnectionState; CLIENTS.len()],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ScriptClientConnectionState {
    New,
    Connected,
    /// The client has a session but no connection.
    Disconnected,
}

/// A kind of watch. Each client always uses the same kind on a given path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DifferentialWatchMode {
    OneShot,
    Persistent,
    Recursive,
}

/// Generates an episode of `count` steps below `root`.
pub fn episode(seed: u64, root: &str, count: usize) -> Vec<DifferentialScriptStep> {
    let mut rng = Rng::with_seed(seed);
    let restricts_reads = rng.bool();
    let mut generator =
        DifferentialStepGenerator { rng, root: root.to_owned(), restricts_reads, clients: [New; CLIENTS.len()] };
    let mut steps = vec![DifferentialScriptStep::new("a", Connect(connect()))];
    generator.clients[0] = Connected;
    // Start with a small tree.
    for path in ["", "/a", "/b", "/a/a", "/a/b", "/b/a"] {
        let path = text(&format!("{root}{path}"));
        let args = vec![path, Data(None), DifferentialRequestArg::Acl(Some(Acl::open())), Int(0)];
        steps.push(DifferentialScriptStep::request("a", op("create", args)));
    }
    while steps.len() < count {
        generator.next(&mut steps);
    }
    steps.truncate(count);
    steps
}

/// Shorthand for [`DifferentialScriptOp::new`].
fn op(name: &str, args: Vec<DifferentialRequestArg>) -> DifferentialScriptOp {
    DifferentialScriptOp::new(name, args)
}

fn connect() -> DifferentialConnectParams {
    DifferentialConnectParams { timeout_ms: TIMEOUT_MS, ..DifferentialConnectParams::default() }
}

fn text(string: &str) -> DifferentialRequestArg {
    Str(Some(string.to_owned()))
}

impl DifferentialStepGenerator {
    fn next(&mut self, steps: &mut Vec<DifferentialScriptStep>) {
        let client = self.rng.usize(..CLIENTS.len());
        match self.clients[client] {
            New => {
                let password = self.pick(&[Own, Own, Null, Empty]);
                let connect = DifferentialConnectParams { password, ..connect() };
                steps.push(DifferentialScriptStep::new(CLIENTS[client], Connect(connect)));
                self.clients[client] = Connected;
            }
            Disconnected => {
                let resume = self.resume();
                self.clients[client] = if resume.password == Wrong { Disconnected } else { Connected };
                steps.push(DifferentialScriptStep::new(CLIENTS[client], Connect(resume)));
            }
            Connected if self.rng.u8(..100) < 4 => self.session_step(client, steps),
            Connected if self.rng.u8(..100) < 10 => {
                for _ in 0..self.rng.usize(1..6) {
                    let step = self.request(client);
                    // Do not pipeline behind `setACL`: later requests must run after the new ACL has been applied.
                    let pipelined = step.op_name() != Some("setACL");
                    steps.push(DifferentialScriptStep { pipelined, ..step });
                }
                steps.push(self.request(client));
            }
            Connected => steps.push(self.request(client)),
        }
    }

    fn resume(&mut self) -> DifferentialConnectParams {
        let password = if self.rng.u8(..8) == 0 { Wrong } else { Own };
        let seen = if self.rng.bool() { Seen } else { Exactly(0) };
        DifferentialConnectParams { resume: true, seen, password, ..connect() }
    }

    /// Appends a step that affects the connection, the session or its authentication.
    fn session_step(&mut self, client: usize, steps: &mut Vec<DifferentialScriptStep>) {
        let (action, state) = match self.rng.u8(..8) {
            0 | 1 => (DifferentialStepAction::Drop, Disconnected),
            2 => (Connect(DifferentialConnectParams { password: Own, ..self.resume() }), Connected),
            3 | 4 => (request_of(op("closeSession", Vec::new())), New),
            5 => (request_of(op("op", vec![Int(77), Raw(Vec::new())])), Disconnected),
            6 => {
                let (scheme, credentials) =
                    self.pick(&[(Some("nobody"), Some("x")), (None, Some("x")), (Some("digest"), None)]);
                (request_of(auth(scheme, credentials)), Disconnected)
            }
            _ => {
                let digest = (Some("digest"), Some(if client < 2 { "u:p" } else { "v:q" }));
                let (scheme, credentials) = self.pick(&[digest, digest, digest, (Some("ip"), None)]);
                (request_of(auth(scheme, credentials)), Connected)
            }
        };
        steps.push(DifferentialScriptStep::new(CLIENTS[client], action));
        self.clients[client] = state;
    }

    fn request(&mut self, client: usize) -> DifferentialScriptStep {
        let op = match self.rng.u8(..100) {
            0..30 => self.create(false),
            30..36 => op("delete", vec![self.path(), self.version()]),
            36..46 => op("setData", vec![self.path(), self.data(), self.version()]),
            46..50 => op("setACL", vec![self.non_root_path(), self.acl(false), self.version()]),
            50..60 => self.multi(),
            60..74 => self.read(client),
            74..90 => self.watch(client),
            90..93 => self.multi_read(),
            _ => self.rare_op(),
        };
        // Only truncate a request that has a body, because an incomplete header closes the connection.
        let cut = if !op.args.is_empty() && self.rng.u8(..60) == 0 { self.rng.usize(1..5) } else { 0 };
        DifferentialScriptStep::new(CLIENTS[client], Request(DifferentialScriptRequest { op, xid: None, cut }))
    }

    fn create(&mut self, in_multi: bool) -> DifferentialScriptOp {
        let path = if in_multi { self.episode_path() } else { self.path() };
        let is_sequential = self.rng.u8(..4) == 0;
        let path = match path {
            Str(Some(path)) if is_sequential => text(&format!("{path}/s-")),
            path => path,
        };
        let flags =
            if is_sequential { 2 + i32::from(self.rng.u8(..3) == 0) } else { self.pick(&[0, 0, 0, 0, 1, 1, 4]) };
        // Flags 5 and 6 are the TTL modes. Inside a multi, use them only with `createTTL`, which has a TTL field.
        let odd: &[i32] = if in_multi { &[7, -1] } else { &[5, 6, 7, -1] };
        let flags = if self.rng.u8(..40) == 0 { self.pick(odd) } else { flags };
        let (data, acl) = (self.data(), self.acl(in_multi));
        let name = self.pick(&["create", "create", "create2", "createContainer", "createTTL"]);
        // ZooKeeper treats a container with ephemeral flags as an ephemeral znode while the create is outstanding.
        let flags = match (name, flags) {
            ("createContainer", 1) => 4,
            ("createContainer", 3) => 2,
            _ => flags,
        };
        if name != "createTTL" {
            return op(name, vec![path, data, acl, Int(flags)]);
        }
        let flags = if is_sequential { 6 } else { self.pick(&[5, 5, 5, 0, 1]) };
        // Two TTLs that outlast the run, and zero.
        let ttl_ms = self.pick(&[1_000_000_000, 1 << 39, 0]);
        op(name, vec![path, data, acl, Int(flags), Long(ttl_ms)])
    }

    fn multi(&mut self) -> DifferentialScriptOp {
        let ops = (0..self.rng.usize(0..6)).map(|_| match self.rng.u8(..20) {
            0..8 => self.create(true),
            8..12 => op("delete", vec![self.episode_path(), self.version()]),
            12..16 => op("setData", vec![self.episode_path(), self.data(), self.version()]),
            16..19 => op("check", vec![self.episode_path(), self.version()]),
            _ => op("getData", vec![self.episode_path(), Byte(0)]),
        });
        op("multi", vec![Ops(ops.collect())])
    }

    fn multi_read(&mut self) -> DifferentialScriptOp {
        let mut ops = Vec::new();
        for _ in 0..self.rng.usize(0..4) {
            let name = if self.rng.bool() { "getData" } else { "getChildren" };
            let path = if self.rng.u8(..16) == 0 { Str(None) } else { self.episode_path() };
            ops.push(op(name, vec![path, Byte(0)]));
        }
        op("multiRead", vec![Ops(ops)])
    }

    fn read(&mut self, client: usize) -> DifferentialScriptOp {
        let path = self.path();
        let name = self.pick(&["getData", "exists", "getChildren", "getChildren2", "getACL", "getAllChildrenNumber"]);
        let name = if self.restricts_reads && name == "exists" { "getData" } else { name };
        if matches!(name, "getACL" | "getAllChildrenNumber") {
            return op(name, vec![path]);
        }
        let one_shot = matches!(&path, Str(Some(path)) if kind(client, path) == OneShot);
        let watch = one_shot && self.rng.bool();
        op(name, vec![path, Byte(u8::from(watch))])
    }

    fn watch(&mut self, client: usize) -> DifferentialScriptOp {
        let path = self.pick_below_root(&PATHS);
        let (kind, path) = (kind(client, &path), text(&path));
        match (self.rng.u8(..6), kind) {
            (0 | 1, Persistent) => op("addWatch", vec![path, Int(0)]),
            (0 | 1, Recursive) => op("addWatch", vec![path, Int(1)]),
            (0..=2, OneShot) if !self.restricts_reads => op("exists", vec![path, Byte(1)]),
            (0..=2, _) => op("getChildren", vec![path, Byte(u8::from(kind == OneShot))]),
            (3, OneShot) => op("removeWatches", vec![path, Int(self.rng.i32(1..=3))]),
            (3, _) => op("removeWatches", vec![path, Int(3)]),
            (4, _) => op("checkWatches", vec![path, Int(self.rng.i32(1..=3))]),
            _ => self.set_watches(client),
        }
    }

    fn set_watches(&mut self, client: usize) -> DifferentialScriptOp {
        let mut list = |wanted: DifferentialWatchMode| {
            let count = self.rng.usize(0..4);
            let paths = (0..count).map(|_| self.pick_below_root(&PATHS)).filter(|path| kind(client, path) == wanted);
            Paths(Some(paths.map(Some).collect()))
        };
        let mut args = vec![list(OneShot), list(OneShot), list(OneShot)];
        let persistent = [list(Persistent), list(Recursive)];
        if self.rng.u8(..12) == 0 {
            // Make the invalid null path the first path of the request. In a later position, a server could set the
            // preceding watches before it rejects the request.
            args[0] = Paths(Some(vec![None]));
        }
        args.insert(0, Zxid(self.pick(&[Seen, After(0), After(20), After(100_000)])));
        if self.rng.bool() {
            return op("setWatches", args);
        }
        args.extend(persistent);
        op("setWatches2", args)
    }

    fn rare_op(&mut self) -> DifferentialScriptOp {
        match self.rng.u8(..7) {
            0 => op("sync", vec![self.path()]),
            1 => op("getEphemerals", vec![self.path()]),
            2 => op("whoAmI", Vec::new()),
            3 => {
                let mut id = || if self.rng.bool() { text("1") } else { Str(None) };
                op("reconfig", vec![id(), id(), id(), Long(-1)])
            }
            4 => op("ping", Vec::new()),
            5 => {
                let name = self.pick(&["checkWatches", "removeWatches"]);
                op(name, vec![Str(None), Int(1)])
            }
            _ => op("getData", vec![text("/zookeeper/config"), Byte(0)]),
        }
    }

    /// Returns the root znode of this episode (one generated script), or a path below it.
    fn episode_path(&mut self) -> DifferentialRequestArg {
        text(&self.pick_below_root(&PATHS))
    }

    /// Returns a path strictly below the root of the episode, so that `setACL` never locks clients out of the root.
    fn non_root_path(&mut self) -> DifferentialRequestArg {
        text(&self.pick_below_root(&PATHS[2..]))
    }

    /// Picks one of the relative `paths`, and prepends the root of the episode.
    fn pick_below_root(&mut self, paths: &[&str]) -> String {
        let path = self.pick(paths);
        format!("{}{path}", self.root)
    }

    /// Returns a path that is occasionally invalid or unusual.
    fn path(&mut self) -> DifferentialRequestArg {
        if self.rng.u8(..16) > 0 {
            return self.episode_path();
        }
        let odd = ["/", "//a", "/a/", "/a/.", "/..", "/a\u{0}", "/a\u{7}", "/missing/a", "/ä"];
        match self.rng.usize(..odd.len() + 3) {
            index if index < odd.len() => text(&format!("{}{}", self.root, odd[index])),
            index if index == odd.len() => Str(None),
            index if index == odd.len() + 1 => text(""),
            _ => text("nowhere"),
        }
    }

    fn version(&mut self) -> DifferentialRequestArg {
        Int(self.pick(&[-1, -1, -1, -1, 0, 0, 1, 2, -2]))
    }

    fn data(&mut self) -> DifferentialRequestArg {
        let data: &[u8] = self.pick(&[b"", b"x", b"data", b"\x00\xff"]);
        Data(if self.rng.u8(..8) == 0 { None } else { Some(data.to_vec()) })
    }

    fn acl(&mut self, in_multi: bool) -> DifferentialRequestArg {
        let all = |scheme: &str, id: &str| Acl::new(Perms::ALL, scheme, id);
        let world_readable = |entry: Acl| [vec![entry], Acl::read_only()].concat();
        if self.rng.u8(..40) == 0 {
            return DifferentialRequestArg::Acl(None);
        }
        DifferentialRequestArg::Acl(Some(match self.rng.u8(..32) {
            0 => Acl::read_only(),
            1 => world_readable(Acl::creator_all().swap_remove(0)),
            2 => world_readable(all("digest", DIGEST)),
            3 => world_readable(all("ip", "127.0.0.0/8")),
            4 => world_readable(Acl::new(Perms(20), "world", "anyone")),
            5 => Vec::new(),
            6 => vec![all("world", "nobody")],
            7 => vec![all("digest", "x"), all("world", "anyone")],
            8 if self.restricts_reads => Acl::creator_all(),
            9 if self.restricts_reads => vec![Acl::new(Perms(30), "world", "anyone")],
            10 if self.restricts_reads => vec![Acl::new(Perms(0), "world", "anyone")],
            11 | 12 => world_readable(all("auth", "null")),
            13 => vec![all("null", "null")],
            14 => vec![all("none", "null")],
            15 if !in_multi => vec![all("world", "null")],
            16 if !in_multi => vec![all("digest", "null")],
            17 if !in_multi => vec![all("ip", "null")],
            _ => Acl::open(),
        }))
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.usize(..choices.len())]
    }
}

fn request_of(op: DifferentialScriptOp) -> DifferentialStepAction {
    Request(op.into())
}

fn auth(scheme: Option<&str>, credentials: Option<&str>) -> DifferentialScriptOp {
    op("auth", vec![Int(0), Str(scheme.map(str::to_owned)), Data(credentials.map(Vec::from))])
}

fn kind(client: usize, path: &str) -> DifferentialWatchMode {
    let sum = path.bytes().skip_while(|byte| *byte != b'z').map(usize::from).sum::<usize>();
    match (client + sum) % 4 {
        0 => Persistent,
        1 => Recursive,
        _ => OneShot,
    }
}
