//! `.ci/packages`, which `make run` calls first, on imitated systems. Its `PATH` has only fakes, so nothing is installed.

#![cfg(unix)]

use std::process::Command;

use crate::program::fresh_dir;

const LIBRARY: &str = "libgl1=libGL.so.1|libegl1=libEGL.so.1";
const APT: &str = r#"fake apt-get 'echo "ran apt-get $*"'"#;
const ROOT: &str = "fake id 'echo 0'";
/// A Linux without libraries, apt or sudo. The shell writes the fakes: a file that this process wrote could still be
/// open in another test's child, and then could not be executed.
const BARE_LINUX: &str = r#"
    fake() { printf '#!/bin/sh\n%s\n' "$2" >"$1" && chmod +x "$1"; }
    ln -s "$(command -v bash)" "$(command -v env)" "$(command -v grep)" .
    fake true :; fake ldconfig :; fake uname 'echo Linux'; fake id 'echo 1000'"#;

/// Returns whether the script succeeded, and its messages.
fn run(fakes: &[&str], packages: &[&str]) -> (bool, String) {
    let dir = fresh_dir();
    let fakes = fakes.join("\n");
    let script = format!("{BARE_LINUX}\n{fakes}\nPATH=$PWD \"$0\" \"$@\"");
    let output = Command::new("sh")
        .args(["-ec", &script])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/packages"))
        .args(packages)
        .current_dir(dir.path())
        .output()
        .unwrap();
    let messages = String::from_utf8(output.stderr).unwrap();
    (output.status.success(), messages)
}

#[test]
fn what_is_there_or_not_needed_is_not_reported() {
    // More follows the match than any pipe holds, so a reader that stops early always breaks the pipe.
    let long_list = r#"fake ldconfig 'echo libEGL.so.1; printf "%2000000s\n" libz.so.1'"#;
    for (fake, package) in [
        (long_list, LIBRARY),
        ("fake dpkg-query 'echo install ok installed'", LIBRARY),
        ("fake uname 'echo Darwin'", LIBRARY),
        ("fake cc :", "gcc=cc"),
    ] {
        let (succeeded, messages) = run(&[fake], &[package]);
        assert!(
            succeeded && !messages.contains("packages"),
            "{fake}: {messages}"
        );
    }
}

#[test]
fn a_system_without_apt_gets_a_warning() {
    let (succeeded, messages) = run(&[], &[LIBRARY, "kcat"]);
    assert!(succeeded && messages.contains("no apt"), "{messages}");
    assert!(messages.ends_with("  libgl1 kcat\n"), "{messages}");
}

#[test]
fn root_and_sudo_install_only_what_is_missing() {
    for rights in [ROOT, r#"fake sudo '[ "$1" = -n ] && shift && "$@"'"#] {
        let (succeeded, messages) = run(&[APT, rights], &[LIBRARY, "bash", "kcat"]);
        let installed = "ran apt-get install -y --no-install-recommends libgl1 kcat\n";
        assert!(succeeded && messages.ends_with(installed), "{messages}");
    }
}

#[test]
fn a_failed_installation_stops_for_a_program_but_not_for_a_library() {
    let systems: [&[&str]; 3] = [
        &[APT],
        &[APT, "fake sudo 'exit 1'"],
        &[ROOT, "fake apt-get 'exit 100'"],
    ];
    for fakes in systems {
        let (succeeded, messages) = run(fakes, &[LIBRARY]);
        let advice = "  apt-get install -y --no-install-recommends libgl1\n";
        assert!(succeeded && messages.contains(advice), "{messages}");
        assert!(!messages.contains("ran apt-get"), "{messages}");
        assert!(!run(fakes, &[LIBRARY, "kcat"]).0, "{fakes:?}");
    }
}
