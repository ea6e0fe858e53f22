//! The forms that move topics and bring a slice here: what is chosen, whether it is valid, and the plan it becomes.

use std::collections::{BTreeMap, BTreeSet};

use klar_inspect::{
    CopyGroups, CopyPlan, CopySlice, CopyTopic, FieldChange, FieldRule, MAX_LAST_RECORDS,
};

use super::number::number;
use crate::query::time::parse_time;

/// Rules in one form.
pub const MAX_RULES: usize = 32;

/// What both forms decide about the target's topics.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Arrival {
    pub append: bool,
    pub keep_for_ever: bool,
}

impl Arrival {
    fn plan(&self, topics: Vec<CopyTopic>) -> CopyPlan {
        let mut settings = BTreeMap::new();
        if self.keep_for_ever {
            settings.insert("retention.ms".to_owned(), "-1".to_owned());
        }
        CopyPlan {
            topics,
            settings,
            append: self.append,
            ..CopyPlan::default()
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MoveForm {
    /// The name of an open cluster.
    pub target: String,
    pub topics: BTreeSet<String>,
    /// Narrows the list of topics.
    pub filter: String,
    pub with_records: bool,
    pub with_groups: bool,
    pub arrival: Arrival,
}

impl MoveForm {
    pub fn of(topic: Option<&str>) -> MoveForm {
        MoveForm {
            topics: topic.map(str::to_owned).into_iter().collect(),
            with_records: true,
            with_groups: true,
            ..MoveForm::default()
        }
    }

    pub fn plan(&self) -> Result<CopyPlan, String> {
        if self.topics.is_empty() {
            return Err("Choose at least one topic.".into());
        }
        let topics = self.topics.iter().map(|name| CopyTopic::named(name));
        let mut plan = self.arrival.plan(topics.collect());
        plan.slice.last = (!self.with_records).then_some(0);
        if self.with_groups {
            plan.groups = CopyGroups::All;
        }
        Ok(plan)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SliceForm {
    pub topic: CopyTopic,
    /// An empty field sets no limit.
    pub from: String,
    pub until: String,
    pub find: String,
    pub last: String,
    pub rules: Vec<RuleRow>,
    pub skip_unreadable: bool,
    pub arrival: Arrival,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RuleRow {
    pub field: String,
    pub kind: RuleKind,
    pub replacement: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RuleKind {
    #[default]
    Drop,
    Pseudonym,
    Replace,
}

impl RuleRow {
    fn rule(&self, nth: usize) -> Result<FieldRule, String> {
        let field = self.field.trim().parse();
        Ok(FieldRule {
            field: field.map_err(|why| format!("Field {nth}: {why}."))?,
            change: match self.kind {
                RuleKind::Drop => FieldChange::Drop,
                RuleKind::Pseudonym => FieldChange::Pseudonym,
                RuleKind::Replace => FieldChange::Replace(self.replacement.clone()),
            },
        })
    }
}

impl SliceForm {
    /// The last thousand records. A slice of a local topic needs another name.
    pub fn of(topic: &str, is_local: bool) -> SliceForm {
        let mut topic = CopyTopic::named(topic);
        if is_local {
            topic.to += "-slice";
        }
        SliceForm {
            topic,
            last: "1,000".into(),
            ..SliceForm::default()
        }
    }

    pub fn plan(&self, now_ms: i64) -> Result<CopyPlan, String> {
        let time = |text| typed(text).map(|text| parse_time(text, now_ms));
        let (from_ms, until_ms) = (
            time(&self.from).transpose()?,
            time(&self.until).transpose()?,
        );
        if from_ms
            .zip(until_ms)
            .is_some_and(|(from, until)| from >= until)
        {
            return Err("The end must come after the beginning.".into());
        }
        let last = typed(&self.last).map(|text| number("The last", text, 1..=MAX_LAST_RECORDS));
        let topic = CopyTopic {
            from: self.topic.from.clone(),
            to: typed(&self.topic.to)
                .ok_or("Name the local topic.")?
                .to_owned(),
        };
        let rules = self.rules.iter().zip(1..).map(|(row, nth)| row.rule(nth));
        Ok(CopyPlan {
            slice: CopySlice {
                from_ms,
                until_ms,
                find: self.find.trim().to_owned(),
                last: last.transpose()?,
            },
            rules: rules.collect::<Result<_, _>>()?,
            skip_unreadable: self.skip_unreadable,
            ..self.arrival.plan(vec![topic])
        })
    }
}

fn typed(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}
