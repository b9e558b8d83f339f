//! The format of the teams file. Every name keeps its position, so that an error can give its line.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Result, anyhow, bail};
use serde::Deserialize;
use toml::Spanned;

/// The group of a service whose name has none, and of all services of Dubbo.
pub(super) const DEFAULT_GROUP: &str = "DEFAULT_GROUP";

/// A key or a string of the file, with its position.
pub(super) type Word = Spanned<String>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TeamsFile {
    pub(super) namespaces: BTreeMap<Word, NamespaceSection>,
    pub(super) teams: BTreeMap<Word, TeamSection>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table, such as { developers = \"r\" }")]
pub(super) struct NamespaceSection {
    /// The namespace ID, if it differs from the name. Nacos generates UUIDs by default.
    id: Option<Word>,
    #[serde(default)]
    pub(super) developers: DeveloperAccess,
}

impl NamespaceSection {
    pub(super) fn id<'a>(&'a self, name: &'a Word) -> &'a Word {
        self.id.as_ref().unwrap_or(name)
    }
}

/// The access of developers to their team's configurations in one namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub(super) enum DeveloperAccess {
    #[serde(rename = "rw")]
    ReadWrite,
    #[serde(rename = "r")]
    Read,
    #[serde(rename = "m")]
    Masked,
    #[default]
    #[serde(rename = "none")]
    Denied,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with the team's groups")]
pub(super) struct TeamSection {
    pub(super) groups: Vec<Word>,
    #[serde(default)]
    pub(super) developers: Vec<Word>,
    #[serde(default)]
    pub(super) reviewers: Vec<Word>,
    /// The people who are on call.
    #[serde(default)]
    pub(super) operators: Vec<Word>,
    #[serde(default)]
    pub(super) applications: BTreeMap<Word, ApplicationSection>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with the application's services")]
pub(super) struct ApplicationSection {
    /// The services that it registers, as `[GROUP/]NAME`.
    #[serde(default)]
    pub(super) services: Vec<Word>,
    /// The shared configurations that it reads, as `GROUP/DATA_ID`.
    #[serde(default)]
    pub(super) reads: Vec<Word>,
    /// The Dubbo interfaces that it provides.
    #[serde(default)]
    pub(super) interfaces: Vec<Word>,
    pub(super) dubbo: Option<bool>,
}

impl ApplicationSection {
    pub(super) fn uses_dubbo(&self) -> bool {
        self.dubbo.unwrap_or(!self.interfaces.is_empty())
    }
}

/// Splits `[GROUP/]NAME` into the group and the name.
pub(super) fn split_service(service: &Word) -> (&str, &str) {
    let text = service.get_ref().as_str();
    text.split_once('/').unwrap_or((DEFAULT_GROUP, text))
}

/// Returns the name under which Dubbo stores an interface in Nacos, which rejects the `$` of a
/// nested class. The source is `NacosConfigServiceWrapper`.
pub(super) fn stored_interface(interface: &Word) -> String {
    interface.get_ref().replace('$', "___")
}

/// Collects the errors in a file, so that one run reports all of them.
pub(super) struct FileErrors<'a> {
    label: &'a str,
    text: &'a str,
    /// The messages, each with its line.
    found: Vec<(usize, String)>,
}

impl<'a> FileErrors<'a> {
    pub(super) const fn new(label: &'a str, text: &'a str) -> Self {
        Self { label, text, found: Vec::new() }
    }

    /// Parses the file. A syntax error or an unknown key hides the errors after it.
    pub(super) fn parse(&self) -> Result<TeamsFile> {
        toml::from_str(self.text).map_err(|error: toml::de::Error| {
            let line = self.line_at(error.span().map_or(0, |span| span.start));
            anyhow!("{}:{line}: {}", self.label, error.message().trim_end())
        })
    }

    pub(super) fn line(&self, word: &Word) -> usize {
        self.line_at(word.span().start)
    }

    /// Returns `FILE:LINE`.
    pub(super) fn position(&self, word: &Word) -> String {
        format!("{}:{}", self.label, self.line(word))
    }

    fn line_at(&self, offset: usize) -> usize {
        self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
    }

    pub(super) fn add(&mut self, word: &Word, message: String) {
        self.found.push((self.line(word), message));
    }

    /// Fails if there is any error.
    pub(super) fn ensure_none(&mut self) -> Result<()> {
        self.found.sort();
        self.found.dedup();
        let mut list = String::new();
        for (line, message) in &self.found {
            write!(list, "\n{}:{line}: {message}", self.label)?;
        }
        if !list.is_empty() {
            bail!("cannot apply {}; nothing was changed{list}", self.label);
        }
        Ok(())
    }
}
