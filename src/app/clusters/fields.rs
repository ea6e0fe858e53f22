//! The fields that describe a connection, and the profile they stand for.

use std::collections::BTreeMap;
use std::path::Path;

use egui::{Key, Response, Ui};
use klar_access::{MECHANISMS, PROTOCOLS, Password, Passwords, Profile, TOKEN_URL};

use crate::dialogs::file_field::{FileField, Purpose};
use crate::widgets::{self, Facts};

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const USER: &str = "sasl.username";
const CA: &str = "ssl.truststore.location";
const CERTIFICATE: &str = "ssl.keystore.location";
const KEY: &str = "ssl.key.location";

/// The field that takes the keyboard next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Focus {
    Address,
    Password(Password),
}

pub struct Fields {
    connect: String,
    uses_file: bool,
    file: FileField,
    protocol: &'static str,
    mechanism: &'static str,
    user: String,
    token: FileField,
    ca: FileField,
    has_certificate: bool,
    certificate: FileField,
    key: FileField,
    /// Each has a field. The user's password has one anyway.
    pub passwords: Passwords,
    /// The keyring has passwords that were not read yet.
    pub has_unread: bool,
    pub focus: Option<Focus>,
}

impl Fields {
    pub fn of(profile: &Profile) -> Fields {
        let value = |key: &str| profile.settings.get(key).map_or("", String::as_str);
        let file = |key| FileField::new(Path::new(value(key).trim_start_matches("file:")));
        let among = |all: [&'static str; 4], key| {
            let chosen = all.into_iter().find(|one| *one == value(key));
            chosen.unwrap_or(all[0])
        };
        Fields {
            connect: profile.connect.clone(),
            uses_file: profile.file.is_some(),
            file: FileField::new(&profile.file.clone().unwrap_or_default()),
            protocol: among(PROTOCOLS, PROTOCOL),
            mechanism: among(MECHANISMS, MECHANISM),
            user: value(USER).to_owned(),
            token: file(TOKEN_URL),
            ca: file(CA),
            has_certificate: !value(CERTIFICATE).is_empty(),
            certificate: file(CERTIFICATE),
            key: file(KEY),
            passwords: Passwords::new(),
            has_unread: false,
            focus: Some(Focus::Address),
        }
    }

    /// Only the fields in sight count.
    pub fn profile(&self) -> Profile {
        let path = |field: &FileField| {
            if field.is_empty() {
                String::new()
            } else {
                field.absolute().display().to_string()
            }
        };
        let identifies = self.has_tls() && self.has_certificate;
        let rows = [
            (
                self.has_tls() || self.has_sasl(),
                PROTOCOL,
                self.protocol.into(),
            ),
            (self.has_sasl(), MECHANISM, self.mechanism.into()),
            (self.has_user(), USER, self.user.trim().into()),
            (
                self.has_token(),
                TOKEN_URL,
                format!("file:{}", path(&self.token)),
            ),
            (self.has_tls(), CA, path(&self.ca)),
            (identifies, CERTIFICATE, path(&self.certificate)),
            (identifies, KEY, path(&self.key)),
        ];
        let mut settings = BTreeMap::new();
        for (counts, key, value) in rows {
            if counts && !value.is_empty() {
                settings.insert(key.to_owned(), value);
            }
        }
        Profile {
            connect: self.connect.trim().to_owned(),
            file: self.uses_file.then(|| self.file.absolute()),
            settings,
        }
    }

    /// The fields that decide who receives a password, and how it travels.
    pub fn recipient(&self) -> Profile {
        let mut profile = self.profile();
        profile
            .settings
            .retain(|key, _| [PROTOCOL, MECHANISM, USER].contains(&key.as_str()));
        profile
    }

    /// The passwords that were typed into the fields in sight.
    pub fn typed(&self) -> Passwords {
        let mut typed = self.passwords.clone();
        typed.retain(|which, secret| self.shows(*which) && !secret.expose().is_empty());
        typed
    }

    pub fn has_passwords(&self) -> bool {
        self.has_unread || self.passwords.keys().any(|which| self.shows(*which))
    }

