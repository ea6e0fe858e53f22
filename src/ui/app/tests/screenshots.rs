//! The screenshots for the docs, one test for each. All show a running cluster. The clients in Activity, Flow and Security are
//! Python processes, which need `confluent-kafka`.
//!
//! `make screenshots` writes them to `screenshots/`. No two runs are alike, so nothing compares them.

mod animations;

use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::time::Duration;

use egui_kittest::kittest::Queryable as _;
use image::DynamicImage;
use image::codecs::png::{CompressionType, FilterType, PngEncoder};
use klar_base::ids::PartitionIndex;
use klar_cluster::ClusterConfig;
use klar_model::*;
use klar_query::scenes;
use klar_source::SnapshotSource as _;
use klar_testing::ServerProcess;
use klar_widgets::topic_diagram::ZoomRequest;

use crate::context::state::{SelectedItem, ThemeChoice, TopicTab, UiState, ViewKey};
use crate::features::lessons::state::{ALL_LESSONS, begin_lesson};
use crate::features::overview::request_zoom;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{SIZES, Window, settle_on_text};
use crate::tests::images::{save_story, step_through_a_failover};
use crate::tests::incidents::show_next_hint;
use crate::tests::record_browser::shop::ORDER_SCHEMA;
use crate::tests::values::create_topic;

/// How long the shop runs before a screenshot, which is the span that charts show.
const WARM_UP: Duration = Duration::from_secs(60);
/// How long the window shows a view before its screenshot.
const SETTLE_TIME: Duration = Duration::from_secs(6);
/// The window's size for a view with few rows.
const LOW_SIZE: egui::Vec2 = egui::vec2(1280.0, 600.0);
const MAX_SCREENSHOT_BYTES: u64 = 300_000;
const MAX_ANIMATION_BYTES: u64 = 2_000_000;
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

const TRANSFERS: &str = r#"
topic = [{ name = "payments", partitions = 1 }]
consumer = [
  { group = "ledger", topic = "payments", auto_offset_reset = "earliest", isolation_level = "read_committed" },
]

[[producer]]
name = "pay"
topic = "payments"
key = "{cycle tom|mia|sam}"
value = "{int 5 90}"
rate = 1
count = 16
transactional_id = "pay"
commit_after_ms = 3500
abort_one_in = 3
"#;

const OPEN_REFUND: &str = r#"
topic = [{ name = "payments", partitions = 1 }]
producer = [{ name = "refund", topic = "payments", key = "kim", value = "-{int 5 90}", rate = 2, count = 4, transactional_id = "refund" }]
"#;

const SHOP_TOPICS: &str = r#"
topic = [{ name = "orders", partitions = 3 }, { name = "payments", partitions = 3 }, { name = "shipments" }]
"#;

/// The mailer misspells its topic.
const SHOP_SERVICES: [[&str; 3]; 6] = [
    ["checkout", "", "orders"],
    ["billing", "orders", "payments"],
    ["analytics", "orders", ""],
    ["shipping", "payments", "shipments"],
    ["tracking", "shipments", ""],
    ["mailer", "shipment", ""],
];

const LOGIN_SETTINGS: [(&str, &str); 3] = [
    (
        "listeners",
        "PLAINTEXT://127.0.0.1:9092,LOGIN://127.0.0.1:9192",
    ),
    (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
    ),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
];

const SECURED_SHOP: &str = r#"
topic = [{ name = "orders" }, { name = "payments" }]
user = [{ name = "alice", password = "alice-secret" }, { name = "bob", password = "bob-secret" }]
acl = [
  { principal = "User:alice", operations = ["Write"], topic = "*" },
  { principal = "User:bob", operations = ["Read"], topic = "orders" },
  { principal = "User:*", operations = ["Write"], topic = "pay", prefixed = true, deny = true },
]
"#;

