//! Tests with wrong wall clocks. Expiry must depend only on monotonic cluster time.

use super::*;
use crate::kind::cell::{CellKey, CellWrite, Expected, Fate, Table};
use crate::time::{LEVEL, SKEW_MS, SteadyTime};

const HOUR: u64 = 3_600_000;
/// An arbitrary Unix time, in milliseconds.
const DAY: u64 = 1_750_000_000_000;

struct Led {
    state: State,
    revision: u64,
}

impl Led {
    fn new(level: u32) -> Self {
        let mut led = Self { state: State::default(), revision: 0 };
        led.apply(DAY, DAY, Command::Raise { level });
        led
    }

    fn apply(&mut self, date: u64, steady: u64, command: Command) -> Outcome {
        self.revision += 1;
        let time = Stamp { date: LogTime(date), steady: SteadyTime(steady) };
        let proposal = Proposal { id: ProposalId::default(), time, command };
        self.state.apply(Revision(self.revision), &proposal).reply.outcome
    }

    /// Tries to acquire the lock with a TTL of one minute, and returns whether that succeeded.
    fn take(&mut self, date: u64, steady: u64) -> bool {
        let fate = Fate::Put { value: Bytes::new(), lifetime_ms: Some(60_000) };
        let key = CellKey::new(Table::Lock, "l");
        let write = CellWrite { key, expected: Expected::Absent, fate };
        self.apply(date, steady, Command::WriteCells(vec![write])) == Outcome::Done
    }

    /// Publishes a config and returns its recorded modification time.
    fn dated(&mut self, date: u64, steady: u64) -> u64 {
        self.apply(date, steady, publish(1, &self.revision.to_string(), None));
        self.state.config(&key(1)).unwrap().modified().0
    }

    fn read_back(&self) -> State {
        let mut builder = StateBuilder::default();
        self.state.rows().for_each(|row| builder.row(row.unwrap()).unwrap());
        builder.finish(&self.state.header_record()).unwrap()
    }
}

#[test]
fn a_clock_that_jumps_forth_and_back_expires_nothing_early_or_late() {
    let mut led = Led::new(LEVEL);
    assert!(led.take(DAY, DAY));
    assert!(!led.take(DAY + HOUR, DAY + 10), "an hour ahead");
    assert_eq!(led.dated(DAY + HOUR, DAY + 20), DAY + HOUR);
    assert!(!led.take(DAY + 59_999, DAY + 59_999), "the clock is correct again");
    assert!(led.take(DAY + 60_000, DAY + 60_000), "the TTL has passed");
    assert!(!led.take(DAY - HOUR, DAY + 119_999), "an hour behind");
    assert!(led.take(DAY - HOUR, DAY + 120_000), "the TTL has passed");
    let (read, header) = (led.read_back(), led.state.header());
    assert_eq!((header.time, header.steady), (LogTime(DAY - HOUR), SteadyTime(DAY + 120_000)));
    assert_eq!((read.header(), read.hash()), (header, led.state.hash()));
}

#[test]
fn dates_return_to_the_true_one_and_do_not_waver() {
    let mut led = Led::new(LEVEL);
    assert_eq!(led.dated(DAY + HOUR, DAY), DAY + HOUR);
    assert_eq!(led.dated(DAY + 10, DAY + 10), DAY + 10, "the wrong clock was corrected");
    assert_eq!(
        led.dated(DAY + 10 - SKEW_MS, DAY + 20),
        DAY + 10,
        "the next leader's clock is behind"
    );
    assert_eq!(led.dated(DAY + 30, DAY + 30), DAY + 30);
}

#[test]
fn below_its_level_steady_time_is_the_largest_date_and_goes_on_from_there() {
    let mut led = Led::new(LEVEL - 1);
    assert!(led.take(DAY, 7));
    assert!(!led.take(DAY - HOUR, 8));
    assert_eq!(led.state.header().steady, SteadyTime(DAY));
    // The header must match that of releases without monotonic cluster time.
    let header: crate::wire::StoreHeader =
        prost::Message::decode(led.state.header_record()).unwrap();
    assert_eq!((header.time_ms, header.steady_ms), (DAY, 0));
    assert_eq!(led.read_back().header(), led.state.header());
    led.apply(DAY + 1000, 9, Command::Raise { level: LEVEL });
    assert!(!led.take(DAY + HOUR, DAY + 59_999));
    assert!(led.take(DAY + HOUR, DAY + 60_000));
}

#[test]
fn a_record_with_a_date_to_come_is_as_old_as_the_next() {
    let mut led = Led::new(LEVEL);
    for date in [DAY, DAY + 10 * HOUR, DAY + HOUR, DAY + 2 * HOUR, DAY + 20 * HOUR] {
        led.dated(date, DAY);
    }
    let mut left = |now, before| {
        let trim = TrimHistory { before: LogTime(before), versions: 0, limit: 100 };
        assert_eq!(led.state.would_trim(trim), Some(true));
        led.apply(now, DAY, Command::TrimHistory(trim));
        led.state.all_history().map(|record| record.id).collect::<Vec<_>>()
    };
    let now = DAY + 3 * HOUR;
    assert_eq!(left(now, DAY + 1), [2, 3, 4, 5], "the age of entry 2 is unknown");
    assert_eq!(left(now, DAY + HOUR + 1), [4, 5], "entry 3 is old, so entry 2 is too");
    assert_eq!(left(now, DAY + 3 * HOUR), [5]);
}
