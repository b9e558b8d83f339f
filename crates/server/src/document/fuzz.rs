//! Entry points of the fuzz targets `document` and `long_keys`.

use super::format::DocumentFormat;
use super::key_name::{KeyName, KeyRelation, MatchMode};
use super::replace::{OccurrenceForm, replace_all};
use super::{locate, lookup, readers};

/// The input is content, a key or an old value, and a new value, separated by zero bytes.
pub fn fuzz(bytes: &[u8]) {
    let input = String::from_utf8_lossy(bytes);
    let mut parts = input.splitn(3, '\0');
    let [text, name, value] = ["", "a.b", "1"].map(|default| parts.next().unwrap_or(default));
    lookup::fuzz(text, name, value);
    for format in DocumentFormat::KEYED {
        for form in [OccurrenceForm::Whole, OccurrenceForm::Delimited] {
            drop(replace_all(format, text, form, name, value));
        }
        if let Ok(tree) = readers::bare_tree(Some(format), text.as_bytes()) {
            drop(locate::definitions(&tree, text, &KeyName::new(name)));
        }
    }
}

/// The input is a name, a part of a key and the key's end, separated by zero bytes. The part is
/// repeated to the size of a large config, so work that is not linear exceeds the fuzzer's timeout.
pub fn fuzz_long_keys(bytes: &[u8]) {
    const KEY_BYTES: usize = 800_000;
    let input = String::from_utf8_lossy(bytes);
    let mut parts = input.splitn(3, '\0');
    let [name, part, end] = ["0.b", "0.", "x"].map(|default| parts.next().unwrap_or(default));
    let path = part.repeat(KEY_BYTES / part.len().max(1)) + end;
    let relation = |mode| KeyName::new(name).matcher(mode, [&*path].into_iter()).relation(&path);
    for mode in [MatchMode::Exact(DocumentFormat::Json), MatchMode::Exact(DocumentFormat::Yaml)] {
        assert_ne!(relation(mode), Some(KeyRelation::Ending));
    }
    let text = format!("{path}=b");
    let format = DocumentFormat::Properties;
    if let Ok(tree) = readers::bare_tree(Some(format), text.as_bytes()) {
        drop(locate::definitions(&tree, &text, &KeyName::new(name)));
    }
    drop(lookup::set(format, &text, name, "c"));
}
