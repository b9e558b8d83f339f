//! Opens the content of a configuration in the user's editor.

use std::fs::{self, DirBuilder};
use std::io::{BufRead, IsTerminal, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::Command;

use super::about::type_of;
use super::config::Live;
use super::difference::difference;
use super::name::Name;
use super::{Desk, saved};
use crate::access::tokens::random_id;
use crate::administer::show::{complain, print};

/// The edited content, in a temporary directory that only the user can read.
pub(super) struct Draft {
    folder: PathBuf,
    file: PathBuf,
    content: String,
}

impl Draft {
    pub(super) fn content(&self) -> &str {
        &self.content
    }

    /// Deletes the temporary directory.
    pub(super) fn remove(&self) {
        if let Err(error) = fs::remove_dir_all(&self.folder) {
            complain(&format!("warning: cannot delete {}: {error}", self.folder.display()));
        }
    }

    /// Appends the path of the draft to an error message, so that the edit is not lost.
    pub(super) fn kept(&self, why: &str) -> String {
        format!("{why}; your edit is saved in {}", self.file.display())
    }

    fn open(name: &Name, before: &str) -> Result<Self, String> {
        let folder = std::env::temp_dir().join(format!("quorate-{}", random_id()?));
        // Editors choose syntax highlighting by the file extension.
        let file = folder.join(&name.name);
        let made = DirBuilder::new().mode(0o700).create(&folder);
        made.and_then(|()| fs::write(&file, before))
            .map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        Ok(Self { folder, file, content: before.to_owned() })
    }

    /// Runs the editor and reads the result. Drops the final newline that editors add if the original
    /// had none.
    fn change(&mut self, before: &str) -> Result<(), String> {
        let variable = |name| std::env::var(name).ok().filter(|text| !text.trim().is_empty());
        let editor =
            variable("VISUAL").or_else(|| variable("EDITOR")).unwrap_or_else(|| "vi".to_owned());
        // The variable can include flags, such as `code --wait`.
        let run = Command::new("sh")
            .args(["-c", &format!("{editor} \"$1\""), "sh"])
            .arg(&self.file)
            .status();
        let is_done =
            run.map_err(|error| format!("cannot run editor {editor:?}: {error}"))?.success();
        if !is_done {
            let why = format!("editor {editor:?} failed: check $VISUAL and $EDITOR");
            if fs::read(&self.file).is_ok_and(|left| left == before.as_bytes()) {
                self.remove();
                return Err(why);
            }
            return Err(self.kept(&why));
        }
        let after = saved::read_content(&self.file, None).map_err(|why| self.kept(&why))?;
        let mut after = saved::with_line_ends(&after, Some(before));
        if !before.is_empty() && !before.ends_with('\n') && after.ends_with('\n') {
            after.pop();
        }
        self.content = after;
        Ok(())
    }
}

/// Prompts on stderr and returns the first letter of the reply. An empty reply selects the first letter
/// of `allowed`, and a letter that is not in `allowed` counts as `n`.
pub(super) fn ask(question: &str, allowed: &str) -> Result<char, String> {
    let mut out = std::io::stderr().lock();
    // The user can still reply if stderr is closed.
    drop(write!(out, "{question} ").and_then(|()| out.flush()));
    let mut line = String::new();
    std::io::stdin()
        .lock()
        .read_line(&mut line)
        .map_err(|error| format!("cannot read the reply: {error}"))?;
    let given = line.trim().chars().next().map(|letter| letter.to_ascii_lowercase());
    // End of input must not select the default.
    let default = if line.is_empty() { Some('n') } else { allowed.chars().next() };
    Ok(given.or(default).filter(|letter| allowed.contains(*letter)).unwrap_or('n'))
}

/// Opens the editor until the user accepts or rejects the result. Returns `None` if the content is
/// unchanged or rejected.
pub(super) async fn edit(
    desk: &Desk,
    name: &Name,
    live: &Live,
    is_confirmed: bool,
) -> Result<Option<Draft>, String> {
    if !is_confirmed && !std::io::stdin().is_terminal() {
        return Err(
            "cannot ask for confirmation: standard input is not a terminal. Pass --yes".to_owned()
        );
    }
    let before = live.content().unwrap_or_default();
    let mut draft = Draft::open(name, before)?;
    loop {
        draft.change(before)?;
        if draft.content == before {
            draft.remove();
            return Ok(None);
        }
        let content_type = live.text("type").unwrap_or_else(|| type_of(&name.name));
        let checked = desk.mistake(content_type, &draft.content).await;
        let mistake = checked.map_err(|why| draft.kept(&why))?;
        if let Some(mistake) = &mistake {
            complain(&format!("warning: invalid {content_type} in {name}: {mistake}"));
        }
        if is_confirmed {
            return Ok(Some(draft));
        }
        print(&difference((&name.to_string(), before), ("edited", &draft.content)));
        let (question, allowed) = if mistake.is_none() {
            ("Publish? [Y]es, [n]o, [e]dit again:", "yne")
        } else {
            ("Publish despite the syntax error? [E]dit again, [y]es, [n]o:", "eyn")
        };
        match ask(question, allowed).map_err(|why| draft.kept(&why))? {
            'y' => return Ok(Some(draft)),
            'e' => {}
            _ => {
                complain(&draft.kept("nothing was published"));
                return Ok(None);
            }
        }
    }
}
