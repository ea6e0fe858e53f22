//! What `consume`, `produce`, `copy` and `check` share about filters, formats and subjects.

use std::path::Path;

use klar_decode::{FilterError, RecordFilter, SearchScope};
use klar_model::{Failure, FailureKind, FormatChoice, one_line};

use super::ctl::CtlError;
use super::ctl::produce::parse_enum;

/// Parses the value of `--where`.
pub fn parse_filter(text: &str) -> Result<String, String> {
    match RecordFilter::parse(text, SearchScope::default()) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(mark_mistake(text, &error)),
    }
}

/// The error's message, and the expression with carets under the mistake.
pub fn mark_mistake(text: &str, error: &FilterError) -> String {
    let width = |end: usize| one_line(text.get(..end).unwrap_or(text)).chars().count();
    let (start, end) = (width(error.span.start), width(error.span.end));
    let carets = "^".repeat(end.saturating_sub(start).max(1));
    let (message, shown) = (one_line(&error.message), one_line(text));
    format!("{message}\n\n  {shown}\n  {:start$}{carets}", "")
}

/// Parses the name of a format, or `FILE.proto[:MESSAGE]`.
pub fn parse_record_format(text: &str) -> Result<FormatChoice, String> {
    let (file, message) = match text.rsplit_once(".proto:") {
        Some((stem, message)) => (format!("{stem}.proto"), Some(message.to_owned())),
        None if text.ends_with(".proto") => (text.to_owned(), None),
        None => {
            return parse_enum(text).map_err(|_| {
                "write auto, registry, json, text, short, integer, long, float, double, uuid, protobuf, bytes or FILE.proto[:MESSAGE]".to_owned()
            });
        }
    };
    let file = std::path::absolute(Path::new(&file)).map_err(|error| error.to_string())?;
    Ok(FormatChoice::ProtoFile { file, message })
}

/// Replaces the failure with which an earlier klar rejects the commands behind these options.
pub fn explain_older_klar(error: CtlError, options: &str) -> CtlError {
    match error {
        CtlError::Failed(failure) if failure.is(FailureKind::NotUnderstood) => {
            CtlError::Failed(Failure {
                what: format!(
                    "the running klar is older than this program and does not support {options}"
                ),
                what_to_do: "Restart it with this version".into(),
                ..failure
            })
        }
        other => other,
    }
}
