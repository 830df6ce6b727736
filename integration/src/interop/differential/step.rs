//! Scripts and their steps. `Display` produces the syntax that [`super::parse`] reads.

use std::fmt::{self, Display, Formatter};

use menagerie_core::wire::Acl;

use super::schema::{self, OpSpec, RequestField};
use super::text;

/// A differential test: the server settings and the steps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Script {
    /// The `zoo.cfg` settings, as keys and values.
    pub settings: Vec<(String, String)>,
    /// The steps, in execution order.
    pub steps: Vec<ScriptStep>,
}

/// One action of one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScriptStep {
    /// The line number in the script, starting at 1, or 0 for a generated step.
    pub line: usize,
    /// The name of the intentional difference that this step shows.
    pub intentional_difference: Option<String>,
    /// The name of the client.
    pub session: String,
    /// The action to perform.
    pub action: StepAction,
    /// Whether the client sends its next step without waiting for this step's reply.
    pub pipelined: bool,
}

/// The action that a client performs in a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepAction {
    /// Open a connection and send a connect request.
    Connect(Connect),
    /// Send a request.
    Request(Request),
    /// Close the connection without closing the session.
    Drop,
    /// Wait for this many events.
    Await(usize),
}

/// The parameters of a connect request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connect {
    /// The requested session timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The value of `lastZxidSeen`.
    pub seen: ZxidArg,
    /// Whether to resume the client's session instead of opening a new one.
    pub resume: bool,
    /// The password to send.
    pub password: Password,
    /// The trailing read-only byte, which old clients omit.
    pub read_only: Option<u8>,
}

/// The choice of password in a connect request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Password {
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
pub struct Request {
    /// The operation and its arguments.
    pub op: Op,
    /// An xid to send instead of the default.
    pub xid: Option<i32>,
    /// The number of bytes to drop from the end of the request.
    pub cut: usize,
}

/// An operation with its arguments, one for each field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Op {
    /// The operation's wire format.
    pub spec: &'static OpSpec,
    /// The arguments.
    pub args: Vec<Arg>,
}

/// An argument of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Arg {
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
    Zxid(ZxidArg),
    /// A nullable list of nullable strings.
    Paths(Option<Vec<Option<String>>>),
    /// The operations of a multi.
    Ops(Vec<Op>),
    /// Raw bytes, without a length prefix.
    Raw(Vec<u8>),
}

/// A zxid in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ZxidArg {
    /// This many transactions after the start of the script.
    After(i64),
    /// A literal zxid.
    Exactly(i64),
    /// The last zxid that the client has seen.
    Seen,
}

impl Default for Connect {
    fn default() -> Self {
        Connect {
            timeout_ms: 60_000,
            seen: ZxidArg::Exactly(0),
            resume: false,
            password: Password::Own,
            read_only: Some(0),
        }
    }
}

impl Op {
    /// Creates an operation from its name and arguments.
    ///
    /// # Panics
    /// If the name is unknown. Callers pass literal names.
    pub fn new(name: &str, args: Vec<Arg>) -> Self {
        match schema::by_name(name) {
            Some(spec) => Op { spec, args },
            None => unreachable!("unknown operation {name}"),
        }
    }
}

impl From<Op> for Request {
    fn from(op: Op) -> Self {
        Request { op, xid: None, cut: 0 }
    }
}

impl ScriptStep {
    /// Creates a step that has no source line.
    pub fn new(session: &str, action: StepAction) -> Self {
        ScriptStep { line: 0, intentional_difference: None, session: session.to_owned(), action, pipelined: false }
    }

    /// Creates a request step that has no source line.
    pub fn request(session: &str, op: Op) -> Self {
        Self::new(session, StepAction::Request(op.into()))
    }

    /// Returns the name of the operation, or `None` if the step is not a request.
    pub fn op_name(&self) -> Option<&'static str> {
        if let StepAction::Request(request) = &self.action { Some(request.op.spec.name) } else { None }
    }

    /// Returns the operations of the step's multi, or else its single operation.
    pub fn ops(&self) -> &[Op] {
        let StepAction::Request(request) = &self.action else { return &[] };
        match request.op.args.as_slice() {
            [Arg::Ops(ops)] => ops,
            _ => std::slice::from_ref(&request.op),
        }
    }
}

impl Display for Script {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (key, value) in &self.settings {
            writeln!(f, "server {key}={value}")?;
        }
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

impl Display for ScriptStep {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(intentional_difference) = &self.intentional_difference {
            write!(f, "!{intentional_difference} ")?;
        }
        write!(f, "{} {}{}", self.session, self.action, if self.pipelined { " &" } else { "" })
    }
}

impl Display for StepAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            StepAction::Connect(connect) => connect.fmt(f),
            StepAction::Request(Request { op, xid, cut }) => {
                if let Some(xid) = xid {
                    write!(f, "xid={xid} ")?;
                }
                if *cut > 0 {
                    write!(f, "cut={cut} ")?;
                }
                op.fmt(f)
            }
            StepAction::Drop => f.write_str("drop"),
            StepAction::Await(count) => write!(f, "await {count}"),
        }
    }
}

impl Display for Connect {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let defaults = Connect::default();
        f.write_str(if self.resume { "resume" } else { "connect" })?;
        if self.timeout_ms != defaults.timeout_ms {
            write!(f, " timeout={}", self.timeout_ms)?;
        }
        if self.seen != defaults.seen {
            write!(f, " seen={}", self.seen)?;
        }
        match self.password {
            Password::Own => {}
            Password::Wrong => f.write_str(" password=wrong")?,
            Password::Null => f.write_str(" password=null")?,
            Password::Empty => f.write_str(" password=empty")?,
        }
        match self.read_only {
            Some(0) => Ok(()),
            Some(byte) => write!(f, " readonly={byte}"),
            None => f.write_str(" readonly=absent"),
        }
    }
}

impl Display for Op {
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

impl Display for ZxidArg {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            ZxidArg::After(count) => write!(f, "+{count}"),
            ZxidArg::Exactly(zxid) => zxid.fmt(f),
            ZxidArg::Seen => f.write_str("seen"),
        }
    }
}

fn argument(field: RequestField, arg: &Arg) -> String {
    match arg {
        Arg::Str(string) => text::string(string.as_deref()),
        Arg::Data(data) => text::data(data.as_deref()),
        Arg::Raw(bytes) => text::data(Some(bytes)),
        Arg::Acl(acl) => text::acl(acl.as_deref()),
        Arg::Byte(0) => "-".to_owned(),
        Arg::Byte(1) => "watch".to_owned(),
        Arg::Byte(byte) => byte.to_string(),
        Arg::Int(number) => {
            let RequestField::Named(names) = field else { return number.to_string() };
            let name = names.iter().find(|(_, value)| value == number);
            name.map_or_else(|| number.to_string(), |(name, _)| (*name).to_owned())
        }
        Arg::Long(number) => number.to_string(),
        Arg::Zxid(zxid) => zxid.to_string(),
        Arg::Paths(None) => "null".to_owned(),
        Arg::Paths(Some(paths)) => {
            let paths: Vec<String> = paths.iter().map(|path| text::string(path.as_deref())).collect();
            format!("[{}]", paths.join(" "))
        }
        Arg::Ops(ops) => ops.iter().map(|op| format!("({op})")).collect::<Vec<_>>().join(" "),
    }
}
