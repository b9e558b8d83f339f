//! The tokens that a removed or disabled user created for other accounts.

use serde_json::{Value, json};

use super::fixture::{AuthCluster, admin_command, admin_ok, config_path};
use crate::harness::{CommandOutput, GrpcClient, quorate_with};

/// Runs a command line with a credential, and without a default server.
async fn run(token: &str, line: &str) -> CommandOutput {
    let words: Vec<_> = line.split(' ').collect();
    let output = quorate_with(&words, &[("QUORATE_TOKEN", token)], "").await;
    assert!(output.success, "{line}: {output:?}");
    output
}

/// Runs a command line on the cluster, and returns the secret that it prints.
async fn generate(auth: &AuthCluster, token: &str, line: &str) -> String {
    let address = auth.cluster.client(0).address();
    run(token, &format!("{line} --server http://{address}")).await.stdout.trim().to_owned()
}

fn id(token: &str) -> &str {
    token.split('_').nth(1).unwrap()
}

/// Returns the commands in the warning about a token.
fn commands<'a>(warnings: &'a str, token: &str) -> Vec<&'a str> {
    let line = warnings.lines().find(|it| it.contains(id(token))).expect(warnings);
    line.split("`quorate ").skip(1).map(|it| it.split('`').next().unwrap()).collect()
}

async fn read_status(auth: &AuthCluster, token: &str, namespace: &str, data_id: &str) -> u16 {
    let path = config_path(namespace, data_id);
    auth.cluster.client(0).get_with(&path, &[("accessToken", token)]).await.unwrap().status
}

#[tokio::test]
async fn printed_commands_rotate_tokens_of_removed_user_without_outage() {
    let auth = AuthCluster::start(1).await;
    let nacos = auth.token("nacos");
    let server = format!("--server http://{}", auth.cluster.client(0).address());
    let ada = generate(&auth, nacos, "user add ada --admin --generate").await;
    admin_ok(&auth.cluster, &["role", "bind", "reader", "dev"]).await;
    let token = generate(&auth, &ada, "token add dev --role developer --expires 30d").await;
    let password = generate(&auth, &ada, "user password dev --generate").await;
    let own = generate(&auth, &ada, "token add ada").await;
    let unrelated = generate(&auth, nacos, "token add dev").await;
    let mut client = GrpcClient::set_up(auth.cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    assert!(client.request_as(&password, "ConfigQueryRequest", &key).await.unwrap().is_success());

    let disabled = run(nacos, &format!("user disable ada {server}")).await.stderr;
    assert_eq!(disabled.matches("which stays valid").count(), 2, "{disabled}");
    let enabled = run(nacos, &format!("user enable ada {server}")).await.stderr;
    assert!(!enabled.contains("stays valid"), "{enabled}");
    let warnings = run(nacos, &format!("user remove ada {server}")).await.stderr;
    for absent in [id(&own), id(&unrelated), "unknown creator"] {
        assert!(!warnings.contains(absent), "{warnings}");
    }

    let [add, revoke] = commands(&warnings, &token)[..] else { panic!("{warnings}") };
    assert!(add.contains("--expires 30d"), "{add}");
    let new_token = run(nacos, add).await.stdout.trim().to_owned();
    let [change] = commands(&warnings, &password)[..] else { panic!("{warnings}") };
    let new_password = run(nacos, change).await.stdout.trim().to_owned();
    for credential in [&token, &new_token, &password, &new_password] {
        assert_eq!(read_status(&auth, credential, "dev", "a").await, 200);
    }
    assert_eq!(read_status(&auth, &new_token, "prod", "app.yml").await, 403, "the same roles");
    run(nacos, revoke).await;
    assert_eq!(read_status(&auth, &token, "dev", "a").await, 403);
    assert!(client.request_as(&password, "ConfigQueryRequest", &key).await.unwrap().is_success());

    // The old password is in its overlap, and a new account with the same name did not create it.
    generate(&auth, nacos, "user add ada --admin --generate").await;
    let list = admin_ok(&auth.cluster, &["token", "list", "--creator", "ada"]).await;
    let [_, row] = list.lines().collect::<Vec<_>>()[..] else { panic!("{list}") };
    assert!(row.starts_with(id(&password)) && row.ends_with("ada (removed)"), "{list}");
    assert!(!row.contains("on password change"), "{list}");
    let again = run(nacos, &format!("user remove ada {server}")).await.stderr;
    assert!(!again.contains("stays valid"), "{again}");
}

#[tokio::test]
async fn printed_commands_end_credentials_of_an_administrator_at_once() {
    let auth = AuthCluster::start(1).await;
    let nacos = auth.token("nacos");
    let server = format!("--server http://{}", auth.cluster.client(0).address());
    let ada = generate(&auth, nacos, "user add ada --admin --generate").await;
    let replaced = generate(&auth, &ada, "user add root --admin --generate").await;
    let password = generate(&auth, &ada, "user password root --generate --overlap 1h").await;
    let token = generate(&auth, &ada, "token add root").await;
    admin_ok(&auth.cluster, &["role", "bind", "reader", "root"]).await;
    let limited = generate(&auth, &ada, "token add root --role reader").await;
    let minted = generate(&auth, &password, "token add nacos").await;

    let warnings = run(nacos, &format!("user remove ada {server}")).await.stderr;
    for credential in [&token, &replaced, &password] {
        let [end, check] = commands(&warnings, credential)[..] else { panic!("{warnings}") };
        assert_eq!(read_status(&auth, credential, "dev", "a").await, 200);
        run(nacos, end).await;
        assert_eq!(read_status(&auth, credential, "dev", "a").await, 403, "{end}");
        assert!(run(nacos, check).await.stdout.contains(id(&minted)), "{check}");
    }
    // A token that is limited to a role cannot create tokens, so it is rotated without an outage.
    assert!(commands(&warnings, &limited)[0].starts_with("token add"), "{warnings}");
    let words: Vec<_> = "token add root".split(' ').chain(server.split(' ')).collect();
    let denied = quorate_with(&words, &[("QUORATE_TOKEN", &limited)], "").await;
    assert!(denied.stderr.contains("permission denied"), "{denied:?}");

    for (creator, expected) in [("adda", "No such user exists"), ("dev", "The user exists")] {
        let note = run(nacos, &format!("token list --creator {creator} {server}")).await.stderr;
        assert!(note.contains("no token records") && note.contains(expected), "{note}");
    }
    assert_eq!(run(nacos, &format!("token list --creator ada {server}")).await.stderr, "");
}

#[tokio::test]
async fn removal_counts_tokens_with_unknown_creator() {
    let auth = AuthCluster::start(1).await;
    let cluster = &auth.cluster;
    admin_ok(cluster, &["token", "add", "dev"]).await;
    // Without access control, a request has no user.
    admin_ok(cluster, &["auth", "off"]).await;
    for user in ["dev", "dev", "one"] {
        generate(&auth, "", &format!("token add {user}")).await;
    }
    admin_ok(cluster, &["auth", "enforce", "--force"]).await;
    let list = admin_ok(cluster, &["token", "list", "--creator", "operator", "--json"]).await;
    let list: Value = serde_json::from_str(&list).unwrap();
    assert_eq!(list["tokens"].as_array().unwrap().len(), 1, "{list}");
    assert_eq!(list["tokens"][0]["isCreatorRemoved"], false);
    let warnings = admin_command(cluster, &["user", "remove", "one"]).await.stderr;
    assert!(warnings.contains("2 tokens have an unknown creator"), "{warnings}");
}
