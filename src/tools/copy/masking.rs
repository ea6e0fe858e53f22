//! Applies the field rules to a record. A key or value with a registered schema is decoded for them, and encoded again
//! with the same schema. Like the rules, this fails closed: a record that cannot be masked is not returned.

use std::borrow::Cow;

use klar_base::ids::Offset;
use klar_cluster::clients::{TopicDecoder, record_input};
use klar_decode::{schema_id_header, schema_marker};
use klar_files::{FieldRules, FileRecord, RuleOutcome};
use klar_model::{Failure, FieldRule, RecordField, RecordPart};

use super::CopyJob;
use super::journal::JournalTopic;
use super::versions::{TopicVersions, path_in};

/// Masks the records of one topic.
pub struct RecordMasker {
    rules: Vec<FieldRule>,
    prepared: FieldRules,
    pub versions: TopicVersions,
    /// The parts in which rules change single fields, and which no rule changes as a whole.
    parts: Vec<RecordPart>,
    /// The parts whose schema id header no rule names. A wildcard spares it, since the part is unreadable without it.
    keeps_id_header: Vec<RecordPart>,
}

pub struct MaskedRecord {
    pub record: FileRecord,
    /// The record after the rules and before it was encoded again, if it was decoded.
    pub decoded: Option<FileRecord>,
    pub outcomes: Vec<RuleOutcome>,
    /// Set if a rule matches nothing in a record without a schema, or so far in a version that the plan has not seen.
    pub refusal: Option<Failure>,
}

impl RecordMasker {
    pub fn new(job: &CopyJob<'_>, topic: &JournalTopic, secret: &[u8]) -> RecordMasker {
        let rules = &job.request.plan.rules;
        let has_only_paths = |part: &RecordPart| {
            let mut paths = rules.iter().filter_map(|rule| path_in(rule, *part));
            paths.clone().next().is_some() && paths.all(|path| !path.is_empty())
        };
        let parts = [RecordPart::Key, RecordPart::Value].into_iter();
        let is_unnamed = |part: &RecordPart| {
            !rules.iter().any(|rule| matches!(&rule.field, RecordField::Header(name) if name.eq_ignore_ascii_case(schema_id_header(*part))))
        };
        RecordMasker {
            rules: rules.clone(),
            prepared: FieldRules::new(rules, secret),
            versions: TopicVersions::new(job, topic),
            keeps_id_header: parts.clone().filter(is_unnamed).collect(),
            parts: parts.filter(has_only_paths).collect(),
        }
    }

    /// The record after all rules, or why they cannot be applied to it.
    pub async fn apply(
        &mut self,
        decoder: &mut TopicDecoder,
        offset: Offset,
        record: FileRecord,
    ) -> Result<Result<MaskedRecord, String>, Failure> {
        if self.rules.is_empty() {
            return Ok(Ok(MaskedRecord {
                record,
                decoded: None,
                outcomes: Vec::new(),
                refusal: None,
            }));
        }

        let id_header = |part: &RecordPart| {
            let position = schema_marker(&record_input(offset, &record), *part)?.header?;
            Some(record.headers[position].clone())
        };
        let id_headers: Vec<_> = self.keeps_id_header.iter().filter_map(id_header).collect();
        let mut result = self.apply_rules(decoder, offset, record).await?;
        if let Ok(MaskedRecord { record, .. }) = &mut result {
            for header in id_headers {
                if !record.headers.contains(&header) {
                    record.headers.retain(|(name, _)| *name != header.0);
                    record.headers.push(header);
                }
            }
        }
        Ok(result)
    }

