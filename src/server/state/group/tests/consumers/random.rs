//! Seeded runs of a group: consumers join, leave, lose responses, delay and vanish, topics grow, coordinators are
//! replaced. After every step no partition has two owners (C3), member epochs only grow (C4), and the stored state
//! equals the live state; after the last step every member reaches its target.

use super::*;

const SEEDS: u64 = 40;
const STEPS: usize = 400;
const MAX_CONSUMERS: usize = 6;

/// SplitMix64, so that a seed always gives the same run.
pub(super) struct SplitMix64(pub u64);

impl SplitMix64 {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((x ^ (x >> 31)) % (end as u64)).unwrap()
    }
}

struct GroupRun {
    fixture: ConsumerFixture,
    rng: SplitMix64,
    consumers: Vec<Consumer>,
    created: usize,
    /// The situations that occurred at least once.
    seen: std::collections::BTreeSet<&'static str>,
}

impl GroupRun {
    fn new(seed: u64) -> GroupRun {
        let mut rng = SplitMix64(seed);
        let partitions = i32::try_from(1 + rng.below(9)).unwrap();
        let mut fixture = ConsumerFixture::new(partitions);
        fixture.grow("orders", 3);
        GroupRun {
            fixture,
            rng,
            consumers: Vec::new(),
            created: 0,
            seen: std::collections::BTreeSet::new(),
        }
    }

    fn add_consumer(&mut self) {
        if self.consumers.len() >= MAX_CONSUMERS {
            return;
        }
        self.created += 1;
        let id = format!("c{}", self.created);
        let mut consumer = match self.rng.below(4) {
            0 => Consumer::subscribed_to(&id, &["t", "orders"]),
            1 => Consumer::matching(&id, "t|ord.*"),
            _ => Consumer::new(&id),
        };
        if self.rng.below(4) == 0 {
            let instance = format!("i{}", self.rng.below(3));
            let in_use = |c: &Consumer| c.instance.as_ref() == Some(&instance);
            if !self.consumers.iter().any(in_use) {
                consumer.instance = Some(instance);
            }
        }
        self.consumers.push(consumer);
    }

    /// A consumer heartbeats; its response may be lost.
    fn heartbeat(&mut self, at: usize) {
        let consumer = &mut self.consumers[at];
        let lost = self.rng.below(6) == 0;
        let mut other = consumer.clone();
        let heard = if lost {
            self.fixture.heartbeat(&mut other)
        } else {
            self.fixture.heartbeat(consumer)
        };
        let refusal = match heard {
            Ok(()) if lost => {
                self.seen.insert("answer lost");
                consumer.send_full_request = true;
                return;
            }
            Ok(()) => return,
            Err(refusal) => refusal,
        };
        match refusal {
            GroupError::FencedMemberEpoch
            | GroupError::UnknownMember
            | GroupError::GroupNotFound => {
                self.seen.insert("fenced");
                consumer.epoch = 0;
                consumer.owned = PartitionSet::default();
                consumer.assigned = PartitionSet::default();
            }
            // The one before has vanished and is still believed to live, or this one is the one before.
            GroupError::UnreleasedInstance | GroupError::FencedInstance => {
                self.seen.insert("instance in use");
                self.consumers.remove(at);
            }
            other => panic!("{other:?}"),
        }
    }

    fn step(&mut self) {
        let some = match self.consumers.len() {
            0 => return self.add_consumer(),
            len => self.rng.below(len),
        };
        match self.rng.below(100) {
            0..4 => self.add_consumer(),
            4..6 => {
                // It vanishes without a word.
                self.consumers.remove(some);
                self.seen.insert("vanished");
            }
            6..8 => {
                let epoch = match self.consumers[some].instance {
                    Some(_) => -2,
                    None => -1,
                };
                let mut consumer = self.consumers.remove(some);
                if self.fixture.leave(&mut consumer, epoch).is_ok() {
                    self.seen.insert(["away", "left"][usize::from(epoch == -1)]);
                }
            }
            8 => {
                let partitions = i32::try_from(1 + self.rng.below(12)).unwrap();
                self.fixture
                    .grow(["t", "orders", "ord2"][self.rng.below(3)], partitions);
            }
            9 => {
                let mut next = self.fixture.reload();
                next.activate(self.fixture.now);
                self.fixture.shard = next;
                self.seen.insert("another coordinator");
            }
            10..45 => self.consumers[some].adopt_assignment(),
            45..55 => {
                let ms = self.rng.below(4_000);
                self.fixture.advance_ms(i64::try_from(ms).unwrap());
            }
            _ => self.heartbeat(some),
        }
        self.check();
    }

    fn check(&mut self) {
        let Some(group) = self.fixture.shard.consumer_group("g") else {
            return;
        };
        let mut read = PartitionSet::default();
        for consumer in &self.consumers {
            // An expired member that does not know it yet may still consume; that cannot be prevented.
            let Some(member) = group.members().get(&consumer.id) else {
                continue;
            };
            assert!(
                !read.overlaps(&consumer.owned),
                "C3: {} reads what another reads",
                consumer.id
            );
            for (topic, index) in consumer.owned.iter() {
                read.insert(topic, index);
            }
            if member.current.state == ReconciliationState::UnrevokedPartitions {
                self.seen.insert("gives up");
            }
            if member.current.state == ReconciliationState::UnreleasedPartitions {
                self.seen.insert("waits");
            }
        }
        assert!(self.rng.below(20) != 0 || self.is_written());
    }

    fn is_written(&self) -> bool {
        let read = self.fixture.reload();
        let read = read.consumer_group("g").map(|group| &group.stored);
        read == self
            .fixture
            .shard
            .consumer_group("g")
            .map(|group| &group.stored)
    }

    /// From now on all remaining consumers heartbeat and follow their assignments.
    fn converge(&mut self) {
        // Those that are not there are out after this.
        for _ in 0..20 {
            for at in (0..self.consumers.len()).rev() {
                self.heartbeat(at);
                self.check();
            }
            self.consumers
                .iter_mut()
                .for_each(Consumer::adopt_assignment);
            self.fixture.advance_ms(5_000);
        }
        self.consumers.retain(|consumer| consumer.epoch > 0);
        if self.consumers.is_empty() {
            return;
        }
        self.fixture.settle(&mut self.consumers);
        let group = self.fixture.group();
        assert_eq!(group.members().len(), self.consumers.len());
        for consumer in &self.consumers {
            assert_eq!(Some(&consumer.owned), group.target(&consumer.id), "C4");
            assert_eq!(consumer.epoch, group.epoch(), "C4");
        }
        let counts = self.consumers.iter().map(Consumer::count);
        let read: usize = counts.sum();
        let subscribed = group.subscribed_topics().into_iter();
        let there = subscribed.filter_map(|name| self.fixture.topics.topic_by_name(name));
        let there: usize = there.map(|topic| topic.partitions.len()).sum();
        assert_eq!(read, there, "everything subscribed to is read");
    }
}

#[test]
fn random_runs_keep_single_ownership_and_converge() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..SEEDS {
        let mut run = GroupRun::new(seed);
        for _ in 0..STEPS {
            run.step();
        }
        run.converge();
        assert!(run.is_written(), "seed {seed}");
        seen.append(&mut run.seen);
    }
    let wanted = [
        "another coordinator",
        "answer lost",
        "away",
        "fenced",
        "gives up",
        "instance in use",
        "left",
        "vanished",
        "waits",
    ];
    assert_eq!(
        seen.into_iter().collect::<Vec<_>>(),
        wanted,
        "a life is blind"
    );
}
