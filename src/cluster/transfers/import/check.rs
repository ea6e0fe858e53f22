//! Reads a whole file before any of it is sent, and keeps nothing but counts. An import and its dry run do the same.

use klar_base::ids::PartitionIndex;
use klar_formats::{RecordReader, Wrong};
use klar_inspect::amounts::{count, counted};
use klar_inspect::{Failure, ImportPlan};
use klar_system::open_regular;

use super::super::limits::TopicLimits;
use super::super::pieces::{End, Piece, PieceReader, RecordSelection};
use super::{nothing_written, unreadable};

/// What the part of a file that has been checked holds.
#[derive(Debug, Default)]
pub struct FileCheck {
    /// Bytes that have been checked.
    pub read: u64,
    pub records: u64,
    pub highest_partition: Option<PartitionIndex>,
    wrong: u64,
    first_wrong: Option<Wrong>,
    /// What the reader says about the whole file; `None` until it has ended.
    notes: Option<Vec<String>>,
}

/// The records of a plan whose `reading` has been detected, checked against the limits of its topic.
pub(super) fn pieces_of(plan: &ImportPlan, limits: &TopicLimits) -> Result<PieceReader, Failure> {
    let file = open_regular(&plan.file).map_err(|error| unreadable(plan, &error))?;
    let selection = RecordSelection::of_import(plan, limits.clone());
    Ok(PieceReader::new(
        file,
        RecordReader::new(&plan.reading),
        selection,
    ))
}

impl FileCheck {
    /// Checks a file on this thread. `on_progress` is called after each piece; its error ends the check.
    ///
    /// # Errors
    /// What the import would fail with before it sends anything.
    pub fn run(
        plan: &ImportPlan,
        limits: &TopicLimits,
        mut on_progress: impl FnMut(&FileCheck) -> Result<(), Failure>,
    ) -> Result<FileCheck, Failure> {
        let (mut pieces, mut check) = (pieces_of(plan, limits)?, FileCheck::default());
        while !check.is_complete() {
            check.take(plan, pieces.next_piece())?;
            on_progress(&check)?;
        }
        Ok(check)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.notes.is_some()
    }

    pub(super) fn take(&mut self, plan: &ImportPlan, piece: Piece) -> Result<(), Failure> {
        let partitions = piece.records.iter().filter_map(|record| record.partition);
        self.highest_partition = self.highest_partition.max(partitions.max());
        self.read = piece.read;
        self.records += piece.records.len() as u64;
        self.wrong += piece.wrong;
        self.first_wrong = self.first_wrong.take().or(piece.first_wrong);
        match piece.end {
            Some(End::Wrong(refusal)) => return Err(nothing_written(plan, &refusal)),
            Some(End::Unreadable(error)) => return Err(unreadable(plan, &error)),
            Some(End::Whole(notes)) => self.notes = Some(notes),
            None => {}
        }
        Ok(())
    }

    /// What an import would do, in sentences.
    pub fn forecast(&self, plan: &ImportPlan, limits: &TopicLimits) -> Vec<String> {
        let mut sentences = self.notes.clone().unwrap_or_default();
        sentences.extend(left_out(self.wrong, self.first_wrong.as_ref()));
        let created = self
            .highest_partition
            .and_then(|highest| limits.partitions_to_create(highest));
        let topic = &plan.topic;
        sentences.extend(
            created.map(|count| format!("{topic} would be created with {count} partitions.")),
        );
        sentences.push(format!(
            "{} would be written to {topic}.",
            counted(self.records, "record")
        ));
        sentences
    }
}

/// Says how many wrong records were left out, if any were.
pub fn left_out(wrong: u64, first: Option<&Wrong>) -> Option<String> {
    let wrong = count(wrong);
    first.map(|first| format!("Left out: {wrong} that cannot be imported; the first: {first}."))
}
