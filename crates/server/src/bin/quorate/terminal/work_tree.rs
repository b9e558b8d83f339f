//! Asks Git about files: which are ignored, which content is committed, and which links leave
//! their work tree.
//!
//! `git status` and `git diff` would run the filters that a repository configures, and overlook files
//! that are marked as unchanged. The commands here run nothing that a repository names.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io::{ErrorKind, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};

use super::destination::MAX_LINKS;

/// The command that lists the files in the history of the commit and the paths on standard input.
const LOG: &str = "log --no-show-signature --no-follow --no-renames --full-history --root -m \
                   --format= --name-only -z --ignore-missing --stdin";

/// Returns the absolute path without symbolic links. The file and its directories need not exist.
pub(crate) fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|ancestor| {
        let mut resolved = fs::canonicalize(ancestor).ok()?;
        resolved.extend(path.strip_prefix(ancestor).ok()?);
        Some(resolved)
    });
    resolved.unwrap_or(path)
}

/// Returns the innermost work tree above a path whose directory is [resolved](resolve).
fn root_of(path: &Path) -> Option<&Path> {
    path.ancestors().skip(1).find(|it| it.join(".git").exists())
}

/// Checks every symbolic link on the way to a path, which need not exist. A link in a work tree can
/// come from any committer, who must not reach the other files of a CI runner.
///
/// # Errors
/// A link in a work tree leads out of that work tree, or into a `.git`.
pub(crate) fn reject_escaping_links(path: &Path) -> Result<()> {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    follow_links(PathBuf::new(), &path, &mut 0).map(drop)
}

/// Returns the place that `path` leads to from the directory `place`. `count` is the number of links
/// followed so far.
fn follow_links(mut place: PathBuf, path: &Path, count: &mut usize) -> Result<PathBuf> {
    for component in path.components().filter(|it| *it != Component::CurDir) {
        if component == Component::ParentDir {
            place.pop();
            continue;
        }
        let next = place.join(component);
        // The kernel rejects a path with more links.
        let Some(target) = link_target(&next)?.filter(|_| *count < MAX_LINKS) else {
            place = next;
            continue;
        };
        *count += 1;
        place = follow_links(place, &target, count)?;
        let Some(root) = root_of(&next) else { continue };
        let is_git = |part: &OsStr| part.eq_ignore_ascii_case(".git");
        ensure!(
            place.strip_prefix(root).is_ok_and(|below| !below.iter().any(is_git)),
            "the symbolic link {} leads out of the Git work tree {}, or into .git. Nothing was \
             changed. Remove the link, or move its target into the work tree",
            next.display(),
            root.display()
        );
    }
    Ok(place)
}

/// Returns the target, if a path is a symbolic link. A path that is too long is an error, because the
/// kernel can still reach it through other links.
fn link_target(path: &Path) -> Result<Option<PathBuf>> {
    match fs::read_link(path) {
        Err(error) if error.kind() == ErrorKind::InvalidFilename => {
            Err(error).with_context(|| format!("cannot read {}", path.display()))
        }
        target => Ok(target.ok()),
    }
}

/// Groups [resolved](resolve) paths by their work tree, and omits those outside any.
fn by_work_tree<'a>(paths: impl Iterator<Item = &'a Path>) -> BTreeMap<&'a Path, Vec<&'a Path>> {
    let mut trees: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for path in paths {
        if let Some(root) = root_of(path) {
            trees.entry(root).or_default().push(path);
        }
    }
    trees
}

/// Returns a path as Git expects it. The prefix keeps a leading colon from being read as syntax.
fn relative(root: &Path, path: &Path) -> Vec<u8> {
    [b"./".as_slice(), path.strip_prefix(root).unwrap_or(path).as_os_str().as_bytes()].concat()
}

/// Returns those of the [resolved](resolve) paths that `git add` would add: they are in a work tree,
/// and not ignored.
///
/// # Errors
/// A path is in a work tree, and Git is missing or fails.
pub(crate) fn committable<'a>(paths: impl Iterator<Item = &'a Path>) -> Result<BTreeSet<&'a Path>> {
    let mut committable = BTreeSet::new();
    for (root, paths) in by_work_tree(paths) {
        let input: Vec<u8> =
            paths.iter().flat_map(|path| relative(root, path).into_iter().chain([0])).collect();
        let output = git(root, &["check-ignore", "-z", "--stdin"], &input)?;
        let ignored: BTreeSet<_> = output.split(|it| *it == 0).collect();
        let is_ignored = |path: &Path| ignored.contains(relative(root, path).as_slice());
        committable.extend(paths.into_iter().filter(|path| !is_ignored(path)));
    }
    Ok(committable)
}

/// Returns the content that `HEAD` has for each of the [resolved](resolve) paths, if it has any.
///
/// # Errors
/// A path is in a work tree, and Git is missing or fails.
pub(crate) fn committed<'a>(
    paths: impl Iterator<Item = &'a Path>,
) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut contents = BTreeMap::new();
    for (root, mut paths) in by_work_tree(paths) {
        // Git reads one name per line.
        paths.retain(|path| !relative(root, path).iter().any(u8::is_ascii_control));
        let line = |path: &Path| [b"HEAD:".as_slice(), &relative(root, path), b"\n"].concat();
        let input: Vec<u8> = paths.iter().flat_map(|path| line(path)).collect();
        let output = git(root, &["cat-file", "--batch=%(objectsize)"], &input)?;
        let mut rest = output.as_slice();
        for path in paths {
            let (content, next) = split_object(rest).context("git cat-file ended early")?;
            contents.extend(content.map(|it| (path.to_owned(), it.to_vec())));
            rest = next;
        }
    }
    Ok(contents)
}

