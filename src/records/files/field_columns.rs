//! The columns of a decoded table, such as `value.customer.city`: splits JSON into their cells, and joins the cells
//! again.
//!
//! A cell says what type it has, so the table reads back without a schema. It is empty if the field is absent, and has
//! an apostrophe before text that would be taken for JSON. An export never mixes text with numbers or booleans in one
//! column, so an import can refuse a mixed one, whose types are unknown.

use std::borrow::Cow;
use std::collections::BTreeMap;

use klar_model::CellHabit;
use klar_schema::CellType;

use super::{RecordFormatError, json};

/// The most columns for the fields of a key, and likewise of a value.
const MAX_FIELD_COLUMNS: usize = 256;
/// An object that is nested more deeply stays in one cell.
pub const MAX_COLUMN_DEPTH: usize = 8;
const USUAL_NAME_BYTES: usize = 64;

/// Most cells are a part of their record's JSON.
pub type TableCell<'a> = Cow<'a, str>;

/// A field's names from the root, with its JSON.
pub type NestedField<'a> = (&'a [String], String);

/// The columns for the fields of keys, or for those of values.
pub struct FieldColumns {
    part: &'static str,
    names: Vec<String>,
    positions: BTreeMap<String, usize>,
    /// By position: whether the column is for text, as its first text, number or boolean shows.
    is_for_text: Vec<Option<bool>>,
}

impl FieldColumns {
    /// `part` is `key` or `value`.
    pub fn new(part: &'static str) -> FieldColumns {
        FieldColumns {
            part,
            names: Vec::new(),
            positions: BTreeMap::new(),
            is_for_text: Vec::new(),
        }
    }

    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Adds the columns that this key or value needs.
    pub fn extend(&mut self, json: &str) {
        self.add(self.part.to_owned(), json, 0);
    }

    fn add(&mut self, name: String, json: &str, depth: usize) {
        if let Some(members) = split_object(json, depth) {
            for (member, json) in members {
                self.add(format!("{name}.{member}"), json, depth + 1);
            }
        } else if let Some(position) = self.positions.get(&name) {
            let known = &mut self.is_for_text[*position];
            *known = known.or(is_text(json));
        } else if depth > 0 && self.names.len() < MAX_FIELD_COLUMNS {
            self.positions.insert(name.clone(), self.names.len());
            self.names.push(name);
            self.is_for_text.push(is_text(json));
        }
    }

