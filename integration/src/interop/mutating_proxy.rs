//! A proxy that corrupts a server's replies, to prove that the differential tests notice. Requests pass unchanged.
//!
//! A proxied connection and its threads end when the client or the server disconnects.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use bytes::{Bytes, BytesMut};
use menagerie_core::wire::frame;

use crate::harness::raw::MAX_FRAME;

/// A function that replaces the payload of one frame from the server with zero or more payloads.
pub type FrameMutation = dyn Fn(Vec<u8>) -> Vec<Vec<u8>> + Send + Sync;

/// Starts a proxy for the server at `127.0.0.1:port`, and returns the proxy's port. Each frame from the server goes
/// through `mutation`. Unframed output, such as the reply to a four-letter word, passes unchanged.
pub fn start(port: u16, mutation: Arc<FrameMutation>) -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let proxy_port = listener.local_addr()?.port();
    thread::spawn(move || {
        for client in listener.incoming() {
            let Ok(client) = client else { continue };
            // On failure the connection is dropped, which the client notices.
            let _ = proxy_connection(client, port, &mutation);
        }
    });
    Ok(proxy_port)
}

fn proxy_connection(client: TcpStream, port: u16, mutation: &Arc<FrameMutation>) -> io::Result<()> {
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_server) = (client.try_clone()?, server.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut from_client, &mut to_server);
        let _ = to_server.shutdown(Shutdown::Write);
    });
    let mutation = Arc::clone(mutation);
    thread::spawn(move || {
        let _ = forward_replies(server, &client, mutation.as_ref());
        let _ = client.shutdown(Shutdown::Both);
    });
    Ok(())
}

fn forward_replies(mut server: TcpStream, mut client: &TcpStream, mutation: &FrameMutation) -> io::Result<()> {
    let (mut input, mut chunk) = (BytesMut::new(), [0; 16 * 1024]);
    loop {
        let read = server.read(&mut chunk)?;
        if read == 0 {
            return client.write_all(&input);
        }
        input.extend_from_slice(&chunk[..read]);
        while let Some(content) = next_frame(&mut input) {
            let mut out = BytesMut::new();
            for payload in mutation(content.to_vec()) {
                frame::put(&mut out, |out| out.extend_from_slice(&payload));
            }
            client.write_all(&out)?;
        }
    }
}

/// Takes the next complete frame. Text never yields a frame, because its first bytes decode to an excessive length.
fn next_frame(input: &mut BytesMut) -> Option<Bytes> {
    frame::take(input, MAX_FRAME).ok().flatten()
}
