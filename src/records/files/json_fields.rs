//! The types of a JSON topic's fields, nested ones included.
//!
//! A cell of a table gets the type that the user chose, else its field's in the topic, else its column's. It is refused
//! where it cannot have that type, or where nothing settles one. Typed JSON is never changed, only checked.

use std::collections::{BTreeMap, BTreeSet};

use klar_model::{CellHabit, ColumnUse, FileFormat, FileReadSettings, UnquotedType, WriteDoubt};
use klar_schema::{CellType, SchemaColumn};

use super::expectation::{is_json, is_nearly_all};
use super::field_columns::{MAX_COLUMN_DEPTH, field_path, scalar_type};
use super::typed_table::TypedTable;
use super::{FileRecord, RecordFormatError, TimeWarnings, excerpt, json, names};

#[derive(Debug, Clone, Default)]
pub(super) struct JsonFieldTypes {
    /// By their paths. Objects and arrays are [`CellType::Other`].
    types: BTreeMap<Vec<String>, CellType>,
}

impl JsonFieldTypes {
    /// The fields that have text in all of these values, or another type in nearly all. A null says nothing about the type.
    pub fn of(values: &[Vec<u8>]) -> JsonFieldTypes {
        let mut fields = BTreeMap::<Vec<String>, Vec<CellType>>::new();
        for value in values.iter().filter(|value| is_json(value)) {
            visit_fields(value, &mut |path, json| {
                if json != "null" {
                    let found = scalar_type(json).unwrap_or(CellType::Other);
                    fields.entry(path.to_vec()).or_default().push(found);
                }
            });
        }

        let types = fields.into_iter().filter_map(|(path, found)| {
            let count = |wanted: CellType| found.iter().filter(|one| **one == wanted).count();
            if count(CellType::Text) == found.len() {
                return Some((path, CellType::Text));
            }

            let mut others = [CellType::Number, CellType::Boolean, CellType::Other].into_iter();
            let usual = others.find(|wanted| is_nearly_all(count(*wanted), found.len()))?;
            Some((path, usual))
        });
        JsonFieldTypes {
            types: types.collect(),
        }
    }

    /// Whether each of the other's fields has the same type here.
    pub fn includes(&self, other: &JsonFieldTypes) -> bool {
        let mut fields = other.types.iter();
        fields.all(|(path, found)| self.types.get(path) == Some(found))
    }

    /// The fields in which this valid JSON has text instead of numbers, or else those that should have booleans.
    /// `chosen_text` has the fields in which the user wants text.
    pub fn quoted_in(
        &self,
        value: &[u8],
        chosen_text: &BTreeSet<String>,
    ) -> Option<(UnquotedType, Vec<String>)> {
        if self.types.is_empty() {
            return None;
        }

        let mut numbers = Vec::new();
        let mut booleans = Vec::new();
        visit_fields(value, &mut |path, json| {
            if !json.starts_with('"') {
                return;
            }
            match self.types.get(path) {
                Some(CellType::Number) => numbers.push(path.join(".")),
                Some(CellType::Boolean) => booleans.push(path.join(".")),
                _ => {}
            }
        });
        numbers.retain(|name| !chosen_text.contains(name));
        booleans.retain(|name| !chosen_text.contains(name));

        let found = [
            (UnquotedType::Number, numbers),
            (UnquotedType::Boolean, booleans),
        ];
        found.into_iter().find(|(_, names)| !names.is_empty())
    }

    /// The field that a column such as `customer.city` stands for, unless its cells are right as they are.
    fn field_of(&self, column: &str, is_chosen_text: bool) -> Option<SchemaColumn> {
        let mut path = vec![column.to_owned()];
        if !self.types.contains_key(&path) {
            path = Vec::from_iter(column.splitn(MAX_COLUMN_DEPTH, '.').map(str::to_owned));
        }
        let is_nested = path.len() > 1 && self.types.get(&path[..1]) == Some(&CellType::Other);
        let cell_type = match self.types.get(&path) {
            Some(in_topic) if !is_chosen_text => *in_topic,
            _ => CellType::Text,
        };

        let is_text = cell_type == CellType::Text;
        (is_nested || !is_text).then_some(SchemaColumn {
            path,
            cell_type,
            is_nullable: !is_text,
        })
    }
}

/// Gives the cells of one table the types of a JSON topic. The default changes nothing.
#[derive(Default)]
pub(super) struct JsonCells {
    /// For a plain table, whose cells are all text.
    table: Option<TypedTable>,
    /// For a decoded table: the topic's text fields whose columns have numbers or booleans.
    text_fields: BTreeSet<Vec<String>>,
    /// The columns of a plain table that stay text, whatever the topic has.
    pub chosen_text: BTreeSet<String>,
    /// A column of a decoded table whose type nothing settles.
    pub doubt: Option<WriteDoubt>,
}

