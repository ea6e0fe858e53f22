//! The panel that guides the user through an experiment: the background, the question, and the answer once it has happened.
//!
//! A clicked control stays in place for a second: guesses do not move until their answer comes, and the footer always has
//! the same three buttons.

use egui::{
    Align, CornerRadius, Frame, Label, Layout, Margin, Rect, RichText, Role, ScrollArea, Sense,
    Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2,
};
use klar_inspect::{Command, Failure};
use klar_source::lessons::Phase;

use crate::actions::lessons::GUESS_KEYS;
use crate::query::lessons::Halt;
use crate::scene::Scene;
use crate::state::lessons::{ALL, Ask, Course, Lessons, Next};
use crate::theme::{self, Theme, radius, size, space};
use crate::widgets::{self, named, named_wrapped};

/// Height of the bar that says how far it is.
const BAR: f32 = 4.0;
/// Why a button is grey.
const NOT_NOW: &str = "Not before the experiment has begun, nor once it is left";
/// Share of its colour that the ground of a coloured card has.
const TINT: f32 = 0.12;

/// Beginnings of the names of errors after which trying again cannot help: what a command named is gone.
const GONE: [&str; 3] = [
    "NO_SUCH_",
    "GROUP_ID_NOT_FOUND",
    "UNKNOWN_TOPIC_OR_PARTITION",
];

/// Draws the lesson in sight.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) {
    let lessons = &scene.state.lessons;
    let presenting = &scene.state.presenting;
    let marked = presenting.is_on.then_some(presenting.answer);
    let mut asked = foot(ui, lessons);
    let halt = lessons.halt();
    let mut help = None;
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show(ui, |ui| {
            // Room for the floating scroll bar.
            ui.set_max_width(ui.available_width() - space::S);
            let in_body = match (lessons.course(), lessons.next()) {
                (Some(course), _) => draw_course(ui, scene, course, halt.is_some(), marked),
                (None, Some(next)) => draw_next(ui, next, lessons),
                (None, None) => None,
            };
            asked = asked.or(in_body);
            help = halt.and_then(|halt| halted(ui, halt));
        });
    if let Some(command) = help {
        scene.send(command);
    }
    if let Some(ask) = asked {
        scene.state.ask_lesson(ask);
    }
}

/// The buttons that are there all the way.
fn foot(ui: &mut Ui, lessons: &Lessons) -> Option<Ask> {
    // As wide as what stands above, which leaves room for its scroll bar.
    let margin = Margin {
        left: 0,
        ..Margin::same(space::S as i8)
    };
    let drawn = egui::Panel::bottom("lesson foot")
        .show_separator_line(false)
        .frame(Frame::new().inner_margin(margin))
        .show(ui, |ui| {
            let mut asked = None;
            ui.horizontal(|ui| {
                let can = |ask| lessons.can(ask);
                if widgets::button_if(ui, can(Ask::Leave), "Leave", NOT_NOW).clicked() {
                    asked = Some(Ask::Leave);
                }
                ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
                    if widgets::primary_button_if(ui, can(Ask::GoOn), "Go on").clicked() {
                        asked = Some(Ask::GoOn);
                    }
                    let failure = lessons.course().and_then(|course| course.run.failure());
                    let over = if failure.is_some_and(is_about_gone) {
                        widgets::primary_button_if(ui, can(Ask::StartOver), "Start over")
                    } else {
                        widgets::button_if(ui, can(Ask::StartOver), "Start over", NOT_NOW)
                    };
                    if over.clicked() {
                        asked = Some(Ask::StartOver);
                    }
                });
            });
            asked
        });
    drawn.inner
}

/// Draws the step it is at; `marked` is the answer that arrow keys chose before an audience.
fn draw_course(
    ui: &mut Ui,
    scene: &Scene<'_>,
    course: &Course,
    is_halted: bool,
    marked: Option<usize>,
) -> Option<Ask> {
    let lesson = course.run.lesson();
    let (at, steps) = (course.run.at(), lesson.steps.len());
    header(ui, course.nth, &format!("step {} of {steps}", at + 1));
    bar(ui, at, steps, course.shown == Phase::Answered);
    ui.add_space(space::XS);
    let mut asked = None;
    match course.shown {
        Phase::Preparing if course.run.failure().is_none() && !is_halted => {
            widgets::paragraph(ui, "Getting ready: klar makes what the experiment needs.");
        }
        Phase::Preparing => {}
        // It comes back with the broker that is missing.
        Phase::Asking if is_halted => {}
        Phase::Asking | Phase::Acting => asked = question(ui, course, marked),
        Phase::Answered => answer(ui, course),
        Phase::Leaving | Phase::Left => {
            let sentence = "klar is cleaning up: it removes what the experiment made and repairs \
                            what it broke.";
            widgets::paragraph(ui, sentence);
        }
    }
    if let Some(failure) = course.run.failure()
        && failed(ui, scene, failure)
    {
        asked = Some(Ask::TryAgain);
    }
    asked
}

