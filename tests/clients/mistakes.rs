//! The mistakes of `mistakes.toml`, made with three libraries: none looks healthy, none gets wrong advice, and four in
//! five get their cause. A library makes all of them at the same time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, thread};

use klar_testing::PortBlock;
use serde::Deserialize;
use serde_json::Value;

use crate::broker::{ClusterUnderTest, scratch};
use crate::findings::{RunningClient, ctl};
use crate::{install, secure};

/// Each library, with the settings of other libraries that it does not have.
pub const LIBRARIES: [(&str, &str); 3] = [
    ("java", "fromBeginning|sessionTimeout|groupId"),
    (
        "confluent",
        "fromBeginning|sessionTimeout|groupId|max.poll.records|max.request.size",
    ),
    (
        "kafkajs",
        "auto.offset.reset|max.poll.|max.request.size| session.timeout.ms|group.id|group.instance.id|isolation.level|\
         partition.assignment.strategy|transaction.timeout.ms|security.protocol|enable.auto.commit",
    ),
];

/// Longer than klar waits for a commit before it reports the wait.
const WATCH_TIME: Duration = Duration::from_secs(100);
/// Thirty JVMs that start together leave the broker of a small machine no CPU time.
const STARTED_AT_ONCE: usize = 6;
pub const POLL_INTERVAL: Duration = Duration::from_secs(4);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MistakeCase {
    cluster: Option<OwnCluster>,
    steps: Vec<String>,
    kinds: Vec<String>,
    cause: String,
    #[serde(default)]
    also: Vec<String>,
    #[serde(default)]
    makes_progress: bool,
    #[serde(default)]
    is_advice: bool,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "lowercase")]
enum OwnCluster {
    Misadvertised,
    Secure,
}

impl OwnCluster {
    /// The cluster's `bootstrap` is the listener that the mistake is about.
    fn start(self, name: &str, ports: &PortBlock) -> ClusterUnderTest {
        match self {
            OwnCluster::Secure => {
                let mut klar = ClusterUnderTest::start_with_options(name, 1, &[], &["--secure"]);
                klar.bootstrap = secure::bootstrap(&klar);
                klar
            }
            OwnCluster::Misadvertised => {
                let mut addresses = ports.ports().map(|port| format!("127.0.0.1:{port}"));
                let [inner, outer, closed] = [(); 3].map(|()| addresses.next().unwrap());
                let settings = [
                    &format!("listeners=IN://{inner},OUT://{outer}"),
                    &format!("advertised.listeners=IN://{inner},OUT://{closed}"),
                    "listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT",
                    "inter.broker.listener.name=IN",
                ];
                let mut klar = ClusterUnderTest::start(name, 1, &settings);
                klar.bootstrap = outer;
                klar
            }
        }
    }
}

/// What `ctl status` and `ctl findings` print at one moment.
pub struct PrintedHealth {
    pub progress: Vec<Value>,
    pub findings: Vec<Value>,
}

impl PrintedHealth {
    pub fn of(klar: &ClusterUnderTest) -> PrintedHealth {
        let status = json_lines(klar, "status").remove(0);
        PrintedHealth {
            progress: status["progress"].as_array().unwrap().clone(),
            findings: json_lines(klar, "findings"),
        }
    }

    fn about(&self, name: &str) -> PrintedHealth {
        let select = |entries: &[Value]| {
            let mentions = |entry: &&Value| entry.to_string().contains(name);
            entries.iter().filter(mentions).cloned().collect()
        };
        PrintedHealth {
            progress: select(&self.progress),
            findings: select(&self.findings),
        }
    }
}

