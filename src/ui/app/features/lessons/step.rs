//! The parts of a lesson's step that its panel and the chapter's review share: progress, question, guesses and answer.

use std::sync::Arc;

use egui::{Color32, Rect, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2};
use klar_lessons::{Lesson, LessonPhase};
use klar_widgets::theme::{self, ColorTheme, radius, size, space};
use klar_widgets::{self as widgets, inline_code_job, inline_code_paragraph};

use super::stage_measures;
use super::state::LessonInput;
use super::transcript::StepTranscript;

const PROGRESS_BAR_HEIGHT: f32 = 4.0;

/// The label of the button that ends a lesson or a review, and begins `next`.
pub fn continue_label(next: Option<&Arc<Lesson>>) -> &'static str {
    match next {
        Some(next) if next.is_incident() => "Next: incident",
        Some(_) => "Next experiment",
        None => "Finish",
    }
}

/// Draws the link to the previous step, and a bar that shows for each step whether it was answered right.
pub fn draw_progress(
    ui: &mut Ui,
    results: &[Option<bool>],
    at: usize,
    can_go_back: bool,
) -> Option<LessonInput> {
    let row = ui.horizontal(|ui| {
        let link = ui.add_enabled(can_go_back, |ui: &mut Ui| widgets::link(ui, "← Previous"));
        draw_progress_bar(ui, results, at);
        link.clicked()
    });
    row.inner.then_some(LessonInput::Back)
}

/// Draws one of a step's texts with its values filled in, unless it is empty.
pub fn draw_text(ui: &mut Ui, transcript: &StepTranscript, text: &str) {
    if !text.is_empty() {
        let color = ColorTheme::of(ui).text;
        inline_code_paragraph(
            ui,
            &transcript.facts.fill(text),
            &theme::stage_body(),
            color,
        );
    }
}

/// Draws a question with its guesses. `marked` is the position that is highlighted in presenter mode.
pub fn draw_question(
    ui: &mut Ui,
    transcript: &StepTranscript,
    marked: Option<usize>,
) -> Option<LessonInput> {
    let (step, facts) = (transcript.step(), &transcript.facts);
    let color = ColorTheme::of(ui).text;
    inline_code_paragraph(ui, &facts.fill(&step.question), &theme::headline(), color);
    let mut input = None;
    for (position, nth) in transcript.guess_order().into_iter().enumerate() {
        let is_chosen = transcript.guess == Some(nth);
        let state = match (transcript.phase, is_chosen, step.is_right(nth)) {
            (LessonPhase::Asking, ..) => GuessState::Open {
                is_marked: marked == Some(position),
            },
            (LessonPhase::Answered, true, true) => GuessState::Right,
            (LessonPhase::Answered, true, false) => GuessState::Wrong,
            (LessonPhase::Answered, false, true) => GuessState::Happened,
            (_, true, _) => GuessState::Chosen,
            (_, false, _) => GuessState::NotChosen,
        };
        if guess_button(ui, &facts.fill(&step.guesses[nth]), state) {
            input = Some(LessonInput::Guess(position));
        }
    }
    input
}

/// Draws what happened and why, once the step is answered.
pub fn draw_answer(ui: &mut Ui, transcript: &StepTranscript) {
    if transcript.phase != LessonPhase::Answered {
        return;
    }
    let (theme, step) = (ColorTheme::of(ui), transcript.step());
    ui.add_space(space::XS);
    let (answer, color) = match transcript.facts.fill(&step.answer) {
        answer if step.is_task() => (format!("✓ {answer}"), theme.ok),
        answer => (answer, theme.text),
    };
    inline_code_paragraph(ui, &answer, &theme::headline(), color);
    draw_text(ui, transcript, &step.explanation);
}

/// Draws a step that the learner has gone back to.
pub fn draw_earlier(ui: &mut Ui, transcript: &StepTranscript) {
    let step = transcript.step();
    widgets::small_wrapped(
        ui,
        "This is an earlier step. The stage shows the current one.",
    );
    draw_text(ui, transcript, &step.intro);
    if step.is_task() {
        draw_text(ui, transcript, &step.task);
    } else {
        draw_question(ui, transcript, None);
    }
    draw_answer(ui, transcript);
}

