//! Starting klar's own share consumers, and telling them what to do.

use egui_kittest::kittest::{NodeT, Queryable};
use klar_model::*;

use super::scenario::{self, GROUP, TOPIC};
use super::{alter, check_screen, click, click_containing, on_tab, open, state};
use crate::context::state::{SelectedItem, ShareGroupTab, UiState, ViewKey};
use crate::features::consume::form::ConsumerKind;
use crate::features::consume::state::{ConsumeState, consume_from};
use crate::tests::harness::type_over;
use crate::tests::remote::confirmation::confirm;

fn new_share_group(state: &mut UiState) {
    consume_from(state, TOPIC);
    state.features.get_mut::<ConsumeState>().form.kind = ConsumerKind::Share;
}

#[test]
fn the_panel_and_the_inspector_are_legible_across_themes_and_sizes() {
    let fixture = scenario::mailers();
    check_screen("share-consume", &fixture, new_share_group);
    check_screen("share-running", &fixture, |state| {
        state.go_to(ViewKey::Flow);
        state.select(SelectedItem::Consumer(1));
    });
    check_screen("share-consumer", &fixture, |state| {
        state.open_group(GROUP);
        state.select(SelectedItem::Member(
            GROUP.into(),
            scenario::member_id("klar-consumer-2"),
        ));
    });
}

#[test]
fn a_member_is_added_from_the_page() {
    let fixture = scenario::mailers();
    let mut window = open(&fixture, on_tab(ShareGroupTab::Records));
    click(&mut window, "Add a member");
    assert!(window.query_by_label("Start at the first record").is_none());
    click(&mut window, "Consumer settings");
    let field = "Processing time in milliseconds";
    type_over(&mut window, field, "soon");
    let start = window.get_by_label("Start consuming");
    assert!(start.accesskit_node().is_disabled());
    type_over(&mut window, field, "1,000");
    click(&mut window, "In a group");
    window.get_by_label("Group: mailers is a share group");
    click(&mut window, "Share group");
    click(&mut window, "Start consuming");
    assert_eq!(fixture.commands(), [], "an application is a member");
    confirm(&mut window, GROUP);
    let plan = scenario::plan(ShareBehaviour::Accept);
    let members = 1;
    let start = Command::share(ShareCommand::StartConsumers { plan, members });
    assert_eq!(fixture.commands(), [start]);
}

#[test]
fn a_new_group_can_be_made_to_start_at_the_first_record() {
    let fixture = scenario::mailers();
    fixture.edit(|snapshot| snapshot.share_groups.clear());
    let mut window = open(&fixture, new_share_group);
    window.get_by_label_contains("a new share group starts at the end of the log");
    type_over(&mut window, "Group id", GROUP);
    click(&mut window, "Start at the first record");
    let earliest = alter("share.auto.offset.reset", Some("earliest"));
    assert_eq!(fixture.commands(), [earliest]);
    let confirmation = "The group will start at the first record.";
    assert!(window.query_by_label(confirmation).is_none());
    fixture.edit(|snapshot| {
        snapshot.share_groups.clear();
        let (id, result) = (CommandId(1), Ok(CommandSuccess::default()));
        snapshot.outcomes.push(CommandOutcome::new(id, result));
    });
    window.run();
    window.get_by_label(confirmation);
    type_over(&mut window, "Group id", "others");
    window.get_by_label("Start at the first record");
}

#[test]
fn a_click_on_a_member_offers_what_it_can_do() {
    let fixture = scenario::mailers();
    let mut window = open(&fixture, on_tab(ShareGroupTab::Records));
    click_containing(&mut window, "python app: working");
    assert!(window.query_by_label_contains("Accept, ").is_none());
    click_containing(&mut window, "klar-consumer-1: working");
    for label in ["Accept", "Release", "Reject", "Hang"] {
        click(&mut window, &format!("{label}, consumer 1"));
    }
    fixture.edit(|snapshot| snapshot.share_consumers[0].plan.behaviour = ShareBehaviour::Hang);
    click(&mut window, "Back to work, consumer 1");
    click(&mut window, "Crash consumer 1");
    click(&mut window, "Stop consumer 1");
    let acknowledge = |how| Command::share(ShareCommand::Acknowledge { id: 1, how });
    let behave = |behaviour| Command::share(ShareCommand::SetBehaviour { id: 1, behaviour });
    let expected = [
        acknowledge(AcknowledgeType::Accept),
        acknowledge(AcknowledgeType::Release),
        acknowledge(AcknowledgeType::Reject),
        behave(ShareBehaviour::Hang),
        behave(ShareBehaviour::Manual),
        Command::CrashConsumer { id: 1 },
        Command::StopConsumer { id: 1 },
    ];
    assert_eq!(fixture.commands(), expected);
}

#[test]
fn an_application_lists_share_consumers_and_a_crashed_one_can_be_restarted() {
    let fixture = scenario::mailers();
    fixture.edit(|snapshot| snapshot.share_consumers[1].state = ConsumerState::Crashed);
    let mut window = open(&fixture, |state| {
        state.show_in_flow(SelectedItem::Application(format!("group:{GROUP}")));
    });
    click(&mut window, "Consumer 2, crashed");
    assert!(window.query_by_label("Accept, consumer 2").is_none());
    click(&mut window, "Restart consumer 2");
    confirm(&mut window, GROUP);
    let plan = scenario::plan(ShareBehaviour::Hang);
    let members = 1;
    let start = Command::share(ShareCommand::StartConsumers { plan, members });
    assert_eq!(fixture.commands(), [start]);
    state(&mut window).dialog = None;
    state(&mut window).open_group(GROUP);
    window.run();
    window.get_by_label("klar-consumer-2: crashed");
}
