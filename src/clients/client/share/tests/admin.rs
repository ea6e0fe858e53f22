//! Tests changing a share group's offsets and configurations.

use klar_base::ids::{Offset, PartitionIndex};
use klar_protocol::{ApiKey, ErrorCode};

use crate::tests::{ClientRig, MockCluster, client_config};
use crate::{AdminClient, AdminResponse, ClientError, GroupChange};

fn change(rig: &mut ClientRig, change: GroupChange) -> Result<AdminResponse, ClientError> {
    let mut admin = AdminClient::new(client_config());
    admin.change_group(rig.now, "workers".into(), change);
    rig.run(&mut admin, AdminClient::poll_answer).1
}

fn reset(partition: i32) -> GroupChange {
    GroupChange::AlterShareOffsets(vec![("jobs".into(), PartitionIndex(partition), Offset(4))])
}

#[test]
fn offsets_are_reset_and_deleted_and_errors_name_the_partition() {
    let mut rig = ClientRig::new(MockCluster::new(1, "jobs", 2));
    let errors = [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::NonEmptyGroup,
    ];
    rig.cluster
        .group
        .errors
        .insert(ApiKey::AlterShareGroupOffsets, errors.into());
    assert_eq!(
        change(&mut rig, reset(1)).unwrap_err().name(),
        "NON_EMPTY_GROUP (68)"
    );
    // The coordinator may not know a new topic yet.
    let errors = [ErrorCode::UnknownTopicOrPartition];
    rig.cluster
        .group
        .errors
        .insert(ApiKey::AlterShareGroupOffsets, errors.into());
    assert_eq!(change(&mut rig, reset(1)), Ok(AdminResponse::Done));
    assert_eq!(rig.cluster.share.start_offsets[&("jobs".to_owned(), 1)], 4);
    let error = change(&mut rig, reset(9)).unwrap_err();
    assert!(error.to_string().contains("jobs-9: "), "{error}");

    let deletion = GroupChange::DeleteShareOffsets(vec!["jobs".into()]);
    assert_eq!(change(&mut rig, deletion.clone()), Ok(AdminResponse::Done));
    let error = change(&mut rig, deletion).unwrap_err();
    assert_eq!(error.to_string(), "jobs: There is no offset to delete.");

    rig.cluster
        .missing_apis
        .insert(ApiKey::AlterShareGroupOffsets);
    assert_eq!(
        change(&mut rig, reset(1)),
        Err(ClientError::no_share_groups())
    );
}

#[test]
fn configurations_are_changed_without_a_coordinator() {
    let mut rig = ClientRig::new(MockCluster::new(1, "jobs", 1));
    let configs = GroupChange::AlterConfigs(vec![
        ("share.delivery.count.limit".into(), Some("3".into())),
        ("share.isolation.level".into(), None),
    ]);
    assert_eq!(change(&mut rig, configs.clone()), Ok(AdminResponse::Done));
    let resource = &rig.cluster.share.configs[0];
    assert_eq!(
        (resource.resource_type, &*resource.resource_name),
        (32, "workers")
    );
    let operations = resource.configs.iter().map(|one| one.config_operation);
    assert_eq!(operations.collect::<Vec<_>>(), [0, 1]);
    assert!(!rig.cluster.seen.contains(&ApiKey::FindCoordinator));

    let errors = [ErrorCode::InvalidConfig];
    rig.cluster
        .group
        .errors
        .insert(ApiKey::IncrementalAlterConfigs, errors.into());
    let error = change(&mut rig, configs).unwrap_err();
    assert_eq!(error.to_string(), "The value is too small.");
}
