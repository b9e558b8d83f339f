//! Records administrative requests in the audit log. This runs in the auth middleware, so it covers
//! every API version.

use std::sync::Arc;

use hyper::Request;

use crate::api::http::nacos::admin::{ConfigOperation, ConfigRoute};
use crate::api::http::nacos::naming::{NamingOperation, NamingRoute};
use crate::api::http::native::pipeline::options::Auditing;
use crate::api::http::request::client_address;
use crate::api::http::request::sender::Client;
use crate::api::http::response::Response;
use crate::api::http::response::audit_subject::{AuditSubject, FailedMarker};
use crate::api::http::routes::RouteSpec;
use crate::api::http::routes::handler_id::HandlerId;
use crate::api::state::App;
use crate::audit::{AuditEvent, AuditLog, Outcome};
use crate::auth::{Action, Area, Denied, RequiredAccess};
use crate::domain::access::audit;

/// Returns whether the auth middleware records this route's requests in the audit log. It records
/// administrative actions, except for config changes, which the config history covers, and access
/// control changes, which write their own audit records.
pub(super) fn is_audited(route_spec: &RouteSpec) -> bool {
    if let HandlerId::Native(route) = route_spec.route
        && route.options.auditing != Auditing::ByPermission
    {
        return true;
    }
    match route_spec.required_access {
        RequiredAccess::Area(area, action) => area != Area::Access && action != Action::Read,
        RequiredAccess::Keys(Action::Administer | Action::Review) => true,
        RequiredAccess::Ai(action) => action == Action::Write,
        RequiredAccess::Keys(Action::Write) => {
            matches!(route_spec.route, HandlerId::Naming(it) if it.operation.is_operator_action(it.version))
        }
        RequiredAccess::Keys(Action::Read | Action::MaskedRead)
        | RequiredAccess::Public
        | RequiredAccess::Authenticated(_)
        | RequiredAccess::List
        | RequiredAccess::AiList
        | RequiredAccess::MaskedList => false,
    }
}

/// Returns whether the route changes cluster members, namespaces, switches, capacities, integrations
/// or the encryption key. That state is replicated through Raft, and so is the audit record of the
/// change.
pub(super) const fn is_replicated(route: HandlerId) -> bool {
    if let HandlerId::Native(native) = route {
        return matches!(native.options.auditing, Auditing::Replicated);
    }
    matches!(
        route,
        HandlerId::ConfigAdmin(ConfigRoute {
            operation: ConfigOperation::NamespaceCreate
                | ConfigOperation::NamespaceEdit
                | ConfigOperation::NamespaceRemove
                | ConfigOperation::SetCapacity,
            ..
        }) | HandlerId::Naming(NamingRoute { operation: NamingOperation::SetSwitch, .. })
    )
}

/// The pending audit event of a request. It is recorded on drop, with the outcome `Unfinished` if
/// the client disconnected first.
pub(super) struct AuditGuard {
    event: Option<AuditEvent>,
    audit: Arc<AuditLog>,
}

impl AuditGuard {
    /// Starts the audit event. Returns `None` if the request is not audited.
    pub(super) fn start<B>(app: &App, client: &Client, request: &Request<B>) -> Option<Self> {
        client.is_audited.then(|| {
            let actor = client_address::actor(app, client, request.headers());
            let action = format!("{} {}", request.method(), request.uri().path());
            let resource = String::new();
            let outcome = Outcome::Unfinished;
            let event = Some(AuditEvent { actor, action, resource, outcome });
            Self { event, audit: Arc::clone(&app.audit) }
        })
    }

    pub(super) fn finish(mut self, response: &mut Response) {
        self.record_outcome(response);
    }

    /// Completes the event of a change to replicated state, and replicates the record. If
    /// replication fails, the record goes to this node's audit files.
    pub(super) async fn finish_replicated(mut self, app: &App, response: &mut Response) {
        self.record_outcome(response);
        let result = self.event.as_ref().filter(|event| event.outcome == Outcome::Done);
        if let Some(event) = result
            && audit::replicate(&app.node, &app.audit, event).await
        {
            self.event = None;
        }
    }

    fn record_outcome(&mut self, response: &mut Response) {
        let subject = response.extensions_mut().remove::<AuditSubject>();
        let is_done = response.status().as_u16() < 400 && !FailedMarker::is_marked(response);
        // Discard the event of a denied request, because the authorization check has already
        // recorded the denial.
        let is_denied = response.extensions().get::<Denied>().is_some();
        let event = self.event.take().filter(|_| !is_denied);
        self.event = event.map(|event| AuditEvent {
            resource: subject.map(AuditSubject::into_text).unwrap_or_default(),
            outcome: if is_done { Outcome::Done } else { Outcome::Failed },
            ..event
        });
    }
}

impl Drop for AuditGuard {
    fn drop(&mut self) {
        if let Some(event) = self.event.take() {
            self.audit.record(event);
        }
    }
}
