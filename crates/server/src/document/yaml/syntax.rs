//! Checks the syntax of YAML, and converts it for schema validation.

use std::borrow::Cow;

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_saphyr::options::NonFiniteFloatPolicy;
use serde_saphyr::{Error, MessageFormatter, UserMessageFormatter};

use crate::codec::line_column::byte_offset;
use crate::codec::yaml_cost::{self, YamlOutput};
use crate::codec::yaml_limits::exceeded_limit;
use crate::document::error::SyntaxError;

/// Returns the documents that are not empty. Empty content is `null`, so that a schema checks it.
pub(in crate::document) fn values(text: &str, memory: usize) -> Result<Vec<Value>, SyntaxError> {
    let documents = parse(text, YamlOutput::Tree, memory)?;
    Ok(if documents.is_empty() { vec![Value::Null] } else { documents })
}

pub(in crate::document) fn parse<T: DeserializeOwned>(
    text: &str,
    output: YamlOutput,
    memory: usize,
) -> Result<Vec<T>, SyntaxError> {
    /// Room for values that only the deserializer counts, such as empty documents.
    const SPARE_VALUES: usize = 2048;
    let values = yaml_cost::check(text, output, memory)
        .map_err(|limit| SyntaxError::over_limit("YAML", limit))?;
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_nodes: values + SPARE_VALUES,
            max_events: usize::MAX,
            enforce_alias_anchor_ratio: false,
        },
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
    };
    let budget = options.budget.clone().unwrap_or_default();
    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| {
        let message = exceeded_limit(&error, &budget)
            .unwrap_or_else(|| error.without_snippet().render_with_formatter(&YamlFormatter));
        let reason = format!("invalid YAML: {message}");
        let Some(at) = error.location() else { return SyntaxError::whole(reason) };
        let from_1 = |number: u64| usize::try_from(number).unwrap_or(usize::MAX).saturating_sub(1);
        let position = format!(" at line {}, column {}", at.line(), at.column());
        let byte = byte_offset(text, from_1(at.line()), from_1(at.column()));
        SyntaxError::new(reason.replacen(&position, "", 1), text, byte)
    })
}

/// A YAML error formatter that keeps only the library's messages that are known to quote nothing.
struct YamlFormatter;

impl MessageFormatter for YamlFormatter {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        if matches!(error, Error::DuplicateMappingKey { .. }) {
            return Cow::Borrowed("duplicate mapping key");
        }
        let is_safe = matches!(
            error,
            Error::ExternalMessage { .. }
                | Error::Eof { .. }
                | Error::Unexpected { .. }
                | Error::UnknownAnchor { .. }
                | Error::MergeValueNotMapOrSeqOfMaps { .. }
                | Error::InvalidScalar { .. }
                | Error::InvalidBinaryBase64 { .. }
                | Error::BinaryNotUtf8 { .. }
                | Error::NullIntoString { .. }
                | Error::FoldedBlockScalarMustIndentContent { .. }
                | Error::IndentationError { .. }
                | Error::ContainerEndMismatch { .. }
                | Error::RecursiveReferencesRequireWeakTypes { .. }
        );
        if !is_safe {
            return Cow::Borrowed("unsupported value or tag");
        }
        let message = UserMessageFormatter.format_message(error);
        // Replace the YAML scanner's message for an unquoted value that starts with a reserved
        // character. It quotes that character, which is part of the value.
        if message.starts_with("unexpected character") {
            return Cow::Borrowed("unexpected character; quote the value");
        }
        message
    }
}
