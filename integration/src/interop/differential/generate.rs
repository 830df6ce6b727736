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

use super::step::{
    DifferentialConnectParams, DifferentialConnectPassword, DifferentialRequestArg, DifferentialScriptOp,
    DifferentialScriptRequest, DifferentialScriptStep, DifferentialScriptZxid, DifferentialStepAction,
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
    clients: [FuzzClientConnectionState; CLIENTS.len()],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FuzzClientConnectionState {
    New,
    Connected,
    /// The client has a session but no connection.
    Disconnected,
}

/// A kind of watch. Each client always uses the same kind on a given path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FuzzWatchMode {
    OneShot,
    Persistent,
    Recursive,
}

/// Generates an episode of `count` steps below `root`.
pub fn episode(seed: u64, root: &str, count: usize) -> Vec<DifferentialScriptStep> {
    let mut rng = Rng::with_seed(seed);
    let restricts_reads = rng.bool();
    let mut generator = DifferentialStepGenerator {
        rng,
        root: root.to_owned(),
        restricts_reads,
        clients: [FuzzClientConnectionState::New; CLIENTS.len()],
    };
    let mut steps = vec![DifferentialScriptStep::new("a", DifferentialStepAction::Connect(connect()))];
    generator.clients[0] = FuzzClientConnectionState::Connected;
    // Start with a small tree.
    for path in ["", "/a", "/b", "/a/a", "/a/b", "/b/a"] {
        let path = text(&format!("{root}{path}"));
        steps.push(DifferentialScriptStep::request(
            "a",
            DifferentialScriptOp::new(
                "create",
                vec![path, DifferentialRequestArg::Data(None), open(), DifferentialRequestArg::Int(0)],
            ),
        ));
    }
    while steps.len() < count {
        generator.next(&mut steps);
    }
    steps.truncate(count);
    steps
}

fn connect() -> DifferentialConnectParams {
    DifferentialConnectParams { timeout_ms: TIMEOUT_MS, ..DifferentialConnectParams::default() }
}

fn text(string: &str) -> DifferentialRequestArg {
    DifferentialRequestArg::Str(Some(string.to_owned()))
}

fn open() -> DifferentialRequestArg {
    DifferentialRequestArg::Acl(Some(Acl::open()))
}

impl DifferentialStepGenerator {
    fn next(&mut self, steps: &mut Vec<DifferentialScriptStep>) {
        let client = self.rng.usize(..CLIENTS.len());
        match self.clients[client] {
            FuzzClientConnectionState::New => {
                let password = self.pick(&[
                    DifferentialConnectPassword::Own,
                    DifferentialConnectPassword::Own,
                    DifferentialConnectPassword::Null,
                    DifferentialConnectPassword::Empty,
                ]);
                steps.push(DifferentialScriptStep::new(
                    CLIENTS[client],
                    DifferentialStepAction::Connect(DifferentialConnectParams { password, ..connect() }),
                ));
                self.clients[client] = FuzzClientConnectionState::Connected;
            }
            FuzzClientConnectionState::Disconnected => {
                let resume = self.resume();
                let refused = resume.password == DifferentialConnectPassword::Wrong;
                steps.push(DifferentialScriptStep::new(CLIENTS[client], DifferentialStepAction::Connect(resume)));
                self.clients[client] = if refused {
                    FuzzClientConnectionState::Disconnected
                } else {
                    FuzzClientConnectionState::Connected
                };
            }
            FuzzClientConnectionState::Connected if self.rng.u8(..100) < 4 => self.session_step(client, steps),
            FuzzClientConnectionState::Connected if self.rng.u8(..100) < 10 => {
                let count = self.rng.usize(1..6);
                for _ in 0..count {
                    let step = self.request(client);
                    // Do not pipeline behind `setACL`: later requests must run after the new ACL has been applied.
                    let pipelined = step.op_name() != Some("setACL");
                    steps.push(DifferentialScriptStep { pipelined, ..step });
                }
                steps.push(self.request(client));
            }
            FuzzClientConnectionState::Connected => steps.push(self.request(client)),
        }
    }

    fn resume(&mut self) -> DifferentialConnectParams {
        let password =
            if self.rng.u8(..8) == 0 { DifferentialConnectPassword::Wrong } else { DifferentialConnectPassword::Own };
        let seen = if self.rng.bool() { DifferentialScriptZxid::Seen } else { DifferentialScriptZxid::Exactly(0) };
        DifferentialConnectParams { resume: true, seen, password, ..connect() }
    }

