//! Real applications with Git as the source: `apply` and `config restore` keep what Dubbo publishes,
//! a policy admits it, and a Spring application gets a password that the tree never has.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::JVM_START_TIMEOUT;
use super::clients::{compile, dubbo_go, java, run};
use super::service_discovery_apps::POLICY;
use super::spring::SpringApp;
use crate::harness::{Client, Cluster, Key, QUORATE, clear_quorate_env, quorate, wait_until};

const GUIDE: &str = include_str!("../../docs/guides/gitops.md");

/// A program that runs one Dubbo provider or consumer.
enum DubboProgram {
    Java { class_path: String },
    Go { path: PathBuf },
}

impl DubboProgram {
    async fn java() -> Self {
        Self::Java { class_path: compile("dubbo", "dubbo", &[]).await }
    }

    async fn go() -> Self {
        Self::Go { path: dubbo_go().await }
    }
}

/// A node, and a directory for the tree and for the applications' files.
struct TreeFixture {
    cluster: Cluster,
    home: TempDir,
}

impl TreeFixture {
    async fn start() -> Self {
        let cluster = Cluster::start(1).await;
        cluster.wait_for_feature_level().await;
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        Self { cluster, home }
    }

    fn node(&self) -> &Client {
        self.cluster.client(0)
    }

