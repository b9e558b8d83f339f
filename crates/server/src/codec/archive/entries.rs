//! Reads the files of a ZIP archive, and normalizes the differences between ZIP tools, such as name
//! encodings and added system files.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};

use encoding_rs::{GBK, UTF_8};
use zip::ZipArchive;

use super::{ArchiveError, MAX_ENTRIES, MAX_ENTRY_BYTES, METADATA, OLD_METADATA, TAGS_COMMENT};

/// Maximum number of ZIP entries, including directories and the files that macOS adds for each file.
const MAX_ZIP_ENTRIES: usize = 5 * MAX_ENTRIES;

/// A file in an archive.
#[derive(Debug, Default)]
pub struct ArchiveEntry {
    /// The path, with `/` as the separator.
    pub name: String,
    pub content: Vec<u8>,
    /// The tags in the entry's comment.
    pub tags: Option<String>,
}

/// Counts the entries by the signature of their directory records, because the ZIP library loads
/// all records when it opens an archive.
fn check_count(bytes: &[u8]) -> Result<(), ArchiveError> {
    let excess = memchr::memmem::find_iter(bytes, b"PK\x01\x02").nth(MAX_ZIP_ENTRIES);
    excess.map_or(Ok(()), |_| Err(ArchiveError::too_many_entries()))
}

/// Returns the files of a ZIP archive in their order. See [`super::read`] for the arguments.
///
/// # Errors
/// The archive is malformed or too large.
pub fn unzip(
    bytes: &[u8],
    reserve: &mut dyn FnMut(usize) -> bool,
) -> Result<Vec<ArchiveEntry>, ArchiveError> {
    check_count(bytes)?;
    let Ok(mut zip) = ZipArchive::new(Cursor::new(bytes)) else { return Ok(Vec::new()) };
    // Reject duplicate names, because the ZIP library exposes only the last entry with a given
    // name.
    if zip.has_duplicate_names() {
        let reason = "it has several entries with the same name; extract it and create it again";
        return Err(ArchiveError::Unreadable(reason.to_owned()));
    }
    let mut entries: Vec<ArchiveEntry> = Vec::new();
    let mut positions = BTreeMap::new();
    for index in 0..zip.len() {
        let mut file =
            zip.by_index(index).map_err(|error| ArchiveError::Unreadable(error.to_string()))?;
        let name = normalize(file.name_raw())?;
        if name.is_empty() || name.ends_with('/') {
            continue;
        }
        if file.is_symlink() {
            let reason = format!("{name} is a symbolic link; add the file that it points to");
            return Err(ArchiveError::Unreadable(reason));
        }
        let tags = file.comment().strip_prefix(TAGS_COMMENT).map(str::to_owned);
        let content = inflate(&mut file, &name, reserve)?;
        match entries.get(*positions.entry(name.clone()).or_insert(entries.len())) {
            None => entries.push(ArchiveEntry { name, content, tags }),
            Some(first) if first.content == content => {}
            Some(_) => {
                let reason = format!("two entries with different contents map to {name}");
                return Err(ArchiveError::Unreadable(reason));
            }
        }
    }
    Ok(entries)
}

/// Decodes an entry name. Chinese editions of Windows write GBK, and some tools write backslashes.
fn normalize(raw: &[u8]) -> Result<String, ArchiveError> {
    let name = [UTF_8, GBK]
        .iter()
        .find_map(|encoding| encoding.decode_without_bom_handling_and_without_replacement(raw))
        .ok_or_else(|| {
            let name = String::from_utf8_lossy(raw);
            ArchiveError::Unreadable(format!("the entry name {name:?} is neither UTF-8 nor GBK"))
        })?;
    // Replace backslashes only after decoding, because the second byte of a GBK character can equal
    // a backslash.
    Ok(name.replace('\\', "/").trim_start_matches("./").trim_start_matches('/').to_owned())
}

