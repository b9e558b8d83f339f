//! Locks that the cluster agrees upon: a cell each. Who creates it holds the lock until it lets go or
//! its time is over, which no clock that is set shortens. The revision that created the cell is the lock's
//! fencing token: a later holder always has a larger one.

pub(crate) mod owned;

use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::{Command, Reply};
use quorate_core::key::PUBLIC_NAMESPACE;
use quorate_core::kind::cell::{Cell, CellKey, CellWrite, Expected, Fate, Table};
use quorate_core::store::State;
use quorate_core::time::{Revision, SteadyTime};
use quorate_raft::node::Node;
use quorate_raft::status::Role;
use tokio::time::{Instant, sleep};

use super::config::propose;
use crate::access::rules::LOCK_GROUP;
use crate::access::{Allowed, Kind, Place, Resource, Write};
use crate::failure::{Failure, Subject};

/// Longest time that a lock is held without renewal (`nacos.lock.max_expire_time`).
pub(crate) const LONGEST: Duration = Duration::from_mins(30);
/// Bytes of a lock's name, and of its owner's.
const MAX_BYTES: usize = 512;
/// How often expired locks are looked for.
const LOOK_EVERY: Duration = Duration::from_mins(1);
/// Locks that expired so long ago are removed: until then letting go of one is told as done.
const FORGOTTEN: Duration = Duration::from_mins(10);
/// Of them, so many by one command.
const AT_ONCE: usize = 500;
/// How long such a command may take.
const LIMIT: Duration = Duration::from_secs(5);

/// Name of a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockName(Box<str>);

/// Reads a name, of a lock or of its owner: 1 to 512 bytes without control characters.
fn read_name(text: &str) -> Option<Box<str>> {
    let fits = (1..=MAX_BYTES).contains(&text.len()) && !text.chars().any(char::is_control);
    fits.then(|| text.into())
}

impl LockName {
    /// `None`: not 1 to 512 bytes, or a control character.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        read_name(text).map(Self)
    }

    fn cell(&self) -> CellKey {
        CellKey::new(Table::Lock, &self.0)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl Resource for LockName {
    fn place(&self) -> Place<'_> {
        Place { namespace: PUBLIC_NAMESPACE, group: LOCK_GROUP, kind: Kind::Lock, name: &self.0 }
    }
}

/// What a holder calls itself: for those who wonder who holds the lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Owner(Box<str>);

