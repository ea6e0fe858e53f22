//! The one thing that is selected, in every view at once.

use klar_base::ids::{BrokerId, ConnectionId, Offset, PartitionIndex, ProducerId, Time};
use klar_inspect::{ClusterSnapshot, Event, EventGroup, EventSubject};

use crate::query::words::Here;

/// The one thing that is selected, in every view at once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Selection {
    #[default]
    Nothing,
    Broker(BrokerId),
    /// Between two brokers, the lower number first.
    Link(BrokerId, BrokerId),
    Topic(String),
    Partition(String, PartitionIndex),
    Segment(String, PartitionIndex, Offset),
    Record(String, PartitionIndex, Offset),
    /// Numbered by each broker on its own.
    Connection(BrokerId, ConnectionId),
    /// One of klar's own producers, by its id.
    Producer(u64),
    /// One of klar's own consumers, by its id.
    Consumer(u64),
    /// An event, by its number.
    Event(u64),
    Group(String),
    /// A group's member, by its id.
    Member(String, String),
    /// A transactional id with its newest transaction.
    Transaction(String),
    /// What a producer left open where no coordinator knows of it.
    Stray(ProducerId),
}

impl Selection {
    /// One level up: a record's partition, a partition's topic, then nothing.
    pub fn up(&self) -> Selection {
        match self {
            Selection::Record(topic, partition, _) | Selection::Segment(topic, partition, _) => {
                Selection::Partition(topic.clone(), *partition)
            }
            Selection::Partition(topic, _) => Selection::Topic(topic.clone()),
            Selection::Member(group, _) => Selection::Group(group.clone()),
            _ => Selection::Nothing,
        }
    }

    /// Whether the picture has it. Events go sooner than what is known of them.
    pub fn is_there(&self, picture: &ClusterSnapshot) -> bool {
        let has_broker = |id: &BrokerId| picture.broker(*id).is_some();
        match self {
            Selection::Nothing | Selection::Event(_) => true,
            Selection::Broker(id) => has_broker(id),
            Selection::Link(a, b) => has_broker(a) && has_broker(b),
            Selection::Topic(topic) => picture.topic(topic).is_some(),
            Selection::Partition(topic, index)
            | Selection::Segment(topic, index, _)
            | Selection::Record(topic, index, _) => picture.partition(topic, *index).is_some(),
            Selection::Connection(broker, id) => {
                let mut connections = picture.connections.iter();
                connections.any(|one| (one.broker, one.id) == (*broker, *id))
            }
            Selection::Producer(id) => picture.producer(*id).is_some(),
            Selection::Consumer(id) => picture.consumer(*id).is_some(),
            Selection::Group(group) => picture.group(group).is_some(),
            Selection::Member(group, member) => {
                let group = picture.group(group);
                group.is_some_and(|group| group.members.iter().any(|one| one.id == *member))
            }
            Selection::Transaction(id) => picture.transaction(id).is_some(),
            Selection::Stray(producer) => {
                let mut open = picture.partitions().flat_map(|p| &p.open_transactions);
                open.any(|one| one.producer_id == *producer)
            }
        }
    }

