//! The window: the only module that knows egui.
//!
//! It reads one immutable picture a frame, draws it, and sends commands. It never waits for a broker, a disk or a socket,
//! and repaints only for news, for input, and once a second for the clock while the pointer is in it.
//!
//! Reading order: `query` (questions to a picture), `state` and `scene` (what a view is given), `actions` (what can be
//! done), one of the `views`, `shell` (the frame around them).

pub mod actions;
mod clusters;
pub mod desktop;
pub mod dialogs;
pub mod format;
pub mod forms;
pub mod history;
pub mod input;
pub mod inspector;
pub mod panels;
mod past;
pub mod query;
pub mod scene;
pub mod shell;
pub mod state;
pub mod theme;
pub mod views;
pub mod widgets;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub use clusters::{Clusters, Described, Saved};
pub use desktop::run::{RunError, WindowOptions, run};
use klar_base::ids::Time;
use klar_inspect::{ClusterSnapshot, Failure, Focus, Sight};
use klar_source::Source;
use klar_source::recording::{Recorder, Recording};

use self::desktop::other_klar::OtherKlars;
use self::desktop::settings::SettingsFile;
use self::history::History;
use self::history::flights::Flights;
use self::input::steady;
use self::past::Past;
use self::query::scenes;
use self::scene::{Present, Scene};
use self::state::lessons::{ALL, Ask};
use self::state::notices::Notices;
use self::state::{Dialog, Looking, ThemeChoice, UiState, ViewKey};
use self::views::View;

/// Milliseconds after which the window looks again while rates fall or a notice is up.
const LOOK_AGAIN_MS: u64 = 250;
/// Milliseconds from frame to frame while only the clock goes on.
const CLOCK_FRAME_MS: u64 = 1_000;
/// Milliseconds from frame to frame while requests fly.
const FLIGHT_FRAME_MS: u64 = 33;
/// Milliseconds from frame to frame while a lesson does something.
const LESSON_FRAME_MS: u64 = 100;
/// How long a window that closes waits for a lesson to be taken back. What is left then, the next window removes.
const CLOSES_WITHIN: Duration = Duration::from_secs(5);
/// From one look at the cluster to the next meanwhile.
const CLOSING_LOOK: Duration = Duration::from_millis(20);

/// The window's content: state, views, and where pictures come from.
pub struct App {
    source: Box<dyn Source>,
    state: UiState,
    history: History,
    flights: Flights,
    recorder: Recorder,
    past: Past,
    /// There is a cluster behind the pictures, and not a recording that has ended.
    runs: bool,
    notices: Notices,
    views: Vec<Box<dyn View>>,
    dialogs: dialogs::Dialogs,
    settings: SettingsFile,
    others: OtherKlars,
    sent_focus: Focus,
    sent_sight: Sight,
    clock: Clock,
    /// The view the window opened with, until a picture says whether the cluster is empty.
    opened_with: Option<ViewKey>,
}

/// How the window knows what time it is.
#[derive(Debug, Clone, Copy)]
enum Clock {
    /// The newest picture's time plus what has passed since it came, so that rates fall to zero when
    /// nothing is published any more.
    Running {
        picture: Time,
        seen: Instant,
        opened: Instant,
    },
    /// The picture's time: tests and still pictures.
    Still,
}

impl App {
    /// A window on `source`; `settings` is the file choices are remembered in, `None` remembers nothing.
    pub fn new(source: Box<dyn Source>, settings: Option<PathBuf>) -> App {
        let settings = SettingsFile::open(settings);
        App {
            state: UiState::new(settings.remembered()),
            source,
            history: History::default(),
            flights: Flights::default(),
            recorder: Recorder::default(),
            past: Past::default(),
            runs: true,
            notices: Notices::default(),
            views: views::all(),
            dialogs: dialogs::Dialogs::default(),
            settings,
            others: OtherKlars::default(),
            sent_focus: Focus::default(),
            sent_sight: Sight::default(),
            clock: Clock::Running {
                picture: Time(i64::MIN),
                seen: Instant::now(),
                opened: Instant::now(),
            },
            opened_with: None,
        }
    }

    /// Has the window open with the Start view if nothing is in the cluster. Call before the first frame.
    pub fn start_if_empty(&mut self) {
        self.opened_with = Some(self.state.view);
        // The first picture may be from before any broker told of itself. Reading it asks for the next.
        self.source.latest();
    }

