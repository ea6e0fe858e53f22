//! Tests of Cluster's table: brokers, replicas, links, and the accessibility text of each.

use std::sync::Arc;

use egui_kittest::kittest::Queryable;
use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_model::*;
use klar_query::format;
use klar_source::SnapshotSource as _;

use crate::App;
use crate::context::state::{DialogKind, SelectedItem, ViewKey};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::{Fixture, NOW_MS, fake_topic};
use crate::tests::harness::{
    SIZES, Window, a_second_later, check_themes_and_sizes, open, press_on_view, state,
};
use crate::tests::three_brokers::{self, DEAD, running_broker};

pub fn show(window: &mut Window) {
    window.state_mut().state_mut().go_to(ViewKey::Cluster);
    window.run_steps(4);
}

/// A healthy cluster of `brokers` on which every partition of these topics has `factor` replicas.
pub fn healthy(
    topics: Vec<crate::tests::fixture::FakeTopic>,
    brokers: i32,
    factor: i32,
) -> Fixture {
    healthy_with(topics, brokers, factor, |_| {})
}

/// Like [`healthy`], with a further change.
pub fn healthy_with(
    topics: Vec<crate::tests::fixture::FakeTopic>,
    brokers: i32,
    factor: i32,
    change: impl Fn(&mut ClusterSnapshot) + 'static,
) -> Fixture {
    let fixture = Fixture::new(topics);
    fixture.edit(move |snapshot| {
        let first = snapshot.brokers[0].clone();
        snapshot.brokers = (1..=brokers).map(|id| running_broker(&first, id)).collect();
        snapshot.quorum = Some(quorum(snapshot.controller));
        snapshot.bootstrap = "127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094".into();
        for topic in &mut snapshot.topics {
            let topic = Arc::make_mut(topic);
            topic.replication_factor = factor as i16;
            for p in &mut topic.partitions {
                assign_replicas(p, brokers, factor);
            }
        }
        snapshot.in_flight = fetches(&snapshot.topics);
        connect(snapshot, brokers);
        change(snapshot);
    });
    fixture
}

/// Connects the clients to the brokers they produce to and consume from. One of them awaits a response.
fn connect(snapshot: &mut ClusterSnapshot, brokers: i32) {
    let shown = std::mem::take(&mut snapshot.connections);
    for connection in shown {
        for id in (1..=brokers).map(BrokerId) {
            let mut other = connection.clone();
            other.broker = id;
            if connection.client_id == "kcat" {
                other.last_api = "Fetch v11".into();
            }
            snapshot.connections.push(other);
        }
    }
    snapshot.in_flight.push(InFlightRequest {
        from: Requester::Client(klar_base::ids::ConnectionId(2)),
        to: BrokerId(1),
        api: "Fetch v11".into(),
        since: Time::from_ms(NOW_MS - 90),
        waits_for: WaitReason::Records,
        partitions: Vec::new(),
        times_out_at: None,
    });
}

/// The recorded quorum, led by the fixture's controller.
fn quorum(leader: Option<BrokerId>) -> QuorumSnapshot {
    let recorded = three_brokers::before_failure().quorum.clone();
    QuorumSnapshot {
        leader,
        // Their deadlines are times of the recording.
        sessions: Vec::new(),
        ..recorded.unwrap()
    }
}

/// Assigns a partition's replicas to brokers round-robin, all fully caught up.
fn assign_replicas(p: &mut PartitionSnapshot, brokers: i32, factor: i32) {
    let on = |nth: i32| BrokerId(1 + (p.index.0 + nth) % brokers);
    let replicas: Vec<BrokerId> = (0..factor).map(on).collect();
    p.isr.clone_from(&replicas);
    p.leader = replicas.first().copied();
    let replica = |id: &BrokerId| ReplicaSnapshot {
        log_start: p.log_start,
        log_end: p.log_end,
        high_watermark: p.high_watermark,
        leader_epoch: p.leader_epoch,
        size: Some(LogSize::of(p)),
        in_sync: true,
        in_maximal_isr: true,
        caught_up_ms: (Some(*id) != p.leader).then_some(0),
        state: if Some(*id) == p.leader {
            ReplicaState::Leader
        } else {
            ReplicaState::Follower
        },
        ..ReplicaSnapshot::unknown(*id)
    };
    p.replicas = replicas.iter().map(replica).collect();
}

