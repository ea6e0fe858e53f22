//! ACLs as Apache Kafka defines them, and the actions that they allow or deny.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The only value of `authorizer.class.name` that klar supports.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The name of the only resource of type [`AclResourceType::Cluster`].
pub const CLUSTER_RESOURCE_NAME: &str = "kafka-cluster";
/// As a literal resource name or as a host, it matches every one.
pub const ACL_WILDCARD: &str = "*";
/// The principal of an ACL that applies to everybody.
pub const WILDCARD_PRINCIPAL: &str = "User:*";
/// The principal of a connection that has neither logged in nor shown a certificate.
pub const ANONYMOUS_PRINCIPAL: &str = "User:ANONYMOUS";

/// Defines an enum with the codes of Kafka's protocol and the names of `kafka-acls.sh`.
macro_rules! acl_enum {
    ($name:ident { $($variant:ident = $code:literal),+ }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum $name {
            $($variant = $code),+
        }

        impl $name {
            pub const VALUES: &[$name] = &[$($name::$variant),+];

            pub fn code(self) -> i8 {
                self as i8
            }

            /// `None` for an unknown code, and for those that only filters have.
            pub fn from_code(code: i8) -> Option<$name> {
                $name::VALUES.iter().copied().find(|value| value.code() == code)
            }

            pub fn name(self) -> &'static str {
                match self {
                    $($name::$variant => stringify!($variant)),+
                }
            }

            /// Ignores case, `_` and `-`, so that `DESCRIBE_CONFIGS` and `DescribeConfigs` are the same.
            pub fn from_name(name: &str) -> Option<$name> {
                let name = name.replace(['_', '-'], "");
                $name::VALUES.iter().copied().find(|value| value.name().eq_ignore_ascii_case(&name))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }
    };
}

acl_enum!(AclResourceType { Topic = 2, Group = 3, Cluster = 4, TransactionalId = 5, DelegationToken = 6, User = 7 });
acl_enum!(AclPatternType { Literal = 3, Prefixed = 4 });
acl_enum!(AclPermission { Deny = 2, Allow = 3 });
acl_enum!(AclOperation {
    All = 2, Read = 3, Write = 4, Create = 5, Delete = 6, Alter = 7, Describe = 8, ClusterAction = 9,
    DescribeConfigs = 10, AlterConfigs = 11, IdempotentWrite = 12, CreateTokens = 13, DescribeTokens = 14,
    TwoPhaseCommit = 15
});

impl AclOperation {
    /// Whether an ACL that allows this operation also allows `other`. An ACL that denies implies nothing.
    pub fn implies(self, other: AclOperation) -> bool {
        use AclOperation::*;
        self == other
            || matches!(
                (self, other),
                (All, _)
                    | (Read | Write | Delete | Alter, Describe)
                    | (AlterConfigs, DescribeConfigs)
            )
    }
}

impl AclResourceType {
    /// The type as a word in a sentence.
    pub fn noun(self) -> &'static str {
        match self {
            AclResourceType::Topic => "topic",
            AclResourceType::Group => "group",
            AclResourceType::Cluster => "cluster",
            AclResourceType::TransactionalId => "transactional id",
            AclResourceType::DelegationToken => "delegation token",
            AclResourceType::User => "user",
        }
    }
}

/// One ACL. ACLs sort by their resource first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclBinding {
    pub resource_type: AclResourceType,
    pub resource_name: String,
    pub pattern_type: AclPatternType,
    /// With its type, such as `User:alice`.
    pub principal: String,
    /// An IP address, a CIDR range or [`ACL_WILDCARD`].
    pub host: String,
    pub operation: AclOperation,
    pub permission: AclPermission,
}

impl AclBinding {
    /// The ACL that allows exactly this action, from any host.
    pub fn allowing(principal: &str, action: &AclAction) -> AclBinding {
        AclBinding {
            resource_type: action.resource_type,
            resource_name: action.resource_name.clone(),
            pattern_type: AclPatternType::Literal,
            principal: principal.to_owned(),
            host: ACL_WILDCARD.to_owned(),
            operation: action.operation,
            permission: AclPermission::Allow,
        }
    }

