//! Places the keys of resent records for which no header names a partition.

use std::collections::BTreeMap;

use klar_base::ids::{KeyHash, PartitionIndex};
use klar_model::{Failure, HASH_UNDECIDED, KeyHashChoice, KeyPlacement, KeyRoute, ResendRequest};
use klar_runtime::administration_client_ids;

use crate::clients::sample_placement;
use crate::jobs::JobContext;

pub struct ResendKeyPlacer {
    context: JobContext,
    /// `None` is the released default of `--to`: murmur2, with a warning if the topic's keys disagree.
    choice: Option<KeyHashChoice>,
    /// Each topic is sampled once, before the first write, so both passes place a record alike.
    samples: BTreeMap<String, KeyPlacement>,
    /// By topic.
    pub warnings: BTreeMap<String, String>,
}

impl ResendKeyPlacer {
    pub fn new(context: &JobContext, request: &ResendRequest) -> ResendKeyPlacer {
        let for_origins = request.to.is_none().then_some(KeyHashChoice::Auto);
        ResendKeyPlacer {
            context: JobContext {
                requests: context.requests.clone(),
            },
            choice: request.partition_by.or(for_origins),
            samples: BTreeMap::new(),
            warnings: BTreeMap::new(),
        }
    }

    /// Returns `None` for a key that clients spread.
    pub async fn partition(
        &mut self,
        (topic, partitions): (&str, i32),
        key: Option<&[u8]>,
    ) -> Result<Option<PartitionIndex>, Failure> {
        let key = match (key, self.choice) {
            (None, _) => return Ok(None),
            (Some(key), Some(KeyHashChoice::Hash(hash))) => {
                return Ok(hash.partition(key, partitions));
            }
            (Some(key), _) => key,
        };
        if !self.samples.contains_key(topic) {
            let driver = self.context.driver().await?;
            let sample = sample_placement(driver, administration_client_ids::BROWSE, topic).await;
            self.samples.insert(topic.to_owned(), sample);
        }
        let sample = &self.samples[topic];

        if self.choice.is_none() {
            let hash = KeyHash::default();
            if !self.warnings.contains_key(topic)
                && let Some(text) = sample.disagreement(hash, None)
            {
                let warning = format!("{text} Use --partition-by auto to follow the topic.");
                self.warnings.insert(topic.to_owned(), warning);
            }
            return Ok(hash.partition(key, partitions));
        }

        match sample.route(Some(key)) {
            Some(KeyRoute::Hash(hash)) => Ok(hash.partition(key, partitions)),
            Some(KeyRoute::Seen(partition)) => Ok(Some(partition)),
            None => Err(Failure::new(
                HASH_UNDECIDED,
                sample.describe_doubt(Some(key)),
                "Choose a hash (--partition-by)",
            )),
        }
    }
}
