//! LDAP authentication against a real OpenLDAP server.

mod login_limit;
mod slapd;

use std::time::Duration;

use serde_json::{Value, json};
use tokio::process::Command;

use self::slapd::{SUFFIX, Slapd, fixture, group, run_cli, user};
use super::clients::run;
use super::harness::{Cluster, GrpcClient, READY_TIMEOUT, wait_until, within};

const ADA: &str = "uid=ada,ou=people";
const OPS: &str = "cn=ops,ou=groups";
/// Grants the group `ops` access to the namespace `dev`.
const OPS_MAPPING: &[(&str, &str)] = &[("dev", "groups=ops")];

/// Returns the entries of ada, who is in the group `ops`, and bob, who is not.
fn ada_and_bob() -> Vec<String> {
    vec![user("ada"), user("bob"), group(OPS, &[ADA])]
}

/// Returns the response to a login, or `None` if it is rejected. Retries while the node responds with 503.
async fn log_in(cluster: &Cluster, name: &str, password: &str) -> Option<Value> {
    let path = format!("/nacos/v1/auth/users/login?username={name}&password={password}");
    let response = wait_until("a login result", READY_TIMEOUT, async || {
        let response = cluster.client(0).call("POST", &path).await.unwrap();
        (response.status != 503).then_some(response)
    })
    .await;
    (response.status != 403).then(|| serde_json::from_str(response.text()).unwrap())
}

async fn token(cluster: &Cluster, name: &str) -> String {
    let response = log_in(cluster, name, "secret").await;
    let response = response.unwrap_or_else(|| panic!("{name} cannot log in"));
    response["accessToken"].as_str().unwrap().to_owned()
}

async fn can_read(cluster: &Cluster, token: &str, namespace: &str) -> bool {
    let path = format!("/nacos/v1/cs/configs?dataId=a&group=g&tenant={namespace}");
    let response = cluster.client(0).get_with(&path, &[("accessToken", token)]).await.unwrap();
    assert!([200, 403, 404].contains(&response.status), "{}", response.status);
    response.status != 403
}

async fn wait_for_access(cluster: &Cluster, token: &str, namespace: &str, expected: bool) {
    wait_until(&format!("access to {namespace} to be {expected}"), READY_TIMEOUT, async || {
        (can_read(cluster, token, namespace).await == expected).then_some(())
    })
    .await;
}

async fn wait_for_log(cluster: &Cluster, text: &str) {
    wait_until(text, READY_TIMEOUT, async || cluster.nodes()[0].log().contains(text).then_some(()))
        .await;
}

/// Subscribes to a service in `dev` over an existing connection.
async fn subscribe(client: &mut GrpcClient, token: &str) {
    let request =
        json!({"namespace": "dev", "groupName": "g", "serviceName": "s", "subscribe": true});
    let response = client.request_as(token, "SubscribeServiceRequest", &request).await.unwrap();
    assert!(response.is_success(), "{response:?}");
}

async fn subscriber(cluster: &Cluster, token: &str) -> GrpcClient {
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    subscribe(&mut client, token).await;
    client
}

/// Waits until the server closes the connection. Pushes are acknowledged meanwhile, so that a
/// missing acknowledgment cannot be the reason for the close.
async fn wait_for_close(mut client: GrpcClient, deadline: Duration) {
    within("the connection to close", deadline, async {
        while let Ok(Some(push)) = client.next().await {
            drop(client.acknowledge(&push).await);
        }
    })
    .await;
}

