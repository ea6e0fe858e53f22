//! The parsed templates of a producer's plan, which make its records.

use klar_base::ids::Time;
use klar_client::{ProducerRecord, RecordTemplate};
use klar_model::{Failure, ProducerPlan};
use rand::rngs::SmallRng;

use super::given::fixed_partition;

pub struct RecordTemplates {
    key: Option<RecordTemplate>,
    value: Option<RecordTemplate>,
    headers: Vec<(RecordTemplate, RecordTemplate)>,
}

impl RecordTemplates {
    pub fn parse(plan: &ProducerPlan) -> Result<RecordTemplates, Failure> {
        let headers = plan.headers.iter();
        Ok(RecordTemplates {
            key: plan.key.as_deref().map(parse_template).transpose()?,
            value: plan.value.as_deref().map(parse_template).transpose()?,
            headers: headers
                .map(|(key, value)| Ok((parse_template(key)?, parse_template(value)?)))
                .collect::<Result<_, Failure>>()?,
        })
    }

    pub fn record(
        &self,
        plan: &ProducerPlan,
        random: &mut SmallRng,
        number: u64,
        now: Time,
    ) -> ProducerRecord {
        let mut text =
            |template: &RecordTemplate| template.render(random, number, now).into_bytes();
        ProducerRecord {
            topic: plan.topic.clone(),
            partition: fixed_partition(&plan.settings),
            key: self.key.as_ref().map(&mut text),
            value: self.value.as_ref().map(&mut text),
            headers: self
                .headers
                .iter()
                .map(|(key, value)| (text(key), Some(text(value))))
                .collect(),
            timestamp_ms: None,
        }
    }
}

fn parse_template(text: &str) -> Result<RecordTemplate, Failure> {
    RecordTemplate::parse(text).map_err(|error| {
        Failure::new(
            "BAD_TEMPLATE",
            error.to_string(),
            "Correct the placeholder. Literal braces need no escaping.",
        )
    })
}
