//! Drives the text view with keys and the pointer.

use egui::{
    Context, Event, ImeEvent, Key, Modifiers, OutputCommand, PointerButton, Pos2, RawInput, Rect,
    Role, pos2, vec2,
};

use super::*;

#[derive(Default)]
struct ViewHarness {
    ctx: Context,
    view: TextView,
    labels: Vec<String>,
    copied: String,
    unhandled: Vec<Event>,
}

impl ViewHarness {
    fn new(prepare: impl FnOnce(&mut TextView)) -> ViewHarness {
        let mut harness = ViewHarness::default();
        crate::theme::install(&harness.ctx);
        harness.ctx.enable_accesskit();
        harness.view.focus();
        prepare(&mut harness.view);
        harness.send([]);
        harness
    }

    /// Sends all events in one frame, after an idle one.
    fn send(&mut self, events: impl Into<Vec<Event>>) {
        for events in [Vec::new(), events.into()] {
            let screen_rect = Some(Rect::from_min_size(Pos2::ZERO, vec2(600.0, 400.0)));
            let input = RawInput {
                events,
                screen_rect,
                ..RawInput::default()
            };
            let mut output = self.ctx.run_ui(input, |ui| {
                self.view.find_box(ui, 300.0);
                self.view.show(ui, "Value", 208.0);
                self.unhandled = ui.input(|input| input.events.clone());
            });
            output.textures_delta.clear();

            if let Some(OutputCommand::CopyText(text)) = output.platform_output.commands.pop() {
                self.copied = text;
            }
            let nodes = output.platform_output.accesskit_update.unwrap().nodes;
            let labels = nodes.iter().filter(|(_, node)| node.role() == Role::Label);
            self.labels = labels
                .filter_map(|(_, node)| Some(node.value()?.into()))
                .collect();
        }
    }

    fn shows(&self, text: &str) -> bool {
        self.labels.iter().any(|label| label.ends_with(text))
    }
}

fn chord(modifiers: Modifiers, key: Key) -> Event {
    Event::Key {
        key,
        physical_key: None,
        pressed: true,
        repeat: false,
        modifiers,
    }
}

fn key(key: Key) -> Event {
    chord(Modifiers::NONE, key)
}

fn ctrl(key: Key) -> Event {
    chord(Modifiers::COMMAND, key)
}

fn typed(text: &str) -> Event {
    Event::Text(text.into())
}

#[test]
fn only_the_visible_rows_of_a_huge_line_are_drawn() {
    let document = TextDocument::plain("x".repeat(1 << 20) + " end");
    let mut harness = ViewHarness::new(|view| view.set_document(document));
    assert!(!harness.shows("end"));

    harness.send([ctrl(Key::End), typed("ignored")]);
    assert!(harness.shows("end"));
    assert_eq!(harness.labels.len(), 10);
}

#[test]
fn folded_text_is_copied_and_found() {
    let document = TextDocument::json(r#"{"a":{"b":1,"c":"deep"},"d":2}"#);
    let mut harness = ViewHarness::new(|view| view.set_document(document));
    harness.send([
        key(Key::ArrowDown),
        key(Key::Enter),
        ctrl(Key::A),
        Event::Copy,
    ]);
    assert!(harness.shows(r#""a": { 2 fields },"#));
    assert_eq!(harness.copied, harness.view.text());

    harness.view.focus_find();
    harness.send([typed("DEEP")]);
    assert!(harness.shows(r#""c": "deep""#) && harness.shows("1 of 1"));
}

#[test]
fn a_drag_past_the_edge_scrolls_and_selects() {
    let mut harness = ViewHarness::new(|view| view.edit("line\n".repeat(30)));
    let (pos, button, modifiers) = (pos2(10.0, 70.0), PointerButton::Primary, Modifiers::NONE);
    harness.send([
        Event::PointerMoved(pos),
        Event::PointerButton {
            pos,
            button,
            pressed: true,
            modifiers,
        },
    ]);
    for _ in 0..3 {
        harness.send([Event::PointerMoved(pos2(300.0, 390.0))]);
    }
    harness.send([Event::Cut]);
    assert_eq!(harness.copied, "line\n".repeat(29));
    assert_eq!(harness.view.text(), "line\n");
}

#[test]
fn keys_edit_the_text() {
    use Key::*;
    let commit = Event::Ime(ImeEvent::Commit("語".into()));
    let word = vec![typed("a"), typed("b"), ctrl(Z)];

    // The bar is typed last, and shows where the caret is.
    for (text, events, expected) in [
        (" {", vec![key(End), key(Enter), commit], " {\n   語|"),
        ("ä\r\nb", vec![key(End), key(Delete), key(Backspace)], "|b"),
        ("ab cd", vec![key(End), ctrl(Backspace)], "ab |"),
        (
            "ab\n\ncde",
            vec![key(End), key(ArrowDown), key(ArrowDown)],
            "ab\n\ncd|e",
        ),
        ("שלום עולם", vec![ctrl(ArrowRight)], "שלום| עולם"),
        ("x", word.clone(), "|x"),
        ("x", [word, vec![ctrl(Y)]].concat(), "ab|x"),
    ] {
        let mut harness = ViewHarness::new(|view| view.edit(text.into()));
        harness.send([events, vec![typed("|")]].concat());
        assert_eq!(harness.view.text(), expected);
    }
}

#[test]
fn a_match_is_replaced_and_sent_by_keyboard() {
    let mut harness = ViewHarness::new(|view| view.edit("[1.50,\"NEW\"]".into()));
    harness.view.focus_find();
    harness.send([typed("new"), key(Key::Enter), typed("PAID")]);
    harness.send([ctrl(Key::Enter)]);
    assert_eq!(harness.view.text(), "[1.50,\"PAID\"]");
    assert_eq!(harness.unhandled.len(), 1);
    assert!(harness.ctx.text_edit_focused());

    harness.send([key(Key::Escape)]);
    assert!(!harness.ctx.text_edit_focused());
}

#[test]
fn any_keys_can_be_undone_and_never_split_a_character() {
    use Key::*;
    let text = format!(
        "{{\"ä\":[1,{{\"b\":\"{}\"}}]}}\r\n",
        "語\u{202e}אב ".repeat(9)
    );
    let mut events = vec![Event::Cut, typed("\r"), typed("\"\\"), typed(&text)];
    for name in [
        ArrowUp, ArrowDown, ArrowLeft, ArrowRight, Home, End, Enter, Delete, Z, F3, F7,
    ] {
        events.extend([key(name), ctrl(name), chord(Modifiers::SHIFT, name)]);
    }
    let both = TextDocument::compare(
        &TextDocument::json("{\"ä\":[2]}"),
        &TextDocument::json(&text),
    );
    let reader = ViewHarness::new(|view| view.set_document(both));

    for mut harness in [reader, ViewHarness::new(|view| view.edit(text))] {
        let (before, mut seed) = (harness.view.text().to_owned(), 1);
        harness.view.set_find("語");
        for _ in 0..100 {
            harness.send([(); 4].map(|()| {
                seed = seed * 75 % 65_537;
                events[seed % events.len()].clone()
            }));
            assert!(harness.view.text().get(harness.view.selection()).is_some());
        }
        harness.send(vec![ctrl(Z); 400]);
        assert_eq!(harness.view.text(), before);
    }
}
