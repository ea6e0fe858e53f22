//! Everything that can be done with the keyboard or the palette, in one table.
//!
//! The palette, the shortcut sheet, the manual and the keyboard all read [`TABLE`], so they cannot disagree. No shortcut
//! acts while a text field has focus or a dialog is open. Letters do nothing while a form was used last ([`Hands`]), and what
//! is open limits what a key may do to the cluster ([`KeyEffect`]).

pub mod cluster;
pub mod clusters;
pub mod consumers;
pub mod copying;
pub mod everywhere;
pub mod faults;
pub mod following;
pub mod groups;
pub mod help;
mod keys;
pub mod lessons;
pub mod moves;
pub mod pace;
pub mod past;
pub mod presenter;
pub mod producers;
pub mod remote;
pub mod start;
pub mod timeline;
pub mod topics;
pub mod transactions;
pub mod transfers;

use egui::Key;

pub use self::keys::{KeyEffect, Keys, VIEW_KEYS};
use super::input::hands::Hands;
use super::input::presses::KeyPress;
use super::scene::Scene;
use super::state::{Dialog, ViewKey};

/// One thing to do.
#[derive(Clone, Copy)]
pub struct Action {
    /// What it does, as the palette and the sheet print it.
    pub name: &'static str,
    /// Heading in the sheet.
    pub group: &'static str,
    pub keys: Option<Keys>,
    /// Whether it makes sense now; otherwise neither key nor palette entry exists.
    pub can: fn(&Scene<'_>) -> bool,
    pub run: fn(&mut Scene<'_>),
}

/// The actions of one view, or of every view.
pub struct Section {
    /// `None` is every view.
    pub view: Option<ViewKey>,
    pub actions: &'static [Action],
}

/// Everything that can be done. Where two actions that exist at the same time share a key, the first one takes it.
pub const TABLE: &[Section] = &[
    // Before an audience, arrows are for the experiment.
    of_every_view(presenter::ACTIONS),
    // An answer waits for Enter, whatever is selected beside it.
    of_every_view(lessons::ACTIONS),
    of_every_view(past::ACTIONS),
    of_view(ViewKey::Cluster, cluster::ACTIONS),
    of_view(ViewKey::Topics, topics::ACTIONS),
    of_view(ViewKey::Groups, groups::ACTIONS),
    of_view(ViewKey::Timeline, timeline::ACTIONS),
    of_every_view(faults::ACTIONS),
    of_every_view(pace::ACTIONS),
    of_every_view(moves::ACTIONS),
    of_every_view(remote::ACTIONS),
    of_every_view(start::ACTIONS),
    of_every_view(transfers::ACTIONS),
    of_every_view(clusters::ACTIONS),
    of_every_view(copying::ACTIONS),
    of_every_view(following::ACTIONS),
    of_every_view(producers::ACTIONS),
    of_every_view(transactions::ACTIONS),
    of_every_view(everywhere::ACTIONS),
];

const fn of_view(view: ViewKey, actions: &'static [Action]) -> Section {
    Section {
        view: Some(view),
        actions,
    }
}

const fn of_every_view(actions: &'static [Action]) -> Section {
    Section {
        view: None,
        actions,
    }
}

/// An action with keys, under the heading of a file's group.
const fn keyed(
    group: &'static str,
    name: &'static str,
    keys: Keys,
    can: fn(&Scene<'_>) -> bool,
    run: fn(&mut Scene<'_>),
) -> Action {
    Action {
        name,
        group,
        keys: Some(keys),
        can,
        run,
    }
}

/// Steps through the rows of a view, with [`previous_row`].
const fn next_row(group: &'static str, can: fn(&Scene<'_>) -> bool) -> Action {
    Action {
        name: "Next row",
        group,
        keys: Some(Keys::plain(Key::ArrowDown)),
        can,
        run: |scene| scene.state.row_step = 1,
    }
}

const fn previous_row(group: &'static str, can: fn(&Scene<'_>) -> bool) -> Action {
    Action {
        name: "Previous row",
        group,
        keys: Some(Keys::plain(Key::ArrowUp)),
        can,
        run: |scene| scene.state.row_step = -1,
    }
}

/// The actions that exist now, in the order of the table.
pub fn available(scene: &Scene<'_>) -> Vec<Action> {
    let shown = scene.state.view;
    let sections = TABLE.iter();
    let sections = sections.filter(|section| section.view.is_none_or(|view| view == shown));
    let actions = sections.flat_map(|section| section.actions);
    actions
        .filter(|action| (action.can)(scene))
        .copied()
        .collect()
}

/// Carries out the shortcuts pressed in this frame; `views` are in the order of the navigation.
///
/// A slow frame may bring a whole word, so each key meets the state that the keys before it have left.
pub fn run_pressed(
    ctx: &egui::Context,
    views: impl Iterator<Item = ViewKey>,
    scene: &mut Scene<'_>,
) {
    let views: Vec<ViewKey> = views.collect();
    // A click in this frame has not taken effect yet; it may select something else or lead into a field.
    let is_clicking = ctx.input(|input| input.pointer.any_pressed());
    if scene.state.dialog.is_some() || (is_clicking && scene.state.hands == Hands::OnView) {
        scene.state.hands = Hands::Elsewhere;
    }
    let mut next_event = 0;
    while let Some(press) = KeyPress::first_from(ctx, next_event) {
        next_event = press.events.end;
        // A letter of a word may close the form, and the next letter must still break nothing.
        if scene.state.hands == Hands::OnView && KeyEffect::allowed(scene.state) < KeyEffect::Breaks
        {
            scene.state.hands = Hands::Elsewhere;
        }
        if run_shortcut(&press, &views, scene) {
            next_event = press.events.start;
            press.consume(ctx);
        }
    }
    // An arrow key that moves through the view is as good as a click in it.
    if scene.state.row_step != 0 || scene.state.lane_move.is_some() {
        scene.state.hands = Hands::OnView;
    }
}

/// False if the press is no shortcut now, and is left to the widgets.
fn run_shortcut(press: &KeyPress, views: &[ViewKey], scene: &mut Scene<'_>) -> bool {
    let (ctx, palette) = (scene.ctx, Keys::command(Key::K));
    // The palette opens even out of a text field; nothing else does.
    if palette.matches(press) {
        show(scene, palette, "search");
        scene.state.dialog = match scene.state.dialog {
            Some(Dialog::Palette) => None,
            _ => Some(Dialog::Palette),
        };
        return true;
    }
    let state = &*scene.state;
    let is_typing = ctx.text_edit_focused() || state.focus_filter;
    if is_typing || state.dialog.is_some() || egui::Popup::is_any_open(ctx) {
        return false;
    }
    // Space and Enter belong to a button that has the keyboard.
    let on_a_button = ctx.memory(|memory| memory.focused().is_some());
    let is_free = !(on_a_button && matches!(press.key, Key::Space | Key::Enter));
    let acts = |keys: Keys| is_free && keys.matches(press) && keys.may_act(state);
    let mut views = views.iter().zip(VIEW_KEYS.map(Keys::plain));
    if let Some((view, keys)) = views.find(|(_, keys)| acts(*keys)) {
        show(scene, keys, &format!("show {view:?}"));
        scene.state.go_to(*view);
        scene.state.hands = Hands::Elsewhere;
        return true;
    }
    let mut actions = available(scene).into_iter();
    let action = actions.find(|action| action.keys.is_some_and(acts));
    let keys = Keys {
        modifiers: press.modifiers,
        ..Keys::plain(press.key)
    };
    match action {
        Some(action) => {
            show(scene, keys, action.name);
            (action.run)(scene);
        }
        None if press.is_repeat => {}
        // It may mean something where the keyboard is.
        None => show(scene, keys, ""),
    }
    action.is_some()
}

/// Shows an audience which keys were pressed, and what they do to what is selected.
fn show(scene: &mut Scene<'_>, keys: Keys, does: &str) {
    let mac = scene.ctx.os().is_mac();
    let now = scene.ctx.input(|input| input.time);
    let does = scene.state.selection.in_place_of_this(does);
    scene.state.presenting.press(keys.label(mac), does, now);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::UiState;

    /// Keys that mean two things in the tables of every view, with the actions that share them.
    fn shared() -> Vec<(String, Vec<&'static str>)> {
        let sections = TABLE.iter().filter(|section| section.view.is_none());
        let mut all: std::collections::BTreeMap<String, Vec<&str>> = Default::default();
        for action in sections.flat_map(|section| section.actions) {
            if let Some(keys) = action.keys {
                all.entry(keys.label(false)).or_default().push(action.name);
            }
        }
        all.into_iter()
            .filter(|(_, names)| names.len() > 1)
            .collect()
    }

    /// Those that share a key never exist at the same time: one is the other's way back, or wants another selection.
    #[test]
    fn no_key_is_bound_twice() {
        let expected = [
            (
                ".",
                vec!["The picture after", "Step one message between brokers"],
            ),
            ("Ctrl L", vec!["Unlock this cluster", "Lock this cluster"]),
            ("Esc", vec!["Back to now", "Up one level"]),
            ("Shift F", vec!["Freeze replication", "Thaw replication"]),
            (
                "Space",
                vec![
                    "Play from here",
                    "Stop playing",
                    "Pause time",
                    "Let time go on",
                ],
            ),
            ("X", vec!["Cut this link", "Cancel this partition's move"]),
            ("Z", vec!["Pause this broker", "Resume this broker"]),
            ("[", vec!["Play slower", "Slower"]),
            ("]", vec!["Play faster", "Faster"]),
        ];
        let expected = expected.map(|(keys, names)| (keys.to_owned(), names));
        assert_eq!(shared(), expected);
    }

    #[test]
    fn what_breaks_or_deletes_something_wants_the_hands_on_the_view() {
        let harmless = ["Heal this link", "Heal all links"];
        for action in faults::ACTIONS {
            let keys = action.keys.unwrap();
            assert_eq!(
                keys.effect == KeyEffect::Breaks,
                !harmless.contains(&action.name),
                "{}",
                action.name
            );
        }
        let after = |hands| UiState {
            hands,
            ..UiState::default()
        };
        let kill = Keys::plain(Key::K).on_view();
        assert!(kill.may_act(&after(Hands::OnView)));
        assert!(!kill.may_act(&after(Hands::Elsewhere)) && !kill.may_act(&after(Hands::InForm)));
        // "kiosk" typed beside a field: neither hides the inspector nor opens a dialog.
        assert!(Keys::plain(Key::I).may_act(&after(Hands::Elsewhere)));
        assert!(!Keys::plain(Key::I).may_act(&after(Hands::InForm)));
        assert!(Keys::plain(Key::Escape).may_act(&after(Hands::InForm)));
    }
}
