//! Prometheus HTTP service discovery.

use serde_json::{Value, json};

use crate::harness::{Cluster, GrpcClient};

async fn targets(cluster: &Cluster, path: &str) -> Value {
    let response = cluster.client(0).get_path(&format!("/nacos/prometheus{path}")).await.unwrap();
    let kind = response.header("content-type").map(str::to_owned);
    assert_eq!((response.status, kind.as_deref()), (200, Some("application/json;charset=UTF-8")));
    serde_json::from_str(response.text()).expect("JSON")
}

#[tokio::test]
async fn prometheus_finds_instances_by_namespace_and_service() {
    let cluster = Cluster::start(1).await;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for (namespace, service, port) in [("public", "a", 80), ("public", "b", 81), ("n", "a", 82)] {
        let instance = json!({"ip": "10.0.0.1", "port": port, "healthy": false,
                "metadata": {"k.x-y": "v", "1st": "w", "": "x"}});
        let body = json!({"namespace": namespace, "groupName": "G", "serviceName": service,
            "type": "registerInstance", "instance": instance});
        assert!(client.request("InstanceRequest", &body).await.unwrap().is_success());
    }
    let one = |namespace: &str, service: &str, port: u16| {
        json!({"targets": [format!("10.0.0.1:{port}")],
            "labels": {"__meta_clusterName": "DEFAULT", "__meta_groupName": "G",
                "__meta_namespaceId": namespace, "__meta_serviceName": service,
                "k_x_y": "v", "_1st": "w", "_": "x"}})
    };
    let (a, b) = (one("public", "a", 80), one("public", "b", 81));
    assert_eq!(targets(&cluster, "").await, json!([a, b, one("n", "a", 82)]));
    assert_eq!(targets(&cluster, "/namespaceId/public").await, json!([a, b]));
    assert_eq!(targets(&cluster, "/namespaceId/public/service/a").await, json!([a]));
    assert_eq!(targets(&cluster, "/namespaceId/none").await, json!([]));
}
