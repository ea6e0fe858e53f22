//! Where the parts of one lane of cells are, top to bottom, and which of them have room.

use egui::Rect;

use super::lane::{Metrics, snap};

/// Lines that brackets of transactions are drawn in: those that overlap lie above each other.
pub(super) const LEVELS: usize = 3;
/// Groups whose records are shown below a lane.
pub const READERS: usize = 3;

/// Heights from the top of the canvas on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Parts {
    pub epochs: f32,
    pub cells: f32,
    pub cells_end: f32,
    pub batches: f32,
    /// Where the first replica's strip begins.
    pub strips: f32,
    pub segments: f32,
    /// The line of text below the brackets of segments.
    pub line: f32,
    /// What the first group was given.
    pub readers: f32,
    /// Lines of transactions above the cells; 0 where none are shown.
    pub levels: usize,
    pub readers_fit: usize,
    pub strips_fit: bool,
    pub batches_fit: bool,
    pub segments_fit: bool,
    /// There is a line of text above the cells, and one below the segments.
    pub above_fits: bool,
    pub line_fits: bool,
}

impl Parts {
    /// Replicas come before batches, batches before names, where there is not room for all.
    pub fn of(rect: Rect, replicas: usize, m: &Metrics) -> Parts {
        let strips = strips(replicas, m);
        let least = m.text_height + m.cell_height + m.bracket + m.gap * 5.0;
        let strips_fit = strips > 0.0 && rect.height() >= least - m.text_height + strips;
        let strips = if strips_fit { strips } else { 0.0 };
        let batches_fit = rect.height() >= least + m.bracket + m.gap + strips;
        let names_fit = rect.height() >= least + m.text_height + m.bracket + m.gap + strips;
        let above = if names_fit { m.text_height } else { m.gap };
        let cells = snap(rect.top() + m.gap + above, m);
        let cells_end = cells + m.cell_height;
        let batches = cells_end + m.gap;
        let below = if batches_fit { m.bracket + m.gap } else { 0.0 };
        let segments = batches + below + strips;
        Parts {
            epochs: cells - m.gap / 2.0,
            cells,
            cells_end,
            batches,
            strips: batches + below,
            segments,
            line: segments + m.bracket,
            readers: segments,
            levels: 0,
            readers_fit: 0,
            strips_fit,
            batches_fit,
            segments_fit: true,
            above_fits: names_fit,
            line_fits: names_fit,
        }
    }

    /// The same with transactions above the cells, and below them what `readers` groups were given.
    pub fn with_transactions(rect: Rect, replicas: usize, readers: usize, m: &Metrics) -> Parts {
        let mut room = rect.height() - m.gap * 2.0 - m.bracket - m.cell_height;
        let mut takes = |height: f32| {
            let fits = room >= height;
            room -= if fits { height } else { 0.0 };
            fits
        };
        // What is worth most comes first.
        let reader = reader_height(m);
        let above_fits = takes(m.text_height);
        let line_fits = takes(m.text_height + m.gap);
        let mut readers_fit = usize::from(readers > 0 && takes(reader));
        let levels = if takes(m.bracket * (LEVELS - 1) as f32) {
            LEVELS
        } else {
            1
        };
        let batches_fit = takes(m.bracket + m.gap);
        let segments_fit = takes(m.bracket);
        let strips = strips(replicas, m);
        let strips_fit = strips > 0.0 && takes(strips + m.gap);
        while readers_fit > 0 && readers_fit < readers.min(READERS) && takes(reader) {
            readers_fit += 1;
        }
        let above = if above_fits { m.text_height } else { 0.0 };
        let spans = m.bracket * levels as f32;
        let cells = snap(rect.top() + m.gap + above + spans, m);
        let cells_end = cells + m.cell_height;
        let batches = cells_end + m.gap;
        let segments = batches + if batches_fit { m.bracket + m.gap } else { 0.0 };
        let line = segments + if segments_fit { m.bracket } else { 0.0 };
        let readers = line
            + if line_fits {
                m.text_height + m.gap
            } else {
                0.0
            };
        Parts {
            epochs: cells,
            cells,
            cells_end,
            batches,
            strips: readers + reader * readers_fit as f32 + m.gap,
            segments,
            line,
            readers,
            levels,
            readers_fit,
            strips_fit,
            batches_fit,
            segments_fit,
            above_fits,
            line_fits,
        }
    }

    /// What of it others have to know.
    pub fn placed(&self) -> Placed {
        Placed {
            cells: self.cells,
            cells_end: self.cells_end,
            // Names of groups and epochs stand there.
            names_above: self.above_fits && self.levels == 0,
            segments: self.segments,
        }
    }
}

/// Where the records of a row are, down, and its segments.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Placed {
    pub cells: f32,
    pub cells_end: f32,
    pub names_above: bool,
    pub segments: f32,
}

/// A group's name with the bar below it.
pub(super) fn reader_height(m: &Metrics) -> f32 {
    m.text_height + m.strip
}

fn strips(replicas: usize, m: &Metrics) -> f32 {
    match replicas {
        0 | 1 => 0.0,
        many => m.strip_pitch * many as f32,
    }
}
