//! Several clusters in one window: opening, saving, switching, and where passwords go.

#[path = "../../../../tests/access/mock.rs"]
#[allow(dead_code)]
mod mock;
mod practice;
mod projects;

const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/access/keys");

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::{fs, io};

use egui::{Key, Modifiers, Role, UiBuilder, Vec2};
use egui_kittest::Harness;
use egui_kittest::kittest::Queryable as _;
use klar_connection::ConnectionProfile;
use klar_model::{Command, RegistryCommand, RegistryStatus, SchemaSource};
use klar_os::DesktopKeyring;
use klar_source::SnapshotSource as _;
use klar_widgets::theme;

use self::mock::{Mock, only};
use crate::context::state::{ThemeChoice, UiState, ViewKey};
use crate::features::produce::state::produce_into;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::Fixture;
use crate::tests::harness;
use crate::tests::raster::CpuRasterizer;
use crate::{App, ClusterConnectionConfig, MainWindow, SavedClusters};

static SECRETS: Mutex<BTreeMap<String, Vec<u8>>> = Mutex::new(BTreeMap::new());
const IN_MEMORY: DesktopKeyring = DesktopKeyring {
    get: |account| Ok(SECRETS.lock().unwrap().get(account).cloned()),
    set: |account, secret| {
        SECRETS
            .lock()
            .unwrap()
            .insert(account.into(), secret.into());
        Ok(())
    },
    delete: |account| {
        SECRETS.lock().unwrap().remove(account);
        Ok(())
    },
};
const ABSENT: DesktopKeyring = DesktopKeyring {
    get: |_| Err(io::Error::other("there is none")),
    set: |_, _| Err(io::Error::other("there is none")),
    delete: |_| Err(io::Error::other("there is none")),
};

struct WindowDriver(Harness<'static, MainWindow>);

impl WindowDriver {
    fn at(home: &Path, keyring: DesktopKeyring) -> WindowDriver {
        WindowDriver::with_size(home, keyring, harness::SIZES[0])
    }

    fn with_size(home: &Path, keyring: DesktopKeyring, size: Vec2) -> WindowDriver {
        WindowDriver::on(Fixture::shop(), home, keyring, size)
    }

    fn on(fixture: Fixture, home: &Path, keyring: DesktopKeyring, size: Vec2) -> WindowDriver {
        let settings = Some(home.join("window.json"));
        let own = App::new(Box::new(fixture), settings).with_frozen_clock();
        WindowDriver::showing(own, home, keyring, size)
    }

    fn showing(own: App, home: &Path, keyring: DesktopKeyring, size: Vec2) -> WindowDriver {
        let window = MainWindow::new(own, saved(home), keyring, klar_copy::REMOTE_BACKEND);
        WindowDriver::of(window, size)
    }

    fn of(main_window: MainWindow, size: Vec2) -> WindowDriver {
        let draw = |ui: &mut egui::Ui, clusters: &mut MainWindow| {
            let whole = ui.ctx().content_rect();
            let mut all = ui.new_child(UiBuilder::new().max_rect(whole));
            all.set_clip_rect(whole);
            clusters.draw(&mut all);
        };
        let window = Harness::builder()
            .with_size(size)
            .with_render_cursor(false)
            .with_context_setup(theme::install)
            .renderer(CpuRasterizer::default());
        WindowDriver(window.build_ui_state(draw, main_window))
    }

    fn click(&mut self, label: &str) {
        self.0.get_by_label(label).click_accesskit();
        self.0.run_steps(3);
    }

    fn press(&mut self, modifiers: Modifiers, key: Key) {
        self.0.key_press_modifiers(modifiers, key);
        self.0.run_steps(3);
    }

    fn fill(&mut self, label: &str, text: &str) {
        let role = match label {
            "Password" | "Registry password" => Role::PasswordInput,
            _ => Role::TextInput,
        };
        self.0.get_by_role_and_label(role, label).focus();
        self.0.step();
        self.press(Modifiers::COMMAND, Key::A);
        self.0.get_by_role_and_label(role, label).type_text(text);
        self.0.run_steps(2);
    }

    fn sees(&self, text: &str) -> bool {
        self.0.query_all_by_label_contains(text).next().is_some()
    }

    #[track_caller]
    fn wait_until(&mut self, holds: impl Fn(&WindowDriver) -> bool) {
        klar_testing::eventually_ok("the window", || {
            if holds(self) {
                return Ok(());
            }
            self.0.step();
            Err(harness::screen_text(&self.0))
        });
        self.0.run_steps(2);
    }

    #[track_caller]
    fn wait_for_title(&mut self, title: &str) {
        self.wait_until(|user| user.0.state().title() == title);
    }

    fn state(&mut self) -> &mut UiState {
        self.0.state_mut().shown_mut().state_mut()
    }

    fn connect(&mut self, name: &str, marked: bool, address: &str) {
        let cluster = cluster_config(name, marked, address);
        let access = cluster.profile.access(&BTreeMap::new()).ok();
        let ctx = self.0.ctx.clone();
        self.0.state_mut().open_initial(&ctx, cluster, access);
        self.0.run_steps(3);
    }
}

fn saved(home: &Path) -> SavedClusters {
    SavedClusters::load_beside(Some(&home.join("window.json")))
}

fn cluster_config(name: &str, marked: bool, address: &str) -> ClusterConnectionConfig {
    let profile = ConnectionProfile {
        connect: address.into(),
        ..ConnectionProfile::default()
    };
    ClusterConnectionConfig {
        name: name.into(),
        marked,
        profile,
        ..ClusterConnectionConfig::default()
    }
}

fn guarded() -> String {
    Mock::sasl("PLAIN", |said| only("\0alice\0alice-secret", said)).start()
}

fn assert_no_secret_in(home: &Path) {
    for file in fs::read_dir(home).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        assert!(!text.contains("-secret"), "{text}");
    }
}

