//! The story player: its panel and keys on a given story, and every way into it on a real cluster.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

use egui::accesskit::Live;
use egui::{Key, Rect, Vec2, ViewportId, vec2};
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time};
use klar_diagnosis::story::{
    BrokerCondition, StepKind, StepTime, Story, StoryStep, StorySubject, TopicState,
};
use klar_model::Command;
use klar_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireWriter};
use klar_source::SnapshotSource as _;

use crate::components::story_player::record_subject;
use crate::context::state::{GroupTab, SelectedItem, StoryPlayback, TopicTab, ViewKey};
use crate::tests::cluster::healthy_with;
use crate::tests::cluster_window::{ClusterWindow, click, in_sync, partition};
use crate::tests::fixture::{Fixture, NOW_MS, fake_topic};
use crate::tests::harness::*;
use crate::tests::legibility::{elided_within, is_fully_visible};
use crate::tests::overview::open_live;
use crate::tests::values::typed;

pub const ORDERS: &str = r#"topic = [{ name = "orders", partitions = 1, replication_factor = 3 }]"#;
const LABELS: [&str; 12] = [
    "Key → partition",
    "Leader appends",
    "Broker 1 copies",
    "Broker 3 copies",
    "High watermark",
    "Acknowledged",
    "Sent again",
    "Broker 2 dies",
    "New leader",
    "Catches up",
    "Fetched",
    "Committed",
];
const DETAIL: &str = "Consumers cannot read it yet, and with acks=all the producer still waits.";

fn sentence(step: usize) -> String {
    format!("Broker 3 fetches the record from the leader, in step {step} of the story.")
}

/// A story that began 4 s ago. Broker 2 is down from its second step on, and the time of its third is unknown.
pub fn story_of(step_count: usize, awaited: Option<&str>) -> Story {
    let began = Time::from_ms(NOW_MS - 4_000);
    let steps = LABELS[..step_count]
        .iter()
        .enumerate()
        .map(|(index, label)| {
            let mut moment = TopicState::default();
            if index > 0 {
                moment.brokers.insert(BrokerId(2), BrokerCondition::Down);
            }
            StoryStep {
                kind: StepKind::Remark,
                label: (*label).to_owned(),
                sentence: sentence(index),
                detail: DETAIL.to_owned(),
                time: match index {
                    2 => StepTime::Unknown,
                    _ => StepTime::Measured(began.plus_us(200 * index as u64)),
                },
                timeout: None,
                moment,
            }
        });
    Story {
        title: "orders-1@38".to_owned(),
        group: None,
        unfolded: None,
        began,
        opening: TopicState::default(),
        steps: steps.collect(),
        awaited: awaited.map(str::to_owned),
        hold: None,
    }
}

/// A cluster that has no events of stories, like a remote one.
pub fn without_facts() -> Fixture {
    healthy_with(vec![fake_topic("orders", 3, 40, 0.0)], 3, 3, |_| {})
}

pub fn open_story(fixture: &Fixture, size: Vec2, dark: bool, story: Story) -> Window {
    open(fixture, size, dark, |state| {
        let subject = record_subject("orders", PartitionIndex(1), Offset(38));
        let mut playback = StoryPlayback::new(subject, None);
        playback.story = Some(story);
        state.open_overview("orders");
        state.location.selection = SelectedItem::Nothing;
        state.story = Some(playback);
    })
}

pub fn playback(window: &mut Window) -> &StoryPlayback {
    state(window).story.as_ref().expect("the player is open")
}

pub fn press(window: &mut Window, key: Key) {
    window.key_press(key);
    window.run_steps(2);
}

fn press_button(window: &mut Window, label: &str) {
    a_second_later(window);
    window.get_by_label(label).click();
    window.run_steps(2);
}

/// Unlike the palette of a fake cluster, this does not wait until the window is at rest.
fn press_palette(window: &mut Window, command: &str) {
    window.key_press_modifiers(egui::Modifiers::COMMAND, Key::K);
    window.run_steps(3);
    window.input_mut().events.extend(typed(command));
    window.run_steps(3);
    press(window, Key::Enter);
}

