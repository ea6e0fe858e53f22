//! Runs the commands of the tutorial, and compares what they print with what the page shows.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::program::{Klar, LONGER_SESSION, command, fresh_dir};

const TUTORIAL: &str = include_str!("../../docs/getting-started/tutorial.md");

fn code_blocks(language: &str) -> impl Iterator<Item = &'static str> {
    let blocks = TUTORIAL.split("```").skip(1).step_by(2);
    blocks.filter_map(move |block| block.strip_prefix(language))
}

/// Builds a command of the page, with a default data directory and a list of running clusters of its own.
fn isolated(home: &Path, line: &str) -> Command {
    let mut words = line.split_whitespace();
    assert_eq!(words.next(), Some("klar"), "{line}");
    let mut klar = command();
    klar.envs(["HOME", "XDG_DATA_HOME", "KLAR_DISCOVERY_DIR"].map(|name| (name, home)));
    klar.args(words).stderr(Stdio::piped());
    klar
}

#[test]
fn the_commands_print_what_the_page_shows() {
    let home = fresh_dir();
    let [start] = code_blocks("sh").collect::<Vec<_>>()[..] else {
        panic!("only the command that starts klar may be shown without its output");
    };
    let mut klar =
        Klar::from_command(isolated(home.path(), start).args(["--port=0", LONGER_SESSION]));
    assert!(klar.dir().starts_with(home.path()));

    for step in code_blocks("console").flat_map(|block| block.split("\n$ ").skip(1)) {
        let (line, shown) = step.split_once('\n').unwrap_or((step, ""));
        let output = isolated(home.path(), line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        let printed = String::from_utf8(output.stdout).unwrap();
        assert_eq!(printed.trim_end(), shown.trim_end(), "{line}");
    }
    assert!(klar.wait().success(), "the last command stops klar");
}
