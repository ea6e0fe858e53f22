//! klar's own files as the cause of a client's errors.

use super::*;

/// A client whose requests for `payments` keep getting this error.
fn refused(api: &str, error: &str, kind: RefusalKind) -> ClusterSnapshot {
    let mut snapshot = system("payments");
    snapshot.groups.clear();
    snapshot.brokers = vec![BrokerSnapshot::running(BrokerId(1))];
    snapshot.connections[0].client_id = "shop".into();

    let activity = &mut snapshot.connections[0].contact.activity;
    activity.groups.clear();
    for seconds in [7, 4, 1] {
        activity.on_refused(RequestRefusal {
            api: api.into(),
            topic: Some("payments".into()),
            error: error.into(),
            kind,
            ..RequestRefusal::at(ago(seconds))
        });
    }
    snapshot
}

fn partition(snapshot: &mut ClusterSnapshot) -> &mut PartitionSnapshot {
    &mut Arc::make_mut(&mut snapshot.topics[0]).partitions[0]
}

/// The only problem, which must also be the one that the client's blocked step refers to.
#[track_caller]
fn blocking_problem(snapshot: &ClusterSnapshot) -> DiagnosedProblem {
    let problem = only(snapshot);
    let report = HealthReport::of(snapshot, NOW, DiagnosisScope::External);
    assert!(!crate::health::steps_of_problem(&report, &problem.id).is_empty());
    problem
}

#[test]
fn a_damaged_batch_is_a_problem_of_the_log_unless_a_replica_replaces_it() {
    let mut snapshot = refused("Fetch", "CORRUPT_MESSAGE", RefusalKind::Final);
    partition(&mut snapshot).replicas[0].log_problem = Some(Arc::new(LogProblem::Damaged {
        offsets: Offset(2)..Offset(5),
        cause: "the batch is cut off".into(),
    }));
    let problem = blocking_problem(&snapshot);
    assert_eq!(problem.kind, "damaged-log");
    assert!(problem.text.contains("offsets 2 to 4 of payments-0"));
    assert!(problem.fix.contains("--partition payments-0 --to-offset 5"));

    let other = ReplicaSnapshot::unknown(BrokerId(2));
    partition(&mut snapshot).replicas.push(other);
    snapshot.brokers.push(BrokerSnapshot {
        state: BrokerState::Killed,
        ..BrokerSnapshot::running(BrokerId(2))
    });
    assert!(only(&snapshot).fix.starts_with("Bring back broker 2."));

    snapshot.brokers[1].state = BrokerState::Running;
    partition(&mut snapshot).isr.push(BrokerId(2));
    assert!(find_storage_problems(&snapshot).is_empty());
    assert!(
        only(&snapshot)
            .fix
            .starts_with("The client is not at fault")
    );
}

#[test]
fn a_corrupt_batch_that_a_client_sends_is_its_own_fault() {
    let snapshot = refused("Produce", "CORRUPT_MESSAGE", RefusalKind::Final);
    assert!(only(&snapshot).fix.contains("correct the call"));
}

#[test]
fn an_unusable_log_or_a_full_disk_explains_refused_writes_until_one_succeeds() {
    let mut snapshot = refused("Produce", "KAFKA_STORAGE_ERROR", RefusalKind::Retriable);
    partition(&mut snapshot).replicas[0].log_problem = Some(Arc::new(LogProblem::Unusable {
        cause: "Writes fail: permission denied.".into(),
    }));
    let problem = blocking_problem(&snapshot);
    assert_eq!(problem.kind, "unusable-log");
    assert!(problem.text.ends_with("permission denied."));

    snapshot.brokers[0].disk_problem = Some("the disk is full; free up space".into());
    let problem = blocking_problem(&snapshot);
    assert_eq!(problem.kind, "unwritable-disk");
    assert_eq!(problem.fix, "On broker 1, the disk is full; free up space.");

    snapshot.brokers[0].disk_problem = None;
    partition(&mut snapshot).replicas[0].log_problem = None;
    snapshot.connections[0].contact.activity.produced = activity("payments");
    assert_healthy(&snapshot);
}
