//! Tests the link from a record to the request that wrote it, on a real broker.

use egui_kittest::kittest::Queryable;
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{
    ClusterSnapshot, Command, PartitionBy, ProduceOne, ProducerSettings, TracedRequest,
    TrafficCommand, TrafficPage, TrafficQuery,
};
use klar_source::SnapshotSource as _;

use super::state;
use crate::context::state::{SelectedItem, TopicTab, ViewKey};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{SIZES, save_screenshot};

const TOPIC: &str = "orders";

fn execute(live: &mut ClusterWindow, command: Command) {
    let id = live.source.send(command).unwrap();
    live.wait_until("the command", |now| {
        let outcome = now.outcome(id);
        let failure = outcome.and_then(|outcome| outcome.result.as_ref().err());
        assert_eq!(failure, None);
        outcome.is_some()
    });
}

/// Writes the record with this offset, and waits until its request has been traced.
fn produce(live: &mut ClusterWindow, offset: i64) {
    let record = ProduceOne {
        topic: TOPIC.to_owned(),
        value: Some(b"tea".to_vec()),
        settings: ProducerSettings {
            partition: PartitionBy::Fixed(PartitionIndex(0)),
            ..ProducerSettings::default()
        },
        ..ProduceOne::default()
    };
    let watch = |query| Command::Traffic(TrafficCommand::Watch { query });
    execute(live, watch(Some(TrafficQuery::default())));
    execute(live, Command::write_raw(record));
    live.wait_until("the traced request", |now| {
        let mut requests = watched_page(now)
            .into_iter()
            .flat_map(|page| &page.requests);
        requests.any(|request| has_written(request, offset))
    });
    execute(live, watch(None));
}

fn has_written(request: &TracedRequest, offset: i64) -> bool {
    let mut partitions = request.partitions.iter();
    request.api == "Produce"
        && partitions.any(|one| one.offsets == Some(Offset(offset)..Offset(offset + 1)))
}

fn watched_page(now: &ClusterSnapshot) -> Option<&TrafficPage> {
    let (_, page) = now.traffic.as_ref()?.view.as_ref()?;
    Some(page)
}

#[test]
fn a_record_names_its_client_and_leads_to_its_request_while_that_is_kept() {
    let mut live = ClusterWindow::open(1);
    live.wait_until("a controller", |snapshot| snapshot.controller.is_some());
    produce(&mut live, 0);
    execute(&mut live, Command::Traffic(TrafficCommand::Clear));
    produce(&mut live, 1);
    let inspect = |live: &mut ClusterWindow, offset| {
        let state = state(&mut live.window);
        state.open_tab(TOPIC, TopicTab::Records);
        let offset = Offset(offset);
        state.select(SelectedItem::Record(
            TOPIC.into(),
            PartitionIndex(0),
            offset,
        ));
    };

    inspect(&mut live, 0);
    live.wait_until("the record's times", |now| {
        let mut timelines = now.record_timelines.iter();
        timelines.any(|timeline| timeline.appended.and(timeline.replicated).is_some())
    });
    live.wait_for_text("Written by klar-produce.");
    live.click("Journey");
    live.wait_for_text("Create time");
    assert!(live.window.query_by_label("0.0 ms").is_none());
    assert!(live.window.query_by_label_contains("is unknown").is_none());
    live.window.get_by_label("klar-produce");
    assert!(live.window.query_by_label("show the request").is_none());

    inspect(&mut live, 1);
    live.wait_for_text("show the request");
    live.window.get_by_label("klar-produce");
    live.wait_until("the end of the watch", |now| watched_page(now).is_none());
    save_screenshot(&mut live.window, "record-writer", true, SIZES[0]);
    live.click("show the request");
    assert_eq!(state(&mut live.window).location.view, ViewKey::Traffic);
    live.wait_until("the request", |now| {
        let selected = watched_page(now).and_then(|page| page.selected.as_ref());
        selected.is_some_and(|detail| has_written(&detail.summary, 1))
    });
    live.close();
}
