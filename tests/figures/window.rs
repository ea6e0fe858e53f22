//! Reads the figures from the snapshots and queries that the window draws.

use klar_base::ids::{Offset, PartitionIndex};
use klar_diagnosis::LiveResetPreview;
use klar_diagnosis::deliveries::{LagSum, described_lags};
use klar_diagnosis::health::HealthReport;
use klar_diagnosis::problems::DiagnosisScope;
use klar_model::{
    ClusterSnapshot, DeliveryEventKind, DeliveryState, GroupResetMode, PartitionDeliveries,
    RecordAddress, SnapshotFocus,
};
use klar_query::any_group::AnyGroup;
use klar_query::record_count::record_count_text;

use crate::comparison::{FigureComparison, ShownCount};
use crate::day::DeveloperDay;
use crate::model::{ClusterModel, ModelLog, ModelPartition, RecordState};
use crate::steps::{ModelGroup, ModelTopic, ResetChoice, WriteOutcome};

pub fn compare_views(day: &DeveloperDay, found: &mut FigureComparison) {
    let snapshot = day.cluster().snapshot().unwrap();
    for topic in ModelTopic::ALL {
        compare_topic(&snapshot, &day.model, topic, found);
    }
    for group in ModelGroup::ALL {
        compare_lags(&snapshot, &day.model, group, found);
        for (partition, log) in day.model.logs_of_group(group) {
            found.about(format!("{} in {partition}", group.name()));
            let index = PartitionIndex(partition.index);
            match snapshot
                .deliveries
                .partition(group.name(), partition.topic.name(), index)
            {
                Some(shown) => compare_deliveries(shown, log, group, found),
                None => found.differ("window: a partition has no deliveries", "none"),
            }
        }
    }

    if let Some(group) = day.model.caught_up {
        let health = HealthReport::of(&snapshot, snapshot.time, DiagnosisScope::External);
        found.about(group.name());
        for progress in health.of_group(group.name()) {
            if progress.state.is_failure() {
                found.differ("window: a group that keeps up is blocked", &progress.label);
            }
        }
    }
}

fn compare_topic(
    snapshot: &ClusterSnapshot,
    model: &ClusterModel,
    topic: ModelTopic,
    found: &mut FigureComparison,
) {
    found.about(topic.name());
    let Some(shown) = snapshot.topic(topic.name()) else {
        return found.differ("window: a topic is missing", "none");
    };

    let count = ShownCount::parse(&record_count_text(snapshot, shown));
    found.count(
        "window: records of a topic",
        count,
        model.record_count(topic),
    );

    let offsets = shown
        .partitions
        .iter()
        .map(|log| log.log_start.0..log.high_watermark.0);
    let truth = model.logs_of(topic).map(|(_, log)| log.start..log.end);
    found.equal(
        "window: start and end",
        Vec::from_iter(offsets),
        truth.collect(),
    );
}

fn compare_lags(
    snapshot: &ClusterSnapshot,
    model: &ClusterModel,
    group: ModelGroup,
    found: &mut FigureComparison,
) {
    let logs = model.logs_of_group(group);
    if logs.is_empty() {
        return;
    }
    found.about(group.name());
    let Some(shown) = snapshot.group(group.name()) else {
        return found.differ("window: a group is missing", "none");
    };
    let members = usize::from(model.subscribed.contains(&group));
    found.equal("window: members", shown.members.len(), members);

    let lags = shown.lags(snapshot);
    let listed = AnyGroup::Consumer(shown)
        .lag_text(snapshot)
        .unwrap_or_default();
    let described = LagSum::of(described_lags(snapshot, shown)).to_string();
    found.lag_sum("window, lags", &LagSum::of(&lags).to_string(), model, group);
    found.lag_sum("window, lag_text", &listed, model, group);
    found.lag_sum("window, described_lags", &described, model, group);
    let is_vague = listed == "unknown" || listed.starts_with('≥');
    found.tally("window: lag of a group", is_vague);
    if listed != described {
        found.differ(
            "window: two views disagree on a lag",
            format!("{listed} and {described}"),
        );
    }

    for (partition, log) in logs {
        found.about(format!("{} in {partition}", group.name()));
        let place = (partition.topic.name(), partition.index);
        match lags
            .iter()
            .find(|lag| (lag.topic, lag.partition.0) == place)
        {
            Some(lag) => found.equal("window: lag of a partition", lag.lag(), log.lag(group)),
            None => found.differ("window: a group lacks a partition", "not in its lags"),
        }
    }
}

fn compare_state(
    view: &str,
    shown: Option<DeliveryState>,
    truth: RecordState,
    offset: i64,
    found: &mut FigureComparison,
) {
    let shown = match shown {
        Some(DeliveryState::Committed) => Some(RecordState::Committed),
        Some(DeliveryState::Fetched) => Some(RecordState::Fetched),
        Some(DeliveryState::Waiting) => Some(RecordState::Waiting),
        Some(DeliveryState::Skipped(_)) => Some(RecordState::Skipped),
        Some(DeliveryState::Unknown) | None => None,
    };
    found.tally(&format!("{view}: state of a record"), shown.is_none());
    if let Some(shown) = shown.filter(|shown| *shown != truth) {
        found.differ(
            format!("{view}: a {truth:?} record is {shown:?}"),
            format!("offset {offset}"),
        );
    }
}

/// What an offset is if the group cannot receive a record from it.
fn instead_of_record(log: &ModelLog, group: ModelGroup, offset: i64) -> Option<&'static str> {
    match log.records.get(&offset) {
        None => Some("a marker"),
        Some(record) if !record.is_for(group) => Some("an aborted record"),
        Some(record) if record.is_removed => Some(REMOVED),
        Some(_) => None,
    }
}

const REMOVED: &str = "a removed record";

