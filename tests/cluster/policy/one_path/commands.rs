//! The commands that change configs, each with one command line and its effect.

use super::fixture::{Case, Contents, INITIAL, NEW, NEW_ACL};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Command {
    Publish,
    Set,
    Edit,
    Create,
    Delete,
    Replace,
    Promote,
    Copy,
    Import,
    Apply,
    Revert,
    Restore,
    GrayPromote,
}

impl Command {
    pub(super) const ALL: [Self; 13] = [
        Self::Publish,
        Self::Set,
        Self::Edit,
        Self::Create,
        Self::Delete,
        Self::Replace,
        Self::Promote,
        Self::Copy,
        Self::Import,
        Self::Apply,
        Self::Revert,
        Self::Restore,
        Self::GrayPromote,
    ];

    /// Returns the command line, for the shell of a [`Case`].
    pub(super) fn line(self) -> String {
        let words = match self {
            Self::Publish => "config publish app.yaml 'my configs/app.yaml'",
            Self::Set => "config set app.yaml pool=1000",
            Self::Edit => "config edit app.yaml --yes",
            Self::Create => "config create added.yaml 'my configs/app.yaml'",
            Self::Delete => "config delete acl.yaml app.yaml",
            Self::Replace => "config replace 1 1000",
            Self::Promote => "config promote staging/G/app.yaml $NS/$GROUP/app.yaml --key pool",
            Self::Copy => "config copy staging/G/app.yaml $NS/$GROUP/app.yaml --overwrite",
            Self::Import => "config import 'my configs' --overwrite",
            Self::Apply => "apply -f 'my configs'",
            Self::Revert => "config revert --revision $INITIAL",
            Self::Restore => "config restore --to $EARLIER",
            Self::GrayPromote => "config gray promote app.yaml --tag blue",
        };
        let editor = if self == Self::Edit { "EDITOR='sed -i s/1/1000/' " } else { "" };
        let has_target = matches!(self, Self::Promote | Self::Copy);
        let selection = if has_target { "" } else { " --namespace=$NS --group=$GROUP" };
        format!("{editor}quorate {words}{selection}")
    }

    /// Starts the gray release that `gray promote` needs.
    pub(super) async fn prepare(self, case: &Case<'_>) {
        if self == Self::GrayPromote {
            case.start_gray_release(NEW).await;
        }
    }

    /// Returns the contents after the command has succeeded.
    pub(super) fn result(self) -> Contents<'static> {
        match self {
            Self::Publish
            | Self::Set
            | Self::Edit
            | Self::Promote
            | Self::Copy
            | Self::GrayPromote => Contents { app: Some(NEW), ..INITIAL },
            Self::Replace | Self::Import | Self::Apply | Self::Revert | Self::Restore => {
                Contents { acl: Some(NEW_ACL), added: None, app: Some(NEW) }
            }
            Self::Create => Contents { added: Some(NEW), ..INITIAL },
            Self::Delete => Contents { acl: None, added: None, app: None },
        }
    }

    /// Returns a part of the preview on the standard output of a dry run.
    pub(super) fn preview(self) -> &'static str {
        // These commands list the configs instead of a diff.
        if matches!(self, Self::Delete | Self::Replace | Self::Revert) {
            "/app.yaml"
        } else {
            "+pool: 1000"
        }
    }

    pub(super) fn has_dry_run(self) -> bool {
        self != Self::Edit
    }

    pub(super) fn prints_undo_on_stdout(self) -> bool {
        matches!(self, Self::Apply | Self::Import | Self::Replace | Self::Restore)
    }
}
