//! Resending a topic's records within their cluster: the request, its preview and its progress.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, PartitionIndex};
use serde::{Deserialize, Serialize};

use crate::{
    ClusterSnapshot, ExportDecoding, ExportPlan, Failure, FailureKind, Isolation, KeyHashChoice,
    ReadOmission, RecordSelection, TopicPartitions, TransferSnapshot,
};

/// The first offset and the exclusive end in each partition.
pub type ResendSpans = Vec<(PartitionIndex, (Offset, Offset))>;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ResendRequest {
    /// Any number by which the caller finds the transfer: see [`ClusterSnapshot::resend_transfer`].
    pub token: u64,
    /// Only checks the records and their targets.
    pub dry_run: bool,
    /// `None` sends each record to the partition that its dead-letter headers name.
    pub to: Option<String>,
    /// How keys are placed; the default is `Auto`. Records without a key stay together by source partition.
    pub partition_by: Option<KeyHashChoice>,
    /// Leaves a dead letter as it is, so that it can be sent back from `to` later.
    #[serde(default)]
    pub keep_headers: bool,
    /// The topic, its range and the text to find. The file's fields are ignored.
    pub source: ExportPlan,
    /// Replaces the offsets of `source`. Its times still apply.
    pub spans: Option<ResendSpans>,
    /// The offsets that an interrupted resend has written or left out, as the text of `--already-sent`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub already_sent: String,
    pub decoding: ExportDecoding,
    pub isolation: Isolation,
    /// A transaction that stays open ends the resend, instead of failing it.
    #[serde(default)]
    pub ends_at_open_transaction: bool,
    pub selection: RecordSelection,
    pub last: Option<u64>,
    pub limit: Option<u64>,
    /// Nothing is sent unless the records and their targets have this [`ResendPreview::digest`].
    pub digest: Option<String>,
    /// Any other risk refuses the resend.
    #[serde(default)]
    pub allowed: BTreeSet<ResendRisk>,
}

/// A way in which a resend may write a wrong record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResendRisk {
    OlderValues,
    Format,
    Partition,
    Duplicates,
    Origin,
    Key,
    Tombstones,
}

impl ResendRisk {
    /// Each with its name in `--allow`, and the window's words for accepting it.
    pub const NAMED: [(ResendRisk, &str, &str); 7] = [
        (Self::OlderValues, "older-values", "Replace newer values"),
        (Self::Format, "format", "Send them in this format"),
        (Self::Partition, "partition", "Send them to that partition"),
        (Self::Duplicates, "duplicates", "Write duplicates"),
        (Self::Origin, "origin", "Send them to that origin"),
        (Self::Key, "key", "Send them with the replaced key"),
        (Self::Tombstones, "tombstones", "Send tombstones"),
    ];

    pub fn option_name(self) -> &'static str {
        Self::NAMED[self as usize].1
    }

    pub fn acceptance(self) -> &'static str {
        Self::NAMED[self as usize].2
    }
}

impl ResendRequest {
    /// A dry run for all committed records of a range.
    pub fn preview(token: u64, source: ExportPlan, to: Option<String>) -> ResendRequest {
        ResendRequest {
            token,
            dry_run: true,
            to,
            partition_by: None,
            keep_headers: false,
            source,
            spans: None,
            already_sent: String::new(),
            decoding: ExportDecoding::default(),
            isolation: Isolation::ReadCommitted,
            ends_at_open_transaction: false,
            selection: RecordSelection::All,
            last: None,
            limit: None,
            digest: None,
            allowed: BTreeSet::new(),
        }
    }

    /// The request that sends exactly what this dry run found.
    pub fn confirmed(&self, preview: &ResendPreview) -> ResendRequest {
        ResendRequest {
            dry_run: false,
            spans: Some(preview.spans.clone()),
            // After a limit, the spans hold fewer of the newest records, and perhaps older ones between them.
            last: self.last.map(|_| preview.records + preview.already_sent),
            digest: Some(preview.digest.clone()),
            ..self.clone()
        }
    }
}

