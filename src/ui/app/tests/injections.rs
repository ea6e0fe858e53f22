//! The dialog "Make requests fail", the display of armed rules in every view, and the Injections tab.

use std::time::Duration;

use egui::{Key, Modifiers, OutputCommand};
use egui_kittest::kittest::Queryable as _;
use klar_base::ids::BrokerId;
use klar_model::{ClusterSnapshot, Command, InjectionRule, InjectionSnapshot, ProducerPlan};
use klar_source::SnapshotSource as _;
use klar_widgets::theme;

use crate::context::state::{DialogKind, TrafficTab, UiState, ViewKey};
use crate::features::traffic::injection_form::{
    CheckedRule, FrequencyChoice, InjectionForm, ctl_arguments,
};
use crate::features::traffic::query::injections::prediction;
use crate::features::traffic::state::open_inject_dialog;
use crate::shell::presenter::toggle_presenter_mode;
use crate::tests::cluster_window::{ClusterWindow, orders_gen};
use crate::tests::fixture::Fixture;
use crate::tests::harness::{
    SIZES, Window, a_second_later, check_themes_and_sizes, is_disabled, open, press_on_view,
    save_and_check, save_screenshot, state, type_over,
};
use crate::tests::lessons::ScriptedCluster;
use crate::tests::values::{create_topic, cut_link};
use crate::tests::{legibility, three_brokers};

const NOT_LEADER: &str = "NOT_LEADER_OR_FOLLOWER";

fn not_leader() -> InjectionRule {
    InjectionRule::error(NOT_LEADER)
        .api("Produce")
        .topic("orders")
}

/// Rule 1 is a preset that has ended, and rule 2 is armed.
fn add_rules(snapshot: &mut ClusterSnapshot) {
    let added_at = snapshot.time.plus_ms(-5_000);
    let mut ended = InjectionSnapshot::new(1, not_leader().times(3), added_at);
    ended.preset = Some("leader-election".into());
    (ended.matches, ended.hits, ended.is_armed) = (3, 3, false);
    let mut armed = InjectionSnapshot::new(2, not_leader().probability(0.1), added_at);
    (armed.matches, armed.hits) = (1_204, 117);
    snapshot.injections = vec![ended, armed];
}

fn with_rules() -> Fixture {
    three_brokers::shop_with(add_rules)
}

fn click(window: &mut Window, label: &str) {
    a_second_later(window);
    window.get_by_label(label).click_accesskit();
    window.run();
}

fn open_dialog(fixture: &Fixture) -> Window {
    open(fixture, SIZES[1], true, |state| {
        state.dialog = Some(DialogKind::Inject)
    })
}

fn inject(rule: InjectionRule) -> Command {
    Command::Inject(Box::new(rule))
}

#[test]
fn the_dialog_fits_every_theme_and_size() {
    let fixture = Fixture::shop();
    check_themes_and_sizes("inject-preset", &fixture, |window| {
        state(window).dialog = Some(DialogKind::Inject);
    });
    check_themes_and_sizes("inject-custom", &fixture, |window| {
        open_inject_dialog(
            state(window),
            &not_leader().client("shop").partition(1).times(3),
        );
        window.run();
        assert!(legibility::is_fully_visible(window, "Arm rule"));
    });
}

#[test]
fn the_buttons_stay_in_the_smallest_window() {
    let size = theme::size::WINDOW_MIN.into();
    let window = open(&Fixture::shop(), size, true, |state| {
        open_inject_dialog(state, &InjectionRule::preset("disk-full").broker(1));
    });
    assert!(window.get_by_label("Arm rule").rect().bottom() < size.y);
}

#[test]
fn the_palette_opens_the_dialog_and_enter_arms_the_first_preset() {
    let fixture = Fixture::shop();
    let mut window = open(&fixture, SIZES[1], true, |state| {
        state.dialog = Some(DialogKind::Palette)
    });
    type_over(
        &mut window,
        "Search topics, groups, brokers and actions",
        "Make requests fail",
    );
    for _ in 0..2 {
        assert_eq!(fixture.commands(), []);
        window.key_press(Key::Enter);
        window.run();
    }
    let first = klar_inject::presets()[0];
    assert_eq!(
        fixture.commands(),
        [inject(InjectionRule::preset(first.name))]
    );
}

