//! The summary's lines about topics and transactions: what was written, by whom, and whether it is visible.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use klar_base::TRANSACTION_STATE_TOPIC;
use klar_base::word_lists::join_at_most;
use klar_model::amounts::pluralize;
use klar_model::{SCHEMAS_TOPIC, TopicSnapshot, TransactionState, TransferDirection, WaitReason};

use super::{MAX_NAMED, SummaryEvidence, grouped, name_list};
use crate::problems::near_name::{MisspellingIndex, suggestion};
use crate::problems::topics::was_auto_created;

pub(super) fn topic_lines(evidence: &SummaryEvidence<'_>) -> Vec<String> {
    let snapshot = evidence.snapshot;
    let mut topics = Vec::from_iter(&snapshot.topics);
    topics.retain(|topic| !topic.internal && topic.name != SCHEMAS_TOPIC);
    topics.sort_by_cached_key(|topic| {
        Reverse(
            topic
                .partitions
                .iter()
                .map(|log| log.max_timestamp_ms)
                .max(),
        )
    });
    let names = topics.iter().map(|topic| &*topic.name);

    let requested = evidence.connections.iter().flat_map(|connection| {
        let missing = connection.contact.activity.missing_topics.iter();
        missing.map(|topic| (topic, evidence.name_of(connection)))
    });
    let mut lines = Vec::new();
    for (topic, clients) in grouped(requested.filter(|(topic, _)| snapshot.topic(topic).is_none()))
    {
        let hint = suggestion(topic, names.clone()).map(|near| format!(" Did you mean {near}?"));
        lines.push(format!(
            "Topic {topic} does not exist, but {} asked for it.{}",
            name_list(clients),
            hint.unwrap_or_default()
        ));
    }

    let topic_names = MisspellingIndex::new(names);
    let (mut empty, mut unused) = (Vec::new(), Vec::new());
    for topic in &topics {
        if evidence
            .test
            .as_ref()
            .is_some_and(|test| !test.used_topics.contains(&topic.name))
        {
            unused.push(&*topic.name);
            continue;
        }

        let (name, writes) = (&*topic.name, writes(evidence, topic));
        let mut line = format!(
            "Topic {name}: {}.",
            writes.as_deref().unwrap_or("nothing was written")
        );
        if was_auto_created(snapshot, name) == Some(true) {
            line += " It was created automatically.";
            if let Some(near) = topic_names.similar_to(name).first() {
                line += &format!(" Did you mean {near}?");
            }
        } else if writes.is_none() {
            empty.push(name);
            continue;
        }
        lines.push(line);
    }

    if topics.is_empty() {
        lines.push("There are no topics.".to_owned());
    } else if !empty.is_empty() {
        lines.push(format!("Nothing was written to {}.", name_list(empty)));
    }
    if !unused.is_empty() {
        lines.push(format!(
            "Topics without activity in this test: {}.",
            join_at_most(&unused, MAX_NAMED)
        ));
    }
    lines
}

/// `None` if nothing was written.
fn writes(evidence: &SummaryEvidence<'_>, topic: &TopicSnapshot) -> Option<String> {
    let counts = evidence.connections.iter().filter_map(|connection| {
        let mut produced = connection.contact.activity.produced.iter();
        Some((
            evidence.name_of(connection),
            produced
                .find(|written| *written.topic == topic.name)?
                .records,
        ))
    });
    let mut producers = Vec::from_iter(
        grouped(counts)
            .into_iter()
            .map(|(name, counts)| (name, counts.iter().sum())),
    );
    let external = producers.iter().map(|(_, records)| records).sum();
    producers.push(other_writes(evidence, topic, external));
    producers.retain(|(_, records)| *records > 0);

    let logs = topic.partitions.iter().filter(|log| log.log_end.0 > 0);
    let used = Vec::from_iter(logs.map(|log| log.index));
    if producers.is_empty() {
        return (!used.is_empty())
            .then(|| format!("it has {}", pluralize(topic.offsets_in_logs(), "offset")));
    }

    let phrases = producers
        .iter()
        .map(|(name, records)| format!("{name} wrote {}", pluralize(*records, "record")));
    let mut text = join_at_most(&Vec::from_iter(phrases), MAX_NAMED);
    if topic.partitions.len() > 1 && !used.is_empty() {
        let noun = if used.len() == 1 {
            "partition"
        } else {
            "partitions"
        };
        text += &format!(
            ", to {noun} {} (of {})",
            join_at_most(&used, MAX_NAMED),
            topic.partitions.len()
        );
    }
    Some(text)
}

