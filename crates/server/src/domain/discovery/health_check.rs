//! Health checks of persistent instances. Each instance is checked by one node, which replicates
//! the result only when it changes.

pub(crate) mod failure;
pub(crate) mod mysql;
pub(crate) mod schedule;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Empty;
use hyper::Request;
use hyper::header::{HOST, HeaderValue, USER_AGENT};
use hyper_util::rt::TokioIo;
use quorate_core::naming::instance::authority;
use quorate_core::naming::{ChangeCause, Instance, ServiceKey};
use quorate_raft::resolver::INSTANCES;
use rustix::io::Errno;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use self::failure::{CheckFailure, FailedCheck};
use self::mysql::MysqlLogin;
use super::health_update::write_health;
use super::state::Naming;
use super::switches::{CheckIntervals, Switches};
use crate::auth::records::{self, AuthMode, ModeRecord};
use crate::domain::service_records::checker::{parse_header, request_target, split_headers};
use crate::domain::service_records::{self as naming_records, Checker, Cluster};
use crate::platform::{blocking, clock};

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::health_check";
/// Maximum number of concurrent checks, each of which uses a file descriptor.
const MAX_CONCURRENT_CHECKS: usize = 256;
/// The client connection limit is divided by this number to cap the concurrent health checks, so
/// that they do not exhaust a low open-file limit.
const CLIENTS_PER_CHECK: usize = 4;
/// Interval at which due checks are started.
const TICK_INTERVAL: Duration = Duration::from_millis(200);
/// Delay in milliseconds before checking again whether an instance's cluster has been given a
/// health check.
const UNCHECKED_MS: u64 = 5000;
/// Nacos's timeout for each step of a check: the name lookup, the connection and the response.
const DEFAULT_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs health checks until the server stops. `clients` is the client connection limit.
pub(crate) async fn run(naming: Arc<Naming>, clients: usize) {
    let concurrency = (clients / CLIENTS_PER_CHECK).clamp(1, MAX_CONCURRENT_CHECKS);
    let mut checks = JoinSet::new();
    // After a restart of this task, the schedule would wait forever for the canceled checks.
    *naming.health_checks.lock() = schedule::Schedule::default();
    let mut ticks = interval(TICK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        while let Some(ended) = checks.try_join_next() {
            blocking::resume_panic(ended).await;
        }
        let switches = naming.switches();
        if !switches.health_check_enabled {
            naming.health_checks.lock().pause();
            continue;
        }
        let shared = Arc::clone(&naming);
        let free = concurrency - checks.len();
        // Use a blocking thread, because `take_due` scans all persistent instances whenever it has
        // to rebuild the schedule.
        let found = blocking::run(move || {
            let state = shared.node.store().snapshot();
            let assignment = shared.node.work_assignment();
            shared.health_checks.lock().take_due(&state, assignment, Instant::now(), free)
        });
        for (name, service, instance) in found.await {
            let naming = Arc::clone(&naming);
            let switches = Arc::clone(&switches);
            checks
                .spawn(async move { check(&naming, &switches, &name, &service, &instance).await });
        }
    }
}

async fn check(
    naming: &Naming,
    switches: &Switches,
    name: &Arc<str>,
    service: &ServiceKey,
    instance: &Instance,
) {
    let state = naming.node.store().snapshot();
    let schedule = &naming.health_checks;
    let settings = naming_records::settings(&state, service).map(|settings| settings.value);
    let cluster = settings.and_then(|mut settings| settings.clusters.remove(instance.cluster()));
    let cluster = cluster.unwrap_or_default();
    if matches!(cluster.checker, Checker::None) {
        // Keep the instance scheduled, because its cluster may get a health check later.
        schedule.lock().complete(name, |probe| probe.delay_ms = UNCHECKED_MS);
        return;
    }
    let is_mysql = matches!(cluster.checker, Checker::Mysql { .. });
    let uses_own = cluster.uses_instance_port || (is_mysql && !cluster.is_strict);
    let port = if uses_own { instance.port } else { cluster.check_port };
    let started = Instant::now();
    let mode = records::read::<ModeRecord>(&state, &records::mode_key()).and_then(|it| it.mode);
    let is_auth_enforced = mode == Some(AuthMode::Enforce);
    let members = || naming.node.members().into_iter().map(|(_, member)| member).collect();
    let step_timeout = cluster.timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis);
    let filter = &naming.settings.health_check_filter;
    let host = INSTANCES.look_up(&instance.ip);
    let target =
        match filter.allowed_addresses(host, port, step_timeout, is_auth_enforced, members).await {
            Ok(addresses) if addresses.is_empty() => Err(CheckFailure::NotAllowed),
            Ok(addresses) => Ok(CheckTarget { host: &instance.ip, port, addresses, step_timeout }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Err(CheckFailure::Dns),
            // A name server that fails tells nothing about the instance. The resolver has logged it.
            Err(_) => Err(CheckFailure::LocalResources),
        };
    let is_disallowed = matches!(target, Err(CheckFailure::NotAllowed));
    let (outcome, intervals) = run_checker(&cluster, target, switches).await;
    let verdict = schedule.lock().complete(name, |probe| {
        if is_disallowed && !std::mem::replace(&mut probe.has_warned, true) {
            let ip = &instance.ip;
            tracing::warn!(
                target: LOG_TARGET, %service, %ip, port,
                "health check skipped: the address is not allowed by probe_networks or belongs \
                 to a cluster node"
            );
        }
        let verdict =
            probe.record(outcome.into(), started.elapsed(), &intervals, switches.check_times);
        match outcome {
            Ok(()) if verdict == Some(true) => probe.last_failure = None,
            Ok(()) | Err(CheckFailure::LocalResources) => {}
            Err(failure) => {
                probe.last_failure = Some(FailedCheck { failure, time_ms: clock::unix_ms() });
            }
        }
        verdict
    });
    let Some(is_healthy) = verdict.flatten().filter(|is_healthy| *is_healthy != instance.healthy)
    else {
        return;
    };
    tracing::info!(
        target: LOG_TARGET, %service, ip = %instance.ip, port = instance.port, is_healthy,
        "instance health changed"
    );

    if let Err(error) = write_health(
        &naming.node,
        service,
        &instance.ip,
        instance.port,
        is_healthy,
        ChangeCause::HealthCheck,
        naming.deadline(),
    )
    .await
    {
        // The next health check will try to store the result again.
        tracing::warn!(target: LOG_TARGET, %service, %error, "cannot store instance health");
    }
}

