//! A transaction: its age and timeout, what it wrote and will commit, and who waits for it.

use egui::{CornerRadius, Rect, Role, Sense, Ui, WidgetInfo, vec2};
use klar_base::ids::ProducerId;
use klar_inspect::{ClusterSnapshot, TransactionSnapshot, TransactionState};

use super::{gone, header, what_just_happened};
use crate::actions::transactions::{ask_to_abort, can_abort, is_abortable, open_records, place};
use crate::query::groups::software;
use crate::query::transactions::{Open, Trouble, state_word, who_waits, will_commit, written};
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{Theme, group, radius, space};
use crate::{format, widgets};

/// Partitions listed that it wrote to.
const PLACES: usize = 12;

/// The newest transaction of a transactional id.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, id: &str) {
    let picture = scene.picture.clone();
    let Some(one) = picture.transaction(id) else {
        let sentence =
            "No coordinator knows this transactional id: it expired, or its coordinator is gone.";
        gone(ui, id, "transaction", sentence);
        return;
    };
    let all = scene.open_transactions();
    let is_it = |open: &&Open<'_>| !open.is_stray() && open.producer_id == one.producer_id;
    let found = all.iter().find(is_it);
    header(ui, id, "transaction");
    facts(ui, scene, &picture, one, found);
    if let Some(open) = found {
        patience(ui, scene, one);
        trouble(ui, open.trouble);
        waiting(ui, scene, &picture, open);
    }
    what_just_happened(ui, scene, None, |event| {
        event.kind.of_transaction() == Some(id)
    });
}

/// What a producer left open where no coordinator knows of it.
pub fn stray(ui: &mut Ui, scene: &mut Scene<'_>, producer: ProducerId) {
    let picture = scene.picture.clone();
    let all = scene.open_transactions();
    let mut strays = all.iter().filter(|one| one.is_stray());
    let Some(open) = strays.find(|one| one.producer_id == producer) else {
        let name = format!("producer {producer}");
        gone(ui, &name, "transaction", "This transaction has ended.");
        return;
    };
    header(ui, &open.name(), "transaction");
    let bad = Theme::of(ui).bad;
    widgets::facts(ui, |facts| {
        let word = open.trouble.map_or("open", Trouble::word);
        facts.coloured("State", word, bad);
        facts.mono("Last wrote", &format::ago(scene.now, open.since()));
        let epoch = open.producer_epoch;
        facts.mono("Producer", &format!("id {producer} · epoch {epoch}"));
        wrote(facts, &picture, open);
    });
    trouble(ui, open.trouble);
    waiting(ui, scene, &picture, open);
}

fn facts(
    ui: &mut Ui,
    scene: &Scene<'_>,
    picture: &ClusterSnapshot,
    one: &TransactionSnapshot,
    open: Option<&Open<'_>>,
) {
    let theme = Theme::of(ui);
    let ink = match one.state {
        TransactionState::CompleteCommit => theme.ok,
        TransactionState::CompleteAbort | TransactionState::PrepareAbort => theme.bad,
        state if state.is_under_way() => theme.warning,
        _ => theme.text,
    };
    widgets::facts(ui, |facts| {
        facts.coloured("State", state_word(one.state), ink);
        match one.began {
            Some(began) => {
                let age = format::elapsed(scene.now, began);
                let limit = one
                    .limit_ms()
                    .map(|limit| format!(" of {}", format::duration_ms(limit)));
                facts.mono("Open for", &format!("{age}{}", limit.unwrap_or_default()));
            }
            None if scene.is_remote() => {}
            None => facts.mono("Since", &format::ago(scene.now, one.since)),
        }
        let (id, epoch) = (one.producer_id, one.producer_epoch);
        facts.mono("Producer", &format!("id {id} · epoch {epoch}"));
        let software = software(picture, &one.client_id);
        let software = software.map_or_else(String::new, |software| format!(" · {software}"));
        // A coordinator that took over does not know it before the next request.
        if !one.client_id.is_empty() {
            facts.text("Client", &format!("{}{software}", one.client_id));
        }
        facts.mono("Coordinator", &format!("broker {}", one.coordinator));
        if let Some(open) = open {
            wrote(facts, picture, open);
        }
        for (nth, offsets) in will_commit(picture, id).iter().enumerate() {
            facts.mono(if nth == 0 { "Will commit" } else { "" }, offsets);
        }
    });
}

