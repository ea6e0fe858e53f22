//! Several clusters in one window: klar's own and those that the user opened, each with its own [`App`].
//!
//! Only the shown one is drawn and reads pictures, so klar polls no hidden cluster. Selections, forms and commands stay with
//! their cluster; the theme and the layout follow the user.

mod attempt;
mod fields;
mod form;
mod list;
mod passwords;
mod saved;
mod sheets;
mod tabs;

use std::time::Duration;

use egui::{Context, Ui, ViewportCommand};
use klar_access::{Access, Passwords, addresses};
use klar_base::ids::Time;
use klar_inspect::{Failure, Severity, TransferState};
use klar_source::remote::{Remote, RemoteBackend};
use klar_system::Keyring;

use self::attempt::not_opened;
pub use self::saved::{Described, Saved};
use self::sheets::Sheet;
use super::App;
use super::input::hands::Hands;
use super::state::notices::Notice;
use super::state::{ClusterWish, OpenCluster};
use super::theme::Theme;

/// The place of klar's own cluster among the tabs.
const OWN: usize = 0;
/// Each has a thread, connections and a recording.
const MAX_OPEN_CLUSTERS: usize = 8;

/// The whole window.
pub struct Clusters {
    tabs: Vec<Tab>,
    shown: usize,
    saved: Saved,
    sheet: Option<Sheet>,
    backend: RemoteBackend,
    keyring: Keyring,
    keyring_changes: passwords::Changes,
    /// How long news wait for their frame.
    pace: Duration,
    title: String,
}

struct Tab {
    app: App,
    cluster: Described,
    access: Access,
    /// Kept in memory for reconnecting.
    passwords: Passwords,
}

impl Tab {
    fn is_busy(&self) -> bool {
        let picture = self.app.source.latest();
        let mut transfers = picture.transfers.iter();
        transfers.any(|one| one.state == TransferState::Running)
            || !picture.producers.is_empty()
            || !picture.consumers.is_empty()
    }
}

impl Clusters {
    /// A window that shows klar's own cluster, or a recording.
    pub fn new(mut own: App, saved: Saved, keyring: Keyring, backend: RemoteBackend) -> Clusters {
        own.state.copies.backend = Some(backend);
        let name = match own.source.latest().data_dir {
            Some(_) => "klar's own",
            None => "klar's own (temporary)",
        };
        let own = Tab {
            access: own_access(&own),
            app: own,
            cluster: Described {
                name: name.into(),
                ..Described::default()
            },
            passwords: Passwords::new(),
        };
        Clusters {
            tabs: vec![own],
            shown: OWN,
            saved,
            sheet: None,
            backend,
            keyring,
            keyring_changes: passwords::Changes::default(),
            pace: Duration::ZERO,
            title: "klar".into(),
        }
    }

    /// Wakes `ctx` at most `pace` after a cluster has news. Call once.
    pub fn wake(&mut self, ctx: &Context, pace: Duration) {
        self.pace = pace;
        self.tabs[OWN].app.wake(ctx, pace);
    }

    /// Opens the cluster of the command line. Without an access, it looks for the missing passwords first.
    pub fn begin_with(&mut self, ctx: &Context, mut cluster: Described, access: Option<Access>) {
        let Some(access) = access else {
            return self.open_form(ctx, cluster, true);
        };
        if cluster.name.is_empty() {
            let taken: Vec<String> = self.names().cloned().collect();
            cluster.name = name_for(&cluster, Some(&access), &taken);
        }
        if let Err(failure) = self.open_tab(ctx, cluster, access, Passwords::new(), None) {
            self.complain(&failure);
        }
    }

    pub fn shown_mut(&mut self) -> &mut App {
        &mut self.tabs[self.shown].app
    }

    pub fn title(&self) -> &str {
        &self.title
    }

