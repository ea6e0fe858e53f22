//! Outgoing TCP connections, and the probe for a port that another program already serves.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::{TcpSocket, TcpStream, ToSocketAddrs, lookup_host};

use crate::disable_connect_retries;

/// The kernel accepts or refuses a local connection at once, so this expires only if it drops the attempt.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// Connects as [`TcpStream::connect`] does, but a closed loopback port fails at once on every system.
pub async fn connect_tcp(server: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(io::ErrorKind::InvalidInput, "the host has no address");
    for address in lookup_host(server).await? {
        match connect_to_address(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn connect_to_address(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if address.ip().to_canonical().is_loopback() {
        disable_connect_retries(&SockRef::from(&socket));
    }
    socket.connect(address).await
}

/// Fails with [`io::ErrorKind::AddrInUse`] if another listener gets the clients of this address. Call it before binding.
///
/// macOS and Windows let a program bind 127.0.0.1:9092 while another listens on 0.0.0.0:9092, and give the clients to the
/// more specific address. Linux refuses that bind, so it needs no probe.
pub fn check_no_listener(address: SocketAddr) -> io::Result<()> {
    if !cfg!(target_os = "linux") && has_listener(address) {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    Ok(())
}

/// Probes by connecting, because listening on the wildcard address would make a firewall prompt the user.
fn has_listener(mut address: SocketAddr) -> bool {
    address.set_ip(match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    });
    address.port() != 0 && probe_socket(address).is_ok_and(|probe| reaches(&probe, address))
}

/// Binding fails for an address of another machine, so no probe leaves this one.
fn probe_socket(mut address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    address.set_port(0);
    socket.bind(&address.into())?;
    disable_connect_retries(&socket);
    Ok(socket)
}

fn reaches(probe: &Socket, address: SocketAddr) -> bool {
    // The system may have given the probe the very port in question, and it would then connect to itself.
    let source = probe.local_addr().ok().and_then(|own| own.as_socket());
    source != Some(address)
        && probe
            .connect_timeout(&address.into(), PROBE_TIMEOUT)
            .is_ok()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn loopback(port: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, port).into()
    }

    /// A port that nothing listens on, and that no other test can take while the socket is open.
    fn closed_port() -> (Socket, SocketAddr) {
        let socket = probe_socket(loopback(0)).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        (socket, address)
    }

    #[test]
    fn a_listener_is_found_by_its_address_and_by_the_wildcard() {
        let listener = TcpListener::bind(loopback(0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(has_listener(loopback(port)));
        assert!(has_listener((Ipv4Addr::UNSPECIFIED, port).into()));
    }

    #[test]
    fn a_closed_port_has_no_listener() {
        let (_socket, address) = closed_port();
        assert!(!has_listener(address));
        assert!(!has_listener(loopback(0)));
    }

    #[test]
    fn a_probe_does_not_find_itself() {
        let (probe, address) = closed_port();
        assert!(!reaches(&probe, address));
    }

    #[tokio::test]
    async fn connecting_tries_each_address_in_turn() {
        let listener = TcpListener::bind(loopback(0)).unwrap();
        // Nothing can listen on port 0.
        let addresses = [loopback(0), listener.local_addr().unwrap()];
        let stream = connect_tcp(&addresses[..]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[1]);
        assert!(connect_tcp(&addresses[..1]).await.is_err());
        assert!(connect_tcp(&addresses[..0]).await.is_err());
    }
}