    /// The topic this is about, if it is about one.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Selection::Topic(topic)
            | Selection::Partition(topic, _)
            | Selection::Segment(topic, _, _)
            | Selection::Record(topic, _, _) => Some(topic),
            _ => None,
        }
    }

    /// The group this is about, if it is about one.
    pub fn group(&self) -> Option<&str> {
        match self {
            Selection::Group(group) | Selection::Member(group, _) => Some(group),
            _ => None,
        }
    }

    /// It is a transaction, whoever knows it.
    pub fn is_transaction(&self) -> bool {
        matches!(self, Selection::Transaction(_) | Selection::Stray(_))
    }

    /// What events can be asked for that are about it.
    pub fn subject(&self) -> Option<EventSubject> {
        match (self, self.topic(), self.partition()) {
            (Selection::Broker(id), ..) => Some(EventSubject::Broker(*id)),
            (Selection::Link(a, b), ..) => Some(EventSubject::Link(*a, *b)),
            (Selection::Group(group) | Selection::Member(group, _), ..) => {
                Some(EventSubject::Group(group.clone()))
            }
            (Selection::Transaction(id), ..) => Some(EventSubject::Transaction(id.clone())),
            (_, Some(topic), Some(index)) => Some(EventSubject::Partition(topic.to_owned(), index)),
            (_, Some(topic), None) => Some(EventSubject::Topic(topic.to_owned())),
            _ => None,
        }
    }

    /// What an action does, said of what is selected: `Kill this broker` is `kill broker 2`.
    pub fn in_place_of_this(&self, does: &str) -> String {
        let own = match self {
            Selection::Broker(id) => Some(("this broker", format!("broker {id}"))),
            Selection::Link(a, b) => Some(("this link", format!("link {a}–{b}"))),
            Selection::Topic(topic) => Some(("this topic", topic.clone())),
            Selection::Partition(topic, index) => {
                Some(("this partition", format!("{topic}-{index}")))
            }
            Selection::Group(group) => Some(("this group", group.clone())),
            Selection::Transaction(id) => Some(("this transaction", id.clone())),
            _ => None,
        };
        let said = own.map_or_else(|| does.to_owned(), |(this, name)| does.replace(this, &name));
        let mut letters = said.chars();
        let first = letters.next().into_iter().flat_map(char::to_lowercase);
        first.chain(letters).collect()
    }

    /// What terms take their examples from.
    pub fn here<'a>(&'a self, picture: &'a ClusterSnapshot, now: Time) -> Here<'a> {
        let broker = match self {
            Selection::Broker(id) | Selection::Connection(id, _) => Some(*id),
            _ => None,
        };
        let member = match self {
            Selection::Member(_, member) => Some(member.as_str()),
            _ => None,
        };
        let consumer = match self {
            Selection::Consumer(id) => Some(*id),
            _ => None,
        };
        Here {
            broker,
            topic: self.topic(),
            partition: self.partition(),
            group: self.group(),
            member,
            consumer,
            ..Here::new(picture, now)
        }
    }

    /// The partition this is about, if it is about one.
    pub fn partition(&self) -> Option<PartitionIndex> {
        match self {
            Selection::Partition(_, partition)
            | Selection::Segment(_, partition, _)
            | Selection::Record(_, partition, _) => Some(*partition),
            _ => None,
        }
    }

    /// What an event is about, as far as it still exists; else the event itself.
    pub fn of_event(picture: &ClusterSnapshot, event: &Event) -> Selection {
        if let Some((name, partition)) = event.kind.topic()
            && let Some(topic) = picture.topic(name)
        {
            return match partition {
                Some(index) if topic.partition(index).is_some() => {
                    Selection::Partition(name.to_owned(), index)
                }
                _ => Selection::Topic(name.to_owned()),
            };
        }
        if let Some(group) = event.kind.of_group()
            && picture.group(group).is_some()
        {
            return Selection::Group(group.to_owned());
        }
        if let Some(id) = event.kind.of_transaction()
            && picture.transaction(id).is_some()
        {
            return Selection::Transaction(id.to_owned());
        }
        let is_known = |id: &BrokerId| picture.broker(*id).is_some();
        let teller = event.broker.filter(is_known);
        if let Some(EventSubject::Link(a, b)) = EventSubject::link_of(event)
            && is_known(&a)
            && is_known(&b)
        {
            return Selection::Link(a, b);
        }
        let of_broker = matches!(
            event.kind.group(),
            EventGroup::Brokers | EventGroup::Elections | EventGroup::Faults
        );
        let about = match event.kind.subject() {
            Some(subject) => Some(subject).filter(is_known),
            None => teller.filter(|_| of_broker && event.kind.topic().is_none()),
        };
        about.map_or(Selection::Event(event.number), Selection::Broker)
    }
}
