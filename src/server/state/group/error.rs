//! The errors of the group coordinator.

/// Each variant maps to one of Kafka's error codes (see `broker/api`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    #[error("the group id is empty")]
    InvalidGroupId,
    #[error(
        "the session timeout is outside group.min.session.timeout.ms and group.max.session.timeout.ms"
    )]
    InvalidSessionTimeout,
    #[error("the group has no such member")]
    UnknownMember,
    #[error("rejoin with the assigned member id")]
    MemberIdRequired,
    #[error("the member's protocols are incompatible with the group's")]
    InconsistentProtocol,
    #[error("the group has reached its maximum size")]
    GroupFull,
    #[error("the generation is not the group's current one")]
    IllegalGeneration,
    #[error("another member has this group.instance.id")]
    FencedInstance,
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    #[error("the group has members")]
    NonEmptyGroup,
    #[error("there is no such group")]
    GroupNotFound,
    #[error("the group is not a share group")]
    NotShareGroup,
    #[error("members of the group subscribe to the topic")]
    SubscribedToTopic,
    #[error("the metadata of the offset is longer than offset.metadata.max.bytes")]
    OffsetMetadataTooLarge,
    #[error("there is no such topic or partition")]
    UnknownPartition,
    /// The coordinator cannot write now, or holds as much as it can.
    #[error("the coordinator is not available")]
    NotAvailable,
    /// Another broker coordinates the group.
    #[error("another broker coordinates the group")]
    NotCoordinator,
    /// The coordinator is still loading its partition.
    #[error("the coordinator is still loading its groups")]
    Loading,
    /// An invalid request, with Kafka's message.
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("the member epoch is fenced: the member must revoke its partitions and rejoin")]
    FencedMemberEpoch,
    #[error("the member epoch is stale: the member must heartbeat before it commits or fetches")]
    StaleMemberEpoch,
    #[error("another member has this group.instance.id and has not left")]
    UnreleasedInstance,
    #[error("the assignor is not one of group.consumer.assignors")]
    UnsupportedAssignor,
    #[error("the regular expression is not valid, or too large")]
    InvalidRegularExpression,
    /// A member of the new protocol commits with a request that has no member epochs.
    #[error("members of the new protocol commit with version 9 or later")]
    OldVersion,
}
