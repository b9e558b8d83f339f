//! Reports the caller's identity and permissions, and counts the resources that the caller can
//! read.

use quorate_core::key::PUBLIC_NAMESPACE;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::api::http::native::pipeline::parameters::QueryParameters;
use crate::api::http::native::pipeline::reply::{Json, NativeResult};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::client_address;
use crate::api::native_types::access::{CallerInfo, NamespacePermissions};
use crate::auth::{Action, Area, AuthState, Caller, Resource, ResourceKind, ResourcePath};
use crate::domain::cluster::resource_counts::{self, Counts, NamespaceCounts};
use crate::domain::namespace;

/// The actions that apply to every kind of resource.
const GENERAL_ACTIONS: &[Action] = &[Action::Read, Action::Write, Action::Administer];

/// Returns the permitted actions as a string with one letter for each, such as `rw`.
fn action_letters(actions: &[Action], is_allowed: impl Fn(Action) -> bool) -> String {
    actions.iter().copied().filter(|action| is_allowed(*action)).map(Action::letter).collect()
}

/// Returns the actions to report for a kind of key. `v` and `m` appear only for configs and only
/// where a role grants them, so that a caller with all permissions gets `rwa`.
fn actions_for(caller: &Caller, kind: ResourceKind) -> &'static [Action] {
    let has_roles = caller.is_enforced() && !caller.is_admin();
    if has_roles && kind == ResourceKind::Config { &Action::ALL } else { GENERAL_ACTIONS }
}

/// Returns the caller's identity and permissions.
pub(crate) async fn show(request: NativeRequest) -> NativeResult<Json<CallerInfo>> {
    let app = &request.app;
    let principal = request.caller();
    let mode = match app.auth.auth_state() {
        AuthState::Off => "off",
        AuthState::Pending => "starting",
        AuthState::Observing => "observe",
        AuthState::Enforcing => "enforce",
    };
    // Unless access control is enforced, anyone can read the cluster state, and only local callers
    // can change it.
    let is_here = client_address::is_local(&request.parts.headers, request.client.peer);
    let is_for_all = |area, action| {
        action == Action::Read && matches!(area, Area::Members | Area::Metrics | Area::State)
    };
    let may_in = |area, action| {
        principal.can_in_area(area, action)
            && (principal.is_enforced() || is_here || is_for_all(area, action))
    };
    let areas: Map<String, Value> = Area::ALL
        .into_iter()
        .map(|area| {
            let actions = action_letters(GENERAL_ACTIONS, |action| may_in(area, action));
            (area.name().to_owned(), actions.into())
        })
        .collect();
    let namespace_entry = |(id, _): (String, String)| {
        let actions = action_letters(actions_for(principal, ResourceKind::Config), |action| {
            principal.can_in_namespace(&id, action)
        });
        (id, Value::from(actions))
    };
    let namespaces: Map<String, Value> =
        namespace::names(&app.node, principal, None).into_iter().map(namespace_entry).collect();
    let on_kind = |id: &str, kind| {
        action_letters(actions_for(principal, kind), |action| {
            principal.can_on_kind(id, kind, action)
        })
    };
    let by_type = |id: &String| NamespacePermissions {
        configs: on_kind(id, ResourceKind::Config),
        services: on_kind(id, ResourceKind::Naming),
        ai: on_kind(id, ResourceKind::Ai),
        is_administered: principal.administers(id),
    };
    let permissions = namespaces.keys().map(|id| (id.clone(), by_type(id))).collect();
    request.reply(&CallerInfo {
        user: principal.user().unwrap_or_default().to_owned(),
        is_admin: principal.is_admin() || !principal.is_enforced() && is_here,
        mode: mode.to_owned(),
        areas,
        namespaces,
        key: key_permissions(principal, &request.parameters()?)?,
        permissions,
        locks: on_kind(PUBLIC_NAMESPACE, ResourceKind::Lock),
        ai_registry: app.ai_settings.is_enabled,
    })
}

fn permitted_actions(principal: &Caller, key: &impl Resource) -> String {
    action_letters(actions_for(principal, key.resource_path().kind), |action| {
        principal.can(key, action)
    })
}

/// Returns the permitted actions on the resource in the request, if it names one.
fn key_permissions(
    principal: &Caller,
    parameters: &QueryParameters<'_>,
) -> NativeResult<Option<String>> {
    if let Some(key) = parameters.service()? {
        return Ok(Some(permitted_actions(principal, &key)));
    }
    if let Some(name) = parameters.text("ai")? {
        let namespace = parameters.sent_namespace()?;
        let namespace = namespace.as_deref().map_or(PUBLIC_NAMESPACE, str::trim);
        return Ok(Some(permitted_actions(principal, &ResourcePath::ai(namespace, &name))));
    }
    let has_key = parameters.text("dataId")?.is_some();
    has_key.then(|| parameters.key().map(|key| permitted_actions(principal, &key))).transpose()
}

/// The response of `GET /quorate/v1/counts`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Counts"))]
pub(crate) struct CountsReport {
    configs: usize,
    services: usize,
    instances: usize,
    healthy_instances: usize,
    /// Null, like `reachableNodes`, unless the caller may read `cluster/members`.
    nodes: Option<usize>,
    reachable_nodes: Option<usize>,
    namespaces: Vec<NamespaceCounts>,
}

/// Counts the resources that the caller can read.
pub(crate) async fn counts(request: NativeRequest) -> NativeResult<Json<CountsReport>> {
    let principal = request.caller().clone();
    let may_read = principal.can_in_area(Area::Members, Action::Read);
    let status = request.app.node.status();
    let reachable = status.members.iter().filter(|it| it.is_reachable).count();
    let within = request.parameters()?.namespace()?;
    let counts = request
        .scan(move |app, cancellation| {
            resource_counts::count(
                &app.node,
                &app.naming,
                &principal,
                within.as_ref(),
                cancellation,
            )
        })
        .await?;
    let Counts { namespaces, configs, services, instances, healthy_instances } = counts;
    request.reply(&CountsReport {
        configs,
        services,
        instances,
        healthy_instances,
        nodes: may_read.then_some(status.members.len()),
        reachable_nodes: may_read.then_some(reachable),
        namespaces,
    })
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn show() -> OperationSpec {
        OperationSpec::new(Tag::Access, "getMe", "Get the caller's identity and permissions")
            .param(Param::text(
                "namespace",
                "Namespace of the config or service whose permissions to return in key",
            ))
            .param(Param::text("group", "Group of that config or service"))
            .param(Param::text("dataId", "Data ID of that config"))
            .param(Param::text("service", "Name of that service. Use it instead of dataId."))
            .param(Param::text("ai", "Name of an MCP server or agent. Use it instead of dataId."))
            .response(200, "The caller's identity and current permissions")
    }

    pub(crate) fn counts() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "getCounts",
            "Count the configs, services and instances that the caller can read",
        )
        .param(Param::namespace_filter())
        .response(200, "The counts as seen by this node")
    }
}
