//! The screenshots for the docs: the window on a running cluster that has producers and consumers and loses a broker.
//!
//! `make screenshots` writes them to `screenshots/`. No two runs are alike, so nothing compares them.

use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::time::Duration;

use image::DynamicImage;
use image::codecs::png::{CompressionType, FilterType, PngEncoder};
use klar_app::query::scenes;
use klar_app::state::{
    ImageKind, SelectedItem, ThemeChoice, TopicTab, TopicViewOptions, UiState, ViewKey,
};
use klar_base::ids::PartitionIndex;
use klar_cluster::ClusterConfig;
use klar_diagnosis::failover::{self, Failover};
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::failover_story::LiveWindow;
use crate::images::{kill_a_leader, save_image};

/// How long the shop runs before a screenshot, which is the span that the timeline shows. Rendering a screenshot leaves
/// a gap in it.
const WARM_UP: Duration = Duration::from_secs(60);
/// How long the window shows a view before its screenshot. After a failover, this is enough to see which replica lags.
const SETTLE_TIME: Duration = Duration::from_secs(6);
const MAX_ANIMATION_BYTES: u64 = 1_500_000;
/// Eight customers, each with a colour of its own, two or three on each partition.
const CUSTOMERS: &str = "{pick tom|leo|hugo|kim|mia|sam|bob|jan}";

#[test]
#[ignore = "takes three minutes: make screenshots runs it"]
fn for_the_docs() {
    let mut stage = LiveWindow::on(ClusterConfig {
        port: 9092,
        ..ClusterConfig::default()
    });
    open_shop(&mut stage);
    stage.run_for(WARM_UP);

    let state = state_of(&mut stage);
    state.open_topic("orders");
    let choices = TopicViewOptions {
        tab: TopicTab::Log,
        ..TopicViewOptions::default()
    };
    state.set_topic_options("orders", choices);
    state.select(SelectedItem::Partition("orders".into(), PartitionIndex(1)));
    take_screenshot(&mut stage, "topic-log", ThemeChoice::Light);

    state_of(&mut stage).open_group("billing");
    stage.run_for(WARM_UP);
    take_screenshot(&mut stage, "group", ThemeChoice::Light);

    state_of(&mut stage).go_to(ViewKey::Cluster);
    stage.run_for(WARM_UP);
    let snapshot = stage.source.latest();
    let orders = snapshot.topics.iter().find(|t| t.name == "orders").unwrap();
    let mut leaders = orders.partitions.iter().filter_map(|p| p.leader);
    let leader = leaders.find(|leader| Some(*leader) != snapshot.controller);
    let leader = leader.expect("three brokers share three partitions");
    // Select it only now, or the inspector would offer the same button a second time.
    stage.click(&format!("Kill broker {leader}"));
    state_of(&mut stage).select(SelectedItem::Broker(leader));
    stage.wait_until("the failover to be over", |snapshot| {
        let failover = Failover::of_broker(snapshot, leader);
        let acked = failover.and_then(|one| one.step(failover::FailoverStage::Acked)?.time);
        acked.is_some()
    });
    take_screenshot(&mut stage, "cluster", ThemeChoice::Dark);
    stage.close();
}

/// The README's first picture, saved through the window's own dialog.
#[test]
#[ignore = "overwrites screenshots/failover.gif: make screenshots runs it"]
fn failover_animation() {
    let mut live = LiveWindow::on(ClusterConfig::default());
    let state = state_of(&mut live);
    state.preferences.theme = ThemeChoice::Dark;
    state.go_to(ViewKey::Cluster);
    live.send(scenes::SCENES[0].apply_command());
    live.wait_until("full lanes", |snapshot| {
        let topic = snapshot.topics.iter().find(|topic| !topic.internal);
        topic.is_some_and(|topic| topic.partitions.iter().all(|p| p.high_watermark.0 > 20))
    });
    live.run_for(SETTLE_TIME);
    kill_a_leader(&mut live);
    live.run_for(Duration::from_secs(2));

    let dir = tempfile::tempdir().unwrap();
    let saved = dir.path().join("failover.gif");
    save_image(&mut live, ImageKind::Failover, &saved);
    live.close();
    let bytes = std::fs::metadata(&saved).unwrap().len();
    assert!(bytes < MAX_ANIMATION_BYTES, "{bytes} bytes");
    let path = screenshot_path("failover").with_extension("gif");
    std::fs::copy(saved, &path).unwrap();
    println!("{}: {bytes} bytes", path.display());
}

