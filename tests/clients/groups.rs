//! Foreign clients in consumer groups: members come, go and die, and every record is read by one owner at a time. No
//! record is read again after its offset was committed.
//!
//! A member is a process that reports what it owns, reads and has committed, line by line (see the README). The
//! coordinator's own account, from `klar ctl snapshot`, must agree at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, channel};

use klar_testing::{eventually_ok, wait_until};

use crate::broker::ClusterUnderTest;
use crate::driver::{ClientDriver, forward_lines};
use crate::install;
use crate::records::ProducedRecords;

const PARTITIONS: i32 = 6;
/// Records of each round.
const ROUND: usize = 300;

/// Generates a test for each group protocol and assignor that a client supports.
macro_rules! members {
    ($($name:ident: $client:ident $protocol:literal $instance:literal;)*) => {
        $(#[test]
        fn $name() {
            crate::groups::come_and_go(stringify!($name), stringify!($client), $protocol, $instance);
        })*
    };
}

members! {
    confluent_range: confluent "range" false;
    confluent_roundrobin: confluent "roundrobin" false;
    confluent_cooperative: confluent "cooperative-sticky" false;
    confluent_static: confluent "range" true;
    confluent_consumer: confluent "consumer" false;
    kafka_python_range: kafka_python "range" false;
    kafkajs: kafkajs "roundrobin" false;
    franz_range: franz "range" false;
    franz_cooperative: franz "cooperative-sticky" false;
    franz_static: franz "cooperative-sticky" true;
    sarama_range: sarama "range" false;
    sarama_sticky: sarama "sticky" false;
    java_range: java "range" false;
    java_cooperative: java "cooperative-sticky" false;
    java_static: java "range" true;
    java_consumer: java "consumer" false;
}

/// Generates a test for each client that migrates a group to the consumer protocol and back, beside members that speak
/// `protocol`.
macro_rules! migrations {
    ($($name:ident: $client:ident $protocol:literal, $other:ident;)*) => {
        $(#[test]
        fn $name() {
            let (name, other) = (stringify!($name), stringify!($other));
            crate::groups::go_over_and_back(name, stringify!($client), $protocol, other);
        })*
    };
}

migrations! {
    confluent_range_goes_over: confluent "range", confluent;
    confluent_cooperative_goes_over: confluent "cooperative-sticky", java;
    java_range_goes_over: java "range", java;
    java_cooperative_goes_over: java "cooperative-sticky", confluent;
    franz_cooperative_goes_over: franz "cooperative-sticky", confluent;
    sarama_range_goes_over: sarama "range", confluent;
    kafkajs_goes_over: kafkajs "roundrobin", confluent;
    kafka_python_goes_over: kafka_python "range", confluent;
}

/// A member of a group, in a process of its own.
struct MemberProcess {
    name: String,
    child: Child,
    commands: ChildStdin,
    lines: Receiver<String>,
}

/// Everything that a group's members have reported.
#[derive(Default)]
struct MemberReports {
    owned: BTreeMap<String, BTreeSet<i32>>,
    received: BTreeSet<(i32, i64)>,
    /// Each partition's committed offset.
    committed: BTreeMap<i32, i64>,
    /// Commits that were rejected, as happens to those in flight during a rebalance.
    refused: Vec<String>,
}

impl MemberReports {
    fn record(&mut self, member: &str, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| words[at].parse::<i64>().unwrap();
        match words[0] {
            "owns" => {
                let numbers = words.get(1).copied().unwrap_or_default().split(',');
                let owned = numbers
                    .filter(|n| !n.is_empty())
                    .map(|n| n.parse().unwrap());
                self.owned.insert(member.to_owned(), owned.collect());
            }
            "got" => {
                let (partition, offset) = (i32::try_from(number(1)).unwrap(), number(2));
                let done = self.committed.get(&partition).copied().unwrap_or(0);
                assert!(
                    offset >= done,
                    "{member} read {partition}@{offset} again, which was committed up to {done}"
                );
                self.received.insert((partition, offset));
            }
            "done" => {
                let partition = i32::try_from(number(1)).unwrap();
                self.committed.insert(partition, number(2));
            }
            "not-done" => self.refused.push(format!("{member}: {line}")),
            "error" => panic!("{member}: {line}"),
            _ => {}
        }
    }

