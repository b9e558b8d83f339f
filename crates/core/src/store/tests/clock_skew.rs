//! Tests with wrong wall clocks. Expiry must depend only on monotonic cluster time.

use super::*;
use crate::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use crate::time::{LEVEL, MAX_SKEW_MS, MonotonicTime};

const HOUR: u64 = 3_600_000;
/// An arbitrary Unix time, in milliseconds.
const BASE_TIME: u64 = 1_750_000_000_000;

struct ClockFixture {
    state: State,
    revision: u64,
}

impl ClockFixture {
    fn new(level: u32) -> Self {
        let mut fixture = Self { state: State::default(), revision: 0 };
        fixture.apply(BASE_TIME, BASE_TIME, Command::RaiseLevel { level });
        fixture
    }

    fn apply(&mut self, date: u64, monotonic: u64, command: Command) -> Outcome {
        self.revision += 1;
        let time = Timestamp { wall: LogTime(date), monotonic: MonotonicTime(monotonic) };
        let proposal = Proposal { id: ProposalId::default(), time, command };
        self.state.apply(Revision(self.revision), &proposal).reply.outcome
    }

    /// Tries to acquire the lock with a TTL of one minute, and returns whether that succeeded.
    fn try_lock(&mut self, date: u64, monotonic: u64) -> bool {
        let mutation = Mutation::Put { value: Bytes::new(), ttl_ms: Some(60_000) };
        let key = KvKey::new(Table::Lock, "l");
        let write = KvOp { key, precondition: Precondition::Absent, mutation };
        self.apply(date, monotonic, Command::KvTransaction(vec![write])) == Outcome::Done
    }

    /// Publishes a config and returns its recorded modification time.
    fn publish_time(&mut self, date: u64, monotonic: u64) -> u64 {
        self.apply(date, monotonic, publish(1, &self.revision.to_string(), None));
        self.state.config(&key(1)).unwrap().modified().0
    }

    fn reload(&self) -> State {
        let mut builder = StateBuilder::default();
        self.state.rows().for_each(|row| builder.row(row.unwrap()).unwrap());
        builder.finish(&self.state.header_record()).unwrap()
    }
}

#[test]
fn expiry_ignores_wall_clock_jumps() {
    let mut fixture = ClockFixture::new(LEVEL);
    assert!(fixture.try_lock(BASE_TIME, BASE_TIME));
    assert!(!fixture.try_lock(BASE_TIME + HOUR, BASE_TIME + 10), "an hour ahead");
    assert_eq!(fixture.publish_time(BASE_TIME + HOUR, BASE_TIME + 20), BASE_TIME + HOUR);
    assert!(
        !fixture.try_lock(BASE_TIME + 59_999, BASE_TIME + 59_999),
        "the clock is correct again"
    );
    assert!(fixture.try_lock(BASE_TIME + 60_000, BASE_TIME + 60_000), "the TTL has passed");
    assert!(!fixture.try_lock(BASE_TIME - HOUR, BASE_TIME + 119_999), "an hour behind");
    assert!(fixture.try_lock(BASE_TIME - HOUR, BASE_TIME + 120_000), "the TTL has passed");
    let read = fixture.reload();
    let header = fixture.state.header();
    assert_eq!(
        (header.time, header.monotonic),
        (LogTime(BASE_TIME - HOUR), MonotonicTime(BASE_TIME + 120_000))
    );
    assert_eq!((read.header(), read.hash()), (header, fixture.state.hash()));
}

#[test]
fn log_time_accepts_corrections_and_ignores_skew() {
    let mut fixture = ClockFixture::new(LEVEL);
    assert_eq!(fixture.publish_time(BASE_TIME + HOUR, BASE_TIME), BASE_TIME + HOUR);
    assert_eq!(
        fixture.publish_time(BASE_TIME + 10, BASE_TIME + 10),
        BASE_TIME + 10,
        "the wrong clock was corrected"
    );
    assert_eq!(
        fixture.publish_time(BASE_TIME + 10 - MAX_SKEW_MS, BASE_TIME + 20),
        BASE_TIME + 10,
        "the next leader's clock is behind"
    );
    assert_eq!(fixture.publish_time(BASE_TIME + 30, BASE_TIME + 30), BASE_TIME + 30);
}

#[test]
fn monotonic_time_follows_wall_clock_below_its_level() {
    let mut fixture = ClockFixture::new(LEVEL - 1);
    assert!(fixture.try_lock(BASE_TIME, 7));
    assert!(!fixture.try_lock(BASE_TIME - HOUR, 8));
    assert_eq!(fixture.state.header().monotonic, MonotonicTime(BASE_TIME));
    // Below its feature level, monotonic time must not be encoded, so that the state header matches
    // that of older releases.
    let header: crate::proto::StoreHeader =
        prost::Message::decode(fixture.state.header_record()).unwrap();
    assert_eq!((header.time_ms, header.steady_ms), (BASE_TIME, 0));
    assert_eq!(fixture.reload().header(), fixture.state.header());
    fixture.apply(BASE_TIME + 1000, 9, Command::RaiseLevel { level: LEVEL });
    assert!(!fixture.try_lock(BASE_TIME + HOUR, BASE_TIME + 59_999));
    assert!(fixture.try_lock(BASE_TIME + HOUR, BASE_TIME + 60_000));
}

#[test]
fn trim_treats_future_entry_as_old_as_next_entry() {
    let mut fixture = ClockFixture::new(LEVEL);
    for date in [
        BASE_TIME,
        BASE_TIME + 10 * HOUR,
        BASE_TIME + HOUR,
        BASE_TIME + 2 * HOUR,
        BASE_TIME + 20 * HOUR,
    ] {
        fixture.publish_time(date, BASE_TIME);
    }
    let mut remaining_after_trim = |now, before| {
        let trim = TrimHistory { before: LogTime(before), versions: 0, limit: 100 };
        assert_eq!(fixture.state.would_trim(trim), Some(true));
        fixture.apply(now, BASE_TIME, Command::TrimHistory(trim));
        fixture.state.all_history().map(|record| record.id).collect::<Vec<_>>()
    };
    let now = BASE_TIME + 3 * HOUR;
    assert_eq!(
        remaining_after_trim(now, BASE_TIME + 1),
        [2, 3, 4, 5],
        "the age of entry 2 is unknown"
    );
    assert_eq!(
        remaining_after_trim(now, BASE_TIME + HOUR + 1),
        [4, 5],
        "entry 3 is old, so entry 2 is too"
    );
    assert_eq!(remaining_after_trim(now, BASE_TIME + 3 * HOUR), [5]);
}
