//! Three small pictures of what never changes by itself: log lanes, the cards of three brokers, the timeline.
//!
//! Each is compared with its file in `tests/window/looks/`. Where they differ, the new one is written to `target/pictures/`;
//! if it is as it should be, `make looks` keeps it.

use std::path::{Path, PathBuf};

use egui::{Rect, Vec2, pos2, vec2};
use egui_kittest::kittest::Queryable;
use image::{DynamicImage, GenericImageView as _};
use klar_app::state::Selection;

use crate::rig::{SIZES, Window, file, open};
use crate::three_brokers::{log_of, shop};

/// Set by `make looks`: pictures are kept instead of compared.
const WRITE: &str = "KLAR_WRITE_LOOKS";
/// Processors round differently: so much of a colour channel is no difference.
const SAME_COLOUR: u8 = 24;
/// So many pixels may differ by more: fewer than a letter has.
const PIXELS: usize = 6;

#[test]
fn log_lanes_look_as_they_did() {
    let mut window = small(false);
    log_of(&mut window, "orders", Selection::Nothing);
    let lanes = window.get_by_label_contains("Log lanes of orders, ").rect();
    let part = vec2(420.0, 170.0);
    looks_as_kept(&mut window, "lanes", Rect::from_min_size(lanes.min, part));
}

#[test]
fn three_brokers_look_as_they_did() {
    let mut window = small(true);
    crate::cluster::show(&mut window);
    window.key_press(egui::Key::Slash);
    window.run();
    window.get_by_label("Filter by topic").type_text("orders");
    a_few_frames(&mut window);
    let heads = window.query_all_by_label_contains(" in the cluster: ");
    let rows = window.query_all_by_label_contains("orders-1 on broker ");
    let shown = heads.chain(rows).map(|one| one.rect());
    let shown = shown.reduce(Rect::union).unwrap();
    looks_as_kept(&mut window, "brokers", shown);
}

#[test]
fn the_timeline_looks_as_it_did() {
    let mut window = small(true);
    window.state_mut().state_mut().remembered.timeline_span_s = 60;
    a_few_frames(&mut window);
    let timeline = window.get_by_label_contains("Timeline: ").rect();
    let from = pos2(timeline.right() - 420.0, timeline.top());
    looks_as_kept(
        &mut window,
        "timeline",
        Rect::from_min_max(from, timeline.max),
    );
}

/// Three brokers, of which one was killed, in the smallest window.
fn small(dark: bool) -> Window {
    open(&shop(), SIZES[2], dark, |_| {})
}

fn a_few_frames(window: &mut Window) {
    for _ in 0..4 {
        window.step();
    }
}

fn looks_as_kept(window: &mut Window, name: &str, part: Rect) {
    let whole = DynamicImage::from(window.render().unwrap());
    let [x, y, width, height] =
        [part.left(), part.top(), part.width(), part.height()].map(|points| points.round() as u32);
    let seen = whole.crop_imm(x, y, width, height);
    let kept = kept(name);
    if std::env::var_os(WRITE).is_some() {
        crate::pictures::write(&seen, &kept);
        return;
    }
    let differing = image::open(&kept).map(|kept| differing(&seen, &kept));
    if !differing.as_ref().is_ok_and(|pixels| *pixels <= PIXELS) {
        let new = file(
            &format!("looks-{name}"),
            false,
            Vec2::new(part.width(), part.height()),
        );
        crate::pictures::write(&seen, &new);
        panic!(
            "{} looks different ({differing:?} pixels): compare it with {}. `make looks` keeps the new one.",
            kept.display(),
            new.display()
        );
    }
}

/// Pixels that are not the same; all of them where the sizes differ.
fn differing(seen: &DynamicImage, kept: &DynamicImage) -> usize {
    if seen.dimensions() != kept.dimensions() {
        return seen.pixels().count();
    }
    let (seen, kept) = (seen.to_rgb8(), kept.to_rgb8());
    let pairs = seen.pixels().zip(kept.pixels());
    let differs = |(a, b): &(&image::Rgb<u8>, &image::Rgb<u8>)| {
        let mut channels = a.0.iter().zip(b.0);
        channels.any(|(a, b)| a.abs_diff(b) > SAME_COLOUR)
    };
    pairs.filter(differs).count()
}

fn kept(name: &str) -> PathBuf {
    let root = std::env::var_os("CARGO_MANIFEST_DIR");
    let root = root.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    Path::new(&root).join(format!("tests/looks/{name}.png"))
}
