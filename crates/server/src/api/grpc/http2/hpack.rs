//! An HPACK decoder for request headers (RFC 7541). Response headers are not compressed, because
//! they are a few constants that a table would not help.

use std::borrow::Cow;
use std::collections::VecDeque;

use super::huffman;

/// Maximum size of a connection's dynamic table, which is the RFC's default.
const TABLE_BYTES: usize = 4096;
/// The number of bytes that HPACK adds to an entry's name and value when it computes the table
/// size.
const ENTRY_BYTES: usize = 32;

/// A header block cannot be decoded. Later blocks of the connection cannot be decoded either.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MalformedHeaders;

/// An entry of the dynamic table.
#[derive(Debug)]
struct IndexedField {
    /// The header field's name, immediately followed by its value. `name_bytes` is the boundary.
    text: Box<[u8]>,
    name_bytes: usize,
}

impl IndexedField {
    fn size(&self) -> usize {
        self.text.len() + ENTRY_BYTES
    }

    fn parts(&self) -> (&[u8], &[u8]) {
        self.text.split_at_checked(self.name_bytes).unwrap_or_default()
    }
}

/// Decodes the header blocks of one connection, which must be passed in order.
#[derive(Debug)]
pub(super) struct Decoder {
    /// The dynamic table, newest entry first.
    table: VecDeque<IndexedField>,
    size: usize,
    /// The table size that the client chose, up to [`TABLE_BYTES`].
    limit: usize,
}

impl Decoder {
    pub(super) const fn new() -> Self {
        Self { table: VecDeque::new(), size: 0, limit: TABLE_BYTES }
    }

    /// Decodes a header block and calls `field` with each name and value.
    pub(super) fn read(
        &mut self,
        mut block: &[u8],
        mut field: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), MalformedHeaders> {
        // Table size updates are valid only at the start of a block (RFC 7541 §4.2).
        while block.first().is_some_and(|first| first.leading_zeros() == 2) {
            self.limit = integer(&mut block, 5)?;
            if self.limit > TABLE_BYTES {
                return Err(MalformedHeaders);
            }
            self.evict_for(0);
        }
        while let Some(first) = block.first() {
            match first.leading_zeros() {
                0 => {
                    let (name, value) = self.entry(integer(&mut block, 7)?)?;
                    field(name, value);
                }
                1 => {
                    let name = self.literal_name(&mut block, 6)?;
                    let value = read_string(&mut block)?;
                    field(&name, &value);
                    let text = [&*name, &*value].concat().into();
                    let name_bytes = name.len();
                    self.insert(IndexedField { text, name_bytes });
                }
                2 => return Err(MalformedHeaders),
                _ => field(&self.literal_name(&mut block, 4)?, &read_string(&mut block)?),
            }
        }
        Ok(())
    }

    fn literal_name<'a, 'b: 'a>(
        &'a self,
        block: &mut &'b [u8],
        prefix: u32,
    ) -> Result<Cow<'a, [u8]>, MalformedHeaders> {
        match integer(block, prefix)? {
            0 => read_string(block),
            index => Ok(Cow::Borrowed(self.entry(index)?.0)),
        }
    }

    fn entry(&self, index: usize) -> Result<(&[u8], &[u8]), MalformedHeaders> {
        let index = index.checked_sub(1).ok_or(MalformedHeaders)?;
        if let Some((name, value)) = STATIC.get(index) {
            return Ok((name.as_bytes(), value.as_bytes()));
        }
        self.table.get(index - STATIC.len()).map(IndexedField::parts).ok_or(MalformedHeaders)
    }

    fn insert(&mut self, entry: IndexedField) {
        self.evict_for(entry.size());
        // An entry larger than the table empties it, which is not an error.
        if entry.size() <= self.limit {
            self.size += entry.size();
            self.table.push_front(entry);
        }
    }

    fn evict_for(&mut self, bytes: usize) {
        while self.size + bytes > self.limit {
            let Some(oldest) = self.table.pop_back() else { return };
            self.size -= oldest.size();
        }
    }
}

/// Writes a literal header field without indexing.
pub(super) fn write(out: &mut Vec<u8>, name: &str, value: &str) {
    out.push(0);
    for text in [name, value] {
        let mut length = text.len();
        if length < 127 {
            out.push(length.to_le_bytes()[0]);
        } else {
            out.push(127);
            length -= 127;
            while length >= 128 {
                out.push(length.to_le_bytes()[0] | 0x80);
                length >>= 7;
            }
            out.push(length.to_le_bytes()[0]);
        }
        out.extend_from_slice(text.as_bytes());
    }
}

fn next(block: &mut &[u8]) -> Result<u8, MalformedHeaders> {
    let (first, rest) = block.split_first().ok_or(MalformedHeaders)?;
    *block = rest;
    Ok(*first)
}

