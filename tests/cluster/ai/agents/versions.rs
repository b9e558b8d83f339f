//! Releases, deletions and the stored layout of agent versions.

use std::collections::BTreeSet;
use std::time::Instant;

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::fixture::{
    A2A, AgentAdmin, AgentConnection, assert_grpc_error, assert_http_error, card, column, data,
    with,
};
use crate::harness::{Cluster, Options};

#[tokio::test]
async fn concurrent_agent_releases_keep_every_version() {
    let cluster =
        Cluster::start_with(3, &Options::default().stable_leader().long_write_deadline()).await;
    let admins = [0, 1, 2].map(|node| AgentAdmin::new(&cluster, node));
    let first = card("created", "1");
    let responses = join_all(admins.iter().map(|admin| admin.create(&first))).await;
    let mut statuses: Vec<_> = responses.iter().map(|it| it.status).collect();
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 409, 409]);

    let versions: BTreeSet<_> = (0..18).map(|number| format!("1.{number}")).collect();
    let release = async |(number, version): (usize, &String)| {
        let mut replica = AgentConnection::open(&cluster, number % 3).await;
        let (card, is_latest, sent_at) = (card("busy", version), number % 2 == 0, Instant::now());
        let response = replica.try_release(&card, is_latest).await;
        // The releases commit one at a time. On a busy machine, the last ones may reach the write
        // deadline, but the server must not give up earlier.
        if !response.is_success() {
            assert!(response.text.contains("nothing was written"), "{response:?}");
            assert!(sent_at.elapsed().as_secs() >= 9, "{response:?}");
            replica.release(&card, is_latest).await;
        }
    };
    join_all(versions.iter().enumerate().map(release)).await;
    let listed = admins[0].versions("busy").await;
    assert_eq!(BTreeSet::from_iter(column(&listed, "version")), versions);
    assert_eq!(listed.as_array().unwrap().iter().filter(|it| it["latest"] == true).count(), 1);
    for version in &versions {
        assert_eq!(data(&admins[0].get("busy", version).await)["version"], **version);
    }

    // Two agents race for one data ID, `x-y-z`.
    let cards = [card("x-y", "z"), card("x", "y-z")];
    let (left, right) = tokio::join!(admins[1].create(&cards[0]), admins[2].create(&cards[1]));
    assert_eq!(BTreeSet::from([left.status, right.status]), BTreeSet::from([200, 409]));

    // A subscriber on another node sees only a release that becomes the latest.
    let mut publisher = AgentConnection::open(&cluster, 0).await;
    let mut subscriber = AgentConnection::open(&cluster, 1).await;
    cluster.wait_converged().await;
    let before = subscriber.latest("created").await;
    assert_eq!(before["latestVersion"], true);
    publisher.release(&card("created", "2"), false).await;
    cluster.wait_converged().await;
    assert_eq!(subscriber.latest("created").await, before);
    publisher.release(&card("created", "3"), true).await;
    cluster.wait_converged().await;
    let after = subscriber.latest("created").await;
    assert_eq!((&after["version"], &after["latestVersion"]), (&json!("3"), &json!(true)));
}

#[tokio::test]
async fn agent_versions_are_stored_in_nacos_layout() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    let admin = AgentAdmin::new(&cluster, 0);
    let mut grpc = AgentConnection::open(&cluster, 0).await;
    check_layout(&admin).await;
    check_updates(&admin, &mut grpc).await;
    check_deletions(&admin).await;
    check_direct_writes(&admin, &mut grpc).await;
    check_lists(&admin).await;
}

async fn stored(admin: &AgentAdmin, group: &str, data_id: &str) -> Value {
    let config = admin.config(group, data_id).await.expect("a config");
    serde_json::from_str(config["content"].as_str().unwrap()).unwrap()
}

async fn check_layout(admin: &AgentAdmin) {
    let skill = json!({"id": "s", "name": "规划", "description": "d", "tags": [], "x-cost": 1.5});
    let extras = json!({"skills": [skill], "x-team": {"on-call": null}});
    assert_eq!(data(&admin.create(&with(card("Bot 1", "1.0"), &extras)).await), "ok");
    assert_http_error(&admin.create(&card("Bot 1", "9")).await, 409, 20005, "already exists");
    for (group, data_id) in
        [("agent", "____:Bot_032_049"), ("agent-version", "____:Bot_032_049-1.0")]
    {
        let config = admin.config(group, data_id).await.expect("a config");
        let tags = format!("nacos.internal.config={group}");
        assert_eq!(
            [&config["type"], &config["appName"], &config["configTags"]],
            ["json", "Bot 1", tags.as_str()]
        );
        let document = stored(admin, group, data_id).await;
        assert_eq!([&document["name"], &document["registrationType"]], ["Bot 1", "URL"]);
        assert_eq!(document["skills"], extras["skills"]);
    }
    let index = stored(admin, "agent", "____:Bot_032_049").await;
    assert_eq!(index["latestPublishedVersion"], "1.0");
    let detail = &index["versionDetails"][0];
    let created = detail["createdAt"].as_str().unwrap();
    assert!(created.len() == 20 && created.ends_with('Z'), "{created}");
    assert_eq!(
        *detail,
        json!({"version": "1.0", "createdAt": created, "updatedAt": created, "latest": true})
    );
    // The Python maintainer SDK sends `None` for a parameter that is not set.
    let unset = [("agentName", "Bot 1"), ("version", "None"), ("registrationType", "None")];
    let read = data(&admin.send("GET", "/v3/console/ai/a2a", &unset).await);
    assert_eq!(read["x-team"], extras["x-team"]);
    let elsewhere = [("agentName", "Bot 1"), ("namespaceId", "other")];
    assert_http_error(&admin.send("GET", A2A, &elsewhere).await, 404, 50100, "\"other\"");
}

