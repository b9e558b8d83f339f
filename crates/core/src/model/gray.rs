//! Gray (canary) releases: alternative content that selected clients receive instead of the formal
//! content.
//!
//! A gray release has a name, a rule that selects clients, and a priority. A client receives the
//! matching release with the highest priority. Ties are broken by name.

mod command;
mod rollout_rule;

use std::sync::Arc;

use bytes::Bytes;

use crate::content::Md5;
use crate::key::GroupKey;
use crate::proposal::{ExpectedMd5, Outcome, Reply, WriteSource};
use crate::proto::{self, RecordError, encode_exact, md5_from_wire};
use crate::time::{LogTime, Revision};

pub use self::command::{PublishGray, RemoveGray};
pub use self::rollout_rule::{RolloutRule, bucket};
pub use super::client_labels::ClientLabels;
use super::label_expression::LabelExpression;

/// Maximum number of gray releases per config (Nacos's `nacos.config.gray.version.max.count`).
pub const MAX_GRAY_RELEASES: usize = 10;
/// Minimum feature level at which removing a config withdraws its gray releases: they stay listed,
/// but no client receives them.
pub(crate) const WITHDRAW_LEVEL: u32 = 5;
/// Name of the gray release that selects clients by IP address.
pub const BETA: &str = "beta";
/// Name prefix of gray releases that select clients by tag.
pub const TAG_PREFIX: &str = "tag_";
/// Name prefix of gray releases that select clients by connection labels.
pub const LABELS_PREFIX: &str = "labels_";
/// Name of the gray release through which a rollout stages its content. It has no history, and does
/// not count toward [`MAX_GRAY_RELEASES`].
pub const ROLLOUT: &str = "rollout";

/// The rule that selects the clients of a gray release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrayRule {
    /// Clients whose IP address is in this comma-separated list.
    Beta(Box<str>),
    /// Clients with this tag.
    Tag(Box<str>),
    /// gRPC clients whose connection labels match.
    Labels(LabelExpression),
    /// The current cohort of a rollout.
    Rollout(Box<RolloutRule>),
}

impl GrayRule {
    /// Returns the name of the gray release for this rule.
    #[must_use]
    pub fn release_name(&self) -> String {
        match self {
            Self::Beta(_) => BETA.to_owned(),
            Self::Tag(tag) => format!("{TAG_PREFIX}{tag}"),
            Self::Labels(expression) => format!("{LABELS_PREFIX}{expression}"),
            Self::Rollout(_) => ROLLOUT.to_owned(),
        }
    }

    /// Returns the rule type: `beta`, `tag`, `labels` or `rollout`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Beta(_) => "beta",
            Self::Tag(_) => "tag",
            Self::Labels(_) => "labels",
            Self::Rollout(_) => "rollout",
        }
    }

    /// Returns the rule's operand, such as the comma-separated IP addresses or the tag.
    #[must_use]
    pub fn expression(&self) -> &str {
        match self {
            Self::Beta(expression) | Self::Tag(expression) => expression,
            Self::Labels(expression) => expression.as_str(),
            Self::Rollout(rule) => rule.as_str(),
        }
    }

    /// Returns the priority of gray releases with this rule type.
    #[must_use]
    pub const fn priority(&self) -> i32 {
        match self {
            Self::Beta(_) => i32::MAX,
            Self::Tag(_) => i32::MAX - 1,
            Self::Labels(_) => i32::MAX - 2,
            Self::Rollout(_) => 0,
        }
    }

    /// Returns whether the rule selects a client with these labels.
    #[must_use]
    pub fn matches(&self, labels: &ClientLabels) -> bool {
        match self {
            Self::Beta(ips) => crate::ip::is_listed(ips, labels.ip()),
            Self::Tag(tag) => labels.tag() == Some(tag),
            Self::Labels(expression) => expression.matches(labels),
            Self::Rollout(rule) => rule.matches(labels),
        }
    }

    /// Returns the rollout's ID if this is the rule of a rollout.
    #[must_use]
    pub fn rollout_id(&self) -> Option<u64> {
        if let Self::Rollout(rule) = self { Some(rule.id()) } else { None }
    }

    /// Returns the stored code of the rule type.
    pub(crate) const fn code(&self) -> u32 {
        match self {
            Self::Beta(_) => 0,
            Self::Tag(_) => 1,
            Self::Labels(_) => 2,
            Self::Rollout(_) => 3,
        }
    }

    /// Decodes a rule from its stored type and expression.
    pub(crate) fn from_wire(code: u32, expression: Box<str>) -> Result<Self, RecordError> {
        match code {
            0 => Ok(Self::Beta(expression)),
            1 => Ok(Self::Tag(expression)),
            2 => LabelExpression::parse(&expression)
                .map(Self::Labels)
                .map_err(|_| RecordError::Field("expression")),
            3 => Ok(Self::Rollout(Box::new(RolloutRule::parse(&expression)?))),
            _ => Err(RecordError::Field("rule_kind")),
        }
    }
}

