//! `klar` without a subcommand: runs the cluster with its window, or headless if no window can open. Also opens a
//! window on a remote cluster, a recording or a check.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use klar_app::{SavedClusters, WindowOpenError, WindowOptions, run_with_quit_handler};
use klar_cluster::sources::LiveSource;
use klar_cluster::{Cluster, PortChoice, StartError};
use klar_connection::ConnectionProfile;
use klar_copy::REMOTE_BACKEND;
use klar_lessons::{Lesson, MAX_LESSON_BYTES};
use klar_os::leave_own_console;
use klar_source::recorded::RecordedSource;
use klar_source::recording::SnapshotRecording;

use super::attached_window;
use super::control_client::is_running_on;
use super::error::with_data_dir;
use super::options::GlobalOptions;
use super::serve::{self, LaunchError};

const INTERRUPT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a start waits for another klar that is starting or stopping on its data directory.
const LOCKED_DIR_TIMEOUT: Duration = Duration::from_secs(30);
const LOCKED_DIR_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long Cmd-Q holds the main thread. As after Ctrl-C, another thread ends the process once the cluster has stopped.
const QUIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Reports why no window opened: on stderr, and in a message box if nobody sees stderr.
#[derive(Clone, Copy)]
pub struct StartupErrorReporter {
    /// Nobody sees stderr, because klar was started by a click.
    stderr_is_hidden: bool,
}

impl StartupErrorReporter {
    /// Also closes a console that was opened only for klar.
    pub fn new(from_desktop: bool) -> StartupErrorReporter {
        // The macOS bundle cannot pass an option, so its Info.plist sets this variable.
        let from_bundle = std::env::var_os("KLAR_FROM_BUNDLE").is_some();
        let stderr_is_hidden = leave_own_console() || from_desktop || from_bundle;
        StartupErrorReporter { stderr_is_hidden }
    }

    fn report(self, why: &str) {
        eprintln!("klar: {why}");
        if self.stderr_is_hidden {
            klar_app::desktop::message::show(why);
        }
    }
}

/// Opens the window on a recording.
pub fn replay(file: &Path, reporter: StartupErrorReporter) -> ExitCode {
    let shown =
        SnapshotRecording::open(file).map_err(|error| format!("{}: {error}", file.display()));
    let shown = shown.and_then(|recording| {
        let last = recording.snapshot(recording.len().saturating_sub(1));
        let source = RecordedSource::new(last.unwrap_or_default());
        let options = WindowOptions {
            recording: Some(recording),
            ..WindowOptions::for_this_user(None)
        };
        klar_app::run(Box::new(source), REMOTE_BACKEND, options).map_err(|error| error.to_string())
    });
    match shown {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            reporter.report(&error);
            ExitCode::FAILURE
        }
    }
}

/// The built-in lesson with this name or number, or else the lesson in this file.
fn find_lesson(wanted: &str) -> Result<Arc<Lesson>, String> {
    let path = Path::new(wanted);
    match klar_app::features::lessons::state::find(wanted) {
        Err(_) if path.exists() || wanted.ends_with(".toml") => {}
        built_in => return built_in,
    }
    let mut bytes = Vec::new();
    let limit = MAX_LESSON_BYTES as u64 + 1;
    let read =
        klar_os::open_regular(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| format!("cannot read {wanted}: {error}"))?;
    let check_start_file = |text| {
        let name = wanted.to_owned();
        let checked = klar_start_file::StartFile::read(&klar_model::StartFrom::Text { name, text });
        checked.map(drop).map_err(|failure| failure.what)
    };
    Lesson::from_file(path, &bytes, check_start_file).map(Arc::new)
}

