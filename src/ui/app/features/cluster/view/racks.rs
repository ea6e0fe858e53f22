//! The racks as named bands behind their brokers' cards, and the dashed lines where the network is split.

use std::sync::{Arc, Weak};

use egui::{
    Align, Button, Id, Label, Layout, Rect, RichText, Role, Shape, Stroke, Ui, UiBuilder,
    WidgetInfo, pos2, vec2,
};
use klar_base::ids::BrokerId;
use klar_diagnosis::{RackRisk, rack_risks};
use klar_model::ClusterSnapshot;
use klar_query::faults;
use klar_query::replicas::is_up;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, cluster as measure, radius, size, space};

use super::grid::boundary;
use super::layout::CardsLayout;
use crate::components::cluster_operations::perform;
use crate::context::ViewContext;

/// More bands would leave no height for the cards.
const MAX_BANDS: usize = 5;
/// How many of a rack's operations its band offers.
const BAND_BUTTONS: usize = 2;

/// The racks that are drawn as bands, by name. Brokers without a rack form a last band that has no name.
#[derive(Default)]
pub struct RackBands<'a> {
    names: Vec<Option<&'a str>>,
    /// The brokers of each band, as indexes into the snapshot's.
    pub cards: Vec<Vec<usize>>,
    has_too_many: bool,
}

impl<'a> RackBands<'a> {
    /// There are no bands unless they set brokers apart.
    pub fn of(snapshot: &'a ClusterSnapshot) -> RackBands<'a> {
        let brokers = snapshot.brokers.iter();
        let racks: Vec<_> = brokers.map(|broker| snapshot.rack_of(broker.id)).collect();
        let mut names = racks.clone();
        names.sort_by_key(|name| (name.is_none(), *name));
        names.dedup();
        if !(2..=MAX_BANDS).contains(&names.len()) {
            return RackBands {
                has_too_many: names.len() > MAX_BANDS,
                ..RackBands::default()
            };
        }

        let cards_in = |name: &Option<&str>| {
            let all = 0..racks.len();
            all.filter(|card| racks[*card] == *name).collect()
        };
        let cards = names.iter().map(cards_in).collect();
        RackBands {
            names,
            cards,
            has_too_many: false,
        }
    }

    /// The rack that a broker's card must name itself, because there are too many racks for bands.
    pub fn name_for_card(
        &self,
        snapshot: &'a ClusterSnapshot,
        broker: BrokerId,
    ) -> Option<&'a str> {
        snapshot.rack_of(broker).filter(|_| self.has_too_many)
    }

    pub fn draw(&self, ui: &mut Ui, view: &mut ViewContext<'_>, layout: &CardsLayout) {
        if self.names.is_empty() {
            return;
        }
        let (snapshot, theme) = (view.snapshot.clone(), ColorTheme::of(ui));
        let risks = cached_risks(ui, &snapshot);

        for ((name, cards), band) in self.names.iter().zip(&self.cards).zip(&layout.bands) {
            ui.painter().rect_filled(*band, radius::CARD, theme.panel);
            // The links between stacked cards run through the right end of the band.
            let corner = pos2(layout.gutter.left(), band.top() + measure::BAND_HEAD);
            let header = Rect::from_min_max(band.min, corner);
            let header = UiBuilder::new().max_rect(header.shrink2(vec2(space::M, 0.0)));
            let ui = &mut ui.new_child(header.layout(Layout::left_to_right(Align::Center)));
            ui.spacing_mut().interact_size.y = measure::BAND_HEAD;

            let title = name.map_or("No rack".to_owned(), |name| format!("Rack {name}"));
            let (font, room) = (theme::small_heading(), measure::TOPIC_BUTTON);
            ui.add(Label::new(widgets::elided(
                ui, &title, font, theme.text, room,
            )));
            let Some(name) = name else {
                continue;
            };
            let brokers: Vec<_> = cards
                .iter()
                .map(|card| snapshot.brokers[*card].id)
                .collect();
            let risks: Vec<_> = risks.iter().filter(|risk| risk.rack == *name).collect();
            ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
                draw_buttons(ui, view, name);
                ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                    draw_state(ui, &snapshot, &brokers);
                    draw_risks(ui, &risks);
                });
            });
        }
    }
}

