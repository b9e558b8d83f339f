//! Enables access control on a Quorate cluster and obtains credentials for it.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use crate::cluster::Cluster;
use crate::control::exchange;
use crate::http;
use crate::options::Options;

const PASSWORD: &str = "benchmark-password";

/// Runs a CLI command with the first node's operator key.
pub(crate) fn run_cli(
    cluster: &Cluster,
    options: &Options,
    group: &str,
    args: &[&str],
) -> anyhow::Result<()> {
    let mut command = Command::new(options.quorate_binary(cluster.kind));
    command.args([group, "--server", &format!("http://{}", cluster.address(0)?), "--data-dir"]);
    let output = command.arg(cluster.data_dir(0)).args(args).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "quorate {group} {args:?}: {stderr}");
    Ok(())
}

/// Returns the HTTP header line that carries a node's operator key.
pub(crate) fn operator_header(cluster: &Cluster, node: usize) -> anyhow::Result<String> {
    let key = std::fs::read_to_string(cluster.data_dir(node).join("operator.key"))?;
    Ok(format!("Authorization: Bearer {}\r\n", key.trim()))
}

/// Enforces authorization and returns a user's access token. Each grant is a resource kind and an
/// action, such as `("config", "r")`.
pub(crate) fn enforce_and_log_in(
    cluster: &Cluster,
    options: &Options,
    grants: &[(&str, &str)],
) -> anyhow::Result<String> {
    let address = cluster.address(0)?;
    let path = cluster.write_file("password", PASSWORD)?;
    let run = |group, args: &[&str]| run_cli(cluster, options, group, args);
    run("user", &["add", "bench-admin", "--admin", "--generate"])?;
    run("user", &["add", "bench", "--password-file", &path])?;
    for (kind, action) in grants {
        run("role", &["grant", "app", &format!("public:{}:{kind}/*", http::GROUP), action])?;
    }
    run("role", &["bind", "app", "bench"])?;
    run("auth", &["enforce", "--force"])?;
    let form = format!("username=bench&password={PASSWORD}");
    let request = http::post(address, "/nacos/v1/auth/users/login", "", &form);
    let (status, text) = exchange(address, &request, Duration::from_secs(5))?;
    let token = text.split_once("\"accessToken\":\"").and_then(|(_, rest)| rest.split_once('"'));
    let (token, _) = token.with_context(|| format!("login returned HTTP {status}: {text}"))?;
    Ok(token.to_owned())
}
