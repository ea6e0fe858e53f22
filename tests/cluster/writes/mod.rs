//! Every way to write meets every fault. The log must agree with the report, and the advice for resuming must complete
//! the data and repeat only records whose outcome it calls unknown.
//!
//! Each row is a test with one cluster, and each cell has one topic.

mod continuations;
mod faults;
mod ways;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use klar::{Cluster, ClusterConfig};
use klar_cluster::clients::WritePath;
use klar_model::{ClusterSnapshot, Command, Durability, WriteCounts};
use klar_testing::TIMEOUT;
use regex::Regex;
use tempfile::TempDir;

use self::faults::WriteFault;
use self::ways::{RecordLayout, WriteEntry, WriteReport, WriteWay};
use crate::program::{command, fresh_dir};

macro_rules! table {
    ($($path:ident { $($(#[$only:meta])* $name:ident: $layout:ident, $entry:expr;)+ })+) => {
        $($(
            $(#[$only])*
            #[test]
            fn $name() {
                use WriteEntry::*;
                run_row(WriteWay { path: WritePath::$path, layout: RecordLayout::$layout, entry: $entry });
            }
        )+)+

        // A new path does not compile without a row.
        const _: fn(WritePath) = |path| match path {
            $(WritePath::$path => ()),+
        };
        const ROWS_TEXT: &str = stringify!($($($entry)+)+);
    };
}

table! {
    SingleRecord {
        one_record: One, Program("ctl produce TOPIC --key k --value VALUE");
        one_record_without_idempotence: One, Program("ctl produce TOPIC --value VALUE --no-idempotence");
        library: One, Library;
        #[cfg(feature = "window")]
        window_send: One, Window { in_transactions: false };
    }
    Transaction {
        one_record_in_a_transaction: One, Program("ctl produce TOPIC --value VALUE --transactional-id TOPIC");
    }
    Unpaced {
        count: Many, Program("ctl produce TOPIC --count COUNT --key {n} --value TEMPLATE");
        count_without_idempotence: Many, Program("ctl produce TOPIC --count COUNT --key {n} --value TEMPLATE --no-idempotence");
        example: Many, Program("ctl produce TOPIC --example --count COUNT --value {\"id\":7} --header number={n}");
        #[cfg(feature = "window")]
        window_send_many: Many, Window { in_transactions: false };
    }
    Generated {
        #[cfg(feature = "window")]
        window_send_many_in_transactions: Many, Window { in_transactions: true };
    }
    Import {
        file: Spread, Program("ctl produce TOPIC --file LINES");
        file_from_standard_input: Spread, Piped("ctl produce TOPIC --file - --format lines");
        file_in_a_transaction: Spread, Program("ctl produce TOPIC --file LINES --transactional-id TOPIC");
        file_with_acks_1: Spread, Program("ctl produce TOPIC --file LINES --acks 1");
        lines: Spread, Piped("ctl produce TOPIC");
        lines_with_a_key: Ordered, Piped("ctl produce TOPIC --key k --file -");
        lines_with_a_header: Ordered, Piped("ctl produce TOPIC --header a=b");
        lines_without_idempotence: Ordered, Piped("ctl produce TOPIC --no-idempotence");
        lines_in_a_transaction: Spread, Piped("ctl produce TOPIC --transactional-id TOPIC");
    }
    Resend {
        resend: Spread, Program("ctl resend source --to TOPIC");
    }
    Copy {
        copy: Spread, Program("copy source=TOPIC --yes");
    }
    StartFile {
        start_file: Spread, Program("ctl apply START");
    }
}

/// Options of `ctl produce` that change the records or their reading, but not how they are written. So do all that end
/// in `-column`.
const OPTIONS_WITHOUT_A_ROW: &str = "--already-sent --as-user --compression --data-dir --date-order --decimal-mark --dry-run --empty-as-null --encoding --end \
    --header-row --help --json --key-format --key-message --key-separator --key-subject --keys --partition --partition-by \
    --separator --skip --skip-wrong --time-zone --timestamp --transaction-timeout --value-format \
    --value-message --value-subject --tombstone --allow-unlikely-times";

#[test]
fn every_option_of_produce_has_a_row_or_needs_none() {
    let help = command().args(["ctl", "produce", "--help"]).output();
    let help = String::from_utf8(help.unwrap().stdout).unwrap();
    let known = format!("{ROWS_TEXT} {OPTIONS_WITHOUT_A_ROW}");
    let known = BTreeSet::from_iter(known.split([' ', '"']));

    let listed = Regex::new(r"(?m)^ {2,6}(?:-\w, )?(--[a-z-]+)").unwrap();
    let mut options = Vec::from_iter(listed.captures_iter(&help).map(|found| found[1].to_owned()));
    assert!(!options.is_empty(), "{help}");
    options.retain(|option| !option.ends_with("-column") && !known.contains(option.as_str()));
    assert!(options.is_empty(), "{options:?} need a row in the table");
}

fn run_row(way: WriteWay) {
    // With this session timeout, a killed broker is fenced after a second, and a late one is not.
    let settings = [
        ("broker.session.timeout.ms", "3000"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    let config = ClusterConfig {
        brokers: Some(3),
        durability: Durability::Memory,
        settings: Vec::from(settings.map(|(name, value)| (name.to_owned(), value.to_owned()))),
        ..ClusterConfig::temporary()
    };
    let cluster = Arc::new(Cluster::start(config).unwrap().with_time_limit(TIMEOUT));
    way.fill_source(&cluster);

    // Only Unix lets one program interrupt another.
    let is_possible = |fault: &WriteFault| {
        *fault != WriteFault::Interruption || cfg!(unix) || way.command_line().is_none()
    };
    let fails = |fault: &WriteFault| {
        println!("{fault:?}:");
        let result = catch_unwind(AssertUnwindSafe(|| {
            WriteCell::new(&cluster, way, *fault).run();
        }));
        cluster.heal().unwrap();
        result.is_err()
    };
    let failed = WriteFault::ALL
        .into_iter()
        .filter(is_possible)
        .filter(fails);
    assert_eq!(Vec::from_iter(failed), [], "these cells have failed");
}

struct WriteCell {
    cluster: Arc<Cluster>,
    way: WriteWay,
    fault: WriteFault,
    topic: String,
    dir: TempDir,
}

/// What a `read_committed` consumer finds.
#[derive(Debug)]
struct LogContents {
    distinct: u64,
    duplicates: u64,
}

impl WriteCell {
    fn new(cluster: &Arc<Cluster>, way: WriteWay, fault: WriteFault) -> WriteCell {
        let topic = format!("{fault:?}");
        let create = Command::CreateTopic {
            name: topic.clone(),
            partitions: way.layout.partitions(),
            replication_factor: 3,
            configs: way.layout.topic_configs(),
        };
        cluster.run(create).unwrap();
        let is_listed = |snapshot: &ClusterSnapshot| snapshot.topic(&topic).is_some();
        cluster.wait_until("the topic exists", is_listed).unwrap();
        cluster.wait_until_in_sync().unwrap();

        WriteCell {
            cluster: Arc::clone(cluster),
            way,
            fault,
            topic,
            dir: fresh_dir(),
        }
    }

    fn run(&self) {
        let report = self.write_with_fault();
        let log = self.read_log();
        println!("{report:?}\n{log:?}");
        self.check_order();

        if self.way.path == WritePath::StartFile && self.fault == WriteFault::Interruption {
            // Ctrl-C ends `ctl apply`, but not the job in klar, so there are no counts yet.
            assert!(report.text.contains("its records may still be written"));
            assert_eq!((report.is_success, report.counts), (false, None));
            assert!(log.distinct > 0, "the batch without a response is stored");
            assert_eq!(log.duplicates, 0);
        } else {
            let counts = report.counts.expect("the report has counts");
            self.check_counts(counts, &log);
            self.check_wording(counts, &report);
            self.check_ending(counts, &report);
        }

        // Generated records are different each time, so there is nothing to resume.
        let is_generated = matches!(self.way.path, WritePath::Generated | WritePath::Unpaced);
        if !report.is_success && !is_generated {
            self.check_resuming(&report, &log);
        }
    }

    fn check_counts(&self, counts: WriteCounts, log: &LogContents) {
        let possible = counts.written..=counts.written + counts.unknown;
        assert!(possible.contains(&log.distinct), "the log disagrees");
        assert!(log.duplicates <= counts.repeated_sends, "unreported copies");

        let given = self.way.layout.records();
        if counts.has_uncounted_rest {
            assert!(counts.total() <= given, "more than {given} are counted");
        } else {
            assert_eq!(counts.total(), given, "every record is counted once");
        }

        if self.way.is_idempotent() {
            assert_eq!(counts.repeated_sends, 0);
        } else if self.fault == WriteFault::LostResponse {
            assert!(log.duplicates > 0, "the duplicates that were asked for");
        }
    }

    fn check_wording(&self, counts: WriteCounts, report: &WriteReport) {
        let says = |sentence: &str| report.text.contains(sentence.trim().trim_end_matches('.'));
        assert!(says(&counts.duplicates_note()), "repeats are not named");

        let partition = format!("{}-0", self.topic);
        let targets = [None, Some(self.topic.as_str()), Some(partition.as_str())];
        let has_counts = targets.into_iter().any(|to| says(&counts.sentence(to)));
        let is_aborted =
            counts.written + counts.unknown == 0 && says("Nothing from the file was committed");
        assert!(
            report.is_success || has_counts || is_aborted,
            "the text lacks the counts"
        );
    }

    /// A report that called everything unknown would agree with any log.
    fn check_ending(&self, counts: WriteCounts, report: &WriteReport) {
        assert_eq!(
            report.is_success,
            counts.written == self.way.layout.records()
        );
        match self.fault {
            WriteFault::LostResponse | WriteFault::KilledLeader => assert!(report.is_success),
            WriteFault::Refusal => assert_eq!((report.is_success, counts.unknown), (false, 0)),
            WriteFault::RefusalAfterLostResponse => assert!(!report.is_success),
            WriteFault::Interruption => {}
        }
    }

    fn check_resuming(&self, report: &WriteReport, before: &LogContents) {
        let advice = &report.text;
        let is_found = advice.contains("Look for it in the topic") && before.distinct == 1;
        if !is_found {
            let resumed = self.begin(advice).finish(self);
            assert!(resumed.is_success, "{resumed:?}");
        }

        let after = self.read_log();
        assert_eq!(after.distinct, self.way.layout.records(), "after resuming");

        let repeats = after.duplicates - before.duplicates;
        let unknown = report.counts.map_or(0, |counts| counts.unknown);
        assert!(repeats <= unknown, "acknowledged records were repeated");

        let clause = Regex::new(r"writes up to (\d+) records? a second time").unwrap();
        let named: u64 = clause
            .captures(advice)
            .map_or(0, |said| said[1].parse().unwrap());
        assert!(repeats <= named, "{repeats} repeats");
    }

    /// Waits for klar's producers first, because whatever they write after the report must agree with it too.
    fn read_log(&self) -> LogContents {
        let is_idle = |snapshot: &ClusterSnapshot| {
            snapshot.waiting_sends.is_empty()
                && snapshot.producers.iter().all(|producer| !producer.running)
                && self.is_replicated(snapshot)
        };
        self.cluster.wait_until("nothing writes", is_idle).unwrap();

        let records = self.cluster.stable_records(&self.topic).unwrap();
        let numbers = BTreeSet::from_iter(records.iter().map(ways::record_number));
        assert!(numbers.iter().all(|n| *n < self.way.layout.records()));
        LogContents {
            distinct: numbers.len() as u64,
            duplicates: (records.len() - numbers.len()) as u64,
        }
    }

    fn is_replicated(&self, snapshot: &ClusterSnapshot) -> bool {
        let mut partitions = snapshot.topic(&self.topic).unwrap().partitions.iter();
        partitions.all(|one| one.has_live_leader() && one.high_watermark == one.log_end)
    }

    /// Checks invariant P1: the first copies of a partition's records are in the order in which they were given.
    fn check_order(&self) {
        let mut seen = BTreeSet::new();
        let mut records = self.cluster.uncommitted_records(&self.topic).unwrap();
        records.retain(|record| seen.insert(ways::record_number(record)));
        assert!(records.is_sorted_by_key(|record| (record.partition, ways::record_number(record))));
    }
}
