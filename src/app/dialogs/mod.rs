//! Overlays on the views: the palette, the shortcut sheet, the Connect card.

mod connect;
mod copying;
mod create_topic;
mod destroy;
mod export_events;
mod export_records;
pub(super) mod file_field;
mod group;
mod import_records;
mod moves;
mod palette;
mod plug;
mod remove_broker;
mod save_recording;
mod shortcuts;
mod start_file;
mod topic;
mod transaction;
mod unlock;
mod word;
mod writing;

use egui::{Align2, Context, CornerRadius, Frame, Id, Label, Margin, Modal, RichText, Ui, vec2};
use klar_inspect::Failure;

use super::forms::sent::Sent;
use super::scene::Scene;
use super::state::Dialog;
use super::state::notices::Say;
use super::theme::{self, Theme, radius, size, space};
use super::views::View;
use super::widgets;

/// Partitions one topic can be given from the window.
const MAX_PARTITIONS: i32 = 10_000;

/// What the dialogs remember while they are open.
#[derive(Default)]
pub struct Dialogs {
    /// The dialog of the last frame.
    drawn: Option<Dialog>,
    top: Top,
    palette: palette::Palette,
    create: create_topic::CreateTopic,
    topic: topic::TopicDialogs,
    destroy: destroy::Destroy,
    moves: moves::MoveDialogs,
    import_records: import_records::ImportRecords,
    export_records: export_records::ExportRecords,
    copying: copying::CopyDialogs,
    export: export_events::ExportEvents,
    recording: save_recording::SaveRecording,
    start_file: start_file::StartFileDialogs,
}

impl Dialogs {
    /// Draws the open dialog, if any.
    pub fn draw(&mut self, ctx: &Context, views: &[Box<dyn View>], scene: &mut Scene<'_>) {
        self.conclude(scene);
        destroy::take_over(scene);
        self.export_records.see(scene);
        self.export.see(scene);
        self.recording.see(scene);
        self.start_file.see();
        if scene.state.dialog != self.drawn {
            let before = std::mem::replace(&mut self.drawn, scene.state.dialog.clone());
            self.begin(scene, before.as_ref());
        }
        self.import_records.see(scene);
        let Some(dialog) = scene.state.dialog.clone() else {
            return;
        };
        let width = match dialog {
            Dialog::Clusters => return,
            Dialog::Shortcuts | Dialog::Connect | Dialog::TopicSettings(_) => size::DIALOG_WIDE,
            Dialog::ImportRecords(..) => size::DIALOG_TABLE,
            Dialog::Destroy(_) | Dialog::Copy(_) => size::DIALOG_WIDE,
            Dialog::Word(_) => size::WORD,
            _ => size::DIALOG,
        };
        let mut top = self.top;
        let how = modal(ctx, scene.dark, &dialog, width, &mut top, |ui| {
            self.content(ui, views, scene, &dialog)
        });
        self.top = top;
        let closed = match how {
            Closing::Not => false,
            // A click that missed a button must not cost what was typed.
            Closing::Beside => !self.holds_input(&dialog),
            Closing::Escape => true,
        };
        // A dialog may have opened another one in place of itself.
        if closed && scene.state.dialog.as_ref() == Some(&dialog) {
            scene.state.dialog = None;
        }
    }

