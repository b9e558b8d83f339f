//! Decides which values of a config are secret: by their name, by their neighbors, by their text,
//! and because a secret refers to them. Each step only hides more.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use aho_corasick::{AhoCorasick, AhoCorasickKind, MatchKind};

use super::embedded::{CredentialUrl, has_secret};
use super::names::{is_boolean, looks_generated, segments};
use super::rules::SecretRules;
use crate::document::error::UnreadableContent;
use crate::document::flat::{FlatContent, FlatKey, FlatValue};
use crate::domain::operation::registry_document::RegistryDocument;
use crate::platform::cpu_timer::CpuTimer;

/// Maximum CPU time for matching against the rules, whose cost depends on their patterns.
const MAX_MATCH_TIME: Duration = Duration::from_secs(10);
/// Minimum length of a secret that is also looked for inside other values.
const MIN_CONTAINED_BYTES: usize = 8;
/// The fields that name an entry such as `{name: DB_PASSWORD, value: x}`.
const LABEL_FIELDS: [&str; 5] = ["name", "key", "header", "valueHint", "value_hint"];
/// The fields that hold the value of such an entry.
const VALUE_FIELDS: [&str; 7] =
    ["value", "values", "default", "defaultValue", "default_value", "choices", "placeholder"];

/// The documents that can have headers. The data ID identifies them, so a copy in another group is
/// masked too.
const MCP_DOCUMENTS: [RegistryDocument; 3] =
    [RegistryDocument::McpServer, RegistryDocument::McpTools, RegistryDocument::McpResources];

/// The structure that content is known to have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KnownStructure {
    None,
    /// An MCP server or its tools, in which every HTTP header counts as a credential.
    Mcp,
}

impl KnownStructure {
    pub(super) fn of(data_id: &str) -> Self {
        let is_mcp = MCP_DOCUMENTS.iter().any(|it| data_id.ends_with(it.suffix()));
        if is_mcp { Self::Mcp } else { Self::None }
    }
}

/// The part of a line that a view hides.
#[derive(Clone, Copy)]
pub(super) enum Concealment<'a> {
    Nothing,
    Credentials(CredentialUrl<'a>),
    /// The value, and the path after this offset.
    Value(usize),
    /// The value, and the path from the secret key at this offset.
    Key(usize),
}

/// Returns what to hide of each value.
pub(super) fn detect<'a>(
    rules: &SecretRules,
    structure: KnownStructure,
    content: &'a FlatContent<'a>,
) -> Result<Vec<Concealment<'a>>, UnreadableContent> {
    let mut detector = SecretDetector {
        rules,
        structure,
        content,
        labels: HashMap::new(),
        declared: HashSet::new(),
        pairs: HashSet::new(),
        timer: CpuTimer::start(),
    };
    content.values.iter().try_for_each(|value| detector.note_neighbor(value))?;
    let mut found =
        content.values.iter().map(|it| detector.judge(it)).collect::<Result<Vec<_>, _>>()?;
    follow_links(&content.values, &mut found);
    detector.hide_copies(&mut found)?;
    Ok(found)
}

fn is_one_of(fields: &[&str], name: &str) -> bool {
    fields.iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// Splits a path into its parent and its last field.
fn split_field(path: &str) -> (&str, &str) {
    path.rsplit_once('.').unwrap_or(("", path))
}

/// Returns the same path in the next item of its innermost list.
fn next_item(path: &str) -> Option<String> {
    let (list, rest) = path.rsplit_once('[').or_else(|| path.rsplit_once('.'))?;
    let suffix = rest.trim_start_matches(|it: char| it.is_ascii_digit());
    let index: u32 = rest.strip_suffix(suffix)?.parse().ok()?;
    Some(format!("{}{}{suffix}", path.get(..=list.len())?, u64::from(index) + 1))
}

/// Returns whether text is a command-line option without its value.
pub(crate) fn is_option(text: &str) -> bool {
    text.starts_with('-') && text.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it))
}