#[test]
#[ignore = "overwrites screenshots/transactions.png: make screenshots runs it"]
fn transactions() {
    let mut live = open_cluster();
    live.window.set_size(LOW_SIZE);
    apply(&live, TRANSFERS);
    wait_for_records(&mut live, "payments", 20);
    apply(&live, OPEN_REFUND);
    wait_for_records(&mut live, "payments", 24);

    state_of(&mut live).preferences.inspector_open = false;
    show_log(&mut live, "payments");
    live.run_for(Duration::from_secs(3));
    take_screenshot(&mut live, "transactions", ThemeChoice::Light);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/reader.png: make screenshots runs it"]
fn record_in_the_reader() {
    let mut live = open_avro_orders();
    let window = &mut live.window;
    window.get_by_label("Filter records").focus();
    window.step();
    let filter = r#"value.total > 100 && value.customer.city == "Oslo""#;
    window.get_by_label("Filter records").type_text(filter);
    window.step();
    window.key_press(egui::Key::Enter);
    settle_on_text(window, "matches · all 300 scanned");
    let row = window.get_all_by_label_contains(", o-10").nth(2);
    row.unwrap().click_accesskit();
    live.wait_for_text("Text of the record");

    state_of(&mut live).location.is_reader_wide = true;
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
    begin_lesson(state_of(&mut live), lesson.unwrap());
    live.wait_for_text("Your turn");
    show_next_hint(state_of(&mut live));
    state_of(&mut live).open_group("tracking");
    warm_up(&mut live);
    live.click("Open the application tracking");
    live.window.remove_cursor();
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
    let settings = LOGIN_SETTINGS.map(|(name, value)| (name.into(), value.into()));
    let mut live = open_cluster_with(settings.into());
    live.window.set_size(LOW_SIZE);
    apply(&live, SECURED_SHOP);
    live.wait_until("the topics", |snapshot| {
        snapshot.topic("payments").is_some()
    });
    live.run_for(SETTLE_TIME);

    let snapshot = live.source.latest();
    let login = snapshot
        .listeners
        .iter()
        .find(|listener| listener.name == "LOGIN");
    let port = login.unwrap().ports[0].opened;
    let services = [
        ("alice", ["checkout", "", "orders"]),
        ("alice", ["refunds", "", "payments"]),
        ("bob", ["importer", "", "orders"]),
        ("bob", ["reports", "orders", ""]),
    ];
    let services = services.map(|(user, service)| {
        let settings = format!(
            "bootstrap.servers=127.0.0.1:{port} security.protocol=SASL_PLAINTEXT \
             sasl.mechanism=SCRAM-SHA-256 sasl.username={user} sasl.password={user}-secret"
        );
        start_service(service, &settings)
    });
    wait_for_records(&mut live, "orders", 50);

    state_of(&mut live).go_to(ViewKey::Security);
    state_of(&mut live).preferences.inspector_open = false;
    take_screenshot(&mut live, "security", ThemeChoice::Dark);
    drop(services);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/activity.png: make screenshots runs it"]
fn crash_in_activity() {
    let mut live = open_cluster();
    for topic in ["orders", "payments", "products", "shipments"] {
        live.send(create_topic(topic, 1, 3, &[]));
        live.wait_until("the topic", |snapshot| snapshot.topic(topic).is_some());
    }
    state_of(&mut live).go_to(ViewKey::Activity);

    let bootstrap = live.source.latest().bootstrap.clone();
    let shipping = start_service(
        ["shipping", "payments", "shipments"],
        &format!("bootstrap.servers={bootstrap}"),
    );
    let programs = ["billing", "web"].map(|name| {
        let mut python = std::process::Command::new("python3");
        python.args(["-c", include_str!("screenshot_crash.py"), name, &bootstrap]);
        ServerProcess::new(python.spawn().expect("python3 is installed"))
    });

    let hint = "billing ended after it was sent offset 3";
    live.wait_for_text(hint);
    live.window.get_by_label_contains(hint).click_accesskit();
    take_screenshot(&mut live, "activity", ThemeChoice::Dark);
    drop((shipping, programs));
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/flow.png: make screenshots runs it"]
fn flow() {
    let mut live = open_cluster();
    apply(&live, SHOP_TOPICS);
    live.wait_until("the topics", |snapshot| {
        snapshot.topic("shipments").is_some()
    });
    let settings = format!("bootstrap.servers={}", live.source.latest().bootstrap);
    let services = SHOP_SERVICES.map(|service| start_service(service, &settings));
    wait_for_records(&mut live, "shipments", 1);

    warm_up(&mut live);
    state_of(&mut live).go_to(ViewKey::Flow);
    take_screenshot(&mut live, "flow", ThemeChoice::Dark);
    drop(services);
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/topic-log.png: make screenshots runs it"]
fn topic_log() {
    let mut stage = running_shop();
    show_log(&mut stage, "orders");
    state_of(&mut stage).select(SelectedItem::Partition("orders".into(), PartitionIndex(1)));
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
#[ignore = "overwrites screenshots/presenter.png: make screenshots runs it"]
fn presenter_mode() {
    let mut live = open_cluster();
    live.window.set_size(SIZES[1]);
    state_of(&mut live).preferences.theme = ThemeChoice::Dark;
    crate::tests::start::try_it(&mut live, "orders");
    live.wait_until("records in every row", |now| {
        now.consumers.iter().any(|own| own.records >= 10)
    });
    live.window.key_press(egui::Key::F5);
    live.run_for(SETTLE_TIME);
    live.window.key_press(egui::Key::P);
    live.run_for(Duration::from_secs(1));
    live.window.get_by_label("Key to send").type_text("alice");
    live.run_for(SETTLE_TIME);
    live.window.key_press(egui::Key::Enter);
    live.wait_for_text("-0@");
    save(&mut live.window, "presenter");
    live.close();
}

#[test]
#[ignore = "overwrites screenshots/split.png: make screenshots runs it"]
fn network_split() {
    let mut live = ClusterWindow::open(3);
    state_of(&mut live).preferences.theme = ThemeChoice::Dark;
    let broker = crate::tests::racks_and_splits::present_demo(&mut live);
    live.run_for(SETTLE_TIME);
    live.send(Command::IsolateBroker { broker });
    live.wait_for_text("still thinks it leads, will drop");
    live.run_for(Duration::from_secs(1));
    save(&mut live.window, "split");
    live.close();
}

/// This one is saved through the window's own dialog.
#[test]
#[ignore = "overwrites screenshots/failover.gif: make screenshots runs it"]
fn failover_animation() {
    let mut live = running_demo();
    live.run_for(SETTLE_TIME);
    step_through_a_failover(&mut live);
    live.run_for(Duration::from_secs(2));

    let dir = tempfile::tempdir().unwrap();
    let saved = dir.path().join("failover.gif");
    save_story(&mut live, &saved);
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
    let mut live = crate::tests::stage::at_first_answer("Partitions");
    live.window.set_size(SIZES[1]);
    take_screenshot(&mut live, "experiment", ThemeChoice::Dark);
    live.close();
}

fn state_of(stage: &mut ClusterWindow) -> &mut UiState {
    stage.window.state_mut().state_mut()
}

/// Starts three brokers on Kafka's usual port.
fn open_cluster() -> ClusterWindow {
    open_cluster_with(Vec::new())
}

fn open_cluster_with(settings: Vec<(String, String)>) -> ClusterWindow {
    let mut live = ClusterWindow::on(ClusterConfig {
        port: 9092,
        settings,
        ..ClusterConfig::temporary()
    });
    live.wait_until("three brokers", |snapshot| {
        snapshot.brokers.iter().all(|one| one.is_in_use())
    });
    live
}

/// Shows the table of 300 orders with an Avro schema.
fn open_avro_orders() -> ClusterWindow {
    let mut live = open_cluster();
    let schema = format!("[[schema]]\nsubject = 'orders-value'\ntext = '''{ORDER_SCHEMA}'''");
    apply(&live, &(schema + AVRO_ORDERS));
    wait_for_records(&mut live, "orders", 300);
    state_of(&mut live).open_tab("orders", TopicTab::Records);
    settle_on_text(&mut live.window, "value: Avro, orders-value v1");
    live
}

fn apply(live: &ClusterWindow, start_file: &str) {
    let from = StartFrom::Text {
        name: "shop".into(),
        text: start_file.into(),
    };
    live.send(Command::ApplyStart { from });
}

fn wait_for_records(live: &mut ClusterWindow, topic: &str, count: i64) {
    live.wait_until("the records", |snapshot| {
        let partitions = snapshot
            .topic(topic)
            .into_iter()
            .flat_map(|one| &one.partitions);
        partitions.map(|one| one.high_watermark.0).sum::<i64>() >= count
    });
}

/// Starts a Python process, given its name, the topic that it reads and the topic that it writes.
fn start_service(service: [&str; 3], settings: &str) -> ServerProcess {
    let mut python = std::process::Command::new("python3");
    python.args(["-c", include_str!("screenshot_service.py")]);
    python.args(service).args(settings.split(' '));
    ServerProcess::new(python.spawn().expect("python3 is installed"))
}

fn show_log(live: &mut ClusterWindow, topic: &str) {
    let state = state_of(live);
    state.open_tab(topic, TopicTab::WholeLog);
    request_zoom(state, ZoomRequest::Cells);
}

fn warm_up(live: &mut ClusterWindow) {
    state_of(live).preferences.chart_span_s = 60;
    live.run_for(WARM_UP);
}

/// Shows the connected cars in Overview.
fn running_demo() -> ClusterWindow {
    let mut live = open_cluster();
    let state = state_of(&mut live);
    state.preferences.theme = ThemeChoice::Dark;
    state.open_created_topic(scenes::SCENES[0].first_topic.into());
    live.send(scenes::SCENES[0].apply_command());
    live.wait_until("full rows", |snapshot| {
        let topic = snapshot.topics.iter().find(|topic| !topic.internal);
        topic.is_some_and(|topic| topic.partitions.iter().all(|p| p.high_watermark.0 > 20))
    });
    live
}

/// Opens a shop, and runs it for [`WARM_UP`].
fn running_shop() -> ClusterWindow {
    let mut live = open_cluster();
    open_shop(&mut live);
    warm_up(&mut live);
    live
}

/// Creates two topics, their producers, and two groups that read them, one of which cannot keep up.
fn open_shop(stage: &mut ClusterWindow) {
    for (name, partitions) in [("orders", 3), ("payments", 2)] {
        stage.send(create_topic(
            name,
            partitions,
            3,
            &[("min.insync.replicas", "2")],
        ));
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
        stage.send(Command::write_raw(ProducerPlan {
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
        stage.send(
            StartConsumersRequest::new(consumer_plan(group, topic, rate), members).into_command(),
        );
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

fn take_screenshot(stage: &mut ClusterWindow, name: &str, theme: ThemeChoice) {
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