    fn content(
        &mut self,
        ui: &mut Ui,
        views: &[Box<dyn View>],
        scene: &mut Scene<'_>,
        dialog: &Dialog,
    ) {
        match dialog {
            Dialog::Palette => self.palette.draw(ui, views, scene),
            Dialog::Clusters => {}
            Dialog::Shortcuts => shortcuts::draw(ui, views, scene),
            Dialog::Connect => connect::draw(ui, scene),
            Dialog::Word(term) => word::draw(ui, scene, term),
            Dialog::CreateTopic => self.create.draw(ui, scene),
            Dialog::AddPartitions(name) => self.topic.add_partitions(ui, scene, name),
            Dialog::EmptyTopic(name) => topic::empty(ui, scene, name),
            Dialog::ApplyRetention(name) => topic::apply_retention(ui, scene, name),
            Dialog::CompactNow(name) => topic::compact_now(ui, scene, name),
            Dialog::TopicSettings(name) => self.topic.settings(ui, scene, name),
            Dialog::Reassign(name, index, then) => {
                self.moves.reassign(ui, scene, (name, *index), then);
            }
            Dialog::MoveLeader(name, index) => moves::leader(ui, scene, name, *index),
            Dialog::ImportRecords(..) => self.import_records.draw(ui, scene),
            Dialog::ExportRecords(..) => self.export_records.draw(ui, scene),
            Dialog::Copy(start) => self.copying.draw(ui, scene, start),
            Dialog::ExportEvents => self.export.draw(ui, scene),
            Dialog::SaveRecording => self.recording.draw(ui, scene),
            Dialog::OpenStartFile => self.start_file.open(ui, scene),
            Dialog::SaveStartFile => self.start_file.save(ui, scene),
            Dialog::PullPlug => plug::draw(ui, scene),
            Dialog::Destroy(_) => self.destroy.draw(ui, scene),
            Dialog::Unlock => unlock::draw(ui, scene),
            Dialog::RemoveBroker(broker) => remove_broker::draw(ui, scene, *broker),
            Dialog::DeleteGroup(name) => group::delete(ui, scene, name),
            Dialog::AbortTransaction(id) => transaction::abort(ui, scene, id),
            Dialog::AbortStray(producer) => transaction::abort_stray(ui, scene, *producer),
            Dialog::DeleteOffset(name, topic, index) => {
                group::delete_offset(ui, scene, name, topic, *index);
            }
        }
    }

    /// Closes a dialog whose command succeeded, and says so.
    fn conclude(&mut self, scene: &mut Scene<'_>) {
        let sent = scene.state.dialog_sent.as_ref();
        let Some(Ok(done)) = sent.and_then(|sent| sent.result.clone()) else {
            return;
        };
        scene.notices.confirm(scene.wall, done.sentence);
        scene.state.dialog_sent = None;
        if self.drawn == Some(Dialog::CreateTopic) {
            scene.state.opening = Some(self.create.take_created());
        }
        if self.drawn == Some(Dialog::OpenStartFile) {
            scene.state.leave_start();
        }
        scene.ctx.request_repaint();
        if scene.state.dialog != self.drawn {
            return;
        }
        match self.drawn {
            // The topic is ready. The dialog closes once the import has begun.
            Some(Dialog::ImportRecords(..)) => self.import_records.import(scene),
            _ => scene.state.dialog = None,
        }
    }

    /// Another dialog is open than before, or none: what is typed in the others is forgotten, but not
    /// the outcome of what they sent.
    fn begin(&mut self, scene: &mut Scene<'_>, before: Option<&Dialog>) {
        if let Some(sent) = scene.state.dialog_sent.take()
            && sent.is_waiting()
        {
            scene.notices.expect(sent.id, Say::Everything);
        }
        self.top = Top::default();
        self.palette.reset();
        self.destroy = destroy::Destroy::default();
        self.topic = topic::TopicDialogs::default();
        self.moves = moves::MoveDialogs::default();
        self.create.take_keyboard();
        self.start_file.begin();
        self.copying.end();
        match &scene.state.dialog.clone() {
            Some(Dialog::ExportEvents) => self.export.begin(scene.now),
            Some(Dialog::Copy(start)) => self.copying.begin(scene, start),
            Some(Dialog::SaveRecording) => self.recording.begin(scene.now),
            Some(Dialog::ImportRecords(file, topic)) => {
                let was_open = matches!(before, Some(Dialog::ImportRecords(..)));
                let import = &mut self.import_records;
                import.begin(file.as_deref(), topic.as_deref(), was_open);
            }
            Some(Dialog::ExportRecords(topic, search)) => {
                let search = search.as_deref();
                self.export_records.begin(scene.now, topic, search);
            }
            _ => {}
        }
    }

