//! Takes lessons on a real cluster with clicks and typing alone, and checks what their stages show.
//!
//! `make pictures ARGS='--ignored stage::every'` saves every step of every lesson.

mod find;
mod held;
mod outcomes;
mod remote;
mod stalls;

use std::sync::Arc;
use std::time::Duration;

use egui::Vec2;
use egui::accesskit::Role;
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_base::ids::PartitionIndex;
use klar_cluster::ClusterConfig;
use klar_cluster::sources::practice_config;
use klar_lessons::{Lesson, LessonPhase};
use klar_model::{Command, Durability, InjectionRule, PartitionBy, ProduceOne};
use klar_source::SnapshotSource as _;
use klar_testing::steady_settings;

use self::LearnerInput::{Click, Send};
use crate::context::state::{PracticeRequest, ThemeChoice, UiState, ViewKey};
use crate::features::lessons;
use crate::features::lessons::active_lesson::ActiveLesson;
use crate::features::lessons::state::{
    ALL_LESSONS, LessonController, LessonInput, begin_lesson, play_lesson,
};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{SIZES, save_screenshot, screen_text, screenshots_are_wanted};
use crate::tests::legibility::problems;
use crate::tests::lessons::first_answer;

/// Windows that are too low for the usual sizes: a small laptop, and a Full HD screen at 200 %.
const LOW_SIZES: [Vec2; 2] = [Vec2::new(960.0, 540.0), Vec2::new(1200.0, 600.0)];

const FROZEN_REPLICATION: &str = include_str!("stage/frozen-replication.toml");
const TOO_FEW_REPLICAS: &str = include_str!("stage/too-few-replicas.toml");

/// Something that the learner does during a task.
#[derive(Clone, Copy)]
enum LearnerInput {
    /// Types this key into the form and sends the record.
    Send(&'static str),
    /// Clicks the first enabled button whose name begins with this.
    Click(&'static str),
    /// Kills the leader of `orders-0`.
    KillLeader,
}

/// What the learner does in the task of the lesson with this number.
fn task_of(number: u32) -> &'static [LearnerInput] {
    match number {
        1 => &[Send("leo"), Send("sam")],
        2 => &[Click("Start it in a new group")],
        3 => &[Click("Stop Consumer"), Click("Stop Consumer")],
        4 => &[Click("Move the offset"), Click("Start a consumer")],
        5 => &[LearnerInput::KillLeader],
        6 => &[Click("Let a follower"), Click("Kill the leader")],
        7 => &[Click("Restart broker"), Click("Send a payment")],
        9 => &[Click("Crash")],
        10 => &[Click("Raise max.poll")],
        11 => &[Click("Set retention")],
        12 => &[Send("dev"), Send("lea")],
        13 => &[Click("Restore the network")],
        14 => &[Click("Stop the consumer"), Send("kim"), Send("dev")],
        15 => &[Click("Start a transfer"), Click("Commit")],
        16 => &[Send("ana"), Click("Compact now")],
        18 => &[Click("Add it with a default")],
        19 => &[
            Click("Lose a response"),
            Click("Lose a response"),
            Click("Send an idempotent"),
        ],
        20 => &[Click("Delete the deny"), Click("Send as kiosk")],
        21 => &[Click("Add an order"), Click("Reject it")],
        29 => &[Send("sam")],
        30 => &[Click("Restart broker")],
        31 => &[Click("Reconnect broker")],
        32 => &[Click("Restart broker 2"), Click("Restart broker 5")],
        33 => &[Click("Book an order")],
        34 => &[Click("Elect broker")],
        _ => &[Send("me")],
    }
}

fn steady_config() -> ClusterConfig {
    ClusterConfig {
        settings: steady_settings(),
        ..ClusterConfig::temporary()
    }
}

/// A learner at a window on three real brokers.
struct LessonTaker {
    live: ClusterWindow,
    /// Nobody else touches the cluster, so a stall with a remedy would blame the lesson's own fault.
    is_alone: bool,
}

impl LessonTaker {
    fn new(config: ClusterConfig) -> LessonTaker {
        let mut live = ClusterWindow::on(config);
        live.wait_until("three brokers", |snapshot| {
            snapshot.brokers.iter().all(|one| one.is_in_use())
        });
        live.window.state_mut().state_mut().go_to(ViewKey::Start);
        LessonTaker {
            live,
            is_alone: false,
        }
    }

