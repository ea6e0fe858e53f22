//! The panel that guides the user through a lesson: the background, the question, and the answer once it has happened.
//!
//! A clicked control stays in place for a second: guesses do not move until their answer comes, and the footer always
//! has the same three buttons.

use egui::{
    Align, CornerRadius, Frame, Label, Layout, Margin, Rect, RichText, Role, ScrollArea, Sense,
    Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2,
};
use klar_inspect::{Command, Failure};
use klar_source::lessons::LessonPhase;

use crate::actions::lessons::GUESS_KEYS;
use crate::query::lessons::LessonStall;
use crate::state::lessons::{
    ALL_LESSONS, ActiveLesson, LessonController, LessonInput, PendingLesson,
};
use crate::theme::{self, ColorTheme, radius, size, space};
use crate::view_context::ViewContext;
use crate::widgets::{self, inline_code_job, inline_code_paragraph};

const PROGRESS_BAR_HEIGHT: f32 = 4.0;
/// The tooltip of a disabled button.
const DISABLED_HINT: &str = "Not before the experiment has begun, nor once it is left";
/// The opacity of a tinted card's background.
const TINT_OPACITY: f32 = 0.12;

/// The name prefixes of errors that a retry cannot fix, because what the command refers to no longer exists.
const NOT_FOUND_ERROR_PREFIXES: [&str; 3] = [
    "NO_SUCH_",
    "GROUP_ID_NOT_FOUND",
    "UNKNOWN_TOPIC_OR_PARTITION",
];

/// Draws the current lesson.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let lessons = &view.state.lessons;
    let presenting = &view.state.presenter;
    let marked = presenting.is_on.then_some(presenting.marked_answer);
    let mut request = draw_footer(ui, lessons);
    let halt = lessons.stall();
    let mut help = None;
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show(ui, |ui| {
            // Room for the floating scroll bar.
            ui.set_max_width(ui.available_width() - space::S);
            let in_body = match (lessons.active(), lessons.pending()) {
                (Some(progress), _) => {
                    draw_current_step(ui, view, progress, halt.is_some(), marked)
                }
                (None, Some(next)) => draw_next(ui, next, lessons),
                (None, None) => None,
            };
            request = request.or(in_body);
            help = halt.and_then(|halt| draw_halt(ui, halt));
        });
    if let Some(command) = help {
        view.send(command);
    }
    if let Some(ask) = request {
        view.state.send_lesson_input(ask);
    }
}

/// Draws the buttons that are present throughout a lesson.
fn draw_footer(ui: &mut Ui, lessons: &LessonController) -> Option<LessonInput> {
    // Match the width of the content above, which leaves space for its scroll bar.
    let margin = Margin {
        left: 0,
        ..Margin::same(space::S as i8)
    };
    let drawn = egui::Panel::bottom("lesson foot")
        .show_separator_line(false)
        .frame(Frame::new().inner_margin(margin))
        .show(ui, |ui| {
            let mut request = None;
            ui.horizontal(|ui| {
                let can = |ask| lessons.accepts(ask);
                if widgets::button_if(ui, can(LessonInput::Leave), "Leave", DISABLED_HINT).clicked()
                {
                    request = Some(LessonInput::Leave);
                }
                ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
                    if widgets::primary_button_if(ui, can(LessonInput::Continue), "Go on").clicked()
                    {
                        request = Some(LessonInput::Continue);
                    }
                    let failure = lessons.active().and_then(|progress| progress.run.failure());
                    let over = if failure.is_some_and(is_not_found) {
                        widgets::primary_button_if(ui, can(LessonInput::StartOver), "Start over")
                    } else {
                        widgets::button_if(
                            ui,
                            can(LessonInput::StartOver),
                            "Start over",
                            DISABLED_HINT,
                        )
                    };
                    if over.clicked() {
                        request = Some(LessonInput::StartOver);
                    }
                });
            });
            request
        });
    drawn.inner
}

