//! The first view of a remote cluster: how klar is connected, the load it causes, and what it cannot see.

use egui::{Label, RichText, ScrollArea, Ui};
use klar_inspect::{Fact, RemoteSnapshot, RemoteState, one_line};

use crate::format;
use crate::query::reported::{fact_name, is_blank};
use crate::scene::Scene;
use crate::state::ClusterWish;
use crate::theme::{self, Theme, size, space};
use crate::widgets;

/// Draws the view. It also stands in for every other view until the cluster has answered.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, remote: &RemoteSnapshot) {
    widgets::title(ui, "Connection");
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show(ui, |ui| {
            ui.set_max_width((ui.available_width() - space::M).min(size::DIALOG_WIDE));
            trouble(ui, scene, remote);
            cluster(ui, scene, remote);
            if !is_blank(scene.picture) {
                load(ui, scene, remote);
                unseen(ui, remote);
            }
        });
}

fn trouble(ui: &mut Ui, scene: &mut Scene<'_>, remote: &RemoteSnapshot) {
    let theme = Theme::of(ui);
    let (title, ink, why, next) = match &remote.state {
        RemoteState::Connected => return,
        RemoteState::Connecting { since, trouble } => {
            let next = format!(
                "klar began {} and keeps trying.",
                format::ago(scene.now, *since)
            );
            ("Connecting…", theme.warning, trouble.as_ref(), next)
        }
        RemoteState::Lost { since, why } => {
            let next = format!(
                "The cluster stopped answering {}. klar keeps trying.",
                format::ago(scene.now, *since)
            );
            ("Connection lost", theme.bad, Some(why), next)
        }
        RemoteState::Refused(why) => {
            let next = "klar has stopped trying, because the same settings would fail again.";
            ("Could not connect", theme.bad, Some(why), next.to_owned())
        }
    };
    widgets::card(ui, |ui| {
        ui.set_width(ui.available_width());
        ui.label(RichText::new(title).font(theme::heading()).color(ink));
        if let Some(why) = why {
            let text = format!("{}: {}", why.name, why.sentence());
            ui.add(
                Label::new(RichText::new(one_line(&text)).color(theme.text))
                    .wrap()
                    .selectable(true),
            );
        }
        widgets::paragraph(ui, &next);
        if why.is_some() && scene.present.is_none() {
            ui.horizontal(|ui| {
                if matches!(remote.state, RemoteState::Refused(_))
                    && widgets::primary_button(ui, "Try again").clicked()
                {
                    scene.state.cluster_wish = Some(ClusterWish::Reconnect);
                }
                if widgets::button(ui, "Edit the connection…").clicked() {
                    scene.state.cluster_wish = Some(ClusterWish::Edit(remote.name.clone()));
                }
            });
        }
    });
    ui.add_space(space::S);
}

fn cluster(ui: &mut Ui, scene: &mut Scene<'_>, remote: &RemoteSnapshot) {
    let picture = scene.picture;
    widgets::facts(ui, |facts| {
        facts.one_line("Cluster", &remote.name);
        facts.mono("Bootstrap", &picture.bootstrap.replace(',', "\n"));
        facts.text("Security", &remote.security);
        if !picture.cluster_id.is_empty() {
            facts.mono("Cluster id", &one_line(&picture.cluster_id));
        }
        if let Some(listed) = remote.listed {
            facts.text("Topics listed", &format::ago(scene.now, listed));
        }
    });
    if widgets::link(ui, "Copy the bootstrap string").clicked() {
        scene.copy(picture.bootstrap.clone(), "Bootstrap string copied");
    }
}

fn load(ui: &mut Ui, scene: &Scene<'_>, remote: &RemoteSnapshot) {
    let (spent, warning) = (remote.spent, Theme::of(ui).warning);
    let both = |requests: u64, bytes| {
        format!(
            "{}, {}",
            format::counted(requests, "request"),
            format::bytes(bytes)
        )
    };
    widgets::divider(ui);
    widgets::heading(ui, "klar's load on the cluster");
    widgets::facts(ui, |facts| {
        let most = both(spent.max_requests_per_s.into(), spent.max_bytes_per_s);
        facts.mono("Budget", &format!("{most} a second"));
        facts.mono(
            "Last second",
            &both(spent.requests_per_s.into(), spent.bytes_per_s),
        );
        facts.mono("Since opening", &both(spent.requests, spent.bytes));
        match spent.throttled_until.filter(|until| *until > scene.now) {
            Some(until) => {
                let left = format::elapsed(until, scene.now);
                facts.coloured("Throttled", &format!("yes, klar waits {left}"), warning);
            }
            None => facts.mono("Throttled", "no"),
        }
    });
    widgets::paragraph(
        ui,
        "klar lists all names and asks for details only of the rows in view. Searches, exports and copies that \
         you start are outside the budget.",
    );
}

fn unseen(ui: &mut Ui, remote: &RemoteSnapshot) {
    widgets::divider(ui);
    widgets::heading(ui, "What klar cannot see");
    widgets::facts(ui, |facts| {
        for absent in remote.absent.iter().filter(|one| one.what != Fact::Inside) {
            facts.text(
                &format::capitalized(fact_name(absent.what)),
                &one_line(&absent.why),
            );
        }
        facts.text(
            "Broker internals",
            "Kafka's protocol does not report connections, request and byte rates, segments, or a consumer's \
             position between commits.",
        );
    });
    widgets::divider(ui);
    widgets::heading(ui, "Signs in the views");
    widgets::facts(ui, |facts| {
        facts.text("–", "Not reported, or not yet.");
        facts.text("≈", "Inferred: record counts, rates and log ends from offsets, and an event's time from when klar noticed it.");
        facts.text("≥", "A sum that lacks some partitions or brokers.");
    });
}
