//! What views need on a remote cluster: the lock, and a way to report which rows are in view.

use std::sync::Arc;

use klar_inspect::{RemoteSnapshot, RemoteState, SIGHT_ROWS, Sight, TopicSnapshot};

use super::Scene;
use crate::format;
use crate::query::census::Census;
use crate::query::transactions::{Open, open_in};

/// Up to this many groups are all described to find a topic's readers. Kafka has no request for that.
const GROUPS_SEARCHED: usize = 20;

impl<'a> Scene<'a> {
    /// `None` for klar's own cluster.
    pub fn remote(&self) -> Option<&'a RemoteSnapshot> {
        self.picture.remote.as_ref()
    }

    pub fn is_remote(&self) -> bool {
        self.remote().is_some()
    }

    /// Sums over all partitions of the picture.
    pub fn census(&self) -> &'a Census {
        self.history.census()
    }

    /// The open transactions, found without a walk over all partitions.
    pub fn open_transactions(&self) -> Vec<Open<'a>> {
        let topics = self.census().topics_with(|tally| tally.has_transactions);
        open_in(self.picture, topics, self.now)
    }

    /// Why the controls that write to a remote cluster are disabled.
    pub fn locked(&self) -> Option<&'static str> {
        match self.remote().filter(|_| self.present.is_none())?.state {
            RemoteState::Connected if self.abilities.change_topics => None,
            RemoteState::Connected => {
                Some("This cluster is read-only. Unlock it in the top bar to make changes.")
            }
            _ => Some("This cluster is not connected, so nothing can be changed."),
        }
    }

    /// Whether controls that write are drawn, enabled or not.
    pub fn shows_changes(&self) -> bool {
        self.abilities.change_topics || self.locked().is_some()
    }

    /// Whether replicas and leaders can be moved.
    pub fn can_move(&self) -> bool {
        self.abilities.break_things || self.is_remote() && self.abilities.change_topics
    }

    /// Whether klar has snippets for clients. They contain no TLS or SASL settings.
    pub fn has_snippets(&self) -> bool {
        !self.is_recording() && !self.is_remote()
    }

    /// Records a second written to a topic: with `≈` on a remote cluster, and `None` until measured.
    pub fn written(&self, topic: &Arc<TopicSnapshot>) -> Option<String> {
        if !self.is_remote() {
            return Some(format::rate(self.topic_rate(topic).0));
        }
        let rate = self.history.inferred_rate(self.measured, topic)?;
        Some(format!("≈ {}", format::rate(rate)))
    }

    /// Asks a remote cluster for facts while this frame shows them.
    pub fn sight(&mut self, ask: impl FnOnce(&mut Sight)) {
        if self.is_remote() {
            ask(self.sight);
        }
    }

    /// Asks for a topic's offsets, sizes and settings. Earlier calls in a frame take priority.
    pub fn sight_topic(&mut self, name: &str) {
        self.sight(|sight| add(&mut sight.topics, name));
    }

    /// Asks for a group's members and offsets.
    pub fn sight_group(&mut self, name: &str) {
        self.sight(|sight| add(&mut sight.groups, name));
    }

    /// Asks for the groups that may read a topic: all if they are few, else its known readers.
    pub fn sight_readers(&mut self, topic: &str) {
        let groups = &self.picture.groups;
        self.sight(|sight| {
            for group in groups {
                if groups.len() <= GROUPS_SEARCHED
                    || group.offsets.iter().any(|one| one.topic == topic)
                {
                    add(&mut sight.groups, &group.group);
                }
            }
        });
    }

    /// Asks for the selection, and for the topics that klar's own consumers read.
    pub fn sight_selection(&mut self) {
        let (selection, consumers) = (self.state.selection.clone(), &self.picture.consumers);
        self.sight(|sight| {
            let alive = consumers.iter().filter(|one| one.state.is_alive());
            let read = alive
                .flat_map(|one| &one.partitions)
                .map(|one| one.topic.as_str());
            for topic in selection.topic().into_iter().chain(read) {
                add(&mut sight.topics, topic);
            }
            if let Some(group) = selection.group() {
                add(&mut sight.groups, group);
            }
            sight.transactions |= selection.is_transaction();
        });
    }
}

fn add(names: &mut Vec<String>, name: &str) {
    if names.len() < SIGHT_ROWS && !names.iter().any(|known| known == name) {
        names.push(name.to_owned());
    }
}
