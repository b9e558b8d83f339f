//! Lists the modules of a node that make blocking calls. Clippy cannot ban these calls in the library
//! alone, because the commands and the tests share its configuration.

use super::{assert_none, code_lines, files};

const FILE_CALLS: [&str; 5] =
    ["std::fs", "tokio::fs", "file.metadata()", "path.metadata()", "read_secret_file("];

/// The modules of the server library that access files, each with the thread that does so.
const FILE_USERS: &[(&str, &str)] = &[
    ("api/host_filter", "any, only for an unknown host name, because /etc/hosts is a local file"),
    ("audit/", "the audit thread, `FileThreads` and the blocking pool"),
    ("auth/ldap/settings", "`FileThreads`"),
    ("auth/oidc/ca_and_secret_files", "the blocking pool, one call at a time"),
    ("codec/text_encoding", "the caller of `read_secret_file`"),
    ("daemon/auth_bootstrap", "the blocking pool, one call at a time"),
    ("daemon/nacos_container", "the main thread, before the node serves"),
    ("daemon/prepare_data_dir", "the main thread, before the node serves"),
    ("domain/clients/usage/maintenance", "the blocking pool, one call at a time"),
    ("domain/discovery/timeline/file", "the blocking pool, one call at a time"),
    ("platform/backup_storage", "`FileThreads` and the blocking pool"),
    ("platform/key_file", "the blocking pool, one call at a time"),
    ("platform/os", "any, because /proc and /sys are in memory"),
    ("platform/tls/files", "the blocking pool, one call at a time"),
    ("settings", "the main thread, before the node serves"),
];

/// Returns the lines of a node's code that have one of `calls`, except in the `allowed` paths.
fn find(folders: &[&str], calls: &[&str], allowed: &[&str]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files().iter().filter(|file| file.is_source()) {
        let Some(path) = folders.iter().find_map(|it| file.path.strip_prefix(it)) else { continue };
        let is_test = path.contains("tests") || path.starts_with("released_formats");
        if is_test || path.starts_with("bin/") || allowed.iter().any(|it| path.starts_with(it)) {
            continue;
        }
        let lines = code_lines(file).take_while(|(_, line)| !line.ends_with("mod tests {"));
        let lines = lines.filter(|(_, line)| calls.iter().any(|call| line.contains(call)));
        findings.extend(lines.map(|(number, _)| format!("{}:{number}", file.path)));
    }
    findings
}

#[test]
fn only_listed_server_modules_access_files() {
    let (server, allowed) = (["crates/server/src/"], FILE_USERS.iter().map(|(path, _)| *path));
    assert!(find(&server, &FILE_CALLS, &[]).len() > FILE_USERS.len());
    assert_none(
        "move the call off the runtime threads with `platform::blocking`, and list it in FILE_USERS",
        &find(&server, &FILE_CALLS, &allowed.collect::<Vec<_>>()),
    );
}

#[test]
fn node_prints_through_queues_and_connects_through_resolver() {
    let folders = ["crates/core/src/", "crates/raft/src/", "crates/server/src/"];
    assert_none(
        "use `tracing`",
        &find(&folders, &["stdout()", "stderr()"], &["telemetry/logging"]),
    );
    // A health check connects to addresses that it has already resolved.
    let allowed = ["resolver", "domain/discovery/health_check"];
    let connections = find(&folders, &["TcpStream::connect", "to_socket_addrs"], &allowed);
    assert_none("use `quorate_raft::resolver`", &connections);
}
