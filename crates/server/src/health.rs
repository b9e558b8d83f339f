//! `quorate health`: sends one readiness request, for container probes.
//!
//! Like a kubelet probe, the request ignores proxy variables, because it tests this node and not the
//! route to it. Only the response headers are read.

use std::io::{self, Write};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::Method;

use crate::http_client::{
    HttpClient, HttpClientOptions, HttpError, HttpRequest, HttpResponse, ProxySettings, Url,
};

/// Which node to ask, and how long to wait.
#[derive(Debug)]
pub(crate) struct HealthQuestion {
    /// `HOST:PORT` of its HTTP listener; `None`: this machine, at the port in `data_dir`.
    pub(crate) http: Option<String>,
    /// Where `ports.json` is, when `http` is `None`.
    pub(crate) data_dir: PathBuf,
    /// For all of it together: resolving aside, which the system bounds.
    pub(crate) timeout: Duration,
}

impl HealthQuestion {
    /// Asks, says the answer and what is wrong on the standard error, and makes it an exit code.
    pub(crate) fn run(&self) -> ExitCode {
        let (line, code) = match self.ask() {
            Ok(line) => (line, ExitCode::SUCCESS),
            Err(reason) => (format!("not ready: {reason}"), ExitCode::FAILURE),
        };
        // The exit code is the answer; nobody may be left to read the line.
        drop(writeln!(io::stderr().lock(), "{line}"));
        code
    }

    fn ask(&self) -> Result<String, String> {
        let targets = self.targets()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let started = Instant::now();
        let mut failure = "no address to ask".to_owned();
        for target in targets {
            let timeout = self.timeout.saturating_sub(started.elapsed());
            failure = match runtime.block_on(request_readiness(target, timeout)) {
                Ok(response) => {
                    let problems = problems(&response);
                    return match response.status().as_u16() {
                        200 => Ok(format!("ready: {target}{problems}")),
                        status => Err(format!("{target} answered {status}{problems}")),
                    };
                }
                Err(HttpError::Timeout(_)) => format!("{target}: timed out"),
                Err(error @ HttpError::Connect(_)) => {
                    format!(
                        "{target}: {error}: start the node, or name another by --http HOST:PORT"
                    )
                }
                Err(error) => format!("{target}: {error}"),
            };
        }
        Err(failure)
    }

    fn targets(&self) -> Result<Vec<SocketAddr>, String> {
        if let Some(http) = &self.http {
            let found = http.to_socket_addrs().map_err(|error| format!("{http}: {error}"))?;
            return Ok(found.collect());
        }
        addresses(&self.data_dir)
    }
}

async fn request_readiness(
    target: SocketAddr,
    timeout: Duration,
) -> Result<HttpResponse, HttpError> {
    let url = Url::parse(&format!("http://{target}/v1/console/health/readiness"))
        .map_err(|error| HttpError::Setup(error.to_string()))?;
    let proxies = ProxySettings::default();
    let client =
        HttpClient::new(HttpClientOptions { tls: None, proxies, connect_timeout: timeout })?;
    let headers = vec![("connection", "close")];
    client
        .send(HttpRequest { method: Method::GET, url, headers, body: Bytes::new(), timeout })
        .await
}

/// Formats the alarms in the `quorate-problem` headers, one per line.
fn problems(response: &HttpResponse) -> String {
    let values = response.headers().get_all("quorate-problem").iter();
    values
        .map(|value| format!("\nproblem: {}", String::from_utf8_lossy(value.as_bytes())))
        .collect()
}

/// Where the node of a data directory answers, as it has written there.
pub(crate) fn addresses(data_dir: &Path) -> Result<Vec<SocketAddr>, String> {
    let path = data_dir.join("ports.json");
    let shown = path.display();
    let text = std::fs::read_to_string(&path).map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            let dir = data_dir.display();
            format!("no node was started in {dir}: write its --data-dir, or --http HOST:PORT")
        } else {
            format!("{shown}: {error}")
        }
    })?;
    let ports: serde_json::Value =
        serde_json::from_str(&text).map_err(|error| format!("{shown}: {error}"))?;
    let address = ports.get("httpAddress").and_then(serde_json::Value::as_str);
    if let Some(address) = address.and_then(|address| address.parse().ok()) {
        return Ok(vec![address]);
    }
    let port = ports.get("http").and_then(serde_json::Value::as_u64);
    let port = port.and_then(|port| u16::try_from(port).ok());
    let port = port.ok_or_else(|| format!("{shown} names no http port"))?;
    Ok(vec![
        SocketAddr::from(([127, 0, 0, 1], port)),
        SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], port)),
    ])
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;

    /// Answers one request with `pieces`, each in a packet of its own if the system likes; then
    /// closes, or keeps the connection open until the asker leaves.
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

    fn ask(http: Option<String>, data_dir: &str) -> Result<String, String> {
        let timeout = Duration::from_secs(3);
        HealthQuestion { http, data_dir: data_dir.into(), timeout }.ask()
    }

    #[test]
    fn takes_the_status_for_the_answer() {
        let cases: &[(&'static [&'static str], Result<&str, &str>)] = &[
            (&["HTTP/1.1 200 OK\r\n\r\nOK"], Ok("ready: AT")),
            (&["HTTP", "/1.1 2", "00 \r\n\r\n"], Ok("ready: AT")),
            (&["HTTP/1.1 503 \r\n\r\nno leader"], Err("AT answered 503")),
            (
                &[
                    "HTTP/1.1 200 OK\r\nquorate-problem: a: b\r\nA: b\r",
                    "\n\r\nQuorate-Problem: no",
                ],
                Ok("ready: AT\nproblem: a: b"),
            ),
            (&["HTTP/1.1 500 \r\nQuorate-Problem: x\r\n\r\n"], Err("AT answered 500\nproblem: x")),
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
            let answer = ask(Some(address.to_string()), "");
            let place = |text: &str| text.replace("AT", &address.to_string());
            assert_eq!(answer, expected.map(place).map_err(place));
        }
    }

    #[test]
    fn waits_no_longer_than_told() {
        let address = serve_once(&["HTTP/1.1 "], false);
        let started = Instant::now();
        let answer = ask(Some(address.to_string()), "");
        assert_eq!(answer, Err(format!("{address}: timed out")));
        assert!(started.elapsed() < Duration::from_secs(20));
    }

    #[test]
    fn finds_the_port_in_the_data_directory() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        assert_eq!(
            ask(None, path),
            Err(format!(
                "no node was started in {path}: write its --data-dir, or --http HOST:PORT"
            ))
        );
        let address = serve_once(&["HTTP/1.1 200 \r\n\r\n"], true);
        let ports = format!("{{\"http\":{},\"grpc\":1,\"peer\":1}}", address.port());
        std::fs::write(directory.path().join("ports.json"), ports).unwrap();
        assert_eq!(ask(None, path), Ok(format!("ready: {address}")));
        std::fs::write(directory.path().join("ports.json"), "{}").unwrap();
        assert!(ask(None, path).unwrap_err().ends_with("names no http port"));
    }
}
