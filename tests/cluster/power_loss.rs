//! Tests what each durability mode keeps after a power loss.

use serde_json::Value;

use crate::client::{Client, serving_leader};
use crate::program::{Klar, LONGER_SESSION, eventually, fresh_dir};

fn start_three_brokers(dir: &tempfile::TempDir, durability: &str) -> Klar {
    let path = dir.path().to_str().unwrap();
    let brokers = ["--port", "0", "--data-dir", path, "--brokers", "3"];
    let durability = ["--durability", durability];
    // The test's client does not retry, so the first leader after the restart has to stay.
    let steady = ["--set", "auto.leader.rebalance.enable=false"];
    Klar::with(&[&brokers[..], &[LONGER_SESSION], &steady, &durability].concat())
}

fn events(klar: &Klar, kind: &str) -> Vec<Value> {
    let snapshot = klar.snapshot();
    let events = snapshot["events"].as_array().unwrap().iter();
    let found = events.filter(|event| event["kind"]["kind"] == kind);
    found.map(|event| event["kind"].clone()).collect()
}

/// Writes records to the only partition, each acknowledged by all replicas in sync.
fn produce(klar: &Klar, count: i64) {
    let any = klar.ready.bootstrap.split(',').next().unwrap();
    let mut client = Client::connect(&serving_leader(any, "t")).unwrap();
    for n in 0..count {
        client
            .produce("t", format!("value {n}").as_bytes())
            .unwrap();
    }
}

/// Reads all records, once they are all committed again.
fn read_all(klar: &Klar) -> Vec<(i64, Vec<u8>)> {
    let any = klar.ready.bootstrap.split(',').next().unwrap().to_owned();
    eventually("the topic is served again", || {
        let leader = Client::connect(&any).ok()?.try_leader("t")?;
        let read = Client::connect(&leader).ok()?.try_read_all("t")?;
        let partition = klar.snapshot()["topics"][0]["partitions"][0].clone();
        let all = partition["high_watermark"] == partition["log_end"];
        (all && partition["log_end"] == read.len()).then_some(read)
    })
}

fn cut_power(klar: &Klar) -> String {
    let told = klar.ctl_ok(&["pull-plug", "--yes"]);
    assert_eq!(events(klar, "plug_pulled").len(), 1);
    eventually("every broker runs again", || {
        let snapshot = klar.snapshot();
        let brokers = snapshot["brokers"].as_array().unwrap();
        let runs = |broker: &Value| broker["state"] == "running";
        brokers.iter().all(runs).then_some(())
    });
    told
}

#[test]
fn reported_loss_equals_the_actual_loss() {
    const ACKED: i64 = 300;
    let dir = fresh_dir();
    let klar = start_three_brokers(&dir, "os");
    klar.ctl_ok(&["topics", "create", "t", "--replication-factor", "3"]);
    assert!(!klar.ctl(&["pull-plug"]).status.success(), "it asks");
    produce(&klar, ACKED);
    let told = cut_power(&klar);
    let read = read_all(&klar);
    let left = i64::try_from(read.len()).unwrap();
    let values = read.iter().zip(0..);
    for ((offset, value), n) in values {
        assert_eq!((*offset, value), (n, &format!("value {n}").into_bytes()));
    }
    let lost = events(&klar, "records_lost");
    match lost.first() {
        None => assert_eq!(left, ACKED, "{told}"),
        Some(lost) => {
            assert_eq!(
                (&lost["topic"], &lost["below"]),
                (&"t".into(), &ACKED.into())
            );
            let from = lost["from"].as_i64().unwrap();
            let committed = lost["committed"].as_i64().unwrap();
            assert_eq!(committed, ACKED - from, "all of them were acknowledged");
            let records = match ACKED - from {
                1 => "1 record in 1 partition".to_owned(),
                count => format!("{count} records in 1 partition"),
            };
            assert!(told.contains(&records), "{told}");
            // The elected leader need not have the longest log. In that case the others report that they truncated
            // theirs.
            let cut = events(&klar, "log_truncated");
            let cut = cut.iter().any(|cut| cut["to"] == left);
            assert!(left == from || left < from && cut, "{left} left: {lost}");
        }
    }
    // The cluster keeps working.
    produce(&klar, 1);
    assert_eq!(read_all(&klar).len(), read.len() + 1);
}

