//! A query about some clients returns the same rows as the list of all clients.

use serde_json::Value;
use tokio::task::JoinSet;

use super::diagnosis::assert_contains;
use super::fixture::SdkConnection;
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok, config_path};
use crate::harness::{Cluster, Options, wait_until_eq};
use crate::raft::upgrade::old_binary;

/// Starts the clients of the teams `prod` and `dev`, some with a mistake.
async fn start_clients(auth: &AuthCluster) -> JoinSet<()> {
    admin_ok(&auth.cluster, &["namespace", "create", "prod", "--name", "Production"]).await;
    admin_ok(&auth.cluster, &["namespace", "create", "dev"]).await;
    auth.expect_ok("POST", "/nacos/v1/cs/configs?dataId=app.yml&group=orders&content=x").await;
    auth.wait_applied().await;
    let open = async |node: usize, host: u8, name: &str, user: &str| {
        let address = format!("127.0.6.{host}");
        SdkConnection::open(&auth.cluster.nodes()[node], &address, name, auth.token(user)).await
    };
    let mut tasks = JoinSet::new();
    for (host, name, user, config) in [
        (1, "", "nacos", "prod/orders/app.yml"),
        (2, "shop", "dev", "dev/g/a"),
        (3, "display", "nacos", "Production/orders/app.yml"),
        (4, "forgot", "nacos", "public/orders/other"),
        (5, "denied", "dev", "prod/orders/other"),
        (6, "implicit", "nacos", "dev-eu/g/b"),
        // The same name exists in `prod`, but unlike `forgot` on the same node, it has its own.
        (10, "twin", "nacos", "public/orders/app.yml"),
    ] {
        let mut client = open(usize::from(host) % 3, host, name, user).await;
        client.listen(&[config]).await;
        tasks.spawn(client.stay_connected());
    }
    // The process at the first address spans two nodes, and only its service names it.
    let mut naming = open(2, 1, "", "nacos").await;
    assert!(naming.register_at("prod/g/orders", "127.0.6.1").await.is_success());
    tasks.spawn(naming.stay_connected());
    let mut caller = open(1, 7, "caller", "nacos").await;
    caller.subscribe("prod/g/orders").await;
    tasks.spawn(caller.stay_connected());
    let mut crashed = open(2, 8, "crashed", "dev").await;
    assert!(crashed.register_at("dev/g/crashed", "127.0.6.8").await.is_success());
    drop(crashed);

    let client = auth.cluster.client(1);
    let headers = |name| [("accessToken", auth.token("dev")), ("Client-AppName", name)];
    client.get_with(&config_path("dev", "a"), &headers("script")).await.unwrap();
    let form = "namespaceId=dev&serviceName=g@@legacy&ip=127.0.6.9&port=80";
    client.post_form("/nacos/v1/ns/instance", &headers("legacy"), form).await.unwrap();
    let login = "/nacos/v1/auth/users/login?username=one&password=wrong";
    client.post_with(login, &[("User-Agent", "Go-http-client/1.1")]).await.unwrap();
    tasks
}

async fn get(auth: &AuthCluster, node: usize, token: &str, path: &str) -> Value {
    let headers = [("accessToken", token)];
    let response = auth.cluster.client(node).get_with(path, &headers).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_str(response.text()).unwrap()
}

/// Returns the rows by name, without the fields that depend on the time or on the kind of query.
async fn rows(auth: &AuthCluster, node: usize, token: &str, query: &str) -> Vec<Value> {
    let page = get(auth, node, token, &format!("/quorate/v1/clients?{query}")).await;
    let mut rows = page["clients"].as_array().unwrap().clone();
    for row in rows.iter_mut().filter_map(Value::as_object_mut) {
        row.retain(|field, _| !["lastSeenMs", "items", "processes"].contains(&field.as_str()));
    }
    rows.sort_by_key(|row| row["application"].to_string());
    rows
}

