//! The consumer protocol of classic groups: `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`, each
//! prefixed with its version.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::PartitionIndex;
use klar_protocol::messages::consumer_protocol_assignment::{
    self as assignment, ConsumerProtocolAssignment,
};
use klar_protocol::messages::consumer_protocol_subscription::{
    self as subscription, ConsumerProtocolSubscription,
};
use klar_protocol::messages::join_group::JoinGroupResponseMember;
use klar_protocol::{DecodeError, EncodeError, WireReader, WireWriter};

use super::assignors::{MemberSubscription, PartitionAssignor};
use crate::consumer::PartitionKey;

/// The version written; any is read.
const VERSION: i16 = 3;

/// The partitions that a member owns, for sticky assignors.
pub(super) struct MemberOwnership<'a> {
    pub owned: Vec<PartitionKey>,
    pub generation: i32,
    /// The last assignment and its generation, even if it has since been revoked.
    pub last_assignment: Option<&'a (Vec<PartitionKey>, i32)>,
}

/// Encodes a member's subscription for one assignor.
pub(super) fn encode_subscription(
    assignor: PartitionAssignor,
    topics: &[String],
    ownership: &MemberOwnership<'_>,
) -> Result<Bytes, EncodeError> {
    let mut sorted = topics.to_vec();
    sorted.sort();
    let user_data = match (assignor, ownership.last_assignment) {
        (PartitionAssignor::Sticky, Some((places, generation))) => {
            Some(encode_sticky_user_data(places, *generation)?)
        }
        (PartitionAssignor::CooperativeSticky, _) => {
            let mut writer = WireWriter::new();
            writer.i32(ownership.generation);
            Some(writer.finish_value())
        }
        _ => None,
    };
    let owned = |(topic, partitions)| subscription::TopicPartition { topic, partitions };
    let subscription = ConsumerProtocolSubscription {
        topics: sorted,
        user_data,
        owned_partitions: by_topic(&ownership.owned).into_iter().map(owned).collect(),
        generation_id: ownership.generation,
        rack_id: None,
    };
    let mut writer = WireWriter::new();
    writer.i16(VERSION);
    subscription.encode(&mut writer, VERSION)?;
    Ok(writer.finish_value())
}

/// Decodes a member's subscription. The assignor determines which field holds the owned partitions.
pub(super) fn decode_subscriber(
    assignor: PartitionAssignor,
    member: JoinGroupResponseMember,
) -> Result<MemberSubscription, DecodeError> {
    let mut reader = WireReader::new(member.metadata);
    let version = known_version(&mut reader)?;
    let subscription = ConsumerProtocolSubscription::decode(&mut reader, version)?;
    let user_data = subscription.user_data.unwrap_or_default();
    let (owned, generation) = match assignor {
        // With the eager sticky assignor, members have already revoked their partitions and list them in the user data.
        PartitionAssignor::Sticky => decode_sticky_user_data(user_data),
        _ => {
            let owned = subscription.owned_partitions.into_iter();
            let owned = owned
                .flat_map(|t| partition_keys(t.topic, t.partitions))
                .collect();
            let reported = Some(subscription.generation_id).filter(|g| *g >= 0);
            (
                owned,
                reported.or_else(|| WireReader::new(user_data).i32().ok()),
            )
        }
    };
    Ok(MemberSubscription {
        id: member.member_id,
        instance_id: member.group_instance_id,
        topics: subscription.topics,
        owned,
        generation,
    })
}

/// The bytes Kafka's `StickyAssignor` writes: topics with their partitions, then the generation.
fn encode_sticky_user_data(places: &[PartitionKey], generation: i32) -> Result<Bytes, EncodeError> {
    let topics = by_topic(places);
    let mut writer = WireWriter::new();
    writer.i32(topics.len() as i32);
    for (topic, partitions) in topics {
        writer.string(&topic)?;
        writer.i32(partitions.len() as i32);
        for partition in partitions {
            writer.i32(partition);
        }
    }
    writer.i32(generation);
    Ok(writer.finish_value())
}

/// As in Kafka, malformed data yields no partitions, and the older format yields no generation.
fn decode_sticky_user_data(bytes: Bytes) -> (Vec<PartitionKey>, Option<i32>) {
    let mut reader = WireReader::new(bytes);
    let read = |reader: &mut WireReader| {
        let mut all = Vec::new();
        for _ in 0..reader.i32()? {
            let topic = reader.string()?;
            let fits = topic.len() <= MAX_NAME;
            for _ in 0..reader.i32()? {
                let index = PartitionIndex(reader.i32()?);
                if fits {
                    all.push((topic.clone(), index));
                }
            }
        }
        Ok::<_, DecodeError>(all)
    };
    let Ok(places) = read(&mut reader) else {
        return (Vec::new(), None);
    };
    (places, reader.i32().ok())
}

/// The longest valid topic name. Longer ones are ignored, because the name is copied for each partition.
const MAX_NAME: usize = 249;

fn partition_keys(topic: String, mut partitions: Vec<i32>) -> impl Iterator<Item = PartitionKey> {
    if topic.len() > MAX_NAME {
        partitions.clear();
    }
    let to_key = move |index| (topic.clone(), PartitionIndex(index));
    partitions.into_iter().map(to_key)
}

/// Encodes the assignment that the leader sends to a member.
pub(super) fn encode_assignment(places: &[PartitionKey]) -> Result<Bytes, EncodeError> {
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: by_topic(places)
            .into_iter()
            .map(|(topic, partitions)| assignment::TopicPartition { topic, partitions })
            .collect(),
        ..ConsumerProtocolAssignment::default()
    };
    let mut writer = WireWriter::new();
    writer.i16(VERSION);
    assignment.encode(&mut writer, VERSION)?;
    Ok(writer.finish_value())
}

/// Decodes an assignment. Empty input means no partitions.
pub(super) fn decode_assignment(bytes: Bytes) -> Result<Vec<PartitionKey>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = WireReader::new(bytes);
    let version = known_version(&mut reader)?;
    let assignment = ConsumerProtocolAssignment::decode(&mut reader, version)?;
    let assigned = assignment.assigned_partitions.into_iter();
    Ok(assigned
        .flat_map(|t| partition_keys(t.topic, t.partitions))
        .collect())
}

/// Reads the version. Newer versions are read as the newest known one, which they extend, as in Kafka.
fn known_version(reader: &mut WireReader) -> Result<i16, DecodeError> {
    Ok(reader.i16()?.min(VERSION))
}

/// Partition numbers by topic.
pub(super) fn by_topic<'a>(
    places: impl IntoIterator<Item = &'a PartitionKey>,
) -> BTreeMap<String, Vec<i32>> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in places {
        topics.entry(topic.clone()).or_default().push(partition.0);
    }
    topics
}
