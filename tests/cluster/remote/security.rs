//! The users, ACLs and quotas of klar's own brokers, read and changed as those of a remote cluster.

use klar::Cluster;
use klar_model::*;

use super::outside::open;

fn change(command: SecurityCommand) -> Command {
    Command::Security(Box::new(command))
}

fn set_authorizer(super_users: &[&str]) -> Command {
    let settings = Some(AuthorizerSettings {
        super_users: super_users.iter().map(ToString::to_string).collect(),
        allows_everyone_if_no_acl: false,
    });
    change(SecurityCommand::SetAuthorizer { settings })
}

#[test]
fn a_remote_cluster_lists_and_changes_them_as_far_as_it_may() {
    let cluster = Cluster::with_brokers(1).unwrap();
    let watcher = open(cluster.bootstrap());
    let action = AclAction {
        resource_type: AclResourceType::Topic,
        resource_name: "orders".into(),
        operation: AclOperation::Write,
    };
    let acls = vec![AclBinding::allowing("User:alice", &action)];
    let create_acl = change(SecurityCommand::CreateAcls { acls });
    let set_user = change(SecurityCommand::SetUser {
        name: "alice".into(),
        password: UserPassword("secret".into()),
    });
    let set_quota = change(SecurityCommand::SetQuota {
        entity: [("user".to_owned(), None)].into(),
        key: "producer_byte_rate".into(),
        value: Some(1e6),
    });
    let failure = |command: &Command| watcher.run(command.clone()).unwrap_err();
    assert_eq!(failure(&set_user).name, "LOCKED");
    watcher.run(Command::Unlock { minutes: 5 }).unwrap();
    assert_eq!(failure(&set_authorizer(&[])).name, "NOT_KLARS_CLUSTER");
    assert_eq!(failure(&create_acl).name, "SECURITY_DISABLED (54)");

    cluster.run(set_authorizer(&[ANONYMOUS_PRINCIPAL])).unwrap();
    let commands = [create_acl, set_user, set_quota];
    for command in &commands {
        watcher.run(command.clone()).unwrap();
    }
    let own = cluster.wait_until("all three are there", |snapshot| {
        !snapshot.security.quotas.is_empty()
    });
    let own = &own.unwrap().security;
    assert_eq!(
        (own.acls.len(), own.users.len(), own.quotas.len()),
        (1, 1, 1)
    );
    watcher.until("it lists the same", |snapshot| {
        let seen = &snapshot.security;
        seen.authorizer.is_some()
            && (&seen.acls, &seen.users, &seen.quotas) == (&own.acls, &own.users, &own.quotas)
    });

    cluster.run(set_authorizer(&[])).unwrap();
    for command in &commands {
        let failure = failure(command);
        assert_eq!(failure.name, "CLUSTER_AUTHORIZATION_FAILED (31)");
        assert!(failure.what_to_do.contains("Alter on the cluster"));
    }
    watcher.until("it says why it lists nothing", |snapshot| {
        let seen = &snapshot.security;
        let errors = [&seen.acls_error, &seen.users_error, &seen.quotas_error];
        let is_denial = |why: &String| why.starts_with("CLUSTER_AUTHORIZATION_FAILED");
        seen.authorizer.is_some()
            && errors
                .iter()
                .all(|error| error.as_ref().is_some_and(is_denial))
    });
}
