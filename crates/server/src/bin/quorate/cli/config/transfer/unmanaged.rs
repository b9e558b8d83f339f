//! The configurations that a tree does not manage, by the patterns in its `about.toml`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::client::config_metadata::{MetadataFile, UNMANAGED_SECTION};
use crate::client::resource_name::ResourceName;
use crate::client::resource_pattern::ResourceNamePattern;
use crate::terminal::{text_file, work_tree};

/// The part of a tree that a path would be. Its value is the distance to the root of the tree.
#[derive(Clone, Copy)]
pub(super) enum TreeLevel {
    Namespace = 1,
    Group = 2,
    File = 3,
}

/// The patterns of one `about.toml`.
#[derive(Debug, Clone)]
struct DeclaredPatterns {
    patterns: Vec<ResourceNamePattern>,
    /// The components of the input's path below the root of the tree.
    position: Vec<String>,
}

impl DeclaredPatterns {
    /// `--namespace` and `--group` can give a file another name than its place in the tree does.
    /// Either name protects it.
    fn names<'a>(&'a self, name: &'a ResourceName) -> [[&'a str; 3]; 2] {
        let mut in_tree = name.parts();
        for (part, component) in in_tree.iter_mut().zip(&self.position) {
            *part = component.as_str();
        }
        [name.parts(), in_tree]
    }

    fn is_matched_by(&self, pattern: &ResourceNamePattern, name: &ResourceName) -> bool {
        self.names(name).into_iter().any(|it| pattern.matches(it))
    }

    fn matches(&self, name: &ResourceName) -> bool {
        self.patterns.iter().any(|pattern| self.is_matched_by(pattern, name))
    }

    /// Implements [`UnmanagedConfigs::near_miss`].
    fn near_miss(&self, name: &ResourceName, protected: &[&ResourceName]) -> Option<String> {
        let is_miss = |pattern: &&ResourceNamePattern| {
            let mut missed = self.names(name).into_iter().filter_map(|it| pattern.missed_part(it));
            missed.any(|part| {
                let shares_earlier_parts = |other: &ResourceName| {
                    other.parts().iter().zip(name.parts()).take(part).all(|(a, b)| *a == b)
                };
                !protected
                    .iter()
                    .any(|other| shares_earlier_parts(other) && self.is_matched_by(pattern, other))
            })
        };
        self.patterns.iter().find(is_miss).map(ResourceNamePattern::text)
    }
}

/// The patterns that apply to an input.
#[derive(Debug, Clone, Default)]
pub(in crate::cli) struct UnmanagedConfigs(Vec<DeclaredPatterns>);

impl UnmanagedConfigs {
    /// Reads the patterns of the tree in which `path` would be at `level`, and for a file also those
    /// of its own directory. No other directory is searched.
    ///
    /// # Errors
    /// An `about.toml` in such a place is unreadable, or has patterns and is invalid.
    pub(super) fn enclosing(path: &Path, level: TreeLevel, encoding: Option<&str>) -> Result<Self> {
        let mut found = Self::default();
        for path in spellings(path) {
            if let Some(root) = path.ancestors().nth(level as usize) {
                let below = path.strip_prefix(root).unwrap_or(&path).iter();
                let position = below.map(|it| it.to_string_lossy().into_owned()).collect();
                found.push(read_patterns(root, encoding)?, position);
            }
            if let (TreeLevel::File, Some(flat)) = (level, path.parent()) {
                found.push(read_patterns(flat, encoding)?, Vec::new());
            }
        }
        Ok(found)
    }

    /// Reads the patterns of the trees in which a directory would be a namespace's or a group's.
    ///
    /// # Errors
    /// As [`Self::enclosing`].
    pub(super) fn above(directory: &Path) -> Result<Self> {
        let mut found = Self::enclosing(directory, TreeLevel::Namespace, None)?;
        found.0.extend(Self::enclosing(directory, TreeLevel::Group, None)?.0);
        Ok(found)
    }

    /// Adds the patterns of the input's own `about.toml`.
    pub(super) fn and(mut self, own: &MetadataFile) -> Self {
        self.push(own.unmanaged().to_vec(), Vec::new());
        self
    }

    fn push(&mut self, patterns: Vec<ResourceNamePattern>, position: Vec<String>) {
        if !patterns.is_empty() {
            self.0.push(DeclaredPatterns { patterns, position });
        }
    }

    pub(super) fn contains(&self, name: &ResourceName) -> bool {
        self.0.iter().any(|declared| declared.matches(name))
    }

    /// Returns a pattern that was probably meant to match a configuration. A pattern is spelled as
    /// intended if it matches one of the existing configurations in `protected` at the same place.
    pub(super) fn near_miss(
        &self,
        name: &ResourceName,
        protected: &[&ResourceName],
    ) -> Option<String> {
        self.0.iter().find_map(|declared| declared.near_miss(name, protected))
    }

    /// Returns the name in the tree, if the input is the file of an unmanaged configuration.
    pub(super) fn own_file(&self) -> Option<ResourceName> {
        self.0.iter().find_map(|declared| {
            let [namespace, group, data_id] = &declared.position[..] else { return None };
            Some(ResourceName::new(namespace, group, data_id)).filter(|it| declared.matches(it))
        })
    }
}

/// Returns the absolute path with and without its symbolic links resolved, because a link can lead
/// into a tree or out of it.
pub(super) fn spellings(path: &Path) -> BTreeSet<PathBuf> {
    let is_plain = |path: &PathBuf| path.components().all(|it| it != Component::ParentDir);
    let written = std::path::absolute(path).ok().filter(is_plain);
    written.into_iter().chain(fs::canonicalize(path).ok()).collect()
}

/// Returns whether a text is a valid `about.toml` with patterns.
pub(super) fn has_patterns(text: &str) -> bool {
    toml::from_str::<MetadataFile>(text).is_ok_and(|file| !file.unmanaged().is_empty())
}

/// Returns whether the text of an `about.toml` is meant to have patterns. Either word suffices, so
/// that a typing error in the other one is reported instead of ignored.
fn declares_patterns(text: &str) -> bool {
    let is_field =
        |line: &str| line.split_once('=').is_some_and(|(key, _)| key.trim() == "patterns");
    let text = text.trim_start_matches('\u{feff}').to_lowercase();
    text.contains(UNMANAGED_SECTION) || text.lines().any(is_field)
}

fn read_patterns(directory: &Path, encoding: Option<&str>) -> Result<Vec<ResourceNamePattern>> {
    let mut patterns = Vec::new();
    for path in MetadataFile::find(directory) {
        let label = path.display();
        work_tree::reject_escaping_links(&path)?;
        let bytes = fs::read(&path).with_context(|| format!("cannot read {label}"))?;
        // Other tools have an `about.toml` too. The zero bytes are those of UTF-16.
        if declares_patterns(&String::from_utf8_lossy(&bytes).replace('\0', "")) {
            let text = text_file::decode_one_of_many(&bytes, encoding);
            let file = text.and_then(|text| Ok(toml::from_str::<MetadataFile>(&text)?));
            patterns
                .extend_from_slice(file.with_context(|| format!("invalid {label}"))?.unmanaged());
        }
    }
    Ok(patterns)
}
