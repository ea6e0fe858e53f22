//! Plays the first half of the tutorial with pointer and keyboard, in the default window of a small screen.
//!
//! After each step, what the text names must be painted whole, with nothing over it.

use egui::{Key, Modifiers, Order, Rect, vec2};
use egui_kittest::kittest::Queryable as _;
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::{ClusterSnapshot, Command};
use klar_source::SnapshotSource as _;
use klar_testing::steady_settings;

use crate::tests::cluster_window::ClusterWindow;
use crate::tests::group_moves::drag;
use crate::tests::harness::{SMALL_SCREEN_WINDOW, a_second_later, save_and_check};
use crate::tests::legibility::{is_fully_visible, texts_within};
use crate::tests::values::typed;

const TUTORIAL: &str = include_str!("../../../../docs/getting-started/tutorial.md");

struct TutorialPlayer {
    live: ClusterWindow,
    /// The name that the new group will get.
    group: &'static str,
}

impl TutorialPlayer {
    /// Waits for the one widget whose name contains `name`, checks that nothing covers it, and returns its place.
    #[track_caller]
    fn find(&mut self, name: &str) -> Rect {
        self.live.wait_for_text(name);
        let window = &self.live.window;
        let rect = window.get_by_label_contains(name).rect();
        assert!(window.ctx.content_rect().contains_rect(rect), "{name}");
        for corner in [rect.left_top(), rect.center(), rect.right_bottom()] {
            let order = window.ctx.layer_id_at(corner).map(|layer| layer.order);
            assert!(
                matches!(order, None | Some(Order::Background)),
                "{name} is covered"
            );
        }
        rect
    }

    /// Waits until these words of the tutorial are legible.
    #[track_caller]
    fn see(&mut self, text: &str) {
        assert!(TUTORIAL.contains(text), "the tutorial does not name {text}");
        self.live
            .wait_for_window(text, |window| is_fully_visible(window, text));
    }

    /// Clicks the button that shows `label`, and has the accessible name `name`.
    #[track_caller]
    fn click(&mut self, label: &str, name: &str) {
        self.see(label);
        a_second_later(&mut self.live.window);
        self.live.click(name);
        self.live.window.remove_cursor();
    }

    fn enter(&mut self, field: &str, text: &str) {
        self.find(field);
        a_second_later(&mut self.live.window);
        self.live.click(field);
        self.live
            .window
            .key_press_modifiers(Modifiers::COMMAND, Key::A);
        self.live.window.get_by_label(field).type_text(text);
        self.live.window.step();
    }

    #[track_caller]
    fn send(&mut self, value: &str, offset: i64) {
        self.enter("Value to send", value);
        self.click("Send", "Send");
        self.find(&format!("✓ orders-2@{offset}"));

        let card = self.find(&format!("Partition 2, offset {offset}: kim {value}"));
        let mut texts = texts_within(&self.live.window, card.with_max_y(card.bottom() + 16.0));
        texts.sort();
        let mut expected = [offset.to_string(), "kim".to_owned(), value.to_owned()];
        expected.sort();
        assert_eq!(texts, expected);
    }

    #[track_caller]
    fn flag_at(&mut self, offset: i64) -> Rect {
        self.find(&format!(
            "Flag of {} in partition 2: offset {offset}",
            self.group
        ))
    }

    fn end_step(&mut self, name: &str) {
        save_and_check(
            &mut self.live.window,
            &format!("tutorial-{}-{name}", self.group),
            true,
            SMALL_SCREEN_WINDOW,
        );
    }

    fn produce(&mut self) {
        self.live
            .window
            .key_press_modifiers(Modifiers::COMMAND, Key::N);
        self.live.window.run_steps(3);
        self.live.window.input_mut().events.extend(typed("orders"));
        self.live.window.run_steps(3);
        self.see("Create topic");
        self.live
            .window
            .get_all_by_label("Create topic")
            .last()
            .unwrap()
            .click();
        for text in ["Overview", "You", "Partition 2"] {
            self.see(text);
        }

        self.enter("Key to send", "kim");
        self.send("booked", 0);
        self.find("murmur2(kim) mod 3 = 2");
        self.send("paid", 1);
        self.end_step("produce");
    }