/// Draws the current step. `marked` is the answer highlighted with the arrow keys in presenter mode.
fn draw_current_step(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    progress: &ActiveLesson,
    is_halted: bool,
    marked: Option<usize>,
) -> Option<LessonInput> {
    let lesson = progress.run.lesson();
    let (at, steps) = (progress.run.step_index(), lesson.steps.len());
    draw_header(ui, progress.index, &format!("step {} of {steps}", at + 1));
    draw_progress_bar(ui, at, steps, progress.shown_phase == LessonPhase::Answered);
    ui.add_space(space::XS);
    let mut request = None;
    match progress.shown_phase {
        LessonPhase::Preparing if progress.run.failure().is_none() && !is_halted => {
            widgets::paragraph(ui, "Getting ready: klar makes what the experiment needs.");
        }
        LessonPhase::Preparing => {}
        // The question reappears once the missing broker is back.
        LessonPhase::Asking if is_halted => {}
        LessonPhase::Asking | LessonPhase::Acting => request = draw_question(ui, progress, marked),
        LessonPhase::Answered => draw_answer(ui, progress),
        LessonPhase::Leaving | LessonPhase::Left => {
            let sentence = "klar is cleaning up: it removes what the experiment made and repairs \
                            what it broke.";
            widgets::paragraph(ui, sentence);
        }
    }
    if let Some(failure) = progress.run.failure()
        && draw_failure(ui, view, failure)
    {
        request = Some(LessonInput::TryAgain);
    }
    request
}

/// Draws the lesson's number and name, and the current step.
fn draw_header(ui: &mut Ui, nth: usize, step: &str) {
    let theme = ColorTheme::of(ui);
    let step = ui
        .painter()
        .layout_no_wrap(step.to_owned(), theme::small(), theme.muted);
    let room = ui.available_width() - step.size().x - space::M;
    let name = format!("{} · {}", nth + 1, ALL_LESSONS[nth].name);
    ui.horizontal_top(|ui| {
        ui.vertical(|ui| {
            ui.set_width(room);
            inline_code_paragraph(ui, &name, &theme::heading(), theme.text);
        });
        ui.with_layout(Layout::right_to_left(Align::Min), |ui| ui.label(step));
    });
}

/// Draws one segment per step, coloured as done, current or upcoming.
fn draw_progress_bar(ui: &mut Ui, at: usize, steps: usize, is_answered: bool) {
    let theme = ColorTheme::of(ui);
    let whole = vec2(ui.available_width(), PROGRESS_BAR_HEIGHT);
    let (rect, _) = ui.allocate_exact_size(whole, Sense::hover());
    let pitch = (rect.width() + space::XS) / steps as f32;
    for step in 0..steps {
        let left = rect.left() + pitch * step as f32;
        let piece = Rect::from_min_size(
            pos2(left, rect.top()),
            vec2(pitch - space::XS, PROGRESS_BAR_HEIGHT),
        );
        let color = match step {
            step if step < at || (step == at && is_answered) => theme.ok,
            step if step == at => theme.accent,
            _ => theme.line,
        };
        ui.painter()
            .rect_filled(piece, PROGRESS_BAR_HEIGHT / 2.0, color);
    }
}

fn draw_question(
    ui: &mut Ui,
    progress: &ActiveLesson,
    marked: Option<usize>,
) -> Option<LessonInput> {
    let theme = ColorTheme::of(ui);
    let (run, step) = (&progress.run, progress.run.step());
    if !step.say.is_empty() {
        inline_code_paragraph(ui, &run.text(&step.say), &theme::body(), theme.muted);
    }
    if !step.ask.is_empty() {
        inline_code_paragraph(ui, &run.text(&step.ask), &theme::heading(), theme.text);
    }
    let mut request = None;
    let is_open = progress.shown_phase == LessonPhase::Asking;
    for (nth, text) in step.guesses.iter().enumerate() {
        let chosen = run.guessed() == Some(nth);
        let look = GuessButtonState {
            is_open,
            is_chosen: chosen,
            is_marked: marked == Some(nth),
        };
        if guess_button(ui, &run.text(text), look) {
            request = Some(LessonInput::Guess(nth));
        }
    }
    if step.guesses.is_empty() && !step.button.is_empty() {
        let text = run.text(&step.button);
        if widgets::primary_button_if(ui, is_open, &text).clicked() {
            request = Some(LessonInput::Guess(0));
        }
    }
    if !is_open && run.failure().is_none() {
        let awaited = format!("Waiting for {} \u{2026}", run.text(&step.waits_for));
        inline_code_paragraph(ui, &awaited, &theme::body(), theme.text);
    } else if let Some(last) = step.guesses.len().checked_sub(1).filter(|_| is_open) {
        let mac = ui.ctx().os().is_mac();
        let key = |nth: usize| GUESS_KEYS.get(nth).map(|keys| keys.label(mac));
        if let (Some(first), Some(last)) = (key(0), key(last)) {
            widgets::small(ui, &format!("Or press {first} to {last}."));
        }
    }
    request
}

