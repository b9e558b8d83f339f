//! Runs `quorate cluster` and `quorate status`.

pub(in crate::cli) mod args;
mod format;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use quorate::api::native_types::cluster::{
    ChangeBody, ClusterCheck, ClusterStatus, HexId, Join, MemberBody, MembersChange, Snapshot,
};
use quorate_raft::membership::FEATURE_LEVEL;
use serde_json::json;
use tokio::time::Instant;

use self::args::{ClusterCommand, OnlineClusterCommand};
use self::format::{ContactedNode, format_check, format_status};
use crate::cli::args::connection::ClientFlags;
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::{self, ApiCommand};
use crate::client::ApiClient;
use crate::client::lenient_serde::from_object;
use crate::client::response::{Received, error_status};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output;

const CHANGE_PATH: &str = "/quorate/v1/cluster/change";
/// Interval between status requests while a node catches up.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum pause between attempts to replace a voter. Attempts are spaced out because each adds an
/// audit record.
const MAX_REPLACE_PAUSE: Duration = Duration::from_secs(5);
/// A substring of the leader's error message that shows that a replacement was rejected because the
/// learner lags behind.
const NOT_CAUGHT_UP: &str = "caught up";

impl ClusterCommand {
    /// # Errors
    /// A usage error that clap cannot detect.
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> Result<ExitCode, clap::Error> {
        match self {
            Self::Online(command) => Ok(api_command::run(command, flags)),
            Self::Recover(args) => args.run(flags),
        }
    }
}

impl ApiCommand for OnlineClusterCommand {
    type Output = CommandOutput;

    async fn perform(self, ctx: &CommandContext) -> Result<CommandOutput> {
        let server = &ctx.server;
        let change: Received<ChangeBody> = match &self {
            Self::Status => return show_status(ctx).await,
            Self::Join { address, discard_data, wait } => {
                let request = Join { address: address.clone(), give_up_data: *discard_data };
                let response: Received<ChangeBody> =
                    server.post_json("/quorate/v1/cluster/join", &request).await?;
                wait_until_joined(server, response.cluster_id, wait.timeout).await?;
                let text = format!("{}; the node is now a voter\n", response.done);
                return Ok(ctx.format_result(&response, text).into());
            }
            Self::Keep => server.post_json("/quorate/v1/cluster/keep", &()).await?,
            Self::FinishUpgrade => finish_upgrade(server).await?,
            Self::Add { address, learner, wait } => {
                add_member(server, address, *learner, wait.timeout).await?
            }
            Self::Remove { members, if_present } => {
                remove_members(server, members, *if_present).await?
            }
            Self::Replace { old, new, wait } => {
                let status = status(server).await?;
                let old = find_member(&status, old)?;
                let new = find_member(&status, new)?;
                replace_voter(server, &MembersChange::Replace { old, new }, wait.timeout).await?
            }
            Self::TransferLeader { to, from_self } => {
                let status = status(server).await?;
                if *from_self && status.leader != Some(status.node_id) {
                    nothing_to_do("this node is not the leader")
                } else {
                    let to = to.as_deref().map(|to| find_member(&status, to)).transpose()?;
                    server.post_json(CHANGE_PATH, &MembersChange::Transfer { to }).await?
                }
            }
            Self::Snapshot => {
                let snapshot: Received<Snapshot> =
                    server.post_json("/quorate/v1/cluster/snapshot", &()).await?;
                let text = format!("snapshot at index {}\n", snapshot.index);
                return Ok(ctx.format_result(&snapshot, text).into());
            }
            Self::Check => {
                let check: Received<ClusterCheck> =
                    server.post_json("/quorate/v1/cluster/check", &()).await?;
                let text = ctx.format_result(&check, format_check(&check));
                return Ok(CommandOutput { text, is_success: check.healthy });
            }
        };
        Ok(ctx.format_result(&change, format!("{}\n", change.done)).into())
    }
}

/// Raises a held feature level. A node of the previous release sees nothing to do if it reaches no
/// upgraded member, so the level in its response is compared with that of this release.
async fn finish_upgrade(server: &ApiClient) -> Result<Received<ChangeBody>> {
    let response: Received<ChangeBody> =
        server.post_json("/quorate/v1/cluster/finish-upgrade", &()).await?;
    let unchanged = response.done.strip_prefix("nothing to do: the cluster is at feature level ");
    if let Some(level) = unchanged.and_then(|level| level.parse::<u32>().ok())
        && level < FEATURE_LEVEL
    {
        bail!(
            "the upgrade is not complete: the cluster is at feature level {level}, not \
             {FEATURE_LEVEL}, and the node that responded runs an earlier release. Upgrade and \
             start all members first"
        );
    }
    Ok(response)
}

/// Shows the leader's status, which includes replication progress, or else that of the contacted
/// node. The `asked` field of the JSON always describes the contacted node.
async fn show_status(ctx: &CommandContext) -> Result<CommandOutput> {
    let contacted = status(&ctx.server).await?;
    let leader = leader_status(&ctx.server, &contacted).await;
    let best = leader.as_ref().unwrap_or(&contacted);
    let json = best.with_fields(json!({"asked": from_object::<ContactedNode>(&json!(contacted))}));
    Ok(ctx.format_result(&json, format_status(best, &contacted)).into())
}

pub(in crate::cli) async fn status(server: &ApiClient) -> Result<Received<ClusterStatus>> {
    server.get_json("/quorate/v1/cluster").await
}

/// Returns the leader's status, unless the contacted node is the leader or the leader is unreachable.
async fn leader_status(
    server: &ApiClient,
    contacted: &ClusterStatus,
) -> Option<Received<ClusterStatus>> {
    if contacted.leader? == contacted.node_id {
        return None;
    }
    let relayed: Received<ClusterStatus> =
        server.get_json("/quorate/v1/cluster?leader=true").await.ok()?;
    (relayed.leader == Some(relayed.node_id)).then_some(relayed)
}

