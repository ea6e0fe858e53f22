//! Replaces a damaged metadata log by the best intact one, before its broker starts (K6).
//!
//! The quorum is safe only while voters keep what they have synced. One that has lost records could elect a leader that
//! lacks committed metadata, and one with damage cannot start at all. The best log, by epoch and then length, has
//! everything that was committed, so a voter with a copy of it keeps every promise that it has made. Apache Kafka has no
//! such step, because none of its processes sees the other disks.
//!
//! A log is judged by opening a copy in memory, as its broker would. Nothing is written for a log that is kept.

use std::path::Path;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset};
use klar_base::wall_clock::WallTime;
use klar_model::EventKind;
use klar_state::quorum::{ElectionState, ElectionStateError, LogView as _};
use klar_storage::{BrokerDir, Disk, LogConfig, MemoryDisk};

use super::metadata_log::{METADATA_LOG_DIR, MetadataLog};
use super::metadata_snapshots::MayDiscardLog;
use super::quorum_log::QUORUM_STATE_FILE;
use crate::config::BrokerOpenError;

/// The disks of all brokers of a cluster, running or not.
pub struct ClusterDisks<'a> {
    pub data_dir: &'a Path,
    pub voters: &'a [BrokerId],
    pub disks: Vec<(BrokerId, Box<dyn Disk>)>,
}

/// A broker's metadata log, as its start would find it.
struct StoredMetadata {
    broker: BrokerId,
    /// The files after their recovery.
    copy: MemoryDisk,
    /// The epoch of its last record, and its end.
    position: (LeaderEpoch, Offset),
    /// Everything below was synced.
    synced_end: Offset,
    vote: Option<ElectionState>,
    was_stopped_cleanly: bool,
    is_torn: bool,
    /// Why its broker cannot start with it.
    damage: Option<String>,
}

impl StoredMetadata {
    fn is_usable(&self) -> bool {
        self.damage.is_none() && self.position.1 > Offset::ZERO
    }

    /// Why the log is worse than its broker left it, if anything shows that.
    fn sign_of_loss(&self) -> Option<String> {
        if self.damage.is_some() {
            self.damage.clone()
        } else if self.is_torn {
            Some("the local log ended in a broken batch".to_owned())
        } else if self.is_usable() {
            None
        } else {
            Some("the local log was missing or empty".to_owned())
        }
    }
}