struct GuessButtonState {
    is_open: bool,
    is_chosen: bool,
    is_marked: bool,
}

/// Draws one possible answer. All answers stay visible after one has been chosen.
fn guess_button(ui: &mut Ui, text: &str, look: GuessButtonState) -> bool {
    let (is_open, is_chosen) = (look.is_open, look.is_chosen);
    let theme = ColorTheme::of(ui);
    let (x, y) = (space::M, space::XS + 2.0);
    let color = if is_open || is_chosen {
        theme.text
    } else {
        theme.muted
    };
    let width = ui.available_width();
    let mut job = inline_code_job(text, &theme::body(), color);
    job.wrap.max_width = width - 2.0 * x;
    let galley = ui.painter().layout_job(job);
    let height = (galley.size().y + 2.0 * y).max(size::CONTROL);
    let sense = if is_open {
        Sense::click()
    } else {
        Sense::hover()
    };
    let (rect, response) = ui.allocate_exact_size(vec2(width, height), sense);
    let name = galley.text().to_owned();
    response.widget_info(|| {
        if is_open {
            WidgetInfo::labeled(Role::Button, true, &name)
        } else {
            WidgetInfo::selected(Role::RadioButton, false, is_chosen, &name)
        }
    });
    let is_highlighted = is_open && (response.hovered() || look.is_marked);
    let (fill, edge) = match (is_chosen, is_highlighted) {
        (true, _) => (theme.selected, theme.accent),
        (false, true) if look.is_marked => (theme.hover, theme.accent),
        (false, true) => (theme.hover, theme.faint),
        (false, false) => (theme.card, theme.line),
    };
    let round = CornerRadius::same(radius::CONTROL);
    let edge = Stroke::new(size::LINE, edge);
    ui.painter()
        .rect(rect, round, fill, edge, StrokeKind::Inside);
    widgets::focus_ring(ui, &response, rect);
    let at = pos2(rect.left() + x, rect.center().y - galley.size().y / 2.0);
    ui.painter().galley(at, galley, color);
    response.clicked()
}

fn draw_answer(ui: &mut Ui, progress: &ActiveLesson) {
    let theme = ColorTheme::of(ui);
    let (run, step) = (&progress.run, progress.run.step());
    if !step.ask.is_empty() {
        inline_code_paragraph(ui, &run.text(&step.ask), &theme::body(), theme.muted);
    }
    let guessed = run.guessed().and_then(|nth| step.guesses.get(nth));
    if let Some(guessed) = guessed {
        let guessed = format!("You guessed: \u{201c}{}\u{201d}.", run.text(guessed));
        inline_code_paragraph(ui, &guessed, &theme::body(), theme.text);
    }
    tinted_card(ui, theme.ok, |ui| {
        inline_code_paragraph(ui, &run.text(&step.answer), &theme::heading(), theme.ok);
        if !step.why.is_empty() {
            inline_code_paragraph(ui, &run.text(&step.why), &theme::body(), theme.text);
        }
    });
    if !progress.is_last_step() {
        return;
    }
    let Some(next) = ALL_LESSONS.get(progress.index + 1) else {
        let sentence = "That was the last one. Each can be taken again.";
        widgets::paragraph(ui, sentence);
        return;
    };
    ui.add_space(space::S);
    widgets::small(ui, "Go on with");
    widgets::heading(ui, &next.name);
    inline_code_paragraph(ui, &next.says, &theme::small(), theme.muted);
}

