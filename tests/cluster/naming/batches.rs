//! Deregistering one instance of a batch over gRPC.

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{GrpcClient, wait_until_eq};

/// A connection that provides the service `g/s` in any namespace.
pub(super) struct Provider<'a> {
    auth: &'a AuthCluster,
    pub(super) grpc: GrpcClient,
}

fn instance(port: u16) -> Value {
    json!({"ip": "127.0.0.1", "port": port})
}

impl<'a> Provider<'a> {
    pub(super) async fn connect(auth: &'a AuthCluster) -> Self {
        Self::connect_to(auth, 0).await
    }

    pub(super) async fn connect_to(auth: &'a AuthCluster, node: usize) -> Self {
        Self { auth, grpc: GrpcClient::set_up(auth.cluster.nodes()[node].grpc()).await.unwrap() }
    }

    pub(super) async fn register_batch(&mut self, namespace: &str, ports: &[u16]) {
        let instances: Vec<_> = ports.iter().copied().map(instance).collect();
        let body = json!({"namespace": namespace, "groupName": "g", "serviceName": "s",
            "type": "batchRegisterInstance", "instances": instances});
        let token = self.auth.token("nacos");
        let response = self.grpc.request_as(token, "BatchInstanceRequest", &body).await.unwrap();
        assert!(response.is_success(), "{response:?}");
    }

    /// Sends a request for one instance in the namespace `dev`.
    pub(super) async fn send(&mut self, action: &str, port: u16) {
        let body = json!({"namespace": "dev", "groupName": "g", "serviceName": "s",
            "type": action, "instance": instance(port)});
        let token = self.auth.token("nacos");
        let response = self.grpc.request_as(token, "InstanceRequest", &body).await.unwrap();
        assert!(response.is_success(), "{response:?}");
    }

    /// Deregisters a port, and returns the ports that the node then serves.
    pub(super) async fn deregister(&mut self, port: u16) -> Vec<u64> {
        self.send("deregisterInstance", port).await;
        served(self.auth, 0, "dev").await
    }
}

pub(super) async fn served(auth: &AuthCluster, node: usize, namespace: &str) -> Vec<u64> {
    let path = format!("/nacos/v1/ns/instance/list?namespaceId={namespace}&serviceName=g@@s");
    let headers = [("accessToken", auth.token("nacos"))];
    let response = auth.cluster.client(node).get_with(&path, &headers).await.unwrap();
    let list: Value = serde_json::from_str(response.text()).unwrap();
    list["hosts"].as_array().unwrap().iter().map(|it| it["port"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn deregistration_keeps_rest_of_batch_until_disconnect() {
    let auth = AuthCluster::start(3).await;
    auth.wait_applied().await;
    let mut provider = Provider::connect(&auth).await;
    for namespace in ["dev", "prod"] {
        provider.register_batch(namespace, &[1, 2, 3]).await;
    }
    assert_eq!(provider.deregister(9).await, [1, 2, 3]);
    assert_eq!(provider.deregister(1).await, [2, 3]);
    let timeline = admin_ok(&auth.cluster, &["service", "events", "dev/g/s"]).await;
    assert_eq!(timeline.matches("deregistered").count(), 1, "{timeline}");
    // An SDK repeats a request whose response it has not received.
    for _ in 0..2 {
        assert_eq!(provider.deregister(2).await, [3]);
    }
    wait_until_eq(vec![3], || served(&auth, 1, "dev")).await;
    wait_until_eq(vec![1, 2, 3], || served(&auth, 1, "prod")).await;
    drop(provider);
    wait_until_eq(Vec::new(), || served(&auth, 1, "dev")).await;
}

#[tokio::test]
async fn deregistration_from_batch_clears_only_its_own_override() {
    let auth = AuthCluster::start(1).await;
    let mut provider = Provider::connect(&auth).await;
    provider.register_batch("dev", &[1, 2, 3]).await;
    for address in ["127.0.0.1:1", "127.0.0.1:2"] {
        admin_ok(&auth.cluster, &["service", "disable", "dev/g/s", address]).await;
    }
    assert_eq!(provider.deregister(1).await, [3]);
    provider.register_batch("dev", &[1, 2, 3]).await;
    assert_eq!(served(&auth, 0, "dev").await, [1, 3]);
}

#[tokio::test]
async fn single_instance_is_deregistered_by_any_address() {
    let auth = AuthCluster::start(1).await;
    let mut provider = Provider::connect(&auth).await;
    provider.register_batch("dev", &[1, 2]).await;
    provider.send("registerInstance", 3).await;
    assert!(provider.deregister(9).await.is_empty());
    provider.register_batch("dev", &[1]).await;
    assert!(provider.deregister(9).await.is_empty());
}

#[tokio::test]
async fn single_registration_replaces_batch_and_smaller_batch_deregisters() {
    let auth = AuthCluster::start(1).await;
    let mut provider = Provider::connect(&auth).await;
    let counts = async || {
        let timeline = admin_ok(&auth.cluster, &["service", "events", "dev/g/s"]).await;
        ["replaced", "deregistered"].map(|cause| timeline.matches(cause).count())
    };
    provider.register_batch("dev", &[1, 2]).await;
    provider.send("registerInstance", 1).await;
    assert_eq!(counts().await, [1, 0]);
    // The Java SDK deregisters part of a batch by registering the rest.
    provider.register_batch("dev", &[1, 3]).await;
    provider.register_batch("dev", &[1]).await;
    assert_eq!(counts().await, [1, 1]);
}
