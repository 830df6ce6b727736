//! Decodes a server's replies and events into a [`DifferentialTranscriptLine`] each, with every field of the record.

use bytes::Bytes;
use menagerie_core::wire::jute::{Decode, DecodeError, JuteReader};
use menagerie_core::wire::proto::{ClientInfo, ConnectResponse, MultiHeader, ReplyHeader, WatcherEvent};
use menagerie_core::wire::{Acl, ErrorCode, Stat, WatchEventType};

use super::canonical::ReplyCanonicalizer;
use super::line::{DifferentialTranscriptLine, TranscriptFieldValue};
use super::schema::{self, DifferentialOpSchema, DifferentialReplyFieldType};
use super::text;

/// The placeholder for a null string.
const NULL: &str = "(null)";

/// Appends decoded fields to a transcript line.
struct TranscriptLineBuilder<'a> {
    canonicalizer: &'a mut ReplyCanonicalizer,
    line: DifferentialTranscriptLine,
    /// The prefix of each field name, which numbers the results of a multi.
    prefix: String,
}

/// Decodes the reply to the operation `spec`.
pub fn reply(
    canonicalizer: &mut ReplyCanonicalizer,
    client: &str,
    spec: &DifferentialOpSchema,
    frame: &Bytes,
) -> DifferentialTranscriptLine {
    let read = |reader: &mut JuteReader<'_>, writer: &mut TranscriptLineBuilder<'_>| {
        let header = ReplyHeader::decode(reader)?;
        writer.add("to", spec.name);
        writer.zxid("zxid", header.zxid.0);
        writer.add("err", ErrorCode::from_i32(header.err));
        if header.err == 0 { spec.reply.iter().try_for_each(|part| writer.part(reader, *part)) } else { Ok(()) }
    };
    decode_frame(canonicalizer, DifferentialTranscriptLine::new(client, "reply"), frame, read)
}

/// Decodes a watch event.
pub fn event(canonicalizer: &mut ReplyCanonicalizer, client: &str, frame: &Bytes) -> DifferentialTranscriptLine {
    let read = |reader: &mut JuteReader<'_>, writer: &mut TranscriptLineBuilder<'_>| {
        let header = ReplyHeader::decode(reader)?;
        let event = WatcherEvent::decode(reader)?;
        writer.zxid("zxid", header.zxid.0);
        writer.add("err", ErrorCode::from_i32(header.err));
        let kind = WatchEventType::from_i32(event.kind);
        writer.add("type", kind.map_or_else(|| event.kind.to_string(), |kind| format!("{kind:?}")));
        writer.add("state", event.state);
        writer.add("path", event.path);
        Ok(())
    };
    decode_frame(canonicalizer, DifferentialTranscriptLine::new(client, "event"), frame, read)
}

/// Decodes a connect response for the client named `client`. `previous` is that client's session id and password before
/// the handshake.
pub fn connected(
    canonicalizer: &mut ReplyCanonicalizer,
    client: &str,
    previous: (i64, &[u8]),
    frame: &Bytes,
) -> Result<(ConnectResponse, DifferentialTranscriptLine), DecodeError> {
    let response = ConnectResponse::from_bytes(frame)?;
    let (id, password) = (response.session_id, response.password.clone());
    if id != 0 {
        canonicalizer.name_session(id, client);
    }
    let password = match password.as_deref() {
        None => "null".to_owned(),
        Some(bytes) if bytes == previous.1 && id == previous.0 => "same".to_owned(),
        Some(bytes) if bytes.iter().all(|byte| *byte == 0) => format!("zeros{}", bytes.len()),
        Some(bytes) => format!("new{}", bytes.len()),
    };
    let read_only = response.read_only.map_or_else(|| "absent".to_owned(), |read_only| read_only.to_string());
    let line = DifferentialTranscriptLine::new(client, "connected")
        .with("version", response.protocol_version)
        .with("timeout", response.timeout_ms)
        .with("session", canonicalizer.session(id))
        .with("password", password)
        .with("readonly", read_only);
    Ok((response, line))
}

