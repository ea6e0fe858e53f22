//! The past as the window shows it: the picture of a moment, with the rates, the curves and the requests of that time.
//!
//! Playback starts at the chosen moment and continues picture by picture. Nothing is interpolated between two pictures;
//! only the clock advances.

use std::sync::Arc;

use klar_base::ids::Time;
use klar_inspect::ClusterSnapshot;
use klar_source::recorded::RecordedSource;
use klar_source::recording::{Moment, Recording};

use super::history::History;
use super::history::flights::Flights;
use super::state::Looking;

/// Rates are measured on the pictures of so long before a moment, microseconds of the user's time …
const RATES_OVER_US: u64 = 2_000_000;
/// … of which one in so many is enough.
const RATES_EVERY_US: u64 = 250_000;
/// Further on, the past is begun anew instead of being played up to there.
const GOES_ON_US: u64 = 2_000_000;

/// What of the past is shown, if it is.
#[derive(Default)]
pub struct Past {
    shown: Option<Shown>,
    /// When the last frame was drawn, in the user's time.
    drawn: Option<Time>,
}

/// One moment, with all that a view is given.
pub struct Shown {
    pub picture: Arc<ClusterSnapshot>,
    pub history: History,
    pub flights: Flights,
    /// In the cluster's time.
    pub now: Time,
    /// As the user's clock stood then: what rates are measured by.
    pub seen: Time,
    pub source: RecordedSource,
    /// Of the picture.
    at: Time,
}

impl Past {
    /// Shows the moment that is looked at, after `looking` went on as it plays. `None` shows the present. Call once a
    /// frame.
    pub fn show(
        &mut self,
        looking: &mut Option<Looking>,
        kept: &Recording,
        present: &History,
        wall: Time,
    ) -> Option<&Shown> {
        let passed_us = self.drawn.map_or(0, |drawn| wall.since_us(drawn));
        self.drawn = Some(wall);
        let nth = looking
            .as_mut()
            .and_then(|looking| go_on(looking, kept, passed_us));
        let (Some(looking), Some(nth)) = (looking.as_ref(), nth) else {
            *looking = None;
            self.shown = None;
            return None;
        };
        let moment = kept.moment(nth)?;
        let follows = |shown: &Shown| {
            let near = moment.seen.since_us(shown.seen) <= GOES_ON_US;
            shown.at <= moment.at && near
        };
        let mut shown = match self.shown.take().filter(follows) {
            Some(shown) => shown,
            None => Shown::begin(kept, nth, present)?,
        };
        shown.reach(kept, nth);
        shown.now = looking.at;
        shown.seen = seen_at(kept, nth, looking.at);
        shown.history.see(shown.now, shown.seen, &shown.picture);
        shown.flights.see(wall, &shown.picture);
        Some(self.shown.insert(shown))
    }

    /// What is shown of it.
    pub fn shown(&self) -> Option<&Shown> {
        self.shown.as_ref()
    }
}

impl Shown {
    /// A moment without the way there: what flew before it is over.
    fn begin(kept: &Recording, nth: usize, present: &History) -> Option<Shown> {
        let mut before = leading_to(kept, nth);
        let first = before.pop()?;
        let (moment, picture) = (kept.moment(first)?, kept.picture(first)?);
        let mut shown = Shown {
            history: present.until(moment.at, picture.event_number),
            flights: Flights::default(),
            now: moment.at,
            seen: moment.seen,
            source: RecordedSource::new(Arc::clone(&picture)),
            at: moment.at,
            picture,
        };
        while let Some(nth) = before.pop() {
            shown.take(kept, nth);
        }
        shown.flights = Flights::default();
        Some(shown)
    }

    /// Shows every picture up to this one.
    fn reach(&mut self, kept: &Recording, nth: usize) {
        let next = kept.nth_at(self.at).map_or(0, |shown| shown + 1);
        for nth in next..=nth {
            self.take(kept, nth);
        }
    }

    fn take(&mut self, kept: &Recording, nth: usize) {
        let (Some(moment), Some(picture)) = (kept.moment(nth), kept.picture(nth)) else {
            return;
        };
        self.history.see(moment.at, moment.seen, &picture);
        self.source = RecordedSource::new(Arc::clone(&picture));
        self.picture = picture;
        self.at = moment.at;
    }
}

/// Moves on by what has passed, as far as there are pictures, and gives the place of the one to be shown.
fn go_on(looking: &mut Looking, kept: &Recording, passed_us: u64) -> Option<usize> {
    let (first, last) = kept.span()?;
    if looking.plays {
        let passed_us = passed_us / u64::from(looking.slowdown.max(1));
        looking.at = looking.at.plus_us(passed_us);
    }
    if looking.at >= last {
        looking.plays = false;
    }
    looking.at = looking.at.clamp(first, last);
    let nth = kept.nth_at(looking.at)?;
    // Nothing is known of the time in which nobody looked.
    let next = kept.moment(nth + 1).filter(|next| next.unseen_before);
    if let Some(next) = next.filter(|_| looking.plays) {
        looking.at = next.at;
        return Some(nth + 1);
    }
    Some(nth)
}

/// The pictures that rates are measured on at a moment, newest first: at least that moment's own.
fn leading_to(kept: &Recording, nth: usize) -> Vec<usize> {
    let mut leading = vec![nth];
    let seen = |nth: usize| kept.moment(nth).map_or(Time(0), |moment| moment.seen);
    let mut last = seen(nth);
    for before in (0..nth).rev() {
        if last.since_us(seen(before)) >= RATES_EVERY_US {
            last = seen(before);
            leading.push(before);
        }
        if seen(nth).since_us(last) >= RATES_OVER_US {
            break;
        }
    }
    leading
}

/// How the user's clock stood at a moment after a picture was seen and before the next one was.
fn seen_at(kept: &Recording, nth: usize, at: Time) -> Time {
    let Some(moment) = kept.moment(nth) else {
        return at;
    };
    let seen = moment.seen.plus_us(at.since_us(moment.at));
    let next = kept.moment(nth + 1);
    next.map_or(seen, |next: &Moment| seen.min(next.seen))
}
