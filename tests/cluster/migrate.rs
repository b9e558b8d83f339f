//! From one cluster to another while its clients go on: `quorate migrate`. The old one is a node that is asked as
//! Nacos is, of 3.x, or of 2.x by a server in front of it that has the older routes alone.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::process::Stdio;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio_util::task::TaskTracker;

use crate::harness::{
    Client, Cluster, Key, Options, Printed, QUORATE, READY, quorate_with, wait_until,
    without_settings,
};

/// A persistent instance, as a query.
const DB: &str = "serviceName=db&groupName=G&ip=127.0.0.1&port=9&ephemeral=false";

/// Two clusters, and somebody who moves.
pub(crate) struct Move {
    pub(crate) old: Cluster,
    pub(crate) new: Cluster,
    pub(crate) from: String,
}

impl Move {
    pub(crate) async fn new() -> Self {
        let old = Cluster::start(1).await;
        let mut new = old.beside(&Options::default());
        new.start_all();
        new.ready().await;
        let from = format!("http://{}", old.client(0).address());
        Self { old, new, from }
    }

    fn variables(&self) -> [(&'static str, String); 2] {
        let data = self.new.nodes()[0].data().to_str().unwrap().to_owned();
        let server = format!("http://{}", self.new.client(0).address());
        [("QUORATE_SERVER", server), ("QUORATE_DATA_DIR", data)]
    }

    pub(crate) async fn types(&self, line: &str) -> Printed {
        let variables = self.variables();
        let variables: Vec<_> = variables.iter().map(|(name, it)| (*name, &**it)).collect();
        let line = format!("migrate {line}").replace("FROM", &format!("--from {}", self.from));
        quorate_with(&line.split(' ').collect::<Vec<_>>(), &variables, "").await
    }

    /// The rows of a copy by their kinds: how many were found, here already, copied, different, refused.
    async fn counts(&self, line: &str) -> Value {
        let done = self.types(&format!("{line} --json")).await.done();
        let report: Value = serde_json::from_str(&done).unwrap();
        let many = |it: &Value| it.as_array().map_or(it.clone(), |lines| json!(lines.len()));
        let kinds = report["kinds"].as_object().unwrap().iter().map(|(kind, it)| {
            let counts = ["found", "same", "copied", "different", "refused"];
            (kind.clone(), Value::from(counts.map(|key| many(&it[key])).to_vec()))
        });
        Value::Object(kinds.collect())
    }
}

pub(crate) async fn call(client: &Client, method: &str, path: &str) -> String {
    let answer = client.call(method, path).await.unwrap();
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer.text().to_owned()
}

/// A namespace, configurations with all that can belong to them, and services that a person has made.
async fn fill(old: &Client) {
    call(
        old,
        "POST",
        "/v3/console/core/namespace?customNamespaceId=dev&namespaceName=Dev&namespaceDesc=x",
    )
    .await;
    for path in [
        "dataId=a.yaml&group=G&content=a:%201&type=yaml&desc=first&config_tags=x,y",
        "dataId=a.yaml&group=G&content=a:%202%0D%0A&type=yaml&desc=second&config_tags=x,y",
        "dataId=b&group=G&tenant=dev&content=%E6%B5%8B",
    ] {
        assert_eq!(call(old, "POST", &format!("/nacos/v1/cs/configs?{path}")).await, "true");
    }
    let beta = "/nacos/v1/cs/configs?dataId=a.yaml&group=G&content=beta";
    assert_eq!(old.post_with(beta, &[("betaIps", "127.0.0.9")]).await.unwrap().text(), "true");
    for path in [
        "service?serviceName=G@@kept&protectThreshold=0.5&metadata=%7B%22a%22%3A%22b%22%7D",
        "instance?serviceName=G@@db&ip=127.0.0.1&port=1&ephemeral=false&weight=2&clusterName=c",
        "instance?serviceName=G@@web&ip=127.0.0.1&port=2",
    ] {
        call(old, "POST", &format!("/nacos/v1/ns/{path}")).await;
    }
    call(old, "PUT", "/nacos/v1/ns/operator/switches?entry=healthCheckTimes&value=5").await;
}

/// A server that answers as somebody says, who is told the method and the path.
pub(crate) async fn answering<F: Future<Output = (u16, Bytes)> + Send + 'static>(
    answer: impl Fn(String, String) -> F + Clone + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let tracker = TaskTracker::new();
    let inner = tracker.clone();
    tracker.spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let answer = answer.clone();
            let service = service_fn(move |request: Request<hyper::body::Incoming>| {
                let path = request.uri().path_and_query().unwrap().as_str().to_owned();
                let answered = answer(request.method().to_string(), path);
                async move {
                    let (status, body) = answered.await;
                    let answer = Response::builder().status(status).body(Full::new(body)).unwrap();
                    Ok::<_, Infallible>(answer)
                }
            });
            inner.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    url
}

