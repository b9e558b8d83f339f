//! Has the server check the rules that a command publishes.

use anyhow::Result;
use quorate::api::native_types::policy::PolicyCheckResult;
use quorate_core::model::policy::POLICY_GROUP;
use serde_json::json;

use crate::cli::context::CommandContext;
use crate::client::change_request::ConfigChange;
use crate::client::resource_name::ResourceName;
use crate::terminal::output::print_error;

impl CommandContext {
    pub(in crate::cli) async fn check_policy(
        &self,
        namespace: &str,
        content: &str,
    ) -> Result<PolicyCheckResult> {
        let draft = json!({"namespace": namespace, "content": content});
        self.server.post_json("/quorate/v1/policy/check", &draft).await
    }

    /// Prints the warnings about the rules among `changes`. A failed check is ignored, because
    /// the changes may already have been made.
    pub(in crate::cli) async fn warn_about_rules(&self, changes: &[ConfigChange]) {
        let publishes =
            changes.iter().filter(|it| !it.publishes_policy()).filter_map(ConfigChange::as_publish);
        for rules in publishes.filter(|it| it.name.group == POLICY_GROUP) {
            let name = ResourceName::from(&rules.name);
            let outcome = self.server.predict_publish(&name, Some(rules)).await.unwrap_or_default();
            for warning in outcome.warnings.iter().filter(|it| it.code == "unmatched_rule") {
                print_error(&format!(
                    "warning: {}: {}",
                    rules.name.parts().join("/"),
                    warning.text
                ));
            }
        }
        let policies = changes.iter().filter(|change| change.publishes_policy());
        for policy in policies.filter_map(ConfigChange::as_publish) {
            let namespace = &policy.name.namespace;
            let result = self.check_policy(namespace, &policy.content).await.unwrap_or_default();
            for warning in result.warnings {
                print_error(&format!("warning: policy of namespace {namespace}: {warning}"));
            }
        }
    }
}
