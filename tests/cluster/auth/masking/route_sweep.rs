//! No route and no gRPC request gives a user with only `m` a secret, an MD5 or a size.

use quorate_core::content::Md5;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{CONFIGS, MARKER, MaskedCluster, content, nacos_path, native_key};
use crate::auth::route_coverage::{routes, with_query};
use crate::harness::{GrpcClient, READY_TIMEOUT, TestResponse, within};

/// The route whose response does not end.
const WATCH: &str = "/quorate/v1/watch";

/// Returns the marker and the MD5 of every version.
fn forbidden_texts() -> Vec<String> {
    let versions = ["old", "new", "gray", "pending"];
    let contents = CONFIGS.iter().flat_map(|(_, text)| versions.map(|it| content(text, it)));
    contents.map(|it| Md5::compute(it.as_bytes()).to_string()).chain([MARKER.to_owned()]).collect()
}

/// Returns the first forbidden text in a response's headers or body. An archive counts as one.
fn leak<'a>(forbidden: &'a [String], response: &TestResponse) -> Option<&'a str> {
    let text = format!("{:?} {}", response.headers, String::from_utf8_lossy(&response.body));
    let found = forbidden.iter().find(|it| text.contains(*it)).map(String::as_str);
    found.or(response.body.starts_with(b"PK").then_some("an archive"))
}

/// Returns query strings that name a config and its versions in every API.
async fn queries(masked: &MaskedCluster, data_id: &str) -> Vec<String> {
    let id = masked.old_version_id(data_id).await;
    let list = masked.get("viewer", &format!("configs?{}", native_key(data_id))).await;
    let number = list["configs"][0]["number"].as_str().unwrap();
    let key = format!(
        "tenant=dev&namespaceId=dev&namespace=dev&group=g&groupName=g&dataId={data_id}&nid={id}\
         &id={number}&ids={number}&keys={data_id}%2Bg%2Bdev&ip=127.0.0.1&pageNo=1&pageSize=99&diff=true"
    );
    [
        "text=e&search=accurate".to_owned(),
        format!("text=9mark&reveal=true&search=blur&config_detail=*9mark*&version=history:{id}"),
        format!("text=9mark&version=history:{id}&from=history:{id}&to=gray:tag_t"),
        "version=gray:tag_t&name=tag_t&tag=t&from=absent&toDataId=app.yaml".to_owned(),
    ]
    .map(|extra| format!("{key}&{extra}"))
    .into()
}

