//! Every guess is made from the whole file, so rows before the deciding ones change nothing.

use super::*;

/// Enough rows to push the last ones out of the file's beginning.
const MANY: usize = 300;

/// A file with `rows` times `filler` between `head` and `tail`. A `@` in the filler stands for a long text.
fn file(head: &str, filler: &str, rows: usize, tail: &[u8]) -> Vec<u8> {
    let filler = filler.replace('@', &"x".repeat(1_000));
    let file = [head.as_bytes(), filler.repeat(rows).as_bytes(), tail].concat();
    assert_eq!(file.len() > SAMPLE_BYTES, rows == MANY);
    file
}

fn import(
    name: &str,
    file: &[u8],
    options: &FileReadOptions,
) -> Result<Vec<FileRecord>, RecordFormatError> {
    let sample = options.sample_file(&FileInput::from_bytes(name, file))?;
    read(&sample.reading, file, 70_000).into_iter().collect()
}

fn with_number(column: &str) -> FileReadOptions {
    FileReadOptions {
        columns: vec![(column.to_owned(), ColumnUse::Number)],
        ..FileReadOptions::default()
    }
}

fn value(record: &FileRecord) -> &str {
    str::from_utf8(record.value.as_deref().unwrap()).unwrap()
}

#[test]
fn late_rows_decide_columns_and_encoding() {
    let cases: [(_, _, _, &[u8], _); 6] = [
        (
            "r.csv",
            "id,name\n",
            "1,@\n",
            b"2,Zo\xeb M\xfcller\n",
            r#"{"id":"2","name":"Zoë Müller"}"#,
        ),
        (
            "r.csv",
            "",
            "1,@\n",
            b"2,b,c\n",
            r#"{"column_1":"2","column_2":"b","column_3":"c"}"#,
        ),
        (
            "r.csv",
            "",
            "1,a|b,@\n",
            b"2,b,c\n",
            r#"{"column_1":"2","column_2":"b","column_3":"c"}"#,
        ),
        (
            "r.csv",
            "n,date,s\n",
            "1,2026-01-31,@\n",
            b"2,soon,a\n",
            r#"{"n":"2","date":"soon","s":"a"}"#,
        ),
        (
            "r.jsonl",
            "",
            "{\"id\":1,\"message\":\"@\"}\n",
            br#"{"id":2,"message":"a","error":"b"}"#,
            r#"{"id":2,"message":"a","error":"b"}"#,
        ),
        ("r.csv", "key,value\n", "1,@\n", b"2,\"\"\n", ""),
    ];
    for (name, head, filler, tail, expected) in cases {
        for rows in [3, MANY] {
            let records = import(
                name,
                &file(head, filler, rows, tail),
                &FileReadOptions::default(),
            );
            let records = records.unwrap();
            assert_eq!((records.len(), value(&records[rows])), (rows + 1, expected));
        }
    }
}

#[test]
fn late_rows_decide_how_earlier_dates_are_read() {
    for (filler, tail, expected) in [
        (
            "01/02/2026,@\n",
            "13/02/2026,a\n",
            [Some(1_769_904_000_000), Some(1_770_940_800_000)],
        ),
        (
            "02/01/2026,@\n",
            "02/13/2026,a\n",
            [Some(1_769_904_000_000), Some(1_770_940_800_000)],
        ),
    ] {
        for rows in [3, MANY] {
            let file = file("date,text\n", filler, rows, tail.as_bytes());
            let records = import("r.csv", &file, &FileReadOptions::default()).unwrap();
            assert_eq!(
                [records[0].timestamp_ms, records[rows].timestamp_ms],
                expected
            );
        }
    }
}

#[test]
fn a_late_serial_number_is_a_date_only_if_its_first_day_is_named() {
    for rows in [3, MANY] {
        let file = file("date,text\n", ",@\n", rows, b"46054,a\n");
        let records = import("r.csv", &file, &with_date_order(DateConvention::Since1900)).unwrap();
        assert_eq!(records[0].timestamp_ms, None);
        assert_eq!(records[rows].timestamp_ms, Some(1_769_904_000_000));

        let error = import("r.csv", &file, &FileReadOptions::default()).unwrap_err();
        assert_eq!(error.setting, Some(ReadSetting::DateOrder));
    }
}

#[test]
fn a_late_number_decides_the_decimal_mark() {
    for (last, first) in [
        ("\"12,5\"", "1250"),
        ("1.000.000", "1250"),
        ("12.5", "1.250"),
    ] {
        for rows in [3, MANY] {
            let tail = format!("{last},a\n");
            let file = file("amount,text\n1.250,a\n", "100,@\n", rows, tail.as_bytes());
            let records = import("r.csv", &file, &with_number("amount")).unwrap();
            assert_eq!(
                value(&records[0]),
                format!(r#"{{"amount":{first},"text":"a"}}"#)
            );
        }
    }
}

#[test]
fn an_ambiguous_file_is_refused_with_the_setting_that_settles_it() {
    use ReadSetting::{DateOrder, DecimalMark, Format, KeySeparator};
    for (name, head, filler, tail, setting) in [
        ("r.csv", "n,text\n", "100,@\n", "1.250,a\n", DecimalMark),
        (
            "r.csv",
            "n,text\n1.250,a\n1.5,a\n",
            "1,@\n",
            "\"1,5\",a\n",
            DecimalMark,
        ),
        ("r.csv", "date,text\n", ",@\n", "01/02/2026,a\n", DateOrder),
        ("r", "id,text\n", "1,@\n", "2,a,b\n", Format),
        (
            "r.txt",
            "",
            "bike-1\t{\"a\":\"@\"}\n",
            "bike-2\tnull\n",
            KeySeparator,
        ),
        ("r.txt", "", "bike-1:{\"a\":\"@\"}\n", "", KeySeparator),
    ] {
        let options = match setting {
            DecimalMark => with_number("n"),
            _ => FileReadOptions::default(),
        };
        for rows in [3, MANY] {
            let error = import(name, &file(head, filler, rows, tail.as_bytes()), &options);
            assert_eq!(error.unwrap_err().setting, Some(setting), "{filler}");
        }
    }

    let mut options = with_number("n");
    options.reading.decimal_mark = Some(',');
    let records = import("r.csv", b"n,text\n1.250,a\n", &options).unwrap();
    assert_eq!(value(&records[0]), r#"{"n":1250,"text":"a"}"#);
}

#[test]
fn a_late_partition_is_counted() {
    let file = file("key,value,partition\n", "k,@,0\n", MANY, b"k,v,7\n");
    let sample = FileReadOptions::default().sample_file(&FileInput::from_bytes("r.csv", &file));
    assert_eq!(sample.unwrap().partitions, 8);
}

#[test]
fn reading_can_be_cancelled_after_any_chunk() {
    let file = file("key,value\n", "k,@\n", MANY, b"");
    let within_first_chunk = |bytes_read| bytes_read <= SAMPLE_BYTES as u64;
    let input = FileInput::from_bytes("r.csv", &file).with_progress(&within_first_chunk);
    let error = FileReadOptions::default().sample_file(&input).unwrap_err();
    assert_eq!(error.to_string(), "reading was cancelled");
}
