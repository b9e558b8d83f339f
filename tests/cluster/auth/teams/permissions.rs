//! What the derived roles allow, and what they keep from another team.

use serde_json::json;

use super::fixture::{TEAMS, TeamsCluster, assert_contains};
use crate::auth::fixture::log_in;
use crate::harness::{READY_TIMEOUT, wait_until};

#[tokio::test]
async fn application_reaches_only_its_team_also_after_restart() {
    let mut teams = TeamsCluster::with_teams().await;
    let expected = json!({"name": "shop.orders.prod", "isAdmin": false, "isDisabled": false,
        "roles": ["team:shop:orders:prod"], "hasPassword": false});
    assert_eq!(teams.record("users", "shop.orders.prod").await, expected);
    assert_eq!(teams.records().await["tokens"], json!([]));
    let password = teams.credential("shop.orders.prod").await;
    teams.auth.cluster.kill_all();
    teams.auth.cluster.start_all();
    teams.auth.cluster.wait_ready().await;
    assert_contains(&teams.apply(TEAMS, "").await.expect_success(), "no changes");

    let token = log_in(teams.auth.cluster.client(0), "shop.orders.prod", &password).await.unwrap();
    for (name, expected) in [
        ("prod/shop/app", "r"),
        ("prod/pay/rates", "r"),
        ("prod/pay/rates2", ""),
        ("prod/shopping/app", ""),
        ("test/shop/app", ""),
        ("prod/dubbo/dubbo.properties", ""),
        ("prod/QUORATE/notes", ""),
    ] {
        assert_eq!(teams.config_access(&token, name).await, expected, "{name}");
    }
    for (name, expected) in [
        ("prod/DEFAULT_GROUP/orders", "rw"),
        ("prod/DEFAULT_GROUP/billing", "r"),
        ("prod/pay/other", "r"),
        ("test/DEFAULT_GROUP/orders", ""),
    ] {
        assert_eq!(teams.service_access(&token, name).await, expected, "{name}");
    }
}

