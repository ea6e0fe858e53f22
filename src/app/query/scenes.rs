//! Typical uses of Kafka as scenes. Each fills the cluster, and can be removed with everything it created.
//!
//! A scene is a start file like any other (`assets/scenes/`) that is part of the program.

use klar_inspect::{ClusterSnapshot, Command, StartFrom};

use super::internal;

/// A start file that is part of the program.
#[derive(Debug)]
pub struct StartScene {
    pub name: &'static str,
    /// Who writes and who reads.
    pub says: &'static str,
    text: &'static str,
}

pub static SCENES: [StartScene; 3] = [
    StartScene {
        name: "Connected cars",
        says: "Forty cars report where they are. One group warns at once, one stores in batches.",
        text: include_str!("../assets/scenes/connected-cars.toml"),
    },
    StartScene {
        name: "Clicks in a shop",
        says: "Many visitors look, few buy: two topics, one of them much busier than the other.",
        text: include_str!("../assets/scenes/shop-clicks.toml"),
    },
    StartScene {
        name: "Readings of servers",
        says: "Two racks report their load. A dashboard and an alarm each read all of it.",
        text: include_str!("../assets/scenes/server-readings.toml"),
    },
];

impl StartScene {
    /// Makes what it describes.
    pub fn fill(&self) -> Command {
        let from = StartFrom::Text {
            name: self.name.to_owned(),
            text: self.text.to_owned(),
        };
        Command::ApplyStart { from }
    }

    /// Removes what it made, and nothing else.
    pub fn remove(&self) -> Command {
        let name = self.name.to_owned();
        Command::RemoveMade { name }
    }

    /// It made something that was not removed since.
    pub fn is_there(&self, picture: &ClusterSnapshot) -> bool {
        picture.made.iter().any(|made| made.name == self.name)
    }
}

/// Nobody has put anything into the cluster: no client a topic, no start file anything.
pub fn nothing_is_in(picture: &ClusterSnapshot) -> bool {
    picture.made.is_empty() && internal::topics(picture, false).next().is_none()
}
