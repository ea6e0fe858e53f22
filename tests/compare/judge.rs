//! Asks two clusters the same and says where their answers differ.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::differences::{self, Difference, Page};
use crate::notation;
use crate::sequence::{Act, Request, Sequence};
use crate::servers::Server;

/// How long a cluster may take until every broker knows of a change.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);
/// What a broker answers while it does not know yet, or while a transaction ends.
const NOT_YET: &[i64] = &[3, 5, 6, 14, 15, 16, TRANSACTION_ENDS, 100];
/// CONCURRENT_TRANSACTIONS. How often one is told so is a matter of time, and what comes next needs it to be over.
const TRANSACTION_ENDS: i64 = 51;
/// Transactional ids that sequences have: `txn#1` and so on.
const TRANSACTIONAL_IDS: usize = 3;
/// States of a transaction in which something is left to do.
const OPEN_STATES: &str = "[Ongoing, PrepareCommit, PrepareAbort, PrepareEpochFence]";
/// Groups that sequences make.
const GROUPS: &str = "[g, g0, h, other, nobody]";
/// What DeleteGroups answers where there was one: it is gone, or it has members.
const WAS_THERE: &[i64] = &[0, 68];
/// Names that begin the requests that change nothing.
const READING: &[&str] = &[
    "Describe",
    "List",
    "Metadata",
    "OffsetFetch",
    "OffsetForLeaderEpoch",
    "FindCoordinator",
    "ConsumerGroupDescribe",
];

/// Both clusters, and what stays different between them.
pub struct Judge<'a> {
    pub kafka: Server,
    pub klar: Server,
    pub page: &'a Page,
    /// Whether Apache Kafka's answers are printed.
    pub show: bool,
    /// Requests whose answers were compared.
    pub compared: usize,
    /// Sequences that were run. Both clusters remember transactional ids, so each run gets new ones.
    pub runs: usize,
}

/// A step whose answers differ without a reason.
pub struct Finding {
    pub step: usize,
    pub request: String,
    pub differences: Vec<Difference>,
}

impl Judge<'_> {
    /// Has both make the topics that coordinators keep, and waits until they have read all of them.
    pub fn warm_up(&mut self) {
        let asked = [
            "FindCoordinator {key_type: 0, coordinator_keys: [g]}",
            "FindCoordinator {key_type: 1, coordinator_keys: [tx]}",
            "FindCoordinator {key_type: 2, coordinator_keys: [\"g:AAAAAAAAAAAAAAAAAAAAPQ:0\"]}",
            "DescribeGroups v5 {groups: [\"\", g, g0, h, other, nobody]}",
        ];
        for server in [&mut self.kafka, &mut self.klar] {
            let begun = Instant::now();
            while begun.elapsed() < 6 * SETTLES_WITHIN {
                let mut codes = Vec::new();
                for request in asked {
                    error_codes(&server.plain(request), &mut codes);
                }
                if !codes.is_empty() && !codes.iter().any(|code| NOT_YET.contains(code)) {
                    break;
                }
                std::thread::sleep(Duration::from_millis(50));
            }
            server.learn_internal_topics();
        }
    }

    /// Runs a sequence on both. Goes on after a difference, for what follows may differ by itself.
    pub fn run(&mut self, sequence: &Sequence) -> Vec<Finding> {
        self.runs += 1;
        let run = self.runs;
        let ids = (1..=TRANSACTIONAL_IDS)
            .map(|number| (format!("run-{run:06}-{number}"), format!("txn#{number}")));
        let ids: Vec<_> = ids.collect();
        self.both(|server| {
            server.forget();
            server.names.know(&ids);
        });
        let mut findings = Vec::new();
        let mut sent: Vec<(&str, &Request)> = Vec::new();
        for (at, step) in sequence.steps.iter().enumerate() {
            let client = step.client.as_str();
            let (request, first) = match &step.act {
                Act::Send(request) => {
                    sent.push((client, request));
                    let _ = self.kafka.send(client, request);
                    let _ = self.klar.send(client, request);
                    continue;
                }
                Act::Take => {
                    let Some(found) = sent.iter().position(|(by, _)| *by == client) else {
                        continue;
                    };
                    (
                        sent.remove(found).1,
                        (self.kafka.take(client), self.klar.take(client)),
                    )
                }
                Act::Ask(request) => (request, self.ask_both(client, request)),
                Act::Pause(broker) => {
                    self.both(|server| pause(server, *broker));
                    continue;
                }
                Act::Resume(broker) => {
                    self.both(|server| server.resume(*broker));
                    continue;
                }
            };
            self.compared += 1;
            if request.api.name == "CreateTopics" && request.body["validate_only"] != true {
                wait_until_known(&mut self.kafka, &first.0);
                wait_until_known(&mut self.klar, &first.1);
            }
            if self.show {
                println!("{}\n    {}", request.print(), notation::print(&first.0));
            }
            let differences = self.settled(client, request, first);
            if request.api.name == "EndTxn" {
                self.both(wait_for_markers);
            }
            if !differences.is_empty() {
                findings.push(Finding {
                    step: at + 1,
                    request: request.print(),
                    differences,
                });
            }
        }
        self.clean();
        findings
    }

    /// Both are asked at once: members of their groups time out while an answer is waited for.
    fn ask_both(&mut self, client: &str, request: &Request) -> (Value, Value) {
        let kafkas = self.kafka.send(client, request);
        let klars = self.klar.send(client, request);
        (
            self.kafka.answer(client, kafkas),
            self.klar.answer(client, klars),
        )
    }

    /// The differences that remain once both clusters had time to learn what they were told.
    fn settled(
        &mut self,
        client: &str,
        request: &Request,
        first: (Value, Value),
    ) -> Vec<Difference> {
        let begun = Instant::now();
        let (mut kafka, mut klar) = first;
        // With a session, the same Fetch means something else the second time.
        let fetches = request.api.name == "Fetch" && request.body["session_epoch"] == -1;
        let reads = fetches
            || READING
                .iter()
                .any(|name| request.api.name.starts_with(name));
        loop {
            let mut names = (self.kafka.names.clone(), self.klar.names.clone());
            let mut differences =
                differences::between(&names.0.take_out(&kafka), &names.1.take_out(&klar));
            differences.retain(|difference| !self.page.explains(&request.api.name, difference));
            let again = (
                (reads && answered(&kafka)) || refused_for_now(&kafka),
                (reads && answered(&klar)) || refused_for_now(&klar),
            );
            let over = begun.elapsed() > SETTLES_WITHIN || !(again.0 || again.1);
            let ends = [&kafka, &klar].map(transaction_ends).contains(&true);
            if (differences.is_empty() && !ends) || over {
                (self.kafka.names, self.klar.names) = names;
                return differences;
            }
            std::thread::sleep(Duration::from_millis(50));
            if again.0 {
                kafka = self.kafka.ask(client, request);
            }
            if again.1 {
                klar = self.klar.ask(client, request);
            }
        }
    }

    /// Removes what a sequence left: topics, groups and their members.
    fn clean(&mut self) {
        self.both(|server| {
            server.resume_all();
            server.forget();
            clean(server);
        });
    }

    fn both(&mut self, act: impl Fn(&mut Server)) {
        act(&mut self.kafka);
        act(&mut self.klar);
    }
}

