//! Shortens text for error messages. Input can be megabytes long, and each level of escaping
//! multiplies it by up to six.

use std::borrow::Cow;

use serde_json::Value;

/// Bytes kept of a value that a message quotes.
const MAX_VALUE_BYTES: usize = 1024;
/// Bytes kept of a whole message.
const MAX_MESSAGE_BYTES: usize = 16 * 1024;

/// Shortens a value from a request. Use it before quoting the value with `{:?}`.
pub(crate) fn excerpt<T: AsRef<str> + ?Sized>(value: &T) -> Cow<'_, str> {
    cut_middle(value.as_ref(), MAX_VALUE_BYTES)
}

/// Shortens a complete error message.
pub(crate) fn limit_message(message: &str) -> Cow<'_, str> {
    cut_middle(message, MAX_MESSAGE_BYTES)
}

/// Shortens every string in the JSON body of an error.
pub(crate) fn limit_messages(body: &mut Value) {
    match body {
        Value::String(text) => *text = limit_message(text).into_owned(),
        Value::Array(items) => items.iter_mut().for_each(limit_messages),
        Value::Object(fields) => fields.values_mut().for_each(limit_messages),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Shortens two versions of a value so that both include their first difference.
pub fn around_difference(values: &[Option<String>; 2], max_chars: usize) -> [Option<String>; 2] {
    let [old, new] = values.each_ref().map(|it| it.as_deref().unwrap_or_default().chars());
    let excess = old.clone().count().max(new.clone().count()).saturating_sub(max_chars);
    let equal = old.zip(new).take_while(|(old, new)| old == new).count();
    let skipped = equal.saturating_sub(max_chars / 2).min(excess);
    values.each_ref().map(|value| {
        let mut rest = value.as_ref()?.chars().skip(skipped);
        let shown: String = rest.by_ref().take(max_chars).collect();
        let [start, end] =
            [skipped > 0, rest.next().is_some()].map(|it| if it { "..." } else { "" });
        Some(format!("{start}{shown}{end}"))
    })
}

/// Keeps both ends, because a message usually ends with what was expected.
fn cut_middle(text: &str, max_bytes: usize) -> Cow<'_, str> {
    if text.len() <= max_bytes {
        return Cow::Borrowed(text);
    }
    let (start, _) = text.split_at(text.floor_char_boundary(max_bytes / 2));
    let (_, end) = text.split_at(text.ceil_char_boundary(text.len() - max_bytes / 4));
    Cow::Owned(format!("{start}...{end}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_cut_between_characters() {
        assert_eq!(cut_middle("一二三四五", 15), "一二三四五");
        assert_eq!(cut_middle("一二三四五六", 16), "一二...六");
    }
}
