//! `quorate config edit`: opens a configuration in the user's editor, and publishes the result.

use std::fmt::Display;
use std::fs::{self, DirBuilder};
use std::io::IsTerminal;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, bail};
use quorate::api::native_types::plan::DiffScope;
use quorate::auth::credentials::tokens::random_id;
use quorate::codec::shell;

use super::{report, unchanged};
use crate::cli::context::{CommandContext, namespace_check};
use crate::cli::safe_changes::rollout::args::ApprovalFlag;
use crate::cli::safe_changes::submit::findings::{self, Mistakes};
use crate::cli::safe_changes::submit::plan::AtomicPlan;
use crate::cli::safe_changes::submit::{NotConfirmed, Question, Submission, submit};
use crate::client::change_request::publish;
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::client::response::ServerError;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::print_error;
use crate::terminal::prompt::prompt_choice;
use crate::terminal::text_file;

/// The edited content, in a temporary directory that only the user can read.
struct EditBuffer {
    directory: PathBuf,
    file: PathBuf,
    content: String,
}

impl EditBuffer {
    /// Deletes the temporary directory.
    fn remove(&self) {
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            print_error(&format!("warning: cannot delete {}: {error}", self.directory.display()));
        }
    }

    /// Appends the path of the draft to an error message, so that the edit is not lost.
    fn with_saved_path(&self, reason: impl Display) -> anyhow::Error {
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
        let after = text_file::read_unicode_content(&self.file)
            .map_err(|reason| self.with_saved_path(reason))?;
        let mut after = text_file::match_line_endings(&after, Some(before));
        if !before.is_empty() && !before.ends_with('\n') && after.ends_with('\n') {
            after.pop();
        }
        self.content = after;
        Ok(())
    }
}

/// The flags of the command.
pub(in crate::cli::config) struct EditFlags {
    pub(in crate::cli::config) is_confirmed: bool,
    pub(in crate::cli::config) force: bool,
    pub(in crate::cli::config) approval: ApprovalFlag,
}

/// Opens the editor until the user accepts or rejects the result.
pub(in crate::cli::config) async fn run(
    ctx: &CommandContext,
    name: &ResourceName,
    flags: &EditFlags,
) -> Result<CommandOutput> {
    let is_confirmed = flags.is_confirmed;
    let current = ctx.fetch_latest(name).await?;
    current.check_keeps_data_key(name, None)?;
    if current.content().is_some() {
        ctx.audit_reveal(name).await?;
    } else if !flags.force {
        findings::check_name(ctx, name).await?;
    }
    namespace_check::warn(ctx).await;
    if !is_confirmed && !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation: standard input is not a terminal. Pass --yes");
    }
    let before = current.content().unwrap_or_default();
    let mut draft = EditBuffer::open(name, before)?;
    loop {
        draft.run_editor(before)?;
        if draft.content == before {
            draft.remove();
            return Ok(unchanged(ctx, name).into());
        }
        let error = match publish_draft(ctx, name, &current, &draft, flags).await {
            Ok(output) => {
                draft.remove();
                return Ok(output);
            }
            Err(error) => error,
        };
        match error.downcast_ref() {
            Some(NotConfirmed { reply: 'e' }) => {}
            Some(NotConfirmed { .. }) => {
                print_error(&draft.with_saved_path("nothing was published").to_string());
                return Ok(unchanged(ctx, name).into());
            }
            None if !is_confirmed && wants_to_correct(&error) => {}
            None => return Err(draft.with_saved_path(error)),
        }
    }
}

/// Returns whether the content has a mistake or failed validation, and the user chooses to edit it again.
fn wants_to_correct(error: &anyhow::Error) -> bool {
    let is_invalid = ServerError::of(error).is_some_and(|it| it.code == "invalid_content");
    if !is_invalid && !error.is::<Mistakes>() {
        return false;
    }
    print_error(&format!("{error:#}"));
    prompt_choice("[E]dit again, or [q]uit:", "eq").is_ok_and(|reply| reply == 'e')
}

async fn publish_draft(
    ctx: &CommandContext,
    name: &ResourceName,
    original: &CurrentConfig,
    draft: &EditBuffer,
    flags: &EditFlags,
) -> Result<CommandOutput> {
    let EditFlags { is_confirmed, force, ref approval } = *flags;
    // Keep a concurrent change to the metadata. If the content has changed, the publish keeps the
    // original MD5, so that the server reports a conflict.
    let latest = ctx.fetch_latest(name).await?;
    let base = if latest.reported_md5 == original.reported_md5 { &latest } else { original };
    let change = publish(name, &draft.content, &FileMetadata::default(), base);
    let mut plan = AtomicPlan::new(vec![change.into()]);
    let question = |action: &str, replies, letters| {
        let question = Question { preview: String::new(), action: action.into(), replies, letters };
        (!is_confirmed).then_some(question)
    };
    // Repeating the command would start again from the stored content.
    let file = shell::quote(&draft.file.to_string_lossy());
    let mut request = format!("config publish {} {file} --request-approval", name.to_shell_words());
    request.extend(ctx.note.as_ref().map(|note| format!(" {}", shell::option("--note", note))));
    let approval_advice = Some(format!("request it with `{}`", ctx.command(&request)));
    let submission = Submission {
        flags: approval.into(),
        force,
        diffs: if is_confirmed { DiffScope::None } else { DiffScope::All },
        question: question("publish", "[Y]es, [n]o, [e]dit again:", "yne"),
        question_after_warning: question(
            "publish despite the warning",
            "[E]dit again, [y]es, [n]o:",
            "eyn",
        ),
        approval_advice,
        ..Submission::default()
    };
    let submitted = submit(ctx, &mut plan, submission).await?;
    Ok(report(ctx, name, &plan.changes, submitted, ""))
}
