//! Point-in-time restore through the HTTP API and the CLI.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::auth::fixture::AuthCluster;
use crate::harness::{
    Client, Cluster, CommandOutput, Key, ListenEntry, Options, quorate, wait_until_eq,
};

async fn post(client: &Client, route: &str, body: &Value) -> (u16, Value) {
    let response =
        client.post_json(&format!("/quorate/v1/{route}"), &body.to_string()).await.unwrap();
    (response.status, serde_json::from_str(response.text()).unwrap())
}

async fn get(client: &Client, route: &str) -> Value {
    let path = format!("/quorate/v1/{route}&consistency=linearizable");
    serde_json::from_str(client.get_path(&path).await.unwrap().text()).unwrap()
}

/// Makes changes atomically and returns their revision.
async fn change(client: &Client, changes: impl IntoIterator<Item = Value>) -> u64 {
    let changes: Vec<_> = changes.into_iter().collect();
    let (status, result) = post(client, "changes", &json!({"changes": changes})).await;
    assert_eq!(status, 200, "{result}");
    result["revision"].as_u64().unwrap()
}

fn publish(namespace: &str, data_id: &str, content: &str) -> Value {
    json!({"publish": {"namespace": namespace, "group": "G", "dataId": data_id, "content": content}})
}

fn remove(namespace: &str, data_id: &str) -> Value {
    json!({"remove": {"namespace": namespace, "group": "G", "dataId": data_id}})
}

/// Returns the request that applies a whole plan.
fn batch(plan: &Value) -> Value {
    let part = |row: &Value| {
        let fields = ["namespace", "group", "dataId", "expectedRevision"];
        fields.into_iter().map(|name| (name, row[name].clone())).collect::<Value>()
    };
    let changes: Value = plan["changes"].as_array().unwrap().iter().map(part).collect();
    json!({"revision": plan["revision"], "changes": changes})
}

async fn cli(client: &Client, line: &str) -> CommandOutput {
    let server = format!("http://{}", client.address());
    quorate(&[line.split(' ').collect(), vec!["--server", &server]].concat()).await
}

async fn content(client: &Client, name: &str) -> String {
    cli(client, &format!("config get {name}")).await.expect_success()
}

