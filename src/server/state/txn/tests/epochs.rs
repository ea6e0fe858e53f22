//! Epochs: repeated requests, producers that recover from an error, and what happens when epochs run out.

use super::*;

/// The last epoch a producer may have.
const LAST: i16 = i16::MAX - 1;

/// A fixture in which the id's producer has this epoch.
fn at_epoch(epoch: i16) -> (TxnFixture, TxnProducer) {
    let mut fixture = TxnFixture::new();
    fixture.init().unwrap();
    let mut record = fixture.written[0].clone();
    let transaction = record.transaction.as_mut().unwrap();
    transaction.producer.epoch = ProducerEpoch(epoch);
    let by = transaction.producer;
    fixture.written = vec![record];
    fixture.replace_coordinator();
    (fixture, by)
}

#[test]
fn a_producer_that_goes_on_after_an_error_gets_the_next_epoch_once() {
    let mut fixture = TxnFixture::new();
    let first = fixture.init().unwrap();
    let second = fixture.init_after(first).unwrap();
    assert_eq!(second, producer(first.id.0, 1));
    assert_eq!(fixture.init_after(first), Ok(second), "the answer was lost");
    assert_eq!(fixture.init_after(second), Ok(producer(first.id.0, 2)));
    assert_eq!(fixture.init_after(first), Err(TxnError::Fenced));
    assert!(fixture.events.is_empty(), "nobody took over");
}

#[test]
fn a_retried_end_txn_gets_the_same_response_and_changes_nothing() {
    for commits in [true, false] {
        let mut fixture = TxnFixture::new();
        let first = fixture.init().unwrap();
        fixture.add(first, 0, EPOCH_BUMP_VERSION).unwrap();
        let second = fixture.end(first, commits, EPOCH_BUMP_VERSION).unwrap();
        let repeated = fixture.end(first, commits, EPOCH_BUMP_VERSION);
        assert_eq!(repeated, Err(TxnError::ConcurrentTransactions));
        fixture.complete();
        let written = fixture.written.len();
        assert_eq!(fixture.end(first, commits, EPOCH_BUMP_VERSION), Ok(second));
        let other = fixture.end(first, !commits, EPOCH_BUMP_VERSION);
        assert_eq!(other, Err(TxnError::InvalidState));
        assert_eq!(fixture.written.len(), written);
        fixture.add(second, 0, EPOCH_BUMP_VERSION).unwrap();
        let late = fixture.end(first, commits, EPOCH_BUMP_VERSION);
        assert_eq!(late, Err(TxnError::Fenced), "T4");
        assert_eq!(fixture.state(), TxnState::Ongoing);
    }
}

#[test]
fn an_abort_without_a_transaction_gives_a_new_epoch_and_a_commit_is_refused() {
    let mut fixture = TxnFixture::new();
    let first = fixture.init().unwrap();
    let commit = fixture.end(first, true, EPOCH_BUMP_VERSION);
    assert_eq!(commit, Err(TxnError::InvalidState));
    let second = fixture.end(first, false, EPOCH_BUMP_VERSION).unwrap();
    assert_eq!(second, producer(first.id.0, 1));
    fixture.complete();
    assert_eq!(fixture.state(), TxnState::CompleteAbort);
    let third = fixture.end(second, false, EPOCH_BUMP_VERSION).unwrap();
    assert_eq!(third, producer(first.id.0, 2));
}

#[test]
fn a_producer_whose_epochs_run_out_goes_on_with_a_new_id() {
    let (mut fixture, last) = at_epoch(LAST);
    fixture.add(last, 0, EPOCH_BUMP_VERSION).unwrap();
    let next = fixture.end(last, true, EPOCH_BUMP_VERSION).unwrap();
    assert_eq!(next, producer(101, 0));
    let marked = fixture.shard.ids()["x"].transaction.producer;
    assert_eq!(marked, producer(last.id.0, i16::MAX), "fences what is late");
    assert_eq!(
        fixture.add(next, 0, EPOCH_BUMP_VERSION),
        Err(TxnError::ConcurrentTransactions)
    );
    fixture.complete();
    assert_eq!(
        fixture.end(last, true, EPOCH_BUMP_VERSION),
        Ok(next),
        "asked again"
    );
    assert_eq!(fixture.add(next, 0, EPOCH_BUMP_VERSION), Ok(()));
}

#[test]
fn a_producer_that_begins_gets_a_new_id_when_epochs_run_out() {
    let (mut fixture, last) = at_epoch(LAST);
    let next = fixture.init_after(last).unwrap();
    assert_eq!(next, producer(101, 0));
    assert_eq!(fixture.init_after(last), Ok(next), "the answer was lost");
    let (mut fixture, _) = at_epoch(LAST);
    assert_eq!(fixture.init(), Ok(producer(101, 0)));
}

#[test]
fn without_a_producer_id_at_hand_nothing_is_done() {
    let (mut fixture, last) = at_epoch(LAST);
    fixture.add(last, 0, EPOCH_BUMP_VERSION).unwrap();
    let caller = TxnCaller {
        now: fixture.now,
        client_id: "",
        spare_producer_id: None,
    };
    let mut turn = TxnOutput::default();
    let ended =
        fixture
            .shard
            .end_transaction(&mut turn, &caller, ("x", last), true, EPOCH_BUMP_VERSION);
    assert_eq!(ended, Err(TxnError::NeedsProducerId));
    let late = fixture.now.plus_ms(1_000_000);
    fixture.shard.on_tick(&mut turn, late, None);
    assert!(turn.needs_producer_id && turn.records.is_empty());
    assert_eq!(fixture.state(), TxnState::Ongoing);
    fixture.advance_ms(1_000_000);
    assert_eq!(fixture.state(), TxnState::PrepareAbort);
}
