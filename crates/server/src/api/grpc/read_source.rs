//! Identifies the application behind a gRPC read, for the usage records.

use quorate_core::naming::ServiceKey;

use super::handler_context::RequestContext;
use crate::domain::clients::application::chosen_name;
use crate::domain::clients::usage::{ReadProtocol, ReadSource};
use crate::domain::discovery::services;

/// Returns the sender of a request.
pub(super) fn identify(context: RequestContext<'_>) -> ReadSource<'_> {
    let setup = context.connection.setup();
    let address = setup.map(|setup| setup.client_ip.as_str());
    let application = chosen_name(context.connection.application()).unwrap_or_default();
    ReadSource {
        application,
        connection: if application.is_empty() { &context.connection.id } else { "" },
        user: context.caller.user().unwrap_or_default(),
        sdk: setup.map_or("", |setup| &setup.version),
        ..ReadSource::new(ReadProtocol::Grpc, address, context.connection.peer.ip())
    }
}

/// Records a query of a service or a subscription to it.
pub(super) fn record_service(context: RequestContext<'_>, key: &ServiceKey, clusters: &str) {
    context.connection.history.lock().has_looked_up = true;
    let app = &context.server.app;
    let source = ReadSource { connection: &context.connection.id, clusters, ..identify(context) };
    app.usage.record_query(key, &source, || services::is_known(&app.node, key));
}
