//! Produces so that the disk decides, and measures the disk itself in the same rounds: to three replicas for a long time,
//! and to one broker that syncs before each ack.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::benchmarks::{
    BenchConfig, BenchGoal, BenchResult, KLAR, RecordLoad, TOPIC, ThroughputRounds, error_text,
    median, print_pair, produce, range_of, warm_free_memory,
};
use crate::footprint::print_median;
use crate::load;
use crate::replicated::{OS_KLAR, SYNCED_CHAIN};

const ROUND_TIME: Duration = Duration::from_secs(10);
/// On a faster disk, a round ends when it has written this much.
const MAX_ROUND_BYTES: usize = 36_000_000_000;
const RECORD_BYTES: usize = 1024;
const DISK_WRITE_BYTES: usize = 1 << 20;
/// The disk is synced after this many writes.
const WRITES_PER_SYNC: usize = 256;

pub fn throughput(bench: &BenchConfig) -> BenchResult {
    let mut taken = <[ThroughputRounds; 2]>::default();
    let mut disk_rates = Vec::new();
    let max_count = (MAX_ROUND_BYTES / RECORD_BYTES) as u64 / u64::from(OS_KLAR.brokers);
    for round in 0..=bench.rounds {
        // The first round warms the machine up.
        if round == 1 {
            taken = Default::default();
            disk_rates.clear();
        }
        for (shape, rounds) in [OS_KLAR, SYNCED_CHAIN].into_iter().zip(&mut taken) {
            let server = bench.fresh(shape)?;
            rounds.measure(&[server.pid()], RECORD_BYTES, || {
                load::produce_for(&server.target(TOPIC), ROUND_TIME, max_count, RECORD_BYTES)
            })?;
            server.discard();
        }
        disk_rates.push(disk_rate(&bench.dir, MAX_ROUND_BYTES).map_err(error_text)?);
    }

    let [klar, chain] = taken;
    klar.print("3 replicas, sustained: 1 KiB", chain, 0.95, 1.2);
    print_median("the disk, for all replicas", "MB/s", disk_rates, None);
    Ok(())
}

/// One broker with the default durability, and the disk's own rate for as many bytes as the second figure.
pub fn against_disk(bench: &BenchConfig, records: RecordLoad) -> BenchResult {
    let bytes = records.size * records.count as usize;
    let mut klar_rates = Vec::new();
    let mut disk_rates = Vec::new();
    for round in 0..=bench.rounds {
        let server = bench.fresh(KLAR)?;
        warm_free_memory(records, 1)?;
        let taken = produce(&server.target(TOPIC), records)?;
        server.discard();

        warm_free_memory(records, 1)?;
        let disk = disk_rate(&bench.dir, bytes).map_err(error_text)?;
        // The first round warms the machine up.
        if round > 0 {
            klar_rates.push(bytes as f64 / 1e6 / taken.as_secs_f64());
            disk_rates.push(disk);
        }
    }

    let rounds = format!("{}; {}", range_of(&klar_rates), range_of(&disk_rates));
    print_pair(
        "1 broker, the disk: 1 KiB",
        "MB/s",
        median(klar_rates),
        Some(median(disk_rates)),
        BenchGoal::RatioAtLeast(0.8),
    );
    println!("    rounds: {rounds}");
    Ok(())
}

/// The MB/s of appending to one file, including its syncs.
fn disk_rate(dir: &Path, max_bytes: usize) -> io::Result<f64> {
    let path = dir.join("disk-rate");
    let mut file = File::create(&path)?;
    let block = load::payload(DISK_WRITE_BYTES);

    let start = Instant::now();
    let mut bytes = 0;
    while start.elapsed() < ROUND_TIME && bytes < max_bytes {
        for _ in 0..WRITES_PER_SYNC {
            file.write_all(&block)?;
        }
        file.sync_data()?;
        bytes += WRITES_PER_SYNC * DISK_WRITE_BYTES;
    }
    let rate = bytes as f64 / 1e6 / start.elapsed().as_secs_f64();

    fs::remove_file(path)?;
    Ok(rate)
}
