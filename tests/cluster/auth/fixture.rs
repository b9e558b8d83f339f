//! The shared fixture for tests that run with access control enforced.

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Client, Cluster, CommandOutput, Options, READY_TIMEOUT, quorate, wait_until};

/// The error messages for an unauthenticated caller and for a caller without permission.
pub(crate) const UNAUTHENTICATED: &str =
    "Code: 401, Message: User not found! Please check user exist or password is right!.";
pub(crate) const FORBIDDEN: &str = "Code: 403, Message: authorization failed!.";
pub(crate) const PASSWORD: &str = "S3cret!x";
pub(crate) const SECRET: &str = "a secret of all nodes";

/// A user whose password is [`PASSWORD`].
struct TestUser<'a> {
    name: &'a str,
    access: Access<'a>,
}

enum Access<'a> {
    Admin,
    Role { role: &'a str, resource: &'a str, actions: &'a str },
}

const USERS: [TestUser<'static>; 3] = [
    TestUser { name: "nacos", access: Access::Admin },
    TestUser {
        name: "dev",
        access: Access::Role { role: "developer", resource: "dev:*:*", actions: "rw" },
    },
    TestUser {
        name: "one",
        access: Access::Role {
            role: "reader",
            resource: "prod:orders:config/app.yml",
            actions: "r",
        },
    },
];

