//! Start files: one readable file describes a cluster. klar applies it, brings a cluster back to it, and writes it from
//! a running one.
//!
//! Each errand runs on a separate thread (`way`), one at a time. It changes the cluster as any user would, by commands and
//! by klar's own clients, and has one outcome.

mod apply;
mod clear;
mod clients;
mod export;
mod format;
mod load;
mod plan;
mod records;
mod report;
mod text;
mod unload;
mod values;

use std::collections::VecDeque;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use format::StartFile;
use klar_inspect::{CommandId, Done, Failure, MADE_KEPT, Made, StartFrom};
use klar_system::open_regular;
use tokio::sync::mpsc;

use self::report::Report;
use self::unload::Unloaded;
use super::concluded::Concluded;
use super::link::{ErrandEnd, Request};
use super::way::{Way, set_out};

/// Bytes a start file may have, without the records in other files.
const FILE_BYTES: u64 = 1024 * 1024;
/// Topics a start file may have; as many groups and producers.
const ENTRIES: usize = 1_000;

/// What brokers know klar by while it reads and writes a start file's records.
const CLIENT_ID: &str = "klar-start-file";

/// Errands that may wait for the one under way.
const ERRANDS_QUEUED: usize = 16;

/// A command as it waits in the queue. What it refers to is looked up when its turn comes.
pub enum StartFileCommand {
    Apply(StartFrom),
    /// `None` is the file that was applied last.
    Reset(Option<StartFrom>),
    Export {
        file: Option<PathBuf>,
        records: u32,
        replace: bool,
    },
    /// Removes what the start file with this name created.
    Remove(String),
}

/// Something to do with start files.
enum Errand {
    Apply(StartFrom),
    Reset(StartFrom),
    Export(export::Order),
    Remove(Made),
}

/// What the cluster knows of start files.
pub struct StartFiles {
    requests: mpsc::Sender<Request>,
    /// An errand is under way.
    is_busy: bool,
    waiting: VecDeque<(CommandId, StartFileCommand)>,
    /// The one applied last: what a reset goes back to.
    last: Option<StartFrom>,
    made: VecDeque<Made>,
}

impl StartFiles {
    pub fn new(requests: mpsc::Sender<Request>) -> StartFiles {
        StartFiles {
            requests,
            is_busy: false,
            waiting: VecDeque::new(),
            last: None,
            made: VecDeque::new(),
        }
    }

    /// What applied files made, the oldest first.
    pub fn made(&self) -> Vec<Made> {
        self.made.iter().cloned().collect()
    }

    /// Runs a command after those before it; its end comes as [`Request::ErrandEnded`]. Commands that ended at once are
    /// returned.
    pub fn run(&mut self, id: CommandId, command: StartFileCommand) -> Vec<Concluded> {
        if self.waiting.len() == ERRANDS_QUEUED {
            let failure = Failure {
                name: "BUSY".into(),
                what: format!("{ERRANDS_QUEUED} start files wait to be applied or written"),
                what_to_do: "Wait until they are".into(),
            };
            return vec![Concluded::failed(id, failure)];
        }
        self.waiting.push_back((id, command));
        self.go_on()
    }

    fn go_on(&mut self) -> Vec<Concluded> {
        let mut refused = Vec::new();
        while !self.is_busy
            && let Some((id, command)) = self.waiting.pop_front()
        {
            if let Err(failure) = self.begin(id, command) {
                refused.push(Concluded::failed(id, failure));
            }
        }
        refused
    }

    fn begin(&mut self, id: CommandId, command: StartFileCommand) -> Result<(), Failure> {
        let errand = self.errand(command)?;
        let report = move |ended: Result<ErrandEnd, String>| {
            let ended = ended.unwrap_or_else(|why| ErrandEnd::failed(broke(&why)));
            Request::ErrandEnded(id, ended)
        };
        let errand = async move |way: &Way| run(errand, way).await;
        set_out("start file", self.requests.clone(), errand, report)
            .map_err(|error| broke(&error.to_string()))?;
        self.is_busy = true;
        Ok(())
    }

