//! Forwards clients' requests to the controller (KIP-590), and asks it for producer ids.
//!
//! A request goes to the controller unchanged, in an Envelope with the client's principal and address, and the response
//! inside goes back unchanged. If the controller changes before it has answered, the request goes to the next one, as in Apache
//! Kafka: it may then be decided twice, and the client gets the second answer. Without any answer in time, the client's
//! connection is closed.

use std::net::IpAddr;

use bytes::Bytes;
use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_state::metadata::decide::NewTopic;
use klar_wire::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use klar_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klar_wire::messages::envelope::{EnvelopeRequest, EnvelopeResponse};
use klar_wire::request::RequestHeader;
use klar_wire::{ApiKey, ErrorCode, Reader, Writer};

use super::Control;
use crate::Broker;
use crate::principal::KafkaPrincipal;

use crate::dispatch::{Answer, Answered, ApiRoute, Asked, ENVELOPE_VERSION};
use crate::effect::PeerLane;
use crate::node::Node;
use crate::parked::Waiting;
use crate::peers::{Forward, Purpose, Told};

/// Milliseconds from a request's arrival in which it can be passed on.
const WAIT_MS: i64 = 10_000;
/// Milliseconds before a request is passed on again.
const AGAIN_MS: i64 = 20;
/// Requests that wait to be passed on; beyond, connections are closed.
const MAX_FORWARDS: usize = 1_000;
/// Milliseconds before producer ids are asked for again.
const PRODUCER_IDS_RETRY_MS: i64 = 50;
/// Milliseconds a producer waits for an id.
const PRODUCER_ID_WAIT_MS: i64 = 5_000;
/// Version in which this broker asks for a topic that a client only mentioned.
const CREATE_VERSION: i16 = 7;

impl Control {
    /// Whether a request may be forwarded or answered later, so that its frame must be kept. The controller keeps those
    /// that only it can answer, too: it may not be the controller any more when the answer should leave.
    pub(crate) fn may_wait(&self, route: ApiRoute) -> bool {
        match route {
            ApiRoute::AnyBroker | ApiRoute::PeersOnly => false,
            ApiRoute::CaughtUpBroker => self.joins_first(route),
            ApiRoute::CoordinatorLookup
            | ApiRoute::Coordinator
            | ApiRoute::Controller
            | ApiRoute::QuorumLeader => true,
        }
    }

    fn joins_first(&self, route: ApiRoute) -> bool {
        !self.has_joined()
            && matches!(
                route,
                ApiRoute::CaughtUpBroker | ApiRoute::CoordinatorLookup
            )
    }

    /// Whether a question about the cluster should wait: a broker that has not caught up with the metadata since its
    /// start does not know all topics. Apache Kafka opens its listener only then. Here the wait has a limit, so that a
    /// cluster without a majority can be looked at.
    pub(crate) fn should_wait_to_join(&self, asked: &Asked) -> bool {
        self.joins_first(asked.route) && asked.patience.get().is_some()
    }

    /// Whether this controller judged a request by what is written and perhaps not committed or not synced yet:
    /// also a refusal (the topic is there already) then waits, or it could speak of what never came to be.
    pub(crate) fn judged_ahead(&self, route: ApiRoute) -> bool {
        route == ApiRoute::Controller && self.is_controller()
    }

    /// Queues a request for the controller. Returns `false` if the queue is full.
    fn queue_forward(
        &mut self,
        now: Time,
        header: &RequestHeader,
        envelope: EnvelopeRequest,
        origin: Option<Box<Asked>>,
    ) -> bool {
        if self.forwards.len() >= MAX_FORWARDS {
            return false;
        }
        self.forwards.push_back(Forward {
            api: header.api_key,
            version: header.api_version,
            envelope,
            origin,
            again: None,
            until: now.plus_ms(WAIT_MS),
        });
        true
    }

    /// Queues a client's request, whose body was kept, for the controller. Returns `false` if the queue is full.
    fn queue_client_request(&mut self, now: Time, asked: &Asked, header: &RequestHeader) -> bool {
        asked.body.as_ref().is_some_and(|body| {
            let envelope = envelope_of(header, body, &asked.principal, asked.client_address);
            self.queue_forward(now, header, envelope, Some(Box::new(asked.clone())))
        })
    }