/// Pauses a broker and waits until another one is the controller. In klar, any broker may have been.
fn pause(server: &mut Server, broker: i64) {
    server.pause(broker);
    let quorum = "DescribeQuorum {topics: [{topic_name: __cluster_metadata, partitions: [{partition_index: 0}]}]}";
    let begun = Instant::now();
    loop {
        let leader = server.plain(quorum)["topics"][0]["partitions"][0]["leader_id"].as_i64();
        if leader.is_some_and(|leader| leader > 0 && leader != broker) {
            return;
        }
        assert!(
            begun.elapsed() < 3 * SETTLES_WITHIN,
            "no controller but broker {broker}"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until every broker knows the topics that were made, and leads its part of them: Apache Kafka's do after the answer.
fn wait_until_known(server: &mut Server, answer: &Value) {
    let topics = answer["topics"].as_array().into_iter().flatten();
    let made = topics.filter(|topic| topic["error_code"] == 0);
    let begun = Instant::now();
    for name in made.filter_map(|topic| topic["name"].as_str()) {
        let name = serde_json::json!(name);
        let request =
            format!("Metadata {{topics: [{{name: {name}}}], allow_auto_topic_creation: false}}");
        for broker in server.ids() {
            let known = |server: &mut Server| {
                let mut codes = Vec::new();
                let described = server.plain_at(broker, &request);
                error_codes(&described, &mut codes);
                error_codes(
                    &ends_of_led(server, broker, &described["topics"][0]),
                    &mut codes,
                );
                codes.iter().all(|code| *code == 0)
            };
            while !known(server) && begun.elapsed() < SETTLES_WITHIN {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
}

/// What a broker answers about the partitions of a topic that Metadata says it leads.
fn ends_of_led(server: &mut Server, broker: i64, topic: &Value) -> Value {
    let partitions = topic["partitions"].as_array().into_iter().flatten();
    let led = partitions.filter(|partition| partition["leader_id"] == broker);
    let asked = |partition: &Value| {
        format!(
            "{{partition_index: {}, timestamp: -2}}",
            partition["partition_index"]
        )
    };
    let (name, asked) = (
        &topic["name"],
        led.map(asked).collect::<Vec<_>>().join(", "),
    );
    let request = format!(
        "ListOffsets {{replica_id: -1, topics: [{{name: {name}, partitions: [{asked}]}}]}}"
    );
    server.plain_at(broker, &request)
}

/// Waits until no transaction is ending. EndTxn is answered before its markers are written, and the next request would race them.
fn wait_for_markers(server: &mut Server) {
    let begun = Instant::now();
    while begun.elapsed() < SETTLES_WITHIN {
        let listed =
            server.plain("ListTransactions {state_filters: [PrepareCommit, PrepareAbort]}");
        if texts(&listed["transaction_states"], "transactional_id").is_empty() {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Whether nothing in it succeeded, and something may do so later.
fn refused_for_now(answer: &Value) -> bool {
    let mut codes = Vec::new();
    error_codes(answer, &mut codes);
    !codes.contains(&0) && codes.iter().any(|code| NOT_YET.contains(code))
}

/// Whether there was an answer; what closes a connection once does so again.
fn answered(answer: &Value) -> bool {
    answer.get("connection").is_none()
}

fn transaction_ends(answer: &Value) -> bool {
    let mut codes = Vec::new();
    error_codes(answer, &mut codes);
    codes.contains(&TRANSACTION_ENDS)
}

fn error_codes(answer: &Value, codes: &mut Vec<i64>) {
    match answer {
        Value::Object(fields) => {
            for (name, value) in fields {
                match value.as_i64() {
                    Some(code) if name.ends_with("error_code") => codes.push(code),
                    _ => error_codes(value, codes),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| error_codes(item, codes)),
        _ => {}
    }
}

/// Aborts the transactions that are open, as a new producer of their ids would. Whether there was one.
fn end_transactions(server: &mut Server) -> bool {
    let listed = server.plain(&format!(
        "ListTransactions {{state_filters: {OPEN_STATES}}}"
    ));
    let open = texts(&listed["transaction_states"], "transactional_id");
    for id in &open {
        let id = serde_json::json!(id);
        server.plain(&format!(
            "InitProducerId {{transactional_id: {id}, transaction_timeout_ms: 60000}}"
        ));
    }
    !open.is_empty()
}

fn clean(server: &mut Server) {
    let begun = Instant::now();
    while begun.elapsed() < SETTLES_WITHIN {
        if end_transactions(server) {
            continue;
        }
        let groups = texts(&server.plain("ListGroups")["groups"], "group_id");
        for group in &groups {
            let group = serde_json::json!(group);
            let asked = [
                format!("DescribeGroups v5 {{groups: [{group}]}}"),
                format!("ConsumerGroupDescribe {{group_ids: [{group}]}}"),
            ];
            let described = asked.map(|request| server.plain(&request));
            let members = described.iter().map(|told| &told["groups"][0]["members"]);
            // A group of the new protocol may have members of the old one.
            for member in members.flat_map(|members| texts(members, "member_id")) {
                let member = serde_json::json!(member);
                server.plain(&format!(
                    "LeaveGroup {{group_id: {group}, members: [{{member_id: {member}}}]}}"
                ));
                server.plain(&format!("ConsumerGroupHeartbeat {{group_id: {group}, member_id: {member}, member_epoch: -1}}"));
            }
            server.plain(&format!("DeleteGroups {{groups_names: [{group}]}}"));
        }
        let mut topics = texts(&server.plain("Metadata {topics: null}")["topics"], "name");
        topics.retain(|topic| !topic.starts_with("__"));
        for topic in &topics {
            let topic = serde_json::json!(topic);
            server.plain(&format!(
                "DeleteTopics v5 {{topic_names: [{topic}], timeout_ms: 5000}}"
            ));
        }
        if groups.is_empty() && topics.is_empty() && !has_unlisted_groups(server) {
            return;
        }
    }
    let groups = server.plain("ListGroups");
    println!("what the next sequence finds: {}", notation::print(&groups));
}

/// Whether there was a group that a list did not have. Apache Kafka lists a group only once its first record is committed,
/// and a join that is refused is answered before.
fn has_unlisted_groups(server: &mut Server) -> bool {
    let deleted = server.plain(&format!("DeleteGroups {{groups_names: {GROUPS}}}"));
    let mut results = deleted["results"].as_array().into_iter().flatten();
    results.any(|group| WAS_THERE.iter().any(|code| group["error_code"] == *code))
}

fn texts(items: &Value, field: &str) -> Vec<String> {
    let items = items.as_array().into_iter().flatten();
    items
        .filter_map(|item| item[field].as_str().map(str::to_owned))
        .collect()
}
