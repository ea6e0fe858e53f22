//! What the survey of a [`RemoteSource`] has reported about a recorded shop on four brokers, at each level of detail.
//!
//! Broker 2 is offline, `payments-0` is being moved to it, and the leader of `orders-2` reports no offsets.

use std::sync::{Arc, LazyLock};

use klar_base::ids::{BrokerId, Offset, PartitionIndex, TopicId};
use klar_cluster::sources::{RemoteClusterConfig, RemoteSource};
use klar_connection::ClusterAccess;
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::tests::fixture::Fixture;
use crate::tests::test_cluster::{TestCluster, in_memory};

pub const FIRST: BrokerId = BrokerId(1);
pub const OFFLINE: BrokerId = BrokerId(2);
const SURVEY_CLIENT_ID: &str = "klar-window";

const TOPICS: &str = r#"topic = [
      { name = "orders", partitions = 3, settings = { "retention.ms" = 86400000 } },
      { name = "payments", partitions = 2, replication_factor = 2 },
      { name = "clicks", partitions = 10 },
    ]"#;
const FIRST_RECORDS: &str = r#"producer = [
      { topic = "orders", key = "o-{n}", value = "new", rate = 1000, count = 300 },
      { topic = "payments", key = "p-{n}", value = "paid", rate = 1000, count = 100 },
      { topic = "clicks", key = "c-{n}", value = "/cart", rate = 1000, count = 200 },
    ]"#;
const CLIENTS: &str = r#"group = [
      { name = "audit", at = { orders = "earliest" } },
      { name = "billing", at = { orders = "earliest" } },
      { name = "nightly-reports", at = { payments = 20 } },
    ]
    producer = [{ name = "shop", topic = "orders", key = "o-{n}", value = '{"total": {n}}', rate = 1000, count = 60 }]
    consumer = [
      { group = "billing", topic = "orders", members = 2, client_id_prefix = "c", commit = "never" },
      { group = "billing", topic = "orders", group_instance_id = "static", commit = "never" },
      { group = "audit", topic = "orders", group_protocol = "consumer" },
    ]"#;

struct ShopViews {
    connecting: ClusterSnapshot,
    placement: ClusterSnapshot,
    offsets: ClusterSnapshot,
    sizes: ClusterSnapshot,
    unlocked: ClusterSnapshot,
}

static VIEWS: LazyLock<ShopViews> = LazyLock::new(|| {
    let cluster = start_shop();
    let no_offsets = InjectionRule::error("OFFSET_NOT_AVAILABLE").api("ListOffsets");
    inject(&cluster, no_offsets.topic("orders").partition(2));

    let silence = InjectionRule::no_response().api("Metadata");
    let denial = |api| InjectionRule::error("CLUSTER_AUTHORIZATION_FAILED").api(api);
    let with_fault = |rule, take: &dyn Fn() -> ClusterSnapshot| {
        let id = inject(&cluster, rule);
        let view = take();
        cluster.run(Command::RemoveInjection { id }).unwrap();
        view
    };

    ShopViews {
        connecting: with_fault(silence, &|| survey(&cluster, "nothing", |_| {}, |_| true)),
        placement: with_fault(denial("DescribeQuorum"), &|| {
            survey(&cluster, "the names", search_orders, |now| {
                has_lists(now) && is_withheld(now, FactKind::Quorum)
            })
        }),
        offsets: with_fault(denial("DescribeLogDirs"), &|| {
            survey(&cluster, "the offsets", show_everything, |now| {
                has_details(now, DetailLevel::Offsets) && is_withheld(now, FactKind::LogSizes)
            })
        }),
        sizes: survey(&cluster, "the sizes", show_everything, has_sizes),
        unlocked: survey(&cluster, "five minutes to write", unlock, has_sizes),
    }
});

