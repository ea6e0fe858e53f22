//! Rows of cells under named columns, one line each, cut with an ellipsis.

use egui::{
    Align, Color32, CornerRadius, FontId, Rect, Response, Role, Sense, Ui, WidgetInfo, pos2, vec2,
};

use super::list::{Keyed, rows};
use super::{elided, focus_ring, term};
use crate::theme::{self, Theme, radius, size, space};

/// One column of a table.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    pub name: &'static str,
    /// Points; columns without a width share what is left.
    pub width: Option<f32>,
    /// `Align::Max` for numbers.
    pub align: Align,
    /// Which is left out first where texts have no room: 1, then 2. One with 0 stays.
    goes: u8,
}

impl Column {
    /// A column of text that takes its share of the width.
    pub const fn text(name: &'static str) -> Column {
        Column {
            name,
            width: None,
            align: Align::Min,
            goes: 0,
        }
    }

    /// A column of text of a fixed width.
    pub const fn fixed(name: &'static str, width: f32) -> Column {
        Column {
            name,
            width: Some(width),
            align: Align::Min,
            goes: 0,
        }
    }

    /// A column of numbers.
    pub const fn number(name: &'static str, width: f32) -> Column {
        Column {
            name,
            width: Some(width),
            align: Align::Max,
            goes: 0,
        }
    }

    /// The same, left out as the `nth` where texts have no room.
    pub const fn goes(mut self, nth: u8) -> Column {
        self.goes = nth;
        self
    }
}

/// One cell: its text, font and colour.
pub struct Cell {
    text: String,
    font: FontId,
    color: Option<Color32>,
}

impl Cell {
    /// Words.
    pub fn text(text: impl Into<String>) -> Cell {
        Cell {
            text: text.into(),
            font: theme::body(),
            color: None,
        }
    }

    /// Numbers, offsets, ids, bytes.
    pub fn mono(text: impl Into<String>) -> Cell {
        Cell {
            text: text.into(),
            font: theme::mono(),
            color: None,
        }
    }

    /// The same in another colour.
    pub fn color(mut self, color: Color32) -> Cell {
        self.color = Some(color);
        self
    }
}

/// Space between columns, points.
const GAP: f32 = space::L;
/// The least a column of text is wide, as long as others can be left out.
const TEXT_LEAST: f32 = 72.0;

/// Where each column lies in `rect`; nowhere if it is left out.
fn places(rect: Rect, columns: &[Column]) -> Vec<Option<Rect>> {
    let inner = rect.shrink2(vec2(space::S, 0.0));
    let stays = |column: &Column, gone: u8| column.goes == 0 || column.goes > gone;
    // What a column of text gets once so many are gone.
    let share = |gone: u8| {
        let kept = || columns.iter().filter(|column| stays(column, gone));
        let fixed: f32 = kept().filter_map(|column| column.width).sum();
        let gaps = GAP * (kept().count().saturating_sub(1)) as f32;
        let flexible = kept().filter(|c| c.width.is_none()).count().max(1);
        ((inner.width() - fixed - gaps) / flexible as f32).max(0.0)
    };
    let last = columns.iter().map(|column| column.goes).max().unwrap_or(0);
    let enough = (0..last).find(|gone| share(*gone) >= TEXT_LEAST);
    let gone = enough.unwrap_or(last);
    let share = share(gone);
    let mut x = inner.left();
    let place = |column: &Column| {
        if !stays(column, gone) {
            return None;
        }
        let width = column.width.unwrap_or(share);
        let place = Rect::from_min_size(pos2(x, rect.top()), vec2(width, rect.height()));
        x += width + GAP;
        Some(place)
    };
    columns.iter().map(place).collect()
}

/// Writes a text into its place; where it stands, and whether it was cut.
fn put(
    ui: &Ui,
    place: Rect,
    align: Align,
    text: &str,
    font: FontId,
    color: Color32,
) -> (Rect, bool) {
    let galley = elided(ui, text, font, color, place.width());
    let cut = galley.elided;
    let x = match align {
        Align::Max => place.right() - galley.size().x,
        _ => place.left(),
    };
    let at = pos2(x, place.center().y - galley.size().y / 2.0);
    let stands = Rect::from_min_size(at, galley.size());
    ui.painter().galley(at, galley, color);
    (stands, cut)
}

