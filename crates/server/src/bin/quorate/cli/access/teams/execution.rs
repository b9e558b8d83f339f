//! Sends the changes of a plan. After a failure, a new plan contains exactly the remaining ones.

use std::mem::discriminant;

use anyhow::{Context as _, Result, bail};
use quorate::api::native_types::access::AccessChange;
use quorate::domain::access::import::{AccessImport, NewRole, NewUser};

use super::plan::AccessStep;
use crate::cli::access::{create, send};
use crate::cli::context::CommandContext;
use crate::cli::namespace;

/// Maximum number of roles or accounts that one request creates.
const BATCH_SIZE: usize = 100;

pub(super) async fn execute(ctx: &CommandContext, steps: &[AccessStep]) -> Result<()> {
    let mut done = 0;
    for same_kind in steps.chunk_by(|a, b| discriminant(a) == discriminant(b)) {
        let is_batched = matches!(
            same_kind.first(),
            Some(AccessStep::CreateRole { .. } | AccessStep::CreateAccount { .. })
        );
        for batch in same_kind.chunks(if is_batched { BATCH_SIZE } else { 1 }) {
            send_batch(ctx, batch).await.with_context(|| {
                format!(
                    "stopped after {done} of {} changes; run the command again to make the others",
                    steps.len()
                )
            })?;
            done += batch.len();
        }
    }
    Ok(())
}

async fn send_batch(ctx: &CommandContext, batch: &[AccessStep]) -> Result<()> {
    let mut records = AccessImport::default();
    for step in batch.iter().cloned() {
        let change = match step {
            AccessStep::CreateNamespace { id, name } => {
                namespace::create(ctx, &id, &name, "").await?;
                continue;
            }
            AccessStep::CreateRole { role, permissions } => {
                records.roles.push(NewRole { name: role, permissions });
                continue;
            }
            // The account and its binding are one write, so that a rerun recognizes the account.
            AccessStep::CreateAccount { user, role } => {
                let account = NewUser { awaits_credential: true, ..NewUser::default() };
                records.users.push(NewUser { name: user, roles: [role].into(), ..account });
                continue;
            }
            AccessStep::Grant { role, resource, action } => {
                AccessChange::Grant { role, resource, action }
            }
            AccessStep::Bind { role, user } => AccessChange::Bind { role, name: user },
            AccessStep::Unbind { role, user } => AccessChange::Unbind { role, name: Some(user) },
            AccessStep::Revoke { role, resource, action } => {
                AccessChange::Revoke { role, resource, action }
            }
            AccessStep::DeleteRole { role } => AccessChange::Unbind { role, name: None },
        };
        // A withdrawal that finds nothing to remove has its intended result.
        send(&ctx.server, &change).await?;
    }
    if (!records.roles.is_empty() || !records.users.is_empty())
        && let Some(difference) = create(&ctx.server, records).await?.changed.first()
    {
        bail!("a record was created in the meantime, and differs from the plan ({difference})");
    }
    Ok(())
}
