//! `--rollout`, `--at`, `--wait` and `quorate rollout`.

use std::path::Path;

use serde_json::{Value, json};

use super::fixture::{act, config, start_listeners, start_standalone, wait_for, wait_for_state};
use crate::harness::{Cluster, CommandOutput, Key, quorate};

/// Runs a command line in which `@` stands for `dir`.
async fn run(cluster: &Cluster, dir: &Path, line: &str) -> CommandOutput {
    let server = format!("--server=http://{}", cluster.client(0).address());
    let line = line.replace('@', dir.to_str().unwrap());
    quorate(&line.split(' ').chain([&*server]).collect::<Vec<_>>()).await
}

fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

#[tokio::test]
async fn cli_stages_follows_and_controls_rollouts() {
    let cluster = start_standalone("100ms").await;
    let (client, home) = (cluster.client(0), tempfile::tempdir().unwrap());
    let run = async |line: &str| run(&cluster, home.path(), line).await;
    let key = config(client, "app.yaml").await;
    let _listeners = start_listeners(&cluster, &[&key], 4).await;
    let steps = json!([{"count": 1, "bake": "1s"}, {"percent": 100, "bake": "1s"}]);
    std::fs::write(home.path().join("fast.json"), json!({"steps": steps}).to_string()).unwrap();
    std::fs::write(home.path().join("app.yaml"), "v2").unwrap();

    let publish = "config publish -g G app.yaml @/app.yaml";
    assert_contains(
        &run(&format!("{publish} --rollout --dry-run")).await.expect_success(),
        &["+v2"],
    );
    let error = run(&format!("{publish} --rollout slow")).await.expect_failure();
    assert_contains(&error, &["invalid strategy", "slow"]);
    assert_eq!(run(&format!("{publish} --at tomorrow")).await.code, Some(2));

    // The default strategy bakes for minutes, so abort it.
    let abort = async {
        wait_for(client, 1, |it| it["bakeEnds"].is_u64()).await;
        assert_contains(&run(publish).await.expect_failure(), &["quorate rollout abort 1"]);
        run("rollout abort 1 --note typo").await.expect_success()
    };
    let line = format!("{publish} --rollout --wait");
    let (waited, aborted) = tokio::join!(run(&line), abort);
    assert_contains(
        &aborted,
        &["rollout 1 rolled back: Aborted by a user: typo.", "restart: 127.0.1."],
    );
    assert_eq!(waited.code, Some(1));
    let plan = "created rollout 1 of public/G/app.yaml: 1 client for 5m, 25% for 5m, 100% for 5m";
    assert_contains(&waited.stdout, &[plan, "step 1/3, 1 client for 5m", &aborted]);

    let output = run(&format!("{publish} --rollout @/fast.json --wait")).await.expect_success();
    assert_contains(&output, &["step 2/2, 100% for 1s", "rollout 2 completed: Published at"]);
    assert!(!output.contains('\u{1b}'), "{output}");
    assert_eq!(client.read(&key).await.as_deref(), Some("v2"));
    assert_contains(
        &run("rollout show 2").await.expect_success(),
        &["update public/G/app.yaml", "-v1", "+v2"],
    );
    assert_contains(
        &run("config revert --rollout-id 2").await.expect_success(),
        &["rollout 2 reverted: "],
    );

    let applied = run("apply -g G -f @/app.yaml --rollout --json").await.expect_success();
    assert_eq!(serde_json::from_str::<Value>(&applied).unwrap()["id"], 3);
    wait_for_state(client, 3, "running").await;
    assert_contains(&run("rollout pause 3").await.expect_success(), &["paused"]);
    assert_eq!(run("rollout wait 3 --timeout 1s").await.code, Some(1));
    assert_contains(&run("rollout resume 3").await.expect_success(), &["running"]);
    assert_contains(&run("rollout approve 3").await.expect_failure(), &["enforce"]);
    run("rollout promote 3").await.expect_success();
    let waited = run("rollout wait 3 --json").await.expect_success();
    assert_eq!(serde_json::from_str::<Value>(&waited).unwrap()["state"], "completed");

    let at =
        chrono::DateTime::from_timestamp_millis((super::fixture::now_ms() + 600_000).cast_signed());
    let line = format!("config delete G/app.yaml --at {}", at.unwrap().to_rfc3339());
    assert_contains(&run(&line).await.expect_success(), &["pending: Scheduled for"]);
    let open = run("rollout ls --state open").await.expect_success();
    assert_eq!(
        open.lines().map(|it| it.split(' ').next().unwrap()).collect::<Vec<_>>(),
        ["ID", "4"]
    );
    act(client, 4, "abort").await;

    let create = "config publish G/new.yaml @/app.yaml --wait --rollout";
    assert_contains(&run(create).await.expect_success(), &["all clients at once"]);
    assert_eq!(client.read(&Key::new("new.yaml")).await.as_deref(), Some("v2"));
    let all = run("rollout ls --json").await.expect_success();
    assert_eq!(serde_json::from_str::<Vec<Value>>(&all).unwrap().len(), 5);
    assert_contains(&run("rollout wait 9").await.expect_failure(), &["rollout 9 not found"]);
}

