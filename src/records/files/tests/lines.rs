//! Lines with keys, lines that are no records, and lines for a terminal.

use super::*;

fn line(number: u64, bytes: &[u8]) -> FileRecord {
    FileRecord {
        value: Some(bytes.to_vec()),
        line: number,
        ..FileRecord::default()
    }
}

fn split(separator: &str, bytes: &[u8]) -> Result<FileRecord, RecordFormatError> {
    let mut record = line(1, bytes);
    separator
        .parse::<KeySeparator>()
        .unwrap()
        .split(&mut record)?;
    Ok(record)
}

#[test]
fn a_keyed_line_is_split_at_its_first_separator_and_imported_unchanged() {
    let cases: [(&str, [&[u8]; 3]); 7] = [
        (
            ":",
            [br#"{"id": 1}:{"a":2}"#, br#"{"id": 1}"#, br#"{"a":2}"#],
        ),
        (":", [b"k:a:b", b"k", b"a:b"]),
        (r"\t", [b"{\"id\": 1}\t null", b"{\"id\": 1}", b" null"]),
        ("tab", [b"\t", b"", b""]),
        ("=>", [b"a=b=>null", b"a=b", b"null"]),
        (":", [b"\xff:\0", b"\xff", b"\0"]),
        (":", [b"k:\xfe", b"k", b"\xfe"]),
    ];
    for (separator, [text, key, value]) in cases {
        let record = split(separator, text).unwrap();
        assert_eq!(record.key.as_deref(), Some(key));
        assert_eq!(record.value.as_deref(), Some(value));

        let mut file = Vec::new();
        ImportLineWriter::new(true, &FileRecord::default()).write(&record, &mut file);
        assert_eq!(sampled("keyed.jsonl", file).records, [record]);
    }

    let missing = split(r"\t", b"k v").unwrap_err();
    assert_eq!(
        missing.to_string(),
        r"line 1: `k v` has no key separator `\t`"
    );
    assert!("".parse::<KeySeparator>().is_err());
}

#[test]
fn lines_that_are_parts_of_records_are_noticed() {
    use SplitRecordWarning::{IndentedJson, JsonKeyAndTab, SeparatorInJsonKey};
    for (text, expected) in [
        ("{\n  \"id\": 1\n}", Some(IndentedJson(1))),
        ("{}\n[\n{\"id\":1},", Some(IndentedJson(2))),
        ("{\"id\": 1,\n \"a\": 2}", Some(IndentedJson(1))),
        ("{\"id\":1}\tAda", Some(JsonKeyAndTab(1))),
        ("{\"id\":\n{\"id\":1}", Some(IndentedJson(1))),
        // Broken JSON is sent on purpose, and a tab may be white space.
        ("{\n{\"id\":1}", None),
        ("{\"id\":1},\n{\"id\":2},", None),
        ("{\"id\":\t1}\t", None),
        ("[INFO] a,\nb\tc", None),
    ] {
        let mut detector = SplitRecordDetector::default();
        let mut lines = text.lines().zip(1..);
        let found = lines.find_map(|(text, number)| detector.add(&line(number, text.as_bytes())));
        assert_eq!(found, expected, "{text}");
    }

    let keyed =
        |separator, text| SplitRecordDetector::default().add(&split(separator, text).unwrap());
    assert_eq!(keyed(":", br#"{"id":1}|v"#), Some(SeparatorInJsonKey(1)));
    assert_eq!(keyed("|", br#"{"id":1}|v"#), None);

    let indented = "{\n  \"id\": 1\n}\n";
    assert_eq!(sampled("a.txt", indented).records.len(), 1);
    for (name, text, setting) in [
        ("a.csv", "[\n1\n]\n", ReadSetting::Format),
        ("a.txt", "{}\t{}\n", ReadSetting::KeySeparator),
    ] {
        let refusal = sample(name, text.as_bytes(), true, &FileReadSettings::default());
        assert_eq!(refusal.unwrap_err().setting, Some(setting));
    }
}
