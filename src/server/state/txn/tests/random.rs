//! Seeded runs of one transactional id: producers take it over from each other, lose responses, repeat old requests and
//! time out, markers get lost, coordinators are replaced. Each transaction has one outcome in all its partitions (T3),
//! epochs only grow, no late request ends another transaction (T4), and in the end nothing is open.

use std::collections::BTreeMap;

use super::*;

const SEEDS: u64 = 300;
const STEPS: usize = 300;
const PARTITIONS: usize = 4;
const LEADER: klar_base::ids::BrokerId = klar_base::ids::BrokerId(1);

/// SplitMix64, so that a seed always gives the same run.
struct SplitMix64(u64);

impl SplitMix64 {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((x ^ (x >> 31)) % (end as u64)).unwrap()
    }

    fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }
}

/// What a partition's log knows of producers.
#[derive(Default)]
struct Log {
    epochs: BTreeMap<ProducerId, ProducerEpoch>,
    /// The number of the transaction a producer has open.
    open: BTreeMap<ProducerId, usize>,
    outcomes: BTreeMap<usize, bool>,
}

/// A request to end a transaction.
#[derive(Clone, Copy)]
struct End {
    by: TxnProducer,
    commits: bool,
}

/// A producer that uses the id, or believes so.
#[derive(Clone, Copy, Default)]
struct Client {
    producer: Option<TxnProducer>,
    /// The transaction it writes in.
    number: Option<usize>,
    /// A request without a response, which it retries until it has one.
    ending: Option<End>,
}

struct TxnRun {
    fixture: TxnFixture,
    rng: SplitMix64,
    version: i16,
    clients: [Client; 2],
    logs: [Log; PARTITIONS],
    markers: MarkerQueue,
    /// Transactions that began; the last may be open.
    begun: usize,
    /// How transactions were decided, by number.
    decided: BTreeMap<usize, bool>,
    past: Vec<End>,
    seen: std::collections::BTreeSet<&'static str>,
}

impl TxnRun {
    fn new(seed: u64) -> TxnRun {
        TxnRun {
            fixture: TxnFixture::new(),
            rng: SplitMix64(seed),
            version: if seed.is_multiple_of(3) {
                OLD
            } else {
                EPOCH_BUMP_VERSION
            },
            clients: [Client::default(); 2],
            logs: Default::default(),
            markers: MarkerQueue::default(),
            begun: 0,
            decided: BTreeMap::new(),
            past: Vec::new(),
            seen: Default::default(),
        }
    }

    fn state(&self) -> Option<TxnState> {
        let known = self.fixture.shard.ids().get("x");
        known.map(|known| known.transaction.state)
    }

    /// Processes an operation's output. Sometimes the response is lost, or the coordinator is replaced, perhaps before
    /// anything was committed.
    fn settle<T>(&mut self, written: usize, before: Option<TxnState>, result: T) -> Option<T> {
        if self.rng.one_in(60) {
            self.seen.insert("nothing was committed");
            self.fixture.written.truncate(written);
            self.replace_coordinator();
            return None;
        }
        let after = self.state();
        if after == Some(TxnState::Ongoing) && before != after {
            self.begun += 1;
        }
        for id in std::mem::take(&mut self.fixture.decided) {
            let decided = self.fixture.shard.ids()[&id].transaction.clone();
            if before == Some(TxnState::Ongoing) {
                let commits = decided.state == TxnState::PrepareCommit;
                let again = self.decided.insert(self.begun, commits);
                assert_eq!(again, None, "T3: decided twice");
            }
            self.markers
                .add(0, klar_base::ids::LeaderEpoch(1), &id, &decided);
        }
        if self.rng.one_in(80) {
            self.replace_coordinator();
        }
        (!self.rng.one_in(12)).then_some(result)
    }

    fn replace_coordinator(&mut self) {
        self.fixture.replace_coordinator();
        self.markers.forget(0);
        for id in std::mem::take(&mut self.fixture.decided) {
            self.seen.insert("finished by the next coordinator");
            let decided = &self.fixture.shard.ids()[&id].transaction;
            self.markers
                .add(0, klar_base::ids::LeaderEpoch(1), &id, decided);
        }
    }

    fn begin(&mut self, of: usize) {
        let (written, before) = (self.fixture.written.len(), self.state());
        let begun = self.fixture.init();
        if let Some(Ok(producer)) = self.settle(written, before, begun) {
            self.clients[of] = Client {
                producer: Some(producer),
                ..Client::default()
            };
        }
    }

    fn write(&mut self, of: usize, by: TxnProducer) {
        let at = self.rng.below(PARTITIONS);
        let client = self.clients[of];
        let log = &self.logs[at];
        let is_open = log.open.get(&by.id).copied();
        let same_epoch = log.epochs.get(&by.id) == Some(&by.epoch);
        if client.number.is_none() || is_open != client.number || !same_epoch {
            let (written, before) = (self.fixture.written.len(), self.state());
            let index = i32::try_from(at).unwrap();
            let added = self.fixture.add(by, index, self.version);
            match self.settle(written, before, added) {
                Some(Ok(())) => self.clients[of].number = Some(self.begun),
                Some(Err(TxnError::ConcurrentTransactions)) | None => return,
                Some(Err(_)) => {
                    self.seen.insert("fenced");
                    return self.begin(of);
                }
            }
        }
        let number = self.clients[of].number.unwrap();
        let log = &mut self.logs[at];
        let newest = log.epochs.entry(by.id).or_insert(by.epoch);
        if by.epoch >= *newest {
            *newest = by.epoch;
            let open = *log.open.entry(by.id).or_insert(number);
            assert_eq!(open, number, "writes into another transaction");
        }
    }