/// One gray release. Immutable: a change replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrayRelease {
    /// The release's name, unique within the config. See [`GrayRule::release_name`].
    pub name: Box<str>,
    /// The rule that selects clients.
    pub rule: GrayRule,
    /// Releases with a higher priority are matched first.
    pub priority: i32,
    /// The content that selected clients receive.
    pub content: Bytes,
    /// The MD5 of the content.
    pub md5: Md5,
    /// Starts at 1 and increases with each publish of this gray release.
    pub version: u64,
    /// The revision that created the gray release.
    pub create_revision: Revision,
    /// The revision of the last write.
    pub modify_revision: Revision,
    /// The time of the last write, by the leader's clock.
    pub modified: LogTime,
    /// The name of the application that the config belongs to (Nacos's `appName`).
    pub app: Box<str>,
    /// The encrypted key of client-encrypted content (Nacos's `encryptedDataKey`), or empty.
    pub encrypted_data_key: Box<str>,
    /// The author of the last write.
    pub source: WriteSource,
    /// Set if removing the config withdrew this release: the ID of that removal's history entry. No
    /// client receives the release until it is published again or the removal is rolled back.
    pub withdrawn_by: Option<u64>,
}

impl GrayRelease {
    /// Returns the gray release that results from applying `publish` to `before`.
    pub(crate) fn next(
        before: Option<&Self>,
        publish: &PublishGray,
        revision: Revision,
        time: LogTime,
    ) -> Self {
        let previous_app = || before.map_or_else(Box::default, |before| before.app.clone());
        Self {
            name: publish.rule.release_name().into_boxed_str(),
            priority: publish.rule.priority(),
            rule: publish.rule.clone(),
            content: publish.content.clone(),
            md5: publish.md5,
            version: before.map_or(1, |before| before.version + 1),
            create_revision: before.map_or(revision, |before| before.create_revision),
            modify_revision: revision,
            modified: time,
            app: publish.app.as_ref().map_or_else(previous_app, |app| app.as_str().into()),
            encrypted_data_key: publish.encrypted_data_key.as_str().into(),
            source: WriteSource::new(publish.source.user.clone(), publish.source.ip.clone()),
            withdrawn_by: None,
        }
    }

    /// Returns whether the release is active, that is, not withdrawn.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        self.withdrawn_by.is_none()
    }

    pub(crate) fn to_wire(&self) -> proto::GrayDatum {
        proto::GrayDatum {
            name: self.name.to_string(),
            rule_kind: self.rule.code(),
            expression: self.rule.expression().to_owned(),
            priority: self.priority,
            content: self.content.clone(),
            md5: Bytes::copy_from_slice(&self.md5.0),
            version: self.version,
            create_revision: self.create_revision.0,
            modify_revision: self.modify_revision.0,
            modified_ms: self.modified.0,
            app: self.app.to_string(),
            encrypted_data_key: self.encrypted_data_key.to_string(),
            writer_user: self.source.user.clone(),
            writer_ip: self.source.ip.clone(),
            withdrawn_by: self.withdrawn_by,
        }
    }

    pub(crate) fn from_wire(gray: proto::GrayDatum) -> Result<Self, RecordError> {
        let expression = gray.expression.into_boxed_str();
        Ok(Self {
            name: gray.name.into_boxed_str(),
            rule: GrayRule::from_wire(gray.rule_kind, expression)?,
            priority: gray.priority,
            // Copy the content: a slice would keep the entire row or snapshot block in memory.
            content: Bytes::copy_from_slice(&gray.content),
            md5: md5_from_wire(&gray.md5)?,
            version: gray.version,
            create_revision: Revision(gray.create_revision),
            modify_revision: Revision(gray.modify_revision),
            modified: LogTime(gray.modified_ms),
            app: gray.app.into_boxed_str(),
            encrypted_data_key: gray.encrypted_data_key.into_boxed_str(),
            source: WriteSource::new(gray.writer_user, gray.writer_ip),
            withdrawn_by: gray.withdrawn_by,
        })
    }

    /// Returns the release's contribution to the state hash. It hashes the content's MD5 instead of
    /// the content.
    pub(crate) fn digest(&self, key: &GroupKey) -> u128 {
        let mut without_content = self.to_wire();
        without_content.content = Bytes::new();
        let row = gray_row(key, without_content);
        u128::from_be_bytes(Md5::compute(&row).0)
    }
}