/// Each follower's fetch waits at its leader, as in a cluster where nothing is written.
fn fetches(topics: &[Arc<TopicSnapshot>]) -> Vec<InFlightRequest> {
    let mut pairs = std::collections::BTreeMap::new();
    for topic in topics {
        for p in &topic.partitions {
            let Some(leader) = p.leader else { continue };
            for replica in p.replicas.iter().filter(|r| r.broker != leader) {
                let about: &mut Vec<_> = pairs.entry((replica.broker, leader)).or_default();
                about.push((topic.name.clone(), p.index));
            }
        }
    }
    let fetch = |((from, to), mut about): ((BrokerId, BrokerId), Vec<_>)| {
        about.truncate(IN_FLIGHT_PARTITIONS);
        InFlightRequest {
            from: Requester::Broker(from),
            to,
            api: "Fetch v18".into(),
            since: Time::from_ms(NOW_MS - 312),
            waits_for: WaitReason::Records,
            partitions: about,
            times_out_at: None,
        }
    };
    pairs.into_iter().map(fetch).collect()
}

pub fn orders() -> Vec<crate::tests::fixture::FakeTopic> {
    vec![
        fake_topic("orders", 3, 1_042, 50.0),
        fake_topic("payments", 1, 311, 12.0),
    ]
}

#[test]
fn the_window_opens_with_the_cluster() {
    let app = App::new(Box::new(Fixture::shop()), None);
    let mut app = app.with_frozen_clock();
    assert_eq!(app.state_mut().location.view, ViewKey::Cluster);
}

#[test]
fn a_healthy_cluster() {
    check_themes_and_sizes("cluster", &healthy(orders(), 3, 3), |window| {
        show(window);
        state(window).select(SelectedItem::Partition("orders".into(), PartitionIndex(1)));
    });
}

#[test]
fn a_killed_broker_a_laggard_and_faulty_links() {
    let fixture = three_brokers::shop();
    check_themes_and_sizes("cluster-faults", &fixture, |window| {
        show(window);
        state(window).select(SelectedItem::Broker(DEAD));
    });
}

/// Updates a partition as if its replicas on these brokers were offline.
fn take_offline(p: &mut PartitionSnapshot, offline: &[BrokerId]) {
    p.isr.retain(|id| !offline.contains(id));
    p.leader = p.isr.first().copied();
    for replica in &mut p.replicas {
        replica.in_sync = p.isr.contains(&replica.broker);
        replica.state = match (replica.in_sync, replica.broker == BrokerId(4)) {
            (true, _) if p.leader == Some(replica.broker) => ReplicaState::Leader,
            // This broker is fenced but still running.
            (true, _) | (false, true) => ReplicaState::Follower,
            (false, false) => ReplicaState::Offline,
        };
        if !replica.in_sync {
            replica.log_end += -7;
            replica.from_files = replica.broker != BrokerId(4);
        }
    }
}

/// Six brokers, each in another state, and a link of each kind.
pub fn troubled() -> Fixture {
    let fixture = healthy(orders(), 6, 3);
    let base = fixture.latest();
    let fixture = Fixture::new(orders());
    fixture.edit(move |snapshot| {
        let lanes = std::mem::take(&mut snapshot.lanes);
        *snapshot = ClusterSnapshot {
            lanes,
            ..(*base).clone()
        };
        let states = [
            BrokerState::Running,
            BrokerState::Paused,
            BrokerState::Stopped,
            BrokerState::Running,
            BrokerState::Starting,
            BrokerState::Crashed {
                message: "index out of bounds: the len is 4 but the index is 4".into(),
            },
        ];
        for (broker, state) in snapshot.brokers.iter_mut().zip(states) {
            broker.state = state;
        }
        for id in [3, 4, 5, 6] {
            if let Some(one) = &mut snapshot.brokers[id - 1].registration {
                one.fenced = true;
            }
        }
        for topic in &mut snapshot.topics {
            for p in &mut Arc::make_mut(topic).partitions {
                take_offline(p, &[BrokerId(3), BrokerId(4), BrokerId(5), BrokerId(6)]);
            }
        }
        let link = |from, to, cut, delay_ms| LinkSnapshot {
            from: BrokerId(from),
            to: BrokerId(to),
            cut,
            delay_ms,
        };
        snapshot.links = vec![
            link(1, 4, true, 0),
            link(4, 1, true, 0),
            link(1, 2, false, 200),
            link(2, 1, false, 200),
            link(4, 5, true, 0),
        ];
    });
    fixture
}

