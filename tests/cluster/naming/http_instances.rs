//! Registering, updating and deregistering instances over HTTP, through different nodes.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{Cluster, GrpcClient, Options, READY_TIMEOUT, wait_until};

/// The time that a node waits for an unresponsive peer before it continues without it. A request that
/// completes in less time has therefore reached all nodes.
pub(super) const PEER_QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends an instance request for service `h` to a node, and returns the response body.
pub(crate) async fn instance_request(
    cluster: &Cluster,
    node: usize,
    method: &str,
    port: u16,
    extra: &str,
) -> String {
    let path = format!("/nacos/v1/ns/instance?serviceName=h&ip=127.0.0.1&port={port}{extra}");
    cluster.client(node).call(method, &path).await.unwrap().text().to_owned()
}

/// Returns the instances of service `h` that a node lists.
pub(crate) async fn hosts(cluster: &Cluster, node: usize) -> Vec<Value> {
    let path = "/nacos/v1/ns/instance/list?serviceName=h";
    let response = cluster.client(node).get_path(path).await.unwrap();
    let list: Value = serde_json::from_slice(&response.body).unwrap();
    list["hosts"].as_array().unwrap().clone()
}

#[tokio::test]
async fn deregister_works_on_any_node_right_after_register() {
    let cluster = Cluster::start(3).await;
    for kind in ["", "&ephemeral=false"] {
        for port in 0..30 {
            assert_eq!(instance_request(&cluster, 0, "POST", port, kind).await, "ok");
            wait_until("a request that reaches all nodes", READY_TIMEOUT, async || {
                let started = Instant::now();
                assert_eq!(instance_request(&cluster, 1, "DELETE", port, kind).await, "ok");
                (started.elapsed() < PEER_QUERY_TIMEOUT).then_some(())
            })
            .await;
        }
        for node in 0..3 {
            wait_until("an empty list", NOTIFY_TIMEOUT, async || {
                hosts(&cluster, node).await.is_empty().then_some(())
            })
            .await;
        }
    }
}

#[tokio::test]
async fn metadata_update_shortens_heartbeat_timeout() {
    let cluster = Cluster::start(3).await;
    let started = Instant::now();
    assert_eq!(instance_request(&cluster, 0, "POST", 80, "").await, "ok");
    assert_eq!(instance_request(&cluster, 0, "POST", 81, "").await, "ok");
    wait_until("both instances", NOTIFY_TIMEOUT, async || {
        (hosts(&cluster, 1).await.len() == 2).then_some(())
    })
    .await;
    let times = "&metadata=preserved.heart.beat.interval=1000,preserved.heart.beat.timeout=2000,\
                 preserved.ip.delete.timeout=4000";
    assert_eq!(instance_request(&cluster, 2, "PUT", 80, times).await, "ok");
    // With the default timeouts, the instance would expire only after 30 s.
    wait_until("one instance", 3 * NOTIFY_TIMEOUT, async || {
        (hosts(&cluster, 1).await.len() == 1).then_some(())
    })
    .await;
    assert!(started.elapsed() > Duration::from_secs(4), "the instance expired too early");
    assert_eq!(hosts(&cluster, 1).await[0]["port"], json!(81));
}

/// The registry retains a record of each deregistered instance for a minute. These records must not
/// keep the service listed.
#[tokio::test]
async fn deleted_service_disappears_from_all_nodes_immediately() {
    let cluster = Cluster::start(3).await;
    let call = async |at: usize, method: &str, path: &str| {
        cluster.client(at).call(method, &format!("/nacos/v1/ns/{path}")).await.unwrap()
    };
    let listed = async |at: usize| {
        let list = call(at, "GET", "service/list?pageNo=1&pageSize=10").await;
        list.text().contains("\"h\"")
    };
    let wait_for_count = async |count: usize| {
        for at in 0..3 {
            wait_until("the instances at each node", READY_TIMEOUT, async || {
                (hosts(&cluster, at).await.len() == count).then_some(())
            })
            .await;
        }
    };
    wait_until("a deletion that reaches all nodes", 3 * READY_TIMEOUT, async || {
        assert_eq!(instance_request(&cluster, 0, "POST", 80, "").await, "ok");
        wait_for_count(1).await;
        for at in 0..3 {
            assert!(listed(at).await, "at {at}");
        }
        assert_eq!(instance_request(&cluster, 0, "DELETE", 80, "").await, "ok");
        wait_for_count(0).await;
        let started = Instant::now();
        assert_eq!(call(1, "DELETE", "service?serviceName=h").await.text(), "ok");
        (started.elapsed() < PEER_QUERY_TIMEOUT).then_some(())
    })
    .await;
    for at in 0..3 {
        assert!(!listed(at).await, "at {at}");
    }
    assert_eq!(instance_request(&cluster, 2, "POST", 80, "").await, "ok");
    assert!(listed(2).await);
}