    /// Appends a step that affects the connection, the session or its authentication.
    fn session_step(&mut self, client: usize, steps: &mut Vec<DifferentialScriptStep>) {
        let name = CLIENTS[client];
        let (action, state) = match self.rng.u8(..8) {
            0 | 1 => (DifferentialStepAction::Drop, FuzzClientConnectionState::Disconnected),
            2 => (
                DifferentialStepAction::Connect(DifferentialConnectParams {
                    password: DifferentialConnectPassword::Own,
                    ..self.resume()
                }),
                FuzzClientConnectionState::Connected,
            ),
            3 | 4 => {
                (request_of(DifferentialScriptOp::new("closeSession", Vec::new())), FuzzClientConnectionState::New)
            }
            5 => (
                request_of(DifferentialScriptOp::new(
                    "op",
                    vec![DifferentialRequestArg::Int(77), DifferentialRequestArg::Raw(Vec::new())],
                )),
                FuzzClientConnectionState::Disconnected,
            ),
            6 => {
                let (scheme, credentials) =
                    self.pick(&[(Some("nobody"), Some("x")), (None, Some("x")), (Some("digest"), None)]);
                (request_of(auth(scheme, credentials)), FuzzClientConnectionState::Disconnected)
            }
            _ => {
                let digest = (Some("digest"), Some(if client < 2 { "u:p" } else { "v:q" }));
                let (scheme, credentials) = self.pick(&[digest, digest, digest, (Some("ip"), None)]);
                (request_of(auth(scheme, credentials)), FuzzClientConnectionState::Connected)
            }
        };
        steps.push(DifferentialScriptStep::new(name, action));
        self.clients[client] = state;
    }

    fn request(&mut self, client: usize) -> DifferentialScriptStep {
        let op = match self.rng.u8(..100) {
            0..30 => self.create(false),
            30..36 => DifferentialScriptOp::new("delete", vec![self.path(), self.version()]),
            36..46 => DifferentialScriptOp::new("setData", vec![self.path(), self.data(), self.version()]),
            46..50 => DifferentialScriptOp::new("setACL", vec![self.non_root_path(), self.acl(false), self.version()]),
            50..60 => self.multi(),
            60..74 => self.read(client),
            74..90 => self.watch(client),
            90..93 => self.multi_read(),
            _ => self.rare_op(),
        };
        // Only truncate a request that has a body, because an incomplete header closes the connection.
        let cut = if !op.args.is_empty() && self.rng.u8(..60) == 0 { self.rng.usize(1..5) } else { 0 };
        DifferentialScriptStep::new(
            CLIENTS[client],
            DifferentialStepAction::Request(DifferentialScriptRequest { op, xid: None, cut }),
        )
    }

    fn create(&mut self, in_multi: bool) -> DifferentialScriptOp {
        let path = if in_multi { self.episode_path() } else { self.path() };
        let is_sequential = self.rng.u8(..4) == 0;
        let path = match path {
            DifferentialRequestArg::Str(Some(path)) if is_sequential => text(&format!("{path}/s-")),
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
            return DifferentialScriptOp::new(name, vec![path, data, acl, DifferentialRequestArg::Int(flags)]);
        }
        let flags = if is_sequential { 6 } else { self.pick(&[5, 5, 5, 0, 1]) };
        // Two TTLs that outlast the run, and zero.
        let ttl_ms = self.pick(&[1_000_000_000, 1 << 39, 0]);
        DifferentialScriptOp::new(
            name,
            vec![path, data, acl, DifferentialRequestArg::Int(flags), DifferentialRequestArg::Long(ttl_ms)],
        )
    }

    fn multi(&mut self) -> DifferentialScriptOp {
        let ops = (0..self.rng.usize(0..6)).map(|_| match self.rng.u8(..20) {
            0..8 => self.create(true),
            8..12 => DifferentialScriptOp::new("delete", vec![self.episode_path(), self.version()]),
            12..16 => DifferentialScriptOp::new("setData", vec![self.episode_path(), self.data(), self.version()]),
            16..19 => DifferentialScriptOp::new("check", vec![self.episode_path(), self.version()]),
            _ => DifferentialScriptOp::new("getData", vec![self.episode_path(), DifferentialRequestArg::Byte(0)]),
        });
        let ops = ops.collect();
        DifferentialScriptOp::new("multi", vec![DifferentialRequestArg::Ops(ops)])
    }

