//! The notes on the applications that a change does not reach, and the keys of a client.

use serde_json::{Value, json};

use super::fixture::SdkConnection;
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok};
use crate::harness::{READY_TIMEOUT, on_terminal, wait_until, wait_until_eq};

pub(super) const SHARED: &str = "dev/G/shared.yaml";
pub(super) const ORDERS: &str = "dev/G/orders.properties";
pub(super) const SHARED_TEXT: &str = "db:\n  password: first-secret\n  pool:\n    max-size: 10\n";
pub(super) const ORDERS_TEXT: &str = "db.pool.maxSize=40\nport=1\n";

pub(super) fn draft(name: &str, content: &str) -> Value {
    let parts: Vec<_> = name.split('/').collect();
    json!({"namespace": parts[0], "group": parts[1], "dataId": parts[2], "content": content})
}

pub(super) async fn post(
    auth: &AuthCluster,
    token: &str,
    route: &str,
    body: &Value,
) -> (u16, Value) {
    let path = format!("/quorate/v1/{route}?accessToken={token}");
    let response = auth.cluster.client(0).post_json(&path, &body.to_string()).await.unwrap();
    (response.status, serde_json::from_slice(&response.body).unwrap())
}

pub(super) async fn publish(auth: &AuthCluster, name: &str, content: &str) -> u64 {
    let body = json!({"changes": [{"publish": draft(name, content)}]});
    post(auth, auth.token("nacos"), "changes", &body).await.1["revision"].as_u64().unwrap()
}

pub(super) async fn connect(auth: &AuthCluster, host: u8, name: &str) -> SdkConnection {
    let node = auth.cluster.nodes().last().unwrap();
    SdkConnection::open(node, &format!("127.0.4.{host}"), name, auth.token("nacos")).await
}

/// Returns the notes for a caller. A busy machine can miss the query's timeout, which the report says.
async fn reach(auth: &AuthCluster, token: &str, request: Value) -> Value {
    wait_until("a report from all nodes", READY_TIMEOUT, async || {
        let (status, report) = post(auth, token, "changes/reach", &request).await;
        assert_eq!(status, 200, "{report}");
        (report["incomplete"][0] != "noResponse").then_some(report)
    })
    .await
}

pub(super) async fn keys(auth: &AuthCluster, token: &str, query: &str) -> Value {
    let path = format!("/quorate/v1/clients/keys?accessToken={token}&client={query}");
    wait_until("the keys from all nodes", READY_TIMEOUT, async || {
        let response = auth.cluster.client(0).get_path(&path).await.unwrap();
        let mut keys: Value = serde_json::from_slice(&response.body).unwrap();
        (keys["incomplete"] == json!([])).then(|| keys["groups"].take())
    })
    .await
}

/// Runs a command that must succeed, and returns its notes.
async fn notes(auth: &AuthCluster, command: &str) -> Vec<String> {
    let output = admin_command(&auth.cluster, &Vec::from_iter(command.split(' '))).await;
    assert!(output.success && !output.stdout.contains("note:"), "{output:?}");
    let lines = output.stderr.lines().filter_map(|it| it.strip_prefix("quorate: note: "));
    lines.map(str::to_owned).collect()
}

async fn expect_notes(auth: &AuthCluster, command: &str, expected: &[&str]) {
    let expected = expected.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
    wait_until_eq(expected, async || notes(auth, command).await).await;
}

fn holds(application: &str, revision: u64) -> String {
    format!(
        "{application} does not listen to {SHARED} (1 client: holds revision {revision} until it \
         reads again, usually at a restart)"
    )
}

