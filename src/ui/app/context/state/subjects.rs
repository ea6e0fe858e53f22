//! Which topics were seen to use which subjects, and which remote subjects are being loaded.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use klar_model::{BrowseSnapshot, ClusterSnapshot, DecodedRecord, RecordPart};

use crate::context::sent_command::SentCommand;

/// The most subjects whose topics are remembered, and the most topics of each.
const MAX_SEEN_SUBJECTS: usize = 1_000;

const MAX_SEEN_TOPICS: usize = 32;

#[derive(Debug, Clone, Default)]
pub struct SubjectTracker {
    /// The requests for remote subjects whose versions have not arrived.
    pub loads: BTreeMap<String, SentCommand>,
    /// The topics in which decoded records had a subject, by subject.
    seen: BTreeMap<Arc<str>, BTreeSet<String>>,
    /// The search whose rows were last looked through.
    scanned: Weak<BrowseSnapshot>,
}

impl SubjectTracker {
    /// Picks up awaited results, and the subjects of decoded records. Call once per frame.
    pub fn observe(&mut self, snapshot: &ClusterSnapshot) {
        let Some(registry) = &snapshot.registry else {
            return;
        };
        self.loads.retain(|name, sent| {
            sent.observe(snapshot);
            let is_empty = registry.subject(name).map(|one| one.versions.is_empty());
            is_empty == Some(true) && !sent.is_missed(snapshot)
        });

        if let Some(focused) = &snapshot.record_fields {
            self.note_subjects(&focused.topic, &focused.record);
        }
        if let Some(browse) = &snapshot.browse
            && self.scanned.as_ptr() != Arc::as_ptr(browse)
        {
            self.scanned = Arc::downgrade(browse);
            for row in &browse.rows {
                if let Some(record) = &row.decoded {
                    let topic = row.topic.as_deref().unwrap_or(&browse.query.topic);
                    self.note_subjects(topic, record);
                }
            }
        }
    }

    fn note_subjects(&mut self, topic: &str, record: &DecodedRecord) {
        let parts = [&record.key, &record.value].into_iter().flatten();
        for (subject, _) in parts.filter_map(|part| part.subject.as_ref()) {
            if self.seen.len() < MAX_SEEN_SUBJECTS || self.seen.contains_key(subject) {
                let topics = self.seen.entry(Arc::clone(subject)).or_default();
                if topics.len() < MAX_SEEN_TOPICS && !topics.contains(topic) {
                    topics.insert(topic.to_owned());
                }
            }
        }
    }

    /// The existing topics that use a subject: the one that its name implies, and those whose records had it.
    pub fn topics_using<'a>(
        &'a self,
        snapshot: &ClusterSnapshot,
        subject: &'a str,
    ) -> BTreeSet<&'a str> {
        let named = subject.strip_suffix("-value");
        let named = named.or_else(|| subject.strip_suffix("-key"));
        let seen = self.seen.get(subject).into_iter().flatten();
        let all = seen.map(String::as_str).chain(named);
        all.filter(|topic| snapshot.topic(topic).is_some())
            .collect()
    }

    /// The existing subjects that a topic uses: those named after it, then others that its records had.
    pub fn subjects_of(&self, snapshot: &ClusterSnapshot, topic: &str) -> Vec<String> {
        let Some(registry) = &snapshot.registry else {
            return Vec::new();
        };
        let named = [RecordPart::Value, RecordPart::Key].map(|part| part.subject_of(topic));
        let seen = self.seen.iter().filter(|(_, all)| all.contains(topic));
        let seen = seen.map(|(subject, _)| subject.to_string());
        let others = seen.filter(|subject| !named.contains(subject));
        let all = named.iter().cloned().chain(others);
        all.filter(|name| registry.subject(name).is_some())
            .collect()
    }
}
