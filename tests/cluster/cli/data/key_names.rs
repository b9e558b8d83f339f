//! Every command reads a key as the application does, and reports what it did.

use super::Cli;
use crate::harness::Cluster;

const CONDITION: &str = "spring.config.activate.on-profile";

impl Cli {
    /// Returns the key, the change and the values in each row of a key's history, and the notes.
    async fn key_history(&self, name: &str, key: &str) -> (Vec<String>, String) {
        let output = self.run(&format!("config history {name} --key {key}"), "").await;
        assert!(output.success, "{output:#?}");
        let cells = |row: &str| Vec::from_iter(row.split_whitespace().skip(3)).join(" ");
        (output.stdout.lines().skip(1).map(cells).collect(), output.stderr)
    }
}

#[tokio::test]
async fn edit_between_yaml_brackets_stays_loadable() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.yml", "urls: [http://a/x, http://b/y]\n").await;
    cli.ok("config replace http://a/x http://a/x?ssl=true --yes").await;
    cli.ok("config set a.yml urls[1]=:y").await;
    assert_eq!(cli.ok("config get a.yml").await, "urls: [\"http://a/x?ssl=true\", \":y\"]\n");
    // A mistake elsewhere does not prevent an edit, and a promotion does not copy it.
    cli.publish("b.yml", "urls: [a?b, c]\n").await;
    cli.ok("config set b.yml urls[1]=d?e").await;
    assert_eq!(cli.ok("config get b.yml").await, "urls: [a?b, \"d?e\"]\n");
    cli.ok("config promote b.yml a.yml --all --yes").await;
    assert_eq!(cli.ok("config get a.yml").await, "urls: [\"a?b\", \"d?e\"]\n");
}

#[tokio::test]
async fn set_refuses_key_that_differs_in_case_or_separators() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let json = r#"{"Logging": {"LogLevel": {"Default": "Information"}}, "db": {"max-size": 5}}"#;
    for (name, content, key, existing) in [
        ("a.json", json, "Logging:LogLevel:Default", Some("Logging.LogLevel.Default")),
        ("b.json", json, "Logging.LogLevel.default", Some("Logging.LogLevel.Default")),
        ("c.json", json, "logging.Console", Some("Logging")),
        ("d.json", json, "db.maxSize", Some("db.max-size")),
        ("e.toml", "[db]\nmax_size = 5\n", "db.max-size", Some("db.max_size")),
        ("f.json", json, "Logging.LogLevel.System", None),
        ("g.json", r#"{"a": 1, "A": 1}"#, "a", None),
        ("h.json", json, "db.MAX_SIZE", Some("db.max-size")),
        ("i.json", r#"{"m": {"1.10": 1}}"#, r#"m."11.0""#, None),
        ("j.json", r#"{"ab": {"c": 1}}"#, "a.bc", None),
    ] {
        cli.publish(name, content).await;
        let set = format!("config set {name} {key}=7");
        let Some(existing) = existing else {
            let output = cli.run(&set, "").await;
            assert!(output.success && !output.stderr.contains("warning"), "{output:#?}");
            continue;
        };
        let cause = format!("differs from the existing {existing:?} only in");
        cli.fails(&set, &cause).await;
        let dry_run = cli.run(&format!("{set} --dry-run"), "").await;
        assert!(dry_run.code == Some(1) && dry_run.stdout.contains(&cause), "{dry_run:#?}");
        assert_eq!(cli.ok(&format!("config get {name}")).await, content);
        Cli::check(&cli.run(&format!("{set} --force"), "").await, 0, &cause);
    }
}

#[tokio::test]
async fn promote_refuses_key_that_differs_in_case_or_separators() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let cause = r#"differs from the existing "maxSize" only in"#;
    for (kind, source, target) in [
        ("json", r#"{"max_size": 2, "other": 3}"#, r#"{"maxSize": 1}"#),
        ("toml", "max_size = 2\nother = 3\n", "maxSize = 1\n"),
    ] {
        cli.publish(&format!("from.{kind}"), source).await;
        cli.publish(&format!("to.{kind}"), target).await;
        let promote = format!("config promote from.{kind} to.{kind} --yes");
        for selection in ["--key max_size", "--all", "--all --output-file -"] {
            cli.fails(&format!("{promote} {selection}"), cause).await;
        }
        assert_eq!(cli.ok(&format!("config get to.{kind}")).await, target);

        cli.ok(&format!("{promote} --key other")).await;
        // A promotion that removes the old spelling renames the key.
        cli.ok(&format!("{promote} --key max_size --key maxSize --dry-run")).await;
        Cli::check(&cli.run(&format!("{promote} --key max_size --force"), "").await, 0, cause);
    }
}

#[tokio::test]
async fn set_names_key_as_file_spells_it() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.properties", "service.vgroupMapping.order_tx=default\n").await;
    let command = "config set a.properties service.vgroupMapping.order-tx";
    let output = cli.ok(&format!("{command}=east")).await;
    assert!(output.starts_with("changed service.vgroupMapping.order_tx\n"), "{output}");
    Cli::check(&cli.run(&format!("{command}=west --json"), "").await, 0, "order_tx");
    let output = cli.ok("config set a.properties service.vgroup-mapping.pay=east").await;
    assert!(output.starts_with("added service.vgroupMapping.pay\n"), "{output}");
}

#[tokio::test]
async fn history_lists_items_of_content_that_is_a_list() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.json", r#"[{"count":10},{"count":1}]"#).await;
    cli.ok("config set a.json [0].count=20").await;
    cli.ok("config set a.json [1].count=2").await;
    let (rows, _) = cli.key_history("a.json", "[0].count").await;
    assert_eq!(rows, ["[0].count changed 20 10", "[0].count added 10 -"]);
    assert!(cli.ok("config history a.json").await.contains("[1].count"));
}