fn nothing_to_do(reason: &str) -> Received<ChangeBody> {
    ChangeBody { done: format!("nothing to do: {reason}"), cluster_id: None }.into()
}

/// Returns true if `name` is the member's node ID or peer address.
fn has_name(member: &MemberBody, name: &str) -> bool {
    member.id.to_string() == name || member.peer == name
}

/// Returns the node ID of the member that has this ID or peer address.
fn find_member(status: &ClusterStatus, name: &str) -> Result<HexId> {
    let matching: Vec<_> = status.members.iter().filter(|member| has_name(member, name)).collect();
    match matching[..] {
        [member] => Ok(member.id),
        [] => bail!(
            "{name} is not a cluster member: use a node ID or peer address from `quorate cluster status`"
        ),
        _ => bail!("several members have the address {name}: use the node ID"),
    }
}

pub(in crate::cli) async fn remove_members(
    server: &ApiClient,
    members: &[String],
    if_present: bool,
) -> Result<Received<ChangeBody>> {
    let status = status(server).await?;
    let mut ids = Vec::new();
    for member in members {
        match find_member(&status, member) {
            Err(_) if if_present => {}
            id => ids.push(id?),
        }
    }
    if ids.is_empty() {
        return Ok(nothing_to_do("none of these nodes is a member"));
    }
    server.post_json(CHANGE_PATH, &MembersChange::Remove(ids)).await
}

/// Adds a node, and waits until the contacted node lists it in the requested role.
async fn add_member(
    server: &ApiClient,
    address: &str,
    is_learner: bool,
    timeout: Duration,
) -> Result<Received<ChangeBody>> {
    let before = status(server).await;
    let request = MembersChange::Add { address: address.to_owned(), stays_learner: is_learner };
    let response: Received<ChangeBody> = server.post_json(CHANGE_PATH, &request).await?;
    // The node may advertise another address than the one given, so identify it by the ID in the
    // response.
    let is_id = |word: &&str| word.len() == 16 && word.bytes().all(|it| it.is_ascii_hexdigit());
    let mut words = response.done.split(|c: char| !c.is_alphanumeric());
    let name = words.find(is_id).unwrap_or(address).to_owned();
    let is_added =
        |member: &&MemberBody| has_name(member, &name) && (is_learner || member.is_voter);
    let added = tokio::time::timeout(timeout, async {
        loop {
            // Ignore errors and keep polling, because the status can be unavailable during a
            // membership change.
            if let Ok(status) = status(server).await
                && let Some(member) = status.members.iter().find(is_added)
            {
                return member.clone();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    let member = added.await.map_err(|_| {
        let role = if is_learner { "a member" } else { "a voter" };
        anyhow!(
            "{address} was added, but is not listed as {role} after {timeout:?}: see `quorate \
             cluster status`"
        )
    })?;
    if is_learner && member.is_voter {
        bail!("node {} at {} is a voter, not a learner", member.id, member.peer);
    }
    // Every node is first added as a learner, and the leader's response reports only that step.
    // Report the promotion to voter instead.
    if !is_learner && !before.is_ok_and(|status| find_member(&status, &name).is_ok()) {
        let done = format!("added {} at {} as a voter", member.id, member.peer);
        return Ok(serde_json::from_value(response.with_fields(json!({"done": done})))?);
    }
    Ok(response)
}

/// Asks the leader to replace a voter with a learner, and retries until the learner has caught up
/// or `timeout` expires.
async fn replace_voter(
    server: &ApiClient,
    request: &MembersChange,
    timeout: Duration,
) -> Result<Received<ChangeBody>> {
    let deadline = Instant::now() + timeout;
    let mut pause = POLL_INTERVAL;
    loop {
        match server.post_json(CHANGE_PATH, request).await {
            Err(error)
                if error_status(&error) == Some(409)
                    && error.to_string().contains(NOT_CAUGHT_UP) =>
            {
                if Instant::now() >= deadline {
                    bail!("{error}; waited {timeout:?} (--timeout)");
                }
                if pause == POLL_INTERVAL {
                    output::print_error("waiting for the learner to catch up");
                }
                tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
                pause = MAX_REPLACE_PAUSE.min(pause * 2);
            }
            result => return result,
        }
    }
}

/// Waits until the contacted node, which may restart in the meantime, is a voter in `cluster`.
async fn wait_until_joined(
    server: &ApiClient,
    cluster: Option<HexId>,
    timeout: Duration,
) -> Result<()> {
    let result = tokio::time::timeout(timeout, async {
        loop {
            if let Ok(status) = status(server).await
                && status.cluster_id == cluster
                && status.members.iter().any(|it| it.id == status.node_id && it.is_voter)
            {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    result.await.map_err(|_| {
        anyhow!("the node is joining, but is not a voter after {timeout:?}: see `quorate cluster status` and the node's log")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn find_member_accepts_id_or_address() {
        let member = |id, peer: &str| MemberBody {
            id: HexId(id),
            peer: peer.to_owned(),
            ..MemberBody::default()
        };
        let members = vec![member(10, "a:1"), member(11, "b:1"), member(12, "b:1")];
        let status = ClusterStatus { members, ..ClusterStatus::default() };
        let find = |name| find_member(&status, name).map_err(|error| error.to_string());
        assert_eq!(find("a:1"), Ok(HexId(10)));
        assert_eq!(find("000000000000000c"), Ok(HexId(12)));
        assert!(find("b:1").unwrap_err().contains("several"));
        assert!(find("c:1").unwrap_err().contains("not a cluster member"));
    }
}
