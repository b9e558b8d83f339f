//! Renders the results of the `compare` scenario as an SVG bar chart.

use crate::cluster::Kind;

const WIDTH: usize = 760;
const MARGIN: usize = 16;
const BAR_START: usize = 340;
const MAX_BAR_WIDTH: f64 = 320.0;
const ROW_HEIGHT: usize = 18;
const GROUP_GAP: usize = 14;

#[derive(Clone, Copy)]
pub(crate) enum Unit {
    PerSecond,
    Milliseconds,
    Mebibytes,
}

impl Unit {
    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Self::PerSecond => format!("{value:.0} /s"),
            Self::Milliseconds => format!("{value:.0} ms"),
            Self::Mebibytes => format!("{value:.0} MiB"),
        }
    }

    const fn direction(self) -> &'static str {
        match self {
            Self::PerSecond => "higher is better",
            Self::Milliseconds | Self::Mebibytes => "lower is better",
        }
    }
}

/// The result of one workload for each system that ran it.
pub(crate) struct Comparison {
    pub(crate) workload: String,
    pub(crate) unit: Unit,
    pub(crate) values: Vec<(Kind, f64)>,
}

/// Returns the chart. Each workload has its own linear scale, which starts at zero. The chart compares
/// products, so it omits a second Quorate binary.
pub(crate) fn render(comparisons: &[Comparison]) -> String {
    let mut elements = Vec::new();
    let mut top = MARGIN;
    for Comparison { workload, unit, values } in comparisons {
        let values: Vec<_> = values.iter().filter(|(kind, _)| *kind != Kind::Baseline).collect();
        let baseline = top + 12;
        elements.push(format!(
            r##"<text x="{MARGIN}" y="{baseline}" font-weight="bold">{workload}</text><text x="{MARGIN}" y="{}" fill="#59636e">{}</text>"##,
            baseline + ROW_HEIGHT,
            unit.direction(),
        ));
        let largest = values.iter().map(|(_, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
        for (row, (kind, value)) in values.iter().enumerate() {
            let width = value / largest * MAX_BAR_WIDTH;
            elements.push(bar(*kind, top + row * ROW_HEIGHT, width, &unit.format(*value)));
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
