//! The port clients connect to.
//!
//! `localhost` is `::1` to some clients and 127.0.0.1 to others, so a port on one loopback address is one on the
//! other, too, if this machine has both.
//!
//! Guarantees a backlog that takes 10,000 clients at once, and that running out of file descriptors
//! slows accepting down instead of spinning. It closes what is over the limit; it never ends by itself.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::Rc;

use klar_base::ids::BrokerId;
use klar_system::{HOLD, Hold};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;
use tokio::task::spawn_local;

use super::connection;
use super::driver::Driver;
use super::limits::{ACCEPT_REST, LISTEN_BACKLOG, PORTS_TRIED};
use super::transport::Transport;

/// Why no port could be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error("ports {first} to {last} on {address} are all taken")]
    AllTaken {
        address: IpAddr,
        first: u16,
        last: u16,
    },
    #[error("port {first} leaves no room for {count} brokers: there is no port after 65535")]
    NoRoom { first: u16, count: u16 },
    #[error("cannot listen on {address}: {cause}")]
    Refused {
        address: SocketAddr,
        cause: io::Error,
    },
    #[error(
        "listener {listener} of broker {broker} cannot have {address}: {cause}; end the program that has the port, or choose another address for {listener}"
    )]
    Listener {
        listener: String,
        broker: BrokerId,
        address: SocketAddr,
        cause: io::Error,
    },
}

/// The sockets that listen on one port, one per address.
pub type Listeners = Vec<std::net::TcpListener>;

/// A port that stays ours while nobody listens on it, so that a broker that died comes back on it.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    /// The same port on the other loopback address.
    other: Option<SocketAddr>,
    /// Bound and not listening: whoever connects is refused, whoever wants the port is turned away.
    held: Vec<Socket>,
}

impl Port {
    /// Takes a port and listens on it; 0 is any free one.
    ///
    /// # Errors
    /// Another program has the port, on the address itself or on the other loopback address; or the address is not
    /// this machine's.
    pub fn take(wished: SocketAddr) -> io::Result<(Port, Listeners)> {
        let mut port = Port {
            address: wished,
            other: None,
            held: Vec::new(),
        };
        let listener = port.reserve(wished).and_then(listen)?;
        port.address = listener.local_addr()?;
        let mut listeners = vec![listener];
        let other = other_loopback(port.address.ip());
        if let Some(other) = other.map(|ip| SocketAddr::new(ip, port.address.port())) {
            match port.reserve(other).and_then(listen) {
                Ok(listener) => {
                    port.other = Some(other);
                    listeners.push(listener);
                }
                // A client that looks there would find the other program.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
                Err(error) => tracing::debug!("nobody can connect to {other}: {error}"),
            }
        }
        Ok((port, listeners))
    }

    /// Keeps an address from other programs, where the system allows to listen on it all the same.
    fn reserve(&mut self, wished: SocketAddr) -> io::Result<SocketAddr> {
        if HOLD != Hold::Beside {
            return Ok(wished);
        }
        let held = bound(wished)?;
        let address = held.local_addr()?.as_socket().unwrap_or(wished);
        self.held.push(held);
        Ok(address)
    }

