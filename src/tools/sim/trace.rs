//! The trace of a run: a hash, and optionally a line of text per event.
//!
//! Every event changes the hash with its time, its kind, its participants and the bytes that moved. Two runs with the
//! same hash did the same things.

use bytes::Bytes;
use klar_base::ids::Time;

/// Receives one line of the trace: the event's number, its time and its text.
type TraceCallback = Box<dyn FnMut(u64, Time, &str)>;

/// How a run is traced. The default only computes the hash.
#[derive(Default)]
pub struct TraceOptions {
    /// Stop after this many events.
    pub until: Option<u64>,
    /// Called for every event.
    pub on_event: Option<TraceCallback>,
}

/// The trace of a run so far.
pub(super) struct SimTrace {
    options: TraceOptions,
    hash: u64,
    events: u64,
}

/// The prime of FNV-1a, 64 bits.
const PRIME: u64 = 0x0000_0100_0000_01b3;
/// The offset basis of FNV-1a, 64 bits.
const BASIS: u64 = 0xcbf2_9ce4_8422_2325;

impl SimTrace {
    pub fn new(options: TraceOptions) -> SimTrace {
        SimTrace {
            options,
            hash: BASIS,
            events: 0,
        }
    }

    /// One event: numbers that identify it, the bytes that moved, and its line.
    pub fn event(
        &mut self,
        now: Time,
        numbers: &[u64],
        moved: Option<&Bytes>,
        line: impl FnOnce() -> String,
    ) {
        // A run stops only between two steps, and one step can have several events.
        if self.is_over() {
            return;
        }

        self.events += 1;
        self.mix(now.0 as u64);
        for number in numbers {
            self.mix(*number);
        }
        if let Some(bytes) = moved {
            self.mix(bytes.len() as u64);
            self.mix(u64::from(crc32c::crc32c(bytes)));
        }
        if let Some(callback) = &mut self.options.on_event {
            callback(self.events, now, &line());
        }
    }

    /// Records an event that is identified by its text alone.
    pub fn text(&mut self, now: Time, text: &str) {
        let crc = crc32c::crc32c(text.as_bytes());
        self.event(now, &[u64::from(crc)], None, || text.to_owned());
    }

    fn mix(&mut self, number: u64) {
        for byte in number.to_le_bytes() {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(PRIME);
        }
    }

    pub fn hash(&self) -> u64 {
        self.hash
    }

    pub fn events(&self) -> u64 {
        self.events
    }

    /// Whether the event limit has been reached.
    pub fn is_over(&self) -> bool {
        self.options.until.is_some_and(|until| self.events >= until)
    }
}