#[test]
fn nothing_acknowledged_is_lost_where_an_ack_waits_for_the_disk() {
    let dir = fresh_dir();
    let klar = start_three_brokers(&dir, "batch");
    klar.ctl_ok(&["topics", "create", "t", "--replication-factor", "3"]);
    produce(&klar, 100);
    klar.ctl_ok(&["kill", "2"]);
    eventually("the others go on without it", || {
        let partition = klar.snapshot()["topics"][0]["partitions"][0].clone();
        let isr = partition["isr"].as_array().unwrap();
        (isr.len() == 2 && !isr.contains(&2.into())).then_some(())
    });
    let told = klar.ctl_ok(&["pull-plug", "--yes"]);
    assert!(told.contains("No records were lost"), "{told}");
    assert_eq!(events(&klar, "records_lost").len(), 0);
    assert_eq!(read_all(&klar).len(), 100);
    let dead = klar.snapshot()["brokers"][1]["state"].clone();
    assert_eq!(dead, "killed", "who did not run does not run now");
}

#[test]
fn by_default_a_directory_that_lasts_keeps_what_was_acknowledged() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    assert_eq!(klar.snapshot()["durability"], "batch");
    klar.ctl_ok(&["topics", "create", "t", "--partitions", "1"]);
    produce(&klar, 50);
    cut_power(&klar);
    assert_eq!(events(&klar, "records_lost").len(), 0);
    assert_eq!(read_all(&klar).len(), 50);
}

#[test]
fn memory_keeps_nothing() {
    let klar = Klar::with_three_brokers(&["--ephemeral", "--durability", "memory"]);
    klar.ctl_ok(&["topics", "create", "t", "--replication-factor", "3"]);
    produce(&klar, 10);
    cut_power(&klar);
    let lost = events(&klar, "records_lost");
    assert_eq!(
        (&lost[0]["from"], &lost[0]["below"]),
        (&0.into(), &10.into())
    );
    eventually("the topic is gone", || {
        let gone = klar.snapshot()["topics"].as_array().unwrap().is_empty();
        gone.then_some(())
    });
    klar.ctl_ok(&["topics", "create", "t", "--replication-factor", "3"]);
    produce(&klar, 1);
    assert_eq!(read_all(&klar).len(), 1);
}

/// Only Linux has a boot id that is independent of the clock.
#[cfg(target_os = "linux")]
#[test]
fn a_start_after_sigkill_warns_of_a_loss_only_if_the_machine_has_restarted() {
    for brokers in ["--brokers=1", "--brokers=3"] {
        let dir = fresh_dir();
        let path = dir.path().to_str().unwrap();
        let options = ["--port=0", "--durability=os", brokers, LONGER_SESSION];
        let start = || Klar::with(&[&options[..], &["--data-dir", path]].concat());
        let klar = start();
        klar.ctl_ok(&["topics", "create", "t", "--partitions", "6"]);
        klar.ctl_ok(&["produce", "t", "--value", "v"]);
        assert_eq!(events(&klar, "cluster_recovered").len(), 0);
        klar.kill();

        let klar = start();
        assert_eq!(klar.ctl_ok(&["consume", "t"]).lines().count(), 1);
        let listed = klar.ctl_ok(&["events"]);
        assert_eq!(
            listed.matches("No committed records were lost.").count(),
            1,
            "{listed}"
        );
        assert!(!listed.contains("may be lost"), "{listed}");
        klar.kill();

        std::fs::write(dir.path().join("last-run"), "1 os another-boot\n").unwrap();
        let klar = start();
        let recovery = eventually("the recovery is reported", || {
            events(&klar, "cluster_recovered").pop()
        });
        assert_eq!(recovery["is_loss_possible"], true);
        let listed = klar.ctl_ok(&["events"]);
        assert!(listed.matches("Unclean election").count() <= 1, "{listed}");

        // A standalone broker resumes its leaderships without an election.
        let has_sum = listed.contains("another 5 partitions: unclean election during the start");
        assert_eq!(has_sum, brokers == "--brokers=3", "{listed}");
    }
}