#[tokio::test]
async fn dry_run_names_readers_without_listener_and_other_definitions() {
    let auth = AuthCluster::start(1).await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, ORDERS, ORDERS_TEXT).await;
    let mut orders = connect(&auth, 1, "orders").await;
    orders.listen(&[SHARED, ORDERS]).await;
    // Neither a job that has ended nor a neighbor that lacks the changed config gets a note.
    connect(&auth, 2, "job").await.read(SHARED).await;
    let mut neighbor = connect(&auth, 1, "neighbor").await;
    neighbor.read(ORDERS).await;
    expect_notes(&auth, &format!("config set {SHARED} db.password=x --dry-run"), &[]).await;

    let mut payments = connect(&auth, 3, "payments").await;
    payments.read(SHARED).await;
    let unheard = holds("payments", first);
    let defined = format!("orders also gets db.pool.max-size from {ORDERS} as db.pool.maxSize");
    let set = format!("config set {SHARED} db.pool.max-size=50");
    expect_notes(&auth, &format!("{set} --dry-run"), &[&unheard, &defined]).await;
    expect_notes(&auth, &format!("config listeners {SHARED}"), &[]).await;
    assert_eq!(notes(&auth, &set).await, [""; 0], "a script that does not wait gets no notes");
    // The rollback restores the content that payments still has.
    expect_notes(&auth, &format!("config revert {SHARED} --dry-run"), &[&defined]).await;

    let mut more = Vec::new();
    for host in 10..15 {
        more.push(connect(&auth, host, &format!("reader{host}")).await);
        more.last_mut().unwrap().read(SHARED).await;
    }
    let lines = wait_until("the notes", READY_TIMEOUT, async || {
        let lines = notes(&auth, &format!("config set {SHARED} db.password=x --dry-run")).await;
        Some(lines).filter(|it| it.len() > 1)
    })
    .await;
    assert!(lines.len() == 5 && lines[4].starts_with("2 more applications"), "{lines:#?}");
}

#[tokio::test]
async fn definition_that_gets_same_value_has_no_note() {
    let auth = AuthCluster::start(1).await;
    publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, ORDERS, "db.password=first-secret\n").await;
    let mut orders = connect(&auth, 1, "orders").await;
    orders.listen(&[SHARED]).await;
    orders.read(ORDERS).await;
    let defined = format!("orders also gets db.password from {ORDERS}");
    expect_notes(&auth, &format!("config set {SHARED} db.password=x --dry-run"), &[&defined]).await;
    let replaced = notes(&auth, "config replace first-secret second -n dev --dry-run").await;
    assert!(replaced.len() == 1 && replaced[0].contains("does not listen"), "{replaced:#?}");
}

#[tokio::test]
#[ignore = "system: needs script for a terminal"]
async fn write_prints_notes_with_wait_or_on_terminal() {
    let auth = AuthCluster::start(1).await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    let mut payments = connect(&auth, 3, "payments").await;
    payments.read(SHARED).await;
    let set = format!("config set {SHARED} db.password=");
    assert_eq!(notes(&auth, &format!("{set}a --wait --json")).await, [holds("payments", first)]);
    let server = auth.cluster.client(0).address().to_string();
    let variables = [("QUORATE_SERVER", &*server), ("QUORATE_TOKEN", auth.token("dev"))];
    let (is_success, text) = on_terminal(&format!("{set}b"), &variables, async {}, "").await;
    assert!(is_success && text.contains(&holds("payments", first)), "{text}");
}

