//! Compares a requested name with an existing one.

use super::item::NameDifference;

const EXTENSIONS: [&str; 9] =
    ["yml", "yaml", "properties", "json", "xml", "toml", "txt", "conf", "html"];
const SEPARATORS: [char; 3] = ['-', '_', '.'];
/// Length from which two words that differ in one inner letter are unlikely to be different words.
const LONG_WORD: usize = 5;
/// Length below which a word with one more letter is likely to be another word, as `us` and `usw`.
const SHORT_WORD: usize = 3;

/// Returns a name without its extension, if that is the name of a format.
pub(crate) fn stem(name: &str) -> &str {
    let is_format = |text: &str| EXTENSIONS.iter().any(|it| it.eq_ignore_ascii_case(text));
    name.rsplit_once('.').filter(|(_, extension)| is_format(extension)).map_or(name, |it| it.0)
}

/// Returns the stem in lowercase and without separators.
pub(crate) fn normalized(name: &str) -> String {
    stem(name).to_lowercase().replace(SEPARATORS, "")
}

/// Returns a hash of the digits in a name. Names that have a [`difference`] have the same digits.
pub(crate) fn digits_hash(name: &str) -> u64 {
    let digits = name.bytes().filter(u8::is_ascii_digit);
    digits.fold(0, |hash: u64, digit| hash.wrapping_mul(31).wrapping_add(u64::from(digit)))
}

/// Returns how two different names differ, or `None` if they are unrelated.
pub(crate) fn difference(requested: &str, existing: &str) -> Option<NameDifference> {
    if stem(requested) == stem(existing) {
        Some(NameDifference::Extension)
    } else if normalized(requested) == normalized(existing) {
        Some(NameDifference::Spelling)
    } else {
        // The second comparison finds a typo in the extension.
        typo(stem(requested), stem(existing))
            .or_else(|| typo(requested, existing).map(|_| NameDifference::Extension))
    }
}

/// Returns whether a requested namespace is the display name or the misspelled ID of another one.
pub(crate) fn means(requested: &str, id: &str, display_name: &str) -> bool {
    display_name.eq_ignore_ascii_case(requested)
        || difference(requested, id) == Some(NameDifference::Spelling)
}

/// Returns whether a write to the unused namespace `given` was probably meant for the namespace `id`.
pub fn is_misspelled_id(given: &str, id: &str) -> bool {
    // `testb` beside `test` is a sibling more often than a typo.
    let is_sibling = given.starts_with(id) || id.starts_with(given);
    !is_sibling && difference(given, id) == Some(NameDifference::Spelling)
        || extra_letter(id, given).is_some()
        || extra_letter(given, id) == Some(ExtraLetter::InnerOrDoubled)
}

/// The position of the one letter that a word has in addition.
#[derive(PartialEq, Eq)]
enum ExtraLetter {
    InnerOrDoubled,
    FirstOrLast,
}

/// Recognizes that `long` is `short` with one more letter in a word that is not too short.
fn extra_letter(long: &str, short: &str) -> Option<ExtraLetter> {
    let start = long.bytes().zip(short.bytes()).take_while(|(a, b)| a == b).count();
    let (head, tail) = long.as_bytes().split_at_checked(start)?;
    let (letter, rest) = tail.split_first()?;
    let before = head.iter().rev().take_while(|it| it.is_ascii_alphabetic()).count();
    let after = rest.iter().take_while(|it| it.is_ascii_alphabetic()).count();
    let is_extra = letter.is_ascii_alphabetic() && short.as_bytes().get(start..) == Some(rest);
    if !is_extra || before + after < SHORT_WORD {
        None
    } else if before > 0 && after > 0 || head.last() == Some(letter) {
        Some(ExtraLetter::InnerOrDoubled)
    } else {
        Some(ExtraLetter::FirstOrLast)
    }
}

/// Recognizes one missing, extra or wrong letter, or two swapped ones.
fn typo(one: &str, other: &str) -> Option<NameDifference> {
    let mut names = [one, other].map(|name| name.to_lowercase().chars().collect::<Vec<_>>());
    names.sort_by_key(Vec::len);
    let [short, long] = &names;
    let start = short.iter().zip(long).take_while(|(a, b)| a == b).count();
    let ends = short.get(start..)?.iter().rev().zip(long.iter().rev());
    let end = ends.take_while(|(a, b)| a == b).count();
    let edit = (short.get(start..short.len() - end)?, long.get(start..long.len() - end)?);
    // A digit tells shards, versions and regions apart, and a Chinese character is a whole word.
    if short.len() < 3 || !edit.0.iter().chain(edit.1).all(char::is_ascii_alphabetic) {
        return None;
    }
    // The distance takes quadratic time, so it is computed only for a short difference.
    if edit.1.len() > 2 || strsim::generic_damerau_levenshtein(edit.0, edit.1) != 1 {
        return None;
    }
    // Two letters that differ by one edit are swapped.
    let [letter] = edit.1 else { return Some(NameDifference::Spelling) };
    let before = long.iter().take(start).rev().take_while(|it| it.is_alphabetic()).count();
    let after = long.iter().skip(start + 1).take_while(|it| it.is_alphabetic()).count();
    // `orders` and `order`, or `nodea` and `nodeb`, can be different items.
    let is_suffix = after == 0 && (*letter == 's' || !edit.0.is_empty());
    let is_clear = before > 0 && !is_suffix && before + 1 + after >= LONG_WORD;
    let kind = if is_clear { NameDifference::Spelling } else { NameDifference::Similar };
    (before + after > 1).then_some(kind)
}

#[cfg(test)]
mod tests {
    use super::NameDifference::{Extension, Similar, Spelling};
    use super::difference;

    #[test]
    fn difference_accepts_one_edit_of_letters() {
        for (requested, existing, expected) in [
            ("paymnet", "payment", Some(Spelling)),
            ("paymnt", "payment", Some(Spelling)),
            ("paymant", "payment", Some(Spelling)),
            ("app.ymal", "app.yaml", Some(Extension)),
            ("order", "orders", Some(Similar)),
            ("pets", "vets", Some(Similar)),
            ("paymaat", "payment", None),
            ("paymt", "payment", None),
            ("shard1", "shard2", None),
        ] {
            assert_eq!(difference(requested, existing), expected, "{requested} {existing}");
        }
    }
}
