//! Records administrative requests in the audit log. This runs in the auth middleware, so it covers
//! every API version.

use std::sync::Arc;

use hyper::Request;

use super::caller;
use super::client::Client;
use super::cluster::ClusterRoute;
use super::manage::{ConfigOperation, ConfigRoute};
use super::naming::{NamingOperation, NamingRoute};
use super::response::Response;
use super::route::Route;
use super::subject::{AuditSubject, NotDone};
use super::table::Row;
use super::views::ViewRoute;
use crate::access::{Action, Area, Denied, Need};
use crate::app::App;
use crate::audit::{Audit, AuditEvent, Outcome};
use crate::operations::audit;

/// Returns whether the route is an administrative action that the config history does not cover.
/// Access control changes write their own audit records.
pub(super) fn is_noted(row: &Row) -> bool {
    match row.need {
        Need::Area(area, action) => area != Area::Access && action != Action::Read,
        Need::Keys(Action::Administer) => true,
        Need::Keys(Action::Write) => {
            row.route == Route::View(ViewRoute::ChangeInstances)
                || matches!(row.route, Route::Naming(it) if it.operation.is_by_operators(it.dialect))
        }
        Need::Keys(Action::Read) | Need::Open | Need::Known(_) | Need::Rows => false,
    }
}

/// Returns whether the route changes members, namespaces, switches or capacities. That state is
/// replicated, and so is its audit record.
pub(super) const fn is_shared(route: Route) -> bool {
    matches!(
        route,
        Route::Cluster(ClusterRoute::Change | ClusterRoute::Ops | ClusterRoute::OpsV3)
            | Route::Manage(ConfigRoute {
                operation: ConfigOperation::NamespaceCreate
                    | ConfigOperation::NamespaceEdit
                    | ConfigOperation::NamespaceRemove
                    | ConfigOperation::SetCapacity,
                ..
            })
            | Route::Naming(NamingRoute { operation: NamingOperation::SetSwitch, .. })
    )
}

/// The pending audit event of a request. It is recorded on drop, with the outcome `Unfinished` if
/// the client disconnected first.
pub(super) struct Note {
    event: Option<AuditEvent>,
    audit: Arc<Audit>,
}

impl Note {
    /// Starts the audit event. Returns `None` if the request is not audited.
    pub(super) fn of<B>(app: &App, client: &Client, request: &Request<B>) -> Option<Self> {
        client.is_noted.then(|| {
            let actor = caller::actor(app, client, request.headers());
            let action = format!("{} {}", request.method(), request.uri().path());
            let (resource, outcome) = (String::new(), Outcome::Unfinished);
            let event = Some(AuditEvent { actor, action, resource, outcome });
            Self { event, audit: Arc::clone(&app.audit) }
        })
    }

    pub(super) fn end(mut self, response: &mut Response) {
        self.see(response);
    }

    /// Completes the event of a change to replicated state, and replicates the record. If
    /// replication fails, the record goes to this node's audit files.
    pub(super) async fn end_shared(mut self, app: &App, response: &mut Response) {
        self.see(response);
        let done = self.event.as_ref().filter(|event| event.outcome == Outcome::Done);
        if let Some(event) = done
            && audit::share(&app.node, &app.audit, event).await
        {
            self.event = None;
        }
    }

    fn see(&mut self, response: &mut Response) {
        let subject = response.extensions_mut().remove::<AuditSubject>();
        let is_done = response.status().as_u16() < 400 && !NotDone::is_told(response);
        // The authorization check has already recorded a denial.
        let is_refused = response.extensions().get::<Denied>().is_some();
        let event = self.event.take().filter(|_| !is_refused);
        self.event = event.map(|event| AuditEvent {
            resource: subject.map(AuditSubject::into_text).unwrap_or_default(),
            outcome: if is_done { Outcome::Done } else { Outcome::Failed },
            ..event
        });
    }
}

impl Drop for Note {
    fn drop(&mut self) {
        if let Some(event) = self.event.take() {
            self.audit.note(event);
        }
    }
}
