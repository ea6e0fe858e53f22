//! The registry's thread: serves HTTP, stores changes one at a time, and follows `_schemas`.
//!
//! A request that changes nothing is answered from memory, so it needs no broker. Any other waits in a queue. At its
//! turn it is decided again, on the whole log, and answered once its records are acknowledged, read back and in the
//! snapshot.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use klar_base::ids::TopicId;
use klar_model::{Durability, Failure, RegistrySnapshot};
use klar_registry::{
    HttpLimits, RegistryDecision, RestError, RestRequest, RestResponse, SchemaRegistry,
    UnauthorizedObserver, serve_http,
};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::client_file::RegistryClientSettings;
use super::history_file::{self, HISTORY_FILE};
use super::internal_failure;
use super::login::RegistryProtection;
use super::ports::RegistryPorts;
use super::refusals::RefusalWatcher;
use super::schema_log::{SchemaLog, check_existing_topic};
use crate::jobs::JobContext;
use crate::link::{ClusterRequest, RegistryHandover, RegistryMessage};

/// How often the idle registry looks for changes that others have made to `_schemas`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a client waits for its change. The change may still be stored after that.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// As many as there can be connections.
const MAX_QUEUED_WRITES: usize = 128;

pub struct RegistryService {
    pub ports: RegistryPorts,
    pub protection: Option<RegistryProtection>,
    pub snapshot: Arc<RegistrySnapshot>,
    pub handover: Box<RegistryHandover>,
    /// The data directory, unless nothing in it outlives this run.
    pub kept_dir: Option<PathBuf>,
    /// The service ends when this closes.
    pub reloads: mpsc::Receiver<ReloadRequest>,
}

pub struct ReloadRequest {
    pub deleted: Option<TopicId>,
    /// Dropped when the registry has read its topic, or has given up. It gets a failure if the history cannot be stored.
    pub reloaded: oneshot::Sender<Failure>,
}

type QueuedWrite = (RestRequest, oneshot::Sender<RestResponse>);

impl RegistryService {
    /// Continues the history of the last klar, unless this one has its own. Returns the file that keeps it.
    fn load_history(&mut self, durability: Durability) -> Result<Option<PathBuf>, Failure> {
        // Records that are only in memory end with klar, and their schemas must not reach the disk either.
        if durability == Durability::Memory {
            return Ok(None);
        }

        let path = self.kept_dir.as_ref().map(|dir| dir.join(HISTORY_FILE));
        if let Some(path) = &path
            && self.handover.topic.is_none()
        {
            *self.handover = history_file::read(path)?;
        }
        Ok(path)
    }

    /// Runs until the registry is stopped. It fails only while it starts.
    pub async fn run(mut self, context: &JobContext) -> Result<Box<RegistryHandover>, Failure> {
        let cluster = context.snapshot().await?;
        let history_path = self.load_history(cluster.durability)?;
        let registry = SchemaRegistry::new(&cluster.cluster_id).with_history(self.handover.history);
        let registry = Rc::new(RefCell::new(registry));
        let topic = self.handover.topic;
        let mut log = SchemaLog::new(context, &registry, self.snapshot, topic, history_path);
        check_existing_topic(&cluster)?;
        let files = cluster
            .listeners
            .iter()
            .find_map(|one| one.security.client_files.as_ref());
        let settings = files.map(|files| RegistryClientSettings::add(files, &self.ports.url));
        if let Some(Err(error)) = &settings {
            tracing::warn!("cannot add the schema registry to the file for Java clients: {error}");
        }
        drop(cluster);
        let listeners = self.ports.sockets.into_iter().map(TcpListener::from_std);
        let listeners: Result<_, _> = listeners.collect();
        let listeners = listeners.map_err(internal_failure)?;
        loop {
            tokio::select! {
                loaded = log.load() => break loaded?,
                reload = self.reloads.recv() => match reload {
                    Some(reload) => {
                        log.forget_topic(reload.deleted);
                        log.confirm_history(reload.reloaded);
                    }
                    None => return Ok(log.handover()),
                },
            }
        }
        let (writes, mut queued_writes) = mpsc::channel(MAX_QUEUED_WRITES);
        let (handler, on_unauthorized) =
            reporting_handler(Rc::clone(&registry), writes, context.requests.clone());
        let https = self
            .protection
            .map(|protection| protection.into_policy(context));
        let admitted = self.ports.admitted;
        let server = serve_http(
            listeners,
            move |peer, local| admitted.admits(peer, local),
            self.ports.hosts,
            HttpLimits::default(),
            https,
            handler,
            on_unauthorized,
        );
        let follower = async {
            let mut reloaded = None;
            loop {
                let reload = tokio::select! {
                    () = follow(&mut log, &registry, &mut queued_writes, reloaded.take()) => None,
                    reload = self.reloads.recv() => reload,
                };
                let Some(reload) = reload else {
                    return;
                };
                log.forget_topic(reload.deleted);
                reloaded = Some(reload.reloaded);
            }
        };
        tokio::select! {
            never = server => match never {},
            () = follower => Ok(log.handover()),
        }
    }
}