fn start_shop() -> TestCluster {
    let mut settings = klar_testing::steady_settings();
    // No log is empty, so a size of 0 is always a placeholder.
    settings.retain(|(name, _)| name != "offsets.topic.num.partitions");
    settings.push(("offsets.topic.num.partitions".into(), "1".into()));
    settings.push(("broker.rack".into(), "eu-central-1a".into()));
    let cluster = TestCluster::shared("remote-shop", in_memory(4, settings));

    // The snapshots of these waits are not stored.
    let wait = |what: &str, test: &dyn Fn(&ClusterSnapshot) -> bool| {
        cluster.call(what, |real| drop(real.wait_until(what, test).unwrap()));
    };
    let apply = |clients: &str, records: i64| {
        let name = "test".into();
        let text = format!("{TOPICS}\n{clients}");
        let from = StartFrom::Text { name, text };
        cluster.run(Command::ApplyStart { from }).unwrap();
        wait("the records", &|now| {
            let own = now.topics.iter().filter(|topic| !topic.internal);
            let logs = own.flat_map(|topic| &topic.partitions);
            logs.map(|log| log.high_watermark.0).sum::<i64>() == records
        });
    };
    let move_payments = |brokers: &[i32]| Command::MoveReplicas {
        topic: "payments".into(),
        partition: PartitionIndex(0),
        brokers: brokers.iter().copied().map(BrokerId).collect(),
    };

    apply(FIRST_RECORDS, 600);
    cluster.run(Command::empty("orders", None)).unwrap();
    apply(CLIENTS, 660);

    cluster.run(move_payments(&[1, 3])).unwrap();
    wait("the first move", &|now| {
        let log = now.partition("payments", PartitionIndex(0));
        log.is_some_and(|log| !log.is_reassigning() && log.replica(OFFLINE).is_none())
    });
    let broker = OFFLINE;
    cluster.run(Command::StopBroker { broker }).unwrap();
    cluster.run(move_payments(&[1, 3, 2])).unwrap();
    wait("new leaders, and four members", &|now| {
        let stable = now.groups.iter().filter(|group| group.is_stable());
        stable.map(|group| group.members.len()).sum::<usize>() == 4
            && now.partitions().all(|log| !log.isr.contains(&OFFLINE))
    });
    cluster
}

fn inject(cluster: &TestCluster, rule: InjectionRule) -> Option<u64> {
    let command = Command::Inject(Box::new(rule.client(SURVEY_CLIENT_ID)));
    cluster.run(command).unwrap().injection
}

/// Opens the cluster as a remote one, asks what a window would, and returns the first snapshot that is complete.
pub fn survey(
    cluster: &TestCluster,
    what: &str,
    ask: impl FnOnce(&RemoteSource),
    is_complete: impl Fn(&ClusterSnapshot) -> bool,
) -> ClusterSnapshot {
    let view = cluster.source.capture(what, |real| {
        let config = RemoteClusterConfig {
            name: "shop-eu".into(),
            marked: true,
            access: ClusterAccess::open(Some(real.bootstrap()), None).unwrap(),
            intended_file: None,
        };
        let source = RemoteSource::open(config).unwrap();
        ask(&source);

        klar_testing::eventually_ok(what, || match source.latest() {
            now if is_complete(&now) => Ok(now),
            now => Err(serde_json::to_string(&now).unwrap()),
        })
    });
    Arc::unwrap_or_clone(view)
}

fn search_orders(source: &RemoteSource) {
    let request = SearchRequest::new(BrowseQuery {
        topic: "orders".into(),
        limit: MAX_BROWSE_ROWS,
        ..BrowseQuery::default()
    });
    source.send(Command::Search(Box::new(request))).unwrap();
}

fn show_everything(source: &RemoteSource) {
    let topics = ["__consumer_offsets", "clicks", "orders", "payments"];
    let groups = ["audit", "billing", "nightly-reports"];
    source.set_sight(VisibleRows {
        topics: topics.map(String::from).into(),
        groups: groups.map(String::from).into(),
        settings: true,
        sizes: true,
        quorum: true,
        moves: true,
        transactions: true,
    });

    let ranges = [0, 1, 2].map(|index| (PartitionIndex(index), Offset(90), PREVIEWED_CELLS));
    source.set_focus(SnapshotFocus {
        lanes: vec![LaneFocus {
            topic: "orders".into(),
            ranges: ranges.into(),
        }],
        ..SnapshotFocus::default()
    });
    search_orders(source);
}

fn unlock(source: &RemoteSource) {
    source.send(Command::Unlock { minutes: 5 }).unwrap();
    show_everything(source);
}

fn is_withheld(now: &ClusterSnapshot, what: FactKind) -> bool {
    let mut absent = now.remote.iter().flat_map(|remote| &remote.absent);
    absent.any(|fact| fact.what == what)
}

fn has_lists(now: &ClusterSnapshot) -> bool {
    let has_rows = |search: &BrowseSnapshot| search.state == BrowseState::Complete;
    now.groups.len() == 3
        && now.partitions().any(PartitionSnapshot::is_reassigning)
        && now.browse.as_deref().is_some_and(has_rows)
}

