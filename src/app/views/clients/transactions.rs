//! The transactions of the whole cluster, as their coordinators and the partitions report them.

use egui::Ui;
use klar_inspect::Fact;

use crate::actions::help;
use crate::query::nothing::{filtered, no_transactions};
use crate::query::reported;
use crate::query::transactions::Trouble;
use crate::scene::Scene;
use crate::views::transactions::{Line, table};
use crate::widgets;

/// How many nobody will end.
pub fn hanging(scene: &Scene<'_>) -> usize {
    let open = scene.open_transactions().into_iter();
    open.filter(|one| one.trouble == Some(Trouble::Hangs))
        .count()
}

/// Draws those that have a text in what is known of them; true when the filter is to be cleared.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, wanted: &str) -> bool {
    scene.sight(|sight| sight.transactions = true);
    let picture = std::sync::Arc::clone(scene.picture);
    let under_way = scene.open_transactions().into_iter().map(Line::Open);
    let others = picture.transactions.iter().map(AsRef::as_ref);
    let idle = others
        .filter(|one| !one.state.is_under_way())
        .map(Line::Idle);
    let mut lines: Vec<Line<'_>> = under_way.chain(idle).collect();
    if lines.is_empty() && scene.is_remote() {
        return widgets::empty(
            ui,
            &reported::none_visible(&picture, Fact::Transactions),
            None,
        );
    }
    if lines.is_empty() {
        let none = no_transactions(&picture, None);
        let can = help::can(scene, &none.helps);
        if widgets::nothing(ui, &none, can) {
            help::give(scene, &none.helps);
        }
        return false;
    }
    lines.retain(|line| line.matches(wanted));
    if lines.is_empty() {
        let wherein = "its transactional id, client or topics";
        return widgets::nothing(ui, &filtered("transaction", wanted, wherein), true);
    }
    lines.sort_by_cached_key(Line::place);
    table(ui, scene, &picture, &lines);
    false
}
