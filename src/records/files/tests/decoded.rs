//! A decoded export has no second copy of its data. An import gives keys their bytes and values their meaning, or refuses them.

use std::sync::Arc;

use klar_base::ids::Offset;
use klar_decode::{InputHeaders, RecordDecoder, RecordInput, SchemaNeeded};
use klar_model::{
    FormatChoice, RecordPart, ResolvedSchema, SchemaBundle, SchemaQuery, SchemaSource,
    SchemaTarget, SchemaType, TopicFormats,
};
use proptest::prelude::*;

use super::*;

const AVRO: i32 = 1;
const PROTOBUF: i32 = 2;
const JSON: i32 = 3;
const CLOSED: &[u8] = b"\0\0\0\0\x02\x02\x02\x08\x01";
/// The same message with a default that is written out.
const CLOSED_ZERO: &[u8] = b"\0\0\0\0\x02\x02\x02\x08\0";

fn schema(id: i32) -> Option<ResolvedSchema> {
    let (schema_type, text) = match id {
        AVRO => (SchemaType::Avro, r#"["null","string","long"]"#),
        PROTOBUF => (
            SchemaType::Protobuf,
            "syntax='proto3'; message Opened { int32 id = 1; } message Closed { int32 id = 1; }",
        ),
        JSON => (SchemaType::Json, "{}"),
        _ => return None,
    };
    let root = SchemaSource {
        schema_type,
        text: text.into(),
        references: Vec::new(),
        ..SchemaSource::default()
    };
    Some(ResolvedSchema {
        id: Some(id),
        versions: Vec::new(),
        bundle: SchemaBundle {
            root,
            dependencies: Vec::new(),
        },
    })
}

fn encoder(part: RecordPart, subject: &str, schema: &ResolvedSchema) -> Arc<SubjectEncoder> {
    Arc::new(SubjectEncoder::new(part, &parse_subject(subject, None).unwrap(), schema).unwrap())
}

fn decode(
    decoder: &mut RecordDecoder,
    record: &FileRecord,
    format: FileFormat,
) -> [DecodedPayload; 2] {
    let input = RecordInput {
        partition: PartitionIndex(0),
        offset: Offset(0),
        timestamp_ms: 0,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: InputHeaders::Listed(&record.headers),
    };
    [RecordPart::Key, RecordPart::Value].map(|part| {
        loop {
            let lookup = match DecodedPayload::new(decoder, &input, part, format) {
                Ok(decoded) => break decoded,
                Err(SchemaNeeded(lookup)) => lookup,
            };
            let found = match lookup.target {
                SchemaTarget::Query(SchemaQuery::Id(id)) => schema(id),
                SchemaTarget::Query(SchemaQuery::ProtoFile(_)) => schema(PROTOBUF),
                _ => None,
            };
            decoder.provide(lookup, found.map(Arc::new).ok_or("unknown".into()));
        }
    })
}

/// The file, and how many of its lines are refused.
fn export(name: &str, decoder: &mut RecordDecoder, records: &[FileRecord]) -> (String, u64) {
    let (format, separator) = RecordWriter::for_name(name);
    let (mut writer, mut file) = (RecordWriter::decoded(format, separator), Vec::new());
    let mut refused = 0;
    for record in records {
        let parts = decode(decoder, record, format);
        refused += u64::from(writer.check_exact(record, &parts[1]).is_err());
        writer.write_decoded(record, Offset(0), &parts, &mut file);
    }
    writer.finish(&mut file);
    (String::from_utf8(file).unwrap(), refused)
}

fn import(
    name: &str,
    file: &str,
    encoders: &[Arc<SubjectEncoder>],
) -> Result<Vec<FileRecord>, String> {
    import_each(name, file, encoders).into_iter().collect()
}

/// An error begins with how the record was stored.
fn import_each(
    name: &str,
    file: &str,
    encoders: &[Arc<SubjectEncoder>],
) -> Vec<Result<FileRecord, String>> {
    let format = name.ends_with("txt").then_some(FileFormat::Lines);
    let wished = FileReadSettings {
        format,
        ..FileReadSettings::default()
    };
    let sample = sample(name, file.as_bytes(), true, &wished).unwrap();
    let encoder = FileEncoder::new(encoders.to_vec(), &sample.reading, &sample.records);
    let records = read(&sample.reading, file.as_bytes(), 4096)
        .into_iter()
        .map(|record| {
            let mut record = record.unwrap();
            let stored_as = record.stored_as.clone();
            encoder
                .encode(&mut record)
                .map_err(|error| format!("{stored_as:?}: {error}"))?;
            Ok(FileRecord { line: 0, ..record })
        });
    records.collect()
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>) -> FileRecord {
    FileRecord {
        key: key.map(Vec::from),
        value: value.map(Vec::from),
        partition: Some(PartitionIndex(0)),
        ..FileRecord::default()
    }
}

/// A format, the id of its schema or 0, and payloads.
type FormatCase = (FormatChoice, i32, Vec<Vec<u8>>);

fn plain(choice: FormatChoice, payloads: &[&[u8]]) -> FormatCase {
    (choice, 0, payloads.iter().copied().map(Vec::from).collect())
}

fn registered(id: i32, bodies: &[&[u8]]) -> FormatCase {
    let payloads = bodies
        .iter()
        .map(|body| [&[0, 0, 0, 0, id as u8][..], body].concat());
    (FormatChoice::Registry, id, payloads.collect())
}

/// Each format with random payloads, and with those whose JSON leaves something out.
fn formats(random: &[u8; 16], text: &str) -> Vec<FormatCase> {
    use FormatChoice as F;
    let spaced = format!(r#"{{"a": {}, "b": [1, 2]}}"#, json::quoted(text));
    let json: &[&[u8]] = &[
        spaced.as_bytes(),
        br#"{"b":1.0,"a":"x"}"#,
        b"\xef\xbb\xbf{\"a\":NaN}",
        br#"["\u00e9"]"#,
        b"null",
        b"\"7\"",
    ];
    let string = [&[2, 2 * text.len() as u8], text.as_bytes()].concat();
    let small = random[0] >> 1;
    let file = F::SchemaFile {
        file: "e.proto".into(),
        message: None,
    };

    vec![
        plain(
            F::Auto,
            &[
                random,
                &random[..4],
                &random[..8],
                text.as_bytes(),
                json[0],
                b"",
            ],
        ),
        plain(F::Json, json),
        plain(F::Text, &[text.as_bytes(), random, b"\0"]),
        plain(F::Short, &[&random[..2], b""]),
        plain(F::Integer, &[&random[..4], &[255; 4]]),
        plain(F::Long, &[&random[..8]]),
        plain(F::Float, &[&random[..4], &[255; 4]]),
        plain(
            F::Double,
            &[
                &random[..8],
                &f64::INFINITY.to_be_bytes(),
                &(-0.0_f64).to_be_bytes(),
            ],
        ),
        plain(F::Uuid, &[random, b"3F2B8C1E-7a4d-4e9b-8c55-0d6f1a2b3c4d"]),
        plain(F::Protobuf, &[&[8, small], b""]),
        plain(file, &[&[8, small], b""]),
        plain(F::Bytes, &[random, b""]),
        registered(
            AVRO,
            &[
                &string,
                &[4, small],
                b"\0",
                b"\x02\x027",
                b"\x02\x08null",
                b"\x02\0",
            ],
        ),
        registered(
            PROTOBUF,
            &[
                &[0, 8, small],
                &CLOSED[5..],
                &CLOSED_ZERO[5..],
                b"\0\x10\x01",
                b"\x02\0",
            ],
        ),
        registered(JSON, json),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2))]

    #[test]
    fn all_formats_come_back_through_files_and_pipes(random: [u8; 16], text in ".{0,12}") {
        let formats = formats(&random, &text);
        for key in &formats {
            for value in &formats {
                check_round_trip(key, value);
            }
        }
    }
}

