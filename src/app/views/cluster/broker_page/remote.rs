//! The page of a remote broker: its replicas, settings and log directories.

use egui::Ui;
use klar_base::ids::BrokerId;
use klar_inspect::{BrokerSnapshot, Fact, one_line};

use super::{BrokerPage, page_head, settings};
use crate::format;
use crate::inspector::remote::trouble;
use crate::query::nothing::filtered;
use crate::query::replicas::is_up;
use crate::query::reported;
use crate::scene::Scene;
use crate::state::BrokerTab;
use crate::views::log_dirs;
use crate::views::partitions::{self, About};
use crate::widgets;

/// Where a broker's replicas are in the picture, searched again only when the placement or the filter changes.
#[derive(Debug, Default)]
pub struct Places {
    found_for: Option<(BrokerId, u64, String)>,
    places: Vec<(usize, usize)>,
}

impl BrokerPage {
    pub(super) fn remote(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, broker: &BrokerSnapshot) {
        page_head(ui, scene, broker);
        if let Some(address) = reported::address(broker) {
            widgets::paragraph(ui, &one_line(&address));
        }
        trouble(ui, scene.picture, broker);
        if scene.state.broker_tab == BrokerTab::Connections {
            scene.state.broker_tab = BrokerTab::Replicas;
        }
        let held = format::signed(scene.census().held(broker.id).replicas);
        let all = [
            (BrokerTab::Replicas, format!("Replicas {held}")),
            (BrokerTab::Settings, "Settings".to_owned()),
            (BrokerTab::Files, "Log directories".to_owned()),
        ];
        self.tab_line(ui, scene, &all);
        let wanted = self.filter.trim().to_lowercase();
        scene.sight.settings |= scene.state.broker_tab == BrokerTab::Settings;
        let clear = match scene.state.broker_tab {
            BrokerTab::Settings if broker.settings.is_empty() => {
                missing(ui, scene, broker, Fact::BrokerSettings)
            }
            BrokerTab::Settings => settings::draw(ui, broker, &wanted),
            BrokerTab::Files => directories(ui, scene, broker, &wanted),
            _ => self.places.draw(ui, scene, broker.id, &wanted),
        };
        if clear {
            self.filter.clear();
        }
    }
}

fn missing(ui: &mut Ui, scene: &Scene<'_>, broker: &BrokerSnapshot, fact: Fact) -> bool {
    let sentence = if is_up(&broker.state) && !reported::is_unreachable(scene.picture, broker) {
        reported::missing(scene.picture, fact)
    } else {
        "Only the broker itself reports this, and it does not answer.".to_owned()
    };
    widgets::empty(ui, &sentence, None)
}

fn directories(ui: &mut Ui, scene: &mut Scene<'_>, broker: &BrokerSnapshot, wanted: &str) -> bool {
    scene.sight(|sight| sight.sizes = true);
    let all =
        reported::remote_broker(scene.picture, broker.id).map_or(&[][..], |one| &one.log_dirs);
    if all.is_empty() || !is_up(&broker.state) {
        return missing(ui, scene, broker, Fact::LogSizes);
    }
    let shown = all
        .iter()
        .filter(|dir| dir.path.to_lowercase().contains(wanted));
    let shown: Vec<_> = shown.map(|dir| (broker.id, dir)).collect();
    if shown.is_empty() {
        return widgets::nothing(ui, &filtered("log directory", wanted, "its path"), true);
    }
    log_dirs::directories(ui, scene, &shown);
    false
}

impl Places {
    fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, broker: BrokerId, wanted: &str) -> bool {
        let topics = &scene.picture.topics;
        let asked = Some((broker, scene.census().placement, wanted.to_owned()));
        if self.found_for != asked {
            self.found_for = asked;
            let mut shown: Vec<_> = topics.iter().enumerate().collect();
            shown.retain(|(_, topic)| topic.name.to_lowercase().contains(wanted));
            shown.sort_by_key(|(_, topic)| topic.internal);
            self.places.clear();
            for (place, topic) in shown {
                let held = topic
                    .partitions
                    .iter()
                    .enumerate()
                    .filter(|(_, p)| p.replica(broker).is_some());
                self.places.extend(held.map(|(nth, _)| (place, nth)));
            }
        }
        if self.places.is_empty() {
            return match wanted {
                "" => widgets::empty(
                    ui,
                    "This broker holds no replica of the listed topics.",
                    None,
                ),
                _ => widgets::nothing(
                    ui,
                    &filtered("topic on this broker", wanted, "its name"),
                    true,
                ),
            };
        }
        partitions::draw(
            ui,
            scene,
            About::Broker(broker),
            self.places.len(),
            |index| {
                let (place, nth) = self.places[index];
                let topic = topics.get(place)?;
                Some((topic.name.as_str(), topic.partitions.get(nth)?))
            },
        );
        false
    }
}
