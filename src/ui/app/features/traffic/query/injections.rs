//! What an injection rule will do, and the requests and clients that it can match.

use klar_model::{
    ClusterSnapshot, Command, InjectedFault, InjectionRule, InjectionSchedule, InjectionSnapshot,
    RequestSelector, TrafficFilter, one_line,
};
use klar_query::format;

/// A sentence names this many APIs, and counts them if there are more.
const MAX_NAMED_APIS: usize = 3;

/// The command that adds the same rule once more, with its counters at zero.
pub fn arm_again(ended: &InjectionSnapshot) -> Command {
    let mut rule = ended.rule.clone();
    if let Some(preset) = &ended.preset {
        rule.fault = InjectedFault::Preset(preset.clone());
    }
    Command::Inject(Box::new(rule))
}

/// The filter for the requests that a rule has hit, or before its first hit for those that it selects. A filter knows
/// neither partitions nor transactional ids, so it may match more.
pub fn requests_filter(rule: &InjectionSnapshot) -> TrafficFilter {
    let selector = rule.rule.selector.clone();
    let mut filter = TrafficFilter {
        apis: selector.apis,
        client: selector.client,
        topic: selector.topic,
        group: selector.group,
        broker: selector.broker,
        ..TrafficFilter::default()
    };
    match &rule.rule.fault {
        _ if rule.hits == 0 => {}
        InjectedFault::Error(name) => filter.error = Some(name.clone()),
        InjectedFault::DelayMs(delay_ms) => {
            filter.slower_than_us = Some(delay_ms.saturating_sub(1).saturating_mul(1_000));
        }
        _ => filter.only_failed = true,
    }
    filter
}

/// What a resolved rule will do, as one sentence: `The next Produce request for topic orders will fail with …`.
pub fn prediction(rule: &InjectionRule) -> String {
    let effect = match &rule.fault {
        InjectedFault::Error(name) if rule.selector.apis.is_empty() => {
            format!("that can fail with {name} will do so")
        }
        InjectedFault::Error(name) => format!("will fail with {name}"),
        InjectedFault::DelayMs(delay_ms) => {
            format!("will be handled {} ms late", format::count(*delay_ms))
        }
        InjectedFault::Disconnect => "will lose the connection before the work is done".to_owned(),
        InjectedFault::DropResponse => "will lose the connection after the work is done".to_owned(),
        InjectedFault::NoResponse => "will be handled, but get no response".to_owned(),
        InjectedFault::Preset(name) => format!("will fail as in the preset {name}"),
    };
    let schedule = &rule.schedule;
    let (quantity, noun) = quantity(schedule);
    let end = match (schedule.duration_ms, schedule.max_hits()) {
        (Some(duration_ms), _) => format!(", for the next {}", format::duration_ms(duration_ms)),
        (None, None) => ", until you remove the rule".to_owned(),
        (None, Some(_)) => String::new(),
    };
    let requests = requests(&rule.selector, noun);
    one_line(&format!("{quantity} {requests} {effect}{end}.")).into_owned()
}

/// How many requests are hit, and the form of "request" that follows.
fn quantity(schedule: &InjectionSchedule) -> (String, &'static str) {
    let chance = schedule.probability.filter(|chance| *chance < 1.0);
    match (schedule.max_hits(), schedule.nth, chance) {
        (_, _, Some(chance)) => (format!("About {:.0} % of the", chance * 100.0), "requests"),
        (Some(1), None | Some(1), None) => ("The next".to_owned(), "request"),
        (Some(1), Some(nth), None) => (
            format!("Counting from now, the {}", ordinal(nth)),
            "request",
        ),
        (Some(times), _, None) => (format!("The next {}", format::count(times)), "requests"),
        (None, _, None) => ("Every".to_owned(), "request"),
    }
}

fn ordinal(number: u64) -> String {
    let suffix = match (number % 100, number % 10) {
        (11..=13, _) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        (_, 3) => "rd",
        _ => "th",
    };
    format!("{}{suffix}", format::count(number))
}

fn requests(selector: &RequestSelector, noun: &str) -> String {
    let apis = match selector.apis.len() {
        0 => noun.to_owned(),
        1..=MAX_NAMED_APIS => format!("{} {noun}", selector.apis.join(" or ")),
        many => format!("{noun} of {many} APIs"),
    };
    let place = match (&selector.topic, selector.partition) {
        (Some(topic), Some(index)) => Some(format!("for {topic}-{index}")),
        (Some(topic), None) => Some(format!("for topic {topic}")),
        (None, index) => index.map(|index| format!("for partition {index}")),
    };
    let transaction = selector.transactional_id.as_ref();
    let phrases = [
        Some(apis),
        selector.client.as_ref().map(|id| format!("from {id}")),
        selector.broker.map(|id| format!("to broker {id}")),
        place,
        selector.group.as_ref().map(|id| format!("in group {id}")),
        transaction.map(|id| format!("with transactional id {id}")),
    ];
    phrases.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// The ids of the clients that are connected, each once. Those of other programs come first.
pub fn connected_clients(snapshot: &ClusterSnapshot) -> Vec<&str> {
    let connections = snapshot.connections.iter();
    let mut clients: Vec<(bool, &str)> = connections
        .filter(|connection| !connection.client_id.is_empty())
        .map(|connection| (connection.own, connection.client_id.as_str()))
        .collect();
    clients.sort_unstable();
    clients.dedup();
    clients.into_iter().map(|(_, id)| id).collect()
}