    fn consume_and_lag(&mut self) {
        self.see("Consumers");
        self.click("+", "Add a member");
        self.see("Consumer 1");
        self.see(self.group);
        self.find("2:0 kim booked");
        self.find("2:1 kim paid");
        self.flag_at(2);
        self.end_step("consume");

        self.click("Pause", "Pause Consumer 1");
        self.see("Resume");
        self.send("packed", 2);
        self.send("sent", 3);
        self.see("lag 2");
        self.click("Read 1", "Read 1 record with Consumer 1");
        self.see("lag 1");
        self.end_step("lag");
    }

    fn seek(&mut self) {
        let first = self.find("Partition 2, offset 0:");
        let flag = self.flag_at(3).center();
        let to = first.left_center() - vec2(4.0, 0.0);
        drag(&mut self.live.window, flag, to);
        self.live.window.drop_at(to);
        self.see("lag 4");
        self.flag_at(0);
        self.end_step("seek");

        self.click("Resume", "Resume Consumer 1");
        self.flag_at(4);
        self.live
            .wait_until("three records were read twice", |now| {
                now.consumers.last().unwrap().records == 7
            });
    }

    fn kill(&mut self) {
        let row = self.find("Partition 2: ");
        let old = leader(&self.live.source.latest()).unwrap();
        self.find(&format!("Partition 2 on broker {old}: leader"));
        self.click("Kill", &format!("Kill broker {old}"));
        self.live.wait_until("a new leader", |now| {
            leader(now).is_some_and(|new| new != old)
        });

        let new = leader(&self.live.source.latest()).unwrap();
        self.find(&format!("Partition 2 on broker {new}: leader"));
        self.find(&format!("Broker {new} took over partition 2"));
        self.send("rated", 4);
        assert_eq!(self.find("Partition 2: "), row);
        self.end_step("kill");

        self.click("Restart", &format!("Restart broker {old}"));
        self.find(&format!("Partition 2 on broker {old}: in-sync"));
        self.end_step("restart");
    }
}

fn leader(now: &ClusterSnapshot) -> Option<BrokerId> {
    now.partition("orders", PartitionIndex(2))?.leader
}

#[test]
fn everything_that_the_tutorial_names_is_visible_on_a_small_screen() {
    play(small_window(), "billing");
}

#[test]
fn the_tutorial_works_after_try_it() {
    let mut live = small_window();
    crate::tests::start::try_it(&mut live, "orders");
    live.wait_until("the demo's clients", |now| {
        let has_member = now
            .group("billing")
            .is_some_and(|it| !it.members.is_empty());
        has_member && !now.producers.is_empty()
    });

    // The tour ends by removing these, and the group stays.
    let running = live.source.latest();
    for producer in running.producers.iter() {
        live.send(Command::StopProducer { id: producer.id });
    }
    for consumer in running.consumers.iter() {
        live.send(Command::StopConsumer { id: consumer.id });
    }
    live.wait_until("no clients", |now| {
        let has_consumer = now.consumers.iter().any(|own| own.state.is_alive());
        !has_consumer && !now.producers.iter().any(|own| own.running)
    });
    let name = "orders".to_owned();
    live.send(Command::DeleteTopic { name, now: true });
    live.wait_until("no topic", |now| now.topic("orders").is_none());

    play(live, "analytics");
}

fn small_window() -> ClusterWindow {
    let mut live = ClusterWindow::with_settings(3, steady_settings());
    live.window.set_size(SMALL_SCREEN_WINDOW);
    live.wait_until("three brokers", |now| {
        now.brokers.iter().all(|broker| broker.is_in_use())
    });
    live
}

fn play(live: ClusterWindow, group: &'static str) {
    let mut player = TutorialPlayer { live, group };
    player.produce();
    player.consume_and_lag();
    player.seek();
    player.kill();

    player.click("Stop ▾", "Stop Consumer 1");
    player.click("Leave the group", "Leave the group");
    player.click("More", "More");
    player.see("Delete topic");
    player.live.close();
}
