//! The records that a stopped import, pipe or resend has delivered, and that its continuation passes over.
//! A resend of the last records adds the older ones between them.
//!
//! One partition can be ahead of another, so they are not only the first ones. They are named by their places in the
//! source, because the partition of a record without a key differs from run to run.
//!
//! Commands and snapshots carry them as the text of `--already-sent`: spans such as `0-120,125-130`, or `@FILE` for a
//! file with that text. Keys alternate between partitions, so the spans of one write can take megabytes.

use std::io::{self, Read as _, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use klar_base::ids::PartitionIndex;
use klar_model::{Failure, ImportPlan, shell_word};
use klar_os::open_regular;

/// A longer text goes into a file, so that it fits into a message and on a command line.
const MAX_INLINE_BYTES: usize = 500;
/// The spans of a run are limited by a producer's buffer and by the import's tally, so klar writes far less.
const MAX_FILE_BYTES: u64 = 256 * 1024 * 1024;

/// What the numbers of a span count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpanUnit {
    /// The records of a file, valid or not, or piped lines, from 0.
    Positions,
    /// The offsets of a partition.
    Offsets,
}

/// The partition of offsets, and the numbers.
pub type SentSpan = (Option<PartitionIndex>, Range<u64>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AlreadySent {
    /// They are sorted, and none is empty or touches another.
    spans: Vec<SentSpan>,
}

impl AlreadySent {
    /// # Errors
    /// The text is invalid, or its file is unreadable.
    pub fn parse(text: &str, unit: SpanUnit) -> Result<AlreadySent, String> {
        let stored;
        let spans = match AlreadySent::file_of(text) {
            Some(path) => {
                stored = read(path).map_err(|error| format!("{}: {error}", path.display()))?;
                stored.trim()
            }
            None if text.is_empty() => return Ok(AlreadySent::default()),
            None => text,
        };

        let example = match unit {
            SpanUnit::Positions => "0-120,125-130",
            SpanUnit::Offsets => "0:120-500,1:7-9",
        };
        let parsed: Option<AlreadySent> = spans
            .split(',')
            .map(|span| parse_span(span, unit))
            .collect();
        parsed
            .ok_or_else(|| format!("write spans such as {example}, or @ and a file that has them"))
    }

    /// Parses the text in a command.
    ///
    /// # Errors
    /// As for [`AlreadySent::parse`].
    pub fn of_command(text: &str, unit: SpanUnit) -> Result<AlreadySent, Failure> {
        AlreadySent::parse(text, unit).map_err(|why| {
            Failure::new(
                "NOT_SENT",
                format!("it is unknown which records were already sent: {why}"),
                "",
            )
        })
    }

    /// All records that an import passes over.
    ///
    /// # Errors
    /// As for [`AlreadySent::parse`].
    pub fn of_import(plan: &ImportPlan) -> Result<AlreadySent, Failure> {
        let mut sent = AlreadySent::of_command(&plan.already_sent, SpanUnit::Positions)?;
        sent.extend([(None, 0..plan.skip)]);
        Ok(sent)
    }

    /// The file that a text refers to.
    pub fn file_of(text: &str) -> Option<&Path> {
        text.strip_prefix('@').map(Path::new)
    }

    /// The option with a text, as a shell takes it.
    pub fn option(text: &str) -> String {
        match AlreadySent::file_of(text) {
            Some(_) => format!("--already-sent {}", shell_word(text)),
            None => format!("--already-sent {text}"),
        }
    }

    pub fn contains(&self, partition: Option<PartitionIndex>, number: u64) -> bool {
        let before = self
            .spans
            .partition_point(|(of, span)| (*of, span.end) <= (partition, number));
        let next = self.spans.get(before);
        next.is_some_and(|(of, span)| *of == partition && span.contains(&number))
    }

    /// The number of positions, if they are all at the beginning.
    pub fn as_prefix(&self) -> Option<u64> {
        match self.spans.as_slice() {
            [] => Some(0),
            [(None, span)] if span.start == 0 => Some(span.end),
            _ => None,
        }
    }

    /// The text for [`AlreadySent::parse`]. A long one is stored in a temporary file, which stays for the user.
    pub fn store(&self) -> String {
        let spans = self.spans.iter().map(|(partition, span)| match partition {
            Some(partition) => format!("{partition}:{}-{}", span.start, span.end),
            None => format!("{}-{}", span.start, span.end),
        });
        let text = Vec::from_iter(spans).join(",");
        if text.len() <= MAX_INLINE_BYTES {
            return text;
        }

        // A full disk may be what has stopped the write, and a long text is better than none.
        write(&text).map_or(text, |path| format!("@{}", path.display()))
    }

    /// Joins the span with the last one if it begins within that or at its end.
    fn push(&mut self, (partition, span): SentSpan) {
        match self.spans.last_mut() {
            Some((of, last))
                if *of == partition && (last.start..=last.end).contains(&span.start) =>
            {
                last.end = last.end.max(span.end);
            }
            _ => self.spans.push((partition, span)),
        }
    }
}

impl Extend<SentSpan> for AlreadySent {
    fn extend<I: IntoIterator<Item = SentSpan>>(&mut self, spans: I) {
        // Joining them as they come spares the memory for a span of each record.
        for span in spans.into_iter().filter(|(_, span)| !span.is_empty()) {
            self.push(span);
        }

        self.spans
            .sort_by_key(|(partition, span)| (*partition, span.start));
        for span in std::mem::take(&mut self.spans) {
            self.push(span);
        }
    }
}

impl FromIterator<SentSpan> for AlreadySent {
    fn from_iter<I: IntoIterator<Item = SentSpan>>(spans: I) -> AlreadySent {
        let mut sent = AlreadySent::default();
        sent.extend(spans);
        sent
    }
}

fn parse_span(text: &str, unit: SpanUnit) -> Option<SentSpan> {
    let (partition, numbers) = match unit {
        SpanUnit::Positions => (None, text),
        SpanUnit::Offsets => {
            let (partition, offsets) = text.split_once(':')?;
            let index = partition.parse::<i32>().ok().filter(|index| *index >= 0)?;
            (Some(PartitionIndex(index)), offsets)
        }
    };

    let (from, until) = numbers.split_once('-')?;
    let span: Range<u64> = from.parse().ok()?..until.parse().ok()?;
    (span.start <= span.end).then_some((partition, span))
}

fn read(path: &Path) -> io::Result<String> {
    let mut file = open_regular(path)?;
    if file.metadata()?.len() > MAX_FILE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }

    let mut text = String::new();
    file.read_to_string(&mut text)?;
    Ok(text)
}

