//! The dialogs that list, open, close and forget clusters, and their effects. They belong to the window, not to the
//! cluster it shows.

use egui::{Context, Ui};
use klar_connection::ClusterAccess;
use klar_model::Failure;
use klar_widgets::input::file_drop;
use klar_widgets::theme::size;

use super::exit::ExitQuestion;
use super::list::{self, ClusterListAction, ClusterListRow};
use super::open_dialog::{ConnectionForm, ConnectionFormOutcome, ConnectionFormStatus};
use super::passwords::{self, KeyringChange};
use super::project_forms::ProjectForm;
use super::saved::ClusterConnectionConfig;
use super::{MainWindow, OWN_TAB, access_summary};
use crate::context::state::projects::{ProjectRequest, WindowExit};
use crate::context::state::{ClusterListRequest, DialogKind};
use crate::shell::dialogs::{DialogAnchor, DialogCloseRequest, show_modal};

/// The share of the window's height above a dialog. The form grows downwards as fields appear.
const TOP_MARGIN_SHARE: f32 = 0.07;

pub enum ClusterDialog {
    List,
    Form(Box<ConnectionForm>),
    Forget(String),
    Close(String),
    Exit(ExitQuestion),
    Project(ProjectForm),
}

impl MainWindow {
    /// Opens or closes a dialog. The shown cluster is notified, so that it disables its shortcuts.
    pub(super) fn set_dialog(&mut self, dialog: Option<ClusterDialog>) {
        self.shown_mut().state.dialog = dialog.as_ref().map(|_| DialogKind::Clusters);
        self.dialog = dialog;
    }

    pub(super) fn open_form(
        &mut self,
        ctx: &Context,
        cluster: ClusterConnectionConfig,
        at_once: bool,
    ) {
        let tab = self.tab_index(&cluster.name).map(|at| &self.tabs[at]);
        let others = self.names().filter(|name| **name != cluster.name);
        let status = ConnectionFormStatus {
            is_saved: self.saved.find_by_name(&cluster.name).is_some(),
            open_with: tab.map(|tab| tab.passwords.clone()),
            is_busy: tab.is_some_and(|tab| tab.is_busy()),
            taken_names: others.cloned().collect(),
        };
        let mut form = ConnectionForm::new(cluster, status, self.keyring);
        if at_once && !form.status.is_busy {
            form.hide_fields = true;
            form.begin_attempt(ctx);
        }
        self.set_dialog(Some(ClusterDialog::Form(Box::new(form))));
    }

