//! Compares what klar shows with the truth, and counts how often klar is vague.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};

use klar_model::DeliveryCounts;

use crate::model::{ClusterModel, ModelLog, RecordState};
use crate::steps::ModelGroup;

/// A number of records as klar shows it.
#[derive(Debug, Clone, Copy)]
pub struct ShownCount {
    pub number: u64,
    /// Otherwise it is an upper bound.
    pub is_exact: bool,
}

impl ShownCount {
    pub const ZERO: ShownCount = ShownCount {
        number: 0,
        is_exact: true,
    };

    /// Parses the beginning of a text such as `12 records`, `≤ 12` or `up to 12`.
    pub fn parse(text: &str) -> ShownCount {
        let (prefix, rest) = text.split_at(text.find(|c: char| c.is_ascii_digit()).expect(text));
        assert!(["", "≤", "≈", "up to"].contains(&prefix.trim()), "{text}");
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap();
        ShownCount {
            number: digits.parse().unwrap(),
            is_exact: prefix.trim().is_empty(),
        }
    }

    /// The sum of the counts that follow this word.
    pub fn after(word: &str, text: &str) -> ShownCount {
        let counts = text.split(word).skip(1).map(ShownCount::parse);
        counts.fold(ShownCount::ZERO, |sum, next| ShownCount {
            number: sum.number + next.number,
            is_exact: sum.is_exact && next.is_exact,
        })
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct FigureTally {
    pub figures: usize,
    /// The figures that were bounds or unknown.
    pub vague: usize,
}

impl FigureTally {
    pub fn add(&mut self, other: FigureTally) {
        self.figures += other.figures;
        self.vague += other.vague;
    }

    pub fn vague_percent(self) -> f64 {
        100.0 * self.vague as f64 / self.figures.max(1) as f64
    }
}

/// The result of one look at klar.
#[derive(Debug, Default)]
pub struct FigureComparison {
    /// Each kind of difference, with its first example.
    pub differences: BTreeMap<String, String>,
    /// By the name of the figure.
    pub tallies: BTreeMap<String, FigureTally>,
    subject: String,
}

impl FigureComparison {
    /// Names what the following figures are about.
    pub fn about(&mut self, subject: impl Display) {
        self.subject = subject.to_string();
    }

    pub fn differ(&mut self, kind: impl Display, example: impl Display) {
        let example = format!("{}: {example}", self.subject);
        self.differences.entry(kind.to_string()).or_insert(example);
    }

    pub fn tally(&mut self, figure: &str, is_vague: bool) {
        let tally = self.tallies.entry(figure.to_owned()).or_default();
        tally.add(FigureTally {
            figures: 1,
            vague: usize::from(is_vague),
        });
    }

    /// Compares something that cannot be vague, such as an offset. It is not tallied, since it would dilute the share.
    pub fn equal<T: PartialEq + Debug>(&mut self, figure: &str, shown: T, truth: T) {
        if shown != truth {
            self.differ(figure, format!("shown {shown:?}, but it is {truth:?}"));
        }
    }

    /// Compares a number of records. A correct zero is not tallied either.
    pub fn count(&mut self, figure: &str, shown: ShownCount, truth: usize) {
        let number = shown.number;
        let truth = truth as u64;
        if number > 0 || truth > 0 {
            self.tally(figure, !shown.is_exact);
        }

        let example = format!("shown {number}, but it is {truth}");
        if number < truth {
            self.differ(format!("{figure}: too few"), example);
        } else if number > truth && shown.is_exact {
            self.differ(format!("{figure}: too many"), example);
        }
    }

    pub fn delivery_counts(
        &mut self,
        view: &str,
        (shown, is_exact): (DeliveryCounts, bool),
        log: &ModelLog,
        group: ModelGroup,
    ) {
        let records = log.readable(group, log.start..log.end);
        let counts = [
            (RecordState::Committed, shown.committed),
            (RecordState::Fetched, shown.fetched),
            (RecordState::Waiting, shown.waiting),
            (RecordState::Skipped, shown.skipped),
        ];
        for (state, number) in counts {
            let in_state = records.iter().filter(|at| log.state(group, **at) == state);
            // An unknown record may be in any state.
            let shown = ShownCount {
                number: number + shown.unknown,
                is_exact: is_exact && shown.unknown == 0,
            };
            let figure = format!("{view}: counts of {}", group.name());
            let subject = self.subject.clone();
            self.about(format!("{subject}, {state:?}"));
            self.count(&figure, shown, in_state.count());
            self.about(subject);
        }
    }

    /// Compares a group's lag, such as `30`, `≥ 30`, `unknown` or `no commit`.
    pub fn lag_sum(&mut self, view: &str, shown: &str, model: &ClusterModel, group: ModelGroup) {
        let logs = model.logs_of_group(group);
        let known = logs
            .iter()
            .filter_map(|(_, log)| log.lag(group))
            .reduce(|a, b| a + b);
        let without_commit = logs.iter().filter(|(_, log)| log.lag(group).is_none());
        let waiting: usize = without_commit
            .map(|(_, log)| log.uncommitted(group).len())
            .sum();

        let is_right = match (shown, known) {
            ("no commit", _) => known.is_none(),
            ("unknown", _) => true,
            (_, None) => false,
            (_, Some(lag)) => {
                shown == format!("≥ {lag}") || shown == lag.to_string() && waiting == 0
            }
        };
        let figure = format!("{view}: lag of a group");
        if !is_right {
            let truth = format!("it is {known:?}, and {waiting} records wait without a commit");
            self.differ(figure, format!("shown {shown}, but {truth}"));
        }
    }
}
