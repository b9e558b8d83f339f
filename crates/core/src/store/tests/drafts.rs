//! Tests of contents that are copied before the store is locked.

use super::*;

/// Returns a publish that is large enough to be prepared outside the lock.
fn long(number: u8, byte: &str, app: Option<&str>) -> Publish {
    let Command::Publish(publish) = publish(number, &byte.repeat(5000), None) else {
        unreachable!("a publish")
    };
    let describe = Describe { app: app.map(str::to_owned), ..Describe::default() };
    Publish { describe, ..publish }
}

/// Two stores that receive the same commands, one prepared in advance and one not.
#[derive(Default)]
struct Both {
    drafted: Store,
    plain: Store,
    last: u64,
}

impl Both {
    /// Prepares all commands against the current state, then applies them in order and compares the
    /// stores.
    fn apply(&mut self, commands: Vec<Command>) {
        let proposals = (self.last + 1..).zip(commands).map(|(at, it)| (at, proposal(at, at, it)));
        let proposals: Vec<_> = proposals.collect();
        let drafts: Vec<_> =
            proposals.iter().map(|(_, it)| self.drafted.draft(it.clone())).collect();
        for ((at, proposal), drafted) in proposals.into_iter().zip(drafts) {
            let want = self.plain.apply().proposal(Revision(at), &proposal);
            let got = self.drafted.apply().drafted(Revision(at), drafted);
            assert_eq!((got.reply, got.events), (want.reply, want.events), "{at}");
            self.last = at;
        }
        let rows = |store: &Store| store.freeze().rows().map(Result::unwrap).collect::<Vec<_>>();
        assert!(rows(&self.drafted) == rows(&self.plain));
        assert_eq!(self.drafted.freeze().hash(), self.plain.freeze().hash());
    }
}

#[test]
fn what_was_drafted_is_what_would_have_been_written() {
    let mut both = Both::default();
    let one = |number, byte, app| Command::Publish(long(number, byte, app));
    both.apply(vec![Command::Raise { level: 5 }, one(1, "a", Some("app")), publish(2, "b", None)]);
    // The second prepared entry does not see the metadata that the first one writes.
    both.apply(vec![one(1, "c", Some("other")), one(1, "d", None), remove(1), one(1, "e", None)]);
    let refused = Publish { expected: Some(ExpectedMd5::NeverEqual), ..long(1, "f", None) };
    both.apply(vec![
        Command::Changes(vec![
            ChangeItem::Publish(long(3, "g", None)),
            ChangeItem::Remove(Remove::new(key(2), Writer::default())),
            ChangeItem::Publish(long(3, "h", Some("late"))),
            ChangeItem::Publish(long(4, "i", None)),
        ]),
        Command::Publish(refused.clone()),
        Command::Changes(vec![
            ChangeItem::Publish(long(5, "j", None)),
            ChangeItem::Publish(refused),
        ]),
    ]);
}

#[test]
fn a_long_content_is_not_copied_under_the_lock() {
    let store = Store::default();
    for (sequence, app) in [(1, Some("app")), (2, None)] {
        let publish = Command::Publish(long(1, "x", app));
        let drafted = store.draft(proposal(sequence, 1, publish));
        let place = drafted.drafts.as_slice()[0].content().as_ptr();
        store.apply().drafted(Revision(sequence), drafted);
        let (datum, _) = store.config(&key(1));
        let datum = datum.expect("published");
        assert_eq!((datum.content().as_ptr(), datum.version()), (place, sequence));
        assert_eq!((datum.modify_revision(), &*datum.detail().app), (Revision(sequence), "app"));
    }
}
