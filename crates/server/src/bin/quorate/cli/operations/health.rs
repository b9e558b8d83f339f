//! `quorate health`: sends a readiness request to each given node, mainly for container probes.
//!
//! Like a kubelet probe, the request ignores proxy variables, because it tests the node and not the
//! route to it. It carries no credentials, and only the response headers are read.

pub(in crate::cli) mod args;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use quorate::platform::http_client::{
    HttpClient, HttpClientOptions, HttpError, HttpRequest, HttpResponse, ProxySettings, Url,
};
use rustls::ClientConfig;
use serde::Serialize;
use serde_json::json;

use self::args::HealthArgs;
use crate::cli::args::connection::{ClientFlags, local_node};
use crate::client::endpoints::{ServerEndpoint, ServerEndpoints, node_address};
use crate::client::{ConnectOptions, stopped_node};
use crate::terminal::output;

/// The nodes that `quorate health` checks.
#[derive(Debug)]
pub(in crate::cli) struct HealthTarget {
    /// The server URLs. `None` selects the node that uses `connect_options.data_dir`.
    pub(in crate::cli) server: Option<String>,
    /// The data directory and the TLS files.
    pub(in crate::cli) connect_options: ConnectOptions,
}

/// The result for one node.
#[derive(Debug, Default, Serialize)]
struct NodeHealth {
    /// `None` if the node could not be located.
    address: Option<String>,
    ready: bool,
    error: Option<String>,
    /// The node's active alarms.
    problems: Vec<String>,
}

impl NodeHealth {
    fn text(&self) -> String {
        let state = if self.ready { "ready" } else { "not ready" };
        let parts = [Some(state), self.address.as_deref(), self.error.as_deref()];
        let line = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
        self.problems.iter().fold(line, |text, problem| format!("{text}\nproblem: {problem}"))
    }
}

impl HealthArgs {
    /// Selects the nodes from the flags, the environment and the data directory.
    pub(in crate::cli) fn target(&self, flags: &ClientFlags<'_>) -> HealthTarget {
        let has_data_dir = flags.names_data_dir();
        let mut connect_options = flags.explicit_connect_options();
        // A container probe must check its own node even if QUORATE_SERVER names another.
        let uses_server = flags.connection.names_server()
            || !has_data_dir && local_node(&connect_options.data_dir).is_none();
        let server =
            Some(connect_options.server.clone()).filter(|it| uses_server && !it.is_empty());
        let server = self.http.clone().or(server);
        connect_options.requires_own_node = has_data_dir && server.is_none();
        HealthTarget { server, connect_options }
    }

    /// Checks the nodes, and returns exit code 0 if all are ready. Text goes to standard error and
    /// JSON to standard output.
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        let nodes = self.check_all(&self.target(flags)).unwrap_or_else(|error| {
            vec![NodeHealth { error: Some(format!("{error:#}")), ..NodeHealth::default() }]
        });
        let ready = nodes.iter().all(|node| node.ready);
        if flags.is_json {
            output::print(&format!("{:#}\n", json!({"ready": ready, "nodes": nodes})));
        } else {
            for node in &nodes {
                // Ignore a write error. The exit code reports the result even if standard error is
                // closed.
                drop(writeln!(
                    io::stderr().lock(),
                    "{}",
                    output::escape_control_chars(&node.text())
                ));
            }
        }
        if ready { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    fn check_all(&self, target: &HealthTarget) -> anyhow::Result<Vec<NodeHealth>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let nodes = runtime.block_on(async {
            let server = match &target.server {
                Some(server) => server.clone(),
                None => node_address(&target.connect_options.data_dir)?.to_string(),
            };
            let endpoints = ServerEndpoints::parse(&server)?;
            let tls = target.connect_options.tls(&endpoints)?;
            let checks = endpoints.nodes.iter().map(|node| self.check(node, tls.clone()));
            let nodes = futures_util::future::join_all(checks).await;
            if target.connect_options.requires_own_node && nodes.iter().any(|node| node.ready) {
                stopped_node::check_lock(&target.connect_options.data_dir)?;
            }
            Ok(nodes)
        });
        // A DNS lookup that timed out must not delay the exit.
        runtime.shutdown_background();
        nodes
    }

    async fn check(&self, node: &ServerEndpoint, tls: Option<ClientConfig>) -> NodeHealth {
        let response =
            request_readiness(node, tls, self.timeout, if self.voter { "?voter=true" } else { "" })
                .await;
        let error = match response.as_ref().map(|response| response.status().as_u16()) {
            Ok(200) => None,
            Ok(404) => Some("HTTP status 404 (check the path in the server URL)".to_owned()),
            Ok(500) if self.voter => Some(
                "HTTP status 500 (the node is not a voter, has no leader or has not caught up)"
                    .to_owned(),
            ),
            Ok(500) => {
                Some("HTTP status 500 (the node has no leader or has not caught up)".to_owned())
            }
            Ok(status) => Some(format!("HTTP status {status}")),
            Err(HttpError::Timeout(_)) => Some("timed out".to_owned()),
            Err(error @ HttpError::Connect(_)) => {
                Some(format!("{error} (start the node, or select another with --server)"))
            }
            Err(error) => Some(error.to_string()),
        };
        NodeHealth {
            address: Some(format!("{}{}", node.address, node.prefix)),
            ready: error.is_none(),
            error,
            problems: response.as_ref().map(problems).unwrap_or_default(),
        }
    }
}

