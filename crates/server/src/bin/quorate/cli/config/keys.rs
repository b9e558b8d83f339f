//! `quorate config get --key` and `config set`, which read and change single keys.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use quorate::document::format::DocumentFormat;
use quorate::document::lookup;
use quorate::domain::config::masking::CIPHER_PREFIX;
use quorate_core::content::ContentType;
use serde_json::{Value, json};

use crate::cli::context::CommandContext;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;

fn format_of(name: &ResourceName, config: &CurrentConfig) -> Result<DocumentFormat> {
    ensure!(
        !config.has_data_key() || !name.name.starts_with(CIPHER_PREFIX),
        "{name} is encrypted by its clients, so its keys cannot be read"
    );
    let kind = ContentType::parse_or_text(config.content_type.as_deref().unwrap_or_default());
    DocumentFormat::of(&name.name, kind).filter(|it| it.has_keys()).with_context(|| {
        format!("{name} has no keys: its type or extension must be yaml, properties, json or toml")
    })
}

/// Formats the value of a key in `content`, which is a version of `config`.
pub(super) fn get(
    ctx: &CommandContext,
    name: &ResourceName,
    config: &CurrentConfig,
    content: &str,
    key: &str,
) -> Result<String> {
    let value = lookup::get(format_of(name, config)?, content, key)
        .with_context(|| format!("cannot read key {key:?} of {name}"))?;
    let plain = |it: &Value| it.as_str().unwrap_or_default().to_owned();
    let line = |(path, it)| format!("{path} = {}\n", plain(it).replace('\n', "\\n"));
    let text = value.as_object().map_or(plain(&value) + "\n", |all| all.iter().map(line).collect());
    Ok(ctx.format_result(&json!({"key": key, "value": value}), text))
}

/// Returns whether an argument of `config set` is `PATH=VALUE`. The command also publishes a file.
pub(super) fn is_assignment(argument: &Path) -> bool {
    argument.to_str().is_some_and(|it| it.contains('=')) && !argument.exists()
}

/// Returns the content of `config` after the `assignments`.
pub(super) fn set(
    name: &ResourceName,
    config: &CurrentConfig,
    assignments: &[String],
) -> Result<String> {
    let missing =
        || format!("configuration {name} not found: create it with `quorate config publish`");
    let mut content = config.content().with_context(missing)?.to_owned();
    let format = format_of(name, config)?;
    for (number, assignment) in (1..).zip(assignments) {
        // The argument is not quoted in the error, because it may be part of a password.
        let (key, value) = assignment.split_once('=').with_context(|| {
            format!("assignment {number} is not PATH=VALUE; quote a value that has spaces")
        })?;
        content = lookup::set(format, &content, key.trim(), value)
            .with_context(|| format!("cannot set key {key:?} of {name}"))?;
    }
    Ok(content)
}