    /// A file dropped on the form is a configuration, and must not be imported as records.
    pub(super) fn take_dropped_file(&mut self, ctx: &Context) {
        let (Some(ClusterDialog::Form(form)), Some(files)) =
            (&mut self.dialog, file_drop::dragged_files(ctx))
        else {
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

    pub(super) fn draw_dialog(&mut self, ctx: &Context) {
        // The command palette may have replaced the dialog.
        let is_wanted = self.shown_mut().state.dialog == Some(DialogKind::Clusters);
        let Some(dialog) = self.dialog.take().filter(|_| is_wanted) else {
            return;
        };
        let has_unsaved_input = matches!(dialog, ClusterDialog::Form(_));
        let mut top = DialogAnchor::at((ctx.content_rect().height() * TOP_MARGIN_SHARE).round());
        let (dark, width) = (ctx.theme() == egui::Theme::Dark, size::DIALOG_CLUSTERS);
        let mut next = None;
        let closing = show_modal(ctx, dark, &DialogKind::Clusters, width, &mut top, |ui| {
            next = self.draw_content(ui, dialog);
        });
        let stays = closing == DialogCloseRequest::KeepOpen
            || closing == DialogCloseRequest::BackdropClick && has_unsaved_input;
        self.set_dialog(next.filter(|_| stays));
        if self.dialog.is_none() {
            ctx.request_repaint();
        }
    }

    /// Returns the dialog of the next frame.
    fn draw_content(&mut self, ui: &mut Ui, mut dialog: ClusterDialog) -> Option<ClusterDialog> {
        match &mut dialog {
            ClusterDialog::List => {
                match list::draw(ui, &self.rows(), self.saved.load_error.as_ref()) {
                    Some(ClusterListAction::Request(request)) => {
                        self.shown_mut().state.clusters.request = Some(request)
                    }
                    Some(ClusterListAction::Forget(name)) => {
                        return Some(ClusterDialog::Forget(name));
                    }
                    Some(ClusterListAction::Done) => return None,
                    None => {}
                }
            }
            ClusterDialog::Form(form) => {
                let (access, next) = match form.draw(ui) {
                    Some(ConnectionFormOutcome::Open(access)) => (Some(access), None),
                    Some(ConnectionFormOutcome::Save) => (None, Some(ClusterDialog::List)),
                    Some(ConnectionFormOutcome::Cancel) => return None,
                    None => return Some(dialog),
                };
                match self.submit_form(ui.ctx(), form, access) {
                    Ok(()) => return next,
                    Err(failure) => form.fail(failure),
                }
            }
            ClusterDialog::Forget(name) => {
                let consequence = "Removes it from the list and deletes its passwords from the keyring. The cluster and your files are not affected.";
                if let Some(yes) = list::confirm(ui, "Forget", "cluster", name, consequence) {
                    if yes && let Err(failure) = self.forget(name) {
                        self.show_error(&failure);
                    }
                    return Some(ClusterDialog::List);
                }
            }
            ClusterDialog::Exit(question) => {
                if !self.draw_exit_question(ui, question) {
                    return None;
                }
            }
            ClusterDialog::Project(form) => {
                if let Some(chosen) = form.draw(ui) {
                    let switch = ProjectRequest::Exit(WindowExit::Switch(chosen?));
                    self.shown_mut().state.clusters.request =
                        Some(ClusterListRequest::Project(switch));
                    return None;
                }
            }
            ClusterDialog::Close(name) => {
                let consequence = "Closing stops klar's producers, consumers, imports, exports and copies on this cluster. Unsent edits are lost.";
                if let Some(yes) = list::confirm(ui, "Close", "cluster", name, consequence) {
                    if yes {
                        self.close_tab(name);
                    }
                    return None;
                }
            }
        }
        Some(dialog)
    }

    /// klar's own cluster, then the others by name: a row keeps its place when its cluster opens or closes.
    fn rows(&self) -> Vec<ClusterListRow> {
        let row =
            |cluster: &ClusterConnectionConfig, access: Option<&ClusterAccess>| ClusterListRow {
                name: cluster.name.clone(),
                detail: access.map_or_else(|| summary(cluster), access_summary),
                is_production: cluster.marked,
                is_own: self.tab_index(&cluster.name) == Some(OWN_TAB),
                is_practice: self.practice_tab(&cluster.name).is_some(),
                is_open: access.is_some(),
                is_saved: self.saved.find_by_name(&cluster.name).is_some(),
            };
        let open = self.tabs.iter();
        let open = open.map(|tab| row(&tab.cluster, Some(&tab.access)));
        let closed = self.saved.clusters.iter();
        let closed = closed.filter(|one| self.tab_index(&one.name).is_none());
        let mut rows: Vec<ClusterListRow> = open.chain(closed.map(|one| row(one, None))).collect();
        rows.sort_by_key(|row| (!row.is_own, row.name.to_lowercase()));
        rows
    }

    /// Opens the form's cluster if `access` is given, and saves it if the form says so.
    fn submit_form(
        &mut self,
        ctx: &Context,
        form: &ConnectionForm,
        access: Option<ClusterAccess>,
    ) -> Result<(), Failure> {
        let mut cluster = form.cluster_config();
        if cluster.name.is_empty() {
            cluster.name = super::default_name(&cluster, access.as_ref(), &form.status.taken_names);
        }
        let Some(access) = access else {
            return self.save(form, cluster);
        };
        let replaced = self.tab_index(&form.original.name);
        self.open_tab(
            ctx,
            cluster.clone(),
            access,
            form.fields.typed_passwords(),
            replaced,
        )?;
        // A failure to save, such as a full disk, must not prevent the cluster from opening.
        if form.save_to_list
            && !form.hide_fields
            && let Err(failure) = self.save(form, cluster)
        {
            self.show_error(&failure);
        }
        Ok(())
    }

    fn save(
        &mut self,
        form: &ConnectionForm,
        mut cluster: ClusterConnectionConfig,
    ) -> Result<(), Failure> {
        let typed = form.fields.typed_passwords();
        let remembers =
            form.remember_passwords && (form.fields.has_unread_passwords || !typed.is_empty());
        let dropped = cluster.account.take_if(|_| !remembers);
        if remembers && cluster.account.is_none() {
            cluster.account = Some(passwords::new_account(&cluster.name));
        }
        let before = form.status.is_saved.then_some(form.original.name.as_str());
        self.saved.replace(before, Some(&cluster))?;
        self.set_tab_account(&cluster.name, cluster.account.clone());
        let stored = cluster.account.filter(|_| !typed.is_empty());
        let stored = stored.map(|account| KeyringChange::Store(account, typed));
        self.keyring_changes
            .add(stored.or(dropped.map(KeyringChange::Remove)))
    }

    fn forget(&mut self, name: &str) -> Result<(), Failure> {
        let account = self
            .saved
            .find_by_name(name)
            .and_then(|one| one.account.clone());
        self.saved.replace(Some(name), None)?;
        self.set_tab_account(name, None);
        self.keyring_changes.add(account.map(KeyringChange::Remove))
    }

    fn set_tab_account(&mut self, name: &str, account: Option<String>) {
        if let Some(at) = self.tab_index(name) {
            self.tabs[at].cluster.account = account;
        }
    }
}

/// What is known of a cluster without reading its file.
fn summary(cluster: &ClusterConnectionConfig) -> String {
    let profile = &cluster.profile;
    let parts = [
        Some(profile.connect.clone()).filter(|connect| !connect.is_empty()),
        profile.file.as_ref().map(|file| file.display().to_string()),
        profile.settings.get("security.protocol").cloned(),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" · ")
}