async fn check_updates(admin: &AgentAdmin, grpc: &mut AgentConnection) {
    assert_http_error(&admin.update(&card("a", "1"), &[]).await, 404, 50100, "not found");
    grpc.release(&card("a", "1"), false).await;
    data(&admin.update(&card("a", "2"), &[("setAsLatest", "True")]).await);
    data(&admin.update(&card("a", "3"), &[("setAsLatest", "False")]).await);
    let staged = data(&admin.get("a", "3").await);
    assert_eq!(staged.get("latestVersion"), None);
    assert_eq!(staged["registrationType"], "SERVICE");
    assert_eq!(stored(admin, "agent", "a").await["description"], "a at 2");

    // A replica that starts again changes neither the card nor the latest version.
    let revision = admin.get("a", "").await.revision();
    let edited = with(card("a", "1"), &json!({"description": "edited"}));
    grpc.release(&edited, true).await;
    assert_eq!(admin.get("a", "").await.revision(), revision);

    let response = admin.update(&edited, &[("overwrite", "false")]).await;
    assert_http_error(&response, 409, 20005, "version \"1\" of agent \"a\" already exists");
    data(&admin.update(&edited, &[]).await);
    assert_eq!(data(&admin.get("a", "1").await)["description"], "edited");
    assert_eq!(grpc.latest("a").await["version"], "2");
    assert_http_error(&admin.get("a", "4").await, 404, 50101, "version \"4\"");
    assert_grpc_error(&grpc.query("a", &json!({"version": "4"})).await, 404, "version \"4\"");
    assert_grpc_error(&grpc.query("absent", &json!({})).await, 404, "agent \"absent\"");
}

async fn check_deletions(admin: &AgentAdmin) {
    assert_http_error(&admin.delete("a", "None").await, 400, 20002, "send an empty one");
    for (name, version) in [("absent", ""), ("a", "4"), ("a", "2")] {
        assert_eq!(data(&admin.delete(name, version).await), "ok");
    }
    assert_eq!(column(&admin.versions("a").await, "version"), ["1", "3"]);
    assert_eq!(admin.config("agent-version", "a-2").await, None);
    let index = stored(admin, "agent", "a").await;
    assert_eq!([&index["latestPublishedVersion"], &index["description"]], ["3", "a at 3"]);
    assert_eq!(data(&admin.get("a", "").await)["latestVersion"], true);

    data(&admin.create(&card("single", "1")).await);
    data(&admin.delete("single", "1").await);
    data(&admin.delete("a", "").await);
    for (group, data_ids) in [("agent", ["a", "single"]), ("agent-version", ["a-1", "a-3"])] {
        for data_id in data_ids {
            assert_eq!(admin.config(group, data_id).await, None, "{group}/{data_id}");
        }
    }
}

/// Writes what Nacos 3.1 stores: a card without A2A 1.0 fields, and an index that has no latest
/// version because that one was deleted.
async fn check_direct_writes(admin: &AgentAdmin, grpc: &mut AgentConnection) {
    let index = json!({"name": "direct", "x-owner": "ops", "versionDetails":
        [{"version": "1", "latest": false, "x-note": "kept"}]});
    admin.write_config("agent", "direct", &index.to_string()).await;
    assert_grpc_error(&grpc.query("direct", &json!({})).await, 404, "version \"1\"");
    admin.write_config("agent-version", "direct-1", "{").await;
    assert_grpc_error(&grpc.query("direct", &json!({})).await, 500, "direct-1");
    admin.write_config("agent-version", "direct-1", &card("direct", "1").to_string()).await;
    let read = grpc.latest("direct").await;
    assert_eq!(read["supportedInterfaces"][0]["protocolBinding"], "JSONRPC");
    assert_eq!(read["latestVersion"], true);
    grpc.release(&card("direct", "2"), false).await;
    let index = stored(admin, "agent", "direct").await;
    assert_eq!([&index["x-owner"], &index["versionDetails"][0]["x-note"]], ["ops", "kept"]);
    assert_eq!(index["latestPublishedVersion"], "1");
}

async fn check_lists(admin: &AgentAdmin) {
    admin.write_config("agent", "unrelated.yaml", "port: 80").await;
    data(&admin.create(&card("Bot 2", "1")).await);
    for (parameters, expected) in [
        (&[][..], &["Bot 1", "Bot 2", "direct"][..]),
        (&[("agentName", "Bot")], &[]),
        (&[("agentName", "Bot 2"), ("search", "accurate")], &["Bot 2"]),
        (&[("agentName", "t 1"), ("search", "blur")], &["Bot 1"]),
        (&[("agentName", "032"), ("search", "blur")], &[]),
        (&[("agentName", "unrelated.yaml")], &[]),
        (&[("namespaceId", "other")], &[]),
    ] {
        let page = admin.list(parameters).await;
        assert_eq!(column(&page["pageItems"], "name"), expected, "{parameters:?}");
    }
    let page = admin.list(&[("pageNo", "2"), ("pageSize", "2")]).await;
    assert_eq!([&page["totalCount"], &page["pageNumber"], &page["pagesAvailable"]], [3, 2, 2]);
    assert_eq!(page["pageItems"][0]["capabilities"], json!({}));
}
