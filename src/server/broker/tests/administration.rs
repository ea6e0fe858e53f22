//! Admin requests to a broker without security and with one log directory, checked against the responses of Apache
//! Kafka 4.4.

use klar_protocol::messages as m;
use m::alter_client_quotas as alter_quotas;
use m::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use m::alter_user_scram_credentials as alter_scram;
use m::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use m::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use m::delete_acls::{DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse};
use m::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use m::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use m::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, UserName,
};
use m::list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use crate::rig::{TestBroker, ask};

const SECURITY_DISABLED: i16 = 54;

#[test]
fn acls_are_refused_where_there_is_no_authorizer() {
    let mut rig = TestBroker::new();
    for version in 1..=3 {
        let to = rig.connect();
        let request = DescribeAclsRequest::default();
        let answer = ask!(
            rig,
            to,
            DescribeAcls,
            version,
            request,
            DescribeAclsResponse
        );
        assert_eq!(answer.error_code, SECURITY_DISABLED);
        let request = CreateAclsRequest {
            creations: vec![AclCreation::default(); 2],
        };
        let answer = ask!(rig, to, CreateAcls, version, request, CreateAclsResponse);
        let codes: Vec<i16> = answer.results.iter().map(|r| r.error_code).collect();
        assert_eq!(codes, [SECURITY_DISABLED; 2]);
        let request = DeleteAclsRequest {
            filters: vec![DeleteAclsFilter::default()],
        };
        let answer = ask!(rig, to, DeleteAcls, version, request, DeleteAclsResponse);
        assert_eq!(answer.filter_results[0].error_code, SECURITY_DISABLED);
    }
}

#[test]
fn a_client_that_expects_another_cluster_or_broker_must_rebootstrap() {
    let mut rig = TestBroker::new();
    for (cluster, node_id, code) in [
        (None, -1, 0),
        (Some("a-cluster"), 1, 0),
        (Some("a-cluster"), 5, 129),
        (Some("another"), 1, 129),
    ] {
        let to = rig.connect();
        let request = ApiVersionsRequest {
            client_software_name: "a".to_owned(),
            client_software_version: "1".to_owned(),
            cluster_id: cluster.map(str::to_owned),
            node_id,
        };
        let answer = ask!(rig, to, ApiVersions, 5, request, ApiVersionsResponse);
        assert_eq!(answer.error_code, code, "{cluster:?} {node_id}");
        assert_eq!(answer.api_keys.is_empty(), code != 0);
    }
}

#[test]
fn resources_with_configurations_are_listed_by_kind() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let mut list = |version: i16, kinds: &[i8]| {
        let to = rig.connect();
        let request = ListConfigResourcesRequest {
            resource_types: kinds.to_vec(),
        };
        let answer = ask!(
            rig,
            to,
            ListConfigResources,
            version,
            request,
            ListConfigResourcesResponse
        );
        let named = answer.config_resources.into_iter();
        let named = named.map(|r| (r.resource_type, r.resource_name));
        (answer.error_code, named.collect::<Vec<_>>())
    };
    let (topic, broker) = ((2, "t".to_owned()), (4, "1".to_owned()));
    assert_eq!(list(1, &[]), (0, vec![broker.clone(), topic.clone()]));
    assert_eq!(list(1, &[2]), (0, vec![topic]));
    assert_eq!(list(1, &[0]), (35, vec![]));
    assert_eq!(list(0, &[]), (0, vec![]));
}

#[test]
fn a_replica_moves_only_to_the_directory_it_is_in() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    for (path, topic, code) in [
        ("/d/broker-1", "t", 0),
        ("/d/broker-1/", "t", 0),
        ("/nowhere", "t", 57),
        ("/d/broker-1", "u", 3),
        ("/nowhere", "u", 57),
    ] {
        let to = rig.connect();
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: path.to_owned(),
                topics: vec![AlterReplicaLogDirTopic {
                    name: topic.to_owned(),
                    partitions: vec![0],
                }],
            }],
        };
        let answer = ask!(
            rig,
            to,
            AlterReplicaLogDirs,
            2,
            request,
            AlterReplicaLogDirsResponse
        );
        assert_eq!(answer.results[0].partitions[0].error_code, code, "{path}");
    }
}

