//! The memory budget for incoming frames, across all connections of one broker.
//!
//! Bytes that were received but not yet passed to the broker stay under a limit, whatever lengths clients declare and
//! however slowly they send, and a few large frames leave room for small ones. A waiting connection puts pressure on
//! the slow ones; the budget does not choose which to close.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Notify;

use super::limits::{LARGE_FRAME_BYTES, SMALL_FRAMES_RESERVE_BYTES};

/// The budget of one broker.
#[derive(Debug)]
pub struct FrameBudget {
    limit: usize,
    used: Cell<usize>,
    waiting: Cell<u32>,
    /// Notified when bytes are returned.
    freed: Notify,
    /// Notified when a connection begins to wait.
    pressure: Notify,
}

/// Bytes taken from the budget, given back when dropped.
#[derive(Debug)]
pub struct BudgetLease {
    budget: Rc<FrameBudget>,
    bytes: usize,
}

impl FrameBudget {
    pub fn new(limit: usize) -> Rc<FrameBudget> {
        Rc::new(FrameBudget {
            limit,
            used: Cell::new(0),
            waiting: Cell::new(0),
            freed: Notify::new(),
            pressure: Notify::new(),
        })
    }

    /// Whether a connection is waiting for bytes.
    pub fn is_under_pressure(&self) -> bool {
        self.waiting.get() > 0
    }

    /// Returns when a connection begins to wait.
    pub async fn wait_for_pressure(&self) {
        self.pressure.notified().await;
    }
}

impl BudgetLease {
    pub fn empty(budget: &Rc<FrameBudget>) -> BudgetLease {
        BudgetLease {
            budget: Rc::clone(budget),
            bytes: 0,
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows the lease to `total` bytes if they are available now.
    pub fn try_grow_to(&mut self, total: usize) -> bool {
        let more = total.saturating_sub(self.bytes);
        let used = self.budget.used.get() + more;
        let reserve = if total > LARGE_FRAME_BYTES {
            SMALL_FRAMES_RESERVE_BYTES
        } else {
            0
        };
        if used.saturating_add(reserve) > self.budget.limit {
            return false;
        }
        self.budget.used.set(used);
        self.bytes += more;
        true
    }

    /// Grows the lease to `total` bytes, waiting for others to finish. Returns false after `timeout`.
    pub async fn grow_to(&mut self, total: usize, timeout: Duration) -> bool {
        if self.try_grow_to(total) {
            return true;
        }
        let budget = Rc::clone(&self.budget);
        let _waiting = BudgetWaiterGuard::begin(&budget);
        let deadline = tokio::time::Instant::now() + timeout;
        loop {
            let freed = budget.freed.notified();
            if self.try_grow_to(total) {
                return true;
            }
            if tokio::time::timeout_at(deadline, freed).await.is_err() {
                return false;
            }
        }
    }
}

impl Drop for BudgetLease {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        self.budget.used.set(self.budget.used.get() - self.bytes);
        if self.budget.is_under_pressure() {
            self.budget.freed.notify_waiters();
        }
    }
}

/// Counts one waiter for as long as it lives, even if its connection is dropped meanwhile.
struct BudgetWaiterGuard<'a>(&'a FrameBudget);

impl BudgetWaiterGuard<'_> {
    fn begin(budget: &FrameBudget) -> BudgetWaiterGuard<'_> {
        budget.waiting.set(budget.waiting.get() + 1);
        budget.pressure.notify_waiters();
        BudgetWaiterGuard(budget)
    }
}

impl Drop for BudgetWaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting.set(self.0.waiting.get() - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_frames_leave_room_for_small_ones() {
        const MIB: usize = 1024 * 1024;
        let budget = FrameBudget::new(256 * MIB);
        let mut large: Vec<BudgetLease> = (0..5).map(|_| BudgetLease::empty(&budget)).collect();
        let granted = large.iter_mut().map(|lease| lease.try_grow_to(68 * MIB));
        assert_eq!(granted.filter(|granted| *granted).count(), 3);
        let mut rest = BudgetLease::empty(&budget);
        assert!(rest.try_grow_to(20 * MIB) && !rest.try_grow_to(21 * MIB));
        let small: Vec<BudgetLease> = (0..32)
            .map(|_| {
                let mut lease = BudgetLease::empty(&budget);
                assert!(lease.try_grow_to(MIB));
                lease
            })
            .collect();
        assert_eq!(budget.used.get(), 256 * MIB);
        drop((large, rest, small));
        assert_eq!(budget.used.get(), 0);
    }

    #[tokio::test]
    async fn a_lease_waits_until_another_is_dropped() {
        let budget = FrameBudget::new(100);
        let mut first = BudgetLease::empty(&budget);
        assert!(first.try_grow_to(80));
        let mut second = BudgetLease::empty(&budget);
        assert!(!second.try_grow_to(30));
        assert!(!second.grow_to(30, Duration::from_millis(5)).await);
        assert!(!budget.is_under_pressure(), "nobody waits any more");
        let (granted, ()) = tokio::join!(second.grow_to(30, Duration::from_secs(5)), async {
            tokio::task::yield_now().await;
            assert!(budget.is_under_pressure());
            drop(first);
        });
        assert!(granted);
        assert_eq!(budget.used.get(), 30);
        drop(second);
        assert_eq!(budget.used.get(), 0);
    }
}