#[tokio::test]
async fn probe_flag_adds_gate_to_standard_or_file_and_rejects_other_strategies() {
    let cluster = start_standalone("100ms").await;
    let client = cluster.client(0);
    let home = tempfile::tempdir().unwrap();
    let run = async |line: &str| run(&cluster, home.path(), line).await;
    let write = |name: &str, json: Value| {
        std::fs::write(home.path().join(name), json.to_string()).unwrap();
    };
    let key = config(client, "app.yaml").await;
    write("app.yaml", json!(2));
    let publish = "config publish -g G app.yaml @/app.yaml";
    let strategy_of = async |line: &str| {
        let output = run(&format!("{line} --json")).await;
        assert!(!output.stderr.contains("no effect"), "{}", output.stderr);
        let mut rollout: Value = serde_json::from_str(&output.expect_success()).unwrap();
        act(client, rollout["id"].as_u64().unwrap(), "abort").await;
        rollout["strategy"].take()
    };
    let probe = json!({"type": "probe", "path": "/health"});
    let clients = json!({"type": "clients", "maxLossPercent": 5});
    let steps = json!([{"percent": 100, "bake": "1h"}]);
    let custom = json!({"steps": steps, "gates": [clients], "onUnknown": "rollback"});

    let mut expected = strategy_of(&format!("{publish} --rollout")).await;
    expected["gates"] = json!([probe]);
    for line in [publish, &format!("{publish} --rollout standard"), "apply -g G -f @/app.yaml"] {
        assert_eq!(strategy_of(&format!("{line} --probe /health")).await, expected);
    }
    write("custom.json", custom.clone());
    let line = format!("{publish} --rollout @/custom.json --probe :8081/health");
    let with_port = json!({"type": "probe", "path": "/health", "port": 8081});
    let mut expected = strategy_of(&line).await;
    assert_eq!(expected["gates"], json!([clients, with_port]));
    for invalid in ["health", ":0/a", ":8081", "8081/a", "http://a/b", "/a --emergency x"] {
        assert_eq!(run(&format!("{publish} --probe {invalid}")).await.code, Some(2), "{invalid}");
    }
    let created = run("config create G/new.yaml @/app.yaml --probe /health --wait").await;
    assert_contains(&created.stderr, &["--probe has no effect"]);

    // The policy's own `standard` keeps its steps and gates.
    let rules = json!([{"dataId": "new.yaml", "strategy": "slow"}]);
    let strategies = json!({"standard": custom, "slow": custom});
    write("policy.json", json!({"rules": rules, "strategies": strategies}));
    run("config publish QUORATE/policy.json @/policy.json").await.expect_success();
    expected["gates"] = json!([clients, probe]);
    assert_eq!(strategy_of(&format!("{publish} --rollout --probe /health")).await, expected);

    let advice = format!(r#"policy.json, as in "strategies": {{"slow": {{"gates": [{probe}]}}}}"#);
    for (line, cause) in [
        (&*format!("{publish} --rollout none"), "has no steps"),
        (&*format!("{publish} --rollout slow"), &*advice),
        ("config publish G/new.yaml @/custom.json", &*advice),
    ] {
        assert_contains(&run(&format!("{line} --probe /health")).await.expect_failure(), &[cause]);
    }
    let dry_run = run("config publish G/new.yaml @/custom.json --dry-run --probe /health").await;
    assert!(!dry_run.success && dry_run.stdout.contains(&advice), "{dry_run:#?}");
    assert_eq!(client.read(&key).await.as_deref(), Some("v1"));
}
