//! When a broker's picture is built: somebody looks, something changed, the last one is old enough.
//!
//! No picture is built without a reader: after each picture the reader must ask again, so a stalled window costs the broker
//! nothing.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use klar_inspect::Focus;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Report;
use super::driver::Driver;
use super::limits::PICTURE_INTERVAL;

/// What is known about who looks and what they have seen.
#[derive(Default)]
pub struct Pictures {
    focus: RefCell<Focus>,
    wanted: Cell<bool>,
    /// The broker's change counter at the last picture; `None` makes the next one due at once.
    shown: Cell<Option<u64>>,
    changed: Cell<u64>,
    /// The newest look that wants everything looked at again.
    asked: Cell<u64>,
    /// The one that the last picture answered.
    answered: Cell<u64>,
    due: Notify,
    /// A numbered look came.
    hurry: Notify,
}

/// Of a broker's time, building pictures for numbered looks takes at most one part in so many.
const FRESH_PART: u32 = 10;

impl Pictures {
    /// Somebody looks again. With a focus, or a number, a picture is due even without a change. False when none is: the
    /// last one shows what there is.
    pub fn look(&self, focus: Option<Focus>, fresh: Option<u64>) -> bool {
        self.wanted.set(true);
        if let Some(focus) = focus {
            *self.focus.borrow_mut() = focus;
            self.shown.set(None);
        }
        if let Some(number) = fresh {
            self.asked.set(number);
            self.shown.set(None);
            self.hurry.notify_one();
        }
        self.ring_if_due();
        self.is_due()
    }

    /// What pictures contain.
    pub fn focus(&self) -> Focus {
        self.focus.borrow().clone()
    }

    /// The newest numbered look, which a picture built from now on answers.
    pub fn asked(&self) -> u64 {
        self.asked.get()
    }

    /// The broker's change counter after a call.
    pub fn broker_changed(&self, changed: u64) {
        self.changed.set(changed);
        self.ring_if_due();
    }

    /// From the newest picture, which took so long to build, to the next. Who looks with a number waits for the answer,
    /// and gets it sooner.
    fn pause(&self, took: Duration) -> Duration {
        if self.asked.get() == self.answered.get() {
            PICTURE_INTERVAL
        } else {
            (took * FRESH_PART).min(PICTURE_INTERVAL)
        }
    }

    fn is_due(&self) -> bool {
        self.wanted.get() && self.shown.get() != Some(self.changed.get())
    }

    fn ring_if_due(&self) {
        if self.is_due() {
            self.due.notify_one();
        }
    }
}

/// Builds pictures when they are due; returns when the broker crashed.
pub async fn publish(driver: &Driver) {
    let pictures = &driver.pictures;
    let mut newest: Option<(Instant, Duration)> = None;
    loop {
        pictures.due.notified().await;
        if let Some((begun, took)) = newest {
            let mut hurried = true;
            while hurried {
                let next = begun + pictures.pause(took);
                hurried = timeout_at(next, pictures.hurry.notified()).await.is_ok();
            }
        }
        if !pictures.is_due() {
            continue;
        }
        let begun = Instant::now();
        let focus = pictures.focus();
        let look = pictures.asked();
        let anew = pictures.answered.replace(look) != look;
        let built = driver.drive(|broker, now| {
            if anew {
                broker.show_anew();
            }
            let picture = broker.picture(now, &focus);
            (picture, broker.changed())
        });
        let Ok((picture, changed)) = built else {
            return;
        };
        newest = Some((begun, begun.elapsed()));
        let picture = Box::new(picture);
        if driver.report(Report::Picture { picture, look }) {
            pictures.wanted.set(false);
            pictures.shown.set(Some(changed));
        } else {
            pictures.due.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_picture_is_due_only_for_a_reader_who_has_not_seen_it() {
        let pictures = Pictures::default();
        pictures.broker_changed(1);
        assert!(!pictures.is_due(), "nobody looks");
        assert!(pictures.look(None, None));
        assert!(pictures.is_due());
        pictures.shown.set(Some(1));
        assert!(!pictures.is_due(), "nothing new");
        assert!(!pictures.look(None, None), "nothing new to one who asks");
        assert!(pictures.look(None, Some(1)), "asked for a fresh one");
        pictures.shown.set(Some(1));
        assert!(pictures.look(Some(Focus::default()), None), "another focus");
    }
}