    fn at(lesson: &str) -> LessonTaker {
        LessonTaker::with_config(lesson, steady_config())
    }

    /// A lesson that waits for a failover needs the short default session. It runs in memory, where no sync delays a
    /// broker.
    fn with_failover(lesson: &str) -> LessonTaker {
        LessonTaker::with_config(lesson, practice_config(Durability::Memory))
    }

    /// Like [`Self::with_failover`], for the text of a lesson's file.
    fn with_file(text: &str) -> LessonTaker {
        let mut learner = LessonTaker::new(practice_config(Durability::Memory));
        begin_lesson(learner.state(), &Arc::new(Lesson::parse(text).unwrap()));
        learner
    }

    fn with_config(lesson: &str, config: ClusterConfig) -> LessonTaker {
        let mut learner = LessonTaker::new(config);
        begin_lesson(learner.state(), &lessons::state::find(lesson).unwrap());
        learner
    }

    fn state(&mut self) -> &mut UiState {
        self.live.window.state_mut().state_mut()
    }

    fn active(&mut self) -> &ActiveLesson {
        self.state()
            .features
            .get::<LessonController>()
            .active()
            .unwrap()
    }

    fn wait(&mut self, what: &str, mut is_there: impl FnMut(&mut LessonTaker) -> bool) {
        let source = self.live.source.clone();
        source.eventually_ok(what, || {
            self.live.window.step();
            let failure = self
                .state()
                .features
                .get::<LessonController>()
                .active()
                .and_then(|active| active.run.failure());
            assert_eq!(failure, None);
            let is_alone = self.is_alone;
            let lessons = self.state().features.get::<LessonController>();
            assert_eq!(lessons.remedy().filter(|_| is_alone), None);
            if is_there(self) {
                return Ok(());
            }
            Err(screen_text(&self.live.window))
        });
    }

    fn wait_for_phase(&mut self, phase: LessonPhase) {
        self.wait(&format!("{phase:?}"), |learner| {
            learner
                .state()
                .features
                .get::<LessonController>()
                .active()
                .is_some_and(|active| active.shown_phase == phase)
        });
    }

    /// Waits until the stage or the panel has a text, control or record whose name contains this.
    fn sees(&mut self, text: &str) {
        self.wait(text, |learner| {
            learner
                .live
                .window
                .query_all_by_label_contains(text)
                .next()
                .is_some()
        });
    }

    fn does_not_see(&self, text: &str) {
        let found = self.live.window.query_all_by_label_contains(text);
        assert_eq!(found.count(), 0, "{text}");
    }

    fn click(&mut self, name: &str) {
        self.click_when(name, |_| true);
    }

    /// A lesson takes no guess while a broker is missing, as one may be for a moment on a busy machine.
    fn guess(&mut self, name: &str) {
        self.click_when(name, |lessons| lessons.accepts(LessonInput::Guess(0)));
        assert!(self.active().run.guessed().is_some(), "{name} was ignored");
    }

    fn click_when(&mut self, name: &str, is_ready: fn(&LessonController) -> bool) {
        self.wait(name, |learner| {
            if !is_ready(learner.state().features.get::<LessonController>()) {
                return false;
            }

            let mut buttons = learner.live.window.query_all_by_role(Role::Button);
            let button = buttons.find(|button| {
                let node = button.accesskit_node();
                !node.is_disabled() && node.label().is_some_and(|label| label.starts_with(name))
            });
            button.inspect(|button| button.click_accesskit()).is_some()
        });
        self.live.window.run_steps(2);
    }

