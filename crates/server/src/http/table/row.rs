//! A row of the table of routes, and the words in which rows are written.

use hyper::Method;

use crate::access::{Action, Area, Need};
use crate::http::envelope::Dialect;
use crate::http::gone::{Compatibility, Switch};
use crate::http::route::Route;
use crate::metrics::Operation;

/// One thing that can be asked, with all that is decided before its handler runs.
#[derive(Debug)]
pub(in crate::http) struct Row {
    pub(super) method: Method,
    pub(super) place: PathRoot,
    /// `{name}` is one part of it, and `{*name}` all that is left.
    pub(super) path: &'static str,
    /// A parameter and its value, by which a request means this row and not the plain one of its method and path.
    /// Of several that fit the first counts.
    pub(super) selector: Option<(&'static str, &'static str)>,
    pub(super) generation: Generation,
    /// Who answers.
    pub(in crate::http) route: Route,
    /// What its caller must be allowed, before a parameter is read.
    pub(in crate::http) need: Need,
    /// The label under which its answers are counted.
    pub(in crate::http) counted: Operation,
    /// The setting that switches it off.
    pub(in crate::http) switch: Option<Switch>,
}

impl Row {
    /// Whether a large answer is sent only where there is room for it. What was done is told, whatever room there
    /// is.
    pub(in crate::http) const fn needs_room(&self) -> bool {
        !self.route.is_sent_anyway() && !self.need.changes()
    }
}

/// Where a path begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathRoot {
    /// Below the context path.
    Context,
    /// There and below the root: the console has a port of its own in the reference, and probes need not
    /// know the context.
    Both,
    /// This server's own.
    Root,
}

/// Which API a route belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Generation {
    V1,
    V2,
    V3Client,
    /// With the routes of users, which speak alike.
    V3Admin,
    V3Console,
    /// Of the reference, without a version in its path.
    Bare,
    /// This server's own.
    Own,
}

impl Generation {
    /// How it calls parameters and wraps answers. Asked while the table is compiled.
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

/// It goes with `compatibility_console`. The text is what is recommended instead, or empty.
pub(super) const fn console(instead: &'static str) -> Switch {
    (Compatibility::Console, instead)
}

/// The same for `compatibility_admin`.
pub(super) const fn admin(instead: &'static str) -> Switch {
    (Compatibility::Admin, instead)
}

/// Rows, one a line: `METHOD place "path" ["name" = "value"] generation route, need, switch => counted;`.
/// Selector and switch may be left out, and so may the counting where it is `Other`; the need may not.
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
