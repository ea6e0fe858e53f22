//! Metadata (3): brokers, topics, partitions, leaders; makes unknown topics when allowed to.
//!
//! A client is told every broker's address of the listener that it came in through. Without `advertised.listeners` that
//! is the host the client connected to, so one that came over 127.0.0.1 is not sent to `localhost` or a host name.
//! Topics are made here, as `auto.create.topics.enable` and the request allow, and nowhere else implicitly. Topic ids
//! since version 10; asking by id since version 12 (KIP-516).
//!
//! A broker that has just started answers once it has caught up with the metadata, or after a second.
//!
//! Differs from Apache Kafka: a topic created by this request exists at once, without LEADER_NOT_AVAILABLE first,
//! unless the request asks for more than 128 of them; it creates none while the cluster has 10,000 topics, and never an
//! internal one. A topic that is named several times is answered once.

use std::collections::BTreeSet;

use super::{CLUSTER_OPERATIONS, OPERATIONS_NOT_ASKED, TOPIC_OPERATIONS};
use crate::config::address;
use crate::connections::Connections;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::{BrokerId, TopicId};
use klar_inspect::EventKind;
use klar_state::metadata::decide::{
    NewTopic, Refusal, check_topic_name, create_topic, is_internal,
};
use klar_state::metadata::{BrokerImage, PartitionImage, TopicImage};
use klar_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use klar_wire::{ErrorCode, Reader};

/// Topics a cluster may have for more to be made because somebody asked for their metadata. The header above says it,
/// too.
const MAX_TOPICS: usize = 10_000;
/// Topics one request makes; for the others it is told to ask again, so that others get their turn.
const MAX_CREATED_PER_REQUEST: usize = 128;
/// First version that may ask by id.
const BY_ID: i16 = 12;
/// First version that says whether topics may be made; before, they always may.
const SAYS_AUTO_CREATE: i16 = 4;

