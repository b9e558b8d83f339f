//! Tests of the event feed: watches, webhooks and the endpoints that they call.

mod chat;
mod endpoints;
mod operator;
mod outages;
mod outbound;
mod team;
mod undo;
mod verdicts;
pub(crate) mod watch;
pub(crate) mod webhooks;

use serde_json::Value;

use crate::harness::Client;

/// Returns the JSON of a successful GET request below `/quorate/v1`.
async fn get(client: &Client, path: &str) -> Value {
    let response = client.get_path(&format!("/quorate/v1/{path}")).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_slice(&response.body).unwrap()
}