#[test]
fn a_custom_fault_fires_once_unless_told_otherwise() {
    let fixture = Fixture::shop();
    let mut window = open_dialog(&fixture);
    click(&mut window, "Custom");
    click(&mut window, "Lost response");
    click(&mut window, "Choose a topic");
    save_screenshot(&mut window, "inject-suggestions", true, SIZES[1]);
    window
        .get_by_role_and_label(egui::Role::Button, "payments")
        .click();
    window.run();
    type_over(&mut window, "Only client", "-my shop");
    window.get_by_label(
        "The next Produce request from -my shop for topic payments will lose the connection after the work is done.",
    );
    window.get_by_label("Copy as command").click_accesskit();
    window.step();
    let client = klar_model::shell_word("-my shop");
    let command = format!(
        "klar ctl inject --drop-response --api=Produce --client={client} --topic=payments --times=1"
    );
    assert_eq!(
        window.output().platform_output.commands,
        [OutputCommand::CopyText(command)]
    );
    click(&mut window, "Arm rule");
    let rule = InjectionRule::drop_response()
        .api("Produce")
        .client("-my shop");
    assert_eq!(
        fixture.commands(),
        [inject(rule.topic("payments").times(1))]
    );
}

#[test]
fn a_rule_that_cannot_be_armed_is_refused_in_place() {
    let fixture = Fixture::shop();
    let mut window = open_dialog(&fixture);
    let misfit = InjectionRule::error("REBALANCE_IN_PROGRESS")
        .api("Produce")
        .times(1);
    open_inject_dialog(state(&mut window), &misfit);
    window.run();
    window.get_by_label(&klar_inject::resolve_rule(&misfit).unwrap_err().sentence());
    assert!(is_disabled(&window, "Arm rule"));

    click(&mut window, "Delay");
    type_over(&mut window, "Delay in milliseconds", "soon");
    window.get_by_label_contains("Delay: \"soon\" is not a number between 1 and");
    window.key_press(Key::Enter);
    window.run();
    assert_eq!(fixture.commands(), []);
}

#[test]
fn choosing_an_api_keeps_only_an_error_that_fits_it() {
    let mut form = InjectionForm::from_rule(&not_leader());
    form.set_api(Some("Fetch"));
    assert_eq!(form.error, NOT_LEADER);
    form.topic.clear();
    for api in klar_inject::selectable_apis() {
        form.set_api(Some(api.name()));
        let has_errors = !klar_inject::possible_errors(api).is_empty();
        assert_eq!(form.checked_rule().is_ok(), has_errors, "{api:?}");
    }
}

#[test]
fn the_form_returns_the_rule_that_it_was_filled_from_and_says_what_it_does() {
    let commit = InjectionRule::disconnect()
        .api("OffsetCommit")
        .group("billing");
    let end = InjectionRule::no_response()
        .api("EndTxn")
        .transactional_id("tx");
    let slow = InjectionRule::delay(Duration::from_secs(2));
    for (rule, sentence, arguments) in [
        (
            not_leader().partition(1).broker(2).times(3),
            "The next 3 Produce requests to broker 2 for orders-1 will fail with NOT_LEADER_OR_FOLLOWER.",
            "--error=NOT_LEADER_OR_FOLLOWER --api=Produce --topic=orders --partition=1 --broker=2 --times=3",
        ),
        (
            commit.nth(22),
            "Counting from now, the 22nd OffsetCommit request in group billing will lose the connection before the work is done.",
            "--disconnect --api=OffsetCommit --group=billing --nth=22",
        ),
        (
            end.probability(0.25),
            "About 25 % of the EndTxn requests with transactional id tx will be handled, but get no response, until you remove the rule.",
            "--no-response --api=EndTxn --transactional-id=tx --probability=0.25",
        ),
        (
            slow.lasting(Duration::from_secs(120)),
            "Every request will be handled 2,000 ms late, for the next 2 min.",
            "--delay=2000 --for=120s",
        ),
    ] {
        let CheckedRule { sent, resolved } =
            InjectionForm::from_rule(&rule).checked_rule().unwrap();
        assert_eq!(sent, rule);
        assert_eq!(prediction(&resolved), sentence);
        assert_eq!(ctl_arguments(&sent), format!("inject {arguments}"));
    }
}

