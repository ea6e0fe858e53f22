//! The table of probes: every request that a survey sends. None of them changes the cluster.

mod brokers;
mod controller;
pub mod groups;
mod log_dirs;
mod members;
pub mod offsets;
pub mod records;
mod security;
mod settings;
pub mod share_groups;
mod topics;
mod transactions;
mod unverified_commits;

use klar_base::ids::{BrokerId, Offset, Time};
use klar_client::ClientError;
use klar_model::{FactKind, VisibleRows};
use klar_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, WireReader, WireWriter};

use super::model::RemoteClusterModel;

/// The first version of Metadata that can name a topic without creating it.
pub const MIN_METADATA_VERSION: i16 = 4;
/// Larger offsets and sizes are treated as garbage, so that sums of them cannot overflow.
const MAX_PLAUSIBLE_VALUE: i64 = 1 << 50;

pub struct SurveyProbe {
    pub subject: ProbeSubject,
    /// What the snapshot lacks if the cluster rejects this request. `None` if the snapshot has a field for the error.
    pub fact: Option<FactKind>,
    pub key: ApiKey,
    /// The lowest and the highest version that `encode` and `handle` support.
    pub versions: (i16, i16),
    pub target: ProbeTarget,
    /// The polling interval while the responses keep changing.
    pub interval_ms: fn(&VisibleRows) -> i64,
    pub encode: fn(&mut RemoteClusterModel, ProbeEncoder<'_>) -> ProbeEncodeResult,
    pub handle: fn(&mut RemoteClusterModel, &mut ProbeDecoder) -> ProbeDecodeResult,
}

/// `None` if there is nothing to request.
pub type ProbeEncodeResult = Option<Result<(), EncodeError>>;
pub type ProbeDecodeResult = Result<(), DecodeError>;

/// A group of probes that are made urgent together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProbeSubject {
    Topics,
    Placement,
    LogStarts,
    HighWatermarks,
    LastStableOffsets,
    Records,
    Groups,
    GroupDetails,
    TopicDetails,
    BrokerSettings,
    LogDirs,
    Quorum,
    Reassignments,
    Transactions,
    TransactionDetails,
    Acls,
    Users,
    Quotas,
}

#[derive(Clone, Copy)]
pub enum ProbeTarget {
    AnyBroker,
    Controller,
    EveryBroker,
}