/// Who wrote the records that no external connection accounts for, and how many. klar's own connections are not kept.
fn other_writes(
    evidence: &SummaryEvidence<'_>,
    topic: &TopicSnapshot,
    external: u64,
) -> (&'static str, u64) {
    let (snapshot, logs) = (evidence.snapshot, topic.partitions.iter());
    let imports = snapshot.transfers.iter().filter(|transfer| {
        transfer.way == TransferDirection::Import
            && transfer.resend.is_none()
            && transfer.topic == topic.name
    });
    let imported: u64 = imports.map(|transfer| transfer.records).sum();

    // Offsets also count transaction markers, and a leader counts only the records that it has appended itself.
    let appended: u64 = logs.clone().map(|log| log.records_in).sum();
    // The list of transactions lacks those of a coordinator that is down.
    let has_all_coordinators = snapshot
        .topic(TRANSACTION_STATE_TOPIC)
        .is_none_or(|states| {
            let mut logs = states.partitions.iter();
            logs.all(|log| log.leader.is_some())
        });
    let total = if snapshot.transactions.is_empty() && has_all_coordinators {
        logs.map(|log| log.log_end.0.max(0).unsigned_abs()).sum()
    } else {
        appended
    };

    let rest = total.saturating_sub(external);
    let is_complete =
        total == appended && snapshot.lost_connections.is_empty() && !evidence.is_truncated();
    if evidence
        .test
        .as_ref()
        .is_some_and(|test| !test.created_topics.contains(&topic.name))
    {
        ("klar itself or earlier tests", rest)
    } else if rest > imported && has_unacknowledged_writes(evidence, &topic.name) {
        ("klar itself or unacknowledged requests", rest)
    } else if is_complete || rest <= imported {
        ("klar itself", rest)
    } else {
        ("klar itself or earlier clients", rest)
    }
}

/// Whether the logs may have records that count for no connection, because they were never acknowledged.
fn has_unacknowledged_writes(evidence: &SummaryEvidence<'_>, topic: &str) -> bool {
    let is_waiting = evidence.snapshot.in_flight.iter().any(|request| {
        request.waits_for == WaitReason::Replicas
            && request.partitions.iter().any(|(name, _)| name == topic)
    });
    let connections = evidence.connections.iter();
    let mut refusals = connections.flat_map(|connection| &connection.contact.activity.refusals);

    is_waiting
        || refusals.any(|refusal| {
            let is_after_append = refusal.is_replication_timeout()
                || refusal.error == "NOT_ENOUGH_REPLICAS_AFTER_APPEND";
            is_after_append && refusal.topic.as_deref() == Some(topic)
        })
}

pub(super) fn transaction_lines(evidence: &SummaryEvidence<'_>) -> Vec<String> {
    let snapshot = evidence.snapshot;
    let connections = evidence.connections.iter();
    let used = BTreeSet::from_iter(
        connections.flat_map(|connection| &connection.contact.activity.transactional_ids),
    );

    let mut transactions = Vec::from_iter(snapshot.transactions.iter());
    transactions.sort_by_key(|transaction| Reverse(transaction.since));

    let mut lines = Vec::new();
    for transaction in transactions {
        let held = snapshot.topics.iter().filter(|topic| {
            let mut open = topic
                .partitions
                .iter()
                .flat_map(|log| &log.open_transactions);
            !topic.internal && open.any(|open| open.producer_id == transaction.producer_id)
        });
        let held = name_list(held.map(|topic| &*topic.name));

        let state = match transaction.state {
            TransactionState::Ongoing if !held.is_empty() => &format!(
                "is still open, so read_committed consumers of {held} get nothing from its first record on"
            ),
            _ if !used.contains(&transaction.id) || !evidence.covers(transaction.since) => continue,
            TransactionState::Empty | TransactionState::Dead => continue,
            TransactionState::Ongoing => "is still open",
            TransactionState::PrepareCommit | TransactionState::CompleteCommit => "was committed",
            TransactionState::PrepareAbort
            | TransactionState::PrepareEpochFence
            | TransactionState::CompleteAbort => {
                "was aborted, so read_committed consumers drop its records"
            }
        };
        // The transaction log does not store the client id, so a coordinator that has loaded it knows none.
        let id = &transaction.id;
        lines.push(match &*transaction.client_id {
            "" => format!("The last transaction of {id} {state}."),
            client => format!("The last transaction of {id} (client {client}) {state}."),
        });
    }
    lines
}
