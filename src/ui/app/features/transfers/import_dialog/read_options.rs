//! The settings for reading a file. klar detects them, and the user can change each one.

use egui::{ComboBox, Role, Ui, WidgetInfo};
use klar_files::FormatSample;
use klar_model::{CellHabit, ColumnUse, DateConvention, FileFormat, FileReadSettings};
use klar_widgets as widgets;
use klar_widgets::theme::size;

use crate::features::transfers::import_form::ImportForm;

const FORMATS: [(FileFormat, &str); 4] = [
    (FileFormat::Table, "Table"),
    (FileFormat::JsonLines, "JSON lines"),
    (FileFormat::JsonArray, "JSON array"),
    (FileFormat::Lines, "Lines"),
];

const SEPARATORS: [(char, &str); 5] = [
    (',', "Comma"),
    (';', "Semicolon"),
    ('\t', "Tab"),
    ('|', "Pipe"),
    (' ', "Space"),
];

const DATE_ORDERS: [(DateConvention, &str); 4] = [
    (DateConvention::DayFirst, "Day first"),
    (DateConvention::MonthFirst, "Month first"),
    (DateConvention::Since1900, "Since 1900"),
    (DateConvention::Since1904, "Since 1904"),
];

const DECIMAL_MARKS: [(char, &str); 2] = [('.', "Decimal point"), (',', "Decimal comma")];

/// The encodings by their standard labels, with the name and region that are shown.
const ENCODINGS: [(&str, &str); 24] = [
    ("utf-8", "UTF-8"),
    ("utf-16le", "UTF-16 LE"),
    ("utf-16be", "UTF-16 BE"),
    ("windows-1252", "Windows-1252, western"),
    ("macintosh", "Mac OS Roman"),
    ("iso-8859-15", "ISO 8859-15, western"),
    ("windows-1250", "Windows-1250, central European"),
    ("iso-8859-2", "ISO 8859-2, central European"),
    ("windows-1257", "Windows-1257, Baltic"),
    ("windows-1251", "Windows-1251, Cyrillic"),
    ("koi8-r", "KOI8-R, Cyrillic"),
    ("ibm866", "IBM 866, Cyrillic"),
    ("windows-1253", "Windows-1253, Greek"),
    ("windows-1254", "Windows-1254, Turkish"),
    ("windows-1255", "Windows-1255, Hebrew"),
    ("windows-1256", "Windows-1256, Arabic"),
    ("windows-874", "Windows-874, Thai"),
    ("windows-1258", "Windows-1258, Vietnamese"),
    ("shift_jis", "Shift JIS, Japanese"),
    ("euc-jp", "EUC-JP, Japanese"),
    ("gb18030", "GB 18030, Chinese"),
    ("gbk", "GBK, Chinese"),
    ("big5", "Big5, Chinese"),
    ("euc-kr", "EUC-KR, Korean"),
];

/// The widths of the fields, in points.
const NARROW_WIDTH: f32 = 96.0;
const WIDE_WIDTH: f32 = 152.0;
const ZONE_WIDTH: f32 = 128.0;