/// Among probes that are equally overdue, the one listed first is sent first.
pub const PROBES: &[SurveyProbe] = &[
    SurveyProbe {
        subject: ProbeSubject::Topics,
        fact: Some(FactKind::Topics),
        key: ApiKey::Metadata,
        versions: (MIN_METADATA_VERSION, 13),
        target: ProbeTarget::AnyBroker,
        interval_ms: |_| 5_000,
        encode: topics::request_all,
        handle: topics::handle_all,
    },
    SurveyProbe {
        subject: ProbeSubject::Placement,
        fact: Some(FactKind::Topics),
        key: ApiKey::Metadata,
        versions: (MIN_METADATA_VERSION, 13),
        target: ProbeTarget::AnyBroker,
        interval_ms: |_| 1_000,
        encode: topics::request_followed,
        handle: topics::handle_followed,
    },
    SurveyProbe {
        subject: ProbeSubject::LogStarts,
        fact: Some(FactKind::Offsets),
        key: ApiKey::ListOffsets,
        versions: (2, 9),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 10_000,
        encode: offsets::request_log_starts,
        handle: offsets::handle_log_starts,
    },
    SurveyProbe {
        subject: ProbeSubject::HighWatermarks,
        fact: Some(FactKind::Offsets),
        key: ApiKey::ListOffsets,
        versions: (2, 9),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 1_000,
        encode: offsets::request_high_watermarks,
        handle: offsets::handle_high_watermarks,
    },
    SurveyProbe {
        subject: ProbeSubject::LastStableOffsets,
        fact: Some(FactKind::Offsets),
        key: ApiKey::ListOffsets,
        versions: (2, 9),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 1_000,
        encode: offsets::request_last_stable,
        handle: offsets::handle_last_stable,
    },
    SurveyProbe {
        subject: ProbeSubject::Records,
        fact: Some(FactKind::Records),
        key: ApiKey::Fetch,
        versions: (4, 12),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 250,
        encode: records::request_record,
        handle: records::handle_record,
    },
    SurveyProbe {
        subject: ProbeSubject::Records,
        fact: Some(FactKind::Records),
        key: ApiKey::Fetch,
        versions: (4, 12),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 250,
        encode: records::request_stable,
        handle: records::handle_stable,
    },
    SurveyProbe {
        subject: ProbeSubject::Records,
        fact: Some(FactKind::Records),
        key: ApiKey::Fetch,
        versions: (4, 12),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 250,
        encode: records::request_unstable,
        handle: records::handle_unstable,
    },
    SurveyProbe {
        subject: ProbeSubject::Groups,
        fact: Some(FactKind::Groups),
        key: ApiKey::ListGroups,
        versions: (0, 5),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 5_000,
        encode: groups::request_list,
        handle: groups::handle_list,
    },
    SurveyProbe {
        subject: ProbeSubject::GroupDetails,
        fact: Some(FactKind::Groups),
        key: ApiKey::DescribeGroups,
        versions: (0, 5),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 2_000,
        encode: members::request_classic,
        handle: members::handle_classic,
    },
    SurveyProbe {
        subject: ProbeSubject::GroupDetails,
        fact: Some(FactKind::Groups),
        key: ApiKey::ConsumerGroupDescribe,
        versions: (0, 1),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 2_000,
        encode: members::request_consumer,
        handle: members::handle_consumer,
    },
    SurveyProbe {
        subject: ProbeSubject::GroupDetails,
        fact: Some(FactKind::Groups),
        key: ApiKey::OffsetFetch,
        versions: (2, 9),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 1_000,
        encode: groups::request_offsets,
        handle: groups::handle_offsets,
    },
    SurveyProbe {
        subject: ProbeSubject::GroupDetails,
        fact: Some(FactKind::Groups),
        key: ApiKey::ShareGroupDescribe,
        versions: (1, 1),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 2_000,
        encode: share_groups::request_members,
        handle: share_groups::handle_members,
    },
    SurveyProbe {
        subject: ProbeSubject::GroupDetails,
        fact: Some(FactKind::Groups),
        key: ApiKey::DescribeShareGroupOffsets,
        versions: (0, 1),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 1_000,
        encode: share_groups::request_offsets,
        handle: share_groups::handle_offsets,
    },
    SurveyProbe {
        subject: ProbeSubject::GroupDetails,
        fact: None,
        key: ApiKey::DescribeConfigs,
        versions: (1, 4),
        target: ProbeTarget::AnyBroker,
        interval_ms: |_| 10_000,
        encode: share_groups::request_settings,
        handle: share_groups::handle_settings,
    },
    SurveyProbe {
        subject: ProbeSubject::TopicDetails,
        fact: Some(FactKind::TopicSettings),
        key: ApiKey::DescribeConfigs,
        versions: (1, 4),
        target: ProbeTarget::AnyBroker,
        interval_ms: |_| 10_000,
        encode: settings::request_topics,
        handle: settings::handle_topics,
    },
    SurveyProbe {
        subject: ProbeSubject::BrokerSettings,
        fact: Some(FactKind::BrokerSettings),
        key: ApiKey::DescribeConfigs,
        versions: (1, 4),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 30_000,
        encode: settings::request_broker,
        handle: settings::handle_broker,
    },
    SurveyProbe {
        subject: ProbeSubject::TopicDetails,
        fact: Some(FactKind::LogSizes),
        key: ApiKey::DescribeLogDirs,
        versions: (1, 4),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 10_000,
        encode: log_dirs::request_followed,
        handle: log_dirs::handle_followed,
    },
    SurveyProbe {
        subject: ProbeSubject::LogDirs,
        fact: Some(FactKind::LogSizes),
        key: ApiKey::DescribeLogDirs,
        versions: (1, 4),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 30_000,
        encode: log_dirs::request_all,
        handle: log_dirs::handle_all,
    },
    SurveyProbe {
        subject: ProbeSubject::Quorum,
        fact: Some(FactKind::Quorum),
        key: ApiKey::DescribeQuorum,
        versions: (0, 1),
        target: ProbeTarget::AnyBroker,
        interval_ms: |visible| if visible.quorum { 3_000 } else { 30_000 },
        encode: controller::request_quorum,
        handle: controller::handle_quorum,
    },
    SurveyProbe {
        subject: ProbeSubject::Reassignments,
        fact: Some(FactKind::Reassignments),
        key: ApiKey::ListPartitionReassignments,
        versions: (0, 0),
        target: ProbeTarget::Controller,
        interval_ms: |visible| if visible.moves { 3_000 } else { 30_000 },
        encode: controller::request_reassignments,
        handle: controller::handle_reassignments,
    },
    SurveyProbe {
        subject: ProbeSubject::Transactions,
        fact: Some(FactKind::Producers),
        key: ApiKey::DescribeProducers,
        versions: (0, 0),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 2_000,
        encode: transactions::request_producers,
        handle: transactions::handle_producers,
    },
    SurveyProbe {
        subject: ProbeSubject::Transactions,
        fact: Some(FactKind::Transactions),
        key: ApiKey::ListTransactions,
        versions: (0, 0),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 3_000,
        encode: transactions::request_list,
        handle: transactions::handle_list,
    },
    SurveyProbe {
        subject: ProbeSubject::TransactionDetails,
        fact: Some(FactKind::Transactions),
        key: ApiKey::DescribeTransactions,
        versions: (0, 0),
        target: ProbeTarget::EveryBroker,
        interval_ms: |_| 3_000,
        encode: transactions::request_details,
        handle: transactions::handle_details,
    },
    SurveyProbe {
        subject: ProbeSubject::Acls,
        fact: None,
        key: ApiKey::DescribeAcls,
        versions: (1, 3),
        target: ProbeTarget::AnyBroker,
        interval_ms: |_| 30_000,
        encode: security::request_acls,
        handle: security::handle_acls,
    },
    SurveyProbe {
        subject: ProbeSubject::Users,
        fact: None,
        key: ApiKey::DescribeUserScramCredentials,
        versions: (0, 0),
        target: ProbeTarget::AnyBroker,
        interval_ms: |_| 30_000,
        encode: security::request_users,
        handle: security::handle_users,
    },
    SurveyProbe {
        subject: ProbeSubject::Quotas,
        fact: None,
        key: ApiKey::DescribeClientQuotas,
        versions: (0, 1),
        target: ProbeTarget::AnyBroker,
        interval_ms: |_| 30_000,
        encode: security::request_quotas,
        handle: security::handle_quotas,
    },
];

