//! The ACL rules of the APIs about the cluster and about configurations, where a list of operations is not enough.

use klar_inject::{ErrorLevel, MessageStruct, MessageValue};
use klar_model::AclOperation::{
    self, Alter, AlterConfigs, ClusterAction, Describe, DescribeConfigs,
};
use klar_model::AclResourceType::{Cluster, Group, Topic};
use klar_model::CLUSTER_RESOURCE_NAME;
use klar_protocol::WireReader;
use klar_state::metadata::ClientAccess;

use super::check::{RequestCheck, mask_operations};
use super::{AclRule, CheckResult, denial_error};

pub(crate) const DESCRIBE_CONFIGS: AclRule = AclRule::Custom(
    |check, reader| check_configs(check, reader, DescribeConfigs),
    "DescribeConfigs on the topic or the group, and on the cluster for other resources",
);
pub(crate) const ALTER_CONFIGS: AclRule = AclRule::Custom(
    |check, reader| check_configs(check, reader, AlterConfigs),
    "AlterConfigs on the topic or the group, and on the cluster for other resources",
);
pub(crate) const DESCRIBE_CLUSTER: AclRule = AclRule::Custom(
    check_describe_cluster,
    "nothing; Describe on the cluster to see the authorized operations",
);
pub(crate) const WRITE_TXN_MARKERS: AclRule = AclRule::Custom(
    check_write_txn_markers,
    "Alter or ClusterAction on the cluster",
);

fn check_configs(
    check: &mut RequestCheck,
    reader: &mut WireReader,
    operation: AclOperation,
) -> CheckResult {
    let mut request = check.decode(reader)?;
    check.fail_entries(&mut request, ErrorLevel::Entry, |check, scope| {
        let (resource_type, name) = match (scope.topic_name, scope.group) {
            (Some(topic), _) => (Topic, topic),
            (None, Some(group)) => (Group, group),
            (None, None) => (Cluster, CLUSTER_RESOURCE_NAME),
        };
        (!check.needs(operation, resource_type, name)).then(|| denial_error(resource_type))
    });
    Ok(Some(request))
}

fn check_describe_cluster(check: &mut RequestCheck, _: &mut WireReader) -> CheckResult {
    check.filter_response(mask_cluster_operations);
    Ok(None)
}

/// A client that may not describe the cluster gets no authorized operations.
pub(super) fn mask_cluster_operations(access: &ClientAccess, response: &mut MessageStruct) {
    let field = "cluster_authorized_operations";
    if access.allows(Describe, Cluster, CLUSTER_RESOURCE_NAME) {
        mask_operations(access, response, field, (Cluster, CLUSTER_RESOURCE_NAME));
    } else if response.int(field) >= Some(0) {
        response.set(field, MessageValue::Int(0));
    }
}

fn check_write_txn_markers(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let operation = if check.allows_on_cluster(Alter) {
        Alter
    } else {
        ClusterAction
    };
    check.require_all(reader, &[(operation, Cluster)]).map(Some)
}
