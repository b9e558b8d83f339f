//! Opens the content of a configuration in the user's editor.

use std::fmt::Display;
use std::fs::{self, DirBuilder};
use std::io::IsTerminal;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, bail};
use quorate::auth::credentials::tokens::random_id;

use crate::cli::config::diff::{DiffSide, unified_diff};
use crate::cli::context::CommandContext;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{print, print_error};
use crate::terminal::prompt::prompt_choice;
use crate::terminal::text_file;

/// The edited content, in a temporary directory that only the user can read.
pub(super) struct EditBuffer {
    directory: PathBuf,
    file: PathBuf,
    content: String,
}

impl EditBuffer {
    pub(super) fn content(&self) -> &str {
        &self.content
    }

    /// Deletes the temporary directory.
    pub(super) fn remove(&self) {
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            print_error(&format!("warning: cannot delete {}: {error}", self.directory.display()));
        }
    }

    /// Appends the path of the draft to an error message, so that the edit is not lost.
    pub(super) fn with_saved_path(&self, reason: impl Display) -> anyhow::Error {
        anyhow!("{reason:#}; your edit is saved in {}", self.file.display())
    }

    fn open(name: &ResourceName, before: &str) -> Result<Self> {
        let directory = std::env::temp_dir().join(format!("quorate-{}", random_id()?));
        // Editors choose syntax highlighting by the file extension.
        let file = directory.join(&name.name);
        let created = DirBuilder::new().mode(0o700).create(&directory);
        created
            .and_then(|()| fs::write(&file, before))
            .with_context(|| format!("cannot write {}", file.display()))?;
        Ok(Self { directory, file, content: before.to_owned() })
    }

    /// Runs the editor and reads the result. Drops the final newline that editors add if the original
    /// had none.
    fn run_editor(&mut self, before: &str) -> Result<()> {
        let variable = |name| std::env::var(name).ok().filter(|text| !text.trim().is_empty());
        let editor =
            variable("VISUAL").or_else(|| variable("EDITOR")).unwrap_or_else(|| "vi".to_owned());
        // Run the editor through a shell, because `$VISUAL` or `$EDITOR` can include flags, as in
        // `code --wait`.
        let run = Command::new("sh")
            .args(["-c", &format!("{editor} \"$1\""), "sh"])
            .arg(&self.file)
            .status();
        let is_success = run.with_context(|| format!("cannot run editor {editor:?}"))?.success();
        if !is_success {
            let reason = format!("editor {editor:?} failed: check $VISUAL and $EDITOR");
            if fs::read(&self.file).is_ok_and(|saved_bytes| saved_bytes == before.as_bytes()) {
                self.remove();
                bail!(reason);
            }
            return Err(self.with_saved_path(reason));
        }
        let after = text_file::read_content(&self.file, None)
            .map_err(|reason| self.with_saved_path(text_file::without_flag(reason)))?;
        let mut after = text_file::match_line_endings(&after, Some(before));
        if !before.is_empty() && !before.ends_with('\n') && after.ends_with('\n') {
            after.pop();
        }
        self.content = after;
        Ok(())
    }
}

/// Opens the editor until the user accepts or rejects the result. Returns `None` if the content is
/// unchanged or rejected.
pub(super) async fn edit(
    ctx: &CommandContext,
    name: &ResourceName,
    current: &CurrentConfig,
    is_confirmed: bool,
) -> Result<Option<EditBuffer>> {
    if !is_confirmed && !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation: standard input is not a terminal. Pass --yes");
    }
    let before = current.content().unwrap_or_default();
    let mut draft = EditBuffer::open(name, before)?;
    loop {
        draft.run_editor(before)?;
        if draft.content == before {
            draft.remove();
            return Ok(None);
        }
        let content_type = current.type_to_send(name);
        let checked = ctx.warn_about_content(name, content_type, &draft.content).await;
        let is_clean = !checked.map_err(|reason| draft.with_saved_path(reason))?;
        if is_confirmed {
            return Ok(Some(draft));
        }
        print(&unified_diff(
            DiffSide::new(&name.to_string(), before),
            DiffSide::new("edited", &draft.content),
        ));
        let (question, allowed) = if is_clean {
            ("Publish? [Y]es, [n]o, [e]dit again:", "yne")
        } else {
            ("Publish despite the warning? [E]dit again, [y]es, [n]o:", "eyn")
        };
        match prompt_choice(question, allowed).map_err(|reason| draft.with_saved_path(reason))? {
            'y' => return Ok(Some(draft)),
            'e' => {}
            _ => {
                print_error(&draft.with_saved_path("nothing was published").to_string());
                return Ok(None);
            }
        }
    }
}
