//! Handlers that list listeners by config or by client address.

use serde_json::json;

use super::super::envelope::{Dialect, Trouble, bare, success};
use super::super::response::{Response, malformed};
use super::{ManageRequest, check};
use crate::operations::listeners::{self, ClientHashes};
use crate::text::pairs::Pairs;
use quorate_core::key::{GroupKey, PUBLIC_NAMESPACE};

/// Renders listeners in the format of the API version. The misspelled field name is Nacos's.
fn answer(dialect: Dialect, asked: &str, claims: &ClientHashes) -> Response {
    match dialect {
        Dialect::V1 | Dialect::V2 => {
            bare(json!({"collectStatus": 200, "lisentersGroupkeyStatus": claims}))
        }
        Dialect::Admin | Dialect::Console => {
            success(json!({"queryType": asked, "listenersStatus": claims}))
        }
    }
}

/// Returns whether to include the listeners of other nodes.
fn is_everywhere(request: &ManageRequest, pairs: &Pairs<'_>) -> Result<bool, Trouble> {
    request.flag(pairs, "aggregation", true)
}

pub(super) async fn of_key(request: ManageRequest) -> Result<Response, Trouble> {
    let (key, is_everywhere) = {
        let pairs = request.checked()?;
        let key = if request.dialect == Dialect::V1 {
            let data_id = request.required(&pairs, "dataId")?;
            let group = request.required(&pairs, "group")?;
            let group = if group.trim().is_empty() { "DEFAULT_GROUP" } else { &group };
            let namespace = pairs.first("tenant").map_err(malformed)?.unwrap_or_default();
            check::key(&namespace, &data_id, group)?
        } else {
            request.key(&pairs)?
        };
        (request.client.caller.may(key)?, is_everywhere(&request, &pairs)?)
    };
    let claims = listeners::of_key(&request.app.node, &key, is_everywhere).await;
    Ok(answer(request.dialect, "config", &claims))
}

pub(super) async fn of_ip(request: ManageRequest) -> Result<Response, Trouble> {
    let dialect = request.dialect;
    let (ip, namespace, is_everywhere) = {
        let pairs = request.checked()?;
        let ip = request.required(&pairs, "ip")?;
        let is_all = request.flag(&pairs, "all", false)?;
        let namespace = request.namespace(&pairs, dialect.namespace())?;
        (ip, (!is_all).then_some(namespace), is_everywhere(&request, &pairs)?)
    };
    let (node, caller) = (&request.app.node, &request.client.caller);
    let found = listeners::of_ip(node, caller, ip.trim(), is_everywhere).await;
    let mut claims = ClientHashes::new();
    for (key, md5) in found {
        if namespace.as_ref().is_none_or(|wanted| wanted.as_str() == key.namespace()) {
            claims.insert(written(&key, dialect), md5);
        }
    }
    Ok(answer(dialect, "ip", &claims))
}

/// Formats a group key for a response. v1 omits the `public` namespace.
fn written(key: &GroupKey, dialect: Dialect) -> String {
    let mut text = key.to_string();
    if dialect == Dialect::V1 && key.namespace() == PUBLIC_NAMESPACE {
        text.truncate(text.len() - PUBLIC_NAMESPACE.len() - "+".len());
    }
    text
}
