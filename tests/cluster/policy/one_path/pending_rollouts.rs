//! A direct write neither ends nor starts a pending rollout by surprise.

use serde_json::json;

use super::commands::Command;
use super::conditions::Condition;
use super::fixture::{ACL, APP, Case, Site, check_all};
use crate::policy::caller::ok;

const CONFLICTED: &str = "would end as conflicted";

/// Schedules a change of these configs for an hour from now, and returns the rollout's ID.
async fn schedule(case: &Case<'_>, data_ids: &[&str]) -> u64 {
    let changes: Vec<_> = data_ids.iter().map(|it| case.change(it, "pool: 2")).collect();
    let in_an_hour = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000 + 3_600_000;
    case.admin.request(&json!({"changes": changes, "notBefore": in_an_hour})).await
}

#[tokio::test]
async fn write_that_would_end_scheduled_rollout_needs_force() {
    let site = Site::start().await;
    let commands = [
        Command::Publish,
        Command::Set,
        Command::Edit,
        Command::Delete,
        Command::Replace,
        Command::Promote,
        Command::Copy,
        Command::Import,
        Command::GrayPromote,
    ];
    check_all(commands, async |command| {
        let case = site.case().await;
        command.prepare(&case).await;
        let abort = format!("quorate rollout abort {}", schedule(&case, &[APP]).await);
        let line = command.line();
        let run = case.run_without_effect(&site.developer, &line).await;
        run.assert_fails_with(CONFLICTED).assert_prints(&abort).assert_prints("--force");
        if command.has_dry_run() {
            case.dry_run(&site.developer, &line).await.assert_fails_with(CONFLICTED);
            case.dry_run(&site.reader, &line).await.assert_is_read_only_preview();
        }
        let forced = case.run(&site.developer, &format!("{line} --force")).await;
        forced.assert_succeeds().assert_prints(CONFLICTED);
        case.assert_contents(command.result(), &forced).await;
    })
    .await;

    let allowed = [
        (Command::Apply, "", CONFLICTED),
        (Command::Revert, "", CONFLICTED),
        (Command::Publish, " --emergency INC-1", CONFLICTED),
        (Command::Publish, " --abort-rollouts", "aborted rollout"),
    ];
    check_all(allowed, async |(command, flags, text)| {
        let case = site.case().await;
        schedule(&case, &[APP]).await;
        let run = case.run(&site.admin, &(command.line() + flags)).await;
        case.assert_contents(command.result(), run.assert_succeeds().assert_prints(text)).await;
    })
    .await;
}

#[tokio::test]
async fn write_only_warns_until_rollout_is_approved() {
    let site = Site::start().await;
    check_all([false, true], async |is_approved| {
        let case = site.case().await;
        Condition::Approval.impose(&case).await;
        let id = schedule(&case, &[ACL, APP]).await;
        let line = "quorate config set $NS/$GROUP/acl.yaml pool=3";
        if is_approved {
            ok(&case.admin.with_token(&site.reviewer).act(id, "approve").await);
            case.assert_rejected(&site.developer, line, &[CONFLICTED]).await;
        } else {
            let list = "quorate rollout list --namespace=$NS";
            case.run(&site.admin, list).await.assert_prints("pending").assert_omits("cannot start");
            case.run(&site.developer, line).await.assert_succeeds().assert_prints(CONFLICTED);
            case.run(&site.admin, list).await.assert_prints("pending (cannot start)");
        }
    })
    .await;
}

#[tokio::test]
async fn policy_change_that_would_start_unapproved_rollout_needs_force() {
    let site = Site::start().await;
    let publish = |rule: &str| {
        format!(r#"echo '{{"rules": [{rule}]}}' | quorate config publish $NS/QUORATE/policy.json"#)
    };
    let lines = [
        publish(r#"{"group": "OTHER", "approvals": 1}"#),
        "quorate config delete $NS/QUORATE/policy.json".to_owned(),
    ];
    check_all(lines, async |line| {
        let case = site.case().await;
        Condition::Approval.impose(&case).await;
        let id = case.admin.request(&json!({"changes": [case.change(APP, "pool: 2")]})).await;
        // The rollout still has to wait after each of these.
        for approvals in [2, 1] {
            let line = publish(&format!(r#"{{"approvals": {approvals}}}"#));
            case.run(&site.admin, &format!("{line} --emergency INC-1")).await.assert_succeeds();
        }
        case.run(&site.admin, &format!("{line} --request-approval")).await.assert_succeeds();

        let direct = format!("{line} --emergency INC-1");
        let abort = format!("quorate rollout abort {id}");
        let texts = ["would start without the approvals", abort.as_str(), "--force"];
        case.assert_rejected(&site.admin, &direct, &texts).await;
        case.run(&site.admin, &format!("{direct} --force")).await.assert_succeeds();
        case.admin.wait_for_state(id, "completed").await;
    })
    .await;
}
