//! `GET /quorate/v1/watch` and `quorate watch`.

use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::harness::{
    Client, Cluster, Key, Options, QUORATE, READY_TIMEOUT, ReadConsistency, ReceiverMode,
    StagedChange, WebhookReceiver, clear_quorate_env, quorate, wait_until, wait_until_eq, within,
};

/// An open watch. It uses HTTP/1.0, so that the body is not chunked.
pub(crate) struct EventStream {
    lines: Lines<BufReader<TcpStream>>,
    last_id: String,
    last_comment: String,
}

impl EventStream {
    /// Opens a watch and reads its first heartbeat.
    pub(crate) async fn open(client: &Client, query: &str, headers: &[(&str, &str)]) -> Self {
        let headers: String =
            headers.iter().map(|(name, it)| format!("{name}: {it}\r\n")).collect();
        let mut socket = TcpStream::connect(client.address()).await.unwrap();
        let request = format!("GET /quorate/v1/watch?{query} HTTP/1.0\r\n{headers}\r\n");
        socket.write_all(request.as_bytes()).await.unwrap();
        let lines = BufReader::new(socket).lines();
        let mut stream = Self { lines, last_id: String::new(), last_comment: String::new() };
        assert_eq!(stream.line().await.unwrap(), "HTTP/1.0 200 OK");
        while stream.last_id.is_empty() {
            stream.line().await.expect("a heartbeat");
        }
        stream
    }

    async fn line(&mut self) -> Option<String> {
        let line = within("a line of the watch", READY_TIMEOUT, self.lines.next_line()).await;
        let line = line.unwrap()?;
        if let Some(id) = line.strip_prefix("id: ") {
            self.last_id = id.to_owned();
        } else if let Some(comment) = line.strip_prefix(": ") {
            self.last_comment = comment.to_owned();
        }
        Some(line)
    }

    /// Returns the next event, or `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        let data = within("an event", 3 * READY_TIMEOUT, async {
            loop {
                if let Some(data) = self.line().await?.strip_prefix("data: ") {
                    return Some(data.to_owned());
                }
            }
        });
        Some(serde_json::from_str(&data.await?).unwrap())
    }

    async fn revisions(&mut self, count: usize) -> Vec<u64> {
        let mut revisions = Vec::new();
        for _ in 0..count {
            revisions.push(self.next().await.unwrap()["revision"].as_u64().unwrap());
        }
        revisions
    }
}

/// Publishes one config `count` times, and returns the revisions.
async fn publish(client: &Client, data_id: &str, count: usize) -> Vec<u64> {
    let mut revisions = Vec::new();
    for number in 0..count {
        let outcome = client.publish(&Key::new(data_id), &number.to_string()).await;
        revisions.push(outcome.acknowledged());
    }
    revisions
}

#[tokio::test]
#[ignore = "faults: waits for a node without a leader to close the watch"]
async fn watch_resumes_on_any_node_and_reports_what_it_cannot_send() {
    let mut cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    cluster.wait_for_feature_level().await;
    cluster.wait_converged().await;
    let clients = cluster.clients();
    let mut first = EventStream::open(&clients[0], "", &[]).await;
    assert_eq!(clients[0].held_polls().await, 1);
    let revisions = publish(&clients[1], "a", 20).await;
    assert_eq!(first.revisions(8).await, revisions[..8]);
    // The header takes precedence over the parameter.
    let headers = [("Last-Event-ID", first.last_id.as_str())];
    let mut second = EventStream::open(&clients[2], "after=0", &headers).await;
    assert_eq!(second.revisions(12).await, revisions[8..]);
    let cursor = second.last_id.clone();
    drop((first, second));
    wait_until_eq(0.0, async || clients[0].metric("quorate_watch_streams").await.unwrap()).await;

    let revisions = publish(&clients[0], "hot", 150).await;
    clients[1].get(&Key::new("hot"), ReadConsistency::Linearizable).await.unwrap();
    let mut late = EventStream::open(&clients[1], &format!("after={cursor}"), &[]).await;
    assert_eq!(late.next().await.unwrap()["type"], "gap");
    assert_eq!(late.revisions(100).await, revisions[50..]);

    let ahead = format!("after={}", revisions[149] + 1000);
    for (query, status, code) in [
        ("after=0", 410, "cursor_expired"),
        (&*format!("after=00000000000000ab:{}", revisions[149]), 410, "cursor_expired"),
        ("after=x", 400, "invalid_request"),
        ("types=config", 400, "invalid_request"),
        (&*ahead, 503, "unavailable"),
    ] {
        let response = clients[0].get_path(&format!("/quorate/v1/watch?{query}")).await.unwrap();
        assert_eq!((response.status, response.header("Quorate-Error")), (status, Some(code)));
    }
    check_rollout_events(&clients[0]).await;
    check_cli_resumes_and_leaderless_node_closes(&mut cluster).await;
}

