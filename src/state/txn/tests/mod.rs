//! A shard without a broker: requests in, results and records out, and the same records read by another shard.

mod epochs;
mod random;

use std::sync::Arc;

use klar_base::ids::{ProducerEpoch, ProducerId, Time};

use super::*;

const TIMEOUT_MS: i32 = 60_000;
/// A client that keeps its epoch from one transaction to the next.
const OLD: i16 = 0;

/// A shard, the time, and everything it ever wrote.
pub(super) struct World {
    pub shard: Shard,
    pub now: Time,
    pub written: Vec<Record>,
    pub news: Vec<News>,
    /// Decided transactions whose markers nobody has sent yet.
    pub decided: Vec<String>,
    next_id: i64,
}

pub(super) fn config() -> Arc<TransactionConfig> {
    Arc::new(TransactionConfig {
        max_timeout_ms: 900_000,
        id_expiration_ms: 1_000_000,
        expiry_check_ms: 1_000,
        two_phase_commit: false,
    })
}

pub(super) fn begins() -> Init {
    Init {
        timeout_ms: TIMEOUT_MS,
        was: None,
        two_phase_commit: false,
        next_epoch_may_be_used: false,
    }
}

pub(super) fn partition(index: i32) -> Partitions {
    Partitions::from([("t".to_owned(), [index].into())])
}

impl World {
    pub fn new() -> World {
        let now = Time::from_ms(1_000_000);
        let mut shard = Shard::new(config());
        shard.begin(now);
        World {
            shard,
            now,
            written: Vec::new(),
            news: Vec::new(),
            decided: Vec::new(),
            next_id: 100,
        }
    }

    /// Carries a verb out, with a producer id at hand.
    pub fn call<T>(&mut self, verb: impl FnOnce(&mut Shard, &mut Turn, &Caller) -> T) -> T {
        let caller = Caller {
            now: self.now,
            client_id: "app",
            spare: Some(ProducerId(self.next_id)),
        };
        let mut turn = Turn::default();
        let result = verb(&mut self.shard, &mut turn, &caller);
        self.take(turn);
        result
    }

    pub fn take(&mut self, turn: Turn) {
        self.next_id += i64::from(turn.took_spare);
        self.written.extend(turn.records);
        self.news.extend(turn.news);
        self.decided.extend(turn.decided);
        self.shard.check();
    }

    pub fn init(&mut self) -> Result<Producer, Refusal> {
        self.call(|shard, turn, caller| shard.init(turn, caller, "x", begins()))
    }

    pub fn init_after(&mut self, was: Producer) -> Result<Producer, Refusal> {
        let init = Init {
            was: Some(was),
            ..begins()
        };
        self.call(|shard, turn, caller| shard.init(turn, caller, "x", init))
    }

    pub fn add(&mut self, by: Producer, index: i32, version: i16) -> Result<(), Refusal> {
        let partitions = partition(index);
        self.call(|shard, turn, caller| shard.add(turn, caller, ("x", by), &partitions, version))
    }

    pub fn end(&mut self, by: Producer, commits: bool, version: i16) -> Result<Producer, Refusal> {
        self.call(|shard, turn, caller| shard.end(turn, caller, ("x", by), commits, version))
    }

    /// Every partition has the markers of what is decided.
    pub fn complete(&mut self) {
        for id in std::mem::take(&mut self.decided) {
            self.call(|shard, turn, caller| shard.complete(turn, caller.now, &id));
        }
    }

    pub fn pass_ms(&mut self, ms: i64) {
        self.now = self.now.plus_ms(ms);
        self.call(|shard, turn, caller| shard.on_tick(turn, caller.now, caller.spare));
    }

    pub fn state(&self) -> TransactionState {
        self.shard.ids()["x"].transaction.state
    }

    /// Another coordinator reads what this one wrote.
    pub fn move_on(&mut self) {
        self.shard = Shard::new(config());
        for record in &self.written {
            let (key, value) = record.encode().unwrap();
            let read = Record::decode(&key, value.as_deref()).unwrap().unwrap();
            self.shard.apply(&read);
        }
        self.shard.begin(self.now);
        self.decided = self.shard.ending().map(str::to_owned).collect();
        self.shard.check();
    }
}

