//! An endless recording: snapshots with all their details, each readable as soon as it is written.
//!
//! A reader must remember every part that a later snapshot may refer to. To bound that memory on both sides, the writer
//! restarts from time to time and sends everything again.

use std::io::{self, BufRead, Write};
use std::sync::Arc;

use klar_base::ids::Time;
use klar_base::wall_clock::WallTime;
use klar_model::ClusterSnapshot;

use super::lines::{RecordingError, RecordingLine, RecordingLineWriter, open_lines};
use super::memory_size::TopicSizes;
use super::reader::RecordingLoader;
use super::writer::PartIndex;
use super::{BrokerSettingList, RecordedFrame};

/// The stream restarts after this much JSON, not counting the first snapshot, which has every part.
const RESTART_BYTES: u64 = 16 * 1024 * 1024;

pub struct SnapshotStreamWriter<'a> {
    lines: RecordingLineWriter<'a>,
    parts: PartIndex,
    settings: Arc<Vec<BrokerSettingList>>,
    last_event: u64,
    last_time: Time,
    restart_at_bytes: Option<u64>,
}

impl<'a> SnapshotStreamWriter<'a> {
    pub fn new(to: Box<dyn Write + 'a>) -> io::Result<SnapshotStreamWriter<'a>> {
        let mut lines = RecordingLineWriter::new(to)?;
        lines.clamps_numbers = true;
        Ok(SnapshotStreamWriter {
            lines,
            parts: PartIndex::default(),
            settings: Arc::default(),
            last_event: 0,
            last_time: Time(0),
            restart_at_bytes: None,
        })
    }

    /// Writes what the reader lacks of this snapshot, and flushes.
    pub fn write(&mut self, mut snapshot: ClusterSnapshot) -> io::Result<()> {
        let lines = &mut self.lines;
        if self
            .restart_at_bytes
            .take_if(|limit| lines.written_bytes >= *limit)
            .is_some()
        {
            lines.write(&RecordingLine::Restart)?;
            (self.parts, self.last_event) = (PartIndex::default(), 0);
        }
        for event in std::mem::take(&mut snapshot.events) {
            if event.number > self.last_event {
                self.last_event = event.number;
                lines.write(&RecordingLine::Event(event))?;
            }
        }
        let brokers = snapshot.brokers.iter_mut();
        let settings: Vec<_> = brokers
            .map(|broker| std::mem::take(&mut broker.settings))
            .collect();
        if *self.settings != settings {
            self.settings = Arc::new(settings);
        }
        self.last_time = snapshot.time.max(self.last_time.plus_us(1));
        let frame = RecordedFrame {
            at: self.last_time,
            seen: WallTime(self.last_time.0),
            unseen_before: false,
            snapshot,
            settings: Arc::clone(&self.settings),
            own_bytes: 0,
            topic_sizes: TopicSizes::default(),
        };
        let mut stored = self.parts.index_snapshot(&frame, lines)?;
        stored.details = Some(self.parts.index_details(&frame.snapshot, lines)?);
        lines.write(&RecordingLine::Picture(Box::new(stored)))?;
        self.restart_at_bytes
            .get_or_insert(lines.written_bytes + RESTART_BYTES);
        lines.flush()
    }
}

/// Reads a stream, with the same checks as a file.
pub struct SnapshotStreamReader<'a> {
    lines: Box<dyn BufRead + 'a>,
    loader: RecordingLoader,
}

impl<'a> SnapshotStreamReader<'a> {
    pub fn new(from: Box<dyn BufRead + 'a>) -> Result<SnapshotStreamReader<'a>, RecordingError> {
        Ok(SnapshotStreamReader {
            lines: Box::new(open_lines(from)?),
            loader: RecordingLoader::for_stream(),
        })
    }

    /// Waits for the next snapshot. Returns `None` when the stream ends, which it may do anywhere.
    pub fn read(&mut self) -> Result<Option<Arc<ClusterSnapshot>>, RecordingError> {
        match self.loader.read_snapshot(&mut self.lines) {
            Ok(true) => {}
            Ok(false) | Err(RecordingError::Cut { .. }) => return Ok(None),
            Err(error) => return Err(error),
        }
        let recording = &mut self.loader.recording;
        while recording.len() > 1 {
            recording.pop();
        }
        Ok(recording.snapshot(0))
    }
}

#[cfg(test)]
mod tests {
    use klar_model::{
        BrowseRow, BrowseSnapshot, ConsumerOutput, OutputLine, RegistrySnapshot, SearchSlot,
    };

