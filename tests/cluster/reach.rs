//! Permissions and credentials grant only their stated scope, and expire on time.

use serde_json::{Value, json};

use crate::harness::{GrpcClient, READY, quorate_with, wait_until, within};
use crate::rights::{FORBIDDEN, Guarded, NOBODY, PASSWORD, config, log_in, operate, run};

/// Returns the `PUT` path that changes a user's password.
fn new_password(name: &str) -> String {
    format!("/nacos/v3/auth/user?username={name}&newPassword=other")
}

#[tokio::test]
async fn a_token_with_a_part_of_the_rights_is_not_its_user() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    let token = run(cluster, &["token", "add", "dev", "--role", "reader"]).await;
    let header = [("accessToken", token.trim())];
    let put = cluster.client(0).call_with("PUT", &new_password("dev"), &header).await.unwrap();
    assert!(put.status == 403 && put.text().contains(FORBIDDEN), "{put:?}");
    assert!(log_in(cluster.client(0), "dev", PASSWORD).await.is_some());
    // A token with all of the user's roles acts as the user.
    let token = run(cluster, &["token", "add", "dev"]).await;
    let header = [("accessToken", token.trim())];
    let put = cluster.client(0).call_with("PUT", &new_password("dev"), &header).await.unwrap();
    assert_eq!(put.status, 200, "{put:?}");
}

#[tokio::test]
async fn nobody_speaks_for_others_before_rights_count() {
    let guarded = Guarded::start(1).await;
    run(&guarded.cluster, &["auth", "observe"]).await;
    guarded.is_refused("dev", "PUT", &new_password("nacos"), FORBIDDEN).await;
    assert!(log_in(guarded.cluster.client(0), "nacos", PASSWORD).await.is_some());
}

/// Internal credential cache keys are not accepted as tokens.
#[tokio::test]
async fn what_is_remembered_is_not_what_was_sent() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    run(cluster, &["role", "grant", "anonymous", "dev:*:*", "r"]).await;
    let path = config("dev", "a");
    assert_eq!(
        guarded.ask("", "GET", &path).await.0,
        200,
        "this request caches the anonymous caller"
    );
    for token in ["anonymous", "%02anonymous", "dns", "%02dns"] {
        let path = format!("{path}&accessToken={token}");
        guarded.is_refused("", "GET", &path, "token invalid!").await;
    }
    let long = ".".repeat(20_000);
    let answer = cluster.client(0).get_with(&path, &[("accessToken", &long)]).await.unwrap();
    assert!(answer.status == 403 && answer.text().contains("token invalid!"), "{answer:?}");
}

#[tokio::test]
async fn another_password_ends_all_that_were_one() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    let works = async |password: &str| log_in(cluster.client(0), "dev", password).await.is_some();
    let first = run(cluster, &["user", "password", "dev", "--generate"]).await;
    let first = first.trim();
    assert_eq!([works(PASSWORD).await, works(first).await], [false, true]);
    let ci = run(cluster, &["token", "add", "dev", "--expires", "1h"]).await;
    let change = ["user", "password", "dev", "--generate"];
    let second = run(cluster, &[&change[..], &["--overlap", "1h"]].concat()).await;
    let second = second.trim();
    assert_eq!(
        [works(first).await, works(second).await],
        [true; 2],
        "both passwords are valid during the overlap"
    );
    run(cluster, &change).await;
    assert_eq!([works(first).await, works(second).await], [false; 2]);
    assert!(works(ci.trim()).await, "API tokens survive a password change");
}

/// The token must expire even though no write advances the replicated clock.
#[tokio::test]
async fn a_token_ends_by_itself() {
    let guarded = Guarded::start(1).await;
    let token = run(&guarded.cluster, &["token", "add", "dev", "--expires", "2s"]).await;
    let path = config("dev", "a");
    let status = async || {
        let header = [("accessToken", token.trim())];
        guarded.cluster.client(0).get_with(&path, &header).await.unwrap().status
    };
    assert_eq!(status().await, 200);
    wait_until("the token to expire", READY, async || (status().await == 403).then_some(())).await;
}

#[tokio::test]
async fn the_last_administrator_stays_and_is_not_made_anew() {
    let guarded = Guarded::start(1).await;
    let disabled = operate(&guarded.cluster, &["user", "disable", "nacos"]).await.refused();
    assert!(disabled.contains("cannot disable admin"), "{disabled}");
    run(&guarded.cluster, &["user", "disable", "dev"]).await;
    guarded.is_refused("dev", "GET", &config("dev", "a"), NOBODY).await;
}

