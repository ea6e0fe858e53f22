//! The Files tab: the directories and files that a broker left on disk, read after it stopped.

use egui::Ui;
use klar_base::ids::PartitionIndex;
use klar_model::{
    BrokerFile, BrokerFiles, BrokerSnapshot, BrokerState, DirectoryFiles, Durability, FileKind,
};
use klar_query::empty_state::no_filter_match;
use klar_query::format;
use klar_query::replicas::is_up;
use klar_widgets::theme::{ColorTheme, size};
use klar_widgets::{self as widgets, DataTable, TableCell, TableColumn};

use crate::context::ViewContext;
use crate::context::state::SelectedItem;

const COLUMNS: &[TableColumn] = &[
    TableColumn::text("file"),
    TableColumn::fixed("kind", 132.0),
    TableColumn::number("offsets", 160.0),
    TableColumn::number("size", 72.0),
];

/// A row of the table: a directory, one of its files, or the number of files that are not listed.
enum FileTableRow<'a> {
    Directory(&'a DirectoryFiles),
    File(&'a DirectoryFiles, &'a BrokerFile),
    Omitted(&'a DirectoryFiles),
}

pub fn draw(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    broker: &BrokerSnapshot,
    wanted: &str,
) -> bool {
    let snapshot = view.snapshot.clone();
    let files = snapshot
        .files
        .as_ref()
        .filter(|one| one.broker == broker.id);
    let sentence = match (files, &broker.state) {
        _ if is_up(&broker.state) => {
            "Files are listed while the broker is down. For a running broker, see a topic's Segments tab."
        }
        (_, BrokerState::Starting | BrokerState::Paused) => {
            "Files are listed while the broker is down."
        }
        _ if snapshot.durability == Durability::Memory => {
            "This cluster keeps its records in memory, so there are no files."
        }
        (None, _) if view.present.is_some() => "The files were not recorded at this moment.",
        (None, _) => "Reading the files…",
        (Some(files), _) => match &files.trouble {
            Some(trouble) => trouble,
            None => return draw_table(ui, view, files, wanted),
        },
    };
    widgets::placeholder(ui, sentence, None);
    false
}

fn draw_table(ui: &mut Ui, view: &mut ViewContext<'_>, files: &BrokerFiles, wanted: &str) -> bool {
    let lines = matching_rows(files, wanted);
    if lines.is_empty() {
        return widgets::empty_state(ui, &no_filter_match("file", wanted, "its name"), true);
    }
    if files.left_out > 0 {
        let more = format::counted_as(files.left_out, "more directory is", "more directories are");
        widgets::small(ui, &format!("{more} not listed."));
    }
    DataTable::plain(COLUMNS).header(ui);
    widgets::rows(ui, "files", lines.len(), size::ROW, None, |ui, index| {
        draw_row(ui, view, &lines[index]);
    });
    false
}

/// All files of the directories whose names match, and the matching files of the other directories.
fn matching_rows<'a>(files: &'a BrokerFiles, wanted: &str) -> Vec<FileTableRow<'a>> {
    let matches = |name: &str| wanted.is_empty() || name.to_lowercase().contains(wanted);
    let mut lines = Vec::new();
    for directory in &files.directories {
        let all = matches(&directory.name);
        let within = directory.files.iter();
        let within: Vec<&BrokerFile> = within.filter(|f| all || matches(&f.name)).collect();
        if !all && within.is_empty() {
            continue;
        }
        lines.push(FileTableRow::Directory(directory));
        lines.extend(
            within
                .into_iter()
                .map(|file| FileTableRow::File(directory, file)),
        );
        if directory.left_out > 0 {
            lines.push(FileTableRow::Omitted(directory));
        }
    }
    lines
}

/// The label of a directory. The broker's top-level directory has an empty name.
fn directory_label(directory: &DirectoryFiles) -> &str {
    match directory.name.as_str() {
        "" => "top level",
        name => name,
    }
}

fn draw_row(ui: &mut Ui, view: &mut ViewContext<'_>, line: &FileTableRow<'_>) {
    let theme = ColorTheme::of(ui);
    let (cells, label, directory) = match line {
        FileTableRow::Directory(one) => {
            let (cells, label) = directory_cells(one, theme);
            (cells, label, *one)
        }
        FileTableRow::File(one, file) => {
            let (cells, label) = file_cells(file, theme);
            (cells, format!("{}/{label}", directory_label(one)), *one)
        }
        FileTableRow::Omitted(one) => {
            let more = format::counted_as(one.left_out, "more file is", "more files are");
            let text = format!("{more} not listed");
            let cells = vec![TableCell::text(format!("    {text}")).color(theme.muted)];
            (cells, format!("{}: {text}", directory_label(one)), *one)
        }
    };
    if DataTable::plain(COLUMNS)
        .row(ui, &cells, false, &label)
        .clicked()
        && let Some(selection) = partition_selection(view, directory)
    {
        view.state.select(selection);
    }
}

fn directory_cells(directory: &DirectoryFiles, theme: &ColorTheme) -> (Vec<TableCell>, String) {
    let count = directory.files.len() as u64 + directory.left_out;
    let count = format::pluralize(count, "file");
    let size = format::bytes(directory.bytes);
    if let Some(trouble) = &directory.trouble {
        let cells = vec![TableCell::text(trouble).color(theme.bad)];
        return (cells, trouble.clone());
    }
    let label = format!("{}, {count}, {size}", directory_label(directory));
    let cells = vec![
        TableCell::text(directory_label(directory)),
        TableCell::text(count).color(theme.muted),
        TableCell::mono(""),
        TableCell::mono(size),
    ];
    (cells, label)
}

fn file_cells(file: &BrokerFile, theme: &ColorTheme) -> (Vec<TableCell>, String) {
    let word = file.kind.label();
    if let Some(trouble) = &file.trouble {
        let cells = vec![
            TableCell::text(format!("    {trouble}")).color(theme.bad),
            TableCell::text(word).color(theme.muted),
        ];
        return (cells, trouble.clone());
    }
    let (offsets, size) = (
        file.format_offsets(format::signed),
        format::bytes(file.bytes),
    );
    let of_records = match offsets.as_str() {
        "" => String::new(),
        offsets => format!(", offsets {offsets}"),
    };
    let label = format!("{}, {word}{of_records}, {size}", file.name);
    let color = match file.kind {
        FileKind::Segment => theme.text,
        _ => theme.muted,
    };
    let cells = vec![
        TableCell::mono(format!("    {}", file.name)).color(color),
        TableCell::text(word).color(theme.muted),
        TableCell::mono(offsets),
        TableCell::mono(size).color(color),
    ];
    (cells, label)
}

/// The partition whose log a directory holds, if the cluster still has it.
fn partition_selection(view: &ViewContext<'_>, directory: &DirectoryFiles) -> Option<SelectedItem> {
    let (topic, index) = directory.name.rsplit_once('-')?;
    let index = PartitionIndex(index.parse().ok()?);
    let found = view.topic(topic)?;
    let known = found.partition(index).is_some();
    known.then(|| SelectedItem::Partition(topic.to_owned(), index))
}
