//! The `Quorate-Error` and `Quorate-Error-Details` response headers.

use crate::auth::fixture::AuthCluster;
use crate::harness::TestResponse;

const CONFIG: &str = "/v3/console/cs/config?groupName=g&namespaceId=";
const NAMESPACE: &str = "/v3/console/core/namespace";
const SERVICE: &str = "/v3/console/ns/service?serviceName=s";

/// Returns the error code and its details as one string.
fn error(response: &TestResponse) -> String {
    let headers = ["quorate-error", "quorate-error-details"].map(|name| response.header(name));
    headers.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn errors_have_stable_codes_and_details() {
    let auth = AuthCluster::start(1).await;
    let create_namespace = format!("{NAMESPACE}?customNamespaceId=dev&namespaceName=dev");
    let rules = "/v3/console/cs/config?namespaceId=dev&groupName=QUORATE&dataId=validation.json\
        &content=%7B%22wellFormed%22:%5B%22json%22%5D%7D";
    let instance = "/nacos/v3/admin/ns/instance?serviceName=s&ip=127.0.0.1&port=1&ephemeral=false";
    let capacity = "/nacos/v3/admin/cs/capacity?namespaceId=dev&quota=1";
    for (user, method, path, expected) in [
        ("", "GET", "/quorate/v1/me", "unauthenticated"),
        ("", "POST", "/v3/auth/user/login?username=dev&password=x", "invalid_credentials"),
        (
            "dev",
            "POST",
            &*format!("{CONFIG}prod&dataId=a&content=x"),
            "permission_denied action=write&resource=prod%3Ag%3Aconfig%2Fa",
        ),
        (
            "one",
            "DELETE",
            &format!("{CONFIG}prod&dataId=a"),
            "permission_denied action=write&resource=prod%3Ag%3Aconfig%2Fa",
        ),
        (
            "dev",
            "GET",
            "/quorate/v1/audit",
            "permission_denied action=read&resource=cluster%2Faudit",
        ),
        ("dev", "GET", &format!("{CONFIG}dev&dataId=a"), ""),
        ("dev", "GET", "/nacos/v1/cs/configs?tenant=dev&group=g&dataId=b", "not_found"),
        ("dev", "GET", "/quorate/v1/configs?limit=x", "invalid_request"),
        (
            "nacos",
            "POST",
            "/v3/auth/user?username=dev&password=x",
            "already_exists kind=user&name=dev",
        ),
        ("nacos", "POST", "/v3/auth/role?username=x&role=r", "not_found kind=user&name=x"),
        (
            "nacos",
            "POST",
            "/v3/auth/role?username=dev&role=developer",
            "already_exists kind=role_binding&name=developer",
        ),
        ("nacos", "POST", &create_namespace, ""),
        ("nacos", "POST", &create_namespace, "already_exists kind=namespace"),
        ("nacos", "DELETE", &format!("{NAMESPACE}?namespaceId=dev"), "in_use kind=namespace"),
        ("nacos", "POST", SERVICE, ""),
        ("nacos", "POST", SERVICE, "already_exists kind=service"),
        ("nacos", "POST", instance, ""),
        ("nacos", "DELETE", SERVICE, "in_use kind=service"),
        ("nacos", "POST", rules, ""),
        (
            "dev",
            "POST",
            &format!("{CONFIG}dev&dataId=b&type=json&content=%7B%0A%20%20x%7D"),
            "invalid_content line=2&column=3",
        ),
        ("nacos", "POST", capacity, ""),
        (
            "dev",
            "POST",
            &format!("{CONFIG}dev&dataId=c&content=x"),
            "quota_exceeded limit=namespace&group=g&namespace=dev",
        ),
        ("dev", "POST", "/v3/console/cs/config/import?namespaceId=dev", "invalid_archive"),
    ] {
        let headers = [("accessToken", auth.token(user))];
        let response = auth.cluster.client(0).call_with(method, path, &headers).await.unwrap();
        assert_eq!(error(&response), expected, "{method} {path}: {}", response.text());
    }
    let stale =
        [("accessToken", auth.token("dev")), ("casMd5", "0123456789abcdef0123456789abcdef")];
    let path = "/nacos/v1/cs/configs?tenant=dev&group=g&dataId=a&content=y";
    assert_eq!(error(&auth.cluster.client(0).post_with(path, &stale).await.unwrap()), "conflict");
}
