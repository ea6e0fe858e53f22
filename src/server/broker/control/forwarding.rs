//! Forwards clients' requests to the controller (KIP-590), and keeps track of this broker's producer ids.
//!
//! A request goes to the controller unchanged, in an Envelope with the client's principal and address, and the response
//! inside goes back unchanged. If the controller changes before it has responded, the request goes to the next one, as
//! in Apache Kafka. It may then be executed twice, and the client gets the second response. If no response arrives in
//! time, the client's connection is closed.

use std::net::IpAddr;

use bytes::Bytes;
use klar_base::ids::{ProducerId, Time};
use klar_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klar_protocol::messages::envelope::EnvelopeRequest;
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireWriter};
use klar_state::metadata::decide::NewTopic;

use super::ControlPlane;
use crate::node::BrokerNode;
use crate::peers::ForwardedRequest;
use crate::principal::KafkaPrincipal;
use crate::request::{ApiRoute, RequestContext};

/// How long after its arrival a request can still be forwarded.
const FORWARD_TIMEOUT_MS: i64 = 10_000;
/// How many requests may wait to be forwarded. The connections of further ones are closed.
const MAX_FORWARDS: usize = 1_000;
pub(crate) const PRODUCER_IDS_RETRY_MS: i64 = 50;
/// The CreateTopics version that this broker uses for automatic topic creation.
const CREATE_TOPICS_VERSION: i16 = 7;

impl ControlPlane {
    /// Whether a request may be forwarded or handled again later, so that its frame must be kept. The controller keeps
    /// controller requests, too, because it may lose the leadership before it responds.
    pub(crate) fn must_keep_request_frame(&self, route: ApiRoute) -> bool {
        match route {
            ApiRoute::AnyBroker | ApiRoute::PeersOnly => false,
            ApiRoute::Lookup
            | ApiRoute::Coordinator
            | ApiRoute::Controller
            | ApiRoute::QuorumLeader => true,
        }
    }

    /// Whether this controller handles the API on metadata that may not be committed or synced yet. Even an error
    /// response (such as "the topic exists") must then wait, because it could refer to a change that is later lost.
    pub(crate) fn reads_uncommitted_metadata(&self, route: ApiRoute) -> bool {
        route == ApiRoute::Controller && self.is_controller()
    }

    /// Queues a request for the controller. Returns `false` if the queue is full.
    fn queue_forward(
        &mut self,
        now: Time,
        header: &RequestHeader,
        envelope: EnvelopeRequest,
        origin: Option<Box<RequestContext>>,
    ) -> bool {
        if self.forwards.len() >= MAX_FORWARDS {
            return false;
        }
        self.forwards.push_back(ForwardedRequest {
            api: header.api_key,
            version: header.api_version,
            envelope,
            origin,
            retry_at: None,
            deadline: now.plus_ms(FORWARD_TIMEOUT_MS),
        });
        true
    }

    /// Queues a client's request, whose body was kept, for the controller. Returns `false` if the queue is full.
    pub(crate) fn queue_client_request(
        &mut self,
        now: Time,
        context: &RequestContext,
        header: &RequestHeader,
        cause: &str,
    ) -> bool {
        context.body.as_ref().is_some_and(|body| {
            let envelope = wrap_in_envelope(
                header,
                body,
                &context.principal,
                context.client_address,
                cause,
            );
            self.queue_forward(now, header, envelope, Some(Box::new(context.clone())))
        })
    }

    /// Asks the controller to create a topic automatically.
    pub(crate) fn request_topic_creation(
        &mut self,
        node: &BrokerNode,
        now: Time,
        topic: &NewTopic,
        cause: &str,
    ) {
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
        let mut writer = WireWriter::new();
        let written = request.encode(&mut writer, CREATE_TOPICS_VERSION);
        written.expect("the topic name was validated");
        let header = RequestHeader {
            api_key: ApiKey::CreateTopics,
            api_version: CREATE_TOPICS_VERSION,
            correlation_id: 0,
            client_id: Some(format!("broker-{}", node.config.id)),
        };
        let address = node.config.inter_broker_listener().address.ip();
        let envelope = wrap_in_envelope(
            &header,
            &writer.finish_value(),
            &KafkaPrincipal::Internal,
            address,
            cause,
        );
        self.queue_forward(now, &header, envelope, None);
    }

    /// When the next request is due to be forwarded again, or times out in the queue.
    pub(crate) fn forwards_wakeup(&self) -> Option<Time> {
        let next = self.forwards.front()?;
        Some(next.retry_at.unwrap_or(next.deadline))
    }

    pub(crate) fn on_producer_ids_request_failed(&mut self, now: Time) {
        self.producer_ids_retry_at = now.plus_ms(PRODUCER_IDS_RETRY_MS);
    }

    /// Whether this broker has run out of producer ids and must request more from the controller.
    pub(crate) fn must_request_producer_ids(&self) -> bool {
        self.producer_ids.is_empty() && !self.is_controller()
    }

    /// The next unused producer id, without taking it.
    pub(crate) fn peek_producer_id(&self) -> Option<ProducerId> {
        let ids = &self.producer_ids;
        (!ids.is_empty()).then_some(ProducerId(ids.start))
    }
}

/// Wraps a request together with the principal and the address of its client.
fn wrap_in_envelope(
    header: &RequestHeader,
    body: &Bytes,
    principal: &KafkaPrincipal,
    address: IpAddr,
    cause: &str,
) -> EnvelopeRequest {
    let mut request = WireWriter::new();
    let written = header.encode(&mut request);
    written.expect("a decoded header can be encoded again");
    request.raw_bytes(body);
    let octets = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    EnvelopeRequest {
        request_data: request.finish_value(),
        request_principal: Some(principal.encode(cause)),
        client_host_address: octets.into(),
    }
}
