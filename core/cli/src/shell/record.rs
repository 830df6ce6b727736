//! The export file format: JSON Lines with a header, one record per znode, and an end marker.

use bytes::Bytes;
use menagerie_core::wire::{Acl, CreateMode, acl, path};
use serde::{Deserialize, Deserializer, Serialize};

use super::contents::ZnodeContents;
use super::json::{ZnodeDataJson, acl as acl_text};
use crate::text::hex;

/// Version of the export format.
const FORMAT_VERSION: u32 = 1;

/// One line of an export file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ExportLine {
    ExportHeader(ExportHeader),
    Znode(ExportedZnode),
    ExportEndMarker(ExportEndMarker),
}

/// The first line of an export file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportHeader {
    /// Version of the export format.
    export: u32,
    /// Root path of the exported subtree. Every record's path is equal to it or below it.
    pub(super) root: String,
}

/// The last line of an export file. A file without it is truncated.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportEndMarker {
    end: bool,
    /// Number of znode records in the file.
    pub(super) znodes: u64,
    /// Number of znodes that the exporting session could not read. Their descendants are missing too, and not counted.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) skipped: u64,
}

/// One znode in an export file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportedZnode {
    pub(super) path: String,
    #[serde(default, skip_serializing_if = "ExportedZnodeKind::is_persistent")]
    pub(super) kind: ExportedZnodeKind,
    /// Time to live in milliseconds. Present if and only if `kind` is `ttl`.
    #[serde(default, deserialize_with = "non_null", skip_serializing_if = "Option::is_none")]
    pub(super) ttl: Option<u64>,
    /// Session id of an ephemeral znode's owner, in hexadecimal.
    #[serde(default, deserialize_with = "non_null", skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    /// The znode's data, if it is UTF-8.
    #[serde(default, deserialize_with = "non_null", skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    /// The znode's data in base64, if it is not UTF-8.
    #[serde(default, deserialize_with = "non_null", skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    /// Whether the znode's data is null. A record without this field, `data` or `base64` has empty data.
    #[serde(default, rename = "nullData", skip_serializing_if = "std::ops::Not::not")]
    null_data: bool,
    /// ACL entries as `scheme:id:permissions`. Absent means `world:anyone:cdrwa`.
    #[serde(default, deserialize_with = "non_null", skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
    /// Number of children ever created, which is the next sequence number under this znode.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) counter: u32,
}

/// The kind of an exported znode.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ExportedZnodeKind {
    #[default]
    Persistent,
    Ephemeral,
    Container,
    Ttl,
}

impl ExportedZnodeKind {
    #[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes the field by reference")]
    fn is_persistent(&self) -> bool {
        *self == Self::Persistent
    }
}

/// Deserialises a field that may be absent but not `null`, so that a mistake in the file cannot create an empty or
/// unprotected znode.
fn non_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

impl ExportHeader {
    pub(super) fn new(root: &str) -> Self {
        Self { export: FORMAT_VERSION, root: root.to_owned() }
    }
}

impl ExportEndMarker {
    pub(super) fn new(znodes: u64, skipped: u64) -> Self {
        Self { end: true, znodes, skipped }
    }
}

impl From<&ZnodeContents> for ExportedZnode {
    fn from(znode: &ZnodeContents) -> Self {
        let owner = znode.stat.ephemeral_owner;
        let (data, base64) = match znode.data.as_deref().filter(|data| !data.is_empty()).map(ZnodeDataJson::of) {
            None => (None, None),
            Some(ZnodeDataJson::Data(text)) => (Some(text), None),
            Some(ZnodeDataJson::Base64(text)) => (None, Some(text)),
        };
        Self {
            path: znode.path.clone(),
            kind: if owner == 0 { ExportedZnodeKind::Persistent } else { ExportedZnodeKind::Ephemeral },
            ttl: None,
            owner: (owner != 0).then(|| hex(owner)),
            data,
            base64,
            null_data: znode.data.is_none(),
            acl: (znode.acl != Acl::open()).then(|| acl_text(&znode.acl)),
            counter: counter(znode.stat.cversion, znode.stat.num_children),
        }
    }
}

/// Returns the number of children ever created. `cversion` counts creations plus deletions, and `num_children` is
/// creations minus deletions, so the result is their mean. `cversion` wraps to negative numbers.
pub(super) fn counter(cversion: i32, num_children: i32) -> u32 {
    cversion.wrapping_add(num_children).cast_unsigned() / 2
}

impl ExportedZnode {
    /// Decodes the znode's data. Returns `None` for null data.
    pub(super) fn data(&self) -> Result<Option<Bytes>, String> {
        use base64::Engine;
        match (&self.data, &self.base64) {
            (None, None) => Ok((!self.null_data).then(Bytes::new)),
            _ if self.null_data => Err("the record has both nullData and data or base64; remove one".to_owned()),
            (Some(text), None) => Ok(Some(text.clone().into())),
            (None, Some(text)) => {
                let data = base64::engine::general_purpose::STANDARD.decode(text);
                data.map(|data| Some(data.into())).map_err(|error| format!("base64: {error}"))
            }
            (Some(_), Some(_)) => Err("the record has both data and base64; remove one".to_owned()),
        }
    }

    /// Parses the znode's ACL.
    pub(super) fn acl(&self) -> Result<Vec<Acl>, String> {
        match &self.acl {
            None => Ok(Acl::open()),
            Some(entries) => entries.iter().map(|entry| acl::entry(entry)).collect(),
        }
    }

    /// Returns the mode to create the znode with. Ephemeral znodes are imported as persistent.
    pub(super) fn mode(&self) -> CreateMode {
        match self.kind {
            ExportedZnodeKind::Persistent | ExportedZnodeKind::Ephemeral => CreateMode::Persistent,
            ExportedZnodeKind::Container => CreateMode::Container,
            ExportedZnodeKind::Ttl => CreateMode::PersistentWithTtl,
        }
    }

