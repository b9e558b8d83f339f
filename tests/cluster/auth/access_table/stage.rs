//! A node with the fixture's users and data, to which requests are sent as any of the users.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use hyper::HeaderMap;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_core::content::Md5;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::markers::Sighting;
use super::table::{DetailedStep, Fixture, Request, Step, Subject, expand};
use crate::auth::fixture::{AuthCluster, log_in};
use crate::auth::masking::{CONFIGS, RULES, content};
use crate::harness::{
    Cluster, GrpcClient, Options, READY_TIMEOUT, WebhookReceiver, payload, wait_until, within,
};

pub(super) const ADMIN: &str = "admin";
pub(super) const ANONYMOUS: &str = "anonymous";
/// The size of the fixture's `contents`. No revision, port or count in a test has this value.
const CONTENT_BYTES: usize = 4871;
/// The characters of JSON and of names that a request target cannot contain.
const ILLEGAL: &AsciiSet =
    &CONTROLS.add(b'"').add(b'#').add(b'{').add(b'}').add(b'[').add(b']').add(b'>');

/// The response to an HTTP or gRPC request.
#[derive(Default)]
pub(super) struct Reply {
    /// The HTTP status, or the error code that a gRPC response or a Nacos envelope has instead.
    pub(super) status: u64,
    /// The type of a gRPC response.
    pub(super) kind: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Reply {
    pub(super) fn is_success(&self) -> bool {
        (200..400).contains(&self.status)
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

impl std::fmt::Display for Reply {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} {:.400}", self.status, self.text().replace('\n', " "))
    }
}

struct User {
    token: String,
    grpc: GrpcClient,
    pushes: Arc<Mutex<String>>,
}

pub(super) struct Stage {
    pub(super) cluster: Cluster,
    pub(super) receiver: WebhookReceiver,
    pub(super) variables: BTreeMap<String, String>,
    /// The markers that depend on the run: tokens, MD5s and sizes.
    pub(super) planted: Vec<Sighting>,
    users: BTreeMap<String, User>,
    archive: Bytes,
    push_readers: JoinSet<()>,
    _home: TempDir,
}

impl Stage {
    pub(super) async fn start(fixture: &Fixture, subject: &Subject) -> Self {
        let home = tempfile::tempdir().unwrap();
        let receiver = WebhookReceiver::start().await;
        let key_file = home.path().join("keys");
        let keys = format!("first {}=\nsecond {}A=\n", "A".repeat(43), "B".repeat(42));
        std::fs::write(&key_file, keys).unwrap();
        let mut variables = fixture.variables.clone();
        for (name, value) in [
            ("directory", home.path().display().to_string()),
            ("key_file", key_file.display().to_string()),
            ("receiver", receiver.url()),
            ("masking_rules", RULES.to_owned()),
            ("tomorrow", (UNIX_EPOCH.elapsed().unwrap().as_millis() + 86_400_000).to_string()),
            ("n", "0".to_owned()),
        ] {
            variables.insert(name.to_owned(), value);
        }
        let mut options = AuthCluster::options(&home, Options::default().long_write_deadline());
        for (flag, value) in &subject.flags {
            options = options.with(flag, expand(value, &variables));
        }
        let log = "debug,openraft=error,sled=warn,config-client-request=info,config-trace=info";
        let cluster = Cluster::start_with(1, &options.with("--log", log)).await;
        variables.insert("http".to_owned(), cluster.client(0).address().to_string());
        variables.insert("peer".to_owned(), cluster.nodes()[0].peer());
        let mut stage = Self {
            cluster,
            receiver,
            variables,
            planted: Vec::new(),
            users: BTreeMap::new(),
            archive: Bytes::new(),
            push_readers: JoinSet::new(),
            _home: home,
        };
        stage.add_users(fixture).await;
        stage.plant_contents(fixture).await;
        stage.run(&fixture.setup).await;
        stage.run(&subject.setup).await;
        stage
    }

