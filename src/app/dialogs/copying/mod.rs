//! The dialogs that move topics to another cluster and bring a slice here: a form, then the plan to confirm.
//!
//! Progress appears in a line above the view (`shell/copies`).

mod choosing;
mod plan;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use egui::{Color32, Label, RichText, ScrollArea, Ui};
use klar_inspect::{Compression, CopyPlan, Failure, UnfinishedCopy, one_line};
use klar_source::copying::{CopyEnd, CopyOrder};

use self::plan::{Asked, Planned};
use crate::actions::copying::MOVE;
use crate::desktop::ask::Ask;
use crate::forms::copying::{MoveForm, SliceForm};
use crate::scene::Scene;
use crate::state::{CopyLine, CopyStart, OpenCluster};
use crate::theme::{Theme, space};
use crate::widgets;

/// Progress is drawn at most this often.
const REPAINT: Duration = Duration::from_millis(100);
/// More unfinished copies scroll, points.
const UNFINISHED_HEIGHT: f32 = 100.0;

#[derive(Default)]
pub struct CopyDialogs {
    moving: MoveForm,
    slice: SliceForm,
    /// Chosen in either form. It is not part of a plan, so it also applies to a copy that is resumed.
    compression: Option<Compression>,
    planned: Option<Planned>,
    listing: Option<Ask<Vec<UnfinishedCopy>>>,
    unfinished: Vec<UnfinishedCopy>,
}

impl CopyDialogs {
    /// Cancels a plan that was not confirmed. Call when the dialog closes.
    pub fn end(&mut self) {
        self.planned = None;
        self.unfinished.clear();
    }

