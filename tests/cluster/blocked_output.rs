//! Tests that klar serves and stops while nobody reads its output.

use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use klar_testing::ServerProcess;

use crate::program::{Klar, command, ctl, eventually, fresh_dir, words};

/// An output on which the next write blocks, and its reading end.
fn full_output() -> (OwnedFd, UnixStream) {
    let (mut output, reader) = UnixStream::pair().unwrap();
    output.set_nonblocking(true).unwrap();
    while output.write(b"\n").is_ok() {}
    output.set_nonblocking(false).unwrap();
    (output.into(), reader)
}

#[test]
fn brokers_serve_while_stderr_is_blocked_and_the_log_arrives_later() {
    let (stderr, mut reader) = full_output();
    let serve = words("serve --ephemeral --port 0 --brokers 1");
    let mut klar = Klar::from_command(command().args(serve).env_remove("KLAR_LOG").stderr(stderr));

    ctl(&klar, "topics create orders");
    ctl(&klar, "produce orders --value first");
    assert!(ctl(&klar, "consume orders").contains("first"));

    let log = std::thread::spawn(move || {
        let mut log = String::new();
        reader.read_to_string(&mut log).unwrap();
        log
    });
    assert!(klar.terminate().success());
    let log = log.join().unwrap();
    for expected in ["Started on port", "orders", "Stopped: "] {
        assert!(log.contains(expected), "{}", log.trim());
    }
}

#[test]
fn klar_stops_while_stdout_and_stderr_are_blocked() {
    let dir = fresh_dir();
    let (output, _reader) = full_output();
    let mut serve = command();
    serve
        .args(words("serve --port 0 --brokers 1 --data-dir"))
        .arg(dir.path());
    serve.stdout(output.try_clone().unwrap()).stderr(output);
    let mut klar = ServerProcess::new(serve.spawn().unwrap());

    for line in ["wait ready", "stop"] {
        let mut ctl = command();
        ctl.args(["ctl", "--data-dir"])
            .arg(dir.path())
            .args(words(line));
        let output = ctl.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert!(eventually("klar ends", || klar.child.try_wait().unwrap()).success());
}
