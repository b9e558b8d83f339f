//! `config revert` undoes an approved change without approval, and nothing else. The history names
//! the change's rollout and approvers.

use serde_json::{Value, json};

use super::conditions::{FROZEN, LOCKED, NEEDS_APPROVAL, NO_WRITE, freeze};
use super::fixture::{
    ACL, ADDED, APP, Case, Contents, INITIAL, NEW, NEW_ACL, OLD, Site, check_all, held_strategy,
    pairs, publish_change,
};
use super::shell::Run;
use crate::policy::caller::{assert_error, ok};

const POLICY: &str = r#"{"rules": [{"approvals": 1, "freeze": true}]}"#;
const APPROVED: &str = "pool: 2\n";

/// The spellings of an undo of the last change to `$NAME`.
const BY_NAME: &str = "quorate config revert $NS/G/$NAME";
const BY_REVISION: &str = "quorate config revert --revision $REVISION";
const BY_ID: &str = "quorate config revert --id $ID";
const TO_REVISION: &str = "quorate config revert $NS/G/$NAME --to-revision $INITIAL";
const BY_ROLLOUT: &str = "quorate config revert --rollout-id $ROLLOUT";

/// A completed rollout, and the config of it that the commands name.
struct Approved {
    id: u64,
    revision: u64,
    data_id: &'static str,
    history_id: u64,
}

impl Approved {
    /// Has the author request these changes and the reviewer approve them.
    async fn complete(
        case: &Case<'_>,
        author: &str,
        data_id: &'static str,
        changes: &[Value],
    ) -> Self {
        let id = case.admin.with_token(author).request(&json!({"changes": changes})).await;
        ok(&case.admin.with_token(&case.site.reviewer).act(id, "approve").await);
        let rollout = case.admin.wait_for_state(id, "completed").await;
        let history = case.history().await;
        let entry = history.iter().find(|entry| entry["dataId"] == data_id).unwrap();
        Self {
            id,
            revision: rollout["completedRevision"].as_u64().unwrap(),
            data_id,
            history_id: entry["id"].as_u64().unwrap(),
        }
    }

    /// Completes the developer's update of [`APP`].
    async fn update(case: &Case<'_>) -> Self {
        Self::complete(case, &case.site.developer, APP, &[case.change(APP, APPROVED)]).await
    }

    /// Completes the developer's update of [`APP`] and [`ACL`].
    async fn update_both(case: &Case<'_>) -> Self {
        let changes = [case.change(APP, APPROVED), case.change(ACL, APPROVED)];
        Self::complete(case, &case.site.developer, APP, &changes).await
    }

    fn line(&self, spelling: &str) -> String {
        let line = spelling.replace("$NAME", self.data_id);
        let line = line.replace("$REVISION", &self.revision.to_string());
        let line = line.replace("$ROLLOUT", &self.id.to_string());
        line.replace("$ID", &self.history_id.to_string())
    }

    /// Asserts that the dry run and the command succeed, and that the command reverts the rollout.
    async fn assert_undone_by(&self, case: &Case<'_>, spelling: &str) {
        let user = &case.site.developer;
        let line = self.line(spelling);
        case.dry_run(user, &line).await.assert_succeeds();
        let audited = count_writes(case).await;
        let run = case.run(user, &line).await;
        self.assert_reverted(case, &run).await;
        assert!(count_writes(case).await > audited, "the undo is not in the audit log\n{run}");
    }

    async fn assert_reverted(&self, case: &Case<'_>, by: &Run) {
        case.assert_contents(INITIAL, by.assert_succeeds()).await;
        assert_eq!(case.admin.rollout(self.id).await["reverted"]["user"], "dana", "{by}");
        assert_eq!(case.rollouts().await.len(), 1, "expected no new rollout\n{by}");
        let list = case.run(&case.site.developer, "quorate rollout ls -n $NS").await;
        list.assert_succeeds().assert_prints("reverted");
    }
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Update,
    Creation,
    Deletion,
}

