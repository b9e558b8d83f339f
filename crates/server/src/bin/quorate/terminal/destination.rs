//! Decides where output goes when the user names a path for it.

use std::fs::{self, File, Metadata};
use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::fs::OFlags;

/// Maximum length of a chain of symbolic links, as on Linux.
pub(super) const MAX_LINKS: usize = 40;

/// The place that an output path stands for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// `-`, or another name for standard output, such as `/dev/stdout`.
    StandardOutput,
    /// A pipe, a character device or an inherited descriptor, which can be written but not replaced.
    Stream,
    Directory,
    /// A regular file or an unused name, after following symbolic links.
    File(PathBuf),
}

impl Destination {
    /// Classifies a path without opening it. Rejects a block device.
    pub(crate) fn of(path: &Path) -> Result<Self> {
        let metadata = if is_dash(path) {
            duplicate(io::stdout()).and_then(|file| file.metadata())
        } else {
            // Let the kernel follow the links first, so that its `protected_symlinks` rule applies.
            fs::metadata(path)
        };
        let found = match metadata {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            found => Some(found.with_context(|| cannot_write(path))?),
        };
        if let Some(found) = found {
            let name = name_of(path);
            ensure!(!found.file_type().is_block_device(), "{name} is a block device: name a file");
            if is_open_as(&found, io::stdout()) {
                return Ok(Self::StandardOutput);
            } else if found.is_dir() {
                return Ok(Self::Directory);
            } else if !found.is_file() {
                return Ok(Self::Stream);
            }
        }
        Self::follow_links(path).with_context(|| cannot_write(path))
    }

    fn follow_links(path: &Path) -> Result<Self> {
        let mut path = path.to_owned();
        for _ in 0..=MAX_LINKS {
            if is_descriptor(&path) {
                return Ok(Self::Stream);
            } else if !path.is_symlink() {
                return Ok(Self::File(path));
            }
            path = path.with_file_name(fs::read_link(&path)?);
        }
        bail!("too many levels of symbolic links")
    }
}

fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns the name of an output path in messages.
pub(crate) fn name_of(path: &Path) -> String {
    if is_dash(path) { "standard output".to_owned() } else { path.display().to_string() }
}

pub(crate) fn cannot_write(path: &Path) -> String {
    format!("cannot write {}", name_of(path))
}

fn duplicate(stream: impl AsFd) -> io::Result<File> {
    Ok(stream.as_fd().try_clone_to_owned()?.into())
}

fn is_open_as(file: &Metadata, stream: impl AsFd) -> bool {
    let open = duplicate(stream).and_then(|stream| stream.metadata());
    open.is_ok_and(|open| open.dev() == file.dev() && open.ino() == file.ino())
}

/// Returns whether a path such as `/dev/fd/3` names an open file, which may have no other name.
fn is_descriptor(path: &Path) -> bool {
    let dir = path.parent().and_then(|dir| dir.canonicalize().ok());
    dir.is_some() && dir == fs::canonicalize("/dev/fd").ok()
}

/// An open [`Destination::StandardOutput`] or [`Destination::Stream`] for binary data. The command's
/// summary then belongs on standard error.
pub(crate) struct BinaryStream(File);

impl BinaryStream {
    /// Opens a stream, which waits for the reader of a named pipe. Rejects a terminal.
    pub(crate) fn open(path: &Path, destination: &Destination) -> Result<Self> {
        let file = if *destination == Destination::StandardOutput {
            duplicate(io::stdout())
        } else {
            let flags = OFlags::NOCTTY.bits().cast_signed();
            File::options().append(true).custom_flags(flags).open(path)
        };
        let file = file.with_context(|| cannot_write(path))?;
        let name = name_of(path);
        ensure!(!file.is_terminal(), "{name} is a terminal: name a file, or redirect the output");
        let metadata = file.metadata().with_context(|| cannot_write(path))?;
        ensure!(
            metadata.file_type().is_char_device() || !is_open_as(&metadata, io::stderr()),
            "{name} is also standard error, whose messages would corrupt the data: redirect them \
             separately"
        );
        Ok(Self(file))
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    /// Makes the data durable if the stream is redirected to a file.
    pub(crate) fn finish(self) -> io::Result<()> {
        if self.0.metadata()?.is_file() { self.0.sync_all() } else { Ok(()) }
    }
}

/// A temporary file with mode 0600 that replaces a [`Destination::File`] atomically. Dropping it
/// before [`Self::commit`] leaves the destination unchanged.
pub(crate) struct PendingFile {
    file: File,
    /// Empty after the commit.
    temporary: PathBuf,
    target: PathBuf,
}

impl PendingFile {
    pub(crate) fn create(target: PathBuf) -> io::Result<Self> {
        let mut temporary = target.clone().into_os_string();
        temporary.push(".part");
        // Remove any file left by an interrupted command, because reusing it would keep its
        // permissions. If the removal fails, creating the new file reports an error.
        drop(fs::remove_file(&temporary));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
        Ok(Self { file, temporary: temporary.into(), target })
    }

    /// Returns the path at which the data can be read before the commit.
    pub(crate) fn path(&self) -> &Path {
        &self.temporary
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    pub(crate) fn commit(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.target)?;
        self.temporary.clear();
        // Ignore a failure, because the directory may be unreadable or not support fsync.
        drop(File::open(self.target.with_file_name(".")).and_then(|parent| parent.sync_all()));
        Ok(())
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        // Ignore a failure, because the command reports the error that ended it.
        drop(fs::remove_file(&self.temporary));
    }
}
