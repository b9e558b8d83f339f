//! The limit of ten different wrong passwords per user name and address.

use std::net::Ipv4Addr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use serde_json::json;

use super::fixture::{AuthCluster, PASSWORD, admin_ok, config_path, log_in};
use crate::harness::{Client, GrpcClient, Node, TestResponse};

/// The ways to send a password.
#[derive(Debug, Clone, Copy)]
enum Route {
    LoginV1,
    LoginV3,
    Console,
    Query,
    Headers,
    Form,
    Basic,
    Grpc,
}

impl Route {
    const ALL: [Self; 8] = [
        Self::LoginV1,
        Self::LoginV3,
        Self::Console,
        Self::Query,
        Self::Headers,
        Self::Form,
        Self::Basic,
        Self::Grpc,
    ];

    /// Sends a password, and returns the response. Returns `None` for gRPC.
    async fn send(self, client: &Client, name: &str, password: &str) -> Option<TestResponse> {
        let pair = format!("username={name}&password={password}");
        let config = config_path("dev", "a");
        let response = match self {
            Self::LoginV1 => client.call("POST", &format!("/nacos/v1/auth/login?{pair}")).await,
            Self::LoginV3 => client.post_form("/nacos/v3/auth/user/login", &[], &pair).await,
            Self::Console => {
                let origin = format!("http://{}", client.address());
                let headers = [("Quorate-Console", "prefix="), ("Origin", &*origin)];
                let body = json!({"username": name, "password": password}).to_string();
                client.post_form("/quorate/v1/session", &headers, &body).await
            }
            Self::Query => client.get_path(&format!("{config}&{pair}")).await,
            Self::Headers => {
                client.get_with(&config, &[("username", name), ("password", password)]).await
            }
            Self::Form => client.post_form(&config, &[], &format!("content=x&{pair}")).await,
            Self::Basic => {
                let basic = format!("Basic {}", STANDARD.encode(format!("{name}:{password}")));
                client.get_with(&config, &[("Authorization", &basic)]).await
            }
            Self::Grpc => return None,
        };
        Some(response.unwrap())
    }

    async fn accepts(self, node: &Node, name: &str, password: &str) -> bool {
        if let Some(response) = self.send(node.client(), name, password).await {
            assert!([200, 403].contains(&response.status), "{self:?}: {response:?}");
            return response.status == 200;
        }
        let mut client = GrpcClient::set_up(node.grpc()).await.unwrap();
        let query = json!({"tenant": "dev", "group": "g", "dataId": "a"});
        let headers = [("username", name), ("password", password)];
        client.request_with("ConfigQueryRequest", &headers, &query).await.unwrap().is_success()
    }
}

async fn blocks(auth: &AuthCluster) -> f64 {
    auth.cluster.client(0).metric("quorate_login_blocks_total").await.unwrap()
}

#[tokio::test]
async fn block_rejects_cached_password_on_every_route() {
    let auth = AuthCluster::start(1).await;
    let node = &auth.cluster.nodes()[0];
    for guessed_on in Route::ALL {
        // The login of a new user puts its password into the cache.
        let name = &format!("user-{guessed_on:?}");
        auth.add_user(name, "dev:*:*", "rw").await;
        for guess in 1..=10 {
            assert!(guessed_on.accepts(node, name, PASSWORD).await, "{guessed_on:?} {guess}");
            assert!(!guessed_on.accepts(node, name, &format!("guess{guess}")).await);
        }
        for route in Route::ALL {
            assert!(!route.accepts(node, name, PASSWORD).await, "{guessed_on:?}, then {route:?}");
        }
    }
    assert_eq!(blocks(&auth).await, Route::ALL.len() as f64);
}

#[tokio::test]
async fn blocked_responses_reveal_neither_password_nor_user() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    for guess in 0..10 {
        for name in ["dev", "nobody"] {
            assert_eq!(log_in(client, name, &format!("guess{guess}")).await, None);
        }
    }
    for route in Route::ALL {
        let mut seen = Vec::new();
        for (name, password) in [("dev", PASSWORD), ("dev", "other"), ("nobody", PASSWORD)] {
            let Some(response) = route.send(client, name, password).await else { continue };
            let reason = response.header("quorate-denied").unwrap_or_default().replace("%20", " ");
            assert!(reason.contains("too many failed logins"), "{route:?}: {response:?}");
            // An error page has the time.
            let body = response.text().replace(|it: char| it.is_ascii_digit(), "");
            seen.push((response.status, response.headers.len(), reason, body));
        }
        assert!(seen.windows(2).all(|pair| pair[0] == pair[1]), "{route:?}: {seen:#?}");
    }
}

/// A guess that waits for its check is already known to be wrong, because the right password would
/// not wait.
#[tokio::test]
async fn parallel_guesses_count_before_they_are_checked() {
    let auth = AuthCluster::start_with_cli(1).await;
    let client = auth.cluster.client(0);
    let checks = async || client.metric("quorate_password_checks_total").await.unwrap();
    let before = checks().await;
    let guess = async |number| Route::LoginV1.send(client, "dev", &format!("guess{number}")).await;
    let mut guesses: FuturesUnordered<_> = (0..40).map(guess).collect();
    while guesses.next().await.flatten().unwrap().header("quorate-denied").is_none() {}
    assert_eq!(log_in(client, "dev", PASSWORD).await, None);
    assert!(checks().await - before <= 10.0);
}

#[tokio::test]
async fn block_spares_tokens_sessions_other_names_and_other_addresses() {
    let auth = AuthCluster::start(1).await;
    let node = &auth.cluster.nodes()[0];
    let client = node.client();
    let token = admin_ok(&auth.cluster, &["token", "add", "dev"]).await;
    let generate = ["user", "password", "dev", "--generate", "--overlap", "1h"];
    let generated = admin_ok(&auth.cluster, &generate).await;
    for guess in 0..10 {
        assert_eq!(log_in(client, "dev", &format!("guess{guess}")).await, None);
    }
    assert_eq!(log_in(client, "dev", PASSWORD).await, None);
    for route in Route::ALL {
        for secret in [&token, &generated] {
            assert!(route.accepts(node, "dev", secret.trim()).await, "{route:?}");
        }
        assert!(route.accepts(node, "nacos", PASSWORD).await, "{route:?}");
    }
    assert_eq!(auth.request_as("dev", "GET", &config_path("dev", "a")).await.0, 200);
    let elsewhere = client.with_source_ip(Ipv4Addr::new(127, 0, 0, 2));
    assert!(log_in(&elsewhere, "dev", PASSWORD).await.is_some());
    assert_eq!(blocks(&auth).await, 1.0);
}

#[tokio::test]
async fn outdated_password_and_revoked_tokens_do_not_block() {
    let auth = AuthCluster::start(1).await;
    let client = auth.cluster.client(0);
    let fleet = join_all((0..50).map(|_| log_in(client, "dev", "outdated"))).await;
    assert!(fleet.iter().all(Option::is_none));
    for _ in 0..10 {
        // The token of another user is as wrong as a revoked one.
        let token = admin_ok(&auth.cluster, &["token", "add", "one"]).await;
        assert_eq!(log_in(client, "dev", token.trim()).await, None);
    }
    for guess in 0..8 {
        assert_eq!(log_in(client, "dev", &format!("typo{guess}")).await, None);
    }
    let fleet = join_all((0..50).map(|_| log_in(client, "dev", PASSWORD))).await;
    assert!(fleet.iter().all(Option::is_some));
    assert_eq!(blocks(&auth).await, 0.0);
}
