//! Remembers which schema each version of a subject has had, because clients cache the versions that references name.
//!
//! Version numbers start at 1 in every log, since applications write them into their references. So unlike an id, a
//! version can be another schema after a reset.

use std::collections::BTreeMap;

/// Beyond this limit, the half that was stored longest ago is forgotten.
const MAX_REMEMBERED_VERSIONS: usize = 20_000;

#[derive(Debug, Clone, Default)]
pub struct VersionHistory {
    versions: BTreeMap<(String, i32), RememberedVersion>,
    next_sequence: u64,
    /// The first sequence number of the present log.
    log_start: u64,
}

#[derive(Debug, Clone)]
struct RememberedVersion {
    /// The id and GUID of its schema; `None` once it has had two.
    only_schema: Option<(i32, String)>,
    first_sequence: u64,
    last_sequence: u64,
}

impl VersionHistory {
    pub fn remember(&mut self, subject: String, number: i32, id: i32, guid: &str) {
        let schema = (id, guid.to_owned());
        let entry = self.versions.entry((subject, number));
        let version = entry.or_insert_with(|| RememberedVersion {
            only_schema: Some(schema.clone()),
            first_sequence: self.next_sequence,
            last_sequence: self.next_sequence,
        });
        version.only_schema.take_if(|earlier| *earlier != schema);
        version.last_sequence = self.next_sequence;
        self.next_sequence += 1;

        if self.versions.len() > MAX_REMEMBERED_VERSIONS {
            let versions = self.versions.values();
            let mut sequences: Vec<_> = versions.map(|version| version.last_sequence).collect();
            let (_, median, _) = sequences.select_nth_unstable(MAX_REMEMBERED_VERSIONS / 2);
            self.versions
                .retain(|_, version| version.last_sequence >= *median);
        }
    }

    pub fn retire_all(&mut self) {
        self.log_start = self.next_sequence;
    }

    /// Whether a client from before a reset may know this version as another schema.
    pub fn is_ambiguous(&self, subject: &str, number: i32) -> bool {
        let version = self.versions.get(&(subject.to_owned(), number));
        version.is_some_and(|version| {
            version.only_schema.is_none() && version.first_sequence < self.log_start
        })
    }

    /// The id and GUID of a version that only earlier logs had, always with the same schema.
    pub fn retired_schema(&self, subject: &str, number: i32) -> Option<&(i32, String)> {
        let version = self.versions.get(&(subject.to_owned(), number))?;
        version
            .only_schema
            .as_ref()
            .filter(|_| version.last_sequence < self.log_start)
    }
}