async fn check_rollout_events(client: &Client) {
    let mut stream = EventStream::open(client, "types=rollout.*", &[]).await;
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h"}]});
    let change = StagedChange::start(client, &Key::new("a"), "staged", &strategy).await;
    let id = change.get().await["id"].clone();
    change.act("abort").await;
    loop {
        let event = stream.next().await.unwrap();
        assert_eq!(
            (&event["rollout"], &event["configs"][0]["dataId"]),
            (&id, &json!("a")),
            "{event}"
        );
        if event["type"] == "rollout.cancelled" || event["type"] == "rollout.rolled_back" {
            return;
        }
    }
}

async fn check_cli_resumes_and_leaderless_node_closes(cluster: &mut Cluster) {
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let [first, second] = [0, 1].map(|index| cluster.client(followers[index]).clone());
    let servers = format!("http://{},http://{}", first.address(), second.address());
    let error = quorate(&["watch", "--after", "0", "--server", &servers]).await.expect_failure();
    assert!(error.contains("cannot resume after 0") && error.contains("(410)"), "{error}");

    let mut revisions = publish(&second, "cli", 3).await;
    let mut command = Command::new(QUORATE);
    clear_quorate_env(command.as_std_mut());
    let after = (revisions[0] - 1).to_string();
    command.args(["watch", "--json", "--data-id", "cli", "--after", &after, "--server", &servers]);
    command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    for index in 0..6 {
        if index == 3 {
            cluster.node(followers[0]).kill();
            revisions.extend(publish(&second, "cli", 3).await);
        }
        let line = within("an event", READY_TIMEOUT, lines.next_line()).await.unwrap().unwrap();
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["revision"], revisions[index]);
    }
    drop(child);

    let mut stream = EventStream::open(&second, "", &[]).await;
    cluster.node(leader).kill();
    assert_eq!(stream.next().await, None);
    assert_eq!(stream.last_comment, "closed because this node has no leader");
}

