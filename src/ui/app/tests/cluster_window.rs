//! A window on a [`TestCluster`], and the topic that most of its scenarios use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use egui_kittest::kittest::Queryable;
use klar_cluster::ClusterConfig;
use klar_model::*;
use klar_source::{SnapshotSource, SourceCapabilities};

use crate::context::state::ViewKey;
use crate::tests::harness::{SIZES, Window, step_until, step_until_text};
use crate::tests::pinned_source::PinnedSource;
use crate::tests::test_cluster::{ClusterSource, TestCluster, in_memory};
use crate::tests::values::create_topic;

pub const TOPIC: &str = "orders";

/// A source whose snapshot never changes.
pub struct FixedSnapshotSource(pub Arc<ClusterSnapshot>);

impl SnapshotSource for FixedSnapshotSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        Arc::clone(&self.0)
    }

    fn set_focus(&self, _focus: SnapshotFocus) {}

    fn send(&self, _command: Command) -> Option<CommandId> {
        None
    }

    fn abilities(&self) -> SourceCapabilities {
        SourceCapabilities::ALL
    }

    fn on_news(&self, _wake: Box<dyn Fn() + Send + Sync>) {}
}

/// A window on real brokers, or on their recording.
pub struct ClusterWindow {
    pub cluster: TestCluster,
    pub source: ClusterSource,
    pub pinned: PinnedSource,
    pub window: Window,
    /// The snapshots seen so far, for the curves in the screenshots.
    pub seen: Vec<Arc<ClusterSnapshot>>,
}

/// Clicks a control without the pointer, once it is there.
pub fn click(live: &mut ClusterWindow, label: &str) {
    live.wait_for_window(label, |window| window.query_by_label(label).is_some());
    live.window.get_by_label(label).click_accesskit();
    live.window.run_steps(2);
}

impl ClusterWindow {
    pub fn open(brokers: u32) -> ClusterWindow {
        ClusterWindow::with_settings(brokers, Vec::new())
    }

    pub fn with_settings(brokers: u32, settings: Vec<(String, String)>) -> ClusterWindow {
        ClusterWindow::on(in_memory(brokers, settings))
    }

    /// See [`TestCluster::running`].
    pub fn running(brokers: u32) -> ClusterWindow {
        ClusterWindow::on_cluster(TestCluster::with_running_brokers(brokers))
    }

    /// The Cluster view of three brokers, once a producer has written some records to a topic with one partition.
    pub fn with_flowing_orders(replicas: i16) -> ClusterWindow {
        let mut live = ClusterWindow::open(3);
        live.window.state_mut().state_mut().go_to(ViewKey::Cluster);
        live.send(create_topic(TOPIC, 1, replicas, &[]));
        live.wait_until("the topic", |now| in_sync(now) == replicas as usize);
        live.send(Command::write_raw(orders_gen()));
        live.wait_until("some records", |now| {
            now.producers.iter().any(|one| one.acked > 5)
        });
        live
    }

    pub fn on(config: ClusterConfig) -> ClusterWindow {
        ClusterWindow::on_cluster(TestCluster::start(config))
    }

    pub fn on_cluster(cluster: TestCluster) -> ClusterWindow {
        let source = cluster.source.clone();
        let pinned = PinnedSource::on_cluster(&cluster);
        let window = pinned.open_window(pinned.app(), SIZES[0]);
        ClusterWindow {
            cluster,
            source,
            pinned,
            window,
            seen: Vec::new(),
        }
    }

    /// Steps the window until the snapshot passes the test.
    #[track_caller]
    pub fn wait_until(&mut self, what: &str, test: impl Fn(&ClusterSnapshot) -> bool) {
        self.window.step();
        step_until(&mut self.window, what, |_| {
            let snapshot = self.source.latest();
            self.seen.push(Arc::clone(&snapshot));
            test(&snapshot)
        });
        // The snapshot's content appears in the next frame.
        self.window.step();
        self.window.step();
    }

    /// Runs the window for this long, for a screenshot of a running cluster.
    pub fn run_for(&mut self, time: Duration) {
        let begun = Instant::now();
        while begun.elapsed() < time {
            self.window.step();
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Steps the window until it shows this text.
    #[track_caller]
    pub fn wait_for_text(&mut self, text: &str) {
        step_until_text(&mut self.window, text);
    }

    /// Steps the window until it passes the test.
    #[track_caller]
    pub fn wait_for_window(&mut self, what: &str, test: impl Fn(&mut Window) -> bool) {
        step_until(&mut self.window, what, test);
    }

    #[track_caller]
    pub fn click(&mut self, label: &str) {
        self.wait_for_text(label);
        self.window.get_by_label(label).click();
        self.window.step();
        self.window.step();
    }

    pub fn send(&self, command: Command) {
        self.source.send(command).unwrap();
    }

    /// Stops the whole cluster.
    pub fn close(self) {
        drop(self.cluster);
    }
}

/// The one partition of the story.
pub fn partition(snapshot: &ClusterSnapshot) -> Option<&PartitionSnapshot> {
    let topic = snapshot.topics.iter().find(|topic| topic.name == TOPIC)?;
    topic.partitions.first()
}

pub fn in_sync(snapshot: &ClusterSnapshot) -> usize {
    partition(snapshot).map_or(0, |p| p.isr.len())
}

pub fn orders_gen() -> ProducerPlan {
    ProducerPlan {
        name: "orders-gen".into(),
        topic: TOPIC.into(),
        key: Some("{pick bike-17|helmet-3|lamp-8|lock-2|bell-1}".into()),
        value: Some("{\"qty\": {int 1 9}}".into()),
        headers: Vec::new(),
        settings: ProducerSettings {
            acks: Acks::All,
            idempotence: true,
            ..ProducerSettings::default()
        },
        rate: 20.0,
        count: None,
    }
}
