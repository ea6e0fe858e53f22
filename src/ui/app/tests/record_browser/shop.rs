//! A recorded cluster whose topic `orders` has Avro records. The real filter searches the rows that it has returned.

use std::sync::{Arc, LazyLock};

use klar_base::ids::{Offset, PartitionIndex, Time, murmur2};
use klar_decode::{
    FilterVerdict, RecordDecoder, RecordEncoder, RecordFilter, SchemaLookup, SearchScope,
};
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::tests::activity::{entry_of, set_entries};
use crate::tests::fixture::{Fixture, NOW_MS, input_of};
use crate::tests::test_cluster::{TestCluster, in_memory};
use crate::tests::values::create_topic;

pub const ORDER_SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "string"},
    {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID", "SHIPPED", "REFUNDED"]}},
    {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
    {"name": "placed", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "customer", "type": {"type": "record", "name": "Customer", "fields": [
        {"name": "name", "type": "string"}, {"name": "city", "type": "string"}]}},
    {"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
        {"name": "sku", "type": "string"}, {"name": "quantity", "type": "int"}]}}},
    {"name": "coupon", "type": ["null", "string"], "default": null}]}"#;
const TOPICS: [&str; 3] = ["orders", "payments", "shipments"];
pub const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
/// The number of orders. The newest is number 0.
pub const ORDERS: usize = 120;
/// The order whose schema is not in the registry.
pub const UNDECODABLE: usize = 9;

pub fn order_id(nth: usize) -> String {
    format!("o-{}", 90_412 - nth * 311)
}

pub fn order_json(nth: usize) -> String {
    let status = ["NEW", "REFUNDED", "PAID", "SHIPPED", "PAID"][nth % 5];
    let name = ["Ola Moen", "Eva Lund", "Ada Berg", "Jon Lie", "Mia Dahl"][nth * 3 % 5];
    let city = ["Oslo", "Bergen"][nth % 2];
    let items = vec![r#"{"sku":"bike-17","quantity":2}"#; 1 + nth % 3].join(",");
    format!(
        r#"{{"id":"{}","status":"{status}","total":{}.90,"placed":"2026-11-21T22:16:{:02}.118Z",
            "customer":{{"name":"{name}","city":"{city}"}},"items":[{items}],"coupon":null}}"#,
        order_id(nth),
        19 + nth * 115 % 800,
        59 - nth % 60,
    )
}

pub fn order_schema() -> ResolvedSchema {
    let root = SchemaSource {
        text: ORDER_SCHEMA.into(),
        ..SchemaSource::default()
    };
    ResolvedSchema {
        id: Some(4),
        versions: vec![("orders-value".into(), 3)],
        bundle: SchemaBundle {
            root,
            dependencies: Vec::new(),
        },
    }
}

/// The partition and offset of an order.
pub fn place_of(nth: usize) -> (PartitionIndex, Offset) {
    let offset = Offset(((ORDERS - 1 - nth) / 6) as i64);
    (PartitionIndex(nth as i32 % 6), offset)
}

fn timestamp_of(nth: usize) -> i64 {
    NOW_MS - 2_061 * nth as i64
}

struct RecordedShop {
    snapshot: ClusterSnapshot,
    orders: Vec<Arc<BrowseRow>>,
    /// The records of order 2 in all topics, oldest first.
    followed: Vec<Arc<BrowseRow>>,
    /// A snapshot for each record that the tests open.
    opened: Vec<(RecordAddress, Arc<ClusterSnapshot>)>,
}

