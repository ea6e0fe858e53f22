//! A step's outcome plays on the stage before the panel gives the answer.

use egui::Key;
use klar_diagnosis::story::{StepKind, Story, StorySubject, newest_failover, rebalance_at};
use klar_lessons::LessonPhase;
use klar_widgets::topic_diagram::{MotionMode, set_motion_mode};

use super::{FROZEN_REPLICATION, LessonTaker};
use crate::context::state::StoryPlayback;
use crate::tests::lessons::first_answer;

impl LessonTaker {
    /// Guesses, and steps the window until the stage plays a story.
    pub(super) fn guess_and_watch(&mut self) {
        set_motion_mode(&self.live.window.ctx, MotionMode::Full);
        self.wait_for_phase(LessonPhase::Asking);
        let asked_at = self.live.pinned.drawn().time;
        let guess = first_answer(self.active());
        self.guess(&guess);
        self.wait("a story or the result", |learner| {
            learner.state().story.is_some() || learner.active().run.phase() == LessonPhase::Answered
        });

        // A test's frames outrun the cluster, so the window stands still until the brokers have reported the story.
        self.live.cluster.eventually("a reported story", |now| {
            let subject = newest_failover(now, None, None)
                .or_else(|| rebalance_at(now, "billing", None, now.time))?;
            (Story::of(now, &subject, None)?.began >= asked_at).then_some(())
        });
        self.wait("a story", |learner| learner.state().story.is_some());
    }

    fn playback(&mut self) -> &mut StoryPlayback {
        self.state().story.as_mut().unwrap()
    }

    /// Pauses the story until the brokers have reported such a step.
    fn pause_until(&mut self, kind: StepKind) {
        self.playback().go_to(0);
        self.wait("the story's outcome", |learner| {
            let mut stories = learner.playback().story.iter();
            stories.any(|story| story.steps.iter().any(|step| step.kind == kind))
        });
        self.wait("the lesson's result", |learner| {
            learner.active().run.phase() == LessonPhase::Answered
        });
    }
}

#[test]
fn the_answer_about_acks_waits_until_its_failover_has_been_played() {
    let mut learner = LessonTaker::with_file(FROZEN_REPLICATION);
    learner.guess_and_watch();
    learner.pause_until(StepKind::LeaderElected);
    learner.check_legibility();
    learner.click("Play");

    let mut kinds = Vec::new();
    learner.wait("the story's end", |learner| {
        let Some(step) = learner
            .state()
            .story
            .as_ref()
            .map(StoryPlayback::shown_step)
        else {
            return true;
        };
        kinds.extend(step.map(|step| step.kind));
        learner.does_not_see("No. All ");
        assert_eq!(learner.active().shown_phase, LessonPhase::Acting);
        false
    });
    assert_eq!(kinds.first(), Some(&StepKind::BrokerFailed));
    assert!(kinds.contains(&StepKind::LeaderElected), "{kinds:?}");

    // The story still awaits the broker's return, which only the next step causes.
    learner.sees("No. All ");
    learner.wait_for_phase(LessonPhase::Answered);
    assert!(learner.state().shows_stage());
    learner.live.close();
}

#[test]
fn skipping_a_rebalance_gives_the_answer() {
    let mut learner = LessonTaker::at("Scaling");
    learner.take_step();
    learner.click("Next");
    learner.guess_and_watch();
    learner.pause_until(StepKind::Assigned);
    assert!(learner.playback().step_count() <= 4);
    let subject = &learner.playback().subject;
    assert!(matches!(subject, StorySubject::Rebalance { group, .. } if group == "billing"));
    learner.does_not_see("The idle consumer takes over.");

    learner.live.window.key_press(Key::Escape);
    learner.sees("The idle consumer takes over.");
    assert!(learner.state().story.is_none());
    learner.live.close();
}