impl JsonCells {
    pub fn new(reading: &FileReadSettings, topic: &JsonFieldTypes) -> JsonCells {
        let mut cells = JsonCells::default();
        if reading.format != Some(FileFormat::Table) {
            return cells;
        }

        let columns = reading.columns.as_deref().unwrap_or_default();
        if !names::is_decoded_table(columns.iter().map(|column| column.name.as_str())) {
            cells.chosen_text.clone_from(&reading.text_columns);
            let fields = columns.iter().filter_map(|column| {
                topic.field_of(&column.name, reading.text_columns.contains(&column.name))
            });
            let fields = Vec::from_iter(fields);
            if !fields.is_empty() {
                cells.table = TypedTable::new(reading, &fields);
            }
            return cells;
        }

        for column in columns
            .iter()
            .filter(|column| matches!(column.is, ColumnUse::Key | ColumnUse::Value))
        {
            let has = |habit| reading.has_habit(&column.name, habit);
            let path = field_path(&column.name);
            let in_topic = match column.is {
                ColumnUse::Value => topic.types.get(&path),
                _ => None,
            };
            match in_topic {
                Some(CellType::Text) if has(CellHabit::NoText) || has(CellHabit::SomeText) => {
                    cells.text_fields.insert(path);
                }
                None if has(CellHabit::SomeText) => {
                    let column = excerpt(&column.name);
                    cells.doubt = Some(WriteDoubt::MixedColumn { column });
                }
                _ => {}
            }
        }
        cells
    }

    /// Whether the topic makes anything but text of a plain table's cells.
    pub fn has_typed_columns(&self) -> bool {
        self.table.is_some()
    }

    /// # Errors
    /// A cell cannot have its field's type.
    pub fn convert(&self, record: &mut FileRecord) -> Result<(), RecordFormatError> {
        if let Some(table) = &self.table {
            return table.convert(record, &mut TimeWarnings::default());
        }
        let Some(value) = record.value.as_mut() else {
            return Ok(());
        };
        if self.text_fields.is_empty() || !is_json(value) {
            return Ok(());
        }

        // Only quotes are added, so that everything else keeps its bytes.
        let mut quoted = Vec::new();
        let mut copied = 0;
        visit_fields(value, &mut |path, json| {
            let is_unquoted = matches!(
                scalar_type(json),
                Some(CellType::Number | CellType::Boolean)
            );
            if is_unquoted && self.text_fields.contains(path) {
                let start = json.as_ptr().addr() - value.as_ptr().addr();
                quoted.extend_from_slice(&value[copied..start]);
                quoted.extend_from_slice(json::quoted(json).as_bytes());
                copied = start + json.len();
            }
        });
        quoted.extend_from_slice(&value[copied..]);
        *value = quoted;
        Ok(())
    }
}

/// Calls `visit` with the path and the text of each field of valid JSON, in their order. Arrays are not entered.
fn visit_fields(value: &[u8], visit: &mut impl FnMut(&[String], &str)) {
    fn enter(json: &str, path: &mut Vec<String>, visit: &mut impl FnMut(&[String], &str)) {
        if !json.starts_with('{') || path.len() == MAX_COLUMN_DEPTH {
            return;
        }
        let depth = path.len();
        path.push(String::new());
        for (name, member) in json::borrowed_members(json) {
            path[depth].clear();
            path[depth].push_str(&name);
            visit(path, member);
            enter(member, path, visit);
        }
        path.pop();
    }

    if let Ok(json) = str::from_utf8(value.trim_ascii()) {
        enter(json, &mut Vec::new(), visit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_only_where_nearly_all_values_have_another_type() {
        let usual = r#"{"qty": -1, "bill": {"paid": true}, "zip": "07", "tip": null, "id": 1}"#;
        let other = r#"{"qty": 2.5, "tip": 3, "id": "x"}"#;
        let stray = r#"{"qty": "7"}"#;
        let values = [usual, usual, usual, other, stray, "[1]", "{oops"];
        let fields = JsonFieldTypes::of(&values.map(Vec::from));
        let quoted_in = |value: &[u8]| fields.quoted_in(value, &BTreeSet::new());

        let texts = br#" {"qty":"42","zip":"1","tip":"","id":"2","new":"3"} "#;
        let numbers = vec!["qty".to_owned(), "tip".to_owned()];
        assert_eq!(quoted_in(texts), Some((UnquotedType::Number, numbers)));
        let booleans = vec!["bill.paid".to_owned()];
        assert_eq!(
            quoted_in(br#"{"bill":{"paid":"t"}}"#),
            Some((UnquotedType::Boolean, booleans))
        );
        for harmless in [usual, other, r#"{"qty":null}"#, r#"["qty","1"]"#] {
            assert_eq!(quoted_in(harmless.as_bytes()), None, "{harmless}");
        }
    }
}
