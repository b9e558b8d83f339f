//! The notes, warnings and audit records that help the users of a teams file.

use super::fixture::{TEAMS, TeamsCluster, assert_contains};

#[tokio::test]
async fn manual_change_warns_only_for_a_team_role() {
    let teams = TeamsCluster::with_teams().await;
    for (role, is_owned) in [("team:extra", true), ("teams-extra", false)] {
        for line in [
            format!("role add {role}"),
            format!("role grant {role} prod:*:* r"),
            format!("role bind {role} ada"),
            format!("role revoke {role} prod:*:* r"),
            format!("role unbind {role} ada"),
            format!("role remove {role}"),
        ] {
            let output = teams.run(&teams.admin, &line).await;
            assert!(output.success, "{line}: {output:?}");
            assert_eq!(output.stderr.contains("owns the role"), is_owned, "{line}: {output:?}");
        }
    }
    let applied = teams.apply(TEAMS.replace(r#"["ada"]"#, r#"["eve"]"#), "--yes").await;
    assert!(applied.success && !applied.stderr.contains("owns the role"), "{applied:?}");
}

#[tokio::test]
async fn plan_names_mappings_to_roles_of_accounts_and_to_unknown_roles() {
    let teams = TeamsCluster::with_teams().await;
    for (issuer, role) in [
        ("job", "team:pay:ci:prod"),
        ("typo", "team:shop:devs"),
        ("people", "team:shop:developers"),
        ("other", "ada"),
    ] {
        let line = format!("issuer add {issuer} --url ldap --claim groups={issuer} --role {role}");
        teams.as_admin(&line).await;
    }
    for flags in ["--dry-run", ""] {
        let output = teams.apply(TEAMS, flags).await;
        let notes: Vec<_> = output.stderr.lines().filter(|it| it.contains("maps to")).collect();
        let [job, typo] = notes[..] else { panic!("{output:?}") };
        assert!(job.contains(r#""job""#) && job.ends_with("the account pay.ci.prod"), "{job}");
        assert_contains(typo, "team:shop:devs, which the file does not derive");
        assert!(output.success, "{output:?}");
    }
}

#[tokio::test]
async fn plan_names_reads_that_exist_in_none_of_the_namespaces() {
    let teams = TeamsCluster::with_teams().await;
    for name in ["stage/pay/rates", "prod/platform/db", "dev/pya/rates"] {
        assert_eq!(teams.config_access(&teams.admin, name).await, "rw");
    }
    let reads = "\"pay/rates\", \"platform/db\",\n\"pya/rates\",\n\"pay/rtaes\"";
    let output = teams.apply(TEAMS.replace(r#""pay/rates""#, reads), "--dry-run").await;
    let notes: Vec<_> = output.stderr.lines().filter(|it| it.contains("exists in none")).collect();
    let [group, data_id] = notes[..] else { panic!("{output:?}") };
    assert_contains(group, r#"teams.toml:11: configuration "pya/rates""#);
    assert_contains(group, "no team owns its group");
    assert_contains(data_id, r#"teams.toml:12: configuration "pay/rtaes""#);
    assert!(output.success && !data_id.contains("no team"), "{output:?}");
}

#[tokio::test]
async fn application_registers_a_service_with_a_colon() {
    let teams = TeamsCluster::start().await;
    teams.apply(TEAMS.replace(r#"["orders"]"#, r#"["orders:v1"]"#), "").await.expect_success();
    let orders = teams.credential("shop.orders.prod").await;
    assert_eq!(teams.service_access(&orders, "prod/DEFAULT_GROUP/orders:v1").await, "rw");
    assert_eq!(teams.service_access(&orders, "prod/DEFAULT_GROUP/orders:v2").await, "r");
}

#[tokio::test]
async fn denied_get_suggests_view_only_if_it_works() {
    let teams = TeamsCluster::with_teams().await;
    for (name, is_viewable) in
        [("stage/shop/a", true), ("stage/pay/a", false), ("prod/shop/a", false)]
    {
        assert_eq!(teams.config_access(&teams.admin, name).await, "rw");
        let output = teams.run(&teams.ada, &format!("config get {name}")).await;
        assert!(!output.success && output.stdout.is_empty(), "{output:?}");
        assert_contains(&output.stderr, "or the teams file for a `team:` role");
        let suggestion = format!("`quorate config view {name} ");
        assert_eq!(output.stderr.contains(&suggestion), is_viewable, "{output:?}");
        let view = teams.run(&teams.ada, &format!("config view {name}")).await;
        assert_eq!(view.success, is_viewable, "{view:?}");
    }
}

#[tokio::test]
async fn audit_log_names_created_roles_and_accounts() {
    let teams = TeamsCluster::start().await;
    teams.apply(TEAMS, "--dry-run").await.expect_success();
    assert!(!teams.as_admin("audit --resource team:").await.contains("team:"));
    teams.apply(TEAMS, "").await.expect_success();
    let log = teams.as_admin("audit --resource team:").await;
    assert_contains(&log, "role team:shop:ci:prod: prod:shop:config/* rw ");
    assert_contains(&log, "prod:pay:config/rates r, ");
    assert_contains(&log, "user shop.ci.prod: role team:shop:ci:prod ");

    // Only what an import writes is recorded, and never a hash.
    let hash = "$2a$10$EuWPZHzz32dJN7jexM34MOeYirDdFAZm2kuWj7VEOJhhZkDrxfvUu";
    let users = serde_json::json!([{"name": "root2", "hash": hash, "isAdmin": true},
        {"name": "eve", "isAdmin": true}]);
    let body = serde_json::json!({"import": {"users": users}}).to_string();
    let headers = [("accessToken", teams.admin.as_str())];
    teams.auth.cluster.client(0).post_form("/quorate/v1/access", &headers, &body).await.unwrap();
    let log = teams.as_admin("audit --action import").await;
    assert_contains(&log, "user root2: administrator ");
    assert!(!log.contains("user eve: administrator") && !log.contains("$2a$"), "{log}");
    teams.as_admin("audit verify").await;
}