#[tokio::test]
async fn developers_have_the_access_that_each_namespace_sets() {
    let teams = TeamsCluster::with_teams().await;
    let ada = &teams.ada;
    for (name, expected) in
        [("test/shop/a", "rw"), ("test/pay/a", ""), ("stage/shop/a", ""), ("prod/shop/a", "")]
    {
        assert_eq!(teams.config_access(ada, name).await, expected, "{name}");
    }
    for (name, expected) in [
        ("test/DEFAULT_GROUP/orders", "rw"),
        ("test/DEFAULT_GROUP/billing", "r"),
        ("stage/DEFAULT_GROUP/orders", "r"),
        ("prod/DEFAULT_GROUP/orders", ""),
    ] {
        assert_eq!(teams.service_access(ada, name).await, expected, "{name}");
    }
    let file = teams.write("db.properties", "password=Zx9marker\n");
    for namespace in ["stage", "prod"] {
        teams
            .as_admin(&format!("config publish {namespace}/shop/db.properties --file {file}"))
            .await;
    }
    let view = teams.run(ada, "config view stage/shop/db.properties").await.expect_success();
    assert!(view.contains("password") && !view.contains("Zx9marker"), "{view}");
    teams.run(ada, "config view prod/shop/db.properties").await.expect_failure();

    // These changes take nothing away, so they need no confirmation.
    let raised = TEAMS.replace(r#""m""#, r#""r""#);
    let output = teams.apply(raised, "").await;
    assert!(output.success && !output.stderr.contains("lose"), "{output:#?}");
    assert_eq!(teams.config_access(ada, "stage/shop/a").await, "r");
}

#[tokio::test]
async fn each_team_deploys_and_reviews_only_its_groups() {
    let teams = TeamsCluster::with_teams().await;
    for team in ["shop", "pay"] {
        teams.write(&format!("former/prod/{team}/unused"), "x");
    }
    teams.as_admin(&format!("apply -f {}", teams.home.path().join("former").display())).await;
    teams.require_approvals().await;
    let ci = teams.credential("shop.ci.prod").await;
    let job = teams.job("shop");
    let drift_check = format!("{job} --dry-run --exit-code");
    let drift = teams.run(&ci, &drift_check).await;
    assert!(drift.code == Some(1) && drift.stdout.contains("app.yaml"), "{drift:#?}");
    teams.run(&ci, &format!("{job} --emergency now")).await.expect_failure();
    teams.run(&ci, &format!("{} --request-approval", teams.job("pay"))).await.expect_failure();

    let review = async {
        let id =
            wait_until("the rollout", READY_TIMEOUT, async || teams.only_rollout(&teams.bob).await);
        let id = id.await;
        assert_eq!(teams.only_rollout(&teams.eve).await, None);
        let approve = format!("rollout approve {id}");
        for other in [&teams.eve, &teams.ada, &ci] {
            teams.run(other, &approve).await.expect_failure();
        }
        let shown = teams.run(&teams.bob, &format!("rollout show {id}")).await.expect_success();
        assert_contains(&shown, "prod/shop/app.yaml");
        teams.run(&teams.bob, &approve).await.expect_success();
    };
    let deploy = format!("{job} --request-approval --wait");
    let (deployed, ()) = tokio::join!(teams.run(&ci, &deploy), review);
    deployed.expect_success();
    teams.run(&ci, &drift_check).await.expect_success();
    let listed = teams.as_admin("config list -n prod --json").await;
    assert_eq!(listed.matches(r#""unused""#).count(), 1, "{listed}");

    for role in teams.records().await["roles"].as_array().unwrap() {
        let mut permissions = role["permissions"].as_array().unwrap().iter();
        assert!(permissions.all(|it| !it["action"].as_str().unwrap().contains('a')), "{role}");
    }
}

#[tokio::test]
async fn operator_aborts_and_reverts_only_own_rollouts_and_needs_approvals() {
    let teams = TeamsCluster::start().await;
    let sam = teams.auth.add_user("sam", "sandbox:*:*", "r").await;
    let text = TEAMS.replace("[teams.shop]", "[teams.shop]\noperators = ['sam']");
    teams.apply(text, "").await.expect_success();
    let publish = |team: &str, content: &str| {
        format!("config publish prod/{team}/app --file {}", teams.write(content, content))
    };
    for team in ["shop", "pay"] {
        teams.as_admin(&publish(team, "old")).await;
    }
    teams.require_approvals().await;

    for (id, team, reviewer) in [(1, "shop", &teams.bob), (2, "pay", &teams.eve)] {
        teams.as_admin(&format!("{} --request-approval", publish(team, "new"))).await;
        teams.run(reviewer, &format!("rollout approve {id}")).await.expect_success();
        teams.as_admin(&format!("rollout wait {id}")).await;
    }
    teams.run(&teams.ada, "config revert --rollout-id 1").await.expect_failure();
    teams.run(&sam, "config revert --rollout-id 1").await.expect_success();
    teams.run(&sam, "config revert --rollout-id 2").await.expect_failure();
    assert_eq!(teams.as_admin("config get prod/pay/app").await.trim(), "new");

    for team in ["shop", "pay"] {
        teams.as_admin(&format!("{} --request-approval", publish(team, "next"))).await;
    }
    teams.run(&sam, "rollout approve 3").await.expect_failure();
    teams.run(&sam, "rollout abort 3").await.expect_success();
    teams.run(&sam, "rollout abort 4").await.expect_failure();
    teams.as_admin("rollout abort 4").await;

    let own = publish("shop", "own");
    assert_contains(&teams.run(&sam, &own).await.expect_failure(), "--request-approval");
    teams.run(&sam, &format!("{own} --emergency now")).await.expect_failure();
    teams.run(&sam, &format!("{own} --request-approval")).await.expect_success();
    assert_eq!(teams.run(&sam, "config get prod/shop/app").await.expect_success().trim(), "old");
}
