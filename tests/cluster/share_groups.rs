//! `klar ctl share-groups`, and share groups that survive a restart of klar.

use std::path::Path;

use serde_json::Value;

use crate::program::{Klar, eventually, fresh_dir, words};

/// Heartbeats are frequent, so that members get their partitions soon. Locks and sessions outlast any test.
pub const SETTINGS: [(&str, &str); 8] = [
    ("group.share.min.heartbeat.interval.ms", "50"),
    ("group.share.heartbeat.interval.ms", "50"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.max.session.timeout.ms", "600000"),
    ("group.share.session.timeout.ms", "600000"),
    ("group.share.max.record.lock.duration.ms", "600000"),
    ("group.share.record.lock.duration.ms", "600000"),
    ("share.coordinator.state.topic.num.partitions", "3"),
];

const QUEUE: &str = r#"
[[topic]]
name = "jobs"
records = ["a", "b", "c"]

[[topic]]
name = "dlq.jobs"
settings = { "errors.deadletterqueue.group.enable" = true }

[[group]]
name = "billing"
at = { jobs = 2 }

[[share_group]]
name = "workers"
at = { jobs = "earliest" }
"#;

fn start(dir: &Path) -> Klar {
    let (file, data) = (dir.join("queue.toml"), dir.join("data"));
    std::fs::write(&file, QUEUE).unwrap();
    let settings = SETTINGS.map(|(name, value)| format!("--set={name}={value}"));
    let mut arguments = vec!["--port", "0", "--brokers", "1"];
    arguments.extend(["--data-dir", data.to_str().unwrap()]);
    arguments.extend(["--start", file.to_str().unwrap()]);
    arguments.push("--set=group.share.min.record.lock.duration.ms=1000");
    arguments.extend(settings.iter().map(String::as_str));
    Klar::with(&arguments)
}

fn ctl(klar: &Klar, line: &str) -> String {
    klar.ctl_ok(&words(&format!("share-groups {line}")))
}

/// Runs a `ctl` command that must fail, and returns its stdout and stderr.
fn refused(klar: &Klar, line: &str) -> String {
    let output = klar.ctl(&words(line));
    assert!(!output.status.success(), "{line}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Runs a `share-groups` command that must succeed, and returns its stderr.
fn notes(klar: &Klar, line: &str) -> String {
    let output = klar.ctl(&words(&format!("share-groups {line}")));
    assert!(output.status.success(), "{line}");
    String::from_utf8(output.stderr).unwrap()
}

fn await_text(klar: &Klar, line: &str, expected: &str) -> String {
    eventually(expected, || {
        Some(ctl(klar, line)).filter(|printed| printed.contains(expected))
    })
}

#[test]
fn records_are_acknowledged_one_by_one_and_stay_so_after_a_restart() {
    let dir = fresh_dir();
    let mut klar = start(dir.path());
    ctl(
        &klar,
        "alter workers --config errors.deadletterqueue.topic.name=dlq.jobs",
    );
    let started = ctl(&klar, "start workers --topic jobs --behaviour manual");
    assert_eq!(started, "Consumer 1 is joining share group workers.\n");
    await_text(&klar, "consumers", "holds offset 0 of jobs-0");
    ctl(&klar, "start workers --topic jobs --behaviour manual");
    await_text(&klar, "consumers", "holds offset 1 of jobs-0");
    let rejected = ctl(&klar, "reject 2");
    assert_eq!(rejected, "Consumer 2 rejected offset 1 of jobs-0.\n");
    await_text(&klar, "consumers", "holds offset 2 of jobs-0");
    ctl(&klar, "accept 2");
    let dead_letter =
        "archived\tjobs-0\t1\trejected\tdelivery 1\tdead letter at offset 0 of dlq.jobs-0";
    await_text(&klar, "describe workers", dead_letter);
    let described = await_text(
        &klar,
        "describe workers",
        "1\tarchived\tdelivery 1\trejected",
    );
    for line in [
        "config\terrors.deadletterqueue.topic.name=dlq.jobs",
        "member\tklar-consumer-2\t",
        "jobs-0\tstart 0\tend 3\tlag 1\t1 locked",
        "records\tjobs-0\t0\tacquired\tdelivery 1\tklar-consumer-1\tlock ends in ",
        "records\tjobs-0\t2\tacknowledged\t",
    ] {
        assert!(described.contains(line), "{line}\n{described}");
    }
    let listed = ctl(&klar, "list");
    assert_eq!(listed, "workers\tStable\t2 members\tlag 1\tbroker 1\n");
    let json: Value = serde_json::from_str(&ctl(&klar, "describe workers --json")).unwrap();
    let partition = &json["partitions"][0];
    assert_eq!([&json["lag"], &partition["lag"]], [1, 1]);
    assert_eq!(partition["ranges"][0]["state"]["state"], "acquired");

    for (target, effect) in [
        ("--to-earliest", "0\tre-read 2\n"),
        ("--to-offset 2", "2\tskip 1, re-read 1\n"),
        ("--to-latest", "3\tskip 1\n"),
    ] {
        let preview = refused(&klar, &format!("share-groups reset workers {target}"));
        assert!(preview.contains(&format!("becomes {effect}")), "{preview}");
        assert!(preview.contains("has 2 members, and can be reset only"));
    }

    // The start file is applied again, and must not move the group.
    assert!(klar.terminate().success());
    let klar = start(dir.path());
    await_text(&klar, "describe workers", "jobs-0\tstart 0\tend 3\tlag 1\t");
    ctl(&klar, "start workers --topic jobs --behaviour hang");
    let changed = ctl(&klar, "set-behaviour 1 accept");
    assert_eq!(changed, "Consumer 1 now accepts each record.\n");
    await_text(&klar, "describe workers", "jobs-0\tstart 3\tend 3\tlag 0\t");
    let consumers = await_text(&klar, "consumers --json", "\"accepted\":1");
    let consumer: Value = serde_json::from_str(&consumers).unwrap();
    assert_eq!(consumer["counts"]["acquired"], 1);
}

#[test]
fn what_destroys_asks_first_and_each_kind_of_group_has_its_own_commands() {
    let dir = fresh_dir();
    let klar = start(dir.path());
    let preview = refused(&klar, "share-groups reset workers --from-group billing");
    assert!(preview.starts_with("jobs-0\tnow 0\tbecomes 2\tskip 2\n"));
    assert!(preview.ends_with("confirm with --yes\n"), "{preview}");
    assert!(ctl(&klar, "reset workers --to-latest --dry-run").contains("becomes 3"));
    for line in ["delete workers", "delete-offsets workers jobs"] {
        let error = refused(&klar, &format!("share-groups {line}"));
        assert!(error.ends_with("confirm with --yes\n"), "{error}");
    }
    for line in ["describe", "reset --to-latest", "delete --yes"] {
        let error = refused(&klar, &format!("groups {line} workers"));
        assert!(error.contains("workers is a share group"), "{error}");
        let error = refused(&klar, &format!("share-groups {line} billing"));
        assert!(error.contains("billing is a consumer group"), "{error}");
    }
    let error = refused(
        &klar,
        "share-groups alter workers --config share.delivery.count.limit=99",
    );
    assert!(error.contains("share.delivery.count.limit"), "{error}");
    assert!(ctl(&klar, "list").contains("\tlag 3\t"), "nothing changed");

    let done = ctl(&klar, "reset workers --shift-by 1 --yes");
    assert!(done.ends_with("Reset 1 start offset of share group workers.\n"));
    await_text(&klar, "list", "\tlag 2\t");
    ctl(&klar, "delete-offsets workers jobs --yes");
    await_text(&klar, "list", "\tlag -\t");
    ctl(&klar, "delete workers --yes");
    eventually("no group", || ctl(&klar, "list").is_empty().then_some(()));
}

#[test]
fn likely_mistakes_get_a_note() {
    let dir = fresh_dir();
    let klar = start(dir.path());
    klar.ctl_ok(&words("topics create dlq.plain"));
    let alter =
        |topic: &str| format!("alter workers --config errors.deadletterqueue.topic.name={topic}");
    let enable = "topics alter dlq.plain --config errors.deadletterqueue.group.enable=true";
    for (line, expected) in [
        (alter("dead"), "does not start with `dlq.`"),
        (alter("dlq.none"), "it does not exist"),
        (alter("dlq.plain"), enable),
        ("start typo --topic job".into(), "topic job does not exist"),
        (
            "start late --topic jobs".into(),
            "skips up to 3 existing records",
        ),
    ] {
        let note = notes(&klar, &line);
        assert!(note.contains(expected), "{line}: {note}");
    }
    klar.ctl_ok(&words(enable));
    eventually("no note", || {
        notes(&klar, &alter("dlq.plain")).is_empty().then_some(())
    });
    assert_eq!(notes(&klar, "reset workers --to-latest --dry-run"), "");
    assert_eq!(notes(&klar, "start workers --topic jobs"), "");
}

#[cfg(unix)]
#[test]
fn a_manual_consumer_keeps_its_record_while_a_stall_extends_the_lock() {
    let dir = fresh_dir();
    let klar = start(dir.path());
    ctl(
        &klar,
        "alter workers --config share.record.lock.duration.ms=2000",
    );
    ctl(&klar, "start workers --topic jobs --behaviour manual");
    await_text(&klar, "consumers", "holds offset ");
    klar.signal("-STOP");
    std::thread::sleep(std::time::Duration::from_millis(3_500));
    klar.signal("-CONT");
    let (acquired, expired) = eventually("the next delivery", || {
        let json: Value = serde_json::from_str(&ctl(&klar, "describe workers --json")).unwrap();
        let count = |name: &str| json["partitions"][0]["counts"][name].as_u64();
        count("acquired")
            .filter(|count| *count >= 2)
            .zip(count("expired"))
    });
    assert!(acquired <= expired + 1, "it has two locks at once");
}
