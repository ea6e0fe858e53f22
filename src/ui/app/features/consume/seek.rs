//! Moves a running consumer: the *Seek* menu, and the line of fields for an offset or a time.

use egui::{Ui, vec2};
use klar_base::ids::Offset;
use klar_model::{Command, ConsumerRequest, NamedPartition, ReadFrom};
use klar_query::consumers::AnyConsumer;
use klar_widgets as widgets;
use klar_widgets::drop_down::combo;
use klar_widgets::status_line::close_button;
use klar_widgets::theme::{self, ColorTheme, size};
use klar_widgets::time_field::{field_hint, parse_time};
use klar_widgets::typed_number::parse_number;

use super::form_page::is_entered_in;
use super::state::ConsumePanelState;
use crate::context::ViewContext;

#[derive(Debug, Clone, Default)]
pub struct SeekForm {
    consumer: u64,
    is_time: bool,
    text: String,
    /// `None` means all of the consumer's partitions.
    partition: Option<NamedPartition>,
    wants_focus: bool,
}

impl SeekForm {
    fn target(&self, now_ms: i64) -> Result<ReadFrom, String> {
        if self.is_time {
            let time = parse_time(&self.text, now_ms).map_err(|why| format!("Time: {why}"))?;
            return Ok(ReadFrom::TimeMs(time));
        }
        let offset = parse_number("Offset", &self.text, 0..=i64::MAX as u64)?;
        Ok(ReadFrom::Offset(Offset(offset as i64)))
    }
}

pub fn seek(view: &mut ViewContext<'_>, id: u64, partition: Option<NamedPartition>, to: ReadFrom) {
    view.send(Command::Consumer(ConsumerRequest::Seek {
        id,
        partition,
        to,
    }));
}

pub fn open_form(view: &mut ViewContext<'_>, consumer: u64, is_time: bool) {
    view.state.consume_panel.show_consumer(consumer);
    view.state.features.get_mut::<ConsumePanelState>().seek = Some(SeekForm {
        consumer,
        is_time,
        wants_focus: true,
        ..SeekForm::default()
    });
}

pub fn draw_menu(ui: &mut Ui, view: &mut ViewContext<'_>, id: u64) {
    ui.menu_button("Seek ▾", |ui| {
        for (label, to) in [
            ("To the beginning", ReadFrom::Earliest),
            ("To the end", ReadFrom::Latest),
        ] {
            if widgets::button(ui, label).clicked() {
                seek(view, id, None, to);
                ui.close();
            }
        }
        for (label, is_time) in [("To an offset…", false), ("To a time…", true)] {
            if widgets::button(ui, label).clicked() {
                open_form(view, id, is_time);
                ui.close();
            }
        }
    });
}

pub fn draw_form(ui: &mut Ui, view: &mut ViewContext<'_>, consumer: AnyConsumer<'_>) {
    let form = view
        .state
        .features
        .get_mut::<ConsumePanelState>()
        .seek
        .take();
    let form = form.filter(|form| form.consumer == consumer.id() && consumer.state().is_alive());
    let (Some(mut form), AnyConsumer::Regular(own)) = (form, consumer) else {
        return;
    };
    let owned = own
        .partitions
        .iter()
        .map(|one| (one.topic.clone(), one.partition));
    let mut owned = Vec::from_iter(owned);
    // A revoked partition stays chosen, so that the seek fails instead of moving the others.
    let revoked = form
        .partition
        .clone()
        .filter(|chosen| !owned.contains(chosen));
    owned.extend(revoked);
    let names = Vec::from_iter(
        owned
            .iter()
            .map(|(topic, index)| format!("{topic}-{index}")),
    );
    let mut choices = vec![(None, "all its partitions")];
    choices.extend(
        owned
            .iter()
            .zip(&names)
            .map(|(one, name)| (Some(one), name.as_str())),
    );

    let is_entered = is_entered_in(ui, false) && view.state.dialog.is_none();
    let (now_ms, mut is_done) = (view.wall_time().as_ms(), false);
    ui.horizontal_wrapped(|ui| {
        let name = if form.is_time {
            "Time to seek to"
        } else {
            "Offset to seek to"
        };
        let field = widgets::search_field(ui, &mut form.text, name, size::FIELD_NUMBER);
        widgets::keep_focus_request(ui, &field, &mut form.wants_focus);
        let mut chosen = owned
            .iter()
            .find(|one| Some(*one) == form.partition.as_ref());
        ui.allocate_ui(vec2(*size::NAV_RANGE.start(), size::CONTROL), |ui| {
            combo(ui, "Partition to seek in", &mut chosen, &choices)
        });
        form.partition = chosen.cloned();

        let target = form.target(now_ms);
        let is_clicked = widgets::primary_button_if(ui, target.is_ok(), "Seek").clicked();
        is_done = close_button(ui, "seeking").clicked();
        match target {
            Ok(to) if is_clicked || is_entered => {
                seek(view, own.id, form.partition.clone(), to);
                is_done = true;
            }
            Ok(ReadFrom::TimeMs(_)) => {
                _ = field_hint(&form.text, now_ms).map(|hint| widgets::small(ui, &hint))
            }
            Err(why) if !form.text.is_empty() => {
                widgets::elided_label(ui, &why, theme::small(), ColorTheme::of(ui).warning);
            }
            _ => {}
        }
    });
    view.state.features.get_mut::<ConsumePanelState>().seek = (!is_done).then_some(form);
}
