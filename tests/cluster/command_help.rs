//! The version, completion scripts, man pages and usage errors.

use crate::program::{command, fresh_dir};

#[test]
fn the_version_names_the_commit_of_a_checkout() {
    let mut git = std::process::Command::new("git");
    git.args(["--git-dir=.git", "rev-parse", "--verify", "HEAD"]);
    let is_checkout = git.output().is_ok_and(|output| output.status.success());

    // HEAD may have moved since the build, so only the form is compared.
    let commit = if is_checkout {
        r" \([0-9a-f]{8,}\)"
    } else {
        ""
    };
    let version = regex::escape(env!("CARGO_PKG_VERSION"));
    let expected = regex::Regex::new(&format!("^klar {version}{commit}\n$")).unwrap();

    let output = command().arg("--version").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(expected.is_match(&printed), "{printed}");
}

/// Windows gives a main thread 1 MiB.
#[cfg(unix)]
#[test]
fn reading_the_command_line_needs_at_most_half_of_the_stack_on_windows() {
    for (line, code) in [
        ("--version", 0),
        ("ctl topics create --help", 0),
        ("completions bash", 0),
        ("--ephemeral completions bash", 2),
    ] {
        let script = format!("ulimit -c 0 && ulimit -s 512 && exec \"$0\" {line}");
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &script]).arg(command().get_program());

        let output = shell.output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    }
}

#[test]
fn completions_offer_start_options_only_where_they_apply() {
    let script = |shell| {
        let output = command().args(["completions", shell]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    for shell in ["bash", "zsh", "powershell", "elvish"] {
        assert!(script(shell).contains("add-partitions"), "{shell}");
    }
    let fish = script("fish");
    let offers = |name, option| fish.lines().any(|l| l.contains(name) && l.contains(option));
    assert!(offers("subcommand serve", "-l ephemeral"));
    assert!(offers("subcommand ctl", "-l data-dir"));
    assert!(offers("word_is 4 reset", "-l to-latest"));
    assert!(offers("word_is 3 reset", "-l empty"));
    assert!(!offers("subcommand ctl", "-l ephemeral"));
}

#[test]
fn nested_commands_have_man_pages_with_their_options_and_examples() {
    let dir = fresh_dir();
    let status = command().arg("man").arg(dir.path()).status().unwrap();
    assert!(status.success());
    let page = |name| std::fs::read_to_string(dir.path().join(name)).unwrap();
    assert!(page("klar.1").contains("ephemeral"));
    let create = page("klar-ctl-topics-create.1");
    assert!(create.contains("replication") && create.contains(".SH EXAMPLES"));
    assert!(!create.contains("ephemeral"), "{create}");
    assert!(!dir.path().join("klar-help.1").exists());
}

#[test]
fn a_usage_error_is_json_only_on_request() {
    let stdout = |line: &str| {
        let output = command().args(line.split(' ')).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{line}");
        assert!(!output.stderr.is_empty(), "{line}");
        output.stdout
    };
    for (line, expected) in [
        ("ctl --json kill", "<BROKER|--rack <NAME>>"),
        ("ctl kill x --json", "not a broker id"),
        ("ctl --json topics", "subcommand"),
    ] {
        let json: serde_json::Value = serde_json::from_slice(&stdout(line)).unwrap();
        assert_eq!(json["error"]["name"], "USAGE");
        let message = json["error"]["message"].as_str().unwrap();
        assert!(message.contains(expected), "{message}");
    }
    assert_eq!(stdout("ctl kill -- --json"), b"");
}