#[test]
fn six_brokers_in_every_state() {
    check_themes_and_sizes("cluster-states", &troubled(), |window| {
        show(window);
        state(window).select(SelectedItem::Link(BrokerId(1), BrokerId(4)));
    });
}

#[test]
fn every_state_and_link_has_a_text_description() {
    let mut window = open(&troubled(), SIZES[0], true, |_| {});
    show(&mut window);
    for said in [
        "Broker 1 in the cluster: running, controller, ",
        "Broker 2 in the cluster: paused, ",
        "Broker 3 in the cluster: stopped, ",
        "Broker 4 in the cluster: running, fenced, ",
        "Broker 6 in the cluster: crashed, ",
        "Link between broker 1 and broker 4: cut from 1 to 4, cut from 4 to 1",
        "Link between broker 4 and broker 5: cut from 4 to 5",
        "Link between broker 1 and broker 2: delayed by 200 ms from 1 to 2, delayed by 200 ms from 2 to 1",
    ] {
        window.get_by_label_contains(said);
    }
    let said = "Link between broker 2 and broker 3: broker 2 is paused";
    assert!(window.query_all_by_label_contains(said).next().is_some());
}

#[test]
fn a_narrow_column_shows_its_brokers_state_in_whole_words() {
    let mut window = open(&troubled(), SIZES[1], true, |_| {});
    show(&mut window);
    let shortened = crate::tests::legibility::shortened_texts(&window);
    for (broker, state) in [
        (2, "paused"),
        (3, "stopped"),
        (4, "fenced"),
        (5, "starting"),
        (6, "crashed"),
    ] {
        let label = format!("Broker {broker} in the cluster: ");
        let header = window.get_by_label_contains(&label);
        let texts = crate::tests::legibility::texts_within(&window, header.rect());
        let drawn = texts.iter().find(|text| text.starts_with(state));
        let is_whole = |text: &String| shortened.iter().all(|(cut, _)| cut != text);
        assert!(drawn.is_some_and(is_whole), "{state} in {texts:?}");
    }
}

#[test]
fn ten_brokers_with_three_hundred_partitions() {
    let topics = vec![fake_topic("load", 300, 1_000_000, 50_000.0)];
    check_themes_and_sizes("cluster-ten", &healthy(topics, 10, 3), show);
}

#[test]
fn one_broker_alone() {
    check_themes_and_sizes("cluster-alone", &Fixture::shop(), show);
}

#[test]
fn a_cluster_without_topics() {
    check_themes_and_sizes("cluster-empty", &healthy(Vec::new(), 3, 3), show);
}

#[test]
fn the_first_thing_to_do_is_offered_where_the_window_opens() {
    let mut window = open(&healthy(Vec::new(), 3, 3), SIZES[0], true, |_| {});
    show(&mut window);
    window.get_by_label("Create topic…").click();
    window.run();
    let dialog = window.state_mut().state_mut().dialog.clone();
    assert_eq!(dialog, Some(DialogKind::CreateTopic));
}

#[test]
fn replicas_have_text_descriptions_and_a_click_on_one_selects_its_partition() {
    let fixture = three_brokers::shop();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    let p = three_brokers::moved_partition();
    let lane = format!(
        "orders-1 on broker 3: leader, log end {}, high watermark {}, leader epoch 1",
        format::signed(p.log_end.0),
        format::signed(p.high_watermark.0)
    );
    window.get_by_label_contains("orders-1 on broker 1: in-sync");
    let follower = p.replica(BrokerId(1)).unwrap();
    window.get_by_label_contains(&format!(
        "{} behind its leader, leaves the ISR in {}",
        p.log_end - follower.log_end,
        format::duration_ms(follower.leaves_isr_ms.unwrap())
    ));
    window.get_by_label_contains("orders-1 on broker 2: offline");
    window.get_by_label_contains(&lane).click();
    window.run();
    let selected = SelectedItem::Partition("orders".into(), PartitionIndex(1));
    assert_eq!(window.state_mut().state_mut().location.selection, selected);
}

#[test]
fn a_links_menu_cuts_it_and_leads_to_its_requests() {
    let fixture = healthy(orders(), 3, 3);
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    for entry in ["Cut link 1–2", "Inspect the link"] {
        for label in ["Link between broker 1 and broker 2: healthy", entry] {
            window.get_by_label(label).click();
            a_second_later(&mut window);
        }
    }

    let from = BrokerId(1);
    let to = BrokerId(2);
    let cut = Command::CutLink {
        from,
        to,
        both_ways: true,
    };
    assert_eq!(fixture.commands(), [cut]);
    assert_eq!(
        state(&mut window).location.selection,
        SelectedItem::Link(from, to)
    );
    window.get_by_label_contains(
        "Fetch v18 from broker 2 to broker 1, sent 312 ms ago, waiting for records, for orders-0",
    );
}

