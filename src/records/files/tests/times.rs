//! A column of times is read, or the user learns that it is not.

use super::*;

/// This is 2026-01-31T12:00:00Z.
const NOON: i64 = 1_769_860_800_000;

fn first_time(sample: &FormatSample) -> (Option<i64>, String) {
    (sample.records[0].timestamp_ms, sample.notes.join(" "))
}

#[test]
fn a_missing_timestamp_is_exported_as_such_and_stays_missing() {
    for (name, format) in [
        ("r.csv", FileFormat::Table),
        ("r.jsonl", FileFormat::JsonLines),
    ] {
        for times in [[-1, -1], [-1, NOON], [NOON, -1]] {
            let mut writer = RecordWriter::new(format, ',');
            let mut file = Vec::new();
            for ms in times {
                let record = FileRecord {
                    partition: Some(klar_base::ids::PartitionIndex(0)),
                    timestamp_ms: Some(ms),
                    value: Some(b"v".to_vec()),
                    ..FileRecord::default()
                };
                writer.write(&record, klar_base::ids::Offset::ZERO, &mut file);
            }

            let text = String::from_utf8(file).unwrap();
            assert!(
                text.contains("NO_TIMESTAMP") && !text.contains("1969"),
                "{text}"
            );

            let read = sampled(name, &text).records;
            let read = Vec::from_iter(read.iter().map(|record| record.timestamp_ms));
            assert_eq!(read, times.map(Some), "{text}");
        }
    }
}

#[test]
fn serial_numbers_of_a_spreadsheet_are_dates_once_their_first_day_is_named() {
    const DAYS_FROM_1900_TO_1904_MS: i64 = 1_462 * 86_400_000;

    for (file, expected) in [
        ("id,date,qty\n1,46053.5,2\n", NOON),
        ("id;Date;qty\n1;46053,5;2\n", NOON),
        ("id,date,qty\n1,46053,2\n", NOON - 43_200_000),
        ("id,date,time\n1,46053,12:00\n", NOON),
        ("id,created_at\n1,46053.58681\n", NOON + 7_500_000),
        ("key,value,time\na,b,46053.500002894\n", NOON + 250),
    ] {
        let input = || FileInput::from_bytes("r.csv", file.as_bytes());
        let read = |order| first_time(&with_date_order(order).sample_file(&input()).unwrap());
        let (ms, notes) = read(DateConvention::Since1900);
        assert_eq!(ms, Some(expected), "{file}");
        assert!(notes.contains("are read as UTC"), "{notes}");

        let later = Some(expected + DAYS_FROM_1900_TO_1904_MS);
        assert_eq!(read(DateConvention::Since1904).0, later, "{file}");

        let error = FileReadOptions::default().sample_file(&input()).err();
        assert_eq!(
            error.unwrap().setting,
            Some(ReadSetting::DateOrder),
            "{file}"
        );
    }
}

#[test]
fn a_time_column_that_is_not_used_is_named() {
    for (file, reason) in [
        (
            "id,time\n1,46053\n",
            "in line 2 may be a spreadsheet's date",
        ),
        ("id,date\n1,2019\n", "`2019` in line 2 is an unlikely time"),
        ("id,date\n1,2026-01-31\n2,n/a\n", "in line 3 is not a time"),
        ("id,ts\n1,1.76986E+12\n", "in line 2 is not a time"),
        ("id,date\n1,2026-01-31 12:00 IST\n", "ambiguous time zone"),
        ("id,order_date\n1,46053\n", "column `order_date`"),
        ("id,placed\n1,31.01.2026\n", "`placed`. To use it, choose"),
    ] {
        let (ms, notes) = first_time(&sampled("r.csv", file));
        assert_eq!(ms, None, "{file}");
        assert!(notes.contains("Records get the time of sending"), "{file}");
        assert!(notes.contains(reason), "{notes}");
    }

    let (_, notes) = first_time(&sampled("r.csv", "id,update,price\n1,46053,1769860800\n"));
    assert!(!notes.contains("time"), "{notes}");
}

#[test]
fn a_chosen_column_says_how_it_is_read() {
    let mut options = FileReadOptions {
        columns: vec![("at".to_owned(), ColumnUse::Timestamp)],
        ..FileReadOptions::default()
    };
    options.reading.time_zone = Some("Europe/Berlin".to_owned());
    options.reading.date_order = Some(DateConvention::Since1900);

    for (cell, expected, note) in [
        ("1769860800", NOON, "seconds since 1970: 2026-01-31 13:00"),
        ("46053.5", NOON - 3_600_000, "read in Europe/Berlin"),
        ("20260131130000", NOON, "is read as a date"),
        ("1769860800\n2,5", NOON, "`5` is read as milliseconds"),
        ("2026", 2_026, "milliseconds since 1970: 1970-01-01"),
        ("2026-10-25 02:30", 1_792_888_200_000, "the first of two"),
        ("2026-01-31T12:00Z\n2,", NOON, "empty, as in line 3"),
    ] {
        let file = format!("id,at\n1,{cell}\n");
        let (ms, notes) = first_time(
            &options
                .sample_file(&FileInput::from_bytes("r.csv", file.as_bytes()))
                .unwrap(),
        );
        assert_eq!(ms, Some(expected), "{cell}");
        assert!(notes.contains(note), "{notes}");
    }
}
