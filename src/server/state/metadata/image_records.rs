//! An image as records: what a snapshot of it holds.
//!
//! Applied in order to an empty image they build the same image again, except for the count of invalid records, which
//! describes a log and not the cluster. Remembered things that no longer exist (names of deleted topics, retired
//! incarnations) are written as records that create and remove them.

use klar_base::ids::{BrokerEpoch, BrokerId, IncarnationId, PartitionIndex, ProducerId, TopicId};

use super::broker_image::BrokerImage;
use super::image::{MetadataImage, TopicImage};
use super::record::{ConfigResourceId, MetadataRecord};

/// The image does not record which broker got the producer ids. Kafka's snapshots write −1, too.
const NO_BROKER: BrokerId = BrokerId(-1);

impl MetadataImage {
    /// Records that build this image, one after another so that never all are in memory.
    pub fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let features = self
            .features()
            .map(|(name, level)| MetadataRecord::FeatureLevel {
                name: name.to_owned(),
                level,
            });
        // A single broker may be in its image without a registration.
        let registered = |broker: &&BrokerImage| broker.epoch != BrokerEpoch::NONE;
        let brokers = self.brokers().filter(registered).cloned();
        let brokers = brokers.map(MetadataRecord::RegisterBroker);
        let next = self.next_producer_id();
        let given = (next != ProducerId::default()).then_some(MetadataRecord::ProducerIds {
            broker: NO_BROKER,
            epoch: BrokerEpoch::NONE,
            next,
        });
        let configs = self.all_broker_configs();
        let configs = configs.flat_map(|(broker, configs)| {
            let resource = ConfigResourceId::Broker(broker);
            configs
                .iter()
                .map(move |(name, value)| config(&resource, name, value))
        });
        let others = self.other_configs().flat_map(|(resource, configs)| {
            let of_one = configs.iter();
            of_one.map(move |(name, value)| config(resource, name, value))
        });
        features
            .chain(
                self.retired_incarnations()
                    .flat_map(retired_incarnation_records),
            )
            .chain(brokers)
            .chain(self.removed_topics().flat_map(removed_topic_records))
            .chain(self.topics_by_name().flat_map(topic_records))
            .chain(configs)
            .chain(others)
            .chain(self.clients().records())
            .chain(self.acls().records())
            .chain(given)
    }
}