#[test]
fn keys_buttons_and_the_list_choose_the_step() {
    let fixture = without_facts();
    let mut window = open_story(&fixture, SIZES[0], true, story_of(4, None));
    let began = fixture.latest().wall_time_at(Time::from_ms(NOW_MS - 4_000));
    window.get_by_label_contains(&format!("at {}", klar_query::format::time_of_day(began)));
    assert!(is_disabled(&window, "Previous step"));

    let keys = [
        (Key::ArrowLeft, 0),
        (Key::ArrowRight, 1),
        (Key::PageDown, 2),
        (Key::ArrowDown, 3),
        (Key::ArrowRight, 3),
        (Key::PageUp, 2),
        (Key::ArrowUp, 1),
    ];
    for (key, step) in keys {
        press(&mut window, key);
        let label = sentence(step);
        let live = window.get_by_label(&label).accesskit_node().live();
        assert_eq!(live, Live::Polite, "{key:?}");
    }
    window.get_by_label("Broker 2: down");

    let buttons = [
        ("Step 3: Broker 1 copies, unknown", 2),
        ("Previous step", 1),
        ("Step 4: Broker 3 copies, 0.6 ms", 3),
        ("Step 1: Key → partition, 0 ms", 0),
        ("Next step", 1),
    ];
    for (label, step) in buttons {
        press_button(&mut window, label);
        assert_eq!(playback(&mut window).step, step, "{label}");
    }

    // Otherwise, Space would pause the cluster, and Esc would leave the topic.
    press_on_view(&mut window, egui::Modifiers::NONE, Key::Space);
    assert!(playback(&mut window).is_playing);
    press(&mut window, Key::Escape);
    assert!(state(&mut window).story.is_none() && state(&mut window).shows_overview());
    assert_eq!(fixture.commands(), []);
}

#[test]
fn play_leaves_time_to_read_and_then_rests() {
    let mut window = open_story(&without_facts(), SIZES[0], true, story_of(3, None));
    press_button(&mut window, "Play");
    a_second_later(&mut window);
    assert_eq!(playback(&mut window).step, 0);

    for step in [1, 2] {
        step_until_text(&mut window, &sentence(step));
        assert!(!playback(&mut window).has_ended());
    }
    step_until(&mut window, "the end", |window| {
        playback(window).has_ended()
    });

    window.remove_cursor();
    a_second_later(&mut window);
    let output = &window.output().viewport_output[&ViewportId::ROOT];
    assert!(output.repaint_delay > Duration::from_secs(3_600));

    press_button(&mut window, "Play");
    assert_eq!(playback(&mut window).step, 0);
}

#[test]
fn a_story_outlasts_its_events_but_not_the_visit_to_its_overview() {
    let story = story_of(2, Some("Waiting for billing to commit."));
    let mut window = open_story(&without_facts(), SIZES[0], true, story);
    press(&mut window, Key::ArrowRight);
    window.get_by_label(&sentence(1));
    assert!(shows(&window, "What followed is unknown") && !shows(&window, "Waiting for billing"));

    for tab in [TopicTab::Config, TopicTab::Overview] {
        state(&mut window).open_tab("orders", tab);
        window.run_steps(2);
    }
    assert!(state(&mut window).story.is_none());
}

#[test]
fn a_dozen_steps_are_legible_in_a_small_window_and_when_presented() {
    for (size, is_presented) in [(vec2(1200.0, 600.0), false), (vec2(1280.0, 720.0), true)] {
        let dark = !is_presented;
        let mut window = open_story(&without_facts(), size, dark, story_of(12, None));
        state(&mut window).presenter.is_on = is_presented;
        press(&mut window, Key::ArrowRight);
        a_second_later(&mut window);

        save_and_check(&mut window, "player-dozen", dark, size);
        let top = window.get_by_label("Back to live").rect().top();
        let cut = elided_within(&window, Rect::everything_below(top));
        assert_eq!(cut, [""; 0], "{size:?}");
        assert!(is_fully_visible(&window, &sentence(1)) && is_fully_visible(&window, DETAIL));
    }
}