    /// Waits for the next step, and answers its question or does its task.
    fn take_step(&mut self) {
        self.wait_for_phase(LessonPhase::Asking);
        self.save_screenshots("question");
        if self.active().run.step().find.is_some() {
            self.find_answer();
        } else if self.active().run.step().is_task() {
            for input in task_of(self.active().run.lesson().number.unwrap()) {
                self.perform(*input);
            }
        }
        if !self.active().run.step().is_task() {
            let guess = first_answer(self.active());
            self.guess(&guess);
        }
        self.wait_for_phase(LessonPhase::Answered);
        self.save_screenshots("answer");
    }

    /// The sum of the log ends of the stage's topic.
    fn log_ends(&mut self) -> i64 {
        let now = self.live.source.latest();
        let topic = now.topic(&self.active().run.lesson().stage.topic).unwrap();
        topic.partitions.iter().map(|log| log.log_end.0).sum()
    }

    fn perform(&mut self, input: LearnerInput) {
        match input {
            Send(key) => {
                let before = self.log_ends();
                self.type_into("Key to send", key);
                self.click("Send");
                self.wait("the record", |learner| learner.log_ends() > before);
            }
            Click(name) => self.click(name),
            LearnerInput::KillLeader => {
                let now = self.live.source.latest();
                let leader = now.topic("orders").unwrap().partitions[0].leader.unwrap();
                self.click(&format!("Kill broker {leader}"));
            }
        }
        self.wait("the action", |learner| {
            !learner.active().run.has_pending_actions()
        });
    }

    /// Saves the window in both themes and every size if that is wanted, and prints what is illegible.
    fn save_screenshots(&mut self, moment: &str) {
        if !screenshots_are_wanted() {
            return;
        }
        self.live
            .run_for(Duration::from_millis(if moment == "answer" {
                1_500
            } else {
                300
            }));
        let run = &self.active().run;
        let name = format!(
            "stage-{:02}-{}-{moment}",
            run.lesson().number.unwrap_or(0),
            run.step_index() + 1
        );
        for (theme, is_dark) in [(ThemeChoice::Light, false), (ThemeChoice::Dark, true)] {
            for size in LOW_SIZES.into_iter().chain(SIZES.into_iter().rev()) {
                self.state().preferences.theme = theme;
                self.live.window.set_size(size);
                self.live.window.run_steps(2);
                save_screenshot(&mut self.live.window, &name, is_dark, size);
            }
        }
    }

    /// Fails if a text is cut off or covered in any window size.
    fn check_legibility(&mut self) {
        for size in SIZES.into_iter().rev() {
            self.live.window.set_size(size);
            self.live.window.run_steps(2);
            assert_eq!(
                problems(&self.live.window),
                Vec::<String>::new(),
                "{size:?}"
            );
        }
    }

    /// Plays the lesson that `request` asks for on a new cluster, as the whole window does.
    fn in_new_cluster(&mut self, request: impl FnOnce(&mut LessonTaker)) {
        self.state().clusters.opens_practice = true;
        request(self);
        self.wait("the request for a cluster", |learner| {
            learner.state().clusters.practice_request.is_some()
        });
        let requested = self.state().clusters.practice_request.take();
        let Some(PracticeRequest::Lesson(lesson, step)) = requested else {
            panic!("{requested:?}");
        };

        let mut earlier = std::mem::replace(self, LessonTaker::new(steady_config()));
        self.state().preferences = std::mem::take(&mut earlier.state().preferences);
        earlier.live.close();
        play_lesson(self.state(), &lesson, step);
    }

