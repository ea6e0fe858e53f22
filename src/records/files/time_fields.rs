//! Reads the dates and times that a file has for a schema's fields. They get the zone and the date order of the import,
//! so a field has the same time as the record's timestamp, and as the notes announce.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::TimeZone;
use klar_base::typed_time::{is_bare_number, lacks_zone};
use klar_decode::is_placeholder_year;
use klar_model::{
    CellHabit, ColumnUse, DateConvention, FieldPath, FileFormat, FileReadSettings, PathStep,
    RecordPart,
};
use klar_schema::{CellType, SchemaColumn, protobuf_camel_case};

use super::time_columns::{DateParser, find_order, is_recent_serial, is_serial};
use super::{FileRecord, RecordFormatError, TimeWarnings, json};

pub fn is_time(cell_type: CellType) -> bool {
    matches!(
        cell_type,
        CellType::Timestamp(_) | CellType::LocalTimestamp | CellType::Date
    )
}

pub struct TimeFieldReader {
    dates: DateParser,
    /// The column that is the record's timestamp, if it is also part of the value.
    timestamp_column: Option<String>,
}

impl TimeFieldReader {
    /// `None` if the zone is unknown, which reading the file reports.
    pub fn new(reading: &FileReadSettings) -> Option<TimeFieldReader> {
        let columns = reading.columns.as_deref().unwrap_or_default();
        let has_value = columns.iter().any(|column| column.is == ColumnUse::Value);
        let timestamp = columns
            .iter()
            .find(|column| column.is == ColumnUse::Timestamp && !has_value);
        Some(TimeFieldReader {
            dates: DateParser::new(reading.date_order, reading.time_zone.as_deref()).ok()?,
            timestamp_column: timestamp.map(|column| column.name.clone()),
        })
    }

    /// Takes the order on which the whole file's dates with these names agree.
    pub fn follow_survey(&mut self, reading: &FileReadSettings, is_time: impl Fn(&str) -> bool) {
        let orders = [
            (CellHabit::DayFirst, DateConvention::DayFirst),
            (CellHabit::MonthFirst, DateConvention::MonthFirst),
        ];
        let survey = reading.survey.as_ref();
        let shown = survey.and_then(|survey| survey.only_one_of(orders, is_time));
        self.dates.order = self.dates.order.or(shown);
    }

    /// If these texts leave the order open, the first ambiguous date is an error.
    fn infer_order(&mut self, texts: &[String]) {
        let order = find_order(texts.iter().map(String::as_str)).unwrap_or_default();
        self.dates.order = self.dates.order.or(order);
    }

    /// The JSON for the text of the column `name`.
    pub fn read(
        &self,
        name: &str,
        field: &SchemaColumn,
        text: &str,
    ) -> Result<String, RecordFormatError> {
        // The field gets the same date as the record's timestamp.
        if self.is_timestamp_column(name)
            && is_recent_serial(text)
            && let Some(date) = self.dates.serial_as_date(text.trim())?
        {
            return self.read(name, field, &date);
        }

        Ok(json::quoted(&match field.cell_type {
            CellType::Date => self.date(text)?.to_string(),
            CellType::LocalTimestamp => self.local_time(name, text)?,
            _ => match placeholder_time(text) {
                Some(placeholder) => placeholder,
                None => self.time(text)?.to_string(),
            },
        }))
    }

    pub fn warn_of_assumptions(
        &self,
        field: &SchemaColumn,
        json: &str,
        line: u64,
        warnings: &mut TimeWarnings,
    ) {
        let CellType::Timestamp(unit_nanos) = field.cell_type else {
            return;
        };
        let text = json.trim_matches('"');
        let path = || FieldPath {
            part: RecordPart::Value,
            steps: field.path.iter().cloned().map(PathStep::Field).collect(),
        };

        if !text.ends_with('Z') && lacks_zone(text) && placeholder_time(text).is_none() {
            warnings.add_assumed_zone(&path(), line, Some(&self.dates.zone));
        }
        // A JSON number is passed on unchanged, unless the import's notes announce its unit.
        if json.starts_with('"')
            && is_bare_number(text.trim())
            && let Ok(time) = self.time(text)
        {
            let own_units = unit_nanos.zip(text.trim().parse::<i64>().ok());
            let own_nanos = own_units.map(|(unit, count)| i128::from(unit) * i128::from(count));
            if own_nanos != Some(time.as_nanosecond()) {
                warnings.add_guessed_unit(&path(), line, text, time);
            }
        }
    }

    /// Whether the text is a number, for which the import's notes announce no other unit than the field's.
    pub fn is_own_count(&self, name: &str, field: &SchemaColumn, text: &str) -> bool {
        if !is_bare_number(text) {
            return false;
        }
        if field.path.len() > 1 || !self.is_timestamp_column(name) {
            return true;
        }

        // Avro's days since 1970 have the size of a spreadsheet's older serial numbers.
        if is_serial(text) {
            return !is_recent_serial(text);
        }
        self.dates.is_implausible(text)
    }

