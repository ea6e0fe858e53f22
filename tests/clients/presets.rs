//! Every client against every preset of fault injection: the tables of docs/reference/presets.md.
//!
//! What a client does can depend on timing, so the tables are written (with `KLAR_WRITE_MANUAL=1`) but never compared.
//! The test asserts what must always hold: the rule hits, nothing that was acknowledged is lost, an idempotent producer
//! writes no duplicate, and no client hangs, apart from one known bug.

mod cell;

use std::fs;
use std::path::Path;
use std::process::Command;

use regex::Regex;

use crate::broker::{BROKERS, ClusterUnderTest};
use crate::install;
use crate::mistakes::contains_any;
use cell::{CellEvidence, CellOutcome, TableCell};

/// A client and the settings that it runs with.
struct ClientRow {
    driver: &'static str,
    title: &'static str,
    /// The file below `drivers` that pins the client's version, and the text before that version.
    pin: Option<(&'static str, &'static str)>,
    /// The mode of `open` in the columns that ask for no other.
    mode: &'static str,
    /// The `acks` of that mode.
    acks: &'static str,
    idempotence: IdempotenceSupport,
}

/// The clients here that have idempotence have transactions, too.
#[derive(Clone, Copy, PartialEq)]
enum IdempotenceSupport {
    On,
    Off,
    Missing,
}

const KAFKA_GO: ClientRow = ClientRow {
    driver: "kafka_go",
    title: "kafka-go",
    pin: Some(("go/go.mod", "segmentio/kafka-go v")),
    mode: "default",
    acks: "0",
    idempotence: IdempotenceSupport::Missing,
};

const ROWS: &[ClientRow] = &[
    ClientRow {
        driver: "java",
        title: "Java",
        pin: Some(("java/pom.xml", r"kafka-clients</artifactId>\s*<version>")),
        mode: "default",
        acks: "all",
        idempotence: IdempotenceSupport::On,
    },
    ClientRow {
        driver: "franz",
        title: "franz-go",
        pin: Some(("go/go.mod", "twmb/franz-go v")),
        mode: "default",
        acks: "all",
        idempotence: IdempotenceSupport::On,
    },
    ClientRow {
        driver: "confluent",
        title: "confluent-kafka",
        pin: Some(("python/requirements.txt", "confluent-kafka==")),
        mode: "default",
        acks: "all",
        idempotence: IdempotenceSupport::Off,
    },
    ClientRow {
        driver: "kcat",
        title: "kcat",
        pin: None,
        mode: "default",
        acks: "all",
        idempotence: IdempotenceSupport::Off,
    },
    ClientRow {
        driver: "kafkajs",
        title: "kafkajs",
        pin: Some(("node/package.json", "\"kafkajs\": \"")),
        mode: "default",
        acks: "all",
        idempotence: IdempotenceSupport::Off,
    },
    ClientRow {
        driver: "kafka_python",
        title: "kafka-python",
        pin: Some(("python/requirements.txt", "kafka-python==")),
        mode: "default",
        acks: "1",
        idempotence: IdempotenceSupport::Off,
    },
    ClientRow {
        driver: "sarama",
        title: "sarama",
        pin: Some(("go/go.mod", "IBM/sarama v")),
        mode: "default",
        acks: "1",
        idempotence: IdempotenceSupport::Off,
    },
    KAFKA_GO,
    // Its default waits for no response, which would leave its retries untested.
    ClientRow {
        mode: "acks-all",
        acks: "all",
        ..KAFKA_GO
    },
];

/// What the application does while the rule is armed.
#[derive(Clone, Copy, PartialEq)]
enum CellWorkload {
    Send,
    IdempotentSend,
    Transaction,
    Consume,
}

struct FaultColumn {
    title: &'static str,
    /// The options of `klar ctl inject`, without the cell's topic, group or transactional id.
    options: &'static str,
    /// The API whose request a client sends again when it retries.
    api: &'static str,
    workload: CellWorkload,
}

