//! Remembers which schema each id has had, because clients cache ids for longer than one `_schemas` exists.
//!
//! An id is retired if only an earlier log had it. It still resolves, belongs to no subject, and is assigned again only
//! to the same schema. The host stores the history, because records outlast the process. Its serialized form has the
//! schemas, but not the versions that they were.
//!
//! A subject's version can be another schema in the next log. So the references of a remembered schema name unlisted
//! subjects instead, each of which stands for one id. Deserializers also get these for a live schema, if they may have
//! cached one of its references as another schema.

use std::collections::{BTreeMap, BTreeSet};

use klar_model::{MAX_SCHEMA_REFERENCES, SchemaReference, SchemaSource};
use serde::{Deserialize, Serialize};

use crate::metadata::SchemaMetadata;
use crate::records::{RegistryMode, RegistryRecord};
use crate::state::{RegistryState, StoredSchema, StoredVersion, version_bytes};
use crate::version_history::VersionHistory;

/// Beyond these limits, the schema that was stored longest ago is forgotten. Its id is not assigned again.
const MAX_REMEMBERED_SCHEMAS: usize = 10_000;
const MAX_REMEMBERED_BYTES: usize = 32 * 1024 * 1024;

pub const UNLISTED_PREFIX: &str = "klar-retired-";
/// The query parameter that asks for a live schema's references as they were registered.
pub const ORIGINAL_REFERENCES_FLAG: &str = "originalReferences";

/// The schemas of the present log and of earlier ones.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "SavedSchemaHistory", into = "SavedSchemaHistory")]
pub struct SchemaHistory {
    /// The schemas, without uses, and their unlisted subjects. The ordinary handlers read it.
    pub(crate) state: RegistryState,
    pub(crate) versions: VersionHistory,
    /// Each schema's references as they were registered.
    original_references: BTreeMap<i32, Vec<SchemaReference>>,
    /// Orders the ids by when they were last stored.
    sequence_of_id: BTreeMap<i32, u64>,
    id_of_sequence: BTreeMap<u64, i32>,
    next_sequence: u64,
    /// The first sequence number of the present log.
    log_start: u64,
    total_bytes: usize,
    max_forgotten_id: i32,
}

/// Both lists begin with the schema that was stored longest ago.
#[derive(Serialize, Deserialize)]
struct SavedSchemaHistory {
    retired: Vec<SavedHistoryEntry>,
    present: Vec<SavedHistoryEntry>,
    max_forgotten_id: i32,
}

#[derive(Serialize, Deserialize)]
struct SavedHistoryEntry {
    id: i32,
    guid: String,
    /// Its references name unlisted subjects.
    schema: SchemaSource,
    metadata: SchemaMetadata,
    original_references: Vec<SchemaReference>,
}

impl From<SchemaHistory> for SavedSchemaHistory {
    fn from(history: SchemaHistory) -> SavedSchemaHistory {
        let entries = history.id_of_sequence.values().map(|id| {
            let known = &history.state.schemas[id];
            SavedHistoryEntry {
                id: *id,
                guid: known.guid.clone(),
                schema: known.source.clone(),
                metadata: known.metadata.clone(),
                original_references: history.original_references[id].clone(),
            }
        });

        let (retired, present) = entries.partition(|entry| history.is_retired(entry.id));
        SavedSchemaHistory {
            retired,
            present,
            max_forgotten_id: history.max_forgotten_id,
        }
    }
}

impl From<SavedSchemaHistory> for SchemaHistory {
    fn from(saved: SavedSchemaHistory) -> SchemaHistory {
        let mut history = SchemaHistory {
            max_forgotten_id: saved.max_forgotten_id,
            ..SchemaHistory::default()
        };
        let insert_all = |history: &mut SchemaHistory, entries: Vec<SavedHistoryEntry>| {
            for entry in entries {
                let schema = StoredSchema::new(entry.schema, entry.metadata, Some(entry.guid));
                history.insert(entry.id, schema, entry.original_references);
            }
        };

        insert_all(&mut history, saved.retired);
        history.retire_all();
        insert_all(&mut history, saved.present);
        history
    }
}

/// The GUID keeps the name unique in another registry that it is copied to.
fn unlisted_subject(id: i32, schema: &StoredSchema) -> String {
    format!("{UNLISTED_PREFIX}{id}-{}", schema.guid)
}

/// The schema with references to unlisted subjects; `None` if a referenced version is missing.
fn pin_references(live: &RegistryState, source: &SchemaSource) -> Option<SchemaSource> {
    let mut pinned = source.clone();
    for reference in &mut pinned.references {
        let id = live.version(&reference.subject, reference.version)?.id;
        (reference.subject, reference.version) = (unlisted_subject(id, &live.schemas[&id]), 1);
    }
    Some(pinned)
}

impl SchemaHistory {
    /// Remembers the schema that an id has in the present log.
    pub(crate) fn remember(&mut self, live: &RegistryState, id: i32) {
        let Some(stored) = live.schemas.get(&id) else {
            return;
        };
        let Some(source) = pin_references(live, &stored.source) else {
            return self.forget(id);
        };

        let schema = StoredSchema::new(source, stored.metadata.clone(), Some(stored.guid.clone()));
        self.insert(id, schema, stored.source.references.clone());
    }