impl Owner {
    /// As for [`LockName::parse`].
    pub(crate) fn parse(text: &str) -> Option<Self> {
        read_name(text).map(Self)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

async fn write(
    node: &Node,
    name: &LockName,
    (key, expected, fate): (CellKey, Expected, Fate),
    deadline: Instant,
) -> Result<Reply, Failure> {
    let write = CellWrite { key, expected, fate };
    let command = Command::WriteCells(vec![write]);
    propose(node, Subject::Lock(name.0.clone()), command, deadline).await
}

fn held_for(value: Bytes, time: Duration) -> Fate {
    let millis = u64::try_from(time.min(LONGEST).as_millis()).unwrap_or(u64::MAX);
    Fate::Put { value, lifetime_ms: Some(millis) }
}

/// Takes a lock that nobody holds; its token.
///
/// # Errors
/// [`Failure::Exists`]: it is held.
pub(crate) async fn acquire(
    node: &Node,
    name: &Allowed<Write, LockName>,
    owner: &Owner,
    time: Duration,
    deadline: Instant,
) -> Result<Revision, Failure> {
    let fate = held_for(Bytes::copy_from_slice(owner.0.as_bytes()), time);
    Ok(write(node, name, (name.cell(), Expected::Absent, fate), deadline).await?.revision)
}

/// Who holds a lock, as far as this node knows.
pub(crate) fn owner(node: &Node, name: &LockName) -> Option<String> {
    let state = node.store().freeze();
    state.cell(&name.cell()).map(|cell| String::from_utf8_lossy(&cell.value).into_owned())
}

/// Holds a lock for so long from now.
///
/// # Errors
/// [`Failure::CasMismatch`]: it is no longer held with this token.
pub(crate) async fn renew(
    node: &Node,
    name: &Allowed<Write, LockName>,
    token: Revision,
    time: Duration,
    deadline: Instant,
) -> Result<(), Failure> {
    // From the revision that created the cell on, this node knows who owns it or that it is gone.
    if node.store().revision() < token {
        node.read_barrier(deadline).await.map_err(Failure::Read)?;
    }
    let state = node.store().freeze();
    let held = state.cell(&name.cell()).filter(|held| held.create_revision == token);
    let owner = held.map(|held| held.value.clone()).ok_or(Failure::CasMismatch { part: 1 })?;
    drop(state);
    let change = (name.cell(), Expected::Created(token), held_for(owner, time));
    write(node, name, change, deadline).await?;
    Ok(())
}

/// Lets go of a lock.
///
/// # Errors
/// [`Failure::CasMismatch`]: it is no longer held with this token.
pub(crate) async fn release(
    node: &Node,
    name: &Allowed<Write, LockName>,
    token: Revision,
    deadline: Instant,
) -> Result<(), Failure> {
    let change = (name.cell(), Expected::Created(token), Fate::Removed);
    write(node, name, change, deadline).await?;
    Ok(())
}

/// Frees a lock, whoever holds it. False when nobody did; one that has expired counts as held for
/// some minutes, as in the reference.
pub(crate) async fn free(
    node: &Node,
    name: &Allowed<Write, LockName>,
    deadline: Instant,
) -> Result<bool, Failure> {
    let change = (name.cell(), Expected::Present, Fate::Removed);
    match write(node, name, change, deadline).await {
        Ok(_) => return Ok(true),
        Err(Failure::Absent { .. }) => {}
        Err(failure) => return Err(failure),
    }
    // This node has applied the refusal: it knows whether an expired cell is left.
    let key = name.cell();
    let state = node.store().freeze();
    let is_left = state.cells_under(Table::Lock, &key.name).next().is_some_and(|it| *it.0 == key);
    drop(state);
    if !is_left {
        return Ok(false);
    }
    match write(node, name, (key, Expected::Absent, Fate::Removed), deadline).await {
        Ok(_) => Ok(true),
        // Somebody has taken it since: that one keeps it.
        Err(Failure::Exists { .. }) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Removes what nobody came back for. Runs on every node, works on the leader.
pub(crate) async fn tidy(node: Node) {
    loop {
        sleep(LOOK_EVERY).await;
        while node.status().role == Role::Leader && tidy_once(&node).await {}
    }
}

/// Removes some of those that are forgotten; whether there may be more.
async fn tidy_once(node: &Node) -> bool {
    let writes = forgotten(&node.store().freeze(), node.steady_time());
    let count = writes.len();
    if count == 0 {
        return false;
    }
    let (subject, deadline) = (Subject::Changes(count), Instant::now() + LIMIT);
    match propose(node, subject, Command::WriteCells(writes), deadline).await {
        Ok(_) => {
            tracing::debug!(count, "removed expired locks");
            count == AT_ONCE
        }
        // One of them was taken at this moment: the others go next time.
        Err(Failure::Exists { .. }) => false,
        Err(error) => {
            tracing::warn!(%error, "cannot remove expired locks");
            false
        }
    }
}

/// Removals of locks that expired long ago, if nobody has taken them meanwhile.
fn forgotten(state: &State, now: SteadyTime) -> Vec<CellWrite> {
    let long = u64::try_from(FORGOTTEN.as_millis()).unwrap_or(u64::MAX);
    let is_over = |cell: &Cell| cell.expires.is_some_and(|it| it.0.saturating_add(long) <= now.0);
    let over = state.cells_under(Table::Lock, "").filter(|(_, cell)| is_over(cell));
    let gone = |key| CellWrite { key, expected: Expected::Absent, fate: Fate::Removed };
    over.take(AT_ONCE).map(|(key, _)| gone(key.clone())).collect()
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Outcome, Proposal, ProposalId};
    use quorate_core::time::Stamp;

    use super::*;

    #[test]
    fn names_are_short_and_visible() {
        for (text, fits) in [("k", true), ("a b/ü", true), ("", false), ("a\u{2}b", false)] {
            assert_eq!(LockName::parse(text).is_some(), fits, "{text:?}");
        }
        assert!(LockName::parse(&"x".repeat(MAX_BYTES)).is_some());
        assert!(Owner::parse(&"x".repeat(MAX_BYTES + 1)).is_none());
    }

    #[test]
    fn locks_that_expired_long_ago_are_removed() {
        let mut state = State::default();
        let mut apply = |revision, time, writes| {
            let (id, command) = (ProposalId::default(), Command::WriteCells(writes));
            let applied =
                state.apply(Revision(revision), &Proposal { id, time: Stamp::at(time), command });
            (applied.reply.outcome, state.clone())
        };
        let take = |name: &str, millis| {
            let fate = held_for(Bytes::new(), Duration::from_millis(millis));
            CellWrite { key: CellKey::new(Table::Lock, name), expected: Expected::Absent, fate }
        };
        let (_, state) = apply(1, 0, vec![take("a", 1), take("b", 1000), take("c", 1)]);
        let (early, now) = (SteadyTime(600_000), SteadyTime(600_001));
        assert_eq!(forgotten(&state, early), []);
        let writes = forgotten(&state, now);
        let names: Vec<_> = writes.iter().map(|write| &*write.key.name).collect();
        assert_eq!(names, ["a", "c"]);
        // Somebody was faster: nothing is taken from that one.
        apply(2, now.0, vec![take("c", 1000)]);
        let (outcome, state) = apply(3, now.0, writes);
        assert_eq!((outcome, state.cells_under(Table::Lock, "").count()), (Outcome::Exists, 3));
    }

    #[test]
    fn no_lock_is_held_for_longer_than_the_longest_time() {
        let lifetime = |secs| match held_for(Bytes::new(), Duration::from_secs(secs)) {
            Fate::Put { lifetime_ms, .. } => lifetime_ms,
            Fate::Kept | Fate::Removed => None,
        };
        assert_eq!((lifetime(1), lifetime(9999)), (Some(1000), Some(1_800_000)));
    }
}
