//! The rule of a rollout's gray release: the union of client addresses, label expressions and a
//! range of hash buckets.

use crate::content::Md5;
use crate::ip;
use crate::model::client_labels::ClientLabels;
use crate::model::label_expression::LabelExpression;
use crate::proto::RecordError;

/// Returns the bucket of a client address in a rollout. It is the same on every node and for every
/// key of the rollout, and differs between rollouts.
#[must_use]
pub fn bucket(rollout: u64, address: &str) -> u64 {
    let Md5([a, b, c, d, e, f, g, h, ..]) =
        Md5::compute(&[rollout.to_be_bytes().as_slice(), address.as_bytes()].concat());
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// The clients that receive a rollout's content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolloutRule {
    id: u64,
    threshold: Option<u64>,
    /// In the standard spelling, and sorted for binary search.
    addresses: Vec<String>,
    labels: Vec<LabelExpression>,
    /// The stored form: lines with the ID, the threshold, the comma-separated addresses, and each
    /// label expression.
    text: Box<str>,
}

impl RolloutRule {
    /// Creates the rule of rollout `id`. It selects the clients whose [`bucket`] is at most
    /// `threshold`, the clients at `addresses`, and those that match one of `labels`. An address
    /// must not be empty or contain a comma or a line break.
    #[must_use]
    pub fn new(
        id: u64,
        threshold: Option<u64>,
        mut addresses: Vec<String>,
        labels: Vec<LabelExpression>,
    ) -> Self {
        addresses.sort_unstable();
        addresses.dedup();
        let mut lines = vec![
            id.to_string(),
            threshold.map(|threshold| threshold.to_string()).unwrap_or_default(),
            addresses.join(","),
        ];
        lines.extend(labels.iter().map(|expression| expression.as_str().to_owned()));
        // The stored form keeps the spelling, so that all releases compute the same state hash.
        let mut addresses: Vec<String> =
            addresses.iter().map(|it| ip::canonical(it).into()).collect();
        addresses.sort_unstable();
        Self { id, threshold, addresses, labels, text: lines.join("\n").into() }
    }

    /// Parses the output of [`Self::as_str`].
    pub(super) fn parse(text: &str) -> Result<Self, RecordError> {
        let parse = || {
            let mut lines = text.split('\n');
            let id = lines.next()?.parse().ok()?;
            let threshold = match lines.next()? {
                "" => None,
                number => Some(number.parse().ok()?),
            };
            let addresses = lines.next()?.split_terminator(',').map(str::to_owned).collect();
            let labels = lines.map(LabelExpression::parse).collect::<Result<_, _>>().ok()?;
            Some(Self::new(id, threshold, addresses, labels))
        };
        parse().ok_or(RecordError::Field("expression"))
    }

    /// Returns the stored form.
    pub(super) fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the rollout's ID.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// Returns the highest selected bucket, or `None` if the rule selects no bucket.
    #[must_use]
    pub const fn threshold(&self) -> Option<u64> {
        self.threshold
    }

    /// Returns the label expressions.
    #[must_use]
    pub fn labels(&self) -> &[LabelExpression] {
        &self.labels
    }

    /// Returns whether the rule selects every client at an address, whatever its labels.
    #[must_use]
    pub fn selects_address(&self, address: &str) -> bool {
        let canonical = ip::canonical(address);
        self.addresses.binary_search_by(|listed| listed.as_str().cmp(&canonical)).is_ok()
            || self.threshold.is_some_and(|threshold| bucket(self.id, address) <= threshold)
    }

    /// Returns whether the rule selects a client.
    #[must_use]
    pub fn matches(&self, client: &ClientLabels) -> bool {
        self.selects_address(client.ip())
            || self.labels.iter().any(|expression| expression.matches(client))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_is_stable_across_releases() {
        assert_eq!(bucket(7, "10.0.0.1"), 0x45d8_24e0_ccf4_0553);
    }

    #[test]
    fn rule_selects_listed_addresses_and_buckets_up_to_threshold() {
        let own = bucket(7, "10.0.0.1");
        let selects = |threshold, address| {
            let listed = vec!["10.0.0.9".to_owned(), "10.0.0.3".to_owned()];
            RolloutRule::new(7, threshold, listed, Vec::new())
                .matches(&ClientLabels::new(address, ""))
        };
        assert!(selects(Some(own), "10.0.0.1") && !selects(Some(own - 1), "10.0.0.1"));
        assert!(selects(None, "10.0.0.3") && selects(None, "10.0.0.9"));
        assert!(!selects(None, "10.0.0.1") && !selects(None, ""));
    }

    #[test]
    fn stored_form_round_trips() {
        let labels = vec![LabelExpression::parse("zone=a,b").unwrap(); 2];
        for rule in [
            RolloutRule::new(1, None, Vec::new(), Vec::new()),
            RolloutRule::new(2, Some(u64::MAX), vec!["::1".into(), "10.0.0.1".into()], labels),
        ] {
            assert_eq!(RolloutRule::parse(rule.as_str()), Ok(rule));
        }
        assert_eq!(RolloutRule::parse("1\nx\n"), Err(RecordError::Field("expression")));
    }

    #[test]
    fn rule_matches_any_spelling_and_stores_the_given_one() {
        let rule = RolloutRule::new(1, None, vec!["FD00:0::7".into(), "a::1".into()], Vec::new());
        assert!(rule.selects_address("fd00::7") && rule.selects_address("[a:0::1]"));
        assert_eq!(rule.as_str(), "1\n\nFD00:0::7,a::1");
    }
}
