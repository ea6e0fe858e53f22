//! How Flow uses its space: what is legible without scrolling, and the problems of a diagram that scrolls.

use super::*;
use crate::groups::retry_record;
use crate::harness::save_and_check;
use crate::legibility::elided_within;

/// The topics that a service reads and writes, by their numbers.
type Service = (Vec<usize>, Vec<usize>);

fn topic_name(nth: usize) -> String {
    let noun = ["orders", "payments", "stock", "mails"][nth % 4];
    format!("{noun}{nth}.created.v1")
}

fn of(count: usize, service: fn(usize) -> Service) -> Vec<Service> {
    (0..count).map(service).collect()
}

/// The first `stuck` services are stuck on their first topic.
fn system_of(topics: usize, services: Vec<Service>, stuck: usize) -> Fixture {
    let names: Vec<String> = (0..topics).map(topic_name).collect();
    let topics: Vec<_> = names.iter().map(|name| (name.as_str(), 900, 5.0)).collect();
    let names = names.clone();
    fake::system(&topics, move |snapshot| {
        for (nth, (reads, writes)) in services.iter().enumerate() {
            let (name, lag) = (format!("service-{nth:02}"), i64::from(nth < stuck) * 562);
            let reads: Vec<_> = reads.iter().map(|at| (names[*at].as_str(), lag)).collect();
            let writes: Vec<_> = writes.iter().map(|at| (names[*at].as_str(), 5)).collect();
            fake::add_service(snapshot, &name, &reads, &writes);
            if nth < stuck {
                retry_record(snapshot, (name.as_str(), reads[0].0, 2), 811);
            }
        }
    })
}

#[test]
fn flow_shows_25_nodes_of_any_shape_without_scrolling() {
    for (shape, topics, services) in [
        ("chain", 13, of(12, |n| (vec![n], vec![n + 1]))),
        ("fan-out", 1, of(24, |_| (vec![0], vec![]))),
        (
            "fan-in",
            23,
            of(2, |n| ((11 * n..11 * n + 12).collect(), vec![])),
        ),
        ("pipelines", 17, of(8, |n| (vec![2 * n], vec![2 * n + 1]))),
        (
            "cycles",
            13,
            of(12, |n| (vec![n], vec![n / 3 * 3 + (n + 1) % 3])),
        ),
        ("lone-topics", 24, of(1, |_| (vec![0], vec![]))),
    ] {
        let fixture = system_of(topics, services, 1);
        for (size, dark) in SIZES.into_iter().zip([true, false, true]) {
            let mut window = open(&fixture, size, dark, |state| state.go_to(ViewKey::Flow));
            save_and_check(&mut window, &format!("flow-{shape}"), dark, size);

            assert!(window.query_by_label("Fit").is_none(), "{shape} in {size}");
            assert_eq!(nodes(&window).len(), 25, "{shape} in {size}");
            for (name, rect) in nodes(&window) {
                assert_eq!(texts_within(&window, rect).len().min(2), 2, "{name}");
                let elided = elided_within(&window, rect);
                assert!(elided.is_empty(), "{shape} in {size}: {elided:?}");
            }
        }
    }
}

#[test]
fn flow_shows_a_problem_first_and_at_the_edge_once_it_is_scrolled_away() {
    let services = (0..40).map(|n| (vec![39 - n], vec![])).collect();
    let mut window = open_flow(&system_of(40, services, 1), SIZES[2]);
    let is_drawn = |window: &Window| {
        (nodes(window).iter()).any(|(name, _)| name.starts_with("Application service-00."))
    };
    assert!(is_drawn(&window));

    state(&mut window).select(SelectedItem::Application("group:service-39".into()));
    a_second_later(&mut window);
    assert!(!is_drawn(&window));
    save_and_check(&mut window, "flow-hidden-problem", true, SIZES[2]);

    window.get_by_label_contains("↑ service-00").click();
    a_second_later(&mut window);
    assert!(is_drawn(&window));
    assert!(window.query_by_label_contains("↑ service-00").is_none());

    window.get_by_label("Fit").click();
    window.run();
    assert_eq!(nodes(&window).len(), 80);
}
