//! *Send many*: the page of the produce panel that sends a template, either a number of times or at a rate.
//!
//! It edits a copy of the panel's form, so the single record is still there afterwards.

mod draft;
mod fields;

use egui::{ScrollArea, Ui};
use klar_files::with_encoding;
use klar_model::{Command, Failure, one_line};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::FormFooter;
use klar_widgets::text_view::TextView;
use klar_widgets::theme::{ColorTheme, space};

use self::draft::{FormWithSchemas, PreviewRecord, SendManyDraft};
use super::form::ProduceForm;
use super::state::{EditorRequest, ProducePanelState};
use super::{destination, footer};
use crate::context::ViewContext;
use crate::context::background_task::BackgroundMemo;
use crate::context::repeated_writes::duplicate_job_reason;
use crate::context::sent_command::SentCommand;
use crate::context::shortcut::SEND_KEYS;
use crate::context::state::NavigationTarget;

#[derive(Debug, Clone, Default)]
pub struct SendManyState {
    pub(super) is_open: bool,
    /// The page was opened to write in transactions, which its next draft takes over.
    pub(super) wants_transactions: bool,
    /// The draft, and the single record that it was made from.
    draft: Option<(FormWithSchemas, SendManyDraft)>,
    drafting: BackgroundMemo<FormWithSchemas, SendManyDraft>,
    preview: BackgroundMemo<FormWithSchemas, Result<Vec<PreviewRecord>, String>>,
    editor: TextView,
    /// The command that started the newest producer.
    sent: Option<SentCommand>,
}

pub fn is_open(panel: &ProducePanelState) -> bool {
    panel.many.is_open
}

pub fn draw_button(ui: &mut Ui, _: &mut ViewContext<'_>, panel: &mut ProducePanelState) {
    let button = widgets::button(ui, "Send many…");
    if button
        .on_hover_text("Sends records like this one, with fields that vary")
        .clicked()
    {
        (panel.many.is_open, panel.wants_focus, panel.request) = (true, true, None);
        ui.ctx().request_repaint();
    }
}

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, panel: &mut ProducePanelState) {
    let many = &mut panel.many;
    many.update_draft(view, &panel.form);
    let Some((_, draft)) = &mut many.draft else {
        widgets::muted(ui, "Making the template…");
        return;
    };
    let now = view.wall_time().as_time();
    let registry = view.registry().map(AsRef::as_ref);
    draft.form.subjects.update(registry, &draft.form.topic);
    if let Some(sent) = &mut many.sent {
        sent.observe(view.snapshot);
    }

    let preview = move |input: &FormWithSchemas| input.preview(now);
    let bottom = FormFooter::reserve(ui, "send many");
    let height = bottom.room_above(ui);
    let area = ScrollArea::vertical().id_salt("send many");
    area.auto_shrink([false, false])
        .max_height(height)
        .show(ui, |ui| {
            fields::draw_amounts(ui, draft, std::mem::take(&mut panel.wants_focus), now);
            fields::draw_value(ui, draft, &mut many.editor, height);

            let input = FormWithSchemas::new(&draft.form);
            let latest = many
                .preview
                .latest(view.ctx, &input, FormWithSchemas::is_large, preview);
            fields::draw_preview(ui, latest.and_then(|(_, records)| records.as_deref().ok()));
            fields::draw_settings(ui, view, &mut draft.form);
            widgets::scroll_to_focus(ui);
        });
    destination::request_sample(view, &draft.form);

    let input = FormWithSchemas::new(&draft.form);
    let latest = many
        .preview
        .latest(view.ctx, &input, FormWithSchemas::is_large, preview);
    let verdict = latest.filter(|(checked, _)| *checked == input);
    let is_ready = verdict.is_some() && !destination::is_sampling(view, &draft.form);
    let mismatch = verdict.and_then(|(_, records)| records.as_ref().err().cloned());
    let problem = blocker(view, draft).or(mismatch);

    bottom.show(ui, |ui| {
        // In one scope, so that the buttons keep their ids whatever appears above them.
        ui.scope(|ui| draw_status(ui, view, many.sent.as_ref(), problem.as_deref()));
        if draw_buttons(ui, &draft.form, problem.is_none(), &mut panel.request) {
            (many.is_open, panel.wants_focus, panel.request) = (false, true, None);
            ui.ctx().request_repaint();
        }
    });

    // A send waits for the check and for the sample of the topic's keys.
    match panel
        .request
        .take_if(|request| is_ready || problem.is_some() || *request != EditorRequest::Send)
    {
        Some(EditorRequest::Send) if problem.is_none() => {
            let id = command(view, &draft.form)
                .ok()
                .and_then(|command| view.send(command));
            many.sent = id.map(SentCommand::new);
        }
        Some(EditorRequest::Save) => save(view, &draft.form),
        _ => {}
    }
}

