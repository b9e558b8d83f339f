//! A file of a tree as an export finds it, and its comparison with other versions.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use quorate_core::content::Md5;

use crate::terminal::destination::Destination;
use crate::terminal::file_transaction::{FileAction, FileChange};
use crate::terminal::{text_file, work_tree};

/// A file that need not exist.
pub(super) struct LocalFile {
    /// The path without symbolic links.
    pub(super) path: PathBuf,
    pub(super) seen: Option<Metadata>,
    pub(super) bytes: Vec<u8>,
}

impl LocalFile {
    /// # Errors
    /// The path is unreadable, not that of a regular file, or leaves its work tree through a link.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let Destination::File(target) = Destination::of(path)? else {
            bail!("{} is not a regular file", path.display());
        };
        work_tree::reject_escaping_links(path)?;
        let failure = || format!("cannot read {}", path.display());
        let seen = match fs::metadata(&target) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            seen => Some(seen.with_context(failure)?),
        };
        let bytes = seen.as_ref().map(|_| fs::read(&target)).transpose().with_context(failure)?;
        Ok(Self { path: work_tree::resolve(&target), seen, bytes: bytes.unwrap_or_default() })
    }

    pub(super) fn md5(&self) -> String {
        Md5::compute(&self.bytes).to_string()
    }

    pub(super) fn text(&self) -> String {
        let text = text_file::decode(&self.bytes, None);
        text.unwrap_or_else(|_| String::from_utf8_lossy(&self.bytes).into_owned())
    }

    /// Returns the MD5 of each content that the file can stand for, because editors and Git convert
    /// line endings, and add byte order marks.
    pub(super) fn digests(&self) -> BTreeSet<String> {
        if self.seen.is_none() {
            return BTreeSet::new();
        }
        let exact = String::from_utf8(self.bytes.clone()).ok();
        let texts = exact.into_iter().chain(text_file::decode(&self.bytes, None).ok());
        let variants = texts.flat_map(|text| {
            let plain = text.replace("\r\n", "\n");
            [plain.replace('\n', "\r\n"), plain, text]
        });
        variants.map(|it| Md5::compute(it.as_bytes()).to_string()).chain([self.md5()]).collect()
    }

    pub(super) fn change(self, action: FileAction) -> FileChange {
        FileChange { path: self.path, seen: self.seen, action }
    }
}
