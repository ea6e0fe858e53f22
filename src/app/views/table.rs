//! A table of uniform rows of which only the visible ones are drawn: ten rows cost as much as ten thousand.
//!
//! Rows are painted, not laid out; each is one control with the row's text as its accessible name. The table keeps nothing
//! but its scroll position; the caller owns the selection and the sort order.

use std::sync::Arc;

use egui::{
    Color32, CornerRadius, FontId, Galley, Id, Rect, Response, Role, ScrollArea, Sense, Stroke, Ui,
    WidgetInfo, pos2, vec2,
};

use crate::input::dropping;
use crate::query::words;
use crate::theme::{self, Theme, radius, size, space};
use crate::widgets::{elided, focus_ring, term};

/// One column.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    pub name: &'static str,
    /// Points; 0 shares what the others leave over.
    pub width: f32,
    /// Numbers stand on the right.
    pub right: bool,
    /// It is among the first to be left out.
    goes_first: bool,
}

impl Column {
    /// A column of words.
    pub const fn words(name: &'static str, width: f32) -> Column {
        Column {
            name,
            width,
            right: false,
            goes_first: false,
        }
    }

    /// A column of numbers.
    pub const fn numbers(name: &'static str, width: f32) -> Column {
        Column {
            name,
            width,
            right: true,
            goes_first: false,
        }
    }

    /// The same, left out before the columns to its right where not all fit.
    pub const fn goes_first(mut self) -> Column {
        self.goes_first = true;
        self
    }
}

/// Left and right edges of each column in `width` points. Where not all fit, the last ones of a fixed width are left out.
fn edges(columns: &[Column], width: f32) -> Vec<Option<(f32, f32)>> {
    let is_shared = |column: &Column| column.width == 0.0;
    let least = |column: &Column| {
        if is_shared(column) {
            size::COLUMN_LEAST
        } else {
            column.width
        }
    };
    let wanted: f32 = columns.iter().map(|column| least(column) + space::M).sum();
    let mut spare = width + space::M - wanted;
    let mut shown = vec![true; columns.len()];
    let from_the_right = columns.iter().enumerate().skip(1).rev();
    let first = from_the_right
        .clone()
        .filter(|(_, column)| column.goes_first);
    for (index, column) in first.chain(from_the_right) {
        if spare < 0.0 && shown[index] && !is_shared(column) {
            shown[index] = false;
            spare += column.width + space::M;
        }
    }
    let sharing = columns.iter().filter(|column| is_shared(column)).count();
    let more = (spare / sharing.max(1) as f32).max(0.0);
    let mut left = 0.0;
    let edge = |(column, shown): (&Column, bool)| {
        let own = least(column) + if is_shared(column) { more } else { 0.0 };
        let edge = shown.then_some((left, left + own))?;
        left += own + space::M;
        Some(edge)
    };
    columns.iter().zip(shown).map(edge).collect()
}

/// Draws the names of the columns and explains those that are terms. With `sorted` (column, descending), a click asks for
/// another order.
pub fn header(ui: &mut Ui, columns: &[Column], sorted: Option<(usize, bool)>) -> Option<usize> {
    let theme = Theme::of(ui);
    let (rect, whole) =
        ui.allocate_exact_size(vec2(ui.available_width(), size::HEADER), Sense::hover());
    let inner = rect.shrink2(vec2(space::S, 0.0));
    let mut asked = None;
    let edges = edges(columns, inner.width());
    for (index, (edge, column)) in edges.into_iter().zip(columns).enumerate() {
        let Some((left, right)) = edge else {
            continue;
        };
        let cell =
            Rect::from_x_y_ranges(inner.left() + left..=inner.left() + right, rect.y_range());
        let mut ink = theme.muted;
        let mut name = column.name.to_owned();
        if let Some((by, descending)) = sorted {
            let response = ui.interact(cell, ui.scope_id().with(("column", index)), Sense::click());
            let chosen = by == index;
            response.widget_info(|| {
                WidgetInfo::selected(
                    Role::ColumnHeader,
                    true,
                    chosen,
                    format!("Sort by {}", column.name),
                )
            });
            if chosen {
                name.push_str(if descending { " ↓" } else { " ↑" });
            }
            if chosen || response.hovered() {
                ink = theme.text;
            }
            focus_ring(ui, &response, cell);
            if response.clicked() {
                asked = Some(index);
            }
            if let Some(word) = words::of_label(column.name) {
                term::explain_hovered(&response, word);
            }
        }
        let galley = elided(ui, &name, theme::small(), ink, cell.width());
        let text = put(ui, galley, cell, column.right, ink);
        if sorted.is_none() {
            term::column_term(ui, text, whole.id.with(column.name), column.name);
        }
    }
    ui.painter()
        .hline(rect.x_range(), rect.bottom(), theme.hairline());
    // The rows begin right below the line.
    ui.add_space(-ui.spacing().item_spacing.y);
    asked
}

