//! Parses query strings, URL-encoded forms and multipart forms into ordered name-value pairs.
//!
//! Decoding is strict: a name or a requested value that is not percent-encoded UTF-8 is rejected.
//! Values are decoded on demand, into an allocation of exactly their size.

use std::borrow::Cow;

use memchr::{memchr, memchr_iter, memchr2};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Maximum number of parameters in a request, as in Nacos's servlet container.
pub(crate) const MAX_PAIRS: usize = 10_000;

/// Maximum number of items in a comma-separated list. A parsed item is many times its text's size.
pub(crate) const MAX_LIST_ITEMS: usize = 100_000;

/// Returns whether a comma-separated list has more than [`MAX_LIST_ITEMS`] items.
pub(crate) fn is_long_list(text: &str) -> bool {
    memchr_iter(b',', text.as_bytes()).nth(MAX_LIST_ITEMS - 1).is_some()
}

/// The reason parameters cannot be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FormError {
    /// A name or value is not percent-encoded UTF-8.
    #[error("a parameter is not valid percent-encoded UTF-8")]
    Encoding,
    /// A multipart form has missing or invalid boundaries.
    #[error("malformed multipart form")]
    Multipart,
    /// There are more than [`MAX_PAIRS`] parameters.
    #[error("too many parameters: the limit is {MAX_PAIRS}")]
    Count,
    /// A list has more than [`MAX_LIST_ITEMS`] items.
    #[error("too many items in a list: the limit is {MAX_LIST_ITEMS}")]
    LongList,
}

/// A request body that holds parameters.
#[derive(Debug, Clone, Copy)]
pub enum Form<'a> {
    /// No body, or a body of another content type.
    None,
    /// An `application/x-www-form-urlencoded` body.
    UrlEncoded(&'a [u8]),
    /// A `multipart/form-data` body.
    Multipart {
        /// The boundary from the `Content-Type` header.
        boundary: &'a str,
        body: &'a [u8],
    },
}

/// A value as the request has it.
#[derive(Debug, Clone, Copy)]
enum SentValue<'a> {
    PercentEncoded(&'a [u8]),
    Bytes(&'a [u8]),
    Text(&'a str),
}

impl<'a> SentValue<'a> {
    const fn as_bytes(self) -> &'a [u8] {
        match self {
            Self::PercentEncoded(bytes) | Self::Bytes(bytes) => bytes,
            Self::Text(text) => text.as_bytes(),
        }
    }
}

#[derive(Debug)]
struct Pair<'a> {
    name: Cow<'a, str>,
    value: SentValue<'a>,
}

impl<'a> Pair<'a> {
    fn decoded(&self) -> Result<Cow<'a, str>, FormError> {
        match self.value {
            SentValue::PercentEncoded(bytes) => decode(bytes),
            SentValue::Bytes(bytes) => text(bytes),
            SentValue::Text(text) => Ok(Cow::Borrowed(text)),
        }
    }
}

/// The parameters of a request. Query parameters precede form parameters.
#[derive(Debug)]
pub struct FormParams<'a> {
    pairs: Vec<Pair<'a>>,
    /// The raw content of the first file in a multipart form.
    file: Option<&'a [u8]>,
}

impl<'a> FormParams<'a> {
    /// Splits the query and the form into pairs, and decodes the names.
    ///
    /// # Errors
    /// A name is not percent-encoded UTF-8, the multipart form is malformed, or there are too many
    /// parameters.
    pub fn parse(query: &'a str, form: Form<'a>) -> Result<Self, FormError> {
        let mut parsed = Self { pairs: Vec::with_capacity(8), file: None };
        parsed.query(query)?;
        match form {
            Form::None => {}
            Form::UrlEncoded(body) => parsed.url_encoded(body)?,
            Form::Multipart { boundary, body } => parsed.multipart(boundary, body)?,
        }
        Ok(parsed)
    }

