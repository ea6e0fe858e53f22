//! The ACLs of a sequence's user, `User:u`, on clusters that have an authorizer.
//!
//! `acls [Write topic t, deny Read group g, Describe topic t*, Alter cluster]` replaces all ACLs; a name that ends with `*` is a
//! prefix. `needs [Write topic t, …] Produce {…}` has the user send that request with no ACL, without each one of these, with
//! a deny of each one, and at last with all of them.

use std::time::{Duration, Instant};

use klar_model::{
    ACL_WILDCARD, AclAction, AclBinding, AclOperation, AclPatternType, AclPermission,
    AclResourceType, CLUSTER_RESOURCE_NAME,
};
use serde_json::{Value, json};

use crate::servers::ComparedCluster;

/// The client that logs in as the user. All others are a super user, except [`CLIENT_WITHOUT_LOGIN`].
pub const USER_CLIENT: &str = "u";
pub const CLIENT_WITHOUT_LOGIN: &str = "n";
const FILTER_OF_ALL: &str = "{resource_type_filter: 1, resource_name_filter: null, pattern_type_filter: 1, \
    principal_filter: null, host_filter: null, operation: 1, permission_type: 1}";
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the list at the start of `text`, and returns it with the rest of the text.
pub fn parse_list(text: &str) -> Result<(Vec<AclBinding>, &str), String> {
    let list = text
        .trim_start()
        .strip_prefix('[')
        .and_then(|text| text.split_once(']'));
    let (list, rest) = list.ok_or("ACLs are written between [ and ]")?;
    let entries = list
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty());
    let acls = entries.map(|entry| parse_acl(entry).ok_or_else(|| format!("{entry} is no ACL")));
    Ok((acls.collect::<Result<_, _>>()?, rest.trim_start()))
}

fn parse_acl(text: &str) -> Option<AclBinding> {
    let denied = text.strip_prefix("deny ");
    let mut words = denied.unwrap_or(text).split_whitespace();
    let operation = AclOperation::from_name(words.next()?)?;
    let resource_type = AclResourceType::from_name(words.next()?)?;
    let name = words.next().unwrap_or(CLUSTER_RESOURCE_NAME);
    let prefix = name.strip_suffix('*').filter(|_| name != ACL_WILDCARD);
    let action = AclAction {
        resource_type,
        resource_name: prefix.unwrap_or(name).to_owned(),
        operation,
    };
    Some(AclBinding {
        pattern_type: prefix.map_or(AclPatternType::Literal, |_| AclPatternType::Prefixed),
        permission: denied.map_or(AclPermission::Allow, |_| AclPermission::Deny),
        ..AclBinding::allowing("User:u", &action)
    })
}

/// As [`parse_list`] reads it.
pub fn print_list(acls: &[AclBinding]) -> String {
    let print = |acl: &AclBinding| {
        let deny = if acl.permission == AclPermission::Deny {
            "deny "
        } else {
            ""
        };
        let star = if acl.pattern_type == AclPatternType::Prefixed {
            "*"
        } else {
            ""
        };
        format!(
            "{deny}{} {} {}{star}",
            acl.operation, acl.resource_type, acl.resource_name
        )
    };
    format!(
        "[{}]",
        acls.iter().map(print).collect::<Vec<_>>().join(", ")
    )
}

/// The sets of ACLs under which a request that needs these is sent. The one that lets it succeed comes last.
pub fn variations(needed: &[AclBinding]) -> Vec<Vec<AclBinding>> {
    let mut sets = vec![Vec::new()];
    for acl in needed {
        if needed.len() > 1 {
            sets.push(
                needed
                    .iter()
                    .filter(|other| *other != acl)
                    .cloned()
                    .collect(),
            );
        }
        let deny = AclBinding {
            permission: AclPermission::Deny,
            ..acl.clone()
        };
        sets.push([needed, &[deny]].concat());
    }
    sets.push(needed.to_vec());
    sets
}

/// Replaces all ACLs, and waits until the broker has them.
pub fn replace(server: &mut ComparedCluster, acls: &[AclBinding]) {
    server.raw_request(&format!("DeleteAcls {{filters: [{FILTER_OF_ALL}]}}"));
    wait_for_count(server, 0);
    let creation = |acl: &AclBinding| {
        json!({
            "resource_type": acl.resource_type.code(), "resource_name": acl.resource_name,
            "resource_pattern_type": acl.pattern_type.code(), "principal": acl.principal, "host": acl.host,
            "operation": acl.operation.code(), "permission_type": acl.permission.code(),
        })
    };
    let creations: Value = acls.iter().map(creation).collect();
    server.raw_request(&format!("CreateAcls {{creations: {creations}}}"));
    wait_for_count(server, acls.len());
}

fn wait_for_count(server: &mut ComparedCluster, count: usize) {
    let begun = Instant::now();
    loop {
        let described = server.raw_request(&format!("DescribeAcls {FILTER_OF_ALL}"));
        let resources = described["resources"].as_array().into_iter().flatten();
        if resources
            .filter_map(|resource| resource["acls"].as_array())
            .flatten()
            .count()
            == count
        {
            return;
        }
        assert!(
            begun.elapsed() < PROPAGATION_TIMEOUT,
            "expected {count} ACLs: {described}"
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}