/// Waits until a query returns the clients with these names, with their rows in the complete list.
async fn expect_part(auth: &AuthCluster, node: usize, tokens: [&str; 2], query: &str, names: &str) {
    let [token, unlimited] = tokens;
    wait_until_eq((query, names.to_owned(), Vec::new()), async || {
        let all = rows(auth, node, unlimited, "").await;
        let mut part = rows(auth, node, token, query).await;
        let found: Vec<_> = part.iter().map(|it| it["application"].as_str().unwrap()).collect();
        let found = found.join(" ");
        part.retain(|row| !all.contains(row));
        (query, found, part)
    })
    .await;
}

async fn check_selections(auth: &AuthCluster, node: usize) {
    let admin = auth.token("nacos");
    let all = "caller crashed denied display forgot implicit legacy one orders script shop twin";
    for (query, names) in [
        ("", all),
        ("namespace=prod", "caller denied display forgot one orders"),
        ("namespace=dev", "crashed legacy one script shop"),
        ("namespace=dev-eu", "implicit one"),
        ("client=orders", "orders"),
        ("client=dev", "crashed denied legacy script shop"),
        ("client=one", "one"),
        ("client=127.0.6.5", "denied"),
        ("client=nobody", ""),
        ("application=DER", "orders"),
        ("user=de", "crashed denied legacy script shop"),
    ] {
        expect_part(auth, node, [admin; 2], query, names).await;
    }
    for row in rows(auth, node, admin, "").await {
        let query = format!("client={}", row["id"].as_str().unwrap());
        expect_part(auth, node, [admin; 2], &query, row["application"].as_str().unwrap()).await;
    }
    for (team, resource, names) in [
        ("first", "prod:*:*", "caller denied display orders"),
        ("second", "dev*:*:*", "crashed implicit legacy script shop"),
    ] {
        let limited = auth.add_user(team, resource, "r").await;
        // A permission in every namespace selects all clients, and this one shows no further item.
        let twin = format!("{team}-twin");
        let unlimited = auth.add_user(&twin, resource, "r").await;
        admin_ok(&auth.cluster, &["role", "grant", &twin, "*:none:config/none", "r"]).await;
        auth.wait_applied().await;
        for token in [&limited, &unlimited] {
            expect_part(auth, node, [token, &unlimited], "", names).await;
        }
    }
}

