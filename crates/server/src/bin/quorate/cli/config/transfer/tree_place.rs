//! Finds the namespace and the group that a tree gives to one of its directories.

use std::path::{Path, PathBuf};

use anyhow::Result;
use quorate::api::native_types::config::{ConfigList, ConfigSummary};
use quorate::codec::form::encoded;

use super::file_names::{NOTES_DIRECTORY, is_hidden};
use super::unmanaged::spellings;
use crate::cli::context::CommandContext;
use crate::client::config_metadata::MetadataFile;
use crate::client::response::error_status;

/// Returns the last `depth` components of a directory's path, if the files above them show that they
/// are in a tree.
pub(super) fn place_in_tree(directory: &Path, depth: usize) -> Option<Vec<String>> {
    candidates(directory, depth).into_iter().find_map(|(root, it)| is_tree(&root).then_some(it))
}

/// Like [`place_in_tree`], but also recognizes a tree by a namespace and group that have configurations
/// on the server. `inner_group` is a group that a namespace's directory contains.
pub(super) async fn find_place(
    ctx: &CommandContext,
    directory: &Path,
    depth: usize,
    inner_group: &str,
) -> Result<Option<Vec<String>>> {
    if let Some(place) = place_in_tree(directory, depth) {
        return Ok(Some(place));
    }
    for (_, place) in candidates(directory, depth) {
        let Some(namespace) = place.first() else { continue };
        let group = place.get(1).map_or(inner_group, String::as_str);
        if has_configs(ctx, namespace, group).await? {
            return Ok(Some(place));
        }
    }
    Ok(None)
}

/// Splits each spelling of a directory's path into a root and the last `depth` components.
fn candidates(directory: &Path, depth: usize) -> Vec<(PathBuf, Vec<String>)> {
    let mut paths = Vec::from_iter(spellings(directory));
    // A link can lead to another place in the tree, so the path as it was written comes first.
    let written = std::path::absolute(directory).ok();
    paths.sort_by_key(|it| Some(it) != written.as_ref());
    let split = paths.iter().filter_map(|path| {
        let root = path.ancestors().nth(depth)?;
        let below = path.strip_prefix(root).ok()?.iter();
        let place: Vec<_> = below.map(|it| it.to_string_lossy().into_owned()).collect();
        (!place.iter().any(|it| is_hidden(it))).then(|| (root.to_owned(), place))
    });
    split.collect()
}

async fn has_configs(ctx: &CommandContext, namespace: &str, group: &str) -> Result<bool> {
    let query = format!("namespace={}&group={}&limit=1", encoded(namespace), encoded(group));
    let path = format!("/quorate/v1/configs?{query}");
    match ctx.server.get_json::<ConfigList<ConfigSummary>>(&path).await {
        Ok(list) => Ok(list.configs.iter().any(|it| it.name.group == group)),
        // A directory's name need not be a valid ID.
        Err(error) if matches!(error_status(&error), Some(400 | 403)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The `about.toml` of another tool is invalid, and the sections of a flat directory's are data IDs.
fn is_tree(root: &Path) -> bool {
    let describes_tree = |file: MetadataFile| file.keys().all(|key| key.contains('/'));
    root.join(NOTES_DIRECTORY).is_dir()
        || MetadataFile::find(root)
            .iter()
            .any(|it| MetadataFile::read(it).is_ok_and(describes_tree))
}