    use super::*;

    #[test]
    fn an_extreme_time_is_clamped_and_does_not_end_the_stream() {
        let deleting = vec![("orders".into(), Time(i64::MAX))];
        let mut bytes = Vec::new();
        let mut writer = SnapshotStreamWriter::new(Box::new(&mut bytes)).unwrap();
        let snapshot = ClusterSnapshot {
            deleting,
            ..ClusterSnapshot::default()
        };
        writer.write(snapshot).unwrap();
        drop(writer);
        let mut reader = SnapshotStreamReader::new(Box::new(&bytes[..])).unwrap();
        let snapshot = reader.read().unwrap().unwrap();
        assert_eq!(snapshot.deleting[0].1, Time(i64::MAX / 4));
    }

    #[test]
    fn whole_records_and_consumer_output_are_streamed_but_never_recorded() {
        let row = BrowseRow {
            whole: Some(Arc::default()),
            ..BrowseRow::default()
        };
        let search = BrowseSnapshot {
            rows: vec![Arc::new(row)],
            ..BrowseSnapshot::default()
        };
        let mut snapshot = ClusterSnapshot::default();
        snapshot
            .side_searches
            .insert(SearchSlot::Shown, Arc::new(search));
        let mut output = ConsumerOutput::default();
        output.lines = vec![Arc::new(OutputLine::Event("paused".into()))];
        snapshot.consumer_output = vec![Arc::new(output)];
        snapshot.count = Some(Arc::new(klar_model::CountSnapshot {
            request: klar_model::CountRequest::new(Default::default(), "key"),
            scanned: 1,
            offsets_done: 2,
            offsets_total: 2,
            state: klar_model::CountState::Finished(Arc::default()),
        }));

        let mut bytes = Vec::new();
        let mut writer = SnapshotStreamWriter::new(Box::new(&mut bytes)).unwrap();
        writer.write(snapshot.clone()).unwrap();
        drop(writer);
        let mut reader = SnapshotStreamReader::new(Box::new(&bytes[..])).unwrap();
        let streamed = reader.read().unwrap().unwrap();
        assert_eq!(streamed.side_searches, snapshot.side_searches);
        assert_eq!(streamed.consumer_output, snapshot.consumer_output);
        assert_eq!(streamed.count, snapshot.count);

        let mut recording = crate::recording::SnapshotRecording::default();
        recording.push(streamed, WallTime(0), false);
        assert!(recording.snapshot(0).unwrap().side_searches.is_empty());
        assert!(recording.snapshot(0).unwrap().consumer_output.is_empty());
        assert_eq!(recording.snapshot(0).unwrap().count, None);
    }

    #[test]
    fn parts_are_shared_until_a_restart_frees_them() {
        let registry = Arc::new(RegistrySnapshot {
            url: "http://registry".into(),
            ..RegistrySnapshot::default()
        });
        let snapshot = ClusterSnapshot {
            registry: Some(Arc::clone(&registry)),
            ..ClusterSnapshot::default()
        };
        let mut bytes = Vec::new();
        let mut writer = SnapshotStreamWriter::new(Box::new(&mut bytes)).unwrap();
        for skipped_bytes in [0, 0, RESTART_BYTES] {
            writer.lines.written_bytes += skipped_bytes;
            writer.write(snapshot.clone()).unwrap();
        }
        assert_eq!(Arc::weak_count(&registry), 1);
        drop(writer);
        let mut reader = SnapshotStreamReader::new(Box::new(&bytes[..])).unwrap();
        let mut next = || reader.read().unwrap()?.registry.clone();
        let first = next().unwrap();
        assert!(Arc::ptr_eq(&first, &next().unwrap()));
        assert_eq!(next(), Some(registry));
        assert_eq!(Arc::strong_count(&first), 1);
        assert_eq!(next(), None);
    }
}
