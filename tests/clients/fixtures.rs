//! The test fixtures for pytest, JUnit, Node and Go. Each package is written and checked as by `make dist`: linted,
//! type-checked, installed outside the checkout, and used by passing and failing tests.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::{broker, install};

#[test]
fn python() {
    write_and_check("python", "confluent");
}

#[test]
fn java() {
    write_and_check("java", "java");
}

#[test]
fn node() {
    write_and_check("node", "kafkajs");
}

#[test]
fn go() {
    write_and_check("go", "franz");
}

fn write_and_check(package: &str, client: &str) {
    // This installs the client's system packages, so that the scripts never run apt at the same time as another test.
    let installed = install::home(client).with_file_name("fixtures");
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let scratch = tempfile::tempdir().unwrap();
    let files = tempfile::tempdir().unwrap();
    fs::create_dir_all(&installed).unwrap();
    for step in ["write", "check"] {
        let output = Command::new(root.join("dist").join(package).join(step))
            .arg(files.path())
            .current_dir(root)
            .env("KLAR_BIN", broker::klar())
            .env("VERSION", env!("CARGO_PKG_VERSION"))
            .env("SCRATCH", scratch.path())
            .env("KEEP", &installed)
            .env("SOURCE_DATE_EPOCH", "1767225600")
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "dist/{package}/{step} failed:\n{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
}
