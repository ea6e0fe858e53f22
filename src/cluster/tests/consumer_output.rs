//! What klar's own consumers print, and the commands that make them commit and seek.

use klar_base::ids::{Offset, PartitionIndex};
use klar_cluster::Cluster;
use klar_model::*;
use klar_testing::eventually;

use crate::record_labels::shop;

fn request(cluster: &Cluster, request: ConsumerRequest) {
    cluster.link.run(Command::Consumer(request)).unwrap();
}

/// Waits until the watched consumer's last line begins with `last`, and returns all its lines.
fn lines_until(cluster: &Cluster, last: &str) -> Vec<String> {
    eventually(last, || {
        let output = cluster.snapshot().unwrap().consumer_output.first()?.clone();
        let lines = Vec::from_iter(output.lines.iter().map(|line| match &**line {
            OutputLine::Record {
                address,
                key,
                value,
            } => {
                let [key, value] = [key, value].map(|part| part.as_deref().unwrap_or("null"));
                format!("{} {key} {value}", address.offset)
            }
            OutputLine::Event(text) | OutputLine::Error(text) => text.clone(),
            other => panic!("{other:?}"),
        }));
        let is_decoded = lines
            .iter()
            .all(|line| !line.contains("waiting for a schema"));
        (is_decoded && lines.last()?.starts_with(last)).then_some(lines)
    })
}

#[test]
fn a_member_prints_decoded_records_commits_and_seeks_in_their_order() {
    let cluster = shop();
    let reads = ConsumerMode::Group(MemberPlan {
        group: "try-1".into(),
        subscription: TopicSubscription::Topics(vec!["orders".into()]),
        protocol: MemberProtocol::Consumer { assignor: None },
        instance: None,
        reset: AutoOffsetReset::Earliest,
        commit: CommitWhen::Never,
        max_poll_records: 10,
    });
    let (plan, id) = (ConsumerPlan { reads, rate: 0.0 }, 1);
    cluster
        .link
        .run(StartConsumersRequest::new(plan, 1).into_command())
        .unwrap();
    assert_eq!(cluster.snapshot().unwrap().consumer_output, []);
    request(&cluster, ConsumerRequest::Watch { ids: vec![id] });
    lines_until(&cluster, "3 o-4");

    request(&cluster, ConsumerRequest::Commit { id });
    lines_until(&cluster, "committed");
    assert_eq!(
        cluster.snapshot().unwrap().consumer_output[0].committed_records,
        4
    );
    request(&cluster, ConsumerRequest::Commit { id });

    let to = ReadFrom::Offset(Offset(2));
    let seek = |index| {
        let partition = Some(("orders".to_owned(), PartitionIndex(index)));
        cluster.link.run(Command::Consumer(ConsumerRequest::Seek {
            id,
            partition,
            to,
        }))
    };
    assert!(seek(1).is_err());
    seek(0).unwrap();
    eventually("two records again", || {
        (cluster.snapshot().unwrap().consumers[0].records == 6).then_some(())
    });
    cluster.link.run(Command::StopConsumer { id }).unwrap();

    let expected = [
        "assigned orders-0",
        r#"0 o-1 {"customer":{"city":"Oslo"}}"#,
        r#"1 o-2 {"customer":{"city":"Oslo"}}"#,
        r#"2 o-3 {"customer":{"city":"Rome"}}"#,
        "3 o-4 ",
        "committed orders-0 at 4",
        "nothing new to commit",
        "seek to offset 2 in orders-0",
        r#"2 o-3 {"customer":{"city":"Rome"}}"#,
        "3 o-4 ",
        "revoked orders-0",
        "stopped",
    ];
    let mut lines = lines_until(&cluster, "stopped");
    lines.retain(|line| !line.starts_with("rebalance: "));
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, start) in lines.iter().zip(expected) {
        assert!(line.starts_with(start), "{lines:#?}");
    }
    assert!(lines[4].contains("cannot be decoded"), "{}", lines[4]);
}
