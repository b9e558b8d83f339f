//! Recognizes a dry run that is denied before its handler runs, so that the audit log marks it.

use hyper::http::request::Parts;

use crate::api::http::nacos::admin::{ConfigOperation, ConfigRoute};
use crate::api::http::nacos::config::publish_options;
use crate::api::http::native::pipeline::dry_run;
use crate::api::http::request::body;
use crate::api::http::routes::RouteSpec;
use crate::api::http::routes::handler_id::HandlerId;
use crate::codec::form::FormParams;

/// Returns whether the route takes `dryRun` in a JSON body.
pub(super) const fn has_json_flag(route: HandlerId) -> bool {
    matches!(route, HandlerId::Native(it) if it.options.has_dry_run)
}

/// Returns whether the request asks for a dry run in the way that its route supports. Any other flag
/// must not disguise an attempted write. `bytes` is empty if the body was not read.
pub(super) fn is_requested(route_spec: &RouteSpec, parts: &Parts, bytes: &[u8]) -> bool {
    let query = parts.uri.query().unwrap_or_default();
    if has_json_flag(route_spec.route) {
        return route_spec.is_plan(query) || dry_run::is_in_body(bytes);
    }
    let is_publish = matches!(
        route_spec.route,
        HandlerId::Publish
            | HandlerId::ConfigAdmin(ConfigRoute { operation: ConfigOperation::Publish, .. })
    );
    is_publish
        && FormParams::parse(query, body::form(&parts.headers, bytes))
            .is_ok_and(|params| publish_options::is_dry_run(&params) == Ok(true))
}
