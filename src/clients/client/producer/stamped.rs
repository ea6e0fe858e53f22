//! Batches whose producer id and sequence the caller chooses, so that a later process can repeat them (KIP-98).

use klar_base::ids::{PartitionIndex, Time};
use klar_protocol::records::CompressionCodec;

use super::batch::{ProducerBatch, SequenceStamp};
use super::{Producer, ProducerIdState, ProducerRecord, SendId, record_bytes};

impl Producer {
    /// Queues the records as exactly one batch with one [`DeliveryReport`](super::DeliveryReport). The batch is never
    /// split and never gets another stamp. The caller limits its size, and must not use [`send`](Self::send) on the
    /// same producer.
    pub fn send_stamped(
        &mut self,
        now: Time,
        (topic, partition): (&str, PartitionIndex),
        stamp: SequenceStamp,
        codec: CompressionCodec,
        records: &[ProducerRecord],
    ) {
        let mut batch = ProducerBatch::new(now, codec, false);
        for (index, record) in (0..).zip(records) {
            batch.push(SendId(index), now, record);
            batch.buffered += record_bytes(record);
        }
        batch.stamp = Some(stamp);
        batch.is_fixed = true;
        self.buffered_bytes += batch.buffered;
        self.id_state = ProducerIdState::Known(stamp.id, stamp.epoch);
        self.links.want_topic(now, topic);
        let queues = self.topics.entry(topic.to_owned()).or_default();
        queues.entry(partition).or_default().ready.push_back(batch);
    }
}