    /// Asks the controller for a topic that a client mentioned and that may be made.
    pub(crate) fn ask_for_topic(&mut self, node: &Node, now: Time, topic: &NewTopic) {
        if self.forwards.iter().any(|f| f.origin.is_none()) {
            return;
        }
        let config = |(name, value): &(String, Option<String>)| CreatableTopicConfig {
            name: name.clone(),
            value: value.clone(),
        };
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: topic.name.clone(),
                num_partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                configs: topic.configs.iter().map(config).collect(),
                ..CreatableTopic::default()
            }],
            ..CreateTopicsRequest::default()
        };
        let mut writer = Writer::new();
        let written = request.encode(&mut writer, CREATE_VERSION);
        written.expect("a topic's name was checked before");
        let header = RequestHeader {
            api_key: ApiKey::CreateTopics,
            api_version: CREATE_VERSION,
            correlation_id: 0,
            client_id: Some(format!("broker-{}", node.config.id)),
        };
        let address = node.config.between_brokers().address.ip();
        let envelope = envelope_of(
            &header,
            &writer.finish_value(),
            &KafkaPrincipal::Anonymous,
            address,
        );
        self.queue_forward(now, &header, envelope, None);
    }

    /// When the next request is to be passed on again, or has waited too long for its turn.
    pub(crate) fn forwards_wakeup(&self) -> Option<Time> {
        let next = self.forwards.front()?;
        Some(next.again.unwrap_or(next.until))
    }

    pub(crate) fn on_producer_ids_lost(&mut self, now: Time) {
        self.producer_ids_at = now.plus_ms(PRODUCER_IDS_RETRY_MS);
    }
}

/// Wraps a request together with the principal and the address of its client.
fn envelope_of(
    header: &RequestHeader,
    body: &Bytes,
    principal: &KafkaPrincipal,
    address: IpAddr,
) -> EnvelopeRequest {
    let mut request = Writer::new();
    let written = header.encode(&mut request);
    written.expect("it was read from such a header");
    request.piece(body);
    let octets = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    EnvelopeRequest {
        request_data: request.finish_value(),
        request_principal: Some(principal.encode()),
        client_host_address: octets.into(),
    }
}

impl Broker {
    /// Passes a request on if another broker must answer it.
    pub(crate) fn forward(&mut self, asked: &Asked, header: &RequestHeader) -> Option<Answered> {
        if self.control.is_controller() || !asked.route.is_forwarded() {
            return None;
        }
        if !self.control.queue_client_request(asked.now, asked, header) {
            let why = "too many requests wait for the controller";
            return Some(Ok(Answer::Close(why.to_owned())));
        }
        self.parked.put(asked.connection, None, Waiting::Forwarded);
        Some(Ok(Answer::Parked))
    }

    /// Passes the next request on. Call at the end of every verb.
    pub(crate) fn drive_forwards(&mut self, now: Time) {
        loop {
            let me = self.node.config.id;
            let Some(next) = self.control.forwards.front_mut() else {
                return;
            };
            if next.until <= now {
                if let Some(late) = self.control.forwards.pop_front() {
                    self.on_forward_lost(now, late);
                }
                continue;
            }
            if next.again.is_some_and(|again| again > now) {
                return;
            }
            next.again = None;
            let itself = self.control.controller.is_some();
            let to = self.control.other_controller(me);
            let to = to.filter(|to| self.node.peers.is_free(*to, PeerLane::Forward));
            if to.is_none() && !itself {
                return;
            }
            let Some(next) = self.control.forwards.pop_front() else {
                return;
            };
            match to {
                Some(to) => {
                    let envelope = next.envelope.clone();
                    let purpose = Purpose::Forward(Box::new(next));
                    self.node.ask(now, to, ENVELOPE_VERSION, purpose, |writer| {
                        envelope.encode(writer, ENVELOPE_VERSION)
                    });
                }

                None => self.answer_forward_here(now, next),
            }
        }
    }

    /// This broker became the controller while the request waited.
    fn answer_forward_here(&mut self, now: Time, forward: Forward) {
        let Some(origin) = forward.origin else {
            return;
        };
        let connection = origin.connection;
        if !matches!(self.parked.get(connection), Some(Waiting::Forwarded)) {
            return;
        }
        self.parked.take(connection);
        let mut asked = *origin;
        asked.now = now;
        self.answer_here(&asked);
    }

    /// Takes in an Envelope response, and sends the response inside to the client.
    pub(crate) fn on_forward_answer(
        &mut self,
        now: Time,
        forward: Forward,
        version: i16,
        mut body: Reader,
    ) {
        let response = EnvelopeResponse::decode(&mut body, version).ok();
        let from_controller =
            |one: &EnvelopeResponse| one.error_code != ErrorCode::NotController.code();
        let Some(response) = response.filter(from_controller) else {
            return self.on_forward_lost(now, forward);
        };
        let Some(origin) = forward.origin else {
            return;
        };
        let connection = origin.connection;
        if !matches!(self.parked.get(connection), Some(Waiting::Forwarded)) {
            return;
        }
        self.parked.take(connection);
        match (
            ErrorCode::answered(response.error_code),
            response.response_data,
        ) {
            (ErrorCode::None, Some(inner)) => {
                let mut frame = Writer::new();
                frame.piece(&inner);
                self.node.reply(connection, frame.finish_frame());
            }
            (error, _) => {
                let why = format!(
                    "the controller refused the forwarded request: {}",
                    error.name()
                );
                self.close(now, connection, why);
            }
        }
    }

