//! A gRPC connection with a chosen address, application name and token.

use quorate_core::content::Md5;
use serde_json::{Value, json};

use crate::harness::{GrpcClient, GrpcMessage, Node, payload};

const SDK: &str = "Nacos-Java-Client:v2.5.1";

pub(super) struct SdkConnection {
    grpc: GrpcClient,
    token: String,
}

/// Splits `NAMESPACE/GROUP/NAME`.
fn parts(name: &str) -> [&str; 3] {
    name.split('/').collect::<Vec<_>>().try_into().unwrap()
}

impl SdkConnection {
    /// An empty `application` is not sent, as on the naming connection of the Python SDK.
    pub(super) async fn open(node: &Node, address: &str, application: &str, token: &str) -> Self {
        Self::open_as(SDK, node, address, application, token).await
    }

    pub(super) async fn open_as(
        sdk: &str,
        node: &Node,
        address: &str,
        application: &str,
        token: &str,
    ) -> Self {
        let labels =
            if application.is_empty() { json!({}) } else { json!({"AppName": application}) };
        let body = json!({"clientVersion": sdk, "abilityTable": {}, "labels": labels});
        let mut setup = payload("ConnectionSetupRequest", body.to_string());
        address.clone_into(&mut setup.metadata.as_mut().unwrap().client_ip);
        let mut grpc = GrpcClient::connect(node.grpc()).await.unwrap();
        grpc.open_stream(setup).await.unwrap();
        assert_eq!(grpc.next().await.unwrap().unwrap().kind, "SetupAckRequest");
        Self { grpc, token: token.to_owned() }
    }

    /// Acknowledges pushes, so that the server does not close the connection as idle.
    pub(super) async fn stay_connected(mut self) {
        while self.grpc.next_push("ClientDetectionRequest").await.is_ok() {}
    }

    /// Reads a config again after each notification, until the connection closes.
    pub(super) async fn follow(mut self, name: &str) {
        while self.grpc.next_push("ConfigChangeNotifyRequest").await.is_ok() {
            self.listen(&[name]).await;
        }
    }

    pub(super) async fn acknowledge_change(&mut self) {
        self.grpc.next_push("ConfigChangeNotifyRequest").await.unwrap();
    }

    /// Listens to a config without reading it.
    pub(super) async fn listen_with(&mut self, name: &str, md5: Md5) {
        let [tenant, group, data_id] = parts(name);
        let key =
            json!({"tenant": tenant, "group": group, "dataId": data_id, "md5": md5.to_string()});
        let body = json!({"listen": true, "configListenContexts": [key]});
        assert!(self.request("ConfigBatchListenRequest", &body).await.is_success());
    }

    pub(super) async fn request(&mut self, kind: &str, body: &Value) -> GrpcMessage {
        self.grpc.request_as(&self.token, kind, body).await.unwrap()
    }

    pub(super) async fn read(&mut self, name: &str) {
        let [tenant, group, data_id] = parts(name);
        self.request(
            "ConfigQueryRequest",
            &json!({"tenant": tenant, "group": group, "dataId": data_id}),
        )
        .await;
    }

    /// Returns whether the publish succeeded, which is all that an SDK tells its application.
    pub(super) async fn publish(&mut self, name: &str, content: &str) -> bool {
        let [tenant, group, data_id] = parts(name);
        let body = json!({"tenant": tenant, "group": group, "dataId": data_id, "content": content});
        self.request("ConfigPublishRequest", &body).await.is_success()
    }

    pub(super) async fn remove(&mut self, name: &str) -> bool {
        let [tenant, group, data_id] = parts(name);
        let body = json!({"tenant": tenant, "group": group, "dataId": data_id});
        self.request("ConfigRemoveRequest", &body).await.is_success()
    }

    /// Reads configs and then listens to them, as SDKs do.
    pub(super) async fn listen(&mut self, names: &[&str]) {
        let mut contexts = Vec::new();
        for [tenant, group, data_id] in names.iter().map(|name| parts(name)) {
            let mut key = json!({"tenant": tenant, "group": group, "dataId": data_id});
            let read = self.request("ConfigQueryRequest", &key).await;
            key["md5"] = read.body["md5"].as_str().unwrap_or_default().into();
            contexts.push(key);
        }
        let body = json!({"listen": true, "configListenContexts": contexts});
        self.request("ConfigBatchListenRequest", &body).await;
    }

    /// Listens without reading first, as SDKs do after a reconnect.
    pub(super) async fn resume(&mut self, name: &str, content: &str) {
        let [tenant, group, data_id] = parts(name);
        let md5 = quorate_core::content::Md5::compute(content.as_bytes()).to_string();
        let key = json!({"tenant": tenant, "group": group, "dataId": data_id, "md5": md5});
        let body = json!({"listen": true, "configListenContexts": [key]});
        assert!(self.request("ConfigBatchListenRequest", &body).await.is_success());
    }

    pub(super) async fn register(&mut self, name: &str) -> GrpcMessage {
        self.instance_request(name, "registerInstance").await
    }

    pub(super) async fn register_at(&mut self, name: &str, ip: &str) -> GrpcMessage {
        self.instance_request_at(name, "registerInstance", ip).await
    }

    pub(super) async fn instance_request(&mut self, name: &str, kind: &str) -> GrpcMessage {
        self.instance_request_at(name, kind, "127.0.0.1").await
    }

    async fn instance_request_at(&mut self, name: &str, kind: &str, ip: &str) -> GrpcMessage {
        let [namespace, group, service] = parts(name);
        let body = json!({"namespace": namespace, "groupName": group, "serviceName": service,
            "type": kind, "instance": {"ip": ip, "port": 80}});
        self.request("InstanceRequest", &body).await
    }

    pub(super) async fn subscribe(&mut self, name: &str) {
        let [namespace, group, service] = parts(name);
        let body = json!({"namespace": namespace, "groupName": group, "serviceName": service,
            "subscribe": true});
        assert!(self.request("SubscribeServiceRequest", &body).await.is_success());
    }
}