    /// What must still be filled in.
    pub fn missing(&self) -> Option<&'static str> {
        let lacks_certificate = self.has_certificate && self.certificate.is_empty();
        match self.uses_file {
            true => self.file.is_empty().then_some("Choose a file"),
            _ if self.connect.trim().is_empty() => Some("Type a broker's address"),
            _ if self.has_user() && self.user.trim().is_empty() => Some("Type the user's name"),
            _ if self.has_token() && self.token.is_empty() => Some("Choose the token's file"),
            _ if self.has_tls() && lacks_certificate => Some("Choose the client certificate"),
            _ => None,
        }
    }

    /// Takes a file that was dropped on the dialog.
    pub fn use_file(&mut self, path: &Path) {
        self.uses_file = true;
        self.file = FileField::new(path);
    }

    fn has_tls(&self) -> bool {
        !self.uses_file && self.protocol.ends_with("SSL")
    }

    fn has_sasl(&self) -> bool {
        !self.uses_file && self.protocol.starts_with("SASL")
    }

    fn has_token(&self) -> bool {
        self.has_sasl() && self.mechanism == "OAUTHBEARER"
    }

    fn has_user(&self) -> bool {
        self.has_sasl() && !self.has_token()
    }

    fn shows(&self, password: Password) -> bool {
        match password {
            _ if self.uses_file => true,
            Password::Sasl => self.has_user(),
            Password::Truststore => self.has_tls(),
            Password::Keystore | Password::Key => self.has_tls() && self.has_certificate,
        }
    }

    /// True if Enter was pressed in a field.
    pub fn draw(&mut self, facts: &mut Facts) -> bool {
        let mut enter = false;
        facts.field("Address", |ui| {
            let hint = if self.uses_file {
                "the file's bootstrap.servers"
            } else {
                "host:9092"
            };
            let field = widgets::hinted_field(ui, &mut self.connect, "Broker address", hint);
            enter |= self.follow(ui, &field, Focus::Address);
        });
        facts.field("Settings", |ui| {
            let ways = [(false, "Enter them here"), (true, "Read a file")];
            if widgets::choices(ui, &mut self.uses_file, &ways) {
                self.passwords.retain(|_, one| !one.expose().is_empty());
            }
        });
        if self.uses_file {
            let note = "The client.properties of Java clients and Kafka's tools, or kcat's file.";
            enter |= file_row(facts, &mut self.file, "File", "Configuration file", note);
            enter |= self.password_row(facts, Password::Sasl);
        } else {
            facts.field("Security", |ui| {
                widgets::choices(ui, &mut self.protocol, &PROTOCOLS.map(|one| (one, one)));
            });
        }
        enter |= self.has_sasl() && self.draw_login(facts);
        enter |= self.has_tls() && self.draw_tls(facts);
        for which in [Password::Truststore, Password::Keystore, Password::Key] {
            enter |= self.shows(which) && self.password_row(facts, which);
        }
        enter
    }

    fn draw_login(&mut self, facts: &mut Facts) -> bool {
        facts.field("Mechanism", |ui| {
            widgets::choices(ui, &mut self.mechanism, &MECHANISMS.map(|one| (one, one)));
            if !self.has_tls() && !self.mechanism.starts_with("SCRAM") {
                widgets::small(
                    ui,
                    "Without TLS, anyone on the network can read this login.",
                );
            }
        });
        if self.has_token() {
            let note = "klar reads it for each connection, so another program can renew it.";
            return file_row(facts, &mut self.token, "Token", "Token file", note);
        }
        let mut enter = false;
        facts.field("User", |ui| {
            let field = widgets::hinted_field(ui, &mut self.user, "User name", "");
            enter = is_entered(ui, &field);
        });
        self.passwords.entry(Password::Sasl).or_default();
        enter | self.password_row(facts, Password::Sasl)
    }

    fn draw_tls(&mut self, facts: &mut Facts) -> bool {
        let note = "PEM, PKCS12 or JKS. Leave it empty to trust this system's authorities.";
        let mut enter = file_row(facts, &mut self.ca, "CA certificate", "CA file", note);
        facts.field("Mutual TLS", |ui| {
            ui.checkbox(&mut self.has_certificate, "Present a client certificate");
        });
        if self.has_certificate {
            let name = "Certificate or keystore file";
            enter |= file_row(facts, &mut self.certificate, "Certificate", name, "");
            let note = "Leave it empty if the file above is a keystore that has the key.";
            enter |= file_row(facts, &mut self.key, "Private key", "Key file", note);
        }
        enter
    }

    fn password_row(&mut self, facts: &mut Facts, which: Password) -> bool {
        let mut enter = false;
        if self.passwords.contains_key(&which) {
            let (label, hint) = match which {
                Password::Sasl if self.has_unread => ("Password", "in the keyring"),
                Password::Sasl => ("Password", ""),
                Password::Truststore => ("Truststore", "password"),
                Password::Keystore => ("Keystore", "password"),
                Password::Key => ("Key password", ""),
            };
            facts.field(label, |ui| {
                let text = self.passwords.entry(which).or_default().expose_mut();
                let field = widgets::password_field(ui, text, which.label(), hint);
                enter = self.follow(ui, &field, Focus::Password(which));
            });
        }
        enter
    }

    /// Gives the field the keyboard if it is its turn. True if Enter was pressed in it.
    fn follow(&mut self, ui: &Ui, field: &Response, is: Focus) -> bool {
        if ui.is_enabled() && self.focus.take_if(|focus| *focus == is).is_some() {
            field.request_focus();
            field.scroll_to_me(None);
        }
        is_entered(ui, field)
    }
}

pub fn is_entered(ui: &Ui, field: &Response) -> bool {
    field.lost_focus() && ui.input(|input| input.key_pressed(Key::Enter))
}

fn file_row(
    facts: &mut Facts,
    field: &mut FileField,
    label: &str,
    name: &'static str,
    note: &str,
) -> bool {
    let mut enter = false;
    field.see();
    facts.field(label, |ui| {
        enter = field.draw(ui, name, Purpose::Read(name)).enter;
        field.note(ui);
        if !note.is_empty() {
            widgets::small_wrapped(ui, note);
        }
    });
    enter
}
