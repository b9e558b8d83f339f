//! `quorate config get --key` and `config set`, which read and change single keys.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use quorate::document::format::DocumentFormat;
use quorate::document::lookup::{self, KeyEdit, LookalikeKey};
use quorate::domain::config::masking::CIPHER_PREFIX;
use quorate_core::content::ContentType;
use serde_json::{Value, json};

use crate::cli::args::data::split_assignment;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::submit::findings::CommandMistake;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{escape_control_chars, print_error};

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

/// The result of the assignments of `config set`.
#[derive(Default)]
pub(super) struct EditedContent {
    pub(super) content: String,
    /// The keys that had no value.
    added: Vec<String>,
    changed: Vec<String>,
    notes: Vec<String>,
    /// The new keys that are misspellings of existing ones.
    pub(super) mistakes: Vec<CommandMistake>,
}

impl EditedContent {
    /// Prints the keys that are not quite the given ones.
    pub(super) fn print_notes(&self) {
        self.notes.iter().for_each(|it| print_error(it));
    }

    /// Returns a line for each edited key, so that a misspelled one stands out as added.
    pub(super) fn summary(&self, is_rollout: bool) -> String {
        let verbs = if is_rollout {
            ["the rollout adds", "the rollout changes"]
        } else {
            ["added", "changed"]
        };
        let mut text = String::new();
        for (verb, keys) in verbs.into_iter().zip([&self.added, &self.changed]) {
            text.extend(keys.iter().map(|key| format!("{verb} {key}\n")));
        }
        escape_control_chars(&text)
    }
}

/// Returns the content of `config` after the `assignments`.
pub(super) fn set(
    name: &ResourceName,
    config: &CurrentConfig,
    assignments: &[String],
) -> Result<EditedContent> {
    let missing =
        || format!("configuration {name} not found: create it with `quorate config publish`");
    let content = config.content().with_context(missing)?.to_owned();
    let mut edited = EditedContent { content, ..EditedContent::default() };
    let format = format_of(name, config)?;
    for (number, assignment) in (1..).zip(assignments) {
        // The argument is not quoted in the error, because it may be part of a password.
        let (key, value) = split_assignment(assignment).with_context(|| {
            format!("assignment {number} is not PATH=VALUE; quote a value that has spaces")
        })?;
        let KeyEdit { text: content, key: written, is_respelled } =
            lookup::set(format, &edited.content, key, value)
                .with_context(|| format!("cannot set key {key:?} of {name}"))?;
        edited
            .notes
            .extend(is_respelled.then(|| format!("note: {name} spells {key:?} as {written:?}")));
        edited.mistakes.extend(misspellings(name, config, &edited.content, &content));
        if content != edited.content {
            let get = |name| lookup::get(format, &edited.content, name);
            let had_value = get(key).or_else(|_| get(&written)).is_ok_and(|it| it.is_string());
            let keys = if had_value { &mut edited.changed } else { &mut edited.added };
            keys.push(written);
            edited.content = content;
        }
    }
    Ok(edited)
}

/// Returns a mistake for each key that an edit of `config` adds beside another spelling of it.
pub(super) fn misspellings(
    name: &ResourceName,
    config: &CurrentConfig,
    before: &str,
    after: &str,
) -> Vec<CommandMistake> {
    let Ok(format) = format_of(name, config) else { return Vec::new() };
    let mistake = |LookalikeKey { added, existing }: LookalikeKey| CommandMistake {
        name: name.clone(),
        cause: format!(
            "{name}: the new key {added:?} differs from the existing {existing:?} only in case or \
             separators, so an application may ignore one of them or reject the file"
        ),
        advice: "Use the existing spelling, or pass --force".to_owned(),
    };
    lookup::added_lookalikes(format, before, after).into_iter().map(mistake).collect()
}
