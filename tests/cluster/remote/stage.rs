//! A survey and the mock on virtual time. Broker n listens on port n; port 9 is a second way to broker 1.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use klar::client::{Action, Address, LinkId, Machine as _};
use klar::ids::{Offset, PartitionIndex, Time};
use klar::inspect::{ClusterSnapshot, Failure, Focus, LaneFocus, RemoteSnapshot, Sight};
use klar_survey::Survey;
use klar_wire::ApiKey;

use super::mock::{Mock, PARTITIONS, topic_name};

pub const BOOTSTRAP: u16 = 9;

/// What is wrong with a port.
#[derive(Clone, Copy, PartialEq)]
pub enum Fault {
    Closed,
    Silent,
    WrongPassword,
    /// It answers only ApiVersions, as a listener with SASL does.
    WantsLogin,
}

pub struct Stage {
    pub mock: Mock,
    pub survey: Survey,
    pub now: Time,
    pub faults: BTreeMap<u16, Fault>,
    pub open: BTreeMap<LinkId, u16>,
    pub dials: usize,
    /// Each request with the bytes of its answer.
    pub asked: Vec<(Time, ApiKey, usize)>,
    pub garble: Box<dyn FnMut(Bytes) -> Bytes>,
}

impl Stage {
    pub fn new(topics: usize) -> Stage {
        let now = Time::from_ms(1_800_000_000_000);
        let bootstrap = Address {
            host: "127.0.0.1".into(),
            port: BOOTSTRAP,
        };
        Stage {
            mock: Mock::new(topics),
            survey: Survey::new(now, vec![bootstrap]),
            now,
            faults: BTreeMap::new(),
            open: BTreeMap::new(),
            dials: 0,
            asked: Vec::new(),
            garble: Box::new(|answer| answer),
        }
    }

    pub fn run(&mut self, ms: i64) -> (ClusterSnapshot, RemoteSnapshot) {
        let end = self.now.plus_ms(ms);
        while self.now < end {
            while let Some(action) = self.survey.poll_action(self.now) {
                self.carry_out(action);
            }
            self.now = self.survey.next_wakeup().unwrap_or(end).min(end);
        }
        self.survey.picture(self.now)
    }

    pub fn look_at(&mut self, focus: Focus) {
        self.survey.set_focus(self.now, focus);
    }

    pub fn list(&mut self, sight: Sight) {
        self.survey.set_sight(self.now, sight);
    }

    pub fn count(&self, key: ApiKey) -> usize {
        self.asked.iter().filter(|asked| asked.1 == key).count()
    }

    fn carry_out(&mut self, action: Action) {
        match action {
            Action::Connect { link, to } => self.connect(link, to.port),
            Action::Send { link, parts } => {
                self.answer(link, Bytes::from(parts.concat()).slice(4..))
            }
            Action::Close { link } => drop(self.open.remove(&link)),
        }
    }

    fn connect(&mut self, link: LinkId, port: u16) {
        self.dials += 1;
        match self.faults.get(&port) {
            Some(Fault::Closed) => {
                self.survey
                    .on_disconnected(self.now, link, "connection refused")
            }
            Some(Fault::WrongPassword) => {
                let failure = Failure {
                    name: "WRONG_PASSWORD".into(),
                    what: String::new(),
                    what_to_do: String::new(),
                };
                self.survey.on_refused(self.now, link, failure, true);
            }
            _ => {
                self.open.insert(link, port);
                self.survey.on_connected(self.now, link);
            }
        }
    }

    fn answer(&mut self, link: LinkId, request: Bytes) {
        let port = self.open[&link];
        let broker = if port == BOOTSTRAP { 1 } else { port.into() };
        let (key, answer) = self.mock.answer(broker, request);
        self.asked.push((self.now, key, answer.len()));
        match (self.faults.get(&port), key) {
            (None, _) | (Some(Fault::WantsLogin), ApiKey::ApiVersions) => {
                self.survey.on_frame(self.now, link, (self.garble)(answer))
            }
            (Some(Fault::Silent), _) => {}
            (Some(_), _) => {
                self.open.remove(&link);
                self.survey
                    .on_disconnected(self.now, link, "connection reset");
            }
        }
    }
}

/// A list with these topics in view.
pub fn rows(numbers: Range<usize>) -> Sight {
    Sight {
        topics: numbers.map(topic_name).collect(),
        ..Sight::default()
    }
}

/// A list with these groups in view.
pub fn groups(names: &[&str]) -> Sight {
    Sight {
        groups: names.iter().map(ToString::to_string).collect(),
        ..Sight::default()
    }
}

/// The lanes of the first topic.
pub fn lanes(from: i64, cells: u32) -> Focus {
    let ranges = (0..PARTITIONS).map(|index| (PartitionIndex(index), Offset(from), cells));
    Focus {
        lanes: vec![LaneFocus {
            topic: topic_name(0),
            ranges: ranges.collect(),
        }],
        ..Focus::default()
    }
}
