//! Scans of all configs, for the handlers that search them or look them up by ID.

use quorate_core::key::NamespaceId;

use super::AdminRequest;
use crate::api::http::nacos::envelope::ApiError;
use crate::api::state::App;
use crate::codec::form::FormParams;
use crate::domain::operation::scan_cancellation::Cancellation;

/// Returns the namespace to which v3 restricts a lookup by ID. `None` means all namespaces.
pub(super) fn namespace_scope(
    request: &AdminRequest,
    params: &FormParams<'_>,
) -> Result<Option<NamespaceId>, ApiError> {
    let name = request.version.namespace();
    if !request.version.is_v3()
        || request.sent_namespace(params, name)?.is_none_or(|it| it.trim().is_empty())
    {
        return Ok(None);
    }
    request.namespace(params, name).map(Some)
}

/// Runs a scan over all configs on a blocking thread.
pub(super) async fn scan<T: Send + 'static>(
    app: &App,
    work: impl FnOnce(&App, &Cancellation) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    app.scan_blocking(&app.searches, work).await?
}
