//! The verdicts of `doctor` on services and failed starts.

use super::chat::{Bot, SLACK};
use super::operator::{Operator, assert_contains};
use super::team::{DevProcess, suggested};
use crate::harness::quorate_with;

const QUIET: &[&str] = &["No problems found"];

async fn provider(operator: &Operator, host: u8, service: &str) -> DevProcess {
    let mut process = DevProcess::start(operator, ([127, 0, 9, host], 80)).await;
    process.send("register", service).await;
    process
}

#[tokio::test]
async fn service_is_critical_only_while_callers_get_no_instance() {
    let operator = Operator::start().await;
    let mut web = provider(&operator, 1, "web").await;
    let drain = "/nacos/v1/ns/instance?namespaceId=dev&groupName=g&serviceName=web&ip=127.0.9.1&port=80&weight=0";
    assert_eq!(operator.auth.request_as("dev", "PUT", drain).await.0, 200);
    operator.expect("service events dev/g/web", &["operator change: dev"]).await;
    operator.as_dev("service create dev/g/ledger", "").await;
    // Dubbo switches to `register-mode=instance`, and its consumer keeps both subscriptions.
    let mut caller = DevProcess::start(&operator, ([127, 0, 9, 2], 80)).await;
    operator.as_dev("config publish dev/mapping/a.Api", "shop").await;
    web.send("register", "shop").await;
    web.send("register", "providers:a.Api::").await;
    caller.send("subscribe", "providers:a.Api::").await;
    web.send("deregister", "providers:a.Api::").await;
    drop(provider(&operator, 3, "crashed").await);
    operator
        .expect("doctor", &["WARNING   Service dev/g/crashed is down", "1 problem found"])
        .await;

    for service in ["web", "ledger"] {
        caller.send("subscribe", service).await;
    }
    let critical =
        ["CRITICAL  Service dev/g/web", "has weight 0", "CRITICAL  Service dev/g/ledger"];
    assert_contains(&operator.expect("doctor -n dev", &critical).await, &["3 problems found"]);
    let down = operator.ok("service list --down").await;
    assert!(down.contains("ledger") && !down.contains("shop"), "{down}");
    operator.ok("doctor -n prod").await;
    operator.ok("namespace create dev").await;
    operator.run("doctor -n DEV", "").await.expect_failure();
    assert_contains(
        &operator.run("doctor -n dve", "").await.expect_failure(),
        &["has not been created"],
    );
    operator.run_as("one", "doctor", "").await.expect_success();
    let server = format!("http://{}", operator.auth.cluster.client(0).address());
    let variables =
        [("QUORATE_NAMESPACE", "prod"), ("QUORATE_TOKEN", operator.auth.token("nacos"))];
    assert_contains(
        &quorate_with(&["doctor", "-s", &server], &variables, "").await.stdout,
        &critical,
    );

    for service in ["crashed", "ledger"] {
        operator.as_dev(&format!("service delete dev/g/{service}"), "").await;
    }
    operator.expect("doctor", &["1 problem found"]).await;
    web.send("deregister", "shop").await;
    operator.expect("doctor", &["CRITICAL  Service dev/g/providers:a.Api::"]).await;
    drop(caller);
    operator.expect("doctor", QUIET).await;
}

#[tokio::test]
async fn loss_of_most_instances_is_a_warning_and_a_scale_down_is_not() {
    let (operator, mut pods) = (Operator::start().await, Vec::new());
    operator.as_dev("config publish dev/g/web.yaml", "a: 1").await;
    for host in 1..=5 {
        let mut pod = provider(&operator, host, "web").await;
        pod.send("register", "scaled").await;
        pod.listen("web.yaml").await;
        pods.push(pod);
    }
    for pod in &mut pods[1..] {
        pod.send("deregister", "scaled").await;
    }
    operator.ok("doctor").await;
    operator.as_dev("config publish dev/g/web.yaml", "a: 2").await;
    for pod in &mut pods {
        pod.listen("web.yaml").await;
    }
    pods.truncate(1);
    let parts = [
        "WARNING   Service dev/g/web has lost",
        "4 of 5",
        "of dev/g/web.yaml",
        "config revert",
        "1 problem found",
    ];
    operator.expect("doctor", &parts).await;
    for host in 6..=7 {
        pods.push(provider(&operator, host, "web").await);
    }
    operator.expect("doctor", QUIET).await;
}

