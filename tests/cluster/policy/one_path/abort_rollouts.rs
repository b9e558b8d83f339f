//! `--abort-rollouts` aborts only if the rollouts are the sole obstacle to the change.

use super::commands::Command;
use super::conditions::{
    Condition, FROZEN, INVALID, LOCKED, NEEDS_APPROVAL, NO_ADMINISTER, NO_WRITE, TOO_LARGE,
};
use super::fixture::{
    ACL, APP, Case, INITIAL, OLD, OLD_ACL, Site, check_all, held_strategy, pairs, publish_change,
    write,
};
use super::shell::Run;

/// The commands that have the flag and can change a config that a paused rollout has locked.
const COMMANDS: [Command; 8] = [
    Command::Publish,
    Command::Set,
    Command::Delete,
    Command::Replace,
    Command::Promote,
    Command::Copy,
    Command::Apply,
    Command::Restore,
];
/// The commands that change both [`ACL`] and [`APP`].
const BATCH_COMMANDS: [Command; 4] =
    [Command::Delete, Command::Replace, Command::Apply, Command::Restore];

#[derive(Debug)]
enum Scenario {
    SoleObstacle(Command),
    /// The condition rejects the change with this cause.
    OtherObstacle(Command, Condition, &'static str),
    MissingWrite(Command),
    /// Of two rollouts, the one on this config also changes a group that the user cannot write.
    ForeignRollout(Command, &'static str),
    NothingToWrite(&'static str),
    ReplacedByRequest(Command),
}

#[tokio::test]
async fn rollouts_are_aborted_only_if_nothing_else_rejects_change() {
    let site = Site::start().await;
    let group_writer = site.auth.add_user("gwen", "*:*:*", "r").await;
    site.grant("gwen", "*:G:*", "w").await;
    check_all(scenarios(), async |scenario| {
        let case = site.case().await;
        match scenario {
            Scenario::SoleObstacle(command) => check_sole_obstacle(&case, command).await,
            Scenario::OtherObstacle(command, condition, cause) => {
                hold(&case, APP).await;
                condition.impose(&case).await;
                let emergency = if condition.is_emergency() { " --emergency INC-1" } else { "" };
                let line = aborting(command) + emergency;
                case.assert_rejected(&site.developer, &line, &[cause]).await;
            }
            Scenario::MissingWrite(command) => {
                // The user may abort this rollout, but may not make the rest of the change.
                hold(&case, ACL).await;
                let line = aborting(command);
                case.run_without_effect(&site.acl_writer, &line).await.assert_fails_with(NO_WRITE);
                case.dry_run(&site.acl_writer, &line).await.assert_is_read_only_preview();
            }
            Scenario::ForeignRollout(command, data_id) => {
                hold_two(&case, data_id).await;
                case.assert_rejected(&group_writer, &aborting(command), &["permission"]).await;
                let run = case.run(&site.developer, &aborting(command)).await;
                case.assert_contents(command.result(), run.assert_succeeds()).await;
                assert_states(&case, &["rolled_back", "rolled_back"], &run).await;
            }
            Scenario::NothingToWrite(line) => check_nothing_to_write(&case, line).await,
            Scenario::ReplacedByRequest(command) => {
                hold(&case, APP).await;
                Condition::Approval.impose(&case).await;
                let line = aborting(command) + " --request-approval";
                case.dry_run(&site.developer, &line).await.assert_succeeds();
                let run = case.run(&site.developer, &line).await;
                case.assert_contents(INITIAL, run.assert_succeeds()).await;
                assert_states(&case, &["pending", "rolled_back"], &run).await;
            }
        }
        case.abort_held_rollouts().await;
    })
    .await;
}

fn scenarios() -> Vec<Scenario> {
    let obstacles = [
        (Condition::Validation, INVALID),
        (Condition::SizeQuota, TOO_LARGE),
        (Condition::Freeze, FROZEN),
        (Condition::Approval, NEEDS_APPROVAL),
        (Condition::DeveloperEmergency, NO_ADMINISTER),
    ];
    let mut scenarios = Vec::from(COMMANDS.map(Scenario::SoleObstacle));
    for (command, (condition, cause)) in pairs(&COMMANDS, &obstacles) {
        let is_about_content = matches!(condition, Condition::Validation | Condition::SizeQuota);
        if !(is_about_content && command == Command::Delete) {
            scenarios.push(Scenario::OtherObstacle(command, condition, cause));
        }
    }
    scenarios.extend(BATCH_COMMANDS.map(Scenario::MissingWrite));
    for (command, data_id) in pairs(&BATCH_COMMANDS, &[ACL, APP]) {
        scenarios.push(Scenario::ForeignRollout(command, data_id));
    }
    scenarios.extend([
        Scenario::NothingToWrite("quorate config publish $NS/G/app.yaml current/app.yaml"),
        Scenario::NothingToWrite("quorate apply -f current -n $NS -g G"),
        Scenario::NothingToWrite("quorate config restore -n $NS --to $INITIAL"),
    ]);
    scenarios.extend(BATCH_COMMANDS.map(Scenario::ReplacedByRequest));
    scenarios
}

fn aborting(command: Command) -> String {
    command.line() + " --abort-rollouts"
}

async fn hold(case: &Case<'_>, data_id: &str) {
    case.hold_rollout(&[case.change(data_id, "pool: 2")]).await;
}

/// Locks [`ACL`] and then [`APP`] by one rollout each. That of `foreign` also changes group `H`.
async fn hold_two(case: &Case<'_>, foreign: &str) {
    write(&case.admin, "H", &[("other.yaml", "size: 5")]).await;
    let other = publish_change(&case.admin, "H", "other.yaml", "size: 6");
    for data_id in [ACL, APP] {
        let mut changes = vec![case.change(data_id, "pool: 2")];
        changes.extend((data_id == foreign).then(|| other.clone()));
        case.hold_rollout(&changes).await;
    }
}

/// Asserts the states of the namespace's rollouts, newest first.
async fn assert_states(case: &Case<'_>, expected: &[&str], after: &Run) {
    let states: Vec<_> = case.rollouts().await.iter().map(|it| it["state"].clone()).collect();
    assert_eq!(states, expected, "after\n{after}");
}

async fn check_sole_obstacle(case: &Case<'_>, command: Command) {
    let user = &case.site.developer;
    // The first rollout changes another config, so it must stay.
    write(&case.admin, "H", &[("other.yaml", "size: 5")]).await;
    case.hold_rollout(&[publish_change(&case.admin, "H", "other.yaml", "size: 6")]).await;
    hold(case, APP).await;
    case.dry_run(user, &aborting(command)).await.assert_succeeds();
    let run = case.shell_of(user).run_on_terminal(&aborting(command)).await;
    case.assert_contents(command.result(), run.assert_succeeds()).await;
    assert_states(case, &["rolled_back", "paused"], &run).await;
    case.assert_contents(INITIAL, case.run(user, &run.undo()).await.assert_succeeds()).await;
}

/// The policy has nothing to reject either, so it does not prevent the abort.
async fn check_nothing_to_write(case: &Case<'_>, line: &str) {
    let user = &case.site.developer;
    case.write_file("current/acl.yaml", OLD_ACL);
    case.write_file("current/app.yaml", OLD);
    hold(case, APP).await;
    Condition::Approval.impose(case).await;
    case.assert_rejected(user, line, &[LOCKED]).await;

    let line = format!("{line} --abort-rollouts");
    case.run_without_effect(&case.site.reader, &line).await.assert_fails_with("permission");
    case.dry_run(user, &line).await.assert_succeeds();
    let history = case.history().await;
    let run = case.run(user, &line).await;
    run.assert_succeeds().assert_omits("to undo");
    assert_states(case, &["rolled_back"], &run).await;
    assert_eq!(case.history().await, history, "{run}");
}

/// Starts a rollout that updates [`APP`] and creates `new.yaml`.
async fn hold_with_creation(case: &Case<'_>) {
    let changes = [case.change(APP, "held: true\n"), case.change("new.yaml", "new: 1\n")];
    case.hold_rollout(&changes).await;
    case.write_file("kept/new.yaml", "new: 1\n");
    case.write_file("kept/app.yaml", OLD);
}

#[tokio::test]
async fn abort_is_checked_against_the_state_that_it_leaves() {
    let site = Site::start().await;
    let user = &site.developer;
    let keeping = [
        "quorate apply -f kept --namespace=$NS --group=$GROUP",
        "quorate config publish $NS/$GROUP/new.yaml kept/new.yaml",
        "quorate config restore --namespace=$NS --to \"$(quorate config history $NS/$GROUP/new.yaml \
         | awk 'NR == 2 { print $2 }')\"",
    ];
    let conditions = [Condition::Unprotected, Condition::Approval];
    check_all(pairs(&keeping, &conditions), async |(line, condition)| {
        let case = site.case().await;
        hold_with_creation(&case).await;
        condition.impose(&case).await;
        let line = format!("{line} --abort-rollouts");
        if matches!(condition, Condition::Approval) {
            // The config would have to be created again.
            return case.assert_rejected(user, &line, &[NEEDS_APPROVAL]).await;
        }
        case.dry_run(user, &line).await.assert_succeeds().assert_prints("the abort deletes");
        case.run(user, &line).await.assert_succeeds().assert_prints("aborted rollout");
        let kept = case.run(user, "quorate config get $NS/$GROUP/new.yaml").await;
        kept.assert_succeeds().assert_prints("new: 1");
    })
    .await;

    // The abort makes the deletion, so it needs no approval.
    let case = site.case().await;
    hold_with_creation(&case).await;
    Condition::Approval.impose(&case).await;
    let line = "quorate config delete $NS/$GROUP/new.yaml --abort-rollouts";
    case.dry_run(user, line).await.assert_succeeds().assert_prints("would delete");
    case.run(user, line).await.assert_succeeds().assert_prints("aborted rollout");
    case.run(user, "quorate config get $NS/$GROUP/new.yaml").await.assert_fails_with("not found");
}

#[tokio::test]
async fn rollout_that_creates_a_pruned_config_is_not_spared() {
    let site = Site::start().await;
    let case = site.case().await;
    hold_with_creation(&case).await;
    case.run(&site.developer, "quorate config export tree --namespace=$NS").await.assert_succeeds();
    case.write_file("held.json", &held_strategy().to_string());
    // Without the deletion, the commit has the same changes and strategy as the running rollout.
    let line = "cd tree/$NS/$GROUP && rm new.yaml && echo 'held: true' > app.yaml && cd ../../.. \
        && quorate apply -f tree --prune --abort-rollouts --rollout held.json";
    let run = case.run(&site.developer, line).await;
    run.assert_succeeds().assert_prints("aborted rollout").assert_prints("created rollout");
}