    /// Returns the first value of a parameter, decoded, or `None` if it is absent.
    ///
    /// # Errors
    /// [`FormError::Encoding`] when that value is not percent-encoded UTF-8.
    pub fn first(&self, name: &str) -> Result<Option<Cow<'a, str>>, FormError> {
        self.all(name).next().transpose()
    }

    /// Returns all values of a parameter, decoding them lazily.
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = Result<Cow<'a, str>, FormError>> {
        self.pairs.iter().filter(move |pair| pair.name == name).map(Pair::decoded)
    }

    /// Returns all names and decoded values, in order.
    pub(crate) fn decode_all(&self) -> Vec<(String, Result<String, FormError>)> {
        let owned = |pair: &Pair<'_>| (pair.name.to_string(), pair.decoded().map(Cow::into_owned));
        self.pairs.iter().map(owned).collect()
    }

    /// Returns all values of a parameter joined with commas, or `None` if it is absent.
    ///
    /// # Errors
    /// One of the values is not percent-encoded UTF-8, or the list is too long.
    pub(crate) fn list(&self, name: &str) -> Result<Option<String>, FormError> {
        let values = self.all(name).collect::<Result<Vec<_>, _>>()?;
        let list = (!values.is_empty()).then(|| values.join(","));
        if list.as_deref().is_some_and(is_long_list) { Err(FormError::LongList) } else { Ok(list) }
    }

    /// Returns the first non-blank value of the named parameters, or an empty string.
    ///
    /// # Errors
    /// A value that is examined is not percent-encoded UTF-8.
    pub(crate) fn first_non_blank(&self, names: &[&str]) -> Result<Cow<'a, str>, FormError> {
        for name in names {
            if let Some(value) = self.first(name)?
                && !value.trim().is_empty()
            {
                return Ok(value);
            }
        }
        Ok(Cow::Borrowed(""))
    }

    /// Returns the namespace of a request. If the route's `own` parameter is missing or blank, the
    /// names that other routes use apply, so that the request does not fall back to `public`.
    ///
    /// # Errors
    /// A value that is examined is not percent-encoded UTF-8.
    pub(crate) fn namespace(&self, own: &str) -> Result<Option<Cow<'a, str>>, FormError> {
        let names = [own, "namespaceId", "tenant", "namespace"];
        let mut values = names.into_iter().flat_map(|name| self.all(name));
        let named = values.find(|value| !value.as_ref().is_ok_and(|it| it.trim().is_empty()));
        named.map_or_else(|| self.first(own), |value| value.map(Some))
    }

    /// Returns whether the parameter has exactly this value, compared without decoding.
    pub(crate) fn is(&self, name: &str, value: &str) -> bool {
        self.pairs.iter().any(|pair| pair.name == name && pair.value.as_bytes() == value.as_bytes())
    }

    /// Returns whether the value of `name` evidently ended at an unencoded `&`: a later parameter
    /// has a raw line break, or several words as its name. Only the `free_text` parameters can contain
    /// a line break, and the `known` ones can end with one.
    pub(crate) fn is_cut_off(
        &self,
        name: &str,
        free_text: &[&str],
        known: impl Fn(&str) -> bool,
    ) -> bool {
        let mut pairs = self.pairs.iter().skip_while(|pair| pair.name != name);
        let Some(SentValue::PercentEncoded(sent)) = pairs.next().map(|it| it.value) else {
            return false;
        };
        pairs.filter(|pair| !free_text.contains(&pair.name.trim())).any(|Pair { name, value }| {
            let has_break = |bytes: &[u8]| memchr2(b'\n', b'\r', bytes).is_some();
            // A correctly encoded form that is read from a file can end with a line break.
            has_break(value.as_bytes().trim_ascii_end())
                || name.trim().contains(char::is_whitespace)
                || (has_break(value.as_bytes()) || has_break(name.as_bytes()))
                    && !known(name.trim())
                    && sent.iter().any(|byte| b" =\n".contains(byte))
        })
    }

    /// Returns the uploaded file.
    pub(crate) const fn file(&self) -> Option<&'a [u8]> {
        self.file
    }

    fn push(&mut self, name: Cow<'a, str>, value: SentValue<'a>) -> Result<(), FormError> {
        if self.pairs.len() == MAX_PAIRS {
            return Err(FormError::Count);
        }
        self.pairs.push(Pair { name, value });
        Ok(())
    }

    fn query(&mut self, query: &'a str) -> Result<(), FormError> {
        if memchr2(b'%', b'+', query.as_bytes()).is_some() {
            return self.url_encoded(query.as_bytes());
        }
        // Most queries have no escapes, so their parts need neither decoding nor UTF-8 validation.
        query.split('&').filter(|part| !part.is_empty()).try_for_each(|part| {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            self.push(Cow::Borrowed(name), SentValue::Text(value))
        })
    }

    fn url_encoded(&mut self, text: &'a [u8]) -> Result<(), FormError> {
        let mut start = 0;
        for end in memchr_iter(b'&', text).chain([text.len()]) {
            let part = text.get(std::mem::replace(&mut start, end + 1)..end).unwrap_or_default();
            if part.is_empty() {
                continue;
            }
            let (name, value) = split_once(part, b"=").unwrap_or((part, b""));
            self.push(decode(name)?, SentValue::PercentEncoded(value))?;
        }
        Ok(())
    }

    fn multipart(&mut self, boundary: &str, body: &'a [u8]) -> Result<(), FormError> {
        let delimiter = [b"\r\n--", boundary.as_bytes()].concat();
        // The first delimiter may be at the very start, without a preceding line break.
        let opening = delimiter.get(2..).ok_or(FormError::Multipart)?;
        let mut rest = match body.strip_prefix(opening) {
            Some(rest) => rest,
            None => split_once(body, &delimiter).ok_or(FormError::Multipart)?.1,
        };
        while !rest.starts_with(b"--") {
            let (_, part) = split_once(rest, b"\r\n").ok_or(FormError::Multipart)?;
            // `data` starts with the line break of the blank line after the headers. The delimiter
            // also starts with a line break, so it is found even if the part is empty.
            let (head, _) = split_once(part, b"\r\n\r\n").ok_or(FormError::Multipart)?;
            let data = part.get(head.len() + 2..).ok_or(FormError::Multipart)?;
            let (data, next) = split_once(data, &delimiter).ok_or(FormError::Multipart)?;
            let data = data.strip_prefix(b"\r\n").unwrap_or(b"");
            match parse_part(&text(head)?) {
                Some(FormPart::Field(name)) => {
                    self.push(Cow::Owned(name), SentValue::Bytes(data))?
                }
                Some(FormPart::File) => self.file = self.file.or(Some(data)),
                None => {}
            }
            rest = next;
        }
        Ok(())
    }
}

