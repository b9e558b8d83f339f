//! Limits on the resources that password checks and unauthenticated request bodies can use.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::fixture::{AuthCluster, PASSWORD, UNAUTHENTICATED, admin_ok, config_path};
use crate::harness::{Client, READY_TIMEOUT, TestResponse, quorate_with, wait_until, within};

#[tokio::test]
async fn unauthenticated_callers_use_bounded_resources() {
    let auth_cluster = AuthCluster::start(1).await;
    check_login_responses_match_nacos(&auth_cluster).await;
    check_repeated_failures_skip_verification(&auth_cluster).await;
    check_unauthenticated_uploads_share_budget(&auth_cluster).await;
}

async fn set_password(auth: &AuthCluster, verb: &str, user: &str, password: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, password).unwrap();
    admin_ok(
        &auth.cluster,
        &["user", verb, user, "--password-file", file.path().to_str().unwrap()],
    )
    .await;
}

#[tokio::test]
async fn block_is_explained_for_any_name_and_ends_with_password_reset() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    for guess in 1..=11 {
        let mut seen = Vec::new();
        for name in ["nacos", "nobody"] {
            let response = log_in(client, name, &format!("guess{guess}")).await;
            let reason = response.header("quorate-denied").map(str::to_owned);
            assert_eq!(reason.is_some(), guess >= 10, "{response:?}");
            seen.push((response.status, reason, response.body));
        }
        assert_eq!(seen[0], seen[1]);
    }
    let server = format!("http://{}", client.address());
    let command = ["namespace", "list", "--server", &server, "-u", "nacos"];
    let error = quorate_with(&command, &[], "forgotten").await.expect_failure();
    assert!(error.contains("too many failed logins"), "{error}");
    set_password(&auth, "password", "nacos", "N3w-secret!").await;
    assert_eq!(log_in(client, "nacos", "N3w-secret!").await.status, 200);
}

#[tokio::test]
#[ignore = "long-faults: verifies a hundred passwords"]
async fn failed_logins_do_not_block_another_user_at_same_address() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    set_password(&auth, "add", "pay", PASSWORD).await;
    for number in 0..101 {
        assert_eq!(log_in(client, &format!("shop-{number}"), "x").await.status, 403);
    }
    assert_eq!(log_in(client, "pay", PASSWORD).await.status, 200);
}

async fn log_in(client: &Client, name: &str, password: &str) -> TestResponse {
    let path = format!("/nacos/v1/auth/users/login?username={name}&password={password}");
    client.call("POST", &path).await.unwrap()
}

/// Returns the number of password hashes that the node has verified.
async fn password_checks(auth_cluster: &AuthCluster) -> f64 {
    auth_cluster.cluster.client(0).metric("quorate_password_checks_total").await.unwrap()
}

