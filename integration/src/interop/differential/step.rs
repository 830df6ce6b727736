//! Scripts and their steps. `Display` produces the syntax that [`super::parse`] reads.

use std::fmt::{self, Display, Formatter};

use menagerie_core::wire::Acl;

use super::schema::{self, DifferentialOpSchema, DifferentialRequestFieldType};
use super::text;

/// A differential test: the server settings and the steps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DifferentialScript {
    /// The `zoo.cfg` settings, as keys and values.
    pub settings: Vec<(String, String)>,
    /// The steps, in execution order.
    pub steps: Vec<DifferentialScriptStep>,
}

/// One action of one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferentialScriptStep {
    /// The line number in the script, starting at 1, or 0 for a generated step.
    pub line: usize,
    /// The name of the intentional difference that this step shows.
    pub intentional_difference: Option<String>,
    /// The name of the client.
    pub client: String,
    /// The action to perform.
    pub action: DifferentialStepAction,
    /// Whether the client sends its next step without waiting for this step's reply.
    pub pipelined: bool,
}

/// The action that a client performs in a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DifferentialStepAction {
    /// Open a connection and send a connect request.
    Connect(DifferentialConnectParams),
    /// Send a request.
    Request(DifferentialScriptRequest),
    /// Close the connection without closing the session.
    Drop,
    /// Wait for this many events.
    Await(usize),
}

/// The parameters of a connect request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferentialConnectParams {
    /// The requested session timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The value of `lastZxidSeen`.
    pub seen: DifferentialScriptZxid,
    /// Whether to resume the client's session instead of opening a new one.
    pub resume: bool,
    /// The password to send.
    pub password: DifferentialConnectPassword,
    /// The trailing read-only byte, which old clients omit.
    pub read_only: Option<u8>,
}

/// The choice of password in a connect request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DifferentialConnectPassword {
    /// The session's password, or zeros for a new session.
    Own,
    /// The session's password with the lowest bit of each byte flipped.
    Wrong,
    /// A null buffer.
    Null,
    /// An empty buffer.
    Empty,
}

/// A request in a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferentialScriptRequest {
    /// The operation and its arguments.
    pub op: DifferentialScriptOp,
    /// An xid to send instead of the default.
    pub xid: Option<i32>,
    /// The number of bytes to drop from the end of the request.
    pub cut: usize,
}

/// An operation with its arguments, one for each field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferentialScriptOp {
    /// The operation's wire format.
    pub spec: &'static DifferentialOpSchema,
    /// The arguments.
    pub args: Vec<DifferentialRequestArg>,
}

/// An argument of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DifferentialRequestArg {
    /// A nullable string.
    Str(Option<String>),
    /// A nullable buffer.
    Data(Option<Vec<u8>>),
    /// A nullable ACL.
    Acl(Option<Vec<Acl>>),
    /// The byte that encodes a boolean.
    Byte(u8),
    /// An `i32`.
    Int(i32),
    /// An `i64`.
    Long(i64),
    /// A zxid.
    Zxid(DifferentialScriptZxid),
    /// A nullable list of nullable strings.
    Paths(Option<Vec<Option<String>>>),
    /// The operations of a multi.
    Ops(Vec<DifferentialScriptOp>),
    /// Bytes that are appended to the request as they are, without a length prefix of their own.
    Raw(Vec<u8>),
}

/// A zxid argument in a differential test script, written as `+3`, `seen` or a number.
///
/// The servers under comparison have different zxids, so the value is resolved for each server when the request is
/// encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DifferentialScriptZxid {
    /// This many transactions after the current base zxid. The base is the start of the script, until a step on which
    /// the servers may differ moves it.
    After(i64),
    /// A literal zxid.
    Exactly(i64),
    /// The last zxid that the client has seen.
    Seen,
}

impl Default for DifferentialConnectParams {
    fn default() -> Self {
        DifferentialConnectParams {
            timeout_ms: 60_000,
            seen: DifferentialScriptZxid::Exactly(0),
            resume: false,
            password: DifferentialConnectPassword::Own,
            read_only: Some(0),
        }
    }
}

impl DifferentialScriptOp {
    /// Creates an operation from its name and arguments.
    ///
    /// # Panics
    /// If the name is unknown. Callers pass literal names.
    pub fn new(name: &str, args: Vec<DifferentialRequestArg>) -> Self {
        match schema::by_name(name) {
            Some(spec) => DifferentialScriptOp { spec, args },
            None => unreachable!("unknown operation {name}"),
        }
    }
}

impl From<DifferentialScriptOp> for DifferentialScriptRequest {
    fn from(op: DifferentialScriptOp) -> Self {
        DifferentialScriptRequest { op, xid: None, cut: 0 }
    }
}

impl DifferentialScriptStep {
    /// Creates a step that has no source line.
    pub fn new(client: &str, action: DifferentialStepAction) -> Self {
        Self { line: 0, intentional_difference: None, client: client.to_owned(), action, pipelined: false }
    }

