//! Recognizes the response of a node that lacks an addition. Behind a load balancer, such a node can
//! receive a request although another one has passed the check. It has written nothing in these cases.

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::client::response::ErrorDetails;
use crate::client::{ApiResponse, OutgoingRequest};

/// The top-level fields of a change, rollback or rollout that the oldest supported release rejects.
const ADDED_FIELDS: [&str; 4] = ["expected", "config", "namespace", "group"];

/// Returns whether a request asks for the plan of a change. A server of any release then writes nothing.
pub(in crate::client) fn is_plan(path: &str) -> bool {
    let (route, query) = path.split_once('?').unwrap_or((path, ""));
    ["/quorate/v1/changes", "/quorate/v1/changes/rollback"].contains(&route)
        && query.split('&').any(|pair| pair == "plan=true")
}

/// Returns the feature of the request that the response shows the node to lack.
pub(super) fn lacked_feature(
    outgoing: &OutgoingRequest<'_>,
    is_new_route: bool,
    response: &ApiResponse,
) -> Option<String> {
    let OutgoingRequest { method, path, .. } = outgoing;
    let route = path.split('?').next().unwrap_or_default();
    let message = || ErrorDetails::parse(&response.body).into_message().unwrap_or_default();
    match response.status {
        // The node has ignored the parameter, and made an ordinary dry run.
        200 if is_plan(path) && lacks_plan(&response.body) => {
            Some(format!("the parameter \"plan\" of {method} {route}"))
        }
        400 if route.starts_with("/quorate/v1/changes") || route == "/quorate/v1/rollouts" => {
            let message = message();
            let is_rejected =
                |field: &&str| message.contains(&format!("unknown field `{field}`, expected"));
            let field = ADDED_FIELDS.into_iter().find(is_rejected)?;
            Some(format!("the field {field:?} of {method} {route}"))
        }
        // A proxy's 404 has another message.
        404 if is_new_route && message().starts_with("No static resource ") => {
            Some(format!("{method} {route}"))
        }
        _ => None,
    }
}

fn lacks_plan(body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct DryRunBody {
        #[serde(rename = "changes")]
        _changes: IgnoredAny,
        plan: Option<IgnoredAny>,
    }
    serde_json::from_slice(body).is_ok_and(|it: DryRunBody| it.plan.is_none())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use hyper::Method;

    use super::*;

    fn lacked(path: &str, status: u16, body: &'static str) -> Option<String> {
        let method = Method::POST;
        let request =
            OutgoingRequest { method, path, content_type: "", body: Bytes::new(), headers: &[] };
        let response = ApiResponse { status, body: body.into(), ..ApiResponse::default() };
        lacked_feature(&request, path.ends_with("/read"), &response)
    }

    #[test]
    fn old_node_is_recognized_by_each_kind_of_addition() {
        let unknown_route = r#"{"message":"No static resource quorate/v1/configs/read."}"#;
        let unknown_field = r#"{"error":"unknown field `expected`, expected `changes`"}"#;
        for (path, status, body, feature) in [
            ("/quorate/v1/configs/read", 404, unknown_route, "POST /quorate/v1/configs/read"),
            ("/quorate/v1/changes", 400, unknown_field, "the field \"expected\" of POST"),
            ("/quorate/v1/changes?plan=true", 200, r#"{"changes":1}"#, "the parameter \"plan\""),
        ] {
            assert!(lacked(path, status, body).unwrap().starts_with(feature), "{path}");
        }
    }

    #[test]
    fn other_responses_show_no_old_node() {
        let nested_field =
            r#"{"error":"unknown field `expected` in `strategy`, expected `steps`"}"#;
        for (path, status, body) in [
            ("/quorate/v1/configs/read", 404, r#"{"message":"blocked by the proxy"}"#),
            ("/quorate/v1/changes", 404, r#"{"message":"No static resource x."}"#),
            ("/quorate/v1/rollouts", 400, nested_field),
            ("/quorate/v1/changes", 200, r#"{"changes":1}"#),
            ("/quorate/v1/changes?plan=true", 200, r#"{"changes":1,"plan":{}}"#),
            ("/quorate/v1/changes?plan=true", 200, "<html>"),
        ] {
            assert_eq!(lacked(path, status, body), None, "{path} {body}");
        }
    }
}
