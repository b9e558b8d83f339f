//! The row type of the route table, and the constants and macro that define rows.

use hyper::Method;

use crate::access::{Action, Area, Need};
use crate::http::envelope::Dialect;
use crate::http::gone::{Compatibility, Switch};
use crate::http::route::Route;
use crate::metrics::Operation;

/// One route, with everything that is decided before its handler runs.
#[derive(Debug)]
pub(in crate::http) struct Row {
    pub(super) method: Method,
    pub(super) place: PathRoot,
    /// `{name}` matches one segment, and `{*name}` the rest of the path.
    pub(super) path: &'static str,
    /// A parameter and value that select this row instead of the plain row with the same method and
    /// path. The first matching row wins.
    pub(super) selector: Option<(&'static str, &'static str)>,
    pub(super) generation: Generation,
    /// The handler.
    pub(in crate::http) route: Route,
    /// The permission that is checked before any parameter is read.
    pub(in crate::http) need: Need,
    /// The `operation` label of the request metrics.
    pub(in crate::http) counted: Operation,
    /// The setting that can disable the route.
    pub(in crate::http) switch: Option<Switch>,
}

impl Row {
    /// Returns whether a large response needs a reservation in the memory budget. The result of a
    /// change is always sent.
    pub(in crate::http) const fn needs_room(&self) -> bool {
        !self.route.is_sent_anyway() && !self.need.changes()
    }
}

/// The prefix under which a path is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathRoot {
    /// Below the context path.
    Context,
    /// Both below the context path and at the root. Nacos serves its console on a separate port,
    /// and probes should not need the context path.
    Both,
    /// At the root only, for Quorate's own routes.
    Root,
}

/// The API that a route belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Generation {
    V1,
    V2,
    V3Client,
    /// Includes the v3 user routes, which use the same format.
    V3Admin,
    V3Console,
    /// Nacos routes without a version in the path.
    Bare,
    /// Quorate's own routes.
    Own,
}

impl Generation {
    /// Returns the API version that determines parameter names and envelopes. Evaluated at compile
    /// time.
    pub(super) const fn dialect(self) -> Dialect {
        match self {
            Self::V1 => Dialect::V1,
            Self::V2 | Self::V3Client => Dialect::V2,
            Self::V3Admin => Dialect::Admin,
            Self::V3Console => Dialect::Console,
            Self::Bare | Self::Own => panic!("an unversioned route has no API version"),
        }
    }
}

pub(super) const OPEN: Need = Need::Open;
pub(super) const KNOWN: Need = Need::Known(Action::Read);
pub(super) const OWN: Need = Need::Known(Action::Write);
pub(super) const ROWS: Need = Need::Rows;
pub(super) const READ: Need = Need::Keys(Action::Read);
pub(super) const WRITE: Need = Need::Keys(Action::Write);
pub(super) const ADMINISTER: Need = Need::Keys(Action::Administer);

pub(super) const fn read(area: Area) -> Need {
    Need::Area(area, Action::Read)
}

pub(super) const fn write(area: Area) -> Need {
    Need::Area(area, Action::Write)
}

/// Ties a route to `compatibility_console`. `instead` is the recommended replacement, or empty.
pub(super) const fn console(instead: &'static str) -> Switch {
    (Compatibility::Console, instead)
}

/// Ties a route to `compatibility_admin`. `instead` is the recommended replacement, or empty.
pub(super) const fn admin(instead: &'static str) -> Switch {
    (Compatibility::Admin, instead)
}

/// Defines rows, one per line:
/// `METHOD place "path" ["name" = "value"] generation route, need, switch => counted;`.
///
/// The selector, the switch and the metric label (default `Other`) are optional. The permission is
/// required.
macro_rules! table {
    (@optional) => { None };
    (@optional $given:expr) => { Some($given) };
    (@counted) => { $crate::metrics::Operation::Other };
    (@counted $given:ident) => { $crate::metrics::Operation::$given };
    ($(
        $method:ident $place:ident $path:literal $([$name:literal = $value:literal])?
        $generation:ident $route:expr, $need:expr $(, $switch:expr)? $(=> $counted:ident)?;
    )*) => {
        &[$(Row {
            method: hyper::Method::$method,
            place: $crate::http::table::row::PathRoot::$place,
            path: $path,
            selector: table!(@optional $(($name, $value))?),
            generation: $crate::http::table::row::Generation::$generation,
            route: $route,
            need: $need,
            counted: table!(@counted $($counted)?),
            switch: table!(@optional $($switch)?),
        }),*]
    };
}

pub(super) use table;
