//! Gray (canary) releases: alternative content that selected clients receive instead of the formal
//! content.
//!
//! A gray release has a name, a rule that selects clients, and a priority. A client receives the
//! matching release with the highest priority. Ties are broken by name.

mod write;

use std::sync::Arc;

use bytes::Bytes;

use crate::content::Md5;
use crate::key::GroupKey;
use crate::time::{LogTime, Revision};
use crate::wire::{self, RecordError, exact, md5_from_wire};
use crate::write::{ExpectedMd5, Outcome, Reply, Writer};

pub use self::write::{PublishGray, RemoveGray};

/// Maximum number of gray releases per config (`nacos.config.gray.version.max.count`).
pub const MAX_RELEASES: usize = 10;
/// Minimum feature level at which removing a config withdraws its gray releases.
pub(crate) const WITHDRAWING_LEVEL: u32 = 5;
/// Name of the gray release that selects clients by IP address.
pub const BETA: &str = "beta";
/// Name prefix of gray releases that select clients by tag.
pub const TAG_PREFIX: &str = "tag_";

/// A client's IP address, tag and application name. The address and tag select a gray release.
/// Every long poll holds one, so the values share one allocation, separated by zero bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Labels(Box<str>);

impl Labels {
    /// Creates labels from an IP address and the `Vipserver-Tag` value, which may be blank.
    #[must_use]
    pub fn new(ip: &str, tag: &str) -> Self {
        let (ip, tag) = (first_part(ip), first_part(tag).trim());
        Self(if tag.is_empty() { Box::from(ip) } else { format!("{ip}\0{tag}").into_boxed_str() })
    }

    /// Adds the application name, truncated to 128 characters.
    #[must_use]
    pub fn of_app(self, app: &str) -> Self {
        let app = first_part(app).trim();
        let app = app.char_indices().nth(128).and_then(|(end, _)| app.get(..end)).unwrap_or(app);
        if app.is_empty() {
            return self;
        }
        let (ip, tag) = (self.ip(), self.tag().unwrap_or_default());
        Self(format!("{ip}\0{tag}\0{app}").into_boxed_str())
    }

    /// Returns the client's IP address.
    #[must_use]
    pub fn ip(&self) -> &str {
        self.0.split('\0').next().unwrap_or_default()
    }

    /// Returns the client's tag, if any.
    #[must_use]
    pub fn tag(&self) -> Option<&str> {
        self.0.split('\0').nth(1).filter(|tag| !tag.is_empty())
    }

    /// Returns the client's application name, if known.
    #[must_use]
    pub fn app(&self) -> Option<&str> {
        self.0.split('\0').nth(2)
    }
}

fn first_part(text: &str) -> &str {
    text.split('\0').next().unwrap_or_default()
}

/// The rule that selects the clients of a gray release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rule {
    /// Clients whose IP address is in this comma-separated list. Items are not trimmed.
    Beta(Box<str>),
    /// Clients with this tag.
    Tag(Box<str>),
}

impl Rule {
    /// Returns the name of the gray release for this rule.
    #[must_use]
    pub fn release_name(&self) -> String {
        match self {
            Self::Beta(_) => BETA.to_owned(),
            Self::Tag(tag) => format!("{TAG_PREFIX}{tag}"),
        }
    }

    /// Returns the rule type: `beta` or `tag`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Beta(_) => "beta",
            Self::Tag(_) => "tag",
        }
    }

    /// Returns the address list or the tag.
    #[must_use]
    pub fn expression(&self) -> &str {
        match self {
            Self::Beta(expression) | Self::Tag(expression) => expression,
        }
    }

    /// Returns the priority of gray releases with this rule type.
    #[must_use]
    pub const fn priority(&self) -> i32 {
        match self {
            Self::Beta(_) => i32::MAX,
            Self::Tag(_) => i32::MAX - 1,
        }
    }

    /// Returns whether the rule selects a client with these labels.
    #[must_use]
    pub fn matches(&self, labels: &Labels) -> bool {
        match self {
            // A trailing comma must not match a client that has no address.
            Self::Beta(ips) => ips.trim_end_matches(',').split(',').any(|ip| ip == labels.ip()),
            Self::Tag(tag) => labels.tag() == Some(tag),
        }
    }
}

/// One gray release. Immutable: a change replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gray {
    /// `beta` or `tag_…`. Unique within the config.
    pub name: Box<str>,
    /// The rule that selects clients.
    pub rule: Rule,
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
    /// `appName`
    pub app: Box<str>,
    /// `encryptedDataKey`
    pub encrypted_data_key: Box<str>,
    /// The author of the last write.
    pub writer: Writer,
    /// The ID of the history entry for the config removal that withdrew this release. No client
    /// receives the release until it is published again or the removal is rolled back.
    pub withdrawn_by: Option<u64>,
}

