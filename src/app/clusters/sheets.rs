//! The dialogs about clusters, and what their answers change. They belong to the window, not to the cluster it shows.

use egui::{Context, Ui};
use klar_access::Access;
use klar_inspect::Failure;

use super::form::{Ending, Form, Standing};
use super::list::{self, Choice, Row};
use super::passwords::Change;
use super::saved::Described;
use super::{Clusters, OWN, detail, passwords};
use crate::dialogs::{Closing, Top, modal};
use crate::input::dropping;
use crate::state::Dialog;
use crate::theme::size;

/// The share of the window's height above a dialog. The form grows downwards as fields appear.
const ABOVE: f32 = 0.07;

pub enum Sheet {
    List,
    Form(Box<Form>),
    Forget(String),
    Close(String),
}

impl Clusters {
    /// Opens or closes a dialog. The shown cluster knows of it, so that its shortcuts rest.
    pub(super) fn set_sheet(&mut self, sheet: Option<Sheet>) {
        self.shown_mut().state.dialog = sheet.as_ref().map(|_| Dialog::Clusters);
        self.sheet = sheet;
    }

    pub(super) fn open_form(&mut self, ctx: &Context, cluster: Described, at_once: bool) {
        let tab = self.place_of(&cluster.name).map(|at| &self.tabs[at]);
        let others = self.names().filter(|name| **name != cluster.name);
        let standing = Standing {
            is_saved: self.saved.named(&cluster.name).is_some(),
            open_with: tab.map(|tab| tab.passwords.clone()),
            is_busy: tab.is_some_and(|tab| tab.is_busy()),
            taken: others.cloned().collect(),
        };
        let mut form = Form::new(cluster, standing, self.keyring);
        if at_once && !form.standing.is_busy {
            form.is_brief = true;
            form.begin_attempt(ctx);
        }
        self.set_sheet(Some(Sheet::Form(Box::new(form))));
    }

    /// A file dropped on the form is a configuration, and must not be imported as records.
    pub(super) fn take_dropped_file(&mut self, ctx: &Context) {
        let (Some(Sheet::Form(form)), Some(files)) = (&mut self.sheet, dropping::files(ctx)) else {
            return;
        };
        let takes = files.are_dropped && !form.is_attempting();
        if let Some(file) = files.first.filter(|_| takes) {
            form.fields.use_file(&file);
        }
        ctx.input_mut(|input| {
            input.raw.hovered_files.clear();
            input.raw.dropped_files.clear();
        });
    }

    pub(super) fn draw_sheet(&mut self, ctx: &Context) {
        // The palette may have taken its place.
        let is_wanted = self.shown_mut().state.dialog == Some(Dialog::Clusters);
        let Some(sheet) = self.sheet.take().filter(|_| is_wanted) else {
            return;
        };
        let holds_input = matches!(sheet, Sheet::Form(_));
        let mut top = Top::at((ctx.content_rect().height() * ABOVE).round());
        let (dark, width) = (ctx.theme() == egui::Theme::Dark, size::DIALOG_CLUSTERS);
        let mut next = None;
        let closing = modal(ctx, dark, &Dialog::Clusters, width, &mut top, |ui| {
            next = self.draw_content(ui, sheet);
        });
        let stays = closing == Closing::Not || closing == Closing::Beside && holds_input;
        self.set_sheet(next.filter(|_| stays));
        if self.sheet.is_none() {
            ctx.request_repaint();
        }
    }

