//! Recorded systems for the Flow view: a shop with three mistakes, and services that are blocked in three ways.

use std::sync::{Arc, LazyLock};

use klar_diagnosis::health::HealthReport;
use klar_diagnosis::problems::DiagnosisScope;
use klar_model::{ClusterSnapshot, Command, ConnectionSnapshot, ProduceOne, TopicActivity};
use klar_query::format;

use crate::tests::fixture::Fixture;
use crate::tests::services::ReadPattern::{Behind, FromEnd, Stuck};
use crate::tests::services::WritePattern::{Once, Steadily, TooLarge};
use crate::tests::services::{ServiceCluster, ServicePlan};
use crate::tests::shop::{COMPLETED, DEAD_LETTERS, ORDERS, PRODUCTS, REQUESTED, SHIPMENTS};

pub const MISSPELT: &str = "com.acme.shop.payment.completed.v1";

/// The shop, and what happens to it in this order.
pub struct ShopSnapshots {
    pub at_first: ClusterSnapshot,
    pub with_accounting: ClusterSnapshot,
    pub with_probe: ClusterSnapshot,
    pub with_record_by_hand: ClusterSnapshot,
}

pub static SHOP: LazyLock<ShopSnapshots> = LazyLock::new(|| {
    let mut shop = start_shop("flow-shop");
    let at_first = shop.wait_until("three mistakes", |now| {
        let mistakes = ["blocked at", "began at the end", "waits for a missing"];
        let is_quiet = |topic| rate_of(now, topic) == 0.0;
        mistakes.iter().all(|label| has_problem(now, label))
            && [DEAD_LETTERS, PRODUCTS].into_iter().all(is_quiet)
            && lag_of(now, "order-service") == 0
    });

    shop.start(ServicePlan::new("accounting").reads(COMPLETED, Behind(0)));
    let with_accounting = shop.wait_until("accounting", |now| is_connected(now, "accounting"));

    shop.start(ServicePlan::new("probe").looks_up("refunds"));
    let with_probe = shop.wait_until("the probe", |now| is_connected(now, "probe"));

    let record = ProduceOne {
        topic: ORDERS.into(),
        value: Some(b"{}".to_vec()),
        ..ProduceOne::default()
    };
    shop.cluster.run(Command::write_raw(record)).unwrap();
    let with_record_by_hand = shop.wait_until("klar's producer", |now| {
        let mut own = now.connections.iter().filter(|connection| connection.own);
        own.any(|connection| !connection.contact.activity.produced.is_empty())
    });

    ShopSnapshots {
        at_first,
        with_accounting,
        with_probe,
        with_record_by_hand,
    }
});

fn start_shop(recording: &str) -> ServiceCluster {
    let topics = [
        ORDERS,
        DEAD_LETTERS,
        COMPLETED,
        REQUESTED,
        PRODUCTS,
        SHIPMENTS,
    ];
    let mut shop = ServiceCluster::new(recording, &topics);
    for service in [
        ServicePlan::new("web")
            .writes(ORDERS, Steadily)
            .writes(PRODUCTS, Once(7)),
        ServicePlan::new("order-service")
            .reads(ORDERS, Behind(0))
            .writes(REQUESTED, Steadily)
            .writes(DEAD_LETTERS, Once(1)),
        ServicePlan::new("payment-service")
            .reads(REQUESTED, Behind(0))
            .writes(COMPLETED, Steadily),
        ServicePlan::new("shipping-service")
            .reads(COMPLETED, Behind(70))
            .writes(SHIPMENTS, Steadily),
        ServicePlan::new("analytics").reads(ORDERS, Stuck),
        ServicePlan::new("catalog").reads(PRODUCTS, FromEnd),
        ServicePlan::new("mailer").reads(MISSPELT, Behind(0)),
    ] {
        shop.start(service);
    }
    shop
}

pub fn show(snapshot: &ClusterSnapshot) -> Fixture {
    Fixture::recorded(snapshot.clone()).with_steady_writes()
}

