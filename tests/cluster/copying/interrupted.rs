//! Tests copies that are cancelled, killed or rejected midway, and then resumed.

use std::num::NonZeroU32;
use std::process::Stdio;

use klar_model::amounts::pluralize;

use super::*;

/// One record a second, so that a test can interrupt it.
fn begin_slowly(request: &CopyRequest) -> CopyHandle {
    begin(&CopyRequest {
        max_records_per_s: NonZeroU32::new(1),
        ..request.clone()
    })
}

fn cancel(handle: &CopyHandle) {
    handle.cancel();
    assert_eq!(*wait_for_end(handle), CopyState::Cancelled);
}

/// Waits until the target's leader has appended more than `before` records.
fn await_more(pair: &ClusterPair, before: i64) -> i64 {
    eventually("records arrive", || {
        let snapshot = pair.target.snapshot().unwrap();
        let end = snapshot.partition("orders", PartitionIndex(0))?.log_end.0;
        (end > before).then_some(end)
    })
}

fn interrupted() -> (ClusterPair, CopyRequest) {
    let pair = ClusterPair::new(1, &[]);
    pair.write(0, numbered(0..300));
    let request = pair.request(|_| {});
    let handle = begin_slowly(&request);
    await_more(&pair, 0);
    assert_fails(&request, "COPY_RUNS");
    cancel(&handle);
    (pair, request)
}

#[test]
fn a_killed_copy_resumes_among_the_records_of_other_writers() {
    let pair = ClusterPair::new(1, &[]);
    pair.write(0, numbered(0..2_000));
    commit(&pair.source, "early", 3);
    commit(&pair.source, "late", 1_500);
    let mut end = 0;
    for _ in 0..2 {
        let mut copy = command();
        copy.args(["copy", "orders", "--all-groups", "--yes", "--rate", "20"]);
        copy.args([
            "--from",
            pair.source.bootstrap(),
            "--to",
            pair.target.bootstrap(),
        ]);
        copy.arg("--data-dir").arg(pair.dir.path());
        let mut child = copy.stdout(Stdio::null()).spawn().unwrap();
        await_more(&pair, end);
        child.kill().unwrap();
        child.wait().unwrap();
        pair.target.produce("orders", "k", "foreign").unwrap();
        end = await_more(&pair, end);
    }
    let request = pair.request(|plan| plan.groups = CopyGroups::All);
    assert_eq!(unfinished_copies(pair.dir.path())[0].plan, request.plan);
    assert_eq!(complete(&request).records(), 2_000);
    let mut arrived = values(&pair.target, "orders");
    assert_eq!(arrived[committed(&pair.target, "early") as usize], "v3");
    assert_eq!(arrived[committed(&pair.target, "late") as usize], "v1500");
    arrived.retain(|value| value != "foreign");
    assert_eq!(arrived, values(&pair.source, "orders"));
}

#[test]
fn a_batch_that_is_stored_but_not_yet_readable_is_not_doubled() {
    let pair = ClusterPair::with_target_of(2, 1, &[]);
    pair.write(0, numbered(0..300));
    let request = pair.request(|plan| plan.replication_factor = Some(2));
    let first = begin_slowly(&request);
    await_more(&pair, 0);
    pair.target.run(Command::FreezeReplication).unwrap();
    eventually("a batch waits for its replica", || {
        let snapshot = pair.target.snapshot().unwrap();
        let partition = snapshot.partition("orders", PartitionIndex(0))?;
        (partition.log_end > partition.high_watermark).then_some(())
    });
    cancel(&first);
    let saved = || journal(&pair).metadata().unwrap().modified().unwrap();
    let (before, second) = (saved(), begin(&request));
    eventually("the copy resumes", || (saved() != before).then_some(()));
    // Time to repeat the batch. A slow machine finds it replicated instead, with the same result.
    std::thread::sleep(std::time::Duration::from_millis(300));
    pair.target.run(Command::ThawReplication).unwrap();
    let ended = wait_for_end(&second);
    assert!(matches!(*ended, CopyState::Complete(_)), "{ended:?}");
    pair.assert_equal();
}

fn journal(pair: &ClusterPair) -> std::path::PathBuf {
    let any = pair.dir.path().join("copies").read_dir().unwrap().next();
    any.unwrap().unwrap().path().with_extension("journal")
}

