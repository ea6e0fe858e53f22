//! The network links between brokers as plain values: which are cut, held, slow or lossy. *Pure.*
//!
//! A link has a direction: from `a` to `b` and from `b` to `a` are two links. Both ways of running brokers ask here
//! what happens to the next chunk of a connection, and apply that themselves: the simulator on virtual time, live mode
//! on the bytes of peer connections. The caller supplies the random numbers, so the same numbers give the same results.
//! This module knows no connections, bytes or time of day.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::BrokerId;

/// One end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkEndpoint {
    Broker(BrokerId),
    /// All clients together.
    Clients,
}

/// The faults of one direction between two endpoints. The default is a perfect link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkFaults {
    /// Nothing arrives and no one is notified, as when a cable is pulled. What is sent is lost, and its connection with
    /// it. Both ends find out through a timeout, or through a reset once the link heals.
    pub cut: bool,
    /// What is sent waits, in order, until the link is released.
    pub held: bool,
    /// The extra delay of every chunk.
    pub delay_us: u64,
    /// The maximum additional random delay. Chunks of one connection stay in order.
    pub jitter_us: u64,
    /// How many of a thousand chunks do not arrive; their connection is reset instead.
    pub drop_per_mille: u16,
}

/// What happens to one chunk of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// It arrives after this delay, and never before what was sent earlier.
    Arrives { after_us: u64 },
    /// It is lost, and the connection is dead without either end being notified.
    Lost,
    /// It is lost and both ends see the connection reset.
    Reset,
    /// It waits until the link is released.
    Held,
}

/// All links of one cluster. Those without an entry are perfect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkTable {
    faulty: BTreeMap<(LinkEndpoint, LinkEndpoint), LinkFaults>,
}

impl LinkFaults {
    /// What happens to the next chunk, given two random numbers.
    pub fn delivery(&self, random_numbers: (u32, u32)) -> DeliveryOutcome {
        if self.cut {
            return DeliveryOutcome::Lost;
        }
        if random_numbers.0 % 1000 < u32::from(self.drop_per_mille) {
            return DeliveryOutcome::Reset;
        }
        if self.held {
            return DeliveryOutcome::Held;
        }
        let jitter_us = u64::from(random_numbers.1) % (self.jitter_us + 1);
        DeliveryOutcome::Arrives {
            after_us: self.delay_us + jitter_us,
        }
    }

    /// Whether the link has no faults.
    pub fn is_perfect(&self) -> bool {
        *self == LinkFaults::default()
    }
}

impl LinkTable {
    /// The link from one endpoint to another.
    pub fn link(&self, from: LinkEndpoint, to: LinkEndpoint) -> LinkFaults {
        self.faulty.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Changes one direction.
    pub fn change(
        &mut self,
        from: LinkEndpoint,
        to: LinkEndpoint,
        change: impl FnOnce(&mut LinkFaults),
    ) {
        let link = self.faulty.entry((from, to)).or_default();
        change(link);
        if link.is_perfect() {
            self.faulty.remove(&(from, to));
        }
    }

    /// Makes every link perfect again.
    pub fn heal(&mut self) {
        self.faulty.clear();
    }

    /// The links that are not perfect.
    pub fn faulty(&self) -> impl Iterator<Item = (LinkEndpoint, LinkEndpoint, LinkFaults)> {
        self.faulty.iter().map(|((from, to), w)| (*from, *to, *w))
    }
}

impl fmt::Display for LinkEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkEndpoint::Broker(id) => write!(f, "{id}"),
            LinkEndpoint::Clients => f.write_str("clients"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: LinkEndpoint = LinkEndpoint::Broker(BrokerId(1));
    const B: LinkEndpoint = LinkEndpoint::Broker(BrokerId(2));

    #[test]
    fn a_link_has_one_direction_and_heals() {
        let mut links = LinkTable::default();
        links.change(A, B, |link| link.cut = true);
        assert_eq!(links.link(A, B).delivery((0, 0)), DeliveryOutcome::Lost);
        assert_eq!(
            links.link(B, A).delivery((0, 0)),
            DeliveryOutcome::Arrives { after_us: 0 }
        );
        links.change(A, B, |link| link.cut = false);
        assert_eq!(links.faulty().count(), 0, "perfect wires are not kept");
        links.change(A, LinkEndpoint::Clients, |link| link.delay_us = 7);
        links.change(LinkEndpoint::Clients, A, |link| link.delay_us = 7);
        assert_eq!(links.faulty().count(), 2);
        links.heal();
        assert_eq!(links, LinkTable::default());
    }

    #[test]
    fn faults_decide_the_delivery_of_a_chunk() {
        let check = |link: LinkFaults, random_numbers, fate| {
            assert_eq!(link.delivery(random_numbers), fate, "{link:?}")
        };
        let slow = LinkFaults {
            delay_us: 10,
            jitter_us: 5,
            ..LinkFaults::default()
        };
        check(slow, (0, 11), DeliveryOutcome::Arrives { after_us: 15 });
        let lossy = LinkFaults {
            drop_per_mille: 2,
            held: true,
            ..LinkFaults::default()
        };
        check(lossy, (1001, 0), DeliveryOutcome::Reset);
        check(lossy, (1002, 0), DeliveryOutcome::Held);
        let cut = LinkFaults { cut: true, ..lossy };
        check(cut, (0, 0), DeliveryOutcome::Lost);
    }
}
