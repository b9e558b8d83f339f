//! Gray release commands and their protobuf encoding.

use bytes::Bytes;

use super::GrayRule;
use crate::content::Md5;
use crate::key::GroupKey;
use crate::proposal::{ExpectedMd5, WriteSource, expected_from_wire, expected_to_wire};
use crate::proto::{self, RecordError, md5_from_wire};

/// A command that creates or replaces a gray release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishGray {
    /// The config's key. The config does not have to exist.
    pub key: GroupKey,
    /// The rule that selects clients. It also determines the release's name.
    pub rule: GrayRule,
    /// The UTF-8 content, with the same size limit as formal content.
    pub content: Bytes,
    /// The MD5 of `content`.
    pub md5: Md5,
    /// The name of the config's application (Nacos's `appName`). `None` keeps the stored value.
    pub app: Option<String>,
    /// The encrypted key of client-encrypted content (Nacos's `encryptedDataKey`), or empty.
    pub encrypted_data_key: String,
    /// The author of the write.
    pub source: WriteSource,
    /// For a compare-and-set, the MD5 that the stored gray release must have. Ignored if the
    /// release does not exist.
    pub expected: Option<ExpectedMd5>,
}

impl PublishGray {
    pub(crate) fn to_wire(&self) -> proto::PublishGray {
        let Self { key, rule, content, md5, app, encrypted_data_key, source, expected } = self;
        proto::PublishGray {
            key: key.as_str().to_owned(),
            rule_kind: rule.code(),
            expression: rule.expression().to_owned(),
            content: content.clone(),
            md5: Bytes::copy_from_slice(&md5.0),
            app: app.clone(),
            encrypted_data_key: encrypted_data_key.clone(),
            writer_user: source.user.clone(),
            writer_ip: source.ip.clone(),
            expected_md5: expected_to_wire(*expected),
            note: source.note.clone(),
        }
    }

    pub(crate) fn from_wire(publish: proto::PublishGray) -> Result<Self, RecordError> {
        Ok(Self {
            key: GroupKey::from_record(&publish.key)?,
            rule: GrayRule::from_wire(publish.rule_kind, publish.expression.into_boxed_str())?,
            // Copy the content: a slice would keep the entire log entry in memory.
            content: Bytes::copy_from_slice(&publish.content),
            md5: md5_from_wire(&publish.md5)?,
            app: publish.app,
            encrypted_data_key: publish.encrypted_data_key,
            source: WriteSource {
                user: publish.writer_user,
                ip: publish.writer_ip,
                note: publish.note,
            },
            expected: expected_from_wire(publish.expected_md5),
        })
    }
}

/// A command that removes a gray release. Removing a missing release succeeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveGray {
    /// The config's key.
    pub key: GroupKey,
    /// The gray release's name. See [`GrayRule::release_name`].
    pub name: String,
    /// The author of the write.
    pub source: WriteSource,
}

impl RemoveGray {
    pub(crate) fn to_wire(&self) -> proto::RemoveGray {
        let Self { key, name, source } = self;
        proto::RemoveGray {
            key: key.as_str().to_owned(),
            name: name.clone(),
            writer_user: source.user.clone(),
            writer_ip: source.ip.clone(),
            note: source.note.clone(),
        }
    }

    pub(crate) fn from_wire(remove: proto::RemoveGray) -> Result<Self, RecordError> {
        Ok(Self {
            key: GroupKey::from_record(&remove.key)?,
            name: remove.name,
            source: WriteSource {
                user: remove.writer_user,
                ip: remove.writer_ip,
                note: remove.note,
            },
        })
    }
}
