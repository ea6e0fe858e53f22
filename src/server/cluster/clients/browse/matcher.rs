//! Turns the records that match a search into rows.

use std::sync::Arc;
use std::time::{Duration, Instant};

use klar_base::ids::PartitionIndex;
use klar_client::FetchedRecords;
use klar_decode::{
    FilterVerdict, RecordDecoder, RecordFilter, RecordInput, SchemaLookup, SchemaNeeded,
    SearchScope,
};
use klar_model::{
    BrowseQuery, BrowseRow, DecodedPart, Failure, FieldTreeLimit, ROW_BYTES, TopicFormats,
};
use klar_protocol::records::{RecordView, murmur2};

use crate::clients::decoding::sample_fetched_keys;
use crate::clients::registry_client::SchemaResult;

/// A decoder remembers a failed lookup, so a long search replaces it in case the registry has come back.
const LOOKUP_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Whether a search works on the stored bytes or on decoded records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SearchMode {
    RawBytes,
    Decoded,
}

pub struct RecordMatcher {
    mode: SearchMode,
    filter: RecordFilter,
    pub decoder: RecordDecoder,
    /// The topic that rows name, in a search of all topics.
    row_topic: Option<Arc<str>>,
    pub undecodable: u64,
    pub filter_error: Option<String>,
    has_failed_lookup: bool,
    /// When the current decoder first had to do without a schema.
    first_failed_lookup: Option<Instant>,
    has_undecoded_row: bool,
}

impl RecordMatcher {
    /// # Errors
    /// The filter has a syntax error.
    pub fn new(query: &BrowseQuery, mode: SearchMode) -> Result<RecordMatcher, Failure> {
        let scope = SearchScope {
            key: query.in_key,
            value: query.in_value,
            headers: query.in_headers,
        };
        let filter = match mode {
            SearchMode::RawBytes => RecordFilter::in_raw_bytes(&query.filter, scope),
            SearchMode::Decoded => {
                RecordFilter::parse(&query.filter, scope).map_err(|error| Failure {
                    name: "INVALID_FILTER".into(),
                    what: error.message,
                    what_to_do: "Correct the filter.".into(),
                })?
            }
        };
        Ok(RecordMatcher {
            mode,
            filter,
            decoder: RecordDecoder::new(&query.topic, TopicFormats::default()),
            row_topic: None,
            undecodable: 0,
            filter_error: None,
            has_failed_lookup: false,
            first_failed_lookup: None,
            has_undecoded_row: false,
        })
    }

    /// Starts a new decoder for the following records.
    pub fn set_topic(&mut self, topic: &str, formats: TopicFormats, name_in_rows: bool) {
        self.decoder = RecordDecoder::new(topic, formats);
        self.first_failed_lookup = None;
        self.row_topic = name_in_rows.then(|| topic.into());
    }

    pub fn is_decoding(&self) -> bool {
        self.mode == SearchMode::Decoded
    }

    /// Whether records may have stayed undecoded because a schema was not found.
    pub fn has_missed_schemas(&self) -> bool {
        self.has_failed_lookup && (self.has_undecoded_row || self.undecodable > 0)
    }

    pub fn is_due_to_retry_lookups(&self) -> bool {
        self.first_failed_lookup
            .is_some_and(|time| time.elapsed() > LOOKUP_RETRY_INTERVAL)
    }

    pub fn provide(&mut self, lookup: SchemaLookup, schema: SchemaResult) {
        if schema.is_err() {
            self.has_failed_lookup = true;
            self.first_failed_lookup.get_or_insert_with(Instant::now);
        }
        self.decoder.provide(lookup, schema);
    }

    pub fn sample_keys(&mut self, fetched: &FetchedRecords) {
        if self.is_decoding() {
            sample_fetched_keys(&mut self.decoder, fetched);
        }
    }

    /// Returns the record's row if it matches.
    pub fn check(
        &mut self,
        partition: PartitionIndex,
        record: &RecordView<'_>,
    ) -> Result<Option<Arc<BrowseRow>>, SchemaNeeded> {
        let input = RecordInput::from_view(partition, record);
        match self.decoder.matches(&self.filter, &input)? {
            FilterVerdict::Match => return self.make_row(&input, record).map(Some),
            FilterVerdict::NoMatch => {}
            FilterVerdict::Undecodable => self.undecodable += 1,
            FilterVerdict::Failed(why) => {
                self.filter_error = self.filter_error.take().or(Some(why))
            }
        }
        Ok(None)
    }

    fn make_row(
        &mut self,
        input: &RecordInput<'_>,
        record: &RecordView<'_>,
    ) -> Result<Arc<BrowseRow>, SchemaNeeded> {
        let decoded = self
            .is_decoding()
            .then(|| self.decoder.decode(input, FieldTreeLimit::ROW));
        let decoded = decoded.transpose()?;
        let has_failed =
            |part: &Option<DecodedPart>| part.as_ref().is_some_and(|part| part.fields.is_err());
        self.has_undecoded_row |= decoded
            .as_ref()
            .is_some_and(|one| has_failed(&one.key) || has_failed(&one.value));
        let prefix =
            |bytes: Option<&[u8]>| bytes.map(|bytes| bytes[..bytes.len().min(ROW_BYTES)].to_vec());
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, |bytes| bytes.len() as u64);
        Ok(Arc::new(BrowseRow {
            decoded,
            topic: self.row_topic.clone(),
            partition: input.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: prefix(record.key),
            key_len: len(record.key),
            value: prefix(record.value),
            value_len: len(record.value),
            headers: u32::try_from(record.headers().count()).unwrap_or(u32::MAX),
            key_hash: record.key.map(murmur2),
        }))
    }
}
