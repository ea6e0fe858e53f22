//! The state that all rooms of a broker share: settings, the applied metadata, the disk, and access to other brokers and to
//! the driver.
//!
//! A room borrows it for one verb. Nothing is decided here.

use std::path::PathBuf;

use bytes::Bytes;
use rand::rngs::SmallRng;

use crate::config::BrokerConfig;
use crate::effect::Effect;
use crate::itself::{Itself, lane_of};
use crate::peers::{Peers, Purpose};
use klar_base::ids::{BrokerEpoch, BrokerId, ConnectionId, PartitionIndex, Time, TopicId};
use klar_inspect::EventKind;
use klar_state::group::partition_of;
use klar_state::metadata::{BrokerSettings, Image};
use klar_storage::{BrokerDir, Disk};
use klar_wire::request::RequestHeader;
use klar_wire::{EncodeError, Writer};

/// How the message of a deliberate panic begins: a broker ends itself on a disk that cannot keep a promise.
pub const STOPS_ITSELF: &str = "the broker stops itself: ";

/// What rooms share. See the module.
pub(super) struct Node {
    pub config: BrokerConfig,
    pub settings: BrokerSettings,
    /// Committed metadata that is in force here. Only `control` changes it.
    pub image: Image,
    pub disk: Box<dyn Disk>,
    pub dir: BrokerDir,
    /// Whether the file system of `dir` takes `Orders-0` and `orders-0` for one name.
    pub folds_case: bool,
    pub random: SmallRng,
    /// Requests to other brokers that are not answered yet.
    pub peers: Peers,
    /// Those to this broker.
    pub itself: Itself,
    /// Of this incarnation; `None` until the controller has registered it.
    pub epoch: Option<BrokerEpoch>,
    /// What the driver is to carry out.
    pub effects: Vec<Effect>,
}

impl Node {
    /// A broker that knows nothing of its cluster yet.
    pub fn new(
        config: BrokerConfig,
        settings: BrokerSettings,
        mut disk: Box<dyn Disk>,
        dir: BrokerDir,
        random: SmallRng,
    ) -> Node {
        let folds_case = disk.folds_case(dir.path());
        Node {
            config,
            settings,
            image: Image::default(),
            disk,
            dir,
            folds_case,
            random,
            peers: Peers::default(),
            itself: Itself::default(),
            epoch: None,
            effects: Vec::new(),
        }
    }

    /// A broker configuration that is a number.
    pub fn number(&self, name: &str) -> i64 {
        self.settings.number(&self.image, name)
    }

    /// Whether a broker configuration is true.
    pub fn flag(&self, name: &str) -> bool {
        self.settings.flag(&self.image, name)
    }

    /// What a broker configuration is set to.
    pub fn text(&self, name: &str) -> Option<String> {
        self.settings.text(&self.image, name)
    }

    /// The directory of a partition: `orders-3`.
    pub fn partition_dir(&self, id: TopicId, index: PartitionIndex) -> Option<PathBuf> {
        let name = &self.image.topic(id)?.name;
        Some(self.dir.log_dir(&format!("{name}-{index}")))
    }

    /// Reports that something notable happened.
    pub fn note(&mut self, kind: EventKind) {
        self.effects.push(Effect::Note(kind));
    }

    /// Sends a whole response.
    pub fn reply(&mut self, to: ConnectionId, parts: Vec<Bytes>) {
        match lane_of(to) {
            Some(lane) => self.itself.answer(lane, &parts),
            None => self.effects.push(Effect::Reply { to, parts }),
        }
    }

    /// Closes a connection that is forgotten.
    pub fn close(&mut self, to: ConnectionId, why: String) {
        match lane_of(to) {
            Some(lane) => self.itself.close(lane),
            None => self.effects.push(Effect::Close { to, why }),
        }
    }

    /// Sends a request to another broker, or to this one. The lane must be free.
    pub fn ask(
        &mut self,
        now: Time,
        to: BrokerId,
        version: i16,
        purpose: Purpose,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) {
        let (api, lane) = (purpose.api(), purpose.lane());
        let client_id = Some(format!("broker-{}", self.config.id));
        let header = RequestHeader {
            api_key: api,
            api_version: version,
            correlation_id: self.peers.put(now, to, version, purpose),
            client_id,
        };
        let mut writer = Writer::new();
        let written = header.encode(&mut writer).and_then(|()| body(&mut writer));
        written.expect("what a broker asks fits its own protocol");
        let frame = writer.finish_frame();
        if to == self.config.id {
            self.itself.ask(lane, &frame)
        } else {
            self.effects.push(Effect::Send { to, lane, frame })
        }
    }

    /// An id no topic has: neither all zeros nor one of Kafka's reserved first hundred.
    pub(crate) fn fresh_topic_id(&mut self) -> TopicId {
        use rand::Rng as _;
        loop {
            let mut bytes: [u8; 16] = self.random.random();
            // The form of a random UUID, as Kafka's are.
            bytes[6] = bytes[6] & 0x0f | 0x40;
            bytes[8] = bytes[8] & 0x3f | 0x80;
            let id = TopicId(bytes);
            // Kafka avoids ids that print with a leading dash: tools take them for options.
            if self.image.topic(id).is_none() && !id.to_string().starts_with('-') {
                return id;
            }
        }
    }

    /// Who coordinates what has this name, as the image says; `None` while nobody leads.
    pub(crate) fn coordinator_of(&self, topic: &str, name: &str) -> Option<BrokerId> {
        let topic = self.image.topic_named(topic)?;
        let partitions = i32::try_from(topic.partitions.len()).ok()?;
        let index = PartitionIndex(partition_of(name, partitions));
        topic.partition(index)?.leader
    }
}