#[tokio::test]
async fn notes_and_keys_show_only_what_the_caller_may_see() {
    const OTHER_TEAM: &str = "prod/G/other.yaml";
    let auth = AuthCluster::start(1).await;
    publish(&auth, "dev/QUORATE/secrets.json", "{}").await;
    publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, OTHER_TEAM, "spring.config.activate.on-profile: eu\ndb.password: p\n").await;
    let mut orders = connect(&auth, 1, "orders").await;
    orders.listen(&[SHARED, OTHER_TEAM]).await;
    let changed = SHARED_TEXT.replace("first", "second");
    let drafts = json!({"drafts": [draft(SHARED, &changed)]});
    let change = json!({"changes": [{"publish": draft(SHARED, &changed)}]});
    let expected = json!([{"namespace": "prod", "group": "G", "dataId": "other.yaml",
        "key": "db.password", "name": "db.password", "profile": "eu"}]);
    let masked = auth.add_user("masked", "*:*:*", "mw").await;
    let check = async |request: Value| {
        let full = reach(&auth, auth.token("nacos"), request.clone()).await;
        assert_eq!(full["applications"][0]["otherDefinitions"], expected, "{request}: {full}");
        let own = reach(&auth, auth.token("dev"), request.clone()).await;
        assert_eq!(own, json!({"applications": [], "incomplete": []}));
        // Otherwise the note would tell this caller whether a guess equals the secret.
        let guess = reach(&auth, &masked, request).await;
        assert_eq!(guess, json!({"applications": [], "incomplete": ["notPermitted"]}));
    };
    check(drafts.clone()).await;
    assert_eq!(post(&auth, auth.token("one"), "changes/reach", &drafts).await.0, 403);
    let rollout = post(&auth, auth.token("dev"), "rollouts", &change).await.1["id"].take();
    check(json!({"rollout": rollout})).await;
    admin_ok(&auth.cluster, &["rollout", "wait", &rollout.to_string()]).await;
    let revisions = json!({"revisions": [publish(&auth, SHARED, "a: 1").await]});
    check(revisions.clone()).await;
    let foreign = reach(&auth, auth.token("one"), revisions).await;
    assert_eq!(foreign, json!({"applications": [], "incomplete": []}));

    // The client has not read again, so it still holds the first version.
    assert_eq!(keys(&auth, auth.token("one"), "orders").await, json!([]));
    let own = keys(&auth, auth.token("dev"), "orders").await.to_string();
    assert!(own.contains("db.password") && !own.contains(r#""isRepeated":true"#), "{own}");
    assert!(!own.contains("first-secret") && !own.contains("other.yaml"), "{own}");
    let reveals = async || {
        auth.request_as("nacos", "GET", "/quorate/v1/audit?action=reveal")
            .await
            .1
            .contains("shared")
    };
    assert!(!reveals().await);
    let all = keys(&auth, auth.token("nacos"), "orders&reveal=true").await;
    assert_eq!(all[0]["keys"][0]["isRepeated"], true);
    assert_eq!(all[0]["keys"][0]["definitions"][0]["value"], "first-secret");
    wait_until_eq(true, reveals).await;
}

#[tokio::test]
async fn keys_come_from_held_version_or_are_unknown() {
    let auth = AuthCluster::start(1).await;
    let token = auth.token("dev");
    publish(&auth, SHARED, "a: formal").await;
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h"}]});
    let change =
        json!({"changes": [{"publish": draft(SHARED, "a: staged")}], "strategy": strategy});
    let mut canary = connect(&auth, 1, "canary").await;
    canary.listen(&[SHARED]).await;
    let id = post(&auth, token, "rollouts", &change).await.1["id"].to_string();
    let value =
        async || keys(&auth, token, "canary").await[0]["keys"][0]["definitions"][0]["value"].take();
    wait_until("the rollout's content", READY_TIMEOUT, async || {
        let path = "/quorate/v1/configs/clients?namespace=dev&group=G&dataId=shared.yaml";
        auth.request_as("dev", "GET", path).await.1.contains(r#""current":0"#).then_some(())
    })
    .await;
    canary.read(SHARED).await;
    assert_eq!(value().await, "staged");
    admin_ok(&auth.cluster, &["rollout", "abort", &id]).await;
    assert_eq!(value().await, "staged");

    let mut migrated = connect(&auth, 2, "migrated").await;
    migrated.resume(SHARED, "a: from another cluster").await;
    let group = keys(&auth, token, "migrated").await[0].take();
    assert_eq!((&group["configs"][0]["content"], &group["keys"]), (&json!("unknown"), &json!([])));
}

/// Returns each application that does not listen to the shared config, with its revision and whether
/// only a usage record has it.
async fn unheard(auth: &AuthCluster) -> Value {
    let request = json!({"configs": [{"namespace": "dev", "group": "G", "dataId": "shared.yaml"}]});
    let report = reach(auth, auth.token("dev"), request).await;
    let row = |it: &Value| {
        let note = &it["notListening"][0];
        json!([it["application"], note["revision"], note["lastReadMs"].is_u64()])
    };
    report["applications"].as_array().unwrap().iter().map(row).collect()
}

#[tokio::test]
async fn unnamed_applications_on_one_host_are_told_apart_after_node_restart() {
    const OWN: &str = "dev/G/payments.yaml";
    let mut auth = AuthCluster::start(1).await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, OWN, "a: 1").await;
    publish(&auth, ORDERS, ORDERS_TEXT).await;
    let register = async |auth: &AuthCluster, service: &str| {
        let mut naming = connect(auth, 1, "").await;
        assert!(naming.register(&format!("dev/G/{service}")).await.is_success());
        naming
    };
    let mut payments = connect(&auth, 1, "").await;
    payments.read(SHARED).await;
    payments.listen(&[OWN]).await;
    let mut orders = connect(&auth, 1, "").await;
    orders.listen(&[ORDERS]).await;
    let _services = [register(&auth, "payments").await, register(&auth, "orders").await];
    publish(&auth, SHARED, "a: 2").await;
    connect(&auth, 1, "").await.read(SHARED).await;
    let running = json!([["payments", first, false]]);
    wait_until_eq(running, async || unheard(&auth).await).await;

    auth.cluster.node(0).stop().await;
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    assert_eq!(unheard(&auth).await, json!([]), "no client is connected");
    let mut payments = connect(&auth, 1, "").await;
    payments.resume(OWN, "a: 1").await;
    let mut orders = connect(&auth, 1, "").await;
    orders.resume(ORDERS, ORDERS_TEXT).await;
    let naming = register(&auth, "payments").await;
    let _orders = register(&auth, "orders").await;
    assert_eq!(unheard(&auth).await, json!([["payments", first, true]]));
    assert!(keys(&auth, auth.token("dev"), "payments").await.to_string().contains("first-secret"));

    // The application's next release no longer reads the shared config.
    drop((payments, naming));
    let mut payments = connect(&auth, 1, "").await;
    payments.listen(&[OWN]).await;
    let _naming = register(&auth, "payments").await;
    wait_until_eq(json!([]), async || unheard(&auth).await).await;
}

#[tokio::test]
async fn notes_name_what_they_cannot_know() {
    const BROKEN: &str = "dev/G/broken.yaml";
    let mut auth = AuthCluster::start(1).await;
    publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, BROKEN, "a: [").await;
    connect(&auth, 1, "twin").await.read(SHARED).await;
    auth.cluster.node(0).stop().await;
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    let mut replicas = Vec::new();
    // One record cannot show what each of two replicas has read.
    for gaps in [json!(["unknownKeys"]), json!(["sharedAddress", "unknownKeys"])] {
        replicas.push(connect(&auth, 1, "twin").await);
        replicas.last_mut().unwrap().resume(BROKEN, "a: [").await;
        let report =
            reach(&auth, auth.token("dev"), json!({"drafts": [draft(SHARED, "a: 1")]})).await;
        assert_eq!(report["incomplete"], gaps);
        assert_eq!(report["uncompared"][0]["dataId"], "broken.yaml");
    }
}

