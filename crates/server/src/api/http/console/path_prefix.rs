//! Recognizes the console's pages and API requests below a path prefix that a proxy has not
//! removed.
//!
//! Operators allow or block routes by path at their proxies. A prefix that is itself a path of
//! another API, such as `/nacos/v1`, is therefore never accepted: it would expose the console
//! through a rule meant for that API.

/// Path segments with which the server's other routes start. No segment of a console prefix may
/// start with one of them, because proxies commonly match paths as string prefixes.
const RESERVED: [&str; 7] = ["v1", "v2", "v3", "actuator", "metrics", "prometheus", "serverlist"];

const NATIVE_API: &str = "/quorate/v1/";
const V3_API: &str = "/v3/";

/// Returns whether `prefix` may precede the console's paths. It must have no [`RESERVED`] segment.
/// It must also be in normal form (no empty, `.`, `..` or percent-encoded segment), so that a proxy
/// and this server read it as the same path.
fn is_prefix(prefix: &str) -> bool {
    prefix.split('/').skip(1).all(|segment| {
        let lowercase = segment.to_ascii_lowercase();
        !matches!(segment, "" | "." | "..")
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
            && !RESERVED.iter().any(|reserved| lowercase.starts_with(reserved))
    })
}

/// If `path` addresses a console page or file below an allowed prefix, returns it without that
/// prefix, starting at `/console`.
pub(crate) fn page_path(path: &str) -> Option<&str> {
    path.match_indices("/console").find_map(|(at, name)| {
        let (prefix, page) = path.split_at_checked(at)?;
        let rest = page.strip_prefix(name)?;
        ((rest.is_empty() || rest.starts_with('/')) && is_prefix(prefix)).then_some(page)
    })
}

/// Converts the path of an API request from the console to the form that the route table uses.
/// Returns `None` if it is not a v3 or native API path below an allowed prefix.
pub(crate) fn api_path(context: &str, path: &str) -> Option<String> {
    let is_api = |rest: &&str| rest.starts_with(NATIVE_API) || rest.starts_with(V3_API);
    let route = match path.strip_prefix(context).filter(is_api) {
        Some(route) => route,
        None => {
            let at = [NATIVE_API, V3_API].into_iter().filter_map(|api| path.find(api)).min()?;
            let (prefix, route) = path.split_at_checked(at)?;
            let is_below_context = !context.is_empty()
                && prefix.strip_prefix(context).is_some_and(|rest| rest.starts_with('/'));
            (is_prefix(prefix) && !is_below_context).then_some(route)?
        }
    };
    Some(if route.starts_with(V3_API) { format!("/nacos{route}") } else { route.to_owned() })
}

/// Returns whether the request path `path` has a prefix that the console uses only behind a proxy.
/// `context` is the context path, and `route` is the result of [`api_path`] for `path`.
pub(crate) fn has_proxy_prefix(context: &str, path: &str, route: &str) -> bool {
    match route.strip_prefix("/nacos") {
        Some(v3) => path != route && path != v3 && path.strip_prefix(context) != Some(v3),
        None => path != route,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_path_accepts_only_plain_prefixes() {
        for (path, expected) in [
            ("/console", Some("/console")),
            ("/nacos/console/config", Some("/console/config")),
            ("/consoles/console/", Some("/console/")),
            ("/tools/quorate/console/-/a/app.js", Some("/console/-/a/app.js")),
            ("/nacos/v3/console/unknown", None),
            ("/a//console/", None),
            ("/consoles", None),
        ] {
            assert_eq!(page_path(path), expected, "{path}");
        }
    }

    #[test]
    fn paths_of_console_at_root_have_no_proxy_prefix() {
        for (context, path, expected) in [
            ("/a", "/quorate/v1/me", false),
            ("/a", "/v3/console/x", false),
            ("/a", "/nacos/v3/admin/x", false),
            ("/a", "/a/v3/admin/x", false),
            ("", "/quorate/v1/me", false),
            ("/nacos", "/nacos/quorate/v1/me", true),
            ("/nacos", "/console/v3/auth/x", true),
            ("", "/tools/v3/admin/x", true),
        ] {
            let route = api_path(context, path).unwrap();
            assert_eq!(has_proxy_prefix(context, path, &route), expected, "{context} {path}");
        }
    }

    #[test]
    fn api_path_never_starts_inside_another_api() {
        for (context, path, expected) in [
            ("/nacos", "/nacos/quorate/v1/me", Some("/quorate/v1/me")),
            ("/nacos", "/quorate/quorate/v1/me", Some("/quorate/v1/me")),
            ("/nacos", "/v3/admin/ns/instance", Some("/nacos/v3/admin/ns/instance")),
            ("/a", "/nacos/v3/admin/ns/instance", Some("/nacos/v3/admin/ns/instance")),
            ("/api/v3", "/api/v3/quorate/v1/me", Some("/quorate/v1/me")),
            ("", "/tools/v3/console/x", Some("/nacos/v3/console/x")),
            ("/nacos", "/nacos/x/v3/admin/ns/instance", None),
            ("/nacos", "/nacos/v1/cs/quorate/v1/me", None),
            ("/nacos", "/metricsx/quorate/v1/me", None),
            ("/nacos", "/%6detrics/quorate/v1/me", None),
            ("/nacos", "/a/../quorate/v1/me", None),
            ("/nacos", "/a/v1/auth/users", None),
        ] {
            assert_eq!(api_path(context, path).as_deref(), expected, "{context} {path}");
        }
    }
}
