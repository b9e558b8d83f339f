//! The limits on the number of rollouts and on the number of their changes.

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::fixture::{
    ROLLOUTS, act, body, config, create, get, now_ms, post, request, slow_strategy,
    start_standalone, wait_for, wait_for_state,
};
use crate::harness::{Client, Key, wait_until_eq};

#[tokio::test]
async fn staged_rollouts_are_limited_in_keys_and_number() {
    let cluster = start_standalone("100ms").await;
    let client = cluster.client(0);
    let names: Vec<_> = (0..21).map(|number| format!("staged-{number}")).collect();
    let keys = join_all(names.iter().map(|name| config(client, name))).await;
    let staged = slow_strategy(json!({"count": 1}));
    check_max_changes(client, &keys, staged.clone()).await;
    let new: Vec<_> = (0..1001).map(|number| Key::new(number.to_string())).collect();
    check_max_changes(client, &new, json!({})).await;

    let mut ids = Vec::new();
    for key in &keys {
        ids.push(create(client, &request(&[key], staged.clone())).await);
    }
    wait_for(client, ids[20], |it| it["waiting"]["code"] == "capacity").await;
    // A rollout without steps needs no slot. It is checked after the waiting one, whose ID is lower.
    let unstaged = create(client, &request(&[&new[0]], json!({}))).await;
    wait_for_state(client, unstaged, "completed").await;
    let active = get(client, "?state=running,paused").await;
    assert_eq!(active["rollouts"].as_array().unwrap().len(), 20);
    let publish = "/nacos/v1/cs/configs?tenant=other&group=G&dataId=staged-0&content=v1";
    assert_eq!(client.call("POST", publish).await.unwrap().status, 200);
    let mut elsewhere = request(&[&keys[0]], staged);
    elsewhere["changes"][0]["publish"]["namespace"] = "other".into();
    wait_for(client, create(client, &elsewhere).await, |it| it["step"] == 1).await;
    assert_eq!(get(client, &format!("/{}", ids[20])).await["state"], "pending");
    act(client, ids[0], "abort").await;
    wait_for(client, ids[20], |it| it["state"] == "running" || it["state"] == "paused").await;
}

/// Checks that `keys` is exactly one more than a rollout with the fields of `extra` can change.
async fn check_max_changes(client: &Client, keys: &[Key], mut extra: Value) {
    extra["dryRun"] = true.into();
    let keys: Vec<_> = keys.iter().collect();
    let accepted = post(client, &request(&keys[1..], extra.clone())).await;
    assert_eq!(accepted.status, 200, "{}", accepted.text());
    let rejected = post(client, &request(&keys, extra)).await;
    assert_eq!((rejected.status, &body(&rejected)["field"]), (400, &json!("changes")));
    assert!(rejected.text().contains(&(keys.len() - 1).to_string()), "{}", rejected.text());
}

#[tokio::test]
#[ignore = "long-faults: a thousand rollouts"]
async fn pending_and_ended_rollouts_are_limited_to_one_thousand() {
    let cluster = start_standalone("1s").await;
    let client = cluster.client(0);
    let scheduled = request(&[&Key::new("new")], json!({"notBefore": now_ms() + 3_600_000}));
    for _ in 0..1020 {
        create(client, &scheduled).await;
    }
    let rejected = post(client, &scheduled).await;
    assert_eq!((rejected.status, rejected.header("Quorate-Error")), (429, Some("quota_exceeded")));
    assert!(rejected.text().contains("1000 pending rollouts"), "{}", rejected.text());
    let mut elsewhere = scheduled.clone();
    elsewhere["changes"][0]["publish"]["namespace"] = "other".into();
    elsewhere["dryRun"] = true.into();
    assert_eq!(post(client, &elsewhere).await.status, 200, "another namespace has its reserve");

    act(client, 1, "abort").await;
    assert_eq!(create(client, &scheduled).await, 1021);
    for id in 2..=1001 {
        act(client, id, "abort").await;
    }
    let status = async |id: u64| client.get_path(&format!("{ROLLOUTS}/{id}")).await.unwrap().status;
    wait_until_eq(404, || status(1)).await;
    assert_eq!(status(2).await, 200);
}