pub(super) fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

#[test]
fn a_transaction_commits_and_its_producer_goes_on_with_a_new_epoch() {
    let mut world = World::new();
    let first = world.init().unwrap();
    assert_eq!(first, producer(100, 0));
    assert_eq!(world.add(first, 0, BUMPS_EPOCHS), Ok(()));
    assert_eq!(world.add(first, 1, BUMPS_EPOCHS), Ok(()));
    let second = world.end(first, true, BUMPS_EPOCHS).unwrap();
    assert_eq!(second, producer(100, 1));
    assert_eq!(world.state(), TransactionState::PrepareCommit);
    assert_eq!(
        world.add(second, 0, BUMPS_EPOCHS),
        Err(Refusal::StillEnding)
    );
    world.complete();
    assert_eq!(world.state(), TransactionState::CompleteCommit);
    assert_eq!(world.add(first, 0, BUMPS_EPOCHS), Err(Refusal::Fenced));
    assert_eq!(world.add(second, 0, BUMPS_EPOCHS), Ok(()));
}

#[test]
fn an_old_client_keeps_its_epoch() {
    let mut world = World::new();
    let by = world.init().unwrap();
    assert_eq!(world.end(by, true, OLD), Err(Refusal::InvalidState));
    for commits in [true, false] {
        assert_eq!(world.add(by, 0, OLD), Ok(()));
        assert_eq!(world.end(by, commits, OLD), Ok(by));
        assert_eq!(world.end(by, commits, OLD), Err(Refusal::StillEnding));
        world.complete();
        // Its answer was lost.
        assert_eq!(world.end(by, commits, OLD), Ok(by));
        assert_eq!(world.end(by, !commits, OLD), Err(Refusal::InvalidState));
    }
}

#[test]
fn a_transaction_that_is_open_for_too_long_is_aborted_and_its_producer_fenced() {
    let mut world = World::new();
    let by = world.init().unwrap();
    world.add(by, 0, OLD).unwrap();
    world.pass_ms(i64::from(TIMEOUT_MS) - 1);
    assert_eq!(world.state(), TransactionState::Ongoing);
    world.pass_ms(1);
    assert_eq!(world.state(), TransactionState::PrepareAbort);
    assert!(matches!(
        world.news[..],
        [News::TimedOut { partitions: 1, .. }]
    ));
    world.complete();
    assert_eq!(world.end(by, true, OLD), Err(Refusal::Fenced));
    assert_eq!(world.add(by, 0, OLD), Err(Refusal::Fenced));
}

#[test]
fn another_producer_takes_over_once_the_open_transaction_is_aborted() {
    let mut world = World::new();
    let old = world.init().unwrap();
    world.add(old, 0, BUMPS_EPOCHS).unwrap();
    assert_eq!(world.init(), Err(Refusal::StillEnding));
    assert_eq!(world.init(), Err(Refusal::StillEnding));
    world.complete();
    let new = world.init().unwrap();
    assert_eq!(new, producer(100, 2));
    let fenced = News::Fenced {
        transactional_id: "x".to_owned(),
        producer_id: old.id,
        epoch: new.epoch,
        partitions: 1,
    };
    assert_eq!(world.news, [fenced], "it is reported once");
    assert_eq!(world.add(old, 0, BUMPS_EPOCHS), Err(Refusal::Fenced));
    let late = world.end(old, true, BUMPS_EPOCHS);
    assert_eq!(late, Err(Refusal::Fenced));
}

#[test]
fn an_id_expires_only_when_nothing_of_it_is_open() {
    let mut world = World::new();
    let by = world.init().unwrap();
    world.add(by, 0, BUMPS_EPOCHS).unwrap();
    world.end(by, true, BUMPS_EPOCHS).unwrap();
    world.pass_ms(2_000_000);
    assert_eq!(world.state(), TransactionState::PrepareCommit);
    world.complete();
    world.pass_ms(999_000);
    assert_eq!(world.state(), TransactionState::CompleteCommit);
    world.pass_ms(1_000);
    assert!(world.shard.ids().is_empty());
    world.move_on();
    assert!(world.shard.ids().is_empty());
}

