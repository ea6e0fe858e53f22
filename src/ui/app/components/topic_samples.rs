//! The window's one cache of topics' samples. A part that needs a sample calls [`request`] in every frame.
//!
//! A sample of keys follows its topic. One with values is taken once for each use, because a form's format must not
//! change while the user types.

use std::sync::{Arc, OnceLock};

use klar_base::ids::{Offset, TopicId};
use klar_decode::{TypedKeyEncoder, TypedValueEncoder};
use klar_model::{
    Command, FormatChoice, HashVerdict, KeyPlacement, PartitionSnapshot, PlacementSampleRequest,
    RecordPart, SampleCoverage, StoredKeys, TopicSnapshot,
};

use crate::context::ViewContext;
use crate::context::sent_command::SentCommand;

/// While a topic changes, the sample of its keys is renewed after so many seconds.
const RENEWAL_S: f64 = 30.0;
const UNSETTLED_RENEWAL_S: f64 = 2.0;
/// Beyond this number, only the samples in use are kept.
const MAX_SAMPLES: usize = 6;

#[derive(Debug, Clone, Default)]
struct TopicSamples(Vec<CachedSample>);

#[derive(Debug, Clone)]
pub struct CachedSample {
    /// `None` until the first result. That of a failed request is empty, and counts as interrupted.
    pub found: Option<Arc<KeyPlacement>>,
    pub keys: SampledTopicKeys,
    value_encoder: OnceLock<Arc<TypedValueEncoder>>,
    wanted: PlacementSampleRequest,
    /// The newest request that was sent, unless its result was missed.
    requested: Option<PlacementSampleRequest>,
    running: Option<SentCommand>,
    basis: SampleBasis,
    /// The sum of the high watermarks at the time of the request.
    written: i64,
    requested_at: f64,
    needed_in_frame: u64,
}

#[derive(Debug, Clone)]
pub enum SampledTopicKeys {
    Pending,
    /// The sample has failed.
    Unavailable,
    Ready(Arc<StoredKeys>, Arc<TypedKeyEncoder>),
}

/// A change in any of this outdates a sample.
#[derive(Debug, Clone, Default, PartialEq)]
struct SampleBasis {
    /// The topic's id and its number of partitions.
    shape: Option<(TopicId, usize)>,
    // The rest matters only for values.
    has_records: bool,
    has_leader: bool,
    has_subject: bool,
    value_format: FormatChoice,
}

impl SampleBasis {
    fn of(view: &ViewContext<'_>, request: &PlacementSampleRequest) -> SampleBasis {
        let name = &request.topic;
        let topic = view.snapshot.topic(name);
        let shape = topic.map(|topic| (topic.id, topic.partitions.len()));
        if request.values.is_none() {
            return SampleBasis {
                shape,
                ..SampleBasis::default()
            };
        }

        let mut partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
        let has_subject = |part: RecordPart| {
            let registry = view.registry();
            registry.is_some_and(|registry| registry.subject(&part.subject_of(name)).is_some())
        };
        SampleBasis {
            shape,
            has_records: topic.is_some_and(|topic| !is_empty(view, topic)),
            has_leader: partitions.any(PartitionSnapshot::has_live_leader),
            has_subject: has_subject(RecordPart::Key) || has_subject(RecordPart::Value),
            value_format: chosen_format(view, name, RecordPart::Value),
        }
    }
}

/// The format in which the window reads this part of the topic's records.
pub fn chosen_format(view: &ViewContext<'_>, topic: &str, part: RecordPart) -> FormatChoice {
    let formats = view.snapshot.topic_formats.get(topic);
    formats.map(|formats| formats.of(part)).unwrap_or_default()
}

pub fn is_empty(view: &ViewContext<'_>, topic: &TopicSnapshot) -> bool {
    // A remote cluster's offsets may not have been polled yet.
    let is_unwritten = |partition: &PartitionSnapshot| {
        partition.leader.is_some() && partition.log_end == Offset::ZERO
    };
    !view.profile().is_polled && topic.partitions.iter().all(is_unwritten)
}

/// Whether a sample for this request could say anything about the format of the topic's values.
pub fn may_show_format(view: &ViewContext<'_>, request: &PlacementSampleRequest) -> bool {
    let basis = SampleBasis::of(view, request);
    basis.has_records || basis.has_subject || basis.value_format != FormatChoice::Auto
}

/// The sample for this request, if it has been requested and still applies.
pub fn get<'a>(
    view: &'a ViewContext<'_>,
    wanted: &PlacementSampleRequest,
) -> Option<&'a CachedSample> {
    let mut samples = view.state.features.get::<TopicSamples>().0.iter();
    let sample = samples.find(|sample| sample.serves(wanted))?;
    (sample.basis == SampleBasis::of(view, wanted)).then_some(sample)
}

