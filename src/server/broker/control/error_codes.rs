//! Maps the controller's errors to Kafka's error codes.

use klar_protocol::ErrorCode;
use klar_state::metadata::decide::ControllerError;

use super::controller::MetadataChangeError;

/// Error message for a change that is rejected because its timeout is 0.
const ZERO_TIMEOUT_MESSAGE: &str = "A timeout of 0 ms leaves no time for the change.";

/// The error code and message for a metadata change that failed.
pub(crate) fn change_error_code_and_message(not_done: &MetadataChangeError) -> (ErrorCode, String) {
    match not_done {
        MetadataChangeError::Rejected(refusal) => {
            (metadata_error_code(refusal), refusal.to_string())
        }
        MetadataChangeError::WriteFailed(why) => (ErrorCode::KafkaStorageError, why.clone()),
        MetadataChangeError::TimedOut => {
            (ErrorCode::RequestTimedOut, ZERO_TIMEOUT_MESSAGE.to_owned())
        }
    }
}

pub(crate) fn metadata_error_code(refusal: &ControllerError) -> ErrorCode {
    match refusal {
        ControllerError::InvalidTopicName(_) => ErrorCode::InvalidTopicException,
        ControllerError::TopicExists(_) => ErrorCode::TopicAlreadyExists,
        ControllerError::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
        ControllerError::UnknownTopicId => ErrorCode::UnknownTopicId,
        ControllerError::InvalidPartitions(_) => ErrorCode::InvalidPartitions,
        ControllerError::InvalidReplicationFactor(_) => ErrorCode::InvalidReplicationFactor,
        ControllerError::InvalidAssignment(_) => ErrorCode::InvalidReplicaAssignment,
        ControllerError::InvalidConfig(_) => ErrorCode::InvalidConfig,
        ControllerError::InvalidRequest(_) => ErrorCode::InvalidRequest,
        ControllerError::PolicyViolation(_) => ErrorCode::PolicyViolation,
        ControllerError::DeletionDisabled => ErrorCode::TopicDeletionDisabled,
        ControllerError::BrokerIdNotRegistered(_) => ErrorCode::BrokerIdNotRegistered,
        ControllerError::StaleBrokerEpoch(_) => ErrorCode::StaleBrokerEpoch,
        ControllerError::DuplicateBrokerRegistration(_) => ErrorCode::DuplicateBrokerRegistration,
        ControllerError::InvalidRegistration(_) => ErrorCode::InvalidRegistration,
        ControllerError::NotController => ErrorCode::NotController,
        ControllerError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        ControllerError::InvalidUpdateVersion => ErrorCode::InvalidUpdateVersion,
        ControllerError::IneligibleReplica(_) => ErrorCode::IneligibleReplica,
        ControllerError::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
        ControllerError::PreferredLeaderNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
        ControllerError::EligibleLeadersNotAvailable => ErrorCode::EligibleLeadersNotAvailable,
        ControllerError::NoReassignmentInProgress => ErrorCode::NoReassignmentInProgress,
        ControllerError::UnacceptableCredential(_) => ErrorCode::UnacceptableCredential,
        ControllerError::UnsupportedMechanism => ErrorCode::UnsupportedSaslMechanism,
        ControllerError::NoCredential(_) => ErrorCode::ResourceNotFound,
    }
}
