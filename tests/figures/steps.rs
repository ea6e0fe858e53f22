//! The steps of a developer's day, and how a seed chooses them.
//!
//! Every step is valid in every state, so that any part of a day is a day too.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Retention keeps only a few batches of each partition.
    Orders,
    /// It is compacted.
    Prices,
}

impl Topic {
    pub const ALL: [Topic; 2] = [Topic::Orders, Topic::Prices];

    pub fn name(self) -> &'static str {
        ["orders", "prices"][self as usize]
    }

    pub fn named(name: &str) -> Option<Topic> {
        Topic::ALL.into_iter().find(|topic| topic.name() == name)
    }
}

/// Each group subscribes to both topics, with `auto.offset.reset=earliest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    /// It is `read_committed`.
    Billing,
    /// It is `read_uncommitted`.
    Audit,
}

impl Group {
    pub const ALL: [Group; 2] = [Group::Billing, Group::Audit];

    pub fn name(self) -> &'static str {
        ["billing", "audit"][self as usize]
    }

    pub fn is_read_committed(self) -> bool {
        self == Group::Billing
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Batch {
    Plain,
    Compressed,
    Tombstones,
    /// The transactional producer with this number writes it, in its open transaction if it has one.
    Transactional(usize, Outcome),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Committed,
    Aborted,
    Open,
}

/// How much a consumer fetches from each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetch {
    Everything,
    OneBatch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Commit {
    Nothing,
    /// The offset after each partition's last record, as librdkafka does. A marker may stand there.
    Records,
    /// The same without the last record, like an application that fails on it.
    AllButLast,
    /// The position in every partition, as Java does.
    Positions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Earliest,
    Latest,
    Shift(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Writes this many records to a partition, whose index is taken modulo the topic's partitions.
    Write(Topic, i32, usize, Batch),
    /// Ends the open transactions.
    EndTransactions(Outcome),
    /// Starts the group's consumer unless it is running.
    Read(Group, Fetch, Commit),
    Leave(Group),
    /// The consumer's connections close, and its member stays until the group's next step.
    Crash(Group),
    /// Stops the consumer, previews the reset and applies it.
    Reset(Group, Target),
    AddPartition(Topic),
    Compact,
    ApplyRetention,
    Empty(Topic),
    Recreate(Topic),
    /// Restarts the broker that is down first.
    KillBroker(i32),
    RestartBroker,
    /// The consumers leave first. Transactions stay open.
    RestartKlar,
}

fn one_of<T: Clone + std::fmt::Debug + 'static>(values: &[T]) -> impl Strategy<Value = T> + use<T> {
    proptest::sample::select(values.to_vec())
}

fn batch() -> impl Strategy<Value = Batch> {
    let outcome = one_of(&[Outcome::Committed, Outcome::Aborted, Outcome::Open]);
    prop_oneof![
        2 => one_of(&[Batch::Plain, Batch::Compressed, Batch::Tombstones]),
        3 => (0..2_usize, outcome).prop_map(|(id, outcome)| Batch::Transactional(id, outcome)),
    ]
}

fn write() -> impl Strategy<Value = Step> {
    // Most batches go to the first partition, so that they meet.
    (
        one_of(&Topic::ALL),
        one_of(&[0, 0, 0, 1, 2]),
        1..6_usize,
        batch(),
    )
        .prop_map(|(topic, index, records, batch)| Step::Write(topic, index, records, batch))
}

fn read() -> impl Strategy<Value = Step> {
    use Commit::*;

    let fetch = one_of(&[Fetch::Everything, Fetch::Everything, Fetch::OneBatch]);
    let commit = one_of(&[Records, Records, Nothing, AllButLast, Positions]);
    (one_of(&Group::ALL), fetch, commit)
        .prop_map(|(group, fetch, commit)| Step::Read(group, fetch, commit))
}

fn step() -> impl Strategy<Value = Step> {
    let topic = || one_of(&Topic::ALL);
    let group = || one_of(&Group::ALL);
    let target = prop_oneof![
        Just(Target::Earliest),
        Just(Target::Latest),
        (-4..5_i64).prop_map(Target::Shift),
    ];
    prop_oneof![
        16 => write(),
        13 => read(),
        6 => (group(), target).prop_map(|(group, target)| Step::Reset(group, target)),
        2 => one_of(&[Outcome::Committed, Outcome::Aborted]).prop_map(Step::EndTransactions),
        2 => group().prop_map(Step::Leave),
        2 => group().prop_map(Step::Crash),
        1 => topic().prop_map(Step::AddPartition),
        3 => Just(Step::Compact),
        2 => Just(Step::ApplyRetention),
        1 => topic().prop_map(Step::Empty),
        1 => topic().prop_map(Step::Recreate),
        1 => (1..4).prop_map(Step::KillBroker),
        1 => Just(Step::RestartBroker),
        1 => Just(Step::RestartKlar),
    ]
}

/// The seed's day, and the simpler days that it shrinks to.
pub fn day_of(seed: u64) -> impl ValueTree<Value = Vec<Step>> {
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