impl Gray {
    /// Returns the gray release that results from applying `publish` to `before`.
    fn next(
        before: Option<&Self>,
        publish: &PublishGray,
        revision: Revision,
        time: LogTime,
    ) -> Self {
        let kept = || before.map_or_else(Box::default, |before| before.app.clone());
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
            app: publish.app.as_ref().map_or_else(kept, |app| app.as_str().into()),
            encrypted_data_key: publish.encrypted_data_key.as_str().into(),
            writer: publish.writer.clone(),
            withdrawn_by: None,
        }
    }

    /// Returns whether the release is active, that is, not withdrawn.
    #[must_use]
    pub const fn is_in_force(&self) -> bool {
        self.withdrawn_by.is_none()
    }

    pub(crate) fn to_wire(&self) -> wire::GrayDatum {
        wire::GrayDatum {
            name: self.name.to_string(),
            rule_kind: match self.rule {
                Rule::Beta(_) => 0,
                Rule::Tag(_) => 1,
            },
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
            writer_user: self.writer.user.clone(),
            writer_ip: self.writer.ip.clone(),
            withdrawn_by: self.withdrawn_by,
        }
    }

    pub(crate) fn from_wire(gray: wire::GrayDatum) -> Result<Self, RecordError> {
        let expression = gray.expression.into_boxed_str();
        Ok(Self {
            name: gray.name.into_boxed_str(),
            rule: rule_from_wire(gray.rule_kind, expression)?,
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
            writer: Writer { user: gray.writer_user, ip: gray.writer_ip },
            withdrawn_by: gray.withdrawn_by,
        })
    }

    /// Returns the release's contribution to the state hash. The MD5 stands in for the content.
    pub(crate) fn digest(&self, key: &GroupKey) -> u128 {
        let mut bare = self.to_wire();
        bare.content = Bytes::new();
        let row = gray_row(key, bare);
        u128::from_be_bytes(Md5::of(&row).0)
    }
}

/// Decodes a rule from its stored type and expression.
fn rule_from_wire(kind: u32, expression: Box<str>) -> Result<Rule, RecordError> {
    match kind {
        0 => Ok(Rule::Beta(expression)),
        1 => Ok(Rule::Tag(expression)),
        _ => Err(RecordError::Field("rule_kind")),
    }
}

/// The gray releases of one config, in matching order. Never empty. Clones share the releases.
#[derive(Debug, Clone)]
pub struct Releases(Arc<[Arc<Gray>]>);

impl PartialEq for Releases {
    /// Compares revisions, MD5s and withdrawal state, which together identify the releases.
    fn eq(&self, other: &Self) -> bool {
        let marks = |releases: &Self| -> Vec<_> {
            releases
                .0
                .iter()
                .map(|gray| (gray.modify_revision, gray.md5, gray.withdrawn_by))
                .collect()
        };
        Arc::ptr_eq(&self.0, &other.0) || marks(self) == marks(other)
    }
}

impl Eq for Releases {}

impl Releases {
    /// Sorts `releases` into matching order. Returns `None` if the list is empty.
    pub(crate) fn of(mut releases: Vec<Arc<Gray>>) -> Option<Self> {
        releases.sort_by(|one, other| {
            other.priority.cmp(&one.priority).then_with(|| one.name.cmp(&other.name))
        });
        (!releases.is_empty()).then(|| Self(releases.into()))
    }

    /// Iterates over the releases in matching order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Gray>> {
        self.0.iter()
    }

    /// Returns the number of releases.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the release with this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Arc<Gray>> {
        self.0.iter().find(|gray| *gray.name == *name)
    }

    /// Returns the first active release that selects a client with these labels.
    #[must_use]
    pub fn matching(&self, labels: &Labels) -> Option<&Arc<Gray>> {
        self.0.iter().find(|gray| gray.is_in_force() && gray.rule.matches(labels))
    }

    /// Returns a copy in which each `withdrawn_by` equal to `before` is replaced by `after`.
    pub(crate) fn rewithdrawn(&self, before: Option<u64>, after: Option<u64>) -> Self {
        let rewithdrawn = |gray: &Arc<Gray>| {
            if gray.withdrawn_by != before {
                return Arc::clone(gray);
            }
            Arc::new(Gray { withdrawn_by: after, ..Gray::clone(gray) })
        };
        Self(self.iter().map(rewithdrawn).collect())
    }

    /// Returns `before` with `gray` added, replacing any release of the same name.
    pub(crate) fn with(before: Option<&Self>, gray: &Arc<Gray>) -> Option<Self> {
        let mut all = Self::without(before, &gray.name);
        all.push(Arc::clone(gray));
        Self::of(all)
    }

    /// Returns the releases of `before` except the one called `name`.
    pub(crate) fn without(before: Option<&Self>, name: &str) -> Vec<Arc<Gray>> {
        let kept = before.into_iter().flat_map(Self::iter).filter(|held| *held.name != *name);
        kept.cloned().collect()
    }
}

/// All published versions of a config: the formal content's MD5 and the gray releases.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Standing {
    /// The MD5 of the formal content, or `None` if there is no formal content.
    pub formal: Option<Md5>,
    /// The gray releases, if any.
    pub releases: Option<Releases>,
}

impl Standing {
    /// Creates a value without gray releases.
    #[must_use]
    pub const fn formal(md5: Option<Md5>) -> Self {
        Self { formal: md5, releases: None }
    }

