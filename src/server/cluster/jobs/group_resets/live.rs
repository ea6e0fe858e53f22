//! Moves a running group in one step of its coordinator, and then follows the application's fetches.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_broker::{AppliedReset, FetchEvidence, LiveResetError, ResetOffset};
use klar_diagnosis::{open_transaction_failure, uncommitted_starts};
use klar_model::{ClusterSnapshot, Failure, GroupResetState};
use klar_runtime::BrokerThreadCommand;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::confirmation::ResetConfirmation;
use super::{ResetJob, reset_failure, when_stopped};
use crate::jobs::JobContext;
use crate::link::{ClusterRequest, call, stopping_failure};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const LATE_POLL_INTERVAL: Duration = Duration::from_secs(1);
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(5);
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a reset looks for a gap between the transactions of a busy application.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// Kafka's default of `max.poll.interval.ms`, which a healthy handler may use up.
const MAX_FOLLOWED_MS: i64 = 300_000;

pub async fn run(context: &JobContext, job: &mut ResetJob) -> Result<(), Failure> {
    let begun = Instant::now();
    let (before, applied) = loop {
        let before = snapshot(context).await?;
        let result = if before.group(&job.reset.group).is_some() {
            apply(context, job, &before).await
        } else {
            // Only a Kafka request creates `__consumer_offsets`.
            let mut admin = when_stopped::connect(context).await?;
            if when_stopped::apply_if_stopped(context, &mut admin, job).await? {
                return Ok(());
            }
            Err(LiveResetError::NotAvailable)
        };

        match result {
            Ok(applied) => break (before, applied),
            Err(LiveResetError::NotAvailable) if begun.elapsed() < COORDINATOR_TIMEOUT => {
                sleep(POLL_INTERVAL).await
            }
            Err(LiveResetError::OpenTransaction(_)) if begun.elapsed() < TRANSACTION_TIMEOUT => {
                sleep(RETRY_BACKOFF).await
            }
            Err(LiveResetError::OpenTransaction(_)) => {
                return Err(open_transaction_failure(&job.reset.group));
            }
            Err(error) => return Err(reset_failure(error)),
        }
    };

    match ResetConfirmation::new(&before, &job.reset, applied.time) {
        Some(confirmation) => follow(context, job, confirmation).await,
        None => job.report(context, GroupResetState::Stored).await,
    }
    Ok(())
}

async fn apply(
    context: &JobContext,
    job: &mut ResetJob,
    before: &ClusterSnapshot,
) -> Result<AppliedReset, LiveResetError> {
    // The application may be back before the coordinator has responded, so the brokers begin to watch first.
    collect_evidence(context, job).await;

    // Without a commit, auto.offset.reset would apply again, and its default skips the backlog.
    let mut starts = uncommitted_starts(before, &job.reset.group);
    for moved in &mut job.reset.partitions {
        moved.before = starts.remove(&(moved.topic.clone(), moved.partition));
    }
    let mut offsets = targets(job);
    offsets.extend(
        starts
            .iter()
            .map(|((topic, partition), start)| target(topic, *partition, *start)),
    );

    let group = job.reset.group.clone();
    let coordinator = before.group(&group).map(|group| group.coordinator);
    let (done, response) = oneshot::channel();
    let order = BrokerThreadCommand::ResetGroup {
        group,
        offsets,
        done,
    };
    (running_brokers(context).await.into_iter())
        .find(|(broker, _)| Some(*broker) == coordinator)
        .and_then(|(_, commands)| commands.try_send(order).ok())
        .ok_or(LiveResetError::NotAvailable)?;
    let applied = match response.await.unwrap_or(Err(LiveResetError::Unconfirmed)) {
        Err(LiveResetError::NotCoordinator) => return Err(LiveResetError::NotAvailable),
        result => result?,
    };

    job.reset.removed_members = applied.removed_members;
    for (moved, replaced) in job.reset.partitions.iter_mut().zip(&applied.replaced) {
        moved.before = replaced.offset.or(moved.before);
    }
    Ok(applied)
}

async fn follow(context: &JobContext, job: &mut ResetJob, mut confirmation: ResetConfirmation) {
    job.report(context, GroupResetState::WaitingForFetch).await;

    while job.reset.state.is_waiting() || job.reset.state.is_trouble() {
        let is_late = job.reset.state.is_trouble();
        sleep(if is_late {
            LATE_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        })
        .await;

        // The snapshot comes second, so that it has the connections of these fetches.
        let evidence = collect_evidence(context, job).await;
        let Ok(now) = snapshot(context).await else {
            return;
        };
        if job.is_cancelled() || is_late && now.time > job.reset.started.plus_ms(MAX_FOLLOWED_MS) {
            return;
        }

        let state = confirmation.observe(&now, &evidence);
        if !state.is_waiting() && discriminant(&state) != discriminant(&job.reset.state) {
            job.report(context, state).await;
        }
    }
}

fn target(topic: &str, partition: PartitionIndex, offset: Offset) -> ResetOffset {
    ResetOffset {
        topic: topic.to_owned(),
        partition: partition.0,
        offset: (offset != Offset::NONE).then_some(offset),
    }
}

fn targets(job: &ResetJob) -> Vec<ResetOffset> {
    let moves = job.reset.partitions.iter();
    moves
        .map(|moved| target(&moved.topic, moved.partition, moved.after))
        .collect()
}

/// Asks every running broker what it has seen since it was first asked.
async fn collect_evidence(context: &JobContext, job: &ResetJob) -> Vec<(BrokerId, FetchEvidence)> {
    let mut responses = Vec::new();
    for (broker, commands) in running_brokers(context).await {
        let (id, group, targets) = (job.id.0, job.reset.group.clone(), targets(job));
        let (seen, response) = oneshot::channel();
        // An order that is not sent drops its sender, which ends the wait for its response.
        let _ = commands.try_send(BrokerThreadCommand::WatchFetches {
            id,
            group,
            targets,
            seen,
        });
        responses.push((broker, response));
    }

    let mut evidence = Vec::new();
    for (broker, response) in responses {
        if let Ok(Ok(seen)) = timeout(EVIDENCE_TIMEOUT, response).await {
            evidence.push((broker, seen));
        }
    }
    evidence
}

async fn running_brokers(
    context: &JobContext,
) -> Vec<(BrokerId, mpsc::Sender<BrokerThreadCommand>)> {
    call(&context.requests, ClusterRequest::BrokerQueues)
        .await
        .unwrap_or_default()
}

/// A late broker only delays the verdict.
async fn snapshot(context: &JobContext) -> Result<Arc<ClusterSnapshot>, Failure> {
    let fresh = call(&context.requests, ClusterRequest::Snapshot).await;
    Ok(fresh.ok_or_else(stopping_failure)?.snapshot)
}
