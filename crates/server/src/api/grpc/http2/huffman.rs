//! The HPACK Huffman code (RFC 7541, appendix B). The code is canonical, so the number of codes of
//! each length and the symbols in code order define it completely.

/// The number of codes of each length from 0 to 30 bits.
const COUNTS: [u32; 31] = [
    0, 0, 0, 0, 0, 10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19,
    29, 0, 4,
];

/// The byte values, sorted by their Huffman code. The last symbol, EOS (end of string), is omitted
/// because it must not be sent.
const SYMBOLS: [u8; 256] = [
    48, 49, 50, 97, 99, 101, 105, 111, 115, 116, 32, 37, 45, 46, 47, 51, 52, 53, 54, 55, 56, 57,
    61, 65, 95, 98, 100, 102, 103, 104, 108, 109, 110, 112, 114, 117, 58, 66, 67, 68, 69, 70, 71,
    72, 73, 74, 75, 76, 77, 78, 79, 80, 81, 82, 83, 84, 85, 86, 87, 89, 106, 107, 113, 118, 119,
    120, 121, 122, 38, 42, 44, 59, 88, 90, 33, 34, 40, 41, 63, 39, 43, 124, 35, 62, 0, 36, 64, 91,
    93, 126, 94, 125, 60, 96, 123, 92, 195, 208, 128, 130, 131, 162, 184, 194, 224, 226, 153, 161,
    167, 172, 176, 177, 179, 209, 216, 217, 227, 229, 230, 129, 132, 133, 134, 136, 146, 154, 156,
    160, 163, 164, 169, 170, 173, 178, 181, 185, 186, 187, 189, 190, 196, 198, 228, 232, 233, 1,
    135, 137, 138, 139, 140, 141, 143, 147, 149, 150, 151, 152, 155, 157, 158, 165, 166, 168, 174,
    175, 180, 182, 183, 188, 191, 197, 231, 239, 9, 142, 144, 145, 148, 159, 171, 206, 215, 225,
    236, 237, 199, 207, 234, 235, 192, 193, 200, 201, 202, 205, 210, 213, 218, 219, 238, 240, 242,
    243, 255, 203, 204, 211, 212, 214, 221, 222, 223, 241, 244, 245, 246, 247, 248, 250, 251, 252,
    253, 254, 2, 3, 4, 5, 6, 7, 8, 11, 12, 14, 15, 16, 17, 18, 19, 20, 21, 23, 24, 25, 26, 27, 28,
    29, 30, 31, 127, 220, 249, 10, 13, 22,
];

/// Decodes a Huffman-coded string. Returns `None` if it contains the end-of-string symbol or has
/// invalid padding.
pub(super) fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    // Reserve for the longest possible result: each symbol takes at least five bits.
    let mut text = Vec::with_capacity(coded.len() * 8 / 5);
    let mut position = CodePosition::START;
    for byte in coded {
        for at in (0..8).rev() {
            match position.step(u32::from(byte >> at & 1))? {
                CodeStep::Symbol(symbol) => {
                    text.push(symbol);
                    position = CodePosition::START;
                }
                CodeStep::Within(next) => position = next,
            }
        }
    }
    // The remaining bits must be padding of all ones, which is a prefix of the longest code.
    (position.length < 8 && position.code == (1 << position.length) - 1).then_some(text)
}

/// The decoder's position within a code.
#[derive(Clone, Copy)]
struct CodePosition {
    length: usize,
    /// The bits of the code read so far.
    code: u32,
    /// The numerically lowest Huffman code that has `length` bits, if there is one.
    first: u32,
    /// The number of symbols whose codes have fewer than `length` bits.
    shorter: u32,
}

enum CodeStep {
    Symbol(u8),
    Within(CodePosition),
}

impl CodePosition {
    const START: Self = Self { length: 0, code: 0, first: 0, shorter: 0 };

    fn step(self, bit: u32) -> Option<CodeStep> {
        let length = self.length + 1;
        let code = self.code << 1 | bit;
        let first = self.first << 1;
        let count = *COUNTS.get(length)?;
        if code < first + count {
            let at = usize::try_from(self.shorter + (code - first)).ok()?;
            return SYMBOLS.get(at).copied().map(CodeStep::Symbol);
        }
        let first = first + count;
        let shorter = self.shorter + count;
        Some(CodeStep::Within(Self { length, code, first, shorter }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decode_matches_rfc_examples() {
        // Huffman-coded strings from the examples in RFC 7541, appendixes C.4 and C.6.
        for (coded, text) in [
            (
                &[0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff][..],
                "www.example.com",
            ),
            (&[0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf], "no-cache"),
            (&[0x64, 0x02], "302"),
            (&[], ""),
        ] {
            assert_eq!(decode(coded).as_deref(), Some(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn decode_rejects_invalid_padding_and_eos() {
        // Three invalid inputs: padding of zeros, a whole byte of padding, and the end-of-string
        // symbol.
        for invalid in [&[0x18][..], &[0x64, 0x02, 0xff], &[0xff, 0xff, 0xff, 0xff]] {
            assert_eq!(decode(invalid), None, "{invalid:x?}");
        }
    }
}