#[tokio::test]
async fn watch_follows_current_permissions() {
    let mut auth = AuthCluster::start(1).await;
    let (cluster, client) = (&auth.cluster, auth.cluster.client(0));
    let publish = async |namespace: &str, data_id: &str| {
        let path = format!("{}&content=y", config_path(namespace, data_id));
        assert_eq!(auth.request_as("nacos", "POST", &path).await.0, 200);
    };
    let changed = async |stream: &mut EventStream| {
        let event = stream.next().await.unwrap();
        assert_eq!(event["actor"], "nacos", "{event}");
        let changes = event["changes"].as_array().unwrap().iter();
        changes.map(|it| it["dataId"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
    };
    let mut stream = EventStream::open(client, "", &[("accessToken", auth.token("one"))]).await;
    let change = |data_id: &str| json!({"publish": {"namespace": "prod", "group": "orders", "dataId": data_id, "content": "z"}});
    publish("dev", "hidden").await;
    let body = json!({"changes": [change("other"), change("app.yml")]}).to_string();
    let headers = [("accessToken", auth.token("nacos"))];
    assert_eq!(client.post_form("/quorate/v1/changes", &headers, &body).await.unwrap().status, 200);
    assert_eq!(changed(&mut stream).await, "app.yml");

    admin_ok(cluster, &["role", "grant", "reader", "dev:*:*", "r"]).await;
    admin_ok(cluster, &["role", "revoke", "reader", "prod:orders:config/app.yml", "r"]).await;
    publish("prod", "app.yml").await;
    publish("dev", "granted").await;
    assert_eq!(changed(&mut stream).await, "granted");

    admin_ok(cluster, &["user", "rm", "one"]).await;
    publish("dev", "late").await;
    assert_eq!(stream.next().await, None);
    assert!(stream.last_comment.contains("credential"), "{}", stream.last_comment);

    // An open watch does not delay a shutdown.
    let mut open = EventStream::open(client, "", &headers).await;
    auth.cluster.nodes()[0].signal("TERM");
    assert_eq!(within("the end of the watch", Duration::from_secs(5), open.next()).await, None);
    assert!(auth.cluster.node(0).wait_exit(READY_TIMEOUT).await.success());
}

#[tokio::test]
#[ignore = "long-faults: waits for the history to expire"]
async fn cursor_expires_with_history_for_watch_and_webhook() {
    let cluster = Cluster::start_standalone(&Options::default().with("--history-keep", "1m")).await;
    let (client, receiver) = (cluster.client(0), WebhookReceiver::start().await);
    receiver.subscribe(client, "hook").await;
    receiver.set_mode(ReceiverMode::Status(503));
    let revisions = publish(client, "old", 2).await;
    let is_kept = async || super::get(client, "history").await.to_string().contains("\"old\"");
    assert!(is_kept().await);
    wait_until("the history to expire", Duration::from_mins(4), async || {
        (!is_kept().await).then_some(())
    })
    .await;
    let path = format!("/quorate/v1/watch?after={}", revisions[0]);
    assert_eq!(client.get_path(&path).await.unwrap().status, 410);
    let mut stream = EventStream::open(client, &format!("after={}", revisions[1]), &[]).await;
    let new = publish(client, "new", 1).await;
    assert_eq!(stream.revisions(1).await, new);

    receiver.set_mode(ReceiverMode::Status(200));
    admin_ok(&cluster, &["webhook", "resume", "hook"]).await;
    receiver.wait_accepted(new[0]).await;
    let accepted = receiver.requests().into_iter().filter(|it| it.is_accepted);
    let accepted: Vec<_> = accepted.map(|it| it.event()).collect();
    let (gap, count) = (&accepted[0], accepted.len());
    assert_eq!((&gap["type"], &gap["expired"], count), (&json!("gap"), &json!(true), 2));
}

/// A watch that starts at a list's revision must get every change that the list lacks.
#[tokio::test]
async fn config_list_reports_exactly_the_revision_that_it_shows() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let write = async |writer: usize| {
        let mut revisions = Vec::new();
        for number in 0..100 {
            revisions.extend(publish(client, &format!("{writer}-{number}"), 1).await);
        }
        revisions
    };
    let list = async {
        let mut lists = Vec::new();
        while lists.last().is_none_or(|(_, total)| *total != json!(400)) {
            let response = client.get_path("/quorate/v1/configs?limit=1000").await.unwrap();
            let body: Value = serde_json::from_slice(&response.body).unwrap();
            lists.push((response.revision(), body["total"].clone()));
        }
        lists
    };
    let (written, lists) = tokio::join!(futures_util::future::join_all((0..4).map(&write)), list);
    for (revision, total) in lists {
        let expected = written.iter().flatten().filter(|it| **it <= revision).count();
        assert_eq!(total, json!(expected), "at revision {revision}");
    }
}
