//! The failed test that a recording was saved for, and the moment and the period that a replay first shows.

use klar_base::ids::Time;
use klar_base::wall_clock::WallTime;
use klar_model::{one_line, plain_text};
use serde::{Deserialize, Serialize};

use super::SnapshotRecording;

const MAX_TITLE_CHARS: usize = 300;
const MAX_MESSAGE_CHARS: usize = 4_000;

/// The test failed at the end of the recording.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedTest {
    pub title: String,
    pub message: String,
    /// Wall-clock time, in microseconds since the Unix epoch.
    pub began_us: Option<i64>,
}

impl FailedTest {
    /// Removes colour codes, escapes hidden characters and applies the limits. Only the message keeps its lines.
    pub fn sanitized(&self) -> FailedTest {
        let title = without_colours(&self.title);
        let message = without_colours(&self.message).replace("\r\n", "\n");
        FailedTest {
            title: shortened(
                &one_line(&shortened(&title, MAX_TITLE_CHARS)),
                MAX_TITLE_CHARS,
            ),
            message: shortened(
                &plain_text(&shortened(&message, MAX_MESSAGE_CHARS)),
                MAX_MESSAGE_CHARS,
            ),
            began_us: self.began_us.filter(|began_us| *began_us >= 0),
        }
    }
}

/// Test runners colour their messages with sequences such as `ESC [ 31 m`.
fn without_colours(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let after_numbers = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        match after_numbers.strip_prefix('m') {
            Some(rest) => plain.push_str(rest),
            None => plain.extend(["\x1b[", part]),
        }
    }
    plain
}

fn shortened(text: &str, max_chars: usize) -> String {
    let mut chars = text.trim().chars();
    let mut kept: String = chars.by_ref().take(max_chars).collect();
    kept.extend(chars.next().map(|_| '…'));
    kept
}

impl SnapshotRecording {
    /// The moment at which a replay opens.
    pub fn opening_time(&self) -> Option<Time> {
        let (first, last) = self.span()?;
        // Only the last moment has all of the records that were read when the file was saved.
        if self.appendix.failed_test.is_some() || !self.appendix.lanes.is_empty() {
            return Some(last);
        }

        let mut topics = self.frames.front()?.snapshot.topics.iter();
        let begins_empty = topics.all(|topic| topic.internal);
        self.first_fault()
            .or(Some(if begins_empty { last } else { first }))
    }

    /// The cluster time that the failed test took, or else the whole recording; `None` if that is a single moment.
    pub fn relevant_duration_us(&self) -> Option<u64> {
        let (first, last) = (self.frames.front()?, self.frames.back()?);
        let began_us = self
            .appendix
            .failed_test
            .as_ref()
            .and_then(|test| test.began_us);
        let began = began_us.map_or(first.at, |us| last.snapshot.cluster_time_at(WallTime(us)));
        Some(last.at.since_us(began.max(Time(0)))).filter(|us| *us > 0)
    }
}
