//! A minimal HTTP client for the admin server, and helpers that start servers with an admin port.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::ensemble::{ProcessEnsembleBuilder, WAIT_TIMEOUT};
use super::server::ServerProcess;
use crate::port;

pub use super::jaas::{SUPER_USER, super_user_setting};

/// A blocking HTTP client for a test server's admin port. The field is the port number on 127.0.0.1.
#[derive(Clone, Copy, Debug)]
pub struct AdminHttpClient(pub u16);

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body.
    pub body: Vec<u8>,
}

/// Starts a standalone Menagerie server with an admin port, the [`SUPER_USER`], and `extra_settings`.
pub fn server(extra_settings: &[(&str, &str)]) -> io::Result<(ServerProcess, AdminHttpClient)> {
    let http = AdminHttpClient(port::free()?);
    let defaults = http.settings();
    let mut settings: Vec<(&str, &str)> = defaults.iter().map(|(key, value)| (*key, value.as_str())).collect();
    settings.retain(|(key, _)| extra_settings.iter().all(|(given, _)| given != key));
    settings.extend(extra_settings);
    Ok((ServerProcess::menagerie(&settings)?, http))
}

/// Returns a builder for three Menagerie members with admin ports and the super user, and the ports in member order.
pub fn three_members() -> io::Result<(ProcessEnsembleBuilder, [AdminHttpClient; 3])> {
    let ports = [AdminHttpClient(port::free()?), AdminHttpClient(port::free()?), AdminHttpClient(port::free()?)];
    let mut builder = ProcessEnsembleBuilder::menagerie(3)?;
    for (http, id) in ports.iter().zip(1..) {
        builder = http.settings().iter().fold(builder, |builder, (key, value)| builder.set_for(id, key, value));
    }
    Ok((builder, ports))
}

impl AdminHttpClient {
    /// Sends a GET request without credentials.
    pub fn get(self, path: &str) -> io::Result<HttpResponse> {
        self.send("GET", path, None, &[])
    }

    /// Sends one request on a new connection. `user` is `user:password`. Uses HTTP/1.0, so the response body is never
    /// chunked.
    pub fn send(self, method: &str, path: &str, user: Option<&str>, body: &[u8]) -> io::Result<HttpResponse> {
        let user = user.map_or_default(|user| format!("Authorization: digest {user}\r\n"));
        let head =
            format!("{method} {path} HTTP/1.0\r\nHost: localhost\r\n{user}Content-Length: {}\r\n\r\n", body.len());
        let (mut stream, mut response) = (self.connect()?, Vec::new());
        stream.write_all(&[head.as_bytes(), body].concat())?;
        stream.read_to_end(&mut response)?;
        let end = response.windows(4).position(|four| four == b"\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        let head = String::from_utf8_lossy(&response[..end]).into_owned();
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).ok_or(io::ErrorKind::InvalidData)?;
        Ok(HttpResponse { status, head, body: response.split_off(end + 4) })
    }

    /// Sends `request` unchanged on a new connection, and returns the whole response as text.
    pub fn exchange(self, request: &str) -> io::Result<String> {
        let mut stream = self.connect()?;
        stream.write_all(request.as_bytes())?;
        io::read_to_string(stream)
    }

    /// Posts `form` to the console's login page, and returns the whole response as text.
    pub fn console_login(self, form: &str) -> io::Result<String> {
        let head = format!("Host: localhost\r\nOrigin: http://localhost\r\nContent-Length: {}", form.len());
        self.exchange(&format!("POST /console/login HTTP/1.0\r\n{head}\r\n\r\n{form}"))
    }

    /// Repeats a GET request until the response has the status 200.
    pub fn wait_until_ok(self, path: &str) -> io::Result<HttpResponse> {
        self.wait(path, |response| response.status == 200)
    }

    /// Repeats a GET request until the response satisfies `is_wanted`. Fails after `WAIT_TIMEOUT`.
    pub fn wait(self, path: &str, is_wanted: impl Fn(&HttpResponse) -> bool) -> io::Result<HttpResponse> {
        let began = Instant::now();
        loop {
            match self.get(path) {
                Ok(response) if is_wanted(&response) => return Ok(response),
                last if began.elapsed() > WAIT_TIMEOUT => {
                    return Err(io::Error::other(format!(
                        "timed out polling {path}; last response: {:?}",
                        last.map(|response| response.text())
                    )));
                }
                _ => std::thread::sleep(Duration::from_millis(100)),
            }
        }
    }

    /// Opens a connection without sending anything.
    pub fn connect(self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(("127.0.0.1", self.0))?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        Ok(stream)
    }

    fn settings(self) -> [(&'static str, String); 4] {
        [
            ("admin.enableServer", "true".to_owned()),
            ("admin.serverPort", self.0.to_string()),
            ("admin.snapshot.minIntervalSeconds", "0".to_owned()),
            super_user_setting(),
        ]
    }
}

impl HttpResponse {
    /// Returns the body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body as JSON. Returns null if it is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Returns the value of sample `name` in a body in the Prometheus text format.
    pub fn sample(&self, name: &str) -> Option<f64> {
        self.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }
}