    fn leave(mut self) {
        let is_in_views = self.state().lesson().is_in_views;
        self.click(if is_in_views {
            "Leave"
        } else {
            "← All experiments"
        });
        self.wait("the end of the lesson", |learner| {
            !learner.state().lesson().is_visible
        });
        self.live.close();
    }
}

#[test]
fn a_beginner_writes_a_record_opens_it_and_goes_on_to_the_next_lesson() {
    let mut learner = LessonTaker::new(steady_config());
    learner.click("Start");
    learner.take_step();
    learner.sees("Partition 0, offset 2: kim paid");
    learner.check_legibility();
    learner.click("Next");
    learner.take_step();
    learner.sees("Partition 0, offset 3: me booked");
    learner.sees("0:3");
    for hidden in ["Broker", "Send slowly", "Add a member", "acks", "Whole log"] {
        learner.does_not_see(hidden);
    }
    learner.check_legibility();
    learner.click("Partition 0, offset 3");
    learner.sees("orders-0@3");
    learner.click("← Back to the experiment");
    learner.click("Do this with");
    learner.sees("Copy code");
    learner.check_legibility();
    learner.click("Close");
    learner.in_new_cluster(|learner| learner.click("Next experiment"));
    learner.sees("Basics · 2 of 10");
    learner.take_step();
    learner.sees("hash(kim)");
    learner.sees("mod 3 = 2");
    learner.check_legibility();
    assert_eq!(learner.live.window.state_mut().notices_mut().shown(), []);
    let preferences = &learner.state().preferences;
    let completed = ALL_LESSONS
        .iter()
        .take(2)
        .map(|lesson| preferences.has_completed(lesson));
    assert_eq!(completed.collect::<Vec<_>>(), [true, false]);
    learner.leave();
}

#[test]
fn a_task_on_the_stage_gives_its_hints_one_at_a_time() {
    let mut learner = LessonTaker::at("Records");
    learner.take_step();
    learner.click("Next");
    learner.wait_for_phase(LessonPhase::Asking);
    learner.does_not_see("You are a producer too.");

    learner.click("Show a hint");
    learner.sees("You are a producer too.");
    learner.does_not_see("Any key and any value");
    assert!(!learner.state().lesson().hides_diagnosis);

    learner.click("Show a hint");
    learner.sees("Any key and any value");
    let window = &mut learner.live.window;
    window
        .get_by_role_and_label(Role::RadioButton, "Hint 1")
        .click_accesskit();
    learner.sees("You are a producer too.");
    learner.does_not_see("Any key and any value");
    learner.live.close();
}

#[test]
fn the_stage_shows_an_answer_only_after_the_guess() {
    let labels = ["; partition 0", "; partition 1"];
    let mut learner = LessonTaker::at("Groups");
    learner.wait_for_phase(LessonPhase::Asking);
    labels.iter().for_each(|label| learner.does_not_see(label));

    learner.take_step();
    labels.iter().for_each(|label| learner.sees(label));
    learner.check_legibility();
    learner.live.close();
}

#[test]
fn every_group_has_its_members_and_its_flag() {
    let mut learner = LessonTaker::at("Lag");
    learner.take_step();

    for group in ["billing", "shipping"] {
        learner.sees(&format!("Group {group}"));
        learner.sees(&format!("Flag of {group} in partition 0"));
    }
    let members = learner
        .live
        .window
        .query_all_by_label_contains("Consumer 1: ");
    assert_eq!(members.count(), 2);
    learner.check_legibility();

    // The next step sends two records by itself.
    learner.sees("7 sent");
    learner.click("Next");
    learner.wait_for_phase(LessonPhase::Asking);
    learner.live.window.run_steps(2);
    learner.does_not_see("7 sent");
    learner.live.close();
}

#[test]
fn only_the_classic_group_waits_for_its_slow_member() {
    let labels = [
        "3 of 3 partitions stopped",
        "1 of 3 partitions stopped",
        "handed over",
        "nobody reads",
        "never stopped",
    ];
    let mut learner = LessonTaker::at("Rebalancing");
    learner.wait_for_phase(LessonPhase::Asking);
    labels.iter().for_each(|label| learner.does_not_see(label));

    // A member that cannot commit stays busy, however slowly the test runs.
    for consumer in &learner.live.source.latest().consumers {
        if consumer.plan.rate > 0.0 {
            let rule = InjectionRule::error("COORDINATOR_LOAD_IN_PROGRESS");
            let rule = rule.api("OffsetCommit").client(&consumer.client_id);
            learner.live.send(Command::Inject(Box::new(rule)));
        }
    }
    learner
        .live
        .wait_until("the rules", |now| now.injections.len() == 2);
    learner.guess("In both");

    learner
        .live
        .wait_until("refused commits, and the end of one rebalance", |now| {
            let shipping = now.group("shipping");
            now.injections.iter().all(|rule| rule.hits > 1)
                && shipping.is_some_and(|group| group.state == "Stable" && group.members.len() == 3)
        });
    learner.wait("both partitions of the fast member", |learner| {
        learner
            .live
            .window
            .query_all_by_label("waits for Consumer 2")
            .count()
            == 2
    });
    assert_eq!(learner.active().run.phase(), LessonPhase::Acting);

    learner.live.send(Command::RemoveInjection { id: None });
    learner.wait_for_phase(LessonPhase::Answered);
    labels.iter().for_each(|label| learner.sees(label));
    learner.sees("Consumer 2 (slow)");
    learner.check_legibility();
    learner.live.close();
}

/// A window at the first answer of a lesson about failovers, which uses no term that it has not explained.
fn at_answer_without_new_terms(lesson: &str) -> LessonTaker {
    let mut learner = LessonTaker::with_failover(lesson);
    learner.take_step();
    for text in ["fenced", "Controller", "controller", "ISR"] {
        learner.does_not_see(text);
    }
    learner
}

#[test]
fn the_first_failover_has_no_new_terms() {
    let mut learner = at_answer_without_new_terms("Failover");
    learner.sees("took over, and stored the payment");
    learner.sees("2 of 3 replicas in sync");
    learner.does_not_see("idempotent");
    learner.check_legibility();
    learner.live.close();
}

#[test]
fn a_stage_of_replicas_has_no_new_terms_and_shows_who_took_over() {
    let mut learner = at_answer_without_new_terms("Failover demo");
    learner.click("Next");
    learner.take_step();
    learner.sees(": killed");
    learner.sees(": leads partition 0");
    learner.check_legibility();
    learner.live.close();
}

#[test]
fn acknowledgements_reach_the_card_while_time_is_paused() {
    let mut learner = LessonTaker::with_file(FROZEN_REPLICATION);
    learner.sees("The last three payments are acknowledged.");
    learner.sees("Time is paused");
    learner.sees("3 acknowledged");
    learner.live.close();
}

#[test]
fn a_rejection_is_shown_with_the_number_of_replicas_in_sync() {
    let mut learner = LessonTaker::with_file(TOO_FEW_REPLICAS);
    learner.take_step();
    learner.sees("rejected: NOT_ENOUGH_REPLICAS");
    learner.sees("1 in sync, 2 required: too few");
    learner.check_legibility();
    learner.click("Next");
    learner.take_step();
    learner.sees("1 in sync, 1 required: enough");
    learner.live.close();
}

#[test]
fn the_records_that_a_crash_repeats_are_marked() {
    let mut learner = LessonTaker::at("Commits");
    learner.take_step();
    learner.click("Next");
    learner.wait_for_phase(LessonPhase::Asking);
    learner.sees("Flag of shipping in partition 0: offset 5");
    learner.sees("commits before processing; at position 5");
    learner.take_step();
    learner.sees("crashed at position 5");
    learner.check_legibility();

    learner.click("Next");
    learner.take_step();
    learner.sees("Flag of audit in partition 0");
    learner.sees("Consumer 1: crashed");
    learner.wait("a note below a repeated record", |learner| {
        learner.live.window.query_all_by_label("twice").count() > 0
    });
    learner.check_legibility();

    learner.click("Show everything");
    assert!(learner.state().shows_overview());
    learner.live.close();
}

#[test]
fn the_partitioner_shows_no_hash_that_leads_elsewhere() {
    let mut learner = LessonTaker::at("Partitions");
    learner.take_step();
    learner.sees("mod 3 = 2");
    let mut record = ProduceOne {
        topic: "orders".to_owned(),
        key: Some(b"kim".to_vec()),
        ..ProduceOne::default()
    };
    record.settings.partition = PartitionBy::Fixed(PartitionIndex(1));
    learner.live.send(Command::write_raw(record));
    learner.sees("another rule");
    learner.does_not_see("mod 3");
    learner.check_legibility();
    learner.live.close();
}

#[test]
fn a_chapter_asks_its_missed_questions_again_before_its_incident() {
    let mut learner = LessonTaker::at("Adding partitions");
    learner.take_step();
    learner.click("Next");
    learner.wait_for_phase(LessonPhase::Asking);
    learner.click("Skip");
    learner.sees("Basics: missed question 1 of 1");
    learner.click("To another partition, while");
    learner.sees("you were right");
    learner.in_new_cluster(|learner| learner.click("Next: incident"));
    learner.wait_for_phase(LessonPhase::Asking);
    assert!(learner.active().run.lesson().is_incident());
    learner.live.close();
}

#[test]
fn lost_records_stay_on_the_stage_with_their_labels() {
    let mut learner = LessonTaker::with_file(FROZEN_REPLICATION);
    learner.take_step();
    learner.sees("Lost: broker");
    learner.sees("has this record at offset 4, but the leader does not: eli lost");
    learner.sees("'s copy of partition 0, offset 1: ben 7 €");
    learner.does_not_see("Fold partition");
    learner.check_legibility();
    learner.leave();
}

#[test]
fn each_consumer_of_a_transaction_shows_what_it_received() {
    let mut learner = LessonTaker::at("Transactions");
    learner.take_step();
    learner.sees("held back");
    learner.click("Next");
    learner.take_step();
    for text in [
        "aborted",
        "sum 0: balanced",
        "sum \u{2212}50: does not add up",
        "1 sent; crashed",
    ] {
        learner.sees(text);
    }
    learner.check_legibility();
    learner.leave();
}

#[test]
fn a_lost_response_and_its_retry_are_drawn_with_what_the_broker_did() {
    let mut learner = LessonTaker::at("Idempotence");
    let steps: [&[&str]; 4] = [
        &[
            "idempotence off",
            "response lost",
            "retry",
            "stored again",
            "duplicate",
        ],
        &[
            "idempotence on",
            "not stored again",
            "already has sequence 0",
        ],
        &["sent 2 records", "at offset 4"],
        &["shop 6", "retry 2", "at offset 6"],
    ];
    for (index, labels) in steps.into_iter().enumerate() {
        if index > 0 {
            learner.click("Next");
        }
        learner.take_step();
        for label in labels {
            // The lesson's text has some of these words, too.
            learner.wait(label, |learner| {
                learner.live.window.query_all_by_label(label).count() > 0
            });
        }
        learner.check_legibility();
    }
    let duplicates = learner.live.window.query_all_by_label("duplicate");
    assert_eq!(duplicates.count(), 1, "only ana's was caused by a retry");
    learner.leave();
}

#[test]
fn retries_after_a_lost_request_or_an_error_are_drawn_and_a_payment_can_be_sent_twice() {
    let mut learner = LessonTaker::at("Idempotence");
    learner.wait_for_phase(LessonPhase::Asking);
    let error = InjectionRule::error("NOT_ENOUGH_REPLICAS");
    for rule in [InjectionRule::disconnect(), error] {
        let rule = rule.api("Produce").topic("orders").times(1);
        learner.live.send(Command::Inject(Box::new(rule)));
    }
    learner
        .live
        .wait_until("the rules", |now| now.injections.len() == 2);
    learner.take_step();
    learner.sees("retry 3");
    learner.sees("stored again");
    for label in [
        "send",
        "request lost",
        "NOT_ENOUGH_REPLICAS",
        "response lost",
        "stored",
        "duplicate",
    ] {
        let drawn = learner.live.window.query_all_by_label(label);
        assert_eq!(drawn.count(), 1, "{label}");
    }
    learner.check_legibility();
    for _ in 0..2 {
        learner.click("Next");
        learner.take_step();
    }

    // The learner pays before losing a response, and so has to pay again.
    learner.click("Next");
    learner.wait_for_phase(LessonPhase::Asking);
    learner.perform(Click("Send an idempotent"));
    learner.live.wait_until("the first payment", |now| {
        let mut producers = now.producers.iter();
        producers.any(|one| one.plan.name == "shop 6" && one.acked == 1 && !one.running)
    });
    learner.sees("at offset 6");
    learner.perform(Click("Lose a response"));
    learner.perform(Click("Send an idempotent"));
    learner.wait_for_phase(LessonPhase::Answered);
    learner.sees("at offset 7");
    learner.live.close();
}

/// It ends before the step that waits for a lock to expire. An overloaded machine may let one expire earlier, so no
/// check depends on who holds a record.
#[test]
fn a_share_group_is_drawn_with_its_workers_and_the_order_of_their_work() {
    let mut learner = LessonTaker::at("Share groups");
    learner.take_step();
    learner.sees("offset 4: lea");
    learner.sees("Consumer 3");
    learner.does_not_see("dlq.orders");
    learner.check_legibility();
    learner.click("Next");
    learner.take_step();
    learner.click("Next");
    learner.take_step();
    learner.sees("Accepted last, in this order");
    learner.check_legibility();
    learner.leave();
}

#[test]
fn compacted_records_are_shown_before_and_after() {
    let mut learner = LessonTaker::at("Compaction");
    learner.sees("Partition 0, offset 0: kim booked");
    learner.take_step();
    learner.sees("4 records");
    learner.sees("Written to partition 0, offset 0: kim booked");
    assert!(
        learner
            .live
            .window
            .query_by_label("Partition 0, offset 0: kim booked")
            .is_none()
    );
    learner.check_legibility();
    learner.leave();
}

#[test]
fn an_old_consumer_reads_what_its_schema_allows() {
    let mut learner = LessonTaker::at("Schemas");
    learner.take_step();
    learner.sees("Partition 0, offset 1: sam v2");
    learner.sees("reads with version 1; gets customer sam, price 4");
    learner.click("Next");
    learner.take_step();
    learner.sees("Partition 0, offset 2: dev v3");
    learner.sees("reads with version 1; cannot read offset 2");
    learner.check_legibility();
    learner.click("Next");
    learner.take_step();
    learner.sees("FORWARD: version 4 refused");
    learner.click("Next");
    learner.take_step();
    learner.sees("Old records are read with the default, EUR.");
    learner.check_legibility();
    learner.leave();
}

#[test]
fn each_user_has_its_acls_and_the_brokers_verdict() {
    let mut learner = LessonTaker::at("ACLs");
    let steps: [&[&str]; 5] = [
        &["kiosk: Write allowed; no ACL"],
        &[
            "shop: Write allowed; Allow User:shop to Write",
            "kiosk: Write denied; no ACL",
        ],
        &["shop: Read denied"],
        &[
            "shop: Write allowed",
            "kiosk: Write denied; Deny User:kiosk to Write; Allow User:* to Write",
        ],
        &["kiosk: Write allowed", "offset 4: leo booked", "Do this"],
    ];
    for (index, labels) in steps.into_iter().enumerate() {
        if index > 0 {
            learner.click("Next");
        }
        learner.take_step();
        labels.iter().for_each(|label| learner.sees(label));
        learner.check_legibility();
    }
    learner.leave();
}

/// A window at the first answer of a lesson.
pub fn at_first_answer(lesson: &str) -> ClusterWindow {
    let mut learner = LessonTaker::with_config(lesson, ClusterConfig::temporary());
    learner.take_step();
    learner.live
}

#[test]
#[ignore = "saves screenshots of every lesson, or of those whose numbers KLAR_LESSONS lists"]
fn every_step_of_every_lesson() {
    let wanted = std::env::var("KLAR_LESSONS").unwrap_or_default();
    for lesson in ALL_LESSONS.iter().filter(|one| !one.is_incident()) {
        let number = lesson.number.unwrap().to_string();
        if !wanted.is_empty() && !wanted.split(',').any(|one| one == number) {
            continue;
        }
        let mut learner = LessonTaker::with_config(&number, practice_config(Durability::Os));
        learner.is_alone = true;
        learner.take_step();
        while !learner.active().is_last_step() {
            learner.click("Next");
            learner.take_step();
        }
        learner.leave();
    }
}