/// Decodes an integer that starts in the low `prefix` bits of a byte.
fn integer(block: &mut &[u8], prefix: u32) -> Result<usize, MalformedHeaders> {
    let mask = (1 << prefix) - 1;
    let mut value = usize::from(next(block)?) & mask;
    if value < mask {
        return Ok(value);
    }
    // Read at most four continuation bytes, as the `h2` crate does.
    for shift in [0, 7, 14, 21] {
        let byte = usize::from(next(block)?);
        value += (byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(MalformedHeaders)
}

fn read_string<'a>(block: &mut &'a [u8]) -> Result<Cow<'a, [u8]>, MalformedHeaders> {
    let is_coded = block.first().is_some_and(|first| first & 0x80 != 0);
    let length = integer(block, 7)?;
    let (literal, rest) = block.split_at_checked(length).ok_or(MalformedHeaders)?;
    *block = rest;
    if is_coded {
        huffman::decode(literal).map(Cow::Owned).ok_or(MalformedHeaders)
    } else {
        Ok(literal.into())
    }
}

/// The static table (RFC 7541, appendix A).
const STATIC: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn read(decoder: &mut Decoder, block: &str) -> Result<String, MalformedHeaders> {
        let digits: Vec<u8> = block.bytes().filter(u8::is_ascii_hexdigit).collect();
        let bytes = digits
            .chunks(2)
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap());
        let mut decoded = String::new();
        decoder.read(&bytes.collect::<Vec<u8>>(), |name, value| {
            let text_of = |bytes| std::str::from_utf8(bytes).unwrap();
            decoded += &format!("{}={} ", text_of(name), text_of(value));
        })?;
        Ok(decoded)
    }

    #[test]
    fn decoder_matches_rfc_examples() {
        // The example requests of RFC 7541, appendix C.4, which use the dynamic table and Huffman
        // coding.
        let mut decoder = Decoder::new();
        for (block, fields, size) in [
            (
                "8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff",
                ":method=GET :scheme=http :path=/ :authority=www.example.com ",
                57,
            ),
            (
                "8286 84be 5886 a8eb 1064 9cbf",
                ":method=GET :scheme=http :path=/ :authority=www.example.com cache-control=no-cache ",
                110,
            ),
            (
                "8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf",
                ":method=GET :scheme=https :path=/index.html :authority=www.example.com custom-key=custom-value ",
                164,
            ),
        ] {
            assert_eq!(read(&mut decoder, block).as_deref(), Ok(fields));
            assert_eq!(decoder.size, size, "{fields}");
        }
        // The examples of RFC 7541, appendixes C.2.2 and C.2.3: fields that are not added to the
        // table.
        let mut decoder = Decoder::new();
        assert_eq!(
            read(&mut decoder, "040c 2f73 616d 706c 652f 7061 7468").unwrap(),
            ":path=/sample/path "
        );
        assert_eq!(
            read(&mut decoder, "1008 7061 7373 776f 7264 0673 6563 7265 74").unwrap(),
            "password=secret "
        );
        assert_eq!(decoder.size, 0);
    }

    #[test]
    fn table_can_shrink_but_not_exceed_limit() {
        let mut decoder = Decoder::new();
        let insert = "4001 6101 62";
        assert_eq!(read(&mut decoder, &format!("{insert}{insert}be")).unwrap(), "a=b a=b a=b ");
        assert_eq!(decoder.size, 68);
        // `3f03` shrinks the dynamic table to 34 bytes, which hold one entry but not two.
        assert_eq!(read(&mut decoder, "3f03 be"), Ok("a=b ".to_owned()));
        assert_eq!(read(&mut decoder, "bf"), Err(MalformedHeaders), "the entry was evicted");
        assert_eq!(read(&mut decoder, "3fe1 1f"), Ok(String::new()), "4096");
        assert_eq!(read(&mut decoder, "3fe2 1f"), Err(MalformedHeaders), "4097");
    }

    #[test]
    fn literal_fields_round_trip() {
        for length in [0, 1, 126, 127, 128, 254, 255, 3000, 16_000] {
            let mut block = Vec::new();
            let value = "v".repeat(length);
            write(&mut block, "name", &value);
            let mut seen = false;
            let read = Decoder::new().read(&block, |name, read| {
                seen = (name, read) == (b"name", value.as_bytes());
            });
            assert!(read.is_ok() && seen, "{length}");
        }
    }

    #[test]
    fn decoder_rejects_malformed_blocks() {
        for invalid in [
            "80",
            "be",
            "ff",
            "ffff ffff ff00",
            "40",
            "4005 61",
            "0481 00",
            "3fff ffff 7f",
            "8220",
            "8220 82",
        ] {
            assert_eq!(read(&mut Decoder::new(), invalid), Err(MalformedHeaders), "{invalid}");
        }
    }
}
