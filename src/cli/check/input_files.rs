//! `--input TOPIC=FILE`, with which a check needs no start file.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use klar_check::CheckError;
use klar_model::StartFrom;
use klar_start_file::StartFile;
use serde_json::Value;

/// With one partition on each broker, a rebalance has something to move and the input arrives in parts.
const PARTITIONS: u32 = 3;

#[derive(Debug, Clone)]
pub struct InputArgument {
    pub topic: String,
    file: Option<PathBuf>,
}

impl FromStr for InputArgument {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<InputArgument, &'static str> {
        let (topic, file) = text
            .split_once('=')
            .map_or((text, None), |(topic, file)| (topic, Some(file)));
        if topic.is_empty() || file == Some("") {
            return Err("write a topic, or a topic and its records as in orders=orders.jsonl");
        }
        Ok(InputArgument {
            topic: topic.to_owned(),
            file: file.map(PathBuf::from),
        })
    }
}

/// Writes a start file with the inputs that have a file, and the outputs that `start` lacks.
pub fn describe_topics(
    inputs: &[InputArgument],
    outputs: &[String],
    start: &StartFile,
    directory: &Path,
) -> Result<Option<StartFrom>, CheckError> {
    let is_described = |topic: &String| start.topics.iter().any(|one| one.name == *topic);
    // A JSON string is also a TOML string.
    let table = |topic: &str| {
        format!(
            "[[topic]]\nname = {}\npartitions = {PARTITIONS}\n",
            Value::from(topic)
        )
    };
    let mut text = String::new();
    for InputArgument { topic, file } in inputs {
        let Some(file) = file else { continue };
        if is_described(topic) {
            return Err(CheckError::new(format!(
                "The start file describes {topic} too. Give its records there, and write --input {topic}."
            )));
        }
        let unreadable =
            |error| CheckError::new(format!("Cannot read {}: {error}.", file.display()));
        let file = file
            .metadata()
            .and_then(|_| std::path::absolute(file))
            .map_err(unreadable)?;
        text += &format!(
            "{}records = {{ file = {}, whole_objects = true }}\n",
            table(topic),
            Value::from(file.to_string_lossy())
        );
    }
    text.extend(
        outputs
            .iter()
            .filter(|topic| !is_described(topic))
            .map(|topic| table(topic)),
    );
    if text.is_empty() {
        return Ok(None);
    }

    let path = directory.join("topics.toml");
    std::fs::write(&path, text)
        .map_err(|error| CheckError::new(format!("Cannot write {}: {error}.", path.display())))?;
    validate_topics(&path, inputs)?;
    Ok(Some(StartFrom::File(path)))
}

/// Reads the generated start file before the first run does, so that an error names only what the user wrote.
fn validate_topics(path: &Path, inputs: &[InputArgument]) -> Result<(), CheckError> {
    let generated = StartFile::read(&StartFrom::File(path.to_owned())).map_err(|failure| {
        let reason = failure
            .what
            .strip_prefix(&format!("{}, line ", path.display()))
            .and_then(|rest| rest.split_once(": "))
            .map_or(failure.what.as_str(), |(_line, reason)| reason);
        CheckError::new(format!("{}.", reason.trim_end_matches('.')))
    })?;
    for note in &generated.notes {
        eprintln!("klar: {}", klar_model::one_line(note));
    }
    for InputArgument { topic, file } in inputs {
        let mut topics = generated.topics.iter();
        if let Some(file) = file
            && topics.any(|one| one.name == *topic && one.records.is_empty())
        {
            return Err(CheckError::new(format!(
                "{} has no records. The input topic {topic} needs some; a few dozen are enough.",
                file.display()
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_stay_whole_and_records_are_unwrapped() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("in.jsonl");
        let event = r#"{"id": "s1", "value": 21.5}"#;

        for line in [
            event.to_owned(),
            serde_json::json!({"key": "s1", "value": event}).to_string(),
        ] {
            std::fs::write(&file, line).unwrap();
            let input = format!("t={}", file.display()).parse().unwrap();
            let from = describe_topics(&[input], &[], &StartFile::default(), directory.path());

            let start = StartFile::read(&from.unwrap().unwrap()).unwrap();
            let record = &start.topics[0].records[0];
            assert_eq!(record.key, Some("s1".into()));
            assert_eq!(record.value, Some(event.into()));
        }
    }

    #[test]
    fn an_output_alone_is_created_unless_the_start_file_has_it() {
        let directory = tempfile::tempdir().unwrap();
        let describe =
            |start| describe_topics(&[], &["orders".into()], start, directory.path()).unwrap();

        let empty = StartFile::default();
        let start = StartFile::read(&describe(&empty).unwrap()).unwrap();

        assert_eq!(start.topics[0].name, "orders");
        assert!(describe(&start).is_none());
    }

    #[test]
    fn an_error_names_the_users_file_or_topic() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("orders.jsonl");
        let (name, record) = (file.display(), "{\"key\": \"o1\", \"value\": 1}\n");
        let truncated = format!("{record}{{\"key\": \"o2\"\n{record}");
        for (topic, records, expected) in [
            ("orders", truncated.as_str(), format!("{name}, line 2: ")),
            ("orders", "", format!("{name} has no records.")),
            ("a/b", record, "Topic name is invalid: 'a/b'".to_owned()),
        ] {
            std::fs::write(&file, records).unwrap();
            let input = format!("{topic}={name}").parse().unwrap();
            let result = describe_topics(&[input], &[], &StartFile::default(), directory.path());
            let error = result.unwrap_err().to_string();
            assert!(error.starts_with(&expected), "{error}");
        }
    }
}
