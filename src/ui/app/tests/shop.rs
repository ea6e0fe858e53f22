//! A recorded system as people write one: long names with a common prefix, unique keys and default client ids.

use std::sync::LazyLock;

use klar_base::ids::{Offset, PartitionIndex};
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::tests::fixture::Fixture;
use crate::tests::services::{ReadPattern, ServiceCluster, ServicePlan, WritePattern};

pub const ORDERS: &str = "com.acme.shop.orders.created.v1";
pub const DEAD_LETTERS: &str = "com.acme.shop.orders.created.v1.DLT";
pub const REQUESTED: &str = "com.acme.shop.payments.requested.v1";
pub const COMPLETED: &str = "com.acme.shop.payments.completed.v1";
pub const PRODUCTS: &str = "com.acme.shop.products.v1";
pub const SHIPMENTS: &str = "com.acme.shop.shipments.v1";

pub const TOPICS: [&str; 6] = [
    ORDERS,
    DEAD_LETTERS,
    COMPLETED,
    REQUESTED,
    PRODUCTS,
    SHIPMENTS,
];

/// Topics without a namespace, and their numbers of partitions.
const PLAIN_TOPICS: [(&str, i32); 4] = [
    ("orders", 3),
    ("payments", 2),
    ("clicks", 12),
    ("inventory-changes-from-all-warehouses", 1),
];

/// Each group with the topic that it reads and its lag per partition, sorted by name.
pub const GROUPS: [(&str, &str, i64); 6] = [
    ("analytics", ORDERS, 562),
    ("com.acme.shop.fulfilment.order-service", ORDERS, 0),
    ("com.acme.shop.fulfilment.order-service-canary", ORDERS, 14),
    ("com.acme.shop.fulfilment.payment-service", REQUESTED, 0),
    ("com.acme.shop.fulfilment.shipping-service", COMPLETED, 70),
    ("storefront-catalog", PRODUCTS, 0),
];

/// The record of [`ORDERS`] that the snapshot has whole.
pub const RECORD: (PartitionIndex, Offset) = (PartitionIndex(2), Offset(1_207));

static SNAPSHOT: LazyLock<ClusterSnapshot> = LazyLock::new(|| {
    let mut shop = ServiceCluster::new("long-names", &TOPICS);
    for (topic, partitions) in PLAIN_TOPICS {
        shop.cluster.create_topic(topic, partitions).unwrap();
    }
    for topic in ["orders", REQUESTED] {
        let configs = vec![("segment.ms".into(), Some("1000".into()))];
        let name = topic.into();
        shop.cluster
            .run(Command::AlterTopic { name, configs })
            .unwrap();
    }

    let mut web = ServicePlan::new("web");
    for topic in TOPICS.into_iter().chain(PLAIN_TOPICS.map(|(name, _)| name)) {
        let how = match topic {
            DEAD_LETTERS => WritePattern::Once(1),
            PRODUCTS => WritePattern::Once(7),
            _ => WritePattern::Steadily,
        };
        web = web.writes(topic, how);
    }
    shop.start(web);
    for (group, topic, lag) in GROUPS {
        shop.start(ServicePlan::new(group).reads(topic, ReadPattern::Behind(lag)));
    }

    shop.cluster.source.set_focus(focus());
    shop.wait_until("four segments and the records", |now| {
        let has_segments = |topic| now.topic(topic).unwrap().partitions[0].segments.len() >= 4;
        ["orders", REQUESTED].into_iter().all(has_segments)
            && now.record_fields.is_some()
            && now.lanes.len() == 3
    })
});

/// [`RECORD`], and the end of each log around it.
fn focus() -> SnapshotFocus {
    let (partition, offset) = RECORD;
    let ranges = (0..3).map(|index| (PartitionIndex(index), offset + -200, LANE_CELLS));
    SnapshotFocus {
        lanes: vec![LaneFocus {
            topic: ORDERS.into(),
            ranges: ranges.collect(),
        }],
        record: Some(RecordAddress {
            topic: ORDERS.into(),
            partition,
            offset,
        }),
        ..SnapshotFocus::default()
    }
}

pub fn shop() -> Fixture {
    Fixture::recorded(SNAPSHOT.clone()).with_steady_writes()
}