    fn multi_read(&mut self) -> DifferentialScriptOp {
        let count = self.rng.usize(0..4);
        let mut ops = Vec::new();
        for _ in 0..count {
            let name = if self.rng.bool() { "getData" } else { "getChildren" };
            let path = if self.rng.u8(..16) == 0 { DifferentialRequestArg::Str(None) } else { self.episode_path() };
            ops.push(DifferentialScriptOp::new(name, vec![path, DifferentialRequestArg::Byte(0)]));
        }
        DifferentialScriptOp::new("multiRead", vec![DifferentialRequestArg::Ops(ops)])
    }

    fn read(&mut self, client: usize) -> DifferentialScriptOp {
        let path = self.path();
        let name = self.pick(&["getData", "exists", "getChildren", "getChildren2", "getACL", "getAllChildrenNumber"]);
        let name = if self.restricts_reads && name == "exists" { "getData" } else { name };
        if matches!(name, "getACL" | "getAllChildrenNumber") {
            return DifferentialScriptOp::new(name, vec![path]);
        }
        let one_shot =
            matches!(&path, DifferentialRequestArg::Str(Some(path)) if kind(client, path) == FuzzWatchMode::OneShot);
        let watch = one_shot && self.rng.bool();
        DifferentialScriptOp::new(name, vec![path, DifferentialRequestArg::Byte(u8::from(watch))])
    }

    fn watch(&mut self, client: usize) -> DifferentialScriptOp {
        let path = self.episode_path();
        let DifferentialRequestArg::Str(Some(name)) = &path else {
            return DifferentialScriptOp::new("ping", Vec::new());
        };
        let kind = kind(client, name);
        match (self.rng.u8(..6), kind) {
            (0 | 1, FuzzWatchMode::Persistent) => {
                DifferentialScriptOp::new("addWatch", vec![path, DifferentialRequestArg::Int(0)])
            }
            (0 | 1, FuzzWatchMode::Recursive) => {
                DifferentialScriptOp::new("addWatch", vec![path, DifferentialRequestArg::Int(1)])
            }
            (0..=2, FuzzWatchMode::OneShot) if !self.restricts_reads => {
                DifferentialScriptOp::new("exists", vec![path, DifferentialRequestArg::Byte(1)])
            }
            (0..=2, _) => DifferentialScriptOp::new(
                "getChildren",
                vec![path, DifferentialRequestArg::Byte(u8::from(kind == FuzzWatchMode::OneShot))],
            ),
            (3, FuzzWatchMode::OneShot) => {
                DifferentialScriptOp::new("removeWatches", vec![path, DifferentialRequestArg::Int(self.rng.i32(1..=3))])
            }
            (3, _) => DifferentialScriptOp::new("removeWatches", vec![path, DifferentialRequestArg::Int(3)]),
            (4, _) => {
                DifferentialScriptOp::new("checkWatches", vec![path, DifferentialRequestArg::Int(self.rng.i32(1..=3))])
            }
            _ => self.set_watches(client),
        }
    }

    fn set_watches(&mut self, client: usize) -> DifferentialScriptOp {
        let mut list = |wanted: FuzzWatchMode| {
            let count = self.rng.usize(0..4);
            let paths = (0..count).map(|_| self.episode_path()).filter_map(|path| match path {
                DifferentialRequestArg::Str(Some(path)) if kind(client, &path) == wanted => Some(Some(path)),
                _ => None,
            });
            DifferentialRequestArg::Paths(Some(paths.collect()))
        };
        let mut args = vec![list(FuzzWatchMode::OneShot), list(FuzzWatchMode::OneShot), list(FuzzWatchMode::OneShot)];
        let persistent = [list(FuzzWatchMode::Persistent), list(FuzzWatchMode::Recursive)];
        if self.rng.u8(..12) == 0 {
            // Make the invalid null path the first path of the request. In a later position, a server could set the
            // preceding watches before it rejects the request.
            args[0] = DifferentialRequestArg::Paths(Some(vec![None]));
        }
        args.insert(
            0,
            DifferentialRequestArg::Zxid(self.pick(&[
                DifferentialScriptZxid::Seen,
                DifferentialScriptZxid::After(0),
                DifferentialScriptZxid::After(20),
                DifferentialScriptZxid::After(100_000),
            ])),
        );
        if self.rng.bool() {
            return DifferentialScriptOp::new("setWatches", args);
        }
        args.extend(persistent);
        DifferentialScriptOp::new("setWatches2", args)
    }