    async fn apply_rules(
        &mut self,
        decoder: &mut TopicDecoder,
        offset: Offset,
        original: FileRecord,
    ) -> Result<Result<MaskedRecord, String>, Failure> {
        if self.parts.is_empty() {
            return Ok(self.apply_in_versions(offset, original, &[]));
        }

        let (input, mut decoded) = (record_input(offset, &original), original.clone());
        let (mut decoded_parts, mut versions, mut undecodable) =
            (Vec::new(), Vec::new(), String::new());
        for &part in &self.parts {
            if schema_marker(&input, part).is_some() {
                let mut json = Vec::new();
                let written = decoder
                    .call(|decoder| decoder.write_json_for_rules(&input, part, &mut json))
                    .await?;
                match written {
                    Ok(Some(format)) if format.has_schema_id() => {
                        *payload(&mut decoded, part) = Some(json);
                        decoded_parts.push(part);
                    }
                    // The rules get the bytes, and refuse them unless they are JSON, as they can be with the id in a header.
                    Ok(_) => {}
                    Err(why) => {
                        undecodable = format!("; the {} cannot be decoded: {why}", part.name())
                    }
                }
            }
            let is_decoded = decoded_parts.contains(&part);
            versions.push((
                part,
                self.versions.identify(&input, part, is_decoded).await?,
            ));
        }

        let mut masked = match self.apply_in_versions(offset, decoded, &versions) {
            Ok(masked) => masked,
            Err(why) => return Ok(Err(why + &undecodable)),
        };
        masked.decoded = (!decoded_parts.is_empty()).then(|| masked.record.clone());

        for part in decoded_parts {
            let Some(json) = payload(&mut masked.record, part) else {
                continue;
            };
            let encoded = decoder.call(|decoder| decoder.encode_like(&input, part, json));
            match encoded.await? {
                Ok(encoded) => *json = encoded,
                Err(error) => {
                    let part = part.name();
                    return Ok(Err(format!(
                        "after the rules, the {part} does not fit its schema: {error}"
                    )));
                }
            }
        }
        Ok(Ok(masked))
    }

    /// Applies the rules to a decoded record whose parts have these versions, and notes the outcomes there.
    fn apply_in_versions(
        &mut self,
        offset: Offset,
        record: FileRecord,
        versions: &[(RecordPart, String)],
    ) -> Result<MaskedRecord, String> {
        let version_of = |rule: &FieldRule| {
            versions
                .iter()
                .find_map(|(part, name)| path_in(rule, *part).and(Some(name)))
        };
        let (topic, partition) = (&self.versions.topic, record.partition.unwrap_or_default());
        let place = || format!("{topic}-{partition} at offset {offset}");
        let seen = &mut self.versions.seen;
        let renamed = self.rules.iter().enumerate().map(|(index, rule)| {
            version_of(rule).map_or(&[][..], |name| &seen[name].renamed[index][..])
        });
        let record = self.prepared.apply(record, &Vec::from_iter(renamed))?;

        let (outcomes, mut refusal) = (self.prepared.outcomes(), None);
        for (index, rule) in self.rules.iter().enumerate() {
            let Some(version) = version_of(rule).and_then(|name| seen.get_mut(name)) else {
                continue;
            };
            if version.note(index, outcomes[index], place) {
                refusal.get_or_insert_with(|| version.refusal(index, rule));
            }
        }
        Ok(MaskedRecord {
            record,
            decoded: None,
            outcomes,
            refusal,
        })
    }
}

/// The record with its key and value as JSON, as far as they are binary and can be decoded.
pub async fn readable<'a>(
    decoder: &mut TopicDecoder,
    offset: Offset,
    record: &'a FileRecord,
) -> Result<Cow<'a, FileRecord>, Failure> {
    let input = record_input(offset, record);
    let mut readable = Cow::Borrowed(record);
    for part in [RecordPart::Key, RecordPart::Value] {
        let Some(bytes) = input.part(part) else {
            continue;
        };
        let is_text = str::from_utf8(bytes).is_ok() && !bytes.contains(&0);
        if is_text && schema_marker(&input, part).is_none() {
            continue;
        }

        let mut json = Vec::new();
        let written = decoder.call(|decoder| decoder.write_json_for_rules(&input, part, &mut json));
        if written.await?.is_ok() {
            *payload(readable.to_mut(), part) = Some(json);
        }
    }
    Ok(readable)
}

pub fn payload(record: &mut FileRecord, part: RecordPart) -> &mut Option<Vec<u8>> {
    match part {
        RecordPart::Key => &mut record.key,
        RecordPart::Value => &mut record.value,
    }
}
