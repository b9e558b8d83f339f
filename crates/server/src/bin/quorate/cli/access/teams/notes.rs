//! Notes on what may be a mistake in a valid teams file, or in the mappings to its roles.

use std::collections::{BTreeMap, BTreeSet};

use quorate::api::native_types::config::ConfigSummary;
use quorate::codec::form::encoded;

use super::cluster::ClusterAccess;
use super::file::{FileErrors, TeamsFile, Word};
use super::roles::{DerivedRole, ROLE_PREFIX, account_of};
use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::print_error;

/// Names the mappings to an account's role, and to a role that the file does not derive.
pub(super) fn print_mappings(cluster: &ClusterAccess, derived: &BTreeMap<String, DerivedRole<'_>>) {
    for (issuer, roles) in &cluster.mappings {
        for role in roles.iter().filter(|it| it.starts_with(ROLE_PREFIX)) {
            let fact = if !derived.contains_key(role) {
                "which the file does not derive, so it grants nothing".to_owned()
            } else if let Some(account) = account_of(role) {
                format!("so everyone that it matches has the access of the account {account}")
            } else {
                continue;
            };
            print_error(&format!("note: issuer {issuer:?} maps to the role {role}, {fact}"));
        }
    }
}

/// Names the `reads` that exist in none of the file's namespaces. It lists each namespace at most once.
pub(super) async fn print_missing_reads(
    ctx: &CommandContext,
    file: &TeamsFile,
    cluster: &ClusterAccess,
    source: &FileErrors<'_>,
) {
    let applications = file.teams.values().flat_map(|team| team.applications.values());
    let mut missing: Vec<&Word> = applications.flat_map(|it| &it.reads).collect();
    for (name, section) in &file.namespaces {
        let id = section.id(name).get_ref();
        if missing.is_empty() || !cluster.namespaces.contains_key(id) {
            continue;
        }
        let path = format!("/quorate/v1/configs?namespace={}&", encoded(id));
        let Ok(configs) = ctx.all_rows::<ConfigSummary>(&path).await else {
            print_error(&format!("warning: cannot list namespace {id}, so `reads` is not checked"));
            return;
        };
        let names = configs.iter().map(|it| ResourceName::from(&it.name));
        let names: BTreeSet<_> = names.map(|it| format!("{}/{}", it.group, it.name)).collect();
        missing.retain(|word| !names.contains(word.get_ref()));
    }
    missing.sort_by_key(|word| word.span().start);
    let groups = file.teams.values().flat_map(|team| &team.groups);
    let groups: BTreeSet<_> = groups.map(|it| it.get_ref().as_str()).collect();
    for word in missing {
        let name = word.get_ref();
        let is_owned = name.split_once('/').is_some_and(|(group, _)| groups.contains(group));
        let owner = if is_owned { "" } else { ", and no team owns its group" };
        print_error(&format!(
            "note: {}: configuration {name:?} exists in none of the file's namespaces{owner}",
            source.position(word)
        ));
    }
}
