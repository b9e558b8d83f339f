//! Every command under every condition, with and without `--request-approval`.

use super::commands::Command;
use super::conditions::{
    Condition, EMERGENCY, FROZEN, INVALID, LOCKED, NEEDS_APPROVAL, NEEDS_ROLLOUT, NO_ADMINISTER,
    NO_WRITE, TOO_LARGE, TOO_MANY,
};
use super::fixture::{Case, INITIAL, Site, check_all, pairs};
use super::shell::UNDO_PREFIX;
use crate::policy::caller::ok;

const WITHOUT_APPROVAL: &str = "proceeds without";

#[derive(Clone, Copy, Debug)]
enum Expected {
    /// The dry run succeeds. The command writes, and prints an undo that restores the bytes.
    Written,
    /// The dry run and the command fail with this cause.
    Rejected(&'static str),
    /// As `Rejected`, and both name `--request-approval`.
    Requestable(&'static str),
    /// The dry run shows the change with a warning. The command is denied.
    PreviewOnly,
}

/// The table. The first line that matches applies.
fn expected(condition: Condition, command: Command) -> Expected {
    use Command::{Create, Delete, GrayPromote};
    use Condition as If;
    use Expected::{PreviewOnly, Rejected, Requestable, Written};
    match (condition, command) {
        (If::Unprotected, _) => Written,
        (If::ReadOnly | If::PartialWrite, _) => PreviewOnly,
        (If::Approval | If::ApprovalAndStrategy, GrayPromote) => Rejected(NEEDS_APPROVAL),
        (If::Approval | If::ApprovalAndStrategy, _) => Requestable(NEEDS_APPROVAL),
        (If::Strategy, GrayPromote) => Rejected(NEEDS_ROLLOUT),
        (If::Strategy, _) => Requestable(NEEDS_ROLLOUT),
        (If::Freeze, _) => Rejected(FROZEN),
        // A rollout creates its new configs when it starts.
        (If::RolloutLock, Create) => Rejected("already exists"),
        (If::RolloutLock, _) => Rejected(LOCKED),
        (If::Validation | If::SizeQuota, Delete) => Written,
        (If::Validation, _) => Rejected(INVALID),
        (If::SizeQuota, _) => Rejected(TOO_LARGE),
        (If::CountQuota, Create) => Rejected(TOO_MANY),
        (If::CountQuota, _) => Written,
        (If::AdminEmergency, _) => Written,
        (If::DeveloperEmergency, _) => Rejected(NO_ADMINISTER),
    }
}

#[tokio::test]
async fn dry_run_and_command_have_expected_result_under_every_condition() {
    let site = Site::start().await;
    check_all(pairs(&Condition::ALL, &Command::ALL), async |(condition, command)| {
        let case = site.case().await;
        command.prepare(&case).await;
        condition.impose(&case).await;
        check_cell(&case, condition, command).await;
        case.abort_held_rollouts().await;
    })
    .await;
    check_copy_without_overwrite(&site.case().await).await;
}

async fn check_cell(case: &Case<'_>, condition: Condition, command: Command) {
    let user = condition.user(case.site);
    let mut line = command.line();
    if condition.is_emergency() {
        line += &format!(" --emergency \"{EMERGENCY}\"");
    }
    let dry_run = if command.has_dry_run() { Some(case.dry_run(user, &line).await) } else { None };
    match expected(condition, command) {
        Expected::Written => {
            if let Some(dry_run) = dry_run {
                dry_run.assert_succeeds().assert_prints(command.preview());
                dry_run.assert_omits("write permission").assert_omits(UNDO_PREFIX);
            }
            check_write_and_undo(case, condition, command, &line).await;
        }
        Expected::Rejected(cause) => {
            for run in [case.run_without_effect(user, &line).await].iter().chain(&dry_run) {
                run.assert_fails_with(cause);
            }
        }
        Expected::Requestable(cause) => {
            for run in [case.run_without_effect(user, &line).await].iter().chain(&dry_run) {
                run.assert_fails_with(cause).assert_prints("--request-approval");
            }
        }
        Expected::PreviewOnly => {
            case.run_without_effect(user, &line).await.assert_fails_with(NO_WRITE);
            if let Some(dry_run) = dry_run {
                dry_run.assert_is_read_only_preview();
                assert!(dry_run.output.stdout.contains(command.preview()), "no preview\n{dry_run}");
            }
        }
    }
}

async fn check_write_and_undo(case: &Case<'_>, condition: Condition, command: Command, line: &str) {
    let user = condition.user(case.site);
    let count_emergencies = async || case.count_audited("nacos", "policy emergency").await;
    if condition.is_emergency() {
        assert_eq!(count_emergencies().await, 0, "the dry run was audited as an emergency");
    }
    let run = case.shell_of(user).run_on_terminal(line).await;
    case.assert_contents(command.result(), run.assert_succeeds()).await;
    assert!(case.rollouts().await.is_empty(), "expected a direct write\n{run}");
    if condition.is_emergency() {
        assert_ne!(count_emergencies().await, 0, "the emergency was not audited\n{run}");
    }

    let undo = run.undo();
    let is_on_stdout = run.output.stdout.contains(UNDO_PREFIX);
    assert_eq!(is_on_stdout, command.prints_undo_on_stdout(), "the undo is on stdout\n{run}");
    case.assert_contents(INITIAL, case.run(user, &undo).await.assert_succeeds()).await;
}

/// The dry run shows what `--overwrite` would replace, although the command fails without it.
async fn check_copy_without_overwrite(case: &Case<'_>) {
    let user = &case.site.developer;
    let line = Command::Copy.line().replace(" --overwrite", "");
    let dry_run = case.dry_run(user, &line).await;
    dry_run.assert_succeeds().assert_prints(Command::Copy.preview()).assert_prints("--overwrite");
    case.run_without_effect(user, &line).await.assert_fails_with("--overwrite");
}

#[tokio::test]
async fn only_bulk_commands_and_delete_print_undo_without_terminal() {
    let site = Site::start().await;
    check_all(Command::ALL, async |command| {
        let case = site.case().await;
        command.prepare(&case).await;
        let run = case.run(&site.developer, &command.line()).await;
        let output = &run.assert_succeeds().output;
        let on_stdout = command.prints_undo_on_stdout();
        // The other commands print it only on a terminal.
        let on_stderr = command == Command::Delete;
        assert_eq!(output.stdout.contains(UNDO_PREFIX), on_stdout, "the undo on stdout\n{run}");
        assert_eq!(output.stderr.contains(UNDO_PREFIX), on_stderr, "the undo on stderr\n{run}");
    })
    .await;
}

#[tokio::test]
async fn request_approval_submits_least_that_policy_accepts() {
    let site = Site::start().await;
    let conditions = [
        Condition::Unprotected,
        Condition::Approval,
        Condition::Strategy,
        Condition::ApprovalAndStrategy,
    ];
    let mut commands = Command::ALL.to_vec();
    commands.retain(|command| *command != Command::GrayPromote);
    check_all(pairs(&conditions, &commands), async |(condition, command)| {
        let case = site.case().await;
        condition.impose(&case).await;
        check_request(&case, condition, command).await;
    })
    .await;

    // A request does not get past validation, a quota or a missing permission.
    let obstacles = [
        (Condition::Validation, INVALID),
        (Condition::SizeQuota, TOO_LARGE),
        (Condition::PartialWrite, NO_WRITE),
    ];
    let commands = [Command::Publish, Command::Apply, Command::Revert, Command::Restore];
    check_all(pairs(&obstacles, &commands), async |((obstacle, cause), command)| {
        let case = site.case().await;
        Condition::Approval.impose(&case).await;
        obstacle.impose(&case).await;
        let user = obstacle.user(&site);
        let line = command.line() + " --request-approval";
        case.run_without_effect(user, &line).await.assert_fails_with(cause);
        if cause == NO_WRITE {
            case.dry_run(user, &line).await.assert_is_read_only_preview();
        } else {
            case.dry_run(user, &line).await.assert_fails_with(cause);
        }
    })
    .await;
}

async fn check_request(case: &Case<'_>, condition: Condition, command: Command) {
    let needs_approval = matches!(condition, Condition::Approval | Condition::ApprovalAndStrategy);
    let needs_strategy = matches!(condition, Condition::Strategy | Condition::ApprovalAndStrategy);
    // Only updates can be staged.
    let has_steps = needs_strategy && !matches!(command, Command::Create | Command::Delete);
    let user = &case.site.developer;
    let line = command.line() + " --request-approval";
    if command.has_dry_run() {
        case.dry_run(user, &line).await.assert_succeeds();
    }

    let run = case.run(user, &line).await;
    run.assert_succeeds();
    let rollouts = case.rollouts().await;
    let [rollout] = &rollouts[..] else { panic!("expected one rollout: {rollouts:?}\n{run}") };
    let id = rollout["id"].as_u64().unwrap();
    let mut words = run.output.stdout.split([' ', ';', ':', '\n']);
    assert!(words.any(|word| word == id.to_string()), "expected the rollout's ID\n{run}");
    let steps = rollout["strategy"]["steps"].as_array().map_or(0, Vec::len);
    assert_eq!(steps, usize::from(has_steps), "{rollout}\n{run}");
    assert_eq!(rollout["author"], "dana");

    if needs_approval {
        run.assert_omits(WITHOUT_APPROVAL).assert_omits(UNDO_PREFIX);
        assert_eq!(rollout["state"], "pending", "{run}");
        case.assert_contents(INITIAL, &run).await;
        ok(&case.admin.with_token(&case.site.reviewer).act(id, "approve").await);
    } else {
        run.assert_prints(WITHOUT_APPROVAL);
    }
    if has_steps {
        assert_eq!(case.admin.wait_for_state(id, "paused").await["strategyName"], "held");
        ok(&case.admin.act(id, "promote").await);
    }
    let completed = case.admin.wait_for_state(id, "completed").await;
    case.assert_contents(command.result(), &run).await;
    let newest = &case.history().await[0];
    assert_eq!(newest["revision"], completed["completedRevision"], "{run}");
}