/// Has the topic sampled, unless a current sample is known.
pub fn request(view: &mut ViewContext<'_>, mut wanted: PlacementSampleRequest) {
    let basis = SampleBasis::of(view, &wanted);
    let topic = view.snapshot.topic(&wanted.topic);
    let partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
    let watermarks = partitions.map(|partition| partition.high_watermark.0);
    let written = watermarks.fold(0, i64::wrapping_add);
    let now = view.ctx.input(|input| input.time);
    let frame = view.ctx.cumulative_frame_nr();

    let samples = &mut view.state.features.get_mut::<TopicSamples>().0;
    let position = samples.iter().position(|sample| sample.serves(&wanted));
    let known = position.map(|position| samples.swap_remove(position));
    let known = known.filter(|known| known.basis == basis && known.is_recent(written, frame));
    if samples.len() >= MAX_SAMPLES {
        samples.retain(|other| other.is_in_use(frame));
    }

    let mut sample = known.unwrap_or_else(|| CachedSample {
        found: None,
        keys: SampledTopicKeys::Pending,
        value_encoder: OnceLock::new(),
        wanted: wanted.clone(),
        requested: None,
        running: None,
        basis,
        written,
        requested_at: now,
        needed_in_frame: frame,
    });
    // Once a part has requested the keys, every renewal has them.
    if wanted.key_format.is_none() && sample.wanted.key_format.is_some() {
        wanted.key_format = Some(chosen_format(view, &wanted.topic, RecordPart::Key));
    }
    sample.wanted = wanted;
    sample.needed_in_frame = frame;
    sample.observe(view);

    // The past cannot be sampled.
    if view.present.is_none()
        && let Some(seconds) = sample.seconds_until_due(written, now)
    {
        if seconds > 0.0 {
            view.ctx.request_repaint_after_secs(seconds as f32);
        } else {
            sample.written = written;
            sample.requested_at = now;
            sample.send(view);
        }
    }
    view.state.features.get_mut::<TopicSamples>().0.push(sample);
}

impl CachedSample {
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// `None` unless the sample has values.
    pub fn value_encoder(&self) -> Option<Arc<TypedValueEncoder>> {
        let values = self.found.as_ref()?.values.as_ref()?;
        let build = || Arc::new(TypedValueEncoder::new(Arc::clone(values)));
        Some(Arc::clone(self.value_encoder.get_or_init(build)))
    }

    /// All requests for only the keys of a topic share one sample.
    fn serves(&self, wanted: &PlacementSampleRequest) -> bool {
        match (&self.wanted.values, &wanted.values) {
            (None, None) => self.wanted.topic == wanted.topic,
            _ => self.wanted == *wanted,
        }
    }

    fn is_in_use(&self, frame: u64) -> bool {
        self.needed_in_frame + 1 >= frame
    }

    /// A sample is renewed only while it is needed, so one from before a break may be arbitrarily old.
    fn is_recent(&self, written: i64, frame: u64) -> bool {
        if self.wanted.values.is_some() {
            return self.is_in_use(frame);
        }

        // The sample of an empty topic would place the next key by the default hash.
        let has_keys = (self.found.as_ref()).is_some_and(|found| !found.keys.is_empty());
        let has_evidence = self.written != 0 || has_keys;
        self.written == written || self.is_in_use(frame) && has_evidence
    }

    fn send(&mut self, view: &mut ViewContext<'_>) {
        if let Some(id) = view.send_quietly(Command::SamplePlacement(self.wanted.clone())) {
            self.running = Some(SentCommand::new(id));
            self.requested = Some(self.wanted.clone());
            view.ctx.request_repaint();
        }
    }

    fn observe(&mut self, view: &ViewContext<'_>) {
        let snapshot = view.newest().snapshot;
        let Some(ended) = self.running.take_if(|sent| sent.has_ended(snapshot)) else {
            return;
        };
        let Some(result) = ended.result else {
            self.requested = None;
            return;
        };
        let found = result.ok().and_then(|done| done.key_placement);
        let found = found.unwrap_or_default();

        // What was read before a broker failed is still true.
        let is_readable = found.coverage != SampleCoverage::Interrupted;
        let has_asked_for_keys = (self.requested.as_ref())
            .is_some_and(|sent| sent.key_format.is_some() && sent.values.is_none());
        if has_asked_for_keys && (is_readable || !matches!(self.keys, SampledTopicKeys::Ready(..)))
        {
            self.keys = match &found.stored {
                Some(stored) => {
                    let encoder = Arc::new(TypedKeyEncoder::new(stored));
                    SampledTopicKeys::Ready(Arc::clone(stored), encoder)
                }
                None => SampledTopicKeys::Unavailable,
            };
        }
        if self.found.is_none() || found.verdict != HashVerdict::Unreadable {
            self.found = Some(found);
        }
    }

    fn seconds_until_due(&self, written: i64, now: f64) -> Option<f64> {
        if self.is_running() {
            return None;
        }
        if self.requested.as_ref() != Some(&self.wanted) {
            return Some(0.0);
        }
        if self.wanted.values.is_some() {
            return None;
        }

        // Only a small or unreadable topic is likely to give another verdict soon.
        let found = self.found.as_ref()?;
        let is_settled = matches!(found.verdict, HashVerdict::Decided { .. })
            || found.coverage == SampleCoverage::NewestRecords;
        let interval = if is_settled {
            RENEWAL_S
        } else {
            UNSETTLED_RENEWAL_S
        };
        let is_outdated = written != self.written || found.coverage == SampleCoverage::Interrupted;
        is_outdated.then_some(self.requested_at + interval - now)
    }
}
