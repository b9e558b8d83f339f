//! Returns 410, like Nacos, for v1 and v2 console and admin routes that are disabled by a setting.
//! The messages recommend the matching v3 routes.

use hyper::StatusCode;

use crate::api::http::response::{Response, error_page};
use crate::api::state::{App, Limits};

/// A setting that can disable v1 and v2 routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compatibility {
    /// `compatibility_console`, which enables the v1 and v2 console routes.
    Console,
    /// `compatibility_admin`, which enables the v1 and v2 admin routes.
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

    const fn nacos_property(self) -> &'static str {
        match self {
            Self::Console => "nacos.core.api.compatibility.console.enabled",
            Self::Admin => "nacos.core.api.compatibility.admin.enabled",
        }
    }

    const fn is_enabled(self, limits: &Limits) -> bool {
        match self {
            Self::Console => limits.compatibility_console,
            Self::Admin => limits.compatibility_admin,
        }
    }
}

/// The setting that controls a route, and the recommended replacement as `METHOD path`, which may
/// be empty.
pub(crate) type Deprecation = (Compatibility, &'static str);

/// Returns the 410 response if the route is disabled.
#[inline]
pub(crate) fn reject_if_disabled(
    app: &App,
    switch: Option<Deprecation>,
    path: &str,
) -> Option<Response> {
    let (setting, replacement) = switch.filter(|(setting, _)| !setting.is_enabled(&app.limits))?;
    Some(deprecated(replacement, setting.nacos_property(), path))
}

fn deprecated(replacement: &str, switch: &str, path: &str) -> Response {
    let text = match replacement.split_once(' ') {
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
    use super::*;
    use crate::api::http::response::tests::response_parts;

    #[test]
    fn deprecation_message_is_nested_json() {
        let setting = Compatibility::Console;
        let replacement = "GET /v3/console/cs/config";
        let page = deprecated(replacement, setting.nacos_property(), "/nacos/v1/cs/configs");
        let (status, _, body) = response_parts(page);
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