#[test]
fn the_longest_texts_fit_above_the_list_of_steps() {
    let sentence = "worker-b begins partitions 0, 1 and 2 at the committed offsets, and gets 1,206 records again.";
    let detail = "Records of partitions 0 and 1 were fetched by worker-a but not committed before it crashed, \
        so they arrive a second time and may be processed twice by the group.";
    let note = "What followed is unknown: the cluster no longer keeps these events.";
    for (size, is_presented) in [(vec2(1200.0, 600.0), false), (vec2(1280.0, 720.0), true)] {
        let mut story = story_of(12, Some("Waiting for billing to commit."));
        story.steps[11].sentence = sentence.to_owned();
        story.steps[11].detail = detail.to_owned();
        let mut window = open_story(&without_facts(), size, is_presented, story);
        state(&mut window).presenter.is_on = is_presented;
        state(&mut window).story.as_mut().unwrap().go_to(11);
        a_second_later(&mut window);
        window.run_steps(3);

        save_and_check(&mut window, "story-long", is_presented, size);
        let list = window.get_by_label_contains("Step 1: ").rect();
        assert!(
            window.get_by_label(note).rect().bottom() <= list.top(),
            "{size:?}"
        );
        assert!(is_fully_visible(&window, note), "{size:?}");
    }
}

#[test]
fn nothing_is_offered_without_the_events() {
    let mut window = open(&without_facts(), SIZES[0], true, |state| {
        state.open_overview("orders");
        state.select(SelectedItem::Record(
            "orders".into(),
            PartitionIndex(1),
            Offset(38),
        ));
    });
    window.get_by_label("Journey").click();
    a_second_later(&mut window);
    press(&mut window, Key::V);
    assert!(state(&mut window).story.is_none() && !shows(&window, "Step through"));
}

pub fn replicated(start_file: &str) -> ClusterWindow {
    let mut live = open_live(3, start_file);
    live.wait_until("three replicas in sync", |now| in_sync(now) == 3);
    state(&mut live.window).location.selection = SelectedItem::Nothing;
    live
}

/// Waits until the open story has a step of this kind, and shows that step.
#[track_caller]
pub fn go_to_step(live: &mut ClusterWindow, kind: StepKind) {
    let position = |window: &mut Window| {
        let story = state(window).story.as_ref()?.story.as_ref()?;
        story.steps.iter().position(|step| step.kind == kind)
    };
    live.wait_for_window(&format!("{kind:?}"), |window| position(window).is_some());

    let step = position(&mut live.window).unwrap();
    state(&mut live.window).story.as_mut().unwrap().go_to(step);
    a_second_later(&mut live.window);
}

/// Returns what the player was about.
pub fn leave(live: &mut ClusterWindow) -> StorySubject {
    live.wait_for_window("the player", |window| state(window).shown_story().is_some());
    let subject = playback(&mut live.window).subject.clone();
    a_second_later(&mut live.window);
    click(live, "Back to live");
    a_second_later(&mut live.window);
    assert!(state(&mut live.window).story.is_none());
    subject
}

fn record_at(offset: i64) -> StorySubject {
    record_subject("orders", PartitionIndex(0), Offset(offset))
}

