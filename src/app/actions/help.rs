//! The fix that an empty list offers below its reason for being empty.

use klar_inspect::{Command, ConsumerReads, ConsumerSnapshot, ReadFrom};

use crate::query::consumers::start;
use crate::query::groups::can_join;
use crate::query::nothing::Help;
use crate::scene::Scene;
use crate::state::{Dialog, GroupTab, TopicTab};

/// Whether what is watched lets this be done.
pub fn can(scene: &Scene<'_>, help: &Help) -> bool {
    let abilities = &scene.abilities;
    match help {
        Help::AddMember(name) => {
            let group = scene.picture.group(name);
            abilities.produce && group.is_some_and(|group| can_join(group))
        }
        Help::WriteRecord(_) | Help::WriteInTransactions(_) | Help::ResumeConsumer(_) => {
            abilities.produce
        }
        Help::CreateTopic | Help::AddPartitions(_) => abilities.change_topics,
        Help::ResumeTime => abilities.turn_time,
        _ => true,
    }
}

/// Does what can be done from anywhere; `false` for what only the view can do that shows nothing.
pub fn give(scene: &mut Scene<'_>, help: &Help) -> bool {
    match help {
        Help::WriteRecord(topic) => scene.state.produce_into(topic),
        Help::CreateTopic => scene.state.dialog = Some(Dialog::CreateTopic),
        Help::AddPartitions(topic) => {
            scene.state.dialog = Some(Dialog::AddPartitions(topic.clone()));
        }
        Help::AddMember(name) => {
            if let Some(group) = scene.picture.group(name).cloned() {
                scene.state.add_member(&group);
            }
        }
        Help::ShowGroup(group) => {
            scene.state.open_group(group);
            scene.state.group_tab = GroupTab::Assignment;
        }
        Help::ShowLog(topic) => {
            let mut choices = scene.state.choices(topic);
            choices.tab = TopicTab::Log;
            scene.state.set_choices(topic, choices);
            scene.state.open_topic(topic);
        }
        Help::WriteInTransactions(topic) => {
            scene.state.write_in_transactions(topic.as_deref());
        }
        Help::AllTransactions => scene.state.open_transactions(),
        Help::ResumeTime => _ = scene.send(Command::ResumeTime),
        Help::ResumeConsumer(id) => _ = scene.send(Command::ResumeConsumer { id: *id }),
        Help::ClearFilter
        | Help::FromTheStart
        | Help::AllPartitions
        | Help::SearchAgain
        | Help::SearchAll => return false,
    }
    true
}

/// Has a consumer read from the first record on: its group by moving its offsets, for which its members have to leave
/// first, and one that reads alone by another in its place.
pub fn read_from_the_start(scene: &mut Scene<'_>, consumer: &ConsumerSnapshot) {
    let mut plan = consumer.plan.clone();
    match &mut plan.reads {
        ConsumerReads::Group(member) => scene.state.open_reset_to_start(&member.group),
        ConsumerReads::Standalone { from, .. } => {
            *from = ReadFrom::Earliest;
            scene.send(Command::StopConsumer { id: consumer.id });
            scene.send(start(plan, consumer.isolation, 1));
        }
    }
}
