//! `--profile` and `--data-dir` never lose to a server that the command inherits.

use super::Cli;
use crate::auth::fixture::AuthCluster;
use crate::harness::{Cluster, Options, QUORATE, clear_quorate_env, quorate_with};

#[tokio::test]
async fn flag_never_loses_to_inherited_server() {
    let prod = Cluster::start_standalone(&Options::default()).await;
    let staging = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&prod);
    let other = Cli::new(&staging);
    cli.publish("a", "prod").await;
    other.publish("a", "staging").await;
    let prod_url = cli.server.as_str();
    let staging_url = other.server.as_str();
    let data_dir = staging.nodes()[0].data_dir().display().to_string();
    let profiles = format!(
        "[default]\nserver = '{prod_url}'\n[staging]\nserver = '{staging_url}'\n\
         [local]\ndata_dir = '{data_dir}'\n[plain]\nnamespace = 'public'\n\
         [list]\nserver = '{prod_url}/,{staging_url}'\n"
    );
    cli.save("quorate/profiles.toml", &profiles);
    let home = cli.home.path().to_str().unwrap();
    let run = async |line: &str, variables: &[(&str, &str)]| {
        let mut all = vec![("XDG_CONFIG_HOME", home)];
        all.extend(variables.iter().copied());
        quorate_with(&line.split(' ').collect::<Vec<_>>(), &all, "").await
    };

    let server = ("QUORATE_SERVER", prod_url);
    for (profile, target) in [("staging", staging_url), ("local", data_dir.as_str())] {
        let output = run(&format!("config delete a --profile {profile}"), &[server]).await;
        let expected = format!("selects {target}, but QUORATE_SERVER is {prod_url}");
        Cli::check(&output, 2, &expected);
        let output = run("config delete a", &[server, ("QUORATE_PROFILE", profile)]).await;
        Cli::check(&output, 2, &expected);
    }
    for (flags, variables, expected) in [
        (format!("--data-dir {data_dir}"), vec![server], "staging"),
        (format!("--data-dir {data_dir}"), vec![], "staging"),
        (format!("--data-dir {data_dir} --profile default"), vec![], "prod"),
        (format!("--data-dir {data_dir} --server {prod_url}"), vec![], "prod"),
        (format!("--profile staging --server {staging_url}"), vec![server], "staging"),
        ("--profile plain".to_owned(), vec![server], "prod"),
        ("--profile list".to_owned(), vec![server], "prod"),
        ("-n public".to_owned(), vec![server, ("QUORATE_PROFILE", "list")], "prod"),
        (format!("--server {prod_url}"), vec![server, ("QUORATE_PROFILE", "staging")], "prod"),
    ] {
        let output = run(&format!("config get a {flags}"), &variables).await;
        assert_eq!(output.expect_success(), expected, "{flags} {variables:?}");
    }

    // The printed undo must not name the inherited cluster.
    let delete = format!("config delete a --data-dir {data_dir}");
    let output = run(&delete, &[server, ("QUORATE_PROFILE", "list")]).await;
    let printed = output.stderr + &output.stdout;
    assert!(printed.contains("--data-dir"), "{printed}");
    assert!(!printed.contains("--server") && !printed.contains("--profile"), "{printed}");
    assert_eq!(cli.ok("config get a").await, "prod");
}

#[tokio::test]
async fn data_dir_of_stopped_node_selects_no_other_node() {
    let mut first = Cluster::start_standalone(&Options::default()).await;
    let second = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&second);
    cli.publish("a", "second").await;
    first.node(0).kill();
    let stopped = first.nodes()[0].data_dir();
    let running = second.nodes()[0].data_dir();
    // The second node now has the address that the first one recorded.
    std::fs::copy(running.join("ports.json"), stopped.join("ports.json")).unwrap();
    let stopped = stopped.to_str().unwrap();
    let running = running.to_str().unwrap();

    let expected = format!("the node in {stopped} is not running");
    for line in ["config delete a -y", "backup ~/backup", "health"] {
        cli.fails(&format!("{line} --data-dir {stopped}"), &expected).await;
    }
    let output = quorate_with(&["config", "get", "a"], &[("QUORATE_DATA_DIR", stopped)], "").await;
    Cli::check(&output, 1, &expected);

    cli.ok(&format!("health --data-dir {running}")).await;
    cli.ok(&format!("health --data-dir {stopped} --server {}", cli.server)).await;
    assert_eq!(cli.ok(&format!("config get a --data-dir {running}")).await, "second");
}

#[tokio::test]
async fn profile_token_is_sent_to_every_spelling_of_its_server() {
    let auth = AuthCluster::start(1).await;
    let mut cli = Cli::new(&auth.cluster);
    let url = cli.server.clone();
    let profile = format!("[a]\nserver = '{url}'\ntoken = '{}'\n", auth.token("dev"));
    cli.save("quorate/profiles.toml", &profile);
    for server in [format!("{url}/"), format!("{url}/nacos"), url.replace("http://", "")] {
        cli.server = server;
        assert_eq!(cli.json("whoami --profile a").await["user"], "dev", "{}", cli.server);
    }
    // The list also has a node that the profile does not name.
    cli.server = format!("{url},{url}/other");
    cli.fails("whoami --profile a", "authentication required").await;
}

#[tokio::test]
async fn profile_gets_default_operator_key_only_for_that_node() {
    let local = Cluster::start_standalone(&Options::default()).await;
    let other = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&local);
    let other_url = Cli::new(&other).server;
    let profiles = format!("[local]\nserver = '{}'\n[other]\nserver = '{other_url}'\n", cli.server);
    cli.save("quorate/profiles.toml", &profiles);
    let home = cli.home.path();
    std::os::unix::fs::symlink(local.nodes()[0].data_dir(), home.join("quorate-data")).unwrap();
    for (profile, has_key) in [("local", true), ("other", false)] {
        let mut command = tokio::process::Command::new(QUORATE);
        clear_quorate_env(command.as_std_mut());
        command.args(["whoami", "--profile", profile]);
        let output = command.current_dir(home).env("XDG_CONFIG_HOME", home).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert_eq!(stdout.contains("operator key"), has_key, "{stdout}");
    }
}

#[tokio::test]
async fn misspelled_variable_stops_command() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let cli = Cli::new(&cluster);
    let run = async |words: &[&str], name: &str, value: &str| {
        let mut variables = cli.variables();
        variables.push((name, value));
        quorate_with(words, &variables, "").await
    };
    for (name, intended) in [
        ("QUORATE_SERVR", "QUORATE_SERVER"),
        ("QUORATE_PROFLE", "QUORATE_PROFILE"),
        ("QUORATE_NAMESPCE", "QUORATE_NAMESPACE"),
    ] {
        let expected = format!("{name}: unknown variable; rename it to {intended},");
        Cli::check(&run(&["config", "list"], name, "x").await, 2, &expected);
    }
    for (name, value) in [
        ("QUORATE_SERVR", ""),
        ("QUORATE_SERVERS", cli.server.as_str()),
        ("QUORATE_SERVER_B", "x"),
        ("QUORATE_TOKEN2", "x"),
        ("QUORATE_TOKEN_TTL", "1h"),
        ("QUORATE_SEED", "1"),
        ("QUORATE_SERVICE_HOST", "127.0.0.1"),
    ] {
        run(&["config", "list"], name, value).await.expect_success();
    }
    run(&["health", "--server", &cli.server], "QUORATE_SERVR", "x").await.expect_success();
}