/// The lesson's number and name, and how far it is.
fn header(ui: &mut Ui, nth: usize, step: &str) {
    let theme = Theme::of(ui);
    let step = ui
        .painter()
        .layout_no_wrap(step.to_owned(), theme::small(), theme.muted);
    let room = ui.available_width() - step.size().x - space::M;
    let name = format!("{} · {}", nth + 1, ALL[nth].name);
    ui.horizontal_top(|ui| {
        ui.vertical(|ui| {
            ui.set_width(room);
            named_wrapped(ui, &name, &theme::heading(), theme.text);
        });
        ui.with_layout(Layout::right_to_left(Align::Min), |ui| ui.label(step));
    });
}

/// A piece for each step: those that are done, the one it is at, those to come.
fn bar(ui: &mut Ui, at: usize, steps: usize, is_answered: bool) {
    let theme = Theme::of(ui);
    let whole = vec2(ui.available_width(), BAR);
    let (rect, _) = ui.allocate_exact_size(whole, Sense::hover());
    let pitch = (rect.width() + space::XS) / steps as f32;
    for step in 0..steps {
        let left = rect.left() + pitch * step as f32;
        let piece = Rect::from_min_size(pos2(left, rect.top()), vec2(pitch - space::XS, BAR));
        let color = match step {
            step if step < at || (step == at && is_answered) => theme.ok,
            step if step == at => theme.accent,
            _ => theme.line,
        };
        ui.painter().rect_filled(piece, BAR / 2.0, color);
    }
}

fn question(ui: &mut Ui, course: &Course, marked: Option<usize>) -> Option<Ask> {
    let theme = Theme::of(ui);
    let (run, step) = (&course.run, course.run.step());
    if !step.say.is_empty() {
        named_wrapped(ui, &run.text(&step.say), &theme::body(), theme.muted);
    }
    if !step.ask.is_empty() {
        named_wrapped(ui, &run.text(&step.ask), &theme::heading(), theme.text);
    }
    let mut asked = None;
    let is_open = course.shown == Phase::Asking;
    for (nth, text) in step.guesses.iter().enumerate() {
        let chosen = run.guessed() == Some(nth);
        let look = Guess {
            is_open,
            is_chosen: chosen,
            is_marked: marked == Some(nth),
        };
        if guess(ui, &run.text(text), look) {
            asked = Some(Ask::Guess(nth));
        }
    }
    if step.guesses.is_empty() && !step.button.is_empty() {
        let text = run.text(&step.button);
        if widgets::primary_button_if(ui, is_open, &text).clicked() {
            asked = Some(Ask::Guess(0));
        }
    }
    if !is_open && run.failure().is_none() {
        let awaited = format!("Waiting for {} \u{2026}", run.text(&step.waits_for));
        named_wrapped(ui, &awaited, &theme::body(), theme.text);
    } else if let Some(last) = step.guesses.len().checked_sub(1).filter(|_| is_open) {
        let mac = ui.ctx().os().is_mac();
        let key = |nth: usize| GUESS_KEYS.get(nth).map(|keys| keys.label(mac));
        if let (Some(first), Some(last)) = (key(0), key(last)) {
            widgets::small(ui, &format!("Or press {first} to {last}."));
        }
    }
    asked
}

/// How an answer stands.
struct Guess {
    is_open: bool,
    is_chosen: bool,
    is_marked: bool,
}

