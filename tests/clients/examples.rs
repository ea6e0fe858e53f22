//! The projects of `docs/examples`, tested as a developer would after copying one: once with klar as a program, and
//! once with klar in a container, which Testcontainers starts.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::broker::{klar, scratch};
use crate::containers::ContainerEngine;
use crate::install;

/// One project, with the commands that run either of its tests and what they print when it has run and passed.
struct ExampleProject {
    name: &'static str,
    program: &'static [&'static str],
    container: &'static [&'static str],
    passed: &'static str,
}

const JUNIT: ExampleProject = ExampleProject {
    name: "junit",
    program: &["mvn", "-B", "test", "-Dtest=ProgramTest"],
    container: &["mvn", "-B", "test", "-Dtest=ContainerTest"],
    passed: "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0",
};

const PYTEST: ExampleProject = ExampleProject {
    name: "pytest",
    program: &["venv/bin/python", "-m", "pytest", "test_program.py"],
    container: &["venv/bin/python", "-m", "pytest", "test_container.py"],
    passed: "1 passed",
};

const NODE: ExampleProject = ExampleProject {
    name: "node",
    program: &["node", "--test", "--test-reporter=tap", "program.test.js"],
    container: &["node", "--test", "--test-reporter=tap", "container.test.js"],
    passed: "# pass 1",
};

const GO: ExampleProject = ExampleProject {
    name: "go",
    program: &["go", "test", "-count=1", "-v", "-run=Program|Fixture"],
    container: &["go", "test", "-count=1", "-v", "-run=Container"],
    passed: "--- PASS",
};

impl ExampleProject {
    fn with_a_program(&self) {
        self.run(&self.copy("program"), self.program, None);
    }

    fn with_a_container(&self) {
        if let Some(engine) = ContainerEngine::get() {
            self.run(&self.copy("container"), self.container, Some(engine));
        }
    }

    /// Copies the project, beside what it depends on.
    fn copy(&self, name: &str) -> PathBuf {
        let home = install::home(&format!("example-{}", self.name));
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let project = root.join("docs/examples").join(self.name);
        let copy = scratch().join(format!("{}-{name}", self.name));
        // The Go project has the fixture's files as links.
        let copied = Command::new("cp")
            .arg("-rL")
            .args([&project, &copy])
            .status();
        assert!(copied.unwrap().success());
        for installed in ["node_modules", "venv"] {
            if home.join(installed).exists() {
                symlink(home.join(installed), copy.join(installed)).unwrap();
            }
        }
        copy
    }

    /// Runs one of its tests with the klar under test as `klar`, and returns what it printed.
    fn run(&self, copy: &Path, command: &[&str], engine: Option<&ContainerEngine>) -> String {
        let programs = scratch().join("programs");
        std::fs::create_dir_all(&programs).unwrap();
        // Another test may have made it.
        let _ = symlink(klar(), programs.join("klar"));
        let paths = std::env::var_os("PATH").unwrap_or_default();
        let paths = [programs].into_iter().chain(std::env::split_paths(&paths));
        let mut test = Command::new(command[0]);
        test.args(&command[1..])
            .current_dir(copy)
            .env("PATH", std::env::join_paths(paths).unwrap());
        if let Some(engine) = engine {
            // Ryuk, which would clean up after a crash, is a separate image that would have to be downloaded.
            test.env("DOCKER_HOST", &engine.host)
                .env("TESTCONTAINERS_RYUK_DISABLED", "true")
                // This machine may itself be a container, in which case Testcontainers would look for the ports on its
                // host.
                .env("TESTCONTAINERS_HOST_OVERRIDE", "127.0.0.1")
                .env("TESTCONTAINERS_CONNECTION_MODE", "docker_host");
        }
        let output = test.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let complained = String::from_utf8_lossy(&output.stderr);
        let passed = output.status.success() && printed.contains(self.passed);
        assert!(
            passed,
            "{command:?}: {}\n{printed}\n{complained}",
            output.status
        );
        printed.into_owned()
    }
}

/// Runs the test with Testcontainers' `KafkaContainer` against another image, and returns what Maven printed.
pub fn junit_with_image(engine: &ContainerEngine, image: &str) -> String {
    let copy = JUNIT.copy(image);
    let test = copy.join("src/test/java/orders/ContainerTest.java");
    edit(&test, "parse(\"klar\")", &format!("parse(\"{image}\")"));
    JUNIT.run(&copy, JUNIT.container, Some(engine))
}

fn edit(file: &Path, from: &str, to: &str) {
    let text = std::fs::read_to_string(file).unwrap();
    assert!(text.contains(from), "{} lacks {from}", file.display());
    std::fs::write(file, text.replace(from, to)).unwrap();
}

/// Its test has klar as a crate, so it builds klar itself.
#[test]
fn rust() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let tested = Command::new(cargo)
        .args(["test", "--target-dir"])
        .arg(root.join("tests/clients/.installed/example-rust"))
        .current_dir(root.join("docs/examples/rust"))
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env("CARGO_PROFILE_DEV_BUILD_OVERRIDE_STRIP", "none")
        .env("CARGO_PROFILE_DEV_INCREMENTAL", "false")
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .status();
    assert!(tested.unwrap().success());
}

macro_rules! examples {
    ($($name:ident: $example:expr;)*) => {
        $(mod $name {
            #[test]
            fn program() {
                $example.with_a_program();
            }
            #[test]
            fn container() {
                $example.with_a_container();
            }
        })*
    };
}

examples! {
    junit: super::JUNIT;
    pytest: super::PYTEST;
    node: super::NODE;
    go: super::GO;
}