    fn tree(&self) -> PathBuf {
        self.home.path().join("repository/configs")
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.tree().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Runs a command, in which `TREE` stands for the tree, and returns all that it prints.
    async fn cli(&self, line: &str) -> String {
        let tree = self.tree().display().to_string();
        let server = format!("--server=http://{}", self.node().address());
        let words = line.split(' ').map(|it| if it == "TREE" { &*tree } else { it });
        let output = quorate(&Vec::from_iter(words.chain([&*server]))).await;
        assert!(output.success, "{line}: {output:#?}");
        let printed = output.stderr + &output.stdout;
        println!("$ quorate {line}\n{printed}");
        printed
    }

    async fn get_json(&self, path: &str) -> Value {
        serde_json::from_slice(&self.node().get_path(path).await.unwrap().body).unwrap()
    }

    /// Starts a Dubbo provider or consumer without cached metadata, and waits for its success.
    async fn start_dubbo(&self, program: &DubboProgram, role: &str, metadata_type: &str) -> Child {
        let home = self.home.path().join(role);
        fs::create_dir(&home).unwrap();
        let server = self.node().address().to_string();
        let mut command;
        match program {
            DubboProgram::Java { class_path } => {
                command = java(class_path);
                command.args(["pair.Single", role, metadata_type, &server]);
            }
            DubboProgram::Go { path } => {
                command = Command::new(path);
                command.args(["-role", role, "-metadata", metadata_type, "-server", &server]);
            }
        }
        command.current_dir(home).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.kill_on_drop(true).spawn().expect("the program starts");
        let mut lines = BufReader::new(process.stdout.as_mut().expect("piped")).lines();
        let line = tokio::time::timeout(2 * JVM_START_TIMEOUT, lines.next_line()).await;
        let line = line.expect("a line in time").unwrap().unwrap_or_default();
        assert!(line.starts_with("ok   "), "{role}: {line}");
        process
    }

    /// Waits until a new consumer could find the provider.
    async fn wait_for_dubbo_provider(&self, program: &DubboProgram, metadata_type: &str) {
        wait_until("the provider's instance and metadata", JVM_START_TIMEOUT, async || {
            let list = self.get_json("/nacos/v1/ns/instance/list?serviceName=provider").await;
            let instance = list["hosts"].get(0)?;
            assert_eq!(instance["ip"], "127.0.0.1");
            let metadata = &instance["metadata"];
            assert_eq!(metadata["dubbo.metadata.storage-type"], metadata_type, "{metadata}");
            let revision = metadata["dubbo.metadata.revision"].as_str()?;
            let configs = self.get_json("/quorate/v1/configs").await.to_string();
            let has_group = |group: &str| configs.contains(&format!(r#""group":"{group}""#));
            let has_metadata = metadata_type == "local" || has_group(revision);
            let has_definition = matches!(program, DubboProgram::Go { .. }) || has_group("dubbo");
            (has_group("mapping") && has_definition && has_metadata).then_some(())
        })
        .await;
    }

    /// Exports the namespace, and gives each of Dubbo's files the content of a former deployment.
    async fn export_outdated_dubbo_files(&self) {
        let exported = self.cli("config export TREE -n public").await;
        assert!(!exported.contains("secrets"), "{exported}");
        let paths = |it: PathBuf| fs::read_dir(it).unwrap().map(|entry| entry.unwrap().path());
        for group in paths(self.tree().join("public")).filter(|it| !it.ends_with("DEFAULT_GROUP")) {
            let content = if group.ends_with("mapping") { "former-provider" } else { "{}" };
            paths(group).for_each(|file| fs::write(file, content).unwrap());
        }
    }

    async fn git(&self, line: &str) -> String {
        let mut git = Command::new("git");
        git.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(self.tree().join(".."));
        git.args(["-c", "user.name=ci", "-c", "user.email=ci@example.com"]).args(line.split(' '));
        String::from_utf8(run(&mut git).await.unwrap().stdout).unwrap()
    }

    async fn commit(&self) {
        self.git("add --all").await;
        self.git("commit --allow-empty --message=change").await;
    }

    /// Runs the job `apply` of the GitOps guide in a fresh checkout.
    async fn run_job(&self) {
        let (_, script) = GUIDE.split_once("- run: |\n").unwrap();
        let (script, _) = script.split_once("\n  drift:").unwrap();
        let checkout = tempfile::tempdir().unwrap();
        let mut job = Command::new("bash");
        clear_quorate_env(job.as_std_mut());
        let prelude = r#"quorate() { "$BINARY" "$@"; }; git clone "$ORIGIN" ."#;
        job.args(["-ec", &format!("{prelude}\n{script}")]).current_dir(&checkout);
        job.env("BINARY", QUORATE).env("ORIGIN", self.tree().join(".."));
        job.env("GIT_CONFIG_GLOBAL", "/dev/null").env("XDG_CONFIG_HOME", self.home.path());
        job.env("QUORATE_SERVER", format!("http://{}", self.node().address()));
        run(job.env("NAMESPACE", "public").env("GROUP", "DEFAULT_GROUP")).await.unwrap();
    }
}

fn key(data_id: &str) -> Key {
    Key { data_id: data_id.to_owned(), group: "DEFAULT_GROUP".to_owned() }
}

/// A command that deletes what its source lacks.
#[derive(Clone, Copy)]
enum Pruning {
    TreeWithoutDubboFiles,
    TreeWithOutdatedDubboFiles,
    Restore,
}

/// Prunes while a provider with `register-mode=instance` runs, and then starts a consumer.
async fn check_new_consumer_after(program: &DubboProgram, pruning: Pruning) {
    for metadata_type in ["local", "remote"] {
        let fixture = TreeFixture::start().await;
        let node = fixture.node();
        let before_provider = node.publish(&key("app.yaml"), "a: 1\n").await.acknowledged();
        let _provider = fixture.start_dubbo(program, "provider", metadata_type).await;
        fixture.wait_for_dubbo_provider(program, metadata_type).await;

        let apply = "apply -f TREE -n public --prune --force";
        let restore = format!("config restore -n public --to {before_provider} --prune --yes");
        match pruning {
            Pruning::TreeWithoutDubboFiles => {
                fixture.write("public/DEFAULT_GROUP/app.yaml", "a: 1\n")
            }
            Pruning::TreeWithOutdatedDubboFiles => fixture.export_outdated_dubbo_files().await,
            Pruning::Restore => {}
        }
        node.publish(&key("unused.yaml"), "a: 1\n").await.acknowledged();
        fixture.cli(if matches!(pruning, Pruning::Restore) { &restore } else { apply }).await;
        assert_eq!(node.read(&key("unused.yaml")).await, None);
        fixture.start_dubbo(program, "consumer", metadata_type).await;
    }
}

/// Starts a provider and then a consumer, under the guide's policy and under a generated freeze.
async fn check_start_under_policy(program: &DubboProgram) {
    let freeze = "namespace freeze public --for 1d";
    for protect in ["apply -f TREE", freeze] {
        let fixture = TreeFixture::start().await;
        fixture.write("public/QUORATE/policy.json", POLICY);
        fixture.cli(protect).await;
        let blocked = fixture.node().try_publish(&key("app.yaml"), "a: 1\n").await.unwrap();
        assert_eq!(blocked.status, 409);
        let _provider = fixture.start_dubbo(program, "provider", "remote").await;
        fixture.wait_for_dubbo_provider(program, "remote").await;
        fixture.start_dubbo(program, "consumer", "remote").await;
    }
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn dubbo_consumer_starts_after_prune() {
    check_new_consumer_after(&DubboProgram::java().await, Pruning::TreeWithoutDubboFiles).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn dubbo_consumer_starts_after_outdated_tree() {
    check_new_consumer_after(&DubboProgram::java().await, Pruning::TreeWithOutdatedDubboFiles)
        .await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn dubbo_consumer_starts_after_restore() {
    check_new_consumer_after(&DubboProgram::java().await, Pruning::Restore).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn dubbo_provider_and_consumer_start_under_policy_and_freeze() {
    check_start_under_policy(&DubboProgram::java().await).await;
}

#[tokio::test]
#[ignore = "applications: builds a Go application"]
async fn dubbo_go_consumer_starts_after_prune() {
    check_new_consumer_after(&DubboProgram::go().await, Pruning::TreeWithoutDubboFiles).await;
}

#[tokio::test]
#[ignore = "applications: builds a Go application"]
async fn dubbo_go_consumer_starts_after_outdated_tree() {
    check_new_consumer_after(&DubboProgram::go().await, Pruning::TreeWithOutdatedDubboFiles).await;
}

#[tokio::test]
#[ignore = "applications: builds a Go application"]
async fn dubbo_go_consumer_starts_after_restore() {
    check_new_consumer_after(&DubboProgram::go().await, Pruning::Restore).await;
}

#[tokio::test]
#[ignore = "applications: builds a Go application"]
async fn dubbo_go_provider_and_consumer_start_under_policy_and_freeze() {
    check_start_under_policy(&DubboProgram::go().await).await;
}

/// Follows "Keep passwords out of Git" in docs/guides/gitops.md. The application's greeting is a
/// JDBC URL with the password, followed by `limits.max`.
#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_application_keeps_replaced_password_after_unrelated_apply() {
    const URL: &str = "jdbc:mysql://db/orders?password=";
    let class_path = compile("spring", "spring", &[]).await;
    let fixture = TreeFixture::start().await;
    let node = fixture.node();
    let app_yaml = |max: u32| format!("greeting: {URL}${{db.password}}\nlimits:\n  max: {max}\n");
    node.publish(&key("secrets.yaml"), "db.password: Zx9marker1\n").await.acknowledged();
    node.publish(&key("app.yaml"), &app_yaml(3)).await.acknowledged();
    fixture.write("about.toml", "[unmanaged]\npatterns = [\"*/*/secrets.yaml\"]\n");
    let exported = fixture.cli("config export TREE -n public").await;
    assert!(!exported.contains("warning"), "{exported}");
    fixture.git("init --initial-branch=main").await;
    fixture.write("public/DEFAULT_GROUP/unused.yaml", "a: 1\n");
    fixture.commit().await;
    fixture.run_job().await;

    let server = node.address();
    let properties = format!(
        "spring.application.name=orders\n\
         spring.cloud.nacos.config.server-addr={server}\n\
         spring.cloud.nacos.discovery.server-addr={server}\n\
         spring.config.import=nacos:secrets.yaml,nacos:app.yaml\n"
    );
    let launch = || {
        SpringApp::launch(&class_path, Ipv4Addr::LOCALHOST, "application.properties", &properties)
    };
    let app = launch().await;
    app.wait_for_greeting(&format!("{URL}Zx9marker1 3")).await;
    wait_until("the listener of the secrets", JVM_START_TIMEOUT, async || {
        let path = "/quorate/v1/configs/clients?group=DEFAULT_GROUP&dataId=secrets.yaml";
        (fixture.get_json(path).await["current"] == 1).then_some(())
    })
    .await;

    fixture.cli("config replace Zx9marker1 Zx9marker2 -n public").await;
    app.wait_for_greeting(&format!("{URL}Zx9marker2 3")).await;

    assert!(node.read(&key("unused.yaml")).await.is_some());
    fs::remove_file(fixture.tree().join("public/DEFAULT_GROUP/unused.yaml")).unwrap();
    fixture.write("public/DEFAULT_GROUP/app.yaml", &app_yaml(4));
    fixture.commit().await;
    fixture.run_job().await;
    assert_eq!(node.read(&key("unused.yaml")).await, None);
    app.wait_for_greeting(&format!("{URL}Zx9marker2 4")).await;
    drop(app);
    launch().await.wait_for_greeting(&format!("{URL}Zx9marker2 4")).await;

    fixture.cli("config export TREE -n public").await;
    fixture.commit().await;
    let history = fixture.git("log --patch").await;
    assert!(history.contains("${db.password}") && !history.contains("Zx9marker"), "{history}");
}
