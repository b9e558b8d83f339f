//! Bootstraps access control in a new cluster: the auth mode and the first administrator.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_core::time::Revision;
use tokio::time::{Instant, sleep};

use crate::access::Stance;
use crate::access::records::Mode;
use crate::app::App;
use crate::audit::Actor;
use crate::config::file;
use crate::operations::access::{self, Edit, EditError};
use crate::operations::judging;

/// Timeout of one attempt.
const LIMIT: Duration = Duration::from_secs(5);
/// Advice on creating an administrator manually.
const ADVICE: &str = "run `quorate user add nacos --admin` on this host";
/// Delay between attempts.
const AGAIN: Duration = Duration::from_secs(1);

/// The access control settings for a new cluster.
#[derive(Debug, Clone)]
pub(crate) struct FoundingSettings {
    pub(crate) mode: Option<Mode>,
    pub(crate) password_file: Option<PathBuf>,
}

/// Applies the access control settings to a new cluster, and warns if an existing cluster has another mode.
pub(crate) async fn run(app: App, first: FoundingSettings) {
    tokio::join!(warn_of_other_mode(&app, first.mode), bootstrap(&app, first));
}

/// Warns if the `auth` setting differs from the cluster's mode, which takes precedence.
async fn warn_of_other_mode(app: &App, configured: Option<Mode>) {
    let Some(configured) = configured else { return };
    let actual = loop {
        // The mode may have changed while this node was down.
        if app.is_ready() && app.node.read_barrier(Instant::now() + LIMIT).await.is_ok() {
            match app.access.stance() {
                Stance::Open => break Mode::Off,
                Stance::Observing => break Mode::Observe,
                Stance::Enforcing => break Mode::Enforce,
                Stance::Starting => {}
            }
        }
        sleep(AGAIN).await;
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
async fn bootstrap(app: &App, first: FoundingSettings) {
    let FoundingSettings { mode, password_file } = first;
    let wanted = mode.or_else(|| app.access.is_reachable().then_some(Mode::Enforce));
    if let Some(mode) = wanted {
        choose(app, mode, password_file.as_deref()).await;
    }
    if app.access.is_reachable() && app.access.stance() == Stance::Open {
        tracing::warn!(
            "access control is not enforced and this node listens on a non-loopback address; any \
             client can read and write all data. See docs/security/authentication.md"
        );
    }
    let Some(path) = password_file else {
        if app.access.stance() == Stance::Enforcing && !access::has_admin(&app.node) {
            tracing::warn!(fix = ADVICE, "no administrator exists");
        }
        return;
    };
    let mut told = None;
    while !access::has_admin(&app.node) {
        match make_first(app, &path).await {
            Ok(_) => {}
            Err(why) => {
                let why = match why {
                    EditError::Refused(text) => text,
                    EditError::Busy | EditError::Failed(_) => format!("{why:?}"),
                };
                if told.as_ref() != Some(&why) {
                    tracing::warn!(
                        error = why,
                        fix = ADVICE,
                        "cannot create the first administrator"
                    );
                    told = Some(why);
                }
                sleep(AGAIN).await;
            }
        }
    }
}

/// Creates the administrator and then sets the mode. The order matters: clients retry while the
/// mode is unset, but some treat a rejected login as permanent.
async fn choose(app: &App, mode: Mode, password_file: Option<&Path>) {
    let node = &app.node;
    let mut is_made = false;
    loop {
        let is_new = judging::is_undecided(node);
        if !is_new && (app.access.stance() != Stance::Starting || node.feature_level() > 1) {
            return;
        }
        let deadline = Instant::now() + LIMIT;
        if let Some(path) = password_file
            && is_new
            && !is_made
        {
            match make_first(app, path).await {
                Err(EditError::Busy | EditError::Failed(_)) => {}
                // `bootstrap` tries again and reports the error.
                Ok(_) | Err(EditError::Refused(_)) => is_made = true,
            }
        }
        if is_new && (is_made || password_file.is_none()) {
            let actor = actor();
            let edit = Edit { deadline, ..app.edit(&actor) };
            match judging::set_mode(edit, mode, true).await {
                Ok(()) => {
                    tracing::info!(mode = %mode.as_str(), "access control initialized");
                    return;
                }
                Err(error) => tracing::debug!(?error, "cannot initialize access control; retrying"),
            }
        }
        let next = Revision(node.store().revision().0 + 1);
        drop(node.wait_revision(next, deadline).await);
    }
}

/// Returns the audit actor for changes that the settings cause.
fn actor() -> Actor {
    Actor { client: "the settings".to_owned(), ..Actor::default() }
}

/// Creates the first administrator. Returns false if one already exists.
async fn make_first(app: &App, path: &Path) -> Result<bool, EditError> {
    let refused = |why: String| EditError::Refused(format!("{}: {why}", path.display()));
    let password = file::password(path).map_err(EditError::Refused)?;
    let actor = actor();
    let edit = Edit { deadline: Instant::now() + LIMIT, ..app.edit(&actor) };
    let done = access::create_first(edit, &password);
    let is_first = done.await.map_err(|error| match error {
        EditError::Refused(text) => refused(text),
        EditError::Busy | EditError::Failed(_) => error,
    })?;
    if is_first {
        tracing::info!(user = access::FIRST, password_file = %path.display(), "initial administrator created");
    }
    Ok(is_first)
}
