//! The types of the error table: in which versions an error exists, where it goes, and which requests it fits.

use klar_protocol::apis::api;
use klar_protocol::records::BatchHeader;
use klar_protocol::{ApiKey, ErrorCode};

use crate::message::{MessageStruct, MessageValue};
use crate::split::{EntryPath, MessageEntry, is_array_of_level};

/// An error that Apache Kafka can return for an API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PossibleError {
    pub error: ErrorCode,
    /// Whether Kafka has done the work when it returns this error.
    pub is_work_done: bool,
}

/// One API's row of the table.
#[derive(Debug)]
pub struct ApiErrors {
    pub api: ApiKey,
    /// The request's and the response's arrays, as in [`EntryPath`] but joined by dots. A version uses the first pair
    /// whose outermost array it has.
    pub(crate) paths: &'static [(&'static str, &'static str)],
    pub groups: &'static [ErrorGroup],
}

/// Errors of one API that behave alike.
#[derive(Debug, Clone, Copy)]
pub struct ErrorGroup {
    pub errors: &'static [ErrorCode],
    pub level: ErrorLevel,
    pub first_version: i16,
    pub last_version: i16,
    /// What Kafka sends instead to versions before the first.
    pub legacy_error: Option<ErrorCode>,
    pub condition: RequestCondition,
    pub is_work_done: bool,
}

/// Where in the response an error goes, and how much of the request fails with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorLevel {
    /// The top-level error code. Versions without one repeat the error in every entry.
    Top,
    /// The error code of a group in a batched OffsetFetch, and [`ErrorLevel::Top`] in older versions.
    Group,
    /// Every entry of the group or the transaction, or of the request if it has neither.
    EveryEntry,
    /// The selected entries. Versions without entries have the error at the top.
    Entry,
    /// The selected entries, while the others of their transaction get OPERATION_NOT_ATTEMPTED.
    AtomicEntry,
    /// The partitions that the broker lists for the selected topics.
    ListedPartitions,
    /// The acknowledgements of the selected partitions of a ShareFetch, which still acquires their records.
    /// [`ErrorLevel::Entry`] fails both.
    Acknowledgements,
    /// The acquisition from the selected partitions of a ShareFetch, whose acknowledgements still apply.
    Acquisition,
}

/// What a request or its entry must be like for an error to be possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestCondition {
    Always,
    AcksAll,
    IdempotentBatch,
    TransactionalId,
    /// A transactional producer asks for a new epoch of the id that it has (KIP-360).
    EpochBump,
    Group,
    TopicName,
    TopicId,
    /// The entry is about no topic, group or transaction.
    ClusterResource,
    LeaderEpoch,
    FetchSession,
    ShareSession,
    NewShareSession,
    Acknowledgements,
    MemberId,
    InstanceId,
    RequireStable,
    RegexSubscription,
    ClusterId,
}

impl ErrorGroup {
    pub(crate) const fn new(level: ErrorLevel, errors: &'static [ErrorCode]) -> ErrorGroup {
        ErrorGroup {
            errors,
            level,
            first_version: 0,
            last_version: i16::MAX,
            legacy_error: None,
            condition: RequestCondition::Always,
            is_work_done: false,
        }
    }

    pub(crate) const fn since(mut self, version: i16) -> ErrorGroup {
        self.first_version = version;
        self
    }

    pub(crate) const fn until(mut self, version: i16) -> ErrorGroup {
        self.last_version = version;
        self
    }

    pub(crate) const fn earlier(mut self, error: ErrorCode) -> ErrorGroup {
        self.legacy_error = Some(error);
        self
    }

    pub(crate) const fn needs(mut self, condition: RequestCondition) -> ErrorGroup {
        self.condition = condition;
        self
    }

    pub(crate) const fn after_work(mut self) -> ErrorGroup {
        self.is_work_done = true;
        self
    }

    /// What a client of this version gets for one of the group's errors, if anything.
    pub fn error_in_version(&self, error: ErrorCode, version: i16) -> Option<ErrorCode> {
        if version < self.first_version {
            return self.legacy_error;
        }
        (version <= self.last_version).then_some(error)
    }
}

