//! `klar sim` when the user interrupts it or closes its output.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Command, Stdio};

#[cfg_attr(windows, ignore = "it has no signals")]
#[test]
fn interrupted_run_prints_what_it_found() {
    let dir = tempfile::tempdir().unwrap();
    let keep = dir.path().join("of/failing seeds");
    let mut klar = Command::new(env!("CARGO_BIN_EXE_klar"))
        .args(["sim", "--seeds", "1000000", "--jobs", "2", "--profile"])
        .args(["calm", "--keep"])
        .arg(&keep)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut told = BufReader::new(klar.stderr.take().unwrap());
    let mut first = String::new();
    told.read_line(&mut first).unwrap();
    assert_eq!(first, "klar: 1000000 seeds from 1\n");
    let asked = Command::new("kill").arg(klar.id().to_string()).status();
    assert!(asked.unwrap().success());
    std::thread::spawn(move || told.read_to_string(&mut String::new()));
    let mut printed = String::new();
    let mut stdout = klar.stdout.take().unwrap();
    stdout.read_to_string(&mut printed).unwrap();
    assert_eq!(klar.wait().unwrap().code(), Some(1), "{printed}");
    assert!(printed.contains("0 seeds with violations\n"), "{printed}");
    assert!(printed.contains("ended early"), "{printed}");
    assert!(keep.is_dir());
}

#[test]
fn a_closed_stdout_is_no_error() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut klar = Command::new(env!("CARGO_BIN_EXE_klar"));
    let output = klar
        .args(["sim", "--plan"])
        .stdout(writer)
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    assert!(output.status.success());
}