/// One answer to choose from. Once one is chosen, all of them stay to be read.
fn guess(ui: &mut Ui, text: &str, look: Guess) -> bool {
    let (is_open, is_chosen) = (look.is_open, look.is_chosen);
    let theme = Theme::of(ui);
    let (x, y) = (space::M, space::XS + 2.0);
    let ink = if is_open || is_chosen {
        theme.text
    } else {
        theme.muted
    };
    let width = ui.available_width();
    let mut job = named(text, &theme::body(), ink);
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
    let is_pointed = is_open && (response.hovered() || look.is_marked);
    let (fill, edge) = match (is_chosen, is_pointed) {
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
    ui.painter().galley(at, galley, ink);
    response.clicked()
}

fn answer(ui: &mut Ui, course: &Course) {
    let theme = Theme::of(ui);
    let (run, step) = (&course.run, course.run.step());
    if !step.ask.is_empty() {
        named_wrapped(ui, &run.text(&step.ask), &theme::body(), theme.muted);
    }
    let guessed = run.guessed().and_then(|nth| step.guesses.get(nth));
    if let Some(guessed) = guessed {
        let guessed = format!("You guessed: \u{201c}{}\u{201d}.", run.text(guessed));
        named_wrapped(ui, &guessed, &theme::body(), theme.text);
    }
    tinted(ui, theme.ok, |ui| {
        named_wrapped(ui, &run.text(&step.answer), &theme::heading(), theme.ok);
        if !step.why.is_empty() {
            named_wrapped(ui, &run.text(&step.why), &theme::body(), theme.text);
        }
    });
    if !course.is_last_step() {
        return;
    }
    let Some(next) = ALL.get(course.nth + 1) else {
        let sentence = "That was the last one. Each can be taken again.";
        widgets::paragraph(ui, sentence);
        return;
    };
    ui.add_space(space::S);
    widgets::small(ui, "Go on with");
    widgets::heading(ui, &next.name);
    named_wrapped(ui, &next.says, &theme::small(), theme.muted);
}

/// Why it does not go on by itself; the command that helps, once somebody wants it.
fn halted(ui: &mut Ui, halt: &Halt) -> Option<Command> {
    let theme = Theme::of(ui);
    tinted(ui, theme.warning, |ui| {
        named_wrapped(ui, &halt.says, &theme::heading(), theme.text);
        named_wrapped(ui, halt.why, &theme::body(), theme.text);
        let (name, command) = halt.help.as_ref()?;
        let wanted = widgets::primary_button(ui, name).clicked();
        wanted.then(|| command.clone())
    })
}

/// Why it does not go on; true when it shall try again.
fn failed(ui: &mut Ui, scene: &Scene<'_>, failure: &Failure) -> bool {
    let theme = Theme::of(ui);
    tinted(ui, theme.bad, |ui| {
        let name = RichText::new(&failure.name).font(theme::heading());
        ui.add(Label::new(name.color(theme.bad)).wrap());
        named_wrapped(
            ui,
            &scene.with_data_dir(&failure.sentence()),
            &theme::body(),
            theme.text,
        );
        if is_about_gone(failure) {
            widgets::paragraph(ui, "The experiment needs it. Start over to have it again.");
            return false;
        }
        widgets::button(ui, "Try again").clicked()
    })
}

/// Only a new start brings back what it is about.
fn is_about_gone(failure: &Failure) -> bool {
    GONE.iter().any(|name| failure.name.starts_with(name))
}

/// A card in a colour that says how it went.
fn tinted<R>(ui: &mut Ui, color: egui::Color32, content: impl FnOnce(&mut Ui) -> R) -> R {
    let drawn = Frame::new()
        .fill(color.gamma_multiply(TINT))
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

/// A lesson that has not begun: what it is about, and what stands in its way.
fn draw_next(ui: &mut Ui, next: &Next, lessons: &Lessons) -> Option<Ask> {
    let theme = Theme::of(ui);
    let lesson = &ALL[next.nth];
    header(ui, next.nth, "");
    named_wrapped(ui, &lesson.says, &theme::body(), theme.muted);
    let Some(obstacle) = &next.obstacle else {
        let sentence = "It begins once klar has cleaned up after the previous experiment.";
        widgets::paragraph(ui, sentence);
        return None;
    };
    if next.elsewhere {
        widgets::paragraph(ui, "It opens in a window with a cluster of its own.");
        return None;
    }
    tinted(ui, theme.warning, |ui| {
        named_wrapped(ui, &obstacle.says, &theme::body(), theme.text);
    });
    let mut asked = None;
    let own = "Open a cluster of its own";
    if widgets::button_if(ui, lessons.can(Ask::Elsewhere), own, NOT_NOW).clicked() {
        asked = Some(Ask::Elsewhere);
    }
    if obstacle.yields {
        let anyway = widgets::button_if(ui, lessons.can(Ask::Anyway), "Go on anyway", NOT_NOW);
        if anyway.clicked() {
            asked = Some(Ask::Anyway);
        }
    }
    widgets::small_wrapped(
        ui,
        "It opens in another window and disappears when you close that window.",
    );
    asked
}