fn check_round_trip((key, key_id, keys): &FormatCase, (value, value_id, values): &FormatCase) {
    let formats = TopicFormats::new(key.clone(), value.clone());
    let decoder = &mut RecordDecoder::new("t", formats);
    let subjects = [(RecordPart::Key, *key_id), (RecordPart::Value, *value_id)].into_iter();
    let encoders: Vec<_> = subjects
        .filter_map(|(part, id)| Some(encoder(part, "s", &schema(id)?)))
        .collect();
    let records: Vec<_> = (0..=keys.len().max(values.len()))
        .map(|index| {
            record(
                keys.get(index).map(Vec::as_slice),
                values.get(index).map(Vec::as_slice),
            )
        })
        .collect();

    for name in ["r.csv", "r.tsv", "r.json", "r.jsonl"] {
        let (file, _) = export(name, decoder, &records);
        assert!(!file.contains(" bytes="), "{file}");

        // A pipe has neither a name nor a byte-order mark.
        for (name, file) in [(name, &*file), ("", file.trim_start_matches('\u{feff}'))] {
            let imported = import_each(name, file, &encoders);
            assert_eq!(imported.len(), records.len(), "{name}: {file}");
            for (back, record) in imported.into_iter().zip(&records) {
                match back {
                    Ok(back) => check_imported(decoder, record, &back, file),
                    Err(error) => {
                        let is_listed = may_be_refused(key, RecordPart::Key, record.key.as_deref())
                            || may_be_refused(value, RecordPart::Value, record.value.as_deref());
                        assert!(is_listed, "{error}: {file}");
                    }
                }
            }
        }
    }

    for record in records.chunks(1) {
        let (line, inexact) = export("r.txt", decoder, record);
        let is_same =
            import("r.txt", &line, &encoders).is_ok_and(|back| back[0].value == record[0].value);
        assert_eq!(is_same, inexact == 0, "{line}");
    }
}

