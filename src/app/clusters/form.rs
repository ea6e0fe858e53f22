//! The dialog *Open a cluster*, which also edits a known one.

use egui::{Context, ScrollArea, Ui};
use klar_access::{Access, Password, Passwords, Profile, addresses};
use klar_inspect::{Failure, one_line};
use klar_system::Keyring;

use super::attempt::{Attempt, Attempted, not_opened};
use super::fields::{Fields, Focus, is_entered};
use super::saved::Described;
use crate::desktop::ask::Ask;
use crate::dialogs::show_failure;
use crate::theme::space;
use crate::widgets::{self, Facts};

const MAX_NAME_CHARS: usize = 80;
/// Points below the fields that stay free for the buttons, and for a failure.
const BUTTONS_ROOM: f32 = 76.0;
const FAILURE_ROOM: f32 = 96.0;

pub struct Form {
    /// The cluster before it was edited; it has no name if it is new.
    pub before: Described,
    pub standing: Standing,
    pub fields: Fields,
    name: String,
    marked: bool,
    pub saves: bool,
    pub remembers: bool,
    keyring: Keyring,
    /// Whom the passwords that the dialog began with are meant for.
    recipient: Option<Profile>,
    attempt: Option<Ask<Attempted>>,
    /// The fields stay out of sight unless the attempt fails.
    pub is_brief: bool,
    pub failure: Option<Failure>,
}

/// What the window has of the cluster.
#[derive(Default)]
pub struct Standing {
    pub is_saved: bool,
    /// The passwords that it is open with.
    pub open_with: Option<Passwords>,
    /// Reconnecting would stop a producer, a consumer or a transfer.
    pub is_busy: bool,
    /// The names of all other clusters.
    pub taken: Vec<String>,
}

/// How the dialog ends.
pub enum Ending {
    Open(Access),
    Save,
    Cancel,
}

impl Form {
    pub fn new(before: Described, standing: Standing, keyring: Keyring) -> Form {
        let mut fields = Fields::of(&before.profile);
        fields.passwords = standing.open_with.clone().unwrap_or_default();
        fields.has_unread = before.account.is_some() && standing.open_with.is_none();
        let is_new = before == Described::default();
        Form {
            recipient: fields.has_passwords().then(|| fields.recipient()),
            fields,
            name: before.name.clone(),
            marked: before.marked,
            saves: is_new || standing.is_saved,
            remembers: is_new || before.account.is_some(),
            before,
            standing,
            keyring,
            attempt: None,
            is_brief: false,
            failure: None,
        }
    }

    /// The cluster as it stands in the dialog. Its name may be empty.
    pub fn described(&self) -> Described {
        Described {
            name: one_line(self.name.trim()).into_owned(),
            marked: self.marked,
            profile: self.fields.profile(),
            account: self.before.account.clone(),
        }
    }

    pub fn begin_attempt(&mut self, ctx: &Context) {
        let (profile, passwords) = (self.fields.profile(), self.fields.typed());
        let account = self.before.account.clone();
        let account = account.filter(|_| self.fields.has_unread);
        // An open cluster can be renamed and marked while it does not answer.
        let is_same =
            profile == self.before.profile && self.standing.open_with.as_ref() == Some(&passwords);
        let attempt = Attempt {
            profile,
            passwords,
            stored: account.map(|account| (self.keyring, account)),
            checks: !is_same,
        };
        self.failure = None;
        match Ask::begin(ctx, || attempt.run()) {
            Ok(ask) => self.attempt = Some(ask),
            Err(error) => self.fail(not_opened(error)),
        }
    }

    pub fn is_attempting(&self) -> bool {
        self.attempt.is_some()
    }

    pub fn fail(&mut self, failure: Failure) {
        self.is_brief = false;
        self.failure = Some(failure);
    }

    /// A password that was saved for one cluster is never sent to another.
    fn forget_foreign_passwords(&mut self) {
        if self
            .recipient
            .take_if(|before| *before != self.fields.recipient())
            .is_some()
        {
            self.fields.passwords.clear();
            self.fields.has_unread = false;
        }
    }

    fn take_attempt(&mut self) -> Option<Access> {
        let attempted = self.attempt.as_ref()?.answer()?;
        self.attempt = None;
        let fields = &mut self.fields;
        fields.passwords = attempted.passwords;
        fields.has_unread = attempted.has_unread;
        let failure = attempted.access.as_ref().err();
        let is_denied = failure.is_some_and(|one| one.name.starts_with("SASL_AUTHENTICATION"));
        let retypes = is_denied && fields.passwords.contains_key(&Password::Sasl);
        let wants = attempted.wants.or(retypes.then_some(Password::Sasl));
        if let Some(which) = wants {
            fields.passwords.entry(which).or_default();
        }
        fields.focus = Some(wants.map_or(Focus::Address, Focus::Password));
        attempted.access.map_err(|failure| self.fail(failure)).ok()
    }

