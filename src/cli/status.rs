//! `klar ctl status`: the brokers, a few counts, and the problems that the window counts. It succeeds whatever it finds.

use klar_base::ids::BrokerId;
use klar_diagnosis::problems::{DiagnosedProblem, ProblemSubject, find_problems};
use klar_model::amounts::pluralize;
use klar_model::{
    BrokerSnapshot, BrokerState, ClusterSnapshot, SCHEMAS_TOPIC, TopicSnapshot, one_line,
};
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
    problems.retain(DiagnosedProblem::is_counted);
    let own_topics = || snapshot.topics.iter().filter(|topic| is_own(topic));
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
    let offline = own_partitions()
        .filter(|one| !one.has_live_leader())
        .count();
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
            "offline_partitions": offline,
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
    print_problems(&outages(snapshot, offline), &problems)
}

fn is_own(topic: &TopicSnapshot) -> bool {
    !topic.internal && topic.name != SCHEMAS_TOPIC
}

/// What is down right now. It counts as a problem only once it has outlasted a failover.
fn outages(snapshot: &ClusterSnapshot, offline: usize) -> Vec<String> {
    let brokers = snapshot.brokers.iter();
    let down = brokers.filter(|one| one.state != BrokerState::Running || !one.is_in_use());
    let mut lines =
        Vec::from_iter(down.map(|one| format!("Broker {}: {}", one.id, state_name(one))));
    if snapshot.controller.is_none() {
        lines.push("Controller: none".into());
    }
    if offline > 0 {
        lines.push(format!("Offline partitions: {offline}"));
    }
    lines
}

/// The title, followed by the client, group and topic that it does not name yet.
fn title_with_subject(title: &str, subject: &ProblemSubject) -> String {
    let names = [
        ("client", &subject.client_id),
        ("group", &subject.group),
        ("topic", &subject.topic),
    ];
    let missing = Vec::from_iter(names.into_iter().filter_map(|(kind, name)| {
        let name = one_line(name.as_deref()?);
        let is_named = name.is_empty() || title.starts_with(&format!("{name} "));
        (!is_named).then(|| format!("{kind} {name}"))
    }));
    if missing.is_empty() {
        return title.to_owned();
    }
    format!("{title} ({})", missing.join(", "))
}

fn print_problems(outages: &[String], problems: &[DiagnosedProblem]) -> Result<(), CtlError> {
    if !outages.is_empty() {
        print_line(&format!("\n{}", outages.join("\n")))?;
    } else if problems.is_empty() {
        print_line("\nNo problems.")?;
    }
    problems.iter().try_for_each(|one| {
        let severity = one.severity.name();
        let title = title_with_subject(&one.title, &one.subject);
        print_line(format!("\n{severity}: {title}\n  {}\n  {}", one.text, one.fix).trim_end())
    })
}

fn problem_json(problem: &DiagnosedProblem) -> Value {
    json!({
        "kind": problem.kind,
        "severity": problem.severity,
        "title": title_with_subject(&problem.title, &problem.subject),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_names_its_subject_once() {
        let subject = ProblemSubject {
            client_id: Some("shop".into()),
            topic: Some("a\nb".into()),
            ..ProblemSubject::default()
        };
        let title = |text| title_with_subject(text, &subject);
        assert_eq!(title("Retries"), r"Retries (client shop, topic a\nb)");
        assert_eq!(title("shop is stuck"), r"shop is stuck (topic a\nb)");
    }
}
