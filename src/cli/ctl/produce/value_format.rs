//! Which bytes `klar ctl produce` gives typed values with `--value-format`.

use std::path::Path;
use std::sync::Arc;

use klar_decode::TypedValueEncoder;
use klar_files::{ExpectedSchema, FormatSample, schema_file_failure, value_format_failure};
use klar_model::{Command, Failure, FormatChoice, RecordPart, StoredValues, ValueSampleRequest};

use super::ProduceArguments;
use crate::cli::control_client::execute;
use crate::cli::error::CtlError;

/// What the running klar needs to encode the values, which may be those of `file`; `None` writes them as they are.
pub fn sample(
    dir: &Path,
    arguments: &ProduceArguments,
    file: Option<&FormatSample>,
) -> Result<Option<Arc<StoredValues>>, CtlError> {
    let Some(format) = arguments
        .value_format
        .clone()
        .filter(|format| *format != FormatChoice::Text)
    else {
        return Ok(None);
    };
    let exported_ids = file.and_then(FormatSample::exported_schema_ids);
    let command = Command::sample_values(
        &arguments.topic,
        ValueSampleRequest {
            format,
            original: None,
            schema_ids: exported_ids.clone().unwrap_or_default(),
        },
        None,
    );
    let done = execute(dir, command)?;

    let values = done.key_placement.and_then(|sample| sample.values.clone());
    let values = values.ok_or(CtlError::UnexpectedResponse)?;
    let encoder = TypedValueEncoder::new(Arc::clone(&values));
    if let Some(why) = encoder.schema_file_error() {
        return Err(CtlError::Failed(schema_file_failure(why)));
    }

    let schema = ExpectedSchema::for_value_format(&values).map(|schema| schema.label());
    let label = match &schema {
        Some(label) if exported_ids.is_none() => Ok(label.as_str()),
        _ => encoder.label(),
    };
    match label {
        // The records of an export bring their own formats.
        Err(_) if exported_ids.is_some() => Ok(Some(values)),
        Ok(label) => {
            if arguments.value_format == Some(FormatChoice::Auto) {
                super::print_chosen_format(RecordPart::Value, label);
            }
            Ok(Some(values))
        }
        Err(why) => Err(CtlError::Failed(Failure {
            what_to_do: "Name the format or the schema's file with --value-format, or a subject with --value-subject".into(),
            ..value_format_failure(why.to_owned())
        })),
    }
}

/// Chooses the format `auto` if the topic has its schema ids in headers, where a subject alone cannot put them.
pub fn follow_schema_headers(dir: &Path, arguments: &mut ProduceArguments) {
    let command = Command::sample_values(&arguments.topic, ValueSampleRequest::default(), None);
    let sample = execute(dir, command)
        .ok()
        .and_then(|done| done.key_placement);
    let Some(values) = sample.and_then(|sample| sample.values.clone()) else {
        return;
    };

    if ExpectedSchema::for_value_format(&values).is_some_and(|schema| schema.is_in_header) {
        arguments.value_format = Some(FormatChoice::Auto);
        arguments.values = Some(values);
    }
}
