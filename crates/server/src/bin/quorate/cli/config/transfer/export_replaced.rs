//! Remembers what exports have replaced in a file and its section, so that `apply` can tell a discarded
//! export from an edited one.

use std::collections::BTreeSet;

use quorate_core::content::Md5;
use serde::{Deserialize, Serialize};

use crate::client::config_metadata::FileMetadata;

/// Maximum number of replacements that are remembered for one configuration.
const MAX_REPLACEMENTS: usize = 16;

/// Maximum number of lines by which one replacement is recognized.
const MAX_LINES: usize = 16;

/// The digests of the parts of a file and its section.
pub(super) struct FileParts {
    content: String,
    lines: BTreeSet<String>,
    fields: BTreeSet<String>,
}

impl FileParts {
    pub(super) fn of(content: &str, metadata: &FileMetadata) -> Self {
        let digest =
            |kind: &str, text: &str| Md5::compute(format!("{kind}:{text}").as_bytes()).to_string();
        let content = content.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let lines = content.lines().filter(|it| !it.trim().is_empty());
        let fields = metadata.fields().into_iter();
        Self {
            content: digest("content", &content),
            lines: lines.map(|it| digest("line", it)).collect(),
            fields: fields.filter_map(|(field, value)| Some(digest(field, value?))).collect(),
        }
    }

    fn has(&self, digest: &str) -> bool {
        digest == self.content || self.lines.contains(digest) || self.fields.contains(digest)
    }
}

/// One change that an export made to a content or a field.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ReplacedPart {
    removed: Vec<String>,
    added: Vec<String>,
}

impl ReplacedPart {
    fn is_restored_by(&self, file: &FileParts) -> bool {
        self.removed.iter().all(|it| file.has(it)) && !self.added.iter().any(|it| file.has(it))
    }
}

/// The changes that exports made for one configuration, starting with the last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplacedParts(Vec<ReplacedPart>);

impl ReplacedParts {
    /// Adds the replacement of `old` by `new`. The changed lines identify `old` even after other edits.
    pub(super) fn and(self, old: &FileParts, new: &FileParts) -> Self {
        let only_in = |a: &FileParts, b: &FileParts| -> Vec<String> {
            a.lines.difference(&b.lines).take(MAX_LINES).cloned().collect()
        };
        let mut content = ReplacedPart { removed: only_in(old, new), added: only_in(new, old) };
        if content.removed.is_empty() {
            content.removed.push(old.content.clone());
        }
        let fields = old
            .fields
            .iter()
            .map(|it| ReplacedPart { removed: vec![it.clone()], added: Vec::new() });
        let mut seen = BTreeSet::new();
        let all = std::iter::once(content).chain(fields).chain(self.0);
        let kept = all.filter(|it| !it.is_restored_by(new) && seen.insert(it.clone()));
        Self(kept.take(MAX_REPLACEMENTS).collect())
    }

    /// Returns whether a file undoes one of the changes completely.
    pub(super) fn is_restored_by(&self, file: &FileParts) -> bool {
        self.0.iter().any(|it| it.is_restored_by(file))
    }
}
