//! Tenant isolation. No API lets a user read or change another tenant's data, or direct a health
//! check at a forbidden address.

use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener as Silent};

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::dns::{over_udp, question, served_at};
use crate::harness::{Cluster, GrpcClient, Options, READY, wait_until, within};
use crate::rights::{FORBIDDEN, Guarded, config, run};

#[tokio::test]
async fn nobody_gets_at_what_is_of_others() {
    let options = Options::default()
        .with("--dns-listen", "127.0.0.1:0")
        .with("--probe-networks", "127.0.0.1/32");
    let guarded = Guarded::start_with(1, options).await;
    let checked = Checked::begin(&guarded).await;
    what_is_judged_is_what_is_done(&guarded).await;
    history_is_of_its_configuration(&guarded).await;
    polls_name_what_may_be_read(&guarded).await;
    changes_are_undone_by_who_may_write(&guarded).await;
    patterns_tell_what_may_be_read(&guarded).await;
    addresses_are_told_to_who_may_read_them(&guarded).await;
    checked.end().await;
}

/// Posts a form or JSON body as `user`, with a long poll timeout of 30 s.
async fn post(guarded: &Guarded, user: &str, path: &str, body: &str) -> (u16, String) {
    let headers = [("accessToken", guarded.token(user)), ("Long-Pulling-Timeout", "30000")];
    let answer = guarded.cluster.client(0).post_form(path, &headers, body).await.unwrap();
    (answer.status, answer.text().to_owned())
}

/// Check 19.
async fn what_is_judged_is_what_is_done(guarded: &Guarded) {
    let path = "/nacos/v1/cs/configs?dataId=twice&group=g&tenant=";
    for (query, form, is_let) in [
        ("dev", "&tenant=prod", true),
        ("dev&tenant=prod", "", true),
        ("prod", "&tenant=dev", false),
        ("prod&tenant=dev", "", false),
    ] {
        let asked = format!("{path}{query}");
        let (status, text) = post(guarded, "dev", &asked, &format!("content=y{form}")).await;
        let is_as_it_should = if is_let { text == "true" } else { text.contains(FORBIDDEN) };
        assert!(is_as_it_should, "{query} {form}: {status} {text}");
        assert_eq!(guarded.ask("nacos", "GET", &format!("{path}prod")).await.0, 404);
    }
}

/// Check 20.
async fn history_is_of_its_configuration(guarded: &Guarded) {
    let path = "/nacos/v1/cs/history?search=accurate&dataId=app.yml&group=orders&tenant=prod";
    let (_, text) = guarded.ask("nacos", "GET", &format!("{path}&pageNo=1&pageSize=9")).await;
    let page: Value = serde_json::from_str(&text).unwrap();
    let theirs = page["pageItems"][0]["id"].as_str().expect("an id").to_owned();
    for path in [
        "/nacos/v1/cs/history?dataId=a&group=g&tenant=dev&nid=",
        "/nacos/v2/cs/history?dataId=a&group=g&namespaceId=dev&nid=",
        "/nacos/v3/admin/cs/history?dataId=a&groupName=g&namespaceId=dev&nid=",
    ] {
        let ask = async |user, nid: &str| guarded.ask(user, "GET", &format!("{path}{nid}")).await;
        assert_eq!(ask("dev", &theirs).await, ask("dev", "987654321").await, "{path}");
        assert_ne!(ask("nacos", &theirs).await, ask("nacos", "987654321").await, "{path}");
    }
}

/// Check 21.
async fn polls_name_what_may_be_read(guarded: &Guarded) {
    let line = |data_id: &str, group: &str, tenant: &str| {
        format!("{data_id}%02{group}%02{}%02{tenant}%01", "0".repeat(32))
    };
    let (own, theirs) = (line("a", "g", "dev"), line("app.yml", "orders", "prod"));
    let poll = async |lines: String| {
        let path = "/nacos/v1/cs/configs/listener";
        post(guarded, "dev", path, &format!("Listening-Configs={lines}")).await
    };
    let both = poll(format!("{theirs}{own}")).await;
    assert_eq!(both, (200, "a%02g%02dev%01\n".to_owned()));
    let (status, text) = poll(theirs).await;
    assert!(status == 403 && text.contains(FORBIDDEN), "{status} {text}");
}

