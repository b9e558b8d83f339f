//! Checks the variables and the volume of a Nacos container whose image was replaced.
//!
//! The variables are never applied, so a leftover `NACOS_AUTH_ENABLE=false` cannot open a node.
//! Their values are never logged, because several are secrets.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::settings::Settings;
use crate::settings::schema::{SETTINGS, is_kubernetes_variable};

/// The data directory of the `nacos/nacos-server` image.
const NACOS_DATA_DIR: &str = "/home/nacos/data";
/// The data directory of Quorate's image. Without a mount, it is an anonymous volume.
const IMAGE_DATA_DIR: &str = "/data";
/// The variables that list the nodes of a Nacos cluster.
const MEMBER_VARIABLES: [&str; 2] = ["NACOS_SERVERS", "MEMBER_LIST"];

/// Checks that the first start in a container does not rely on Nacos's volume or member list.
///
/// # Errors
/// The node would lose its data with the container, or start a cluster of its own.
pub(super) fn check_first_start(settings: &Settings) -> anyhow::Result<()> {
    // The image's command sets `listen_all`. A host that migrates can have Nacos's real directory
    // and variables.
    if !settings.names.has("listen_all") || settings.data_dir.join("node.json").exists() {
        return Ok(());
    }
    let mut errors = Vec::new();
    if settings.data_dir == Path::new(IMAGE_DATA_DIR) && is_volume_unused(&settings.data_dir) {
        errors.push(format!(
            "a volume is mounted at {NACOS_DATA_DIR}, but Quorate stores its data in \
             {IMAGE_DATA_DIR}: replace that mount with a new volume at {IMAGE_DATA_DIR}, and copy \
             the data of Nacos with `quorate migrate`"
        ));
    }
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let lists_several = |name: &&str| {
        variable(name).split([',', ' ', '\n']).filter(|member| !member.is_empty()).count() > 1
    };
    if settings.peers.is_empty()
        && !settings.join_only
        && variable("MODE") != "standalone"
        && let Some(name) = MEMBER_VARIABLES.into_iter().find(lists_several)
    {
        errors.push(format!(
            "{name} lists several nodes, but each would start a separate cluster: set \
             QUORATE_PEERS, with peer ports (7848 by default), or remove {name}"
        ));
    }
    anyhow::ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// Logs a warning with the replacement of each Nacos environment variable.
pub(super) fn warn_about_variables() {
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if let Some(hint) = replacement(&name, &value.to_string_lossy()) {
            tracing::warn!(variable = %name, hint, "ignoring Nacos environment variable");
        }
    }
}

/// Returns whether Nacos's data directory exists and does not contain `data_dir`.
fn is_volume_unused(data_dir: &Path) -> bool {
    // Compare inodes, because one volume can be mounted at both paths.
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let Some(volume) = inode(Path::new(NACOS_DATA_DIR)) else { return false };
    data_dir.canonicalize().is_ok_and(|dir| dir.ancestors().all(|it| inode(it) != Some(volume)))
}

/// Warns about an unused Nacos data directory that [`check_first_start`] has accepted.
pub(super) fn warn_about_unused_volume(data_dir: &Path) {
    if is_volume_unused(data_dir) {
        tracing::warn!(
            path = %NACOS_DATA_DIR,
            data_dir = %data_dir.display(),
            hint = "mount a volume at data_dir, and copy the data of Nacos with `quorate migrate`",
            "ignoring the volume at the Nacos data path"
        );
    }
}

/// Returns what to use instead of a variable, or `None` if Nacos does not read it.
fn replacement(name: &str, value: &str) -> Option<String> {
    // Spring also reads each property from the environment, as `a.b-c`, `A_B_C` or `A_BC`.
    let normalize = |name: &str| name.replace(['.', '_', '-'], "").to_ascii_lowercase();
    let mut settings = SETTINGS.iter().filter(|it| !it.nacos.is_empty());
    match settings.find(|it| normalize(it.nacos) == normalize(name)) {
        Some(setting) => Some(format!("use {}", setting.env)),
        None => image_variable_replacement(name, value).map(str::to_owned),
    }
}

