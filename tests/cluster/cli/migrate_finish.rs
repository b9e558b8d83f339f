//! `quorate migrate finish` succeeds only when no client uses Nacos.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use serde_json::json;

use super::migrate_fixture::{MigrationFixture, call, start_mock_server};
use crate::harness::{Client, GrpcClient, Key, quorate_with};

#[tokio::test]
#[ignore = "long-faults: Nacos lists listeners slowly"]
async fn finish_finds_last_listener_on_slow_server() {
    let mut migration = MigrationFixture::new().await;
    let old = migration.old.client(0);
    for name in (0..40).map(|number| format!("a{number}")).chain(["last".to_owned()]) {
        old.publish(&Key::new(name), "1").await.acknowledged();
    }
    migration.run("copy FROM").await.expect_success();
    let address = old.address();
    let answers_at = tokio::time::Instant::now() + Duration::from_secs(22);
    migration.from = start_mock_server(move |method, path| async move {
        if path.contains("/listener?") {
            // Delay the listener queries, because a real Nacos server takes minutes to respond to them
            // for thousands of configs.
            tokio::time::sleep_until(answers_at).await;
            if path.contains("dataId=last") {
                return (200, r#"{"code":0,"data":{"listenersStatus":{"127.0.0.9":""}}}"#.into());
            }
        }
        let answer = Client::new(address).call(&method, &path).await.unwrap();
        (answer.status, answer.body)
    })
    .await;
    let printed = migration.run("finish FROM").await;
    assert!(
        !printed.success && printed.stdout.contains("127.0.0.9 listens to"),
        "{}",
        printed.stdout
    );
}

#[tokio::test]
async fn finish_checks_connections_of_every_member() {
    let mut migration = MigrationFixture::new().await;
    let address = migration.old.client(0).address();
    let _reader = GrpcClient::set_up(migration.old.nodes()[0].grpc()).await.unwrap();
    let connected = "is connected (application test, SDK Test:v1";
    let printed = migration.run("finish FROM").await;
    assert!(!printed.success && printed.stdout.contains(connected), "{printed:?}");

    let failing = start_mock_server(|_, _| ready((500, Bytes::new()))).await.replace("http://", "");
    for (member, count, is_finished, expected) in [
        (address.to_string(), None, false, connected),
        (failing.clone(), Some("2"), false, "SDK connections to 127.0.0.1"),
        (failing.clone(), None, true, "not all clients were checked"),
        (failing, Some("0"), true, "you can shut down Nacos"),
    ] {
        let members = json!([{"address": "127.0.0.1:0", "sdkConCount": 0},
            {"address": member, "metric": {"sdkConCount": count}}]);
        migration.from = start_mock_server(move |method, path| {
            let data = match path.strip_prefix("/nacos/v3/admin/core/") {
                Some("cluster/node/list") => Some(members.clone()),
                Some("loader/cluster") => Some(json!({"detail": members})),
                Some("loader/current") => Some(json!({"1": {"metaInfo": {"clusterSource": true}}})),
                Some(_) | None => None,
            };
            async move {
                if let Some(data) = data {
                    return (200, Bytes::from(json!({"code": 0, "data": data}).to_string()));
                }
                let response = Client::new(address).call(&method, &path).await.unwrap();
                (response.status, response.body)
            }
        })
        .await;
        let printed = migration.run("finish FROM").await;
        assert_eq!(printed.success, is_finished, "{printed:?}");
        assert!(printed.stdout.contains(expected), "{expected}: {printed:?}");
        assert!(printed.stdout.contains("plain HTTP"), "{printed:?}");
    }
}

#[tokio::test]
async fn finish_names_user_that_was_not_copied() {
    let migration = MigrationFixture::new().await;
    let data = migration.old.nodes()[0].data_dir();
    let variables =
        [("QUORATE_SERVER", &*migration.from), ("QUORATE_DATA_DIR", data.to_str().unwrap())];
    quorate_with(&["user", "add", "late", "--password-stdin"], &variables, "late-password\n")
        .await
        .expect_success();
    for is_missing in [true, false] {
        let printed = migration.run("finish FROM").await.expect_success();
        assert_eq!(printed.contains("missing in Quorate: user late"), is_missing, "{printed}");
        assert_eq!(printed.contains("you can shut down Nacos"), !is_missing, "{printed}");
        migration.run("copy FROM").await.expect_success();
    }
}

#[tokio::test]
async fn provider_without_mirror_differs_only_for_consumers_on_nacos() {
    let migration = MigrationFixture::new().await;
    let mut provider = GrpcClient::set_up(migration.new.nodes()[0].grpc()).await.unwrap();
    let body = json!({"namespace": "public", "groupName": "G", "serviceName": "moved",
        "type": "registerInstance", "instance": {"ip": "127.0.0.1", "port": 1}});
    assert!(provider.request("InstanceRequest", &body).await.unwrap().is_success());
    let printed = migration.run("finish FROM").await.expect_success();
    assert!(printed.contains("public/G/moved: not mirrored to Nacos"), "{printed}");

    let service = "/nacos/v3/admin/ns/service?groupName=G&serviceName=moved&ephemeral=true";
    call(migration.old.client(0), "POST", service).await;
    let mut consumer = GrpcClient::set_up(migration.old.nodes()[0].grpc()).await.unwrap();
    let body =
        json!({"namespace": "public", "groupName": "G", "serviceName": "moved", "subscribe": true});
    assert!(consumer.request("SubscribeServiceRequest", &body).await.unwrap().is_success());
    let printed = migration.run("verify FROM").await;
    let expected = "public/G/moved (missing or disabled in Nacos: 127.0.0.1:1)";
    assert!(!printed.success && printed.stdout.contains(expected), "{printed:?}");
}

#[tokio::test]
async fn every_step_warns_only_about_nacos_after_3_1() {
    let mut migration = MigrationFixture::new().await;
    let address = migration.old.client(0).address();
    for (version, is_newer) in
        [("2.5.1", false), ("3.1.9", false), ("3.2.0-BETA", true), ("4.0.0", true)]
    {
        migration.from = start_mock_server(move |method, path| async move {
            if path.contains("/core/state") {
                return (200, json!({"code": 0, "data": {"version": version}}).to_string().into());
            }
            let response = Client::new(address).call(&method, &path).await.unwrap();
            (response.status, response.body)
        })
        .await;
        for step in ["plan", "verify", "finish"] {
            let text = migration.run(&format!("{step} FROM")).await.expect_success();
            assert_eq!(text.contains("skills, prompts"), is_newer, "{version} {step}: {text}");
            let is_safe = step == "finish" && !is_newer;
            assert_eq!(text.contains("you can shut down Nacos"), is_safe, "{version}: {text}");
        }
    }
}

#[tokio::test]
async fn finish_advises_shutdown_only_if_every_check_ran() {
    let mut migration = MigrationFixture::new().await;
    let address = migration.old.client(0).address();
    migration.old.client(0).publish(&Key::new("a"), "1").await.acknowledged();
    migration.run("copy FROM").await.expect_success();
    for (failing, warning) in [
        ("/auth/user/list", Some("cannot compare users")),
        ("/ns/client/list", Some("cannot search for instances")),
        ("/ops/switches", Some("cannot compare naming switches")),
        ("/core/state", Some("cannot read the Nacos version")),
        ("/history/list", Some("cannot search the history")),
        ("/no/route", None),
    ] {
        migration.from = start_mock_server(move |method, path| async move {
            if path.contains(failing) {
                return (500, "database error".into());
            }
            let response = Client::new(address).call(&method, &path).await.unwrap();
            (response.status, response.body)
        })
        .await;
        let text = migration.run("finish FROM").await.expect_success();
        assert!(warning.is_none_or(|warning| text.contains(warning)), "{failing}: {text}");
        assert_eq!(text.contains("you can shut down Nacos"), warning.is_none(), "{text}");
    }
}
