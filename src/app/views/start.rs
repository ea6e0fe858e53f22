//! The starting point: experiments, removable scenes that fill the cluster, how clients connect, and start files.
//!
//! A window opens here while the cluster is empty. Cards form a row if there is room, otherwise a column.

mod lessons;

use egui::{
    Align, CornerRadius, Layout, Pos2, Rect, ScrollArea, Sense, StrokeKind, Ui, UiBuilder, Vec2,
    vec2,
};
use klar_base::ids::Time;
use klar_inspect::{BrokerState, ClusterSnapshot};

use super::View;
use crate::actions::past::play_all;
use crate::actions::start::{fill, is_free, remove, takes_scenes};
use crate::query::internal;
use crate::query::scenes::SCENES;
use crate::scene::Scene;
use crate::state::lessons::ALL;
use crate::state::{Dialog, ViewKey};
use crate::theme::{self, Theme, radius, size, space};
use crate::{format, widgets};

/// Width from which cards stand in a row, points.
const ROW_FROM: f32 = 600.0;
/// Height of a card in a row, and of one that has the whole width.
const TALL: f32 = 136.0;
const FLAT: f32 = 112.0;
/// An emblem: its lanes and their cells, the size of a cell, and the gap to the next.
const LANES: [usize; 2] = [3, 5];
const CELL: Vec2 = vec2(7.0, 10.0);
const CELL_GAP: f32 = 2.0;

/// The Start view.
pub struct Start;

impl View for Start {
    fn key(&self) -> ViewKey {
        ViewKey::Start
    }

    fn name(&self) -> &'static str {
        "Show me"
    }

    fn name_in(&self, scene: &Scene<'_>) -> &'static str {
        if scene.is_remote() {
            "Connection"
        } else {
            self.name()
        }
    }

    fn live(&self, scene: &Scene<'_>) -> String {
        if scene.is_remote() {
            return String::new();
        }
        if scene.is_recording() {
            return "recording".to_owned();
        }
        match scene.state.lessons.nth() {
            Some(nth) => format!("{} of {}", nth + 1, ALL.len()),
            None => ALL.len().to_string(),
        }
    }

    fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        if let Some(remote) = scene.remote() {
            return super::connection::draw(ui, scene, remote);
        }
        if scene.is_recording() {
            recording(ui, scene);
            return;
        }
        widgets::title(ui, &greeting(scene.picture));
        ui.add_space(space::S);
        ScrollArea::vertical()
            .id_salt("start")
            .auto_shrink([false, false])
            .show(ui, |ui| {
                // Room for the floating scroll bar.
                ui.set_max_width(ui.available_width() - space::S);
                // What is watched may be somebody else's: then it is looked at, and left alone.
                if !takes_scenes(scene) {
                    let count = if scene.present.is_some() { 1 } else { 2 };
                    cards(ui, count, |ui, number| match number {
                        0 => connect(ui, scene),
                        _ => start_file(ui, scene),
                    });
                    return;
                }
                cards(ui, 3, |ui, number| match number {
                    0 => lessons::first(ui, scene),
                    1 => ready(ui, scene, 0),
                    _ => connect(ui, scene),
                });
                ui.add_space(space::S);
                let note = "in any order · each cleans up after itself";
                section(ui, "What would you like to see?", note);
                lessons::list(ui, scene);
                ui.add_space(space::S);
                section(ui, "More to fill it with", "one click removes it again");
                cards(ui, SCENES.len(), |ui, number| match number + 1 {
                    number if number < SCENES.len() => ready(ui, scene, number),
                    _ => start_file(ui, scene),
                });
            });
    }
}

