//! The filter's text form, and which rows a filter selects.

use klar_base::ids::BrokerId;
use klar_base::typed_amounts::parse_plain_duration_ns;
use klar_inject::api_by_name;
use klar_model::{Failure, TracedRequest, TrafficFilter};
use klar_protocol::errors::ERRORS;

use crate::text::shown_name;

const MAX_FILTER_BYTES: usize = 4 * 1024;
const KEYS: [&str; 6] = ["api", "client", "topic", "group", "broker", "error"];
/// The units in which a duration is written, in microseconds, the largest first.
const UNITS: [(&str, u64); 3] = [("s", 1_000_000), ("ms", 1_000), ("us", 1)];

/// Parses the text of the Traffic view's filter, such as `api:Produce client:billing error:any >5ms`. The keys are `api`,
/// `client`, `topic`, `group`, `broker` and `error`; a value with spaces stands in double quotes.
///
/// # Errors
/// A key, an API, an error or a duration is unknown or malformed.
pub fn parse_filter(text: &str) -> Result<TrafficFilter, Failure> {
    if text.len() > MAX_FILTER_BYTES {
        let what = format!("The filter is longer than {MAX_FILTER_BYTES} bytes.");
        return Err(invalid(what, "Shorten it."));
    }
    let mut filter = TrafficFilter::default();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let key_end = rest.find(|c: char| !c.is_ascii_alphabetic());
        let (key, after_key) = rest.split_at(key_end.unwrap_or(rest.len()));
        let (value, after_value);
        if let Some(term) = after_key.strip_prefix(':').filter(|_| !key.is_empty()) {
            (value, after_value) = split_value(term)?;
            let is_missing = value.is_empty() && !term.starts_with('"');
            set_key(&mut filter, &key.to_ascii_lowercase(), value, is_missing)?;
        } else if let Some(term) = rest.strip_prefix('>') {
            (value, after_value) = split_value(term.trim_start())?;
            set_once(&mut filter.slower_than_us, ">", parse_duration_us(&value)?)?;
        } else {
            (value, after_value) = split_value(rest)?;
            filter.words.push(value);
        }
        rest = after_value.trim_start();
    }
    Ok(filter)
}

/// Splits a value from the text after it. Inside quotes, `""` stands for one quote.
fn split_value(text: &str) -> Result<(String, &str), Failure> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()));
        return Ok((value.to_owned(), rest));
    };
    let mut value = String::new();
    while let Some((part, after)) = rest.split_once('"') {
        value.push_str(part);
        let Some(after) = after.strip_prefix('"') else {
            return Ok((value, after));
        };
        value.push('"');
        rest = after;
    }
    let what = format!("The quote in {} is not closed.", shown_name(text));
    Err(invalid(what, "End the value with a double quote."))
}

fn set_key(
    filter: &mut TrafficFilter,
    key: &str,
    value: String,
    is_missing: bool,
) -> Result<(), Failure> {
    match key {
        _ if !KEYS.contains(&key) => {
            let advice = format!("Use {}, or put the word in double quotes.", KEYS.join(", "));
            Err(invalid(format!("The filter has no key {key}."), &advice))
        }
        _ if is_missing => {
            let what = format!("{key}: needs a value.");
            Err(invalid(what, "Write it right after the colon."))
        }
        "api" => {
            for name in value.split(',') {
                let name = api_by_name(name)?.name().to_owned();
                if !filter.apis.contains(&name) {
                    filter.apis.push(name);
                }
            }
            Ok(())
        }
        "client" => set_once(&mut filter.client, "client:", value),
        "topic" => set_once(&mut filter.topic, "topic:", value),
        "group" => set_once(&mut filter.group, "group:", value),
        "broker" => {
            let what = || format!("{} is not a broker id.", shown_name(&value));
            let id = value
                .parse()
                .map_err(|_| invalid(what(), "Write broker:2."))?;
            set_once(&mut filter.broker, "broker:", BrokerId(id))
        }
        _ if value.eq_ignore_ascii_case("any") => {
            filter.only_failed = true;
            Ok(())
        }
        _ => set_once(&mut filter.error, "error:", parse_error_name(&value)?),
    }
}

fn set_once<T>(field: &mut Option<T>, key: &str, value: T) -> Result<(), Failure> {
    match field.replace(value) {
        Some(_) => Err(invalid(
            format!("The filter has {key} twice."),
            "Remove one of them.",
        )),
        None => Ok(()),
    }
}

