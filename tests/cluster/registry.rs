//! `klar serve --registry` and `klar ctl registry`.

use std::net::TcpListener;

use klar_storage::{RealDisk, SavedRegistryPort};
use serde_json::json;

use crate::http_call::{exchange, fetch, register, status_and_body};
use crate::program::{Klar, command, fresh_dir};

#[test]
fn schemas_and_used_ids_outlive_a_kill_of_the_program() {
    let dir = fresh_dir();
    let dir = dir.path().to_str().unwrap();
    let arguments = ["--port", "0", "--data-dir", dir, "--registry", "0"];
    let klar = Klar::with(&arguments);
    let url = klar.ready.registry.clone().unwrap();
    assert_eq!((register(&url, "orders"), register(&url, "gone")), (1, 2));
    fetch(&url, "DELETE /subjects/gone");
    fetch(&url, "DELETE /subjects/gone?permanent=true");
    let listed = format!("{url}\norders\tAvro\tversion 1\tid 1\tBACKWARD\n");
    assert_eq!(klar.ctl_ok(&["registry"]), listed);
    klar.kill();

    let klar = Klar::with(&arguments);
    let url = klar.ready.registry.clone().unwrap();
    assert_eq!(fetch(&url, "GET /subjects?deleted=true"), json!(["orders"]));
    assert_eq!((register(&url, "orders"), register(&url, "new")), (1, 3));
}

#[test]
fn the_registry_comes_back_as_it_was_left() {
    let dir = fresh_dir();
    let dir = dir.path().to_str().unwrap();
    let arguments = ["--port", "0", "--brokers", "1", "--data-dir", dir];
    let klar = Klar::with(&arguments);
    klar.ctl_ok(&["registry", "on", "0"]);
    register(klar.ctl_ok(&["registry"]).trim_end(), "orders");
    klar.kill();

    let klar = Klar::with(&arguments);
    let url = klar.ready.registry.clone().unwrap();
    assert_eq!(fetch(&url, "GET /subjects"), json!(["orders"]));
    klar.ctl_ok(&["registry", "off"]);
    klar.kill();

    assert_eq!(Klar::with(&arguments).ready.registry, None);
}

#[test]
fn a_remembered_registry_moves_if_its_port_is_taken() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = other.local_addr().unwrap().port();
    let dir = fresh_dir();
    let saved = SavedRegistryPort(Some(port));
    saved.save(&mut RealDisk::default(), dir.path()).unwrap();

    let dir = dir.path().to_str().unwrap();
    let klar = Klar::with(&["--port", "0", "--brokers", "1", "--data-dir", dir]);
    let url = klar.ready.registry.clone().unwrap();
    assert_ne!(url, format!("http://127.0.0.1:{port}"));
    assert_eq!(fetch(&url, "GET /subjects"), json!([]));
    let kept = SavedRegistryPort::load(&mut RealDisk::default(), dir.as_ref());
    assert_eq!(kept.unwrap(), saved);
}

#[test]
fn the_frozen_registry_file_is_read() {
    let sample = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/released/registry-1/registry"
    );
    let printed = command().args(["dump", sample]).output().unwrap().stdout;
    let printed = String::from_utf8(printed).unwrap();
    assert_eq!(printed, "the schema registry is on, at port 8081\n");
}

#[test]
fn the_registry_is_off_until_ctl_turns_it_on() {
    let klar = Klar::with(&["--port", "0", "--brokers", "1", "--ephemeral"]);
    assert_eq!(klar.ready.registry, None);
    assert_eq!(klar.snapshot()["topics"], json!([]));
    let refusal = || String::from_utf8(klar.ctl(&["registry"]).stderr).unwrap();
    let advice = format!("`klar ctl registry on --data-dir {}`", klar.ready.data_dir);
    assert!(refusal().contains(&advice), "{}", refusal());
    let started = klar.ctl_ok(&["registry", "on", "0"]);
    let url = klar.ctl_ok(&["registry"]).trim_end().to_owned();
    assert_eq!(started, format!("The schema registry listens on {url}.\n"));
    assert_eq!(klar.ctl_ok(&["registry", "on"]), started);
    register(&url, "orders");
    assert_eq!(
        klar.ctl_ok(&["registry", "off"]),
        "The schema registry is off.\n"
    );
    assert!(refusal().contains("is off"));
    klar.ctl_ok(&["registry", "on", "0"]);
    assert!(klar.ctl_ok(&["registry"]).contains("\norders\t"));
}

#[test]
fn a_port_that_is_taken_stops_the_start() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = other.local_addr().unwrap().port().to_string();
    let arguments = [
        "serve",
        "--port",
        "0",
        "--brokers",
        "1",
        "--ephemeral",
        "--registry",
        &port,
    ];
    let output = command().args(arguments).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && output.stdout.is_empty());
    assert!(
        error.contains(&format!("127.0.0.1:{port}: another program uses that port")),
        "{error}"
    );
}

#[test]
fn an_external_listener_opens_the_registry_to_containers() {
    let options = [
        "--port",
        "0",
        "--brokers",
        "1",
        "--ephemeral",
        "--registry",
        "0",
    ];
    let status = |klar: &Klar, host: &str| {
        let request =
            format!("GET /subjects HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        status_and_body(&exchange(klar.ready.registry.as_ref().unwrap(), &request)).0
    };
    let hosts = ["klar:8081", "kafka.example:8081", "page.example:8081"];
    let local = Klar::with(&options);
    assert_eq!(hosts.map(|host| status(&local, host)), [403, 403, 403]);
    let open = Klar::with(
        &[
            &options[..],
            &["--advertise", "kafka.example:0", "--no-login"],
        ]
        .concat(),
    );
    assert_eq!(hosts.map(|host| status(&open, host)), [200, 200, 403]);
}

#[test]
fn a_start_file_puts_the_registry_into_the_ready_line() {
    let dir = fresh_dir();
    let file = dir.path().join("start.toml");
    std::fs::write(
        &file,
        "registry = 0\n[[schema]]\nsubject = 'a'\ntext = '\"int\"'",
    )
    .unwrap();
    let file = file.to_str().unwrap();
    let klar = Klar::with(&[
        "--port",
        "0",
        "--brokers",
        "1",
        "--ephemeral",
        "--start",
        file,
    ]);
    assert_eq!(
        fetch(klar.ready.registry.as_ref().unwrap(), "GET /subjects"),
        json!(["a"])
    );
}
