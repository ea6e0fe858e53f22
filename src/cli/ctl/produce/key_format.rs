//! Which bytes `klar ctl produce` gives typed keys with `--key-format`.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use klar_decode::TypedKeyEncoder;
use klar_files::{ExpectedSchema, key_format_failure, schema_file_failure};
use klar_model::{Command, Failure, FormatChoice, KeyEncoding, KeyPlacement, RecordPart};

use super::ProduceArguments;
use crate::cli::control_client::execute;
use crate::cli::error::CtlError;

/// What becomes of the typed keys. By default they are written as they are.
#[derive(Debug, Default)]
pub struct ProduceKeys {
    /// The bytes of `--key`, if `--key-format` has encoded it here.
    pub encoded: Option<Vec<u8>>,
    /// For the keys of a file or a template, which the running klar encodes.
    pub encoding: Option<KeyEncoding>,
    /// The sample that was taken, which also shows where keys belong.
    pub sample: Option<Arc<KeyPlacement>>,
}

impl ProduceKeys {
    /// Decides for `--key`.
    pub fn of_one(
        dir: &Path,
        arguments: &ProduceArguments,
        typed: &[u8],
    ) -> Result<ProduceKeys, CtlError> {
        let mut keys = ProduceKeys::of_many(dir, arguments, &[typed])?;

        // The running klar encodes for a schema, because its id may go into a header.
        let has_no_schema =
            |encoding: &mut KeyEncoding| ExpectedSchema::for_key_format(encoding).is_none();
        if let Some(KeyEncoding { format, stored }) = keys.encoding.take_if(has_no_schema) {
            let encoded = TypedKeyEncoder::new(&stored).encode(&format, typed);
            keys.encoded = Some(encoded.map_err(refusal)?);
        }
        Ok(keys)
    }

    /// Decides for the keys of a file or a template, of which `typed` has some.
    pub fn of_many(
        dir: &Path,
        arguments: &ProduceArguments,
        typed: &[impl AsRef<[u8]>],
    ) -> Result<ProduceKeys, CtlError> {
        let format = match &arguments.key_format {
            None | Some(FormatChoice::Text) => {
                return Ok(ProduceKeys {
                    sample: arguments.key_sample.clone(),
                    ..ProduceKeys::default()
                });
            }
            Some(format) => format.clone(),
        };

        let done = execute(dir, Command::sample_keys(&arguments.topic, format.clone()));
        let sample = done?.key_placement;
        let stored = sample.as_ref().and_then(|sample| sample.stored.clone());
        let stored = stored.ok_or(CtlError::UnexpectedResponse)?;

        let encoder = TypedKeyEncoder::new(&stored);
        if let Some(why) = encoder.schema_file_error(&format) {
            return Err(CtlError::Failed(schema_file_failure(why)));
        }
        let encoding = KeyEncoding { format, stored };
        if encoding.format == FormatChoice::Auto {
            match ExpectedSchema::for_key_format(&encoding) {
                Some(schema) => super::print_chosen_format(RecordPart::Key, &schema.label()),
                None => print_chosen_formats(&encoder, typed),
            }
        }
        Ok(ProduceKeys {
            encoded: None,
            encoding: Some(encoding),
            sample,
        })
    }
}

pub fn check_options(arguments: &ProduceArguments) -> Result<(), CtlError> {
    let has_keys = arguments.key.is_some() || arguments.file.is_some() || arguments.example;
    if arguments.key_format.is_some() && !has_keys && !arguments.is_keyed() {
        let why = "--key-format needs keys: give --key, --key-separator, --file or --example";
        return Err(CtlError::Usage(why.into()));
    }
    Ok(())
}

/// Has `--example` make up numbers as keys, if the named format or else the topic's keys take no words.
pub fn make_up_numeric_keys(dir: &Path, arguments: &mut ProduceArguments) {
    let format = arguments.key_format.clone().unwrap_or(FormatChoice::Auto);
    if arguments.key.is_some() || arguments.keys == Some(0) || format == FormatChoice::Text {
        return;
    }

    // Examples can do without the sample, and the write reports its own problems.
    let done = execute(dir, Command::sample_keys(&arguments.topic, format.clone()));
    let Some(stored) = done
        .ok()
        .and_then(|done| done.key_placement?.stored.clone())
    else {
        return;
    };

    let encoder = TypedKeyEncoder::new(&stored);
    let is_encoded = |key: &[u8]| encoder.encode(&format, key).is_ok_and(|bytes| bytes != key);
    if is_encoded(b"1") && !is_encoded(b"key-1") {
        arguments.key = Some("1".into());
        arguments.key_format = Some(format);
    }
}

/// In a mixed topic, each known key keeps its own format.
fn print_chosen_formats(topic_keys: &TypedKeyEncoder, typed: &[impl AsRef<[u8]>]) {
    let formats = typed
        .iter()
        .filter_map(|key| topic_keys.automatic_format(key.as_ref()));
    for format in BTreeSet::from_iter(formats) {
        super::print_chosen_format(RecordPart::Key, format);
    }
}

fn refusal(why: String) -> CtlError {
    CtlError::Failed(Failure {
        what_to_do: "Correct the key, or name its format with --key-format or its schema with --key-subject; `--key-format text` writes it as typed".into(),
        ..key_format_failure(why)
    })
}
