//! The pictures of the docs: the window on a cluster that runs, is written to and read, and loses a broker.
//!
//! `make screenshots` writes them to `screenshots/`. No two runs are alike, so nothing compares them.

use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::time::Duration;

use image::DynamicImage;
use image::codecs::png::{CompressionType, FilterType, PngEncoder};
use klar_app::state::{Selection, ThemeChoice, TopicChoices, TopicTab, UiState, ViewKey};
use klar_base::ids::PartitionIndex;
use klar_cluster::ClusterConfig;
use klar_inspect::failover::{self, Failover};
use klar_inspect::*;
use klar_source::Source as _;

use crate::story::Stage;

/// How long the shop runs before a picture is taken: what the timeline shows. Drawing one leaves a gap in it.
const A_MINUTE: Duration = Duration::from_secs(60);
/// How long the window shows what is then taken. After a failover, time to see who is left behind.
const A_MOMENT: Duration = Duration::from_secs(6);
/// Eight customers, each with a colour of its own, two or three on each partition.
const CUSTOMERS: &str = "{pick tom|leo|hugo|kim|mia|sam|bob|jan}";

#[test]
#[ignore = "takes three minutes: make screenshots runs it"]
fn of_the_docs() {
    let mut stage = Stage::on(ClusterConfig {
        port: 9092,
        ..ClusterConfig::default()
    });
    open_shop(&mut stage);
    stage.pass(A_MINUTE);

    let state = state_of(&mut stage);
    state.open_topic("orders");
    let choices = TopicChoices {
        tab: TopicTab::Log,
        ..TopicChoices::default()
    };
    state.set_choices("orders", choices);
    state.select(Selection::Partition("orders".into(), PartitionIndex(1)));
    take(&mut stage, "topic-log", ThemeChoice::Light);

    state_of(&mut stage).open_group("billing");
    stage.pass(A_MINUTE);
    take(&mut stage, "group", ThemeChoice::Light);

    state_of(&mut stage).go_to(ViewKey::Cluster);
    stage.pass(A_MINUTE);
    let picture = stage.source.latest();
    let orders = picture.topics.iter().find(|t| t.name == "orders").unwrap();
    let mut leaders = orders.partitions.iter().filter_map(|p| p.leader);
    let leader = leaders.find(|leader| Some(*leader) != picture.controller);
    let leader = leader.expect("three brokers share three partitions");
    // Selected only then: the inspector would offer the same a second time.
    stage.click(&format!("Kill broker {leader}"));
    state_of(&mut stage).select(Selection::Broker(leader));
    stage.until("the failover to be over", |picture| {
        let failover = Failover::of(picture, leader);
        let acked = failover.and_then(|one| one.step(failover::Stage::Acked)?.time);
        acked.is_some()
    });
    take(&mut stage, "cluster", ThemeChoice::Dark);
    stage.close();
}

fn state_of(stage: &mut Stage) -> &mut UiState {
    stage.window.state_mut().state_mut()
}

/// Two topics, who writes to them, and two groups that read them: one cannot keep up.
fn open_shop(stage: &mut Stage) {
    state_of(stage).remembered.timeline_span_s = 60;
    for (name, partitions) in [("orders", 3), ("payments", 2)] {
        stage.send(Command::CreateTopic {
            name: name.into(),
            partitions,
            replication_factor: 3,
            configs: vec![("min.insync.replicas".into(), "2".into())],
        });
    }
    stage.until("two topics, everything in sync", |picture| {
        let partitions = picture.topics.iter().flat_map(|topic| &topic.partitions);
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
            plan: reader(group, topic, rate),
            members,
        });
    }
}

fn reader(group: &str, topic: &str, rate: f64) -> ConsumerPlan {
    ConsumerPlan {
        reads: ConsumerReads::Group(MemberPlan {
            group: group.into(),
            subscription: Subscribed::Topics(vec![topic.into()]),
            protocol: MemberProtocol::Consumer { assignor: None },
            instance: None,
            reset: AutoOffsetReset::Earliest,
            commit: CommitWhen::After,
            max_poll_records: 10,
        }),
        rate,
    }
}

/// Takes what the window shows now.
fn take(stage: &mut Stage, name: &str, theme: ThemeChoice) {
    state_of(stage).remembered.theme = theme;
    // The first frames ask for the records that are drawn, later ones have them.
    stage.pass(A_MOMENT);
    let path = shown(name);
    write(&stage.window.render().unwrap().into(), &path);
    println!("{}", path.display());
}

/// Writes a picture. Flat areas and letters that repeat get smallest without a filter.
pub fn write(picture: &DynamicImage, path: &Path) {
    let file = BufWriter::new(File::create(path).unwrap());
    let smallest = PngEncoder::new_with_quality(file, CompressionType::Best, FilterType::NoFilter);
    picture.to_rgb8().write_with_encoder(smallest).unwrap();
}

/// Where the docs find a picture.
fn shown(name: &str) -> PathBuf {
    let root = std::env::var_os("CARGO_MANIFEST_DIR");
    let root = root.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    Path::new(&root)
        .join("../../screenshots")
        .join(format!("{name}.png"))
}