    async fn add_users(&mut self, fixture: &Fixture) {
        let hash = &self.variables["hash"];
        let mut users = vec![json!({"name": ADMIN, "hash": hash, "isAdmin": true})];
        let mut roles = Vec::new();
        for (name, grants) in &fixture.roles {
            let grants = grants.iter().map(|it| it.split_once(' ').expect("RESOURCE ACTIONS"));
            let permissions: Vec<_> = grants
                .map(|(resource, action)| json!({"resource": resource, "action": action}))
                .collect();
            roles.push(json!({"name": name, "permissions": permissions}));
            users.push(json!({"name": name, "hash": hash, "roles": [name]}));
        }
        let body = json!({"import": {"users": users, "roles": roles}}).to_string();
        let key = std::fs::read_to_string(self.cluster.nodes()[0].data_dir().join("operator.key"));
        let bearer = format!("Bearer {}", key.unwrap().trim());
        let client = self.cluster.client(0).clone();
        let headers = [("Authorization", bearer.as_str())];
        let imported = client.post_form("/quorate/v1/access", &headers, &body).await.unwrap();
        assert!(imported.text().contains(r#""notUnderstood":[]"#), "{imported:?}");
        self.connect(ANONYMOUS, String::new()).await;
        for name in fixture.roles.keys().map(String::as_str).chain([ADMIN]) {
            let token =
                log_in(&client, name, &fixture.variables["password"]).await.expect("a token");
            self.plant("credential", token.rsplit('.').next().unwrap());
            self.connect(name, token).await;
        }
    }

    /// Opens a user's gRPC connection, whose pushes are acknowledged and collected.
    async fn connect(&mut self, name: &str, token: String) {
        let mut stream = GrpcClient::connect(self.cluster.nodes()[0].grpc()).await.unwrap();
        let application = if name == ADMIN { self.variables["application"].as_str() } else { name };
        let setup = json!({"clientVersion": "Nacos-Java-Client:v3.1.0", "abilityTable": {},
            "labels": {"source": "sdk", "module": "config", "AppName": application}});
        stream.open_stream(payload("ConnectionSetupRequest", setup.to_string())).await.unwrap();
        assert_eq!(stream.next().await.unwrap().unwrap().kind, "SetupAckRequest");
        let pushes = Arc::new(Mutex::new(String::new()));
        let user = User { token, grpc: stream.share_connection(), pushes: Arc::clone(&pushes) };
        self.users.insert(name.to_owned(), user);
        let sender = stream.stream_sender();
        self.push_readers.spawn(async move {
            while let Ok(Some(push)) = stream.next().await {
                pushes.lock().push_str(&push.text);
                let body = json!({"resultCode": 200, "requestId": push.body["requestId"]});
                let ack = payload(&push.kind.replace("Request", "Response"), body.to_string());
                drop(sender.send(ack).await);
            }
        });
    }

    fn plant(&mut self, marker: &str, text: &str) {
        self.planted.push(Sighting { marker: marker.to_owned(), text: text.to_owned() });
    }

    /// Defines the fixture's contents, and publishes a secret in every format to `shop/formats`.
    async fn plant_contents(&mut self, fixture: &Fixture) {
        for (name, text) in &fixture.contents {
            let padded = format!("{:-<CONTENT_BYTES$}", format!("{text} #"));
            self.plant("md5", &Md5::compute(padded.as_bytes()).to_string());
            self.variables.insert(name.clone(), padded);
        }
        for form in [":N,", ":N}", "\"N\"", " N bytes"] {
            self.plant("size", &form.replace('N', &CONTENT_BYTES.to_string()));
        }
        for (data_id, template) in CONFIGS {
            for (version, extra) in [("old", ""), ("new", ""), ("gray", "&tag=t")] {
                let text = content(template, version);
                self.plant("md5", &Md5::compute(text.as_bytes()).to_string());
                let line = format!(
                    "POST /nacos/v1/cs/configs?tenant=shop&group=formats&dataId={data_id}{extra} \
                     content={}",
                    utf8_percent_encode(&text, NON_ALPHANUMERIC)
                );
                self.run(&[Step::Plain(line)]).await;
            }
        }
    }

    pub(super) fn expand(&self, text: &str) -> String {
        expand(text, &self.variables)
    }

    /// Returns the gRPC pushes that a user has received.
    pub(super) fn pushes(&self, user: &str) -> String {
        self.users[user].pushes.lock().clone()
    }

    pub(super) async fn run(&mut self, steps: &[Step]) {
        for step in steps {
            let DetailedStep { send, user, headers, save, until, may_fail } = step.detailed();
            let user = user.as_deref().unwrap_or(ADMIN);
            let until = self.expand(&until.unwrap_or_default());
            let description = format!("{until} from {send}");
            let stage = &*self;
            let reply = wait_until(&description, READY_TIMEOUT, async || {
                let reply = stage.send(user, &send, &headers).await;
                (until.is_empty() || reply.text().contains(&until)).then_some(reply)
            });
            let reply = reply.await;
            assert!(may_fail || reply.is_success(), "the step {send} failed: {reply}");
            for (name, source) in save {
                let header = || Some(reply.headers.get(&source)?.to_str().ok()?.to_owned());
                let value = reply.json().pointer(&source).map(|it| it.to_string().replace('"', ""));
                let value = value.or_else(header);
                let value = value.unwrap_or_else(|| panic!("no {source} from {send}: {reply}"));
                self.variables.insert(name, value);
            }
            if reply.body.starts_with(b"PK") {
                self.archive = reply.body;
            }
        }
    }

    pub(super) async fn send(
        &self,
        user: &str,
        line: &str,
        headers: &BTreeMap<String, String>,
    ) -> Reply {
        let line = self.expand(line);
        let request = Request::parse(&line);
        let user = &self.users[user];
        let values: Vec<_> = headers.values().map(|it| self.expand(it)).collect();
        let names = headers.keys().map(String::as_str);
        let mut headers: Vec<_> = names.zip(values.iter().map(String::as_str)).collect();
        if !user.token.is_empty() {
            headers.push(("accessToken", user.token.as_str()));
        }
        if request.method != "GRPC" {
            return self.send_http(&request, headers).await;
        }
        let body: Value = serde_json::from_str(request.body).expect(&line);
        let mut grpc = user.grpc.share_connection();
        let message = grpc.request_with(request.target, &headers, &body).await.expect(&line);
        let status = if message.is_success() { 200 } else { message.error_code().unsigned_abs() };
        Reply { status, kind: message.kind, body: message.text.into(), ..Reply::default() }
    }

    async fn send_http(&self, request: &Request<'_>, mut headers: Vec<(&str, &str)>) -> Reply {
        let mut body = request.body.as_bytes().to_vec();
        if request.body == "ARCHIVE" && request.target.starts_with("/quorate/") {
            body = self.archive.to_vec();
            headers.push(("Content-Type", "application/zip"));
        } else if request.body == "ARCHIVE" {
            let head =
                "--B\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.zip\"\r\n\r\n";
            body = [head.as_bytes(), &self.archive[..], b"\r\n--B--\r\n"].concat();
            headers.push(("Content-Type", "multipart/form-data; boundary=B"));
        } else if request.body.starts_with(['{', '[', '"']) {
            headers.push(("Content-Type", "application/json"));
        }
        let target = utf8_percent_encode(request.target, ILLEGAL).to_string();
        let client = self.cluster.client(0);
        let response = client.send_bytes(request.method, &target, &headers, body.into()).await;
        let response = response.expect(request.target);
        let mut reply = Reply {
            status: response.status.into(),
            kind: String::new(),
            headers: response.headers,
            body: response.body,
        };
        // Some Nacos routes report a failure with status 200.
        if reply.status == 200 && reply.body.starts_with(b"{\"code\"") {
            let code = reply.json()["code"].as_u64().filter(|it| ![0, 200, 10200].contains(it));
            reply.status = code.unwrap_or(200);
        }
        reply
    }

    /// Sends a request, and reads its event stream or its gRPC pushes up to the text `end`.
    pub(super) async fn follow(&self, user: &str, line: &str, end: &str) -> Reply {
        let line = self.expand(line);
        let request = Request::parse(&line);
        let description = format!("{end} for {user}");
        if request.method == "GRPC" {
            let earlier = self.pushes(user).len();
            let reply = self.send(user, &line, &BTreeMap::new()).await;
            if !reply.is_success() {
                return reply;
            }
            let pushes = wait_until(&description, READY_TIMEOUT, async || {
                Some(self.pushes(user).split_off(earlier)).filter(|it| it.contains(end))
            });
            return Reply { body: (reply.text() + &pushes.await).into(), ..reply };
        }
        let mut stream = TcpStream::connect(self.cluster.client(0).address()).await.unwrap();
        let token = &self.users[user].token;
        let head = format!(
            "GET {} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\naccessToken: {token}\r\n\r\n",
            request.target
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut received = Vec::new();
        let read = async {
            while memchr::memmem::find(&received, end.as_bytes()).is_none()
                && stream.read_buf(&mut received).await.unwrap() > 0
            {}
        };
        within(&description, READY_TIMEOUT, read).await;
        let status = String::from_utf8_lossy(&received[9..12]).parse().unwrap();
        Reply { status, body: received.into(), ..Reply::default() }
    }
}
