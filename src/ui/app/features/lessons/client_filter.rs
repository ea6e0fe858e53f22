//! Keeps the stopped clients that a lesson has replaced out of the window.
//!
//! The cluster lists its own clients after they have ended, so that users can read their results. A restarted
//! application would then be drawn twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_lessons::LessonRun;
use klar_model::ClusterSnapshot;
use klar_query::consumers::AnyConsumer;
use klar_query::internal_topics::changed_copy;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum OwnClientId {
    Producer(u64),
    Consumer(u64),
}

/// Removes a lesson's replaced clients from snapshots. It remembers only clients that the cluster still lists.
#[derive(Debug, Default)]
pub struct LessonClientFilter {
    started: BTreeSet<OwnClientId>,
    hidden: BTreeSet<OwnClientId>,
    /// The last snapshot and its filtered copy.
    snapshot: Option<(Arc<ClusterSnapshot>, Arc<ClusterSnapshot>)>,
}

impl LessonClientFilter {
    /// Call once per frame, before the running lesson sees the snapshot.
    pub fn apply(
        &mut self,
        snapshot: Arc<ClusterSnapshot>,
        run: Option<&LessonRun>,
    ) -> Arc<ClusterSnapshot> {
        use OwnClientId::{Consumer, Producer};
        let name = run.map(|run| run.lesson().start_file_name());
        let mut current = BTreeSet::new();
        if let Some(made) = snapshot
            .made
            .iter()
            .find(|made| Some(&made.name) == name.as_ref())
        {
            current.extend(made.producers.iter().copied().map(Producer));
            current.extend(made.consumers.iter().copied().map(Consumer));
        }

        // Of the consumers that have read as one user, only the newest is current.
        let jobs = run
            .iter()
            .flat_map(|run| run.consumers_with_user(&snapshot));
        let newest_jobs = BTreeMap::from_iter(jobs.map(|job| (&job.user, job.id)));
        current.extend(newest_jobs.into_values().map(Consumer));

        // A restarted application would be drawn twice.
        if run.is_some_and(|run| !run.lesson().applications.is_empty()) {
            for old in &snapshot.producers {
                let mut all = snapshot.producers.iter();
                if all.any(|new| new.id > old.id && new.plan.name == old.plan.name) {
                    current.remove(&Producer(old.id));
                }
            }
        }

        let producers = snapshot
            .producers
            .iter()
            .map(|one| (Producer(one.id), one.running));
        let consumers =
            AnyConsumer::all(&snapshot).map(|one| (Consumer(one.id()), one.state().is_alive()));
        let (mut started, mut hidden) = (current.clone(), BTreeSet::new());
        for (id, is_alive) in producers.chain(consumers) {
            let is_past = self.started.contains(&id) && !current.contains(&id);
            if !is_alive && (self.hidden.contains(&id) || is_past) {
                hidden.insert(id);
            } else if is_past {
                started.insert(id);
            }
        }

        if hidden != self.hidden {
            self.snapshot = None;
        }
        (self.started, self.hidden) = (started, hidden);
        if self.hidden.is_empty() {
            return snapshot;
        }
        self.filtered(&snapshot)
    }

    fn filtered(&mut self, snapshot: &Arc<ClusterSnapshot>) -> Arc<ClusterSnapshot> {
        use OwnClientId::{Consumer, Producer};
        let is_shown = |id| !self.hidden.contains(&id);
        changed_copy(&mut self.snapshot, snapshot, |copy| {
            for hidden in snapshot
                .producers
                .iter()
                .filter(|producer| !is_shown(Producer(producer.id)))
            {
                let client_id = hidden.client_id();
                copy.gone
                    .retain(|closed| !closed.own || closed.client_id != client_id);
            }
            copy.producers.retain(|one| is_shown(Producer(one.id)));
            copy.consumers.retain(|one| is_shown(Consumer(one.id)));
            copy.share_consumers
                .retain(|one| is_shown(Consumer(one.id)));
        })
    }
}
