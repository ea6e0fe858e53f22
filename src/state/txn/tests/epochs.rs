//! Epochs: repeated requests, producers that go on after an error, and what happens when epochs run out.

use super::*;

/// The last epoch a producer may have.
const LAST: i16 = i16::MAX - 1;

/// A world in which the id's producer has this epoch.
fn at_epoch(epoch: i16) -> (World, Producer) {
    let mut world = World::new();
    world.init().unwrap();
    let mut record = world.written[0].clone();
    let transaction = record.transaction.as_mut().unwrap();
    transaction.producer.epoch = ProducerEpoch(epoch);
    let by = transaction.producer;
    world.written = vec![record];
    world.move_on();
    (world, by)
}

#[test]
fn a_producer_that_goes_on_after_an_error_gets_the_next_epoch_once() {
    let mut world = World::new();
    let first = world.init().unwrap();
    let second = world.init_after(first).unwrap();
    assert_eq!(second, producer(first.id.0, 1));
    assert_eq!(world.init_after(first), Ok(second), "the answer was lost");
    assert_eq!(world.init_after(second), Ok(producer(first.id.0, 2)));
    assert_eq!(world.init_after(first), Err(Refusal::Fenced));
    assert!(world.news.is_empty(), "nobody took over");
}

#[test]
fn an_end_whose_answer_was_lost_is_answered_again_and_does_nothing() {
    for commits in [true, false] {
        let mut world = World::new();
        let first = world.init().unwrap();
        world.add(first, 0, BUMPS_EPOCHS).unwrap();
        let second = world.end(first, commits, BUMPS_EPOCHS).unwrap();
        let repeated = world.end(first, commits, BUMPS_EPOCHS);
        assert_eq!(repeated, Err(Refusal::StillEnding));
        world.complete();
        let written = world.written.len();
        assert_eq!(world.end(first, commits, BUMPS_EPOCHS), Ok(second));
        let other = world.end(first, !commits, BUMPS_EPOCHS);
        assert_eq!(other, Err(Refusal::InvalidState));
        assert_eq!(world.written.len(), written);
        world.add(second, 0, BUMPS_EPOCHS).unwrap();
        let late = world.end(first, commits, BUMPS_EPOCHS);
        assert_eq!(late, Err(Refusal::Fenced), "T4");
        assert_eq!(world.state(), TransactionState::Ongoing);
    }
}

#[test]
fn an_abort_without_a_transaction_gives_a_new_epoch_and_a_commit_is_refused() {
    let mut world = World::new();
    let first = world.init().unwrap();
    let commit = world.end(first, true, BUMPS_EPOCHS);
    assert_eq!(commit, Err(Refusal::InvalidState));
    let second = world.end(first, false, BUMPS_EPOCHS).unwrap();
    assert_eq!(second, producer(first.id.0, 1));
    world.complete();
    assert_eq!(world.state(), TransactionState::CompleteAbort);
    let third = world.end(second, false, BUMPS_EPOCHS).unwrap();
    assert_eq!(third, producer(first.id.0, 2));
}

#[test]
fn a_producer_whose_epochs_run_out_goes_on_with_a_new_id() {
    let (mut world, last) = at_epoch(LAST);
    world.add(last, 0, BUMPS_EPOCHS).unwrap();
    let next = world.end(last, true, BUMPS_EPOCHS).unwrap();
    assert_eq!(next, producer(101, 0));
    let marked = world.shard.ids()["x"].transaction.producer;
    assert_eq!(marked, producer(last.id.0, i16::MAX), "fences what is late");
    assert_eq!(world.add(next, 0, BUMPS_EPOCHS), Err(Refusal::StillEnding));
    world.complete();
    assert_eq!(world.end(last, true, BUMPS_EPOCHS), Ok(next), "asked again");
    assert_eq!(world.add(next, 0, BUMPS_EPOCHS), Ok(()));
}

#[test]
fn a_producer_that_begins_gets_a_new_id_when_epochs_run_out() {
    let (mut world, last) = at_epoch(LAST);
    let next = world.init_after(last).unwrap();
    assert_eq!(next, producer(101, 0));
    assert_eq!(world.init_after(last), Ok(next), "the answer was lost");
    let (mut world, _) = at_epoch(LAST);
    assert_eq!(world.init(), Ok(producer(101, 0)));
}

#[test]
fn without_a_producer_id_at_hand_nothing_is_done() {
    let (mut world, last) = at_epoch(LAST);
    world.add(last, 0, BUMPS_EPOCHS).unwrap();
    let caller = Caller {
        now: world.now,
        client_id: "",
        spare: None,
    };
    let mut turn = Turn::default();
    let ended = world
        .shard
        .end(&mut turn, &caller, ("x", last), true, BUMPS_EPOCHS);
    assert_eq!(ended, Err(Refusal::NeedsProducerId));
    let late = world.now.plus_ms(1_000_000);
    world.shard.on_tick(&mut turn, late, None);
    assert!(turn.needs_producer_id && turn.records.is_empty());
    assert_eq!(world.state(), TransactionState::Ongoing);
    world.pass_ms(1_000_000);
    assert_eq!(world.state(), TransactionState::PrepareAbort);
}
