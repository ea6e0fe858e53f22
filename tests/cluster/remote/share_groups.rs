//! The share groups of klar's own brokers, read and changed as those of a remote cluster.

use klar::Cluster;
use klar::cluster::ClusterConfig;
use klar::ids::{Offset, PartitionIndex};
use klar::source::SnapshotSource as _;
use klar_model::*;

use super::harness::groups;
use super::outside::open;
use crate::share_groups::SETTINGS;

fn start_cluster() -> Cluster {
    let settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = ClusterConfig {
        brokers: Some(1),
        durability: Durability::Memory,
        settings: settings.into(),
        ..ClusterConfig::temporary()
    };
    let cluster = Cluster::start(config).unwrap();
    cluster.create_topic("jobs", 1).unwrap();
    for key in ["a", "b", "c"] {
        cluster.produce("jobs", key, "v").unwrap();
    }
    cluster
}

#[test]
fn a_remote_share_group_is_shown_and_changed_only_while_unlocked() {
    let cluster = start_cluster();
    let watcher = open(cluster.bootstrap());
    let group = || "workers".to_owned();
    let plan = ShareConsumerPlan {
        group: group(),
        topics: vec!["jobs".into()],
        behaviour: ShareBehaviour::Manual,
        ..ShareConsumerPlan::default()
    };
    let commands = [
        ShareCommand::AlterGroup {
            group: group(),
            configs: vec![("share.delivery.count.limit".into(), Some("3".into()))],
        },
        ShareCommand::ResetOffsets {
            group: group(),
            offsets: vec![("jobs".into(), PartitionIndex(0), Offset(1))],
        },
        ShareCommand::StartConsumers { plan, members: 1 },
    ]
    .map(Command::share);
    for command in &commands {
        assert_eq!(watcher.run(command.clone()).unwrap_err().name, "LOCKED");
    }
    watcher.run(Command::Unlock { minutes: 30 }).unwrap();
    watcher.0.set_sight(groups(&["workers"]));
    for command in commands {
        watcher.run(command).unwrap();
    }
    watcher.until("the consumer holds a record", |seen| {
        seen.share_consumers.iter().any(|one| one.held_count == 1)
    });
    let how = AcknowledgeType::Accept;
    let accept = Command::share(ShareCommand::Acknowledge { id: 1, how });
    watcher.run(accept).unwrap();

    let seen = watcher.until("it shows what the brokers know", |seen| {
        let inside = cluster.snapshot().unwrap();
        let both = seen
            .share_group("workers")
            .zip(inside.share_group("workers"));
        both.is_some_and(|(seen, inside)| {
            let progress = seen.partitions.first();
            (&seen.state, &seen.members) == (&inside.state, &inside.members)
                && (seen.coordinator, &seen.settings) == (inside.coordinator, &inside.settings)
                && progress.is_some_and(|one| {
                    (one.start_offset, one.reported_lag) == (Some(Offset(2)), Some(1))
                })
        })
    });
    assert!(seen.groups.is_empty(), "it is no consumer group");
    assert_eq!(seen.remote.as_ref().unwrap().described, ["workers"]);
    assert_eq!(seen.share_groups[0].members.len(), 1);

    // Locking stops klar's consumer, which leaves the group.
    watcher.run(Command::Unlock { minutes: 0 }).unwrap();
    watcher.until("the group is empty", |seen| {
        seen.share_groups.iter().any(|one| one.state == "Empty")
    });
    cluster
        .run(Command::DeleteGroup { group: group() })
        .unwrap();
    watcher.run(Command::Unlock { minutes: 30 }).unwrap();
    let name = "other".into();
    // Any write makes the survey list the groups again.
    watcher
        .run(Command::DeleteGroup { group: name })
        .unwrap_err();
    watcher.until("the group is gone", |seen| seen.share_groups.is_empty());
}
