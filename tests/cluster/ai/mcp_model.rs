//! Random operations on MCP servers through random nodes, compared with a simple model.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::fixture::{
    McpAdmin, McpConnection, RELEASE, column, direct, release_body, start_cluster, tools,
};
use crate::harness::{Cluster, TestRng};

#[derive(Debug)]
struct ModelVersion {
    version: String,
    /// The number of the step that wrote the version, which is its tool's name and its port.
    step: u16,
}

#[derive(Debug, Default)]
struct ModelServer {
    versions: Vec<ModelVersion>,
    latest: String,
}

/// The servers by name. Each method returns the expected HTTP status.
#[derive(Debug, Default)]
struct RegistryModel(BTreeMap<String, ModelServer>);

impl RegistryModel {
    fn save(&mut self, method: &str, name: &str, written: ModelVersion, is_latest: bool) -> u16 {
        let has_version =
            |it: &ModelServer| it.versions.iter().any(|it| it.version == written.version);
        match (method, self.0.get(name).map(has_version)) {
            ("POST", Some(_)) | ("release", Some(true)) => return 409,
            ("PUT", None) => return 404,
            _ => {}
        }
        let server = self.0.entry(name.to_owned()).or_default();
        if is_latest || server.versions.is_empty() {
            server.latest.clone_from(&written.version);
        }
        match server.versions.iter_mut().find(|it| it.version == written.version) {
            Some(existing) => *existing = written,
            None => server.versions.push(written),
        }
        200
    }

    /// Deletes a version, or all if it is empty.
    fn delete(&mut self, name: &str, version: &str) -> u16 {
        let Some(server) = self.0.get_mut(name) else { return 404 };
        let before = server.versions.len();
        server.versions.retain(|it| !version.is_empty() && it.version != version);
        let status = if server.versions.len() == before { 404 } else { 200 };
        match server.versions.last() {
            None => drop(self.0.remove(name)),
            Some(last) if server.latest == version => server.latest.clone_from(&last.version),
            Some(_) => {}
        }
        status
    }

    async fn compare(&self, admin: &McpAdmin, name: &str) {
        let page = admin.get("/list?pageNo=1").await;
        let names: Vec<_> = self.0.keys().collect();
        let latest: Vec<_> = self.0.values().map(|it| format!("version {}", it.latest)).collect();
        assert_eq!(column(&page["pageItems"], "name"), json!(names));
        assert_eq!(column(&page["pageItems"], "description"), json!(latest));
        let Some(server) = self.0.get(name) else { return };
        let detail = admin.get(&format!("?mcpName={name}")).await;
        let versions: Vec<_> = server.versions.iter().map(|it| &it.version).collect();
        assert_eq!(detail["version"], server.latest);
        assert_eq!(column(&detail["allVersions"], "version"), json!(versions));
        for ModelVersion { version, step } in &server.versions {
            let detail = admin.get(&format!("?mcpName={name}&version={version}")).await;
            assert_eq!(detail["toolSpec"]["tools"][0]["name"], step.to_string());
            assert_eq!(column(&detail["backendEndpoints"], "port"), json!([step]));
        }
    }

    /// Asserts that there is no config or service besides those of the model's versions.
    async fn compare_storage(&self, cluster: &Cluster) {
        cluster.wait_converged().await;
        let versions: usize = self.0.values().map(|server| server.versions.len()).sum();
        let read = async |path: &str| -> Value {
            serde_json::from_slice(&cluster.client(0).get_path(path).await.unwrap().body).unwrap()
        };
        let configs = read("/nacos/v1/cs/configs?search=blur&group=&dataId=&pageNo=1&pageSize=1");
        assert_eq!(configs.await["totalCount"], self.0.len() + 2 * versions);
        let services =
            read("/nacos/v1/ns/service/list?groupName=mcp-endpoints&pageNo=1&pageSize=99");
        assert_eq!(services.await["count"], versions);
    }
}

#[tokio::test]
async fn random_operations_match_model() {
    let cluster = start_cluster().await;
    let (mut rng, mut model) = (TestRng::new("MCP model"), RegistryModel::default());
    for step in 7000..7150 {
        // Some names and versions are prefixes of others.
        let name = ["a", "a-1", "b"][rng.below(3)];
        let version = ["1", "1-1", "1::1", "2"][rng.below(4)];
        let (at, is_latest) = (rng.below(3), rng.below(2) == 0);
        let method = ["release", "release", "PUT", "PUT", "POST", "DELETE", "DELETE"][rng.below(7)];
        println!("{step}: {method} {name} {version} latest={is_latest} on node {at}");
        let admin = McpAdmin::new(&cluster, at);
        if method == "DELETE" {
            let version = if rng.below(4) == 0 { "" } else { version };
            let response = admin.call(method, &format!("?mcpName={name}&version={version}")).await;
            assert_eq!(response.status, model.delete(name, version), "{response:?}");
        } else {
            let mut body = release_body(name, version, "mcp-sse", is_latest);
            body["toolSpecification"] = tools(&step.to_string());
            (body["endpointSpecification"], body["latest"]) = (direct(step), is_latest.into());
            let status = if method == "release" {
                let mut connection = McpConnection::open(&cluster, at).await;
                let code = connection.request(RELEASE, &body).await.error_code();
                if code == 0 { 200 } else { u16::try_from(code).unwrap() }
            } else {
                admin.write(method, &body).await.status
            };
            let written = ModelVersion { version: version.to_owned(), step };
            assert_eq!(status, model.save(method, name, written, is_latest));
        }
        model.compare(&McpAdmin::new(&cluster, rng.below(3)), name).await;
    }
    model.compare_storage(&cluster).await;
}
