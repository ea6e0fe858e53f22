//! The racks as named bands behind their brokers' cards, and the dashed lines where the network is split.

use egui::{Align, Label, Layout, Rect, RichText, Shape, Stroke, Ui, UiBuilder, vec2};
use klar_base::ids::BrokerId;
use klar_model::ClusterSnapshot;
use klar_query::replicas::is_up;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, cluster as measure, radius, size, space};

use super::grid::boundary;
use super::layout::CardsLayout;
use crate::context::ViewContext;

/// More bands would leave no height for the cards.
const MAX_BANDS: usize = 5;

/// The racks that are drawn as bands, by name. Brokers without a rack form a last band that has no name.
#[derive(Default)]
pub struct RackBands<'a> {
    names: Vec<Option<&'a str>>,
    /// The brokers of each band, as indexes into the snapshot's.
    pub cards: Vec<Vec<usize>>,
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
            return RackBands::default();
        }

        let cards_in = |name: &Option<&str>| {
            let all = 0..racks.len();
            all.filter(|card| racks[*card] == *name).collect()
        };
        let cards = names.iter().map(cards_in).collect();
        RackBands { names, cards }
    }

    pub fn draw(&self, ui: &mut Ui, view: &ViewContext<'_>, layout: &CardsLayout) {
        if self.names.is_empty() {
            return;
        }
        let (snapshot, theme) = (view.snapshot.clone(), ColorTheme::of(ui));

        for ((name, cards), band) in self.names.iter().zip(&self.cards).zip(&layout.bands) {
            ui.painter().rect_filled(*band, radius::CARD, theme.panel);
            let header = Rect::from_min_size(band.min, vec2(band.width(), measure::BAND_HEAD));
            let header = UiBuilder::new().max_rect(header.shrink2(vec2(space::M, 0.0)));
            let ui = &mut ui.new_child(header.layout(Layout::left_to_right(Align::Center)));
            ui.spacing_mut().interact_size.y = measure::BAND_HEAD;

            let title = name.map_or("No rack".to_owned(), |name| format!("Rack {name}"));
            let (font, room) = (theme::small_heading(), measure::TOPIC_BUTTON);
            ui.add(Label::new(widgets::elided(
                ui, &title, font, theme.text, room,
            )));
            let brokers: Vec<_> = cards
                .iter()
                .map(|card| snapshot.brokers[*card].id)
                .collect();
            draw_state(ui, &snapshot, &brokers);
        }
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
