//! Runs each client's naming cases: registration, discovery, subscription and node failure.

use super::check;
use super::clients::{Client, Subject};

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_java_client_1() {
    check(Client::Java("1.4.8"), Subject::Services, 3).await;
}

#[tokio::test]
async fn the_java_client_2() {
    check(Client::Java("2.5.1"), Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_java_client_3() {
    check(Client::Java("3.2.1-2026.03.30"), Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_newest_java_client() {
    check(Client::Java("3.3.0"), Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_python_client_1() {
    check(Client::Python("1.0.0"), Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_python_client_2() {
    check(Client::Python("2.0.11"), Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_python_client_3() {
    check(Client::Python("3.2.0"), Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_go_client() {
    check(Client::Go, Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_rust_client() {
    check(Client::Rust, Subject::Services, 3).await;
}

#[tokio::test]
#[ignore = "long: additional client version"]
async fn the_node_client() {
    check(Client::Node, Subject::Services, 3).await;
}