fn set_quota(rig: &mut TestBroker, user: Option<&str>, value: f64) -> i16 {
    let to = rig.connect();
    let request = alter_quotas::AlterClientQuotasRequest {
        entries: vec![alter_quotas::EntryData {
            entity: vec![alter_quotas::EntityData {
                entity_type: "user".to_owned(),
                entity_name: user.map(str::to_owned),
            }],
            ops: vec![alter_quotas::OpData {
                key: "producer_byte_rate".to_owned(),
                value,
                remove: value == 0.0,
            }],
        }],
        validate_only: false,
    };
    let answer = ask!(
        rig,
        to,
        AlterClientQuotas,
        1,
        request,
        alter_quotas::AlterClientQuotasResponse
    );
    answer.entries[0].error_code
}

fn quotas(rig: &mut TestBroker, match_type: i8, name: Option<&str>) -> Vec<(Option<String>, f64)> {
    let to = rig.connect();
    let request = DescribeClientQuotasRequest {
        components: vec![ComponentData {
            entity_type: "user".to_owned(),
            match_type,
            r#match: name.map(str::to_owned),
        }],
        strict: false,
    };
    let answer = ask!(
        rig,
        to,
        DescribeClientQuotas,
        1,
        request,
        DescribeClientQuotasResponse
    );
    let entries = answer.entries.unwrap().into_iter();
    entries
        .map(|entry| (entry.entity[0].entity_name.clone(), entry.values[0].value))
        .collect()
}

#[test]
fn quotas_are_stored_and_described() {
    let mut rig = TestBroker::new();
    assert!(quotas(&mut rig, 2, None).is_empty());
    assert_eq!(set_quota(&mut rig, Some("a"), 1000.0), 0);
    assert_eq!(set_quota(&mut rig, None, 500.0), 0);
    assert_eq!(set_quota(&mut rig, None, 1.5), 42);
    let mut rig = rig.restart(false);
    let a = (Some("a".to_owned()), 1000.0);
    assert_eq!(quotas(&mut rig, 2, None), [(None, 500.0), a.clone()]);
    assert_eq!(quotas(&mut rig, 0, Some("a")), [a]);
    assert_eq!(quotas(&mut rig, 1, None), [(None, 500.0)]);
    assert_eq!(set_quota(&mut rig, None, 0.0), 0);
    assert!(quotas(&mut rig, 1, None).is_empty());
}

#[test]
fn scram_users_are_stored_and_described() {
    let mut rig = TestBroker::new();
    let describe = |rig: &mut TestBroker, user: Option<&str>| {
        let to = rig.connect();
        let name = |user: &str| UserName {
            name: user.to_owned(),
        };
        let request = DescribeUserScramCredentialsRequest {
            users: user.map(|user| vec![name(user)]),
        };
        let answer = ask!(
            rig,
            to,
            DescribeUserScramCredentials,
            0,
            request,
            DescribeUserScramCredentialsResponse
        );
        let results = answer.results.into_iter();
        results
            .map(|r| (r.user, r.error_code, r.credential_infos.len()))
            .collect::<Vec<_>>()
    };
    assert!(describe(&mut rig, None).is_empty());
    assert_eq!(describe(&mut rig, Some("a")), [("a".to_owned(), 91, 0)]);
    let to = rig.connect();
    let request = alter_scram::AlterUserScramCredentialsRequest {
        upsertions: vec![alter_scram::ScramCredentialUpsertion {
            name: "a".to_owned(),
            mechanism: 1,
            iterations: 4096,
            ..Default::default()
        }],
        ..Default::default()
    };
    let answer = ask!(
        rig,
        to,
        AlterUserScramCredentials,
        0,
        request,
        alter_scram::AlterUserScramCredentialsResponse
    );
    assert_eq!(answer.results[0].error_code, 0);
    let mut rig = rig.restart(false);
    assert_eq!(describe(&mut rig, None), [("a".to_owned(), 0, 1)]);
}
