//! The advice about a consumer that reads only some partitions, and problems that are marked as intended.

use super::*;

/// A consumer without a group has one connection for each of these partitions of three.
fn reading(partitions: &[i32]) -> ClusterSnapshot {
    let mut snapshot = system("payments");
    let logs = &mut Arc::make_mut(&mut snapshot.topics[0]).partitions;
    *logs = Vec::from_iter((0..3).map(|index| PartitionSnapshot {
        index: PartitionIndex(index),
        ..logs[0].clone()
    }));
    snapshot.groups.clear();
    snapshot.connections = Vec::from_iter((1..).zip(partitions).map(|(id, index)| {
        let mut connection = connection(id);
        connection.client_id = "billing".into();
        let activity = &mut connection.contact.activity;
        activity.groups.clear();
        activity.on_fetched(NOW, &"payments".into(), 5);
        activity.on_sent("payments", PartitionIndex(*index), Offset(0)..Offset(5));
        connection
    }));
    snapshot
}

#[test]
fn reading_only_some_partitions_is_advice_once_every_fetch_is_known() {
    let problem = only(&reading(&[0, 2]));
    assert_eq!(
        (problem.severity, &*problem.title),
        (ProblemSeverity::Advice, "billing reads 2 of 3 partitions")
    );
    assert_eq!(
        problem.text,
        "It fetches only partitions 0 and 2 of payments, and no group assigns it others."
    );
    assert_healthy(&reading(&[0, 1, 2]));

    let edits: [fn(&mut ConnectionSnapshot); 3] = [
        |starting| starting.since = ago(1),
        |waiting| waiting.contact.activity.fetched.clear(),
        |member| member.contact.asked[0].api = "JoinGroup".into(),
    ];
    for edit in edits {
        let mut snapshot = reading(&[0, 2]);
        edit(&mut snapshot.connections[1]);
        assert!(!ids(&snapshot).contains(&problem.id));
    }
}
