//! A chapter's review in the Start view: one missed question at a time, after a reminder of its experiment.

use egui::{Align, Frame, Layout, Margin, Panel, ScrollArea, Ui};
use klar_widgets::theme::{self, ColorTheme, space};
use klar_widgets::{self as widgets, inline_code_paragraph};

use super::review::{ChapterReview, shown_review};
use super::state::{LessonInput, send_lesson_input};
use super::step;
use super::transcript::StepTranscript;
use crate::context::ViewContext;
use crate::context::main_view::CoveringPage;
use crate::context::state::{UiPreferences, UiState};

pub struct ReviewPage;

impl CoveringPage for ReviewPage {
    fn draw_if_open(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) -> bool {
        let Some(shown) = shown_review(view.state) else {
            return false;
        };

        if let Some(input) = draw(ui, view.state, shown) {
            send_lesson_input(view.state, input);
        }
        true
    }
}

pub fn draw(ui: &mut Ui, state: &UiState, review: &ChapterReview) -> Option<LessonInput> {
    let question = review.current();
    let (chapter, count) = (&question.lesson.chapter, review.questions.len());
    widgets::title(
        ui,
        &format!("{chapter}: missed question {} of {count}", review.index + 1),
    );
    let results: Vec<_> = review
        .questions
        .iter()
        .map(StepTranscript::is_right)
        .collect();
    let mut input = step::draw_progress(
        ui,
        &results,
        review.index,
        review.accepts(LessonInput::Back),
    );
    let frame = Frame::new().inner_margin(Margin::symmetric(0, space::S as i8));
    let footer = Panel::bottom("review footer").show_separator_line(false);
    input = input.or(footer
        .frame(frame)
        .show(ui, |ui| draw_footer(ui, review))
        .inner);
    let area = ScrollArea::vertical().id_salt(("review", review.index));
    let area = area.stick_to_bottom(true).auto_shrink([false, false]);
    area.show(ui, |ui| {
        // Space for the floating scroll bar.
        ui.set_max_width(ui.available_width() - space::S);
        widgets::heading(ui, &question.lesson.title);
        let context = context(question, &state.preferences);
        if !context.is_empty() {
            inline_code_paragraph(ui, &context, &theme::body(), ColorTheme::of(ui).muted);
        }
        let marked = state
            .presenter
            .is_on
            .then_some(state.presenter.marked_answer);
        step::draw_text(ui, question, &question.step().intro);
        step::draw_text(ui, question, &question.step().review_context);
        input = input.or(step::draw_question(ui, question, marked));
        step::draw_answer(ui, question);
    });
    input
}

/// What a question builds on: how its experiment began, and the step before it.
fn context(question: &StepTranscript, preferences: &UiPreferences) -> String {
    let Some(previous) = question.index.checked_sub(1) else {
        return String::new();
    };
    let lesson = &question.lesson;
    let step = &lesson.steps[previous];
    let opening = (previous > 0).then_some((0, &lesson.steps[0].intro));
    let before = [&step.intro, &step.question, &step.answer].map(|text| (previous, text));
    let texts = opening
        .into_iter()
        .chain(before)
        .filter(|(_, text)| !text.is_empty());
    let filled =
        texts.filter_map(|(index, text)| Some(preferences.saved_facts(lesson, index)?.fill(text)));
    match filled.collect::<Vec<_>>().join(" ") {
        text if text.is_empty() => text,
        text => format!("Earlier: {text}"),
    }
}

fn draw_footer(ui: &mut Ui, review: &ChapterReview) -> Option<LessonInput> {
    let mut input = None;
    ui.horizontal(|ui| {
        if widgets::button(ui, "Review later").clicked() {
            input = Some(LessonInput::Leave);
        }
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            let label = if review.is_last_question() {
                step::continue_label(review.next_lesson.as_ref())
            } else {
                "Next"
            };
            if widgets::primary_button_if(ui, review.accepts(LessonInput::Continue), label)
                .clicked()
            {
                input = Some(LessonInput::Continue);
            }
        });
    });
    input
}
