//! Applies the field rules to a record. A key or value with a registered schema is decoded for them, and encoded again
//! with the same schema. Like the rules, this fails closed: a record that cannot be masked is not returned.

use klar_base::ids::Offset;
use klar_cluster::clients::{TopicDecoder, record_input};
use klar_decode::{RecordDecoder, SchemaNeeded, schema_id_header, schema_marker};
use klar_files::{FieldRules, FileRecord};
use klar_model::{Failure, FieldRule, RecordField, RecordFormat, RecordPart};

pub struct RecordMasker {
    pub rules: FieldRules,
    /// The parts in which rules change single fields, and which no rule changes as a whole.
    parts: Vec<RecordPart>,
    /// The parts whose schema id header no rule names. A wildcard spares it, since the part is unreadable without it.
    keeps_id_header: Vec<RecordPart>,
}

pub struct MaskedRecord {
    pub record: FileRecord,
    /// The record after the rules and before it was encoded again, if it was decoded.
    pub decoded: Option<FileRecord>,
}

impl RecordMasker {
    pub fn new(rules: &[FieldRule], secret: &[u8]) -> RecordMasker {
        let has_only_paths = |part: &RecordPart| {
            let mut paths = rules.iter().filter_map(|rule| match (&rule.field, part) {
                (RecordField::Key(path), RecordPart::Key)
                | (RecordField::Value(path), RecordPart::Value) => Some(path),
                _ => None,
            });
            paths.clone().next().is_some() && paths.all(|path| !path.is_empty())
        };
        let parts = [RecordPart::Key, RecordPart::Value].into_iter();
        let is_unnamed = |part: &RecordPart| {
            !rules.iter().any(|rule| matches!(&rule.field, RecordField::Header(name) if name.eq_ignore_ascii_case(schema_id_header(*part))))
        };
        RecordMasker {
            rules: FieldRules::new(rules, secret),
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
        record: FileRecord,
    ) -> Result<Result<MaskedRecord, String>, Failure> {
        let has_marker =
            |part: &RecordPart| schema_marker(&record_input(offset, &record), *part).is_some();
        let marked: Vec<RecordPart> = self.parts.iter().copied().filter(has_marker).collect();
        if marked.is_empty() {
            let masked = self.rules.apply(record);
            return Ok(masked.map(|record| MaskedRecord {
                record,
                decoded: None,
            }));
        }
        decoder
            .call(|decoder| self.apply_decoded(decoder, offset, &record, &marked))
            .await
    }

    fn apply_decoded(
        &mut self,
        decoder: &mut RecordDecoder,
        offset: Offset,
        original: &FileRecord,
        marked: &[RecordPart],
    ) -> Result<Result<MaskedRecord, String>, SchemaNeeded> {
        let (input, mut decoded) = (record_input(offset, original), original.clone());
        let (mut parts, mut undecodable) = (Vec::new(), String::new());
        for part in marked {
            let mut json = Vec::new();
            match decoder.write_json_for_rules(&input, *part, &mut json)? {
                Ok(Some(RecordFormat::Registry(_))) => {
                    *payload(&mut decoded, *part) = Some(json);
                    parts.push(*part);
                }
                // The rules get the bytes, and refuse them unless they are JSON, as they can be with the id in a header.
                Ok(_) => {}
                Err(why) => undecodable = format!("; the {} cannot be decoded: {why}", part.name()),
            }
        }
        let decoded = match self.rules.apply(decoded) {
            Ok(decoded) => decoded,
            Err(why) => return Ok(Err(why + &undecodable)),
        };
        let mut record = decoded.clone();
        for part in parts {
            let Some(json) = payload(&mut record, part) else {
                continue;
            };
            match decoder.encode_like(&input, part, json)? {
                Ok(encoded) => *json = encoded,
                Err(error) => {
                    let part = part.name();
                    return Ok(Err(format!(
                        "after the rules, the {part} does not fit its schema: {error}"
                    )));
                }
            }
        }
        let decoded = Some(decoded);
        Ok(Ok(MaskedRecord { record, decoded }))
    }
}

pub fn payload(record: &mut FileRecord, part: RecordPart) -> &mut Option<Vec<u8>> {
    match part {
        RecordPart::Key => &mut record.key,
        RecordPart::Value => &mut record.value,
    }
}
