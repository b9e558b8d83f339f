//! Runs the failover rules against modeled clients, which all share an address and a fingerprint.

use super::*;

/// A client in a model whose unit of time is 100 ms.
#[derive(Debug, Default)]
struct ModelClient {
    next_attempt: Option<u32>,
    /// The time until the client returns, or `None` if it has another node.
    retry_after: Option<u32>,
    /// Whether the client replaces its connection 3 s after each return.
    connects_twice: bool,
    connection: Option<TrackedConnection>,
    closed_at: Vec<u32>,
}

fn client(start: u32, retry_after: Option<u32>) -> ModelClient {
    ModelClient { next_attempt: Some(start), retry_after, ..ModelClient::default() }
}

fn run(staleness: Staleness, clients: &mut [ModelClient], duration: u32) {
    let mut failover = GrpcFailover::default();
    let start = Instant::now();
    let mut number = 0;
    for time in 0..duration {
        let now = start + Duration::from_millis(100) * time;
        for client in clients.iter_mut().filter(|it| it.next_attempt == Some(time)) {
            number += 1;
            if failover.admit(1, now) {
                if client.connects_twice && client.connection.is_none() {
                    client.next_attempt = Some(time + 30);
                }
                client.connection =
                    Some(TrackedConnection { number, address: 1, fingerprint: 1, opened_at: now });
            } else {
                client.next_attempt = client.retry_after.map(|delay| time + delay);
            }
        }
        if time % 10 != 0 {
            continue;
        }
        let open: Vec<_> = clients.iter().filter_map(|it| it.connection).collect();
        let selected = failover.select(staleness, &open, now);
        for client in clients.iter_mut() {
            if client.connection.take_if(|it| selected.contains(&it.number)).is_some() {
                client.closed_at.push(time);
                client.next_attempt = client.retry_after.map(|delay| time + delay);
            }
        }
    }
}

#[test]
fn stranded_clients_stay_after_two_reconnects() {
    for retry_after in [1, 7, 65, 190] {
        let mut clients: Vec<_> = (0..10).map(|_| client(0, Some(retry_after))).collect();
        run(Staleness::Isolated, &mut clients, 2900);
        for client in clients {
            assert!(client.connection.is_some() && client.closed_at.len() == 2, "{client:?}");
        }
    }
}

#[test]
fn stranded_client_stays_after_replacing_its_connection() {
    let mut clients = [ModelClient { connects_twice: true, ..client(0, Some(65)) }];
    run(Staleness::Isolated, &mut clients, 2900);
    assert_eq!(clients[0].closed_at.len(), 2);
}

#[test]
fn stranded_client_backs_off_during_long_fault() {
    for staleness in [Staleness::Isolated, Staleness::Behind] {
        let mut clients = [client(0, Some(3))];
        run(staleness, &mut clients, 36_000);
        let minutes: Vec<_> = clients[0].closed_at.iter().map(|time| time / 600).collect();
        assert_eq!(minutes, [0, 0, 5, 15, 35]);
    }
}

#[test]
fn new_clients_leave_although_identical_client_is_stranded() {
    let mut clients = vec![client(0, Some(3))];
    // A fourth start in a row within `RETENTION` would pass for a stranded client.
    clients.extend([0, 150, 250, 600, 1200].map(|start| client(start, None)));
    run(Staleness::Isolated, &mut clients, 1350);
    assert!(clients[0].connection.is_some());
    assert!(clients[1..].iter().all(|it| it.connection.is_none()), "{clients:#?}");
}

#[test]
fn new_client_is_rejected_only_if_newer_data_exists() {
    for (staleness, closed_at) in [(Staleness::Behind, &[][..]), (Staleness::Isolated, &[1050])] {
        let mut clients = [client(0, None), client(1000, None)];
        run(staleness, &mut clients, 1060);
        assert!(clients[1].connection.is_none() && clients[1].closed_at == closed_at);
    }
}
