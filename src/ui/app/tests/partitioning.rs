//! The dialog that previews another partitioning, on a real broker and on fake snapshots.

use egui_kittest::kittest::Queryable as _;
use klar_base::ids::KeyHash;
use klar_model::{
    Command, DetailLevel, LargeKey, PartitionSpread, PartitioningPreview, PartitioningRequest,
    PartitioningSentences, ProduceOne,
};

use crate::context::state::{DialogKind, SelectedItem};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{SIZES, is_disabled, open};
use crate::tests::key_placement::run;
use crate::tests::values::create_topic;

/// The fixture's preview: 62,000 records spread evenly, and one key with 38,000.
pub fn preview_of(request: &PartitioningRequest) -> PartitioningPreview {
    let spread = |count: usize| {
        let mut records = vec![62_000 / count as u64; count];
        records[count / 2] += 38_000;
        let large = LargeKey {
            name: "bigshop".into(),
            records: 38_000,
            partitions: vec![(count / 2, 38_000)],
        };
        PartitionSpread {
            records,
            unhashed_records: 0,
            keys: 1_840,
            largest_keys: vec![large],
        }
    };

    PartitioningPreview {
        topic: request.sample.topic.clone(),
        records: 100_000,
        now: spread(3),
        then: Some(spread(request.partitions as usize)),
        producers_hash: Some(KeyHash::Crc32),
        is_producers_hash_certain: true,
        sentences: PartitioningSentences {
            sample: "From its newest 100,000 records, with 1,840 keys.".into(),
            spread: "The busiest partition still gets 54 %, because the key bigshop alone has 38 %. Try another key.".into(),
            movement: "75 % of the keys would move. Their new records may be read before their old ones.".into(),
            ..PartitioningSentences::default()
        },
        ..PartitioningPreview::default()
    }
}

/// Opens the dialog on 50 records placed by CRC-32, of which 20 have the key `bigshop`. Each has its own `id`.
fn with_orders(partitions: i32) -> ClusterWindow {
    let mut live = ClusterWindow::running(1);
    run(&mut live, [create_topic("orders", partitions, 1, &[])]);

    let records = (0..50).map(|number| {
        let key = if number < 20 {
            "bigshop".to_owned()
        } else {
            format!("c-{number}")
        };
        let record = ProduceOne {
            topic: "orders".into(),
            key: Some(key.into_bytes()),
            value: Some(format!(r#"{{"id": {number}}}"#).into_bytes()),
            ..ProduceOne::default()
        };
        let choice = klar_model::WriteChoice {
            partition_by: klar_model::KeyHashChoice::Hash(KeyHash::Crc32),
            ..klar_model::WriteChoice::raw()
        };
        Command::write(klar_model::WriteRequest {
            choice,
            ..record.into()
        })
    });
    run(&mut live, records);

    live.window.state_mut().state_mut().dialog = Some(DialogKind::AddPartitions("orders".into()));
    live.wait_for_text("From all its 50 records, with 31 keys.");
    live.window.run_steps(5);
    live
}

fn press(live: &mut ClusterWindow, label: &str) {
    live.wait_for_text(label);
    live.window.get_by_label(label).click_accesskit();
    live.window.run_steps(5);
}

#[test]
fn the_preview_follows_the_count_and_the_key_and_then_adds_partitions() {
    let mut live = with_orders(3);
    let hash = live.window.get_by_label("Hash to try").value();
    assert_eq!(hash.as_deref(), Some("CRC-32, as its producers use"));

    press(&mut live, "One partition more");
    live.wait_for_text("With 5: ");
    live.wait_for_text("because the key bigshop alone has 40 %");
    live.wait_for_text("of the keys would move.");

    press(&mut live, "Key to try");
    press(&mut live, "value.id");
    egui::Popup::close_all(&live.window.ctx);
    live.wait_for_text("They would be in order by value.id");

    press(&mut live, "Add 2 partitions");
    live.wait_until("five partitions", |now| {
        now.topic("orders")
            .is_some_and(|topic| topic.partitions.len() == 5)
    });
    live.close();
}

#[test]
fn one_partition_shows_no_hash_so_the_user_chooses() {
    let mut live = with_orders(1);
    live.wait_for_text("The producers' hash is unknown. orders has one partition.");
    assert!(live.window.query_by_label_contains("With 2: ").is_none());

    press(&mut live, "sarama: FNV-1a");
    live.wait_for_text("With 2: ");
    live.wait_for_text("These figures assume that the producers use FNV-1a.");
    live.close();
}

#[test]
fn the_palette_opens_it_on_a_locked_cluster_which_cannot_add() {
    let fixture = crate::tests::remote::scenario::shop(DetailLevel::Sizes);
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.select(SelectedItem::Topic("orders".into()));
        state.dialog = Some(DialogKind::Palette);
    });
    window.event(egui::Event::Text("Try another part".into()));
    window.run();
    window.key_press(egui::Key::Enter);
    window.run();

    window.get_by_label_contains("of the keys would move.");
    assert!(is_disabled(&window, "Add 1 partition"));
    assert_eq!(fixture.commands(), []);
}