#[derive(Debug)]
enum Scenario {
    Undone(Operation, &'static str),
    UndoneDuringFreeze(&'static str),
    WholeRollout,
    PartOfRollout(&'static str),
    Redelivery,
    OtherRedelivery,
    ChangeBeforePolicy(&'static str),
    EmergencyChange,
    OlderVersion,
    ChangedSince(&'static str),
    UndoOfUndo,
    PolicyChange(&'static str),
    MissingWrite(&'static str),
    History,
    RolloutObstacles,
}

#[tokio::test]
async fn revert_needs_no_approval_only_for_exact_undo_of_approved_rollout() {
    let site = Site::start().await;
    let app_reader = site.auth.add_user("pia", &format!("*:*:config/{APP}"), "r").await;
    check_all(scenarios(), async |scenario| {
        let case = site.case().await;
        ok(&case.admin.publish_policy(POLICY).await);
        match scenario {
            Scenario::Undone(operation, spelling) => check_undo(&case, operation, spelling).await,
            Scenario::UndoneDuringFreeze(spelling) => check_freeze(&case, spelling).await,
            Scenario::WholeRollout => {
                Approved::update_both(&case).await.assert_undone_by(&case, BY_REVISION).await;
            }
            Scenario::PartOfRollout(spelling) => check_part_of_rollout(&case, spelling).await,
            Scenario::Redelivery => check_redelivery(&case).await,
            Scenario::OtherRedelivery => check_other_redelivery(&case).await,
            Scenario::ChangeBeforePolicy(line) => assert_needs_approval(&case, line).await,
            Scenario::EmergencyChange => check_emergency_change(&case).await,
            Scenario::OlderVersion => check_older_version(&case).await,
            Scenario::ChangedSince(spelling) => {
                let approved = Approved::update(&case).await;
                publish_in_emergency(&case, "pool: 3\n").await;
                assert_needs_approval(&case, &approved.line(spelling)).await;
            }
            Scenario::UndoOfUndo => check_undo_of_undo(&case).await,
            Scenario::PolicyChange(spelling) => check_policy_change(&case, spelling).await,
            Scenario::MissingWrite(spelling) => {
                let line = Approved::update(&case).await.line(spelling);
                for user in [&site.reviewer, &site.acl_writer] {
                    case.run_without_effect(user, &line).await.assert_fails_with(NO_WRITE);
                    case.dry_run(user, &line).await.assert_is_read_only_preview();
                }
            }
            Scenario::History => check_history(&case, &app_reader).await,
            Scenario::RolloutObstacles => check_rollout_obstacles(&case).await,
        }
    })
    .await;
}

/// The dry run fails for the same reason as the command, also if only the write would meet it.
async fn check_rollout_obstacles(case: &Case<'_>) {
    let user = &case.site.developer;
    let approved = Approved::update(case).await;
    let line = approved.line(BY_ROLLOUT);
    case.assert_rejected(&case.site.reviewer, &line, &[NO_WRITE]).await;
    case.assert_rejected(user, &format!("{line} -g OTHER"), &["omit -g"]).await;
    let request = json!({"changes": [case.change(APP, NEW)], "strategy": held_strategy()});
    let held = case.admin.request(&request).await;
    case.dry_run(user, &line).await.assert_succeeds();
    ok(&case.admin.with_token(&case.site.reviewer).act(held, "approve").await);
    case.admin.wait_for_state(held, "paused").await;
    case.assert_rejected(user, &line, &[LOCKED]).await;
    case.abort_held_rollouts().await;
    publish_in_emergency(case, "pool: 3\n").await;
    case.assert_rejected(user, &line, &["/G/app.yaml has changed since"]).await;
    let delete = "quorate config delete $NS/G/app.yaml --emergency INC-1";
    case.run(&case.site.admin, delete).await.assert_succeeds();
    case.assert_rejected(user, &line, &["/G/app.yaml has changed since"]).await;

    let pending = case.admin.request(&json!({"changes": [case.change(ACL, APPROVED)]})).await;
    let abort = format!("quorate rollout abort {pending} --server {}", case.site.url());
    let line = format!("quorate config revert --rollout-id {pending} --server $QUORATE_SERVER");
    case.assert_rejected(user, &line, &[&abort]).await;
    let response =
        case.admin.post(&format!("rollouts/{pending}/abort"), &json!({"dryRun": true})).await;
    assert_error(&response, 400, "invalid_request", "applies only to a revert");
    assert_eq!(case.admin.rollout(pending).await["state"], "pending");
}

fn scenarios() -> Vec<Scenario> {
    let spellings = [BY_NAME, BY_REVISION, BY_ID, TO_REVISION];
    let mut undone = pairs(&[Operation::Update, Operation::Deletion], &spellings);
    undone.extend(pairs(&[Operation::Creation], &[BY_NAME, BY_REVISION, BY_ID]));
    let undone = undone.into_iter().map(|(operation, line)| Scenario::Undone(operation, line));
    let mut scenarios: Vec<_> = undone.collect();
    scenarios.extend(spellings.map(Scenario::UndoneDuringFreeze));
    scenarios.extend([BY_NAME, BY_ID, TO_REVISION].map(Scenario::PartOfRollout));
    scenarios.extend(spellings.map(Scenario::MissingWrite));
    scenarios.extend([
        Scenario::WholeRollout,
        Scenario::Redelivery,
        Scenario::OtherRedelivery,
        Scenario::ChangeBeforePolicy("quorate config revert $NS/G/app.yaml"),
        Scenario::ChangeBeforePolicy("quorate config revert --revision $INITIAL"),
        Scenario::EmergencyChange,
        Scenario::OlderVersion,
        Scenario::ChangedSince("quorate config revert --revision $REVISION --force"),
        Scenario::ChangedSince("quorate config revert --id $ID --force"),
        Scenario::ChangedSince(TO_REVISION),
        Scenario::UndoOfUndo,
        Scenario::PolicyChange("quorate config revert $NS/QUORATE/policy.json"),
        Scenario::PolicyChange(BY_REVISION),
        Scenario::History,
        Scenario::UndoneDuringFreeze(BY_ROLLOUT),
        Scenario::RolloutObstacles,
    ]);
    scenarios
}

/// Counts the developer's publishes and deletions in the audit log.
async fn count_writes(case: &Case<'_>) -> usize {
    case.count_audited("dana", "publish").await + case.count_audited("dana", "remove").await
}

async fn newest_revision(case: &Case<'_>) -> u64 {
    case.history().await[0]["revision"].as_u64().unwrap()
}

async fn publish_in_emergency(case: &Case<'_>, content: &str) {
    let request = json!({"changes": [case.change(APP, content)], "emergency": "INC-1"});
    ok(&case.admin.post("changes", &request).await);
}

async fn assert_needs_approval(case: &Case<'_>, line: &str) {
    case.assert_rejected(&case.site.developer, line, &[NEEDS_APPROVAL, "--request-approval"]).await;
}

async fn check_undo(case: &Case<'_>, operation: Operation, spelling: &str) {
    let remove = json!({"remove": {"namespace": case.namespace(), "group": "G", "dataId": APP}});
    let (data_id, change) = match operation {
        Operation::Update => (APP, case.change(APP, APPROVED)),
        Operation::Creation => (ADDED, case.change(ADDED, APPROVED)),
        Operation::Deletion => (APP, remove),
    };
    let approved = Approved::complete(case, &case.site.developer, data_id, &[change]).await;
    let list = case.run(&case.site.developer, "quorate rollout ls -n $NS").await;
    list.assert_prints("completed").assert_omits("reverted");
    approved.assert_undone_by(case, spelling).await;
}

async fn check_freeze(case: &Case<'_>, spelling: &str) {
    let approved = Approved::update(case).await;
    freeze(case).await;
    let other = "quorate config revert $NS/G/acl.yaml";
    case.assert_rejected(&case.site.developer, other, &[FROZEN]).await;
    approved.assert_undone_by(case, spelling).await;
}

/// The rollout's revert would also change a config that the command does not list.
async fn check_part_of_rollout(case: &Case<'_>, spelling: &str) {
    let user = &case.site.developer;
    let approved = Approved::update_both(case).await;
    let line = approved.line(spelling);
    let suggestion = format!("quorate config revert --rollout-id {}", approved.id);
    case.assert_rejected(user, &line, &[&suggestion]).await;
    let text = case.run_without_effect(user, &line).await.text();
    let (_, rest) = text.split_once(&suggestion).unwrap();
    let flags = rest.split(['`', '\n']).next().unwrap();
    assert!(flags.contains(&case.site.url()), "expected the cluster's URL in\n{text}");
    approved.assert_reverted(case, &case.run(user, &format!("{suggestion}{flags}")).await).await;
}

async fn check_redelivery(case: &Case<'_>) {
    let user = &case.site.developer;
    Approved::update(case).await.assert_undone_by(case, BY_NAME).await;
    let revision = newest_revision(case).await;
    let line = format!("quorate config revert --redeliver {revision}");
    case.run_without_effect(&case.site.reviewer, &line).await.assert_fails_with(NO_WRITE);
    let run = case.run(user, &line).await;
    let redelivered = format!("{OLD}\n");
    let expected = Contents { app: Some(&redelivered), ..INITIAL };
    case.assert_contents(expected, run.assert_succeeds()).await;
}

/// Neither the approved change itself nor an undo in an emergency is a rollout's revert.
async fn check_other_redelivery(case: &Case<'_>) {
    let assert_blocked = async || {
        let revision = newest_revision(case).await;
        let line = format!("quorate config revert --redeliver {revision}");
        let run = case.run_without_effect(&case.site.developer, &line).await;
        run.assert_fails_with(NEEDS_APPROVAL);
    };
    Approved::update(case).await;
    assert_blocked().await;
    let undo = "quorate config revert $NS/G/acl.yaml --emergency INC-1";
    case.run(&case.site.admin, undo).await.assert_succeeds();
    assert_eq!(case.admin.read("G", ACL).await.as_deref(), Some(NEW_ACL));
    assert_blocked().await;
}

/// The last change has the content that a rollout once published, but is not the rollout's.
async fn check_emergency_change(case: &Case<'_>) {
    let approved = Approved::update(case).await;
    publish_in_emergency(case, OLD).await;
    publish_in_emergency(case, APPROVED).await;
    assert_needs_approval(case, &approved.line(BY_NAME)).await;
}

async fn check_older_version(case: &Case<'_>) {
    let approved = Approved::update(case).await;
    let line = "quorate config revert $NS/G/app.yaml --to-revision $EARLIER";
    assert_needs_approval(case, line).await;

    let run = case.run(&case.site.developer, &format!("{line} --request-approval")).await;
    case.assert_contents(Contents { app: Some(APPROVED), ..INITIAL }, run.assert_succeeds()).await;
    let request = case.rollouts().await[0]["id"].as_u64().unwrap();
    ok(&case.admin.with_token(&case.site.reviewer).act(request, "approve").await);
    case.admin.wait_for_state(request, "completed").await;
    case.assert_contents(Contents { app: Some(NEW), ..INITIAL }, &run).await;
    assert_eq!(case.admin.rollout(approved.id).await["reverted"], Value::Null);
}

async fn check_undo_of_undo(case: &Case<'_>) {
    let approved = Approved::update(case).await;
    approved.assert_undone_by(case, BY_NAME).await;
    let by_revision = format!("quorate config revert --revision {}", newest_revision(case).await);
    let to_revision = "quorate config revert $NS/G/$NAME --to-revision $REVISION";
    for spelling in [BY_NAME, &by_revision, to_revision] {
        assert_needs_approval(case, &approved.line(spelling)).await;
    }
}

/// Even an administrator needs approval to return to a weaker policy.
async fn check_policy_change(case: &Case<'_>, spelling: &str) {
    let admin = &case.site.admin;
    let stricter = r#"{"rules": [{"approvals": 1, "freeze": true, "strategy": "standard"}]}"#;
    let change = publish_change(&case.admin, "QUORATE", "policy.json", stricter);
    let line = Approved::complete(case, admin, "policy.json", &[change]).await.line(spelling);
    case.assert_rejected(admin, &line, &[NEEDS_APPROVAL]).await;
    case.run_without_effect(&case.site.developer, &line).await.assert_fails_with("permission");
}

/// `app_reader` may read only [`APP`], and therefore sees only the first rollout.
async fn check_history(case: &Case<'_>, app_reader: &str) {
    let first = Approved::update(case).await;
    let changes = [case.change(APP, NEW), case.change(ACL, NEW_ACL)];
    let second = Approved::complete(case, &case.site.developer, APP, &changes).await;
    let line = "quorate config history $NS/G/app.yaml";
    for (user, rollouts) in [
        (&*case.site.developer, [Some(second.id), Some(first.id), None, None]),
        (app_reader, [None, Some(first.id), None, None]),
    ] {
        let json = case.run(user, &format!("{line} --json")).await;
        let rows: Vec<Value> = serde_json::from_str(&json.assert_succeeds().output.stdout).unwrap();
        let actual: Vec<_> = rows.iter().map(|row| row["rollout"].clone()).collect();
        let expected =
            rollouts.map(|id| json!(id.map(|id| json!({"id": id, "approvers": ["rita"]}))));
        assert_eq!(actual, expected, "{json}");

        let table = case.run(user, line).await;
        let rows: Vec<_> = table.assert_succeeds().output.stdout.lines().skip(1).collect();
        assert_eq!(rows.len(), rollouts.len(), "{table}");
        for (row, rollout) in rows.iter().zip(rollouts) {
            assert_eq!(row.contains("rita"), rollout.is_some(), "{table}");
            // The first two columns are the entry's ID and revision.
            let words = row.split_whitespace().skip(2);
            let mut numbers = words.map(|word| word.trim_matches(|it: char| !it.is_ascii_digit()));
            assert!(rollout.is_none_or(|id| numbers.any(|it| it == id.to_string())), "{table}");
        }
    }
}
