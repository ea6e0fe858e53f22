//! Days in which two ordinary things meet. Each has once shown a wrong figure.

use crate::steps::CommitChoice::*;
use crate::steps::DayStep::{self, *};
use crate::steps::FetchAmount::*;
use crate::steps::ModelGroup::{self, *};
use crate::steps::ModelTopic::*;
use crate::steps::ResetChoice::*;
use crate::steps::WriteOutcome::*;
use crate::steps::WrittenBatch::*;

const COMMITTED: DayStep = Write(Orders, 0, 2, Transactional(0, Committed));
const ABORTED: DayStep = Write(Orders, 0, 2, Transactional(0, Aborted));
const FAIL: DayStep = Read(Billing, Everything, Nothing);

fn read(group: ModelGroup) -> DayStep {
    Read(group, Everything, Records)
}

pub fn written_days() -> Vec<Vec<DayStep>> {
    [days_with_resets(), days_with_failures()].concat()
}

fn days_with_resets() -> Vec<Vec<DayStep>> {
    vec![
        // A stopped group has partitions without a commit.
        vec![
            Write(Orders, 0, 1, Plain),
            read(Billing),
            Leave(Billing),
            Write(Orders, 1, 5, Plain),
            Reset(Billing, Latest),
            read(Billing),
        ],
        // A reset passes markers and aborted records.
        vec![
            COMMITTED,
            ABORTED,
            COMMITTED,
            read(Billing),
            read(Audit),
            Reset(Billing, Earliest),
            Reset(Audit, Earliest),
            read(Billing),
            read(Audit),
        ],
        // A reset brings back aborted records that a read_uncommitted group had skipped.
        vec![
            Write(Orders, 0, 1, Plain),
            read(Audit),
            ABORTED,
            Reset(Audit, Latest),
            Reset(Audit, Earliest),
            read(Audit),
        ],
        // A reset passes fetched records in a partition without a commit.
        vec![
            Write(Orders, 1, 1, Plain),
            read(Billing),
            Write(Orders, 0, 3, Plain),
            FAIL,
            Reset(Billing, Latest),
        ],
        // Compaction removes the record at the committed offset.
        vec![
            Write(Prices, 0, 1, Plain),
            read(Audit),
            Write(Prices, 0, 5, Plain),
            Write(Prices, 0, 2, Tombstones),
            Compact,
            Reset(Audit, Shift(3)),
            read(Audit),
        ],
    ]
}

fn days_with_failures() -> Vec<Vec<DayStep>> {
    vec![
        // A consumer crashes again and again on the record after a marker.
        vec![
            COMMITTED,
            read(Billing),
            COMMITTED,
            FAIL,
            Crash(Billing),
            FAIL,
            Crash(Billing),
            FAIL,
        ],
        // The outcomes of transactions outlast klar, also behind an open one.
        vec![
            COMMITTED,
            ABORTED,
            read(Billing),
            Write(Orders, 0, 1, Transactional(1, Open)),
            COMMITTED,
            RestartKlar,
            read(Billing),
            read(Audit),
        ],
        // A group loses records, and then keeps up.
        vec![
            Write(Orders, 0, 1, Plain),
            read(Billing),
            Write(Orders, 0, 3, Plain),
            Empty(Orders),
            Write(Orders, 0, 1, Plain),
            read(Billing),
        ],
        // Records are deleted before their transaction is aborted.
        vec![
            Write(Prices, 0, 4, Transactional(0, Open)),
            read(Billing),
            Empty(Prices),
            Compact,
            EndTransactions(Aborted),
        ],
    ]
}