pub fn shop() -> Fixture {
    show(&SHOP.at_first)
}

/// The shop after three scripts have run, of which the last was refused.
pub fn shop_after_scripts() -> Fixture {
    static SNAPSHOT: LazyLock<ClusterSnapshot> = LazyLock::new(|| {
        let mut shop = start_shop("flow-scripts");
        shop.start(ServicePlan::script("seed.py").writes(ORDERS, Once(1)));
        shop.start(ServicePlan::script("backfill.py").writes(ORDERS, Once(1)));
        shop.start(ServicePlan::script("upload.py").writes(ORDERS, TooLarge));
        shop.wait_until("their ends", |now| {
            let ended = now.gone.iter().filter_map(ConnectionSnapshot::program);
            ended.filter(|program| program.ends_with(".py")).count() == 3
        })
    });
    show(&SNAPSHOT)
}

/// A refused producer, a client that cannot reach the brokers, and a listener that is stuck on one of its retry topics.
pub fn blocked_services() -> Fixture {
    static SNAPSHOT: LazyLock<ClusterSnapshot> = LazyLock::new(|| {
        let [first, second, last] = ["mails-retry-2000", "mails-retry-4000", "mails-retry-8000"];
        let topics = ["images", "mails", first, second, last];
        let mut system = ServiceCluster::new("flow-blocked", &topics);

        let mut mailer = ServicePlan::new("mailer").reads("mails", Behind(0));
        for (topic, how) in [(first, Behind(0)), (second, Behind(0)), (last, Stuck)] {
            mailer = mailer.reads(topic, how).writes(topic, Steadily);
        }
        system.start(ServicePlan::new("web").writes("mails", Steadily));
        system.start(ServicePlan::new("uploader").writes("images", TooLarge));
        system.start(ServicePlan::new("reports"));
        system.start(mailer);
        let mut snapshot = system.wait_until("a blockage", |now| has_problem(now, "blocked at"));

        // The broker has only one listener, which the other services need.
        let mut connections = snapshot.connections.iter_mut();
        let reports = connections.find(|connection| connection.program() == Some("reports"));
        let told = reports.unwrap().contact.told.as_mut().unwrap();
        Arc::make_mut(told).addresses[0].1 = "kafka:9092".into();
        snapshot
    });
    show(&SNAPSHOT)
}

fn has_problem(snapshot: &ClusterSnapshot, label: &str) -> bool {
    let report = HealthReport::of(snapshot, snapshot.time, DiagnosisScope::External);
    let mut problems = report.problems.iter();
    problems.any(|problem| problem.label.starts_with(label))
}

fn is_connected(snapshot: &ClusterSnapshot, program: &str) -> bool {
    let mut connections = snapshot.connections.iter();
    connections.any(|connection| connection.program() == Some(program))
}

/// What the only producer of a topic has written.
pub fn writes_to<'a>(snapshot: &'a ClusterSnapshot, topic: &str) -> &'a TopicActivity {
    let connections = snapshot.connections.iter();
    let mut writes = connections.flat_map(|connection| &connection.contact.activity.produced);
    writes.find(|written| *written.topic == *topic).unwrap()
}

fn rate_of(snapshot: &ClusterSnapshot, topic: &str) -> f64 {
    writes_to(snapshot, topic).rate(snapshot.time)
}

pub fn lag_of(snapshot: &ClusterSnapshot, group: &str) -> i64 {
    let offsets = snapshot.group(group).unwrap().offsets.iter();
    let lags = offsets.map(|offset| {
        let log = snapshot.partition(&offset.topic, offset.partition).unwrap();
        log.high_watermark - offset.committed
    });
    lags.sum()
}

/// When a topic of the shop got its last record, such as `11.2 s ago`.
pub fn last_write_text(topic: &str) -> String {
    let shop = &SHOP.at_first;
    format::ago(shop.time, writes_to(shop, topic).last_record.unwrap())
}
