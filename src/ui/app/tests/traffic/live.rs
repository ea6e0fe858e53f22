//! The Traffic view on a real cluster.

use egui_kittest::kittest::Queryable;
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::*;

use super::state;
use crate::context::state::ViewKey;
use crate::features::traffic::state::open_request;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{SIZES, save_screenshot};
use crate::tests::values::create_topic;

#[test]
fn a_refused_write_is_listed_and_explained_and_a_record_finds_its_request() {
    let mut live = ClusterWindow::open(1);
    live.wait_until("a controller", |snapshot| snapshot.controller.is_some());
    state(&mut live.window).go_to(ViewKey::Traffic);
    live.send(create_topic("orders", 1, 1, &[]));
    let rule = InjectionRule::error("NOT_ENOUGH_REPLICAS").api("Produce");
    live.send(Command::Inject(Box::new(rule.times(1))));
    live.wait_until("the topic and the rule", |snapshot| {
        snapshot.topic("orders").is_some() && !snapshot.injections.is_empty()
    });
    live.send(Command::write_raw(ProducerPlan {
        name: "checkout".into(),
        topic: "orders".into(),
        key: None,
        value: Some("bike".into()),
        headers: Vec::new(),
        settings: ProducerSettings {
            acks: Acks::All,
            idempotence: true,
            ..ProducerSettings::default()
        },
        rate: 100.0,
        count: Some(1),
    }));
    live.wait_for_text("ok · 1 record");
    let row = "NOT_ENOUGH_REPLICAS (injected)";
    live.window.get_by_label_contains(row).click_accesskit();
    live.wait_for_text("What the client did next");
    live.wait_for_text("error_code, 19 NOT_ENOUGH_REPLICAS");
    save_screenshot(&mut live.window, "traffic-real-error", true, SIZES[0]);

    open_request(
        state(&mut live.window),
        RequestSelection::WriterOf {
            topic: "orders".into(),
            partition: PartitionIndex(0),
            offset: Offset(0),
        },
    );
    live.wait_for_text("orders-0@0");
    save_screenshot(&mut live.window, "traffic-real", true, SIZES[0]);
    live.close();
}