/// Decompresses an entry without trusting the size that the archive declares.
fn inflate(
    file: &mut impl Read,
    name: &str,
    reserve: &mut dyn FnMut(usize) -> bool,
) -> Result<Vec<u8>, ArchiveError> {
    let mut content = Vec::new();
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let count = file
            .read(&mut buffer)
            .map_err(|error| ArchiveError::Unreadable(format!("{name}: {error}")))?;
        let Some(chunk) = buffer.get(..count).filter(|chunk| !chunk.is_empty()) else {
            return Ok(content);
        };
        if content.len() + chunk.len() > MAX_ENTRY_BYTES {
            let reason = format!("the entry {name} has more than {MAX_ENTRY_BYTES} bytes");
            return Err(ArchiveError::TooLarge(reason));
        }
        if !reserve(chunk.len()) {
            let reason = "its contents exceed the memory available for imports";
            return Err(ArchiveError::TooLarge(reason.to_owned()));
        }
        content.extend_from_slice(chunk);
    }
}

fn base_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Returns whether a path is that of an export's metadata file.
pub fn is_metadata(name: &str) -> bool {
    name == METADATA || name == OLD_METADATA
}

/// The files and directories that Windows, macOS, Linux and NAS devices add to a directory, other
/// than those whose names start with a dot.
const SYSTEM_NAMES: [&str; 10] = [
    "desktop.ini",
    "Thumbs.db",
    "ehthumbs.db",
    "ehthumbs_vista.db",
    "$RECYCLE.BIN",
    "System Volume Information",
    "__MACOSX",
    "Icon\r",
    "lost+found",
    "@eaDir",
];

/// The NTFS streams that become files, named `FILE:STREAM`, when Windows copies a file into WSL.
/// On NTFS, WSL and Cygwin write the colon as U+F03A.
const NTFS_STREAMS: [&str; 2] = ["Zone.Identifier", "encryptable"];

/// Returns whether operating systems give this name to a file or a directory that they add.
pub fn is_system_name(name: &str) -> bool {
    SYSTEM_NAMES.iter().any(|it| name.eq_ignore_ascii_case(it))
        || name
            .rsplit_once([':', '\u{f03a}'])
            .is_some_and(|(_, stream)| NTFS_STREAMS.contains(&stream))
}

/// Returns whether a file is certain to come from an operating system. Most names of such files are
/// also valid data IDs, so they count only if the content is binary.
pub(super) fn is_system_file(ArchiveEntry { name: path, content, .. }: &ArchiveEntry) -> bool {
    let name = base_name(path);
    let has_system_name = name.starts_with('.') && !is_metadata(name) || is_system_name(name);
    path.starts_with("__MACOSX/")
        || name == ".DS_Store"
        || has_system_name && (content.contains(&0) || std::str::from_utf8(content).is_err())
}

/// Finds the extra top-level directory that an archive has after a user extracts an export and
/// compresses the resulting directory. It is the directory that contains the metadata file or, if
/// there is no metadata, one that is named like a Nacos export.
pub fn find_root(files: &[ArchiveEntry]) -> Option<String> {
    let files: Vec<_> = files.iter().filter(|it| !is_system_file(it)).collect();
    let depth = |entry: &ArchiveEntry| entry.name.matches('/').count();
    let metadata = files.iter().filter(|entry| is_metadata(base_name(&entry.name)));
    let root = match metadata.min_by_key(|entry| depth(entry)) {
        Some(metadata) => metadata.name.rsplit_once('/')?.0,
        None if files.iter().all(|entry| depth(entry) == 2) => {
            let (root, _) = files.first()?.name.split_once('/')?;
            // A directory with any other name could be a namespace or a group.
            root.starts_with("nacos_config_export").then_some(root)?
        }
        None => return None,
    };
    let root = format!("{root}/");
    let relative: Option<Vec<_>> =
        files.iter().map(|entry| entry.name.strip_prefix(&root)).collect();
    let has_groups = relative?.iter().any(|name| name.contains('/'));
    has_groups.then_some(root)
}
