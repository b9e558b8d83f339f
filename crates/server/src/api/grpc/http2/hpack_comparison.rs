//! Compares the HPACK decoder with an independent one, `loona-hpack`. Only the tests and the
//! `hpack` fuzz target compile this file.

use loona_hpack::decoder::{DecoderError, IntegerDecodingError, StringDecodingError};

use super::hpack::Decoder;

type Fields = Vec<(Vec<u8>, Vec<u8>)>;

/// Decodes the header blocks of one connection with both decoders, and panics unless they return
/// the same fields and reject the same block. Returns the number of accepted blocks.
pub(crate) fn compare(blocks: &[Vec<u8>]) -> usize {
    let mut ours = Decoder::new();
    let mut reference = loona_hpack::Decoder::new();
    reference.set_max_allowed_table_size(4096);
    let accepted = blocks.iter().take_while(|block| {
        let mut fields = Fields::new();
        let read = ours.read(block, |name, value| fields.push((name.to_vec(), value.to_vec())));
        let expected = decode_with_reference(&mut reference, block);
        assert_eq!(read.is_ok().then_some(fields), expected, "{block:02x?} in {blocks:02x?}");
        read.is_ok()
    });
    accepted.count()
}

/// Passes one field at a time to the reference. Given a whole block, it would accept a table size
/// update between two fields, which RFC 7541 §4.2 forbids.
fn decode_with_reference(reference: &mut loona_hpack::Decoder<'_>, block: &[u8]) -> Option<Fields> {
    let mut fields = Fields::new();
    let mut start = 0;
    for end in 1..=block.len() {
        match reference.decode(block.get(start..end)?) {
            Ok(field) => fields.extend(field),
            // The reference has applied the update when it returns this error.
            Err(DecoderError::SizeUpdateAtEnd) if fields.is_empty() => {}
            Err(
                DecoderError::IntegerDecodingError(IntegerDecodingError::NotEnoughOctets)
                | DecoderError::StringDecodingError(StringDecodingError::NotEnoughOctets),
            ) => continue,
            Err(_) => return None,
        }
        start = end;
    }
    (start == block.len()).then_some(fields)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::TestRunner;

    use super::super::huffman;
    use super::*;

    fn integer(flags: u8, prefix: u8, value: usize) -> Vec<u8> {
        let mut bytes = loona_hpack::encoder::encode_integer(value, prefix);
        bytes[0] |= flags;
        bytes
    }

    fn string() -> impl Strategy<Value = Vec<u8>> {
        let coded = vec(any::<u8>(), 0..8)
            .prop_filter("valid Huffman code", |it| huffman::decode(it).is_some());
        prop_oneof![(Just(0), vec(any::<u8>(), 0..140)), (Just(0x80), coded)]
            .prop_map(|(flags, bytes)| [integer(flags, 7, bytes.len()), bytes].concat())
    }

    /// Generates blocks that are mostly valid, and that fill, shrink and use the dynamic table.
    fn block() -> impl Strategy<Value = Vec<u8>> {
        let resize =
            || prop_oneof![0_usize..400, 4090_usize..4098].prop_map(|it| integer(0x20, 5, it));
        let index = || prop_oneof![4 => 1_usize..62, 1 => 62_usize..65];
        let kind = prop::sample::select(vec![(0x40, 6), (0x40, 6), (0, 4), (0x10, 4)]);
        let literal = (kind, prop_oneof![Just(0), index()], string(), string()).prop_map(
            |((flags, prefix), index, name, value)| {
                let name = if index == 0 { name } else { Vec::new() };
                [integer(flags, prefix, index), name, value].concat()
            },
        );
        let field = prop_oneof![
            30 => literal,
            10 => index().prop_map(|it| integer(0x80, 7, it)),
            1 => resize(),
            1 => vec(any::<u8>(), 1..6),
        ];
        (vec(resize(), 0..2), vec(field, 0..5))
            .prop_map(|(start, fields)| [start, fields].concat().concat())
    }

    #[test]
    fn generated_blocks_match_reference() {
        let accepted = Cell::new(0);
        let rejected = Cell::new(0);
        let result = TestRunner::deterministic().run(&vec(block(), 8), |blocks| {
            let count = compare(&blocks);
            accepted.set(accepted.get() + count);
            rejected.set(rejected.get() + usize::from(count < blocks.len()));
            Ok(())
        });
        result.unwrap();
        assert!(accepted.get() > 300 && rejected.get() > 50, "{accepted:?} {rejected:?}");
    }

    #[test]
    fn static_table_matches_reference() {
        let blocks: Vec<_> = (1..=62).map(|index| integer(0x80, 7, index)).collect();
        assert_eq!(compare(&blocks), 61);
    }

    #[test]
    fn every_huffman_symbol_matches_reference() {
        let mut reference = loona_hpack::huffman::HuffmanDecoder::new();
        let mut symbols = std::collections::BTreeSet::new();
        // Each code is a run of ones and at most eight other bits. The padding is ones too.
        for (shift, bits) in (0..=24).flat_map(|shift| (0..256_u32).map(move |it| (shift, it))) {
            for length in 1..=4 {
                let coded = &(!(bits << shift)).to_be_bytes()[..length];
                let decoded = huffman::decode(coded);
                assert_eq!(decoded, reference.decode(coded).ok(), "{coded:02x?}");
                symbols.extend(decoded.unwrap_or_default());
            }
        }
        assert_eq!(symbols.len(), 256);
    }
}
