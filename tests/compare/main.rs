//! `make compare`: what Apache Kafka answers, and whether klar answers the same.
//!
//!     make compare                  the written sequences, then random ones for MINUTES=3
//!     make compare ARGS=fixed       the written sequences alone
//!     make compare ARGS=random      the random ones alone
//!     make compare ARGS=groups      only files or sequences whose name contains one of these words
//!     make compare ARGS=1797700000  the random sequence of this seed
//!     make compare ARGS="show FILE" a file with sequences of your own, and what Apache Kafka answers to them
//!
//! The same requests go to both, and the answers are compared field by field. A difference fails unless
//! `docs/differences.md` has its reason. `tests/compare/sequence.rs` says how sequences are written.

#![allow(clippy::unwrap_used)]

mod alike;
#[path = "../apache/mod.rs"]
mod apache;
mod batches;
mod differences;
mod judge;
#[allow(dead_code)]
#[path = "../../src/wire/codegen/model.rs"]
mod model;
mod notation;
#[path = "../../src/wire/codegen/parse.rs"]
mod parse;
mod protocol;
mod random;
mod sequence;
mod servers;
mod themes;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use differences::Page;
use judge::{Finding, Judge};
use sequence::Sequence;
use servers::{Server, Setup};

/// The clusters that random sequences ask, and all files but those in [`setup_of`].
const USUAL: Setup = Setup {
    brokers: 1,
    settings: &[],
};
const THREE_BROKERS: Setup = Setup {
    brokers: 3,
    // A broker that a sequence pauses stays registered and in sync.
    settings: &[
        "broker.session.timeout.ms=60000",
        "replica.lag.time.max.ms=60000",
    ],
};
/// Empty groups vanish at once here, which every other sequence would race with.
const EXPIRY: Setup = Setup {
    brokers: 1,
    settings: &[
        "offsets.retention.minutes=1",
        "offsets.retention.check.interval.ms=500",
    ],
};
/// The variable that has the clusters started, and for how many minutes random sequences run.
const MINUTES: &str = "KLAR_COMPARE";
/// Longest one difference may be shrunk.
const SHRINKS_WITHIN: Duration = Duration::from_secs(60);

fn main() -> ExitCode {
    let wanted = Wanted::read();
    let sequences = written(&wanted);
    let page = fs::read_to_string(root().join("docs/differences.md")).unwrap_or_default();
    let page = Page::parse(&page);
    let Some(minutes) = std::env::var_os(MINUTES) else {
        println!(
            "{} sequences can be read; `make compare` runs them",
            sequences.len()
        );
        return ExitCode::SUCCESS;
    };
    let minutes: f64 = minutes
        .to_str()
        .and_then(|minutes| minutes.parse().ok())
        .unwrap_or(0.0);
    let mut count = Count::default();
    for setup in [USUAL, THREE_BROKERS, EXPIRY] {
        let of_these = |(file, _): &&(String, Sequence)| setup_of(file) == setup;
        let sequences: Vec<_> = sequences.iter().filter(of_these).collect();
        let seeds = wanted.seeds(minutes).filter(|_| setup == USUAL);
        if sequences.is_empty() && seeds.is_none() {
            continue;
        }
        on_clusters(&setup, &page, wanted.show, |judge| {
            for (file, sequence) in sequences {
                let findings = settled(judge, file, sequence, &mut count);
                report(file, sequence, &findings);
            }
            if let Some(seeds) = seeds {
                random_ones(judge, seeds, &mut count);
            }
        });
    }
    if wanted.fixed && wanted.all() {
        for line in page.unused() {
            println!("docs/differences.md has a difference that no answer shows, {line}");
            count.differing += 1;
        }
    }
    let Count {
        alike,
        once,
        differing,
    } = count;
    let verdict = if differing == 0 { "ok" } else { "FAILED" };
    println!("{once} sequences differed once and not again");
    println!("test result: {verdict}. {alike} passed; {differing} failed;");
    ExitCode::from(u8::from(differing > 0))
}

/// The beginning of a file's name chooses the clusters that its sequences ask.
fn setup_of(file: &str) -> Setup {
    if file.starts_with("three-brokers") {
        THREE_BROKERS
    } else if file.starts_with("expiry") {
        EXPIRY
    } else {
        USUAL
    }
}

