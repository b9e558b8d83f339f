//! Recognizes SDKs by their version string or `User-Agent`.

/// The prefixes of the HTTP libraries through which SDKs log in, with the SDK's language.
const HTTP_LIBRARIES: [(&str, &str); 3] =
    [("Java/", "Java"), ("Python/", "Python"), ("Go-http-client/", "Go")];

/// Returns the language of an SDK or of its HTTP library, or an empty string for another program.
pub(crate) fn language(agent: &str) -> &str {
    let library = || HTTP_LIBRARIES.iter().find(|(prefix, _)| agent.starts_with(prefix));
    match agent.strip_prefix("Nacos-") {
        Some(rest) => rest.split(['-', ':']).next().unwrap_or_default(),
        None => library().map_or("", |(_, language)| language),
    }
}

/// Returns whether the agent names an SDK, rather than an HTTP library.
pub(crate) fn is_sdk(agent: &str) -> bool {
    agent.starts_with("Nacos-")
}

fn version(agent: &str) -> Option<&str> {
    Some(agent.strip_prefix("Nacos-")?.split_once(':')?.1.trim_start_matches('v'))
}

/// Shortens `Nacos-Java-Client:v2.4.3` to `Java 2.4.3`.
pub(crate) fn label(agent: &str) -> String {
    version(agent).map_or_else(|| agent.to_owned(), |it| format!("{} {it}", language(agent)))
}

/// Returns whether the agent can be an SDK that connects over gRPC after its login.
pub(crate) fn may_use_grpc(agent: &str) -> bool {
    !language(agent).is_empty()
        && version(agent).is_none_or(|it| !it.starts_with("0.") && !it.starts_with("1."))
}

/// Returns whether the agent is the CLI or a browser.
pub(crate) fn is_operator_tool(agent: &str) -> bool {
    agent.starts_with("quorate/") || agent.starts_with("Mozilla/")
}

/// Returns whether the agent is curl or wget.
pub(crate) fn is_curl_or_wget(agent: &str) -> bool {
    // BusyBox's wget can omit its version.
    matches!(agent.split('/').next(), Some("curl" | "Wget"))
}
