//! Health checks of persistent instances. Each instance is checked by one node, which replicates
//! the result only when it changes.

mod mysql;
mod schedule;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Empty;
use hyper::Request;
use hyper::header::{HOST, HeaderName, HeaderValue, USER_AGENT};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use quorate_core::naming::instance::authority;
use quorate_core::naming::{Instance, ServiceKey};
use rustix::io::Errno;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_util::task::TaskTracker;

use self::schedule::{ProbeResult, Schedule};
use super::Naming;
use crate::access::records::{self, Chosen, Mode};
use crate::operations::naming::agreed::{self, Checker};
use crate::operations::naming::health::write_health;
use crate::operations::naming::switches::Switches;

/// Maximum number of concurrent checks, each of which uses a file descriptor.
const AT_ONCE: usize = 256;
/// Under a low open file limit, one check is allowed per this many client connections.
const CLIENTS_PER_CHECK: usize = 4;
/// Interval at which due checks are started.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Delay in milliseconds before an instance without a checker is considered again.
const UNCHECKED_MS: u64 = 5000;
/// Timeout for connecting, and separately for the response.
const LIMIT: Duration = Duration::from_millis(500);

/// Runs health checks until the server stops. `clients` is the client connection limit.
pub(crate) async fn run(naming: Arc<Naming>, clients: usize, tasks: TaskTracker) {
    let at_once = (clients / CLIENTS_PER_CHECK).clamp(1, AT_ONCE);
    let (schedule, turns) = (Arc::<Mutex<Schedule>>::default(), Arc::new(Semaphore::new(at_once)));
    let mut ticks = interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let switches = naming.switches();
        if !switches.health_check_enabled {
            schedule.lock().pause();
            continue;
        }
        let (all, free) = ((Arc::clone(&naming), Arc::clone(&schedule)), turns.available_permits());
        // After a change, this scans all persistent instances.
        let found = spawn_blocking(move || {
            let (naming, schedule) = all;
            let (state, duties) = (naming.node.store().freeze(), naming.node.duties());
            schedule.lock().take(&state, duties, Instant::now(), free)
        });
        for (name, service, instance) in found.await.unwrap_or_default() {
            // A permit is available, because only this loop acquires them.
            let turn = Arc::clone(&turns).try_acquire_owned();
            let (naming, schedule, switches) =
                (Arc::clone(&naming), Arc::clone(&schedule), Arc::clone(&switches));
            tasks.spawn(async move {
                check(&naming, &schedule, &switches, (&name, &service, &instance)).await;
                drop(turn);
            });
        }
    }
}

async fn check(
    naming: &Naming,
    schedule: &Mutex<Schedule>,
    switches: &Switches,
    (name, service, instance): (&Arc<str>, &ServiceKey, &Instance),
) {
    let state = naming.node.store().freeze();
    let said = agreed::said(&state, service).map(|said| said.value);
    let cluster = said.and_then(|mut said| said.clusters.remove(instance.cluster()));
    let cluster = cluster.unwrap_or_default();
    if matches!(cluster.checker, Checker::None) {
        // A checker may be configured later.
        schedule.lock().end(name, |probe| probe.pause_ms = UNCHECKED_MS);
        return;
    }
    let is_mysql = matches!(cluster.checker, Checker::Mysql { .. });
    let uses_own = cluster.uses_instance_port || is_mysql;
    let port = if uses_own { instance.port } else { cluster.check_port };
    let begun = Instant::now();
    let mode = records::read::<Chosen>(&state, &records::mode_cell()).and_then(|it| it.mode);
    let do_rights_count = mode == Some(Mode::Enforce);
    let members = || naming.node.members().into_iter().map(|(_, member)| member).collect();
    let places = naming.settings.reach.places((&instance.ip, port), do_rights_count, members);
    let place = match timeout(LIMIT, places).await.map_err(std::io::Error::from).flatten() {
        Ok(places) if places.is_empty() => Err(ProbeResult::NotAsked),
        Ok(places) => Ok(ProbeTarget { host: &instance.ip, port, places }),
        Err(error) if is_own_trouble(&error) => Err(ProbeResult::NotAsked),
        Err(_) => Err(ProbeResult::Ill),
    };
    let is_out_of_reach = matches!(place, Err(ProbeResult::NotAsked));
    let (answer, pace) = match &cluster.checker {
        Checker::None => (ProbeResult::NotAsked, &switches.tcp_health_params),
        Checker::Tcp => (tcp(place).await, &switches.tcp_health_params),
        Checker::Http { path, headers, .. } => {
            (http(place, path, headers).await, &switches.http_health_params)
        }
        Checker::Mysql { .. } => (mysql(place).await, &switches.mysql_health_params),
    };
    let verdict = schedule.lock().end(name, |probe| {
        if is_out_of_reach && !std::mem::replace(&mut probe.is_told, true) {
            let ip = &instance.ip;
            tracing::warn!(%service, %ip, port, "health check skipped: the address is not allowed by probe_networks or belongs \
                 to a cluster node");
        }
        probe.note(answer, begun.elapsed(), (pace, switches.check_times))
    });
    let Some(is_healthy) = verdict.flatten().filter(|is_healthy| *is_healthy != instance.healthy)
    else {
        return;
    };
    tracing::info!(%service, ip = %instance.ip, port = instance.port, is_healthy, "instance health changed");
    let place = (&*instance.ip, instance.port);
    if let Err(error) =
        write_health(&naming.node, service, place, is_healthy, naming.deadline()).await
    {
        // The next check will try again.
        tracing::warn!(%service, %error, "cannot store instance health");
    }
}