#[tokio::test]
async fn http_reader_counts_only_while_it_polls() {
    let auth = AuthCluster::start(1).await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    let client = auth.cluster.client(0);
    let headers = |agent| {
        [
            ("User-Agent", agent),
            ("accessToken", auth.token("dev")),
            ("Long-Pulling-Timeout", "30000"),
        ]
    };
    let read = async |agent| {
        let path = "/nacos/v1/cs/configs?tenant=dev&group=G&dataId=shared.yaml";
        assert_eq!(client.get_with(path, &headers(agent)).await.unwrap().status, 200);
    };
    read("Java/17").await;
    publish(&auth, SHARED, "a: 2").await;
    read("curl/8.0").await;
    assert_eq!(unheard(&auth).await, json!([]));
    publish(&auth, ORDERS, ORDERS_TEXT).await;
    // The poll returns at once, which leaves the client between two polls.
    let form = "Listening-Configs=orders.properties%02G%02%02dev%01";
    client.post_form("/nacos/v1/cs/configs/listener", &headers("Java/17"), form).await.unwrap();
    assert_eq!(unheard(&auth).await, json!([["dev", first, true]]));
}

#[tokio::test]
#[ignore = "long-faults: waits for a paused node"]
async fn notes_say_that_paused_node_is_missing() {
    let auth = AuthCluster::start(3).await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    auth.wait_applied().await;
    let mut payments = connect(&auth, 3, "payments").await;
    payments.read(SHARED).await;
    auth.cluster.nodes()[1].signal("STOP");
    let gap =
        "the check for applications that are not reached is incomplete: a node did not respond";
    let set = format!("config set {SHARED} db.password=x --dry-run");
    expect_notes(&auth, &set, &[&holds("payments", first), gap]).await;
}