fn parse_error_name(text: &str) -> Result<String, Failure> {
    let code: Option<i16> = text.parse().ok();
    let mut errors = ERRORS.iter().filter(|row| row.error.code() != 0);
    let found =
        errors.find(|row| row.name.eq_ignore_ascii_case(text) || code == Some(row.error.code()));
    found.map(|row| row.name.to_owned()).ok_or_else(|| {
        invalid(
            format!("Kafka has no error {}.", shown_name(text)),
            "Write error:any, or a name such as error:NOT_LEADER_OR_FOLLOWER.",
        )
    })
}

fn parse_duration_us(text: &str) -> Result<u64, Failure> {
    let rounded = parse_plain_duration_ns(text).map(|ns| ns.saturating_add(500) / 1_000);
    let us = rounded.map(|us| u64::try_from(us).unwrap_or(u64::MAX));
    us.ok_or_else(|| {
        invalid(
            format!(">{} is not a duration.", shown_name(text)),
            "Write a number with its unit, such as >5ms or >2s.",
        )
    })
}

fn invalid(what: String, what_to_do: &str) -> Failure {
    Failure::new("INVALID_FILTER", what, what_to_do.to_owned())
}

/// The text that [`parse_filter`] turns into this filter, apart from `includes_internal`.
pub fn filter_text(filter: &TrafficFilter) -> String {
    let apis = (!filter.apis.is_empty()).then(|| filter.apis.join(","));
    let keyed = [
        ("api", apis),
        ("client", filter.client.clone()),
        ("topic", filter.topic.clone()),
        ("group", filter.group.clone()),
        ("broker", filter.broker.map(|id| id.to_string())),
        ("error", filter.only_failed.then(|| "any".to_owned())),
        ("error", filter.error.clone()),
    ];
    let keyed = keyed.into_iter();
    let mut terms: Vec<String> = keyed
        .filter_map(|(key, value)| Some(format!("{key}:{}", quoted(&value?, &[]))))
        .collect();
    if let Some(us) = filter.slower_than_us {
        let mut units = UNITS.into_iter();
        let whole = units.find(|(_, unit_us)| us.is_multiple_of(*unit_us));
        terms.extend(whole.map(|(unit, unit_us)| format!(">{}{unit}", us / unit_us)));
    }
    terms.extend(filter.words.iter().map(|word| quoted(word, &[':', '>'])));
    terms.join(" ")
}

fn quoted(value: &str, special: &[char]) -> String {
    let needs_quotes = |c: char| c.is_whitespace() || c == '"' || special.contains(&c);
    if value.is_empty() || value.contains(needs_quotes) {
        format!("\"{}\"", value.replace('"', "\"\""))
    } else {
        value.to_owned()
    }
}

/// Whether the row matches every field but `includes_internal`, which selects the log's rings.
pub(crate) fn matches(filter: &TrafficFilter, row: &TracedRequest) -> bool {
    let has_error = |name: &String| row.errors.iter().any(|error| error.name == *name);
    let has_word = |word: &String| {
        let names = [&row.api, &row.client_id].into_iter().chain(&row.topics);
        let errors = row.errors.iter().map(|error| &error.name);
        let mut names = names.chain(&row.group).chain(errors);
        names.any(|name| contains_in_any_case(name, word))
    };
    (!filter.only_failed || row.has_failed())
        && filter.broker.is_none_or(|broker| broker == row.broker)
        && (filter.slower_than_us).is_none_or(|us| row.stages.total_us() > us)
        && (filter.apis.is_empty() || filter.apis.contains(&row.api))
        && (filter.client.as_ref()).is_none_or(|client| *client == row.client_id)
        && (filter.topic.as_ref()).is_none_or(|topic| row.topics.contains(topic))
        && (filter.group.is_none() || filter.group == row.group)
        && filter.error.as_ref().is_none_or(has_error)
        && filter.words.iter().all(has_word)
}

fn contains_in_any_case(text: &str, word: &str) -> bool {
    if word.is_empty() || !word.is_ascii() {
        return text.to_lowercase().contains(&word.to_lowercase());
    }
    let mut windows = text.as_bytes().windows(word.len());
    windows.any(|window| window.eq_ignore_ascii_case(word.as_bytes()))
}