/// Returns those of the [resolved](resolve) paths that Git could commit, but that no commit in the
/// history of `HEAD` has.
///
/// # Errors
/// A path is in a work tree, and Git is missing or fails.
pub(crate) fn never_committed<'a>(
    paths: impl Iterator<Item = &'a Path>,
) -> Result<BTreeSet<&'a Path>> {
    let mut unknown = committable(paths)?;
    for (root, mut paths) in by_work_tree(unknown.iter().copied()) {
        paths.retain(|path| !relative(root, path).iter().any(u8::is_ascii_control));
        let mut input = b"HEAD\n--\n".to_vec();
        input.extend(paths.iter().flat_map(|path| relative(root, path).into_iter().chain(*b"\n")));
        let arguments: Vec<_> = ["--literal-pathspecs"].into_iter().chain(LOG.split(' ')).collect();
        let output = git(root, &arguments, &input)?;
        for name in output.split(|it| *it == 0) {
            unknown.remove(root.join(OsStr::from_bytes(name)).as_path());
        }
    }
    Ok(unknown)
}

/// Returns those of the path suffixes that a file in the history of `HEAD` has, unless Git still tracks
/// such a file outside the [resolved](resolve) directory.
///
/// # Errors
/// The directory is in a work tree, and Git is missing or fails.
pub(crate) fn formerly_committed(
    directory: &Path,
    mut suffixes: Vec<String>,
) -> Result<Vec<String>> {
    let root = directory.ancestors().find(|it| it.join(".git").exists());
    let Some(root) = root.filter(|_| !suffixes.is_empty()) else { return Ok(Vec::new()) };
    let patterns: Vec<_> = suffixes.iter().map(|it| format!(":(glob)**/{it}")).collect();
    let paths = |output: Vec<u8>| -> BTreeSet<PathBuf> {
        String::from_utf8_lossy(&output).split_terminator('\0').map(PathBuf::from).collect()
    };
    let input = format!("HEAD\n--\n{}\n", patterns.join("\n"));
    let past = paths(git(root, &LOG.split(' ').collect::<Vec<_>>(), input.as_bytes())?);
    let mut arguments = vec!["ls-files", "-z", "--"];
    arguments.extend(patterns.iter().map(String::as_str));
    let mut elsewhere = paths(git(root, &arguments, &[])?);
    elsewhere.retain(|path| !root.join(path).starts_with(directory));
    suffixes.retain(|suffix| {
        let has = |files: &BTreeSet<PathBuf>| files.iter().any(|it| it.ends_with(suffix));
        has(&past) && !has(&elsewhere)
    });
    Ok(suffixes)
}

/// Returns the files that Git tracks below a [resolved](resolve) directory, relative to it. Returns
/// none outside a work tree.
///
/// # Errors
/// The directory is in a work tree, and Git is missing or fails.
pub(crate) fn tracked(directory: &Path) -> Result<Vec<String>> {
    if !directory.ancestors().any(|it| it.join(".git").exists()) {
        return Ok(Vec::new());
    }
    let output = git(directory, &["ls-files", "-z"], &[])?;
    Ok(String::from_utf8_lossy(&output).split_terminator('\0').map(str::to_owned).collect())
}

/// Returns whether a directory is in a shallow clone, whose history lacks the deleted files.
pub(crate) fn is_shallow(directory: &Path) -> bool {
    let output = git(directory, &["rev-parse", "--is-shallow-repository"], &[]);
    output.is_ok_and(|it| it.starts_with(b"true"))
}

/// Returns the [resolved](resolve) paths that are in a work tree.
pub(crate) fn in_work_tree<'a>(paths: impl Iterator<Item = &'a Path>) -> BTreeSet<&'a Path> {
    by_work_tree(paths).into_values().flatten().collect()
}

/// Splits the first object from the output of `git cat-file`. A missing one has no size.
fn split_object(output: &[u8]) -> Option<(Option<&[u8]>, &[u8])> {
    let (header, rest) = output.split_at(output.iter().position(|it| *it == b'\n')? + 1);
    let Ok(size) = String::from_utf8_lossy(header).trim().parse::<usize>() else {
        return Some((None, rest));
    };
    let (content, rest) = rest.split_at_checked(size)?;
    Some((Some(content), rest.get(1..)?))
}

fn git(root: &Path, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>> {
    let mut command = Command::new("git");
    command.arg("-C").arg(root).args(["-c", "core.fsmonitor=", "-c", "core.hooksPath=/dev/null"]);
    // In a hook, these name the hook's repository.
    for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        command.env_remove(variable);
    }
    // A partial clone would fetch missing objects, through a program that it can configure.
    command.env("GIT_NO_LAZY_FETCH", "1").env("GIT_ALLOW_PROTOCOL", "none");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let failure = || format!("cannot run git in the work tree {}", root.display());
    let mut child = command.spawn().with_context(failure)?;
    let stdin = child.stdin.take();
    let output = thread::scope(|scope| {
        // If Git stops reading, its exit status tells why.
        scope.spawn(move || drop(stdin.map(|mut stdin| stdin.write_all(input))));
        child.wait_with_output()
    });
    let output = output.with_context(failure)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    // `check-ignore` exits with 1 if nothing is ignored.
    ensure!(
        matches!(output.status.code(), Some(0 | 1)),
        "git failed in the work tree {}: {}",
        root.display(),
        stderr.lines().next().unwrap_or("no message")
    );
    Ok(output.stdout)
}
