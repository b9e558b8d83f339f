//! The masked view of content: `path = value` lines without comments and without secrets.
//!
//! The view is built from the scalars that a parser located, never by editing the source text.
//! Whatever the parser does not understand therefore cannot appear in it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::content::{ContentType, Md5};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::detection::{Concealment, KnownStructure, detect, is_distinctive};
use super::disclosure::is_named_secret;
use super::embedded::CredentialUrl;
use super::rules::SecretRules;
use crate::codec::line_column;
use crate::document::error::UnreadableContent;
use crate::document::findings::PitfallCounts;
use crate::document::flat::{FlatContent, FlatValue};
use crate::document::format::DocumentFormat;
use crate::document::readers;
use crate::document::text::BOM;

/// The text that stands for a secret.
pub const PLACEHOLDER: &str = "<quorate:masked>";

/// The reason a view hides all of the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum HiddenReason {
    /// The data ID starts with `cipher-`.
    Cipher,
    /// A `configs` pattern matches.
    Rule,
    /// The content is not a properties, YAML, JSON or TOML document.
    Unparsable,
    TooLarge,
    /// The namespace's `secrets.json` is invalid.
    InvalidRules,
}

impl HiddenReason {
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Cipher => "its data ID starts with cipher-",
            Self::Rule => "a rule in QUORATE/secrets.json matches it",
            Self::Unparsable => {
                "it cannot be parsed as properties, YAML, JSON or TOML, or has a property without = or :"
            }
            Self::TooLarge => "it is too large to mask",
            Self::InvalidRules => "QUORATE/secrets.json is invalid",
        }
    }
}

/// Whether a diff may show that a secret changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretComparison {
    Allowed,
    /// The caller controls one side, and could use the result to test guesses.
    Denied,
}

/// The position of a line: the number of its document, and the path that it shows.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct ValuePath {
    document: usize,
    path: String,
}

/// The parts of a path and a value that a line does not show.
#[derive(PartialEq, Eq)]
struct HiddenParts {
    path: String,
    value: String,
}

struct ViewEntry {
    at: ValuePath,
    shown: String,
    secret: Option<HiddenParts>,
    /// The offset in the content of what the path names, after any byte order mark.
    source: usize,
}

impl ViewEntry {
    fn new(flat: &FlatContent<'_>, value: &FlatValue<'_>, concealment: Concealment<'_>) -> Self {
        let mut path = value.path.clone();
        let written = value.scalar.written.to_string();
        let (shown, secret) = match concealment {
            Concealment::Nothing => (written, None),
            Concealment::Credentials(CredentialUrl { scheme, user_info, address, tail }) => {
                let [start, end] =
                    [user_info, tail].map(|it| if it.is_empty() { "" } else { PLACEHOLDER });
                let secret =
                    HiddenParts { path: String::new(), value: format!("{user_info} {tail}") };
                (format!("{scheme}://{start}{address}{end}"), Some(secret))
            }
            Concealment::Value(end) | Concealment::Key(end) => (
                PLACEHOLDER.to_owned(),
                Some(HiddenParts { path: path.split_off(end), value: written }),
            ),
        };
        let source = flat.source_offset(value, path.len()).unwrap_or_default();
        if matches!(concealment, Concealment::Key(_)) {
            path.push_str(PLACEHOLDER);
        }
        Self { at: ValuePath { document: value.document, path }, shown, secret, source }
    }
}

/// One value, as a view shows it.
pub(crate) struct ViewLine<'a> {
    pub(crate) path: &'a str,
    pub(crate) shown: &'a str,
    pub(crate) is_secret: bool,
}

/// Parsed content with its secrets marked. It holds them for comparison, so it is not `Debug`.
#[derive(Default)]
pub(crate) struct MaskedView {
    entries: Vec<ViewEntry>,
    hidden: Option<HiddenReason>,
    pub(super) has_comments: bool,
    pitfalls: PitfallCounts,
}

impl MaskedView {
    /// Returns a view that shows nothing of the content.
    pub(crate) fn hide(reason: HiddenReason, content: &[u8]) -> Self {
        let secret =
            Some(HiddenParts { path: String::new(), value: Md5::compute(content).to_string() });
        let shown = PLACEHOLDER.to_owned();
        let entry = ViewEntry { at: ValuePath::default(), shown, secret, source: 0 };
        Self { entries: vec![entry], hidden: Some(reason), ..Self::default() }
    }

    /// Parses content by its type, or else by the extension of its data ID.
    pub(crate) fn new(
        rules: &SecretRules,
        data_id: &str,
        kind: ContentType,
        content: &[u8],
    ) -> Self {
        // As properties, such a secret would be shown as a name.
        if is_named_secret(rules, data_id, kind, content) {
            return Self::hide(HiddenReason::Unparsable, content);
        }
        let structure = KnownStructure::of(data_id);
        match Self::parse(rules, structure, DocumentFormat::of(data_id, kind), content) {
            Ok(view) => view,
            Err(UnreadableContent::Malformed) => Self::hide(HiddenReason::Unparsable, content),
            Err(UnreadableContent::TooLarge) => Self::hide(HiddenReason::TooLarge, content),
        }
    }

