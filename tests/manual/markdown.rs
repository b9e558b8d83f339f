//! Finds the Markdown pages of the repository and splits them into prose and code blocks.

use std::fs;
use std::path::{Path, PathBuf};

const GENERATED_DIRECTORIES: [&str; 3] = [".git", "target", "node_modules"];

pub(crate) fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

#[derive(Debug, PartialEq)]
pub(crate) struct CodeBlock {
    pub(crate) language: String,
    pub(crate) text: String,
}

impl CodeBlock {
    /// Returns the lines of an `sh` block, with continuation lines joined, and none for other blocks.
    pub(crate) fn shell_lines(&self) -> Vec<String> {
        if self.language != "sh" {
            return Vec::new();
        }
        let text = self.text.replace("\\\n", " ");
        text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
    }
}

pub(crate) struct Page {
    /// Path from the repository root.
    pub(crate) path: PathBuf,
    /// All lines outside fenced code blocks.
    pub(crate) prose: String,
    pub(crate) blocks: Vec<CodeBlock>,
}

impl Page {
    pub(crate) fn read(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        let text = fs::read_to_string(repository_root().join(path)).unwrap();
        let mut page = Self { path: path.to_owned(), prose: String::new(), blocks: Vec::new() };
        let mut open: Option<CodeBlock> = None;
        for line in text.lines() {
            match (line.trim_start().strip_prefix("```"), &mut open) {
                (Some(_), Some(_)) => page.blocks.extend(open.take()),
                (Some(language), None) => {
                    open = Some(CodeBlock { language: language.to_owned(), text: String::new() });
                }
                (None, Some(block)) => block.text.extend([line, "\n"]),
                (None, None) => page.prose.extend([line, "\n"]),
            }
        }
        assert!(open.is_none(), "{} has an unclosed code block", path.display());
        page
    }

    /// Returns the lines of all `sh` blocks, with continuation lines joined.
    pub(crate) fn shell_lines(&self) -> Vec<String> {
        self.blocks.iter().flat_map(CodeBlock::shell_lines).collect()
    }
}

pub(crate) fn all_pages() -> Vec<Page> {
    let root = repository_root();
    let mut pages = Vec::new();
    let mut directories = vec![root.clone()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let entry = entry.unwrap();
            let path = entry.path();
            if GENERATED_DIRECTORIES.iter().any(|name| entry.file_name() == *name) {
                continue;
            }
            if entry.file_type().unwrap().is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(Page::read(path.strip_prefix(&root).unwrap()));
            }
        }
    }
    pages
}
