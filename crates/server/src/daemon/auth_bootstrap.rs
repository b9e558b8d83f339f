//! Bootstraps access control in a new cluster: the auth mode and the first administrator. In an
//! existing cluster, compares the `auth` setting with the cluster's mode.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_core::time::Revision;
use quorate_raft::node::Node;
use quorate_raft::node::identity::write_durably;
use tokio::time::{Instant, sleep};

use crate::api::state::App;
use crate::audit::Actor;
use crate::auth::records::AuthMode;
use crate::auth::{AuthState, StoredMode};
use crate::codec::text_encoding;
use crate::domain::access::transaction::{AccessChangeError, AccessTransaction};
use crate::domain::access::{mode, users};
use crate::platform::blocking;
use crate::settings::Settings;

/// Timeout of one attempt to read or write the access control records.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Advice on creating an administrator manually.
const ADVICE: &str = "run `quorate user add nacos --admin` on this host";
/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The file in the data directory that has the `auth` setting of the last accepted start.
const SETTING_FILE: &str = "auth-setting";
/// The content of that file if the setting was not given.
const UNSET: &str = "unset";
/// Time after which a node that reaches no leader compares a changed setting with its own state.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// The access control settings for a new cluster.
#[derive(Debug, Clone)]
pub(crate) struct AuthBootstrapSettings {
    pub(crate) mode: Option<AuthMode>,
    pub(crate) password_file: Option<PathBuf>,
}

/// Returns the mode that a node gives a new cluster, if any.
fn initial_mode(setting: Option<AuthMode>, is_exposed: bool) -> Option<AuthMode> {
    setting.or_else(|| is_exposed.then_some(AuthMode::Enforce))
}

/// Checks the `auth` setting against that of the last start, and records it. An unchanged setting is
/// always accepted, so that a node can restart after `quorate auth observe`.
///
/// # Errors
/// The setting has changed to `enforce`, but the cluster is open. The setting is then not recorded,
/// so the next start fails too.
pub(super) async fn check_changed_setting(settings: &Settings, node: &Node) -> anyhow::Result<()> {
    let current = settings.auth.map_or(UNSET, AuthMode::as_str);
    let path = settings.data_dir.join(SETTING_FILE);
    let file = path.clone();
    let previous = blocking::run(move || std::fs::read_to_string(file)).await.ok();
    if previous.as_deref() == Some(current) {
        return Ok(());
    }
    if let Some(previous) = previous
        && previous != AuthMode::Enforce.as_str()
        && initial_mode(settings.auth, settings.is_exposed()) == Some(AuthMode::Enforce)
        && let Some(mode) = open_mode(node).await
    {
        anyhow::bail!(
            "the auth setting has changed from {previous} to {}, but it applies only to a new \
             cluster. This cluster is in {} mode, so any client can read and write all data. Run \
             `quorate auth enforce` on a running node; if there is none, first start this one with \
             its previous setting",
            settings.auth.map_or("the default (enforce)", AuthMode::as_str),
            mode.as_str()
        );
    }
    if let Err(error) = blocking::run(move || write_durably(&path, current.as_bytes())).await {
        tracing::warn!(%error, file = SETTING_FILE, "cannot record the auth setting");
    }
    Ok(())
}

/// Returns the cluster's mode if it has one that admits every client.
async fn open_mode(node: &Node) -> Option<AuthMode> {
    // The mode may have changed while this node was down, so catch up before reading it.
    drop(node.read_barrier(Instant::now() + CATCH_UP_TIMEOUT).await);
    match StoredMode::read(node.store(), node.was_created_with_auth()) {
        StoredMode::Set(mode) => (mode != AuthMode::Enforce).then_some(mode),
        StoredMode::Absent => Some(AuthMode::Off),
        StoredMode::AwaitingBootstrap | StoredMode::Unset | StoredMode::Unreadable => None,
    }
}

/// Applies the access control settings to a new cluster, and warns if an existing cluster has another mode.
pub(crate) async fn run(app: App, settings: AuthBootstrapSettings) {
    tokio::join!(warn_about_mode_mismatch(&app, settings.mode), bootstrap(&app, settings));
}

/// Warns if the `auth` setting differs from the cluster's mode, which takes precedence.
async fn warn_about_mode_mismatch(app: &App, configured: Option<AuthMode>) {
    let Some(configured) = configured else { return };
    let actual = loop {
        // The mode may have changed while this node was down, so catch up before comparing.
        if app.is_ready() && app.node.read_barrier(Instant::now() + ATTEMPT_TIMEOUT).await.is_ok() {
            match app.auth.auth_state() {
                AuthState::Off => break AuthMode::Off,
                AuthState::Observing => break AuthMode::Observe,
                AuthState::Enforcing => break AuthMode::Enforce,
                AuthState::Pending => {}
            }
        }
        sleep(RETRY_DELAY).await;
    };
    if actual != configured {
        tracing::warn!(
            configured = %configured.as_str(),
            cluster = %actual.as_str(),
            "the auth setting differs from the cluster's mode and is ignored; it applies only to a new cluster. \
             Change the mode with `quorate auth`"
        );
    }
}

