//! Expiry monitoring for the certificates that this node presents or trusts: a metric per file, and
//! a daily warning from two weeks before expiry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rustls::pki_types::CertificateDer;
use tokio::time::interval;
use x509_parser::parse_x509_certificate;

use crate::clock;

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// Remaining validity below which warnings are logged.
const SOON_SECONDS: i64 = 14 * DAY_SECONDS;
const LOOK_EVERY: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FileLabels {
    setting: &'static str,
}

/// The certificate in a file that expires first. Times are in Unix seconds.
#[derive(Debug, Clone, PartialEq, Eq)]
struct EarliestEnd {
    end: i64,
    subject: String,
    /// Time of the last warning.
    told: Option<i64>,
}

/// The earliest certificate expiry for each setting.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    ends: Family<FileLabels, Gauge>,
    held: Mutex<BTreeMap<&'static str, EarliestEnd>>,
}

impl Expiry {
    pub(crate) fn register(registry: &mut Registry) -> Arc<Self> {
        let expiry = Self::default();
        registry.sub_registry_with_prefix("quorate").register(
            "certificate_expires_timestamp_seconds",
            "Earliest expiry (Unix time) among the certificates in the file that the setting \
             names",
            expiry.ends.clone(),
        );
        Arc::new(expiry)
    }

    /// Records the certificates in a setting's file. Of several with the same subject only the
    /// latest expiry applies, because the others have been renewed.
    pub(crate) fn note(&self, setting: &'static str, certificates: &[CertificateDer<'_>]) {
        let mut ends = BTreeMap::new();
        for certificate in certificates {
            // A malformed certificate is reported by the code that loads it.
            let Ok((_, read)) = parse_x509_certificate(certificate) else { continue };
            let end = ends.entry(read.subject().to_string()).or_insert(i64::MIN);
            *end = read.validity().not_after.timestamp().max(*end);
        }
        let first = ends.into_iter().min_by_key(|(_, end)| *end);
        let Some((subject, end)) = first else { return };
        self.ends.get_or_create(&FileLabels { setting }).set(end);
        let first = EarliestEnd { end, subject, told: None };
        let mut held = self.held.lock();
        if held.get(setting).is_none_or(|it| (it.end, &it.subject) != (first.end, &first.subject)) {
            held.insert(setting, first);
        }
    }

    /// Returns the warnings that are due at `now`.
    fn news(&self, now: i64) -> Vec<String> {
        let mut news = Vec::new();
        for (setting, EarliestEnd { end, subject, told }) in &mut *self.held.lock() {
            let left = *end - now;
            if left >= SOON_SECONDS || told.is_some_and(|told| now - told < DAY_SECONDS) {
                continue;
            }
            *told = Some(now);
            news.push(match left {
                ..0 => format!("{setting}: certificate {subject:?} has expired; renew it"),
                _ => format!(
                    "{setting}: certificate {subject:?} expires in {} days; renew it",
                    left / DAY_SECONDS
                ),
            });
        }
        news
    }

    /// Logs a daily warning for each file with an expiring certificate.
    pub(crate) async fn tell(self: Arc<Self>) {
        let mut ticks = interval(LOOK_EVERY);
        loop {
            ticks.tick().await;
            let now = i64::try_from(clock::unix_ms() / 1000).unwrap_or(i64::MAX);
            self.news(now).iter().for_each(|line| tracing::warn!("{line}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rustls::pki_types::pem::PemObject;

    use super::*;

    fn fixture(name: &str) -> CertificateDer<'static> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
        CertificateDer::from_pem_file(folder.join(name)).unwrap()
    }

    #[test]
    fn an_end_is_told_two_weeks_before_and_each_day() {
        let expiry = Expiry::default();
        expiry.note("tls_certificate_file", &[fixture("server.pem"), fixture("ca.pem")]);
        let end = expiry.held.lock().values().next().unwrap().end;
        let mut told = Vec::new();
        for hour in 0..24 * 17 {
            let hours_left = 24 * 16 - hour;
            let news = expiry.news(end - hours_left * 3600);
            told.extend(news.into_iter().map(|line| (hours_left, line)));
        }
        let when: Vec<_> = told.iter().map(|(hours_left, _)| *hours_left).collect();
        let days: Vec<_> = (0..15).map(|day| 14 * 24 - 1 - day * 24).collect();
        assert_eq!(when, days);
        assert!(told[0].1.contains("expires in 13 days"), "{}", told[0].1);
        assert!(told[14].1.contains("has expired"), "{}", told[14].1);
        // Reloading the same file does not repeat the warning, but a different certificate does.
        expiry.note("tls_certificate_file", &[fixture("server.pem"), fixture("ca.pem")]);
        assert_eq!(expiry.news(end), Vec::<String>::new());
        expiry.note("tls_certificate_file", &[fixture("other.pem")]);
        assert_eq!(expiry.news(end).len(), 1);
    }

    #[test]
    fn a_renewed_authority_counts_by_its_last_certificate() {
        let expiry = Expiry::default();
        let end_of = |name| {
            expiry.note("issuer_ca_file", &[fixture(name)]);
            expiry.held.lock()["issuer_ca_file"].end
        };
        let (new, old) = (end_of("ca.pem"), end_of("ended-ca.pem"));
        assert!(old < new);
        expiry.note("issuer_ca_file", &[fixture("ended-ca.pem"), fixture("ca.pem")]);
        assert_eq!(expiry.held.lock()["issuer_ca_file"].end, new);
    }
}
