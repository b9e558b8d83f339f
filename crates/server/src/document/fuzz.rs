//! Entry point of the fuzz target `document`.

use super::format::DocumentFormat;
use super::key_name::KeyName;
use super::lookup;
use super::replace::{OccurrenceForm, replace_all};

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
        drop(KeyName::parse(name).map(|it| it.locate(format, text.as_bytes())));
    }
}
