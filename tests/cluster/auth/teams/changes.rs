//! How `access apply` plans and makes changes: their order, their preview, and reruns.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::fixture::{TEAMS, TeamsCluster, assert_contains};
use crate::cli::recording_proxy::{ProxyAction, RecordingProxy};
use crate::harness::GrpcClient;

#[tokio::test]
async fn dry_run_and_second_run_write_nothing() {
    let teams = TeamsCluster::start().await;
    let before = teams.records().await;
    let plan = teams.apply(TEAMS, "--dry-run").await.expect_success();
    assert_contains(&plan, "+ create role team:shop:ci:prod\n    prod:shop:config/* rw\n");
    assert_eq!(teams.records().await, before);
    assert!(!teams.as_admin("namespace list").await.contains("stage"));

    let applied = teams.apply(TEAMS, "").await;
    assert_contains(&applied.stderr, "user password NAME --generate");
    assert_eq!(
        applied.stdout,
        plan.replace("dry run: 36 changes not applied", "applied 36 changes")
    );
    assert_contains(&teams.as_admin("namespace list").await, "stage");

    let proxy = RecordingProxy::to(teams.auth.cluster.client(0)).await;
    let again = teams.apply_at(&proxy.url, TEAMS, "--json").await.expect_success();
    let expected = json!({"dryRun": false, "changes": [], "losingAccess": []});
    assert_eq!(serde_json::from_str::<Value>(&again).unwrap(), expected);
    // The only POST is the empty import that makes the node catch up.
    let requests = proxy.take_requests();
    assert_eq!(requests.iter().filter(|it| it.starts_with("POST")).count(), 1, "{requests:#?}");
}

