//! Returns 410, like Nacos, for v1 and v2 console and admin routes that are disabled by a setting.
//! The messages recommend the matching v3 routes.

use hyper::StatusCode;

use super::response::{Response, error_page};
use crate::app::{App, Limits};

/// A setting that can disable v1 and v2 routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compatibility {
    /// Controls the console routes.
    Console,
    /// Controls the admin routes.
    Admin,
}

impl Compatibility {
    /// Returns the name of the Quorate setting.
    #[cfg(test)]
    pub(crate) const fn key(self) -> &'static str {
        match self {
            Self::Console => "compatibility_console",
            Self::Admin => "compatibility_admin",
        }
    }

    const fn name_in_the_reference(self) -> &'static str {
        match self {
            Self::Console => "nacos.core.api.compatibility.console.enabled",
            Self::Admin => "nacos.core.api.compatibility.admin.enabled",
        }
    }

    const fn is_on(self, limits: &Limits) -> bool {
        match self {
            Self::Console => limits.old_console,
            Self::Admin => limits.old_admin,
        }
    }
}

/// The setting that controls a route, and the recommended replacement as `METHOD path`, which may
/// be empty.
pub(crate) type Switch = (Compatibility, &'static str);

/// Returns the 410 response if the route is disabled.
#[inline]
pub(crate) fn switched_off(app: &App, switch: Option<Switch>, path: &str) -> Option<Response> {
    let (by, instead) = switch.filter(|(by, _)| !by.is_on(&app.limits))?;
    Some(gone(instead, by.name_in_the_reference(), path))
}

fn gone(instead: &str, switch: &str, path: &str) -> Response {
    let text = match instead.split_once(' ') {
        Some((method, route)) => format!(
            "please use API(s) `{method} ${{contextPath:nacos}}{route}` instead, or set \
             `{switch}=true` in application.properties."
        ),
        None => format!(
            "If wanted continue to use, please set `{switch}=true` in application.properties."
        ),
    };
    let message =
        format!("{{\"code\":40000,\"message\":\"Current API will be deprecated, {text}\"}}");
    error_page(StatusCode::GONE, &message, path)
}

#[cfg(test)]
mod tests {
    use super::super::response::tests::seen;
    use super::*;

    #[test]
    fn the_message_is_json_in_json() {
        let (by, instead) = (Compatibility::Console, "GET /v3/console/cs/config");
        let page = gone(instead, by.name_in_the_reference(), "/nacos/v1/cs/configs");
        let (status, _, body) = seen(page);
        assert_eq!(status, 410);
        let page: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert_eq!((&page["status"], &page["error"]), (&410.into(), &"Gone".into()));
        assert_eq!(
            page["message"],
            "{\"code\":40000,\"message\":\"Current API will be deprecated, please use API(s) \
             `GET ${contextPath:nacos}/v3/console/cs/config` instead, or set \
             `nacos.core.api.compatibility.console.enabled=true` in application.properties.\"}"
        );
    }
}
