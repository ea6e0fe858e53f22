//! `klar serve`: the cluster without a window.

use std::io::Write as _;
use std::process::ExitCode;

use klar_cluster::{Cluster, ClusterEnd, PortChoice, going_down};
use klar_inspect::{one_line, open_to_others};
use klar_system::shows_colours;
use serde::Serialize;

use super::initial_topics;
use super::options::Options;

/// Exit code when a broker crashed, as sysexits calls an internal error.
const CRASHED: u8 = 70;

/// The one line on stdout that says clients can connect.
#[derive(Debug, Serialize)]
struct ReadyLine<'a> {
    ready: bool,
    bootstrap: &'a str,
    cluster_id: &'a str,
    data_dir: String,
    pid: u32,
}

/// Serves until told to stop.
pub fn run(options: &Options) -> ExitCode {
    match start(options, false) {
        Ok(cluster) => fill_and_finish(options, cluster),
        Err(error) => fail(&error),
    }
}

fn fail(error: &str) -> ExitCode {
    eprintln!("klar: {}", one_line(error));
    ExitCode::FAILURE
}

/// Applies the start file, prints the ready line, and waits for the end.
pub fn fill_and_finish(options: &Options, cluster: Cluster) -> ExitCode {
    match fill(options, &cluster) {
        Ok(true) => {
            print_ready(&cluster);
            log_as_kafka(&cluster);
        }
        Ok(false) => {}
        Err(error) => {
            cluster.link.stop("its start file could not be applied");
            cluster.wait();
            return fail(&error);
        }
    }
    finish(cluster)
}

/// Applies the start file, if there is one. False if klar was stopped meanwhile.
fn fill(options: &Options, cluster: &Cluster) -> Result<bool, String> {
    let Some(command) = options.apply_start()? else {
        return Ok(true);
    };
    match cluster.link.run(command) {
        Ok(done) => {
            tracing::info!("{}", one_line(&done.sentence));
            Ok(true)
        }
        Err(failure) if failure == going_down() => Ok(false),
        Err(failure) => Err(format!("{}: {}", failure.name, failure.sentence())),
    }
}

/// Starts the cluster the options describe. With a window a crashed broker stays to be looked at.
pub fn start(options: &Options, has_window: bool) -> Result<Cluster, String> {
    start_on(options, has_window, PortChoice::Last)
}

/// The same, with the ports to take unless `--port` names one.
pub fn start_on(options: &Options, has_window: bool, ports: PortChoice) -> Result<Cluster, String> {
    let mut request = options.cluster()?;
    request.config.stay_after_crash = has_window;
    let ports = options.port.map_or(ports, |_| PortChoice::Configured);
    let started = Cluster::start_with(request.config, ports, &request.extras);
    let cluster = started.map_err(|error| error.to_string())?;
    // Who reads that klar is ready may stop it at once.
    cluster.stop_on_signals();
    if let Some(open) = open_to_others(&cluster.link.latest().listeners) {
        warn_in_red(&format!(
            "klar: open to other machines: {open}. There is no password: whoever reaches that can read, write and delete everything."
        ));
    }
    initial_topics::create(&cluster, request.topics)?;
    Ok(cluster)
}

/// Says something on stderr, in red on a terminal.
fn warn_in_red(sentence: &str) {
    // Listeners have the names that a start file gives them.
    let sentence = one_line(sentence);
    let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    if shows_colours() && !plain {
        eprintln!("\x1b[31m{sentence}\x1b[0m")
    } else {
        eprintln!("{sentence}")
    }
}

/// Waits for the end and says how it was.
pub fn finish(cluster: Cluster) -> ExitCode {
    match cluster.wait() {
        ClusterEnd::Stopped => ExitCode::SUCCESS,
        ClusterEnd::Crashed { message } => {
            eprintln!("klar: the broker crashed: {message}");
            ExitCode::from(CRASHED)
        }
    }
}

fn print_ready(cluster: &Cluster) {
    let facts = &cluster.facts;
    let line = ReadyLine {
        ready: true,
        bootstrap: &facts.bootstrap,
        cluster_id: &facts.cluster_id,
        data_dir: facts.dir.display().to_string(),
        pid: std::process::id(),
    };
    let mut stdout = std::io::stdout().lock();
    let printed = serde_json::to_writer(&mut stdout, &line)
        .map_err(std::io::Error::from)
        .and_then(|()| writeln!(stdout))
        .and_then(|()| stdout.flush());
    if let Err(error) = printed {
        tracing::warn!("the ready line found no reader: {error}");
    }
}

/// Logs what Kafka logs once it serves. Programs that start Kafka's container images wait for one of these lines, so
/// klar's image has `KLAR_LOG` ask for `kafka`; elsewhere nobody sees them.
fn log_as_kafka(cluster: &Cluster) {
    let snapshot = cluster.link.latest();
    let id = snapshot.brokers.first().map_or(1, |broker| broker.id.0);
    tracing::info!(target: "kafka", "[BrokerLifecycleManager id={id}] Transitioning from RECOVERY to RUNNING");
    tracing::info!(target: "kafka", "[KafkaServer id={id}] started");
    tracing::info!(target: "kafka", "Kafka Server started");
}
