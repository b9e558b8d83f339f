//! Tests of the resolver, with a name server whose responses each test controls.

use parking_lot::Condvar;
use tokio::net::TcpListener;

use super::*;

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, PartialEq)]
enum Response {
    /// The last byte of a loopback address.
    Address(u8),
    NoSuchHost,
    Failure,
    Silence,
}

/// The response for each domain. Every test has its own domains.
static DOMAINS: Mutex<BTreeMap<&str, Response>> = Mutex::new(BTreeMap::new());
static CHANGED: Condvar = Condvar::new();

fn respond(domain: &'static str, response: Response) {
    DOMAINS.lock().insert(domain, response);
    CHANGED.notify_all();
}

fn fake_lookup(host: &str) -> io::Result<Vec<SocketAddr>> {
    let domain = host.rsplit('.').next().unwrap();
    let mut domains = DOMAINS.lock();
    CHANGED.wait_while(&mut domains, |domains| domains[domain] == Response::Silence);
    match domains[domain] {
        Response::Address(last) => Ok(vec![([127, 0, 0, last], 0).into()]),
        Response::NoSuchHost => Err(io::ErrorKind::NotFound.into()),
        Response::Failure | Response::Silence => Err(io::Error::other("try again")),
    }
}

fn resolver(max_threads: usize, cache_time: Duration) -> &'static Resolver {
    Box::leak(Box::new(Resolver::new(fake_lookup, max_threads, cache_time, Duration::ZERO)))
}

/// Waits for the end of a lookup, which callers of `addresses` do only briefly.
async fn finished<'a>(resolver: &'static Resolver, host: &'a str) -> Lookup<'a> {
    let lookup = resolver.look_up(host);
    lookup.entry.subscribe().wait_for(|it| it.pending_since.is_none()).await.unwrap();
    lookup
}

async fn result(lookup: Lookup<'_>) -> Result<String, io::ErrorKind> {
    lookup.addresses(80, LONG).await.map(|it| it[0].to_string()).map_err(|error| error.kind())
}

#[tokio::test]
async fn addresses_survive_failures_but_not_removal() {
    let resolver = resolver(1, Duration::ZERO);
    for (response, expected) in [
        (Response::Failure, Err(io::ErrorKind::Other)),
        (Response::Address(1), Ok("127.0.0.1:80")),
        (Response::Failure, Ok("127.0.0.1:80")),
        (Response::Address(2), Ok("127.0.0.2:80")),
        (Response::NoSuchHost, Err(io::ErrorKind::NotFound)),
        (Response::Failure, Err(io::ErrorKind::Other)),
        (Response::Address(3), Ok("127.0.0.3:80")),
    ] {
        respond("changing", response);
        assert_eq!(result(finished(resolver, "changing").await).await, expected.map(Into::into));
    }
    respond("changing", Response::Silence);
    assert_eq!(result(resolver.look_up("changing")).await.unwrap(), "127.0.0.3:80");
    respond("changing", Response::Failure);
}

#[tokio::test]
async fn lookup_completes_after_its_caller_times_out() {
    let resolver = resolver(1, LONG);
    respond("slow", Response::Silence);
    let error = resolver.look_up("slow").addresses(80, SHORT).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot resolve slow: the DNS lookup timed out");
    respond("slow", Response::Address(1));
    finished(resolver, "slow").await;
    respond("slow", Response::NoSuchHost);
    assert_eq!(result(finished(resolver, "slow").await).await.unwrap(), "127.0.0.1:80");
}

#[tokio::test]
async fn silent_name_server_uses_bounded_threads_and_entries() {
    let other = resolver(2, LONG);
    let resolver = resolver(2, LONG);
    respond("silent", Response::Silence);
    respond("healthy", Response::Address(1));
    let hosts: Vec<_> = (0..MAX_HOSTS).map(|number| format!("{number}.silent")).collect();
    hosts.iter().chain(&hosts).for_each(|host| drop(resolver.look_up(host)));
    let error = resolver.look_up("healthy").addresses(80, LONG).await.unwrap_err();
    assert!(error.to_string().ends_with("too many pending lookups"), "{error}");
    assert_eq!(resolver.state.lock().threads, 2);
    assert!(resolver.state.lock().waiting.len() <= MAX_HOSTS);
    assert_eq!(result(resolver.look_up("[::1]")).await.unwrap(), "[::1]:80");
    assert!(result(other.look_up("healthy")).await.is_ok());

    respond("silent", Response::Failure);
    finished(resolver, &hosts[0]).await;
    assert!(result(resolver.look_up("healthy")).await.is_ok());
    assert_eq!(resolver.state.lock().hosts.len(), MAX_HOSTS);
}

#[tokio::test]
async fn connect_uses_address_of_removed_name_until_it_fails() {
    let resolver = resolver(1, Duration::ZERO);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("removed:{}", listener.local_addr().unwrap().port());
    respond("removed", Response::Address(1));
    resolver.connect(&address, LONG).await.unwrap();
    respond("removed", Response::NoSuchHost);
    finished(resolver, "removed").await;
    resolver.connect(&address, LONG).await.unwrap();
    let refused = resolver.connect("removed:0", LONG).await.unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    // Another process may have the address by now.
    assert_eq!(resolver.connect(&address, LONG).await.unwrap_err().kind(), io::ErrorKind::NotFound);
}

#[tokio::test]
async fn addresses_outlast_no_such_host_for_removal_delay() {
    let resolver =
        Box::leak(Box::new(Resolver::new(fake_lookup, 1, Duration::ZERO, REMOVAL_DELAY)));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("denied:{}", listener.local_addr().unwrap().port());
    for (response, expected) in [
        (Response::NoSuchHost, Err(io::ErrorKind::NotFound)),
        (Response::Address(2), Ok("127.0.0.2:80")),
        (Response::NoSuchHost, Ok("127.0.0.2:80")),
        (Response::Address(1), Ok("127.0.0.1:80")),
        (Response::NoSuchHost, Ok("127.0.0.1:80")),
    ] {
        respond("denied", response);
        assert_eq!(result(finished(resolver, "denied").await).await, expected.map(Into::into));
    }
    // A peer that restarts during the outage refuses connections for a while.
    resolver.connect("denied:0", LONG).await.unwrap_err();
    resolver.connect(&address, LONG).await.unwrap();

    // Further lookups do not postpone the removal.
    let lookup = finished(resolver, "denied").await;
    let removed_at = lookup.entry.borrow().removed_at;
    assert_eq!(finished(resolver, "denied").await.entry.borrow().removed_at, removed_at);
    tokio::time::pause();
    tokio::time::advance(REMOVAL_DELAY).await;
    assert_eq!(result(lookup).await, Err(io::ErrorKind::NotFound));
}
