//! Every introductory page has a Chinese translation with the same code blocks.

use std::collections::BTreeMap;

use crate::markdown::{Page, all_pages};

const ENGLISH: &str = "docs/getting-started";
const CHINESE: &str = "docs/zh-CN";
/// The only getting-started page that is not translated, because it is for look-up.
const UNTRANSLATED: &str = "install.md";

/// Pages by file name.
type Pages = BTreeMap<String, Page>;

fn pages_in(directory: &str) -> Pages {
    let name = |page: &Page| Some(page.path.strip_prefix(directory).ok()?.to_str()?.to_owned());
    let pages = all_pages().into_iter().filter_map(|page| Some((name(&page)?, page)));
    pages.filter(|(name, _)| name != UNTRANSLATED).collect()
}

/// Returns one message for each page that lacks its counterpart, and each code block that differs.
fn differences(english: &Pages, chinese: &Pages) -> Vec<String> {
    let orphans = chinese.keys().filter(|name| !english.contains_key(*name));
    let mut found: Vec<_> = orphans.map(|name| format!("{name}: no English page")).collect();
    for (name, original) in english {
        let Some(translation) = chinese.get(name) else {
            found.push(format!("{name}: no translation"));
            continue;
        };
        let count = original.blocks.len().max(translation.blocks.len());
        let differing =
            (0..count).filter(|at| original.blocks.get(*at) != translation.blocks.get(*at));
        found.extend(differing.map(|at| format!("{name}: code block {} differs", at + 1)));
    }
    found
}

#[test]
fn chinese_pages_have_the_same_code_blocks() {
    let found = differences(&pages_in(ENGLISH), &pages_in(CHINESE));
    assert!(found.is_empty(), "update {CHINESE} to match {ENGLISH}:\n{}", found.join("\n"));
}

#[test]
fn translation_check_detects_missing_pages_and_changed_blocks() {
    let mut original = pages_in(ENGLISH);
    let mut copy = pages_in(ENGLISH);
    original.remove("migrate.md");
    copy.remove("connect.md");
    copy.get_mut("start.md").unwrap().blocks[0].text.push(' ');
    let deploy = &mut copy.get_mut("deploy.md").unwrap().blocks;
    let last = deploy.len();
    deploy.pop();
    let expected = [
        "migrate.md: no English page",
        "connect.md: no translation",
        &format!("deploy.md: code block {last} differs"),
        "start.md: code block 1 differs",
    ];
    assert_eq!(differences(&original, &copy), expected);
}

#[test]
fn chinese_pages_are_linked_and_marked_as_machine_translated() {
    let readme = Page::read("README.zh-CN.md");
    let links_to = |page: &Page, target: String| {
        let is_linked = page.prose.contains(&format!("]({target})"));
        assert!(is_linked, "{} does not link to {target}", page.path.display());
    };
    for (name, original) in pages_in(ENGLISH) {
        let translation = Page::read(format!("{CHINESE}/{name}"));
        links_to(&readme, format!("{CHINESE}/{name}"));
        links_to(&original, format!("../zh-CN/{name}"));
        links_to(&translation, format!("../getting-started/{name}"));
        assert!(translation.prose.contains("机器翻译"), "{name} lacks the translation notice");
    }
}
