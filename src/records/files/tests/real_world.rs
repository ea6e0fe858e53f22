//! The same table as people, spreadsheets and other systems save it.

use super::*;

const CLEAN: &str = "id,name,qty\n1,Ann Lee,5\n2,Bo,7\n";

fn clean() -> Vec<String> {
    let records = shown(&sampled("orders.csv", CLEAN));
    assert_eq!(
        records,
        [
            r#"1 = {"id":"1","name":"Ann Lee","qty":"5"}"#,
            r#"2 = {"id":"2","name":"Bo","qty":"7"}"#,
        ]
    );
    records
}

#[test]
fn spellings_of_a_table_give_the_same_records() {
    for (what, text) in [
        ("semicolons", "id;name;qty\n1;Ann Lee;5\n2;Bo;7\n"),
        ("tabs", "id\tname\tqty\n1\tAnn Lee\t5\n2\tBo\t7\n"),
        ("bars", "id|name|qty\n1|Ann Lee|5\n2|Bo|7\n"),
        (
            "Windows line ends",
            "id,name,qty\r\n1,Ann Lee,5\r\n2,Bo,7\r\n",
        ),
        ("old Mac line ends", "id,name,qty\r1,Ann Lee,5\r2,Bo,7\r"),
        ("both line ends", "id,name,qty\r\n1,Ann Lee,5\n2,Bo,7"),
        (
            "all in quotes",
            "\"id\",\"name\",\"qty\"\n\"1\",\"Ann Lee\",\"5\"\n\"2\",\"Bo\",\"7\"\n",
        ),
        (
            "spaces",
            "id , name , qty\n1, \"Ann Lee\" , 5\n2 , Bo, 7 \n",
        ),
        (
            "a separator line",
            "sep=;\nid;name;qty\n1;Ann Lee;5\n2;Bo;7\n",
        ),
        (
            "a title",
            "Orders of May,,\n,,\nid,name,qty\n1,Ann Lee,5\n2,Bo,7\n",
        ),
        (
            "notes",
            "# Exported: 2026-12-23\n# Source: shop\nid,name,qty\n1,Ann Lee,5\n2,Bo,7\n",
        ),
        (
            "groups above names",
            "Order,,Count\nid,name,qty\n1,Ann Lee,5\n2,Bo,7\n",
        ),
        ("units", "id,name,qty\n-,,kg\n1,Ann Lee,5\n2,Bo,7\n"),
        (
            "empty rows",
            "\n\nid,name,qty\n\n1,Ann Lee,5\n   \n,,\n2,Bo,7\n,,\n,,\n\n",
        ),
        (
            "an empty last column",
            "id,name,qty,\n1,Ann Lee,5,\n2,Bo,7,\n",
        ),
        ("totals", "id,name,qty\n1,Ann Lee,5\n2,Bo,7\nTotal,,12\n"),
        (
            "a footnote",
            "id,name,qty\n1,Ann Lee,5\n2,Bo,7\n\nSource: shop\n",
        ),
        (
            "a code fence",
            "```csv\nid,name,qty\n1,Ann Lee,5\n2,Bo,7\n```\n",
        ),
        (
            "two files in one",
            "id,name,qty\n1,Ann Lee,5\nid,name,qty\n2,Bo,7\n",
        ),
        (
            "a byte-order mark",
            "\u{feff}id,name,qty\n1,Ann Lee,5\n2,Bo,7\n",
        ),
    ] {
        assert_eq!(shown(&sampled("orders.csv", text)), clean(), "{what}");
    }
}

