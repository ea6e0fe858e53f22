//! The Connect card: the bootstrap strings of each listener, and a program per client language that writes and reads.

use std::sync::Arc;

use egui::{CornerRadius, Frame, Label, Margin, RichText, Role, ScrollArea, Ui, WidgetInfo};
use klar_inspect::{ClientPlace, Way, open_to_others};

use crate::format;
use crate::scene::Scene;
use crate::theme::{self, Theme, radius, space};
use crate::widgets;

/// One language's snippet.
struct Snippet {
    name: &'static str,
    /// How to get the client.
    install: &'static str,
    /// `BOOTSTRAP` and `TOPIC` are replaced.
    program: &'static str,
}

const SNIPPETS: &[Snippet] = &[
    Snippet {
        name: "kcat",
        install: "apt-get install kcat   or   brew install kcat",
        program: include_str!("snippets/kcat.txt"),
    },
    Snippet {
        name: "Python",
        install: "pip install confluent-kafka",
        program: include_str!("snippets/python.txt"),
    },
    Snippet {
        name: "Java",
        install: "org.apache.kafka:kafka-clients:4.1.0 in pom.xml or build.gradle",
        program: include_str!("snippets/java.txt"),
    },
    Snippet {
        name: "Go",
        install: "go mod init hello && go get github.com/twmb/franz-go/pkg/kgo",
        program: include_str!("snippets/go.txt"),
    },
    Snippet {
        name: "Node",
        install: "npm install kafkajs",
        program: include_str!("snippets/node.txt"),
    },
];

/// The list of listeners scrolls beyond this height, points: that of two.
const LISTENERS_HEIGHT: f32 = 208.0;
/// What stands around a program in a window, points.
const AROUND_HEIGHT: f32 = 494.0;
/// The least and the most height of a program, points.
const CODE_LEAST: f32 = 120.0;
const CODE_MOST: f32 = 320.0;
/// Topic the snippets use when none is selected.
const TOPIC: &str = "orders";

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) {
    widgets::title(ui, "Connect a client");
    listeners(ui, scene);
    ui.add_space(space::XS);
    let mut chosen = chosen(&scene.state.remembered.snippet);
    let all: Vec<(usize, String)> = SNIPPETS
        .iter()
        .enumerate()
        .map(|(index, snippet)| (index, snippet.name.to_owned()))
        .collect();
    if widgets::tabs(ui, &mut chosen, &all) {
        scene.state.remembered.snippet = SNIPPETS[chosen].name.to_owned();
    }
    let snippet = &SNIPPETS[chosen];
    ui.add_space(space::XS);
    ui.horizontal(|ui| {
        widgets::muted(ui, "Install");
        ui.add(Label::new(RichText::new(snippet.install).font(theme::mono())).selectable(true));
    });
    let topic = scene.state.selection.topic().unwrap_or(TOPIC);
    let program = fill_in(snippet.program, &scene.picture.bootstrap, topic);
    code(ui, &program);
    ui.horizontal(|ui| {
        if widgets::primary_button(ui, "Copy program").clicked() {
            scene.copy(program, "Program copied");
        }
        if widgets::button(ui, "Close").clicked() {
            scene.state.dialog = None;
        }
    });
}

/// Each listener with the string to connect by, from wherever a client runs.
fn listeners(ui: &mut Ui, scene: &mut Scene<'_>) {
    let picture = Arc::clone(scene.picture);
    let all = ScrollArea::vertical().id_salt("listeners");
    let all = all.max_height(LISTENERS_HEIGHT).auto_shrink([false, true]);
    all.show(ui, |ui| {
        for listener in &picture.listeners {
            ui.horizontal(|ui| {
                widgets::heading(ui, &listener.name);
                let (host, ports) = (&listener.host, listener.port_words());
                widgets::muted(ui, &format!("on {host}, {ports}"));
            });
            widgets::facts(ui, |facts| {
                for place in ClientPlace::ALL {
                    let way = listener.way_from(place);
                    facts.custom(place.words(), |ui| show_way(ui, scene, way, place));
                }
            });
        }
    });
    match open_to_others(&picture.listeners) {
        Some(open) => {
            let color = Theme::of(ui).bad;
            let text = format!(
                "Open to other machines: {open}. There is no encryption and no password: use it only in a network you trust."
            );
            ui.add(Label::new(RichText::new(text).font(theme::body()).color(color)).wrap());
        }
        None => {
            widgets::paragraph(
                ui,
                "For containers, start klar with --advertise host.docker.internal; for other machines, with --advertise and the name or address they have for this one.",
            );
        }
    }
}

