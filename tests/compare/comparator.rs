//! Sends the same requests to two clusters and reports where their responses differ.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::differences::{self, FieldDifference, KnownDifferences};
use crate::sequence::{RequestSequence, SequenceRequest, StepAction};
use crate::servers::ComparedCluster;
use crate::{acls, notation, share_groups};

/// How long a cluster may take until every broker knows of a change.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The error codes of a broker that has not learned of a change yet, or whose transaction is still ending.
const TRANSIENT_ERRORS: &[i64] = &[3, 5, 6, 14, 15, 16, CONCURRENT_TRANSACTIONS, 100];
/// How often this error occurs depends on timing, and the next request needs the transaction to have ended.
const CONCURRENT_TRANSACTIONS: i64 = 51;
/// Transactional ids that sequences have: `txn#1` and so on.
const TRANSACTIONAL_IDS: usize = 3;
/// States of a transaction in which something is left to do.
const OPEN_STATES: &str = "[Ongoing, PrepareCommit, PrepareAbort, PrepareEpochFence]";
/// Groups that sequences make.
const GROUPS: &str = "[g, g0, h, other, nobody]";
/// The DeleteGroups error codes that show that the group existed: it was deleted, or it has members.
const GROUP_EXISTED_CODES: &[i64] = &[0, 68];
/// The name prefixes of read-only requests.
const READ_ONLY_PREFIXES: &[&str] = &[
    "Describe",
    "List",
    "Metadata",
    "OffsetFetch",
    "OffsetForLeaderEpoch",
    "FindCoordinator",
    "ConsumerGroupDescribe",
    "ShareGroupDescribe",
    "ReadShareGroupStateSummary",
];

/// Both clusters, and the accepted differences between them.
pub struct ClusterComparator<'a> {
    pub kafka: ComparedCluster,
    pub klar: ComparedCluster,
    pub known_differences: &'a KnownDifferences,
    /// Whether Apache Kafka's responses are printed.
    pub show: bool,
    /// Requests whose responses were compared.
    pub compared: usize,
    /// Sequences that were run. Both clusters remember transactional ids, so each run gets new ones.
    pub runs: usize,
}

/// A step whose responses differ without a documented reason.
pub struct StepMismatch {
    pub step: usize,
    pub request: String,
    /// The ACLs that the sequence has set last.
    pub acls: Option<String>,
    pub differences: Vec<FieldDifference>,
}