#[tokio::test]
async fn history_denies_change_only_if_every_version_was_compared() {
    const DENIAL: &str = "no retained change";
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.txt", "count=10").await;
    cli.publish("a.txt", "count=20").await;
    let (_, notes) = cli.key_history("a.txt", "count").await;
    assert!(notes.contains("has no keys") && !notes.contains(DENIAL), "{notes}");
    cli.publish("a.yml", "a: 1").await;
    assert!(cli.key_history("a.yml", "count").await.1.contains(DENIAL));
    Cli::check(&cli.run("config gray start a.yml --tag t", "count: 1").await, 0, "");
    let (_, notes) = cli.key_history("a.yml", "count").await;
    assert!(notes.contains("gray release") && !notes.contains(DENIAL), "{notes}");
}

#[tokio::test]
async fn history_prefers_full_path_to_ending() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.yml", "db: {url: a}\nmq: [{url: b}]\ncurl: c\n").await;
    let (rows, _) = cli.key_history("a.yml", "url").await;
    assert_eq!(rows, ["db.url added a -", "mq[0].url added b -"]);
    cli.ok("config set a.yml url=d db.url=e").await;
    assert_eq!(cli.key_history("a.yml", "url").await.0, ["url added d -"]);
    cli.publish("a.yml", "db: {url: e}\n").await;
    cli.publish("a.yml", "db: {url: f}\n").await;
    assert_eq!(cli.key_history("a.yml", "url").await.0, ["url removed - d", "url added d -"]);
}

#[tokio::test]
async fn commands_agree_on_profiles() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    for (name, condition) in [("a.yml", "dev | test"), ("b.yml", "dev,test")] {
        let text = |[default, dev, prod]: [u8; 3]| {
            format!(
                "db.pool: {default}\n---\n{CONDITION}: {condition}\ndb.pool: {dev}\n\
                 ---\n{CONDITION}: prod\ndb.pool: {prod}\n"
            )
        };
        for values in [[1, 2, 3], [1, 5, 3], [6, 5, 7]] {
            cli.publish(name, &text(values)).await;
        }
        assert_eq!(cli.ok(&format!("config get {name} --key db.pool@dev")).await, "5\n");
        let shared = format!("db.pool@{condition}");
        let (rows, _) = cli.key_history(name, "db.pool@dev").await;
        assert_eq!(rows, [format!("{shared} changed 5 2"), format!("{shared} added 2 -")]);
        let (rows, _) = cli.key_history(name, "db.pool@eu").await;
        assert_eq!(rows, ["db.pool changed 6 1", "db.pool added 1 -"]);
        // A write to one profile would change the other too.
        cli.fails(&format!("config set {name} db.pool@dev=8"), &format!("{shared:?}")).await;
        cli.fails("config replace 5 8 --key db.pool@dev --yes", &format!("{shared} has the")).await;
        cli.ok(&format!("config set {name} {}=8", shared.replace(' ', ""))).await;
        assert_eq!(cli.ok(&format!("config get {name}")).await, text([6, 8, 7]));
        let found = cli.ok("config search db.pool@dev").await;
        assert!(found.contains(&format!("{name}:4:")) && !found.contains(":7:"), "{found}");
    }
    assert!(!cli.ok("config search pool@example.com").await.contains("a.yml"));
}