static SHOP: LazyLock<RecordedShop> = LazyLock::new(|| {
    let cluster = start_shop();
    let take = |what: &str, test: &dyn Fn(&ClusterSnapshot) -> bool| {
        let source = &cluster.source;
        source.capture(what, |real| real.wait_until(what, test).unwrap())
    };

    let ranges = (0..6).map(|index| (PartitionIndex(index), Offset(0), PREVIEWED_CELLS));
    cluster.source.set_focus(SnapshotFocus {
        lanes: vec![LaneFocus {
            topic: "orders".into(),
            ranges: ranges.collect(),
        }],
        ..SnapshotFocus::default()
    });
    let mut snapshot = Arc::unwrap_or_clone(take("the lanes", &|now| now.lanes.len() == 6));
    // The tests name the orders' times, as the window shows them on the same day.
    snapshot.time = Time::from_ms(NOW_MS);
    // The window remembers its place only in a cluster that lasts, and such a cluster cannot be recorded.
    snapshot.data_dir = Some("/home/ada/.local/share/klar".into());
    snapshot.durability = Durability::Os;

    let [orders, payments, shipments] = TOPICS.map(|topic| {
        let request = SearchRequest::new(BrowseQuery {
            topic: topic.into(),
            limit: MAX_BROWSE_ROWS,
            ..BrowseQuery::default()
        });
        cluster.run(request.into_command()).unwrap();
        let found = take("the rows", &|now| {
            let search = now.browse.as_deref();
            search.is_some_and(|it| it.query.topic == topic && it.state == BrowseState::Complete)
        });
        found.browse.as_ref().unwrap().rows.clone()
    });
    let followed = TOPICS
        .into_iter()
        .zip([&orders[2], &payments[0], &shipments[0]]);
    let followed = followed.map(|(topic, row)| {
        let topic = Some(topic.into());
        Arc::new(BrowseRow {
            topic,
            ..BrowseRow::clone(row)
        })
    });

    let opened = [0, 1, 2, 3, UNDECODABLE, 98, 100].map(|nth| ("orders", &orders[nth]));
    let opened = opened.into_iter().chain([("payments", &payments[0])]);
    let opened = opened.map(|(topic, row)| {
        let address = RecordAddress {
            topic: topic.into(),
            partition: row.partition,
            offset: row.offset,
        };
        cluster.source.set_focus(SnapshotFocus {
            record: Some(address.clone()),
            ..SnapshotFocus::default()
        });
        let found = take("the record", &|now| {
            let fields = now.record_fields.as_deref();
            fields.is_some_and(|it| (it.partition, it.offset) == (row.partition, row.offset))
        });
        (address, found)
    });

    RecordedShop {
        snapshot,
        followed: followed.collect(),
        opened: opened.collect(),
        orders,
    }
});

