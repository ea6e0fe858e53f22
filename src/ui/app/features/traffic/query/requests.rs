//! Values derived from traced requests: their stages, what the buffer dropped, and which field a byte belongs to.

use std::collections::BTreeSet;

use klar_model::{
    FrameDetail, FrameField, RequestDetail, RequestStages, TracedRequest, TrafficPage,
    TrafficQuery, one_line,
};
use klar_query::format;
use klar_query::requests::wait_reason_text;

/// The durations at which the bar of stages is shortest and longest.
const BAR_RANGE_US: [f32; 2] = [30.0, 1_000_000.0];

/// One of the two frames of a traced request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum FrameSide {
    #[default]
    Request,
    Response,
}

impl FrameSide {
    pub const BOTH: [FrameSide; 2] = [FrameSide::Request, FrameSide::Response];

    pub fn name(self) -> &'static str {
        match self {
            FrameSide::Request => "Request",
            FrameSide::Response => "Response",
        }
    }

    pub fn frame(self, detail: &RequestDetail) -> Option<&FrameDetail> {
        match self {
            FrameSide::Request => Some(&detail.request),
            FrameSide::Response => detail.response.as_ref(),
        }
    }
}

/// `Produce v11`.
pub fn api_text(request: &TracedRequest) -> String {
    format!("{} v{}", request.api, request.version)
}

/// A client id as one line, or words that say that the client has none.
pub fn client_name(client_id: &str) -> String {
    match client_id {
        "" => "no client id".to_owned(),
        id => one_line(id).into_owned(),
    }
}

/// The stages in their order, each with its microseconds.
pub fn named_stages(stages: &RequestStages) -> [(&'static str, u64); 5] {
    [
        ("reading the request", stages.read_us),
        ("injected delay", stages.delay_us),
        ("in the handler", stages.handle_us),
        (
            stages.waited_for.map_or("waiting", wait_reason_text),
            stages.wait_us,
        ),
        ("writing the response", stages.write_us),
    ]
}

/// The length of a duration's bar, from 0 to 1. The scale is logarithmic, because a long poll takes ten thousand times
/// as long as a heartbeat.
pub fn bar_length(us: u64) -> f32 {
    let [shortest, longest] = BAR_RANGE_US;
    (us as f32 / shortest)
        .log(longest / shortest)
        .clamp(0.0, 1.0)
}

/// How many requests are listed, and which are missing.
pub fn page_summary(page: &TrafficPage) -> String {
    let listed = format::pluralize(page.requests.len() as u64, "row");
    let mut phrases = vec![if page.has_more {
        format!("the newest {listed}")
    } else {
        listed
    }];
    if page.counts.evicted > 0 {
        let evicted = format::pluralize(page.counts.evicted, "older request");
        phrases.push(format!("{evicted} dropped"));
    }
    if page.counts.skipped > 0 {
        let skipped = format::count(page.counts.skipped);
        phrases.push(format!(
            "{skipped} not traced (under load, or while this view was closed)"
        ));
    }
    phrases.join(" · ")
}

/// What a query left out of its rows, or `None` if it listed the newest of all requests.
pub fn query_limits(query: &TrafficQuery) -> Option<String> {
    let filter = klar_traffic::filter_text(&query.filter);
    match (filter.is_empty(), query.is_paused) {
        (true, false) => None,
        (true, true) => Some("the list was paused".to_owned()),
        (false, false) => Some(format!("filtered by “{}”", one_line(&filter))),
        (false, true) => Some(format!("paused, and filtered by “{}”", one_line(&filter))),
    }
}

pub fn has_children(fields: &[FrameField], index: usize) -> bool {
    let next = fields.get(index + 1);
    next.is_some_and(|next| next.depth > fields[index].depth)
}

/// The innermost field that contains a byte.
pub fn field_at(fields: &[FrameField], byte: usize) -> Option<usize> {
    fields.iter().rposition(|field| field.range.contains(&byte))
}

/// Whether a field's children are hidden. Only the header starts folded.
pub fn is_folded(fields: &[FrameField], toggled: &BTreeSet<usize>, index: usize) -> bool {
    let starts_folded = fields[index].depth == 0 && fields[index].name == "header";
    starts_folded != toggled.contains(&index)
}

/// The indexes of the fields that are not inside a folded one.
pub fn unfolded_fields(fields: &[FrameField], toggled: &BTreeSet<usize>) -> Vec<usize> {
    let mut hidden_below = u8::MAX;
    let mut shown = Vec::new();
    for (index, field) in fields.iter().enumerate() {
        if field.depth <= hidden_below {
            shown.push(index);
            hidden_below = if is_folded(fields, toggled, index) {
                field.depth
            } else {
                u8::MAX
            };
        }
    }
    shown
}
