//! Everything a view needs to draw one frame: the picture, the shared state, and ways to make requests.

mod gate;
mod remote;

use std::sync::Arc;

use klar_base::ids::Time;
use klar_inspect::{
    ClusterSnapshot, Command, CommandId, ConnectionSnapshot, ConsumerSnapshot, Focus,
    ProducerSnapshot, Sight, TopicSnapshot, shell_word,
};
use klar_source::Abilities;
use klar_source::recording::Recording;

pub use self::gate::Gate;
use super::forms::sent::Sent;
use super::history::flights::Flights;
use super::history::{History, Rates};
use super::state::UiState;
use super::state::notices::{Notices, Say};

/// One frame's view of everything. Reading is free; commands and focus go through it.
pub struct Scene<'a> {
    pub picture: &'a Arc<ClusterSnapshot>,
    pub state: &'a mut UiState,
    pub history: &'a History,
    pub flights: &'a Flights,
    /// Pictures of the last minutes.
    pub kept: &'a Recording,
    /// What goes on while the past is shown; `None` while this is it.
    pub present: Option<Present<'a>>,
    pub notices: &'a mut Notices,
    /// What the next pictures must contain: filled anew each frame by what is visible.
    pub focus: &'a mut Focus,
    /// The rows that this frame draws.
    pub sight: &'a mut Sight,
    /// The moment of this frame in the cluster's time.
    pub now: Time,
    /// The same for what the window itself shows for a while: slow motion does not stretch it.
    pub wall: Time,
    /// What rates are measured by: the user's time when the picture was seen.
    pub measured: Time,
    pub abilities: Abilities,
    /// The window is drawn in the dark theme.
    pub dark: bool,
    pub ctx: &'a egui::Context,
    pub source: Gate<'a>,
}

/// The newest there is of a cluster, or of a recording.
#[derive(Clone, Copy)]
pub struct Present<'a> {
    pub picture: &'a Arc<ClusterSnapshot>,
    pub history: &'a History,
    pub now: Time,
    /// It goes on; a recording has ended.
    pub runs: bool,
}

impl<'a> Scene<'a> {
    /// What the timeline shows, whatever moment is looked at.
    pub fn newest(&self) -> Present<'a> {
        self.present.unwrap_or(Present {
            picture: self.picture,
            history: self.history,
            now: self.now,
            runs: true,
        })
    }

    /// A recording is shown: no cluster runs that clients could connect to.
    pub fn is_recording(&self) -> bool {
        !self.newest().runs
    }
}

impl Scene<'_> {
    /// Queues a command. Its outcome is shown as a notice; `None` (with a notice) when the queue is full.
    pub fn send(&mut self, command: Command) -> Option<CommandId> {
        // A deletion that can be undone says so by its undo chip.
        let say = match command {
            Command::DeleteTopic { now: false, .. } if self.abilities.undo_delete => Say::Failures,
            // A consumer's state says it.
            Command::PauseConsumer { .. }
            | Command::ResumeConsumer { .. }
            | Command::CrashConsumer { .. }
            | Command::StopConsumer { .. }
            // So do the producer's numbers.
            | Command::EndTransaction { .. } => Say::Failures,
            // Its own line across the view says how it goes.
            Command::ImportRecords(_)
            | Command::ImportTransaction { .. }
            | Command::ExportRecords(_)
            | Command::ExportIsolated { .. }
            | Command::CancelTransfer { .. } => Say::Failures,
            // The line across the view says how time passes, the timeline what was let through.
            Command::SlowTime { .. }
            | Command::PauseTime
            | Command::ResumeTime
            | Command::Step
            | Command::FreezeReplication
            | Command::ThawReplication => Say::Failures,
            _ => Say::Everything,
        };
        if let Some(id) = self.doubled(&command) {
            return Some(id);
        }
        let id = self.queue(command);
        match id {
            Some(id) => self.notices.expect(id, say),
            None => self.refused(),
        }
        id
    }

    /// Says why a command was not taken.
    fn refused(&mut self) {
        match self.present {
            Some(present) => self.notices.is_past(self.wall, present.runs),
            None if self.is_asking() => {}
            None => self.notices.queue_is_full(),
        }
    }

    /// The command a double click has sent already.
    fn doubled(&self, command: &Command) -> Option<CommandId> {
        let now = self.ctx.input(|input| input.time);
        self.state.doubles.of(command, now, self.picture)
    }

    fn queue(&mut self, command: Command) -> Option<CommandId> {
        let now = self.ctx.input(|input| input.time);
        let remembered = self.state.doubles.keep(&command);
        let id = self.pass(command)?;
        self.state.doubles.sent(remembered, id, now);
        Some(id)
    }

    /// Queues a command whose outcome the caller shows itself.
    pub fn send_quietly(&mut self, command: Command) -> Option<CommandId> {
        self.doubled(&command).or_else(|| self.queue(command))
    }

    /// Queues a command for the open dialog, which closes when it succeeds and shows why it did not.
    pub fn send_from_dialog(&mut self, command: Command) {
        self.state.dialog_sent = self.send_quietly(command).map(Sent::new);
        if self.state.dialog_sent.is_none() {
            self.refused();
        }
    }

    /// Copies text and says so.
    pub fn copy(&mut self, text: String, confirmation: &str) {
        self.ctx.copy_text(text);
        self.notices.confirm(self.wall, confirmation);
    }

    /// The words that begin a `klar ctl` command for klar's own cluster in this window.
    pub fn ctl_command(&self) -> String {
        match &self.state.copies.data_dir {
            Some(dir) => format!("klar ctl --data-dir {}", shell_word(&dir.to_string_lossy())),
            None => "klar ctl".to_owned(),
        }
    }

    /// A message of the cluster, with this window's data directory in the commands that it suggests.
    pub fn with_data_dir(&self, message: &str) -> String {
        if self.is_remote() {
            return message.to_owned();
        }
        message.replace("`klar ctl ", &format!("`{} ", self.ctl_command()))
    }

    /// A topic of the picture by its name.
    pub fn topic(&self, name: &str) -> Option<Arc<TopicSnapshot>> {
        self.picture.topic(name).cloned()
    }

    /// Records and bytes a second written to a topic.
    pub fn topic_rate(&self, topic: &Arc<TopicSnapshot>) -> (f64, f64) {
        self.history.topic_rate(self.measured, topic)
    }

    /// Records a second that one of klar's own consumers processes.
    pub fn consumer_rate(&self, consumer: &ConsumerSnapshot) -> f64 {
        self.history.consumer_rate(self.measured, consumer)
    }

    /// Requests a second of a connection; `None` where they are not counted.
    pub fn connection_rate(&self, connection: &ConnectionSnapshot) -> Option<f64> {
        self.history.connection_rate(self.measured, connection)
    }

    /// Records a second of one of klar's own producers that are acknowledged.
    pub fn producer_rate(&self, producer: &ProducerSnapshot) -> f64 {
        self.history.producer_rate(self.measured, producer)
    }

    /// Rates of everything.
    pub fn rates(&self) -> Rates {
        self.history.rates(self.measured, self.picture)
    }

    /// True when a topic is waiting out its undo time.
    pub fn is_deleting(&self, topic: &str) -> bool {
        self.picture.deleting.iter().any(|(name, _)| name == topic)
    }
}
