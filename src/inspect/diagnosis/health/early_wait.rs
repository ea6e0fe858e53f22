//! A wait that becomes the warning `waiting` if it lasts. Until then it is a fact, and neither a problem nor a hint.

use klar_base::ids::Time;
use klar_model::{RecordCount, one_line};

use super::WAITING;
use super::consumers::ConsumerChecklist;
use crate::problems::search::duration_text;

/// How long records must wait before klar mentions it, unless the group's rhythm explains more.
pub(super) const EARLY_WAIT_THRESHOLD_MS: i64 = 25_000;

/// A wait that nothing explains. The warning is due `limit_ms` after `since`.
#[derive(Debug, Clone, Copy)]
pub(super) struct PendingWait {
    pub since: Time,
    pub limit_ms: i64,
}

#[derive(Debug, Clone)]
pub(super) struct EarlyWait {
    pub group: String,
    pub since: Time,
    /// Begins with the group's name.
    pub text: String,
}

impl ConsumerChecklist<'_> {
    /// `symptom` follows the group's name, and `cause` is a sentence.
    pub fn mention_wait(
        &mut self,
        symptom: &str,
        cause: Option<&str>,
        records: RecordCount,
        wait: PendingWait,
    ) {
        let PendingWait { since, limit_ms } = wait;
        let search = self.survey.search;
        let Some((group, topic)) = self.group.zip(self.topic) else {
            return;
        };

        // No warning will follow for one of klar's own consumers, or for a wait that the user has marked as intended.
        let id = search.problem(WAITING, &[group, topic], since).id;
        let mut marks = search.snapshot.intended_problems.iter();
        let application = &self.survey.graph.applications[self.application];
        if application.is_own || marks.any(|mark| mark.id == id) {
            return;
        }

        search.refresh_durations();
        let name = if application.name == group {
            group.to_owned()
        } else {
            format!("{group} ({})", application.name)
        };
        let cause = cause.map(|cause| format!(" {cause}")).unwrap_or_default();
        let text = format!(
            "{} {symptom} for {}, with {records} waiting.{cause} klar warns after {}.",
            one_line(&name),
            search.duration_since(since),
            duration_text(limit_ms.unsigned_abs() * 1_000)
        );
        self.early_wait = Some(EarlyWait {
            group: group.to_owned(),
            since,
            text,
        });
    }
}
