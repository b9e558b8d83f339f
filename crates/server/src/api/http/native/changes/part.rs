//! Parses one publish or removal of an atomic change or a rollout.

use bytes::Bytes;
use quorate_core::command::{
    Cause, ChangeItem, ConfigMetadata, ExpectedMd5, Presence, Publish, Remove, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use serde::Deserialize;

use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::params;
use crate::codec::excerpt::excerpt;
use crate::domain::config::check_fields;
use crate::domain::config::listeners::Wait;
use crate::domain::operation::error::OperationError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
pub(crate) enum ChangePart {
    Publish(Box<PublishPart>),
    Remove(RemovePart),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct PublishPart {
    #[serde(default)]
    namespace: String,
    group: String,
    data_id: String,
    content: String,
    #[serde(default)]
    r#type: String,
    app: Option<String>,
    tags: Option<String>,
    #[serde(default)]
    description: String,
    #[serde(default)]
    r#use: String,
    #[serde(default)]
    effect: String,
    #[serde(default)]
    schema: String,
    #[serde(default)]
    encrypted_data_key: String,
    expected_md5: Option<String>,
    #[serde(default)]
    only: Existence,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct RemovePart {
    #[serde(default)]
    namespace: String,
    group: String,
    data_id: String,
    expected_md5: Option<String>,
    #[serde(default)]
    only: Existence,
}

#[derive(Deserialize, Default, Clone, Copy)]
#[serde(rename_all = "lowercase")]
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
    #[error("invalid waitForListeners {value:?}: expected all or a percentage such as 50%", value = excerpt(.0))]
    Wait(String),
    #[error("waitTimeoutMs must be between 1 and {max}")]
    WaitTimeout { max: u64 },
    #[error("invalid expectedMd5 {value:?}: expected 32 hexadecimal digits", value = excerpt(.0))]
    Md5(String),
    #[error("unknown config type {value:?}", value = excerpt(.0))]
    ContentType(String),
    #[error("only=new is not valid for a remove; use old or any")]
    RemoveNew,
}

fn expected(md5: Option<String>) -> Result<Option<ExpectedMd5>, ChangeFieldError> {
    let Some(text) = md5 else { return Ok(None) };
    let md5 = Md5::parse(&text).ok_or(ChangeFieldError::Md5(text))?;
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

pub(crate) fn read_part(
    part: ChangePart,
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
            let content_type = ContentType::parse_or_text(&publish.r#type);
            if !publish.r#type.is_empty() && content_type.as_str() != publish.r#type {
                return Err(ChangeFieldError::ContentType(publish.r#type));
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