/// Checks 36 and 37 in tests/cluster/README.md.
#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn login_checks_password_and_applies_role_mappings() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    for url in [&slapd.secure, &slapd.plain] {
        let cluster = slapd.node(&[("--ldap-url", url)], OPS_MAPPING).await;
        let password_file = slapd.write("bob", "local");
        run_cli(&cluster, &["user", "add", "bob", "--password-file", &password_file]).await;
        let token = token(&cluster, "ada").await;
        let write = async |namespace: &str, headers: &[(&str, &str)]| {
            let path =
                format!("/nacos/v1/cs/configs?dataId=a&group=g&content=x&tenant={namespace}");
            cluster.client(0).call_with("POST", &path, headers).await.unwrap().status
        };
        assert_eq!(write("dev", &[("accessToken", &token)]).await, 200);
        assert_eq!(write("prod", &[("accessToken", &token)]).await, 403);
        assert_eq!(write("dev", &[("username", "ada"), ("password", "secret")]).await, 200);
        for (name, password) in [
            ("ada", "nacos"),
            ("ada", ""),
            ("ada", "%20"),
            ("a*", "secret"),
            ("ada)(uid=*", "secret"),
            ("nobody", "secret"),
            // bob is also a local user, who takes precedence, so the LDAP password is rejected.
            ("bob", "secret"),
        ] {
            assert_eq!(log_in(&cluster, name, password).await, None, "{name} {password}");
        }
        assert!(log_in(&cluster, "bob", "local").await.is_some());
        run_cli(&cluster, &["issuer", "remove", "dev"]).await;
        assert_eq!(write("dev", &[("accessToken", &token)]).await, 403);
    }
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn deleted_user_loses_access() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    let cluster = slapd.node(&[], OPS_MAPPING).await;
    let token = token(&cluster, "ada").await;
    assert!(can_read(&cluster, &token, "dev").await);
    slapd.delete(ADA).await;
    wait_for_access(&cluster, &token, "dev", false).await;
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn console_session_ends_when_user_is_deleted() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    let cluster = slapd.node(&[], OPS_MAPPING).await;
    let (client, path) = (cluster.client(0), "/quorate/v1/session");
    let origin = format!("http://{}", client.address());
    let login = json!({"username": "ada", "password": "secret"}).to_string();
    let headers = [("Quorate-Console", "prefix="), ("Origin", &*origin)];
    let response = wait_until("a login", READY_TIMEOUT, async || {
        client.post_form(path, &headers, &login).await.ok().filter(|it| it.status == 200)
    })
    .await;
    let session: Value = serde_json::from_str(response.text()).unwrap();
    let console = format!("prefix=&user={}", session["user"].as_str().unwrap().replace(' ', "+"));
    let (cookie, _) = response.header("set-cookie").unwrap().split_once(';').unwrap();
    let headers = [("Quorate-Console", &*console), ("Cookie", cookie)];
    let status = async || client.get_with("/quorate/v1/me", &headers).await.unwrap().status;
    assert_eq!(status().await, 200);
    slapd.delete(ADA).await;
    wait_until("the session to end", READY_TIMEOUT, async || (status().await == 403).then_some(()))
        .await;
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn locked_or_disabled_account_loses_tokens_connections_and_logins() {
    let now = run(Command::new("date").args(["-u", "+%Y%m%d%H%M%SZ"])).await.unwrap().stdout;
    let now = String::from_utf8(now).unwrap();
    // Each case is an account status attribute, its values that permit access, and a value that
    // denies access.
    let cases: [(&str, &[&str], &str); 9] = [
        ("pwdAccountLockedTime", &[], "000001010000Z"),
        ("pwdAccountLockedTime", &[], now.trim()),
        ("pwdEndTime", &["20990101000000Z"], "20010101000000Z"),
        ("userAccountControl", &["66048"], "66050"),
        ("msDS-User-Account-Control-Computed", &["0"], "16"),
        ("msDS-UserAccountDisabled", &["FALSE"], "TRUE"),
        ("accountExpires", &["9223372036854775807"], "132000000000000000"),
        ("nsAccountLock", &["false"], "true"),
        ("accountUnlockTime", &["20010101000000Z"], "20990101000000Z"),
    ];
    let entries = (0..cases.len()).map(|at| user(&format!("u{at}")));
    let entries: Vec<_> = entries.map(|it| it + "objectClass: extensibleObject\n").collect();
    let slapd = Slapd::start(&entries).await;
    let cluster = slapd.node(&[], &[("dev", "sub=u*")]).await;
    let mut sessions = Vec::new();
    for (at, (attribute, permitting, denying)) in cases.into_iter().enumerate() {
        let (name, dn) = (format!("u{at}"), format!("uid=u{at},ou=people"));
        slapd.replace(&dn, attribute, permitting).await;
        let token = token(&cluster, &name).await;
        let connection = subscriber(&cluster, &token).await;
        slapd.replace(&dn, attribute, &[denying]).await;
        sessions.push((name, dn, token, connection));
    }
    let mut tokens = Vec::new();
    for (name, dn, token, connection) in sessions {
        wait_for_access(&cluster, &token, "dev", false).await;
        wait_for_close(connection, READY_TIMEOUT).await;
        wait_until(&format!("{name}'s login to fail"), READY_TIMEOUT, async || {
            log_in(&cluster, &name, "secret").await.is_none().then_some(())
        })
        .await;
        tokens.push((dn, token));
    }
    for ((dn, _), (attribute, permitting, _)) in tokens.iter().zip(cases) {
        slapd.replace(dn, attribute, permitting).await;
    }
    for (_, token) in &tokens {
        wait_for_access(&cluster, token, "dev", true).await;
    }
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn login_succeeds_after_temporary_lockout_has_ended() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    slapd.replace(ADA, "pwdAccountLockedTime", &["20010101000000Z"]).await;
    let cluster = slapd.node(&[], OPS_MAPPING).await;
    let token = token(&cluster, "ada").await;
    assert!(can_read(&cluster, &token, "dev").await);
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn restarted_node_rechecks_token_on_first_use() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    let mut cluster = slapd.node(&[("--ldap-revalidate-interval", "24h")], OPS_MAPPING).await;
    let token = token(&cluster, "ada").await;
    cluster.node(0).stop().await;
    slapd.replace(ADA, "pwdAccountLockedTime", &["000001010000Z"]).await;
    cluster.node(0).start();
    cluster.wait_ready().await;
    wait_for_access(&cluster, &token, "dev", false).await;
    slapd.replace(ADA, "pwdAccountLockedTime", &[]).await;
    wait_for_access(&cluster, &token, "dev", true).await;
}

