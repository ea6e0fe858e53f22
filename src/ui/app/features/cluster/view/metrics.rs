//! The line above the cluster diagram that counts the users' partitions by their health. It always has the same
//! entries and the same height, so a fault moves nothing. At its end it offers to rebalance the leaders, when that would change one.

use egui::{
    Align, Button, Color32, Layout, RichText, Role, Sense, Ui, UiBuilder, WidgetInfo, pos2, vec2,
};
use klar_query::format;
use klar_widgets::theme::{self, ColorTheme, size, space};

use crate::components::cluster_operations::can_balance;
use crate::context::ViewContext;
use crate::features::cluster::reassignment_actions::{REBALANCE_LEADERS, rebalance_leaders};

struct HealthMetric {
    name: &'static str,
    description: &'static str,
    partitions: usize,
    /// The colour of a count above zero.
    color: Color32,
}

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let theme = ColorTheme::of(ui);
    let problems = view.partition_stats().problems.users;
    let metrics = [
        HealthMetric {
            name: "Offline",
            description: "Partitions without a working leader. Clients that look for one find none.",
            partitions: problems.offline,
            color: theme.bad,
        },
        HealthMetric {
            name: "Writes blocked",
            description: "Partitions where writes with acks=all wait or are rejected, including the offline ones.",
            partitions: problems.offline + problems.write_blocked,
            color: theme.bad,
        },
        HealthMetric {
            name: "Under-replicated",
            description: "Online partitions with a replica that is not in sync, so that they can survive fewer failures.",
            partitions: problems.under_replicated,
            color: theme.warning,
        },
    ];
    ui.horizontal(|ui| {
        ui.spacing_mut().item_spacing.x = space::L;
        for metric in &metrics {
            draw_metric(ui, metric);
        }
        if ui.available_width() >= size::FILTER {
            klar_widgets::small(ui, &super::header::size_summary(view));
        }
        draw_rebalance_offer(ui, view);
    });
}

fn draw_rebalance_offer(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let imbalanced = view.partition_stats().imbalanced;
    if imbalanced == 0 || !can_balance(view) {
        return;
    }
    // A child takes no space from the line, whose height therefore stays the same.
    let available = UiBuilder::new().max_rect(ui.available_rect_before_wrap());
    let mut ui = ui.new_child(available.layout(Layout::right_to_left(Align::Center)));
    let text = RichText::new(REBALANCE_LEADERS).font(theme::small());
    let text = text.color(ColorTheme::of(&ui).accent);
    let link = ui.add(Button::new(text).frame(false).small().truncate());
    let partitions = format::pluralize(imbalanced as u64, "partition");
    let name = format!("{REBALANCE_LEADERS} of {partitions}");
    link.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
    let tooltip = format!("Elect the preferred leader of {partitions} again");
    if link.on_hover_text(tooltip).clicked() {
        rebalance_leaders(view);
    }
}

fn draw_metric(ui: &mut Ui, metric: &HealthMetric) {
    let theme = ColorTheme::of(ui);
    let (name_color, count_color) = match metric.partitions {
        0 => (theme.muted, theme.muted),
        _ => (theme.text, metric.color),
    };
    let count = format::count(metric.partitions as u64);
    let label = format!("{} {count}", metric.name);
    let painter = ui.painter();
    let name = painter.layout_no_wrap(metric.name.to_owned(), theme::small(), name_color);
    let count = painter.layout_no_wrap(count, theme::mono(), count_color);
    let count_offset = name.size().x + space::S;
    let wanted = vec2(count_offset + count.size().x, size::LINK_ROW);
    let (rect, response) = ui.allocate_exact_size(wanted, Sense::hover());
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &label));
    response.on_hover_text(metric.description);
    for (offset, galley) in [(0.0, name), (count_offset, count)] {
        let top = rect.center().y - galley.size().y / 2.0;
        let at = pos2(rect.left() + offset, top);
        ui.painter().galley(at, galley, theme.text);
    }
}