    fn is_timestamp_column(&self, name: &str) -> bool {
        self.timestamp_column.as_deref() == Some(name)
    }

    /// The date and time as they are written. The encoder reads ISO 8601 and counts, and refuses an offset.
    fn local_time(&self, name: &str, text: &str) -> Result<String, RecordFormatError> {
        let needs_unit = is_bare_number(text.trim()) && self.is_timestamp_column(name);
        if !needs_unit && (Pieces::parse(text).is_ok() || !lacks_zone(text)) {
            return Ok(text.to_owned());
        }

        // A zone would shift a count, and move a time that its clocks skip.
        let in_utc = TimeFieldReader {
            dates: DateParser {
                zone: TimeZone::UTC,
                ..self.dates.clone()
            },
            timestamp_column: None,
        };
        Ok(TimeZone::UTC.to_datetime(in_utc.time(text)?).to_string())
    }

    /// A time at midnight is the date that it is written with, whatever its offset. Any other time would be lost.
    fn date(&self, text: &str) -> Result<Date, RecordFormatError> {
        if let Ok(written) = Pieces::parse(text.trim())
            && written.time().is_none_or(|time| time == Time::midnight())
        {
            return Ok(written.date());
        }

        let time = self.time(text)?;
        let midnight = [self.dates.zone.clone(), TimeZone::UTC]
            .map(|zone| time.to_zoned(zone))
            .into_iter()
            .find(|local| local.start_of_day().is_ok_and(|start| start == *local));
        midnight.map(|local| local.date()).ok_or_else(|| {
            let why = "has a time of day, but the field is a date";
            RecordFormatError::new(text, why, "remove the time")
        })
    }

    /// Unlike a record's timestamp, a field may have microseconds and nanoseconds.
    fn time(&self, text: &str) -> Result<Timestamp, RecordFormatError> {
        let wrong = || {
            RecordFormatError::new(
                text,
                "is not a time",
                "write it as 2026-01-31 or 2026-01-31T12:00:00Z",
            )
        };
        if let Ok(time) = text.parse() {
            return Ok(time);
        }
        // Such a number is more likely a spreadsheet's count of days, or a year.
        if self.dates.is_implausible(text) {
            return Err(wrong());
        }
        let ms = i128::from(self.dates.parse(text)?);
        let count = text.parse::<i64>().map(i128::from);
        let mut finer = count.into_iter().flat_map(|count| [count * 1_000, count]);
        let nanos = finer.find(|nanos| nanos / 1_000_000 == ms);
        let nanos = nanos
            .or_else(|| with_all_decimals(text, ms))
            .unwrap_or(ms * 1_000_000);
        Timestamp::from_nanosecond(nanos).map_err(|_| wrong())
    }
}

/// A time in a placeholder year, in UTC unless it has an offset.
fn placeholder_time(text: &str) -> Option<String> {
    // Ordinary years need not be parsed.
    if text.starts_with(['1', '2']) {
        return None;
    }
    let written = Pieces::parse(text).ok()?;
    if !is_placeholder_year(written.date().year()) || text.parse::<Timestamp>().is_ok() {
        return None;
    }
    if written.offset().is_some() {
        return Some(text.to_owned());
    }

    let time = written.time().unwrap_or_default();
    Some(format!("{}Z", written.date().to_datetime(time)))
}

/// The nanoseconds of a time whose seconds have decimals. [`DateParser`] has read it as `ms`, and kept only three.
fn with_all_decimals(text: &str, ms: i128) -> Option<i128> {
    // Before the first colon, a point may be part of the date.
    let time_of_day = text.split_once(':').map(|(_, time)| time);
    let (seconds, rest) = time_of_day.unwrap_or(text.trim()).split_once(['.', ','])?;
    let is_seconds = match time_of_day {
        Some(_) => seconds
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b':'),
        None => ms >= 0 && seconds.parse() == Ok(ms / 1_000),
    };
    if !is_seconds {
        return None;
    }

    let decimals = rest
        .split(|character: char| !character.is_ascii_digit())
        .next()?;
    let fraction: i128 = format!("{decimals:0<9}")[..9].parse().ok()?;
    let whole_seconds = (ms - fraction / 1_000_000).div_euclid(1_000);
    Some(whole_seconds * 1_000_000_000 + fraction)
}

/// Rewrites the times in a JSON file's values that the encoder alone would refuse, or read in another way.
pub struct JsonTimeFields {
    /// The fields that are times or contain any, by their [`path_key`].
    fields: BTreeMap<String, SchemaColumn>,
    times: TimeFieldReader,
}

