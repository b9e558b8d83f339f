//! Has the server check a policy that a command publishes.

use anyhow::Result;
use quorate::api::native_types::policy::PolicyCheckResult;
use serde_json::json;

use super::command_context::CommandContext;
use crate::client::change_request::ConfigChange;
use crate::terminal::output::print_error;

impl CommandContext {
    pub(super) async fn check_policy(
        &self,
        namespace: &str,
        content: &str,
    ) -> Result<PolicyCheckResult> {
        let draft = json!({"namespace": namespace, "content": content});
        self.server.post_json("/quorate/v1/policy/check", &draft).await
    }

    /// Prints the warnings about the policies among `changes`. A failed check is ignored, because
    /// the changes may already have been made.
    pub(super) async fn warn_about_policies(&self, changes: &[ConfigChange]) {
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
