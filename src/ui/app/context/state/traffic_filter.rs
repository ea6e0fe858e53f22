//! The filter of the Traffic view, as it was typed and as it is applied.

use klar_model::{Failure, TrafficFilter};
use klar_traffic::{filter_text, parse_filter};
use serde::Deserialize;
use serde::Serialize;

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficFilterInput {
    filter_text: String,
    /// The last filter that was valid. It stays in effect while the text has an error.
    filter: TrafficFilter,
    filter_error: Option<Failure>,
}

impl TrafficFilterInput {
    pub fn filter(&self) -> &TrafficFilter {
        &self.filter
    }

    pub fn filter_text(&self) -> &str {
        &self.filter_text
    }

    pub fn filter_error(&self) -> Option<&Failure> {
        self.filter_error.as_ref()
    }

    pub fn set_filter(&mut self, filter: TrafficFilter) {
        self.filter_text = filter_text(&filter);
        self.filter = filter;
        self.filter_error = None;
    }

    pub fn set_filter_text(&mut self, text: String) {
        match parse_filter(&text) {
            Ok(filter) => {
                self.filter = TrafficFilter {
                    includes_internal: self.filter.includes_internal,
                    ..filter
                };
                self.filter_error = None;
            }
            Err(failure) => self.filter_error = Some(failure),
        }
        self.filter_text = text;
    }

    /// Shows or hides the requests between brokers and those of klar's administration.
    pub fn toggle_internal(&mut self) {
        self.filter.includes_internal ^= true;
    }

    pub fn toggle_only_failed(&mut self) {
        self.set_filter(TrafficFilter {
            only_failed: !self.filter.only_failed,
            ..self.filter.clone()
        });
    }
}
