//! A simulated host: a disk, which survives restarts, and the broker while it runs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use klar_base::ids::{BrokerId, Time};
use klar_base::wall_clock::WallOffset;
use klar_broker::{
    Broker, BrokerConfig, BrokerListener, BrokerOpenError, BrokerStateSnapshot, UnreportedDecisions,
};
use klar_model::SnapshotFocus;
use klar_storage::{
    CleanerRun, Disk, DiskFault, DiskOperation, FailingDisk, FaultPlan, MemoryDisk,
};

use crate::clients::port;
use crate::schedule::{SimDiskError, SimDiskOperation, SimSchedule};

const MAX_VOTERS: u32 = 5;
/// Where every broker keeps its logs on its own disk.
pub(crate) const DATA_DIR: &str = "/d";

pub(crate) type SimNodes = BTreeMap<BrokerId, SimNode>;

/// The host of one broker.
pub(crate) struct SimNode {
    config: BrokerConfig,
    /// All hosts share it, as the runtime's threads do.
    unreported_decisions: Rc<RefCell<UnreportedDecisions>>,
    pub disk: MemoryDisk,
    /// The faults of this incarnation's disk.
    pub faults: FaultPlan,
    /// The active disk faults, by their index in the schedule. A restart does not heal the disk.
    active: Vec<(usize, DiskFault)>,
    pub broker: Option<Broker>,
    /// The cleaner's run, between two of its steps.
    pub cleaning: Option<Box<CleanerRun>>,
    /// Counts starts.
    pub incarnation: u32,
    pub wake: Option<Time>,
    pub paused_until: Option<Time>,
    /// The number of the disk operation in which the process dies, and its downtime in milliseconds.
    pub dies_at: Option<(u64, i64)>,
    /// The same for the next start: the disk operation, the bytes that are still written, and the downtime.
    dies_next: Option<(u64, usize, i64)>,
    /// The next start follows a clean stop.
    pub stopped_clean: bool,
    /// A sync failed since the last start: its logs take no more writes.
    pub sync_failed: bool,
    pub slow_sync_us: u64,
}

/// By default a run is over before retention deletes anything.
const RETENTION_CHECK: &str = "log.retention.check.interval.ms";
const RETENTION_CHECK_MS: &str = "1000";

impl SimNode {
    pub fn new(
        id: BrokerId,
        schedule: &SimSchedule,
        unreported_decisions: Rc<RefCell<UnreportedDecisions>>,
    ) -> SimNode {
        let first = schedule.brokers - schedule.late;
        let voters = 1..=first.min(MAX_VOTERS).cast_signed();
        let listen = format!("127.0.0.1:{}", port(id));
        let listen = listen.parse().expect("an address and a port");
        let mut settings = schedule.settings.clone();
        settings.push((RETENTION_CHECK.to_owned(), RETENTION_CHECK_MS.to_owned()));

        // Only a disk on a volume can be filled.
        let disk = MemoryDisk::with_sync_tracking();
        let mut faults = schedule.faults.iter();
        if faults.any(|planned| planned.fault.fills_disk()) {
            disk.set_free_bytes(u64::MAX);
        }

        SimNode {
            config: BrokerConfig {
                id,
                voters: voters.map(BrokerId).collect(),
                cluster_id: "a-cluster-in-the-lab".to_owned(),
                listeners: vec![BrokerListener::plaintext(listen)],
                data_dir: PathBuf::from(DATA_DIR),
                durability: schedule.durability,
                settings,
            },
            unreported_decisions,
            disk,
            faults: FaultPlan::default(),
            active: Vec::new(),
            broker: None,
            cleaning: None,
            incarnation: 0,
            wake: None,
            paused_until: None,
            dies_at: None,
            dies_next: None,
            stopped_clean: false,
            sync_failed: false,
            slow_sync_us: 0,
        }
    }

    /// Starts a broker on the disk.
    pub fn open(
        &mut self,
        seed: u64,
        now: Time,
        wall_offset: WallOffset,
    ) -> Result<(), BrokerOpenError> {
        assert!(self.broker.is_none(), "one broker per node");
        self.incarnation += 1;
        self.faults = FaultPlan::default();
        for (_, fault) in &self.active {
            self.faults.add(fault.clone());
        }
        self.sync_failed = false;
        self.wake = None;
        self.cleaning = None;
        self.dies_at = None;
        if let Some((operations, short_write, down_ms)) = self.dies_next.take() {
            self.faults.crash_at(operations, short_write);
            self.dies_at = Some((operations, down_ms));
        }
        let disk = self.failing_disk();
        let mut broker =
            Broker::open_with_wall_offset(self.config.clone(), disk, seed, now, wall_offset)?;
        broker.share_unreported_decisions(Box::new(Rc::clone(&self.unreported_decisions)));
        self.broker = Some(broker);
        Ok(())
    }