/// Explains why the lesson cannot continue by itself. Returns the command that fixes it, if the user clicked its
/// button.
fn draw_halt(ui: &mut Ui, halt: &LessonStall) -> Option<Command> {
    let theme = ColorTheme::of(ui);
    tinted_card(ui, theme.warning, |ui| {
        inline_code_paragraph(ui, &halt.title, &theme::heading(), theme.text);
        inline_code_paragraph(ui, halt.explanation, &theme::body(), theme.text);
        let (name, command) = halt.remedy.as_ref()?;
        let wanted = widgets::primary_button(ui, name).clicked();
        wanted.then(|| command.clone())
    })
}

/// Explains why the lesson failed. Returns true if the user wants to retry.
fn draw_failure(ui: &mut Ui, view: &ViewContext<'_>, failure: &Failure) -> bool {
    let theme = ColorTheme::of(ui);
    tinted_card(ui, theme.bad, |ui| {
        let name = RichText::new(&failure.name).font(theme::heading());
        ui.add(Label::new(name.color(theme.bad)).wrap());
        inline_code_paragraph(
            ui,
            &view.with_data_dir(&failure.sentence()),
            &theme::body(),
            theme.text,
        );
        if is_not_found(failure) {
            widgets::paragraph(ui, "The experiment needs it. Start over to have it again.");
            return false;
        }
        widgets::button(ui, "Try again").clicked()
    })
}

/// Whether the failure is about something that no longer exists, so that only starting over helps.
fn is_not_found(failure: &Failure) -> bool {
    NOT_FOUND_ERROR_PREFIXES
        .iter()
        .any(|name| failure.name.starts_with(name))
}

/// Draws a card tinted in a colour that signals success, a warning or a failure.
fn tinted_card<R>(ui: &mut Ui, color: egui::Color32, content: impl FnOnce(&mut Ui) -> R) -> R {
    let drawn = Frame::new()
        .fill(color.gamma_multiply(TINT_OPACITY))
        .stroke(Stroke::new(size::LINE, color.gamma_multiply(0.6)))
        .corner_radius(CornerRadius::same(radius::CARD))
        .inner_margin(Margin::same(space::M as i8))
        .show(ui, |ui| {
            ui.set_width(ui.available_width());
            ui.spacing_mut().item_spacing.y = space::XS;
            content(ui)
        });
    drawn.inner
}

/// Draws a lesson that has not begun: what it is about, and what blocks it.
fn draw_next(ui: &mut Ui, next: &PendingLesson, lessons: &LessonController) -> Option<LessonInput> {
    let theme = ColorTheme::of(ui);
    let lesson = &ALL_LESSONS[next.index];
    draw_header(ui, next.index, "");
    inline_code_paragraph(ui, &lesson.says, &theme::body(), theme.muted);
    let Some(obstacle) = &next.obstacle else {
        let sentence = "It begins once klar has cleaned up after the previous experiment.";
        widgets::paragraph(ui, sentence);
        return None;
    };
    if next.elsewhere {
        widgets::paragraph(ui, "It opens in a window with a cluster of its own.");
        return None;
    }
    tinted_card(ui, theme.warning, |ui| {
        inline_code_paragraph(ui, &obstacle.message, &theme::body(), theme.text);
    });
    let mut request = None;
    let own = "Open a cluster of its own";
    if widgets::button_if(
        ui,
        lessons.accepts(LessonInput::StartElsewhere),
        own,
        DISABLED_HINT,
    )
    .clicked()
    {
        request = Some(LessonInput::StartElsewhere);
    }
    if obstacle.can_override {
        let anyway = widgets::button_if(
            ui,
            lessons.accepts(LessonInput::StartAnyway),
            "Go on anyway",
            DISABLED_HINT,
        );
        if anyway.clicked() {
            request = Some(LessonInput::StartAnyway);
        }
    }
    widgets::small_wrapped(
        ui,
        "It opens in another window and disappears when you close that window.",
    );
    request
}