/// The gray releases of one config, in the order in which they are matched against a client. Never
/// empty. Clones share the releases.
#[derive(Debug, Clone)]
pub struct GrayReleases(Arc<[Arc<GrayRelease>]>);

impl PartialEq for GrayReleases {
    /// Compares revisions, MD5s and withdrawal state, which together identify the releases.
    fn eq(&self, other: &Self) -> bool {
        let fingerprints = |releases: &Self| -> Vec<_> {
            releases
                .0
                .iter()
                .map(|gray| (gray.modify_revision, gray.md5, gray.withdrawn_by))
                .collect()
        };
        Arc::ptr_eq(&self.0, &other.0) || fingerprints(self) == fingerprints(other)
    }
}

impl Eq for GrayReleases {}

impl GrayReleases {
    /// Sorts `releases` by descending priority, then by name. Returns `None` if there are none.
    pub(crate) fn from_unsorted(mut releases: Vec<Arc<GrayRelease>>) -> Option<Self> {
        releases.sort_by(|one, other| {
            other.priority.cmp(&one.priority).then_with(|| one.name.cmp(&other.name))
        });
        (!releases.is_empty()).then(|| Self(releases.into()))
    }

    /// Iterates over the releases by descending priority, then by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<GrayRelease>> {
        self.0.iter()
    }

    /// Returns the number of releases.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the release with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<GrayRelease>> {
        self.0.iter().find(|gray| *gray.name == *name)
    }

    /// Returns the first active release that selects a client with these labels.
    #[must_use]
    pub fn matching(&self, labels: &ClientLabels) -> Option<&Arc<GrayRelease>> {
        self.0.iter().find(|gray| gray.is_active() && gray.rule.matches(labels))
    }

    /// Returns a copy in which each release with `withdrawn_by == before` has `withdrawn_by` set to
    /// `after`. An `after` of `Some` withdraws those releases, and `None` restores them.
    pub(crate) fn replace_withdrawn_by(&self, before: Option<u64>, after: Option<u64>) -> Self {
        let replace_withdrawn_by = |gray: &Arc<GrayRelease>| {
            if gray.withdrawn_by != before {
                return Arc::clone(gray);
            }
            Arc::new(GrayRelease { withdrawn_by: after, ..GrayRelease::clone(gray) })
        };
        Self(self.iter().map(replace_withdrawn_by).collect())
    }

    /// Returns `before` with `gray` added, replacing any release of the same name.
    pub(crate) fn with(before: Option<&Self>, gray: &Arc<GrayRelease>) -> Option<Self> {
        let mut all = Self::without(before, &gray.name);
        all.push(Arc::clone(gray));
        Self::from_unsorted(all)
    }

    /// Returns the releases of `before` except the one called `name`.
    pub(crate) fn without(before: Option<&Self>, name: &str) -> Vec<Arc<GrayRelease>> {
        let others =
            before.into_iter().flat_map(Self::iter).filter(|existing| *existing.name != *name);
        others.cloned().collect()
    }
}

/// All published versions of a config: the formal content's MD5 and the gray releases.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PublishedVersions {
    /// The MD5 of the formal content, or `None` if there is no formal content.
    pub formal: Option<Md5>,
    /// The gray releases, if any.
    pub releases: Option<GrayReleases>,
}

impl PublishedVersions {
    /// Creates a value without gray releases.
    #[must_use]
    pub const fn formal(md5: Option<Md5>) -> Self {
        Self { formal: md5, releases: None }
    }

    /// Returns the MD5 of the content that a client with these labels receives.
    #[must_use]
    pub fn md5_for(&self, labels: &ClientLabels) -> Option<Md5> {
        let gray = self.releases.as_ref().and_then(|releases| releases.matching(labels));
        gray.map_or(self.formal, |gray| Some(gray.md5))
    }
}

