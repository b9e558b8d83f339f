//! Finds all names that a file has in a tree, through links to it or to its directories.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::file_names::visible_entries;
use crate::client::resource_name::ResourceName;
use crate::terminal::destination::Destination;
use crate::terminal::work_tree;

/// The places of a tree's namespaces, groups and linked files, by their resolved paths.
pub(super) struct TreeLinks(BTreeMap<PathBuf, Vec<Vec<String>>>);

impl TreeLinks {
    pub(super) fn of(root: &Path) -> Self {
        let mut links = Self(BTreeMap::new());
        links.scan(root, &[]);
        links
    }

    fn scan(&mut self, directory: &Path, parents: &[String]) {
        for name in visible_entries(directory) {
            let path = directory.join(&name);
            let place = [parents, std::slice::from_ref(&name)].concat();
            if place.len() < 3 && path.is_dir() {
                self.scan(&path, &place);
                self.0.entry(work_tree::resolve(&path)).or_default().push(place);
            } else if place.len() == 3
                && path.is_symlink()
                && let Ok(Destination::File(target)) = Destination::of(&path)
            {
                self.0.entry(work_tree::resolve(&target)).or_default().push(place);
            }
        }
    }

    /// Returns the names of a [resolved](work_tree::resolve) file, which need not exist.
    pub(super) fn names_of(&self, file: &Path) -> Vec<ResourceName> {
        let mut names = Vec::new();
        for ancestor in file.ancestors().take(3) {
            let below = file.strip_prefix(ancestor).unwrap_or(file).iter();
            let below: Vec<_> = below.map(|it| it.to_string_lossy().into_owned()).collect();
            for place in self.0.get(ancestor).into_iter().flatten() {
                if let [namespace, group, data_id] = &[place.as_slice(), &below].concat()[..] {
                    names.push(ResourceName::new(namespace, group, data_id));
                }
            }
        }
        names
    }
}
