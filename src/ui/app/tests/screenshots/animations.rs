//! The README's animations of Overview, filmed in real time.
//!
//! Painting a frame takes longer than showing it, so the frames are kept as shapes and painted at the end.

use std::fs::File;
use std::io::BufWriter;
use std::time::{Duration, Instant};

use egui::epaint::{ClippedShape, ImageDelta};
use egui::{TextureId, TextureOptions, TexturesDelta};
use egui_kittest::kittest::Queryable as _;
use klar_source::SnapshotSource as _;
use klar_widgets::topic_diagram::{MotionMode, set_motion_mode};

use super::{MAX_ANIMATION_BYTES, open_cluster, screenshot_path, state_of, wait_for_records};
use crate::shell::image_export::{GifWriter, MeshRasterizer};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::shows;
use crate::tests::held_record::{choose_setting, send_slowly, type_record};

const FRAME_MS: u16 = 50;
const MAX_FILMED_STEPS: usize = 8;
/// Git hosts shrink a README's images below this size anyway, and at 1280×720 the file would have 3 MB.
const README_SIZE: egui::Vec2 = egui::vec2(960.0, 560.0);
const PAYMENTS: &str = "com.acme.shop.payments.payment-authorized.v1";

/// A record with acks=1 is acknowledged while its copies are held. Its leader is killed, and it is lost.
#[test]
#[ignore = "overwrites screenshots/overview.gif: make screenshots runs it"]
fn lost_record_in_overview() {
    let mut live = open_cluster();
    live.window.set_size(README_SIZE);
    crate::tests::start::try_it(&mut live, "orders");
    live.window.key_press(egui::Key::F5);
    choose_setting(&mut live, "acks=1");
    type_record(&mut live);
    live.window.remove_cursor();

    // The partitions fill meanwhile.
    film(&mut live, 16);
    let mut frames = film(&mut live, 3);
    send_slowly(&mut live);
    frames.extend(film(&mut live, 2));
    film_steps_until(&mut live, &mut frames, "✓ acknowledged");

    let held = live.source.latest().held_record.clone().unwrap();
    let kill = format!("Kill broker {}", held.latest().leader.unwrap());
    let button = live.window.get_by_label(&kill).rect();
    live.window.hover_at(button.center());
    frames.extend(film(&mut live, 2));
    live.window.get_by_label(&kill).click();
    frames.extend(film(&mut live, 1));
    live.window.remove_cursor();
    frames.extend(film(&mut live, 2));

    film_steps_until(&mut live, &mut frames, "and is lost");
    frames.extend(film(&mut live, 3));
    save(live, frames, "overview");
}

/// Presses `PageDown` and films each step, until the window shows this text.
fn film_steps_until(live: &mut ClusterWindow, frames: &mut Vec<Vec<ClippedShape>>, text: &str) {
    for _ in 0..MAX_FILMED_STEPS {
        if shows(&live.window, text) {
            return;
        }
        live.window.key_press(egui::Key::PageDown);
        frames.extend(film(live, 3));
    }
    panic!("no step shows {text}");
}

/// The Avro payments of `tests/sample/shop.py`, which are written in transactions.
#[test]
#[ignore = "overwrites screenshots/service.gif: make screenshots runs it"]
fn topic_of_a_service() {
    let mut live = open_cluster();
    let registry = live.cluster.start_registry().unwrap();
    let mut python = std::process::Command::new("python3");
    python.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/sample/shop.py"
    ));
    python.args([&live.source.latest().bootstrap, "90", &registry]);
    let mut shop = python.spawn().expect("python3 is installed");

    for count in [1, 30, 60, 90] {
        wait_for_records(&mut live, PAYMENTS, count);
    }
    state_of(&mut live).open_overview(PAYMENTS);
    film(&mut live, 6);
    let frames = film(&mut live, 6);

    // It ends by itself, together with the processes of its services.
    assert!(shop.wait().unwrap().success());
    save(live, frames, "service");
}

/// Runs the window on the wall clock, and returns its frames.
fn film(live: &mut ClusterWindow, seconds: u32) -> Vec<Vec<ClippedShape>> {
    set_motion_mode(&live.window.ctx, MotionMode::Full);
    let start = Instant::now();
    let start_s = live.window.ctx.input(|input| input.time);
    let frame_time = Duration::from_millis(FRAME_MS.into());

    let frames = (1..=seconds * 1_000 / u32::from(FRAME_MS)).map(|frame| {
        std::thread::sleep((frame_time * frame).saturating_sub(start.elapsed()));
        live.window.input_mut().time = Some(start_s + start.elapsed().as_secs_f64());
        live.window.step();
        live.window.output().shapes.clone()
    });
    frames.collect()
}

fn save(live: ClusterWindow, frames: Vec<Vec<ClippedShape>>, name: &str) {
    // The font atlas only grows, so its last state has the letters of every frame.
    let ctx = live.window.ctx.clone();
    let atlas = ImageDelta::full(ctx.fonts(|fonts| fonts.image()), TextureOptions::LINEAR);
    let mut textures = TexturesDelta::default();
    textures.push(TextureId::default(), atlas);
    let mut rasterizer = MeshRasterizer::default();
    rasterizer.update_textures(&mut textures);
    live.close();

    let path = screenshot_path(name).with_extension("gif");
    let file = BufWriter::new(File::create(&path).unwrap());
    let scale = ctx.pixels_per_point();
    let size = (ctx.content_rect().size() * scale).round();
    let mut gif = GifWriter::new(file, [size.x as u16, size.y as u16]).unwrap();
    for shapes in frames {
        let image = rasterizer.paint(&ctx, shapes, scale);
        gif.add_frame(image, FRAME_MS).unwrap();
    }
    gif.finish().unwrap();

    let bytes = std::fs::metadata(&path).unwrap().len();
    assert!(bytes < MAX_ANIMATION_BYTES, "{name}: {bytes} bytes");
    println!("{}: {bytes} bytes", path.display());
}
