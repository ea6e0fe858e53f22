//! The choices that the settings file keeps.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::traces::{REMEMBERED_TRACES, Traces};
use crate::forms::records::RecordsChoices;
use crate::query::isolation::SeenBy;
use crate::theme::size;
use crate::widgets::lane_view::Align;

/// A view by its place in the left navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ViewKey {
    /// Never remembered: a window opens with it only while the cluster is empty.
    Start,
    #[default]
    Cluster,
    Topics,
    Groups,
    Clients,
    Storage,
    Timeline,
}

/// Choices that outlive the program.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remembered {
    pub theme: ThemeChoice,
    pub view: ViewKey,
    /// Show topics whose names begin with `__`.
    pub internal_topics: bool,
    /// Width and height of the window, points.
    pub window: [f32; 2],
    pub nav_width: f32,
    pub inspector_width: f32,
    pub inspector_open: bool,
    pub timeline_height: f32,
    pub timeline_open: bool,
    /// Seconds the timeline shows.
    pub timeline_span_s: u32,
    /// A wire that carries requests lights up instead of showing them fly.
    pub reduce_motion: bool,
    /// Client language of the Connect card.
    pub snippet: String,
    pub body: BodyForm,
    pub topics: BTreeMap<String, TopicChoices>,
    /// Lessons that were taken to their end, by name.
    pub lessons_seen: BTreeSet<String>,
    /// What lessons made and is not gone yet, by cluster.
    pub traces: Vec<Traces>,
}

/// Topics whose choices are remembered.
pub const REMEMBERED_TOPICS: usize = 1_000;

impl Default for Remembered {
    fn default() -> Self {
        Remembered {
            theme: ThemeChoice::default(),
            view: ViewKey::default(),
            internal_topics: false,
            window: size::WINDOW,
            nav_width: size::NAV,
            inspector_width: size::INSPECTOR,
            inspector_open: true,
            timeline_height: size::TIMELINE,
            timeline_open: true,
            timeline_span_s: 300,
            reduce_motion: false,
            snippet: String::new(),
            body: BodyForm::default(),
            topics: BTreeMap::new(),
            lessons_seen: BTreeSet::new(),
            traces: Vec::new(),
        }
    }
}

impl Remembered {
    /// Lessons left something in this cluster.
    pub fn has_traces(&self, cluster_id: &str) -> bool {
        let mut all = self.traces.iter();
        all.any(|traces| traces.cluster_id == cluster_id)
    }

    /// Takes out what lessons left in this cluster.
    pub fn take_traces(&mut self, cluster_id: &str) -> Traces {
        let mut all = self.traces.iter();
        match all.position(|traces| traces.cluster_id == cluster_id) {
            Some(at) => self.traces.remove(at),
            None => Traces {
                cluster_id: cluster_id.to_owned(),
                ..Traces::default()
            },
        }
    }

    /// Keeps what is still there, forgetting another cluster's when there are too many.
    pub fn put_traces(&mut self, traces: Traces) {
        if traces.is_empty() {
            return;
        }
        if self.traces.len() == REMEMBERED_TRACES {
            self.traces.remove(0);
        }
        self.traces.push(traces);
    }
}

/// Which theme to draw in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ThemeChoice {
    /// Whatever the desktop says; dark when it says nothing.
    #[default]
    System,
    Dark,
    Light,
}

/// What the user chose for one topic.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicChoices {
    pub tab: TopicTab,
    /// What the log lanes line up at; `None` until chosen.
    pub align: Option<Align>,
    /// The reader that the log lanes are drawn for.
    pub seen_by: SeenBy,
    pub records: RecordsChoices,
}

/// How a record's value is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BodyForm {
    /// Indented, when it is JSON; else text.
    #[default]
    Json,
    Text,
    Hex,
}

/// The tabs of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopicTab {
    #[default]
    Log,
    Records,
    Transactions,
    Segments,
    Config,
}
