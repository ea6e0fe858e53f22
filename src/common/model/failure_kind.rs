//! The failures on which code decides.
//!
//! [`Failure`] is released as three strings, and an older klar sends it in that form. So a failure's kind travels as its
//! name, and only this table relates the two. A failure that is only shown needs no row.

use super::Failure;

macro_rules! failure_kinds {
    ($($kind:ident = $name:literal,)*) => {
        /// What went wrong, for code that reacts to it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum FailureKind {
            $($kind,)*
        }

        impl FailureKind {
            pub const ALL: &[FailureKind] = &[$(FailureKind::$kind,)*];

            /// The [`Failure::name`] of this kind. Programs read it, so it never changes.
            pub fn name(self) -> &'static str {
                match self {
                    $(FailureKind::$kind => $name,)*
                }
            }
        }
    };
}

failure_kinds! {
    // A client names Kafka's errors by their codes; a test in `klar-client` compares these rows with the protocol.
    GroupAuthorizationFailed = "GROUP_AUTHORIZATION_FAILED (30)",
    ClusterAuthorizationFailed = "CLUSTER_AUTHORIZATION_FAILED (31)",
    TopicAuthorizationFailed = "TOPIC_AUTHORIZATION_FAILED (29)",
    TransactionalIdAuthorizationFailed = "TRANSACTIONAL_ID_AUTHORIZATION_FAILED (53)",
    SaslAuthenticationFailed = "SASL_AUTHENTICATION_FAILED (58)",
    GroupIdNotFound = "GROUP_ID_NOT_FOUND (69)",
    NonEmptyGroup = "NON_EMPTY_GROUP (68)",
    KafkaStorageError = "KAFKA_STORAGE_ERROR (56)",
    TopicAlreadyExists = "TOPIC_ALREADY_EXISTS (36)",
    UnknownTopicOrPartition = "UNKNOWN_TOPIC_OR_PARTITION (3)",
    UnsupportedForMessageFormat = "UNSUPPORTED_FOR_MESSAGE_FORMAT (43)",

    Cancelled = "CANCELLED",
    ClientTimedOut = "timed out",
    IncompatibleSchema = "INCOMPATIBLE_SCHEMA",
    NoRegistry = "NO_REGISTRY",
    NoStartFile = "NO_START_FILE",
    NoSuchBroker = "NO_SUCH_BROKER",
    NoSuchConsumer = "NO_SUCH_CONSUMER",
    NoSuchInjection = "NO_SUCH_INJECTION",
    NoSuchLink = "NO_SUCH_LINK",
    NoSuchPartition = "NO_SUCH_PARTITION",
    NoSuchProducer = "NO_SUCH_PRODUCER",
    NoSuchReplica = "NO_SUCH_REPLICA",
    NoSuchTopic = "NO_SUCH_TOPIC",
    NoSuchTransfer = "NO_SUCH_TRANSFER",
    NotUnderstood = "NOT_UNDERSTOOD",
    RegistryThrottled = "REGISTRY_THROTTLED",
    RegistryUnreachable = "REGISTRY_UNREACHABLE",
    Stopping = "STOPPING",
}

impl FailureKind {
    /// The reverse of [`FailureKind::name`].
    pub fn from_name(name: &str) -> Option<FailureKind> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Whether the command refers to something that does not exist, so that a retry cannot help.
    pub fn is_not_found(self) -> bool {
        use FailureKind::*;
        matches!(
            self,
            GroupIdNotFound
                | UnknownTopicOrPartition
                | NoSuchBroker
                | NoSuchConsumer
                | NoSuchInjection
                | NoSuchLink
                | NoSuchPartition
                | NoSuchProducer
                | NoSuchReplica
                | NoSuchTopic
                | NoSuchTransfer
        )
    }
}

impl Failure {
    /// `None` for a failure that is only shown.
    pub fn kind(&self) -> Option<FailureKind> {
        FailureKind::from_name(&self.name)
    }

    pub fn is(&self, kind: FailureKind) -> bool {
        self.kind() == Some(kind)
    }
}
