//! The properties of a native route, other than its path, handler and permission.

use super::reply::NativeResult;
use super::request::NativeRequest;

/// A check that can reject a request before its handler runs.
pub(crate) type RequestCheck = fn(&NativeRequest) -> NativeResult<()>;

/// The properties of a row. The first six are the steps of a request, in their order.
pub(crate) struct RouteOptions {
    /// A check in addition to the row's permission. The body is still empty when it runs.
    pub(crate) check_before_body: Option<RequestCheck>,
    pub(crate) body: BodyMode,
    pub(crate) check_after_body: Option<RequestCheck>,
    /// Whether the audit record describes the request by its body, which must then hold no config
    /// content. Otherwise the handler can attach an `AuditSubject` to its response.
    pub(crate) audits_body: bool,
    /// Whether the handler runs only once the node satisfies the `consistency` and `min-revision`
    /// parameters.
    pub(crate) awaits_consistency: bool,
    pub(crate) revision: RevisionHeader,
    pub(crate) auditing: Auditing,
    /// Whether the handler returns a plan for `plan=true`, for which read permission suffices.
    pub(crate) has_plan: bool,
    /// Whether the handler writes nothing if the body has `"dryRun": true`.
    pub(crate) has_dry_run: bool,
    pub(crate) availability: RouteAvailability,
    /// Whether a large response is sent even if the memory budget for responses is exhausted.
    pub(crate) bypasses_budget: bool,
    #[cfg_attr(not(test), expect(dead_code, reason = "only docs/openapi.json depends on it"))]
    pub(crate) errors: ErrorFormat,
}

/// The body of the errors that a handler returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorFormat {
    /// `{"error": text}`.
    Message,
    /// The error page of Nacos, with which the administrative routes were released.
    Page,
}

/// The way a request body is read. The limits in [`crate::api::http::request::body`] apply to it.
#[derive(Clone, Copy)]
pub(crate) enum BodyMode {
    /// The body is not read.
    Ignored,
    /// The route itself must bound the memory that parsing takes.
    Bytes,
    /// A body whose JSON would take too much memory is rejected with 413.
    Json,
    /// Like [`Self::Bytes`], within the memory budget for imports.
    Archive,
}

/// The value of the `Quorate-Revision` header, unless the handler sets it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevisionHeader {
    Omitted,
    /// The revision of [`NativeRequest::snapshot`], or else the one before the handler ran. It is
    /// never ahead of the result of a read.
    BeforeHandler,
    /// The revision after the handler ran, which includes its write.
    AfterHandler,
}

/// The way the audit log records a route's requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Auditing {
    /// In this node's audit files, if the row's permission is an administrative one.
    ByPermission,
    /// In this node's audit files, whatever the permission.
    Always,
    /// Through Raft, like the state that the route changes.
    Replicated,
}

/// The nodes that serve a route.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RouteAvailability {
    /// Only a node that may serve client data: it has started, and its data is intact.
    WithData,
    /// Also a node that cannot serve client data.
    WithoutData,
    /// Also a node that has reached its connection limit, because operators must reach it.
    Always,
}
