//! A broker's page: its facts, and tabs for its replicas, settings and connections. For a broker that is not running, it
//! lists the files left on disk.

use egui::{Align, Layout as Place, Ui};
use klar_inspect::{BrokerSnapshot, BrokerState, ConnectionSnapshot};

use super::head;
use crate::actions::faults::perform;
use crate::query::faults;
use crate::query::nothing::filtered;
use crate::query::replicas::is_up;
use crate::scene::Scene;
use crate::state::{BrokerTab, Dialog};
use crate::theme::{Theme, space};
use crate::views::clients;
use crate::{format, widgets};

mod facts;
mod files;
mod remote;
mod replicas;
mod settings;

/// What a broker's page keeps from frame to frame.
#[derive(Default)]
pub struct BrokerPage {
    filter: String,
    places: remote::Places,
}

impl BrokerPage {
    /// Draws the page of the open broker into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, broker: &BrokerSnapshot) {
        if scene.is_remote() {
            return self.remote(ui, scene, broker);
        }
        if !is_up(&broker.state) {
            scene.focus.files = Some(broker.id);
        }
        page_head(ui, scene, broker);
        remains(ui, scene, broker);
        ui.add_space(space::S);
        facts::draw(ui, scene, broker);
        ui.add_space(space::S);
        self.tabs(ui, scene, broker);
        ui.add_space(space::XS);
        let wanted = self.filter.trim().to_lowercase();
        let clear = match scene.state.broker_tab {
            BrokerTab::Replicas => replicas::draw(ui, scene, broker, &wanted),
            BrokerTab::Settings => settings::draw(ui, broker, &wanted),
            BrokerTab::Connections => connections(ui, scene, broker, &wanted),
            BrokerTab::Files => files::draw(ui, scene, broker, &wanted),
        };
        if clear {
            self.filter.clear();
        }
    }

    fn tabs(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, broker: &BrokerSnapshot) {
        let partitions = scene.picture.partitions();
        let (_, holds) = crate::query::replicas::held_by(partitions, broker.id);
        let name = |name: &str, number: usize| format!("{name} {}", format::count(number as u64));
        let connections = scene.picture.connections.iter();
        let connections = connections.filter(|c| c.broker == broker.id).count();
        let all = [
            (BrokerTab::Replicas, name("Replicas", holds)),
            (BrokerTab::Settings, name("Settings", broker.settings.len())),
            (BrokerTab::Connections, name("Connections", connections)),
            (BrokerTab::Files, files_tab(scene, broker)),
        ];
        self.tab_line(ui, scene, &all);
    }

    fn tab_line(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, all: &[(BrokerTab, String)]) {
        ui.horizontal(|ui| {
            if widgets::tabs(ui, &mut scene.state.broker_tab, all) {
                self.filter.clear();
            }
            let hint = match scene.state.broker_tab {
                BrokerTab::Replicas => "Filter by topic",
                BrokerTab::Settings => "Filter settings",
                BrokerTab::Connections => "Filter by client",
                BrokerTab::Files if scene.is_remote() => "Filter by path",
                BrokerTab::Files => "Filter files",
            };
            ui.with_layout(Place::right_to_left(Align::Center), |ui| {
                let width = (ui.available_width() - space::L).clamp(0.0, 180.0);
                let field = widgets::search_field(ui, &mut self.filter, hint, width);
                if std::mem::take(&mut scene.state.focus_filter) {
                    field.request_focus();
                }
            });
        });
    }
}

/// `Files 42` once they were read.
fn files_tab(scene: &Scene<'_>, broker: &BrokerSnapshot) -> String {
    let read = scene.picture.files.as_ref();
    match read.filter(|files| files.broker == broker.id && files.trouble.is_none()) {
        Some(files) => format!("Files {}", format::count(files.count())),
        None => "Files".to_owned(),
    }
}

/// The way back, its name and state, and the one thing most wanted of it.
fn page_head(ui: &mut Ui, scene: &mut Scene<'_>, broker: &BrokerSnapshot) {
    ui.horizontal(|ui| {
        let back = widgets::link(ui, "Cluster");
        if back.on_hover_text("Back to all brokers (Esc)").clicked() {
            scene.state.open_broker = None;
        }
        widgets::muted(ui, "/");
        head::mark(ui, scene, broker);
        widgets::title(ui, &format!("Broker {}", broker.id));
        head::role(ui, scene, broker, true);
        head::state(ui, scene, broker, |ui, scene| {
            let offers = faults::on_broker(scene.picture, broker.id);
            let offer = offers.first().filter(|_| scene.abilities.break_things);
            let Some(offer) = offer else {
                return;
            };
            let button = if offer.breaks() {
                widgets::danger_button(ui, &offer.name)
            } else {
                widgets::primary_button(ui, &offer.name)
            };
            if button.clicked() {
                perform(scene, offer);
            }
        });
    });
}

/// What is left of a broker that does not run: its last word, and where what is shown comes from.
fn remains(ui: &mut Ui, scene: &Scene<'_>, broker: &BrokerSnapshot) {
    if let BrokerState::Crashed { message } = &broker.state {
        let theme = Theme::of(ui);
        ui.add_space(space::XS);
        widgets::card(ui, |ui| {
            ui.set_width(ui.available_width());
            widgets::small(ui, "Its last message");
            let text = egui::RichText::new(klar_inspect::one_line(message));
            let text = text.font(crate::theme::mono()).color(theme.bad);
            ui.add(egui::Label::new(text).wrap().selectable(true));
        });
    }
    if is_up(&broker.state) || matches!(broker.state, BrokerState::Starting | BrokerState::Paused) {
        return;
    }
    let partitions = scene.picture.partitions();
    let mut held = partitions.flat_map(|partition| &partition.replicas);
    let read = held.any(|replica| replica.broker == broker.id && replica.from_files);
    let words = if read {
        "It does not run: its logs are read from its files, the rest is its last report."
    } else {
        "It does not run: this page shows its last report."
    };
    widgets::small(ui, words);
}

/// The connections; true when the filter is to be cleared, as with every tab.
fn connections(ui: &mut Ui, scene: &mut Scene<'_>, broker: &BrokerSnapshot, wanted: &str) -> bool {
    let picture = scene.picture.clone();
    let own = picture.connections.iter().filter(|c| c.broker == broker.id);
    let shown: Vec<&ConnectionSnapshot> = own.filter(|c| clients::matches(c, wanted)).collect();
    match shown.is_empty() {
        true if !wanted.is_empty() => {
            let reason = filtered("client", wanted, "its name, software or address");
            return widgets::nothing(ui, &reason, true);
        }
        true => {
            let sentence = "Nobody is connected to this broker.";
            let helps = (!scene.is_recording()).then_some("Connect a client");
            if widgets::empty(ui, sentence, helps) {
                scene.state.dialog = Some(Dialog::Connect);
            }
        }
        false => clients::connections(ui, scene, &shown),
    }
    false
}