/// Draws the settings that were detected when the file was last readable. `is_readable` is `None` while there is no
/// file; if it is false, the user has to choose something first.
pub fn draw(
    ui: &mut Ui,
    form: &mut ImportForm,
    is_readable: Option<bool>,
    sample: Option<&FormatSample>,
) {
    ui.horizontal(|ui| {
        let Some(is_readable) = is_readable else {
            widgets::muted(ui, "Detected from the file");
            return;
        };
        let reading = effective_options(form, sample);
        if let Some(format) = combo_box(ui, ("Format", ""), NARROW_WIDTH, reading.format, &FORMATS)
        {
            form.set_format(format);
        }
        let label = reading.encoding.as_deref();
        let other = label.unwrap_or_default();
        if let Some(label) = combo_box(ui, ("Encoding", other), WIDE_WIDTH, label, &ENCODINGS) {
            form.set_encoding(label);
        }
        if reading.format == Some(FileFormat::Table) {
            let separator = reading.separator;
            let other = separator.map(String::from).unwrap_or_default();
            let names = ("Separator", other.as_str());
            if let Some(separator) = combo_box(ui, names, NARROW_WIDTH, separator, &SEPARATORS) {
                form.set_separator(separator);
            }
            let mut has_header = reading.has_header.unwrap_or_default();
            if ui.checkbox(&mut has_header, "Header row").changed() {
                form.set_has_header(has_header);
            }
        }
        draw_decimal_mark(ui, form, &reading);
        let columns = reading.columns.iter().flatten();
        let mut times = columns.filter(|column| column.is == ColumnUse::Timestamp);
        if !is_readable || times.next().is_some() {
            let mut zone = form.zone.clone().or(reading.time_zone).unwrap_or_default();
            let field = widgets::text_field(ui, &mut zone, "Time zone", ZONE_WIDTH);
            if field.changed() {
                form.set_time_zone(zone);
            }
        }
        // The date order is offered only if some date is ambiguous. It comes last, because it appears and disappears
        // while a time zone is typed.
        let order = reading.date_order;
        if !is_readable || order.is_some() {
            let names = ("Date order", "");
            if let Some(order) = combo_box(ui, names, NARROW_WIDTH, order, &DATE_ORDERS) {
                form.set_date_order(order);
            }
        }
    });
}

/// Offered only for a file with a number such as 1.250.
fn draw_decimal_mark(ui: &mut Ui, form: &mut ImportForm, reading: &FileReadSettings) {
    let mut habits = reading.survey.iter().flat_map(|survey| &survey.habits);
    if !habits.any(|(_, habit)| *habit == CellHabit::AmbiguousNumber) {
        return;
    }
    let (names, current) = (("Decimal mark", ""), reading.decimal_mark);
    if let Some(mark) = combo_box(ui, names, ZONE_WIDTH, current, &DECIMAL_MARKS) {
        form.overrides.decimal_mark = Some(mark);
    }
}

/// The detected settings, overridden by the user's choices.
fn effective_options(form: &ImportForm, sample: Option<&FormatSample>) -> FileReadSettings {
    let detected = sample.map(|sample| sample.reading.clone());
    let detected = detected.unwrap_or_default();
    let overrides = form.overrides.clone();
    FileReadSettings {
        format: overrides.format.or(detected.format),
        encoding: overrides.encoding.or(detected.encoding),
        separator: overrides.separator.or(detected.separator),
        has_header: overrides.has_header.or(detected.has_header),
        columns: overrides.columns.or(detected.columns),
        text_columns: overrides.text_columns,
        date_order: overrides.date_order.or(detected.date_order),
        time_zone: overrides.time_zone.or(detected.time_zone),
        decimal_mark: overrides.decimal_mark,
        survey: detected.survey,
    }
}

/// Draws a drop-down, and returns the clicked entry if it differs from the current one. `other` is shown if the current
/// value is not in the list.
fn combo_box<T: PartialEq + Copy>(
    ui: &mut Ui,
    (name, other): (&str, &str),
    width: f32,
    current: Option<T>,
    all: &[(T, &str)],
) -> Option<T> {
    let known = all.iter().find(|(value, _)| Some(*value) == current);
    let text = match known {
        Some((_, text)) => text,
        None if other.is_empty() => name,
        None => other,
    };
    let mut chosen = None;
    let list = ComboBox::from_id_salt(name)
        .selected_text(text)
        .width(width)
        .truncate()
        .height(size::MENU)
        .show_ui(ui, |ui| {
            for (value, text) in all {
                let is_current = current == Some(*value);
                if ui.selectable_label(is_current, *text).clicked() && !is_current {
                    chosen = Some(*value);
                }
            }
        });
    let name = format!("{name}: {text}");
    list.response
        .widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, &name));
    chosen
}
