//! Long commands outlive a token that expires, if another program renews their token file.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, UNIX_EPOCH};

use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::fixture::{AuthCluster, admin_ok, config_path};
use super::oidc_tokens::{MockIssuer, Signer, get_with_bearer, with_claim};
use crate::harness::{QUORATE, READY_TIMEOUT, clear_quorate_env, quorate_with, wait_until, within};

const LIFETIME_SECONDS: u64 = 6;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(200);

/// A command that is still running.
struct LongCommand {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl LongCommand {
    fn start(server: &str, line: &str, token_file: &Path) -> Self {
        let mut command = Command::new(QUORATE);
        clear_quorate_env(command.as_std_mut());
        command.env("XDG_CONFIG_HOME", token_file.parent().unwrap());
        command.args(line.split(' ')).args(["--server", server, "--token-file"]).arg(token_file);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, lines }
    }

    async fn wait_for(&mut self, text: &str) {
        within(text, READY_TIMEOUT, async {
            while !self.lines.next_line().await.unwrap().expect("a running command").contains(text)
            {
            }
        })
        .await;
    }
}

/// Renews three files: in place, by a rename, and as Kubernetes does, by swapping a link.
fn renew(directory: &Path, round: u32, token: &str) {
    let path = |name: &str| directory.join(name);
    // Every second round leaves the file empty, as `curl > FILE` does for a moment.
    fs::write(path("in-place"), if round.is_multiple_of(2) { token } else { "" }).unwrap();
    fs::write(path("new"), token).unwrap();
    fs::rename(path("new"), path("renamed")).unwrap();
    fs::write(path(&round.to_string()), token).unwrap();
    symlink(round.to_string(), path("new")).unwrap();
    fs::rename(path("new"), path("linked")).unwrap();
}

#[tokio::test]
async fn wait_and_watch_outlive_their_first_token() {
    let signer = Signer::ec("key");
    let issuer = MockIssuer::start(None, &[&signer]).await;
    let auth = AuthCluster::start(1).await;
    issuer.add_to(&auth).await;
    let server = format!("http://{}", auth.cluster.client(0).address());
    let run_as = async |user: &str, line: &str, input: &str| {
        let variables = [("QUORATE_SERVER", &*server), ("QUORATE_TOKEN", auth.token(user))];
        quorate_with(&Vec::from_iter(line.split(' ')), &variables, input).await.expect_success();
    };
    let policy = r#"{"rules": [{"approvals": 1}]}"#;
    run_as("nacos", "config publish dev/QUORATE/policy.json", policy).await;
    run_as("dev", "config publish dev/g/a --request-approval", "new").await;
    let issue = || {
        let expiry = UNIX_EPOCH.elapsed().unwrap().as_secs() + LIFETIME_SECONDS;
        signer.sign(&with_claim(&issuer.claims(), "exp", expiry))
    };
    let home = tempfile::tempdir().unwrap();
    let file = |name: &str| home.path().join(name);
    renew(home.path(), 0, &issue());
    let renewals = async {
        let mut ticks = tokio::time::interval(RENEWAL_INTERVAL);
        for round in 1..u32::MAX {
            ticks.tick().await;
            renew(home.path(), round, &issue());
        }
    };
    let commands = async {
        let mut watch = LongCommand::start(&server, "watch", &file("linked"));
        let mut waits = ["in-place", "renamed", "linked"]
            .map(|name| LongCommand::start(&server, "rollout wait 1", &file(name)));
        for wait in &mut waits {
            wait.wait_for("pending").await;
        }
        wait_until("the watch", READY_TIMEOUT, async || {
            let streams = auth.cluster.client(0).metric("quorate_watch_streams").await;
            streams.ok().filter(|count| *count > 0.0)
        })
        .await;
        // No command has started with a later token than this one.
        let last = issue();
        fs::write(file("abandoned"), &last).unwrap();
        let mut abandoned = LongCommand::start(&server, "rollout wait 1", &file("abandoned"));
        let status = within("the failure", READY_TIMEOUT, abandoned.process.wait()).await;
        assert_eq!(status.unwrap().code(), Some(1));
        let (_, denial) = get_with_bearer(&auth, &last, &config_path("dev", "a")).await;
        assert!(denial.contains("token expired"), "{denial}");

        run_as("nacos", "rollout approve 1", "").await;
        watch.wait_for("rollout.completed").await;
        for wait in &mut waits {
            assert!(within("the end", READY_TIMEOUT, wait.process.wait()).await.unwrap().success());
        }
    };
    tokio::select! {
        () = renewals => panic!("the renewals have ended"),
        () = commands => {}
    }
}

#[tokio::test]
async fn token_from_pipe_serves_all_requests() {
    let auth = AuthCluster::start(1).await;
    let token = admin_ok(&auth.cluster, &["token", "add", "dev"]).await;
    let server = format!("http://{}", auth.cluster.client(0).address());
    let home = tempfile::tempdir().unwrap();
    let pipe = home.path().join("pipe");
    symlink("/dev/stdin", &pipe).unwrap();
    for (file, content) in [("/dev/stdin", "a"), (pipe.to_str().unwrap(), "b")] {
        let input = home.path().join(content);
        fs::write(&input, content).unwrap();
        let publish = ["config", "publish", "dev/g/a", "-f", input.to_str().unwrap()];
        let args = [&publish[..], &["--server", &server, "--token-file", file]].concat();
        quorate_with(&args, &[], &token).await.expect_success();
        assert_eq!(auth.request_as("dev", "GET", &config_path("dev", "a")).await.1, content);
    }
}