/// A server that has the routes of 2.x alone.
async fn older(of: &Client) -> String {
    let address = of.address();
    answering(move |method, path| async move {
        if path.contains("/v3/") || path.contains("/v2/") {
            return (404, Bytes::new());
        }
        let answer = Client::new(address).call(&method, &path).await.unwrap();
        (answer.status, answer.body)
    })
    .await
}

/// Real servers were asked for the same things, and their answers written down: `[status, body]` by request.
#[tokio::test]
async fn all_releases_are_understood() {
    let releases = [
        include_str!("recorded/nacos-1.4.8.json"),
        include_str!("recorded/nacos-2.5.1.json"),
        include_str!("recorded/nacos-3.0.3.json"),
    ];
    let mut person = Move::new().await;
    for (number, recorded) in (0..).zip(releases) {
        let answers: BTreeMap<String, (u16, String)> = serde_json::from_str(recorded).unwrap();
        let answers = Arc::new(answers);
        person.from = answering(move |method, path| {
            let answer = answers.get(&format!("{method} {path}")).cloned();
            let (status, body) = answer.unwrap_or((500, "this was not asked then".to_owned()));
            ready((status, body.into()))
        })
        .await;
        // What the first one had is there when the others come.
        let (same, copied) = if number == 0 { (0, 1) } else { (1, 0) };
        let counts = |count: u64| json!([count, count * same, count * copied, 0, 0]);
        let want = json!({"namespaces": counts(1), "configurations": counts(2), "releases": counts(1),
            "services": counts(2), "switches": [8, 8, 0, 0, 0]});
        let line = "copy FROM --user nacos --password-file /dev/null --history 5";
        assert_eq!(person.counts(line).await, want, "{number}");
    }
    let new = person.new.client(0);
    let path = "/nacos/v1/cs/configs?show=all&dataId=app.yaml&group=orders";
    let shown: Value = serde_json::from_str(&call(new, "GET", path).await).unwrap();
    for (key, want) in [
        ("content", "pool: 10\n"),
        ("desc", "the shop"),
        ("configTags", "eu,db"),
        ("appName", "shop"),
    ] {
        assert_eq!(shown[key], want, "{key}");
    }
    let instances = "/nacos/v1/ns/instance/list?serviceName=orders@@db&namespaceId=dev";
    assert!(call(new, "GET", instances).await.contains("\"zone\":\"a\""));
}

#[tokio::test]
async fn all_is_copied_once_and_nothing_is_overwritten() {
    let mut person = Move::new().await;
    fill(person.old.client(0)).await;
    let new = person.new.client(0).clone();
    let first = json!({"namespaces": [1, 0, 1, 0, 0], "configurations": [2, 0, 2, 0, 0],
        "releases": [1, 0, 1, 0, 0], "services": [2, 0, 2, 0, 0], "switches": [8, 7, 1, 0, 0]});
    let again = json!({"namespaces": [1, 1, 0, 0, 0], "configurations": [2, 2, 0, 0, 0],
        "releases": [1, 1, 0, 0, 0], "services": [2, 2, 0, 0, 0], "switches": [8, 8, 0, 0, 0]});
    assert_eq!(person.counts("plan FROM").await, first);
    let key = Key::new("a.yaml");
    let key = Key { group: "G".to_owned(), ..key };
    assert_eq!(new.read(&key).await, None, "nothing was written");

    assert_eq!(person.counts("copy FROM --history 5").await, first);
    assert_eq!(new.read(&key).await.as_deref(), Some("a: 2\r\n"));
    let shown = call(&new, "GET", "/nacos/v1/cs/configs?show=all&dataId=a.yaml&group=G").await;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(
        (&shown["desc"], &shown["configTags"], &shown["type"]),
        (&"second".into(), &"x,y".into(), &"yaml".into())
    );
    let history =
        call(&new, "GET", "/quorate/v1/history?namespace=public&group=G&dataId=a.yaml").await;
    assert_eq!(
        history.matches("\"revision\"").count(),
        3,
        "both contents, and a release: {history}"
    );
    let beta = call(&new, "GET", "/nacos/v1/cs/configs?beta=true&dataId=a.yaml&group=G").await;
    assert!(beta.contains("127.0.0.9"), "{beta}");
    let instances = "/nacos/v1/ns/instance/list?serviceName=G@@db";
    let instances = call(&new, "GET", instances).await;
    assert!(instances.contains("\"weight\":2.0") && instances.contains("\"clusterName\":\"c\""));
    assert_eq!(person.counts("copy FROM").await, again);

    // One that has the older routes alone has the same.
    person.from = older(person.old.client(0)).await;
    assert_eq!(person.counts("copy FROM").await, again);

    assert!(new.publish(&key, "mine").await.is_acknowledged());
    let done = person.types("copy FROM").await.done();
    assert!(
        done.contains("DIFFERENT configurations") && done.contains("public/G/a.yaml"),
        "{done}"
    );
    assert_eq!(new.read(&key).await.as_deref(), Some("mine"));
    person.types("copy FROM --replace").await.done();
    assert_eq!(new.read(&key).await.as_deref(), Some("a: 2\r\n"));
    let differs = person.types("verify FROM").await;
    assert!(!differs.success && differs.out.contains("public/G/web"), "{differs:?}");
}

