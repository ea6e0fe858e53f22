//! Sorts a topic's keys and values by schema version, and finds where each version has the fields of the rules.
//!
//! A version is a registered schema, one message of it for Protobuf, or the schema in an envelope of Kafka Connect.

use std::collections::BTreeMap;

use klar_cluster::clients::SchemaFinder;
use klar_decode::{RecordInput, SchemaLookup, SchemaOutline, schema_marker};
use klar_files::{RuleOutcome, connect_schema};
use klar_model::{Failure, FieldRule, RecordField, RecordPart, SchemaQuery};
use klar_registry::{RegistryClient, describe_query, split_context};

use super::digest::RecordDigest;
use super::journal::{JournalTopic, RenamedPaths};
use super::session::SubjectIds;
use super::{CopyJob, failure};

/// The most versions in one topic with rules.
const MAX_MASKED_VERSIONS: usize = 10_000;

pub struct TopicVersions {
    pub topic: String,
    rules: Vec<FieldRule>,
    finder: SchemaFinder,
    subject_ids: SubjectIds,
    registry: Option<RegistryClient>,
    /// The versions that the plan has accepted. Their paths stay the same if the registry changes.
    planned: RenamedPaths,
    schemas: BTreeMap<(RecordPart, SchemaQuery), OutlinedSchema>,
    subjects: BTreeMap<String, Vec<SchemaOutline>>,
    pub seen: BTreeMap<String, MaskedVersion>,
}

#[derive(Default)]
struct OutlinedSchema {
    outline: SchemaOutline,
    subject: String,
    label: String,
}

pub struct MaskedVersion {
    /// The version's name in messages, with the position of its first record.
    label: String,
    has_schema: bool,
    is_planned: bool,
    /// For each rule, its field's other paths.
    pub renamed: Vec<Vec<String>>,
    /// For each rule, the best outcome so far. A declared field counts as matched, since records may leave it unset.
    outcomes: Vec<RuleOutcome>,
    /// By rule, the first record that lacks its field. Without a schema, nothing tells an optional field from a
    /// renamed one, so a match in other records does not help.
    first_lacking: BTreeMap<usize, String>,
}

impl MaskedVersion {
    /// Notes a rule's outcome in the record at `place`. Returns whether a running copy must stop before that record.
    pub fn note(
        &mut self,
        rule: usize,
        outcome: RuleOutcome,
        place: impl FnOnce() -> String,
    ) -> bool {
        self.outcomes[rule] = self.outcomes[rule].max(outcome);
        if !self.has_schema && outcome == RuleOutcome::Missing {
            self.first_lacking.entry(rule).or_insert_with(place);
            return true;
        }
        self.outcomes[rule] == RuleOutcome::Missing && !self.is_planned
    }

    /// The indexes of the rules that match nothing in this version, or in one of its records if it has no schema.
    pub fn unmatched(&self) -> impl Iterator<Item = usize> {
        (0..self.outcomes.len()).filter(|rule| {
            self.outcomes[*rule] == RuleOutcome::Missing || self.first_lacking.contains_key(rule)
        })
    }

    pub fn refusal(&self, index: usize, rule: &FieldRule) -> Failure {
        let place = match self.first_lacking.get(&index) {
            Some(record) => format!("the JSON without a schema in {record}"),
            None => self.label.clone(),
        };
        let what = format!("the rule for {} matches nothing in {place}", rule.field);
        let what_to_do = "Add a rule if the field has another name there, and allow records without the field (--allow-unmatched)";
        failure("RULE_NOT_APPLIED", what, what_to_do)
    }
}

/// The path of a rule for this part.
pub fn path_in(rule: &FieldRule, part: RecordPart) -> Option<&str> {
    match (&rule.field, part) {
        (RecordField::Key(path), RecordPart::Key)
        | (RecordField::Value(path), RecordPart::Value) => Some(path),
        _ => None,
    }
}

impl TopicVersions {
    pub fn new(job: &CopyJob<'_>, topic: &JournalTopic) -> TopicVersions {
        TopicVersions {
            topic: topic.source_name().to_owned(),
            rules: job.request.plan.rules.clone(),
            finder: job.source.schemas(),
            subject_ids: SubjectIds::clone(&job.source.subject_ids),
            registry: job.source.registry.clone(),
            planned: topic.renamed.clone(),
            schemas: BTreeMap::new(),
            subjects: BTreeMap::new(),
            seen: BTreeMap::new(),
        }
    }

