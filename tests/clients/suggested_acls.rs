//! Applications run with exactly the ACLs that `klar ctl acls suggest` prints, and fail without any one of them.

use std::fs;

use serde_json::{Value, json};

use crate::broker::{self, ClusterUnderTest};
use crate::install;

const PASSWORD: &str = "least privilege";
/// A plain producer, and a transactional consume-transform-produce application.
const USERS: [&str; 2] = ["shop", "copier"];
const SETTINGS: &[&str] = &[
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms=SCRAM-SHA-512",
    "group.initial.rebalance.delay.ms=0",
];

fn start(name: &str, acls: &str) -> ClusterUnderTest {
    let users = USERS.map(|user| format!("[[user]]\nname = '{user}'\npassword = '{PASSWORD}'\n"));
    let topics = "[[topic]]\nname = 'orders'\n[[topic]]\nname = 'invoices'\n";
    let file = broker::scratch().join(format!("{name}.toml"));
    fs::write(&file, users.concat() + topics + acls).unwrap();
    let options = ["--start", file.to_str().unwrap()];
    ClusterUnderTest::start_with_options(name, broker::BROKERS, SETTINGS, &options)
}

/// Returns what the application printed if it fails.
fn run(klar: &ClusterUnderTest, user: &str) -> Result<(), String> {
    klar.ctl_ok(&["produce", "orders", "--value", "to copy"]);
    let mut application = install::script("least_privilege.py");
    let output = application
        .args([&klar.bootstrap, user, PASSWORD])
        .output()
        .unwrap();
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

#[test]
fn the_suggested_acls_suffice_and_each_is_needed() {
    let open = start("suggest-open", "");
    open.ctl_ok(&["acls", "on"]);
    let tables = USERS.map(|user| {
        run(&open, user).unwrap();
        open.ctl_ok(&["acls", "suggest", user, "--format", "start-file"])
    });

    let closed = start("suggest-closed", &tables.concat());
    assert_eq!(
        closed
            .ctl_ok(&["acls", "list"])
            .replace("\tfrom any host", ""),
        "Allow\tUser:copier\tWrite\ttopic invoices\n\
         Allow\tUser:copier\tRead\ttopic orders\n\
         Allow\tUser:shop\tWrite\ttopic orders\n\
         Allow\tUser:copier\tRead\tgroup copiers\n\
         Allow\tUser:copier\tWrite\ttransactional id copier-1\n"
    );
    for user in USERS {
        run(&closed, user).unwrap();
    }
    for line in closed.ctl_ok(&["acls", "list", "--json"]).lines() {
        let acl: Value = serde_json::from_str(line).unwrap();
        let change = |change: &str| {
            let command = json!({"command": "security", "change": change, "acls": [&acl]});
            closed.ctl_ok(&["run", &command.to_string()]);
        };
        let user = acl["principal"]
            .as_str()
            .unwrap()
            .trim_start_matches("User:");
        change("delete_acls");
        let error = run(&closed, user).expect_err(line);
        assert!(
            error.contains("AUTHORIZATION_FAILED"),
            "without {line}: {error}"
        );
        change("create_acls");
        run(&closed, user).unwrap();
    }
}
