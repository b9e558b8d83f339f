//! Tests of the size estimates behind the data quota.

use proptest::prelude::*;

use super::{proposals, publish, run, step};
use crate::command::Command;
use crate::store::HistoryMeasure;
use crate::store::{State, StateBuilder};

proptest! {
    #[test]
    fn running_size_matches_reloaded_state(steps in prop::collection::vec(step(), 0..60)) {
        let state = run(&proposals(&steps));
        let mut builder = StateBuilder::default();
        for row in state.rows() {
            builder.row(row.unwrap()).unwrap();
        }
        let reloaded = builder.finish(&state.header_record()).unwrap();
        prop_assert_eq!(reloaded.data_usage(), state.data_usage());
    }

    #[test]
    fn growth_of_publish_matches_apply(steps in prop::collection::vec(step(), 0..60)) {
        let mut state = State::default();
        for command in proposals(&steps).into_iter().map(|it| it.command) {
            let growth = state.growth(&command, 0);
            let (applied, after) = state.dry_run(&command);
            let is_publish = matches!(command, Command::Publish(_) | Command::PublishGray(_) | Command::Changes(_));
            if is_publish && !applied.changes.is_empty() {
                let mut expected = state.data_usage().clone();
                for part in growth {
                    expected.add(&part.tenant, part.added);
                    expected.subtract(&part.tenant, part.freed);
                }
                prop_assert_eq!(&expected, after.data_usage());
            }
            state = after;
        }
    }
}

#[test]
fn history_index_is_trimmed_to_its_memory_limit() {
    let mut state = State::default().dry_run(&Command::RaiseLevel { level: 9 }).1;
    for number in 0..10 {
        state = state.dry_run(&publish(number, "a", None)).1;
    }
    let trim = state.history_excess(HistoryMeasure::Memory, 1000, 100).unwrap();
    let (_, state) = state.dry_run(&Command::TrimHistory(trim));
    assert_eq!(state.all_history().map(|it| it.id).collect::<Vec<_>>(), [8, 9, 10]);
    assert_eq!(state.history_excess(HistoryMeasure::Memory, 1000, 100), None);
}
