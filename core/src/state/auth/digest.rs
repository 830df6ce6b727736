//! Hash algorithms that the `digest` scheme can use to turn `user:password` into an id.

use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use crate::wire::digest_id;

/// The hash algorithm of the `digest` scheme (`DigestAuthenticationProvider.digestAlg`). An id computed with one
/// algorithm never matches under another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DigestAlgorithm {
    /// SHA-1, which client libraries use when they compute digest ids for ACLs themselves.
    #[default]
    Sha1,
    /// SHA-224.
    Sha224,
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
}

/// The error for an unsupported digest algorithm name. Its message lists the supported names.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("SHA1, SHA-224, SHA-256, SHA-384 or SHA-512")]
pub struct UnknownDigestAlgorithm;

impl FromStr for DigestAlgorithm {
    type Err = UnknownDigestAlgorithm;

    /// Parses Java's name for the algorithm, ignoring case.
    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Ok(match name.to_ascii_uppercase().as_str() {
            "SHA" | "SHA1" | "SHA-1" => Self::Sha1,
            "SHA224" | "SHA-224" => Self::Sha224,
            "SHA256" | "SHA-256" => Self::Sha256,
            "SHA384" | "SHA-384" => Self::Sha384,
            "SHA512" | "SHA-512" => Self::Sha512,
            _ => return Err(UnknownDigestAlgorithm),
        })
    }
}

impl DigestAlgorithm {
    /// Returns the digest id for the credentials `user:password`.
    pub(super) fn id(self, credentials: &str) -> String {
        let bytes = credentials.as_bytes();
        let digest = match self {
            Self::Sha1 => return digest_id(credentials),
            Self::Sha224 => STANDARD.encode(Sha224::digest(bytes)),
            Self::Sha256 => STANDARD.encode(Sha256::digest(bytes)),
            Self::Sha384 => STANDARD.encode(Sha384::digest(bytes)),
            Self::Sha512 => STANDARD.encode(Sha512::digest(bytes)),
        };
        let user = credentials.split(':').next().unwrap_or_default();
        format!("{user}:{digest}")
    }
}

/// Decodes credentials as Java decodes UTF-8, so that invalid bytes yield the same id as in ZooKeeper. Java replaces a
/// whole or truncated surrogate with one U+FFFD, whereas Rust replaces each of its bytes. Otherwise the two agree.
pub(super) fn decode(mut credentials: &[u8]) -> String {
    let mut bytes = Vec::with_capacity(credentials.len());
    loop {
        let (byte, rest) = match credentials {
            [0xed, 0xa0..=0xbf, 0x80..=0xbf, rest @ ..] | [0xed, 0xa0..=0xbf, rest @ ..] => (0xff, rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return String::from_utf8_lossy_owned(bytes),
        };
        bytes.push(byte);
        credentials = rest;
    }
}

/// Returns whether the digest id `id` was computed from credentials without a colon.
pub(super) fn has_no_user(id: &str) -> bool {
    let Some((name, hash)) = id.split_once(':') else { return true };
    // Each algorithm has its own length in Base64.
    let algorithm = match hash.len() {
        40 => DigestAlgorithm::Sha224,
        44 => DigestAlgorithm::Sha256,
        64 => DigestAlgorithm::Sha384,
        88 => DigestAlgorithm::Sha512,
        _ => DigestAlgorithm::Sha1,
    };
    algorithm.id(name) == id
}
