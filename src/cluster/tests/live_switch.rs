//! A search keeps its rows when Live is switched on and off, without a gap and without a duplicate.

use std::ops::Range;

use klar_cluster::Cluster;
use klar_model::*;

use crate::steady::steady_cluster;

fn cluster_with(numbers: Range<u32>) -> Cluster {
    let cluster = steady_cluster(1);
    cluster.create_topic("a", 3).unwrap();
    write(&cluster, numbers);
    cluster
}

fn write(cluster: &Cluster, numbers: Range<u32>) {
    for number in numbers {
        cluster.produce("a", number.to_string(), "v").unwrap();
    }
}

fn search(cluster: &Cluster, from: BrowseFrom) {
    let query = BrowseQuery {
        topic: "a".into(),
        from,
        limit: 10,
        ..BrowseQuery::default()
    };
    let mut request = SearchRequest::new(query);
    request.resume = true;
    let command = request.into_command();
    cluster.run(command).unwrap();
}

/// Waits until the search is in this state with this many rows, and returns their sorted keys.
#[track_caller]
fn keys(cluster: &Cluster, state: BrowseState, count: usize) -> Vec<u32> {
    let search = klar_testing::eventually("the rows are there", || {
        let search = cluster.snapshot().unwrap().browse.clone();
        search.filter(|search| search.state == state && search.rows.len() == count)
    });

    let key = |row: &BrowseRow| {
        String::from_utf8_lossy(row.key.as_ref().unwrap())
            .parse()
            .unwrap()
    };
    let mut keys: Vec<u32> = search.rows.iter().map(|row| key(row)).collect();
    keys.sort_unstable();
    keys
}

#[test]
fn live_keeps_a_page_and_older_records_follow_it() {
    let cluster = cluster_with(0..15);
    search(&cluster, BrowseFrom::Newest);
    let mut expected = keys(&cluster, BrowseState::LimitReached, 10);

    // Some records are written while Live is off, and some while it is on.
    for (before, during) in [(15..18, 18..20), (20..24, 24..25)] {
        expected.extend(before.start..during.end);
        write(&cluster, before);
        search(&cluster, BrowseFrom::LiveTail);
        write(&cluster, during);
        assert_eq!(
            keys(&cluster, BrowseState::Running, expected.len()),
            expected
        );

        search(&cluster, BrowseFrom::Newest);
        assert_eq!(
            keys(&cluster, BrowseState::LimitReached, expected.len()),
            expected
        );
    }

    write(&cluster, 25..27);
    cluster
        .run(SearchAction::Continue.command(SearchSlot::Table))
        .unwrap();
    assert_eq!(
        keys(&cluster, BrowseState::Complete, 25),
        Vec::from_iter(0..25)
    );
    search(&cluster, BrowseFrom::LiveTail);
    assert_eq!(
        keys(&cluster, BrowseState::Running, 27),
        Vec::from_iter(0..27)
    );
}

#[test]
fn live_reads_on_after_a_search_from_the_start() {
    let cluster = cluster_with(0..15);
    search(&cluster, BrowseFrom::Earliest);
    keys(&cluster, BrowseState::LimitReached, 10);

    search(&cluster, BrowseFrom::LiveTail);
    assert_eq!(
        keys(&cluster, BrowseState::Running, 15),
        Vec::from_iter(0..15)
    );
    search(&cluster, BrowseFrom::Newest);
    assert_eq!(
        keys(&cluster, BrowseState::Complete, 15),
        Vec::from_iter(0..15)
    );
}