/// Starts klar and Apache Kafka, and ends them after `work`.
fn on_clusters(setup: &Setup, page: &Page, show: bool, work: impl FnOnce(&mut Judge<'_>)) {
    let (begun, brokers) = (Instant::now(), setup.brokers);
    let dir = format!("target/compare/{}-{brokers}", std::process::id());
    let dir = root().join(dir);
    let mut judge = Judge {
        kafka: Server::apache(&dir.join("apache"), setup).unwrap(),
        klar: Server::klar(&dir.join("klar"), setup).unwrap(),
        page,
        show,
        compared: 0,
        runs: 0,
    };
    judge.warm_up();
    let started = begun.elapsed().as_secs_f64();
    println!("{brokers} brokers each of Apache Kafka and klar serve after {started:.0} s");
    work(&mut judge);
    let seconds = begun.elapsed().as_secs_f64() - started;
    println!("{} requests compared in {seconds:.0} s", judge.compared);
    drop(judge);
    let _ = fs::remove_dir_all(dir);
}

/// Sequences whose answers were alike, and others.
#[derive(Default)]
struct Count {
    alike: usize,
    /// Of those, how many were so at the second try only.
    once: usize,
    differing: usize,
}

/// What differs in a sequence, also when it is asked a second time. On a busy machine a broker of Apache Kafka may learn
/// of a new topic only after the next request has come.
fn settled(
    judge: &mut Judge<'_>,
    file: &str,
    sequence: &Sequence,
    count: &mut Count,
) -> Vec<Finding> {
    let first = judge.run(sequence);
    let again = if first.is_empty() {
        Vec::new()
    } else {
        judge.run(sequence)
    };
    if !again.is_empty() {
        count.differing += 1;
        return again;
    }
    count.alike += 1;
    if !first.is_empty() {
        count.once += 1;
        report(&format!("once and not again, {file}"), sequence, &first);
    }
    again
}

/// What the command line asks for.
#[derive(Default)]
struct Wanted {
    fixed: bool,
    random: bool,
    show: bool,
    /// Sequences in files of the caller's.
    files: Vec<PathBuf>,
    seed: Option<u64>,
    words: Vec<String>,
}

impl Wanted {
    fn read() -> Wanted {
        let mut wanted = Wanted::default();
        for word in std::env::args().skip(1) {
            match word.as_str() {
                "fixed" => wanted.fixed = true,
                "random" => wanted.random = true,
                "show" => wanted.show = true,
                path if Path::new(path).is_file() => wanted.files.push(path.into()),
                number if number.parse::<u64>().is_ok() => wanted.seed = number.parse().ok(),
                _ => wanted.words.push(word),
            }
        }
        wanted
    }

    /// Whether every written sequence is wanted.
    fn all(&self) -> bool {
        self.words.is_empty() && self.files.is_empty() && self.seed.is_none()
    }

    /// The first random sequence and when the last one may begin.
    fn seeds(&self, minutes: f64) -> Option<(u64, Instant)> {
        if let Some(seed) = self.seed {
            return Some((seed, Instant::now()));
        }
        if self.fixed || !self.all() {
            return None;
        }
        let first = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| since.as_secs() * 1000);
        Some((
            first,
            Instant::now() + Duration::from_secs_f64(minutes * 60.0),
        ))
    }
}

/// Runs one seed after another. What differs is shrunk, printed and kept below `target/compare`.
fn random_ones(judge: &mut Judge<'_>, (first, deadline): (u64, Instant), count: &mut Count) {
    let kept = root().join("target/compare");
    fs::create_dir_all(&kept).unwrap();
    println!("random sequences from seed {first}");
    for seed in first.. {
        let sequence = random::sequence(seed);
        let findings = settled(judge, "random", &sequence, count);
        if !findings.is_empty() {
            let deadline = Instant::now() + SHRINKS_WITHIN;
            let (smallest, findings) = random::shrink(judge, &sequence, findings, deadline);
            report("random", &smallest, &findings);
            let file = kept.join(format!("{seed}.txt"));
            fs::write(&file, smallest.print()).unwrap();
            println!(
                "  `make compare ARGS={}` asks that again, `ARGS={seed}` the whole sequence",
                file.display()
            );
        }
        if Instant::now() >= deadline {
            break;
        }
    }
}

/// The repository.
fn root() -> PathBuf {
    std::env::var_os("CARGO_MANIFEST_DIR").map_or(env!("CARGO_MANIFEST_DIR").into(), PathBuf::from)
}

/// The sequences that are wanted, with the names of their files.
fn written(wanted: &Wanted) -> Vec<(String, Sequence)> {
    let folder = root().join("tests/compare/sequences");
    let own = fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().path());
    let mut files: Vec<PathBuf> = own.collect();
    files.sort();
    let mut all = Vec::new();
    for file in files.iter().chain(&wanted.files) {
        let name = file.file_stem().unwrap().to_str().unwrap();
        let text = fs::read_to_string(file).unwrap();
        let sequences =
            sequence::parse(&text).unwrap_or_else(|why| panic!("{}: {why}", file.display()));
        let called = |word: &String, sequence: &Sequence| {
            name.contains(word.as_str()) || sequence.name.contains(word)
        };
        let asked_for = |sequence: &Sequence| {
            (wanted.all() && !wanted.random)
                || wanted.files.contains(file)
                || wanted.words.iter().any(|word| called(word, sequence))
        };
        let sequences = sequences.into_iter().filter(asked_for);
        all.extend(sequences.map(|sequence| (name.to_owned(), sequence)));
    }
    all
}

fn report(file: &str, sequence: &Sequence, findings: &[Finding]) {
    if findings.is_empty() {
        return;
    }
    println!("\n{file}: {}", sequence.name);
    for finding in findings {
        println!("  step {}: {}", finding.step, finding.request);
        for difference in &finding.differences {
            println!(
                "    {} ({} → {})",
                difference.path, difference.kafka, difference.klar
            );
        }
    }
}
