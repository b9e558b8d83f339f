//! The queue of password checks. A user name has one check in progress and an address a few, so that
//! a client in a loop waits behind itself and not in front of other users.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::platform::fd_limit::network;

/// Maximum number of queued checks. A name or an address gets half of the room that the others leave.
const MAX_QUEUED: usize = 1000;
/// The number of characters by which the limits tell user names apart.
const MAX_NAME_CHARS: usize = 128;

/// Returns the name under which the limits count a login. LDAP ignores case and extra spaces. Local
/// users are counted alike, because a difference would reveal that they exist.
pub(in crate::auth) fn folded_name(name: &str) -> Box<str> {
    let characters = name.split_whitespace().flat_map(|word| word.chars().chain([' ']));
    characters.flat_map(char::to_lowercase).take(MAX_NAME_CHARS).collect()
}

#[derive(PartialEq, Eq, Hash)]
enum LoginSource {
    Name(Box<str>),
    Address(IpAddr),
}

pub(in crate::auth) struct LoginQueue {
    per_address: usize,
    slots: Arc<Semaphore>,
    /// Each queued check holds one reference to the semaphores of its name and its address.
    sources: Mutex<HashMap<LoginSource, Weak<Semaphore>>>,
}

impl LoginQueue {
    /// Creates a queue that runs `per_address` checks of one address at a time.
    pub(in crate::auth) fn new(per_address: usize) -> Self {
        Self { per_address, slots: Arc::new(Semaphore::new(MAX_QUEUED)), sources: Mutex::default() }
    }

    fn join(&self, source: LoginSource, permits: usize) -> Option<Arc<Semaphore>> {
        let mut sources = self.sources.lock();
        if sources.len() >= 4 * MAX_QUEUED {
            sources.retain(|_, it| it.strong_count() > 0);
        }
        let known = sources.entry(source).or_default();
        if known.strong_count() >= self.slots.available_permits().max(1) {
            return None;
        }
        let semaphore = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(permits)));
        *known = Arc::downgrade(&semaphore);
        Some(semaphore)
    }

    /// Waits for a check's turn, which lasts until the permits are dropped. Returns `None` if the
    /// queue has no room for it.
    pub(in crate::auth) async fn enter(
        &self,
        name: &str,
        from: IpAddr,
    ) -> Option<[OwnedSemaphorePermit; 3]> {
        let name = self.join(LoginSource::Name(folded_name(name)), 1)?;
        let slot = Arc::clone(&self.slots).try_acquire_owned().ok()?;
        let name = name.acquire_owned().await.ok()?;
        // One name's backlog must not count against the other users of its address.
        let address = self.join(LoginSource::Address(network(from)), self.per_address)?;
        Some([slot, name, address.acquire_owned().await.ok()?])
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn flood_of_one_name_or_address_does_not_delay_another_user() {
        let address = |number: u32| IpAddr::from(number.to_be_bytes());
        // The number of names and of addresses in the flood, and the other user's address.
        for (names, addresses, other) in [(1, 1, 0), (1, 9000, 0), (9000, 1, 1)] {
            let queue = &LoginQueue::new(2);
            let mut flood = Vec::new();
            for number in 0..9000 {
                let mut check = Box::pin(async move {
                    let name = (number % names).to_string();
                    let _turn = queue.enter(&name, address(number % addresses)).await?;
                    std::future::pending::<Option<()>>().await
                });
                flood.extend((&mut check).now_or_never().is_none().then_some(check));
            }
            assert_eq!(flood.len(), MAX_QUEUED / 2);
            assert!(queue.sources.lock().len() <= 4 * MAX_QUEUED);
            assert!(queue.enter("pay", address(other)).now_or_never().flatten().is_some());
            drop(flood);
            assert!(queue.enter("0", address(0)).now_or_never().flatten().is_some());
        }
    }
}
