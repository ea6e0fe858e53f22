//! The causes of events on which code decides.
//!
//! A released event holds its cause as text, which `Display` writes. Only `EventKind::typed_cause` reads it again.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventCause {
    /// A broker was killed as part of a power loss of the whole cluster.
    PowerLoss,
    /// Segments were older than `retention.ms`.
    RetentionTime(i64),
    /// A log was larger than `retention.bytes`.
    RetentionSize(i64),
    /// A Metadata request created a topic. The text may go on to name the requester.
    AutoCreation,
    /// A client ended the undo time of a topic's deletion. The text goes on to name the client.
    EarlyDeletion,
    /// klar's own clients delete records only to empty a topic. Others, such as Kafka Streams, do it routinely.
    Emptying,
    /// klar has moved a group's offsets. This begins the sentence of a `GroupReset` event; a reset's other events say
    /// how the application reacted.
    OffsetReset,
    /// A connection was refused for lack of file descriptors. The text goes on with the details.
    OpenFileLimit,
    /// The changes that a `MorePartitionsChanged` event counts are unclean elections.
    UncleanElection,
}

impl fmt::Display for EventCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PowerLoss => f.write_str(Self::POWER_LOSS_TEXT),
            Self::RetentionTime(ms) => write!(f, "retention.ms = {ms} passed"),
            Self::RetentionSize(bytes) => write!(f, "retention.bytes = {bytes} reached"),
            Self::AutoCreation => f.write_str("auto.create.topics.enable"),
            Self::EarlyDeletion => f.write_str("requested in klar, completed early"),
            Self::Emptying => f.write_str("DeleteRecords requested in klar"),
            Self::OffsetReset => f.write_str("Reset"),
            Self::OpenFileLimit => f.write_str("the open file limit is reached"),
            Self::UncleanElection => f.write_str("unclean election"),
        }
    }
}

impl EventCause {
    /// The library exports this text.
    pub const POWER_LOSS_TEXT: &str = "the plug was pulled";

    pub fn is_retention(self) -> bool {
        matches!(self, Self::RetentionTime(_) | Self::RetentionSize(_))
    }
}

/// Why a group lost a member that did not mean to leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberRemoval {
    /// With the timeout in milliseconds.
    SessionTimeout(u32),
    PollTimeout,
}
