//! Finds the namespace and the group that a tree gives to one of its directories.

use std::path::Path;

use super::file_names::{NOTES_DIRECTORY, is_hidden};
use super::unmanaged::spellings;
use crate::client::config_metadata::MetadataFile;

/// Returns the last `depth` components of a directory's path, if the directory above them is known to be
/// the root of a tree.
pub(super) fn place_in_tree(directory: &Path, depth: usize) -> Option<Vec<String>> {
    let mut paths = Vec::from_iter(spellings(directory));
    // A link can lead to another place in the tree, so the path as it was written comes first.
    let written = std::path::absolute(directory).ok();
    paths.sort_by_key(|it| Some(it) != written.as_ref());
    paths.iter().find_map(|path| {
        let root = path.ancestors().nth(depth)?;
        let below = path.strip_prefix(root).ok()?.iter();
        let place: Vec<_> = below.map(|it| it.to_string_lossy().into_owned()).collect();
        (!place.iter().any(|it| is_hidden(it)) && is_tree(root)).then_some(place)
    })
}

/// The `about.toml` of another tool is invalid, and the sections of a flat directory's are data IDs.
fn is_tree(root: &Path) -> bool {
    let describes_tree = |file: MetadataFile| file.keys().all(|key| key.contains('/'));
    root.join(NOTES_DIRECTORY).is_dir()
        || MetadataFile::find(root)
            .iter()
            .any(|it| MetadataFile::read(it).is_ok_and(describes_tree))
}
