//! The rows for the resources of one node. Both teams take them on the first node, from one address.

use anyhow::{Result, bail, ensure};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use rustix::process::{Resource as ProcessLimit, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::Resource;
use super::team::{HeldUnit, Team, overlapping};
use crate::auth::fixture::AuthCluster;
use crate::harness::{GrpcClient, Options, READY_TIMEOUT, wait_until};

/// Opens a connection that acknowledges its pushes, and sends requests until one fails.
async fn hold_grpc(
    team: &mut Team,
    kind: &'static str,
    bodies: impl IntoIterator<Item = Value, IntoIter: Send + 'static>,
) -> Result<()> {
    let (mut stream, token, bodies) =
        (team.connect(0).await?, team.token.clone(), bodies.into_iter());
    let take = async move {
        let (mut client, mut unit) = (stream.share_connection(), HeldUnit::new());
        unit.spawn(async move { drop(stream.next_push("").await) });
        for body in bodies {
            let response = client.request_as(&token, kind, &body).await?;
            let is_final = !response.is_success() && response.kind == "SubscribeServiceResponse";
            assert!(!is_final, "the Go SDK would not repeat this subscription: {response:?}");
            ensure!(response.is_success(), "{}", response.text);
        }
        Ok(unit)
    };
    overlapping(team, take).await
}

/// Sends the headers of a request with a body of this length on a new connection.
async fn send_headers(team: &Team, request: &str, length: usize) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(team.nodes[0].0.address()).await?;
    let headers = format!(
        "{request} HTTP/1.1\r\nHost: x\r\naccessToken: {}\r\nLong-Pulling-Timeout: 3000000\r\n\
         Content-Length: {length}\r\n\r\n",
        team.token
    );
    stream.write_all(headers.as_bytes()).await?;
    Ok(stream)
}

/// Reads the start of a response, which must be a success.
async fn expect_ok(stream: &mut TcpStream) -> Result<()> {
    let mut bytes = Vec::with_capacity(2048);
    stream.read_buf(&mut bytes).await?;
    ensure!(bytes.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&bytes));
    Ok(())
}

/// Sends a GET request in the team's namespace, and keeps its connection without reading the rest.
async fn hold_http(team: &mut Team, path: &str) -> Result<()> {
    let mut stream = send_headers(team, &format!("GET {path}&tenant={}", team.name), 0).await?;
    expect_ok(&mut stream).await?;
    team.held.push(Box::new(stream));
    Ok(())
}

fn config(team: &Team, data_id: &str) -> Value {
    json!({"tenant": team.name, "group": "G", "dataId": data_id, "content": "x"})
}

const GRPC_CONNECTIONS: Resource = Resource {
    memory_mib: 512,
    flags: &[("--max-grpc-connections", "256")],
    bound: 256,
    take: |team, _| {
        let query = config(team, "app");
        hold_grpc(team, "ConfigQueryRequest", [query]).boxed_local()
    },
    ends_with_connection: true,
    rejection: Some("capacity for gRPC connections"),
    alarm: Some("gRPC connections"),
};

/// Groups of 40 connections fill the default limit.
const HTTP_CONNECTIONS: Resource = Resource {
    memory_mib: 256,
    flags: &[("--http-idle-timeout", "1h")],
    bound: 157,
    take: |team, _| {
        async move {
            let limit = getrlimit(ProcessLimit::Nofile);
            setrlimit(ProcessLimit::Nofile, Rlimit { current: limit.maximum, ..limit })?;
            for _ in 0..40 {
                hold_http(team, "/nacos/v1/cs/configs?group=G&dataId=app").await?;
            }
            Ok(())
        }
        .boxed_local()
    },
    ends_with_connection: true,
    rejection: Some("capacity for connections"),
    alarm: Some("capacity for connections"),
};

/// Each client has listeners of 15 kB.
const LISTENERS: Resource = Resource {
    memory_mib: 512,
    flags: &[("QUORATE_TEST_BOUNDS", "listener-bytes=615000")],
    bound: 41,
    take: |team, n| {
        let name = team.name;
        let key = |at| json!({"tenant": name, "group": "G", "dataId": format!("{n}-{at:0237}")});
        let listen = json!({"configListenContexts": (0..40).map(key).collect::<Vec<_>>()});
        hold_grpc(team, "ConfigBatchListenRequest", [listen]).boxed_local()
    },
    ends_with_connection: true,
    rejection: Some("capacity for listeners and subscriptions"),
    alarm: Some("listeners and subscriptions"),
};