const PRODUCER_COLUMNS: &[FaultColumn] = &[
    FaultColumn {
        title: "`leader-election`",
        options: "--preset leader-election",
        api: "Produce",
        workload: CellWorkload::Send,
    },
    FaultColumn {
        title: "`disk-full`",
        options: "--preset disk-full",
        api: "Produce",
        workload: CellWorkload::Send,
    },
    FaultColumn {
        title: "lost response",
        options: "--api Produce --drop-response --times 1",
        api: "Produce",
        workload: CellWorkload::Send,
    },
    FaultColumn {
        title: "lost response, idempotence on",
        options: "--api Produce --drop-response --times 1",
        api: "Produce",
        workload: CellWorkload::IdempotentSend,
    },
    FaultColumn {
        title: "`producer-id-expired`, idempotence on",
        options: "--preset producer-id-expired",
        api: "Produce",
        workload: CellWorkload::IdempotentSend,
    },
];

const COORDINATOR_COLUMNS: &[FaultColumn] = &[
    FaultColumn {
        title: "`coordinator-loading`, join",
        options: "--preset coordinator-loading",
        api: "JoinGroup",
        workload: CellWorkload::Consume,
    },
    FaultColumn {
        title: "`coordinator-loading`, offset commit",
        options: "--preset coordinator-loading --api OffsetCommit",
        api: "OffsetCommit",
        workload: CellWorkload::Consume,
    },
    FaultColumn {
        title: "`commit-unknown`, offset commit",
        options: "--preset commit-unknown",
        api: "OffsetCommit",
        workload: CellWorkload::Consume,
    },
    FaultColumn {
        title: "`coordinator-loading`, transaction",
        options: "--preset coordinator-loading",
        api: "EndTxn",
        workload: CellWorkload::Transaction,
    },
    FaultColumn {
        title: "`commit-unknown`, transaction",
        options: "--preset commit-unknown",
        api: "EndTxn",
        workload: CellWorkload::Transaction,
    },
];

impl ClientRow {
    fn title_with_version(&self) -> String {
        let (text, before) = match self.pin {
            Some((file, before)) => (fs::read(install::drivers().join(file)).unwrap(), before),
            None => {
                let printed = Command::new(self.driver).arg("-V").output().unwrap();
                (printed.stdout, "Version ")
            }
        };
        let text = String::from_utf8(text).unwrap();
        let pattern = Regex::new(&format!("{before}([0-9.]+)")).unwrap();
        let version = &pattern.captures(&text).expect("a version")[1];
        match self.mode {
            "default" => format!("{} {version}", self.title),
            _ => format!("{} {version} with `RequireAll`", self.title),
        }
    }

    fn settings(&self) -> String {
        match self.idempotence {
            IdempotenceSupport::On => format!("acks={}, idempotent", self.acks),
            IdempotenceSupport::Off | IdempotenceSupport::Missing => format!("acks={}", self.acks),
        }
    }
}

/// The guarantee that a cell's evidence breaks, if any.
fn broken_guarantee(
    row: &ClientRow,
    workload: CellWorkload,
    evidence: &CellEvidence,
) -> Option<&'static str> {
    let (is_acknowledged, is_idempotent) = match workload {
        CellWorkload::Send => (row.acks != "0", row.idempotence == IdempotenceSupport::On),
        CellWorkload::IdempotentSend | CellWorkload::Transaction => (true, true),
        // sarama's `Commit` has no result, so its return acknowledges nothing.
        CellWorkload::Consume => (row.driver != "sarama", false),
    };
    // kafka-python 2.3.0 forgets an EndTxn request if it retries it within `reconnect_backoff_ms` of a disconnect.
    let may_hang = row.driver == "kafka_python" && workload == CellWorkload::Transaction;
    if evidence.outcome() == CellOutcome::NotExercised {
        Some("the rule never hit")
    } else if evidence.outcome() == CellOutcome::Hung && !may_hang {
        Some("the client hangs")
    } else if is_acknowledged && evidence.has_loss() {
        Some("something that was acknowledged is lost")
    } else if is_idempotent && evidence.has_duplicate() {
        Some("an idempotent producer wrote a duplicate")
    } else {
        None
    }
}

