//! Forwards clients' requests to the controller (KIP-590), and keeps track of this broker's producer ids.
//!
//! A request goes to the controller unchanged, in an Envelope with the client's principal and address, and the response
//! inside goes back unchanged. If the controller changes before it has answered, the request goes to the next one, as in
//! Apache Kafka: it may then be decided twice, and the client gets the second answer. Without any answer in time, the
//! client's connection is closed.

use std::net::IpAddr;

use bytes::Bytes;

use super::Control;
use crate::node::Node;
use crate::peers::Forward;
use crate::principal::KafkaPrincipal;
use crate::request::{ApiRoute, Asked};
use klar_base::ids::{ProducerId, Time};
use klar_state::metadata::decide::NewTopic;
use klar_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klar_wire::messages::envelope::EnvelopeRequest;
use klar_wire::request::RequestHeader;
use klar_wire::{ApiKey, Writer};

/// Milliseconds from a request's arrival in which it can be passed on.
const WAIT_MS: i64 = 10_000;
/// Requests that wait to be passed on; beyond, connections are closed.
const MAX_FORWARDS: usize = 1_000;
/// Milliseconds before producer ids are asked for again.
pub(crate) const PRODUCER_IDS_RETRY_MS: i64 = 50;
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
    pub(crate) fn queue_client_request(
        &mut self,
        now: Time,
        asked: &Asked,
        header: &RequestHeader,
    ) -> bool {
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

    /// Whether there are no ids left here and another broker gives them out.
    pub(crate) fn must_ask_for_ids(&self) -> bool {
        self.producer_ids.is_empty() && !self.is_controller()
    }

    /// A producer id nobody has, without taking it.
    pub(crate) fn spare_producer_id(&self) -> Option<ProducerId> {
        let ids = &self.producer_ids;
        (!ids.is_empty()).then_some(ProducerId(ids.start))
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
