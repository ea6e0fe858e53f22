//! A window without a screen: it draws the snapshots that it is given, and returns the pixels. It has no input and can
//! send no commands, so it draws no buttons that would change the cluster.

use std::sync::Arc;

use egui::{Context, FullOutput, Pos2, RawInput, Rect, Theme, Vec2};
use klar_base::ids::Time;
use klar_base::wall_clock::WallTime;
use klar_model::{ClusterSnapshot, SnapshotFocus, VisibleRows};
use klar_query::history::MetricsHistory;
use klar_source::SourceCapabilities;
use klar_source::recorded::RecordedSource;
use klar_source::recording::SnapshotRecording;
use klar_widgets::theme;

use super::{MeshRasterizer, RasterImage};
use crate::context::main_view::MainView;
use crate::context::state::notices::NoticeQueue;
use crate::context::state::{ThemeChoice, UiState};
use crate::context::{ConfirmationGate, ViewContext};
use crate::shell::{self, views};

/// The passes before the first image, in which the zoom and the sizes of the panels settle.
const WARM_UP_PASSES: usize = 3;
/// The time between two passes. It is longer than any of egui's transitions, so that no image catches one halfway.
const PASS_INTERVAL_S: f64 = 2.0;

pub struct OffscreenWindow {
    pub state: UiState,
    ctx: Context,
    views: Vec<Box<dyn MainView>>,
    history: MetricsHistory,
    rasterizer: MeshRasterizer,
    pixels: Vec2,
    passes: usize,
}

impl OffscreenWindow {
    pub fn new(state: UiState, [width, height]: [u16; 2]) -> OffscreenWindow {
        let ctx = Context::default();
        theme::install(&ctx);
        ctx.set_theme(match state.preferences.theme {
            ThemeChoice::Light => Theme::Light,
            ThemeChoice::Dark | ThemeChoice::System => Theme::Dark,
        });
        OffscreenWindow {
            state,
            ctx,
            views: views::all(),
            history: MetricsHistory::default(),
            rasterizer: MeshRasterizer::default(),
            pixels: Vec2::new(f32::from(width), f32::from(height)),
            passes: 0,
        }
    }

    /// Takes note of a snapshot's counters without drawing it. `seen` is the wall-clock time when it was observed.
    pub fn observe_rates(&mut self, snapshot: &Arc<ClusterSnapshot>, seen: WallTime) {
        self.history.observe(snapshot.time, seen, snapshot);
    }

    pub fn render(
        &mut self,
        snapshot: &Arc<ClusterSnapshot>,
        now: Time,
        seen: WallTime,
    ) -> RasterImage {
        self.observe_rates(snapshot, seen);
        self.state.key_palette.observe(snapshot);
        while self.passes < WARM_UP_PASSES {
            self.run_pass(snapshot, now, seen);
        }
        let output = self.run_pass(snapshot, now, seen);
        let scale = output.pixels_per_point;
        self.rasterizer.paint(&self.ctx, output.shapes, scale)
    }

    fn run_pass(
        &mut self,
        snapshot: &Arc<ClusterSnapshot>,
        now: Time,
        seen: WallTime,
    ) -> FullOutput {
        self.passes += 1;
        let points = self.pixels / self.ctx.zoom_factor();
        let input = RawInput {
            screen_rect: Some(Rect::from_min_size(Pos2::ZERO, points)),
            time: Some(self.passes as f64 * PASS_INTERVAL_S),
            ..RawInput::default()
        };
        let source = RecordedSource::new(Arc::clone(snapshot));
        let mut output = self.ctx.run_ui(input, |ui| {
            let mut view = ViewContext {
                snapshot,
                state: &mut self.state,
                history: &self.history,
                recording: &SnapshotRecording::default(),
                present: None,
                notices: &mut NoticeQueue::default(),
                focus: &mut SnapshotFocus::default(),
                visible_rows: &mut VisibleRows::default(),
                wanted_traffic: None,
                now,
                wall: seen,
                rate_time: seen,
                abilities: SourceCapabilities::NONE,
                is_dark: self.ctx.theme() == Theme::Dark,
                ctx: &self.ctx,
                source: ConfirmationGate::new(&source),
            };
            shell::draw(ui, &mut self.views, &mut view);
        });
        self.rasterizer.update_textures(&mut output.textures_delta);
        output
    }
}
