//! Renders an operation's responses: its own, and those that follow from its row.

use std::collections::BTreeMap;

use hyper::Method;
use serde_json::{Value, json};

use super::{Components, DescribedRoute};
use crate::api::http::native::openapi::operation::BodySpec;
use crate::api::http::native::pipeline::options::{ErrorFormat, RevisionHeader};
use crate::api::http::native::pipeline::reply::NativeError;
use crate::api::http::response::ErrorPage;
use crate::auth::RequiredAccess;

const ERROR: BodySpec = BodySpec::json::<NativeError<'static>>();
const PAGE: BodySpec = BodySpec::json::<ErrorPage<'static>>();
const ERROR_HEADERS: [&str; 2] = ["Quorate-Error", "Quorate-Error-Details"];

/// An error that many operations have. The middleware rejects a request with an error page or with
/// plain text, whatever the row's error format.
struct CommonError {
    name: &'static str,
    description: &'static str,
    bodies: &'static [BodySpec],
    headers: &'static [&'static str],
}

const REFUSED: CommonError = CommonError {
    name: "Refused",
    description: "The request failed and nothing was changed.",
    bodies: &[ERROR],
    headers: &[],
};

const FAILED: CommonError = CommonError {
    name: "Failed",
    description: "The request failed. After a 503, a change may still have been applied.",
    bodies: &[PAGE, BodySpec::TEXT],
    headers: &["Retry-After"],
};

const DENIED: CommonError = CommonError {
    name: "Denied",
    description: "The caller is not authenticated or lacks a permission. The Quorate-Denied header \
                  gives the reason.",
    bodies: &[PAGE],
    headers: &["Quorate-Denied"],
};

const DISABLED: CommonError = CommonError {
    name: "Disabled",
    description: "The ai_registry setting is off.",
    bodies: &[PAGE],
    headers: &[],
};

const TOO_LARGE: CommonError = CommonError {
    name: "TooLarge",
    description: "The request body exceeds a limit.",
    bodies: &[PAGE],
    headers: &[],
};

const LIMITED: CommonError = CommonError {
    name: "Limited",
    description: "The caller exceeds a rate limit (plain text), or a write exceeds a quota (JSON).",
    bodies: &[ERROR, BodySpec::TEXT],
    headers: &["Retry-After"],
};

const UNAVAILABLE: CommonError = CommonError {
    name: "Unavailable",
    description: "The request failed and nothing was changed. The exception is a 503 whose message \
                  contains 'outcome unknown' or 'failed to notify majority': that change may have \
                  been applied, or may still be applied.",
    bodies: &[ERROR, BodySpec::TEXT],
    headers: &["Retry-After"],
};

const UNEXPECTED: CommonError = CommonError {
    name: "Unexpected",
    description: "Any other error, such as an internal one or a timeout of the request body.",
    bodies: &[PAGE, ERROR, BodySpec::TEXT],
    headers: &[],
};

/// Returns the errors that follow from a row, by status.
fn common_errors(route: &DescribedRoute) -> Vec<(&'static str, CommonError)> {
    let DescribedRoute { row, options, operation } = route;
    let by_format = |error| if options.errors == ErrorFormat::Page { FAILED } else { error };
    let mut errors = vec![("503", by_format(UNAVAILABLE)), ("default", by_format(UNEXPECTED))];
    if row.method != Method::GET || !operation.parameters.is_empty() {
        errors.push(("400", by_format(REFUSED)));
    }
    if row.required_access != RequiredAccess::Public {
        errors.extend([("403", DENIED), ("429", by_format(LIMITED))]);
    }
    if row.required_access.is_ai() {
        errors.push(("404", DISABLED));
    }
    if operation.request.is_some() {
        errors.push(("413", TOO_LARGE));
    }
    errors
}

/// Everything that one status can mean.
#[derive(Default)]
struct StatusCases {
    /// The name of the common error, if that is the only case.
    component: Option<&'static str>,
    descriptions: Vec<&'static str>,
    bodies: Vec<BodySpec>,
    headers: Vec<&'static str>,
}

pub(super) fn render(route: &DescribedRoute, components: &mut Components) -> Value {
    let DescribedRoute { options, operation, .. } = route;
    let mut statuses = BTreeMap::new();
    for (status, error) in common_errors(route) {
        let cases = StatusCases {
            component: Some(error.name),
            descriptions: vec![error.description],
            bodies: error.bodies.to_vec(),
            headers: [&ERROR_HEADERS, error.headers].concat(),
        };
        statuses.insert(status.to_owned(), cases);
    }
    let error_body = if options.errors == ErrorFormat::Page { PAGE } else { ERROR };
    let mut success_headers = operation.headers.clone();
    if options.revision != RevisionHeader::Omitted {
        success_headers.push("Quorate-Revision");
    }
    success_headers.push("Quorate-Stale");
    for own in &operation.responses {
        let cases = statuses.entry(own.status.to_string()).or_default();
        cases.component = None;
        cases.descriptions.insert(0, own.description);
        cases.bodies.push(own.body.unwrap_or(error_body));
        cases.headers.extend(if own.status < 400 { &*success_headers } else { &ERROR_HEADERS });
    }
    statuses.iter().map(|(status, cases)| (status, cases.render(components))).collect()
}

impl StatusCases {
    fn render(&self, components: &mut Components) -> Value {
        let mut response = json!({"description": self.descriptions.join(". Or: ")});
        for name in &self.headers {
            response["headers"][name] = components.share("headers", name, header(name));
        }
        let mut by_media_type: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for body in &self.bodies {
            let schemas = by_media_type.entry(body.media_type).or_default();
            schemas.push(components.schemas.response(body.schema));
            schemas.dedup();
        }
        for (media_type, schemas) in by_media_type {
            response["content"][media_type]["schema"] = match schemas.as_slice() {
                [only] => only.clone(),
                _ => json!({"anyOf": schemas}),
            };
        }
        match self.component {
            Some(name) => components.share("responses", name, response),
            None => response,
        }
    }
}

fn header(name: &str) -> Value {
    let description = match name {
        "Quorate-Revision" => "The revision that the response reflects. Send it as min-revision.",
        "Quorate-Stale" => "Present if the node has no leader or no quorum, or is catching up",
        "Quorate-Error" => "A stable error code. Later releases can add codes.",
        "Quorate-Error-Details" => "The parameters of the error code, form-encoded",
        "Quorate-Denied" => "The caller and the missing permission, percent-encoded",
        "Retry-After" => "The seconds to wait before a retry",
        "Set-Cookie" => "The console's session cookie",
        _ => panic!("the response header {name} has no description"),
    };
    let schema = match name {
        "Quorate-Revision" | "Retry-After" => json!({"type": "integer", "format": "int64"}),
        "Quorate-Stale" => json!({"type": "boolean"}),
        _ => json!({"type": "string"}),
    };
    let is_required = matches!(name, "Quorate-Revision" | "Quorate-Error");
    json!({"description": description, "required": is_required, "schema": schema})
}