/// A namespace's validation rules restrict what other users may publish there.
#[tokio::test]
async fn who_writes_does_not_make_the_rules() {
    let guarded = Guarded::start(1).await;
    let rules = "/nacos/v1/cs/configs?dataId=validation.json&group=QUORATE&tenant=dev&content={}";
    guarded.is_refused("dev", "POST", rules, FORBIDDEN).await;
    let checker = "/nacos/v1/ns/cluster?serviceName=s&namespaceId=dev&clusterName=DEFAULT&checkPort=1\
                   &useInstancePort4Check=true&healthChecker=";
    let http = format!("{checker}%7B%22type%22%3A%22HTTP%22%2C%22headers%22%3A%22a%3Ab%22%7D");
    guarded.is_refused("dev", "PUT", &http, FORBIDDEN).await;
    let capacity = "/nacos/v1/cs/capacity?tenant=prod";
    guarded.is_refused("dev", "GET", capacity, FORBIDDEN).await;
    guarded.is_refused("", "GET", "/nacos/v1/ns/operator/metrics?onlyStatus=false", NOBODY).await;
    run(&guarded.cluster, &["role", "grant", "developer", "dev:*:*", "rwa"]).await;
    assert_eq!(guarded.ask("dev", "POST", rules).await, (200, "true".to_owned()));
}

/// Write permission does not require read permission.
#[tokio::test]
async fn who_may_write_alone_removes_what_it_names() {
    let guarded = Guarded::start(1).await;
    let search = "/nacos/v3/admin/cs/config/list?pageNo=1&pageSize=9&namespaceId=dev&dataId=a";
    let (_, found) = guarded.ask("nacos", "GET", search).await;
    let found: Value = serde_json::from_str(&found).unwrap();
    let id = found["data"]["pageItems"][0]["id"].as_str().expect("a number").to_owned();
    run(&guarded.cluster, &["role", "revoke", "developer", "dev:*:*", "rw"]).await;
    run(&guarded.cluster, &["role", "grant", "developer", "dev:*:*", "w"]).await;
    let remove = format!("/nacos/v3/admin/cs/config/batch?namespaceId=dev&ids={id}");
    assert_eq!(guarded.ask("dev", "DELETE", &remove).await.0, 200);
    assert_eq!(guarded.ask("nacos", "GET", &config("dev", "a")).await.0, 404);
}

/// An operator who mistypes a name must not believe that access was revoked.
#[tokio::test]
async fn what_is_not_there_is_not_said_to_be_taken_away() {
    let guarded = Guarded::start(1).await;
    for words in [
        &["user", "remove", "nobody"][..],
        &["token", "revoke", "deadbeef0000"],
        &["issuer", "remove", "none"],
        &["role", "remove", "none"],
        &["role", "revoke", "developer", "none:*:*", "rw"],
    ] {
        let done = operate(&guarded.cluster, words).await;
        assert!(!done.success && done.err.contains(" not found"), "{words:?}: {done:?}");
    }
    run(&guarded.cluster, &["role", "revoke", "developer", "dev:*:*", "rw"]).await;
}

/// A client-supplied address is not trusted.
#[tokio::test]
async fn refusals_name_the_address_of_the_connection() {
    let guarded = Guarded::start(1).await;
    let forged = [("X-Forwarded-For", "203.0.113.9")];
    let path = config("dev", "a");
    let answer = guarded.cluster.client(0).get_with(&path, &forged).await.unwrap();
    assert_eq!(answer.status, 403);
    let refusals = run(&guarded.cluster, &["auth", "refusals"]).await;
    assert!(refusals.contains("127.") && !refusals.contains("203.0.113.9"), "{refusals}");
}

/// A service provider authenticates when it registers, and then sends only heartbeats.
#[tokio::test]
async fn who_registered_before_rights_counted_keeps_its_instances() {
    let guarded = Guarded::start(1).await;
    let cluster = &guarded.cluster;
    run(cluster, &["auth", "off"]).await;
    let refused = operate(cluster, &["auth", "enforce"]).await.refused();
    assert!(refused.contains("quorate auth observe"), "{refused}");
    let instance = json!({"namespace": "dev", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let token = guarded.token("dev");
    let register = async || {
        let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
        let told = client.ask_as(token, "InstanceRequest", &instance).await.unwrap();
        assert!(told.is_success(), "{:?}", told.body);
        client
    };
    let is_listed = async || {
        let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=dev";
        guarded.ask("nacos", "GET", list).await.1.contains("127.0.0.1")
    };
    let mut client = register().await;
    run(cluster, &["auth", "enforce", "--anyway"]).await;
    let over = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY, over).await;
    assert!(is_listed().await, "the instance must stay listed while the client reconnects");
    let _client = register().await;
    assert!(is_listed().await);
}

/// Simulates another machine, where the operator key is not available.
#[tokio::test]
async fn an_administrator_logs_in_on_the_command_line() {
    let guarded = Guarded::start(1).await;
    let server = format!("http://{}", guarded.cluster.client(0).address());
    let list = async |password: &str| {
        let words = ["user", "list", "--server", &server, "--username", "nacos"];
        quorate_with(&words, &[], &format!("{password}\n")).await
    };
    assert!(list(PASSWORD).await.done().contains("nacos"));
    let refused = list("wrong").await.refused();
    assert!(refused.contains("user \"nacos\": incorrect user name or password"), "{refused}");
}