impl JsonTimeFields {
    /// `None` unless the file is JSON and the schema has times. `sample` shows the date order of records that
    /// have no survey, such as a start file's own.
    pub fn new(
        reading: &FileReadSettings,
        schema: &[SchemaColumn],
        sample: &[FileRecord],
    ) -> Option<JsonTimeFields> {
        let times = Vec::from_iter(schema.iter().filter(|field| is_time(field.cell_type)));
        if times.is_empty()
            || !matches!(
                reading.format,
                Some(FileFormat::JsonLines | FileFormat::JsonArray)
            )
        {
            return None;
        }

        let paths = times
            .iter()
            .flat_map(|time| (1..=time.path.len()).map(|len| &time.path[..len]));
        let paths = BTreeSet::from_iter(paths);
        let needed = schema
            .iter()
            .filter(|field| paths.contains(&field.path[..]));

        // Protobuf's fields may also be named in camel case, unless another field has that name.
        let mut fields = BTreeMap::new();
        for field in needed {
            let (name, outer) = field.path.split_last()?;
            let alias = protobuf_camel_case(name, false);
            let has_alias = |other: &SchemaColumn| other.path.split_last() == Some((&alias, outer));
            if !schema.iter().any(has_alias) {
                fields.insert(path_key(outer, &alias), field.clone());
            }
            fields.insert(path_key(outer, name), field.clone());
        }
        let mut json_times = JsonTimeFields {
            fields,
            times: TimeFieldReader::new(reading)?,
        };

        let paths = json_times.fields.keys();
        let time_names = BTreeSet::from_iter(paths.filter_map(|path| path.rsplit('.').next()));
        let has_name = |name: &str| time_names.contains(name);
        json_times.times.follow_survey(reading, has_name);

        let mut texts = Vec::new();
        for object in sample.iter().filter_map(typed_object) {
            _ = json_times.rewrite(&[], object, &mut |_, _, json| {
                texts.push(json::unquote(json));
                Ok(None)
            });
        }
        json_times.times.infer_order(&texts);
        Some(json_times)
    }

    pub fn convert(
        &self,
        record: &mut FileRecord,
        warnings: &mut TimeWarnings,
    ) -> Result<(), RecordFormatError> {
        let Some(object) = typed_object(record) else {
            return Ok(());
        };
        let rewritten = self.rewrite(&[], object, &mut |name, field, json| {
            let Some(text) = self.text_to_read(name, field, json) else {
                return Ok(None);
            };
            self.times
                .warn_of_assumptions(field, json, record.line, warnings);
            let read = self.times.read(name, field, &text);
            read.map(Some)
                .map_err(|error| error.in_column(name).at(record.line))
        })?;

        if let Some(object) = rewritten {
            record.value = Some(object.into_bytes());
        }
        Ok(())
    }

    /// `None` if the encoder reads this JSON as the import would, or if it is a count of the field's own units.
    fn text_to_read(&self, name: &str, field: &SchemaColumn, json: &str) -> Option<String> {
        let text = if json.starts_with('"') {
            json::unquote(json)
        } else {
            json.to_owned()
        };
        if is_bare_number(&text) {
            return (!self.times.is_own_count(name, field, &text)).then_some(text);
        }
        if !json.starts_with('"') || text.is_empty() {
            return None;
        }

        let is_read_alike = Pieces::parse(&text).is_ok_and(|written| match field.cell_type {
            CellType::Date => written.time().is_none(),
            _ => written.offset().is_some() || self.times.dates.zone == TimeZone::UTC,
        });
        (!is_read_alike).then_some(text)
    }

    /// The object with the times that `replace` has changed; `None` if it has changed none.
    fn rewrite(
        &self,
        outer: &[String],
        object: &str,
        replace: &mut dyn FnMut(&str, &SchemaColumn, &str) -> RewrittenJson,
    ) -> RewrittenJson {
        let members = json::borrowed_members(object);
        let mut changed = BTreeMap::new();
        for (index, (name, json)) in members.iter().enumerate() {
            let new = match self.fields.get(&path_key(outer, name)) {
                Some(field) if is_time(field.cell_type) => replace(name, field, json)?,
                Some(field) if json.starts_with('{') => self.rewrite(&field.path, json, replace)?,
                _ => None,
            };
            changed.extend(new.map(|new| (index, new)));
        }
        if changed.is_empty() {
            return Ok(None);
        }

        let members = members.iter().enumerate().map(|(index, (name, json))| {
            let json = changed.get(&index).map_or(*json, String::as_str);
            format!("{}:{json}", json::quoted(name))
        });
        Ok(Some(format!("{{{}}}", Vec::from_iter(members).join(","))))
    }
}

type RewrittenJson = Result<Option<String>, RecordFormatError>;

fn path_key(outer: &[String], name: &str) -> String {
    [&outer.join("."), ".", name].concat()
}

/// A record's value if it is a valid object. That of an export is already in the encoder's form, and has a checksum.
fn typed_object(record: &FileRecord) -> Option<&str> {
    if record.stored_as[RecordPart::Value as usize].is_some() {
        return None;
    }
    let text = str::from_utf8(record.value.as_deref()?).ok()?.trim();
    (text.starts_with('{') && json::check(text, 0).is_ok()).then_some(text)
}