/// Check 24. The response also must not reveal whether the config has changed since.
async fn changes_are_undone_by_who_may_write(guarded: &Guarded) {
    let write = async |content: &str| {
        let path = format!("{}&content={content}", config("prod", "undo"));
        let header = [("accessToken", guarded.token("nacos"))];
        guarded.cluster.client(0).post_with(&path, &header).await.unwrap().revision()
    };
    for revision in [write("old").await, write("new").await] {
        for force in [false, true] {
            let body = json!({"revision": revision, "force": force}).to_string();
            let path = "/quorate/v1/changes/rollback";
            let (status, text) = post(guarded, "dev", path, &body).await;
            assert!(status == 403 && text.contains(FORBIDDEN), "{body}: {status} {text}");
        }
    }
    assert_eq!(guarded.ask("nacos", "GET", &config("prod", "undo")).await.1, "new");
}

/// Check 25.
async fn patterns_tell_what_may_be_read(guarded: &Guarded) {
    let mut client = GrpcClient::set_up(guarded.cluster.nodes()[0].grpc()).await.unwrap();
    // The client claims to know an existing key that it may not read. The key must not be reported
    // as deleted.
    let watch = json!({"groupKeyPattern": "prod>>*>>*", "watchType": "WATCH", "initializing": true,
        "receivedGroupKeys": ["other+orders+prod"]});
    let one = guarded.token("one");
    let told = client.ask_as(one, "ConfigFuzzyWatchRequest", &watch).await.unwrap();
    assert!(told.is_success(), "{told:?}");
    let mut next =
        async |kind: &str| within("a push", READY, client.pushed(kind)).await.unwrap().body;
    let first = next("ConfigFuzzyWatchSyncRequest").await;
    let keys: Vec<_> =
        first["contexts"].as_array().unwrap().iter().map(|it| &it["groupKey"]).collect();
    assert_eq!(keys, ["app.yml+orders+prod"], "{first}");
    for (method, data_id) in [("POST", "new"), ("DELETE", "other"), ("DELETE", "app.yml")] {
        let path = format!("{}&content=x", config("prod", data_id));
        assert_eq!(guarded.ask("nacos", method, &path).await.0, 200);
    }
    let change = next("ConfigFuzzyWatchChangeNotifyRequest").await;
    assert_eq!(change["groupKey"], "app.yml+orders+prod", "{change}");
}

/// Checks 16 and 58.
async fn addresses_are_told_to_who_may_read_them(guarded: &Guarded) {
    let instance = "/nacos/v1/ns/instance?serviceName=orders%40%40cart&namespaceId=prod";
    let instance = format!("{instance}&ip=10.0.0.9&port=80&ephemeral=false");
    assert_eq!(guarded.ask("nacos", "POST", &instance).await.1, "ok");
    let targets = "/nacos/prometheus/namespaceId/prod";
    assert!(guarded.ask("nacos", "GET", targets).await.1.contains("10.0.0.9"));
    assert_eq!(guarded.ask("dev", "GET", targets).await, (200, "[]".to_owned()));

    let server = served_at(&guarded.cluster.nodes()[0]).await;
    let question = question("cart.orders.prod.quorate.", RecordType::A, None);
    let ask = async || over_udp(server, &question).await.1;
    let told = ask().await;
    assert_eq!((told.metadata.response_code, told.answers.len()), (ResponseCode::Refused, 0));
    run(&guarded.cluster, &["role", "grant", "dns", "prod:*:naming/*", "r"]).await;
    // A node that has just started returns SERVFAIL.
    let told = wait_until("an answer", READY, async || {
        let told = ask().await;
        (told.metadata.response_code == ResponseCode::NoError).then_some(told)
    })
    .await;
    assert_eq!(told.answers.len(), 1, "{told:?}");
}

/// Mock endpoints for testing that health checks do not follow redirects.
struct Checked {
    /// The registered instance. It redirects to `elsewhere`.
    sends_on: TcpListener,
    elsewhere: Silent,
}

