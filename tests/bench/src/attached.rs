//! Benchmarks what an attached window costs three brokers. The viewer only reads the stream, because drawing would take
//! CPU time from the producer.

use std::io::{self, Write as _};
use std::process::Stdio;
use std::time::Duration;

use crate::benchmarks::{
    BenchConfig, BenchResult, RecordLoad, TOPIC, ThroughputRounds, error_text, produce,
    warm_free_memory,
};
use crate::replicated::KLAR;
use crate::server::klar_command;

const FRAME_INTERVAL: Duration = Duration::from_millis(16);

/// The second figure is that of klar without a viewer.
pub fn throughput(bench: &BenchConfig, records: RecordLoad) -> BenchResult {
    let mut taken = <[ThroughputRounds; 2]>::default();
    for _ in 0..bench.rounds {
        for (is_attached, rounds) in [true, false].into_iter().zip(&mut taken) {
            let server = bench.fresh(KLAR)?;
            warm_free_memory(records, KLAR.brokers)?;
            let mut measure = || {
                rounds.measure_round(&[server.pid()], records, |records| {
                    produce(&server.target(TOPIC), records)
                })
            };
            if is_attached {
                with_viewer(bench, measure).map_err(error_text)??;
            } else {
                measure()?;
            }
            server.discard();
        }
    }
    let [attached, alone] = taken;
    attached.print("attached, and not: produce", alone, 0.95, 1.1);
    Ok(())
}

fn with_viewer(bench: &BenchConfig, work: impl FnOnce() -> BenchResult) -> io::Result<BenchResult> {
    let mut viewer = klar_command()?
        .args(["ctl", "stream", "--data-dir"])
        .arg(bench.dir.join("server"))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()?;
    let mut input = viewer.stdin.take().expect("stdin is piped");
    std::thread::spawn(move || {
        while input.write_all(b"\"next_snapshot\"\n").is_ok() {
            std::thread::sleep(FRAME_INTERVAL);
        }
    });
    let result = work();
    if viewer.try_wait()?.is_some() {
        return Err(io::Error::other("the viewer ended early"));
    }
    viewer.kill()?;
    viewer.wait()?;
    Ok(result)
}