/// Runs one client's cells in turn. Returns the text of each cell, and the guarantees that were broken.
fn run_row(
    cluster: &ClusterUnderTest,
    row: &ClientRow,
    columns: &[FaultColumn],
) -> (Vec<String>, Vec<String>) {
    let filter = std::env::var("KLAR_TEST_CELLS").unwrap_or_default();
    let (mut texts, mut failures) = (Vec::new(), Vec::new());
    for column in columns {
        let fault = column.title.replace(['`', ','], "").replace(' ', "-");
        let name = format!("{}-{}-{fault}", row.title, row.mode);
        let needs_idempotence = matches!(
            column.workload,
            CellWorkload::IdempotentSend | CellWorkload::Transaction
        );
        let is_applicable = !needs_idempotence || row.idempotence != IdempotenceSupport::Missing;
        if !is_applicable || !contains_any(&name, &filter) {
            texts.push("n/a".to_owned());
            continue;
        }
        let evidence = TableCell::create(cluster, &name, row, column).run();
        println!("{name}: {}: {evidence:?}", evidence.text());
        if let Some(guarantee) = broken_guarantee(row, column.workload, &evidence) {
            failures.push(format!("{name}: {guarantee}: {evidence:?}"));
        }
        texts.push(evidence.text());
    }
    (texts, failures)
}

/// Runs the rows side by side. Returns the lines of the table, and the guarantees that were broken.
fn run_table(
    cluster: &ClusterUnderTest,
    rows: &[&ClientRow],
    columns: &[FaultColumn],
) -> (Vec<String>, Vec<String>) {
    let results: Vec<_> = std::thread::scope(|scope| {
        let spawn = |row| scope.spawn(move || run_row(cluster, row, columns));
        let threads: Vec<_> = rows.iter().copied().map(spawn).collect();
        threads.into_iter().map(|t| t.join().unwrap()).collect()
    });
    let shows_settings = columns.iter().any(|c| c.workload == CellWorkload::Send);
    let mut headings = vec!["client"];
    headings.extend(shows_settings.then_some("settings"));
    headings.extend(columns.iter().map(|column| column.title));
    let mut lines = vec![
        format!("| {} |", headings.join(" | ")),
        format!("|{}", "---|".repeat(headings.len())),
    ];
    let mut all_failures = Vec::new();
    for (row, (texts, failures)) in rows.iter().zip(results) {
        let mut cells = vec![row.title_with_version()];
        cells.extend(shows_settings.then(|| row.settings()));
        cells.extend(texts);
        lines.push(format!("| {} |", cells.join(" | ")));
        all_failures.extend(failures);
    }
    (lines, all_failures)
}

/// Replaces the lines between `<!-- NAME: begin -->` and `<!-- NAME: end -->` of the page.
fn write_table(name: &str, lines: &[String]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/presets.md");
    let page = fs::read_to_string(&path).unwrap();
    let begin = format!("<!-- {name}: begin -->\n");
    let start = page.find(&begin).expect("the page has the mark") + begin.len();
    let end = page.find(&format!("<!-- {name}: end -->"));
    let (before, after) = (&page[..start], &page[end.expect("the end mark")..]);
    fs::write(&path, format!("{before}{}\n{after}", lines.join("\n"))).unwrap();
}

#[test]
fn every_client_meets_every_preset() {
    for preset in klar_inject::presets() {
        let options = format!("--preset {}", preset.name);
        let mut columns = PRODUCER_COLUMNS.iter().chain(COORDINATOR_COLUMNS);
        let has_column = columns.any(|column| column.options == options);
        assert!(has_column, "the preset {} has no column", preset.name);
    }
    let settings = ["group.initial.rebalance.delay.ms=0"];
    let cluster = ClusterUnderTest::start("presets", BROKERS, &settings);
    let all_rows: Vec<_> = ROWS.iter().collect();
    let default_rows: Vec<_> = ROWS.iter().filter(|row| row.mode == "default").collect();
    let (producers, mut failures) = run_table(&cluster, &all_rows, PRODUCER_COLUMNS);
    let (coordinators, more_failures) = run_table(&cluster, &default_rows, COORDINATOR_COLUMNS);
    failures.extend(more_failures);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let is_set = |name| std::env::var_os(name).is_some();
    if is_set("KLAR_WRITE_MANUAL") && !is_set("KLAR_TEST_CELLS") {
        write_table("producers", &producers);
        write_table("coordinators", &coordinators);
    }
}