    /// How many partitions a member owns, if all are owned and none twice.
    fn shares(&self, members: &[&MemberProcess]) -> Option<Vec<usize>> {
        let none = BTreeSet::new();
        let of = |member: &&MemberProcess| self.owned.get(&member.name).unwrap_or(&none);
        let all: BTreeSet<i32> = members.iter().flat_map(|m| of(m).iter().copied()).collect();
        let shares: Vec<usize> = members.iter().map(|m| of(m).len()).collect();
        let whole = i32::try_from(all.len()) == Ok(PARTITIONS);
        (whole && shares.iter().sum::<usize>() == all.len()).then_some(shares)
    }
}

/// One group on one topic.
struct GroupUnderTest<'a> {
    broker: &'a ClusterUnderTest,
    name: String,
    client: &'static str,
    protocol: &'static str,
    reports: MemberReports,
}

impl GroupUnderTest<'_> {
    fn start(&self, name: &str, instance: Option<&str>) -> MemberProcess {
        self.start_as(self.client, self.protocol, name, instance)
    }

    fn start_as(
        &self,
        client: &str,
        protocol: &str,
        name: &str,
        instance: Option<&str>,
    ) -> MemberProcess {
        let mut child = install::member(client)
            .args([&self.broker.bootstrap, &self.name, &self.name])
            .args([name, protocol, instance.unwrap_or("-")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .unwrap();
        let commands = child.stdin.take().unwrap();
        let (sender, receiver) = channel();
        forward_lines(&mut child, move |line| sender.send(line).is_ok());
        MemberProcess {
            name: name.to_owned(),
            child,
            commands,
            lines: receiver,
        }
    }

    fn drain_output(&mut self, member: &MemberProcess) {
        while let Ok(line) = member.lines.try_recv() {
            self.reports.record(&member.name, &line);
        }
    }

    fn wait(
        &mut self,
        what: &str,
        members: &[&MemberProcess],
        holds: impl Fn(&MemberReports) -> bool,
    ) {
        eventually_ok(what, || {
            for member in members {
                self.drain_output(member);
            }
            if holds(&self.reports) {
                return Ok(());
            }
            Err(format!(
                "{}: owned {:?}, read {}, committed {:?}, refused {:?}, shown {}",
                self.name,
                self.reports.owned,
                self.reports.received.len(),
                self.reports.committed,
                self.reports.refused,
                self.coordinator_view()
            ))
        });
    }

    fn wait_for_shares(&mut self, members: &[&MemberProcess], least: usize) {
        let what = format!("each of {} owns {least} or more", members.len());
        self.wait(&what, members, |reports| {
            reports
                .shares(members)
                .is_some_and(|shares| shares.iter().all(|share| *share >= least))
        });
    }

    fn produce(&self) {
        let records = ProducedRecords::regular(&self.name, ROUND);
        let file = records.write_file(&self.name);
        ClientDriver::for_client("franz").produce(self.broker, &self.name, "none", true, &file);
    }

    fn wait_for_rounds(&mut self, members: &[&MemberProcess], rounds: usize) {
        let all = rounds * ROUND;
        self.wait(
            &format!("{all} records are read and committed"),
            members,
            |reports| {
                let done: i64 = reports.committed.values().sum();
                reports.received.len() == all && done == i64::try_from(all).unwrap()
            },
        );
    }

    fn close(&mut self, mut member: MemberProcess) {
        writeln!(member.commands, "close").unwrap();
        wait_until(&format!("{} closes", member.name), || {
            self.drain_output(&member);
            member.child.try_wait().unwrap().is_some()
        });
        self.drain_output(&member);
        self.reports.owned.remove(&member.name);
    }

    fn kill(&mut self, mut member: MemberProcess) {
        self.drain_output(&member);
        member.child.kill().unwrap();
        member.child.wait().unwrap();
        self.drain_output(&member);
        self.reports.owned.remove(&member.name);
    }

    /// The group as its coordinator shows it.
    fn coordinator_view(&self) -> serde_json::Value {
        let snapshot = self.broker.snapshot();
        let groups = snapshot["groups"].as_array().unwrap();
        let mut found = groups.iter().filter(|g| g["group"] == self.name.as_str());
        found.next().cloned().unwrap_or_default()
    }

    fn assert_coordinator_view(&self, state: &str, members: usize) {
        let shown = self.coordinator_view();
        assert_eq!(shown["state"], state, "{shown}");
        assert_eq!(
            shown["members"].as_array().unwrap().len(),
            members,
            "{shown}"
        );
        for offset in shown["offsets"].as_array().unwrap() {
            let partition = i32::try_from(offset["partition"].as_i64().unwrap()).unwrap();
            let done = self.reports.committed.get(&partition).copied().unwrap_or(0);
            assert_eq!(offset["committed"].as_i64(), Some(done), "{partition}");
        }
    }
}

/// Classic members keep consuming while a member of the consumer protocol joins, migrates the group and leaves again,
/// or the other way round.
fn go_over_and_back(name: &str, client: &'static str, protocol: &'static str, other: &'static str) {
    let broker = ClusterUnderTest::get();
    let mut group = GroupUnderTest {
        broker,
        name: format!("both-{}", name.replace('_', "-")),
        client,
        protocol,
        reports: MemberReports::default(),
    };
    let partitions = usize::try_from(PARTITIONS).unwrap();
    ClientDriver::for_client("franz").create(broker, &group.name, partitions);
    let a = group.start("a", None);
    group.wait_for_shares(&[&a], partitions);
    group.produce();
    group.wait_for_rounds(&[&a], 1);

    let b = group.start_as(other, "consumer", "b", None);
    group.wait_for_shares(&[&a, &b], 2);
    group.produce();
    group.wait_for_rounds(&[&a, &b], 2);
    assert_eq!(group.coordinator_view()["kind"], "consumer");
    group.assert_coordinator_view("Stable", 2);

    let c = group.start("c", None);
    group.wait_for_shares(&[&a, &b, &c], 1);
    group.close(a);
    group.produce();
    group.wait_for_shares(&[&b, &c], 2);
    group.wait_for_rounds(&[&b, &c], 3);

    group.close(b);
    group.wait_for_shares(&[&c], partitions);
    group.produce();
    group.wait_for_rounds(&[&c], 4);
    assert_eq!(group.coordinator_view()["kind"], "classic");
    group.close(c);
    group.assert_coordinator_view("Empty", 0);
}

fn come_and_go(name: &str, client: &'static str, protocol: &'static str, fixed: bool) {
    let broker = ClusterUnderTest::get();
    let mut group = GroupUnderTest {
        broker,
        name: format!("members-{}", name.replace('_', "-")),
        client,
        protocol,
        reports: MemberReports::default(),
    };
    let partitions = usize::try_from(PARTITIONS).unwrap();
    ClientDriver::for_client("franz").create(broker, &group.name, partitions);
    let instance = |name: &'static str| fixed.then_some(name);

    let a = group.start("a", instance("one"));
    group.wait_for_shares(&[&a], partitions);
    group.produce();
    group.wait_for_rounds(&[&a], 1);

    let b = group.start("b", instance("two"));
    group.wait_for_shares(&[&a, &b], 2);
    group.produce();
    group.wait_for_rounds(&[&a, &b], 2);
    group.assert_coordinator_view("Stable", 2);

    // It dies. The other member continues from its committed offsets, or it does so itself if it is a static member.
    group.kill(a);
    group.produce();
    let a = fixed.then(|| group.start("a-again", instance("one")));
    let left: Vec<&MemberProcess> = a.iter().chain([&b]).collect();
    group.wait_for_shares(&left, 2);
    group.wait_for_rounds(&left, 3);

    if let Some(a) = a {
        group.close(a);
    }
    group.close(b);
    group.produce();
    let c = group.start("c", instance("one"));
    group.wait_for_rounds(&[&c], 4);
    group.close(c);
    if !fixed {
        group.assert_coordinator_view("Empty", 0);
    }
}
