//! JKS, Java's own form of a store: certificates in clear, keys under a stream of SHA-1, and a digest of all at the end.

use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};

use super::{Contents, Unreadable};
use crate::wire::Secret;

/// What Java's authors put into the digest of a store.
const WHITENER: &[u8] = b"Mighty Aphrodite";
const DIGEST: usize = 20;
const KEY: i32 = 1;
const CERTIFICATE: i32 = 2;
/// The algorithm of keys: 1.3.6.1.4.1.42.2.17.1.1.
const KEY_PROTECTOR: [u8; 12] = [0x06, 0x0a, 0x2b, 0x06, 0x01, 0x04, 0x01, 0x2a, 0x02, 0x11, 0x01, 0x01];

/// Reads a store. Without a password its certificates are read, as Java does it, and no key.
pub(in crate::tls) fn parse(bytes: &[u8], password: &Secret) -> Result<Contents, Unreadable> {
    let password = utf16(password);
    let (body, digest) = bytes.split_last_chunk::<DIGEST>().ok_or_else(damaged)?;
    if !password.is_empty() && Sha1::digest([&password, WHITENER, body].concat())[..] != digest[..] {
        return Err(Unreadable::Password);
    }
    entries(body, &password)
}

/// Reads what stands before the digest. The password is in UTF-16.
pub(in crate::tls) fn entries(body: &[u8], password: &[u8]) -> Result<Contents, Unreadable> {
    let mut input = Input(body);
    let (_magic, version) = (input.int()?, input.int()?);
    let mut contents = Contents::default();
    for _ in 0..input.int()? {
        let kind = input.int()?;
        let (_alias, _created) = (input.text()?, input.take(8)?);
        match kind {
            KEY => {
                let locked = input.buffer()?;
                let chain = (0..input.int()?).map(|_| input.certificate(version)).collect::<Result<_, _>>()?;
                if !password.is_empty() {
                    contents.keys.push((PrivatePkcs8KeyDer::from(open(locked, password)?).into(), chain));
                }
            }
            CERTIFICATE => contents.certificates.push(input.certificate(version)?),
            _ => return Err(damaged()),
        }
    }
    Ok(contents)
}

fn damaged() -> Unreadable {
    Unreadable::Other("it begins as JKS and does not go on so: it is damaged".into())
}

/// Java takes passwords as UTF-16.
fn utf16(password: &Secret) -> Vec<u8> {
    String::from_utf8_lossy(password).encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// A key: salt, the bytes under a stream that begins with it, and a digest of them.
fn open(locked: &[u8], password: &[u8]) -> Result<Vec<u8>, Unreadable> {
    // The envelope is a sequence of the algorithm and the bytes; nothing of it but the end is of varying length.
    let at = locked.windows(KEY_PROTECTOR.len()).position(|window| window == KEY_PROTECTOR).ok_or_else(damaged)?;
    let behind = &locked[at + KEY_PROTECTOR.len()..];
    let behind = behind.strip_prefix(&[0x05, 0x00]).unwrap_or(behind);
    let bytes = octets(behind).ok_or_else(damaged)?;
    let (salt, rest) = bytes.split_first_chunk::<DIGEST>().ok_or_else(damaged)?;
    let (locked, check) = rest.split_last_chunk::<DIGEST>().ok_or_else(damaged)?;
    let mut stream = salt.to_vec();
    let mut plain = Vec::with_capacity(locked.len());
    for chunk in locked.chunks(DIGEST) {
        stream = Sha1::digest([password, &stream].concat()).to_vec();
        plain.extend(chunk.iter().zip(&stream).map(|(byte, key)| byte ^ key));
    }
    let is_right = Sha1::digest([password, &plain].concat())[..] == check[..];
    if is_right { Ok(plain) } else { Err(Unreadable::Password) }
}

/// The content of an octet string in DER that is all there is.
fn octets(der: &[u8]) -> Option<&[u8]> {
    let (length, content) = match der {
        [0x04, 0x82, high, low, content @ ..] => (u16::from_be_bytes([*high, *low]), content),
        [0x04, length @ 0..=0x7f, content @ ..] | [0x04, 0x81, length, content @ ..] => (u16::from(*length), content),
        _ => return None,
    };
    (content.len() == usize::from(length)).then_some(content)
}

/// Java's `DataInputStream`.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], Unreadable> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or_else(damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    fn int(&mut self) -> Result<i32, Unreadable> {
        let bytes = self.take(4)?;
        Ok(bytes.iter().fold(0, |number, byte| number << 8 | i32::from(*byte)))
    }

    fn text(&mut self) -> Result<&'a [u8], Unreadable> {
        let length = self.take(2)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
        self.take(length)
    }

    fn buffer(&mut self) -> Result<&'a [u8], Unreadable> {
        let length = usize::try_from(self.int()?).map_err(|_| damaged())?;
        self.take(length)
    }

    fn certificate(&mut self, version: i32) -> Result<CertificateDer<'static>, Unreadable> {
        if version > 1 {
            // Always X.509.
            self.text()?;
        }
        Ok(self.buffer()?.to_vec().into())
    }
}
