//! Runs each client's naming cases: registration, discovery, subscription and node failure.

use super::check;
use super::clients::{Client, Suite};

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn java_1_client_passes_naming_cases() {
    check(Client::Java("1.4.8"), Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "clients: downloads the client"]
async fn java_2_client_passes_naming_cases() {
    check(Client::Java("2.5.1"), Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn java_3_client_passes_naming_cases() {
    check(Client::Java("3.2.1-2026.03.30"), Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn newest_java_client_passes_naming_cases() {
    check(Client::Java("3.2.1"), Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_1_client_passes_naming_cases() {
    check(Client::Python("1.0.0"), Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_2_client_passes_naming_cases() {
    check(Client::Python("2.0.11"), Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn python_3_client_passes_naming_cases() {
    check(Client::Python("3.2.0"), Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn go_client_passes_naming_cases() {
    check(Client::Go, Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn rust_client_passes_naming_cases() {
    check(Client::Rust, Suite::Naming, 3).await;
}

#[tokio::test]
#[ignore = "all-clients: additional client version"]
async fn node_client_passes_naming_cases() {
    check(Client::Node, Suite::Naming, 3).await;
}