    /// Returns the MD5 of the content that a client with these labels receives.
    #[must_use]
    pub fn md5_for(&self, labels: &Labels) -> Option<Md5> {
        let gray = self.releases.as_ref().and_then(|releases| releases.matching(labels));
        gray.map_or(self.formal, |gray| Some(gray.md5))
    }
}

/// Applies a gray publish. Returns the reply and the new release, or no release if the publish is
/// rejected.
pub(crate) fn publish(
    before: Option<&Releases>,
    publish: &PublishGray,
    revision: Revision,
    time: LogTime,
) -> (Option<Arc<Gray>>, Reply) {
    let held = before.and_then(|releases| releases.named(&publish.rule.release_name()));
    let refused = |outcome| {
        let version = held.map_or(0, |held| held.version);
        (None, Reply { revision, version, outcome })
    };
    if held.is_none() && before.is_some_and(|releases| releases.count() >= MAX_RELEASES) {
        return refused(Outcome::TooManyReleases);
    }
    if let (Some(held), Some(expected)) = (held, publish.expected)
        && expected != ExpectedMd5::Digest(held.md5)
    {
        return refused(Outcome::CasMismatch);
    }
    let gray = Gray::next(held.map(AsRef::as_ref), publish, revision, time);
    let reply = Reply { revision, version: gray.version, outcome: Outcome::Done };
    (Some(Arc::new(gray)), reply)
}

fn gray_row(key: &GroupKey, gray: wire::GrayDatum) -> Bytes {
    exact(&wire::Row {
        row: Some(wire::row::Row::Gray(wire::GrayRow {
            key: key.as_str().to_owned(),
            gray: Some(gray),
        })),
    })
}

/// Encodes a gray release as a row.
pub(crate) fn row(key: &GroupKey, gray: &Gray) -> Bytes {
    gray_row(key, gray.to_wire())
}

/// Decodes a gray release from a row.
pub(crate) fn from_row(row: wire::GrayRow) -> Result<(GroupKey, Gray), RecordError> {
    let key = GroupKey::from_record(&row.key)?;
    Ok((key, Gray::from_wire(row.gray.ok_or(RecordError::Field("gray"))?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gray(rule: Rule, content: &'static str) -> Arc<Gray> {
        let publish = PublishGray {
            key: GroupKey::from_record("n\u{2}g\u{2}d").unwrap(),
            rule,
            content: Bytes::from_static(content.as_bytes()),
            md5: Md5::of(content.as_bytes()),
            app: None,
            encrypted_data_key: String::new(),
            writer: Writer::default(),
            expected: None,
        };
        Arc::new(Gray::next(None, &publish, Revision(1), LogTime(1)))
    }

    #[test]
    fn the_highest_priority_that_matches_counts() {
        let releases = Releases::of(vec![
            gray(Rule::Tag("v1".into()), "one"),
            gray(Rule::Tag("a".into()), "other"),
            gray(Rule::Beta("10.0.0.1, 10.0.0.2,10.0.0.3".into()), "beta"),
        ])
        .unwrap();
        for (ip, tag, want) in [
            ("10.0.0.1", "", Some("beta")),
            ("10.0.0.1", "v1", Some("beta")),
            ("10.0.0.2", "", None),
            ("10.0.0.2", " v1 ", Some("tag_v1")),
            ("10.0.0.9", "a", Some("tag_a")),
            ("10.0.0.9", "b", None),
            ("", "", None),
        ] {
            let found = releases.matching(&Labels::new(ip, tag)).map(|gray| gray.name.to_string());
            assert_eq!(found.as_deref(), want, "{ip} {tag}");
        }
        let standing = Standing { formal: None, releases: Some(releases) };
        assert_eq!(standing.md5_for(&Labels::new("10.0.0.3", "")), Some(Md5::of(b"beta")));
        assert_eq!(standing.md5_for(&Labels::new("10.0.0.4", "")), None);
    }

    #[test]
    fn a_row_is_read_back() {
        let key = GroupKey::from_record("n\u{2}g\u{2}d").unwrap();
        for rule in [Rule::Beta("1,2".into()), Rule::Tag("t".into())] {
            let gray = gray(rule, "c");
            let wire::Row { row: Some(wire::row::Row::Gray(found)) } =
                prost::Message::decode(row(&key, &gray)).unwrap()
            else {
                panic!("expected a gray release row")
            };
            assert_eq!(from_row(found).unwrap(), (key.clone(), (*gray).clone()));
        }
    }

    #[test]
    fn labels_are_told_apart() {
        let labels = Labels::new("1.2.3.4", "v");
        assert_eq!((labels.ip(), labels.tag()), ("1.2.3.4", Some("v")));
        let labels = labels.of_app(" orders ");
        assert_eq!(
            (labels.ip(), labels.tag(), labels.app()),
            ("1.2.3.4", Some("v"), Some("orders"))
        );
        let labels = Labels::new("x", "").of_app(&"测".repeat(200));
        assert_eq!((labels.tag(), labels.app()), (None, Some("测".repeat(128).as_str())));
        assert_eq!((Labels::new("x", " ").ip(), Labels::new("x", " ").tag()), ("x", None));
    }
}