#[tokio::test]
async fn what_is_half_there_is_completed() {
    let person = Move::new().await;
    let (old, new) = (person.old.client(0).clone(), person.new.client(0).clone());
    // Clients write to namespaces that nobody has made, and no list has them.
    let ghost = "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP&tenant=ghost";
    call(&old, "POST", &format!("{ghost}&content=1")).await;
    let found = person.counts("copy FROM --namespaces ghost").await;
    assert_eq!(found["configurations"], json!([1, 0, 1, 0, 0]));
    assert_eq!(call(&new, "GET", ghost).await, "1");
    let mistyped = person.types("copy FROM --namespaces gohst").await;
    assert!(!mistyped.success && mistyped.err.contains("there is no namespace gohst"));

    // A copy that was broken off has made the service alone.
    call(&old, "POST", &format!("/nacos/v1/ns/instance?{DB}&weight=2")).await;
    call(&new, "POST", "/nacos/v1/ns/service?serviceName=db&groupName=G").await;
    let found = person.counts("copy FROM").await;
    assert_eq!(found["services"], json!([1, 0, 1, 0, 0]));
    assert!(person.types("verify FROM").await.success);
    call(&new, "PUT", &format!("/nacos/v1/ns/instance?{DB}&weight=3")).await;
    let differs = person.types("verify FROM").await;
    assert!(!differs.success && differs.out.contains("public/G/db"), "{differs:?}");

    // A release by tag comes from tables alone.
    let folder = person.new.nodes()[0].data();
    let (configs, grays) = (folder.join("configs.tsv"), folder.join("grays.tsv"));
    let head = "data_id\tgroup_id\ttenant_id\tcontent\ttype\tapp_name\tc_desc";
    std::fs::write(&configs, format!("{head}\na\tDEFAULT_GROUP\t\tall\ttext\t\t\n")).unwrap();
    let rule = r#"{"type":"tag","version":"1.0.0","expr":"blue","priority":1}"#;
    let gray = format!(
        "data_id\tgroup_id\ttenant_id\tcontent\tgray_rule\na\tDEFAULT_GROUP\t\tsome\t{rule}\n"
    );
    std::fs::write(&grays, gray).unwrap();
    let line = format!("copy --tables {} {}", configs.display(), grays.display());
    assert_eq!(person.counts(&line).await["releases"], json!([1, 0, 1, 0, 0]));
    assert_eq!(person.counts(&line).await["releases"], json!([1, 1, 0, 0, 0]));
    let tagged = "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP&tag=blue";
    assert_eq!(call(&new, "GET", tagged).await, "some");
    let formal = "/nacos/v1/cs/configs?dataId=a&group=DEFAULT_GROUP";
    assert_eq!(call(&new, "GET", formal).await, "all");
}

