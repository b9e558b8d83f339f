//! Tokens that others make for their users: jobs of a CI, service accounts, people. What an issuer signs with is
//! fetched from where an operator has said that it is, never from where a token says, and is used on for a day
//! while the issuer is away.

pub(super) mod browser;
mod fetch;
mod place;
pub(super) mod refresh;
mod said;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Validation, decode, decode_header};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use quorate_core::store::State;
use rustls::pki_types::CertificateDer;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};

use self::browser::{ClientSecrets, MOST_CHANGED, NoLogin};
use self::fetch::{Discovery, Keys, PublicKey};
pub(crate) use self::place::WebAddress;
pub(super) use self::said::IssuerClaims;
use super::records::{self, Issuer};
use super::{Access, Busy};

/// Keys are used for so long after they were fetched.
const KEEP: Duration = Duration::from_hours(24);
/// Past that they are fetched again while they are used.
const FRESH: Duration = Duration::from_hours(1);
/// An issuer is asked once in so long at most.
const ASK_EVERY: Duration = Duration::from_mins(1);
/// How long a request waits for keys: clients give up after three seconds.
const PATIENCE: Duration = Duration::from_secs(2);
/// Longest name of a user, as OpenID Connect Core §2 has it.
const LONGEST_SUBJECT: usize = 255;

/// What stands for the issuer where a directory vouches for somebody.
pub(crate) const DIRECTORY: &str = "ldap";
/// The claim that names groups there.
pub(crate) const GROUPS: &str = "groups";

/// Why a token is not read whose issuer may have new keys.
pub(super) const NO_KEY: &str = "the token's key is none of its issuer";

/// Whether an issuer is being asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Asking {
    #[default]
    No,
    Wanted,
    Open,
}

/// What is known of an issuer's keys.
#[derive(Debug, Default)]
struct IssuerKeys {
    keys: Keys,
    /// When they were fetched; `None`: never.
    fetched: Option<Instant>,
    /// When it was asked last.
    asked: Option<Instant>,
    asking: Asking,
    /// Whether it answered then.
    is_well: bool,
    /// Else why not.
    fault: String,
    /// What it said of itself when the keys were fetched.
    about: Arc<Discovery>,
}

impl IssuerKeys {
    /// Has it asked, unless that was done lately; false when it will not be.
    fn want(&mut self, now: Instant) -> bool {
        let is_early = self.asked.is_some_and(|asked| now.duration_since(asked) < ASK_EVERY);
        if self.asking == Asking::No && !is_early {
            (self.asking, self.asked) = (Asking::Wanted, Some(now));
        }
        self.asking != Asking::No
    }

    fn take(&mut self, fetched: Result<Keys, ()>, now: Instant) {
        self.asking = Asking::No;
        self.is_well = fetched.is_ok();
        if let Ok(keys) = fetched {
            (self.keys, self.fetched) = (keys, Some(now));
        }
    }
}

#[derive(Deserialize)]
struct IssuerClaim {
    iss: String,
}

/// See the module.
pub(crate) struct Issuers {
    /// By URL: those alone that an operator has named.
    held: Mutex<HashMap<Box<str>, IssuerKeys>>,
    /// Somebody is to be asked.
    wanted: Notify,
    /// Counts answers.
    answers: watch::Sender<u64>,
    /// Beside the authorities that everybody trusts.
    authorities: Vec<CertificateDer<'static>>,
    secrets: ClientSecrets,
    /// Those who may change a code at this moment.
    changed: Semaphore,
    failures: Counter,
}

impl Issuers {
    pub(super) fn new(
        authorities: Vec<CertificateDer<'static>>,
        secrets: ClientSecrets,
        failures: Counter,
    ) -> Self {
        let (held, wanted, answers) = Default::default();
        let changed = Semaphore::new(MOST_CHANGED);
        Self { held, wanted, answers, authorities, secrets, changed, failures }
    }

    /// Whether a token has the form of those that issuers make.
    pub(super) fn is_theirs(token: &str) -> bool {
        let algorithm = decode_header(token).ok().map(|header| header.alg);
        algorithm.is_some_and(|it| [Algorithm::RS256, Algorithm::ES256].contains(&it))
    }

