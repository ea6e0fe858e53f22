//! What the numbers in fields mean.

use klar_base::ids::Time;
use klar_protocol::ApiKey;

use crate::text::error_name;

/// The last millisecond of the year 9999.
const MAX_TIMESTAMP_MS: i64 = 253_402_300_799_999;

/// The names of a field's values.
type ValueNames = &'static [(i64, &'static str)];

const CONFIG_SOURCES: ValueNames = &[
    (1, "set for the topic"),
    (2, "set for this broker"),
    (3, "set for all brokers"),
    (4, "set at the broker's start"),
    (5, "default"),
];

const ACL_RESOURCES: ValueNames = &[
    (1, "any"),
    (2, "topic"),
    (3, "group"),
    (4, "cluster"),
    (5, "transactional id"),
];

/// Fields that mean the same in every API.
const VALUE_NAMES: &[(&str, ValueNames)] = &[
    (
        "acks",
        &[
            (-1, "all in-sync replicas"),
            (0, "no response"),
            (1, "the leader only"),
        ],
    ),
    (
        "isolation_level",
        &[(0, "read_uncommitted"), (1, "read_committed")],
    ),
    (
        "timestamp",
        &[
            (-1, "latest"),
            (-2, "earliest"),
            (-3, "the highest timestamp"),
            (-4, "earliest local"),
            (-5, "latest tiered"),
            (-6, "earliest pending upload"),
        ],
    ),
    (
        "key_type",
        &[(0, "group"), (1, "transaction"), (2, "share")],
    ),
    ("replica_id", &[(-1, "a consumer")]),
    ("session_id", &[(0, "no fetch session")]),
    (
        "session_epoch",
        &[
            (-1, "without a fetch session"),
            (0, "starts a fetch session"),
        ],
    ),
    (
        "member_epoch",
        &[(0, "joins"), (-1, "leaves"), (-2, "leaves for a while")],
    ),
    (
        "share_session_epoch",
        &[
            (-1, "closes the share session"),
            (0, "opens a share session"),
        ],
    ),
    (
        "share_acquire_mode",
        &[(0, "batch_optimized"), (1, "record_limit")],
    ),
    (
        "acknowledge_types",
        &[
            (0, "gap"),
            (1, "accept"),
            (2, "release"),
            (3, "reject"),
            (4, "renew"),
        ],
    ),
    (
        "delivery_state",
        &[
            (0, "available"),
            (1, "acquired"),
            (2, "acknowledged"),
            (3, "archiving"),
            (4, "archived"),
        ],
    ),
    ("producer_id", &[(-1, "none")]),
    ("leader_id", &[(-1, "no leader")]),
    ("committed_offset", &[(-1, "nothing committed")]),
    ("num_partitions", &[(-1, "the broker's default")]),
    ("replication_factor", &[(-1, "the broker's default")]),
    (
        "resource_type",
        &[
            (2, "topic"),
            (4, "broker"),
            (8, "broker logger"),
            (16, "client metrics"),
            (32, "group"),
        ],
    ),
    (
        "config_operation",
        &[(0, "set"), (1, "delete"), (2, "append"), (3, "subtract")],
    ),
    ("config_source", CONFIG_SOURCES),
    ("source", CONFIG_SOURCES),
    ("election_type", &[(0, "preferred"), (1, "unclean")]),
    ("mechanism", &[(1, "SCRAM-SHA-256"), (2, "SCRAM-SHA-512")]),
];

pub(crate) fn number_meaning(
    api: Option<ApiKey>,
    is_request: bool,
    name: &str,
    number: i64,
) -> Option<String> {
    let is_acl = matches!(
        api,
        Some(ApiKey::CreateAcls | ApiKey::DeleteAcls | ApiKey::DescribeAcls)
    );
    let code = i16::try_from(number).ok();
    let names = match name {
        _ if name.ends_with("error_code") => return code.map(error_name),
        "request_api_key" | "api_key" => return Some(ApiKey::from_code(code?)?.name().into()),
        _ if is_moment(name) => {
            if (0..=MAX_TIMESTAMP_MS).contains(&number) {
                return Some(Time::from_ms(number).iso().to_string());
            }
            names_of(name).filter(|_| is_request)?
        }
        "member_epoch" | "num_partitions" | "replication_factor" if !is_request => return None,
        "member_epoch" if api == Some(ApiKey::OffsetFetch) => return None,
        _ if is_acl && name.starts_with("resource_type") => ACL_RESOURCES,
        _ => names_of(name)?,
    };
    let found = names.iter().find(|(value, _)| *value == number);
    found.map(|(_, meaning)| (*meaning).to_owned())
}

fn is_moment(name: &str) -> bool {
    name.ends_with("timestamp")
        || matches!(name, "log_append_time_ms" | "transaction_start_time_ms")
}

fn names_of(field: &str) -> Option<ValueNames> {
    let found = VALUE_NAMES.iter().find(|(name, _)| *name == field);
    found.map(|(_, names)| *names)
}
