//! Pitfalls: well-formed content that makes an application fail, or read another value than its
//! author meant.

use quorate_core::content::ContentType;
use serde::Serialize;

/// A likely mistake. Its name is its code in the API. No message quotes the content, which may be
/// secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Pitfall {
    #[error("Spring Boot cannot load a tab here; use spaces")]
    Tab,
    #[error("the text after ! is read as a tag, not as a value; quote the value")]
    Tag,
    #[error("the value is empty, because & starts an anchor and # a comment; quote the value")]
    LostValue,
    #[error("Spring Boot misreads or cannot load this text without quotes; quote it")]
    NeedsQuotes,
    #[error("Spring Boot reads yes, no, on and off as booleans; quote it, or write true or false")]
    Boolean,
    #[error("this text is read as a number whose digits differ from those written; quote it")]
    ChangedNumber,
    #[error(
        "this line is read as text, not as a key or list item; check its indentation, and write \
         \": \" after a key and \"- \" before an item"
    )]
    NotAnEntry,
    #[error("Spring Boot cannot load an anchor name with . / : * or &; rename the anchor")]
    AnchorName,
    #[error("Spring Boot cannot load a further document that does not start with ---; add it")]
    DocumentStart,
    #[error("the application cannot decode this escape sequence; write the character itself")]
    Escape,
    #[error(
        "the content is nested too deeply for Spring Boot to load it (limits: 50 levels in YAML, \
         1,000 in JSON)"
    )]
    TooDeep,
    #[error("duplicate key: this value replaces an earlier one; remove one of them")]
    DuplicateKey,
    #[error("an invisible character or byte order mark changes the meaning here; remove it")]
    InvisibleCharacter,
    #[error("the character U+FFFD shows that text was decoded with the wrong encoding; retype it")]
    GarbledText,
    #[error("the backslash starts an escape sequence and is lost; write \\\\ to keep it")]
    Backslash,
    #[error("the quotation marks become part of the value; remove them")]
    LiteralQuotes,
    #[error("the placeholder has no closing brace, so it is not replaced; add the brace")]
    UnclosedPlaceholder,
    #[error("the trailing whitespace becomes part of the value; remove it, or write \\u0020")]
    TrailingWhitespace,
    #[error("the comment becomes part of the value; move it to its own line, or write \\#")]
    InlineComment,
    #[error("this line is not of the form key=value; properties have no sections or nesting")]
    NotAProperty,
    #[error(
        "the backslash that ends the previous line makes this line part of its value; write \\\\ \
         there, or indent this line"
    )]
    JoinedLine,
    #[error(
        "Spring Boot 3 does not start with spring.profiles as a key; from Spring Boot 2.4, write \
         spring.config.activate.on-profile"
    )]
    OldProfileKey,
    #[error(
        "Spring Boot does not start with this profile expression; put parentheses where & and | \
         meet, or add the missing profile name"
    )]
    ProfileExpression,
    #[error("Java cannot load this XML version; declare version 1.0")]
    Declaration,
    #[error("the declared encoding is wrong, because clients receive UTF-8; declare UTF-8")]
    Encoding,
    #[error("Spring Cloud Alibaba keeps only the text after this comment; move the comment")]
    SplitText,
    #[error(
        "the type text skips the syntax check, although the data ID's extension names a format; \
         omit the type, or give that format"
    )]
    TextType,
    #[error(
        "the type contradicts the data ID's extension: Quorate checks the content by its type, but \
         an application may parse it by the extension; change one of them"
    )]
    TypeMismatch,
    #[error("matches no existing config; check its patterns")]
    UnmatchedRule,
    #[error("the content has too many keys, so duplicates after this position are not reported")]
    TooManyKeys,
    #[error("further warnings from this position on are omitted")]
    MoreWarnings,
}

impl Pitfall {
    /// Returns the pitfall of publishing a data ID with a type that its extension does not imply.
    pub fn of_type(data_id: &str, kind: ContentType) -> Option<Self> {
        match (kind, ContentType::from_extension(data_id)) {
            // Text can have any syntax, and HTML has no check that the type `text` would skip.
            (_, ContentType::Text)
            | (ContentType::Unset, _)
            | (ContentType::Text, ContentType::Html) => None,
            (ContentType::Text, _) => Some(Self::TextType),
            (_, implied) => (kind != implied).then_some(Self::TypeMismatch),
        }
    }
}
