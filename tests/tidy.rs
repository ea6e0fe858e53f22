//! Rules about the source that neither the compiler nor clippy checks: who may import whom, among the modules and inside
//! them, how long a file may grow, which names say nothing, where a lock or a colour may stand. And about the docs: the
//! architecture page has every module and every promise, and what a page names or links to exists. These tests read
//! text, not types.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// Lines of code a file may have: blank lines, comments and tests are not counted.
const MAX_CODE_LINES: usize = 500;

/// Names that say nothing about what a thing does (matched as whole words of a name).
const BANNED: &[&str] = &[
    "manager",
    "handler",
    "helper",
    "helpers",
    "util",
    "utils",
    "common",
    "misc",
    "processor",
    "data",
    "info",
];

/// Files allowed to hold a lock. None: threads talk through channels and immutable pictures.
const LOCKS_ALLOWED: &[&str] = &[];

/// Who may import whom. A module may always import itself; `main` is the thin program on top.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("ids", &[]),
    ("plants", &[]),
    ("inspect", &["ids"]),
    ("wire", &["ids"]),
    ("contents", &["ids", "inspect", "wire"]),
    ("links", &["ids"]),
    ("system", &[]),
    ("storage", &["ids", "plants", "wire", "system"]),
    ("metadata", &["ids", "plants", "wire"]),
    ("quorum", &["ids", "plants", "wire"]),
    ("group", &["ids", "plants", "wire", "metadata"]),
    ("txn", &["ids", "plants", "wire"]),
    ("replica", &["ids", "plants", "wire", "storage"]),
    (
        "broker",
        &[
            "ids", "plants", "inspect", "wire", "links", "storage", "metadata", "quorum", "group",
            "txn", "replica", "contents",
        ],
    ),
    (
        "runtime",
        &[
            "ids", "inspect", "wire", "links", "system", "storage", "broker",
        ],
    ),
    // The producer of the panels is described by `inspect::ProducerPlan`, plain data like `ids`.
    ("client", &["ids", "inspect", "wire"]),
    (
        "survey",
        &[
            "ids", "inspect", "wire", "contents", "metadata", "quorum", "group", "client",
        ],
    ),
    ("formats", &["ids", "inspect"]),
    ("access", &["ids", "inspect", "wire", "client", "system"]),
    (
        "cluster",
        &[
            "ids", "inspect", "wire", "links", "system", "storage", "broker", "runtime", "client",
            "formats", "access", "survey",
        ],
    ),
    (
        "lab",
        &[
            "ids", "plants", "inspect", "wire", "links", "storage", "broker", "client",
        ],
    ),
    (
        "source",
        &["ids", "inspect", "wire", "client", "cluster", "access"],
    ),
    ("lessons", &["ids", "inspect"]),
    (
        "app",
        &[
            "ids", "inspect", "formats", "system", "source", "lessons", "access",
        ],
    ),
    // What the command line asks for; it starts everything and prints.
    (
        "cli",
        &[
            "ids", "plants", "inspect", "formats", "wire", "system", "storage", "broker",
            "runtime", "cluster", "lab", "source", "app", "access", "client",
        ],
    ),
    (
        "main",
        &[
            "cli", "app", "cluster", "source", "storage", "inspect", "ids", "runtime",
        ],
    ),
];

/// The files and folders of a module, each with those of its neighbours that it may import.
type Rooms = &'static [(&'static str, &'static [&'static str])];