#[test]
fn a_refused_record_leaves_no_hole() {
    let pair = ClusterPair::new(1, &[]);
    pair.write(
        0,
        numbered(0..5)
            .chain([(5, "k".into(), noise())])
            .chain(numbered(6..9)),
    );
    create(&pair.target, 1, &[]);
    let request = pair.request(|_| {});
    assert_refused_midway(&pair, &request);
    assert_fails(
        &request,
        "MESSAGE_TOO_LARGE (10): writing source offset 5 to orders-0",
    );
    assert_fails(
        &request,
        ". Raise max.message.bytes of the topic on the target, or choose a stronger compression.",
    );
    assert_eq!(values(&pair.target, "orders").len(), 5);
    let configs = vec![("max.message.bytes".into(), None)];
    pair.target
        .run(Command::AlterTopic {
            name: "orders".into(),
            configs,
        })
        .unwrap();
    complete(&request);
    pair.assert_equal();
}

#[test]
fn the_check_notices_lost_records_and_the_copy_can_start_over() {
    let (pair, mut request) = interrupted();
    pair.target
        .run(Command::EmptyTopic {
            name: "orders".into(),
        })
        .unwrap();
    assert_fails(&request, "CHECK_FAILED: orders-0 on target has");
    pair.target.delete_topic("orders").unwrap();
    assert_fails(&request, "orders was deleted on target");
    request.start_over = true;
    complete(&request);
    pair.assert_equal();
}

#[test]
fn records_that_the_source_deleted_meanwhile_fail_the_copy() {
    let (pair, request) = interrupted();
    pair.source
        .run(Command::EmptyTopic {
            name: "orders".into(),
        })
        .unwrap();
    assert_contains(
        &forecast(&request).topics[0].warnings.join(" "),
        "The source has deleted",
    );
    let ended = wait_for_end(&begin(&request));
    let CopyState::Failed(failure) = &*ended else {
        panic!("{ended:?}");
    };
    assert_eq!(failure.name, "RECORDS_DELETED");

    let copied = pluralize(values(&pair.target, "orders").len() as u64, "record");
    let report = format!("Copied {copied}. Count and digest match in 1 of 1 partition.");
    assert_contains(&failure.sentence(), &report);
    assert!(unfinished_copies(pair.dir.path()).is_empty());
}

#[test]
fn changed_options_resume_the_copy_or_are_refused() {
    let (pair, mut request) = interrupted();
    assert_fails(
        &pair.request(|plan| plan.append = true),
        "An unfinished copy with other options",
    );
    request.plan.skip_unreadable = true;
    request.compression = Some(klar_model::Compression::Gzip);
    complete(&request);
    pair.assert_equal();
}

#[test]
fn a_copy_stops_by_itself_at_its_deadline() {
    let (_pair, request) = interrupted();
    let handle = begin_slowly(&request);
    handle.cancel_at(std::time::Instant::now() + std::time::Duration::from_millis(200));
    assert_eq!(*wait_for_end(&handle), CopyState::Cancelled);
}

#[test]
fn a_damaged_journal_is_refused() {
    let (pair, request) = interrupted();
    let text = std::fs::read_to_string(journal(&pair)).unwrap();
    std::fs::write(journal(&pair), text.replace("[0,300]", "[0,200]")).unwrap();
    assert_fails(&request, "it is damaged");
}

#[test]
fn a_journal_of_an_unchecked_plan_resumes_only_if_a_new_plan_agrees() {
    let (pair, request) = interrupted();
    let text = std::fs::read_to_string(journal(&pair)).unwrap();
    let (_, json) = text.split_once('\n').unwrap();
    let json = json.replace(r#","is_checked":true"#, "");
    let store = |json: &str| {
        let checksum = crc32fast::hash(json.as_bytes());
        let text = format!("klar copy 1 {checksum:08x}\n{json}");
        std::fs::write(journal(&pair), text).unwrap();
    };

    // An open transaction ended the span early.
    store(&json.replace("[0,300]", "[0,200]"));
    assert_fails(&request, "An earlier klar began this copy");

    store(&json);
    assert_eq!(forecast(&request).obstacles, [""; 0]);

    let mut batch = BatchBuilder::new();
    batch.push(OLD_MS, None, Some(b"\0\0\0\0\x02 Avro"), &[]);
    pair.write_batch(0, batch);
    store(&json.replace("[0,300]", "[0,301]"));
    assert_fails(&request, "orders has schema ids in 1 record");
}
