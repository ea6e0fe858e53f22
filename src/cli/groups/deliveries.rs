//! The partitions that `klar ctl groups` describes, and their deliveries as JSON.

use std::collections::BTreeSet;

use klar_diagnosis::deliveries::event_text;
use klar_model::{
    ClusterSnapshot, DeliveryEvent, DeliveryEventKind, GroupLag, GroupSnapshot, PartitionDeliveries,
};
use serde_json::{Value, json};

/// The group's partitions, and the other partitions of their topics that have records.
pub fn described_lags<'a>(
    snapshot: &'a ClusterSnapshot,
    group: &'a GroupSnapshot,
) -> Vec<GroupLag<'a>> {
    let mut lags = group.lags(snapshot);
    let listed = BTreeSet::from_iter(lags.iter().map(|lag| (lag.topic, lag.partition)));
    let mut topics = BTreeSet::from_iter(listed.iter().map(|(topic, _)| *topic));
    if let Some(delivered) = snapshot.deliveries.group(&group.group) {
        topics.extend(
            delivered
                .partitions
                .iter()
                .map(|known| known.topic.as_str()),
        );
    }

    for topic in topics.into_iter().filter_map(|name| snapshot.topic(name)) {
        let others = topic.partitions.iter().filter(|log| {
            log.log_start < log.high_watermark
                && !listed.contains(&(topic.name.as_str(), log.index))
        });
        lags.extend(others.map(|log| GroupLag::new(&topic.name, log, None)));
    }
    lags.sort_by_key(|lag| (lag.topic, lag.partition));
    lags
}

pub fn deliveries_json(snapshot: &ClusterSnapshot, known: &PartitionDeliveries) -> Value {
    let event_json = |event: &DeliveryEvent| {
        let (kind, reason) = match event.kind {
            DeliveryEventKind::Skipped(reason) => ("skipped", json!(reason)),
            DeliveryEventKind::FetchedAgain { reason, .. } => ("fetched_again", json!(reason)),
        };
        json!({
            "kind": kind, "reason": reason, "time": snapshot.wall_time_at(event.time).to_iso(),
            "from": event.offsets.start, "to": event.offsets.end, "records": event.records,
            "sentence": event_text(known, event),
        })
    };
    json!({
        "counts": known.counts(), "is_exact": known.is_exact, "unknown_reason": known.unknown_reason,
        "events": Value::from_iter(known.events.iter().map(event_json)),
    })
}