fn decode_frame(
    canonicalizer: &mut ReplyCanonicalizer,
    line: DifferentialTranscriptLine,
    frame: &Bytes,
    read: impl FnOnce(&mut JuteReader<'_>, &mut TranscriptLineBuilder<'_>) -> Result<(), DecodeError>,
) -> DifferentialTranscriptLine {
    let mut reader = JuteReader::new(frame);
    let mut writer = TranscriptLineBuilder { canonicalizer, line, prefix: String::new() };
    if let Err(error) = read(&mut reader, &mut writer) {
        writer.add("unreadable", error);
    } else if reader.remaining() > 0 {
        writer.add("rest", text::data(Some(&reader.rest())));
    }
    writer.line
}

impl TranscriptLineBuilder<'_> {
    fn add(&mut self, name: &str, value: impl std::fmt::Display) {
        self.line.fields.push((format!("{}{name}", self.prefix), TranscriptFieldValue::Single(value.to_string())));
    }

    fn list(&mut self, name: &str, list: Vec<String>) {
        self.line.fields.push((format!("{}{name}", self.prefix), TranscriptFieldValue::List(list)));
    }

    fn zxid(&mut self, name: &str, zxid: i64) {
        self.add(name, self.canonicalizer.zxid(zxid));
    }

    fn part(&mut self, reader: &mut JuteReader<'_>, part: DifferentialReplyFieldType) -> Result<(), DecodeError> {
        match part {
            DifferentialReplyFieldType::Path => self.add("path", reader.str()?.as_deref().unwrap_or(NULL)),
            DifferentialReplyFieldType::Data => self.add("data", format_data(reader.buffer()?.as_deref())),
            DifferentialReplyFieldType::Stat => self.stat(&Stat::decode(reader)?),
            DifferentialReplyFieldType::Int(name) => self.add(name, reader.int()?),
            DifferentialReplyFieldType::Names(name) => {
                let names: Vec<Option<String>> = Vec::decode(reader)?;
                self.list(name, names.into_iter().map(|name| name.unwrap_or_else(|| NULL.to_owned())).collect());
            }
            DifferentialReplyFieldType::Acl => {
                let acl: Vec<Acl> = Vec::decode(reader)?;
                self.list("acl", acl.iter().map(text::acl_entry).collect());
            }
            DifferentialReplyFieldType::Identities => {
                let identities: Vec<ClientInfo> = Vec::decode(reader)?;
                let text = |info: &ClientInfo| format!("{}:{}", info.auth_scheme, info.user);
                self.list("identities", identities.iter().map(text).collect());
            }
            DifferentialReplyFieldType::Results => self.results(reader)?,
        }
        Ok(())
    }

    fn stat(&mut self, stat: &Stat) {
        self.zxid("czxid", stat.czxid.0);
        self.zxid("mzxid", stat.mzxid.0);
        let (ctime, mtime) =
            (self.canonicalizer.time(stat.czxid.0, stat.ctime), self.canonicalizer.time(stat.mzxid.0, stat.mtime));
        self.add("ctime", ctime);
        self.add("mtime", mtime);
        self.add("version", stat.version);
        self.add("cversion", stat.cversion);
        self.add("aversion", stat.aversion);
        self.add("owner", self.canonicalizer.session(stat.ephemeral_owner));
        self.add("length", stat.data_length);
        self.add("children", stat.num_children);
        self.zxid("pzxid", stat.pzxid.0);
    }

    fn results(&mut self, reader: &mut JuteReader<'_>) -> Result<(), DecodeError> {
        for number in 1.. {
            let MultiHeader { op, done, err } = MultiHeader::decode(reader)?;
            self.prefix = format!("{number}.");
            if done {
                self.prefix = String::new();
                self.add("end", format!("{op},{err}"));
                return Ok(());
            }
            let spec = schema::by_opcode(op);
            self.add("type", spec.map_or_else(|| op.to_string(), |spec| spec.name.to_owned()));
            self.add("err", ErrorCode::from_i32(err));
            if op == -1 {
                self.add("again", ErrorCode::from_i32(reader.int()?));
            } else if let Some(spec) = spec {
                spec.reply.iter().try_for_each(|part| self.part(reader, *part))?;
            } else {
                return Err(DecodeError::BadValue { field: "a result inside a multi", value: op.into() });
            }
        }
        Ok(())
    }
}

/// Formats data as a field value. Text stays unquoted unless it could be mistaken for encoded bytes or null.
fn format_data(data: Option<&[u8]>) -> String {
    let text = text::data(data);
    match text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) {
        Some(inner) if data.is_some_and(|data| data == inner.as_bytes()) && text::is_unambiguous_text(inner) => {
            inner.to_owned()
        }
        _ => text,
    }
}