impl ApiErrors {
    pub(crate) fn group_of(&self, error: ErrorCode) -> Option<&'static ErrorGroup> {
        let mut groups = self.groups.iter();
        groups.find(|group| group.errors.contains(&error))
    }

    /// The nested arrays of the response whose elements carry an error of this level. Empty for the top level.
    pub fn error_location(&self, level: ErrorLevel, version: i16) -> Vec<&'static str> {
        self.entry_path(level, version).response_arrays()
    }

    pub(crate) fn entry_path(&self, level: ErrorLevel, version: i16) -> EntryPath {
        let spec = api(self.api);
        let is_in_version = |(request, _): &&(&str, &str)| {
            let outermost = request.split('.').next().unwrap_or_default();
            let mut rows = spec.request.fields.iter();
            rows.any(|row| row.is_in(version) && is_array_of_level(row, outermost))
        };
        let Some(&(request, response)) = self.paths.iter().find(is_in_version) else {
            return EntryPath::default();
        };
        let mut rows = spec.response.fields.iter();
        let has_top_level = rows.any(|row| row.name == "error_code" && row.is_in(version));
        let depth = match level {
            ErrorLevel::Top | ErrorLevel::Group if has_top_level => 0,
            ErrorLevel::Group if request.starts_with("groups.") => 1,
            _ => request.split('.').count(),
        };
        let response_depth = depth + usize::from(level == ErrorLevel::ListedPartitions);
        EntryPath {
            request: request.split('.').take(depth).collect(),
            response: response.split('.').take(response_depth).collect(),
        }
    }
}

impl RequestCondition {
    /// Completes "The request needs …". Empty if every request fits.
    pub fn description(self) -> &'static str {
        match self {
            RequestCondition::Always => "",
            RequestCondition::AcksAll => "acks=all",
            RequestCondition::IdempotentBatch => "a batch with a producer id",
            RequestCondition::TransactionalId => "a transactional id",
            RequestCondition::EpochBump => "a transactional id and a producer id",
            RequestCondition::Group => "a group",
            RequestCondition::TopicName => "a topic name",
            RequestCondition::TopicId => "a topic id",
            RequestCondition::ClusterResource => "no topic, group or transactional id",
            RequestCondition::LeaderEpoch => "a current leader epoch",
            RequestCondition::FetchSession => "an established fetch session",
            RequestCondition::ShareSession => "an established share session",
            RequestCondition::NewShareSession => "share session epoch 0",
            RequestCondition::Acknowledgements => "acknowledgements",
            RequestCondition::MemberId => "a member id",
            RequestCondition::InstanceId => "a group instance id",
            RequestCondition::RequireStable => "require_stable",
            RequestCondition::RegexSubscription => "a regex subscription",
            RequestCondition::ClusterId => "a cluster id",
        }
    }

    pub(crate) fn holds(self, body: &MessageStruct, entry: &MessageEntry<'_>) -> bool {
        let field = |name: &str| entry.fields.get(name).or_else(|| body.get(name));
        let number = |name: &str| match field(name) {
            Some(MessageValue::Int(number)) => Some(*number),
            _ => None,
        };
        let has_text =
            |name: &str| matches!(field(name), Some(MessageValue::Text(text)) if !text.is_empty());
        let scope = &entry.scope;
        match self {
            RequestCondition::Always => true,
            RequestCondition::AcksAll => number("acks") == Some(-1),
            RequestCondition::IdempotentBatch => match field("records") {
                Some(MessageValue::Bytes(records)) => {
                    BatchHeader::parse(records).is_ok_and(|batch| batch.producer_id.0 >= 0)
                }
                _ => false,
            },
            RequestCondition::TransactionalId => scope.transactional_id.is_some(),
            RequestCondition::EpochBump => {
                scope.transactional_id.is_some() && number("producer_id") >= Some(0)
            }
            RequestCondition::Group => scope.group.is_some(),
            RequestCondition::TopicName => scope.topic_name.is_some() && scope.topic_id.is_none(),
            RequestCondition::TopicId => scope.topic_id.is_some(),
            RequestCondition::ClusterResource => {
                scope.owner() == (None, None) && scope.topic_name.is_none()
            }
            RequestCondition::LeaderEpoch => number("current_leader_epoch") >= Some(0),
            RequestCondition::FetchSession => number("session_epoch") > Some(0),
            RequestCondition::ShareSession => number("share_session_epoch") != Some(0),
            RequestCondition::NewShareSession => number("share_session_epoch") == Some(0),
            RequestCondition::Acknowledgements => {
                matches!(field("acknowledgement_batches"), Some(MessageValue::Array(all)) if !all.is_empty())
            }
            RequestCondition::MemberId => has_text("member_id"),
            RequestCondition::InstanceId => {
                has_text("group_instance_id") || has_text("instance_id")
            }
            RequestCondition::RequireStable => number("require_stable").is_some_and(|on| on != 0),
            RequestCondition::RegexSubscription => has_text("subscribed_topic_regex"),
            RequestCondition::ClusterId => has_text("cluster_id"),
        }
    }
}
