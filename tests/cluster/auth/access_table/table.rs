//! The format of `fixture.toml` and of the files in `requests`.
//!
//! A request is `METHOD TARGET [BODY]` or `GRPC TYPE BODY`. A body is JSON, a form, or `ARCHIVE` for
//! an upload of the last ZIP archive that a step received. `$name` stands for a variable, and `$n`
//! for a number that changes with every reset.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The roles, markers and data that all subjects share.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Fixture {
    /// The permissions of each role, as `RESOURCE ACTIONS`. A user of the same name has the role.
    pub(super) roles: BTreeMap<String, Vec<String>>,
    pub(super) markers: BTreeMap<String, Marker>,
    pub(super) variables: BTreeMap<String, String>,
    /// Variables that hold config content. They are padded to one size, and their MD5s are markers.
    pub(super) contents: BTreeMap<String, String>,
    pub(super) setup: Vec<Step>,
    /// JSON fields that change without a write.
    pub(super) volatile: Vec<String>,
    pub(super) policy: PolicySteps,
    /// The rows that end every subject, and read the traces that its requests have left.
    pub(super) closing: Vec<Rows>,
}

/// Texts that are planted in the data.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Marker {
    pub(super) texts: Vec<String>,
    /// The roles that may see them. Without `admin`, it may see them only where `shows` says so.
    pub(super) readers: String,
    /// Whether logs, audit files and webhooks must not have them either.
    #[serde(default)]
    pub(super) is_confidential: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PolicySteps {
    /// Reads the newest config change, which tells whether a request wrote a config.
    pub(super) probe: String,
    pub(super) exempt: Vec<Step>,
    pub(super) protect: Vec<Step>,
    pub(super) remove: Vec<Step>,
}

/// One file of `requests`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Subject {
    /// Flags of the node. They can use `$directory`, which is temporary, and `$key_file`.
    #[serde(default)]
    pub(super) flags: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) setup: Vec<Step>,
    /// The steps before every write that may succeed.
    #[serde(default)]
    pub(super) reset: Vec<Step>,
    /// The reads that show the effect of a write. After `reset` and `prepare`, no background task
    /// may change their responses, because that counts as the effect of a forbidden write.
    #[serde(default)]
    pub(super) state: Vec<String>,
    pub(super) rows: Vec<Rows>,
}

/// Requests with the same expectations. They need `shows`, `changes`, `opaque` or `fails`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rows {
    pub(super) requests: Vec<String>,
    /// The values of `$each`, with each of which the requests are sent.
    #[serde(default)]
    pub(super) each: Vec<String>,
    #[serde(default)]
    pub(super) headers: BTreeMap<String, String>,
    /// The roles that get the administrator's status. All others must be denied.
    #[serde(default)]
    pub(super) allowed: String,
    /// The statuses other than 403 that count as a denial, because they hide that a resource exists.
    #[serde(default)]
    pub(super) denials: Vec<u64>,
    /// The administrator's status, if it is not a success.
    pub(super) fails: Option<Failure>,
    /// The markers that the administrator must see.
    #[serde(default)]
    pub(super) shows: String,
    /// The markers that even the administrator must not see.
    #[serde(default)]
    pub(super) hides: String,
    /// Whether every allowed request must change the state.
    #[serde(default)]
    pub(super) changes: bool,
    /// The reason that the requests show no marker and change no state.
    pub(super) opaque: Option<String>,
    /// The reason that a policy does not block these config writes.
    pub(super) bypasses_policy: Option<String>,
    /// A text that ends the response's event stream, or the gRPC pushes that follow it.
    pub(super) follow: Option<String>,
    /// The reads that replace the subject's `state`.
    pub(super) state: Option<Vec<String>>,
    /// Steps that follow the subject's `reset`.
    #[serde(default)]
    pub(super) prepare: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Failure {
    pub(super) status: u64,
    pub(super) reason: String,
}

/// A request of the administrator that must succeed, or one with options.
#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Step {
    Plain(String),
    Detailed(DetailedStep),
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct DetailedStep {
    pub(super) send: String,
    pub(super) user: Option<String>,
    pub(super) headers: BTreeMap<String, String>,
    /// Variables to set, each from a JSON pointer or a header.
    pub(super) save: BTreeMap<String, String>,
    /// Repeats the request until the response has this text.
    pub(super) until: Option<String>,
    pub(super) may_fail: bool,
}

impl Step {
    pub(super) fn detailed(&self) -> DetailedStep {
        match self {
            Self::Plain(send) => DetailedStep { send: send.clone(), ..DetailedStep::default() },
            Self::Detailed(step) => step.clone(),
        }
    }
}

pub(super) struct Request<'a> {
    pub(super) method: &'a str,
    pub(super) target: &'a str,
    pub(super) body: &'a str,
}

impl<'a> Request<'a> {
    pub(super) fn parse(line: &'a str) -> Self {
        let mut words = line.trim_start().splitn(3, char::is_whitespace);
        let mut next = || words.next().unwrap_or_default();
        Self { method: next(), target: next(), body: next().trim_start() }
    }
}

/// Replaces the known variables, also inside their values. Returns others unchanged.
pub(super) fn expand(text: &str, variables: &BTreeMap<String, String>) -> String {
    static VARIABLE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$([a-z_]+)").unwrap());
    let replace = |found: &Captures<'_>| match variables.get(&found[1]) {
        Some(value) => expand(value, variables),
        None => found[0].to_owned(),
    };
    VARIABLE.replace_all(text, replace).into_owned()
}

pub(super) fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cluster/auth/access_table")
}

fn load<T: DeserializeOwned>(file: &str) -> T {
    let text = std::fs::read_to_string(directory().join(file)).expect(file);
    toml::from_str(&text).unwrap_or_else(|error| panic!("{file}: {error}"))
}

impl Fixture {
    pub(super) fn load() -> Self {
        load("fixture.toml")
    }
}

impl Subject {
    pub(super) fn load(name: &str) -> Self {
        load(&format!("requests/{name}.toml"))
    }
}