    /// Adds the version of a key or value to `seen`, and returns its name there. Journals store these names.
    pub async fn identify(
        &mut self,
        record: &RecordInput<'_>,
        part: RecordPart,
        is_decoded: bool,
    ) -> Result<String, Failure> {
        let marker =
            schema_marker(record, part).filter(|marker| is_decoded || marker.header.is_some());
        let key = marker.map(|marker| (part, marker.query));
        if let Some(key) = key.as_ref().filter(|key| !self.schemas.contains_key(key)) {
            let schema = self.load_schema(part, &key.1).await?;
            self.schemas.insert(key.clone(), schema);
        }

        let schema = key.as_ref().map(|key| &self.schemas[key]);
        let message = schema.and_then(|schema| schema.outline.message_of(record, part));
        let envelope = record.part(part).and_then(connect_schema);
        let (id, label) = match (&key, envelope) {
            (Some(key), _) => (format!("{:?}", key.1), self.schemas[key].label.as_str()),
            (None, Some(text)) => (
                RecordDigest::from_bytes(text.as_bytes()).to_string(),
                "a schema of Kafka Connect",
            ),
            (None, None) => (String::new(), "the JSON without a schema"),
        };
        let message_name = message.as_deref().unwrap_or_default();
        let name = [part.name(), id.as_str(), message_name].join("/");
        if self.seen.contains_key(&name) {
            return Ok(name);
        }
        if self.seen.len() >= MAX_MASKED_VERSIONS {
            let what = format!(
                "{} has more than {MAX_MASKED_VERSIONS} schema versions",
                self.topic
            );
            return Err(failure("CANNOT_COPY", what, "Copy fewer records at a time"));
        }

        let prefix = message
            .as_ref()
            .map(|name| format!("message {name} of "))
            .unwrap_or_default();
        let (topic, partition, offset) = (&self.topic, record.partition, record.offset);
        let mut version = MaskedVersion {
            label: format!("{prefix}{label}, first used in {topic}-{partition} at offset {offset}"),
            has_schema: key.is_some() || envelope.is_some_and(|schema| schema != "null"),
            first_lacking: BTreeMap::new(),
            is_planned: self.planned.contains_key(&name),
            renamed: vec![Vec::new(); self.rules.len()],
            outcomes: vec![RuleOutcome::Empty; self.rules.len()],
        };
        if let Some(renamed) = self.planned.get(&name) {
            version.renamed.clone_from(renamed);
        } else if let Some(key) = &key {
            self.follow_rules(key, message.as_deref(), &mut version)
                .await?;
        }

        self.seen.insert(name.clone(), version);
        Ok(name)
    }

    async fn follow_rules(
        &mut self,
        key: &(RecordPart, SchemaQuery),
        message: Option<&str>,
        version: &mut MaskedVersion,
    ) -> Result<(), Failure> {
        let OutlinedSchema {
            outline, subject, ..
        } = &self.schemas[key];
        if !self.subjects.contains_key(subject) {
            let versions = self.load_subject(subject, key.0).await?;
            self.subjects.insert(subject.clone(), versions);
        }

        for (index, rule) in self.rules.iter().enumerate() {
            let Some(path) = path_in(rule, key.0) else {
                continue;
            };
            let Some(field) = outline.follow(message, path, &self.subjects[subject]) else {
                let what = format!(
                    "{} leads to too many fields in {}",
                    rule.field, version.label
                );
                return Err(failure("RULE_NOT_APPLIED", what, "Use fewer wildcards"));
            };

            version.renamed[index] = field.renamed;
            if field.is_declared {
                version.outcomes[index] = RuleOutcome::Matched;
            }
        }
        Ok(())
    }

    async fn load_schema(
        &self,
        part: RecordPart,
        query: &SchemaQuery,
    ) -> Result<OutlinedSchema, Failure> {
        let mut loaded = OutlinedSchema {
            subject: part.subject_of(&self.topic),
            label: describe_query(query),
            ..OutlinedSchema::default()
        };
        let lookup = SchemaLookup::in_topic(query.clone(), &self.topic, part);
        let Ok(schema) = self.finder.find(&lookup).await? else {
            return Ok(loaded);
        };

        loaded.outline = SchemaOutline::new(&schema);
        let own = schema
            .versions
            .iter()
            .find(|(subject, _)| split_context(subject).1 == loaded.subject);
        if let Some((subject, version)) = own.or(schema.versions.first()) {
            loaded.subject = subject.to_string();
            loaded.label = format!("version {version} of {subject}");
        }
        Ok(loaded)
    }

    /// A user may be allowed to read schemas but not subjects. A renamed field then stops the copy as unmatched.
    async fn load_subject(
        &self,
        subject: &str,
        part: RecordPart,
    ) -> Result<Vec<SchemaOutline>, Failure> {
        let is_listed = self.subject_ids.borrow().contains_key(subject);
        if let Some(registry) = self.registry.as_ref().filter(|_| !is_listed) {
            let listed = registry.subject(subject).await.unwrap_or_default();
            let ids = listed.versions.iter().map(|version| version.id).collect();
            self.subject_ids.borrow_mut().insert(subject.into(), ids);
        }

        let ids = self.subject_ids.borrow().get(subject).cloned();
        let mut outlines = Vec::new();
        for id in ids.unwrap_or_default() {
            let lookup = SchemaLookup::in_topic(SchemaQuery::Id(id), &self.topic, part);
            let schema = self.finder.find(&lookup).await?;
            outlines.extend(schema.as_deref().map(SchemaOutline::new));
        }
        Ok(outlines)
    }
}
