//! The contents of `table.toml`, whose header explains the format.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use serde::Deserialize;

/// The limits for the cost at ten times the size, as multiples of the usual cost.
const MAX_ANSWER_RATIO: f64 = 2.0;
const MAX_JOB_RATIO: f64 = 15.0;
/// The shape whose quantities the other shapes override.
const BASE_SHAPE: &str = "usual";
/// The variables that hold the tokens of the two measured users.
pub(super) const ADMIN: &str = "admin";
const LIMITED: &str = "limited";

#[derive(Deserialize)]
pub(super) struct FeatureTable {
    /// Environment variables of the nodes.
    pub(super) settings: BTreeMap<String, String>,
    shapes: BTreeMap<String, Shape>,
    pub(super) install: Vec<InstallStep>,
    /// Texts that mark an incomplete result.
    pub(super) incomplete: Vec<String>,
    answers: Vec<FeatureRow>,
    jobs: Vec<FeatureRow>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Shape {
    fixed: BTreeMap<String, u32>,
    growing: BTreeMap<String, u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct InstallStep {
    /// The quantity that gives the number of repetitions.
    pub(super) times: Option<String>,
    pub(super) run: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct FeatureRow {
    page: Option<String>,
    /// Tells apart the rows of one page or command.
    note: Option<String>,
    admin_only: bool,
    pub(super) before: String,
    pub(super) run: String,
    pub(super) after: String,
    /// An exit code that is accepted besides 0.
    pub(super) exit: i32,
    /// Text that the output must contain.
    pub(super) expect: String,
}

/// A row, run by one user.
pub(super) struct Case<'a> {
    pub(super) name: String,
    pub(super) row: &'a FeatureRow,
    pub(super) user: &'static str,
    pub(super) max_ratio: f64,
}

impl FeatureTable {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
        Ok(toml::from_str(&text)?)
    }

    /// Returns the quantities of a shape, the growing ones at `percent` of their usual value.
    pub(super) fn quantities(
        &self,
        shape: &str,
        percent: u32,
    ) -> anyhow::Result<BTreeMap<String, String>> {
        let mut quantities = BTreeMap::new();
        for name in [BASE_SHAPE, shape] {
            let shape = self.shapes.get(name).with_context(|| format!("no shape {name:?}"))?;
            for (name, count) in &shape.fixed {
                quantities.insert(name.clone(), count.to_string());
            }
            for (name, count) in &shape.growing {
                quantities.insert(name.clone(), (count * percent).div_ceil(100).to_string());
            }
        }
        Ok(quantities)
    }

    pub(super) fn cases(&self) -> Vec<Case<'_>> {
        let mut cases = Vec::new();
        for (rows, max_ratio) in [(&self.answers, MAX_ANSWER_RATIO), (&self.jobs, MAX_JOB_RATIO)] {
            for row in rows {
                cases.push(row.case(ADMIN, max_ratio));
                // Whatever the limited user asks, the answer is about one small namespace.
                cases.extend((!row.admin_only).then(|| row.case(LIMITED, MAX_ANSWER_RATIO)));
            }
        }
        cases
    }
}

impl FeatureRow {
    fn case(&self, user: &'static str, max_ratio: f64) -> Case<'_> {
        let subject = match &self.page {
            Some(page) => format!("page {page}"),
            None => self.run.trim().trim_start_matches("quorate ").to_owned(),
        };
        let note = self.note.as_ref().map(|note| format!(", {note}")).unwrap_or_default();
        Case { name: format!("{user}: {subject}{note}"), row: self, user, max_ratio }
    }
}