    fn end(&mut self, of: usize, end: End) {
        let (written, before) = (self.fixture.written.len(), self.state());
        let ended = self.fixture.end(end.by, end.commits, self.version);
        let number = self.clients[of].number;
        self.clients[of].ending = Some(end);
        match self.settle(written, before, ended) {
            Some(Ok(producer)) => {
                if let Some(number) = number {
                    let decided = self.decided.get(&number).copied();
                    assert_eq!(decided, Some(end.commits), "the client heard otherwise");
                }
                self.past.push(end);
                self.clients[of] = Client {
                    producer: Some(producer),
                    ..Client::default()
                };
            }
            Some(Err(TxnError::ConcurrentTransactions)) | None => {}
            Some(Err(_)) => self.begin(of),
        }
    }

    /// An old request arrives once more.
    fn repeat_old(&mut self) {
        if self.past.is_empty() || self.version == OLD {
            return;
        }
        let late = self.past[self.rng.below(self.past.len())];
        let before = self.fixture.written.len();
        let _refused = self.fixture.end(late.by, late.commits, self.version);
        assert_eq!(self.fixture.written.len(), before, "T4: it did something");
    }

    fn deliver(&mut self, loses: bool) {
        let due = self.markers.take_due(
            self.fixture.now,
            |_| MarkerDestination::Leader(LEADER),
            |_| true,
        );
        for marker in due.into_values().flatten() {
            for target in &marker.targets {
                let lost = loses && self.rng.one_in(8);
                if !lost {
                    self.mark(&marker, target);
                }
                if lost || loses && self.rng.one_in(8) {
                    self.markers.on_failed(self.fixture.now, &marker, target)
                } else {
                    self.markers.on_written(&marker, target)
                }
            }
        }
        self.markers.check_invariants();
        for id in self.markers.take_ended(|_| true).into_values().flatten() {
            self.fixture
                .call(|shard, output, caller| shard.complete(output, caller.now, &id));
        }
    }

    /// What a partition's leader does with a marker.
    fn mark(&mut self, marker: &TxnMarker, (_, index): &MarkerTarget) {
        let log = &mut self.logs[usize::try_from(*index).unwrap()];
        let TxnProducer { id, epoch } = marker.producer;
        let newest = log.epochs.entry(id).or_insert(epoch);
        assert!(epoch >= *newest, "epochs grow");
        let bumps = marker.version >= EPOCH_BUMP_VERSION;
        if let Some(number) = log.open.remove(&id) {
            assert!(
                !bumps || epoch > *newest,
                "its records have the epoch before"
            );
            let again = log.outcomes.insert(number, marker.commits);
            assert_eq!(again, None, "T3: two markers");
            assert_eq!(self.decided.get(&number), Some(&marker.commits), "T3");
        }
        *newest = epoch;
    }

    fn step(&mut self) {
        let of = self.rng.below(2);
        let client = self.clients[of];
        match (self.rng.below(20), client.producer) {
            (0, _) | (_, None) => self.begin(of),
            (1, _) => self.repeat_old(),
            (2, _) => {
                let ms = i64::try_from(self.rng.below(20_000)).unwrap();
                let (written, before) = (self.fixture.written.len(), self.state());
                self.fixture.advance_ms(ms);
                self.settle(written, before, ());
            }
            (3..8, _) => self.deliver(true),
            (_, Some(_)) if client.ending.is_some() => self.end(of, client.ending.unwrap()),
            (8..16, Some(by)) => self.write(of, by),
            (_, Some(by)) if client.number.is_some() => {
                let commits = !self.rng.one_in(3);
                self.end(of, End { by, commits });
            }
            _ => {}
        }
    }

    fn finish(&mut self) {
        for _ in 0..100 {
            self.fixture.advance_ms(i64::from(TIMEOUT_MS));
            for id in std::mem::take(&mut self.fixture.decided) {
                let decided = &self.fixture.shard.ids()[&id].transaction;
                self.decided.insert(self.begun, false);
                self.markers
                    .add(0, klar_base::ids::LeaderEpoch(1), &id, decided);
            }
            self.deliver(false);
        }
        for log in &self.logs {
            assert!(log.open.is_empty(), "T5: something is open for ever");
            for (number, commits) in &log.outcomes {
                assert_eq!(self.decided.get(number), Some(commits), "T3");
            }
        }
    }
}

fn check_epochs(written: &[TxnRecord]) {
    let mut newest = BTreeMap::new();
    for record in written.iter().filter_map(|r| r.transaction.as_ref()) {
        let TxnProducer { id, epoch } = record.producer;
        let before = newest.insert(id, epoch);
        assert!(before.is_none_or(|before| before <= epoch), "epochs grow");
    }
}

#[test]
fn whatever_happens_each_transaction_has_one_outcome() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..SEEDS {
        let mut run = TxnRun::new(seed);
        for _ in 0..STEPS {
            run.step();
        }
        run.finish();
        check_epochs(&run.fixture.written);
        if run.decided.values().any(|commits| *commits) {
            run.seen.insert("committed");
        }
        seen.extend(run.seen);
    }
    let all = ["committed", "fenced", "finished by the next coordinator"];
    assert!(all.iter().all(|what| seen.contains(what)), "{seen:?}");
}
