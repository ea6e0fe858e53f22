//! Compares two documents line by line. The result is the newer text with the removed lines in their old places.

use std::ops::Range;
use std::time::{Duration, Instant};

use klar_model::PathStep;
use similar::{Algorithm, DiffTag, capture_diff_slices_deadline};

use super::find::next_range;
use super::{TextDocument, TextFold};

/// After this time, the lines that are not matched yet count as replaced.
const DIFF_TIMEOUT: Duration = Duration::from_millis(500);
/// Texts with at most this many lines together are always compared exactly.
const MAX_UNTIMED_LINES: usize = 4_000;
/// The unchanged lines that stay visible on each side of a change.
const CONTEXT_LINES: usize = 3;
const MIN_FOLDED_LINES: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineChange {
    Unchanged,
    Removed,
    Added,
}

#[derive(Debug, Clone, Default)]
pub(super) struct TextComparison {
    old: TextDocument,
    new: TextDocument,
    /// For each line, its line in `old` if it was removed, and otherwise in `new`.
    sources: Vec<(LineChange, usize)>,
    /// For each line of `new`, its line in the comparison.
    new_lines: Vec<usize>,
    changes: Vec<Range<usize>>,
    is_coarse: bool,
}

impl TextComparison {
    fn between(old: &TextDocument, new: &TextDocument) -> TextComparison {
        let is_json = old.is_json && new.is_json;
        let [old_keys, new_keys] = [old, new].map(|document| {
            let lines = document
                .text
                .split('\n')
                .filter(|_| !document.text.is_empty());
            // A comma appears or disappears only because of the next line.
            let lines = lines.map(|line| match line.strip_suffix(',') {
                Some(without_comma) if is_json => without_comma,
                _ => line,
            });
            // Two moments have the same local time when the clocks go back, so the stored text counts too.
            let stored = (0..).map(|line| document.unfolded_at(line).map(|string| &string.token));
            Vec::from_iter(lines.zip(stored))
        });
        let is_large = old_keys.len() + new_keys.len() > MAX_UNTIMED_LINES;
        let deadline = is_large.then(|| Instant::now() + DIFF_TIMEOUT);
        let steps = capture_diff_slices_deadline(Algorithm::Myers, &old_keys, &new_keys, deadline);

        let mut result = TextComparison {
            is_coarse: deadline.is_some_and(|deadline| Instant::now() > deadline),
            old: old.clone(),
            new: new.clone(),
            ..TextComparison::default()
        };
        let mut old_line = 0;
        for step in steps {
            let (tag, old_lines, new_lines) = step.as_tag_tuple();
            let (first, mut change) = (result.sources.len(), LineChange::Unchanged);
            if tag != DiffTag::Equal {
                let removed = (old_line..).map(|line| (LineChange::Removed, line));
                result.sources.extend(removed.take(old_lines.len()));
                result
                    .changes
                    .push(first..first + old_lines.len() + new_lines.len());
                change = LineChange::Added;
            }
            for _ in new_lines {
                result.sources.push((change, result.new_lines.len()));
                result.new_lines.push(result.sources.len() - 1);
            }
            old_line += old_lines.len();
        }
        result
    }

    fn source_of(&self, line: usize) -> (&TextDocument, usize) {
        match self.sources.get(line) {
            Some(&(LineChange::Removed, line)) => (&self.old, line),
            Some(&(_, line)) => (&self.new, line),
            None => (&self.new, line),
        }
    }
}

impl TextDocument {
    pub fn compare(old: &TextDocument, new: &TextDocument) -> TextDocument {
        let comparison = TextComparison::between(old, new);
        let lines = (0..comparison.sources.len()).map(|line| {
            let (source, line) = comparison.source_of(line);
            let end = source.line_ends.get(line).copied();
            &source.text[source.line_range(line).start..end.unwrap_or(source.text.len())]
        });
        let text = Vec::from_iter(lines).join("\n");
        let containers = new.containers.iter().map(|fold| TextFold {
            first: comparison.new_lines[fold.first],
            last: comparison.new_lines[fold.last],
            ..*fold
        });

        TextDocument {
            is_json: new.is_json,
            containers: containers.collect(),
            comparison: Some(Box::new(comparison)),
            ..TextDocument::plain(text)
        }
    }

