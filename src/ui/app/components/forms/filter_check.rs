//! Checks the syntax of a dialog's record filter, once per edit.

use klar_decode::{RecordFilter, SearchScope};

/// What a filter field accepts, for its hint.
pub const FILTER_HINT: &str = "text, /regex/ or value.total > 100";

/// The filter that was checked last, and its error.
#[derive(Debug, Default)]
pub struct FilterSyntaxCheck {
    text: String,
    error: Option<String>,
}

impl FilterSyntaxCheck {
    pub fn check(&mut self, text: &str) -> Result<(), String> {
        let text = text.trim();
        if self.text != text {
            text.clone_into(&mut self.text);
            let error = RecordFilter::parse(text, SearchScope::default()).err();
            self.error = error.map(|error| {
                let before = text.get(..error.span.start).unwrap_or(text);
                format!("Filter, column {}: {error}", before.chars().count() + 1)
            });
        }
        self.error.clone().map_or(Ok(()), Err)
    }
}