async fn start(count: usize) -> Cluster {
    let cluster = Cluster::start_with(count, &Options::default().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    cluster
}

#[tokio::test]
async fn deleted_namespace_is_restored_under_one_revision() {
    let cluster = start(3).await;
    let [first, second, third] = [0, 1, 2].map(|at| cluster.client(at));
    let names: Vec<_> = (0..500).map(|number| format!("c{number}")).collect();
    change(first, [publish("other", "c0", "before")]).await;
    let target = change(first, names.iter().map(|name| publish("", name, name))).await;
    let other = change(first, [publish("other", "c0", "after")]).await;
    change(first, names.iter().map(|name| remove("", name))).await;
    let request = json!({"namespace": "public", "revision": target});

    let (_, outdated) = post(second, "restore/plan", &request).await;
    change(first, [publish("", "c1", "concurrent")]).await;
    let (status, error) = post(third, "restore", &batch(&outdated)).await;
    assert_eq!((status, &error["change"]), (409, &json!(2)), "{error}");
    assert_eq!(get(first, "configs?namespace=").await["total"], 1);

    let (_, plan) = post(second, "restore/plan", &request).await;
    assert_eq!((&plan["unknown"], &plan["isComplete"]), (&json!([]), &json!(true)));
    let key = Key::new("c7");
    let mut polls = JoinSet::new();
    polls.spawn(second.poll(&[ListenEntry::absent(&key)], Duration::from_secs(60)));
    wait_until_eq(1, || second.held_polls()).await;
    let (status, result) = post(third, "restore", &batch(&plan)).await;
    assert_eq!((status, &result["changes"]), (200, &json!(500)), "{result}");
    assert_eq!(polls.join_next().await.unwrap().unwrap().unwrap().text(), key.change_line());
    assert_eq!(second.read(&key).await.as_deref(), Some("c7"));
    let rows = get(first, "configs?namespace=&limit=1000").await["configs"].take();
    let rows = rows.as_array().unwrap();
    assert!(rows.len() == 500 && rows.iter().all(|row| row["revision"] == result["revision"]));
    assert_eq!(get(first, "configs?namespace=other").await["configs"][0]["revision"], other);
    assert_eq!(get(first, "history?limit=1").await["records"][0]["cause"], "restore");
    let (_, again) = post(second, "restore/plan", &request).await;
    assert_eq!((&again["changes"], &again["unchanged"]), (&json!([]), &json!(500)));

    // A restore is an ordinary change, so it can be undone.
    let (status, _) =
        post(first, "changes/rollback", &json!({"revision": result["revision"]})).await;
    assert_eq!((status, first.read(&Key::new("c1")).await.as_deref()), (200, Some("concurrent")));
    cluster.wait_converged().await;
}

#[tokio::test]
async fn trimmed_config_is_unknown_online_and_restored_from_backup() {
    let cluster = start(1).await;
    let client = cluster.client(0);
    let mut first = publish("", "busy", "wanted");
    first["publish"]["encryptedDataKey"] = "k1".into();
    first["publish"]["schema"] = "s1".into();
    let others = ["quiet", "same"].map(|name| publish("", name, "wanted"));
    let target = change(client, others.into_iter().chain([first])).await;
    change(client, [publish("", "busy", "just before the backup")]).await;
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("backup").display().to_string();
    cli(client, &format!("backup --out {backup}")).await.expect_success();
    for number in 0..149 {
        change(client, [publish("", "busy", &number.to_string())]).await;
    }
    let later = [("quiet", "later"), ("same", "wanted"), ("new", "later")];
    change(client, later.map(|(name, content)| publish("", name, content))).await;

    let restore = format!("config restore -n public --to {target}");
    let output = cli(client, &restore).await;
    assert!(output.stdout.contains("? public/G/busy is unknown"), "{output:#?}");
    assert!(output.expect_failure().contains("--skip-unknown"));
    assert_eq!(content(client, "G/quiet").await, "later");
    let text = cli(client, &format!("{restore} --skip-unknown")).await.expect_success();
    assert!(text.contains("-later") && text.contains("made 1 change at"), "{text}");
    assert_eq!(
        [content(client, "G/quiet").await, content(client, "G/busy").await],
        ["wanted", "148"]
    );

    let from_backup = format!("{restore} --from {backup} --prune");
    let text = cli(client, &format!("{from_backup} --dry-run")).await.expect_success();
    assert!(text.contains("~ public/G/busy (content, schema, encryptedDataKey)"), "{text}");
    assert!(text.contains("- public/G/new") && text.contains("2 changes would"), "{text}");
    cli(client, &from_backup).await.expect_success();
    let busy = cli(client, "config get G/busy --json").await.expect_success();
    let busy: Value = serde_json::from_str(&busy).unwrap();
    assert_eq!(
        [&busy["content"], &busy["schema"], &busy["encryptedDataKey"]],
        ["wanted", "s1", "k1"]
    );
    assert!(cli(client, &from_backup).await.expect_success().ends_with("no changes\n"));

    let directory = format!("config restore -n public --from {}", home.path().display());
    assert!(cli(client, &directory).await.expect_failure().contains("add --to"));
    let late = format!("config restore -n public --from {backup} --to 2099-01-01T00:00Z");
    assert!(cli(client, &late).await.expect_failure().contains("Use a later backup"));
    cli(client, &format!("config restore --all --from {backup}")).await.expect_success();
    assert_eq!(content(client, "G/busy").await, "just before the backup");
}

#[tokio::test]
async fn cli_restores_to_time_in_batches_and_respects_scope() {
    let cluster = start(1).await;
    let client = cluster.client(0);
    let mut rules = publish("a", "notes", "old");
    rules["publish"]["group"] = "QUORATE".into();
    change(client, (0..1000).map(|number| publish("a", &number.to_string(), "old"))).await;
    change(client, [publish("b", "x", "old"), rules.clone()]).await;
    let time = get(client, "history?limit=1").await["records"][0]["time"].as_i64().unwrap();
    let now = || async {
        std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() > time.unsigned_abs().into()
    };
    wait_until_eq(true, now).await;
    rules["publish"]["content"] = "new".into();
    change(client, (0..1000).map(|number| remove("a", &number.to_string()))).await;
    change(client, [publish("b", "x", "new"), publish("b", "created", "new"), rules]).await;
    let time = chrono::DateTime::from_timestamp_millis(time).unwrap().format("%FT%T%.3f");

    for (arguments, error) in [
        (format!("--all --to {time}"), "no time zone"),
        (format!("--to {time}Z"), "or pass --all"),
        ("--all --to 2099-01-01T00:00Z".to_owned(), "the cluster's time is only"),
        ("--all --to 2001-01-01T00:00Z".to_owned(), "the history starts at"),
        ("--all --to 99999999".to_owned(), "does not exist"),
    ] {
        let stderr = cli(client, &format!("config restore {arguments}")).await.expect_failure();
        assert!(stderr.contains(error), "{arguments}: {stderr}");
    }
    let output = cli(client, &format!("config restore --all --to {time}Z --json")).await;
    let output: Value = serde_json::from_str(&output.expect_success()).unwrap();
    assert_eq!([&output["results"][0]["changes"], &output["results"][1]["changes"]], [1000, 1]);
    assert_eq!(output["plan"]["createdLater"][0]["dataId"], "created");
    for (name, expected) in [("a/G/999", "old"), ("b/G/x", "old"), ("a/QUORATE/notes", "new")] {
        assert_eq!(content(client, name).await, expected, "{name}");
    }
    cli(client, &format!("config restore -n a -g QUORATE --to {time}Z")).await.expect_success();
    assert_eq!(content(client, "a/QUORATE/notes").await, "old");

    for (route, body, error) in [
        ("restore/plan", json!({"namespace": "a", "revision": 1, "purge": true}), "purge"),
        ("restore/plan", json!({"revision": 1}), "namespace and all"),
        ("restore/plan", json!({"all": true, "revision": 1, "time": 1}), "revision and time"),
        ("restore", json!({"revision": 1, "changes": []}), "between 1 and 1000"),
        (
            "restore",
            json!({"revision": 1, "changes": [{"group": "G", "dataId": "x"}]}),
            "expectedRevision",
        ),
    ] {
        let (status, response) = post(client, route, &body).await;
        assert!(status == 400 && response.to_string().contains(error), "{body}: {response}");
    }
}

#[tokio::test]
async fn restore_respects_permissions_and_policies() {
    let auth = AuthCluster::start(1).await;
    let post = async |user: &str, route: &str, body: Value| {
        let (path, headers) = (format!("/quorate/v1/{route}"), [("accessToken", auth.token(user))]);
        let response =
            auth.cluster.client(0).post_form(&path, &headers, &body.to_string()).await.unwrap();
        (response.status, serde_json::from_str::<Value>(response.text()).unwrap())
    };
    let (_, first) = post("dev", "changes", json!({"changes": [publish("dev", "x", "old")]})).await;
    let mut policy = publish("dev", "policy.json", r#"{"rules": [{"approvals": 1}]}"#);
    policy["publish"]["group"] = "QUORATE".into();
    for changes in
        [json!([publish("dev", "x", "new"), publish("prod", "x", "new")]), json!([policy])]
    {
        assert_eq!(post("nacos", "changes", json!({"changes": changes})).await.0, 200);
    }
    let all = json!({"all": true, "revision": first["revision"], "prune": true});
    let (_, narrow) = post("one", "restore/plan", all.clone()).await;
    assert_eq!((&narrow["changes"], &narrow["omitsUnreadable"]), (&json!([]), &json!(true)));
    let (_, whole) = post("nacos", "restore/plan", all.clone()).await;
    assert_eq!(post("dev", "restore", batch(&whole)).await.0, 403);

    let request = batch(&post("dev", "restore/plan", all).await.1);
    let with = |field: &str, value: Value| {
        let mut request = request.clone();
        request[field] = value;
        request
    };
    let (status, error) = post("dev", "restore", request.clone()).await;
    assert!(status == 409 && error.to_string().contains("approval"), "{status} {error}");
    let (status, result) = post("dev", "restore", with("requestApproval", true.into())).await;
    assert_eq!(status, 200, "{result}");
    let (_, rollout) =
        auth.request_as("dev", "GET", &format!("/quorate/v1/rollouts/{}", result["rollout"])).await;
    assert!(rollout.contains(r#""state":"pending""#), "{rollout}");
    let read = "/nacos/v1/cs/configs?tenant=dev&group=G&dataId=x";
    assert_eq!(auth.request_as("dev", "GET", read).await.1, "new");
    assert_eq!(post("dev", "restore", with("emergency", "outage".into())).await.0, 403);
    assert_eq!(post("nacos", "restore", with("emergency", "outage".into())).await.0, 200);
    assert_eq!(auth.request_as("dev", "GET", read).await.1, "old");
}
