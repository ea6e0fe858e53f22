//! Tests that `klar ctl` puts a key where the topic's producers put it, or refuses it.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::KeyHash;
use klar_connection::ClusterAccess;
use klar_model::{
    Command, EndTransaction, HashVerdict, ProduceOne, WriteChoice, WriteRecords, WriteRequest,
    WriteTransaction,
};
use serde_json::Value;

use crate::program::{Klar, ctl, fresh_dir};
use crate::remote::watcher::Watcher;

/// Returns whether the command has succeeded, its output and its error output.
fn run(klar: &Klar, line: &str) -> (bool, String, String) {
    let output = klar.ctl(&Vec::from_iter(line.split(' ')));
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.success(),
        text(output.stdout),
        text(output.stderr),
    )
}

/// Imports the keys `c-0` to `c-39`. The column `turn` counts 0, 1, 2, 0, …
fn import(klar: &Klar, options: &str) -> (bool, String, String) {
    let dir = fresh_dir();
    let file = dir.path().join("keys.csv");
    let rows = (0..40).map(|number| format!("c-{number},v,{}\n", number % 3));
    std::fs::write(
        &file,
        format!("key,value,turn\n{}", String::from_iter(rows)),
    )
    .unwrap();
    run(
        klar,
        &format!(
            "produce {options} --key-column key --file {}",
            file.display()
        ),
    )
}

fn with_topic(options: &str) -> Klar {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    ctl(&klar, "topics create users --partitions 3");
    assert!(import(&klar, &format!("users {options}")).0);
    klar
}

fn partitions_by_key(klar: &Klar, topic: &str) -> BTreeMap<String, BTreeSet<i64>> {
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for line in ctl(klar, &format!("consume {topic}")).lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let key = record["key"].as_str().unwrap().to_owned();
        found
            .entry(key)
            .or_default()
            .extend(record["partition"].as_i64());
    }
    found
}

fn assert_placed_by(klar: &Klar, topic: &str, hash: KeyHash) {
    for (key, partitions) in partitions_by_key(klar, topic) {
        let expected = hash.partition(key.as_bytes(), 3).unwrap().0.into();
        assert_eq!(partitions, BTreeSet::from([expected]), "{key}");
    }
}

#[test]
fn auto_follows_each_hash_for_records_transactions_files_and_resends() {
    for hash in KeyHash::ALL {
        let klar = with_topic(&format!("--partition-by {}", hash.option_name()));
        ctl(&klar, "topics create other --partitions 5");
        assert!(import(&klar, "other").0);

        for number in 40..46 {
            ctl(
                &klar,
                &format!("produce users --key c-{number} --value v --partition-by auto"),
            );
            ctl(
                &klar,
                &format!(
                    "produce users --key t-{number} --value v --partition-by auto --transactional-id t"
                ),
            );
        }
        assert!(import(&klar, "users --partition-by auto").0);
        ctl(&klar, "resend other --to users");
        assert_placed_by(&klar, "users", hash);
    }
}

#[test]
fn the_default_follows_the_topic_and_a_tombstone_must_reach_its_key() {
    let klar = with_topic("--partition-by crc32");
    let [home, other] =
        [KeyHash::Crc32, KeyHash::Murmur2].map(|hash| hash.partition(b"c-23", 3).unwrap());

    let (_, dry_run, _) = import(&klar, "users --dry-run --json");
    assert!(dry_run.contains("placed by CRC-32"), "{dry_run}");
    ctl(&klar, "produce users --key new-{n} --value v --count 12");
    assert_placed_by(&klar, "users", KeyHash::Crc32);

    let (_, json, _) = run(
        &klar,
        "produce users --key c-23 --tombstone --partition-by murmur2 --json",
    );
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["produced"][1], other.0);

    let (_, latest, note) = run(&klar, "consume users --latest-per-key");
    assert!(
        latest.contains("c-23") && note.contains("One key is in several partitions"),
        "{note}"
    );

    let deleted = ctl(&klar, "produce users --key c-23 --tombstone");
    assert!(deleted.contains(&format!("users-{home}")), "{deleted}");
    assert!(!ctl(&klar, "consume users --latest-per-key").contains("c-23"));
}

#[test]
fn a_tombstone_is_refused_if_only_the_oldest_records_show_that_the_topic_has_grown() {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    for (topic, partitions) in [("grown", 2), ("steady", 3)] {
        let options = format!("--partitions {partitions} --config cleanup.policy=compact");
        ctl(&klar, &format!("topics create {topic} {options}"));
        assert!(import(&klar, topic).0);
    }
    ctl(&klar, "topics add-partitions grown 3");

    let delete_old_key = |topic: &str| {
        let options = "--key new-{n} --value v --count 6000 --partition-by murmur2";
        ctl(&klar, &format!("produce {topic} {options}"));
        run(&klar, &format!("produce {topic} --key c-23 --tombstone"))
    };
    assert!(delete_old_key("steady").0);
    let (is_written, _, error) = delete_old_key("grown");
    assert!(!is_written && error.contains("may miss it"), "{error}");
}