#[tokio::test]
async fn removed_lines_withdraw_access_and_keep_accounts_and_data() {
    let teams = TeamsCluster::with_teams().await;
    let billing = teams.credential("pay.billing.prod").await;
    let orders = teams.credential("shop.orders.prod").await;
    assert_eq!(teams.config_access(&teams.admin, "stage/pay/kept").await, "rw");
    teams.as_admin("issuer add pay --url ldap --claim groups=pay --role team:pay:developers").await;
    let before = teams.records().await;

    let (shop, _) = TEAMS.split_once("[teams.pay]").unwrap();
    let reduced = shop.replace(r#"["ada"]"#, "[]").replace(r#""pay/rates""#, "");
    let output = teams.apply(reduced.replace("stage =", "# stage ="), "--yes").await;
    assert_contains(&output.stderr, "OIDC or LDAP users lose permissions: team:pay:developers\n");
    assert_contains(&output.stderr, "no longer in the file");
    output.expect_success();
    assert_eq!(teams.config_access(&billing, "prod/pay/a").await, "");
    assert_eq!(teams.config_access(&orders, "prod/pay/rates").await, "");
    assert_eq!(teams.config_access(&orders, "prod/shop/a").await, "r");
    assert_eq!(teams.config_access(&teams.ada, "test/shop/a").await, "");
    assert_eq!(teams.record("roles", "team:pay:reviewers").await, Value::Null);
    assert_eq!(teams.record("roles", "team:pay:developers").await["permissions"], json!([]));
    assert_eq!(teams.as_admin("config get stage/pay/kept").await.trim(), "x");
    assert_contains(&teams.as_admin("namespace list").await, "stage");

    // Reverting the file restores the mapping's role, and the accounts with their credentials.
    teams.apply(TEAMS, "").await.expect_success();
    assert_eq!(teams.records().await, before);

    teams.apply(shop, "--yes").await.expect_success();
    teams.as_admin("user remove pay.billing.prod").await;
    let cleanup = teams.apply(shop, "").await.expect_success();
    assert_eq!(cleanup, "- delete role team:pay:billing:prod\napplied 1 change\n");
}

#[tokio::test]
async fn manual_changes_are_undone_only_in_the_roles_of_the_file() {
    let teams = TeamsCluster::with_teams().await;
    for line in [
        "role grant teams-admin prod:*:* r",
        "role bind teams-admin ada",
        "role bind teams-admin shop.orders.prod",
        "user disable shop.ci.prod",
        "user disable bob",
    ] {
        teams.as_admin(line).await;
    }
    let before = teams.records().await;
    for line in [
        "role grant team:shop:developers prod:*:* rwa",
        "role revoke team:shop:ci:prod prod:shop:config/* w",
        "role bind team:pay:ci:prod ada",
        "role unbind team:shop:reviewers bob",
        "role grant team:stray *:*:* r",
    ] {
        teams.as_admin(line).await;
    }
    let output = teams.apply(TEAMS, "--yes").await;
    assert_contains(&output.stderr, "stay disabled: shop.ci.prod\n");
    output.expect_success();
    assert_eq!(teams.records().await, before);
}

/// Stops each run after one write, so that every intermediate state is checked and is rerun.
#[tokio::test]
async fn interrupted_runs_keep_access_and_converge() {
    let teams = TeamsCluster::start().await;
    let first = "namespaces.test.developers = 'rw'\n\
        teams.old = { groups = ['shop'], developers = ['ada'] }\n\
        teams.pay = { groups = ['pay'], developers = ['eve'] }";
    teams.apply(first, "").await.expect_success();
    let second = first.replace("'rw'", "'r'\nnamespaces.prod = {}").replace("old", "new");
    let node = teams.auth.cluster.client(0).clone();
    let mut runs = 0;
    loop {
        let node = node.clone();
        let posts = AtomicUsize::new(0);
        let proxy = RecordingProxy::start(move |line, body| {
            let is_write = line.starts_with("POST") && !body.contains(r#""dryRun":true"#);
            if is_write && posts.fetch_add(1, Ordering::Relaxed) > 0 {
                let body = json!({"message": "rejected"});
                return ProxyAction::Respond { status: 409, headers: &[], body };
            }
            ProxyAction::Forward(node.clone())
        })
        .await;
        let output = teams.apply_at(&proxy.url, &second, "--yes").await;
        assert_contains(&teams.config_access(&teams.ada, "test/shop/a").await, "r");
        assert_contains(&teams.config_access(&teams.eve, "test/pay/a").await, "r");
        if output.success {
            break;
        }
        assert_contains(&output.stderr, "run the command again");
        assert!(!output.stdout.contains("applied"), "{output:#?}");
        runs += 1;
        assert!(runs < 20, "{output:#?}");
    }
    assert!(runs >= 8, "{runs}");
    assert_eq!(teams.config_access(&teams.eve, "test/pay/a").await, "r");
    assert_contains(&teams.apply(&second, "").await.expect_success(), "no changes");
}

#[tokio::test]
async fn plan_names_the_rollouts_and_clients_that_lose_access() {
    let teams = TeamsCluster::with_teams().await;
    let policy = teams.write("policy.json", r#"{"rules": [{"group": "*", "approvals": 2}]}"#);
    teams.as_admin(&format!("config publish prod/QUORATE/policy.json --file {policy}")).await;
    let ci = teams.credential("shop.ci.prod").await;
    teams.run(&ci, &format!("{} --request-approval", teams.job("shop"))).await.expect_success();
    let id = teams.only_rollout(&teams.bob).await.unwrap();
    teams.run(&teams.bob, &format!("rollout approve {id}")).await.expect_success();
    let _orders = connect(&teams, "shop.orders.prod", "orders").await;
    let _billing = connect(&teams, "pay.billing.prod", "billing").await;

    let without_group = TEAMS.replace(r#"["shop"]"#, "[]");
    let warnings = teams.apply(without_group, "--dry-run").await.stderr;
    let rollout = format!(
        "rollout {id} in namespace \"prod\" will not start, because its author \"shop.ci.prod\" \
         loses access"
    );
    assert_contains(&warnings, &format!("{rollout}, and loses the approval of \"bob\"\n"));
    assert_contains(&warnings, r#"1 connected client and 1 instance of user "shop.orders.prod""#);
    assert!(!warnings.contains("billing"), "{warnings}");

    // The reviewer keeps the permission through the renamed team's role.
    let renamed = teams.apply(TEAMS.replace("teams.shop", "teams.store"), "--dry-run").await.stderr;
    assert_contains(&renamed, &format!("{rollout}\n"));
    assert!(!renamed.contains("bob"), "{renamed}");
}

/// Registers an instance in `prod` with an application's account.
async fn connect(teams: &TeamsCluster, account: &str, service: &str) -> GrpcClient {
    let token = teams.credential(account).await;
    let mut client = GrpcClient::set_up(teams.auth.cluster.nodes()[0].grpc()).await.unwrap();
    let instance = json!({"namespace": "prod", "serviceName": service, "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let response = client.request_as(&token, "InstanceRequest", &instance).await.unwrap();
    assert!(response.is_success(), "{:?}", response.body);
    client
}

#[tokio::test]
async fn hundred_teams_need_few_requests() {
    let teams = TeamsCluster::start().await;
    let mut text = "namespaces.prod = {}\n".to_owned();
    for team in 0..100 {
        let application = format!("applications.app.services = ['s{team}']");
        writeln!(text, "teams.t{team} = {{ groups = ['g{team}'], {application} }}").unwrap();
    }
    let proxy = RecordingProxy::to(teams.auth.cluster.client(0)).await;
    let applied = teams.apply_at(&proxy.url, &text, "").await.expect_success();
    assert_contains(&applied, "applied 701 changes");
    let _client = connect(&teams, "t99.app.prod", "s99").await;
    let plan = teams.apply_at(&proxy.url, "[namespaces]\n[teams]", "--dry-run").await;
    assert_contains(&plan.stderr, " and 190 more\n");
    assert_contains(&plan.stderr, r#"1 instance of user "t99.app.prod""#);
    let requests = proxy.take_requests();
    assert!(requests.len() < 25, "{requests:#?}");
}
