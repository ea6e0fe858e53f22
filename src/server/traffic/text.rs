//! The short texts of a row, which the window and `klar ctl` share.

use std::fmt::Write as _;

use klar_model::amounts::{count, pluralize};
use klar_model::{InjectedFault, RequestEnding, TracedRequest, one_line};
use klar_protocol::{ApiKey, ErrorCode};

use crate::row::is_closed_by_rule;

/// The most characters of a client's string that are kept. Every valid topic name fits.
const MAX_NAME_CHARS: usize = 256;
/// The most partitions that a subject names.
const MAX_SUBJECT_PARTITIONS: usize = 2;

/// A string from a frame as one line of bounded length.
pub(crate) fn shown_name(text: &str) -> String {
    match text.char_indices().nth(MAX_NAME_CHARS) {
        Some((end, _)) => format!("{}…", one_line(&text[..end])),
        None => one_line(text).into_owned(),
    }
}

pub(crate) fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("ERROR_{code}"), |error| error.name().into())
}

/// A duration such as `2.5 ms`, `12.0 s` or `4 min 15 s`.
pub(crate) fn duration_text(us: u64) -> String {
    let seconds = us / 1_000_000;
    match us {
        ..9_950 => format!("{:.1} ms", us as f64 / 1e3),
        9_950..999_500 => format!("{:.0} ms", us as f64 / 1e3),
        999_500..120_000_000 => format!("{:.1} s", us as f64 / 1e6),
        _ if seconds.is_multiple_of(60) => format!("{} min", seconds / 60),
        _ => format!("{} min {} s", seconds / 60, seconds % 60),
    }
}

/// What a request concerns, in a few words: `orders-0,1 +2`, `billing`, `all topics`, or nothing.
pub fn subject_text(request: &TracedRequest) -> String {
    let is_produce = request.api == ApiKey::Produce.name();
    let owner = (request.group.as_ref()).or(request.transactional_id.as_ref());
    match (owner.filter(|_| !is_produce), topics_text(request)) {
        (Some(owner), Some(topics)) => format!("{owner} · {topics}"),
        (Some(owner), None) => owner.clone(),
        (None, topics) => topics.unwrap_or_default(),
    }
}

fn topics_text(request: &TracedRequest) -> Option<String> {
    let (mut text, more) = match (request.partitions.first(), request.topics.first()) {
        (Some(first), _) => {
            let of_topic = (request.partitions.iter()).filter(|other| other.topic == first.topic);
            let named = of_topic.take(MAX_SUBJECT_PARTITIONS);
            let indexes: Vec<String> = named.map(|other| other.partition.to_string()).collect();
            let more = (request.partition_count as usize).saturating_sub(indexes.len());
            (format!("{}-{}", first.topic, indexes.join(",")), more)
        }
        (None, Some(first)) => (first.clone(), request.topics.len() - 1),
        // Only a Metadata request for all topics counts partitions without listing any.
        (None, None) => return (request.partition_count > 0).then(|| "all topics".to_owned()),
    };
    if more > 0 {
        // Writing to a string cannot fail.
        let _ = write!(text, " +{more}");
    }
    Some(text)
}

/// A request's result, in a few words: `ok`, `ok · 6 records`, `idle × 12`, `NOT_LEADER_OR_FOLLOWER`, `response lost`.
pub fn result_text(request: &TracedRequest) -> String {
    let fault = request.injection.as_ref().map(|hit| &hit.fault);
    let fault = fault.filter(|_| is_closed_by_rule(request));
    let status = match (&request.ending, fault) {
        (RequestEnding::ClosedByBroker { .. }, Some(InjectedFault::DropResponse)) => {
            return "response lost".to_owned();
        }
        // A producer with acks=0 learns of an error only by losing its connection.
        (RequestEnding::ClosedByBroker { .. }, Some(InjectedFault::Error(name))) => {
            return format!("disconnected · {name}");
        }
        (RequestEnding::ClosedByBroker { .. }, _) => return "disconnected".to_owned(),
        (RequestEnding::ResponseWithheld, _) => return "no response".to_owned(),
        (RequestEnding::ClosedByClient, _) => return "closed by the client".to_owned(),
        (RequestEnding::NoResponseExpected, _) => "acks=0",
        (RequestEnding::Responded, _) => "ok",
    };
    let errors = &request.errors;
    let worst = errors.iter().min_by_key(|error| error.is_expected);
    match (worst, request.folded) {
        (Some(error), _) if errors.len() > 1 => format!("{} +{}", error.name, errors.len() - 1),
        (Some(error), _) => error.name.clone(),
        (None, Some(folded)) if folded.count > 1 => format!("idle × {}", count(folded.count)),
        (None, Some(_)) => "idle".to_owned(),
        _ if request.api == ApiKey::ShareFetch.name() || !request.acknowledged.is_empty() => {
            let acknowledged = request.acknowledged.iter();
            let acknowledged =
                acknowledged.map(|(how, offsets)| format!("{} × {}", how.name(), count(*offsets)));
            let acquired = (request.records > 0).then(|| acquisition_text(request));
            let parts = [status.to_owned()]
                .into_iter()
                .chain(acknowledged)
                .chain(acquired);
            parts.collect::<Vec<_>>().join(" · ")
        }
        _ if request.records > 0 => format!("{status} · {}", pluralize(request.records, "record")),
        _ => status.to_owned(),
    }
}

/// `acquired 10–15` for one range of offsets, and otherwise `acquired 6 records`.
fn acquisition_text(request: &TracedRequest) -> String {
    let mut spans = (request.partitions.iter()).filter_map(|one| one.offsets.as_ref());
    match (spans.next(), spans.next()) {
        (Some(span), None) if request.records == 1 => format!("acquired offset {}", span.start),
        (Some(span), None) if span.end.0.abs_diff(span.start.0) == request.records => {
            format!("acquired {}–{}", span.start, span.end.0 - 1)
        }
        _ => format!("acquired {}", pluralize(request.records, "record")),
    }
}