impl ClusterComparator<'_> {
    /// Makes both clusters create their coordinator topics, and waits until they have loaded them.
    pub fn warm_up(&mut self) {
        let asked = [
            "FindCoordinator {key_type: 0, coordinator_keys: [g]}",
            "FindCoordinator {key_type: 1, coordinator_keys: [tx]}",
            "FindCoordinator {key_type: 2, coordinator_keys: [\"g:AAAAAAAAAAAAAAAAAAAAPQ:0\"]}",
            "DescribeGroups v5 {groups: [\"\", g, g0, h, other, nobody]}",
        ];
        for server in [&mut self.kafka, &mut self.klar] {
            let begun = Instant::now();
            while begun.elapsed() < 6 * SETTLE_TIMEOUT {
                let mut codes = Vec::new();
                for request in asked {
                    error_codes(&server.raw_request(request), &mut codes);
                }
                if !codes.is_empty() && !codes.iter().any(|code| TRANSIENT_ERRORS.contains(code)) {
                    break;
                }
                std::thread::sleep(Duration::from_millis(50));
            }
            server.learn_internal_topics();
        }
    }

    /// Runs a sequence on both clusters. Continues after a difference, because later steps may differ independently.
    pub fn run(&mut self, sequence: &RequestSequence) -> Vec<StepMismatch> {
        self.begin_sequence();
        let (mut findings, mut acl_list) = (Vec::new(), None);
        let mut sent: Vec<(&str, &SequenceRequest)> = Vec::new();
        for (at, step) in sequence.steps.iter().enumerate() {
            let client = step.client.as_str();
            let (request, first) = match &step.action {
                StepAction::Send(request) => {
                    sent.push((client, request));
                    let _ = self.kafka.send(client, request);
                    let _ = self.klar.send(client, request);
                    continue;
                }
                StepAction::Receive => {
                    let Some(found) = sent.iter().position(|(by, _)| *by == client) else {
                        continue;
                    };
                    (
                        sent.remove(found).1,
                        (self.kafka.receive(client), self.klar.receive(client)),
                    )
                }
                StepAction::Call(request) => (request, self.request_both(client, request)),
                StepAction::Close => {
                    self.both(|server| server.close(client));
                    std::thread::sleep(share_groups::RELEASE_WAIT);
                    continue;
                }
                StepAction::Sleep(duration) => {
                    std::thread::sleep(*duration);
                    continue;
                }
                StepAction::Pause(broker) => {
                    self.both(|server| pause(server, *broker));
                    continue;
                }
                StepAction::Resume(broker) => {
                    self.both(|server| server.resume(*broker));
                    continue;
                }
                StepAction::ReplaceAcls(list) => {
                    self.both(|server| acls::replace(server, list));
                    acl_list = Some(acls::print_list(list));
                    continue;
                }
            };
            let differences = self.compare(client, request, first);
            self.wait_for_effects(sequence, request);
            if !differences.is_empty() {
                findings.push(StepMismatch {
                    step: at + 1,
                    request: request.print(),
                    acls: acl_list.clone(),
                    differences,
                });
            }
        }
        self.clean();
        findings
    }

    fn compare(
        &mut self,
        client: &str,
        request: &SequenceRequest,
        first: (Value, Value),
    ) -> Vec<FieldDifference> {
        self.compared += 1;
        if request.api.name == "CreateTopics" && request.body["validate_only"] != true {
            wait_until_known(&mut self.kafka, &first.0);
            wait_until_known(&mut self.klar, &first.1);
        }
        if request.api.name == "DeleteTopics" {
            wait_until_deleted(&mut self.kafka, &first.0);
            wait_until_deleted(&mut self.klar, &first.1);
        }
        if self.show {
            println!("{}\n    {}", request.print(), notation::print(&first.0));
        }
        self.settled_differences(client, request, first)
    }

    /// Waits for what a broker does after it has responded to this request.
    fn wait_for_effects(&mut self, sequence: &RequestSequence, request: &SequenceRequest) {
        if request.api.name == "EndTxn" {
            self.both(wait_for_markers);
        }
        if share_groups::is_used_by(sequence) {
            self.both(|server| share_groups::wait_for_effects(server, request));
        }
    }

    /// Drops all connections and placeholders, and chooses new transactional ids.
    fn begin_sequence(&mut self) {
        self.runs += 1;
        let run = self.runs;
        let ids = (1..=TRANSACTIONAL_IDS)
            .map(|number| (format!("run-{run:06}-{number}"), format!("txn#{number}")));
        let ids: Vec<_> = ids.collect();
        self.both(|server| {
            server.reset();
            server.placeholders.add_known(&ids);
        });
    }

    /// Sends to both at once; otherwise group members of one would time out while waiting for the other's response.
    fn request_both(&mut self, client: &str, request: &SequenceRequest) -> (Value, Value) {
        let kafkas = self.kafka.send(client, request);
        let klars = self.klar.send(client, request);
        (
            self.kafka.response_after(client, kafkas),
            self.klar.response_after(client, klars),
        )
    }

    /// The differences that remain once changes have had time to propagate in both clusters.
    fn settled_differences(
        &mut self,
        client: &str,
        request: &SequenceRequest,
        first: (Value, Value),
    ) -> Vec<FieldDifference> {
        let begun = Instant::now();
        let (mut kafka, mut klar) = first;
        // With a session, the same Fetch means something else the second time.
        let fetches = request.api.name == "Fetch" && request.body["session_epoch"] == -1;
        let reads = fetches
            || READ_ONLY_PREFIXES
                .iter()
                .any(|name| request.api.name.starts_with(name));
        loop {
            let mut names = (
                self.kafka.placeholders.clone(),
                self.klar.placeholders.clone(),
            );
            let mut differences =
                differences::between(&names.0.normalize(&kafka), &names.1.normalize(&klar));
            differences.retain(|difference| {
                !self
                    .known_differences
                    .explains(&request.api.name, difference)
            });
            let again = (
                (reads && has_response(&kafka)) || is_transient_failure(&kafka),
                (reads && has_response(&klar)) || is_transient_failure(&klar),
            );
            let over = begun.elapsed() > SETTLE_TIMEOUT || !(again.0 || again.1);
            let ends = [&kafka, &klar]
                .map(has_concurrent_transactions)
                .contains(&true);
            if (differences.is_empty() && !ends) || over {
                (self.kafka.placeholders, self.klar.placeholders) = names;
                return differences;
            }
            std::thread::sleep(Duration::from_millis(50));
            if again.0 {
                kafka = self.kafka.call(client, request);
            }
            if again.1 {
                klar = self.klar.call(client, request);
            }
        }
    }

    /// Removes what a sequence left: topics, groups, and their members and settings.
    fn clean(&mut self) {
        self.both(|server| {
            server.resume_all();
            server.reset();
            if server.is_secured {
                acls::replace(server, &[]);
            }
            share_groups::remove_group_settings(server);
            clean(server);
        });
    }

    fn both(&mut self, act: impl Fn(&mut ComparedCluster)) {
        act(&mut self.kafka);
        act(&mut self.klar);
    }
}

