//! The files and callers that `access apply` rejects before it writes, and similar ones that it accepts.

use serde_json::json;

use super::fixture::{TEAMS, TeamsCluster, assert_contains};
use crate::harness::on_terminal;

#[tokio::test]
async fn invalid_file_is_rejected_with_its_line() {
    let teams = TeamsCluster::start().await;
    teams.as_admin("namespace create 4f1c --name qa").await;
    let before = teams.records().await;
    let long_name = format!("applications.{}", "x".repeat(50));
    for (from, to, expected) in [
        (r#"["shop"]"#, r#"["QUORATE"]"#, "7: cannot use the group"),
        (r#"["shop"]"#, r#"["shop*"]"#, "7: invalid group"),
        (
            r#"["pay"]"#,
            r#"["shop"]"#,
            r#"13: group "shop" already belongs to team "shop" (line 7)"#,
        ),
        ("reviewers = [\"bob", "reviewer = [\"bob", "9: unknown field `reviewer`"),
        (r#""rw""#, r#""rwa""#, "2: unknown variant `rwa`"),
        (r#""ada""#, r#""adda""#, r#"8: user "adda" not found"#),
        (r#""eve""#, r#""pay.ci.prod""#, r#"14: user "pay.ci.prod" is an application"#),
        ("applications.billing", &long_name, "15: the role name"),
        ("prod = {}", "qa = {}", r#"4: namespace "qa" exists with another ID: set id = "4f1c""#),
        ("prod = {}", r#"prod = { id = "test" }"#, "2: namespace \"test\" has the same ID"),
        ("prod = {}", r#""*" = {}"#, "4: invalid namespace"),
        (TEAMS, "", "1: missing field `namespaces`"),
    ] {
        let error = teams.apply(TEAMS.replace(from, to), "--yes").await.expect_failure();
        assert_contains(&error, &format!("teams.toml:{expected}"));
    }
    assert_eq!(teams.records().await, before);
    assert!(!teams.as_admin("namespace list").await.contains("stage"));

    teams.apply(TEAMS.replace("prod = {}", r#"qa = { id = "4f1c" }"#), "").await.expect_success();
    let token = teams.credential("shop.ci.qa").await;
    assert_eq!(teams.config_access(&token, "4f1c/shop/a").await, "rw");
}

#[tokio::test]
async fn file_is_read_as_editors_save_it() {
    let teams = TeamsCluster::with_teams().await;
    let windows = format!("\u{feff}{}", TEAMS.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [windows.as_bytes(), &utf16, TEAMS.trim_end().as_bytes()] {
        assert_contains(&teams.apply(bytes, "").await.expect_success(), "no changes");
    }
    let error = teams.apply(windows.replace("ada", "adda"), "").await.expect_failure();
    assert_contains(&error, "teams.toml:8: ");
}

#[tokio::test]
async fn command_needs_an_administrator() {
    let teams = TeamsCluster::start().await;
    teams.as_admin("role grant ada cluster/namespaces rw").await;
    teams.as_admin("role grant ada *:*:* rwa").await;
    let line = format!("access apply -f {}", teams.write("teams.toml", TEAMS));
    assert_contains(&teams.run(&teams.ada, &line).await.expect_failure(), "administrator");
    assert!(!teams.as_admin("namespace list").await.contains("stage"));
}

#[tokio::test]
async fn existing_user_becomes_an_account_only_by_a_binding() {
    let teams = TeamsCluster::start().await;
    teams.as_admin("user add shop.orders.prod --generate").await;
    teams.as_admin("user add pay.ci.prod --generate --admin").await;
    let error = teams.apply(TEAMS, "--yes").await.expect_failure();
    let adopt = "role bind team:shop:orders:prod shop.orders.prod";
    assert_contains(&error, r#"teams.toml:10: the account "shop.orders.prod" exists"#);
    assert_contains(&error, adopt);
    assert_contains(&error, r#"teams.toml:12: the account "pay.ci.prod" is an administrator"#);
    assert_eq!(teams.record("users", "shop.orders.prod").await["roles"], json!([]));

    teams.as_admin("user remove pay.ci.prod").await;
    teams.as_admin(adopt).await;
    teams.apply(TEAMS, "").await.expect_success();
    assert_eq!(teams.record("users", "shop.orders.prod").await["hasPassword"], true);
}

#[tokio::test]
async fn truncated_or_foreign_file_withdraws_nothing_without_yes() {
    let teams = TeamsCluster::with_teams().await;
    let before = teams.records().await;
    let (truncated, _) = TEAMS.split_once("[teams.pay]").unwrap();
    for text in [truncated, "namespaces.eu = {}\nteams.other.groups = []", "[namespaces]\n[teams]"]
    {
        let output = teams.apply(text, "").await;
        assert_contains(&output.stdout, "- remove role team:pay:reviewers from user eve");
        assert_contains(&output.expect_failure(), "pass --yes");
    }
    assert_eq!(teams.records().await, before);
}

#[tokio::test]
#[ignore = "system: needs script from util-linux"]
async fn terminal_asks_before_a_withdrawal() {
    let teams = TeamsCluster::with_teams().await;
    let path = teams.write("teams.toml", TEAMS.replace(r#"["ada"]"#, "[]"));
    let line = format!("access apply -f {path} --server {}", teams.url());
    for (reply, expected) in [("n\n", "rw"), ("y\n", "")] {
        let variables = [("QUORATE_TOKEN", teams.admin.as_str())];
        let (is_success, output) = on_terminal(&line, &variables, async {}, reply).await;
        assert_eq!(is_success, expected.is_empty(), "{output}");
        assert_eq!(teams.config_access(&teams.ada, "test/shop/a").await, expected);
    }
}
