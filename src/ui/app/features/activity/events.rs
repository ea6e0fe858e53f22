//! Chooses and words the cluster's events that are rows of the list.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::sync::Arc;

use klar_diagnosis::EventFilter;
use klar_diagnosis::activity_actions::{ActivityAction, concerns_list};
use klar_model::{
    ActivityQuery, ClusterEvent, ClusterSnapshot, EventCategory, EventKind, EventSeverity,
};
use klar_query::format;
use klar_query::internal_topics::is_internal_event;
use klar_query::start_events::CleanStart;
use klar_wording::{EventDate, describe_event};

/// One fault changes many partitions at once. Between the records, only so many of these events get a row.
const MAX_ALIKE_ROWS: usize = 3;
/// Events are alike only within this time.
const ALIKE_WINDOW_US: u64 = 1_000_000;

#[derive(Debug, Clone, PartialEq)]
pub enum EventChoice {
    /// The events that stand between the records of this query.
    Between(ActivityQuery),
    Filtered(EventFilter),
}

/// The events without a row that a listed one stands for.
#[derive(Default)]
struct OmittedEvents {
    count: u64,
    topics: BTreeSet<String>,
}

impl OmittedEvents {
    fn add(&mut self, event: &ClusterEvent) {
        self.count += 1;
        self.topics.extend(topic_of(event).map(str::to_owned));
    }

    /// The sentence that follows that of `listed`.
    fn text(&self, listed: &ClusterEvent) -> String {
        let more = format::count(self.count);
        let topics = Vec::from_iter(self.topics.iter().map(String::as_str));
        match topics[..] {
            [topic] if Some(topic) == topic_of(listed) => format!(" And {more} more like this."),
            [topic] => format!(" And {more} more in {topic}."),
            _ => {
                let topics = format::pluralize(topics.len() as u64, "topic");
                format!(" And {more} more in {topics}.")
            }
        }
    }
}

fn topic_of(event: &ClusterEvent) -> Option<&str> {
    event.kind.topic().map(|(topic, _)| topic)
}

#[derive(Default)]
pub struct ListedEvents {
    /// The number of the newest event, the event count, the choice, and whether internal topics are shown.
    cache_key: Option<(u64, usize, EventChoice, bool)>,
    events: Vec<Arc<ClusterEvent>>,
    /// One for each of `events`, oldest first.
    pub rows: Vec<ActivityAction>,
    /// By the number of the listed event.
    omitted: BTreeMap<u64, OmittedEvents>,
    /// The number of events per category, regardless of which categories are selected.
    counts: BTreeMap<EventCategory, u64>,
    /// The number of events left out because they are about internal topics.
    pub hidden_internal: u64,
}

impl ListedEvents {
    /// Chooses again if the events or the choice have changed.
    pub fn refresh(
        &mut self,
        snapshot: &ClusterSnapshot,
        choice: EventChoice,
        shows_internal: bool,
    ) {
        let key = (
            snapshot.event_number,
            snapshot.events.len(),
            choice,
            shows_internal,
        );
        if self.cache_key.as_ref() != Some(&key) {
            *self = ListedEvents::default();
            match &key.2 {
                EventChoice::Between(query) => self.choose_between(snapshot, query, shows_internal),
                EventChoice::Filtered(filter) => {
                    self.choose_filtered(snapshot, filter, shows_internal)
                }
            }
            self.rows = Vec::from_iter(self.events.iter().map(|event| ActivityAction {
                event: event.number,
                time_us: 0,
                text: row_text(snapshot, event) + &self.omitted_text(event),
            }));
            self.cache_key = Some(key);
        }

        // The two clocks drift apart without a new event.
        for (row, event) in self.rows.iter_mut().zip(&self.events) {
            row.time_us = EventDate::of(snapshot, event).time.0;
        }
    }

    pub fn count(&self, category: EventCategory) -> u64 {
        self.counts.get(&category).copied().unwrap_or(0)
    }

