//! Health probes, server state and metrics.

use hyper::StatusCode;
use hyper::header::HeaderName;
use quorate_core::content::MAX_CONTENT_UNITS;
use quorate_raft::node::alarms::Alarm;
use serde::Serialize;
use serde_json::{Value, json};

use super::nacos::cluster_nodes::NACOS_VERSION;
use super::nacos::envelope::{bare, rest, success};
use super::response::{PLAIN_JSON, Response, TEXT, error_page, json, respond, unavailable, value};
use crate::api::state::App;
use crate::auth::{Action, Area, AuthState, Caller};
use crate::codec::form::FormParams;

/// The response format of a health probe, which differs between API versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeFormat {
    /// Plain text, with status 500 on failure.
    Text,
    /// A JSON object with `code`, `message` and `data` (the v2 envelope), always with status 200.
    Result,
    /// The same JSON object as `Result`, but with status 500 on failure.
    Console,
    /// The format of Spring Boot Actuator.
    Spring,
}

/// The header that reports an alarm. A readiness response has one for each active alarm.
static ALARM_HEADER: HeaderName = HeaderName::from_static("quorate-problem");

/// Handles a readiness probe. A node is ready when it is serving, knows the access control mode,
/// and has nearly caught up with the leader. Alarms are reported in headers, and also in the body
/// if the node is not ready.
///
/// With `voter=true`, a learner is not ready. Kubernetes counts ready pods toward the disruption
/// budget, and would otherwise evict a second voter while a lost one is being replaced.
pub(crate) fn readiness(app: &App, form: ProbeFormat, query: &str) -> Response {
    let requires_voter = query.split('&').any(|pair| pair == "voter=true");
    let is_voter = || {
        let status = app.node.status();
        status.members.iter().any(|member| member.id == status.id && member.is_voter)
    };
    let is_ready = app.is_ready() && (!requires_voter || is_voter());
    readiness_response(is_ready, &app.node.alarms(), form)
}

fn readiness_response(is_ready: bool, problems: &[Alarm], form: ProbeFormat) -> Response {
    let mut response = if is_ready { liveness(form) } else { not_ready(problems, form) };
    for alarm in problems {
        response.headers_mut().append(&ALARM_HEADER, value(alarm.to_string()));
    }
    response
}

fn not_ready(problems: &[Alarm], form: ProbeFormat) -> Response {
    let text = "config not in readiness";
    let problems: Vec<_> = problems.iter().map(ToString::to_string).collect();
    if form == ProbeFormat::Text {
        let lines = std::iter::once(text).chain(problems.iter().map(String::as_str));
        let lines: Vec<_> = lines.collect();
        return respond(StatusCode::INTERNAL_SERVER_ERROR, &TEXT, lines.join("\n"));
    }
    let status = match form {
        ProbeFormat::Text | ProbeFormat::Console | ProbeFormat::Spring => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
        ProbeFormat::Result => StatusCode::OK,
    };
    let body = NotReady { code: 30000, message: text, data: (), problems };
    json(status, &PLAIN_JSON, &body)
}

/// The body of a failed readiness probe: the v2 envelope, plus the active alarms in `problems`.
#[derive(Serialize)]
struct NotReady {
    code: u32,
    message: &'static str,
    data: (),
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<String>,
}

/// Returns the response to reads and writes on a node that must not serve its data.
pub(crate) fn not_serving(app: &App) -> Response {
    unavailable(if app.node.is_fenced() {
        "this node is not serving requests because its data is damaged or has diverged; see \
         `quorate cluster status`"
    } else {
        "this node is not serving requests until an operator resolves a cluster ID conflict; see \
         `quorate cluster status`"
    })
}

/// Handles a liveness probe, which always succeeds.
pub(crate) fn liveness(form: ProbeFormat) -> Response {
    match form {
        ProbeFormat::Text => respond(StatusCode::OK, &TEXT, "OK"),
        ProbeFormat::Result | ProbeFormat::Console => success("ok"),
        ProbeFormat::Spring => bare(json!({"status": "UP"})),
    }
}

/// The languages that the Nacos console supports.
const LANGUAGES: [&str; 2] = ["zh-CN", "en-US"];

