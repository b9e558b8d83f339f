//! Tests that the fast encoders and decoders of rows agree with prost.

use prost::Message as _;

use super::*;
use crate::codec::fuzz_row;
use crate::model::config;
use crate::model::history::HistorySummary;
use crate::proto;

/// Returns the rows of a config and of its history entry, with these strings as their metadata.
fn rows(strings: [String; 11], time: u64) -> Vec<Bytes> {
    let [content, app, tags, description, used_for, effect, schema, data_key, user, ip, note] =
        strings;
    let Command::Publish(publish) = publish(1, &content, None) else { unreachable!("a publish") };
    let metadata = ConfigMetadata {
        app: Some(app),
        tags: Some(tags),
        description,
        used_for,
        effect,
        schema,
        encrypted_data_key: data_key,
        keeps_type: false,
    };
    let source = WriteSource { user, ip, note };
    let cause = Cause::Rollback { history_id: time };
    let publish = Publish { metadata, source, cause, content_type: ContentType::Yaml, ..publish };
    let mut state = State::default();
    state.apply(Revision(1), &proposal(0, time, Command::RaiseLevel { level: 8 }));
    state.apply(Revision(2), &proposal(0, time, Command::Publish(publish)));
    state.rows().map(Result::unwrap).collect()
}

fn strings() -> impl Strategy<Value = [String; 11]> {
    prop::array::uniform11(prop_oneof![Just(String::new()), "\\PC{1,8}", "[a-z]{120,140}"])
}

proptest! {
    #[test]
    fn written_rows_match_prost_and_take_the_fast_path(strings in strings(), time in 0..1_u64 << 45) {
        let rows = rows(strings, time);
        let [config, history] = &rows[..] else { panic!("expected two rows") };
        prop_assert!(config::parse_row(config).is_some());
        prop_assert!(HistorySummary::parse_row(history).is_some());
        for row in &rows {
            prop_assert_eq!(&proto::Row::decode(&**row).unwrap().encode_to_vec(), row);
            fuzz_row(row);
        }
    }

    #[test]
    fn damaged_rows_decode_as_in_prost_or_not_at_all(
        strings in strings(),
        edits in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 40),
    ) {
        for row in rows(strings, 5) {
            for (position, byte) in &edits {
                let mut damaged = row.to_vec();
                let position = position.index(row.len());
                damaged[position] = *byte;
                fuzz_row(&damaged);
                fuzz_row(&row[..position]);
            }
        }
    }
}
