//! The command line: `klar`, `klar serve`, `klar ctl …`, `klar copy`, `klar dump FILE`, `klar sim`, and the tools of
//! Kafka's images.
//!
//! Prints what was asked for on stdout and everything else on stderr. It decides nothing about Kafka.

mod consume;
mod control;
mod copy;
mod doctor;
mod environment;
mod events;
mod files;
mod groups;
mod initial_topics;
mod interrupt;
mod options;
#[cfg(feature = "plants")]
mod plant;
mod print;
mod produce;
mod serve;
mod sim;
mod start_files;
mod tools;
mod transactions;
mod transfer;
#[cfg(feature = "window")]
mod window;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use klar_storage::DumpError;
use options::Options;
use print::Plain;
use tracing_subscriber::EnvFilter;

/// A Kafka cluster you can see through.
#[derive(Debug, Parser)]
#[command(name = "klar", version, about, max_term_width = 100)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// Begin with this experiment, by its name or its number
    #[cfg(feature = "window")]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["replay", "connect", "config"])]
    lesson: Option<String>,
    /// Open another cluster in the window, by its brokers' addresses or its saved name
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "replay")]
    connect: Option<String>,
    /// Open another cluster with this client.properties or kcat file, for TLS and SASL
    #[arg(long, value_name = "FILE", conflicts_with = "replay")]
    config: Option<PathBuf>,
    /// Show the last minutes of another klar, as its window saved them; starts no broker
    #[arg(long, value_name = "FILE", conflicts_with_all = ["data_dir", "ephemeral", "brokers", "port", "listen", "advertise", "durability", "settings", "start"])]
    replay: Option<PathBuf>,
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Run without a window; prints one JSON line when clients can connect
    Serve,
    /// Talk to the klar that runs on a data directory
    #[command(subcommand)]
    Ctl(control::Ctl),
    /// Copy topics, or a slice of their records, from one cluster to another
    Copy(Box<copy::CopyArguments>),
    /// Print a segment, index, snapshot or checkpoint file
    Dump {
        /// The file, such as DATA_DIR/broker-1/orders-0/00000000000000000000.log
        file: PathBuf,
    },
    /// Try seeds in the simulator, or run a kept schedule again
    Sim(sim::Sim),
    #[cfg(feature = "plants")]
    Plant(plant::Plants),
}

/// Options that are about starting klar. The rest, `--data-dir`, says which one is meant.
const START_OPTIONS: &[&str] = &[
    "ephemeral",
    "brokers",
    "port",
    "listen",
    "advertise",
    "durability",
    "settings",
    "start",
];

/// What starts nothing, and whether `--data-dir` says something to it.
const OTHER_VERBS: &[(&str, bool)] = &[
    ("ctl", true),
    ("copy", true),
    ("dump", false),
    ("sim", false),
    ("plant", false),
];

impl Arguments {
    fn opens_another(&self) -> bool {
        self.connect.is_some() || self.config.is_some()
    }

    /// The command line with the help of each verb cut to the options that are about it.
    fn told() -> Command {
        let mut command = Arguments::command();
        // Options of the whole program reach the verbs only then.
        command.build();
        for (verb, has_directory) in OTHER_VERBS {
            if command.find_subcommand(verb).is_some() {
                let hidden = (!has_directory).then_some("data_dir");
                let hidden: Vec<&str> = START_OPTIONS.iter().copied().chain(hidden).collect();
                command = command.mut_subcommand(verb, |verb| without(verb, &hidden));
            }
        }
        command
    }

