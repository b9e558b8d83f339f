//! Edits a mapping in braces, whose entries need commas.

use super::TextEditor;
use super::placement::SiblingIndex;
use super::render::{CopiedKey, KeyPlacement, group_by, position};
use crate::document::outline::OutlineEntry;
use crate::document::text::{LINE_BREAKS, after_blanks, next_line, slice};

impl<'a> TextEditor<'a> {
    fn comma_after(&self, entry: &OutlineEntry) -> Option<usize> {
        let rest = slice(&self.code, entry.span.end..).trim_ascii_start();
        rest.starts_with(',').then(|| self.code.len() - rest.len())
    }

    fn has_own_lines(&self, entry: &OutlineEntry) -> bool {
        let rest = slice(&self.code, entry.span.end..).trim_start_matches([' ', '\t', ',']);
        self.indent_of(entry).is_some() && rest.starts_with(LINE_BREAKS)
    }

    /// Adds the keys that precede an entry in braces, and returns the others.
    fn add_between(
        &mut self,
        kept: &[&'a OutlineEntry],
        keys: Vec<CopiedKey<'a>>,
    ) -> Vec<CopiedKey<'a>> {
        let siblings = SiblingIndex::new(kept.to_vec(), &self.order, self.profile);
        let mut last = Vec::new();
        for (path, keys) in group_by(keys, CopiedKey::outer_path) {
            let Some(next) = kept.get(siblings.slot(path, position(&keys))) else {
                last.extend(keys);
                continue;
            };
            let indent = self.indent_of(next);
            let entry = self.renderer.entry(keys, KeyPlacement { indent, is_in_braces: true });
            match indent {
                Some(indent) => self.insert(self.above(next), format!("{indent}{entry},\n")),
                None => self.insert(next.span.start, entry + ", "),
            }
        }
        last
    }

    pub(super) fn edit_braces(
        &mut self,
        mapping: &OutlineEntry,
        kept: &[&'a OutlineEntry],
        removed: &[&OutlineEntry],
        keys: Vec<CopiedKey<'a>>,
    ) {
        let keys = self.add_between(kept, keys);
        let last_kept = kept.last();
        let Some(last) = mapping.children.last() else {
            if !keys.is_empty() {
                let entries = self.renderer.between_braces(keys, self.indent_of(mapping));
                self.insert(mapping.value.start + 1, entries);
            }
            return;
        };
        for entry in removed {
            let comma = self.comma_after(entry);
            if self.has_own_lines(entry) {
                self.delete_lines(entry.span.clone());
            }
            let end = comma.map_or(entry.span.end, |at| after_blanks(&self.text, at + 1));
            self.delete(entry.span.start..end);
        }
        let indent = self.indent_of(last).filter(|_| self.has_own_lines(last));
        let entries = self.renderer.entries(keys, KeyPlacement { indent, is_in_braces: true });
        let final_comma = if self.comma_after(last).is_some() { "," } else { "" };
        let kept_comma = last_kept.and_then(|it| self.comma_after(it));
        if entries.is_empty() {
            if let Some(at) = kept_comma.filter(|_| final_comma.is_empty()) {
                self.delete(at..indent.map_or(after_blanks(&self.text, at + 1), |_| at + 1));
            }
        } else if let Some(indent) = indent {
            if let Some(kept) = last_kept.filter(|_| kept_comma.is_none()) {
                self.insert(kept.span.end, ",".to_owned());
            }
            let lines = entries.join(&format!(",\n{indent}"));
            self.insert(
                next_line(&self.code, last.span.end),
                format!("{indent}{lines}{final_comma}\n"),
            );
        } else if last_kept.is_some_and(|it| it.span == last.span) {
            self.insert(last.span.end, format!(", {}", entries.join(", ")));
        } else {
            self.insert(last.span.start, entries.join(", "));
        }
    }
}