const SUBSCRIPTIONS: Resource = Resource {
    take: |team, n| {
        let name = team.name;
        let requests = (0..10).map(move |at| {
            json!({"namespace": name, "serviceName": format!("{n}-{at:0455}"), "subscribe": true})
        });
        hold_grpc(team, "SubscribeServiceRequest", requests).boxed_local()
    },
    ..LISTENERS
};

const FUZZY_WATCHES: Resource = Resource {
    flags: &[],
    bound: 20,
    take: |team, n| {
        let pattern = format!("{}>>G>>{n}*", team.name);
        let watch = json!({"groupKeyPattern": pattern, "watchType": "WATCH"});
        hold_grpc(team, "ConfigFuzzyWatchRequest", [watch]).boxed_local()
    },
    rejection: Some("fuzzy watch pattern over limit"),
    alarm: Some("fuzzy watch patterns"),
    ..GRPC_CONNECTIONS
};

const EVENT_WATCHES: Resource = Resource {
    flags: &[("--max-held-polls", "20")],
    bound: 20,
    take: |team, _| hold_http(team, "/quorate/v1/watch?dataId=none").boxed_local(),
    rejection: Some("capacity for long polls"),
    alarm: Some("long polls"),
    ..GRPC_CONNECTIONS
};

const LONG_POLLS: Resource = Resource {
    take: |team, n| {
        async move {
            let client = team.nodes[0].0.clone();
            let (before, is_healthy) = (client.held_polls().await, team.name == "pay");
            let keys = format!("Listening-Configs={n}%02G%02%02{}%01", team.name);
            let mut stream =
                send_headers(team, &format!("POST /nacos/v1/cs/configs/listener?{keys}"), 0)
                    .await?;
            let take = async move {
                let held = async { while client.held_polls().await <= before {} };
                tokio::select! {
                    response = expect_ok(&mut stream) => bail!("{response:?}"),
                    // A later poll of `shop` could mistake one of `pay` for itself.
                    () = held, if is_healthy || n < 20 => {}
                }
                let mut unit = HeldUnit::new();
                unit.spawn(async move { drop(stream.read_u8().await) });
                Ok(unit)
            };
            overlapping(team, take).await
        }
        .boxed_local()
    },
    rejection: Some("too many long polls"),
    ..EVENT_WATCHES
};

/// A team's first request takes its lock, and the others wait for it.
const LOCK_WAITERS: Resource = Resource {
    flags: &[("QUORATE_TEST_BOUNDS", "lock-waiters=64")],
    bound: 64,
    take: |team, n| {
        async move {
            let lock = json!({"key": team.name, "lockType": "NON_REENTRANT", "owner": format!("o{n}"),
                "expiredTime": 1_800_000, "waitTime": 600_000});
            let body = json!({"lockOperationEnum": "ACQUIRE", "lockInstance": lock});
            let result = team.request(0, "LockOperationRequest", &body).await?;
            ensure!(result["lockResult"]["errorMessage"].is_null(), "{result}");
            Ok(())
        }
        .boxed_local()
    },
    rejection: Some("too many clients are waiting for locks"),
    alarm: Some("lock waiters"),
    ..GRPC_CONNECTIONS
};

/// Uploads of 1 MiB stall before their end. A complete one shows whether there is room.
const REQUEST_BODIES: Resource = Resource {
    memory_mib: 512,
    flags: &[],
    bound: 56,
    take: |team, _| {
        async move {
            let request = format!("POST /quorate/v1/configs/check?namespace={}", team.name);
            let draft = json!({"type": "text", "content": "x".repeat(70_000)}).to_string();
            let mut stalled = send_headers(team, &request, (1 << 20) + 1).await?;
            let mut complete = send_headers(team, &request, 1 << 20).await?;
            let body = " ".repeat((1 << 20) - draft.len()) + &draft;
            // The server closes the connection when it rejects a body.
            drop(stalled.write_all(body.as_bytes()).await);
            drop(complete.write_all(body.as_bytes()).await);
            team.held.push(Box::new(stalled));
            expect_ok(&mut complete).await
        }
        .boxed_local()
    },
    ends_with_connection: false,
    rejection: Some("too many request bytes"),
    alarm: Some("request bodies"),
};

/// Clients do not read responses of 6 MB, which exceed the kernel's buffers.
const RESPONSES: Resource = Resource {
    flags: &[("--form-body-max-bytes", "8MiB"), ("--body-in-flight-max-bytes", "16MiB")],
    bound: 2,
    take: |team, n| {
        async move {
            if n == 0 {
                // The response of `pay` must fit in its reserve.
                let size = if team.name == "shop" { 6_000_000 } else { 1_000_000 };
                team.publish(0, "large", &"x".repeat(size)).await?;
            }
            hold_http(
                team,
                "/nacos/v1/cs/configs?search=blur&group=G&dataId=large&pageNo=1&pageSize=1",
            )
            .await
        }
        .boxed_local()
    },
    rejection: Some("too many response bytes"),
    alarm: Some("capacity for responses"),
    ..REQUEST_BODIES
};

