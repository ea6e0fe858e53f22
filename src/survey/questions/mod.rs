//! Every request that a survey sends, as one table. None of them changes the cluster.

mod brokers;
mod control;
pub mod groups;
mod log_dirs;
mod members;
pub mod offsets;
pub mod records;
mod settings;
mod topics;
mod transactions;

use klar_base::ids::{BrokerId, Offset, Time};
use klar_client::CallError;
use klar_inspect::{Fact, Sight};
use klar_wire::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, Writer};

use super::findings::Findings;

/// The first version of Metadata that can name a topic without creating it.
pub const FIRST_METADATA: i16 = 4;
/// Larger offsets and sizes are taken for garbage, so that sums of them cannot overflow.
const MAX_NUMBER: i64 = 1 << 50;

pub struct Question {
    pub subject: Subject,
    /// What the picture lacks if the cluster refuses it.
    pub fact: Fact,
    pub key: ApiKey,
    /// The lowest and the highest version that `ask` and `read` know.
    pub versions: (i16, i16),
    pub whom: Whom,
    /// The interval while answers keep changing.
    pub every_ms: fn(&Sight) -> i64,
    pub ask: fn(&mut Findings, Asking<'_>) -> Written,
    pub read: fn(&mut Findings, &mut Reading) -> Read,
}

/// `None` if there is nothing to ask about.
pub type Written = Option<Result<(), EncodeError>>;
pub type Read = Result<(), DecodeError>;

/// Questions that are hurried together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Topics,
    Placement,
    Starts,
    Ends,
    Stable,
    Records,
    Groups,
    GroupDetails,
    TopicDetails,
    BrokerSettings,
    LogDirs,
    Quorum,
    Moves,
    Transactions,
    TransactionDetails,
}

#[derive(Clone, Copy)]
pub enum Whom {
    Anyone,
    Controller,
    Each,
}

