//! Parses one publish or removal of an atomic change or a rollout.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::command::{
    Cause, ChangeItem, ConfigMetadata, ExpectedMd5, ExpectedRevision, Presence, Publish, Remove,
    WriteSource,
};
use quorate_core::content::Md5;
#[cfg(test)]
use quorate_core::key::{DataId, Group};
use quorate_core::time::Revision;
use serde::Deserialize;

use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::native_types::plan::ExpectedVersion;
use crate::api::params;
use crate::domain::config::applied::{AppliedDigests, AppliedWrite, InvalidDigests};
use crate::domain::config::check_fields;
#[cfg(test)]
use crate::domain::config::field_limits;
use crate::domain::operation::error::OperationError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum ChangePart {
    Publish(Box<PublishPart>),
    Remove(RemovePart),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Publish"))]
pub(crate) struct PublishPart {
    /// Namespace ID. Blank means public.
    #[serde(default)]
    namespace: String,
    #[cfg_attr(test, schemars(length(max = Group::MAX_CHARS)))]
    group: String,
    #[cfg_attr(test, schemars(length(max = DataId::MAX_CHARS)))]
    data_id: String,
    /// Config content: at most 10485760 UTF-16 code units, and not only whitespace.
    #[cfg_attr(test, schemars(length(min = 1), pattern("\\S")))]
    content: String,
    /// Config type. If omitted, an existing config keeps its type and a new config gets text.
    #[serde(default)]
    #[cfg_attr(test, schemars(extend("enum" = [
        "text", "properties", "xml", "json", "html", "yaml", "toml", "unset",
    ])))]
    r#type: String,
    /// Application name. If omitted, the current value is kept.
    #[cfg_attr(test, schemars(length(max = field_limits::MAX_APP_UNITS)))]
    app: Option<String>,
    /// Up to 5 comma-separated tags. If omitted, the current tags are kept.
    tags: Option<String>,
    /// If omitted, the field is cleared.
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = field_limits::MAX_DESCRIPTION_UNITS)))]
    description: String,
    /// If omitted, the field is cleared.
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = field_limits::MAX_USE_UNITS)))]
    r#use: String,
    /// If omitted, the field is cleared.
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = field_limits::MAX_EFFECT_UNITS)))]
    effect: String,
    /// If omitted, the field is cleared.
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = field_limits::MAX_SCHEMA_UNITS)))]
    schema: String,
    /// If omitted, the field is cleared.
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = field_limits::MAX_DATA_KEY_UNITS)))]
    encrypted_data_key: String,
    /// Compare-and-swap: the config must exist and its current content must have this MD5, in
    /// lowercase hexadecimal digits.
    // A Go client cannot validate a pattern on a nullable field, and would reject every change.
    expected_md5: Option<String>,
    /// Precondition: the config must not exist (new), must exist (old), or either (any).
    #[serde(default)]
    #[cfg_attr(test, schemars(extend("default" = "any")))]
    only: Existence,
    /// The record of quorate apply, which is committed with the change. Requires feature level 12.
    applied: Option<AppliedDigests>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Remove"))]
pub(crate) struct RemovePart {
    /// Namespace ID. Blank means public.
    #[serde(default)]
    namespace: String,
    #[cfg_attr(test, schemars(length(max = Group::MAX_CHARS)))]
    group: String,
    #[cfg_attr(test, schemars(length(max = DataId::MAX_CHARS)))]
    data_id: String,
    /// Compare-and-swap, as in a publish.
    expected_md5: Option<String>,
    /// Precondition: with old, the config must exist. new is not valid for a remove.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "String"))]
    #[cfg_attr(test, schemars(extend("enum" = ["any", "old"])))]
    #[cfg_attr(test, schemars(extend("default" = "any")))]
    only: Existence,
    /// Delete the record of quorate apply with the config. Requires feature level 12.
    #[serde(default)]
    forget_applied: bool,
}

#[derive(Deserialize, Default, Clone, Copy)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum Existence {
    #[default]
    Any,
    New,
    Old,
}