/// Opens the window. If none can open, says why and serves without one, unless a lesson was requested, which then
/// fails.
pub fn run(
    options: &GlobalOptions,
    lesson: Option<&str>,
    reporter: StartupErrorReporter,
) -> ExitCode {
    let lesson = match lesson.map(find_lesson).transpose() {
        Ok(lesson) => lesson,
        Err(error) => {
            reporter.report(&error);
            return ExitCode::FAILURE;
        }
    };
    if !klar_app::desktop::run::has_display() {
        if lesson.is_some() {
            eprintln!(
                "klar: {}, and an experiment needs a window.",
                WindowOpenError::NoDisplay
            );
            return ExitCode::FAILURE;
        }
        eprintln!(
            "klar: {}. Serving without a window.",
            WindowOpenError::NoDisplay
        );
        return serve::run(options);
    }
    let window_options = WindowOptions {
        lesson: lesson.clone(),
        ..WindowOptions::for_this_user(options.saved.as_deref())
    };
    let cluster = match start_unless_running(options) {
        Ok(DataDirCluster::Started(cluster)) => *cluster,
        Ok(DataDirCluster::AlreadyRunning(dir)) => {
            let shown = attach_instead(&dir, options, window_options);
            let shown = shown.inspect_err(|error| reporter.report(error));
            return shown.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
        }
        Err(error) => {
            reporter.report(&error.to_string());
            return ExitCode::FAILURE;
        }
    };
    match show(&cluster, options, window_options) {
        Ok(()) => cluster.link.stop("the window was closed"),
        // Without a visible console, nobody would know that klar is serving or how to stop it.
        Err(error) if lesson.is_some() || reporter.stderr_is_hidden => {
            cluster.link.stop("it has no window");
            // The start has failed, however the cluster stops.
            let _ = serve::wait_for_exit(cluster);
            reporter.report(&error.to_string());
            return ExitCode::FAILURE;
        }
        Err(error) => {
            eprintln!(
                "klar: {error}. Serving on {} without a window.",
                cluster.facts.bootstrap
            );
            // Applying the start file again would bring back what the user has deleted in the window.
            let mut options = options.clone();
            if matches!(error, WindowOpenError::Lost(_)) {
                options.start = None;
            }
            return serve::serve_until_stopped(&options, cluster);
        }
    }
    serve::wait_for_exit(cluster)
}

/// The cluster on the data directory that the options name.
enum DataDirCluster {
    Started(Box<Cluster>),
    AlreadyRunning(PathBuf),
}

/// Another klar holds the directory's lock for a while before and after it accepts windows, as after a double click. This
/// waits until it either runs or has exited.
fn start_unless_running(options: &GlobalOptions) -> Result<DataDirCluster, LaunchError> {
    let dir = options.directory().ok().filter(|_| !options.ephemeral);
    let deadline = Instant::now() + LOCKED_DIR_TIMEOUT;
    let mut is_waiting = false;

    loop {
        if let Some(dir) = dir.clone().filter(|dir| is_running_on(dir)) {
            return Ok(DataDirCluster::AlreadyRunning(dir));
        }
        match serve::start(options, true) {
            Err(LaunchError::Cluster(StartError::InUse { .. })) if Instant::now() < deadline => {
                if !std::mem::replace(&mut is_waiting, true) {
                    eprintln!("klar: waiting for another klar that is using this data directory.");
                }
                std::thread::sleep(LOCKED_DIR_POLL_INTERVAL);
            }
            started => return Ok(DataDirCluster::Started(Box::new(started?))),
        }
    }
}

fn attach_instead(
    dir: &Path,
    options: &GlobalOptions,
    mut window: WindowOptions,
) -> Result<(), String> {
    eprintln!("klar: attaching to the klar that is running on this data directory.");
    window.notice = attached_window::ignored_options_notice(options);
    if let Some(notice) = &window.notice {
        let sentence = with_data_dir(&notice.sentence(), options.data_dir.as_deref());
        eprintln!("klar: {sentence}");
    }

    attached_window::attach_with(dir, window)
}

/// Opens the window on another cluster, with klar's own beside it.
pub fn connect(
    options: &GlobalOptions,
    address: Option<&str>,
    config: Option<&Path>,
    reporter: StartupErrorReporter,
) -> ExitCode {
    let profile = ConnectionProfile {
        connect: address.unwrap_or_default().to_owned(),
        file: config.map(|file| std::path::absolute(file).unwrap_or_else(|_| file.to_owned())),
        ..ConnectionProfile::default()
    };
    show_remote(options, profile).unwrap_or_else(|error| {
        reporter.report(&error);
        ExitCode::FAILURE
    })
}

