//! A tool's connection to a cluster: klar's own client, with one deadline for all requests.

use std::io;
use std::path::Path;
use std::time::Duration;

use klar_cluster::clients::{AdminConnection, CallTimeout};
use klar_connection::ClusterAccess;
use tokio::runtime::{Builder, LocalOptions};
use tokio::time::{Instant, sleep, timeout_at};

use super::ToolError;

/// How long Kafka's tools wait for a cluster: the default of `default.api.timeout.ms`.
pub const API_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const CLIENT_ID: &str = "klar-tools";

pub struct ToolConnection {
    access: ClusterAccess,
    pub admin: AdminConnection,
    timeout: Duration,
    deadline: Instant,
}

/// Runs `work` on this thread.
pub fn block_on<T>(work: impl Future<Output = Result<T, ToolError>>) -> Result<T, ToolError> {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_all().build_local(LocalOptions::default())?;
    let result = runtime.block_on(work);
    // A name lookup that timed out cannot be cancelled.
    runtime.shutdown_background();
    result
}

impl ToolConnection {
    pub fn new(
        bootstrap: &str,
        config: Option<&Path>,
        timeout: Duration,
    ) -> Result<ToolConnection, ToolError> {
        let access = ClusterAccess::open(Some(bootstrap), config)?;
        let now = Instant::now();
        let call_timeout = CallTimeout {
            duration: timeout,
            shared_since: Some(now),
            hint: "check that the brokers' advertised addresses can be reached from here",
        };
        Ok(ToolConnection {
            admin: AdminConnection::new(&access, CLIENT_ID, call_timeout),
            access,
            timeout,
            deadline: now + timeout,
        })
    }

    /// Tries each bootstrap server once. The client would retry until the deadline, and lose the reason.
    pub async fn dial(&self) -> io::Result<()> {
        let mut result = Ok(());
        for server in &self.access.servers {
            let dialed = timeout_at(self.deadline, self.access.dial(server)).await;
            let silent = || io::Error::other(format!("{server} did not answer in time."));
            result = dialed.unwrap_or_else(|_| Err(silent())).map(drop);
            if !result.as_ref().is_err_and(is_temporary) {
                break;
            }
        }
        result
    }

    /// Waits for a bootstrap server to start. Init containers rely on this when they run beside the broker.
    pub async fn wait_for_broker(&self) -> Result<(), ToolError> {
        loop {
            match self.dial().await {
                Err(error) if is_temporary(&error) => {
                    if !self.pause().await {
                        let seconds = self.timeout.as_secs();
                        let why = format!("Timed out after {seconds} s. {error}");
                        return Err(ToolError::Failed(why));
                    }
                }
                result => return Ok(result?),
            }
        }
    }

    /// Waits before another attempt; false if no time is left for one.
    pub async fn pause(&self) -> bool {
        sleep(RETRY_PAUSE).await;
        Instant::now() + RETRY_PAUSE < self.deadline
    }
}

fn is_temporary(error: &io::Error) -> bool {
    !klar_connection::dial_error(error).is_some_and(|trouble| trouble.is_final)
}
