//! The fields of the two forms.

use egui::{ScrollArea, TextWrapMode, Ui};
use klar_inspect::{Compression, one_line};

use crate::forms::copying::{Arrival, MAX_RULES, MoveForm, RuleKind, RuleRow, SliceForm};
use crate::forms::produce::COMPRESSIONS;
use crate::scene::Scene;
use crate::state::ClusterWish;
use crate::theme::{size, space};
use crate::{format, widgets};

/// Heights of the lists of topics and rules, points.
const TOPICS_HEIGHT: f32 = 160.0;
const RULES_HEIGHT: f32 = 104.0;

pub fn moving(
    ui: &mut Ui,
    scene: &mut Scene<'_>,
    form: &mut MoveForm,
    codec: &mut Option<Compression>,
) {
    ui.add_space(space::XS);
    widgets::facts(ui, |facts| {
        facts.field("To", |ui| target(ui, scene, &mut form.target));
        facts.field("Topics", |ui| _ = ui.vertical(|ui| topics(ui, scene, form)));
        facts.field("With", |ui| {
            ui.horizontal(|ui| {
                ui.checkbox(&mut form.with_records, "Their records");
                ui.checkbox(&mut form.with_groups, "Committed offsets of their groups");
            });
        });
        facts.field("On the target", |ui| arrival(ui, &mut form.arrival));
        facts.field("Compression", |ui| compression(ui, codec));
    });
}

fn target(ui: &mut Ui, scene: &mut Scene<'_>, chosen: &mut String) {
    ui.horizontal_wrapped(|ui| {
        for cluster in scene.state.clusters.iter().filter(|one| !one.shown) {
            let clicked =
                widgets::choice(ui, *chosen == cluster.name, &one_line(&cluster.name)).clicked();
            if clicked || chosen.is_empty() {
                chosen.clone_from(&cluster.name);
            }
        }
        if widgets::button(ui, "Another cluster…").clicked() {
            scene.state.cluster_wish = Some(ClusterWish::List);
            scene.state.dialog = None;
        }
    });
}

fn topics(ui: &mut Ui, scene: &Scene<'_>, form: &mut MoveForm) {
    let all = scene.picture.topics.iter().filter(|topic| !topic.internal);
    let names = all.map(|topic| &topic.name);
    let names: Vec<&String> = names
        .filter(|name| name.contains(form.filter.trim()))
        .collect();
    ui.horizontal(|ui| {
        widgets::search_field(ui, &mut form.filter, "Part of a name", size::FIELD_TIME);
        if widgets::button(ui, "Choose all").clicked() {
            form.topics.extend(names.iter().copied().cloned());
        }
        if widgets::button(ui, "Choose none").clicked() {
            form.topics.clear();
        }
        widgets::muted(
            ui,
            &format!("{} chosen", format::count(form.topics.len() as u64)),
        );
    });
    // A floating bar would hide that there are more topics.
    ui.spacing_mut().scroll = egui::style::ScrollStyle::solid();
    let area = ScrollArea::vertical().auto_shrink([false, true]);
    let area = area
        .max_height(TOPICS_HEIGHT)
        .min_scrolled_height(TOPICS_HEIGHT);
    area.show_rows(ui, ui.spacing().interact_size.y, names.len(), |ui, rows| {
        ui.style_mut().wrap_mode = Some(TextWrapMode::Truncate);
        for name in &names[rows] {
            let mut is_chosen = form.topics.contains(*name);
            if ui.checkbox(&mut is_chosen, one_line(name)).changed() && !form.topics.remove(*name) {
                form.topics.insert((*name).clone());
            }
        }
    });
}

fn arrival(ui: &mut Ui, arrival: &mut Arrival) {
    ui.horizontal(|ui| {
        ui.checkbox(&mut arrival.append, "Append to existing records");
        ui.checkbox(
            &mut arrival.keep_for_ever,
            "Keep old records (retention.ms=-1)",
        );
    });
}

fn compression(ui: &mut Ui, chosen: &mut Option<Compression>) {
    let codecs = COMPRESSIONS
        .iter()
        .map(|(codec, name)| (Some(*codec), *name));
    let choices: Vec<_> = [(None, "automatic")].into_iter().chain(codecs).collect();
    widgets::choices(ui, chosen, &choices);
}

pub fn slice(ui: &mut Ui, form: &mut SliceForm, codec: &mut Option<Compression>) {
    ui.add_space(space::XS);
    widgets::facts(ui, |facts| {
        for (label, text, name, help) in [
            (
                "From",
                &mut form.from,
                "From time",
                "14:05 or 2026-11-22 14:05; empty is the log start",
            ),
            (
                "Until",
                &mut form.until,
                "Until time",
                "empty is the log end",
            ),
            (
                "With the text",
                &mut form.find,
                "Text to find",
                "in the key, the value or a header",
            ),
            (
                "Only the last",
                &mut form.last,
                "Number of records",
                "of all partitions together; empty takes all",
            ),
            (
                "Into",
                &mut form.topic.to,
                "Local topic",
                "a topic of klar's own cluster",
            ),
        ] {
            facts.field(label, |ui| {
                ui.horizontal(|ui| {
                    widgets::text_field(ui, text, name, size::FIELD_TIME);
                    widgets::small(ui, help);
                });
            });
        }
        facts.field("On arrival", |ui| arrival(ui, &mut form.arrival));
        facts.field("Compression", |ui| compression(ui, codec));
        facts.field("Personal data", |ui| _ = ui.vertical(|ui| rules(ui, form)));
    });
}

fn rules(ui: &mut Ui, form: &mut SliceForm) {
    ui.horizontal(|ui| {
        let why_not = format!("A slice has at most {MAX_RULES} rules.");
        if widgets::button_if(ui, form.rules.len() < MAX_RULES, "Add a rule", &why_not).clicked() {
            form.rules.push(RuleRow::default());
        }
        widgets::small(
            ui,
            "for key, value, header.NAME, or a JSON path such as value.customer.email",
        );
    });
    if form.rules.is_empty() {
        return;
    }
    let area = ScrollArea::vertical()
        .auto_shrink([false, true])
        .stick_to_bottom(true);
    let area = area
        .max_height(RULES_HEIGHT)
        .min_scrolled_height(RULES_HEIGHT);
    area.show(ui, |ui| {
        let mut nth = 0;
        form.rules.retain_mut(|row| {
            nth += 1;
            ui.horizontal(|ui| rule(ui, row, nth)).inner
        });
    });
    ui.checkbox(
        &mut form.skip_unreadable,
        "Leave out records that a rule cannot read, instead of stopping",
    );
}

/// False if the row is removed.
fn rule(ui: &mut Ui, row: &mut RuleRow, nth: usize) -> bool {
    let remove = widgets::button(ui, "×").accessible_name(format!("Remove rule {nth}"));
    widgets::text_field(
        ui,
        &mut row.field,
        &format!("Field {nth}"),
        size::FIELD_TIME,
    );
    for (kind, text) in [
        (RuleKind::Drop, "Drop"),
        (RuleKind::Pseudonym, "Pseudonym"),
        (RuleKind::Replace, "Replace"),
    ] {
        let choice = widgets::choice(ui, row.kind == kind, text);
        if choice
            .accessible_name(format!("Rule {nth}: {text}"))
            .clicked()
        {
            row.kind = kind;
        }
    }
    if row.kind == RuleKind::Replace {
        let name = format!("Replacement {nth}");
        widgets::text_field(ui, &mut row.replacement, &name, size::FIELD_NUMBER);
    }
    !remove.clicked()
}