#[test]
fn old_records_without_a_key_raise_no_doubt_about_a_tombstone() {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    ctl(&klar, "topics create users --partitions 3");

    // If a missing key were hashed as an empty one, two of these would seem misplaced.
    for partition in 0..3 {
        let options = format!("--value v --partition {partition}");
        ctl(&klar, &format!("produce users {options}"));
    }
    assert!(import(&klar, "users").0);
    let options = "--config cleanup.policy=compact --yes";
    ctl(&klar, &format!("topics alter users {options}"));

    // These push the old key out of the sample, so that the oldest records decide.
    ctl(&klar, "produce users --key new-{n} --value v --count 6000");

    let home = KeyHash::Murmur2.partition(b"c-23", 3).unwrap();
    let deleted = ctl(&klar, "produce users --key c-23 --tombstone");
    assert!(deleted.contains(&format!("users-{home}")), "{deleted}");
}

#[test]
fn without_a_hash_auto_writes_only_the_keys_that_the_topic_has() {
    let klar = with_topic("--partition-column turn");
    let before = partitions_by_key(&klar, "users");

    ctl(
        &klar,
        "produce users --key c-7 --value v --partition-by auto",
    );
    ctl(&klar, "resend users --to users --allow duplicates");
    assert!(import(&klar, "users").0);
    let (is_written, _, error) = run(&klar, "produce users --key new --value v");
    assert!(
        !is_written && error.contains("--partition-by murmur2"),
        "{error}"
    );
    assert_eq!(partitions_by_key(&klar, "users"), before);
}

#[test]
fn a_locked_remote_cluster_is_sampled() {
    let klar = with_topic("--partition-by fnv1a");
    ctl(&klar, "topics add-partitions users 7");
    let remote = Watcher::open(ClusterAccess::open(Some(&klar.ready.bootstrap), None).unwrap());
    remote.until("it connects", |snapshot| snapshot.topic("users").is_some());

    let sample = remote
        .run(Command::sample_placement("users"))
        .unwrap()
        .key_placement;
    let (hash, grown_from) = (KeyHash::Fnv1a, Some(3));
    assert_eq!(
        sample.unwrap().verdict,
        HashVerdict::Decided {
            hash,
            strays: 0,
            grown_from
        }
    );
}

#[test]
fn the_partitions_of_a_file_are_refused_if_its_keys_belong_elsewhere() {
    let klar = with_topic("--partition-by crc32");
    let dir = fresh_dir();
    let export = dir.path().join("users.jsonl");
    std::fs::write(&export, ctl(&klar, "consume users")).unwrap();
    ctl(&klar, "topics create wide --partitions 6");
    let start = dir.path().join("start.toml");
    let topic = "[[topic]]\nname = 'started'\npartitions = 6\nrecords = { file = 'users.jsonl' }";
    std::fs::write(&start, topic).unwrap();

    let file = format!("--file {}", export.display());
    let remedy = "--ignore-column partition";
    for (line, expected) in [
        (format!("produce users {file}"), ""),
        (format!("produce new {file}"), ""),
        (format!("produce wide {file} --dry-run"), remedy),
        (
            format!("produce wide {file} {remedy} --partition-by crc32"),
            "",
        ),
        (format!("produce wide {file}"), "not where CRC-32"),
        (
            format!("produce wide {file} --partition-column partition --dry-run"),
            "",
        ),
        (format!("produce new {file} --partition 0"), ""),
    ] {
        let (is_done, _, error) = run(&klar, &line);
        assert_eq!(is_done, expected.is_empty(), "{line}: {error}");
        assert!(error.contains(expected), "{line}: {error}");
    }

    let origin = "--header __connect.errors.topic=wide --header __connect.errors.partition=2";
    ctl(
        &klar,
        &format!("produce letters --key c-23 --value v {origin}"),
    );
    let resend = ctl(&klar, "resend letters --to-origin --dry-run");
    assert!(
        resend.contains("In wide-2, the record is not in order"),
        "{resend}"
    );

    let (is_applied, _, applied) = run(&klar, &format!("apply {}", start.display()));
    assert!(
        !is_applied && applied.contains("3 partitions, but started has 6"),
        "{applied}"
    );
}

