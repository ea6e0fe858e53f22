//! Gives the cells of a table the types that a schema has for their fields. A table has only text, so `5` and `TRUE`
//! would otherwise fit no number and no boolean.

use std::borrow::Cow;
use std::collections::BTreeMap;

use klar_model::{ColumnUse, FileFormat, FileReadSettings, RecordPart};
use klar_schema::{CellType, SchemaColumn};

use super::field_columns::nest;
use super::numbers::NumberFormat;
use super::time_columns::is_recent_serial;
use super::time_fields::{TimeFieldReader, is_time};
use super::{CellMeaning, FileRecord, RecordFormatError, TimeWarnings, json, names};

/// How the `COPY` of PostgreSQL and the dumps of MySQL write null.
const SQL_NULL: &str = "\\N";

/// Converts the values that were built from a table's columns.
pub struct TypedTable {
    /// The fields by the names of their columns.
    fields: BTreeMap<String, SchemaColumn>,
    numbers: NumberFormat,
    times: TimeFieldReader,
    is_for_value_format: bool,
}

impl TypedTable {
    /// `None` unless the file is a table whose columns become the members of the value.
    pub fn new(reading: &FileReadSettings, schema: &[SchemaColumn]) -> Option<TypedTable> {
        let columns = reading.columns.as_deref()?;
        let has_value = columns.iter().any(|column| column.is == ColumnUse::Value);
        if reading.format != Some(FileFormat::Table) || has_value {
            return None;
        }
        let dotted = schema.iter().map(|field| (field.path.join("."), field));
        let exact: BTreeMap<String, &SchemaColumn> = dotted.collect();
        // A name that resembles two fields stands for neither.
        let mut similar = BTreeMap::new();
        for (name, field) in &exact {
            let entry = similar.entry(names::normalize(name));
            entry
                .and_modify(|known| *known = None)
                .or_insert(Some(*field));
        }
        let fields = columns.iter().filter_map(|column| {
            let alike = || *similar.get(&names::normalize(&column.name))?;
            let field = exact.get(&column.name).copied().or_else(alike)?;
            Some((column.name.clone(), field.clone()))
        });
        let fields: BTreeMap<String, SchemaColumn> = fields.collect();
        let cell_type = |name: &str| fields.get(name).map(|field| field.cell_type);
        let mut times = TimeFieldReader::new(reading)?;
        times.follow_survey(reading, |name| cell_type(name).is_some_and(is_time));
        Some(TypedTable {
            numbers: NumberFormat::of(reading, |name| cell_type(name) == Some(CellType::Number)),
            fields,
            times,
            is_for_value_format: false,
        })
    }

    /// Keeps two rules that imports with a value format have been released with: an empty cell of a text field is an
    /// empty string unless the table's quotes say otherwise, and a number in a time field counts the field's own units.
    pub fn for_value_format(mut self) -> TypedTable {
        self.is_for_value_format = true;
        self
    }

    fn is_own_count(&self, name: &str, field: &SchemaColumn, text: &str) -> bool {
        // In a table, a spreadsheet's date is far more likely than a day after 2069.
        let may_be_serial = field.cell_type == CellType::Date && is_recent_serial(text);
        self.is_for_value_format
            && is_time(field.cell_type)
            && !may_be_serial
            && self.times.is_own_count(name, field, text)
    }

