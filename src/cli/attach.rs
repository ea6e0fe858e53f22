//! `klar attach`: lists this user's running clusters, or chooses one for the window.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use klar_cluster::discovery::{RunningCluster, running_clusters};
use klar_model::one_line;

#[cfg(feature = "window")]
use super::attached_window::{attach_through, attach_to};
use super::control_client::is_running_on;
use super::options::GlobalOptions;
use super::print::print_table;

#[derive(Debug, clap::Args)]
pub struct AttachArguments {
    /// The cluster's process id, data directory or a broker's port; without it, the running clusters are listed
    #[arg(value_name = "PID|DIR|PORT", conflicts_with_all = ["relay", "data_dir"])]
    cluster: Option<PathBuf>,
    /// A command that runs `klar ctl stream` elsewhere, such as `docker exec -i NAME klar ctl stream`
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "data_dir")]
    relay: Vec<OsString>,
    /// File of the window's saved filters and records [default: klar-saved.json of the current project, or else of the user]
    #[arg(long, value_name = "FILE")]
    saved: Option<PathBuf>,
}

pub fn run(options: &GlobalOptions, arguments: &AttachArguments) -> ExitCode {
    let saved = arguments.saved.as_deref();
    let result = match (&arguments.relay[..], &arguments.cluster, &options.data_dir) {
        ([program, rest @ ..], _, _) => attach_through(program, rest, saved),
        ([], None, None) => list(),
        ([], Some(wanted), _) | ([], None, Some(wanted)) => {
            find(wanted, &running_clusters()).and_then(|dir| attach_to(&dir, saved))
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("klar: {}", one_line(&error));
            ExitCode::FAILURE
        }
    }
}

#[cfg(not(feature = "window"))]
const NO_WINDOW: &str = "this build has no window, which attaching needs";

#[cfg(not(feature = "window"))]
fn attach_through(_: &OsString, _: &[OsString], _: Option<&Path>) -> Result<(), String> {
    Err(NO_WINDOW.into())
}

#[cfg(not(feature = "window"))]
fn attach_to(_: &Path, _: Option<&Path>) -> Result<(), String> {
    Err(NO_WINDOW.into())
}

fn list() -> Result<(), String> {
    let clusters = running_clusters();
    if clusters.is_empty() {
        eprintln!("klar: no cluster of this user is running.");
        return Ok(());
    }
    let rows = clusters.into_iter().map(|one| {
        let dir = one.data_dir.display().to_string();
        vec![one.pid.to_string(), one.bootstrap, one.version, dir]
    });
    print_table(&["PID", "BOOTSTRAP", "VERSION", "DIRECTORY"], rows)
        .map_err(|error| error.to_string())?;
    eprintln!("klar: open one with `klar attach PID`, or by its directory or port.");
    Ok(())
}

/// The data directory of the cluster with this directory, process id or port.
fn find(wanted: &Path, running: &[RunningCluster]) -> Result<PathBuf, String> {
    if is_running_on(wanted) {
        return Ok(wanted.to_owned());
    }
    let wanted = wanted.display().to_string();
    let port = format!(":{wanted}");
    let is_wanted = |one: &&RunningCluster| {
        let mut addresses = one.bootstrap.split(',');
        one.pid.to_string() == wanted
            || addresses.any(|address| address.ends_with(&port) || address == wanted)
    };
    match running.iter().filter(is_wanted).collect::<Vec<_>>()[..] {
        [one] => Ok(one.data_dir.clone()),
        [] => Err(format!(
            "no running cluster has the process id, directory or port {wanted}; `klar attach` lists them"
        )),
        _ => Err(format!(
            "several clusters match {wanted}; name one by its directory, which `klar attach` lists"
        )),
    }
}