/// Writes a text into its cell; where it stands.
fn put(ui: &Ui, galley: Arc<Galley>, cell: Rect, right: bool, ink: Color32) -> Rect {
    let x = if right {
        cell.right() - galley.size().x
    } else {
        cell.left()
    };
    let y = cell.center().y - galley.size().y / 2.0;
    let stands = Rect::from_min_size(pos2(x, y), galley.size());
    ui.painter().galley(stands.min, galley, ink);
    stands
}

/// One visible row while its cells are filled, left to right.
pub struct Cells<'a> {
    ui: &'a Ui,
    rect: Rect,
    columns: &'a [Column],
    edges: &'a [Option<(f32, f32)>],
    next: usize,
    name: String,
}

impl Cells<'_> {
    /// Text in the next cell.
    pub fn text(&mut self, text: &str, font: FontId, ink: Color32) {
        self.marked(None, text, font, ink);
    }

    /// A number, offset or time in the next cell.
    pub fn mono(&mut self, text: &str) {
        let ink = Theme::of(self.ui).text;
        self.text(text, theme::mono(), ink);
    }

    /// A number that steps back.
    pub fn mono_muted(&mut self, text: &str) {
        let ink = Theme::of(self.ui).muted;
        self.text(text, theme::mono(), ink);
    }

    /// Text after a small coloured mark: a record's key.
    pub fn marked(&mut self, mark: Option<Color32>, text: &str, font: FontId, ink: Color32) {
        let (Some(&edge), Some(column)) = (self.edges.get(self.next), self.columns.get(self.next))
        else {
            return;
        };
        self.next += 1;
        if !text.is_empty() {
            if !self.name.is_empty() {
                self.name.push_str(", ");
            }
            self.name.push_str(text);
        }
        let Some((left, right)) = edge else {
            return;
        };
        let mut cell = Rect::from_x_y_ranges(
            self.rect.left() + left..=self.rect.left() + right,
            self.rect.y_range(),
        );
        if let Some(color) = mark {
            let side = size::KEY_MARK;
            let square = Rect::from_center_size(
                pos2(cell.left() + side / 2.0, cell.center().y),
                vec2(side, side),
            );
            self.ui
                .painter()
                .rect_filled(square, CornerRadius::same(radius::SMALL), color);
            cell.min.x += side + space::S;
        }
        let galley = elided(self.ui, text, font, ink, cell.width());
        put(self.ui, galley, cell, column.right, ink);
    }

    /// A small curve of numbers from 0 to the largest in the next cell, called by `word`.
    pub fn curve(&mut self, numbers: &[f32], word: &str, ink: Color32) {
        let Some(&edge) = self.edges.get(self.next) else {
            return;
        };
        self.next += 1;
        if !word.is_empty() {
            self.name.push_str(", ");
            self.name.push_str(word);
        }
        let Some((left, right)) = edge else {
            return;
        };
        let whole = self.rect.shrink2(vec2(0.0, size::CURVE_MARGIN));
        let cell = Rect::from_x_y_ranges(
            self.rect.left() + left..=self.rect.left() + right,
            whole.y_range(),
        );
        let most = numbers.iter().copied().fold(1.0_f32, f32::max);
        let step = cell.width() / numbers.len().saturating_sub(1).max(1) as f32;
        let at = |(index, number): (usize, &f32)| {
            let x = cell.left() + step * index as f32;
            pos2(x, cell.bottom() - cell.height() * number / most)
        };
        let points = numbers.iter().enumerate().map(at).collect();
        let stroke = Stroke::new(size::LINE, ink);
        self.ui.painter().add(egui::Shape::line(points, stroke));
    }

    /// Files dropped on the row are for this topic.
    pub fn takes_files(&self, topic: &str) {
        dropping::takes_files(self.ui, self.rect, topic);
    }

    /// Leaves the next cell empty.
    pub fn blank(&mut self) {
        self.next += 1;
    }
}

/// What the caller says about the rows.
pub struct Rows<'a> {
    pub columns: &'a [Column],
    pub count: usize,
    /// Which row is selected, if it is among them.
    pub selected: Option<usize>,
    /// Bring the selected row into sight.
    pub reveal: bool,
    /// Rows that came in above the first since the last frame: what is read stays where it is.
    pub pushed: usize,
}