/// Who may import whom inside a module: a row for each of its files and folders. What the module's `mod.rs` defines is
/// open to all of them.
const ROOMS: &[(&str, Rooms)] = &[
    (
        "app",
        &[
            // Plain values: what pictures say, and what the user has chosen and typed.
            ("format", &[]),
            ("query", &["format"]),
            ("forms", &["format", "query"]),
            ("history", &["format", "query"]),
            // What everything is drawn with.
            ("input", &[]),
            ("theme", &["input"]),
            ("widgets", &["format", "query", "theme"]),
            // What a view is given, and what can be done with it.
            ("state", &["forms", "input", "query", "theme", "widgets"]),
            ("scene", &["format", "forms", "history", "query", "state"]),
            ("actions", &["input", "query", "scene", "state"]),
            // The picture of a moment of the past, with the rates of that time.
            ("past", &["history", "state"]),
            ("desktop", &["format", "input", "state", "theme"]),
            // What is drawn, from the parts to the whole.
            (
                "panels",
                &[
                    "actions", "format", "forms", "input", "query", "scene", "state", "theme",
                    "widgets",
                ],
            ),
            (
                "inspector",
                &[
                    "actions", "format", "input", "panels", "query", "scene", "state", "theme",
                    "widgets",
                ],
            ),
            (
                "views",
                &[
                    "actions",
                    "format",
                    "forms",
                    "history",
                    "input",
                    "inspector",
                    "query",
                    "scene",
                    "state",
                    "theme",
                    "widgets",
                ],
            ),
            (
                "dialogs",
                &[
                    "actions", "desktop", "format", "forms", "query", "scene", "state", "theme",
                    "views", "widgets",
                ],
            ),
            // Several clusters in one window, each with all of the others.
            (
                "clusters",
                &["desktop", "dialogs", "input", "state", "theme", "widgets"],
            ),
            (
                "shell",
                &[
                    "actions",
                    "format",
                    "history",
                    "input",
                    "inspector",
                    "panels",
                    "query",
                    "scene",
                    "state",
                    "theme",
                    "views",
                    "widgets",
                ],
            ),
        ],
    ),
    (
        "broker",
        &[
            ("config", &[]),
            ("effect", &[]),
            ("event_rate", &[]),
            ("fetch_sessions", &[]),
            ("connections", &["config", "event_rate"]),
            // What every room is lent: the disk, the driver, other brokers.
            ("itself", &["effect"]),
            ("node", &["dispatch", "effect", "itself", "peers"]),
            // The rooms. `replicas` knows nothing of who decides, nor of what coordinators keep in its partitions.
            ("replicas", &["api", "effect", "node", "parked", "peers"]),
            (
                "control",
                &[
                    "api",
                    "connections",
                    "dispatch",
                    "effect",
                    "node",
                    "parked",
                    "peers",
                    "replicas",
                ],
            ),
            (
                "coordinators",
                &[
                    "api",
                    "dispatch",
                    "effect",
                    "event_rate",
                    "node",
                    "parked",
                    "peers",
                    "replicas",
                ],
            ),
            ("picture", &["parked", "replicas"]),
            // A request's way: to its API, to where it waits, to another broker.
            (
                "api",
                &[
                    "control",
                    "coordinators",
                    "dispatch",
                    "fetch_sessions",
                    "joining",
                    "parked",
                    "replicas",
                ],
            ),
            // What a transaction's coordinator is asked before a request may write.
            (
                "joining",
                &["dispatch", "effect", "parked", "peers", "replicas"],
            ),
            ("dispatch", &["api", "coordinators", "effect", "itself"]),
            ("parked", &["api", "control", "coordinators", "dispatch"]),
            ("peers", &["dispatch", "effect", "replicas"]),
            // What is above them all.
            ("ticks", &["control", "effect", "parked", "replicas"]),
            (
                "open",
                &[
                    "connections",
                    "control",
                    "coordinators",
                    "fetch_sessions",
                    "joining",
                    "node",
                    "parked",
                    "picture",
                    "replicas",
                    "ticks",
                ],
            ),
        ],
    ),
    (
        "cluster",
        &[
            ("blocking", &[]),
            ("callers", &["concluded", "link"]),
            ("chance", &[]),
            ("concluded", &[]),
            ("control", &["link"]),
            ("ephemeral", &["chance"]),
            ("link", &["blocking"]),
            ("listeners", &[]),
            ("signals", &["link"]),
            // klar's own clients: their connections, and what each kind of command needs of them.
            ("wires", &[]),
            ("browse", &[]),
            ("producing", &["concluded", "wires"]),
            ("consuming", &["chance", "concluded", "wires"]),
            ("admin", &["concluded", "wires"]),
            (
                "commands",
                &[
                    "admin",
                    "browse",
                    "concluded",
                    "consuming",
                    "picture",
                    "producing",
                    "wires",
                ],
            ),
            // The brokers, and the picture of them all.
            ("brokers", &["chance", "concluded", "listeners"]),
            ("picture", &["brokers"]),
            // What reads and writes files and waits, on threads of its own.
            ("way", &["commands", "link", "wires"]),
            // What the cluster shall be, as a file says.
            (
                "start_file",
                &["concluded", "link", "listeners", "transfers", "way"],
            ),
            // Records of files into topics and back.
            ("transfers", &["browse", "concluded", "link", "way"]),
            // Records from one cluster to another.
            ("copying", &["admin", "browse", "transfers", "way"]),
            // What a test does with it.
            ("embedded", &["blocking", "link", "start_file"]),
            // The loop of a cluster that klar does not run.
            (
                "remote",
                &[
                    "callers",
                    "commands",
                    "concluded",
                    "link",
                    "picture",
                    "transfers",
                    "wires",
                ],
            ),
            // The one loop that owns all this, and how it comes up.
            (
                "core",
                &[
                    "brokers",
                    "callers",
                    "commands",
                    "concluded",
                    "link",
                    "picture",
                    "signals",
                    "start_file",
                    "transfers",
                    "wires",
                ],
            ),
            (
                "start",
                &[
                    "blocking",
                    "brokers",
                    "chance",
                    "control",
                    "core",
                    "ephemeral",
                    "link",
                    "listeners",
                    "picture",
                    "wires",
                ],
            ),
        ],
    ),
];