#[test]
fn every_preset_can_stay_until_it_is_removed() {
    for preset in klar_inject::presets() {
        let mut form = InjectionForm::from_rule(&InjectionRule::preset(preset.name));
        form.frequency = FrequencyChoice::UntilRemoved;
        let sentence = prediction(&form.checked_rule().unwrap().resolved);
        let is_endless =
            sentence.starts_with("Every ") && sentence.ends_with("until you remove the rule.");
        assert!(is_endless, "{sentence}");
        let CheckedRule { sent, resolved } = form.checked_rule().unwrap();
        assert_eq!(klar_inject::resolve_rule(&sent), Ok(resolved));
    }
}

#[test]
fn every_view_shows_an_armed_rule_and_can_remove_it() {
    for view in [
        ViewKey::Topics,
        ViewKey::Groups,
        ViewKey::Traffic,
        ViewKey::Start,
    ] {
        let fixture = with_rules();
        let mut window = open(&fixture, SIZES[2], true, |state| state.go_to(view));
        window.get_by_label_contains(
            "NOT_LEADER_OR_FOLLOWER on Produce, topic orders · with probability 0.1",
        );
        click(&mut window, "Undo: Remove rule");
        assert_eq!(
            fixture.commands(),
            [Command::RemoveInjection { id: Some(2) }]
        );
        click(&mut window, "Show Injecting faults");
        window.get_by_label("117 of 1,204 matching requests");
    }
}

#[test]
fn the_diagram_and_presenter_mode_show_a_chip_that_moves_nothing() {
    for is_presenting in [false, true] {
        let setup = |state: &mut UiState| {
            state.go_to(ViewKey::Cluster);
            state.presenter.is_on = is_presenting;
        };
        let place = |window: &Window| window.get_by_label("Kill broker 1").rect();
        let without = open(&three_brokers::shop(), SIZES[1], true, setup);
        let fixture = with_rules();
        let mut window = open(&fixture, SIZES[1], true, setup);
        assert_eq!(place(&window), place(&without));
        window.get_by_label_contains("Injecting faults: ").click();
        window.run();
        save_screenshot(&mut window, "rules-list", true, SIZES[1]);
        click(&mut window, "Remove rule 2");
        assert_eq!(
            fixture.commands(),
            [Command::RemoveInjection { id: Some(2) }]
        );
    }
}

#[test]
fn armed_rules_are_legible_across_themes_and_sizes() {
    let fixture = three_brokers::shop_with(|snapshot| {
        add_rules(snapshot);
        snapshot.pace.slowdown = 10;
    });
    check_themes_and_sizes("rules-cluster", &fixture, |window| {
        state(window).go_to(ViewKey::Cluster)
    });
    check_themes_and_sizes("rules-presenting", &fixture, |window| {
        state(window).go_to(ViewKey::Cluster);
        toggle_presenter_mode(state(window));
    });
    check_themes_and_sizes("rules-tab", &with_rules(), |window| {
        state(window).open_traffic_tab(TrafficTab::Injections)
    });
    check_themes_and_sizes("rules-empty", &Fixture::shop(), |window| {
        state(window).open_traffic_tab(TrafficTab::Injections)
    });
}