    fn rare_op(&mut self) -> DifferentialScriptOp {
        match self.rng.u8(..7) {
            0 => DifferentialScriptOp::new("sync", vec![self.path()]),
            1 => DifferentialScriptOp::new("getEphemerals", vec![self.path()]),
            2 => DifferentialScriptOp::new("whoAmI", Vec::new()),
            3 => {
                let mut id = || if self.rng.bool() { text("1") } else { DifferentialRequestArg::Str(None) };
                DifferentialScriptOp::new("reconfig", vec![id(), id(), id(), DifferentialRequestArg::Long(-1)])
            }
            4 => DifferentialScriptOp::new("ping", Vec::new()),
            5 => {
                let name = self.pick(&["checkWatches", "removeWatches"]);
                DifferentialScriptOp::new(name, vec![DifferentialRequestArg::Str(None), DifferentialRequestArg::Int(1)])
            }
            _ => DifferentialScriptOp::new("getData", vec![text("/zookeeper/config"), DifferentialRequestArg::Byte(0)]),
        }
    }

    /// Returns the root znode of this episode (one generated script), or a path below it.
    fn episode_path(&mut self) -> DifferentialRequestArg {
        let path = self.pick(&PATHS);
        text(&format!("{}{path}", self.root))
    }

    /// Returns a path strictly below the root of the episode, so that `setACL` never locks clients out of the root.
    fn non_root_path(&mut self) -> DifferentialRequestArg {
        let path = self.pick(&PATHS[2..]);
        text(&format!("{}{path}", self.root))
    }

    /// Returns a path that is occasionally invalid or unusual.
    fn path(&mut self) -> DifferentialRequestArg {
        if self.rng.u8(..16) > 0 {
            return self.episode_path();
        }
        let odd = ["/", "//a", "/a/", "/a/.", "/..", "/a\u{0}", "/a\u{7}", "/missing/a", "/ä"];
        match self.rng.usize(..odd.len() + 3) {
            index if index < odd.len() => text(&format!("{}{}", self.root, odd[index])),
            index if index == odd.len() => DifferentialRequestArg::Str(None),
            index if index == odd.len() + 1 => text(""),
            _ => text("nowhere"),
        }
    }

    fn version(&mut self) -> DifferentialRequestArg {
        DifferentialRequestArg::Int(self.pick(&[-1, -1, -1, -1, 0, 0, 1, 2, -2]))
    }

    fn data(&mut self) -> DifferentialRequestArg {
        let data: &[u8] = self.pick(&[b"", b"x", b"data", b"\x00\xff"]);
        DifferentialRequestArg::Data(if self.rng.u8(..8) == 0 { None } else { Some(data.to_vec()) })
    }

    fn acl(&mut self, in_multi: bool) -> DifferentialRequestArg {
        let all = |scheme: &str, id: &str| Acl::new(Perms::ALL, scheme, id);
        let read = Acl::read_only();
        let world_readable = |entry: Acl| [vec![entry], Acl::read_only()].concat();
        if self.rng.u8(..40) == 0 {
            return DifferentialRequestArg::Acl(None);
        }
        DifferentialRequestArg::Acl(Some(match self.rng.u8(..32) {
            0 => read,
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
    DifferentialStepAction::Request(op.into())
}

fn auth(scheme: Option<&str>, credentials: Option<&str>) -> DifferentialScriptOp {
    let (scheme, credentials) =
        (scheme.map(str::to_owned), credentials.map(|credentials| credentials.as_bytes().to_vec()));
    DifferentialScriptOp::new(
        "auth",
        vec![
            DifferentialRequestArg::Int(0),
            DifferentialRequestArg::Str(scheme),
            DifferentialRequestArg::Data(credentials),
        ],
    )
}

fn kind(client: usize, path: &str) -> FuzzWatchMode {
    let sum = path.bytes().skip_while(|byte| *byte != b'z').map(usize::from).sum::<usize>();
    match (client + sum) % 4 {
        0 => FuzzWatchMode::Persistent,
        1 => FuzzWatchMode::Recursive,
        _ => FuzzWatchMode::OneShot,
    }
}
