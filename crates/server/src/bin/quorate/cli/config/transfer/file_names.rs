//! Tells the files of configurations from the other files in a repository, by their names.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use quorate::codec::archive;

use crate::client::config_metadata::METADATA_FILE;
use crate::client::resource_name::ResourceName;

/// The directory at the root of a tree in which an export notes what it wrote.
pub(super) const NOTES_DIRECTORY: &str = ".quorate";

/// Returns the last component of a path, which must be UTF-8.
pub(super) fn file_name(path: &Path) -> Result<String> {
    let name = path.file_name().unwrap_or_default().to_str().map(str::to_owned);
    name.with_context(|| format!("the name of {} is not UTF-8; rename the file", path.display()))
}

/// Returns whether a name is that of a hidden file, an editor's backup or an operating system's file.
pub(super) fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || name.ends_with('~') || archive::is_system_name(name)
}

/// Returns the names in a directory that are not hidden. An unreadable directory has none.
pub(super) fn visible_entries(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|it| it.file_name().into_string().ok());
    names.filter(|it| !is_hidden(it)).collect()
}

/// Returns whether a path belongs to Git or to an export's notes. Listing it as ignored would add noise
/// to every run.
pub(super) fn is_tool_file(path: &str) -> bool {
    path.split('/').any(|part| part.starts_with(".git") || part == NOTES_DIRECTORY)
}

/// Returns whether a file name is that of documentation or of a common repository file.
pub(super) fn is_project_file(name: &str) -> bool {
    const STEMS: [&str; 11] = [
        "AUTHORS",
        "CHANGELOG",
        "CODEOWNERS",
        "CONTRIBUTING",
        "COPYING",
        "Dockerfile",
        "Jenkinsfile",
        "LICENSE",
        "Makefile",
        "NOTICE",
        "README",
    ];
    let (stem, extension) = name.rsplit_once('.').unwrap_or((name, ""));
    match extension.to_ascii_lowercase().as_str() {
        "md" | "adoc" | "rst" => true,
        "" | "txt" => STEMS.contains(&stem) || stem.eq_ignore_ascii_case("readme"),
        _ => false,
    }
}

/// Returns whether a configuration with this name can be stored as a `NAMESPACE/GROUP/DATA-ID`
/// file.
pub(super) fn can_be_file(ResourceName { namespace, group, name }: &ResourceName) -> bool {
    namespace != METADATA_FILE
        && ![namespace, group, name].iter().any(|part| is_hidden(part) || part.contains('/'))
}