/// The names of the columns with a line under them; those that are terms are explained.
pub fn table_header(ui: &mut Ui, columns: &[Column]) {
    let theme = Theme::of(ui);
    let (rect, header) =
        ui.allocate_exact_size(vec2(ui.available_width(), size::ROW), Sense::hover());
    for (place, column) in places(rect, columns).into_iter().zip(columns) {
        let Some(place) = place else {
            continue;
        };
        let font = theme::small();
        let (text, _) = put(ui, place, column.align, column.name, font, theme.muted);
        term::column_term(ui, text, header.id.with(column.name), column.name);
    }
    ui.painter()
        .hline(rect.x_range(), rect.bottom(), theme.hairline());
}

/// One row; `name` is what it is called for those who cannot see it.
pub fn table_row(
    ui: &mut Ui,
    columns: &[Column],
    cells: &[Cell],
    selected: bool,
    name: &str,
) -> Response {
    let theme = Theme::of(ui);
    let (rect, response) =
        ui.allocate_exact_size(vec2(ui.available_width(), size::ROW), Sense::click());
    response.widget_info(|| WidgetInfo::selected(Role::ListBoxOption, true, selected, name));
    if !ui.is_rect_visible(rect) {
        return response;
    }
    if selected || response.hovered() {
        let ground = if selected {
            theme.selected
        } else {
            theme.hover
        };
        let corner = CornerRadius::same(radius::CONTROL);
        ui.painter().rect_filled(rect, corner, ground);
    }
    focus_ring(ui, &response, rect);
    let mut hidden = None;
    for ((place, column), cell) in places(rect, columns).into_iter().zip(columns).zip(cells) {
        let Some(place) = place else {
            continue;
        };
        let color = cell.color.unwrap_or(theme.text);
        let (_, cut) = put(
            ui,
            place,
            column.align,
            &cell.text,
            cell.font.clone(),
            color,
        );
        let under = response
            .hover_pos()
            .is_some_and(|pointer| place.contains(pointer));
        if cut && under {
            hidden = Some(cell.text.clone());
        }
    }
    match hidden {
        Some(whole) => response.on_hover_text(whole),
        None => response,
    }
}

/// A row's accessible name: each cell after its column's name.
pub fn spoken(columns: &[Column], cells: &[Cell]) -> String {
    let each = columns
        .iter()
        .zip(cells)
        .map(|(column, cell)| format!("{} {}", column.name, cell.text));
    each.collect::<Vec<_>>().join(", ")
}

/// A whole table that asks only for the cells in view. A click counts as a move, a double click as Enter.
pub fn table(
    ui: &mut Ui,
    salt: &str,
    columns: &[Column],
    len: usize,
    current: Option<usize>,
    mut cells: impl FnMut(usize) -> Vec<Cell>,
) -> Keyed {
    table_header(ui, columns);
    let mut clicked = None;
    let keyed = rows(ui, salt, len, size::ROW, current, |ui, index| {
        let cells = cells(index);
        let row = table_row(
            ui,
            columns,
            &cells,
            current == Some(index),
            &spoken(columns, &cells),
        );
        if row.clicked() {
            clicked = Some(Keyed {
                moved: Some(index),
                opened: row.double_clicked(),
            });
        }
    });
    clicked.unwrap_or(keyed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_room_while_a_number_can_go() {
        let columns = [
            Column::text("name"),
            Column::number("sent", 80.0).goes(1),
            Column::number("failed", 80.0),
        ];
        let width = |whole: f32| {
            let rect = Rect::from_min_size(pos2(0.0, 0.0), vec2(whole, size::ROW));
            let places = places(rect, &columns).into_iter();
            let widths = places.map(|place| place.map(|place| place.width()));
            widths.collect::<Vec<_>>()
        };
        let around = 2.0 * space::S + GAP;
        let (name, number) = (Some(100.0), Some(80.0));
        assert_eq!(width(around + GAP + 260.0), [name, number, number]);
        assert_eq!(width(around + 180.0), [name, None, number]);
    }
}
