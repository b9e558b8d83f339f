//! Launch commands for r-nacos nodes. r-nacos has the same HTTP API, but does not fsync its writes.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Context as _;

use crate::cluster::free_ports;
use crate::process::Launch;

/// Returns the path in `RNACOS_BIN`.
pub(crate) fn program() -> anyhow::Result<std::ffi::OsString> {
    std::env::var_os("RNACOS_BIN").context("RNACOS_BIN is not set")
}

/// Returns the HTTP addresses and launch commands. The first node bootstraps the cluster and the
/// others join.
pub(crate) fn launches(
    count: usize,
    directory: &Path,
) -> anyhow::Result<(Vec<SocketAddr>, Vec<Launch>)> {
    let program = program()?;
    let ports = free_ports(Ipv4Addr::LOCALHOST, 2 * count)?;
    let (http_ports, grpc_ports) = ports.split_at_checked(count).context("two ports a node")?;
    let bootstrap_address = format!("127.0.0.1:{}", grpc_ports.first().context("no node")?);
    let mut addresses = Vec::new();
    let mut launches = Vec::new();
    for (index, (http, grpc)) in http_ports.iter().zip(grpc_ports).enumerate() {
        let data = directory.join(format!("node-{index}"));
        let mut environment = vec![
            ("RNACOS_SDK_HOST", Ipv4Addr::LOCALHOST.to_string()),
            ("RNACOS_HTTP_PORT", http.to_string()),
            ("RNACOS_GRPC_PORT", grpc.to_string()),
            ("RNACOS_HTTP_CONSOLE_PORT", "0".to_owned()),
            ("RNACOS_DATA_DIR", data.to_string_lossy().into_owned()),
            ("RNACOS_CONFIG_DB_DIR", data.to_string_lossy().into_owned()),
            ("RNACOS_RAFT_NODE_ID", (index + 1).to_string()),
            ("RNACOS_RAFT_NODE_ADDR", format!("127.0.0.1:{grpc}")),
            ("RUST_LOG", "error".to_owned()),
        ];
        if index == 0 {
            environment.push(("RNACOS_RAFT_AUTO_INIT", "true".to_owned()));
        } else {
            environment.push(("RNACOS_RAFT_JOIN_ADDR", bootstrap_address.clone()));
        }
        addresses.push(SocketAddr::from((Ipv4Addr::LOCALHOST, *http)));
        launches.push(Launch {
            program: program.clone(),
            arguments: Vec::new(),
            environment,
            log: directory.join(format!("node-{index}.log")),
        });
    }
    Ok((addresses, launches))
}
