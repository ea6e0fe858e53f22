//! The screenshots for the docs, one test for each. They show a running cluster, except for Flow and Security, which
//! are about other programs' clients and so use the fixtures of their tests.
//!
//! `make screenshots` writes them to `screenshots/`. No two runs are alike, so nothing compares them.

use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::time::Duration;

use egui_kittest::kittest::Queryable as _;
use image::DynamicImage;
use image::codecs::png::{CompressionType, FilterType, PngEncoder};
use klar_app::context::state::{
    ImageKind, SelectedItem, ThemeChoice, TopicTab, TopicViewOptions, UiState, ViewKey,
};
use klar_app::features::lessons::state::ALL_LESSONS;
use klar_base::ids::PartitionIndex;
use klar_cluster::ClusterConfig;
use klar_diagnosis::failover::{self, Failover};
use klar_model::*;
use klar_query::scenes;
use klar_source::SnapshotSource as _;

use crate::failover_story::LiveWindow;
use crate::harness::{self, SIZES, Window, a_second_later, settle_on_text};
use crate::images::{kill_a_leader, save_image};
use crate::record_browser::shop::ORDER_SCHEMA;

/// How long the shop runs before a screenshot, which is the span that the timeline shows.
const WARM_UP: Duration = Duration::from_secs(60);
/// How long the window shows a view before its screenshot. After a failover, this is enough to see which replica lags.
const SETTLE_TIME: Duration = Duration::from_secs(6);
const MAX_SCREENSHOT_BYTES: u64 = 300_000;
const MAX_ANIMATION_BYTES: u64 = 1_500_000;
/// Eight customers, each with a colour of its own, two or three on each partition.
const CUSTOMERS: &str = "{pick tom|leo|hugo|kim|mia|sam|bob|jan}";

const AVRO_ORDERS: &str = r#"
[[topic]]
name = "orders"
partitions = 3

[[producer]]
name = "checkout"
topic = "orders"
key = "o-10{n}"
value = '''{"id": "o-10{n}", "status": "{pick NEW|PAID|PAID|SHIPPED}", "total": {int 9 480}.90, "placed": "{now}",
  "customer": {"name": "{name}", "city": "{cycle Oslo|Bergen|Tromsø}"},
  "items": [{"sku": "bike-{int 1 20}", "quantity": {int 1 3}}], "coupon": null}'''
value_subject = "orders-value"
headers = { source = "web" }
rate = 60
count = 300
"#;

const CHECKOUT: &str = r#"
topic = [{ name = "orders", partitions = 3 }]
producer = [{ name = "checkout", topic = "orders", key = "bike-{int 1 20}", value = '{"qty": {int 1 5}}', rate = 3 }]
consumer = [{ group = "billing", topic = "orders", group_protocol = "consumer", auto_offset_reset = "earliest" }]
"#;

/// A queue with two members that work, one that releases what it gets, and one that hangs.
const MAILERS: &str = r#"
topic = [{ name = "emails", partitions = 1 }]
share_group = [{ name = "mailers", at = { emails = "earliest" } }]
producer = [{ name = "signup", topic = "emails", key = "mail-{n}", value = "{pick welcome|receipt}", rate = 2 }]
share_consumer = [
  { group = "mailers", topic = "emails", members = 2, processing_ms = 2700 },
  { group = "mailers", topic = "emails", behaviour = "release", processing_ms = 3500 },
  { group = "mailers", topic = "emails", behaviour = "hang" },
]
"#;