fn compare_deliveries(
    shown: &PartitionDeliveries,
    log: &ModelLog,
    group: ModelGroup,
    found: &mut FigureComparison,
) {
    let committed = shown.committed.map(|offset| offset.0);
    found.equal(
        "window: commit in the deliveries",
        committed,
        log.progress(group).committed,
    );
    found.delivery_counts("window", (shown.counts(), shown.is_exact), log, group);
    for offset in log.readable(group, log.start..log.end) {
        compare_state(
            "window",
            shown.state_at(Offset(offset)),
            log.state(group, offset),
            offset,
            found,
        );
    }

    let next = [
        ("next_unfetched", shown.next_unfetched),
        ("next_uncommitted", shown.next_uncommitted),
    ];
    for (name, next) in next {
        let Some(offset) = next.map(|next| next.offset.0) else {
            continue;
        };
        if let Some(what) = instead_of_record(log, group, offset) {
            found.differ(
                format!("window: {name} is {what}"),
                format!("offset {offset}"),
            );
        }
    }

    for event in &shown.events {
        let name = match event.kind {
            DeliveryEventKind::Skipped(_) => "a skip",
            DeliveryEventKind::FetchedAgain { .. } => "a repeated fetch",
        };
        // An event may be older than the removal of its record.
        let what = instead_of_record(log, group, event.offsets.start.0);
        if let Some(what) = what.filter(|what| *what != REMOVED) {
            let example = format!("{:?} of {:?}", event.kind, event.offsets);
            found.differ(format!("window: {name} begins at {what}"), example);
        }
    }
}

/// Inspects a record, an aborted record and a marker. `turn` chooses among them.
pub fn compare_timelines(day: &DeveloperDay, turn: usize, found: &mut FigureComparison) {
    for wanted in [
        Some(WriteOutcome::Committed),
        Some(WriteOutcome::Aborted),
        None,
    ] {
        let mut candidates = Vec::new();
        for (&partition, log) in &day.model.logs {
            let is_wanted = |offset: &i64| match log.records.get(offset) {
                Some(record) => !record.is_removed && Some(record.outcome) == wanted,
                None => wanted.is_none(),
            };
            let offsets = (log.start..log.end).filter(is_wanted);
            candidates.extend(offsets.map(|offset| (partition, offset)));
        }
        if let Some(&(partition, offset)) = candidates.iter().cycle().nth(turn) {
            compare_timeline(day, partition, offset, found);
        }
    }
    day.cluster().link.set_focus(SnapshotFocus::default());
}

fn compare_timeline(
    day: &DeveloperDay,
    partition: ModelPartition,
    offset: i64,
    found: &mut FigureComparison,
) {
    let record = Some(RecordAddress {
        topic: partition.topic.name().to_owned(),
        partition: PartitionIndex(partition.index),
        offset: Offset(offset),
    });
    day.cluster().link.set_focus(SnapshotFocus {
        record,
        ..SnapshotFocus::default()
    });
    let snapshot = day.cluster().snapshot().unwrap();

    found.about(format!("{partition}@{offset}"));
    let topic = partition.topic.name();
    let index = PartitionIndex(partition.index);
    let timelines = &snapshot.record_timelines;
    let Some(timeline) = klar_query::record_timeline::find(timelines, topic, index, Offset(offset))
    else {
        return found.differ("timeline: it is missing", "none");
    };
    let log = &day.model.logs[&partition];
    let is_hidden = instead_of_record(log, ModelGroup::Billing, offset).is_some();
    found.equal(
        "timeline: aborted or a marker",
        timeline.is_hidden,
        is_hidden,
    );

    for group in ModelGroup::ALL {
        let shown = timeline
            .groups
            .iter()
            .find(|shown| shown.group == group.name());
        let state = shown.map(|shown| shown.state);
        found.about(format!("{} in {partition}@{offset}", group.name()));

        if let Some(what) = instead_of_record(log, group, offset) {
            if let Some(state) = state.filter(|state| *state != DeliveryState::Unknown) {
                found.differ(
                    format!("timeline: {what} has a state"),
                    format!("{state:?}"),
                );
            }
        } else if day
            .model
            .logs_of_group(group)
            .iter()
            .any(|(own, _)| *own == partition)
        {
            compare_state("timeline", state, log.state(group, offset), offset, found);
        }
    }
}

pub fn compare_reset_preview(
    day: &DeveloperDay,
    group: ModelGroup,
    target: ResetChoice,
    found: &mut FigureComparison,
) {
    let mut offsets = Vec::new();
    let mut repeated = 0;
    let mut recovered = 0;
    let mut skipped = 0;
    for (partition, log) in day.model.logs_of_group(group) {
        let Some(offset) = log.reset_offset(group, target) else {
            continue;
        };
        let topic = partition.topic.name().to_owned();
        offsets.push((topic, PartitionIndex(partition.index), Offset(offset)));

        let (reread, passed) = log.reset_effect(group, offset);
        skipped += passed.len();
        for offset in reread {
            if log.state(group, offset) == RecordState::Skipped {
                recovered += 1;
            } else {
                repeated += 1;
            }
        }
    }

    let snapshot = day.cluster().snapshot().unwrap();
    let preview = LiveResetPreview::of(&snapshot, group.name(), &offsets, GroupResetMode::Live);
    let sentence = preview.sentence();
    found.about(format!("{} to {target:?}, \"{sentence}\"", group.name()));

    let sentence = sentence.replace("Repeats no records", "");
    for (verb, truth) in [
        ("Repeats", repeated),
        ("Delivers", recovered),
        ("Skips", skipped),
    ] {
        found.count(
            &format!("reset preview: {verb}"),
            ShownCount::after(verb, &sentence),
            truth,
        );
    }
}
