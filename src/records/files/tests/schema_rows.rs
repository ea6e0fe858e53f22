//! A column that is a field of the value's schema goes into that field.

use std::sync::Arc;

use klar_model::{
    FormatChoice, RecordPart, ResolvedSchema, SchemaBundle, SchemaQuery, SchemaSource,
    SchemaTarget, SchemaType, StoredValues,
};

use super::*;

/// Encoders for an Avro record with these fields: that of a subject, and that of a schema file.
fn encoders(fields: &[(&str, &str)]) -> [RecordEncoders; 2] {
    let field = |(name, kind): &(&str, &str)| format!(r#"{{"name":"{name}","type":{kind}}}"#);
    let fields = Vec::from_iter(fields.iter().map(field)).join(",");
    let root = SchemaSource {
        schema_type: SchemaType::Avro,
        text: format!(r#"{{"type":"record","name":"shop.Row","fields":[{fields}]}}"#).into(),
        references: Vec::new(),
        ..SchemaSource::default()
    };
    let mut schema = ResolvedSchema {
        id: Some(1),
        versions: Vec::new(),
        bundle: SchemaBundle {
            root,
            dependencies: Vec::new(),
        },
    };
    let choice = parse_subject("rows", None).unwrap();
    let subject = SubjectEncoder::new(RecordPart::Value, &choice, &schema).unwrap();

    schema.id = None;
    let mut values = StoredValues::default();
    values.request.format = FormatChoice::SchemaFile {
        file: "row.avsc".into(),
        message: None,
    };
    let target = SchemaTarget::Query(SchemaQuery::ProtoFile("row.avsc".into()));
    values.schemas.push((target, Ok(Arc::new(schema))));
    [
        RecordEncoders::default().with_subject(Arc::new(subject)),
        RecordEncoders::default().with_values(Some(&Arc::new(values))),
    ]
}

/// The first record as consumers read it, and the notes. Like an import, it reads the file by the settings alone.
fn import(encoders: &RecordEncoders, file: &str) -> (String, Vec<String>) {
    import_with(FileReadOptions::default(), encoders, file)
}

fn import_with(
    mut options: FileReadOptions,
    encoders: &RecordEncoders,
    file: &str,
) -> (String, Vec<String>) {
    options.schema = encoders.value_fields();
    let name = if file.starts_with('{') {
        "r.jsonl"
    } else {
        "r.csv"
    };
    let mut sample = options
        .sample_file(&FileInput::from_bytes(name, file.as_bytes()))
        .unwrap();
    let encoder = encoders.for_file(&sample.reading, &sample.records);

    let record = read(&sample.reading, file.as_bytes(), 4096)
        .remove(0)
        .unwrap();
    if let Err(error) = encoder.encode(&mut record.clone()) {
        return (error.to_string(), sample.notes);
    }
    sample.records = vec![encoder.read_back(&record)];
    sample.notes.extend(sample.unwrapping_note());
    (shown(&sample).remove(0), sample.notes)
}

fn check(fields: &[(&str, &str)], files: &[&str], expected: &str) {
    for encoders in encoders(fields) {
        for file in files {
            assert_eq!(import(&encoders, file).0, expected, "{file}");
        }
    }
}

#[test]
fn null_without_quotes_is_null_in_a_nullable_field() {
    let fields = [
        ("name", r#""string""#),
        ("note", r#"["null","string"]"#),
        ("size", r#"["null","int"]"#),
    ];
    let bare = "name,note,size\nNULL,NULL,NULL\n";
    check(
        &fields,
        &[bare],
        r#"null = {"name":"NULL","note":null,"size":null}"#,
    );

    let quoted = "name,note,size\nAda,\"NULL\",1\n";
    check(
        &fields,
        &[quoted],
        r#"null = {"name":"Ada","note":"NULL","size":1}"#,
    );
}

#[test]
fn a_field_may_be_named_like_any_part_of_a_record() {
    let names = [
        "key",
        "value",
        "payload",
        "message",
        "timestamp",
        "partition",
        "offset",
        "headers",
    ];
    let pairs = names
        .iter()
        .flat_map(|first| names.map(|second| (*first, second)));

    for (first, second) in pairs.filter(|(first, second)| first != second) {
        let object = format!(r#"{{"{first}":7,"{second}":7}}"#);
        let table = format!("{first},{second}\n7,7\n");
        let key = if [first, second].contains(&"key") {
            "7"
        } else {
            "null"
        };
        let fields = [(first, r#""long""#), (second, r#""long""#)];
        check(&fields, &[&object, &table], &format!("{key} = {object}"));
    }
}

#[test]
fn records_are_still_unwrapped() {
    let fields = [("key", r#""string""#), ("value", r#""long""#)];
    let files = [
        r#"{"key":"k","value":{"key":"a","value":7}}"#,
        r#"{"partition":0,"offset":3,"key":"k","value":{"key":"a","value":7}}"#,
        r#"{"topic":"t","partition":0,"offset":3,"broker":1,"key":"k","payload":"{\"key\":\"a\",\"value\":7}"}"#,
        "key,value\nk,\"{\"\"key\"\":\"\"a\"\",\"\"value\"\":7}\"\n",
    ];
    check(&fields, &files, r#"k = {"key":"a","value":7}"#);
    check(&fields, &[r#"{"key":"k","value":null}"#], "k = null");
}

#[test]
fn the_output_of_postgresql_is_read_without_notes() {
    let fields = [
        ("paid", r#""boolean""#),
        ("sent", r#""boolean""#),
        ("note", r#"["null","string"]"#),
    ];
    for encoders in encoders(&fields) {
        let (record, notes) = import(&encoders, "paid,sent,note\nt,f,\\N\n");
        assert_eq!(record, r#"null = {"paid":true,"sent":false,"note":null}"#);
        assert!(notes.is_empty(), "{notes:?}");
    }
}

#[test]
fn quotes_tell_an_empty_string_from_null_unless_every_text_has_them() {
    let text = r#"["null","string"]"#;
    let fields = [("a", text), ("b", text), ("n", r#"["null","long"]"#)];
    let files = ["a,b,n\n\"\",,1\n", "a,b,n\n\"\",,\"1\"\n"];
    check(&fields, &files, r#"null = {"a":"","b":null,"n":1}"#);
    let files = ["a,b,n\n\"\",\"x, y\",\"\"\n"];
    check(&fields, &files, r#"null = {"a":"","b":"x, y","n":null}"#);

    let [subject, format] = encoders(&fields);
    for undecided in [
        "\"a\",\"b\",\"n\"\n\"\",\"x\",\"1\"\n",
        "a,b,n\n\"\",\"x\",1,\n",
        "a,b,n\n,x,1\n",
    ] {
        let [null, empty] =
            ["null", r#""""#].map(|a| format!(r#"null = {{"a":{a},"b":"x","n":1}}"#));
        assert_eq!(import(&subject, undecided).0, null, "{undecided}");
        assert_eq!(import(&format, undecided).0, empty, "{undecided}");
    }
}

#[test]
fn a_quoted_empty_value_is_no_tombstone_unless_every_cell_has_quotes() {
    let minimal = sampled("r.csv", "key,value\na,\"\"\nb,\n\"\",v\n");
    assert_eq!(shown(&minimal), ["a = ", "b = null", " = v"]);

    let all = sampled("r.csv", "\"key\",\"value\"\n\"a\",\"\"\n");
    assert_eq!(shown(&all), ["a = null"]);
}

#[test]
fn the_date_of_a_spreadsheet_is_that_date_or_is_refused() {
    let date = r#"{"type":"int","logicalType":"date"}"#;
    for encoders in encoders(&[("date", date)]) {
        for file in ["date\n46386\n", r#"{"date":46386}"#] {
            let (record, _) =
                import_with(with_date_order(DateConvention::Since1900), &encoders, file);
            assert_eq!(record, r#"null = {"date":"2026-12-30"}"#, "{file}");
        }
    }

    let [subject, file] = encoders(&[("due", date)]);
    for encoders in [&subject, &file] {
        assert!(import(encoders, "due\n46386\n").0.contains("spreadsheet"));
    }
    assert_eq!(
        import(&file, "due\n20454\n").0,
        r#"null = {"due":"2026-01-01"}"#
    );
}

#[test]
fn a_time_that_is_cut_gets_a_warning_in_every_kind_of_write() {
    const TIME: &str = "2026-01-31T12:00:00.123456Z";
    let object = format!(r#"{{"paid":"{TIME}"}}"#);
    let files = [("r.csv", format!("paid\n{TIME}\n")), ("r.jsonl", object)];
    let is_cut = |warnings: &TimeWarnings| matches!(&warnings.counted()[..], [only] if only.ends_with("cut to the schema's milliseconds."));

    for encoders in encoders(&[(
        "paid",
        r#"{"type":"long","logicalType":"timestamp-millis"}"#,
    )]) {
        for (name, file) in &files {
            let options = FileReadOptions {
                schema: encoders.value_fields(),
                ..FileReadOptions::default()
            };
            let mut sample = options
                .sample_file(&FileInput::from_bytes(name, file.as_bytes()))
                .unwrap();
            let encoder = encoders.for_file(&sample.reading, &sample.records);
            let mut warnings = TimeWarnings::default();
            encoder
                .encode_parts(&mut sample.records[0], &mut warnings)
                .unwrap();
            assert!(is_cut(&warnings), "{name}: {warnings:?}");
        }
    }
}

#[test]
fn any_record_of_a_file_shows_whether_it_is_in_avros_json() {
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
    let fields = [
        ("seal", r#""bytes""#),
        ("price", decimal),
        ("note", r#"["null","string"]"#),
    ];
    let unsettled = r#"{"seal":"abcd","price":"12","note":null}"#;
    let as_avro = r#"null = {"seal":"YWJjZA==","price":125.94,"note":null}"#;
    let as_klar = r#"null = {"seal":"abcd","price":12.00,"note":null}"#;

    for (last, expected) in [
        (
            r#"{"seal":"abcd","price":"12","note":{"string":"a"}}"#,
            as_avro,
        ),
        (r#"{"seal":"\u0001","price":"12","note":null}"#, as_avro),
        (
            r#"{"seal":"AA==","price":"\u0004\u00d2","note":null}"#,
            as_avro,
        ),
        (
            r#"{"seal":"AA==","price":"12.50","note":{"string":"a"}}"#,
            as_klar,
        ),
        (r#"{"seal":"abcd","price":"12","note":"a"}"#, as_klar),
        (r#"{"seal":"abcd","price":"12.50","note":null}"#, as_klar),
        (r#"{"seal":"abcd","price":13,"note":null}"#, as_klar),
    ] {
        for rows in [1, SAMPLE_BYTES / unsettled.len()] {
            let lines = [vec![unsettled; rows], vec![last]].concat();
            let in_records = lines.iter().map(|line| format!("{{\"value\":{line}}}\n"));
            check(
                &fields,
                &[&lines.join("\n"), &String::from_iter(in_records)],
                expected,
            );
        }
    }

    check(&fields, &["seal,price,note\nabcd,12,NULL\n"], as_klar);
    for encoders in encoders(&fields) {
        let (error, _) = import(&encoders, unsettled);
        assert!(error.contains("without quotes"), "{error}");
    }
}

#[test]
fn hex_in_a_table_is_never_read_as_base64() {
    let fields = [("seal", r#""bytes""#), ("note", r#""string""#)];
    let expected = r#"null = {"seal":"obI=","note":"0xA1B2"}"#;
    check(&fields, &["seal,note\n0xA1B2,0xA1B2\n"], expected);

    for encoders in encoders(&fields) {
        let (error, _) = import(&encoders, "seal,note\n0xA1B2C3,a\n");
        assert!(error.contains("can be hex or base64"), "{error}");
    }
}