/// Words the code of a module, or of a room in it, may not contain.
const NEVER: &[(&str, &[&str])] = &[
    ("app/format", &["egui"]),
    ("app/query", &["egui"]),
    ("app/forms", &["egui"]),
    ("app/history", &["egui"]),
    (
        "broker",
        &[
            "tokio",
            "std::thread",
            "Instant",
            "SystemTime",
            "TcpStream",
            "TcpListener",
        ],
    ),
    (
        "client",
        &[
            "tokio",
            "std::thread",
            "Instant",
            "SystemTime",
            "TcpStream",
            "TcpListener",
        ],
    ),
    (
        "lab",
        &["tokio", "std::thread", "std::net", "Instant", "SystemTime"],
    ),
];

/// Crates that belong to one module alone.
const CRATE_ONLY_IN: &[(&str, &[&str])] = &[
    ("egui", &["app"]),
    ("eframe", &["app"]),
    ("egui_plot", &["app"]),
    ("rfd", &["app"]),
    ("memmap2", &["storage"]),
    (
        "tokio",
        &[
            "system", "runtime", "access", "cluster", "source", "cli", "main",
        ],
    ),
    ("socket2", &["system", "runtime", "cluster"]),
    ("libc", &["system"]),
    ("rlimit", &["system"]),
    ("rustix", &["system"]),
    ("windows_sys", &["system"]),
    ("x11rb", &["system"]),
    ("zbus", &["system"]),
    ("rustls", &["access"]),
];

/// What only `system` may name: one operating system's interfaces. Everybody else calls what `system` has for all.
const OF_ONE_SYSTEM: &[&str] = &[
    "std::os::",
    "tokio::signal",
    "tokio::net::Unix",
    "cfg(unix)",
    "cfg(windows)",
    "cfg(not(unix))",
    "cfg(not(windows))",
];

/// One source file: its path below `src/`, its top module, its text, and its code without comments,
/// string contents and tests.
struct Source {
    path: String,
    module: String,
    text: String,
    code: String,
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn collect(dir: &Path, into: &mut Vec<PathBuf>) {
    let mut entries: Vec<_> = fs::read_dir(dir)
        .unwrap_or_else(|e| panic!("cannot list {}: {e}", dir.display()))
        .map(|entry| entry.unwrap().path())
        .collect();
    entries.sort();
    for path in entries {
        if path.is_dir() {
            collect(&path, into);
        } else if path.extension().is_some_and(|e| e == "rs") {
            into.push(path);
        }
    }
}

/// Every file below `src/` that is not itself a test.
fn sources() -> Vec<Source> {
    let src = root().join("src");
    let mut paths = Vec::new();
    collect(&src, &mut paths);
    let mut sources = Vec::new();
    for path in paths {
        let relative = path
            .strip_prefix(&src)
            .unwrap()
            .to_string_lossy()
            .replace('\\', "/");
        if is_test_file(&relative) {
            continue;
        }
        let module = relative
            .split('/')
            .next()
            .unwrap()
            .trim_end_matches(".rs")
            .to_string();
        let text = fs::read_to_string(&path).unwrap();
        let code = without_tests(&without_comments(&text));
        sources.push(Source {
            path: relative,
            module,
            text,
            code,
        });
    }
    assert!(
        sources.len() > 10,
        "found only {} files below src",
        sources.len()
    );
    sources
}

fn is_test_file(relative: &str) -> bool {
    relative.ends_with("tests.rs")
        || relative.split('/').any(|part| part == "tests")
        || relative.ends_with("_test.rs")
}

/// Blanks comments and the contents of strings, keeping every line break, so that words in them are not
/// mistaken for code.
fn without_comments(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let end = skipped_end(bytes, at);
        if end > at {
            out.extend(bytes[at..end].iter().filter(|b| **b == b'\n'));
            out.push(b' ');
            at = end;
        } else {
            out.push(bytes[at]);
            at += 1;
        }
    }
    String::from_utf8(out).expect("only whole characters are dropped")
}

