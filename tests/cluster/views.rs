//! The `/quorate/v1` query APIs, as seen by an administrator, a user with one namespace, and a user
//! with one config.

use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::harness::{READY, wait_until};
use crate::rights::{FORBIDDEN, Guarded, NOBODY};

impl Guarded {
    /// Sends a GET request as `user` to node `at`, and returns the JSON body.
    async fn look(&self, user: &str, at: usize, path: &str) -> Value {
        let headers = [("accessToken", self.token(user))];
        let whole = format!("/quorate/v1/{path}");
        let answer = self.cluster.client(at).get_with(&whole, &headers).await;
        let answer = answer.expect("an answer");
        assert_eq!(answer.status, 200, "{user} {path}: {}", answer.text());
        serde_json::from_str(answer.text()).expect("JSON")
    }

    /// Posts JSON as `user`, and returns the status and body.
    async fn send(&self, user: &str, path: &str, body: Value) -> (u16, Value) {
        let path = format!("/quorate/v1/{path}?accessToken={}", self.token(user));
        let answer = self.cluster.client(0).post_json(&path, &body.to_string()).await;
        let answer = answer.expect("an answer");
        (answer.status, serde_json::from_str(answer.text()).expect("JSON"))
    }

    /// Publishes a config, and returns the revision.
    async fn publish(&self, namespace: &str, data_id: &str, content: &str) -> u64 {
        let group = if namespace == "prod" { "orders" } else { "g" };
        let change = json!({"namespace": namespace, "group": group, "dataId": data_id,
            "content": content, "type": "yaml", "app": "shop", "tags": "db,eu"});
        let (status, done) =
            self.send("nacos", "changes", json!({"changes": [{"publish": change}]})).await;
        assert_eq!(status, 200, "{done}");
        done["revision"].as_u64().expect("a revision")
    }
}

/// Returns the field `member` of each element of the array `rows`.
fn each<'a>(answer: &'a Value, rows: &str, member: &str) -> Vec<&'a str> {
    let rows = answer[rows].as_array().unwrap_or_else(|| panic!("no {rows} in {answer}"));
    rows.iter().map(|row| row[member].as_str().unwrap_or("-")).collect()
}

#[tokio::test]
async fn pages_and_scripts_see_what_their_users_may() {
    let guarded = Guarded::start(3).await;
    search(&guarded).await;
    list(&guarded).await;
    news(&guarded).await;
    clients(&guarded).await;
    history(&guarded).await;
    person(&guarded).await;
    services(&guarded).await;
    draft(&guarded).await;
}