pub fn json_lines(klar: &ClusterUnderTest, command: &str) -> Vec<Value> {
    let printed = klar.ctl_ok(&Vec::from_iter(command.split(' ').chain(["--json"])));
    let lines = printed.lines();
    lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

pub fn needs_attention(progress: &Value) -> bool {
    let state = progress["state"].as_str();
    matches!(state, Some("blocked" | "waiting" | "falling_behind"))
}

pub fn is_counted(finding: &Value) -> bool {
    finding["severity"] != "advice"
}

pub fn finding_text(finding: &Value) -> String {
    let fields = ["title", "evidence", "fix"];
    fields
        .map(|field| finding[field].as_str().unwrap())
        .join(" / ")
}

pub fn contains_any(text: &str, alternatives: &str) -> bool {
    let text = text.to_lowercase();
    alternatives
        .split('|')
        .any(|phrase| text.contains(&phrase.to_lowercase()))
}

/// Writes ten JSON records. Callers take turns, because klar limits the imports that run at once.
fn fill(klar: &ClusterUnderTest, topic: &str) {
    static IMPORTING: Mutex<()> = Mutex::new(());
    let _one_at_a_time = IMPORTING.lock().unwrap();

    let file = scratch().join("amounts.txt");
    fs::write(&file, "{\"amount\":1}\n".repeat(10)).unwrap();
    klar.ctl_ok(&[
        "produce",
        topic,
        "--format=lines",
        "--file",
        file.to_str().unwrap(),
    ]);
}

/// Starts a `produce` or `consume` step. The topic, the group and the client id are `name` unless the step sets them.
pub fn start_client(
    klar: &ClusterUnderTest,
    library: &str,
    name: &str,
    step: &str,
) -> RunningClient {
    let mut arguments = format!(
        "bootstrap.servers={} topic={name} client.id={name}",
        klar.bootstrap
    );
    if step.starts_with("consume") {
        arguments += &format!(" group.id={name} auto.offset.reset=earliest");
    }

    let is_shipping = step.split(' ').any(|word| word == "shipping");
    let mut command =
        install::application(library, if is_shipping { "Shipping" } else { "Billing" });
    let client = RunningClient::start(command.args(arguments.split(' ')).args(step.split(' ')));
    client.wait_for("started", 1);
    client
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum CellVerdict {
    Cause,
    Symptom,
    LooksHealthy,
    WrongAdvice,
    TwoCards,
    Blinks,
}

/// One mistake, made with one library.
struct MistakeRun<'a> {
    name: &'a str,
    mistake: &'a MistakeCase,
    clients: Vec<RunningClient>,
    own_cluster: Option<(ClusterUnderTest, PortBlock)>,
    history: Vec<PrintedHealth>,
}

impl<'a> MistakeRun<'a> {
    fn start(
        shared: &ClusterUnderTest,
        library: &str,
        name: &'a str,
        mistake: &'a MistakeCase,
    ) -> Self {
        let own_cluster = mistake.cluster.map(|cluster| {
            let ports = PortBlock::claim();
            (cluster.start(&format!("{library}-{name}"), &ports), ports)
        });
        let klar = own_cluster.as_ref().map_or(shared, |(klar, _)| klar);

        let mut clients = Vec::new();
        for step in &mistake.steps {
            let step = step.replace('@', name);
            match step.split_once(' ').unwrap_or((&step, "")) {
                ("create", _) => ctl(klar, &format!("topics {step} {name}")),
                ("fill", _) => fill(klar, name),
                ("ctl", command) => ctl(klar, command),
                ("produce" | "consume", _) => {
                    clients.push(start_client(klar, library, name, &step))
                }
                ("await", line) => clients.last().unwrap().wait_for(line, 1),
                ("kill", _) => drop(clients.pop()),
                _ => panic!("unknown step: {step}"),
            }
        }

        MistakeRun {
            name,
            mistake,
            clients,
            own_cluster,
            history: Vec::new(),
        }
    }

    fn observe(&mut self, shared: &PrintedHealth) {
        self.history.push(match &self.own_cluster {
            Some((klar, _)) => PrintedHealth::of(klar),
            None => shared.about(self.name),
        });
    }

    /// Wrong advice and a second card count whenever they were shown. The symptom and the cause must still be there at the end.
    fn verdict(&self, library: &str, foreign_settings: &str) -> CellVerdict {
        let mistake = self.mistake;
        let has_kind =
            |finding: &Value, kinds: &[String]| kinds.iter().any(|kind| finding["kind"] == *kind);
        let is_wrong = |finding: &Value| {
            let fits = finding["kind"] == "blocked"
                || finding["kind"] == "waiting"
                || has_kind(finding, &mistake.kinds)
                || has_kind(finding, &mistake.also);
            // Before its handshake, a client has not shown its library, so the fix may cover several.
            let fix = finding["fix"].as_str().unwrap();
            !fits || contains_any(fix, foreign_settings) && !fix.contains(&format!("In {library},"))
        };
        if self
            .history
            .iter()
            .any(|health| health.findings.iter().any(is_wrong))
        {
            return CellVerdict::WrongAdvice;
        }

        let has_two_cards = |health: &PrintedHealth| {
            let findings = health.findings.iter();
            findings
                .filter(|finding| !has_kind(finding, &mistake.also))
                .count()
                > 1
        };
        if self.history.iter().any(has_two_cards) {
            return CellVerdict::TwoCards;
        }

        // A client that fails its handshake is no application, so it has no progress.
        let has_problem = |health: &PrintedHealth| {
            let mut findings = health.findings.iter();
            findings.any(|finding| is_counted(finding) != mistake.is_advice)
        };
        let last = self.history.last().unwrap();
        let is_anonymous =
            matches!(mistake.cluster, Some(OwnCluster::Secure)) && last.progress.is_empty();
        let state_fits =
            mistake.makes_progress || is_anonymous || last.progress.iter().any(needs_attention);
        if !has_problem(last) || !state_fits {
            return CellVerdict::LooksHealthy;
        }

        let mut since_listed = self
            .history
            .iter()
            .skip_while(|health| !has_problem(health));
        let names_cause = |finding: &Value| {
            let text = finding_text(finding).replace(self.name, "");
            has_kind(finding, &mistake.kinds) && contains_any(&text, &mistake.cause)
        };
        if !since_listed.all(has_problem) {
            CellVerdict::Blinks
        } else if last.findings.iter().any(names_cause) {
            CellVerdict::Cause
        } else {
            CellVerdict::Symptom
        }
    }

    /// Prints the number of problems at each poll, the last text of each, the last states and the clients' last lines.
    fn print_evidence(&self) {
        let counts = self
            .history
            .iter()
            .map(|health| health.findings.len().to_string());
        println!("  problems over time: {}", String::from_iter(counts));

        let mut printed = BTreeSet::new();
        for finding in self
            .history
            .iter()
            .rev()
            .flat_map(|health| &health.findings)
        {
            if printed.insert(finding["id"].as_str()) {
                println!(
                    "  {}: {}",
                    finding["kind"],
                    finding_text(finding).replace(self.name, "@")
                );
            }
        }
        for progress in &self.history.last().unwrap().progress {
            let fields = ["application", "direction", "state", "label"];
            println!(
                "  {}",
                fields
                    .map(|field| progress[field].as_str().unwrap_or("-"))
                    .join(", ")
            );
        }
        for line in self.clients.iter().filter_map(RunningClient::last_line) {
            println!("  client: {line}");
        }
        for client in self.clients.iter().filter(|client| client.has_exited()) {
            println!("  client: process {} has exited", client.process_id());
        }
    }
}

/// Returns a verdict for each mistake, in the table's order.
fn run_library(
    library: &str,
    foreign_settings: &str,
    table: &BTreeMap<String, MistakeCase>,
) -> Vec<CellVerdict> {
    install::home(library);
    let settings = ["auto.create.topics.enable=false"];
    let klar = &ClusterUnderTest::start(&format!("mistakes-{library}"), 1, &settings);
    ctl(klar, "acls on");

    let mut runs = Vec::new();
    for batch in Vec::from_iter(table).chunks(STARTED_AT_ONCE) {
        thread::scope(|scope| {
            let starting = Vec::from_iter(batch.iter().map(|&(name, mistake)| {
                let thread = thread::Builder::new().name(format!("{library} {name}"));
                let start = move || MistakeRun::start(klar, library, name, mistake);
                thread.spawn_scoped(scope, start).unwrap()
            }));
            runs.extend(starting.into_iter().map(|thread| thread.join().unwrap()));
        });
    }

    let started = Instant::now();
    while started.elapsed() < WATCH_TIME {
        thread::sleep(POLL_INTERVAL);
        let health = PrintedHealth::of(klar);
        runs.iter_mut().for_each(|run| run.observe(&health));
    }

    Vec::from_iter(runs.iter().map(|run| {
        let verdict = run.verdict(library, foreign_settings);
        println!("{library} {}: {verdict:?}", run.name);
        run.print_evidence();
        verdict
    }))
}

#[test]
fn none_looks_healthy_and_four_in_five_get_their_cause() {
    let text = fs::read_to_string(install::drivers().join("../mistakes.toml")).unwrap();
    let selection = std::env::var("KLAR_TEST_CELLS").unwrap_or_default();

    let mut rows = BTreeMap::<String, [Option<CellVerdict>; LIBRARIES.len()]>::new();
    for (column, (library, foreign_settings)) in LIBRARIES.into_iter().enumerate() {
        let mut table: BTreeMap<String, MistakeCase> = toml::from_str(&text).unwrap();
        table.retain(|name, _| contains_any(&format!("{library} {name}"), &selection));
        if table.is_empty() {
            continue;
        }

        let verdicts = run_library(library, foreign_settings, &table);
        for (name, verdict) in table.into_keys().zip(verdicts) {
            rows.entry(name).or_default()[column] = Some(verdict);
        }
    }

    println!(
        "\n{:32}{}",
        "mistake",
        LIBRARIES
            .map(|(library, _)| format!("{library:14}"))
            .concat()
    );
    for (name, cells) in &rows {
        let cells = cells.map(|cell| cell.map_or("-".into(), |verdict| format!("{verdict:?}")));
        println!(
            "{name:32}{}",
            cells.map(|cell| format!("{cell:14}")).concat()
        );
    }

    let cells = Vec::from_iter(rows.into_values().flatten().flatten());
    let count = |verdict| cells.iter().filter(|cell| **cell == verdict).count();
    let causes = count(CellVerdict::Cause);
    println!("{causes} of {} get their cause", cells.len());
    assert!(!cells.is_empty(), "KLAR_TEST_CELLS selects nothing");
    assert_eq!(
        causes + count(CellVerdict::Symptom),
        cells.len(),
        "some cells fail"
    );
    assert!(causes * 5 >= cells.len() * 4, "too few get their cause");
}