    /// Keeps the port from other programs from now on: to be called once nobody listens on it any more.
    pub fn hold(&mut self) {
        if HOLD != Hold::Between {
            return;
        }
        for address in self.addresses() {
            match bound(address) {
                Ok(held) => self.held.push(held),
                Err(error) => tracing::warn!("another program may take {address}: {error}"),
            }
        }
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Listens on it again.
    ///
    /// # Errors
    /// Somebody listens on it: the broker itself, or a program that was quicker.
    pub fn listen(&mut self) -> io::Result<Listeners> {
        if HOLD == Hold::Between {
            self.held.clear();
        }
        self.addresses().map(listen).collect()
    }

    fn addresses(&self) -> impl Iterator<Item = SocketAddr> + use<> {
        [Some(self.address), self.other].into_iter().flatten()
    }
}

/// Where clients may look for `localhost` if they do not find it at this address.
fn other_loopback(address: IpAddr) -> Option<IpAddr> {
    match address {
        IpAddr::V4(ip) if ip == Ipv4Addr::LOCALHOST || ip.is_unspecified() => {
            Some(Ipv6Addr::LOCALHOST.into())
        }
        IpAddr::V6(ip) if ip == Ipv6Addr::LOCALHOST => Some(Ipv4Addr::LOCALHOST.into()),
        // `::` is every IPv4 address, too.
        _ => None,
    }
}

/// Ports in a row, and those other programs have that were tried before.
#[derive(Debug)]
pub struct PortRow {
    pub ports: Vec<(Port, Listeners)>,
    pub taken: Vec<u16>,
}

/// Listens on as many ports in a row, beginning at `port` or as soon after it as they are free; 0 is
/// anywhere.
///
/// # Errors
/// The address is not ours, or there is no such row among the ports tried.
pub fn bind_row(address: IpAddr, port: u16, count: u16) -> Result<PortRow, BindError> {
    if port.checked_add(count.saturating_sub(1)).is_none() {
        return Err(BindError::NoRoom { first: port, count });
    }
    let mut first = port;
    let mut tried = Vec::new();
    for _ in 0..=PORTS_TRIED {
        match row(address, first, count) {
            Ok(ports) => {
                let taken = tried;
                return Ok(PortRow { ports, taken });
            }
            Err((taken, cause)) if cause.kind() == io::ErrorKind::AddrInUse => {
                if port != 0 {
                    tried.push(taken);
                }
                // Behind the one that is taken; without a wish, anywhere else.
                first = match port {
                    0 => 0,
                    _ => taken.saturating_add(1),
                };
            }
            Err((port, cause)) => {
                let address = SocketAddr::new(address, port);
                return Err(BindError::Refused { address, cause });
            }
        }
        if first == u16::MAX || first > port.saturating_add(PORTS_TRIED) && port != 0 {
            break;
        }
    }
    Err(BindError::AllTaken {
        address,
        first: port,
        last: port.saturating_add(PORTS_TRIED),
    })
}

/// Listens on exactly these ports; or which of them cannot be had, and why.
fn row(
    address: IpAddr,
    first: u16,
    count: u16,
) -> Result<Vec<(Port, Listeners)>, (u16, io::Error)> {
    let mut ports: Vec<(Port, Listeners)> = Vec::new();
    for _ in 0..count {
        let next = match ports.last() {
            Some((port, _)) => port.address().port().checked_add(1),
            None => Some(first),
        };
        let taken = || (u16::MAX, io::ErrorKind::AddrInUse.into());
        let next = next.ok_or_else(taken)?;
        let port = Port::take(SocketAddr::new(address, next)).map_err(|error| (next, error))?;
        ports.push(port);
    }
    Ok(ports)
}

fn listen(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = bound(address)?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(socket.into())
}

fn bound(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    socket.set_nonblocking(true)?;
    klar_system::bind(&socket, &address.into())?;
    Ok(socket)
}

/// Accepts clients until dropped, at most `allowed` at a time. `is_own` tells klar's own from others.
pub async fn accept(
    listener: TcpListener,
    driver: Rc<Driver>,
    allowed: usize,
    is_own: impl Fn(SocketAddr) -> bool,
) {
    loop {
        match Transport::accept(&listener, &driver.switch).await {
            Ok((stream, peer)) => welcome(&driver, stream, peer, allowed, is_own(peer)),
            Err(error) if is_of_one_client(&error) => {}
            Err(error) => {
                tracing::warn!("cannot accept: {error}");
                tokio::time::sleep(ACCEPT_REST).await;
            }
        }
    }
}

fn welcome(driver: &Rc<Driver>, stream: Transport, peer: SocketAddr, allowed: usize, own: bool) {
    if driver.connections() >= allowed && !own {
        drop(stream);
        driver.note_refusal(
            peer,
            format!("{allowed} connections are open, as many as the limit on open files allows"),
        );
        return;
    }
    spawn_local(connection::serve(Rc::clone(driver), stream, peer, own));
}

/// The client went away between its knock and our answer.
fn is_of_one_client(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_row_begins_behind_a_taken_port() {
        let taken = bind_row(Ipv4Addr::LOCALHOST.into(), 0, 1).unwrap().ports;
        let port = taken[0].0.address().port();
        let row = bind_row(Ipv4Addr::LOCALHOST.into(), port, 3).unwrap();
        assert_eq!(row.taken[0], port);
        let ports = row.ports.iter().map(|(port, _)| port.address().port());
        let ports: Vec<u16> = ports.collect();
        assert!(ports[0] > port);
        assert_eq!(ports, [ports[0], ports[0] + 1, ports[0] + 2]);
    }

    #[test]
    fn a_port_nobody_listens_on_refuses_and_can_be_listened_on_again() {
        let (mut port, listeners) = Port::take((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        assert!(port.listen().is_err(), "it is listened on");
        drop(listeners);
        port.hold();
        for address in port.addresses() {
            assert!(std::net::TcpStream::connect(address).is_err());
            if HOLD == Hold::Between {
                assert!(std::net::TcpListener::bind(address).is_err());
            }
        }
        let _again = port.listen().unwrap();
        for address in port.addresses() {
            std::net::TcpStream::connect(address).unwrap();
        }
    }

    /// Node 17 to 19 look for `localhost` at `::1` only.
    #[test]
    fn a_port_is_on_both_loopback_addresses_or_on_neither() {
        let (v4, v6) = (Ipv4Addr::LOCALHOST, Ipv6Addr::LOCALHOST);
        if std::net::TcpListener::bind((v6, 0)).is_err() {
            let (port, listeners) = Port::take((v4, 0).into()).unwrap();
            assert_eq!((port.other, listeners.len()), (None, 1), "there is no IPv6");
            return;
        }
        for wished in [SocketAddr::from((v4, 0)), (v6, 0).into()] {
            let (port, _listeners) = Port::take(wished).unwrap();
            let number = port.address().port();
            std::net::TcpStream::connect((v4, number)).unwrap();
            std::net::TcpStream::connect((v6, number)).unwrap();
        }
        let other = std::net::TcpListener::bind((v6, 0)).unwrap();
        let taken = other.local_addr().unwrap().port();
        let error = Port::take((v4, taken).into()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn a_row_ends_with_the_last_port() {
        let error = bind_row(Ipv4Addr::LOCALHOST.into(), 65_535, 3).unwrap_err();
        assert!(error.to_string().contains("no room for 3"), "{error}");
    }

    #[test]
    fn an_address_of_another_machine_is_refused_with_its_name() {
        let error = bind_row("192.0.2.1".parse().unwrap(), 9092, 1).unwrap_err();
        assert!(error.to_string().contains("192.0.2.1:9092"), "{error}");
    }
}
