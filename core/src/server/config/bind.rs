//! Creates listening TCP sockets.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};

/// Listens on `address`. As in ZooKeeper, `0.0.0.0` also covers all IPv6 addresses if the machine supports IPv6.
pub(crate) fn listen(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    if address.is_ipv4() && address.ip().is_unspecified() {
        let all = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), address.port());
        match bind(all, backlog) {
            // The error for missing IPv6 support varies by system, so fall back to IPv4 on any error but `AddrInUse`.
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {}
            listener => return listener,
        }
    }
    bind(address, backlog)
}

fn bind(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.is_ipv6() && address.ip().is_unspecified() {
        SockRef::from(&socket).set_only_v6(false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(backlog)
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, TcpStream};

    use super::*;

    /// Regression test: IPv6 clients were refused after Menagerie replaced a ZooKeeper server.
    #[tokio::test]
    async fn wildcard_address_accepts_ipv4_and_ipv6() {
        let listener = listen("0.0.0.0:0".parse().unwrap(), 8).unwrap();
        let port = listener.local_addr().unwrap().port();
        let reached = |ip: IpAddr| TcpStream::connect((ip, port)).is_ok();
        assert!(reached(Ipv4Addr::LOCALHOST.into()));
        let has_v6 = std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        assert_eq!(reached(Ipv6Addr::LOCALHOST.into()), has_v6);
        // A specific address binds only that address.
        let specific = listen("127.0.0.1:0".parse().unwrap(), 8).unwrap();
        let port = specific.local_addr().unwrap().port();
        assert!(TcpStream::connect((Ipv4Addr::new(127, 0, 0, 2), port)).is_err());
    }
}
