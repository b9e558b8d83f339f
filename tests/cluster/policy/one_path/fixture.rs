//! A node with access control enforced, its users, and a namespace for each case.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{FutureExt, StreamExt, stream};
use quorate_core::content::Md5;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::shell::{Run, Shell};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::Options;
use crate::policy::caller::{Caller, GROUP, ok};

/// The config to which the conditions apply.
pub(super) const APP: &str = "app.yaml";
/// A config that does not exist yet, and to which the conditions apply too.
pub(super) const ADDED: &str = "added.yaml";
/// A config that no condition protects. It sorts first, so a change that is not atomic writes it.
pub(super) const ACL: &str = "acl.yaml";

/// The content of [`APP`] before and after a change. An undo must keep its irregular layout.
pub(super) const OLD: &str = "# Größe\npool: 1\nname:   shop";
pub(super) const NEW: &str = "# Größe\npool: 1000\nname:   shop";
/// The content of [`ACL`] before and after a change.
pub(super) const OLD_ACL: &str = "pool: 1\n";
pub(super) const NEW_ACL: &str = "pool: 1000\n";

/// The contents of [`ACL`], [`ADDED`] and [`APP`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Contents<'a> {
    pub(super) acl: Option<&'a str>,
    pub(super) added: Option<&'a str>,
    pub(super) app: Option<&'a str>,
}

pub(super) const INITIAL: Contents<'_> =
    Contents { acl: Some(OLD_ACL), added: None, app: Some(OLD) };

/// The number of cases that run at once. They mostly wait for commits and rollout checks.
const CONCURRENT_CASES: usize = 4;

/// A node and the login tokens of its users, whose permissions apply to all namespaces.
pub(super) struct Site {
    pub(super) auth: AuthCluster,
    pub(super) admin: String,
    /// Has `rw`.
    pub(super) developer: String,
    /// Has `rv`.
    pub(super) reviewer: String,
    /// Has `r`.
    pub(super) reader: String,
    /// Has `r`, and `w` only on [`ACL`].
    pub(super) acl_writer: String,
    namespaces: AtomicUsize,
}

/// One namespace, and a directory with the files that the commands read.
pub(super) struct Case<'a> {
    pub(super) site: &'a Site,
    pub(super) admin: Caller,
    pub(super) group: &'static str,
    pub(super) directory: TempDir,
    /// The revision that wrote [`NEW`] and [`NEW_ACL`].
    pub(super) earlier_revision: u64,
    /// The next revision in this namespace, which wrote [`INITIAL`].
    pub(super) initial_revision: u64,
}

impl Site {
    pub(super) async fn start() -> Self {
        let options =
            Options::default().long_write_deadline().with("--rollout-check-interval", "200ms");
        let auth = AuthCluster::start_with(1, options).await;
        let site = Self {
            admin: auth.token("nacos").to_owned(),
            developer: auth.add_user("dana", "*:*:*", "rw").await,
            reviewer: auth.add_user("rita", "*:*:*", "rv").await,
            reader: auth.add_user("remy", "*:*:*", "r").await,
            acl_writer: auth.add_user("alex", "*:*:*", "r").await,
            namespaces: AtomicUsize::new(0),
            auth,
        };
        site.grant("alex", &format!("*:*:config/{ACL}"), "w").await;
        let source = site.create_namespace("staging").await;
        write(&source, GROUP, &[(APP, NEW)]).await;
        site
    }