    /// The document that a line comes from, and its line there.
    pub fn source_of(&self, line: usize) -> (&TextDocument, usize) {
        let comparison = self.comparison.as_ref();
        comparison.map_or((self, line), |comparison| comparison.source_of(line))
    }

    pub fn change_of(&self, line: usize) -> LineChange {
        let comparison = self.comparison.as_ref();
        let source = comparison.and_then(|comparison| comparison.sources.get(line));
        source.map_or(LineChange::Unchanged, |(change, _)| *change)
    }

    /// The runs of removed and added lines.
    fn changes(&self) -> &[Range<usize>] {
        let comparison = self.comparison.as_ref();
        comparison.map_or(&[], |comparison| &comparison.changes)
    }

    /// The first line of the nearest change that starts at or after a line, or before it. The search wraps around.
    pub fn next_change(&self, line: usize, forward: bool) -> Option<usize> {
        Some(next_range(self.changes(), line, forward)?.start)
    }

    pub fn change_count(&self) -> usize {
        self.changes().len()
    }

    /// Whether the comparison ran out of time, so that it may mark lines that are the same.
    pub fn is_comparison_coarse(&self) -> bool {
        matches!(&self.comparison, Some(comparison) if comparison.is_coarse)
    }

    /// The first fields that changed. An added or removed object stands for everything inside it.
    pub fn changed_paths(&self, limit: usize) -> Vec<Vec<PathStep>> {
        let (mut paths, mut next_lines) = (Vec::new(), [0, 0]);
        for line in self.changes().iter().cloned().flatten() {
            let next_line = &mut next_lines[usize::from(self.change_of(line) == LineChange::Added)];
            let (source, line) = self.source_of(line);
            if paths.len() == limit {
                break;
            }
            if line >= *next_line && !source.closes_container(line) {
                *next_line = source.container_at(line).map_or(line, |fold| fold.last);
                let path = source
                    .path_of_line(line)
                    .filter(|path| !paths.contains(path));
                paths.extend(path);
            }
        }
        paths
    }

    /// A selection for the clipboard. Removed lines are left out, unless nothing else is selected.
    pub fn copied_text(&self, range: Range<usize>) -> String {
        let first = self.line_at(range.start);
        let selected = &self.text[range];
        let lines = (first..).zip(selected.split('\n'));
        let kept = lines.filter(|(line, _)| self.change_of(*line) != LineChange::Removed);
        let kept = Vec::from_iter(kept.map(|(_, text)| text)).join("\n");
        if kept.is_empty() {
            selected.to_owned()
        } else {
            kept
        }
    }

    /// Folds for the long runs of unchanged lines. Each covers whole fields, so a change's parents stay visible.
    pub(super) fn unchanged_folds(&self) -> Vec<TextFold> {
        let (mut folds, changes) = (Vec::new(), self.changes());
        if changes.is_empty() {
            return folds;
        }

        let starts = changes.iter().map(|change| change.end + CONTEXT_LINES);
        let ends = changes
            .iter()
            .map(|change| change.start.saturating_sub(CONTEXT_LINES));
        for (mut first, end) in std::iter::once(0)
            .chain(starts)
            .zip(ends.chain([self.line_count()]))
        {
            while first < end {
                let mut next = first;
                while next < end && !self.closes_container(next) {
                    match self.container_at(next).map_or(next, |fold| fold.last) {
                        last if last < end => next = last + 1,
                        _ => break,
                    }
                }
                if next - first >= MIN_FOLDED_LINES {
                    let (last, members) = (next - 1, None);
                    let container = self.container_at(first).filter(|fold| fold.last == last);
                    folds.push(container.unwrap_or(TextFold {
                        first,
                        last,
                        members,
                    }));
                }
                first = next + 1;
            }
        }
        folds
    }
}
