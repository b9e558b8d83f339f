//! Parameters that hand-written requests often get wrong.

use serde_json::json;

use crate::auth::fixture::AuthCluster;

#[tokio::test]
async fn every_name_of_namespace_is_authorized_and_used() {
    let auth = AuthCluster::start(1).await;
    // The user has permissions only in dev, so a fallback to public is denied.
    let key = "dataId=a&group=g&groupName=g&serviceName=s&ip=127.0.0.1&port=1";
    for (method, path) in [
        ("GET", "/nacos/v1/cs/configs?"),
        ("GET", "/nacos/v1/cs/configs?show=all&"),
        ("GET", "/nacos/v1/cs/configs/listener?"),
        ("GET", "/nacos/v2/cs/history/list?"),
        ("GET", "/nacos/v3/client/cs/config?"),
        ("GET", "/quorate/v1/configs/clients?"),
        ("DELETE", "/nacos/v1/cs/configs?"),
        ("DELETE", "/nacos/v2/cs/config?"),
        ("POST", "/nacos/v1/cs/configs?content=1&"),
        ("POST", "/nacos/v2/cs/config?content=2&"),
        ("POST", "/nacos/v3/admin/cs/config?content=3&"),
        ("POST", "/v3/console/cs/config?content=4&"),
        ("POST", "/nacos/v1/ns/instance?"),
        ("DELETE", "/nacos/v2/ns/instance?"),
    ] {
        for name in ["tenant", "namespaceId", "namespace", "namespaceId=&namespace=&tenant=&tenant"]
        {
            for (namespace, expected) in [("dev", 200), ("prod", 403), ("", 403)] {
                let path = format!("{path}{key}&{name}={namespace}");
                let (status, text) = auth.request_as("dev", method, &path).await;
                assert_eq!(status, expected, "{method} {path}: {text}");
            }
        }
    }
    for (method, path, expected) in [
        ("GET", "/nacos/v1/cs/configs", 403),
        ("POST", "/nacos/v1/cs/configs", 200),
        ("POST", "/nacos/v2/cs/config", 403),
    ] {
        let path = format!("{path}?{key}&content=5&tenant=dev&namespaceId=prod");
        assert_eq!(auth.request_as("dev", method, &path).await.0, expected, "{method} {path}");
    }
    let (client, token) = (auth.cluster.client(0), [("accessToken", auth.token("dev"))]);
    for (in_query, in_body, expected) in [("dev", "", 200), ("prod", "dev", 200), ("prod", "", 403)]
    {
        let publish = json!({"namespace": in_body, "group": "g", "dataId": "a", "content": "6"});
        let remove = json!({"namespace": in_body, "group": "g", "dataId": "b"});
        let body = json!({"changes": [{"publish": publish}, {"remove": remove}]}).to_string();
        let path = format!("/quorate/v1/changes?namespaceId={in_query}");
        assert_eq!(client.post_form(&path, &token, &body).await.unwrap().status, expected);
    }
    let (_, list) = auth.request_as("nacos", "GET", "/quorate/v1/configs?tenant=public").await;
    assert!(list.contains(r#""total":0"#), "{list}");
}

#[tokio::test]
async fn mistaken_publish_is_rejected_with_advice() {
    let auth = AuthCluster::start(1).await;
    let (token, basic) = (("accessToken", auth.token("dev")), ("Authorization", "Basic YTpi"));
    for (headers, content, status, text) in [
        (vec![basic], "1", 403, "only for reads"),
        (vec![], "1", 403, "Please check user"),
        (vec![basic, token], "1", 200, "true"),
        (vec![token], "url: x?a=1&b=2\nc: 3", 400, "cut off"),
        (vec![token], "c: 3\nurl: x?a=1&b=2\n", 400, "cut off"),
        (vec![token], "url: x?user=u&password=p\nc: 3", 400, "cut off"),
        (vec![token], "a: &anchor\n  b: 1", 400, "cut off"),
        (vec![token], "run: make && make install", 400, "cut off"),
        (vec![token], "a: 1\nb: 2&desc=two\nlines&unknown=1&type=yaml\n", 200, "true"),
        (vec![token], "a%26b%0Ac&unknown=1%0A2\n", 200, "true"),
        (vec![token, ("betaIps", "10.0.0.1,10.0.0.0/8")], "1", 400, "10.0.0.0/8"),
        (vec![token, ("betaIps", "10.0.0.1:80")], "1", 400, "betaIps"),
        (vec![token, ("betaIps", "10.0.0.1, [fd00:0::7],web-1,")], "1", 200, "true"),
    ] {
        for path in ["/nacos/v1/cs/configs", "/nacos/v2/cs/config", "/v3/console/cs/config"] {
            let form = format!("tenant=dev&group=g&groupName=g&dataId=a&content={content}");
            let response = auth.cluster.client(0).post_form(path, &headers, &form).await.unwrap();
            assert!(
                response.status == status && response.text().contains(text),
                "{path} {headers:?} {content}: {response:?}"
            );
        }
    }
}
