//! Tests of reading real-world files and of round trips.

mod chunks;
mod decoded;
mod dumps;
mod guesses;
mod lines;
mod mistakes;
mod real_world;
mod round_trip;
mod schema_rows;
mod templates;
mod times;
mod whole_file;

use klar_model::{ColumnUse, DateConvention, FileFormat, FileReadSettings, ImportColumn};

use super::*;

fn sampled(name: &str, bytes: impl AsRef<[u8]>) -> FormatSample {
    let sample = sample(name, bytes.as_ref(), true, &FileReadSettings::default());
    sample.unwrap_or_else(|wrong| panic!("{name}: {wrong}"))
}

/// Like [`sampled`], for a file that may be longer than its beginning.
fn sampled_whole(name: &str, file: &[u8]) -> FormatSample {
    let sample = FileReadOptions::default().sample_file(&FileInput::from_bytes(name, file));
    sample.unwrap_or_else(|wrong| panic!("{name}: {wrong}"))
}

fn with_date_order(order: DateConvention) -> FileReadOptions {
    let mut options = FileReadOptions::default();
    options.reading.date_order = Some(order);
    options
}

/// Key and value of each record; what could not be read is its message.
fn shown(sample: &FormatSample) -> Vec<String> {
    let text = |bytes: &Option<Vec<u8>>| match bytes {
        Some(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        None => "null".to_owned(),
    };
    let records = sample.records.iter();
    let records = records.map(|r| format!("{} = {}", text(&r.key), text(&r.value)));
    records
        .chain(sample.error.iter().map(RecordFormatError::to_string))
        .collect()
}

fn uses(sample: &FormatSample) -> Vec<(&str, ColumnUse)> {
    let columns = sample.reading.columns.iter().flatten();
    columns
        .map(|column| (column.name.as_str(), column.is))
        .collect()
}

/// All records and errors of a file that is fed in chunks of this size.
fn read(
    reading: &FileReadSettings,
    file: &[u8],
    piece: usize,
) -> Vec<Result<FileRecord, RecordFormatError>> {
    let mut reader = RecordReader::new(reading);
    let mut found = Vec::new();
    for piece in file.chunks(piece.max(1)) {
        reader.feed(piece);
        found.extend(std::iter::from_fn(|| reader.next()));
    }
    reader.finish();
    found.extend(std::iter::from_fn(|| reader.next()));
    found
}