/// Each partition with the number of records there, or where they begin.
fn wrote(facts: &mut widgets::Facts<'_>, picture: &ClusterSnapshot, open: &Open<'_>) {
    let places = open.places.iter();
    let places = places.filter(|place| !place.topic.starts_with("__"));
    for (nth, place) in places.clone().take(PLACES).enumerate() {
        let name = format!("{}-{}", place.topic, place.partition);
        let text = match (written(picture, place), place.open) {
            (Some(records), _) => format!("{} in {name}", format::count(records)),
            (None, Some(open)) => format!("{name} from {}", format::signed(open.first.0)),
            (None, None) if picture.remote.is_some() => name,
            (None, None) => format!("nothing in {name} yet"),
        };
        facts.mono(if nth == 0 { "Wrote" } else { "" }, &text);
    }
    let more = places.count().saturating_sub(PLACES);
    if more > 0 {
        facts.text("", &format!("and {more} more partitions"));
    }
}

/// A bar that fills until the coordinator aborts it.
fn patience(ui: &mut Ui, scene: &Scene<'_>, one: &TransactionSnapshot) {
    let (Some(began), Some(limit)) = (one.began, one.limit_ms()) else {
        return;
    };
    let theme = Theme::of(ui);
    let open = scene.now.since_us(began) / 1_000;
    let share = (open as f32 / limit as f32).clamp(0.0, 1.0);
    ui.add_space(space::S);
    let (bar, response) =
        ui.allocate_exact_size(vec2(ui.available_width(), group::METER), Sense::hover());
    let corner = CornerRadius::same(radius::SMALL);
    ui.painter().rect_filled(bar, corner, theme.line);
    let filled = Rect::from_min_size(bar.min, vec2(bar.width() * share, bar.height()));
    ui.painter().rect_filled(filled, corner, theme.warning);
    let text = match one.state {
        TransactionState::Ongoing if open >= limit => {
            "its coordinator is about to abort it".to_owned()
        }
        TransactionState::Ongoing => {
            let ends = began.plus_ms(one.timeout_ms.into());
            let left = format::elapsed(ends, scene.now);
            format!("aborted by the coordinator in {left}")
        }
        _ => "its partitions are getting their markers".to_owned(),
    };
    let spent = format!("{:.0} % of its timeout", share * 100.0);
    response.widget_info(|| WidgetInfo::labeled(Role::ProgressIndicator, true, &spent));
    widgets::small(ui, &text);
}

fn trouble(ui: &mut Ui, trouble: Option<Trouble>) {
    if let Some(trouble) = trouble {
        widgets::divider(ui);
        widgets::heading(ui, "What is wrong");
        widgets::paragraph(ui, trouble.sentence());
    }
}

/// The groups that are given nothing until it has ended.
fn waiting(ui: &mut Ui, scene: &mut Scene<'_>, picture: &ClusterSnapshot, open: &Open<'_>) {
    for place in open.places.iter().take(PLACES) {
        scene.sight_topic(place.topic);
    }
    let all = who_waits(picture, open);
    if all.is_empty() {
        return;
    }
    widgets::divider(ui);
    widgets::heading(ui, "Who waits for it");
    for one in all {
        let places = match &one.places[..] {
            [place] => place.clone(),
            [most @ .., last] => format!("{} and {last}", most.join(", ")),
            [] => String::new(),
        };
        let offsets = format::counted(one.behind.unsigned_abs(), "offset");
        ui.horizontal_wrapped(|ui| {
            ui.spacing_mut().item_spacing.x = 0.0;
            // Lines of a sentence stand as close as elsewhere.
            ui.spacing_mut().interact_size.y = 0.0;
            widgets::muted(ui, "Group ");
            if ui.link(one.group).clicked() {
                scene.state.select(Selection::Group(one.group.to_owned()));
            }
            widgets::muted(
                ui,
                &format!(
                    " reads committed records only. It stands still on {places}, {offsets} behind."
                ),
            );
        });
    }
}

/// What can be done to the selected transaction.
pub fn actions(ui: &mut Ui, scene: &mut Scene<'_>) {
    ui.horizontal_wrapped(|ui| {
        if place(scene).is_some() && widgets::primary_button(ui, "Open records").clicked() {
            open_records(scene);
        }
        let is_shown = can_abort(scene) || scene.locked().is_some() && is_abortable(scene);
        if is_shown
            && widgets::unless(ui, scene.locked(), widgets::danger_button, "Abort it").clicked()
        {
            ask_to_abort(scene);
        }
    });
}