/// What a resend would write, or has written.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ResendPreview {
    pub records: u64,
    /// The further records that it selects, and passes over because of [`ResendRequest::already_sent`].
    #[serde(default)]
    pub already_sent: u64,
    /// By topic name.
    pub targets: BTreeMap<String, ResendTarget>,
    /// Whole sentences.
    pub warnings: Vec<String>,
    /// The first of the warnings for each risk.
    #[serde(default)]
    pub risks: BTreeMap<ResendRisk, String>,
    pub spans: ResendSpans,
    pub digest: String,
    /// Unlike a warning, an omission does not call for a confirmation.
    #[serde(default)]
    pub left_out: Vec<ReadOmission>,
}

impl ResendPreview {
    pub fn warn(&mut self, risk: Option<ResendRisk>, sentence: String) {
        if let Some(risk) = risk {
            self.risks.entry(risk).or_insert_with(|| sentence.clone());
        }
        self.warnings.push(sentence);
    }

    /// The refusal of a resend that has other risks than these.
    pub fn refusal(&self, allowed: &BTreeSet<ResendRisk>) -> Option<Failure> {
        let open = self
            .risks
            .iter()
            .filter(|(risk, _)| !allowed.contains(risk));
        let (names, sentences): (Vec<_>, Vec<_>) = open
            .map(|(risk, sentence)| (risk.option_name(), sentence.as_str()))
            .unzip();
        if names.is_empty() {
            return None;
        }

        let remedy = format!(
            "Leave these records out, or send them anyway (--allow {})",
            names.join(",")
        );
        Some(Failure::new(
            FailureKind::DoubtfulWrite,
            sentences.join(" "),
            remedy,
        ))
    }

    /// The omissions and the warnings, each once.
    pub fn sentences(&self) -> Vec<String> {
        let left_out = self.left_out.iter().map(|omission| &omission.sentence);
        let left_out = left_out.filter(|sentence| !self.warnings.contains(sentence));
        left_out.chain(&self.warnings).cloned().collect()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ResendTarget {
    pub records: u64,
    pub partitions: BTreeSet<PartitionIndex>,
    /// The groups in which the records failed, as far as their headers name them.
    pub failed_groups: BTreeSet<String>,
}

/// What a [`TransferSnapshot`] has in addition if it is a resend.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ResendStatus {
    pub token: u64,
    pub dry_run: bool,
    /// The [`ResendRequest::spans`] that continue a resend which was interrupted while it was writing.
    pub rest: Option<ResendSpans>,
    /// The [`ResendRequest::already_sent`] that goes with `rest`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub already_sent: String,
    /// Repeats [`ResendRequest::digest`], by which a second resend of the same records is recognised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

impl TransferSnapshot {
    pub fn is_dry_run(&self) -> bool {
        self.is_file_check
            || self.preview_token.is_some()
            || self.resend.as_ref().is_some_and(|status| status.dry_run)
    }
}

impl ClusterSnapshot {
    /// The consumer and share groups that subscribe to a topic, or have offsets in it and subscribe to no other.
    pub fn groups_reading(&self, topic: &str) -> BTreeSet<&str> {
        let includes = |subscribed: &[String], assigned: &[TopicPartitions]| {
            subscribed.iter().any(|name| name == topic)
                || assigned.iter().any(|owned| owned.topic == topic)
        };

        let groups = self.groups.iter().filter(|group| {
            let mut members = group.members.iter();
            members.any(|member| includes(&member.subscribed, &member.assigned))
                || group.offsets.iter().any(|offset| offset.topic == topic)
                    && !group.reads_only_other_topics(topic)
        });
        let share_groups = self.share_groups.iter().filter(|group| {
            let mut members = group.members.iter();
            members.any(|member| includes(&member.subscribed, &member.assigned))
                || group.partitions.iter().any(|state| state.topic == topic)
                    && group
                        .members
                        .iter()
                        .all(|member| member.subscribed.is_empty())
        });

        let names = groups.map(|group| group.group.as_str());
        names
            .chain(share_groups.map(|group| group.group.as_str()))
            .collect()
    }

    /// The newest resend with this token. A dry run is listed only while it runs.
    pub fn resend_transfer(&self, token: u64) -> Option<&TransferSnapshot> {
        self.transfers.iter().rfind(|transfer| {
            let status = transfer.resend.as_ref();
            status.is_some_and(|status| status.token == token)
        })
    }
}