    /// Reads a token that one of these has made for this cluster.
    ///
    /// # Errors
    /// Why not. After [`NO_KEY`] it may be read once [`Issuers::learn`] is done.
    pub(super) fn read(
        &self,
        token: &str,
        issuers: &[Issuer],
        now: Instant,
    ) -> Result<IssuerClaims, &'static str> {
        let id = decode_header(token).ok().and_then(|header| header.kid);
        let (Some(id), Some(iss)) = (id, named_by(token)) else { return Err("token invalid!") };
        let audiences: Vec<_> = issuers
            .iter()
            .filter(|it| it.url == iss && iss != DIRECTORY)
            .map(|it| &*it.audience)
            .collect();
        if audiences.is_empty() {
            return Err("token of an unknown issuer");
        }
        let key = self.key(&iss, &id, now).ok_or(NO_KEY)?;
        // The key says by which algorithm, not the token.
        let mut rules = Validation::new(key.algorithm);
        rules.validate_nbf = true;
        rules.set_required_spec_claims(&["exp", "iss", "aud"]);
        rules.set_issuer(&[&iss]);
        rules.set_audience(&audiences);
        let read = decode::<Value>(token, &key.key, &rules);
        let said = IssuerClaims(read.map_err(|error| fault(error.kind()))?.claims);
        let subject = said.subject();
        if subject.len() > LONGEST_SUBJECT || subject.chars().any(char::is_control) {
            return Err("token invalid!");
        }
        Ok(said)
    }

    fn key(&self, issuer: &str, id: &str, now: Instant) -> Option<Arc<PublicKey>> {
        self.look(issuer, now, |held| held.keys.get(id).cloned())
    }

    /// Looks at what is known of an issuer, and has it asked again in time.
    fn look<T>(
        &self,
        issuer: &str,
        now: Instant,
        look: impl Fn(&IssuerKeys) -> Option<T>,
    ) -> Option<T> {
        let mut held = self.held.lock();
        let held = held.get_mut(issuer)?;
        let age = now.duration_since(held.fetched?);
        if age > FRESH && held.want(now) {
            self.wanted.notify_one();
        }
        if age <= KEEP { look(held) } else { None }
    }

    /// What an issuer says of itself.
    ///
    /// # Errors
    /// It does not answer, or not as it should.
    async fn about(&self, issuer: &str) -> Result<Arc<Discovery>, NoLogin> {
        let about = || self.look(issuer, Instant::now(), |held| Some(Arc::clone(&held.about)));
        if let Some(about) = about() {
            return Ok(about);
        }
        let learnt = self.learn_of(issuer, browser::PATIENCE).await;
        about().ok_or_else(|| {
            let fault = self.held.lock().get(issuer).map(|held| held.fault.clone());
            // Asked less than a minute ago, it has the same fault.
            let fault = fault.filter(|fault| !fault.is_empty());
            fault.map_or_else(|| learnt.err().unwrap_or(Busy).into(), NoLogin::Issuer)
        })
    }

    /// Has the keys fetched of the issuer of a token for which there was [`NO_KEY`], and waits for them.
    ///
    /// # Errors
    /// [`Busy`]: it does not answer, or was asked just now.
    pub(super) async fn learn(&self, token: &str, known: &[Issuer]) -> Result<(), Busy> {
        let issuer = &*named_by(token).unwrap_or_default();
        if known.iter().all(|known| known.url != issuer) {
            return Ok(());
        }
        self.held.lock().retain(|url, _| known.iter().any(|issuer| *issuer.url == **url));
        self.learn_of(issuer, PATIENCE).await
    }

    /// The same of an issuer that is known by its URL.
    async fn learn_of(&self, issuer: &str, patience: Duration) -> Result<(), Busy> {
        if !self.held.lock().entry(issuer.into()).or_default().want(Instant::now()) {
            return Err(Busy);
        }
        let mut answers = self.answers.subscribe();
        self.wanted.notify_one();
        let is_over =
            |_: &u64| self.held.lock().get(issuer).is_none_or(|held| held.asking == Asking::No);
        let is_answered = timeout(patience, answers.wait_for(is_over)).await.is_ok();
        let is_well = self.held.lock().get(issuer).is_some_and(|held| held.is_well);
        if is_answered && is_well { Ok(()) } else { Err(Busy) }
    }

    /// Asks issuers, for as long as the server runs.
    pub(crate) async fn tend(&self) {
        let mut open = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.wanted.notified() => open.extend(self.begin().map(|it| self.ask(it))),
                Some(()) = open.next() => {}
            }
        }
    }

    fn begin(&self) -> impl Iterator<Item = Box<str>> + use<> {
        let mut held = self.held.lock();
        let wanted = held.iter_mut().filter(|(_, held)| held.asking == Asking::Wanted);
        let wanted = wanted.map(|(url, held)| {
            held.asking = Asking::Open;
            url.clone()
        });
        wanted.collect::<Vec<_>>().into_iter()
    }

    async fn ask(&self, issuer: Box<str>) {
        let fetched = fetch::all(&issuer, &self.authorities).await;
        if let Err(why) = &fetched {
            self.failures.inc();
            tracing::warn!(%issuer, "its keys are not to be had, those from before count for a day: {why}");
        }
        if let Some(held) = self.held.lock().get_mut(&issuer) {
            held.fault = fetched.as_ref().err().cloned().unwrap_or_default();
            let keys = fetched.map(|(keys, about)| {
                held.about = about.into();
                keys
            });
            held.take(keys.map_err(drop), Instant::now());
        }
        self.answers.send_modify(|count| *count += 1);
    }
}

impl Access {
    /// What a token says that is not of this cluster, if it has issuers and the token the form of theirs.
    pub(super) fn said_by_issuer(
        &self,
        state: &State,
        token: &str,
    ) -> Option<Result<IssuerClaims, &'static str>> {
        let mut known = records::issuers(state).map(|(_, issuer, _)| issuer).peekable();
        if !Issuers::is_theirs(token) || known.peek().is_none() {
            return None;
        }
        Some(self.issuers.read(token, &known.collect::<Vec<_>>(), Instant::now()))
    }

    /// Has the keys of a token's issuer fetched, if its own is not known.
    pub(super) async fn learn_keys(&self, token: &str) -> Result<(), Busy> {
        if self.of_token(token).err() != Some(NO_KEY) {
            return Ok(());
        }
        let known: Vec<Issuer> =
            self.node.store().look(|state| records::issuers(state).map(|it| it.1).collect());
        self.issuers.learn(token, &known).await
    }

    /// Fetches keys of issuers when they are wanted, for as long as the server runs.
    pub(crate) async fn ask_issuers(&self) {
        self.issuers.tend().await;
    }
}

/// The issuer that a token names. Nothing is proven by it.
fn named_by(token: &str) -> Option<String> {
    insecure_decode_claims::<IssuerClaim>(token).ok().map(|named| named.iss)
}

fn fault(kind: &ErrorKind) -> &'static str {
    if matches!(kind, ErrorKind::ExpiredSignature) {
        "token expired!"
    } else if matches!(kind, ErrorKind::InvalidSignature) {
        "Invalid signature"
    } else if matches!(kind, ErrorKind::InvalidAudience) {
        "token for another audience"
    } else {
        "token invalid!"
    }
}