/// The type of a multipart form's part.
enum FormPart {
    Field(String),
    /// A part with a file name, which is not a parameter.
    File,
}

fn parse_part(head: &str) -> Option<FormPart> {
    let is_disposition = |line: &&str| {
        line.split_once(':')
            .is_some_and(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))
    };
    let mut field = None;
    for parameter in head.split("\r\n").find(is_disposition)?.split(';').skip(1) {
        let Some((key, value)) = parameter.split_once('=') else { continue };
        if key.trim().to_ascii_lowercase().starts_with("filename") {
            return Some(FormPart::File);
        }
        if key.trim().eq_ignore_ascii_case("name") {
            field = Some(FormPart::Field(value.trim().trim_matches('"').to_owned()));
        }
    }
    field
}

/// Splits `text` at the first occurrence of `mark`.
fn split_once<'a>(text: &'a [u8], mark: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let first = mark.first()?;
    let mut from = 0;
    loop {
        from += memchr(*first, text.get(from..)?)?;
        let (before, found) = text.split_at_checked(from)?;
        if let Some(after) = found.strip_prefix(mark) {
            return Some((before, after));
        }
        from += 1;
    }
}

fn text(bytes: &[u8]) -> Result<Cow<'_, str>, FormError> {
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|_| FormError::Encoding)
}

