//! Writes a file on a separate thread, so the window never waits for a disk.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use klar_inspect::{Event, EventForm, Failure};
use klar_system::NewFile;

use crate::format;

/// Where a file goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub path: PathBuf,
    /// Whoever chose the file knows that it is there.
    pub replace: bool,
}

/// Writes the contents, and says what they are: `2 events`.
pub type Contents = Box<dyn FnOnce(&mut dyn Write) -> io::Result<String> + Send>;

/// How an export ended: what was written where, or why it was not.
pub type Ended = Result<String, Failure>;

/// An export under way.
pub struct Export {
    ended: Receiver<Ended>,
}

impl Export {
    /// Begins to write; `ctx` is drawn again when that has ended.
    pub fn begin(ctx: &egui::Context, target: Target, contents: Contents) -> Export {
        let (tell, ended) = channel();
        let (told, ctx) = (tell.clone(), ctx.clone());
        let path = target.path.clone();
        let write = move || conclude(&tell, &ctx, &target, contents);
        let thread = std::thread::Builder::new().name("export".to_owned());
        if let Err(error) = thread.spawn(write) {
            // The window may have gone meanwhile.
            let _ = told.send(Err(failure(&path, &error)));
        }
        Export { ended }
    }

    /// How it ended, once it has.
    pub fn ended(&self) -> Option<Ended> {
        self.ended.try_recv().ok()
    }
}

/// Events, one a line.
pub fn lines(events: Vec<Arc<Event>>, form: EventForm) -> Contents {
    Box::new(move |file| {
        for event in &events {
            writeln!(file, "{}", event.line(form))?;
        }
        Ok(format::counted(events.len() as u64, "event"))
    })
}

fn conclude(tell: &Sender<Ended>, ctx: &egui::Context, target: &Target, contents: Contents) {
    let shown = std::path::absolute(&target.path).unwrap_or_else(|_| target.path.clone());
    let ended = match write(target, contents) {
        Ok(what) => Ok(format!("{what} written to {}.", shown.display())),
        Err(error) => Err(failure(&shown, &error)),
    };
    // The window may have gone meanwhile.
    let _ = tell.send(ended);
    ctx.request_repaint();
}

fn write(target: &Target, contents: Contents) -> io::Result<String> {
    let mut file = BufWriter::new(NewFile::create(&target.path, target.replace)?);
    let what = contents(&mut file)?;
    file.into_inner()?.finish()?;
    Ok(what)
}

fn failure(path: &Path, error: &io::Error) -> Failure {
    let what_to_do = match error.kind() {
        io::ErrorKind::AlreadyExists => "Choose another name.",
        io::ErrorKind::NotFound => "Choose a directory that is there.",
        _ => "Choose another place.",
    };
    Failure {
        name: "NOT_EXPORTED".into(),
        what: format!("{}: {error}", path.display()),
        what_to_do: what_to_do.into(),
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{BrokerId, Time};
    use klar_inspect::EventKind;

    use super::*;

    fn events() -> Vec<Arc<Event>> {
        let killed = |number| Event {
            number,
            time: Time::from_ms(1_709_210_096_789),
            broker: Some(BrokerId(2)),
            kind: EventKind::BrokerKilled {
                cause: "somebody asked for it".into(),
            },
        };
        (1..=2).map(|number| Arc::new(killed(number))).collect()
    }

    fn export(path: &Path, form: EventForm, replace: bool) -> Ended {
        let target = Target {
            path: path.to_owned(),
            replace,
        };
        let contents = lines(events(), form);
        let export = Export::begin(&egui::Context::default(), target, contents);
        export.ended.recv().unwrap()
    }

    #[test]
    fn what_is_written_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.jsonl");
        let said = export(&path, EventForm::JsonLines, false).unwrap();
        assert_eq!(said, format!("2 events written to {}.", path.display()));
        let text = std::fs::read_to_string(&path).unwrap();
        let read: Vec<Event> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let written: Vec<Event> = events().iter().map(|event| Event::clone(event)).collect();
        assert_eq!(read, written);
    }

    #[test]
    fn a_file_that_is_there_is_replaced_only_if_it_was_chosen() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes.txt");
        std::fs::write(&path, "mine").unwrap();
        let failure = export(&path, EventForm::Text, false).unwrap_err();
        let path_and_cause = failure.sentence();
        assert!(path_and_cause.contains(&path.display().to_string()));
        assert!(path_and_cause.contains("there already"), "{path_and_cause}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "mine");
        export(&path, EventForm::Text, true).unwrap();
        assert!(std::fs::read_to_string(&path).unwrap().contains("Killed"));
    }
}