fn has_details(now: &ClusterSnapshot, level: DetailLevel) -> bool {
    let unreported = now.partitions().filter(|log| log.reported != level);
    let filled_lanes = now.lanes.iter().filter(|lane| !lane.cells.is_empty());
    let has_settings =
        |broker: &BrokerSnapshot| broker.id == OFFLINE || !broker.settings.is_empty();

    has_lists(now)
        && unreported.count() == 1
        && filled_lanes.count() == 2
        && now.quorum.is_some()
        && now.remote.as_ref().unwrap().described.len() == 3
        && now.topics.iter().all(|topic| !topic.configs.is_empty())
        && now.brokers.iter().all(has_settings)
}

fn has_sizes(now: &ClusterSnapshot) -> bool {
    let mut brokers = now.remote.iter().flat_map(|remote| &remote.brokers);
    has_details(now, DetailLevel::Sizes)
        && brokers.all(|broker| broker.id == OFFLINE || !broker.log_dirs.is_empty())
}

/// The shop, known up to this level. `Placement` lacks the quorum too.
pub fn shop(reported: DetailLevel) -> Fixture {
    let view = match reported {
        DetailLevel::Placement => &VIEWS.placement,
        DetailLevel::Offsets => &VIEWS.offsets,
        DetailLevel::Sizes | DetailLevel::Everything => &VIEWS.sizes,
    };
    Fixture::recorded(view.clone())
}

/// The shop, unlocked for five minutes.
pub fn unlocked() -> Fixture {
    Fixture::recorded(VIEWS.unlocked.clone())
}

/// The shop before its first answer.
pub fn connecting() -> Fixture {
    Fixture::recorded(VIEWS.connecting.clone())
}

/// Changes what the fixture's snapshots say about the connection.
pub fn edit_remote(fixture: &Fixture, change: impl Fn(&mut RemoteSnapshot) + 'static) {
    fixture.add_edit(move |snapshot| change(snapshot.remote.as_mut().unwrap()));
}

/// The shop with 32 copies of a broker, from id 1001 on, and this many copies of `clicks`. The first 40 of those have
/// their sizes, and each snapshot changes them. klar itself runs at most ten brokers.
pub fn large(topics: usize) -> Fixture {
    const IN_VIEW: usize = 40;

    let mut snapshot = VIEWS.sizes.clone();
    for id in (1001..=1032).map(BrokerId) {
        let mut broker = snapshot.brokers[0].clone();
        broker.id = id;
        broker.registration.as_mut().unwrap().broker = id;
        broker.host = format!("b-{id}.shop-production.x7k2qp.c4.kafka.eu-central-1.example.com");
        snapshot.brokers.push(broker);

        let listed = &mut snapshot.remote.as_mut().unwrap().brokers;
        let first = listed[0].clone();
        listed.push(RemoteBroker { id, ..first });
    }

    let ids = snapshot.brokers.iter().map(|broker| broker.id);
    let running = Vec::from_iter(ids.filter(|id| *id != OFFLINE));
    let first_copy = snapshot.topics.len();
    snapshot.topics.extend((0..topics).map(|nth| {
        let view = match nth {
            ..IN_VIEW => &VIEWS.sizes,
            _ => &VIEWS.placement,
        };
        Arc::new(copy_topic(view.topic("clicks").unwrap(), nth, &running))
    }));

    let fixture = Fixture::recorded(snapshot);
    fixture.edit(move |snapshot| {
        for topic in snapshot.topics[first_copy..].iter_mut().take(IN_VIEW) {
            *topic = Arc::new(TopicSnapshot::clone(topic));
        }
    });
    fixture
}

/// Spreads a topic over the running brokers. One partition in twelve keeps a replica on the offline one.
fn copy_topic(original: &TopicSnapshot, nth: usize, running: &[BrokerId]) -> TopicSnapshot {
    let copy_partition = |index: usize| {
        let is_degraded = (nth + index).is_multiple_of(12);
        let mut logs = original.partitions.iter();
        let model = logs.find(|log| log.replica(OFFLINE).is_some() == is_degraded);
        let model = model.unwrap();
        let moved = |id| match model.replicas.iter().position(|old| old.broker == id) {
            Some(place) if id != OFFLINE => running[(nth + index + place) % running.len()],
            _ => id,
        };

        let mut log = model.clone();
        log.index = PartitionIndex(index as i32);
        log.leader = model.leader.map(moved);
        log.isr = model.isr.iter().copied().map(moved).collect();
        for replica in &mut log.replicas {
            replica.broker = moved(replica.broker);
        }
        log
    };

    TopicSnapshot {
        name: format!("team.events-{nth:05}"),
        id: TopicId((nth as u128 + 1).to_le_bytes()),
        configs: Arc::clone(&original.configs),
        partitions: (0..original.partitions.len()).map(copy_partition).collect(),
        ..*original
    }
}