#[test]
#[ignore = "overwrites screenshots/start.png: make screenshots runs it"]
fn start_page() {
    let mut live = open_cluster();
    state_of(&mut live).go_to(ViewKey::Start);
    take_screenshot(&mut live, "start", ThemeChoice::Dark);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/reader.png: make screenshots runs it"]
fn record_in_the_reader() {
    let mut live = open_cluster();
    let schema = format!("[[schema]]\nsubject = 'orders-value'\ntext = '''{ORDER_SCHEMA}'''");
    apply(&live, &(schema + AVRO_ORDERS));
    wait_for_records(&mut live, "orders", 300);
    state_of(&mut live).open_tab("orders", TopicTab::Records);
    let window = &mut live.window;
    settle_on_text(window, "value: Avro, orders-value v1");
    window.get_by_label("Filter records").focus();
    window.step();
    let filter = r#"value.total > 100 && value.customer.city == "Oslo""#;
    window.get_by_label("Filter records").type_text(filter);
    window.step();
    window.key_press(egui::Key::Enter);
    settle_on_text(window, "matches · all 300 scanned");
    let row = window.get_all_by_label_contains(", o-10").nth(2);
    row.unwrap().click_accesskit();
    live.wait_for_text("decimal(9,2)");

    state_of(&mut live).location.shows_reader = true;
    live.wait_for_text(r#""city": "Oslo""#);
    take_screenshot(&mut live, "reader", ThemeChoice::Dark);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/traffic.png: make screenshots runs it"]
fn injected_error() {
    let mut live = open_cluster();
    state_of(&mut live).go_to(ViewKey::Traffic);
    apply(&live, CHECKOUT);
    wait_for_records(&mut live, "orders", 20);
    let rule = InjectionRule::error("NOT_ENOUGH_REPLICAS").api("Produce");
    live.send(Command::Inject(Box::new(rule.times(1))));
    let row = "NOT_ENOUGH_REPLICAS (injected)";
    live.wait_for_text(row);
    // The retry is listed too before the selection stops the list.
    live.run_for(Duration::from_millis(400));
    live.window.get_by_label_contains(row).click_accesskit();
    live.wait_for_text("What the client did next");
    take_screenshot(&mut live, "traffic", ThemeChoice::Dark);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/incident.png: make screenshots runs it"]
fn an_incident() {
    let mut live = open_cluster();
    let lesson = ALL_LESSONS
        .iter()
        .find(|one| one.title.ends_with("tracking falls behind"));
    state_of(&mut live).begin_lesson(lesson.unwrap());
    live.wait_for_text("Your turn");
    state_of(&mut live).show_next_hint();
    state_of(&mut live).open_group("tracking");
    state_of(&mut live).preferences.timeline_span_s = 60;
    live.run_for(WARM_UP);
    take_screenshot(&mut live, "incident", ThemeChoice::Dark);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/share-group.png: make screenshots runs it"]
fn share_group() {
    let mut live = open_cluster();
    live.window.set_size(SIZES[1]);
    apply(&live, MAILERS);
    wait_for_records(&mut live, "emails", 8);
    state_of(&mut live).open_group("mailers");
    take_screenshot(&mut live, "share-group", ThemeChoice::Dark);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/security.png: make screenshots runs it"]
fn denied_requests() {
    let fixture = crate::security::secured_shop();
    let mut window = harness::open(&fixture, egui::vec2(1280.0, 600.0), true, |state| {
        state.go_to(ViewKey::Security);
        state.preferences.inspector_open = false;
    });
    a_second_later(&mut window);
    save(&mut window, "security");
}

#[test]
#[ignore = "overwrites screenshots/flow.png: make screenshots runs it"]
fn flow() {
    let fixture = crate::flow::fake::shop();
    let mut window = harness::open(&fixture, SIZES[0], true, |state| state.go_to(ViewKey::Flow));
    a_second_later(&mut window);
    save(&mut window, "flow");
}

#[test]
#[ignore = "overwrites screenshots/topic-log.png: make screenshots runs it"]
fn topic_log() {
    let mut stage = running_shop();
    let state = state_of(&mut stage);
    state.open_topic("orders");
    let choices = TopicViewOptions {
        tab: TopicTab::Log,
        ..TopicViewOptions::default()
    };
    state.set_topic_options("orders", choices);
    state.log_to_zoom_in = Some("orders".into());
    state.select(SelectedItem::Partition("orders".into(), PartitionIndex(1)));
    take_screenshot(&mut stage, "topic-log", ThemeChoice::Light);
    stage.close();
}

#[test]
#[ignore = "overwrites screenshots/group.png: make screenshots runs it"]
fn lagging_group() {
    let mut stage = running_shop();
    state_of(&mut stage).open_group("billing");
    take_screenshot(&mut stage, "group", ThemeChoice::Light);
    stage.close();
}

#[test]
#[ignore = "overwrites screenshots/cluster.png: make screenshots runs it"]
fn killed_broker() {
    let mut stage = running_shop();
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
    live.window.set_size(SIZES[1]);
    take_screenshot(&mut live, "experiment", ThemeChoice::Dark);
    live.close();
}

fn state_of(stage: &mut LiveWindow) -> &mut UiState {
    stage.window.state_mut().state_mut()
}

/// Starts three brokers on Kafka's usual port.
fn open_cluster() -> LiveWindow {
    let mut live = LiveWindow::on(ClusterConfig {
        port: 9092,
        ..ClusterConfig::default()
    });
    live.wait_until("three brokers", |snapshot| {
        snapshot.brokers.iter().all(|one| one.is_in_use())
    });
    live
}

fn apply(live: &LiveWindow, start_file: &str) {
    let from = StartFrom::Text {
        name: "shop".into(),
        text: start_file.into(),
    };
    live.send(Command::ApplyStart { from });
}

fn wait_for_records(live: &mut LiveWindow, topic: &str, count: i64) {
    live.wait_until("the records", |snapshot| {
        let partitions = snapshot
            .topic(topic)
            .into_iter()
            .flat_map(|one| &one.partitions);
        partitions.map(|one| one.high_watermark.0).sum::<i64>() >= count
    });
}

/// Shows the Cluster view of a shop that has run for [`WARM_UP`].
fn running_shop() -> LiveWindow {
    let mut live = open_cluster();
    open_shop(&mut live);
    state_of(&mut live).go_to(ViewKey::Cluster);
    live.run_for(WARM_UP);
    live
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
    save(&mut stage.window, name);
}

fn save(window: &mut Window, name: &str) {
    let path = screenshot_path(name);
    write(&window.render().unwrap().into(), &path);
    let bytes = std::fs::metadata(&path).unwrap().len();
    assert!(bytes < MAX_SCREENSHOT_BYTES, "{name}: {bytes} bytes");
    println!("{}: {bytes} bytes", path.display());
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
