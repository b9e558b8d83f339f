//! Queries that skip keys return what a scan of all keys would, for every caller.

use serde_json::{Value, json};

use crate::auth::fixture::AuthCluster;
use crate::cli::recording_proxy::RecordingProxy;
use crate::harness::{Options, quorate_with};

/// More configs than the history takes from its index, and than the server sorts for the CLI.
const BULK: usize = 5100;

async fn start() -> AuthCluster {
    AuthCluster::start_with(1, Options::default().long_write_deadline()).await
}

fn named(name: &str) -> Value {
    let parts: Vec<_> = name.split('/').collect();
    json!({"namespace": parts[0], "group": parts[1], "dataId": parts[2]})
}

async fn write(auth: &AuthCluster, user: &str, changes: &[Value]) {
    let headers = [("Content-Type", "application/json"), ("accessToken", auth.token(user))];
    let body = json!({"changes": changes}).to_string();
    let client = auth.cluster.client(0);
    let response = client.send_queued("POST", "/quorate/v1/changes", &headers, body.into()).await;
    assert_eq!(response.unwrap().status, 200);
}

async fn publish(auth: &AuthCluster, user: &str, names: &[String], content: &str) {
    let change = |name: &String| {
        let mut publish = named(name);
        publish["content"] = json!(content);
        json!({"publish": publish})
    };
    for batch in names.chunks(1000) {
        write(auth, user, &batch.iter().map(change).collect::<Vec<_>>()).await;
    }
}

async fn get(auth: &AuthCluster, token: &str, query: &str) -> Value {
    let path = format!("/quorate/v1/{query}");
    let response = auth.cluster.client(0).get_with(&path, &[("accessToken", token)]).await.unwrap();
    assert_eq!(response.status, 200, "{path}: {}", response.text());
    serde_json::from_slice(&response.body).unwrap()
}

/// Returns the name of each row, followed by its history ID if it has one.
fn names(rows: &Value) -> Vec<String> {
    let name = |row: &Value| {
        let parts = ["namespace", "group", "dataId"].map(|it| row[it].as_str().unwrap());
        format!("{} {}", parts.join("/"), row["id"])
    };
    rows.as_array().unwrap().iter().map(name).collect()
}

/// Reads all pages of a list, and asserts that none of several is empty.
async fn read_all(auth: &AuthCluster, token: &str, query: &str, field: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut after = String::new();
    loop {
        let page = get(auth, token, &format!("{query}{after}")).await;
        let rows = names(&page[field]);
        assert!(!rows.is_empty() || after.is_empty() && page["next"].is_null(), "{query}: {page}");
        all.extend(rows);
        let Some(next) = page["next"].as_str() else { return all };
        after = format!("&after={next}");
    }
}

#[tokio::test]
async fn lists_equal_filtered_full_list_for_teams_and_masked_readers() {
    let auth = start().await;
    let mut small = Vec::new();
    for place in ["dev/G", "dev/G2", "dev-2/G", "prod/G", "gone/G"] {
        small.extend(["a", "a.yaml", "b"].map(|name| format!("{place}/{name}")));
    }
    publish(&auth, "nacos", &small, "a: 1").await;
    publish(&auth, "nacos", &small, "a: 2").await;
    let removed = ["dev/G/b", "gone/G/a", "gone/G/a.yaml", "gone/G/b"];
    write(&auth, "nacos", &removed.map(|name| json!({"remove": named(name)}))).await;
    for place in ["dev&group=G", "dev&group=G2", "dev-2&group=G"] {
        let path = format!("/nacos/v1/cs/configs?tenant={place}&dataId=a&content=gray&tag=canary");
        assert_eq!(auth.request_as("nacos", "POST", &path).await.0, 200);
    }
    let admin = auth.token("nacos");
    let lists = [
        ("configs?sort=name", "configs"),
        ("configs?order=desc", "configs"),
        ("configs?sort=time", "configs"),
        ("history?keys=false", "records"),
        ("history?removed=true", "records"),
        ("gray?skip=0", "releases"),
    ];
    let mut complete = Vec::new();
    for (query, field) in lists {
        complete.push(names(&get(&auth, admin, &format!("{query}&limit=200")).await[field]));
    }
    let matches = names(&get(&auth, admin, "search?text=yaml").await["matches"]);
    let bulk: Vec<_> = (0..BULK).map(|number| format!("bulk/Z/{number}")).collect();
    publish(&auth, "nacos", &bulk, "x").await;

    for (user, resource, actions, visible) in [
        ("team", "dev:G:*", "rw", "dev/G/"),
        ("second", "dev:G2:config/a*", "r", "dev/G2/a"),
        ("masked", "dev:*:*", "m", "dev/"),
        ("prefixed", "dev*:*:*", "r", "dev"),
        ("former", "gone:*:*", "r", "gone/"),
    ] {
        let token = auth.add_user(user, resource, actions).await;
        for (filter, selected) in [
            ("", ""),
            ("&namespace=dev", "dev/"),
            ("&namespace=dev&group=G", "dev/G/"),
            ("&namespace=dev&group=G&dataId=a", "dev/G/a "),
            ("&namespace=dev&group=G2&dataId=a*", "dev/G2/a"),
        ] {
            let expected = |all: &[String]| -> Vec<String> {
                let is_listed = |it: &&String| it.starts_with(visible) && it.starts_with(selected);
                all.iter().filter(is_listed).cloned().collect()
            };
            for ((query, field), all) in lists.iter().zip(&complete) {
                let query = format!("{query}{filter}&limit=3");
                let found = read_all(&auth, &token, &query, field).await;
                assert_eq!(found, expected(all), "{user}: {query}");
            }
            if !filter.contains("dataId") {
                let query = format!("search?text=yaml{filter}&limit=100");
                let found = read_all(&auth, &token, &query, "matches").await;
                assert_eq!(found, expected(&matches), "{user}: {query}");
            }
        }
        for (query, field, selected) in [
            ("configs?limit=1", "total", ""),
            ("counts", "configs", ""),
            ("counts?namespace=dev", "configs", "dev/"),
        ] {
            let listed = complete[0].iter().filter(|it| it.starts_with(visible));
            let count = listed.filter(|it| it.starts_with(selected)).count();
            assert_eq!(get(&auth, &token, query).await[field], count, "{user}: {query}");
        }
    }

    // No index helps with these patterns, so the scan passes the newer entries of `bulk`.
    let scanned = read_all(&auth, admin, "history?group=G*&limit=7", "records").await;
    let expected: Vec<_> = complete[3].iter().filter(|it| it.contains("/G")).cloned().collect();
    assert_eq!(scanned, expected);
    let last = get(&auth, admin, "history?namespace=gone&limit=1").await;
    let query = format!("history?revision={}&limit=3", last["records"][0]["revision"]);
    assert_eq!(read_all(&auth, admin, &query, "records").await, complete[4]);
}