/// Runs processes that read a config and exit, one after another, each at a new address.
async fn read_and_exit(operator: &Operator, data_id: &str, hosts: std::ops::Range<u8>) {
    for host in hosts {
        DevProcess::start(operator, ([127, 0, 9, host], 80)).await.read(data_id).await;
        // A command gives the server time to notice the end.
        operator.ok("whoami").await;
    }
}

/// Starts a provider of `web`, and changes its config with these flags.
async fn change_config(operator: &Operator, flags: &str) -> DevProcess {
    operator.as_dev("config publish dev/g/web.yaml", "size: 1").await;
    let mut old = provider(operator, 1, "web").await;
    old.listen("web.yaml").await;
    operator.as_dev(&format!("config publish dev/g/web.yaml{flags}"), "size: ten").await;
    old.listen("web.yaml").await;
    old
}

#[tokio::test]
async fn failed_starts_point_to_a_publish_until_a_client_starts() {
    let operator = Operator::start().await;
    let _old = change_config(&operator, "").await;
    read_and_exit(&operator, "web.yaml", 2..6).await;
    let parts = ["4 starts failed", "quorate config revert --revision"];
    assert_contains(&operator.expect("doctor", &parts).await, &["[start_failing]", "127.0.9.5"]);
    operator.expect("service events dev/g/web", &parts).await;
    operator.run_as("one", "doctor", "").await.expect_success();
    operator.ok("doctor -n prod").await;

    operator.as_dev("config publish dev/g/web.yaml", "size: eleven").await;
    assert!(!operator.run("doctor", "").await.stdout.contains("start_failing"));
    read_and_exit(&operator, "web.yaml", 6..10).await;
    operator.expect("doctor", &parts).await;
    let mut new = DevProcess::start(&operator, ([127, 0, 9, 10], 80)).await;
    new.listen("web.yaml").await;
    new.send("register", "web").await;
    assert!(!operator.run("doctor", "").await.stdout.contains("start_failing"));
}

#[tokio::test]
async fn failed_starts_are_not_attributed_to_another_application_at_the_address() {
    let operator = Operator::start().await;
    let start = async |application: &str, port: u16| {
        let labels = serde_json::json!({"AppName": application});
        DevProcess::start_with_labels(&operator, ([127, 0, 9, 1], port).into(), labels).await
    };
    let mut old = Vec::new();
    // Neither application has the name of its service.
    for (application, service, port) in [("shop", "web", 80), ("billing", "invoices", 81)] {
        operator.as_dev(&format!("config publish dev/g/{service}.yaml"), "size: 1").await;
        let mut process = start(application, port).await;
        process.listen(&format!("{service}.yaml")).await;
        process.send("register", service).await;
        old.push(process);
    }
    operator.as_dev("config publish dev/g/web.yaml", "size: ten").await;
    for _ in 0..4 {
        start("shop", 80).await.read("web.yaml").await;
        // A command gives the server time to notice the end.
        operator.ok("whoami").await;
    }
    old.clear();

    operator.expect("service events dev/g/web", &["service down", "4 starts failed"]).await;
    let neighbor = operator.expect("service events dev/g/invoices", &["service down"]).await;
    assert!(!neighbor.contains("web.yaml"), "{neighbor}");
    let report = operator.expect("doctor", &["dev/g/web is down", "dev/g/invoices is down"]).await;
    for problem in report.split("\n\n").filter(|it| it.contains("[service_down]")) {
        assert_eq!(problem.contains("web.yaml"), problem.contains("dev/g/web is down"), "{report}");
    }
}