    /// Creates a request step that has no source line.
    pub fn request(client: &str, op: DifferentialScriptOp) -> Self {
        Self::new(client, DifferentialStepAction::Request(op.into()))
    }

    /// Returns the name of the operation, or `None` if the step is not a request.
    pub fn op_name(&self) -> Option<&'static str> {
        if let DifferentialStepAction::Request(request) = &self.action { Some(request.op.spec.name) } else { None }
    }

    /// Returns the operations of the step's multi, or else its single operation. Empty if the step is not a request.
    pub fn ops(&self) -> &[DifferentialScriptOp] {
        let DifferentialStepAction::Request(request) = &self.action else { return &[] };
        match request.op.args.as_slice() {
            [DifferentialRequestArg::Ops(ops)] => ops,
            _ => std::slice::from_ref(&request.op),
        }
    }
}

impl Display for DifferentialScript {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (key, value) in &self.settings {
            writeln!(f, "server {key}={value}")?;
        }
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

impl Display for DifferentialScriptStep {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(intentional_difference) = &self.intentional_difference {
            write!(f, "!{intentional_difference} ")?;
        }
        write!(f, "{} {}{}", self.client, self.action, if self.pipelined { " &" } else { "" })
    }
}

impl Display for DifferentialStepAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            DifferentialStepAction::Connect(connect) => connect.fmt(f),
            DifferentialStepAction::Request(DifferentialScriptRequest { op, xid, cut }) => {
                if let Some(xid) = xid {
                    write!(f, "xid={xid} ")?;
                }
                if *cut > 0 {
                    write!(f, "cut={cut} ")?;
                }
                op.fmt(f)
            }
            DifferentialStepAction::Drop => f.write_str("drop"),
            DifferentialStepAction::Await(count) => write!(f, "await {count}"),
        }
    }
}

impl Display for DifferentialConnectParams {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let defaults = DifferentialConnectParams::default();
        f.write_str(if self.resume { "resume" } else { "connect" })?;
        if self.timeout_ms != defaults.timeout_ms {
            write!(f, " timeout={}", self.timeout_ms)?;
        }
        if self.seen != defaults.seen {
            write!(f, " seen={}", self.seen)?;
        }
        match self.password {
            DifferentialConnectPassword::Own => {}
            DifferentialConnectPassword::Wrong => f.write_str(" password=wrong")?,
            DifferentialConnectPassword::Null => f.write_str(" password=null")?,
            DifferentialConnectPassword::Empty => f.write_str(" password=empty")?,
        }
        match self.read_only {
            Some(0) => Ok(()),
            Some(byte) => write!(f, " readonly={byte}"),
            None => f.write_str(" readonly=absent"),
        }
    }
}

impl Display for DifferentialScriptOp {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.spec.name)?;
        for (field, arg) in self.spec.request.iter().zip(&self.args) {
            let text = argument(*field, arg);
            // An empty multi has no argument text.
            if !text.is_empty() {
                write!(f, " {text}")?;
            }
        }
        Ok(())
    }
}

impl Display for DifferentialScriptZxid {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            DifferentialScriptZxid::After(count) => write!(f, "+{count}"),
            DifferentialScriptZxid::Exactly(zxid) => zxid.fmt(f),
            DifferentialScriptZxid::Seen => f.write_str("seen"),
        }
    }
}

fn argument(field: DifferentialRequestFieldType, arg: &DifferentialRequestArg) -> String {
    match arg {
        DifferentialRequestArg::Str(string) => text::string(string.as_deref()),
        DifferentialRequestArg::Data(data) => text::data(data.as_deref()),
        DifferentialRequestArg::Raw(bytes) => text::data(Some(bytes)),
        DifferentialRequestArg::Acl(acl) => text::acl(acl.as_deref()),
        DifferentialRequestArg::Byte(0) => "-".to_owned(),
        DifferentialRequestArg::Byte(1) => "watch".to_owned(),
        DifferentialRequestArg::Byte(byte) => byte.to_string(),
        DifferentialRequestArg::Int(number) => {
            let DifferentialRequestFieldType::Named(names) = field else { return number.to_string() };
            let name = names.iter().find(|(_, value)| value == number);
            name.map_or_else(|| number.to_string(), |(name, _)| (*name).to_owned())
        }
        DifferentialRequestArg::Long(number) => number.to_string(),
        DifferentialRequestArg::Zxid(zxid) => zxid.to_string(),
        DifferentialRequestArg::Paths(None) => "null".to_owned(),
        DifferentialRequestArg::Paths(Some(paths)) => {
            let paths: Vec<String> = paths.iter().map(|path| text::string(path.as_deref())).collect();
            format!("[{}]", paths.join(" "))
        }
        DifferentialRequestArg::Ops(ops) => ops.iter().map(|op| format!("({op})")).collect::<Vec<_>>().join(" "),
    }
}