    fn insert(&mut self, id: i32, schema: StoredSchema, original_references: Vec<SchemaReference>) {
        self.remove(id);

        let subject = unlisted_subject(id, &schema);
        let (deleted, bytes) = (false, version_bytes(&subject, &schema));
        let version = StoredVersion { id, deleted, bytes };
        self.state.subjects.insert(subject, [(1, version)].into());
        self.state.schemas.insert(id, schema);
        self.original_references.insert(id, original_references);
        self.state.max_id = self.state.max_id.max(id);
        self.sequence_of_id.insert(id, self.next_sequence);
        self.id_of_sequence.insert(self.next_sequence, id);
        self.next_sequence += 1;
        self.total_bytes += bytes;

        while (self.state.schemas.len() > MAX_REMEMBERED_SCHEMAS
            || self.total_bytes > MAX_REMEMBERED_BYTES)
            && let Some(&oldest) = self.id_of_sequence.values().next()
        {
            self.forget(oldest);
        }
    }

    fn forget(&mut self, id: i32) {
        self.remove(id);
        self.max_forgotten_id = self.max_forgotten_id.max(id);
    }

    fn remove(&mut self, id: i32) {
        if let Some((schema, sequence)) = self
            .state
            .schemas
            .remove(&id)
            .zip(self.sequence_of_id.remove(&id))
        {
            let subject = unlisted_subject(id, &schema);
            self.state.subjects.remove(&subject);
            self.original_references.remove(&id);
            self.id_of_sequence.remove(&sequence);
            self.total_bytes -= version_bytes(&subject, &schema);
        }
    }

    pub(crate) fn retire_all(&mut self) {
        self.log_start = self.next_sequence;
        self.versions.retire_all();
    }

    pub(crate) fn is_retired(&self, id: i32) -> bool {
        self.sequence_of_id
            .get(&id)
            .is_some_and(|sequence| *sequence < self.log_start)
    }

    /// The retired ids of exactly this schema, the contents of its references included.
    pub(crate) fn retired_ids(
        &self,
        live: &RegistryState,
        source: &SchemaSource,
        metadata: &SchemaMetadata,
    ) -> Vec<i32> {
        let pinned = pin_references(live, source);
        let equal = self.state.schemas.iter().filter(|(id, known)| {
            pinned.as_ref() == Some(&known.source)
                && known.metadata == *metadata
                && self.is_retired(**id)
        });
        equal.map(|(id, _)| *id).collect()
    }

    /// References to unlisted subjects, if any version that the schema depends on is ambiguous.
    pub(crate) fn unambiguous_references(
        &self,
        live: &RegistryState,
        source: &SchemaSource,
    ) -> Option<Vec<SchemaReference>> {
        let mut pending: Vec<_> = source.references.iter().collect();
        let (mut visited, mut is_ambiguous) = (BTreeSet::new(), false);
        while let Some(reference) = pending.pop() {
            is_ambiguous |= self
                .versions
                .is_ambiguous(&reference.subject, reference.version);
            let id = live.version(&reference.subject, reference.version)?.id;
            if visited.insert(id) {
                pending.extend(&live.schemas[&id].source.references);
            }
        }

        if !is_ambiguous || !visited.iter().all(|id| self.state.schemas.contains_key(id)) {
            return None;
        }
        Some(pin_references(live, source)?.references)
    }

    /// Adds a referenced version that a reset has deleted to `draft`, after those that it depends on, and collects their
    /// records. Returns `None` if one of them cannot be restored exactly.
    pub(crate) fn restore(
        &self,
        draft: &mut RegistryState,
        records: &mut Vec<RegistryRecord>,
        (subject, number): (&str, i32),
        depth: usize,
    ) -> Option<()> {
        if draft.version(subject, number).is_some() {
            return Some(());
        }
        let (id, guid) = self.versions.retired_schema(subject, number)?;
        if depth > MAX_SCHEMA_REFERENCES || !self.may_restore(draft, subject, number) {
            return None;
        }

        let known = self
            .state
            .schemas
            .get(id)
            .filter(|known| known.guid == *guid)?;
        let mut schema = known.clone();
        schema.source.references = self.original_references[id].clone();
        for reference in &schema.source.references {
            self.restore(
                draft,
                records,
                (&reference.subject, reference.version),
                depth + 1,
            )?;
        }
        if pin_references(draft, &schema.source)? != known.source {
            return None;
        }
        draft.check_limits(subject, &schema).ok()?;

        let record = schema.to_value(subject, number, *id).into_record();
        draft.apply(record.clone());
        records.push(record);
        Some(())
    }

    fn may_restore(&self, live: &RegistryState, subject: &str, number: i32) -> bool {
        let mut references = self.original_references.values().flatten();
        let was_referenced =
            references.any(|reference| reference.subject == subject && reference.version == number);
        // Its compatibility was checked only against the versions that the subject had then.
        let has_diverged = live
            .versions(subject, true)
            .any(|(other, _)| self.versions.is_ambiguous(subject, other));

        was_referenced
            && !has_diverged
            && live.effective_mode(Some(subject)) == RegistryMode::ReadWrite
    }

    /// The next id that no schema has had.
    pub(crate) fn unused_id(&self, live: &RegistryState) -> Option<i32> {
        let first = live.max_id.max(self.max_forgotten_id).checked_add(1)?;
        (first..=i32::MAX).find(|id| !self.state.schemas.contains_key(id))
    }

    /// The GUID for a schema that gets this id. The usual digest covers only the subjects and versions of references,
    /// so an earlier schema with other contents may have it.
    pub(crate) fn guid_for(&self, live: &RegistryState, id: i32, new: &StoredSchema) -> String {
        if self.is_retired(id) {
            return self.state.schemas[&id].guid.clone();
        }

        let is_taken = |pinned: &SchemaSource| {
            self.state
                .schemas
                .values()
                .any(|known| known.guid == new.guid && known.source != *pinned)
        };
        match pin_references(live, &new.source).filter(is_taken) {
            Some(pinned) => StoredSchema::new(pinned, new.metadata.clone(), None).guid,
            None => new.guid.clone(),
        }
    }
}