/// The reason a field of a change request is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeFieldError {
    #[error(transparent)]
    Param(#[from] params::ParamError),
    #[error(transparent)]
    Metadata(#[from] OperationError),
    #[error("invalid waitForListeners: expected all or a percentage such as 50%")]
    Wait,
    #[error("waitTimeoutMs must be between 1 and {max}")]
    WaitTimeout { max: u64 },
    #[error("invalid expectedMd5: expected 32 hexadecimal digits")]
    Md5,
    #[error(transparent)]
    ContentType(#[from] params::UnknownConfigType),
    #[error(transparent)]
    Applied(#[from] InvalidDigests),
    #[error("only=new is not valid for a remove; use old or any")]
    RemoveNew,
    #[error("expected may name only configs that the request changes")]
    UnrelatedVersion,
}

/// Parses the versions that a request expects. Other configs than its own have not been authorized.
pub(crate) fn read_expected(
    versions: Vec<ExpectedVersion>,
    items: &[ChangeItem],
) -> Result<Vec<ExpectedRevision>, ChangeFieldError> {
    let changed: BTreeSet<_> = items.iter().map(ChangeItem::key).collect();
    let read = |ExpectedVersion { namespace, group, data_id, revision }| {
        let key = params::checked_key(&namespace, &data_id, &group)?;
        if !changed.contains(&key) {
            return Err(ChangeFieldError::UnrelatedVersion);
        }
        Ok(ExpectedRevision { key, revision: (revision > 0).then_some(Revision(revision)) })
    };
    versions.into_iter().map(read).collect()
}

fn expected(md5: Option<String>) -> Result<Option<ExpectedMd5>, ChangeFieldError> {
    let Some(text) = md5 else { return Ok(None) };
    let md5 = Md5::parse(&text).ok_or(ChangeFieldError::Md5)?;
    Ok(Some(ExpectedMd5::Digest(md5)))
}

/// Returns whether a change requires its config to exist or not to exist. An expected MD5 implies
/// that it must exist.
const fn presence(only: Existence, expected: Option<ExpectedMd5>) -> Presence {
    match (only, expected) {
        (Existence::New, _) => Presence::MustNotExist,
        (Existence::Old, _) | (Existence::Any, Some(_)) => Presence::MustExist,
        (Existence::Any, None) => Presence::Any,
    }
}

/// Parses one change, and adds its write of an apply record, if it has one, to `applied`.
pub(crate) fn read_part(
    part: ChangePart,
    applied: &mut Vec<AppliedWrite>,
    query: &WriteQuery,
    write_source: &WriteSource,
) -> Result<ChangeItem, ChangeFieldError> {
    match part {
        ChangePart::Publish(publish) => {
            let publish = *publish;
            let namespace = query.namespace(&publish.namespace);
            let key = params::checked_key(namespace, &publish.data_id, &publish.group)?;
            params::content(&publish.content)?;
            let metadata = ConfigMetadata {
                app: publish.app,
                tags: publish.tags,
                description: publish.description,
                used_for: publish.r#use,
                effect: publish.effect,
                schema: publish.schema,
                encrypted_data_key: publish.encrypted_data_key,
                keeps_type: publish.r#type.is_empty(),
            };
            check_fields(&metadata, write_source)?;
            let expected = expected(publish.expected_md5)?;
            let content_type = params::optional_config_type(&publish.r#type)?.unwrap_or_default();
            if publish.applied.is_some() {
                applied.push(AppliedWrite::new(&key, publish.applied)?);
            }
            let content = Bytes::from(publish.content.into_bytes().into_boxed_slice());
            Ok(ChangeItem::Publish(Publish {
                key,
                md5: Md5::compute(&content),
                content,
                content_type,
                metadata,
                source: write_source.clone(),
                expected,
                presence: presence(publish.only, expected),
                cause: Cause::Publish,
            }))
        }
        ChangePart::Remove(removed) => {
            let namespace = query.namespace(&removed.namespace);
            let key = params::checked_key(namespace, &removed.data_id, &removed.group)?;
            let expected = expected(removed.expected_md5)?;
            let presence = presence(removed.only, expected);
            if presence == Presence::MustNotExist {
                return Err(ChangeFieldError::RemoveNew);
            }
            if removed.forget_applied {
                applied.push(AppliedWrite::new(&key, None)?);
            }
            Ok(ChangeItem::Remove(Remove {
                key,
                source: write_source.clone(),
                expected,
                presence,
                cause: Cause::Publish,
            }))
        }
    }
}