/// While this connection is open, another program reads the topic, and klar holds none of its records.
fn connect_application(live: &mut ClusterWindow) -> Option<TcpStream> {
    const VERSION: i16 = 12;
    let header = RequestHeader {
        api_key: ApiKey::Fetch,
        api_version: VERSION,
        correlation_id: 1,
        client_id: Some("shop".into()),
    };
    let request = FetchRequest {
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: "orders".to_owned(),
            partitions: vec![FetchPartition::default()],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let mut writer = WireWriter::new();
    header.encode(&mut writer).unwrap();
    request.encode(&mut writer, VERSION).unwrap();

    let snapshot = live.source.latest();
    let leader = partition(&snapshot).unwrap().leader.unwrap();
    let address = ("127.0.0.1", snapshot.broker(leader).unwrap().port);
    let mut stream = None;
    live.cluster.call("connect an application", |_| {
        let stream = stream.insert(TcpStream::connect(address).unwrap());
        stream.write_all(&writer.finish_frame().concat()).unwrap();
    });
    live.wait_until("the application", |now| {
        now.hold_refusal("orders", None).is_some()
    });
    stream
}

#[test]
fn beside_an_application_send_slowly_plays_a_write_that_waits_and_one_without_an_acknowledgement() {
    let mut live = replicated(ORDERS);
    let _application = connect_application(&mut live);
    live.send(Command::FreezeReplication);
    live.wait_until("frozen replication", |now| now.pace.replication_frozen);
    click(&mut live, "Send slowly");
    go_to_step(&mut live, StepKind::Appended);
    let awaited = playback(&mut live.window).awaited().unwrap().to_owned();
    live.window.get_by_label(&awaited);

    live.send(Command::ThawReplication);
    go_to_step(&mut live, StepKind::Acknowledged);
    assert_eq!(leave(&mut live), record_at(0));

    click(&mut live, "Acks of your record");
    live.window
        .get_by_label_contains("acks=0")
        .click_accesskit();
    a_second_later(&mut live.window);
    press_palette(&mut live.window, "Send slowly");
    assert_eq!(leave(&mut live), record_at(1));
    assert!(live.source.latest().held_record.is_none());
    live.close();
}

#[test]
fn send_slowly_opens_for_a_record_that_is_sent_in_spite_of_a_doubt() {
    // With two classes, the form cannot fill in the header.
    let mut live = replicated(
        r#"topic = [{ name = "orders", partitions = 1, replication_factor = 3, records = [
            { value = "a", headers = { __TypeId__ = "A" } },
            { value = "b", headers = { __TypeId__ = "B" } },
        ] }]"#,
    );
    live.wait_until("both records", |now| {
        partition(now).is_some_and(|partition| partition.high_watermark == Offset(2))
    });

    click(&mut live, "Send slowly");
    let insist = "Send as typed";
    live.wait_for_window(insist, |window| {
        window.query_by_label(insist).is_some() && !is_disabled(window, insist)
    });
    click(&mut live, insist);
    assert!(matches!(leave(&mut live), StorySubject::Held { .. }));
    live.wait_until("the released record", |now| {
        partition(now).is_some_and(|partition| partition.high_watermark == Offset(3))
    });
    live.close();
}

#[test]
fn beside_an_application_send_slowly_plays_a_refused_write() {
    let mut live = replicated(
        r#"topic = [{ name = "orders", partitions = 1, replication_factor = 3, settings = { "min.insync.replicas" = "3" } }]"#,
    );
    let leader = partition(&live.source.latest()).unwrap().leader;
    let broker = BrokerId(if leader == Some(BrokerId(3)) { 2 } else { 3 });
    live.send(Command::StopBroker { broker });
    live.wait_until("two replicas in sync", |now| in_sync(now) == 2);
    let _application = connect_application(&mut live);

    click(&mut live, "Send slowly");
    go_to_step(&mut live, StepKind::Refused);
    assert!(matches!(
        leave(&mut live),
        StorySubject::RefusedWrite { .. }
    ));
    live.close();
}

