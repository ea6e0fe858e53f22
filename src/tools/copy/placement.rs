//! Infers the hash for `--partition-by auto`, and warns if the copied keys will not be where the target's keys are.

use klar_base::ids::KeyHash;
use klar_cluster::clients::sample_placement;
use klar_diagnosis::key_routing;
use klar_model::{HashVerdict, KeyHashChoice};

use super::CopyJob;
use super::journal::JournalTopic;
use super::session::CLIENT_ID;

pub async fn plan_hash(job: &CopyJob<'_>, topic: &mut JournalTopic, obstacles: &mut Vec<String>) {
    let choice = job.request.plan.partition_by;
    // Without a choice, only records that are appended can meet other keys.
    if choice.is_none() && !(job.request.plan.append && topic.forecast.exists) {
        return;
    }

    let names = topic.forecast.topic.clone();
    let source = || sample_placement(job.source.driver(), CLIENT_ID, &names.from);
    let target = sample_placement(job.target.driver(), CLIENT_ID, &names.to).await;
    let warnings = &mut topic.forecast.warnings;
    match (choice, &target.verdict) {
        (Some(KeyHashChoice::Hash(hash)), _) => {
            warnings.extend(key_routing::disagreement(&target, hash, None))
        }
        (Some(KeyHashChoice::Auto), verdict) => {
            // A target without keys is probably meant for the source's producers.
            let (side, sample) = match verdict {
                HashVerdict::NoKeys => ("source", source().await),
                _ => ("target", target),
            };
            let found = format!("On the {side}: {}", key_routing::describe(&sample));
            topic.inferred_hash = key_routing::usable_hash(&sample);
            match topic.inferred_hash {
                Some(hash) => warnings.push(format!("Keys are placed by {hash}. {found}")),
                None => obstacles.push(format!("{found} Name a hash with --partition-by.")),
            }
        }
        (None, HashVerdict::Decided { hash, .. }) => {
            if key_routing::disagreement(&source().await, *hash, None).is_some() {
                warnings.push(format!(
                    "Its keys are placed by {hash} and the source's are not, so a key may end up in two partitions (--partition-by auto places the records by key)."
                ));
            }
        }
        (None, _) => {}
    }
}

/// The hash that places the topic's records, unless they keep their partitions.
pub fn key_hash(choice: Option<KeyHashChoice>, topic: &JournalTopic) -> Option<KeyHash> {
    match choice? {
        KeyHashChoice::Hash(hash) => Some(hash),
        KeyHashChoice::Auto => topic.inferred_hash,
    }
}
