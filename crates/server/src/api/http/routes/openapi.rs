//! Generates `docs/openapi.json` from the route table.
//!
//! A row gives the path, the permission, the consistency parameters, and the common [`responses`].
//! The handler's signature gives the response body, and its `docs` function the rest.

mod responses;

use std::collections::BTreeSet;

use serde::Serialize as _;
use serde_json::ser::PrettyFormatter;
use serde_json::{Serializer, Value, json};

use super::handler_id::HandlerId;
use super::{RouteSpec, native};
use crate::api::http::native::openapi::operation::{BodySpec, OperationSpec};
use crate::api::http::native::openapi::parameter::Param;
use crate::api::http::native::openapi::schemas::SchemaSet;
use crate::api::http::native::pipeline::options::RouteOptions;
use crate::auth::{Action, Area, RequiredAccess};

const INTRODUCTION: &str = "\
    Quorate's native HTTP API, which complements the Nacos-compatible routes. A request that \
    fails authorization receives 403 with a Quorate-Denied header that names the caller and the \
    missing permission. Every error has a stable code in the Quorate-Error header, and its \
    parameters in Quorate-Error-Details. A read from a node that has no leader or no quorum, or \
    is catching up, has the response header Quorate-Stale: true, unless it is rejected earlier, \
    for example for its credentials or its size. These reads need a quorum, and fail with 503 \
    without one: GET /quorate/v1/watch, POST /quorate/v1/restore/plan, GET \
    /quorate/v1/configs/rollouts without consistency=local, and GET /quorate/v1/rollouts/{id} for \
    a rollout that the node does not have. Later releases can add fields, enum values and \
    variants to any response.";

/// An operation with its row.
struct DescribedRoute {
    row: &'static RouteSpec,
    options: &'static RouteOptions,
    operation: OperationSpec,
}

/// The definitions that operations refer to.
struct Components {
    schemas: SchemaSet,
    /// The other definitions, by section and name.
    sections: Value,
}

impl Components {
    /// Adds a definition, and returns a reference to it.
    fn share(&mut self, section: &str, name: &str, definition: Value) -> Value {
        let shared = &mut self.sections[section][name];
        assert!(shared.is_null() || *shared == definition, "{section} has two entries {name}");
        *shared = definition;
        json!({"$ref": format!("#/components/{section}/{name}")})
    }
}

fn described_routes() -> impl Iterator<Item = DescribedRoute> {
    native::TABLE.iter().filter(|row| row.path.starts_with("/quorate/")).map(|row| {
        let HandlerId::Native(route) = row.route else { panic!("{row:?} is not native") };
        let mut operation = route.describe.expect("a row of /quorate/v1 needs `call!`")();
        if route.options.awaits_consistency {
            operation = operation.params(Param::consistency());
        }
        DescribedRoute { row, options: route.options, operation }
    })
}

fn document() -> Value {
    let sections = json!({"securitySchemes": {
        "bearer": {
            "type": "http",
            "scheme": "bearer",
            "description":
                "An API token, an access token from /nacos/v1/auth/login, or an OIDC token.",
        },
        "accessToken": {
            "type": "apiKey",
            "in": "query",
            "name": "accessToken",
            "description": "The same token, as a query parameter.",
        },
    }});
    let mut components = Components { schemas: SchemaSet::new(), sections };
    let mut paths = json!({});
    let mut tags = BTreeSet::new();
    for route in described_routes() {
        let method = route.row.method.as_str().to_lowercase();
        paths[route.row.path][method] = render_operation(&route, &mut components);
        tags.insert(route.operation.tag);
    }
    components.sections["schemas"] = components.schemas.finish().into();
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Quorate", "version": "1", "description": INTRODUCTION},
        "security": [{"bearer": []}, {"accessToken": []}],
        "tags": Vec::from_iter(tags.iter().map(|tag| json!({"name": tag}))),
        "paths": paths,
        "components": components.sections,
    })
}

fn render_operation(route: &DescribedRoute, components: &mut Components) -> Value {
    let DescribedRoute { row, operation, .. } = route;
    let description = format!("Requires {}. {}", permission(row), operation.details);
    let mut rendered = json!({
        "operationId": operation.id,
        "tags": [operation.tag],
        "summary": operation.summary,
        "description": description.trim_end(),
    });
    if row.required_access == RequiredAccess::Public {
        rendered["security"] = json!([]);
    }
    if !operation.parameters.is_empty() {
        let render = |Param { component, definition }: &Param| match component {
            Some(name) => components.share("parameters", name, definition.clone()),
            None => definition.clone(),
        };
        rendered["parameters"] = operation.parameters.iter().map(render).collect();
    }
    if let Some(BodySpec { media_type, schema }) = operation.request {
        rendered["requestBody"] = json!({
            "required": !operation.is_request_optional,
            "content": {media_type: {"schema": components.schemas.request(schema)}},
        });
    }
    rendered["responses"] = responses::render(route, components);
    rendered
}

/// Returns what a caller needs while access control is enforced.
fn permission(row: &RouteSpec) -> String {
    const LISTED: &str = "on at least one resource, and reports only what the caller may see";
    match row.required_access {
        RequiredAccess::Public => "no credentials".to_owned(),
        RequiredAccess::Authenticated(_) => "an authenticated user".to_owned(),
        RequiredAccess::List | RequiredAccess::AiList => format!("r {LISTED}"),
        RequiredAccess::MaskedList => format!("r or m {LISTED}"),
        RequiredAccess::Keys(Action::MaskedRead) => "r or m on each config concerned".to_owned(),
        RequiredAccess::Keys(action) => format!("{} on each resource concerned", action.letter()),
        RequiredAccess::Ai(action) => format!("{} on the MCP server or agent", action.letter()),
        RequiredAccess::Area(Area::Access, _) => "an administrator".to_owned(),
        RequiredAccess::Area(area, action) => {
            let accepts_secret = row.route.is_cluster_administration();
            let alternative = if accepts_secret { ", or the cluster secret" } else { "" };
            format!("{} on cluster/{}{alternative}", action.letter(), area.name())
        }
    }
}

#[test]
fn openapi_document_is_current() {
    // The binary includes the file, so the indentation is small.
    let mut writer = Serializer::with_formatter(Vec::new(), PrettyFormatter::with_indent(b" "));
    document().serialize(&mut writer).unwrap();
    let text = String::from_utf8(writer.into_inner()).unwrap();
    super::tests::assert_generated("docs/openapi.json", &text);
}

#[test]
fn operations_have_unique_ids_a_success_and_their_path_parameters() {
    let mut ids = BTreeSet::new();
    for DescribedRoute { row, operation, .. } in described_routes() {
        let id = operation.id;
        assert!(ids.insert(id), "two operations have the ID {id}");
        assert!(operation.responses.iter().any(|it| it.status == 200), "{id} has no status 200");
        let parameters = operation.parameters.iter().map(|it| &it.definition);
        let names: BTreeSet<_> = parameters.clone().map(|it| it["name"].as_str()).collect();
        assert_eq!(names.len(), parameters.len(), "{id} repeats a parameter");
        let described = parameters.filter(|it| it["in"] == "path").map(|it| &it["name"]);
        let in_path = row.path.split(['{', '}']).skip(1).step_by(2);
        assert!(described.eq(in_path), "{id} must describe the parameters of {}", row.path);
    }
}
