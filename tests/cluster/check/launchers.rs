//! A program that runs behind a launcher, where klar's signals do not reach it.

use std::os::unix::process::{CommandExt as _, parent_id};
use std::process::Stdio;
use std::time::Duration;

use klar_protocol::ApiKey;
use klar_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::application::{call, connect_to_any_broker};
use super::*;

const ROLE_VARIABLE: &str = "KLAR_TEST_ROLE";
const LAUNCHER_VARIABLE: &str = "KLAR_TEST_LAUNCHER_PID";
/// If this is set, the program closes its connections when its launcher ends, and begins again a little later.
const RECONNECT_VARIABLE: &str = "KLAR_TEST_RECONNECT";
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
const KILL: &str = r#"kill -9 "$(cat pid)" && rm -f pid"#;

/// The application calls this first. As the launcher, it does not return.
pub fn assume_role() {
    match std::env::var(ROLE_VARIABLE).as_deref() {
        Ok("launcher") => {
            let status = Command::new(std::env::current_exe().unwrap())
                .args(ARGUMENTS)
                .env(ROLE_VARIABLE, "launched")
                .env(LAUNCHER_VARIABLE, std::process::id().to_string())
                .env_remove("KLAR_PROCESS_TREE")
                .process_group(0)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status();
            // The command of --kill may have removed it.
            let _ = fs::remove_file("pid");
            std::process::exit(status.unwrap().code().unwrap_or(1));
        }
        Ok("survivor") => {
            std::thread::sleep(RECONNECT_DELAY);
            start_heartbeats();
        }
        Ok(_) => {
            if std::env::var_os(RECONNECT_VARIABLE).is_some() {
                std::thread::spawn(restart_without_launcher);
            }
            fs::write("pid", std::process::id().to_string()).unwrap();
            start_heartbeats();
        }
        Err(_) => {}
    }
}

fn has_lost_launcher() -> bool {
    std::env::var(LAUNCHER_VARIABLE).is_ok_and(|pid| pid != parent_id().to_string())
}

/// `exec` closes every connection, and keeps the process.
fn restart_without_launcher() {
    while !has_lost_launcher() {
        std::thread::sleep(Duration::from_millis(10));
    }
    let mut program = Command::new(std::env::current_exe().unwrap());
    let error = program
        .args(ARGUMENTS)
        .env(ROLE_VARIABLE, "survivor")
        .exec();
    panic!("{error}");
}

/// The application calls this last. If klar is slow to see the launcher's exit, it lets the work finish, and must still
/// find a survivor.
pub fn outlive_launcher() {
    while has_lost_launcher() {
        std::thread::park();
    }
}

/// Sends heartbeats in the background, as a real client does, and ends the process when klar is gone.
fn start_heartbeats() {
    let (mut broker, request) = (connect_to_any_broker(), HeartbeatRequest::default());
    let mut send = move || call::<HeartbeatResponse>(&mut broker, ApiKey::Heartbeat, 4, &request);
    send().unwrap();

    std::thread::spawn(move || {
        while send().is_some() {
            std::thread::sleep(Duration::from_millis(100));
        }
        std::process::exit(1);
    });
}

fn check_launched(
    scenarios: &str,
    kill: Option<&str>,
    behaviour: ProgramBehaviour,
    status: i32,
) -> CheckOutput {
    let dir = CheckDirectory::new();
    let mut klar = dir.command(&format!("{CONSUMER} --json --only {scenarios}"));
    klar.env(ROLE_VARIABLE, "launcher");
    klar.args(kill.map(|line| format!("--kill={line}")));
    dir.expect(run_application(&mut klar, behaviour), status)
}

#[test]
fn a_survivor_gets_no_verdict() {
    let output = check_launched(
        "crash-after-commit",
        None,
        ProgramBehaviour::CommitsBeforeWriting,
        2,
    );
    let parts = [
        "No verdict. The program survived its kill",
        "add --kill COMMAND",
        "was still connected to broker",
    ];
    assert_contains(&output.stderr, &parts);
}

#[cfg(target_os = "linux")]
#[test]
fn a_survivor_that_reconnects_later_gets_no_verdict() {
    let dir = CheckDirectory::new();
    let mut klar = dir.command(&format!("{CONSUMER} --only crash-after-commit"));
    klar.envs([(ROLE_VARIABLE, "launcher"), (RECONNECT_VARIABLE, "1")]);

    let output = run_application(&mut klar, ProgramBehaviour::CommitsBeforeWriting);
    let parts = [
        "No verdict. The program survived its kill",
        "add --kill COMMAND",
    ];
    assert_contains(&dir.expect(output, 2).stderr, &parts);
}

#[test]
fn the_kill_command_finds_the_loss() {
    let output = check_launched(
        "crash-after-commit",
        Some(KILL),
        ProgramBehaviour::CommitsBeforeWriting,
        1,
    );
    output.assert_violation("crash-after-commit", "lost", &["o3"]);
}

#[test]
fn a_signal_that_reaches_only_the_launcher_is_not_exercised() {
    let scenarios = "graceful-stop,crash-after-commit,zombie";
    let output = check_launched(
        scenarios,
        Some(KILL),
        ProgramBehaviour::CommitsAfterWriting,
        0,
    );

    output.scenario("crash-after-commit", "passed");
    for (name, note) in [
        ("graceful-stop", "SIGTERM ended only the launcher"),
        ("zombie", "Only the launcher was paused"),
    ] {
        let scenario = output.scenario(name, "not_exercised");
        assert_contains(scenario["note"].as_str().unwrap(), &[note]);
    }
}

#[test]
fn the_kill_command_also_runs_after_an_error() {
    let dir = CheckDirectory::new();
    dir.error(PRODUCER, &["--kill", "echo ran >> kills", "--", "false"]);
    assert_eq!(dir.read("kills"), "ran\n");
}