    fn parse(
        rules: &SecretRules,
        structure: KnownStructure,
        format: Option<DocumentFormat>,
        content: &[u8],
    ) -> Result<Self, UnreadableContent> {
        let tree = readers::tree(format, content)?;
        // Such a line may be part of a pasted certificate, which would be shown as a name.
        if tree.has_bare_line() {
            return Err(UnreadableContent::Malformed);
        }
        Self::of(rules, structure, &FlatContent::new(&tree)?)
    }

    pub(crate) fn of(
        rules: &SecretRules,
        structure: KnownStructure,
        flat: &FlatContent<'_>,
    ) -> Result<Self, UnreadableContent> {
        let found = flat.values.iter().zip(detect(rules, structure, flat)?);
        Ok(Self {
            entries: found.map(|(value, it)| ViewEntry::new(flat, value, it)).collect(),
            hidden: None,
            has_comments: !flat.tree.comments.is_empty(),
            pitfalls: flat.tree.pitfalls.clone(),
        })
    }

    /// Returns a line for each pitfall that this content has more often than `other`.
    pub(super) fn further_pitfalls(&self, other: &Self) -> String {
        let further =
            self.pitfalls.iter().filter(|(it, count)| other.pitfalls.get(it) < Some(count));
        further.map(|(it, _)| format!("# warning: {it}\n")).collect()
    }

    pub(crate) const fn hidden(&self) -> Option<HiddenReason> {
        self.hidden
    }

    pub(crate) fn text(&self) -> String {
        self.render(|_| "")
    }

    /// Returns, for each line of [`Self::text`], the number of the line of `content` that it shows.
    /// The numbers tell the size of secrets and comments, so they require read permission.
    pub(crate) fn source_lines(&self, content: &str) -> Vec<usize> {
        let lines = line_column::lines(content.trim_start_matches(BOM));
        let starts: Vec<_> = lines.map(|(at, _)| at).collect();
        let numbers = self.shown_entries().flat_map(|(is_separated, entry)| {
            let number = starts.partition_point(|at| *at <= entry.source);
            std::iter::repeat_n(number, 1 + usize::from(is_separated))
        });
        numbers.collect()
    }

