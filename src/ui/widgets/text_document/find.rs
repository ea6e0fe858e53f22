//! Finds a text in a document, ignoring case.

use std::ops::Range;

use klar_query::format;

const MAX_MATCHES: usize = 1_000_000;

#[derive(Debug, Clone, Default)]
pub struct TextMatches {
    ranges: Vec<Range<usize>>,
}

impl TextMatches {
    pub fn find(text: &str, wanted: &str) -> TextMatches {
        if wanted.is_empty() {
            return TextMatches::default();
        }
        let (text, wanted) = (lower_case(text), lower_case(wanted));
        let found = text.match_indices(&wanted).take(MAX_MATCHES);
        let ranges = found.map(|(at, _)| at..at + wanted.len()).collect();
        TextMatches { ranges }
    }

    /// The nearest match that starts at or after an offset, or before it. The search wraps around.
    pub fn next(&self, offset: usize, forward: bool) -> Option<Range<usize>> {
        next_range(&self.ranges, offset, forward)
    }

    pub fn overlapping(&self, bytes: &Range<usize>) -> &[Range<usize>] {
        let rest = &self.ranges[self
            .ranges
            .partition_point(|found| found.end <= bytes.start)..];
        &rest[..rest.partition_point(|found| found.start < bytes.end)]
    }

    /// `2 of 5` if a match is selected, and otherwise `5 found`.
    pub fn summary(&self, selection: &Range<usize>) -> String {
        let more = if self.ranges.len() == MAX_MATCHES {
            "+"
        } else {
            ""
        };
        let count = format::count(self.ranges.len() as u64) + more;
        let index = self
            .ranges
            .partition_point(|found| found.start < selection.start);
        if self.ranges.get(index) == Some(selection) {
            format!("{} of {count}", format::count(index as u64 + 1))
        } else {
            format!("{count} found")
        }
    }
}

pub(super) fn next_range(
    ranges: &[Range<usize>],
    from: usize,
    forward: bool,
) -> Option<Range<usize>> {
    let after = ranges.partition_point(|range| range.start < from);
    let index = (after + ranges.len()).checked_sub(usize::from(!forward))?;
    Some(ranges[index.checked_rem(ranges.len())?].clone())
}

/// The few letters whose lower case has another length stay as they are, so that all offsets remain valid.
fn lower_case(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let lower = |letter: char| match letter.to_lowercase().next() {
        Some(lower) if lower.len_utf8() == letter.len_utf8() => lower,
        _ => letter,
    };
    text.chars().map(lower).collect()
}
