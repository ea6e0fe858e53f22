//! Tests of a window on an idle real cluster: the brokers' constant requests to each other cause no frame, while real
//! changes are drawn at once.
//!
//! The window is driven as the desktop would: a frame is drawn only when one is requested.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use egui::{RawInput, Rect, ViewportId};
use klar_app::{App, theme};
use klar_base::ids::BrokerId;
use klar_cluster::control::socket_path;
use klar_cluster::sources::LiveSource;
use klar_cluster::{Cluster, ClusterConfig, ClusterEnd};
use klar_inspect::*;
use klar_source::SnapshotSource as _;

use crate::harness::SIZES;

/// The timeout of every wait; most take a second.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of inter-broker requests in about five idle seconds.
const IDLE_REQUESTS: u64 = 60;

/// A desktop with one window.
struct Desktop {
    cluster: Cluster,
    source: LiveSource,
    dir: tempfile::TempDir,
    ctx: egui::Context,
    app: App,
    /// The delay of each requested repaint.
    repaint_requests: Receiver<Duration>,
    due: Option<Instant>,
    opened: Instant,
    frames: u64,
    /// The pointer event for the next frame.
    pointer: Option<egui::Event>,
}

impl Desktop {
    fn open(brokers: u32) -> Desktop {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::start(ClusterConfig {
            data_dir: Some(dir.path().to_owned()),
            listen: Ipv4Addr::LOCALHOST.into(),
            port: 0,
            brokers: Some(brokers),
            durability: Durability::Os,
            settings: Vec::new(),
            stay_after_crash: true,
        })
        .unwrap();
        let ctx = egui::Context::default();
        theme::install(&ctx);
        let (ask, repaint_requests) = channel();
        ctx.set_request_repaint_callback(move |request| {
            // The receiver is gone once the test is over.
            let _ = ask.send(request.delay);
        });
        let app = App::new(Box::new(LiveSource::new(cluster.link.clone())), None);
        app.repaint_on_updates(&ctx, Duration::ZERO);
        Desktop {
            source: LiveSource::new(cluster.link.clone()),
            cluster,
            dir,
            ctx,
            app,
            repaint_requests,
            due: Some(Instant::now()),
            opened: Instant::now(),
            frames: 0,
            pointer: None,
        }
    }

    fn schedule_frame(&mut self, delay: Duration) {
        if let Some(at) = Instant::now().checked_add(delay) {
            self.due = Some(self.due.map_or(at, |due| due.min(at)));
        }
    }

    /// Draws the frames that are requested during `time`.
    fn run_for(&mut self, time: Duration) {
        let end = Instant::now() + time;
        loop {
            let until = self.due.map_or(end, |due| due.min(end));
            let wait = until.saturating_duration_since(Instant::now());
            if let Ok(delay) = self.repaint_requests.recv_timeout(wait) {
                self.schedule_frame(delay);
            } else if self.due.is_some_and(|due| due <= Instant::now()) {
                self.draw();
            } else {
                return;
            }
        }
    }

    fn draw(&mut self) {
        self.due = None;
        self.frames += 1;
        let input = RawInput {
            screen_rect: Some(Rect::from_min_size(egui::Pos2::ZERO, SIZES[0])),
            time: Some(self.opened.elapsed().as_secs_f64()),
            events: self.pointer.take().into_iter().collect(),
            ..RawInput::default()
        };
        let app = &mut self.app;
        let output = self.ctx.run_ui(input, |ui| app.draw(ui));
        let delay = output.viewport_output[&ViewportId::ROOT].repaint_delay;
        output.drop_without_applying_deltas();
        self.schedule_frame(delay);
    }

    /// Draws the requested frames until the snapshot passes the test.
    fn wait_until(&mut self, what: &str, test: impl Fn(&ClusterSnapshot) -> bool) {
        let begun = Instant::now();
        while !test(&self.source.latest()) {
            assert!(begun.elapsed() < TIMEOUT, "{what} did not happen");
            self.run_for(POLL_INTERVAL);
        }
    }

