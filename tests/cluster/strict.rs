//! `klar --strict`. The broker's own tests have the responses that it changes.

use serde_json::json;

use crate::program::{Klar, fresh_dir};

fn has_kafkas_session_timeout(klar: &Klar) -> bool {
    let snapshot = klar.snapshot();
    let settings = snapshot["brokers"][0]["settings"].as_array().unwrap();
    settings.contains(&json!(["broker.session.timeout.ms", "9000", true]))
}

#[test]
fn klars_own_clients_work_and_the_option_outlasts_a_reset_but_not_a_restart() {
    let dir = fresh_dir();
    let path = dir.path().to_str().unwrap();
    let mut klar = Klar::with(&[
        "--data-dir",
        path,
        "--port",
        "0",
        "--brokers",
        "1",
        "--strict",
    ]);
    klar.ctl_ok(&["produce", "new", "--value", "first"]);
    assert!(klar.ctl_ok(&["consume", "new"]).contains("first"));

    klar.ctl_ok(&["reset", "--empty", "--yes"]);
    assert!(has_kafkas_session_timeout(&klar));

    assert!(klar.terminate().success());
    assert!(!has_kafkas_session_timeout(&Klar::on(dir.path())));
}
