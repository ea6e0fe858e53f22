//! How a broker registers with the controller and sends it heartbeats.
//!
//! Each run of a broker is one incarnation. It registers, then sends a heartbeat every `broker.heartbeat.interval.ms`,
//! which says how far it has applied the metadata. The controller unfences it once it has applied its own registration.
//! The controller sends itself heartbeats without a connection. Everything on lane Control is sent from here, one
//! request at a time: a heartbeat that is due first, then proposals of in-sync replicas, then lost replicas, then a
//! request for producer ids.

use klar_base::ids::{BrokerEpoch, BrokerId, IncarnationId, Offset, Time, TopicId};
use klar_inspect::Durability;
use klar_state::metadata::Endpoint;
use klar_state::metadata::decide::{self, Beat, Heartbeat, NewBroker};
use klar_wire::ErrorCode;
use klar_wire::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use klar_wire::messages::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, Listener,
};

use super::Control;
use super::controller::NotDone;
use super::quorum_log::QUORUM_STATE_FILE;
use crate::effect::PeerLane;
use crate::node::Node;
use crate::peers::{Purpose, Told};
use crate::{Broker, Listener as OpenListener};

const REGISTRATION_VERSION: i16 = 4;
const HEARTBEAT_VERSION: i16 = 1;
/// Milliseconds before a registration that was refused is tried again.
const RETRY_MS: i64 = 50;

impl Control {
    fn is_beat_due(&self, now: Time) -> bool {
        self.beats() && self.registration.due <= now
    }

    /// Whether the controller waits for heartbeats. A lone broker is the controller, and cannot outlive itself.
    fn beats(&self) -> bool {
        !self.registration.is_out && !self.is_lone
    }

    fn new_broker(&self, node: &Node) -> NewBroker {
        let registration = &self.registration;
        NewBroker {
            id: node.config.id,
            incarnation: registration.incarnation,
            endpoints: node.endpoints(),
            rack: node.text("broker.rack"),
            previous_epoch: registration.previous,
        }
    }

    fn heartbeat(&self, node: &Node) -> Option<Heartbeat> {
        Some(Heartbeat {
            broker: node.config.id,
            epoch: node.epoch?,
            metadata_offset: self.applied + -1,
            want_fence: false,
            want_shut_down: self.registration.stopping,
        })
    }

