//! The programs of the window's Connect card, each run as a user would paste it: twice, because the first run
//! makes the topic and the second finds it there, and once more on the listener of `--secure`. Each must end by
//! itself, without an error, and print the record it wrote.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use klar_model::{ClientLocation, ListenerRequirements, ListenerSnapshot, Route};
use klar_query::snippets::SNIPPETS;

use crate::broker::{self, ClusterUnderTest};
use crate::install;

#[test]
fn kcat() {
    assert_runs("kcat", "kcat", |file| {
        let mut command = Command::new("bash");
        command.arg(file);
        command
    });
}

#[test]
fn python() {
    assert_runs("python", "confluent", |file| {
        let mut command = Command::new(install::home("confluent").join("venv/bin/python"));
        command.arg(file);
        command
    });
}

#[test]
fn java() {
    assert_runs("java", "java", |file| {
        let named = file.with_file_name("Hello.java");
        fs::copy(file, &named).unwrap();
        let mut command = Command::new("java");
        command.args(["-cp", "libs/*"]).arg(named);
        command.current_dir(install::home("java"));
        command
    });
}

#[test]
fn go() {
    assert_runs("go", "franz", |file| {
        let module = file.with_extension("module");
        fs::create_dir_all(&module).unwrap();
        let drivers = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/drivers/go");
        for pins in ["go.mod", "go.sum"] {
            fs::copy(drivers.join(pins), module.join(pins)).unwrap();
        }
        fs::copy(file, module.join("main.go")).unwrap();
        let mut command = Command::new("go");
        command.args(["run", "-mod=mod", "."]).current_dir(module);
        command
    });
}

#[test]
fn node() {
    assert_runs("node", "kafkajs", |file| {
        let mut command = Command::new("node");
        command.arg(file);
        command.env("NODE_PATH", install::home("kafkajs").join("node_modules"));
        command
    });
}

/// A cluster with `--secure`, and the address and requirements of that listener.
fn secure_listener() -> &'static (ClusterUnderTest, String, ListenerRequirements) {
    static SECURE: OnceLock<(ClusterUnderTest, String, ListenerRequirements)> = OnceLock::new();
    SECURE.get_or_init(|| {
        // The space checks that the programs quote the paths of the generated files.
        let cluster =
            ClusterUnderTest::start_with_options("secure snippets", 1, &[], &["--secure"]);
        let listeners = cluster.snapshot()["listeners"].take();
        let listeners: Vec<ListenerSnapshot> = serde_json::from_value(listeners).unwrap();
        let mut listeners = listeners.into_iter();
        let listener = listeners
            .find(|one| one.security.client_files.is_some())
            .unwrap();
        let Route::Bootstrap(bootstrap) = listener.route_from(ClientLocation::ThisMachine) else {
            panic!("{listener:?} cannot be reached from this machine");
        };
        (cluster, bootstrap, listener.security)
    })
}

fn assert_runs(name: &str, client: &str, command: impl Fn(&Path) -> Command) {
    install::home(client);
    let plain = (
        &ClusterUnderTest::get().bootstrap,
        &ListenerRequirements::default(),
    );
    let (_, bootstrap, needs) = secure_listener();
    for (run, (bootstrap, needs)) in [
        ("first", plain),
        ("second", plain),
        ("secure", (bootstrap, needs)),
    ] {
        let file = write_snippet(name, bootstrap, needs);
        let output = command(&file).output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success(),
            "the {run} run of the {name} program ended with {}:\n{said}\n{errors}",
            output.status
        );
        let wrote = format!("{run} run of {name} said:\n{said}\n{errors}");
        // kafkajs reads in groups only, so its program prints where the record went instead.
        let proof = match name {
            "node" => said.contains("baseOffset") && said.contains("high"),
            _ => said.contains("qty"),
        };
        assert!(proof, "the {wrote}");
    }
}

/// The program with its blanks filled in, as the card's copy button gives it.
fn write_snippet(name: &str, bootstrap: &str, needs: &ListenerRequirements) -> PathBuf {
    let snippet = SNIPPETS
        .iter()
        .find(|one| one.name.eq_ignore_ascii_case(name));
    let program = snippet
        .unwrap()
        .program(bootstrap, &format!("connect-{name}"), needs);
    let file = broker::scratch().join(format!("connect-{name}.{}", file_extension(name)));
    fs::write(&file, program).unwrap();
    file
}

fn file_extension(name: &str) -> &str {
    match name {
        "python" => "py",
        "java" => "java",
        "go" => "go",
        "node" => "js",
        _ => "sh",
    }
}
