//! `quorate client show --keys`: lists the keys that a client has received.

use anyhow::{Result, bail};
use quorate::codec::date::iso8601_seconds;
use quorate::codec::form::encoded;
use quorate::domain::config::masking::view::HiddenReason;
use quorate::domain::reports::reach::notes::HoldingGap;
use quorate::domain::reports::received_keys::{
    HoldingState, ReceivedConfig, ReceivedContent, ReceivedKey, ReceivedKeys, ReceiverGroup,
};

use super::known_clients::state_name;
use super::reach::{config_name, describe_gaps};
use crate::cli::context::{CommandContext, masking_query};
use crate::client::response::Received;
use crate::terminal::output::{or_dash, pluralize, print_error, row, table};

/// Maximum number of addresses in the heading of a group.
const MAX_ADDRESSES: usize = 3;

pub(super) async fn show(ctx: &CommandContext, client: &str, is_revealed: bool) -> Result<String> {
    let masking = masking_query(is_revealed);
    let query = format!("{}client={}&{masking}", ctx.namespace_query(), encoded(client));
    let keys: Received<ReceivedKeys> =
        ctx.server.get_json(&format!("/quorate/v1/clients/keys?{query}")).await?;
    if keys.incomplete.contains(&HoldingGap::Overloaded) {
        bail!("the list is incomplete, because the node is busy with other queries; try again");
    }
    if let Some(gaps) = describe_gaps(&keys.incomplete) {
        print_error(&format!("warning: the list may be incomplete: {gaps}"));
    }
    if keys.groups.is_empty() {
        let scope = ctx.namespace.as_ref().map(|it| format!(" in namespace {it:?}"));
        bail!(
            "no running client {client:?}{} holds a configuration that you may read. Search with \
             `quorate client list TEXT`",
            scope.unwrap_or_default()
        );
    }
    if keys.is_filtered {
        print_error(
            "note: the list may be partial: a configuration that you may not read can also define \
             these keys",
        );
    }
    let groups: Vec<_> = keys.groups.iter().map(format_group).collect();
    Ok(ctx.format_result(&keys, groups.join("\n")))
}

fn format_group(ReceiverGroup { application, addresses, configs, keys }: &ReceiverGroup) -> String {
    let mut shown: Vec<_> = addresses.iter().take(MAX_ADDRESSES).map(String::as_str).collect();
    shown.extend((addresses.len() > MAX_ADDRESSES).then_some("..."));
    let clients = pluralize(addresses.len(), "client");
    let mut text = table(&[row([format!("{application}: {clients} at {}", shown.join(", "))])]);
    let mut lines = vec![row(["CONFIGURATION", "REVISION", "STATUS"])];
    for it in configs {
        let missing = if it.content == ReceivedContent::Absent { "-" } else { "unknown" };
        let revision = it.revision.map_or_else(|| missing.to_owned(), |it| it.to_string());
        lines.push(row([config_name(&it.config), revision, status(it)]));
    }
    text += &table(&lines);
    let (repeated, others): (Vec<_>, Vec<_>) = keys.iter().partition(|it| it.is_repeated);
    text += &section(
        "Keys with several definitions; the application decides which one it uses:",
        &repeated,
    );
    text + &section(if repeated.is_empty() { "Keys:" } else { "Other keys:" }, &others)
}

fn status(config: &ReceivedConfig) -> String {
    let mut facts =
        vec![if config.is_listening { "listens" } else { "does not listen" }.to_owned()];
    let is_behind =
        |it: &HoldingState| matches!(it, HoldingState::Outdated | HoldingState::Unknown);
    facts.extend(config.state.filter(is_behind).map(|it| state_name(it).to_owned()));
    let last_read = config.last_read_ms.map(iso8601_seconds);
    facts.extend(last_read.map(|time| format!("last read at {time}; may still hold it")));
    facts.extend(config.gray_release.as_ref().map(|name| format!("gray release {name}")));
    facts.extend(match (config.content, config.hidden) {
        (_, Some(HiddenReason::TooLarge)) => {
            Some("keys not listed, because it is too large".to_owned())
        }
        (_, Some(reason)) => Some(format!("keys not listed, because {}", reason.explanation())),
        (ReceivedContent::Absent, _) => Some("it did not exist at the last read".to_owned()),
        (ReceivedContent::NoKeys, _) => Some("its format has no keys".to_owned()),
        (ReceivedContent::Unknown, _) => {
            Some("keys unknown, because this version is not stored".to_owned())
        }
        (ReceivedContent::Listed | ReceivedContent::Hidden, None) => None,
    });
    facts.join("; ")
}

fn section(heading: &str, keys: &[&ReceivedKey]) -> String {
    let mut lines = vec![row(["KEY", "CONFIGURATION", "PROFILE", "VALUE"])];
    for it in keys.iter().flat_map(|key| &key.definitions) {
        lines.push(row([&*it.key, &config_name(&it.config), or_dash(&it.profile), &it.value]));
    }
    if keys.is_empty() { String::new() } else { format!("\n{heading}\n{}", table(&lines)) }
}