fn config(resource: &ConfigResourceId, name: &str, value: &str) -> MetadataRecord {
    MetadataRecord::Config {
        resource: resource.clone(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    }
}

fn topic_records(topic: &TopicImage) -> impl Iterator<Item = MetadataRecord> {
    let made = MetadataRecord::Topic {
        name: topic.name.clone(),
        id: topic.id,
    };
    let partitions = (0..).map(PartitionIndex).zip(&topic.partitions);
    let partitions = partitions.map(|(index, partition)| MetadataRecord::Partition {
        topic: topic.id,
        index,
        partition: partition.clone(),
    });
    let resource = ConfigResourceId::Topic(topic.name.clone());
    let configs = topic.configs.iter();
    let configs = configs.map(move |(name, value)| config(&resource, name, value));
    std::iter::once(made).chain(partitions).chain(configs)
}

/// Records that leave only the name of a deleted topic. No real topic has the id 0, so it can be reused for each.
fn removed_topic_records(name: &str) -> [MetadataRecord; 2] {
    let (name, id) = (name.to_owned(), TopicId::ZERO);
    [
        MetadataRecord::Topic { name, id },
        MetadataRecord::RemoveTopic { id },
    ]
}

/// Records that leave only a retired incarnation.
fn retired_incarnation_records(
    (id, incarnation): (BrokerId, IncarnationId),
) -> [MetadataRecord; 2] {
    let epoch = BrokerEpoch::NONE;
    let came = BrokerImage {
        id,
        incarnation,
        epoch,
        endpoints: Vec::new(),
        rack: None,
        fenced: true,
        in_controlled_shutdown: false,
    };
    [
        MetadataRecord::RegisterBroker(came),
        MetadataRecord::UnregisterBroker { id, epoch },
    ]
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::metadata::{PartitionChange, PartitionImage};

    fn resource(random: &mut SmallRng, name: String, broker: BrokerId) -> ConfigResourceId {
        match random.random_range(0..5) {
            0 => ConfigResourceId::Topic(name),
            1 => ConfigResourceId::Broker(None),
            2 => ConfigResourceId::Group(name),
            3 => ConfigResourceId::ClientMetrics(name),
            _ => ConfigResourceId::Broker(Some(broker)),
        }
    }

    /// Any record, sensible or not.
    fn record(random: &mut SmallRng) -> MetadataRecord {
        let id = TopicId([random.random_range(1..5); 16]);
        let broker = BrokerId(random.random_range(1..4));
        let epoch = BrokerEpoch(random.random_range(0..3));
        let index = PartitionIndex(random.random_range(0..3));
        let name = ["a.b", "a_c", "d", "e.f.g"][random.random_range(0..4)].to_owned();
        let brokers = vec![BrokerId(1), BrokerId(2), BrokerId(3)];
        match random.random_range(0..12) {
            0 => MetadataRecord::Topic { name, id },
            1 => MetadataRecord::RemoveTopic { id },
            2 => MetadataRecord::Partition {
                topic: id,
                index,
                partition: PartitionImage::new(brokers, vec![broker]),
            },
            3 => MetadataRecord::PartitionChange {
                topic: id,
                index,
                change: PartitionChange {
                    leader: Some(Some(broker)),
                    isr: Some(vec![broker]),
                    elr: Some(brokers.into_iter().filter(|b| *b != broker).collect()),
                    ..PartitionChange::default()
                },
            },
            4 => MetadataRecord::RegisterBroker(BrokerImage {
                id: broker,
                incarnation: IncarnationId([random.random_range(0..9); 16]),
                epoch,
                endpoints: Vec::new(),
                rack: random.random::<bool>().then_some(name),
                fenced: random.random(),
                in_controlled_shutdown: random.random(),
            }),
            5 => MetadataRecord::UnregisterBroker { id: broker, epoch },
            6 => MetadataRecord::BrokerChange {
                id: broker,
                epoch,
                fenced: Some(random.random()),
                in_controlled_shutdown: random.random(),
            },
            7 => MetadataRecord::Config {
                resource: resource(random, name, broker),
                name: ["retention.ms", "log.retention.ms"][random.random_range(0..2)].to_owned(),
                value: random.random::<bool>().then_some("5".to_owned()),
            },
            8 => MetadataRecord::ProducerIds {
                broker,
                epoch,
                next: ProducerId(random.random_range(0..9_000)),
            },
            9 => MetadataRecord::ClientQuota {
                entity: [("user".to_owned(), random.random::<bool>().then_some(name))].into(),
                key: "producer_byte_rate".to_owned(),
                value: random.random::<bool>().then_some(5.0.into()),
            },
            10 => MetadataRecord::ScramCredential {
                user: name,
                mechanism: random.random_range(1..3),
                credential: random.random::<bool>().then(Default::default),
            },
            _ => MetadataRecord::FeatureLevel {
                name,
                level: random.random_range(0..3),
            },
        }
    }

    /// The records as they would be read back from a file.
    fn rebuilt(image: &MetadataImage) -> MetadataImage {
        let mut again = MetadataImage::default();
        for record in image.records() {
            let bytes = record.encode().expect("it fits");
            again.apply(&MetadataRecord::decode(&bytes).expect("it is whole"));
        }
        assert_eq!(again.ignored_records(), 0, "a snapshot makes sense");
        again
    }

    #[test]
    fn an_images_records_build_the_same_image() {
        for seed in 0..300 {
            let random = &mut SmallRng::seed_from_u64(seed);
            let mut image = MetadataImage::default();
            for _ in 0..random.random_range(0..120) {
                image.apply(&record(random));
            }
            image.forget_ignored();
            assert_eq!(rebuilt(&image), image, "seed {seed}");
        }
    }

    #[test]
    fn what_is_applied_after_a_snapshot_comes_out_the_same() {
        let random = &mut SmallRng::seed_from_u64(1);
        let mut image = MetadataImage::default();
        for _ in 0..500 {
            image.apply(&record(random));
        }
        image.forget_ignored();
        let mut again = rebuilt(&image);
        for _ in 0..500 {
            let record = record(random);
            image.apply(&record);
            again.apply(&record);
        }
        assert_eq!(image, again);
    }
}