struct SecretDetector<'a, 'r> {
    rules: &'r SecretRules,
    structure: KnownStructure,
    content: &'a FlatContent<'a>,
    /// The names that neighbors give to a path: an entry's label, or the preceding option.
    labels: HashMap<(usize, String), Vec<&'a str>>,
    /// The entries that are declared secret, by document and path.
    declared: HashSet<(usize, &'a str)>,
    /// The list items that have a `value`, so that their `key` is a name.
    pairs: HashSet<(usize, &'a str)>,
    timer: CpuTimer,
}

impl<'a> SecretDetector<'a, '_> {
    fn check_time(&self) -> Result<(), UnreadableContent> {
        if self.timer.exceeds(MAX_MATCH_TIME) { Err(UnreadableContent::TooLarge) } else { Ok(()) }
    }

    /// Records what a value says about the values next to it.
    fn note_neighbor(&mut self, value: &'a FlatValue<'a>) -> Result<(), UnreadableContent> {
        let (parent, field) = split_field(&value.path);
        let text = &*value.scalar.value;
        let labeled = if is_one_of(&LABEL_FIELDS, field) {
            Some(parent.to_owned())
        } else {
            is_option(text).then(|| next_item(&value.path)).flatten()
        };
        if let Some(path) = labeled {
            self.labels.entry((value.document, path)).or_default().push(text);
        }
        if field == "value" && parent.ends_with(']') {
            self.pairs.insert((value.document, parent));
        }
        let is_flag =
            is_one_of(&["isSecret", "is_secret", "is-secret", "secret", "sensitive"], field);
        if is_flag && text.eq_ignore_ascii_case("true")
            || (field, text) == ("kind", "Secret")
            // The variables of a template such as `TOKEN={x}` are secret too.
            || matches!(field, "value" | "url") && text.contains('{') && has_secret(self.rules, text)
        {
            self.declared.insert((value.document, parent));
        }
        self.check_time()
    }

    fn has_secret_label(
        &self,
        value: &FlatValue<'_>,
        path: &str,
    ) -> Result<bool, UnreadableContent> {
        self.check_time()?;
        for label in self.labels.get(&(value.document, path.to_owned())).into_iter().flatten() {
            let text = &*value.scalar.value;
            let is_login = matches!(*label, "-u" | "--user")
                && text.contains(':')
                && text.contains(char::is_alphabetic);
            if is_login || self.rules.is_secret(label, text) {
                return Ok(true);
            }
            self.check_time()?;
        }
        Ok(false)
    }

    /// Returns the length of the prefix of a value's path that its neighbors make secret.
    fn prefix_from_neighbors(
        &self,
        value: &FlatValue<'_>,
    ) -> Result<Option<usize>, UnreadableContent> {
        let path = value.path.as_str();
        let field = split_field(path).1.split('[').next().unwrap_or_default();
        let is_metadata = is_boolean(&value.scalar.value)
            || matches!(&*value.scalar.written, "null" | "[]" | "{}")
            || matches!(field, "name" | "key" | "description" | "format" | "type");
        let mut parent = "";
        for (segment, end) in segments(path) {
            let is_value = is_one_of(&VALUE_FIELDS, segment);
            let is_variable = segment == "variables" && is_one_of(&VALUE_FIELDS, field);
            if is_value || is_variable || matches!(segment, "data" | "stringData") {
                let is_declared = self.declared.contains(&(value.document, parent));
                if is_declared || self.has_secret_label(value, parent)? && (is_value || is_variable)
                {
                    return Ok(Some(if is_value { end } else { path.len() }));
                }
            }
            let is_header = self.structure == KnownStructure::Mcp
                && (segment == "headers" || segment.ends_with("Headers"))
                && !parent.ends_with(".properties");
            if is_header && !is_metadata {
                return Ok(Some(path.len()));
            }
            parent = path.split_at(end).0;
        }
        let is_next_option =
            value.scalar.value.starts_with("--") && !looks_generated(&value.scalar.value);
        Ok((self.has_secret_label(value, path)? && !is_next_option).then_some(path.len()))
    }

    fn judge(&self, value: &'a FlatValue<'a>) -> Result<Concealment<'a>, UnreadableContent> {
        self.check_time()?;
        let text = &*value.scalar.value;
        let written = &*value.scalar.written;
        let by_name = match split_field(&value.path) {
            (item, "key")
                if self.pairs.contains(&(value.document, item)) && !looks_generated(text) =>
            {
                self.rules
                    .secret_prefix(item, text)
                    .or_else(|| self.rules.configured_prefix(&value.path))
            }
            _ => self.rules.secret_prefix(&value.path, text),
        };
        let prefixes = [by_name, self.prefix_from_neighbors(value)?];
        let is_tagged = written.starts_with('!');
        Ok(if let Some(end) = prefixes.into_iter().flatten().min() {
            Concealment::Value(end)
        } else if has_secret(self.rules, text) || is_tagged && has_secret(self.rules, written) {
            let url = CredentialUrl::parse(self.rules, text).filter(|_| !is_tagged);
            url.map_or(Concealment::Value(value.path.len()), Concealment::Credentials)
        } else {
            Concealment::Nothing
        })
    }

    /// Returns whether a key is probably the rest of a value: `b` in `{password: a,b}`, or a line of
    /// Base64 in properties.
    fn is_fragment(&self, key: &FlatKey<'_>) -> bool {
        let tree = self.content.tree;
        if !tree.format.accepts_any_line() {
            return tree.is_bare(key.node);
        }
        let value = tree.scalar(key.value).map_or("", |it| &it.value);
        !key.name.contains('.') && (value == "=" || value.is_empty() && looks_generated(key.name))
    }