impl SendManyState {
    /// Makes a new draft if the single record has changed since the last one.
    fn update_draft(&mut self, view: &ViewContext<'_>, single: &ProduceForm) {
        let (source, now) = (FormWithSchemas::new(single), view.wall_time().as_time());
        self.draft
            .take_if(|(earlier, _)| !source.has_draft_of(earlier));

        if self.draft.is_none() {
            let make = move |source: &FormWithSchemas| source.draft(now);
            let latest = self
                .drafting
                .latest(view.ctx, &source, FormWithSchemas::is_large, make);
            self.draft = latest
                .filter(|(made_from, _)| *made_from == source)
                .cloned();
            if let Some((_, draft)) = &self.draft {
                self.editor.edit(draft.form.value.text.to_string());
                self.sent = None;
            }
        }

        if let Some((_, draft)) = &mut self.draft
            && std::mem::take(&mut self.wants_transactions)
        {
            // Transactions are there to be watched, so this producer is slow and has no end.
            let steady = ProduceForm::default();
            (draft.form.rate, draft.form.count) = (steady.rate, steady.count);
            draft.form.transactions.enabled = true;
        }
    }
}

fn command(view: &ViewContext<'_>, form: &ProduceForm) -> Result<Command, String> {
    destination::place(
        view,
        form,
        with_encoding(form.record_subjects(), form.command()?),
    )
}

/// Why nothing can be sent, apart from the templates' schemas.
fn blocker(view: &ViewContext<'_>, draft: &SendManyDraft) -> Option<String> {
    let form = &draft.form;
    let partitions = view
        .topic(&form.topic)
        .map_or(0, |topic| topic.partitions.len() as i32);

    view.read_only_reason()
        .map(str::to_owned)
        .or(draft.key_problem.clone())
        .or(form.check().err())
        .or(form.partition(partitions).err())
        .or_else(|| destination::blocker(view, form))
        .or_else(|| {
            duplicate_job_reason(view.snapshot, &command(view, form).ok()?).map(str::to_owned)
        })
}

/// Saves the templates as a record with placeholders, which *Send many* takes as it is.
fn save(view: &mut ViewContext<'_>, form: &ProduceForm) {
    match footer::draft_copy(form) {
        Ok(copy) => view
            .state
            .navigate(NavigationTarget::SaveRecord(Box::new(copy))),
        Err(why) => view
            .notices
            .show_failure(view.wall, &Failure::new("Not saved", why, "")),
    }
}

fn draw_status(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    sent: Option<&SentCommand>,
    problem: Option<&str>,
) {
    ui.spacing_mut().item_spacing.y = space::XS;
    footer::draw_running_producers(ui, view);
    let theme = ColorTheme::of(ui);

    let id = sent.and_then(|sent| sent.result.as_ref()?.as_ref().ok()?.producer);
    if let Some(producer) = id.and_then(|id| view.snapshot.producer(id)) {
        let (acked, topic) = (producer.acked, one_line(&producer.plan.topic));
        match (producer.running, producer.plan.count) {
            (true, None) => {}
            (true, Some(count)) => {
                ui.horizontal(|ui| {
                    let records = format::pluralize(count, "record");
                    widgets::status_line::progress_bar(ui, acked as f32 / count as f32, &records);
                    widgets::muted(ui, &format!("{} of {records}", format::count(acked)));
                });
            }
            (false, count) => {
                let mut text = format!("Wrote {} to {topic}", format::pluralize(acked, "record"));
                if producer.failed > 0 {
                    text += &format!("; {} failed", format::count(producer.failed));
                } else if count != Some(acked) {
                    text += " before it stopped";
                }
                widgets::paragraph(ui, &format!("{text}."));
                if let Some(failure) = producer.last_error.as_ref().filter(|_| producer.failed > 0)
                {
                    footer::draw_failure(ui, view, failure);
                }
            }
        }
    }

    if let Some(problem) = problem {
        widgets::colored_paragraph(ui, &one_line(problem), theme.warning);
    }
}

/// Returns true if the user goes back to the single record.
fn draw_buttons(
    ui: &mut Ui,
    form: &ProduceForm,
    can_send: bool,
    request: &mut Option<EditorRequest>,
) -> bool {
    let label = match form.stream_count() {
        Ok(Some(count)) => format!("Send {}", format::pluralize(count, "record")),
        Ok(None) => "Start sending".to_owned(),
        Err(_) => "Send records".to_owned(),
    };

    let buttons = ui.horizontal_wrapped(|ui| {
        let send = widgets::primary_button_if(ui, can_send, &label);
        if send
            .on_hover_text(SEND_KEYS.label(ui.ctx().os().is_mac()))
            .clicked()
        {
            *request = Some(EditorRequest::Send);
        }
        if widgets::button(ui, "Save")
            .accessible_name("Save the template")
            .clicked()
        {
            *request = Some(EditorRequest::Save);
        }
        widgets::button(ui, "Back")
            .accessible_name("Back to one record")
            .clicked()
    });
    buttons.inner
}