/// Finding the risks takes a look at every partition, so it is done once for each snapshot.
fn cached_risks(ui: &Ui, snapshot: &Arc<ClusterSnapshot>) -> Arc<Vec<RackRisk>> {
    type Cached = (Weak<ClusterSnapshot>, Arc<Vec<RackRisk>>);
    ui.ctx().data_mut(|data| {
        let (source, risks) = data.get_temp_mut_or_default::<Cached>(Id::unique("rack risks"));
        if source.as_ptr() != Arc::as_ptr(snapshot) {
            (*source, *risks) = (Arc::downgrade(snapshot), Arc::new(rack_risks(snapshot)));
        }
        Arc::clone(risks)
    })
}

fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, rack: &str) {
    if !view.abilities.break_things {
        return;
    }
    let accent = ColorTheme::of(ui).accent;
    let offers = faults::on_rack(view.snapshot, rack);
    for offer in offers.iter().take(BAND_BUTTONS).rev() {
        let text = RichText::new(&offer.short_label).font(theme::small());
        let button = ui.add(Button::new(text.color(accent)).frame(false).small());
        button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &offer.label));
        if button.on_hover_text(&offer.label).clicked() {
            perform(view, offer);
        }
        ui.add_space(space::XS);
    }
}

/// Names a fault that all brokers of the rack have.
fn draw_state(ui: &mut Ui, snapshot: &ClusterSnapshot, brokers: &[BrokerId]) {
    let theme = ColorTheme::of(ui);
    let is_running = |id: &BrokerId| snapshot.broker(*id).is_some_and(|one| is_up(&one.state));
    let (text, color) = if !brokers.iter().any(is_running) {
        ("down", theme.bad)
    } else if brokers.iter().all(|id| snapshot.is_cut_off(*id)) {
        ("cut off", theme.warning)
    } else {
        return;
    };
    ui.label(
        RichText::new(text)
            .font(theme::small_heading())
            .color(color),
    );
}

/// Says what the cluster would lose with this rack, in as many words as fit.
fn draw_risks(ui: &mut Ui, risks: &[&RackRisk]) {
    if risks.is_empty() {
        return;
    }
    let sentences: Vec<&str> = risks.iter().map(|risk| risk.sentence.as_str()).collect();
    let short: Vec<&str> = risks.iter().map(|risk| risk.short.as_str()).collect();
    let sentences = sentences.join(" ");
    let mut variants = vec![sentences.clone()];
    variants.extend(widgets::fewer_phrases(&short.join(" · ")));

    let (color, room) = (ColorTheme::of(ui).warning, ui.available_width());
    let text = widgets::first_that_fits(ui, &variants, theme::small(), color, room);
    let label = ui.add(Label::new(text));
    label.widget_info(|| WidgetInfo::labeled(Role::Label, true, &sentences));
    label.on_hover_text(&sentences);
}

/// Draws each split as a line between its brokers and the others. If clients cannot cross it, the line encloses them.
pub fn draw_splits(ui: &Ui, snapshot: &ClusterSnapshot, layout: &CardsLayout) {
    let stroke = Stroke::new(size::LINE_STRONG, ColorTheme::of(ui).bad);
    let [dash, gap] = measure::SPLIT_DASH;
    for split in &snapshot.splits {
        let is_inside = |card: usize| split.brokers.contains(&snapshot.brokers[card].id);
        for edge in boundary(&layout.cells, is_inside, split.from_clients) {
            ui.painter()
                .extend(Shape::dashed_line(&edge, stroke, dash, gap));
        }
    }
}
