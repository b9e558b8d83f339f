//! One-off blocking requests outside the measured load: readiness checks, metrics and first reads.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::bail;

use crate::http::{self, parse_response};

/// Sends one request on a new connection and returns the status and body.
///
/// # Errors
/// Fails if the server is not listening or does not respond within `timeout`.
pub(crate) fn exchange(
    address: SocketAddr,
    request: &[u8],
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_nodelay(true)?;
    stream.write_all(request)?;
    let mut bytes = Vec::new();
    let mut chunk = [0; 16 * 1024];
    loop {
        let count = stream.read(&mut chunk)?;
        if count == 0 {
            bail!("the server closed the connection");
        }
        bytes.extend_from_slice(chunk.get(..count).unwrap_or_default());
        if let Some(response) = parse_response(&bytes)? {
            let all = response.body.is_empty() && response.length > 0;
            let body = if all { bytes.get(..) } else { bytes.get(response.body) };
            let text = String::from_utf8_lossy(body.unwrap_or_default()).into_owned();
            return Ok((response.status, text));
        }
    }
}

/// Publishes a config and returns whether the node acknowledged it.
pub(crate) fn publish(address: SocketAddr, data_id: &str, content: &str) -> bool {
    let request = http::publish(address, data_id, content);
    let response = exchange(address, &request, Duration::from_secs(5));
    response.is_ok_and(|(status, body)| status == 200 && body == "true")
}

/// Returns the sum of a metric over its label sets, or `None` if the node does not report it.
pub(crate) fn metric(address: SocketAddr, name: &str) -> Option<f64> {
    let request = http::get(address, "/metrics");
    let (_, text) = exchange(address, &request, Duration::from_secs(5)).ok()?;
    let mut sum = None;
    for line in text.lines() {
        let Some(rest) = line.strip_prefix(name) else { continue };
        if !rest.starts_with([' ', '{']) {
            continue;
        }
        let Some(number) = rest.rsplit(' ').next() else { continue };
        let Ok(number) = number.parse::<f64>() else { continue };
        *sum.get_or_insert(0.0) += number;
    }
    sum
}
