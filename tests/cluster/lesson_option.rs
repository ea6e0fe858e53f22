//! `klar --lesson` with a name, a number or a file. Without a display, a valid lesson gets as far as needing a window.

#![cfg(feature = "window")]

use crate::program::{command, fresh_dir};

const EXAMPLE: &str = include_str!("../../docs/examples/lesson.toml");

fn error_of(lesson: &str) -> String {
    let arguments = ["--ephemeral", "--port", "0", "--lesson", lesson];
    let output = command().args(arguments).output().unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn an_unknown_name_lists_the_experiments() {
    assert!(error_of("5").contains("needs a window"));
    assert!(error_of("failovr").contains(" 5  Failover: who takes over?"));
}

#[test]
fn a_mistake_in_a_lessons_start_file_has_the_line_of_the_lessons_file() {
    let dir = fresh_dir();
    let path = dir.path().join("my lesson (1).toml");
    let path = path.to_str().unwrap();
    std::fs::write(path, EXAMPLE).unwrap();
    assert!(error_of(path).contains("needs a window"));
    std::fs::write(path, EXAMPLE.replace("partitions = 2", "partitons = 2")).unwrap();
    let error = error_of(path);
    assert!(
        error.contains(&format!("{path}, line 5: unknown key `partitons`")),
        "{error}"
    );
}