/// Decodes `%XX` and `+`, borrowing when there is nothing to decode.
///
/// # Errors
/// [`FormError::Encoding`] for an incomplete escape or invalid UTF-8.
pub fn decode(raw: &[u8]) -> Result<Cow<'_, str>, FormError> {
    if memchr2(b'%', b'+', raw).is_none() {
        return text(raw);
    }
    let escapes = memchr_iter(b'%', raw).count();
    let length = raw.len().checked_sub(escapes * 2).ok_or(FormError::Encoding)?;
    let mut decoded = Vec::with_capacity(length);
    let mut bytes = raw.iter();
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => match (bytes.next().and_then(hex), bytes.next().and_then(hex)) {
                (Some(high), Some(low)) => high << 4 | low,
                _ => return Err(FormError::Encoding),
            },
            b'+' => b' ',
            other => *other,
        });
    }
    String::from_utf8(decoded).map(Cow::Owned).map_err(|_| FormError::Encoding)
}

const fn hex(digit: &u8) -> Option<u8> {
    match *digit {
        digit @ b'0'..=b'9' => Some(digit - b'0'),
        digit @ b'a'..=b'f' => Some(digit - b'a' + 10),
        digit @ b'A'..=b'F' => Some(digit - b'A' + 10),
        _ => None,
    }
}

/// URL-encodes a string as Nacos does: letters, digits and `.*_-` are kept, a space becomes `+`,
/// and every other byte becomes `%XX`.
pub fn encoded(text: &str) -> String {
    let mut into = String::new();
    encode(text, &mut into);
    into
}

/// Like [`encoded`], but appends to `into`.
pub(crate) fn encode(text: &str, into: &mut String) {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'.').remove(b'*').remove(b'_').remove(b'-');
    for (index, word) in text.split(' ').enumerate() {
        if index > 0 {
            into.push('+');
        }
        into.extend(utf8_percent_encode(word, ESCAPED));
    }
}