#[tokio::test]
async fn both_clusters_are_equal_until_it_is_finished() {
    let person = Move::new().await;
    let (old, new) = (person.old.client(0), person.new.client(0));
    let key = Key::new("a");
    assert!(old.publish(&key, "1").await.is_acknowledged());
    call(old, "POST", "/nacos/v1/ns/instance?serviceName=web&ip=10.0.0.1&port=1&weight=3").await;
    call(new, "POST", "/nacos/v1/ns/instance?serviceName=web&ip=10.0.0.2&port=1").await;

    let mut following = follow(&person);
    let has = async |client: &Client, key: &Key, content: Option<&str>| {
        wait_until("both have it", READY, async || {
            (client.read(key).await.as_deref() == content).then_some(())
        })
        .await;
    };
    has(new, &key, Some("1")).await;
    assert!(new.publish(&key, "2").await.is_acknowledged());
    has(old, &key, Some("2")).await;
    assert!(old.publish(&key, "3").await.is_acknowledged());
    has(new, &key, Some("3")).await;
    let other = Key::new("b");
    assert!(new.publish(&other, "b").await.is_acknowledged());
    has(old, &other, Some("b")).await;
    assert!(old.remove(&other).await.is_acknowledged());
    has(new, &other, None).await;
    // Two would undo each other's work: the one that came last goes on.
    let mut first = std::mem::replace(&mut following, follow(&person));
    assert_eq!(first.wait().await.unwrap().code(), Some(1));
    let itself = person.types(&format!("plan --from http://{}", new.address())).await.refused();
    assert!(itself.contains("is a node of the cluster to which"), "{itself}");

    let list = "/nacos/v1/ns/instance/list?serviceName=web";
    let sees = async |client: &Client, wanted: &[&str]| {
        wait_until("the same instances", READY, async || {
            let seen: Value = serde_json::from_str(&call(client, "GET", list).await).unwrap();
            let hosts = seen["hosts"].as_array().unwrap();
            let mut ips: Vec<_> = hosts.iter().map(|it| it["ip"].as_str().unwrap()).collect();
            ips.sort_unstable();
            (ips == wanted).then_some(())
        })
        .await;
    };
    for client in [old, new] {
        sees(client, &["10.0.0.1", "10.0.0.2"]).await;
    }
    call(old, "DELETE", "/nacos/v1/ns/instance?serviceName=web&ip=10.0.0.1&port=1").await;
    sees(new, &["10.0.0.2"]).await;

    call(old, "POST", "/nacos/v1/ns/instance?serviceName=web&ip=10.0.0.3&port=1").await;
    sees(new, &["10.0.0.2", "10.0.0.3"]).await;
    let refused = person.types("finish FROM").await;
    assert!(!refused.success && refused.out.contains("10.0.0.3:1"), "{refused:?}");
    call(old, "DELETE", "/nacos/v1/ns/instance?serviceName=web&ip=10.0.0.3&port=1").await;
    sees(new, &["10.0.0.2"]).await;
    person.types("finish FROM").await.done();
    assert!(following.wait().await.unwrap().success());
    sees(old, &[]).await;
    sees(new, &["10.0.0.2"]).await;
}

/// What no list tells, and what nobody registers again.
#[tokio::test]
async fn what_belongs_to_a_content_and_what_stays_are_followed_too() {
    const KEY: &str = "/nacos/v1/cs/configs?dataId=a&group=G";
    const DB: &str = "/nacos/v1/ns/instance?serviceName=db&ip=127.0.0.1&port=1&ephemeral=false";
    let (shown, beta) = (format!("{KEY}&show=all"), format!("{KEY}&beta=true"));
    let list = "/nacos/v1/ns/instance/list?serviceName=db";
    let person = Move::new().await;
    let (old, new) = (person.old.client(0), person.new.client(0));
    let says = async |client: &Client, path: &str, has: bool, what: &str| {
        wait_until(&format!("{path} with {what}: {has}"), READY, async || {
            (call(client, "GET", path).await.contains(what) == has).then_some(())
        })
        .await;
    };
    call(old, "POST", &format!("{KEY}&content=1&desc=first&config_tags=x")).await;
    call(old, "POST", &format!("{DB}&healthy=false")).await;
    let following = follow(&person);
    says(new, &shown, true, "first").await;
    says(new, list, true, "127.0.0.1").await;
    assert!(call(new, "GET", DB).await.contains("\"healthy\":false"), "as it is there");

    call(new, "POST", &format!("{KEY}&content=1&desc=second&config_tags=")).await;
    says(old, &shown, true, "second").await;
    says(old, &shown, false, "\"configTags\":\"x\"").await;
    let release = format!("{KEY}&content=2");
    let released = old.post_with(&release, &[("betaIps", "10.0.0.9")]).await.unwrap();
    assert_eq!(released.text(), "true");
    says(new, &beta, true, "10.0.0.9").await;
    call(new, "DELETE", &beta).await;
    says(old, &beta, false, "10.0.0.9").await;

    call(new, "PUT", &format!("{DB}&weight=3")).await;
    says(old, list, true, "\"weight\":3.0").await;
    call(old, "DELETE", DB).await;
    says(new, list, false, "127.0.0.1").await;
    end(following).await;
}