/// The context for encoding a probe's request.
pub struct ProbeEncoder<'a> {
    pub now: Time,
    pub broker: BrokerId,
    pub version: i16,
    pub writer: &'a mut WireWriter,
}

/// The context for decoding a probe's response, and the errors found in it.
pub struct ProbeDecoder {
    pub now: Time,
    pub broker: BrokerId,
    pub version: i16,
    pub reader: WireReader,
    pub throttle_ms: i32,
    /// A leader has moved, or a topic is gone.
    pub is_metadata_stale: bool,
    error: Option<i16>,
    has_success: bool,
}

impl ProbeDecoder {
    pub fn new(now: Time, broker: BrokerId, version: i16, reader: WireReader) -> ProbeDecoder {
        ProbeDecoder {
            now,
            broker,
            version,
            reader,
            throttle_ms: 0,
            is_metadata_stale: false,
            error: None,
            has_success: false,
        }
    }

    /// The error of a response in which nothing succeeded.
    pub fn overall_error(&self) -> Option<ClientError> {
        let error = self.error.filter(|_| !self.has_success)?;
        Some(ClientError::broker(error, None))
    }

    /// Records the error code of one item. Returns true if the item succeeded.
    fn record_item_code(&mut self, code: i16) -> bool {
        self.has_success |= code == 0;
        !self.record_error(code)
    }

    /// Records a top-level error code. Returns true if it is an error.
    fn record_error(&mut self, code: i16) -> bool {
        if code != 0 {
            self.error = Some(code);
            self.is_metadata_stale |= matches!(
                ErrorCode::from_code_or_unknown(code),
                ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition
            );
        }
        code != 0
    }
}

/// `None` for Kafka's −1, and for garbage.
fn valid_offset(number: i64) -> Option<Offset> {
    (0..MAX_PLAUSIBLE_VALUE)
        .contains(&number)
        .then_some(Offset(number))
}

fn valid_size(number: i64) -> Option<u64> {
    valid_offset(number).map(|_| number.unsigned_abs())
}

fn broker_ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}
