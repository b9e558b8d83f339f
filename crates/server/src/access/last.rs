//! Who asked last over a connection. A busy client sends the same token with each request: it is looked up once a
//! second, and whenever rights change. Credentials end at whole seconds, so none counts longer for this.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use parking_lot::Mutex;

use super::{Access, Caller, Credentials, Origin};
use crate::clock;

/// Bytes of token and client's name that a connection may keep. Tokens of issuers have more.
const KEPT_BYTES: usize = 512;

/// See the module.
#[derive(Default)]
pub(crate) struct LastCaller(Mutex<Option<Box<TokenUse>>>);

impl std::fmt::Debug for LastCaller {
    /// Without the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LastCaller")
    }
}

struct TokenUse {
    token: Box<str>,
    /// [`Access::changes`] and the seconds since 1970, both read before the caller was judged.
    moment: (u64, u64),
    caller: Caller,
}

impl Access {
    /// [`Access::caller_now`] for a request of a connection. Behind a proxy each request may be another's.
    #[inline]
    pub(crate) fn caller_over(
        &self,
        last: &LastCaller,
        given: &Credentials<'_>,
        origin: Origin<'_>,
    ) -> Option<Caller> {
        let Credentials::Token(token) = given else { return self.caller_now(given, origin) };
        let moment = (self.changes(), clock::unix_ms() / 1000);
        if let Some(last) = &*last.0.lock()
            && last.moment == moment
            && last.caller.judged_as().is_some_and(|(_, was)| was == origin)
            && verify_slices_are_equal(last.token.as_bytes(), token.as_bytes()).is_ok()
        {
            return Some(last.caller.clone());
        }
        let caller = self.caller_now(given, origin)?;
        // The operator's key counts by where each request comes from, and `observe` notes each request.
        let is_kept = !origin.is_here
            && caller.is_judged()
            && caller.user().is_some()
            && token.len() + origin.client.len() <= KEPT_BYTES;
        let used = || TokenUse { token: (**token).into(), moment, caller: caller.clone() };
        *last.0.lock() = is_kept.then(used).map(Box::new);
        Some(caller)
    }
}
