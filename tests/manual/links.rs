//! Relative links and their anchors resolve, and the two indexes list every page.

use std::collections::BTreeSet;
use std::path::PathBuf;

use regex::Regex;

use crate::markdown::{Page, all_pages, repository_root};

/// Returns the targets of all links that stay inside the repository.
fn relative_links(page: &Page) -> Vec<String> {
    let prose = Regex::new("`[^`\n]*`").unwrap().replace_all(&page.prose, "");
    let link = Regex::new(r"\]\(([^)\s]+)\)").unwrap();
    let targets = link.captures_iter(&prose).map(|found| found[1].to_owned());
    targets.filter(|target| !target.contains("://") && !target.starts_with("mailto:")).collect()
}

/// Returns the anchor that GitHub gives to each heading.
fn anchors(page: &Page) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in page.prose.lines().filter(|line| line.starts_with('#')) {
        let mut slug = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let numbered = (1..).map(|repeat| format!("{slug}-{repeat}"));
        let mut candidates = std::iter::once(slug.clone()).chain(numbered);
        let anchor = candidates.find(|anchor| !anchors.contains(anchor)).unwrap();
        anchors.insert(anchor);
    }
    anchors
}

/// Returns the file that a link points to, or `None` if the file or the anchor does not exist.
fn resolve(page: &Page, link: &str) -> Option<PathBuf> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let source = repository_root().join(&page.path);
    let file = if path.is_empty() { source } else { source.parent()?.join(path) };
    let file = file.canonicalize().ok()?;
    (anchor.is_empty() || anchors(&Page::read(&file)).contains(anchor)).then_some(file)
}

#[test]
fn relative_links_resolve() {
    let mut broken = Vec::new();
    for page in all_pages() {
        let links = relative_links(&page).into_iter().filter(|link| resolve(&page, link).is_none());
        broken.extend(links.map(|link| format!("{}: {link}", page.path.display())));
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn link_check_detects_missing_files_and_anchors() {
    let readme = Page::read("README.md");
    assert!(relative_links(&readme).contains(&"CHANGELOG.md".to_owned()));
    assert!(resolve(&readme, "#features").is_some());
    assert!(resolve(&readme, "#no-such-heading").is_none());
    assert!(resolve(&readme, "docs/no-such-page.md").is_none());
}

#[test]
fn indexes_list_every_page() {
    let mut listed = BTreeSet::new();
    for index in ["docs/README.md", "docs/contributing/README.md"].map(Page::read) {
        listed.extend(relative_links(&index).iter().filter_map(|link| resolve(&index, link)));
    }
    let missing: Vec<_> = all_pages()
        .into_iter()
        .map(|page| page.path)
        .filter(|path| path.starts_with("docs") && !listed.contains(&repository_root().join(path)))
        .collect();
    assert!(missing.is_empty(), "neither index links to {missing:?}");
}
