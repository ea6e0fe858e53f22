//! The shell's parts for a remote cluster: the lock, the budget, and banners about the connection.

use egui::{Button, Color32, RichText, Stroke, Ui, vec2};
use klar_base::ids::BrokerId;
use klar_inspect::{RemoteSnapshot, RemoteState};

use super::banner::line;
use crate::actions::remote::{self, can_unlock};
use crate::format;
use crate::query::replicas::{brokers, is_up};
use crate::query::reported::{is_blank, is_unreachable, remote_broker};
use crate::scene::Scene;
use crate::state::{ClusterTab, Dialog, Selection, ViewKey};
use crate::theme::{self, Theme, size, space};

/// A banner counts more brokers than these instead of naming them.
const BROKERS_NAMED: usize = 3;
/// The lock keeps this width, so that its countdown moves nothing.
pub const LOCK: f32 = 156.0;

/// Draws the lock as it is now, even while the past is shown.
pub fn lock(ui: &mut Ui, scene: &mut Scene<'_>) {
    let newest = scene.newest();
    let Some(remote) = newest.picture.remote.as_ref().filter(|_| newest.runs) else {
        return;
    };
    let theme = Theme::of(ui);
    let button = |state: &str, ink, verb: &str| {
        Button::new(RichText::new(state).color(ink))
            .right_text(RichText::new(verb).color(theme.accent))
            .min_size(vec2(LOCK, size::CONTROL))
    };
    let Some(until) = remote.unlocked_until else {
        let response = ui
            .add_enabled(can_unlock(scene), button("Read-only", theme.text, "Unlock"))
            .on_hover_text("klar only reads this cluster. Unlock it for a time to make changes.")
            .on_disabled_hover_text(scene.locked().unwrap_or("Go back to now first: Esc."));
        if response.clicked() {
            scene.state.dialog = Some(Dialog::Unlock);
        }
        return;
    };
    let left_s = until.since_us(newest.now).div_ceil(1_000_000);
    let state = format!("Unlocked {}:{:02}", left_s / 60, left_s % 60);
    let ink = if remote.marked {
        theme.bad
    } else {
        theme.warning
    };
    let response = ui.add(button(&state, ink, "Lock").stroke(Stroke::new(size::LINE, ink)));
    if response
        .on_hover_text("Locks now, and stops klar's own producers, consumers and imports.")
        .clicked()
    {
        remote::lock(scene);
    }
}

/// The health chip's colour, words and reason while the cluster does not answer.
pub fn unanswered(remote: &RemoteSnapshot, theme: &Theme) -> Option<(Color32, String, String)> {
    let (ink, words, why) = match &remote.state {
        RemoteState::Connected => return None,
        RemoteState::Connecting { trouble, .. } => (theme.warning, "connecting", trouble.as_ref()),
        RemoteState::Lost { why, .. } => (theme.bad, "connection lost", Some(why)),
        RemoteState::Refused(why) => (theme.bad, "not connected", Some(why)),
    };
    Some((
        ink,
        words.to_owned(),
        why.map(|why| why.sentence()).unwrap_or_default(),
    ))
}

/// Draws the load that klar puts on the cluster, against its budget.
pub fn budget(ui: &mut Ui, scene: &mut Scene<'_>, remote: &RemoteSnapshot) {
    let spent = remote.spent;
    let text = format!(
        "klar's load: {} of {} requests/s · {} of {}/s",
        spent.requests_per_s,
        spent.max_requests_per_s,
        format::bytes(spent.bytes_per_s),
        format::bytes(spent.max_bytes_per_s),
    );
    let text = RichText::new(text)
        .font(theme::mono_small())
        .color(Theme::of(ui).muted);
    let response = ui.add(Button::new(text).frame(false));
    if response
        .on_hover_text("Show the connection and its budget (0)")
        .clicked()
    {
        scene.state.go_to(ViewKey::Start);
    }
    // Throttling comes and goes within seconds: a banner would make the view jump.
    if spent.throttled_until.is_some_and(|until| until > scene.now) {
        let text = RichText::new("throttled by the cluster").font(theme::small_heading());
        ui.label(text.color(Theme::of(ui).warning));
    }
}

/// Draws a line for a lost connection, or for brokers that are offline or out of reach.
pub fn banners(ui: &mut Ui, scene: &mut Scene<'_>, remote: &RemoteSnapshot) {
    let (title, words) = match &remote.state {
        _ if is_blank(scene.picture) => return,
        RemoteState::Connected | RemoteState::Connecting { .. } => {
            offline(ui, scene);
            return unreachable(ui, scene);
        }
        // The Connection view has the whole sentence.
        _ if scene.state.view == ViewKey::Start => return,
        RemoteState::Lost { since, why } => {
            let ago = format::ago(scene.now, *since);
            (
                "Connection lost",
                format!("{ago}. The views show the last answers. {}", why.sentence()),
            )
        }
        RemoteState::Refused(why) => (
            "Not connected",
            format!("The views show the last answers. {}", why.sentence()),
        ),
    };
    if banner(ui, scene, Theme::of(ui).bad, title, words) {
        scene.state.go_to(ViewKey::Start);
    }
}

fn offline(ui: &mut Ui, scene: &mut Scene<'_>) {
    let down = scene
        .picture
        .brokers
        .iter()
        .filter(|one| !is_up(&one.state));
    let down: Vec<BrokerId> = down.map(|one| one.id).collect();
    let Some(first) = down.first() else {
        return;
    };
    let (ills, theme) = (scene.census().ailing, Theme::of(ui));
    let ink = if ills.is_grave() {
        theme.bad
    } else {
        theme.warning
    };
    let mut words = ills.words();
    words.push("the cluster does not say why".to_owned());
    if banner(ui, scene, ink, &title(&down, "offline"), words.join(" · ")) {
        scene.state.select(Selection::Broker(*first));
        remote::show(scene, ClusterTab::Unhealthy);
    }
}

fn unreachable(ui: &mut Ui, scene: &mut Scene<'_>) {
    let picture = scene.picture;
    let silent = picture
        .brokers
        .iter()
        .filter(|one| is_unreachable(picture, one));
    let silent: Vec<BrokerId> = silent.map(|one| one.id).collect();
    let first = silent.first().and_then(|id| remote_broker(picture, *id));
    let Some(why) = first.and_then(|one| one.trouble.as_ref()) else {
        return;
    };
    if banner(
        ui,
        scene,
        Theme::of(ui).warning,
        &title(&silent, "unreachable"),
        why.sentence(),
    ) {
        scene.state.open_broker(silent[0]);
    }
}

fn title(ids: &[BrokerId], state: &str) -> String {
    match ids.len() {
        ..=BROKERS_NAMED => format!("{} {state}", format::capitalized(&brokers(ids))),
        many => format!("{many} brokers {state}"),
    }
}

/// True when its "show" was clicked.
fn banner(ui: &mut Ui, scene: &mut Scene<'_>, ink: Color32, title: &str, words: String) -> bool {
    let clicked = line(ui, scene, ink, title, &[words], &[], true);
    ui.add_space(space::S);
    clicked
}