/// The routes come from docs/reference/routes.md, which a unit test keeps equal to the route table.
#[tokio::test]
async fn masked_read_user_gets_no_secret_from_any_route() {
    let masked = MaskedCluster::start().await;
    let publish = |(data_id, text): (&str, &str)| {
        let content = content(text, "pending");
        json!({"publish": {"namespace": "dev", "group": "g", "dataId": data_id, "content": content}})
    };
    let tomorrow = (std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 86_400) * 1000;
    let rollout = json!({"changes": CONFIGS.map(publish), "notBefore": tomorrow});
    let rollout = masked.post("dev", "/quorate/v1/rollouts", &rollout.to_string()).await;
    assert_eq!(rollout.status, 201, "{rollout:?}");
    let rollout = serde_json::from_str::<Value>(rollout.text()).unwrap()["id"].to_string();

    let (forbidden, routes) = (forbidden_texts(), routes());
    assert!(routes.iter().any(|(_, path, _)| path == "/quorate/v1/configs/view"));
    let bodies = [json!({"namespace": "dev", "revision": 1, "prune": true}), json!({"history": 1})];
    let (mut masked_routes, mut readable_routes) = (Vec::new(), 0);
    for (data_id, _) in CONFIGS {
        let queries = queries(&masked, data_id).await;
        for (method, route, _) in &routes {
            // A denial does not depend on the content, so one config is enough for those routes.
            let is_first = data_id == CONFIGS[0].0;
            if !is_first && !route.starts_with("/quorate/") {
                continue;
            }
            let route = route.replace("{id}", &rollout);
            let route = route.replace(['{', '}', '*'], "");
            for path in queries.iter().map(|query| with_query(&route, query)) {
                let response = masked.call("viewer", method, &path).await;
                assert_eq!(leak(&forbidden, &response), None, "{method} {path}: {response:?}");
                if response.status == 200 && response.text().contains("quorate:masked") {
                    masked_routes.push(route.clone());
                }
                // The same requests do find secrets for a user with `r`.
                if is_first && method == "GET" {
                    let response = masked.call("dev", method, &path).await;
                    readable_routes += usize::from(leak(&forbidden, &response).is_some());
                }
            }
            for body in bodies.iter().filter(|_| is_first && method == "POST") {
                let response = masked.post("viewer", &route, &body.to_string()).await;
                assert_eq!(leak(&forbidden, &response), None, "{route} {body}: {response:?}");
            }
        }
    }
    assert!(readable_routes > 80, "only {readable_routes} requests reached a secret");
    for route in ["configs/view", "configs/diff", "search", &format!("rollouts/{rollout}")] {
        assert!(masked_routes.contains(&format!("/quorate/v1/{route}")), "{route} showed no view");
    }
    for (route, rows) in [("configs", "configs"), ("history", "records"), ("gray", "releases")] {
        let rows = masked.get("viewer", &format!("{route}?namespace=dev")).await[rows].take();
        let rows = rows.as_array().unwrap();
        assert!(rows.len() >= CONFIGS.len() && rows.iter().all(|row| row["bytes"].is_null()));
    }
    for route in ["me", "counts", "status", "events"] {
        masked.get("viewer", route).await;
    }
    check_grpc_is_denied(&masked).await;
    check_watch_has_no_secret(&masked, &forbidden).await;
}

async fn check_grpc_is_denied(masked: &MaskedCluster) {
    let source = concat!(
        include_str!("../../../../crates/server/src/api/grpc/unary.rs"),
        include_str!("../../../../crates/server/src/api/grpc/ai.rs"),
    );
    let names = source.split('"').filter(|it| it.ends_with("Request") && !it.contains(' '));
    let names: Vec<_> =
        names.filter(|name| !["HealthCheckRequest", "ServerCheckRequest"].contains(name)).collect();
    assert!(names.contains(&"ConfigQueryRequest") && names.len() >= 20, "{names:?}");
    let mut grpc = GrpcClient::set_up(masked.auth.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"tenant": "dev", "group": "g", "dataId": "app.yaml", "md5": ""});
    let mut body = key.clone();
    body["configListenContexts"] = json!([key]);
    body["groupKeyPattern"] = "dev>>*>>*".into();
    for name in names {
        let response = grpc.request_as(masked.token("viewer"), name, &body).await.unwrap();
        // Requests that only Nacos servers send to each other are rejected with 502.
        let is_internal = response.text.contains("from sdk is forbidden");
        assert!(response.error_code() == 403 || is_internal, "{name}: {response:?}");
    }
}

/// The watch either denies the user, or reports a change without its content.
async fn check_watch_has_no_secret(masked: &MaskedCluster, forbidden: &[String]) {
    let mut stream = TcpStream::connect(masked.auth.cluster.client(0).address()).await.unwrap();
    let token = masked.token("viewer");
    let request =
        format!("GET {WATCH} HTTP/1.1\r\nHost: localhost\r\naccessToken: {token}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut received = Vec::new();
    let mut read_until = async |end: &str| {
        while !String::from_utf8_lossy(&received).contains(end) {
            assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0);
        }
        String::from_utf8_lossy(&received).into_owned()
    };
    if within("the headers", READY_TIMEOUT, read_until("\r\n\r\n"))
        .await
        .starts_with("HTTP/1.1 403")
    {
        return;
    }
    masked.publish("dev", &nacos_path("watched.yaml"), &content(CONFIGS[0].1, "new")).await;
    let events = within("an event", READY_TIMEOUT, read_until("}]}")).await;
    assert!(events.contains("watched.yaml"), "{events}");
    assert!(!forbidden.iter().any(|it| events.contains(it)), "{events}");
}