#[test]
fn closing_the_window_asks_before_it_discards_an_edit() {
    let home = tempfile::tempdir().unwrap();
    let mut user = WindowDriver::at(home.path(), ABSENT);
    produce_into(user.state(), "orders");
    user.0.run_steps(3);
    assert!(user.0.state_mut().request_close());

    user.fill("Record key", "edited");
    // The second topic sets the edit aside.
    for topic in ["orders", "payments"] {
        produce_into(user.state(), topic);
        assert!(!user.0.state_mut().request_close());
        user.0.run_steps(3);
        assert!(user.sees("An edit for orders was not sent. Closing discards"));
        user.click("Cancel");
    }

    assert!(!user.0.state_mut().request_close());
    user.0.run_steps(3);
    user.click("Close window");
    assert!(user.0.state_mut().request_close());
}

#[test]
fn a_cluster_is_opened_saved_opened_again_and_forgotten() {
    let home = tempfile::tempdir().unwrap();
    let mut user = WindowDriver::at(home.path(), IN_MEMORY);
    user.press(Modifiers::COMMAND, Key::T);
    user.fill("Broker address", &guarded());
    user.press(Modifiers::NONE, Key::Enter);
    user.wait_until(|user| user.sees("expects SASL with PLAIN"));
    user.click("SASL_PLAINTEXT");
    user.fill("User name", "alice");
    user.fill("Password", "wrong-secret");
    user.fill("Cluster name", "billing");
    user.click("Production: mark the window red");
    user.click("Open");
    user.wait_until(|user| user.sees("rejected the login of alice"));
    assert!(!format!("{:?}", user.0).contains("-secret"));
    assert!(saved(home.path()).clusters.is_empty());
    user.fill("Password", "alice-secret");
    user.click("Open");
    user.wait_for_title("billing · PRODUCTION – klar");
    user.wait_until(|_| SECRETS.lock().unwrap().len() == 1);
    user.0.state_mut().close();
    assert_no_secret_in(home.path());

    let mut user = WindowDriver::at(home.path(), IN_MEMORY);
    user.press(Modifiers::COMMAND, Key::T);
    user.click("Open: billing");
    user.wait_for_title("billing · PRODUCTION – klar");
    user.press(Modifiers::COMMAND, Key::T);
    user.click("Edit: billing");
    // This one would accept the saved password, but must not get it.
    user.fill("Broker address", &guarded());
    user.click("Reconnect");
    user.wait_until(|user| user.sees("The password of \"alice\" is needed"));
    user.fill("Password", "alice-secret");
    user.click("Reconnect");
    user.wait_until(|user| !user.sees("Production: mark the window red"));
    user.press(Modifiers::COMMAND, Key::T);
    user.click("Edit: billing");
    user.fill("Cluster name", "staging");
    user.click("Production: mark the window red");
    user.click("Reconnect");
    user.wait_for_title("staging – klar");
    assert_eq!(user.state().clusters.open.len(), 2);
    user.press(Modifiers::COMMAND, Key::T);
    user.click("Close: staging");
    user.click("Forget: staging");
    assert_eq!(saved(home.path()).clusters.len(), 1);
    user.click("Forget cluster");
    user.wait_until(|_| SECRETS.lock().unwrap().is_empty());
    assert!(saved(home.path()).clusters.is_empty());
    assert_eq!(user.0.state().title(), "klar");

    user.0.state_mut().set_own_title(Some("/srv/shop".into()));
    user.wait_for_title("/srv/shop – klar");
}

