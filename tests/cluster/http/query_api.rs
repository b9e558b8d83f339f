//! The `/quorate/v1` query APIs, as seen by an administrator, a user with one namespace, and a user
//! with one config.

mod access;
mod gray_and_listeners;
mod notes;
mod revision_header;
mod selective;
mod services;
mod stale_header;
mod status;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::auth::fixture::{AuthCluster, FORBIDDEN, UNAUTHENTICATED};
use crate::harness::{READY_TIMEOUT, wait_until};

impl AuthCluster {
    /// Sends a GET request as `user` to node `at`, and returns the JSON body.
    async fn get_json(&self, user: &str, at: usize, path: &str) -> Value {
        let headers = [("accessToken", self.token(user))];
        let url = format!("/quorate/v1/{path}");
        let response = self.cluster.client(at).get_with(&url, &headers).await;
        let response = response.expect("an answer");
        assert_eq!(response.status, 200, "{user} {path}: {}", response.text());
        serde_json::from_str(response.text()).expect("JSON")
    }

    /// Posts JSON as `user`, and returns the status and body.
    async fn post_json(&self, user: &str, path: &str, body: Value) -> (u16, Value) {
        let path = format!("/quorate/v1/{path}?accessToken={}", self.token(user));
        let response = self.cluster.client(0).post_json(&path, &body.to_string()).await;
        let response = response.expect("an answer");
        (response.status, serde_json::from_str(response.text()).expect("JSON"))
    }

    /// Waits until every node has applied all acknowledged writes.
    async fn catch_up(&self) {
        for at in 0..self.cluster.nodes().len() {
            // A node accepts the token only once it has applied the user's creation.
            let path = format!(
                "/quorate/v1/me?consistency=linearizable&accessToken={}",
                self.token("nacos")
            );
            wait_until("a linearizable read", READY_TIMEOUT, async || {
                self.cluster.client(at).get_path(&path).await.ok().filter(|it| it.status == 200)
            })
            .await;
        }
    }

    /// Sends a request as the administrator, and expects it to succeed.
    pub(crate) async fn expect_ok(&self, method: &str, path: &str) {
        let (status, text) = self.request_as("nacos", method, path).await;
        let code = serde_json::from_str::<Value>(&text).ok().and_then(|it| it["code"].as_u64());
        assert!(status == 200 && matches!(code, None | Some(0 | 200)), "{method} {path}: {text}");
    }

    /// Publishes a config, and returns the revision.
    async fn publish(&self, namespace: &str, data_id: &str, content: &str) -> u64 {
        let group = if namespace == "prod" { "orders" } else { "g" };
        let change = json!({"namespace": namespace, "group": group, "dataId": data_id,
            "content": content, "type": "yaml", "app": "shop", "tags": "db,eu"});
        let (status, response) =
            self.post_json("nacos", "changes", json!({"changes": [{"publish": change}]})).await;
        assert_eq!(status, 200, "{response}");
        response["revision"].as_u64().expect("a revision")
    }
}

/// Returns the field `member` of each element of the array `rows`.
fn column<'a>(response: &'a Value, rows: &str, member: &str) -> Vec<&'a str> {
    let rows = response[rows].as_array().unwrap_or_else(|| panic!("no {rows} in {response}"));
    rows.iter().map(|row| row[member].as_str().unwrap_or("-")).collect()
}

#[tokio::test]
async fn query_apis_filter_by_permission() {
    let auth_cluster = AuthCluster::start(3).await;
    check_search(&auth_cluster).await;
    check_list(&auth_cluster).await;
    check_events(&auth_cluster).await;
    check_clients(&auth_cluster).await;
    check_history(&auth_cluster).await;
    check_me_and_counts(&auth_cluster).await;
    check_services(&auth_cluster).await;
    check_validation(&auth_cluster).await;
}

