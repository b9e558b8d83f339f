//! Renders the results of the `compare` scenario as an SVG bar chart.

use crate::cluster::Kind;
use crate::summary::{Comparison, Metric};

const WIDTH: usize = 760;
const MARGIN: usize = 16;
const BAR_START: usize = 360;
const MAX_BAR_WIDTH: f64 = 300.0;
const ROW_HEIGHT: usize = 18;
const GROUP_GAP: usize = 14;

/// Returns the chart. Each workload has its own linear scale, which starts at zero. The chart compares
/// products, so it omits a second Quorate binary.
pub(crate) fn render(comparisons: &[Comparison]) -> String {
    let mut elements = Vec::new();
    let mut top = MARGIN;
    for Comparison { metric, outcomes } in comparisons.iter().filter(|it| it.metric.is_charted) {
        let Metric { name: workload, unit, .. } = metric;
        let products = outcomes.iter().filter(|(kind, _)| *kind != Kind::Baseline);
        let values: Vec<_> = products.map(|(kind, outcome)| (*kind, outcome.median())).collect();
        let baseline = top + 12;
        elements.push(format!(
            r##"<text x="{MARGIN}" y="{baseline}" font-weight="bold">{workload}</text><text x="{MARGIN}" y="{}" fill="#59636e">{}</text>"##,
            baseline + ROW_HEIGHT,
            if unit.is_higher_better() { "higher is better" } else { "lower is better" },
        ));
        let largest =
            values.iter().filter_map(|(_, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
        for (row, (kind, value)) in values.iter().enumerate() {
            let width = value.unwrap_or(0.0) / largest * MAX_BAR_WIDTH;
            let label = value.map_or_else(|| "did not complete".to_owned(), |it| unit.format(it));
            elements.push(bar(*kind, top + row * ROW_HEIGHT, width, &label));
        }
        top += values.len().max(2) * ROW_HEIGHT + GROUP_GAP;
    }
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{top}" viewBox="0 0 {WIDTH} {top}" font-family="sans-serif" font-size="13" fill="#1f2328">
<rect width="{WIDTH}" height="{top}" fill="#fff"/>
{}
</svg>
"##,
        elements.join("\n")
    )
}

fn bar(kind: Kind, top: usize, width: f64, label: &str) -> String {
    let color = if kind == Kind::Quorate { "#0969da" } else { "#8c959f" };
    let baseline = top + 12;
    format!(
        r#"<text x="{}" y="{baseline}" text-anchor="end">{}</text><rect x="{BAR_START}" y="{top}" width="{width:.1}" height="15" fill="{color}"/><text x="{:.1}" y="{baseline}">{label}</text>"#,
        BAR_START - 8,
        kind.name(),
        BAR_START as f64 + width + 6.0,
    )
}
