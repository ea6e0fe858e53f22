//! Adding partitions to a topic.

use klar_base::ids::BrokerId;

use super::placement::StripedPlacer;
use super::topics::{check_assignment, check_partition_limit, check_topic_size, partition_records};
use super::{ControllerError, DecisionContext};
use crate::metadata::MetadataRecord;

/// A request to add partitions to a topic.
#[derive(Debug, Clone, Default)]
pub struct PartitionIncrease {
    pub topic: String,
    /// How many the topic shall have in all.
    pub total: i32,
    /// Replicas of each new partition; `None` lets the controller choose.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// Decides whether and how a topic grows.
///
/// # Errors
/// The topic is unknown, would not grow, or the assignment does not fit.
pub fn add_partitions(
    context: DecisionContext,
    request: &PartitionIncrease,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let topic = context
        .image
        .topic_by_name(&request.topic)
        .ok_or(ControllerError::UnknownTopic)?;
    let current = i32::try_from(topic.partitions.len()).expect("partitions are limited");
    if request.total == current {
        let why = format!("Topic already has {current} partition(s).");
        return Err(ControllerError::InvalidPartitions(why));
    }
    if request.total < current {
        return Err(ControllerError::InvalidPartitions(format!(
            "The topic {} currently has {current} partition(s); {} would not be an increase.",
            topic.name, request.total
        )));
    }
    let added = usize::try_from(request.total - current).expect("checked above");
    check_topic_size(request.total)?;
    check_partition_limit(context, added)?;
    let factor = topic.partitions.first().map_or(1, |p| p.replicas.len());
    let replicas = match &request.assignments {
        None => {
            let factor = i64::try_from(factor).unwrap_or(i64::MAX);
            StripedPlacer::new(context, topic.id).place(current, request.total, factor)?
        }
        Some(assignments) => {
            if assignments.len() != added {
                return Err(ControllerError::InvalidAssignment(format!(
                    "Attempted to add {added} additional partition(s), but {} assignment(s) were specified.",
                    assignments.len()
                )));
            }
            for replicas in assignments {
                check_assignment(context, replicas)?;
                if replicas.len() != factor {
                    return Err(ControllerError::InvalidAssignment(format!(
                        "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with previous partitions, which have {factor} replica(s).",
                        replicas.len()
                    )));
                }
            }
            assignments.clone()
        }
    };
    partition_records(context, topic.id, current, replicas)
}

#[cfg(test)]
mod tests {
    use super::super::rig::ControllerFixture;
    use super::*;

    #[test]
    fn a_topic_grows_and_never_shrinks() {
        let mut rig = ControllerFixture::with_brokers(1);
        rig.topic("t", &[&[1], &[1]], 1);
        let context = rig.context();
        let grow = |name: &str, total, assignments| {
            let request = PartitionIncrease {
                topic: name.to_owned(),
                total,
                assignments,
            };
            add_partitions(context, &request)
        };
        assert_eq!(grow("t", 5, None).expect("fine").len(), 3);
        assert!(matches!(
            grow("t", 2, None),
            Err(ControllerError::InvalidPartitions(_))
        ));
        assert!(matches!(
            grow("t", i32::MIN, None),
            Err(ControllerError::InvalidPartitions(_))
        ));
        assert!(matches!(
            grow("t", i32::MAX, None),
            Err(ControllerError::PolicyViolation(_))
        ));
        // The limit of one topic holds however it grows, not only when it is made.
        assert!(matches!(
            grow("t", 10_001, None),
            Err(ControllerError::PolicyViolation(_))
        ));
        assert_eq!(grow("t", 10_000, None).expect("fine").len(), 9_998);
        assert_eq!(grow("u", 3, None), Err(ControllerError::UnknownTopic));
        let one = Some(vec![vec![BrokerId(1)]]);
        assert!(matches!(
            grow("t", 4, one.clone()),
            Err(ControllerError::InvalidAssignment(_))
        ));
        assert_eq!(grow("t", 3, one).expect("fine").len(), 1);
    }
}
