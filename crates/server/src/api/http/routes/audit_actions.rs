//! The routes that the auth middleware records in the audit log, and the action that names each.

use super::handler_id::HandlerId;
use super::route::RouteSpec;
use crate::api::http::nacos::admin::ConfigOperation;
use crate::api::http::nacos::naming::NamingOperation;
use crate::api::http::native::pipeline::options::Auditing;
use crate::api::http::response::audit_subject::AuditTarget::{self, *};
use crate::auth::{Action, Area, RequiredAccess};

/// The action in an audit record, and the kind of resource that it acts on.
type NamedAction = (&'static str, AuditTarget);

/// The actions of the native routes, by method and by the path below `/quorate/v1/`.
const NATIVE: &[(&str, &str, NamedAction)] = &[
    ("POST", "backup", ("backup download", Cluster)),
    ("POST", "backups", ("backup run", Cluster)),
    ("POST", "cluster/change", ("cluster change", Cluster)),
    ("POST", "cluster/check", ("cluster check", Cluster)),
    ("POST", "cluster/finish-upgrade", ("cluster finish-upgrade", Cluster)),
    ("POST", "cluster/join", ("cluster join", Node)),
    ("POST", "cluster/keep", ("cluster keep", Node)),
    ("POST", "cluster/snapshot", ("cluster snapshot", Node)),
    ("POST", "encryption/rotate", ("encryption rotate", Cluster)),
    ("PUT", "endpoints/{name}", ("endpoint set", Endpoint)),
    ("DELETE", "endpoints/{name}", ("endpoint delete", Endpoint)),
    ("POST", "freezes", ("policy freeze", Namespace)),
    ("POST", "freezes/end", ("policy unfreeze", Namespace)),
    ("POST", "mcp/update", ("mcp update", Ai)),
    ("POST", "rollouts", ("rollout create", Rollout)),
    ("POST", "rollouts/{id}/abort", ("rollout abort", Rollout)),
    ("POST", "rollouts/{id}/approve", ("rollout approve", Rollout)),
    ("POST", "rollouts/{id}/pause", ("rollout pause", Rollout)),
    ("POST", "rollouts/{id}/promote", ("rollout promote", Rollout)),
    ("POST", "rollouts/{id}/reject", ("rollout reject", Rollout)),
    ("POST", "rollouts/{id}/resume", ("rollout resume", Rollout)),
    ("POST", "rollouts/{id}/revert", ("rollout revert", Rollout)),
    ("POST", "services/instances", ("instance update", Service)),
    ("POST", "services/settings", ("service update", Service)),
    ("PUT", "webhooks/{name}", ("webhook set", Webhook)),
    ("DELETE", "webhooks/{name}", ("webhook delete", Webhook)),
    ("POST", "webhooks/{name}/resume", ("webhook resume", Webhook)),
    ("POST", "webhooks/{name}/rotate", ("webhook rotate", Webhook)),
    ("POST", "webhooks/{name}/skip", ("webhook skip", Webhook)),
    ("POST", "webhooks/{name}/test", ("webhook test", Webhook)),
];

const CONFIG: &[(ConfigOperation, NamedAction)] = &[
    (ConfigOperation::Clone, ("config clone", Configs)),
    (ConfigOperation::Export, ("config export", Configs)),
    (ConfigOperation::ExportV2, ("config export", Configs)),
    (ConfigOperation::LocalCache, ("cache refresh", Node)),
    (ConfigOperation::NamespaceCreate, ("namespace create", Namespace)),
    (ConfigOperation::NamespaceEdit, ("namespace update", Namespace)),
    (ConfigOperation::NamespaceRemove, ("namespace delete", Namespace)),
    (ConfigOperation::Reload, ("client reconnect", Node)),
    (ConfigOperation::ReloadClient, ("client reconnect", Cluster)),
    (ConfigOperation::ReloadSmart, ("client reconnect", Cluster)),
    (ConfigOperation::SetCapacity, ("capacity set", CapacityOwner)),
    (ConfigOperation::SetCoreLog, ("log-level set", Node)),
    (ConfigOperation::SetLog, ("log-level set", Node)),
];

const NAMING: &[(NamingOperation, NamedAction)] = &[
    (NamingOperation::CreateService, ("service create", Service)),
    (NamingOperation::Deregister, ("instance deregister", Service)),
    (NamingOperation::Patch, ("instance update", Service)),
    (NamingOperation::PutMetadata, ("instance update", Service)),
    (NamingOperation::Register, ("instance register", Service)),
    (NamingOperation::RemoveMetadata, ("instance update", Service)),
    (NamingOperation::RemoveService, ("service delete", Service)),
    (NamingOperation::SetCluster, ("service update", Service)),
    (NamingOperation::SetHealth, ("instance health", Service)),
    (NamingOperation::SetLog, ("log-level set", Node)),
    (NamingOperation::SetSwitch, ("switch set", Switch)),
    (NamingOperation::Update, ("instance update", Service)),
    (NamingOperation::UpdateService, ("service update", Service)),
];

impl RouteSpec {
    /// Returns whether the auth middleware records this route's requests in the audit log. It
    /// records administrative actions, exports and clones. Config changes are recorded when they are
    /// applied, and access control changes write their own records.
    pub(in crate::api::http) fn is_audited(&self) -> bool {
        use ConfigOperation::{Clone, Export, ExportV2};
        let is_always = matches!(self.route, HandlerId::Native(it) if it.options.auditing != Auditing::ByPermission)
            || matches!(self.route, HandlerId::ConfigAdmin(it) if matches!(it.operation, Clone | Export | ExportV2));
        match self.required_access {
            _ if is_always => true,
            RequiredAccess::Area(area, action) => area != Area::Access && action != Action::Read,
            RequiredAccess::Keys(Action::Administer | Action::Review) => true,
            RequiredAccess::Ai(action) => action == Action::Write,
            RequiredAccess::Keys(Action::Write) => {
                matches!(self.route, HandlerId::Naming(it) if it.operation.is_operator_action(it.version))
            }
            RequiredAccess::Keys(Action::Read | Action::MaskedRead)
            | RequiredAccess::Public
            | RequiredAccess::Authenticated(_)
            | RequiredAccess::List
            | RequiredAccess::AiList
            | RequiredAccess::MaskedList => false,
        }
    }

    /// Returns the action of an audited route. A test checks that each has one.
    pub(in crate::api::http) fn audit_action(&self) -> Option<NamedAction> {
        let by_method = |[create, update, delete]: [&'static str; 3]| match self.method.as_str() {
            "POST" => Some((create, Ai)),
            "PUT" => Some((update, Ai)),
            "DELETE" => Some((delete, Ai)),
            _ => None,
        };
        if let HandlerId::ConfigAdmin(route) = self.route {
            CONFIG.iter().find(|(it, _)| *it == route.operation).map(|(_, action)| *action)
        } else if let HandlerId::Naming(route) = self.route {
            NAMING.iter().find(|(it, _)| *it == route.operation).map(|(_, action)| *action)
        } else if let HandlerId::Mcp(_) = self.route {
            by_method(["mcp create", "mcp update", "mcp delete"])
        } else if let HandlerId::Agents(_) = self.route {
            by_method(["agent create", "agent update", "agent delete"])
        } else if matches!(self.route, HandlerId::Members(_)) || self.path.ends_with("/ops/raft") {
            Some(("cluster change", Cluster))
        } else {
            let path = self.path.strip_prefix("/quorate/v1/")?;
            let row = NATIVE.iter().find(|(method, it, _)| self.method == *method && *it == path);
            row.map(|(_, _, action)| *action)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::routes;

    #[test]
    fn every_audited_route_has_action_that_console_translates() {
        let messages = include_str!("../../../../console/src/pages/operations/audit_actions.ts");
        let mut count = 0;
        for route in routes().filter(|route| route.is_audited()) {
            let action = route.audit_action();
            let (action, _) = action.unwrap_or_else(|| panic!("{} {}", route.method, route.path));
            let key = format!("[\"{action}\", ");
            assert!(messages.contains(&key), "{key}");
            count += 1;
        }
        assert!(count > 100, "{count}");
    }
}
