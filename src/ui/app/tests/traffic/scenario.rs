//! A recorded cluster with a producer and a consumer, each of which meets a fault. Its requests are repeated with new ids
//! and times, so that a test decides which rows the list has in each frame.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_model::*;
use klar_source::SnapshotSource as _;
use klar_testing::steady_settings;

use crate::tests::fixture::Fixture;
use crate::tests::test_cluster::{TestCluster, in_memory};

/// The id of a Produce request that failed, and of its retry, which wrote `orders-1` from [`FIRST_WRITTEN`] on.
pub const FAILED: TraceId = TraceId(53);
pub const RETRY: TraceId = TraceId(55);
pub const FIRST_WRITTEN: Offset = Offset(0);

const START_FILE: &str = r#"topic = [{ name = "orders", partitions = 3 }]
    producer = [{ topic = "orders", key = "ana", value = "paid", rate = 20 }]
    consumer = [{ group = "billing", topic = "orders" }]"#;

struct RecordedTraffic {
    snapshot: Arc<ClusterSnapshot>,
    failed: Arc<RequestDetail>,
    retry: Arc<RequestDetail>,
    /// One request of each API and result.
    kinds: Vec<Arc<RequestDetail>>,
}

static TRAFFIC: LazyLock<RecordedTraffic> = LazyLock::new(|| {
    let cluster = TestCluster::shared("traffic", in_memory(3, steady_settings()));
    start_clients(&cluster);

    let rows = &watch(&cluster, true, None).requests;
    let select = |selected| {
        watch(&cluster, true, Some(selected))
            .selected
            .clone()
            .unwrap()
    };
    let is_refused = |row: &&Arc<TracedRequest>| row.api == "Produce" && row.has_failed();
    let failed = select(RequestSelection::Id(
        rows.iter().find(is_refused).unwrap().id,
    ));
    let retry = select(writer_of(FIRST_WRITTEN));

    let mut seen = BTreeSet::new();
    let kinds = rows.iter().filter(|row| {
        let result = (row.errors.len(), row.has_failed(), row.folded.is_some());
        seen.insert((row.api.clone(), result))
    });
    let kinds = kinds
        .map(|row| select(RequestSelection::Id(row.id)))
        .collect();

    cluster.source.set_focus(SnapshotFocus {
        record: Some(RecordAddress {
            topic: "orders".into(),
            partition: PartitionIndex(1),
            offset: FIRST_WRITTEN,
        }),
        ..SnapshotFocus::default()
    });
    RecordedTraffic {
        snapshot: cluster.wait_until("the record", |now| now.record_fields.is_some()),
        failed,
        retry,
        kinds,
    }
});

fn start_clients(cluster: &TestCluster) {
    watch(cluster, false, None);
    for rule in [
        // Several records gather for the first batch.
        InjectionRule::delay(Duration::from_millis(300)).api("InitProducerId"),
        InjectionRule::error("NOT_LEADER_OR_FOLLOWER").api("Produce"),
        InjectionRule::drop_response().api("OffsetCommit"),
    ] {
        cluster
            .run(Command::Inject(Box::new(rule.times(1))))
            .unwrap();
    }

    let name = "test".into();
    let text = START_FILE.into();
    let from = StartFrom::Text { name, text };
    cluster.run(Command::ApplyStart { from }).unwrap();
    cluster.wait_until("two seconds of records", |now| {
        now.consumers.iter().any(|consumer| consumer.records > 40)
    });
}

fn watch(
    cluster: &TestCluster,
    is_paused: bool,
    selected: Option<RequestSelection>,
) -> Arc<TrafficPage> {
    let wanted = TrafficQuery {
        is_paused,
        selected,
        ..TrafficQuery::default()
    };
    let query = Some(wanted.clone());
    cluster
        .run(Command::Traffic(TrafficCommand::Watch { query }))
        .unwrap();
    cluster.eventually("the page", |now| {
        let (query, page) = now.traffic.as_ref()?.view.as_ref()?;
        (*query == wanted).then(|| Arc::clone(page))
    })
}

pub fn writer_of(offset: Offset) -> RequestSelection {
    RequestSelection::WriterOf {
        topic: "orders".into(),
        partition: PartitionIndex(1),
        offset,
    }
}

fn recorded(id: u64) -> &'static RequestDetail {
    match TraceId(id) {
        FAILED => &TRAFFIC.failed,
        RETRY => &TRAFFIC.retry,
        _ => &TRAFFIC.kinds[id as usize % TRAFFIC.kinds.len()],
    }
}

pub fn request(id: u64) -> TracedRequest {
    TracedRequest {
        id: TraceId(id),
        time: TRAFFIC.snapshot.wall_time().plus_ms(id as i64 * 7 - 1_000),
        ..TracedRequest::clone(&recorded(id).summary)
    }
}

pub fn detail(summary: TracedRequest) -> RequestDetail {
    let mut detail = recorded(summary.id.0).clone();
    let reactions = detail
        .explanation
        .iter_mut()
        .flat_map(|one| &mut one.reactions);
    for reaction in reactions.filter(|one| one.request == TRAFFIC.retry.summary.id) {
        reaction.request = RETRY;
    }
    detail.summary = Arc::new(summary);
    detail
}

fn page(query: &TrafficQuery, buffer: &[TracedRequest]) -> TrafficPage {
    let filter = &query.filter;
    let matches = buffer.iter().filter(|request| {
        (!filter.only_failed || request.has_failed())
            && filter.client.iter().all(|id| *id == request.client_id)
    });
    let selected = query.selected.as_ref().and_then(|selected| match selected {
        RequestSelection::Id(id) => Some(*id),
        RequestSelection::WriterOf { offset, .. } => (*offset == FIRST_WRITTEN).then_some(RETRY),
    });
    let selected = buffer.iter().find(|request| Some(request.id) == selected);
    TrafficPage {
        requests: matches.cloned().map(Arc::new).collect(),
        selected: selected.cloned().map(detail).map(Arc::new),
        counts: TrafficCounts {
            kept: buffer.len() as u64,
            evicted: buffer.first().map_or(0, |first| first.id.0 - 1),
            skipped: 0,
        },
        ..TrafficPage::default()
    }
}

/// Makes a fixture answer the watched query from a buffer of requests.
pub fn serve(fixture: &Fixture, buffer: impl Fn(Time) -> Vec<TracedRequest> + 'static) {
    let source = fixture.clone();
    fixture.edit(move |snapshot| {
        let view = source.watched_traffic().map(|query| {
            let page = Arc::new(page(&query, &buffer(snapshot.time)));
            (query, page)
        });
        Arc::make_mut(snapshot.traffic.as_mut().unwrap()).view = view;
    });
}

pub fn serve_ids(fixture: &Fixture, ids: RangeInclusive<u64>) {
    serve(fixture, move |_| ids.clone().map(request).collect());
}

/// The cluster, with the requests 1 to 60.
pub fn shop() -> Fixture {
    // The inspector searches the requests only for a record whose timeline was evicted.
    let fixture = Fixture::recorded(ClusterSnapshot {
        record_timelines: Default::default(),
        ..ClusterSnapshot::clone(&TRAFFIC.snapshot)
    });
    serve_ids(&fixture, 1..=60);
    fixture
}