/// A panic in one of the schema parsers fails one request, not the registry. Deciding changes no state.
fn decide(registry: &RefCell<SchemaRegistry>, request: &RestRequest) -> RegistryDecision {
    let decision = catch_unwind(AssertUnwindSafe(|| registry.borrow_mut().decide(request)));
    decision.unwrap_or_else(|_| RegistryDecision {
        response: RestError::new(RestError::INTERNAL, "A bug in klar ended this request.").into(),
        records: Vec::new(),
    })
}

/// Handles requests, and reports their refusals to the cluster.
fn reporting_handler(
    registry: Rc<RefCell<SchemaRegistry>>,
    writes: mpsc::Sender<QueuedWrite>,
    cluster: mpsc::Sender<ClusterRequest>,
) -> (
    impl AsyncFn(RestRequest) -> RestResponse,
    UnauthorizedObserver,
) {
    let watcher = Rc::new(RefCell::new(RefusalWatcher::default()));
    let (login_watcher, login_reports) = (Rc::clone(&watcher), cluster.clone());
    let on_unauthorized: UnauthorizedObserver = Box::new(move |request, response| {
        let report = login_watcher.borrow_mut().observe(request, response);
        if let Some(report) = report {
            let message = RegistryMessage::Refusal(Box::new(report));
            // A client that has not logged in must not wait in the cluster's queue.
            let _ = login_reports.try_send(ClusterRequest::Registry(message));
        }
    });

    let handler = async move |request: RestRequest| {
        let response = handle(&registry, &writes, request.clone()).await;

        let report = watcher.borrow_mut().observe(&request, &response);
        if let Some(report) = report {
            let message = RegistryMessage::Refusal(Box::new(report));
            // This fails only if the cluster has stopped.
            let _ = cluster.send(ClusterRequest::Registry(message)).await;
        }
        response
    };
    (handler, on_unauthorized)
}

async fn handle(
    registry: &RefCell<SchemaRegistry>,
    writes: &mpsc::Sender<QueuedWrite>,
    request: RestRequest,
) -> RestResponse {
    let decision = decide(registry, &request);
    if decision.records.is_empty() {
        return decision.response;
    }
    let (reply, response) = oneshot::channel();
    if writes.try_send((request, reply)).is_err() {
        let message = format!("{MAX_QUEUED_WRITES} changes are already waiting for the brokers.");
        return RestError::new(RestError::BUSY, message).into();
    }
    let (code, why) = match timeout(WRITE_TIMEOUT, response).await {
        Ok(Ok(response)) => return response,
        Ok(Err(_)) => (RestError::STORE_FAILED, "the cluster was reset".to_owned()),
        Err(_) => {
            let why = format!("the brokers did not acknowledge it within {WRITE_TIMEOUT:?}");
            (RestError::STORE_TIMED_OUT, why)
        }
    };
    in_doubt(code, &why)
}

fn in_doubt(code: u32, why: &str) -> RestResponse {
    let why = why.trim_end_matches('.');
    let message = format!("The change may or may not be stored: {why}. It is safe to repeat.");
    RestError::new(code, message).into()
}

/// Stores the queued changes, and in between keeps up with the log.
async fn follow(
    log: &mut SchemaLog<'_>,
    registry: &RefCell<SchemaRegistry>,
    writes: &mut mpsc::Receiver<QueuedWrite>,
    reloaded: Option<oneshot::Sender<Failure>>,
) {
    if let Some(reloaded) = reloaded {
        if let Err(failure) = log.load().await {
            tracing::warn!("{}", failure.sentence());
        }
        log.confirm_history(reloaded);
    }
    loop {
        match timeout(POLL_INTERVAL, writes.recv()).await {
            // The client was already told of a timeout.
            Ok(Some((_, reply))) if reply.is_closed() => {}
            Ok(Some((request, reply))) => {
                let response = write(log, registry, &request).await;
                let failed = |failure: Failure| in_doubt(RestError::STORE_FAILED, &failure.what);
                // The client may have given up.
                let _ = reply.send(response.unwrap_or_else(failed));
            }
            Ok(None) => return,
            Err(_) => {
                if let Err(failure) = log.catch_up().await {
                    tracing::debug!(
                        "the schema registry cannot read its topic: {}",
                        failure.what
                    );
                }
                // Waiting for a quiet moment saves one file for each of many registrations.
                log.save_history();
            }
        }
    }
}

async fn write(
    log: &mut SchemaLog<'_>,
    registry: &RefCell<SchemaRegistry>,
    request: &RestRequest,
) -> Result<RestResponse, Failure> {
    log.prepare_write().await?;
    let decision = decide(registry, request);
    if !decision.records.is_empty() {
        // An id that the file lacks could go to another schema after a restart.
        if let Some(failure) = log.retry_history() {
            return Ok(RestError::new(RestError::STORE_FAILED, failure.sentence()).into());
        }
        log.append(decision.records).await?;
    }
    Ok(decision.response)
}
