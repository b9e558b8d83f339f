//! The state of an application's services in its own view.

use serde_json::{Value, json};

use super::diagnosis::assert_contains;
use super::fixture::SdkConnection;
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{READY_TIMEOUT, quorate, wait_until};

const SERVICE: &str = "dev/g/orders";

async fn open(auth: &AuthCluster, address: &str, name: &str) -> SdkConnection {
    SdkConnection::open(&auth.cluster.nodes()[0], address, name, auth.token("dev")).await
}

/// Waits until `client show` prints `text`, and returns its output.
async fn show(auth: &AuthCluster, client: &str, text: &str) -> String {
    wait_until(text, READY_TIMEOUT, async || {
        let shown = admin_ok(&auth.cluster, &["client", "show", client]).await;
        shown.contains(text).then_some(shown)
    })
    .await
}

#[tokio::test]
async fn client_show_leads_with_what_callers_receive() {
    let auth = AuthCluster::start(1).await;
    let mut provider = open(&auth, "127.0.3.1", "orders").await;
    provider.register_at(SERVICE, "127.0.0.9").await;
    let mut caller = open(&auth, "127.0.3.2", "web").await;
    caller.register("dev/g/web").await;
    caller.subscribe(SERVICE).await;
    let healthy = show(&auth, "orders", "dev/g/orders  Healthy  127.0.0.9:80\n").await;
    assert!(healthy.starts_with("SERVICE") && !healthy.contains("Problem:"), "{healthy}");

    drop(provider);
    let down = show(&auth, "orders", "Service dev/g/orders is down. No instance is left").await;
    assert_contains(&down, &["dev/g/orders  Down since", "start it again"]);
    show(&auth, "orders", "registers  ENDED").await;
    let bystander = show(&auth, "web", "dev/g/web  Healthy").await;
    assert!(!bystander.contains("No instance is left"), "{bystander}");
    let shown = admin_ok(&auth.cluster, &["client", "show", "orders", "--json"]).await;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(shown["total"], 1);
    assert_eq!(shown["services"][0]["problems"][0]["code"], "service_down");

    // The list of problems blames the service, not its caller.
    let path = "/quorate/v1/clients?summary=true&application=web";
    let page: Value = serde_json::from_str(&auth.request_as("dev", "GET", path).await.1).unwrap();
    let web = &page["applications"][0];
    assert_eq!(json!([web["withProblems"], web["withOwnProblems"]]), json!([1, 0]));
    let own = json!({"kind": "service", "namespace": "dev", "group": "g", "name": "web"});
    assert_eq!(web["services"], json!([own]));

    let mut restarted = open(&auth, "127.0.3.1", "orders").await;
    restarted.register_at(SERVICE, "127.0.0.9").await;
    let recovered = show(&auth, "orders", "dev/g/orders  Healthy").await;
    assert!(!recovered.contains("Problem:"), "{recovered}");
    admin_ok(&auth.cluster, &["service", "disable", SERVICE, "127.0.0.9:80"]).await;
    show(&auth, "orders", "127.0.0.9:80 (disabled)").await;
}

#[tokio::test]
async fn application_view_hides_services_that_viewer_cannot_read() {
    let auth = AuthCluster::start(1).await;
    let mut provider = open(&auth, "127.0.3.1", "shop").await;
    provider.listen(&["dev/g/a"]).await;
    provider.register_at(SERVICE, "127.0.0.9").await;
    show(&auth, "shop", "127.0.0.9:80").await;

    let token = auth.add_user("configs", "dev:*:config/*", "r").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), &token).unwrap();
    let server = format!("--server=http://{}", auth.cluster.client(0).address());
    let token_file = format!("--token-file={}", file.path().display());
    let output = quorate(&["client", "show", "shop", &server, &token_file]).await;
    assert_eq!(output.stderr, "");
    let shown = output.expect_success();
    assert!(shown.contains("dev/g/a") && !shown.contains("orders"), "{shown}");
    let path = format!("/quorate/v1/clients?summary=true&accessToken={token}");
    let page = auth.cluster.client(0).get_path(&path).await.unwrap().text().to_owned();
    assert!(page.contains("shop") && !page.contains("orders"), "{page}");
}