#[test]
fn a_named_partition_is_refused_only_where_compaction_would_keep_the_old_value() {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    for (topic, policy) in [("log", "delete"), ("table", "compact")] {
        ctl(
            &klar,
            &format!("topics create {topic} --partitions 3 --config cleanup.policy={policy}"),
        );
        ctl(
            &klar,
            &format!("produce {topic} --key c-0 --value v --partition 1"),
        );
    }
    let partitions = |topic| Vec::from_iter(partitions_by_key(&klar, topic)["c-0"].clone());

    ctl(&klar, "produce log --key c-0 --value v --partition 2");
    assert_eq!(partitions("log"), [1, 2]);

    ctl(&klar, "produce table --key c-0 --value v --partition 1");
    ctl(&klar, "produce table --key new --value v --partition 2");
    let moved = "produce table --key c-0 --value v --partition 2";
    for (is_written, _, error) in [
        run(&klar, moved),
        run(&klar, &format!("{moved} --count 2")),
        run(&klar, "produce table --key c-0 --tombstone --partition 2"),
        import(&klar, "table --partition 2"),
        import(&klar, "table --partition-column turn"),
    ] {
        assert!(!is_written && error.contains("is in table-1"), "{error}");
        assert!(error.contains("--partition-by murmur2 if you"), "{error}");
    }
    assert_eq!(partitions("table"), [1]);

    ctl(&klar, &format!("{moved} --partition-by murmur2"));
    assert!(
        import(
            &klar,
            "table --partition-column turn --partition-by murmur2"
        )
        .0
    );
    assert_eq!(partitions("table"), [0, 1, 2]);
}

#[test]
fn a_transaction_over_several_topics_cannot_follow_them() {
    let klar = with_topic("--partition-by crc32");
    ctl(&klar, "topics create other");
    let records = ["users", "other"].map(|topic| ProduceOne {
        topic: topic.into(),
        value: Some("v".into()),
        ..ProduceOne::default()
    });
    let write = |choice| {
        let command = Command::write(WriteRequest {
            transaction: Some(WriteTransaction {
                id: "t".into(),
                timeout_ms: klar_model::TRANSACTION_TIMEOUT_MS,
                end: Some(EndTransaction::Commit),
                ..WriteTransaction::default()
            }),
            choice,
            ..WriteRequest::new(WriteRecords::Given(records.to_vec()))
        });
        run(
            &klar,
            &format!("run {}", serde_json::to_string(&command).unwrap()),
        )
    };

    let (is_written, _, error) = write(WriteChoice::default());
    assert!(!is_written && error.contains("only one topic"), "{error}");
    let (is_written, _, error) = write(WriteChoice::raw());
    assert!(is_written, "{error}");
}

#[test]
fn a_row_that_names_no_partition_follows_the_topic() {
    let klar = with_topic("--partition-by crc32");
    let dir = fresh_dir();
    let file = dir.path().join("rows.csv");
    let home = KeyHash::Crc32.partition(b"c-0", 3).unwrap();
    let rows = String::from_iter((40..60).map(|number| format!("c-{number},v,\n")));
    std::fs::write(&file, format!("key,value,at\nc-0,v,{home}\n{rows}")).unwrap();

    let options = "--key-column key --partition-column at";
    ctl(
        &klar,
        &format!("produce users {options} --file {}", file.display()),
    );
    assert_placed_by(&klar, "users", KeyHash::Crc32);
}

#[test]
fn a_key_of_a_file_that_does_not_fit_gets_no_advice_about_values() {
    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    let (is_written, _, error) = import(&klar, "users --key-format integer");
    assert!(!is_written && error.contains("c-0"), "{error}");
    assert!(!error.contains("--value-format"), "{error}");
}

#[test]
fn a_start_file_has_its_partitions_checked_beyond_the_first_sample() {
    let records = (0..5_000).map(|number| {
        let key = format!("c-{number}");
        let home = KeyHash::Murmur2.partition(key.as_bytes(), 3).unwrap();
        let partition = if number < 2_048 { home.0 } else { 0 };
        format!("{{ key = '{key}', value = 'v', partition = {partition} }},\n")
    });
    let records = String::from_iter(records);
    let dir = fresh_dir();
    let start = dir.path().join("start.toml");
    let topic = format!("[[topic]]\nname = 'users'\npartitions = 3\nrecords = [{records}]");
    std::fs::write(&start, topic).unwrap();

    let klar = Klar::with(&["--ephemeral", "--port", "0"]);
    let (is_done, output, error) = run(&klar, &format!("apply {}", start.display()));
    let printed = output + &error;
    assert!(
        !is_done && printed.contains("Partition 0 is named"),
        "{printed}"
    );
}
