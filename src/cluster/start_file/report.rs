//! Collects what an errand did and what failed, for its one outcome.

use klar_inspect::{Done, Failure, Made};

/// Things done that an outcome names; beyond them it counts.
const NAMED: usize = 8;

/// An errand's account.
#[derive(Debug, Default)]
pub struct Report {
    done: Vec<String>,
    failed: Vec<(String, Failure)>,
    pub made: Made,
    /// Sentences that follow a successful outcome.
    pub notes: Vec<String>,
    /// All that was made before is gone.
    pub cleared: bool,
}

impl Report {
    /// Notes how something ended, and returns its result if it went well.
    pub fn take(&mut self, about: &str, done: &str, result: Result<Done, Failure>) -> Option<Done> {
        match result {
            Ok(outcome) => {
                self.done.push(format!("{about} {done}"));
                Some(outcome)
            }
            Err(failure) => {
                self.fail(about, failure);
                None
            }
        }
    }

    pub fn say(&mut self, done: String) {
        self.done.push(done);
    }

    pub fn fail(&mut self, about: &str, failure: Failure) {
        self.failed.push((about.to_owned(), failure));
    }

    pub fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Nothing was done and nothing failed.
    pub fn is_empty(&self) -> bool {
        self.done.is_empty() && self.failed.is_empty()
    }

    /// One sentence about everything. `whole` begins it if all went well; a failure also names what was done.
    pub fn conclude(&self, whole: &str) -> Result<Done, Failure> {
        let done = listed(&self.done);
        let Some((about, first)) = self.failed.first() else {
            let mut sentence = format!("{whole}: {done}.");
            for note in &self.notes {
                sentence += &format!(" {note}");
            }
            return Ok(Done {
                sentence,
                ..Done::default()
            });
        };
        let others = match self.failed.len() {
            1 => String::new(),
            many => {
                let others = self.failed[1..].iter();
                let others: Vec<String> = others.map(|(about, _)| about.clone()).collect();
                format!(" ({many} things failed, also {})", listed(&others))
            }
        };
        let what_to_do = first.what_to_do.trim_end_matches('.');
        let already = if self.done.is_empty() {
            "Nothing was changed".to_owned()
        } else {
            format!("Done were: {done}")
        };
        Err(Failure {
            name: first.name.clone(),
            what: format!("{about}: {}{others}", first.what.trim_end_matches('.')),
            what_to_do: format!("{what_to_do}. {already}."),
        })
    }
}

/// `a, b, c and 4 more`.
fn listed(all: &[String]) -> String {
    let shown = all[..all.len().min(NAMED)].join(", ");
    match all.len().saturating_sub(NAMED) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_names_what_was_done_and_what_was_not() {
        let mut report = Report::default();
        report.take("topic a", "made", Ok(Done::default()));
        assert_eq!(
            report.conclude("As a.toml says").unwrap().sentence,
            "As a.toml says: topic a made."
        );
        for topic in ["topic b", "topic c"] {
            let failure = Failure {
                name: "INVALID_REPLICATION_FACTOR (38)".into(),
                what: "there are 3 brokers.".into(),
                what_to_do: "Choose fewer.".into(),
            };
            report.take(topic, "made", Err(failure));
        }
        let failure = report.conclude("").unwrap_err();
        assert_eq!(
            failure.sentence(),
            "topic b: there are 3 brokers (2 things failed, also topic c). Choose fewer. Done were: topic a made."
        );
    }
}