/// An operator's overrides, such as a changed weight, must not pass to a new instance at the same
/// address.
#[tokio::test]
async fn instance_override_is_removed_on_deregister() {
    let cluster = Cluster::start(3).await;
    for kind in ["", "&ephemeral=false"] {
        let weight = async |want: f64| {
            wait_until("the weight at all nodes", READY_TIMEOUT, async || {
                for node in 0..3 {
                    let hosts = hosts(&cluster, node).await;
                    hosts.first().filter(|it| it["weight"] == json!(want))?;
                }
                Some(())
            })
            .await;
        };
        assert_eq!(
            instance_request(&cluster, 0, "POST", 80, &format!("&weight=2{kind}")).await,
            "ok"
        );
        weight(2.0).await;
        assert_eq!(instance_request(&cluster, 1, "PUT", 80, "&weight=0").await, "ok");
        weight(0.0).await;
        assert_eq!(instance_request(&cluster, 2, "DELETE", 80, kind).await, "ok");
        assert_eq!(
            instance_request(&cluster, 0, "POST", 80, &format!("&weight=3{kind}")).await,
            "ok"
        );
        weight(3.0).await;
        assert_eq!(instance_request(&cluster, 0, "DELETE", 80, kind).await, "ok");
    }
}

/// Clients deregister one of several instances by sending a batch without it.
#[tokio::test]
async fn instance_override_is_removed_when_batch_omits_instance() {
    let cluster = Cluster::start(1).await;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let mut register = async |ports: &[u16]| {
        let instance = |port: &u16| json!({"ip": "127.0.0.1", "port": port});
        let body = json!({"serviceName": "h", "type": "batchRegisterInstance",
            "instances": ports.iter().map(instance).collect::<Vec<_>>()});
        assert!(client.request("BatchInstanceRequest", &body).await.unwrap().is_success());
    };
    register(&[80, 81]).await;
    for port in [80, 81] {
        assert_eq!(instance_request(&cluster, 0, "PUT", port, "&weight=0").await, "ok");
    }
    register(&[81]).await;
    register(&[80, 81]).await;
    let hosts = hosts(&cluster, 0).await;
    let weight = |port: u16| &hosts.iter().find(|it| it["port"] == port).unwrap()["weight"];
    assert_eq!([weight(80), weight(81)], [&json!(1.0), &json!(0.0)], "{hosts:?}");
}

#[tokio::test]
async fn deregister_removes_persistent_instance_despite_ephemeral_flag() {
    let cluster = Cluster::start(3).await;
    let mut client = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    for port in 0..20 {
        assert_eq!(instance_request(&cluster, 0, "POST", port, "&ephemeral=false").await, "ok");
        if port % 2 == 0 {
            assert_eq!(instance_request(&cluster, 1, "DELETE", port, "").await, "ok");
            continue;
        }
        let body = json!({"serviceName": "h", "type": "deregisterInstance",
            "instance": {"ip": "127.0.0.1", "port": port, "ephemeral": true}});
        assert!(client.request("InstanceRequest", &body).await.unwrap().is_success());
    }
    for node in 0..3 {
        wait_until("an empty list", NOTIFY_TIMEOUT, async || {
            hosts(&cluster, node).await.is_empty().then_some(())
        })
        .await;
    }
}

/// Scripts deregister a service's instances and then delete the service, so the service must still
/// exist at that point.
#[tokio::test]
async fn service_exists_after_last_instance_deregisters() {
    let cluster = Cluster::start(1).await;
    for kind in ["", "&ephemeral=false"] {
        for (method, port) in [("POST", 80), ("DELETE", 80)] {
            assert_eq!(instance_request(&cluster, 0, method, port, kind).await, "ok");
        }
        let service = "/nacos/v1/ns/service?serviceName=h";
        for (method, status) in [("GET", 200), ("DELETE", 200), ("DELETE", 400)] {
            let response = cluster.client(0).call(method, service).await.unwrap();
            assert_eq!(response.status, status, "{method}{kind}: {}", response.text());
        }
    }
    // A service without instances accepts both ephemeral and persistent ones, whichever kind it had
    // before.
    for (method, kind) in
        [("POST", "&ephemeral=false"), ("DELETE", "&ephemeral=false"), ("POST", "")]
    {
        assert_eq!(instance_request(&cluster, 0, method, 80, kind).await, "ok");
    }
}

#[tokio::test]
async fn heartbeat_registration_requires_ip() {
    let cluster = Cluster::start(1).await;
    let beat = async |extra: &str| {
        let path =
            format!("/nacos/v1/ns/instance/beat?serviceName=h&beat=%7B%22port%22:80%7D{extra}");
        cluster.client(0).call("PUT", &path).await.unwrap()
    };
    let rejected = beat("").await;
    assert_eq!((rejected.status, rejected.text()), (400, "Param 'ip' is required."));
    assert_eq!(beat("&ip=127.0.0.1").await.status, 200);
    let hosts = hosts(&cluster, 0).await;
    assert_eq!((&hosts[0]["ip"], &hosts[0]["port"]), (&json!("127.0.0.1"), &json!(80)));
}