/// The payloads of [`formats`] whose decoded text can lack something. Every other one must come back.
fn may_be_refused(format: &FormatChoice, part: RecordPart, payload: Option<&[u8]>) -> bool {
    let Some(payload) = payload else {
        return false;
    };
    let is_key = part == RecordPart::Key;
    let is_spaced = |json: &[u8]| json.starts_with(br#"{"a": "#);
    let loses_json = |json: &[u8]| {
        // A table puts the members in the order of its columns.
        let is_respelled =
            !json.is_ascii() || json.contains(&b'\\') || json.starts_with(br#"{"b""#);
        json.ends_with(b":NaN}") || is_key && is_respelled
    };

    match (format, payload) {
        // Random bytes may pass for a format that a file does not name.
        (FormatChoice::Auto, _) => !is_spaced(payload) || loses_json(payload),
        (FormatChoice::Protobuf | FormatChoice::SchemaFile { .. }, _) => true,
        (FormatChoice::Json, _) => loses_json(payload),
        (FormatChoice::Float, _) => f32::from_be_bytes(payload.try_into().unwrap()).is_nan(),
        (FormatChoice::Double, _) => f64::from_be_bytes(payload.try_into().unwrap()).is_nan(),
        // A field that the Protobuf schema lacks.
        (FormatChoice::Registry, [0, 0, 0, 0, 2, 0, 0x10, 1]) => true,
        // A default or a message index that is written out.
        (FormatChoice::Registry, [0, 0, 0, 0, 2, .., 0]) => is_key,
        (FormatChoice::Registry, [0, 0, 0, 0, 3, json @ ..]) => {
            loses_json(json) || is_key && is_spaced(json)
        }
        _ => false,
    }
}

fn check_imported(decoder: &mut RecordDecoder, record: &FileRecord, back: &FileRecord, file: &str) {
    let mut meaning = |record: &FileRecord| match decode(decoder, record, FileFormat::JsonLines) {
        [_, DecodedPayload::Json(decoded)] => Ok((
            decoded.json.parse::<serde_json::Value>().unwrap(),
            decoded.schema.map(|schema| (schema.id, schema.message)),
        )),
        _ => Err(record.value.clone()),
    };
    assert_eq!(meaning(back), meaning(record), "{file}");
    assert_eq!(back.key, record.key, "{file}");
}

#[test]
fn the_column_names_a_format_and_holds_no_data() {
    let decoder = &mut RecordDecoder::new("t", TopicFormats::default());
    for (stored, as_key, as_value) in [
        (&br#"{"a": 1}"#[..], "spaced-json", "spaced-json"),
        (br#"{"name":"M\u00fcller"}"#, "json inexact", "json"),
        (br#"{"a":NaN}"#, "json inexact", "json inexact"),
        (b"\x81\xa4name\xa2Bo", "binary", "binary"),
        (CLOSED, "message=Closed", "message=Closed"),
        (CLOSED_ZERO, "message=Closed inexact", "message=Closed"),
        (b"\0\0\0\0\x03\"7\"", "id=3 as=string", "id=3 as=string"),
        (b"\0\0\0\0\x01\0", "id=1 as=null", "id=1 as=null"),
    ] {
        let (line, _) = export("r.jsonl", decoder, &[record(Some(stored), Some(stored))]);
        let object: serde_json::Value = line.parse().unwrap();
        for (column, end) in [("key_stored_as", as_key), ("value_stored_as", as_value)] {
            assert!(object[column].as_str().unwrap().ends_with(end), "{line}");
        }
    }
}

#[test]
fn plain_lines_keep_the_spelling_of_json_and_refuse_a_second_schema() {
    let decoder = &mut RecordDecoder::new("t", TopicFormats::default());
    for text in [r#"{"a": "\u00e9"}"#, "3f2b8c1e-7a4d-4e9b-8c55-0d6f1a2b3c4d"] {
        let records = [record(None, Some(text.as_bytes()))];
        assert_eq!(export("r.txt", decoder, &records), (format!("{text}\n"), 0));
    }

    let records = [CLOSED, CLOSED, b"\0\0\0\0\x03{}"].map(|value| record(None, Some(value)));
    assert_eq!(export("r.txt", decoder, &records).1, 1);
    assert_eq!(export("r.txt", decoder, &records[2..]).1, 0);
    assert_eq!(export("r.jsonl", decoder, &records).1, 0);
}

#[test]
fn every_format_with_whole_records_is_recognized_as_an_export() {
    let decoder = &mut RecordDecoder::new("t", TopicFormats::default());
    let records = [record(None, Some(br#"{"partition":1,"value":2}"#))];
    for name in ["r.csv", "r.tsv", "r.json", "r.jsonl", "r.txt"] {
        let (file, _) = export(name, decoder, &records);
        let line = file
            .trim_start_matches(['\u{feff}', '[', '\n'])
            .lines()
            .next();
        assert_eq!(
            crate::is_export_line(line.unwrap().as_bytes()),
            name != "r.txt",
            "{name}"
        );
    }
}

fn exported(value: &[u8]) -> String {
    let decoder = &mut RecordDecoder::new("t", TopicFormats::default());
    export("r.jsonl", decoder, &[record(None, Some(value))]).0
}

fn imported(file: &str, encoders: &[Arc<SubjectEncoder>]) -> Result<Vec<u8>, String> {
    Ok(import("r.jsonl", file, encoders)?.remove(0).value.unwrap())
}

#[test]
fn an_edit_is_encoded_or_refused_but_never_ignored() {
    let subject = [encoder(RecordPart::Value, "s", &schema(PROTOBUF).unwrap())];
    let edited = exported(CLOSED_ZERO).replace("\"id\":0", "\"id\":1");
    assert_eq!(imported(&edited, &subject).unwrap(), CLOSED);

    let edit = |value: &[u8]| imported(&exported(value).replace(":7", ":9"), &[]);
    assert_eq!(edit(&7_i64.to_be_bytes()).unwrap(), 9_i64.to_be_bytes());
    assert_eq!(edit(br#"{"a": 7}"#).unwrap(), br#"{"a": 9}"#);
    assert_eq!(edit(br#"{ "a":7 }"#).unwrap(), br#"{"a":9}"#);
    assert!(edit(&[8, 7]).unwrap_err().contains("--value-format"));
    assert!(
        edit(br#"{"a":7,"b":NaN}"#)
            .unwrap_err()
            .contains("does not show all")
    );
}

#[test]
fn a_record_changes_its_schema_only_on_request() {
    let (file, part) = (exported(CLOSED), RecordPart::Value);
    assert!(
        imported(&file, &[])
            .unwrap_err()
            .contains("--value-subject")
    );

    let json = schema(JSON).unwrap();
    assert!(
        imported(&file, &[encoder(part, "s", &json)])
            .unwrap_err()
            .contains("another schema")
    );
    assert_eq!(
        imported(&file, &[encoder(part, "s:1", &json)]).unwrap(),
        b"\0\0\0\0\x03{\"id\":1}"
    );

    let opened = parse_subject("s", Some("Opened".into())).unwrap();
    let opened = SubjectEncoder::new(part, &opened, &schema(PROTOBUF).unwrap()).unwrap();
    assert!(
        imported(&file, &[Arc::new(opened)])
            .unwrap_err()
            .contains("Closed, not Opened")
    );

    let twice = encoder(part, "s", &schema(AVRO).unwrap()).encode(b"\0\0\0\0\x01\x02\x02a");
    assert!(twice.unwrap_err().message.contains("already"));
}

#[test]
fn a_schema_id_in_a_header_stays_there_unless_the_registry_has_another() {
    let mut records = [record(None, Some(&CLOSED[7..]))];
    records[0].headers = vec![(b"__value_schema_id".into(), Some(CLOSED[..7].into()))];
    let (file, _) = export(
        "r.csv",
        &mut RecordDecoder::new("t", TopicFormats::default()),
        &records,
    );
    let with_id = |id| {
        let schema = ResolvedSchema {
            id: Some(id),
            ..schema(PROTOBUF).unwrap()
        };
        import("r.csv", &file, &[encoder(RecordPart::Value, "s", &schema)]).unwrap()
    };

    assert_eq!(with_id(PROTOBUF), records);
    assert_eq!(
        with_id(9),
        [record(None, Some(b"\0\0\0\0\x09\x02\x02\x08\x01"))]
    );
}

#[test]
fn an_export_that_does_not_say_how_it_was_stored_is_imported() {
    let subject = [encoder(RecordPart::Value, "s", &schema(PROTOBUF).unwrap())];
    let file = r#"{"partition":0,"offset":0,"key":7,"value":{"id":1}}"#;
    assert_eq!(imported(file, &[]).unwrap(), br#"{"id":1}"#);
    assert_eq!(imported(file, &subject).unwrap(), b"\0\0\0\0\x02\0\x08\x01");
}

#[test]
fn a_header_is_exported_once_and_an_earlier_second_copy_is_ignored() {
    // The bytes of 7 are valid UTF-8, and those of 200 are not.
    for offset in [7_i64, 200] {
        let mut dead_letter = record(Some(b"k"), Some(b"v"));
        dead_letter.headers = vec![
            ("why".into(), Some("secret".into())),
            (
                "x-original-offset".into(),
                Some(offset.to_be_bytes().into()),
            ),
            ("id".into(), Some(vec![0, 1])),
        ];
        let readable = format!(r#"{{"why":"secret","x-original-offset":{offset},"id":"0x0001"}}"#);

        // An import may first meet the field after its sample.
        for (name, before) in [
            ("a.csv", 1),
            ("a.json", 0),
            ("a.jsonl", 0),
            ("a.jsonl", 2_000),
        ] {
            let mut records = vec![record(Some(b"k"), Some(b"v")); before];
            records.push(dead_letter.clone());
            let mut decoder = RecordDecoder::new("t", TopicFormats::default());
            let (file, _) = export(name, &mut decoder, &records);

            let copies = file.matches("secret").count() + file.matches("c2VjcmV0").count();
            assert_eq!(copies, 1, "{file}");
            assert_eq!(import(name, &file, &[]).unwrap(), records, "{name}");

            // Up to 0.1.5, a JSON record ended with the second copy.
            if name != "a.csv" {
                let (start, end) = file.rsplit_once('}').unwrap();
                let earlier = format!(r#"{start},"headers_decoded":{readable}}}{end}"#);
                assert_eq!(import(name, &earlier, &[]).unwrap(), records, "{name}");
            }
        }
    }
}
