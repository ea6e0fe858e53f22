//! Keeps the running question in the data directory, so that it can be put back without this window.

use std::path::{Path, PathBuf};

use klar_lessons::StoredQuestion;

#[derive(Debug, Clone)]
pub(super) struct QuestionFile {
    data_dir: PathBuf,
    /// What this window has last read or written.
    known: Option<StoredQuestion>,
    /// The question that an earlier window has not put back.
    pub interrupted: Option<StoredQuestion>,
}

impl QuestionFile {
    /// While there are other windows, the question in the file may be running in one of them.
    pub fn open(data_dir: &Path, has_other_windows: bool) -> QuestionFile {
        let mut interrupted = None;
        if !has_other_windows {
            match StoredQuestion::read(data_dir) {
                Ok(stored) => interrupted = stored.map(StoredQuestion::without_clients),
                Err(error) => tracing::warn!(%error, "the last What if… question was not read"),
            }
        }

        QuestionFile {
            data_dir: data_dir.to_owned(),
            known: interrupted.clone(),
            interrupted,
        }
    }

    /// Writes only after a change. It does so at once, because the file must be there before the question's first command.
    pub fn update(&mut self, running: Option<StoredQuestion>) {
        let wanted = running.as_ref().or(self.interrupted.as_ref());
        if wanted == self.known.as_ref() {
            return;
        }

        let result = match wanted {
            Some(stored) => stored.write(&self.data_dir),
            None => StoredQuestion::remove(&self.data_dir),
        };
        if let Err(error) = result {
            tracing::warn!(%error, "the What if… question was not stored");
        }
        self.known = wanted.cloned();
    }
}
