//! Demo scenes that show typical uses of Kafka. Each populates the cluster and can be removed with everything it
//! created.
//!
//! A scene is an ordinary start file (`assets/scenes/`) that is built into the program.

use klar_model::{ClusterSnapshot, Command, StartFrom};

use crate::internal_topics;

/// A built-in start file.
#[derive(Debug)]
pub struct DemoScene {
    pub name: &'static str,
    pub description: &'static str,
    toml: &'static str,
    /// Groups whose purpose the Flow view names, each with that purpose.
    group_roles: &'static [(&'static str, &'static str)],
}

pub static SCENES: [DemoScene; 3] = [
    DemoScene {
        name: "Connected cars",
        description: "Six cars report their position, and a fast and a slow group read it.",
        toml: include_str!("assets/scenes/connected-cars.toml"),
        group_roles: &[
            ("warnings", "hot path · warns at once"),
            ("storage", "cold path · stores in batches"),
        ],
    },
    DemoScene {
        name: "Web shop",
        description: "Many visitors browse and few buy: two topics, one much busier than the other.",
        toml: include_str!("assets/scenes/shop-clicks.toml"),
        group_roles: &[],
    },
    DemoScene {
        name: "Server metrics",
        description: "Two racks report their load. A dashboard and an alerting service each read all of it.",
        toml: include_str!("assets/scenes/server-readings.toml"),
        group_roles: &[],
    },
];

impl DemoScene {
    /// The command that creates what the scene describes.
    pub fn apply_command(&self) -> Command {
        let from = StartFrom::Text {
            name: self.name.to_owned(),
            text: self.toml.to_owned(),
        };
        Command::ApplyStart { from }
    }

    /// The command that removes what the scene created, and nothing else.
    pub fn remove_command(&self) -> Command {
        let name = self.name.to_owned();
        Command::RemoveMade { name }
    }

    /// Whether the scene was applied and has not been removed since.
    pub fn is_there(&self, snapshot: &ClusterSnapshot) -> bool {
        snapshot.made.iter().any(|made| made.name == self.name)
    }
}

/// What a group is for, if a scene has created it and says so.
pub fn group_role(snapshot: &ClusterSnapshot, group: &str) -> Option<&'static str> {
    SCENES.iter().find_map(|scene| {
        let (_, role) = scene.group_roles.iter().find(|(name, _)| *name == group)?;
        let made = snapshot.made.iter().find(|made| made.name == scene.name)?;
        made.groups
            .iter()
            .any(|name| name == group)
            .then_some(*role)
    })
}

/// Whether the cluster has no user topic and nothing that a start file created.
pub fn is_cluster_empty(snapshot: &ClusterSnapshot) -> bool {
    snapshot.made.is_empty() && internal_topics::topics(snapshot, false).next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_role_belongs_to_a_group_of_its_scene() {
        for scene in &SCENES {
            for (group, _) in scene.group_roles {
                assert!(scene.toml.contains(&format!("group = \"{group}\"")));
            }
        }
    }

    #[test]
    fn no_scene_uses_a_name_that_a_lesson_needs() {
        for lesson in klar_lessons::all() {
            for scene in &SCENES {
                for name in &lesson.names {
                    let uses = |key| scene.toml.contains(&format!("{key} = \"{name}\""));
                    assert!(!uses("topic") && !uses("group"), "{name} in {}", scene.name);
                }
            }
        }
    }
}