    /// Draws one frame into `ui`, which is the whole window.
    pub fn draw(&mut self, ui: &mut Ui) {
        if !self.tabs[OWN].app.runs {
            return self.shown_mut().draw(ui);
        }
        let ctx = ui.ctx().clone();
        self.take_dropped_file(&ctx);
        let open = self.open_clusters();
        let clicked = (open.len() > 1).then(|| tabs::draw(ui, &open)).flatten();
        tabs::edge(&ctx, Theme::of(ui), &open[self.shown]);
        let title = tabs::title(&open[self.shown]);
        if title != self.title {
            ctx.send_viewport_cmd(ViewportCommand::Title(title.clone()));
            self.title = title;
        }
        let tab = &mut self.tabs[self.shown];
        tab.app.state.clusters = open;
        // Each cluster keeps its own scroll positions and text cursors.
        ui.push_id(&tab.cluster.name, |ui| tab.app.draw(ui));
        self.draw_sheet(&ctx);
        if let Some(wish) = self.shown_mut().state.cluster_wish.take().or(clicked) {
            self.fulfil(&ctx, wish);
            ctx.request_repaint();
        }
        if let Err(failure) = self.keyring_changes.advance(&ctx, self.keyring) {
            self.complain(&failure);
            ctx.request_repaint();
        }
    }

    /// Call when the window closes.
    pub fn close(&mut self) {
        self.switch_to(OWN);
        self.tabs.truncate(OWN + 1);
        self.shown_mut().close();
    }

    fn open_clusters(&self) -> Vec<OpenCluster> {
        let open = |(at, tab): (usize, &Tab)| OpenCluster {
            name: tab.cluster.name.clone(),
            access: tab.access.clone(),
            marked: tab.cluster.marked,
            locked: !tab.app.source.abilities().produce,
            own: at == OWN,
            shown: at == self.shown,
        };
        self.tabs.iter().enumerate().map(open).collect()
    }

    fn fulfil(&mut self, ctx: &Context, wish: ClusterWish) {
        match wish {
            ClusterWish::List => {
                self.saved.reload();
                if self.names().count() > 1 || self.saved.unreadable.is_some() {
                    self.set_sheet(Some(Sheet::List))
                } else {
                    self.fulfil(ctx, ClusterWish::New)
                }
            }
            ClusterWish::New => self.open_form(ctx, Described::default(), false),
            ClusterWish::Next => self.switch_to((self.shown + 1) % self.tabs.len()),
            ClusterWish::Show(name) => match self.place_of(&name) {
                Some(at) => self.switch_to(at),
                None => self.edit(ctx, &name, true),
            },
            ClusterWish::Edit(name) => self.edit(ctx, &name, false),
            ClusterWish::Reconnect => {
                let name = self.tabs[self.shown].cluster.name.clone();
                self.edit(ctx, &name, true);
            }
            ClusterWish::Close(name) => match self.place_of(&name) {
                Some(at)
                    if self.tabs[at].is_busy()
                        || self.tabs[self.shown].app.state.copies.uses(&name) =>
                {
                    self.set_sheet(Some(Sheet::Close(name)))
                }
                _ => self.close_tab(&name),
            },
        }
    }

    fn edit(&mut self, ctx: &Context, name: &str, opens_at_once: bool) {
        let cluster = match self.place_of(name) {
            Some(OWN) => None,
            Some(at) => Some(&self.tabs[at].cluster),
            None => self.saved.named(name),
        };
        if let Some(cluster) = cluster.cloned() {
            self.open_form(ctx, cluster, opens_at_once);
        }
    }

    fn place_of(&self, name: &str) -> Option<usize> {
        self.tabs.iter().position(|tab| tab.cluster.name == name)
    }

    /// Of the open and the saved clusters; some come twice.
    fn names(&self) -> impl Iterator<Item = &String> {
        let open = self.tabs.iter().map(|tab| &tab.cluster);
        open.chain(&self.saved.clusters).map(|one| &one.name)
    }

