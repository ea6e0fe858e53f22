//! The cluster's thread feeds the health monitor without a window.

use klar_base::ids::{Offset, PartitionIndex};
use klar_cluster::Cluster;
use klar_model::*;

#[test]
fn an_advance_is_remembered_until_a_reset() {
    let cluster = Cluster::with_brokers(1).unwrap();
    cluster.create_topic("orders", 1).unwrap();
    let reads = ConsumerMode::Group(MemberPlan {
        group: "billing".into(),
        subscription: TopicSubscription::Topics(vec!["orders".into()]),
        protocol: MemberProtocol::Consumer { assignor: None },
        instance: None,
        reset: AutoOffsetReset::Earliest,
        commit: CommitWhen::After,
        max_poll_records: 1,
    });
    let plan = ConsumerPlan { reads, rate: 0.0 };
    cluster
        .run(StartConsumersRequest::new(plan, 1).into_command())
        .unwrap();
    let remembered = |snapshot: &ClusterSnapshot| {
        let memory = &snapshot.health_memory;
        let found = memory.partition("billing", "orders", PartitionIndex(0))?;
        Some((found.committed, found.advanced_at.is_some()))
    };
    cluster
        .wait_until("a sample", |now| remembered(now).is_some())
        .unwrap();

    cluster.produce("orders", "key", "value").unwrap();
    let advanced = Some((Some(Offset(1)), true));
    cluster
        .wait_until("the advance", |now| remembered(now) == advanced)
        .unwrap();

    cluster.reset().unwrap();
    cluster
        .wait_until("an empty memory", |now| now.health_memory.is_empty())
        .unwrap();
}