#[tokio::test]
async fn jobs_are_no_failed_starts() {
    let operator = Operator::start().await;
    let mut web = change_config(&operator, "").await;
    read_and_exit(&operator, "web.yaml", 2..3).await;
    operator.ok("doctor").await;
    operator.as_dev("config publish dev/g/shared.yaml", "a: 1").await;
    web.listen("shared.yaml").await;
    read_and_exit(&operator, "shared.yaml", 3..7).await;
    operator.as_dev("config publish dev/g/shared.yaml", "a: 2").await;
    web.listen("shared.yaml").await;
    read_and_exit(&operator, "shared.yaml", 7..11).await;
    operator.ok("doctor").await;
}

#[tokio::test]
#[ignore = "long-faults: waits for three announcements"]
async fn deregistered_service_is_down_if_starts_fail_before_or_after() {
    let check = async |fails_first: bool, has_caller: bool| {
        let operator = Operator::start().await;
        let bot = Bot::add(&operator, SLACK, "").await;
        let mut old = change_config(&operator, " --rollout none --wait").await;
        read_and_exit(&operator, "web.yaml", if fails_first { 2..5 } else { 0..0 }).await;
        old.send("deregister", "web").await;
        drop(old);
        let mut caller = DevProcess::start(&operator, ([127, 0, 9, 9], 80)).await;
        if has_caller {
            caller.send("subscribe", "web").await;
            bot.wait_for("Reason: deregistered\n").await;
        }
        drop(caller);
        read_and_exit(&operator, "web.yaml", if fails_first { 0..0 } else { 2..5 }).await;
        let text = operator.expect("doctor", &["dev/g/web is down", "0. 3 starts failed"]).await;
        let message =
            bot.wait_for("to undo, run: quorate config revert --rollout-id 1").await.event();
        assert_contains(
            &message.to_string(),
            &["dev/g/web.yaml", "quorate service events dev/g/web"],
        );
        operator.as_dev(suggested(&text, "config revert"), "").await;
        operator.expect("doctor", QUIET).await;
    };
    tokio::join!(check(true, false), check(false, false), check(false, true));
}

/// Waits until a process has read this content of `web.yaml`.
async fn receive(app: &mut DevProcess, content: &str) {
    let follow = async {
        while app.listen("web.yaml").await != content {
            app.client.next_push("ConfigChangeNotifyRequest").await.unwrap();
        }
    };
    let received = tokio::time::timeout(crate::harness::READY_TIMEOUT, follow).await;
    assert!(received.is_ok(), "the process did not receive {content:?}");
}

#[tokio::test]
async fn restored_content_is_not_blamed_for_outage() {
    for (change, undo) in [
        ("config publish dev/g/web.yaml --rollout standard", "rollout abort 1"),
        ("config gray start dev/g/web.yaml --ips 127.0.9.1", "config gray stop dev/g/web.yaml"),
    ] {
        let operator = Operator::start().await;
        operator.as_dev("config publish dev/g/web.yaml", "size: 1").await;
        let mut app = provider(&operator, 1, "web").await;
        app.listen("web.yaml").await;
        for (line, content) in [(change, "size: ten"), (undo, "size: 1")] {
            operator.as_dev(line, content).await;
            receive(&mut app, content).await;
        }
        drop(app);
        operator.expect("service events dev/g/web", &["web.yaml"]).await;
        let report = operator.expect("doctor", &["[service_down]"]).await;
        assert!(!report.contains("To undo the change"), "{report}");
    }
}

#[tokio::test]
async fn publish_after_rollback_is_still_blamed_for_outage() {
    let operator = Operator::start().await;
    operator.as_dev("config publish dev/g/web.yaml", "size: 1").await;
    let mut app = provider(&operator, 1, "web").await;
    app.listen("web.yaml").await;
    for (line, content) in [
        ("config publish dev/g/web.yaml --rollout standard", "size: 2"),
        ("rollout abort 1", "size: 1"),
        ("config publish dev/g/web.yaml", "size: ten"),
    ] {
        operator.as_dev(line, content).await;
        receive(&mut app, content).await;
    }
    drop(app);
    operator.expect("doctor", &["[service_down]", "To undo the change"]).await;
}