async fn check_search(auth_cluster: &AuthCluster) {
    auth_cluster.publish("dev", "b.yaml", "a: 1\r\nUrl: \u{1f600}JDBC:x\rlast: jdbc\n").await;
    let revision = auth_cluster.publish("prod", "jdbc.yaml", "x: jdbc").await;
    let path = format!("search?text=jdbc&min-revision={revision}");
    let all = auth_cluster.get_json("nacos", 1, &path).await;
    assert_eq!(column(&all, "matches", "dataId"), ["b.yaml", "b.yaml", "jdbc.yaml", "jdbc.yaml"]);
    let row = |at: usize| {
        let row = &all["matches"][at];
        json!([row["line"], row["column"], row["before"], row["match"], row["after"]])
    };
    assert_eq!(row(0), json!([2, 8, "Url: \u{1f600}", "JDBC", ":x"]));
    assert_eq!(row(1), json!([3, 7, "last: ", "jdbc", ""]));
    assert_eq!(row(2), json!([null, 1, "", "jdbc", ".yaml"]));
    assert_eq!(
        auth_cluster.get_json("dev", 1, &path).await["matches"].as_array().unwrap().len(),
        2
    );
    let nothing = json!({"matches": [], "isPartial": true, "next": null});
    assert_eq!(auth_cluster.get_json("one", 1, &path).await, nothing);
    // Paging returns the same matches.
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let step = auth_cluster.get_json("nacos", 1, &format!("{path}&limit=1{after}")).await;
        found.extend(step["matches"].as_array().unwrap().clone());
        let Some(next) = step["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    assert_eq!(json!(found), all["matches"]);
    auth_cluster.assert_denied("", "GET", "/quorate/v1/search?text=x", UNAUTHENTICATED).await;
    for wrong in ["text=", "text=a%0Ab", "text=a&limit=0", "text=a&after=x"] {
        let (status, text) =
            auth_cluster.request_as("nacos", "GET", &format!("/quorate/v1/search?{wrong}")).await;
        assert!(status == 400 && text.contains("\"error\""), "{wrong}: {status} {text}");
    }
}

async fn check_list(auth_cluster: &AuthCluster) {
    let all = auth_cluster.get_json("nacos", 0, "configs").await;
    assert_eq!(all["total"], 5);
    assert_eq!(column(&all, "configs", "dataId"), ["a", "b.yaml", "app.yml", "jdbc.yaml", "other"]);
    let row = &all["configs"][1];
    for (name, want) in
        [("type", "yaml"), ("app", "shop"), ("tags", "db,eu"), ("user", "nacos"), ("group", "g")]
    {
        assert_eq!(row[name], want, "{row}");
    }
    let one = auth_cluster.get_json("one", 0, "configs").await;
    assert_eq!((&one["total"], column(&one, "configs", "dataId")), (&json!(1), vec!["app.yml"]));
    assert_eq!(one["configs"][0]["mayWrite"], false);
    let dev = auth_cluster.get_json("dev", 0, "configs?sort=time&limit=1").await;
    assert_eq!((&dev["total"], column(&dev, "configs", "dataId")), (&json!(2), vec!["b.yaml"]));
    assert_eq!(dev["configs"][0]["mayWrite"], true);
    let next = dev["next"].as_str().expect("a next page");
    let dev =
        auth_cluster.get_json("dev", 0, &format!("configs?sort=time&limit=1&after={next}")).await;
    assert_eq!(column(&dev, "configs", "dataId"), ["a"]);
    assert_eq!((&dev["total"], &dev["next"]), (&Value::Null, &Value::Null));
    let named = auth_cluster.get_json("nacos", 0, "configs?namespace=prod&name=JDBC&tags=eu").await;
    assert_eq!(column(&named, "configs", "dataId"), ["jdbc.yaml"]);
    let wildcard = auth_cluster.get_json("nacos", 0, "configs?name=*.YAML").await;
    assert_eq!(column(&wildcard, "configs", "dataId"), ["b.yaml", "jdbc.yaml"]);
    let wildcard = auth_cluster.get_json("nacos", 0, "history?name=jd*").await;
    assert_eq!(column(&wildcard, "records", "dataId"), ["jdbc.yaml"]);
}

/// Waits until node `to` names the services that changed since a cursor of node `from`. For a cursor
/// from around its own start, a node only asks the client to reload all services.
async fn wait_until_services_are_named(auth_cluster: &AuthCluster, from: usize, to: usize) {
    wait_until("a cursor that needs no reload", READY_TIMEOUT, async || {
        let issued = auth_cluster.get_json("dev", from, "events").await;
        let cursor = issued["next"].as_str().expect("a cursor");
        let path = format!("events?after={cursor}&timeoutMs=1");
        let response = auth_cluster.get_json("dev", to, &path).await;
        let stale_lists = response["again"].as_array().expect("an array");
        (!stale_lists.contains(&json!("services"))).then_some(())
    })
    .await;
}

async fn check_events(auth_cluster: &AuthCluster) {
    wait_until_services_are_named(auth_cluster, 1, 2).await;
    wait_until_services_are_named(auth_cluster, 2, 1).await;
    let first = auth_cluster.get_json("dev", 1, "events").await;
    let mut next = first["next"].as_str().expect("a cursor").to_owned();
    assert_eq!((column(&first, "configs", "dataId").len(), &first["again"]), (0, &json!([])));
    auth_cluster.publish("prod", "other", "unseen").await;
    auth_cluster.publish("dev", "a", "seen").await;
    let instance = "serviceName=s&groupName=g&namespaceId=dev&ip=127.0.0.1&port=80";
    let path = format!("/nacos/v1/ns/instance?{instance}");
    assert_eq!(auth_cluster.request_as("dev", "POST", &path).await.0, 200);
    // Alternate between nodes: a cursor from one node is valid on the others.
    let (mut configs, mut services_seen) = (Vec::new(), Vec::new());
    let mut at = 2;
    while configs.is_empty() || services_seen.is_empty() {
        let response = auth_cluster.get_json("dev", at, &format!("events?after={next}")).await;
        let names = |rows, member| column(&response, rows, member).into_iter().map(str::to_owned);
        configs.extend(names("configs", "dataId"));
        services_seen.extend(names("services", "name"));
        next = response["next"].as_str().expect("a cursor").to_owned();
        at = if at == 2 { 1 } else { 2 };
    }
    configs.dedup();
    services_seen.dedup();
    assert_eq!((configs, services_seen), (vec!["a".to_owned()], vec!["s".to_owned()]));
}

async fn check_clients(auth_cluster: &AuthCluster) {
    let path = "configs/clients?namespace=dev&group=g&dataId=a";
    assert_eq!(
        auth_cluster.get_json("dev", 0, path).await["total"],
        0,
        "event subscribers are not listeners"
    );
    let md5 =
        auth_cluster.get_json("dev", 0, "configs?dataId=a").await["configs"][0]["md5"].clone();
    let md5 = md5.as_str().expect("an md5");
    let listen = format!(
        "/nacos/v1/cs/configs/listener?Listening-Configs=a%02g%02{md5}%02dev%01&accessToken={}",
        auth_cluster.token("dev")
    );
    let client = auth_cluster.cluster.client(2).clone();
    // Dropping this `JoinSet` cancels the long poll.
    let mut polls = JoinSet::new();
    polls.spawn(async move {
        let headers = [("Long-Pulling-Timeout", "60000"), ("Client-AppName", "shop")];
        client.post_with(&listen, &headers).await
    });
    let all = wait_until("a client", READY_TIMEOUT, async || {
        let all = auth_cluster.get_json("dev", 0, path).await;
        (all["total"] == 1).then_some(all)
    })
    .await;
    let node = auth_cluster.cluster.client(2).address().to_string();
    let client = json!({"address": "127.0.0.1", "app": "shop", "tag": "", "protocol": "http",
        "node": node, "md5": md5, "isCurrent": true, "application": "shop", "nameSource": "reported",
        "clientId": all["clients"][0]["clientId"].as_str().unwrap(),
        "revision": all["clients"][0]["revision"].as_u64().unwrap()});
    assert_eq!(
        all,
        json!({"total": 1, "current": 1, "silentNodes": 0, "isCut": false,
        "clients": [client]})
    );
    auth_cluster.assert_denied("one", "GET", &format!("/quorate/v1/{path}"), FORBIDDEN).await;
}

async fn check_history(auth_cluster: &AuthCluster) {
    let path = crate::auth::fixture::config_path("dev", "a");
    assert_eq!(auth_cluster.request_as("dev", "DELETE", &path).await.0, 200);
    let all = auth_cluster.get_json("dev", 0, "history").await;
    assert_eq!(column(&all, "records", "operation"), ["remove", "update", "create", "create"]);
    let newest = &all["records"][0];
    assert_eq!((&newest["dataId"], &newest["user"]), (&json!("a"), &json!("dev")));
    assert_eq!((&newest["cause"], &newest["bytes"]), (&json!("publish"), &json!(4)));
    let removed = auth_cluster.get_json("nacos", 0, "history?removed=true").await;
    assert_eq!(column(&removed, "records", "dataId"), ["a"]);
    assert_eq!(
        column(&auth_cluster.get_json("one", 0, "history").await, "records", "dataId"),
        ["app.yml"]
    );
    let first = auth_cluster.get_json("dev", 0, "history?limit=1").await;
    let next = first["next"].as_str().expect("a next page");
    let second = auth_cluster.get_json("dev", 0, &format!("history?limit=1&after={next}")).await;
    assert_eq!(second["records"][0], all["records"][1]);
}

async fn check_me_and_counts(auth_cluster: &AuthCluster) {
    let dev = auth_cluster.get_json("dev", 0, "me?namespace=dev&group=g&dataId=a").await;
    let identity = json!([dev["user"], dev["isAdmin"], dev["mode"], dev["key"]]);
    assert_eq!(identity, json!(["dev", false, "enforce", "rw"]));
    assert_eq!(dev["namespaces"], json!({"dev": "rw"}));
    assert_eq!(dev["areas"]["members"], "");
    let nacos = auth_cluster.get_json("nacos", 0, "me").await;
    assert_eq!((&nacos["isAdmin"], &nacos["areas"]["access"]), (&json!(true), &json!("rwa")));
    let one = auth_cluster.get_json("one", 0, "counts").await;
    assert_eq!(
        (&one["configs"], &one["services"], &one["nodes"]),
        (&json!(1), &json!(0), &Value::Null)
    );
    let all = auth_cluster.get_json("nacos", 0, "counts").await;
    assert_eq!(
        (&all["configs"], &all["services"], &all["nodes"]),
        (&json!(4), &json!(1), &json!(3))
    );
}

async fn check_services(auth_cluster: &AuthCluster) {
    let instance = "serviceName=s&groupName=g&namespaceId=dev&ip=127.0.0.1&port=81&weight=5";
    let path = format!("/nacos/v1/ns/instance?{instance}");
    assert_eq!(auth_cluster.request_as("dev", "POST", &path).await.0, 200);
    let found =
        auth_cluster.get_json("nacos", 0, "services?address=127.0.0.1:81&sort=health").await;
    assert_eq!((&found["total"], column(&found, "services", "name")), (&json!(1), vec!["s"]));
    assert_eq!(auth_cluster.get_json("nacos", 0, "services?address=10.").await["total"], 0);
    assert_eq!(auth_cluster.get_json("one", 0, "services").await["total"], 0);
    let path = "services/instances?namespace=dev&group=g&service=s";
    let first = auth_cluster.get_json("dev", 0, &format!("{path}&limit=1")).await;
    assert_eq!((&first["total"], &first["instances"][0]["port"]), (&json!(2), &json!(80)));
    let next = first["next"].as_str().expect("a next page");
    let second = auth_cluster.get_json("dev", 0, &format!("{path}&limit=1&after={next}")).await;
    assert_eq!((&second["next"], &second["instances"][0]["port"]), (&Value::Null, &json!(81)));
    let change = |ports: &[u16]| {
        let at = ports.iter().map(|port| json!({"ip": "127.0.0.1", "port": port}));
        json!({"namespace": "dev", "group": "g", "service": "s", "isEnabled": false,
            "metadata": {"zone": "b"}, "instances": at.collect::<Vec<_>>()})
    };
    let (status, _) = auth_cluster.post_json("dev", "services/instances", change(&[80, 82])).await;
    assert_eq!(status, 404, "one of the instances does not exist");
    let (status, response) =
        auth_cluster.post_json("dev", "services/instances", change(&[80, 81])).await;
    assert_eq!((status, &response["instances"]), (200, &json!(2)), "{response}");
    let all = auth_cluster.get_json("dev", 0, path).await;
    for (at, weight) in [(0, 1.0), (1, 5.0)] {
        let row = &all["instances"][at];
        let got = json!([row["isEnabled"], row["weight"], row["metadata"]["zone"]]);
        assert_eq!(got, json!([false, weight, "b"]));
    }
    auth_cluster.assert_denied("one", "POST", "/quorate/v1/services/instances", FORBIDDEN).await;
    let subscribers = auth_cluster
        .get_json("dev", 0, "services/subscribers?namespace=dev&group=g&service=s")
        .await;
    assert_eq!((&subscribers["total"], &subscribers["silentNodes"]), (&json!(0), &json!(0)));
}

async fn check_validation(auth_cluster: &AuthCluster) {
    for (kind, content, position) in [
        ("json", "{\n \"a\": }", json!([2, 7])),
        ("yaml", "a: 1\nb: 1\na: 2\n", json!([3, 1])),
        ("yaml", "a: 1", json!([null, null])),
    ] {
        let body = json!({"type": kind, "content": content});
        let (status, response) = auth_cluster.post_json("one", "configs/check", body).await;
        let error = &response["mistake"];
        assert_eq!(
            (status, json!([error["line"], error["column"]])),
            (200, position),
            "{response}"
        );
    }
}
