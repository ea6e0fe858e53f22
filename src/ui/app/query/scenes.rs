//! Demo scenes that show typical uses of Kafka. Each populates the cluster and can be removed with everything it
//! created.
//!
//! A scene is an ordinary start file (`assets/scenes/`) that is built into the program.

use klar_model::{ClusterSnapshot, Command, StartFrom};

use super::internal_topics;

/// A built-in start file.
#[derive(Debug)]
pub struct DemoScene {
    pub name: &'static str,
    pub description: &'static str,
    toml: &'static str,
}

pub static SCENES: [DemoScene; 3] = [
    DemoScene {
        name: "Connected cars",
        description: "Six cars report their position, and a fast and a slow group read it.",
        toml: include_str!("../assets/scenes/connected-cars.toml"),
    },
    DemoScene {
        name: "Web shop",
        description: "Many visitors browse and few buy: two topics, one much busier than the other.",
        toml: include_str!("../assets/scenes/shop-clicks.toml"),
    },
    DemoScene {
        name: "Server metrics",
        description: "Two racks report their load. A dashboard and an alerting service each read all of it.",
        toml: include_str!("../assets/scenes/server-readings.toml"),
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

/// Whether the cluster has no user topic and nothing that a start file created.
pub fn is_cluster_empty(snapshot: &ClusterSnapshot) -> bool {
    snapshot.made.is_empty() && internal_topics::topics(snapshot, false).next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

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
