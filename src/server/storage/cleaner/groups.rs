//! Chooses the segments to merge: neighbours that together fit the size limit of one segment.

use std::ops::Range;

use klar_base::ids::Offset;

use crate::offset_index::HeaderTimestamps;

/// A sealed segment that a run reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SourceSegment {
    pub base: Offset,
    pub end: Offset,
    pub bytes: u64,
    /// The size of the larger of its two indexes.
    pub index_bytes: u64,
    pub header_times: HeaderTimestamps,
}

/// Splits the segments into consecutive groups, each of which becomes one segment.
pub(super) fn group_segments(
    sources: &[SourceSegment],
    bytes: u64,
    index_bytes: u64,
) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut size = (0, 0);
    for (n, source) in sources.iter().enumerate() {
        size = (size.0 + source.bytes, size.1 + source.index_bytes);
        let fits = size.0 <= bytes && size.1 <= index_bytes;
        match groups.last_mut() {
            Some(group) if fits && offsets_fit(source.end, sources[group.start].base) => {
                group.end = n + 1
            }
            _ => {
                groups.push(n..n + 1);
                size = (source.bytes, source.index_bytes);
            }
        }
    }
    groups
}

/// Whether one segment can hold offsets from `base` to before `end`.
fn offsets_fit(end: Offset, base: Offset) -> bool {
    end - base <= i64::from(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_join_while_they_fit_one_segment() {
        let check = |expected: &[Range<usize>], sources: &[(i64, u64, u64)]| {
            let mut base = Offset(0);
            let sources: Vec<SourceSegment> = sources
                .iter()
                .map(|(offsets, bytes, index_bytes)| {
                    let source = SourceSegment {
                        base,
                        end: base + *offsets,
                        bytes: *bytes,
                        index_bytes: *index_bytes,
                        header_times: HeaderTimestamps::Correct,
                    };
                    base = source.end;
                    source
                })
                .collect();
            assert_eq!(group_segments(&sources, 100, 10), expected);
        };
        check(&[], &[]);
        check(&[0..1, 1..3], &[(5, 90, 1), (5, 20, 1), (5, 80, 1)]);
        check(&[0..1, 1..2], &[(5, 200, 1), (5, 20, 1)]);
        check(&[0..2, 2..3], &[(5, 1, 5), (5, 1, 5), (5, 1, 1)]);
        check(&[0..1, 1..2], &[(1 << 30, 1, 1), (1 << 30, 1, 1)]);
    }
}