    /// The same window with a clock that stands at the picture's time: what tests draw.
    pub fn with_still_clock(mut self) -> App {
        self.clock = Clock::Still;
        self
    }

    /// Shows a recording instead of a cluster: the source has its last picture. It begins at the first fault, or else at
    /// the beginning, with the picture of all brokers. Call before the first frame.
    pub fn replay(&mut self, recording: Recording) {
        for (nth, moment) in recording.moments().enumerate() {
            if let Some(picture) = recording.picture(nth) {
                self.history.see(moment.at, moment.seen, &picture);
                self.state.fault_cards.see(&picture);
            }
        }
        if let (Some(damage), Some((_, last))) = (recording.damage(), recording.span()) {
            let last = format::date_time(last.as_ms());
            let failure = Failure {
                name: "The rest of the file is damaged".into(),
                what: format!("It is shown up to {last}, because {damage}"),
                what_to_do: String::new(),
            };
            self.notices.fail(Time(0), &failure);
        }
        // Chosen for what is shown, and not remembered.
        self.state.view = ViewKey::Cluster;
        self.state.looking = recording.first_fault().map(Looking::at);
        self.recorder = Recorder::of(recording);
        self.runs = false;
    }

    /// Wakes `ctx` at most `pace` after the source has news. Call once.
    pub fn wake(&self, ctx: &egui::Context, pace: Duration) {
        let ctx = ctx.clone();
        self.source
            .on_news(Box::new(move || ctx.request_repaint_after(pace)));
    }

    /// What the user looks at.
    pub fn state_mut(&mut self) -> &mut UiState {
        &mut self.state
    }

    /// Remembers the window's size, points.
    pub fn set_window_size(&mut self, size: [f32; 2]) {
        self.state.remembered.window = size;
    }

    /// The size the window had, points.
    pub fn window_size(&self) -> [f32; 2] {
        self.state.remembered.window
    }

    /// Past pictures, for rates and curves.
    pub fn history_mut(&mut self) -> &mut History {
        &mut self.history
    }

    /// Notices in the corner.
    pub fn notices_mut(&mut self) -> &mut Notices {
        &mut self.notices
    }

    /// Draws one frame into `ui`, which is the whole window.
    pub fn draw(&mut self, ui: &mut egui::Ui) {
        self.apply_theme(ui.ctx());
        let picture = self.source.latest();
        let now = self.now(&picture);
        let wall = self.wall(picture.time);
        self.see(ui.ctx(), now, wall, &picture);
        self.choose_view(&picture);
        let kept = self.recorder.kept();
        let past = &mut self.past;
        let past = past.show(&mut self.state.looking, kept, &self.history, wall);
        self.state.fault_cards.look_at(past.map(|past| past.now));
        let shown = past.map_or(&picture, |past| &past.picture);
        self.state.record_keys.see(shown);
        let present = past.map(|_| Present {
            picture: &picture,
            history: &self.history,
            now,
            runs: self.runs,
        });
        let (mut focus, mut sight) = (Focus::default(), Sight::default());
        let ctx = ui.ctx().clone();
        let mut scene = Scene {
            picture: shown,
            state: &mut self.state,
            history: past.map_or(&self.history, |past| &past.history),
            flights: past.map_or(&self.flights, |past| &past.flights),
            kept,
            present,
            notices: &mut self.notices,
            focus: &mut focus,
            sight: &mut sight,
            now: past.map_or(now, |past| past.now),
            wall,
            measured: past.map_or(wall, |past| past.seen),
            abilities: past.map_or(self.source.abilities(), |past| past.source.abilities()),
            dark: ctx.theme() == egui::Theme::Dark,
            ctx: &ctx,
            source: scene::Gate::to(past.map_or(self.source.as_ref(), |past| &past.source)),
        };
        let order = self.views.iter().map(|view| view.key());
        actions::run_pressed(&ctx, order, &mut scene);
        shell::draw(ui, &mut self.views, &mut scene);
        self.dialogs.draw(&ctx, &self.views, &mut scene);
        shell::notices(&ctx, &mut scene);
        shell::dropping(&ctx, &mut scene);
        shell::words(&ctx, &mut scene);
        shell::keys_and_clicks(&ctx, &mut scene);
        // The past has what was asked for then, and what is recorded meanwhile stays as it is.
        if past.is_none() && focus != self.sent_focus {
            self.source.set_focus(focus.clone());
            self.sent_focus = focus;
        }
        if past.is_none() && sight != self.sent_sight {
            self.source.set_sight(sight.clone());
            self.history.follow(&sight);
            self.sent_sight = sight;
        }
        self.settings.keep(&self.state.remembered);
        self.look_again(&ctx, wall);
    }

