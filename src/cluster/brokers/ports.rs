//! Chooses each broker's ports: those its listeners name, those it had, or the next free ones.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};

use klar_base::ids::BrokerId;
use klar_runtime::{BindError, Listeners, Port, PortRow, bind_row};
use klar_storage::Ports;

use crate::listeners::{Plan, Planned, Wish};

/// The ports of one broker, one for each listener of the plan, and all their sockets.
pub type Opened = (Vec<Port>, Listeners);

/// What is open for brokers, in their order.
#[derive(Debug)]
pub struct AllOpened {
    pub brokers: Vec<Opened>,
    /// Wished ports that other programs have.
    pub taken: Vec<u16>,
}

/// Opens every listener of these brokers. `had` is where they listened last, if that counts.
///
/// # Errors
/// A port that a listener needs is taken, an address is not this machine's, or there are no free ports left.
pub fn open(plan: &Plan, brokers: &[BrokerId], had: &Ports) -> Result<AllOpened, BindError> {
    let mut rows: Vec<Option<Vec<(Port, Listeners)>>> =
        plan.listeners.iter().map(|_| None).collect();
    let mut taken = Vec::new();
    // Those that can have other ports go around the others.
    for exactly in [true, false] {
        for (row, listener) in rows.iter_mut().zip(&plan.listeners) {
            if matches!(listener.port, Wish::Exactly(_)) != exactly {
                continue;
            }
            *row = Some(match listener.port {
                Wish::Exactly(first) => exact(listener, first, brokers)?,
                Wish::Any => bind(listener.ip, brokers, &Ports::default(), 0)?.ports,
                Wish::LastOr(first) => {
                    let row = bind(listener.ip, brokers, had, first)?;
                    taken.extend(row.taken);
                    row.ports
                }
            });
        }
    }
    let mut rows: Vec<_> = rows.into_iter().flatten().map(Vec::into_iter).collect();
    let of_next = |_: &BrokerId| {
        let own = rows.iter_mut().filter_map(Iterator::next);
        let (ports, sockets): (Vec<Port>, Vec<Listeners>) = own.unzip();
        (ports, sockets.into_iter().flatten().collect())
    };
    let brokers = brokers.iter().map(of_next).collect();
    Ok(AllOpened { brokers, taken })
}

/// Opens every listener of one more broker. Where a listener names no port, it gets the next free one behind the `last`
/// of the others, which are in the plan's order.
///
/// # Errors
/// As [`open`].
pub fn open_another(plan: &Plan, broker: BrokerId, last: &[u16]) -> Result<Opened, BindError> {
    let mut opened = Opened::default();
    for (listener, last) in plan.listeners.iter().zip(last) {
        let ports = match listener.port {
            Wish::Exactly(first) => exact(listener, first, &[broker])?,
            Wish::Any | Wish::LastOr(_) => bind_row(listener.ip, last.saturating_add(1), 1)?.ports,
        };
        for (port, sockets) in ports {
            opened.0.push(port);
            opened.1.extend(sockets);
        }
    }
    Ok(opened)
}

/// The ports that a listener has to have, by the brokers' numbers.
fn exact(
    listener: &Planned,
    first: u16,
    brokers: &[BrokerId],
) -> Result<Vec<(Port, Listeners)>, BindError> {
    let port = |broker: &BrokerId| {
        let port = u16::try_from(i32::from(first) + broker.0 - 1);
        let port = port.map_err(|_| BindError::NoRoom {
            first,
            count: u16::try_from(broker.0).unwrap_or(u16::MAX),
        })?;
        let address = SocketAddr::new(listener.ip, port);
        Port::take(address).map_err(|cause| BindError::Listener {
            listener: listener.name.clone(),
            broker: *broker,
            address,
            cause,
        })
    };
    brokers.iter().map(port).collect()
}

/// A port for each of the brokers, in their order. Those that had one keep it; the others get the ports behind them,
/// or where none had any a row that begins at `first`.
///
/// # Errors
/// The address is not this machine's, or there are no free ports left.
fn bind(
    address: IpAddr,
    brokers: &[BrokerId],
    had: &Ports,
    first: u16,
) -> Result<PortRow, BindError> {
    let Some(last) = had.0.values().max() else {
        let count = u16::try_from(brokers.len()).unwrap_or(u16::MAX);
        return bind_row(address, first, count);
    };
    let mut taken = Vec::new();
    let mut kept = Vec::new();
    for broker in brokers {
        kept.push(match had.0.get(broker) {
            Some(port) => again(address, *port, &mut taken)?,
            None => None,
        });
    }
    let mut next = last.checked_add(1).unwrap_or(0);
    let mut ports = Vec::new();
    for port in kept {
        ports.push(match port {
            Some(port) => port,
            None => {
                let one = bind_row(address, next, 1).or_else(|_| bind_row(address, 0, 1))?;
                let one = one.ports.into_iter().next();
                let one = one.expect("a row of one port has one");
                next = one.0.address().port().checked_add(1).unwrap_or(0);
                one
            }
        });
    }
    Ok(PortRow { ports, taken })
}

/// The port a broker had, unless another program has it.
fn again(
    address: IpAddr,
    port: u16,
    taken: &mut Vec<u16>,
) -> Result<Option<(Port, Listeners)>, BindError> {
    let address = SocketAddr::new(address, port);
    match Port::take(address) {
        Ok(port) => Ok(Some(port)),
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            taken.push(port);
            Ok(None)
        }
        Err(cause) => Err(BindError::Refused { address, cause }),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    fn numbers(row: &PortRow) -> Vec<u16> {
        let ports = row.ports.iter().map(|(port, _)| port.address().port());
        ports.collect()
    }

    #[test]
    fn brokers_keep_their_ports_and_only_who_lost_one_moves() {
        let address = IpAddr::from(Ipv4Addr::LOCALHOST);
        let brokers = [BrokerId(1), BrokerId(2), BrokerId(3)];
        let new = bind(address, &brokers[..2], &Ports::default(), 0).unwrap();
        let before = numbers(&new);
        assert_eq!(before[1], before[0] + 1);
        drop(new);
        let had = Ports(brokers.into_iter().zip(before.iter().copied()).collect());
        let again = bind(address, &brokers, &had, 9092).unwrap();
        assert_eq!(numbers(&again)[..2], before);
        assert!(numbers(&again)[2] > before[1], "behind the others");
        assert!(again.taken.is_empty());
        drop(again);
        let _other = TcpListener::bind((address, before[0])).unwrap();
        let moved = bind(address, &brokers, &had, 9092).unwrap();
        assert_eq!(moved.taken, [before[0]]);
        assert_ne!(numbers(&moved)[0], before[0]);
        assert_eq!(numbers(&moved)[1], before[1]);
    }
}
