//! Files as people have them, and records that come back as they were.

mod dumps;
mod guesses;
mod mistakes;
mod people;
mod pieces;
mod round_trip;

use klar_inspect::{Column, ColumnUse, DateOrder, FileFormat, FileReading};

use super::*;

fn sampled(name: &str, bytes: impl AsRef<[u8]>) -> Sample {
    let sample = sample(name, bytes.as_ref(), true, &FileReading::default());
    sample.unwrap_or_else(|wrong| panic!("{name}: {wrong}"))
}

/// Key and value of each record; what could not be read is its message.
fn shown(sample: &Sample) -> Vec<String> {
    let text = |bytes: &Option<Vec<u8>>| match bytes {
        Some(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        None => "null".to_owned(),
    };
    let records = sample.records.iter();
    let records = records.map(|r| format!("{} = {}", text(&r.key), text(&r.value)));
    records
        .chain(sample.wrong.iter().map(Wrong::to_string))
        .collect()
}

fn uses(sample: &Sample) -> Vec<(&str, ColumnUse)> {
    let columns = sample.reading.columns.iter().flatten();
    columns
        .map(|column| (column.name.as_str(), column.is))
        .collect()
}

/// All records and errors of a file that comes in pieces of a size.
fn read(reading: &FileReading, file: &[u8], piece: usize) -> Vec<Result<FileRecord, Wrong>> {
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