    /// An allow also covers the operations that its own implies, such as Describe for Read. A deny does not.
    pub fn covers_operation(&self, operation: AclOperation) -> bool {
        match self.permission {
            AclPermission::Allow => self.operation.implies(operation),
            AclPermission::Deny => [AclOperation::All, operation].contains(&self.operation),
        }
    }

    /// The resources that it applies to: `topic orders`, `every group`, `topics that start with pay`.
    pub fn resource_text(&self) -> String {
        let (noun, name) = (self.resource_type.noun(), &self.resource_name);
        match self.pattern_type {
            AclPatternType::Prefixed => format!("{noun}s that start with {name}"),
            AclPatternType::Literal if self.resource_type == AclResourceType::Cluster => {
                "the cluster".to_owned()
            }
            AclPatternType::Literal if name == ACL_WILDCARD => format!("every {noun}"),
            AclPatternType::Literal => format!("{noun} {name}"),
        }
    }
}

/// `Allow User:alice Write on topic orders`, followed by the host unless it is the wildcard.
impl fmt::Display for AclBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AclBinding {
            permission,
            principal,
            operation,
            host,
            ..
        } = self;
        write!(
            f,
            "{permission} {principal} {operation} on {}",
            self.resource_text()
        )?;
        if host != ACL_WILDCARD {
            write!(f, " from {host}")?;
        }
        Ok(())
    }
}

/// An operation on one resource, which a request needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclAction {
    pub resource_type: AclResourceType,
    pub resource_name: String,
    pub operation: AclOperation,
}

/// `Write on topic orders`.
impl fmt::Display for AclAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.resource_type {
            AclResourceType::Cluster => write!(f, "{} on the cluster", self.operation),
            other => write!(
                f,
                "{} on {} {}",
                self.operation,
                other.noun(),
                self.resource_name
            ),
        }
    }
}

/// The rule by which the authorizer denied an action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DenialCause {
    /// A matching deny wins over every allow.
    DenyAcl(Box<AclBinding>),
    /// The resource has ACLs, but none that allows this action.
    NoAllowAcl,
    /// The resource has no ACLs, and `allow.everyone.if.no.acl.found` is false.
    NoAclFound,
}

/// A clause that follows "because".
impl fmt::Display for DenialCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DenialCause::DenyAcl(acl) => write!(f, "an ACL denies it: {acl}"),
            DenialCause::NoAllowAcl => f.write_str("none of the resource's ACLs allows it"),
            DenialCause::NoAclFound => {
                f.write_str("the resource has no ACLs, and allow.everyone.if.no.acl.found is false")
            }
        }
    }
}

/// Whether the host of an ACL matches a client's address.
pub fn acl_host_matches(host: &str, address: IpAddr) -> bool {
    if host == ACL_WILDCARD {
        return true;
    }
    let shares_prefix =
        |a: u128, b: u128, host_bits: u32| (a ^ b).checked_shr(host_bits).unwrap_or(0) == 0;
    match (parse_cidr(host), address) {
        (Some((IpAddr::V4(network), bits)), IpAddr::V4(address)) => shares_prefix(
            network.to_bits().into(),
            address.to_bits().into(),
            32 - bits,
        ),
        (Some((IpAddr::V6(network), bits)), IpAddr::V6(address)) => {
            shares_prefix(network.to_bits(), address.to_bits(), 128 - bits)
        }
        (Some(_), _) => false,
        (None, IpAddr::V4(_)) => host.parse() == Ok(address),
        // Kafka compares the text, and Java writes all eight groups: `::1` does not match, `0:0:0:0:0:0:0:1` does.
        (None, IpAddr::V6(address)) => {
            host == address
                .segments()
                .map(|group| format!("{group:x}"))
                .join(":")
        }
    }
}

/// The network address and the prefix length of a range such as `10.0.0.0/8` (KIP-1276).
pub fn parse_cidr(host: &str) -> Option<(IpAddr, u32)> {
    let (network, bits) = host.split_once('/')?;
    let (network, bits) = (network.parse::<IpAddr>().ok()?, bits.parse::<u32>().ok()?);
    let max_bits = if network.is_ipv4() { 32 } else { 128 };
    (bits <= max_bits).then_some((network, bits))
}

/// A principal as a user writes it: a bare name means `User:NAME`.
pub fn full_principal(text: &str) -> String {
    if text.contains(':') {
        text.to_owned()
    } else {
        format!("User:{text}")
    }
}
