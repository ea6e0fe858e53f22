//! What the window remembers of one cluster: the pages behind Back and Forward, and each topic's last filter.

use std::collections::BTreeSet;

use klar_model::ClusterSnapshot;
use klar_query::any_group::AnyGroup;

use super::{TopicTab, ViewKey, WindowLocation};

const MAX_HISTORY_ENTRIES: usize = 100;
const MAX_TOPIC_FILTERS: usize = 200;
/// For all filters of a cluster together. It keeps the settings file below its own limit.
const MAX_TOPIC_FILTER_BYTES: usize = 32 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryStep {
    Back,
    Forward,
}

/// The visited pages, each as it was left. Typing and selecting change the current entry and add none.
#[derive(Debug, Clone, Default)]
pub struct LocationHistory {
    entries: Vec<WindowLocation>,
    current: usize,
    /// Makes an entry of this frame's change, even if it stays on the page.
    pub is_jumping: bool,
}

impl LocationHistory {
    /// Call at the end of each frame.
    pub fn observe(&mut self, location: &WindowLocation, snapshot: &ClusterSnapshot) {
        let is_jump = std::mem::take(&mut self.is_jumping);

        match self.entries.get_mut(self.current) {
            Some(entry) if entry == location => {}
            Some(entry) if !is_jump && is_same_page(entry, location, snapshot) => {
                entry.clone_from(location)
            }
            _ => {
                self.entries.truncate(self.current + 1);
                if self.entries.len() == MAX_HISTORY_ENTRIES {
                    self.entries.remove(0);
                }
                self.current = self.entries.len();
                self.entries.push(location.clone());
            }
        }
    }

    fn index_after(&self, step: HistoryStep) -> Option<usize> {
        match step {
            HistoryStep::Back => self.current.checked_sub(1),
            HistoryStep::Forward => {
                Some(self.current + 1).filter(|next| *next < self.entries.len())
            }
        }
    }

    pub fn can_go(&self, step: HistoryStep) -> bool {
        self.index_after(step).is_some()
    }

    /// Moves by one entry, and returns the location to show.
    pub fn go(&mut self, step: HistoryStep) -> Option<WindowLocation> {
        let mut filters = self.entries.get(self.current)?.filters.clone();
        self.current = self.index_after(step)?;
        let entry = self.entries[self.current].clone();

        // A search returns with its page. What was typed elsewhere in the meantime stays.
        match entry.view {
            ViewKey::Topics if entry.shows_all_topics => {
                filters.all_topics = entry.filters.all_topics
            }
            ViewKey::Topics if entry.records_topic().is_some() => {
                filters.records = entry.filters.records
            }
            ViewKey::Traffic => filters.traffic = entry.filters.traffic,
            _ => {}
        }
        Some(WindowLocation { filters, ..entry })
    }
}

impl WindowLocation {
    /// The topic whose Records tab is shown.
    pub fn records_topic(&self) -> Option<&str> {
        let is_shown = self.view == ViewKey::Topics
            && self.topic_tab == TopicTab::Records
            && !self.shows_all_topics;
        self.open_topic.as_deref().filter(|_| is_shown)
    }

    /// The name of the topic, group, broker or subject whose page is shown, if the cluster has it.
    pub fn page_name(&self, snapshot: &ClusterSnapshot) -> Option<String> {
        match self.view {
            ViewKey::Topics => Some(snapshot.topic(self.open_topic.as_ref()?)?.name.clone()),
            ViewKey::Groups => {
                (self.open_group.clone()).filter(|name| AnyGroup::find(snapshot, name).is_some())
            }
            ViewKey::Cluster => Some(snapshot.broker(self.open_broker?)?.id.to_string()),
            ViewKey::Schemas => {
                let registry = snapshot.registry.as_ref()?;
                Some(registry.subject(self.open_subject.as_ref()?)?.name.clone())
            }
            _ => None,
        }
    }
}

/// A view that chooses its first tab, or leaves a deleted topic, stays on its page. Otherwise Back could never pass it.
fn is_same_page(old: &WindowLocation, new: &WindowLocation, snapshot: &ClusterSnapshot) -> bool {
    let name = new.page_name(snapshot);
    if old.view != new.view || old.page_name(snapshot) != name {
        return false;
    }

    match new.view {
        ViewKey::Topics => {
            old.shows_all_topics == new.shows_all_topics && old.topic_tab == new.topic_tab
        }
        ViewKey::Groups => {
            old.group_tab == new.group_tab && old.share_group_tab == new.share_group_tab
        }
        ViewKey::Cluster if name.is_some() => old.broker_tab == new.broker_tab,
        ViewKey::Cluster => old.cluster_tab.is_none() || old.cluster_tab == new.cluster_tab,
        ViewKey::Security => old.security_tab.is_none() || old.security_tab == new.security_tab,
        ViewKey::Clients => old.clients_tab == new.clients_tab,
        ViewKey::Traffic => old.traffic_tab == new.traffic_tab,
        ViewKey::Start
        | ViewKey::Flow
        | ViewKey::Schemas
        | ViewKey::Storage
        | ViewKey::Timeline => true,
    }
}

/// The last filter of each topic.
#[derive(Debug, Clone, Default)]
pub struct TopicFilters {
    /// Topics and their filters, the oldest change first.
    pub entries: Vec<(String, String)>,
    /// The topics into whose filter klar has copied a part of a record.
    pub quoting_records: BTreeSet<String>,
    /// The topics that show only the latest record of each key, the oldest choice first.
    pub latest_per_key: Vec<String>,
}

impl TopicFilters {
    pub fn get(&self, topic: &str) -> &str {
        let entry = self.entries.iter().find(|(name, _)| name == topic);
        entry.map_or("", |(_, filter)| filter)
    }

    pub fn set_latest_per_key(&mut self, topic: &str, is_on: bool) {
        self.latest_per_key.retain(|name| name != topic);
        self.latest_per_key.extend(is_on.then(|| topic.to_owned()));
        if self.latest_per_key.len() > MAX_TOPIC_FILTERS {
            self.latest_per_key.remove(0);
        }
    }

    pub fn mark_as_quoting(&mut self, topic: &str) {
        self.quoting_records.insert(topic.to_owned());
    }

    pub fn set(&mut self, topic: &str, filter: &str) {
        if self.get(topic) == filter {
            return;
        }

        self.entries.retain(|(name, _)| name != topic);
        if !filter.is_empty() {
            self.entries.push((topic.to_owned(), filter.to_owned()));
        }

        let bytes = |(name, filter): &(String, String)| name.len() + filter.len();
        while self.entries.len() > MAX_TOPIC_FILTERS
            || self.entries.iter().map(bytes).sum::<usize>() > MAX_TOPIC_FILTER_BYTES
        {
            self.entries.remove(0);
        }
    }
}