#[test]
fn a_lesson_shows_armed_rules_in_its_bar() {
    for size in SIZES {
        let scripted = ScriptedCluster::new();
        let mut window = scripted.at_a_question(size, true);
        let mut snapshot = (*scripted.fixture.latest()).clone();
        add_rules(&mut snapshot);
        scripted
            .fixture
            .edit(move |shown| shown.clone_from(&snapshot));
        window.run();
        assert!(state(&mut window).shows_stage());
        window.get_by_label_contains("Injecting faults: ");
        save_and_check(&mut window, "rules-lesson", true, size);
    }
}

#[test]
fn healing_also_removes_the_rules_and_says_so() {
    let fixture = with_rules();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    crate::tests::cluster::show(&mut window);
    press_on_view(&mut window, Modifiers::SHIFT, Key::H);
    assert_eq!(fixture.commands(), [Command::HealLinks]);

    let fixture = three_brokers::shop_with(|snapshot| {
        add_rules(snapshot);
        snapshot.links = vec![cut_link(BrokerId(1), BrokerId(3))];
    });
    open(&fixture, SIZES[0], true, |_| {}).get_by_label("Undo: Heal links, remove injection rules");
}

#[test]
fn an_ended_rule_is_armed_again_and_leads_to_its_requests() {
    let fixture = with_rules();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.open_traffic_tab(TrafficTab::Injections)
    });
    assert!(window.query_by_label("Arm rule 2 again").is_none());
    window.get_by_label("ended");
    window.get_by_label("rule 1");
    click(&mut window, "Arm rule 1 again");
    click(&mut window, "Remove all");
    let again = InjectionRule::preset("leader-election")
        .api("Produce")
        .topic("orders")
        .times(3);
    assert_eq!(
        fixture.commands(),
        [inject(again), Command::RemoveInjection { id: None }]
    );
    click(&mut window, "Show the requests of rule 1");
    assert_eq!(
        state(&mut window).location.traffic_tab,
        TrafficTab::Requests
    );
    let filter = fixture.watched_traffic().unwrap().filter;
    assert_eq!(filter.apis, ["Produce"]);
    assert_eq!(
        (filter.topic.as_deref(), filter.error.as_deref()),
        (Some("orders"), Some(NOT_LEADER))
    );
}

#[test]
fn without_rules_the_tab_offers_the_presets() {
    let fixture = Fixture::shop();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.open_traffic_tab(TrafficTab::Injections)
    });
    let preset = klar_inject::presets()[2];
    click(&mut window, &format!("Set up: {}", preset.title));
    click(&mut window, "Arm rule");
    assert_eq!(
        fixture.commands(),
        [inject(InjectionRule::preset(preset.name))]
    );
}

#[test]
fn a_rule_from_the_dialog_hits_a_real_producer() {
    let mut live = ClusterWindow::open(1);
    live.wait_until("a controller", |snapshot| snapshot.controller.is_some());
    live.send(create_topic("orders", 1, 1, &[]));
    live.wait_until("the topic", |snapshot| snapshot.topic("orders").is_some());
    open_inject_dialog(state(&mut live.window), &not_leader());
    live.window.run_steps(4);
    live.click("Arm rule");
    live.wait_for_text("Injecting faults");
    live.wait_for_window("the dialog's closing", |window| {
        state(window).dialog.is_none()
    });

    let plan = ProducerPlan {
        count: Some(1),
        ..orders_gen()
    };
    live.send(Command::write_raw(plan));
    live.wait_until("the hit and the retry", |snapshot| {
        let is_written = snapshot
            .topic("orders")
            .is_some_and(|topic| topic.partitions[0].high_watermark.0 == 1);
        is_written && snapshot.injections.iter().any(|rule| !rule.is_armed)
    });
    assert_eq!(live.source.latest().injections[0].hits, 1);
    live.wait_for_window("the banner's removal", |window| {
        window.query_by_label("Injecting faults").is_none()
    });

    state(&mut live.window).open_traffic_tab(TrafficTab::Requests);
    live.wait_for_text(&format!("{NOT_LEADER} (injected)"));
    live.close();
}
