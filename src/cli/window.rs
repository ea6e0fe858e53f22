//! `klar`: the cluster with its window, or without one where no window can open; a window on another cluster or a recording.

use std::path::Path;
use std::process::ExitCode;

use klar_access::Profile;
use klar_app::{RunError, Saved, WindowOptions};
use klar_cluster::sources::{LiveSource, REMOTE_BACKEND};
use klar_cluster::{Cluster, PortChoice};
use klar_source::recorded::RecordedSource;
use klar_source::recording::Recording;
use klar_system::leave_own_console;

use super::options::Options;
use super::serve;

/// Where this program says why no window opened.
#[derive(Clone, Copy)]
struct Complaints {
    /// Nobody sees stderr: klar was clicked on.
    unread: bool,
}

impl Complaints {
    fn say(self, why: &str) {
        eprintln!("klar: {why}");
        if self.unread {
            klar_app::desktop::message::show(why);
        }
    }
}

/// Opens the window on what another one saved.
pub fn replay(file: &Path) -> ExitCode {
    let unread = leave_own_console();
    let shown = Recording::open(file).map_err(|error| format!("{}: {error}", file.display()));
    let shown = shown.and_then(|recording| {
        let last = recording.picture(recording.len().saturating_sub(1));
        let source = RecordedSource::new(last.unwrap_or_default());
        let options = WindowOptions {
            recording: Some(recording),
            ..WindowOptions::for_this_user()
        };
        klar_app::run(Box::new(source), REMOTE_BACKEND, options).map_err(|error| error.to_string())
    });
    match shown {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            Complaints { unread }.say(&error);
            ExitCode::FAILURE
        }
    }
}

/// Opens the window; where none can open, says why and serves. An experiment needs a window, and without one fails.
pub fn run(options: &Options, lesson: Option<&str>) -> ExitCode {
    let unread = leave_own_console();
    let complaints = Complaints { unread };
    let lesson = match lesson.map(klar_app::state::lessons::find).transpose() {
        Ok(lesson) => lesson,
        Err(error) => {
            complaints.say(&error);
            return ExitCode::FAILURE;
        }
    };
    if !klar_app::desktop::run::has_display() {
        if lesson.is_some() {
            eprintln!(
                "klar: {}, and an experiment needs a window.",
                RunError::NoDisplay
            );
            return ExitCode::FAILURE;
        }
        eprintln!("klar: {}. Serving without a window.", RunError::NoDisplay);
        return serve::run(options);
    }
    let cluster = match serve::start(options, true) {
        Ok(cluster) => cluster,
        Err(error) => {
            complaints.say(&error);
            return ExitCode::FAILURE;
        }
    };
    let options_of_window = WindowOptions {
        lesson,
        ..WindowOptions::for_this_user()
    };
    match show(&cluster, options, options_of_window) {
        Ok(()) => cluster.link.stop("the window was closed"),
        // Nobody would know that it serves, nor how to stop it.
        Err(error) if lesson.is_some() || unread => {
            complaints.say(&error.to_string());
            cluster.link.stop("its window did not open");
            serve::finish(cluster);
            return ExitCode::FAILURE;
        }
        Err(error) => {
            eprintln!(
                "klar: {error}. Serving on {} without a window.",
                cluster.facts.bootstrap
            );
            return serve::fill_and_finish(options, cluster);
        }
    }
    serve::finish(cluster)
}

/// Opens the window on another cluster, with klar's own beside it.
pub fn connect(options: &Options, address: Option<&str>, config: Option<&Path>) -> ExitCode {
    let unread = leave_own_console();
    let profile = Profile {
        connect: address.unwrap_or_default().to_owned(),
        file: config.map(|file| std::path::absolute(file).unwrap_or_else(|_| file.to_owned())),
        ..Profile::default()
    };
    show_another(options, profile).unwrap_or_else(|error| {
        Complaints { unread }.say(&error);
        ExitCode::FAILURE
    })
}

fn show_another(options: &Options, profile: Profile) -> Result<ExitCode, String> {
    let mut window = WindowOptions::for_this_user();
    let other = Saved::beside(window.settings.as_deref()).meant_by(profile);
    let access = match other.profile.access(&Default::default()) {
        Ok(access) => Some(access),
        // The window looks in the keyring, or asks.
        Err(error) if error.wants.is_some() => None,
        Err(error) => return Err(error.sentence),
    };
    if !klar_app::desktop::run::has_display() {
        let why = RunError::NoDisplay;
        return Err(format!("{why}, and --connect and --config need a window."));
    }
    window.connect = Some((other, access));
    window.remote_journal_dir = options.directory().ok().filter(|_| !options.ephemeral);
    let cluster = start_aside(options)?;
    let shown = show(&cluster, options, window);
    cluster.link.stop("the window was closed");
    let code = serve::finish(cluster);
    shown.map(|()| code).map_err(|error| error.to_string())
}

/// Starts klar's own cluster where it is in nobody's way. It takes any free ports, because 9092 may belong to a Kafka that
/// is restarting. Unless `--data-dir` names a directory it is temporary, so that another klar can start on the default one.
fn start_aside(options: &Options) -> Result<Cluster, String> {
    let mut options = options.clone();
    if options.data_dir.is_none() && !options.ephemeral {
        options.ephemeral = true;
        tracing::info!("this window's own cluster is temporary; --data-dir keeps it");
    }
    serve::start_on(&options, true, PortChoice::Temporary)
}

/// Returns when the window is closed.
fn show(cluster: &Cluster, options: &Options, mut window: WindowOptions) -> Result<(), RunError> {
    // A signal or `ctl stop` ends the program while this thread is inside the window's loop.
    cluster.exit_when_stopped();
    // The window opens at once and shows how the start file gets on.
    let apply = options.apply_start().ok().flatten();
    window.awaited = apply.and_then(|command| cluster.link.send(command));
    window.data_dir = Some(cluster.facts.dir.clone());
    let source = LiveSource::new(cluster.link.clone());
    klar_app::run(Box::new(source), REMOTE_BACKEND, window)
        .inspect_err(|_| cluster.return_when_stopped())
}
