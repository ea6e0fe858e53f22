//! The Kafka error codes for the controller's refusals.

use super::controller::NotDone;
use klar_state::metadata::decide::Refusal;
use klar_wire::ErrorCode;

/// Why a change with a timeout of 0 is refused.
const NO_TIME: &str = "A timeout of 0 ms leaves no time for the change.";

/// The error code and sentence for a change that was not carried out.
pub(crate) fn code_of(not_done: &NotDone) -> (ErrorCode, String) {
    match not_done {
        NotDone::Refused(refusal) => (refusal_code(refusal), refusal.to_string()),
        NotDone::NotWritten(why) => (ErrorCode::KafkaStorageError, why.clone()),
        NotDone::TooLate => (ErrorCode::RequestTimedOut, NO_TIME.to_owned()),
    }
}

pub(crate) fn refusal_code(refusal: &Refusal) -> ErrorCode {
    match refusal {
        Refusal::InvalidTopicName(_) => ErrorCode::InvalidTopicException,
        Refusal::TopicExists(_) => ErrorCode::TopicAlreadyExists,
        Refusal::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
        Refusal::UnknownTopicId => ErrorCode::UnknownTopicId,
        Refusal::InvalidPartitions(_) => ErrorCode::InvalidPartitions,
        Refusal::InvalidReplicationFactor(_) => ErrorCode::InvalidReplicationFactor,
        Refusal::InvalidAssignment(_) => ErrorCode::InvalidReplicaAssignment,
        Refusal::InvalidConfig(_) => ErrorCode::InvalidConfig,
        Refusal::InvalidRequest(_) => ErrorCode::InvalidRequest,
        Refusal::Policy(_) => ErrorCode::PolicyViolation,
        Refusal::DeletionDisabled => ErrorCode::TopicDeletionDisabled,
        Refusal::BrokerIdNotRegistered(_) => ErrorCode::BrokerIdNotRegistered,
        Refusal::StaleBrokerEpoch(_) => ErrorCode::StaleBrokerEpoch,
        Refusal::DuplicateBrokerRegistration(_) => ErrorCode::DuplicateBrokerRegistration,
        Refusal::InvalidRegistration(_) => ErrorCode::InvalidRegistration,
        Refusal::NotController => ErrorCode::NotController,
        Refusal::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        Refusal::InvalidUpdateVersion => ErrorCode::InvalidUpdateVersion,
        Refusal::IneligibleReplica(_) => ErrorCode::IneligibleReplica,
        Refusal::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
        Refusal::PreferredLeaderNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
        Refusal::EligibleLeadersNotAvailable => ErrorCode::EligibleLeadersNotAvailable,
        Refusal::NoReassignmentInProgress => ErrorCode::NoReassignmentInProgress,
        Refusal::UnacceptableCredential(_) => ErrorCode::UnacceptableCredential,
        Refusal::UnsupportedMechanism => ErrorCode::UnsupportedSaslMechanism,
        Refusal::NoCredential(_) => ErrorCode::ResourceNotFound,
    }
}
