//! `exemptDubbo` allows the writes that Dubbo makes, on every path, and no others.

use futures_util::future::join_all;
use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::caller::{Caller, GROUP, assert_error, ok};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Cluster, GrpcClient, Key, Options, TestResponse};
use crate::raft::upgrade::fixture::{cluster_options, prepare_stopped_cluster};

const GUIDE: &str = include_str!("../../../docs/guides/policies.md");
const RECORDED: &str = include_str!("../../fixtures/dubbo/published.txt");
pub(super) const EXEMPTING: &str = r#"{"rules": [{"approvals": 1}], "exemptDubbo": true}"#;
pub(super) const MAPPING: &str = "mapping/com.acme.Orders";
const METADATA: &str = "7/shop";
const SHOP: &str = r#"{"app":"shop","revision":"7","services":{}}"#;
const FREEZE: [&str; 5] = ["namespace", "freeze", "public", "--for", "1d"];

/// Returns the names and contents that real applications have published.
pub(crate) fn recorded() -> impl Iterator<Item = (&'static str, &'static str)> {
    RECORDED.lines().filter(|it| !it.starts_with('#')).map(|it| it.split_once(' ').unwrap())
}

fn key(name: &str) -> Key {
    let (group, data_id) = name.split_once('/').unwrap();
    Key { group: group.to_owned(), data_id: data_id.to_owned() }
}

fn publish(name: &str, content: &str) -> Value {
    let Key { group, data_id } = key(name);
    json!({"publish": {"group": group, "dataId": data_id, "content": content}})
}

fn remove(name: &str) -> Value {
    let Key { group, data_id } = key(name);
    json!({"remove": {"group": group, "dataId": data_id}})
}

pub(super) async fn write(caller: &Caller, name: &str, content: &str) -> TestResponse {
    caller.post("changes", &json!({"changes": [publish(name, content)]})).await
}

async fn read(caller: &Caller, name: &str) -> Option<String> {
    let Key { group, data_id } = key(name);
    caller.read(&group, &data_id).await
}