#[test]
fn without_a_keyring_the_password_is_asked_for_each_time() {
    let home = tempfile::tempdir().unwrap();
    let (file, address) = (home.path().join("kcat.conf"), guarded());
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\nsasl.username=alice";
    fs::write(&file, format!("bootstrap.servers={address}\n{login}")).unwrap();
    let mut user = WindowDriver::at(home.path(), ABSENT);
    user.press(Modifiers::COMMAND, Key::T);
    user.click("From a file");
    user.fill("Configuration file", file.to_str().unwrap());
    user.click("Open");
    user.wait_until(|user| user.sees("The password of \"alice\" is needed"));
    user.fill("Password", "alice-secret");
    user.press(Modifiers::NONE, Key::Enter);
    user.wait_until(|user| user.sees("The password was not saved"));
    user.click(&format!("Close {address}"));
    user.press(Modifiers::COMMAND, Key::T);
    user.click(&format!("Open: {address}"));
    user.wait_until(|user| user.sees("The password of \"alice\" is needed"));
    assert_no_secret_in(home.path());
}

#[test]
fn each_cluster_keeps_its_view_and_the_theme_follows_the_user() {
    let home = tempfile::tempdir().unwrap();
    let mut user = WindowDriver::at(home.path(), ABSENT);
    user.state().open_topic("orders");
    user.connect("a", false, &guarded());
    user.connect("b", true, &guarded());
    assert_eq!(user.state().location.open_topic, None);
    let locks = user.state().clusters.open.iter().map(|one| one.locked);
    assert_eq!(locks.collect::<Vec<_>>(), [false, true, true]);
    user.state().preferences.theme = ThemeChoice::Light;
    user.click("Close a");
    assert_eq!(user.0.state().title(), "b · PRODUCTION – klar");
    user.press(Modifiers::COMMAND, Key::J);
    assert_eq!(user.state().location.open_topic.as_deref(), Some("orders"));
    // Shortcuts are disabled while the list is open.
    user.press(Modifiers::COMMAND, Key::T);
    user.press(Modifiers::NONE, Key::Num4);
    assert_eq!(user.state().location.view, ViewKey::Topics);
    user.click("Show: b");
    user.0.state_mut().close();
    let theme = WindowDriver::at(home.path(), ABSENT)
        .state()
        .preferences
        .theme;
    assert_eq!(theme, ThemeChoice::Light);
}