#[tokio::test]
async fn long_sorted_list_is_read_by_name_and_has_order_of_server() {
    let auth = start().await;
    for (user, group) in [("dev", "B"), ("nacos", "C"), ("dev", "A")] {
        publish(&auth, user, &["y", "x"].map(|name| format!("dev/{group}/{name}")), "x").await;
    }
    let proxy = RecordingProxy::to(auth.cluster.client(0)).await;
    let env = [("QUORATE_SERVER", proxy.url.as_str()), ("QUORATE_TOKEN", auth.token("nacos"))];
    for sort in ["time", "user", "id"] {
        for flags in ["", "--unused 30d --force"] {
            let mut outputs = Vec::new();
            for (limit, is_sorted_by_server) in [(1000, true), (BULK, false)] {
                let line = format!("config list --json --sort {sort} --limit {limit} {flags}");
                let words: Vec<_> = line.split_whitespace().collect();
                let output = quorate_with(&words, &env, "").await;
                assert!(output.success, "{line}: {output:#?}");
                outputs.push(names(&serde_json::from_str(&output.stdout).unwrap()));
                let requests = proxy.take_requests();
                assert_eq!(requests.iter().any(|it| it.contains("sort=")), is_sorted_by_server);
            }
            assert_eq!((outputs[0].len(), &outputs[0]), (9, &outputs[1]), "{sort} {flags}");
        }
    }
}

#[tokio::test]
async fn unused_list_starts_with_current_records_and_keeps_viewers_apart() {
    let auth = start().await;
    publish(&auth, "nacos", &["dev/g/b", "dev/g/c"].map(str::to_owned), "x").await;
    let query = "configs?unused=30d&limit=1";
    let admin = auth.token("nacos");
    assert_eq!(read_all(&auth, admin, query, "configs").await.len(), 5);
    // This continues the administrator's list.
    let everywhere = auth.add_user("everywhere", "*:orders:config/other", "r").await;
    let page = get(&auth, &everywhere, &format!("{query}&after=dev~g~a")).await;
    assert_eq!(names(&page["configs"]), ["prod/orders/other null"]);

    let read = "/nacos/v1/cs/configs?tenant=dev&group=g&dataId=b";
    assert_eq!(auth.request_as("dev", "GET", read).await.0, 200);
    let all = read_all(&auth, admin, query, "configs").await;
    assert!(all.len() == 4 && !all.contains(&"dev/g/b null".to_owned()), "{all:?}");
    let own = read_all(&auth, auth.token("dev"), query, "configs").await;
    assert_eq!(own, ["dev/g/a null", "dev/g/c null"]);
}

#[tokio::test]
async fn named_configs_are_listed_only_if_visible() {
    let auth = start().await;
    let query = "configs?namespace=prod&configs=orders/other,orders/app,orders/app.yml";
    let listed = read_all(&auth, auth.token("nacos"), &format!("{query}&limit=1"), "configs").await;
    assert_eq!(listed, ["prod/orders/app.yml null", "prod/orders/other null"]);
    let own = read_all(&auth, auth.token("one"), query, "configs").await;
    assert_eq!(own, ["prod/orders/app.yml null"]);
    assert!(read_all(&auth, auth.token("dev"), query, "configs").await.is_empty());
    for query in ["configs?configs=g/a", "configs?namespace=dev&configs=a", "applied?configs=g/*"] {
        let (status, text) = auth.request_as("nacos", "GET", &format!("/quorate/v1/{query}")).await;
        assert!(status == 400 && text.contains("GROUP/DATA-ID"), "{query}: {text}");
    }
}

#[tokio::test]
async fn tag_filter_ignores_spaces_around_stored_tags() {
    let auth = start().await;
    let change = json!({"group": "G", "dataId": "a", "content": "1", "tags": "core, db"});
    write(&auth, "nacos", &[json!({"publish": change})]).await;
    for (tag, total) in [("core", 1), ("db", 1), ("d", 0)] {
        let found =
            get(&auth, auth.token("nacos"), &format!("configs?namespace=public&tags={tag}")).await;
        assert_eq!(found["total"], total, "{tag}");
    }
}
