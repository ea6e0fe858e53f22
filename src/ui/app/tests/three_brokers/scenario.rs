//! A recorded shop on three brokers, of which the second was killed a few seconds ago. Broker 1 lags in `orders-1`, and
//! broker 3 is out of sync in `payments-0`. `clicks` has one replica of each partition.

use std::sync::{Arc, LazyLock};

use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time};
use klar_cluster::ClusterConfig;
use klar_diagnosis::faults::format_elapsed;
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::tests::fixture::{Fixture, key_at};
use crate::tests::services::{ServiceCluster, ServicePlan};
use crate::tests::test_cluster::TestCluster;

pub const DEAD: BrokerId = BrokerId(2);
const INVENTORY: &str = "inventory-changes-from-all-warehouses";

/// Each topic with its partitions, its replicas, and the records of each partition before the failure.
const TOPICS: [(&str, i32, i16, i64); 4] = [
    ("clicks", 12, 1, 60),
    (INVENTORY, 1, 3, 60),
    ("orders", 3, 3, 1_000),
    ("payments", 2, 3, 100),
];

struct FailureSnapshots {
    before: Arc<ClusterSnapshot>,
    after: ClusterSnapshot,
}

static SNAPSHOTS: LazyLock<FailureSnapshots> = LazyLock::new(|| {
    let mut shop = ServiceCluster::on(start_cluster());
    shop.start(ServicePlan::new("checkout"));
    let cluster = &shop.cluster;

    outrun_follower(cluster, "payments", 0, "broker-3", 30);
    let before = cluster.skip_until("a smaller ISR", |now| {
        log(now, "payments", 0).isr.len() == 2
    });

    cluster.kill(DEAD).unwrap();
    cluster.skip_until("the failover", |now| {
        log(now, "orders", 1).leader == Some(BrokerId(3))
    });
    (0..3).for_each(|index| write(cluster, "orders", index, 50, Acks::All));
    write(cluster, INVENTORY, 0, 20, Acks::All);

    cluster.source.set_focus(focus(&cluster.snapshot()));
    outrun_follower(cluster, "orders", 1, "broker-1", 3);
    let mut after = shop.wait_until("the lag, the files and the records", |now| {
        let replica = |broker| log(now, "orders", 1).replica(broker).unwrap();
        replica(BrokerId(1)).caught_up_ms > Some(1_500)
            && replica(DEAD).from_files
            && now.record_fields.is_some()
    });

    // A note on a record that was sent by hand would replace the report of the failover.
    after.topic_events.clear();

    // Without the rules, the followers are slow for a reason that klar does not know.
    after.injections.clear();
    after.events.retain(|event| {
        use EventKind::{InjectionAdded, InjectionFired};
        !matches!(event.kind, InjectionAdded { .. } | InjectionFired { .. })
    });
    FailureSnapshots { before, after }
});

fn start_cluster() -> TestCluster {
    let settings = [
        // Broker 3 is the controller, and the leaders of each topic are 1, 2 and 3 in turn.
        ("klar.fixed.leaders", "true"),
        ("broker.session.timeout.ms", "9000"),
        ("replica.lag.time.max.ms", "10000"),
    ];
    let config = ClusterConfig {
        brokers: Some(3),
        settings: settings
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
        ..ClusterConfig::temporary()
    };
    let cluster = TestCluster::shared("killed-broker", config);

    for (name, partitions, replication_factor, records) in TOPICS {
        let min_in_sync = replication_factor.min(2).to_string();
        let create = Command::CreateTopic {
            name: name.into(),
            partitions,
            replication_factor,
            configs: vec![("min.insync.replicas".into(), min_in_sync)],
        };
        cluster.run(create).unwrap();
        (0..partitions).for_each(|index| write(&cluster, name, index, records, Acks::All));
    }

    // The first group creates `__consumer_offsets`.
    let group = || "setup".to_owned();
    let offsets = vec![("orders".into(), PartitionIndex(0), Offset(0))];
    cluster
        .run(Command::CommitOffsets {
            group: group(),
            offsets,
        })
        .unwrap();
    cluster
        .run(Command::DeleteGroup { group: group() })
        .unwrap();
    cluster.wait_until_in_sync().unwrap();
    cluster
}

fn log<'a>(snapshot: &'a ClusterSnapshot, topic: &str, index: i32) -> &'a PartitionSnapshot {
    snapshot.partition(topic, PartitionIndex(index)).unwrap()
}

