//! Lists the listeners of a config.

use serde_json::{Value, json};

use super::ViewParameters;
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{ConfigClient, ConfigClients};
use crate::api::state::App;
use crate::auth::Caller;
use crate::domain::config::listener_clients::{self, ListeningClient};

/// Default and maximum number of clients per response.
const CLIENT_LIMITS: (usize, usize) = (1000, 10_000);

pub(super) async fn handle(
    app: &App,
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let key = caller.authorize(parameters.key()?)?;
    let max = parameters.number("limit", CLIENT_LIMITS.0, CLIENT_LIMITS.1)?;
    let (all, unreachable_nodes) = listener_clients::list_all(&app.node, &key, max).await;
    let clients: Vec<_> = all.clients.into_iter().map(|(node, it)| row(node, it)).collect();
    Ok(json!(ConfigClients {
        total: all.total,
        current: all.current,
        silent_nodes: unreachable_nodes,
        is_cut: clients.len() < all.total,
        clients,
    }))
}

fn row(node: String, listener: ListeningClient) -> ConfigClient {
    let ListeningClient { address, app, tag, polls, md5, is_current } = listener;
    let protocol = if polls { "http" } else { "grpc" }.to_owned();
    ConfigClient { address, app, tag, protocol, node, md5, is_current }
}
