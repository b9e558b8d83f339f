//! The version index of an agent. It lists the versions and summarizes the latest one.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::card::AgentCard;
use crate::domain::ai::documents::JsonMap;

/// The fields that the index copies from the latest card.
const SUMMARY_FIELDS: [&str; 6] =
    ["description", "protocolVersion", "iconUrl", "capabilities", "skills", "registrationType"];

/// One version in an index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AgentVersion {
    pub version: String,
    #[serde(default)]
    pub created_at: Option<String>,
    #[serde(default)]
    pub updated_at: Option<String>,
    #[serde(default, rename = "latest")]
    pub is_latest: bool,
    #[serde(flatten)]
    other: JsonMap,
}

/// The version index of an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AgentIndex {
    pub(crate) name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) latest_published_version: Option<String>,
    /// The versions, oldest first.
    #[serde(rename = "versionDetails")]
    pub(crate) versions: Vec<AgentVersion>,
    /// The summary of the latest card, and any unknown fields.
    #[serde(flatten)]
    pub(crate) other: JsonMap,
}

impl AgentIndex {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    pub(super) fn has_version(&self, version: &str) -> bool {
        self.versions.iter().any(|it| it.version == version)
    }

    /// Repairs an index that Nacos or a direct write left without a latest version, with two
    /// different ones, or without the fields that the Python SDK requires.
    pub(super) fn normalized(mut self) -> Self {
        let flagged = self.versions.iter().find(|it| it.is_latest).map(|it| &it.version);
        let named = self.latest_published_version.as_ref().filter(|it| self.has_version(it));
        let latest = flagged.or(named).or(self.versions.last().map(|it| &it.version)).cloned();
        match latest {
            Some(latest) => self.mark_latest(&latest),
            None => self.latest_published_version = None,
        }
        for (field, default) in [("capabilities", json!({})), ("skills", json!([]))] {
            if self.other.get(field).is_none_or(Value::is_null) {
                self.other.insert(field.to_owned(), default);
            }
        }
        self
    }

    pub(super) fn is_latest(&self, version: &str) -> bool {
        self.latest_published_version.as_deref() == Some(version)
    }

    pub(super) fn mark_latest(&mut self, version: &str) {
        self.versions.iter_mut().for_each(|it| it.is_latest = it.version == version);
        self.latest_published_version = Some(version.to_owned());
        self.other.insert("version".to_owned(), version.into());
    }

    /// Adds a version, or sets the update time of an existing one.
    pub(super) fn record_write(&mut self, version: &str, now: &str) {
        let updated_at = Some(now.to_owned());
        match self.versions.iter_mut().find(|it| it.version == version) {
            Some(existing) => existing.updated_at = updated_at,
            None => self.versions.push(AgentVersion {
                version: version.to_owned(),
                created_at: updated_at.clone(),
                updated_at,
                ..AgentVersion::default()
            }),
        }
    }

    /// Copies the summary of the latest version from its card.
    pub(super) fn summarize(&mut self, card: &AgentCard) {
        for field in SUMMARY_FIELDS {
            match card.fields().get(field) {
                Some(value) => self.other.insert(field.to_owned(), value.clone()),
                None => self.other.shift_remove(field),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inconsistent_index_gets_exactly_one_latest_version() {
        for (named, flagged, expected) in [
            (Some("1"), "2", "2"),
            (Some("1"), "", "1"),
            (Some("deleted"), "", "3"),
            (None, "", "3"),
        ] {
            let versions =
                ["1", "2", "3"].map(|it| json!({"version": it, "latest": it == flagged}));
            let index = json!({"name": "a", "latestPublishedVersion": named,
                "versionDetails": versions, "capabilities": null, "x": 1});
            let index = serde_json::from_value::<AgentIndex>(index).unwrap().normalized();
            let latest: Vec<_> = index.versions.iter().filter(|it| it.is_latest).collect();
            assert!(latest.len() == 1 && latest[0].version == expected, "{index:?}");
            assert!(index.is_latest(expected));
            let expected = json!({"capabilities": {}, "x": 1, "version": expected, "skills": []});
            assert_eq!(json!(index.other), expected);
        }
    }
}