    /// Takes note of the newest picture, and keeps it for whoever wants to look again.
    fn see(&mut self, ctx: &egui::Context, now: Time, wall: Time, picture: &Arc<ClusterSnapshot>) {
        if !self.runs {
            // Nothing in a recording is news, and there is nothing else to look at.
            self.notices.see(wall, &ClusterSnapshot::default());
            let first = self.recorder.kept().span().map(|(first, _)| first);
            self.state.looking = self.state.looking.or(first.map(Looking::at));
            return;
        }
        self.history.see(now, wall, picture);
        self.flights.see(wall, picture);
        if self.state.looking.is_none() {
            // An experiment waits for whoever looks at the past.
            self.see_lesson(ctx, wall, picture);
        }
        self.notices.see(wall, picture);
        self.state.see(wall, picture);
        self.state.fault_cards.see(picture);
        // Whoever draws at a standing clock draws at once.
        let late_us = match self.clock {
            Clock::Running { .. } => waited_us(picture),
            Clock::Still => 0,
        };
        let saves = self.state.dialog == Some(Dialog::SaveRecording);
        let held = saves || self.state.looking.is_some();
        self.recorder.see(wall, late_us, picture, held);
    }

    /// Takes back what a lesson did, and writes remembered choices that are not written yet. Call when the window closes.
    pub fn close(&mut self) {
        let picture = self.source.latest();
        if !self.runs || picture.remote.is_some() {
            // A recording has nothing that could be taken back.
        } else if picture.data_dir.is_some() {
            self.take_lesson_back(&picture.cluster_id);
        } else {
            // Everything goes with the cluster.
            self.state.remembered.take_traces(&picture.cluster_id);
        }
        self.settings.keep(&self.state.remembered);
        self.settings.write();
    }

    /// Leaves the lesson under way, and waits for a while until nothing of it is left.
    fn take_lesson_back(&mut self, cluster_id: &str) {
        self.state.lessons.ask(Ask::Leave);
        let begun = Instant::now();
        let is_left = |state: &UiState| {
            state.lessons.course().is_none() && !state.remembered.has_traces(cluster_id)
        };
        while !is_left(&self.state) && begun.elapsed() < CLOSES_WITHIN {
            let picture = self.source.latest();
            let wall = self.wall(picture.time);
            let source = &self.source;
            let mut send = |command| source.send(command);
            self.state.see_lesson(wall, &picture, false, &mut send);
            std::thread::sleep(CLOSING_LOOK);
        }
    }

    /// Lets the lesson under way see the picture. Its commands are its own matter: no notice tells of them.
    fn see_lesson(&mut self, ctx: &egui::Context, wall: Time, picture: &Arc<ClusterSnapshot>) {
        // Lessons send commands without asking, so they never run on a remote cluster.
        if picture.remote.is_some() {
            return;
        }
        let is_held = self.state.lessons.nth().is_some() && steady::is_held(ctx);
        let source = &self.source;
        let mut send = |command| source.send(command);
        self.state.see_lesson(wall, picture, is_held, &mut send);
        let course = self.state.lessons.course();
        let names = course.map(|course| &course.run.lesson().names);
        self.notices.be_quiet_about(names);
        if let Some(nth) = self.state.lessons.take_elsewhere() {
            self.others.open(ctx, &ALL[nth].name);
        }
        while let Some(failure) = self.others.failure() {
            self.notices.fail(wall, &failure);
        }
    }