    /// Reads a command line. Options of the start are refused where nothing is started, rather than ignored.
    fn read(
        line: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Arguments, clap::Error> {
        let matches = Arguments::told().try_get_matches_from(line)?;
        let arguments = Arguments::from_arg_matches(&matches)?;
        if arguments.replay.is_some() && arguments.verb.is_some() {
            let why = "--replay opens a window on a file, so no command goes with it";
            return Err(Arguments::command().error(ErrorKind::ArgumentConflict, why));
        }
        if arguments.opens_another() && arguments.verb.is_some() {
            let why = "--connect and --config open a window, so no command goes with them";
            return Err(Arguments::command().error(ErrorKind::ArgumentConflict, why));
        }
        let starts = matches!(arguments.verb, None | Some(Verb::Serve));
        let given = |option: &&&str| matches.value_source(option) == Some(ValueSource::CommandLine);
        #[cfg(feature = "window")]
        if arguments.lesson.is_some() && arguments.verb.is_some() {
            let why = "--lesson is for the window; this has none";
            return Err(Arguments::command().error(ErrorKind::ArgumentConflict, why));
        }
        match START_OPTIONS.iter().find(given) {
            Some(option) if !starts => {
                let option = option.replace("settings", "set");
                let why = format!("--{option} is for starting klar; this takes only --data-dir");
                Err(Arguments::command().error(ErrorKind::ArgumentConflict, why))
            }
            _ => Ok(arguments),
        }
    }
}

/// Every command and option of klar with its help. The manual's tables are written from it.
pub fn grammar() -> Command {
    Arguments::told()
}

/// A command whose help leaves some options out, as does that of its subcommands.
fn without(command: Command, hidden: &[&str]) -> Command {
    let below: Vec<String> = command
        .get_subcommands()
        .map(|c| c.get_name().to_owned())
        .collect();
    let command = below.iter().fold(command, |command, name| {
        command.mut_subcommand(name, |below| without(below, hidden))
    });
    command.mut_args(|arg| {
        if hidden.contains(&arg.get_id().as_str()) {
            arg.hide(true)
        } else {
            arg
        }
    })
}

/// Runs what the arguments ask for.
pub fn main() -> ExitCode {
    let line: Vec<OsString> = std::env::args_os().collect();
    if let Some(code) = tools::run(&line) {
        return code;
    }
    let arguments = Arguments::read(line).unwrap_or_else(|error| error.exit());
    write_logs_to_stderr();
    match arguments.verb {
        Some(Verb::Serve) => serve::run(&arguments.options),
        Some(Verb::Ctl(ctl)) => control::run(&arguments.options, ctl),
        Some(Verb::Copy(copy)) => copy::run(&arguments.options, &copy),
        Some(Verb::Dump { file }) => dump(&file),
        Some(Verb::Sim(arguments)) => sim::run(&arguments),
        #[cfg(feature = "plants")]
        Some(Verb::Plant(arguments)) => plant::run(&arguments),
        None => match &arguments.replay {
            Some(file) => replay(file),
            None => open_window(&arguments),
        },
    }
}

#[cfg(feature = "window")]
fn open_window(arguments: &Arguments) -> ExitCode {
    if arguments.opens_another() {
        let (connect, config) = (arguments.connect.as_deref(), arguments.config.as_deref());
        return window::connect(&arguments.options, connect, config);
    }
    window::run(&arguments.options, arguments.lesson.as_deref())
}

#[cfg(feature = "window")]
fn replay(file: &std::path::Path) -> ExitCode {
    window::replay(file)
}

#[cfg(not(feature = "window"))]
fn replay(_: &std::path::Path) -> ExitCode {
    eprintln!("klar: this build has no window, which --replay needs.");
    ExitCode::FAILURE
}

#[cfg(not(feature = "window"))]
fn open_window(arguments: &Arguments) -> ExitCode {
    if arguments.opens_another() {
        eprintln!("klar: this build has no window, which --connect and --config need.");
        return ExitCode::FAILURE;
    }
    eprintln!("klar: this build has no window, so it serves without one.");
    serve::run(&arguments.options)
}

fn dump(file: &std::path::Path) -> ExitCode {
    let mut stdout = Plain::new(std::io::BufWriter::new(std::io::stdout().lock()));
    let dumped = klar_storage::dump(file, &mut stdout);
    let dumped = dumped.and_then(|()| Ok(std::io::Write::flush(&mut stdout)?));
    match dumped {
        Ok(()) => ExitCode::SUCCESS,
        // A reader that has seen enough (`| head`) is no error.
        Err(DumpError::Print(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("klar: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Logs go to stderr, filtered by `KLAR_LOG` (such as `debug` or `klar_runtime=trace`). What libraries log of the
/// desktop and of directories they look into is for who asks for it.
fn write_logs_to_stderr() {
    let filter =
        EnvFilter::try_from_env("KLAR_LOG").unwrap_or_else(|_| EnvFilter::new("klar=info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_target(false)
        .with_ansi(klar_system::shows_colours())
        .init();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arguments_are_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn options_are_taken_before_and_after_the_verb() {
        for line in [
            ["klar", "--port", "0", "serve"],
            ["klar", "serve", "--port", "0"],
        ] {
            let arguments = Arguments::read(line).unwrap();
            assert_eq!(arguments.options.port, Some(0));
        }
    }

    #[test]
    fn replicas_are_moved_to_brokers_whose_number_is_no_option() {
        let line = ["klar", "ctl", "move", "a-b-0", "1,2,4"];
        let Some(Verb::Ctl(control::Ctl::Move { partition, to })) =
            Arguments::read(line).unwrap().verb
        else {
            panic!("another verb");
        };
        assert_eq!((partition.0.as_str(), partition.1.0), ("a-b", 0));
        assert_eq!(to.iter().map(|id| id.0).collect::<Vec<_>>(), [1, 2, 4]);
    }

    #[cfg(feature = "window")]
    #[test]
    fn an_experiment_is_refused_where_there_is_no_window() {
        assert!(Arguments::read(["klar", "--ephemeral", "--lesson", "5"]).is_ok());
        let error = Arguments::read(["klar", "--lesson", "5", "serve"]).unwrap_err();
        assert!(error.to_string().contains("--lesson"), "{error}");
    }

    #[test]
    fn options_of_the_start_are_refused_where_nothing_is_started() {
        let error = Arguments::read(["klar", "ctl", "--ephemeral", "stop"]).unwrap_err();
        assert!(error.to_string().contains("--ephemeral"), "{error}");
        Arguments::read(["klar", "ctl", "--data-dir", "/d", "stop"]).unwrap();
    }

    #[test]
    fn a_recording_is_shown_without_a_cluster_and_without_a_command() {
        let arguments = Arguments::read(["klar", "--replay", "a.klar"]).unwrap();
        assert_eq!(arguments.replay, Some("a.klar".into()));
        for line in [
            &["klar", "--replay", "a.klar", "serve"][..],
            &["klar", "--replay", "a.klar", "--port", "0"],
        ] {
            let error = Arguments::read(line).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ArgumentConflict, "{error}");
        }
    }

    #[test]
    fn help_tells_of_what_is_about_the_verb() {
        let help = |line: &[&str]| Arguments::read(line).unwrap_err().to_string();
        let sim = help(&["klar", "sim", "--help"]);
        assert!(sim.contains("--seeds") && !sim.contains("--port"), "{sim}");
        assert!(!sim.contains("--data-dir"), "{sim}");
        for profile in klar_sim::PROFILES {
            assert!(sim.contains(profile.name), "{}", profile.name);
        }
        let kill = help(&["klar", "ctl", "kill", "--help"]);
        assert!(kill.contains("--data-dir") && !kill.contains("--ephemeral"));
        assert!(help(&["klar", "serve", "--help"]).contains("--port"));
    }

    #[test]
    fn too_many_brokers_are_refused_with_their_number() {
        let error = Arguments::read(["klar", "--brokers", "11"]).unwrap_err();
        assert!(error.to_string().contains("1..=10"), "{error}");
    }
}