impl Checked {
    /// Registers the instance. The first health checks arrive a few seconds later.
    async fn begin(guarded: &Guarded) -> Self {
        let checked =
            Self { sends_on: TcpListener::bind("127.0.0.1:0").await.unwrap(), elsewhere: silent() };
        let service = "serviceName=checked&namespaceId=prod";
        let checker =
            "%7B%22type%22%3A%22HTTP%22%2C%22path%22%3A%22%2F%22%2C%22headers%22%3A%22%22%7D";
        let cluster = format!(
            "/nacos/v1/ns/cluster?{service}&clusterName=DEFAULT&checkPort=80&useInstancePort4Check=true\
             &healthChecker={checker}"
        );
        let port = checked.sends_on.local_addr().unwrap().port();
        let path =
            format!("/nacos/v1/ns/instance?{service}&ephemeral=false&ip=127.0.0.1&port={port}");
        assert_eq!(guarded.ask("nacos", "POST", &path).await.1, "ok");
        assert_eq!(guarded.ask("nacos", "PUT", &cluster).await.1, "ok");
        checked
    }

    /// Check 31.
    async fn end(self) {
        let location = self.elsewhere.local_addr().unwrap();
        let answer = format!(
            "HTTP/1.1 302 Found\r\nLocation: http://{location}/\r\nContent-Length: 0\r\n\r\n"
        );
        // When the second health check arrives, the first one has finished, including any redirect.
        for _ in 0..2 {
            let (mut stream, _) = within("a check", READY, self.sends_on.accept()).await.unwrap();
            let mut asked = [0; 1024];
            let length = stream.read(&mut asked).await.unwrap();
            assert!(asked[..length].starts_with(b"GET / HTTP/1.1\r\n"));
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
        is_untouched(&self.elsewhere);
    }
}

/// Binds a listener that must receive no connection, on the first free port in `ports`.
fn silent_at(ports: &[u16]) -> Silent {
    let bound = ports.iter().find_map(|port| Silent::bind(("127.0.0.1", *port)).ok());
    let listener = bound.expect("a free port");
    listener.set_nonblocking(true).unwrap();
    listener
}

fn silent() -> Silent {
    silent_at(&[0])
}

fn is_untouched(listener: &Silent) {
    let called = listener.accept().map(drop).map_err(|error| error.kind());
    assert_eq!(called, Err(ErrorKind::WouldBlock));
}

/// Registers an instance at `mock`, and waits until the node logs that it will not check it.
async fn is_not_checked(guarded: &Guarded, mock: Silent) {
    let port = mock.local_addr().unwrap().port();
    let path = "/nacos/v1/ns/instance?serviceName=s&namespaceId=prod&ephemeral=false&ip=127.0.0.1";
    let path = format!("{path}&port={port}");
    assert_eq!(guarded.ask("nacos", "POST", &path).await.1, "ok");
    let node = &guarded.cluster.nodes()[0];
    let is_it = |line: &str| line.contains("health check skipped") && line.contains(&format!("port={port}"));
    wait_until("a line in the log", READY, async || node.log().lines().any(is_it).then_some(()))
        .await;
    is_untouched(&mock);
}

/// Check 32.
#[tokio::test]
async fn a_node_that_others_reach_connects_to_nobody_on_its_machine() {
    let home = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare_alone(&Guarded::options(&home, Options::default())).await;
    // The resolver (inet_aton) maps this form to the same loopback address, but the node treats it
    // as a host name that other machines can reach.
    let http = cluster.client(0).address();
    let IpAddr::V4(ip) = http.ip() else { panic!("{http}") };
    let [a, b, c, d] = ip.octets().map(u32::from);
    let name = format!("{a}.{b}.{:#x}:{}", c * 256 + d, http.port());
    cluster.node(0).set_flag("--http-listen", &name);
    cluster.start_all();
    cluster.ready().await;
    is_not_checked(&Guarded::of(cluster, home).await, silent()).await;
}

/// Check 32, where the networks are named.
#[tokio::test]
async fn nodes_connect_to_nobody_beyond_the_networks_that_are_named() {
    let options = Options::default().with("--probe-networks", "127.0.0.2/32");
    is_not_checked(&Guarded::start_with(1, options).await, silent()).await;
}

/// Otherwise, a user who registers an instance could make a node send requests to itself or a peer
/// from a trusted address.
#[tokio::test]
async fn the_ports_of_nodes_are_not_checked() {
    let options = Options::default().with("--probe-networks", "127.0.0.0/8");
    let guarded = Guarded::start_with(1, options).await;
    let node = &guarded.cluster.nodes()[0];
    let ports = [node.client().address(), node.grpc(), node.peer_address()].map(|it| it.port());
    // Use the node's ports on another loopback address, so that the mock would receive any health
    // check.
    is_not_checked(&guarded, silent_at(&ports)).await;
}