#[test]
fn the_records_of_one_topic_are_requested_for_a_replay() {
    let topics = vec![
        fake_topic("audit", 40, 90, 0.0),
        fake_topic("orders", 3, 90, 0.0),
    ];
    let fixture = healthy(topics, 3, 3);
    let requested = || {
        let lanes = fixture.focus().lanes.into_iter();
        Vec::from_iter(lanes.map(|lane| (lane.topic, lane.ranges.len())))
    };

    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    assert_eq!(requested(), [("audit".to_owned(), 16)]);

    state(&mut window).select(SelectedItem::Topic("orders".into()));
    window.run();
    assert_eq!(requested(), [("orders".to_owned(), 3)]);
}

#[test]
fn brokers_are_killed_and_restarted_from_the_table_by_key_and_from_the_palette() {
    let fixture = three_brokers::shop();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    let broker = BrokerId(3);
    window.get_by_label("Kill broker 3").click();
    window.run();
    // The selection moves from nothing to the first broker, and on to the third.
    for _ in 0..3 {
        window.key_press(egui::Key::ArrowDown);
        window.run();
    }
    for (modifiers, key) in [
        (egui::Modifiers::NONE, egui::Key::K),
        (egui::Modifiers::SHIFT, egui::Key::K),
        (egui::Modifiers::NONE, egui::Key::Z),
        (egui::Modifiers::NONE, egui::Key::R),
    ] {
        window.key_press_modifiers(modifiers, key);
        window.run();
    }
    palette(&mut window, "restart broker 2");
    // Every view shows the fault and offers to undo it.
    window.state_mut().state_mut().go_to(ViewKey::Groups);
    window.run();
    window.get_by_label("Undo: Restart").click();
    window.run();
    let dead = Command::RestartBroker { broker: DEAD };
    let expected = [
        Command::KillBroker { broker },
        Command::KillBroker { broker },
        Command::StopBroker { broker },
        Command::PauseBroker { broker },
        Command::RestartBroker { broker },
        dead.clone(),
        dead,
    ];
    assert_eq!(fixture.commands(), expected);
}

pub fn palette(window: &mut Window, typed: &str) {
    window.key_press_modifiers(egui::Modifiers::COMMAND, egui::Key::K);
    window.run();
    let field = window.get_by_label("Search topics, groups, brokers and actions");
    field.type_text(typed);
    window.run();
    window.key_press(egui::Key::Enter);
    window.run();
}

#[test]
fn links_are_cut_slowed_and_healed_and_a_broker_is_added() {
    let fixture = troubled();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    let (a, b) = (BrokerId(1), BrokerId(3));
    state(&mut window).select(SelectedItem::Link(a, b));
    window.run();
    window.get_by_label("Cut 1→3 of link 1–3").click();
    window.run();
    press_on_view(&mut window, egui::Modifiers::NONE, egui::Key::X);
    window.get_by_label("Slow by 200 ms: link 1–3").click();
    window.run();
    window.get_by_label("Heal links").click();
    window.run();
    // A single link, from its menu, by key and from the palette.
    window
        .get_by_label_contains("Link between broker 4 and broker 5")
        .click();
    a_second_later(&mut window);
    window.get_by_label("Heal link 4–5").click();
    a_second_later(&mut window);
    let slow = SelectedItem::Link(BrokerId(1), BrokerId(2));
    window.state_mut().state_mut().select(slow);
    window.run();
    press_on_view(&mut window, egui::Modifiers::NONE, egui::Key::H);
    palette(&mut window, "heal link 1 4");
    palette(&mut window, "cut link 2 3");
    window.get_by_label("Add a broker").click();
    window.run();
    let cut = |from, to, both_ways| Command::CutLink {
        from,
        to,
        both_ways,
    };
    let heal = |a, b| Command::HealLink {
        a: BrokerId(a),
        b: BrokerId(b),
    };
    let expected = [
        cut(a, b, false),
        cut(a, b, true),
        Command::SlowLink {
            a,
            b,
            delay_ms: 200,
        },
        Command::HealLinks,
        heal(4, 5),
        heal(1, 2),
        heal(1, 4),
        cut(BrokerId(2), b, true),
        Command::AddBroker,
    ];
    assert_eq!(fixture.commands(), expected);
}