/// What differed before anything followed: the old cluster is right, for a copy is younger than what it is of. Later
/// what was removed while nobody looked is removed on the other side, too, unless much seems to be lost.
#[tokio::test]
async fn what_happened_while_nobody_followed_is_made_up_for() {
    let person = Move::new().await;
    let (old, new) = (person.old.client(0), person.new.client(0));
    let keys: Vec<_> = (0..30).map(|number| Key::new(format!("k{number}"))).collect();
    for key in &keys {
        assert!(old.publish(key, "1").await.is_acknowledged());
    }
    let described = "/nacos/v1/cs/configs?dataId=k20&group=G";
    call(old, "POST", &format!("{described}&content=1&desc=kept")).await;
    assert!(new.publish(&keys[0], "a copy of what was there before").await.is_acknowledged());
    let is = async |client: &Client, key: &Key, content: Option<&str>| {
        let has = async || (client.read(key).await.as_deref() == content).then_some(());
        wait_until("both are equal", READY, has).await;
    };
    let following = follow(&person);
    let marker = "/nacos/v1/cs/configs?dataId=migration.json&group=QUORATE";
    let mut known = wait_until("it is written down that both are equal", READY, async || {
        let known = new.get_path(marker).await.unwrap();
        let known: Value = serde_json::from_str(known.text()).ok()?;
        (known["equalAt"] != 0).then_some(known)
    })
    .await;
    end(following).await;
    for key in [&keys[0], &keys[29]] {
        assert_eq!(new.read(key).await.as_deref(), Some("1"));
    }
    assert_eq!(old.read(&keys[0]).await.as_deref(), Some("1"));
    assert_eq!(known["detailsSeen"], true);

    // As if it had ended before it had asked what is said of each: what is here is a younger copy then.
    known["detailsSeen"] = json!(false);
    call(new, "POST", &format!("{described}&content=1&desc=younger")).await;
    // As if it had been so for long: clocks may differ by a minute.
    known["equalAt"] = json!(known["equalAt"].as_u64().unwrap() + 120_000);
    let path = format!("{marker}&type=json&content={}", known.to_string().replace('"', "%22"));
    assert_eq!(call(new, "POST", &path).await, "true");
    assert!(new.remove(&keys[1]).await.is_acknowledged());
    let following = follow(&person);
    is(old, &keys[1], None).await;
    let described = format!("{described}&show=all");
    wait_until("the old description", READY, async || {
        call(new, "GET", &described).await.contains("kept").then_some(())
    })
    .await;
    assert!(call(old, "GET", &described).await.contains("kept"));
    end(following).await;

    for key in &keys[2..15] {
        assert!(old.remove(key).await.is_acknowledged());
    }
    let mut following = follow_with(&person, Stdio::piped());
    let mut complaints = BufReader::new(following.stderr.take().unwrap()).lines();
    let complaint = complaints.next_line().await.unwrap().unwrap();
    assert!(complaint.contains("13 configurations are gone there"), "{complaint}");
    end(following).await;
    assert_eq!(new.read(&keys[2]).await.as_deref(), Some("1"), "it may be ill");
}

pub(crate) async fn end(mut following: Child) {
    let id = following.id().unwrap().to_string();
    assert!(Command::new("kill").arg(id).status().await.unwrap().success());
    assert!(following.wait().await.unwrap().success());
}

pub(crate) fn follow(person: &Move) -> Child {
    follow_with(person, Stdio::inherit())
}

fn follow_with(person: &Move, complaints: Stdio) -> Child {
    let mut command = Command::new(QUORATE);
    without_settings(command.as_std_mut());
    command.args(["migrate", "follow", "--every", "100ms", "--from", &person.from]);
    command.envs(person.variables()).kill_on_drop(true).stdout(Stdio::null()).stderr(complaints);
    command.spawn().expect("the binary starts")
}
