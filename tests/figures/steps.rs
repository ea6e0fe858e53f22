//! The steps of a developer's day, and how a seed chooses them.
//!
//! Every step is valid in every state, so that any part of a day is a day too.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ModelTopic {
    /// Retention keeps only a few batches of each partition.
    Orders,
    /// It is compacted.
    Prices,
}

impl ModelTopic {
    pub const ALL: [ModelTopic; 2] = [ModelTopic::Orders, ModelTopic::Prices];

    pub fn name(self) -> &'static str {
        ["orders", "prices"][self as usize]
    }

    pub fn named(name: &str) -> Option<ModelTopic> {
        ModelTopic::ALL
            .into_iter()
            .find(|topic| topic.name() == name)
    }
}

/// Each group subscribes to both topics, with `auto.offset.reset=earliest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ModelGroup {
    /// It is `read_committed`.
    Billing,
    /// It is `read_uncommitted`.
    Audit,
}

impl ModelGroup {
    pub const ALL: [ModelGroup; 2] = [ModelGroup::Billing, ModelGroup::Audit];

    pub fn name(self) -> &'static str {
        ["billing", "audit"][self as usize]
    }

    pub fn is_read_committed(self) -> bool {
        self == ModelGroup::Billing
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WrittenBatch {
    Plain,
    Compressed,
    Tombstones,
    /// The transactional producer with this number writes it, in its open transaction if it has one.
    Transactional(usize, WriteOutcome),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOutcome {
    Committed,
    Aborted,
    Open,
}

/// How much a consumer fetches from each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchAmount {
    Everything,
    OneBatch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitChoice {
    Nothing,
    /// The offset after each partition's last record, as librdkafka does. A marker may stand there.
    Records,
    /// The same without the last record, like an application that fails on it.
    AllButLast,
    /// The position in every partition, as Java does.
    Positions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResetChoice {
    Earliest,
    Latest,
    Shift(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DayStep {
    /// Writes this many records to a partition, whose index is taken modulo the topic's partitions.
    Write(ModelTopic, i32, usize, WrittenBatch),
    /// Ends the open transactions.
    EndTransactions(WriteOutcome),
    /// Starts the group's consumer unless it is running.
    Read(ModelGroup, FetchAmount, CommitChoice),
    Leave(ModelGroup),
    /// The consumer's connections close, and its member stays until the group's next step.
    Crash(ModelGroup),
    /// Stops the consumer, previews the reset and applies it.
    Reset(ModelGroup, ResetChoice),
    AddPartition(ModelTopic),
    Compact,
    ApplyRetention,
    Empty(ModelTopic),
    Recreate(ModelTopic),
    /// Restarts the broker that is down first.
    KillBroker(i32),
    RestartBroker,
    /// The consumers leave first. Transactions stay open.
    RestartKlar,
}

fn one_of<T: Clone + std::fmt::Debug + 'static>(values: &[T]) -> impl Strategy<Value = T> + use<T> {
    proptest::sample::select(values.to_vec())
}

fn batch() -> impl Strategy<Value = WrittenBatch> {
    let outcome = one_of(&[
        WriteOutcome::Committed,
        WriteOutcome::Aborted,
        WriteOutcome::Open,
    ]);
    prop_oneof![
        2 => one_of(&[WrittenBatch::Plain, WrittenBatch::Compressed, WrittenBatch::Tombstones]),
        3 => (0..2_usize, outcome).prop_map(|(id, outcome)| WrittenBatch::Transactional(id, outcome)),
    ]
}

fn write() -> impl Strategy<Value = DayStep> {
    // Most batches go to the first partition, so that they meet.
    (
        one_of(&ModelTopic::ALL),
        one_of(&[0, 0, 0, 1, 2]),
        1..6_usize,
        batch(),
    )
        .prop_map(|(topic, index, records, batch)| DayStep::Write(topic, index, records, batch))
}

fn read() -> impl Strategy<Value = DayStep> {
    use CommitChoice::*;

    let fetch = one_of(&[
        FetchAmount::Everything,
        FetchAmount::Everything,
        FetchAmount::OneBatch,
    ]);
    let commit = one_of(&[Records, Records, Nothing, AllButLast, Positions]);
    (one_of(&ModelGroup::ALL), fetch, commit)
        .prop_map(|(group, fetch, commit)| DayStep::Read(group, fetch, commit))
}

fn step() -> impl Strategy<Value = DayStep> {
    let topic = || one_of(&ModelTopic::ALL);
    let group = || one_of(&ModelGroup::ALL);
    let target = prop_oneof![
        Just(ResetChoice::Earliest),
        Just(ResetChoice::Latest),
        (-4..5_i64).prop_map(ResetChoice::Shift),
    ];
    prop_oneof![
        16 => write(),
        13 => read(),
        6 => (group(), target).prop_map(|(group, target)| DayStep::Reset(group, target)),
        2 => one_of(&[WriteOutcome::Committed, WriteOutcome::Aborted]).prop_map(DayStep::EndTransactions),
        2 => group().prop_map(DayStep::Leave),
        2 => group().prop_map(DayStep::Crash),
        1 => topic().prop_map(DayStep::AddPartition),
        3 => Just(DayStep::Compact),
        2 => Just(DayStep::ApplyRetention),
        1 => topic().prop_map(DayStep::Empty),
        1 => topic().prop_map(DayStep::Recreate),
        1 => (1..4).prop_map(DayStep::KillBroker),
        1 => Just(DayStep::RestartBroker),
        1 => Just(DayStep::RestartKlar),
    ]
}

/// The seed's day, and the simpler days that it shrinks to.
pub fn day_of(seed: u64) -> impl ValueTree<Value = Vec<DayStep>> {
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);

    let morning = proptest::collection::vec(write(), 0..6);
    let rest = proptest::collection::vec(step(), 0..=20);
    let day = (morning, rest).prop_map(|(morning, rest)| [morning, rest].concat());

    // A strategy's shortest length also limits shrinking, so short days are drawn again instead.
    let days = std::iter::repeat_with(|| day.new_tree(&mut runner).unwrap());
    days.into_iter()
        .find(|day| day.current().len() >= 16)
        .unwrap()
}