async fn client_problems(auth: &AuthCluster, query: &str) -> Vec<String> {
    let report = get(auth, 0, auth.token("nacos"), &format!("/quorate/v1/problems?{query}")).await;
    let all = report["problems"].as_array().unwrap().iter();
    let own = all.filter(|it| it["subject"]["type"] == "clients");
    let mut names: Vec<_> = own
        .map(|it| it["subject"]["examples"][0]["application"].as_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}

#[tokio::test]
async fn selected_clients_equal_their_rows_in_complete_list() {
    let mut auth = AuthCluster::start(3).await;
    let _clients = start_clients(&auth).await;
    check_selections(&auth, 0).await;

    let problems = client_problems(&auth, "namespace=prod").await;
    assert_eq!(problems, ["denied", "display", "forgot", "one"]);
    assert_eq!(client_problems(&auth, "namespace=dev").await, ["one"]);
    assert!(client_problems(&auth, "clients=false").await.is_empty());

    // Only the stopped node has known this client.
    auth.cluster.node(2).stop().await;
    let list = admin_ok(&auth.cluster, &["client", "list", "--app", "shop"]).await;
    assert_contains(&list, &["number of clients is unknown", "1 node did not respond"]);
    let error = admin_command(&auth.cluster, &["client", "show", "shop"]).await.expect_failure();
    assert_contains(&error, &["cannot show client", "1 node did not respond"]);
}

/// Waits until `/problems` has the client problems with these codes.
async fn expect_problems(auth: &AuthCluster, token: &str, query: &str, expected: &str) {
    wait_until_eq((query, expected.to_owned()), async || {
        let report = get(auth, 0, token, &format!("/quorate/v1/problems?{query}")).await;
        let all = report["problems"].as_array().unwrap().iter();
        let own = all.filter(|it| it["subject"]["type"] == "clients");
        let mut codes: Vec<_> = own.map(|it| it["code"].as_str().unwrap()).collect();
        codes.sort_unstable();
        (query, codes.join(" "))
    })
    .await;
}

#[tokio::test]
async fn problems_of_namespace_omit_those_in_other_namespaces() {
    let auth = AuthCluster::start(1).await;
    let admin = auth.token("nacos");
    let mut client = SdkConnection::open(&auth.cluster.nodes()[0], "127.0.6.1", "two", admin).await;
    assert!(client.register_at("prod/g/two", "127.0.6.1").await.is_success());
    client.subscribe("dev/g/nowhere").await;
    expect_problems(&auth, admin, "namespace=dev", "client_missing").await;
    expect_part(&auth, 0, [admin; 2], "namespace=prod", "two").await;
    expect_problems(&auth, admin, "namespace=prod", "").await;
}

#[tokio::test]
async fn selection_forgets_connection_whose_entry_is_reused() {
    let auth = AuthCluster::start(1).await;
    let admin = auth.token("nacos");
    let node = &auth.cluster.nodes()[0];
    for (address, name) in [("127.0.6.1", "first"), ("127.0.6.2", "second")] {
        let mut client = SdkConnection::open(node, address, name, admin).await;
        let query = format!("namespace={name}");
        assert!(client.register_at(&format!("{name}/g/app"), address).await.is_success());
        expect_part(&auth, 0, [admin; 2], &query, name).await;
        drop(client);
        // The record of the closed connection takes over, also for the address of its socket.
        for query in [query, format!("client={name}"), "address=127.0.0.1".to_owned()] {
            wait_until_eq(Some(Value::Bool(false)), async || {
                let all = rows(&auth, 0, admin, &query).await;
                let own = all.iter().find(|it| it["application"] == name);
                own.map(|it| it["isConnected"].clone())
            })
            .await;
        }
    }
    expect_part(&auth, 0, [admin; 2], "namespace=first", "first").await;
}

#[tokio::test]
async fn limited_user_sees_wrong_namespace_unless_it_may_be_foreign() {
    let auth = AuthCluster::start(1).await;
    admin_ok(&auth.cluster, &["namespace", "create", "prod", "--name", "Production"]).await;
    let admin = auth.token("nacos");
    let limited = auth.add_user("team", "prod:*:*", "r").await;
    let other_group = auth.add_user("narrow", "prod:other:*", "r").await;
    let node = &auth.cluster.nodes()[0];
    let mut provider = SdkConnection::open(node, "127.0.6.1", "provider", admin).await;
    assert!(provider.register_at("Production/g/orders", "127.0.6.1").await.is_success());
    let mut caller = SdkConnection::open(node, "127.0.6.2", "caller", admin).await;
    caller.subscribe("PROD/g/nowhere").await;
    let mut tasks = JoinSet::new();
    tasks.spawn(provider.stay_connected());
    tasks.spawn(caller.stay_connected());

    let both = "client_wrong_namespace client_wrong_namespace";
    expect_problems(&auth, admin, "namespace=prod", both).await;
    for query in ["", "namespace=prod"] {
        expect_problems(&auth, &limited, query, both).await;
    }
    expect_part(&auth, 0, [&*limited; 2], "", "caller provider").await;
    expect_part(&auth, 0, [&*other_group; 2], "", "").await;

    // A namespace with a config exists, even if it was not created.
    auth.expect_ok("POST", &format!("{}&content=1", config_path("Production", "a"))).await;
    expect_part(&auth, 0, [&*limited; 2], "", "caller").await;
    // The other client can now belong to a namespace that the user may not see.
    admin_ok(&auth.cluster, &["namespace", "create", "secret", "--name", "PROD"]).await;
    expect_part(&auth, 0, [&*limited; 2], "", "").await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn selections_work_in_both_directions_with_last_release() {
    let home = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare(3, &AuthCluster::options(&home, Options::default())).await;
    cluster.node(2).set_binary(&old_binary());
    cluster.start_all();
    cluster.wait_ready().await;
    let auth = AuthCluster::from_cluster(cluster, home).await;
    let _clients = start_clients(&auth).await;
    check_selections(&auth, 0).await;
    for (query, names) in [
        ("namespace=prod", "caller denied display forgot one orders"),
        ("client=orders", "orders"),
        ("client=127.0.6.7", "caller"),
    ] {
        expect_part(&auth, 2, [auth.token("nacos"); 2], query, names).await;
    }
}