/// Applies a gray publish. Returns the reply and the new release, or no release if the publish is
/// rejected.
pub(crate) fn publish(
    before: Option<&GrayReleases>,
    publish: &PublishGray,
    revision: Revision,
    time: LogTime,
) -> (Option<Arc<GrayRelease>>, Reply) {
    let existing = before.and_then(|releases| releases.get(&publish.rule.release_name()));
    let reject = |outcome| {
        let version = existing.map_or(0, |existing| existing.version);
        (None, Reply { revision, version, outcome })
    };
    let is_counted = existing.is_none() && publish.rule.rollout_id().is_none();
    if is_counted && before.is_some_and(|releases| releases.count() >= MAX_GRAY_RELEASES) {
        return reject(Outcome::TooManyGrayReleases);
    }
    if let (Some(existing), Some(expected)) = (existing, publish.expected)
        && expected != ExpectedMd5::Digest(existing.md5)
    {
        return reject(Outcome::CasMismatch);
    }
    let gray = GrayRelease::next(existing.map(AsRef::as_ref), publish, revision, time);
    let reply = Reply { revision, version: gray.version, outcome: Outcome::Done };
    (Some(Arc::new(gray)), reply)
}

fn gray_row(key: &GroupKey, gray: proto::GrayDatum) -> Bytes {
    encode_exact(&proto::Row {
        row: Some(proto::row::Row::Gray(proto::GrayRow {
            key: key.as_str().to_owned(),
            gray: Some(gray),
        })),
    })
}

/// Encodes a gray release as a row.
pub(crate) fn row(key: &GroupKey, gray: &GrayRelease) -> Bytes {
    gray_row(key, gray.to_wire())
}

/// Decodes a gray release from a row.
pub(crate) fn from_row(row: proto::GrayRow) -> Result<(GroupKey, GrayRelease), RecordError> {
    let key = GroupKey::from_record(&row.key)?;
    Ok((key, GrayRelease::from_wire(row.gray.ok_or(RecordError::Field("gray"))?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gray(rule: GrayRule, content: &'static str) -> Arc<GrayRelease> {
        let publish = PublishGray {
            key: GroupKey::from_record("n\u{2}g\u{2}d").unwrap(),
            rule,
            content: Bytes::from_static(content.as_bytes()),
            md5: Md5::compute(content.as_bytes()),
            app: None,
            encrypted_data_key: String::new(),
            source: WriteSource::default(),
            expected: None,
        };
        Arc::new(GrayRelease::next(None, &publish, Revision(1), LogTime(1)))
    }

    #[test]
    fn matching_selects_highest_priority_release() {
        let releases = GrayReleases::from_unsorted(vec![
            gray(GrayRule::Tag("v1".into()), "one"),
            gray(GrayRule::Tag("a".into()), "other"),
            gray(GrayRule::Beta("10.0.0.1, 10.0.0.2,10.0.0.3".into()), "beta"),
        ])
        .unwrap();
        for (ip, tag, want) in [
            ("10.0.0.1", "", Some("beta")),
            ("10.0.0.1", "v1", Some("beta")),
            ("10.0.0.2", "", Some("beta")),
            ("10.0.0.9", " v1 ", Some("tag_v1")),
            ("10.0.0.9", "a", Some("tag_a")),
            ("10.0.0.9", "b", None),
            ("", "", None),
        ] {
            let found =
                releases.matching(&ClientLabels::new(ip, tag)).map(|gray| gray.name.to_string());
            assert_eq!(found.as_deref(), want, "{ip} {tag}");
        }
        let versions = PublishedVersions { formal: None, releases: Some(releases) };
        assert_eq!(
            versions.md5_for(&ClientLabels::new("10.0.0.3", "")),
            Some(Md5::compute(b"beta"))
        );
        assert_eq!(versions.md5_for(&ClientLabels::new("10.0.0.4", "")), None);
    }

    #[test]
    fn gray_row_round_trips() {
        let key = GroupKey::from_record("n\u{2}g\u{2}d").unwrap();
        for rule in [GrayRule::Beta("1,2".into()), GrayRule::Tag("t".into())] {
            let gray = gray(rule, "c");
            let proto::Row { row: Some(proto::row::Row::Gray(found)) } =
                prost::Message::decode(row(&key, &gray)).unwrap()
            else {
                panic!("expected a gray release row")
            };
            assert_eq!(from_row(found).unwrap(), (key.clone(), (*gray).clone()));
        }
    }
}
