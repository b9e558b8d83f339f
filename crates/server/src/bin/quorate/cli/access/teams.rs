//! `quorate access apply`: makes namespaces, roles and accounts match a file of teams. The server
//! knows nothing of teams.
//!
//! - [`mod@file`], [`validation`]: parse and check the file.
//! - [`roles`]: derives the roles and accounts.
//! - [`cluster`], [`plan`]: read the current records, and compare them with the derived ones.
//! - [`notes`]: reports likely mistakes that are not errors.
//! - [`execution`]: sends the changes.

mod cluster;
mod execution;
mod file;
mod notes;
mod plan;
mod roles;
mod validation;

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use quorate::api::native_types::access::AccessChange;
use quorate::domain::reports::clients::ClientPage;
use serde_json::json;

use self::cluster::ClusterAccess;
use self::file::FileErrors;
use self::plan::TeamsPlan;
use super::revocation;
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::client::ApiClient;
use crate::terminal::output::{pluralize, print, print_error, print_summary};
use crate::terminal::text_file;

/// Maximum number of names in one message.
const MAX_LISTED: usize = 10;
/// Maximum number of users whose clients are counted without first listing the connected users.
const MAX_DIRECT_COUNTS: usize = 20;
/// The largest page of the client list.
const ALL_CLIENTS: &str = "/quorate/v1/clients?limit=10000";

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ApplyTeamsArgs {
    /// TOML file with the namespaces and teams, or - for standard input
    #[arg(short, long)]
    file: PathBuf,
    /// Show the plan without applying it
    #[arg(long)]
    dry_run: bool,
    /// Withdraw access without a confirmation prompt; required for that without a terminal
    #[arg(short, long)]
    yes: bool,
}

impl ApiCommand for ApplyTeamsArgs {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        let label = text_file::label(&self.file);
        let text = text_file::read_unicode(&self.file)?;
        let mut errors = FileErrors::new(&label, &text);
        let file = errors.parse()?;
        validation::check(&file, &mut errors);
        errors.ensure_none()?;
        let derived = roles::derive(&file);
        let cluster = ClusterAccess::fetch(ctx).await?;
        cluster.check(&file, &derived, &mut errors);
        errors.ensure_none()?;

        notes::print_mappings(&cluster, &derived);
        notes::print_missing_reads(ctx, &file, &cluster, &errors).await;

        let accounts: Vec<_> = derived.keys().filter_map(|it| roles::account_of(it)).collect();
        let plan = TeamsPlan::new(&file, derived, &cluster);
        let lines: String = plan.steps.iter().map(|step| format!("{step}\n")).collect();
        if ctx.is_json {
            print_summary(&lines);
        } else {
            print(&lines);
        }
        warn_about_losses(&ctx.server, &plan).await;
        if !self.dry_run {
            if plan.withdraws_access() && !self.yes {
                self.confirm()?;
            }
            execution::execute(ctx, &plan.steps).await?;
            print_notes(ctx, &cluster, &plan, &accounts);
        }
        let changes = pluralize(plan.steps.len(), "change");
        let summary = if plan.steps.is_empty() {
            format!("no changes: the cluster matches {label}\n")
        } else if self.dry_run {
            format!("dry run: {changes} not applied\n")
        } else {
            format!("applied {changes}\n")
        };
        let losing: Vec<_> = plan.losses.users.iter().map(|user| &user.name).collect();
        let result = json!({"dryRun": self.dry_run, "changes": plan.steps, "losingAccess": losing});
        Ok(ctx.format_result(&result, summary))
    }

    fn reads_input(&self) -> bool {
        text_file::is_stdin(&self.file)
    }
}

impl ApplyTeamsArgs {
    /// Asks before a withdrawal. Unlike a command that names one user, a truncated file or the file
    /// of another cluster withdraws what nobody has named, so a script must pass `--yes`.
    fn confirm(&self) -> Result<()> {
        ensure!(
            revocation::is_interactive() && !self.reads_input(),
            "the plan withdraws access, so nothing was changed; review it, and pass --yes"
        );
        revocation::ask_to_continue()
    }
}

/// Warns after a manual change of a role that `access apply` owns. Such a name may predate the
/// command, so the change is allowed.
pub(super) fn warn_if_owned(role: &str) {
    if role.starts_with(roles::ROLE_PREFIX) {
        print_error(&format!(
            "warning: `quorate access apply` owns the role {role:?}, and undoes this change unless \
             the teams file agrees. Edit the file, or use a role whose name does not start with {}",
            roles::ROLE_PREFIX
        ));
    }
}

/// Names the users who lose a permission, with their pending rollouts and connected clients.
async fn warn_about_losses(server: &ApiClient, plan: &TeamsPlan) {
    print_names(
        "warning: these roles of OIDC or LDAP users lose permissions",
        plan.reduced_mapped_roles.iter(),
    );
    let mut users: Vec<_> = plan.losses.users.iter().map(|user| &user.name).collect();
    if !print_names("warning: these users lose permissions", users.iter().copied()) {
        return;
    }
    revocation::warn_about_rollouts(server, &AccessChange::Import(plan.losses.clone())).await;
    // Each count asks all nodes for all clients, so a long list is first reduced with one request.
    if users.len() > MAX_DIRECT_COUNTS {
        let page = server.get_json::<ClientPage>(ALL_CLIENTS).await;
        let is_complete = |it: &ClientPage| it.next.is_none() && it.silent_nodes == 0 && !it.is_cut;
        if !page.as_ref().is_ok_and(is_complete) {
            print_error("warning: cannot list all connected clients, so more may be affected");
        }
        let clients = page.unwrap_or_default().clients;
        let connected: BTreeSet<_> = clients.into_iter().map(|client| client.user).collect();
        users.retain(|user| connected.contains(*user));
    }
    for user in users {
        revocation::warn_about_lost_permissions(server, user).await;
    }
}

/// Prints the steps that are left to the administrator.
fn print_notes(
    ctx: &CommandContext,
    cluster: &ClusterAccess,
    plan: &TeamsPlan,
    accounts: &[String],
) {
    if !cluster.is_enforced {
        print_error("warning: the roles have no effect until you run `quorate auth enforce`");
    }
    let is_disabled = |name: &&String| cluster.users.get(*name).is_some_and(|it| it.is_disabled);
    print_names("note: these accounts stay disabled", accounts.iter().filter(is_disabled));
    let remove = ctx.command("user remove NAME");
    print_names(
        &format!("note: these accounts are no longer in the file; delete each with `{remove}`"),
        plan.retired_accounts.iter(),
    );
    if !plan.steps.is_empty() {
        let generate = ctx.command("user password NAME --generate");
        print_names(
            &format!("note: these accounts have no credential until you run `{generate}`"),
            accounts.iter().filter(|name| !cluster.with_credential.contains(*name)),
        );
    }
}

/// Prints a message with the first names, unless there are none. Returns whether there are any.
fn print_names<'a>(message: &str, mut names: impl Iterator<Item = &'a String>) -> bool {
    let listed: Vec<_> = names.by_ref().take(MAX_LISTED).map(String::as_str).collect();
    if listed.is_empty() {
        return false;
    }
    let more = match names.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    print_error(&format!("{message}: {}{more}", listed.join(", ")));
    true
}

#[cfg(test)]
mod tests;