/// Where the comment, string or character literal that starts at `at` ends; `at` if none starts there.
fn skipped_end(bytes: &[u8], at: usize) -> usize {
    let rest = &bytes[at..];
    let after_word = at > 0 && (bytes[at - 1].is_ascii_alphanumeric() || bytes[at - 1] == b'_');
    if rest.starts_with(b"//") {
        return at + rest.iter().position(|b| *b == b'\n').unwrap_or(rest.len());
    }
    if rest.starts_with(b"/*") {
        return find(bytes, at + 2, b"*/");
    }
    if !after_word && (rest.starts_with(b"r\"") || rest.starts_with(b"r#\"")) {
        let closing: &[u8] = if rest[1] == b'"' { b"\"" } else { b"\"#" };
        return find(bytes, at + 1 + closing.len(), closing);
    }
    match rest[0] {
        b'"' => quoted_end(bytes, at + 1, b'"'),
        b'\'' if rest.get(1) == Some(&b'\\') => quoted_end(bytes, at + 1, b'\''),
        b'\'' if rest.len() > 2 && rest[1] < 128 && rest[2] == b'\'' => at + 3,
        _ => at,
    }
}

fn find(bytes: &[u8], from: usize, what: &[u8]) -> usize {
    let from = from.min(bytes.len());
    bytes[from..]
        .windows(what.len())
        .position(|window| window == what)
        .map_or(bytes.len(), |position| from + position + what.len())
}

fn quoted_end(bytes: &[u8], from: usize, quote: u8) -> usize {
    let mut at = from;
    while at < bytes.len() {
        match bytes[at] {
            b'\\' => at += 2,
            byte if byte == quote => return at + 1,
            _ => at += 1,
        }
    }
    bytes.len()
}

