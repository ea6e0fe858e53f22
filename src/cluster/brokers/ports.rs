//! Chooses each broker's ports: the configured ones, the ones it used last, or the next free ones.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};

use klar_base::ids::BrokerId;
use klar_runtime::{BindError, BoundPortRange, ListenSockets, ReservedPort, bind_port_range};
use klar_storage::SavedPorts;

use crate::MAX_BROKERS;
use crate::listeners::secure::SECURE_PORT_DISTANCE;
use crate::listeners::{ListenerPlan, PlannedListener, PortPreference};

/// The ports of one broker, one per listener, and all their sockets.
pub type BrokerPorts = (Vec<ReservedPort>, ListenSockets);

/// The bound ports of all brokers, in broker order.
#[derive(Debug)]
pub struct ClusterPorts {
    pub brokers: Vec<BrokerPorts>,
    /// The preferred ports that other programs occupy.
    pub taken: Vec<u16>,
}

/// Binds every listener of these brokers. `previous` holds the ports they used last, if those should be reused.
///
/// # Errors
/// A required port is in use, an address does not belong to this machine, or no free ports are left.
pub fn open(
    plan: &ListenerPlan,
    brokers: &[BrokerId],
    previous: &SavedPorts,
) -> Result<ClusterPorts, BindError> {
    let mut rows: Vec<Option<Vec<(ReservedPort, ListenSockets)>>> =
        plan.listeners.iter().map(|_| None).collect();
    let mut taken = Vec::new();
    // Listeners with fixed ports bind first, so that the others avoid those ports.
    for fixed in [true, false] {
        for (at, listener) in plan.listeners.iter().enumerate() {
            if matches!(listener.port, PortPreference::Exactly(_)) != fixed {
                continue;
            }
            rows[at] = Some(match listener.port {
                PortPreference::Exactly(first) => bind_fixed(listener, first, brokers)?,
                PortPreference::Any => bind(listener.ip, brokers, &SavedPorts::default(), 0)?.ports,
                PortPreference::Above(other) => {
                    let below = rows[other].iter().flatten().next();
                    let below = below.map_or(0, |(port, _)| port.address().port());
                    let from = |first| bind(listener.ip, brokers, &SavedPorts::default(), first);
                    from(port_above(plan, below)).or_else(|_| from(0))?.ports
                }
                PortPreference::LastOr(first) => {
                    let row = bind(listener.ip, brokers, previous, first)?;
                    taken.extend(row.taken);
                    row.ports
                }
            });
        }
    }
    let mut rows: Vec<_> = rows.into_iter().flatten().map(Vec::into_iter).collect();
    let next_broker_ports = |_: &BrokerId| {
        let own = rows.iter_mut().filter_map(Iterator::next);
        let (ports, sockets): (Vec<ReservedPort>, Vec<ListenSockets>) = own.unzip();
        (ports, sockets.into_iter().flatten().collect())
    };
    let brokers = brokers.iter().map(next_broker_ports).collect();
    Ok(ClusterPorts { brokers, taken })
}

/// The first port for a secured counterpart, clear of the fixed ports that added brokers would need; 0 if none is left.
fn port_above(plan: &ListenerPlan, below: u16) -> u16 {
    let is_near = |port: u16, listener: &PlannedListener| matches!(listener.port, PortPreference::Exactly(first) if u32::from(first.abs_diff(port)) < MAX_BROKERS);
    let mut ports = (below..=u16::MAX)
        .step_by(SECURE_PORT_DISTANCE.into())
        .skip(1);
    let clear = ports.find(|port| !plan.listeners.iter().any(|one| is_near(*port, one)));
    clear.unwrap_or(0)
}

/// Binds every listener of one additional broker. A listener without a fixed port gets the next free port after its
/// entry in `last`, which is in listener order.
///
/// # Errors
/// Same as [`open`].
pub fn open_another(
    plan: &ListenerPlan,
    broker: BrokerId,
    last: &[u16],
) -> Result<BrokerPorts, BindError> {
    let mut opened = BrokerPorts::default();
    for (listener, last) in plan.listeners.iter().zip(last) {
        let ports = match listener.port {
            PortPreference::Exactly(first) => bind_fixed(listener, first, &[broker])?,
            PortPreference::Any | PortPreference::LastOr(_) | PortPreference::Above(_) => {
                bind_port_range(listener.ip, last.saturating_add(1), 1)?.ports
            }
        };
        for (port, sockets) in ports {
            opened.0.push(port);
            opened.1.extend(sockets);
        }
    }
    Ok(opened)
}