#[test]
#[ignore = "overwrites screenshots/experiment.png: make screenshots runs it"]
fn an_experiment() {
    let mut live = crate::stage::at_first_answer("Partitions");
    live.window.set_size(crate::harness::SIZES[1]);
    take_screenshot(&mut live, "experiment", ThemeChoice::Dark);
    live.close();
}

fn state_of(stage: &mut LiveWindow) -> &mut UiState {
    stage.window.state_mut().state_mut()
}

/// Creates two topics, their producers, and two groups that read them, one of which cannot keep up.
fn open_shop(stage: &mut LiveWindow) {
    state_of(stage).preferences.timeline_span_s = 60;
    for (name, partitions) in [("orders", 3), ("payments", 2)] {
        stage.send(Command::CreateTopic {
            name: name.into(),
            partitions,
            replication_factor: 3,
            configs: vec![("min.insync.replicas".into(), "2".into())],
        });
    }
    stage.wait_until("two topics, everything in sync", |snapshot| {
        let partitions = snapshot.topics.iter().flat_map(|topic| &topic.partitions);
        let in_sync = partitions.filter(|partition| partition.isr.len() == 3);
        in_sync.count() >= 5
    });
    for (topic, value, rate) in [
        ("orders", r#"{"item": "bike", "qty": {int 1 9}}"#, 12.0),
        ("payments", r#"{"amount": {int 5 500}}"#, 7.0),
    ] {
        stage.send(Command::StartProducer(ProducerPlan {
            name: topic.into(),
            topic: topic.into(),
            key: Some(CUSTOMERS.into()),
            value: Some(value.into()),
            headers: Vec::new(),
            settings: ProducerSettings {
                acks: Acks::All,
                idempotence: true,
                ..ProducerSettings::default()
            },
            rate,
            count: None,
        }));
    }
    for (group, topic, members, rate) in
        [("billing", "orders", 2, 4.0), ("fraud", "payments", 1, 0.0)]
    {
        stage.send(Command::StartConsumer {
            plan: consumer_plan(group, topic, rate),
            members,
        });
    }
}

fn consumer_plan(group: &str, topic: &str, rate: f64) -> ConsumerPlan {
    ConsumerPlan {
        reads: ConsumerMode::Group(MemberPlan {
            group: group.into(),
            subscription: TopicSubscription::Topics(vec![topic.into()]),
            protocol: MemberProtocol::Consumer { assignor: None },
            instance: None,
            reset: AutoOffsetReset::Earliest,
            commit: CommitWhen::After,
            max_poll_records: 10,
        }),
        rate,
    }
}

fn take_screenshot(stage: &mut LiveWindow, name: &str, theme: ThemeChoice) {
    state_of(stage).preferences.theme = theme;
    // The first frames request the records that are drawn; later ones have them.
    stage.run_for(SETTLE_TIME);
    let path = screenshot_path(name);
    write(&stage.window.render().unwrap().into(), &path);
    println!("{}", path.display());
}

/// Writes an image. Flat areas and repeating letters compress best without a filter.
pub fn write(snapshot: &DynamicImage, path: &Path) {
    let file = BufWriter::new(File::create(path).unwrap());
    let smallest = PngEncoder::new_with_quality(file, CompressionType::Best, FilterType::NoFilter);
    snapshot.to_rgb8().write_with_encoder(smallest).unwrap();
}

fn screenshot_path(name: &str) -> PathBuf {
    let root = std::env::var_os("CARGO_MANIFEST_DIR");
    let root = root.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    Path::new(&root)
        .join("../../../screenshots")
        .join(format!("{name}.png"))
}