/// Runs a cluster's checker. Returns the outcome and the check intervals of the checker's type.
async fn run_checker(
    cluster: &Cluster,
    target: TargetOrFailure<'_>,
    switches: &Switches,
) -> (Result<(), CheckFailure>, CheckIntervals) {
    match &cluster.checker {
        // The caller skips `Checker::None`.
        Checker::None | Checker::Tcp => (tcp(target).await, switches.tcp_health_params),
        Checker::Http { path, headers, expected_response_code } => {
            let is_expected = |status: u16| {
                i32::from(status) == *expected_response_code
                    || (status == 200 && !cluster.is_strict)
            };
            (http(target, path, headers, is_expected).await, switches.http_health_params)
        }
        Checker::Mysql { user, pwd, cmd } => {
            let password = pwd.as_deref().unwrap_or_default();
            let statement = cmd.as_deref();
            let user = user.as_deref().filter(|_| cluster.is_strict);
            let login = user.map(|user| MysqlLogin { user, password, statement });
            (mysql(target, login).await, switches.mysql_health_params)
        }
    }
}

/// The target of a health check.
struct CheckTarget<'a> {
    /// The instance's IP address or host name, as the client registered it.
    host: &'a str,
    port: u16,
    addresses: Vec<SocketAddr>,
    step_timeout: Duration,
}

type TargetOrFailure<'a> = Result<CheckTarget<'a>, CheckFailure>;

async fn connect(target: &CheckTarget<'_>) -> Result<TcpStream, CheckFailure> {
    match timeout(target.step_timeout, TcpStream::connect(&*target.addresses)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            Err(CheckFailure::ConnectionRefused)
        }
        Ok(Err(error)) if is_local_resource_error(&error) => Err(CheckFailure::LocalResources),
        Ok(Err(_)) => Err(CheckFailure::ConnectionFailed),
        Err(_) => Err(CheckFailure::Timeout),
    }
}

/// Returns whether an error means that this node, not the instance, is out of resources.
fn is_local_resource_error(error: &std::io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM)
    )
}

async fn tcp(target: TargetOrFailure<'_>) -> Result<(), CheckFailure> {
    connect(&target?).await.map(drop)
}

/// Runs an HTTP check. Redirects are not followed.
async fn http(
    target: TargetOrFailure<'_>,
    path: &str,
    headers: &str,
    is_expected: impl Fn(u16) -> bool,
) -> Result<(), CheckFailure> {
    let target = target?;
    let stream = connect(&target).await?;
    let exchange = async {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
        let mut connection = std::pin::pin!(connection);
        let mut response = std::pin::pin!(sender.send_request(request(&target, path, headers)?));
        let response = tokio::select! {
            response = &mut response => response,
            // The instance may close the connection right after its response, so still wait for
            // that response.
            _ = &mut connection => response.await,
        };
        response.ok().map(|response| response.status().as_u16())
    };
    match timeout(target.step_timeout, exchange).await.ok().flatten() {
        Some(status) if is_expected(status) => Ok(()),
        Some(status) => Err(CheckFailure::HttpStatus(status)),
        None => Err(CheckFailure::NoResponse),
    }
}