    /// The controller did not answer, and nobody knows whether it did what was asked: the next one is asked.
    pub(crate) fn on_forward_lost(&mut self, now: Time, lost: Forward) {
        let Some(origin) = &lost.origin else {
            return;
        };
        let connection = origin.connection;
        if !matches!(self.parked.get(connection), Some(Waiting::Forwarded)) {
            return;
        }
        if now < lost.until {
            let again = Some(now.plus_ms(AGAIN_MS).min(lost.until));
            self.control.forwards.push_front(Forward { again, ..lost });
            return;
        }
        self.parked.take(connection);
        let why = "the controller did not answer what was passed on to it";
        self.close(now, connection, why.to_owned());
    }

    /// This broker is not the controller any more, and what it decided may never be committed: the next controller is
    /// asked. What another broker passed on is that broker's to ask again.
    pub(super) fn ask_next_controller(&mut self, now: Time, asked: Asked, why: &str) {
        let connection = asked.connection;
        let client_id = self.connections.get(connection).map(|one| one.client_id());
        if let Some(client_id) = client_id
            && asked.route.is_forwarded()
            && asked.envelope.is_none()
        {
            let header = RequestHeader {
                api_key: asked.api,
                api_version: asked.version,
                correlation_id: asked.correlation_id,
                client_id: Some(client_id.to_owned()),
            };
            if self.control.queue_client_request(now, &asked, &header) {
                return self.parked.put(connection, None, Waiting::Forwarded);
            }
        }
        self.close(now, connection, why.to_owned());
    }

    /// Has a producer wait for an id from the controller.
    pub(crate) fn wait_for_producer_id(&mut self, asked: &Asked) -> Answered {
        let deadline = asked.now.plus_ms(PRODUCER_ID_WAIT_MS);
        let waiting = Waiting::ProducerId(Box::new(asked.clone()));
        self.parked.put(asked.connection, Some(deadline), waiting);
        self.control.wants_producer_ids = true;
        Ok(Answer::Parked)
    }

    /// Asks for a block of producer ids. The lane is free.
    pub(super) fn send_for_producer_ids(&mut self, now: Time, controller: BrokerId) {
        let me = self.node.config.id;
        let wanted = self.control.wants_producer_ids && self.control.producer_ids_at <= now;
        let Some(epoch) = self.node.epoch.filter(|_| wanted) else {
            return;
        };
        if controller == me {
            // It became the controller meanwhile: producers get their ids as from any controller.
            self.control.wants_producer_ids = false;
            return self.answer_producers(now);
        }
        self.control.producer_ids_at = now.plus_ms(PRODUCER_IDS_RETRY_MS);
        let request = AllocateProducerIdsRequest {
            broker_id: me.0,
            broker_epoch: epoch.0,
        };
        self.node
            .ask(now, controller, 0, Purpose::ProducerIds, |writer| {
                request.encode(writer, 0)
            });
    }

    /// The controller gave a block of producer ids, or did not.
    pub(crate) fn on_producer_ids_answer(&mut self, now: Time, mut told: Told) {
        let answer = AllocateProducerIdsResponse::decode(&mut told.body, told.version);
        match answer {
            Ok(answer) if answer.error_code == 0 && answer.producer_id_len > 0 => {
                let first = answer.producer_id_start;
                self.control.producer_ids =
                    first..first.saturating_add(answer.producer_id_len.into());
                self.control.wants_producer_ids = false;
                self.answer_producers(now);
            }
            _ => self.control.on_producer_ids_lost(now),
        }
    }

    /// Gives those who wait their producer ids.
    fn answer_producers(&mut self, now: Time) {
        // Transactional producers wait like others for their coordinator.
        self.waits.retry = true;
        let waiting: Vec<ConnectionId> = self.parked.producer_ids();
        for connection in waiting {
            if let Some(Waiting::ProducerId(asked)) = self.parked.take(connection) {
                let mut asked = *asked;
                asked.now = now;
                let answered = crate::api::init_producer_id::give(self, &asked);
                self.conclude(&asked, answered);
            }
        }
    }
}
