//! The *What if…* menu: its offers, its line below the diagram, and where it is unavailable.

use egui_kittest::kittest::Queryable;
use klar_app::context::state::ViewKey;
use klar_app::features::lessons;
use klar_app::features::lessons::state::begin_lesson;
use klar_source::SnapshotSource as _;
use klar_testing::steady_settings;

use crate::failover_story::LiveWindow;
use crate::harness::{SIZES, a_second_later, is_disabled, open};
use crate::three_brokers;
use crate::values::create_topic;

const MENU: &str = "What if…";

fn click(live: &mut LiveWindow, label: &str) {
    live.wait_for_window(label, |window| window.query_by_label(label).is_some());
    live.window.get_by_label(label).click_accesskit();
    live.window.run_steps(2);
}

#[test]
fn a_question_loads_the_demo_moves_nothing_and_asks_before_it_affects_others() {
    let mut live = LiveWindow::with_settings(3, steady_settings());
    live.send(create_topic("payroll", 1, 3, &[]));
    live.wait_until("the user's topic", |now| now.topic("payroll").is_some());
    live.window.state_mut().state_mut().go_to(ViewKey::Cluster);

    click(&mut live, MENU);
    click(&mut live, "What if one customer is huge?");
    click(&mut live, "Load the connected cars");
    live.wait_for_text("watch them all go to positions-1");

    // The next question puts this one back, and then waits for consent.
    click(&mut live, MENU);
    click(&mut live, "What if the leader dies?");
    live.wait_for_text("Besides the demo, this may affect 1 topic.");
    let now = live.source.latest();
    assert_eq!(
        now.producers
            .iter()
            .filter(|producer| producer.running)
            .count(),
        2
    );
    assert!(now.brokers.iter().all(|broker| broker.is_in_use()));

    let kill = live.window.get_by_label("Kill broker 3").rect();
    click(&mut live, "Cancel");
    assert!(live.window.query_by_label("Go ahead").is_none());
    assert_eq!(live.window.get_by_label("Kill broker 3").rect(), kill);
    live.close();
}

#[test]
fn the_menu_says_why_it_is_unavailable_during_a_lesson() {
    let fixture = three_brokers::shop();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        begin_lesson(state, &lessons::state::find("Failover").unwrap());
        state.go_to(ViewKey::Cluster);
    });
    a_second_later(&mut window);
    window.get_by_label(MENU).click();
    window.run_steps(3);

    window.get_by_label("An experiment is using the cluster. Leave it first.");
    assert!(is_disabled(&window, "What if a rack fails?"));
}