/// The instance has a cluster name that HTTP registration would reject. HTTP deregistration must
/// accept it.
#[tokio::test]
async fn http_deregisters_instance_registered_over_grpc() {
    let cluster = Cluster::start(3).await;
    let mut client = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    let body = json!({"serviceName": "h", "type": "batchRegisterInstance",
        "instances": [{"ip": "127.0.0.1", "port": 80, "clusterName": "a_b"}]});
    assert!(client.request("BatchInstanceRequest", &body).await.unwrap().is_success());
    assert_eq!(instance_request(&cluster, 0, "DELETE", 80, "&clusterName=a_b").await, "ok");
    for node in 0..3 {
        wait_until("an empty list", NOTIFY_TIMEOUT, async || {
            hosts(&cluster, node).await.is_empty().then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn created_service_accepts_ephemeral_instance() {
    let cluster = Cluster::start(1).await;
    let make = "/nacos/v3/admin/ns/service?serviceName=h";
    let created = cluster.client(0).call("POST", make).await.unwrap();
    assert_eq!(created.status, 200, "{created:?}");
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let body = json!({"serviceName": "h", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let response = client.request("InstanceRequest", &body).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    assert_eq!(hosts(&cluster, 0).await[0]["ephemeral"], json!(true));
}

/// Since Nacos 3.2, an empty cluster name selects all clusters.
#[tokio::test]
async fn v3_list_returns_all_clusters_when_name_is_empty() {
    let cluster = Cluster::start(1).await;
    for (port, name) in [(80, ""), (81, "&clusterName=c1")] {
        assert_eq!(instance_request(&cluster, 0, "POST", port, name).await, "ok");
    }
    let ports = async |path: &str| {
        let list = cluster
            .client(0)
            .get_path(&format!("{path}?serviceName=h&clusterName="))
            .await
            .unwrap();
        let list: Value = serde_json::from_str(list.text()).unwrap();
        let rows = list["data"]["pageItems"].as_array().or(list["data"].as_array()).cloned();
        rows.unwrap_or_default().iter().map(|it| it["port"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    for path in ["client", "admin", "console"] {
        assert_eq!(ports(&format!("/nacos/v3/{path}/ns/instance/list")).await, [80, 81], "{path}");
    }
}

/// Dubbo providers send more metadata than Nacos accepts, so the limit is configurable.
#[tokio::test]
async fn metadata_length_follows_max_metadata_setting() {
    let register = async |cluster: &Cluster, characters: usize| {
        let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
        let body = json!({"serviceName": "h", "type": "registerInstance",
            "instance": {"ip": "127.0.0.1", "port": 80, "metadata": {"k": "x".repeat(characters - 1)}}});
        let over_grpc = client.request("InstanceRequest", &body).await.unwrap().is_success();
        let extra = format!("&metadata=k%3D{}", "x".repeat(characters - 1));
        (over_grpc, instance_request(cluster, 0, "POST", 81, &extra).await == "ok")
    };
    let cluster = Cluster::start(1).await;
    assert_eq!(register(&cluster, 1024).await, (true, true));
    assert_eq!(register(&cluster, 16 * 1024).await, (true, false));
    assert_eq!(register(&cluster, 16 * 1024 + 1).await, (false, false));
    drop(cluster);
    let cluster =
        Cluster::start_standalone(&Options::default().with("--max-metadata", "2000")).await;
    assert_eq!(register(&cluster, 2000).await, (true, true));
    assert_eq!(register(&cluster, 2001).await, (false, false));
}

#[tokio::test]
async fn partial_update_keeps_unspecified_fields() {
    let cluster = Cluster::start(1).await;
    let own = "&weight=5&enabled=false";
    for (port, method, path) in [
        (80, "PUT", "/nacos/v3/admin/ns/instance/partial"),
        (81, "PATCH", "/nacos/v2/ns/instance"),
        (82, "PUT", "/nacos/v3/admin/ns/instance/metadata/batch"),
    ] {
        assert_eq!(instance_request(&cluster, 0, "POST", port, own).await, "ok");
        let path = format!(
            "{path}?serviceName=DEFAULT_GROUP%40%40h&ip=127.0.0.1&port={port}&metadata=%7B%22a%22%3A%221%22%7D"
        );
        let response = cluster.client(0).call(method, &path).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        let list = "/nacos/v3/admin/ns/instance/list?serviceName=h";
        let list = cluster.client(0).get_path(list).await.unwrap();
        let list: Value = serde_json::from_str(list.text()).unwrap();
        let all = list["data"].as_array().unwrap();
        let it = all.iter().find(|it| it["port"] == json!(port)).expect("the instance is listed");
        assert_eq!((&it["weight"], &it["enabled"]), (&json!(5.0), &json!(false)), "{it}");
        assert_eq!(it["metadata"]["a"], "1", "{it}");
    }
}
