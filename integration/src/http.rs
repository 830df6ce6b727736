//! Plain HTTP to a port of this machine, and servers that have such a port.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use menagerie_core::wire::Id;
use serde_json::Value;

use crate::ensemble::{PATIENCE, Plan};
use crate::port;
use crate::server::Server;
use crate::software::Software;

/// The super user of the servers that are started here.
pub const SUPER: &str = "super:open sesame";

/// An HTTP port on 127.0.0.1.
#[derive(Clone, Copy, Debug)]
pub struct Http(pub u16);

/// What came back.
#[derive(Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body.
    pub body: Vec<u8>,
}

/// A standalone server of ours with an HTTP port, [`SUPER`], and these settings.
pub fn server(more: &[(&str, &str)]) -> io::Result<(Server, Http)> {
    let http = Http(port::free()?);
    let own = http.settings();
    let own = own
        .iter()
        .map(|(key, value)| (*key, value.as_str()))
        .filter(|(key, _)| more.iter().all(|(given, _)| given != key));
    Ok((Server::start_with(Software::menagerie()?, &own.chain(more.iter().copied()).collect::<Vec<_>>())?, http))
}

/// Three such members, and their ports in their order.
pub fn three() -> io::Result<(Plan, [Http; 3])> {
    let ports = [Http(port::free()?), Http(port::free()?), Http(port::free()?)];
    let mut plan = Plan::of(&vec![Software::menagerie()?; 3])?;
    for (http, id) in ports.iter().zip(1..) {
        plan = http.settings().iter().fold(plan, |plan, (key, value)| plan.set_for(id, key, value));
    }
    Ok((plan, ports))
}

impl Http {
    /// Asks as a stranger.
    pub fn get(self, path: &str) -> io::Result<Reply> {
        self.send("GET", path, None, &[])
    }

    /// One request on a connection of its own; `user` is `user:password`. It is HTTP/1.0, so no body comes in chunks.
    pub fn send(self, method: &str, path: &str, user: Option<&str>, body: &[u8]) -> io::Result<Reply> {
        let user = user.map(|user| format!("Authorization: digest {user}\r\n")).unwrap_or_default();
        let head =
            format!("{method} {path} HTTP/1.0\r\nHost: localhost\r\n{user}Content-Length: {}\r\n\r\n", body.len());
        let (mut stream, mut reply) = (self.connect()?, Vec::new());
        stream.write_all(&[head.as_bytes(), body].concat())?;
        stream.read_to_end(&mut reply)?;
        let end = reply.windows(4).position(|four| four == b"\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        let head = String::from_utf8_lossy(&reply[..end]).into_owned();
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Reply { status, head, body: reply.split_off(end + 4) })
    }

    /// Asks until the reply is the one that is wanted.
    pub fn wait(self, path: &str, is_wanted: impl Fn(&Reply) -> bool) -> io::Result<Reply> {
        let began = Instant::now();
        loop {
            match self.get(path) {
                Ok(reply) if is_wanted(&reply) => return Ok(reply),
                last if began.elapsed() > PATIENCE => {
                    return Err(io::Error::other(format!("{path} still answers {:?}", last.map(|reply| reply.text()))));
                }
                _ => std::thread::sleep(Duration::from_millis(100)),
            }
        }
    }

    /// A connection on which nothing was said.
    pub fn connect(self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(("127.0.0.1", self.0))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(stream)
    }

    fn settings(self) -> [(&'static str, String); 4] {
        [
            ("admin.enableServer", "true".to_owned()),
            ("admin.serverPort", self.0.to_string()),
            ("admin.snapshot.minIntervalSeconds", "0".to_owned()),
            ("DigestAuthenticationProvider.superDigest", Id::digest(SUPER).id),
        ]
    }
}

impl Reply {
    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON; null when it is none.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// The value of a sample in Prometheus' text.
    pub fn sample(&self, name: &str) -> Option<f64> {
        self.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }
}
