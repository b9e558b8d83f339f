//! Finds the configurations that were applied from another repository or from a later commit.
//!
//! An apply record does not name its source, but Git knows whether this branch has deleted a file or
//! has never had it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Once;

use super::file_names::{is_hidden, is_project_file};
use super::input::Layout;
use crate::client::config_metadata::METADATA_FILE;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::print_error;
use crate::terminal::work_tree;

/// Returns those of the names whose file the current branch has never had in `directory`. Returns none
/// if Git cannot tell: it is unusable, the clone is shallow, or it tracks no configuration there, as
/// with generated files.
pub(super) fn find(
    directory: &Path,
    layout: &Layout,
    names: &[&ResourceName],
) -> BTreeSet<ResourceName> {
    // A command can plan twice.
    static WARNING: Once = Once::new();
    let is_flat = *layout == Layout::Flat;
    if names.is_empty() || !tracks_configs(directory, if is_flat { 1 } else { 3 }) {
        return BTreeSet::new();
    }
    if work_tree::is_shallow(directory) {
        WARNING.call_once(|| {
            print_error(
                "warning: the clone is shallow, so --prune skips the check for files that this \
                 branch has never had; fetch the full history to enable it",
            );
        });
        return BTreeSet::new();
    }
    let file = |name: &ResourceName| if is_flat { name.name.clone() } else { name.to_string() };
    let paths: Vec<PathBuf> =
        names.iter().map(|name| work_tree::resolve(&directory.join(file(name)))).collect();
    let unknown =
        work_tree::never_committed(paths.iter().map(PathBuf::as_path)).unwrap_or_default();
    let foreign = names.iter().zip(&paths).filter(|(_, path)| unknown.contains(path.as_path()));
    let mut foreign: BTreeSet<_> = foreign.map(|(name, _)| ResourceName::clone(name)).collect();
    // The tree may have been moved since it had the file.
    let suffixes = foreign.iter().map(ResourceName::to_string).collect();
    let moved =
        work_tree::formerly_committed(&work_tree::resolve(directory), suffixes).unwrap_or_default();
    foreign.retain(|name| !moved.contains(&name.to_string()));
    foreign
}

/// Returns whether Git tracks a configuration's file, which is `depth` levels below the directory.
fn tracks_configs(directory: &Path, depth: usize) -> bool {
    let tracked = work_tree::tracked(&work_tree::resolve(directory));
    tracked.unwrap_or_default().iter().map(String::as_str).any(|path| {
        path.split('/').count() == depth
            && !path.split('/').any(is_hidden)
            && !path.rsplit('/').next().is_some_and(is_project_file)
            && path != METADATA_FILE
    })
}
