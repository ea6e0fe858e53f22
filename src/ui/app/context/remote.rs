//! What views need on a remote cluster: the lock, and a way to report which rows are in view.

use std::sync::Arc;

use klar_model::{MAX_VISIBLE_ROWS, RemoteSnapshot, RemoteState, TopicSnapshot, VisibleRows};
use klar_query::format;
use klar_query::partition_stats::PartitionStats;
use klar_query::transactions::{OpenTransactionInfo, open_transactions_in};

use super::ViewContext;

/// With up to this many groups, all are described to find a topic's consumers. Kafka has no request for that.
const MAX_GROUPS_SEARCHED: usize = 20;

impl<'a> ViewContext<'a> {
    /// The connection to a remote cluster, for the views of that connection. All others ask [`Self::profile`].
    pub fn remote(&self) -> Option<&'a RemoteSnapshot> {
        self.snapshot.remote.as_ref()
    }

    /// Totals over all partitions of the snapshot.
    pub fn partition_stats(&self) -> &'a PartitionStats {
        self.history.partition_stats()
    }

    /// The open transactions, found without a walk over all partitions.
    pub fn open_transactions(&self) -> Vec<OpenTransactionInfo<'a>> {
        let topics = self
            .partition_stats()
            .topics_with(|stats| stats.has_transactions);
        open_transactions_in(self.snapshot, topics, self.now)
    }

    /// Why the controls that write to a remote cluster are disabled.
    pub fn read_only_reason(&self) -> Option<&'static str> {
        match self.remote().filter(|_| self.present.is_none())?.state {
            RemoteState::Connected if self.abilities.change_topics => None,
            RemoteState::Connected => {
                Some("This cluster is read-only. Unlock it in the top bar to make changes.")
            }
            _ => Some("This cluster is not connected, so nothing can be changed."),
        }
    }

    /// Whether controls that write are drawn, enabled or not.
    pub fn shows_write_controls(&self) -> bool {
        self.abilities.change_topics || self.read_only_reason().is_some()
    }

    /// Whether controls that write records are drawn, enabled or not.
    pub fn shows_produce_controls(&self) -> bool {
        self.abilities.produce || self.read_only_reason().is_some()
    }

    /// Whether replicas and leaders can be moved.
    pub fn can_reassign(&self) -> bool {
        self.abilities.break_things
            || !self.profile().controls_brokers && self.abilities.change_topics
    }

    /// Whether klar has snippets for clients, which it has only for the listeners of its own cluster.
    pub fn has_snippets(&self) -> bool {
        !self.is_recording() && self.profile().is_reached_by_ctl
    }

    /// Records per second written to a topic: with `≈` on a remote cluster, and `None` until measured.
    pub fn write_rate_text(&self, topic: &Arc<TopicSnapshot>) -> Option<String> {
        if !self.profile().is_polled {
            return Some(format::rate(self.topic_rate(topic).0));
        }
        let rate = self.history.inferred_rate(self.rate_time, topic)?;
        Some(format!("≈ {}", format::rate(rate)))
    }

    /// Requests data from a remote cluster for as long as frames show it.
    pub fn mark_visible(&mut self, update: impl FnOnce(&mut VisibleRows)) {
        if self.profile().is_polled {
            update(self.visible_rows);
        }
    }

    /// Asks for a topic's offsets, sizes and settings. Earlier calls in a frame take priority.
    pub fn mark_topic_visible(&mut self, name: &str) {
        self.mark_visible(|rows| add(&mut rows.topics, name));
    }

    /// Asks for a group's members and offsets.
    pub fn mark_group_visible(&mut self, name: &str) {
        self.mark_visible(|rows| add(&mut rows.groups, name));
    }

    /// Asks for the groups that may consume a topic: all if there are few, else its known consumers.
    pub fn mark_consuming_groups_visible(&mut self, topic: &str) {
        let (groups, share_groups) = (&self.snapshot.groups, &self.snapshot.share_groups);
        self.mark_visible(|rows| {
            for group in groups {
                if groups.len() <= MAX_GROUPS_SEARCHED
                    || group.offsets.iter().any(|one| one.topic == topic)
                {
                    add(&mut rows.groups, &group.group);
                }
            }
            for group in share_groups {
                if share_groups.len() <= MAX_GROUPS_SEARCHED
                    || group.partitions.iter().any(|one| one.topic == topic)
                {
                    add(&mut rows.groups, &group.group);
                }
            }
        });
    }

    /// Asks for the selection, and for the topics that klar's own consumers read.
    pub fn mark_selection_visible(&mut self) {
        let (selection, consumers) = (
            self.state.location.selection.clone(),
            &self.snapshot.consumers,
        );
        self.mark_visible(|rows| {
            let alive = consumers.iter().filter(|one| one.state.is_alive());
            let read = alive
                .flat_map(|one| &one.partitions)
                .map(|one| one.topic.as_str());
            for topic in selection.topic().into_iter().chain(read) {
                add(&mut rows.topics, topic);
            }
            if let Some(group) = selection.group() {
                add(&mut rows.groups, group);
            }
            rows.transactions |= selection.is_transaction();
        });
    }
}

fn add(names: &mut Vec<String>, name: &str) {
    if names.len() < MAX_VISIBLE_ROWS && !names.iter().any(|known| known == name) {
        names.push(name.to_owned());
    }
}