#[test]
fn the_saved_list_survives_a_second_window_and_a_later_version() {
    let home = tempfile::tempdir().unwrap();
    let (mut one, mut two) = (saved(home.path()), saved(home.path()));
    let billing = cluster_config("billing", true, "a:1,b:2");
    one.replace(None, Some(&billing)).unwrap();
    two.replace(None, Some(&cluster_config("test", false, "c:3")))
        .unwrap();
    let meant = |address| saved(home.path()).resolve(cluster_config("", false, address).profile);
    assert_eq!(meant("billing"), billing);
    assert_eq!(meant("c:3").name, "test");
    assert_eq!(meant("b:2"), cluster_config("", true, "b:2"));
    assert!(!meant("b:3").marked);
    let file = home.path().join("clusters.json");
    for (text, why) in [("{\"version\":2}", "version 2"), ("{\"vers", "line 1")] {
        fs::write(&file, text).unwrap();
        let failure = one.replace(Some("billing"), None).unwrap_err();
        assert!(failure.what.contains(why), "{failure:?}");
        assert_eq!(fs::read_to_string(&file).unwrap(), text);
    }
}

#[test]
fn the_longest_form_keeps_its_buttons_and_its_failure_in_the_window() {
    for (dark, size) in harness::themes_and_sizes() {
        let home = tempfile::tempdir().unwrap();
        let long = cluster_config(
            &"analytics-".repeat(8),
            true,
            &"kafka.example:9093,".repeat(6),
        );
        saved(home.path()).replace(None, Some(&long)).unwrap();
        let mut user = WindowDriver::with_size(home.path(), ABSENT, size);
        let look = |user: &mut WindowDriver, name| {
            if harness::screenshots_are_wanted() {
                let snapshot = user.0.render().unwrap();
                snapshot
                    .save(harness::screenshot_path(name, dark, size))
                    .unwrap();
            }
        };
        user.state().preferences.theme = if dark {
            ThemeChoice::Dark
        } else {
            ThemeChoice::Light
        };
        user.connect("staging", false, &guarded());
        user.connect("billing", true, &guarded());
        user.press(Modifiers::COMMAND, Key::T);
        look(&mut user, "clusters-list");
        user.click("Add a cluster…");
        look(&mut user, "clusters-new");
        user.click("SASL_SSL");
        user.fill("Broker address", &Mock::tls("broker.pem").start());
        user.fill("User name", "alice");
        user.fill("Password", "alice-secret");
        user.click("Open");
        user.wait_until(|user| user.sees("Certificate not trusted"));
        user.click("Present a client certificate");
        look(&mut user, "clusters-form");
        let failure = user.0.get_by_label_contains("was issued by").rect();
        assert!(failure.bottom() < size.y, "{failure:?}");
    }
}

/// Starts a cluster with a registry that has one subject. Returns it with the registry's address.
fn cluster_with_registry() -> (ClusterWindow, String) {
    let mut live = ClusterWindow::running(1);
    live.send(Command::Registry(RegistryCommand::Start { port: Some(0) }));
    live.wait_until("the registry", |now| {
        (now.registry.as_ref()).is_some_and(|one| one.status == RegistryStatus::Ready)
    });
    let subject = "orders-value".to_owned();
    let schema = SchemaSource {
        text: "\"string\"".into(),
        ..SchemaSource::default()
    };
    live.send(Command::Registry(RegistryCommand::Register {
        subject,
        schema,
    }));
    live.wait_until("the subject", |now| {
        (now.registry.as_ref()).is_some_and(|one| !one.subjects.is_empty())
    });
    let url = live.source.latest().registry.as_ref().unwrap().url.clone();
    (live, url)
}