/// A cluster with access control enforced. `nacos` is an administrator, `dev` can read and write
/// the namespace `dev`, and `one` can read a single config in `prod`.
pub(crate) struct AuthCluster {
    pub(crate) cluster: Cluster,
    tokens: Vec<(&'static str, String)>,
    /// Holds the cluster secret file.
    _home: TempDir,
}

pub(crate) async fn admin_ok(cluster: &Cluster, args: &[&str]) -> String {
    admin_command(cluster, args).await.expect_success()
}

pub(crate) async fn admin_command(cluster: &Cluster, args: &[&str]) -> CommandOutput {
    let server = format!("http://{}", cluster.client(0).address());
    let data = cluster.nodes()[0].data_dir();
    let (group, rest) = args.split_first().expect("words");
    let connect_args = [*group, "--server", &server, "--data-dir", data.to_str().expect("a text")];
    quorate(&[&connect_args, rest].concat()).await
}

/// Creates users and their roles with one request. Their hashes have the minimum bcrypt cost, which
/// makes a login 64 times cheaper.
async fn import_users(cluster: &Cluster, users: &[TestUser<'_>]) {
    let mut new_users = Vec::new();
    let mut new_roles = Vec::new();
    for TestUser { name, access } in users {
        let hash = bcrypt::hash(PASSWORD, 4).expect("a hash");
        match access {
            Access::Admin => new_users.push(json!({"name": name, "hash": hash, "isAdmin": true})),
            Access::Role { role, resource, actions } => {
                new_users.push(json!({"name": name, "hash": hash, "roles": [role]}));
                let permission = json!({"resource": resource, "action": actions});
                new_roles.push(json!({"name": role, "permissions": [permission]}));
            }
        }
    }
    let body = json!({"import": {"users": new_users, "roles": new_roles}}).to_string();
    let key = std::fs::read_to_string(cluster.nodes()[0].data_dir().join("operator.key"));
    let bearer = format!("Bearer {}", key.expect("the operator key").trim());
    let headers = [("Authorization", bearer.as_str()), ("Content-Type", "application/json")];
    let response =
        cluster.client(0).send_bytes("POST", "/quorate/v1/access", &headers, body.into());
    let response = response.await.expect("a response");
    assert!(response.text().contains(r#""notUnderstood":[]"#), "{response:?}");
}

pub(crate) async fn log_in(client: &Client, name: &str, password: &str) -> Option<String> {
    let path = format!("/nacos/v1/auth/users/login?username={name}&password={password}");
    let response = client.call("POST", &path).await.expect("an answer");
    let body: Value = serde_json::from_str(response.text()).ok()?;
    Some(body["accessToken"].as_str()?.to_owned())
}

impl AuthCluster {
    pub(crate) async fn start(count: usize) -> Self {
        Self::start_with(count, Options::default()).await
    }

    pub(crate) async fn start_with(count: usize, options: Options) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        let options = Self::options(&home, options);
        Self::from_cluster(Cluster::start_with(count, &options).await, home).await
    }

    /// Starts a cluster with [`Self::from_cluster_with_cli`].
    pub(crate) async fn start_with_cli(count: usize) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        let options = Self::options(&home, Options::default());
        Self::from_cluster_with_cli(Cluster::start_with(count, &options).await, home).await
    }

    /// Adds the flags that enforce access control, and writes the cluster secret into `home`.
    pub(crate) fn options(home: &TempDir, options: Options) -> Options {
        let secret = home.path().join("secret");
        std::fs::write(&secret, SECRET).expect("a file");
        let secret = secret.to_str().expect("a text");
        options.with("--auth", "enforce").with("--cluster-secret-file", secret)
    }

    /// Creates the test users, roles and configs in a new cluster.
    pub(crate) async fn from_cluster(cluster: Cluster, home: TempDir) -> Self {
        import_users(&cluster, &USERS).await;
        Self::log_in_and_publish(cluster, home).await
    }

    /// Like [`Self::from_cluster`], but runs the commands that an operator would. Use it if the test
    /// depends on their audit records, on the password reaching the node, or on the production
    /// bcrypt cost.
    pub(crate) async fn from_cluster_with_cli(cluster: Cluster, home: TempDir) -> Self {
        let file = home.path().join("password");
        std::fs::write(&file, PASSWORD).expect("a file");
        let file = file.to_str().expect("a text");
        for user in USERS {
            let add = ["user", "add", user.name, "--password-file", file];
            match user.access {
                Access::Admin => drop(admin_ok(&cluster, &[&add[..], &["--admin"]].concat()).await),
                Access::Role { role, resource, actions } => {
                    admin_ok(&cluster, &add).await;
                    admin_ok(&cluster, &["role", "grant", role, resource, actions]).await;
                    admin_ok(&cluster, &["role", "bind", role, user.name]).await;
                }
            }
        }
        Self::log_in_and_publish(cluster, home).await
    }

    async fn log_in_and_publish(cluster: Cluster, home: TempDir) -> Self {
        let mut tokens = vec![("", String::new())];
        for user in USERS {
            let token = log_in(cluster.client(0), user.name, PASSWORD).await;
            tokens.push((user.name, token.expect("a token")));
        }
        let this = Self { cluster, tokens, _home: home };
        for (namespace, data_id) in [("prod", "app.yml"), ("prod", "other"), ("dev", "a")] {
            let path = config_path(namespace, data_id);
            assert_eq!(this.request_as("nacos", "POST", &format!("{path}&content=x")).await.0, 200);
        }
        this
    }

    /// Creates a user with one permission, in a role of the same name. Returns the token of its login.
    pub(crate) async fn add_user(&self, name: &str, resource: &str, actions: &str) -> String {
        let user = TestUser { name, access: Access::Role { role: name, resource, actions } };
        import_users(&self.cluster, &[user]).await;
        log_in(self.cluster.client(0), name, PASSWORD).await.expect("a token")
    }

    pub(crate) fn token(&self, user: &str) -> &str {
        &self.tokens.iter().find(|(name, _)| *name == user).expect("a user").1
    }

    /// Sends a request as `user`, and returns the status and body.
    pub(crate) async fn request_as(&self, user: &str, method: &str, path: &str) -> (u16, String) {
        let token = self.token(user);
        let headers = [("accessToken", token)];
        let headers = if token.is_empty() { &[][..] } else { &headers };
        let response = self.cluster.client(0).call_with(method, path, headers).await;
        let response = response.expect("an answer");
        // Export responses are binary.
        (response.status, String::from_utf8_lossy(&response.body).into_owned())
    }

    /// Waits until every node has applied all acknowledged writes.
    pub(crate) async fn wait_applied(&self) {
        let (path, headers) =
            ("/quorate/v1/me?consistency=linearizable", [("accessToken", self.token("nacos"))]);
        for client in self.cluster.clients() {
            let read =
                async || client.get_with(path, &headers).await.ok().filter(|it| it.status == 200);
            wait_until("a linearizable read", READY_TIMEOUT, read).await;
        }
    }

    pub(crate) async fn assert_denied(&self, user: &str, method: &str, path: &str, reason: &str) {
        let (status, text) = self.request_as(user, method, path).await;
        assert!(status == 403 && text.contains(reason), "{user} {method} {path}: {status} {text}");
    }
}

pub(crate) fn config_path(namespace: &str, data_id: &str) -> String {
    let group = if namespace == "prod" { "orders" } else { "g" };
    format!("/nacos/v1/cs/configs?dataId={data_id}&group={group}&tenant={namespace}")
}
