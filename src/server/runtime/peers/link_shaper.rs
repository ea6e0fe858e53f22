//! Delays, holds or drops requests and responses between two brokers, according to their link and to the hold policy
//! for slow motion, pause and frozen replication.
//!
//! A hold is reported once when it begins and once when it ends, for any reason, and runs on the cluster's time. Only
//! the API key and version of a message are read.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::BrokerId;
use klar_base::links::{DeliveryOutcome, LinkEndpoint, LinkTable};
use klar_broker::effect::PeerChannel;
use klar_model::HeldMessage;
use klar_protocol::ApiKey;
use tokio::sync::watch;

use super::PeerDirectory;
use crate::{BrokerThreadEvent, ClusterClock, ReportSender};

/// What holds messages between brokers back, besides their links.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HoldPolicy {
    /// The transit time of each message, in cluster time.
    pub transit_us: u64,
    /// Whether all messages are held.
    pub hold_all: bool,
    /// Whether the messages of [`PeerChannel::Replica`] are held.
    pub hold_replication: bool,
    /// Per broker, the highest ticket that is released despite the hold.
    pub released: BTreeMap<BrokerId, u64>,
}

/// Something that crosses a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkTraffic {
    /// The opening of a connection, which the hold policy never holds.
    Connection,
    Message {
        channel: PeerChannel,
        /// API key and version of the request.
        api: (i16, i16),
        is_response: bool,
    },
}

/// The link lost the message, and its connection with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkFailed;

/// Shapes the traffic between one broker and its peers.
pub struct LinkShaper {
    me: BrokerId,
    peer_directory: watch::Receiver<Arc<PeerDirectory>>,
    clock: Rc<ClusterClock>,
    reports: ReportSender,
    last_ticket: Cell<u64>,
}

/// A held message. Dropping it reports the release.
struct HoldGuard<'a> {
    reports: &'a ReportSender,
    ticket: u64,
}

impl Drop for HoldGuard<'_> {
    fn drop(&mut self) {
        let ticket = self.ticket;
        send_report(self.reports, BrokerThreadEvent::Released { ticket });
    }
}

impl HoldPolicy {
    fn is_inactive(&self) -> bool {
        !self.hold_all && !self.hold_replication && self.transit_us == 0
    }

    fn holds(&self, traffic: LinkTraffic) -> bool {
        match traffic {
            LinkTraffic::Connection => false,
            LinkTraffic::Message { channel, .. } => {
                self.hold_all || self.hold_replication && channel == PeerChannel::Replica
            }
        }
    }

    fn is_released(&self, broker: BrokerId, ticket: u64) -> bool {
        self.released
            .get(&broker)
            .is_some_and(|upto| ticket <= *upto)
    }
}

impl LinkTraffic {
    /// Describes a request from the start of its frame: length, API key, version.
    pub fn request(channel: PeerChannel, frame: &[Bytes]) -> LinkTraffic {
        let mut start = [0; 8];
        let bytes = frame.iter().flat_map(|part| part.iter());
        start
            .iter_mut()
            .zip(bytes)
            .for_each(|(to, from)| *to = *from);
        let [_, _, _, _, k1, k2, v1, v2] = start;
        LinkTraffic::Message {
            channel,
            api: (i16::from_be_bytes([k1, k2]), i16::from_be_bytes([v1, v2])),
            is_response: false,
        }
    }

    /// The response to this request.
    pub fn response(self) -> LinkTraffic {
        match self {
            LinkTraffic::Connection => LinkTraffic::Connection,
            LinkTraffic::Message { channel, api, .. } => LinkTraffic::Message {
                channel,
                api,
                is_response: true,
            },
        }
    }

    fn to_held_message(self, from: BrokerId, to: BrokerId) -> Option<HeldMessage> {
        let LinkTraffic::Message {
            api: (key, version),
            is_response,
            ..
        } = self
        else {
            return None;
        };
        let api = match ApiKey::from_code(key) {
            Some(api) => format!("{} v{version}", api.name()),
            None => format!("API {key} v{version}"),
        };
        Some(HeldMessage {
            from,
            to,
            api,
            answer: is_response,
        })
    }
}

impl LinkShaper {
    pub(super) fn new(
        me: BrokerId,
        peer_directory: watch::Receiver<Arc<PeerDirectory>>,
        clock: Rc<ClusterClock>,
        reports: ReportSender,
    ) -> LinkShaper {
        LinkShaper {
            me,
            peer_directory,
            clock,
            reports,
            last_ticket: Cell::new(0),
        }
    }