/// One broker, and where a client reaches it.
pub(crate) struct Reached {
    pub id: BrokerId,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    pub fenced: bool,
}

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = MetadataRequest::decode(reader, asked.version)?;
    check_entries(request.topics.as_ref().map_or(0, Vec::len))?;
    let topics = request.topics.as_deref().unwrap_or_default();
    let by_id = topics.iter().any(is_by_id);
    let nameless = topics.iter().any(|topic| topic.name.is_none());
    // Versions 10 and 11 have ids, and no broker looks a topic up by them.
    if by_id && asked.version < BY_ID || nameless && !by_id {
        return refuse(asked, request);
    }
    let brokers = brokers_for(&broker.node, &broker.connections, asked);
    note_told(&mut broker.connections, asked, &brokers);
    let brokers = brokers.into_iter();
    let mut response = MetadataResponse {
        brokers: brokers
            .filter(|broker| !broker.fenced)
            .map(|broker| MetadataResponseBroker {
                node_id: broker.id.0,
                host: broker.host,
                port: broker.port,
                rack: broker.rack,
            })
            .collect(),
        cluster_id: Some(broker.node.config.cluster_id.clone()),
        controller_id: broker
            .control
            .controller_for_clients(&broker.node)
            .map_or(-1, |id| id.0),
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            CLUSTER_OPERATIONS
        } else {
            OPERATIONS_NOT_ASKED
        },
        ..MetadataResponse::default()
    };
    // Version 0 asks for all topics with an empty list, later ones with null.
    let named = request
        .topics
        .filter(|topics| asked.version > 0 || !topics.is_empty());
    let may_create = request.allow_auto_topic_creation || asked.version < SAYS_AUTO_CREATE;
    response.topics = match named {
        None => {
            let topics = broker.node.image.topics_by_name();
            topics
                .map(|topic| topic_metadata(&broker.node, topic))
                .collect()
        }
        Some(topics) => named_topics(broker, asked, topics, may_create),
    };
    if request.include_topic_authorized_operations {
        let unknown_id = asked.code(ErrorCode::UnknownTopicId);
        let named = response.topics.iter_mut();
        for topic in named.filter(|topic| topic.error_code != unknown_id) {
            topic.topic_authorized_operations = TOPIC_OPERATIONS;
        }
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn is_by_id(topic: &MetadataRequestTopic) -> bool {
    topic.topic_id != TopicId::ZERO
}

/// Refuses the whole request, because a topic is named by nothing that counts. The answer names no brokers either.
fn refuse(asked: &Asked, request: MetadataRequest) -> Answered {
    let error = ErrorCode::InvalidRequest;
    let refuse = |topic: MetadataRequestTopic| {
        let name = topic.name.unwrap_or_default();
        failed(asked, Some(name), topic.topic_id, error)
    };
    let response = MetadataResponse {
        error_code: asked.code(error),
        topics: request.topics.into_iter().flatten().map(refuse).collect(),
        ..MetadataResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// The registered brokers, with where this client reaches them through the listener that it used. All run in one
/// machine, so without another address the others are where the client found this one, at their own ports.
pub(super) fn brokers_for(node: &Node, connections: &Connections, asked: &Asked) -> Vec<Reached> {
    let config = &node.config;
    let asker = connections.get(asked.connection);
    let local = asker.map_or(config.between_brokers().address, |asker| asker.facts.local);
    let listener = &config.listeners[asked.listener];
    // klar's own clients run beside the brokers, where an advertised name may lead nowhere.
    let is_beside_us = asker.is_some_and(|asker| asker.is_beside_us());
    let advertised = listener.advertised.as_ref().filter(|_| !is_beside_us);
    let host = advertised.and_then(|advertised| advertised.host.clone());
    // A client of an IPv6 socket may have come over IPv4, and would not find ::ffff:127.0.0.1 again.
    let host = host.unwrap_or_else(|| local.ip().to_canonical().to_string());
    let place = |broker: &BrokerImage| {
        let open = if broker.id == config.id {
            local.port()
        } else {
            broker.port_of(&listener.name).unwrap_or(local.port())
        };
        let told = advertised.and_then(|advertised| advertised.port_of(broker.id));
        Reached {
            id: broker.id,
            host: host.clone(),
            port: i32::from(told.unwrap_or(open)),
            rack: broker.rack.clone(),
            fenced: broker.fenced,
        }
    };
    node.image.brokers().map(place).collect()
}

/// Remembers where a client was told that the brokers are.
fn note_told(connections: &mut Connections, asked: &Asked, brokers: &[Reached]) {
    let told = brokers.iter().filter(|broker| !broker.fenced);
    let told = told.map(|broker| (broker.id, address(&broker.host, broker.port)));
    let told = told.collect();
    if let Some(connection) = connections.get_mut(asked.connection) {
        connection.on_told(asked.now, told);
    }
}

/// Replicas on brokers that are fenced or not registered any more.
pub(super) fn offline_replicas(node: &Node, partition: &PartitionImage) -> Vec<i32> {
    let offline = |id: &&BrokerId| node.image.broker(**id).is_none_or(|b| b.fenced);
    partition
        .replicas
        .iter()
        .filter(offline)
        .map(|id| id.0)
        .collect()
}

fn topic_metadata(node: &Node, topic: &TopicImage) -> MetadataResponseTopic {
    let partition = |(index, partition): (i32, &PartitionImage)| MetadataResponsePartition {
        error_code: match partition.leader {
            Some(_) => 0,
            None => ErrorCode::LeaderNotAvailable.code(),
        },
        partition_index: index,
        leader_id: partition.leader.map_or(-1, |leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: partition.replicas.iter().map(|b| b.0).collect(),
        isr_nodes: partition.isr.iter().map(|b| b.0).collect(),
        offline_replicas: offline_replicas(node, partition),
    };
    MetadataResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: (0..).zip(&topic.partitions).map(partition).collect(),
        topic_authorized_operations: OPERATIONS_NOT_ASKED,
        ..MetadataResponseTopic::default()
    }
}

fn named_topics(
    broker: &mut Broker,
    asked: &Asked,
    topics: Vec<MetadataRequestTopic>,
    may_create: bool,
) -> Vec<MetadataResponseTopic> {
    // Who names one topic by its id gets no others by their names.
    let by_id = topics.iter().any(is_by_id);
    let mut seen = BTreeSet::new();
    let mut may_create = may_create.then_some(MAX_CREATED_PER_REQUEST);
    let mut found = Vec::with_capacity(topics.len());
    for topic in topics {
        let id = topic.topic_id;
        let name = topic.name.filter(|_| !by_id);
        if by_id && id == TopicId::ZERO || !seen.insert((name.clone(), id)) {
            continue;
        }
        found.push(match (name, broker.node.image.topic(id)) {
            (Some(name), _) => topic_or_create(broker, asked, name, &mut may_create),
            (None, Some(image)) => topic_metadata(&broker.node, image),
            (None, None) => failed(asked, None, id, ErrorCode::UnknownTopicId),
        });
    }
    found
}

fn topic_or_create(
    broker: &mut Broker,
    asked: &Asked,
    name: String,
    may_create: &mut Option<usize>,
) -> MetadataResponseTopic {
    if let Some(image) = broker.node.image.topic_named(&name) {
        return topic_metadata(&broker.node, image);
    }
    let error = auto_create(broker, asked, &name, may_create).err();
    match (error, broker.node.image.topic_named(&name)) {
        (None, Some(image)) => topic_metadata(&broker.node, image),
        (error, _) => {
            let error = error.unwrap_or(ErrorCode::UnknownTopicOrPartition);
            let connection = broker.connections.get_mut(asked.connection);
            if let (ErrorCode::UnknownTopicOrPartition, Some(connection)) = (error, connection) {
                connection.on_missing(&name);
            }
            failed(asked, Some(name), TopicId::ZERO, error)
        }
    }
}

fn auto_create(
    broker: &mut Broker,
    asked: &Asked,
    name: &str,
    may_create: &mut Option<usize>,
) -> Result<(), ErrorCode> {
    check_topic_name(name)
        .map_err(|refusal| crate::control::error_codes::refusal_code(&refusal))?;
    let enabled = broker.node.flag("auto.create.topics.enable");
    let left = match may_create {
        Some(left) if enabled && !is_internal(name) && room_for_topics(broker) => left,
        _ => return Err(ErrorCode::UnknownTopicOrPartition),
    };
    *left = left.checked_sub(1).ok_or(ErrorCode::LeaderNotAvailable)?;
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        ..NewTopic::default()
    };
    if !broker.control.is_controller() {
        // It comes with the metadata, and the client asks again.
        broker
            .control
            .ask_for_topic(&broker.node, asked.now, &topic);
        return Err(ErrorCode::LeaderNotAvailable);
    }
    let id = broker.node.fresh_topic_id();
    let created = create_topic(broker.control.facts(&broker.node), &topic, id);
    let records = created.map_err(|refusal| match refusal {
        // Somebody else has asked for it, and it is not committed yet.
        Refusal::TopicExists(_) => ErrorCode::LeaderNotAvailable,
        other => crate::control::error_codes::refusal_code(&other),
    })?;
    let who = broker.connections.who(asked);
    let cause = format!("auto.create.topics.enable, metadata {who}");
    commit(broker, asked.now, &records, &cause).map_err(|not_done| code_of(&not_done).0)?;
    match broker.node.image.topic(id) {
        Some(_) => Ok(()),
        // It comes with the metadata once it is committed.
        None => Err(ErrorCode::LeaderNotAvailable),
    }
}

/// Whether the cluster has room for topics nobody made on purpose. Says so once when it has not.
fn room_for_topics(broker: &mut Broker) -> bool {
    let room = broker.node.image.topic_count() < MAX_TOPICS;
    if !room && !broker.told_no_room {
        broker.node.note(EventKind::LimitReached {
            what: "topics for more to be made by auto.create.topics.enable".to_owned(),
            limit: MAX_TOPICS as u64,
        });
    }
    broker.told_no_room = !room;
    room
}

fn failed(
    asked: &Asked,
    name: Option<String>,
    topic_id: TopicId,
    error: ErrorCode,
) -> MetadataResponseTopic {
    // Names may be null since version 12 only.
    let name = if asked.version >= BY_ID {
        name
    } else {
        Some(name.unwrap_or_default())
    };
    MetadataResponseTopic {
        error_code: asked.code(error),
        name,
        topic_id,
        topic_authorized_operations: OPERATIONS_NOT_ASKED,
        ..MetadataResponseTopic::default()
    }
}