/// The target of a health check.
struct ProbeTarget<'a> {
    /// The host as it was registered.
    host: &'a str,
    port: u16,
    places: Vec<SocketAddr>,
}

type TargetOrResult<'a> = Result<ProbeTarget<'a>, ProbeResult>;

async fn connect(place: &ProbeTarget<'_>) -> Result<TcpStream, ProbeResult> {
    match timeout(LIMIT, TcpStream::connect(&*place.places)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            Err(ProbeResult::Down)
        }
        Ok(Err(error)) if is_own_trouble(&error) => Err(ProbeResult::NotAsked),
        Ok(Err(_)) | Err(_) => Err(ProbeResult::Ill),
    }
}

/// Returns whether an error means that this node, not the instance, is out of resources.
fn is_own_trouble(error: &std::io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM)
    )
}

async fn tcp(place: TargetOrResult<'_>) -> ProbeResult {
    match place {
        Ok(place) => connect(&place).await.map_or_else(|answer| answer, |_| ProbeResult::Well),
        Err(answer) => answer,
    }
}

async fn connected(place: TargetOrResult<'_>) -> Result<(ProbeTarget<'_>, TcpStream), ProbeResult> {
    let place = place?;
    let stream = connect(&place).await?;
    Ok((place, stream))
}

/// Runs an HTTP check. 200 is healthy. 302, 503 and no response are soft failures, and any other
/// status is a hard failure.
async fn http(place: TargetOrResult<'_>, path: &str, headers: &str) -> ProbeResult {
    let (place, stream) = match connected(place).await {
        Ok(connected) => connected,
        Err(answer) => return answer,
    };
    let exchange = async {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
        let mut connection = std::pin::pin!(connection);
        let mut answer = std::pin::pin!(sender.send_request(request(&place, path, headers)?));
        let answer = tokio::select! {
            answer = &mut answer => answer,
            // The server may close the connection right after its response.
            _ = &mut connection => answer.await,
        };
        answer.ok().map(|answer| answer.status().as_u16())
    };
    match timeout(LIMIT, exchange).await.ok().flatten() {
        Some(200) => ProbeResult::Well,
        Some(302 | 503) | None => ProbeResult::Ill,
        Some(_) => ProbeResult::Down,
    }
}

/// Builds the request. `headers` has the form `name:value|name:value`.
fn request(
    place: &ProbeTarget<'_>,
    path: &str,
    headers: &str,
) -> Option<Request<Empty<bytes::Bytes>>> {
    let ProbeTarget { host, port, .. } = place;
    let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
    let mut request = Request::get(path).body(Empty::new()).ok()?;
    let into = request.headers_mut();
    into.insert(HOST, HeaderValue::from_str(&authority(host, *port)).ok()?);
    into.insert(USER_AGENT, HeaderValue::from_static("VIPServer"));
    for header in headers.split('|') {
        if let [name, value] = header.split(':').collect::<Vec<_>>()[..]
            && let (Ok(name), Ok(value)) =
                (HeaderName::try_from(name), HeaderValue::try_from(value))
        {
            into.insert(name, value);
        }
    }
    Some(request)
}

async fn mysql(place: TargetOrResult<'_>) -> ProbeResult {
    match connected(place).await {
        Ok((_, mut stream)) => mysql::ask(&mut stream).await,
        Err(answer) => answer,
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[test]
    fn the_host_of_a_request_is_written_as_on_the_web() {
        for (host, want) in [
            ("127.0.0.1", "127.0.0.1:80"),
            ("::1", "[::1]:80"),
            ("[::1]", "[::1]:80"),
            ("a.example", "a.example:80"),
        ] {
            let place = ProbeTarget { host, port: 80, places: Vec::new() };
            assert_eq!(request(&place, "/", "").unwrap().headers()[HOST], want, "{host}");
        }
    }

    fn here(port: u16) -> TargetOrResult<'static> {
        let places = vec![SocketAddr::from(([127, 0, 0, 1], port))];
        Ok(ProbeTarget { host: "127.0.0.1", port, places })
    }

    #[tokio::test]
    async fn listeners_are_told_apart() {
        use tokio::io::AsyncWriteExt;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let answers = async {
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
        let asks = async {
            let mut got = Vec::new();
            for _ in 0..3 {
                got.push(http(here(port), "health", "X-A:1|bad").await);
            }
            got.push(mysql(here(port)).await);
            got.push(mysql(here(port)).await);
            got
        };
        let ((), got) = tokio::join!(answers, asks);
        use ProbeResult::{Down, Ill, Well};
        assert_eq!(got, [Well, Ill, Down, Well, Well]);
        drop(listener);
        assert_eq!(tcp(here(port)).await, Down);
    }

    #[tokio::test]
    async fn who_answers_and_closes_at_once_is_well() {
        use tokio::io::AsyncWriteExt;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let answers = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let length = stream.read(&mut [0; 4096]).await.unwrap();
            assert!(length > 0, "empty request");
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.unwrap();
        };
        let ((), got) = tokio::join!(answers, http(here(port), "/ok", ""));
        assert_eq!(got, ProbeResult::Well);
    }
}
