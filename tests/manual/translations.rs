//! The introductory pages and three guides have Chinese translations with the same code.

use std::collections::BTreeMap;
use std::path::Path;

use regex::{Captures, Regex};

use crate::markdown::{CodeBlock, Page, all_pages};

const INTRODUCTION: &str = "docs/getting-started";
/// The only getting-started page that is not translated, because it is for look-up.
const UNTRANSLATED: &str = "install.md";
const GUIDES: [&str; 3] =
    ["docs/guides/gitops.md", "docs/guides/teams.md", "docs/guides/policies.md"];
const CHINESE: &str = "docs/zh-CN";
const CHINESE_README: &str = "README.zh-CN.md";
/// Matches a comment that is on a line of its own, or at least two spaces after the code.
const COMMENT: &str = r"(?m)(?:^ *| {2,})# .*$";

/// Pages by file name.
type Pages = BTreeMap<String, Page>;

fn pages_where(is_selected: impl Fn(&Path) -> bool) -> Pages {
    let name = |page: &Page| page.path.file_name().unwrap().to_str().unwrap().to_owned();
    let pages = all_pages().into_iter().filter(|page| is_selected(&page.path));
    pages.map(|page| (name(&page), page)).collect()
}

fn english_pages() -> Pages {
    pages_where(|path| {
        let is_introductory = path.starts_with(INTRODUCTION) && !path.ends_with(UNTRANSLATED);
        is_introductory || GUIDES.iter().any(|guide| path == Path::new(guide))
    })
}

fn chinese_pages() -> Pages {
    pages_where(|path| path.starts_with(CHINESE))
}

/// Returns a block without the words of its comments. The host names in a comment stay, because
/// they tell the reader where to run the block.
fn without_comments(block: &CodeBlock) -> CodeBlock {
    let host = Regex::new(r"node-\d|every node").unwrap();
    let keep_hosts = |comment: &Captures<'_>| {
        let comment = comment[0].replace("每个节点", "every node");
        let hosts: Vec<_> = host.find_iter(&comment).map(|found| found.as_str()).collect();
        format!("# {}", hosts.join(" "))
    };
    let text = Regex::new(COMMENT).unwrap().replace_all(&block.text, keep_hosts).into_owned();
    CodeBlock { language: block.language.clone(), text }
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
        let code = |page: &Page, at: usize| page.blocks.get(at).map(without_comments);
        let differing = (0..count).filter(|at| code(original, *at) != code(translation, *at));
        found.extend(differing.map(|at| format!("{name}: code block {} differs", at + 1)));
    }
    found
}

#[test]
fn chinese_pages_have_the_same_code_blocks() {
    let found = differences(&english_pages(), &chinese_pages());
    assert!(found.is_empty(), "update {CHINESE} to match the English:\n{}", found.join("\n"));
}

#[test]
fn translation_check_detects_missing_pages_and_changed_blocks() {
    let mut original = english_pages();
    let mut copy = english_pages();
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
fn translation_check_ignores_comments_but_not_their_hosts() {
    let code = |text: &str| {
        without_comments(&CodeBlock { language: "sh".to_owned(), text: text.to_owned() })
    };
    let original = code("# On node-2\nmv a b  # Keep a copy\n");
    assert_eq!(original, code("# 在 node-2 上运行\nmv a b  # 保留副本\n"));
    assert_ne!(original, code("# 在 node-1 上运行\nmv a b  # 保留副本\n"));
    assert_ne!(original, code("# 在 node-2 上运行\nmv a c  # 保留副本\n"));
}

#[test]
fn chinese_pages_have_chinese_comments() {
    let comment = Regex::new(COMMENT).unwrap();
    for (name, page) in chinese_pages() {
        for found in page.blocks.iter().flat_map(|block| comment.find_iter(&block.text)) {
            assert!(!found.as_str().is_ascii(), "{name}: translate {:?}", found.as_str());
        }
    }
}

#[test]
fn chinese_pages_are_linked_and_marked_as_machine_translated() {
    let readme = Page::read(CHINESE_README);
    let links_to = |page: &Page, target: String| {
        let is_linked = page.prose.contains(&format!("]({target})"));
        assert!(is_linked, "{} does not link to {target}", page.path.display());
    };
    for (name, original) in english_pages() {
        let translation = Page::read(format!("{CHINESE}/{name}"));
        let path = original.path.to_str().unwrap();
        links_to(&readme, format!("{CHINESE}/{name}"));
        links_to(&original, format!("../zh-CN/{name}"));
        links_to(&translation, path.replace("docs/", "../"));
        assert!(!readme.prose.contains(path), "{CHINESE_README} links to the English {name}");
        assert!(translation.prose.contains("机器翻译"), "{name} lacks the translation notice");
    }
}