#[tokio::test]
async fn search_finds_escaped_values_and_keys_with_any_character() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.properties", "a=1\ndb.url=jdbc\\:mysql\\://db1\\:3306/orders\n").await;
    cli.publish("b.yml", "cors:\n  mappings:\n    '[/**]':\n      allowed-origins: x\n").await;
    cli.publish("c.yml", "a: 'db1\\:3306'\n").await;
    let found = cli.json("config search db1:3306").await.to_string();
    assert!(found.contains(r#""match":"db1\\:3306""#) && !found.contains("c.yml"), "{found}");
    assert!(cli.ok("config search cors.mappings[/**].allowed-origins").await.contains("b.yml:4:"));
}

#[tokio::test]
async fn own_key_overrides_merged_one() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.yml", "base: &base\n  pool:\n    size: 1\ndb:\n  <<: *base\n  pool.size: 30\n")
        .await;
    assert_eq!(cli.ok("config get a.yml --key db.pool.size").await, "30\n");
    cli.ok("config set a.yml db.pool.size=40").await;
    assert_eq!(cli.key_history("a.yml", "db.pool.size").await.0[0], "db.pool.size changed 40 30");
}

#[tokio::test]
async fn names_in_brackets_are_literal() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    let text = "routes:\n  '[/Orders]': a\n  '[/orders]': b\ntenants:\n  '[t1]': x\n  '[t-1]': x\n";
    cli.publish("a.yml", text).await;
    assert_eq!(cli.ok("config get a.yml --key routes[/orders]").await, "b\n");
    cli.fails("config get a.yml --key routes[/ORDERS]", "did you mean").await;
    cli.fails("config replace x w --yes", "2 different keys").await;
    cli.fails("config replace x w --yes --dry-run", "2 different keys").await;
    cli.ok("config replace x w --key tenants[t1] --yes").await;
    assert_eq!(cli.ok("config get a.yml").await, text.replacen('x', "w", 1));
    cli.ok("config set a.yml tenants[T1]=z").await;
    let tenants = "tenants[T1] = z\ntenants.[t-1] = x\ntenants.[t1] = w\n";
    let read = cli.ok("config get a.yml --key tenants").await;
    assert!(tenants.lines().all(|it| read.contains(it)), "{read}");
    cli.fails("config set a.yml tenants.t-1=z", "did you mean").await;
}

#[tokio::test]
async fn spellings_of_one_map_entry_are_read_and_protected() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.yml", "m:\n  \"[k.x]\": v1\n  \"[t-1]\": v2\ncodes:\n  404: nf\n").await;
    assert_eq!(cli.ok("config get a.yml --key m.k.x").await, "v1\n");
    Cli::check(&cli.run("config get a.yml --key m[t_1]", "").await, 1, "does not exist");
    cli.ok("config replace nf zz --key codes[404] --yes").await;
    assert_eq!(cli.ok("config get a.yml --key codes.404").await, "zz\n");

    for (kind, source, target, key, expected) in [
        ("properties", "m[a.b]=new\nm[t-1]=1\n", "m.a.b=own\nm[t_1]=2\n", "m[t-1]", "m[t-1]"),
        (
            "json",
            r#"{"log": {"default": "new", "b": 1}}"#,
            r#"{"log": {"Default": "own"}}"#,
            "log.b",
            "\"b\"",
        ),
    ] {
        cli.publish(&format!("from.{kind}"), source).await;
        cli.publish(&format!("to.{kind}"), target).await;
        let promote = format!("config promote from.{kind} to.{kind} --yes");
        Cli::check(
            &cli.run(&format!("{promote} --all --dry-run --force"), "").await,
            0,
            "may override",
        );
        cli.ok(&format!("{promote} --key {key}")).await;
        let result = cli.ok(&format!("config get to.{kind}")).await;
        assert!(!result.contains("new") && result.contains(expected), "{result}");
    }
}

#[tokio::test]
async fn set_reports_overwritten_key_and_refuses_half_a_name() {
    let cluster = Cluster::start(1).await;
    let cli = Cli::new(&cluster);
    cli.publish("a.json", r#"{"t": {"[t-1]": "x"}}"#).await;
    let output = cli.ok(r#"config set a.json t."[t-1]"=y"#).await;
    assert!(output.starts_with("changed "), "{output}");
    cli.publish("a.properties", "q[a\\=b]=eq\n").await;
    Cli::check(&cli.run("config set a.properties q[a=b]=new", "").await, 1, "unclosed bracket");
}