    fn check(&self) -> Result<(), String> {
        path::validate(&self.path).map_err(|error| format!("{:?}: {error}", self.path))?;
        self.data()?;
        self.acl()?;
        if (self.kind == ExportedZnodeKind::Ttl) != self.ttl.is_some() {
            return Err("a ttl field is required for the kind ttl, and not allowed otherwise".to_owned());
        }
        Ok(())
    }
}

impl ExportLine {
    /// Parses and validates one line.
    ///
    /// # Errors
    /// A description of the problem, to be printed after the line number.
    pub(super) fn parse(line: &[u8]) -> Result<Self, String> {
        let value: serde_json::Value = serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let json = |error: serde_json::Error| error.to_string();
        if !value.is_object() {
            return Err("not a JSON object".to_owned());
        }
        if value.get("export").is_some() {
            let head: ExportHeader = serde_json::from_value(value).map_err(json)?;
            if head.export != FORMAT_VERSION {
                return Err(format!("unsupported export format version {}", head.export));
            }
            path::validate(&head.root).map_err(|error| format!("{:?}: {error}", head.root))?;
            return Ok(Self::ExportHeader(head));
        }
        if value.get("end").is_some() {
            return serde_json::from_value(value).map(Self::ExportEndMarker).map_err(json);
        }
        let record: ExportedZnode = serde_json::from_value(value).map_err(json)?;
        record.check()?;
        Ok(Self::Znode(record))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use menagerie_core::wire::{Perms, Stat};
    use proptest::prelude::*;

    fn znode(data: Vec<u8>, acl: Vec<Acl>, stat: Stat) -> ZnodeContents {
        ZnodeContents { path: "/a".to_owned(), stat, data: Some(data.into()), acl }
    }

    #[test]
    fn default_fields_are_omitted_from_a_record() {
        let record = ExportedZnode::from(&znode(b"x".to_vec(), Acl::open(), Stat::default()));
        assert_eq!(serde_json::to_string(&record).unwrap(), r#"{"path":"/a","data":"x"}"#);
        let stat = Stat { ephemeral_owner: 0x1f, cversion: 3, num_children: 1, ..Stat::default() };
        let record = ExportedZnode::from(&znode(Vec::new(), Acl::read_only(), stat));
        let line = r#"{"path":"/a","kind":"ephemeral","owner":"0x1f","acl":["world:anyone:r"],"counter":2}"#;
        assert_eq!(serde_json::to_string(&record).unwrap(), line);
    }

    /// Regression test: `cversion` is negative after 2^30 creations and deletions each, and the counter was then zero.
    #[test]
    fn counter_is_exported_after_cversion_wraps() {
        assert_eq!(counter(i32::MAX, 1), 1 << 30);
        assert_eq!(counter(i32::MIN, 0), 1 << 30);
        assert_eq!(counter(-5, 3), i32::MAX.cast_unsigned());
    }

    #[test]
    fn invalid_lines_are_rejected_with_a_reason() {
        for (line, words) in [
            ("x", "expected value"),
            ("[]", "not a JSON object"),
            (r#"{"data":"x"}"#, "missing field `path`"),
            (r#"{"path":"a"}"#, "must start with /"),
            (r#"{"path":"/a","base64":"!"}"#, "base64"),
            (r#"{"path":"/a","data":5}"#, "invalid type"),
            (r#"{"path":"/a","base64":null}"#, "invalid type"),
            (r#"{"path":"/a","data":"x","base64":"eA=="}"#, "both data and base64"),
            (r#"{"path":"/a","data":"","nullData":true}"#, "both nullData and data"),
            (r#"{"path":"/a","acls":["world:anyone:r"]}"#, "unknown field `acls`"),
            (r#"{"path":"/a","acl":null}"#, "invalid type"),
            (r#"{"path":"/a","acl":["world"]}"#, "scheme:id:permissions"),
            (r#"{"path":"/a","kind":"round"}"#, "unknown variant"),
            (r#"{"path":"/a","kind":"ttl"}"#, "ttl field is required"),
            (r#"{"export":2,"root":"/"}"#, "unsupported export format"),
            (r#"{"export":1,"root":"a"}"#, "must start with /"),
            (r#"{"end":true}"#, "znodes"),
        ] {
            let error = ExportLine::parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(words), "{line}: {error}");
        }
    }

    #[test]
    fn hand_written_ttl_record_is_parsed() {
        let line = br#"{"path":"/t","kind":"ttl","ttl":5000}"#;
        let ExportLine::Znode(record) = ExportLine::parse(line).unwrap() else { panic!() };
        assert_eq!((record.mode(), record.ttl), (CreateMode::PersistentWithTtl, Some(5000)));
    }

    proptest! {
        #[test]
        fn records_round_trip(
            data in prop::collection::vec(any::<u8>(), 0..40),
            id in "[a-z:=/+]{0,12}",
            perms in 0..32,
        ) {
            let acl = vec![Acl::new(Perms(perms), "digest", id)];
            let record = ExportedZnode::from(&znode(data.clone(), acl.clone(), Stat::default()));
            let line = serde_json::to_vec(&record).unwrap();
            prop_assert_eq!(ExportLine::parse(&line), Ok(ExportLine::Znode(record)));
            let Ok(ExportLine::Znode(record)) = ExportLine::parse(&line) else { return Ok(()) };
            prop_assert_eq!((record.data(), record.acl()), (Ok(Some(data.into())), Ok(acl)));
        }

        #[test]
        fn never_panics(line in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = ExportLine::parse(&line);
        }
    }
}
