//! Makes a page of a backward search hold the newest records, also where timestamps do not rise with offsets.
//!
//! The search assumes that they do until its page is full. Then it asks each partition's time index for a record that
//! is newer than the last row, and reads further back where there is one that it has not read.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::OffsetSpec;
use klar_model::{OmissionReason, ReadOmission};

use super::scan::PartitionScan;
use super::{BrowsePhase, RecordBrowser};

/// The most offsets that are read further back for one page. One wrong timestamp must not make it read a whole topic.
const MAX_CATCH_UP_OFFSETS: i64 = 1_000_000;

#[derive(Default)]
pub struct OrderCheck {
    is_running: bool,
    /// The first unread offset that is newer than the last row, in each partition that has one.
    newer: BTreeMap<PartitionIndex, Offset>,
    caught_up_offsets: i64,
}

impl RecordBrowser {
    /// The latest timestamp that an unread record can have, if timestamps rise within a partition.
    pub(super) fn newest_unread_ms(&self) -> i64 {
        let unread = self.scans.values().filter(|scan| !scan.is_complete());
        unread
            .map(PartitionScan::oldest_ms)
            .max()
            .unwrap_or(i64::MIN)
    }

    /// Shows held rows, newest first, as far as the limit allows and no partition may have newer ones.
    /// Returns false if the page is full.
    pub(super) fn show_held(&mut self, now: Time) -> bool {
        let has_room = self.rows.show_held(self.newest_unread_ms());
        if !has_room && self.phase == BrowsePhase::Reading {
            self.check_order(now);
        }
        has_room
    }

    /// Ends a full page, once no partition has newer records.
    fn check_order(&mut self, now: Time) {
        self.order.newer.clear();
        let unread = self.scans.iter().filter(|(_, scan)| !scan.is_complete());
        self.unbounded
            .extend(unread.map(|(partition, _)| *partition));

        self.order.is_running = true;
        self.waiting_since = now;
        self.find_bounds(now);
    }

    /// The position that a running check looks up.
    pub(super) fn order_lookup(&self) -> Option<OffsetSpec> {
        let last = self.rows.shown.back().filter(|_| self.order.is_running)?;
        Some(OffsetSpec::TimeMs(last.timestamp_ms.saturating_add(1)))
    }

    /// Takes the result of a lookup. Returns false if it is not a check's.
    pub(super) fn on_order_lookup(&mut self, partition: PartitionIndex, first: Offset) -> bool {
        let Some(scan) = self.scans.get(&partition).filter(|_| self.order.is_running) else {
            return false;
        };
        if first < scan.unread_end() {
            self.order.newer.insert(partition, first);
        }
        true
    }

    /// Call it when the lookups have ended. Returns false if they were not a check's.
    pub(super) fn finish_order_check(&mut self, now: Time) -> bool {
        if !std::mem::take(&mut self.order.is_running) {
            return false;
        }
        if self.order.newer.is_empty() || self.order.caught_up_offsets >= MAX_CATCH_UP_OFFSETS {
            self.order.caught_up_offsets = 0;
            self.halt(BrowsePhase::LimitReached);
            return true;
        }

        self.rows.drop_oldest_held();
        let newer = std::mem::take(&mut self.order.newer);
        for (partition, scan) in &mut self.scans {
            if newer.contains_key(partition) && scan.next_window() {
                self.order.caught_up_offsets += scan.until - scan.next;
            }
        }
        self.selector.window_bytes = self.rows.window_bytes(newer.len());
        self.assign(now);
        true
    }

    /// Reports the newer records that were too far back for this page.
    pub(super) fn unreached_records(&self) -> Option<ReadOmission> {
        let is_stopped = self.phase == BrowsePhase::LimitReached;
        let (partition, offset) = self.order.newer.first_key_value().filter(|_| is_stopped)?;
        let sentence = format!(
            "Newer timestamps lie further back, as in {}-{partition} at offset {offset}. Continue, or start at that offset.",
            self.topic
        );
        Some(ReadOmission::new(OmissionReason::TimestampOrder, sentence))
    }
}
