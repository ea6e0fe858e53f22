//! A path that is typed, or chosen in the desktop's own dialog.

use std::path::{Path, PathBuf};
use std::task::Poll;

use egui::{Key, Ui};
use klar_base::ids::Time;
use klar_inspect::file_name_part;

use crate::desktop::pick_file::PickFile;
use crate::{format, widgets};

/// Points the button beside the path takes.
const CHOOSE: f32 = 96.0;

/// What is typed, and the desktop's dialog while it is open.
#[derive(Default)]
pub struct FileField {
    pub path: String,
    /// The path that the desktop's dialog gave: a file that is there may be replaced.
    chosen: Option<String>,
    /// The desktop's dialog gave none.
    none_chosen: bool,
    picking: Option<PickFile>,
}

/// What the file is for, with the title of the desktop's dialog.
#[derive(Debug, Clone, Copy)]
pub enum Purpose {
    Read(&'static str),
    Write(&'static str),
}

/// What was done to the field in this frame.
#[derive(Debug, Clone, Copy, Default)]
pub struct Typed {
    pub changed: bool,
    /// `Enter` ended the typing.
    pub enter: bool,
}

impl FileField {
    /// A field with a proposal.
    pub fn new(proposal: &Path) -> FileField {
        FileField {
            path: proposal.display().to_string(),
            ..FileField::default()
        }
    }

    /// Keeps the path, but not that it was chosen. Call when the field's dialog opens.
    pub fn begin(&mut self) {
        *self = FileField {
            path: std::mem::take(&mut self.path),
            ..FileField::default()
        };
    }

    /// Takes what the desktop's dialog answered. Once a frame, also while the field is out of sight.
    pub fn see(&mut self) {
        let answer = self.picking.as_mut().map(PickFile::answer);
        if let Some(Poll::Ready(path)) = answer {
            self.picking = None;
            self.none_chosen = path.is_none();
            if let Some(path) = path {
                self.path = path.display().to_string();
                self.chosen = Some(self.path.clone());
            }
        }
    }

    /// Nothing is typed.
    pub fn is_empty(&self) -> bool {
        self.path.trim().is_empty()
    }

    /// Whoever chose the file knows that it is there.
    pub fn is_chosen(&self) -> bool {
        self.chosen.as_ref() == Some(&self.path)
    }

    /// The file as typed: `~/` is the user's home, as in a shell.
    pub fn file(&self) -> PathBuf {
        let typed = self.path.trim();
        let below_home = typed.strip_prefix("~/").zip(home());
        below_home.map_or_else(|| PathBuf::from(typed), |(rest, home)| home.join(rest))
    }

    /// The same file, wherever klar was started.
    pub fn absolute(&self) -> PathBuf {
        let file = self.file();
        std::path::absolute(&file).unwrap_or(file)
    }

    /// The path and the way to the desktop's dialog.
    pub fn draw(&mut self, ui: &mut Ui, name: &str, purpose: Purpose) -> Typed {
        let mut typed = Typed::default();
        ui.horizontal(|ui| {
            let room = ui.available_width() - CHOOSE;
            let field = widgets::text_field(ui, &mut self.path, name, room);
            typed.changed = field.changed();
            typed.enter = field.lost_focus() && ui.input(|input| input.key_pressed(Key::Enter));
            let can = self.picking.is_none();
            if widgets::button_if(ui, can, "Choose…", "It is open already").clicked() {
                let proposal = self.file();
                self.picking = Some(match purpose {
                    Purpose::Read(title) => PickFile::to_read(ui.ctx(), title, &proposal),
                    Purpose::Write(title) => PickFile::to_write(ui.ctx(), title, &proposal),
                });
                // Asked once, it opens; the answer wakes the window.
                ui.ctx().request_repaint();
            }
        });
        typed
    }

    /// Says that the path can be typed where nothing was chosen, or no dialog opened.
    pub fn note(&self, ui: &mut Ui) {
        if self.none_chosen {
            widgets::small(ui, "No file was chosen: the path above can be typed.");
        }
    }
}

/// A file in the user's home whose name says what it has and of when: `klar-events-2026-11-21-221705.txt`.
pub fn named_by(now: Time, what: &str, extension: &str) -> PathBuf {
    let moment: String = format::date_time(now.as_ms())
        .chars()
        .map(|c| if c == ' ' { '-' } else { c })
        .filter(|c| *c != ':')
        .collect();
    let seconds = moment.split('.').next().unwrap_or(&moment);
    let name = format!("klar-{}-{seconds}.{extension}", file_name_part(what));
    home().unwrap_or_default().join(name)
}

/// The user's home.
pub fn home() -> Option<PathBuf> {
    directories::BaseDirs::new().map(|dirs| dirs.home_dir().to_owned())
}