    /// Something was typed that closing the dialog would lose.
    fn holds_input(&self, dialog: &Dialog) -> bool {
        match dialog {
            Dialog::Destroy(_) | Dialog::Copy(_) => true,
            Dialog::CreateTopic => self.create.holds_input(),
            Dialog::TopicSettings(_) => self.topic.holds_input(),
            Dialog::Reassign(..) => self.moves.holds_input(),
            Dialog::ImportRecords(..) => self.import_records.holds_input(),
            _ => false,
        }
    }
}

/// The dialog's command is under way.
fn is_waiting(scene: &Scene<'_>) -> bool {
    scene
        .state
        .dialog_sent
        .as_ref()
        .is_some_and(Sent::is_waiting)
}

/// Why the dialog's command failed, if it did: below its buttons, which it must not move.
fn failure(ui: &mut Ui, scene: &Scene<'_>) {
    let sent = scene.state.dialog_sent.as_ref();
    if let Some(failure) = sent.and_then(Sent::failure) {
        let mut failure = failure.clone();
        failure.what_to_do = scene.with_data_dir(&failure.what_to_do);
        show_failure(ui, &failure);
    }
}

/// A failure's name, what happened and what to do.
pub(super) fn show_failure(ui: &mut Ui, failure: &Failure) {
    ui.add_space(space::S);
    let name = RichText::new(&failure.name).font(theme::heading());
    ui.add(Label::new(name.color(Theme::of(ui).bad)).wrap());
    widgets::paragraph(ui, &failure.sentence());
}

/// The buttons that run the dialog's command or close it, and what went wrong.
fn confirm(
    ui: &mut Ui,
    scene: &mut Scene<'_>,
    text: &str,
    destroys: bool,
    run: impl FnOnce(&mut Scene<'_>),
) {
    ui.add_space(space::S);
    ui.horizontal(|ui| {
        let can = !is_waiting(scene);
        let clicked = if destroys {
            widgets::danger_button(ui, text).clicked()
        } else {
            widgets::primary_button_if(ui, can, text).clicked()
        };
        if clicked && can {
            run(scene);
        }
        if widgets::button(ui, "Cancel").clicked() {
            scene.state.dialog = None;
        }
    });
    failure(ui, scene);
}

/// Whether and how a dialog is being closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Closing {
    Not,
    Escape,
    /// A click on the veil.
    Beside,
}

/// Where the upper edge of a dialog stands. It is in the middle of the window when it opens; what appears in it later
/// moves nothing that stood there.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Top {
    y: f32,
    frames: u32,
}

impl Top {
    /// For a dialog that does not begin in the middle.
    pub(super) fn at(y: f32) -> Top {
        Top {
            y,
            frames: SIZING_FRAMES,
        }
    }
}

/// Frames in which a dialog finds its size.
const SIZING_FRAMES: u32 = 3;

/// Draws a dialog over a veil.
pub(super) fn modal(
    ctx: &Context,
    dark: bool,
    dialog: &Dialog,
    width: f32,
    top: &mut Top,
    content: impl FnOnce(&mut Ui),
) -> Closing {
    let theme = Theme::for_mode(dark);
    let frame = Frame::new()
        .fill(theme.panel)
        .stroke(theme.hairline())
        .corner_radius(CornerRadius::same(radius::CARD))
        .inner_margin(Margin::same(space::L as i8));
    let id = Id::unique(("dialog", format!("{dialog:?}")));
    let area = if top.frames < SIZING_FRAMES {
        Modal::default_area(id)
    } else {
        Modal::default_area(id).anchor(Align2::CENTER_TOP, vec2(0.0, top.y))
    };
    let shown = Modal::new(id)
        .area(area)
        .backdrop_color(theme.veil)
        .frame(frame)
        .show(ctx, |ui| {
            ui.set_width(width);
            content(ui);
        });
    if top.frames < SIZING_FRAMES {
        top.y = shown.response.rect.top();
        top.frames += 1;
    }
    match (shown.backdrop_response.clicked(), shown.should_close()) {
        (true, _) => Closing::Beside,
        (false, true) => Closing::Escape,
        (false, false) => Closing::Not,
    }
}
