//! Writes and removes several files, so that a failure leaves all of them as they were.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use quorate::auth::credentials::tokens::random_id;

use super::output::print_error;

/// The new state of a file.
pub(crate) enum FileAction {
    /// Writes the content. An existing file keeps its mode.
    Write(Vec<u8>),
    /// Writes the content with mode 0600.
    WritePrivate(Vec<u8>),
    Remove,
}

/// The change of one file.
pub(crate) struct FileChange {
    /// The file itself, not a symbolic link to it.
    pub(crate) path: PathBuf,
    /// The file when the change was decided, or `None` if it did not exist.
    pub(crate) seen: Option<Metadata>,
    pub(crate) action: FileAction,
}

/// The way to take back one step.
enum UndoStep {
    RemoveDirectory(PathBuf),
    RemoveFile(PathBuf),
    Restore { backup: PathBuf, path: PathBuf },
}

/// Makes all changes in their order, or none.
///
/// # Errors
/// A file cannot be written, or is no longer as it was seen.
pub(crate) fn commit(changes: &[FileChange]) -> Result<()> {
    let mut steps = Vec::new();
    let result = run(changes, &mut steps);
    for step in steps.iter().rev() {
        let (cleanup, path) = match step {
            UndoStep::Restore { backup, .. } if result.is_ok() => (fs::remove_file(backup), backup),
            _ if result.is_ok() => continue,
            // A rename does nothing if both names are links to one file.
            UndoStep::Restore { backup, path } => {
                (fs::rename(backup, path).and_then(|()| fs::remove_file(backup)), backup)
            }
            UndoStep::RemoveFile(path) => (fs::remove_file(path), path),
            UndoStep::RemoveDirectory(path) => (fs::remove_dir(path), path),
        };
        if let Some(error) = cleanup.err().filter(|it| it.kind() != io::ErrorKind::NotFound) {
            print_error(&format!("warning: {} is left behind: {error}", path.display()));
        }
    }
    result
}

fn run(changes: &[FileChange], steps: &mut Vec<UndoStep>) -> Result<()> {
    let id = random_id()?;
    // A rename stays within a file system, and the readers of a tree ignore a hidden name.
    let beside = |path: &Path, index: usize, suffix: &str| {
        path.with_file_name(format!(".quorate-{id}-{index}.{suffix}"))
    };
    let failure = |path: &Path| format!("cannot write {}", path.display());
    for (index, change) in changes.iter().enumerate() {
        let path = &change.path;
        stage(change, &beside(path, index, "new"), steps).with_context(|| failure(path))?;
    }
    for (index, change) in changes.iter().enumerate() {
        let path = &change.path;
        let stamp = |it: &Metadata| (it.ino(), it.len(), it.modified().ok());
        ensure!(
            fs::symlink_metadata(path).ok().as_ref().map(stamp) == change.seen.as_ref().map(stamp),
            "{} has changed while the command ran, or the file system ignores case and another \
             file has that name",
            path.display()
        );
        replace(change, &beside(path, index, "new"), beside(path, index, "old"), steps)
            .with_context(|| failure(path))?;
    }
    Ok(())
}

/// Writes the new content to `staged`.
fn stage(change: &FileChange, staged: &Path, steps: &mut Vec<UndoStep>) -> io::Result<()> {
    let (content, mode) = match &change.action {
        FileAction::Write(content) => (content, change.seen.as_ref().map(|it| it.mode() & 0o777)),
        FileAction::WritePrivate(content) => (content, Some(0o600)),
        FileAction::Remove => return Ok(()),
    };
    let missing: Vec<_> = staged.ancestors().skip(1).take_while(|it| !it.exists()).collect();
    for directory in missing.into_iter().rev() {
        fs::create_dir(directory)?;
        steps.push(UndoStep::RemoveDirectory(directory.to_owned()));
    }
    let mut file =
        File::options().write(true).create_new(true).mode(mode.unwrap_or(0o666)).open(staged)?;
    steps.push(UndoStep::RemoveFile(staged.to_owned()));
    if let Some((seen, mode)) = change.seen.as_ref().zip(mode) {
        // Only root can keep another user's file in that user's hands, and some file systems have
        // neither owners nor modes.
        drop(fchown(&file, None, Some(seen.gid())));
        drop(fchown(&file, Some(seen.uid()), None));
        drop(file.set_permissions(Permissions::from_mode(mode)));
    }
    file.write_all(content)
}

/// Moves the existing file to `backup`, and `staged` into its place.
fn replace(
    FileChange { path, seen, action }: &FileChange,
    staged: &Path,
    backup: PathBuf,
    steps: &mut Vec<UndoStep>,
) -> io::Result<()> {
    let is_removal = matches!(action, FileAction::Remove);
    if seen.is_some() {
        // With a link, the file never goes missing. Not every file system has links.
        if is_removal || fs::hard_link(path, &backup).is_err() {
            fs::rename(path, &backup)?;
        }
        steps.push(UndoStep::Restore { backup, path: path.clone() });
    }
    if !is_removal {
        fs::rename(staged, path)?;
        steps.extend(seen.is_none().then(|| UndoStep::RemoveFile(path.clone())));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_at_last_file_restores_the_others() {
        let home = tempfile::tempdir().unwrap();
        let path = |name: &str| home.path().join(name);
        let names = ["changed", "last", "removed"];
        names.iter().for_each(|name| fs::write(path(name), "old").unwrap());
        let change = |name: &str, action: FileAction| FileChange {
            path: path(name),
            seen: fs::metadata(path(name)).ok(),
            action,
        };
        let write = || FileAction::Write(b"new".to_vec());
        let changes = [
            change("changed", write()),
            change("a/b/created", write()),
            change("removed", FileAction::Remove),
            change("last", write()),
        ];
        let listing = || {
            let files = fs::read_dir(home.path()).unwrap().map(|it| it.unwrap().file_name());
            let mut files: Vec<_> = files.collect();
            files.sort();
            files
        };
        fs::write(path("last"), "edited").unwrap();

        let error = commit(&changes).unwrap_err().to_string();
        assert!(error.contains("last has changed"), "{error}");
        assert_eq!(listing(), names);
        let contents = names.map(|name| fs::read_to_string(path(name)).unwrap());
        assert_eq!(contents, ["old", "edited", "old"]);

        commit(&changes[..3]).unwrap();
        assert_eq!(listing(), ["a", "changed", "last"]);
        assert_eq!(fs::read_to_string(path("changed")).unwrap(), "new");
    }
}
