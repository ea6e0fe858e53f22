//! `klar --connect` and `--config` up to the moment when the window would open.

use std::fs;
use std::path::Path;
use std::process::Command;

use klar::Cluster;
use klar::ClusterConfig;

use crate::mock::Mock;

/// Runs klar with a display that does not exist, and returns its error output.
fn fails(home: &Path, arguments: &[&str]) -> String {
    let mut klar = Command::new(env!("CARGO_BIN_EXE_klar"));
    klar.env_clear().current_dir(home).args(arguments);
    klar.envs(["HOME", "XDG_DATA_HOME", "XDG_RUNTIME_DIR", "TMPDIR"].map(|name| (name, home)));
    let output = klar
        .env("WAYLAND_DISPLAY", home.join("none"))
        .output()
        .unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success(), "{said}");
    said
}

#[test]
fn a_mistake_ends_klar_before_anything_starts() {
    let home = tempfile::tempdir().unwrap();
    for (arguments, why) in [
        (&["--config", "gone.properties"][..], "Cannot read"),
        (&["--connect", "9092"], "is not HOST:PORT"),
        (
            &["--connect", "kafka:1", "serve"],
            "cannot be used with a subcommand",
        ),
    ] {
        let said = fails(home.path(), arguments);
        assert!(said.contains(why), "{said}");
    }
    assert!(!home.path().join("klar").exists());
}

#[test]
fn klars_own_cluster_leaves_the_default_directory_to_another_klar() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("klar");
    let connect = ["--connect", &Mock::default().start(), "--brokers", "1"];
    let said = fails(home.path(), &connect);
    assert!(said.contains("klar: the window"), "{said}");
    assert!(said.contains("own cluster is temporary"), "{said}");
    assert!(!dir.exists());

    let config = ClusterConfig {
        data_dir: Some(dir.clone()),
        brokers: Some(1),
        ..ClusterConfig::temporary()
    };
    let _other = Cluster::start(config).unwrap();
    let ports = fs::read(dir.join("ports")).unwrap();
    let said = fails(home.path(), &connect);
    assert!(said.contains("own cluster is temporary"), "{said}");
    assert!(said.contains("klar: the window"), "{said}");
    assert_eq!(fs::read(dir.join("ports")).unwrap(), ports);
}

#[test]
fn klars_own_cluster_is_kept_in_a_named_directory_without_its_ports() {
    let home = tempfile::tempdir().unwrap();
    let address = Mock::default().start();
    let connect = [
        "--connect",
        &address,
        "--brokers",
        "1",
        "--data-dir",
        "kept",
    ];
    let said = fails(home.path(), &connect);
    assert!(said.contains("klar: the window"), "{said}");
    let dir = home.path().join("kept");
    assert!(dir.join("meta").exists() && !dir.join("ports").exists());
}