async fn search(guarded: &Guarded) {
    guarded.publish("dev", "b.yaml", "a: 1\r\nUrl: \u{1f600}JDBC:x\rlast: jdbc\n").await;
    let revision = guarded.publish("prod", "jdbc.yaml", "x: jdbc").await;
    let path = format!("search?text=jdbc&min-revision={revision}");
    let all = guarded.look("nacos", 1, &path).await;
    assert_eq!(each(&all, "matches", "dataId"), ["b.yaml", "b.yaml", "jdbc.yaml", "jdbc.yaml"]);
    let row = |at: usize| {
        let row = &all["matches"][at];
        json!([row["line"], row["column"], row["before"], row["match"], row["after"]])
    };
    assert_eq!(row(0), json!([2, 8, "Url: \u{1f600}", "JDBC", ":x"]));
    assert_eq!(row(1), json!([3, 7, "last: ", "jdbc", ""]));
    assert_eq!(row(2), json!([null, 1, "", "jdbc", ".yaml"]));
    assert_eq!(guarded.look("dev", 1, &path).await["matches"].as_array().unwrap().len(), 2);
    assert_eq!(guarded.look("one", 1, &path).await, json!({"matches": [], "next": null}));
    // Paging returns the same matches.
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let step = guarded.look("nacos", 1, &format!("{path}&limit=1{after}")).await;
        found.extend(step["matches"].as_array().unwrap().clone());
        let Some(next) = step["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    assert_eq!(json!(found), all["matches"]);
    guarded.is_refused("", "GET", "/quorate/v1/search?text=x", NOBODY).await;
    for wrong in ["text=", "text=a%0Ab", "text=a&limit=0", "text=a&after=x"] {
        let (status, text) =
            guarded.ask("nacos", "GET", &format!("/quorate/v1/search?{wrong}")).await;
        assert!(status == 400 && text.contains("\"error\""), "{wrong}: {status} {text}");
    }
}

async fn list(guarded: &Guarded) {
    let all = guarded.look("nacos", 0, "configs").await;
    assert_eq!(all["total"], 5);
    assert_eq!(each(&all, "configs", "dataId"), ["a", "b.yaml", "app.yml", "jdbc.yaml", "other"]);
    let row = &all["configs"][1];
    for (name, want) in
        [("type", "yaml"), ("app", "shop"), ("tags", "db,eu"), ("user", "nacos"), ("group", "g")]
    {
        assert_eq!(row[name], want, "{row}");
    }
    let one = guarded.look("one", 0, "configs").await;
    assert_eq!((&one["total"], each(&one, "configs", "dataId")), (&json!(1), vec!["app.yml"]));
    assert_eq!(one["configs"][0]["mayWrite"], false);
    let dev = guarded.look("dev", 0, "configs?sort=time&limit=1").await;
    assert_eq!((&dev["total"], each(&dev, "configs", "dataId")), (&json!(2), vec!["b.yaml"]));
    assert_eq!(dev["configs"][0]["mayWrite"], true);
    let next = dev["next"].as_str().expect("a next page");
    let dev = guarded.look("dev", 0, &format!("configs?sort=time&limit=1&after={next}")).await;
    assert_eq!(each(&dev, "configs", "dataId"), ["a"]);
    assert_eq!((&dev["total"], &dev["next"]), (&Value::Null, &Value::Null));
    let named = guarded.look("nacos", 0, "configs?namespace=prod&name=JDBC&tags=eu").await;
    assert_eq!(each(&named, "configs", "dataId"), ["jdbc.yaml"]);
}

async fn news(guarded: &Guarded) {
    let first = guarded.look("dev", 1, "events").await;
    let mut next = first["next"].as_str().expect("a cursor").to_owned();
    assert_eq!((each(&first, "configs", "dataId").len(), &first["again"]), (0, &json!([])));
    guarded.publish("prod", "other", "unseen").await;
    guarded.publish("dev", "a", "seen").await;
    let instance = "serviceName=s&groupName=g&namespaceId=dev&ip=127.0.0.1&port=80";
    let path = format!("/nacos/v1/ns/instance?{instance}");
    assert_eq!(guarded.ask("dev", "POST", &path).await.0, 200);
    // Alternate between nodes: a cursor from one node is valid on the others.
    let (mut configs, mut services) = (Vec::new(), Vec::new());
    let mut at = 0;
    while configs.is_empty() || services.is_empty() {
        let told = guarded.look("dev", 1 + at % 2, &format!("events?after={next}")).await;
        let of = |rows, member| each(&told, rows, member).into_iter().map(str::to_owned);
        configs.extend(of("configs", "dataId"));
        services.extend(of("services", "name"));
        next = told["next"].as_str().expect("a cursor").to_owned();
        at += 1;
    }
    configs.dedup();
    services.dedup();
    assert_eq!((configs, services), (vec!["a".to_owned()], vec!["s".to_owned()]));
}

async fn clients(guarded: &Guarded) {
    let path = "configs/clients?namespace=dev&group=g&dataId=a";
    assert_eq!(
        guarded.look("dev", 0, path).await["total"],
        0,
        "event subscribers are not listeners"
    );
    let md5 = guarded.look("dev", 0, "configs?dataId=a").await["configs"][0]["md5"].clone();
    let md5 = md5.as_str().expect("an md5");
    let listen = format!(
        "/nacos/v1/cs/configs/listener?Listening-Configs=a%02g%02{md5}%02dev%01&accessToken={}",
        guarded.token("dev")
    );
    let client = guarded.cluster.client(2).clone();
    // Dropping the set cancels the poll.
    let mut polls = JoinSet::new();
    polls.spawn(async move {
        let headers = [("Long-Pulling-Timeout", "60000"), ("Client-AppName", "shop")];
        client.post_with(&listen, &headers).await
    });
    let all = wait_until("a client", READY, async || {
        let all = guarded.look("dev", 0, path).await;
        (all["total"] == 1).then_some(all)
    })
    .await;
    let node = guarded.cluster.client(2).address().to_string();
    let client = json!({"address": "127.0.0.1", "app": "shop", "tag": "", "protocol": "http",
        "node": node, "md5": md5, "isCurrent": true});
    assert_eq!(
        all,
        json!({"total": 1, "current": 1, "silentNodes": 0, "isCut": false,
        "clients": [client]})
    );
    guarded.is_refused("one", "GET", &format!("/quorate/v1/{path}"), FORBIDDEN).await;
}

async fn history(guarded: &Guarded) {
    let path = crate::rights::config("dev", "a");
    assert_eq!(guarded.ask("dev", "DELETE", &path).await.0, 200);
    let all = guarded.look("dev", 0, "history").await;
    assert_eq!(each(&all, "records", "operation"), ["remove", "update", "create", "create"]);
    let newest = &all["records"][0];
    assert_eq!((&newest["dataId"], &newest["user"]), (&json!("a"), &json!("dev")));
    assert_eq!((&newest["cause"], &newest["bytes"]), (&json!("publish"), &json!(4)));
    let removed = guarded.look("nacos", 0, "history?removed=true").await;
    assert_eq!(each(&removed, "records", "dataId"), ["a"]);
    assert_eq!(each(&guarded.look("one", 0, "history").await, "records", "dataId"), ["app.yml"]);
    let first = guarded.look("dev", 0, "history?limit=1").await;
    let next = first["next"].as_str().expect("a next page");
    let second = guarded.look("dev", 0, &format!("history?limit=1&after={next}")).await;
    assert_eq!(second["records"][0], all["records"][1]);
}

async fn person(guarded: &Guarded) {
    let dev = guarded.look("dev", 0, "me?namespace=dev&group=g&dataId=a").await;
    let who = json!([dev["user"], dev["isAdmin"], dev["mode"], dev["key"]]);
    assert_eq!(who, json!(["dev", false, "enforce", "rw"]));
    assert_eq!(dev["namespaces"], json!({"dev": "rw"}));
    assert_eq!(dev["areas"]["members"], "");
    let nacos = guarded.look("nacos", 0, "me").await;
    assert_eq!((&nacos["isAdmin"], &nacos["areas"]["access"]), (&json!(true), &json!("rwa")));
    let one = guarded.look("one", 0, "counts").await;
    assert_eq!(
        (&one["configs"], &one["services"], &one["nodes"]),
        (&json!(1), &json!(0), &Value::Null)
    );
    let all = guarded.look("nacos", 0, "counts").await;
    assert_eq!(
        (&all["configs"], &all["services"], &all["nodes"]),
        (&json!(4), &json!(1), &json!(3))
    );
}

async fn services(guarded: &Guarded) {
    let instance = "serviceName=s&groupName=g&namespaceId=dev&ip=127.0.0.1&port=81&weight=5";
    let path = format!("/nacos/v1/ns/instance?{instance}");
    assert_eq!(guarded.ask("dev", "POST", &path).await.0, 200);
    let found = guarded.look("nacos", 0, "services?address=127.0.0.1:81&sort=health").await;
    assert_eq!((&found["total"], each(&found, "services", "name")), (&json!(1), vec!["s"]));
    assert_eq!(guarded.look("nacos", 0, "services?address=10.").await["total"], 0);
    assert_eq!(guarded.look("one", 0, "services").await["total"], 0);
    let path = "services/instances?namespace=dev&group=g&service=s";
    let first = guarded.look("dev", 0, &format!("{path}&limit=1")).await;
    assert_eq!((&first["total"], &first["instances"][0]["port"]), (&json!(2), &json!(80)));
    let next = first["next"].as_str().expect("a next page");
    let second = guarded.look("dev", 0, &format!("{path}&limit=1&after={next}")).await;
    assert_eq!((&second["next"], &second["instances"][0]["port"]), (&Value::Null, &json!(81)));
    let change = |ports: &[u16]| {
        let at = ports.iter().map(|port| json!({"ip": "127.0.0.1", "port": port}));
        json!({"namespace": "dev", "group": "g", "service": "s", "isEnabled": false,
            "metadata": {"zone": "b"}, "instances": at.collect::<Vec<_>>()})
    };
    let (status, _) = guarded.send("dev", "services/instances", change(&[80, 82])).await;
    assert_eq!(status, 404, "one of the instances does not exist");
    let (status, done) = guarded.send("dev", "services/instances", change(&[80, 81])).await;
    assert_eq!((status, &done["instances"]), (200, &json!(2)), "{done}");
    let all = guarded.look("dev", 0, path).await;
    for (at, weight) in [(0, 1.0), (1, 5.0)] {
        let row = &all["instances"][at];
        let got = json!([row["isEnabled"], row["weight"], row["metadata"]["zone"]]);
        assert_eq!(got, json!([false, weight, "b"]));
    }
    guarded.is_refused("one", "POST", "/quorate/v1/services/instances", FORBIDDEN).await;
    let subscribers =
        guarded.look("dev", 0, "services/subscribers?namespace=dev&group=g&service=s").await;
    assert_eq!((&subscribers["total"], &subscribers["silentNodes"]), (&json!(0), &json!(0)));
}

async fn draft(guarded: &Guarded) {
    for (kind, content, place) in [
        ("json", "{\n \"a\": }", json!([2, 7])),
        ("yaml", "a: 1\nb: 1\na: 2\n", json!([3, 1])),
        ("yaml", "a: 1", json!([null, null])),
    ] {
        let draft = json!({"type": kind, "content": content});
        let (status, answer) = guarded.send("one", "configs/check", draft).await;
        let mistake = &answer["mistake"];
        assert_eq!((status, json!([mistake["line"], mistake["column"]])), (200, place), "{answer}");
    }
}
