//! Launch commands for Quorate nodes.

use std::ffi::OsStr;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use crate::cluster::{free_ports, node_address};
use crate::process::Launch;

/// Returns the HTTP addresses and launch commands of all nodes. A single node bootstraps its own
/// cluster.
pub(crate) fn launches(
    program: &OsStr,
    count: usize,
    directory: &Path,
) -> anyhow::Result<(Vec<SocketAddr>, Vec<Launch>)> {
    let mut ports = Vec::new();
    for node in 0..count {
        ports.push((node_address(node), free_ports(node_address(node), 3)?));
    }
    let at = |node: usize, port: usize| {
        let (address, free) = ports.get(node)?;
        Some(SocketAddr::new(IpAddr::V4(*address), *free.get(port)?))
    };
    let peers: Vec<String> = (0..count).filter_map(|node| Some(at(node, 2)?.to_string())).collect();
    let mut addresses = Vec::new();
    let mut launches = Vec::new();
    for node in 0..count {
        let (Some(http), Some(grpc), Some(peer)) = (at(node, 0), at(node, 1), at(node, 2)) else {
            continue;
        };
        let mut arguments = vec!["serve".into(), "--data-dir".into()];
        arguments.push(directory.join(format!("node-{node}")).into_os_string());
        for (flag, value) in
            [("--http-listen", http), ("--grpc-listen", grpc), ("--peer-listen", peer)]
        {
            arguments.extend([flag.into(), value.to_string().into()]);
        }
        if count > 1 {
            arguments.extend(["--advertise".into(), peer.to_string().into()]);
            arguments.extend(["--peers".into(), peers.join(",").into()]);
        }
        addresses.push(http);
        launches.push(Launch {
            program: program.to_owned(),
            arguments,
            environment: Vec::new(),
            log: directory.join(format!("node-{node}.log")),
        });
    }
    Ok((addresses, launches))
}