fn show_way(ui: &mut Ui, scene: &mut Scene<'_>, way: Way, place: ClientPlace) {
    ui.spacing_mut().interact_size.y = 0.0;
    ui.spacing_mut().button_padding.y = 0.0;
    match way {
        Way::Bootstrap(string) => {
            ui.horizontal(|ui| {
                let shown = RichText::new(format::bootstrap(&string)).font(theme::mono());
                ui.add(Label::new(shown).selectable(true));
                let copy = widgets::link(ui, "copy");
                copy.widget_info(|| {
                    let from = place.words().to_lowercase();
                    let name = format!("Copy the bootstrap string for {from}: {string}");
                    WidgetInfo::labeled(Role::Button, true, name)
                });
                if copy.clicked() {
                    scene.copy(string, "Bootstrap string copied");
                }
            });
        }
        Way::OwnAddress(port) => {
            widgets::muted(ui, &format!("this machine's own address, port {port}"));
        }
        Way::None(why) => {
            widgets::muted(ui, why);
        }
    }
}

fn code(ui: &mut Ui, program: &str) {
    let theme = Theme::of(ui);
    let room = ui.ctx().content_rect().height() - AROUND_HEIGHT;
    Frame::new()
        .fill(theme.window)
        .stroke(theme.hairline())
        .corner_radius(CornerRadius::same(radius::CONTROL))
        .inner_margin(Margin::same(space::M as i8))
        .show(ui, |ui| {
            ScrollArea::both()
                .max_height(room.clamp(CODE_LEAST, CODE_MOST))
                .auto_shrink([false, true])
                .show(ui, |ui| {
                    ui.add(
                        Label::new(RichText::new(program).font(theme::mono()).color(theme.text))
                            .extend()
                            .selectable(true),
                    );
                });
        });
}

fn chosen(name: &str) -> usize {
    SNIPPETS
        .iter()
        .position(|snippet| snippet.name == name)
        .unwrap_or(0)
}

/// Kafka allows only characters in a topic's name that mean themselves in a string of every language and in a shell.
fn is_topic(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    !name.is_empty() && name.chars().all(is_plain)
}

fn fill_in(program: &str, bootstrap: &str, topic: &str) -> String {
    let topic = if is_topic(topic) { topic } else { TOPIC };
    program
        .replace("BOOTSTRAP", bootstrap)
        .replace("TOPIC", topic)
        .trim_end()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn nothing_but_a_topics_name_gets_into_a_program(name in ".*|[a-zA-Z0-9._-]{1,249}") {
            for snippet in SNIPPETS {
                let program = fill_in(snippet.program, "127.0.0.1:9092", &name);
                let named = if is_topic(&name) { name.as_str() } else { "orders" };
                assert_eq!(program, fill_in(snippet.program, "127.0.0.1:9092", named));
            }
            let strange = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
            assert!(!is_topic(&name) || !name.contains(strange));
        }
    }

    // That each runs, writes and reads is tried by the tests of the foreign clients.
    #[test]
    fn every_program_names_the_bootstrap_and_the_topic() {
        for snippet in SNIPPETS {
            let program = fill_in(snippet.program, "127.0.0.1:9092", "clicks");
            assert!(program.contains("127.0.0.1:9092"), "{}", snippet.name);
            assert!(program.contains("clicks"), "{}", snippet.name);
            assert!(!program.contains("BOOTSTRAP") && !program.contains("TOPIC"));
        }
    }
}