/// Draws one segment per step, coloured as current, right, wrong or open.
fn draw_progress_bar(ui: &mut Ui, results: &[Option<bool>], at: usize) {
    let steps = results.len();
    let theme = ColorTheme::of(ui);
    let whole = vec2(ui.available_width(), PROGRESS_BAR_HEIGHT);
    let (rect, response) = ui.allocate_exact_size(whole, Sense::hover());
    response.widget_info(|| {
        WidgetInfo::labeled(
            Role::ProgressIndicator,
            true,
            format!("Step {} of {steps}", at + 1),
        )
    });
    let pitch = (rect.width() + space::XS) / steps as f32;
    for (step, result) in results.iter().enumerate() {
        let left = rect.left() + pitch * step as f32;
        let piece = Rect::from_min_size(
            pos2(left, rect.top()),
            vec2(pitch - space::XS, PROGRESS_BAR_HEIGHT),
        );
        let color = match result {
            Some(true) => theme.ok,
            Some(false) => theme.warning,
            None if step == at => theme.accent,
            None => theme.line,
        };
        ui.painter()
            .rect_filled(piece, PROGRESS_BAR_HEIGHT / 2.0, color);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GuessState {
    Open {
        is_marked: bool,
    },
    Chosen,
    NotChosen,
    /// The learner's guess, which was right.
    Right,
    /// The learner's guess, which was wrong.
    Wrong,
    /// The right guess, which the learner did not choose.
    Happened,
}

impl GuessState {
    /// The verdict that is written on the guess, and its colour.
    fn verdict(self, theme: &ColorTheme) -> Option<(&'static str, Color32)> {
        match self {
            GuessState::Right => Some(("✓ you were right", theme.ok)),
            GuessState::Wrong => Some(("× your guess", theme.warning)),
            GuessState::Happened => Some(("✓ what happened", theme.ok)),
            GuessState::Open { .. } | GuessState::Chosen | GuessState::NotChosen => None,
        }
    }
}

/// Draws one guess. Its verdict sits on its top edge, so that it needs no extra space.
fn guess_button(ui: &mut Ui, text: &str, state: GuessState) -> bool {
    let theme = ColorTheme::of(ui);
    let is_open = matches!(state, GuessState::Open { .. });
    let color = if state == GuessState::NotChosen {
        theme.muted
    } else {
        theme.text
    };
    let width = ui.available_width();
    let mut job = inline_code_job(text, &theme::stage_body(), color);
    job.wrap.max_width = width - 2.0 * space::M;
    let galley = ui.painter().layout_job(job);
    let height = (galley.size().y + space::S + space::M).max(stage_measures::GUESS_HEIGHT);
    let sense = if is_open {
        Sense::click()
    } else {
        Sense::hover()
    };
    ui.add_space(space::XS / 2.0);
    let (rect, response) = ui.allocate_exact_size(vec2(width, height), sense);
    let verdict = state.verdict(theme);
    let name = galley.text().to_owned();
    response.widget_info(|| match verdict {
        _ if is_open => WidgetInfo::labeled(Role::Button, true, &name),
        Some((verdict, _)) => WidgetInfo::labeled(Role::Label, true, format!("{name}: {verdict}")),
        None => WidgetInfo::selected(Role::RadioButton, false, state == GuessState::Chosen, &name),
    });
    let (fill, edge) = match state {
        GuessState::Chosen => (theme.selected, theme.accent),
        GuessState::Open { is_marked: true } => (theme.hover, theme.accent),
        GuessState::Open { .. } if response.hovered() => (theme.hover, theme.faint),
        _ => (theme.card, verdict.map_or(theme.line, |(_, color)| color)),
    };
    let painter = ui.painter();
    painter.rect(
        rect,
        radius::CONTROL,
        fill,
        Stroke::new(size::LINE, edge),
        StrokeKind::Inside,
    );
    widgets::focus_ring(ui, &response, rect);
    if let Some((verdict, color)) = verdict {
        let ink = theme.on_record(color);
        let label = painter.layout_no_wrap(verdict.to_owned(), theme::small_heading(), ink);
        let at = pos2(
            rect.right() - space::M - label.size().x,
            rect.top() - label.size().y / 2.0,
        );
        let badge = Rect::from_min_size(at, label.size()).expand2(vec2(space::XS, 0.0));
        painter.rect_filled(badge, radius::SMALL, color);
        painter.galley(at, label, ink);
    }
    painter.galley(
        pos2(
            rect.left() + space::M,
            rect.center().y - galley.size().y / 2.0,
        ),
        galley,
        color,
    );
    response.clicked()
}