    /// Returns the line of the value at `index` in [`FlatContent::values`].
    pub(crate) fn line(&self, index: usize) -> Option<ViewLine<'_>> {
        let ViewEntry { at, shown, secret, .. } = self.entries.get(index)?;
        Some(ViewLine { path: &at.path, shown, is_secret: secret.is_some() })
    }

    /// Returns whether the view leaves out a secret or a comment.
    pub(crate) fn is_partial(&self) -> bool {
        self.has_comments || self.has_secrets()
    }

    pub(crate) fn has_secrets(&self) -> bool {
        self.entries.iter().any(|it| it.secret.is_some())
    }

    /// Masks the values that the other side of a diff masks: at the same path, under a renamed key,
    /// or anywhere if they are distinctive. If comparison is denied, only the path counts.
    pub(crate) fn hide_secrets_of(&mut self, other: &Self, comparison: SecretComparison) {
        let own_paths: BTreeSet<_> = self.entries.iter().map(|it| &it.at).collect();
        let other_paths: BTreeSet<_> = other.entries.iter().map(|it| &it.at).collect();
        let masked = other.entries.iter().filter(|it| it.shown == PLACEHOLDER);
        let secrets: BTreeSet<_> =
            masked.filter_map(|it| Some((&it.at, it.secret.as_ref()?.value.as_str()))).collect();
        let (paths, values): (BTreeSet<_>, BTreeSet<_>) = secrets.iter().copied().unzip();
        let renamed: BTreeSet<_> = secrets
            .iter()
            .filter(|(at, _)| !own_paths.contains(at))
            .map(|(_, value)| *value)
            .collect();
        for entry in self.entries.iter_mut().filter(|it| it.secret.is_none()) {
            let at = &entry.at;
            let value = entry.shown.as_str();
            let is_secret = match comparison {
                SecretComparison::Denied => paths.contains(at),
                SecretComparison::Allowed => {
                    secrets.contains(&(at, value))
                        || renamed.contains(value) && !other_paths.contains(at)
                        || values.contains(value) && is_distinctive(value)
                }
            };
            if is_secret {
                let value = std::mem::replace(&mut entry.shown, PLACEHOLDER.to_owned());
                entry.secret = Some(HiddenParts { path: String::new(), value });
            }
        }
    }

    /// Returns the text as the second side of a diff, in which a changed secret has a mark. An
    /// unchanged one has the same line as in `before`.
    pub(crate) fn text_after(&self, before: &Self, comparison: SecretComparison) -> String {
        let old = before.secrets();
        let new = self.secrets();
        let mark = |at, parts| match (old.get(at), comparison) {
            (None, _) => "",
            (Some(_), SecretComparison::Denied) => " (not compared)",
            (Some(old), SecretComparison::Allowed) if old == parts => "",
            (Some(_), SecretComparison::Allowed) => " (changed)",
        };
        let marks: BTreeMap<_, _> = new.iter().map(|(at, parts)| (*at, mark(at, parts))).collect();
        self.render(|at| marks.get(at).copied().unwrap_or_default())
    }

    /// Returns the paths and values behind each masked line.
    fn secrets(&self) -> BTreeMap<&ValuePath, Vec<&HiddenParts>> {
        let mut secrets: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for entry in &self.entries {
            if let Some(secret) = &entry.secret {
                secrets.entry(&entry.at).or_default().push(secret);
            }
        }
        // The sort is stable, because the order of repeated keys decides which one applies.
        secrets.values_mut().for_each(|parts| parts.sort_by(|a, b| a.path.cmp(&b.path)));
        secrets
    }

    /// Iterates over the entries that have a line, each with whether a `---` line precedes it.
    fn shown_entries(&self) -> impl Iterator<Item = (bool, &ViewEntry)> {
        let mut collections = BTreeSet::new();
        // A secret collection takes one line.
        let shown = self.entries.iter().filter(move |entry| {
            entry.secret.as_ref().is_none_or(|it| it.path.is_empty())
                || collections.insert(&entry.at)
        });
        let mut document = 0;
        shown.map(move |it| (std::mem::replace(&mut document, it.at.document) != document, it))
    }

    fn render(&self, mark: impl Fn(&ValuePath) -> &'static str) -> String {
        let mut text = String::new();
        for (is_separated, ViewEntry { at, shown, secret, .. }) in self.shown_entries() {
            if is_separated {
                text.push_str("---\n");
            }
            if !at.path.is_empty() {
                push_escaped(&mut text, &at.path);
                text.push_str(" = ");
            }
            push_escaped(&mut text, shown);
            if secret.is_some() {
                text.push_str(mark(at));
            }
            text.push('\n');
        }
        text
    }
}

/// Appends text with its control characters escaped, so that one value takes one line.
fn push_escaped(text: &mut String, part: &str) {
    for character in part.chars() {
        if character.is_control() {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
    }
}

/// Masks the secret values of an MCP document, and keeps its structure. Masks every string if there
/// are no rules to select by, or if the document is too large.
pub fn mask_mcp_document(rules: Option<&SecretRules>, document: &mut Value) {
    fn replace(value: &mut Value, entries: &mut impl Iterator<Item = ViewEntry>) {
        if let Some(fields) = value.as_object_mut().filter(|it| !it.is_empty()) {
            fields.values_mut().for_each(|it| replace(it, entries));
        } else if let Some(items) = value.as_array_mut().filter(|it| !it.is_empty()) {
            items.iter_mut().for_each(|it| replace(it, entries));
        } else {
            match entries.next() {
                Some(it) if it.secret.is_some() && (value.is_string() || value.is_number()) => {
                    *value = it.shown.into()
                }
                None if value.is_string() => *value = PLACEHOLDER.into(),
                Some(_) | None => {}
            }
        }
    }
    let json = document.to_string();
    let parse = |rules| {
        MaskedView::parse(rules, KnownStructure::Mcp, Some(DocumentFormat::Json), json.as_bytes())
            .ok()
    };
    replace(document, &mut rules.and_then(parse).into_iter().flat_map(|it| it.entries));
}

/// Entry point of the fuzz target `masked_view`. Masking never panics, and a password stays hidden
/// whatever follows it in the content.
pub fn fuzz(bytes: &[u8]) {
    const SECRET: &str = "Zq7xKw93";
    let rules = SecretRules::default();
    let input = String::from_utf8_lossy(bytes);
    for (kind, content) in [
        (ContentType::Properties, format!("password={SECRET}\n{input}")),
        (ContentType::Yaml, format!("password: &a {SECRET}\n{input}")),
        (ContentType::Json, format!("{{\"password\": \"{SECRET}\", \"a\": {input}}}")),
        (ContentType::Toml, format!("password = '{SECRET}'\n{input}")),
    ] {
        let view = MaskedView::new(&rules, "a", kind, content.as_bytes());
        let text = view.text();
        // The fuzzer learns constants, and may write the password itself.
        assert!(!text.contains(SECRET) || input.contains("Zq7"), "{text}");
        assert_eq!(view.text_after(&view, SecretComparison::Allowed), text);
    }
}