impl ClusterDisks<'_> {
    /// Call it before all brokers start, while none is running. Returns the events to report.
    ///
    /// # Errors
    /// A log cannot be read or replaced, or was written by a newer klar.
    pub fn restore_all_metadata(&mut self) -> Result<Vec<(BrokerId, EventKind)>, BrokerOpenError> {
        if self.disks.len() <= 1 {
            return Ok(Vec::new());
        }
        let logs = (0..self.disks.len()).map(|at| self.inspect(at));
        let logs = logs.collect::<Result<Vec<_>, _>>()?;
        let Some(best) = best_log(&logs) else {
            return Ok(Vec::new());
        };

        // After a crash, a log can be cut without a trace. That is harmless if no election can do without the best log.
        let holders = self.count_voters(&logs, |log| log.position == best.position);
        let is_best_safe = self.meets_every_majority(holders);

        let mut events = Vec::new();
        for (at, log) in logs.iter().enumerate() {
            let mut cause = log.sign_of_loss();
            if cause.is_none() && !log.was_stopped_cleanly && !is_best_safe {
                cause = Some("the local log was shorter after an unclean shutdown".to_owned());
            }
            if let Some(cause) = cause {
                let event = self.restore(at, log, &logs, cause)?;
                events.extend(event.map(|event| (log.broker, event)));
            }
        }
        Ok(events)
    }

    /// Call it before one broker starts, while the others may be running. Returns the event to report.
    ///
    /// # Errors
    /// Its log cannot be read or replaced, or was written by a newer klar.
    pub fn restore_metadata(&mut self, id: BrokerId) -> Result<Option<EventKind>, BrokerOpenError> {
        if self.disks.len() <= 1 {
            return Ok(None);
        }
        let Some(own) = self.disks.iter().position(|(broker, _)| *broker == id) else {
            return Ok(None);
        };
        let log = self.inspect(own)?;
        let Some(cause) = log.sign_of_loss() else {
            return Ok(None);
        };

        // A running broker may delete a segment while it is read. Its log then does not count.
        let logs = Vec::from_iter((0..self.disks.len()).filter_map(|at| self.inspect(at).ok()));
        self.restore(own, &log, &logs, cause)
    }

    /// Gives a broker the best log, if it needs one and that is safe. Otherwise a damaged log stays, and its broker
    /// refuses to start.
    fn restore(
        &mut self,
        at: usize,
        own: &StoredMetadata,
        logs: &[StoredMetadata],
        cause: String,
    ) -> Result<Option<EventKind>, BrokerOpenError> {
        let Some(best) = best_log(logs) else {
            return Ok(None);
        };
        let is_voter = self.voters.contains(&own.broker);
        let is_needed = own.damage.is_some() || (is_voter && own.position < best.position);
        let is_complete = self.meets_every_majority(self.count_voters(logs, |_| true));
        if !is_needed || (!is_complete && best.position.1 < own.synced_end) {
            return Ok(None);
        }

        let root = self.data_dir;
        let disk = &mut *self.disks[at].1;
        let (mut dir, mut last_run) = BrokerDir::open(disk, root, own.broker)?;
        dir.write_file(disk, QUORUM_STATE_FILE, &safe_vote(own, logs).encode())?;

        let source_dir = root.join(BrokerDir::name_for(best.broker));
        let source_dir = source_dir.join(METADATA_LOG_DIR);
        let aside = dir.replace_log(
            disk,
            METADATA_LOG_DIR,
            (&mut best.copy.clone(), &source_dir),
        )?;

        // Opening the directory has removed the mark of a clean stop, which still holds for the other logs.
        if last_run.clean {
            let (mut states, _) = last_run.take_unopened();
            states.remove(METADATA_LOG_DIR);
            dir.write_clean_stop(disk, &states)?;
        }
        Ok(Some(EventKind::MetadataRestored {
            source: best.broker,
            is_complete,
            aside: aside.map(|path| path.display().to_string()),
            cause,
        }))
    }

    /// Counts the voters whose log is usable and passes the test.
    fn count_voters(
        &self,
        logs: &[StoredMetadata],
        test: impl Fn(&StoredMetadata) -> bool,
    ) -> usize {
        let of_voters = logs.iter().filter(|log| self.voters.contains(&log.broker));
        of_voters.filter(|log| log.is_usable() && test(log)).count()
    }

    /// Whether so many voters have a member in every majority.
    fn meets_every_majority(&self, voters: usize) -> bool {
        2 * voters >= self.voters.len()
    }

    fn inspect(&mut self, at: usize) -> Result<StoredMetadata, BrokerOpenError> {
        let root = self.data_dir;
        let broker = self.disks[at].0;
        let disk = &mut *self.disks[at].1;
        let mut copy = BrokerDir::copy_log_to_memory(disk, root, broker, METADATA_LOG_DIR)?;
        let (mut dir, mut last_run) = BrokerDir::open(&mut copy, root, broker)?;

        let mode = last_run.take_open_mode(METADATA_LOG_DIR);
        let synced_end = mode.recovery_point().unwrap_or_default();
        let config = MetadataLog::config(LogConfig::default(), u64::MAX);
        let log_dir = dir.log_dir(METADATA_LOG_DIR);
        let (mut log, recovered) =
            MetadataLog::open(&mut copy, &log_dir, config, WallTime(0), mode)?;
        let mut damage = find_damage(&mut log, &mut copy, &mut dir, broker)?;

        let vote = dir.read_file(disk, QUORUM_STATE_FILE)?;
        let vote = match vote.map(|file| ElectionState::decode(&file)).transpose() {
            Ok(vote) => vote,
            // The broker refuses this file, and leaves it as it is.
            Err(ElectionStateError::UnknownVersion { .. }) => None,
            Err(error) => {
                damage.get_or_insert(format!("{QUORUM_STATE_FILE} was damaged: {error}"));
                None
            }
        };

        let view = log.view(false);
        Ok(StoredMetadata {
            broker,
            position: (view.last_epoch(), view.end()),
            copy,
            synced_end,
            vote,
            was_stopped_cleanly: last_run.clean,
            is_torn: recovered.truncated_bytes > 0,
            damage,
        })
    }
}

/// Reads the log as a start does, and describes the damage that it finds.
fn find_damage(
    log: &mut MetadataLog,
    disk: &mut MemoryDisk,
    dir: &mut BrokerDir,
    broker: BrokerId,
) -> Result<Option<String>, BrokerOpenError> {
    let found = match log.load_snapshot(disk, dir, MayDiscardLog::No) {
        Err(BrokerOpenError::NoMetadataSnapshot { .. }) => {
            return Ok(Some("the local log lacked its oldest records".to_owned()));
        }
        found => found?,
    };
    let replayed = log.known_brokers(disk, (broker, false), found.snapshot.as_ref());

    let damages = log.log().damaged_ranges();
    match damages.first() {
        Some(damage) => Ok(Some(format!(
            "the local log was damaged at offset {}",
            damage.from
        ))),
        // Records that have the right checksum and cannot be read are those of a newer klar.
        None => replayed.map(|_| None),
    }
}

fn best_log(logs: &[StoredMetadata]) -> Option<&StoredMetadata> {
    let usable = logs.iter().filter(|log| log.is_usable());
    usable.max_by_key(|log| log.position)
}

/// The election state for a broker that may have forgotten its vote. It cannot have voted beyond the newest epoch that
/// any broker has stored, and a vote for itself keeps it from voting twice in that one (K1).
fn safe_vote(own: &StoredMetadata, logs: &[StoredMetadata]) -> ElectionState {
    let votes = logs.iter().filter_map(|log| Some(log.vote?.epoch));
    let epoch = votes.chain(logs.iter().map(|log| log.position.0)).max();
    let epoch = epoch.unwrap_or(ElectionState::INITIAL.epoch);

    let known = own.vote.filter(|vote| vote.epoch >= epoch);
    known.unwrap_or(ElectionState {
        epoch,
        leader: None,
        voted_for: Some(own.broker),
    })
}