/// Like [`replacement`], for the variables that the `nacos/nacos-server` image defines.
fn image_variable_replacement(name: &str, value: &str) -> Option<&'static str> {
    let has_nacos_prefix = name.starts_with("NACOS_") || name.starts_with("nacos.");
    Some(match name {
        "MODE" if matches!(value, "standalone" | "cluster") => {
            "a node is standalone unless QUORATE_PEERS is set"
        }
        "NACOS_SERVERS" | "MEMBER_LIST" => "use QUORATE_PEERS, with peer ports (7848 by default)",
        "NACOS_SERVER_IP"
        | "PREFER_HOST_MODE"
        | "PREFERRED_NETWORKS"
        | "IGNORED_INTERFACES"
        | "USE_ONLY_SITE_INTERFACES" => "use QUORATE_ADVERTISE",
        "NACOS_APPLICATION_PORT" | "NACOS_SERVER_PORT" => "use QUORATE_HTTP_LISTEN",
        "SERVER_SERVLET_CONTEXTPATH" => "use QUORATE_CONTEXT_PATH",
        "NACOS_CONSOLE_PORT" | "NACOS_CONSOLE_CONTEXTPATH" => {
            "the console is at /console/ on the port of QUORATE_HTTP_LISTEN"
        }
        "NACOS_AUTH_ENABLE" | "NACOS_AUTH_ADMIN_ENABLE" | "NACOS_AUTH_CONSOLE_ENABLE" => {
            "use QUORATE_AUTH (enforce, observe or off) at the first start, or `quorate auth` \
             later; by default, clients on other hosts need credentials"
        }
        "NACOS_AUTH_TOKEN" => {
            "Quorate generates its own key; to accept tokens from Nacos, use QUORATE_TOKEN_KEY_FILE"
        }
        "NACOS_AUTH_TOKEN_EXPIRE_SECONDS" => "use QUORATE_TOKEN_TTL",
        "NACOS_AUTH_IDENTITY_KEY" | "NACOS_AUTH_IDENTITY_VALUE" => {
            "use QUORATE_CLUSTER_SECRET_FILE for nodes, and `quorate token` for scripts that send \
             the identity header"
        }
        "NACOS_AUTH_SYSTEM_TYPE" => "for LDAP, use QUORATE_LDAP_URL",
        "NACOS_AI_REGISTRY_ENABLED" | "NACOS_AI_REGISTRY_PORT" => "use QUORATE_MCP_REGISTRY_LISTEN",
        "SPRING_DATASOURCE_PLATFORM"
        | "SPRING_SQL_INIT_PLATFORM"
        | "EMBEDDED_STORAGE"
        | "DB_POOL_CONNECTION_TIMEOUT"
        | "MYSQL_DATABASE_NUM"
        | "MYSQL_SERVICE_HOST"
        | "MYSQL_SERVICE_PORT"
        | "MYSQL_SERVICE_DB_NAME"
        | "MYSQL_SERVICE_DB_PARAM"
        | "MYSQL_SERVICE_USER"
        | "MYSQL_SERVICE_PASSWORD" => {
            "Quorate stores its data in QUORATE_DATA_DIR; copy the data with `quorate migrate`"
        }
        "JVM_XMS" | "JVM_XMX" | "JVM_XMN" | "JVM_MS" | "JVM_MMS" | "JAVA_OPT" | "JAVA_OPTS"
        | "JAVA_OPT_EXT" => "Quorate has no JVM; set the container's memory limit",
        "TOMCAT_ACCESSLOG_ENABLED" => "add config-client-request=info to QUORATE_LOG",
        "FUNCTION_MODE" => "Quorate always serves both configurations and services",
        _ if has_nacos_prefix && !is_kubernetes_variable(name, value) => {
            "it has no equivalent; see docs/guides/replace-nacos-container.md"
        }
        _ => return None,
    })
}
