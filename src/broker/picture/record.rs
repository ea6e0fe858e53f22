//! The focused record, with its batch and where it lies in the file.

use std::sync::Arc;

use super::{Edition, Shown};
use crate::node::Node;
use crate::replicas::Replicas;
use klar_base::ids::{Offset, Time, TopicId};
use klar_inspect::{BatchDetail, RecordAnswer, RecordFocus};
use klar_state::contents::record_in;
use klar_storage::{Disk, Log};
use klar_wire::records::BatchView;

/// Milliseconds between two looks at a record that could not be read.
const LOOK_AGAIN_MS: i64 = 500;

/// The record of the last picture.
#[derive(Debug, Default)]
pub(super) struct RecordCache {
    shown: Option<Looked>,
}

#[derive(Debug)]
struct Looked {
    focus: RecordFocus,
    topic: TopicId,
    edition: Edition,
    log_start: Offset,
    log_end: Offset,
    /// When to look again although the log still starts where it did.
    again: Again,
    answer: Arc<RecordAnswer>,
}

/// How long an answer stays true while the log starts where it did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Again {
    /// What is in a batch does not change.
    Never,
    /// The log's end decided.
    WhenItGrew,
    /// The disk may be well again, but asking it is not free.
    At(Time),
}

impl Shown {
    pub(crate) fn show_record(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        now: Time,
        focus: Option<&RecordFocus>,
    ) -> Option<Arc<RecordAnswer>> {
        let Some(focus) = focus else {
            self.record.shown = None;
            return None;
        };
        let image = node.image.topic_named(&focus.topic)?;
        let partitions = i32::try_from(image.partitions.len()).unwrap_or(i32::MAX);
        let id = image.id;
        let partition = replicas
            .topics
            .get_mut(&id)?
            .partition_mut(focus.partition.0)?;
        let (edition, log) = Edition::of(partition)?;
        let (log_start, log_end) = (log.log_start(), log.log_end());
        if let Some(shown) = &self.record.shown
            && (&shown.focus, shown.topic, shown.log_start) == (focus, id, log_start)
            && shown.edition == edition
            && match shown.again {
                Again::Never => true,
                Again::WhenItGrew => shown.log_end == log_end,
                Again::At(time) => now < time,
            }
        {
            return Some(Arc::clone(&shown.answer));
        }
        let (answer, again) = look(now, log, &mut *node.disk, focus, partitions);
        let answer = Arc::new(answer);
        self.record.shown = Some(Looked {
            focus: focus.clone(),
            topic: id,
            edition,
            log_start,
            log_end,
            again,
            answer: Arc::clone(&answer),
        });
        Some(answer)
    }
}

fn look(
    now: Time,
    log: &mut Log,
    disk: &mut dyn Disk,
    focus: &RecordFocus,
    partitions: i32,
) -> (RecordAnswer, Again) {
    if let Some(absent) = focus.outside(log.log_start()..log.log_end()) {
        let is_deleted = focus.offset < log.log_start();
        return (
            absent,
            if is_deleted {
                Again::Never
            } else {
                Again::WhenItGrew
            },
        );
    }
    let later = Again::At(now.plus_ms(LOOK_AGAIN_MS));
    let place = match log.batch_at(disk, focus.offset) {
        Ok(Some(place)) => place,
        Ok(None) => return (focus.absent("No batch holds this offset."), later),
        Err(error) => return (focus.absent(format!("It cannot be read: {error}.")), later),
    };
    let Ok(batch) = BatchView::first(&place.bytes) else {
        return (focus.absent("Its batch cannot be read."), later);
    };
    let mut answer = record_in(&batch, focus, partitions);
    if let RecordAnswer::Found(detail) = &mut answer {
        locate(&mut detail.batch, place.segment, place.position);
    }
    (answer, Again::Never)
}

/// Adds where a batch lies.
pub(super) fn locate(batch: &mut BatchDetail, segment: Offset, position: u64) {
    batch.segment = format!("{:020}.log", segment.0);
    batch.position = position;
}