    /// Converts a record's value. A column that is no field of the schema stays as it is.
    pub fn convert(
        &self,
        record: &mut FileRecord,
        warnings: &mut TimeWarnings,
    ) -> Result<(), RecordFormatError> {
        let Some(Ok(value)) = record.value.as_deref().map(str::from_utf8) else {
            return Ok(());
        };
        let members = json::borrowed_members(value);
        let empty = record.cell_meanings.iter();
        let empty = BTreeMap::from_iter(empty.map(|(column, meaning)| (&**column, *meaning)));
        let is_export = record.stored_as[RecordPart::Value as usize].is_some();

        let mut fields: Vec<(Cow<'_, [String]>, _)> = Vec::with_capacity(members.len());
        for (name, json) in &members {
            let Some(field) = self.fields.get(&**name) else {
                fields.push((Cow::Owned(vec![name.to_string()]), Cow::Borrowed(*json)));
                continue;
            };
            let path = Cow::Borrowed(&field.path[..]);
            if self.is_own_count(name, field, json.trim_matches('"')) {
                fields.push((path, Cow::Borrowed(*json)));
                continue;
            }

            let typed = self.typed(name, field, json, empty.get(&**name).copied(), is_export);
            let typed = typed.map_err(|error| error.in_column(name).at(record.line))?;
            fields.extend(typed.map(|json| (path, json)));
            self.times
                .warn_of_assumptions(field, json, record.line, warnings);
        }
        let fields = Vec::from_iter(fields.iter().map(|(path, json)| (&**path, &**json)));
        let value = nest(fields).map_err(|error| error.at(record.line))?;
        record.value = Some(value.into_bytes());
        Ok(())
    }

    /// The JSON for a cell; `None` leaves the field to its default.
    fn typed<'a>(
        &self,
        name: &str,
        field: &SchemaColumn,
        json: &'a str,
        empty: Option<CellMeaning>,
        is_export: bool,
    ) -> Result<Option<Cow<'a, str>>, RecordFormatError> {
        let text = if json == "null" {
            Cow::Borrowed("")
        } else if json.starts_with('"') {
            json::unquoted(json)
        } else {
            // The user has made this column a number.
            return Ok(Some(json.into()));
        };
        let is_empty_string = match (field.cell_type, empty) {
            (CellType::Text | CellType::Bytes, Some(meaning)) => {
                meaning == CellMeaning::EmptyString
            }
            (CellType::Text, None) => self.is_for_value_format,
            _ => false,
        };
        let is_null = text == SQL_NULL
            || empty == Some(CellMeaning::Null)
            || text.is_empty() && !is_empty_string;
        if field.is_nullable && is_null {
            return Ok(Some("null".into()));
        }

        Ok(Some(match field.cell_type {
            CellType::Text if json != "null" => json.into(),
            CellType::Text => "\"\"".into(),
            CellType::Bytes if is_empty_string => "\"\"".into(),
            _ if text.is_empty() => return Ok(None),
            CellType::Bytes if is_export => json.into(),
            CellType::Bytes => bytes(&text)?.into(),
            CellType::Number if json::NON_FINITE.contains(&&*text) => json.into(),
            CellType::Number => match text {
                Cow::Borrowed(text) => self.number(text)?,
                Cow::Owned(text) => self.number(&text)?.into_owned().into(),
            },
            CellType::Boolean => boolean(&text)?.into(),
            CellType::Timestamp(_) | CellType::LocalTimestamp | CellType::Date => {
                self.times.read(name, field, &text)?.into()
            }
            CellType::Other if text.starts_with(['{', '[']) => {
                json::check(&text, 1)?;
                text
            }
            CellType::Other if json::check(&text, 1).is_ok() => text,
            CellType::Other => json.into(),
        }))
    }

    /// The parser's remedy offers to keep the column as text, which the schema rules out.
    fn number<'a>(&self, text: &'a str) -> Result<Cow<'a, str>, RecordFormatError> {
        self.numbers.parse(text).map_err(|mut error| {
            if error.setting.is_none() {
                "write a number such as -1234.5".clone_into(&mut error.remedy);
            }
            error
        })
    }
}

/// Databases export bytes as `0xA1B2`, which the encoder takes as `\xA1B2`.
fn bytes(text: &str) -> Result<String, RecordFormatError> {
    let digits = text.strip_prefix("0x").or(text.strip_prefix("0X"));
    let is_hex = |digits: &&str| {
        digits.len().is_multiple_of(2) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let Some(digits) = digits.filter(is_hex) else {
        // The cell may name the branch of a union.
        let is_object = text.starts_with('{') && json::check(text, 1).is_ok();
        return Ok(if is_object {
            text.to_owned()
        } else {
            json::quoted(text)
        });
    };

    if text.len().is_multiple_of(4) {
        let remedy = "write \\x instead of 0x for hex, or append = for base64";
        return Err(RecordFormatError::new(text, "can be hex or base64", remedy));
    }
    Ok(json::quoted(&format!("\\x{digits}")))
}

fn boolean(text: &str) -> Result<&'static str, RecordFormatError> {
    match text.trim().to_lowercase().as_str() {
        "true" | "t" | "yes" | "1" => Ok("true"),
        "false" | "f" | "no" | "0" => Ok("false"),
        _ => Err(RecordFormatError::new(
            text,
            "is not a boolean",
            "write true or false",
        )),
    }
}