#[test]
fn spaces_belong_to_a_text_unless_the_header_row_is_padded() {
    let records = |header: &str| {
        let text = format!("{header}\na ,  indented, 0\nb, ,0 \n");
        let records = sampled("t.csv", text).records.into_iter();
        Vec::from_iter(records.map(|record| (record.key.unwrap(), record.value)))
    };
    let record = |key: &str, value: Option<&str>| (Vec::from(key), value.map(Vec::from));

    let kept = [record("a ", Some("  indented")), record("b", Some(" "))];
    assert_eq!(records("key,value,partition"), kept);
    assert_eq!(records("key,value,partition "), kept);

    let trimmed = [record("a", Some("indented")), record("b", None)];
    assert_eq!(records("key, value, partition"), trimmed);
    assert_eq!(records(r#""key", "value", "partition""#), trimmed);
}

#[test]
fn wide_characters_need_no_byte_order_mark() {
    let wide = |mark: &str| {
        format!("{mark}{CLEAN}")
            .encode_utf16()
            .collect::<Vec<u16>>()
    };
    for mark in ["", "\u{feff}"] {
        let little: Vec<u8> = wide(mark).into_iter().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = wide(mark).into_iter().flat_map(u16::to_be_bytes).collect();
        assert_eq!(shown(&sampled("orders.csv", little)), clean());
        assert_eq!(shown(&sampled("orders.csv", big)), clean());
    }
}

#[test]
fn omitted_rows_are_reported() {
    let sample = sampled("r.csv", "Orders\nid,name,qty\n1,Ann,5\n2,Bo,7\nTotal,,12\n");
    assert_eq!(
        sample.notes,
        [
            "Line 2 is read as the header row.",
            "The text above the header row in line 2 is skipped: `Orders`."
        ]
    );
    assert_eq!(
        sample.left_out,
        ["Line 5 comes after the records and is skipped: `Total`."]
    );
}

#[test]
fn letters_of_old_encodings_arrive_as_they_were() {
    let western = b"key,value\na,M\xfcller liefert gr\xf6\xdfere Mengen\nb,caf\xe9\n";
    let sample = sampled("r.csv", western);
    assert_eq!(
        shown(&sample),
        ["a = Müller liefert größere Mengen", "b = café"]
    );
    assert_eq!(sample.reading.encoding.as_deref(), Some("windows-1252"));
    assert!(sample.notes[0].contains("`Müller`"), "{:?}", sample.notes);
    let (cyrillic, _, _) =
        encoding_rs::WINDOWS_1251.encode("key,value\na,Привет, мир\nb,Москва и область\n");
    let sample = self::sample(
        "r.txt",
        &cyrillic,
        true,
        &FileReadSettings {
            format: Some(FileFormat::Lines),
            ..FileReadSettings::default()
        },
    );
    assert_eq!(
        sample.unwrap().reading.encoding.as_deref(),
        Some("windows-1251")
    );
}

/// The detector's statistics know only letters, and it reports no confidence.
#[test]
fn an_old_encoding_without_letters_is_read_right_or_refused() {
    for (value, expected) in [(&b"5 \x80"[..], "a = 5 €"), (b"20 \xb0C", "a = 20 °C")] {
        let file = [b"key,value\na,", value, b"\n"].concat();
        assert_eq!(shown(&sampled("r.csv", file)), [expected]);
    }

    // The second is `£` or `Ł`.
    for value in [&b"5 \x81"[..], b"5 \xa3"] {
        let file = [b"key,value\na,", value, b"\n"].concat();
        let read = sample("r.csv", &file, true, &FileReadSettings::default());
        let error = read.unwrap_err().to_string();
        assert!(error.contains("does not recognize its encoding"), "{error}");
    }
}

#[test]
fn columns_are_what_their_names_say() {
    use ColumnUse::*;
    for (header, row, expected) in [
        (
            "Key,Value,Timestamp",
            "a,b,2026-12-23",
            vec![Key, Value, Timestamp],
        ),
        (
            "key,payload,partition,offset,topic",
            "a,b,1,2,t",
            vec![Key, Value, Partition, Ignored, Ignored],
        ),
        (
            "id,message,time",
            "a,b,2026-12-23 14:05",
            vec![Key, Value, Timestamp],
        ),
        (
            "sensor,value,time",
            "a,5.5,2026-12-23 14:05",
            vec![Member, Member, Timestamp],
        ),
        (
            "id,date,time",
            "a,23.12.2026,14:05",
            vec![Key, Timestamp, Timestamp],
        ),
        ("key,value,remark", "a,b,c", vec![Key, Value, Header]),
        ("id,date,what", "a,soon,b", vec![Key, Member, Member]),
        ("runner,time", "a,42", vec![Member, Member]),
        ("runner,time", "a,20261223", vec![Member, Timestamp]),
        ("city,country", "Rome,Italy", vec![Member, Member]),
    ] {
        let sample = sampled("r.csv", format!("{header}\n{row}\n"));
        let found: Vec<ColumnUse> = uses(&sample).into_iter().map(|(_, is)| is).collect();
        assert_eq!(found, expected, "{header}");
    }
}

#[test]
fn columns_without_a_name_of_their_own_get_one() {
    let sample = sampled("r.csv", "name,,name\nAnn,5,x\nBo,,y\n");
    let names: Vec<&str> = uses(&sample).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["name", "column_2", "name_2"]);
    let expected = [
        r#"null = {"name":"Ann","column_2":"5","name_2":"x"}"#,
        r#"null = {"name":"Bo","name_2":"y"}"#,
    ];
    assert_eq!(shown(&sample), expected);
    let sample = sampled("r.csv", "1,Ann\n2,Bo\n");
    assert_eq!(sample.reading.has_header, Some(false));
    assert_eq!(
        shown(&sample)[0],
        r#"null = {"column_1":"1","column_2":"Ann"}"#
    );
}

#[test]
fn empty_fields_are_null_keys_and_tombstones_and_empty_members() {
    assert_eq!(
        shown(&sampled("r.csv", "key,value\n,b\na,\n")),
        ["null = b", "a = null"]
    );
    assert_eq!(
        shown(&sampled("r.csv", "id,a,b\n1,,x\n")),
        [r#"1 = {"id":"1","a":"","b":"x"}"#]
    );
}

#[test]
fn json_comes_in_lines_arrays_and_over_many_lines() {
    let expected = [
        r#"null = {"a":1.50,"b":["x y"]}"#,
        r#"null = {"a":12345678901234567890}"#,
    ];
    for (name, text) in [
        (
            "r.jsonl",
            "{\"a\": 1.50, \"b\": [\"x y\"]}\n\n{\"a\":12345678901234567890}\r\n",
        ),
        (
            "r.json",
            "[{\"a\":1.50,\"b\":[\"x y\"]},{\"a\":12345678901234567890}]",
        ),
        (
            "r.json",
            "{\n  \"a\": 1.50,\n  \"b\": [\n    \"x y\"\n  ]\n}\n{\n  \"a\": 12345678901234567890\n}\n",
        ),
        (
            "r.jsonl",
            "[\n  {\"a\": 1.50, \"b\": [\"x\\u0020y\"]},\n  {\"a\": 12345678901234567890},\n]\n",
        ),
        (
            "unnamed",
            "{\"a\":1.50,\"b\":[\"x y\"]}\n{\"a\":12345678901234567890}",
        ),
    ] {
        assert_eq!(shown(&sampled(name, text)), expected, "{text}");
    }
}

#[test]
fn json_records_mean_what_they_mean_in_start_files() {
    let sample = sampled(
        "r.jsonl",
        "{\"key\":\"a\",\"value\":{\"qty\":2},\"headers\":{\"h\":null},\"timestamp\":5}\n{\"key\":7,\"value\":null}\n\"plain\"\n",
    );
    assert_eq!(
        shown(&sample),
        [r#"a = {"qty":2}"#, "7 = null", "null = plain"]
    );
    assert_eq!(sample.records[0].headers, [(b"h".to_vec(), None)]);
    assert_eq!(sample.records[0].timestamp_ms, Some(5));
}

#[test]
fn text_files_are_lines_unless_they_are_plainly_tables() {
    let format = |name: &str, text: &str| sampled(name, text).reading.format.unwrap();
    assert_eq!(
        format("r.txt", "id\tname\n1\tAnn\n2\tBo\n"),
        FileFormat::Table
    );
    assert_eq!(
        format("r.txt", "Hello, world\nGood, bye\n"),
        FileFormat::Lines
    );
    assert_eq!(format("r.log", "id,qty\n1,2\n"), FileFormat::Lines);
    assert_eq!(format("r.txt", "{\"a\":1}\n{\"a\":2}\n"), FileFormat::Lines);
    assert_eq!(format("orders.csv.txt", "a\n"), FileFormat::Table);
    assert_eq!(
        shown(&sampled("r.txt", "a, b\n\n c\r\n")),
        ["null = a, b", "null =  c"]
    );
}

#[test]
fn dates_are_read_as_people_write_them() {
    let ms = |text: &str, order| {
        let wished = FileReadSettings {
            date_order: order,
            ..FileReadSettings::default()
        };
        let file = format!("key,value,time\na,b,\"{text}\"\n");
        sample("r.csv", file.as_bytes(), true, &wished)
            .unwrap()
            .records[0]
            .timestamp_ms
    };
    let expected = Some(1_798_034_700_000); // 2026-12-23T14:05:00Z
    for text in [
        "2026-12-23T14:05:00.000Z",
        "2026-12-23T14:05Z",
        "2026-12-23 14:05",
        "2026-12-23T15:05:00+01:00",
        "2026-12-23T15:05:00+0100",
        "2026-12-23T15:05+01:00[Europe/Berlin]",
        "2026/12/23 14:05:00",
        "23.12.2026 14:05",
        "23.12.26 14:05:00",
        "12/23/2026 14:05",
        "12/23/2026 2:05 PM",
        "12/23/26 2:05pm",
        "23/12/2026 14:05",
        "23 Dec 2026 14:05",
        "Dec 23, 2026, 2:05 PM",
        "23-Dec-2026 14:05",
        "Wed, 23 Dec 2026 14:05:00 +0000",
        "Wed Dec 23 14:05:00 UTC 2026",
        "23/Dec/2026:14:05:00 +0000",
        "20261223T140500Z",
        "1798034700",
        "1798034700.000",
        "1798034700000",
        "1798034700000000",
        "ms 1798034700000",
    ] {
        assert_eq!(ms(text, None), expected, "{text}");
    }
    assert_eq!(
        ms("01/02/2026", Some(DateConvention::DayFirst)),
        Some(1_769_904_000_000)
    );
    assert_eq!(
        ms("01/02/2026", Some(DateConvention::MonthFirst)),
        Some(1_767_312_000_000)
    );
    // Another row shows the order.
    let sample = sampled("r.csv", "key,value,time\na,b,01/02/2026\na,b,13/02/2026\n");
    assert_eq!(sample.records[0].timestamp_ms, Some(1_769_904_000_000));
    assert_eq!(sample.reading.date_order, Some(DateConvention::DayFirst));
    let wished = FileReadSettings {
        time_zone: Some("Europe/Berlin".to_owned()),
        ..FileReadSettings::default()
    };
    let berlin = self::sample(
        "r.csv",
        b"key,value,time\na,b,2026-12-23 15:05\n",
        true,
        &wished,
    )
    .unwrap();
    assert_eq!(berlin.records[0].timestamp_ms, expected);
}

#[test]
fn invalid_time_is_an_error_with_a_value_column_and_a_member_without() {
    for text in ["2026-02-30", "soon", "1.5", "24:00", "12:00", "13/13/2026"] {
        let sample = sampled("r.csv", format!("key,value,time\na,b,{text}\n"));
        let wrong = sample.error.expect(text).to_string();
        let expected = format!("line 2, column time: `{text}` ");
        assert!(wrong.starts_with(&expected), "{wrong}");
        let sample = sampled("r.csv", format!("id,what,time\n1,b,{text}\n"));
        let value = format!(r#"1 = {{"id":"1","what":"b","time":"{text}"}}"#);
        assert_eq!(shown(&sample), [value]);
    }
}

#[test]
fn names_can_be_years_and_records_can_be_text() {
    for (text, first) in [
        (
            "country,2023,2024\nItaly,5,6\nSpain,7,8\n",
            r#"null = {"country":"Italy","2023":"5","2024":"6"}"#,
        ),
        (
            "Ann,1984\nBo,1990\n",
            r#"null = {"column_1":"Ann","column_2":"1984"}"#,
        ),
        (
            "Report\n1,Ann\n2,Bo\n",
            r#"null = {"column_1":"1","column_2":"Ann"}"#,
        ),
        (
            "a@b.example\nc@d.example\n",
            r#"null = {"column_1":"a@b.example"}"#,
        ),
        (
            "paid,Rome\nopen,Paris\npaid,Oslo\n",
            r#"null = {"column_1":"paid","column_2":"Rome"}"#,
        ),
    ] {
        assert_eq!(shown(&sampled("r.csv", text))[0], first);
    }
    let sample = sampled("r.csv", "who,where\nAnn,Rome\nBo,Oslo\n");
    assert_eq!(sample.notes, ["Line 1 is read as the header row."]);
}

#[test]
fn text_among_numbers_does_not_name_columns() {
    for (text, count, first) in [
        (
            "name,note\nAnn,good\nBo,bad\nCy,-5\n",
            3,
            r#"null = {"name":"Ann","note":"good"}"#,
        ),
        (
            "Ann,5\nBo,6\nCy,n/a\nDee,7\n",
            4,
            r#"null = {"column_1":"Ann","column_2":"5"}"#,
        ),
        (
            "Exported:,2026-12-23\nname,qty\nAnn,5\n",
            1,
            r#"null = {"name":"Ann","qty":"5"}"#,
        ),
    ] {
        let records = shown(&sampled("r.csv", text));
        assert_eq!((records.len(), &*records[0]), (count, first));
    }
}

#[test]
fn quotes_in_a_field_are_doubled_or_have_a_backslash() {
    let expected = ["a = {\"qty\": 2, \"of\": \"x\"}", "b = C:\\dir\\"];
    for text in [
        "key,value\na,\"{\"\"qty\"\": 2, \"\"of\"\": \"\"x\"\"}\"\nb,\"C:\\dir\\\"\n",
        "key,value\na,\"{\\\"qty\\\": 2, \\\"of\\\": \\\"x\\\"}\"\nb,C:\\dir\\\n",
    ] {
        assert_eq!(shown(&sampled("r.csv", text)), expected, "{text}");
    }
    let plain = sampled("r.tsv", "key\tvalue\na\t\"Hello\" he said\nb\t12\" wide\n");
    assert_eq!(shown(&plain), ["a = \"Hello\" he said", "b = 12\" wide"]);
}
