//! Begins a requested stop. It first puts back a *What if…* question that a window has asked since klar started.
//!
//! The window may be hidden, in another process or gone, so a task does that from the question's file. Meanwhile the
//! commands of windows are refused, so that the question cannot go on. If the task fails, the file stays, and the next
//! window offers to put the question back.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use klar_base::ids::Time;
use klar_lessons::{StoredQuestion, WhatIfPhase, WhatIfRun};
use klar_model::{Command, CommandId};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::ClusterLoop;
use crate::command_result::CommandResult;
use crate::link::{ClusterRequest, PutBackUpdate, call, stopping_failure};

const PUT_BACK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the window's last command gets to take effect, and the window to store its result.
const LAST_COMMAND_DELAY: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct QuestionAtStop {
    /// `None` if nothing outlasts klar.
    data_dir: Option<PathBuf>,
    /// The question that a killed klar has left. The user may have built on its changes, so only a click puts it back.
    inherited: Option<StoredQuestion>,
    is_putting_back: bool,
    requests: mpsc::Sender<ClusterRequest>,
    next_command: Arc<AtomicU64>,
}

impl QuestionAtStop {
    pub fn new(
        data_dir: Option<PathBuf>,
        requests: mpsc::Sender<ClusterRequest>,
        next_command: Arc<AtomicU64>,
    ) -> QuestionAtStop {
        QuestionAtStop {
            inherited: data_dir.as_deref().and_then(read_question),
            data_dir,
            is_putting_back: false,
            requests,
            next_command,
        }
    }

    /// Returns true if the stop has to wait for [`PutBackUpdate::Ended`].
    fn delay_stop(&mut self, cause: &str) -> bool {
        if self.is_putting_back {
            return true;
        }
        let Some(dir) = self.data_dir.clone() else {
            return false;
        };
        let Some(stored) = read_question(&dir) else {
            return false;
        };
        if self.inherited.as_ref() == Some(&stored) {
            return false;
        }

        let title = stored.question().title();
        tracing::info!("putting back \"{title}\" before klar stops");
        self.is_putting_back = true;
        let requests = self.requests.clone();
        let next_command = Arc::clone(&self.next_command);
        let cause = cause.to_owned();
        tokio::task::spawn_local(async move {
            let result = timeout(PUT_BACK_TIMEOUT, put_back(&dir, &requests, &next_command)).await;
            if let Err(why) = result.unwrap_or_else(|_| Err("It took too long.".to_owned())) {
                tracing::warn!(
                    "\"{title}\" was not put back. {why} The next window offers to put it back."
                );
            }

            // This fails only if the last broker has crashed, which ends the cluster too.
            let ended = ClusterRequest::PutBack(PutBackUpdate::Ended { cause });
            let _ = requests.send(ended).await;
        });
        true
    }
}

fn read_question(dir: &Path) -> Option<StoredQuestion> {
    StoredQuestion::read(dir).unwrap_or_else(|error| {
        tracing::warn!(%error, "the last What if… question was not read");
        None
    })
}

async fn put_back(
    dir: &Path,
    requests: &mpsc::Sender<ClusterRequest>,
    next_command: &AtomicU64,
) -> Result<(), String> {
    sleep(LAST_COMMAND_DELAY).await;
    let Some(stored) = read_question(dir) else {
        return Ok(());
    };

    let snapshot = || async move {
        let fresh = call(requests, ClusterRequest::Snapshot).await;
        fresh.map(|fresh| fresh.snapshot).ok_or("klar has stopped.")
    };
    let mut send = |command: Command| {
        let id = CommandId(next_command.fetch_add(1, Ordering::Relaxed));
        let update = PutBackUpdate::Command(id, Box::new(command));
        let sent = requests.try_send(ClusterRequest::PutBack(update));
        sent.is_ok().then_some(id)
    };

    let first = snapshot().await?;
    let mut run = WhatIfRun::resume_putting_back(stored, &first);
    while run.phase() != WhatIfPhase::Done {
        let now = snapshot().await?;
        if now.pace.paused {
            send(Command::ResumeTime);
        } else if now.pace.slowdown > 1 {
            send(Command::SlowTime { times: 1 });
        }

        run.advance(&now, now.time, &mut send);
        if let Some(failure) = run.failure() {
            return Err(failure.sentence());
        }
        sleep(POLL_INTERVAL).await;
    }
    StoredQuestion::remove(dir).map_err(|error| format!("Its file stays: {error}."))
}

impl ClusterLoop {
    pub(super) fn stop(&mut self, cause: String) {
        if self.shutdown.has_begun() || !self.question.delay_stop(&cause) {
            self.stop_brokers(cause);
        }
    }

    pub(super) fn on_put_back_update(&mut self, update: PutBackUpdate) {
        match update {
            PutBackUpdate::Command(id, command) => self.run_keeping_clients(id, *command),
            PutBackUpdate::Ended { cause } => self.stop_brokers(cause),
        }
    }

    pub(super) fn run_window_command(&mut self, viewer: u64, id: CommandId, command: Command) {
        if self.question.is_putting_back {
            return self.complete_command(CommandResult::failed(id, stopping_failure()));
        }
        let command = self.viewers.combine(viewer, command);
        self.run_keeping_clients(id, command);
    }

    /// The clients that the command starts are offered again after a restart.
    fn run_keeping_clients(&mut self, id: CommandId, command: Command) {
        self.start_files
            .kept_clients
            .on_window_command(id, &command);
        self.run_command(id, command);
    }

    /// Begins to stop all brokers. The loop ends with the last one's report, or immediately if none is running.
    fn stop_brokers(&mut self, cause: String) {
        // Building a snapshot stores the clients, which are about to be stopped.
        if self.start_files.kept_clients.is_tracking() {
            self.build_snapshot();
        }
        if self.shutdown.begin(&self.brokers, cause) {
            self.begin_deletions_due_by(Time(i64::MAX));
            self.commands.begin_shutdown(self.clock.now());
            self.transfers.cancel_all();
        }
    }
}
