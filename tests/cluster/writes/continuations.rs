//! One partition refuses its records while the other takes them. The advice must write each record exactly once.

use std::fs::{self, File};

use klar::{Cluster, ClusterConfig};
use klar_model::{ClusterSnapshot, Command, InjectionRule};
use klar_testing::TIMEOUT;
use regex::Regex;

use super::ways::{RecordLayout, record_number};
use crate::program::{command, fresh_dir};

const RECORDS: u64 = 2_000;

#[test]
fn a_file_with_keys_is_continued_without_repeats() {
    continue_twice("--file lines.txt -K :", true);
}

#[test]
fn a_file_without_keys_is_continued_without_repeats() {
    continue_twice("--file lines.txt --format lines", false);
}

#[test]
fn a_pipe_with_keys_is_continued_without_repeats() {
    continue_twice("-K :", true);
}

#[test]
fn a_pipe_without_keys_is_continued_without_repeats() {
    continue_twice("", false);
}

fn cluster_with_topic(has_keys: bool) -> Cluster {
    let cluster = Cluster::start(ClusterConfig::temporary())
        .unwrap()
        .with_time_limit(TIMEOUT);
    // Keys alternate between the partitions record by record. Other records do so batch by batch, so those are small.
    let layout = if has_keys {
        RecordLayout::Many
    } else {
        RecordLayout::Spread
    };
    let create = Command::CreateTopic {
        name: "t".into(),
        partitions: 2,
        replication_factor: 1,
        configs: layout.topic_configs(),
    };
    cluster.run(create).unwrap();
    let is_listed = |snapshot: &ClusterSnapshot| snapshot.topic("t").is_some();
    cluster.wait_until("the topic exists", is_listed).unwrap();
    cluster
}

fn continue_twice(options: &str, has_keys: bool) {
    let cluster = cluster_with_topic(has_keys);

    // The empty lines make the numbers of lines and records differ.
    let dir = fresh_dir();
    let file = dir.path().join("lines.txt");
    let line = |number| {
        let key = if has_keys {
            format!("k{number}:")
        } else {
            String::new()
        };
        let gap = if number % 7 == 0 { "\n" } else { "" };
        format!("{key}{number}-x\n{gap}")
    };
    fs::write(&file, String::from_iter((0..RECORDS).map(line))).unwrap();

    let advised = Regex::new(r"(--skip|--already-sent) '?([\d,-]*\d|@[^')\s]*\w)").unwrap();
    let first_line = Regex::new(r"from line (\d+) on").unwrap();
    let mut advice: Vec<String> = Vec::new();
    let mut produce = || {
        let mut klar = command();
        klar.args(["ctl", "produce", "t"])
            .args(options.split_whitespace())
            .args(&advice);
        klar.arg("--data-dir").arg(&cluster.facts.dir);
        klar.current_dir(dir.path())
            .stdin(File::open(&file).unwrap());
        let output = klar.output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();

        if let Some(stored) = advice.last().and_then(|value| value.strip_prefix('@')) {
            fs::remove_file(stored).unwrap();
        }
        if let Some(found) = advised.captures(&said) {
            advice = vec![found[1].to_owned(), found[2].to_owned()];
        } else if let Some(found) = first_line.captures(&said) {
            let text = fs::read_to_string(&file).unwrap();
            let rest = text
                .split_inclusive('\n')
                .skip(found[1].parse::<usize>().unwrap() - 1);
            fs::write(&file, String::from_iter(rest)).unwrap();
        }
        (output.status.success(), said)
    };

    let refusal = InjectionRule::error("TOPIC_AUTHORIZATION_FAILED");
    let rule = cluster
        .inject(refusal.api("Produce").topic("t").partition(0))
        .unwrap();
    for _ in 0..2 {
        let (is_success, said) = produce();
        assert!(!is_success && said.contains("To resume"), "{said}");
        assert!(!said.contains("a second time"), "{said}");
    }
    rule.wait_for_hit().unwrap();

    cluster.heal().unwrap();
    let (is_success, said) = produce();
    assert!(is_success, "{said}");

    let records = cluster.stable_records("t").unwrap();
    let mut numbers = Vec::from_iter(records.iter().map(record_number));
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..RECORDS));
}