fn start_shop() -> TestCluster {
    let cluster = TestCluster::shared("avro-shop", in_memory(1, klar_testing::steady_settings()));
    for topic in TOPICS {
        let command = create_topic(topic, 6, 1, &[("retention.ms", "-1")]);
        cluster.run(command).unwrap();
    }

    // The order's schema becomes version 3, with the id 4.
    cluster.start_registry().unwrap();
    for (subject, text) in [
        ("customer-id", r#""string""#.to_owned()),
        ("orders-value", ORDER_SCHEMA.replace("coupon", "note")),
        ("orders-value", ORDER_SCHEMA.replace("coupon", "voucher")),
        ("orders-value", ORDER_SCHEMA.to_owned()),
    ] {
        let subject = subject.into();
        let schema = SchemaSource {
            text: text.into(),
            ..SchemaSource::default()
        };
        let command = RegistryCommand::Register { subject, schema };
        cluster.run(Command::Registry(command)).unwrap();
    }

    cluster.call("write the records", |real| {
        for record in records() {
            real.run(Command::write_raw(record)).unwrap();
        }
    });
    for (group, offset) in [("archive", Offset(7)), ("billing", Offset(20))] {
        let offsets = (0..6).map(|index| ("orders".into(), PartitionIndex(index), offset));
        let group = group.into();
        let offsets = offsets.collect();
        cluster
            .run(Command::CommitOffsets { group, offsets })
            .unwrap();
    }
    cluster
}

/// All orders, the oldest first, and then the payment and the shipment of order 2.
fn records() -> Vec<ProduceOne> {
    let trace = format!("00-{TRACE_ID}-00f067aa0ba902b7-01");
    let record = |topic: &str, nth, key: &str, value| ProduceOne {
        topic: topic.into(),
        key: Some(key.into()),
        value: Some(value),
        headers: vec![("traceparent".into(), Some(trace.clone().into()))],
        timestamp_ms: Some(timestamp_of(nth)),
        settings: ProducerSettings {
            partition: PartitionBy::Fixed(place_of(nth).0),
            ..ProducerSettings::default()
        },
    };

    let encoder = RecordEncoder::new(&order_schema(), None).unwrap();
    let orders = (0..ORDERS).rev().map(|nth| {
        let mut value = encoder.encode(order_json(nth).as_bytes()).unwrap();
        if nth == UNDECODABLE {
            value[4] = 41;
        }
        record("orders", nth, &order_id(nth), value)
    });

    let id = order_id(2);
    let payment =
        format!(r#"{{"provider":"visa","amount":249.90,"currency":"NOK","order":"{id}"}}"#);
    let shipment = format!("shipped {id} from Oslo");
    let others = [
        record("payments", 1, "pay-77", payment.into()),
        record("shipments", 0, "van-3", shipment.into()),
    ];
    orders.chain(others).collect()
}

fn decoder(topic: &str) -> RecordDecoder {
    let mut decoder = RecordDecoder::new(topic, TopicFormats::default());
    let lookup = |id| SchemaLookup::in_topic(SchemaQuery::Id(id), topic, RecordPart::Value);
    decoder.provide(lookup(4), Ok(Arc::new(order_schema())));
    let missing = "schema id 41 is not in the registry";
    decoder.provide(lookup(41), Err(missing.into()));
    decoder
}

fn search(browse: &mut BrowseSnapshot, rows: &[Arc<BrowseRow>]) {
    let filter = RecordFilter::parse(&browse.query.filter, SearchScope::default()).unwrap();
    let mut decoder = decoder("orders");
    browse.rows.clear();
    for row in rows {
        match decoder.matches(&filter, &input_of(row)).unwrap() {
            FilterVerdict::Match => browse.rows.push(Arc::clone(row)),
            FilterVerdict::NoMatch => {}
            FilterVerdict::Undecodable => browse.undecodable += 1,
            FilterVerdict::Failed(why) => browse.filter_error = Some(why),
        }
    }
    browse.scanned = ORDERS as u64;
    browse.of = ORDERS as u64;
    browse.elapsed_ms = 412;
    browse.state = match browse.query.from {
        BrowseFrom::LiveTail => BrowseState::Running,
        _ => BrowseState::Complete,
    };
}

pub fn avro_shop() -> Fixture {
    let fixture = Fixture::recorded(SHOP.snapshot.clone());
    let source = fixture.clone();
    fixture.edit(move |snapshot| {
        if let Some(browse) = snapshot.browse.as_mut().map(Arc::make_mut)
            && browse.query.topic == "orders"
        {
            search(browse, &SHOP.orders);
        }
        set_entries(snapshot, SHOP.followed.iter().map(entry_of));

        if let Some(wanted) = source.focus().record {
            let found = SHOP.opened.iter().find(|(address, _)| *address == wanted);
            let (_, found) = found.unwrap_or_else(|| panic!("{wanted:?} is not recorded"));
            snapshot.record.clone_from(&found.record);
            snapshot.record_fields.clone_from(&found.record_fields);
        }
    });
    fixture
}

/// The partition and offset of a row of [`rows_with`].
pub fn place_of_row(nth: usize) -> (PartitionIndex, Offset) {
    (PartitionIndex(nth as i32 % 6), Offset(27_551 - nth as i64))
}

/// The `nth` newest record of a search.
fn row(decoder: &mut RecordDecoder, nth: usize, key: &str, value: Vec<u8>) -> Arc<BrowseRow> {
    let (partition, offset) = place_of_row(nth);
    let mut row = BrowseRow {
        partition,
        offset,
        timestamp_ms: timestamp_of(nth),
        key: Some(key.into()),
        key_len: key.len() as u64,
        key_hash: Some(murmur2(key.as_bytes())),
        value_len: value.len() as u64,
        value: Some(value),
        headers: 1,
        ..BrowseRow::default()
    };
    row.decoded = Some(
        decoder
            .decode(&input_of(&row), FieldTreeLimit::ROW)
            .unwrap(),
    );
    Arc::new(row)
}

/// Rows whose values are this JSON or text, by their position.
pub fn rows_with(count: usize, value: impl Fn(usize) -> String) -> Vec<Arc<BrowseRow>> {
    let mut decoder = decoder("orders");
    let rows = (0..count).map(|nth| row(&mut decoder, nth, &format!("k{nth}"), value(nth).into()));
    rows.collect()
}

/// Makes every search find these rows, and go on running.
pub fn set_rows(fixture: &Fixture, rows: Vec<Arc<BrowseRow>>) {
    fixture.edit(move |snapshot| {
        if let Some(browse) = snapshot.browse.as_mut().map(Arc::make_mut) {
            (browse.rows, browse.state) = (rows.clone(), BrowseState::Running);
        }
    });
}
