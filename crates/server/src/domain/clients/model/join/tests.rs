//! Tests which channels at one address form a process.

use std::sync::Arc;

use proptest::prelude::{ProptestConfig, any, proptest};
use proptest::test_runner::RngSeed;
use quorate_core::naming::ServiceKey;

use super::*;
use crate::domain::clients::application::{Application, RegisteredInstance};
use crate::domain::clients::config_client::{ConfigClient, EndKind};
use crate::domain::clients::item::ItemRelation::{self, Listens, Reads, Registers};
use crate::domain::clients::item::ItemStatus;
use crate::domain::clients::model::report::{ClientChannel, ItemUse, ReportedItem};

fn item(namespace: &str, name: &str) -> ItemName {
    let kind = if name.contains('.') { ClientItemKind::Config } else { ClientItemKind::Service };
    ItemName { kind, namespace: namespace.into(), group: "g".into(), name: name.into() }
}

/// Returns an unnamed connection, whose ID is the time at which it opened.
fn open(opened_ms: u64, relation: ItemRelation, name: &str) -> ReportedChannel {
    let (namespace, name) = name.split_once('/').unwrap_or(("n", name));
    let identity = ClientIdentity::new("127.0.0.1", "", "", "Nacos-Go-Client:v2.3.0");
    let channel = ClientChannel { id: opened_ms, opened_ms, identity, ..ClientChannel::default() };
    let used = (
        Arc::new(ReportedItem::new(item(namespace, name))),
        ItemUse::new(0, relation, ItemStatus::Ok),
    );
    ReportedChannel { channel, uses: [used].into(), ..ReportedChannel::default() }
}

impl ReportedChannel {
    fn with(mut self, change: impl FnOnce(&mut ClientChannel)) -> Self {
        change(&mut self.channel);
        self
    }

    fn closed(self, ms: u64) -> Self {
        self.with(|it| it.closed_ms = Some(ms))
    }

    fn over_http(self, kind: ChannelKind, agent: &str) -> Self {
        self.with(|it| (it.kind, it.identity.sdk) = (kind, agent.to_owned()))
    }
}

fn clients(channels: Vec<ReportedChannel>) -> Vec<ConfigClient> {
    let of =
        |it: &ClientProcess| ["n", "m"].map(|id| it.clients_of(&item(id, "a.yml"), true)).concat();
    let mut all: Vec<_> = join(channels).iter().flat_map(of).collect();
    all.sort_by_key(|it| it.connection);
    all
}

/// Asserts the service and the end of each client of `a.yml`.
#[track_caller]
fn check(channels: &[ReportedChannel], expected: &str) {
    let all = clients(channels.to_vec()).into_iter().map(|it| {
        let name = if let Application::Service(key) = &it.application { key.name() } else { "-" };
        it.end.map_or_else(|| name.to_owned(), |end| format!("{name} {:?}", end.kind))
    });
    assert_eq!(all.collect::<Vec<_>>().join(", "), expected);
}

#[test]
fn end_follows_from_both_connections() {
    let config = || open(1000, Listens, "a.yml");
    let naming = || open(2000, Registers, "web");
    let next = || open(9500, Listens, "a.yml");
    check(&[config(), naming().with(|it| it.deregistered_ms = Some(9000))], "web Deregistered");
    check(&[config().closed(9000), naming().closed(9000), next()], "web ConnectionLost, -");
    check(&[config().closed(9000), naming(), next()], "web ConnectionLost, -");
    check(
        &[config().closed(9000), naming(), next().with(|it| it.is_resumed = true)],
        "web Replaced, web",
    );
    let moved = || naming().closed(9000).with(|it| it.is_moved = true);
    check(&[config().closed(9000), moved()], "web Moved");
    check(&[config(), moved()], "web");
    check(&[config().closed(9000), naming().with(|it| it.last_ms = 90_000)], "- NeverRegistered");
    check(&[config(), naming().closed(9000), open(9500, Registers, "web")], "web");
    check(&[config(), naming(), open(3000, Reads, "a.yml").closed(4000)], "web, - NeverRegistered");
}

#[test]
fn address_alone_joins_no_other_user_or_namespace() {
    let config = || open(1000, Listens, "a.yml");
    check(&[config(), open(1001, Registers, "m/pay")], "-");
    check(
        &[config(), open(1001, Registers, "pay").with(|it| it.identity.user = "pay".into())],
        "-",
    );
    check(&[config(), open(1001, Registers, "m/a")], "a");
    let stored = |name| {
        open(0, Registers, name)
            .over_http(ChannelKind::Heartbeats, "")
            .with(|it| it.is_persistent = true)
    };
    check(&[config(), stored("db"), stored("m/pay")], "db");
    check(&[config(), stored("db"), stored("pay")], "-");
}