    fn choose_between(
        &mut self,
        snapshot: &ClusterSnapshot,
        query: &ActivityQuery,
        shows_internal: bool,
    ) {
        let start = CleanStart::of(snapshot);
        for event in &snapshot.events {
            let is_hidden = !shows_internal && is_internal_event(snapshot, event);
            if !concerns_list(snapshot, event, query) || is_hidden || is_routine(event, start) {
                continue;
            }

            match self.row_standing_for(event) {
                Some(number) => self.omitted.entry(number).or_default().add(event),
                None => self.events.push(Arc::clone(event)),
            }
        }
    }

    /// The number of the last listed event like this one, if enough of them have a row.
    fn row_standing_for(&self, event: &ClusterEvent) -> Option<u64> {
        let (_, Some(_)) = event.kind.topic()? else {
            return None;
        };

        let newest_first = self.events.iter().rev();
        let mut alike = newest_first
            .take_while(|listed| event.time.since_us(listed.time) < ALIKE_WINDOW_US)
            .filter(|listed| {
                discriminant(&listed.kind) == discriminant(&event.kind)
                    && listed.kind.severity() == event.kind.severity()
            });
        let last = alike.next()?;
        (1 + alike.count() >= MAX_ALIKE_ROWS).then_some(last.number)
    }

    fn omitted_text(&self, event: &ClusterEvent) -> String {
        match self.omitted.get(&event.number) {
            Some(omitted) => omitted.text(event),
            None => String::new(),
        }
    }

    fn choose_filtered(
        &mut self,
        snapshot: &ClusterSnapshot,
        filter: &EventFilter,
        shows_internal: bool,
    ) {
        let shows_internal = shows_internal || finds_internal_events(filter);
        let start = CleanStart::of(snapshot);
        for event in &snapshot.events {
            if !filter.matches_ignoring_category(event) {
                continue;
            }
            if !shows_internal && is_internal_event(snapshot, event) {
                self.hidden_internal += 1;
                continue;
            }

            let category = event.kind.group();
            *self.counts.entry(category).or_default() += 1;
            if filter.matches_category(category) && !(filter.is_open() && start.explains(event)) {
                self.events.push(Arc::clone(event));
            }
        }
    }
}

/// An explicit subject or text also finds events about internal topics.
pub fn finds_internal_events(filter: &EventFilter) -> bool {
    filter.about.is_some() || !filter.text.trim().is_empty()
}

/// What a healthy cluster does all day would crowd out the records.
fn is_routine(event: &ClusterEvent, start: CleanStart) -> bool {
    if start.explains(event) {
        return true;
    }

    let is_harmless = matches!(
        event.kind.severity(),
        EventSeverity::Neutral | EventSeverity::Good
    );
    match event.kind {
        // An emptying, and a retention that overtook its consumers, have rows of their own.
        EventKind::SegmentsDeleted { .. }
        | EventKind::TopicCreated { .. }
        | EventKind::FirstProduceAcked { .. }
        | EventKind::GroupChanged { .. } => true,
        _ => match event.kind.group() {
            EventCategory::Logs => is_harmless,
            EventCategory::Brokers => is_harmless && start.includes(event),
            // The first controller is part of the start.
            EventCategory::Elections => {
                matches!(event.kind, EventKind::ControllerChanged { from: None, .. })
                    && start.includes(event)
            }
            _ => false,
        },
    }
}

/// The event's sentence. What happened on one of several brokers begins with that broker.
fn row_text(snapshot: &ClusterSnapshot, event: &ClusterEvent) -> String {
    use EventCategory::{Groups, InSync, Moves, Topics, Transactions};
    let sentence = describe_event(&event.kind);
    let is_decision = matches!(
        event.kind.group(),
        Topics | InSync | Moves | Groups | Transactions
    ) || matches!(
        event.kind,
        EventKind::LeaderElected { .. }
            | EventKind::BrokerRegistered { .. }
            | EventKind::BrokerUnregistered { .. }
            | EventKind::BrokerUnheard { .. }
            | EventKind::BrokerFenced { .. }
            | EventKind::BrokerUnfenced { .. }
            | EventKind::ShutdownBegan { .. }
    );
    let is_on_reporter = event.broker.is_some() && event.about() == event.broker && !is_decision;

    match event.broker {
        Some(broker) if is_on_reporter && snapshot.brokers.len() > 1 => {
            format!("Broker {broker}: {sentence}")
        }
        _ => sentence,
    }
}