fn show_remote(options: &GlobalOptions, profile: ConnectionProfile) -> Result<ExitCode, String> {
    let mut window = WindowOptions::for_this_user(options.saved.as_deref());
    let other = SavedClusters::load_beside(window.settings.as_deref()).resolve(profile);
    let access = match other.profile.access(&Default::default()) {
        Ok(access) => Some(access),
        // The window looks in the keyring, or asks.
        Err(error) if error.missing_password.is_some() => None,
        Err(error) => return Err(error.sentence),
    };
    if !klar_app::desktop::run::has_display() {
        let why = WindowOpenError::NoDisplay;
        return Err(format!("{why}, and --connect and --config need a window."));
    }
    window.connect = Some((other, access));
    window.remote_journal_dir = options.directory().ok().filter(|_| !options.ephemeral);
    let (cluster, options) = start_local_cluster(options)?;
    let shown = show(&cluster, &options, window);
    cluster.link.stop("the window was closed");
    let code = serve::wait_for_exit(cluster);
    shown.map(|()| code).map_err(|error| error.to_string())
}

/// Starts the local cluster so that it conflicts with nothing. It takes any free ports, because 9092 may belong to a
/// Kafka that is restarting. Unless `--data-dir` names a directory it is temporary, so that another klar can start on
/// the default one. Also returns the options that it was started with.
fn start_local_cluster(options: &GlobalOptions) -> Result<(Cluster, GlobalOptions), String> {
    let mut options = options.clone();
    if options.data_dir.is_none() && !options.ephemeral {
        options.ephemeral = true;
        tracing::info!("this window's own cluster is temporary; --data-dir keeps it");
    }
    let started = serve::start_on(&options, true, PortChoice::Temporary);
    Ok((started.map_err(|error| error.to_string())?, options))
}

/// Returns when the window is closed.
fn show(
    cluster: &Cluster,
    options: &GlobalOptions,
    mut window: WindowOptions,
) -> Result<(), WindowOpenError> {
    // A signal or `ctl stop` ends the program while this thread is inside the window's loop.
    cluster.exit_when_stopped();
    // The window opens at once and shows the start file's progress.
    let apply = options.apply_start().ok().flatten();
    window.pending_command = apply.and_then(|command| cluster.link.send(command));
    cluster.link.finish_startup();
    window.data_dir = Some(cluster.facts.dir.clone());
    window.title = if options.ephemeral {
        Some("Temporary cluster".into())
    } else {
        attached_window::title_for_data_dir(&cluster.facts.dir)
    };

    let source = LiveSource::new(cluster.link.clone());
    let on_quit = || {
        cluster.link.stop("the application was quit");
        std::thread::sleep(QUIT_TIMEOUT);
    };
    run_with_quit_handler(Box::new(source), REMOTE_BACKEND, window, &on_quit)
        .inspect_err(|_| cluster.return_when_stopped())
}

/// Runs a check while the window shows its cluster, and returns the check's exit status. The window stays open after the
/// check, and closing it earlier interrupts the check.
pub fn watch_check(
    cluster: Cluster,
    interrupted: &AtomicBool,
    check: impl FnOnce(&Cluster, &AtomicBool) -> u8 + Send,
) -> u8 {
    let (source, is_closed) = (
        LiveSource::new(cluster.link.clone()),
        AtomicBool::new(false),
    );
    std::thread::scope(|scope| {
        let checker = scope.spawn(|| {
            let status = check(&cluster, interrupted);
            if !interrupted.load(Ordering::Acquire) {
                eprintln!("klar: close the window, or press Ctrl-C, to exit.");
            }
            while !interrupted.load(Ordering::Acquire) {
                std::thread::sleep(INTERRUPT_POLL_INTERVAL);
            }
            drop(cluster);
            // After Ctrl-C or Cmd-Q, the main thread is still inside the window's loop.
            if !is_closed.load(Ordering::Relaxed) {
                klar_os::exit_immediately(status.into());
            }
            status
        });
        let options = WindowOptions::for_this_user(None);
        let on_quit = || {
            interrupted.store(true, Ordering::Release);
            std::thread::sleep(QUIT_TIMEOUT);
        };
        let shown = run_with_quit_handler(Box::new(source), REMOTE_BACKEND, options, &on_quit);
        if let Err(error) = shown {
            eprintln!("klar: {error}");
        }
        is_closed.store(true, Ordering::Relaxed);
        interrupted.store(true, Ordering::Release);
        let status = checker.join();
        status.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
