//! A script needs `--yes` for a command that deletes what it has not named.

use crate::program::{Klar, ctl, fresh_dir, words};

const SERVE: [&str; 3] = ["--ephemeral", "--port=0", "--brokers=1"];

fn with_two_orders() -> Klar {
    let klar = Klar::with(&SERVE);
    ctl(&klar, "topics create orders");
    ctl(&klar, "produce orders --key k --value a");
    ctl(&klar, "produce orders --key k --value b");
    klar
}

#[track_caller]
fn assert_asks(klar: &Klar, arguments: &[&str], loss: &str) {
    let output = klar.ctl(arguments);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{arguments:?}");
    assert!(error.contains(loss), "{error}");
    assert!(error.contains("confirm with --yes"), "{error}");
}

#[test]
fn a_setting_that_deletes_records_needs_yes() {
    let (klar, dir) = (with_two_orders(), fresh_dir());
    let file = dir.path().join("short.toml");
    let text = "[[topic]]\nname = 'orders'\nsettings = { 'retention.ms' = 30 }";
    std::fs::write(&file, text).unwrap();
    let apply = ["apply", file.to_str().unwrap()];
    let default = r#"{"command":"alter_brokers","configs":[["log.retention.ms","30"]]}"#;

    for arguments in [
        words("topics alter orders --config retention.ms=30"),
        words("topics alter orders --config retention.bytes=0"),
        words("topics alter orders --config cleanup.policy=compact"),
        apply.to_vec(),
        vec!["run", default],
    ] {
        assert_asks(&klar, &arguments, "2 records of orders");
    }
    ctl(&klar, "topics apply-retention");
    assert_eq!(ctl(&klar, "consume orders").lines().count(), 2);

    ctl(&klar, "topics alter orders --config retention.ms=86400000");
    klar.ctl_ok(&[&apply[..], &["--yes"]].concat());
}

#[test]
fn an_internal_topic_is_emptied_or_deleted_only_with_yes() {
    let klar = with_two_orders();
    ctl(&klar, "groups reset billing --topic orders --to-latest");
    ctl(&klar, "topics create _schemas");
    ctl(&klar, "produce _schemas --key k --value v");

    for action in ["empty", "delete"] {
        let offsets = ["topics", action, "__consumer_offsets"];
        assert_asks(&klar, &offsets, "committed offset");
        let schemas = ["topics", action, "_schemas"];
        assert_asks(&klar, &schemas, "1 record of _schemas");
    }
    ctl(&klar, "topics empty _schemas --yes");
    ctl(&klar, "topics empty orders");
}
