//! Commands that read content by key, and the validation of their writes.

use super::Cli;
use crate::harness::Cluster;

#[tokio::test]
async fn set_publishes_through_validation_and_policy() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let rules =
        r#"{"schemas": [{"dataId": "*.yml", "schema": {"properties": {"pool": {"maximum": 9}}}}]}"#;
    cli.publish("QUORATE/validation.json", rules).await;
    cli.fails("config set a.yml pool=2", "not found").await;
    cli.save("env=prod", "pool: 1 # size\n");
    let first = &cli.json("config set a.yml ~/env=prod").await["revision"];
    cli.ok("config set a.yml pool=2 db.url=x?a=b").await;
    assert_eq!(cli.ok("config get a.yml").await, "pool: 2 # size\ndb:\n  url: x?a=b\n");
    assert_eq!(cli.ok(&format!("config get a.yml --key pool --revision {first}")).await, "1\n");
    assert_eq!(cli.json("config get a.yml --key db").await["value"]["db.url"], "x?a=b");
    cli.fails("config get a.yml --key typo", "does not exist").await;
    cli.fails("config set a.yml pool=10", "/pool").await;
    cli.publish("QUORATE/policy.json", r#"{"rules": [{"approvals": 1}]}"#).await;
    cli.fails("config set a.yml pool=3", "this command with `--rollout").await;
    assert_eq!(cli.ok("config get a.yml --key pool").await, "2\n");
}

#[tokio::test]
async fn promotion_warns_about_default_and_writes_file() {
    let cluster = Cluster::start(1).await;
    let (cli, long) = (Cli::new(&cluster), "x".repeat(100));
    let target = format!("url: {long}/prod\n");
    cli.publish("a.yml", &format!("url: {long}/staging\npool: 1\n")).await;
    cli.publish("b.yml", &target).await;
    let default = cli.run("config promote a.yml b.yml --output-file ~/b.yml", "").await;
    Cli::check(&default, 0, "--key or --all");
    assert!(
        default.stdout.contains("x/staging") && default.stdout.contains("x/prod"),
        "{default:?}"
    );
    cli.fails(
        "config promote a.yml b.yml --key url --output-file ~/b.yml",
        "differs from the target",
    )
    .await;
    let chosen = cli.run("config promote a.yml b.yml --key pool --output-file -", "").await;
    assert_eq!([&*chosen.stdout, &chosen.stderr], [&format!("{target}pool: 1\n"), ""]);
    assert_eq!(std::fs::read_to_string(cli.home.path().join("b.yml")).unwrap(), chosen.stdout);
    assert_eq!(cli.ok("config get b.yml").await, target);
}

#[tokio::test]
async fn type_text_skips_strict_check_only_once() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("QUORATE/validation.json", r#"{"strict": true}"#).await;
    for (query, status) in
        [("", 400), ("type=yml", 400), ("type=text", 200), ("", 400), ("tenant=b", 200)]
    {
        let path = format!("/nacos/v1/cs/configs?dataId=a.yaml&group=G&content=%5B&{query}");
        assert_eq!(cluster.client(0).post_json(&path, "").await.unwrap().status, status, "{query}");
    }
    Cli::check(
        &cli.run("config publish G/a.yaml --type text", "[1").await,
        0,
        "skips the syntax check",
    );
    for line in
        ["publish", "publish --rollout=none", "gray start --tag t", "gray start --labels a=b"]
    {
        Cli::check(
            &cli.run(&format!("config {line} G/a.yaml"), "[2").await,
            1,
            "validation failed",
        );
    }
    Cli::check(&cli.run("config publish G/a.yaml", "country: NO").await, 0, "booleans");
    assert_eq!(cli.json("config get G/a.yaml").await["type"], "text");
    cli.ok("config rollback G/a.yaml").await;
}

#[tokio::test]
async fn rules_share_checks_of_patterns() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("orders/a.yaml", "a: 1").await;
    for (name, rules) in [
        ("validation", r#"{"schemas": [{"group": "@", "dataId": "*", "schema": true}]}"#),
        ("secrets", r#"{"configs": ["@/*"]}"#),
        ("policy", r#"{"rules": [{"group": "@", "freeze": true}]}"#),
    ] {
        let line = format!("config publish QUORATE/{name}.json");
        Cli::check(&cli.run(&line, &rules.replace('@', "orders ")).await, 1, "expected a name");
        Cli::check(
            &cli.run(&line, &rules.replace('@', "ORDERS")).await,
            0,
            "matches no existing config",
        );
        assert_eq!(cli.run(&line, &rules.replace('@', "orders")).await.stderr, "");
    }
}