    /// The number of inter-broker requests so far, as reported to `klar ctl`.
    fn inter_broker_requests(&self) -> u64 {
        let mut stream = UnixStream::connect(socket_path(self.dir.path())).unwrap();
        stream.write_all(b"{\"ask\":\"snapshot\"}\n").unwrap();
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        let told: serde_json::Value = serde_json::from_str(&line).unwrap();
        told["snapshot"]["totals"]["between_brokers"]
            .as_u64()
            .unwrap()
    }

    /// The number of frames drawn while the brokers send each other this many requests.
    fn frames_during_requests(&mut self, requests: u64) -> u64 {
        let (enough, frames) = (self.inter_broker_requests() + requests, self.frames);
        let begun = Instant::now();
        while self.inter_broker_requests() < enough {
            assert!(begun.elapsed() < TIMEOUT, "the brokers do not talk");
            self.run_for(POLL_INTERVAL);
        }
        self.frames - frames
    }

    /// Waits until nothing is drawn any more.
    fn wait_until_idle(&mut self) {
        let begun = Instant::now();
        while self.frames_during_requests(IDLE_REQUESTS) > 0 {
            assert!(begun.elapsed() < TIMEOUT, "there is no rest");
        }
    }

    fn close(self) {
        self.cluster.link.stop("the test is over");
        assert_eq!(self.cluster.wait(), ClusterEnd::Stopped);
    }
}

fn log_end(snapshot: &ClusterSnapshot) -> i64 {
    let topic = snapshot.topics.iter().find(|topic| topic.name == "orders");
    topic.map_or(0, |topic| {
        topic.partitions.iter().map(|p| p.log_end.0).sum()
    })
}

fn in_sync(snapshot: &ClusterSnapshot) -> bool {
    let topic = snapshot.topics.iter().find(|topic| topic.name == "orders");
    topic.is_some_and(|topic| topic.partitions.iter().all(|p| p.isr.len() == 3))
}

#[test]
fn inter_broker_requests_draw_no_frame_but_changes_do() {
    let mut desktop = Desktop::open(3);
    let create = Command::CreateTopic {
        name: "orders".into(),
        partitions: 3,
        replication_factor: 3,
        configs: Vec::new(),
    };
    desktop.wait_until("the cluster", |p| p.controller.is_some());
    desktop.source.send(create).unwrap();
    desktop.wait_until("the topic", in_sync);
    desktop.wait_until_idle();
    assert_eq!(
        desktop.frames_during_requests(2 * IDLE_REQUESTS),
        0,
        "nothing happens"
    );

    // While the user is active, the clock keeps running.
    desktop.pointer = Some(egui::Event::PointerMoved(egui::pos2(20.0, 500.0)));
    desktop.draw();
    assert!(
        desktop.frames_during_requests(IDLE_REQUESTS) > 0,
        "the clock stands still"
    );
    desktop.pointer = Some(egui::Event::PointerGone);
    desktop.draw();
    desktop.wait_until_idle();

    let one = ProduceOne {
        topic: "orders".into(),
        value: Some("a record".into()),
        ..ProduceOne::default()
    };
    let frames = desktop.frames;
    desktop.source.send(Command::Produce(one)).unwrap();
    desktop.wait_until("a record", |snapshot| log_end(snapshot) == 1);
    desktop.run_for(POLL_INTERVAL);
    assert!(desktop.frames > frames, "a record is drawn");
    desktop.wait_until_idle();

    let (frames, broker) = (desktop.frames, BrokerId(2));
    desktop.source.send(Command::KillBroker { broker }).unwrap();
    let dead = |b: &BrokerSnapshot| b.id == broker && b.state == BrokerState::Killed;
    desktop.wait_until("a death", |snapshot| snapshot.brokers.iter().any(dead));
    desktop.run_for(POLL_INTERVAL);
    assert!(desktop.frames > frames, "a death is drawn");
    // The remaining brokers are idle too.
    desktop.wait_until("an election", |snapshot| {
        let partitions = snapshot.topics.iter().flat_map(|topic| &topic.partitions);
        let mut leaders = partitions.map(|partition| partition.leader);
        leaders.all(|leader| leader.is_some_and(|leader| leader != broker))
    });
    desktop.wait_until_idle();
    desktop.close();
}