/// Draws the rows into the rest of the space; returns the clicked row and whether it was a double click.
pub fn rows(
    ui: &mut Ui,
    id: impl std::hash::Hash + std::fmt::Debug,
    rows: &Rows<'_>,
    mut cells: impl FnMut(usize, &mut Cells<'_>),
) -> Option<(usize, bool)> {
    let id = ui.scope_id().with(id);
    let mut area = ScrollArea::vertical()
        .id_salt(id)
        .auto_shrink([false, false]);
    if let Some(offset) = jump(ui, id, rows) {
        area = area.vertical_scroll_offset(offset);
    }
    let mut clicked = None;
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = 0.0;
        let output = area.show_rows(ui, size::ROW, rows.count, |ui, visible| {
            let width = ui.available_width();
            let edges = edges(rows.columns, width - space::S * 2.0);
            for index in visible {
                let (rect, response) =
                    ui.allocate_exact_size(vec2(width, size::ROW), Sense::click());
                let name = row(ui, rect, &response, rows, &edges, index, &mut cells);
                let selected = rows.selected == Some(index);
                response.widget_info(|| {
                    WidgetInfo::selected(Role::ListBoxOption, true, selected, &name)
                });
                if response.clicked() || response.double_clicked() {
                    clicked = Some((index, response.double_clicked()));
                }
            }
        });
        ui.data_mut(|kept| {
            kept.insert_temp(
                id,
                (output.state.clamped_offset().y, output.inner_rect.height()),
            );
        });
    });
    clicked
}

/// Where to scroll to, when the selected row must be seen or rows came in above.
fn jump(ui: &Ui, id: Id, rows: &Rows<'_>) -> Option<f32> {
    let Some((offset, height)) = ui.data(|kept| kept.get_temp::<(f32, f32)>(id)) else {
        // The first frame: the height is not known yet, so the row comes to the top but for one.
        let above = rows.selected.filter(|_| rows.reveal)?.saturating_sub(1);
        return Some(above as f32 * size::ROW);
    };
    if rows.reveal
        && let Some(selected) = rows.selected
    {
        let top = selected as f32 * size::ROW;
        if top < offset {
            return Some(top);
        }
        if top + size::ROW > offset + height {
            return Some(top + size::ROW - height);
        }
    }
    (rows.pushed > 0 && offset > 0.0).then_some(offset + rows.pushed as f32 * size::ROW)
}

fn row(
    ui: &Ui,
    rect: Rect,
    response: &Response,
    rows: &Rows<'_>,
    edges: &[Option<(f32, f32)>],
    index: usize,
    cells: &mut impl FnMut(usize, &mut Cells<'_>),
) -> String {
    let theme = Theme::of(ui);
    let ground = if rows.selected == Some(index) {
        Some(theme.selected)
    } else if response.hovered() {
        Some(theme.hover)
    } else {
        None
    };
    if let Some(color) = ground {
        ui.painter()
            .rect_filled(rect, CornerRadius::same(radius::SMALL), color);
    }
    ui.painter().hline(
        rect.x_range(),
        rect.bottom() - size::LINE / 2.0,
        Stroke::new(size::LINE, theme.hover),
    );
    focus_ring(ui, response, rect);
    let mut filling = Cells {
        ui,
        rect: rect.shrink2(vec2(space::S, 0.0)),
        columns: rows.columns,
        edges,
        next: 0,
        name: String::new(),
    };
    cells(index, &mut filling);
    filling.name
}

/// The leading columns that fit into a width; at least one.
pub fn fitting(columns: &[Column], mut width: f32) -> &[Column] {
    let fit = columns.iter().take_while(|column| {
        width -= column.width + space::M;
        width >= 0.0
    });
    &columns[..fit.count().max(1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_without_a_width_takes_what_is_left() {
        let columns = [
            Column::words("a", 0.0),
            Column::numbers("b", 100.0),
            Column::numbers("c", 60.0),
        ];
        let edges = edges(&columns, 500.0);
        assert_eq!(edges[0], Some((0.0, 316.0)));
        assert_eq!(edges[2], Some((440.0, 500.0)));
    }

    #[test]
    fn a_column_that_would_be_cut_is_left_out() {
        let columns = [
            Column::numbers("a", 100.0),
            Column::numbers("b", 200.0),
            Column::words("c", 0.0),
        ];
        let narrow = [Some((0.0, 100.0)), None, Some((112.0, 300.0))];
        assert_eq!(edges(&columns, 300.0), narrow);
        let columns = [columns[2], columns[0].goes_first(), columns[1]];
        let narrow = [Some((0.0, 138.0)), None, Some((150.0, 350.0))];
        assert_eq!(edges(&columns, 350.0), narrow);
    }
}
