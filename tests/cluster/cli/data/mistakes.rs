//! The mistakes in a plan that stop the CLI, and the similar changes that must not.

use super::Cli;
use crate::harness::{Cluster, Options};

async fn start() -> (Cluster, Cli) {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let cli = Cli::new(&cluster);
    (cluster, cli)
}

#[tokio::test]
async fn apply_names_every_file_with_a_mistake_and_writes_nothing() {
    let (_cluster, cli) = start().await;
    cli.save("tree/public/G/app.yaml", "a: 1\n");
    cli.ok("apply -f ~/tree").await;
    let files = [
        ("app.yaml", "a: [1\n", "invalid yaml"),
        ("b.properties", "<<<<<<< HEAD\nb=1\n=======\nb=2\n>>>>>>> main\n", "conflict markers"),
        (
            "c.yaml",
            "version https://git-lfs.github.com/spec/v1\noid sha256:4d\nsize 9\n",
            "Git LFS",
        ),
        ("d.txt", "token <quorate:masked>\n", "hidden secret"),
        ("e.yaml", "../../shared/e.yaml", "symbolic link"),
    ];
    for (name, content, _) in files {
        cli.save(&format!("tree/public/G/{name}"), content);
    }
    cli.save("tree/public/G/fine.yaml", "f: 1\n");
    for line in ["apply -f ~/tree", "apply -f ~/tree --dry-run", "config import ~/tree --overwrite"]
    {
        let output = cli.run(line, "").await;
        assert_eq!(output.code, Some(1), "{output:#?}");
        let text = output.stdout + &output.stderr;
        for (name, _, cause) in files {
            let is_named =
                |it: &str| it.contains(name) && it.contains(cause) && it.contains("--force");
            assert!(text.lines().any(is_named), "{line}: {name}: {text}");
        }
    }
    assert_eq!(cli.json("config list").await.as_array().unwrap().len(), 1);
    assert_eq!(cli.ok("config get G/app.yaml").await, "a: 1\n");

    cli.ok("apply -f ~/tree --force").await;
    assert_eq!(cli.ok("config get G/app.yaml").await, "a: [1\n");
    assert_eq!(cli.ok("apply -f ~/tree").await, "no changes\n");
    // Neither a change of the metadata nor an undo brings in the mistake.
    cli.publish("G/b.properties --description merged", files[1].1).await;
    cli.publish("G/app.yaml", "a: 2\n").await;
    cli.ok("config revert G/app.yaml").await;
    assert_eq!(cli.ok("config get G/app.yaml").await, "a: [1\n");
}

#[tokio::test]
async fn content_that_never_parsed_applies_and_accepts_edits() {
    let (_cluster, cli) = start().await;
    for version in 1..=2 {
        cli.save("tree/public/G/app.yaml", &format!("name: @project.name@\nv: {version}\n"));
        cli.save("tree/public/G/rules.json", &format!("// limits\n{{\"v\": {version}}}\n"));
        cli.save("tree/public/G/banner.txt", &format!("Welcome\n=======\nv{version}\n"));
        let output = cli.run("apply -f ~/tree", "").await;
        Cli::check(&output, 0, "warning: invalid yaml in public/G/app.yaml: line 1");
        assert!(output.stdout.contains("made 3 changes"), "{output:#?}");
    }
    for (name, broken) in [("app.yaml", "name: @project.name@\nv: [3\n"), ("rules.json", "// l\n{")]
    {
        Cli::check(&cli.run(&format!("config publish G/{name}"), broken).await, 1, "--force");
    }
    cli.publish("valid.yaml", "a: 1\n").await;
    cli.publish("valid.yaml --type text", "a: {{ template }\n").await;
}

