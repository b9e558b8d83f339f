//! Limits the nesting of TOML before it is parsed.

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// Maximum nesting depth of tables and arrays.
pub(crate) const MAX_DEPTH: usize = 256;

/// Returns the byte offset at which TOML nesting first exceeds [`MAX_DEPTH`]. Deeper nesting risks a
/// stack overflow, because the parser limits brackets and dotted keys separately, but not their
/// combination.
pub(crate) fn excess_at(text: &str) -> Option<usize> {
    // `open` holds, for each open bracket, the depth that it adds: one level, plus one for each dot
    // in its key. `parts` counts the dots in the current key.
    let (mut open, mut parts) = (Vec::new(), 0);
    let mut depth = 0;
    for token in Source::new(text).lex() {
        match token.kind() {
            TokenKind::Dot => parts += 1,
            TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket => {
                open.push(parts + 1);
                depth += parts + 1;
                parts = 0;
            }
            TokenKind::RightCurlyBracket | TokenKind::RightSquareBracket => {
                depth -= open.pop().unwrap_or_default();
                parts = 0;
            }
            TokenKind::Comma | TokenKind::Newline => parts = 0,
            TokenKind::Equals
            | TokenKind::Whitespace
            | TokenKind::Comment
            | TokenKind::LiteralString
            | TokenKind::BasicString
            | TokenKind::MlLiteralString
            | TokenKind::MlBasicString
            | TokenKind::Atom
            | TokenKind::Eof => {}
        }
        if depth + parts > MAX_DEPTH {
            return Some(token.span().start());
        }
    }
    None
}
