//! Sends transaction markers to the leaders of partitions (WriteTxnMarkers), including this broker itself.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::txn::{MarkerDestination, MarkerTarget, TxnMarker};

use super::transactions::TxnCoordinator;
use crate::effect::PeerChannel;
use crate::node::BrokerNode;
use crate::peers::PeerRequestPurpose;

/// The version used between brokers: the first that carries the producer's transaction version.
const VERSION: i16 = 2;

fn write_txn_markers_request(markers: &[TxnMarker]) -> WriteTxnMarkersRequest {
    let markers = markers.iter().map(|marker| {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, index) in &marker.targets {
            topics.entry(topic).or_default().push(*index);
        }
        let topics = topics.into_iter();
        let topics = topics.map(|(name, partition_indexes)| WritableTxnMarkerTopic {
            name: name.to_owned(),
            partition_indexes,
        });
        WritableTxnMarker {
            producer_id: marker.producer.id.0,
            producer_epoch: marker.producer.epoch.0,
            transaction_result: marker.commits,
            topics: topics.collect(),
            coordinator_epoch: marker.coordinator_epoch.0,
            transaction_version: i8::try_from(marker.version).unwrap_or(i8::MAX),
        }
    });
    WriteTxnMarkersRequest {
        markers: markers.collect(),
    }
}

/// The markers' error codes, by producer id and partition.
fn marker_results(response: &WriteTxnMarkersResponse) -> BTreeMap<(i64, &str, i32), ErrorCode> {
    let mut results = BTreeMap::new();
    for marker in &response.markers {
        for topic in &marker.topics {
            for partition in &topic.partitions {
                let key = (
                    marker.producer_id,
                    topic.name.as_str(),
                    partition.partition_index,
                );
                let error = ErrorCode::from_code(partition.error_code);
                results.insert(key, error.unwrap_or(ErrorCode::UnknownServerError));
            }
        }
    }
    results
}

impl TxnCoordinator {
    /// Sends the markers that are due to every broker that has no such request in flight.
    pub(super) fn send_txn_markers(&mut self, node: &mut BrokerNode, now: Time) {
        let image = &node.image;
        let leader_of = |(topic, index): &MarkerTarget| {
            let topic = image.topic_by_name(topic);
            let partition = topic.and_then(|topic| topic.partition(PartitionIndex(*index)));
            match partition.map(|partition| partition.leader) {
                Some(Some(leader)) => MarkerDestination::Leader(leader),
                Some(None) => MarkerDestination::NoLeader,
                None => MarkerDestination::TopicDeleted,
            }
        };
        let peers = &node.peers;
        let is_free = |broker: BrokerId| peers.is_channel_free(broker, PeerChannel::Markers);
        let due = self.markers.take_due(now, leader_of, is_free);
        for (broker, markers) in due {
            let request = write_txn_markers_request(&markers);
            let purpose = PeerRequestPurpose::TxnMarkers(markers);
            node.send_peer_request(now, broker, VERSION, purpose, |writer| {
                request.encode(writer, VERSION)
            });
        }
    }

    /// Handles a leader's WriteTxnMarkers response.
    pub(crate) fn on_txn_markers_response(
        &mut self,
        now: Time,
        markers: &[TxnMarker],
        version: i16,
        mut body: WireReader,
    ) {
        let Ok(response) = WriteTxnMarkersResponse::decode(&mut body, version) else {
            return self.on_txn_markers_request_failed(now, markers);
        };
        let results = marker_results(&response);
        let tracker = &mut self.markers;
        for marker in markers {
            for target in &marker.targets {
                let (topic, index) = target;
                match results.get(&(marker.producer.id.0, topic.as_str(), *index)) {
                    // A newer epoch of the producer has written there, which began only after this transaction had
                    // ended.
                    Some(ErrorCode::None | ErrorCode::InvalidProducerEpoch) => {
                        tracker.on_written(marker, target);
                    }
                    _ => tracker.on_failed(now, marker, target),
                }
            }
        }
        self.markers_due = true;
    }

    /// Handles a request without a response: it is unknown which of these markers are written.
    pub(crate) fn on_txn_markers_request_failed(&mut self, now: Time, markers: &[TxnMarker]) {
        for marker in markers {
            for target in &marker.targets {
                self.markers.on_failed(now, marker, target);
            }
        }
        self.markers_due = true;
    }
}