    pub(super) async fn grant(&self, user: &str, resource: &str, actions: &str) {
        admin_ok(&self.auth.cluster, &["role", "grant", user, resource, actions]).await;
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.auth.cluster.client(0).address())
    }

    pub(super) async fn case(&self) -> Case<'_> {
        self.case_in("case", GROUP).await
    }

    /// Creates a namespace whose ID starts with `prefix`, with the [`INITIAL`] contents in `group`.
    pub(super) async fn case_in(&self, prefix: &str, group: &'static str) -> Case<'_> {
        let number = self.namespaces.fetch_add(1, Ordering::Relaxed);
        let admin = self.create_namespace(format!("{prefix}{number:03}").leak()).await;
        let case = Case {
            site: self,
            group,
            directory: tempfile::tempdir().unwrap(),
            earlier_revision: write(&admin, group, &[(ACL, NEW_ACL), (APP, NEW)]).await,
            initial_revision: write(&admin, group, &[(ACL, OLD_ACL), (APP, OLD)]).await,
            admin,
        };
        case.write_file(&format!("my configs/{ACL}"), NEW_ACL);
        case.write_file(&format!("my configs/{APP}"), NEW);
        case
    }

    async fn create_namespace(&self, id: &'static str) -> Caller {
        let admin = Caller::new(self.auth.cluster.client(0), id).with_token(&self.admin);
        let path =
            format!("/nacos/v1/console/namespaces?customNamespaceId={id}&namespaceName={id}");
        assert_eq!(admin.send("POST", &path, &Value::Null).await.text(), "true");
        admin
    }
}

impl Case<'_> {
    pub(super) fn namespace(&self) -> &'static str {
        self.admin.namespace
    }

    pub(super) fn write_file(&self, path: &str, content: &str) {
        let path = self.directory.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    /// Returns a shell in which `$NS` and `$GROUP` name the configs, and `$EARLIER` and `$INITIAL`
    /// their revisions.
    pub(super) fn shell(&self) -> Shell<'_> {
        let variables = vec![
            ("NS", self.namespace().to_owned()),
            ("GROUP", self.group.to_owned()),
            ("EARLIER", self.earlier_revision.to_string()),
            ("INITIAL", self.initial_revision.to_string()),
        ];
        Shell { directory: self.directory.path(), variables }
    }

    /// Returns a shell whose commands go to the node, as the user with this token.
    pub(super) fn shell_of(&self, token: &str) -> Shell<'_> {
        let mut shell = self.shell();
        shell.variables.push(("QUORATE_SERVER", self.site.url()));
        shell.variables.push(("QUORATE_TOKEN", token.to_owned()));
        shell
    }

    pub(super) async fn run(&self, token: &str, line: &str) -> Run {
        self.shell_of(token).run(line).await
    }

    /// Runs a command line, and asserts that the configs, their history and the rollouts stay the
    /// same.
    pub(super) async fn run_without_effect(&self, token: &str, line: &str) -> Run {
        let before = self.state().await;
        let run = self.run(token, line).await;
        assert_eq!(self.state().await, before, "expected no effect\n{run}");
        run
    }

    /// Runs a command line with `--dry-run`, and asserts that it has no effect.
    pub(super) async fn dry_run(&self, token: &str, line: &str) -> Run {
        self.run_without_effect(token, &format!("{line} --dry-run")).await
    }

    /// Asserts that a command and its dry run both fail with all of these texts, and have no effect.
    pub(super) async fn assert_rejected(&self, token: &str, line: &str, texts: &[&str]) {
        for run in [self.run_without_effect(token, line).await, self.dry_run(token, line).await] {
            for text in texts {
                run.assert_fails_with(text);
            }
        }
    }

    /// Returns a summary that every write to the namespace's configs or rollouts changes.
    pub(super) async fn state(&self) -> Value {
        let newest_entry = self.history().await.swap_remove(0);
        let summarize = |it: &Value| json!([it["id"], it["state"], it["reverted"]]);
        let rollouts: Vec<_> = self.rollouts().await.iter().map(summarize).collect();
        json!({"newestHistoryEntry": newest_entry["id"], "rollouts": rollouts})
    }

    /// Returns the namespace's rollouts, newest first.
    pub(super) async fn rollouts(&self) -> Vec<Value> {
        self.list("rollouts", "rollouts").await
    }

    /// Returns the namespace's history, newest first.
    pub(super) async fn history(&self) -> Vec<Value> {
        self.list("history", "records").await
    }

    async fn list(&self, route: &str, field: &str) -> Vec<Value> {
        let path = format!("/quorate/v1/{route}?namespace={}", self.namespace());
        ok(&self.admin.get(&path).await)[field].as_array().unwrap().clone()
    }

    /// Counts the audit records of a user's successful actions in the namespace.
    pub(super) async fn count_audited(&self, user: &str, action: &str) -> usize {
        let action = action.replace(' ', "%20");
        let filters = format!("user={user}&action={action}&resource={}", self.namespace());
        let log = ok(&self.admin.get(&format!("/quorate/v1/audit?outcome=done&{filters}")).await);
        log["records"].as_array().unwrap().len()
    }

    pub(super) async fn assert_contents(&self, expected: Contents<'_>, after: &Run) {
        let acl = self.admin.read(self.group, ACL).await;
        let added = self.admin.read(self.group, ADDED).await;
        let app = self.admin.read(self.group, APP).await;
        let actual = Contents { acl: acl.as_deref(), added: added.as_deref(), app: app.as_deref() };
        assert_eq!(actual, expected, "after\n{after}");
    }

    /// Starts the release of [`APP`] for the tag `blue`.
    pub(super) async fn start_gray_release(&self, content: &str) {
        let content: String = content.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let path = self.admin.config_path(self.group, APP) + "&tag=blue&content=" + &content;
        assert_eq!(self.admin.send("POST", &path, &Value::Null).await.text(), "true");
    }

    /// Starts a rollout of these changes that stays at its first step, and returns its ID.
    pub(super) async fn hold_rollout(&self, changes: &[Value]) -> u64 {
        let id =
            self.admin.request(&json!({"changes": changes, "strategy": held_strategy()})).await;
        self.admin.wait_for_state(id, "paused").await;
        id
    }

    /// Aborts the paused rollouts, which the leader would otherwise keep checking.
    pub(super) async fn abort_held_rollouts(&self) {
        for rollout in self.rollouts().await.iter().filter(|it| it["state"] == "paused") {
            ok(&self.admin.act(rollout["id"].as_u64().unwrap(), "abort").await);
        }
    }

    /// Returns the change that publishes a config of the case's group.
    pub(super) fn change(&self, data_id: &str, content: &str) -> Value {
        publish_change(&self.admin, self.group, data_id, content)
    }
}

