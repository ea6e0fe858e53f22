//! Has the leaders of partitions end transactions there (WriteTxnMarkers), this broker's own partitions included.

use std::collections::BTreeMap;

use super::transactions::Transactions;
use crate::effect::PeerLane;
use crate::node::Node;
use crate::peers::Purpose;
use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_state::txn::{Led, Marker, Target};
use klar_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use klar_wire::{ErrorCode, Reader};

/// The version brokers speak among themselves: the first that names the producer's transaction version.
const VERSION: i16 = 2;

fn request_of(markers: &[Marker]) -> WriteTxnMarkersRequest {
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

/// What became of the markers, by producer id and partition.
fn outcomes(response: &WriteTxnMarkersResponse) -> BTreeMap<(i64, &str, i32), ErrorCode> {
    let mut outcomes = BTreeMap::new();
    for marker in &response.markers {
        for topic in &marker.topics {
            for partition in &topic.partitions {
                let of = (
                    marker.producer_id,
                    topic.name.as_str(),
                    partition.partition_index,
                );
                let error = ErrorCode::from_code(partition.error_code);
                outcomes.insert(of, error.unwrap_or(ErrorCode::UnknownServerError));
            }
        }
    }
    outcomes
}

impl Transactions {
    /// Sends the markers that are due to every broker that is not asked already.
    pub(super) fn send_markers(&mut self, node: &mut Node, now: Time) {
        let image = &node.image;
        let led = |(topic, index): &Target| {
            let topic = image.topic_named(topic);
            let partition = topic.and_then(|topic| topic.partition(PartitionIndex(*index)));
            match partition.map(|partition| partition.leader) {
                Some(Some(leader)) => Led::By(leader),
                Some(None) => Led::ByNobody,
                None => Led::Gone,
            }
        };
        let peers = &node.peers;
        let is_free = |broker: BrokerId| peers.is_free(broker, PeerLane::Markers);
        let due = self.markers.take_due(now, led, is_free);
        for (broker, markers) in due {
            let request = request_of(&markers);
            let purpose = Purpose::Markers(markers);
            node.ask(now, broker, VERSION, purpose, |writer| {
                request.encode(writer, VERSION)
            });
        }
    }

    /// A leader answered which partitions have their markers.
    pub(crate) fn on_markers_answer(
        &mut self,
        now: Time,
        markers: &[Marker],
        version: i16,
        mut body: Reader,
    ) {
        let Ok(response) = WriteTxnMarkersResponse::decode(&mut body, version) else {
            return self.on_markers_lost(now, markers);
        };
        let outcomes = outcomes(&response);
        let sent = &mut self.markers;
        for marker in markers {
            for target in &marker.targets {
                let (topic, index) = target;
                match outcomes.get(&(marker.producer.id.0, topic.as_str(), *index)) {
                    // A newer epoch of the producer has written there, which began only after this transaction had ended.
                    Some(ErrorCode::None | ErrorCode::InvalidProducerEpoch) => {
                        sent.on_written(marker, target);
                    }
                    Some(ErrorCode::RequestTimedOut) => sent.on_slow(now, marker, target),
                    _ => sent.on_lost(now, marker, target),
                }
            }
        }
        self.markers_due = true;
    }

    /// Nobody knows which of these markers are written.
    pub(crate) fn on_markers_lost(&mut self, now: Time, markers: &[Marker]) {
        for marker in markers {
            for target in &marker.targets {
                self.markers.on_lost(now, marker, target);
            }
        }
        self.markers_due = true;
    }
}