    /// Call when the dialog opens. The slice form keeps its rules while the topic stays the same.
    pub fn begin(&mut self, scene: &mut Scene<'_>, start: &CopyStart) {
        let dirs = [true, false].map(|uses_own| scene.state.copies.journal_dir(uses_own));
        let dirs: BTreeSet<PathBuf> = dirs.into_iter().flatten().collect();
        self.listing = scene.state.copies.backend.and_then(|backend| {
            let unfinished = backend.unfinished_copies;
            let list = move || dirs.iter().flat_map(|dir| unfinished(dir)).collect();
            Ask::begin(scene.ctx, list).ok()
        });
        match start {
            CopyStart::Move(topic) => self.moving = MoveForm::of(topic.as_deref()),
            CopyStart::Slice(topic) if self.slice.topic.from == *topic => {}
            CopyStart::Slice(topic) => {
                let is_local = scene.state.clusters.iter().any(|one| one.shown && one.own);
                self.slice = SliceForm::of(topic, is_local);
                let browse = scene.picture.browse.as_ref();
                if let Some(browse) = browse.filter(|browse| browse.query.topic == *topic) {
                    self.slice.find.clone_from(&browse.query.filter);
                }
            }
            CopyStart::Resume(index) => {
                if let Some(line) = scene.state.copies.lines.get(*index) {
                    // The clusters' settings may have been corrected since.
                    let old = &line.order;
                    self.compression = old.compression;
                    let order = order_between(scene, [&old.from.name, &old.to.name], &old.plan);
                    match order {
                        Ok(order) => self.plan(scene, order, false),
                        Err(what) => {
                            let failure = Failure {
                                name: "Cannot resume".into(),
                                what,
                                what_to_do: String::new(),
                            };
                            scene.notices.fail(scene.wall, &failure);
                        }
                    }
                }
            }
        }
    }

    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, start: &CopyStart) {
        if let Some(mut planned) = self.planned.take() {
            match planned.draw(ui, scene) {
                None => self.planned = Some(planned),
                Some(Asked::Back) => {}
                Some(Asked::StartOver) => self.plan(scene, planned.line.order, true),
                Some(Asked::Begin) => {
                    scene.state.copies.begin(planned.line);
                    scene.state.dialog = None;
                }
            }
            return;
        }
        let (plan, target) = match start {
            CopyStart::Move(_) => {
                widgets::title(ui, MOVE);
                choosing::moving(ui, scene, &mut self.moving, &mut self.compression);
                (
                    self.moving.plan(),
                    name_of(scene, |one| one.name == self.moving.target),
                )
            }
            CopyStart::Slice(topic) => {
                widgets::title(ui, &format!("Bring a slice of {} here", one_line(topic)));
                choosing::slice(ui, &mut self.slice, &mut self.compression);
                (
                    self.slice.plan(scene.now.as_ms()),
                    name_of(scene, |one| one.own),
                )
            }
            CopyStart::Resume(_) => {
                scene.state.dialog = None;
                return;
            }
        };
        let ends = name_of(scene, |one| one.shown).zip(target);
        let ends = ends.ok_or_else(|| "The target cluster must be open in this window.".to_owned());
        let order = ends.and_then(|(from, to)| order_between(scene, [&from, &to], &plan?));
        self.buttons(ui, scene, order);
        let area = ScrollArea::vertical().id_salt("unfinished");
        let area = area
            .max_height(UNFINISHED_HEIGHT)
            .min_scrolled_height(UNFINISHED_HEIGHT);
        area.show(ui, |ui| self.offer_unfinished(ui, scene));
    }

    fn buttons(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, order: Result<CopyOrder, String>) {
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let clicked = widgets::primary_button_if(ui, order.is_ok(), "Show the plan").clicked();
            if widgets::button(ui, "Cancel").clicked() {
                scene.state.dialog = None;
            }
            match order {
                Ok(order) if clicked => self.plan(scene, order, false),
                Ok(_) => {
                    _ = widgets::small(ui, "Nothing is written yet. The source keeps its records.")
                }
                Err(refusal) => say(ui, &refusal, Theme::of(ui).warning),
            }
        });
    }

    /// Copies from this cluster that a crash or a closed window interrupted.
    fn offer_unfinished(&mut self, ui: &mut Ui, scene: &Scene<'_>) {
        if let Some(listed) = self.listing.as_ref().and_then(Ask::answer) {
            let shown = name_of(scene, |one| one.shown);
            let lines = &scene.state.copies.lines;
            let listed = listed.into_iter().filter(|copy| {
                let has_line = lines.iter().any(|line| line.order.plan == copy.plan);
                shown.as_ref() == Some(&copy.from) && !has_line
            });
            self.unfinished = listed.collect();
        }
        for copy in self.unfinished.clone() {
            widgets::divider(ui);
            ui.horizontal(|ui| {
                let order = order_between(scene, [&copy.from, &copy.to], &copy.plan);
                let why_not = order.as_ref().err().map_or("", String::as_str);
                if widgets::button_if(ui, order.is_ok(), "Resume", why_not).clicked()
                    && let Ok(order) = order
                {
                    self.plan(scene, order, false);
                }
                let text = format!(
                    "Unfinished: {} to {}, {}",
                    copy.plan.subject(),
                    copy.to,
                    copy.progress
                );
                ui.add(Label::new(one_line(&text)).truncate());
            });
        }
    }

    fn plan(&mut self, scene: &Scene<'_>, mut order: CopyOrder, start_over: bool) {
        let Some(backend) = scene.state.copies.backend else {
            return;
        };
        order.start_over = start_over;
        order.compression = self.compression;
        let ctx = scene.ctx.clone();
        let wake = Box::new(move || ctx.request_repaint_after(REPAINT));
        let copying = (backend.plan_copy)(order.clone(), wake);
        self.planned = Some(Planned {
            line: CopyLine {
                order,
                copying,
                is_locked_out: false,
            },
            typed: String::new(),
        });
    }
}

fn name_of(scene: &Scene<'_>, is: impl Fn(&&OpenCluster) -> bool) -> Option<String> {
    Some(scene.state.clusters.iter().find(is)?.name.clone())
}

fn order_between(
    scene: &Scene<'_>,
    names: [&str; 2],
    plan: &CopyPlan,
) -> Result<CopyOrder, String> {
    let [from, to] = names.map(|name| {
        // `klar copy` names a cluster by its first address.
        let listens =
            |one: &&OpenCluster| one.access.servers.iter().any(|to| to.to_string() == name);
        let mut open = scene.state.clusters.iter();
        let cluster = open
            .clone()
            .find(|one| one.name == name)
            .or_else(|| open.find(listens));
        cluster.ok_or_else(|| format!("Open {name} first."))
    });
    let (from, to) = (from?, to?);
    let end = |cluster: &OpenCluster| CopyEnd {
        name: cluster.name.clone(),
        access: cluster.access.clone(),
    };
    let data_dir = scene.state.copies.journal_dir(from.own || to.own);
    Ok(CopyOrder {
        from: end(from),
        to: end(to),
        plan: plan.clone(),
        data_dir: data_dir.ok_or("This window has no data directory.")?,
        start_over: false,
        max_records_per_s: None,
        compression: None,
    })
}

fn say(ui: &mut Ui, text: &str, color: Color32) {
    ui.add(Label::new(RichText::new(one_line(text)).color(color)).wrap());
}