/// What a recording is, and the one thing to do with it.
fn recording(ui: &mut Ui, scene: &mut Scene<'_>) {
    widgets::title(ui, "This is a recording");
    ui.add_space(space::S);
    if let Some((first, last)) = scene.kept.span() {
        let time = |time: Time| format::date_time(time.as_ms());
        let cluster = &scene.newest().picture.cluster_id;
        let (first, last) = (time(first), time(last));
        let says = format!("It shows the cluster {cluster} from {first} to {last}.");
        widgets::paragraph(ui, &says);
    }
    widgets::paragraph(ui, "No cluster runs here.");
    ui.add_space(space::S);
    if widgets::primary_button(ui, "Play it").clicked() {
        play_all(scene);
    }
}

/// `Three brokers are running. Nothing is in them yet.`
fn greeting(picture: &ClusterSnapshot) -> String {
    const NUMBERS: [&str; 9] = [
        "Two", "Three", "Four", "Five", "Six", "Seven", "Eight", "Nine", "Ten",
    ];
    let brokers = picture.brokers.iter();
    let running = brokers.filter(|broker| broker.state == BrokerState::Running);
    let (brokers, them) = match running.count() {
        0 => return "No broker is running.".to_owned(),
        1 => ("One broker is running".to_owned(), "it"),
        many => {
            let number = NUMBERS.get(many - 2).copied().unwrap_or("Many");
            (format!("{number} brokers are running"), "them")
        }
    };
    match internal::topics(picture, false).count() {
        0 => format!("{brokers}. Nothing is in {them} yet."),
        topics => {
            let topics = format::counted(topics as u64, "topic");
            format!("{brokers}, with {topics}.")
        }
    }
}

/// A section's heading, with a note at the right.
fn section(ui: &mut Ui, name: &str, note: &str) {
    ui.horizontal(|ui| {
        widgets::heading(ui, name);
        if !note.is_empty() {
            let right_to_left = Layout::right_to_left(Align::Center);
            ui.with_layout(right_to_left, |ui| widgets::small(ui, note));
        }
    });
}

/// So many cards of one size, each drawn by its number.
fn cards(ui: &mut Ui, count: usize, mut draw: impl FnMut(&mut Ui, usize)) {
    let room = ui.available_width();
    let (columns, height) = if room >= ROW_FROM {
        (count, TALL)
    } else {
        (1, FLAT)
    };
    let pitch = vec2((room + space::M) / columns as f32, height + space::M).floor();
    let rows = count.div_ceil(columns) as f32;
    let all = vec2(room, rows * pitch.y - space::M);
    let (place, _) = ui.allocate_exact_size(all, Sense::hover());
    let theme = Theme::of(ui);
    for number in 0..count {
        let at = vec2((number % columns) as f32, (number / columns) as f32);
        let card = Rect::from_min_size(place.min + at * pitch, pitch - Vec2::splat(space::M));
        let round = CornerRadius::same(radius::CARD);
        let line = theme.hairline();
        ui.painter()
            .rect(card, round, theme.card, line, StrokeKind::Inside);
        let mut inside = ui.new_child(UiBuilder::new().max_rect(card.shrink(space::M)));
        inside.spacing_mut().item_spacing.y = space::XS;
        draw(&mut inside, number);
    }
}

/// What a card says. Its buttons stand at its foot, in one line on all cards.
fn card(ui: &mut Ui, name: &str, says: &str, buttons: impl FnOnce(&mut Ui)) {
    let whole = ui.max_rect();
    let foot = whole.with_min_y(whole.bottom() - size::CONTROL);
    widgets::heading(ui, name);
    widgets::small_wrapped(ui, says);
    ui.scope_builder(UiBuilder::new().max_rect(foot), |ui| ui.horizontal(buttons));
}

/// The size of an emblem.
fn emblem_size() -> Vec2 {
    let [lanes, cells] = LANES;
    vec2(cells as f32, lanes as f32) * (CELL + Vec2::splat(CELL_GAP)) - Vec2::splat(CELL_GAP)
}