#[test]
fn data_id_outweighs_time() {
    let configs = [open(1, Listens, "a.yml"), open(2, Listens, "pay.yml")];
    check(&[configs, [open(3, Registers, "a"), open(4, Registers, "pay")]].concat(), "a");
}

#[test]
fn second_config_connection_belongs_to_only_service() {
    check(
        &[open(1, Listens, "a.yml"), open(2, Listens, "web.yml"), open(3, Registers, "web")],
        "web",
    );
}

#[test]
fn requests_of_java_1_form_one_process() {
    let java = "Nacos-Java-Client:v1.4.8";
    let poll = |kind| open(1, Listens, "a.yml").over_http(kind, "Java/17");
    let instance = || open(2, Registers, "web").over_http(ChannelKind::Heartbeats, java);
    let lookup = open(3, Reads, "pay").over_http(ChannelKind::HttpRequests, java);
    let all = join(vec![poll(ChannelKind::LongPoll), instance(), lookup]);
    assert_eq!(all.iter().map(|it| &it.identity.sdk).collect::<Vec<_>>(), [java]);
    check(&[poll(ChannelKind::HttpRequests), instance()], "");
    check(&[poll(ChannelKind::HttpRequests), instance().closed(9000)], "web ConnectionLost");
}

#[test]
fn http_client_listens_for_a_minute_after_its_last_poll() {
    let request = |relation| open(1, relation, "a.yml").over_http(ChannelKind::HttpRequests, "");
    let listens = |channels: Vec<ReportedChannel>, name: &str, now_ms: u64| {
        join(channels).iter().any(|it| it.listens_to(&item("n", name), now_ms))
    };
    assert!(listens(vec![request(Listens)], "a.yml", 59_999));
    assert!(!listens(vec![request(Listens)], "a.yml", 60_000));
    assert!(!listens(vec![request(Listens)], "b.yml", 1000));
    assert!(!listens(vec![request(Reads)], "a.yml", 1000));

    let lost = open(2, Registers, "web").over_http(ChannelKind::Heartbeats, "").closed(500);
    assert!(!listens(vec![request(Listens), lost], "a.yml", 1000));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// In each round, four teams start a process at the same moment on one of two hosts.
    #[test]
    fn processes_on_shared_hosts_keep_their_instance_and_end(
        plans in proptest::collection::vec((any::<[bool; 5]>(), 1..400_u64, 0..90_u64), 1..40),
    ) {
        check_fleet(plans);
    }
}

fn check_fleet(plans: Vec<([bool; 5], u64, u64)>) {
    let mut channels = Vec::new();
    let mut expected = Vec::new();
    for (port, ([is_first_host, is_web, registers, has_ended, is_clean], startup, rounds)) in
        (0..).zip(plans)
    {
        let round = u64::from(port / 4);
        let team = usize::from(port % 4);
        let opened_ms = 5000 * (round + 1) + u64::from(port % 4);
        let closed_ms = has_ended.then_some(opened_ms + 4500 + 51_000 * rounds);
        let user = ["shop", "pay"][team / 2];
        let namespace = ["n", "m"][team % 2];
        let place = |it: &mut ClientChannel| {
            it.identity.address = format!("127.0.0.{}", 1 + u8::from(is_first_host));
            it.identity.user = user.to_owned();
            it.closed_ms = closed_ms;
        };
        channels.push(open(opened_ms, Listens, &format!("{namespace}/a.yml")).with(place));
        let service = ServiceKey::new(namespace, "g", if is_web { "web" } else { "api" }).unwrap();
        let instance = RegisteredInstance { service: service.clone(), ip: String::new(), port };
        let instances = Vec::from_iter((registers && !has_ended).then_some(instance));
        let (application, end) = if registers {
            let naming = open(
                opened_ms + 10 * startup,
                Registers,
                &format!("{namespace}/{}", service.name()),
            );
            channels.insert(
                0,
                naming.with(place).with(|it| {
                    (it.instances, it.deregistered_ms) =
                        (instances.clone(), closed_ms.filter(|_| is_clean))
                }),
            );
            (
                Application::Service(service),
                if is_clean { EndKind::Deregistered } else { EndKind::ConnectionLost },
            )
        } else {
            (Application::Unnamed, EndKind::NeverRegistered)
        };
        expected.push((application, instances, has_ended.then_some(end)));
    }
    let found = clients(channels)
        .into_iter()
        .map(|it| (it.application, it.instances, it.end.map(|it| it.kind)));
    assert_eq!(found.collect::<Vec<_>>(), expected);
}