    pub fn voters(&self) -> &[BrokerId] {
        &self.config.voters
    }

    /// The disk as this incarnation sees it.
    pub fn failing_disk(&self) -> Box<dyn Disk> {
        let inner = Box::new(self.disk.clone());
        Box::new(FailingDisk::new(inner, self.faults.clone()))
    }

    /// Makes disk operations fail until [`SimNode::remove_disk_fault`] is called with the same number.
    pub fn add_disk_fault(&mut self, number: usize, fault: DiskFault) {
        self.faults.add(fault.clone());
        self.active.push((number, fault));
    }

    /// Removes one disk fault, or all of them with `None`.
    pub fn remove_disk_fault(&mut self, number: Option<usize>) {
        self.active
            .retain(|(n, _)| number.is_some_and(|number| number != *n));
        self.faults.heal();
        for (_, fault) in &self.active {
            self.faults.add(fault.clone());
        }
    }

    /// Makes the process die during a disk operation. If it is down, this applies to its next start.
    pub fn die_after(&mut self, operations: u64, short_write: usize, down_ms: i64) {
        if self.broker.is_none() {
            self.dies_next = Some((operations, short_write, down_ms));
            return;
        }
        let at = self.faults.operations() + operations;
        self.faults.crash_at(at, short_write);
        self.dies_at = Some((at, down_ms));
    }

    pub fn has_disk_faults(&self) -> bool {
        !self.active.is_empty() || self.disk.is_limited()
    }

    /// Whether no fault is at work here that could cause a failover.
    pub fn is_undisturbed(&self, now: Time) -> bool {
        let is_running = self.broker.is_some() && self.paused_until < Some(now);
        let has_good_disk = !self.has_disk_faults() && !self.sync_failed && self.slow_sync_us == 0;
        self.incarnation == 0 || is_running && has_good_disk
    }

    /// The broker's next wakeup, delayed by any pause.
    pub fn next_wakeup(&self) -> Option<Time> {
        self.wake
            .map(|wake| wake.max(self.paused_until.unwrap_or(wake)))
    }

    /// Whether a log of the broker needs opening again: a sync of it failed, or its opening.
    pub fn must_restart(&mut self, now: Time) -> bool {
        let Some(broker) = self.broker.as_mut() else {
            return false;
        };
        let topics = broker.build_snapshot(now, &SnapshotFocus::default()).topics;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let unopened = partitions.any(|p| p.trouble.is_some() && p.segments.is_empty());
        // A standalone broker syncs its metadata itself while it starts.
        self.sync_failed || broker.has_failed_metadata_sync() || unopened
    }

    /// Removes all faults of this node.
    pub fn heal(&mut self) {
        self.remove_disk_fault(None);
        self.slow_sync_us = 0;
        self.paused_until = None;
        (self.dies_at, self.dies_next) = (None, None);
        self.faults.crash_at(u64::MAX, 0);
    }

    /// Whether the process has died within a disk operation.
    pub fn died_in_disk(&self) -> bool {
        self.dies_at
            .is_some_and(|(at, _)| self.faults.operations() > at)
    }

    /// The broker's snapshot, if it is running.
    pub fn snapshot(&mut self, now: Time) -> Option<BrokerStateSnapshot> {
        let broker = self.broker.as_mut()?;
        Some(broker.build_snapshot(now, &SnapshotFocus::default()))
    }
}

/// Converts a schedule's disk fault to the storage layer's type.
pub(crate) fn disk_fault(
    verb: SimDiskOperation,
    error: SimDiskError,
    short_write: usize,
    times: u32,
) -> DiskFault {
    DiskFault {
        operation: match verb {
            SimDiskOperation::Write => DiskOperation::Write,
            SimDiskOperation::Read => DiskOperation::Read,
            SimDiskOperation::Truncate => DiskOperation::Truncate,
            SimDiskOperation::Sync => DiskOperation::Sync,
            SimDiskOperation::Rename => DiskOperation::Rename,
            SimDiskOperation::Remove => DiskOperation::Remove,
            SimDiskOperation::MakeDir => DiskOperation::MakeDir,
            SimDiskOperation::List => DiskOperation::List,
        },
        path_suffix: String::new(),
        error: match error {
            SimDiskError::Broken => std::io::ErrorKind::Other,
            SimDiskError::Full => std::io::ErrorKind::StorageFull,
        },
        short_write,
        times: Some(times),
    }
}
