//! How a broker registers with the controller and sends it heartbeats.
//!
//! Each run of a broker is one incarnation. It registers, then sends a heartbeat every `broker.heartbeat.interval.ms`,
//! which says how far it has applied the metadata. The controller unfences it once it has applied its own registration.
//! The controller sends itself heartbeats without a connection.

use super::Control;
use crate::config::Listener as OpenListener;
use crate::effect::PeerLane;
use crate::node::Node;
use crate::peers::{Purpose, Told};
use klar_base::ids::{BrokerId, IncarnationId, Time, TopicId};
use klar_state::metadata::Endpoint;
use klar_state::metadata::decide::{Heartbeat, NewBroker};
use klar_wire::ErrorCode;
use klar_wire::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use klar_wire::messages::broker_registration::{BrokerRegistrationRequest, Listener};

const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
/// Milliseconds before a registration that was refused is tried again.
pub(crate) const RETRY_MS: i64 = 50;

impl Control {
    pub(crate) fn is_beat_due(&self, now: Time) -> bool {
        self.beats() && self.registration.due <= now
    }

    /// Whether the controller waits for heartbeats. A lone broker is the controller, and cannot outlive itself.
    pub(crate) fn beats(&self) -> bool {
        !self.registration.is_out && !self.is_lone
    }

    pub(crate) fn new_broker(&self, node: &Node) -> NewBroker {
        let registration = &self.registration;
        NewBroker {
            id: node.config.id,
            incarnation: registration.incarnation,
            endpoints: node.endpoints(),
            rack: node.text("broker.rack"),
            previous_epoch: registration.previous,
        }
    }

    pub(crate) fn heartbeat(&self, node: &Node) -> Option<Heartbeat> {
        Some(Heartbeat {
            broker: node.config.id,
            epoch: node.epoch?,
            metadata_offset: self.applied + -1,
            want_fence: false,
            want_shut_down: self.registration.stopping,
        })
    }

    pub(crate) fn beat_to(&mut self, node: &mut Node, now: Time, controller: BrokerId) {
        if let Some(beat) = self.heartbeat(node) {
            let request = BrokerHeartbeatRequest {
                broker_id: beat.broker.0,
                broker_epoch: beat.epoch.0,
                current_metadata_offset: beat.metadata_offset.0,
                want_fence: beat.want_fence,
                want_shut_down: beat.want_shut_down,
                ..BrokerHeartbeatRequest::default()
            };
            let version = HEARTBEAT_VERSION;
            node.ask(now, controller, version, Purpose::Heartbeat, |writer| {
                request.encode(writer, version)
            });
        } else {
            let new = self.new_broker(node);
            let listener = |endpoint: Endpoint| Listener {
                name: endpoint.name,
                host: endpoint.host,
                port: endpoint.port,
                security_protocol: 0,
            };
            let request = BrokerRegistrationRequest {
                broker_id: new.id.0,
                cluster_id: node.config.cluster_id.clone(),
                incarnation_id: TopicId(new.incarnation.0),
                listeners: new.endpoints.into_iter().map(listener).collect(),
                rack: new.rack,
                previous_broker_epoch: new.previous_epoch.0,
                ..BrokerRegistrationRequest::default()
            };
            let version = REGISTRATION_VERSION;
            node.ask(now, controller, version, Purpose::Register, |writer| {
                request.encode(writer, version)
            });
        }
    }

    pub(crate) fn note_beat(&mut self, may_stop: bool) {
        self.registration.may_stop |= may_stop;
    }

    pub(crate) fn on_heartbeat_answer(&mut self, node: &mut Node, now: Time, mut told: Told) {
        match BrokerHeartbeatResponse::decode(&mut told.body, told.version) {
            Ok(answer) if answer.error_code == 0 => {
                let interval_ms = node.heartbeat_ms();
                self.registration.may_stop |= answer.should_shut_down;
                self.registration.due = if answer.is_fenced {
                    // It wants to be unfenced as soon as it has its registration.
                    now.plus_ms(interval_ms.min(RETRY_MS))
                } else {
                    now.plus_ms(interval_ms)
                };
            }
            Ok(answer) => self.on_beat_refused(node, now, ErrorCode::answered(answer.error_code)),
            Err(_) => self.on_control_lost(now),
        }
    }

    /// Whether the cluster has counted on this run of this broker.
    pub(crate) fn has_joined(&self) -> bool {
        self.registration.has_joined
    }

    pub(crate) fn on_beat_refused(&mut self, node: &mut Node, now: Time, error: ErrorCode) {
        use rand::Rng as _;
        self.registration.due = now.plus_ms(RETRY_MS);
        let over = matches!(
            error,
            ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered
        );
        if error == ErrorCode::BrokerIdNotRegistered && self.registration.is_known {
            self.registration.is_out = true;
            node.epoch = None;
            self.registration.may_stop = self.registration.stopping;
        } else if over {
            // This incarnation is over, or its registration was lost with a controller: a new one begins.
            node.epoch = None;
            self.registration.incarnation = IncarnationId(node.random.random());
        }
    }

    /// No answer came: tried again soon.
    pub(crate) fn on_control_lost(&mut self, now: Time) {
        self.registration.due = now.plus_ms(RETRY_MS);
    }
}

impl Node {
    /// Whether the metadata shows this run of the broker as live, among at least `all` live brokers.
    pub(crate) fn is_joined(&self, all: usize) -> bool {
        let own = self.image.broker(self.config.id);
        let own = own.filter(|own| own.is_live() && self.epoch == Some(own.epoch));
        let live = self.image.brokers().filter(|broker| broker.is_live());
        own.is_some() && live.count() >= all
    }

    pub(crate) fn is_control_free(&self, controller: BrokerId) -> bool {
        let peers = &self.peers;
        controller == self.config.id || peers.is_free(controller, PeerLane::Control)
    }

    pub(crate) fn heartbeat_ms(&self) -> i64 {
        self.number("broker.heartbeat.interval.ms")
    }

    /// Where this broker listens. What clients are told may differ; each broker knows that by itself, because all have
    /// the same settings.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        let endpoint = |listener: &OpenListener| Endpoint {
            name: listener.name.clone(),
            host: listener.address.ip().to_string(),
            port: listener.address.port(),
        };
        self.config.listeners.iter().map(endpoint).collect()
    }
}
