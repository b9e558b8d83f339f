//! Decodes the escape sequences of string literals and of `COPY` fields.

/// The meaning of a backslash in a literal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Escapes {
    /// An ordinary character.
    None,
    MySql,
    /// PostgreSQL's `E'…'`.
    Postgres,
    /// The text format of PostgreSQL's `COPY`.
    Copy,
}

/// Decodes the text between two quotes. A doubled `quote` stands for one. Returns `None` for an
/// invalid escape sequence.
pub(super) fn decode(raw: &[u8], quote: Option<u8>, escapes: Escapes) -> Option<Vec<u8>> {
    let mut decoded = Vec::with_capacity(raw.len());
    let mut rest = raw;
    while let [byte, tail @ ..] = rest {
        rest = tail;
        if *byte == b'\\' && escapes == Escapes::MySql {
            mysql_escape(&mut rest, &mut decoded)?;
        } else if *byte == b'\\' && escapes != Escapes::None {
            postgres_escape(&mut rest, &mut decoded, escapes)?;
        } else {
            decoded.push(*byte);
            if Some(*byte) == quote {
                rest.split_off_first();
            }
        }
    }
    Some(decoded)
}

/// Decodes one backslash escape as described under "String Literals" in the MySQL manual.
fn mysql_escape(rest: &mut &[u8], decoded: &mut Vec<u8>) -> Option<()> {
    match *rest.split_off_first()? {
        b'0' => decoded.push(0),
        b'b' => decoded.push(0x08),
        b'n' => decoded.push(b'\n'),
        b'r' => decoded.push(b'\r'),
        b't' => decoded.push(b'\t'),
        b'Z' => decoded.push(0x1a),
        wildcard @ (b'%' | b'_') => decoded.extend([b'\\', wildcard]),
        other => decoded.push(other),
    }
    Some(())
}

/// Decodes one backslash escape as described under "Lexical Structure" and "COPY" in the PostgreSQL
/// manual.
fn postgres_escape(rest: &mut &[u8], decoded: &mut Vec<u8>, escapes: Escapes) -> Option<()> {
    if let Some(code) = digits(rest, 8, 1, 3) {
        decoded.push(u8::try_from(code & 0xff).ok()?);
        return Some(());
    }
    match *rest.split_off_first()? {
        b'b' => decoded.push(0x08),
        b'f' => decoded.push(0x0c),
        b'n' => decoded.push(b'\n'),
        b'r' => decoded.push(b'\r'),
        b't' => decoded.push(b'\t'),
        b'v' if escapes == Escapes::Copy => decoded.push(0x0b),
        // Reject `\v` in a literal as ambiguous: it is "v" before PostgreSQL 17 and a vertical tab
        // since.
        b'v' => return None,
        b'x' => decoded.push(digits(rest, 16, 1, 2).map_or(Some(b'x'), |it| it.try_into().ok())?),
        prefix @ (b'u' | b'U') if escapes == Escapes::Postgres => {
            let length = if prefix == b'u' { 4 } else { 8 };
            let mut code = digits(rest, 16, length, length)?;
            if (0xd800..0xdc00).contains(&code) {
                *rest = rest.strip_prefix(b"\\u")?;
                let low = digits(rest, 16, 4, 4).filter(|low| (0xdc00..0xe000).contains(low))?;
                code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
            }
            decoded.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
        }
        other => decoded.push(other),
    }
    Some(())
}

/// Consumes a number of `min` to `max` digits.
fn digits(rest: &mut &[u8], radix: u32, min: usize, max: usize) -> Option<u32> {
    let found = rest.iter().take(max).map_while(|byte| char::from(*byte).to_digit(radix));
    let (count, number) =
        found.fold((0, 0), |(count, sum), digit| (count + 1, sum * radix + digit));
    *rest = rest.get(count..).filter(|_| count >= min)?;
    Some(number)
}

/// Decodes hexadecimal digits. As in MySQL, an odd number of digits implies a leading zero.
pub(super) fn hex(mut raw: &[u8]) -> Option<Vec<u8>> {
    let mut decoded = Vec::with_capacity(raw.len().div_ceil(2));
    while !raw.is_empty() {
        let length = 2 - raw.len() % 2;
        decoded.push(digits(&mut raw, 16, length, length)?.try_into().ok()?);
    }
    Some(decoded)
}
