//! Readers stay within their memory budget, whatever the number of partitions and the compression.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

use klar_base::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId};
use klar_client::ProducerRecord;
use klar_client::budget::{DECODED_BYTES, WAITING_BYTES};
use klar_cluster::Cluster;
use klar_cluster::clients::{
    BatchLimit, ClientDriver, StampedBatchWriter, TopicRangeReader, WritePath,
};
use klar_connection::{ClusterAccess, parse_addresses};
use klar_model::{
    BrowseQuery, BrowseState, Compression, Isolation, RecordSelection, SearchAction, SearchRequest,
    SearchSlot,
};
use tokio::runtime::{Builder, LocalOptions};

use crate::steady::steady_cluster;

/// Recent, so that retention deletes nothing.
static START_MS: LazyLock<i64> = LazyLock::new(|| UNIX_EPOCH.elapsed().unwrap().as_millis() as i64);

/// A topic `t` with one batch in each partition. The timestamps go round the partitions, so that a merge needs all.
#[derive(Clone, Copy)]
struct InterleavedTopic {
    partitions: i32,
    records: i64,
    value_bytes: usize,
    compression: Compression,
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = Builder::new_current_thread();
    let runtime = runtime.enable_all().build_local(LocalOptions::default());
    runtime.unwrap().block_on(work)
}

fn driver(cluster: &Cluster) -> ClientDriver {
    let servers = parse_addresses(cluster.bootstrap()).unwrap();
    ClientDriver::for_access(ClusterAccess::plain(servers))
}

impl InterleavedTopic {
    fn total(self) -> i64 {
        self.records * i64::from(self.partitions)
    }

    fn start(self) -> Cluster {
        let cluster = steady_cluster(1);
        cluster.create_topic("t", self.partitions).unwrap();
        block_on(async {
            let identity = (ProducerId(7), ProducerEpoch(0));
            let mut writer = StampedBatchWriter::new(
                driver(&cluster),
                (WritePath::Copy, "test"),
                identity,
                Some(self.compression),
            );
            for partition in 0..self.partitions {
                let record = |offset| ProducerRecord {
                    key: Some(format!("{offset}").into_bytes()),
                    value: Some(vec![b'x'; self.value_bytes]),
                    timestamp_ms: Some(
                        *START_MS + offset * i64::from(self.partitions) + i64::from(partition),
                    ),
                    ..ProducerRecord::default()
                };
                let records: Vec<_> = (0..self.records).map(record).collect();
                let target = ("t", PartitionIndex(partition));
                writer.send(target, BatchLimit(None), &[], 0, &records);
                writer.next_delivery().await.report.outcome.unwrap();
            }
        });
        cluster
    }

    /// Checks that every record comes once and in time order, and returns the most bytes that were buffered.
    fn read_merged(self) -> usize {
        let cluster = self.start();
        let span = |index| (PartitionIndex(index), (Offset(0), Offset(self.records)));
        let spans: BTreeMap<_, _> = (0..self.partitions).map(span).collect();

        block_on(async {
            let isolation = Isolation::ReadCommitted;
            let mut reader =
                TopicRangeReader::new(driver(&cluster), "test", ("t", spans), isolation);
            let (mut count, mut peak_bytes) = (0, 0);
            while reader.wait(|_| {}).await.unwrap() {
                peak_bytes = peak_bytes.max(reader.buffered_bytes());
                while let Some((_, record)) = reader.next() {
                    assert_eq!(record.timestamp_ms, Some(*START_MS + count));
                    assert_eq!(record.value.unwrap().len(), self.value_bytes);
                    count += 1;
                }
            }
            assert_eq!((count, reader.deleted()), (self.total(), 0));
            peak_bytes
        })
    }
}

#[test]
fn a_merge_of_more_than_the_budget_is_complete_and_in_order() {
    for (partitions, records, value_bytes, compression, limit) in [
        // The batches expand, and are decoded in steps.
        (100, 90, 10_000, Compression::Zstd, DECODED_BYTES),
        // The batches exceed the budget, and are fetched again.
        (
            150,
            60,
            10_000,
            Compression::None,
            WAITING_BYTES + DECODED_BYTES,
        ),
        // The records exceed a partition's share, and are decoded when they are due.
        (40, 2, 2_000_000, Compression::Zstd, DECODED_BYTES),
    ] {
        let topic = InterleavedTopic {
            partitions,
            records,
            value_bytes,
            compression,
        };
        assert!(topic.read_merged() <= limit, "{partitions} partitions");
    }
}

/// The first windows have 32,000 rows, of which the search keeps only a part.
#[test]
fn a_search_from_the_newest_record_reads_again_what_it_could_not_hold() {
    let topic = InterleavedTopic {
        partitions: 500,
        records: 64,
        value_bytes: 1,
        compression: Compression::None,
    };
    let cluster = topic.start();

    for latest_per_key in [false, true] {
        let query = BrowseQuery {
            topic: "t".into(),
            limit: 5_000,
            ..BrowseQuery::default()
        };
        let mut request = SearchRequest::new(query);
        if latest_per_key {
            request.selection = RecordSelection::LatestPerKey;
        }
        let mut command = request.into_command();
        let mut next_ms = *START_MS + topic.total();
        while next_ms > *START_MS {
            cluster.run(command).unwrap();
            let page = klar_testing::eventually("the next page is full", || {
                let search = cluster.snapshot().unwrap().browse.clone()?;
                let is_new = search.rows.first()?.timestamp_ms == next_ms - 1;
                (is_new && search.state != BrowseState::Running).then_some(search)
            });
            for row in page.rows.iter() {
                next_ms -= 1;
                assert_eq!(row.timestamp_ms, next_ms);
            }
            assert_eq!(page.scanned, topic.total() as u64);
            command = SearchAction::Continue.command(SearchSlot::Table);
        }
    }
}

/// The partitions have more rows than their shares of the memory hold, so each is suspended and read again.
#[test]
fn a_search_from_the_earliest_record_lists_every_page_in_time_order() {
    let topic = InterleavedTopic {
        partitions: 300,
        records: 100,
        value_bytes: 1,
        compression: Compression::None,
    };
    let cluster = topic.start();
    let mut command = SearchRequest::new(BrowseQuery {
        topic: "t".into(),
        from: klar_model::BrowseFrom::Earliest,
        limit: 5_000,
        ..BrowseQuery::default()
    })
    .into_command();

    let mut next_ms = *START_MS;
    while next_ms < *START_MS + topic.total() {
        cluster.run(command).unwrap();
        let page = klar_testing::eventually("the next page is full", || {
            let search = cluster.snapshot().unwrap().browse.clone()?;
            let is_new = search.rows.first()?.timestamp_ms == next_ms;
            (is_new && search.state != BrowseState::Running).then_some(search)
        });
        for row in &page.rows {
            assert_eq!(row.timestamp_ms, next_ms);
            next_ms += 1;
        }
        command = SearchAction::Continue.command(SearchSlot::Table);
    }
}