/// Entry point of the fuzz target `form`. Checks that parsing terminates and that values
/// round-trip.
pub fn fuzz_form(bytes: &[u8]) {
    let (boundary, body) = split_once(bytes, b"\n").unwrap_or((b"x", bytes));
    let boundary = std::str::from_utf8(boundary).unwrap_or("x");
    let pairs = |query, form| FormParams::parse(query, form).map(|params| params.decode_all());
    let as_form = pairs("", Form::UrlEncoded(boundary.as_bytes()));
    assert_eq!(pairs(boundary, Form::None), as_form, "a query must parse like a form");
    for form in [Form::UrlEncoded(body), Form::Multipart { boundary, body }] {
        let Ok(params) = FormParams::parse(boundary, form) else { continue };
        assert!(params.pairs.len() <= MAX_PAIRS, "the number of pairs is bounded");
        for name in params.pairs.iter().take(16).map(|pair| pair.name.clone()) {
            let Ok(Some(value)) = params.first(&name) else { continue };
            let mut encoded = String::new();
            encode(&value, &mut encoded);
            assert_eq!(
                decode(encoded.as_bytes()).as_deref(),
                Ok(&*value),
                "encoding must round-trip"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn check(query: &str, form: Form<'_>, expected: &[(&str, &str)]) {
        let params = FormParams::parse(query, form).expect("well formed");
        let actual: Vec<_> = params
            .pairs
            .iter()
            .map(|pair| {
                (pair.name.to_string(), params.first(&pair.name).unwrap().unwrap().to_string())
            })
            .collect();
        let actual: Vec<_> =
            actual.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(actual, expected);
    }

    #[test]
    fn query_comes_before_the_form() {
        check("a=1&b=2", Form::UrlEncoded(b"c=3"), &[("a", "1"), ("b", "2"), ("c", "3")]);
        check("a=1", Form::UrlEncoded(b"a=2"), &[("a", "1"), ("a", "1")]);
        check("", Form::UrlEncoded(b"&a&&b=&=c&"), &[("a", ""), ("b", ""), ("", "c")]);
        check("x=a%3D1+%2B%25=", Form::None, &[("x", "a=1 +%=")]);
        check("x=%E6%B5%8B%e8%af%95&y=测", Form::None, &[("x", "测试"), ("y", "测")]);
        check("d%61taId=d", Form::None, &[("dataId", "d")]);
    }

    #[test]
    fn invalid_utf8_is_rejected() {
        for invalid in ["%", "%4", "%zz", "a%f", "%ff", "%E6%B5", "%+1"] {
            assert_eq!(decode(invalid.as_bytes()), Err(FormError::Encoding), "{invalid}");
            assert!(FormParams::parse(&format!("{invalid}=1"), Form::None).is_err(), "{invalid}");
            let query = format!("x={invalid}&y=1");
            let params = FormParams::parse(&query, Form::None).unwrap();
            assert_eq!(params.first("x"), Err(FormError::Encoding), "{invalid}");
            assert_eq!(params.first("y").unwrap().as_deref(), Some("1"));
        }
        assert_eq!(decode(&[0xff]), Err(FormError::Encoding));
    }

    #[test]
    fn decoded_values_have_exactly_their_size() {
        let Ok(Cow::Owned(value)) = decode(b"%e6%b5%8b+a%2B") else { panic!("owned") };
        assert_eq!((value.as_str(), value.capacity()), ("测 a+", value.len()));
        assert!(matches!(decode(b"plain"), Ok(Cow::Borrowed("plain"))));
    }

    #[test]
    fn parameter_count_is_bounded() {
        let enough = "a&".repeat(MAX_PAIRS);
        assert!(FormParams::parse(&enough, Form::None).is_ok());
        assert_eq!(
            FormParams::parse(&enough, Form::UrlEncoded(b"b")).err(),
            Some(FormError::Count)
        );
    }

    #[test]
    fn multipart_fields() {
        let body = "--B\r\nContent-Disposition: form-data; name=\"dataId\"\r\n\r\nd 1\r\n\
            --B\r\nContent-Type: text/plain\r\ncontent-disposition: form-data; name=content\r\n\r\n\
            a=%41\r\n--b\r\n--B\r\nContent-Disposition: form-data; name=\"empty\"\r\n\r\n\r\n\
            --B\r\nContent-Disposition: form-data; name=\"f\"; filename=\"x\"\r\n\r\nfile\r\n--B--\r\n";
        let form = |body| Form::Multipart { boundary: "B", body };
        check(
            "",
            form(body.as_bytes()),
            &[("dataId", "d 1"), ("content", "a=%41\r\n--b"), ("empty", "")],
        );
        check("", form(b"preamble\r\n--B--"), &[]);
        for broken in
            ["", "--B", "--B\r\n", "--B\r\nContent-Disposition: form-data; name=a\r\n\r\nx"]
        {
            let parsed = FormParams::parse("", form(broken.as_bytes()));
            assert_eq!(parsed.err(), Some(FormError::Multipart), "{broken:?}");
        }
    }

    #[test]
    fn encoding_matches_nacos() {
        let mut encoded = String::new();
        encode("a:b\u{2}G\u{1} *~测", &mut encoded);
        assert_eq!(encoded, "a%3Ab%02G%01+*%7E%E6%B5%8B");
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            fuzz_form(&bytes);
        }

        #[test]
        fn encoding_round_trips(text in any::<String>()) {
            let mut encoded = String::new();
            encode(&text, &mut encoded);
            let decoded = decode(encoded.as_bytes());
            prop_assert_eq!(decoded.as_deref(), Ok(&*text));
        }
    }
}
