//! Lists the listeners of a config.

use serde_json::{Value, json};

use super::super::response::Refused;
use super::ViewParameters;
use crate::access::Caller;
use crate::app::App;
use crate::operations::clients::{self, ListeningClient};

/// Default and maximum number of clients per response.
const CLIENTS: (usize, usize) = (1000, 10_000);

pub(super) async fn answer(
    app: &App,
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, Refused> {
    let key = caller.may(parameters.key()?)?;
    let most = parameters.number("limit", CLIENTS.0, CLIENTS.1)?;
    let (all, silent_nodes) = clients::of_key(&app.node, &key, most).await;
    let rows: Vec<Value> = all.clients.iter().map(|(node, it)| row(node, it)).collect();
    Ok(json!({
        "total": all.total,
        "current": all.current,
        "silentNodes": silent_nodes,
        "isCut": rows.len() < all.total,
        "clients": rows,
    }))
}

fn row(node: &str, listener: &ListeningClient) -> Value {
    let ListeningClient { address, app, tag, polls, md5, is_current } = listener;
    let protocol = if *polls { "http" } else { "grpc" };
    json!({
        "address": address,
        "app": app,
        "tag": tag,
        "protocol": protocol,
        "node": node,
        "md5": md5,
        "isCurrent": is_current,
    })
}