    /// Fills one cell for each column, and returns the JSON that an import builds from them. The cells stay empty if
    /// the key or value has no fields, or one that suits no column.
    pub fn fill<'a>(&mut self, json: &'a str, cells: &mut [TableCell<'a>]) -> Option<Cow<'a, str>> {
        let mut placement = FieldPlacement {
            name: String::with_capacity(USUAL_NAME_BYTES),
            fields: Vec::with_capacity(self.names.len()),
            repeats_object: false,
        };
        placement.name += self.part;

        let is_filled =
            self.place(&mut placement, json, 0) && self.write_cells(&placement.fields, cells);
        let is_in_order = placement.fields.is_sorted_by_key(|(position, _)| *position);
        let joined = if !is_filled {
            None
        } else if is_in_order && !placement.repeats_object && !json.contains("\\u") {
            Some(json.into())
        } else {
            self.read_back(cells).map(Cow::Owned)
        };

        if joined.is_none() {
            cells.fill(TableCell::default());
        }
        joined
    }

    fn write_cells<'a>(
        &mut self,
        fields: &[(usize, &'a str)],
        cells: &mut [TableCell<'a>],
    ) -> bool {
        fields.iter().all(|&(position, json)| {
            let has_type = is_text(json)
                .is_none_or(|found| *self.is_for_text[position].get_or_insert(found) == found);
            // JSON may repeat a name.
            has_type && std::mem::replace(&mut cells[position], to_cell(json)).is_empty()
        })
    }

    /// The JSON that an import builds from these cells. Its fields are in the order of the columns.
    fn read_back(&self, cells: &[TableCell<'_>]) -> Option<String> {
        let filled = self
            .names
            .iter()
            .zip(cells)
            .filter(|(_, cell)| !cell.is_empty());
        let (paths, values): (Vec<_>, Vec<_>) = filled
            .map(|(name, cell)| (field_path(name), from_cell(cell)))
            .unzip();
        nest(paths.iter().map(Vec::as_slice).zip(values).collect()).ok()
    }

    /// Finds the columns for each member of `json`, or else one for all of it. Returns false if there are none.
    fn place<'a>(&self, placement: &mut FieldPlacement<'a>, json: &'a str, depth: usize) -> bool {
        let name_len = placement.name.len();
        let placed = placement.fields.len();
        if let Some(members) = split_object(json, depth) {
            let has_columns = members.iter().all(|(member, json)| {
                let namesakes = || members.iter().filter(|(other, _)| other == member).count();
                placement.repeats_object =
                    placement.repeats_object || json.starts_with('{') && namesakes() > 1;

                placement.name.truncate(name_len);
                placement.name.extend([".", &**member]);
                self.place(placement, json, depth + 1)
            });
            if has_columns {
                return true;
            }
            placement.name.truncate(name_len);
            placement.fields.truncate(placed);
        }

        // Most records have their fields in the order of the columns.
        let next = placement.fields.last().map_or(0, |(last, _)| last + 1);
        let position = if self.names.get(next) == Some(&placement.name) {
            Some(next)
        } else {
            self.positions.get(&placement.name).copied()
        };
        placement
            .fields
            .extend(position.map(|position| (position, json)));
        position.is_some()
    }
}

/// The columns that the fields of one key or value go into.
struct FieldPlacement<'a> {
    /// The column of the current field.
    name: String,
    /// Each field's position and JSON.
    fields: Vec<(usize, &'a str)>,
    /// Whether an object shares its name with another member, so that an import would merge or refuse them.
    repeats_object: bool,
}

/// Counts the types of the cells in one column of a decoded table.
#[derive(Clone, Default)]
pub struct CellTypeCounts {
    texts: u64,
    others: u64,
}

impl CellTypeCounts {
    pub fn add(&mut self, cell: &str) {
        if cell.is_empty() {
            return;
        }
        match is_text(&from_cell(cell)) {
            Some(true) => self.texts += 1,
            Some(false) => self.others += 1,
            None => {}
        }
    }

    /// `None` unless the column has numbers or booleans.
    pub fn habit(&self) -> Option<CellHabit> {
        match (self.texts, self.others) {
            (_, 0) => None,
            (0, _) => Some(CellHabit::NoText),
            _ => Some(CellHabit::SomeText),
        }
    }
}

/// The type of valid JSON; `None` for null, objects and arrays.
pub fn scalar_type(json: &str) -> Option<CellType> {
    match json.bytes().next()? {
        b'"' => Some(CellType::Text),
        b't' | b'f' => Some(CellType::Boolean),
        b'-' | b'0'..=b'9' => Some(CellType::Number),
        _ => None,
    }
}

fn is_text(json: &str) -> Option<bool> {
    scalar_type(json).map(|found| found == CellType::Text)
}

/// The members of an object, if each of their names survives as a part of a column's name.
fn split_object(json: &str, depth: usize) -> Option<Vec<(Cow<'_, str>, &str)>> {
    if !json.starts_with('{') || depth >= MAX_COLUMN_DEPTH {
        return None;
    }
    let is_word = |word: &str| {
        !word.is_empty()
            && !word.contains(|c: char| c == '.' || c.is_whitespace() || c.is_control())
    };
    let is_plain = |name: &str| is_word(name) || name.split(' ').all(is_word);

    let members = json::borrowed_members(json);
    (!members.is_empty() && members.iter().all(|(name, _)| is_plain(name))).then_some(members)
}

fn to_cell(json: &str) -> TableCell<'_> {
    if !json.starts_with('"') {
        return json.into();
    }
    let text = json::unquoted(json);
    if is_marked(&text) {
        format!("'{text}").into()
    } else {
        text
    }
}

/// The JSON of a cell that is not empty.
pub fn from_cell(cell: &str) -> String {
    match cell.strip_prefix('\'').filter(|text| is_marked(text)) {
        Some(text) => json::quoted(text),
        None => as_literal(cell).unwrap_or_else(|| json::quoted(cell)),
    }
}

fn is_marked(text: &str) -> bool {
    needs_apostrophe(text) || as_literal(text).is_some()
}

/// Spreadsheets save `true` and `false` in capitals.
fn as_literal(text: &str) -> Option<String> {
    if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
        return Some(text.to_ascii_lowercase());
    }

    // Most text is ruled out without the cost of an error's message.
    let trimmed = text.trim_ascii();
    let may_be_json = match trimmed.as_bytes() {
        [b'"' | b'{' | b'[', ..] | b"true" | b"false" | b"null" => true,
        [b'-' | b'0'..=b'9', ..] => klar_decode::is_number(trimmed),
        _ => false,
    };
    (may_be_json && json::check(text, 0).is_ok()).then(|| json::compact(text))
}

/// Whether a table has an apostrophe before this text, wherever it stands.
pub fn needs_apostrophe(text: &str) -> bool {
    let is_blank = |c: char| c.is_whitespace() || c.is_control();
    let is_formula = |c: char| "=+-@＝＋－＠".contains(c);
    text.is_empty()
        || text.starts_with(['\'', '\t', '\r', '\n'])
        || text.trim_start_matches(is_blank).starts_with(is_formula)
}

/// The names of the field that a column such as `value.customer.city` holds; empty for other columns.
pub fn field_path(column: &str) -> Vec<String> {
    let path = column
        .strip_prefix("value.")
        .or_else(|| column.strip_prefix("key."));
    let names = path
        .into_iter()
        .flat_map(|path| path.splitn(MAX_COLUMN_DEPTH, '.'));
    names.map(str::to_owned).collect()
}

/// Builds the object that has these fields. No path may be empty.
pub fn nest(fields: Vec<(&[String], impl AsRef<str>)>) -> Result<String, RecordFormatError> {
    let sizes = fields
        .iter()
        .map(|(path, json)| path[0].len() + json.as_ref().len() + 4);
    let mut object = String::with_capacity(sizes.sum::<usize>() + 1);

    if is_flat(&fields) {
        for (path, json) in &fields {
            object.push(if object.is_empty() { '{' } else { ',' });
            json::push_quoted(&mut object, &path[0]);
            object.push(':');
            object.push_str(json.as_ref());
        }
        object.push('}');
        return Ok(object);
    }

    let placed = fields.iter().map(|(path, json)| (0, *path, json.as_ref()));
    push_object(&mut object, &mut Vec::from_iter(placed))?;
    Ok(object)
}

/// Whether these are a few fields that are each a separate member, as in most rows. They need no grouping.
fn is_flat(fields: &[(&[String], impl AsRef<str>)]) -> bool {
    const MAX_COMPARED_FIELDS: usize = 32;

    let is_own_member = |at: usize| {
        let path = fields[at].0;
        path.len() == 1 && fields[..at].iter().all(|earlier| earlier.0[0] != path[0])
    };
    (1..=MAX_COMPARED_FIELDS).contains(&fields.len()) && (0..fields.len()).all(is_own_member)
}

/// Each field comes with room for the position of its member. Members are in the order of their first fields.
fn push_object(
    object: &mut String,
    fields: &mut [(usize, &[String], &str)],
) -> Result<(), RecordFormatError> {
    let mut positions = BTreeMap::new();
    for field in fields.iter_mut() {
        let path = field.1;
        let next = positions.len();
        field.0 = *positions.entry(&path[0]).or_insert(next);
    }
    fields.sort_by_key(|(position, ..)| *position);

    object.push('{');
    for member in fields.chunk_by_mut(|one, next| one.0 == next.0) {
        let (position, path, json) = member[0];
        if position > 0 {
            object.push(',');
        }
        json::push_quoted(object, &path[0]);
        object.push(':');

        if member.iter().all(|(_, path, _)| path.len() > 1) {
            for field in member.iter_mut() {
                field.1 = &field.1[1..];
            }
            push_object(object, member)?;
        } else if member.len() == 1 {
            object.push_str(json);
        } else {
            let why = "is a field that two columns set";
            return Err(RecordFormatError::new(&path[0], why, "empty one of them"));
        }
    }
    object.push('}');
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_that_began_with_nulls_takes_the_type_of_its_first_value() {
        let mut columns = FieldColumns::new("value");
        columns.add("value".to_owned(), r#"{"code":null}"#, 0);

        assert_eq!(cells(&mut columns, r#"{"code":"a"}"#).unwrap().0, ["a"]);
        assert_eq!(cells(&mut columns, r#"{"code":7}"#), None);
    }

    /// The cells, and the JSON that an import builds from them.
    fn cells<'a>(
        columns: &mut FieldColumns,
        json: &'a str,
    ) -> Option<(Vec<TableCell<'a>>, String)> {
        let mut cells = vec![TableCell::default(); columns.names().len()];
        let joined = columns.fill(json, &mut cells)?;
        assert_eq!(columns.read_back(&cells).as_deref(), Some(&*joined));
        Some((cells, joined.into_owned()))
    }

    #[test]
    fn the_joined_json_is_what_an_import_builds() {
        let mut columns = FieldColumns::new("value");
        columns.extend(r#"{"a":1}"#);
        columns.extend(r#"{"a":{"x":1,"y":"t"},"b":"t"}"#);

        let ordered = r#"{"a":{"x":1,"y":"1e5"},"b":" null"}"#;
        for (json, joined) in [
            (ordered, Some(ordered)),
            (r#"{"b":"t","a":1}"#, Some(r#"{"a":1,"b":"t"}"#)),
            (
                r#"{"a":{"x":1},"a":{"y":"t"}}"#,
                Some(r#"{"a":{"x":1,"y":"t"}}"#),
            ),
            (r#"{"a":1,"a":{"x":1}}"#, None),
            (r#"{"b":"t","b":"u"}"#, None),
            (r#"{"c":1}"#, None),
        ] {
            let found = cells(&mut columns, json).map(|(_, joined)| joined);
            assert_eq!(found.as_deref(), joined, "{json}");
        }
    }
}
