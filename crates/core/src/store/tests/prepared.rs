//! Tests of prepared proposals, whose large contents are copied before the store is locked.

use super::*;

/// Returns a publish that is large enough to be prepared outside the lock.
fn large_publish(number: u8, byte: &str, app: Option<&str>) -> Publish {
    let Command::Publish(publish) = publish(number, &byte.repeat(20_000), None) else {
        unreachable!("a publish")
    };
    let metadata = ConfigMetadata { app: app.map(str::to_owned), ..ConfigMetadata::default() };
    Publish { metadata, ..publish }
}

/// Two stores that receive the same commands. One prepares them before locking, and the other does
/// not.
#[derive(Default)]
struct StorePair {
    prepared: Store,
    plain: Store,
    last: u64,
}

impl StorePair {
    /// Prepares all commands against the current state, then applies them in order and compares the
    /// stores.
    fn apply(&mut self, commands: Vec<Command>) {
        let proposals = (self.last + 1..).zip(commands).map(|(at, it)| (at, proposal(at, at, it)));
        let proposals: Vec<_> = proposals.collect();
        let prepared_proposals: Vec<_> =
            proposals.iter().map(|(_, it)| self.prepared.prepare(it.clone())).collect();
        for ((at, proposal), prepared) in proposals.into_iter().zip(prepared_proposals) {
            let want = self.plain.apply().proposal(Revision(at), &proposal);
            let got = self.prepared.apply().prepared_proposal(Revision(at), prepared);
            assert_eq!((got.reply, got.events), (want.reply, want.events), "{at}");
            self.last = at;
        }
        let rows = |store: &Store| store.snapshot().rows().map(Result::unwrap).collect::<Vec<_>>();
        assert!(rows(&self.prepared) == rows(&self.plain));
        assert_eq!(self.prepared.snapshot().hash(), self.plain.snapshot().hash());
    }
}

#[test]
fn prepared_apply_matches_plain_apply() {
    let mut stores = StorePair::default();
    let one = |number, byte, app| Command::Publish(large_publish(number, byte, app));
    stores.apply(vec![
        Command::RaiseLevel { level: 5 },
        one(1, "a", Some("app")),
        publish(2, "b", None),
    ]);
    // All four commands are prepared before any is applied, so the second is built with a stale
    // application name.
    stores.apply(vec![one(1, "c", Some("other")), one(1, "d", None), remove(1), one(1, "e", None)]);
    let rejected =
        Publish { expected: Some(ExpectedMd5::NeverEqual), ..large_publish(1, "f", None) };
    stores.apply(vec![
        Command::Changes(vec![
            ChangeItem::Publish(large_publish(3, "g", None)),
            ChangeItem::Remove(Remove::new(key(2), WriteSource::default())),
            ChangeItem::Publish(large_publish(3, "h", Some("late"))),
            ChangeItem::Publish(large_publish(4, "i", None)),
        ]),
        Command::Publish(rejected.clone()),
        Command::Changes(vec![
            ChangeItem::Publish(large_publish(5, "j", None)),
            ChangeItem::Publish(rejected),
        ]),
    ]);
}

#[test]
fn large_content_is_not_copied_under_lock() {
    let store = Store::default();
    for (sequence, app) in [(1, Some("app")), (2, None)] {
        let publish = Command::Publish(large_publish(1, "x", app));
        let prepared = store.prepare(proposal(sequence, 1, publish));
        let pointer = prepared.prepared_configs.as_slice()[0].content().as_ptr();
        store.apply().prepared_proposal(Revision(sequence), prepared);
        let (entry, _) = store.config(&key(1));
        let entry = entry.expect("published");
        assert_eq!((entry.content().as_ptr(), entry.version()), (pointer, sequence));
        assert_eq!((entry.modify_revision(), &*entry.detail().app), (Revision(sequence), "app"));
    }
}