/// Tests stand last in a file: everything from `#[cfg(test)]` before an inline `mod` on is cut.
fn without_tests(code: &str) -> String {
    let mut kept = String::new();
    let mut lines = code.lines().peekable();
    while let Some(line) = lines.next() {
        let inline_tests = line.trim() == "#[cfg(test)]"
            && lines
                .peek()
                .is_some_and(|next| next.contains("mod ") && next.contains('{'));
        if inline_tests {
            break;
        }
        kept.push_str(line);
        kept.push('\n');
    }
    kept
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// The byte positions where `word` stands as a whole word.
fn words(code: &str, word: &str) -> Vec<usize> {
    let bytes = code.as_bytes();
    code.match_indices(word)
        .map(|(at, _)| at)
        .filter(|at| *at == 0 || !is_word_byte(bytes[at - 1]))
        .filter(|at| bytes.get(at + word.len()).is_none_or(|b| !is_word_byte(*b)))
        .collect()
}

fn leading_word(text: &str) -> &str {
    let end = text
        .bytes()
        .position(|b| !is_word_byte(b))
        .unwrap_or(text.len());
    &text[..end]
}

/// The modules named right after `crate::` (or `klar::` in main), also inside `{…}` groups.
fn imported_modules(code: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for prefix in ["crate", "klar"] {
        for at in words(code, prefix) {
            let Some(rest) = code[at + prefix.len()..].strip_prefix("::") else {
                continue;
            };
            match rest.strip_prefix('{') {
                Some(group) => {
                    let items = items_of_group(group);
                    found.extend(items.iter().map(|item| leading_word(item).to_owned()));
                }
                None => {
                    found.insert(leading_word(rest).to_string());
                }
            }
        }
    }
    found
}

/// What stands between the commas of a `{…}` group, of which `group` begins behind the brace.
fn items_of_group(group: &str) -> Vec<String> {
    let mut depth = 0;
    let mut item = String::new();
    let mut items = Vec::new();
    for character in group.chars() {
        match character {
            '}' if depth == 0 => break,
            ',' if depth == 0 => {
                items.push(std::mem::take(&mut item));
                continue;
            }
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        item.push(character);
    }
    items.push(item);
    let items = items.iter().map(|item| item.trim().to_owned());
    items.filter(|item| !item.is_empty()).collect()
}

fn fail_on(broken: Vec<String>, rule: &str) {
    assert!(broken.is_empty(), "{rule}\n  {}\n", broken.join("\n  "));
}

#[test]
fn modules_import_only_what_the_table_allows() {
    let table: BTreeMap<_, _> = MAY_IMPORT.iter().copied().collect();
    let mut broken = Vec::new();
    for source in sources().iter().filter(|source| source.module != "lib") {
        let Some(allowed) = table.get(source.module.as_str()) else {
            broken.push(format!(
                "{}: module `{}` has no row",
                source.path, source.module
            ));
            continue;
        };
        for name in imported_modules(&source.code) {
            let is_module = table.contains_key(name.as_str());
            if is_module && name != source.module && !allowed.contains(&name.as_str()) {
                broken.push(format!("{}: imports `{name}`", source.path));
            }
        }
    }
    fail_on(broken, "the import table of tests/tidy.rs forbids:");
}

/// Whether a path is this module or room, or lies in it.
fn is_in(path: &str, room: &str) -> bool {
    path.strip_prefix(room)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The modules from the top down to a source file: `app/query/mod.rs` is `app`, `query`.
fn place_of(path: &str) -> Vec<&str> {
    let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
    path.split('/').collect()
}

/// The rooms of its own module that a file names, by `super::` or from `crate::` on.
fn imported_rooms(place: &[&str], code: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for at in words(code, "crate").into_iter().chain(words(code, "super")) {
        // `super::super::x` is read from its first word.
        if code[..at].ends_with("super::") {
            continue;
        }
        let mut rest = &code[at..];
        let mut above = place.len();
        if let Some(inside) = rest.strip_prefix("crate::") {
            (rest, above) = (inside, 0);
        }
        while let Some(outside) = rest.strip_prefix("super::") {
            (rest, above) = (outside, above.saturating_sub(1));
        }
        found.extend(named_rooms(&place[..above], place[0], rest));
    }
    found
}

/// The rooms of `top` that a path names which begins with `above` and goes on with `rest`.
fn named_rooms(above: &[&str], top: &str, rest: &str) -> Vec<String> {
    if let Some(room) = above.get(1) {
        return vec![(*room).to_owned()];
    }
    let heads = match rest.strip_prefix('{') {
        Some(group) => items_of_group(group),
        None => vec![rest.to_owned()],
    };
    if above == [top] {
        let names = heads.iter().map(|head| leading_word(head).to_owned());
        return names.collect();
    }
    let inside = heads.iter().filter_map(|head| {
        let inside = head.strip_prefix(top)?.strip_prefix("::")?;
        Some(named_rooms(&[top], top, inside))
    });
    inside.flatten().collect()
}

#[test]
fn rooms_import_only_what_the_table_allows() {
    let mut broken = Vec::new();
    for source in sources() {
        let place = place_of(&source.path);
        let Some((_, rooms)) = ROOMS.iter().find(|(module, _)| *module == place[0]) else {
            continue;
        };
        let Some(room) = place.get(1) else {
            continue;
        };
        let Some((_, allowed)) = rooms.iter().find(|(name, _)| name == room) else {
            broken.push(format!("{}: room `{room}` has no row", source.path));
            continue;
        };
        for name in imported_rooms(&place, &source.code) {
            let is_room = rooms.iter().any(|(room, _)| *room == name);
            if is_room && name != *room && !allowed.contains(&name.as_str()) {
                broken.push(format!("{}: imports `{}::{name}`", source.path, place[0]));
            }
        }
    }
    fail_on(broken, "the table ROOMS of tests/tidy.rs forbids:");
}

#[test]
fn crates_and_words_stay_in_their_modules() {
    let mut broken = Vec::new();
    for source in sources() {
        let module = source.module.as_str();
        for (name, homes) in CRATE_ONLY_IN {
            let uses = words(&source.code, name)
                .iter()
                .any(|at| source.code[at + name.len()..].starts_with("::"));
            if uses && !homes.contains(&module) && module != "lib" {
                broken.push(format!("{}: uses the crate `{name}`", source.path));
            }
        }
        let place = source.path.trim_end_matches(".rs");
        let rows = NEVER.iter().filter(|(room, _)| is_in(place, room));
        for word in rows.flat_map(|(_, never)| *never) {
            if !words(&source.code, word).is_empty() {
                broken.push(format!("{}: says `{word}`", source.path));
            }
        }
    }
    fail_on(broken, "belongs to another module:");
}

#[test]
fn one_systems_interfaces_stay_in_system() {
    let mut broken = Vec::new();
    for source in sources().iter().filter(|source| source.module != "system") {
        for word in OF_ONE_SYSTEM {
            if source.code.contains(word) {
                broken.push(format!("{}: says `{word}`", source.path));
            }
        }
    }
    fail_on(
        broken,
        "belongs to src/system, which has it for all systems:",
    );
}

#[test]
fn files_stay_short() {
    let mut broken = Vec::new();
    for source in sources() {
        let lines = source
            .code
            .lines()
            .filter(|line| !line.trim().is_empty())
            .count();
        if lines > MAX_CODE_LINES {
            broken.push(format!("{}: {lines} lines of code", source.path));
        }
    }
    fail_on(
        broken,
        &format!("files with more than {MAX_CODE_LINES} lines of code:"),
    );
}

#[test]
fn files_say_what_they_are() {
    let mut broken = Vec::new();
    for source in sources() {
        if !source.text.starts_with("//!") {
            broken.push(format!("{}: does not start with `//!`", source.path));
        }
        let api = source.path.starts_with("broker/api/") && !source.path.ends_with("/mod.rs");
        if api && !source.text.contains("Differs from Apache Kafka:") {
            broken.push(format!("{}: no `Differs from Apache Kafka:`", source.path));
        }
    }
    fail_on(broken, "headers:");
}

/// `DeleteRecordsHandler` and `delete_records_handler` are both `delete records handler`.
fn parts_of_name(name: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    for character in name.chars() {
        if character == '_' || character == '.' || character.is_uppercase() {
            parts.push(String::new());
        }
        if character.is_alphanumeric() {
            parts.last_mut().unwrap().extend(character.to_lowercase());
        }
    }
    parts.retain(|part| !part.is_empty());
    parts
}

#[test]
fn names_say_something() {
    let mut broken = Vec::new();
    for source in sources() {
        for part in source
            .path
            .trim_end_matches(".rs")
            .split('/')
            .flat_map(parts_of_name)
        {
            if BANNED.contains(&part.as_str()) {
                broken.push(format!("{}: a file named `{part}`", source.path));
            }
        }
        for keyword in ["struct", "enum", "trait", "type", "mod"] {
            for at in words(&source.code, keyword) {
                let name = leading_word(source.code[at + keyword.len()..].trim_start());
                if parts_of_name(name)
                    .iter()
                    .any(|part| BANNED.contains(&part.as_str()))
                {
                    broken.push(format!("{}: {keyword} {name}", source.path));
                }
            }
        }
        for at in words(&source.code, "fn") {
            let name = leading_word(source.code[at + 2..].trim_start());
            if BANNED.contains(&name) {
                broken.push(format!("{}: fn {name}", source.path));
            }
        }
    }
    fail_on(broken, "names that say nothing:");
}

#[test]
fn locks_stand_only_where_listed() {
    let mut broken = Vec::new();
    for source in sources() {
        let locks = ["Mutex", "RwLock", "ReentrantLock"];
        let uses = locks
            .iter()
            .any(|word| !words(&source.code, word).is_empty());
        if uses && !LOCKS_ALLOWED.contains(&source.path.as_str()) {
            broken.push(source.path);
        }
    }
    fail_on(broken, "a lock outside LOCKS_ALLOWED:");
}

#[test]
fn colours_stand_only_in_the_theme() {
    let mut broken = Vec::new();
    for source in sources().iter().filter(|source| source.module == "app") {
        if source.path == "app/theme.rs" || source.path.starts_with("app/theme/") {
            continue;
        }
        for (number, line) in source.code.lines().enumerate() {
            let constant = words(line, "Color32").iter().any(|at| {
                let rest = &line[at + "Color32".len()..];
                rest.starts_with("::")
                    && !["::TRANSPARENT", "::PLACEHOLDER"]
                        .iter()
                        .any(|c| rest.starts_with(c))
            });
            if constant || line.contains("Rgba::") || line.contains("hex_color!") {
                broken.push(format!("{}:{}: {}", source.path, number + 1, line.trim()));
            }
        }
    }
    fail_on(broken, "a colour outside src/app/theme.rs:");
}

#[test]
fn architecture_names_every_module() {
    let text =
        fs::read_to_string(root().join("docs/architecture.md")).expect("docs/architecture.md");
    let modules: BTreeSet<String> = sources()
        .into_iter()
        .map(|source| source.module)
        .filter(|module| module != "lib" && module != "main")
        .collect();
    let mut broken = Vec::new();
    for module in modules {
        let heading = format!("### `{module}`");
        let Some(at) = text.find(&heading) else {
            broken.push(format!("no section `{heading}`"));
            continue;
        };
        let section = &text[at + heading.len()..];
        let section = &section[..section.find("\n#").unwrap_or(section.len())];
        for part in ["**Holds:**", "**Absent on purpose:**"] {
            if !section.contains(part) {
                broken.push(format!("the section of `{module}` has no {part}"));
            }
        }
    }
    fail_on(broken, "docs/architecture.md:");
}

/// Every source file, tests included, by its path below the project.
fn all_sources() -> Vec<(String, String)> {
    let mut paths = Vec::new();
    for dir in ["src", "tests"] {
        collect(&root().join(dir), &mut paths);
    }
    let text = |path: PathBuf| {
        let name = path.strip_prefix(root()).unwrap().display().to_string();
        (name, fs::read_to_string(&path).unwrap())
    };
    paths.into_iter().map(text).collect()
}

#[test]
fn the_architecture_page_has_every_promise_that_sources_name() {
    let page = fs::read_to_string(root().join("docs/architecture.md")).unwrap();
    // As in "(D1, E3)" and in `fn e3_an_unclean_election…`.
    let named = Regex::new(r"\b([DHEKPTC][1-9]|V[12])\b|\bfn ([dhekptc][1-9]|v[12])_").unwrap();
    let mut broken = BTreeSet::new();
    for (path, text) in all_sources() {
        for found in named.captures_iter(&text) {
            let code = found.get(1).or(found.get(2)).unwrap().as_str();
            let row = format!("\n| {} | ", code.to_uppercase());
            if !page.contains(&row) {
                broken.insert(format!("{path}: {code}"));
            }
        }
    }
    fail_on(
        broken.into_iter().collect(),
        "no row under \"What must hold\" in docs/architecture.md for:",
    );
}

/// The README and every page below docs/.
fn pages() -> Vec<(PathBuf, String)> {
    let docs = fs::read_dir(root().join("docs")).unwrap();
    let docs = docs.map(|entry| entry.unwrap().path());
    let pages = [root().join("README.md")].into_iter().chain(docs);
    let pages = pages.filter(|path| path.extension().is_some_and(|ending| ending == "md"));
    pages
        .map(|path| (path.clone(), fs::read_to_string(path).unwrap()))
        .collect()
}

#[test]
fn what_the_docs_name_and_link_to_exists() {
    let file = Regex::new(r"`([\w./-]+\.(?:rs|md|txt|toml))`").unwrap();
    let link = Regex::new(r"\]\(([^):]+)\)").unwrap();
    let heading = Regex::new(r"(?m)^#+ (.+)$").unwrap();
    let anchor = |heading: &str| -> String {
        let kept = heading
            .chars()
            .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    let mut broken = Vec::new();
    for (path, text) in pages() {
        for found in file.captures_iter(&text) {
            let places = ["", "src", "tests"].map(|dir| root().join(dir).join(&found[1]));
            if !places.iter().any(|place| place.exists()) {
                broken.push(format!("{}: {}", path.display(), &found[1]));
            }
        }
        for found in link.captures_iter(&text) {
            let (to, place) = found[1].split_once('#').unwrap_or((&found[1], ""));
            let target = match to {
                "" => path.clone(),
                _ => path.with_file_name(to),
            };
            let leads = target.exists()
                && (place.is_empty() || {
                    let text = fs::read_to_string(&target).unwrap();
                    let mut headings = heading.captures_iter(&text);
                    headings.any(|heading| anchor(&heading[1]) == place)
                });
            if !leads {
                broken.push(format!("{}: {}", path.display(), &found[1]));
            }
        }
    }
    fail_on(broken, "the docs speak of what is not there:");
}

/// All packages that these pull in, by what Cargo.lock says of each.
fn pulled_in(lock: &toml::Table, by: &[String]) -> BTreeSet<String> {
    let packages = lock["package"].as_array().unwrap();
    let mut found = BTreeSet::new();
    let mut left = by.to_vec();
    while let Some(name) = left.pop() {
        let same = packages
            .iter()
            .filter(|p| p["name"].as_str() == Some(name.as_str()));
        let needs = same.filter_map(|package| package.get("dependencies")?.as_array());
        // A name has its version behind it where there are several.
        let needs = needs.flatten().map(|need| need.as_str().unwrap());
        let needs = needs.map(|need| need.split(' ').next().unwrap().to_owned());
        if found.insert(name.clone()) {
            left.extend(needs);
        }
    }
    found
}

#[test]
fn a_headless_klar_pulls_in_no_package_of_the_window() {
    let read = |name: &str| -> toml::Table {
        toml::from_str(&fs::read_to_string(root().join(name)).unwrap()).unwrap()
    };
    let (manifest, lock) = (read("Cargo.toml"), read("Cargo.lock"));
    let window = manifest["features"]["window"].as_array().unwrap();
    let window = window
        .iter()
        .filter_map(|row| row.as_str()?.strip_prefix("dep:"));
    let window: Vec<String> = window.map(str::to_owned).collect();
    let dependencies = manifest["dependencies"].as_table().unwrap().keys();
    let headless: Vec<String> = dependencies
        .filter(|name| !window.contains(name))
        .cloned()
        .collect();
    let with_window = pulled_in(&lock, &window);
    let of_windows = |name: &&String| {
        let parts = [
            "egui",
            "winit",
            "wayland",
            "x11",
            "glow",
            "accesskit",
            "rfd",
        ];
        parts.iter().any(|part| name.contains(part))
    };
    assert!(with_window.iter().filter(of_windows).count() > 10);
    let headless = pulled_in(&lock, &headless);
    let broken = headless.iter().filter(of_windows).cloned().collect();
    fail_on(
        broken,
        "--no-default-features pulls in packages of the window:",
    );
}

#[test]
fn the_scanner_sees_code_and_nothing_else() {
    let text = "//! crate::app\nuse crate::{ids::{A, B}, wire};\nlet s = \"crate::broker\"; // crate::x\n\
                let q = '\"'; crate::storage::open();\n#[cfg(test)]\nmod tests {\n use crate::app;\n}\n";
    let code = without_tests(&without_comments(text));
    let found: Vec<_> = imported_modules(&code).into_iter().collect();
    assert_eq!(found, ["ids", "storage", "wire"]);
    let code = "use super::super::scene::{A, B};\nuse crate::app::{format, query::{x, y}};\n\
                use crate::{app::state::S, ids};\nsuper::card::draw(); super::super::super::wire::x();\n";
    let place = place_of("app/views/cluster/mod.rs");
    let found: Vec<_> = imported_rooms(&place, code).into_iter().collect();
    assert_eq!(found, ["format", "query", "scene", "state", "views"]);
    assert_eq!(
        parts_of_name("DeleteRecordsHandler"),
        ["delete", "records", "handler"]
    );
    assert_eq!(parts_of_name("metadata"), ["metadata"]);
}