/// Handles Nacos's route for the announcement that its console shows. Quorate never has one.
pub(crate) fn announcement(query: &str, is_v1: bool) -> Response {
    let params = FormParams::parse(query, crate::codec::form::Form::None);
    let language = params.as_ref().ok().and_then(|params| params.first("language").ok().flatten());
    match language {
        Some(language) if !LANGUAGES.contains(&&*language) => {
            let text = format!("Unsupported language: {language}");
            if is_v1 {
                return rest(500, Some(&text), Value::Null);
            }
            bare(json!({"code": 30000, "message": text, "data": null}))
        }
        Some(_) | None if is_v1 => rest(200, None, Value::Null),
        Some(_) | None => success(Value::Null),
    }
}

/// Returns the server state as strings, for the Nacos console and tools. When access control is
/// enforced, a caller without read permission on `cluster/state` gets only the fields needed to log
/// in.
pub(crate) fn state(app: &App, caller: &Caller, is_enveloped: bool) -> Response {
    let needs_login = caller.is_enforced();
    let mode = if app.node.members().len() > 1 { "cluster" } else { "standalone" };
    let mut state = json!({
        "version": NACOS_VERSION,
        "startup_mode": mode,
        "function_mode": null,
        "auth_enabled": needs_login.to_string(),
        "auth_system_type": if needs_login { "nacos" } else { "" },
        "auth_admin_request": "false",
        "login_page_enabled": needs_login.to_string(),
        "console_ui_enabled": "false",
    });
    if caller.can_in_area(Area::State, Action::Read)
        && let Some(state) = state.as_object_mut()
    {
        let more = [
            ("datasource_platform", String::new()),
            ("config_retention_days", app.limits.history_days.to_string()),
            ("maxContent", MAX_CONTENT_UNITS.to_string()),
            ("isManageCapacity", "true".to_owned()),
            ("isCapacityLimitCheck", "true".to_owned()),
        ];
        state.extend(more.map(|(key, value)| (key.to_owned(), value.into())));
    }
    if is_enveloped { success(state) } else { bare(state) }
}

/// Returns all metrics in the OpenMetrics text format.
pub(crate) fn metrics(app: &App, path: &str) -> Response {
    let polls = app.node.polls();
    app.metrics.auth.set(u64::from(app.auth.auth_state() == AuthState::Enforcing));
    let bodies = app.bodies.used() + app.unauthenticated_bodies.used() + app.imports.used();
    app.metrics.sample(polls.open_polls(), polls.total_keys(), bodies);
    let mut text = String::new();
    match prometheus_client::encoding::text::encode(&mut text, &app.registry) {
        Ok(()) => {
            let form = value("application/openmetrics-text; version=1.0.0; charset=utf-8");
            respond(StatusCode::OK, &form, text)
        }
        Err(_) => error_page(StatusCode::INTERNAL_SERVER_ERROR, "failed to encode metrics", path),
    }
}

#[cfg(test)]
mod tests {
    use super::super::response::tests::response_parts;
    use super::*;

    #[test]
    fn readiness_reports_alarms_in_nacos_formats() {
        let what = "`peers` names nodes of other clusters".to_owned();
        let problems = [Alarm { condition: what, remedy: "correct it".to_owned() }];
        let message = "`peers` names nodes of other clusters: correct it";
        let forms = [ProbeFormat::Text, ProbeFormat::Result, ProbeFormat::Console];
        for (is_ready, form, status, body) in [
            (true, forms[0], 200, "OK".to_owned()),
            (true, forms[1], 200, r#"{"code":0,"message":"success","data":"ok"}"#.to_owned()),
            (false, forms[0], 500, format!("config not in readiness\n{message}")),
            (
                false,
                forms[1],
                200,
                format!(
                    r#"{{"code":30000,"message":"config not in readiness","data":null,"problems":["{message}"]}}"#
                ),
            ),
        ] {
            let (seen_status, headers, seen_body) =
                response_parts(readiness_response(is_ready, &problems, form));
            assert_eq!((seen_status, &seen_body), (status, &body));
            assert!(
                headers.contains(&("quorate-problem".to_owned(), message.to_owned())),
                "{headers:?}"
            );
        }
        let (status, headers, body) =
            response_parts(readiness_response(false, &[], ProbeFormat::Console));
        let plain = r#"{"code":30000,"message":"config not in readiness","data":null}"#;
        assert_eq!((status, body.as_str()), (500, plain));
        assert!(headers.iter().all(|(name, _)| name != "quorate-problem"));
    }
}
