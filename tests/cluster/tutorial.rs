//! Runs the commands of the tutorial, and compares what they print with what the page shows. The broker that it
//! kills must lead the partition of its records.

use std::path::Path;
use std::process::{Command, Stdio};

use klar_testing::{eventually, wait_until};

use crate::program::{Klar, LONGER_SESSION, command, fresh_dir};

const TUTORIAL: &str = include_str!("../../docs/getting-started/tutorial.md");

fn code_blocks(language: &str) -> impl Iterator<Item = &'static str> {
    let blocks = TUTORIAL.split("```").skip(1).step_by(2);
    blocks.filter_map(move |block| block.strip_prefix(language))
}

/// Builds a command of the page, with a default data directory and a list of running clusters of its own.
fn isolated(home: &Path, line: &str) -> Command {
    let mut words = line.split_whitespace();
    assert_eq!(words.next(), Some("klar"), "{line}");
    let mut klar = command();
    klar.envs(["HOME", "XDG_DATA_HOME", "KLAR_DISCOVERY_DIR"].map(|name| (name, home)));
    klar.args(words).stderr(Stdio::piped());
    klar
}

/// Waits until the replicas that are in sync agree on the leader of a partition, such as `orders-2`, and returns it.
fn agreed_leader(klar: &Klar, partition: &str) -> String {
    let (name, index) = partition.rsplit_once('-').unwrap();
    let index: usize = index.parse().unwrap();

    eventually("the replicas agree on a leader", || {
        let snapshot = klar.snapshot();
        let mut topics = snapshot["topics"].as_array()?.iter();
        let partition = &topics.find(|topic| topic["name"] == name)?["partitions"][index];
        let leader = partition["leader"].as_i64()?;

        let replicas = partition["replicas"].as_array()?.iter();
        replicas
            .filter(|replica| replica["in_sync"] == true)
            .all(|replica| replica["leader_epoch"] == partition["leader_epoch"])
            .then(|| leader.to_string())
    })
}

#[test]
fn the_commands_print_what_the_page_shows() {
    let home = fresh_dir();
    let [start] = code_blocks("sh").collect::<Vec<_>>()[..] else {
        panic!("only the command that starts klar may be shown without its output");
    };
    let mut klar =
        Klar::from_command(isolated(home.path(), start).args(["--port=0", LONGER_SESSION]));
    assert!(klar.dir().starts_with(home.path()));

    let (_, written) = TUTORIAL.split_once("Written to ").unwrap();
    let (partition, _) = written.split_once(' ').unwrap();
    let mut killed = None;
    let mut has_failed_over = false;

    for step in code_blocks("console").flat_map(|block| block.split("\n$ ").skip(1)) {
        let (line, shown) = step.split_once('\n').unwrap_or((step, ""));
        if let Some(broker) = line.strip_prefix("klar ctl kill ") {
            wait_until("the broker to be killed leads the records", || {
                agreed_leader(&klar, partition) == broker
            });
            killed = Some(broker);
        }

        let output = isolated(home.path(), line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        let printed = String::from_utf8(output.stdout).unwrap();
        assert_eq!(printed.trim_end(), shown.trim_end(), "{line}");

        if let Some(broker) = killed
            && printed.starts_with(&format!("Written to {partition} "))
        {
            assert_ne!(agreed_leader(&klar, partition), broker);
            has_failed_over = true;
        }
    }

    assert!(has_failed_over, "a record is written to the new leader");
    assert!(klar.wait().success(), "the last command stops klar");
}