/// Pauses a broker and waits until another one is the controller. In klar, any broker may have been.
fn pause(server: &mut ComparedCluster, broker: i64) {
    server.pause(broker);
    let quorum = "DescribeQuorum {topics: [{topic_name: __cluster_metadata, partitions: [{partition_index: 0}]}]}";
    let begun = Instant::now();
    loop {
        let leader = server.raw_request(quorum)["topics"][0]["partitions"][0]["leader_id"].as_i64();
        if leader.is_some_and(|leader| leader > 0 && leader != broker) {
            return;
        }
        assert!(
            begun.elapsed() < 3 * SETTLE_TIMEOUT,
            "no controller but broker {broker}"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until every broker knows the created topics and leads its part of them. Apache Kafka's brokers do so only
/// after the response.
fn wait_until_known(server: &mut ComparedCluster, response: &Value) {
    let topics = response["topics"].as_array().into_iter().flatten();
    let made = topics.filter(|topic| topic["error_code"] == 0);
    let begun = Instant::now();
    for name in made.filter_map(|topic| topic["name"].as_str()) {
        let request = metadata_request(name);
        for broker in server.ids() {
            let known = |server: &mut ComparedCluster| {
                let mut codes = Vec::new();
                let described = server.raw_request_to(broker, &request);
                error_codes(&described, &mut codes);
                error_codes(
                    &end_offsets_of_led_partitions(server, broker, &described["topics"][0]),
                    &mut codes,
                );
                codes.iter().all(|code| *code == 0)
            };
            while !known(server) && begun.elapsed() < SETTLE_TIMEOUT {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
}

/// Waits until no broker knows the deleted topics. Apache Kafka's coordinators would still assign their partitions.
fn wait_until_deleted(server: &mut ComparedCluster, response: &Value) {
    let topics = response["responses"].as_array().into_iter().flatten();
    let deleted = topics.filter(|topic| topic["error_code"] == 0);
    let begun = Instant::now();
    for name in deleted.filter_map(|topic| topic["name"].as_str()) {
        let request = metadata_request(name);
        for broker in server.ids() {
            while server.raw_request_to(broker, &request)["topics"][0]["error_code"] == 0
                && begun.elapsed() < SETTLE_TIMEOUT
            {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
}

fn metadata_request(topic: &str) -> String {
    let name = serde_json::json!(topic);
    format!("Metadata {{topics: [{{name: {name}}}], allow_auto_topic_creation: false}}")
}

/// A broker's response about the end offsets of the topic's partitions that Metadata says it leads.
fn end_offsets_of_led_partitions(
    server: &mut ComparedCluster,
    broker: i64,
    topic: &Value,
) -> Value {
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
    server.raw_request_to(broker, &request)
}

/// Waits until no transaction is ending. EndTxn is answered before its markers are written, and the next request would
/// race them.
fn wait_for_markers(server: &mut ComparedCluster) {
    let begun = Instant::now();
    while begun.elapsed() < SETTLE_TIMEOUT {
        let listed =
            server.raw_request("ListTransactions {state_filters: [PrepareCommit, PrepareAbort]}");
        if texts(&listed["transaction_states"], "transactional_id").is_empty() {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Whether nothing in the response succeeded, and something may succeed later.
fn is_transient_failure(response: &Value) -> bool {
    let mut codes = Vec::new();
    error_codes(response, &mut codes);
    !codes.contains(&0) && codes.iter().any(|code| TRANSIENT_ERRORS.contains(code))
}

/// Whether there was a response. A request that closes the connection once does so again.
fn has_response(response: &Value) -> bool {
    response.get("connection").is_none()
}

fn has_concurrent_transactions(response: &Value) -> bool {
    let mut codes = Vec::new();
    error_codes(response, &mut codes);
    codes.contains(&CONCURRENT_TRANSACTIONS)
}

fn error_codes(response: &Value, codes: &mut Vec<i64>) {
    match response {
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
fn end_transactions(server: &mut ComparedCluster) -> bool {
    let listed = server.raw_request(&format!(
        "ListTransactions {{state_filters: {OPEN_STATES}}}"
    ));
    let open = texts(&listed["transaction_states"], "transactional_id");
    for id in &open {
        let id = serde_json::json!(id);
        server.raw_request(&format!(
            "InitProducerId {{transactional_id: {id}, transaction_timeout_ms: 60000}}"
        ));
    }
    !open.is_empty()
}

fn clean(server: &mut ComparedCluster) {
    let begun = Instant::now();
    while begun.elapsed() < SETTLE_TIMEOUT {
        if end_transactions(server) {
            continue;
        }
        let groups = texts(&server.raw_request("ListGroups")["groups"], "group_id");
        for group in &groups {
            let group = serde_json::json!(group);
            let asked = [
                format!("DescribeGroups v5 {{groups: [{group}]}}"),
                format!("ConsumerGroupDescribe {{group_ids: [{group}]}}"),
                format!("ShareGroupDescribe {{group_ids: [{group}]}}"),
            ];
            let described = asked.map(|request| server.raw_request(&request));
            let members = described.iter().map(|told| &told["groups"][0]["members"]);
            // A group of the new protocol may have members of the old one.
            for member in members.flat_map(|members| texts(members, "member_id")) {
                let member = serde_json::json!(member);
                server.raw_request(&format!(
                    "LeaveGroup {{group_id: {group}, members: [{{member_id: {member}}}]}}"
                ));
                for api in ["ConsumerGroupHeartbeat", "ShareGroupHeartbeat"] {
                    server.raw_request(&format!(
                        "{api} {{group_id: {group}, member_id: {member}, member_epoch: -1}}"
                    ));
                }
            }
            server.raw_request(&format!("DeleteGroups {{groups_names: [{group}]}}"));
        }
        let mut topics = texts(
            &server.raw_request("Metadata {topics: null}")["topics"],
            "name",
        );
        topics.retain(|topic| !topic.starts_with("__"));
        for topic in &topics {
            let topic = serde_json::json!(topic);
            server.raw_request(&format!(
                "DeleteTopics v5 {{topic_names: [{topic}], timeout_ms: 5000}}"
            ));
        }
        if groups.is_empty() && topics.is_empty() && !has_unlisted_groups(server) {
            return;
        }
    }
    let groups = server.raw_request("ListGroups");
    println!("what the next sequence finds: {}", notation::print(&groups));
}

/// Whether there was a group that a list did not have. Apache Kafka lists a group only once its first record is
/// committed, and a join that is refused is answered before.
fn has_unlisted_groups(server: &mut ComparedCluster) -> bool {
    let deleted = server.raw_request(&format!("DeleteGroups {{groups_names: {GROUPS}}}"));
    let mut results = deleted["results"].as_array().into_iter().flatten();
    results.any(|group| {
        GROUP_EXISTED_CODES
            .iter()
            .any(|code| group["error_code"] == *code)
    })
}

fn texts(items: &Value, field: &str) -> Vec<String> {
    let items = items.as_array().into_iter().flatten();
    items
        .filter_map(|item| item[field].as_str().map(str::to_owned))
        .collect()
}