async fn start(nodes: usize) -> (Cluster, Caller) {
    let options = Options::default().stable_leader().long_write_deadline();
    let mut cluster = Cluster::prepare(nodes, &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
    let caller = Caller::new(cluster.client(0), "public");
    (cluster, caller)
}

/// Asserts that the policy blocks exactly the last of the changes, in the plan and in the write.
async fn assert_blocked(caller: &Caller, changes: &[Value]) {
    let dry_run = json!({"changes": changes, "dryRun": true});
    let refusals = ok(&caller.post("changes?plan=true", &dry_run).await)["plan"]["refusals"].take();
    assert_eq!(refusals.as_array().unwrap().len(), 1, "{changes:?}: {refusals}");
    assert_eq!(refusals[0]["change"], changes.len(), "{refusals}");
    let response = caller.post("changes", &json!({"changes": changes})).await;
    assert_error(&response, 409, "approval_required", "need 1 approval");
}

#[tokio::test]
async fn example_policy_admits_recorded_data_on_every_path() {
    let (cluster, caller) = start(1).await;
    let (_, rest) = GUIDE.split_once("```json\n").unwrap();
    ok(&caller.publish_policy(rest.split_once("```").unwrap().0).await);
    let frozen = caller.cli(&FREEZE, "").await.expect_success();
    assert!(frozen.contains("not frozen: the mappings and metadata that Dubbo"), "{frozen}");
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for (name, content) in recorded() {
        let dry_run = json!({"changes": [publish(name, content)], "dryRun": true});
        let plan = ok(&caller.post("changes?plan=true", &dry_run).await)["plan"].take();
        assert_eq!((&plan["refusals"], &plan["policy"]), (&json!([]), &Value::Null), "{name}");
        assert!(grpc.publish(&key(name), content).await.unwrap().is_success(), "{name}");
        caller.client.publish(&key(name), content).await.acknowledged();
        ok(&write(&caller, name, content).await);
        assert!(!grpc.publish(&key(name), "a: 1").await.unwrap().is_success(), "{name}");
        assert_eq!(caller.client.try_publish(&key(name), "a: 1").await.unwrap().status, 409);
        assert_eq!(read(&caller, name).await.as_deref(), Some(content));

        let Key { group, data_id } = key(name);
        let request = json!({"group": group, "dataId": data_id});
        let removed = grpc.request("ConfigRemoveRequest", &request).await.unwrap();
        assert_eq!(removed.is_success(), group != "mapping", "{name}");
        assert_eq!(read(&caller, name).await.is_some(), group == "mapping", "{name}");
    }
    for name in ["dubbo/shop.tag-router", "dubbo/dubbo.properties", "new-team/app.yaml"] {
        assert_error(&write(&caller, name, "shop").await, 409, "frozen", "is frozen until");
    }
}

#[tokio::test]
async fn writes_that_dubbo_would_not_make_stay_protected() {
    let (_cluster, caller) = start(1).await;
    let by_hand = "8/shop";
    let with_gray = "9/shop";
    for (name, content) in [(MAPPING, "shop,cart"), (METADATA, SHOP), (by_hand, "a: 1")] {
        ok(&write(&caller, name, content).await);
    }
    ok(&write(&caller, with_gray, &SHOP.replace('7', "9")).await);
    let gray = ["config", "gray", "start", with_gray, "--tag", "blue"];
    caller.cli(&gray, "a: 1").await.expect_success();
    ok(&caller.publish_policy(EXEMPTING).await);

    for change in [
        publish("G/kafka:consumer:orders.yaml", "threads: 8"),
        publish("mapping/routes.yaml", "shop"),
        publish(MAPPING, "shop,pay"),
        remove(MAPPING),
        publish(METADATA, &SHOP.replace("services", "spring")),
        publish(METADATA, &SHOP.replace("shop", "cart")),
        publish(by_hand, &SHOP.replace('7', "8")),
        remove(by_hand),
        remove(with_gray),
    ] {
        assert_blocked(&caller, &[change]).await;
    }
    let gray_publish = caller.config_path("mapping", "com.acme.Orders") + "&tag=a";
    let response =
        caller.send("POST", &format!("{gray_publish}&content=shop,cart,pay"), &Value::Null).await;
    assert_error(&response, 409, "approval_required", "gray release");

    let exempt = [publish(MAPPING, "shop,cart,pay"), remove(METADATA)];
    assert_blocked(&caller, &[&exempt[..], &[publish("G/app", "new")]].concat()).await;
    assert_eq!(read(&caller, MAPPING).await.unwrap(), "shop,cart");
    ok(&caller.post("changes", &json!({"changes": exempt})).await);
    assert_eq!(read(&caller, MAPPING).await.unwrap(), "shop,cart,pay");
    assert_eq!(read(&caller, METADATA).await, None);
}

#[tokio::test]
async fn existing_policy_does_not_loosen() {
    let auth = AuthCluster::start(1).await;
    let admin = Caller::new(auth.cluster.client(0), "public").with_token(auth.token("nacos"));
    ok(&write(&admin, MAPPING, "shop").await);
    ok(&admin.publish_policy(r#"{"rules": [{"approvals": 1, "freeze": true}]}"#).await);
    assert_blocked(&admin, &[publish(METADATA, SHOP)]).await;
    let frozen = admin.cli(&FREEZE, "").await.expect_success();
    assert!(!frozen.contains("Dubbo"), "{frozen}");
    assert_error(&write(&admin, METADATA, SHOP).await, 409, "frozen", "is frozen until");

    let stored = read(&admin, "QUORATE/policy.json").await.unwrap();
    let loosened = stored.replacen('{', r#"{"exemptDubbo": true,"#, 1);
    assert_error(&admin.publish_policy(&loosened).await, 409, "approval_required", "1 approval");
    let changes = [publish("QUORATE/policy.json", &loosened)];
    let mut request = json!({"changes": changes, "emergency": "INC-1"});
    assert_error(&admin.post("changes", &request).await, 409, "frozen", "would end a freeze");
    request["endFreeze"] = true.into();
    ok(&admin.post("changes", &request).await);

    let reader = admin.new_user(&auth, "reader", "r").await;
    assert_eq!(write(&reader, METADATA, SHOP).await.status, 403);
    ok(&write(&admin.new_user(&auth, "provider", "rw").await, METADATA, SHOP).await);
}

#[tokio::test]
async fn generated_freeze_exempts_dubbo_from_level_12() {
    let home = tempfile::tempdir().unwrap();
    let options = cluster_options(&home).stable_leader().switch("--hold-feature-level");
    let mut cluster = prepare_stopped_cluster("level-11", &options).await;
    cluster.start_all();
    cluster.wait_ready().await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    let caller = |id| Caller::new(auth.cluster.client(0), id).with_token(auth.token("nacos"));
    let freeze_and_publish = async |caller: &Caller| {
        let request = json!({"namespace": caller.namespace, "durationMs": 3_600_000});
        assert_eq!(ok(&caller.post("freezes", &request).await)["createdPolicy"], true);
        assert_error(&caller.publish("app", "new").await, 409, "frozen", "is frozen until");
        caller.post("changes", &json!({"changes": caller.changes("7", "shop", SHOP)})).await
    };
    let held = caller("held");
    for policy in [EXEMPTING.to_owned(), EXEMPTING.replace("true", "false")] {
        let error = "exemptDubbo: needs feature level 12";
        assert_error(&held.publish_policy(&policy).await, 400, "invalid_content", error);
        let draft = json!({"namespace": "held", "content": policy});
        assert_eq!(ok(&held.post("policy/check", &draft).await)["error"]["field"], "exemptDubbo");
    }
    assert_error(&freeze_and_publish(&held).await, 409, "frozen", "is frozen until");
    assert!(!held.read("QUORATE", "policy.json").await.unwrap().contains("exemptDubbo"));

    admin_ok(&auth.cluster, &["cluster", "finish-upgrade"]).await;
    let upgraded = caller("upgraded");
    ok(&freeze_and_publish(&upgraded).await);
    assert_eq!(upgraded.read(GROUP, "app").await, None);
}

/// Adds an application to the mapping as Dubbo does, and publishes its own service definition.
async fn start_provider(cluster: &Cluster, index: usize) {
    let at = index % 3;
    let caller = Caller::new(cluster.client(at), "public");
    let mut grpc = GrpcClient::set_up(cluster.nodes()[at].grpc()).await.unwrap();
    let parameters = json!({"interface": "a.B", "side": "provider", "pid": index.to_string()});
    let definition = json!({"parameters": parameters}).to_string();
    let response = grpc.publish(&key("dubbo/a.B:::provider"), &definition).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    loop {
        let old = read(&caller, MAPPING).await.unwrap();
        let request = json!({
            "group": "mapping",
            "dataId": "com.acme.Orders",
            "content": format!("{old},app-{index}"),
            "casMd5": Md5::compute(old.as_bytes()).to_string(),
        });
        let response = grpc.request("ConfigPublishRequest", &request).await.unwrap();
        if response.is_success() {
            return;
        }
        assert!(response.body.to_string().contains("Cas publish fail"), "{response:?}");
    }
}

#[tokio::test]
async fn concurrent_providers_all_succeed() {
    const PROVIDERS: usize = 12;
    let (cluster, caller) = start(3).await;
    ok(&caller.publish_policy(EXEMPTING).await);
    ok(&write(&caller, MAPPING, "first").await);
    join_all((0..PROVIDERS).map(|index| start_provider(&cluster, index))).await;
    let mapping = read(&caller, MAPPING).await.unwrap();
    assert_eq!(mapping.split(',').count(), PROVIDERS + 1, "{mapping}");

    let mut outdated = publish(MAPPING, "first,late");
    outdated["publish"]["expectedMd5"] = Md5::compute(b"first").to_string().into();
    let response = caller.post("changes", &json!({"changes": [outdated]})).await;
    assert_error(&response, 409, "conflict", "");
    assert_eq!(read(&caller, MAPPING).await.unwrap(), mapping);
}