/// Lanes of records in the colours of their keys, for each number others.
fn draw_emblem(ui: &Ui, corner: Pos2, number: usize) {
    let [lanes, cells] = LANES;
    let pitch = CELL + Vec2::splat(CELL_GAP);
    let keys = &Theme::of(ui).keys;
    for nth in 0..lanes * cells {
        let (lane, cell) = (nth / cells, nth % cells);
        let at = corner + vec2(cell as f32, lane as f32) * pitch;
        let key = keys[(lane * 3 + cell * 5 + number * 2) % keys.len()];
        let round = CornerRadius::same(1);
        ui.painter()
            .rect_filled(Rect::from_min_size(at, CELL), round, key);
    }
}

/// A scene, and the one click that fills it in or removes it.
fn ready(ui: &mut Ui, scene: &mut Scene<'_>, number: usize) {
    let start = &SCENES[number];
    let is_there = start.is_there(scene.picture);
    let can = is_free(scene);
    let sent = scene.state.scene_sent.as_ref();
    let is_sent = sent.is_some_and(|(sent, _)| sent.name == start.name);
    // The first one stands beside the other ways to begin.
    let (name, says) = match number {
        0 => ("Fill it for me", format!("{}. {}", start.name, start.says)),
        _ => (start.name, start.says.to_owned()),
    };
    card(ui, name, &says, |ui| {
        if is_sent {
            widgets::muted(
                ui,
                if is_there {
                    "Removing…"
                } else {
                    "Filling…"
                },
            );
        } else if is_there {
            if button(ui, true, "See it", start.name) {
                scene.state.go_to(ViewKey::Cluster);
            }
            if button(ui, can, "Remove", start.name) {
                remove(scene, start);
            }
        } else if button(ui, can, "Fill it", start.name) {
            fill(scene, start);
        }
    });
}

/// A button that says to those who hear the window what it is about; true when it was clicked.
fn button(ui: &mut Ui, can: bool, text: &str, about: &str) -> bool {
    let button = widgets::button_if(ui, can, text, "Another scene is on its way");
    let name = format!("{text}: {about}");
    button.accessible_name(name).clicked()
}

fn connect(ui: &mut Ui, scene: &mut Scene<'_>) {
    let says = "Any Kafka client connects here. Topics are made when it writes.";
    card(ui, "Connect my application", says, |ui| {
        if widgets::button(ui, "Show me the lines").clicked() {
            scene.state.dialog = Some(Dialog::Connect);
        }
        let first = scene.picture.bootstrap.split(',').next();
        let first = first.unwrap_or_default();
        // The top bar has it as well: half an address would only mislead.
        let (color, room) = (Theme::of(ui).text, ui.available_width());
        if !widgets::elided(ui, first, theme::mono(), color, room).elided {
            widgets::mono(ui, first);
        }
    });
}

fn start_file(ui: &mut Ui, scene: &mut Scene<'_>) {
    let says = "One readable file describes a cluster. Open one, or write down what runs here.";
    card(ui, "Start file", says, |ui| {
        if scene.abilities.change_topics && widgets::button(ui, "Open…").clicked() {
            scene.state.dialog = Some(Dialog::OpenStartFile);
        }
        if widgets::button(ui, "Save as…").clicked() {
            scene.state.dialog = Some(Dialog::SaveStartFile);
        }
    });
}

#[cfg(test)]
mod tests {
    use klar_base::ids::BrokerId;
    use klar_inspect::BrokerSnapshot;

    use super::*;

    #[test]
    fn a_cluster_is_greeted_with_what_it_is() {
        let greeted = |brokers: i32| {
            let brokers = (1..=brokers).map(|id| BrokerSnapshot::running(BrokerId(id)));
            greeting(&ClusterSnapshot {
                brokers: brokers.collect(),
                ..ClusterSnapshot::default()
            })
        };
        assert_eq!(greeted(0), "No broker is running.");
        assert_eq!(greeted(1), "One broker is running. Nothing is in it yet.");
        assert_eq!(
            greeted(10),
            "Ten brokers are running. Nothing is in them yet."
        );
    }
}