/// Of questions that are equally due, the upper one goes first.
pub const QUESTIONS: &[Question] = &[
    Question {
        subject: Subject::Topics,
        fact: Fact::Topics,
        key: ApiKey::Metadata,
        versions: (FIRST_METADATA, 13),
        whom: Whom::Anyone,
        every_ms: |_| 5_000,
        ask: topics::ask_all,
        read: topics::read_all,
    },
    Question {
        subject: Subject::Placement,
        fact: Fact::Topics,
        key: ApiKey::Metadata,
        versions: (FIRST_METADATA, 13),
        whom: Whom::Anyone,
        every_ms: |_| 1_000,
        ask: topics::ask_followed,
        read: topics::read_followed,
    },
    Question {
        subject: Subject::Starts,
        fact: Fact::Offsets,
        key: ApiKey::ListOffsets,
        versions: (2, 9),
        whom: Whom::Each,
        every_ms: |_| 10_000,
        ask: offsets::ask_starts,
        read: offsets::read_starts,
    },
    Question {
        subject: Subject::Ends,
        fact: Fact::Offsets,
        key: ApiKey::ListOffsets,
        versions: (2, 9),
        whom: Whom::Each,
        every_ms: |_| 1_000,
        ask: offsets::ask_ends,
        read: offsets::read_ends,
    },
    Question {
        subject: Subject::Stable,
        fact: Fact::Offsets,
        key: ApiKey::ListOffsets,
        versions: (2, 9),
        whom: Whom::Each,
        every_ms: |_| 1_000,
        ask: offsets::ask_stable,
        read: offsets::read_stable,
    },
    Question {
        subject: Subject::Records,
        fact: Fact::Records,
        key: ApiKey::Fetch,
        versions: (4, 12),
        whom: Whom::Each,
        every_ms: |_| 250,
        ask: records::ask_record,
        read: records::read_record,
    },
    Question {
        subject: Subject::Records,
        fact: Fact::Records,
        key: ApiKey::Fetch,
        versions: (4, 12),
        whom: Whom::Each,
        every_ms: |_| 250,
        ask: records::ask_stable,
        read: records::read_stable,
    },
    Question {
        subject: Subject::Records,
        fact: Fact::Records,
        key: ApiKey::Fetch,
        versions: (4, 12),
        whom: Whom::Each,
        every_ms: |_| 250,
        ask: records::ask_unstable,
        read: records::read_unstable,
    },
    Question {
        subject: Subject::Groups,
        fact: Fact::Groups,
        key: ApiKey::ListGroups,
        versions: (0, 5),
        whom: Whom::Each,
        every_ms: |_| 5_000,
        ask: groups::ask_list,
        read: groups::read_list,
    },
    Question {
        subject: Subject::GroupDetails,
        fact: Fact::Groups,
        key: ApiKey::DescribeGroups,
        versions: (0, 5),
        whom: Whom::Each,
        every_ms: |_| 2_000,
        ask: members::ask_classic,
        read: members::read_classic,
    },
    Question {
        subject: Subject::GroupDetails,
        fact: Fact::Groups,
        key: ApiKey::ConsumerGroupDescribe,
        versions: (0, 1),
        whom: Whom::Each,
        every_ms: |_| 2_000,
        ask: members::ask_consumer,
        read: members::read_consumer,
    },
    Question {
        subject: Subject::GroupDetails,
        fact: Fact::Groups,
        key: ApiKey::OffsetFetch,
        versions: (2, 9),
        whom: Whom::Each,
        every_ms: |_| 1_000,
        ask: groups::ask_offsets,
        read: groups::read_offsets,
    },
    Question {
        subject: Subject::TopicDetails,
        fact: Fact::TopicSettings,
        key: ApiKey::DescribeConfigs,
        versions: (1, 4),
        whom: Whom::Anyone,
        every_ms: |_| 10_000,
        ask: settings::ask_topics,
        read: settings::read_topics,
    },
    Question {
        subject: Subject::BrokerSettings,
        fact: Fact::BrokerSettings,
        key: ApiKey::DescribeConfigs,
        versions: (1, 4),
        whom: Whom::Each,
        every_ms: |_| 30_000,
        ask: settings::ask_broker,
        read: settings::read_broker,
    },
    Question {
        subject: Subject::TopicDetails,
        fact: Fact::LogSizes,
        key: ApiKey::DescribeLogDirs,
        versions: (1, 4),
        whom: Whom::Each,
        every_ms: |_| 10_000,
        ask: log_dirs::ask_followed,
        read: log_dirs::read_followed,
    },
    Question {
        subject: Subject::LogDirs,
        fact: Fact::LogSizes,
        key: ApiKey::DescribeLogDirs,
        versions: (1, 4),
        whom: Whom::Each,
        every_ms: |_| 30_000,
        ask: log_dirs::ask_all,
        read: log_dirs::read_all,
    },
    Question {
        subject: Subject::Quorum,
        fact: Fact::Quorum,
        key: ApiKey::DescribeQuorum,
        versions: (0, 1),
        whom: Whom::Anyone,
        every_ms: |sight| if sight.quorum { 3_000 } else { 30_000 },
        ask: control::ask_quorum,
        read: control::read_quorum,
    },
    Question {
        subject: Subject::Moves,
        fact: Fact::Reassignments,
        key: ApiKey::ListPartitionReassignments,
        versions: (0, 0),
        whom: Whom::Controller,
        every_ms: |sight| if sight.moves { 3_000 } else { 30_000 },
        ask: control::ask_moves,
        read: control::read_moves,
    },
    Question {
        subject: Subject::Transactions,
        fact: Fact::Producers,
        key: ApiKey::DescribeProducers,
        versions: (0, 0),
        whom: Whom::Each,
        every_ms: |_| 2_000,
        ask: transactions::ask_producers,
        read: transactions::read_producers,
    },
    Question {
        subject: Subject::Transactions,
        fact: Fact::Transactions,
        key: ApiKey::ListTransactions,
        versions: (0, 0),
        whom: Whom::Each,
        every_ms: |_| 3_000,
        ask: transactions::ask_list,
        read: transactions::read_list,
    },
    Question {
        subject: Subject::TransactionDetails,
        fact: Fact::Transactions,
        key: ApiKey::DescribeTransactions,
        versions: (0, 0),
        whom: Whom::Each,
        every_ms: |_| 3_000,
        ask: transactions::ask_details,
        read: transactions::read_details,
    },
];

/// A request that is being written.
pub struct Asking<'a> {
    pub now: Time,
    pub broker: BrokerId,
    pub version: i16,
    pub writer: &'a mut Writer,
}

/// An answer that is being read, and the errors found in it.
pub struct Reading {
    pub now: Time,
    pub broker: BrokerId,
    pub version: i16,
    pub reader: Reader,
    pub throttle_ms: i32,
    /// A leader has moved, or a topic is gone.
    pub is_outdated: bool,
    error: Option<i16>,
    has_success: bool,
}

impl Reading {
    pub fn new(now: Time, broker: BrokerId, version: i16, reader: Reader) -> Reading {
        Reading {
            now,
            broker,
            version,
            reader,
            throttle_ms: 0,
            is_outdated: false,
            error: None,
            has_success: false,
        }
    }

    /// The error of an answer in which nothing succeeded.
    pub fn refusal(&self) -> Option<CallError> {
        let error = self.error.filter(|_| !self.has_success)?;
        Some(CallError::broker(error, None))
    }

    /// Notes the error code of one item; true if it is none.
    fn accepts(&mut self, code: i16) -> bool {
        self.has_success |= code == 0;
        !self.fails(code)
    }

    /// Notes the error code of a whole answer; true if it is one.
    fn fails(&mut self, code: i16) -> bool {
        if code != 0 {
            self.error = Some(code);
            self.is_outdated |= matches!(
                ErrorCode::answered(code),
                ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition
            );
        }
        code != 0
    }
}

/// `None` for Kafka's −1, and for garbage.
fn offset(number: i64) -> Option<Offset> {
    (0..MAX_NUMBER).contains(&number).then_some(Offset(number))
}

fn size(number: i64) -> Option<u64> {
    offset(number).map(|_| number.unsigned_abs())
}

fn broker_ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}