    fn beat_to(&mut self, node: &mut Node, now: Time, controller: BrokerId) {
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

    fn note_beat(&mut self, may_stop: bool) {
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

    fn on_beat_refused(&mut self, node: &mut Node, now: Time, error: ErrorCode) {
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
    fn is_control_free(&self, controller: BrokerId) -> bool {
        let peers = &self.peers;
        controller == self.config.id || peers.is_free(controller, PeerLane::Control)
    }

    fn heartbeat_ms(&self) -> i64 {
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

impl Broker {
    /// Sends the controller what is due. Call at the end of every verb.
    pub(crate) fn drive_control(&mut self, now: Time) {
        let Some(controller) = self.control.controller_id() else {
            return;
        };
        let itself = controller == self.node.config.id;
        if itself && !self.control.is_controller() {
            return;
        }
        if self.control.is_beat_due(now) && self.node.is_control_free(controller) {
            if itself {
                self.beat_to_itself(now)
            } else {
                self.control.beat_to(&mut self.node, now, controller)
            }
        }
        if self.node.is_control_free(controller) {
            self.send_proposals(now, controller);
        }
        if self.node.is_control_free(controller) {
            self.send_lost_replicas(now, controller);
        }
        if self.node.is_control_free(controller) {
            self.send_for_producer_ids(now, controller);
        }
    }

    /// When [`Broker::drive_control`] has something to send that only waits for its moment.
    pub(crate) fn control_wakeup(&self) -> Option<Time> {
        let controller = self.control.controller_id()?;
        let able = if controller == self.node.config.id {
            self.control.controller.is_some()
        } else {
            self.node.is_control_free(controller)
        };
        if !able {
            return None;
        }
        let ids = self.control.wants_producer_ids && self.node.epoch.is_some();
        let ids = ids.then_some(self.control.producer_ids_at);
        let lost = self.replicas.lost_replicas_due(&self.node);
        let due = ids.into_iter().chain(lost);
        due.chain(
            self.control
                .beats()
                .then_some(self.control.registration.due),
        )
        .min()
    }

    fn beat_to_itself(&mut self, now: Time) {
        let told = match self.control.heartbeat(&self.node) {
            Some(beat) => self.decide_heartbeat(now, &beat).map(|decided| {
                self.control.note_beat(decided.should_shut_down);
                beat.epoch
            }),
            None => self.decide_registration(now, &self.control.new_broker(&self.node)),
        };
        // Nobody waits for an answer.
        self.committed = false;
        match told {
            Ok(epoch) => self.registered(now, epoch),
            Err(not_done) => {
                self.control
                    .on_beat_refused(&mut self.node, now, crate::api::code_of(&not_done).0)
            }
        }
    }

    /// Registers a lone broker with itself: it is never fenced, because nobody could lead in its place.
    pub(super) fn register_alone(&mut self, now: Time) {
        let next = self.control.metadata_log.log().log_end();
        let records = decide::register_alone(
            self.control.facts(&self.node),
            &self.control.new_broker(&self.node),
            next,
        );
        // If the disk refuses writes, it continues under its last registration.
        let _unwritten = self.commit(now, &records, "it has started");
        self.committed = false;
    }

    /// Another broker joins: from now on metadata counts only once it is synced, and this broker sends heartbeats.
    pub(super) fn take_company(&mut self, now: Time) -> Result<(), String> {
        if !self.control.is_lone {
            return Ok(());
        }
        let disk = &mut *self.node.disk;
        if let Some(vote) = self.control.unwritten_vote {
            let written = self
                .node
                .dir
                .write_file(disk, QUORUM_STATE_FILE, &vote.encode());
            written.map_err(|error| error.to_string())?;
            self.control.unwritten_vote = None;
        }
        if self.node.config.durability != Durability::Memory {
            let synced = self.control.metadata_log.log_mut().sync_now(disk);
            synced.map_err(|error| error.to_string())?;
        }
        self.control.is_lone = false;
        let registration = &mut self.control.registration;
        registration.due = now;
        let own = self.node.image.broker(self.node.config.id);
        if own.is_none_or(|own| own.incarnation != registration.incarnation) {
            // Nothing could be written when it started: it registers as every other broker does.
            self.node.epoch = None;
        }
        let (me, epoch) = (self.node.config.id, self.node.epoch);
        if let (Some(epoch), Some(controller)) = (epoch, self.control.controller_mut()) {
            // Nobody expected heartbeats from it until now.
            controller.sessions.on_registered(now, me, epoch);
        }
        self.on_metadata_synced(now, &Ok(()));
        Ok(())
    }

    /// Decides on a registration as the controller.
    pub(crate) fn decide_registration(
        &mut self,
        now: Time,
        new: &NewBroker,
    ) -> Result<BrokerEpoch, NotDone> {
        if new.id != self.node.config.id {
            self.take_company(now).map_err(NotDone::NotWritten)?;
        }
        let next = self.control.metadata_log.log().log_end();
        let Some(controller) = &self.control.controller else {
            return Err(decide::Refusal::NotController.into());
        };
        let registered = decide::register(
            self.control.facts(&self.node),
            now,
            &controller.sessions,
            new,
            next,
        )?;
        if !registered.records.is_empty() {
            let cause = format!("broker {} has started", new.id);
            self.commit(now, &registered.records, &cause)?;
        } else {
            // Said before, perhaps not committed yet.
            self.committed = true;
        }
        if let Some(controller) = self.control.controller_mut() {
            let sessions = &mut controller.sessions;
            sessions.on_registered(now, new.id, registered.epoch);
        }
        Ok(registered.epoch)
    }

    /// Decides on a heartbeat as the controller.
    pub(crate) fn decide_heartbeat(
        &mut self,
        now: Time,
        beat: &Heartbeat,
    ) -> Result<Beat, NotDone> {
        let committed = self.control.quorum.high_watermark();
        let committed = committed.unwrap_or(Offset::ZERO);
        let Some(controller) = &self.control.controller else {
            return Err(decide::Refusal::NotController.into());
        };
        let decided = decide::heartbeat(
            self.control.facts(&self.node),
            &controller.sessions,
            beat,
            committed,
        )?;
        if !decided.records.is_empty() {
            let cause = if beat.want_shut_down {
                format!("broker {} stops", beat.broker)
            } else {
                format!("broker {} has caught up with the metadata", beat.broker)
            };
            self.commit(now, &decided.records, &cause)?;
        }
        let end = self.control.metadata_log.log().log_end();
        if let Some(controller) = self.control.controller_mut() {
            let sessions = &mut controller.sessions;
            sessions.on_heartbeat(now, beat, &decided, end);
        }
        Ok(decided)
    }

    /// Begins a controlled shutdown: the controller has others lead what this broker leads. End it with
    /// [`Broker::stop_clean`] once [`Broker::may_stop`], or when it takes too long.
    pub fn begin_stop(&mut self, now: Time) {
        self.control.registration.stopping = true;
        self.control.registration.due = now;
        self.control.registration.may_stop |= self.control.registration.is_out;
        self.after_verb(now);
    }

    /// Whether nobody needs this broker any more.
    pub fn may_stop(&self) -> bool {
        let decides = self.control.quorum.is_leader() || self.control.quorum.is_leaving();
        if self.control.is_lone {
            self.control.registration.stopping
        } else {
            self.control.registration.may_stop && !decides
        }
    }

    /// A controller that may stop gives control up once the other brokers know that it stops. Call at the end of every
    /// verb.
    pub(crate) fn leave_quorum(&mut self, now: Time) {
        let end = self.control.metadata_log.log().log_end();
        if self.control.registration.may_stop
            && self.control.quorum.is_leader()
            && self.control.applied >= end
        {
            self.with_quorum(now, |quorum, log| quorum.resign(now, log));
        }
    }

    pub(crate) fn on_register_answer(&mut self, now: Time, mut told: Told) {
        match BrokerRegistrationResponse::decode(&mut told.body, told.version) {
            Ok(answer) if answer.error_code == 0 => {
                self.registered(now, BrokerEpoch(answer.broker_epoch));
            }
            Ok(answer) => self.control.on_beat_refused(
                &mut self.node,
                now,
                ErrorCode::answered(answer.error_code),
            ),
            Err(_) => self.control.on_control_lost(now),
        }
    }

    /// Whether the cluster counts on this run of this broker, and on as many as `all`, as far as it knows itself.
    pub fn is_joined(&self, all: usize) -> bool {
        let own = self.node.image.broker(self.node.config.id);
        let own = own.filter(|own| own.is_live() && self.node.epoch == Some(own.epoch));
        let live = self.node.image.brokers().filter(|broker| broker.is_live());
        own.is_some() && live.count() >= all
    }

    /// Registrations changed. A broker that finds its own, fenced, asks to be unfenced at once.
    pub(super) fn after_registrations(&mut self, now: Time) {
        self.replicas.touch_lost();
        self.replicas
            .sweep_once(&mut self.node, super::metadata_log::DIR);
        if !self.control.has_joined() && self.is_joined(0) {
            self.control.registration.has_joined = true;
            self.groups.look_again();
        }
        let Some(own) = self.node.image.broker(self.node.config.id) else {
            return;
        };
        let registration = &mut self.control.registration;
        if self.node.epoch == Some(own.epoch) {
            registration.is_known = true;
            if own.fenced {
                registration.due = now;
            }
        }
    }

    fn registered(&mut self, now: Time, epoch: BrokerEpoch) {
        let interval_ms = self.node.heartbeat_ms();
        let fresh = self.node.epoch != Some(epoch);
        self.node.epoch = Some(epoch);
        self.control.registration.due = now.plus_ms(if fresh {
            interval_ms.min(RETRY_MS)
        } else {
            interval_ms
        });
        if fresh {
            self.after_registrations(now);
        }
    }
}