    fn errand(&self, command: StartFileCommand) -> Result<Errand, Failure> {
        Ok(match command {
            StartFileCommand::Apply(from) => Errand::Apply(from),
            StartFileCommand::Reset(from) => {
                let from = from.or_else(|| self.last.clone());
                Errand::Reset(from.ok_or_else(|| Failure {
                    name: "NO_START_FILE".into(),
                    what: "no start file was applied since klar started".into(),
                    what_to_do: "Name the file to go back to".into(),
                })?)
            }
            StartFileCommand::Export {
                file,
                records,
                replace,
            } => Errand::Export(export::Order {
                file,
                records,
                replace,
            }),
            StartFileCommand::Remove(name) => {
                let made = self.made.iter().find(|made| made.name == name);
                Errand::Remove(made.cloned().ok_or_else(|| Failure {
                    name: "NOTHING_MADE".into(),
                    what: format!("nothing is known to be made by {name}"),
                    what_to_do: "Delete its topics one by one".into(),
                })?)
            }
        })
    }

    /// Takes in how an errand ended, and begins the next one. Returns the commands that ended.
    pub fn on_ended(&mut self, id: CommandId, ended: ErrandEnd) -> Vec<Concluded> {
        self.is_busy = false;
        if ended.cleared {
            self.made.clear();
        }
        self.made
            .retain(|made| Some(&made.name) != ended.removed.as_ref());
        if ended.applied.is_some() {
            self.last = ended.applied;
        }
        if !ended.made.is_empty() {
            match self
                .made
                .iter_mut()
                .find(|made| made.name == ended.made.name)
            {
                Some(made) => made.extend(ended.made),
                None => self.made.push_back(ended.made),
            }
            if self.made.len() > MADE_KEPT {
                self.made.pop_front();
            }
        }
        let result = ended.result;
        let mut concluded = vec![Concluded { id, result }];
        concluded.extend(self.go_on());
        concluded
    }
}

impl ErrandEnd {
    fn failed(failure: Failure) -> ErrandEnd {
        ErrandEnd::of(Err(failure))
    }

    fn of(result: Result<Done, Failure>) -> ErrandEnd {
        ErrandEnd {
            result,
            made: Made::default(),
            applied: None,
            cleared: false,
            removed: None,
        }
    }
}

fn broke(why: &str) -> Failure {
    Failure {
        name: "NOT_DONE".into(),
        what: format!("the start file was given up: {why}"),
        what_to_do: "Try again".into(),
    }
}

/// Every record of a topic that consumers can read now. Blocks its thread, which must not be a runtime's.
pub fn read_topic(
    requests: mpsc::Sender<Request>,
    topic: &str,
    limit: Duration,
) -> Result<Unloaded, Failure> {
    let read = async |way: &Way| tokio::time::timeout(limit, unload::whole(way, topic)).await;
    let read = Way { requests }.block_on(read);
    let read = read.map_err(|error| broke(&error.to_string()))?;
    read.unwrap_or_else(|_| {
        Err(Failure {
            name: "TIMED_OUT".into(),
            what: format!("{limit:?} were not enough"),
            what_to_do: "See whether its partitions have leaders".into(),
        })
    })
}

async fn run(errand: Errand, way: &Way) -> ErrandEnd {
    match errand {
        Errand::Apply(from) => apply(way, from).await,
        Errand::Reset(from) => reset(way, from).await,
        Errand::Export(order) => ErrandEnd::of(export::export(way, order).await),
        Errand::Remove(made) => remove(way, made).await,
    }
}

async fn apply(way: &Way, from: StartFrom) -> ErrandEnd {
    let file = match StartFile::read(&from) {
        Ok(file) => file,
        Err(failure) => return ErrandEnd::failed(failure),
    };
    let mut report = Report::default();
    let applied = match way.picture().await {
        Ok(picture) => apply::apply(way, &file, picture, &mut report).await,
        Err(failure) => Err(failure),
    };
    if let Err(failure) = applied {
        report.fail("the rest", failure);
    }
    let name = from.name();
    let result = if report.is_empty() {
        Ok(Done {
            sentence: format!("Nothing to change: everything in {name} is there."),
            ..Done::default()
        })
    } else {
        let done = report.conclude(&format!("The cluster has what {name} describes"));
        done.map(|done| with_notes(done, &file))
    };
    ErrandEnd {
        made: Made {
            name,
            ..report.made
        },
        // A scene is no file to come back to.
        applied: matches!(from, StartFrom::File(_)).then_some(from),
        ..ErrandEnd::of(result)
    }
}

