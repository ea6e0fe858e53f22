//! How a broker registers with the controller and sends it heartbeats.
//!
//! Each run of a broker is one incarnation. It registers, then sends a heartbeat every `broker.heartbeat.interval.ms`
//! with the offset up to which it has applied the metadata. The controller unfences it once it has applied its own
//! registration. The controller sends itself heartbeats without a connection.

use klar_base::ids::{BrokerId, IncarnationId, Time, TopicId};
use klar_protocol::ErrorCode;
use klar_protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use klar_protocol::messages::broker_registration::{BrokerRegistrationRequest, Listener};
use klar_state::metadata::RegisteredEndpoint;
use klar_state::metadata::decide::{BrokerHeartbeatInput, RegistrationInput, ReplicaLogReports};

use super::ControlPlane;
use super::log_reports::encode_log_reports;
use crate::config::BrokerListener as OpenListener;
use crate::effect::PeerChannel;
use crate::node::BrokerNode;
use crate::peers::{PeerRequestPurpose, PeerResponse};

const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
/// The delay before a rejected registration is retried.
pub(crate) const RETRY_BACKOFF_MS: i64 = 50;

impl ControlPlane {
    pub(crate) fn is_heartbeat_due(&self, now: Time) -> bool {
        self.sends_heartbeats() && self.registration.due <= now
    }

    /// Whether this broker sends heartbeats. A standalone broker is its own controller and needs none.
    pub(crate) fn sends_heartbeats(&self) -> bool {
        !self.registration.is_unregistered && !self.is_standalone
    }

    pub(crate) fn own_registration(&self, node: &BrokerNode) -> RegistrationInput {
        let registration = &self.registration;
        RegistrationInput {
            id: node.config.id,
            incarnation: registration.incarnation,
            endpoints: node.own_endpoints(),
            rack: node.config_text("broker.rack"),
            previous_epoch: registration.previous_epoch,
        }
    }

    pub(crate) fn own_heartbeat(&self, node: &BrokerNode) -> Option<BrokerHeartbeatInput> {
        Some(BrokerHeartbeatInput {
            broker: node.config.id,
            epoch: node.epoch?,
            metadata_offset: self.applied + -1,
            want_fence: false,
            want_shut_down: self.registration.stopping,
        })
    }

    pub(crate) fn send_heartbeat_or_registration(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        controller: BrokerId,
        logs: ReplicaLogReports,
    ) {
        if let Some(own_beat) = self.own_heartbeat(node) {
            let request = BrokerHeartbeatRequest {
                broker_id: own_beat.broker.0,
                broker_epoch: own_beat.epoch.0,
                current_metadata_offset: own_beat.metadata_offset.0,
                want_fence: own_beat.want_fence,
                want_shut_down: own_beat.want_shut_down,
                replica_logs: encode_log_reports(logs),
                ..BrokerHeartbeatRequest::default()
            };
            let version = HEARTBEAT_VERSION;
            node.send_peer_request(
                now,
                controller,
                version,
                PeerRequestPurpose::Heartbeat,
                |writer| request.encode(writer, version),
            );
        } else {
            let new = self.own_registration(node);
            let listener = |endpoint: RegisteredEndpoint| Listener {
                name: endpoint.name,
                host: endpoint.host,
                port: endpoint.port,
                security_protocol: endpoint.security_protocol,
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
            node.send_peer_request(
                now,
                controller,
                version,
                PeerRequestPurpose::Register,
                |writer| request.encode(writer, version),
            );
        }
    }

    pub(crate) fn record_shutdown_permission(&mut self, may_stop: bool) {
        self.registration.may_stop |= may_stop;
    }

    pub(crate) fn on_broker_heartbeat_response(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        mut reply: PeerResponse,
    ) {
        match BrokerHeartbeatResponse::decode(&mut reply.body, reply.version) {
            Ok(response) if response.error_code == 0 => {
                let interval_ms = node.broker_heartbeat_interval_ms();
                self.registration.may_stop |= response.should_shut_down;
                self.registration.due = if response.is_fenced {
                    // Retry soon, to be unfenced as soon as the registration is applied here.
                    now.plus_ms(interval_ms.min(RETRY_BACKOFF_MS))
                } else {
                    now.plus_ms(interval_ms)
                };
            }
            Ok(response) => self.on_broker_heartbeat_error(
                node,
                now,
                ErrorCode::from_code_or_unknown(response.error_code),
            ),
            Err(_) => self.on_broker_heartbeat_failed(now),
        }
    }

    /// Whether this incarnation has been unfenced at least once.
    pub(crate) fn has_joined_cluster(&self) -> bool {
        self.registration.has_joined
    }

    /// Whether the image has everything that was committed before this broker started.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.is_standalone || self.has_joined_cluster()
    }

    pub(crate) fn on_broker_heartbeat_error(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        error: ErrorCode,
    ) {
        use rand::RngExt as _;
        self.registration.due = now.plus_ms(RETRY_BACKOFF_MS);
        let is_stale = matches!(
            error,
            ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered
        );
        if error == ErrorCode::BrokerIdNotRegistered && self.registration.is_committed {
            self.registration.is_unregistered = true;
            node.epoch = None;
            self.registration.may_stop = self.registration.stopping;
        } else if is_stale {
            // This incarnation is over, or its registration was lost in a controller change, so a new one begins.
            node.epoch = None;
            self.registration.incarnation = IncarnationId(node.rng.random());
        }
    }

    /// Schedules a quick retry after a heartbeat or registration got no response.
    pub(crate) fn on_broker_heartbeat_failed(&mut self, now: Time) {
        self.registration.due = now.plus_ms(RETRY_BACKOFF_MS);
    }
}

impl BrokerNode {
    /// Whether the metadata shows this run of the broker as live, among at least `min_live_brokers` live brokers.
    pub(crate) fn is_joined(&self, min_live_brokers: usize) -> bool {
        let own = self.image.broker(self.config.id);
        let own = own.filter(|own| own.is_live() && self.epoch == Some(own.epoch));
        let live = self.image.brokers().filter(|broker| broker.is_live());
        own.is_some() && live.count() >= min_live_brokers
    }

    pub(crate) fn is_control_channel_free(&self, controller: BrokerId) -> bool {
        let peers = &self.peers;
        controller == self.config.id || peers.is_channel_free(controller, PeerChannel::Control)
    }

    pub(crate) fn broker_heartbeat_interval_ms(&self) -> i64 {
        self.config_number("broker.heartbeat.interval.ms")
    }

    /// The addresses that this broker is bound to. The advertised ones may differ; each broker derives those itself,
    /// because all have the same settings.
    pub(crate) fn own_endpoints(&self) -> Vec<RegisteredEndpoint> {
        let endpoint = |listener: &OpenListener| RegisteredEndpoint {
            name: listener.name.clone(),
            host: listener.address.ip().to_string(),
            port: listener.address.port(),
            security_protocol: listener.security.protocol as i16,
        };
        self.config.listeners.iter().map(endpoint).collect()
    }
}