async fn request_readiness(
    node: &ServerEndpoint,
    tls: Option<ClientConfig>,
    timeout: Duration,
    query: &str,
) -> Result<HttpResponse, HttpError> {
    // This route is served both at the root and below the context path.
    let url = Url::parse(&format!("{}/v1/console/health/readiness{query}", node.url()))
        .map_err(|error| HttpError::Setup(error.to_string()))?;
    let proxies = ProxySettings::default();
    let client = HttpClient::new(HttpClientOptions { tls, proxies, connect_timeout: timeout })?;
    let headers = vec![("connection", "close")];
    client
        .send(HttpRequest { method: Method::GET, url, headers, body: Bytes::new(), timeout })
        .await
}

/// Returns the alarms in the `quorate-problem` headers.
fn problems(response: &HttpResponse) -> Vec<String> {
    let values = response.headers().get_all("quorate-problem").iter();
    values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{SocketAddr, TcpListener};

    use super::*;

    /// Responds to one request with `pieces`, written separately. Then closes the connection, or keeps
    /// it open until the client disconnects.
    fn serve_once(pieces: &'static [&'static str], close: bool) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.set_nodelay(true).unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                stream.read_exact(&mut byte).unwrap();
                request.extend(byte);
            }
            assert!(request.starts_with(b"GET /v1/console/health/readiness HTTP/1.1\r\n"));
            for piece in pieces {
                stream.write_all(piece.as_bytes()).unwrap();
            }
            if !close {
                drop(stream.read(&mut [0]));
            }
        });
        address
    }

    fn run_check(server: Option<String>, data_dir: &str) -> Result<String, String> {
        let connect_options = ConnectOptions {
            server: String::new(),
            ca_file: None,
            certificate_file: None,
            key_file: None,
            secret_file: None,
            token_file: None,
            token: None,
            username: None,
            data_dir: data_dir.into(),
            logins_file: None,
            allows_saved_login: false,
            allows_operator_key: false,
            requires_own_node: false,
        };
        let args = HealthArgs { http: None, timeout: Duration::from_secs(3), voter: false };
        let target = HealthTarget { server, connect_options };
        let node = args.check_all(&target).map_err(|error| error.to_string())?.remove(0);
        let text = node.text();
        if node.ready {
            Ok(text)
        } else {
            Err(text.strip_prefix("not ready: ").unwrap().to_owned())
        }
    }

    #[test]
    fn health_reports_status_and_alarms() {
        let cases: &[(&'static [&'static str], Result<&str, &str>)] = &[
            (&["HTTP/1.1 200 OK\r\n\r\nOK"], Ok("ready: AT")),
            (&["HTTP", "/1.1 2", "00 \r\n\r\n"], Ok("ready: AT")),
            (&["HTTP/1.1 503 \r\n\r\nno leader"], Err("AT: HTTP status 503")),
            (
                &[
                    "HTTP/1.1 200 OK\r\nquorate-problem: a: b\r\nA: b\r",
                    "\n\r\nQuorate-Problem: no",
                ],
                Ok("ready: AT\nproblem: a: b"),
            ),
            (
                &["HTTP/1.1 500 \r\nQuorate-Problem: x\r\n\r\n"],
                Err(
                    "AT: HTTP status 500 (the node has no leader or has not caught up)\nproblem: x",
                ),
            ),
            (
                &["SSH-2.0-OpenSSH_9"],
                Err("AT: no valid HTTP response: invalid HTTP version parsed"),
            ),
            (
                &["HTTP/1.1"],
                Err("AT: no valid HTTP response: connection closed before message completed"),
            ),
        ];
        for (pieces, expected) in cases {
            let address = serve_once(pieces, true);
            let response = run_check(Some(address.to_string()), "");
            let substitute_address = |text: &str| text.replace("AT", &address.to_string());
            assert_eq!(response, expected.map(substitute_address).map_err(substitute_address));
        }
    }

    #[test]
    fn health_times_out_on_incomplete_response() {
        let address = serve_once(&["HTTP/1.1 "], false);
        let started = std::time::Instant::now();
        let response = run_check(Some(address.to_string()), "");
        assert_eq!(response, Err(format!("{address}: timed out")));
        assert!(started.elapsed() < Duration::from_secs(20));
    }

    #[test]
    fn health_finds_port_in_data_directory() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        assert_eq!(
            run_check(None, path),
            Err(format!("no node was started in {path}: pass --data-dir or --server"))
        );
        let address = serve_once(&["HTTP/1.1 200 \r\n\r\n"], true);
        let ports = json!({"httpAddress": address}).to_string();
        std::fs::write(directory.path().join("ports.json"), ports).unwrap();
        assert_eq!(run_check(None, path), Ok(format!("ready: {address}")));
        std::fs::write(directory.path().join("ports.json"), "{}").unwrap();
        assert!(run_check(None, path).unwrap_err().starts_with("cannot read "));
    }
}
