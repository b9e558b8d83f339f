//! The list of what still needs an operator after a restore or a recovery.

use std::path::Path;

use quorate::codec::date::iso8601_seconds;
use quorate::domain::cluster::after_restore::SuspendedWork;
use quorate::domain::cluster::restored_state::expired_tokens;
use quorate_raft::admin::restore::Restored;
use serde::Serialize;

/// The data from which a new cluster was created.
#[derive(Clone, Copy)]
pub(super) enum RestoreOrigin<'a> {
    Backup,
    Survivor { set_aside: &'a Path },
}

/// One remaining task.
#[derive(Serialize)]
pub(super) struct ChecklistItem {
    /// The identifier for scripts.
    kind: &'static str,
    pub(super) message: String,
}

/// Returns the remaining tasks, in the order in which to do them.
pub(super) fn checklist(
    restored: &Restored,
    origin: RestoreOrigin<'_>,
    now_ms: u64,
) -> Vec<ChecklistItem> {
    let SuspendedWork { webhooks, rollouts } =
        SuspendedWork::find(&restored.state, restored.cluster_id);
    let members = |is_replica: bool| -> Vec<String> {
        let found = restored.former_members.iter().filter(|it| it.stays_learner == is_replica);
        found.map(|member| member.peer.clone()).collect()
    };
    let mut items = Vec::new();
    let mut add = |kind, message: String| items.push(ChecklistItem { kind, message });
    if let Some(tokens) = counted("expired token", &expired_tokens(&restored.state, now_ms)) {
        let date = iso8601_seconds(now_ms);
        let source = match origin {
            RestoreOrigin::Backup => "the backup".to_owned(),
            RestoreOrigin::Survivor { set_aside } => format!("the data in {}", set_aside.display()),
        };
        let task = format!("If that is wrong, correct it and start over from {source}.");
        add("expiredTokens", format!("Removed {tokens}. This host's clock shows {date}. {task}"));
    }
    if matches!(origin, RestoreOrigin::Backup) {
        let task = "Running clients get the backup's values as soon as this node starts, including \
                    old passwords. To prevent that, start it on other client ports (http_listen, \
                    grpc_listen) with peer_listen set to its usual port. Apply the last deployed \
                    commit with `quorate apply`, repeat other changes, and restart it as usual.";
        add("clients", task.to_owned());
    }
    if let Some(voters) = counted("voter", &members(false))
        && restored.former_members.len() > 1
    {
        let task = "Start the other nodes with empty data directories. Old voters that return with \
                    their data form a separate cluster.";
        add("voters", format!("The old cluster had {voters}. {task}"));
    }
    if let Some(replicas) = counted("replica", &members(true)) {
        let task = "A replica on another host keeps serving the old data. Save that with `quorate \
                    backup --stale FILE`, start the replica with an empty data directory, and run \
                    `quorate cluster add ADDRESS --learner`.";
        add("replicas", format!("The old cluster had {replicas}. {task}"));
    }
    if let Some(webhooks) = counted("suspended webhook", &webhooks) {
        add("webhooks", format!("Resume {webhooks} with `quorate webhook resume NAME`."));
    }
    let rollouts: Vec<_> = rollouts.iter().map(|id| format!("ID {id}")).collect();
    if let Some(rollouts) = counted("waiting rollout", &rollouts) {
        let task = "then run `quorate rollout resume ID` or `quorate rollout abort ID`";
        add("rollouts", format!("Review {rollouts}, {task}."));
    }
    let since = match origin {
        RestoreOrigin::Backup => "the backup",
        RestoreOrigin::Survivor { .. } => "this node's last write",
    };
    let revoked = format!("users, passwords and tokens that were revoked after {since}");
    let task = "Remove the people who have left since then. If you have a teams file, run `quorate \
                access apply -f teams.toml`.";
    add("revocations", format!("Repeat later changes: {revoked} are valid again. {task}"));
    if let Some(key) = restored.state.active_key() {
        let task =
            format!("If you replaced it after {since}, run `quorate encryption rotate ID` again.");
        add(
            "encryptionKey",
            format!("New data and backups use the encryption key {}. {task}", key.id),
        );
    }
    add("backups", "Check that the new cluster is backed up, with `quorate backup ls`.".to_owned());
    match origin {
        RestoreOrigin::Backup => {
            let task = "If this is a test, use another cluster secret. With the original one, a \
                        user of this host can forge the original cluster's login tokens.";
            add("clusterSecret", task.to_owned());
        }
        RestoreOrigin::Survivor { set_aside } => {
            let path = set_aside.display();
            add(
                "oldData",
                format!("Delete {path} when you no longer need the old data and audit log."),
            );
        }
    }
    items
}

/// Returns a text such as `2 voters (a, b)`, or `None` if there are no names.
fn counted(noun: &str, names: &[String]) -> Option<String> {
    let plural = if names.len() == 1 { "" } else { "s" };
    (!names.is_empty()).then(|| format!("{} {noun}{plural} ({})", names.len(), names.join(", ")))
}