/// Returns a strategy whose manual step holds a rollout until it is promoted or aborted.
pub(super) fn held_strategy() -> Value {
    json!({"steps": [{"percent": 100, "bake": "1h", "manual": true}]})
}

pub(super) fn publish_change(caller: &Caller, group: &str, data_id: &str, content: &str) -> Value {
    let mut change = caller.changes(group, data_id, content)[0].take();
    change["publish"]["type"] = data_id.rsplit('.').next().into();
    change
}

/// Publishes pairs of a data ID and its content atomically as `apply` would, and returns the revision.
pub(super) async fn write(caller: &Caller, group: &str, configs: &[(&str, &str)]) -> u64 {
    let change = |(data_id, content): &(&str, &str)| {
        let mut change = publish_change(caller, group, data_id, content);
        let digest = Md5::compute(content.as_bytes()).to_string();
        change["publish"]["applied"] = json!({"content": digest});
        change
    };
    let changes: Vec<_> = configs.iter().map(change).collect();
    ok(&caller.post("changes", &json!({"changes": changes})).await)["revision"].as_u64().unwrap()
}

/// Checks every case, also after one has failed, and then reports all failures.
pub(super) async fn check_all<T: std::fmt::Debug>(
    cases: impl IntoIterator<Item = T>,
    check: impl AsyncFn(T),
) {
    let check = &check;
    let results = stream::iter(cases).map(|case| async move {
        let name = format!("{case:?}");
        let panic = AssertUnwindSafe(check(case)).catch_unwind().await.err()?;
        let message = panic.downcast_ref::<String>().map_or("see the output above", String::as_str);
        Some(format!("FAILED {name}: {message}"))
    });
    let results: Vec<_> = results.buffer_unordered(CONCURRENT_CASES).collect().await;
    let total = results.len();
    let failures: Vec<_> = results.into_iter().flatten().collect();
    let report = failures.join("\n\n");
    assert!(failures.is_empty(), "{} of {total} cases failed:\n\n{report}", failures.len());
}

/// Returns every pair of a row and a column.
pub(super) fn pairs<A: Copy, B: Copy>(rows: &[A], columns: &[B]) -> Vec<(A, B)> {
    rows.iter().flat_map(|row| columns.iter().map(|column| (*row, *column))).collect()
}
