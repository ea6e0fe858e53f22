//! Any bytes in chunks of any size must give the same records and errors as one chunk, without a panic.

use proptest::prelude::*;

use super::*;

const PARTS: &[&str] = &[
    "\"",
    "\"\"",
    ",",
    ";",
    "\t",
    "|",
    "\n",
    "\n",
    "\r\n",
    "\r",
    "a",
    "1",
    "1,5",
    "-",
    " ",
    "{",
    "}",
    "[",
    "]",
    ":",
    "\\",
    "é",
    "\u{feff}",
    "null",
    "key",
    "value",
    "{\"key\":\"a\",\"value\":1}",
    "{\"a\":",
    "01/02/2024",
    "2024-02-01",
    "Total",
    "sep=;",
    "'",
    "\u{10}",
    "\0",
];

fn file() -> impl Strategy<Value = Vec<u8>> {
    let text = proptest::collection::vec(proptest::sample::select(PARTS), 0..60);
    let text = text.prop_map(|parts| parts.concat());
    prop_oneof![
        4 => text.clone().prop_map(String::into_bytes),
        1 => text.prop_map(|text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        1 => proptest::collection::vec(any::<u8>(), 0..80),
    ]
}

proptest! {
    #[test]
    fn chunk_size_makes_no_difference(file in file(), piece in 1..9_usize, name in 0..5_usize) {
        let name = ["r.csv", "r.json", "r.jsonl", "r.txt", "r"][name];
        let reading = match sample(name, &file, true, &FileReadSettings::default()) {
            Ok(sample) => sample.reading,
            Err(_) => FileReadSettings::default(),
        };
        prop_assert_eq!(read(&reading, &file, piece), read(&reading, &file, file.len()));
    }
}

#[test]
fn a_long_file_is_read_to_its_end() {
    let row = "17,\"some, text\",2026-12-23T14:05:06Z\n";
    let mut reader = RecordReader::new(&sampled("r.csv", format!("id,name,time\n{row}")).reading);
    reader.feed(b"id,name,time\n");
    let (piece, mut records) = (row.repeat(1000), 0);
    for _ in 0..30 {
        reader.feed(piece.as_bytes());
        while let Some(next) = reader.next() {
            assert!(next.is_ok());
            records += 1;
        }
    }
    reader.finish();
    while reader.next().is_some() {
        records += 1;
    }
    assert_eq!(records, 30_000);
}

#[test]
fn a_quote_that_is_never_closed_ends_at_a_limit() {
    let reading = sampled("r.csv", "key,value\na,b\n").reading;
    let mut reader = RecordReader::new(&reading);
    reader.feed(b"key,value\na,b\nc,\"open\n");
    let piece = vec![b'x'; 4 * 1024 * 1024];
    let mut found = Vec::new();
    for _ in 0..12 {
        reader.feed(&piece);
        found.extend(std::iter::from_fn(|| reader.next()));
    }
    assert!(reader.has_failed());
    assert_eq!(found.len(), 2);
    let wrong = found[1].clone().unwrap_err();
    assert_eq!(wrong.line, 3);
    assert!(
        wrong.to_string().contains("is not closed within 32 MiB"),
        "{wrong}"
    );
}