    /// Returns the dialog of the next frame.
    fn draw_content(&mut self, ui: &mut Ui, mut sheet: Sheet) -> Option<Sheet> {
        match &mut sheet {
            Sheet::List => match list::draw(ui, &self.rows(), self.saved.unreadable.as_ref()) {
                Some(Choice::Wish(wish)) => self.shown_mut().state.cluster_wish = Some(wish),
                Some(Choice::Forget(name)) => return Some(Sheet::Forget(name)),
                Some(Choice::Done) => return None,
                None => {}
            },
            Sheet::Form(form) => {
                let (access, next) = match form.draw(ui) {
                    Some(Ending::Open(access)) => (Some(access), None),
                    Some(Ending::Save) => (None, Some(Sheet::List)),
                    Some(Ending::Cancel) => return None,
                    None => return Some(sheet),
                };
                match self.conclude(ui.ctx(), form, access) {
                    Ok(()) => return next,
                    Err(failure) => form.fail(failure),
                }
            }
            Sheet::Forget(name) => {
                let then = "klar removes it from the list, and its passwords from the keyring. The cluster and your files stay as they are.";
                if let Some(yes) = list::ask(ui, "Forget", name, then) {
                    if yes && let Err(failure) = self.forget(name) {
                        self.complain(&failure);
                    }
                    return Some(Sheet::List);
                }
            }
            Sheet::Close(name) => {
                let then = "Closing stops klar's producers, consumers, imports, exports and copies on this cluster.";
                if let Some(yes) = list::ask(ui, "Close", name, then) {
                    if yes {
                        self.close_tab(name);
                    }
                    return None;
                }
            }
        }
        Some(sheet)
    }

    /// klar's own cluster, then the others by name: a row keeps its place when its cluster opens or closes.
    fn rows(&self) -> Vec<Row> {
        let row = |cluster: &Described, access: Option<&Access>| Row {
            name: cluster.name.clone(),
            detail: access.map_or_else(|| summary(cluster), detail),
            marked: cluster.marked,
            is_own: self.place_of(&cluster.name) == Some(OWN),
            is_open: access.is_some(),
            is_saved: self.saved.named(&cluster.name).is_some(),
        };
        let open = self.tabs.iter();
        let open = open.map(|tab| row(&tab.cluster, Some(&tab.access)));
        let closed = self.saved.clusters.iter();
        let closed = closed.filter(|one| self.place_of(&one.name).is_none());
        let mut rows: Vec<Row> = open.chain(closed.map(|one| row(one, None))).collect();
        rows.sort_by_key(|row| (!row.is_own, row.name.to_lowercase()));
        rows
    }

    /// Opens the form's cluster if there is an access to it, and saves it if the form says so.
    fn conclude(
        &mut self,
        ctx: &Context,
        form: &Form,
        access: Option<Access>,
    ) -> Result<(), Failure> {
        let mut cluster = form.described();
        if cluster.name.is_empty() {
            cluster.name = super::name_for(&cluster, access.as_ref(), &form.standing.taken);
        }
        let Some(access) = access else {
            return self.save(form, cluster);
        };
        let replaced = self.place_of(&form.before.name);
        self.open_tab(ctx, cluster.clone(), access, form.fields.typed(), replaced)?;
        // A full disk must not keep anybody from their cluster.
        if form.saves
            && !form.is_brief
            && let Err(failure) = self.save(form, cluster)
        {
            self.complain(&failure);
        }
        Ok(())
    }

    fn save(&mut self, form: &Form, mut cluster: Described) -> Result<(), Failure> {
        let typed = form.fields.typed();
        let remembers = form.remembers && (form.fields.has_unread || !typed.is_empty());
        let dropped = cluster.account.take_if(|_| !remembers);
        if remembers && cluster.account.is_none() {
            cluster.account = Some(passwords::new_account(&cluster.name));
        }
        let before = form.standing.is_saved.then_some(form.before.name.as_str());
        self.saved.replace(before, Some(&cluster))?;
        self.note_account(&cluster.name, cluster.account.clone());
        let stored = cluster.account.filter(|_| !typed.is_empty());
        let stored = stored.map(|account| Change::Store(account, typed));
        self.keyring_changes
            .add(stored.or(dropped.map(Change::Remove)))
    }

    fn forget(&mut self, name: &str) -> Result<(), Failure> {
        let account = self.saved.named(name).and_then(|one| one.account.clone());
        self.saved.replace(Some(name), None)?;
        self.note_account(name, None);
        self.keyring_changes.add(account.map(Change::Remove))
    }

    fn note_account(&mut self, name: &str, account: Option<String>) {
        if let Some(at) = self.place_of(name) {
            self.tabs[at].cluster.account = account;
        }
    }
}

/// What is known of a cluster without reading its file.
fn summary(cluster: &Described) -> String {
    let profile = &cluster.profile;
    let parts = [
        Some(profile.connect.clone()).filter(|connect| !connect.is_empty()),
        profile.file.as_ref().map(|file| file.display().to_string()),
        profile.settings.get("security.protocol").cloned(),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" · ")
}
