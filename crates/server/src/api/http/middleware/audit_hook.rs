//! Records administrative requests in the audit log. This runs in the auth middleware, so it covers
//! every API version.

use hyper::Request;

use crate::api::http::nacos::admin::{ConfigOperation, ConfigRoute};
use crate::api::http::nacos::naming::{NamingOperation, NamingRoute};
use crate::api::http::native::pipeline::options::Auditing;
use crate::api::http::request::client_address;
use crate::api::http::request::sender::Client;
use crate::api::http::response::Response;
use crate::api::http::response::audit_subject::{AuditSubject, AuditTarget, FailedMarker};
use crate::api::http::routes::RouteSpec;
use crate::api::http::routes::handler_id::HandlerId;
use crate::api::state::App;
use crate::audit::{AuditEvent, Outcome};
use crate::auth::Denied;
use crate::codec::form::Form;
use crate::domain::access::audit;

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
    pending: Option<Box<PendingEvent>>,
}

/// An event whose resource is not resolved yet.
struct PendingEvent {
    app: App,
    event: AuditEvent,
    target: AuditTarget,
    subject: AuditSubject,
}

impl PendingEvent {
    fn resolve(&self) -> AuditEvent {
        let Self { app, event, target, subject } = self;
        let [resource, details] = subject.clone().describe(*target, &event.route, &app.node);
        AuditEvent { resource, details, ..event.clone() }
    }
}

impl AuditGuard {
    /// Starts the audit event. Returns `None` if the request is not audited.
    pub(super) fn start<B>(
        app: &App,
        client: &Client,
        route_spec: &RouteSpec,
        request: &Request<B>,
    ) -> Option<Self> {
        client.is_audited.then(|| {
            let route = format!("{} {}", request.method(), request.uri().path());
            let (action, target) =
                route_spec.audit_action().unwrap_or(("administer", AuditTarget::Cluster));
            let event = AuditEvent {
                actor: client_address::actor(app, client, request.headers()),
                action: action.to_owned(),
                route,
                outcome: Outcome::Unfinished,
                ..AuditEvent::default()
            };
            // The query is all that describes a request that ends before its handler responds.
            let subject =
                AuditSubject::from_form(request.uri().query().unwrap_or_default(), Form::None);
            Self {
                pending: Some(Box::new(PendingEvent { app: app.clone(), event, target, subject })),
            }
        })
    }

    pub(super) fn finish(mut self, response: &mut Response) {
        self.record_outcome(response);
    }

    /// Completes the event of a change to replicated state, and replicates the record. If
    /// replication fails, the record goes to this node's audit files.
    pub(super) async fn finish_replicated(mut self, response: &mut Response) {
        self.record_outcome(response);
        let done = self.pending.as_ref().filter(|it| it.event.outcome == Outcome::Done);
        if let Some(pending) = done
            && audit::replicate(&pending.app.node, &pending.app.audit, &pending.resolve()).await
        {
            self.pending = None;
        }
    }

    fn record_outcome(&mut self, response: &mut Response) {
        // Discard the event of a denied request, because the authorization check has already
        // recorded the denial.
        if response.extensions().get::<Denied>().is_some() {
            self.pending = None;
        }
        let Some(pending) = &mut self.pending else { return };
        let is_done = response.status().as_u16() < 400 && !FailedMarker::is_marked(response);
        pending.event.outcome = if is_done { Outcome::Done } else { Outcome::Failed };
        pending.subject = std::mem::take(&mut pending.subject).merge_from(response);
        if pending.subject.is_discarded {
            self.pending = None;
        }
    }
}

impl Drop for AuditGuard {
    fn drop(&mut self) {
        if let Some(pending) = self.pending.take() {
            pending.app.audit.record(pending.resolve());
        }
    }
}
