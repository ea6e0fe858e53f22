//! The current findings: when they appear, change and go away.
//!
//! A finding appears and goes at once, because its client may send no further request. New figures for a finding that is
//! already listed are published at most once a second, because each change repaints the window.

use std::sync::Arc;

use klar_model::{TraceId, TrafficFinding};

use super::SECOND_US;
use super::kinds::{ClientLibrary, FindingKind};
use super::observed::ObservedRequest;

/// A further finding replaces the one that was not seen for longest.
const MAX_FINDINGS: usize = 50;
/// A finding stays this long after it was last seen.
const FINDING_LIFETIME_US: u64 = 300 * SECOND_US;
const PUBLISH_INTERVAL_US: u64 = SECOND_US;

/// What a detector has found.
pub(super) struct FindingReport<'a> {
    pub kind: &'static FindingKind,
    /// A hash of what the finding is about. A report with the same kind and subject updates the finding.
    pub subject: u64,
    pub client_id: &'a str,
    pub library: ClientLibrary,
    pub topic: Option<&'a str>,
    pub group: Option<&'a str>,
    pub evidence: String,
    pub examples: Vec<TraceId>,
}

#[derive(Debug)]
struct ListedFinding {
    subject: u64,
    last_seen_us: u64,
    finding: TrafficFinding,
}

#[derive(Debug, Default)]
pub(super) struct FindingList {
    /// The oldest first.
    entries: Vec<ListedFinding>,
    published: Arc<Vec<TrafficFinding>>,
    published_us: u64,
    has_changed: bool,
    expiry_checked_us: u64,
}

impl FindingList {
    pub fn report(&mut self, request: &ObservedRequest<'_>, report: FindingReport<'_>) {
        let mut entry = ListedFinding {
            subject: report.subject,
            last_seen_us: request.ended_us(),
            finding: TrafficFinding {
                kind: report.kind.name.to_owned(),
                client_id: report.client_id.to_owned(),
                topic: report.topic.map(str::to_owned),
                group: report.group.map(str::to_owned),
                title: report.kind.title.to_owned(),
                evidence: report.evidence,
                fix: report.kind.fix(report.library),
                examples: report.examples,
                first_seen: request.captured.shown_time(),
                last_seen: request.captured.shown_time(),
            },
        };
        self.has_changed = true;
        let mut listed = self.entries.iter_mut();
        if let Some(old) =
            listed.find(|old| old.subject == report.subject && old.finding.kind == report.kind.name)
        {
            entry.finding = TrafficFinding {
                first_seen: old.finding.first_seen_at().as_time(),
                ..entry.finding
            };
            *old = entry;
            return;
        }
        if self.entries.len() >= MAX_FINDINGS {
            let stalest = (0..self.entries.len()).min_by_key(|&at| self.entries[at].last_seen_us);
            self.entries.remove(stalest.unwrap_or(0));
        }
        self.entries.push(entry);
    }

    /// Removes a finding that later requests have disproved.
    pub fn withdraw(&mut self, kind: &FindingKind, subject: u64) {
        self.remove(|entry| entry.subject == subject && entry.finding.kind == kind.name);
    }

    /// Removes the findings of this kind about a topic, whatever their client.
    pub fn withdraw_for_topic(&mut self, kind: &FindingKind, topic: &str) {
        self.remove(|entry| {
            entry.finding.kind == kind.name && entry.finding.topic.as_deref() == Some(topic)
        });
    }

    pub fn expire(&mut self, now_us: u64) {
        if now_us.saturating_sub(self.expiry_checked_us) >= PUBLISH_INTERVAL_US {
            self.expiry_checked_us = now_us;
            self.remove(|entry| now_us.saturating_sub(entry.last_seen_us) > FINDING_LIFETIME_US);
        }
    }

    pub fn publish(&mut self, now_us: u64) {
        let is_due = self.entries.len() != self.published.len()
            || now_us.saturating_sub(self.published_us) >= PUBLISH_INTERVAL_US;
        if self.has_changed && is_due {
            let findings = self.entries.iter().map(|entry| entry.finding.clone());
            self.published = Arc::new(findings.collect());
            self.published_us = now_us;
            self.has_changed = false;
        }
    }

    pub fn published(&self) -> Arc<Vec<TrafficFinding>> {
        Arc::clone(&self.published)
    }

    fn remove(&mut self, is_over: impl Fn(&ListedFinding) -> bool) {
        let before = self.entries.len();
        self.entries.retain(|entry| !is_over(entry));
        self.has_changed |= self.entries.len() != before;
    }
}
