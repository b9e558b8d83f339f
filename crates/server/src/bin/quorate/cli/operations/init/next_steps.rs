//! The commands that remain for the operator after `quorate init`.

use std::path::{self, Path};

use anyhow::Result;
use quorate_core::shell;

use super::layout::{ClusterLayout, INSTALL_DIRECTORY, NodeAddress, SETTINGS_FILE};
use super::plan::CA_CERTIFICATE;
use crate::cli::operations::secret_files::FIRST_PASSWORD;

/// Describes how to start the nodes in `to_start`, and to install the certificates of `to_update`.
///
/// # Errors
/// The working directory is unknown.
pub(super) fn describe(
    directory: &Path,
    layout: &ClusterLayout,
    to_start: &[&NodeAddress],
    to_update: &[&NodeAddress],
) -> Result<String> {
    let mut text = String::new();
    if !to_start.is_empty() {
        text.push_str(&start(directory, to_start));
    }
    if !to_update.is_empty() {
        text.push_str(&update(directory, to_update));
    }
    if to_start.iter().any(|node| layout.nodes.contains(node)) {
        text.push_str(&log_in(directory, layout)?);
    } else if !to_start.is_empty() {
        let urls: Vec<_> = to_start.iter().map(|node| node.url()).collect();
        text.push_str(&format!(
            "\nA new node joins the running cluster and becomes a voter. The existing nodes need no \
             new settings and no restart.\nKeep the number of voters odd, and add {} to the server \
             lists of your clients.\n",
            urls.join(",")
        ));
    }
    Ok(text)
}

fn start(directory: &Path, nodes: &[&NodeAddress]) -> String {
    if nodes.iter().all(|node| node.is_local()) {
        let serve = |node: &NodeAddress| {
            let settings = directory.join(node.directory_name()).join(SETTINGS_FILE);
            format!("quorate serve --config {} &", word(&settings))
        };
        return section("Start each new node", nodes, serve);
    }
    let install = |node: &NodeAddress| {
        let enable = "systemctl enable --now --no-block quorate";
        format!("{} && {enable}  # on {}", install_files(node, "*"), node.host())
    };
    let copy = |node: &NodeAddress| copy_directory(directory, node);
    section("Copy each new node's directory to its host", nodes, copy)
        + &section("On each host, install the package, and then run as root", nodes, install)
}

fn update(directory: &Path, nodes: &[&NodeAddress]) -> String {
    let reload = "The nodes load their new certificates within 10 seconds, without a restart.";
    if nodes.iter().all(|node| node.is_local()) {
        return format!("\n{reload}\n");
    }
    // Only the certificate and its key are installed, because the host's settings may have changed.
    let install =
        |node: &NodeAddress| format!("{}  # on {}", install_files(node, "server.*"), node.host());
    let copy = |node: &NodeAddress| copy_directory(directory, node);
    let copy = section("Copy each running node's directory to its host", nodes, copy);
    let install = section("On each host, install the certificate as root", nodes, install);
    format!("{copy}{install}{reload}\n")
}

fn log_in(directory: &Path, layout: &ClusterLayout) -> Result<String> {
    let urls: Vec<_> = layout.nodes.iter().map(NodeAddress::url).collect();
    Ok(format!(
        "\nWhen all nodes are running, log in as the administrator:\n  \
         export QUORATE_SERVER={} QUORATE_CA_FILE={}\n  \
         quorate login nacos < {}\n  \
         quorate status\n\n\
         Keep {} private, and back it up: you need it to add a node or to renew the certificates.\n",
        shell::quote(&urls.join(",")),
        word(&path::absolute(directory.join(CA_CERTIFICATE))?),
        word(&directory.join(FIRST_PASSWORD)),
        directory.display(),
    ))
}

fn section(title: &str, nodes: &[&NodeAddress], line: impl Fn(&NodeAddress) -> String) -> String {
    let mut text = format!("\n{title}:\n");
    text.extend(nodes.iter().map(|node| format!("  {}\n", line(node))));
    text
}

fn copy_directory(directory: &Path, node: &NodeAddress) -> String {
    let host = node.host();
    let target = if host.contains(':') { format!("[{host}]:") } else { format!("{host}:") };
    format!("scp -r {} {}", word(&directory.join(node.directory_name())), shell::quote(&target))
}

fn install_files(node: &NodeAddress, pattern: &str) -> String {
    let name = node.directory_name();
    format!("install -o quorate -m 600 {name}/{pattern} {INSTALL_DIRECTORY}/ && rm -r {name}")
}

fn word(path: &Path) -> String {
    shell::quote(&path.to_string_lossy())
}