#[tokio::test]
async fn name_that_means_another_namespace_is_refused_while_its_place_is_empty() {
    let (_cluster, cli) = start().await;
    cli.ok("namespace create prod --name Production").await;
    cli.save("db.yaml", "a: 1\n");
    cli.save("tree/Production/G/db.yaml", "a: 1\n");
    for (line, advice) in [
        ("config publish prod/db.yaml ~/db.yaml", "use the name prod/DEFAULT_GROUP/db.yaml"),
        ("config edit prod/db.yaml --yes", "use the name prod/DEFAULT_GROUP/db.yaml"),
        ("config publish -f ~/db.yaml -n Production", r#"display name: use the ID "prod""#),
        ("config publish -f ~/db.yaml -n PROD", r#"case-sensitive: use the ID "prod""#),
        ("apply -f ~/tree", r#"display name: use the ID "prod""#),
    ] {
        let output = cli.run(line, "").await;
        Cli::check(&output, 1, advice);
        assert!(!output.stderr.contains("warning"), "{output:#?}");
    }
    assert_eq!(cli.json("config list").await.as_array().unwrap().len(), 0);

    // A full name or -g states the group. Once the place has a config, every spelling works.
    for name in ["a.yaml -g prod -n other", "public/prod/a.yaml", "prod/b.yaml", "team/a.yaml"] {
        cli.publish(name, "a: 1\n").await;
    }
    cli.publish("a.yaml -n Production --force", "a: 1\n").await;
    cli.publish("b.yaml -n Production", "a: 1\n").await;
}

#[tokio::test]
async fn rules_that_match_configs_of_the_same_apply_get_no_warning() {
    let (_cluster, cli) = start().await;
    cli.save("tree/public/G/app.yaml", "a: 1\n");
    let rules = r#"{"schemas": [{"dataId": "app.yaml", "schema": {}}, {"dataId": "ap.yml", "schema": {}}]}"#;
    cli.save("tree/public/QUORATE/validation.json", rules);
    let output = cli.run("apply -f ~/tree", "").await;
    Cli::check(&output, 0, "schemas[1]");
    assert!(!output.stderr.contains("schemas[0]"), "{output:#?}");
}

#[tokio::test]
async fn misspelled_namespace_is_a_mistake_but_similar_one_is_not() {
    let (_cluster, cli) = start().await;
    for id in ["prod", "staging", "test2", "demo", "shop-eu"] {
        cli.ok(&format!("namespace create {id}")).await;
    }
    cli.save("a.yaml", "a: 1\n");
    cli.save("tree/stagging/G/a.yaml", "a: 1\n");
    cli.fails("config publish -f ~/a.yaml -n prdo", r#"misspelling: use the ID "prod""#).await;
    cli.fails("config publish -f ~/a.yaml -n shop_eu", r#"use the ID "shop-eu""#).await;
    cli.fails("apply -f ~/tree", r#"use the ID "staging""#).await;
    for (typo, id) in [("stagin", "staging"), ("prd", "prod"), ("prodd", "prod"), ("pro", "prod")] {
        for command in ["config publish -f ~/a.yaml", "service create orders"] {
            cli.fails(&format!("{command} -n {typo}"), &format!("use the ID {id:?}")).await;
        }
    }
    assert!(cli.json("config list").await.as_array().unwrap().is_empty());

    for id in ["test", "test3", "pre", "demob", "shop-us", "prdo --force"] {
        cli.ok(&format!("config publish -f ~/a.yaml -n {id}")).await;
    }
    for id in ["prod2", "prod-eu", "dev", "dev1", "ops", "qa", "qb", "stagin --force"] {
        cli.ok(&format!("config publish -f ~/a.yaml -n {id}")).await;
    }
    for command in ["config publish -f ~/a.yaml", "service create orders"] {
        cli.fails(&format!("{command} -n stagign"), r#"use the ID "staging""#).await;
    }
    cli.ok("config publish -f ~/a.yaml -n staging").await;
    let error = cli.run("config get a.yaml -n stagng", "").await.expect_failure();
    assert!(!error.contains("display name"), "{error}");
    // A namespace that has configurations or has been created is meant as it is.
    cli.ok("config publish b.yaml ~/a.yaml -n prdo").await;
    cli.ok("namespace create stagging").await;
    cli.ok("apply -f ~/tree").await;
}

#[tokio::test]
async fn policy_part_that_cannot_protect_is_a_mistake_when_it_is_added() {
    let (_cluster, cli) = start().await;
    let shadowed = r#"{"group": "*"}, {"group": "pay", "freeze": true}"#;
    let rules = |rules: &str| format!(r#"{{"rules": [{rules}]}}"#);
    let freeze = |year: u32| {
        format!(r#"{{"rules": [{{}}], "freezes": [{{"until": "{year}-01-01T00:00:00Z"}}]}}"#)
    };
    let publish = async |namespace: &str, policy: &str| {
        cli.run(&format!("config publish {namespace}/QUORATE/policy.json"), policy).await
    };
    Cli::check(&publish("a", &rules(shadowed)).await, 1, "rules[1] never applies");
    Cli::check(&publish("a", &freeze(2999)).await, 1, "the freezes have no effect");
    assert!(cli.json("config list").await.as_array().unwrap().is_empty());

    // Neither policy lacks a protection that it states.
    let redundant = r#"{"group": "*", "freeze": true}, {"group": "pay", "freeze": true}"#;
    Cli::check(&publish("b", &rules(redundant)).await, 0, "never applies");
    Cli::check(&publish("c", &freeze(2020)).await, 0, "have no effect");

    cli.publish("a/QUORATE/policy.json --force", &rules(shadowed)).await;
    let moved = rules(&format!(r#"{{"group": "flags"}}, {shadowed}"#));
    Cli::check(&publish("a", &moved).await, 0, "rules[2] never applies");
}

#[tokio::test]
async fn mistyped_placeholder_stops_policy_but_not_its_rollouts() {
    let (cluster, cli) = start().await;
    // A dry run sends no request to the endpoint.
    let url = format!("http://{}", cluster.client(0).address());
    cli.ok(&format!("endpoint set prom {url} --namespaces *")).await;
    let policy = r#"{"rules": [{"strategy": "watched"}], "strategies": {"watched": {"gates": [
        {"type": "prometheus", "endpoint": "prom", "query": "e{i=~'$cohort'}", "max": 1}]}}}"#;
    cli.publish("G/a.yaml", "a: 1\n").await;
    let typo = "gates[0].query: has $cohort, which matches no client";
    Cli::check(&cli.run("config publish QUORATE/policy.json", policy).await, 1, typo);
    cli.publish("QUORATE/policy.json --force", policy).await;
    Cli::check(&cli.run("config set G/a.yaml a=2 --rollout --dry-run", "").await, 0, typo);
    cli.publish("QUORATE/policy.json", &policy.replace("$cohort", "${cohort}:.*")).await;
}