    /// Waits as long as this traffic takes in this direction. What a cut link dropped is lost with its connection,
    /// which is reset once the link heals.
    ///
    /// # Errors
    /// It does not arrive.
    pub async fn transmit(
        &self,
        from: BrokerId,
        to: BrokerId,
        traffic: LinkTraffic,
    ) -> Result<(), LinkFailed> {
        let is_unimpeded = {
            let directory = self.peer_directory.borrow();
            directory.links == LinkTable::default() && directory.hold_policy.is_inactive()
        };
        if is_unimpeded {
            return Ok(());
        }
        // Boxed, so that the task of a connection over perfect links stays small.
        Box::pin(async {
            let mut peer_directory = self.peer_directory.clone();
            self.cross_link(&mut peer_directory, from, to, traffic)
                .await?;
            if self
                .wait_while_held(&mut peer_directory, from, to, traffic)
                .await
            {
                Ok(())
            } else {
                self.cross_link(&mut peer_directory, from, to, traffic)
                    .await?;
                Err(LinkFailed)
            }
        })
        .await
    }

    /// Applies the link's faults and delay.
    async fn cross_link(
        &self,
        peer_directory: &mut watch::Receiver<Arc<PeerDirectory>>,
        from: BrokerId,
        to: BrokerId,
        traffic: LinkTraffic,
    ) -> Result<(), LinkFailed> {
        let mut was_dropped = false;
        let delay_us = loop {
            let link = {
                let directory = peer_directory.borrow_and_update();
                directory
                    .links
                    .link(LinkEndpoint::Broker(from), LinkEndpoint::Broker(to))
            };
            // Live mode never makes a link lossy or jittery, so no random numbers are needed.
            match link.delivery((0, 0)) {
                DeliveryOutcome::Lost => was_dropped = true,
                _ if was_dropped => return Err(LinkFailed),
                DeliveryOutcome::Reset => return Err(LinkFailed),
                DeliveryOutcome::Held => {}
                DeliveryOutcome::Arrives { after_us } => break after_us,
            }
            wait_for_change(peer_directory).await;
        };
        let transit_us = match traffic {
            LinkTraffic::Connection => 0,
            LinkTraffic::Message { .. } => peer_directory.borrow().hold_policy.transit_us,
        };
        let due = self.clock.now().plus_us(delay_us + transit_us);
        tokio::select! {
            () = self.clock.sleep_until(due) => {}
            // Once it is held it is reported as waiting, and a single step can release it.
            () = wait_until_held(peer_directory, traffic) => {}
        }
        Ok(())
    }

    /// Waits while the message is held. Returns false if its link was cut meanwhile, which loses it like everything
    /// else on the link.
    async fn wait_while_held(
        &self,
        peer_directory: &mut watch::Receiver<Arc<PeerDirectory>>,
        from: BrokerId,
        to: BrokerId,
        traffic: LinkTraffic,
    ) -> bool {
        let mut guard: Option<HoldGuard<'_>> = None;
        loop {
            {
                let directory = peer_directory.borrow_and_update();
                let passes =
                    |held: &HoldGuard<'_>| directory.hold_policy.is_released(self.me, held.ticket);
                if !directory.hold_policy.holds(traffic) || guard.as_ref().is_some_and(passes) {
                    return true;
                }
                let link = directory
                    .links
                    .link(LinkEndpoint::Broker(from), LinkEndpoint::Broker(to));
                if link.delivery((0, 0)) == DeliveryOutcome::Lost {
                    return false;
                }
            }
            if guard.is_none() {
                guard = traffic
                    .to_held_message(from, to)
                    .map(|message| self.hold(message));
            }
            wait_for_change(peer_directory).await;
        }
    }

    fn hold(&self, message: HeldMessage) -> HoldGuard<'_> {
        let ticket = self.last_ticket.get() + 1;
        self.last_ticket.set(ticket);
        send_report(&self.reports, BrokerThreadEvent::Held { ticket, message });
        HoldGuard {
            reports: &self.reports,
            ticket,
        }
    }
}

/// Sends a report. If the queue is full, the list of held messages is wrong until time resumes.
fn send_report(reports: &ReportSender, report: BrokerThreadEvent) {
    if !reports.send(report) {
        tracing::warn!("dropped a report about a held message: the report queue is full");
    }
}

/// Waits until the hold policy holds this traffic.
async fn wait_until_held(
    peer_directory: &mut watch::Receiver<Arc<PeerDirectory>>,
    traffic: LinkTraffic,
) {
    while !peer_directory
        .borrow_and_update()
        .hold_policy
        .holds(traffic)
    {
        wait_for_change(peer_directory).await;
    }
}

async fn wait_for_change(peer_directory: &mut watch::Receiver<Arc<PeerDirectory>>) {
    if peer_directory.changed().await.is_err() {
        // The sender is gone, so nothing will ever change.
        std::future::pending::<()>().await;
    }
}
