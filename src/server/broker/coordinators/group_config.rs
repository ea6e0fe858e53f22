//! The settings of all groups on this broker, and those of single groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_state::group::{
    GroupConfig, GroupTimeoutOverrides, MigrationPolicy, ServerAssignor, ShareGroupTimeouts,
    ShareMembershipConfig,
};
use klar_state::metadata::ConfigResourceId;

use crate::node::BrokerNode;

/// The settings of all coordinators on this broker.
pub(crate) fn group_config(node: &BrokerNode) -> Arc<GroupConfig> {
    let number = |name: &str| node.config_number(name);
    let int = |name: &str| i32::try_from(number(name)).unwrap_or(i32::MAX);
    let size = |name: &str| usize::try_from(number(name)).unwrap_or(usize::MAX);
    Arc::new(GroupConfig {
        initial_rebalance_delay_ms: int("group.initial.rebalance.delay.ms"),
        min_session_timeout_ms: int("group.min.session.timeout.ms"),
        max_session_timeout_ms: int("group.max.session.timeout.ms"),
        max_size: size("group.max.size"),
        offset_metadata_max_bytes: size("offset.metadata.max.bytes"),
        offsets_retention_ms: number("offsets.retention.minutes").saturating_mul(60_000),
        offsets_retention_check_ms: number("offsets.retention.check.interval.ms"),
        consumer_session_timeout_ms: int("group.consumer.session.timeout.ms")
            .min(int("group.consumer.max.session.timeout.ms"))
            .max(int("group.consumer.min.session.timeout.ms")),
        consumer_heartbeat_interval_ms: int("group.consumer.heartbeat.interval.ms")
            .min(int("group.consumer.max.heartbeat.interval.ms"))
            .max(int("group.consumer.min.heartbeat.interval.ms")),
        consumer_assignment_interval_ms: assignment_interval_ms(node, None, "consumer"),
        consumer_max_size: size("group.consumer.max.size"),
        assignors: group_assignors(node),
        migration: migration_policy(node),
        overrides: group_timeout_overrides(node),
        share: ShareMembershipConfig {
            max_size: size("group.share.max.size"),
            // No group has the empty name, so these are the broker's values.
            timeouts: share_timeouts(node, ""),
            overrides: configured_groups(node)
                .map(|group| (group.clone(), share_timeouts(node, group)))
                .collect(),
        },
        is_strict: node.settings.is_strict,
    })
}

fn share_timeouts(node: &BrokerNode, group: &str) -> ShareGroupTimeouts {
    let settings = node.settings.share_group(&node.image, group);
    ShareGroupTimeouts {
        assignment_interval_ms: assignment_interval_ms(node, Some(group), "share"),
        session_timeout_ms: settings.session_timeout_ms,
        heartbeat_interval_ms: settings.heartbeat_interval_ms,
    }
}

/// The least time between two target assignments (KIP-1263). Only a strict broker waits.
fn assignment_interval_ms(node: &BrokerNode, group: Option<&str>, group_type: &str) -> i32 {
    if !node.settings.is_strict {
        return 0;
    }

    let name = format!("{group_type}.assignment.interval.ms");
    let own = group.and_then(|group| node.settings.group_number(&node.image, group, &name));
    let interval_ms = own.unwrap_or_else(|| node.config_number(&format!("group.{name}")));
    i32::try_from(interval_ms).unwrap_or(i32::MAX)
}

/// The groups that have configurations of their own.
fn configured_groups(node: &BrokerNode) -> impl Iterator<Item = &String> {
    let resources = node.image.other_configs();
    resources.filter_map(|(resource, _)| match resource {
        ConfigResourceId::Group(group) => Some(group),
        _ => None,
    })
}

/// The timeouts that individual groups override.
fn group_timeout_overrides(node: &BrokerNode) -> BTreeMap<String, GroupTimeoutOverrides> {
    let times = configured_groups(node).map(|group| {
        let own = |name| {
            let number = node.settings.group_number(&node.image, group, name)?;
            i32::try_from(number).ok()
        };
        let times = GroupTimeoutOverrides {
            session_timeout_ms: own("consumer.session.timeout.ms"),
            heartbeat_interval_ms: own("consumer.heartbeat.interval.ms"),
            assignment_interval_ms: Some(assignment_interval_ms(node, Some(group), "consumer")),
        };
        (group.clone(), times)
    });
    times.collect()
}

fn migration_policy(node: &BrokerNode) -> MigrationPolicy {
    let name = "group.consumer.migration.policy";
    let text = node.config_text(name);
    text.and_then(|text| MigrationPolicy::from_name(&text))
        .unwrap_or(MigrationPolicy::Bidirectional)
}

fn group_assignors(node: &BrokerNode) -> Vec<ServerAssignor> {
    let names = node.config_text("group.consumer.assignors");
    let names = names.unwrap_or_default();
    let named = |name: &str| ServerAssignor::from_name(name.trim());
    names.split(',').filter_map(named).collect()
}
