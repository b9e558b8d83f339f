//! Commands that read content by key, and the validation of their writes.

use super::Cli;
use crate::harness::{Cluster, quorate_with};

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
    cli.fails("config set a.yml pool=3", "the command with --request-approval").await;
    assert_eq!(cli.ok("config get a.yml --key pool").await, "2\n");
}

#[tokio::test]
async fn set_quotes_values_that_yaml_would_respell() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let respelled = "0123456 NO True null 1.10 0.10 1.00 1e3 0x1F 1_000 12:30 +1 -0 .5";
    let kept = "0 -8 0.1 1.0 0.0001 true 7d 2024-01-01 10.0.0.1 [] x";
    let quoted = |(at, value)| format!("k{at}: \"{value}\"\n");
    let plain = |(at, value)| format!("k{at}: {value}\n");
    for (name, values) in [("respelled.yml", respelled), ("kept.yml", kept)] {
        let values = || values.split(' ').enumerate();
        let before: String = values().map(plain).collect();
        cli.publish(name, &before).await;
        let assignments: Vec<_> = values().map(|(at, value)| format!("k{at}={value}")).collect();
        let output = cli.ok(&format!("config set {name} {}", assignments.join(" "))).await;
        assert_eq!(output.contains("unchanged"), name == "kept.yml", "{output}");
        let expected = if name == "kept.yml" { before } else { values().map(quoted).collect() };
        assert_eq!(cli.ok(&format!("config get {name}")).await, expected);
    }
    cli.publish("a.yml", "a: 1\nl: [007]\n").await;
    cli.ok("config set a.yml a=0.10 l[0]=007 b=1e3 c=0.5").await;
    let expected = "a: \"0.10\"\nl: [\"007\"]\nb: \"1e3\"\nc: 0.5\n";
    assert_eq!(cli.ok("config get a.yml").await, expected);
    assert!(cli.ok("config set a.yml a=0.10 l[0]=007").await.contains("unchanged"));
}

#[tokio::test]
async fn set_ignores_spaces_around_equals_sign_and_names_edited_keys() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.properties", "host=a\nport=1\n").await;
    let args = ["config", "set", "a.properties", "host = b", "port=1", "prompt= >"];
    let output = quorate_with(&args, &cli.variables(), "").await.expect_success();
    assert!(output.starts_with("added prompt\nchanged host\nupdated "), "{output}");
    assert_eq!(cli.ok("config get a.properties").await, "host=b\nport=1\nprompt=\\ >\n");
    let output = cli.ok("config set a.properties port=2 --rollout none").await;
    assert!(output.contains("the rollout changes port\n"), "{output}");

    let args = ["service", "register", "db", "127.0.0.1:1", "--metadata", "zone = a"];
    quorate_with(&args, &cli.variables(), "").await.expect_success();
    assert!(cli.json("service get db").await.to_string().contains(r#"{"zone":"a"}"#));
}

#[tokio::test]
async fn set_quotes_values_that_other_parsers_reject() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let large = "123456789012345678901234";
    cli.publish("a.toml", "a = 5\nb = 5\nc = 5\nd = 5\n").await;
    cli.ok(&format!("config set a.toml a=12:30 b={large} c=12:30:00 d=-7")).await;
    let expected = format!("a = \"12:30\"\nb = \"{large}\"\nc = 12:30:00\nd = -7\n");
    assert_eq!(cli.ok("config get a.toml").await, expected);
    cli.publish("a.yml", "a: 1\n").await;
    cli.ok("config set a.yml a==").await;
    assert_eq!(cli.ok("config get a.yml").await, "a: \"=\"\n");
}

#[tokio::test]
async fn set_fails_if_another_document_overrides_key() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let condition = "spring.config.activate.on-profile";
    let content = format!(
        "a: 1\nl: [1, 2]\n---\n{condition}: default\na: 2\nb: 2\nl: [3]\n---\n{condition}: prod\nc: 3\n"
    );
    cli.publish("a.yml", &content).await;
    for (key, value) in [("a", 1), ("a", 5), ("b", 5), ("l[1]", 5)] {
        cli.fails(&format!("config set a.yml {key}={value}"), &format!("{key}@default")).await;
    }
    assert_eq!(cli.ok("config get a.yml").await, content);
    cli.ok("config set a.yml a@default=5 a@prod=6 c=7").await;
    for (key, value) in [("a", "5"), ("a@prod", "6"), ("a@test", "1"), ("c", "7"), ("c@prod", "3")]
    {
        assert_eq!(cli.json(&format!("config get a.yml --key {key}")).await["value"], value);
    }
}

#[tokio::test]
async fn get_and_set_accept_content_that_is_a_list() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    for (name, content) in [
        ("flow.json", "[\n  {\"resource\": \"/a\", \"count\": 5},\n  {\"count\": 1}\n]"),
        ("flow.yml", "- resource: /a # c\n  count: 5\n- count: 1\n"),
    ] {
        cli.publish(name, content).await;
        assert_eq!(cli.ok(&format!("config get {name} --key [0].count")).await, "5\n");
        assert_eq!(cli.ok(&format!("config get {name} --key [1]")).await, "[1].count = 1\n");
        cli.ok(&format!("config set {name} [0].count=20")).await;
        for key in ["[0].grade", "[2].count", "count"] {
            cli.fails(&format!("config set {name} {key}=1"), "config edit").await;
        }
        cli.fails(&format!("config set {name} [0]=1"), "[0].resource").await;
        let stored = cli.json(&format!("config get {name}")).await;
        assert_eq!(stored["content"], content.replace('5', "20"));
    }
    cli.publish("empty.json", "[]").await;
    cli.fails("config set empty.json a=1", "config edit").await;
    cli.fails("config promote flow.json empty.json --all", "by key").await;
}

#[tokio::test]
async fn promotion_needs_selection_and_writes_file() {
    let cluster = Cluster::start(1).await;
    let (cli, long) = (Cli::new(&cluster), "x".repeat(100));
    let target = format!("url: {long}/prod\n");
    cli.publish("a.yml", &format!("url: {long}/staging\npool: 1\n")).await;
    cli.publish("b.yml", &target).await;
    let default = cli.run("config promote a.yml b.yml --output-file ~/b.yml", "").await;
    for text in ["--key KEY, or pass --all", "x/staging", "x/prod"] {
        Cli::check(&default, 1, text);
    }
    assert!(!cli.home.path().join("b.yml").exists());
    cli.ok("config promote a.yml b.yml --key pool --output-file ~/b.yml").await;
    // Without a difference, there is nothing to select.
    cli.publish("same.yml", &target).await;
    assert!(cli.ok("config promote same.yml b.yml").await.contains("is unchanged"));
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
    cli.ok("config revert G/a.yaml").await;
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