    /// Hides the values and keys that repeat a secret, and the keys that contain one.
    fn hide_copies(&self, found: &mut [Concealment<'a>]) -> Result<(), UnreadableContent> {
        let mut secrets = HashSet::new();
        let mut nodes = HashSet::new();
        for (value, concealment) in self.content.values.iter().zip(&*found) {
            let text = &*value.scalar.value;
            if matches!(concealment, Concealment::Nothing) || !nodes.insert(value.node) {
                continue;
            }
            secrets.extend(secret_parts(text).filter(|it| is_distinctive(it)));
        }
        // With these options, the automaton's memory is linear in the size of the secrets.
        let long = AhoCorasick::builder()
            .kind(Some(AhoCorasickKind::NoncontiguousNFA))
            .match_kind(MatchKind::LeftmostFirst)
            .dense_depth(1)
            .prefilter(false)
            .build(secrets.iter().filter(|it| it.len() >= MIN_CONTAINED_BYTES))
            .map_err(|_| UnreadableContent::TooLarge)?;
        // For each key, the offset of the first secret key in its path.
        let mut offsets: Vec<Option<usize>> = Vec::new();
        for key in &self.content.keys {
            self.check_time()?;
            let is_secret = nodes.contains(&key.node)
                || self.is_fragment(key)
                || segments(key.name).any(|(it, _)| secrets.contains(it) && looks_generated(it))
                || has_secret(self.rules, key.name);
            offsets.push(
                key.parent.and_then(|it| *offsets.get(it)?).or(is_secret.then_some(key.offset)),
            );
        }
        for (value, concealment) in self.content.values.iter().zip(found) {
            let text = &*value.scalar.value;
            let (is_copy, shown_bytes) = match *concealment {
                Concealment::Nothing => (secrets.contains(text) || long.is_match(text), usize::MAX),
                Concealment::Credentials(url) => (long.is_match(url.address), usize::MAX),
                Concealment::Value(end) | Concealment::Key(end) => (false, end),
            };
            if let Some(offset) =
                value.key.and_then(|it| *offsets.get(it)?).filter(|it| *it < shown_bytes)
            {
                *concealment = Concealment::Key(offset);
            } else if is_copy {
                *concealment = Concealment::Value(value.path.len());
            }
        }
        Ok(())
    }
}

/// Iterates over a secret value and the password inside it: that of a URL, of a `Bearer` header, or
/// the default of a placeholder.
fn secret_parts(text: &str) -> impl Iterator<Item = &str> {
    let url = CredentialUrl::parse(&SecretRules::default(), text);
    let placeholder = text.strip_prefix("${").and_then(|it| it.strip_suffix('}'));
    let pair = url.map(|url| url.user_info).or(placeholder).and_then(|it| it.split_once(':'));
    let parameter = url.and_then(|url| url.tail.split(['&', ';']).next());
    [Some(text.trim()), pair.map(|(_, password)| password), parameter, text.strip_prefix("Bearer ")]
        .into_iter()
        .flatten()
}

/// Returns whether a secret is unlikely to occur by chance. Masking every `root` or `1` would hide
/// ordinary values, and would give the secret away.
pub(crate) fn is_distinctive(secret: &str) -> bool {
    let is_unusual = |it: char| !it.is_lowercase() && !"-_./ ".contains(it);
    let is_mixed = secret.contains(char::is_alphabetic) && secret.chars().skip(1).any(is_unusual);
    let is_name = secret.starts_with("${") || !is_mixed && secret.contains(['.', '/']);
    !is_name && secret.len() >= if is_mixed { 6 } else { 14 }
}

/// Returns a path in the form in which Spring's relaxed binding compares it.
fn relaxed(path: &str) -> String {
    path.chars().filter(|it| it.is_alphanumeric()).map(|it| it.to_ascii_lowercase()).collect()
}

/// Hides the values that a secret is made of: YAML anchors and the targets of `${path}`.
fn follow_links<'a>(values: &'a [FlatValue<'a>], found: &mut [Concealment<'a>]) {
    let mut by_node: HashMap<_, Vec<_>> = HashMap::new();
    let mut by_path: HashMap<_, Vec<_>> = HashMap::new();
    let has_references = values.iter().any(|it| it.scalar.value.contains("${"));
    for (index, value) in values.iter().enumerate() {
        by_node.entry(value.node).or_default().push(index);
        if has_references {
            by_path.entry(relaxed(&value.path)).or_default().push(index);
        }
    }
    // Each link is removed when it is followed, so cycles end and the work is linear.
    let mut pending: Vec<_> = (0..values.len()).collect();
    while let Some(index) = pending.pop() {
        let (Some(value), Some(concealment)) = (values.get(index), found.get(index)) else {
            continue;
        };
        let (parts, aliases) = match concealment {
            Concealment::Nothing => continue,
            Concealment::Credentials(url) => {
                let password = url.user_info.split_once(':').map_or(url.user_info, |(_, it)| it);
                ([password, url.tail], None)
            }
            Concealment::Value(_) | Concealment::Key(_) => {
                ([&*value.scalar.value, ""], by_node.remove(&value.node))
            }
        };
        let references = parts.into_iter().flat_map(|it| it.split("${").skip(1));
        let targets =
            references.filter_map(|it| by_path.remove(&relaxed(it.split([':', '}']).next()?)));
        for index in targets.chain(aliases).flatten() {
            if let (Some(value), Some(concealment)) = (values.get(index), found.get_mut(index))
                && !matches!(concealment, Concealment::Value(_))
            {
                *concealment = Concealment::Value(value.path.len());
                pending.push(index);
            }
        }
    }
}