    fn open_tab(
        &mut self,
        ctx: &Context,
        cluster: Described,
        access: Access,
        passwords: Passwords,
        replaced: Option<usize>,
    ) -> Result<(), Failure> {
        if replaced.is_none() && self.tabs.len() >= MAX_OPEN_CLUSTERS {
            let why = format!("A window holds {MAX_OPEN_CLUSTERS} clusters. Close one first");
            return Err(not_opened(why));
        }
        let source = (self.backend.open)(Remote {
            name: cluster.name.clone(),
            marked: cluster.marked,
            access: access.clone(),
        });
        let mut app = App::new(source.map_err(not_opened)?, None);
        app.wake(ctx, self.pace);
        if !access.ignored().is_empty() {
            app.notices.show(Notice {
                severity: Severity::Warning,
                title: "klar ignores some settings".into(),
                text: access.ignored().join("\n"),
                since: Time(0),
            });
        }
        self.tabs.push(Tab {
            app,
            cluster,
            access,
            passwords,
        });
        self.switch_to(self.tabs.len() - 1);
        if let Some(at) = replaced.filter(|at| *at != OWN) {
            self.tabs.swap_remove(at);
            self.shown = at;
        }
        Ok(())
    }

    fn close_tab(&mut self, name: &str) {
        let Some(at) = self.place_of(name).filter(|at| *at != OWN) else {
            return;
        };
        if at == self.shown {
            // Never to a neighbour, which might be production.
            let sheet = self.sheet.take();
            self.switch_to(OWN);
            self.set_sheet(sheet);
        }
        self.tabs.remove(at);
        self.shown -= usize::from(self.shown > at);
    }

    fn switch_to(&mut self, next: usize) {
        self.set_sheet(None);
        // Its brokers may have changed while it was shown.
        self.tabs[OWN].access = own_access(&self.tabs[OWN].app);
        if let Ok([from, to]) = self.tabs.get_disjoint_mut([self.shown, next]) {
            hand_over(&mut from.app, &mut to.app);
        }
        self.shown = next;
    }

    fn complain(&mut self, failure: &Failure) {
        let app = self.shown_mut();
        let now = app.wall(app.source.latest().time);
        app.notices.fail(now, failure);
    }
}

/// Moves what the window has only once to the cluster that it shows next.
fn hand_over(from: &mut App, to: &mut App) {
    use std::mem::swap;
    swap(&mut from.settings, &mut to.settings);
    swap(&mut from.state.remembered, &mut to.state.remembered);
    swap(&mut from.state.copies, &mut to.state.copies);
    swap(&mut from.state.presenting, &mut to.state.presenting);
    // A key that destroys needs a click in this cluster's view first.
    to.state.hands = Hands::Elsewhere;
}

fn own_access(own: &App) -> Access {
    Access::plain(addresses(&own.source.latest().bootstrap).unwrap_or_default())
}

/// The first address and the security.
fn detail(access: &Access) -> String {
    let first = access.servers.first().map(ToString::to_string);
    format!("{} · {}", first.unwrap_or_default(), access.security())
}

/// For a cluster without a name: its first address, or else its file's name, with a number if that is taken.
fn name_for(cluster: &Described, access: Option<&Access>, taken: &[String]) -> String {
    let typed = addresses(&cluster.profile.connect).unwrap_or_default();
    let first = access.map_or(&typed, |access| &access.servers).first();
    let file = || {
        Some(
            cluster
                .profile
                .file
                .as_ref()?
                .file_name()?
                .display()
                .to_string(),
        )
    };
    let plain = first.map(ToString::to_string).or_else(file);
    let plain = plain.unwrap_or_else(|| "cluster".into());
    let numbered = (2..).map(|number| format!("{plain} ({number})"));
    let mut names = std::iter::once(plain.clone()).chain(numbered);
    names.find(|name| !taken.contains(name)).unwrap_or_default()
}
