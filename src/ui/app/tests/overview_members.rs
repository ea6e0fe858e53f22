//! The cards of a group's members in Overview: their names, their records, and the rebalance that waits for one.

use klar_base::ids::Time;
use klar_model::{AwaitedMember, Command};

use crate::tests::cluster_window::click;
use crate::tests::fixture::{Fixture, NOW_MS, fake_topic};
use crate::tests::groups::{commit, group, member};
use crate::tests::harness::*;
use crate::tests::overview::open_live;

fn waiting_for_busy(waited_ms: i64) -> Fixture {
    Fixture::new(vec![fake_topic("orders", 3, 40, 0.0)]).with_groups(move |now| {
        let busy = member("busy", &["orders"], &[("orders", &[0, 1, 2])]);
        let mut app = group("app", vec![busy, member("newcomer", &["orders"], &[])]);
        commit(now, &mut app, "orders", |_| 5);
        app.state = "PreparingRebalance".into();
        app.since = Time::from_ms(NOW_MS - waited_ms);
        app.awaited = vec![AwaitedMember {
            id: app.members[0].id.clone(),
            session_deadline: Time::from_ms(NOW_MS + 44_000),
            rebalance_deadline: Some(app.since.plus_ms(60_000)),
        }];
        now.groups = vec![app.into()];
    })
}

#[test]
fn a_stalled_rebalance_names_the_member_that_it_waits_for() {
    let fixture = waiting_for_busy(16_000);
    let window = open(&fixture, SIZES[0], true, |state| {
        state.open_overview("orders")
    });
    assert!(shows(&window, "The rebalance of app waits for busy."));
    assert!(shows(&window, "max.poll.interval.ms"));
    assert_eq!(
        screen_text(&window).matches("group waits for it").count(),
        1
    );

    check_themes_and_sizes("overview-awaited", &fixture, |window| {
        state(window).open_overview("orders");
    });
}

#[test]
fn a_record_without_a_key_shows_its_value_in_the_inbox() {
    let mut live = open_live(
        1,
        r#"topic = [{ name = "orders", partitions = 1 }]
        producer = [{ topic = "orders", value = "paid", rate = 100, count = 1 }]
        consumer = [{ group = "billing", topic = "orders", auto_offset_reset = "earliest" }]"#,
    );
    step_until(&mut live.window, "the value above the position", |window| {
        screen_text(window).contains("paid\n0:0")
    });
    live.close();
}

#[test]
fn no_member_shares_its_name_with_a_crashed_one() {
    let mut live = open_live(
        1,
        r#"topic = [{ name = "orders", partitions = 3 }]
        producer = [{ topic = "orders", value = "paid", rate = 5 }]
        consumer = [{ group = "billing", topic = "orders", session_timeout_ms = 6000 }]"#,
    );
    live.wait_until("a commit, which keeps the empty group", |now| {
        now.group("billing")
            .is_some_and(|group| !group.offsets.is_empty())
    });
    live.wait_for_text("partitions 0, 1, 2");
    live.send(Command::CrashConsumer { id: 1 });
    live.wait_until("the end of its session", |now| {
        now.group("billing")
            .is_some_and(|group| group.members.is_empty())
    });

    click(&mut live, "Add a member");
    live.wait_for_text("Pause Consumer 2");

    click(&mut live, "Restart Consumer 1");
    live.wait_for_text("Pause Consumer 1");
    live.wait_for_text("Old Consumer 1");
    live.close();
}

#[test]
fn a_member_that_hangs_keeps_its_card_and_the_caption_gives_the_cause() {
    for protocol in ["classic", "consumer"] {
        let mut live = open_live(
            1,
            &format!(
                r#"topic = [{{ name = "orders", partitions = 2 }}]
                producer = [{{ topic = "orders", value = "paid", rate = 5 }}]
                consumer = [{{ group = "billing", topic = "orders", members = 2, group_protocol = "{protocol}" }}]"#
            ),
        );
        live.wait_until("a partition for each member", |now| {
            now.consumers.len() == 2 && now.consumers.iter().all(|own| own.partition_count == 1)
        });
        click(&mut live, "Stop Consumer 1");
        click(&mut live, "Hang");

        // The countdown passes, but this stays for as long as the member hangs.
        live.wait_for_text(
            "Consumer 1 hangs, so it left billing. All partitions are with other members now.",
        );
        assert!(shows(&live.window, "10 s here, 5 min by Kafka's default"));
        assert!(shows(&live.window, "left the group"));

        click(&mut live, "Resume Consumer 1");
        live.wait_until("its return", |now| {
            now.consumer(1).is_some_and(|own| own.partition_count == 1)
        });
        live.close();
    }
}
