//! The row type of the route table, and the constants and macro that define rows.

use hyper::Method;

use super::deprecated::{Compatibility, Deprecation};
use super::handler_id::HandlerId;
use crate::api::http::nacos::envelope::ApiVersion;
use crate::auth::{Action, Area, Caller, RequiredAccess};
use crate::telemetry::metrics::Operation;

/// One route, with everything that is decided before its handler runs.
#[derive(Debug)]
pub(in crate::api::http) struct RouteSpec {
    pub(super) method: Method,
    pub(super) place: PathRoot,
    /// The path pattern. `{name}` matches one segment, and `{*name}` the rest of the path.
    pub(super) path: &'static str,
    /// A parameter name and value, such as `show=all`. A request that has them matches this row
    /// instead of the row with the same method and path but no selector. The first matching row
    /// wins.
    pub(super) selector: Option<(&'static str, &'static str)>,
    pub(super) generation: ApiFamily,
    /// The handler that serves this route.
    pub(in crate::api::http) route: HandlerId,
    /// The permission that is checked before any parameter is read.
    pub(in crate::api::http) required_access: RequiredAccess,
    /// The `operation` label of the request metrics.
    pub(in crate::api::http) counted: Operation,
    /// The setting that can disable the route.
    pub(in crate::api::http) switch: Option<Deprecation>,
}

impl RouteSpec {
    /// Returns the access that a request needs. A caller who may only read can get a plan.
    pub(in crate::api::http) fn access_for(&self, caller: &Caller, query: &str) -> RequiredAccess {
        if self.is_plan(query) && !caller.is_denied_all_keys(READ) {
            READ
        } else {
            self.required_access
        }
    }

    /// Returns whether a request asks for a plan, and so cannot write.
    pub(in crate::api::http) fn is_plan(&self, query: &str) -> bool {
        matches!(self.route, HandlerId::Native(it) if it.options.has_plan)
            && query.split('&').any(|pair| pair == "plan=true")
    }

    /// Returns whether a large response needs a reservation in the memory budget. Responses to
    /// writes never do, because the client must learn the result of its change.
    pub(in crate::api::http) const fn needs_budget(&self) -> bool {
        !self.route.bypasses_budget() && !self.required_access.is_write()
    }
}

/// The prefix under which a path is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathRoot {
    /// Below the context path.
    Context,
    /// Both below the context path and at the root, for Nacos's console routes (which Nacos serves
    /// at the root of a separate port) and for health probes.
    Both,
    /// At the root only, for Quorate's own routes.
    Root,
}

/// The API that a route belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ApiFamily {
    V1,
    V2,
    V3Client,
    /// The v3 admin API, including the v3 user routes, which use the same response format.
    V3Admin,
    V3Console,
    /// Nacos routes without a version in the path.
    Bare,
    /// Quorate's own routes.
    Native,
}

impl ApiFamily {
    /// Returns the API version that determines parameter names and envelopes. Evaluated at compile
    /// time.
    pub(super) const fn api_version(self) -> ApiVersion {
        match self {
            Self::V1 => ApiVersion::V1,
            Self::V2 | Self::V3Client => ApiVersion::V2,
            Self::V3Admin => ApiVersion::Admin,
            Self::V3Console => ApiVersion::Console,
            Self::Bare | Self::Native => panic!("an unversioned route has no API version"),
        }
    }
}

pub(super) const PUBLIC: RequiredAccess = RequiredAccess::Public;
pub(super) const AUTHENTICATED: RequiredAccess = RequiredAccess::Authenticated(Action::Read);
pub(super) const OWN_ACCOUNT: RequiredAccess = RequiredAccess::Authenticated(Action::Write);
pub(super) const LIST: RequiredAccess = RequiredAccess::List;
pub(super) const MASKED_LIST: RequiredAccess = RequiredAccess::MaskedList;
pub(super) const MASKED_READ: RequiredAccess = RequiredAccess::Keys(Action::MaskedRead);
pub(super) const READ: RequiredAccess = RequiredAccess::Keys(Action::Read);
pub(super) const WRITE: RequiredAccess = RequiredAccess::Keys(Action::Write);
pub(super) const ADMINISTER: RequiredAccess = RequiredAccess::Keys(Action::Administer);
pub(super) const AI_LIST: RequiredAccess = RequiredAccess::AiList;
pub(super) const AI_READ: RequiredAccess = RequiredAccess::Ai(Action::Read);
pub(super) const AI_WRITE: RequiredAccess = RequiredAccess::Ai(Action::Write);

pub(super) const fn read(area: Area) -> RequiredAccess {
    RequiredAccess::Area(area, Action::Read)
}

pub(super) const fn write(area: Area) -> RequiredAccess {
    RequiredAccess::Area(area, Action::Write)
}

/// Marks a route as one that the `compatibility_console` setting can disable. `replacement` is the
/// route to use instead, or empty.
pub(super) const fn console(replacement: &'static str) -> Deprecation {
    (Compatibility::Console, replacement)
}

/// Marks a route as one that the `compatibility_admin` setting can disable. `replacement` is the
/// route to use instead, or empty.
pub(super) const fn admin(replacement: &'static str) -> Deprecation {
    (Compatibility::Admin, replacement)
}

/// Defines rows, one per line:
/// `METHOD place "path" ["name" = "value"] generation route, need, switch => counted;`.
///
/// Each part sets the [`RouteSpec`] field of the same name, except that the pair in brackets sets
/// `selector` and `need` sets `required_access`. The selector, `switch` and `counted` (default
/// `Other`) are optional. The permission, `need`, is required.
macro_rules! table {
    (@optional) => { None };
    (@optional $given:expr) => { Some($given) };
    (@counted) => { $crate::telemetry::metrics::Operation::Other };
    (@counted $given:ident) => { $crate::telemetry::metrics::Operation::$given };
    ($(
        $method:ident $place:ident $path:literal $([$name:literal = $value:literal])?
        $generation:ident $route:expr, $need:expr $(, $switch:expr)? $(=> $counted:ident)?;
    )*) => {
        &[$(RouteSpec {
            method: hyper::Method::$method,
            place: $crate::api::http::routes::route::PathRoot::$place,
            path: $path,
            selector: table!(@optional $(($name, $value))?),
            generation: $crate::api::http::routes::route::ApiFamily::$generation,
            route: $route,
            required_access: $need,
            counted: table!(@counted $($counted)?),
            switch: table!(@optional $($switch)?),
        }),*]
    };
}

pub(super) use table;