/// Check 42 in tests/cluster/README.md.
async fn check_login_responses_match_nacos(auth_cluster: &AuthCluster) {
    let client = auth_cluster.cluster.client(0);
    let path = "/nacos/v3/auth/user/login?username=nacos";
    let right = client.post_json(path, &format!("password={PASSWORD}")).await.unwrap();
    let token = right.header("authorization").unwrap().strip_prefix("Bearer ").unwrap();
    let suffix = r#"","tokenTtl":18000,"globalAdmin":true,"username":"nacos"}"#;
    assert_eq!(right.text(), format!(r#"{{"accessToken":"{token}{suffix}"#));
    let wrong = client.post_json(path, "password=wrong").await.unwrap();
    let text = "User not found! Please check user exist or password is right!";
    assert_eq!((wrong.status, wrong.text()), (403, text));
}

/// Check 44 in tests/cluster/README.md.
async fn check_repeated_failures_skip_verification(auth_cluster: &AuthCluster) {
    let client = auth_cluster.cluster.client(0);
    for guess in 0..10 {
        assert_eq!(log_in(client, "one", &format!("guess{guess}")).await.status, 403);
    }
    let before = password_checks(auth_cluster).await;
    assert!(before >= 10.0, "{before}");
    assert_eq!(log_in(client, "one", "guess10").await.status, 403);
    assert_eq!(password_checks(auth_cluster).await, before);
    let elsewhere = client.with_source_ip(Ipv4Addr::new(127, 0, 0, 2));
    assert_eq!(log_in(&elsewhere, "one", PASSWORD).await.status, 200);
}

/// Check 34 in tests/cluster/README.md.
async fn check_unauthenticated_uploads_share_budget(auth_cluster: &AuthCluster) {
    // The maximum size of a request body. The memory budget for bodies in flight fits one such body
    // and part of another.
    const BODY: usize = 32 << 20;
    let client = auth_cluster.cluster.client(0);
    let path = config_path("dev", "upload");
    let mut uploads = Vec::new();
    let body = vec![b'x'; BODY - 1];
    for _ in 0..4 {
        let mut stream = TcpStream::connect(client.address()).await.unwrap();
        let headers = format!(
            "POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {BODY}\r\nConnection: close\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n\r\n"
        );
        stream.write_all(headers.as_bytes()).await.unwrap();
        // Send all but the last byte, or as much as the server accepts.
        drop(stream.write_all(&body).await);
        uploads.push(stream);
    }
    let held = wait_until("request bodies to fill their budget", READY_TIMEOUT, async || {
        let held = client.metric("quorate_body_in_flight_bytes").await.ok()?;
        (held >= (BODY - 1) as f64).then_some(held)
    })
    .await;
    assert!(held <= 2.0 * BODY as f64, "{held}");
    // A client that authenticates in the headers is still served.
    let content = "x".repeat(30_000);
    let header = [("accessToken", auth_cluster.token("dev"))];
    let response = client.post_with(&format!("{path}&content={content}"), &header).await.unwrap();
    assert_eq!(response.text(), "true");
    for mut stream in uploads {
        drop(stream.write_all(b"x").await);
        let mut response = Vec::new();
        // The server may have closed the connection before the body was complete.
        drop(within("a response", READY_TIMEOUT, stream.read_to_end(&mut response)).await);
        let response = String::from_utf8(response).unwrap();
        let is_denied = response.starts_with("HTTP/1.1 403 ") && response.contains(UNAUTHENTICATED);
        assert!(is_denied || response.starts_with("HTTP/1.1 503 "), "{response}");
    }
}

/// Many clients keep retrying with the same outdated password. The node must not hash it for each
/// attempt.
/// Check 43 in tests/cluster/README.md.
#[tokio::test]
#[ignore = "long-faults: ten thousand logins"]
async fn wrong_password_is_verified_once_a_minute() {
    let auth_cluster = AuthCluster::start_with_cli(1).await;
    let before = password_checks(&auth_cluster).await;
    let started = std::time::Instant::now();
    let fleet = (0..100).map(|number| {
        let client =
            auth_cluster.cluster.client(0).with_source_ip(Ipv4Addr::new(127, 0, 1, number));
        async move {
            for _ in 0..100 {
                assert_eq!(log_in(&client, "dev", "old").await.status, 403);
            }
            assert_eq!(log_in(&client, "dev", PASSWORD).await.status, 200);
        }
    });
    join_all(fleet).await;
    // The node cached the correct password before this test started counting, so the count covers
    // the wrong one.
    let (verified, minutes) =
        (password_checks(&auth_cluster).await - before, started.elapsed().as_secs() / 60);
    println!("{verified} checks in {minutes} min");
    assert!(verified <= 2.0 + minutes as f64, "{verified} checks in {minutes} min");
}

/// Sends a login for an unknown user without waiting for the response. Each login uses its own
/// source address, because one address cannot fill the queue.
async fn guess(client: &Client, number: u32) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    let from = Ipv4Addr::from(0x7f0a_0001 + number);
    socket.bind(SocketAddr::from((from, 0))).unwrap();
    let mut stream = socket.connect(client.address()).await.unwrap();
    let path = format!("/nacos/v1/auth/users/login?username=nobody-{number}&password=x");
    let headers = format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n");
    stream.write_all(headers.as_bytes()).await.unwrap();
    stream
}

/// A 403 response would make clients discard their cached data, so an overloaded node must return
/// 503.
/// Check 45 in tests/cluster/README.md.
#[tokio::test]
#[ignore = "faults: opens more than 1,000 connections"]
async fn login_returns_503_when_queue_is_full() {
    // This test opens more than 1,000 connections, so raise the soft limit on open files, which is
    // about 1,000 on many systems.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let auth_cluster = AuthCluster::start(1).await;
    let client = auth_cluster.cluster.client(0);
    set_password(&auth_cluster, "add", "late", PASSWORD).await;
    let (mut pending_logins, mut numbers) = (Vec::new(), 0_u32..);
    // The queue holds 1,000 logins, and each completed check frees one slot.
    for number in numbers.by_ref().take(1000) {
        pending_logins.push(guess(client, number).await);
    }
    let (path, login) = (config_path("dev", "a"), [("username", "late"), ("password", PASSWORD)]);
    let requests: [&dyn Fn() -> _; 2] =
        [&|| log_in(client, "late", PASSWORD).boxed_local(), &|| {
            async { client.get_with(&path, &login).await.unwrap() }.boxed_local()
        }];
    let mut rejections = Vec::new();
    for request in requests {
        let started = std::time::Instant::now();
        rejections.push(loop {
            for number in numbers.by_ref().take(20) {
                pending_logins.push(guess(client, number).await);
            }
            // A request that enters the queue waits behind all the others, so a quick response means
            // that the queue was full.
            if let Ok(response) = timeout(Duration::from_secs(1), request()).await {
                break response;
            }
            assert!(started.elapsed() < READY_TIMEOUT, "the login queue never filled");
        });
    }
    assert!(rejections.iter().all(|it| it.status == 503), "{rejections:?}");
    assert!(rejections[0].header("retry-after").is_some(), "{rejections:?}");
    // Clients that are already authenticated are still served.
    assert_eq!(auth_cluster.request_as("dev", "GET", &config_path("dev", "a")).await.0, 200);
    drop(pending_logins);
    wait_until("a successful login", READY_TIMEOUT, async || {
        (log_in(client, "late", PASSWORD).await.status == 200).then_some(())
    })
    .await;
}