/// Opens the saved cluster in a new window, and waits until its Schemas view has this text.
fn reopen_schemas(home: &Path, text: &str) -> WindowDriver {
    let mut user = WindowDriver::at(home, ABSENT);
    user.press(Modifiers::COMMAND, Key::T);
    user.click("Open: staging");
    user.wait_for_title("staging – klar");
    user.state().go_to(ViewKey::Schemas);
    user.wait_until(|user| user.sees(text));
    user
}

#[test]
fn a_registry_from_a_file_is_confirmed_once_for_exactly_its_address() {
    let (live, url) = cluster_with_registry();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("client.properties");
    fs::write(&file, format!("schema.registry.url={url}\n")).unwrap();
    let mut cluster = cluster_config("staging", false, &live.source.latest().bootstrap);
    cluster.profile.file = Some(file.clone());
    saved(home.path()).replace(None, Some(&cluster)).unwrap();

    let mut user = reopen_schemas(home.path(), "Use this schema registry?");
    assert!(user.state().clusters.open[1].access.registry.is_none());
    user.click("Use this registry");
    user.wait_until(|user| user.sees("subject orders-value"));
    assert!(user.state().clusters.open[1].access.registry.is_some());

    reopen_schemas(home.path(), "subject orders-value");
    fs::write(&file, format!("schema.registry.url={url}/other\n")).unwrap();
    reopen_schemas(home.path(), "Use this schema registry?");

    // This comes last, because a new window would reopen on the subject's page.
    user.state().open_subject("orders-value", None);
    user.wait_until(|user| user.sees("Avro · id 1"));
    live.close();
}

#[test]
fn a_typed_registry_is_confirmed_and_its_password_is_not_saved_in_the_list() {
    let (live, url) = cluster_with_registry();
    let home = tempfile::tempdir().unwrap();
    let mut user = WindowDriver::at(home.path(), ABSENT);
    user.press(Modifiers::COMMAND, Key::T);
    user.fill("Broker address", &live.source.latest().bootstrap);
    user.fill("Cluster name", "staging");
    let with_password = url.replace("://", "://ada:ada-secret@");
    user.fill("Schema registry address", &with_password);
    assert!(user.sees("user and password in their own fields"));
    user.fill("Schema registry address", &url);
    user.fill("Registry user name", "ada");
    user.click("Open");
    user.wait_until(|user| user.sees("The password for the schema registry is needed"));
    user.fill("Registry password", "ada-secret");
    user.click("Open");
    user.wait_for_title("staging – klar");
    user.state().go_to(ViewKey::Schemas);
    user.wait_until(|user| user.sees("subject orders-value"));
    user.0.state_mut().close();
    assert_no_secret_in(home.path());
    let cluster = saved(home.path()).clusters.remove(0);
    assert_eq!(cluster.profile.settings["basic.auth.user.info"], "ada");
    assert_eq!(cluster.confirmed_registry, Some(url));
    live.close();
}

#[test]
fn the_connection_form_refuses_invalid_fields() {
    use crate::tests::forms::fields::Step::{Click, Spoil, Type};

    let (home, address) = (tempfile::tempdir().unwrap(), guarded());
    let mut user = WindowDriver::at(home.path(), ABSENT);
    user.press(Modifiers::COMMAND, Key::T);
    let steps = [
        Type("Broker address", &address),
        Click("SASL_SSL"),
        Type("User name", "alice"),
        Click("Present a client certificate"),
        Type("Certificate or keystore file", "client.pem"),
        Spoil("Open"),
        Click("OAUTHBEARER"),
        Type("Token file", "token"),
        Spoil("Save only"),
        Click("From a file"),
        Type("Configuration file", "client.properties"),
        Spoil("Open"),
    ];
    crate::tests::forms::fields::walk_through(&mut user.0, |_| {}, &steps);
    assert!(user.sees("Configuration file"), "the dialog is still open");
}
