//! A full data quota rejects the team that filled it, and blocks no repair.

use serde_json::{Value, json};

use super::team::Team;
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Options, wait_until_eq};

const FLAG: &str = "--data-quota-bytes";

/// Publishes new configs of falling sizes, until not even the smallest fits. Returns their number.
async fn fill(team: &Team, prefix: &str) -> usize {
    let mut count = 0;
    for size in [100_000, 10_000, 1000, 1] {
        let error = loop {
            match team.publish(count, &format!("{prefix}{count}"), &"x".repeat(size)).await {
                Ok(_) => count += 1,
                Err(error) => break error.to_string(),
            }
        };
        assert!(error.contains("429") && error.contains("data quota exceeded"), "{error}");
    }
    count
}

/// Waits until the alarm of every node contains a text.
async fn wait_for_alarm(auth: &AuthCluster, text: &str) {
    for client in auth.cluster.clients() {
        let path = format!("/quorate/v1/cluster?accessToken={}", auth.token("nacos"));
        wait_until_eq(true, async || client.get_path(&path).await.unwrap().text().contains(text))
            .await;
    }
}

async fn start(nodes: usize) -> (AuthCluster, Team, Team) {
    let options = Options::default().stable_leader().long_write_deadline().with(FLAG, "1MiB");
    let auth = AuthCluster::start_with(nodes, options).await;
    let (shop, pay) = (Team::create(&auth, "shop").await, Team::create(&auth, "pay").await);
    (auth, shop, pay)
}

#[tokio::test]
async fn both_teams_can_repair_and_a_restart_adds_no_reserve() {
    let (mut auth, shop, pay) = start(3).await;
    pay.publish(0, "large", &"x".repeat(700_000)).await.unwrap();
    let mut mistakes = Vec::new();
    for team in [&shop, &pay] {
        team.publish(0, "db", &"x".repeat(50_000)).await.unwrap();
        mistakes.push(team.publish(0, "db", "cut off").await.unwrap());
    }
    fill(&shop, "a").await;
    wait_for_alarm(&auth, r#"rejected for namespace \"shop\":"#).await;
    pay.publish(1, "new", "x").await.unwrap();
    // This rejection reaches all nodes together with the final levels.
    pay.publish(1, "too-large", &"x".repeat(20_000)).await.unwrap_err();
    wait_for_alarm(&auth, r#", namespace \"pay\":"#).await;

    auth.cluster.kill_all();
    (0..2).for_each(|at| auth.cluster.node(at).set_flag(FLAG, "1GiB"));
    // The first majority must include the voter with the low quota. The two others would find the
    // data within their quota, and rightly forget the levels.
    [0, 2].into_iter().for_each(|at| auth.cluster.node(at).start());
    auth.cluster.nodes()[0].wait_ready().await;
    auth.cluster.node(1).start();
    auth.cluster.wait_ready().await;
    let voter = format!(" at {})", auth.cluster.client(2).address());
    wait_for_alarm(&auth, &voter).await;
    shop.nodes.iter().chain(&pay.nodes).for_each(|(client, _)| client.close_idle_connections());
    let error = shop.publish(0, "one-more", "x").await.unwrap_err().to_string();
    assert!(error.contains(&voter), "{error}");

    for (team, mistake) in [&shop, &pay].into_iter().zip(mistakes) {
        team.publish(0, "app", &"corrected ".repeat(1000)).await.unwrap();
        team.publish(0, "app", &"x".repeat(40_000)).await.unwrap_err();
        team.roll_back(0, mistake).await.unwrap();
        team.publish(0, "db", &"x".repeat(50_001)).await.unwrap();
        team.post(0, "rollouts", &json!({"changes": [team.change("app", "x")]})).await.unwrap();
    }
    admin_ok(&auth.cluster, &["namespace", "freeze", "shop", "--for", "1h", "--reason", "leak"])
        .await;
}

#[tokio::test]
async fn locks_tokens_and_pending_rollouts_count_to_their_team() {
    let (auth, shop, pay) = start(1).await;
    fill(&shop, "a").await;
    let later_ms = (std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600) * 1000;
    let add = async |route: &str, team: &Team, n: usize| {
        let name = format!("{}{n:0500}", team.name);
        match route {
            "access" => {
                let token = json!({"addToken": {"name": team.name, "seconds": 3600}});
                team.as_admin("POST", route, &token).await
            }
            "rollouts" => {
                let body = json!({"changes": [team.change("app", "x")], "notBefore": later_ms});
                team.post(0, route, &body).await
            }
            _ => team.post(0, route, &json!({"name": name, "owner": name, "ttlMs": 600_000})).await,
        }
    };
    for route in ["locks/acquire", "access", "rollouts"] {
        let mut count = 0;
        while add(route, &shop, count).await.is_ok() {
            count += 1;
            assert!(count < 100, "{route}");
        }
        assert!(count > 10, "{route}");
        add(route, &pay, 0).await.unwrap();
    }
    let conflict = add("locks/acquire", &pay, 0).await.unwrap_err().to_string();
    assert!(conflict.contains(&format!("\"pay{:0500}\"", 0)), "{conflict}");
    wait_for_alarm(&auth, r#"user \"shop\""#).await;
}

#[tokio::test]
async fn namespace_size_is_shown_to_readers_of_all_its_configs() {
    let (auth, shop, _) = start(1).await;
    shop.publish(0, "large", &"x".repeat(100 << 10)).await.unwrap();
    let table = admin_ok(&auth.cluster, &["namespace", "list"]).await;
    assert!(table.lines().any(|it| it.starts_with("shop") && it.contains(" 101KiB")), "{table}");
    for (user, namespace, is_shown) in [("dev", "dev", true), ("one", "prod", false)] {
        let (_, text) = auth.request_as(user, "GET", "/quorate/v1/counts").await;
        let counts: Value = serde_json::from_str(&text).unwrap();
        let row = counts["namespaces"].as_array().unwrap().iter().find(|it| it["id"] == namespace);
        assert_eq!(row.unwrap()["bytes"].is_u64(), is_shown, "{text}");
        assert!(!text.contains("shop"), "{text}");
    }
}