fn write(cluster: &TestCluster, topic: &str, index: i32, count: i64, acks: Acks) {
    let partition = PartitionIndex(index);
    let record = |number| ProduceOne {
        topic: topic.into(),
        key: key_at(partition, Offset(number), 3).map(Vec::from),
        value: Some(format!(r#"{{"order":{number}}}"#).into()),
        settings: ProducerSettings {
            acks,
            idempotence: acks == Acks::All,
            partition: PartitionBy::Fixed(partition),
            ..ProducerSettings::default()
        },
        ..ProduceOne::default()
    };

    cluster.call(&format!("write {count} to {topic}-{index}"), |real| {
        for number in 0..count {
            real.run(Command::write_raw(record(number))).unwrap();
        }
    });
}

/// Makes a follower's fetches of one partition fail, and writes records that it then lacks.
fn outrun_follower(cluster: &TestCluster, topic: &str, index: i32, follower: &str, count: i64) {
    let rule = InjectionRule::error("REPLICA_NOT_AVAILABLE").api("Fetch");
    let rule = rule.client(follower).topic(topic).partition(index);
    cluster.run(Command::Inject(Box::new(rule))).unwrap();

    // A fetch session names the partition again only after it has had a record.
    write(cluster, topic, index, 1, Acks::Leader);
    cluster.skip_until("a failed fetch", |now| {
        now.injections.iter().all(|rule| rule.hits > 0)
    });
    write(cluster, topic, index, count, Acks::Leader);
}

/// The newest records of every partition, and the whole record at offset 900 of `orders-0`.
fn focus(snapshot: &ClusterSnapshot) -> SnapshotFocus {
    // Records that are still to come need room too.
    let earlier = i64::from(PREVIEWED_CELLS) - 4;
    let lanes = TOPICS.map(|(name, ..)| {
        let logs = snapshot.topic(name).unwrap().partitions.iter();
        let ranges = logs.map(|log| (log.index, log.log_end + -earlier, PREVIEWED_CELLS));
        LaneFocus {
            topic: name.into(),
            ranges: ranges.collect(),
        }
    });

    SnapshotFocus {
        lanes: lanes.into(),
        record: Some(RecordAddress {
            topic: "orders".into(),
            partition: PartitionIndex(0),
            offset: Offset(900),
        }),
        ..SnapshotFocus::default()
    }
}

/// All three brokers are running.
pub fn before_failure() -> &'static ClusterSnapshot {
    &SNAPSHOTS.before
}

pub fn after_failure() -> &'static ClusterSnapshot {
    &SNAPSHOTS.after
}

/// The recorded first broker under any id, with the start time and the log size of a fixture's broker.
pub fn running_broker(of_fixture: &BrokerSnapshot, id: i32) -> BrokerSnapshot {
    let mut broker = before_failure().brokers[0].clone();
    broker.id = BrokerId(id);
    broker.registration.as_mut().unwrap().broker = broker.id;
    broker.port = 9091 + u16::try_from(id).unwrap();
    broker.started = of_fixture.started;
    broker.log_bytes = of_fixture.log_bytes;

    // A fixture has few enough settings for all of them to be on the screen.
    broker
        .settings
        .retain(|(name, ..)| of_fixture.setting(name).is_some());
    broker
}

pub fn shop() -> Fixture {
    Fixture::recorded(after_failure().clone()).with_steady_writes()
}

/// Like [`shop`], with a further change.
pub fn shop_with(change: impl Fn(&mut ClusterSnapshot) + 'static) -> Fixture {
    let fixture = shop();
    fixture.edit(change);
    fixture
}

/// Removes the other topics, and their events.
pub fn keep_only_topic(snapshot: &mut ClusterSnapshot, name: &str) {
    snapshot.topics.retain(|topic| topic.name == name);
    snapshot
        .events
        .retain(|event| event.kind.topic().is_none_or(|(topic, _)| topic == name));
}

/// `orders-1`, which broker 3 has taken over.
pub fn moved_partition() -> &'static PartitionSnapshot {
    log(after_failure(), "orders", 1)
}

/// How long `orders-1` had no leader, such as `3.0 s`.
pub fn outage_text() -> String {
    let time_of = |test: fn(&EventKind) -> bool| -> Time {
        let mut events = after_failure().events.iter();
        events.find(|event| test(&event.kind)).unwrap().time
    };
    let killed = time_of(|kind| matches!(kind, EventKind::BrokerKilled { .. }));
    let elected = time_of(
        |kind| matches!(kind, EventKind::LeaderElected { topic, from: Some(DEAD), .. } if topic == "orders"),
    );
    format_elapsed(elected.since_us(killed))
}
