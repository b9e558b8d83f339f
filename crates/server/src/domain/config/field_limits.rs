//! The limits of a config's metadata. Lengths are in UTF-16 code units, as Nacos counts them.

use quorate_core::command::{ConfigMetadata, WriteSource};
use quorate_core::model::gray::GrayRule;
use quorate_core::model::history::MAX_NOTE_CHARS;

use crate::auth::MAX_AUTHOR_UNITS;
use crate::domain::operation::error::OperationError;

pub(crate) const MAX_APP_UNITS: usize = 128;
pub(crate) const MAX_DESCRIPTION_UNITS: usize = 128;
pub(crate) const MAX_USE_UNITS: usize = 32;
pub(crate) const MAX_EFFECT_UNITS: usize = 32;
pub(crate) const MAX_SCHEMA_UNITS: usize = 32_768;
pub(crate) const MAX_DATA_KEY_UNITS: usize = 1024;
const MAX_TAGS: usize = 5;
const MAX_TAG_UNITS: usize = 64;
/// Maximum length of all tags together, including the commas.
const MAX_ALL_TAGS_UNITS: usize = 1024;

/// Checks the length of the metadata fields, in UTF-16 code units. Nacos has no explicit limit for
/// the application name, the encrypted data key and the author, so their limits here are the widths
/// of the matching columns in Nacos's database.
///
/// # Errors
/// [`OperationError::FieldTooLong`], [`OperationError::FieldDoesNotFit`], and those of
/// [`check_author`].
pub(crate) fn check_fields(
    metadata: &ConfigMetadata,
    write_source: &WriteSource,
) -> Result<(), OperationError> {
    let ConfigMetadata {
        app,
        tags,
        description,
        used_for,
        effect,
        schema,
        encrypted_data_key,
        keeps_type: _,
    } = metadata;
    let all_tags = tags.as_deref().unwrap_or_default();
    // Trailing empty tags are ignored.
    let tags = || all_tags.trim_end_matches(',').split(',');
    if tags().count() > MAX_TAGS {
        return Err(OperationError::FieldTooLong(format!("too much config_tags, over {MAX_TAGS}")));
    }
    let described = [
        ("config_tags", all_tags, MAX_ALL_TAGS_UNITS),
        ("desc", description.as_str(), MAX_DESCRIPTION_UNITS),
        ("use", used_for, MAX_USE_UNITS),
        ("effect", effect, MAX_EFFECT_UNITS),
        ("schema", schema, MAX_SCHEMA_UNITS),
    ];
    let too_long = tags().map(|tag| ("tag", tag, MAX_TAG_UNITS)).chain(described);
    if let Some((name, _, limit)) = { too_long }.find(|(_, text, limit)| exceeds(text, *limit)) {
        return Err(OperationError::FieldTooLong(format!("too long {name}, over {limit}")));
    }
    let app = app.as_deref().unwrap_or_default();
    check_column("the application name (appName)", app, MAX_APP_UNITS)?;
    check_column("encryptedDataKey", encrypted_data_key, MAX_DATA_KEY_UNITS)?;
    check_author(write_source)
}

fn check_column(field: &'static str, text: &str, limit: usize) -> Result<(), OperationError> {
    if exceeds(text, limit) {
        Err(OperationError::FieldDoesNotFit { field, limit })
    } else {
        Ok(())
    }
}

/// Checks the author's name and note, which every history entry stores.
///
/// # Errors
/// [`OperationError::InvalidNote`], or [`OperationError::FieldDoesNotFit`] for the name.
pub(crate) fn check_author(write_source: &WriteSource) -> Result<(), OperationError> {
    let note = &write_source.note;
    if note.chars().nth(MAX_NOTE_CHARS).is_some() || note.contains(char::is_control) {
        return Err(OperationError::InvalidNote);
    }
    check_column("the author's name", &write_source.user, MAX_AUTHOR_UNITS)
}

/// Limits the size of a gray release rule, which is evaluated for every listener.
pub(super) fn check_rule(rule: &GrayRule) -> Result<(), OperationError> {
    const LIMIT: usize = 65_535;
    if rule.expression().len() > LIMIT {
        return Err(OperationError::FieldTooLong(format!("too long betaIps, over {LIMIT}")));
    }
    Ok(())
}

fn exceeds(text: &str, limit: usize) -> bool {
    text.len() > limit && text.encode_utf16().nth(limit).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_fields_have_length_limits() {
        let with = |change: fn(&mut ConfigMetadata, String), length: usize| {
            let mut metadata = ConfigMetadata::default();
            change(&mut metadata, "x".repeat(length));
            check_fields(&metadata, &WriteSource::default())
                .err()
                .map(|failure| failure.status().as_u16())
        };
        type Change = fn(&mut ConfigMetadata, String);
        let fields: [(Change, usize, u16); 8] = [
            (|it, text| it.tags = Some(text.replace('x', ",")), 1024, 400),
            (|it, text| it.tags = Some(text), 64, 400),
            (|it, text| it.description = text, 128, 400),
            (|it, text| it.used_for = text, 32, 400),
            (|it, text| it.effect = text, 32, 400),
            (|it, text| it.schema = text, 32_768, 400),
            (|it, text| it.app = Some(text), 128, 500),
            (|it, text| it.encrypted_data_key = text, 1024, 500),
        ];
        for (change, limit, status) in fields {
            assert_eq!((with(change, limit), with(change, limit + 1)), (None, Some(status)));
        }
        for (tags, rejection) in
            [("a,b,c,d,e", false), ("a,b,c,d,e,,", false), ("a,b,c,d,e,f", true)]
        {
            let metadata =
                ConfigMetadata { tags: Some(tags.to_owned()), ..ConfigMetadata::default() };
            assert_eq!(
                check_fields(&metadata, &WriteSource::default()).is_err(),
                rejection,
                "{tags}"
            );
        }
    }
}