/// Sets the mode of a new cluster and creates its first administrator.
async fn bootstrap(app: &App, settings: AuthBootstrapSettings) {
    let AuthBootstrapSettings { mode, password_file } = settings;
    if let Some(mode) = initial_mode(mode, app.auth.is_exposed()) {
        initialize_mode(app, mode, password_file.as_deref()).await;
    }
    if app.auth.is_exposed()
        && matches!(app.auth.auth_state(), AuthState::Off | AuthState::Observing)
    {
        tracing::warn!(
            "access control is not enforced and this node listens on a non-loopback address; any \
             client can read and write all data. See docs/security/authentication.md"
        );
    }
    let Some(path) = password_file else {
        if app.auth.auth_state() == AuthState::Enforcing && !users::has_admin(&app.node) {
            tracing::warn!(fix = ADVICE, "no administrator exists");
        }
        return;
    };
    let mut last_error = None;
    while !users::has_admin(&app.node) {
        match create_first_admin(app, &path).await {
            Ok(_) => {}
            Err(reason) => {
                let reason = match reason {
                    AccessChangeError::Invalid(text) => text,
                    AccessChangeError::Record(record) => record.message,
                    AccessChangeError::Busy | AccessChangeError::Failed(_) => format!("{reason:?}"),
                };
                if last_error.as_ref() != Some(&reason) {
                    tracing::warn!(
                        error = reason,
                        fix = ADVICE,
                        "cannot create the first administrator"
                    );
                    last_error = Some(reason);
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Creates the first administrator and then sets the auth mode. The order matters: clients retry
/// their login while the mode is unset. Once it is set, a login as a user that does not exist yet
/// is rejected, and some clients treat that as permanent.
async fn initialize_mode(app: &App, mode: AuthMode, password_file: Option<&Path>) {
    let node = &app.node;
    let mut is_admin_created = false;
    loop {
        // Read the revision first, so that an entry that is applied during the attempt ends the wait.
        let next = Revision(node.store().revision().0 + 1);
        let is_unset = match StoredMode::read(node.store(), node.was_created_with_auth()) {
            StoredMode::AwaitingBootstrap => false,
            StoredMode::Unset => true,
            StoredMode::Set(_) | StoredMode::Unreadable | StoredMode::Absent => return,
        };
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        if let Some(path) = password_file
            && is_unset
            && !is_admin_created
        {
            match create_first_admin(app, path).await {
                Err(AccessChangeError::Busy | AccessChangeError::Failed(_)) => {}
                // Continue even if the password file is unusable. `bootstrap` tries again to create
                // the administrator, and reports the error.
                Ok(_) | Err(AccessChangeError::Invalid(_) | AccessChangeError::Record(_)) => {
                    is_admin_created = true
                }
            }
        }
        if is_unset && (is_admin_created || password_file.is_none()) {
            let actor = actor();
            let transaction = AccessTransaction { deadline, ..app.access_transaction(&actor) };
            match mode::set_mode(transaction, mode, true).await {
                Ok(()) => {
                    tracing::info!(mode = %mode.as_str(), "access control initialized");
                    return;
                }
                Err(error) => tracing::debug!(?error, "cannot initialize access control; retrying"),
            }
        }
        drop(node.wait_revision(next, deadline).await);
    }
}

/// Returns the actor that the audit log names for changes made from the node's settings, which no
/// user requested.
fn actor() -> Actor {
    Actor { client: "the settings".to_owned(), ..Actor::default() }
}

/// Creates the first administrator. Returns false if one already exists.
async fn create_first_admin(app: &App, path: &Path) -> Result<bool, AccessChangeError> {
    let rejection =
        |reason: String| AccessChangeError::Invalid(format!("{}: {reason}", path.display()));
    let file = path.to_owned();
    let password = blocking::run(move || text_encoding::read_secret_file(&file))
        .await
        .map_err(|error| AccessChangeError::Invalid(error.to_string()))?;
    text_encoding::log_stray_whitespace("first_password_file", &password);
    let actor = actor();
    let transaction = AccessTransaction {
        deadline: Instant::now() + ATTEMPT_TIMEOUT,
        ..app.access_transaction(&actor)
    };
    let done = users::create_first_admin(transaction, &password);
    let is_first = done.await.map_err(|error| match error {
        AccessChangeError::Invalid(text) => rejection(text),
        AccessChangeError::Record(_) | AccessChangeError::Busy | AccessChangeError::Failed(_) => {
            error
        }
    })?;
    if is_first {
        tracing::info!(user = users::FIRST_ADMIN, password_file = %path.display(), "initial administrator created");
    }
    Ok(is_first)
}
