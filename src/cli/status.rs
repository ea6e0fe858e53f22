//! `klar ctl status`: the brokers, a few counts, and the problems that the window counts. It succeeds whatever it finds.

use klar_base::ids::BrokerId;
use klar_diagnosis::problems::{Problem, find_problems};
use klar_model::amounts::pluralize;
use klar_model::{BrokerSnapshot, BrokerState, ClusterSnapshot};
use serde::Serialize;
use serde_json::{Value, json};

use super::control::CtlError;
use super::print::{is_json, print_as_json, print_line, print_table};

#[derive(Serialize)]
struct PrintedBrokerStatus {
    id: BrokerId,
    state: &'static str,
    port: u16,
    leaders: usize,
}

pub fn print(snapshot: &ClusterSnapshot) -> Result<(), CtlError> {
    let mut problems = find_problems(snapshot, snapshot.time);
    problems.retain(Problem::is_counted);
    let own_topics = || snapshot.topics.iter().filter(|topic| !topic.internal);
    let own_partitions = || own_topics().flat_map(|topic| &topic.partitions);
    let brokers = snapshot.brokers.iter().map(|broker| PrintedBrokerStatus {
        id: broker.id,
        state: state_name(broker),
        port: broker.port,
        leaders: own_partitions()
            .filter(|one| one.leader == Some(broker.id) && one.has_live_leader())
            .count(),
    });
    let (topics, partitions) = (own_topics().count(), own_partitions().count());
    let groups = snapshot.groups.len() + snapshot.share_groups.len();
    let rules = snapshot
        .injections
        .iter()
        .filter(|one| one.is_armed)
        .count();
    let registry = snapshot.registry.as_ref().map(|on| &on.url);
    if is_json() {
        return print_as_json(&json!({
            "bootstrap": snapshot.bootstrap,
            "registry": registry,
            "controller": snapshot.controller,
            "brokers": Vec::from_iter(brokers),
            "topics": topics,
            "partitions": partitions,
            "groups": groups,
            "armed_rules": rules,
            "problems": Vec::from_iter(problems.iter().map(problem_json)),
        }));
    }
    print_line(&format!("Bootstrap: {}", snapshot.bootstrap))?;
    if let Some(url) = registry {
        print_line(&format!("Registry: {url}"))?;
    }
    let counts = [
        (topics, "topic"),
        (partitions, "partition"),
        (groups, "group"),
        (rules, "armed rule"),
    ];
    let counts = counts.map(|(count, noun)| pluralize(count as u64, noun));
    print_line(&format!("{}\n", counts.join(", ")))?;
    let rows = brokers.map(|one| {
        let role = if snapshot.controller == Some(one.id) {
            "controller"
        } else {
            "-"
        };
        vec![
            one.id.to_string(),
            one.state.into(),
            one.port.to_string(),
            one.leaders.to_string(),
            role.into(),
        ]
    });
    print_table(&["broker", "state", "port", "leaders", "role"], rows)?;
    print_problems(snapshot, &problems)
}

fn print_problems(snapshot: &ClusterSnapshot, problems: &[Problem]) -> Result<(), CtlError> {
    if problems.is_empty() {
        let is_whole = snapshot
            .brokers
            .iter()
            .all(|one| one.state == BrokerState::Running && one.is_in_use());
        return print_line(if is_whole {
            "\nNo problems."
        } else {
            "\nNot all brokers are running."
        });
    }
    problems.iter().try_for_each(|one| {
        let severity = one.severity.name();
        print_line(format!("\n{severity}: {}\n  {}\n  {}", one.title, one.text, one.fix).trim_end())
    })
}

fn problem_json(problem: &Problem) -> Value {
    json!({
        "kind": problem.kind,
        "severity": problem.severity,
        "title": problem.title,
        "text": problem.text,
        "fix": problem.fix,
    })
}

fn state_name(broker: &BrokerSnapshot) -> &'static str {
    match broker.state {
        BrokerState::Running if broker.is_in_use() => "running",
        BrokerState::Running => "fenced",
        BrokerState::Starting => "starting",
        BrokerState::Stopping => "stopping",
        BrokerState::Paused => "paused",
        BrokerState::Stopped => "stopped",
        BrokerState::Killed => "killed",
        BrokerState::Crashed { .. } => "crashed",
    }
}
