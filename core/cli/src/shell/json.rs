//! The types that define the shell's `--json` output. Field names match the text output of `stat`.
//!
//! Zxids and session ids are hexadecimal strings, because many JSON parsers cannot represent 64-bit integers.

use menagerie_core::wire::quota::Quota;
use menagerie_core::wire::{Acl, Stat};
use serde::Serialize;

use super::quota;
use crate::text::hex;

/// The JSON form of a Stat.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StatJson {
    #[serde(rename = "cZxid")]
    czxid: String,
    /// Creation time in milliseconds since the Unix epoch.
    ctime: i64,
    #[serde(rename = "mZxid")]
    mzxid: String,
    mtime: i64,
    #[serde(rename = "pZxid")]
    pzxid: String,
    cversion: i32,
    data_version: i32,
    acl_version: i32,
    ephemeral_owner: String,
    data_length: i32,
    num_children: i32,
}

impl From<&Stat> for StatJson {
    fn from(stat: &Stat) -> Self {
        Self {
            czxid: hex(stat.czxid.0),
            ctime: stat.ctime,
            mzxid: hex(stat.mzxid.0),
            mtime: stat.mtime,
            pzxid: hex(stat.pzxid.0),
            cversion: stat.cversion,
            data_version: stat.version,
            acl_version: stat.aversion,
            ephemeral_owner: hex(stat.ephemeral_owner),
            data_length: stat.data_length,
            num_children: stat.num_children,
        }
    }
}

/// The JSON form of a znode. Each command fills in only the fields that it reports.
#[derive(Debug, Default, Serialize)]
pub(super) struct ZnodeJson<'a> {
    pub(super) path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) children: Option<Vec<String>>,
    #[serde(flatten)]
    pub(super) data: Option<ZnodeDataJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) acl: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stat: Option<StatJson>,
}

/// Znode data in JSON: a `data` field if it is UTF-8, otherwise a `base64` field.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ZnodeDataJson {
    Data(String),
    Base64(String),
}

impl ZnodeDataJson {
    /// Encodes `data` as text if it is UTF-8, otherwise as base64.
    pub(super) fn of(data: &[u8]) -> Self {
        match std::str::from_utf8(data) {
            Ok(text) => Self::Data(text.to_owned()),
            Err(_) => Self::base64(data),
        }
    }

    /// Encodes `data` as base64, even if it is UTF-8.
    pub(super) fn base64(data: &[u8]) -> Self {
        use base64::Engine;
        Self::Base64(base64::engine::general_purpose::STANDARD.encode(data))
    }
}

/// The JSON form of a quota and its usage.
#[derive(Debug, Serialize)]
pub(super) struct QuotaJson<'a> {
    pub(super) path: &'a str,
    pub(super) limits: QuotaValuesJson<'a>,
    pub(super) used: QuotaValuesJson<'a>,
}

/// Serialises all four values of a quota znode, with -1 for a value that is not set.
#[derive(Debug)]
pub(super) struct QuotaValuesJson<'a>(pub(super) &'a Quota);

impl Serialize for QuotaValuesJson<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(quota::values(self.0))
    }
}

/// Formats each ACL entry as `scheme:id:permissions`.
pub(super) fn acl(acl: &[Acl]) -> Vec<String> {
    acl.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn znode_json_has_only_the_requested_fields() {
        let path = ZnodeJson { path: "/a", ..ZnodeJson::default() };
        assert_eq!(serde_json::to_string(&path).unwrap(), r#"{"path":"/a"}"#);
        let data = ZnodeJson { path: "/a", data: Some(ZnodeDataJson::of(b"x\"y")), ..ZnodeJson::default() };
        assert_eq!(serde_json::to_string(&data).unwrap(), r#"{"path":"/a","data":"x\"y"}"#);
        let bytes = ZnodeJson { path: "/a", data: Some(ZnodeDataJson::of(b"\xff")), ..ZnodeJson::default() };
        assert_eq!(serde_json::to_string(&bytes).unwrap(), r#"{"path":"/a","base64":"/w=="}"#);
        let stat =
            serde_json::to_value(StatJson::from(&Stat { ephemeral_owner: i64::MIN, ..Stat::default() })).unwrap();
        assert_eq!(stat["ephemeralOwner"], "0x8000000000000000");
        assert_eq!((&stat["cZxid"], &stat["dataVersion"]), (&"0x0".into(), &0.into()));
    }

    #[test]
    fn quotas_have_all_four_numbers() {
        let (limits, used) = (quota::with_limits(&quota::QuotaLimitUpdates::new()), Quota::used(2, 6));
        let json = QuotaJson { path: "/a", limits: QuotaValuesJson(&limits), used: QuotaValuesJson(&used) };
        let json = serde_json::to_value(json).unwrap();
        assert_eq!((&json["limits"]["byteHardLimit"], &json["used"]["bytes"]), (&(-1).into(), &6.into()));
    }
}