    /// Shows the Start view on an empty cluster, unless somebody has gone elsewhere meanwhile.
    fn choose_view(&mut self, picture: &ClusterSnapshot) {
        // What a lesson left is being removed.
        let has_traces = self.state.remembered.has_traces(&picture.cluster_id);
        if picture.controller.is_none() || has_traces || picture.remote.is_some() {
            return;
        }
        let opened_with = self.opened_with.take();
        if opened_with == Some(self.state.view) && scenes::nothing_is_in(picture) {
            self.state.go_to(ViewKey::Start);
        }
    }

    fn apply_theme(&self, ctx: &egui::Context) {
        let preference = match self.state.remembered.theme {
            ThemeChoice::System => egui::ThemePreference::System,
            ThemeChoice::Dark => egui::ThemePreference::Dark,
            ThemeChoice::Light => egui::ThemePreference::Light,
        };
        if ctx.options(|options| options.theme_preference) != preference {
            ctx.set_theme(preference);
        }
    }

    /// The cluster's time: that of the picture plus what has passed in the cluster since.
    fn now(&mut self, picture: &ClusterSnapshot) -> Time {
        if !self.runs {
            return picture.time;
        }
        let Clock::Running {
            picture: last,
            seen,
            ..
        } = &mut self.clock
        else {
            return picture.time;
        };
        if *last != picture.time {
            *last = picture.time;
            *seen = Instant::now();
        }
        let passed = seen.elapsed() / picture.pace.slowdown.max(1);
        if picture.pace.paused {
            picture.time
        } else {
            picture.time.plus_us(micros(passed))
        }
    }

    /// The user's time, which nobody slows down: since the window opened.
    fn wall(&self, picture: Time) -> Time {
        match self.clock {
            Clock::Still => picture,
            Clock::Running { opened, .. } => Time(0).plus_us(micros(opened.elapsed())),
        }
    }

    /// Asks for another frame only while something on screen changes by time alone.
    fn look_again(&self, ctx: &egui::Context, wall: Time) {
        if self.state.looking.is_some() != self.past.shown().is_some() {
            // Chosen in this frame, drawn in the next.
            ctx.request_repaint();
        }
        if matches!(self.clock, Clock::Still) {
            return;
        }
        let picture = self.source.latest();
        let wires_shown = self.state.view == ViewKey::Cluster && self.state.open_broker.is_none();
        let flights = self
            .past
            .shown()
            .map_or(&self.flights, |past| &past.flights);
        if self.state.looking.is_some_and(|looking| looking.plays) {
            ctx.request_repaint_after(Duration::from_millis(FLIGHT_FRAME_MS));
        }
        if wires_shown && flights.are_under_way() {
            let pause = if self.state.remembered.reduce_motion {
                LOOK_AGAIN_MS
            } else {
                FLIGHT_FRAME_MS
            };
            ctx.request_repaint_after(Duration::from_millis(pause));
        }
        if self.state.lessons.is_busy() && self.state.looking.is_none() {
            ctx.request_repaint_after(Duration::from_millis(LESSON_FRAME_MS));
        }
        // Nothing counts down while time stands still.
        let mut known = picture.transactions.iter();
        let ages = self.state.shows_transactions() && known.any(|one| one.state.is_under_way());
        let counts = ages
            || !picture.deleting.is_empty()
            || self
                .history
                .census()
                .tallies()
                .iter()
                .any(|tally| tally.counts_down);
        let goes_on = self.runs && !picture.pace.paused;
        let settles = self.runs && self.history.is_settling(wall, &picture);
        if settles
            || self.notices.is_waiting()
            || self.state.undo.is_some()
            || self.settings.is_waiting()
            || counts && goes_on
        {
            ctx.request_repaint_after(Duration::from_millis(LOOK_AGAIN_MS));
        }
        // Somebody looks: the timeline moves on, and what was 3 seconds ago is 4 seconds ago.
        let is_looked_at = ctx.input(|input| input.pointer.has_pointer());
        // A remote cluster's lock counts down, and its rates fade between pictures.
        if (is_looked_at || picture.remote.is_some()) && goes_on {
            ctx.request_repaint_after(Duration::from_millis(CLOCK_FRAME_MS));
        }
    }
}

/// How long a picture has waited to be seen. The cluster's clock is behind this machine's where it was slowed.
fn waited_us(picture: &ClusterSnapshot) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = Time(0).plus_us(now.map_or(0, micros));
    now.since_us(picture.time)
        .saturating_sub(picture.pace.behind_ms * 1_000)
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