#[test]
fn the_next_coordinator_finishes_what_was_decided() {
    let mut world = World::new();
    let by = world.init().unwrap();
    world.add(by, 3, BUMPS_EPOCHS).unwrap();
    let next = world.end(by, true, BUMPS_EPOCHS).unwrap();
    world.move_on();
    assert_eq!(world.decided, ["x"]);
    let known = &world.shard.ids()["x"].transaction;
    assert_eq!(known.partitions, partition(3));
    assert_eq!(known.producer, next, "the markers have the new epoch");
    world.complete();
    assert_eq!(world.end(by, true, BUMPS_EPOCHS), Ok(next), "asked again");
    world.move_on();
    assert!(world.decided.is_empty());
    assert_eq!(world.add(next, 0, BUMPS_EPOCHS), Ok(()));
}

#[test]
fn what_makes_no_sense_is_refused() {
    let mut world = World::new();
    let init = |timeout_ms, two_phase_commit| Init {
        timeout_ms,
        two_phase_commit,
        ..begins()
    };
    for (id, init, refusal) in [
        ("", begins(), Refusal::InvalidId),
        ("x", init(0, false), Refusal::InvalidTimeout),
        ("x", init(900_001, false), Refusal::InvalidTimeout),
        ("x", init(1, true), Refusal::TwoPhaseDisabled),
    ] {
        let begun = world.call(|shard, turn, caller| shard.init(turn, caller, id, init));
        assert_eq!(begun, Err(refusal));
    }
    let nobody = producer(1, 0);
    assert_eq!(world.add(nobody, 0, OLD), Err(Refusal::NotItsProducer));
    let by = world.init().unwrap();
    let stranger = producer(by.id.0 + 1, 0);
    assert_eq!(world.end(stranger, true, OLD), Err(Refusal::NotItsProducer));
    assert!(world.written.len() == 1);
}

#[test]
fn a_marker_that_was_on_its_way_when_its_decision_was_read_anew_counts() {
    let mut world = World::new();
    let by = world.init().unwrap();
    world.add(by, 3, BUMPS_EPOCHS).unwrap();
    world.end(by, true, BUMPS_EPOCHS).unwrap();
    let decided = world.shard.ids()["x"].transaction.clone();
    let (epoch, leader) = (klar_base::ids::LeaderEpoch(1), klar_base::ids::BrokerId(2));
    let mut markers = Markers::default();
    let led = |_: &Target| Led::By(leader);
    markers.add(0, epoch, "x", &decided);
    let sent = markers.take_due(world.now, led, |_| true);
    let marker = &sent[&leader][0];
    assert_eq!((marker.commits, marker.targets.len()), (true, 1));
    markers.forget(0);
    markers.add(0, epoch, "x", &decided);
    markers.on_written(marker, &marker.targets[0]);
    markers.check();
    assert!(markers.take_due(world.now, led, |_| true).is_empty());
    assert_eq!(markers.take_ended(|_| true)[&0], ["x"]);
}

#[test]
fn a_deleted_topic_needs_no_marker_and_a_partition_without_a_leader_waits_for_one() {
    let mut world = World::new();
    let by = world.init().unwrap();
    world.add(by, 3, BUMPS_EPOCHS).unwrap();
    world.end(by, false, BUMPS_EPOCHS).unwrap();
    let decided = world.shard.ids()["x"].transaction.clone();
    let mut markers = Markers::default();
    markers.add(0, klar_base::ids::LeaderEpoch(1), "x", &decided);
    let now = world.now;
    assert!(
        markers
            .take_due(now, |_| Led::ByNobody, |_| true)
            .is_empty()
    );
    assert!(!markers.has_ended());
    let again = markers.next_wakeup().unwrap();
    assert!(again > now);
    assert!(markers.take_due(again, |_| Led::Gone, |_| true).is_empty());
    markers.check();
    assert_eq!(markers.take_ended(|_| true)[&0], ["x"]);
}