    pub fn draw(&mut self, ui: &mut Ui) -> Option<Ending> {
        if let Some(access) = self.take_attempt() {
            return Some(Ending::Open(access));
        }
        let is_open = self.standing.open_with.is_some();
        widgets::title(
            ui,
            if is_open {
                "Edit the connection"
            } else {
                "Open a cluster"
            },
        );
        if self.is_brief {
            let name = if self.name.is_empty() {
                "the cluster"
            } else {
                &self.name
            };
            widgets::paragraph(ui, &format!("Connecting to {}…", one_line(name)));
            return (widgets::button(ui, "Cancel").clicked()).then_some(Ending::Cancel);
        }
        widgets::paragraph(
            ui,
            if self.standing.is_busy {
                "Reconnecting stops klar's producers, consumers and transfers on this cluster."
            } else {
                "Apache Kafka, or a service that speaks its protocol. It opens read-only."
            },
        );
        ui.add_space(space::XS);
        let below = BUTTONS_ROOM + self.failure.as_ref().map_or(0.0, |_| FAILURE_ROOM);
        let room = ui.ctx().content_rect().bottom() - ui.cursor().top() - below;
        let mut enter = false;
        let area = ScrollArea::vertical().max_height(room);
        area.min_scrolled_height(room).show(ui, |ui| {
            if self.is_attempting() {
                ui.disable();
            }
            widgets::facts(ui, |facts| enter = self.fields.draw(facts));
            self.forget_foreign_passwords();
            widgets::divider(ui);
            widgets::facts(ui, |facts| enter |= self.draw_listing(facts));
        });
        ui.add_space(space::S);
        let ending = ui.horizontal(|ui| self.draw_buttons(ui, enter)).inner;
        if let Some(failure) = &self.failure {
            show_failure(ui, failure);
        }
        ending
    }

    fn draw_listing(&mut self, facts: &mut Facts) -> bool {
        let mut enter = false;
        facts.field("Name", |ui| {
            let field = widgets::hinted_field(ui, &mut self.name, "Cluster name", "its address");
            enter = is_entered(ui, &field);
            ui.checkbox(&mut self.marked, "Production: mark the window red");
            ui.horizontal(|ui| {
                // A saved cluster is forgotten in the list, which asks first.
                if !self.standing.is_saved {
                    ui.checkbox(&mut self.saves, "Save in the list");
                }
                if self.saves && self.fields.has_passwords() {
                    ui.checkbox(
                        &mut self.remembers,
                        "Keep passwords in the desktop's keyring",
                    );
                }
            });
        });
        enter
    }

    fn draw_buttons(&mut self, ui: &mut Ui, enter: bool) -> Option<Ending> {
        let refusal = self.refusal();
        let can = refusal.is_none() && !self.is_attempting();
        let is_open = self.standing.open_with.is_some();
        let text = if is_open { "Reconnect" } else { "Open" };
        if widgets::primary_button_if(ui, can, text).clicked() || can && enter {
            self.begin_attempt(ui.ctx());
        }
        let mut ending = None;
        let status = refusal.unwrap_or("Connecting…");
        if self.saves && !is_open && widgets::button_if(ui, can, "Save only", status).clicked() {
            ending = self.save();
        }
        // The first click gives up the attempt and keeps what was typed.
        if widgets::button(ui, "Cancel").clicked() && self.attempt.take().is_none() {
            ending = Some(Ending::Cancel);
        }
        if !can {
            widgets::muted(ui, status);
        }
        ending
    }

    /// Saves only addresses, because a pasted URL may hold a password.
    fn save(&mut self) -> Option<Ending> {
        let connect = self.fields.profile().connect;
        match addresses(&connect) {
            Err(why) if !connect.is_empty() => self.fail(not_opened(why)),
            _ => return Some(Ending::Save),
        }
        None
    }

    fn refusal(&self) -> Option<&'static str> {
        let name = self.name.trim();
        let is_taken = self.standing.taken.iter().any(|other| other == name);
        let is_long = name != self.before.name && name.chars().count() > MAX_NAME_CHARS;
        (self.fields.missing())
            .or(is_taken.then_some("Another cluster has this name"))
            .or(is_long.then_some("The name is too long"))
    }
}
