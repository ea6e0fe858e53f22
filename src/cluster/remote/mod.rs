//! A cluster that klar does not run, behind the same [`ClusterLink`] as its own.
//!
//! One thread drives a `survey` for the pictures and klar's own clients for the commands. The cluster is read-only until
//! it is unlocked, and only for a time (`lock`).

mod attachment;
mod lock;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use klar_base::ids::Time;
use klar_inspect::{ClusterSnapshot, Failure, RemoteSnapshot, RemoteState};
use klar_runtime::Clock;
use klar_source::remote::Remote;
use klar_survey::Survey;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, oneshot, watch};

use self::attachment::Attachment;
use super::callers::Callers;
use super::link::{ClusterLink, REQUESTS_QUEUED};
use super::picture::show::Show;
use super::transfers::Transfers;

/// An open remote cluster. Dropping it stops klar's clients there and closes all connections, without waiting for that.
#[derive(Debug)]
pub struct RemoteCluster {
    pub link: ClusterLink,
    _open: oneshot::Sender<()>,
}

impl RemoteCluster {
    /// Returns at once. Pictures report how connecting goes.
    ///
    /// # Errors
    /// There is no thread for it.
    pub fn open(remote: Remote) -> io::Result<RemoteCluster> {
        let now = Clock::new().now();
        let mut survey = Survey::new(now, remote.access.servers.clone());
        let (shown, pictures) = watch::channel(Arc::new(picture(&remote, &mut survey, now, None)));
        let (requests, queue) = mpsc::channel(REQUESTS_QUEUED);
        let (looking, next_command) = (Arc::default(), Arc::new(AtomicU64::new(1)));
        let show = Show::new(shown.clone(), Arc::clone(&looking));
        let callers = Callers::new(Arc::clone(&next_command));
        let transfers = Transfers::new(requests.clone());
        let (open, closed) = oneshot::channel();
        let serve = move || -> io::Result<()> {
            let runtime = Builder::new_current_thread()
                .enable_all()
                .build_local(LocalOptions::default())?;
            let (attachment, events) = Attachment::new(remote, survey, show, callers, transfers);
            runtime.block_on(attachment.run(queue, events, closed));
            Ok(())
        };
        std::thread::Builder::new()
            .name("remote".into())
            .spawn(move || {
                let ended = catch_unwind(AssertUnwindSafe(serve));
                if let Err(error) =
                    ended.unwrap_or_else(|_| Err(io::Error::other("its thread panicked")))
                {
                    shown.send_modify(|picture| show_broken(Arc::make_mut(picture), &error));
                }
            })?;
        Ok(RemoteCluster {
            link: ClusterLink::new(requests, pictures, looking, next_command),
            _open: open,
        })
    }
}

fn picture(
    cluster: &Remote,
    survey: &mut Survey,
    now: Time,
    unlocked_until: Option<Time>,
) -> ClusterSnapshot {
    let (picture, remote) = survey.picture(now);
    let servers: Vec<String> = cluster
        .access
        .servers
        .iter()
        .map(ToString::to_string)
        .collect();
    let remote = RemoteSnapshot {
        name: cluster.name.clone(),
        marked: cluster.marked,
        security: cluster.access.security(),
        unlocked_until,
        ..remote
    };
    ClusterSnapshot {
        bootstrap: servers.join(","),
        remote: Some(remote),
        ..picture
    }
}

/// The last picture must not go on saying that klar is connected.
fn show_broken(picture: &mut ClusterSnapshot, error: &io::Error) {
    if let Some(remote) = &mut picture.remote {
        remote.unlocked_until = None;
        remote.state = RemoteState::Refused(Failure {
            name: "STOPPED".into(),
            what: format!("klar has stopped watching this cluster: {error}"),
            what_to_do: "Open it again.".into(),
        });
    }
}