#[tokio::test]
#[ignore = "services: waits for a token to expire"]
async fn connection_closes_when_its_latest_token_expires() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    let mut cluster = slapd.node(&[], OPS_MAPPING).await;
    let long_lived = token(&cluster, "ada").await;
    cluster.node(0).stop().await;
    cluster.node(0).set_flag("--token-ttl", "60s");
    cluster.node(0).start();
    cluster.wait_ready().await;
    let mut refreshed = subscriber(&cluster, &token(&cluster, "ada").await).await;
    subscribe(&mut refreshed, &long_lived).await;
    let expiring = token(&cluster, "ada").await;
    let idle = subscriber(&cluster, &expiring).await;
    tokio::select! {
        () = wait_for_close(idle, READY_TIMEOUT * 3) => {}
        push = refreshed.next_push("NoSuchRequest") => panic!("closed despite a valid token: {push:?}"),
    }
    assert!(!can_read(&cluster, &expiring, "dev").await);
    subscribe(&mut refreshed, &long_lived).await;
}

/// Returns the entries of two groups named `ops`: ada is in the real one, eve in the other, and max in both.
fn groups_with_same_name() -> Vec<String> {
    let (eve, max) = ("uid=eve,ou=people", "uid=max,ou=people");
    vec![
        user("ada"),
        user("eve"),
        user("max"),
        group(OPS, &[ADA, max]),
        group("cn=ops,ou=projects", &[eve, max]),
        // This group's name is the real group's DN.
        group(r"cn=cn\=ops\,ou\=groups\,dc\=example\,dc\=org,ou=projects", &[eve]),
    ]
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn ambiguous_group_name_grants_no_role() {
    let slapd = Slapd::start(&groups_with_same_name()).await;
    let cluster = slapd.node(&[], OPS_MAPPING).await;
    assert_eq!(log_in(&cluster, "eve", "secret").await, None);
    wait_for_log(&cluster, "ambiguous LDAP group name").await;
    wait_for_log(&cluster, &format!("{OPS},{SUFFIX}")).await;
    assert!(can_read(&cluster, &token(&cluster, "max").await, "dev").await);
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn group_base_restricts_group_names() {
    let slapd = Slapd::start(&groups_with_same_name()).await;
    let base = format!("ou=groups,{SUFFIX}");
    let cluster = slapd.node(&[("--ldap-group-base", &base)], OPS_MAPPING).await;
    assert!(can_read(&cluster, &token(&cluster, "ada").await, "dev").await);
    assert_eq!(log_in(&cluster, "eve", "secret").await, None);
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn group_dn_matches_only_that_group() {
    let slapd = Slapd::start(&groups_with_same_name()).await;
    let mappings = [
        ("dev", "groups=CN=Ops, OU=Groups, DC=example, DC=org"),
        ("test", "groups=cn=ops,ou=groups,dc=example,dc=org"),
        ("play", "groups=cn=*,ou=projects,dc=example,dc=org"),
    ];
    let cluster = slapd.node(&[], &mappings).await;
    let (ada, eve) = (token(&cluster, "ada").await, token(&cluster, "eve").await);
    for (namespace, is_for_ada) in [("dev", true), ("test", true), ("play", false)] {
        assert_eq!(can_read(&cluster, &ada, namespace).await, is_for_ada, "{namespace}");
        assert_eq!(can_read(&cluster, &eve, namespace).await, !is_for_ada, "{namespace}");
    }
    slapd.delete(OPS).await;
    wait_for_access(&cluster, &ada, "dev", false).await;
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn nested_groups_resolve_to_configured_depth_despite_cycles() {
    let [g0, g1, g2, g3] = [0, 1, 2, 3].map(|level| format!("cn=g{level},ou=groups"));
    let posix = format!(
        "dn: cn=posix,ou=groups,{SUFFIX}\nobjectClass: posixGroup\ngidNumber: 7\nmemberUid: ada\n"
    );
    let entries = [
        user("ada"),
        group(&g0, &[ADA, &g1]),
        group(&g1, &[&g0, &g1]),
        group(&g2, &[&g1]),
        group(&g3, &[&g2]),
        posix,
    ];
    let slapd = Slapd::start(&entries).await;
    let mappings = [("own", "groups=posix"), ("two", "groups=g2"), ("three", "groups=g3")];
    for (depth, expected) in
        [(None, [true, false, false]), (Some("2"), [true, true, false]), (Some("16"), [true; 3])]
    {
        let flags = depth.map(|depth| ("--ldap-nested-group-depth", depth));
        let cluster = slapd.node(flags.as_slice(), &mappings).await;
        let token = token(&cluster, "ADA").await;
        for ((namespace, _), expected) in mappings.into_iter().zip(expected) {
            assert_eq!(
                can_read(&cluster, &token, namespace).await,
                expected,
                "{depth:?} {namespace}"
            );
        }
        if depth == Some("16") {
            slapd.delete(&g1).await;
            wait_for_access(&cluster, &token, "three", false).await;
        }
    }
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn truncated_search_does_not_hide_duplicate_group_name() {
    let mut entries = vec![user("eve")];
    for name in ["a", "b", "ops"] {
        entries.push(group(&format!("cn={name},ou=projects"), &["uid=eve,ou=people"]));
    }
    entries.push(group(OPS, &[ADA]));
    let slapd = Slapd::start_with(&entries, &fixture("server"), "sizelimit 3").await;
    let cluster = slapd.node(&[], &[("dev", "groups=ops"), ("own", "groups=a")]).await;
    let token = token(&cluster, "eve").await;
    assert!(can_read(&cluster, &token, "own").await);
    assert!(!can_read(&cluster, &token, "dev").await);
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn every_login_spelling_yields_same_user() {
    let twin = user("twin").replace("twin,ou=people", "twin,ou=projects").replace("twin@", "t2@");
    let entries = [user("ada") + "uid: a.lovelace\n", user("bob"), user("twin"), twin];
    let slapd = Slapd::start(&entries).await;
    let flags = [("--ldap-filter", "(|(mail={})(uid={}))")];
    let cluster = slapd.node(&flags, &[("dev", "sub=ada"), ("all", "sub=*")]).await;
    let password_file = slapd.write("bob", "local");
    run_cli(&cluster, &["user", "add", "bob", "--password-file", &password_file]).await;
    run_cli(&cluster, &["user", "disable", "bob"]).await;
    // Each login must fail. A disabled local user named bob blocks the LDAP user under every
    // spelling, and `t2@example.org` maps to the user name `twin`, which is ambiguous because two
    // LDAP entries have it.
    for login in ["bob@example.org", "bob", "BOB", "bob%20", "t2@example.org"] {
        assert_eq!(log_in(&cluster, login, "secret").await, None, "{login}");
    }
    for login in ["ada", "ADA", "Ada@example.org", "a.lovelace"] {
        assert!(can_read(&cluster, &token(&cluster, login).await, "dev").await, "{login}");
        assert_eq!(log_in(&cluster, login, "secret").await.unwrap()["username"], "ada");
    }
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn user_attribute_may_differ_from_login_attribute() {
    let slapd = Slapd::start(&ada_and_bob()).await;
    let flags = [("--ldap-filter", "(mail={})"), ("--ldap-user-attribute", "userid")];
    let cluster = slapd.node(&flags, &[("dev", "sub=ada"), ("test", "sub=bob")]).await;
    assert_eq!(log_in(&cluster, "ada", "secret").await, None);
    let ada = token(&cluster, "ada@example.org").await;
    let bob = token(&cluster, "bob@example.org").await;
    assert!(can_read(&cluster, &ada, "dev").await && can_read(&cluster, &bob, "test").await);
    // The node rechecks LDAP users in alphabetical order, so ada has passed a recheck by the time
    // bob loses access.
    slapd.delete("uid=bob,ou=people").await;
    wait_for_access(&cluster, &bob, "test", false).await;
    assert!(can_read(&cluster, &ada, "dev").await);
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn bind_password_is_reloaded_without_restart() {
    let slapd = Slapd::start(&[user("ada"), user("bob")]).await;
    let cluster = slapd.node(&[], &[("dev", "sub=*")]).await;
    slapd.replace("cn=reader", "userPassword", &["rotated"]).await;
    slapd.write("bind-password", "rotated\n");
    token(&cluster, "ada").await;
    slapd.write("bind-password", "");
    token(&cluster, "bob").await;
    wait_for_log(&cluster, "using the previous password").await;
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn start_tls_accepts_self_signed_certificate_from_ca_file() {
    let home = tempfile::tempdir().unwrap();
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]);
    openssl.args(["-addext", "subjectAltName=DNS:localhost", "-keyout", "self.key"]);
    run(openssl.args(["-out", "self.pem"]).current_dir(&home)).await.unwrap();
    let certificate = format!("{}/self", home.path().display());
    // This server rejects every request on a connection without TLS.
    let slapd = Slapd::start_with(&ada_and_bob(), &certificate, "security tls=1").await;
    // The node skips StartTLS only for loopback IP addresses and for "localhost" in lowercase, so
    // the uppercase name makes it use StartTLS.
    let url = slapd.plain.replace("127.0.0.1", "LOCALHOST");
    let ca_file = format!("{certificate}.pem");
    let flags = [("--ldap-url", url.as_str()), ("--issuer-ca-file", ca_file.as_str())];
    let cluster = slapd.node(&flags, OPS_MAPPING).await;
    assert!(can_read(&cluster, &token(&cluster, "ada").await, "dev").await);
}

#[tokio::test]
#[ignore = "clients: downloads OpenLDAP"]
async fn rejected_server_certificate_fails_login_and_is_explained() {
    let trusted = Slapd::start(&ada_and_bob()).await;
    let other = Slapd::start_with(&ada_and_bob(), &fixture("other"), "").await;
    for (slapd, url, reason) in [
        (&trusted, trusted.wrong_name.clone(), r#"not valid for host name "127.0.0.3""#),
        (&other, other.secure.clone(), "unknown CA"),
        (&other, other.plain.replace("127.0.0.1", "LOCALHOST"), "unknown CA"),
    ] {
        let cluster = slapd.node(&[("--ldap-url", &url)], OPS_MAPPING).await;
        assert_eq!(log_in(&cluster, "ada", "secret").await, None, "{url}");
        wait_for_log(&cluster, reason).await;
    }
}