fn write(text: &str) -> io::Result<PathBuf> {
    let mut file = tempfile::NamedTempFile::with_prefix("klar-already-sent-")?;
    file.write_all(text.as_bytes())?;
    Ok(file.into_temp_path().keep()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn positions(text: &str) -> AlreadySent {
        AlreadySent::parse(text, SpanUnit::Positions).unwrap()
    }

    #[test]
    fn spans_are_joined_and_end_before_their_second_number() {
        let sent =
            AlreadySent::parse("1:4-6,0:7-9,0:2-5,0:3-4,0:5-6,1:9-9", SpanUnit::Offsets).unwrap();
        assert_eq!(sent.store(), "0:2-6,0:7-9,1:4-6");

        let offsets = |index| {
            Vec::from_iter(
                (0..10).filter(|offset| sent.contains(Some(PartitionIndex(index)), *offset)),
            )
        };
        assert_eq!(offsets(0), [2, 3, 4, 5, 7, 8]);
        assert_eq!(offsets(1), [4, 5]);
    }

    #[test]
    fn a_text_that_would_pass_over_nothing_by_mistake_is_refused() {
        for text in ["3", "5-3", "0:1-2", "1-2,", "@", "@no such file"] {
            assert!(
                AlreadySent::parse(text, SpanUnit::Positions).is_err(),
                "{text}"
            );
        }
        assert!(AlreadySent::parse("1-2", SpanUnit::Offsets).is_err());
    }

    #[test]
    fn a_continuation_fills_the_gaps() {
        let mut sent = positions("0-2,3-5");
        sent.extend([(None, 5..6), (None, 7..8)]);
        assert_eq!(sent.store(), "0-2,3-6,7-8");
        assert_eq!(sent.as_prefix(), None);

        sent.extend([(None, 2..3), (None, 6..7)]);
        assert_eq!(sent.as_prefix(), Some(8));
    }

    #[test]
    fn many_spans_are_stored_in_a_file() {
        let sent = AlreadySent::from_iter((0..5_000).map(|pair| (None, 2 * pair..2 * pair + 1)));
        let text = sent.store();
        let read = positions(&text);
        std::fs::remove_file(AlreadySent::file_of(&text).unwrap()).unwrap();
        assert_eq!(read, sent);
    }
}