#[test]
fn a_record_is_stepped_through_from_its_menus_and_its_journey() {
    let mut live = replicated(ORDERS);
    live.wait_for_text("Value to send");
    live.window.get_by_label("Value to send").focus();
    live.window.step();
    live.window
        .get_by_label("Value to send")
        .type_text("booked");
    live.window.step();
    click(&mut live, "Send");

    let open_menu = |live: &mut ClusterWindow, text: &str| {
        settle_on_text(&mut live.window, text);
        let record = live.window.get_all_by_label_contains(text).last();
        record.unwrap().click_secondary();
        live.window.run_steps(3);
    };
    let step_through = |live: &mut ClusterWindow| {
        // The button appears once the record's facts are loaded.
        step_until(&mut live.window, "the player", |window| {
            a_second_later(window);
            if state(window).story.is_some() {
                return true;
            }
            if let Some(button) = window.query_all_by_label("Step through").last() {
                button.click_accesskit();
            }
            false
        });
        assert_eq!(leave(live), record_at(0));
    };

    open_menu(&mut live, "Partition 0, offset 0");
    step_through(&mut live);

    state(&mut live.window).open_tab("orders", TopicTab::Records);
    open_menu(&mut live, "booked");
    step_through(&mut live);

    state(&mut live.window).go_to(ViewKey::Activity);
    open_menu(&mut live, "booked");
    step_through(&mut live);

    let record = SelectedItem::Record("orders".into(), PartitionIndex(0), Offset(0));
    state(&mut live.window).select(record);
    settle_on_text(&mut live.window, "Journey");
    click(&mut live, "Journey");
    step_through(&mut live);
    live.close();
}

#[test]
fn a_story_that_is_opened_from_activity_explains_the_key() {
    let mut live =
        replicated(r#"topic = [{ name = "orders", partitions = 3, replication_factor = 3 }]"#);
    live.wait_for_text("Key to send");
    live.window.get_by_label("Key to send").focus();
    live.window.step();
    live.window.get_by_label("Key to send").type_text("maria");
    live.window.step();
    click(&mut live, "Send");
    settle_on_text(&mut live.window, "offset 0: maria");

    state(&mut live.window).go_to(ViewKey::Activity);
    // The notice about the write has the key too.
    settle_on_text(&mut live.window, ", maria, ");
    let record = live.window.get_all_by_label_contains(", maria, ").last();
    record.unwrap().click_secondary();
    settle_on_text(&mut live.window, "Step through");
    let button = live.window.get_all_by_label("Step through").last();
    button.unwrap().click_accesskit();

    live.wait_for_text("The key maria chooses partition");
    live.close();
}

#[test]
fn a_rebalance_is_stepped_through_from_its_caption_and_from_the_list() {
    step_through_a_rebalance("classic");
}

#[test]
fn a_rebalance_of_the_consumer_protocol_is_offered_too() {
    step_through_a_rebalance("consumer");
}

fn step_through_a_rebalance(protocol: &str) {
    let mut live = replicated(&format!(
        r#"topic = [{{ name = "orders", partitions = 2, replication_factor = 3 }}]
        consumer = [{{ group = "billing", topic = "orders", members = 1, group_protocol = "{protocol}" }}]"#,
    ));
    let await_members = |live: &mut ClusterWindow, count: usize| {
        live.wait_until("a stable group", |now| {
            now.group("billing")
                .is_some_and(|group| group.is_stable() && group.members.len() == count)
        });
    };
    await_members(&mut live, 1);
    click(&mut live, "Add a member");
    await_members(&mut live, 2);

    click(&mut live, "Step through");
    go_to_step(&mut live, StepKind::Assigned);
    assert!(matches!(leave(&mut live), StorySubject::Rebalance { .. }));
    press_palette(&mut live.window, "Step through the last rebalance");
    assert!(matches!(leave(&mut live), StorySubject::Rebalance { .. }));

    state(&mut live.window).open_group("billing");
    state(&mut live.window).location.group_tab = GroupTab::Rebalances;
    settle_on_text(&mut live.window, "Step through");
    let newest = live.window.get_all_by_label_contains("Step through").next();
    newest.unwrap().click_accesskit();
    go_to_step(&mut live, StepKind::Assigned);
    let members = &playback(&mut live.window)
        .shown_step()
        .unwrap()
        .moment
        .members;
    assert_eq!(members.len(), 2);
    live.close();
}
