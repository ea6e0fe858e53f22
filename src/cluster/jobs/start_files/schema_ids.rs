//! Gives a start file's already encoded records the ids that their schemas have in this registry, and keeps
//! records out of an export that does not have their schemas.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Offset;
use klar_decode::schema_marker;
use klar_files::FileRecord;
use klar_model::{Failure, RecordPart, RegistrySnapshot, SchemaQuery, TopicFormats};
use klar_start_file::{StartFile, StartSchema};

use super::read_records::RecordsByPartition;
use crate::clients::decoding::{SchemaFinder, TopicDecoder, record_input};
use crate::jobs::JobContext;

/// The registry's id for each id in the file's records that differs from it.
pub struct ChangedSchemaIds(BTreeMap<i32, i32>);

impl ChangedSchemaIds {
    /// `registered` has the file's schemas with the ids that they got, in the file's order.
    pub fn new(registered: &[(&StartSchema, i32)], before: &RegistrySnapshot) -> ChangedSchemaIds {
        // By default, records have the ids of a new registry, unless they can mean a schema that already existed.
        let existing = before.subjects.iter().flat_map(|subject| &subject.versions);
        let existing: BTreeSet<i32> = existing.map(|version| version.id).collect();
        let (mut seen, mut ids) = (BTreeSet::new(), BTreeMap::new());
        let distinct = registered.iter().filter(|(_, id)| seen.insert(*id));
        for (position, (entry, id)) in (1..).zip(distinct) {
            if entry.id_in_records.is_none() && !existing.contains(&position) {
                ids.insert(position, *id);
            }
        }

        ids.extend(
            registered
                .iter()
                .filter_map(|(entry, id)| Some((entry.id_in_records?, *id))),
        );
        ids.retain(|in_records, id| in_records != id);
        ChangedSchemaIds(ids)
    }

    pub async fn translate(
        &self,
        context: &JobContext,
        file: &mut Cow<'_, StartFile>,
    ) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Ok(());
        }

        for topic in &mut file.to_mut().topics {
            let finder = SchemaFinder::for_cluster(context.requests.clone());
            let mut decoder = TopicDecoder::new(&topic.name, TopicFormats::default(), finder);
            for record in &mut topic.records {
                for part in [RecordPart::Key, RecordPart::Value] {
                    let Some(changed) = self.with_new_id(record, part) else {
                        continue;
                    };

                    // A number may begin like a schema id, and must not be changed.
                    if decodes_by_id(&mut decoder, &changed, part).await? {
                        *record = changed;
                    }
                }
            }
        }
        Ok(())
    }

    fn with_new_id(&self, record: &FileRecord, part: RecordPart) -> Option<FileRecord> {
        let marker = schema_marker(&record_input(Offset::ZERO, record), part)?;
        let SchemaQuery::Id(id) = marker.query else {
            return None;
        };

        let (id, mut changed) = (self.0.get(&id)?, record.clone());
        let bytes = match (marker.header, part) {
            (Some(position), _) => &mut changed.headers[position].1,
            (None, RecordPart::Key) => &mut changed.key,
            (None, RecordPart::Value) => &mut changed.value,
        };
        bytes.as_mut()?[1..marker.len].copy_from_slice(&id.to_be_bytes());
        Some(changed)
    }
}

async fn decodes_by_id(
    decoder: &mut TopicDecoder,
    record: &FileRecord,
    part: RecordPart,
) -> Result<bool, Failure> {
    let input = record_input(Offset::ZERO, record);
    let format = decoder.call(|decoder| decoder.write_json(&input, part, &mut Vec::new()));
    Ok(matches!(format.await?, Ok(Some(format)) if format.has_schema_id()))
}

/// Fails if a record has the id of a deleted or retired schema. A start file has only the subjects' schemas, so the record
/// would lose its schema, or be decoded with the one that gets its id.
pub async fn check_exported_ids(
    context: &JobContext,
    registry: &RegistrySnapshot,
    exported: &RecordsByPartition,
) -> Result<(), Failure> {
    let versions = registry
        .subjects
        .iter()
        .flat_map(|subject| &subject.versions);
    let listed: BTreeSet<i32> = versions.map(|version| version.id).collect();
    let assigned_ids = 1..=i32::try_from(listed.len()).unwrap_or(i32::MAX);
    let finder = SchemaFinder::for_cluster(context.requests.clone());

    for ((topic, partition), records) in exported {
        let mut decoder = TopicDecoder::new(topic, TopicFormats::default(), finder.clone());
        for (offset, record) in records {
            for part in [RecordPart::Key, RecordPart::Value] {
                let Some((id, is_doubtful)) = apparent_id(record, part) else {
                    continue;
                };
                if listed.contains(&id) {
                    continue;
                }

                // A permanently deleted schema decodes nothing, but a new registry would assign its id.
                let gets_another_schema = !is_doubtful && assigned_ids.contains(&id);
                if gets_another_schema || decodes_by_id(&mut decoder, record, part).await? {
                    return Err(Failure::new(
                        "NOT_EXPORTED",
                        format!(
                            "{topic}-{partition}, offset {offset} has schema id {id}, which is in no subject"
                        ),
                        "Register that schema again, delete its records, or export no records",
                    ));
                }
            }
        }
    }
    Ok(())
}

/// The schema id that a key or value seems to have, and whether it could well be a number instead.
fn apparent_id(record: &FileRecord, part: RecordPart) -> Option<(i32, bool)> {
    let marker = schema_marker(&record_input(Offset::ZERO, record), part)?;
    let payload = match part {
        RecordPart::Key => record.key.as_deref()?,
        RecordPart::Value => record.value.as_deref()?,
    };
    match marker.query {
        SchemaQuery::Id(id) => Some((id, marker.is_doubtful(payload))),
        _ => None,
    }
}