/// Sends a request `count` times at once for `shop`, whatever the results, and once for `pay`.
async fn flood(team: &Team, count: usize, route: &str, body: Value) -> Result<()> {
    let (client, body) =
        (&team.nodes[0].0, (!body.is_null()).then(|| bytes::Bytes::from(body.to_string())));
    let (method, path) =
        (if body.is_some() { "POST" } else { "GET" }, format!("/quorate/v1/{route}"));
    let headers = [("accessToken", &*team.token), ("Content-Type", "application/json")];
    let send = || client.send_queued(method, &path, &headers, body.clone().unwrap_or_default());
    if team.name == "shop" {
        join_all((0..count).map(|_| send())).await;
    } else {
        let response = send().await?;
        ensure!(response.status == 200, "{}", response.text());
    }
    Ok(())
}

/// In the following rows, each unit is already ten times what the queue runs at once, or more.
const PARSER_SLOTS: Resource = Resource {
    bound: 0,
    take: |team, _| {
        let draft = json!({"type": "yaml", "content": "- a\n".repeat(1000)});
        flood(team, 160, "configs/check", draft).boxed_local()
    },
    rejection: None,
    alarm: None,
    ..REQUEST_BODIES
};

const SCAN_SLOTS: Resource = Resource {
    take: |team, _| {
        async move { flood(team, 100, &format!("configs?namespace={}", team.name), Value::Null).await }.boxed_local()
    },
    ..PARSER_SLOTS
};

const LARGE_WRITES: Resource = Resource {
    take: |team, _| {
        let body = json!({"changes": [team.change("large", &"x".repeat(1 << 20))]});
        flood(team, 80, "changes", body).boxed_local()
    },
    ..PARSER_SLOTS
};

isolation_row!(grpc_connections, GRPC_CONNECTIONS);
isolation_row!(http_connections, HTTP_CONNECTIONS);
isolation_row!(listeners, LISTENERS);
isolation_row!(subscriptions, SUBSCRIPTIONS);
isolation_row!(fuzzy_watches, FUZZY_WATCHES);
isolation_row!(event_watches, EVENT_WATCHES);
isolation_row!(long_polls, LONG_POLLS);
isolation_row!(lock_waiters, LOCK_WAITERS);
isolation_row!(request_bodies, REQUEST_BODIES);
isolation_row!(responses, RESPONSES);
isolation_row!(parser_slots, PARSER_SLOTS);
isolation_row!(scan_slots, SCAN_SLOTS);
isolation_row!(large_writes, LARGE_WRITES);

/// A row cannot keep the queue full, so this test pauses the other nodes while it fills.
#[tokio::test]
#[ignore = "isolation: fills the queue of pending writes"]
async fn write_is_accepted_while_another_team_fills_the_queue() {
    let auth =
        AuthCluster::start_with(3, Options::default().stable_leader().long_write_deadline()).await;
    let (shop, pay) = (Team::create(&auth, "shop").await, Team::create(&auth, "pay").await);
    let signal = |name| auth.cluster.nodes()[1..].iter().for_each(|node| node.signal(name));
    let mut connections: Vec<GrpcClient> = Vec::new();
    for _ in 0..40 {
        connections.push(shop.connect(0).await.unwrap());
    }
    signal("STOP");
    let mut writes = JoinSet::new();
    for connection in connections.iter().cycle().take(40 * 120) {
        let (mut client, token, body) =
            (connection.share_connection(), shop.token.clone(), config(&shop, "k"));
        writes.spawn(async move { client.request_as(&token, "ConfigPublishRequest", &body).await });
    }
    let first = writes.join_next().await.unwrap().unwrap().unwrap();
    assert!(first.text.contains("too many writes in progress"), "{}", first.text);
    let request = "POST /nacos/v1/cs/configs?tenant=pay&group=G&dataId=k&content=x";
    let mut write = send_headers(&pay, request, 0).await.unwrap();
    wait_until("an alarm that names shop", READY_TIMEOUT, async || {
        let log = auth.cluster.nodes()[0].log();
        log.lines().any(|it| it.contains("pending writes") && it.contains("shop")).then_some(())
    })
    .await;
    signal("CONT");
    expect_ok(&mut write).await.unwrap();
}