#[test]
fn a_power_loss_happens_only_after_confirmation() {
    let fixture = three_brokers::shop();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    window.get_by_label("More").click();
    window.run();
    window.get_by_label("Power cut…").click();
    window.run();
    window.get_by_label_contains("acknowledged before they reach the disk");
    window.get_by_label("Cancel").click();
    window.run();
    assert_eq!(fixture.commands(), []);
    press_on_view(&mut window, egui::Modifiers::SHIFT, egui::Key::U);
    let buttons = window.get_all_by_role_and_label(egui::accesskit::Role::Button, "Power cut");
    buttons
        .last()
        .expect("the dialog's, above the view's")
        .click();
    window.run();
    assert_eq!(fixture.commands(), [Command::PullPlug]);
}

#[test]
fn another_leader_is_elected_among_those_in_sync() {
    let fixture = three_brokers::shop();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    let partition = PartitionIndex(1);
    let selection = SelectedItem::Partition("orders".into(), partition);
    window.state_mut().state_mut().select(selection);
    window.run();
    window.get_by_label("Move leader…").click();
    window.run();
    let dead = "Elect broker 2 as leader of orders-1";
    assert!(window.query_by_label(dead).is_none(), "it does not run");
    window.get_by_label("broker 2 is killed");
    window
        .get_by_label("Elect broker 1 as leader of orders-1")
        .click();
    window.run();
    let expected = Command::ElectLeader {
        topic: "orders".into(),
        partition,
        broker: BrokerId(1),
        unclean: false,
    };
    assert_eq!(fixture.commands(), [expected]);
    window
        .get_by_label("Undo: orders-1: broker 1 instead of 3")
        .click();
    window.run();
    let back = Command::ElectLeader {
        topic: "orders".into(),
        partition,
        broker: BrokerId(3),
        unclean: false,
    };
    assert_eq!(fixture.commands().last(), Some(&back));
}

#[test]
fn a_partitions_recent_events_begin_with_its_broker() {
    let mut window = open(&three_brokers::shop(), SIZES[0], true, |_| {});
    show(&mut window);
    let selection = SelectedItem::Partition("orders".into(), PartitionIndex(1));
    window.state_mut().state_mut().select(selection);
    window.run();
    for said in [
        "Broker 3 leads orders-1 in epoch 1 (was broker 2): the session of broker 2 timed out",
        "Broker 2 is fenced and cannot lead or be in an ISR: the session of broker 2",
        "Killed (connections reset, nothing flushed): requested by the user.",
    ] {
        window.get_by_label_contains(said);
    }
}

/// On a real cluster: the dialog first stops the broker, which then leaves the cluster and the table.
#[test]
fn an_added_broker_is_removed_through_its_dialog() {
    let mut stage = ClusterWindow::open(3);
    let added = BrokerId(4);
    stage.send(Command::AddBroker);
    let state = move |snapshot: &ClusterSnapshot| {
        let mut brokers = snapshot.brokers.iter();
        let found = brokers.find(|broker| broker.id == added);
        found.map(|broker| broker.state.clone())
    };
    stage.wait_until("another broker", |snapshot| {
        let registered = snapshot.brokers.iter().any(|broker| {
            let one = broker.registration.filter(|one| !one.fenced);
            broker.id == added && one.is_some()
        });
        registered && state(snapshot) == Some(BrokerState::Running)
    });
    let shown = stage.window.state_mut().state_mut();
    shown.go_to(ViewKey::Cluster);
    shown.select(SelectedItem::Broker(added));
    stage.click("Remove broker 4…");
    stage.wait_for_text("Stop it first.");
    stage.click("Stop broker");
    stage.wait_until("its end", |snapshot| {
        state(snapshot) == Some(BrokerState::Stopped)
    });
    stage.wait_for_text("It is unregistered");
    a_second_later(&mut stage.window);
    stage.click("Remove broker");
    stage.wait_until("a cluster without it", |snapshot| state(snapshot).is_none());
    stage.wait_for_text("3 of 3 brokers");
    a_second_later(&mut stage.window);
    assert_eq!(stage.window.state_mut().state_mut().dialog, None);
    let card = stage
        .window
        .query_all_by_label_contains("Broker 4 in the cluster");
    assert_eq!(card.count(), 0);
    stage.close();
}
