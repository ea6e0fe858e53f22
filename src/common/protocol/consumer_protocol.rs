//! Reads the subscriptions and assignments that the members of a classic consumer group exchange as opaque bytes.

use bytes::Bytes;

use super::WireReader;
use super::messages::consumer_protocol_assignment::ConsumerProtocolAssignment;
use super::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;

/// The newest known version of both. A newer one is parsed as this version.
pub const MAX_SUBSCRIPTION_VERSION: i16 = 3;

/// The topics in a consumer's subscription metadata. Every version begins with the fields of version 0, and NestJS
/// sends only those although it declares version 1.
pub fn subscribed_topics(metadata: &Bytes) -> Option<Vec<String>> {
    let (_version, fields) = metadata.split_first_chunk::<2>()?;
    let mut reader = WireReader::new(metadata.slice_ref(fields));
    let subscription = ConsumerProtocolSubscription::decode(&mut reader, 0).ok()?;
    Some(subscription.topics)
}

/// Parses a consumer's subscription metadata.
pub fn read_subscription(metadata: &Bytes) -> Option<ConsumerProtocolSubscription> {
    let (version, rest) = metadata.split_first_chunk::<2>()?;
    let version = i16::from_be_bytes(*version).min(MAX_SUBSCRIPTION_VERSION);
    let mut reader = WireReader::new(Bytes::copy_from_slice(rest));
    ConsumerProtocolSubscription::decode(&mut reader, version.max(0)).ok()
}

/// The partitions in a consumer's assignment; empty if it cannot be parsed.
pub fn assigned_partitions(assignment: &Bytes) -> Vec<(String, Vec<i32>)> {
    let read = read_assignment(assignment).unwrap_or_default();
    let topics = read.assigned_partitions.into_iter();
    topics.map(|t| (t.topic, t.partitions)).collect()
}

/// Parses a consumer's assignment, where no bytes mean no partitions. `None` if it is malformed.
pub fn read_assignment(assignment: &Bytes) -> Option<ConsumerProtocolAssignment> {
    if assignment.is_empty() {
        return Some(ConsumerProtocolAssignment::default());
    }
    let (version, rest) = assignment.split_first_chunk::<2>()?;
    let version = i16::from_be_bytes(*version).clamp(0, MAX_SUBSCRIPTION_VERSION);
    let mut reader = WireReader::new(Bytes::copy_from_slice(rest));
    ConsumerProtocolAssignment::decode(&mut reader, version).ok()
}
