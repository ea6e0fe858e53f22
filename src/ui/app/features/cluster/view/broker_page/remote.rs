//! The page of a remote broker: its replicas, config and log directories.

use egui::Ui;
use klar_base::ids::BrokerId;
use klar_model::{BrokerSnapshot, FactKind, one_line};
use klar_query::empty_state::no_filter_match;
use klar_query::replicas::is_up;
use klar_query::{format, reported};
use klar_widgets as widgets;

use super::{BrokerPage, config, draw_page_header};
use crate::components::log_directories;
use crate::components::partition_table::{self, PartitionTableKind};
use crate::components::remote_facts::draw_broker_problem;
use crate::context::ViewContext;
use crate::context::state::BrokerTab;

/// The positions of a broker's replicas in the snapshot. They are recomputed only when the placement or the filter
/// changes.
#[derive(Debug, Default)]
pub struct BrokerReplicaIndex {
    cache_key: Option<(BrokerId, u64, String)>,
    positions: Vec<(usize, usize)>,
}

impl BrokerPage {
    pub(super) fn draw_remote(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        broker: &BrokerSnapshot,
    ) {
        draw_page_header(ui, view, broker);
        if let Some(address) = reported::address(broker) {
            widgets::paragraph(ui, &one_line(&address));
        }
        draw_broker_problem(ui, view.snapshot, broker);
        if view.state.location.broker_tab == BrokerTab::Connections {
            view.state.location.broker_tab = BrokerTab::Replicas;
        }
        let held = format::signed(view.partition_stats().replicas_on(broker.id).replicas);
        let all = [
            (BrokerTab::Replicas, format!("Replicas {held}"), true),
            (BrokerTab::Config, "Config".to_owned(), true),
            (BrokerTab::Files, "Log directories".to_owned(), true),
        ];
        self.draw_tab_bar(ui, view, &all);
        let wanted = view.state.location.filters.broker.trim().to_lowercase();
        view.visible_rows.settings |= view.state.location.broker_tab == BrokerTab::Config;
        let clear = match view.state.location.broker_tab {
            BrokerTab::Config if broker.settings.is_empty() => {
                draw_missing_fact(ui, view, broker, FactKind::BrokerSettings)
            }
            BrokerTab::Config => config::draw(ui, broker, &wanted),
            BrokerTab::Files => draw_log_dirs(ui, view, broker, &wanted),
            _ => self.replica_index.draw(ui, view, broker.id, &wanted),
        };
        if clear {
            view.state.location.filters.broker.clear();
        }
    }
}

fn draw_missing_fact(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    broker: &BrokerSnapshot,
    fact: FactKind,
) -> bool {
    let sentence = if is_up(&broker.state) && !reported::is_unreachable(view.snapshot, broker) {
        reported::missing_reason(view.snapshot, fact)
    } else {
        "Only the broker itself reports this, and it is not responding.".to_owned()
    };
    widgets::placeholder(ui, &sentence, None)
}

fn draw_log_dirs(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    broker: &BrokerSnapshot,
    wanted: &str,
) -> bool {
    view.mark_visible(|sight| sight.sizes = true);
    let all =
        reported::remote_broker(view.snapshot, broker.id).map_or(&[][..], |one| &one.log_dirs);
    if all.is_empty() || !is_up(&broker.state) {
        return draw_missing_fact(ui, view, broker, FactKind::LogSizes);
    }
    let shown = all
        .iter()
        .filter(|dir| dir.path.to_lowercase().contains(wanted));
    let shown: Vec<_> = shown.map(|dir| (broker.id, dir)).collect();
    if shown.is_empty() {
        let no_match = no_filter_match("log directory", wanted, "its path");
        return widgets::empty_state(ui, &no_match, true);
    }
    log_directories::draw_directories(ui, view, &shown);
    false
}

impl BrokerReplicaIndex {
    fn draw(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        broker: BrokerId,
        wanted: &str,
    ) -> bool {
        let topics = &view.snapshot.topics;
        let key = Some((
            broker,
            view.partition_stats().placement_hash,
            wanted.to_owned(),
        ));
        if self.cache_key != key {
            self.cache_key = key;
            let mut shown: Vec<_> = topics.iter().enumerate().collect();
            shown.retain(|(_, topic)| topic.name.to_lowercase().contains(wanted));
            shown.sort_by_key(|(_, topic)| topic.internal);
            self.positions.clear();
            for (topic_index, topic) in shown {
                let held = topic
                    .partitions
                    .iter()
                    .enumerate()
                    .filter(|(_, p)| p.replica(broker).is_some());
                self.positions
                    .extend(held.map(|(nth, _)| (topic_index, nth)));
            }
        }
        if self.positions.is_empty() {
            return match wanted {
                "" => widgets::placeholder(
                    ui,
                    "This broker holds no replica of the listed topics.",
                    None,
                ),
                _ => widgets::empty_state(
                    ui,
                    &no_filter_match("topic on this broker", wanted, "its name"),
                    true,
                ),
            };
        }
        partition_table::draw(
            ui,
            view,
            PartitionTableKind::Broker(broker),
            self.positions.len(),
            |index| {
                let (topic_index, nth) = self.positions[index];
                let topic = topics.get(topic_index)?;
                Some((topic.name.as_str(), topic.partitions.get(nth)?))
            },
        );
        false
    }
}