/// Builds the request. `headers` has the form `name:value|name:value`.
fn request(
    target: &CheckTarget<'_>,
    path: &str,
    headers: &str,
) -> Option<Request<Empty<bytes::Bytes>>> {
    let CheckTarget { host, port, .. } = target;
    let mut request = Request::get(request_target(path)?).body(Empty::new()).ok()?;
    let into = request.headers_mut();
    // A write rejects a malformed header, but a stored checker can have one.
    for (name, value) in split_headers(headers).filter_map(parse_header) {
        into.try_append(name, value).ok()?;
    }
    into.try_entry(HOST).ok()?.or_try_insert(authority(host, *port).parse().ok()?).ok()?;
    into.try_entry(USER_AGENT).ok()?.or_try_insert(HeaderValue::from_static("VIPServer")).ok()?;
    Some(request)
}

async fn mysql(
    target: TargetOrFailure<'_>,
    login: Option<MysqlLogin<'_>>,
) -> Result<(), CheckFailure> {
    let target = target?;
    mysql::check(&mut connect(&target).await?, login, target.step_timeout).await
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::schedule::CheckResult;
    use super::*;

    #[test]
    fn host_header_brackets_ipv6() {
        for (host, expected) in [
            ("127.0.0.1", "127.0.0.1:80"),
            ("::1", "[::1]:80"),
            ("[::1]", "[::1]:80"),
            ("a.example", "a.example:80"),
        ] {
            let target = CheckTarget {
                host,
                port: 80,
                addresses: Vec::new(),
                step_timeout: DEFAULT_TIMEOUT,
            };
            assert_eq!(request(&target, "/", "").unwrap().headers()[HOST], expected, "{host}");
        }
    }

    fn local_target(port: u16) -> TargetOrFailure<'static> {
        let addresses = vec![SocketAddr::from(([127, 0, 0, 1], port))];
        Ok(CheckTarget { host: "127.0.0.1", port, addresses, step_timeout: DEFAULT_TIMEOUT })
    }

    #[tokio::test]
    async fn checks_classify_server_responses() {
        use tokio::io::AsyncWriteExt;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = async {
            for text in [
                "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
                "HTTP/1.1 503 Busy\r\n\r\n",
                "HTTP/1.1 404 No\r\n\r\n",
                "\x4a\0\0\0\x0a8.0",
                "\x4a\0\0\0\u{7f}",
            ] {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(text.as_bytes()).await.unwrap();
                // Wait until the client has read the response and disconnected.
                drop(stream.read_to_end(&mut Vec::new()).await);
            }
        };
        let client = async {
            let mut actual = Vec::new();
            for _ in 0..3 {
                actual.push(
                    http(local_target(port), "health", "X-A:1|bad", |status| status == 200).await,
                );
            }
            actual.push(mysql(local_target(port), None).await);
            actual.push(mysql(local_target(port), None).await);
            actual
        };
        let ((), actual) = tokio::join!(server, client);
        use CheckResult::{HardFailure, Healthy, SoftFailure};
        assert_eq!(actual[2], Err(CheckFailure::HttpStatus(404)));
        let actual: Vec<_> = actual.into_iter().map(CheckResult::from).collect();
        assert_eq!(actual, [Healthy, SoftFailure, HardFailure, Healthy, Healthy]);
        drop(listener);
        assert_eq!(tcp(local_target(port)).await, Err(CheckFailure::ConnectionRefused));
    }

    #[tokio::test]
    async fn stored_checkers_keep_instances_healthy() {
        use tokio::io::AsyncWriteExt;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let switches = Switches::default();
        let http = r#"{"type":"HTTP","path":"/","headers":"bad","expectedResponseCode":204}"#;
        for (checker, response, passes_strictly) in [
            (http, "HTTP/1.1 200 OK\r\n\r\n", false),
            (http, "HTTP/1.1 204 No Content\r\n\r\n", true),
            (r#"{"type":"MYSQL","user":"u","pwd":"p","cmd":"c"}"#, "\x04\0\0\0\x0a8.0", false),
        ] {
            let record = format!(
                r#"{{"check_port":80,"uses_instance_port":true,"checker":{checker},"metadata":[]}}"#
            );
            let released: Cluster = serde_json::from_str(&record).unwrap();
            let strict = Cluster { is_strict: true, ..released.clone() };
            for (cluster, is_healthy) in [(released, true), (strict, passes_strictly)] {
                let server = async {
                    let (mut stream, _) = listener.accept().await.unwrap();
                    if checker == http {
                        stream.read_u8().await.unwrap();
                    }
                    stream.write_all(response.as_bytes()).await.unwrap();
                    drop(stream.read_to_end(&mut Vec::new()).await);
                };
                let check = run_checker(&cluster, local_target(port), &switches);
                let ((), (outcome, _)) = tokio::join!(server, check);
                assert_eq!(outcome.is_ok(), is_healthy, "{cluster:?} {response:?}");
            }
        }
    }

    #[tokio::test]
    async fn response_followed_by_close_is_healthy() {
        use tokio::io::AsyncWriteExt;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let length = stream.read(&mut [0; 4096]).await.unwrap();
            assert!(length > 0, "empty request");
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.unwrap();
        };
        let ((), actual) =
            tokio::join!(server, http(local_target(port), "/ok", "", |status| status == 200));
        assert_eq!(actual, Ok(()));
    }
}
