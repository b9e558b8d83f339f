//! Tests which channels at one address form a client.

use super::*;
use crate::domain::applications::clients::item::{ItemName, ItemStatus};
use ChannelKind::{Connection, Heartbeats, HttpRequests, LongPoll};
use ItemRelation::{Listens, Reads, Registers};

/// Groups channels without an application name, and describes each client.
fn clients(channels: &[(ChannelKind, &str, ItemRelation, &str)]) -> Vec<String> {
    let channels = channels.iter().map(|&(kind, agent, relation, name)| {
        let channel = ClientChannel::new(kind, ClientIdentity::new("127.0.0.1", "", "", agent), 0);
        let kind =
            if relation == Listens { ClientItemKind::Config } else { ClientItemKind::Service };
        let item = ItemName { kind, namespace: "n".into(), group: "g".into(), name: name.into() };
        let item =
            ClientItem { item, relation, status: ItemStatus::Ok, suggestion: None, finding: None };
        let (items, all_items) = ([item.clone()].into(), [item].into());
        DiagnosedChannel { channel, items, all_items, ..DiagnosedChannel::default() }
    });
    let describe = |client: &ClientGroup| {
        let names: Vec<_> = client.distinct_items().iter().map(|it| &*it.item.name).collect();
        format!("{}: {}", client.sdk(), names.join(" "))
    };
    group(channels.collect()).iter().map(describe).collect()
}

#[test]
fn unnamed_connections_are_paired_by_their_items() {
    let go = "Nacos-Go-Client:v2.3.0";
    let found = clients(&[
        (Connection, go, Listens, "pay.yml"),
        (Connection, go, Listens, "job.yml"),
        (Connection, go, Listens, "web.yml"),
        (Connection, go, Registers, "web"),
        (Connection, go, Registers, "pay"),
    ]);
    assert_eq!(found, ["Go 2.3.0: pay.yml pay", "Go 2.3.0: web.yml web", "Go 2.3.0: job.yml"]);
}

#[test]
fn requests_of_java_1_form_one_client() {
    let channels = [
        (LongPoll, "Java/17", Listens, "common.yml"),
        (HttpRequests, "Nacos-Java-Client:v1.4.8", Reads, "pay"),
        (Heartbeats, "", Registers, "web"),
    ];
    assert_eq!(clients(&channels), ["Java 1.4.8: common.yml pay web"]);
    assert_eq!(clients(&channels[..1]), ["Java 1.x: common.yml"]);
}