async fn reset(way: &Way, from: StartFrom) -> ErrandEnd {
    let begun = Instant::now();
    let file = match StartFile::read(&from) {
        Ok(file) => file,
        Err(failure) => return ErrandEnd::failed(failure),
    };
    let mut report = Report::default();
    let cleared = clear::clear(way, &file, &mut report).await;
    report.cleared = cleared.is_ok();
    let applied = match cleared {
        Ok(picture) => apply::apply(way, &file, picture, &mut report).await,
        Err(failure) => Err(failure),
    };
    if let Err(failure) = applied {
        report.fail("the rest", failure);
    }
    let is_cleared = report.cleared;
    let name = from.name();
    let took_ms = begun.elapsed().as_millis();
    let result = if report.is_empty() {
        Ok(Done {
            sentence: format!("Nothing to change: the cluster is as {name} describes it."),
            ..Done::default()
        })
    } else {
        let done = report.conclude(&format!("Back to {name} after {took_ms} ms"));
        done.map(|done| with_notes(done, &file))
    };
    ErrandEnd {
        made: Made {
            name,
            ..report.made
        },
        applied: Some(from),
        cleared: is_cleared,
        ..ErrandEnd::of(result)
    }
}

fn with_notes(mut done: Done, file: &StartFile) -> Done {
    for note in &file.notes {
        done.sentence += &format!(" {note}");
    }
    done
}

async fn remove(way: &Way, made: Made) -> ErrandEnd {
    let mut report = Report::default();
    if let Err(failure) = clear::remove(way, &made, &mut report).await {
        report.fail("the rest", failure);
    }
    let result = if report.is_empty() {
        Ok(Done {
            sentence: format!("Nothing of {} was left.", made.name),
            ..Done::default()
        })
    } else {
        report.conclude(&format!("{} is gone", made.name))
    };
    let removed = result.is_ok().then_some(made.name);
    ErrandEnd {
        removed,
        ..ErrandEnd::of(result)
    }
}

impl StartFile {
    /// Reads a start file with the records it names.
    ///
    /// # Errors
    /// It cannot be read, or something in it is wrong: the file, the line, and what.
    pub fn read(from: &StartFrom) -> Result<StartFile, Failure> {
        let bad = |what: String| Failure {
            name: "BAD_START_FILE".into(),
            what,
            what_to_do: "Correct it and try again; nothing was changed".into(),
        };
        match from {
            StartFrom::Text { name, text } => {
                format::parse(text, None).map_err(|why| bad(format!("{name}, {why}")))
            }
            StartFrom::File(path) => {
                let shown = path.display();
                let text = text_of(path).map_err(|why| bad(format!("{shown}: {why}")))?;
                let dir = path.parent().unwrap_or(Path::new(""));
                format::parse(&text, Some(dir)).map_err(|why| bad(format!("{shown}, {why}")))
            }
        }
    }
}

fn text_of(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read =
        open_regular(path).and_then(|file| file.take(FILE_BYTES + 1).read_to_end(&mut bytes));
    read.map_err(|error| error.to_string())?;
    if bytes.len() as u64 > FILE_BYTES {
        let limit = FILE_BYTES / 1024;
        return Err(format!(
            "a start file has at most {limit} KiB; records can be in a file beside it"
        ));
    }
    String::from_utf8(bytes).map_err(|_| "it is no text in UTF-8".to_owned())
}

/// A reader's message in the words of the manual.
fn in_words(message: &str) -> String {
    let message = message.replace("unknown field", "unknown key");
    message.replace("missing field", "missing key")
}

#[cfg(test)]
mod tests;
