//! Adapts a file to the stored content, so that incidental differences publish nothing.

use quorate::document::format::DocumentFormat;
use quorate::document::padding::is_padded;
use quorate::domain::policy::fields::parse_json;
use quorate::domain::policy::parser::parse_freeze;
use quorate::platform::clock;
use quorate_core::content::ContentType;
use quorate_core::model::policy::{POLICY_DATA_ID, POLICY_GROUP};
use serde_json::Value;

use super::input::{InputConfig, Layout};
use crate::client::change_request::is_up_to_date;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::print_error;
use crate::terminal::text_file;

/// Returns the content to publish. A file gets the line endings of the stored content, because
/// editors and Git convert line endings.
pub(super) fn content_for(
    layout: &Layout,
    name: &ResourceName,
    config: &InputConfig,
    stored: Option<&str>,
) -> String {
    if *layout == Layout::Export {
        return config.content.clone();
    }
    let policy = stored.filter(|_| is_policy(name));
    let merged = policy.and_then(|stored| keep_freezes(name, &config.content, stored));
    merged.unwrap_or_else(|| text_file::match_line_endings(&config.content, stored))
}

pub(super) fn is_policy(name: &ResourceName) -> bool {
    name.group == POLICY_GROUP && name.name == POLICY_DATA_ID
}

/// Returns whether a policy's freeze has ended for good.
pub(super) fn has_expired(freeze: &Value) -> bool {
    parse_freeze(freeze, "").is_ok_and(|it| it.window.is_over(clock::unix_ms()))
}

/// Returns the format in which a redelivery would read the server's version.
pub(super) fn stored_format(name: &ResourceName, live: &CurrentConfig) -> Option<DocumentFormat> {
    let kind = ContentType::parse_or_text(live.content_type.as_deref().unwrap_or_default());
    DocumentFormat::of(&name.name, kind)
}

/// Returns whether the server has a file with the newlines that redeliveries have appended.
pub(super) fn is_redelivered(
    name: &ResourceName,
    config: &InputConfig,
    live: &CurrentConfig,
) -> bool {
    let Some(stored) = live.content() else { return false };
    let Some(format) = stored_format(name, live) else { return false };
    let with_lf = |text| text_file::match_line_endings(text, None);
    is_padded(format, &with_lf(&config.content), &with_lf(stored))
        && is_up_to_date(stored, &config.metadata, live)
}

/// Returns a policy with the dated freezes that only the server has, or `None` to use the file as it
/// is. `namespace freeze` also reformats the policy and drops expired freezes, which is no difference.
fn keep_freezes(name: &ResourceName, file: &str, stored: &str) -> Option<String> {
    let split = |text: &str| {
        let mut policy = parse_json(text.as_bytes()).ok()?;
        let freezes = policy.as_object_mut()?.remove("freezes");
        let mut freezes = freezes.map_or(Some(Vec::new()), |it| it.as_array().cloned())?;
        freezes.retain(|it| !has_expired(it));
        Some((policy, freezes))
    };
    let (mut policy, mut freezes) = split(file)?;
    let (old_policy, old) = split(stored)?;
    let window = |json: &Value| parse_freeze(json, "").ok().map(|it| it.window);
    let listed: Vec<_> = freezes.iter().map(window).collect();
    for freeze in old.iter().filter(|it| !listed.contains(&window(it))) {
        let Some(until) = freeze.get("until") else { continue };
        print_error(&format!(
            "note: {name} keeps its freeze until {until}; to end it, run `quorate namespace unfreeze`"
        ));
        freezes.push(freeze.clone());
    }
    if policy == old_policy
        && freezes.len() == old.len()
        && old.iter().all(|it| freezes.contains(it))
    {
        return Some(stored.to_owned());
    }
    let is_extended = freezes.len() > listed.len();
    policy.as_object_mut()?.insert("freezes".to_owned(), freezes.into());
    is_extended.then(|| format!("{policy:#}\n"))
}
