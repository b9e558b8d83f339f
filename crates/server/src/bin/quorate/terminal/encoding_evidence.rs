//! Weighs whether a file that is valid in UTF-8 and in another encoding was written as UTF-8. About
//! one in six GBK characters is also a two-byte UTF-8 sequence, so short texts often are both.

use std::collections::BTreeSet;

use encoding_rs::Encoding;

/// The number of different two-byte characters that text in another encoding rarely forms by chance.
const MANY_CHARACTERS: usize = 4;

/// The encoding in which a file was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EncodingEvidence {
    Utf8,
    Other,
    Unclear,
}

/// The alphabet of a character that has at most two bytes in UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Alphabet {
    /// Digits, punctuation, accents and the symbols of units, which fit beside any letter.
    Any,
    Latin,
    Greek,
    Cyrillic,
    Armenian,
    Hebrew,
    Arabic,
    /// Phonetic, historic and unassigned characters.
    Rare,
}

impl Alphabet {
    const fn of(character: char) -> Self {
        match character {
            'A'..='Z' | 'a'..='z' | '\u{c0}'..='\u{24f}' => Self::Latin,
            '\0'..='\u{7f}' | '\u{a0}'..='\u{bf}' | '\u{300}'..='\u{36f}' | 'μ' | 'Ω' => {
                Self::Any
            }
            '\u{384}'..='\u{3ce}' => Self::Greek,
            '\u{400}'..='\u{4ff}' => Self::Cyrillic,
            '\u{531}'..='\u{58a}' => Self::Armenian,
            '\u{5b0}'..='\u{5f4}' => Self::Hebrew,
            '\u{60c}'..='\u{6ff}' => Self::Arabic,
            _ => Self::Rare,
        }
    }
}

/// Returns whether text has a character of no common alphabet, or a word that mixes alphabets.
fn is_garbled(text: &str) -> bool {
    let mut previous = Alphabet::Any;
    text.chars().map(Alphabet::of).any(|alphabet| {
        let neighbor = std::mem::replace(&mut previous, alphabet);
        let is_mixed = alphabet != neighbor && ![alphabet, neighbor].contains(&Alphabet::Any);
        is_mixed || alphabet == Alphabet::Rare
    })
}

/// Judges a file by `text`, its reading as UTF-8.
pub(super) fn weigh(text: &str, other: &'static Encoding) -> EncodingEvidence {
    // ISO-2022-JP has only ASCII bytes.
    if text.is_ascii() {
        return EncodingEvidence::Other;
    }
    // In an encoding such as Latin-1, a UTF-8 sequence is no real text: `é` becomes `Ã©`.
    if other.is_single_byte() || text.chars().any(|it| it.len_utf8() > 2) {
        return EncodingEvidence::Utf8;
    }
    let different: BTreeSet<_> = text.chars().filter(|it| !it.is_ascii()).collect();
    match (different.len() >= MANY_CHARACTERS, is_garbled(text)) {
        (true, false) => EncodingEvidence::Utf8,
        (false, true) => EncodingEvidence::Other,
        (true, true) | (false, false) => EncodingEvidence::Unclear,
    }
}