/// Binds a listener's fixed ports, which follow from the broker ids.
fn bind_fixed(
    listener: &PlannedListener,
    first: u16,
    brokers: &[BrokerId],
) -> Result<Vec<(ReservedPort, ListenSockets)>, BindError> {
    let port = |broker: &BrokerId| {
        let port = u16::try_from(i32::from(first) + broker.0 - 1);
        let port = port.map_err(|_| BindError::NoRoom {
            first,
            count: u16::try_from(broker.0).unwrap_or(u16::MAX),
        })?;
        let address = SocketAddr::new(listener.ip, port);
        ReservedPort::bind(address).map_err(|cause| BindError::Listener {
            listener: listener.name.clone(),
            broker: *broker,
            address,
            cause,
        })
    };
    brokers.iter().map(port).collect()
}

/// Binds a port for each broker, in order. Brokers keep their previous ports and the others get the ports after those.
/// If none had a port, they get consecutive ports starting at `first`.
///
/// # Errors
/// The address does not belong to this machine, or no free ports are left.
fn bind(
    address: IpAddr,
    brokers: &[BrokerId],
    previous: &SavedPorts,
    first: u16,
) -> Result<BoundPortRange, BindError> {
    let Some(last) = previous.0.values().max() else {
        let count = u16::try_from(brokers.len()).unwrap_or(u16::MAX);
        return bind_port_range(address, first, count);
    };
    let mut taken = Vec::new();
    let mut kept = Vec::new();
    for broker in brokers {
        kept.push(match previous.0.get(broker) {
            Some(port) => rebind(address, *port, &mut taken)?,
            None => None,
        });
    }
    let mut next = last.checked_add(1).unwrap_or(0);
    let mut ports = Vec::new();
    for port in kept {
        ports.push(match port {
            Some(port) => port,
            None => {
                let one = bind_port_range(address, next, 1)
                    .or_else(|_| bind_port_range(address, 0, 1))?;
                let one = one.ports.into_iter().next();
                let one = one.expect("exactly one port was bound");
                next = one.0.address().port().checked_add(1).unwrap_or(0);
                one
            }
        });
    }
    Ok(BoundPortRange { ports, taken })
}

/// Binds a broker's previous port. Returns `None` if another program occupies it.
fn rebind(
    address: IpAddr,
    port: u16,
    taken: &mut Vec<u16>,
) -> Result<Option<(ReservedPort, ListenSockets)>, BindError> {
    let address = SocketAddr::new(address, port);
    match ReservedPort::bind(address) {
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

    fn numbers(row: &BoundPortRange) -> Vec<u16> {
        let ports = row.ports.iter().map(|(port, _)| port.address().port());
        ports.collect()
    }

    #[test]
    fn only_a_broker_whose_port_is_taken_gets_a_new_one() {
        let address = IpAddr::from(Ipv4Addr::LOCALHOST);
        let brokers = [BrokerId(1), BrokerId(2), BrokerId(3)];
        let block = klar_testing::PortBlock::claim();
        let new = bind(address, &brokers[..2], &SavedPorts::default(), block.first).unwrap();
        let before = numbers(&new);
        assert_eq!(before[1], before[0] + 1);
        drop(new);
        let previous = SavedPorts(brokers.into_iter().zip(before.iter().copied()).collect());
        let again = bind(address, &brokers, &previous, 9092).unwrap();
        assert_eq!(numbers(&again)[..2], before);
        assert!(numbers(&again)[2] > before[1], "behind the others");
        assert!(again.taken.is_empty());
        drop(again);
        let _other = TcpListener::bind((address, before[0])).unwrap();
        let moved = bind(address, &brokers, &previous, 9092).unwrap();
        assert_eq!(moved.taken, [before[0]]);
        assert_ne!(numbers(&moved)[0], before[0]);
        assert_eq!(numbers(&moved)[1], before[1]);
    }
}
